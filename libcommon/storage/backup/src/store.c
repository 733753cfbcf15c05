/* The store's side of a backup and of a restore: lists, reads and adds blocks. */
#include "routing_private.h"
#include "verify_private.h"

#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/blockfile/disk_reserve.h"
#include "tide/mover/upload.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"
#include "tide/tenant/tenant.h"

#include "backup.pb-c.h"
#include "shard.pb-c.h"

#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

/* Timeout for one request to a shard. A flush may take minutes. */
#define SHARD_MS 3600000
/* Most attempts to add a block while compactions change the shard's catalog. */
#define ATTEMPTS_MAX 50
/* Most attempts to list all shards while they are being split. */
#define LISTINGS_MAX 10
/* How long a request waits for the leader of a shard that has just been split off. */
#define SPLIT_WAIT_MS 10000
#define SPLIT_POLL_MS 20
/* The name of the file that holds a block while it is added. */
#define ADDED_BLOCK "added-block"

struct store {
    struct tide_backup_store interface;
    struct tide_backup_store_options options;
    char path[4200];      /* The file of the block that is being added. */
    pthread_mutex_t lock; /* Held while a block is added. */
};

static enum tide_err not_known(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
}

/* Waits until the routing has a shard that has been split off. */
static enum tide_err shard_await(const struct store *store, uint32_t shard, struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + SPLIT_WAIT_MS;

    while (tide_shard_client_count(store->options.client) <= shard) {
        if (tide_clock_mono_ms() >= deadline_ms)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u has no leader yet", shard);
        tide_clock_sleep_ms(SPLIT_POLL_MS);
    }
    return TIDE_OK;
}

/* ---- Listing ---- */

/* Passes on what belongs to one tenant. */
struct filter {
    struct tide_slice tenant; /* Empty: all tenants. */
    struct tide_catalog_sink to;
};

static void filter_block(void *context, const struct tide_block_entry *block)
{
    const struct filter *filter = context;

    if (filter->tenant.len == 0 || tide_slice_eq(block->tenant, filter->tenant))
        filter->to.block(filter->to.context, block);
}

static void filter_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    const struct filter *filter = context;

    /* Retention by selector follows from the settings of the store that gets the data. */
    if (!tide_tombstone_is_retention(tombstone) &&
        (filter->tenant.len == 0 || tide_slice_eq(tombstone->tenant, filter->tenant)))
        filter->to.tombstone(filter->to.context, tombstone);
}

/* Appends a Backup with a number that changes when any shard gets a new incarnation. Each value
 * counts once, because both halves of a split have that of their parent. Sorts the list. */
static void add_incarnation(uint64_t *incarnations, size_t count, struct tide_buf *out)
{
    Backup__Backup message = BACKUP__BACKUP__INIT;

    tide_sort(incarnations, count, sizeof(*incarnations), tide_compare_u64);
    for (size_t i = 0; i < count; i++)
        if (incarnations[i] != (i == 0 ? 0 : incarnations[i - 1]))
            message.incarnation += tide_hash64(TIDE_SLICE("incarnation"), incarnations[i]);
    tide_proto_write(&message, out);
}

/* Afterwards the routing has all shards that had been split from this one. */
static enum tide_err list_shard(const struct store *store,
                                const struct tide_backup_listing *listing, int64_t begun_ms,
                                uint32_t shard, struct tide_buf *out, uint64_t *incarnation,
                                struct tide_diag *diag)
{
    struct filter filter = {listing->tenant, tide_catalog_encoder(out)};
    const struct tide_catalog_sink sink = {&filter, filter_block, filter_tombstone};
    const int64_t deadline_ms = tide_clock_mono_ms() + SHARD_MS;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    shard__request__init(&request);
    request.shard = shard;
    request.age_ms = (uint64_t)(tide_clock_mono_ms() - begun_ms);
    request.ask = SHARD__REQUEST__METHOD__FLUSH;
    if (err == TIDE_OK && listing->flushes)
        err = tide_shard_call(store->options.client, &request, deadline_ms, NULL, NULL, diag);

    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    request.wants_settings = shard == 0; /* All shards have the same. */
    if (err == TIDE_OK)
        err = tide_shard_call(store->options.client, &request, deadline_ms, arena, &response, diag);
    if (err == TIDE_OK) {
        *incarnation = response->incarnation;
        tide_buf_slice(out, tide_proto_slice(response->settings));
        err = tide_catalog_decode(tide_proto_slice(response->catalog), &sink);
    }
    if (err == TIDE_OK)
        err = shard_await(store, response->routing_epoch, diag);
    tide_arena_free(arena);
    return err;
}

