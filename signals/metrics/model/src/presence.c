#include "tide/model/presence.h"

/* Size of the first window. Each further window reaches back eight times as far. */
#define WINDOW_MS 600000u
#define SERIES_AT_ONCE 64u
#define CHECK_EVERY 1024u

static enum tide_err look_between(struct tide_series_set *set, size_t base, size_t count,
                                  int64_t mint_ms, int64_t maxt_ms,
                                  struct tide_query_limits *limits, struct tide_batch *batch,
                                  bool *present, size_t *left)
{
    *left = 0;
    for (size_t first = 0, end; first < count; first = end) {
        enum tide_err err;

        end = first + 1;
        if (present[first])
            continue;
        while (end < count && !present[end] && end - first < SERIES_AT_ONCE)
            end++;
        err = tide_query_check(limits);
        if (err == TIDE_OK)
            err = set->ops->read(set, base + first, end - first, mint_ms, maxt_ms, batch);
        if (err != TIDE_OK)
            return err;
        for (size_t i = first; i < end; i++) {
            present[i] = batch->series[i - first].count > 0;
            *left += !present[i];
        }
    }
    return TIDE_OK;
}

enum tide_err tide_series_find_present(struct tide_series_set *set, size_t first, size_t count,
                                       int64_t mint_ms, int64_t maxt_ms,
                                       struct tide_query_limits *limits, bool *present)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    uint64_t window_ms = WINDOW_MS;
    size_t left = 1;
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && left > 0 && mint_ms <= maxt_ms) {
        const uint64_t span_ms = (uint64_t)maxt_ms - (uint64_t)mint_ms;
        const int64_t from_ms = span_ms <= window_ms ? mint_ms : maxt_ms - (int64_t)window_ms;

        err = look_between(set, first, count, from_ms, maxt_ms, limits, &batch, present, &left);
        if (from_ms == mint_ms)
            break;
        maxt_ms = from_ms - 1;
        window_ms = window_ms > INT64_MAX / 8 ? INT64_MAX : window_ms * 8;
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return err;
}

enum tide_err tide_series_strings(struct tide_series_set *set, struct tide_slice name,
                                  struct tide_query_limits *limits, tide_string_sink sink,
                                  void *sink_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    bool more = true;

    for (size_t i = 0; err == TIDE_OK && more && i < set->count; i++) {
        struct tide_labels labels = {.count = 0};

        if (i % CHECK_EVERY == 0)
            err = tide_query_check(limits);
        if (err == TIDE_OK && name.len > 0) {
            struct tide_slice value = {NULL, 0};

            err = tide_series_label_values(set, i, 1, name, &value);
            more = err != TIDE_OK || value.len == 0 || sink(sink_context, value);
        } else if (err == TIDE_OK) {
            tide_arena_reset(arena);
            err = set->ops->labels(set, i, arena, &labels);
        }
        for (size_t k = 0; err == TIDE_OK && more && k < labels.count; k++)
            more = sink(sink_context, labels.pairs[k].name);
    }
    tide_arena_free(arena);
    return err;
}
