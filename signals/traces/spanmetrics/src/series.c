/* The names are those of the OpenTelemetry Collector's span metrics connector, which Jaeger reads,
 * and of Tempo's metrics-generator, which Grafana reads. */
#include "series_private.h"

struct family {
    const char *bucket, *sum, *count, *native, *counter;
    const char *service, *name; /* The names of the labels for these parts of a key. */
    bool in_ms;
    bool of_client; /* The histogram is the client's, and the counter is that of failures. */
};

#define HISTOGRAM(name) name "_bucket", name "_sum", name "_count"
#define WITH_NATIVE(name) HISTOGRAM(name), name

static const struct family families[2][2] = {
    [KEY_OPERATION] = {{WITH_NATIVE("traces_spanmetrics_latency"), "traces_spanmetrics_calls_total",
                        "service", "span_name", false, false},
                       {HISTOGRAM("traces_span_metrics_duration_milliseconds"), NULL,
                        "traces_span_metrics_calls_total", "service_name", "span_name", true,
                        false}},
    [KEY_CALL] = {{WITH_NATIVE("traces_service_graph_request_server_seconds"),
                   "traces_service_graph_request_total", "client", "server", false, false},
                  {WITH_NATIVE("traces_service_graph_request_client_seconds"),
                   "traces_service_graph_request_failed_total", "client", "server", false, true}}};

/* tide__bounds_us in seconds and in milliseconds. */
static const char *const bounds[2][TIDE__BUCKETS] = {
    {"0.001", "0.0025", "0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5",
     "10", "+Inf"},
    {"1", "2.5", "5", "10", "25", "50", "100", "250", "500", "1000", "2500", "5000", "10000",
     "+Inf"}};

static const char *const kinds[] = {"SPAN_KIND_UNSPECIFIED", "SPAN_KIND_INTERNAL",
                                    "SPAN_KIND_SERVER",      "SPAN_KIND_CLIENT",
                                    "SPAN_KIND_PRODUCER",    "SPAN_KIND_CONSUMER"};
static const char *const statuses[] = {"STATUS_CODE_UNSET", "STATUS_CODE_OK", "STATUS_CODE_ERROR"};
static const char *const connections[] = {"", "messaging_system", "virtual_node", "database"};

static double in_unit(const struct family *family, uint64_t duration_us)
{
    return (double)duration_us / (family->in_ms ? 1e3 : 1e6);
}

static void add_to(uint64_t *sum, uint64_t more)
{
    *sum = tide__add_saturating(*sum, more);
}

void tide__sums_add(struct sums *sums, const struct cell *cell)
{
    const size_t slot = cell->slot % TIDE__SLOTS, side = slot >= TIDE__SLOT_CLIENT;

    add_to(&sums->counts[slot], cell->count);
    add_to(&sums->sums_us[side], cell->sum_us);
    if (cell->slot < TIDE__SLOTS)
        return;
    add_to(&sums->native_counts[side][cell->slot / TIDE__SLOTS - 1], cell->count);
    add_to(&sums->native_sums_us[side], cell->sum_us);
}

void tide__span_series_native(const struct sums *sums, size_t family, struct native_histogram *out)
{
    const uint64_t *counts = sums->native_counts[family];
    struct tide_buckets buckets = {.spans = out->spans, .counts = out->counts};
    double count = (double)counts[0];

    for (int64_t i = 1; i < TIDE__NATIVE_BUCKETS; i++) {
        if (counts[i] == 0)
            continue;
        tide_buckets_add(&buckets, i - TIDE__NATIVE_SECOND, (double)counts[i]);
        count += (double)counts[i];
    }
    out->histogram = (struct tide_histogram){.schema = TIDE__NATIVE_SCHEMA,
                                             .zero_threshold = 0x1p-20,
                                             .zero_count = (double)counts[0],
                                             .count = count,
                                             .sum = (double)sums->native_sums_us[family] / 1e6,
                                             .positive_spans = out->spans,
                                             .positive_span_count = buckets.span_count,
                                             .positive = out->counts,
                                             .positive_count = buckets.count};
}

