#include "tide/manifest/manifest.h"

#include "manifest_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/format.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/thread.h"
#include "tide/cluster/settings.h"
#include "tide/proto/proto.h"
#include "tide/signal/routing.h"

#include "history.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#define MAGIC "TIDEMNFT"
#define CRC_BYTES 4u
/* A shard's blocks, marks, tombstones, rules and dashboards take less than half of this. */
#define OBJECT_BYTES_MAX ((uint64_t)1 << 30)
/* Numbers and indexes beyond this are corrupt. The limit keeps sums of them from overflowing. */
#define NUMBER_MAX (UINT64_C(1) << 60)

/* ---- Names ---- */

const char *tide_manifest_name(const struct tide_manifest_object *object,
                               char out[TIDE_MANIFEST_NAME_BYTES])
{
    snprintf(out, TIDE_MANIFEST_NAME_BYTES,
             TIDE_MANIFEST_PREFIX "%" PRIu32 "/%020" PRIu64 "-%016" PRIx64 ".%s", object->shard,
             object->id.number, object->id.chain, object->is_snapshot ? "snapshot" : "delta");
    return out;
}

bool tide_manifest_parse_name(const char *name, struct tide_manifest_object *out)
{
    char again[TIDE_MANIFEST_NAME_BYTES];

    /* NOLINTNEXTLINE(cert-err34-c): the comparison below finds any number that was misread. */
    if (sscanf(name, TIDE_MANIFEST_PREFIX "%4" SCNu32 "/%20" SCNu64 "-%16" SCNx64, &out->shard,
               &out->id.number, &out->id.chain) != 3)
        return false;
    out->is_snapshot = tide_slice_ends(tide_slice_str(name), TIDE_SLICE(".snapshot"));
    return out->shard < TIDE_SHARDS_MAX && out->id.number > 0 && out->id.number < NUMBER_MAX &&
           tide_manifest_epoch(out->id) <= TIDE_WRITER_EPOCH_MAX &&
           strcmp(name, tide_manifest_name(out, again)) == 0;
}

int tide_manifest_id_compare(struct tide_manifest_id a, struct tide_manifest_id b)
{
    if (a.number != b.number)
        return a.number < b.number ? -1 : 1;
    return (a.chain > b.chain) - (a.chain < b.chain);
}

/* ---- Listing ---- */

struct listing {
    struct tide_manifest_list *out;
    enum tide_err err;
};

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct listing *listing = context;
    struct tide_manifest_list *out = listing->out;
    struct tide_manifest_object object;

    (void)size;
    if (!tide_manifest_parse_name(name, &object))
        return true;
    object.modified_ms = modified_ms;
    listing->err =
        tide_mem_grow((void **)&out->list, &out->capacity, out->count + 1, sizeof(object));
    if (listing->err == TIDE_OK)
        out->list[out->count++] = object;
    return listing->err == TIDE_OK;
}

static int by_shard_and_id(const void *a, const void *b)
{
    const struct tide_manifest_object *x = a, *y = b;

    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    return tide_manifest_id_compare(x->id, y->id);
}

enum tide_err tide_manifests_list(struct tide_objects *store, uint32_t shard,
                                  struct tide_manifest_list *out, struct tide_diag *diag)
{
    struct listing listing = {out, TIDE_OK};
    char prefix[TIDE_MANIFEST_NAME_BYTES] = TIDE_MANIFEST_PREFIX;
    enum tide_err err;

    if (shard != TIDE_MANIFEST_ALL_SHARDS)
        snprintf(prefix, sizeof(prefix), TIDE_MANIFEST_PREFIX "%" PRIu32 "/", shard);
    err = tide_objects_list(store, prefix, see_object, &listing, diag);
    tide_sort(out->list, out->count, sizeof(*out->list), by_shard_and_id);
    return err == TIDE_OK ? listing.err : err;
}

