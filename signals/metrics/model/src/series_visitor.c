#include "tide/model/series_visitor.h"

/* Series that are read at once. They may have samples of hours. */
#define BATCH 64u

enum tide_err tide_source_read_series(const struct tide_source *source,
                                      const struct tide_select *select,
                                      struct tide_query_limits *limits, tide_series_visitor take,
                                      void *context, struct tide_diag *diag)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .diag = diag, .keeps = true};
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : source->select(source->context, select, limits, &set, diag);

    for (size_t first = 0; err == TIDE_OK && first < set->count; first += BATCH) {
        const size_t count = set->count - first < BATCH ? set->count - first : BATCH;

        batch.ahead = set->count - first - count;
        err = set->ops->read(set, first, count, select->mint_ms, select->maxt_ms, &batch);
        for (size_t i = 0; i < count && err == TIDE_OK; i++) {
            struct tide_labels labels;

            if (batch.series[i].count == 0)
                continue;
            err = set->ops->labels(set, first + i, batch.arena, &labels);
            if (err == TIDE_OK)
                err = take(context, labels, &batch.series[i]);
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    if (set != NULL)
        set->ops->free(set);
    return err;
}
