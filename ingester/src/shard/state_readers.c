#include "state_readers_private.h"

#include "shard_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/object/migration.h"

void tide__state_read(struct shard_state *state,
                      void (*read)(void *context, const struct shard_state *state), void *context)
{
    pthread_rwlock_rdlock(&state->lock);
    read(context, state);
    pthread_rwlock_unlock(&state->lock);
}

/* ---- Heads ---- */

enum tide_err tide__state_each_head(struct shard_state *state,
                                    enum tide_err (*visit)(void *context, struct head *head),
                                    void *context)
{
    enum tide_err err = TIDE_OK;

    pthread_rwlock_rdlock(&state->lock);
    TIDE__EACH_HEAD (head, state) {
        err = visit(context, head);
        if (err != TIDE_OK)
            break;
    }
    pthread_rwlock_unlock(&state->lock);
    return err;
}

uint64_t tide__state_last_manifest(struct shard_state *state, struct tide_objects *store,
                                   struct last_manifest *out)
{
    const bool may_be_cold = store != NULL && tide_objects_keep_ms(store) > 0;
    uint64_t incarnation;

    pthread_rwlock_rdlock(&state->lock);
    *out = may_be_cold ? tide__manifest_in_tiering_store(state) : state->manifest;
    incarnation = state->incarnation;
    pthread_rwlock_unlock(&state->lock);
    return incarnation;
}

struct lineage tide__state_lineage(struct shard_state *state)
{
    pthread_rwlock_rdlock(&state->lock);
    const struct lineage lineage = state->lineage;

    pthread_rwlock_unlock(&state->lock);
    return lineage;
}

bool tide__state_keeps_more_than(struct shard_state *state, const struct shard_settings *other)
{
    bool keeps_more;

    pthread_rwlock_rdlock(&state->lock);
    keeps_more = tide__shard_settings_keep_less(&state->settings, other);
    pthread_rwlock_unlock(&state->lock);
    return keeps_more;
}

bool tide__state_keeps_less_than(struct shard_state *state, const struct shard_settings *other)
{
    bool keeps_less;

    pthread_rwlock_rdlock(&state->lock);
    keeps_less = tide__shard_settings_keep_less(other, &state->settings);
    pthread_rwlock_unlock(&state->lock);
    return keeps_less;
}

