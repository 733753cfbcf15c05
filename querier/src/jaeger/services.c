/* The endpoints for services, operations and dependencies, in both of Jaeger's APIs. */
#include "jaeger_private.h"

#include "tide/base/clock.h"

#define DEPENDENCIES_LOOKBACK_MS (INT64_C(24) * 3600000)
/* The operations of a restricted user come from spans instead of indexes, so only from recent ones.
 */
#define RESTRICTED_LOOKBACK_MS (INT64_C(24) * 3600000)

static enum tide_err find_operations(struct call *call, struct tide_slice service,
                                     struct tide_traces_result **out)
{
    struct traces_request request = {
        .kind = TIDE__TRACES_OPERATIONS, .params.end_ns = INT64_MAX, .name = service};

    if (tide__call_is_restricted(call))
        request.params.start_ns = (tide_clock_wall_ms() - RESTRICTED_LOOKBACK_MS) * TIDE_NS_PER_MS;
    return tide__traces_run(call, &request, out);
}

/* Responds with the names of the operations of a service, or with those of all services. */
static enum tide_err list_names(struct call *call, struct tide_slice service)
{
    struct tide_traces_result *result = NULL;
    struct tide_slice last = {NULL, 0};
    struct response response;
    enum tide_err err = find_operations(call, service, &result);

    if (err != TIDE_OK)
        return err;
    tide__jaeger_list_begin(&response, call, "services");
    for (size_t i = 0; i < result->operation_count; i++) {
        const struct tide_span_operation *operation = &result->operations[i];
        const struct tide_slice name = service.len > 0 ? operation->name : operation->service;

        if (i == 0 || !tide_slice_eq(name, last))
            tide_json_string(&response.json, name);
        last = name;
        tide__response_flush(&response);
    }
    return tide__jaeger_list_end(&response, result);
}

enum tide_err tide__jaeger_services(struct call *call)
{
    return list_names(call, TIDE_SLICE(""));
}

enum tide_err tide__jaeger_service_operations(struct call *call)
{
    return list_names(call, tide_http_path_arg(call->x));
}

enum tide_err tide__jaeger_operations(struct call *call)
{
    const struct tide_slice service = tide__param_text(call, "service");
    const struct tide_slice wanted = tide__param_text(call, tide__jaeger_v3_name(call, "spanKind"));
    struct tide_traces_result *result = NULL;
    struct response response;
    uint8_t kind = 0;
    enum tide_err err = wanted.len > 0 ? tide__jaeger_kind(call, wanted, &kind) : TIDE_OK;

    if (err == TIDE_OK && service.len == 0)
        return tide__param_invalid(call, "service", "the name of a service");
    if (err == TIDE_OK)
        err = find_operations(call, service, &result);
    if (err != TIDE_OK)
        return err;
    tide__jaeger_list_begin(&response, call, "operations");
    for (size_t i = 0; i < result->operation_count; i++) {
        const struct tide_span_operation *operation = &result->operations[i];

        if (wanted.len > 0 && operation->kind != kind)
            continue;
        tide_json_object_begin(&response.json);
        tide_json_field_string(&response.json, "name", operation->name);
        tide_json_field_str(&response.json, "spanKind", tide__span_kind_name(operation->kind));
        tide_json_object_end(&response.json);
        tide__response_flush(&response);
    }
    return tide__jaeger_list_end(&response, result);
}

enum tide_err tide__jaeger_dependencies(struct call *call)
{
    const bool is_v3 = tide__jaeger_is_v3(call->x);
    const struct tide_slice service = tide__param_text(call, "service");
    struct traces_request request = {.kind = TIDE__TRACES_DEPENDENCIES};
    struct tide_traces_params *params = &request.params;
    struct tide_traces_result *result = NULL;
    struct response response;
    struct tide_json *json = &response.json;
    enum tide_err err = is_v3 ? tide__jaeger_v3_range(call, "startTime", "endTime",
                                                      &params->start_ns, &params->end_ns)
                              : tide__jaeger_lookback(call, DEPENDENCIES_LOOKBACK_MS,
                                                      &params->start_ns, &params->end_ns);

    params->end_ns++; /* The engine's end is exclusive. */
    if (err == TIDE_OK)
        err = tide__traces_run(call, &request, &result);
    if (err != TIDE_OK)
        return err;
    tide__jaeger_list_begin(&response, call, "dependencies");
    for (size_t i = 0; i < result->dependency_count; i++) {
        const struct tide_traces_dependency *edge = &result->dependencies[i];

        if (service.len > 0 && !tide_slice_eq(edge->parent, service) &&
            !tide_slice_eq(edge->child, service))
            continue;
        tide_json_object_begin(json);
        tide_json_field_string(json, "parent", edge->parent);
        tide_json_field_string(json, "child", edge->child);
        if (is_v3)
            tide__json_field_int64(json, "callCount", (int64_t)edge->call_count);
        else
            tide_json_field_u64(json, "callCount", edge->call_count);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    return tide__jaeger_list_end(&response, result);
}
