/* An object store without a server. inventory.c reads what it has, plan.c decides what each shard
 * should list, apply.c stores that, and commands.c reports it. */
#ifndef TIDE_INGESTER_OFFLINE_OFFLINE_PRIVATE_H
#define TIDE_INGESTER_OFFLINE_OFFLINE_PRIVATE_H

#include "archive/archive_private.h"

#include "tide/ingester/offline.h"
#include "tide/object/claim.h"
#include "tide/signal/block_ops.h"

enum object_health {
    OBJECT_UNREAD,
    OBJECT_INTACT,
    OBJECT_DAMAGED,
    OBJECT_FOREIGN /* It is an intact block, but its series were hashed with another seed. */
};

/* The object of a block. */
struct stored_block {
    struct tide_map_node node; /* The key is the name. */
    const char *name;
    uint64_t bytes;
    int64_t modified_ms;
    enum object_health health;
    bool is_listed;                /* Some shard has it, live or marked. */
    struct tide_block_entry entry; /* From the block itself, after tide__inventory_inspect(). */
    bool has_entry;
    bool is_wanted;     /* Some shard may be lacking it. */
    bool needs_rewrite; /* It fits no shard as it is. */
};

struct inventory_shard {
    struct tide_manifest_list manifests;     /* Borrows from that of the inventory. */
    const History__Description *description; /* NULL: no snapshot of the shard can be read. */
    struct history base; /* What its readable manifests, or those of an ancestor, say. */
    bool has_base;
    bool is_damaged;      /* The base may lack changes. */
    struct history added; /* The unreferenced blocks that belong to it. */
    struct merge plan;    /* plan.merged is what it should have. */
};

struct inventory {
    const struct tide_offline_options *options;
    struct tide_arena *arena;
    struct tide_objects *objects; /* Reads any block by its name. */
    struct tide_objects *store;   /* It has the manifests. */
    bool holds_backups;
    bool is_of_ingester; /* That store is the folder of one ingester of a cluster. */

    struct tide_map blocks; /* struct stored_block */
    struct tide_manifest_list manifests;
    struct tide_writer_status writer;
    struct tide_objects_claim claim; /* The store ID is 0 if the store has no identity. */
    uint32_t format_level;           /* The highest one of the snapshots. 0: there are none. */

    bool has_description; /* Without one, the seed and the routing are new. */
    uint64_t identity_seed;
    struct tide_split_table *splits;
    struct tide_routing routing;
    struct inventory_shard *shards; /* TIDE_SHARDS_MAX of them. */

    bool spares_recent; /* Blocks that a running writer may be about to list do not count. */
    size_t damage_count;
};

/* ---- inventory.c ---- */

/* Opens and lists the stores, and reads the manifests. Reports what is wrong with those. Call
 * tide__inventory_close() also after an error. Errors with diag: see tide/ingester/offline.h. */
TIDE_CHECK_RESULT enum tide_err tide__inventory_open(const struct tide_offline_options *options,
                                                     struct inventory *out, struct tide_diag *diag);
void tide__inventory_close(struct inventory *inventory);
/* Reports one line about something that a repair would change. */
void tide__inventory_damage(struct inventory *inventory, const char *format, ...) TIDE_PRINTF(2, 3);
/* Returns the object that a catalog means by a name, or NULL. */
struct stored_block *tide__inventory_block(const struct inventory *inventory,
                                           struct tide_slice name);
/* Reads a whole block, and sets its health and entry. Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__inventory_inspect(struct inventory *inventory,
                                                        struct stored_block *block,
                                                        struct tide_diag *diag);

/* ---- earlier_manifests.c ---- */

/* Reports the manifests before the newest chains that are missing or damaged. They are no faults.
 * Errors with diag: TIDE_ERR_NO_MEMORY; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__earlier_manifests_check(const struct inventory *inventory,
                                                              struct tide_diag *diag);

/* ---- plan.c ---- */

/* Verifies the blocks, reports those that are missing, damaged or unreferenced, and sets the plan
 * of each shard. Changes nothing in the stores. Errors with diag: see tide/ingester/offline.h. */
TIDE_CHECK_RESULT enum tide_err tide__plan_make(struct inventory *inventory,
                                                struct tide_diag *diag);

/* ---- archive_report.c. Errors with diag: those of the store. ---- */

/* Prints the size of the WAL archive, and up to which time it recovers, if there is one. */
TIDE_CHECK_RESULT enum tide_err tide__archive_show(const struct inventory *inventory,
                                                   struct tide_diag *diag);
/* Reads the segments that a replay would need, and prints and counts those that are lost. */
TIDE_CHECK_RESULT enum tide_err tide__archive_check(const struct inventory *inventory,
                                                    size_t *fault_count, struct tide_diag *diag);

/* ---- apply.c ---- */

/* Fences the writer, and stores the plans. Errors with diag: TIDE_ERR_CONFLICT, the writer has
 * changed the store since the inventory was taken; TIDE_ERR_LIMIT; those of the store and of files.
 */
TIDE_CHECK_RESULT enum tide_err tide__plan_apply(struct inventory *inventory,
                                                 struct tide_diag *diag);

#endif
