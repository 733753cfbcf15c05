/* Retention by selector. Series that match a selector are hidden from the time on at which they are
 * past their retention, as if they had been deleted: the selectors become tombstones whose end
 * advances with the time in the shard's Raft log. They follow from the options, so they end with
 * them, and samples that no compaction has erased are visible again. The log has only a hash and
 * the time of each selector: a selector begins to hide when the log has it and its grace period is
 * over.
 *
 * Blocks get the tombstones together with the list of blocks (tide_catalog_sink). In heads the
 * samples are left out here, which costs something only if a head has samples that old. */
#include "shard_private.h"

#include "tide/base/mem.h"

/* Aggregates have times up to this long after their samples, and are hidden as a whole. */
#define RESOLUTION_MS_MAX tide_resolutions_ms[TIDE_RESOLUTIONS - 1]

/* Immutable. Reference-counted, since readers use it while others are set. */
struct tide_selector_set {
    atomic_uint_fast32_t refs;
    struct tide_arena *arena;
    struct selector_table table;
};

/* ---- Life ---- */

void tide__selector_retention_unref(struct tide_selector_set *selector_set)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (selector_set == NULL ||
        atomic_fetch_sub_explicit(&selector_set->refs, 1, memory_order_acq_rel) > 1)
        return;
    for (size_t i = 0; selector_set->table.list != NULL && i < selector_set->table.count; i++)
        for (size_t k = 0; k < selector_set->table.list[i].count; k++)
            tide_matchers_release(selector_set->table.list[i].list[k].matchers,
                                  selector_set->table.list[i].list[k].matcher_count);
    tide_arena_free(selector_set->arena);
    tide_mem_free(selector_set);
}

struct tide_selector_set *tide__selector_retention_use(struct tide_ingester *ingester)
{
    struct tide_selector_set *selector_set;

    pthread_mutex_lock(&ingester->settings_lock);
    selector_set = ingester->desired->selector_set;
    if (selector_set != NULL) /* Relaxed: the lock orders it. */
        atomic_fetch_add_explicit(&selector_set->refs, 1, memory_order_relaxed);
    pthread_mutex_unlock(&ingester->settings_lock);
    return selector_set;
}

struct selector_table tide__selector_retention_table(const struct tide_selector_set *selector_set)
{
    return selector_set == NULL ? (struct selector_table){NULL, 0} : selector_set->table;
}

uint64_t tide__selector_retention_hash(struct tide_ingester *ingester)
{
    struct tide_selector_set *selector_set = tide__selector_retention_use(ingester);
    const uint64_t hash = selector_set == NULL ? 0 : tide__selectors_hash(&selector_set->table);

    tide__selector_retention_unref(selector_set);
    return hash;
}

/* Returns a hash of the matchers and the signal. */
static enum tide_err hash_of(const struct selector_rule *entry, uint64_t *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_tombstone t = {.signal = entry->signal,
                                     .matchers = entry->matchers,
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
    struct selector_rule entry = {
        .signal = from->signal, .matcher_count = from->matcher_count, .time_ms = from->time_ms};
    enum tide_err err =
        messages == NULL
            ? TIDE_ERR_NO_MEMORY
            : tide_matchers_from_messages(messages, from->matcher_count, tide_matcher_restore,
                                          arena, &entry.matchers, NULL);

    if (err != TIDE_OK)
        return err;
    err = hash_of(&entry, &entry.hash);
    if (err == TIDE_OK)
        *out = entry;
    else
        tide_matchers_release(entry.matchers, entry.matcher_count);
    return err;
}

static enum tide_err owner_add(struct tide_selector_set *selector_set, struct tide_slice tenant,
                               const struct tide_selectors *selectors)
{
    struct tenant_selectors *owner = &selector_set->table.list[selector_set->table.count++];
    enum tide_err err = TIDE_OK;

    owner->tenant = tide_arena_copy(selector_set->arena, tenant);
    owner->list = tide_arena_new_array(selector_set->arena, selectors->count, sizeof(*owner->list));
    if (owner->list == NULL || (owner->tenant.ptr == NULL && tenant.len > 0))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < selectors->count; i++) {
        err = entry_copy(selector_set->arena, &selectors->list[i], &owner->list[i]);
        owner->count += err == TIDE_OK;
    }
    return err;
}

