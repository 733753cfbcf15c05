/* Prints a plan for people: the answer, the measurements behind it, and what they lack. */
#include "plan_private.h"

#include "measurements/units_private.h"

#include <math.h>

#define COUNT(value) tide__figure_text(value, UNIT_COUNT).text
#define BYTES(value) tide__figure_text(value, UNIT_BYTES).text
#define RATE(value) tide__figure_text(value, UNIT_BYTES_PER_S).text
#define CORES(value) tide__figure_text(value, UNIT_CORES).text

/* ---- The answer ---- */

struct need {
    const char *name;
    enum unit unit;
    double low, estimate, high; /* On an ordinary day. */
    double degraded, available; /* degraded: the upper end after a failure. */
};

static void print_need(const struct capacity_plan *plan, struct need need, struct tide_buf *out)
{
    const double columns[] = {need.low, need.estimate, need.high, need.available};

    tide_buf_printf(out, "%-8s", need.name);
    for (size_t i = 0; i < sizeof(columns) / sizeof(columns[0]); i++)
        tide_buf_printf(out, " %9s", tide__figure_text(columns[i], need.unit).text);
    tide_buf_printf(out, " %6.0f %%", 100 * need.high / need.available);
    if (plan->failing > 0)
        tide_buf_printf(out, " %10.0f %%", 100 * need.degraded / need.available);
    tide_buf_byte(out, '\n');
}

static void print_load(const struct capacity_load *load, struct tide_buf *out)
{
    const size_t start = out->len;

    if (load->series > 0)
        tide_buf_printf(out, "%s series for %s", COUNT(load->series),
                        tide__seconds_text(load->retention_s).text);
    for (int i = 0; i < SIGNAL_COUNT; i++)
        if (load->signals[i].per_s > 0)
            tide_buf_printf(out, "%s%s", out->len > start ? " and " : "",
                            tide__signal_load_text((enum bulk_signal)i, load->signals[i]).text);
}

static void print_needs(const struct capacity_plan *plan, struct tide_buf *out)
{
    const struct capacity_use *use = &plan->normal, *degraded = &plan->degraded;
    const struct capacity_machine *has = &plan->machine;
    const struct need needs[] = {
        {"cores", UNIT_CORES, use->low.cores, use->cores, use->high.cores, degraded->high.cores,
         has->cores},
        {"memory", UNIT_BYTES, use->low.memory_bytes, use->memory_bytes, use->high.memory_bytes,
         degraded->high.memory_bytes, has->memory_bytes},
        {"disk", UNIT_BYTES, use->low.disk_bytes, use->disk_bytes, use->high.disk_bytes,
         degraded->high.disk_bytes, has->disk_bytes}};

    print_load(&plan->load, out);
    tide_buf_printf(out, " need %u node%s%s.\n", plan->nodes, plan->nodes == 1 ? "" : "s",
                    plan->load.series > 0 ? ", without " PLAN_EXCLUDES : "");
    tide_buf_str(out, "Each node is sized for the upper end of what it may need:\n\n");
    tide_buf_printf(out, "%-8s %9s %9s %9s %9s %8s", "", "from", "estimate", "up to", "has",
                    "full");
    if (plan->failing > 0)
        tide_buf_printf(out, "   if %u fail%s", plan->failing, plan->failing == 1 ? "s" : "");
    tide_buf_byte(out, '\n');
    for (size_t i = 0; i < sizeof(needs) / sizeof(needs[0]); i++)
        print_need(plan, needs[i], out);
    tide_buf_printf(out, "network  %s received, %s sent\n\n", RATE(use->received_bytes_per_s),
                    RATE(use->sent_bytes_per_s));
}

static void print_zone_traffic(const struct capacity_plan *plan, struct tide_buf *out)
{
    const double month_s = 30 * DAY_S;

    if (plan->load.zones == 0)
        return;
    tide_buf_printf(out, "Between zones, in 30 days: %s among the nodes",
                    BYTES(plan->between_zones.node_bytes_per_s * month_s));
    if (plan->load.series > 0)
        tide_buf_printf(out, ", and %s from senders unless they write to their own zone",
                        BYTES(plan->between_zones.sender_bytes_per_s * month_s));
    tide_buf_str(out, ".\n");
}

