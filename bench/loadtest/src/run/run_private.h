/* A run against one store: its settings, and what its modes share. */
#ifndef TIDE_LOADTEST_RUN_PRIVATE_H
#define TIDE_LOADTEST_RUN_PRIVATE_H

#include "progress_private.h"
#include "queries/query_load_private.h"
#include "store/processes_private.h"
#include "tide/command/api.h"
#include "tide/loadtest/store.h"
#include "writes/generators_private.h"

#include <stdio.h>

/* A history ends this long ago, so that a store keeps none of it in memory for being recent. */
#define HISTORY_ENDED_MS (4 * INT64_C(3600000))

/* Limits that a load must keep. 0: there is none. */
struct objectives {
    int64_t write_p99_ms;
    int64_t query_p99_ms;
    int64_t lag_ms; /* How old the newest readable sample may be. */
    uint64_t memory_bytes;
};

struct run_options {
    struct tide_loadtest_store store;
    struct tide_fleet fleet; /* Its series are those of the first step. */
    const char *label;
    const char *commit; /* The commit of this program, for saved runs. */
    bool is_here;       /* The store runs on this machine. */
    struct tide_option_texts processes, data_dirs, generators;
    json_t *arguments; /* The command line, for other generators. */
    const char *reset; /* A shell command that gives an empty store, or NULL. */
    const struct tide_recording *recording; /* What the fleet replays, or NULL. */
    struct query_set queries;
    struct objectives objectives;
    uint32_t series_max; /* At least the series of the first step. */
    uint32_t steps_max;  /* 0: no limit. */
    double grow;         /* How many times the series of the step before a step has. */
    int64_t step_ms;
    /* The new series of a step first get so many scrapes of the recent past. */
    uint32_t fill_scrapes;
    int64_t fill_time_ms; /* They are spread over at least this time. */
    int64_t overload_ms;
    int64_t rollout_ms, catch_up_ms; /* 0, or at least an interval. */
    int64_t recovery_ms_max;
    int64_t history_ms; /* 0, or from 2 to INT32_MAX intervals. */
    enum tide_request_protocol protocol;
    const char *protocol_name;
    uint32_t connections;
    uint32_t samples_per_request;
};

struct run {
    const struct run_options *options;
    const atomic_bool *interrupted;
    FILE *out; /* For people. */
    struct tide_fleet fleet;
    struct processes *processes;
    struct generators *generators;
    struct progress *progress;
    struct query_outcome *outcomes; /* One for each query. */
    json_t *profile;

    uint64_t probe_samples; /* Those that the store has kept of the test for an HA pair. */
    /* What the store has got since it was reset. */
    int64_t start_ms;
    uint32_t sent_targets, next_scrape;
    uint64_t samples; /* Acknowledged, */
    uint64_t counted; /* and those that a query can count: see struct sender_stats. */
};

/* Returns the options for sending each scrape of a fleet at its time, without end. */
struct sender_options tide__run_sender_options(const struct run_options *options,
                                               const struct tide_fleet *fleet);
/* Runs options->reset, and waits until the store answers a query. Errors, with diag:
 * TIDE_ERR_UNAVAILABLE, and those of tide__processes_new(). */
TIDE_CHECK_RESULT enum tide_err tide__run_reset(struct run *run, struct tide_diag *diag);
/* Counts with a query how many acknowledged samples are missing, and waits for late ones. Puts the
 * result into the profile as `check`, unless that reports a loss already. Errors, with diag: the
 * query does not work. */
TIDE_CHECK_RESULT enum tide_err tide__run_check(struct run *run, uint64_t *missing,
                                                struct tide_diag *diag);
/* Does the same, and prints a loss or an error. */
void tide__run_print_check(struct run *run);

/* Measures the recovery from a catch-up and a rollout. Puts the results into the profile as
 * `incidents`. */
TIDE_CHECK_RESULT enum tide_err tide__incidents_run(struct run *run, struct tide_diag *diag);
/* Raises the load until an objective breaks, narrows the limit, and reports its cause. */
TIDE_CHECK_RESULT enum tide_err tide__ramp(struct run *run, struct tide_diag *diag);
/* Sends twice as much as the store can take, then little, and watches whether it recovers. */
TIDE_CHECK_RESULT enum tide_err tide__overload(struct run *run, struct tide_diag *diag);
/* Writes the samples of options->history_ms of the past, and measures queries over all of them.
 * Puts the result into the profile as `history`. What the store refuses is a result, not an error.
 */
TIDE_CHECK_RESULT enum tide_err tide__history_run(struct run *run, struct tide_diag *diag);

/* Does everything that the options say. *out: the profile, also after an error if something was
 * measured; else NULL. Owned by the caller. */
TIDE_CHECK_RESULT enum tide_err tide__run_all(const struct run_options *options,
                                              const atomic_bool *interrupted, FILE *out,
                                              json_t **profile, struct tide_diag *diag);

/* Sets a member of an object, unless the value is not finite or the object is none. */
void tide__set_figure(json_t *object, const char *key, double value);
/* Writes 1234567 as "1,234,567" and returns text. */
const char *tide__number_text(double number, char text[32]);

#endif
