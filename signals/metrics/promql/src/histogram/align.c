/* Gives two histograms the same schema, zero bucket and custom bounds, so that their buckets can be
 * compared and added. This can only lose detail. */
#include "hist_private.h"

#include <math.h>

int32_t tide__hist_coarser_index(int32_t index, int32_t steps)
{
    int64_t before = (int64_t)index - 1;

    /* Divide by a power of two and round down. */
    for (int32_t i = 0; i < steps; i++)
        before = before >= 0 ? before / 2 : -((1 - before) / 2);
    return (int32_t)(before + 1);
}

/* Gives bucket i a new index, behind the `used` buckets that already have one, or adds it to the
 * last of them. Returns how many there are then. */
static uint32_t move_bucket(struct tide__hist_list *list, uint32_t i, int32_t index, uint32_t used)
{
    if (used > 0 && list->index[used - 1] == index) {
        list->count[used - 1] += list->count[i];
        if (list->lost != NULL)
            list->lost[used - 1] += list->lost[i];
        return used;
    }
    list->index[used] = index;
    list->count[used] = list->count[i];
    if (list->lost != NULL)
        list->lost[used] = list->lost[i];
    return used + 1;
}

static void list_coarsen(struct tide__hist_list *list, int32_t steps)
{
    uint32_t used = 0;

    for (uint32_t i = 0; i < list->used; i++)
        used = move_bucket(list, i, tide__hist_coarser_index(list->index[i], steps), used);
    list->used = used;
}

void tide__hist_coarsen(struct tide__hist_sum *h, int32_t schema)
{
    if (schema >= h->schema)
        return;
    list_coarsen(&h->positive, h->schema - schema);
    list_coarsen(&h->negative, h->schema - schema);
    h->schema = schema;
}

/* ---- Zero buckets ---- */

static double bound_of(const struct tide__hist_sum *h, int64_t index)
{
    struct tide_histogram shape = {
        .schema = h->schema, .custom_values = h->custom_values, .custom_count = h->custom_count};

    return tide_histogram_bound(&shape, index);
}

/* Adds to *count the observations below *threshold on one side. Returns true if a bucket with
 * observations crosses the threshold, which is then raised to that bucket's upper bound. */
static bool count_under(const struct tide__hist_sum *h, const struct tide__hist_list *list,
                        double *threshold, double *count)
{
    for (uint32_t i = 0; i < list->used; i++) {
        double upper;

        if (bound_of(h, (int64_t)list->index[i] - 1) >= *threshold)
            return false;
        *count += list->count[i];
        upper = bound_of(h, list->index[i]);
        if (upper > *threshold) {
            if (list->count[i] == 0)
                return false;
            *threshold = upper;
            return true;
        }
    }
    return false;
}

double tide__hist_zero_count(const struct tide__hist_sum *h, double *threshold)
{
    double count;

    do {
        count = h->zero_count;
        if (*threshold == h->zero_threshold)
            return count;
        (void)count_under(h, &h->positive, threshold, &count);
        /* If the negative side raised the threshold, the positive side must be counted again. */
    } while (count_under(h, &h->negative, threshold, &count));
    return count;
}

static void list_drop(struct tide__hist_list *list, uint32_t drop)
{
    if (drop == 0)
        return;
    for (uint32_t i = drop; i < list->used; i++) {
        list->index[i - drop] = list->index[i];
        list->count[i - drop] = list->count[i];
        if (list->lost != NULL)
            list->lost[i - drop] = list->lost[i];
    }
    list->used -= drop;
}

/* Removes buckets below the zero threshold, whose counts are already in the zero bucket. */
static void drop_under(const struct tide__hist_sum *h, struct tide__hist_list *list, double *lost)
{
    uint32_t drop = 0;

    while (drop < list->used && bound_of(h, (int64_t)list->index[drop] - 1) < h->zero_threshold) {
        if (list->lost != NULL)
            *lost += list->lost[drop];
        drop++;
    }
    list_drop(list, drop);
}

