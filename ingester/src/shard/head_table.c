/* The table of the heads in the state of a shard. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

struct head *tide__state_head_ref(struct head *head)
{
    /* Relaxed: the caller has a reference already, or holds the lock of the state. */
    atomic_fetch_add_explicit(&head->refs, 1, memory_order_relaxed);
    return head;
}

void tide__state_head_unref(struct head *head)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (head == NULL || atomic_fetch_sub_explicit(&head->refs, 1, memory_order_acq_rel) > 1)
        return;
    head->signal->heads->head_free(head->data);
    pthread_mutex_destroy(&head->arrivals_lock);
    tide_mem_free(head);
}

static uint32_t bucket_of(struct tide_slice tenant)
{
    return (uint32_t)(tide_hash64(tenant, 0) % TIDE__HEAD_BUCKETS);
}

struct head *tide__state_head_next(const struct shard_state *state, const struct head *head)
{
    if (head != NULL && head->next != NULL)
        return head->next;
    for (uint32_t i = head == NULL ? 0 : head->bucket + 1; i < TIDE__HEAD_BUCKETS; i++)
        if (state->heads[i] != NULL)
            return state->heads[i];
    return NULL;
}

static int compare_heads(const void *a, const void *b)
{
    const struct head *x = *(const struct head *const *)a, *y = *(const struct head *const *)b;
    const int order = tide_slice_cmp(x->tenant, y->tenant);

    return order != 0 ? order : (int)x->signal->id - (int)y->signal->id;
}

void tide__heads_sort(struct head **heads, size_t count)
{
    tide_sort(heads, count, sizeof(struct head *), compare_heads);
}

struct head *tide__state_head_find(const struct shard_state *state, enum tide_signal_id signal,
                                   struct tide_slice tenant)
{
    struct head *head = state->heads[bucket_of(tenant)];

    while (head != NULL && (head->signal->id != signal || !tide_slice_eq(head->tenant, tenant)))
        head = head->next;
    return head;
}

struct head *tide__state_head_use(struct shard_state *state, enum tide_signal_id signal,
                                  struct tide_slice tenant)
{
    struct head *head;

    pthread_rwlock_rdlock(&state->lock);
    head = tide__state_head_find(state, signal, tenant);
    if (head != NULL)
        tide__state_head_ref(head);
    pthread_rwlock_unlock(&state->lock);
    return head;
}

/* Creates a head and adds it to the state. It comes from a checkpoint or from a copy, and is
 * empty if both are NULL. */
static enum tide_err head_add(struct shard_state *state, const struct tide_signal *signal,
                              struct tide_slice tenant, uint32_t ref_base,
                              struct tide_reader *checkpoint, void *copy, struct head **out,
                              struct tide_diag *diag)
{
    struct head *head = tide_mem_new(sizeof(*head) + tenant.len);
    struct tide_head_spec spec = {.context = state->ingester->contexts[signal->id],
                                  .ref_base = ref_base,
                                  .keys = tide__state_keys(state, tenant)};
    enum tide_err err;

    TIDE_ASSERT(tenant.len > 0);
    TIDE_ASSERT(ref_base <= TIDE__REF_BASE_MAX);
    TIDE_ASSERT(tide__state_head_find(state, signal->id, tenant) == NULL);
    if (head == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(head + 1, tenant.ptr, tenant.len);
    head->tenant = spec.tenant = (struct tide_slice){(const uint8_t *)(head + 1), tenant.len};
    if (checkpoint != NULL)
        err = signal->checkpoints->checkpoint_read(&spec, checkpoint, &head->data, diag);
    else if (copy != NULL)
        err = signal->split_copies->copy_take(copy, &spec, &head->data);
    else
        err = signal->heads->head_new(&spec, &head->data);
    if (err != TIDE_OK) {
        tide_mem_free(head);
        return err;
    }
    atomic_init(&head->refs, 1);
    pthread_mutex_init(&head->arrivals_lock, NULL);
    head->signal = signal;
    head->ref_base = ref_base;
    head->bucket = bucket_of(tenant);

    pthread_rwlock_wrlock(&state->lock);
    head->next = state->heads[head->bucket];
    state->heads[head->bucket] = head;
    state->head_count++;
    state->tenant_counts[signal->id]++;
    pthread_rwlock_unlock(&state->lock);
    *out = head;
    return TIDE_OK;
}

enum tide_err tide__state_head_new(struct shard_state *state, const struct tide_signal *signal,
                                   struct tide_slice tenant, struct head **out)
{
    return head_add(state, signal, tenant, state->ref_bases[bucket_of(tenant)], NULL, NULL, out,
                    NULL);
}

enum tide_err tide__state_head_restore(struct shard_state *state, const struct tide_signal *signal,
                                       struct tide_slice tenant, uint32_t ref_base,
                                       struct tide_reader *checkpoint, struct tide_diag *diag)
{
    struct head *head;

