/* Selects series of a block: by their labels, and then by their times and keys. */
#include "series_set_private.h"
#include "time_filter_private.h"
#include "wanted_series_private.h"

#include "tide/base/mem.h"
#include "tide/model/presence.h"

/* The most series whose samples are searched at once. */
#define UNCERTAIN_SERIES_MAX 65536u

struct filtering {
    const struct tide_block_index_reader *reader;
    const struct tide_select *select;
    struct tide__time_filter times;
    uint64_t enough;
    struct tide_ranges kept, uncertain;
};

static enum tide_err rows_filter(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                 struct tide_range series)
{
    struct filtering *f = context;
    const struct tide_key_range *keys = f->select->keys;
    enum tide_err err = TIDE_OK;

    for (uint32_t n = series.first; err == TIDE_OK && n < series.end; n++, row++) {
        const enum tide__presence presence = tide__series_test(&f->times, keys, leaf, row);

        if (presence != TIDE__ABSENT)
            err = tide_ranges_add(presence == TIDE__PRESENT ? &f->kept : &f->uncertain, n, n + 1);
    }
    return err == TIDE_OK && f->kept.numbers >= f->enough ? TIDE_END : err;
}

/* Keeps those of some series that have a sample in the range. Empties `series`. */
static enum tide_err samples_filter(struct filtering *f, struct tide_ranges *series)
{
    const struct tide_block_info *info = &tide_block_of(f->reader->block)->info;
    const struct tide_select *select = f->select;
    struct tide__block_set *set;
    bool *present;
    enum tide_err err = tide__set_new(tide_block_of(f->reader->block), series, &set);

    if (err != TIDE_OK)
        return err;
    present = tide_mem_array(set->base.count, sizeof(*present));
    err = present == NULL ? TIDE_ERR_NO_MEMORY
                          : tide_series_find_present(
                                &set->base, 0, set->base.count,
                                select->mint_ms > info->min_ms ? select->mint_ms : info->min_ms,
                                select->maxt_ms < info->max_ms ? select->maxt_ms : info->max_ms,
                                f->reader->limits, present);
    for (size_t i = 0; err == TIDE_OK && i < set->base.count; i++) {
        uint32_t n;

        tide__set_numbers(set, i, 1, &n);
        if (present[i])
            err = tide_ranges_add(&f->kept, n, n + 1);
    }
    tide_mem_free(present);
    set->base.ops->free(&set->base);
    return err;
}

/* Decides about the uncertain series in growing batches, since the first may be enough. */
static enum tide_err uncertain_filter(struct filtering *f)
{
    struct tide_ranges batch = {.memory.limits = f->reader->limits};
    uint64_t size = f->enough < UNCERTAIN_SERIES_MAX ? f->enough : UNCERTAIN_SERIES_MAX;
    uint64_t left = f->uncertain.numbers;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < f->uncertain.count; i++) {
        const struct tide_range range = tide_ranges_at(&f->uncertain, i);

        for (uint32_t n = range.first;
             err == TIDE_OK && n < range.end && f->kept.numbers < f->enough; n++) {
            err = tide_ranges_add(&batch, n, n + 1);
            if (err != TIDE_OK || (--left > 0 && batch.numbers < size))
                continue;
            err = samples_filter(f, &batch);
            size = size < UNCERTAIN_SERIES_MAX / 2 ? 2 * size : UNCERTAIN_SERIES_MAX;
        }
    }
    tide_ranges_deinit(&batch);
    return err == TIDE_OK ? tide_ranges_sort(&f->kept) : err;
}

enum tide_err tide__index_filter(const struct tide_block_index_reader *reader,
                                 const struct tide_select *select, uint64_t enough,
                                 struct tide_ranges *series)
{
    struct filtering f = {.reader = reader,
                          .select = select,
                          .times =
                              tide__time_filter_of(&tide_block_of(reader->block)->info, select),
                          .enough = enough,
                          .kept.memory.limits = reader->limits,
                          .uncertain.memory.limits = reader->limits};
    enum tide_err err;

