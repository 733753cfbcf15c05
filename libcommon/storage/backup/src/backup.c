/* Copies the blocks of a store into a repository. */
#include "relist_private.h"
#include "scrub_private.h"
#include "verify_private.h"

#include "tide/base/clock.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "store.pb-c.h"

#include "backup.pb-c.h"

#include <stdio.h>

/* A tenant is listed again as a whole so often. After that, its finished shards stay, too. */
#define TENANT_RELISTS_MAX 3u

struct backup {
    const struct tide_backup_options *options;
    struct tide_arena *arena; /* Holds the manifest. */
    struct tide_backup_result *result;
    struct tide_buf response;
    struct tide_buf list; /* The manifest as it was listed, before the copying changed it. */
    struct tide_buf lost; /* Names of blocks that cannot be copied, each between two newlines. */

    struct tide_buf relisted_tenant; /* Its blocks have vanished the last `relists` times. */
    uint32_t relists;
    struct tide_map copied; /* The objects that this backup has added. */
    struct scrub_result scrub;
    struct tide_mover mover;
};

/* ---- The list of blocks ---- */

/* Sorts raw blocks directly before the downsampled blocks that were made from them. */
static int by_origin(const void *a, const void *b)
{
    const Store__BlockEntry *x = *(Store__BlockEntry *const *)a,
                            *y = *(Store__BlockEntry *const *)b;
    const int order = tide_slice_cmp(tide_proto_slice(x->tenant), tide_proto_slice(y->tenant));

    if (order != 0)
        return order;
    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    if (x->index != y->index)
        return x->index < y->index ? -1 : 1;
    return (x->level > y->level) - (x->level < y->level);
}

/* Removes downsampled blocks whose raw block is in the list. They are recreated after a restore. */
static void drop_downsampled(Backup__Backup *list)
{
    const Store__BlockEntry *raw = NULL;
    size_t kept = 0;

    tide_sort(list->blocks, list->n_blocks, sizeof(Store__BlockEntry *), by_origin);
    for (size_t i = 0; i < list->n_blocks; i++) {
        Store__BlockEntry *block = list->blocks[i];

        if (tide_level_resolution_ms(block->level) == 0)
            raw = block;
        else if (raw != NULL && raw->index == block->index && raw->shard == block->shard &&
                 tide_slice_eq(tide_proto_slice(raw->tenant), tide_proto_slice(block->tenant)))
            continue;
        list->blocks[kept++] = block;
    }
    list->n_blocks = kept;
}

static enum tide_err list_shards(struct backup *backup, struct tide_backup_listing listing,
                                 struct tide_diag *diag)
{
    const struct tide_backup_store *store = backup->options->store;
    enum tide_err err;

    if (backup->options->stop != NULL && *backup->options->stop)
        return tide_diag_err(diag, TIDE_ERR_CANCELED, "the backup was canceled");
    listing.tenant = backup->options->tenant;
    tide_buf_reset(&backup->response);
    err = store->list(store->context, &listing, &backup->response, diag);
    /* It would be a valid message, but a store always says how many shards it has. */
    if (err == TIDE_OK && backup->response.len == 0)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server sent an empty response");
    return err;
}

/* Replaces the manifest by the store's current list of blocks. If `unfinished` is not NULL, the
 * parts before it stay as they are. It may point into the manifest. */
static enum tide_err manifest_refresh(struct backup *backup,
                                      const struct tide__backup_part *unfinished,
                                      struct tide_diag *diag)
{
    struct tide_buf list = {0};
    enum tide_err err =
        list_shards(backup, (struct tide_backup_listing){.shard = TIDE_BACKUP_ALL_SHARDS}, diag);

    if (err != TIDE_OK)
        return err;
    if (unfinished != NULL)
        err = tide__backup_relist(tide_buf_view(&backup->list), tide_buf_view(&backup->response),
                                  *unfinished, &list);
    else
        tide_buf_slice(&list, tide_buf_view(&backup->response));
    tide_buf_deinit(&backup->list);
    backup->list = list;
    if (err == TIDE_OK)
        err = tide_buf_ok(&list);
    if (err == TIDE_OK) {
        tide_arena_reset(backup->arena);
        backup->result->manifest =
            tide_proto_read(&backup__backup__descriptor, tide_buf_view(&list), backup->arena, &err);
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "failed to decode the server's list of blocks");
    drop_downsampled(backup->result->manifest);
    return TIDE_OK;
}

/* Flushes one shard after the other, because a single request for all could time out, and then
 * gets the manifest. Shards that were split off meanwhile are flushed, too. */
static enum tide_err flush_shards(struct backup *backup, struct tide_diag *diag)
{
    const int64_t begun_ms = tide_clock_mono_ms();
    enum tide_err err = manifest_refresh(backup, NULL, diag);

