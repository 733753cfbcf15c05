#include "tide/shardrpc/kv_failover.h"

#include "kv_client_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"
#include "tide/raft/node.h"

#include <stdatomic.h>

/* A key in a standby begins with this and the number of its home shard. */
#define PREFIX "standby/"
/* Longer than a change of the leader takes, also after a stalled disk. */
#define REQUEST_MS 5000
#define PROBE_MS 500
#define STARTUP_MS 20000
/* All processes have returned to a home shard after this time. */
#define CLEAN_MS 60000

/* The flags are relaxed: they only choose a shard. */
struct tide_kv_failover {
    struct tide_kv kv;
    struct tide_shard_client client;
    struct tide_worker *worker;
    int64_t started_ms;
    _Atomic int64_t clean_at_ms;
    /* A circuit breaker: a request has failed, and no probe has succeeded since. */
    atomic_bool has_failed[TIDE_SHARDS_MAX];
    atomic_bool was_standby[TIDE_SHARDS_MAX];
};

/* ---- Choosing a shard ---- */

static struct tide__kv_target target_of(const struct tide_kv_failover *self, uint32_t shard)
{
    return (struct tide__kv_target){&self->client, shard, REQUEST_MS, false};
}

static bool is_down(const struct tide_kv_failover *self, uint32_t shard)
{
    return atomic_load_explicit(&self->has_failed[shard], memory_order_relaxed) ||
           tide_cluster_view_is_leaderless(self->client.view, shard);
}

/* Opens the circuit breaker of a shard, and returns true, if the error is an outage. */
static bool trips(struct tide_kv_failover *self, uint32_t shard, enum tide_err err)
{
    if (!tide__kv_is_outage(err))
        return false;
    if (!atomic_exchange_explicit(&self->has_failed[shard], true, memory_order_relaxed))
        tide_worker_wake(self->worker);
    return true;
}

/* Returns the first available shard that has the fewest nodes in common with home, or home if all
 * others are on the same nodes. */
static uint32_t standby_of(const struct tide_kv_failover *self, uint32_t home)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(self->client.view);
    const struct tide_cluster_shard *own = &map->shards[home];
    uint32_t best = home, fewest = own->replica_count;

    for (uint32_t s = 0; s < tide_cluster_map_settled_count(map) && fewest > 0; s++) {
        uint32_t common = 0;

        for (uint32_t i = 0; i < own->replica_count; i++)
            common += tide_cluster_shard_replica_on(&map->shards[s],
                                                    TIDE_RAFT_NODE_OF(own->replicas[i].id)) != NULL;
        if (common < fewest && !is_down(self, s)) {
            best = s;
            fewest = common;
        }
    }
    tide_cluster_view_release(self->client.view, map);
    return best;
}

/* Gets the standby of an unavailable shard, and appends the form that a key has there. */
static enum tide_err fail_over(struct tide_kv_failover *self, uint32_t home, struct tide_slice key,
                               uint32_t *standby, struct tide_buf *out, struct tide_diag *diag)
{
    *standby = standby_of(self, home);
    if (*standby == home)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is unavailable", home);
    atomic_store(&self->clean_at_ms, tide_clock_mono_ms() + CLEAN_MS);
    if (!atomic_exchange_explicit(&self->was_standby[*standby], true, memory_order_relaxed))
        tide_log(TIDE_LOG_WARN, "shardrpc",
                 "a shard is unavailable; keeping the state of rules in another one",
                 "shard=%u standby=%u", home, *standby);
    tide_buf_printf(out, PREFIX "%u/", home);
    tide_buf_slice(out, key);
    return tide_buf_ok(out);
}

/* ---- Requests ---- */

static enum tide_err change(struct tide_kv_failover *self, struct tide_slice key,
                            const struct tide_slice *value, uint64_t seen, uint64_t *version,
                            struct tide_diag *diag)
{
    struct tide_buf standby_key = {0};
    uint32_t home, end, standby;
    enum tide_err err = tide__kv_shards(&self->client, key, false, &home, &end, diag);

