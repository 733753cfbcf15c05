/* Quantiles and fractions of classic histograms. Each bucket is a series whose label `le` is the
 * upper bound; the counts are cumulative. Native histograms are only grouped here. */
#include "histogram_private.h"

#include <float.h>

#include "tide/base/search.h"
#include "tide/base/text.h"

/* Relative differences below this are rounding errors. */
#define SMALL_DIFFERENCE 1e-12

/* ---- One histogram at one step ---- */

/* Merges buckets with equal bounds. The buckets must be sorted by bound. Returns their new
 * number. */
static size_t coalesce(struct tide__bucket *buckets, size_t count)
{
    size_t last = 0;

    for (size_t i = 1; i < count; i++) {
        if (buckets[i].bound == buckets[last].bound)
            buckets[last].count += buckets[i].count;
        else
            buckets[++last] = buckets[i];
    }
    return last + 1;
}

/* Returns true if two values differ only by rounding. Source: floating-point-gui.de,
 * "Comparison". */
static bool almost_equal(double a, double b)
{
    double sum = fabs(a) + fabs(b);
    double difference = fabs(a - b);

    if (isnan(a) && isnan(b))
        return true;
    if (a == b)
        return true;
    if (a == 0 || b == 0 || sum < DBL_MIN)
        return difference < SMALL_DIFFERENCE * DBL_MIN;
    return difference / (sum < DBL_MAX ? sum : DBL_MAX) < SMALL_DIFFERENCE;
}

/* Raises counts that are lower than in the bucket before. This happens if a scrape or rule reads a
 * histogram during an update. */
static void make_monotonic(struct tide__bucket *buckets, size_t count, struct tide__forced *forced)
{
    double before = buckets[0].count;

    for (size_t i = 1; i < count; i++) {
        struct tide__bucket *b = &buckets[i];

        if (b->count == before)
            continue;
        if (almost_equal(before, b->count)) {
            b->count = before;
        } else if (b->count < before) {
            forced->bound_min = b->bound < forced->bound_min ? b->bound : forced->bound_min;
            forced->bound_max = b->bound > forced->bound_max ? b->bound : forced->bound_max;
            if (before - b->count > forced->difference_max)
                forced->difference_max = before - b->count;
            forced->is_forced = true;
            b->count = before;
        } else {
            before = b->count;
        }
    }
}

/* Returns the index of the first bucket whose count reaches `rank`, or of the last bucket. */
static size_t bucket_of(const struct tide__bucket *buckets, size_t count, double rank)
{
    size_t low = 0;
    size_t high = count - 1;

    TIDE_SEARCH(low, high, mid, !(buckets[mid].count >= rank)); /* Either may be NaN. */
    return low;
}

double tide__bucket_quantile(double q, struct tide__bucket *buckets, size_t count,
                             struct tide__forced *forced)
{
    double rank, start, end, within;
    size_t at;

    *forced = (struct tide__forced){.bound_min = INFINITY, .bound_max = -INFINITY};
    if (!tide__quantile_is_valid(q))
        return isnan(q) ? NAN : q < 0 ? -INFINITY : INFINITY;
    if (count == 0 || !(isinf(buckets[count - 1].bound) && buckets[count - 1].bound > 0))
        return NAN;
    count = coalesce(buckets, count);
    make_monotonic(buckets, count, forced);
    if (count < 2 || buckets[count - 1].count == 0)
        return NAN;
    rank = q * buckets[count - 1].count;
    at = bucket_of(buckets, count, rank);
    if (at == count - 1) /* The values above the highest finite bound are unknown. */
        return buckets[count - 2].bound;
    if (at == 0 && buckets[0].bound <= 0) /* The lower bound of this bucket is unknown. */
        return buckets[0].bound;
    start = 0;
    end = buckets[at].bound;
    within = buckets[at].count;
    if (at > 0) {
        start = buckets[at - 1].bound;
        within -= buckets[at - 1].count;
        rank -= buckets[at - 1].count;
    }
    return start + (end - start) * (rank / within);
}

/* Estimates the number of observations up to v in a bucket that starts at `start`, plus the `below`
 * observations before it. */