    for (uint32_t i = 0; err == TIDE_OK && i < backup->result->manifest->shards; i++) {
        const struct tide_backup_listing one = {
            .shard = i, .flushes = true, .age_ms = tide_clock_mono_ms() - begun_ms};

        err = list_shards(backup, one, diag);
        if (err == TIDE_OK && i + 1 == backup->result->manifest->shards)
            err = manifest_refresh(backup, NULL, diag);
    }
    return err;
}

/* ---- Copying ---- */

/* A block of the running store as a blob. The store responds with more than the mover asks for, so
 * the last response is kept. */
struct original {
    struct backup *backup;
    const char *name;
    uint64_t bytes;
    uint64_t offset; /* The response begins here in the block. */
};

/* Makes the response one that has the byte at `offset`. */
static enum tide_err original_seek(struct original *original, uint64_t offset,
                                   struct tide_diag *diag)
{
    const struct tide_backup_store *store = original->backup->options->store;
    struct tide_buf *response = &original->backup->response;
    enum tide_err err;

    if (offset >= original->offset && offset - original->offset < response->len)
        return TIDE_OK;
    tide_buf_reset(response);
    original->offset = offset;
    err = store->read(store->context, original->name, offset, response, diag);
    if (err == TIDE_OK && response->len == 0)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server sent an empty response");
    return err;
}

static enum tide_err original_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    struct original *original = context;
    const struct tide_buf *response = &original->backup->response;

    while (len > 0) {
        const enum tide_err err = original_seek(original, offset, diag);
        size_t skipped, taken;

        if (err != TIDE_OK)
            return err;
        skipped = (size_t)(offset - original->offset);
        taken = response->len - skipped < len ? response->len - skipped : len;
        tide_buf_add(out, response->ptr + skipped, taken);
        offset += taken;
        len -= taken;
    }
    return tide_buf_ok(out);
}

/* Implements tide_block_source.open. */
static enum tide_err original_open(void *context, const char *name, struct tide_blob *out,
                                   struct tide_diag *diag)
{
    struct original *original = context;

    (void)diag;
    tide_buf_reset(&original->backup->response);
    *out = (struct tide_blob){
        .context = original, .size = original->bytes, .read = original_read, .name = name};
    return TIDE_OK;
}

/* Copies a block to the name `target`, unless the repository has a copy that is not known to be
 * damaged. */
static enum tide_err copy_block(struct backup *backup, const struct tide_block_entry *block,
                                const char *name, const char *target, struct tide_diag *diag)
{
    const struct tide_repository *repository = backup->options->repository;
    const struct tide_slice key = tide_slice_str(target);
    const struct tide_repository_object *existing = tide_repository_find(repository, key);
    const bool is_damaged = existing != NULL && (existing->bytes != block->bytes ||
                                                 tide_map_get(&backup->scrub.damaged, key) != NULL);
    struct original original = {.backup = backup, .name = name, .bytes = block->bytes};
    const struct tide_block_source source = {.context = &original, .open = original_open};
    enum tide_err err;

    if ((existing != NULL && !is_damaged) || tide_map_get(&backup->copied, key) != NULL)
        return TIDE_OK;
    err = tide_mover_copy(&backup->mover, source, block, repository->objects, target, diag);
    if (err != TIDE_OK)
        return err;
    backup->result->repaired += is_damaged;
    backup->result->copied++;
    backup->result->copied_bytes += block->bytes;
    return tide_map_add(&backup->copied, key, sizeof(struct tide_map_node)) == NULL
               ? TIDE_ERR_NO_MEMORY
               : TIDE_OK;
}

static void skip_block(struct backup *backup, const char *name, const struct tide_diag *why)
{
    if (backup->options->bad_block != NULL)
        backup->options->bad_block(backup->options->context, tide_slice_str(name), why->text);
    backup->result->skipped++;
    tide_buf_printf(&backup->lost, "\n%s\n", name);
}

static bool is_skipped(const struct backup *backup, const char *name)
{
    char line[TIDE_BLOCK_NAME_BYTES_MAX + 3];

    snprintf(line, sizeof(line), "\n%s\n", name);
    return tide_slice_find(tide_buf_view(&backup->lost), tide_slice_str(line)) != SIZE_MAX;
}

/* Returns the first part that is taken from a new list, because a block of `part` has vanished. A
 * request to delete reaches all shards of its tenant, so these should be of one time. But a large
 * tenant with many flushes would never be done. */
static struct tide__backup_part first_to_relist(struct backup *backup,
                                                struct tide__backup_part part)
{
    const struct tide_backup_options *options = backup->options;

    if (!tide_slice_eq(part.tenant, tide_buf_view(&backup->relisted_tenant))) {
        tide_buf_reset(&backup->relisted_tenant);
        tide_buf_slice(&backup->relisted_tenant, part.tenant);
        backup->relists = 0;
    }
    if (++backup->relists <= TENANT_RELISTS_MAX)
        return (struct tide__backup_part){part.tenant, 0};
    if (backup->relists == TENANT_RELISTS_MAX + 1 && options->notice != NULL) {
        struct tide_diag notice = {""};

        tide_diag_set(&notice,
                      "the blocks of the tenant %.*s change faster than they are copied. A "
                      "deletion during this backup may be in it for only some shards",
                      TIDE_SLICE_ARGS(part.tenant));
        options->notice(options->context, notice.text);
    }
    return part;
}

