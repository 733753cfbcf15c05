/* The built-in fleet: services with several instances, each with the same series. Its labels and
 * values are computed from the seed. */
#include "fleet_private.h"

#include "tide/base/text.h"

#include <math.h>
#include <stdio.h>

/* ---- The series of an instance ---- */

enum shape_kind {
    SHAPE_COUNTER,       /* Whole numbers. `amount` is the largest mean step between two scrapes. */
    SHAPE_COUNTER_CENTS, /* The same with two decimals, for CPU seconds. */
    SHAPE_BUCKET, /* A bucket of a classic histogram. All buckets of a handler depend on one count.
                   */
    /* Whole numbers around an average. */
    SHAPE_BUCKET_SUM,
    SHAPE_BUCKET_COUNT,
    SHAPE_GAUGE,
    SHAPE_GAUGE_CENTS, /* Two decimals: a slow wave with noise. */
    SHAPE_GAUGE_PAGES, /* Bytes in pages of 4 KiB. */
    SHAPE_CONSTANT
};

struct shape {
    const char *name;
    enum shape_kind kind;
    uint32_t amount;
    /* Names and values of the labels that only this kind has, sorted by name and ended by NULL. */
    const char *labels[6];
    double bound;   /* For buckets: the value of `le`. */
    uint32_t group; /* For histograms: the number of the histogram. */
};

#define REQUESTS(handler, method, code, amount)                                                    \
    {                                                                                              \
        "http_requests_total", SHAPE_COUNTER, amount,                                              \
            {"code", code, "handler", handler, "method", method}, 0, 0                             \
    }
#define REQUESTS_OF(handler, method, amount)                                                       \
    REQUESTS(handler, method, "200", amount), REQUESTS(handler, method, "404", (amount) / 20 + 2), \
        REQUESTS(handler, method, "500", (amount) / 100 + 2), REQUESTS(handler, method, "503", 2)
#define BUCKET(handler, group, text, bound)                                                        \
    {                                                                                              \
        "http_request_duration_seconds_bucket", SHAPE_BUCKET, 0,                                   \
            {"handler", handler, "le", text, NULL, NULL}, bound, group                             \
    }
#define HISTOGRAM(handler, group)                                                                  \
    BUCKET(handler, group, "0.005", 0.005), BUCKET(handler, group, "0.01", 0.01),                  \
        BUCKET(handler, group, "0.025", 0.025), BUCKET(handler, group, "0.05", 0.05),              \
        BUCKET(handler, group, "0.1", 0.1), BUCKET(handler, group, "0.25", 0.25),                  \
        BUCKET(handler, group, "0.5", 0.5), BUCKET(handler, group, "1.0", 1),                      \
        BUCKET(handler, group, "2.5", 2.5), BUCKET(handler, group, "5.0", 5),                      \
        BUCKET(handler, group, "10.0", 10),                                                        \
        BUCKET(handler, group, "+Inf", HUGE_VAL), {"http_request_duration_seconds_sum",            \
                                                   SHAPE_BUCKET_SUM,                               \
                                                   0,                                              \
                                                   {"handler", handler},                           \
                                                   0,                                              \
                                                   group},                                         \
    {                                                                                              \
        "http_request_duration_seconds_count", SHAPE_BUCKET_COUNT, 0, {"handler", handler}, 0,     \
            group                                                                                  \
    }
#define PLAIN(name, kind, amount)                                                                  \
    {                                                                                              \
        name, kind, amount, {NULL}, 0, 0                                                           \
    }
#define LABELED(name, kind, amount, label, value)                                                  \
    {                                                                                              \
        name, kind, amount, {label, value}, 0, 0                                                   \
    }

/* Queries over these series give realistic results: about one request in a hundred returns a 5xx
 * code, and the buckets of a handler increase with le and with time. */
