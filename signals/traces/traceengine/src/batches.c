/* Finds out whether a query can take batches of spans, and what it needs of them. */
#include "job_private.h"

bool tide__batch_add_field(const struct tide_traceql_field *field, unsigned *parts)
{
    switch (field->source) {
    case TIDE_TRACEQL_UNSCOPED:
    case TIDE_TRACEQL_RESOURCE:
        *parts |= tide_slice_eq(field->key, TIDE_SLICE("service.name")) ? TIDE_BATCH_SERVICE
                                                                        : TIDE_BATCH_RESOURCE;
        return true;
    case TIDE_TRACEQL_SPAN_NAME:
    case TIDE_TRACEQL_SPAN_KIND:
    case TIDE_TRACEQL_SPAN_STATUS:
    case TIDE_TRACEQL_INSTRUMENTATION:
    case TIDE_TRACEQL_INSTRUMENTATION_NAME:
    case TIDE_TRACEQL_INSTRUMENTATION_VERSION:
        *parts |= TIDE_BATCH_OPERATION;
        return true;
    default:
        return tide_traceql_sources[field->source].column != 0;
    }
}

bool tide__batch_add_expression(const struct tide_traceql_node *node, unsigned *parts)
{
    return node == NULL ||
           ((node->op != TIDE_TRACEQL_FIELD || tide__batch_add_field(&node->field, parts)) &&
            tide__batch_add_expression(node->left, parts) &&
            tide__batch_add_expression(node->right, parts));
}
