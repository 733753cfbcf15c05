/* Checks that the state of a shard depends on its log alone: State Machine Safety in Ongaro's
 * "Consensus: bridging theory and practice", figure 3.2. The images call all functions but the
 * first, from image/replica_observer.c. None of them waits. */
#ifndef SIM_REPLICAS_H
#define SIM_REPLICAS_H

#include "os/os.h"

#define REPLICAS_SHARDS_MAX 64

/* Turns the checks on. They take memory of the processes, so scenarios about memory have none. */
void replicas_begin_checks(void);

struct sim_log_item {
    uint32_t shard;
    uint32_t place; /* So many items of its entry come before it. */
    uint64_t index, hash;
    bool is_command; /* Otherwise it is a push. */
    bool is_seal;
};

enum digest_part {
    DIGEST_CONTENT, /* What `tidemark cluster digest` compares. */
    DIGEST_MARKS,
    DIGEST_UPLOADS,
    DIGEST_UPTIMES,
    DIGEST_MANIFESTS,
    /* The records for the WAL archive, and the tombstones that they need. A replica drops records
     * when it has no room for them, so only a checkpoint must keep this part. */
    DIGEST_ARCHIVE,
    DIGEST_PARTS
};
/* Hashes of the state of a shard. They are apart so that a failure can say which differs. */
struct sim_digest {
    uint64_t parts[DIGEST_PARTS];
};

/* Returns whether the state after an item is compared. All replicas get the same answer. */
bool replicas_wants_digest(const struct sim_log_item *item);
/* Fails the run if any process had another digest after this item. */
void replicas_compare(const struct sim_log_item *item, struct sim_digest digest);

/* Returns whether a checkpoint is tried after an item. is_sealed: a flush is under way. */
bool replicas_wants_checkpoint(const struct sim_log_item *item, bool is_sealed);
/* Fails the run if the digests before and after a checkpoint differ. */
void replicas_compare_restored(uint32_t shard, uint64_t index, struct sim_digest before,
                               struct sim_digest after);
/* Returns whether a follower goes on with the state that it has restored. */
bool replicas_wants_restored_state(void);

/* Notes that the running machine has the first state of a shard on its disk. */
void replicas_note_durable(uint32_t shard);
/* Fails the run unless a quorum has had that of a child, whose parent has just taken a checkpoint
 * from after the split (docs/design/cluster.md). */
void replicas_check_child(uint32_t parent, uint32_t child);

#endif