/* Handles a block that does not exist. Usually a compaction has replaced it since it was listed,
 * and a new list has all data of the old one. If that still has the block, the block is lost. */
static enum tide_err handle_missing(struct backup *backup, struct tide__backup_part part,
                                    const char *name, const struct tide_diag *why,
                                    struct tide_diag *diag)
{
    const struct tide__backup_part unfinished = first_to_relist(backup, part);
    const enum tide_err err = manifest_refresh(backup, &unfinished, diag);
    const Backup__Backup *manifest = backup->result->manifest;

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < manifest->n_blocks; i++)
        if (tide_slice_eq(tide_proto_slice(manifest->blocks[i]->name), tide_slice_str(name)))
            skip_block(backup, name, why);
    return tide_repository_list(backup->options->repository, diag);
}

/* Copies the blocks that the repository lacks, and moves those that cannot be copied to the
 * manifest's missing blocks. */
static enum tide_err copy_blocks(struct backup *backup, struct tide_diag *diag)
{
    const struct tide_backup_options *options = backup->options;
    size_t done = 0, kept = 0;

    while (done < backup->result->manifest->n_blocks) {
        Backup__Backup *manifest = backup->result->manifest;
        struct tide_diag cause = {""};
        struct tide_block_entry block;
        struct tide_block_name name, target;
        enum tide_err err = TIDE_OK;

        if (options->progress != NULL)
            options->progress(options->context, done, manifest->n_blocks);
        if (tide_block_entry_from_message(manifest->blocks[done], &block) != TIDE_OK)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server listed an invalid block");
        snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block.name));
        if (tide__backup_repository_name(block.name, &target))
            manifest->blocks[done]->name =
                tide_proto_bytes(tide_arena_copy(backup->arena, tide_slice_str(target.text)));
        if (manifest->blocks[done]->name.data == NULL)
            return TIDE_ERR_NO_MEMORY;
        if (!is_skipped(backup, name.text))
            err = copy_block(backup, &block, name.text, target.text, &cause);
        if (err == TIDE_ERR_NOT_FOUND) {
            err = handle_missing(backup, (struct tide__backup_part){block.tenant, block.shard},
                                 name.text, &cause, diag);
            if (err != TIDE_OK)
                return err;
            done = kept = 0;
            continue;
        }
        if (err == TIDE_ERR_CORRUPT)
            skip_block(backup, name.text, &cause);
        else if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s", cause.text);
        if (!is_skipped(backup, name.text)) { /* The swap collects the skipped ones at the end. */
            Store__BlockEntry *copied = manifest->blocks[done];

            manifest->blocks[done] = manifest->blocks[kept];
            manifest->blocks[kept++] = copied;
        }
        done++;
    }
    if (kept < done) {
        backup->result->manifest->missing_blocks = &backup->result->manifest->blocks[kept];
        backup->result->manifest->n_missing_blocks = done - kept;
        backup->result->manifest->n_blocks = kept;
    }
    return tide_buf_ok(&backup->lost);
}

static enum tide_err manifest_add_cursor(struct backup *backup)
{
    char *cursor = tide_arena_printf(backup->arena, "%s", backup->scrub.cursor.text);

    if (cursor == NULL)
        return TIDE_ERR_NO_MEMORY;
    backup->result->manifest->scrub_cursor = tide_proto_bytes(tide_slice_str(cursor));
    return TIDE_OK;
}

enum tide_err tide_backup_copy(const struct tide_backup_options *options, struct tide_arena *arena,
                               struct tide_backup_result *out, struct tide_diag *diag)
{
    struct backup backup = {
        .options = options, .arena = arena, .result = out, .mover = tide__backup_mover(options)};
    enum tide_err err;

    *out = (struct tide_backup_result){.manifest = NULL};
    /* A flush claims the server's store, so the repository is refused if it is the same place. */
    err = flush_shards(&backup, diag);
    if (err == TIDE_OK)
        err = tide_repository_claim(options->repository, diag);
    /* A prune that began before the claim keeps the blocks of an earlier listing than this one. */
    if (err == TIDE_OK)
        err = manifest_refresh(&backup, NULL, diag);
    if (err == TIDE_OK)
        err = tide__backup_scrub(options, &backup.mover, out->manifest, &backup.scrub, diag);
    if (err == TIDE_OK)
        err = copy_blocks(&backup, diag);
    if (err == TIDE_OK)
        err = manifest_add_cursor(&backup);

    out->verified = backup.scrub.verified;
    tide_map_clear(&backup.scrub.damaged, tide_mem_free);
    tide_map_clear(&backup.copied, tide_mem_free);

    tide_buf_deinit(&backup.response);
    tide_buf_deinit(&backup.list);
    tide_buf_deinit(&backup.relisted_tenant);
    tide_buf_deinit(&backup.lost);
    return err;
}
