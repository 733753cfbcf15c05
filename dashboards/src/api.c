/* The HTTP API of dashboards: docs/reference/dashboards.md. A dashboard of the directory hides an
 * uploaded one with the same uid. */
#include "dashboards_private.h"

#include "tide/base/number.h"
#include "tide/codec/json.h"
#include "tide/http/api.h"
#include "tide/tenant/tenant.h"

struct request {
    const struct tide_dashboards *dashboards;
    struct tide_http_exchange *x;
    struct tide_slice tenant;
    struct tide_diag diag;
    struct tide_buf body;
    struct tide_json json; /* Writes to body. */
};

/* Reads the tenant, and begins the envelope of the response. */
static enum tide_err request_begin(struct request *r, void *context, struct tide_http_exchange *x)
{
    *r = (struct request){.dashboards = context, .x = x, .tenant = tide_http_tenant(x)};
    r->json = tide_json(&r->body);
    tide_json_object_begin(&r->json);
    tide_json_field_str(&r->json, "status", "success");
    return tide_tenant_check("X-Scope-OrgID", r->tenant, &r->diag);
}

/* Responds with the body, or with the error. */
static void request_end(struct request *r, enum tide_err err)
{
    const char *content_type = "application/json";

    if (err == TIDE_OK) {
        tide_json_object_end(&r->json);
        err = tide_buf_ok(&r->body);
    }
    if (err == TIDE_ERR_NOT_FOUND)
        tide_diag_set(&r->diag, "the tenant has no dashboard with this uid");
    if (err != TIDE_OK) {
        tide_buf_deinit(&r->body);
        tide_http_api_error_body(tide_err_http_status(err),
                                 r->diag.text[0] != '\0' ? r->diag.text : tide_err_text(err),
                                 &r->body, &content_type);
    }
    tide_http_add_header(r->x, "X-Content-Type-Options", "nosniff");
    tide_http_respond(r->x, err == TIDE_OK ? 200 : tide_err_http_status(err), content_type,
                      &r->body);
}

/* Returns the result of a read of stale_kv, or TIDE_ERR_UNAVAILABLE if no leader has confirmed it.
 */
static enum tide_err confirmed(const struct request *r, enum tide_err err)
{
    return (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND) && r->diag.text[0] != '\0'
               ? TIDE_ERR_UNAVAILABLE
               : err;
}

static enum tide_err visit_files(const struct request *r,
                                 const struct tide__dashboard_visitor *visitor)
{
    const struct tide_dashboards *d = r->dashboards;

    if (d->directory == NULL || !tide_slice_eq(r->tenant, tide_slice_str(d->directory_tenant)))
        return TIDE_OK;
    return tide__dashboard_directory_visit(d->directory, visitor);
}

static void write_identity(struct tide_json *json, struct tide_slice uid, uint64_t version)
{
    tide_json_field_string(json, "uid", uid);
    tide_json_field_str(json, "source", version == 0 ? "file" : "api");
    tide_json_field_u64(json, "version", version);
}

/* ---- Lists ---- */

struct listing {
    struct tide_json *json;
    struct tide_json warnings; /* An open array. */
    struct tide_buf uids;      /* Those that are listed, each as tide_buf_bytes() writes it. */
};

/* Returns whether the uid was not listed before. */
static bool add_uid(struct listing *listing, struct tide_slice uid)
{
    struct tide_reader listed = tide_reader(tide_buf_view(&listing->uids));

    while (!listing->uids.failed && listed.rest.len > 0)
        if (tide_slice_eq(tide_get_bytes(&listed), uid))
            return false;
    tide_buf_bytes(&listing->uids, uid);
    return true;
}

static void list_summary(void *context, const struct tide__dashboard_summary *summary)
{
    struct listing *listing = context;
    struct tide_json *json = listing->json;

    if (!add_uid(listing, summary->uid)) {
        struct tide_diag warning = {""};

        tide_diag_set(&warning, "\"%.*s\" is hidden by a file with the same uid, %.*s",
                      TIDE_SLICE_ARGS(summary->title), TIDE_SLICE_ARGS(summary->uid));
        tide_json_str(&listing->warnings, warning.text);
        return;
    }
    tide_json_object_begin(json);
    write_identity(json, summary->uid, summary->version);
    tide_json_field_string(json, "title", summary->title);
    tide_json_field_array(json, "tags");
    for (size_t i = 0; i < summary->tag_count; i++)
        tide_json_string(json, summary->tags[i]);
    tide_json_array_end(json);
    tide_json_object_end(json);
}

static bool list_file(void *context, const struct tide__dashboard *dashboard)
{
    list_summary(context, &dashboard->summary);
    return true;
}

static void list_warning(void *context, const char *reason)
{
    tide_json_str(&((struct listing *)context)->warnings, reason);
}

static void handle_list(void *context, struct tide_http_exchange *x)
{
    struct request r;
    struct tide_buf warnings = {0};
    struct listing listing = {.json = &r.json, .warnings = tide_json(&warnings)};
    const struct tide__dashboard_visitor visitor = {list_file, list_warning, &listing};
    enum tide_err err = request_begin(&r, context, x);

    tide_json_array_begin(&listing.warnings);
    tide_json_field_array(&r.json, "data");
    if (err == TIDE_OK)
        err = visit_files(&r, &visitor);
    if (err == TIDE_OK)
        err = confirmed(&r, tide__dashboard_store_list(r.dashboards->stale_kv, r.tenant,
                                                       list_summary, &listing, &r.diag));
    tide_json_array_end(&r.json);
    tide_json_array_end(&listing.warnings);
    tide_json_key_str(&r.json, "warnings");
    tide_json_raw(&r.json, tide_buf_view(&warnings));
    if (warnings.failed || listing.uids.failed)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&warnings);
    tide_buf_deinit(&listing.uids);
    request_end(&r, err);
}

