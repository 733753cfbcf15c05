#include "support_hostile.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"

#include <float.h>
#include <math.h>
#include <stdio.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define SCRAPE_MS 15000
#define SAMPLES 60
#define BUCKETS_MAX 3000
/* Series of a wide world, in which a batch does not hold all series of a metric. */
#define WIDE_SERIES 300

static const char *const metrics[] = {"f_total", "g", "h", "c_bucket", "mix", "target_info"};
static const char *const labels[] = {"job", "instance", "le", "data"};
static const char *const values[] = {"a", "b", "1", "+Inf", "0.5", ""};

/* ---- Values ---- */

static double edge_value(struct generator *g)
{
    static const uint64_t bits[] = {
        /* A NaN with a sign and a payload. */
        TIDE_STALE_BITS,
        TIDE_NAN_BITS,
        UINT64_C(0xfff8000000000001),
        UINT64_C(0x7ff0000000000001), /* A signalling one. */
        UINT64_C(0x8000000000000000), /* -0 */
        UINT64_C(1),                  /* The smallest denormal. */
    };
    static const double edges[] = {
        INFINITY, -INFINITY, DBL_MAX, -DBL_MAX,         DBL_MIN,
        1.5e308,  1e308,     4.5e307, 9007199254740992, 1.8446744073709552e19,
        -9.3e18,  1e-300,    0};
    uint32_t at = generator_below(g, COUNT_OF(bits) + COUNT_OF(edges));

    return at < COUNT_OF(bits) ? tide_value(bits[at]) : edges[at - COUNT_OF(bits)];
}

static double some_value(struct generator *g, uint32_t edge_percent)
{
    if (generator_below(g, 100) < edge_percent)
        return edge_value(g);
    return (double)generator_below(g, 5000) / 7 - 100;
}

/* Returns the count of a bucket. It is never negative, because senders must not send negative
 * counts. */
static double some_count(struct generator *g, bool edges)
{
    double v = edges ? fabs(some_value(g, 60)) : (double)generator_below(g, 50);

    return generator_below(g, 6) == 0 ? 0 : v;
}

/* ---- Histograms ---- */

struct side {
    struct tide_bucket_span spans[4];
    uint32_t span_count;
    double counts[BUCKETS_MAX];
    uint32_t count;
};

static void some_side(struct generator *g, bool custom, uint32_t buckets, bool edges,
                      struct side *side)
{
    static const int32_t offsets[] = {0, 1, -3, 40, -1000, 1024, -(1 << 29), 1 << 29};

    side->span_count = 1 + generator_below(g, COUNT_OF(side->spans));
    side->count = 0;
    for (uint32_t i = 0; i < side->span_count; i++) {
        uint32_t left = buckets - side->count;
        int32_t offset = offsets[generator_below(g, edges ? COUNT_OF(offsets) : 4)];

        if (custom)
            offset = 0;
        else if (i > 0 && offset < 0)
            offset = 2;
        side->spans[i] = (struct tide_bucket_span){
            offset, i + 1 == side->span_count ? left : generator_below(g, left + 1)};
        for (uint32_t k = 0; k < side->spans[i].length; k++)
            side->counts[side->count++] = some_count(g, edges);
    }
}

/* NULL now and then: what was drawn is not a histogram that a sender may send. */
static const struct tide_histogram *some_histogram(struct generator *g, bool edges)
{
    static struct side positive, negative; /* Too large for the stack of a fuzzer. */
    static double bounds[BUCKETS_MAX];
    static struct tide_histogram h;
    static const double thresholds[] = {0, 1e-128, 0.5, 2, 1e300, INFINITY};
    bool custom = generator_below(g, 4) == 0;
    uint32_t buckets = generator_below(g, generator_below(g, 200) == 0 ? BUCKETS_MAX : 12);

    h = (struct tide_histogram){
        .reset = (enum tide_counter_reset)generator_below(g, TIDE_RESET_GAUGE + 1),
        .schema = custom ? TIDE_HISTOGRAM_SCHEMA_CUSTOM
                         : TIDE_HISTOGRAM_SCHEMA_MIN +
                               (int32_t)generator_below(g, TIDE_HISTOGRAM_SCHEMA_MAX -
                                                               TIDE_HISTOGRAM_SCHEMA_MIN + 1),
        .count = some_count(g, edges),
        .sum = some_value(g, edges ? 50 : 5),
    };
    some_side(g, custom, buckets, edges, &positive);
    h.positive_spans = positive.spans;
    h.positive_span_count = positive.span_count;
    h.positive = positive.counts;
    h.positive_count = positive.count;
    if (custom) {
        double bound = edges ? -DBL_MAX : -2;

        for (h.custom_count = 0; h.custom_count < buckets; h.custom_count++) {
            bounds[h.custom_count] = bound;
            bound = bound < -3 ? -2 : bound + 0.5 * (1 + generator_below(g, 3));
        }
        h.custom_values = bounds;
    } else {
        h.zero_threshold = thresholds[generator_below(g, edges ? COUNT_OF(thresholds) : 4)];
        h.zero_count = some_count(g, edges);
        some_side(g, false, generator_below(g, 2) * buckets, edges, &negative);
        h.negative_spans = negative.spans;
        h.negative_span_count = negative.span_count;
        h.negative = negative.counts;
        h.negative_count = negative.count;
    }
    return tide_histogram_check(&h, NULL) == TIDE_OK ? &h : NULL;
}

