#include "exact_sum_histogram_private.h"

#include "tide/base/assert.h"

/* The indexes of tide__exact_hist.totals. */
enum { TOTAL_ZERO, TOTAL_COUNT, TOTAL_SUM, TOTALS };

static bool is_custom(const struct tide__exact_layout *layout)
{
    return layout->schema == TIDE_HISTOGRAM_SCHEMA_CUSTOM;
}

/* ---- Buckets of one side ---- */

/* Buckets to be added. Exactly one of `values` and `counts` is set. */
struct buckets {
    int32_t *index; /* In increasing order. May have duplicates. */
    uint32_t count;
    const double *values;
    const struct tide_exact *counts;
};

/* Returns the number of buckets that the side would have if it also had all of `more`. */
static size_t union_count(const struct tide__exact_side *side, const struct buckets *more)
{
    size_t count = side->counts.count;
    size_t at = 0;

    for (uint32_t i = 0; i < more->count; i++) {
        if (i > 0 && more->index[i] == more->index[i - 1])
            continue;
        while (at < side->counts.count && side->index[at] < more->index[i])
            at++;
        count += at == side->counts.count || side->index[at] != more->index[i];
    }
    return count;
}

/* Gives the side the buckets of `more` that it lacks, with a count of 0. */
static bool side_unite(struct tide__exact_side *side, struct tide_arena *arena,
                       const struct buckets *more)
{
    const size_t count = union_count(side, more);
    const size_t old_count = side->counts.count;
    struct tide__exact_side united;
    size_t old = 0;
    uint32_t i = 0;

    if (count == old_count)
        return true;
    united.index = tide_arena_alloc(arena, count * sizeof(*united.index));
    if (united.index == NULL || !tide_exact_init(&united.counts, arena, count))
        return false;
    for (size_t at = 0; at < count; at++) {
        const bool is_old =
            old < old_count && (i == more->count || side->index[old] <= more->index[i]);

        united.index[at] = is_old ? side->index[old] : more->index[i];
        if (is_old && !tide_exact_merge(&united.counts, at, &side->counts, old, 1))
            return false;
        old += is_old;
        while (i < more->count && more->index[i] == united.index[at])
            i++;
    }
    *side = united;
    return true;
}

static bool has_same_indexes(const struct tide__exact_side *side, const struct buckets *more)
{
    return more->count == side->counts.count &&
           memcmp(side->index, more->index, more->count * sizeof(*more->index)) == 0;
}

static bool side_add(struct tide__exact_side *side, struct tide_arena *arena,
                     const struct buckets *more)
{
    size_t at = 0;

    if (more->count == 0)
        return true;
    if (!has_same_indexes(side, more) && !side_unite(side, arena, more))
        return false;
    TIDE_ASSERT(side->index != NULL);
    for (uint32_t i = 0, run; i < more->count; i += run) {
        while (side->index[at] < more->index[i])
            at++;
        run = 1;
        while (i + run < more->count && at + run < side->counts.count &&
               side->index[at + run] == more->index[i + run])
            run++;
        if (!(more->values != NULL ? tide_exact_add_each(&side->counts, at, more->values + i, run)
                                   : tide_exact_merge(&side->counts, at, more->counts, i, run)))
            return false;
        at += run - 1;
    }
    return true;
}

/* ---- Layouts ---- */

static bool same_bounds(const struct tide__exact_layout *a, const struct tide__exact_layout *b)
{
    if (a->bound_count != b->bound_count)
        return false;
    for (uint32_t i = 0; i < a->bound_count; i++)
        if (a->bounds[i] != b->bounds[i])
            return false;
    return true;
}

/* Converts sorted bucket indexes to a coarser layout. */
static void convert_indexes(const struct tide__exact_layout *from,
                            const struct tide__exact_layout *to, int32_t *index, size_t count)
{
    uint32_t target = 0;

    if (is_custom(from) ? same_bounds(from, to) : from->schema == to->schema)
        return;
    for (size_t i = 0; i < count; i++) {
        if (!is_custom(from)) {
            index[i] = tide__hist_coarser_index(index[i], from->schema - to->schema);
            continue;
        }
        /* The first bound that is not below the old one, or the bucket up to +Inf. */
        while (target < to->bound_count &&
               (index[i] >= (int32_t)from->bound_count ||
                (index[i] >= 0 && to->bounds[target] < from->bounds[index[i]])))
            target++;
        index[i] = (int32_t)target;
    }
}

