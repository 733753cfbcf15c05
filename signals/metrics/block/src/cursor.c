#include "tide/block/cursor.h"

#include "exemplars_private.h"
#include "query/series_set_private.h"
#include "query/time_filter_private.h"
#include "write/builder_private.h"

#include "tide/base/mem.h"

/* Chunks are copied from this many cursors. */
#define SOURCES_MAX 64u

struct tide_block_cursor {
    struct tide__block_set *set; /* Also has the series that times and keys omit. */
    const struct tide_key_range *keys;
    struct tide__time_filter times;
    size_t next; /* Position in the set. */
    struct tide__label_reader labels;
    struct tide_batch batch;
    struct tide__exemplars_reader exemplars;
};

enum tide_err tide_block_cursor_new(struct tide_block *block, const struct tide_select *select,
                                    struct tide_query_limits *limits,
                                    struct tide_block_cursor **out)
{
    struct tide_diag diag = {""};
    const struct tide_block_index_reader reader = {&block->file, limits, &diag};
    struct tide_block_cursor *cursor = tide_mem_new(sizeof(*cursor));
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_ranges series = {.memory.limits = limits};
    enum tide_err err = cursor == NULL || arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide__index_candidates(&reader, select, &series);

    if (err == TIDE_OK)
        err = tide__set_new(block, &series, &cursor->set);
    if (err != TIDE_OK) {
        tide_ranges_deinit(&series);
        tide_arena_free(arena);
        tide_mem_free(cursor);
        return tide__index_result(&reader, err);
    }
    cursor->keys = select->keys;
    cursor->times = tide__time_filter_of(&block->info, select);
    cursor->batch = (struct tide_batch){.arena = arena, .keeps = true};
    cursor->exemplars.table = (struct tide__table_cursor){.block = block, .root = block->exemplars};
    tide__label_reader_init(&cursor->labels, cursor->set, NULL);
    *out = cursor;
    return TIDE_OK;
}

void tide_block_cursor_free(struct tide_block_cursor *cursor)
{
    if (cursor == NULL)
        return;
    tide__exemplars_reader_deinit(&cursor->exemplars);
    tide_batch_end(&cursor->batch);
    tide_arena_free(cursor->batch.arena);
    tide_block_labels_deinit(&cursor->labels.base);
    cursor->set->base.ops->free(&cursor->set->base);
    tide_mem_free(cursor);
}

enum tide_err tide_block_cursor_next(struct tide_block_cursor *cursor, struct tide_labels *labels,
                                     struct tide_block_series *series, struct tide_diag *diag)
{
    struct tide__label_reader *lr = &cursor->labels;
    struct tide_block_time_range times;
    uint32_t row;
    enum tide_err err;

    lr->base.reader.diag = diag;
    do {
        if (cursor->next == cursor->set->base.count)
            return TIDE_END;
        err = tide__label_reader_seek(lr, cursor->next++, &row);
        if (err != TIDE_OK)
            return tide__index_result(&lr->base.reader, err);
    } while (tide__series_test(&cursor->times, cursor->keys, lr->base.series.leaf, row) ==
             TIDE__ABSENT);
    times = tide_block_time_range_read(lr->base.series.leaf, row);
    *series = (struct tide_block_series){
        (uint32_t)tide_btree_get(lr->base.series.leaf, TIDE_BLOCK_SERIES_HASH, row), times.min_ms,
        times.max_ms};
    return tide__index_result(&lr->base.reader, tide_block_labels_get(&lr->base, row, labels));
}

enum tide_err tide_block_cursor_read(struct tide_block_cursor *cursor, int64_t min_ms,
                                     int64_t max_ms, uint64_t bytes_max,
                                     struct tide_series_samples *out, struct tide_diag *diag)
{
    struct tide_series_set *set = &cursor->set->base;
    enum tide_err err;

    cursor->set->series_bytes_max = bytes_max;
    cursor->batch.diag = diag;
    cursor->batch.ahead = set->count - cursor->next;
    err = set->ops->read(set, cursor->next - 1, 1, min_ms, max_ms, &cursor->batch);
    if (err == TIDE_OK)
        *out = cursor->batch.series[0];
    return err;
}

enum tide_err tide_block_cursor_exemplars(struct tide_block_cursor *cursor, int64_t min_ms,
                                          int64_t max_ms, struct tide_arena *arena,
                                          struct tide_buf *out, struct tide_diag *diag)
{
    uint32_t series;

    tide__set_numbers(cursor->set, cursor->next - 1, 1, &series);
    return tide__exemplars_read(&cursor->exemplars, series, min_ms, max_ms, arena, out, diag);
}

enum tide_err tide_block_builder_add_merged(struct tide_block_builder *builder,
                                            const struct tide_series_samples *samples,
                                            struct tide_block_cursor *const *cursors, size_t count,
                                            struct tide_diag *diag)
{
    struct tide__source_chunks sources[SOURCES_MAX];
    size_t n = 0;

    for (size_t i = 0; i < count && n < SOURCES_MAX; i++) {
        sources[n] = tide__block_last_chunks(&cursors[i]->batch);
        n += sources[n].count > 0;
    }
    return tide__builder_add(builder, samples, sources, n, diag);
}
