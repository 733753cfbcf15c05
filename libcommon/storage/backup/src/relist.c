#include "relist_private.h"

#include "tide/proto/proto.h"

#include "backup.pb-c.h"

static bool is_before(ProtobufCBinaryData tenant, uint32_t shard, struct tide__backup_part part)
{
    const int order = tide_slice_cmp(tide_proto_slice(tenant), part.tenant);

    return order != 0 ? order < 0 : shard < part.shard;
}

/* Adds the blocks and tombstones of the finished parts to a list, or those of the others. */
static void add_parts(const Backup__Backup *from, struct tide__backup_part unfinished,
                      bool of_finished, Backup__Backup *to)
{
    for (size_t i = 0; i < from->n_blocks; i++)
        if (is_before(from->blocks[i]->tenant, from->blocks[i]->shard, unfinished) == of_finished)
            to->blocks[to->n_blocks++] = from->blocks[i];
    for (size_t i = 0; i < from->n_tombstones; i++)
        if (is_before(from->tombstones[i]->tenant, from->tombstones[i]->shard, unfinished) ==
            of_finished)
            to->tombstones[to->n_tombstones++] = from->tombstones[i];
}

/* This is the order of the tombstones in a catalog. */
static int by_shard_and_index(const void *a, const void *b)
{
    const Store__Tombstone *x = *(Store__Tombstone *const *)a, *y = *(Store__Tombstone *const *)b;

    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    return (x->index > y->index) - (x->index < y->index);
}

static enum tide_err combine(const Backup__Backup *older, const Backup__Backup *newer,
                             struct tide__backup_part unfinished, struct tide_arena *arena,
                             struct tide_buf *out)
{
    Backup__Backup both = *newer;

    /* The finished parts lack what a restore has brought meanwhile, so they do not replace it. */
    both.n_ancestors = older->n_ancestors;
    both.ancestors = older->ancestors;
    both.n_blocks = both.n_tombstones = 0;
    both.blocks = tide_arena_new_array(arena, older->n_blocks + newer->n_blocks + 1,
                                       sizeof(Store__BlockEntry *));
    both.tombstones = tide_arena_new_array(arena, older->n_tombstones + newer->n_tombstones + 1,
                                           sizeof(Store__Tombstone *));
    if (both.blocks == NULL || both.tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    add_parts(older, unfinished, true, &both);
    add_parts(newer, unfinished, false, &both);
    tide_sort(both.tombstones, both.n_tombstones, sizeof(Store__Tombstone *), by_shard_and_index);
    tide_proto_write(&both, out);
    return TIDE_OK;
}

enum tide_err tide__backup_relist(struct tide_slice older, struct tide_slice newer,
                                  struct tide__backup_part unfinished, struct tide_buf *out)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Backup__Backup *before =
        tide_proto_read_new(&backup__backup__descriptor, older, &arena, &err);
    const Backup__Backup *after =
        before == NULL ? NULL : tide_proto_read(&backup__backup__descriptor, newer, arena, &err);

    /* An adoption gives the store another incarnation, and may give its blocks other indexes. */
    if (after != NULL && before->shards == after->shards &&
        before->incarnation == after->incarnation)
        err = combine(before, after, unfinished, arena, out);
    else if (after != NULL)
        tide_buf_slice(out, newer);
    tide_arena_free(arena);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}