/* ---- One dashboard ---- */

struct search {
    struct tide_slice uid;
    struct tide_buf *json; /* Receives the dashboard. May be NULL. */
    bool is_found;
};

static bool match_file(void *context, const struct tide__dashboard *dashboard)
{
    struct search *search = context;

    search->is_found = tide_slice_eq(dashboard->summary.uid, search->uid);
    if (search->is_found && search->json != NULL)
        tide__dashboard_write(dashboard, search->json);
    return !search->is_found;
}

static enum tide_err find_file(const struct request *r, struct search *search)
{
    return visit_files(r, &(struct tide__dashboard_visitor){match_file, NULL, search});
}

/* Errors with diag: TIDE_ERR_EXISTS, a file has this uid. */
static enum tide_err check_no_file(struct request *r, struct tide_slice uid)
{
    struct search search = {.uid = uid};
    const enum tide_err err = find_file(r, &search);

    if (err == TIDE_OK && search.is_found)
        return tide_diag_err(
            &r->diag, TIDE_ERR_EXISTS,
            "the dashboard %.*s is a file in dashboards.directory: change it there",
            TIDE_SLICE_ARGS(uid));
    return err;
}

static void handle_get(void *context, struct tide_http_exchange *x)
{
    struct request r;
    struct tide_buf json = {0};
    struct search search = {.uid = tide_http_path_arg(x), .json = &json};
    uint64_t version = 0;
    enum tide_err err = request_begin(&r, context, x);

    if (err == TIDE_OK)
        err = find_file(&r, &search);
    if (err == TIDE_OK && !search.is_found)
        err = confirmed(&r, tide__dashboard_store_get(r.dashboards->stale_kv, r.tenant, search.uid,
                                                      &json, &version, &r.diag));
    if (err == TIDE_OK)
        err = tide_buf_ok(&json);
    if (err == TIDE_OK) {
        tide_json_field_object(&r.json, "data");
        write_identity(&r.json, search.uid, version);
        tide_json_key_str(&r.json, "dashboard");
        tide_json_raw(&r.json, tide_buf_view(&json));
        tide_json_object_end(&r.json);
    }
    tide_buf_deinit(&json);
    request_end(&r, err);
}

static enum tide_err read_version(struct request *r, uint64_t *out)
{
    struct tide_slice text;
    int64_t version;

    if (!tide_http_param(r->x, "version", &text))
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &version) || version < 0)
        return tide_diag_err(&r->diag, TIDE_ERR_INVALID, "\"version\" is not a version number");
    *out = (uint64_t)version;
    return TIDE_OK;
}

static enum tide_err upload(struct request *r, struct tide_json_reader *reader)
{
    struct tide__dashboard dashboard;
    uint64_t expected = TIDE__DASHBOARD_ANY_VERSION, version = 0;
    enum tide_err err = read_version(r, &expected);

    if (err == TIDE_OK)
        err = tide__dashboard_parse(reader, tide_http_body(r->x), &dashboard, &r->diag);
    if (err == TIDE_OK)
        err = check_no_file(r, dashboard.summary.uid);
    if (err == TIDE_OK)
        err = tide__dashboard_store_put(r->dashboards->kv, r->tenant, &dashboard, expected,
                                        &version, &r->diag);
    if (err != TIDE_OK)
        return err;
    tide_json_field_object(&r->json, "data");
    write_identity(&r->json, dashboard.summary.uid, version);
    tide_json_object_end(&r->json);
    return TIDE_OK;
}

static void handle_upload(void *context, struct tide_http_exchange *x)
{
    struct request r;
    struct tide_json_reader *reader = tide_json_reader_new();
    enum tide_err err = request_begin(&r, context, x);

    if (err == TIDE_OK)
        err = reader == NULL ? TIDE_ERR_NO_MEMORY : upload(&r, reader);
    tide_json_reader_free(reader);
    request_end(&r, err);
}

static void handle_delete(void *context, struct tide_http_exchange *x)
{
    const struct tide_slice uid = tide_http_path_arg(x);
    struct request r;
    enum tide_err err = request_begin(&r, context, x);

    if (err == TIDE_OK)
        err = tide__dashboard_store_remove(r.dashboards->kv, r.tenant, uid, &r.diag);
    if (err == TIDE_ERR_NOT_FOUND && check_no_file(&r, uid) == TIDE_ERR_EXISTS)
        err = TIDE_ERR_EXISTS;
    request_end(&r, err);
}

void tide_dashboards_routes(struct tide_dashboards *dashboards, struct tide_http_routes *routes)
{
    /* Changes do not use the pool for queries, so that pages of other sites cannot make them. */
    const struct tide_http_route table[] = {
        {"GET", "/api/v1/dashboards", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, handle_list,
         dashboards, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/dashboards/*", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, handle_get,
         dashboards, TIDE_HTTP_SHARED},
        {"POST", "/api/v1/dashboards", TIDE_HTTP_DASHBOARDS, TIDE_HTTP_POOL_WRITE,
         TIDE_DASHBOARD_BYTES_MAX, handle_upload, dashboards, TIDE_HTTP_REFUSES},
        {"DELETE", "/api/v1/dashboards/*", TIDE_HTTP_DASHBOARDS, TIDE_HTTP_POOL_WRITE, 0,
         handle_delete, dashboards, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, table);
}
