/* Requests with lines of text: their headers and parameters, and how their samples are staged. The
 * bodies are read by exposition.c and influx.c. */
#ifndef TIDE_DISTRIBUTOR_TEXT_LINE_INGESTION_PRIVATE_H
#define TIDE_DISTRIBUTOR_TEXT_LINE_INGESTION_PRIVATE_H

#include "series/push_builder_private.h"
#include "tide/distributor/distributor.h"

/* Maximum number of labels that a request may give to all its series. */
#define TIDE__REQUEST_LABELS_MAX 32u
/* InfluxDB's database and bucket. */
#define TIDE__FALLBACK_LABELS 2u

/* Headers and parameters that apply to all lines of a request. Lives until the response. */
struct tide__lines_params {
    struct tide_http_exchange *x;
    struct tide_arena *arena;                           /* Holds this structure, too. */
    struct tide_label labels[TIDE__REQUEST_LABELS_MAX]; /* Replace labels of the lines. */
    size_t label_count;
    /* Labels for series that have none with their names. Those with an empty value are unused. */
    struct tide_label fallbacks[TIDE__FALLBACK_LABELS];
    bool is_families; /* The body has protobuf messages, not text. */
    int64_t unit_ns;  /* The unit of timestamps. */
    int64_t now_ms;   /* The time of samples without a timestamp. */
};

/* A request whose lines are being staged. */
struct tide__lines {
    struct tide__stager *s;
    const struct tide__lines_params *head;
    uint64_t seed; /* Seeds the keys of series. It depends on the labels that the request adds. */
    struct tide_arena *arena; /* Texts of the labels of one series. */
    struct tide_label *pairs; /* These labels, with room for those that the request adds. */
    size_t pairs_max;         /* Maximum number of labels that a line may have. */
    uint32_t sample_count;
    uint32_t refused_line; /* The last line with a series whose labels are bad. */
    /* If the last write wins: an item for each staged sample, and the index of each item by series
     * and millisecond. Otherwise the table is NULL. */
    struct tide_buf staged;
    struct tide_ref_cache *staged_indexes;
    /* Gets the labels of a series, in lines->pairs. series is what tide__lines_add() was given. */
    enum tide_err (*labels)(struct tide__lines *lines, const void *series, size_t *count,
                            const char **why);
};

struct tide__line_sample {
    const void *series;
    struct tide_hash128 key; /* Names the series. */
    uint32_t line;
    int64_t ts_ms;
    uint32_t fraction_ns; /* Orders the samples of one millisecond. */
    uint64_t bits;
    const struct tide_histogram *histogram; /* NULL: it is a float. */
    const struct tide_exemplar *exemplar;   /* NULL: there is none. */
};

/* Stages a sample. A series whose labels are bad is rejected and counted. Errors: those of
 * tide__stage(). */
TIDE_CHECK_RESULT enum tide_err tide__lines_add(struct tide__lines *lines,
                                                const struct tide__line_sample *sample);
/* Counts and explains a line that cannot be stored.
 * samples  How many are lost by it, as far as is known. */
void tide__lines_reject(struct tide__lines *lines, uint32_t line, uint32_t samples,
                        const char *why);
/* Prepares lines, calls read() for the body, and frees what lines needed. */
TIDE_CHECK_RESULT enum tide_err tide__lines_stage(struct tide__lines *lines, struct tide_slice body,
                                                  enum tide_err (*read)(struct tide__lines *lines,
                                                                        struct tide_slice body));
/* Implements tide__protocol.print: names a line by its number and its first bytes. */
bool tide__lines_print(struct tide__stager *s, struct tide_slice body, uint32_t index,
                       struct tide_buf *out);

/* ---- Headers and parameters ---- */

/* Reads tenant, compression and the parameters extra_label of a request, and takes it with
 * tide__write() after head_read() has read the rest. */
void tide__lines_handle(struct tide_distributor *distributor, struct tide_http_exchange *x,
                        const struct tide__protocol *protocol,
                        enum tide_err (*head_read)(struct tide__lines_params *head,
                                                   struct tide_diag *diag));
/* Adds a label for all series. Copies nothing. Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__lines_label(struct tide__lines_params *head,
                                                  struct tide_slice name, struct tide_slice value,
                                                  struct tide_diag *diag);

#endif
