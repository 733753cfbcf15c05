/* Selects series. When recent selects, it also tells which blocks exist at that instant. These are
 * opened and get the same selection, and the results are merged. */
#include "merge/merge_private.h"
#include "storage_private.h"

#include "tide/base/mem.h"

#define HASHES_AT_ONCE 256u
/* What the blocks of one selection prefetch at a time takes at most this part of the page cache. */
#define PREFETCH_CACHE_PART 8u

/* The parts of one block. */
struct selected {
    size_t first;    /* Where they begin among all parts. */
    uint64_t digest; /* The sum of the fingerprints of their series. */
};

struct selection {
    struct tide__asking asking;
    struct tide_select select;
    uint64_t prefetch_bytes;        /* For each remote block. */
    struct selected *blocks;        /* One more than there are blocks. */
    struct tide_merge_input *parts; /* One for each lane of each block. Some have no set. */
};

/* ---- One part ---- */

void tide__rows_select_all(struct tide_select *select)
{
    select->present = false;
    select->mint_ms = INT64_MIN;
    select->maxt_ms = INT64_MAX;
}

enum tide_err tide__part_select(const struct tide__asking *a, size_t i,
                                const struct tide_select *select,
                                enum tide_downsample_aggregate lane, struct tide_merge_input *out)
{
    const struct tide_block_entry *entry = &a->list.blocks[i];
    const int64_t resolution_ms = tide_level_resolution_ms(entry->level);
    const size_t hidden_count = tide__asking_hidden(a, i, NULL);
    const struct tide_tombstone **hidden = NULL;
    struct tide_series_set *set;
    struct tide_select own = *select;
    enum tide_err err;

    *out = (struct tide_merge_input){.index = entry->index,
                                     .shard = tide__part_shard(entry),
                                     .min_ms = entry->min_ms,
                                     .max_ms = entry->max_ms,
                                     .present = select->present && tide__asking_present(a, i)};
    if (select->present && !out->present) /* Some of the first series may be left out. */
        own.limit = 0;
    if (resolution_ms > 0) {
        out->max_ms = tide_downsample_interval_end(entry->max_ms, resolution_ms);
        out->resolution_ms = resolution_ms;
        out->samples_max_ms = entry->max_ms;
        out->precedence = tide__rows_precedence(&select->rows, resolution_ms);
        own.mint_ms = tide_downsampled_time(
            tide__time_moved(select->mint_ms, -TIDE_MERGE_RESOLUTION_MS_MAX), lane);
        own.maxt_ms = tide_downsampled_time(
            tide__time_moved(select->maxt_ms, TIDE_MERGE_RESOLUTION_MS_MAX), lane);
        if (select->present)
            tide__rows_select_all(&own);
    }
    if (hidden_count > 0) {
        hidden = tide_mem_array(hidden_count, sizeof(const struct tide_tombstone *));
        if (hidden == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide__asking_hidden(a, i, hidden);
    }
    err = tide_block_select_without(a->blocks[i], &own, hidden, hidden_count, a->limits, &set);
    tide_mem_free(hidden);
    if (err != TIDE_OK)
        return err;
    out->by_labels = select->any_order;
    if (resolution_ms > 0)
        return tide_downsampled_set(set, lane, &out->set);
    out->set = set;
    return TIDE_OK;
}

/* Finds the range of a part's keys. It is taken from the series, not from the block's shard, so
 * that it holds however shards were split or restored. */
static enum tide_err part_hashes(const struct tide__asking *a, struct tide_merge_input *part,
                                 uint64_t *digest)
{
    struct tide_series_set *set = part->set;
    uint32_t min_key = UINT32_MAX, max_key = 0;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        uint32_t keys[HASHES_AT_ONCE];
        uint64_t fingerprints[HASHES_AT_ONCE];

        count = set->count - first < HASHES_AT_ONCE ? set->count - first : HASHES_AT_ONCE;
        err = set->ops->hashes(set, first, count, a->tier->identity_seed, keys,
                               digest == NULL ? NULL : fingerprints);
        for (size_t i = 0; err == TIDE_OK && i < count; i++) {
            min_key = keys[i] < min_key ? keys[i] : min_key;
            max_key = keys[i] > max_key ? keys[i] : max_key;
        }
        for (size_t i = 0; err == TIDE_OK && digest != NULL && i < count; i++)
            *digest += fingerprints[i];
    }
    part->min_key = min_key;
    part->max_key = max_key;
    return err;
}

/* ---- Lanes ---- */

