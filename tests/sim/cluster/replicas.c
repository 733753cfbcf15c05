#include "replicas.h"

#include "cluster.h"
#include "model.h"
#include "swarm.h"

#include "tide/base/assert.h"
#include "tide/base/map.h"

#include <inttypes.h>

/* A digest reads the whole state. A difference usually lasts, so few of them are enough. */
#define PUSHES_PER_DIGEST 64
#define COMMANDS_PER_DIGEST 16
/* Most fields of a state are in use only after a command, or during a flush. */
#define PUSHES_PER_CHECKPOINT 512
#define COMMANDS_PER_CHECKPOINT 48

struct observation {
    struct tide_map_node node; /* Its key names an item. */
    struct sim_digest digest;
    const struct sim_machine *machine;
    int64_t time_us;
};

static struct tide_map observations;
static bool is_on;
/* For each shard, bit i says whether sim_machines[i] has ever had it on its disk. */
static uint32_t durable_on[REPLICAS_SHARDS_MAX];

void replicas_begin_checks(void)
{
    is_on = true;
}

/* Returns NULL if two digests are equal. */
static const char *differing_part(struct sim_digest a, struct sim_digest b)
{
    static const char *const names[DIGEST_PARTS] = {
        [DIGEST_CONTENT] = "content",          [DIGEST_MARKS] = "marks",
        [DIGEST_UPLOADS] = "uploads",          [DIGEST_UPTIMES] = "uptimes",
        [DIGEST_MANIFESTS] = "last manifests", [DIGEST_ARCHIVE] = "WAL archive"};

    for (enum digest_part part = 0; part < DIGEST_PARTS; part++)
        if (a.parts[part] != b.parts[part])
            return names[part];
    return NULL;
}

/* Other installations have logs and shards of their own. */
static bool is_of_original(void)
{
    return is_on && sim_running_machine()->network == NETWORK_ORIGINAL &&
           sim_running_machine() < GATEWAY;
}

bool replicas_wants_digest(const struct sim_log_item *item)
{
    if (!is_of_original())
        return false;
    /* A flush may wipe out a difference, so each is compared before it begins. */
    return item->is_seal || (item->hash + item->index) %
                                    (item->is_command ? COMMANDS_PER_DIGEST : PUSHES_PER_DIGEST) ==
                                0;
}

void replicas_compare(const struct sim_log_item *item, struct sim_digest digest)
{
    /* After a loss of disks, the log may have an item again at the same index, but another past. */
    const uint64_t fields[] = {(uint64_t)model_loss_count(), item->shard, item->index, item->place,
                               item->hash};
    const struct tide_slice key = {(const uint8_t *)fields, sizeof(fields)};
    struct observation *first = tide_map_get(&observations, key);

    digest.parts[DIGEST_ARCHIVE] = 0;
    if (first == NULL) {
        first = tide_map_add(&observations, key, sizeof(*first));
        TIDE_ASSERT(first != NULL);
        first->digest = digest;
        first->machine = sim_running_machine();
        first->time_us = sim_now();
    } else if (differing_part(first->digest, digest) != NULL) {
        sim_fail("after item %" PRIu32 " of entry %" PRIu64 ", shard %" PRIu32
                 " differs in its %s from what %s had at %.3f",
                 item->place, item->index, item->shard, differing_part(first->digest, digest),
                 first->machine->name, (double)first->time_us / SIM_SECOND);
    }
}

bool replicas_wants_checkpoint(const struct sim_log_item *item, bool is_sealed)
{
    return is_on && sim_one_in(item->is_command || is_sealed ? COMMANDS_PER_CHECKPOINT
                                                             : PUSHES_PER_CHECKPOINT);
}

void replicas_compare_restored(uint32_t shard, uint64_t index, struct sim_digest before,
                               struct sim_digest after)
{
    if (differing_part(before, after) != NULL)
        sim_fail("a checkpoint of shard %" PRIu32 " at entry %" PRIu64 " changes its %s", shard,
                 index, differing_part(before, after));
}

bool replicas_wants_restored_state(void)
{
    /* A state that is replaced often would hide the faults that only an old one has. */
    return swarm_is_on("followers restore checkpoints", 70);
}

void replicas_note_durable(uint32_t shard)
{
    if (is_of_original())
        durable_on[shard] |= 1u << (sim_running_machine() - sim_machines);
}

void replicas_check_child(uint32_t parent, uint32_t child)
{
    /* A recovery or a takeover may make a shard again, with a single replica. */
    if (is_of_original() && model_loss_count() == 0 && __builtin_popcount(durable_on[child]) < 2)
        sim_fail("shard %" PRIu32 " has cut its log before a quorum had its child %" PRIu32, parent,
                 child);
}
