/* Limits of series that hold exactly for the whole cluster, though each shard decides alone which
 * series it creates.
 *
 * A limit is divided among the shards. At first each shard has an equal part, which is its quota.
 * Series are spread evenly, so nothing else happens until a tenant is close to its limit. Then a
 * shard lacks a place. It refuses the series for now, and asks the leader of shard 0, which divides
 * what is left in a round of two steps:
 *
 *   TAKE  Each shard lowers its quota to the series that it has, and tells their number.
 *   GIVE  The places that are left over go to the shards that need them.
 *
 * Both are items of the shards' logs. A shard accepts only the GIVE of the last round that it has
 * seen, and rounds have rising numbers. So the quotas together never exceed the limit, whoever
 * fails, and even if two nodes divide at the same time: whoever gives has lowered the quotas of all
 * shards before. If no place is left anywhere, the shards are told, and refuse series for good.
 *
 * quota.c has the quotas of a shard, which its log makes. demand.c knows what the shards of
 * this node lack, rebalance.c divides, and rpc.c connects them.
 */
#ifndef TIDE_INGESTER_QUOTA_QUOTA_PRIVATE_H
#define TIDE_INGESTER_QUOTA_QUOTA_PRIVATE_H

#include "tide/labels/labels.h"

#include "tide/ingester/quotas.h"

struct shard;
struct tenant;
struct shard_state;
struct tide_ingester;

/* Names the series that a limit counts: all of a tenant, or only those with one label pair. */
struct quota_key {
    struct tide_slice tenant;
    struct tide_slice name, value; /* Empty: all series. */
};
int tide__quota_key_cmp(const struct quota_key *a, const struct quota_key *b);
/* Returns the length of its texts, and a copy whose texts are in so many bytes. */
size_t tide__quota_key_bytes(const struct quota_key *key);
struct quota_key tide__quota_key_copy(const struct quota_key *key, uint8_t *bytes);
struct quota_key tide__quota_key(const Store__Quota *message);
/* Fills a message, which borrows from the key. */
void tide__quota_message(const struct quota_key *key, Store__Quota *out);

/* ---- quota.c ---- */

struct quota; /* Its texts follow it in memory. */
struct quotas {
    uint64_t round; /* The last one; 0: none. */
    /* The limits have changed since the shard is there. From then on each tenant is in the list;
     * others may not have any series yet. */
    bool listed;
    struct quota **list; /* In the order of their keys. Other keys have an equal part. */
    size_t count, capacity;
};
void tide__quotas_deinit(struct quotas *quotas);
/* Makes a message, which borrows from the quotas. NULL: no memory. */
Store__Quotas *tide__quotas_to_message(const struct quotas *quotas, struct tide_arena *arena);
/* Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_restore(struct quotas *quotas,
                                                     const Store__Quotas *message);

/* Returns how many series of the tenant a shard may have. For the applier. */
uint32_t tide__quota_series_max(const struct shard *shard, struct tide_slice tenant);
/* Returns whether the shard may have one more series of the metric in labels. For the applier. */
bool tide__quota_metric_fits(const struct shard *shard, const struct tenant *tenant,
                             struct tide_labels labels);
/* Returns why a new series is refused for which the shard has no place. If somebody waits for the
 * answer, the shard asks for more places. For the applier. */
enum tide_err tide__quota_refuse(struct shard *shard, struct tide_slice tenant);
enum tide_err tide__quota_refuse_metric(struct shard *shard, struct tide_slice tenant,
                                        struct tide_labels labels);
/* Applies an item. Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_quotas(struct shard *shard,
                                                   const Store__Quotas *quotas);
/* Call it after other rules than before have come into force. Where they change a limit, the shard
 * keeps only the places that it uses, since it does not know what the other shards have. The first
 * rules of a shard change nothing. Errors: TIDE_ERR_NO_MEMORY. */
struct shard_rules;
TIDE_CHECK_RESULT enum tide_err tide__quotas_settings_changed(struct shard *shard,
                                                              const struct shard_rules *before);

/* Returns what the shard has of the limits in request. For the applier. NULL: no memory. */
Store__Quotas *tide__quotas_report(const struct shard *shard, const Store__Quotas *request,
                                   struct tide_arena *arena);
/* Returns the limit that the options ask for; 0: there is none. Threads: any. */
uint32_t tide__quota_limit_desired(struct tide_ingester *ingester, const struct quota_key *key);

/* ---- demand.c ---- */

struct quota_needs;
TIDE_CHECK_RESULT enum tide_err tide__quota_demand_new(struct quota_needs **out);
void tide__quota_demand_free(struct quota_needs *needs); /* NULL is allowed. */
/* Notes that the push which is applied lacks a place for a series. Returns whether there may be
 * one soon; if not, no shard has any left. For the applier. */
bool tide__quota_demand_add(struct shard *shard, const struct quota_key *key);
/* Notes the answer of the node that divides. */
void tide__quota_granted(struct tide_ingester *ingester, uint32_t shard, const Store__Quota *quota);
/* Forgets all such answers for a shard, because its limits have changed. */
void tide__quota_demand_reset(struct tide_ingester *ingester, uint32_t shard);
/* Asks the node that divides. Returns when to do so again. For the worker. */
int64_t tide__quota_demand_send(struct tide_ingester *ingester);

/* ---- rebalance.c ---- */

struct quota_rounds;
TIDE_CHECK_RESULT enum tide_err tide__quota_rounds_new(struct quota_rounds **out);
void tide__quota_rounds_free(struct quota_rounds *rounds); /* NULL is allowed. */
/* Divides the limits of which shards need more. Returns when to look again. For the worker. */
int64_t tide__quota_rounds_turn(struct tide_ingester *ingester);

/* ---- rpc.c ---- */

/* Returns the node that leads a shard; 0: it is not known. */
uint32_t tide__quotas_leader(const struct tide_ingester *ingester, uint32_t shard);
/* Calls tide_ingester_quotas_update() on a node or, if more, tide_ingester_quotas_demand(). */
TIDE_CHECK_RESULT enum tide_err tide__quotas_call(struct tide_ingester *ingester, uint32_t node,
                                                  bool more, const struct tide_quotas *request,
                                                  struct tide_arena *arena,
                                                  struct tide_quotas *answer);
/* Start and stop the thread that asks and divides. */
TIDE_CHECK_RESULT enum tide_err tide__quotas_start(struct tide_ingester *ingester);
void tide__quotas_stop(struct tide_ingester *ingester);
void tide__quotas_free(struct tide_ingester *ingester);

#endif