struct tide_manifest_list tide_manifests_of_shard(const struct tide_manifest_list *manifests,
                                                  uint32_t shard)
{
    struct tide_manifest_list part = {.list = NULL};
    size_t first = 0, high = manifests->count;

    TIDE_SEARCH(first, high, mid, manifests->list[mid].shard < shard);
    while (first + part.count < manifests->count &&
           manifests->list[first + part.count].shard == shard)
        part.count++;
    if (part.count > 0)
        part.list = &manifests->list[first];
    return part;
}

const struct tide_manifest_object *
tide_manifests_find_snapshot(const struct tide_manifest_list *manifests,
                             const struct tide_manifest_object *last)
{
    uint64_t wanted = last->id.number;

    TIDE_ASSERT(last >= manifests->list && last < manifests->list + manifests->count);
    for (size_t i = (size_t)(last - manifests->list) + 1; i-- > 0;) {
        const struct tide_manifest_object *object = &manifests->list[i];

        if (object->shard != last->shard || object->id.chain != last->id.chain)
            continue;
        if (object->id.number != wanted)
            return NULL;
        if (object->is_snapshot)
            return object;
        wanted--;
    }
    return NULL;
}

/* ---- Encoding ---- */

/* Each manifest of a chain is needed to read the later ones. So an object has its content twice,
 * and a flipped bit costs nothing. */
void tide_manifest_encode(const History__Manifest *manifest, struct tide_buf *out)
{
    struct tide_buf half = {0};

    tide_buf_slice(&half, TIDE_SLICE(MAGIC));
    tide_proto_write(manifest, &half);
    tide_buf_u32(&half, tide_crc32c(0, tide_buf_view(&half)));
    tide_buf_slice(out, tide_buf_view(&half));
    tide_buf_slice(out, tide_buf_view(&half));
    out->failed = out->failed || half.failed;
    tide_buf_deinit(&half);
}

/* Gets the message in the next half of an object. Returns whether that half is intact. */
static bool read_half(struct tide_reader *object, size_t half_bytes, struct tide_slice *message)
{
    const size_t magic_bytes = sizeof(MAGIC) - 1;
    struct tide_slice covered;
    uint32_t crc;

    if (half_bytes < magic_bytes + CRC_BYTES)
        return false;
    covered = tide_get_slice(object, half_bytes - CRC_BYTES);
    crc = tide_get_u32(object);
    if (object->failed || tide_crc32c(0, covered) != crc ||
        !tide_slice_starts(covered, TIDE_SLICE(MAGIC)))
        return false;
    *message = (struct tide_slice){covered.ptr + magic_bytes, covered.len - magic_bytes};
    return true;
}

