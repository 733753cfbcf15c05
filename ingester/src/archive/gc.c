/* Deletes the periods that flushes have covered, and then the tombstones that only they have
 * needed.
 *
 * The coverage in a manifest is the deletion mark of a period. Only the store's manifests count,
 * because they are what an attach would see. A period goes as a whole, since its later segments
 * need the definitions in the earlier ones. Each node deletes the periods that it has written, and
 * the leader of shard 0 also those that are so old that their writers have ended them. */
#include "archive_parts_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* Twice the length of a period leaves room for clocks that differ. */
#define ENDED_MS INT64_C(3600000)

TIDE_COUNTER(deletions, "tide_ingester_archive_segments_deleted_total", "",
             "Segments deleted from the WAL archive, because flushes have covered them.");

/* What the newest manifest of a shard says. */
struct published {
    bool is_read;
    struct coverage coverage;
};

struct collection {
    struct tide_ingester *ingester;
    struct archive_listing *listing;
    struct tide_routing routing;
    uint32_t writer_shard; /* This node leads it. */
    bool is_confirmed;     /* The store has shown that this shard is still its writer. */
    struct tide_manifest_list manifests; /* Listed when the first one is needed. */
    bool has_manifests;
    struct published *published; /* For each shard. */
    struct tide_diag *diag;
};

/* ---- The writer ---- */

static bool is_writer(const struct collection *collection, uint32_t shard)
{
    return tide__history_role(collection->ingester, shard) == WRITER_ACTIVE;
}

/* Returns whether this node leads a shard that is the writer as far as it knows, and gets one. */
static bool find_writer(const struct collection *collection, uint32_t *shard)
{
    for (*shard = 0; *shard < collection->routing.shard_count; (*shard)++)
        if (is_writer(collection, *shard))
            return true;
    return false;
}

/* A shard learns of a takeover only when it looks at the store, so it looks before the first
 * deletion. Errors: TIDE_ERR_CANCELED, it is no longer the writer; those of the store. */
static enum tide_err confirm_writer(struct collection *collection)
{
    enum tide_err err;

    if (collection->is_confirmed)
        return TIDE_OK;
    err = tide__history_sync(collection->ingester, collection->writer_shard, collection->diag);
    if (!is_writer(collection, collection->writer_shard))
        return TIDE_ERR_CANCELED;
    /* A full disk has no room for a manifest until something is deleted. */
    collection->is_confirmed = err == TIDE_OK || err == TIDE_ERR_DISK_FULL;
    return collection->is_confirmed ? TIDE_OK : err;
}

/* ---- Periods ---- */

static bool covers(const struct coverage *coverage, const struct extent *total)
{
    return tide__is_covered(&coverage->of[total->signal], total->last_index, total->times.max_ms);
}

