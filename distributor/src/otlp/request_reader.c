/* Walks through an ExportMetricsServiceRequest: resources, scopes, metrics. */
#include "reader_private.h"

#include "tide/base/compare.h"
#include "tide/base/mem.h"

/* Maximum number of bytes of a metric's name that a message quotes. */
#define QUOTE_BYTES_MAX 100
/* No data point is further from the samples of target_info before and after it. Queries look back
 * at least so far. */
#define INFO_INTERVAL_MS 60000

enum tide_err tide_otlp_reader_new(const struct tide_otlp_options *options,
                                   const struct tide_write_limits *limits,
                                   struct tide_otlp_reader **out)
{
    struct tide_otlp_reader *r = tide_mem_new(sizeof(*r));

    if (r == NULL)
        return TIDE_ERR_NO_MEMORY;
    r->options = options;
    r->limits = limits;
    r->arena = tide_arena_new(0);
    r->exemplar_arena = tide_arena_new(0);
    r->resource.arena = tide_arena_new(0);
    if (r->arena == NULL || r->exemplar_arena == NULL || r->resource.arena == NULL) {
        tide_otlp_reader_free(r);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = r;
    return TIDE_OK;
}

void tide_otlp_reader_free(struct tide_otlp_reader *r)
{
    if (r == NULL)
        return;
    tide_arena_free(r->arena);
    tide_arena_free(r->exemplar_arena);
    tide_arena_free(r->resource.arena);
    tide_mem_free(r->resource.attributes);
    tide_mem_free(r->resource.times_ms);
    tide_mem_free(r->attributes);
    tide_mem_free(r->pairs);
    tide_mem_free(r->exemplars);
    for (size_t i = 0; i < 2; i++) {
        tide_mem_free(r->native[i].buckets.spans);
        tide_mem_free(r->native[i].buckets.counts);
        tide_mem_free(r->native[i].bounds);
    }
    tide_buf_deinit(&r->text);
    tide_buf_deinit(&r->name.text);
    tide_mem_free(r->common.labels);
    tide_buf_deinit(&r->bounds.joined);
    tide_buf_deinit(&r->counts.joined);
    tide_mem_free(r);
}

/* ---- Metrics ---- */

static enum tide_err malformed(const char *why, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID, "malformed body: %s", why);
}

/* The fields after the name, unit and description of a metric. */
struct data_header {
    struct tide_slice message; /* A Gauge, Sum, … */
    uint64_t temporality;      /* 1: delta, 2: cumulative. */
    uint64_t is_monotonic;
    uint32_t point_count;
};

