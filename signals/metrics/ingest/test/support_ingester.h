/* Support for the ingester's tests: a store in a folder of its own, pushes that wait for their
 * outcome, and reading back as text. All failures end the test. */
#ifndef SUPPORT_INGESTER_H
#define SUPPORT_INGESTER_H

#include "ingest_private.h"
#include "service/service_private.h"
#include "support_dir.h"

/* As many shards as a test needs to have series on several of them. */
#define STORE_SHARDS 3u

struct store {
    char dir[64];
    struct tide_ingester_options options;
    struct tide_ingester *ingester; /* NULL: closed. */
    uint8_t push_kind; /* If set, pushes get this kind, as those of an earlier format level. */
};

/* Makes the folder; options are small, retention and limits off. The clock is the machine's. */
void store_init(struct store *store);
/* On a folder that is there: it is not removed in the end. The clock stays as it is set. */
void store_init_at(struct store *store, const char *dir);
/* Closes and removes the folder. */
void store_deinit(struct store *store);
/* The same for cmocka: *state becomes a store in a new directory. */
int store_setup(void **state);
int store_teardown(void **state);
void store_open(struct store *store);
void store_close(struct store *store);
/* Opens and expects a failure; diag has the reason. */
enum tide_err store_open_err(struct store *store, struct tide_diag *diag);

/* Sets the clock that all stores of the test use, and has held it for an hour when this returns:
 * the logs of the open store know the time. Before the first call the clock is the machine's. */
void store_clock_set(struct store *store, int64_t clock_ms);

/* Lets this much time pass for the logs of the open store, while its clock stands still. */
void store_pass(struct store *store, int64_t ms);
/* Applies store->options as a reload does, and waits until all logs have them. */
void store_reload(struct store *store);

/* Writes a command into the log of a shard, and returns its index. kind is one of TIDE__ITEM_*. */
uint64_t store_propose(struct store *store, uint32_t shard, uint8_t kind, const void *message);
/* Begins a flush of the samples before cut_ms, or ends it for INT64_MIN. Returns the index of the
 * seal in the log. */
uint64_t store_seal(struct store *store, uint32_t shard, int64_t cut_ms);

/* ---- Writing ---- */

/* A request of one tenant: staged for each shard, then sent to all of them. */
struct request {
    struct store *store;
    const char *tenant;
    const char *label; /* The label with the number of a series; "n" unless it is changed. */
    struct tide_push_builder builders[STORE_SHARDS];
    /* If set, the pushes get this range, as those that rulers of 0.1.0 have left in logs. */
    const struct tide_push_rule_range *rule_range;
    bool are_deltas; /* The pushes get the kind that deltas had up to format level 9. */
};

/* The outcome of a write. */
struct outcome {
    enum tide_err err; /* Error of the first push that failed. */
    uint32_t refs[64]; /* References of the new series, by shard, then in the order of adding. */
    uint32_t ref_count;
    struct tide_push_reject rejects[64]; /* By shard. */
    uint32_t reject_count;
    uint32_t exemplar_reject_count;
    bool came_back; /* A push was refused before the log had it, so it can be sent again. */
};

void request_init(struct request *request, struct store *store, const char *tenant);
/* Adds a new series {__name__="name", n="n"}. Returns the reference for its samples, and sets
 * *shard. */
uint32_t request_series(struct request *request, const char *name, int n, uint32_t *shard);
/* Adds metadata to the push for its shard. */
void request_metadata(struct request *request, const struct tide_metadata *metadata);
/* Returns the name of a metric whose metadata belongs to a shard. Valid until the next call. */
struct tide_slice request_metric_of(const struct request *request, uint32_t shard);
/* One sample of such a series. */
void request_sample(struct request *request, const char *name, int n, int64_t ts_ms, double value);
/* One histogram of it, with a bucket. */
void request_histogram(struct request *request, const char *name, int n, int64_t ts_ms,
                       double count, double sum);
/* Sends, waits for all shards and empties the request. */
void request_send(struct request *request, int64_t now_ms, struct outcome *out);
void request_deinit(struct request *request);

/* Writes one sample in a single call. */
void write_one(struct store *store, const char *tenant, const char *name, int n, int64_t ts_ms,
               double value);

/* ---- Reading ---- */

/* All series of the tenant named name, sorted, with their samples: `a{n="1"} 1000:5 2000:6\n`; a
 * histogram is `3000:{count,sum}`.
 * Valid until the next call. */
const char *read_all(struct store *store, const char *tenant, const char *name);
/* The same from a source over the store. */
const char *read_source(const struct tide_source *source, const char *tenant, const char *name);
/* Counts the series of a tenant, also the idle ones. */
uint32_t series_in_heads(struct store *store, const char *tenant_name);
/* Bytes of all logs after their checkpoints. */
uint64_t log_bytes(struct store *store);
/* The path of a file of the shard whose name starts with prefix; "" when there is none. */
void shard_file(const struct store *store, uint32_t shard, const char *prefix, char *path,
                size_t path_bytes);

#endif
