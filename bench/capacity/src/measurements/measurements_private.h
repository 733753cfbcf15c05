/* What runs of the program have measured for one workload, and the file that keeps it. A plan knows
 * nothing else about the costs of the program. */
#ifndef TIDE_CAPACITY_MEASUREMENTS_PRIVATE_H
#define TIDE_CAPACITY_MEASUREMENTS_PRIVATE_H

#include "tide/base/slice.h"

#include <jansson.h>

/* The cluster that is measured has this many nodes, each with all roles and a copy of all data. */
#define MEASURED_NODES 3
/* More sizes would take long, and add little to a straight line. */
#define POINTS_MAX 8
/* With the default blocks.flush_delay, a head has this much right before it is flushed. */
#define FULL_HEAD_S (3 * 3600)

enum topology { TOPOLOGY_SINGLE, TOPOLOGY_CLUSTER, TOPOLOGY_COUNT };

/* In a cluster, cores and network are sums over all nodes, and blocks are one copy. Memory and the
 * other disk space are those of the largest node. */
enum figure {
    FIGURE_SAMPLES,          /* Stored in a second. Those of a pair count once. */
    FIGURE_WRITE_CORES,      /* With what the processes use when they are idle. */
    FIGURE_QUERY_CORES,      /* What the queries add to that. */
    FIGURE_BLOCK_CORES,      /* Flush and compaction, spread over the time of their samples. */
    FIGURE_HEAP_BYTES,       /* What the process keeps while its heads are full. */
    FIGURE_RECEIVER_BYTES,   /* What the node that gets the requests has more than another. */
    FIGURE_CHUNK_FILE_BYTES, /* The head chunk file, which takes both disk and page cache. */
    FIGURE_WORKING_BYTES, /* How far queries, flush and compaction raise the peak above the heap. */
    FIGURE_WAL_BYTES,     /* The peak of the Raft log and the checkpoints together. */
    FIGURE_BLOCK_BYTES,   /* Growth of the blocks in a second, before they are merged into days. */
    FIGURE_RECEIVED_BYTES, /* From the senders in a second. Those of a pair count twice. */
    FIGURE_PEER_BYTES,     /* Between the nodes in a second. */
    FIGURE_COUNT
};

/* How a figure grows with the number of series. fit.c has the reasons. */
enum growth { GROWTH_LINEAR, GROWTH_PROPORTIONAL, GROWTH_SQUARE_ROOT };
enum unit { UNIT_COUNT, UNIT_CORES, UNIT_BYTES, UNIT_BYTES_PER_S };

struct figure_row {
    const char *key;   /* In JSON. It ends with the unit. */
    const char *title; /* For people. */
    enum unit unit;
    enum growth growth;
    bool needs_cluster; /* It is 0 in a single process. */
};
extern const struct figure_row tide__figures[FIGURE_COUNT];
/* Their keys in JSON. */
extern const char *const tide__topologies[TOPOLOGY_COUNT];

/* One run of the program. No number is negative. */
struct point {
    double series;
    double figures[FIGURE_COUNT];
    /* The run also sent its samples faster, at the rate that fast_series would have. That took
     * fast_write_cores. Both are 0 if this was not measured. */
    double fast_series, fast_write_cores;
};

struct points {
    struct point items[POINTS_MAX]; /* By rising series. */
    size_t count;                   /* 0: this topology was not measured. */
};

enum resolution { RESOLUTION_5M, RESOLUTION_1H, RESOLUTION_COUNT };

/* One more run, of the smallest size, has written a longer history and compacted it. */
struct history {
    double seconds; /* Its length. 0: there was no such run. */
    double
        merged_share; /* Its bytes for a second, as a share of FIGURE_BLOCK_BYTES at that size. */
    /* As shares of its raw blocks. 0: the resolution was skipped, because it saved no space. */
    double downsampled_shares[RESOLUTION_COUNT];
    double downsampling_cores_per_series;
};

/* Lines and spans. The amount of lines is their bytes, and that of spans their number. */
enum bulk_signal { SIGNAL_LOGS, SIGNAL_SPANS, SIGNAL_COUNT };

struct signal_row {
    const char *key;     /* In JSON, and for people. */
    const char *unit;    /* People read the signal's amount in this unit. */
    const char *section; /* This section of the configuration is about the signal. */
    enum unit amount_unit;
};
extern const struct signal_row tide__signals[SIGNAL_COUNT];

/* What an amount has cost. In a cluster, these are sums or maxima like those of enum figure. */
enum signal_figure {
    SIGNAL_WRITE_CPU_S,  /* Until it is in blocks. */
    SIGNAL_MERGE_CPU_S,  /* For the compactions after that. */
    SIGNAL_HEAD_BYTES,   /* What the heads hold of it before the flush. */
    SIGNAL_MEMORY_BYTES, /* How far the peak is above that of an idle process. */
    SIGNAL_WAL_BYTES,
    SIGNAL_BLOCK_BYTES,
    SIGNAL_PEER_BYTES,
    SIGNAL_FIGURE_COUNT
};
extern const struct figure_row tide__signal_figures[SIGNAL_FIGURE_COUNT];

struct signal_points {
    struct signal_point {
        double amount;
        double figures[SIGNAL_FIGURE_COUNT];
    } items[POINTS_MAX]; /* By rising amount. */
    size_t count;        /* 0: this was not measured. */
};

struct signal_measurements {
    double recorded_per_s; /* At the multiple 1. 0: the lines or spans were generated. */
    struct signal_points points[TOPOLOGY_COUNT];
};

struct measurements {
    /* Texts for people, without control characters. */
    char version[64], machine[160], date[16], source[160];
    double series;          /* At the multiple 1. */
    double uncloned_series; /* The part of these that does not grow with the multiple. */
    double senders;         /* 2 for a pair of Prometheus. */
    double churn_per_hour;  /* The share of the series that is replaced in an hour. */
    double queries_per_s;   /* At each size. */
    double head_s;          /* How much of the past the heads had. */
    /* The most that other programs took during a window that they disturbed, or else 0. */
    double disturbing_cores;
    struct points points[TOPOLOGY_COUNT];
    struct history history;
    struct signal_measurements signals[SIGNAL_COUNT];
    json_t *left_out; /* Owned: an array of objects with the texts "what" and "reason". */
};
void tide__measurements_deinit(struct measurements *measurements); /* Also if it is zeroed. */

/* Adds an item to left_out, and replaces control characters in it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__measurements_leave_out(struct measurements *measurements,
                                                             struct tide_slice what,
                                                             struct tide_slice reason);
/* Copies a text into one of the fields for people, whose size is `bytes`. */
void tide__measurements_set_text(char *field, size_t bytes, struct tide_slice text);

/* Returns the content of a file of measurements. NULL: no memory. */
json_t *tide__measurements_json(const struct measurements *measurements);
/* Returns the points of a signal as they are in that file. NULL: no memory. */
json_t *tide__signal_points_json(const struct signal_points *points);
/* Reads such a file, which comes from outside. `out` needs tide__measurements_deinit() in any case.
 * Errors, with diag: TIDE_ERR_INVALID, with the member that is wrong; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__measurements_parse(struct tide_slice text, struct measurements *out, struct tide_diag *diag);

/* The file kubernetes.json, which `bench/run.py capacity_measurements` renews. */
extern const char tide__capacity_kubernetes_json[];

#endif