/* Returns false if a replica on this node shows that a period is needed. That saves requests. */
static bool may_be_covered(const struct collection *collection, const struct period *period)
{
    bool is_covered = true;

    for (size_t i = 0; is_covered && i < period->summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(period->summary->totals[i]);
        struct tide_shard *shard = total.shard < collection->routing.shard_count
                                       ? tide__shard_use(collection->ingester, total.shard)
                                       : NULL;
        struct shard_state *state;
        struct coverage coverage;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        coverage = tide__state_coverage(state);
        is_covered = !tide__extent_overlaps(&total, &state->range) || covers(&coverage, &total);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    return is_covered;
}

/* Reads the coverage of a shard. It stays empty if there is no manifest that can be relied on. */
static enum tide_err read_published(struct collection *collection, uint32_t shard)
{
    struct tide_objects *store = collection->listing->store;
    struct tide_manifest_list of_shard;
    const History__Manifest *manifest;
    struct tide_arena *arena;
    enum tide_err err = TIDE_OK;

    if (!collection->has_manifests)
        err = tide_manifests_list(store, TIDE_MANIFEST_ALL_SHARDS, &collection->manifests,
                                  collection->diag);
    collection->has_manifests = true;
    collection->published[shard].is_read = true;
    of_shard = tide_manifests_of_shard(&collection->manifests, shard);
    if (err != TIDE_OK || of_shard.count == 0)
        return err;
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY
                        : tide_manifest_get(store, tide_manifests_last(&of_shard), arena, &manifest,
                                            collection->diag);
    /* After a split that this node does not know, the manifest speaks of fewer keys. */
    if (err == TIDE_OK && manifest->coverage != NULL &&
        manifest->coverage->last_child < collection->routing.shard_count)
        collection->published[shard].coverage = tide__coverage_from_message(manifest->coverage);
    tide_arena_free(arena);
    return err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err; /* A newer one has just replaced it. */
}

/* Returns TIDE_END unless the manifests of all shards with keys of an extent cover it. */
static enum tide_err check_covered(struct collection *collection, const struct extent *total)
{
    for (uint32_t shard = 0; shard < collection->routing.shard_count; shard++) {
        const struct tide_shard_range range = tide_routing_range(&collection->routing, shard);
        enum tide_err err = TIDE_OK;

        if (!tide__extent_overlaps(total, &range))
            continue;
        if (!collection->published[shard].is_read)
            err = read_published(collection, shard);
        if (err != TIDE_OK)
            return err;
        if (!covers(&collection->published[shard].coverage, total))
            return TIDE_END;
    }
    return TIDE_OK;
}

/* Returns TIDE_END if the period stays. */
static enum tide_err delete_if_covered(struct collection *collection, struct period *period,
                                       const _Atomic bool *stop)
{
    struct tide_objects *store = collection->listing->store;
    char name[TIDE__SEGMENT_NAME_BYTES];
    enum tide_err err = tide__period_summarize(collection->listing, period, collection->diag);

    if (err != TIDE_OK)
        return err;
    /* One without a readable header stays for the operator, like an unreferenced block. */
    if (period->summary == NULL ||
        period->summary->identity_seed != collection->ingester->identity_seed ||
        !may_be_covered(collection, period))
        return TIDE_END;
    for (size_t i = 0; err == TIDE_OK && i < period->summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(period->summary->totals[i]);

        err = check_covered(collection, &total);
    }
    if (err == TIDE_OK)
        err = confirm_writer(collection);
    if (err != TIDE_OK)
        return err;
    TIDE_CODE_PROBE("archive: a covered period is deleted");
    /* The last segment goes last, so what an interruption leaves still has the same summary. */
    for (size_t i = 0; err == TIDE_OK && i < period->count; i++) {
        err = *stop ? TIDE_ERR_CANCELED
                    : tide_objects_remove(store, tide__segment_name(&period->segments[i], name),
                                          collection->diag);
        tide_metric_add(&deletions, err == TIDE_OK);
    }
    period->is_deleted = err == TIDE_OK;
    return err;
}

/* Returns whether it is this node's job to delete a period. */
static bool is_responsible(const struct collection *collection, const struct period *period,
                           int64_t ended_before_ms)
{
    if (period->id.node == collection->ingester->cluster.node)
        return period->id.start_ms < ended_before_ms;
    return is_writer(collection, 0) && period->id.start_ms < tide_clock_wall_ms() - ENDED_MS;
}

/* ---- Tombstones ---- */

struct counting {
    struct tide_slice tenant;
    uint64_t count;
};

static void count_tombstones(void *context, const struct shard_state *state)
{
    struct counting *counting = context;
    const struct catalog *marked = &state->marked;
    const struct catalog *const lists[] = {marked, &state->blocks};

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (size_t k = 0; k < lists[i]->tombstone_count; k++) {
            const struct tide_tombstone *tombstone = &lists[i]->tombstones[k]->tombstone;

            counting->count +=
                tide__archive_needs(marked, tombstone) &&
                (counting->tenant.len == 0 || tide_slice_eq(counting->tenant, tombstone->tenant));
        }
    }
    /* The tenant of a reverted one is not known any more. */
    for (size_t i = 0; marked->archive_floor != 0 && i < marked->ended.count; i++)
        counting->count += marked->ended.list[i].is_reverted &&
                           marked->ended.list[i].index > marked->archive_floor;
}

uint64_t tide__archive_count_tombstones(struct shard_state *state, struct tide_slice tenant)
{
    struct counting counting = {.tenant = tenant};

    tide__state_read(state, count_tombstones, &counting);
    return counting.count;
}

/* Returns the lowest index that a record of a shard can have, unless a segment has it. Returns 0 if
 * the floor of the shard should stay. */
static uint64_t unarchived_index(struct tide_ingester *ingester, uint32_t shard)
{
    struct shard_state *state = tide__history_led_state(ingester, shard);
    struct state_summary summary;
    uint64_t index = 0;

    if (state == NULL)
        return 0;
    summary = tide__state_summary(state);
    if (summary.replay == 0 && tide__history_role(ingester, shard) == WRITER_ACTIVE &&
        tide__archive_count_tombstones(state, TIDE_SLICE("")) > 0)
        index = tide_min_u64(summary.catalog_index, tide__backlog_first_index(state));
    tide__state_unref(state);
    return index;
}