/* Changes the buckets of a sum to a coarser layout. */
static bool change_layout(struct tide__exact_hist *sum, const struct tide__exact_layout *to)
{
    for (size_t i = 0; i < 2; i++) {
        struct tide__exact_side *side = &sum->sides[i];
        struct buckets old = {side->index, (uint32_t)side->counts.count, NULL, &side->counts};
        struct tide__exact_side changed = {0};

        convert_indexes(&sum->layout, to, old.index, old.count);
        if (!side_add(&changed, sum->arena, &old))
            return false;
        *side = changed;
    }
    sum->layout = *to;
    return true;
}

/* Finds the bounds that both layouts have. */
static bool common_bounds(struct tide_arena *arena, const struct tide__exact_layout *a,
                          const struct tide__exact_layout *b, struct tide__exact_layout *out)
{
    double *bounds = tide_arena_alloc(arena, ((size_t)a->bound_count + 1) * sizeof(*bounds));
    uint32_t j = 0;

    if (bounds == NULL)
        return false;
    out->bounds = bounds;
    out->bound_count = 0;
    for (uint32_t i = 0; i < a->bound_count; i++) {
        while (j < b->bound_count && b->bounds[j] < a->bounds[i])
            j++;
        if (j < b->bound_count && b->bounds[j] == a->bounds[i])
            bounds[out->bound_count++] = a->bounds[i];
    }
    return true;
}

/* Changes the layout of the sum to the one that it has in common with another. */
static bool reconcile(struct tide__exact_hist *sum, const struct tide__exact_layout *other)
{
    struct tide__exact_layout common = sum->layout;
    bool is_first = sum->n == 0;

    if (is_first) {
        sum->layout = common = *other;
        return !is_custom(other) || common_bounds(sum->arena, other, other, &sum->layout);
    }
    if (other->zero_min < common.zero_min)
        sum->layout.zero_min = common.zero_min = other->zero_min;
    if (other->zero_max > common.zero_max)
        sum->layout.zero_max = common.zero_max = other->zero_max;
    if (!is_custom(other)) {
        common.schema = other->schema;
        return other->schema >= sum->layout.schema || change_layout(sum, &common);
    }
    if (same_bounds(&sum->layout, other))
        return true;
    sum->reconciled = true;
    return common_bounds(sum->arena, &sum->layout, other, &common) && change_layout(sum, &common);
}

/* ---- Additions ---- */

/* Prepares the sum for more histograms. Sets `incompatible` if they cannot be added. */
static bool prepare(struct tide__exact_hist *sum, uint8_t resets,
                    const struct tide__exact_layout *layout)
{
    sum->resets |= resets;
    if (sum->n > 0 && is_custom(&sum->layout) != is_custom(layout))
        sum->incompatible = true;
    if (sum->incompatible)
        return true;
    return (sum->n > 0 || tide_exact_init(&sum->totals, sum->arena, TOTALS)) &&
           reconcile(sum, layout);
}

/* Moves *at to the bucket with this index. Returns whether the side has `length` buckets from there
 * on, at least one. */
static bool span_find(const struct tide__exact_side *side, int64_t index, uint32_t length,
                      size_t *at)
{
    while (*at < side->counts.count && side->index[*at] < index)
        ++*at;
    return *at + length <= side->counts.count &&
           side->index[*at + length - 1] == index + length - 1;
}

/* Adds the buckets of one sign. Whole spans are added while the sum has their buckets, as it soon
 * has for all. Only the rest needs a list of indexes. */
static bool spans_add(struct tide__exact_hist *sum, const struct tide_histogram *h, bool positive,
                      const struct tide__exact_layout *layout, struct tide_arena *scratch)
{
    struct tide__exact_side *side = &sum->sides[positive];
    const struct tide_bucket_span *span = positive ? h->positive_spans : h->negative_spans;
    struct buckets rest = {.count = positive ? h->positive_count : h->negative_count,
                           .values = positive ? h->positive : h->negative};
    const bool is_aligned =
        layout->schema == sum->layout.schema && same_bounds(layout, &sum->layout);
    int64_t index = 0;

    for (size_t at = 0; is_aligned && rest.count > 0 && span->length > 0 &&
                        span_find(side, index + span->offset, span->length, &at);
         span++) {
        if (!tide_exact_add_each(&side->counts, at, rest.values, span->length))
            return false;
        index += (int64_t)span->offset + span->length;
        at += span->length;
        rest.values += span->length;
        rest.count -= span->length;
    }
    if (rest.count == 0)
        return true;
    rest.index = tide_arena_alloc(scratch, rest.count * sizeof(*rest.index));
    if (rest.index == NULL)
        return false;
    for (uint32_t i = 0; i < rest.count; span++) {
        index += span->offset;
        for (uint32_t k = 0; k < span->length; k++)
            rest.index[i++] = (int32_t)index++;
    }
    convert_indexes(layout, &sum->layout, rest.index, rest.count);
    return side_add(side, sum->arena, &rest);
}

