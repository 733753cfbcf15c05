/* Source: opentelemetry-proto 1.x. */
#include "json_messages_private.h"

#define END                                                                                        \
    {                                                                                              \
        NULL, 0, MESSAGE, false, NULL                                                              \
    }

static const struct field key_value_fields[] = {
    {"key", 1, TEXT, false, NULL}, {"value", 2, MESSAGE, false, tide__otlp_any_fields}, END};
static const struct field values_fields[] = {{"values", 1, MESSAGE, true, tide__otlp_any_fields},
                                             END};
static const struct field map_fields[] = {{"values", 1, MESSAGE, true, key_value_fields}, END};
const struct field tide__otlp_any_fields[] = {{"stringValue", 1, TEXT, false, NULL},
                                              {"boolValue", 2, BOOL, false, NULL},
                                              {"intValue", 3, INT64, false, NULL},
                                              {"doubleValue", 4, DOUBLE, false, NULL},
                                              {"arrayValue", 5, MESSAGE, false, values_fields},
                                              {"kvlistValue", 6, MESSAGE, false, map_fields},
                                              {"bytesValue", 7, BASE64, false, NULL},
                                              END};
static const struct field exemplar_fields[] = {
    {"timeUnixNano", 2, FIXED64, false, NULL},
    {"asDouble", 3, DOUBLE, false, NULL},
    {"spanId", 4, ID, false, NULL},
    {"traceId", 5, ID, false, NULL},
    {"asInt", 6, SFIXED64, false, NULL},
    {"filteredAttributes", 7, OPTIONAL, true, key_value_fields},
    END};
static const struct field number_fields[] = {{"startTimeUnixNano", 2, FIXED64, false, NULL},
                                             {"timeUnixNano", 3, FIXED64, false, NULL},
                                             {"asDouble", 4, DOUBLE, false, NULL},
                                             {"exemplars", 5, OPTIONAL, true, exemplar_fields},
                                             {"asInt", 6, SFIXED64, false, NULL},
                                             {"attributes", 7, MESSAGE, true, key_value_fields},
                                             {"flags", 8, UINT64, false, NULL},
                                             END};
static const struct field histogram_point_fields[] = {
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"bucketCounts", 6, FIXED64, true, NULL},
    {"explicitBounds", 7, DOUBLE, true, NULL},
    {"exemplars", 8, OPTIONAL, true, exemplar_fields},
    {"attributes", 9, MESSAGE, true, key_value_fields},
    {"flags", 10, UINT64, false, NULL},
    END};
static const struct field buckets_fields[] = {
    {"offset", 1, SINT32, false, NULL}, {"bucketCounts", 2, UINT64, true, NULL}, END};
static const struct field exponential_point_fields[] = {
    {"attributes", 1, MESSAGE, true, key_value_fields},
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"scale", 6, SINT32, false, NULL},
    {"zeroCount", 7, FIXED64, false, NULL},
    {"positive", 8, MESSAGE, false, buckets_fields},
    {"negative", 9, MESSAGE, false, buckets_fields},
    {"flags", 10, UINT64, false, NULL},
    {"exemplars", 11, OPTIONAL, true, exemplar_fields},
    {"zeroThreshold", 14, DOUBLE, false, NULL},
    END};
static const struct field quantile_fields[] = {
    {"quantile", 1, DOUBLE, false, NULL}, {"value", 2, DOUBLE, false, NULL}, END};
static const struct field summary_point_fields[] = {
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"quantileValues", 6, MESSAGE, true, quantile_fields},
    {"attributes", 7, MESSAGE, true, key_value_fields},
    {"flags", 8, UINT64, false, NULL},
    END};
