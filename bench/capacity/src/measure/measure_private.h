/* Measures the program with the replay of a recording. docs/design/capacity.md explains the method.
 * Threads: only the main one. */
#ifndef TIDE_CAPACITY_MEASURE_PRIVATE_H
#define TIDE_CAPACITY_MEASURE_PRIVATE_H

#include "testbed_private.h"
#include "tide/loadtest/replay_load.h"

/* Writes are also measured at this many times their pace. */
#define FAST_SPEED 10

struct sizes {
    uint32_t series[POINTS_MAX]; /* Rising. */
    size_t count;
};

/* All pointers are borrowed. */
struct measure_options {
    const struct tide_recording *recording;
    const char *recording_path;
    const char *work_dir;
    const atomic_bool *interrupted;
    struct sizes sizes;  /* If there are none, they are chosen. */
    int64_t head_ms;     /* How much of the past the heads get. */
    int64_t step_ms;     /* For how long writes and queries are measured together. */
    int64_t interval_ms; /* 0, or the scrape interval that replaces the recorded ones. */
    double viewers;      /* So many people watch each dashboard. */
    bool measures[TOPOLOGY_COUNT];
    bool wants_signals[SIGNAL_COUNT]; /* They are generated if the recording lacks them. */
};

/* Runs the program, and prints the progress on standard error. With a single size, it measures only
 * that point, and nothing that serves an extrapolation.
 *
 * out  Needs tide__measurements_deinit() in any case.
 *
 * Errors, with diag: TIDE_ERR_LIMIT, the machine is too small; TIDE_ERR_UNAVAILABLE, a process has
 * failed or refused writes; TIDE_ERR_CANCELED; those of tide_replay_new() and of files. */
TIDE_CHECK_RESULT enum tide_err tide__measure(const struct measure_options *options,
                                              struct measurements *out, struct tide_diag *diag);

/* ---- effort.c ---- */

/* What decides how long a measurement takes. */
struct workload_shape {
    double samples_per_series_s; /* A native histogram counts like several floats. */
    uint32_t series_min;         /* A smaller fleet lacks some of the recorded targets. */
};
struct workload_shape tide__workload_shape(const struct tide_replay *replay, int64_t interval_ms);

/* Returns three sizes that two cores measure in about five minutes, unless the smallest possible
 * size is too large for that. */
struct sizes tide__choose_sizes(struct workload_shape shape, int64_t head_ms);
/* Returns the length of the history that the smallest size writes; 0 if there is only one size. */
int64_t tide__history_ms(struct workload_shape shape, const struct measure_options *options);

/* Rough figures, only to announce the duration and to check for room. No plan depends on them. */
struct effort {
    double seconds, memory_bytes, disk_bytes;
};
/* options: with their sizes. */
struct effort tide__effort_of(struct workload_shape shape, const struct measure_options *options,
                              double cores);

/* ---- session.c: what the parts of a measurement share ---- */

struct session {
    struct measure_options options; /* With their sizes. */
    const struct tide_replay *replay;
    struct workspace workspace;
    struct measurements *measurements;
    struct tide_diag *diag;
    const char *phase;          /* What is being done, for the progress. */
    int64_t start_ms, shown_ms; /* By the monotonic clock: the start, and the last progress. */
};

/* A testbed and the load that it gets. Zeroed at first. */
struct run {
    struct testbed *testbed;
    struct tide_replay_load *load;
};

/* Returns the configuration of all measured processes, with further keys of the section `blocks`,
 * such as ", downsample: true". */
struct config_text {
    char text[256];
};
struct config_text tide__session_config(const char *more_of_blocks);

/* start_ms: the beginning of the load's timeline. `out` needs tide__run_close() in any case. */
TIDE_CHECK_RESULT enum tide_err tide__run_open(struct session *session, enum topology topology,
                                               uint32_t series, int64_t start_ms, struct run *out);
void tide__run_close(struct run *run);
/* Flushes and compacts everything, and gets the CPU time that this has taken. */
TIDE_CHECK_RESULT enum tide_err tide__run_compact(struct session *session, struct run *run,
                                                  double *cpu_s);

/* Prints that a phase begins. phase: a static text. */
void tide__session_begin(struct session *session, const char *phase);
/* Prints how far the phase is, from 0 to 1, unless that was done a moment ago. */
void tide__session_show(struct session *session, double done);
/* Lets the loads run for a time. It fails as soon as a process, a write or the machine does. */
TIDE_CHECK_RESULT enum tide_err tide__session_wait(struct session *session, struct run *runs,
                                                   size_t count, int64_t duration_ms);
/* Sends the next duration_ms of all loads in bulk, waits for that, and stops them.
 * samples: gets how many each has sent, unless it is NULL. */
TIDE_CHECK_RESULT enum tide_err tide__session_fill(struct session *session, struct run *runs,
                                                   size_t count, int64_t duration_ms,
                                                   double *samples);

/* Sends about one scrape of each target in that way. */
TIDE_CHECK_RESULT enum tide_err tide__session_scrape(struct session *session, struct run *run);

/* ---- points.c and history.c ---- */

/* Adds a point for each size and topology to the session's measurements. */
TIDE_CHECK_RESULT enum tide_err tide__measure_points(struct session *session);
/* Sets their history. They must have their points. */
TIDE_CHECK_RESULT enum tide_err tide__measure_history(struct session *session, int64_t history_ms);

/* ---- signals.c ---- */

/* Returns the bytes of lines, or the spans, that a recording has in a second. */
double tide__recorded_per_s(const struct tide_recording *recording, enum bulk_signal signal);
/* Measures each signal that is recorded or wanted. */
TIDE_CHECK_RESULT enum tide_err tide__measure_signals(struct session *session);

#endif
