/* rate, increase, delta, irate and idelta of native histograms. */
#include "range_histograms_private.h"

#include "range_eval_private.h"
#include "rate_private.h"

static void warn_not_counter(const struct tide__range_args *args)
{
    tide__call_warn(args->call, 0, "this native histogram metric is not a counter: \"%.*s\"",
                    TIDE_SLICE_ARGS(args->name));
}

static void warn_not_gauge(const struct tide__range_args *args)
{
    tide__call_warn(args->call, 0, "this native histogram metric is not a gauge: \"%.*s\"",
                    TIDE_SLICE_ARGS(args->name));
}

static void info_reconciled(const struct tide__range_args *args, const char *what)
{
    tide__call_info(args->call, 0, "mismatched custom buckets were reconciled during %s", what);
}

static bool is_gauge(const struct tide_histogram *h)
{
    return h->reset == TIDE_RESET_GAUGE;
}

/* Returns true if the counter was reset between samples i - 1 and i. */
static bool was_reset(const struct tide__range_args *args, uint32_t i)
{
    const int64_t *t = args->windows->times_ms;
    const int64_t *starts = args->starts_ms;

    return (starts != NULL && tide_start_resets(starts[i - 1], t[i - 1], starts[i], t[i])) ||
           tide__hist_is_reset(args->histograms[i], args->histograms[i - 1], args->arena);
}

/* A difference of histograms in progress, and the reasons why it may have stopped. */
struct difference {
    const struct tide__range_args *args;
    /* NULL, or for each sample of a counter the next one that does not just continue it. */
    const uint32_t *breaks;
    struct tide__hist_sum sum;
    bool no_memory;
    bool incompatible;
};

/* Returns the next sample after i that may be a reset, or have another kind, layout or start. */
static uint32_t next_break(const struct difference *d, uint32_t i)
{
    return d->breaks == NULL ? i + 1 : d->breaks[i];
}

static bool difference_start(struct difference *d, const struct tide_histogram *h)
{
    d->no_memory = !tide__hist_sum_init(&d->sum, d->args->arena, false, h);
    return !d->no_memory;
}

static bool difference_add(struct difference *d, const struct tide_histogram *h, double sign)
{
    struct tide__hist_outcome outcome;

    if (!tide__hist_sum_add(&d->sum, h, sign, &outcome)) {
        d->no_memory = true;
        return false;
    }
    if (outcome.incompatible) {
        tide__warn_schemas(d->args);
        d->incompatible = true;
        return false;
    }
    if (outcome.reconciled)
        info_reconciled(d->args, sign < 0 ? "subtraction" : "addition");
    return true;
}

/* ---- Extrapolated ---- */

/* Adds annotations about the samples of a window. Returns false if their buckets are incompatible.
 * The first sample does not matter if the counter was reset after it (skip_first). */
static bool check_window(const struct difference *d, uint32_t first, uint32_t last, bool is_counter,
                         bool skip_first)
{
    const struct tide__range_args *args = d->args;
    bool custom = tide_histogram_is_custom(args->histograms[last]);
    bool bad_kind = false;

    for (uint32_t i = first; i <= last; i = next_break(d, i)) {
        bool inner = i != first && i != last;

        if (is_counter)
            bad_kind = bad_kind || is_gauge(args->histograms[i]);
        else if (!inner)
            bad_kind = bad_kind || !is_gauge(args->histograms[i]);
        if (tide_histogram_is_custom(args->histograms[i]) == custom)
            continue;
        if (i == first ? !skip_first : is_counter) {
            tide__warn_schemas(args);
            return false;
        }
    }
    if (bad_kind && is_counter)
        warn_not_counter(args);
    else if (bad_kind)
        warn_not_gauge(args);
    return true;
}

static void check_overlaps(const struct difference *d, uint32_t first, uint32_t last)
{
    const struct tide__range_args *args = d->args;

    for (uint32_t i = first + 1; args->starts_ms != NULL && i <= last; i = next_break(d, i)) {
        if (tide__start_overlaps(args, i)) {
            tide__warn_start_overlap(args);
            return;
        }
    }
}

