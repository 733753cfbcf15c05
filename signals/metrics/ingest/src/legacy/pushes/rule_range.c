#include "rule_range_private.h"

/* Samples outside of the rule range would be replaced in memory, but not in blocks. */
enum tide_err tide__rule_range_validate(const struct tide_push *push, struct tide_diag *diag)
{
    const struct tide_push_rule_range *range = push->rule_range;

    if (range == NULL)
        return TIDE_OK;
    for (size_t i = 0; i < range->labels.count; i++) /* Its values may be empty. */
        if (!tide_push_text_is_valid(range->labels.pairs[i].name) ||
            !tide_push_text_is_valid(range->labels.pairs[i].value))
            return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                 "the push has a rule range with invalid labels");
    for (uint32_t i = 0; i < push->sample_count + push->histogram_count; i++) {
        const int64_t ts_ms = i < push->sample_count
                                  ? push->times_ms[i]
                                  : push->histogram_times_ms[i - push->sample_count];

        if (ts_ms < range->min_ms || ts_ms > range->max_ms ||
            ((uint64_t)ts_ms - (uint64_t)range->min_ms) % (uint64_t)range->step_ms != 0)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                 "the push has samples outside of its rule range");
    }
    return TIDE_OK;
}

bool tide__rule_range_can_apply(struct tide_shard *shard, const struct tide_push *push,
                                int64_t sealed_ms)
{
    /* New samples of a sealed time are set aside until the blocks are published, and the old ones
     * may be in these blocks. */
    return push->rule_range->min_ms >= sealed_ms && tide_shard_tombstone_fits(shard, push->tenant);
}

enum tide_err tide__rule_range_hide(struct tide_shard *shard, const struct tide_push *push,
                                    struct tide_arena *arena)
{
    const struct tide_push_rule_range *range = push->rule_range;
    struct tide_matcher *matchers =
        tide_arena_new_array(arena, range->labels.count + 1, sizeof(*matchers));
    const struct tide_tombstone tombstone = {.signal = TIDE_SIGNAL_METRICS,
                                             .tenant = push->tenant,
                                             .min_ms = range->min_ms,
                                             .max_ms = range->max_ms,
                                             .step_ms = range->step_ms,
                                             .matchers = matchers,
                                             .matcher_count = range->labels.count};

    if (matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < range->labels.count; i++)
        matchers[i] = (struct tide_matcher){.op = TIDE_MATCH_EQ,
                                            .name = range->labels.pairs[i].name,
                                            .value = range->labels.pairs[i].value};
    return tide_shard_tombstone_add(shard, &tombstone);
}
