/* The parts of `tidemark capacity`. One thread. */
#ifndef TIDE_CAPACITY_CAPACITY_PRIVATE_H
#define TIDE_CAPACITY_CAPACITY_PRIVATE_H

#include "model_private.h"
#include "tide/command/client.h"
#include "tide/command/options.h"

#include <jansson.h>

enum origin { ORIGIN_ASSUMED, ORIGIN_GIVEN, ORIGIN_MEASURED, ORIGIN_CALCULATED };

/* A load, and where each of its figures is from. */
struct asked {
    struct capacity_load load;
    enum origin series, targets, interval, retention, churn, queries, samples_read;
    enum origin row_retention[CAPACITY_RESOLUTIONS], long_range, long_step, long_offset;
    enum origin long_series, long_groups, long_queries;
    enum origin logs_retention, logs_scanned, traces_retention, spans_scanned;
    enum origin labels, histograms, buckets;
    uint32_t tenants;        /* 0: unknown. */
    enum origin value_sizes; /* Unless they are assumed, the bytes of a value are: */
    double head_bytes, block_bytes;
};

/* ---- workload.c ---- */

/* Sets what is still assumed in `asked` to a multiple of a workload profile. If the series are
 * given, they decide the multiple. Errors, with diag: those of tide_profile_load() and
 * tide_loadtest_query_files_read(). */
TIDE_CHECK_RESULT enum tide_err tide__workload_read(const char *path, double multiple,
                                                    struct asked *asked, struct tide_diag *diag);

/* ---- costs.c ---- */

struct costs_source {
    /* By CAPACITY_COST_INDEX(). The range of a cost is from value / spread to value * spread. */
    double spreads[CAPACITY_COST_COUNT];
    enum origin origins[CAPACITY_COST_COUNT];
    char machine[160]; /* The machine on which the costs were measured. */
    char date[16];     /* "2026-12-24" */
    bool changed;      /* Some were set with tide__costs_set(). */
    bool reference;    /* The built-in ones. */
};
const char *tide__costs_name(size_t index);
double tide__costs_value(const struct capacity_costs *costs, size_t index);
/* Sets the costs that a file of `bench/run.py capacity_costs` has. Errors, with diag:
 * TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__costs_read(const json_t *file, struct capacity_model *model,
                                                 struct costs_source *source,
                                                 struct tide_diag *diag);
/* Takes the sizes of values from a load, if it has them. */
void tide__costs_take_sizes(const struct asked *asked, struct capacity_model *model,
                            struct costs_source *source);
/* Returns all costs at the lower end of their ranges for the direction -1, or the upper for 1. */
struct capacity_model tide__costs_bound(const struct capacity_model *model,
                                        const struct costs_source *source, double direction);
/* Sets one cost from a text such as "block_bytes=0.6". Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__costs_set(const char *text, struct capacity_model *model,
                                                struct costs_source *source,
                                                struct tide_diag *diag);
/* Adapts costs to the results of `tidemark bench --save`: all those of CPU time by one factor, and
 * the memory for a series or, if the run wrote a history, the size of blocks. Errors, with diag:
 * TIDE_ERR_INVALID, the profile is malformed, or not one of a Tidemark. */
TIDE_CHECK_RESULT enum tide_err tide__costs_fit(const json_t *profile, struct capacity_model *model,
                                                struct costs_source *source,
                                                struct tide_diag *diag);
/* Scales the sizes in blocks, so that the load gives as many "bytes" for its "samples" as a
 * server's blocks have, if they have enough samples. blocks may be NULL. */
void tide__costs_fit_blocks(const json_t *blocks, const struct capacity_load *load,
                            struct capacity_model *model, struct costs_source *source);

/* ---- prices.c ---- */

#define MACHINES_MAX 64
struct prices {
    char currency[16];
    struct capacity_machine machines[MACHINES_MAX];
    size_t machine_count;
    double disk_gib, network_gib; /* For a GiB on disk a month, and for one that a node sends. */
    double s3_gib, s3_writes, s3_reads; /* For a GiB a month, and for 1,000 requests. */
};
/* Errors, with diag: TIDE_ERR_INVALID, the file is malformed. */
TIDE_CHECK_RESULT enum tide_err tide__prices_read(const json_t *file, struct prices *out,
                                                  struct tide_diag *diag);
struct money {
    double machines, disks, network, s3, sum;
};
/* Returns what a plan costs a month. */
struct money tide__prices_of(const struct prices *prices, const struct capacity_machine *machine,
                             const struct capacity_plan *plan);

/* ---- live_usage.c ---- */

#define FULL_MAX 16
/* Facts about running servers besides their load. Only those of a Tidemark report more than
 * `kind`. */
struct running {
    const char *kind; /* "Prometheus"; of the last one. */
    json_t *blocks;   /* Their "bytes" and "samples". Owned by the caller; NULL: unknown. */
    bool foresees;    /* A server reports when it will be full. */
    /* The disks and memories that will be full, soonest first. */
    struct running_full {
        char what[96]; /* "the disk of a:9095" */
        int64_t at_ms; /* Since 1970. */
    } full[FULL_MAX];
    size_t full_count;
};
/* Reads the metrics of servers twice, watch_ms apart, and adds up their load. Each is a Prometheus,
 * a VictoriaMetrics, a Mimir or a Tidemark. Sets what they report in `asked`, unless it was given.
 *
 * client  Without a URL. Borrowed, like all texts.
 *
 * Errors, with diag: a server does not respond; TIDE_ERR_UNSUPPORTED, it is none of these;
 * TIDE_ERR_NOT_FOUND, they get no samples, or TIDE_ERR_INVALID, absurdly few: then only queries and
 * retention are set. */
TIDE_CHECK_RESULT enum tide_err tide__live_usage_read(const struct tide_option_texts *urls,
                                                      const struct tide_client_options *client,
                                                      int64_t watch_ms, struct asked *asked,
                                                      struct running *out, struct tide_diag *diag);

/* ---- range.c ---- */

/* One end of the range of a plan. */
struct bound {
    struct capacity_use use; /* On the nodes of the plan. */
    uint32_t nodes;          /* That would be needed instead. 0: more than a cluster can have. */
};

struct answer {
    const struct asked *asked;
    const struct capacity_model *model;
    const struct costs_source *source;
    const struct capacity_machine *machine;
    const struct capacity_plan *plan;
    const struct prices *prices;   /* NULL: none were given. */
    const struct running *running; /* NULL: no server was queried. */
    struct bound low, high;
};

/* Returns by which factor a rate or size of this origin may be wrong. */
double tide__guess_spread(enum origin origin);
/* direction: -1 for answer->low, and 1 for answer->high. */
struct bound tide__range_bound(const struct answer *answer, double direction);

/* ---- print.c and helm.c ---- */

/* Prints a line that begins with `prefix` for each limit of the program that the plan reaches. */
void tide__print_limits(const struct answer *answer, const char *prefix);
/* bucket: its name, if the load uses one. */
void tide__print_helm(const struct answer *answer, const char *bucket);
void tide__print_table(const struct answer *answer);
void tide__print_json(const struct answer *answer);

#endif
