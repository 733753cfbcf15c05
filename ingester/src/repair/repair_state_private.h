/* The state of repair/, and what its files call of each other. No other folder includes this. */
#ifndef TIDE_INGESTER_REPAIR_REPAIR_STATE_PRIVATE_H
#define TIDE_INGESTER_REPAIR_REPAIR_STATE_PRIVATE_H

#include "repair_private.h"

/* A block that should be on this node, but is missing or corrupted. */
struct repair_task {
    struct tide_slice name; /* Points into the names of its shard. NUL-terminated. */
    uint64_t bytes;
    int64_t newest_ms; /* Time of its newest sample. */
    int64_t retry_ms;  /* Not copied before this time, by tide_clock_mono_ms(). */
    int64_t due_ms;    /* From this time on, the replica is incomplete without it. */
    uint32_t failures; /* Consecutive. */
    bool restorable;   /* It is marked. No query reads it, so the replica is complete without it. */
    bool shared;       /* It has data of other shards, too. */
    bool damaged;      /* The folder has it, and it is corrupted. */
    bool unreachable;  /* The replicas that respond lack it, too, but some node is silent. */
    bool lost;         /* No node has a good copy. */
};

/* The blocks of one shard that need repair. */
struct repair_list {
    int64_t compare_ms; /* When to compare the shard with the folder, by tide_clock_mono_ms(); 0:
                           nothing has changed. */
    struct repair_task *list; /* By rising name. */
    size_t count;
    struct tide_arena *names;
    int64_t rewrite_ms; /* Until this time, shared blocks wait to be rewritten instead of copied. */
};

/* Blocks on the disk, in any order. */
struct files {
    struct tide_arena *names;
    struct file {
        const char *name;
        uint64_t bytes;
        uint32_t shard;
    } * list;
    size_t count, capacity;
};

/* How fast blocks were copied lately. */
struct repair_progress {
    _Atomic uint64_t bytes_per_s; /* 0: none was copied yet. Relaxed. */

    /* For the worker alone. */
    double measured_bytes, measured_ms; /* Sums over the last copies. */
    int64_t next_log_ms;                /* No other estimate is logged before this time. */
};

/* Most names that readers may have reported and that were not checked yet. */
#define SUSPECTS_MAX 64u

struct repair {
    struct tide_ingester *ingester;
    struct tide_objects *folder; /* The blocks of this node. Borrowed. */
    struct tide_worker *worker;
    char copy_path[4200];      /* Where a block is written before it is checked. */
    uint64_t copy_bytes_per_s; /* The rate limit of copies. */
    struct repair_progress progress;

    pthread_mutex_t lock; /* Guards what follows. Also held while a block of a shard that has moved
                             away is removed, and while this node reports its blocks to another:
                             each of two nodes might else remove its copy because of the other. */
    char suspects[SUSPECTS_MAX][TIDE_BLOCK_NAME_BYTES_MAX + 1];
    uint32_t suspect_count;
    bool clearing; /* The blocks of the cluster are elsewhere, so files here may be removed. */

    _Atomic bool stop;   /* Relaxed, like the following. */
    _Atomic bool here;   /* The object store is "cluster". */
    _Atomic bool paused; /* Nothing is compared: blocks are elsewhere, or being migrated. */
    _Atomic bool needed; /* Other nodes may need blocks of this one. */
    _Atomic uint64_t moved_count; /* Blocks that are kept for other nodes. */
    _Atomic uint64_t moved_bytes;

    /* For the worker alone. */
    struct tide_cluster_map *map;              /* The map that was looked at last; NULL: none. */
    int64_t silent_ms[TIDE_CLUSTER_NODES_MAX]; /* By the index of a node in the map: it gets no
                                                  request before this time. */
    struct repair_list *repairs;               /* One for each shard of the map. */
    struct tide_mover mover;                   /* For copying and scrubbing, at different rates. */
    struct dirty_tracker dirty;
    struct files due;       /* Blocks that are to be read next. */
    int64_t due_ms;         /* Wall clock time up to which due was filled. */
    int64_t look_ms;        /* When to list the folder. */
    int64_t compare_all_ms; /* When to compare all shards, even if their lists have not changed. */
    uint64_t idle_check;    /* The last idle check for which everything was compared. */
    int64_t next_log_ms;    /* No other failure of copying is logged before this time. */
};

