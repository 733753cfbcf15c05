/* The route that lists the objects. In a cluster, the process that gets a request asks all scrapers
 * about their jobs, and all rulers about their rules. */
#include "controller_private.h"

#include "tide/base/mem.h"
#include "tide/http/api.h"
#include "tide/tenant/tenant.h"

#include <stdatomic.h>

#define BODY_BYTES_MAX 65536u

static const struct {
    const char *role, *about;
} broadcasts[TIDE__PURPOSES] = {
    [TIDE__JOBS] = {"scraper", "operator_jobs"}, [TIDE__RULES] = {"ruler", "operator_rules"}};

/* Appends the status of a controller, if there is one and the tenants may see it. */
static void write_status(struct tide_operator *op, enum tide__purpose purpose,
                         struct tide_slice tenants, struct tide_buf *out)
{
    struct tide__controller *c = op->controllers[purpose];
    bool is_visible = false;

    for (struct tide_slice tenant; tide_tenant_next(&tenants, &tenant);)
        is_visible |= tide_slice_eq(tenant, op->options.tenant);
    if (c == NULL || !is_visible)
        return;
    pthread_mutex_lock(&c->lock);
    tide_buf_slice(out, tide_buf_view(&c->status));
    pthread_mutex_unlock(&c->lock);
}

bool tide_operator_respond(struct tide_operator *op, const struct tide_cluster_request *request,
                           struct tide_buf *out)
{
    for (enum tide__purpose purpose = 0; purpose < TIDE__PURPOSES; purpose++)
        if (strcmp(request->about, broadcasts[purpose].about) == 0) {
            write_status(op, purpose, request->tenant, out);
            return true;
        }
    return false;
}

/* ---- Requests ---- */

/* What one broadcast has brought. The two may end on different threads at the same time. */
struct part {
    struct call *call;
    struct tide_buf statuses; /* Each as tide_buf_bytes() writes it. */
    struct tide_diag missing; /* Says whose status it lacks. */
};

struct call {
    struct tide_http_exchange *x;
    atomic_uint unfinished; /* Parts. */
    struct part parts[TIDE__PURPOSES];
};

static void respond(struct call *call)
{
    struct tide_buf statuses = {0}, body = {0};
    struct tide_json json = tide_json(&body);
    struct tide_diag missing = {""};
    enum tide_err err;

    for (size_t i = 0; i < TIDE__PURPOSES; i++) {
        struct part *part = &call->parts[i];

        tide_buf_slice(&statuses, tide_buf_view(&part->statuses));
        statuses.failed |= part->statuses.failed;
        tide_diag_set(&missing, "%s", part->missing.text);
        tide_buf_deinit(&part->statuses);
    }
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    err = tide_buf_ok(&statuses);
    if (err == TIDE_OK)
        err = tide__status_merge(tide_buf_view(&statuses), missing.text, &json);
    tide_json_object_end(&json);
    if (err == TIDE_OK && !body.failed) {
        tide_http_respond(call->x, 200, "application/json", &body);
    } else {
        tide_buf_deinit(&body);
        tide_http_api_respond_error(call->x, TIDE_ERR_NO_MEMORY, "");
    }
    tide_buf_deinit(&statuses);
    tide_mem_free(call);
}

static void on_responses(void *context, enum tide_err err, const struct tide_diag *diag,
                         const struct tide_cluster_responses *responses)
{
    struct part *part = context;

    if (err != TIDE_OK) {
        tide_diag_set(&part->missing, "the objects of other processes are missing: %s", diag->text);
    } else {
        for (size_t i = 0; i < responses->text_count; i++)
            tide_buf_bytes(&part->statuses, responses->texts[i]);
        if (responses->silent_count > 0)
            tide_diag_set(&part->missing, "%zu processes, such as %s, did not respond",
                          responses->silent_count, responses->silent[0]);
    }
    /* acq_rel: the part that ends last sees what the other one has written. */
    if (atomic_fetch_sub_explicit(&part->call->unfinished, 1, memory_order_acq_rel) == 1)
        respond(part->call);
}

/* Fills a part with the own status, and with those of other processes when they have responded. */
static void gather(struct tide_operator *op, enum tide__purpose purpose, struct tide_slice tenants,
                   struct part *part)
{
    const struct tide_cluster_request request = {
        .role = broadcasts[purpose].role, .about = broadcasts[purpose].about, .tenant = tenants};
    struct tide_buf own = {0};

    write_status(op, purpose, tenants, &own);
    tide_buf_bytes(&part->statuses, tide_buf_view(&own));
    part->statuses.failed |= own.failed;
    tide_buf_deinit(&own);
    if (op->options.view != NULL)
        tide_cluster_broadcast(op->options.view, &request, on_responses, part);
    else
        on_responses(part, TIDE_OK, NULL, &(struct tide_cluster_responses){0});
}

static void handle_objects(void *context, struct tide_http_exchange *x)
{
    struct tide_operator *op = context;
    struct call *call = tide_mem_new(sizeof(*call));
    struct tide_slice tenants = {0};
    struct tide_diag diag = {""};
    const enum tide_err err =
        call == NULL ? TIDE_ERR_NO_MEMORY : op->options.tenant_of(x, &tenants, &diag);

    if (err != TIDE_OK) {
        tide_http_api_respond_error(x, err, diag.text);
        tide_mem_free(call);
        return;
    }
    call->x = x;
    atomic_init(&call->unfinished, TIDE__PURPOSES);
    call->parts[TIDE__JOBS].call = call;
    call->parts[TIDE__RULES].call = call;
    gather(op, TIDE__JOBS, tenants, &call->parts[TIDE__JOBS]);
    gather(op, TIDE__RULES, tenants, &call->parts[TIDE__RULES]);
}

void tide_operator_routes(struct tide_operator *op, struct tide_http_routes *routes)
{
    const struct tide_http_route table[] = {
        {"GET", "/api/v1/operator/objects", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_objects, op, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, table);
}
