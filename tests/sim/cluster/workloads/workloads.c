#include "workloads.h"

#include "../swarm.h"

static const struct workload *const table[] = {
    &workload_histograms,      &workload_spans,   &workload_deltas,  &workload_limits,
    &workload_recording_rules, &workload_alerts,  &workload_scrapes, &workload_users,
    &workload_corpus,          &workload_backups, &workload_ha_pair,
};
#define WORKLOAD_COUNT (sizeof(table) / sizeof(table[0]))

static struct workload_plan scenario_plan;
static const struct workload *chosen[WORKLOAD_COUNT];
static size_t chosen_count;

int64_t workloads_interval_us(const struct workload_plan *plan)
{
    return plan->is_busy ? 150 * SIM_MS : SIM_SECOND;
}

void workloads_configure(struct workload_plan plan)
{
    scenario_plan = plan;
    for (size_t i = 0; i < WORKLOAD_COUNT; i++) {
        if (!swarm_is_on(table[i]->name, table[i]->percent))
            continue;
        chosen[chosen_count++] = table[i];
        if (table[i]->configure != NULL)
            table[i]->configure(&scenario_plan);
    }
}

void workloads_start(void)
{
    for (size_t i = 0; i < chosen_count; i++)
        if (chosen[i]->start != NULL)
            chosen[i]->start(&scenario_plan);
}

void workloads_verify(void)
{
    for (size_t i = 0; i < chosen_count; i++)
        if (chosen[i]->verify != NULL)
            chosen[i]->verify();
}

void workloads_finish(void)
{
    for (size_t i = 0; i < chosen_count; i++)
        if (chosen[i]->finish != NULL)
            chosen[i]->finish();
}
