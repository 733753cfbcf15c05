/* The names are those of the OpenTelemetry Collector's span metrics connector, which Jaeger reads,
 * and of Tempo's metrics-generator, which Grafana reads. */
#include "series_private.h"

enum part { PART_SUM = TIDE__BUCKETS, PART_COUNT, PART_COUNTER };

struct family {
    const char *bucket, *sum, *count, *counter;
    const char *service, *name; /* The names of the labels for these parts of a key. */
    bool in_ms;
    bool of_client; /* The histogram is the client's, and the counter is that of failures. */
};

#define HISTOGRAM(name) name "_bucket", name "_sum", name "_count"

static const struct family families[2][2] = {
    [KEY_OPERATION] = {{HISTOGRAM("traces_spanmetrics_latency"), "traces_spanmetrics_calls_total",
                        "service", "span_name", false, false},
                       {HISTOGRAM("traces_span_metrics_duration_milliseconds"),
                        "traces_span_metrics_calls_total", "service_name", "span_name", true,
                        false}},
    [KEY_CALL] = {{HISTOGRAM("traces_service_graph_request_server_seconds"),
                   "traces_service_graph_request_total", "client", "server", false, false},
                  {HISTOGRAM("traces_service_graph_request_client_seconds"),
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
static const char *const connections[] = {"", "messaging_system", "virtual_node"};

static double in_unit(const struct family *family, uint64_t duration_us)
{
    return (double)duration_us / (family->in_ms ? 1e3 : 1e6);
}

void tide__sums_add(struct sums *sums, const struct cell *cell)
{
    uint64_t *sum_us = &sums->sums_us[cell->slot >= TIDE__SLOT_CLIENT];

    sums->counts[cell->slot] = tide__add_saturating(sums->counts[cell->slot], cell->count);
    *sum_us = tide__add_saturating(*sum_us, cell->sum_us);
}

void tide__span_series_values(enum key_type type, const struct sums *sums, double out[TIDE__SERIES])
{
    for (size_t i = 0; i < 2; i++) {
        const struct family *family = &families[type][i];
        const uint64_t *counts = &sums->counts[family->of_client ? TIDE__SLOT_CLIENT : 0];
        double *values = &out[i * TIDE__HISTOGRAM_SERIES], count = 0;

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

struct tide_labels tide__span_series_labels(const struct key *key, size_t series,
                                            struct tide_label room[TIDE__SERIES_LABELS_MAX])
{
    const struct family *family = &families[key->type][series / TIDE__HISTOGRAM_SERIES];
    const size_t part = series % TIDE__HISTOGRAM_SERIES;
    const char *metric = part == PART_SUM       ? family->sum
                         : part == PART_COUNT   ? family->count
                         : part == PART_COUNTER ? family->counter
                                                : family->bucket;
    size_t count = 0;

    label_add(room, &count, TIDE_LABEL_METRIC, tide_slice_str(metric));
    if (part < TIDE__BUCKETS)
        label_add(room, &count, "le", tide_slice_str(bounds[family->in_ms][part]));
    label_add(room, &count, family->service, key->service);
    label_add(room, &count, family->name, key->name);
    if (key->service.len == 0) {
        label_add(room, &count, "otel_metric_overflow", TIDE_SLICE("true"));
    } else if (key->type == KEY_CALL) {
        label_add(room, &count, "connection_type", tide_slice_str(connections[key->kind]));
    } else {
        label_add(room, &count, "span_kind", tide_slice_str(kinds[key->kind]));
        label_add(room, &count, "status_code", tide_slice_str(statuses[key->status]));
    }
    tide_labels_sort(room, count);
    return (struct tide_labels){room, count};
}
