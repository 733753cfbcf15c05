/* Keeps a copy of a data directory from sweeping the cold store, where it would delete the blocks
 * that it does not know. Before each sweep of a shard, its leader records the commit index in the
 * name of a marker, "store/log-SHARD-INDEX". A later leader has all committed entries. So if its
 * log ends before a marker, it was rolled back, or another copy is running. */
#include "blocks_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/object/migration.h"

#include <inttypes.h>
#include <stdio.h>

#define PREFIX "store/log-"
/* It stops all copies, because the shorter log grows, and either one may be the original. */
#define DIVERGED PREFIX "diverged"
#define NAME_BYTES 64u

struct fence_marker {
    int64_t shard, index;
};

static const char *name_of(struct fence_marker marker, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, PREFIX "%" PRId64 "-%" PRId64, marker.shard, marker.index);
    return out;
}

static void set_diverged(struct cold_fence *fence)
{
    fence->err = tide_diag_err(fence->diag, TIDE_ERR_IO,
                               "tiering.store was used by two copies of a data directory, or one "
                               "was rolled back (docs/tiering.md, \"Copies of a data directory\")");
}

static bool see_marker(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct cold_fence *fence = context;
    struct fence_marker marker;
    char shard[11], index[20];

    (void)size, (void)modified_ms;
    if (strcmp(name, DIVERGED) == 0) {
        set_diverged(fence);
    } else if (sscanf(name, PREFIX "%10[0-9]-%19[0-9]", shard, index) == 2 &&
               tide_number_parse_i64(tide_slice_str(shard), &marker.shard) &&
               tide_number_parse_i64(tide_slice_str(index), &marker.index)) {
        fence->err = tide_mem_grow((void **)&fence->markers, &fence->capacity, fence->count + 1,
                                   sizeof(marker));
        if (fence->err == TIDE_OK)
            fence->markers[fence->count++] = marker;
    }
    return fence->err == TIDE_OK;
}

enum tide_err tide__fence_init(struct cold_fence *fence, struct tide_ingester *ingester,
                               struct tide_diag *diag)
{
    struct tide_objects *objects = ingester->options.objects;
    enum tide_err err;

    *fence = (struct cold_fence){
        .ingester = ingester, .generation = tide_objects_generation(objects), .diag = diag};
    fence->store = tide_objects_cold(objects);
    err = fence->store == NULL ? TIDE_ERR_CANCELED : tide__ownership_check_cold(ingester, diag);
    if (err == TIDE_OK)
        err = tide_objects_list(fence->store, PREFIX, see_marker, fence, diag);
    return err == TIDE_OK ? fence->err : err;
}

void tide__fence_deinit(struct cold_fence *fence)
{
    tide_mem_free(fence->markers);
}

/* Returns whether the object was stored. */
static bool put(struct cold_fence *fence, const char *name)
{
    char path[4200];

    snprintf(path, sizeof(path), "%s/archive/cold-marker", fence->ingester->data_dir);
    fence->put_err = tide_file_save(path, TIDE_SLICE("See docs/tiering.md.\n"), fence->diag);
    if (fence->put_err == TIDE_OK)
        fence->put_err = tide_objects_put(fence->store, name, path, fence->diag);
    return fence->put_err == TIDE_OK;
}

static void advance(struct cold_fence *fence, struct fence_marker marker)
{
    char name[NAME_BYTES];

    if (fence->put_err != TIDE_OK || !put(fence, name_of(marker, name)))
        return;
    for (size_t i = 0; i < fence->count; i++)
        if (fence->markers[i].shard == marker.shard) /* After an error, the next sweep does it. */
            (void)!tide_objects_remove(fence->store, name_of(fence->markers[i], name), NULL);
}

/* Returns false unless this node proves that it leads the shard. */
static bool leader_stats(struct tide_ingester *ingester, uint32_t id,
                         struct tide_raft_group_stats *out)
{
    const struct tide_pin_request select = {.shards = &id, .shard_count = 1};
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct tide_pinned pinned;
    bool leads;

    if (shard == NULL)
        return false;
    leads = tide_ingester_pin(ingester, &select, NULL, &pinned, NULL) == TIDE_OK;
    if (leads) {
        tide_raft_group_stats(shard->group, out);
        tide_pinned_release(&pinned);
    }
    tide__shard_release(shard);
    return leads;
}

bool tide__fence_pass(struct cold_fence *fence, uint32_t shard)
{
    struct tide_raft_group_stats stats;
    uint64_t newest = 0;

    if (fence->err != TIDE_OK || !leader_stats(fence->ingester, shard, &stats))
        return false;
    for (size_t i = 0; i < fence->count; i++)
        if (fence->markers[i].shard == shard && (uint64_t)fence->markers[i].index > newest)
            newest = (uint64_t)fence->markers[i].index;
    if (fence->generation != tide_objects_generation(fence->ingester->options.objects)) {
        fence->err = TIDE_ERR_CANCELED; /* The listed store may not be the one that was checked. */
    } else if (newest > stats.last_index) {
        set_diverged(fence);
        (void)put(fence, DIVERGED);
    } else if (newest < stats.commit_index) {
        advance(fence, (struct fence_marker){shard, (int64_t)stats.commit_index});
    }
    return fence->err == TIDE_OK;
}
