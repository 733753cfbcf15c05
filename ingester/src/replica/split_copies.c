/* Copies the large heads of a shard while its split is planned, and keeps the copies up to date. So
 * the pause of the split has only the small heads to copy, and the last pushes to add.
 *
 * Each replica does this on its own, and nothing depends on it: the split copies any head that has
 * no usable copies, with the same result. */
#include "replica_state_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

static void head_copies_deinit(struct head_copies *one)
{
    for (size_t i = 0; i < 2; i++)
        if (one->halves[i] != NULL)
            one->head->signal->split_copies->copy_free(one->halves[i]);
    one->head->is_copied = false;
    tide__state_head_unref(one->head);
}

void tide__split_copies_clear(struct split_copies *copies)
{
    for (size_t i = 0; i < copies->count; i++)
        head_copies_deinit(&copies->list[i]);
    tide_mem_free(copies->list);
    if (copies->state != NULL)
        atomic_store_explicit(&copies->state->is_copied_ahead, false, memory_order_relaxed);
    tide__state_unref(copies->state);
    *copies = (struct split_copies){0};
}

/* ---- Copying ---- */

static bool has_copies(const struct split_copies *copies, const struct head *head)
{
    for (size_t i = 0; i < copies->count; i++)
        if (copies->list[i].head == head)
            return true;
    return false;
}

/* Returns TIDE_END if the head is small. */
static enum tide_err copy_half(struct split_copies *copies, struct tide_shard *shard,
                               struct head_copies *one, bool upper, struct tide_diag *diag)
{
    const struct tide_shard_range range = tide__split_range(copies->state, copies->position, upper);
    struct applier_use use = {.shard = shard,
                              .state = copies->state,
                              .worker = shard->ingester->replicas->splits.splitter,
                              .needs_freeze = true};
    char path[4096];
    const struct tide_copy_request request = {
        .keys = tide_shard_range_keys(&range, tide_tenant_hash(one->head->tenant)),
        .path = path,
        .applier = {&use, tide__applier_call}};
    enum tide_err err;

    if (tide_keys_count(request.keys) == 0)
        return TIDE_OK;
    tide__shard_path(shard, TIDE__FETCHED_PREFIX "copy", path, sizeof(path));
    pthread_mutex_lock(&shard->freeze_lock);
    err = one->head->signal->split_copies->copy_new(one->head->data, &request, &one->halves[upper],
                                                    diag);
    pthread_mutex_unlock(&shard->freeze_lock);
    return err;
}

static enum tide_err copy_head(struct split_copies *copies, struct tide_shard *shard,
                               struct head *head, struct tide_diag *diag)
{
    struct head_copies one = {.head = tide__state_head_ref(head)};
    enum tide_err err = tide_mem_grow((void **)&copies->list, &copies->capacity, copies->count + 1,
                                      sizeof(*copies->list));

