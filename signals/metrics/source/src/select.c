/* Selects series. The selection in the heads also reports which blocks exist at that instant. These
 * are opened and get the same selection, and the results are merged. */
#include "merge/merge_private.h"
#include "storage_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/model/downsample_overlap.h"

#include <stdatomic.h>

#define HASHES_AT_ONCE 256u

/* The inputs of one block. */
struct selected {
    size_t first;     /* Where they begin among all inputs. */
    uint64_t digest;  /* The sum of the fingerprints of the series of the first one. */
    uint64_t *hashes; /* Owns the fingerprints and keys of the first input. May be NULL. */
};

struct selection {
    struct tide__block_query query;
    struct tide_select select;
    struct selected *blocks;         /* One more than there are blocks. */
    struct tide_merge_input *inputs; /* One for each aggregate of each block. Some have no set. */
    atomic_size_t hashes_wanted; /* Series of the blocks that have asked to keep their hashes. */
};

/* ---- One input ---- */

void tide__downsampled_select_all(struct tide_select *select)
{
    select->present = false;
    select->mint_ms = INT64_MIN;
    select->maxt_ms = INT64_MAX;
}

/* Returns the precedence of downsampled block i. Two blocks may have different versions of an
 * interval, after an import or a restore. Their stored sums have equal timestamps, and count once.
 * The samples that are estimated from them do not, so the earlier block overrides the later one.
 * A reader of the samples at the edges adds nothing up, and must get what it gets without
 * estimates. */
static uint32_t precedence_of(const struct tide__block_list *list, size_t i,
                              const struct tide_downsample_hints *use)
{
    const int64_t resolution_ms = tide_level_resolution_ms(list->blocks[i].level);
    const uint32_t precedence = tide__resolution_precedence(use, resolution_ms);
    const size_t rank = list->block_count - i;

    if (use->need == TIDE_DOWNSAMPLE_NEEDS_ENDS ||
        !tide_downsampled_is_interpolated(use, resolution_ms))
        return precedence;
    return precedence + (rank < TIDE__PRECEDENCE_RANKS ? (uint32_t)rank : TIDE__PRECEDENCE_RANKS);
}

enum tide_err tide__input_select(const struct tide__block_query *a, size_t i,
                                 const struct tide_select *select,
                                 enum tide_downsample_aggregate aggregate,
                                 struct tide_merge_input *out)
{
    const struct tide_block_entry *entry = &a->list.blocks[i];
    const int64_t resolution_ms = tide_level_resolution_ms(entry->level);
    const size_t deleted_count = tide__block_query_deleted(a, i, NULL);
    const struct tide_tombstone **deleted = NULL;
    struct tide_series_set *set;
    struct tide_select own = *select;
    enum tide_err err;