    return head_add(state, signal, tenant, ref_base, checkpoint, NULL, &head, diag);
}

enum tide_err tide__state_head_take(struct shard_state *state, const struct head *original,
                                    void *copy)
{
    struct head *head;

    return head_add(state, original->signal, original->tenant, original->ref_base, NULL, copy,
                    &head, NULL);
}

struct tide_head_usage tide__state_head_usage(const struct head *head)
{
    struct tide_head_usage usage = {0};

    head->signal->heads->usage(head->data, &usage);
    return usage;
}

void tide__state_head_invalidate(const struct head *head, int64_t min_ms, int64_t max_ms)
{
    head->signal->heads->invalidate(head->data, min_ms, max_ms);
}

uint32_t tide__state_series(const struct shard_state *state, struct tide_slice tenant,
                            struct tide_label label)
{
    uint32_t count = 0;

    for (const struct head *head = state->heads[bucket_of(tenant)]; head != NULL; head = head->next)
        if (head->signal->series != NULL && tide_slice_eq(head->tenant, tenant))
            count += head->signal->series->count_series(head->data, label);
    return count;
}

/* ---- Heads that have nothing left ---- */

/* A tenant gets at most one warning in this time, whatever the number of its shards. */
#define WARNING_INTERVAL_MS 600000

static void mark_heads_with_blocks(struct shard_state *state)
{
    struct head *last = NULL; /* The blocks of a tenant follow each other. */

    TIDE__EACH_HEAD (head, state)
        head->has_blocks = false;
    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *block = tide__catalog_at(&state->blocks, i);

        if (last == NULL || last->signal->id != block->signal ||
            !tide_slice_eq(last->tenant, block->tenant))
            last = tide__state_head_find(state, block->signal, block->tenant);
        if (last != NULL)
            last->has_blocks = true;
    }
}

void tide__state_head_remove(struct shard_state *state, struct head *head)
{
    struct head **link = &state->heads[head->bucket];

    TIDE_ASSERT(state->tenant_counts[head->signal->id] > 0);
    while (*link != head)
        link = &(*link)->next;
    pthread_rwlock_wrlock(&state->lock);
    *link = head->next;
    state->head_count--;
    state->tenant_counts[head->signal->id]--;
    atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    pthread_rwlock_unlock(&state->lock);
    tide__state_head_unref(head);
}

/* Warns if a head that is removed has exemplars. The caller knows that it has never had a series,
 * so they are not those of deleted or expired ones. */
static void warn_of_exemplars(const struct head *head)
{
    static struct tide_log_limits warnings;

    if (!head->signal->heads->is_empty(head->data, false, true) &&
        tide_log_is_due_for(&warnings, head->tenant, WARNING_INTERVAL_MS))
        tide_log(
            TIDE_LOG_WARN, "ingester",
            "dropped exemplars that have come without samples; send a sample of their series first",
            "tenant=%.*s", TIDE_SLICE_ARGS(head->tenant));
}

void tide__state_prune(struct shard_state *state)
{
    const bool keeps_exemplars = !state->settings.prunes_exemplars;
    bool keeps_metadata[TIDE_SIGNALS];

    /* One shard stores the metadata of a metric, although all its samples may be in others. So
     * metadata keeps a head alive, unless the shard is running out of room for tenants. */
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        keeps_metadata[i] = state->tenant_counts[i] <= state->settings.tenants_max / 2;
    mark_heads_with_blocks(state);
    for (struct head *head = tide__state_head_next(state, NULL), *next; head != NULL; head = next) {
        uint32_t refs;

        next = tide__state_head_next(state, head);
        if (head->has_blocks || !head->signal->heads->is_empty(
                                    head->data, keeps_metadata[head->signal->id], keeps_exemplars))
            continue;
        refs = tide__state_head_usage(head).refs;
        if (refs > TIDE__REF_BASE_MAX - head->ref_base)
            continue;
        if (head->ref_base + refs > state->ref_bases[head->bucket]) {
            TIDE_CODE_PROBE("references: a removed head raises the base of references");
            state->ref_bases[head->bucket] = head->ref_base + refs;
        }
        if (refs == 0)
            warn_of_exemplars(head);
        tide__state_head_remove(state, head);
    }
}

/* ---- Recovery ---- */

/* How many series of one tenant the survivor of a quorum loss may have missed. */
#define MISSED_REFS_MAX (INT64_C(1) << 26)

void tide__state_invalidate_refs(struct shard_state *state)
{
    int64_t end = 0;
    uint32_t base;

    for (size_t i = 0; i < TIDE__HEAD_BUCKETS; i++)
        end = tide_max_i64(end, state->ref_bases[i]);
    TIDE__EACH_HEAD (head, state)
        end = tide_max_i64(end, (int64_t)head->ref_base + tide__state_head_usage(head).refs);
    /* It wraps after a billion references or 16 recoveries. Clients have replaced those since. */
    base = (uint32_t)((end + MISSED_REFS_MAX) % TIDE__REF_BASE_MAX);
    for (size_t i = 0; i < TIDE__HEAD_BUCKETS; i++)
        state->ref_bases[i] = base;
    TIDE__EACH_HEAD (head, state) {
        head->ref_base = base;
        if (head->signal->references != NULL)
            head->signal->references->set_ref_base(head->data, base);
    }
}