enum tide_err tide_manifest_decode(struct tide_slice bytes, struct tide_arena *arena,
                                   const History__Manifest **out, struct tide_diag *diag)
{
    struct tide_reader object = tide_reader(bytes);
    const History__Manifest *manifest;
    struct tide_slice message;
    bool is_intact = false;
    enum tide_err err = TIDE_OK;

    for (int half = 0; half < 2 && !is_intact; half++)
        is_intact = read_half(&object, bytes.len / 2, &message);
    if (!is_intact)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the checksums of both halves are wrong");
    manifest = tide_proto_read(&history__manifest__descriptor, message, arena, &err);
    if (manifest == NULL)
        return tide_diag_err(diag, err, "%s", tide_err_text(err));
    if (manifest->format_level > tide_format_supported())
        return tide_format_check(manifest->format_level, "the manifest", manifest->program, diag);
    if (manifest->id == NULL || manifest->catalog_index >= NUMBER_MAX ||
        manifest->catalog_index % 2 != 0 || manifest->uptime_ms < 0 ||
        (uint64_t)manifest->uptime_ms >= NUMBER_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a number in its header is out of range");
    *out = manifest;
    return TIDE_OK;
}

static bool has_valid_routing(const History__Description *description, uint32_t shard)
{
    const uint32_t initial_count = description->initial_shards;

    if (initial_count == 0 || initial_count > TIDE_SHARDS_MAX ||
        description->n_splits > TIDE_SHARDS_MAX - initial_count ||
        shard >= initial_count + description->n_splits)
        return false;
    for (size_t i = 0; i < description->n_splits; i++)
        if (description->splits[i]->parent >= initial_count + i ||
            description->splits[i]->position == 0)
            return false;
    return true;
}

enum tide_err tide_manifest_description(const History__Manifest *snapshot, struct tide_arena *arena,
                                        const History__Description **out)
{
    enum tide_err err = TIDE_OK;
    const History__Description *description = tide_proto_read(
        &history__description__descriptor, tide_proto_slice(snapshot->description), arena, &err);

    if (description == NULL)
        return err;
    if (description->range == NULL || description->settings == NULL ||
        !has_valid_routing(description, snapshot->shard) ||
        !tide_settings_valid(tide_proto_slice(description->cluster_settings)))
        return TIDE_ERR_CORRUPT;
    *out = description;
    return TIDE_OK;
}

/* ---- One object ---- */

enum tide_err tide__object_put(struct tide_objects *store, const char *name,
                               struct tide_slice bytes, const char *temp_path,
                               struct tide_diag *diag)
{
    enum tide_err err = tide_file_save(temp_path, bytes, diag);

    if (err == TIDE_OK)
        err = tide_objects_put(store, name, temp_path, diag);
    (void)unlink(temp_path);
    return err;
}

enum tide_err tide_manifest_put(struct tide_objects *store, const History__Manifest *manifest,
                                const char *temp_path, uint64_t *bytes, struct tide_diag *diag)
{
    const struct tide_manifest_object object = {.shard = manifest->shard,
                                                .id = {manifest->id->number, manifest->id->chain},
                                                .is_snapshot = manifest->description.len > 0};
    struct tide_buf encoded = {0};
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err;

    tide_manifest_encode(manifest, &encoded);
    err = tide_buf_ok(&encoded);
    if (err == TIDE_OK && encoded.len > OBJECT_BYTES_MAX) /* It could not be read again. */
        err = tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                            "%s would have %zu MiB, which is too large for a manifest",
                            tide_manifest_name(&object, name), encoded.len >> 20);
    if (err == TIDE_OK)
        err = tide__object_put(store, tide_manifest_name(&object, name), tide_buf_view(&encoded),
                               temp_path, diag);
    *bytes = encoded.len;
    tide_buf_deinit(&encoded);
    return err;
}

static enum tide_err download(struct tide_objects *store, const struct tide_manifest_object *object,
                              struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_blob blob;
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err = tide_objects_get(store, tide_manifest_name(object, name), &blob, diag);

    if (err != TIDE_OK)
        return err;
    if (blob.size > OBJECT_BYTES_MAX)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s is too large for a manifest", name);
    else if (blob.size > 0)
        err = blob.read(blob.context, 0, (size_t)blob.size, out, diag);
    tide_blob_close(&blob);
    return err;
}

/* Decodes an object, and checks that it is the one that its name says. */
static enum tide_err decode_named(const struct tide_manifest_object *object,
                                  struct tide_slice bytes, struct tide_arena *arena,
                                  const History__Manifest **out, struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    const History__Manifest *manifest = NULL;
    char name[TIDE_MANIFEST_NAME_BYTES];
    const enum tide_err err = tide_manifest_decode(bytes, arena, &manifest, &why);

    if (manifest == NULL)
        return tide_diag_err(diag, err, "%s: %s", tide_manifest_name(object, name), why.text);
    if (manifest->shard != object->shard || manifest->id->number != object->id.number ||
        manifest->id->chain != object->id.chain ||
        (manifest->description.len > 0) != object->is_snapshot)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s has the content of another manifest",
                             tide_manifest_name(object, name));
    *out = manifest;
    return TIDE_OK;
}

enum tide_err tide_manifest_get(struct tide_objects *store,
                                const struct tide_manifest_object *object, struct tide_arena *arena,
                                const History__Manifest **out, struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err = download(store, object, &bytes, diag);

    if (err == TIDE_OK)
        err = decode_named(object, tide_buf_view(&bytes), arena, out, diag);
    tide_buf_deinit(&bytes);
    return err;
}

enum tide_err tide_manifest_remove(struct tide_objects *store,
                                   const struct tide_manifest_object *object,
                                   struct tide_diag *diag)
{
    char name[TIDE_MANIFEST_NAME_BYTES];