static const struct field gauge_fields[] = {{"dataPoints", 1, POINT, true, number_fields}, END};
static const struct field sum_fields[] = {{"dataPoints", 1, POINT, true, number_fields},
                                          {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
                                          {"isMonotonic", 3, BOOL, false, NULL},
                                          END};
static const struct field histogram_fields[] = {
    {"dataPoints", 1, POINT, true, histogram_point_fields},
    {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
    END};
static const struct field exponential_fields[] = {
    {"dataPoints", 1, POINT, true, exponential_point_fields},
    {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
    END};
static const struct field summary_fields[] = {{"dataPoints", 1, POINT, true, summary_point_fields},
                                              END};
static const struct field metric_fields[] = {
    {"name", 1, TEXT, false, NULL},
    {"description", 2, TEXT, false, NULL},
    {"unit", 3, TEXT, false, NULL},
    {"gauge", 5, MESSAGE, false, gauge_fields},
    {"sum", 7, MESSAGE, false, sum_fields},
    {"histogram", 9, MESSAGE, false, histogram_fields},
    {"exponentialHistogram", 10, MESSAGE, false, exponential_fields},
    {"summary", 11, MESSAGE, false, summary_fields},
    END};
static const struct field scope_fields[] = {{"name", 1, TEXT, false, NULL},
                                            {"version", 2, TEXT, false, NULL},
                                            {"attributes", 3, OPTIONAL, true, key_value_fields},
                                            END};
static const struct field scope_metrics_fields[] = {{"scope", 1, MESSAGE, false, scope_fields},
                                                    {"metrics", 2, MESSAGE, true, metric_fields},
                                                    {"schemaUrl", 3, TEXT, false, NULL},
                                                    END};
static const struct field resource_fields[] = {{"attributes", 1, OPTIONAL, true, key_value_fields},
                                               END};
static const struct field resource_metrics_fields[] = {
    {"resource", 1, MESSAGE, false, resource_fields},
    {"scopeMetrics", 2, MESSAGE, true, scope_metrics_fields},
    {"schemaUrl", 3, TEXT, false, NULL},
    END};
const struct field tide__otlp_metrics_fields[] = {
    {"resourceMetrics", 1, MESSAGE, true, resource_metrics_fields}, END};

static const struct field log_record_fields[] = {
    {"timeUnixNano", 1, FIXED64, false, NULL},
    {"severityNumber", 2, SEVERITY, false, NULL},
    {"severityText", 3, TEXT, false, NULL},
    {"body", 5, MESSAGE, false, tide__otlp_any_fields},
    {"attributes", 6, MESSAGE, true, key_value_fields},
    {"droppedAttributesCount", 7, UINT64, false, NULL},
    {"flags", 8, UINT64, false, NULL}, /* A fixed32, but its reader takes any integer. */
    {"traceId", 9, ID, false, NULL},
    {"spanId", 10, ID, false, NULL},
    {"observedTimeUnixNano", 11, FIXED64, false, NULL},
    {"eventName", 12, TEXT, false, NULL},
    END};
static const struct field scope_logs_fields[] = {{"scope", 1, MESSAGE, false, scope_fields},
                                                 {"logRecords", 2, POINT, true, log_record_fields},
                                                 END};
static const struct field resource_logs_fields[] = {
    {"resource", 1, MESSAGE, false, resource_fields},
    {"scopeLogs", 2, MESSAGE, true, scope_logs_fields},
    END};
const struct field tide__otlp_logs_fields[] = {
    {"resourceLogs", 1, MESSAGE, true, resource_logs_fields}, END};

/* The readers of spans take flags, which are fixed32, as any integer. */
static const struct field event_fields[] = {{"timeUnixNano", 1, FIXED64, false, NULL},
                                            {"name", 2, TEXT, false, NULL},
                                            {"attributes", 3, MESSAGE, true, key_value_fields},
                                            {"droppedAttributesCount", 4, UINT64, false, NULL},
                                            END};
static const struct field link_fields[] = {{"traceId", 1, ID, false, NULL},
                                           {"spanId", 2, ID, false, NULL},
                                           {"traceState", 3, TEXT, false, NULL},
                                           {"attributes", 4, MESSAGE, true, key_value_fields},
                                           {"droppedAttributesCount", 5, UINT64, false, NULL},
                                           {"flags", 6, UINT64, false, NULL},
                                           END};
static const struct field status_fields[] = {
    {"message", 2, TEXT, false, NULL}, {"code", 3, STATUS_CODE, false, NULL}, END};
static const struct field span_fields[] = {{"traceId", 1, ID, false, NULL},
                                           {"spanId", 2, ID, false, NULL},
                                           {"traceState", 3, TEXT, false, NULL},
                                           {"parentSpanId", 4, ID, false, NULL},
                                           {"name", 5, TEXT, false, NULL},
                                           {"kind", 6, SPAN_KIND, false, NULL},
                                           {"startTimeUnixNano", 7, FIXED64, false, NULL},
                                           {"endTimeUnixNano", 8, FIXED64, false, NULL},
                                           {"attributes", 9, MESSAGE, true, key_value_fields},
                                           {"droppedAttributesCount", 10, UINT64, false, NULL},
                                           {"events", 11, MESSAGE, true, event_fields},
                                           {"droppedEventsCount", 12, UINT64, false, NULL},
                                           {"links", 13, MESSAGE, true, link_fields},
                                           {"droppedLinksCount", 14, UINT64, false, NULL},
                                           {"status", 15, MESSAGE, false, status_fields},
                                           {"flags", 16, UINT64, false, NULL},
                                           END};
static_assert(sizeof(span_fields) == (FIELDS_MAX + 1) * sizeof(struct field),
              "this is the message with the most fields");
/* Spans are stored with all of their scope and resource, so nothing in these is optional. */
static const struct field span_scope_fields[] = {{"name", 1, TEXT, false, NULL},
                                                 {"version", 2, TEXT, false, NULL},
                                                 {"attributes", 3, MESSAGE, true, key_value_fields},
                                                 {"droppedAttributesCount", 4, UINT64, false, NULL},
                                                 END};
static const struct field span_resource_fields[] = {
    {"attributes", 1, MESSAGE, true, key_value_fields},
    {"droppedAttributesCount", 2, UINT64, false, NULL},
    END};
static const struct field scope_spans_fields[] = {{"scope", 1, MESSAGE, false, span_scope_fields},
                                                  {"spans", 2, POINT, true, span_fields},
                                                  {"schemaUrl", 3, TEXT, false, NULL},
                                                  END};
static const struct field resource_spans_fields[] = {
    {"resource", 1, MESSAGE, false, span_resource_fields},
    {"scopeSpans", 2, MESSAGE, true, scope_spans_fields},
    {"schemaUrl", 3, TEXT, false, NULL},
    END};
const struct field tide__otlp_traces_fields[] = {
    {"resourceSpans", 1, MESSAGE, true, resource_spans_fields}, END};