/* Reads what a metric says apart from its data points. */
static bool read_metric_header(struct tide_wire *m, struct metric_data *data,
                               struct data_header *header)
{
    while (m->at < m->end) {
        uint32_t tag;
        bool ok = tide_wire_tag(m, &tag);

        if (!ok)
            return false;
        switch (tag) {
        case TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES):
            ok = tide_wire_bytes(m, &data->metric.name);
            break;
        case TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES):
            ok = tide_wire_bytes(m, &data->metric.help);
            break;
        case TIDE_WIRE_TAG(3, TIDE_WIRE_BYTES):
            ok = tide_wire_bytes(m, &data->metric.unit);
            break;
        case TIDE_WIRE_TAG(GAUGE, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(SUM, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(HISTOGRAM, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(EXPONENTIAL, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(SUMMARY, TIDE_WIRE_BYTES):
            data->kind = (enum metric_kind)TIDE_WIRE_FIELD(tag);
            ok = tide_wire_bytes(m, &header->message);
            break;
        default:
            ok = tide_wire_skip(m, tag);
        }
        if (!ok)
            return false;
    }
    return true;
}

/* Reads the fields beside the data points, which may follow them, and counts the points. */
static bool read_data_header(struct tide_wire *m, struct data_header *header)
{
    while (m->at < m->end) {
        uint32_t tag;
        bool ok = tide_wire_tag(m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(m, &header->temporality);
        else if (ok && tag == TIDE_WIRE_TAG(3, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(m, &header->is_monotonic);
        else if (ok)
            ok = tide_wire_skip(m, tag);
        if (!ok)
            return false;
        header->point_count += tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES);
    }
    return true;
}

/* Decides what the metric is for Prometheus. Returns NULL, or why it is rejected. */
static const char *validate_metric(const struct data_header *header, struct metric_data *data)
{
    struct tide_otlp_metric *metric = &data->metric;

    metric->kind = data->kind == GAUGE     ? TIDE_KIND_GAUGE
                   : data->kind == SUMMARY ? TIDE_KIND_SUMMARY
                                           : TIDE_KIND_HISTOGRAM;
    metric->suffix = data->kind == GAUGE ? TIDE_OTLP_GAUGE : TIDE_OTLP_OTHER;
    if (data->kind == SUM) {
        metric->kind = header->is_monotonic != 0 ? TIDE_KIND_COUNTER : TIDE_KIND_GAUGE;
        metric->suffix = header->is_monotonic != 0 ? TIDE_OTLP_COUNTER : TIDE_OTLP_OTHER;
    }
    if (data->kind == GAUGE || data->kind == SUMMARY || header->temporality == 2)
        return NULL;
    if (header->temporality != 1)
        return "its aggregation temporality is not set";
    metric->is_delta = true;
    return NULL;
}

static enum tide_err read_points(struct tide_otlp_reader *r, const struct metric_data *data,
                                 struct tide_slice message, struct tide_diag *diag)
{
    struct tide_wire m = tide_wire_of(message);
    enum tide_err err = TIDE_OK;

    for (struct tide_slice point; err == TIDE_OK && tide_wire_next(&m, 1, &point);) {
        const char *why = NULL;

        err = tide__otlp_point(r, data, point, &why);
        if (why != NULL)
            return tide_diag_err(
                diag, TIDE_ERR_INVALID, "malformed body, in metric %.*s: %s",
                TIDE_SLICE_ARGS(tide_slice_cut_utf8(data->metric.name, QUOTE_BYTES_MAX)), why);
    }
    return m.why != NULL ? malformed(m.why, diag) : err;
}

static enum tide_err read_metric(struct tide_otlp_reader *r, struct tide_slice record,
                                 const struct tide_otlp_metric *scope, struct tide_diag *diag)
{
    struct tide_wire m = tide_wire_of(record);
    struct metric_data data = {.metric = *scope};
    struct data_header header = {0};
    const char *fault;
    uint64_t seed;
    enum tide_err err = TIDE_OK;

    if (!read_metric_header(&m, &data, &header))
        return malformed(m.why, diag);
    m = tide_wire_of(header.message);
    if (!read_data_header(&m, &header))
        return malformed(m.why, diag);
    if (header.point_count == 0)
        return TIDE_OK;
    fault = validate_metric(&header, &data);
    if (fault != NULL) {
        r->points += header.point_count;
        r->sink->refused(r->sink->context, &data.metric, header.point_count, fault);
        return TIDE_OK;
    }
    seed = scope->key.lo + 8 * (uint64_t)data.kind + header.temporality;
    /* Each field is hashed alone, because the Collector writes the data points between them. */
    seed = tide_hash64(data.metric.unit, header.is_monotonic != 0 ? ~seed : seed);
    data.metric.key = tide_hash128(data.metric.name, tide_hash64(data.metric.help, seed));
    data.metric.key.hi ^= scope->key.hi;
    if (r->sink->metric != NULL)
        err = r->sink->metric(r->sink->context, &data.metric);
    return err == TIDE_OK ? read_points(r, &data, header.message, diag) : err;
}

/* ---- Scopes and resources ---- */

/* Finds a field that may stand anywhere in a message. Returns false if the message is malformed. */
static bool find_field(struct tide_wire m, uint32_t field, struct tide_slice *out, const char **why)
{
    while (tide_wire_next(&m, field, out))
        continue;
    if (m.why != NULL)
        *why = m.why;
    return m.why == NULL;
}

static enum tide_err read_scope(struct tide_otlp_reader *r, struct tide_slice record,
                                struct tide_diag *diag)
{
    struct tide_otlp_metric scope = {.key = r->resource.key};
    struct tide_wire m = tide_wire_of(record);
    struct tide_slice own = {0};
    const char *why;
    enum tide_err err = TIDE_OK;

    if (!find_field(m, 1, &own, &why))
        return malformed(why, diag);
    r->origin = tide_hash64(own, r->resource.hash);
    if (r->options->promote_scope) {
        scope.scope = own;
        if (!find_field(m, 3, &scope.schema_url, &why))
            return malformed(why, diag);
        scope.key = tide_hash128(scope.scope, tide_hash64(scope.schema_url, r->resource.key.lo));
        scope.key.hi ^= r->resource.key.hi;
    }
    for (struct tide_slice metric; err == TIDE_OK && tide_wire_next(&m, 2, &metric);)
        err = read_metric(r, metric, &scope, diag);
    return m.why != NULL ? malformed(m.why, diag) : err;
}

/* Passes on the samples of target_info, which carries the attributes of the resource. Each data
 * point can be joined with one of them. They have the times of data points, so a wrong time costs
 * one sample and not all those up to it. */
static enum tide_err emit_target_info(struct tide_otlp_reader *r)
{
    int64_t *times_ms = r->resource.times_ms;
    const size_t count = r->resource.time_count;
    struct tide_otlp_sample sample = {
        .series = {.metric = {.suffix = TIDE_OTLP_TARGET_INFO}, .key = r->resource.key},
        .point = UINT32_MAX,
        .ts_ms = -1,
        .bits = tide_value_bits(1)};
    enum tide_err err = TIDE_OK;

    tide_sort(times_ms, count, sizeof(*times_ms), tide_compare_i64);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const bool is_covered =
            i > 0 && i + 1 < count && times_ms[i + 1] - sample.ts_ms <= INFO_INTERVAL_MS;

        if (is_covered || times_ms[i] == sample.ts_ms)
            continue;
        sample.ts_ms = times_ms[i];
        err = tide__otlp_emit(r, &sample);
    }
    return err;
}

static enum tide_err read_resource_metrics(struct tide_otlp_reader *r, struct tide_slice record,
                                           struct tide_diag *diag)
{
    struct tide_wire m = tide_wire_of(record);
    struct resource *resource = &r->resource;
    const char *why;
    enum tide_err err = TIDE_OK;

    resource->record = (struct tide_slice){0};
    resource->time_count = 0;
    resource->is_read = r->common.is_made = false;
    if (!find_field(m, 1, &resource->record, &why))
        return malformed(why, diag);
    resource->key = tide_hash128(resource->record, r->seed);
    resource->hash = tide_hash64(resource->record, 0);
    for (struct tide_slice scope; err == TIDE_OK && tide_wire_next(&m, 2, &scope);)
        err = read_scope(r, scope, diag);
    if (m.why != NULL)
        return malformed(m.why, diag);
    if (err == TIDE_OK)
        err = emit_target_info(r);
    return err == TIDE_OK && r->sink->resource_end != NULL ? r->sink->resource_end(r->sink->context)
                                                           : err;
}

enum tide_err tide_otlp_read(struct tide_otlp_reader *r, struct tide_slice body, uint64_t seed,
                             const struct tide_otlp_sink *sink, struct tide_diag *diag)
{
    struct tide_wire m = tide_wire_of(body);
    enum tide_err err = TIDE_OK;

    r->sink = sink;
    r->seed = seed;
    r->points = r->samples = 0;
    r->label_bytes = 0;
    r->name.sent = NULL;
    while (m.at < m.end && err == TIDE_OK) {
        struct tide_slice record;
        uint32_t tag;

        if (!tide_wire_tag(&m, &tag) ||
            (tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES) ? !tide_wire_bytes(&m, &record)
                                                      : !tide_wire_other(&m, tag, 1)))
            return malformed(m.why, diag);
        if (tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES))
            err = read_resource_metrics(r, record, diag);
    }
    if (err == TIDE_ERR_TOO_LARGE && r->samples >= r->limits->samples_max)
        tide_diag_set(diag, "more than %u samples in one body", r->limits->samples_max);
    return err;
}
