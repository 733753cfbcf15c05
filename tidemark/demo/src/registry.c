#include "registry_private.h"

#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

#include <inttypes.h>
#include <math.h>

#define EXEMPLAR_INTERVAL_MS 60000

struct key {
    const struct family *family;
    struct label_values labels;
};

struct scrape {
    int64_t time_ms;
    double value;                      /* For a histogram, this is its sum. */
    double buckets[FAMILY_BOUNDS_MAX]; /* Cumulative. */
    double count;
    struct {
        double seconds; /* 0: there is no exemplar. */
        int64_t time_ms;
        struct tide_trace_id trace_id;
    } slowest;
};

struct metric {
    struct tide_map_node node;
    struct key key;
    struct scrape now;
    struct scrape *scrapes;
    size_t scrape_count, scrape_capacity;
};

static void free_metric(void *entry)
{
    tide_mem_free(((struct metric *)entry)->scrapes);
    tide_mem_free(entry);
}

void tide__registry_deinit(struct registry *registry)
{
    tide_map_clear(&registry->metrics, free_metric);
}

/* ---- Measuring ---- */

static void scrape_metric(struct registry *registry, struct metric *metric)
{
    struct scrape *scrape;

    if (tide_mem_grow((void **)&metric->scrapes, &metric->scrape_capacity, metric->scrape_count + 1,
                      sizeof(*metric->scrapes)) != TIDE_OK) {
        registry->failed = true;
        return;
    }
    scrape = &metric->scrapes[metric->scrape_count++];
    *scrape = metric->now;
    scrape->time_ms = registry->scraped_ms;
    if (registry->scraped_ms % EXEMPLAR_INTERVAL_MS == 0)
        metric->now.slowest.seconds = 0;
    else
        scrape->slowest.seconds = 0;
}

/* Returns NULL if there is no memory. */
static struct metric *metric_of(struct registry *registry, struct key key, bool is_cumulative)
{
    struct metric *metric = tide_map_get(&registry->metrics, TIDE_MAP_KEY(key));

    if (metric != NULL)
        return metric;
    metric = tide_map_add(&registry->metrics, TIDE_MAP_KEY(key), sizeof(*metric));
    if (metric == NULL) {
        registry->failed = true;
        return NULL;
    }
    metric->key = key;
    if (is_cumulative)
        scrape_metric(registry, metric);
    return metric;
}

void tide__registry_set(struct registry *registry, const struct family *family,
                        struct label_values labels, double value)
{
    struct metric *metric = metric_of(registry, (struct key){family, labels}, false);

    if (metric != NULL)
        metric->now.value = value;
}

void tide__registry_add(struct registry *registry, const struct family *family,
                        struct label_values labels, double increase)
{
    struct metric *metric = metric_of(registry, (struct key){family, labels}, true);

    if (metric != NULL)
        metric->now.value += increase;
}

void tide__registry_observe(struct registry *registry, const struct family *family,
                            struct label_values labels, const struct tide_simulated_span *span)
{
    struct metric *metric = metric_of(registry, (struct key){family, labels}, true);
    const double seconds = (double)span->duration_ns / 1e9;

    if (metric == NULL)
        return;
    metric->now.value += seconds;
    metric->now.count++;
    for (size_t i = 0; i < FAMILY_BOUNDS_MAX; i++)
        metric->now.buckets[i] += seconds <= family->bounds_s[i];
    if (seconds > metric->now.slowest.seconds) {
        metric->now.slowest.seconds = seconds;
        metric->now.slowest.time_ms = (span->start_ns + span->duration_ns) / 1000000;
        metric->now.slowest.trace_id = span->trace_id;
    }
}

void tide__registry_scrape(struct registry *registry, int64_t time_ms)
{
    registry->scraped_ms = time_ms;
    TIDE_MAP_EACH (struct metric, metric, &registry->metrics)
        scrape_metric(registry, metric);
}

/* ---- Exporting ---- */

/* One of the series of a metric. */
struct series {
    const char *suffix;
    size_t offset; /* Its value is here in a scrape. */
    /* A bucket has the exemplars above lower_s, up to upper_s. Both are 0 in other series. */
    double lower_s, upper_s;
};

static struct tide_labels labels_of(const struct key *key, struct series series,
                                    struct tide_arena *arena)
{
    struct tide_label *pairs = tide_arena_new_array(arena, FAMILY_LABELS_MAX + 2, sizeof(*pairs));
    const char *name = tide_arena_printf(arena, "%s%s", key->family->name, series.suffix);
    const char *le =
        isinf(series.upper_s) ? "+Inf" : tide_arena_printf(arena, "%g", series.upper_s);
    size_t count = 0;

