#include "tide/loadgen/fleet.h"

#include "replay_private.h"
#include "tide/base/text.h"
#include "tide/loadgen/recording.h"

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

/* The labels that all series of an instance have, sorted by name. Series of a recording have
 * `replica`, too: it distinguishes the instances, because a recorded `instance` or `pod` is
 * kept. */
static const char *const target_labels[] = {"cluster",   "env", "instance", "job",
                                            "namespace", "pod", "replica",  "service"};
#define TARGET_LABEL_COUNT (sizeof(target_labels) / sizeof(target_labels[0]))

/* ---- The fleet ---- */

_Static_assert(SHAPE_COUNT <= TIDE_FLEET_SHAPES_MAX, "an instance has more kinds of series");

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

void tide_fleet_record(struct tide_fleet *fleet, const struct tide_recording *recording)
{
    fleet->recording = recording;
    fleet->shape_count = (uint32_t)tide_recording_series_count(recording);
}

uint32_t tide_fleet_target_count(const struct tide_fleet *fleet)
{
    if (fleet->replay != NULL)
        return tide__replay_target_count(fleet);
    return (fleet->series_count + fleet->shape_count - 1) / fleet->shape_count;
}

uint32_t tide_fleet_series_of(const struct tide_fleet *fleet, uint32_t target)
{
    uint32_t left = fleet->series_count - target * fleet->shape_count;

    if (fleet->replay != NULL)
        return tide__replay_series_of(fleet, target);
    return left < fleet->shape_count ? left : fleet->shape_count;
}

uint32_t tide_fleet_example(const struct tide_fleet *fleet, uint32_t job, uint64_t choice)
{
    const uint32_t complete = fleet->series_count / fleet->shape_count;

    if (fleet->replay != NULL)
        return tide__replay_example(fleet, job, choice);
    return complete == 0 ? 0 : (uint32_t)(choice % complete);
}

uint32_t tide_fleet_locate(const struct tide_fleet *fleet, uint32_t i,
                           struct tide_fleet_target *out)
{
    struct tide_fleet up_to = *fleet;

    up_to.series_count = i + 1;
    tide_fleet_target_init(fleet, tide_fleet_target_count(&up_to) - 1, 0, out);
    return tide_fleet_series_of(&up_to, out->index) - 1;
}

uint32_t tide_fleet_generation(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape)
{
    double each = fleet->churn_per_hour * (double)fleet->interval_ms / 3600000.0;
    double phase = (double)(mix(fleet->seed ^ 0xc4u, target) >> 40) / (double)(1 << 24);
    const uint64_t number = (uint64_t)scrape + fleet->scrapes_before;
    const bool is_rolled_out = fleet->rollout_scrapes > 0 &&
                               number >= fleet->rollout_scrape + mix(fleet->seed ^ 0x7011, target) %
                                                                     fleet->rollout_scrapes;

    return (uint32_t)(phase + each * (double)number) + is_rolled_out;
}

void tide_fleet_target_init(const struct tide_fleet *fleet, uint32_t target, uint32_t generation,
                            struct tide_fleet_target *out)
{
    static const char *const words[] = {"checkout", "catalog",   "payment", "search",    "profile",
                                        "basket",   "mail",      "billing", "shipping",  "report",
                                        "auth",     "inventory", "pricing", "media",     "fraud",
                                        "ledger",   "notify",    "review",  "recommend", "session"};
    static const char *const parts[] = {"api", "worker", "gateway", "cache", "scheduler", "stream"};
    const uint32_t word_count = sizeof(words) / sizeof(words[0]);
    const uint32_t name_count = word_count * (sizeof(parts) / sizeof(parts[0]));
    uint32_t service = target % fleet->service_count;
    uint32_t instance = target / fleet->service_count;
    const char *word = words[service % word_count];
    uint64_t pod = mix(mix(fleet->seed, target), generation);
    uint32_t address = target + generation * 7919;
    char name[32];
    int len = snprintf(name, sizeof(name), "%s-%s", word, parts[service % name_count / word_count]);

    if (service >= name_count)
        snprintf(name + len, sizeof(name) - (size_t)len, "-%u", service / name_count + 1);
    out->fleet = fleet;
    out->index = target;
    out->service = service;
    out->generation = generation;
    snprintf(out->text[0], sizeof(out->text[0]), "bench-%llu", (unsigned long long)fleet->seed);
    snprintf(out->text[1], sizeof(out->text[1]), "%s", service % 5 == 4 ? "staging" : "production");
    snprintf(out->text[2], sizeof(out->text[2]), "10.%u.%u.%u:8080", address >> 16 & 255,
             address >> 8 & 255, address & 255);
    snprintf(out->text[3], sizeof(out->text[3]), "kubernetes-pods/%s", name);
    snprintf(out->text[4], sizeof(out->text[4]), "team-%s", word);
    snprintf(out->text[5], sizeof(out->text[5]), "%s-%08x-%u", name, (unsigned)(pod & 0xffffffffU),
             instance);
    if (fleet->replay != NULL) /* It may have no other label that changes. */
        snprintf(out->text[LABEL_REPLICA], sizeof(out->text[LABEL_REPLICA]), "%u-%u", target,
                 generation);
    else
        snprintf(out->text[LABEL_REPLICA], sizeof(out->text[LABEL_REPLICA]), "%u", target);
    snprintf(out->text[7], sizeof(out->text[7]), "%s", name);
}

