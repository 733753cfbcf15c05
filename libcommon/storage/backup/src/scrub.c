/* Finds damaged copies in the repository while the store still has their blocks.
 *
 * A block is copied once and then shared by all later backups, so one changed bit would spoil them
 * all. Reading every copy each time would make an incremental backup as expensive as a full one. So
 * each backup reads a part of them, in the order of their names, and notes in its manifest where it
 * has stopped. The next one continues there, and wraps around at the end.
 *
 * A copy that the previous backup does not list is always read. It may be from a run that was
 * killed before it had read it back, or it was found damaged and could not be replaced. */
#include "scrub_private.h"

#include "verify_private.h"

#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#include <stdio.h>

/* So many backups read all copies once. With a backup a day, damage is found within a month. */
#define ROUND_BACKUPS 30u

/* What is known of one object of the repository. */
struct copy {
    const Store__BlockEntry *block; /* NULL: the new backup does not need this object. */
    bool is_in_previous;
};

struct scrub {
    const struct tide_backup_options *options;
    struct tide_mover *mover;
    struct scrub_result *result;
    struct copy *copies; /* One for each element of the repository's list. */
    uint64_t bytes;      /* All copies that the new backup needs have this size together. */
};

bool tide__backup_repository_name(struct tide_slice name, struct tide_block_name *out)
{
    struct tide_block_name object, hot;

    (void)tide_block_name_target(name, &object);
    (void)tide_block_name_target(tide_block_name_hot(tide_slice_str(object.text), &hot), out);
    return !tide_slice_eq(name, tide_slice_str(out->text));
}

/* Returns the copy of a block, or NULL if the repository has none of its size. */
static struct copy *copy_find(const struct scrub *scrub, const Store__BlockEntry *block)
{
    const struct tide_repository *repository = scrub->options->repository;
    const struct tide_repository_object *object;
    struct tide_block_entry entry;
    struct tide_block_name name;

    if (tide_block_entry_from_message(block, &entry) != TIDE_OK)
        return NULL;
    (void)tide__backup_repository_name(entry.name, &name);
    object = tide_repository_find(repository, tide_slice_str(name.text));
    if (object == NULL || object->bytes != entry.bytes)
        return NULL;
    return &scrub->copies[object - repository->list];
}

static void note_needed(struct scrub *scrub, const Backup__Backup *listing)
{
    for (size_t i = 0; i < listing->n_blocks; i++) {
        struct copy *copy = copy_find(scrub, listing->blocks[i]);

        if (copy == NULL || copy->block != NULL) /* Shards may share a block. */
            continue;
        copy->block = listing->blocks[i];
        scrub->bytes += copy->block->bytes;
    }
}

static void note_previous(struct scrub *scrub, const Backup__Backup *previous)
{
    struct tide_block_name *cursor = &scrub->result->cursor;

    snprintf(cursor->text, sizeof(cursor->text), "%.*s",
             TIDE_SLICE_ARGS(tide_proto_slice(previous->scrub_cursor)));
    for (size_t i = 0; i < previous->n_blocks; i++) {
        struct copy *copy = copy_find(scrub, previous->blocks[i]);

        if (copy != NULL)
            copy->is_in_previous = true;
    }
}

/* Reads the newest readable backup of the same installation and tenant, if there is one. */
static enum tide_err read_previous(struct scrub *scrub, const Backup__Backup *listing,
                                   struct tide_diag *diag)
{
    struct tide_repository *repository = scrub->options->repository;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = repository->backup_count; err == TIDE_OK && i-- > 0;) {
        struct tide_diag cause = {""};
        Backup__Backup *other = NULL;

        tide_arena_reset(arena);
        err = tide_backup_read(repository, &repository->backups[i], arena, &other, &cause);
        if (tide__backup_is_damage(err)) {
            err = TIDE_OK;
        } else if (err != TIDE_OK) {
            tide_diag_set(diag, "%s", cause.text);
        } else if (tide_backups_have_same_source(other, listing)) {
            note_previous(scrub, other);
            break;
        }
    }
    tide_arena_free(arena);
    return err;
}

/* Verifies the i-th object of the repository, and notes it if it is damaged. */
static enum tide_err copy_verify(const struct scrub *scrub, size_t i, struct tide_diag *diag)
{
    const struct tide_backup_options *options = scrub->options;
    struct tide_diag cause = {""};
    struct tide_block_entry entry;
    enum tide_err err = tide_block_entry_from_message(scrub->copies[i].block, &entry);

    if (err != TIDE_OK)
        return err;
    entry.name = tide_slice_str(options->repository->list[i].name);
    scrub->result->verified++;
    err = tide_mover_verify(scrub->mover, options->repository->objects,
                            options->repository->list[i].name, &entry, &cause);
    if (err == TIDE_OK)
        return TIDE_OK;
    if (!tide__backup_is_damage(err))
        return tide_diag_err(diag, err, "%s", cause.text);
    if (options->bad_copy != NULL)
        options->bad_copy(options->context, cause.text);
    if (tide_map_add(&scrub->result->damaged, entry.name, sizeof(struct tide_map_node)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    return TIDE_OK;
}

/* Verifies the part that follows the cursor, and the copies that the previous backup lacks. */
static enum tide_err copies_verify(const struct scrub *scrub, struct tide_diag *diag)
{
    const struct tide_repository *repository = scrub->options->repository;
    struct tide_block_name *cursor = &scrub->result->cursor;
    uint64_t read_bytes = 0;
    size_t first = 0;
    enum tide_err err = TIDE_OK;

    while (first < repository->count && strcmp(repository->list[first].name, cursor->text) <= 0)
        first++;
    for (size_t step = 0; err == TIDE_OK && step < repository->count; step++) {
        const size_t i = (first + step) % repository->count;
        const struct copy *copy = &scrub->copies[i];
        const bool is_in_part = read_bytes < scrub->bytes / ROUND_BACKUPS ||
                                read_bytes < scrub->options->verify_bytes_min;

        if (copy->block == NULL || (copy->is_in_previous && !is_in_part))
            continue;
        err = copy_verify(scrub, i, diag);
        if (is_in_part) {
            read_bytes += copy->block->bytes;
            snprintf(cursor->text, sizeof(cursor->text), "%s", repository->list[i].name);
        }
    }
    return err;
}

enum tide_err tide__backup_scrub(const struct tide_backup_options *options,
                                 struct tide_mover *mover, const Backup__Backup *listing,
                                 struct scrub_result *out, struct tide_diag *diag)
{
    struct scrub scrub = {.options = options, .mover = mover, .result = out};
    enum tide_err err = TIDE_OK;

    scrub.copies = tide_mem_array(options->repository->count, sizeof(*scrub.copies));
    if (scrub.copies == NULL)
        return TIDE_ERR_NO_MEMORY;
    note_needed(&scrub, listing);
    if (scrub.bytes > 0)
        err = read_previous(&scrub, listing, diag);
    if (err == TIDE_OK)
        err = copies_verify(&scrub, diag);
    tide_mem_free(scrub.copies);
    return err;
}