static bool window_difference(struct difference *d, uint32_t first, uint32_t last, bool is_counter)
{
    const struct tide__range_args *args = d->args;
    bool skip_first = is_counter && was_reset(args, first + 1);

    if (!check_window(d, first, last, is_counter, skip_first)) {
        d->incompatible = true;
        return false;
    }
    if (!difference_start(d, args->histograms[last]))
        return false;
    if (is_counter) /* Use the coarsest schema of all samples in between. */
        for (uint32_t i = first + 1; i < last; i = next_break(d, i))
            tide__hist_coarsen(&d->sum, args->histograms[i]->schema);
    if (!skip_first && !difference_add(d, args->histograms[first], -1))
        return false;
    if (is_counter)
        check_overlaps(d, first, last);
    for (uint32_t i = first + (skip_first ? 2 : 1); is_counter && i <= last; i = next_break(d, i))
        if (was_reset(args, i) && !difference_add(d, args->histograms[i - 1], 1))
            return false;
    return true;
}

/* Extrapolates like plan_step() and counter_factor() in rate.c. */
static double extrapolate(const struct tide__windows *w, size_t s, struct tide__rate_kind kind,
                          double first_count, double growth)
{
    uint32_t first = w->lo[s];
    uint32_t last = w->hi[s] - 1;
    double sampled = (double)(w->times_ms[last] - w->times_ms[first]) / 1000;
    double intervals = tide__intervals(w, first, last);
    double between = sampled / (intervals > 1 ? intervals : 1);
    double to_start = (double)(w->times_ms[first] - w->start_ms[s]) / 1000;
    double to_end = (double)(w->end_ms[s] - w->times_ms[last]) / 1000;
    double factor;

    if (to_start >= between * 1.1)
        to_start = between / 2;
    if (kind.is_counter && growth > 0 && first_count >= 0) {
        double to_zero = sampled * (first_count / growth);

        if (to_zero < to_start)
            to_start = to_zero;
    }
    if (to_end >= between * 1.1)
        to_end = between / 2;
    factor = (sampled + to_start + to_end) / sampled;
    return kind.is_rate ? factor / tide__seconds(w->range_ms) : factor;
}

static bool finish(struct difference *d, double factor, size_t s)
{
    const struct tide__range_args *args = d->args;

    tide__hist_sum_multiply(&d->sum, factor);
    args->out_histograms[s] = tide__hist_sum_finish(&d->sum, args->arena);
    tide__bit_set(args->out_present, s);
    return args->out_histograms[s] != NULL;
}

static bool extrapolated(const struct tide__range_args *args, size_t s, struct tide__rate_kind kind,
                         const uint32_t *breaks)
{
    const struct tide__windows *w = args->windows;
    const struct tide_histogram *first = args->histograms[w->lo[s]];
    const bool from_start = kind.is_counter && tide__starts_inside(args, s);
    struct difference d = {.args = args, .breaks = breaks};

    if (w->hi[s] - w->lo[s] < 2) /* One sample is enough if its start time is inside the window. */
        return !from_start || (difference_start(&d, first) &&
                               finish(&d, tide__factor_from_start(args, s, kind.is_rate), s));
    if (!window_difference(&d, w->lo[s], w->hi[s] - 1, kind.is_counter))
        return !d.no_memory;
    d.sum.reset = TIDE_RESET_GAUGE;
    if (!from_start)
        return finish(&d, extrapolate(w, s, kind, first->count, d.sum.count), s);
    if (!difference_add(&d, first, 1))
        return !d.no_memory;
    return finish(&d, tide__factor_from_start(args, s, kind.is_rate), s);
}

/* ---- Windows in which a counter only grows ---- */

/* Follows the samples from window to window, so that each is looked at once. */
struct growth {
    uint32_t first, end; /* Each sample after `first` and before `end` continues the one before. */
    const struct tide_histogram *checked; /* The last that was found to have no hidden buckets. */
};

static bool continues(const struct tide__range_args *args, uint32_t i)
{
    const struct tide_histogram *h = args->histograms[i], *before = args->histograms[i - 1];

    return h != NULL && before != NULL &&
           (args->starts_ms == NULL || args->starts_ms[i] == args->starts_ms[i - 1]) &&
           (h->continues || (h->reset == TIDE_RESET_NO && !is_gauge(before) &&
                             (h == before || tide_histogram_bounds_eq(h, before))));
}

