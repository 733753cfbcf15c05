/* The state of service/. No other folder includes this. */
#ifndef TIDE_INGESTER_SERVICE_SERVICE_STATE_PRIVATE_H
#define TIDE_INGESTER_SERVICE_SERVICE_STATE_PRIVATE_H

#include "load_history_private.h"
#include "service_private.h"

#include "tide/base/log.h"

/* The disk of the data directory: see disk_forecast.c. */
struct disk {
    struct tide_forecast others; /* All but the blocks of this node. For the background worker. */

    _Atomic uint64_t bytes, free_bytes; /* Relaxed, like the next one. */
    _Atomic int64_t full_ms; /* Wall clock time when writes will be rejected; 0: not foreseeable. */
};

struct memory_forecast {
    struct tide_forecast heads; /* It follows the memory of the heads. For the background worker. */
    _Atomic int64_t full_ms; /* Wall clock time when memory will be full; 0: not soon. Relaxed. */
};

/* The progress of wal_purge.c. For the background worker. Times are monotonic. */
struct wal_purge {
    int64_t due_ms;  /* When the next round begins. 0: that is not set yet. */
    int64_t busy_ms; /* Since when it waits for a vacuum. 0: it does not. */
    uint32_t shard;  /* The next shard of the round. */
};

/* See memory_admission.c. Times are monotonic. All is relaxed, because these are hints. */
struct admission {
    _Atomic int64_t refused_ms; /* When it last refused anything; 0: never. */
    /* What tenants have pushed at critical pressure. They share these by their hash. */
    struct tenant_rate {
        _Atomic int64_t period;
        _Atomic uint64_t bytes;
    } rates[256];
};

struct service_state {
    struct throttle *throttle;       /* Pushes of old samples that wait for queries. */
    struct comparisons *comparisons; /* Pushes that wait to be compared with blocks. */
    struct admission admission;
    struct disk disk;
    struct memory_forecast memory;
    struct wal_purge purge;
    struct tide_log_limit invalid_pushes;
    struct tide_log_limits overtaken_pushes;
};

/* Where to split a shard by its blocks, and the catalog for which that was calculated. */
struct catalog_positions {
    uint32_t epoch;
    uint64_t count, bytes;
    uint64_t by_stored_bytes, by_blocks;
};

/* What this folder keeps for each replica. */
struct service_part {
    /* A push has found settings and a time in the log. Relaxed. */
    _Atomic bool is_initialized;
    /* For each bulk signal: how many more bytes the others have proposed lately. Relaxed. */
    _Atomic uint64_t bulk_credits[TIDE_SIGNALS];

    /* For numbered reports alone. */
    struct catalog_positions catalog_positions;
    struct load_history load;
    uint32_t load_epoch; /* The routing epoch in which the load was measured. */
};

/* ---- room_report.c ---- */

/* Writes the sentence for the sender of a series whose set is refused. */
void tide__refusal_explain(enum set_scope scope, const struct tide_series_profile *series,
                           struct tide_buf *out);
/* Sets the labels of a refusal by its first series. */
void tide__refusal_label(struct refusal *refusal, struct tide_slice tenant,
                         const struct tide_series_profile *series);

#endif
