/* Turns the response of a target into the body of a remote write request: its samples, the series
 * that report on the scrape, and stale markers. It reads no clock and does no I/O.
 *
 * A scrape that fails at its last line stores nothing, so all records wait here until the end.
 * Those of a large scrape wait compressed. docs/design/scrape-parsing.md has the whole picture. */
#ifndef TIDE_SCRAPER_APPEND_PRIVATE_H
#define TIDE_SCRAPER_APPEND_PRIVATE_H

#include "config_private.h"
#include "series_cache_private.h"

#include "tide/base/map.h"

/* What a target keeps between scrapes. A zeroed one is empty. */
struct tide__scrape_state {
    struct tide__packed_cache series;
    struct tide_buf
        exemplars;     /* Sorted hashes of those in the last scrape, which are not repeated. */
    int64_t newest_ms; /* The newest own timestamp of a series that gets a stale marker, or 0. */
    bool lacks_target_labels; /* Some series has been without a label of the target. */
};
void tide__scrape_state_deinit(struct tide__scrape_state *state);

/* One scrape. Everything is borrowed. */
struct tide__scrape_input {
    const struct tide__job *job;
    struct tide_labels target;
    struct tide__scrape_settings settings;
    struct tide__scrape_state *state;
    int64_t ts_ms;
    int64_t age_ms_max; /* Samples whose own timestamp is older are dropped. 0: none are. */
    size_t bytes_max;   /* For all memory that grows with the response. */
    /* So many bytes of labels are kept uncompressed, and as many of records. */
    size_t plain_bytes_max;
};

/* A decompressed response, of which only a part need be in memory. */
struct tide__body {
    struct tide_slice rest; /* What is in memory, and not parsed yet. */
    bool has_more;
    /* Replaces `rest` by the same bytes and some that follow. Only called if has_more is set. */
    enum tide_err (*read_more)(struct tide__body *body, struct tide_diag *diag);
    /* Is called after about each MiB of work, and ends that by an error. May be NULL. */
    enum tide_err (*check)(void *context, struct tide_diag *diag);
    void *context;
};

/* The classic histograms of the current family, which become native ones at its end. */
struct tide__classic_histograms {
    struct tide_map all;            /* By the text of their labels, without the name and `le`. */
    struct tide_buf labels, series; /* Scratch memory. */
    size_t bytes;
};

/* What is needed to give metadata the names that metric_relabel_configs give the series. */
struct tide__renames {
    struct tide_map families; /* By their scraped names. */
    struct tide_buf texts;    /* Their help and units. */
    struct tide_map names;    /* The pairs of a scraped and a stored metric name. */
    struct tide_buf key;      /* Scratch memory. */
    size_t bytes;
};

/* A zeroed one is ready. It keeps its memory for the next scrape. */
struct tide__appender {
    /* The samples and the stale markers: the pieces of `earlier`, and then `request`. Each has
     * whole records. */
    struct tide__packed_list earlier;
    struct tide_buf request;
    struct tide_buf reports;  /* `up` and the other series about the scrape. */
    struct tide_buf metadata; /* The records of all metric families, which are not in `request`. */

    struct tide__scrape_input in;
    struct tide__series_cache cache;
    struct tide_arena *arena; /* For one series. */
    struct tide_buf text, exemplars;
    /* It holds the labels of the series that was found last, if that is cold. */
    struct tide_buf labels;
    struct tide__body *body;
    size_t unchecked_bytes; /* The work since the last check of the limits. */
    struct tide__classic_histograms classic;
    struct tide__renames renames;
    struct tide_metadata
        family; /* Only its kind is valid, and its name if histograms are converted. */
    struct tide_buf family_name;
    enum tide_exposition_syntax syntax;
    uint64_t seed;
    uint64_t scraped, kept, added;
    uint64_t repeated; /* Kept lines that repeat a series. They do not count for sample_limit. */
    uint64_t too_old;  /* Samples that were dropped for their age. */
    struct tide_diag *diag;
    bool has_body;
};
void tide__appender_deinit(struct tide__appender *a);

