/* Lists of the queries of a tenant, and canceling one. In a cluster, each querier knows only its
 * own queries, so it also sends the request to the others. */
#include "querier_private.h"

#include "tide/base/text.h"
#include "tide/http/identity.h"

/* What a querier answers if a user wants to cancel the query of another. */
#define NOT_OWN "false"

static bool is_cancel(const char *about)
{
    return strcmp(about, "cancel") == 0 || strcmp(about, "cancel_own") == 0;
}

static void cancel(struct tide_querier *querier, struct tide_http_server *server,
                   const struct tide_querier_list_request *request, struct tide_json *json)
{
    const bool only_own = strcmp(request->about, "cancel_own") == 0;
    struct tide_slice user = request->item;
    const struct tide_slice id = tide_slice_split(&user, '\n');

    switch (tide__active_cancel(querier, server, request, id, only_own ? &user : NULL)) {
    case TIDE__CANCEL_DONE:
        tide_json_string(json, id);
        break;
    case TIDE__CANCEL_NOT_OWN:
        tide_json_raw(json, TIDE_SLICE(NOT_OWN));
        break;
    case TIDE__CANCEL_NOT_FOUND:
        break;
    }
}

void tide_querier_list(struct tide_querier *querier, struct tide_http_server *server,
                       const struct tide_querier_list_request *list_request, struct tide_buf *out)
{
    struct tide_json json = tide_json(out);

    tide_json_array_begin(&json);
    if (strcmp(list_request->about, "active_queries") == 0)
        tide__active_write(querier, server, list_request->tenant, &json);
    else if (strcmp(list_request->about, "top_queries") == 0)
        tide__top_queries_write(querier, list_request->tenant, &json);
    else if (is_cancel(list_request->about))
        cancel(querier, server, list_request, &json);
    tide_json_array_end(&json);
}

/* ---- Responses ---- */

/* Writes the items of an array. */
static void write_items(struct tide_json *json, struct tide_slice array)
{
    if (array.len > 2 && array.ptr[0] == '[' && array.ptr[array.len - 1] == ']')
        tide_json_raw(json, (struct tide_slice){array.ptr + 1, array.len - 2});
}

static void write_warnings(struct tide_json *json, const struct tide_querier_lists *lists)
{
    bool is_cut = false;

    for (size_t i = 0; i < lists->array_count; i++)
        is_cut = is_cut || tide__list_is_full(lists->arrays[i].len);
    if (lists->failure == NULL && lists->silent_count == 0 && !is_cut)
        return;
    tide_json_field_array(json, "warnings");
    if (is_cut)
        tide_json_str(json, "a process has more queries than its list has room for");
    for (size_t i = 0; i <= lists->silent_count; i++) {
        const bool last = i == lists->silent_count;
        struct tide_buf text = {0};

        if (!last)
            tide_buf_printf(&text, "%s did not respond, so its queries are missing",
                            lists->silent[i]);
        else if (lists->failure != NULL)
            tide_buf_printf(&text, "only this process has responded: %s", lists->failure);
        if (text.len > 0)
            tide_json_string(json, tide_buf_view(&text));
        tide_buf_deinit(&text);
    }
    tide_json_array_end(json);
}

/* Returns the array of the querier that has the query, or an empty slice. */
static struct tide_slice cancel_answer(const struct tide_querier_lists *lists)
{
    for (size_t i = 0; i < lists->array_count; i++)
        if (lists->arrays[i].len > 2)
            return lists->arrays[i];
    return TIDE_SLICE("");
}

