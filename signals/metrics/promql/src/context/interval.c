#include "interval_private.h"

#include <math.h>

/* A value is sparse if it has points at fewer than its steps divided by this. Splitting it costs
 * little, because most of its series are in one interval only. So it may have only a fraction of
 * the memory of a dense value, whose series are selected and matched again for each interval. */
#define SPARSE_POINTS_PART 4
#define SPARSE_BYTES_PART 8
/* Memory of a row that does not depend on its steps: mostly its labels. */
#define ROW_BYTES 256

uint64_t tide__interval_small_bytes(const struct tide__eval *eval)
{
    return eval->splitting.matrix_bytes_max / SPARSE_BYTES_PART + 1;
}

void tide__interval_raise_load(struct tide__interval *interval, double load)
{
    const uint32_t value = load < UINT32_MAX ? (uint32_t)load : UINT32_MAX;
    uint32_t seen = atomic_load_explicit(&interval->load, memory_order_relaxed);

    while (seen < value &&
           !atomic_compare_exchange_weak_explicit(&interval->load, &seen, value,
                                                  memory_order_relaxed, memory_order_relaxed)) {
    }
}

enum tide_err tide__interval_too_long(struct tide__interval *interval, double load)
{
    tide__interval_raise_load(interval, load);
    atomic_store_explicit(&interval->is_too_long, true, memory_order_relaxed);
    return TIDE_ERR_LIMIT;
}

/* Returns the load of a value that has `scale` times this size. */
static double load_of(const struct tide__eval *eval, const struct tide__size *size, double scale)
{
    const double small = (double)tide__interval_small_bytes(eval);
    const double rows = scale * (double)size->rows * ROW_BYTES / small;
    const double steps = scale * (double)size->step_bytes / small;

    if (size->points * SPARSE_POINTS_PART >= size->rows * size->step_count)
        return 1000 * steps / SPARSE_BYTES_PART;
    /* An interval that is f times shorter has fewer rows, too: rows / f + steps / f^2 = 1. */
    return 1000 * (rows + sqrt(rows * rows + 4 * steps)) / 2;
}

enum tide_err tide__interval_check(struct tide__eval *eval, const struct tide__size *size)
{
    double load;

    if (eval->splitting.interval == NULL || size->step_count < TIDE__INTERVAL_STEPS_MIN)
        return TIDE_OK;
    load = load_of(eval, size, 1);
    if (load > 1000 && size->step_count >= 2 * TIDE__INTERVAL_STEPS_MIN)
        return tide__interval_too_long(eval->splitting.interval,
                                       load_of(eval, size, 1 / size->done));
    tide__interval_raise_load(eval->splitting.interval, load);
    return TIDE_OK;
}

enum tide_err tide__interval_check_steps(struct tide__eval *eval)
{
    const size_t steps = eval->grid->step_count;

    if (eval->splitting.interval == NULL || steps / 2 <= eval->splitting.interval->steps_max)
        return TIDE_OK;
    return tide__interval_too_long(eval->splitting.interval,
                                   TIDE__INTERVAL_LOAD_WANTED * (double)steps /
                                       (double)eval->splitting.interval->steps_max);
}
