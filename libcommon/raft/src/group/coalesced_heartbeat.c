#include "coalesced_heartbeat_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* Digests this close in time count as simultaneous. Less than the time between two of them. */
#define MOMENT_MS 50

void tide__pulses_deinit(struct tide__pulses *pulses)
{
    tide_mem_free(pulses->list);
    pulses->list = NULL;
    pulses->count = pulses->capacity = 0;
}

struct tide__pulse *tide__pulse_of(const struct tide__pulses *pulses, uint32_t node)
{
    for (size_t i = 0; i < pulses->count; i++)
        if (pulses->list[i].node == node)
            return &pulses->list[i];
    return NULL;
}

/* Call this before the digest changes. */
static void change_begin(struct tide__pulse *pulse, uint64_t now_ms)
{
    if (now_ms - pulse->changed_ms < MOMENT_MS)
        return;
    pulse->before = pulse->digest;
    pulse->changed_ms = now_ms;
}

static enum tide_err count_in(struct tide__pulses *pulses, uint32_t node, uint64_t key,
                              uint64_t now_ms)
{
    struct tide__pulse *pulse = tide__pulse_of(pulses, node);

    if (pulse == NULL) {
        enum tide_err err = tide_mem_grow((void **)&pulses->list, &pulses->capacity,
                                          pulses->count + 1, sizeof(*pulses->list));

        if (err != TIDE_OK)
            return err;
        pulse = &pulses->list[pulses->count++];
        *pulse = (struct tide__pulse){.node = node};
    }
    /* The group has just exchanged messages with this node. */
    if (pulse->count == 0)
        pulse->heard_ms = now_ms;
    change_begin(pulse, now_ms);
    pulse->count++;
    pulse->digest += key;
    if (pulse->digest == pulse->told && now_ms - pulse->told_ms < MOMENT_MS)
        pulse->heard_ms = now_ms;
    return TIDE_OK;
}

static void count_out(struct tide__pulses *pulses, struct tide__resting *resting, uint64_t now_ms)
{
    for (uint32_t i = 0; i < resting->node_count; i++) {
        struct tide__pulse *pulse = tide__pulse_of(pulses, resting->nodes[i]);

        change_begin(pulse, now_ms);
        pulse->count--;
        pulse->digest -= resting->key;
    }
    *resting = (struct tide__resting){.key = 0};
}

static uint64_t key_of(uint32_t id, const struct tide__group_status *status)
{
    const uint64_t parts[] = {id, status->term, status->last_index};
    const uint64_t key = tide_hash64((struct tide_slice){(const uint8_t *)parts, sizeof(parts)}, 0);

    return key != 0 ? key : 1;
}

bool tide__pulses_update(struct tide__pulses *pulses, uint32_t id, const struct tide__group *group,
                         struct tide__resting *resting, uint64_t now_ms)
{
    struct tide__group_status status = {.rests = false};
    struct tide__members members;
    uint64_t key = 0;

    if (group != NULL)
        tide__group_status(group, &status);
    if (status.rests)
        key = key_of(id, &status);
    if (key == resting->key)
        return false;
    count_out(pulses, resting, now_ms);
    if (key == 0)
        return true;
    resting->key = key;
    resting->leads = status.state == TIDE__LEADER;
    tide__group_members(group, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const uint64_t replica = members.list[i].id;
        const uint32_t node = (uint32_t)(replica >> pulses->replica_bits);

        if (resting->leads ? replica == status.leader : replica != status.leader)
            continue;
        if (count_in(pulses, node, key, now_ms) == TIDE_OK)
            resting->nodes[resting->node_count++] = node;
    }
    return true;
}

void tide__pulses_take(struct tide__pulses *pulses, uint32_t node, uint64_t digest, uint64_t now_ms,
                       bool is_new)
{
    struct tide__pulse *pulse = tide__pulse_of(pulses, node);

    if (pulse == NULL)
        return;
    pulse->told = digest;
    pulse->told_ms = now_ms;
    if (pulse->digest == digest ||
        (pulse->before == digest && now_ms - pulse->changed_ms < MOMENT_MS))
        pulse->heard_ms = now_ms;
    if (pulse->digest == digest && is_new)
        pulse->complete_ms = now_ms;
}

bool tide__pulses_lack(const struct tide__pulses *pulses, uint64_t now_ms, uint64_t silence_ms)
{
    for (size_t i = 0; i < pulses->count; i++)
        if (pulses->list[i].count > 0 && now_ms >= pulses->list[i].heard_ms + silence_ms)
            return true;
    return false;
}

bool tide__pulses_are_still(const struct tide__pulses *pulses, uint64_t now_ms,
                            uint64_t election_timeout_ms)
{
    for (size_t i = 0; i < pulses->count; i++)
        if (now_ms < pulses->list[i].changed_ms + election_timeout_ms)
            return false;
    return !tide__pulses_lack(pulses, now_ms, election_timeout_ms / 4);
}

uint64_t tide__pulses_heard(const struct tide__pulses *pulses, uint64_t replica)
{
    const struct tide__pulse *pulse =
        tide__pulse_of(pulses, (uint32_t)(replica >> pulses->replica_bits));

    return pulse == NULL ? 0 : pulse->heard_ms;
}