static double rank_within(double v, double start, double below, const struct tide__bucket *b)
{
    if (isinf(start))
        return b->count; /* The distribution within this bucket is unknown. */
    return below + (b->count - below) * (v - start) / (b->bound - start);
}

/* Estimates the number of observations up to v. */
static double rank_of(double v, const struct tide__bucket *buckets, size_t count)
{
    double start = buckets[0].bound <= 0 ? -INFINITY : 0;
    double total = buckets[count - 1].count;
    double below = 0;
    double rank = total;

    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            start = buckets[i - 1].bound;
        if (start >= v) {
            rank = below;
            break;
        }
        if (buckets[i].bound > v) {
            rank = rank_within(v, start, below, &buckets[i]);
            break;
        }
        below = buckets[i].count;
    }
    return rank > total ? total : rank;
}

double tide__bucket_fraction(double lower, double upper, struct tide__bucket *buckets, size_t count)
{
    double total;

    if (count == 0 || !(isinf(buckets[count - 1].bound) && buckets[count - 1].bound > 0))
        return NAN;
    count = coalesce(buckets, count);
    total = buckets[count - 1].count;
    if (total == 0 || isnan(lower) || isnan(upper))
        return NAN;
    if (lower >= upper)
        return 0;
    return (rank_of(upper, buckets, count) - rank_of(lower, buckets, count)) / total;
}

/* ---- Histograms out of the rows of a matrix ---- */

bool tide__le_parse(struct tide_slice text, double *out)
{
    bool has_digit = false;

    /* "inf" is valid, but a number too large for a double is not. */
    for (size_t i = 0; i < text.len; i++)
        has_digit |= text.ptr[i] >= '0' && text.ptr[i] <= '9';
    return tide_number_parse(text, out) && !isnan(*out) && !(has_digit && isinf(*out));
}

/* Appends a text in quotes, as Go's %q does for common characters. */
static void add_quoted(struct tide_buf *out, struct tide_slice text)
{
    tide_buf_byte(out, '"');
    tide_buf_escaped(out, text);
    tide_buf_byte(out, '"');
}

static void add_metric_name(struct tide_buf *out, struct tide_labels labels)
{
    struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));

    if (name.len == 0)
        return;
    tide_buf_str(out, " for metric name ");
    add_quoted(out, name);
}