/* Returns the lanes to read of a block. One with samples has one lane. */
static unsigned lanes_of(const struct tide_select *select, const struct tide_block_entry *entry)
{
    const struct tide_downsample_hints *use = &select->rows;
    const int64_t resolution_ms = tide_level_resolution_ms(entry->level);
    unsigned lanes = use->lanes;

    if (resolution_ms == 0 || select->present)
        return 1;
    if (lanes == 0)
        lanes =
            TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);
    if ((lanes & TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_RESETS)) != 0 &&
        resolution_ms > use->aligned_ms)
        lanes &= ~TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);
    return lanes;
}

/* Returns whether shorter rows of the same samples are read, too: a restore lists them apart. */
static bool has_shorter_rows(const struct tide__block_list *list,
                             const struct tide_block_entry *rows)
{
    const struct tide_block_entry *other = rows, *end = list->blocks + list->block_count;

    while (other > list->blocks && other[-1].min_ms == rows->min_ms)
        other--;
    for (; other < end && other->min_ms == rows->min_ms; other++) {
        if (other->shard == rows->shard && other->max_ms == rows->max_ms &&
            tide_level_resolution_ms(other->level) > 0 && other->level < rows->level)
            return true;
    }
    return false;
}

/* Returns whether the reader can use a lane of block i, and tells it of rows that are longer than
 * its windows. The first and the last sample of a row are real ones, which fit into any window. */
static bool fits_windows(const struct tide__block_list *list, size_t i,
                         const struct tide_merge_input *part, enum tide_downsample_aggregate lane)
{
    const struct tide_downsample_hints *use = &list->rows;

    if (use->window_ms == 0 || part->resolution_ms <= use->window_ms ||
        part->resolution_ms <= use->resolution_max_ms || part->set->count == 0)
        return true;
    if (use->too_coarse_ms != NULL && part->resolution_ms > *use->too_coarse_ms &&
        !has_shorter_rows(list, &list->blocks[i]))
        *use->too_coarse_ms = part->resolution_ms;
    return lane != TIDE_DOWNSAMPLE_MIN && lane != TIDE_DOWNSAMPLE_MAX &&
           lane != TIDE_DOWNSAMPLE_SUM;
}

/* ---- All blocks ---- */

static void part_free(struct tide_merge_input *part)
{
    if (part->set != NULL)
        part->set->ops->free(part->set);
    part->set = NULL;
}

/* Loads what the merge will need of a part, while other threads wait for other blocks. */
static enum tide_err part_prepare(struct selection *s, size_t i, struct tide_merge_input *part)
{
    struct tide__asking *a = &s->asking;
    const struct tide_block_info *info = tide_block_info(a->blocks[i]);
    struct tide_series_set *set = part->set;

    if (set->count > 0 && tide_block_is_remote(a->blocks[i])) {
        const uint64_t series = s->prefetch_bytes / (info->sample_bytes / info->series + 1) + 1;

        part->prefetch_series = series < set->count ? (size_t)series : set->count;
    }
    if (a->parallel && part->prefetch_series > 0 && !s->select.present)
        set->ops->prefetch(set, 0, part->prefetch_series, s->select.mint_ms, s->select.maxt_ms);
    return part_hashes(a, part, a->parallel ? &s->blocks[i].digest : NULL);
}

/* Loads the first labels of a block, unless the next block of its shard has the same series. The
 * merged set then takes all labels from that one. */
static enum tide_err labels_prefetch(void *context, size_t i)
{
    const struct selection *s = context;
    const struct tide__block_list *list = &s->asking.list;
    struct tide_series_set *set = s->parts[s->blocks[i].first].set;
    struct tide_arena *arena;
    struct tide_labels labels;
    size_t next = i + 1;

    if (set == NULL || set->count == 0 || !tide_block_is_remote(s->asking.blocks[i]))
        return TIDE_OK;
    while (next < list->block_count && list->blocks[next].shard != list->blocks[i].shard)
        next++;
    if (next < list->block_count && s->blocks[next].digest == s->blocks[i].digest)
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)!set->ops->labels(set, 0, arena, &labels); /* Whoever needs them gets the error. */
    tide_arena_free(arena);
    return TIDE_OK;
}

static enum tide_err block_select(void *context, size_t i)
{
    struct selection *s = context;
    const unsigned lanes = lanes_of(&s->select, &s->asking.list.blocks[i]);
    struct tide_merge_input *first = &s->parts[s->blocks[i].first], *part = first;
    enum tide_err err = TIDE_OK;

    for (unsigned lane = 0; err == TIDE_OK && lane < TIDE_DOWNSAMPLE_AGGREGATES; lane++) {
        if ((lanes & TIDE_DOWNSAMPLE_BIT(lane)) == 0)
            continue;
        err = tide__part_select(&s->asking, i, &s->select, (enum tide_downsample_aggregate)lane,
                                part);
        if (err == TIDE_OK)
            err = part_prepare(s, i, part);
        part++;
    }
    while (err != TIDE_OK && part > first)
        part_free(--part);
    return err;
}

