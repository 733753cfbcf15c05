/* Observes how fast series or whole targets are replaced. It counts them three times: now, at the
 * start of a range, and in the whole range. Those beyond the larger of the first two were replaced.
 * So those that began and ended within the range count, and a fleet that only grows or shrinks has
 * no churn. */
#include "store_private.h"

#include <math.h>

/* The range is halved from the first until the source is old enough for it. */
#define RANGE_MS_MAX (INT64_C(6) * 3600 * 1000)
#define RANGE_MS_MIN 300000
/* The query over the range reads at most about so many samples. */
#define SAMPLES_MAX 2e6

struct count_query {
    struct source *source;
    struct tide_arena *arena;
    const char *label; /* Its values are counted. NULL: the series are. */
    const char *matchers;
};

/* Counts what was active ago_ms before the recording, or with range_ms in so long a time. */
static enum tide_err count(const struct count_query *q, int64_t ago_ms, int64_t range_ms,
                           double *out)
{
    const int64_t at_ms = q->source->at_ms - ago_ms;
    const char *series = range_ms > 0 ? tide_arena_printf(q->arena, "last_over_time({%s}[%lldms])",
                                                          q->matchers, (long long)range_ms)
                                      : tide_arena_printf(q->arena, "{%s}", q->matchers);
    const struct tide_json_value *result;
    enum tide_err err;

    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (q->label == NULL)
        err = tide__source_query(q->source, at_ms, &result, "count(%s)", series);
    else
        err = tide__source_query(q->source, at_ms, &result, "count(count by (%s) (%s))", q->label,
                                 series);
    if (err == TIDE_OK)
        *out = tide__result_first_count(result);
    return err;
}

/* Leaves *out unchanged if the series are too young. */
static enum tide_err observe(const struct count_query *q, int64_t interval_ms, double *out)
{
    const struct count_query of_series = {q->source, q->arena, NULL, q->matchers};
    int64_t range_ms;
    double now = 0, before = 0, all = 0;
    enum tide_err err = count(&of_series, 0, 0, &now);

    if (err != TIDE_OK || now == 0)
        return err;
    range_ms = (int64_t)fmin(SAMPLES_MAX / now * (double)interval_ms, RANGE_MS_MAX);
    if (range_ms < RANGE_MS_MIN)
        return TIDE_ERR_TOO_LARGE;
    for (; range_ms >= RANGE_MS_MIN; range_ms /= 2) {
        err = count(q, range_ms, 0, &before);
        if (err != TIDE_OK || before > 0)
            break;
    }
    if (err != TIDE_OK || before == 0)
        return err;
    if (q->label != NULL)
        err = count(q, 0, 0, &now);
    if (err == TIDE_OK)
        err = count(q, 0, range_ms, &all);
    if (err == TIDE_OK) {
        const double fleet = fmax(now, before);

        *out = fmax(all - fleet, 0) / fleet * 3600000 / (double)range_ms;
    }
    return err;
}

enum tide_err tide__observe_churn(const struct fetch *fetch, const char *matchers,
                                  struct tide_slice label, double *out)
{
    struct stores *stores = fetch->stores;
    const struct count_query query = {
        fetch->source, stores->scratch,
        label.len > 0 ? tide__label_text(stores->scratch, label) : NULL, matchers};
    enum tide_err err;

    if ((label.len > 0 && query.label == NULL) || matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = NAN;
    err = observe(&query, fetch->group->default_interval_ms, out);
    if (!tide__was_too_large(stores->recorder, err, NULL))
        return err;
    tide__omit(stores->recorder, "counting it would read too many samples",
               "the churn of the series {%s}", matchers);
    return TIDE_OK;
}