/* Lists the shards of one version of the routing. */
static enum tide_err list_shards(const struct store *store,
                                 const struct tide_backup_listing *listing, int64_t begun_ms,
                                 struct tide_routing routing, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    uint64_t *incarnations;
    enum tide_err err = TIDE_OK;

    if (routing.shard_count == 0)
        return not_known(diag);
    incarnations = tide_mem_array(routing.shard_count, sizeof(*incarnations));
    if (incarnations == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; err == TIDE_OK && i < routing.shard_count; i++) {
        if (listing->shard != TIDE_BACKUP_ALL_SHARDS && listing->shard != i)
            continue;
        err = listing->is_canceled != NULL && listing->is_canceled(listing->context)
                  ? TIDE_ERR_CANCELED
                  : list_shard(store, listing, begun_ms, i, out, &incarnations[i], diag);
    }
    if (listing->shard == TIDE_BACKUP_ALL_SHARDS)
        add_incarnation(incarnations, routing.shard_count, out);
    tide_mem_free(incarnations);
    return err;
}

/* A shard that is split after it was listed has keys that the new routing gives to another shard.
 * A process that attaches to the backup would have that data twice. So a listing of all shards
 * begins again until the routing has stayed the same. Sets *routing to the one after the listing.
 */
static enum tide_err list_consistently(const struct store *store,
                                       const struct tide_backup_listing *listing,
                                       struct tide_routing *routing, struct tide_buf *out,
                                       struct tide_diag *diag)
{
    const size_t start = out->len;
    const int64_t begun_ms = tide_clock_mono_ms() - listing->age_ms;

    for (int attempt = 0; attempt < LISTINGS_MAX; attempt++) {
        const struct tide_routing before = tide_shard_client_routing(store->options.client);
        enum tide_err err;

        out->len = start;
        err = list_shards(store, listing, begun_ms, before, out, diag);
        *routing = tide_shard_client_routing(store->options.client);
        if (err != TIDE_OK || listing->shard != TIDE_BACKUP_ALL_SHARDS ||
            routing->shard_count == before.shard_count)
            return err;
    }
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shards are being split all the time");
}

static void add_cluster_settings(struct tide_cluster_view *view, struct tide_buf *out)
{
    const struct tide_cluster_map *map = view == NULL ? NULL : tide_cluster_view_map(view);
    Backup__Backup message = BACKUP__BACKUP__INIT;

    if (map == NULL)
        return;
    message.cluster_settings = tide_proto_bytes(tide_buf_view(&map->settings));
    tide_proto_write(&message, out);
    tide_cluster_view_release(view, map);
}