/* What this folder keeps for each replica. */
struct repair_part {
    /* How much is missing on this node, and how much of that no node has. Relaxed. */
    _Atomic uint64_t missing_blocks, missing_bytes, lost_blocks;
    /* The monotonic times from which on missing blocks make the replica incomplete: those that can
     * be copied, and those that are unreachable. INT64_MAX: there are none. copying_ms is 0 until
     * the first comparison. */
    _Atomic int64_t copying_ms, unreachable_ms;
};

/* ---- find_missing_blocks.c ---- */

void tide__repair_list_clear(struct repair_list *repairs);

/* Forgets the missing blocks of the shards, since their blocks are in another store. */
void tide__repair_forget(struct repair *repair);

/* Compares the shards whose lists have changed. A replica that is behind may still list blocks that
 * are gone, so it waits. */
void tide__repair_compare(struct repair *repair);

/* Notes that the folder has a corrupted block of a shard, so that it is copied again at once. */
void tide__repair_corrupted(struct repair *repair, uint32_t shard, const char *name);
/* Records for the reports an attempt to copy the block at this index in the list of its shard. If
 * the block was copied, or is no longer needed, it is removed from the list. */
void tide__repair_copy_done(struct repair *repair, uint32_t shard, size_t at, bool copied);
/* Returns whether the folder has a file of this name and size. */
bool tide__repair_has(struct tide_objects *folder, const char *name, uint64_t bytes);
/* Returns whether the replica knows which blocks its shard has. */
bool tide__repair_is_current(struct tide_shard *shard);

/* Appends a file. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__files_add(struct files *files, struct tide_slice name,
                                                uint64_t bytes, uint32_t shard);
void tide__files_clear(struct files *files);
/* Returns whether a replica of the shard belongs on this node, or is still open here. */
bool tide__repair_holds(const struct repair *repair, uint32_t shard);
/* Returns whether a replica of the shard is on this node and will not leave it. */
bool tide__repair_stays(const struct repair *repair, uint32_t shard);

/* ---- fetch_missing_blocks.c ---- */

/* Copies the next block that needs repair: live ones before restorable ones, corrupted ones first,
 * and then by their newest sample. Returns whether there was one. */
bool tide__repair_copy(struct repair *repair);

/* ---- progress.c ---- */

/* What all replicas of this node lack. */
struct repair_totals {
    uint64_t missing_blocks, missing_bytes, lost_blocks;
    uint64_t remaining_s; /* The time that copying them will take. 0 until a block was copied. */
};
/* Threads: any. */
struct repair_totals tide__repair_totals(const struct repair *repair);
/* Records a copied block for the estimate, and logs that once a minute. */
void tide__repair_note_copied(struct repair *repair, uint64_t bytes, int64_t took_ms);

/* ---- scrub.c ---- */

/* Queues the blocks that have become due for scrubbing since the last call. files has all
 * blocks. */
void tide__scrub_plan(struct repair *repair, const struct files *files);
/* Reads the next block that a reader has found corrupted, or that is due for scrubbing. Returns
 * whether there was one. */
bool tide__scrub_suspect(struct repair *repair);
bool tide__scrub_next(struct repair *repair);

/* ---- handoff.c ---- */

/* Removes those of the files whose shards have no replica here and whose replicas all have them.
 * Returns whether other nodes still need some. */
bool tide__handoff(struct repair *repair, struct files *files);

/* ---- migration_cleanup.c ---- */

/* Removes the blocks that the store in use has, too, and those that their shard has given up.
 * Reports the others. For a cluster that no longer keeps its blocks on the disks of its ingesters.
 * Returns false if it is too early to decide about some. */
bool tide__repair_cleanup(struct repair *repair);
/* Takes back the report, because the folder is in use again. */
void tide__repair_cleanup_reset(void);

#endif
