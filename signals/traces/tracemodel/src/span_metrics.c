#include "tide/tracemodel/span_metrics.h"

#include <ctype.h>

struct tide_span_metrics_settings
tide_span_metrics_settings_of(const struct tide_tenant_limits *limits, struct tide_slice dimensions,
                              uint32_t shard_count)
{
    return (struct tide_span_metrics_settings){
        .interval_ms = (uint32_t)limits->span_metrics_interval_ms,
        .label_sets_max = limits->span_metrics_label_sets_max,
        .spans_remembered = limits->span_metrics_spans_remembered / shard_count,
        .service_label_sets_max = limits->span_metrics_service_label_sets_max,
        .extrapolates = limits->span_metrics_extrapolates,
        .dimensions = dimensions};
}

static bool is_taken(const struct tide_span_dimensions *earlier, const char *label)
{
    /* The label job tells the series of a Collector from those of Tidemark. */
    static const char *const reserved[] = {
        "service",     "service_name", "service_namespace",    "span_name", "span_kind",
        "status_code", "le",           "otel_metric_overflow", "job"};

    for (size_t i = 0; i < sizeof(reserved) / sizeof(reserved[0]); i++)
        if (strcmp(label, reserved[i]) == 0)
            return true;
    for (size_t i = 0; i < earlier->count; i++)
        if (strcmp(label, earlier->labels[i]) == 0)
            return true;
    return false;
}

bool tide_span_dimensions_read(struct tide_slice packed, struct tide_span_dimensions *out,
                               struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(packed);

    for (out->count = 0; r.rest.len > 0; out->count++) {
        const struct tide_slice key = tide_get_bytes(&r);
        char *label;

        if (out->count == TIDE_SPAN_DIMENSIONS_MAX || key.len == 0 ||
            key.len > TIDE_SPAN_DIMENSION_BYTES_MAX || !isalpha(key.ptr[0])) {
            tide_diag_set(diag,
                          "\"%.*s\": expected at most %u attributes, which begin with a letter and "
                          "have at most %u bytes",
                          TIDE_SLICE_ARGS(key), TIDE_SPAN_DIMENSIONS_MAX,
                          TIDE_SPAN_DIMENSION_BYTES_MAX);
            return false;
        }
        out->keys[out->count] = key;
        label = out->labels[out->count];
        for (size_t i = 0; i < key.len; i++)
            label[i] = (char)(isalnum(key.ptr[i]) ? key.ptr[i] : '_');
        label[key.len] = '\0';
        if (is_taken(out, label)) {
            tide_diag_set(diag, "\"%.*s\": the label %s is already in use", TIDE_SLICE_ARGS(key),
                          label);
            return false;
        }
    }
    return true;
}
