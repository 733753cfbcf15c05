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

/* The number of a manifest begins with the epoch of its writer (writers.h). So all manifests of an
 * epoch come after those of earlier ones, whenever they arrive. */
#define TIDE_MANIFESTS_PER_EPOCH UINT64_C(1000000000000)
#define TIDE_WRITER_EPOCH_MAX 999999u

static inline uint32_t tide_manifest_epoch(struct tide_manifest_id id)
{
    return (uint32_t)(id.number / TIDE_MANIFESTS_PER_EPOCH);
}

/* Returns the lowest number that a manifest of an epoch may have. */
static inline uint64_t tide_manifest_first_number(uint32_t epoch)
{
    return epoch * TIDE_MANIFESTS_PER_EPOCH + 1;
}

struct tide_manifest_object {
    uint32_t shard;
    struct tide_manifest_id id;
    bool is_snapshot;
    int64_t modified_ms; /* Only in a list: when it was stored, by the store's clock. */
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
/* Returns the part of a list that is of one shard. It borrows from the list. */
struct tide_manifest_list tide_manifests_of_shard(const struct tide_manifest_list *manifests,
                                                  uint32_t shard);
/* Returns the last manifest of a list, or NULL if it is empty. */
static inline const struct tide_manifest_object *
tide_manifests_last(const struct tide_manifest_list *manifests)
{
    return manifests->count == 0 ? NULL : &manifests->list[manifests->count - 1];
}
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
 * TIDE_ERR_TOO_LARGE above 1 GiB; those of files and of the store. */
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

/* The loss of the last manifest of a chain would leave a valid chain. So its writer also stores its
 * name in an object below this folder, the pointer of the shard. */
#define TIDE_MANIFEST_POINTER_PREFIX "store/latest/"
/* Makes the pointer name a manifest that has been stored. With the number 0 it names none: the
 * writer stores that before the first manifest, so that no manifest is ever without a pointer.
 * Errors: as tide_manifest_put(). */
TIDE_CHECK_RESULT enum tide_err tide_manifest_pointer_put(struct tide_objects *store,
                                                          const struct tide_manifest_object *object,
                                                          const char *temp_path,
                                                          struct tide_diag *diag);
/* Gets the manifest that the pointer of a shard names. It may be older than the newest one, or have
 * the number 0. Returns TIDE_END if there is no pointer, or it is unreadable. Errors with diag:
 * those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_manifest_pointer_get(struct tide_objects *store,
                                                          uint32_t shard,
                                                          struct tide_manifest_object *out,
                                                          struct tide_diag *diag);
/* Checks that the store has all manifests that make up the newest state of a shard, and its
 * pointer. `manifests` is a listing of that shard or of all. A shard without manifests and pointer
 * passes. Errors with diag: TIDE_ERR_NOT_FOUND, one is missing; those of tide_manifest_get(). */
TIDE_CHECK_RESULT enum tide_err
tide_manifests_check_complete(struct tide_objects *store,
                              const struct tide_manifest_list *manifests, uint32_t shard,
                              struct tide_diag *diag);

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