    return tide_objects_remove(store, tide_manifest_name(object, name), diag);
}

/* ---- Pointers ---- */

/* This is the content of a pointer that names no manifest yet. */
#define POINTER_TO_NONE "none"

static const char *pointer_name(uint32_t shard, char out[TIDE_MANIFEST_NAME_BYTES])
{
    snprintf(out, TIDE_MANIFEST_NAME_BYTES, TIDE_MANIFEST_POINTER_PREFIX "%" PRIu32, shard);
    return out;
}

enum tide_err tide_manifest_pointer_put(struct tide_objects *store,
                                        const struct tide_manifest_object *object,
                                        const char *temp_path, struct tide_diag *diag)
{
    char name[TIDE_MANIFEST_NAME_BYTES], content[TIDE_MANIFEST_NAME_BYTES];
    const char *text =
        object->id.number == 0 ? POINTER_TO_NONE : tide_manifest_name(object, content);

    return tide__object_put(store, pointer_name(object->shard, name), tide_slice_str(text),
                            temp_path, diag);
}

enum tide_err tide_manifest_pointer_get(struct tide_objects *store, uint32_t shard,
                                        struct tide_manifest_object *out, struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    struct tide_buf content = {0};
    struct tide_blob blob;
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err = tide_objects_get(store, pointer_name(shard, name), &blob, &why);

    if (err == TIDE_OK) {
        if (blob.size > 0 && blob.size < TIDE_MANIFEST_NAME_BYTES)
            err = blob.read(blob.context, 0, (size_t)blob.size, &content, &why);
        tide_blob_close(&blob);
    }
    tide_buf_byte(&content, '\0');
    if (err == TIDE_OK)
        err = tide_buf_ok(&content);
    if (err == TIDE_OK && strcmp((const char *)content.ptr, POINTER_TO_NONE) == 0)
        *out = (struct tide_manifest_object){.shard = shard};
    /* A read also finds nothing if the writer has replaced the pointer meanwhile. */
    else if (err == TIDE_ERR_NOT_FOUND ||
             (err == TIDE_OK &&
              (!tide_manifest_parse_name((const char *)content.ptr, out) || out->shard != shard)))
        err = TIDE_END;
    tide_buf_deinit(&content);
    return err == TIDE_OK || err == TIDE_END ? err : tide_diag_err(diag, err, "%s", why.text);
}

/* Checks a shard whose pointer was not found. A writer of pointers stores one before the first
 * manifest. So the pointer is lost then, and later manifests may be lost with it. The exception is
 * a snapshot of format level 8, which may continue manifests without a pointer. */
static enum tide_err check_without_pointer(struct tide_objects *store,
                                           const struct tide_manifest_object *newest,
                                           struct tide_diag *diag)
{
    struct tide_manifest_object named;
    const History__Manifest *manifest = NULL;
    struct tide_arena *arena;
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err;

    if (newest == NULL)
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_manifest_get(store, newest, arena, &manifest, diag);
    TIDE_ASSERT(err != TIDE_OK || manifest != NULL);
    /* Only writers of pointers set `logged`. One may have been replacing the pointer just now. A
     * store has this format level only some time after its writers have begun to store them. */
    if (err == TIDE_OK && manifest->logged != NULL &&
        (!newest->is_snapshot || manifest->format_level >= TIDE_FORMAT_POINTERS))
        err = tide_manifest_pointer_get(store, newest->shard, &named, diag);
    tide_arena_free(arena);
    if (err != TIDE_END)
        return err;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "%s is missing or damaged",
                         pointer_name(newest->shard, name));
}

