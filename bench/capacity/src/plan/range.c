/* Calculates a plan again with every uncertain figure at one end of its range. */
#include "capacity_private.h"

#include <math.h>

double tide__guess_spread(enum origin origin)
{
    return origin == ORIGIN_ASSUMED ? 2 : 1;
}

struct bound tide__range_bound(const struct answer *answer, double direction)
{
    const struct asked *asked = answer->asked;
    const struct capacity_model model = tide__costs_bound(answer->model, answer->source, direction);
    struct capacity_load load = asked->load;
    struct capacity_plan plan;

    load.churn_per_hour *= pow(tide__guess_spread(asked->churn), direction);
    load.queries_per_s *= pow(tide__guess_spread(asked->queries), direction);
    load.samples_read *= pow(tide__guess_spread(asked->samples_read), direction);
    load.long_queries_per_hour *= pow(tide__guess_spread(asked->long_queries), direction);
    load.buckets *= pow(tide__guess_spread(asked->buckets), direction);
    load.logs.scanned_per_day *= pow(tide__guess_spread(asked->logs_scanned), direction);
    load.traces.scanned_per_day *= pow(tide__guess_spread(asked->spans_scanned), direction);
    return (struct bound){
        .use = tide__capacity_use(&load, &model, answer->plan),
        .nodes = tide__capacity_plan(&load, &model, answer->machine, &plan, NULL) == TIDE_OK
                     ? plan.nodes
                     : 0};
}
