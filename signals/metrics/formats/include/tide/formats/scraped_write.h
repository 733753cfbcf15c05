/* How the scraper writes to the store. Unlike a client, it learns what became of each record, and
 * can leave out shards. docs/design/scrape-queue.md has the reasons. */
#ifndef TIDE_FORMATS_SCRAPED_WRITE_H
#define TIDE_FORMATS_SCRAPED_WRITE_H

#include "tide/signal/push_sink.h"

/* A set of shards. A zeroed one is empty. */
#define TIDE_SHARD_SET_WORDS (TIDE_SHARDS_MAX / 64)
struct tide_shard_set {
    uint64_t words[TIDE_SHARD_SET_WORDS];
};

static inline bool tide_shard_set_has(const struct tide_shard_set *set, uint32_t shard)
{
    return (set->words[shard / 64] >> shard % 64 & 1) != 0;
}

static inline void tide_shard_set_add(struct tide_shard_set *set, uint32_t shard)
{
    set->words[shard / 64] |= UINT64_C(1) << shard % 64;
}

static inline void tide_shard_set_remove(struct tide_shard_set *set, uint32_t shard)
{
    set->words[shard / 64] &= ~(UINT64_C(1) << shard % 64);
}

/* One write. The caller sets the fields up to the blank line, and zeroes the others. */
struct tide_scraped_write {
    struct tide_slice tenant;
    struct tide_slice body;        /* Remote write 1.0, not compressed. */
    struct tide_shard_set skipped; /* These get nothing, so their records are not stored. */
    bool is_exempt; /* The tenant's limits on series and labels do not apply to the records. */

    enum tide_err err; /* Unless it is TIDE_OK, it applies to all records, and the rest is void. */
    /* struct tide_push_reject[], in any order, for the caller to free. Each has the index of a
     * series record with a sample that was not stored. TIDE_ERR_UNAVAILABLE: send it again. Any
     * other reason is final. If the buffer has failed, send everything again. */
    struct tide_buf rejects;
    bool has_owner_limit; /* TIDE_ERR_SERIES_LIMIT may also stand for the limit of an owner. */
    bool lacks_extras;    /* Some metadata or exemplars are to be sent again, too. */
    struct tide_shard_set unstored; /* The shards of all that is to be sent again. */
    struct tide_shard_set failed;   /* Those of them that were tried, and need a pause. */
    struct tide_shard_set answered; /* The shards that have applied their push. */
};

/* One scrape, for the tenant's limit on samples per second. */
struct tide_scrape_demand {
    uint64_t sample_count;
    size_t bytes;
    /* So many samples of the target's earlier scrapes were admitted, but then refused by the
     * shards. Its owner gets them back now. It is at most sample_count. */
    uint64_t refund_count;
    /* The samples per second of all targets of its owner that are not larger than this one. If they
     * are within the owner's share of the limit, the scrape is admitted whatever others have used.
     */
    double smaller_per_s;
    struct tide_slice owner; /* Its job has this owner, or none if this is empty. */
};

/* Threads: any. */
struct tide_scraped_sink {
    void *context;
    /* Counts a scrape against the rate limit, which `write` does not apply.
     * Errors with diag: TIDE_ERR_LIMIT, its samples must not be written. */
    enum tide_err (*admit)(void *context, struct tide_slice tenant,
                           const struct tide_scrape_demand *demand, struct tide_diag *diag);
    /* Waits until the shards have responded or timed out. */
    void (*write)(void *context, struct tide_scraped_write *write);
    /* Says why the only record of a body was rejected with TIDE_ERR_INVALID. */
    void (*explain)(void *context, struct tide_slice tenant, struct tide_slice body,
                    struct tide_diag *diag);
};

#endif
