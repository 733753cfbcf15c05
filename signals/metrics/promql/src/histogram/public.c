/* The arithmetic that other libraries use. */
#include "tide/promql/histograms.h"

#include "hist_private.h"

enum tide_err tide_histograms_sum(const struct tide_histogram *const *list, size_t count,
                                  struct tide_arena *scratch, struct tide_arena *arena,
                                  const struct tide_histogram **out)
{
    struct tide__hist_sum sum;

    *out = NULL;
    if (!tide__hist_sum_init(&sum, scratch, true, list[0]))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 1; i < count; i++) {
        struct tide__hist_outcome outcome = {0};

        if (!tide__hist_sum_add(&sum, list[i], 1, &outcome))
            return TIDE_ERR_NO_MEMORY;
        if (outcome.incompatible)
            return TIDE_OK;
    }
    *out = tide__hist_sum_finish(&sum, arena);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide_histograms_interpolate(const struct tide_histogram *before,
                                          const struct tide_histogram *after, double part,
                                          struct tide_arena *arena,
                                          const struct tide_histogram **out)
{
    struct tide__hist_outcome outcome;

    return tide__hist_between(before, after, part, arena, &outcome, out) ? TIDE_OK
                                                                         : TIDE_ERR_NO_MEMORY;
}

enum tide_err tide_histograms_divide(const struct tide_histogram *h, double divisor,
                                     struct tide_arena *arena, const struct tide_histogram **out)
{
    *out = tide__hist_divide(h, divisor, arena);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

bool tide_histograms_is_reset(const struct tide_histogram *before,
                              const struct tide_histogram *after, struct tide_arena *scratch)
{
    struct tide_histogram plain = *after;

    plain.reset = TIDE_RESET_UNKNOWN;
    return after->reset != TIDE_RESET_GAUGE && tide__hist_is_reset(&plain, before, scratch);
}
