#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* An index that is woken repeatedly stays awake for this many pushes without use. */
#define PATIENCE_MAX 64u

/* Makes the index from its bytes. If there is no memory, it waits. */
static struct tide_index *make(const struct tide_head *head)
{
    const struct tide__index_bytes *bytes = head->hibernation.bytes;
    struct tide_reader reader = {.rest = {bytes->data, bytes->len}};
    struct tide_index *index = NULL;
    const bool insisted = tide_mem_nofail(true);
    const enum tide_err err = tide_index_restore(&reader, TIDE_INDEX_REF_MAX, &index, NULL);

    (void)tide_mem_nofail(insisted);
    TIDE_ASSERT(err == TIDE_OK);
    return index;
}

struct tide_index *tide__index_wake(struct tide_head *head)
{
    struct tide_index *index = make(head), *other = NULL;

    /* Several readers may do this at once; all use the index of the first. */
    if (atomic_compare_exchange_strong(&head->index, &other, index)) {
        TIDE_CODE_PROBE("head: a hibernating index is woken");
        return index;
    }
    tide_index_unref(index);
    return other;
}

struct tide_index *tide__index_hold(struct tide_head *head)
{
    struct tide_index *index = atomic_load_explicit(&head->index, memory_order_acquire);
    const bool again = atomic_load_explicit(&head->hibernation.used, memory_order_relaxed);

    if (!again)
        atomic_store_explicit(&head->hibernation.used, true, memory_order_relaxed);
    if (index != NULL)
        return tide_index_ref(index);
    return again ? tide_index_ref(tide__index_wake(head)) : make(head);
}

bool tide__index_is_small(const struct tide_index *index)
{
    return tide_index_series_count(index) <= tide_knobs.head_hibernation_series_max &&
           tide_index_ref_count(index) <= TIDE__HIBERNATION_REFS_MAX &&
           tide_index_bytes(index) <= TIDE__HIBERNATION_BYTES_MAX;
}

enum tide_err tide__index_hibernate(struct tide_head *head)
{
    struct tide_index *index = atomic_load(&head->index);
    struct tide__index_bytes *bytes = head->hibernation.bytes;
    struct tide_buf buf = {0};
    enum tide_err err = TIDE_OK;

    if (bytes == NULL) {
        err = tide_index_write(index, &buf);
        if (err == TIDE_OK)
            bytes = tide_mem_alloc(sizeof(*bytes) + buf.len);
        if (bytes != NULL) {
            *bytes = (struct tide__index_bytes){.series_count = tide_index_series_count(index),
                                                .ref_count = tide_index_ref_count(index),
                                                .len = buf.len};
            memcpy(bytes->data, buf.ptr, buf.len);
        }
        tide_buf_deinit(&buf);
    }
    if (bytes == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__head_lock_write(head);
    head->hibernation.bytes = bytes;
    atomic_store(&head->index, NULL);
    tide__head_unlock(head);
    tide_index_unref(index); /* Readers that use it keep it until they are done. */
    return TIDE_OK;
}

/* Decides how long a woken index stays awake without use: not at all if it is used rarely,
 * otherwise twice as long as before. So an index that is used all the time soon stays awake. */
static void count_wakeup(struct tide__hibernation *state)
{
    if (state->calls >= tide_knobs.head_hibernation_rare_pushes)
        state->patience = 0;
    else if (state->patience < PATIENCE_MAX)
        state->patience = (uint16_t)(state->patience == 0 ? 1 : state->patience * 2);
}

void tide_head_hibernate(struct tide_head *head)
{
    const struct tide_index *index = atomic_load(&head->index);
    struct tide__hibernation *state = &head->hibernation;
    const bool used = atomic_load_explicit(&state->used, memory_order_relaxed);

    if (used)
        atomic_store_explicit(&state->used, false, memory_order_relaxed);
    if (index != NULL && used) {
        if (state->hibernated)
            count_wakeup(state);
        state->hibernated = false;
        state->calls = 0;
    } else if (state->calls < UINT16_MAX) {
        state->calls++;
    }
    if (index == NULL || state->calls < state->patience || !tide__index_is_small(index) ||
        !tide_index_is_compact(index))
        return;
    /* If there is no memory for the bytes, the next call tries again. */
    if (tide__index_hibernate(head) == TIDE_OK && !state->hibernated) {
        state->hibernated = true;
        state->calls = 0;
    }
}

void tide__index_changed(struct tide_head *head)
{
    tide_mem_free(head->hibernation.bytes);
    head->hibernation.bytes = NULL;
}

void tide__index_replace(struct tide_head *head, struct tide_index *index)
{
    struct tide_index *old;

    tide__head_lock_write(head);
    old = atomic_exchange(&head->index, index);
    tide__index_changed(head);
    tide__head_unlock(head);
    tide_index_unref(old);
}

void tide__index_remove(struct tide_head *head, const uint32_t *refs, size_t count)
{
    if (count == 0)
        return;
    tide_index_remove(tide__head_index(head), refs, count);
    tide__index_changed(head);
}

uint32_t tide__index_series(const struct tide_head *head)
{
    const struct tide_index *index = atomic_load(&head->index);

    return index != NULL ? tide_index_series_count(index) : head->hibernation.bytes->series_count;
}

uint32_t tide__index_refs(const struct tide_head *head)
{
    const struct tide_index *index = atomic_load(&head->index);

    return index != NULL ? tide_index_ref_count(index) : head->hibernation.bytes->ref_count;
}