bool tide__exact_hist_add(struct tide__exact_hist *sum, const struct tide_histogram *h,
                          struct tide_arena *scratch)
{
    const struct tide__exact_layout layout = {h->schema, h->custom_count, h->custom_values,
                                              h->zero_threshold, h->zero_threshold};
    const double totals[TOTALS] = {h->zero_count, h->count, h->sum};

    if (!prepare(sum, (uint8_t)(1U << h->reset), &layout))
        return false;
    sum->n++;
    return sum->incompatible || (spans_add(sum, h, false, &layout, scratch) &&
                                 spans_add(sum, h, true, &layout, scratch) &&
                                 tide_exact_add_each(&sum->totals, 0, totals, TOTALS));
}

bool tide__exact_hist_merge(struct tide__exact_hist *sum, const struct tide__exact_hist *other,
                            struct tide_arena *scratch)
{
    sum->incompatible = sum->incompatible || other->incompatible;
    sum->reconciled = sum->reconciled || other->reconciled;
    if (!prepare(sum, other->resets, &other->layout))
        return false;
    sum->n += other->n;
    for (size_t i = 0; i < 2 && !sum->incompatible; i++) {
        const struct tide__exact_side *side = &other->sides[i];
        struct buckets buckets = {NULL, (uint32_t)side->counts.count, NULL, &side->counts};

        if (buckets.count == 0)
            continue;
        buckets.index = tide_arena_alloc(scratch, buckets.count * sizeof(*buckets.index));
        if (buckets.index == NULL)
            return false;
        memcpy(buckets.index, side->index, buckets.count * sizeof(*buckets.index));
        convert_indexes(&other->layout, &sum->layout, buckets.index, buckets.count);
        if (!side_add(&sum->sides[i], sum->arena, &buckets))
            return false;
    }
    return sum->incompatible || tide_exact_merge(&sum->totals, 0, &other->totals, 0, TOTALS);
}

/* ---- Bytes ---- */

#define FLAG_INCOMPATIBLE 1
#define FLAG_RECONCILED 2
#define RESETS_MAX ((1U << (TIDE_RESET_GAUGE + 1)) - 1)
/* The same limit as in tide_histogram_check(). */
#define INDEX_MAX (INT64_C(1) << 30)

void tide__exact_hist_write(const struct tide__exact_hist *sum, struct tide_buf *out)
{
    const struct tide__exact_layout *layout = &sum->layout;

    tide_buf_byte(out, (uint8_t)((sum->incompatible ? FLAG_INCOMPATIBLE : 0) |
                                 (sum->reconciled ? FLAG_RECONCILED : 0)));
    tide_buf_byte(out, sum->resets);
    tide_buf_uvarint(out, (uint64_t)sum->n);
    if (sum->incompatible)
        return;
    tide_buf_varint(out, layout->schema);
    tide_buf_u64(out, tide_value_bits(layout->zero_min));
    tide_buf_u64(out, tide_value_bits(layout->zero_max));
    tide_buf_uvarint(out, layout->bound_count);
    for (uint32_t i = 0; i < layout->bound_count; i++)
        tide_buf_u64(out, tide_value_bits(layout->bounds[i]));
    for (size_t i = 0; i < TOTALS; i++)
        tide_exact_write(&sum->totals, i, out);
    for (size_t i = 0; i < 2; i++) {
        const struct tide__exact_side *side = &sum->sides[i];

        tide_buf_uvarint(out, side->counts.count);
        for (size_t at = 0; at < side->counts.count; at++) {
            tide_buf_varint(out, (int64_t)side->index[at] - (at == 0 ? 0 : side->index[at - 1]));
            tide_exact_write(&side->counts, at, out);
        }
    }
}

static bool read_layout(struct tide__exact_layout *out, struct tide_arena *arena,
                        struct tide_reader *in)
{
    const int64_t schema = tide_get_varint(in);
    double *bounds;

    out->schema = (int32_t)schema;
    if (schema != TIDE_HISTOGRAM_SCHEMA_CUSTOM &&
        (schema < TIDE_HISTOGRAM_SCHEMA_MIN || schema > TIDE_HISTOGRAM_SCHEMA_MAX))
        tide_get_fail(in);
    out->zero_min = tide_value(tide_get_u64(in));
    out->zero_max = tide_value(tide_get_u64(in));
    if (!(out->zero_min >= 0 && out->zero_min <= out->zero_max))
        tide_get_fail(in);
    out->bound_count = (uint32_t)tide_get_count(in, sizeof(*bounds));
    bounds = tide_arena_alloc(arena, (size_t)out->bound_count * sizeof(*bounds));
    if (bounds == NULL)
        return false;
    for (uint32_t i = 0; i < out->bound_count; i++) {
        bounds[i] = tide_value(tide_get_u64(in));
        if (isnan(bounds[i]) || (i > 0 && bounds[i] <= bounds[i - 1]))
            tide_get_fail(in);
    }
    out->bounds = bounds;
    return true;
}