enum tide_err tide__state_list_heads(struct shard_state *state,
                                     bool (*is_wanted)(const void *context,
                                                       const struct head *head),
                                     const void *context, struct head_list *out)
{
    pthread_rwlock_rdlock(&state->lock);
    *out = (struct head_list){.heads = tide_mem_array(state->head_count, sizeof(struct head *))};
    TIDE__EACH_HEAD (head, state)
        if (out->heads != NULL && is_wanted(context, head))
            out->heads[out->count++] = tide__state_head_ref(head);
    pthread_rwlock_unlock(&state->lock);
    return out->heads == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__head_list_deinit(struct head_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        tide__state_head_unref(list->heads[i]);
    tide_mem_free(list->heads);
    *list = (struct head_list){.heads = NULL};
}

uint32_t tide__state_head_count(struct shard_state *state, enum tide_signal_id signal)
{
    uint32_t count;

    pthread_rwlock_rdlock(&state->lock);
    count = state->tenant_counts[signal];
    pthread_rwlock_unlock(&state->lock);
    return count;
}

/* Returns the head of a signal that follows `head`, or its first one for NULL. Under the lock. */
static struct head *next_of_signal(const struct shard_state *state, enum tide_signal_id signal,
                                   const struct head *head)
{
    struct head *next =
        state->tenant_counts[signal] == 0 ? NULL : tide__state_head_next(state, head);

    while (next != NULL && next->signal->id != signal)
        next = tide__state_head_next(state, next);
    return next;
}

struct head_totals tide__state_head_totals(struct shard_state *state, enum tide_signal_id signal)
{
    struct head_totals totals = {.bytes = 0};

    pthread_rwlock_rdlock(&state->lock);
    for (struct head *head = next_of_signal(state, signal, NULL); head != NULL;
         head = next_of_signal(state, signal, head)) {
        const struct tide_head_usage usage = tide__state_head_usage(head);

        totals.heads_with_items += usage.items > 0;
        totals.series += usage.series;
        totals.bytes += usage.bytes;
        totals.mapped_bytes += usage.mapped_bytes;
        totals.refs_end = tide_max_u64(totals.refs_end, (uint64_t)head->ref_base + usage.refs);
    }
    pthread_rwlock_unlock(&state->lock);
    return totals;
}

bool tide__state_count_before(struct shard_state *state, enum tide_signal_id signal,
                              int64_t before_ms, uint64_t *items)
{
    bool has_items = false;

    *items = 0;
    pthread_rwlock_rdlock(&state->lock);
    for (struct head *head = next_of_signal(state, signal, NULL); head != NULL;
         head = next_of_signal(state, signal, head)) {
        uint64_t own = 0;

        if (head->signal->heads->count_before(head->data, before_ms, false, &own))
            has_items = true;
        *items += own;
    }
    pthread_rwlock_unlock(&state->lock);
    return has_items;
}

uint64_t tide__state_count_full(struct shard_state *state, enum tide_signal_id signal,
                                int64_t before_ms, int64_t *last_ms)
{
    uint64_t items = 0;

    pthread_rwlock_rdlock(&state->lock);
    for (struct head *head = next_of_signal(state, signal, NULL); head != NULL;
         head = next_of_signal(state, signal, head)) {
        int64_t own_ms = INT64_MIN;

        if (head->signal->backfills != NULL)
            items += head->signal->backfills->count_full(head->data, before_ms, &own_ms);
        if (own_ms > *last_ms)
            *last_ms = own_ms;
    }
    pthread_rwlock_unlock(&state->lock);
    return items;
}

int64_t tide__state_ended_before(struct shard_state *state, enum tide_signal_id signal,
                                 int64_t old_ms, uint64_t bytes_min)
{
    int64_t before_ms = INT64_MIN;

    pthread_rwlock_rdlock(&state->lock);
    for (struct head *head = next_of_signal(state, signal, NULL); head != NULL;
         head = next_of_signal(state, signal, head))
        if (before_ms == INT64_MIN && head->signal->backfills != NULL)
            before_ms = head->signal->backfills->ended_before(head->data, old_ms, bytes_min);
    pthread_rwlock_unlock(&state->lock);
    return before_ms;
}

/* ---- Single values ---- */

struct state_summary tide__state_summary(struct shard_state *state)
{
    struct state_summary summary;

    pthread_rwlock_rdlock(&state->lock);
    summary = (struct state_summary){
        .block_count = state->blocks.count,
        .block_bytes = state->blocks.bytes,
        .is_sealed = state->blocks.reserved_index != 0,
        .has_open_choices = state->seal.open_ms != 0,
        .replay = state->archive.replay,
        .archive_sequence = state->archive.sequence,
        .archive_floor = state->marked.archive_floor,
        .awaits_listing = state->archive.incomplete[0].min_ms == INT64_MIN,
        .has_settings = state->settings.tenants_max != TIDE__TENANTS_MAX_NONE,
        .future_skew_ms_max = state->settings.future_skew_ms_max,
        .incarnation = state->incarnation,
        .catalog_index = state->blocks.last};
    pthread_rwlock_unlock(&state->lock);
    return summary;
}

struct tide_slice tide__state_owner_label(struct shard_state *state, struct tide_slice tenant,
                                          struct tide_arena *arena)
{
    struct tide_slice label;

    pthread_rwlock_rdlock(&state->lock);
    label = tide_arena_copy(arena, tide_limits_attribution(&state->settings.series, tenant).label);
    pthread_rwlock_unlock(&state->lock);
    return label;
}

bool tide__state_has_block(struct shard_state *state, struct tide_slice name)
{
    bool has_block;

    pthread_rwlock_rdlock(&state->lock);
    has_block = tide__catalog_has(&state->blocks, name);
    pthread_rwlock_unlock(&state->lock);
    return has_block;
}

bool tide__state_lists_block(struct shard_state *state, struct tide_slice name)
{
    bool is_listed;

    pthread_rwlock_rdlock(&state->lock);
    is_listed = tide__catalog_has(&state->blocks, name) || tide__catalog_has(&state->marked, name);
    pthread_rwlock_unlock(&state->lock);
    return is_listed;
}

size_t tide__state_count_blocks(struct shard_state *state, enum tide_signal_id signal)
{
    size_t count = 0;

    pthread_rwlock_rdlock(&state->lock);
    for (size_t i = 0; i < state->blocks.count; i++)
        count += tide__catalog_at(&state->blocks, i)->signal == signal;
    pthread_rwlock_unlock(&state->lock);
    return count;
}

enum upload_state tide__state_upload(struct shard_state *state, uint64_t id)
{
    enum upload_state upload;

    pthread_rwlock_rdlock(&state->lock);
    upload = tide__uploads_state(&state->uploads, id);
    pthread_rwlock_unlock(&state->lock);
    return upload;
}

enum tide_err tide__state_kv_list(struct shard_state *state, struct tide_slice prefix,
                                  struct tide_slice after, struct tide_arena *arena,
                                  Store__KvEntry ***out, size_t *count)
{
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    pthread_rwlock_rdlock(&state->lock);
    if (!atomic_load(&state->is_attaching))
        err = tide__kv_list(&state->kv, prefix, after, arena, out, count);
    pthread_rwlock_unlock(&state->lock);
    return err;
}

int64_t tide__state_kv_number(struct shard_state *state, struct tide_slice key)
{
    const struct kv_entry *entry;
    int64_t number = 0;

    pthread_rwlock_rdlock(&state->lock);
    entry = tide__kv_find(&state->kv, key);
    if (entry != NULL && !tide_number_parse_i64(entry->value, &number))
        number = 0;
    pthread_rwlock_unlock(&state->lock);
    return number;
}