static enum tide_err set_floor(struct tide_ingester *ingester, uint32_t shard, uint64_t index)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    enum tide_err err;

    change.what_case = ARCHIVE__CHANGE__WHAT_FLOOR_INDEX;
    change.floor_index = index;
    err = tide__archive_propose(ingester, shard, &change);
    return err == TIDE_ERR_NOT_LEADER ? TIDE_OK : err;
}

/* Returns the lowest index of the records with some keys in the periods that are left, or 0 if that
 * is not known. */
static uint64_t first_index(const struct archive_listing *listing,
                            const struct tide_shard_range *range)
{
    uint64_t index = listing->store == NULL ? 0 : UINT64_MAX;

    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];

        if (!period->is_summarized)
            return 0;
        for (size_t k = 0; period->summary != NULL && k < period->summary->n_totals; k++) {
            const struct extent total = tide__extent_from_message(period->summary->totals[k]);

            if (!period->is_deleted && tide__extent_overlaps(&total, range))
                index = tide_min_u64(index, total.first_index);
        }
    }
    return index;
}

/* Raises the floor of a shard to the lowest index in the periods that are left, or to `index`. */
static enum tide_err raise_floor(const struct collection *collection, uint32_t shard,
                                 uint64_t index)
{
    struct shard_state *state;
    bool is_higher;
    const enum tide_err err = tide__listing_summarize(collection->listing, collection->diag);

    state = err == TIDE_OK ? tide__history_led_state(collection->ingester, shard) : NULL;
    if (state == NULL)
        return err;
    index = tide_min_u64(index, first_index(collection->listing, &state->range));
    is_higher = index > tide__state_summary(state).archive_floor;
    tide__state_unref(state);
    return is_higher ? set_floor(collection->ingester, shard, index) : TIDE_OK;
}

/* A store may be set again, with its old segments. They must not count without their tombstones, so
 * the floor rises above them. */
void tide__archive_release_tombstones(struct tide_ingester *ingester)
{
    if (tide_objects_cold(ingester->options.objects) != NULL) /* That may have the archive. */
        return;
    for (uint32_t shard = 0; shard < ingester->shard_count; shard++) {
        const uint64_t index = unarchived_index(ingester, shard);

        if (index != 0 && tide__history_lose_archive(ingester, shard) == TIDE_OK)
            (void)!set_floor(ingester, shard, index); /* The next call tries again. */
    }
}

/* ---- Both ---- */

static enum tide_err collect(struct collection *collection, const uint64_t *unarchived,
                             int64_t ended_before_ms, const _Atomic bool *stop)
{
    struct archive_listing *listing = collection->listing;
    struct tide_objects *store = tide__store(collection->ingester);
    enum tide_err err =
        store == NULL ? TIDE_ERR_CANCELED : tide__listing_update(listing, store, collection->diag);

    for (size_t i = 0; err == TIDE_OK && i < listing->count; i++) {
        if (is_responsible(collection, &listing->periods[i], ended_before_ms))
            err = delete_if_covered(collection, &listing->periods[i], stop);
        err = err == TIDE_END ? TIDE_OK : err;
    }
    for (uint32_t shard = 0; err == TIDE_OK && shard < collection->routing.shard_count; shard++)
        if (unarchived[shard] != 0)
            err = raise_floor(collection, shard, unarchived[shard]);
    return err;
}

enum tide_err tide__archive_collect(struct tide_ingester *ingester, struct archive_listing *listing,
                                    int64_t ended_before_ms, const _Atomic bool *stop,
                                    struct tide_diag *diag)
{
    struct collection collection = {.ingester = ingester,
                                    .listing = listing,
                                    .routing = tide_ingester_routing(ingester),
                                    .diag = diag};
    const uint32_t shard_count = collection.routing.shard_count;
    uint64_t *unarchived;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (!find_writer(&collection, &collection.writer_shard))
        return TIDE_OK;
    unarchived = tide_mem_array(shard_count, sizeof(*unarchived));
    collection.published = tide_mem_array(shard_count, sizeof(*collection.published));
    /* This comes before the listing, so each record is in one of the two. */
    for (uint32_t shard = 0; unarchived != NULL && shard < shard_count; shard++)
        unarchived[shard] = unarchived_index(ingester, shard);
    if (unarchived != NULL && collection.published != NULL)
        err = collect(&collection, unarchived, ended_before_ms, stop);
    tide_mem_free(collection.manifests.list);
    tide_mem_free(collection.published);
    tide_mem_free(unarchived);
    return err;
}