/* Removes buckets that lie completely within the zero bucket of the sum. Prometheus ignores their
 * counts. */
static void drop_within(const struct tide__hist_sum *h, struct tide__hist_list *list)
{
    uint32_t drop = 0;

    while (drop < list->used && bound_of(h, list->index[drop]) <= h->zero_threshold)
        drop++;
    list_drop(list, drop);
}

void tide__hist_widen_zero(struct tide__hist_sum *h, double threshold)
{
    h->zero_count = tide__hist_zero_count(h, &threshold);
    h->zero_threshold = threshold;
    drop_under(h, &h->positive, &h->zero_lost);
    drop_under(h, &h->negative, &h->zero_lost);
}

static void align_zero(struct tide__hist_sum *a, struct tide__hist_sum *b)
{
    while (a->zero_threshold != b->zero_threshold) {
        if (isnan(a->zero_threshold) || isnan(b->zero_threshold))
            return; /* Cannot happen for validated histograms. */
        if (a->zero_threshold > b->zero_threshold)
            tide__hist_widen_zero(b, a->zero_threshold);
        if (b->zero_threshold > a->zero_threshold)
            tide__hist_widen_zero(a, b->zero_threshold);
    }
}

/* ---- Custom bounds ---- */

static bool same_bounds(const struct tide__hist_sum *a, const struct tide__hist_sum *b)
{
    if (a->custom_count != b->custom_count)
        return false;
    if (a->custom_values == b->custom_values)
        return true;
    for (uint32_t i = 0; i < a->custom_count; i++)
        if (a->custom_values[i] != b->custom_values[i])
            return false;
    return true;
}

/* Moves each bucket to the first of the new bounds that is not below its old one. */
static void list_rebound(struct tide__hist_list *list, const double *from, uint32_t from_count,
                         const double *to, uint32_t to_count)
{
    uint32_t used = 0;
    uint32_t target = 0;

    for (uint32_t i = 0; i < list->used; i++) {
        int32_t index = (int32_t)to_count; /* The bucket up to +Inf. */

        if (list->index[i] >= 0 && (uint32_t)list->index[i] < from_count) {
            while (target < to_count && to[target] < from[list->index[i]])
                target++;
            index = (int32_t)target;
        }
        used = move_bucket(list, i, index, used);
    }
    list->used = used;
}

static bool align_custom(struct tide__hist_sum *a, struct tide__hist_sum *b, bool *reconciled)
{
    uint32_t room = a->custom_count < b->custom_count ? a->custom_count : b->custom_count;
    double *common;
    uint32_t count = 0;
    uint32_t j = 0;

    if (same_bounds(a, b))
        return true;
    common = tide_arena_alloc(a->arena, ((size_t)room + 1) * sizeof(*common));
    if (common == NULL)
        return false;
    for (uint32_t i = 0; i < a->custom_count && j < b->custom_count; i++) {
        while (j < b->custom_count && b->custom_values[j] < a->custom_values[i])
            j++;
        if (j < b->custom_count && b->custom_values[j] == a->custom_values[i])
            common[count++] = a->custom_values[i];
    }
    list_rebound(&a->positive, a->custom_values, a->custom_count, common, count);
    list_rebound(&b->positive, b->custom_values, b->custom_count, common, count);
    a->custom_values = common;
    a->custom_count = count;
    b->custom_values = common;
    b->custom_count = count;
    *reconciled = true;
    return true;
}

bool tide__hist_align(struct tide__hist_sum *a, struct tide__hist_sum *b, bool *reconciled)
{
    if (a->schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM)
        return align_custom(a, b, reconciled);
    align_zero(a, b);
    tide__hist_coarsen(a, b->schema);
    tide__hist_coarsen(b, a->schema);
    drop_within(b, &b->positive);
    drop_within(b, &b->negative);
    return true;
}