static const struct shape shapes[] = {
    PLAIN("up", SHAPE_CONSTANT, 1),
    REQUESTS_OF("/api/items", "GET", 900),
    REQUESTS_OF("/api/items", "POST", 200),
    REQUESTS_OF("/api/orders", "GET", 400),
    REQUESTS_OF("/api/orders", "POST", 120),
    REQUESTS_OF("/healthz", "GET", 8),
    HISTOGRAM("/api/items", 0),
    HISTOGRAM("/api/orders", 1),
    PLAIN("process_cpu_seconds_total", SHAPE_COUNTER_CENTS, 700),
    PLAIN("process_resident_memory_bytes", SHAPE_GAUGE_PAGES, 60000),
    PLAIN("process_virtual_memory_bytes", SHAPE_CONSTANT, 2000000000),
    PLAIN("process_open_fds", SHAPE_GAUGE, 60),
    PLAIN("process_max_fds", SHAPE_CONSTANT, 1048576),
    PLAIN("process_start_time_seconds", SHAPE_CONSTANT, 1700000000),
    PLAIN("go_goroutines", SHAPE_GAUGE, 120),
    PLAIN("go_threads", SHAPE_GAUGE, 6),
    PLAIN("go_memstats_alloc_bytes", SHAPE_GAUGE_PAGES, 20000),
    PLAIN("go_memstats_alloc_bytes_total", SHAPE_COUNTER, 90000000),
    PLAIN("go_memstats_heap_inuse_bytes", SHAPE_GAUGE_PAGES, 24000),
    PLAIN("go_memstats_heap_objects", SHAPE_GAUGE, 400000),
    PLAIN("go_memstats_mallocs_total", SHAPE_COUNTER, 900000),
    PLAIN("go_memstats_frees_total", SHAPE_COUNTER, 890000),
    PLAIN("go_memstats_next_gc_bytes", SHAPE_GAUGE_PAGES, 30000),
    LABELED("go_gc_duration_seconds", SHAPE_GAUGE_CENTS, 3, "quantile", "0.5"),
    LABELED("go_gc_duration_seconds", SHAPE_GAUGE_CENTS, 9, "quantile", "1"),
    LABELED("cache_requests_total", SHAPE_COUNTER, 2000, "result", "hit"),
    LABELED("cache_requests_total", SHAPE_COUNTER, 150, "result", "miss"),
    PLAIN("cache_entries", SHAPE_GAUGE, 5000),
    LABELED("queue_depth", SHAPE_GAUGE, 30, "queue", "default"),
    LABELED("queue_depth", SHAPE_GAUGE, 5, "queue", "priority"),
    LABELED("queue_jobs_total", SHAPE_COUNTER, 300, "queue", "default"),
    LABELED("queue_jobs_total", SHAPE_COUNTER, 40, "queue", "priority"),
    LABELED("db_connections", SHAPE_GAUGE, 18, "state", "active"),
    LABELED("db_connections", SHAPE_GAUGE, 10, "state", "idle"),
    LABELED("db_queries_total", SHAPE_COUNTER, 800, "operation", "select"),
    LABELED("db_queries_total", SHAPE_COUNTER, 90, "operation", "update"),
    LABELED("db_query_duration_seconds_sum", SHAPE_COUNTER_CENTS, 400, "operation", "select"),
    LABELED("db_query_duration_seconds_sum", SHAPE_COUNTER_CENTS, 90, "operation", "update"),
    PLAIN("service_load_ratio", SHAPE_GAUGE_CENTS, 80),
    PLAIN("service_saturation_percent", SHAPE_GAUGE_CENTS, 6000),
    LABELED("container_network_receive_bytes_total", SHAPE_COUNTER, 5000000, "interface", "eth0"),
    LABELED("container_network_transmit_bytes_total", SHAPE_COUNTER, 7000000, "interface", "eth0"),
    LABELED("container_fs_writes_bytes_total", SHAPE_COUNTER, 400000, "device", "nvme0n1"),
    PLAIN("container_memory_working_set_bytes", SHAPE_GAUGE_PAGES, 70000),
    PLAIN("container_cpu_usage_seconds_total", SHAPE_COUNTER_CENTS, 800),
    PLAIN("container_cpu_cfs_throttled_periods_total", SHAPE_COUNTER, 3),
    LABELED("kafka_consumer_lag", SHAPE_GAUGE, 200, "topic", "orders"),
    LABELED("kafka_messages_total", SHAPE_COUNTER, 600, "topic", "orders"),
    LABELED("log_lines_total", SHAPE_COUNTER, 500, "level", "info"),
    LABELED("log_lines_total", SHAPE_COUNTER, 6, "level", "error"),
    LABELED("build_info", SHAPE_CONSTANT, 1, "version", "1.24.3"),
};
#define SHAPE_COUNT ((uint32_t)(sizeof(shapes) / sizeof(shapes[0])))