    *out = (struct tide_merge_input){.index = entry->index,
                                     .shard = tide__input_shard(entry),
                                     .omits_deleted = entry->min_ms <= a->list.maxt_ms &&
                                                      entry->max_ms >= a->list.mint_ms,
                                     .deleted_min_ms = tide_max_i64(entry->min_ms, a->list.mint_ms),
                                     .deleted_max_ms = tide_min_i64(entry->max_ms, a->list.maxt_ms),
                                     .min_ms = entry->min_ms,
                                     .max_ms = entry->max_ms,
                                     .is_remote = tide_block_is_remote(a->blocks[i]),
                                     .present = select->present && tide__block_query_present(a, i)};
    own.keys = tide_block_select_keys(entry);
    if (select->present && !out->present) /* Some of the first series may be omitted. */
        own.limit = 0;
    if (resolution_ms > 0) {
        out->max_ms = tide_downsample_interval_end(entry->max_ms, resolution_ms);
        out->resolution_ms = resolution_ms;
        out->samples_max_ms = entry->max_ms;
        out->stands_in = tide_map_get(&a->list.stand_ins, entry->name) != NULL;
        out->precedence = precedence_of(&a->list, i, &select->downsample);
        own.mint_ms = tide_downsampled_time(
            tide_saturating_add(select->mint_ms, -TIDE_MERGE_RESOLUTION_MS_MAX), aggregate);
        own.maxt_ms = tide_downsampled_time(
            tide_saturating_add(select->maxt_ms, TIDE_MERGE_RESOLUTION_MS_MAX), aggregate);
        if (select->present)
            tide__downsampled_select_all(&own);
    }
    if (deleted_count > 0) {
        deleted = tide_mem_array(deleted_count, sizeof(const struct tide_tombstone *));
        if (deleted == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide__block_query_deleted(a, i, deleted);
    }
    err = tide_block_select_without(a->blocks[i], &own, deleted, deleted_count, a->limits, &set);
    tide_mem_free(deleted);
    if (err != TIDE_OK)
        return err;
    tide_block_set_read_in_turns(set, a->list.block_count);
    out->by_labels = select->any_order;
    if (resolution_ms > 0 && tide_downsampled_is_interpolated(&select->downsample, resolution_ms))
        return tide_downsampled_interpolated_set(set, resolution_ms, &select->downsample, a->limits,
                                                 &out->set);
    if (resolution_ms > 0)
        return tide_downsampled_set(set, aggregate, &out->set);
    out->set = set;
    return TIDE_OK;
}

/* Finds the range of an input's keys. It is taken from the series, not from the block's shard, so
 * that it holds however shards were split or restored. If `kept` is not NULL, the input's
 * fingerprints and then its keys are left there. */
static enum tide_err input_hashes(const struct tide__block_query *a, struct tide_merge_input *input,
                                  uint64_t *kept, uint64_t *digest)
{
    struct tide_series_set *set = input->set;
    uint32_t *kept_keys = kept == NULL ? NULL : (uint32_t *)(void *)(kept + set->count);
    uint32_t min_key = UINT32_MAX, max_key = 0;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        uint32_t own_keys[HASHES_AT_ONCE], *keys = kept == NULL ? own_keys : kept_keys + first;
        uint64_t own[HASHES_AT_ONCE], *fingerprints = kept == NULL ? own : kept + first;

        count = set->count - first < HASHES_AT_ONCE ? set->count - first : HASHES_AT_ONCE;
        err = set->ops->hashes(set, first, count, a->storage->identity_seed, keys,
                               digest == NULL && kept == NULL ? NULL : fingerprints);
        for (size_t i = 0; err == TIDE_OK && i < count; i++) {
            min_key = keys[i] < min_key ? keys[i] : min_key;
            max_key = keys[i] > max_key ? keys[i] : max_key;
        }
        for (size_t i = 0; err == TIDE_OK && digest != NULL && i < count; i++)
            *digest += fingerprints[i];
    }
    input->min_key = min_key;
    input->max_key = max_key;
    input->keys = kept_keys;
    input->fingerprints = kept;
    return err;
}

/* ---- Aggregates ---- */

/* Returns the aggregates of a block that become inputs. Raw or interpolated samples are one. */
static unsigned aggregates_of(const struct tide_select *select,
                              const struct tide_block_entry *entry)
{
    const struct tide_downsample_hints *use = &select->downsample;
    const int64_t resolution_ms = tide_level_resolution_ms(entry->level);

    if (resolution_ms == 0 || select->present ||
        tide_downsampled_is_interpolated(use, resolution_ms))
        return 1;
    if (use->windows.count > 0) /* The stored resets are no samples that a window could use. */
        return use->aggregates & ~TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_RESETS);
    if (use->aggregates != 0)
        return use->aggregates;
    return TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);
}

/* Returns whether a finer resolution of the same samples is read, too: a restore lists them
 * separately. Imported blocks can have the same times, but other series. */
static bool has_finer_resolution(const struct selection *s, size_t i)
{
    const struct tide__block_list *list = &s->query.list;
    const struct tide_block_entry *downsampled = &list->blocks[i];
    const struct tide_block_entry *other = downsampled, *end = list->blocks + list->block_count;

    while (other > list->blocks && other[-1].min_ms == downsampled->min_ms)
        other--;
    for (; other < end && other->min_ms == downsampled->min_ms; other++) {
        if (other->shard == downsampled->shard && other->max_ms == downsampled->max_ms &&
            tide_level_resolution_ms(other->level) > 0 && other->level < downsampled->level &&
            s->blocks[other - list->blocks].digest == s->blocks[i].digest)
            return true;
    }
    return false;
}

/* Returns whether one of some edges lies within an interval of a downsampled input, which begins at
 * first_ms. */
static bool cuts_interval(const int64_t *edges_ms, size_t count, int64_t first_ms,
                          const struct tide_merge_input *input)
{
    for (size_t i = 0; i < count && edges_ms[i] <= input->max_ms; i++)
        if (edges_ms[i] >= first_ms && edges_ms[i] % input->resolution_ms != 0)
            return true;
    return false;
}

/* Returns whether a reader wants some of the time from first_ms to last_ms. */
static bool wants_time(const struct tide_select *select, int64_t first_ms, int64_t last_ms)
{
    const struct tide_window_edges *windows = &select->downsample.windows;

    if (windows->count == 0)
        return select->mint_ms <= last_ms && select->maxt_ms >= first_ms;
    for (size_t i = 0; i < windows->count && windows->start_ms[i] < last_ms; i++)
        if (windows->end_ms[i] >= first_ms)
            return true;
    return false;
}

