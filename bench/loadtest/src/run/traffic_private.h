/* The writes and queries of one size of the fleet, and their measurement. Threads: one. */
#ifndef TIDE_LOADTEST_TRAFFIC_PRIVATE_H
#define TIDE_LOADTEST_TRAFFIC_PRIVATE_H

#include "queries/query_load_private.h"
#include "run_private.h"
#include "store/freshness_probe_private.h"

/* Room for the phase of tide__traffic_tick(). */
#define PHASE_BYTES 96

/* What has happened in a span of time. */
struct load {
    double seconds;
    struct sender_stats sent;
    struct query_load_stats asked;
    double tool_cpu_s;
    double store_cpu_s; /* NAN: unknown. */
    /* These count all programs on this machine. They are 0 if the store is elsewhere. */
    double machine_cpu_s, io_wait_s;
    double lag_s, memory_bytes; /* The highest ones. NAN: unknown. */
    bool has_ended;             /* A process of the store has. */
};

/* The load since tide__meter_begin(). */
struct meter {
    struct load before, load;
};

/* The first error is kept for tide__traffic_stop(), and makes all other functions return at once.
 */
struct traffic {
    struct run *run;
    struct sender_options options;
    int64_t start_ms;      /* The time of scrape 0. */
    uint32_t pause_scrape; /* Senders wait before it. */
    struct load now;       /* Totals and gauges at the last tick. */
    struct probe *probe;
    struct query_load *query_load;
    uint32_t acknowledged; /* Scrapes that queries must find from visible_ms on. */
    int64_t visible_ms;
    enum tide_err err;
    struct tide_diag *diag;
};

/* Begins to send. Scrape 0 is at start_ms, or now if that is 0. diag: borrowed. */
void tide__traffic_start(struct run *run, const struct sender_options *options, int64_t start_ms,
                         struct traffic *out, struct tide_diag *diag);
/* Returns the number, on the time line of the run, of the scrape that was due `past_scrapes` ago.
 * If the run has sent nothing yet, its time line begins with that scrape. */
uint32_t tide__traffic_scrape_ago(struct run *run, uint32_t past_scrapes);
/* Begins to send run->fleet, from the scrape `first` of the run on. Instances that were sent before
 * leave out the scrapes that they have. */
void tide__traffic_resume(struct run *run, uint32_t first, struct traffic *out,
                          struct tide_diag *diag);
/* Waits until the senders have reached the present or end_scrape, or get no nearer, and then
 * until queries can find the samples. Returns false if the store has broken an objective that
 * applies meanwhile, as *out shows. */
bool tide__traffic_fill(struct traffic *traffic, uint32_t end_scrape, struct load *out);
/* Begins the queries. */
void tide__traffic_query(struct traffic *traffic);
/* Begins to measure the lag with samples of the present. After these, Prometheus rejects samples
 * that are an hour old. */
void tide__traffic_probe(struct traffic *traffic);
/* Returns the longest time between two checks of an answer, and between two probes of the lag. */
int64_t tide__check_period_ms(const struct run_options *options);
/* Waits a moment, and updates traffic->now and the meter. Returns false after an error or Ctrl-C.
 * phase: for the line of progress. */
bool tide__traffic_tick(struct traffic *traffic, const char *phase, struct meter *meter);
/* Ends the traffic, and adds its samples to those of the run. Errors: those of the generators. */
TIDE_CHECK_RESULT enum tide_err tide__traffic_stop(struct traffic *traffic);

void tide__meter_begin(struct meter *meter, const struct traffic *traffic);
void tide__meter_update(struct meter *meter, const struct traffic *traffic); /* After each tick. */

#endif
