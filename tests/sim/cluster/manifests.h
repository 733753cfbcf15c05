/* What the newest manifest of each shard in each bucket says. This reads the objects by
 * docs/format/manifest.md, and shares only the parser of Protocol Buffers with the program. */
#ifndef SIM_MANIFESTS_H
#define SIM_MANIFESTS_H

#include "os/os.h"

#include "tide/base/map.h"

#define KEY_BYTES 512
#define MANIFEST_SHARDS_MAX 64

/* These are the states of history.Block, and a last one for a block that nothing lists. */
enum block_state { BLOCK_LIVE, BLOCK_RESTORABLE, BLOCK_FINAL, BLOCK_DELETED, BLOCK_UNLISTED };

struct listed_block {
    struct tide_map_node node; /* Its key is the name, which may be that of a link. */
    enum block_state state;
    uint64_t index;
    char key[KEY_BYTES]; /* Its object has this key. */
};

struct manifest_id {
    unsigned shard;
    uint64_t number, chain;
};

struct newest_manifest {
    struct manifest_id id; /* The number is 0 if the shard has none. */
    uint64_t snapshot_number;
    struct tide_map live, marked;         /* struct listed_block */
    uint64_t range_hash, tombstones_hash; /* These are parts of its fingerprint. */
    bool is_child[MANIFEST_SHARDS_MAX];   /* By shard: a split has given it keys of this one. */
};
extern struct newest_manifest newest_manifests[MANIFEST_SHARDS_MAX];

/* Returns whether a key is that of a manifest, and then gets its id. */
bool manifests_parse_key(const char *key, struct manifest_id *out);
/* Takes note of a manifest that was written, and returns whether it has become the newest. Fails
 * the run if a part of its chain is missing. */
bool manifests_note(struct manifest_id id);
/* Returns the fingerprint of the catalog that a manifest describes: see catalogs.h. */
uint64_t manifests_fingerprint(struct newest_manifest *newest);
/* Returns the lowest state in which the newest manifests list the object of a block. */
enum block_state manifests_state_of(const char *key);
/* Prints all live blocks, which helps to explain a failure. */
void manifests_print(void);

#endif