static void warn_bad_le(const struct tide__call *call, size_t arg, struct tide_labels labels)
{
    struct tide_buf text = {0};

    tide_buf_str(&text, "bucket label \"le\" is missing or has a malformed value of ");
    add_quoted(&text, tide_labels_get(labels, TIDE_SLICE(LE)));
    add_metric_name(&text, labels);
    if (!text.failed)
        tide__call_warn(call, arg, "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

/* Gets the histogram that a row belongs to. Creates it if it is new. `le` is the label that is not
 * part of its identity; a native histogram has none. */
static enum tide_err histogram_of(struct tide__histograms *h, struct tide__label_map *map,
                                  struct tide_buf *pairs, const struct tide__row *row,
                                  struct tide_slice le, size_t *out)
{
    struct tide_labels labels;

    /* Most rows belong to a known histogram, so the key is built in reused memory. */
    pairs->len = 0;
    labels.pairs = (void *)tide_buf_reserve(pairs, (row->labels.count + 1) * sizeof(*labels.pairs));
    if (labels.pairs == NULL)
        return tide__eval_no_memory(h->eval);
    labels.count = tide__labels_filter(row->labels, &le, 1, false, TIDE__DROP_NOTHING,
                                       (struct tide_label *)(void *)pairs->ptr);
    *out = tide__label_map_put(map, labels);
    if (*out < h->count)
        return TIDE_OK;
    h->items[h->count] = (struct tide__histogram){.labels = row->labels};
    if (tide__labels_with(h->eval, row->labels, le, (struct tide_slice){NULL, 0},
                          &h->items[h->count].labels) != TIDE_OK)
        return tide__eval_no_memory(h->eval);
    map->labels[*out] = h->items[h->count++].labels;
    return TIDE_OK;
}

static int compare_bounds(const void *a, const void *b)
{
    const struct tide__bucket_row *x = a;
    const struct tide__bucket_row *y = b;

    if (x->histogram != y->histogram)
        return x->histogram < y->histogram ? -1 : 1;
    if (x->bound < y->bound)
        return -1;
    if (x->bound > y->bound)
        return 1;
    return tide__rows_compare(x->row, y->row);
}

/* Finds out whether a row has floats and whether it has native histograms. */
static void row_kinds(const struct tide__row *row, size_t step_count, bool *floats, bool *native)
{
    *floats = row->histograms == NULL;
    *native = false;
    for (size_t s = 0; row->histograms != NULL && s < step_count; s++) {
        if (!tide__bit(row->present, s))
            continue;
        *floats = *floats || row->histograms[s] == NULL;
        *native = *native || row->histograms[s] != NULL;
    }
}

/* Fills h->items and h->rows. The rows are not sorted yet. */
static enum tide_err sort_out(const struct tide__call *call, size_t arg, struct tide__histograms *h,
                              struct tide__label_map *map, size_t *bucket_count)
{
    const struct tide__matrix *m = call->args[arg].matrix;
    struct tide_buf pairs = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < m->row_count; i++) {
        const struct tide__row *row = &m->rows[i];
        struct tide__bucket_row *bucket = &h->rows[*bucket_count];
        size_t item = 0;
        bool floats;
        bool native;

        if (!tide__any_present(row->present, m->word_count))
            continue;
        row_kinds(row, m->step_count, &floats, &native);
        if (native)
            err = histogram_of(h, map, &pairs, row, TIDE_SLICE(""), &item);
        if (native && err == TIDE_OK)
            h->items[item].native = row;
        if (!floats || err != TIDE_OK)
            continue;
        bucket->row = row;
        if (!tide__le_parse(tide_labels_get(row->labels, TIDE_SLICE(LE)), &bucket->bound)) {
            warn_bad_le(call, arg, row->labels);
            continue;
        }
        err = histogram_of(h, map, &pairs, row, TIDE_SLICE(LE), &bucket->histogram);
        ++*bucket_count;
    }
    tide_buf_deinit(&pairs);
    return err;
}

enum tide_err tide__histograms_group(const struct tide__call *call, size_t arg,
                                     struct tide__histograms *h)
{
    size_t row_count = call->args[arg].matrix->row_count;
    struct tide__label_map map;
    size_t bucket_count = 0;
    size_t count_max = row_count;
    enum tide_err err;

    /* A row with both floats and native histograms may belong to two histograms. */
    for (size_t i = 0; i < row_count; i++)
        count_max += call->args[arg].matrix->rows[i].histograms != NULL;
    err = tide__label_map_init(&map, call->eval, count_max);
    if (err != TIDE_OK)
        return err;
    *h = (struct tide__histograms){
        .eval = call->eval,
        .items = tide__eval_alloc(call->eval, (count_max + 1) * sizeof(*h->items)),
        .rows = tide__eval_alloc(call->eval, (row_count + 1) * sizeof(*h->rows)),
        .scratch = tide__eval_alloc(call->eval, (row_count + 1) * sizeof(*h->scratch)),
    };
    if (h->items == NULL || h->rows == NULL || h->scratch == NULL)
        err = tide__eval_no_memory(call->eval);
    else
        err = sort_out(call, arg, h, &map, &bucket_count);
    tide__label_map_deinit(&map);
    if (err != TIDE_OK)
        return err;
    tide_sort(h->rows, bucket_count, sizeof(*h->rows), compare_bounds);
    for (size_t i = bucket_count; i-- > 0;) {
        struct tide__histogram *histogram = &h->items[h->rows[i].histogram];

        histogram->rows = &h->rows[i];
        histogram->row_count++;
    }
    return TIDE_OK;
}

size_t tide__histogram_at(const struct tide__histogram *histogram, size_t step,
                          struct tide__bucket *buckets)
{
    size_t count = 0;

    for (size_t i = 0; i < histogram->row_count; i++) {
        const struct tide__row *row = histogram->rows[i].row;

        if (tide__bit(row->present, step) && tide__row_histogram(row, step) == NULL)
            buckets[count++] = (struct tide__bucket){histogram->rows[i].bound, row->values[step]};
    }
    return count;
}
