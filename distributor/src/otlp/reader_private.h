/* The state of a reader. request_reader.c walks through the body, data_points.c reads data points,
 * native_histogram.c makes native histograms, labels.c makes labels on request. */
#ifndef TIDE_DISTRIBUTOR_OTLP_READER_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_READER_PRIVATE_H

#include "tide/base/number.h"
#include "tide/codec/protobuf.h"
#include "tide/distributor/otlp.h"

/* The resource whose metrics are read. Texts borrow from the body, or are in arena. */
struct resource {
    struct tide_slice record; /* The wire bytes of the Resource. */
    struct tide_hash128 key;
    uint64_t hash;     /* This hashes the record, without a seed. */
    int64_t *times_ms; /* The times of its data points, in any order. */
    size_t time_count;
    size_t time_capacity;

    /* Set when labels are first requested. */
    bool is_read;
    const char *fault; /* The error that prevents it from having labels. */
    struct tide_arena *arena;
    struct tide_label *attributes; /* Sorted by name, which is not yet translated. */
    size_t attribute_count;
    size_t attribute_capacity;
    size_t unreadable_count; /* Attributes whose values were left empty. */
    struct tide_slice job;
    struct tide_slice instance;
    bool is_instance_derived; /* The resource has no service.instance.id. */
};

/* Memory for the buckets of one sign of a native histogram. */
struct native {
    struct tide_buckets buckets;
    size_t span_capacity;
    size_t count_capacity;
    double *bounds;
    size_t bound_capacity;
};

/* A packed list of 8-byte numbers. It borrows from the body, unless the list came in pieces. */
struct numbers {
    struct tide_slice bytes;
    struct tide_buf joined;
};

/* The labels that all series of a data point have. They are made once, because a point may have
 * many series and long attributes. */
struct common {
    bool is_made;
    struct tide_slice attributes; /* The wire bytes that they are made of, in the body. */
    struct tide_slice scope;
    const char *fault; /* The error that prevents the series from having labels. */
    struct tide_label *labels;
    size_t count;
    size_t capacity;
};

/* The translated name of a metric. */
struct name {
    const uint8_t *sent; /* The name that it is made of, in the body. NULL: none yet. */
    struct tide_buf text;
    const char *fault; /* The error that prevents the translation. */
};

struct tide_otlp_reader {
    const struct tide_otlp_options *options;
    const struct tide_write_limits *limits;
    const struct tide_otlp_sink *sink;
    uint64_t seed;
    uint32_t points;  /* Read so far. */
    uint32_t samples; /* Passed on so far. */

    struct resource resource;
    /* A hash of the current resource and scope. Unlike keys, it is the same in all processes. */
    uint64_t origin;
    /* For labels. */
    struct tide_arena *arena;
    struct tide_label *attributes;
    size_t attribute_capacity;
    struct tide_label *pairs;
    size_t pair_count;
    size_t pair_capacity;
    struct tide_buf text;
    char bound[TIDE_NUMBER_TEXT_MAX];
    struct common common;
    struct name name;
    size_t label_bytes;   /* The length of all labels that were made from this body. */
    size_t ignored_count; /* See tide_otlp_ignored_count(). */

    /* For one data point. */
    struct numbers bounds;
    struct numbers counts;
    struct native native[2];
    struct tide_exemplar *exemplars;
    size_t exemplar_capacity;
    struct tide_arena *exemplar_arena;
};

/* The data of a metric that data_points.c needs. */
struct metric_data {
    struct tide_otlp_metric metric;

    enum metric_kind { GAUGE = 5, SUM = 7, HISTOGRAM = 9, EXPONENTIAL = 10, SUMMARY = 11 } kind;
};

/* Reads a data point and passes its samples to the sink. Errors: those of the sink;
 * TIDE_ERR_INVALID, the point is malformed, and *why says so; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_point(struct tide_otlp_reader *r,
                                                 const struct metric_data *data,
                                                 struct tide_slice record, const char **why);
/* Counts a sample and passes it to the sink. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_emit(struct tide_otlp_reader *r,
                                                const struct tide_otlp_sample *sample);

/* ---- native_histogram.c ---- */

/* Exponential buckets as they are sent. */
struct exponential {
    int64_t scale;
    uint64_t zero_count;
    double zero_threshold;
    struct buckets {
        int64_t offset;           /* Index of the first. */
        struct tide_slice record; /* The message Buckets, which has been checked. */
    } positive, negative;
};

/* Completes a histogram with exponential buckets, which hold count observations. Errors:
 * TIDE_ERR_INVALID, with *why; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_exponential(struct native rooms[2],
                                                       const struct exponential *sent,
                                                       uint64_t count, struct tide_histogram *h,
                                                       const char **why);
/* Completes a histogram with the buckets of explicit bounds. Both lists have 8 bytes for each
 * number. Errors as above. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_custom(struct native *room, struct tide_slice bounds,
                                                  struct tide_slice counts, uint64_t count,
                                                  struct tide_histogram *h, const char **why);

/* ---- labels.c ---- */

/* Reads the exemplars of a data point, which are field number `field` of it, into r->exemplars.
 * Errors: TIDE_ERR_INVALID, with *why; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_exemplars(struct tide_otlp_reader *r,
                                                     struct tide_slice point, uint32_t field,
                                                     size_t *count, const char **why);

#endif
