#include "silent_targets_private.h"

#include "tide/base/hash.h"

/* The interval of a series is the median of this many steps. Some may span earlier outages. */
#define STEPS 5u

int64_t tide__interval_of(const struct tide_series_samples *s, size_t count)
{
    int64_t sorted_ms[STEPS] = {0};
    size_t n = 0;

    for (; n < STEPS && n + 1 < count; n++) {
        const int64_t step_ms = s->times_ms[count - n - 1] - s->times_ms[count - n - 2];
        size_t at = n;

        for (; at > 0 && sorted_ms[at - 1] > step_ms; at--)
            sorted_ms[at] = sorted_ms[at - 1];
        sorted_ms[at] = step_ms;
    }
    return sorted_ms[(n - 1) / 2];
}

bool tide__is_silent(const struct tide_series_samples *s, int64_t time_ms)
{
    return s->count >= 2 && !tide_samples_is_stale(s, s->count - 1) &&
           time_ms - s->times_ms[s->count - 1] > tide__interval_of(s, s->count) + TIDE__JITTER_MS;
}

static uint64_t key_of(struct tide_labels labels)
{
    return tide_hash64(tide_labels_get(labels, TIDE_SLICE("instance")),
                       tide_hash64(tide_labels_get(labels, TIDE_SLICE("job")), 0));
}

struct search {
    int64_t time_ms;
    struct tide_map *targets;
};

static enum tide_err see_up(void *context, struct tide_labels labels,
                            const struct tide_series_samples *s)
{
    const struct search *search = context;
    const uint64_t key = key_of(labels);

    if (!tide__is_silent(s, search->time_ms) || tide__silent_targets_have(search->targets, labels))
        return TIDE_OK;
    return tide_map_add(search->targets, TIDE_MAP_KEY(key), sizeof(struct tide_map_node)) == NULL
               ? TIDE_ERR_NO_MEMORY
               : TIDE_OK;
}

enum tide_err tide__silent_targets_find(const struct tide__eval_context *env,
                                        struct tide_slice tenant, struct tide__time_range times,
                                        struct tide_map *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher up;
    const struct tide_select select = {.tenant = tenant,
                                       .matchers = &up,
                                       .matcher_count = 1,
                                       .mint_ms = times.from_ms,
                                       .maxt_ms = times.to_ms,
                                       .any_order = true};
    struct tide_query_limits limits = {0};
    struct search search = {times.to_ms, out};
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_matcher_init(&up, TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                                                TIDE_SLICE("up"), arena, NULL);

    if (err == TIDE_OK)
        err = tide__rule_query_begin(env, &limits, NULL);
    if (err == TIDE_OK)
        err = tide_source_read_series(env->source, &select, &limits, see_up, &search, NULL);
    tide__rule_query_end(&limits, NULL);
    tide_arena_free(arena);
    return err;
}

bool tide__silent_targets_have(const struct tide_map *targets, struct tide_labels labels)
{
    const uint64_t key = key_of(labels);

    return tide_map_get(targets, TIDE_MAP_KEY(key)) != NULL;
}
