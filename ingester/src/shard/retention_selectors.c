/* Retention by selector. Series that match a selector are hidden from the time on at which they are
 * past their retention, as if they had been deleted: the selectors become tombstones whose end
 * advances with the time in the shard's log. They follow from the options, so they end with them,
 * and samples that no merge has erased are visible again. The log has only a hash and the time of
 * each selector: a selector begins to hide when the log has it and its grace period is over.
 *
 * Blocks get the tombstones together with the list of blocks (tide_catalog_sink). In heads the
 * samples are left out here, which costs something only if a head has samples that old. */
#include "shard_private.h"

#include "tide/base/mem.h"
#include "tide/source/merge.h"

/* Rows have times up to this long after their samples, and are hidden as a whole. */
#define ROW_MS_MAX tide_resolutions_ms[TIDE_RESOLUTIONS - 1]

/* Immutable. Reference-counted, since readers use it while others are set. */
struct standing {
    atomic_uint_fast32_t refs;
    struct tide_arena *arena;
    struct selector_table table;
};

/* ---- Life ---- */

void tide__selector_retention_unref(struct standing *standing)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (standing == NULL || atomic_fetch_sub_explicit(&standing->refs, 1, memory_order_acq_rel) > 1)
        return;
    for (size_t i = 0; standing->table.list != NULL && i < standing->table.count; i++)
        for (size_t k = 0; k < standing->table.list[i].count; k++)
            tide_matchers_release(standing->table.list[i].list[k].matchers,
                                  standing->table.list[i].list[k].matcher_count);
    tide_arena_free(standing->arena);
    tide_mem_free(standing);
}

struct standing *tide__selector_retention_use(struct tide_ingester *ingester)
{
    struct standing *standing;

    pthread_mutex_lock(&ingester->rules_lock);
    standing = ingester->standing;
    if (standing != NULL) /* Relaxed: the lock orders it. */
        atomic_fetch_add_explicit(&standing->refs, 1, memory_order_relaxed);
    pthread_mutex_unlock(&ingester->rules_lock);
    return standing;
}

struct selector_table tide__selector_retention_table(const struct standing *standing)
{
    return standing == NULL ? (struct selector_table){NULL, 0} : standing->table;
}

uint64_t tide__selector_retention_hash(struct tide_ingester *ingester)
{
    uint64_t hash;

    pthread_mutex_lock(&ingester->rules_lock);
    hash = ingester->standing == NULL ? 0 : tide__selectors_hash(&ingester->standing->table);
    pthread_mutex_unlock(&ingester->rules_lock);
    return hash;
}

/* Returns a hash of the matchers. */
static enum tide_err hash_of(const struct selector_rule *entry, uint64_t *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_tombstone t = {.matchers = entry->matchers,
                                     .matcher_count = entry->matcher_count};
    const Store__Tombstone *message = arena == NULL ? NULL : tide_tombstone_to_message(&t, arena);
    struct tide_buf bytes = {0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (message != NULL) {
        tide_proto_write(message, &bytes);
        err = tide_buf_ok(&bytes);
    }
    if (err == TIDE_OK)
        *out = tide_hash64(tide_buf_view(&bytes), 0);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
    return err;
}

static enum tide_err entry_copy(struct tide_arena *arena,
                                const struct tide_selector_retention *from,
                                struct selector_rule *out)
{
    Store__Matcher **messages =
        tide_matchers_to_messages(from->matchers, from->matcher_count, arena);
    struct selector_rule entry = {.matcher_count = from->matcher_count, .time_ms = from->time_ms};
    enum tide_err err = messages == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_matchers_from_messages(messages, from->matcher_count, arena,
                                                          &entry.matchers, NULL);

    if (err != TIDE_OK)
        return err;
    err = hash_of(&entry, &entry.hash);
    if (err == TIDE_OK)
        *out = entry;
    else
        tide_matchers_release(entry.matchers, entry.matcher_count);
    return err;
}

static enum tide_err owner_add(struct standing *standing, struct tide_slice tenant,
                               const struct tide_selectors *selectors)
{
    struct tenant_selectors *owner = &standing->table.list[standing->table.count++];
    enum tide_err err = TIDE_OK;

    owner->tenant = tide_arena_copy(standing->arena, tenant);
    owner->list = tide_arena_new_array(standing->arena, selectors->count, sizeof(*owner->list));
    if (owner->list == NULL || (owner->tenant.ptr == NULL && tenant.len > 0))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < selectors->count; i++) {
        err = entry_copy(standing->arena, &selectors->list[i], &owner->list[i]);
        owner->count += err == TIDE_OK;
    }
    return err;
}