/* Returns the bit of a resolution in tide_downsample_hints.resolutions_read. */
static unsigned bit_of(int64_t resolution_ms)
{
    for (size_t k = 0; k < TIDE_RESOLUTIONS; k++)
        if (resolution_ms == tide_resolutions_ms[k])
            return 1u << k;
    return 0;
}

/* Reports how the reader's windows lie in an input of block i, if that is coarser than the reader
 * has asked for. */
static void report_resolution(const struct selection *s, size_t i,
                              const struct tide_merge_input *input)
{
    const struct tide_downsample_hints *use = &s->select.downsample;
    const struct tide_window_edges *windows = &use->windows;
    const unsigned bit = bit_of(input->resolution_ms);
    int64_t first_ms;

    if (use->resolutions_read == NULL || input->resolution_ms <= use->resolution_max_ms ||
        input->set->count == 0 || has_finer_resolution(s, i))
        return;
    first_ms = tide_downsample_interval_start(input->min_ms, input->resolution_ms);
    if (wants_time(&s->select, first_ms, input->max_ms))
        use->resolutions_read[TIDE_OVERLAP_ANY] |= bit;
    if (cuts_interval(windows->start_ms, windows->count, first_ms, input))
        use->resolutions_read[TIDE_OVERLAP_CUT_START] |= bit;
    if (cuts_interval(windows->end_ms, windows->count, first_ms, input))
        use->resolutions_read[TIDE_OVERLAP_CUT_END] |= bit;
}

/* The catalog has the resolutions of the chosen blocks, so a deletion learns how far it may reach
 * without reading them. */
static void report_all_resolutions(const struct selection *s)
{
    const struct tide_downsample_hints *use = &s->select.downsample;
    const struct tide__block_list *list = &s->query.list;

    for (size_t i = 0; use->resolutions_read != NULL && i < list->block_count; i++) {
        const int64_t resolution_ms = tide_level_resolution_ms(list->blocks[i].level);

        if (resolution_ms > use->resolution_max_ms)
            use->resolutions_read[TIDE_OVERLAP_ANY] |= bit_of(resolution_ms);
    }
}

/* ---- All blocks ---- */

static void input_free(struct tide_merge_input *input)
{
    if (input->set != NULL)
        input->set->ops->free(input->set);
    input->set = NULL;
}

/* Makes room for the hashes of an input of block i. Returns NULL if they are not kept. */
static uint64_t *hashes_room(struct selection *s, size_t i, const struct tide_merge_input *input)
{
    const size_t count = input->set->count;

    if (count == 0 || !input->by_labels || s->query.list.block_count == 1 ||
        s->blocks[i].hashes != NULL ||
        atomic_fetch_add_explicit(&s->hashes_wanted, count, memory_order_relaxed) + count >
            tide_knobs.merge_kept_hashes_max)
        return NULL;
    s->blocks[i].hashes = tide_mem_alloc(count * (sizeof(uint64_t) + sizeof(uint32_t)));
    return s->blocks[i].hashes;
}

/* Loads what the merge will need of an input, while other threads wait for other blocks. */
static enum tide_err input_prepare(struct selection *s, size_t i, struct tide_merge_input *input)
{
    struct tide__block_query *a = &s->query;
    const bool needs_digest =
        input == &s->inputs[s->blocks[i].first] && (a->parallel || input->resolution_ms > 0);

    return input_hashes(a, input, hashes_room(s, i, input),
                        needs_digest ? &s->blocks[i].digest : NULL);
}

/* Loads the first labels of a block, unless the next block of its shard has the same series. The
 * merged set then takes all labels from that one. */
static enum tide_err labels_prefetch(void *context, size_t i)
{
    const struct selection *s = context;
    const struct tide__block_list *list = &s->query.list;
    struct tide_series_set *set = s->inputs[s->blocks[i].first].set;
    struct tide_arena *arena;
    struct tide_labels labels;
    size_t next = i + 1;

    if (set == NULL || set->count == 0 || !tide_block_is_remote(s->query.blocks[i]))
        return TIDE_OK;
    while (next < list->block_count && list->blocks[next].shard != list->blocks[i].shard)
        next++;
    if (next < list->block_count && s->blocks[next].digest == s->blocks[i].digest)
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    (void)!set->ops->labels(set, 0, arena, &labels); /* A later read gets the error. */
    tide_arena_free(arena);
    return TIDE_OK;
}

static enum tide_err block_select(void *context, size_t i)
{
    struct selection *s = context;
    const unsigned aggregates = aggregates_of(&s->select, &s->query.list.blocks[i]);
    struct tide_merge_input *first = &s->inputs[s->blocks[i].first], *input = first;
    enum tide_err err = TIDE_OK;

