/* The workloads of which each seed draws some, beside the clients that its scenario always has.
 * Each has a file in this folder, and a row in the table of workloads.c. A workload keeps its own
 * threads running until the end of the run, so it meets whatever the scenario does. */
#ifndef SIM_WORKLOADS_H
#define SIM_WORKLOADS_H

#include "../os/os.h"

/* What a scenario tells its workloads. */
struct workload_plan {
    int64_t history_us; /* They may write data that is up to this old. */
    bool skips_hours;   /* It uses faults_pass_time(), so nothing should be done for each second. */
    bool is_busy;       /* It takes only seconds, so they should write several times in each. */
};
/* Returns the mean pause between two writes of a workload. */
int64_t workloads_interval_us(const struct workload_plan *plan);

/* Each function may be NULL. All run in the thread of the scenario. */
struct workload {
    const char *name; /* For swarm.h: `--fix NAME=1` turns it on in all seeds. */
    int percent;      /* So many of a hundred seeds have it. */
    /* Calls cluster_configure(), before the cluster is created. */
    void (*configure)(const struct workload_plan *plan);
    /* Adds clients with workload_add(), or starts threads. The cluster is stable. */
    void (*start)(const struct workload_plan *plan);
    /* Compares the cluster with the workload's own model. It is called whenever the cluster has
     * become stable again. The clients of workload_add() are compared without it. */
    void (*verify)(void);
    /* Checks what takes long to wait for. It is called once, at the end of the run. */
    void (*finish)(void);
};

extern const struct workload workload_histograms, workload_spans, workload_deltas, workload_limits,
    workload_recording_rules, workload_alerts, workload_backups, workload_corpus, workload_users,
    workload_scrapes, workload_ha_pair;

/* These call the functions of the seed's workloads. In a scenario that does not call the first one,
 * the others do nothing. */
void workloads_configure(struct workload_plan plan);
void workloads_start(void);
void workloads_verify(void);
void workloads_finish(void);

#endif
