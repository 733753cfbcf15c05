/* The endpoints for the names and the values of tags. */
#include "tempo_private.h"

#define LIMIT 5000u
#define INCOMPLETE                                                                                 \
    "the list is incomplete: it has more entries than the limit, or some of over 2048 bytes"
#define ALL_SCOPES ((1u << TIDE_TRACES_TAG_SCOPES) - 1)
#define INTRINSICS (1u << TIDE_TRACES_TAGS_INTRINSIC)

static enum tide_err run(struct call *call, struct traces_request *request,
                         struct tide_traces_result **out)
{
    enum tide_err err = tide__tempo_params(call, &request->params);

    if (err == TIDE_OK)
        err = tide__tempo_count(call, "limit", &request->limit);
    if (request->limit == 0)
        request->limit = LIMIT;
    return err == TIDE_OK ? tide__traces_run(call, request, out) : err;
}

/* Responds with the texts of all tags, sorted and each once. Frees the result. */
static enum tide_err respond_texts(struct call *call, const char *key,
                                   struct tide_traces_result *result)
{
    struct list list = {.call = call, .item_bytes = sizeof(struct tide_slice)};
    const struct tide_slice *texts;
    struct response response;

    for (size_t i = 0; i < result->tag_count; i++) {
        if (!tide__list_add(&list, &result->tags[i].text)) {
            tide__list_deinit(&list);
            tide_traces_result_free(result);
            return list.err;
        }
    }
    texts = tide__list_sort_texts(&list);
    tide__tempo_response_begin(&response, call, result, INCOMPLETE);
    tide_json_field_array(&response.json, key);
    for (size_t i = 0; i < list.count; i++) {
        tide_json_string(&response.json, texts[i]);
        tide__response_flush(&response);
    }
    tide_json_array_end(&response.json);
    tide__list_deinit(&list);
    return tide__tempo_response_end(&response, result);
}

/* ---- Names ---- */

/* Reads the scope. If the request has none, *scopes stays unchanged. */
static enum tide_err read_scopes(struct call *call, unsigned *scopes)
{
    const struct tide_slice name = tide__param_text(call, "scope");

    if (name.len == 0 || tide_slice_eq(name, TIDE_SLICE("none")) ||
        tide_slice_eq(name, TIDE_SLICE("all")))
        return TIDE_OK;
    for (enum tide_traces_tag_scope scope = 0; scope < TIDE_TRACES_TAG_SCOPES; scope++) {
        if (tide_slice_eq(name, tide_slice_str(tide_traces_tag_scope_name(scope)))) {
            *scopes = 1u << scope;
            return TIDE_OK;
        }
    }
    return tide__param_invalid(call, "scope",
                               "resource, span, event, link, instrumentation or intrinsic");
}

static enum tide_err find_names(struct call *call, unsigned scopes, struct tide_traces_result **out)
{
    struct traces_request request = {.kind = TIDE__TRACES_TAG_NAMES, .scopes = scopes};
    enum tide_err err = read_scopes(call, &request.scopes);

    return err == TIDE_OK ? run(call, &request, out) : err;
}

enum tide_err tide__tempo_tags(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = find_names(call, ALL_SCOPES & ~INTRINSICS, &result);

    return err == TIDE_OK ? respond_texts(call, "tagNames", result) : err;
}

enum tide_err tide__tempo_tags_v2(struct call *call)
{
    struct tide_traces_result *result = NULL;
    struct response response;
    struct tide_json *json = &response.json;
    enum tide_err err = find_names(call, ALL_SCOPES, &result);

    if (err != TIDE_OK)
        return err;
    tide__tempo_response_begin(&response, call, result, INCOMPLETE);
    tide_json_field_array(json, "scopes");
    for (size_t i = 0; i < result->tag_count;) {
        const enum tide_traces_tag_scope scope = result->tags[i].scope;

        tide_json_object_begin(json);
        tide_json_field_str(json, "name", tide_traces_tag_scope_name(scope));
        tide_json_field_array(json, "tags");
        for (; i < result->tag_count && result->tags[i].scope == scope; i++) {
            tide_json_string(json, result->tags[i].text);
            tide__response_flush(&response);
        }
        tide_json_array_end(json);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    return tide__tempo_response_end(&response, result);
}

/* ---- Values ---- */

static enum tide_err find_values(struct call *call, struct tide_traces_result **out)
{
    const struct tide_slice suffix = TIDE_SLICE("/values");
    struct traces_request request = {.kind = TIDE__TRACES_TAG_VALUES,
                                     .name = tide_http_path_arg(call->x)};

    if (!tide_slice_ends(request.name, suffix)) {
        tide_diag_set(&call->diag, "not found: the path must end in tag/NAME/values");
        return TIDE_ERR_NOT_FOUND;
    }
    request.name.len -= suffix.len;
    return run(call, &request, out);
}

enum tide_err tide__tempo_values(struct call *call)
{
    struct tide_traces_result *result = NULL;
    enum tide_err err = find_values(call, &result);

    return err == TIDE_OK ? respond_texts(call, "tagValues", result) : err;
}

enum tide_err tide__tempo_values_v2(struct call *call)
{
    struct tide_traces_result *result = NULL;
    struct response response;
    struct tide_json *json = &response.json;
    enum tide_err err = find_values(call, &result);

    if (err != TIDE_OK)
        return err;
    tide__tempo_response_begin(&response, call, result, INCOMPLETE);
    tide_json_field_array(json, "tagValues");
    for (size_t i = 0; i < result->tag_count; i++) {
        tide_json_object_begin(json);
        tide_json_field_str(json, "type", result->tags[i].type);
        tide_json_field_string(json, "value", result->tags[i].text);
        tide_json_object_end(json);
        tide__response_flush(&response);
    }
    tide_json_array_end(json);
    return tide__tempo_response_end(&response, result);
}
