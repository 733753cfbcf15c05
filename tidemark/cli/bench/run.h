/* A run against one store: its settings, its helpers, and the measurement of one load. */
#ifndef TIDEMARK_BENCH_RUN_H
#define TIDEMARK_BENCH_RUN_H

#include "freshness_probe.h"
#include "processes.h"
#include "query_load.h"
#include "sender.h"

#include <stdio.h>

/* Limits that a load must keep. 0: there is none. */
struct objectives {
    int64_t write_p99_ms;
    int64_t query_p99_ms;
    int64_t lag_ms; /* How old the newest readable sample may be. */
    uint64_t memory_bytes;
};

struct run_options {
    struct store store;
    struct tide_fleet fleet; /* Its series are those of the first step. */
    const char *label;
    bool is_here; /* The store runs on this machine. */
    struct option_texts processes, data_dirs;
    struct objectives objectives;
    uint32_t series_max;
    double grow; /* How many times the series of the step before a step has. */
    int64_t step_ms;
    uint32_t fill_scrapes; /* Of the recent past, which the new series of a step get before it. */
    int64_t overload_ms;
    int64_t history_ms; /* 0, or from 2 to INT32_MAX intervals. */
    double queries_per_second;
    uint32_t connections;
    uint32_t samples_per_request;
};

struct run {
    const struct run_options *options;
    const atomic_bool *interrupted;
    FILE *out; /* For people. */
    struct tide_fleet fleet;
    struct processes *processes;
    struct probe *probe;
    struct query_load *query_load;
    json_t *profile;
    int64_t start_ms;
    uint64_t samples; /* Acknowledged in the whole run, */
    uint64_t counted; /* and those that a query can count: see sender_stats. */
};

/* A load, and what was measured under it. */
struct load {
    uint32_t connections;
    int64_t filled_ms;  /* How far back the series have samples before it. */
    int64_t warmup_ms;  /* Goes before the measurement. */
    int64_t measure_ms; /* It ends earlier if the lag or the memory is over its limit. */
    bool unthrottled;   /* Scrapes are sent as fast as they go, and not at their times. */
    bool endures;       /* Limits do not end it. */

    double seconds;
    struct sender_stats sent;
    struct query_load_stats asked;
    double lag_s;
    double tool_cpu_s;
    double others_cpu_s; /* Used by other programs on this machine. 0 if the store is elsewhere. */
    struct processes_sum used;
    json_t *processes; /* Owned by the caller. */
    char failure[256]; /* Error of the first refused write; "" if none was. */
};

/* Sends the samples of run->fleet, and advances it behind them. Errors: those of sender_new(). */
TIDE_CHECK_RESULT enum tide_err run_load(struct run *run, struct load *load,
                                         struct tide_diag *diag);
/* What run_write_past() has written. */
struct written {
    struct sender_stats sent;
    double seconds;
    char failure[256]; /* Error of the first refused write; "" if none was. */
};
/* Sends the scrapes from start_ms on as fast as the store takes them. Stops at the first request
 * that is refused, and if the store needs more than memory_bytes_max, unless that is 0. Errors:
 * those of sender_new(). */
TIDE_CHECK_RESULT enum tide_err run_write_past(struct run *run,
                                               const struct sender_options *options,
                                               int64_t start_ms, uint64_t memory_bytes_max,
                                               struct written *out, struct tide_diag *diag);
/* Counts with a query how many acknowledged samples are missing, and waits for late ones. Puts the
 * result into the profile as `check`. Errors, with diag: the query does not work. */
TIDE_CHECK_RESULT enum tide_err run_check(struct run *run, uint64_t *missing,
                                          struct tide_diag *diag);

/* Raises the load step by step until an objective breaks, and reports which one. */
TIDE_CHECK_RESULT enum tide_err ramp(struct run *run, struct tide_diag *diag);
/* Sends twice as much as the store can take, then little, and watches whether it recovers. */
TIDE_CHECK_RESULT enum tide_err overload(struct run *run, struct tide_diag *diag);
/* Writes the samples of options->history_ms of the past, and measures queries over all of them.
 * Puts the result into the profile as `history`. What the store refuses is a result, not an error.
 */
TIDE_CHECK_RESULT enum tide_err history_run(struct run *run, struct tide_diag *diag);

/* Does everything that the options say. *out: the profile, also after an error if something was
 * measured; else NULL. Owned by the caller. */
TIDE_CHECK_RESULT enum tide_err run_all(const struct run_options *options,
                                        const atomic_bool *interrupted, FILE *out, json_t **profile,
                                        struct tide_diag *diag);

/* Writes 1234567 as "1,234,567" and returns text. */
const char *number_text(double number, char text[32]);

#endif
