/* The objects that hold manifests: their names, their encoding, and chains of them. A manifest says
 * what a shard has in a store. The format is in docs/format/manifest.md. Threads: any. */
#ifndef TIDE_MANIFEST_MANIFEST_H
#define TIDE_MANIFEST_MANIFEST_H

#include "tide/object/object.h"

struct tide_arena;
struct History__Description; /* Both are in proto/history.proto. */
struct History__Manifest;

/* The manifests of a shard are in the folder with its number below this one. */
#define TIDE_MANIFEST_PREFIX "store/manifests/"

struct tide_manifest_id {
    uint64_t number; /* From 1. 0: there is no manifest. */
    uint64_t chain;
};

struct tide_manifest_object {
    uint32_t shard;
    struct tide_manifest_id id;
    bool is_snapshot;
};

#define TIDE_MANIFEST_NAME_BYTES 96u
/* Writes the name of a manifest's object, and returns `out`. */
const char *tide_manifest_name(const struct tide_manifest_object *object,
                               char out[TIDE_MANIFEST_NAME_BYTES]);
/* Reads such a name. Returns false if it is not exactly that of a manifest. */
bool tide_manifest_parse_name(const char *name, struct tide_manifest_object *out);

/* The manifests in a store, by rising shard, number and chain. All zeros is an empty list. */
struct tide_manifest_list {
    struct tide_manifest_object *list;
    size_t count, capacity;
};
#define TIDE_MANIFEST_ALL_SHARDS UINT32_MAX
/* Lists the manifests of one shard, or of all. Free out->list also after an error. Errors with
 * diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_manifests_list(struct tide_objects *store, uint32_t shard,
                                                    struct tide_manifest_list *out,
                                                    struct tide_diag *diag);
/* Orders manifests by number, and those with the same number by chain. Returns <0, 0 or >0. */
int tide_manifest_id_compare(struct tide_manifest_id a, struct tide_manifest_id b);
/* Returns the snapshot with which the chain of a listed manifest begins. Returns NULL if the list
 * lacks that, or a delta in between. */
const struct tide_manifest_object *
tide_manifests_find_snapshot(const struct tide_manifest_list *manifests,
                             const struct tide_manifest_object *last);

/* Appends the object with a manifest. */
void tide_manifest_encode(const struct History__Manifest *manifest, struct tide_buf *out);
/* Reads an object into arena. Errors with diag: TIDE_ERR_CORRUPT; TIDE_ERR_NEWER;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_decode(struct tide_slice bytes,
                                                     struct tide_arena *arena,
                                                     const struct History__Manifest **out,
                                                     struct tide_diag *diag);
/* Stores a manifest through the file temp_path, and gets the size of its object. Errors with diag:
 * those of files and of the store. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_put(struct tide_objects *store,
                                                  const struct History__Manifest *manifest,
                                                  const char *temp_path, uint64_t *bytes,
                                                  struct tide_diag *diag);
/* Reads a manifest into arena. Errors with diag, which names the object: those of
 * tide_manifest_decode() and of the store. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_get(struct tide_objects *store,
                                                  const struct tide_manifest_object *object,
                                                  struct tide_arena *arena,
                                                  const struct History__Manifest **out,
                                                  struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide_manifest_remove(struct tide_objects *store,
                                                     const struct tide_manifest_object *object,
                                                     struct tide_diag *diag);
/* Reads the description in a snapshot into arena, and checks it. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_description(const struct History__Manifest *snapshot,
                                                          struct tide_arena *arena,
                                                          const struct History__Description **out);

/* Receives a manifest, which is borrowed during the call. An error ends the reading. */
typedef enum tide_err (*tide_manifest_sink)(void *context,
                                            const struct History__Manifest *manifest);
/* Gives sink the chain that ends with a listed manifest, beginning with its snapshot. Errors with
 * diag: TIDE_ERR_NOT_FOUND, a part is missing; those of tide_manifest_get() and of sink. */
TIDE_CHECK_RESULT enum tide_err
tide_manifests_read_chain(struct tide_objects *store, const struct tide_manifest_list *manifests,
                          const struct tide_manifest_object *last, tide_manifest_sink sink,
                          void *context, struct tide_diag *diag);

#endif
