/* The queries of a latency objective. PromQL cannot compare the label `le` with a number, so a
 * regular expression selects the buckets that end at or below the threshold. Buckets are
 * cumulative: the largest count among these is that of the nearest one. */
#include "slo_private.h"

#include "tide/base/number.h"
#include "tide/promql/parse.h"

#include <stdlib.h>

/* The regular expression is made for exponents of one digit. */
#define SECONDS_MIN 1e-9
#define SECONDS_MAX 1e9
#define AMBIGUOUS_BELOW 10
#define ANY_FRACTION "([.][0-9]*)?"

/* ---- Bounds of buckets ---- */

/* Appends a regular expression for the positive decimal numbers up to one, such as "12.5". */
static void add_decimals_up_to(const char *number, struct tide_buf *out)
{
    const int whole = (int)strcspn(number, ".");
    const char *fraction = number + whole + (number[whole] == '.');

    tide_buf_str(out, "(");
    if (whole > 1)
        tide_buf_printf(out, "[0-9]{1,%d}" ANY_FRACTION "|", whole - 1);
    for (int i = 0; i < whole; i++)
        if (number[i] > '0')
            tide_buf_printf(out, "%.*s[0-%c][0-9]{%d}" ANY_FRACTION "|", i, number, number[i] - 1,
                            whole - i - 1);
    tide_buf_printf(out, "%.*s([.]", whole, number);
    for (const char *digit = fraction; *digit != '\0'; digit++)
        if (*digit > '0')
            tide_buf_printf(out, "([0-%c][0-9]*|%c", *digit - 1, *digit);
        else
            tide_buf_str(out, "(0");
    /* Computed bounds have rounding errors, as 0.30000000000000004 has. */
    tide_buf_str(out, "(0*|0{12}[0-9]*)");
    for (const char *digit = fraction; *digit != '\0'; digit++)
        tide_buf_str(out, ")?");
    tide_buf_str(out, ")?)");
}

void tide__sli_bounds_regex(double seconds, struct tide_buf *out)
{
    char text[TIDE_NUMBER_TEXT_MAX + 1];
    char *mark;
    long exponent;

    text[tide_number_format(seconds, text)] = '\0';
    add_decimals_up_to(text, out);
    /* With an exponent, as in 2.5e-05 and 1.0E7: the same exponent, or a lower one. */
    text[tide_number_format_e(seconds, text)] = '\0';
    mark = text + strcspn(text, "e");
    exponent = strtol(mark + 1, NULL, 10);
    *mark = '\0';
    tide_buf_str(out, "|");
    add_decimals_up_to(text, out);
    tide_buf_printf(out, "[eE]%s0*%ld|[1-9]" ANY_FRACTION "[eE](", exponent < 0 ? "-" : "[+]?",
                    labs(exponent));
    if (exponent > 0)
        tide_buf_printf(out, "[+]?0*[0-%ld]|", exponent - 1);
    if (exponent > -9)
        tide_buf_printf(out, "-0*[%ld-9]|", exponent < 0 ? 1 - exponent : 1);
    tide_buf_str(out, "-0*[1-9][0-9]+)");
}

/* ---- Queries ---- */

/* Returns a selector for a metric with a suffix and further matchers, or NULL without memory. */
static const char *selector_of(const struct tide_selector *from, const char *suffix,
                               struct tide_slice matchers, struct tide_arena *arena)
{
    struct tide_buf text = {0};
    const char *made = NULL;

    for (size_t i = 0; i + 1 < from->matcher_count; i++) { /* The last one is the name. */
        tide_promql_print_matcher(&from->matchers[i], &text);
        tide_buf_str(&text, ",");
    }
    tide_buf_slice(&text, matchers);
    if (!text.failed)
        made = tide_arena_printf(arena, "%.*s%s{%.*s}", TIDE_SLICE_ARGS(from->name), suffix,
                                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return made;
}

/* Returns the selector of the buckets that may count the fast events, or NULL without memory. A
 * bucket that ends at 0, as OpenTelemetry's first one does, would call every event slow. */
static const char *buckets_of(const struct tide_selector *from, double seconds,
                              struct tide_arena *arena)
{
    struct tide_buf matchers = {0};
    const char *made = NULL;

