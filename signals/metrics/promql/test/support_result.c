#include "support_result.h"

#include "histogram/hist_private.h"

#include <math.h>

struct support_result support_ask(struct tide_engine *engine,
                                  const struct tide_engine_params *params,
                                  const struct tide_source *source,
                                  struct tide_query_limits *limits)
{
    struct support_result answer = {
        .repeats_annotations =
            (params->disabled_passes & TIDE_PASS_BIT(TIDE_PASS_COMMON_SUBEXPRESSION)) != 0};

    answer.err = tide_engine_query(engine, params, source, limits, &answer.result, &answer.diag);
    return answer;
}

void support_result_free(struct support_result *answer)
{
    tide_engine_result_free(answer->result);
    answer->result = NULL;
}

unsigned support_pass_in_turn(uint64_t round)
{
    enum { PERIOD = 23 };
    const unsigned turn = (unsigned)(round % PERIOD);

    static_assert(2 * TIDE_PASSES <= PERIOD, "some pass would never be disabled");
    return turn % 2 == 0 || turn / 2 >= TIDE_PASSES ? 0 : TIDE_PASS_BIT(turn / 2);
}

static bool same_bits(double a, double b)
{
    return tide_value_bits(a) == tide_value_bits(b) || (isnan(a) && isnan(b));
}

static bool same_counts(const double *a, const double *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (!same_bits(a[i], b[i]))
            return false;
    return true;
}

static bool same_spans(const struct tide_bucket_span *a, const struct tide_bucket_span *b,
                       uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (a[i].offset != b[i].offset || a[i].length != b[i].length)
            return false;
    return true;
}

static bool same_histogram(const struct tide_histogram *a, const struct tide_histogram *b,
                           bool ignores_hints)
{
    if (a == NULL || b == NULL)
        return a == b;
    return (a->reset == b->reset ||
            (ignores_hints && a->reset != TIDE_RESET_GAUGE && b->reset != TIDE_RESET_GAUGE)) &&
           a->schema == b->schema && same_bits(a->count, b->count) && same_bits(a->sum, b->sum) &&
           same_bits(a->zero_count, b->zero_count) &&
           same_bits(a->zero_threshold, b->zero_threshold) &&
           a->positive_count == b->positive_count && a->negative_count == b->negative_count &&
           a->positive_span_count == b->positive_span_count &&
           a->negative_span_count == b->negative_span_count && a->custom_count == b->custom_count &&
           same_spans(a->positive_spans, b->positive_spans, a->positive_span_count) &&
           same_spans(a->negative_spans, b->negative_spans, a->negative_span_count) &&
           same_counts(a->positive, b->positive, a->positive_count) &&
           same_counts(a->negative, b->negative, a->negative_count) &&
           same_counts(a->custom_values, b->custom_values, a->custom_count);
}

/* Returns the first point from index i on, or the end. */
static size_t next_point(const struct tide_result_series *series, size_t i)
{
    while (i < series->count && !tide_result_has(series, i))
        i++;
    return i;
}

static void compare_series(const struct tide_result_series *a, const struct tide_result_series *b,
                           bool ignores_hints, struct tide_buf *difference)
{
    if (!tide_labels_eq(a->labels, b->labels)) {
        tide_buf_str(difference, "other series");
        return;
    }
    for (size_t i = next_point(a, 0), k = next_point(b, 0); i < a->count || k < b->count;
         i = next_point(a, i + 1), k = next_point(b, k + 1)) {
        if (i == a->count || k == b->count || a->times_ms[i] != b->times_ms[k]) {
            tide_buf_printf(difference, "point %zu is there or not", i);
            return;
        }
        if (!same_bits(a->values[i], b->values[k])) {
            tide_buf_printf(difference, "point %zu: %.17g and %.17g", i, a->values[i],
                            b->values[k]);
            return;
        }
        if (!same_histogram(a->histograms == NULL ? NULL : a->histograms[i],
                            b->histograms == NULL ? NULL : b->histograms[k], ignores_hints)) {
            tide_buf_printf(difference, "point %zu: other histograms", i);
            return;
        }
    }
}

/* An annotation without its place in the query, "… (1:5)": equivalent queries may be written
 * differently. */
