/* What a replay has computed from its recording, and the files that compute and use it. */
#ifndef TIDE_LOADGEN_REPLAY_PRIVATE_H
#define TIDE_LOADGEN_REPLAY_PRIVATE_H

#include "tide/base/map.h"
#include "tide/loadgen/replay.h"

/* Limits the letters `c` in the suffix of a clone. */
#define SUFFIX_LETTERS_MAX 16

struct label_name {
    const struct label_name *next;
    struct tide_slice name;
    bool is_identity;
};

/* What all series with one metric name have in common. */
struct replay_metric {
    struct tide_map_node node;            /* Its key is the name. */
    const struct label_name *label_names; /* Those that any of the series has. */
    uint32_t label_name_count;
    bool is_marker;
};

/* When the value of a label changes. */
enum label_change { CHANGES_NEVER, CHANGES_WITH_CLONE, CHANGES_WITH_GENERATION };

/* By how much the timestamps of consecutive scrapes were late. */
struct replay_jitter {
    uint32_t count;
    uint32_t delays_ms[];
};

/* What a replay does in the scrapes for which a series has no recorded sample. */
enum replay_gaps { GAPS_NONE, GAPS_STALE, GAPS_SKIPPED };

/* A counter in units of 1 / scale. */
struct replay_counter {
    double scale;
    double first;
    double rises[]; /* For each sample, the increase since the first one. */
};

/* A gauge that takes its recorded steps, in units of 1 / scale. */
struct replay_level {
    double scale;
    double lowest, highest;
    double units[]; /* Each sample has its value here. */
};

struct replay_series {
    const struct tide_recorded_series *recorded;
    struct replay_metric *metric;
    uint8_t *label_changes;               /* An enum label_change for each label. */
    const struct replay_jitter *jitter;   /* NULL: no timestamp was late. */
    const struct replay_counter *counter; /* NULL, unless it is a counter of floats. */
    const struct replay_level *level;     /* NULL, unless it is such a gauge. */
    uint32_t loop_first, loop_count;      /* The recorded samples that are replayed. */
    enum replay_gaps gaps;
    bool is_noise; /* It is a gauge whose samples are shuffled. */
    bool is_marker;
};

struct tide_replay_target {
    const struct tide_recorded_target *recorded;
    struct replay_series *series; /* The regular ones come first. */
    uint32_t regular_count;
    uint32_t copy_count; /* The weight as a whole number. */
    uint32_t stride;     /* Its interval in those of the fleet. */
    bool is_cloned;
    bool is_pinned; /* A query needs the recorded labels, so the first copy is never replaced. */
};

/* A target of the fleet. */
struct replay_copy {
    uint32_t source; /* The index of the recorded target. */
    uint32_t clone;  /* 0: it has the recorded labels. */
    uint64_t series_before;
};

struct tide_replay {
    const struct tide_recording *recording;
    struct tide_replay_summary summary;
    struct tide_replay_target *targets; /* In the order of the recording. */
    int64_t interval_ms;
    double mean_interval_ms, mean_churn_per_hour;

    /* The targets of the first multiple, and then those of the second one. */
    struct replay_copy *copies;
    uint32_t first_multiple_count, later_multiple_count;
    uint32_t later_multiple_series;

    char suffix[1 + SUFFIX_LETTERS_MAX + 1]; /* Precedes the number of a clone, such as "-c". */
    const struct tide_slice *marker_selectors;
    uint32_t marker_selector_count;
};

/* Functions that end in _prepare have the errors of tide_replay_new(). */

/* ---- order.c ---- */

TIDE_CHECK_RESULT enum tide_err
tide__order_prepare(struct tide_replay *replay, struct tide_arena *arena, struct tide_diag *diag);
struct replay_copy tide__order_copy(const struct tide_replay *replay, uint32_t target);
uint32_t tide__order_target_count(const struct tide_replay *replay, uint32_t series_count);

/* ---- identity.c ---- */

/* Sets the metrics, the changes of labels, the pinned targets and the suffix. */
TIDE_CHECK_RESULT enum tide_err tide__identity_prepare(struct tide_replay *replay,
                                                       struct tide_arena *arena,
                                                       struct tide_diag *diag);
size_t tide__identity_labels(const struct tide_fleet_target *target, uint32_t k,
                             struct tide_fleet_labels *room);
/* Returns a label value without its port, if it ends with one. */
struct tide_slice tide__identity_host(struct tide_slice value);

/* ---- selectors.c ---- */

/* Chooses the marker series. It needs the metrics. */
TIDE_CHECK_RESULT enum tide_err tide__markers_prepare(struct tide_replay *replay,
                                                      struct tide_arena *arena);
void tide__replay_print_selector(const struct tide_fleet_target *target, uint32_t k,
                                 struct tide_buf *out);

/* ---- timestamps.c ---- */

enum replay_gaps tide__timestamps_gaps(const struct tide_recorded_series *series,
                                       int64_t interval_ms);
/* Sets the jitter of each series. */
TIDE_CHECK_RESULT enum tide_err tide__timestamps_prepare(struct tide_replay_target *target,
                                                         struct tide_arena *arena);
/* Returns whether a series with gaps has a sample at a position. */
bool tide__timestamps_have_sample(const struct tide_recorded_series *series, int64_t interval_ms,
                                  uint64_t position);

/* ---- values.c ---- */

/* Where a target is. A position counts its scrapes since the beginning of the recording. */
struct playback {
    uint64_t position;
    uint64_t birth; /* The position at which its counters were 0, or NEVER_RESTARTED. */
    uint64_t seed;  /* For the order of its samples. */
};
#define NEVER_RESTARTED UINT64_MAX

/* Chooses how each series goes on. */
TIDE_CHECK_RESULT enum tide_err tide__values_prepare(struct tide_replay_target *target,
                                                     struct tide_arena *arena);
/* Returns the sample that noise with `count` of them, at least 1, has at a position. */
uint32_t tide__values_shuffle(uint32_t count, struct playback at);
void tide__values_floats(const struct replay_series *series, struct playback at, uint32_t count,
                         double *out);
const struct tide_histogram *tide__values_histogram(const struct replay_series *series,
                                                    struct playback at,
                                                    struct tide_fleet_histogram *room);

#endif