static enum tide_err store_list(void *context, const struct tide_backup_listing *listing,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const struct store *store = context;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_routing routing = {.shard_count = 0};
    const enum tide_err err = list_consistently(store, listing, &routing, out, diag);

    add_cluster_settings(store->options.client->view, out);
    tide__backup_routing_write(routing, out);
    message.identity_seed = store->options.identity_seed;
    message.shards = routing.shard_count;
    message.tenant = tide_proto_bytes(listing->tenant);
    tide_proto_write(&message, out);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Retention ---- */

/* Asks the first shard, because all have the same settings. */
static enum tide_err store_retention(void *context, struct tide_slice tenant, struct tide_buf *out,
                                     struct tide_diag *diag)
{
    const struct store *store = context;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    request.wants_retention = true;
    request.tenant = tide_proto_bytes(tenant);
    err = tide_shard_call(store->options.client, &request, tide_clock_mono_ms() + SHARD_MS, arena,
                          &response, diag);
    if (err == TIDE_OK) {
        tide_buf_slice(out, tide_proto_slice(response->retention));
        err = tide_buf_ok(out);
    }
    tide_arena_free(arena);
    return err;
}

/* ---- Reading ---- */

static enum tide_err store_read(void *context, const char *name, uint64_t offset,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const struct store *store = context;
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(store->options.objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    if (offset >= blob.size) {
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s has only %llu bytes", name,
                            (unsigned long long)blob.size);
    } else {
        const uint64_t rest = blob.size - offset;

        err =
            blob.read(blob.context, offset,
                      rest < TIDE_BACKUP_READ_BYTES_MAX ? (size_t)rest : TIDE_BACKUP_READ_BYTES_MAX,
                      out, diag);
    }
    tide_blob_close(&blob);
    return err == TIDE_ERR_IO ? TIDE_ERR_CORRUPT : err;
}

/* ---- Adding ---- */

/* Adds a block to the catalog of its shard. The change needs an index that no compaction has used
 * since the catalog was read, so it may take several attempts. A split in between also rejects it.
 * Errors: TIDE_ERR_STALE_ROUTING if the shard has been split since it had this epoch. */
static enum tide_err publish(const struct store *store, const struct tide_block_entry *entry,
                             uint64_t upload, uint32_t epoch, struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_ERR_CONFLICT;

    for (int i = 0; i < ATTEMPTS_MAX && err == TIDE_ERR_CONFLICT; i++) {
        Store__Replace change = STORE__REPLACE__INIT;
        Shard__Response *response = NULL;
        Shard__Request request;

        tide_arena_reset(arena);
        shard__request__init(&request);
        request.shard = entry->shard;
        request.ask = SHARD__REQUEST__METHOD__CATALOG;
        err = tide_shard_call(store->options.client, &request, deadline_ms, arena, &response, diag);
        if (err == TIDE_OK && response->routing_epoch > epoch)
            err = TIDE_ERR_STALE_ROUTING;
        if (err != TIDE_OK)
            break;
        change.seen = response->index;
        change.upload = upload;
        change.n_with = 1;
        change.with = tide_block_entries_to_messages(entry, 1, arena);
        request.ask = SHARD__REQUEST__METHOD__REPLACE;
        request.replace = &change;
        err = change.with == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : tide_shard_call(store->options.client, &request, deadline_ms, arena, NULL,
                                    i + 1 < ATTEMPTS_MAX ? NULL : diag);
    }
    tide_arena_free(arena);
    return err;
}

/* Implements tide_block_source.open for the file of the block that is being added. */
static enum tide_err open_added(void *path, const char *name, struct tide_blob *out,
                                struct tide_diag *diag)
{
    (void)name;
    return tide_blob_open_file(path, out, diag);
}

/* Copies that file into the object store. */
static enum tide_err copy_added(const struct store *store, struct tide_block_entry entry,
                                const char *name, struct tide_diag *diag)
{
    char temp_path[sizeof(store->path) + sizeof("-copy")];
    const struct tide_block_source source = {.context = (void *)(uintptr_t)store->path,
                                             .open = open_added};
    struct tide_mover mover = {.signals = &store->options.signals,
                               .temp_path = temp_path,
                               .reserve_bytes = store->options.reserve_bytes};

    snprintf(temp_path, sizeof(temp_path), "%s-copy", store->path);
    entry.name = tide_slice_str(name);
    return tide_mover_copy(&mover, source, &entry, store->options.objects, name, diag);
}

static enum tide_err announce(const struct store *store, const struct tide_block_entry *entry,
                              uint64_t upload, struct tide_diag *diag)
{
    Shard__Request request;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__ANNOUNCE_UPLOAD;
    request.shard = entry->shard;
    request.upload = upload;
    request.upload_bytes = entry->bytes;
    return tide_shard_call(store->options.client, &request,
                           tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS, NULL, NULL, diag);
}

/* Announces the upload of the file, names it and stores it. Sets *id to that of the upload. If the
 * block is not published, its shard deletes the object later. */
static enum tide_err upload_file(const struct store *store, const struct tide_block_entry *entry,
                                 struct tide_block_name *name, uint64_t *id, struct tide_diag *diag)
{
    struct tide_upload upload;
    enum tide_err err = tide_upload_init(&upload, diag);

    if (err == TIDE_OK)
        err = announce(store, entry, upload.id, diag);
    if (err == TIDE_OK)
        err = tide_block_name_new(entry, name, diag);
    if (err == TIDE_OK)
        err = tide_upload_add(&upload, name);
    if (err == TIDE_OK)
        err = copy_added(store, *entry, name->text, diag);
    *id = upload.id;
    tide_upload_deinit(&upload);
    return err;
}

/* Adds the file to the shard that owns the key *next, and advances that past the shard's keys. If
 * the block also has keys of other shards, it is added as a shared one. */
static enum tide_err add_to_shard(const struct store *store, const struct tide_routing *routing,
                                  struct tide_block_entry entry, uint64_t *next,
                                  struct tide_diag *diag)
{
    const uint32_t tenant_hash = tide_tenant_hash(entry.tenant);
    const uint32_t shard = tide_routing_shard(routing, tenant_hash, (uint32_t)*next);
    const struct tide_shard_range range = tide_routing_range(routing, shard);
    const struct tide_key_range all = entry.keys;
    struct tide_block_name name;
    uint64_t upload = 0;
    enum tide_err err;

    entry.shard = shard;
    entry.keys = tide_keys_intersect(all, tide_shard_range_keys(&range, tenant_hash));
    if (!tide_keys_contain(entry.keys, all))
        entry.share = 1 + (uint32_t)((TIDE_BLOCK_SHARE_WHOLE - 1) * tide_keys_count(entry.keys) /
                                     tide_keys_count(all));
    err = upload_file(store, &entry, &name, &upload, diag);
    if (err != TIDE_OK)
        return err;
    entry.name = tide_slice_str(name.text);
    err = publish(store, &entry, upload, tide_routing_epoch(routing, shard), diag);
    if (err == TIDE_OK)
        *next = (uint64_t)entry.keys.last + 1;
    return err;
}

/* Adds the file to all shards that own its keys. That is one, unless it has been split since the
 * client got the routing. */
static enum tide_err add_to_shards(const struct store *store, const struct tide_block_entry *entry,
                                   struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint64_t next = entry->keys.first; err == TIDE_OK && next <= entry->keys.last;) {
        const struct tide_routing routing = tide_shard_client_routing(store->options.client);

        if (routing.shard_count == 0)
            return not_known(diag);
        if (tide_key_shard(entry->keys.first, routing.initial_count) !=
            tide_key_shard(entry->keys.last, routing.initial_count))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "the block was made for another store, with other shards");
        err = add_to_shard(store, &routing, *entry, &next, diag);
        if (err == TIDE_ERR_STALE_ROUTING)
            err = shard_await(store, routing.shard_count, diag);
    }
    return err;
}