/* Returns whether only the first and the last sample of a window matter. */
static bool only_grows(const struct tide__range_args *args, size_t s, struct growth *g)
{
    const uint32_t lo = args->windows->lo[s], hi = args->windows->hi[s];
    const struct tide_histogram *h;

    if (hi - lo < 2)
        return false;
    if (g->end <= lo)
        *g = (struct growth){.first = lo, .end = lo + 1};
    for (; g->end < hi; g->end++)
        if (!continues(args, g->end))
            *g = (struct growth){.first = g->end, .end = g->end};
    if (g->first > lo || tide__starts_inside(args, s))
        return false;
    h = args->histograms[lo];
    if ((g->checked == NULL || !tide_histogram_spans_eq(h, g->checked)) &&
        tide__hist_has_hidden_buckets(h))
        return false;
    g->checked = h;
    return true;
}

/* Does what extrapolated() does for such a window, or leaves its result NULL. */
static bool extrapolated_growth(const struct tide__range_args *args, size_t s,
                                struct tide__rate_kind kind)
{
    const struct tide__windows *w = args->windows;
    const struct tide_histogram *first = args->histograms[w->lo[s]];
    const struct tide_histogram *last = args->histograms[w->hi[s] - 1];
    const double factor = extrapolate(w, s, kind, first->count, last->count - first->count);
    const enum tide__buckets_wanted wanted =
        args->keeps_empty_buckets ? TIDE__BUCKETS_ANY : TIDE__BUCKETS_POPULATED;

    return tide__hist_increase(first, last, factor,
                               args->omits_buckets ? TIDE__BUCKETS_NONE : wanted, args->arena,
                               &args->out_histograms[s]);
}

/* ---- Anchored and smoothed: see rate_anchored_smoothed.c ---- */

bool tide__mixed_between(const struct tide__range_args *args, uint32_t i, int64_t at_ms,
                         bool is_counter, bool *reconciled, const struct tide_histogram **out)
{
    const int64_t *t = args->windows->times_ms + i;
    double part = (double)(at_ms - t[0]) / (double)(t[1] - t[0]);
    struct tide__hist_outcome outcome;

    *reconciled = false;
    if (is_counter && was_reset(args, i + 1)) {
        *out = tide__hist_multiply(args->histograms[i + 1], part, args->arena);
        return *out != NULL;
    }
    if (!tide__hist_between(args->histograms[i], args->histograms[i + 1], part, args->arena,
                            &outcome, out))
        return false;
    *reconciled = outcome.reconciled;
    return true;
}

/* Does the same for a border of the window, and adds the annotations. */
static bool interpolate(const struct tide__range_args *args, uint32_t i, int64_t at_ms,
                        bool is_counter, const struct tide_histogram **out)
{
    bool reconciled;

    if (!tide__mixed_between(args, i, at_ms, is_counter, &reconciled, out))
        return false;
    if (reconciled) {
        info_reconciled(args, "subtraction");
        info_reconciled(args, "addition");
    }
    return true;
}

static bool extended_difference(struct difference *d, size_t s, struct tide__reach reach,
                                bool is_counter, bool smoothed)
{
    const struct tide__range_args *args = d->args;
    const struct tide__windows *w = args->windows;
    const struct tide_histogram *left = args->histograms[reach.first];
    const struct tide_histogram *right = args->histograms[reach.last];
    bool cuts_left = smoothed && w->times_ms[reach.first] < w->start_ms[s];
    bool cuts_right = smoothed && w->times_ms[reach.last] > w->end_ms[s];

    for (uint32_t i = reach.first; i < reach.last; i++) {
        if (tide_histogram_is_custom(args->histograms[i]) != tide_histogram_is_custom(right)) {
            tide__warn_schemas(args);
            d->incompatible = true;
            return false;
        }
    }
    if (!check_window(d, reach.first, reach.last, is_counter, false))
        return false;
    if ((cuts_left && !interpolate(args, reach.first, w->start_ms[s], is_counter, &left)) ||
        (cuts_right && !interpolate(args, reach.last - 1, w->end_ms[s], is_counter, &right))) {
        d->no_memory = true;
        return false;
    }
    if (left == NULL || right == NULL) {
        tide__warn_schemas(args);
        d->incompatible = true;
        return false;
    }
    if (!difference_start(d, right) || !difference_add(d, left, -1))
        return false;
    /* An interpolated left border already lies after the reset before the next sample. */
    for (uint32_t i = reach.first + (cuts_left ? 2 : 1); is_counter && i <= reach.last; i++)
        if (was_reset(args, i) && !difference_add(d, args->histograms[i - 1], 1))
            return false;
    return true;
}