    if (err != TIDE_OK)
        return err;
    if (!is_down(self, home)) {
        err = tide__kv_change(target_of(self, home), key, value, seen, version, diag);
        if (!trips(self, home, err))
            return err;
    }
    err = fail_over(self, home, key, &standby, &standby_key, diag);
    if (err == TIDE_OK) {
        err = tide__kv_change(target_of(self, standby), tide_buf_view(&standby_key), value,
                              (seen & TIDE_KV_STANDBY) != 0 ? seen & ~TIDE_KV_STANDBY : 0, version,
                              diag);
        (void)trips(self, standby, err);
    }
    if (err == TIDE_OK && version != NULL)
        *version |= TIDE_KV_STANDBY;
    tide_buf_deinit(&standby_key);
    return err;
}

struct reading {
    tide_kv_sink sink;
    void *context;
    size_t prefix_bytes; /* Not 0: the entries come from a standby. */
    bool has_found;
};

static void take_entry(void *context, const struct tide_kv_entry *entry)
{
    struct reading *reading = context;
    struct tide_kv_entry own = *entry;

    if (own.key.len <= reading->prefix_bytes)
        return;
    own.key.ptr += reading->prefix_bytes;
    own.key.len -= reading->prefix_bytes;
    own.version |= reading->prefix_bytes > 0 ? TIDE_KV_STANDBY : 0;
    reading->has_found = true;
    reading->sink(reading->context, &own);
}

static enum tide_err scan_shard(struct tide_kv_failover *self, uint32_t home, struct tide_slice key,
                                bool is_prefix, struct reading reading, struct tide_diag *diag)
{
    struct tide__kv_target target = target_of(self, home);
    struct tide_buf standby_key = {0};
    uint32_t standby;
    enum tide_err err;

    /* A shard that takes no writes may still serve reads. */
    if (!is_down(self, home) || standby_of(self, home) == home) {
        err = tide__kv_scan(target, key, is_prefix, take_entry, &reading, diag);
        if (!trips(self, home, err) || reading.has_found)
            return err;
    }
    err = fail_over(self, home, key, &standby, &standby_key, diag);
    if (err == TIDE_OK) {
        reading.prefix_bytes = standby_key.len - key.len;
        err = tide__kv_scan(target_of(self, standby), tide_buf_view(&standby_key), is_prefix,
                            take_entry, &reading, diag);
        (void)trips(self, standby, err);
    }
    tide_buf_deinit(&standby_key);
    if (err != TIDE_OK || is_prefix || reading.has_found)
        return err;
    target.is_stale = true;
    err = tide__kv_scan(target, key, false, reading.sink, reading.context, diag);
    return err == TIDE_ERR_UNAVAILABLE && tide_clock_mono_ms() - self->started_ms > STARTUP_MS
               ? TIDE_OK
               : err;
}

static enum tide_err scan(struct tide_kv_failover *self, struct tide_slice key, bool is_prefix,
                          tide_kv_sink sink, void *context, struct tide_diag *diag)
{
    uint32_t home, end;
    enum tide_err err = tide__kv_shards(&self->client, key, is_prefix, &home, &end, diag);

    for (; home < end && err == TIDE_OK; home++)
        err = scan_shard(self, home, key, is_prefix,
                         (struct reading){.sink = sink, .context = context}, diag);
    return err;
}

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    return change(context, key, &value, seen, version, diag);
}

static enum tide_err remove_entry(void *context, struct tide_slice key, uint64_t seen,
                                  struct tide_diag *diag)
{
    return change(context, key, NULL, seen, NULL, diag);
}

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    return scan(context, key, false, sink, sink_context, diag);
}

static enum tide_err list(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag)
{
    return scan(context, prefix, true, sink, sink_context, diag);
}

/* ---- The way back ---- */