    if (err == TIDE_OK)
        err = copy_half(copies, shard, &one, false, diag);
    if (err == TIDE_OK)
        err = copy_half(copies, shard, &one, true, diag);
    if (err == TIDE_OK) {
        TIDE_CODE_PROBE("split: a head is copied ahead");
        copies->list[copies->count++] = one;
    } else {
        head_copies_deinit(&one);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

static bool lacks_copies(const void *copies, const struct head *head)
{
    return head->signal->split_copies != NULL && !has_copies(copies, head);
}

/* Copies the large heads that have no copies. */
static enum tide_err copy_heads(struct split_copies *copies, struct tide_shard *shard,
                                struct tide_diag *diag)
{
    struct shard_state *state = copies->state;
    struct head_list list;
    enum tide_err err = tide__state_list_heads(state, lacks_copies, copies, &list);

    /* Once the shard is paused, the split copies the rest sooner, on two threads. */
    for (size_t i = 0; err == TIDE_OK && i < list.count && !tide__state_is_retired(state); i++)
        err = copy_head(copies, shard, list.heads[i], diag);
    tide__head_list_deinit(&list);
    return err;
}

static void copy_round(struct split_copies *copies, struct tide_shard *shard)
{
    struct tide_memory_consumer memory;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    /* This does not wait, because there was room before the first round. */
    atomic_store_explicit(&copies->state->is_copied_ahead, true, memory_order_relaxed);
    tide_memory_consumer_begin(&memory, TIDE_MEMORY_FLUSH, NULL);
    tide_memory_reserve_wait(&memory, tide__split_memory_bytes(copies->state), 0, NULL);
    err = copy_heads(copies, shard, &diag);
    tide_memory_consumer_end(&memory);
    copies->rounds++;
    copies->is_complete = err == TIDE_OK;
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to copy a head ahead of a split; the split may pause its shard for longer",
                 "shard=%u error=%s", shard->id,
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* ---- Updating ---- */

static bool update_head(const struct split_copies *copies, const struct head_copies *one)
{
    const struct head *head = one->head;
    struct head *current = tide__state_head_use(copies->state, head->signal->id, head->tenant);
    bool is_usable = current == head;

    tide__state_head_unref(current);
    for (size_t i = 0; is_usable && i < 2; i++)
        is_usable = one->halves[i] == NULL ||
                    head->signal->split_copies->copy_update(one->halves[i]) == TIDE_OK;
    return is_usable;
}

/* Updates all copies, and drops those that have become useless. */
static void update_all(struct split_copies *copies)
{
    size_t kept = 0;

    for (size_t i = 0; i < copies->count; i++) {
        if (update_head(copies, &copies->list[i])) {
            copies->list[kept++] = copies->list[i];
        } else {
            TIDE_CODE_PROBE("split: a copy becomes useless");
            head_copies_deinit(&copies->list[i]);
            copies->is_complete = false;
        }
    }
    copies->count = kept;
}

bool tide__split_copies_keep(struct split_copies *copies, struct tide_shard *shard,
                             uint64_t position)
{
    struct shard_state *state = tide__shard_state(shard);
    const bool is_within = position > state->range.first && position <= state->range.last;

    if (copies->state != state || copies->position != position) {
        tide__split_copies_clear(copies);
        copies->state = tide__state_ref(state);
        copies->position = position;
    }
    tide__state_unref(state);
    /* This replica has not applied an earlier split yet, or has applied this one. */
    if (!is_within)
        return true;
    /* Without room this replica copies nothing, and its reports cancel the split. */
    if (copies->rounds == 0 &&
        tide__memory(shard->ingester).write_room_bytes < tide__split_memory_bytes(copies->state))
        return true;
    if (!copies->is_complete && copies->rounds < tide_knobs.split_copy_rounds_max &&
        !copies->state->is_vacuuming)
        copy_round(copies, shard);
    update_all(copies);
    return copies->is_complete || copies->rounds == tide_knobs.split_copy_rounds_max;
}

/* ---- The split ---- */

uint64_t tide__split_copies_finish(struct split_copies *copies, struct shard_state *whole)
{
    uint64_t bytes = 0;

    if (copies->state != whole || copies->position != whole->split_position) {
        TIDE_CODE_PROBE("split: no copies fit the split");
        tide__split_copies_clear(copies);
    }
    update_all(copies);
    for (size_t i = 0; i < copies->count; i++) {
        copies->list[i].head->is_copied = true;
        bytes += tide__state_head_usage(copies->list[i].head).bytes;
    }
    return bytes;
}

enum tide_err tide__split_copies_take(const struct split_copies *copies, bool upper,
                                      struct shard_state *half)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < copies->count; i++) {
        const struct head *original = copies->list[i].head;

        if (copies->list[i].halves[upper] == NULL)
            continue;
        TIDE_CODE_PROBE("split: a half takes a copy");
        err = tide__state_head_take(half, original, copies->list[i].halves[upper]);
        if (err == TIDE_OK)
            err = tide__owners_attach(half, original->signal->id, original->tenant);
    }
    return err;
}