    tide_buf_str(&matchers, "le!~\"[0.]+\",le=~\"");
    tide__sli_bounds_regex(seconds, &matchers);
    tide_buf_str(&matchers, "\"");
    if (!matchers.failed)
        made = selector_of(from, "_bucket", tide_buf_view(&matchers), arena);
    tide_buf_deinit(&matchers);
    return made;
}

/* Ends the native term of a sum. It takes the classic rate, and the native and classic selectors.
 */
#define NATIVE_END "unless (%s unless (%s unless %s)), \"sli_form\", \"native\", \"\", \"\"))"

static enum tide_err make_queries(const struct tide_selector *from, double bound, double per_second,
                                  const char *by, struct tide_arena *arena, struct tide__sli *out)
{
    const char *native = selector_of(from, "", TIDE_SLICE(""), arena);
    const char *count = selector_of(from, "_count", TIDE_SLICE(""), arena);
    const char *buckets = buckets_of(from, bound, arena);
    const char *good, *events, *errors, *total, *bucket;
    char threshold[TIDE_NUMBER_TEXT_MAX + 1];

    if (native == NULL || count == NULL || buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    threshold[tide_number_format(bound, threshold)] = '\0';
    /* Each series has its own nearest bucket, because layouts change with deployments. The events
     * of a series without one are not counted at all. A series with both forms counts as classic.
     * Once only the native one goes on, that is added, for which it needs other labels. The
     * fraction of a native one without events is NaN, which would spoil the sum. */
    good = tide_arena_printf(arena, "max without (le) (rate(%s[{{.window}}]))", buckets);
    events = tide_arena_printf(arena, "histogram_count(rate(%s[{{.window}}]))", native);
    if (good == NULL || events == NULL)
        return TIDE_ERR_NO_MEMORY;
    errors = tide_arena_printf(
        arena,
        "sum%s(rate(%s[{{.window}}]) - %s or label_replace((%s == 0 or "
        "%s * (1 - histogram_fraction(-Inf, %s, rate(%s[{{.window}}])))) " NATIVE_END,
        by, count, good, events, events, threshold, native, good, native, count);
    total = tide_arena_printf(arena,
                              "sum%s(rate(%s[{{.window}}]) and %s or label_replace(%s " NATIVE_END,
                              by, count, good, events, good, native, count);
    /* A quantile that lies in the bucket +Inf is the highest finite bound. So this makes a
     * histogram whose only event is there, with a further bucket at 0. */
    bucket =
        tide_arena_printf(arena,
                          "min(histogram_quantile(1, 0 * group without () (%s) or "
                          "label_replace(0 * group without () (%s), \"le\", \"0\", \"\", \"\") or "
                          "label_replace(group without () (%s), \"le\", \"+Inf\", \"\", \"\")))",
                          buckets, count, count);
    if (bucket != NULL && per_second != 1)
        bucket = tide_arena_printf(arena, "%s / %.17g", bucket, per_second);
    if (errors == NULL || total == NULL || bucket == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide__sli){.errors = tide_slice_str(errors),
                              .total = tide_slice_str(total),
                              .threshold_s = bound / per_second,
                              .bucket = tide_slice_str(bucket)};
    return TIDE_OK;
}

/* Returns how many units of a histogram make a second, by the end of its name. */
static double units_per_second(struct tide_slice name)
{
    static const struct {
        const char *suffix;
        double per_second;
    } units[] = {{"_milliseconds", 1e3}, {"_millis", 1e3}, {"_msec", 1e3}, {"_ms", 1e3},
                 {"_microseconds", 1e6}, {"_micros", 1e6}, {"_usec", 1e6}, {"_us", 1e6},
                 {"_nanoseconds", 1e9},  {"_nanos", 1e9},  {"_ns", 1e9},   {"_minutes", 1.0 / 60},
                 {"_hours", 1.0 / 3600}};

    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (tide_slice_ends(name, tide_slice_str(units[i].suffix)))
            return units[i].per_second;
    return 1;
}

static enum tide_err make_sli(const struct tide_selector *from,
                              struct tide__sli_threshold threshold, const char *by,
                              struct tide_arena *arena, struct tide__sli *out,
                              struct tide_diag *diag)
{
    const double per_second = units_per_second(from->name);
    const double bound = threshold.is_ms ? threshold.value * per_second / 1000 : threshold.value;

    if (from->name.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the selector must begin with a name");
    /* Such a number is more likely meant in seconds than in the unit of the name. */
    if (!threshold.is_ms && per_second > 1 && threshold.value < AMBIGUOUS_BELOW)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%.*s is not in seconds, so `below` needs a unit, as in 250ms",
                             TIDE_SLICE_ARGS(from->name));
    if (!(bound >= SECONDS_MIN && bound <= SECONDS_MAX))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "`below` must be from 1e-9 to 1e9");
    return make_queries(from, bound, per_second, by, arena, out);
}

enum tide_err tide__sli_latency(struct tide_slice selector, struct tide__sli_threshold threshold,
                                const char *by, struct tide_arena *arena, struct tide__sli *out,
                                struct tide_diag *diag)
{
    struct tide_promql query;
    enum tide_err err = tide_promql_parse_selector(selector, arena, &query, diag);

    if (err != TIDE_OK)
        return err;
    err = make_sli(&query.root->u.selector, threshold, by, arena, out, diag);
    tide_promql_release(&query);
    return err;
}
