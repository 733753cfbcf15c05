#include "repeat_plan_private.h"

#include "tide/base/integer.h"

/* After a quiet time, repeats may cover this much at once. */
#define BURST_MS (2 * TIDE_ARRIVALS_DELAY_MS_MAX)

struct tide__repeat_plan tide__repeat_plan_new(int64_t now_ms)
{
    return (struct tide__repeat_plan){.since_ms = now_ms,
                                      .checked_ms = now_ms,
                                      .slack_ms = INT64_MAX,
                                      .results_ms = TIDE__NOTHING_OWED,
                                      .alerts_ms = TIDE__NOTHING_OWED};
}

void tide__repeat_plan_fence(struct tide__repeat_plan *plan, int64_t since_ms)
{
    plan->since_ms = tide_max_i64(plan->since_ms, since_ms);
    plan->results_ms = tide_max_i64(plan->results_ms, plan->since_ms);
    plan->alerts_ms = tide_max_i64(plan->alerts_ms, plan->since_ms);
}

void tide__repeat_plan_evaluated(struct tide__repeat_plan *plan, int64_t data_ms, int64_t read_ms)
{
    plan->read_ms = read_ms;
    plan->slack_ms = tide_min_i64(plan->slack_ms, read_ms - data_ms);
}

void tide__repeat_plan_owe(struct tide__repeat_plan *plan, int64_t from_ms, int64_t now_ms)
{
    if (!tide__repeat_plan_owes(plan))
        plan->owed_since_ms = now_ms;
    plan->results_ms = tide_min_i64(plan->results_ms, from_ms);
    plan->alerts_ms = tide_min_i64(plan->alerts_ms, from_ms);
    tide__repeat_plan_fence(plan, now_ms - TIDE_ARRIVALS_DELAY_MS_MAX);
}

/* Returns the oldest timestamp with which an item of a period can have missed an evaluation. */
static int64_t missed_from(const struct tide__repeat_plan *plan, const struct tide_arrival *period)
{
    if (period->end_ms < plan->checked_ms || period->delay_ms <= plan->slack_ms)
        return TIDE__NOTHING_OWED;
    /* A merged period also has items that were checked before. */
    return tide_max_i64(period->oldest_ms, plan->checked_ms - period->delay_ms);
}

void tide__repeat_plan_check(struct tide__repeat_plan *plan,
                             const struct tide__arrival_check *check)
{
    int64_t from_ms = TIDE__NOTHING_OWED;

    if (check->known_ms <= plan->checked_ms)
        return;
    for (size_t i = 0; i < check->count; i++) {
        const struct tide_arrival *period = &check->arrivals[i];

        /* Earlier results may be all that is left of what was deleted. */
        if (period->kind == TIDE_ARRIVAL_DELETION)
            tide__repeat_plan_fence(plan, tide_min_i64(period->end_ms, check->known_ms));
        else if ((check->kinds & 1u << period->kind) != 0)
            from_ms = tide_min_i64(from_ms, missed_from(plan, period));
    }
    if (tide_max_i64(from_ms, plan->since_ms) <= check->last_ms) {
        tide__repeat_plan_owe(plan, from_ms, check->known_ms);
        plan->found_ms = check->known_ms;
        plan->open_ms = from_ms;
    }
    plan->checked_ms = check->known_ms;
    if (check->known_ms >= plan->read_ms)
        plan->slack_ms = check->known_ms - check->last_ms;
}

bool tide__repeat_plan_is_due(struct tide__repeat_plan *plan, int64_t now_ms, int64_t *complete_ms)
{
    const bool is_quiet = plan->checked_ms - plan->found_ms >= TIDE__REPEAT_QUIET_MS;

    if (!tide__repeat_plan_owes(plan) || plan->spent_ms > now_ms ||
        (!is_quiet && now_ms - plan->owed_since_ms < TIDE__REPEAT_PATIENCE_MS))
        return false;
    tide__repeat_plan_fence(plan, now_ms - TIDE_ARRIVALS_DELAY_MS_MAX);
    *complete_ms = is_quiet ? INT64_MAX : plan->open_ms;
    return true;
}

void tide__repeat_plan_spend(struct tide__repeat_plan *plan, int64_t covered_ms, int64_t now_ms)
{
    plan->spent_ms = tide_max_i64(plan->spent_ms, now_ms - BURST_MS / TIDE__REPEAT_FACTOR) +
                     covered_ms / TIDE__REPEAT_FACTOR;
    plan->owed_since_ms = now_ms;
}