enum tide_err tide__selector_retention_new(const struct tide_ingester_options *options,
                                           struct standing **out)
{
    size_t selectors = options->selectors.count;
    struct standing *standing;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    *out = NULL;
    for (size_t i = 0; i < options->tenant_count; i++)
        selectors += options->tenants[i].selectors.count;
    if (selectors == 0)
        return TIDE_OK;
    standing = tide_mem_new(sizeof(*standing));
    if (standing == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&standing->refs, 1);
    standing->arena = tide_arena_new(0);
    if (standing->arena != NULL)
        standing->table.list = tide_arena_new_array(standing->arena, options->tenant_count + 1,
                                                    sizeof(*standing->table.list));
    if (standing->table.list != NULL)
        err = owner_add(standing, (struct tide_slice){NULL, 0}, &options->selectors);
    for (size_t i = 0; err == TIDE_OK && i < options->tenant_count; i++)
        if (options->tenants[i].selectors.list != options->selectors.list)
            err = owner_add(standing, options->tenants[i].tenant, &options->tenants[i].selectors);
    if (err == TIDE_OK)
        *out = standing;
    else
        tide__selector_retention_unref(standing);
    return err;
}

/* ---- What is hidden ---- */

/* Returns the time for which a shard keeps the series of a selector: the longest of those in the
 * options, in its log, and in the rules before a grace period. 0: one of them lacks the selector.
 * Under state->tenants_lock. */
static int64_t time_in_force(const struct selector_rule *rule, const struct shard_state *state,
                             struct tide_slice tenant)
{
    const struct shard_rules *const logged[] = {&state->rules, &state->grace.previous};
    int64_t longest_ms = rule->time_ms;

    for (size_t i = 0; i < (state->grace.active ? 2u : 1u); i++) {
        const int64_t time_ms =
            tide__selector_time(tide__selectors_of(&logged[i]->selectors, tenant), rule->hash);

        if (time_ms == 0)
            return 0;
        longest_ms = time_ms > longest_ms ? time_ms : longest_ms;
    }
    return longest_ms;
}

/* Returns the newest time that is past the retention, or INT64_MIN. */
static int64_t hidden_until(int64_t time_ms, int64_t now_ms)
{
    const int64_t oldest_ms = tide__time_before(now_ms, time_ms);

    return oldest_ms == INT64_MIN ? INT64_MIN : oldest_ms - 1;
}

/* Under state->tenants_lock. */
static struct tide_tombstone tombstone_of(const struct selector_rule *rule,
                                          const struct shard_state *state, struct tide_slice tenant)
{
    const int64_t time_ms = time_in_force(rule, state, tenant);

    return (struct tide_tombstone){.index =
                                       TIDE_TOMBSTONE_RETENTION | (rule->hash + (uint64_t)time_ms),
                                   .tenant = tenant,
                                   .min_ms = INT64_MIN,
                                   .max_ms = hidden_until(time_ms, state->standing_ms),
                                   .matchers = rule->matchers,
                                   .matcher_count = rule->matcher_count};
}

/* ---- In blocks ---- */