void tide_querier_lists_respond(struct tide_http_exchange *x,
                                const struct tide_querier_lists *lists)
{
    const bool cancels = is_cancel(lists->about);
    struct tide_slice item = lists->item;
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);

    if (cancels && tide_slice_eq(cancel_answer(lists), TIDE_SLICE("[" NOT_OWN "]"))) {
        tide__respond_error(x, TIDE_ERR_FORBIDDEN,
                            "canceling the query of another user requires the right \"admin\"");
        return;
    }
    if (cancels && cancel_answer(lists).len == 0) {
        const bool knows = lists->failure == NULL && lists->silent_count == 0;

        tide__respond_error(x, knows ? TIDE_ERR_NOT_FOUND : TIDE_ERR_UNAVAILABLE,
                            knows ? "this tenant has no running or queued query with this id"
                                  : "the query was not found, and some processes did not respond");
        return;
    }
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    if (cancels) {
        tide_json_field_object(&json, "data");
        tide_json_field_string(&json, "id", tide_slice_split(&item, '\n'));
        tide_json_object_end(&json);
    } else {
        tide_json_field_array(&json, "data");
        for (size_t i = 0; i < lists->array_count; i++)
            write_items(&json, lists->arrays[i]);
        tide_json_array_end(&json);
        write_warnings(&json, lists);
    }
    tide_json_object_end(&json);
    if (tide_buf_ok(&body) == TIDE_OK) {
        tide__response_count(true);
        tide_http_respond(x, 200, "application/json", &body);
    } else {
        tide_buf_deinit(&body);
        tide__respond_error(x, TIDE_ERR_NO_MEMORY, "");
    }
}

/* Finds the tenant of a list. It stays empty if an administrator asks for all tenants. Errors with
 * diag: TIDE_ERR_FORBIDDEN, and those of an invalid tenant. */
static enum tide_err list_tenant(const struct tide_querier *querier, struct tide_http_exchange *x,
                                 struct tide_querier_list_request *request, struct tide_diag *diag)
{
    const struct tide_identity *identity = tide_http_identity(x);
    struct tide_slice all;

    if (request->item.len > 0 || !tide_http_param(x, "all_tenants", &all) ||
        !tide_slice_eq(all, TIDE_SLICE("true")))
        return querier->options.tenant(x, &request->tenant, diag);
    if (!tide_http_has_right(x, TIDE_RIGHT_ADMIN) ||
        (identity != NULL && !tide_identity_has_all_tenants(identity)))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "all_tenants requires the right \"admin\" for all tenants");
    return TIDE_OK;
}

static void response(struct tide_querier *querier, struct tide_http_exchange *x, const char *about,
                     struct tide_slice item)
{
    const struct tide_querier_peers *others = querier->options.others;
    struct tide_querier_list_request list_request = {
        .about = about, .item = item, .may_wait = true};
    struct tide_buf own = {0};
    struct tide_diag diag = {{0}};
    struct tide_slice array;
    enum tide_err err = list_tenant(querier, x, &list_request, &diag);

    if (err == TIDE_OK) {
        tide_querier_list(querier, tide_http_server_of(x), &list_request, &own);
        err = tide_buf_ok(&own);
    }
    array = tide_buf_view(&own);
    if (err != TIDE_OK)
        tide__respond_error(x, err, diag.text);
    /* If the query was canceled here, no request to the other queriers is needed. */
    else if (others != NULL && (item.len == 0 || array.len == 2))
        others->response(others->context, x, &list_request, &own);
    else
        tide_querier_lists_respond(
            x, &(struct tide_querier_lists){
                   .about = about, .item = item, .arrays = &array, .array_count = 1});
    tide_buf_deinit(&own);
}

void tide__handle_active_queries(void *querier, struct tide_http_exchange *x)
{
    response(querier, x, "active_queries", (struct tide_slice){NULL, 0});
}

void tide__handle_top_queries(void *querier, struct tide_http_exchange *x)
{
    response(querier, x, "top_queries", (struct tide_slice){NULL, 0});
}

void tide__handle_cancel(void *querier, struct tide_http_exchange *x)
{
    const struct tide_identity *identity = tide_http_identity(x);
    struct tide_buf item = {0};

    if (identity == NULL || tide_identity_has_right(identity, TIDE_RIGHT_ADMIN)) {
        response(querier, x, "cancel", tide_http_path_arg(x));
        return;
    }
    tide_buf_slice(&item, tide_http_path_arg(x));
    tide_buf_byte(&item, '\n');
    tide_buf_slice(&item, tide_http_user(x));
    if (tide_buf_ok(&item) == TIDE_OK)
        response(querier, x, "cancel_own", tide_buf_view(&item));
    else
        tide__respond_error(x, TIDE_ERR_NO_MEMORY, "");
    tide_buf_deinit(&item);
}
