/* Scans remote_write request bodies in one pass over the protobuf bytes. It copies nothing and
 * allocates only small arrays that it reuses. Source: Prometheus Remote-Write 1.0 and 2.0
 * specifications (prometheus.WriteRequest, io.prometheus.write.v2.Request). */
#ifndef TIDE_FORMATS_WRITE_REQUEST_H
#define TIDE_FORMATS_WRITE_REQUEST_H

#include "tide/codec/compression.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"

enum tide_write_version { TIDE_WRITE_V1, TIDE_WRITE_V2 };

struct tide_write_limits {
    size_t decoded_bytes_max;       /* Default 64 MiB. */
    uint32_t series_max;            /* Limit for one body. */
    uint32_t labels_per_series_max; /* Default 64. */
    uint32_t label_name_bytes_max;  /* Default 1024. */
    uint32_t label_value_bytes_max; /* Default 4096. */
    uint32_t symbols_max;           /* Version 2.0: entries of the symbol table. */
    uint32_t samples_max;           /* Limit for one body, native histograms included. */
    /* Texts that are truncated rather than rejected, such as help, get this length. 0:
     * label_value_bytes_max. */
    uint32_t truncated_bytes_max;
    /* Limit for all that tide_write_labels() reads of one body; beyond it, that fails with
     * TIDE_ERR_TOO_LARGE. 0: none. */
    size_t label_bytes_max;
};
extern const struct tide_write_limits tide_write_limits_default;

static inline uint32_t tide_write_truncated_bytes(const struct tide_write_limits *limits)
{
    return limits->truncated_bytes_max != 0 ? limits->truncated_bytes_max
                                            : limits->label_value_bytes_max;
}

enum tide_write_item_kind { TIDE_WRITE_SERIES, TIDE_WRITE_METADATA };

/* One TimeSeries or metadata record. Everything is borrowed until the next call. */
struct tide_write_item {
    enum tide_write_item_kind kind;
    uint32_t index; /* Index of the series or metadata record in the body, for messages. */
    /* Version 1.0: the label records as they appear on the wire, usable as a key for caches. Empty
     * if they are not adjacent, and in version 2.0. */
    struct tide_slice wire_labels;
    const struct tide_sample *samples;
    size_t sample_count;
    /* Version 2.0: start timestamps of the samples, 0 for samples without one; NULL if none has
     * one. */
    const int64_t *starts_ms;
    size_t exemplar_count;
    size_t histogram_count; /* Number of native histograms: see tide_write_histogram(). */
    /* Set for metadata records, and for series if has_metadata is set (version 2.0). */
    struct tide_metadata metadata;
    bool has_metadata;
    /* Static text that says why the metadata cannot be stored, or NULL. */
    const char *metadata_error;
    /* The error is a reference to a symbol that the body does not have: the series is invalid. */
    bool has_unknown_symbol;
    /* Private to the scanner: the record of this series, and the start timestamp (or 0) of those of
     * its samples and histograms that have none of their own. */
    struct tide_slice message;
    int64_t created_ms;
};

struct tide_write_scanner;

/* limits are borrowed, and may change between two bodies. */
TIDE_CHECK_RESULT enum tide_err tide_write_scanner_new(const struct tide_write_limits *limits,
                                                       struct tide_write_scanner **out);
void tide_write_scanner_free(struct tide_write_scanner *scanner);
/* Starts scanning a decompressed body, which is borrowed until the next start. Version 2.0: reads
 * the symbol table first.
 * Errors: TIDE_ERR_INVALID, with the position in diag; TIDE_ERR_TOO_LARGE; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_write_scanner_start(struct tide_write_scanner *scanner,
                                                         enum tide_write_version version,
                                                         struct tide_slice body,
                                                         struct tide_diag *diag);
/* Reads the next item. Returns TIDE_END after the last one. TIDE_ERR_INVALID means that the body is
 * malformed, and that the whole request must be rejected; diag names the byte and the series. */
TIDE_CHECK_RESULT enum tide_err tide_write_next(struct tide_write_scanner *scanner,
                                                struct tide_write_item *out,
                                                struct tide_diag *diag);