enum tide_err tide__selector_retention_new(const struct tide_ingester_options *options,
                                           struct tide_selector_set **out)
{
    size_t selectors = options->selectors.count;
    struct tide_selector_set *selector_set;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    *out = NULL;
    for (size_t i = 0; i < options->tenant_count; i++)
        selectors += options->tenants[i].selectors.count;
    if (selectors == 0)
        return TIDE_OK;
    selector_set = tide_mem_new(sizeof(*selector_set));
    if (selector_set == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&selector_set->refs, 1);
    selector_set->arena = tide_arena_new(0);
    if (selector_set->arena != NULL)
        selector_set->table.list = tide_arena_new_array(
            selector_set->arena, options->tenant_count + 1, sizeof(*selector_set->table.list));
    if (selector_set->table.list != NULL)
        err = owner_add(selector_set, (struct tide_slice){NULL, 0}, &options->selectors);
    for (size_t i = 0; err == TIDE_OK && i < options->tenant_count; i++)
        if (options->tenants[i].selectors.list != options->selectors.list)
            err =
                owner_add(selector_set, options->tenants[i].tenant, &options->tenants[i].selectors);
    if (err == TIDE_OK)
        *out = selector_set;
    else
        tide__selector_retention_unref(selector_set);
    return err;
}

/* ---- What is hidden ---- */

/* Returns the time for which a shard keeps the series of a selector: the longest of those in the
 * options, in its log, and in the settings before a grace period. 0: one of them lacks the
 * selector. Under state->lock. */
static int64_t time_in_force(const struct selector_rule *rule, const struct shard_state *state,
                             struct tide_slice tenant)
{
    const struct shard_settings *const logged[] = {&state->settings, &state->grace.previous};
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

/* Under state->lock. */
static struct tide_tombstone tombstone_of(const struct selector_rule *rule,
                                          const struct shard_state *state, struct tide_slice tenant)
{
    const int64_t time_ms = time_in_force(rule, state, tenant);

    return (struct tide_tombstone){.signal = rule->signal,
                                   .index =
                                       TIDE_TOMBSTONE_RETENTION | (rule->hash + (uint64_t)time_ms),
                                   .tenant = tenant,
                                   .min_ms = INT64_MIN,
                                   .max_ms = hidden_until(time_ms, state->selectors_ms),
                                   .matchers = rule->matchers,
                                   .matcher_count = rule->matcher_count};
}

/* ---- In blocks ---- */

static void list_tenant(const struct tide_selector_set *selector_set,
                        const struct shard_state *state, const struct tide_block_entry *block,
                        int64_t min_ms, const struct tide_catalog_sink *sink)
{
    const struct tenant_selectors *owner = tide__selectors_of(&selector_set->table, block->tenant);

    for (size_t i = 0; i < owner->count; i++) {
        struct tide_tombstone t = tombstone_of(&owner->list[i], state, block->tenant);

        t.shard = block->shard;
        if (t.signal == block->signal && t.max_ms >= min_ms && t.max_ms != INT64_MIN)
            sink->tombstone(sink->context, &t);
    }
}

void tide__selector_retention_list(const struct tide_selector_set *selector_set,
                                   const struct shard_state *state,
                                   const struct catalog_filter *filter,
                                   const struct tide_catalog_sink *sink)
{
    struct tide_slice tenant = {NULL, 0};
    unsigned listed = 0; /* A bit for each signal of this tenant. */

    /* Names begin with the tenant, so the blocks of one follow each other. */
    for (size_t i = 0; selector_set != NULL && i < state->blocks.count; i++) {
        const struct tide_block_entry *block = tide__catalog_at(&state->blocks, i);

        if (!tide__catalog_filter_has(filter, block->signal, block->tenant))
            continue;
        if (!tide_slice_eq(block->tenant, tenant))
            listed = 0;
        if ((listed & 1u << block->signal) == 0)
            list_tenant(selector_set, state, block, filter->min_ms, sink);
        tenant = block->tenant;
        listed |= 1u << block->signal;
    }
}

/* ---- The time ---- */

/* Notes which samples of the tenant are hidden now, or visible again after a clock was set back. */
static void note_changes(const struct tide_selector_set *selector_set,
                         const struct shard_state *state, const struct head *head,
                         int64_t before_ms)
{
    const struct tenant_selectors *owner = tide__selectors_of(&selector_set->table, head->tenant);

    for (size_t i = 0; i < owner->count; i++) {
        const int64_t time_ms = time_in_force(&owner->list[i], state, head->tenant);
        const int64_t a_ms = hidden_until(time_ms, before_ms),
                      b_ms = hidden_until(time_ms, state->selectors_ms);
        const int64_t min_ms = a_ms < b_ms ? a_ms : b_ms, max_ms = a_ms < b_ms ? b_ms : a_ms;

        if (owner->list[i].signal != head->signal->id)
            continue;
        tide__state_head_invalidate(
            head, min_ms < INT64_MIN + RESOLUTION_MS_MAX ? INT64_MIN : min_ms - RESOLUTION_MS_MAX,
            max_ms > INT64_MAX - RESOLUTION_MS_MAX ? INT64_MAX : max_ms + RESOLUTION_MS_MAX);
    }
}

/* Returns whether the selectors hide samples of a tenant that has only blocks, from a backup. */
static bool concerns_headless(const struct tide_selector_set *selector_set,
                              const struct shard_state *state)
{
    const struct tide_block_entry *last = NULL;

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *block = tide__catalog_at(&state->blocks, i);

        if ((last == NULL || last->signal != block->signal ||
             !tide_slice_eq(last->tenant, block->tenant)) &&
            tide__state_head_find(state, block->signal, block->tenant) == NULL &&
            tide__selectors_of(&selector_set->table, block->tenant)->count > 0)
            return true;
        last = block;
    }
    return false;
}

