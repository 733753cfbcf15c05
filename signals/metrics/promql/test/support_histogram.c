#include "support_histogram.h"

#include <math.h>

static bool near(double a, double b, double error)
{
    if (isnan(a) || isnan(b))
        return isnan(a) && isnan(b);
    return a == b || fabs(a - b) <= error * fmax(fabs(a), fabs(b));
}

static bool next_filled(struct tide__hist_iter *it, struct tide__hist_bucket *b)
{
    while (tide__hist_iter_next(it, b))
        if (b->count != 0)
            return true;
    return false;
}

bool support_histogram_near(const struct tide_histogram *a, const struct tide_histogram *b,
                            double error)
{
    struct tide__hist_iter x;
    struct tide__hist_iter y;
    struct tide__hist_bucket p;
    struct tide__hist_bucket q;
    bool more;

    if (a->schema != b->schema || a->custom_count != b->custom_count ||
        a->zero_threshold != b->zero_threshold || !near(a->count, b->count, error) ||
        !near(a->sum, b->sum, error) || !near(a->zero_count, b->zero_count, error))
        return false;
    for (uint32_t i = 0; i < a->custom_count; i++)
        if (a->custom_values[i] != b->custom_values[i])
            return false;
    tide__hist_iter_init(&x, a, false);
    tide__hist_iter_init(&y, b, false);
    do {
        more = next_filled(&x, &p);
        if (next_filled(&y, &q) != more)
            return false;
        if (more && (p.lower != q.lower || p.upper != q.upper || !near(p.count, q.count, error)))
            return false;
    } while (more);
    return true;
}