/* Moves the parts that the reader can use to the front, and frees the others. Returns their number.
 */
static size_t parts_gather(struct selection *s)
{
    const struct tide__block_list *list = &s->asking.list;
    size_t count = 0;

    for (size_t i = 0; i < list->block_count; i++) {
        const unsigned lanes = lanes_of(&s->select, &list->blocks[i]);
        struct tide_merge_input *part = &s->parts[s->blocks[i].first];

        for (unsigned lane = 0; lane < TIDE_DOWNSAMPLE_AGGREGATES; lane++) {
            if ((lanes & TIDE_DOWNSAMPLE_BIT(lane)) == 0)
                continue;
            if (part->set != NULL &&
                !fits_windows(list, i, part, (enum tide_downsample_aggregate)lane))
                part_free(part);
            if (part->set != NULL)
                s->parts[count++] = *part;
            part++;
        }
    }
    return count;
}

/* Selects the series of all open blocks. Leaves *count parts, and room for one more. */
static enum tide_err blocks_select(struct selection *s, size_t *count, struct tide_diag *diag)
{
    const struct tide__block_list *list = &s->asking.list;
    enum tide_err err;

    s->blocks = tide_mem_array(list->block_count + 1, sizeof(*s->blocks));
    if (s->blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < list->block_count; i++)
        s->blocks[i + 1].first =
            s->blocks[i].first + (size_t)__builtin_popcount(lanes_of(&s->select, &list->blocks[i]));
    s->parts = tide_mem_array(s->blocks[list->block_count].first + 1, sizeof(*s->parts));
    if (s->parts == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->prefetch_bytes = s->asking.tier->cache_bytes_max / PREFETCH_CACHE_PART /
                        (tide__asking_remote(&s->asking) + 1);
    err = tide__asking_each(&s->asking, block_select, s, diag);
    if (err == TIDE_OK && s->asking.parallel)
        err = tide__asking_each(&s->asking, labels_prefetch, s, diag);
    *count = parts_gather(s);
    return err;
}

/* Merges the series of blocks with recent, which is taken over, and counts those that recent lacks.
 */
static enum tide_err select_all(struct selection *s, struct tide_series_set *recent,
                                struct tide_series_set **out, struct tide_diag *diag)
{
    const struct tide_merge_options options = tide__asking_merge_options(&s->asking, &s->select);
    const size_t counted = recent->count;
    struct tide_series_set *set;
    size_t count = 0;
    enum tide_err err = blocks_select(s, &count, diag);

    if (err != TIDE_OK) {
        while (count > 0)
            part_free(&s->parts[--count]);
        recent->ops->free(recent);
        return err;
    }
    s->parts[count++] =
        (struct tide_merge_input){.set = recent, .shard = TIDE__RECENT_SHARD, .present = true};
    err = tide_merge_sets(&options, s->parts, count, &set);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "selecting series: %s", tide_err_text(err));
    if (s->select.limit > 0 && set->count > s->select.limit)
        set->count = s->select.limit;
    if (set->count > counted)
        err = tide_query_count_series(s->asking.limits, set->count - counted);
    if (err != TIDE_OK) {
        set->ops->free(set);
        return tide_diag_err(diag, err, "more series than a query may select");
    }
    *out = set;
    return TIDE_OK;
}

enum tide_err tide__tier_select(void *context, const struct tide_select *select,
                                struct tide_query_limits *limits, struct tide_series_set **out,
                                struct tide_diag *diag)
{
    struct tide_storage *tier = context;
    const struct tide_source *recent = tier->recent;
    struct selection s = {.select = *select};
    struct tide_series_set *set = NULL;
    enum tide_err err = tide__asking_begin(&s.asking, tier, select, limits);

    /* Which series are the first ones must not depend on where they are stored. */
    s.select.any_order = select->any_order && select->limit == 0;
    s.select.catalog = &s.asking.list.sink;
    if (err == TIDE_OK)
        err = recent->select(recent->context, &s.select, limits, &set, diag);
    s.select.catalog = NULL;
    if (err == TIDE_OK)
        err = tide__asking_open(&s.asking, diag);
    if (err == TIDE_OK)
        err = select_all(&s, set, out, diag);
    else if (set != NULL)
        set->ops->free(set);
    tide_mem_free(s.parts);
    tide_mem_free(s.blocks);
    tide__asking_end(&s.asking);
    return err;
}