static bool read_side(struct tide__exact_hist *sum, struct tide__exact_side *side,
                      struct tide_reader *in)
{
    const size_t count = tide_get_count(in, 2);
    const int64_t lowest = is_custom(&sum->layout) ? 0 : -INDEX_MAX;
    const int64_t highest = is_custom(&sum->layout) ? sum->layout.bound_count : INDEX_MAX;
    int64_t index = 0;

    side->index = tide_arena_alloc(sum->arena, count * sizeof(*side->index));
    if (side->index == NULL || !tide_exact_init(&side->counts, sum->arena, count))
        return false;
    for (size_t at = 0; at < count; at++) {
        const int64_t step = tide_get_varint(in);

        if (step < -INDEX_MAX || step > 2 * INDEX_MAX || (at > 0 && step <= 0) ||
            index + step < lowest || index + step > highest)
            tide_get_fail(in);
        else
            index += step;
        side->index[at] = (int32_t)index;
        if (!tide_exact_read(&side->counts, at, in))
            return false;
    }
    return true;
}

bool tide__exact_hist_read(struct tide__exact_hist *out, struct tide_arena *arena,
                           struct tide_reader *in)
{
    const uint8_t flags = tide_get_kind(in, FLAG_INCOMPATIBLE | FLAG_RECONCILED);

    *out = (struct tide__exact_hist){
        .arena = arena,
        .incompatible = (flags & FLAG_INCOMPATIBLE) != 0,
        .reconciled = (flags & FLAG_RECONCILED) != 0,
        .resets = tide_get_kind(in, RESETS_MAX),
    };
    out->n = (double)tide_get_uvarint_max(in, UINT32_MAX);
    if (out->n == 0)
        tide_get_fail(in);
    if (out->incompatible)
        return true;
    if (!read_layout(&out->layout, arena, in) || !tide_exact_init(&out->totals, arena, TOTALS))
        return false;
    for (size_t i = 0; i < TOTALS; i++)
        if (!tide_exact_read(&out->totals, i, in))
            return false;
    return read_side(out, &out->sides[0], in) && read_side(out, &out->sides[1], in);
}

/* ---- Results ---- */

static bool side_finish(const struct tide__exact_side *side, double n, struct tide_arena *arena,
                        struct tide__hist_list *out)
{
    if (!tide__hist_list_make(out, arena, (uint32_t)side->counts.count, false))
        return false;
    for (; out->used < out->room; out->used++) {
        out->index[out->used] = side->index[out->used];
        out->count[out->used] = tide_exact_mean(&side->counts, out->used, n);
    }
    return true;
}

/* Combines the reset hints. The result is a gauge if one of them is. Otherwise it is unknown unless
 * all are equal. */
static enum tide_counter_reset common_reset(uint8_t resets)
{
    if ((resets >> TIDE_RESET_GAUGE & 1) != 0)
        return TIDE_RESET_GAUGE;
    if (resets == 1U << TIDE_RESET_YES)
        return TIDE_RESET_YES;
    return resets == 1U << TIDE_RESET_NO ? TIDE_RESET_NO : TIDE_RESET_UNKNOWN;
}

const struct tide_histogram *tide__exact_hist_finish(const struct tide__exact_hist *sum,
                                                     bool is_mean, struct tide_arena *arena)
{
    const double n = is_mean ? sum->n : 1;
    struct tide__hist_sum rounded = {
        .arena = arena,
        .reset = common_reset(sum->resets),
        .schema = sum->layout.schema,
        .zero_threshold = sum->layout.zero_min,
        .zero_count = tide_exact_mean(&sum->totals, TOTAL_ZERO, n),
        .count = tide_exact_mean(&sum->totals, TOTAL_COUNT, n),
        .sum = tide_exact_mean(&sum->totals, TOTAL_SUM, n),
        .custom_values = sum->layout.bounds,
        .custom_count = sum->layout.bound_count,
    };

    TIDE_ASSERT(sum->n > 0);
    TIDE_ASSERT(!sum->incompatible);
    if (!side_finish(&sum->sides[0], n, arena, &rounded.negative) ||
        !side_finish(&sum->sides[1], n, arena, &rounded.positive))
        return NULL;
    if (sum->layout.zero_max > sum->layout.zero_min)
        tide__hist_widen_zero(&rounded, sum->layout.zero_max);
    return tide__hist_sum_finish(&rounded, arena);
}
