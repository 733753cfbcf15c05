/* This program as child processes on the loopback interface, alone or as a cluster, and what they
 * use. The kernel kills them when this process ends.
 *
 * Threads: only the main one, because children are tied to the thread that has started them. */
#ifndef TIDE_CAPACITY_TESTBED_PRIVATE_H
#define TIDE_CAPACITY_TESTBED_PRIVATE_H

#include "measurements/measurements_private.h"
#include "workspace_private.h"

#include <stdatomic.h>

struct testbed;

struct testbed_options {
    const struct workspace *workspace; /* Borrowed. */
    const atomic_bool *interrupted;    /* Borrowed. It ends all waiting with TIDE_ERR_CANCELED. */
    uint32_t nodes;                    /* 1 or MEASURED_NODES */
    const char *config;                /* The text of their configuration file. */
};

/* Starts the processes in a new directory, and waits until they are ready.
 * Errors, with diag: TIDE_ERR_UNAVAILABLE, with the end of the log; those of files. */
TIDE_CHECK_RESULT enum tide_err tide__testbed_open(const struct testbed_options *options,
                                                   struct testbed **out, struct tide_diag *diag);
/* Kills the processes, and removes their directory. NULL is allowed. */
void tide__testbed_close(struct testbed *testbed);

/* Returns the address of a node's HTTP API, which lives as long as the testbed. */
const char *tide__testbed_url(const struct testbed *testbed, uint32_t node);
/* Errors, with diag: TIDE_ERR_UNAVAILABLE, a process has ended; TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err tide__testbed_check(struct testbed *testbed,
                                                    struct tide_diag *diag);

/* Sends a request without a body to the first node. Errors, with diag: those of tide_api_post(). */
TIDE_CHECK_RESULT enum tide_err tide__testbed_post(struct testbed *testbed, const char *path,
                                                   struct tide_diag *diag);
/* Restarts a single process with another configuration. Its CPU time begins again at 0.
 * Errors, with diag: those of tide__testbed_open(). */
TIDE_CHECK_RESULT enum tide_err tide__testbed_restart(struct testbed *testbed, const char *config,
                                                      struct tide_diag *diag);
/* Gets the member `data` of a response of the first node, which the caller owns and which may be
 * NULL. Errors, with diag: those of tide_api_get(). */
TIDE_CHECK_RESULT enum tide_err tide__testbed_get(struct testbed *testbed, const char *path,
                                                  json_t **out, struct tide_diag *diag);
/* Gets the highest value that a node has for a metric without labels. Errors, with diag: the same;
 * TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide__testbed_metric(struct testbed *testbed, const char *name,
                                                     double *out, struct tide_diag *diag);
/* Runs this program with at most 20 arguments, which end with NULL, and waits for its end. Errors,
 * with diag: TIDE_ERR_UNAVAILABLE, with the end of its output; those of tide__testbed_check(). */
TIDE_CHECK_RESULT enum tide_err tide__testbed_run_client(struct testbed *testbed,
                                                         const char *const *arguments,
                                                         struct tide_diag *diag);

/* Returns the CPU time of all processes since their start. */
double tide__testbed_cpu_s(const struct testbed *testbed);

/* The highest values that any one node has had. */
struct testbed_peaks {
    double memory_bytes; /* Anonymous resident memory. The kernel can drop all other pages. */
    double wal_bytes;    /* The files of the Raft log and of the checkpoints. */
};
struct testbed_peaks tide__testbed_peaks(struct testbed *testbed);
void tide__testbed_reset_memory_peak(struct testbed *testbed);

/* What the processes report about themselves. */
struct testbed_report {
    double heap_bytes;       /* This is the heap of the node that has the most, */
    double heap_bytes_min;   /* and of the one that has the least. */
    double chunk_file_bytes; /* This is the chunk file of the node that has the most. */
    /* Sums over all nodes since their start. */
    double checkpoints, flushed_samples, peer_bytes;
};
/* Errors, with diag: those of tide_api_get(); TIDE_ERR_NOT_FOUND, a metric is missing. */
TIDE_CHECK_RESULT enum tide_err
tide__testbed_report(struct testbed *testbed, struct testbed_report *out, struct tide_diag *diag);

/* One copy of the blocks of all tenants, without the processes' own metrics. */
struct testbed_blocks {
    double bytes, samples;
};
/* Errors, with diag: those of tide_api_get(); TIDE_ERR_UNAVAILABLE, the answer is incomplete. */
TIDE_CHECK_RESULT enum tide_err
tide__testbed_blocks(struct testbed *testbed, struct testbed_blocks *out, struct tide_diag *diag);

#endif
