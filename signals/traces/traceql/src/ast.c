#include "tide/traceql/ast.h"

#define ATTRIBUTE(prefix, column)                                                                  \
    {                                                                                              \
        prefix, NULL, TIDE_TRACEQL_ANY, column                                                     \
    }

const struct tide_traceql_source_info tide_traceql_sources[TIDE_TRACEQL_SOURCES] = {
    [TIDE_TRACEQL_UNSCOPED] = ATTRIBUTE(".", TIDE_SPAN_COLUMN_ATTRIBUTES),
    [TIDE_TRACEQL_RESOURCE] = ATTRIBUTE("resource.", 0),
    [TIDE_TRACEQL_SPAN] = ATTRIBUTE("span.", TIDE_SPAN_COLUMN_ATTRIBUTES),
    [TIDE_TRACEQL_EVENT] = ATTRIBUTE("event.", TIDE_SPAN_COLUMN_EVENTS),
    [TIDE_TRACEQL_LINK] = ATTRIBUTE("link.", TIDE_SPAN_COLUMN_LINKS),
    [TIDE_TRACEQL_INSTRUMENTATION] = ATTRIBUTE("instrumentation.", 0),
    [TIDE_TRACEQL_SPAN_NAME] = {"name", "span:name", TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_SPAN_DURATION] = {"duration", "span:duration", TIDE_TRACEQL_DURATION, 0},
    [TIDE_TRACEQL_SPAN_KIND] = {"kind", "span:kind", TIDE_TRACEQL_KIND, 0},
    [TIDE_TRACEQL_SPAN_STATUS] = {"status", "span:status", TIDE_TRACEQL_STATUS, 0},
    [TIDE_TRACEQL_SPAN_STATUS_MESSAGE] = {"statusMessage", "span:statusMessage",
                                          TIDE_TRACEQL_STRING, TIDE_SPAN_COLUMN_REST},
    [TIDE_TRACEQL_SPAN_ID] = {"span:id", NULL, TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_SPAN_PARENT_ID] = {"span:parentID", NULL, TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_SPAN_CHILD_COUNT] = {"span:childCount", NULL, TIDE_TRACEQL_INT, 0},
    [TIDE_TRACEQL_NESTED_SET_LEFT] = {"nestedSetLeft", NULL, TIDE_TRACEQL_INT, 0},
    [TIDE_TRACEQL_NESTED_SET_RIGHT] = {"nestedSetRight", NULL, TIDE_TRACEQL_INT, 0},
    [TIDE_TRACEQL_NESTED_SET_PARENT] = {"nestedSetParent", NULL, TIDE_TRACEQL_INT, 0},
    [TIDE_TRACEQL_TRACE_ID] = {"trace:id", NULL, TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_TRACE_DURATION] = {"traceDuration", "trace:duration", TIDE_TRACEQL_DURATION, 0},
    [TIDE_TRACEQL_TRACE_ROOT_NAME] = {"rootName", "trace:rootName", TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_TRACE_ROOT_SERVICE] = {"rootServiceName", "trace:rootService",
                                         TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_EVENT_NAME] = {"event:name", NULL, TIDE_TRACEQL_STRING, TIDE_SPAN_COLUMN_EVENTS},
    [TIDE_TRACEQL_EVENT_TIME_SINCE_START] = {"event:timeSinceStart", NULL, TIDE_TRACEQL_DURATION,
                                             TIDE_SPAN_COLUMN_EVENTS},
    [TIDE_TRACEQL_LINK_TRACE_ID] = {"link:traceID", NULL, TIDE_TRACEQL_STRING,
                                    TIDE_SPAN_COLUMN_LINKS},
    [TIDE_TRACEQL_LINK_SPAN_ID] = {"link:spanID", NULL, TIDE_TRACEQL_STRING,
                                   TIDE_SPAN_COLUMN_LINKS},
    [TIDE_TRACEQL_INSTRUMENTATION_NAME] = {"instrumentation:name", NULL, TIDE_TRACEQL_STRING, 0},
    [TIDE_TRACEQL_INSTRUMENTATION_VERSION] = {"instrumentation:version", NULL, TIDE_TRACEQL_STRING,
                                              0},
    [TIDE_TRACEQL_SPAN_START] = {"spanStartTime", NULL, TIDE_TRACEQL_INT, 0},
};

const char *const tide_traceql_metric_names[TIDE_TRACEQL_FUNCTIONS] = {
    [TIDE_TRACEQL_COUNT] = "count_over_time",
    [TIDE_TRACEQL_MIN] = "min_over_time",
    [TIDE_TRACEQL_MAX] = "max_over_time",
    [TIDE_TRACEQL_SUM] = "sum_over_time",
    [TIDE_TRACEQL_AVG] = "avg_over_time",
    [TIDE_TRACEQL_RATE] = "rate",
    [TIDE_TRACEQL_QUANTILE] = "quantile_over_time",
    [TIDE_TRACEQL_HISTOGRAM] = "histogram_over_time",
    [TIDE_TRACEQL_COMPARE] = "compare",
};

bool tide_traceql_field_of(struct tide_slice name, struct tide_traceql_field *out)
{
    for (enum tide_traceql_source source = 0; source < TIDE_TRACEQL_SPAN_START; source++) {
        const struct tide_traceql_source_info *info = &tide_traceql_sources[source];
        const struct tide_slice own = tide_slice_str(info->name);

        if (tide_traceql_is_attribute(source)
                ? tide_slice_starts(name, own)
                : tide_slice_eq(name, own) ||
                      (info->scoped_name != NULL &&
                       tide_slice_eq(name, tide_slice_str(info->scoped_name)))) {
            *out = (struct tide_traceql_field){.source = source};
            if (tide_traceql_is_attribute(source))
                out->key = (struct tide_slice){name.ptr + own.len, name.len - own.len};
            return true;
        }
    }
    return false;
}

bool tide_traceql_is_service(const struct tide_traceql_field *field)
{
    return field->source == TIDE_TRACEQL_RESOURCE &&
           tide_slice_eq(field->key, TIDE_SLICE("service.name"));
}

static void include(struct tide_traceql_node *node, const struct tide_traceql_node *child)
{
    if (child == NULL)
        return;
    if (child->height >= node->height)
        node->height = child->height + 1;
    node->columns |= child->columns;
    node->field_columns |= child->field_columns;
}

const struct tide_traceql_node *tide_traceql_node_new(struct tide_arena *arena,
                                                      const struct tide_traceql_node *node)
{
    struct tide_traceql_node *out = tide_arena_alloc(arena, sizeof(*out));

    if (out == NULL)
        return NULL;
    *out = *node;
    out->height = 1;
    out->field_columns =
        node->op == TIDE_TRACEQL_FIELD ? tide_traceql_sources[node->field.source].column : 0;
    out->columns = out->field_columns;
    if (node->op == TIDE_TRACEQL_TAG && node->field.source != TIDE_TRACEQL_RESOURCE)
        out->columns =
            TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_EVENTS | TIDE_SPAN_COLUMN_LINKS;
    if (node->op == TIDE_TRACEQL_METRIC && node->function == TIDE_TRACEQL_COMPARE)
        out->columns = TIDE_SPAN_COLUMNS_ALL;
    for (size_t i = 0; i < node->field_count; i++)
        out->columns |= tide_traceql_sources[node->fields[i].source].column;
    include(out, node->left);
    include(out, node->right);
    return out;
}
