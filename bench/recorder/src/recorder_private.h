/* A recording while it is being made. The whole library runs on one thread. Unless a function says
 * otherwise, its errors are TIDE_ERR_NO_MEMORY and those of requests, with a message in `diag`. */
#ifndef TIDE_RECORDER_RECORDER_PRIVATE_H
#define TIDE_RECORDER_RECORDER_PRIVATE_H

#include "tide/base/map.h"
#include "tide/command/client.h"
#include "tide/command/options.h"
#include "tide/labels/matcher.h"
#include "tide/recording/recording.h"

/* View a struct tide_buf as an array of a type. */
#define ITEMS(type, buf) ((type *)(void *)(buf).ptr)
#define ITEM_COUNT(type, buf) ((buf).len / sizeof(type))

/* Files of lines, or of spans. */
struct signal_options {
    struct tide_option_texts paths; /* Each file is plain or gzipped, and may be a pipe. */
    double per_s; /* Bytes of lines, or spans, of all files together. 0: their times tell it. */
    uint64_t bytes_max; /* Bounds what is kept of all files, before compression. */
};

struct record_options {
    struct signal_options lines, spans;
    struct tide_option_texts stores;      /* URLs. */
    struct tide_option_texts expositions; /* Paths and URLs. */
    struct tide_option_texts tenants;
    struct tide_option_texts rules, dashboards; /* Files, directories and glob patterns. */
    struct tide_client_options client;          /* Without URL and tenant. */
    const char *query_url, *replica_label;
    uint32_t series_max;
    uint32_t samples_max;  /* For each series. */
    uint32_t sender_count; /* 0: find it out. */
    uint32_t scrape_count;
    int64_t interval_ms; /* Between the scrapes of an exposition. */
    int64_t at_ms;       /* 0: now. */
    bool skips_rules;    /* Those that the stores list. */
};

/* The recorded series of one metric name. The key is the name. */
struct recorded_metric {
    struct tide_map_node node;
    struct tide_buf series; /* This is an array of struct tenant_series. */
};
struct tenant_series {
    struct tide_labels labels;
    uint32_t tenant;
};

struct query_files;

struct recorder {
    const struct record_options *options;
    const struct query_files *query_files; /* What options->rules and ->dashboards have. */
    struct tide_arena *arena;              /* Holds all that the recording points to. */
    struct tide_diag *diag;
    /* Its summary grows while recording. tide__recorder_finish() sets its arrays. */
    struct tide_recording recording;
    struct tide_buf targets;   /* This is an array of struct tide_recorded_target. */
    struct tide_buf queries;   /* This is an array of struct tide_recorded_query. */
    struct tide_buf omissions; /* This is an array of struct tide_recording_omission. */
    size_t unlisted_omission_count;
    struct tide_map metrics;    /* Its entries are struct recorded_metric. */
    struct tide_map identities; /* A set of the hashes of all recorded series. */
    uint32_t kind_count;
    double covered_series;
    int64_t progress_ms; /* When progress was last printed, on the monotonic clock. */
};

/* Returns how many more series fit into the size that was set. */
uint32_t tide__recorder_room(const struct recorder *recorder);
/* Returns whether a recorded series of the tenant satisfies all matchers. */
bool tide__recorder_has(const struct recorder *recorder, uint32_t tenant,
                        const struct tide_matcher *matchers, size_t count);
/* Notes that a replay will lack something, and why. Both texts are copied. */
void tide__omit(struct recorder *recorder, const char *reason, const char *what_format, ...)
    TIDE_PRINTF(3, 4);
/* Prints how far a phase has come, at most every few seconds. */
void tide__progress(struct recorder *recorder, const char *phase, size_t done, size_t total);
/* Completes recorder->recording. It is valid until tide__recorder_deinit(). */
TIDE_CHECK_RESULT enum tide_err tide__recorder_finish(struct recorder *recorder);
void tide__recorder_deinit(struct recorder *recorder); /* Does not free the arena. */

/* ---- Groups ---- */

/* Series that were chosen together, and so have one weight. They become one target, or several if
 * they differ in their intervals, in having identity labels, or in the value of `part_label`. */
struct group {
    struct tide_slice job;
    uint32_t tenant, kind;
    double weight;
    double churn_per_hour;        /* The share of its series that are replaced in an hour. */
    int64_t default_interval_ms;  /* Applies if no series has two samples. */
    struct tide_slice part_label; /* May be empty. */
    bool is_interval_guessed;     /* The user has not given the default, so its use is noted. */
    bool is_extra;                /* The weights of other groups already stand for these series. */
    struct tide_buf series;       /* This is an array of struct tide_recorded_series. */
    struct tide_map times;        /* The distinct lists of timestamps. */
};

/* Adds a series, and decides whether it is a counter. Copies all but its histograms, which must be
 * in the recorder's arena. Skips a series that is already recorded, and notes an omission for one
 * that a recording cannot hold. The caller has checked the room. */
TIDE_CHECK_RESULT enum tide_err tide__group_add(struct recorder *recorder, struct group *group,
                                                const struct tide_recorded_series *series);
/* Adds the group's series to the recorder's targets. */
TIDE_CHECK_RESULT enum tide_err tide__group_commit(struct recorder *recorder, struct group *group);
void tide__group_deinit(struct group *group);

/* Returns whether a series is a counter, judged by its name and its samples. Many stores have no
 * types of metrics, and exporters leave many counters untyped. */
bool tide__is_counter(const struct tide_recorded_series *series);
/* Returns the usual time between samples, rounded; or 0 if there is only one. */
int64_t tide__measure_interval(const int64_t *times_ms, size_t count);

/* ---- Sources ---- */

/* Records options->stores. */
TIDE_CHECK_RESULT enum tide_err tide__record_stores(struct recorder *recorder);
/* Records options->expositions. Further errors: those of files; TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__record_expositions(struct recorder *recorder);

/* Appends what a recording holds and lacks, for people or as JSON. */
void tide__summary_text(const struct tide_recording *recording, struct tide_buf *out);
void tide__summary_json(const struct tide_recording *recording, struct tide_buf *out);
/* Appends a line for each series, with its labels and its weight, and then one for each query,
 * which begins with `#`. */
void tide__summary_list(const struct tide_recording *recording, struct tide_buf *out);

#endif