enum tide_err tide_manifests_check_complete(struct tide_objects *store,
                                            const struct tide_manifest_list *manifests,
                                            uint32_t shard, struct tide_diag *diag)
{
    const struct tide_manifest_list own = tide_manifests_of_shard(manifests, shard);
    const struct tide_manifest_object *newest = tide_manifests_last(&own);
    struct tide_manifest_object named = {.shard = shard};
    struct tide_diag why = {{0}};
    struct tide_blob blob;
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err;

    if (newest != NULL && tide_manifests_find_snapshot(&own, newest) == NULL)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "a manifest before %s is missing",
                             tide_manifest_name(newest, name));
    err = tide_manifest_pointer_get(store, shard, &named, diag);
    if (err != TIDE_OK)
        return err == TIDE_END ? check_without_pointer(store, newest, diag) : err;
    if (named.id.number == 0 ||
        (newest != NULL && tide_manifest_id_compare(named.id, newest->id) <= 0))
        return TIDE_OK;
    /* A running writer may have added it since the listing. */
    err = tide_objects_get(store, tide_manifest_name(&named, name), &blob, &why);
    if (err == TIDE_OK)
        tide_blob_close(&blob);
    if (err == TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "%s is missing", name);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
}

/* ---- Chains ---- */

struct fetched {
    struct tide_objects *store;
    struct tide_manifest_object object;
    struct tide_buf bytes;
    enum tide_err err;
    struct tide_diag diag;
};

static bool fetch_one(void *context, size_t i)
{
    struct fetched *fetched = &((struct fetched *)context)[i];

    fetched->err = download(fetched->store, &fetched->object, &fetched->bytes, &fetched->diag);
    return true;
}

struct receiver {
    tide_manifest_sink sink;
    void *context;
};

static enum tide_err deliver(const struct receiver *receiver, const struct fetched *fetched,
                             struct tide_diag *diag)
{
    const History__Manifest *manifest = NULL;
    struct tide_arena *arena;
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err;

    if (fetched->err != TIDE_OK)
        return tide_diag_err(diag, fetched->err, "%s", fetched->diag.text);
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = decode_named(&fetched->object, tide_buf_view(&fetched->bytes), arena, &manifest, diag);
    if (manifest != NULL)
        err = receiver->sink(receiver->context, manifest);
    tide_arena_free(arena);
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s: %s", tide_manifest_name(&fetched->object, name),
                      tide_err_text(err));
    return err;
}

/* Fetches the manifests of a chain with so many numbers from `first` on, and delivers them. */
static enum tide_err read_batch(struct tide_objects *store,
                                const struct tide_manifest_object *snapshot, uint64_t first,
                                size_t count, const struct receiver *receiver,
                                struct tide_diag *diag)
{
    struct fetched *batch = tide_mem_array(count, sizeof(*batch));
    enum tide_err err = TIDE_OK;

    if (batch == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        batch[i].store = store;
        batch[i].object =
            (struct tide_manifest_object){.shard = snapshot->shard,
                                          .id = {first + i, snapshot->id.chain},
                                          .is_snapshot = first + i == snapshot->id.number};
    }
    tide_thread_parallel_for(&tide_thread_pool_io, count, fetch_one, batch);
    for (size_t i = 0; i < count; i++) {
        if (err == TIDE_OK)
            err = deliver(receiver, &batch[i], diag);
        tide_buf_deinit(&batch[i].bytes);
    }
    tide_mem_free(batch);
    return err;
}

enum tide_err tide_manifests_read_chain(struct tide_objects *store,
                                        const struct tide_manifest_list *manifests,
                                        const struct tide_manifest_object *last,
                                        tide_manifest_sink sink, void *context,
                                        struct tide_diag *diag)
{
    const struct tide_manifest_object *snapshot = tide_manifests_find_snapshot(manifests, last);
    const struct receiver receiver = {sink, context};
    char name[TIDE_MANIFEST_NAME_BYTES];
    enum tide_err err = TIDE_OK;

    if (snapshot == NULL)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "a manifest before %s is missing",
                             tide_manifest_name(last, name));
    for (uint64_t number = snapshot->id.number; err == TIDE_OK && number <= last->id.number;
         number += tide_knobs.manifest_fetches_max) {
        const uint64_t left = last->id.number - number + 1;

        err = read_batch(store, snapshot, number,
                         left < tide_knobs.manifest_fetches_max ? (size_t)left
                                                                : tide_knobs.manifest_fetches_max,
                         &receiver, diag);
    }
    return err;
}