void tide__selector_retention_advance(struct tide_shard *shard)
{
    struct shard_state *state = shard->state;
    const int64_t before_ms = state->selectors_ms,
                  now_ms = tide__retention_step(state->time.now_ms);
    struct tide_selector_set *selector_set;

    if (now_ms == before_ms)
        return;
    selector_set = tide__selector_retention_use(shard->ingester);
    pthread_rwlock_wrlock(&state->lock);
    state->selectors_ms = now_ms;
    if (selector_set != NULL)
        TIDE__EACH_HEAD (head, state)
            note_changes(selector_set, state, head, before_ms);
    if (selector_set != NULL && concerns_headless(selector_set, state))
        atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    pthread_rwlock_unlock(&state->lock);
    tide__selector_retention_unref(selector_set);
}

/* ---- In heads ---- */

enum tide_err tide_pinned_selectors(const struct tide_pinned *pinned,
                                    struct tide_selector_tombstones *out)
{
    const struct tenant_selectors *owner;

    *out = (struct tide_selector_tombstones){
        .selectors = pinned->reads_expired ? NULL : tide__selector_retention_use(pinned->ingester)};
    if (out->selectors == NULL)
        return TIDE_OK;
    owner = tide__selectors_of(&out->selectors->table, pinned->tenant);
    out->list = tide_mem_array(owner->count, sizeof(*out->list));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;

    /* The times of shards differ by a minute, or by a grace period. The earliest one counts. */
    for (size_t i = 0; i < pinned->count; i++) {
        struct shard_state *state = pinned->pins[i].state;
        size_t count = 0;

        if (pinned->pins[i].head == NULL)
            continue;
        /* The lock orders this read and the changes that tide__selector_retention_advance() notes.
         */
        pthread_rwlock_rdlock(&state->lock);
        for (size_t k = 0; k < owner->count; k++) {
            const struct tide_tombstone t = tombstone_of(&owner->list[k], state, pinned->tenant);

            if (t.signal != pinned->signal)
                continue;
            if (out->count == 0 || t.max_ms < out->list[count].max_ms)
                out->list[count] = t;
            count++;
        }
        pthread_rwlock_unlock(&state->lock);
        out->count = count;
    }
    return TIDE_OK;
}

void tide_selector_tombstones_release(struct tide_selector_tombstones *tombstones)
{
    tide_mem_free(tombstones->list);
    tide__selector_retention_unref(tombstones->selectors);
    *tombstones = (struct tide_selector_tombstones){.list = NULL};
}