static void print_parts(const struct capacity_plan *plan, struct tide_buf *out)
{
    const struct capacity_use *use = &plan->normal;
    const char *failure = plan->load.zones > 0 ? ", also when a zone has failed,"
                          : plan->failing > 0  ? ", also when another one has failed,"
                                               : "";

    tide_buf_printf(out, "Cores: writes %s, queries %s, blocks %s.\n", CORES(use->write_cores),
                    CORES(use->query_cores), CORES(use->block_cores));
    tide_buf_printf(out, "Memory: heap %s, working memory %s, head chunk file %s (page cache).\n",
                    BYTES(use->heap_bytes), BYTES(use->working_bytes),
                    BYTES(use->chunk_file_bytes));
    for (int i = 0; i < SIGNAL_COUNT; i++)
        if (plan->load.signals[i].per_s > 0)
            tide_buf_printf(
                out, "For %s: %s cores and %s of memory more. One copy of their blocks has %s.\n",
                tide__signals[i].key, CORES(use->signals[i].cores),
                BYTES(use->signals[i].memory_bytes),
                BYTES(tide__signal_block_bytes(&plan->signals[i], INFINITY)));
    tide_buf_printf(out, "Disk: blocks %s, room for compaction %s, WAL and checkpoints %s.\n",
                    BYTES(use->block_bytes), BYTES(use->compaction_bytes), BYTES(use->wal_bytes));
    print_zone_traffic(plan, out);
    tide_buf_printf(out, "Blocks of samples, one copy: %s (%s a day)",
                    BYTES(plan->blocks.raw_bytes), BYTES(plan->blocks.bytes_per_day));
    if (plan->blocks.downsampled_bytes > 0)
        tide_buf_printf(out, ", and %s downsampled", BYTES(plan->blocks.downsampled_bytes));
    if (plan->bucket_bytes > 0)
        tide_buf_printf(out, ". The bucket has %s", BYTES(plan->bucket_bytes));
    tide_buf_printf(out,
                    ".\nHeadroom: a node%s uses at most %.0f %% of its cores, %.0f %% of its "
                    "memory and %.0f %% of its disk.\n\n",
                    failure, 100 * CORES_FULL_MAX, 100 * MEMORY_FULL_MAX, 100 * DISK_FULL_MAX);
}

/* ---- The measurements ---- */

static void print_workload(const struct capacity_plan *plan, struct tide_buf *out)
{
    const struct measurements *m = plan->measurements;

    tide_buf_printf(out, "The workload is %s times that of %s, which has %s series",
                    COUNT(tide__multiple_of_series(m, plan->load.series)), m->source,
                    COUNT(m->series));
    tide_buf_printf(out, "%s.\n", m->senders > 1 ? " from a pair of senders" : "");
    /* The churn is also 0 if the source had too short a history to show it. */
    if (m->churn_per_hour > 0)
        tide_buf_printf(out, "It replaces %.3g %% of them in an hour", 100 * m->churn_per_hour);
    else
        tide_buf_str(out, "It was replayed without churn");
    tide_buf_printf(out, ", and has %s queries a second.\n", COUNT(m->queries_per_s));
    tide_buf_printf(out, "It was measured on %s (%s), %s:\n\n", m->machine, m->date,
                    plan->topology == TOPOLOGY_SINGLE ? "as one process"
                                                      : "as a cluster of three nodes");
}

/* Prints the measured values, the fit at the size of the plan, and the largest residual. */
static void print_figure(const struct capacity_plan *plan, enum figure figure, struct tide_buf *out)
{
    const struct points *points = &plan->measurements->points[plan->topology];
    const struct figure_row *row = &tide__figures[figure];
    const struct fit *fit = &plan->fits.figures[figure];

    tide_buf_printf(out, "%-22s", row->title);
    for (size_t i = 0; i < points->count; i++)
        tide_buf_printf(out, " %11s",
                        tide__figure_text(points->items[i].figures[figure], row->unit).text);
    tide_buf_printf(out, " | %13s %7.0f %%\n",
                    tide__figure_text(tide__fit_at(fit, plan->load.series), row->unit).text,
                    100 * fit->residual);
}

/* Prints the further points of the fit for writes. */
static void print_fast_writes(const struct points *points, struct tide_buf *out)
{
    tide_buf_printf(out, "%-22s", "  sent faster, like");
    for (size_t i = 0; i < points->count; i++)
        tide_buf_printf(out, " %11s", COUNT(points->items[i].fast_series));
    tide_buf_printf(out, " |\n%-22s", "  series, they took");
    for (size_t i = 0; i < points->count; i++)
        tide_buf_printf(out, " %11s", CORES(points->items[i].fast_write_cores));
    tide_buf_str(out, " |\n");
}