    if (f.times.takes_all && select->keys == NULL)
        return TIDE_OK;
    err = tide_block_series_scan(reader, series, rows_filter, &f);
    if (err == TIDE_OK && f.uncertain.count > 0)
        err = uncertain_filter(&f);
    tide_ranges_move(series, &f.kept);
    tide_ranges_deinit(&f.uncertain);
    return err;
}

enum tide_err tide__index_candidates(const struct tide_block_index_reader *reader,
                                     const struct tide_select *select, struct tide_ranges *out)
{
    enum tide_err err;

    *out = (struct tide_ranges){.memory.limits = reader->limits};
    if (tide__time_filter_of(&tide_block_of(reader->block)->info, select).takes_none)
        return TIDE_OK;
    err = select->wanted != NULL
              ? tide__index_find_wanted(reader, select->wanted, select->wanted_count, out)
              : tide_ranges_add(out, 0, reader->block->index.series_count);
    return err == TIDE_OK
               ? tide_block_index_match(reader, select->matchers, select->matcher_count, out)
               : err;
}

enum tide_err tide__index_hide(const struct tide_block_index_reader *reader,
                               const struct tide_tombstone *const *tombstones, size_t count,
                               struct tide_ranges *series)
{
    struct tide_ranges hidden = {.memory.limits = reader->limits}, matched = hidden;
    enum tide_err err = TIDE_OK;

    if (count == 0 || series->count == 0)
        return TIDE_OK;
    /* Each begins with one range, and all are subtracted at once. Otherwise the time would grow
     * with the product of tombstones and ranges. */
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        tide_ranges_clear(&matched);
        err = tide_ranges_add(&matched, tide_ranges_at(series, 0).first,
                              tide_ranges_at(series, series->count - 1).end);
        if (err == TIDE_OK)
            err = tide_block_index_match(reader, tombstones[i]->matchers,
                                         tombstones[i]->matcher_count, &matched);
        for (size_t k = 0; err == TIDE_OK && k < matched.count; k++)
            err = tide_ranges_add(&hidden, tide_ranges_at(&matched, k).first,
                                  tide_ranges_at(&matched, k).end);
    }
    if (err == TIDE_OK)
        err = tide_ranges_sort(&hidden);
    if (err == TIDE_OK)
        err = tide_ranges_subtract(series, &hidden);
    tide_ranges_deinit(&matched);
    tide_ranges_deinit(&hidden);
    return err;
}

enum tide_err tide_block_select_without(struct tide_block *block, const struct tide_select *select,
                                        const struct tide_tombstone *const *tombstones,
                                        size_t tombstone_count, struct tide_query_limits *limits,
                                        struct tide_series_set **out)
{
    const uint64_t limit = select->limit > 0 ? select->limit : UINT64_MAX;
    struct tide_diag diag;
    const struct tide_block_index_reader reader = {&block->file, limits, &diag};
    struct tide__block_set *set;
    struct tide_ranges series;
    enum tide_err err;

    diag.text[0] = '\0';
    err = tide__index_candidates(&reader, select, &series);
    if (err == TIDE_OK)
        err = tide__index_hide(&reader, tombstones, tombstone_count, &series);
    if (err == TIDE_OK)
        err = tide__index_filter(&reader, select, select->any_order ? limit : UINT64_MAX, &series);
    if (err != TIDE_OK) {
        tide_ranges_deinit(&series);
        return tide__index_result(&reader, err);
    }
    err = tide__set_new(block, &series, &set);
    if (err != TIDE_OK)
        return err;
    if (!select->any_order)
        err = set->base.ops->sort(&set->base);
    if (err != TIDE_OK) {
        set->base.ops->free(&set->base);
        return err;
    }
    if (set->base.count > limit)
        set->base.count = (size_t)limit;
    *out = &set->base;
    return TIDE_OK;
}

enum tide_err tide_block_select(struct tide_block *block, const struct tide_select *select,
                                struct tide_query_limits *limits, struct tide_series_set **out)
{
    return tide_block_select_without(block, select, NULL, 0, limits, out);
}
