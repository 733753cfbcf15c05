/* The source over heads and blocks. When recent selects, it also tells which blocks exist at that
 * instant. These are opened and get the same question, and the results are merged. */
#include "merge_private.h"
#include "tier_private.h"

#include "tide/base/mem.h"
#include "tide/tier/merge.h"

/* ---- Series ---- */

/* Selects the series of a block: one lane of its rows, or its samples. */
static enum tide_err part_select(struct tide__asking *a, size_t i, const struct tide_select *select,
                                 enum tide_lane lane, const struct tide_tombstone **hidden,
                                 struct tide_merge_part *out)
{
    const struct tide_block_entry *entry = &a->list.blocks[i];
    const int64_t row_ms = tide_level_row_ms(entry->level);
    const int64_t more_ms = select->present ? 0 : TIDE_MERGE_ROW_MS_MAX;
    struct tide_select own = *select;
    enum tide_err err;

    *out = (struct tide_merge_part){.index = entry->index,
                                    .shard = tide__part_shard(entry),
                                    .min_ms = entry->min_ms,
                                    .max_ms = entry->max_ms,
                                    .present = tide__asking_present(a, i)};
    if (row_ms > 0) {
        out->max_ms = tide_row_time(entry->max_ms, row_ms);
        out->row_ms = row_ms;
        out->samples_max_ms = entry->max_ms;
        out->precedence = tide__rows_precedence(&select->rows, row_ms);
        own.mint_ms = tide_lane_time(tide__time_moved(select->mint_ms, -more_ms), lane);
        own.maxt_ms = tide_lane_time(tide__time_moved(select->maxt_ms, more_ms), lane);
    }
    err = tide_block_select_without(a->blocks[i], &own, hidden, tide__asking_hidden(a, i, hidden),
                                    a->limits, &out->set);
    return err == TIDE_OK && row_ms > 0 ? tide_rows_lane(out->set, lane, &out->set) : err;
}

/* Returns the lanes to read of a block. One with samples has one lane. */
static unsigned lanes_of(const struct tide_rows_use *use, const struct tide_block_entry *entry)
{
    const int64_t row_ms = tide_level_row_ms(entry->level);
    unsigned lanes = use->lanes;

    if (row_ms == 0)
        return 1;
    if (lanes == 0)
        lanes = TIDE_LANE_BIT(TIDE_LANE_LAST) | TIDE_LANE_BIT(TIDE_LANE_FIRST);
    if ((lanes & TIDE_LANE_BIT(TIDE_LANE_RESETS)) != 0 && row_ms > use->aligned_ms)
        lanes &= ~TIDE_LANE_BIT(TIDE_LANE_FIRST);
    return lanes;
}

/* Returns whether shorter rows of the same samples are read, too: a restore lists them apart. */
static bool has_shorter_rows(const struct tide__block_list *list,
                             const struct tide_block_entry *rows)
{
    for (size_t i = 0; i < list->block_count; i++) {
        const struct tide_block_entry *other = &list->blocks[i];

        if (other->shard == rows->shard && other->min_ms == rows->min_ms &&
            other->max_ms == rows->max_ms && tide_level_row_ms(other->level) > 0 &&
            other->level < rows->level)
            return true;
    }
    return false;
}

/* Returns whether the reader can use a lane of block i, and tells it of rows that are longer than
 * its windows. The first and the last sample of a row are real ones, which fit into any window. */
static bool fits_windows(const struct tide__block_list *list, size_t i,
                         const struct tide_merge_part *part, enum tide_lane lane)
{
    const struct tide_rows_use *use = &list->rows;

    if (use->window_ms == 0 || part->row_ms <= use->window_ms || part->row_ms <= use->row_max_ms ||
        part->set->count == 0)
        return true;
    if (use->too_long_ms != NULL && part->row_ms > *use->too_long_ms &&
        !has_shorter_rows(list, &list->blocks[i]))
        *use->too_long_ms = part->row_ms;
    return lane != TIDE_LANE_MIN && lane != TIDE_LANE_MAX && lane != TIDE_LANE_SUM;
}

/* Selects the series of all open blocks. parts has room for each of their lanes. */
static void blocks_select(struct tide__asking *a, const struct tide_select *select,
                          struct tide_merge_part *parts, size_t *part_count)
{
    const struct tide_tombstone **hidden =
        tide_mem_array(a->list.tombstone_count, sizeof(const struct tide_tombstone *));

    for (size_t i = 0; i < a->list.block_count && a->err == TIDE_OK; i++) {
        const unsigned lanes = lanes_of(&select->rows, &a->list.blocks[i]);

        for (unsigned lane = 0; a->blocks[i] != NULL && lane < TIDE_LANES; lane++) {
            enum tide_err err = hidden == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

            if ((lanes & TIDE_LANE_BIT(lane)) == 0)
                continue;
            if (err == TIDE_OK)
                err = part_select(a, i, select, (enum tide_lane)lane, hidden, &parts[*part_count]);
            if (err != TIDE_OK)
                tide__asking_failed(a, i, err, "");
            else if (fits_windows(&a->list, i, &parts[*part_count], (enum tide_lane)lane))
                ++*part_count;
            else
                parts[*part_count].set->ops->free(parts[*part_count].set);
        }
    }
    tide_mem_free(hidden);
}

