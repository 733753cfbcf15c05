/* Chooses what each scan may read in place of all raw samples. That depends on the node that uses
 * the samples. The stream then adds what depends on the steps, such as the edges of the windows. */
#include "passes_private.h"

/* Calls choose() for each scan, with what is needed of its samples. TIDE_READS_NO_WINDOW stands for
 * the last sample at each step. */
static void each_scan(struct tide__planner *p, struct tide__node *node, enum tide_fn_reads reads,
                      void (*choose)(struct tide__planner *p, struct tide__node *node,
                                     enum tide_fn_reads reads))
{
    if (node->scan != NULL)
        choose(p, node, node->op == TIDE__PLAN_SCAN ? reads : TIDE_READS_NO_WINDOW);
    for (uint32_t i = 0; i < node->input_count; i++) {
        struct tide__node *input = node->inputs[i];
        enum tide_fn_reads below = TIDE_READS_NO_WINDOW;

        if (node->op == TIDE__PLAN_RANGE)
            below = reads;
        else if (input->op == TIDE__PLAN_RANGE || node->op == TIDE__PLAN_SAMPLE_TIME)
            below = tide_call_properties(node->expr)->reads;
        each_scan(p, input, below, choose);
    }
}

/* Returns what is needed of the samples of a scan that is the root, or right below it. */
static enum tide_fn_reads reads_of_root(const struct tide__plan *plan)
{
    return plan->root->op == TIDE__PLAN_RANGE ? TIDE_READS_SAMPLES : TIDE_READS_NO_WINDOW;
}

static bool has_range(enum tide_fn_reads reads)
{
    return reads >= TIDE_READS_SAMPLES;
}

/* Returns whether a selector has a modifier that looks at samples beyond its windows. */
static bool is_extended(const struct tide__node *node, enum tide_fn_reads reads)
{
    const struct tide_selector *selector = &node->scan->selector;

    return selector->smoothed || (selector->anchored && has_range(reads));
}

static enum tide_window_summary summary_for(enum tide_fn_reads reads, bool uses_starts)
{
    switch (reads) {
    case TIDE_READS_COUNTER:
        return uses_starts ? TIDE_WINDOW_RESETS_AND_STARTS : TIDE_WINDOW_RESETS;
    case TIDE_READS_MIN:
        return TIDE_WINDOW_MIN;
    case TIDE_READS_MAX:
        return TIDE_WINDOW_MAX;
    case TIDE_READS_SUM:
        return TIDE_WINDOW_SUM;
    case TIDE_READS_COUNT:
    case TIDE_READS_ENDS:
    case TIDE_READS_END_TIMES:
    case TIDE_READS_DIFFERENCE:
        return TIDE_WINDOW_COUNT;
    default:
        return TIDE_WINDOW_SAMPLES;
    }
}

static void choose_summaries(struct tide__planner *p, struct tide__node *node,
                             enum tide_fn_reads reads)
{
    const enum tide_window_summary summary =
        summary_for(reads, p->eval->settings.use_start_timestamps);

    /* Without a range, storage may omit all but the last sample before each step. */
    if (is_extended(node, reads) || reads == TIDE_READS_SAMPLE_START ||
        (has_range(reads) && summary == TIDE_WINDOW_SAMPLES))
        return;
    node->scan->summary = summary;
    node->scan->uses_summaries = true;
    node->passes |= TIDE_PASS_BIT(TIDE_PASS_SUMMARIES);
}

enum tide_err tide__choose_summaries(struct tide__planner *p)
{
    each_scan(p, p->plan->root, reads_of_root(p->plan), choose_summaries);
    return TIDE_OK;
}

/* A function that needs all values gets downsampled data only where no raw samples are left. */
static void choose_resolution(struct tide__planner *p, struct tide__node *node,
                              enum tide_fn_reads reads)
{
    if (is_extended(node, reads) || reads == TIDE_READS_SAMPLES || reads == TIDE_READS_RESETS ||
        reads == TIDE_READS_VALUES)
        return;
    node->scan->resolution_max_ms = p->eval->settings.resolution_max_ms;
    node->passes |= TIDE_PASS_BIT(TIDE_PASS_DOWNSAMPLING);
}

enum tide_err tide__choose_resolution(struct tide__planner *p)
{
    if (p->eval->settings.resolution_max_ms > 0)
        each_scan(p, p->plan->root, reads_of_root(p->plan), choose_resolution);
    return TIDE_OK;
}