/* Merges the labels of a series with those of its instance. Both are sorted. The series' own label
 * wins if both have it. */
static size_t merge_labels(const struct tide_fleet_target *target, const struct tide_label *own,
                           size_t own_count, bool recorded, struct tide_label *out)
{
    size_t count = 0;
    size_t at = 0;

    for (size_t i = 0; i < TARGET_LABEL_COUNT; i++) {
        struct tide_slice name = tide_slice_str(target_labels[i]);
        int order = 1;

        if (i == LABEL_REPLICA && !recorded)
            continue;
        while (at < own_count && (order = tide_slice_cmp(own[at].name, name)) < 0)
            out[count++] = own[at++];
        if (at == own_count || order != 0)
            out[count++] = (struct tide_label){name, tide_slice_str(target->text[i])};
    }
    while (at < own_count)
        out[count++] = own[at++];
    return count;
}

size_t tide_fleet_labels(const struct tide_fleet_target *target, uint32_t k,
                         struct tide_label pairs[TIDE_FLEET_LABELS_MAX])
{
    struct tide_label own[1 + sizeof(shapes[0].labels) / sizeof(shapes[0].labels[0]) / 2];
    const struct shape *shape;
    size_t count = 0;

    if (target->fleet->replay != NULL)
        return tide__replay_labels(target, k, pairs);
    if (target->fleet->recording != NULL) {
        struct tide_labels labels = tide_recording_labels(target->fleet->recording, k);

        return merge_labels(target, labels.pairs, labels.count, true, pairs);
    }
    shape = &shapes[target->fleet->shapes[k]];
    own[count++] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), tide_slice_str(shape->name)};
    for (const char *const *pair = shape->labels; count < sizeof(own) / sizeof(own[0]) && *pair;
         pair += 2)
        own[count++] = (struct tide_label){tide_slice_str(pair[0]), tide_slice_str(pair[1])};
    return merge_labels(target, own, count, false, pairs);
}

struct tide_slice tide_fleet_metric(const struct tide_fleet_target *target, uint32_t k)
{
    const struct tide_fleet *fleet = target->fleet;

    if (fleet->replay != NULL)
        return tide__replay_metric(target, k);
    if (fleet->recording != NULL)
        return tide_labels_get(tide_recording_labels(fleet->recording, k),
                               TIDE_SLICE(TIDE_LABEL_METRIC));
    return tide_slice_str(shapes[fleet->shapes[k]].name);
}

void tide_fleet_print_matchers(const struct tide_fleet_target *target, struct tide_buf *out)
{
    tide_buf_printf(out, "cluster=\"%s\",", target->text[LABEL_CLUSTER]);
    if (target->fleet->replay != NULL)
        tide_buf_printf(out, "replica=~\"%u-.*\"", target->index);
    else if (target->fleet->recording != NULL)
        tide_buf_printf(out, "replica=\"%u\"", target->index);
    else
        tide_buf_printf(out, "service=\"%s\",pod=~\"%s-.*-%u\"", target->text[7], target->text[7],
                        target->index / target->fleet->service_count);
}

int64_t tide_fleet_offset_ms(const struct tide_fleet *fleet, uint32_t target)
{
    return (int64_t)(mix(fleet->seed ^ 0x5c4a9e, target) % (uint64_t)fleet->interval_ms);
}

int64_t tide_fleet_time_ms(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape)
{
    return fleet->start_ms + ((int64_t)scrape + fleet->scrapes_before) * fleet->interval_ms +
           tide_fleet_offset_ms(fleet, target);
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
    uint64_t load = mix(fleet->seed ^ 0x10ad, target->service) % 8 + 1;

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
    return (double)(mix(mix(fleet->seed ^ 0x3ed, target->service), group) % 190 + 10) / 1000.0;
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

double tide_fleet_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape_number)
{
    const struct tide_fleet *fleet = target->fleet;
    const uint32_t scrape = scrape_number + fleet->scrapes_before;

    if (fleet->replay != NULL)
        return tide__replay_value(target, k, scrape_number);
    if (fleet->recording != NULL) /* Each instance is at another place of the recording. */
        return tide_recording_value(fleet->recording, k, scrape + target->index * 7ull);
    return shape_value(target, &shapes[fleet->shapes[k]], scrape,
                       mix(mix(fleet->seed + target->generation, target->index), fleet->shapes[k]));
}