/* A series of version 1.0 of which only the end has been read. */
struct tide_write_skimmed {
    struct tide_slice wire_labels; /* All bytes before the sample. */
    struct tide_sample sample;
    uint32_t index;            /* Index of the series in the body. */
    struct tide_slice message; /* Private to the scanner: the record of the series. */
};
/* Skims the next item if it is a series of version 1.0 that ends with a sample, as most do. Returns
 * false if it is something else: then tide_write_next() reads it.
 * If the same wire_labels were those of an item before, of any body, then the series is known to
 * have these labels and this one sample, and nothing else has to be read. Otherwise it may have
 * anything: read it with tide_write_reread() before another item is read with tide_write_next(). */
bool tide_write_skim(struct tide_write_scanner *scanner, struct tide_write_skimmed *out);
/* Reads a skimmed series as tide_write_next() would have done. */
TIDE_CHECK_RESULT enum tide_err tide_write_reread(struct tide_write_scanner *scanner,
                                                  const struct tide_write_skimmed *skimmed,
                                                  struct tide_write_item *out,
                                                  struct tide_diag *diag);
/* Gets the labels of the item just read. They are sorted and checked: unique names, valid UTF-8,
 * within the limits, with a metric name. The sender may use any order; labels with an empty value
 * are dropped, as Prometheus does. Valid until the next call. Errors: TIDE_ERR_INVALID, this series
 * must be rejected, but others may be good; diag names the series and the label. */
TIDE_CHECK_RESULT enum tide_err tide_write_labels(struct tide_write_scanner *scanner,
                                                  const struct tide_write_item *item,
                                                  struct tide_labels *out, struct tide_diag *diag);
/* Returns the name of the family that a series of version 2.0 belongs to: a part of `metric`. */
struct tide_slice tide_write_family(struct tide_slice metric, enum tide_metric_kind kind);
/* Returns the value of one label of the item just read, as it was sent. Returns an empty slice if
 * the item does not have it, or if its labels are malformed. */
struct tide_slice tide_write_label(const struct tide_write_scanner *scanner,
                                   const struct tide_write_item *item, struct tide_slice name);
/* The corrections that the last call of tide_write_labels() has made: a combination of these
 * flags. */
#define TIDE_WRITE_LABELS_SORTED 1u
#define TIDE_WRITE_EMPTY_DROPPED 2u
unsigned tide_write_corrections(const struct tide_write_scanner *scanner);
/* Appends `series 3 x{a="1"}` for messages: the labels as they were sent, cut to about 200
 * bytes. */
void tide_write_series_print(const struct tide_write_scanner *scanner,
                             const struct tide_write_item *item, struct tide_buf *out);
/* Gets exemplar k of the item just read. Its labels are valid until the next call of this function.
 * Errors, with the series in diag: TIDE_ERR_TOO_LARGE, the labels have more than 128 characters;
 * TIDE_ERR_INVALID, a label is invalid; TIDE_ERR_CORRUPT, the record is malformed. */
TIDE_CHECK_RESULT enum tide_err tide_write_exemplar(struct tide_write_scanner *scanner,
                                                    const struct tide_write_item *item, size_t k,
                                                    struct tide_exemplar *out,
                                                    struct tide_diag *diag);
/* Gets native histogram k of the item just read, checked by tide_histogram_check(). Its arrays are
 * valid until the next call of this function.
 * Integer counts are converted to floats. Integer buckets must add up to the count, or to at most
 * the count if the sum is NaN. Schemas 9 to 52 are reduced to TIDE_HISTOGRAM_SCHEMA_MAX. In a stale
 * marker only the sum is set. *start_ms is the start timestamp, or 0.
 * Errors: TIDE_ERR_INVALID, this histogram must be rejected, but others may be good; diag has the
 * reason, and *out is undefined. */
TIDE_CHECK_RESULT enum tide_err tide_write_histogram(struct tide_write_scanner *scanner,
                                                     const struct tide_write_item *item, size_t k,
                                                     int64_t *ts_ms, int64_t *start_ms,
                                                     struct tide_histogram *out,
                                                     struct tide_diag *diag);

#endif