/* Reads the whole file, because it may come from a corrupt backup, and describes it. */
static enum tide_err inspect(const struct store *store, const struct tide_backup_upload *upload,
                             struct tide_arena *arena, struct tide_block_entry *entry,
                             struct tide_diag *diag)
{
    const struct tide_block_ops *ops;
    struct tide_blob file;
    enum tide_err err = tide__backup_block_ops(&store->options.signals, upload->signal, &ops, diag);

    if (err == TIDE_OK)
        err = tide_blob_open_file(store->path, &file, diag);
    if (err == TIDE_OK)
        err = ops->inspect(&file, store->options.identity_seed, arena, entry, diag);
    if (err != TIDE_OK) /* Corruption is the client's error here. */
        return err == TIDE_ERR_CORRUPT ? TIDE_ERR_INVALID : err;
    if (tide_level_resolution_ms(entry->level) > 0) {
        if (upload->min_ms > upload->max_ms)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "a downsampled block needs the parameters min_ms and max_ms");
        entry->min_ms = upload->min_ms;
        entry->max_ms = upload->max_ms;
    }
    return tide_tenant_check("the tenant of the block", entry->tenant, diag);
}

static enum tide_err store_add(void *context, const struct tide_backup_upload *upload,
                               struct tide_slice block, struct tide_diag *diag)
{
    struct store *store = context;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_block_entry entry = {.shard = 0};
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_lock(&store->lock);
    err = tide_disk_reserve_check(store->path, 0, block.len, diag);
    if (err == TIDE_OK)
        err = tide_file_save(store->path, block, diag);
    if (err == TIDE_OK)
        err = inspect(store, upload, arena, &entry, diag);
    if (err == TIDE_OK)
        err = add_to_shards(store, &entry, diag);
    (void)unlink(store->path);
    pthread_mutex_unlock(&store->lock);
    tide_arena_free(arena);
    return err;
}

/* ---- Creating and freeing ---- */

enum tide_err tide_backup_store_new(const struct tide_backup_store_options *options,
                                    struct tide_backup_store **out)
{
    struct store *store = tide_mem_new(sizeof(*store));

    if (store == NULL)
        return TIDE_ERR_NO_MEMORY;
    store->interface = (struct tide_backup_store){.context = store,
                                                  .list = store_list,
                                                  .read = store_read,
                                                  .add = store_add,
                                                  .retention = store_retention};
    store->options = *options;
    snprintf(store->path, sizeof(store->path), "%s/" ADDED_BLOCK, options->temp_dir);
    pthread_mutex_init(&store->lock, NULL);
    *out = &store->interface;
    return TIDE_OK;
}

void tide_backup_store_free(struct tide_backup_store *interface)
{
    struct store *store = interface == NULL ? NULL : interface->context;

    if (store == NULL)
        return;
    pthread_mutex_destroy(&store->lock);
    tide_mem_free(store);
}