/* The labels that all series of an instance have, sorted by name. */
enum {
    LABEL_CLUSTER,
    LABEL_ENV,
    LABEL_INSTANCE,
    LABEL_JOB,
    LABEL_NAMESPACE,
    LABEL_POD,
    LABEL_SERVICE
};
static const char *const target_labels[] = {"cluster",   "env", "instance", "job",
                                            "namespace", "pod", "service"};
#define TARGET_LABEL_COUNT (sizeof(target_labels) / sizeof(target_labels[0]))

/* ---- The fleet ---- */

static_assert(SHAPE_COUNT <= TIDE_FLEET_SHAPES_MAX, "an instance has more kinds of series");

bool tide_fleet_choose(struct tide_fleet *fleet, const char *metrics)
{
    size_t wanted = *metrics == '\0' ? 0 : 1;
    size_t found = 0;

    for (const char *at = metrics; *at != '\0'; at++)
        wanted += *at == ',';
    fleet->shape_count = 0;
    for (uint32_t i = 0; i < SHAPE_COUNT; i++) {
        if (wanted > 0 &&
            !tide_comma_list_has(tide_slice_str(metrics), tide_slice_str(shapes[i].name)))
            continue;
        /* Keep the series of one metric together. */
        found += fleet->shape_count == 0 ||
                 strcmp(shapes[fleet->shapes[fleet->shape_count - 1]].name, shapes[i].name) != 0;
        fleet->shapes[fleet->shape_count++] = (uint8_t)i;
    }
    return wanted == 0 || found >= wanted;
}

static uint32_t target_count(const struct tide_fleet *fleet)
{
    return (fleet->series_count + fleet->shape_count - 1) / fleet->shape_count;
}

static struct tide_fleet_plan plan(const struct tide_fleet *fleet, uint32_t target)
{
    const uint32_t left = fleet->series_count - target * fleet->shape_count;
    const uint32_t series_count = left < fleet->shape_count ? left : fleet->shape_count;

    return (struct tide_fleet_plan){.series_count = series_count,
                                    .regular_count = series_count,
                                    .tenant =
                                        fleet->tenant_count > 1 ? target % fleet->tenant_count : 0,
                                    .stride = 1,
                                    .is_replaceable = true,
                                    .churn_per_hour = fleet->churn_per_hour};
}

static double mean_interval_ms(const struct tide_fleet *fleet)
{
    return (double)fleet->interval_ms;
}

static void target_init(struct tide_fleet_target *target)
{
    static const char *const words[] = {"checkout", "catalog",   "payment", "search",    "profile",
                                        "basket",   "mail",      "billing", "shipping",  "report",
                                        "auth",     "inventory", "pricing", "media",     "fraud",
                                        "ledger",   "notify",    "review",  "recommend", "session"};
    static const char *const parts[] = {"api", "worker", "gateway", "cache", "scheduler", "stream"};
    const uint32_t word_count = sizeof(words) / sizeof(words[0]);
    const uint32_t name_count = word_count * (sizeof(parts) / sizeof(parts[0]));
    const struct tide_fleet *fleet = target->fleet;
    const uint32_t service = target->index % fleet->service_count;
    const uint32_t instance = target->index / fleet->service_count;
    const char *word = words[service % word_count];
    const uint64_t pod = mix(mix(fleet->seed, target->index), target->generation);
    const uint32_t address = target->index + target->generation * 7919;
    char(*text)[64] = target->built_in.text;
    char name[32];
    int len = snprintf(name, sizeof(name), "%s-%s", word, parts[service % name_count / word_count]);

    if (service >= name_count)
        snprintf(name + len, sizeof(name) - (size_t)len, "-%u", service / name_count + 1);
    target->built_in.service = service;
    snprintf(text[LABEL_CLUSTER], sizeof(*text), "bench-%llu", (unsigned long long)fleet->seed);
    snprintf(text[LABEL_ENV], sizeof(*text), "%s", service % 5 == 4 ? "staging" : "production");
    snprintf(text[LABEL_INSTANCE], sizeof(*text), "10.%u.%u.%u:8080", address >> 16 & 255,
             address >> 8 & 255, address & 255);
    snprintf(text[LABEL_JOB], sizeof(*text), "kubernetes-pods/%s", name);
    snprintf(text[LABEL_NAMESPACE], sizeof(*text), "team-%s", word);
    snprintf(text[LABEL_POD], sizeof(*text), "%s-%08x-%u", name, (unsigned)(pod & 0xffffffffU),
             instance);
    snprintf(text[LABEL_SERVICE], sizeof(*text), "%s", name);
}