static bool extended(const struct tide__range_args *args, size_t s, struct tide__rate_kind kind,
                     bool smoothed)
{
    struct tide__range_args without_starts = *args;
    struct difference d = {.args = &without_starts};
    struct tide__reach reach;

    without_starts.starts_ms = NULL; /* As in Prometheus, only floats use them here. */

    if (!tide__reach_of(args->windows, s, smoothed, &reach))
        return true;
    if (!extended_difference(&d, s, reach, kind.is_counter, smoothed))
        return !d.no_memory;
    d.sum.reset = TIDE_RESET_GAUGE;
    return finish(&d, kind.is_rate ? 1 / tide__seconds(args->windows->range_ms) : 1, s);
}

/* ---- rate, increase, delta ---- */

/* Returns the kinds of all samples that an extended window could use, whether it uses them or
 * not. */
static struct tide__kinds extended_kinds(const struct tide__range_args *args, size_t s,
                                         bool smoothed)
{
    const struct tide__windows *w = args->windows;
    int64_t end_ms = w->end_ms[s] + (smoothed ? w->lookback_ms : 0);
    struct tide__kinds kinds = tide__window_kinds(args, s);

    for (uint32_t i = w->lo[s]; i-- > 0 && w->times_ms[i] > w->start_ms[s] - w->lookback_ms;)
        *(args->histograms[i] == NULL ? &kinds.floats : &kinds.histograms) = true;
    for (uint32_t i = w->hi[s]; i < w->count && w->times_ms[i] <= end_ms; i++)
        *(args->histograms[i] == NULL ? &kinds.floats : &kinds.histograms) = true;
    return kinds;
}

static bool rate(const struct tide__function *function, const struct tide__range_args *args,
                 struct tide__rate_kind kind)
{
    const struct tide_selector *selector = tide__extended_selector(args->call);
    struct growth growth = {.end = 0};

    if (!tide__pure_floats(function, args))
        return false;
    for (size_t s = 0; s < args->windows->step_count; s++) {
        struct tide__kinds kinds;

        if (selector == NULL && kind.is_counter && only_grows(args, s, &growth) &&
            !extrapolated_growth(args, s, kind))
            return false;
        if (args->out_histograms[s] != NULL) {
            tide__bit_set(args->out_present, s);
            continue;
        }
        kinds = selector == NULL ? tide__window_kinds(args, s)
                                 : extended_kinds(args, s, selector->smoothed);
        if (!kinds.histograms)
            continue;
        tide__bit_clear(args->out_present, s);
        if (kinds.floats)
            tide__warn_mixed(args);
        else if (!(selector == NULL ? extrapolated(args, s, kind, NULL)
                                    : extended(args, s, kind, selector->smoothed)))
            return false;
    }
    return true;
}

bool tide__mixed_rate(const struct tide__function *function, const struct tide__range_args *args)
{
    return rate(function, args, (struct tide__rate_kind){true, true});
}

bool tide__mixed_increase(const struct tide__function *function,
                          const struct tide__range_args *args)
{
    return rate(function, args, (struct tide__rate_kind){true, false});
}

bool tide__mixed_delta(const struct tide__function *function, const struct tide__range_args *args)
{
    return rate(function, args, (struct tide__rate_kind){false, false});
}

/* ---- Long windows of counters ---- */

/* Computing one histogram counts as the work for this many samples. */
#define HISTOGRAM_WORK 1024u

