/* The quotas of series in the state of a shard. quota/quota_private.h says how they are divided. */
#ifndef TIDE_INGESTER_QUOTA_TABLE_PRIVATE_H
#define TIDE_INGESTER_QUOTA_TABLE_PRIVATE_H

#include "store.pb-c.h"

#include "tide/base/hash.h"
#include "tide/labels/labels.h"

#include "tide/ingester/quotas.h"

struct tide_shard;
struct shard_state;
struct tide_ingester;

/* Names the series that a limit counts: all of a tenant, or only those with one label pair. The
 * label for cost attribution without a value counts all series, but only limits large owners. */
struct quota_key {
    struct tide_slice tenant;
    struct tide_slice name, value; /* Empty: all series. */
};
/* Identifies a key together with a number, for maps. Only valid within this process. */
struct tide_hash128 tide__quota_key_id(const struct quota_key *key, uint32_t number);
/* Returns the length of its texts, and a copy whose texts are in so many bytes. */
size_t tide__quota_key_bytes(const struct quota_key *key);
struct quota_key tide__quota_key_copy(const struct quota_key *key, uint8_t *bytes);
struct quota_key tide__quota_key(const Store__Quota *message);
/* Fills a message, which borrows from the key. */
void tide__quota_message(const struct quota_key *key, Store__Quota *out);

/* ---- series_quota.c ---- */

struct quota; /* Its texts follow it in memory. */
struct quotas {
    uint64_t round; /* The last one; 0: none. */
    /* The limits have changed since the shard was created. From then on each tenant is in the list;
     * others may not have any series yet. */
    bool listed;
    struct quota **list; /* In the order of their keys. Others have a default part. */
    size_t count, capacity;
};
void tide__quotas_deinit(struct quotas *quotas);
/* Makes a message, which borrows from the quotas. NULL: no memory. */
Store__Quotas *tide__quotas_to_message(const struct quotas *quotas, struct tide_arena *arena);
/* Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_restore(struct quotas *quotas,
                                                     const Store__Quotas *message);

/* Applies an item. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_quotas(struct tide_shard *shard,
                                                   const Store__Quotas *quotas);
/* Call it after other settings than before have come into force. Where they change a limit, the
 * shard keeps only the quota that it uses, since it does not know what the other shards have. The
 * first settings of a shard change nothing. Errors: TIDE_ERR_NO_MEMORY. */
struct shard_settings;
TIDE_CHECK_RESULT enum tide_err tide__quotas_settings_changed(struct tide_shard *shard,
                                                              const struct shard_settings *before);

/* Removes the quotas of owners that have no entry in the shard, and so no series. */
void tide__quotas_forget_owners(struct shard_state *state);

/* Divides the quotas for tide__limits_split(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_split(struct shard_state *parent,
                                                   struct shard_state *child);

/* Returns the shard's quotas for the limits in request. For the applier. NULL: no memory. */
Store__Quotas *tide__quotas_report(const struct tide_shard *shard, const Store__Quotas *request,
                                   struct tide_arena *arena);
/* Returns the limit that the options specify; 0: there is none. Threads: any. */
uint32_t tide__quota_limit_desired(struct tide_ingester *ingester, const struct quota_key *key);

#endif