/* Merges the labels of a series with those of its instance. Both are sorted. The series' own label
 * wins if both have it. */
static size_t merge_labels(const struct tide_fleet_target *target, const struct tide_label *own,
                           size_t own_count, struct tide_label *out)
{
    size_t count = 0;
    size_t at = 0;

    for (size_t i = 0; i < TARGET_LABEL_COUNT; i++) {
        struct tide_slice name = tide_slice_str(target_labels[i]);
        int order = 1;

        while (at < own_count && (order = tide_slice_cmp(own[at].name, name)) < 0)
            out[count++] = own[at++];
        if (at == own_count || order != 0)
            out[count++] = (struct tide_label){name, tide_slice_str(target->built_in.text[i])};
    }
    while (at < own_count)
        out[count++] = own[at++];
    return count;
}

static size_t labels(const struct tide_fleet_target *target, uint32_t k,
                     struct tide_fleet_labels *room)
{
    struct tide_label own[1 + sizeof(shapes[0].labels) / sizeof(shapes[0].labels[0]) / 2];
    const struct shape *shape = &shapes[target->fleet->shapes[k]];
    size_t count = 0;

    own[count++] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), tide_slice_str(shape->name)};
    for (const char *const *pair = shape->labels; count < sizeof(own) / sizeof(own[0]) && *pair;
         pair += 2)
        own[count++] = (struct tide_label){tide_slice_str(pair[0]), tide_slice_str(pair[1])};
    return merge_labels(target, own, count, room->pairs);
}

static struct tide_slice metric(const struct tide_fleet_target *target, uint32_t k)
{
    return tide_slice_str(shapes[target->fleet->shapes[k]].name);
}

/* ---- Selectors ---- */

/* Selects the whole metric of the instance. */
static void print_selector(const struct tide_fleet_target *target, uint32_t k, struct tide_buf *out)
{
    const char *service = target->built_in.text[LABEL_SERVICE];

    tide_buf_printf(out, "{__name__=\"%.*s\",cluster=\"%s\",service=\"%s\",pod=~\"%s-.*-%u\"}",
                    TIDE_SLICE_ARGS(metric(target, k)), target->built_in.text[LABEL_CLUSTER],
                    service, service, target->index / target->fleet->service_count);
}

static bool selects(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    return tide_slice_eq(metric(target, k), metric(target, other));
}

/* The marker series are those of the first metric. */
static bool is_marker(const struct tide_fleet_target *target, uint32_t k)
{
    return selects(target, 0, k);
}

static bool print_markers(const struct tide_fleet *fleet, uint32_t n, struct tide_buf *out)
{
    if (n > 0)
        return false;
    tide_buf_printf(out, "%s{cluster=\"bench-%llu\"}", shapes[fleet->shapes[0]].name,
                    (unsigned long long)fleet->seed);
    return true;
}

/* ---- Values ---- */

/* Returns the value of a counter with random steps without adding them up. It is the mean step
 * times the number of scrapes, plus a random part of one step. */
static uint64_t count_at(uint64_t series, uint64_t mean_step, uint32_t scrape)
{
    uint64_t start = mix(series, 1) % (mean_step * 5000 + 1);

    return start + scrape * mean_step + mix(series ^ 0xc0, scrape) % mean_step;
}