void tide__span_series_values(enum key_type type, const struct sums *sums, double out[TIDE__SERIES])
{
    for (size_t i = 0; i < 2; i++) {
        const struct family *family = &families[type][i];
        const uint64_t *counts = &sums->counts[family->of_client ? TIDE__SLOT_CLIENT : 0];
        double *values = &out[i * TIDE__FAMILY_SERIES], count = 0;

        for (size_t bucket = 0; bucket < TIDE__BUCKETS; bucket++)
            values[bucket] = count += (double)counts[bucket];
        values[PART_SUM] = in_unit(family, sums->sums_us[family->of_client]);
        values[PART_COUNT] = count;
        values[PART_COUNTER] = family->of_client ? (double)sums->counts[TIDE__SLOT_FAILED] : count;
    }
}

bool tide__exemplar_value(enum key_type type, size_t histogram, const struct exemplar *exemplar,
                          double *out)
{
    *out = in_unit(&families[type][histogram], exemplar->duration_us);
    return exemplar->time_ms > 0 && !families[type][histogram].of_client;
}

static void label_add(struct tide_label *pairs, size_t *count, const char *name,
                      struct tide_slice value)
{
    if (value.len > 0)
        pairs[(*count)++] = (struct tide_label){tide_slice_str(name), value};
}

/* Adds the further labels of a key. A name that occurs twice would make the whole push invalid. */
static void labels_add(struct tide_label *pairs, size_t *count, struct tide_slice packed)
{
    struct tide_reader r = tide_reader(packed);

    for (struct tide_label label; tide__label_next(&r, &label);) {
        size_t at = 0;

        while (at < *count && !tide_slice_eq(pairs[at].name, label.name))
            at++;
        if (at == *count && label.value.len > 0)
            pairs[(*count)++] = label;
    }
}

const char *tide__span_series_metric(enum key_type type, size_t series)
{
    const struct family *family = &families[type][series / TIDE__FAMILY_SERIES];
    const size_t part = series % TIDE__FAMILY_SERIES;

    return part == PART_SUM       ? family->sum
           : part == PART_COUNT   ? family->count
           : part == PART_COUNTER ? family->counter
           : part == PART_NATIVE  ? family->native
                                  : family->bucket;
}

struct tide_labels tide__span_series_labels(const struct key *key, size_t series,
                                            struct tide_label room[TIDE__SERIES_LABELS_MAX])
{
    const struct family *family = &families[key->type][series / TIDE__FAMILY_SERIES];
    const size_t part = series % TIDE__FAMILY_SERIES;
    size_t count = 0;

    label_add(room, &count, TIDE_LABEL_METRIC,
              tide_slice_str(tide__span_series_metric(key->type, series)));
    if (part < TIDE__BUCKETS)
        label_add(room, &count, "le", tide_slice_str(bounds[family->in_ms][part]));
    label_add(room, &count, family->service, key->service.name);
    label_add(room, &count, family->name, key->name);
    if (key->is_overflow)
        label_add(room, &count, "otel_metric_overflow", TIDE_SLICE("true"));
    if (key->type == KEY_CALL) {
        label_add(room, &count, "client_service_namespace", key->service.name_space);
        label_add(room, &count, "connection_type", tide_slice_str(connections[key->kind]));
    } else if (key->service.name.len + key->kind + key->status > 0) {
        label_add(room, &count, "service_namespace", key->service.name_space);
        label_add(room, &count, "span_kind", tide_slice_str(kinds[key->kind]));
        label_add(room, &count, "status_code", tide_slice_str(statuses[key->status]));
    }
    labels_add(room, &count, key->labels);
    tide_labels_sort(room, count);
    return (struct tide_labels){room, count};
}
