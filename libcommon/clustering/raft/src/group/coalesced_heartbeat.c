#include "coalesced_heartbeat_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* Digests this close in time count as simultaneous. Less than the time between two of them. */
#define TRANSITION_MS 50

void tide__heartbeats_deinit(struct tide__heartbeats *heartbeats)
{
    tide_mem_free(heartbeats->list);
    heartbeats->list = NULL;
    heartbeats->count = heartbeats->capacity = 0;
}

struct tide__heartbeat *tide__heartbeats_find(const struct tide__heartbeats *heartbeats,
                                              uint32_t node)
{
    for (size_t i = 0; i < heartbeats->count; i++)
        if (heartbeats->list[i].node == node)
            return &heartbeats->list[i];
    return NULL;
}

/* Call this before the digest changes. */
static void change_begin(struct tide__heartbeat *heartbeat, uint64_t now_ms)
{
    if (now_ms - heartbeat->changed_ms < TRANSITION_MS)
        return;
    heartbeat->before = heartbeat->digest;
    heartbeat->changed_ms = now_ms;
}

static enum tide_err count_in(struct tide__heartbeats *heartbeats, uint32_t node, uint64_t key,
                              uint64_t now_ms)
{
    struct tide__heartbeat *heartbeat = tide__heartbeats_find(heartbeats, node);

    if (heartbeat == NULL) {
        enum tide_err err = tide_mem_grow((void **)&heartbeats->list, &heartbeats->capacity,
                                          heartbeats->count + 1, sizeof(*heartbeats->list));

        if (err != TIDE_OK)
            return err;
        heartbeat = &heartbeats->list[heartbeats->count++];
        *heartbeat = (struct tide__heartbeat){.node = node};
    }
    /* The group has just exchanged messages with this node. */
    if (heartbeat->count == 0)
        heartbeat->heard_ms = now_ms;
    change_begin(heartbeat, now_ms);
    heartbeat->count++;
    heartbeat->digest += key;
    if (heartbeat->digest == heartbeat->received && now_ms - heartbeat->received_ms < TRANSITION_MS)
        heartbeat->heard_ms = now_ms;
    return TIDE_OK;
}

static void count_out(struct tide__heartbeats *heartbeats, struct tide__quiescence *quiescence,
                      uint64_t now_ms)
{
    for (uint32_t i = 0; i < quiescence->node_count; i++) {
        struct tide__heartbeat *heartbeat = tide__heartbeats_find(heartbeats, quiescence->nodes[i]);

        change_begin(heartbeat, now_ms);
        heartbeat->count--;
        heartbeat->digest -= quiescence->key;
    }
    *quiescence = (struct tide__quiescence){.key = 0};
}

static uint64_t key_of(uint32_t id, const struct tide__group_status *status)
{
    const uint64_t parts[] = {id, status->term, status->last_index};
    const uint64_t key = tide_hash64((struct tide_slice){(const uint8_t *)parts, sizeof(parts)}, 0);

    return key != 0 ? key : 1;
}

bool tide__heartbeats_update(struct tide__heartbeats *heartbeats, uint32_t id,
                             const struct tide__group *group, struct tide__quiescence *quiescence,
                             uint64_t now_ms)
{
    struct tide__group_status status = {.quiescent = false};
    struct tide__members members;
    uint64_t key = 0;

    if (group != NULL)
        tide__group_status(group, &status);
    if (status.quiescent)
        key = key_of(id, &status);
    if (key == quiescence->key)
        return false;
    count_out(heartbeats, quiescence, now_ms);
    if (key == 0)
        return true;
    quiescence->key = key;
    quiescence->leads = status.state == TIDE__LEADER;
    tide__group_members(group, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const uint64_t replica = members.list[i].id;
        const uint32_t node = (uint32_t)(replica >> heartbeats->replica_bits);

        if (quiescence->leads ? replica == status.leader : replica != status.leader)
            continue;
        if (count_in(heartbeats, node, key, now_ms) == TIDE_OK)
            quiescence->nodes[quiescence->node_count++] = node;
    }
    return true;
}

void tide__heartbeats_receive(struct tide__heartbeats *heartbeats, uint32_t node, uint64_t digest,
                              uint64_t now_ms, bool is_new)
{
    struct tide__heartbeat *heartbeat = tide__heartbeats_find(heartbeats, node);

    if (heartbeat == NULL)
        return;
    heartbeat->received = digest;
    heartbeat->received_ms = now_ms;
    if (heartbeat->digest == digest ||
        (heartbeat->before == digest && now_ms - heartbeat->changed_ms < TRANSITION_MS))
        heartbeat->heard_ms = now_ms;
    if (heartbeat->digest == digest && is_new)
        heartbeat->complete_ms = now_ms;
}

bool tide__heartbeats_missing(const struct tide__heartbeats *heartbeats, uint64_t now_ms,
                              uint64_t silence_ms)
{
    for (size_t i = 0; i < heartbeats->count; i++)
        if (heartbeats->list[i].count > 0 && now_ms >= heartbeats->list[i].heard_ms + silence_ms)
            return true;
    return false;
}

bool tide__heartbeats_are_stable(const struct tide__heartbeats *heartbeats, uint64_t now_ms,
                                 uint64_t election_timeout_ms)
{
    for (size_t i = 0; i < heartbeats->count; i++)
        if (now_ms < heartbeats->list[i].changed_ms + election_timeout_ms)
            return false;
    return !tide__heartbeats_missing(heartbeats, now_ms, election_timeout_ms / 4);
}

uint64_t tide__heartbeats_last_contact(const struct tide__heartbeats *heartbeats, uint64_t replica)
{
    const struct tide__heartbeat *heartbeat =
        tide__heartbeats_find(heartbeats, (uint32_t)(replica >> heartbeats->replica_bits));

    return heartbeat == NULL ? 0 : heartbeat->heard_ms;
}
