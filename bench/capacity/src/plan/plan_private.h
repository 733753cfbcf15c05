/* Turns the fits of the measurements into machines, by the rules for replicas, zones and headroom.
 * Reads no file and no clock. */
#ifndef TIDE_CAPACITY_PLAN_PRIVATE_H
#define TIDE_CAPACITY_PLAN_PRIVATE_H

#include "measurements/fit_private.h"

#define DAY_S 86400.0
#define GIB 1073741824.0

/* How full a node may be after a failure. Tidemark moves samples into blocks early when memory is
 * fuller, and moves replicas away from disks that are fuller. The free memory is also what caches
 * and large queries use. */
#define CORES_FULL_MAX 0.70
#define MEMORY_FULL_MAX 0.75
#define DISK_FULL_MAX 0.80

/* A distributor gets the memory to cache the references of at most so many series. */
#define RECEIVER_SERIES_MAX 33554432.0

struct capacity_machine {
    double cores, memory_bytes;
    double disk_bytes; /* 0: as large as needed. */
};

struct signal_load {
    double per_s; /* Bytes of lines, or spans. 0: there are none. */
    double retention_s;
};

/* What the plan is for. */
struct capacity_load {
    double series; /* Active series. 0: the plan is only for lines or spans. */
    struct signal_load signals[SIGNAL_COUNT];
    double retention_s;
    double cached_s; /* With tiering, the disks keep the blocks of so long. 0: there is none. */
    /* 0 for a resolution that is not written. */
    double downsampled_retention_s[RESOLUTION_COUNT];
    uint32_t replicas; /* 1, 3 or 5 */
    uint32_t zones;    /* Over which the nodes are spread. 0: a single node may fail, no zone. */
    uint32_t nodes_min;
    bool has_bucket; /* All blocks are stored there once, and not on the disks of the replicas. */
};

/* One copy of all blocks, when the retention is reached. */
struct capacity_blocks {
    double raw_bytes, downsampled_bytes;
    double bytes_per_day; /* The raw samples of a day take so much after compaction. */
};

/* What a plan knows about lines or spans. It is all 0 if its load has none. */
struct signal_plan {
    struct signal_load load;
    struct fit fits[SIGNAL_FIGURE_COUNT];
    double beyond; /* The amount of a day, as a multiple of the largest measured one. */
    double block_bytes_per_day; /* One copy. */
};

/* What they need of a node, apart from their blocks. */
struct signal_use {
    double cores, memory_bytes, wal_bytes, peer_bytes_per_s;
    double head_amount; /* The most that its heads hold. */
};

/* What a node with the most replicas needs. */
struct capacity_use {
    double cores, memory_bytes, disk_bytes; /* The estimates, which are the sums of their parts. */
    /* The ends of the range around them. Machines are chosen for the upper one. */
    struct capacity_machine low, high;
    double write_cores, query_cores, block_cores;       /* The parts of the cores. */
    double heap_bytes, working_bytes, chunk_file_bytes; /* The parts of the memory. */
    double block_bytes, compaction_bytes, wal_bytes; /* With the chunk file, those of the disk. */
    double received_bytes_per_s, sent_bytes_per_s;
    /* Further parts of the cores and the memory. Their disk and network are in the figures above.
     */
    struct signal_use signals[SIGNAL_COUNT];
    double signal_cores, signal_memory_bytes;
};

/* What crosses the borders of zones, in the whole cluster. Clouds charge for it. */
struct zone_traffic {
    double node_bytes_per_s;   /* From one node to another. */
    double sender_bytes_per_s; /* From senders of samples, unless they write to their own zone. */
};

/* Sentences that a reader of the plan must know. */
#define NOTES_MAX 20
struct notes {
    char items[NOTES_MAX][256];
    size_t count;
};

struct capacity_plan {
    const struct measurements *measurements; /* Borrowed. */
    struct capacity_load load;
    struct capacity_machine machine; /* Its disk has a size. */
    enum topology topology;          /* Whose points the plan is based on, */
    struct fits fits;                /* and the fits through them. */
    double beyond;                   /* The series, as a multiple of the largest measured size. */
    uint32_t nodes, shards;          /* shards: 0 in a single process, which does not split any. */
    uint32_t failing;                /* Nodes that may fail at the same time. */
    struct capacity_use normal;      /* The need of each node, */
    struct capacity_use degraded;    /* and that of the others after such a failure. */
    struct capacity_blocks blocks;
    struct signal_plan signals[SIGNAL_COUNT];
    double bucket_bytes;
    struct zone_traffic between_zones; /* All 0 if the load has no zones. */
    struct notes warnings, not_measured;
};

/* Finds the smallest number of such machines for the load.
 *
 * Errors, with diag: TIDE_ERR_INVALID, no number of them is enough, or the measurements lack what
 * the load needs. */
TIDE_CHECK_RESULT enum tide_err tide__capacity_plan(const struct measurements *measurements,
                                                    const struct capacity_load *load,
                                                    const struct capacity_machine *machine,
                                                    struct capacity_plan *out,
                                                    struct tide_diag *diag);

/* Returns the memory with which a node that has this use keeps its headroom. */
double tide__memory_bytes_min(const struct capacity_use *use, uint32_t nodes);
/* Converts between active series and multiples of the recorded workload. */
double tide__series_of_multiple(const struct measurements *measurements, double multiple);
double tide__multiple_of_series(const struct measurements *measurements, double series);

/* ---- range.c ---- */

/* Sets the range of a use that is otherwise complete. data_share: the node has this share of the
 * series. */
void tide__use_set_range(const struct capacity_plan *plan, double data_share,
                         struct capacity_use *use);

/* ---- signal_plan.c ---- */

/* Fits the points. Errors, with diag: TIDE_ERR_INVALID, there is a load but fewer than two. */
TIDE_CHECK_RESULT enum tide_err
tide__signal_plan_init(const struct signal_points *points, struct signal_load load,
                       enum bulk_signal signal, struct signal_plan *out, struct tide_diag *diag);
/* Returns one copy of the blocks that are younger than age_s. */
double tide__signal_block_bytes(const struct signal_plan *plan, double age_s);
/* Returns the need of a node that stores one share of the data, and does another share of the work
 * that all measured nodes did together. */
struct signal_use tide__signal_use(const struct signal_plan *plan, double data_share,
                                   double work_share);
/* Returns the amount at which that need has read the fit of a figure. */
double tide__signal_planned_amount(const struct signal_plan *plan, const struct signal_use *use,
                                   enum signal_figure figure);
/* Returns a text such as "500 spans a second for 14d". */
struct load_text {
    char text[192];
};
struct load_text tide__signal_load_text(enum bulk_signal signal, struct signal_load load);

/* ---- notes.c ---- */

/* The headline of each plan for series says that it lacks this. */
#define PLAN_EXCLUDES "the ruler's own work and graphs over weeks"

/* Sets the warnings of a plan that is otherwise complete, and what was not measured. */
void tide__plan_add_notes(struct capacity_plan *plan);

/* ---- Output. Failed allocations show in the buffer. ---- */

void tide__plan_print(const struct capacity_plan *plan, struct tide_buf *out);
/* bucket: its name, if the load uses one. */
void tide__plan_print_helm(const struct capacity_plan *plan, const char *bucket,
                           struct tide_buf *out);
/* Returns NULL if there is no memory. */
json_t *tide__plan_json(const struct capacity_plan *plan);

#endif