/* Returns whether a shard commits entries. Removing a key that never exists changes nothing. */
static bool probe(const struct tide_kv_failover *self, uint32_t shard)
{
    return !tide_worker_stopping(self->worker) &&
           tide_cluster_view_leader(self->client.view, shard, NULL) != 0 &&
           tide__kv_change(target_of(self, shard), TIDE_SLICE(PREFIX), NULL, 0, NULL, NULL) ==
               TIDE_ERR_CONFLICT;
}

struct cleaning {
    struct tide_kv_failover *self;
    uint32_t standby;
    bool has_probed;
    bool has_failed;
};

static void remove_leftover(void *context, const struct tide_kv_entry *entry)
{
    struct cleaning *cleaning = context;
    const struct tide_kv_failover *self = cleaning->self;
    const uint32_t homes = tide_shard_client_routing(&self->client).initial_count;

    /* An idle process may not have noticed an outage. */
    for (uint32_t home = 0; !cleaning->has_probed && !cleaning->has_failed && home < homes; home++)
        cleaning->has_failed = !probe(self, home);
    cleaning->has_probed = true;
    cleaning->has_failed =
        cleaning->has_failed || tide_worker_stopping(self->worker) ||
        tide__kv_is_outage(tide__kv_change(target_of(self, cleaning->standby), entry->key, NULL,
                                           entry->version, NULL, NULL));
}

/* Empties the standbys that this process has used, and the one that its predecessor probably has.
 */
static void clean(struct tide_kv_failover *self, uint32_t shard_count)
{
    const uint32_t usual = standby_of(self, 0);

    for (uint32_t s = 0; s < shard_count; s++) {
        struct cleaning cleaning = {.self = self, .standby = s};

        if (((s == usual && s != 0) ||
             atomic_load_explicit(&self->was_standby[s], memory_order_relaxed)) &&
            tide__kv_scan(target_of(self, s), TIDE_SLICE(PREFIX), true, remove_leftover, &cleaning,
                          NULL) == TIDE_OK &&
            !cleaning.has_failed)
            atomic_store_explicit(&self->was_standby[s], false, memory_order_relaxed);
    }
}

static int64_t turn(void *context)
{
    struct tide_kv_failover *self = context;
    const struct tide_routing routing = tide_shard_client_routing(&self->client);
    bool any_failed = false;
    int64_t left_ms;

    for (uint32_t s = 0; s < routing.shard_count; s++) {
        if (s < routing.initial_count && is_down(self, s))
            atomic_store(&self->clean_at_ms, tide_clock_mono_ms() + CLEAN_MS);
        if (!atomic_load_explicit(&self->has_failed[s], memory_order_relaxed))
            continue;
        if (probe(self, s))
            atomic_store_explicit(&self->has_failed[s], false, memory_order_relaxed);
        else
            any_failed = true;
    }
    left_ms = atomic_load(&self->clean_at_ms) - tide_clock_mono_ms();
    if (left_ms <= 0) {
        clean(self, routing.shard_count);
        left_ms = CLEAN_MS;
        atomic_store(&self->clean_at_ms, tide_clock_mono_ms() + left_ms);
    }
    return any_failed ? PROBE_MS : left_ms;
}

enum tide_err tide_kv_failover_new(struct tide_cluster_view *view, struct tide_kv_failover **out)
{
    struct tide_kv_failover *self = tide_mem_new(sizeof(*self));

    if (self == NULL)
        return TIDE_ERR_NO_MEMORY;
    self->kv = (struct tide_kv){self, put, remove_entry, get, list};
    self->client.view = view;
    self->started_ms = tide_clock_mono_ms();
    self->clean_at_ms = self->started_ms + CLEAN_MS;
    if (tide_worker_new(turn, self, 1, &self->worker) != TIDE_OK) {
        tide_mem_free(self);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = self;
    return TIDE_OK;
}

void tide_kv_failover_free(struct tide_kv_failover *self)
{
    if (self != NULL)
        tide_worker_free(self->worker);
    tide_mem_free(self);
}

const struct tide_kv *tide_kv_failover_kv(const struct tide_kv_failover *self)
{
    return &self->kv;
}
