/* Says where a plan is less certain than its figures look. */
#include "plan_private.h"

#include "tide/base/assert.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>

/* `bench/run.py capacity_validation` has checked predictions up to this multiple of the largest
 * run. */
#define VALIDATED_BEYOND_MAX 10
/* The largest cluster of docs/explanation/scaling.md. */
#define TESTED_NODES_MAX 24
/* Downsampling is hardly worth it if it takes more than this share of the raw samples' space. */
#define POOR_DOWNSAMPLING_SHARE 0.5
/* On a quiet machine, the cores for writes have a far smaller residual. */
#define WRITE_RESIDUAL_MAX 0.2

static void add(struct notes *notes, const char *format, ...) TIDE_PRINTF(2, 3);

static void add(struct notes *notes, const char *format, ...)
{
    va_list arguments;

    TIDE_ASSERT(notes->count < NOTES_MAX);
    va_start(arguments, format);
    (void)vsnprintf(notes->items[notes->count++], sizeof(notes->items[0]), format, arguments);
    va_end(arguments);
}

/* These figures grow with the series in every workload. If noise has hidden that, the fit gives a
 * billion series what it has measured for a few thousand. */
static void add_flat_fits(const struct capacity_plan *plan, struct notes *out)
{
    static const enum figure growing[] = {FIGURE_WRITE_CORES, FIGURE_HEAP_BYTES, FIGURE_WAL_BYTES,
                                          FIGURE_BLOCK_BYTES};

    for (size_t i = 0; plan->beyond > 1 && i < sizeof(growing) / sizeof(growing[0]); i++)
        if (plan->fits.figures[growing[i]].slope == 0)
            add(out,
                "The figure \"%s\" did not grow with the measured sizes, so the plan is too "
                "small. Measure larger sizes with --size, on a quiet machine.",
                tide__figures[growing[i]].title);
}

static void add_warnings(const struct capacity_plan *plan, struct notes *out)
{
    const struct measurements *m = plan->measurements;
    const double share_5m = m->history.downsampled_shares[RESOLUTION_5M];
    const double write_residual = plan->fits.figures[FIGURE_WRITE_CORES].residual;

    add_flat_fits(plan, out);
    if (m->disturbing_cores > 0)
        add(out,
            "Other programs disturbed the measurement: they took up to %.1f cores. Measure again "
            "on a quiet machine.",
            m->disturbing_cores);
    if (write_residual > WRITE_RESIDUAL_MAX)
        add(out,
            "The cores for writes have a residual of %.0f %%, which widens the range. Measure "
            "again on a quiet machine, or at larger sizes with --size.",
            100 * write_residual);
    if (round(plan->beyond) > VALIDATED_BEYOND_MAX)
        add(out,
            "Predictions were checked only up to %d times the largest measured size. Measure "
            "larger sizes with --size, or confirm the plan with `tidemark bench`.",
            VALIDATED_BEYOND_MAX);
    if (plan->load.series > 0 && m->head_s < FULL_HEAD_S)
        add(out, "The heads were filled for less than three hours, so the memory is too low, "
                 "the cores for blocks are too high, and the disk is uncertain.");
    if (plan->load.series > 0 && m->senders > 1)
        add(out,
            "The samples of the pair are planned once. Unless ha.replica_label names their "
            "label, they take more memory and twice the disk (docs/how-to/ha-deduplication.md).");
    if (plan->nodes > 1 && plan->load.replicas == 1)
        add(out, "With one replica, each node that fails takes a part of the data with it.");
    if (strcmp(m->version, TIDE_VERSION) != 0)
        add(out, "The measurements are those of version %s, and this is %s.", m->version,
            TIDE_VERSION);
    if (plan->load.downsampled_retention_s[RESOLUTION_5M] > 0 && share_5m > POOR_DOWNSAMPLING_SHARE)
        add(out, "Data at 5 minutes takes %.0f %% of the space of its samples. Try --hourly-only.",
            100 * share_5m);
    for (int i = 0; i < RESOLUTION_COUNT; i++)
        if (plan->load.downsampled_retention_s[i] > 0 && m->history.downsampled_shares[i] == 0)
            add(out, "Downsampling to %s saves no space, so the raw samples are kept instead.",
                i == RESOLUTION_5M ? "5 minutes" : "1 hour");
    if (plan->load.series > RECEIVER_SERIES_MAX)
        add(out,
            "A distributor gets the memory to cache 33 million series. The others take more CPU "
            "time than planned, unless the senders are divided among %.0f distributors.",
            ceil(plan->load.series / RECEIVER_SERIES_MAX));
    if (plan->nodes > TESTED_NODES_MAX)
        add(out,
            "No cluster of more than %d nodes has been measured under load "
            "(docs/explanation/scaling.md).",
            TESTED_NODES_MAX);
}

static void add_not_measured(const struct capacity_plan *plan, struct notes *out)
{
    const struct capacity_load *load = &plan->load;
    const double history_s = plan->measurements->history.seconds;

    add(out, "Queries over blocks. Graphs saw only the head, so long ranges take more CPU time.");
    add(out, "Checkpoints, scraping, and the ruler's own work besides its queries. They take some "
             "of the spare cores.");
    add(out, "Full caches. They use the spare memory, and shrink when it is needed.");
    add(out, "Compaction of more than %.3g hours. Blocks of two weeks are somewhat smaller.",
        fmax(history_s, plan->measurements->head_s) / 3600);
    if (plan->nodes > MEASURED_NODES)
        add(out,
            "More than %d nodes. Each write and query then reaches more of them, which takes more "
            "CPU time.",
            MEASURED_NODES);
    if (plan->nodes > 1 && load->replicas != MEASURED_NODES)
        add(out, "A replication factor of %u. The measured cluster had %d.", load->replicas,
            MEASURED_NODES);
    if (load->has_bucket || load->cached_s > 0)
        add(out, "The bucket's requests and traffic. The measured blocks were on disks.");
}

static void add_not_measured_signals(const struct capacity_plan *plan, struct notes *out)
{
    const bool has_spans = plan->load.signals[SIGNAL_SPANS].per_s > 0;

    if (plan->load.signals[SIGNAL_LOGS].per_s == 0 && !has_spans)
        return;
    add(out, "Queries over logs and traces, and the traffic from their senders.");
    add(out, "Small pushes. Lines came in batches of 256 KiB or more, and many senders of a few "
             "lines each take more CPU time.");
    if (has_spans)
        add(out, "The disk space of the index of trace IDs, and the series of span metrics.");
    if (plan->load.series == 0)
        add(out, "Series, and what idle processes need. Add them with --series.");
}

void tide__plan_add_notes(struct capacity_plan *plan)
{
    add_warnings(plan, &plan->warnings);
    if (plan->load.series > 0)
        add_not_measured(plan, &plan->not_measured);
    add_not_measured_signals(plan, &plan->not_measured);
}
