/* Reads OpenTelemetry metrics (OTLP) and translates them to the series that Prometheus 3 creates
 * from them. Source: opentelemetry-proto 1.x, collector/metrics/v1/metrics_service.proto;
 * Prometheus 3, storage/remote/otlptranslator; prometheus/otlptranslator 1.0. */
#ifndef TIDE_DISTRIBUTOR_OTLP_H
#define TIDE_DISTRIBUTOR_OTLP_H

#include "tide/formats/write_request.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"

/* How names are translated. The names are those of Prometheus' configuration. */
enum tide_otlp_strategy {
    TIDE_OTLP_UNDERSCORES_SUFFIXES, /* UnderscoreEscapingWithSuffixes */
    TIDE_OTLP_UNDERSCORES,          /* UnderscoreEscapingWithoutSuffixes */
    TIDE_OTLP_UTF8_SUFFIXES,        /* NoUTF8EscapingWithSuffixes */
    TIDE_OTLP_UTF8                  /* NoTranslation */
};

struct tide_otlp_options {
    enum tide_otlp_strategy strategy;

    /* Resource attributes that become labels of every series; with promote_all, those that do
     * not. */
    const char *const *attributes;
    size_t attribute_count;
    bool promote_all;
    bool keep_identifying; /* target_info also has service.name and the like. */
    bool promote_scope;    /* Name, version and attributes of the scope become labels. */
    bool custom_buckets;   /* Histograms become native ones with custom buckets. */
};

/* A metric. Borrows from the body. */
struct tide_otlp_metric {
    struct tide_hash128 key; /* Names the metric, its resource and its scope. */
    struct tide_slice name;
    struct tide_slice unit;
    struct tide_slice help;
    struct tide_slice scope; /* Wire bytes; empty unless scopes are promoted. */
    struct tide_slice schema_url;
    enum tide_metric_kind kind; /* In metadata. */
    bool is_delta;              /* Its points have delta temporality. */
    enum { TIDE_OTLP_OTHER, TIDE_OTLP_COUNTER, TIDE_OTLP_GAUGE, TIDE_OTLP_TARGET_INFO } suffix;
};

/* One of the series that a data point belongs to. Borrows from the body. */
struct tide_otlp_series {
    struct tide_otlp_metric metric;
    struct tide_hash128 key; /* Names the series: the same bytes in a body give the same key. */
    struct tide_slice attributes; /* Wire bytes that contain the attributes of the data point. */
    enum tide_otlp_part {
        TIDE_OTLP_VALUE,
        TIDE_OTLP_COUNT,
        TIDE_OTLP_SUM,
        TIDE_OTLP_BUCKET,
        TIDE_OTLP_QUANTILE
    } part;
    uint32_t attributes_field; /* The number of the field in these bytes. */
    double bound;              /* The label le of a BUCKET, or quantile of a QUANTILE. */
};

/* A sample of a series. */
struct tide_otlp_sample {
    struct tide_otlp_series series;
    uint32_t point; /* Index of its data point in the body. */
    /* For a delta, this hashes all that distinguishes its data point from others, such as
     * nanoseconds and attributes that become no labels. A retry has the same. */
    uint32_t delta_id;
    int64_t ts_ms;
    int64_t start_ms; /* Since when it has been counted; 0: unknown. */
    uint64_t bits;
    const struct tide_histogram *histogram; /* NULL: the sample is a float. */
    const struct tide_exemplar *exemplars;
    size_t exemplar_count;
};

/* Receives the data that is read. Any result but TIDE_OK ends reading, and is returned. */
struct tide_otlp_sink {
    void *context;
    /* Takes a sample. Its histogram and exemplars are valid until this returns. */
    enum tide_err (*sample)(void *context, const struct tide_otlp_sample *sample);
    /* Called for each metric, before its samples. */
    enum tide_err (*metric)(void *context, const struct tide_otlp_metric *metric);
    /* A resource has been read. Until this returns, tide_otlp_labels() can be called for any series
     * since the last call. */
    enum tide_err (*resource_end)(void *context);
    /* Data points of a metric cannot be stored.
     * why  Valid until this returns. */
    void (*refused)(void *context, const struct tide_otlp_metric *metric, uint32_t count,
                    const char *why);
};

struct tide_otlp_reader;

/* Makes a reader, which reads one body at a time. options and limits are borrowed; limits may
 * change between two bodies. */
TIDE_CHECK_RESULT enum tide_err tide_otlp_reader_new(const struct tide_otlp_options *options,
                                                     const struct tide_write_limits *limits,
                                                     struct tide_otlp_reader **out);
void tide_otlp_reader_free(struct tide_otlp_reader *reader); /* NULL is allowed. */

/* Reads an ExportMetricsServiceRequest in one pass. seed separates the keys of different tenants.
 * Errors: those of the sink; TIDE_ERR_INVALID, the bytes are malformed, and diag says where;
 * TIDE_ERR_TOO_LARGE, more samples than the limits allow; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_otlp_read(struct tide_otlp_reader *reader,
                                               struct tide_slice body, uint64_t seed,
                                               const struct tide_otlp_sink *sink,
                                               struct tide_diag *diag);

/* Gets the labels of a series: translated, checked and sorted. Valid until the next call. Returns
 * TIDE_END for a target_info without information: its sample is skipped. Errors: TIDE_ERR_INVALID,
 * they cannot be stored, and diag says why; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_otlp_labels(struct tide_otlp_reader *reader,
                                                 const struct tide_otlp_series *series,
                                                 struct tide_labels *out, struct tide_diag *diag);
/* Returns how many attributes the last call of tide_otlp_labels() has truncated or left out. That
 * happens only to those of target_info. */
size_t tide_otlp_ignored_count(const struct tide_otlp_reader *reader);
/* Gets the metadata of a metric, under its translated name. Valid until the next call. Returns
 * false if there is none. */
bool tide_otlp_metadata(struct tide_otlp_reader *reader, const struct tide_otlp_metric *metric,
                        struct tide_metadata *out);

/* The exemplars, and the attributes of resources and scopes, whose JSON has a value of the wrong
 * type. */
struct tide_otlp_ignored {
    size_t count;
    struct tide_diag first; /* What is wrong with the first one. */
};

/* Translates a request in JSON (an OTLP/JSON object) to the protobuf message, which is appended to
 * out. A data point with an invalid value is rejected when the message is read. What is left out of
 * the message is added to `ignored`. Errors: TIDE_ERR_INVALID, with the reason in diag;
 * TIDE_ERR_TOO_LARGE; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_otlp_from_json(struct tide_slice json, struct tide_buf *out,
                                                    struct tide_otlp_ignored *ignored,
                                                    struct tide_diag *diag);
/* Does the same for a request with spans. One with an invalid value loses all its fields. */
TIDE_CHECK_RESULT enum tide_err
tide_otlp_traces_from_json(struct tide_slice json, struct tide_buf *out, struct tide_diag *diag);

#endif