static void tell_tenant(const struct standing *standing, const struct shard_state *state,
                        const struct tide_block_entry *block, int64_t min_ms,
                        const struct tide_catalog_sink *sink)
{
    const struct tenant_selectors *owner = tide__selectors_of(&standing->table, block->tenant);

    for (size_t i = 0; i < owner->count; i++) {
        struct tide_tombstone t = tombstone_of(&owner->list[i], state, block->tenant);

        t.shard = block->shard;
        if (t.max_ms >= min_ms && t.max_ms != INT64_MIN)
            sink->tombstone(sink->context, &t);
    }
}

void tide__selector_retention_list(const struct standing *standing, const struct shard_state *state,
                                   struct tide_slice tenant, int64_t min_ms,
                                   const struct tide_catalog_sink *sink)
{
    const struct blocks *blocks = &state->blocks;
    struct tide_slice last = {NULL, 0};

    /* Names begin with the tenant, so the blocks of one stand together. */
    for (size_t i = 0; standing != NULL && i < blocks->count; i++) {
        const struct tide_block_entry *block = tide__catalog_at(blocks, i);

        if (tide_slice_eq(block->tenant, last) ||
            (tenant.len > 0 && !tide_slice_eq(block->tenant, tenant)))
            continue;
        last = block->tenant;
        tell_tenant(standing, state, block, min_ms, sink);
    }
}

/* ---- The time ---- */

/* Notes which samples of the tenant are hidden now, or visible again after a clock was set back. */
static void note_changes(const struct standing *standing, const struct shard_state *state,
                         struct tenant *tenant, int64_t before_ms)
{
    const struct tenant_selectors *owner = tide__selectors_of(&standing->table, tenant->name);

    for (size_t i = 0; i < owner->count; i++) {
        const int64_t time_ms = time_in_force(&owner->list[i], state, tenant->name);
        const int64_t a_ms = hidden_until(time_ms, before_ms),
                      b_ms = hidden_until(time_ms, state->standing_ms);
        const int64_t min_ms = a_ms < b_ms ? a_ms : b_ms, max_ms = a_ms < b_ms ? b_ms : a_ms;

        tide_head_mark_changed(tenant->head,
                               min_ms < INT64_MIN + ROW_MS_MAX ? INT64_MIN : min_ms - ROW_MS_MAX,
                               max_ms > INT64_MAX - ROW_MS_MAX ? INT64_MAX : max_ms + ROW_MS_MAX);
    }
}

/* Returns whether the selectors hide samples of a tenant that has only blocks, from a backup. */
static bool concerns_headless(const struct standing *standing, struct shard_state *state)
{
    struct tide_slice last = {NULL, 0};
    bool concerns = false;

    for (size_t i = 0; !concerns && i < state->blocks.count; i++) {
        const struct tide_slice tenant = tide__catalog_at(&state->blocks, i)->tenant;

        concerns = !tide_slice_eq(tenant, last) && tide__state_tenant(state, tenant) == NULL &&
                   tide__selectors_of(&standing->table, tenant)->count > 0;
        last = tenant;
    }
    return concerns;
}

void tide__selector_retention_advance(struct shard *shard)
{
    struct shard_state *state = shard->state;
    const int64_t before_ms = state->standing_ms, now_ms = tide__retention_step(state->time.now_ms);
    struct standing *standing;

    if (now_ms == before_ms)
        return;
    standing = tide__selector_retention_use(shard->ingester);
    pthread_rwlock_wrlock(&state->tenants_lock);
    state->standing_ms = now_ms;
    for (size_t i = 0; standing != NULL && i < TENANT_BUCKETS; i++)
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next)
            note_changes(standing, state, tenant, before_ms);
    if (standing != NULL && concerns_headless(standing, state))
        atomic_store_explicit(&state->moment, tide_epoch_current(), memory_order_relaxed);
    pthread_rwlock_unlock(&state->tenants_lock);
    tide__selector_retention_unref(standing);
}

/* ---- In heads ---- */

