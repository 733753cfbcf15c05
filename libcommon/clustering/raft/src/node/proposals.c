/* The proposals of a group. Waiting ones are packed into entries. Pending entries keep their tokens
 * until they are applied, or until it is clear that this process will not apply them. */
#include "node_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* ---- Pending entries ---- */

void tide__proposals_pop(struct tide_raft_group *group)
{
    tide__payload_unref(group->pending[group->pending_front].payload);
    group->pending_front++;
    if (group->pending_front == group->pending_count)
        group->pending_front = group->pending_count = 0;
}

/* Fails the items of an entry. */
static void items_fail(struct tide_raft_group *group, const struct tide__payload *payload,
                       enum tide_err err)
{
    /* The payload may still be on its way to the disk, so its bytes are freed with the last
     * reference. */
    for (uint32_t i = 0; i < payload->item_count; i++) {
        struct tide__item item = {.token = payload->items[i].token};

        tide__queue_bytes_add(group, -(int64_t)payload->items[i].data.len);
        tide__proposals_failed(group, &item, 1, err);
    }
}

void tide__proposals_fail_first(struct tide_raft_group *group, enum tide_err err)
{
    items_fail(group, group->pending[group->pending_front].payload, err);
    tide__proposals_pop(group);
}

static enum tide_err pending_add(struct tide_raft_group *group, uint64_t index, uint64_t term,
                                 struct tide__payload *payload)
{
    size_t live = group->pending_count - group->pending_front;
    enum tide_err err;

    /* Moves the remaining entries to the front when they are few, which takes linear time
     * overall. */
    if (group->pending_front > 0 && live <= group->pending_count / 2) {
        memmove(group->pending, group->pending + group->pending_front,
                live * sizeof(*group->pending));
        group->pending_front = 0;
        group->pending_count = live;
    }
    err = tide_mem_grow((void **)&group->pending, &group->pending_capacity,
                        group->pending_count + 1, sizeof(*group->pending));
    if (err == TIDE_OK)
        group->pending[group->pending_count++] =
            (struct tide__pending){index, term, tide__payload_ref(payload)};
    return err;
}

bool tide__proposals_arrived(struct tide_raft_group *group, uint64_t index, uint64_t term)
{
    while (group->pending_front < group->pending_count) {
        const struct tide__pending *head = &group->pending[group->pending_front];

        if (head->index > index)
            return false;
        if (head->index == index && head->term == term)
            return true;
        tide__proposals_fail_first(group, TIDE_ERR_UNAVAILABLE);
    }
    return false;
}

void tide__proposals_fail_after(struct tide_raft_group *group, uint64_t after, enum tide_err err)
{
    while (group->pending_front < group->pending_count &&
           group->pending[group->pending_count - 1].index > after) {
        struct tide__payload *payload = group->pending[--group->pending_count].payload;

        items_fail(group, payload, err);
        tide__payload_unref(payload);
    }
}

/* ---- Waiting proposals ---- */

static void waiting_take(struct tide_raft_group *group)
{
    pthread_mutex_lock(&group->lock);
    struct tide__item *items = group->waiting;
    size_t capacity = group->waiting_capacity;

    group->taken_count = group->waiting_count;
    group->waiting = group->taken;
    group->waiting_capacity = group->taken_capacity;
    group->waiting_count = 0;
    pthread_mutex_unlock(&group->lock);
    group->taken = items;
    group->taken_capacity = capacity;
}

void tide__proposals_refuse(struct tide_raft_group *group, enum tide_err err)
{
    waiting_take(group);
    tide__proposals_failed(group, group->taken, group->taken_count, err);
    group->taken_count = 0;
}

/* Packs items, beginning with *next, into one entry. */
static struct tide__payload *pack_entry(struct tide_raft_group *group, size_t *next)
{
    size_t start = *next;
    size_t end = start;
    size_t bytes = 0;
    struct tide__payload *payload;

    while (end < group->taken_count) {
        size_t more = tide__payload_item_bytes(group->taken[end].data.len);

        if (end > start && bytes + more > tide_knobs.raft_entry_bytes_max)
            break;
        bytes += more;
        end++;
    }
    payload = tide__payload_of_items(group->taken + start, (uint32_t)(end - start));
    if (payload == NULL)
        tide__proposals_failed(group, group->taken + start, end - start, TIDE_ERR_NO_MEMORY);
    *next = end;
    return payload;
}

/* Submits payloads. If that fails, their items fail. */
static void submit_some(struct tide_raft_group *group, struct tide__payload **payloads,
                        uint32_t count)
{
    struct tide__payload *kept[TIDE_KNOB_MAX(raft_submit_entries_max)];
    struct tide__group_status status;
    enum tide_err err, failure;
    uint64_t index;

    tide__group_status(group->core, &status);
    failure = status.state == TIDE__LEADER ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_NOT_LEADER;
    for (uint32_t i = 0; i < count; i++)
        kept[i] = tide__payload_ref(payloads[i]);
    err = tide__group_submit(group->core, payloads, count, tide__now_ms(), &index);
    if (err != TIDE_OK)
        for (uint32_t i = 0; i < count; i++)
            tide__payload_unref(payloads[i]);
    for (uint32_t i = 0; i < count; i++) {
        if (err != TIDE_OK || pending_add(group, index + i, status.term, kept[i]) != TIDE_OK)
            items_fail(group, kept[i], err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : failure);
        tide__payload_unref(kept[i]);
    }
}

void tide__proposals_submit(struct tide_raft_group *group)
{
    size_t next = 0;

    waiting_take(group);
    while (next < group->taken_count && group->core != NULL) {
        struct tide__payload *payloads[TIDE_KNOB_MAX(raft_submit_entries_max)];
        uint32_t count = 0;

        while (next < group->taken_count && count < tide_knobs.raft_submit_entries_max) {
            payloads[count] = pack_entry(group, &next);
            if (payloads[count] != NULL)
                count++;
        }
        if (count > 0)
            submit_some(group, payloads, count);
        tide__replica_after_step(group);
    }
    if (next < group->taken_count) {
        enum tide_err err = tide__node_write_err(group->node);

        tide__proposals_failed(group, group->taken + next, group->taken_count - next,
                               err == TIDE_OK ? TIDE_ERR_UNAVAILABLE : err);
    }
    group->taken_count = 0;
    if (group->taken_capacity > tide_knobs.raft_kept_proposals_max) {
        tide_mem_free(group->taken);
        group->taken = NULL;
        group->taken_capacity = 0;
    }
}
