/* Puts a range around the estimates of a plan. Each part of an estimate adds two errors: the
 * largest residual of its fit, and what earlier predictions have missed. The misses are those of
 * docs/design/capacity.md, "The range", rounded up. */
#include "plan_private.h"

#include <math.h>

/* How far measurements were below and above their predictions, as shares of these. */
struct miss {
    double below, above;
};

/* These are from ten times the largest measured size. */
static const struct miss cores_miss = {0.06, 0.50};
static const struct miss memory_miss = {0.02, 0.30};
static const struct miss disk_miss = {0.04, 0.25};
/* This one is an assumption. The log is deleted in whole files, and may outgrow its checkpoint. */
static const struct miss wal_miss = {0.35, 0.35};
/* Lines and spans were checked once, so their errors do not depend on the size. */
static const struct miss signal_cores_miss = {0.22, 0.50};
static const struct miss signal_memory_miss = {0.22, 0.45};

/* Scales a miss to so many times the largest measured size. Half of it remains without any
 * extrapolation, because a replay of minutes is not the real workload. Each factor of ten adds
 * another half. */
static struct miss miss_at(struct miss miss, double beyond)
{
    const double scale = (1 + log10(fmax(beyond, 1))) / 2;

    return (struct miss){scale * miss.below, scale * miss.above};
}

/* The ends of the range of one resource. */
struct range {
    double *low, *high;
};

static void widen(struct range range, double part, double residual, struct miss miss)
{
    *range.low -= part * fmin(residual + miss.below, 1);
    *range.high += part * (residual + miss.above);
}

void tide__use_set_range(const struct capacity_plan *plan, double data_share,
                         struct capacity_use *use)
{
    const struct fit *fits = plan->fits.figures;
    const struct range cores = {&use->low.cores, &use->high.cores};
    const struct range memory = {&use->low.memory_bytes, &use->high.memory_bytes};
    const struct range disk = {&use->low.disk_bytes, &use->high.disk_bytes};
    const struct miss of_cores = miss_at(cores_miss, plan->beyond);
    /* The memory of a node is read from the fits at its own series. */
    const struct miss of_memory = miss_at(memory_miss, data_share * plan->beyond);
    const struct miss of_disk = miss_at(disk_miss, plan->beyond);

    use->low = (struct capacity_machine){use->cores, use->memory_bytes, use->disk_bytes};
    use->high = use->low;

    widen(cores, use->write_cores, fits[FIGURE_WRITE_CORES].residual, of_cores);
    widen(cores, use->query_cores, fits[FIGURE_QUERY_CORES].residual, of_cores);
    widen(cores, use->block_cores, fits[FIGURE_BLOCK_CORES].residual, of_cores);
    widen(cores, use->signal_cores, 0, signal_cores_miss);

    widen(memory, use->heap_bytes, fits[FIGURE_HEAP_BYTES].residual, of_memory);
    widen(memory, use->working_bytes, fits[FIGURE_WORKING_BYTES].residual, of_memory);
    widen(memory, use->chunk_file_bytes, fits[FIGURE_CHUNK_FILE_BYTES].residual, of_memory);
    widen(memory, use->signal_memory_bytes, 0, signal_memory_miss);

    widen(disk, use->block_bytes + use->compaction_bytes, fits[FIGURE_BLOCK_BYTES].residual,
          of_disk);
    widen(disk, use->chunk_file_bytes, fits[FIGURE_CHUNK_FILE_BYTES].residual, of_disk);
    widen(disk, use->wal_bytes, fits[FIGURE_WAL_BYTES].residual, wal_miss);

    /* Rounding could take a sum of parts that are all uncertain below zero. */
    use->low.cores = fmax(use->low.cores, 0);
    use->low.memory_bytes = fmax(use->low.memory_bytes, 0);
}
