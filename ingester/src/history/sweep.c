/* Compares a store with the catalogs: finds listed blocks that are missing from the store, and
 * objects that no catalog lists. Of the latter, it deletes those that the shard knows to be its own
 * abandoned uploads. */
#include "history_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

/* Limit for the names of unlisted objects in memory. Further ones are not counted. */
#define UNLISTED_BYTES_MAX ((size_t)16 << 20)

/* ---- Listing ---- */

static void note_if_unlisted(struct sweep *sweep, uint32_t shard, const char *name)
{
    struct shard_state *state = tide__history_led_state(sweep->ingester, shard);

    if (state != NULL && !tide__state_lists_block(state, tide_slice_str(name)) &&
        sweep->unlisted.len < UNLISTED_BYTES_MAX)
        tide_buf_add(&sweep->unlisted, name, strlen(name) + 1);
    tide__state_unref(state);
}

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct sweep *sweep = context;
    struct store_listing *listing = &sweep->listing;
    uint32_t shard;

    (void)size;
    if (!tide_block_name_shard(name, &shard))
        return true;
    sweep->err = tide_mem_grow((void **)&listing->hashes, &listing->capacity, listing->count + 1,
                               sizeof(*listing->hashes));
    if (sweep->err != TIDE_OK)
        return false;
    listing->hashes[listing->count++] = tide_hash64(tide_slice_str(name), 0);
    if (modified_ms < tide_clock_wall_ms() - TIDE_BLOCK_UNREFERENCED_MS)
        note_if_unlisted(sweep, shard, name);
    return true;
}

enum tide_err tide__sweep_begin(struct sweep *sweep, const _Atomic bool *stop,
                                struct tide_diag *diag)
{
    struct store_listing *listing = &sweep->listing;
    struct tide_objects *store = tide__store(sweep->ingester);
    enum tide_err err;

    err = store == NULL ? TIDE_ERR_CANCELED : tide_objects_list(store, "", see_object, sweep, diag);
    tide_sort(listing->hashes, listing->count, sizeof(*listing->hashes), tide_compare_u64);
    listing->links = tide__links_new(sweep->ingester, stop);
    return err == TIDE_OK ? sweep->err : err;
}

void tide__sweep_end(struct sweep *sweep)
{
    tide__links_free(sweep->listing.links);
    tide_mem_free(sweep->listing.hashes);
    tide_buf_deinit(&sweep->unlisted);
}

/* ---- One shard ---- */

struct suspect_search {
    const struct sweep *sweep;
    struct catalog *suspects;
    bool has_links;
};

/* Copies the live blocks that the listing lacks. Without memory, some are left to the next sweep.
 */
static void find_suspects(void *context, const struct shard_state *state)
{
    const struct suspect_search *search = context;
    const struct sweep *sweep = search->sweep;
    struct catalog *out = search->suspects;

    for (size_t i = 0; i < state->blocks.count && out->count < tide_knobs.sweep_suspects_max; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);
        struct tide_slice object = entry->name;
        struct tide_block_name target;

        if (!search->has_links && tide_block_name_target(entry->name, &target))
            object = tide_slice_str(target.text);
        if (!tide__listing_has(&sweep->listing, object)) {
            TIDE_CODE_PROBE("gc: a listing lacks a live block");
            (void)!tide__catalog_add(out, entry);
        }
    }
}

static void count_missing(struct sweep *sweep, uint32_t shard, struct shard_state *state)
{
    struct catalog suspects = {.count = 0};
    struct tide_slice first = {NULL, 0};
    uint64_t count = 0;

    tide__state_read(
        state, find_suspects,
        &(struct suspect_search){sweep, &suspects, tide__store_is_replicated(sweep->ingester)});
    for (size_t i = 0; i < suspects.count; i++) {
        const struct tide_slice name = tide__catalog_at(&suspects, i)->name;
        bool exists, is_live;

        if (tide__block_exists(sweep->ingester, name, &exists, NULL) != TIDE_OK || exists)
            continue;
        /* A compaction may have replaced it just now. */
        is_live = tide__state_has_block(state, name);
        if (is_live && count++ == 0)
            first = name;
    }
    if (count > 0)
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "blocks are missing from the object store; queries that need them will fail",
                 "shard=%u blocks=%llu first=%.*s", shard, (unsigned long long)count,
                 TIDE_SLICE_ARGS(first));
    sweep->missing += count;
    tide__catalog_deinit(&suspects);
}

/* Deletes an unlisted object if it is of an abandoned upload. Returns whether it is of any upload
 * that the shard knows, so that no operator has to look at it. */
static bool collect_upload(const struct sweep *sweep, struct shard_state *state, const char *name,
                           bool is_writer)
{
    struct block_facts facts = {.status = BLOCK_UNLISTED, .is_writer = is_writer};
    struct tide_diag diag = {{0}};
    enum upload_state upload;
    enum tide_err err;

    upload = tide__state_upload(state, tide_upload_id_of(name));
    if (upload == UPLOAD_ABANDONED) {
        TIDE_CODE_PROBE("gc: an abandoned upload is found");
        facts.status = BLOCK_ABANDONED;
    }
    err = tide__block_delete(sweep->ingester->options.objects, name, &facts, &diag);
    if (err != TIDE_OK && err != TIDE_END)
        tide_log(TIDE_LOG_WARN, "ingester", "failed to delete an unfinished upload; will retry",
                 "block=%s error=%s", name, diag.text);
    return upload != UPLOAD_UNKNOWN;
}

static void judge_unlisted(struct sweep *sweep, uint32_t shard, struct shard_state *state,
                           bool is_writer)
{
    const uint32_t epoch = state->routing_epoch;
    const char *first = NULL;
    uint64_t count = 0;

    for (size_t at = 0; at < sweep->unlisted.len;) {
        const char *name = (const char *)sweep->unlisted.ptr + at;
        uint32_t named_shard;

        at += strlen(name) + 1;
        if (!tide_block_name_shard(name, &named_shard) || named_shard != shard ||
            tide__state_lists_block(state, tide_slice_str(name)))
            continue;
        if (epoch != 0 && !tide__store_is_replicated(sweep->ingester) &&
            tide__links_find(sweep->listing.links, shard, epoch, name) != LINK_UNUSED)
            continue;
        if (collect_upload(sweep, state, name, is_writer))
            continue;
        if (count++ == 0)
            first = name;
    }
    if (count > 0) {
        TIDE_CODE_PROBE("gc: a store has unreferenced blocks");
        tide_log(TIDE_LOG_WARN, "ingester",
                 "the object store has blocks that no shard lists; they stay until they are "
                 "taken in or removed (docs/how-to/lost-blocks.md)",
                 "shard=%u blocks=%llu first=%s", shard, (unsigned long long)count, first);
    }
    sweep->unreferenced += count;
}

void tide__sweep_shard(struct sweep *sweep, uint32_t shard, bool is_writer)
{
    struct shard_state *state;

    if (tide__confirmed_state(sweep->ingester, shard, &state, NULL) != TIDE_OK)
        return;
    if (!atomic_load(&state->is_attaching)) {
        count_missing(sweep, shard, state);
        /* A reader lags behind the writer, and earlier backups have blocks of their own. */
        if (!tide__stores_are_read_only(sweep->ingester))
            judge_unlisted(sweep, shard, state, is_writer);
    }
    tide__state_unref(state);
}