    for (unsigned aggregate = 0; err == TIDE_OK && aggregate < TIDE_DOWNSAMPLE_AGGREGATES;
         aggregate++) {
        if ((aggregates & TIDE_DOWNSAMPLE_BIT(aggregate)) == 0)
            continue;
        err = tide__input_select(&s->query, i, &s->select,
                                 (enum tide_downsample_aggregate)aggregate, input);
        if (err == TIDE_OK)
            err = input_prepare(s, i, input);
        input++;
    }
    while (err != TIDE_OK && input > first)
        input_free(--input);
    return err;
}

/* Moves the inputs that have a set to the front. Returns their number. */
static size_t inputs_gather(struct selection *s)
{
    const struct tide__block_list *list = &s->query.list;
    size_t count = 0;

    for (size_t i = 0; i < list->block_count; i++) {
        for (size_t k = s->blocks[i].first; k < s->blocks[i + 1].first; k++) {
            if (s->inputs[k].set == NULL)
                continue;
            report_resolution(s, i, &s->inputs[k]);
            s->inputs[count++] = s->inputs[k];
        }
    }
    return count;
}

/* Selects the series of all open blocks. Leaves *count inputs, and room for one more. */
static enum tide_err blocks_select(struct selection *s, size_t *count, struct tide_diag *diag)
{
    const struct tide__block_list *list = &s->query.list;
    enum tide_err err;

    s->blocks = tide_mem_array(list->block_count + 1, sizeof(*s->blocks));
    if (s->blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < list->block_count; i++)
        s->blocks[i + 1].first =
            s->blocks[i].first +
            (size_t)__builtin_popcount(aggregates_of(&s->select, &list->blocks[i]));
    s->inputs = tide_mem_array(s->blocks[list->block_count].first + 1, sizeof(*s->inputs));
    if (s->inputs == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__block_query_each(&s->query, block_select, s, diag);
    if (err == TIDE_OK && s->query.parallel)
        err = tide__block_query_each(&s->query, labels_prefetch, s, diag);
    *count = inputs_gather(s);
    return err;
}

/* Merges the series of blocks with recent, of which it takes ownership, and counts those that
 * recent lacks. */
static enum tide_err select_all(struct selection *s, struct tide_series_set *recent,
                                struct tide_series_set **out, struct tide_diag *diag)
{
    const size_t counted = recent->count;
    struct tide_merge_options options;
    struct tide_series_set *set;
    size_t count = 0;
    enum tide_err err = blocks_select(s, &count, diag);

    if (err != TIDE_OK) {
        while (count > 0)
            input_free(&s->inputs[--count]);
        recent->ops->free(recent);
        return err;
    }
    if (s->select.downsample.is_exact && s->select.downsample.resolution_max_ms > 0)
        recent->ops->free(recent); /* Heads have only raw samples. */
    else
        s->inputs[count++] =
            (struct tide_merge_input){.set = recent, .shard = TIDE__RECENT_SHARD, .present = true};
    options = tide__block_query_merge_options(&s->query, &s->select);
    err = tide_merge_sets(&options, s->inputs, count, &set);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "selecting series: %s", tide_err_text(err));
    if (s->select.limit > 0 && set->count > s->select.limit)
        set->count = s->select.limit;
    if (set->count > counted)
        err = tide_query_count_series(s->query.limits, set->count - counted);
    if (err != TIDE_OK) {
        set->ops->free(set);
        return tide_diag_err(diag, err, "query exceeded the limit on series");
    }
    *out = set;
    return TIDE_OK;
}

enum tide_err tide__storage_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct tide_storage *storage = context;
    const struct tide_source *recent = storage->recent;
    struct selection s = {.select = *select};
    struct tide_series_set *set = NULL;
    enum tide_err err = tide__block_query_begin(&s.query, storage, select, limits);

    s.select.catalog = &s.query.list.sink;
    if (err == TIDE_OK)
        err = recent->select(recent->context, &s.select, limits, &set, diag);
    s.select.catalog = NULL;
    if (err == TIDE_OK)
        err = select->downsample.only_lists_blocks ? tide__block_list_finish(&s.query.list)
                                                   : tide__block_query_open(&s.query, diag);
    if (err == TIDE_OK && select->downsample.only_lists_blocks) {
        report_all_resolutions(&s);
        *out = set;
    } else if (err == TIDE_OK) {
        err = select_all(&s, set, out, diag);
    } else if (set != NULL) {
        set->ops->free(set);
    }
    tide_mem_free(s.inputs);
    for (size_t i = 0; s.blocks != NULL && i < s.query.list.block_count; i++)
        tide_mem_free(s.blocks[i].hashes);
    tide_mem_free(s.blocks);
    tide__block_query_end(&s.query);
    return err;
}
