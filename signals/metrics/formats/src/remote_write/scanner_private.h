/* State of the remote_write scanner. request_scanner.c walks through the body, and
 * skip_known_labels.c skips over series that are known; labels.c, exemplar.c, histogram.c and
 * metadata.c read one kind of record each. */
#ifndef TIDE_FORMATS_REMOTE_WRITE_SCANNER_PRIVATE_H
#define TIDE_FORMATS_REMOTE_WRITE_SCANNER_PRIVATE_H

#include "tide/codec/protobuf.h"
#include "tide/formats/write_request.h"

/* Fields of the two request messages. */
enum { V1_TIMESERIES = 1, V1_METADATA = 3, V2_SYMBOLS = 4, V2_TIMESERIES = 5 };
/* Fields of prometheus.TimeSeries (1.0) and io.prometheus.write.v2.TimeSeries (2.0). */
enum {
    V1_SERIES_LABELS = 1,
    V1_SERIES_SAMPLES = 2,
    V1_SERIES_EXEMPLARS = 3,
    V1_SERIES_HISTOGRAMS = 4,
    V2_SERIES_LABELS_REFS = 1,
    V2_SERIES_SAMPLES = 2,
    V2_SERIES_HISTOGRAMS = 3,
    V2_SERIES_EXEMPLARS = 4,
    V2_SERIES_METADATA = 5,
    V2_SERIES_CREATED = 6
};

/* Longest label set of an exemplar, in characters of all names and values. Source: OpenMetrics 1.0,
 * "Exemplars". Prometheus has the same limit. */
#define EXEMPLAR_CHARS_MAX 128

/* One entry of the 2.0 symbol table. Lengths fit, because bodies are smaller than 4 GiB. */
struct write_symbol {
    const uint8_t *ptr;
    uint32_t len;
    bool is_utf8;
};

/* Label references of version 2.0. Only as many are kept as a label set may have, so that a hostile
 * list costs no memory. */
struct write_refs {
    uint32_t *refs;
    size_t capacity;
    size_t kept;
    size_t count; /* All references, also those not kept. */
};

/* Position after the record that was read last, so that reading all records takes linear time. */
struct write_cursor {
    const uint8_t *message;
    const uint8_t *at;
    size_t next;
};

/* Arrays for one histogram, defined in histogram.c. */
struct write_histogram;

struct tide_write_scanner {
    const struct tide_write_limits *limits;
    enum tide_write_version version;
    struct tide_slice body;
    struct tide_wire wire; /* Position at the top level of the body. */
    uint32_t series_index;
    uint32_t metadata_index;
    size_t sample_total; /* Samples read from the body so far. */
    size_t label_bytes;  /* The same for the names and values of labels. */

    struct tide_sample *samples; /* Samples of the current item. */
    size_t sample_capacity;
    int64_t *starts; /* Their start timestamps, if any sample has one. */
    size_t start_capacity;
    struct tide_label *pairs; /* Labels of the current item, once they have been requested. */
    size_t pair_capacity;
    struct tide_label *exemplar_pairs;
    size_t exemplar_pair_capacity;

    struct write_symbol *symbols;
    size_t symbol_capacity;
    size_t symbol_count;
    struct write_refs refs; /* Label references of the current item. */
    struct write_refs exemplar_refs;
    unsigned corrections; /* Returned by tide_write_corrections(). */

    struct write_cursor exemplar_cursor;
    struct write_cursor histogram_cursor;
    struct write_histogram *histogram; /* Allocated when the first histogram is read. */
};

/* ---- Labels ---- */

/* A series may send this many times as many labels as it may have, because those with an empty
 * value are dropped. */
#define TIDE__LABELS_SENT_FACTOR 4
#define TIDE__TOO_MANY_LABELS "has too many labels (write.max_label_names_per_series)"

/* Where tide__next_label() reads from: records of a 1.0 message, or references of version 2.0. */
struct label_source {
    struct tide_wire wire; /* Version 1.0: the rest of the message. */
    const struct tide_write_scanner *scanner;
    const struct write_refs *refs; /* Version 2.0: the references; otherwise NULL. */
    size_t next;
    bool is_ascii;     /* Version 1.0: all bytes are ASCII, so no text needs a check for UTF-8. */
    bool name_is_utf8; /* Whether the name of the current label is valid UTF-8. */
    bool value_is_utf8;
};

/* The series or exemplar that a message about labels refers to. */
struct label_subject {
    const struct tide_write_scanner *scanner;
    const struct tide_write_item *item;
    const size_t *exemplar; /* Index of the exemplar; NULL for the series itself. */
};

struct label_source tide__series_labels(const struct tide_write_scanner *scanner,
                                        const struct tide_write_item *item);
/* Reads the next label as it was sent. Returns TIDE_END after the last, or TIDE_ERR_INVALID with
 * the reason in *why. */
enum tide_err tide__next_label(struct label_source *source, struct tide_label *out,
                               const char **why);
/* Returns what is wrong with the current label on its own, or NULL. */
const char *tide__label_error(const struct label_source *source, struct tide_label label);
/* Sets diag to a message such as 'series 3 x{a="1"}: label "b" is repeated', unless it has one.
 * name may be NULL. Returns TIDE_ERR_INVALID. */
enum tide_err tide__bad_label(const struct label_subject *subject, struct tide_diag *diag,
                              const struct tide_slice *name, const char *what);

/* ---- Other records ---- */

/* Reads the record of a series, which is number `index` in the body. Returns like
 * tide_write_next(). */
TIDE_CHECK_RESULT enum tide_err tide__write_series(struct tide_write_scanner *scanner,
                                                   struct tide_slice message, uint32_t index,
                                                   struct tide_write_item *out,
                                                   struct tide_diag *diag);
/* Returns record k among the records with the wanted tag. The item must have that many. */
struct tide_slice tide__write_record(struct write_cursor *cursor,
                                     const struct tide_write_item *item, uint32_t wanted, size_t k);
/* NULL is allowed. */
void tide__write_histogram_free(struct write_histogram *room);
/* Adds the references of one labels_refs field, packed or single. Returns false if the field is
 * malformed (w->why) or memory is short (*err). */
bool tide__write_refs_add(struct tide_wire *w, uint32_t tag, struct write_refs *refs,
                          size_t keep_max, enum tide_err *err);
/* Reads MetricMetadata of a 1.0 body. Returns false if it is malformed. If its content cannot be
 * stored, sets *why. */
bool tide__write_metadata_v1(const struct tide_write_limits *limits, struct tide_wire *w,
                             struct tide_metadata *out, const char **why);
/* Reads the metadata of a 2.0 series into the item, with its error if it has one. Returns like
 * tide__write_metadata_v1(). */
bool tide__write_metadata_v2(const struct tide_write_scanner *scanner, struct tide_wire *w,
                             struct tide_write_item *item);
/* Returns the metric family of a 2.0 series with metadata, found through its label references. */
struct tide_slice tide__write_family_v2(const struct tide_write_scanner *scanner,
                                        enum tide_metric_kind kind);

#endif
