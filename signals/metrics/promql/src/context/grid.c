/* The steps of queries and subqueries. */
#include "eval_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/number.h"

/* Sizes of arrays with an element for each step cannot overflow. */
#define STEPS_MAX ((size_t)1 << 32)
/* Maximum number of steps of one subquery. Its value needs at least 8 bytes for each point. */
#define SUBQUERY_STEPS_MAX (16u << 20)

enum tide_err tide__grid_new(struct tide__eval *eval, int64_t start_ms, int64_t step_ms,
                             size_t step_count, const struct tide__grid **out)
{
    struct tide__grid *grid;
    int64_t *times;

    if (step_count > STEPS_MAX)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "a query cannot have %zu steps", step_count);
    grid = tide__eval_alloc(eval, sizeof(*grid));
    times = tide__eval_alloc(eval, step_count * sizeof(*times));
    if (grid == NULL || times == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < step_count; s++)
        times[s] = start_ms + (int64_t)s * step_ms;
    *grid = (struct tide__grid){
        .start_ms = start_ms,
        .step_ms = step_ms,
        .step_count = step_count,
        .word_count = tide__word_count(step_count),
        .times_ms = times,
    };
    *out = grid;
    return TIDE_OK;
}

int64_t tide__shifted(const struct tide_shift *shift, int64_t time_ms)
{
    int64_t t =
        tide__saturating_sub(shift->at == TIDE_AT_NONE ? time_ms : shift->at_ms, shift->offset_ms);

    if (t > TIDE_TIME_MS_MAX)
        return TIDE_TIME_MS_MAX;
    return t < -TIDE_TIME_MS_MAX ? -TIDE_TIME_MS_MAX : t;
}

/* Returns the first multiple of `step` after t. */
static int64_t multiple_after(int64_t t, int64_t step)
{
    return tide_saturating_add(tide_floor_div(t, step) * step, step);
}

enum tide_err tide__subquery_grid(struct tide__eval *eval, const struct tide_subquery *subquery,
                                  const struct tide__grid **out)
{
    const struct tide__grid *outer = eval->grid;
    const int64_t start_ms = tide__saturating_sub(
        tide__shifted(&subquery->shift, outer->times_ms[0]), subquery->range_ms);
    const int64_t end_ms = tide__shifted(&subquery->shift, outer->times_ms[outer->step_count - 1]);
    int64_t step = subquery->step == NULL ? eval->settings.subquery_step_ms : subquery->step_ms;
    int64_t first;
    uint64_t steps;

    TIDE_ASSERT(step > 0);
    *out = NULL;
    first = multiple_after(start_ms, step);
    if (first > end_ms || first < start_ms)
        return TIDE_OK;
    steps = (uint64_t)(end_ms - first) / (uint64_t)step + 1;
    if (steps > SUBQUERY_STEPS_MAX)
        return tide__eval_fail(eval, TIDE_ERR_EXECUTION,
                               "subquery has too many steps: %llu, at most %u are possible",
                               (unsigned long long)steps, SUBQUERY_STEPS_MAX);
    return tide__grid_new(eval, first, step, (size_t)steps, out);
}