static struct tide_slice without_place(struct tide_slice annotation)
{
    while (annotation.len > 0 && annotation.ptr[annotation.len - 1] != '(')
        annotation.len--;
    return annotation;
}

static void compare_annotations(const struct tide_slice *a, size_t a_count,
                                const struct tide_slice *b, size_t b_count,
                                struct tide_buf *difference)
{
    for (size_t i = 0; i < a_count && i < b_count; i++) {
        if (!tide_slice_eq(without_place(a[i]), without_place(b[i]))) {
            tide_buf_printf(difference, "\"%.*s\" and \"%.*s\"", TIDE_SLICE_ARGS(a[i]),
                            TIDE_SLICE_ARGS(b[i]));
            return;
        }
    }
    if (a_count != b_count) {
        const struct tide_slice *more = a_count > b_count ? a : b;
        const size_t at = a_count > b_count ? b_count : a_count;

        tide_buf_printf(difference, "%zu notes and %zu, one has \"%.*s\"", a_count, b_count,
                        TIDE_SLICE_ARGS(more[at]));
    }
}

static bool is_about_series(struct tide_slice annotation)
{
    return tide_slice_find(annotation, TIDE_SLICE("might not be a counter")) != SIZE_MAX ||
           tide_slice_find(annotation, TIDE_SLICE("bucket label")) != SIZE_MAX ||
           tide_slice_find(annotation, TIDE_SLICE("for monotonicity")) != SIZE_MAX;
}

/* Checks that each annotation of `a` is in `b` at some place. */
static void find_annotations(const struct tide_slice *a, size_t a_count, const struct tide_slice *b,
                             size_t b_count, bool b_omits_series, struct tide_buf *difference)
{
    for (size_t i = 0; i < a_count && difference->len == 0; i++) {
        size_t k = 0;

        while (k < b_count && !tide_slice_eq(without_place(a[i]), without_place(b[k])))
            k++;
        if (k == b_count && !(b_omits_series && is_about_series(a[i])))
            tide_buf_printf(difference, "only one has \"%.*s\"", TIDE_SLICE_ARGS(a[i]));
    }
}

/* Compares two lists of annotations as sets. A list with more than ten has been cut. */
static void compare_annotation_sets(const struct tide_slice *a, size_t a_count,
                                    const struct tide_slice *b, size_t b_count, bool b_omits_series,
                                    struct tide_buf *difference)
{
    if (a_count > 10 || b_count > 10)
        return;
    find_annotations(a, a_count, b, b_count, b_omits_series, difference);
    find_annotations(b, b_count, a, a_count, false, difference);
}

void support_results_compare(const struct support_result *a, const struct support_result *b,
                             struct tide_buf *difference)
{
    const struct tide_engine_result *x = a->result;
    const struct tide_engine_result *y = b->result;

    if (a->err != b->err) {
        tide_buf_printf(difference, "%s %s, but %s %s", tide_err_name(a->err), a->diag.text,
                        tide_err_name(b->err), b->diag.text);
        return;
    }
    if (a->err != TIDE_OK)
        return;
    if (x->kind != y->kind || x->series_count != y->series_count) {
        tide_buf_printf(difference, "%zu series and %zu", x->series_count, y->series_count);
        return;
    }
    if (!same_bits(x->scalar, y->scalar) || !tide_slice_eq(x->string, y->string))
        tide_buf_str(difference, "other scalars or strings");
    for (size_t i = 0; i < x->series_count && difference->len == 0; i++)
        compare_series(&x->series[i], &y->series[i], a->ignores_reset_hints, difference);
    if (a->repeats_annotations != b->repeats_annotations || b->omits_series) {
        compare_annotation_sets(x->warnings, x->warning_count, y->warnings, y->warning_count,
                                b->omits_series, difference);
        compare_annotation_sets(x->infos, x->info_count, y->infos, y->info_count, b->omits_series,
                                difference);
        return;
    }
    if (difference->len == 0)
        compare_annotations(x->warnings, x->warning_count, y->warnings, y->warning_count,
                            difference);
    if (difference->len == 0)
        compare_annotations(x->infos, x->info_count, y->infos, y->info_count, difference);
}