enum tide_err tide__filter_begin(struct tide_ingester *ingester, const struct tide_select *select,
                                 const struct cover *cover, struct hiding *out)
{
    const struct tenant_selectors *owner;

    *out = (struct hiding){.standing = tide__selector_retention_use(ingester),
                           .identity_seed = ingester->identity_seed};
    if (out->standing == NULL)
        return TIDE_OK;
    owner = tide__selectors_of(&out->standing->table, select->tenant);
    out->tombstones = tide_mem_array(owner->count, sizeof(*out->tombstones));
    if (out->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* The logs of shards differ by a minute, or by a grace period. The earliest one counts. */
    for (size_t i = 0; i < cover->count; i++) {
        if (cover->tenants[i] == NULL)
            continue;
        /* The lock orders this reading and the changes that tide__selector_retention_advance()
         * notes. */
        pthread_rwlock_rdlock(&cover->states[i]->tenants_lock);
        for (size_t k = 0; k < owner->count; k++) {
            const struct tide_tombstone t =
                tombstone_of(&owner->list[k], cover->states[i], select->tenant);

            if (out->count == 0 || t.max_ms < out->tombstones[k].max_ms)
                out->tombstones[k] = t;
        }
        pthread_rwlock_unlock(&cover->states[i]->tenants_lock);
        out->count = owner->count;
    }
    for (size_t k = 0; k < out->count; k++) {
        const int64_t until_ms = out->tombstones[k].max_ms;
        uint64_t samples;

        for (size_t i = 0; i < cover->count; i++)
            if (until_ms >= select->mint_ms && until_ms != INT64_MIN && cover->tenants[i] != NULL)
                out->in_heads |=
                    tide_head_has_before(cover->tenants[i]->head, until_ms + 1, &samples);
    }
    return TIDE_OK;
}

void tide__filter_end(struct hiding *hiding)
{
    tide_mem_free(hiding->tombstones);
    tide__selector_retention_unref(hiding->standing);
    *hiding = (struct hiding){.standing = NULL};
}

struct tide_select tide__filter_select(const struct hiding *hiding,
                                       const struct tide_select *select)
{
    struct tide_select own = *select;

    if (hiding->in_heads) { /* Which series are left, and are present, shows afterwards. */
        own.present = false;
        own.limit = 0;
    }
    return own;
}

enum tide_err tide__filter_apply(const struct hiding *hiding, const struct tide_select *select,
                                 struct tide_query_limits *limits, struct tide_series_set *set,
                                 struct tide_series_set **out)
{
    const struct tide_merge_options options = {.tenant = select->tenant,
                                               .identity_seed = hiding->identity_seed,
                                               .order = select->any_order && select->limit == 0
                                                            ? TIDE_MERGE_ANY_ORDER
                                                            : TIDE_MERGE_BY_IDENTITY,
                                               .tombstones = hiding->tombstones,
                                               .tombstone_count = hiding->count,
                                               .limits = limits,
                                               .present = select->present,
                                               .mint_ms = select->mint_ms,
                                               .maxt_ms = select->maxt_ms};
    const struct tide_merge_input part = {.set = set};
    struct tide_series_set *merged;
    enum tide_err err;

    if (!hiding->in_heads) {
        *out = set;
        return TIDE_OK;
    }
    err = tide_merge_sets(&options, &part, 1, &merged); /* Frees the set after a failure. */
    if (err != TIDE_OK)
        return err;
    if (select->limit > 0 && merged->count > select->limit)
        merged->count = select->limit;
    *out = merged;
    return TIDE_OK;
}

bool tide__filter_hides(const struct hiding *hiding, struct tide_labels series, int64_t ts_ms)
{
    for (size_t i = 0; i < hiding->count; i++) {
        const struct tide_tombstone *t = &hiding->tombstones[i];

        if (ts_ms <= t->max_ms && tide_matchers_match(t->matchers, t->matcher_count, series))
            return true;
    }
    return false;
}