    if (pairs == NULL || name == NULL || le == NULL)
        return (struct tide_labels){NULL, 0};
    pairs[count++] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), tide_slice_str(name)};
    if (series.upper_s > 0)
        pairs[count++] = (struct tide_label){TIDE_SLICE("le"), tide_slice_str(le)};
    for (size_t i = 0; i < FAMILY_LABELS_MAX; i++)
        if (key->labels.items[i] != NULL)
            pairs[count++] = (struct tide_label){tide_slice_str(key->family->labels[i]),
                                                 tide_slice_str(key->labels.items[i])};
    tide_labels_sort(pairs, count);
    return (struct tide_labels){pairs, count};
}

static bool make_exemplar(const struct scrape *scrape, struct tide_arena *arena,
                          struct tide_exemplar *out)
{
    const struct tide_trace_id id = scrape->slowest.trace_id;
    const char *text = tide_arena_printf(arena, "%016" PRIx64 "%016" PRIx64, id.hi, id.lo);
    struct tide_label *pair = tide_arena_new_array(arena, 1, sizeof(*pair));

    if (text == NULL || pair == NULL)
        return false;
    *pair = (struct tide_label){TIDE_SLICE("trace_id"), tide_slice_str(text)};
    *out = (struct tide_exemplar){.labels = {pair, 1}, .ts_ms = scrape->slowest.time_ms};
    memcpy(&out->bits, &scrape->slowest.seconds, sizeof(out->bits));
    return true;
}

/* Returns false if there is no memory. */
static bool export_series(const struct metric *metric, struct series series,
                          struct tide_arena *arena, struct tide_buf *out)
{
    const size_t count = metric->scrape_count;
    const struct tide_labels labels = labels_of(&metric->key, series, arena);
    struct tide_sample *samples = tide_arena_new_array(arena, count, sizeof(*samples));
    struct tide_exemplar *exemplars = tide_arena_new_array(arena, count, sizeof(*exemplars));
    bool ok = labels.pairs != NULL && samples != NULL && exemplars != NULL;
    size_t exemplar_count = 0;

    for (size_t i = 0; i < count && ok; i++) {
        const struct scrape *scrape = &metric->scrapes[i];

        samples[i].ts_ms = scrape->time_ms;
        memcpy(&samples[i].bits, (const char *)scrape + series.offset, sizeof(samples[i].bits));
        if (scrape->slowest.seconds > series.lower_s && scrape->slowest.seconds <= series.upper_s)
            ok = make_exemplar(scrape, arena, &exemplars[exemplar_count++]);
    }
    if (ok)
        tide_write_encode_series(out, labels, samples, count, exemplars, exemplar_count);
    tide_arena_reuse(arena);
    return ok;
}

static bool export_metric(const struct metric *metric, struct tide_arena *arena,
                          struct tide_buf *out)
{
    const size_t value = offsetof(struct scrape, value), count = offsetof(struct scrape, count);
    const double *bounds_s = metric->key.family->bounds_s;
    double lower_s = 0;

    if (bounds_s[0] == 0)
        return export_series(metric, (struct series){"", value, 0, 0}, arena, out);
    for (size_t i = 0; i < FAMILY_BOUNDS_MAX && bounds_s[i] > 0; lower_s = bounds_s[i++]) {
        const size_t bucket = offsetof(struct scrape, buckets) + i * sizeof(double);

        if (!export_series(metric, (struct series){"_bucket", bucket, lower_s, bounds_s[i]}, arena,
                           out))
            return false;
    }
    return export_series(metric, (struct series){"_bucket", count, lower_s, INFINITY}, arena,
                         out) &&
           export_series(metric, (struct series){"_sum", value, 0, 0}, arena, out) &&
           export_series(metric, (struct series){"_count", count, 0, 0}, arena, out);
}

enum tide_err tide__registry_export(struct registry *registry, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    bool ok = arena != NULL && !registry->failed;

    TIDE_MAP_EACH (struct metric, metric, &registry->metrics) {
        ok = ok && (metric->scrape_count == 0 || export_metric(metric, arena, out));
        metric->scrape_count = 0;
    }
    tide_arena_free(arena);
    return ok ? tide_buf_ok(out) : TIDE_ERR_NO_MEMORY;
}