/* Errors of all these: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__append_begin(struct tide__appender *a,
                                                   const struct tide__scrape_input *in);
/* Appends all samples of a response, or none. Errors with diag: TIDE_ERR_INVALID; TIDE_ERR_LIMIT,
 * it needs more than bytes_max; those of the body's functions. */
TIDE_CHECK_RESULT enum tide_err tide__append_body(struct tide__appender *a,
                                                  const struct tide__scrape_protocol *protocol,
                                                  struct tide__body *body, struct tide_diag *diag);
/* Takes back the samples of a body that was good, because the store does not admit them. The target
 * keeps the series that it had, and none of them gets a stale marker. */
void tide__append_discard(struct tide__appender *a);
/* Appends `up` and the other series about the scrape. body_bytes is -1 if there were too many. */
TIDE_CHECK_RESULT enum tide_err tide__append_report(struct tide__appender *a, bool is_up,
                                                    double duration_s, double body_bytes);
/* Says of a stored series that it needs a stale marker unless this scrape has it, or that it must
 * not get one. */
TIDE_CHECK_RESULT enum tide_err tide__append_stored(struct tide__appender *a,
                                                    struct tide_labels labels, bool needs_marker);
/* Appends the stale markers, and updates the state. */
TIDE_CHECK_RESULT enum tide_err tide__append_commit(struct tide__appender *a);

/* ---- Between append.c and classic_histogram.c. Errors: those of tide__append_body(). ---- */

/* Parses labels into a->arena, and sorts them. Empty values are kept. */
TIDE_CHECK_RESULT enum tide_err tide__append_parse_labels(struct tide__appender *a,
                                                          struct tide_slice text,
                                                          struct tide_labels *out);
/* Appends a sample of item->series, which is the histogram unless that is NULL, with its exemplar.
 */
TIDE_CHECK_RESULT enum tide_err tide__append_sample(struct tide__appender *a,
                                                    const struct tide_exposition_item *item,
                                                    const struct tide_histogram *histogram);
/* Appends only the exemplar. */
TIDE_CHECK_RESULT enum tide_err tide__append_exemplar(struct tide__appender *a,
                                                      const struct tide_exposition_item *item);
/* Collects a sample of a histogram's family. Returns TIDE_END if it is no bucket, sum or count. */
TIDE_CHECK_RESULT enum tide_err tide__classic_add(struct tide__appender *a,
                                                  const struct tide_exposition_item *item);
/* Appends the histograms that were collected. a->family must still be theirs. */
TIDE_CHECK_RESULT enum tide_err tide__classic_flush(struct tide__appender *a);
/* Forgets them. */
void tide__classic_clear(struct tide__classic_histograms *c);
/* Counts work, and checks the limits of memory and time when enough has been done. */
TIDE_CHECK_RESULT enum tide_err tide__append_count_work(struct tide__appender *a, size_t bytes);

/* ---- metadata.c. Errors: those of tide__append_body(). ---- */

/* Takes the metadata of a family. With metric_relabel_configs, it waits for the end of the body. */
TIDE_CHECK_RESULT enum tide_err tide__metadata_add(struct tide__appender *a,
                                                   const struct tide_metadata *m);
/* Notes that relabeling has kept the series with this text, and has given it these label records.
 */
TIDE_CHECK_RESULT enum tide_err tide__metadata_note_series(struct tide__appender *a,
                                                           struct tide_slice series,
                                                           struct tide_slice label_records);
/* Appends the metadata that has waited, once for each name that series of its family have got. */
TIDE_CHECK_RESULT enum tide_err tide__metadata_flush(struct tide__appender *a);
/* Forgets what waits. */
void tide__metadata_clear(struct tide__renames *renames);

#endif
