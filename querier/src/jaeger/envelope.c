/* The envelope of the lists that Jaeger's APIs respond with. */
#include "jaeger_private.h"

void tide__jaeger_list_begin(struct response *response, struct call *call, const char *v3_key)
{
    tide__response_begin_bare(response, call);
    tide_json_field_array(&response->json, tide__jaeger_is_v3(call->x) ? v3_key : "data");
}

enum tide_err tide__jaeger_list_end(struct response *response, struct tide_traces_result *result)
{
    tide_json_array_end(&response->json);
    tide__traces_response_end(response, result);
    tide_traces_result_free(result);
    return TIDE_OK;
}