/* ---- Series ---- */

/* The properties of a series. */
struct nature {
    uint32_t histogram_percent;
    bool edges;
    bool has_starts;
};

static void fill_series(struct generator *g, struct support_source *src, struct support_series *s,
                        struct nature nature)
{
    int64_t t = generator_below(g, 3) == 0 ? (int64_t)generator_below(g, SCRAPE_MS) : 0;

    for (size_t i = 0; i < SAMPLES; i++, t += SCRAPE_MS) {
        const struct tide_histogram *h = NULL;

        if (generator_below(g, 12) == 0)
            continue;
        if (generator_below(g, 100) < nature.histogram_percent)
            h = some_histogram(g, nature.edges);
        if (h != NULL)
            support_series_append_histogram(src, s, t, h);
        else
            support_series_append(s, t, some_value(g, nature.edges ? 40 : 3));
        if (nature.has_starts && generator_below(g, 3) > 0)
            support_series_start(s, t - (int64_t)generator_below(g, 4 * SCRAPE_MS));
    }
    if (generator_below(g, 30) == 0) /* The most distant times that a head accepts. */
        support_series_append(s, INT64_C(1) << 62, 1);
}

struct support_source *support_hostile_source(uint64_t seed, bool wide)
{
    static const uint32_t percents[] = {0, 0, 100, 0, 50, 2};
    struct generator g = {.state = seed};
    struct support_source *src = support_source_new();
    bool edges = generator_below(&g, 3) > 0;
    uint32_t wide_metric =
        wide && generator_below(&g, 8) == 0 ? generator_below(&g, COUNT_OF(metrics)) : UINT32_MAX;

    for (uint32_t m = 0; m < COUNT_OF(metrics); m++) {
        uint32_t count = m == wide_metric ? WIDE_SERIES : 4;

        for (uint32_t i = 0; i < count; i++) {
            struct nature nature = {percents[m], edges, generator_below(&g, 4) == 0};
            char text[160];

            (void)snprintf(text, sizeof(text),
                           "%s{job=\"%s\", instance=\"%u\", le=\"%s\", data=\"%u\"}", metrics[m],
                           values[i % 2], i / 2, values[2 + i % 3], i % 7);
            fill_series(&g, src, support_source_series(src, text), nature);
        }
    }
    return src;
}

/* ---- Queries ---- */

struct generator support_hostile_generator(const uint8_t *bytes, size_t count)
{
    return (struct generator){
        .state = count,
        .bytes = bytes,
        .byte_count = count,
        .metrics = metrics,
        .metric_count = COUNT_OF(metrics),
        .labels = labels,
        .label_count = COUNT_OF(labels),
        .values = values,
        .value_count = COUNT_OF(values),
        .duration_expressions = true,
        .hostile = true,
    };
}

struct tide_engine_params support_hostile_query(struct generator *g, struct tide_buf *text)
{
    static const int64_t starts[] = {
        0, -1, 1, INT64_C(1) << 62, TIDE_TIME_MS_MAX, -TIDE_TIME_MS_MAX};
    static const int64_t steps[] = {1, 1000, 15000, 17001, 60000, INT64_C(100000000000)};
    struct tide_engine_params params = {
        .instant = generator_below(g, 3) == 0,
        .start_ms = (int64_t)generator_below(g, SAMPLES * SCRAPE_MS),
        .step_ms = steps[generator_below(g, COUNT_OF(steps))],
        .lookback_ms = generator_below(g, 8) == 0 ? 1 + (int64_t)generator_below(g, 100000) : 0,
    };
    enum tide_promql_type type = TIDE_PROMQL_VECTOR;

    if (generator_below(g, 20) == 0)
        params.start_ms = starts[generator_below(g, COUNT_OF(starts))];
    if (params.start_ms > TIDE_TIME_MS_MAX) /* Limited like in the HTTP API. */
        params.start_ms = TIDE_TIME_MS_MAX;
    params.end_ms = params.start_ms;
    for (uint32_t more = generator_below(g, 300);
         more > 0 && params.end_ms <= TIDE_TIME_MS_MAX - params.step_ms; more--)
        params.end_ms += params.step_ms;
    if (generator_below(g, 10) == 0)
        type = params.instant ? TIDE_PROMQL_MATRIX : TIDE_PROMQL_SCALAR;
    generator_query(g, type, 1 + (int)generator_below(g, 4), text);
    params.expr = tide_buf_view(text);
    return params;
}