static void print_points(const struct capacity_plan *plan, struct tide_buf *out)
{
    const struct points *points = &plan->measurements->points[plan->topology];
    const struct history *history = &plan->measurements->history;

    tide_buf_printf(out, "%-22s %*s | %13s %9s\n%-22s", "", (int)(12 * points->count - 1),
                    "measured", "fit", "residual", "series");
    for (size_t i = 0; i < points->count; i++)
        tide_buf_printf(out, " %11s", COUNT(points->items[i].series));
    tide_buf_printf(out, " | %13s\n", COUNT(plan->load.series));
    for (int figure = 0; figure < FIGURE_COUNT; figure++) {
        if (plan->topology == TOPOLOGY_CLUSTER || !tide__figures[figure].needs_cluster)
            print_figure(plan, (enum figure)figure, out);
        if (figure == FIGURE_WRITE_CORES && points->items[0].fast_series > 0)
            print_fast_writes(points, out);
    }
    tide_buf_byte(out, '\n');
    if (history->seconds > 0)
        tide_buf_printf(out,
                        "Compacted blocks of %.3g hours took %.0f %% of the space of new ones.\n",
                        history->seconds / 3600, 100 * history->merged_share);
    if (plan->beyond > 1)
        tide_buf_printf(out, "The plan is for %s times the largest measured size.\n",
                        COUNT(plan->beyond));
    else
        tide_buf_str(out, "The plan is for no more than the largest measured size.\n");
}

static void print_signal(const struct capacity_plan *plan, enum bulk_signal which,
                         struct tide_buf *out)
{
    const struct signal_row *name = &tide__signals[which];
    const struct signal_measurements *measured = &plan->measurements->signals[which];
    const struct signal_points *points = &measured->points[plan->topology];
    const struct signal_plan *signal = &plan->signals[which];

    tide_buf_printf(out, "\n%-9s %-12s", measured->recorded_per_s > 0 ? "recorded" : "generated",
                    name->key);
    for (size_t i = 0; i < points->count; i++)
        tide_buf_printf(out, " %11s",
                        tide__figure_text(points->items[i].amount, name->amount_unit).text);
    tide_buf_printf(out, " | %13s %15s\n", "fit", "for");
    for (int figure = 0; figure < SIGNAL_FIGURE_COUNT; figure++) {
        const struct figure_row *row = &tide__signal_figures[figure];
        const double amount = tide__signal_planned_amount(signal, &plan->normal.signals[which],
                                                          (enum signal_figure)figure);

        if (row->needs_cluster && plan->topology != TOPOLOGY_CLUSTER)
            continue;
        tide_buf_printf(out, "%-22s", row->title);
        for (size_t i = 0; i < points->count; i++)
            tide_buf_printf(out, " %11s",
                            tide__figure_text(points->items[i].figures[figure], row->unit).text);
        tide_buf_printf(
            out, " | %13s %15s\n",
            tide__figure_text(tide__fit_at(&signal->fits[figure], amount), row->unit).text,
            tide__figure_text(amount, name->amount_unit).text);
    }
    tide_buf_printf(out, "A day of the plan has %s times the largest measured amount.\n",
                    COUNT(signal->beyond));
}

/* ---- What they lack ---- */

static void print_notes(const struct capacity_plan *plan, struct tide_buf *out)
{
    const json_t *left_out = plan->measurements->left_out;

    for (size_t i = 0; i < plan->warnings.count; i++)
        tide_buf_printf(out, "Warning: %s\n", plan->warnings.items[i]);
    if (json_array_size(left_out) > 0)
        tide_buf_str(out, "\nLeft out of the workload:\n");
    for (size_t i = 0; i < json_array_size(left_out); i++) {
        const json_t *item = json_array_get(left_out, i);

        tide_buf_printf(out, "- %s: %s\n", json_string_value(json_object_get(item, "what")),
                        json_string_value(json_object_get(item, "reason")));
    }
    tide_buf_str(out, "\nNot measured:\n");
    for (size_t i = 0; i < plan->not_measured.count; i++)
        tide_buf_printf(out, "- %s\n", plan->not_measured.items[i]);
}

void tide__plan_print(const struct capacity_plan *plan, struct tide_buf *out)
{
    print_needs(plan, out);
    print_parts(plan, out);
    if (plan->load.series > 0) {
        print_workload(plan, out);
        print_points(plan, out);
    }
    for (int i = 0; i < SIGNAL_COUNT; i++)
        if (plan->load.signals[i].per_s > 0)
            print_signal(plan, (enum bulk_signal)i, out);
    print_notes(plan, out);
}