/* Merges the series of blocks with recent, which is taken over, and counts those that recent lacks.
 */
static enum tide_err select_all(struct tide__asking *a, const struct tide_select *select,
                                struct tide_series_set *recent, struct tide_series_set **out,
                                struct tide_diag *diag)
{
    const struct tide_merge_options options = {.tenant = select->tenant,
                                               .identity_seed = a->tier->identity_seed,
                                               .tombstones = a->list.tombstones,
                                               .tombstone_count = a->list.tombstone_count,
                                               .limits = a->limits,
                                               .present = select->present,
                                               .mint_ms = select->mint_ms,
                                               .maxt_ms = select->maxt_ms};
    const size_t counted = recent->count;
    struct tide_merge_part *parts =
        tide_mem_array(a->list.block_count * TIDE_LANES + 1, sizeof(*parts));
    struct tide_series_set *set;
    size_t part_count = 0;
    enum tide_err err = parts == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK) {
        blocks_select(a, select, parts, &part_count);
        err = tide__asking_result(a, diag);
    }
    if (err != TIDE_OK) {
        for (size_t i = 0; i < part_count; i++)
            parts[i].set->ops->free(parts[i].set);
        recent->ops->free(recent);
        tide_mem_free(parts);
        return err;
    }
    parts[part_count++] =
        (struct tide_merge_part){.set = recent, .shard = TIDE__RECENT_SHARD, .present = true};
    err = tide_merge_sets(&options, parts, part_count, &set);
    tide_mem_free(parts);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "selecting series: %s", tide_err_text(err));
    if (select->limit > 0 && set->count > select->limit)
        set->count = select->limit;
    if (set->count > counted)
        err = tide_query_count_series(a->limits, set->count - counted);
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
    struct tide_tier *tier = context;
    const struct tide_source *recent = tier->recent;
    struct tide_series_set *set = NULL;
    struct tide_select both = *select;
    struct tide__asking asking;
    enum tide_err err = tide__asking_begin(&asking, tier, select, limits);

    both.catalog = &asking.list.sink;
    if (err == TIDE_OK)
        err = recent->select(recent->context, &both, limits, &set, diag);
    if (err == TIDE_OK)
        err = tide__asking_open(&asking, diag);
    if (err == TIDE_OK)
        err = select_all(&asking, select, set, out, diag);
    else if (set != NULL)
        set->ops->free(set);
    tide__asking_end(&asking);
    return err;
}

/* ---- Questions ---- */

static enum tide_err tier_ask(void *context, const struct tide_question *question,
                              struct tide_query_limits *limits, struct tide_answer_sink sink,
                              struct tide_diag *diag)
{
    struct tide_tier *tier = context;

    switch (question->ask) {
    case TIDE_ASK_LABELS:
        return tide__tier_labels(tier, question, limits, sink, diag);
    case TIDE_ASK_STATS:
        return tide__tier_stats(tier, question, limits, sink, diag);
    case TIDE_ASK_PAIRS:
        return tide__tier_pairs(tier, question, limits, sink, diag);
    default: /* Only heads have exemplars and metadata. */
        return tier->recent->ask(tier->recent->context, question, limits, sink, diag);
    }
}

/* Implements tide_source.changes. recent knows about the changes of blocks, because it tells which
 * blocks exist. */
static enum tide_err tier_changes(void *context, const struct tide_select *select, uint64_t since,
                                  const struct tide_query_limits *limits,
                                  const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const struct tide_tier *tier = context;

    return tier->recent->changes(tier->recent->context, select, since, limits, sink, diag);
}

/* ---- The tier ---- */

enum tide_err tide_tier_new(const struct tide_tier_options *options, struct tide_tier **out)
{
    struct tide_tier *tier = tide_mem_new(sizeof(*tier));
    enum tide_err err;

    if (tier == NULL)
        return TIDE_ERR_NO_MEMORY;
    tier->recent = options->recent;
    tier->identity_seed = options->identity_seed;
    tier->open_bytes_max = options->open_bytes_max;
    err = tide__open_blocks_new(options->objects, options->cache_bytes_max, options->open_bytes_max,
                                &tier->blocks);
    if (err != TIDE_OK) {
        tide_mem_free(tier);
        return err;
    }
    *out = tier;
    return TIDE_OK;
}

void tide_tier_free(struct tide_tier *tier)
{
    if (tier == NULL)
        return;
    tide__open_blocks_free(tier->blocks);
    tide_mem_free(tier);
}

struct tide_source tide_tier_source(struct tide_tier *tier)
{
    return (struct tide_source){.context = tier,
                                .select = tide__tier_select,
                                .ask = tier_ask,
                                .changes = tier->recent->changes == NULL ? NULL : tier_changes};
}