/* Returns the mean step of a counter, up to `amount`. Some services are busier than others. */
static uint64_t step_of(const struct tide_fleet *fleet, const struct tide_fleet_target *target,
                        uint64_t series, uint32_t amount)
{
    uint64_t load = mix(fleet->seed ^ 0x10ad, target->built_in.service) % 8 + 1;

    return 1 + mix(series, 2) % amount * load / 8;
}

/* Returns how many requests of a handler took up to a given time. The distribution is log-logistic
 * around the service's median time, because its share below a bound needs no library function. */
static uint64_t handler_count(const struct tide_fleet *fleet,
                              const struct tide_fleet_target *target, uint32_t group,
                              uint32_t scrape)
{
    uint64_t series = mix(mix(fleet->seed ^ 0xb0c4e7, target->index), group);

    return count_at(series, step_of(fleet, target, series, 900), scrape);
}

static double handler_median_seconds(const struct tide_fleet *fleet,
                                     const struct tide_fleet_target *target, uint32_t group)
{
    return (double)(mix(mix(fleet->seed ^ 0x3ed, target->built_in.service), group) % 190 + 10) /
           1000.0;
}

/* Returns the value of a built-in series. `series` is a random number that belongs to it. */
static double shape_value(const struct tide_fleet_target *target, const struct shape *shape,
                          uint32_t scrape, uint64_t series)
{
    const struct tide_fleet *fleet = target->fleet;
    uint64_t noise = mix(series ^ 0x9a, scrape);
    uint64_t phase = (scrape + mix(series, 4)) % 240;
    uint64_t whole;
    double ratio;

    switch (shape->kind) {
    case SHAPE_COUNTER:
        return (double)count_at(series, step_of(fleet, target, series, shape->amount), scrape);
    case SHAPE_COUNTER_CENTS:
        return (double)count_at(series, step_of(fleet, target, series, shape->amount), scrape) /
               100.0;
    case SHAPE_BUCKET:
        ratio = handler_median_seconds(fleet, target, shape->group) / shape->bound;
        return floor((double)handler_count(fleet, target, shape->group, scrape) /
                     (1.0 + ratio * ratio));
    case SHAPE_BUCKET_SUM:
        return (double)handler_count(fleet, target, shape->group, scrape) *
               handler_median_seconds(fleet, target, shape->group) * 1.5707963267948966;
    case SHAPE_BUCKET_COUNT:
        return (double)handler_count(fleet, target, shape->group, scrape);
    case SHAPE_GAUGE:
        return (double)(mix(series, 3) % shape->amount + noise % (shape->amount / 4 + 1));
    case SHAPE_GAUGE_CENTS: /* A wave of 240 scrapes. */
        whole = shape->amount * (phase < 120 ? phase : 240 - phase) / 120;
        whole += noise % (shape->amount / 10 + 3);
        return (double)whole / 100.0;
    case SHAPE_GAUGE_PAGES:
        whole = mix(series, 5) % shape->amount + shape->amount / 2;
        whole += noise % (shape->amount / 50 + 1);
        return 4096.0 * (double)whole;
    case SHAPE_CONSTANT:
        break;
    }
    return (double)shape->amount;
}

static void values(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape,
                   uint32_t count, double *out)
{
    const struct tide_fleet *fleet = target->fleet;
    const uint8_t shape = fleet->shapes[k];
    const uint64_t series = mix(mix(fleet->seed + target->generation, target->index), shape);

    for (uint32_t i = 0; i < count; i++)
        out[i] = shape_value(target, &shapes[shape], fleet->scrapes_before + scrape + i, series);
}

static int64_t timestamp_ms(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    (void)k;
    return tide_fleet_time_ms(target->fleet, target->index, scrape);
}

static bool share_timestamps(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    (void)target;
    (void)k;
    (void)other;
    return true;
}

const struct fleet_kind tide__built_in_fleet = {
    .target_count = target_count,
    .plan = plan,
    .mean_interval_ms = mean_interval_ms,
    .target_init = target_init,
    .labels = labels,
    .metric = metric,
    .print_selector = print_selector,
    .selects = selects,
    .is_marker = is_marker,
    .print_markers = print_markers,
    .timestamp_ms = timestamp_ms,
    .share_timestamps = share_timestamps,
    .values = values,
};