/* Returns struct difference.breaks, in the scratch memory. */
static const uint32_t *breaks_find(const struct tide__range_args *args)
{
    const uint32_t count = (uint32_t)args->windows->count;
    uint32_t *breaks = args->scratch;

    breaks[count - 1] = count;
    for (uint32_t i = count - 1; i > 0; i--)
        breaks[i - 1] = continues(args, i) && !was_reset(args, i) ? breaks[i] : i;
    return breaks;
}

/* Does what rate() does, but a step looks only at the ends and the breaks of its window. */
static enum tide_err slide(const struct tide__range_args *args, struct tide__rate_kind kind)
{
    const struct tide__windows *w = args->windows;
    struct tide__work work = {.eval = args->call->eval};
    struct growth growth = {.end = 0};
    const uint32_t *breaks = NULL;
    enum tide_err err = TIDE_OK;

    if (args->histograms == NULL || tide__extended_selector(args->call) != NULL)
        return TIDE_ERR_UNSUPPORTED;
    for (size_t i = 0; i < w->count; i++)
        if (args->histograms[i] == NULL)
            return TIDE_ERR_UNSUPPORTED;
    for (size_t s = 0; err == TIDE_OK && s < w->step_count; s++) {
        if (w->hi[s] == w->lo[s])
            continue;
        if (only_grows(args, s, &growth) && !extrapolated_growth(args, s, kind))
            return TIDE_ERR_NO_MEMORY;
        if (args->out_histograms[s] != NULL) {
            tide__bit_set(args->out_present, s);
            err = tide__work_add(&work, HISTOGRAM_WORK);
            continue;
        }
        if (breaks == NULL)
            breaks = breaks_find(args);
        if (!extrapolated(args, s, kind, breaks))
            return TIDE_ERR_NO_MEMORY;
        err = tide__work_add(&work, HISTOGRAM_WORK + w->hi[s] - w->lo[s]);
    }
    return err;
}

enum tide_err tide__slide_rate(const struct tide__function *function,
                               const struct tide__range_args *args)
{
    (void)function;
    return slide(args, (struct tide__rate_kind){true, true});
}

enum tide_err tide__slide_increase(const struct tide__function *function,
                                   const struct tide__range_args *args)
{
    (void)function;
    return slide(args, (struct tide__rate_kind){true, false});
}

/* ---- irate, idelta: the last two samples ---- */

static bool instant_step(const struct tide__range_args *args, size_t s, bool is_rate)
{
    const struct tide__windows *w = args->windows;
    uint32_t last = w->hi[s] - 1;
    const struct tide_histogram *h = args->histograms[last];
    const struct tide_histogram *before = args->histograms[last - 1];
    double seconds = (double)(w->times_ms[last] - w->times_ms[last - 1]) / 1000;
    struct difference d = {.args = args};

    if (h == NULL && before == NULL)
        return true; /* The float function has computed it. */
    tide__bit_clear(args->out_present, s);
    if (h == NULL || before == NULL) {
        tide__warn_mixed(args);
        return true;
    }
    if (is_rate && (is_gauge(h) || is_gauge(before)))
        warn_not_counter(args);
    if (!is_rate && (!is_gauge(h) || !is_gauge(before)))
        warn_not_gauge(args);
    if (!difference_start(&d, h))
        return false;
    if (!(is_rate && was_reset(args, last)) && !difference_add(&d, before, -1))
        return !d.no_memory;
    if (is_rate)
        tide__hist_sum_divide(&d.sum, seconds);
    d.sum.reset = TIDE_RESET_GAUGE;
    return finish(&d, 1, s);
}

static bool instant(const struct tide__function *function, const struct tide__range_args *args,
                    bool is_rate)
{
    function->range(args); /* Correct where the last two samples are floats. */
    for (size_t s = 0; s < args->windows->step_count; s++)
        if (tide__bit(args->windows->present2, s) && !instant_step(args, s, is_rate))
            return false;
    return true;
}

bool tide__mixed_irate(const struct tide__function *function, const struct tide__range_args *args)
{
    return instant(function, args, true);
}

bool tide__mixed_idelta(const struct tide__function *function, const struct tide__range_args *args)
{
    return instant(function, args, false);
}
