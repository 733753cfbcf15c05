/* Prometheus' targets API. In a cluster, the process that gets a request asks all scrapers. */
#include "status_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"
#include "tide/http/api.h"
#include "tide/http/label_policy.h"

#define BODY_BYTES_MAX ((size_t)1 << 20)
#define BIT(section) (UINT64_C(1) << SCRAPER__SECTION__##section)

/* ---- Between processes ---- */

static void respond_status(struct tide_scraper *s, const struct tide_cluster_request *broadcast,
                           struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Scraper__StatusRequest *request =
        arena == NULL ? NULL : tide__status_request_read(broadcast->item, arena);
    struct tide_buf status = {0};

    if (request != NULL &&
        tide__status_write(s, broadcast->tenant, request, &status, NULL) == TIDE_OK)
        tide__status_response_write(tide_buf_view(&status), out);
    else
        out->failed = true;
    tide_buf_deinit(&status);
    tide_arena_free(arena);
}

bool tide_scraper_respond(struct tide_scraper *s, const struct tide_cluster_request *request,
                          struct tide_buf *out)
{
    if (strcmp(request->about, TIDE__ABOUT_STATUS) == 0) {
        respond_status(s, request, out);
        return true;
    }
    if (strcmp(request->about, TIDE__ABOUT_CLAIMS) != 0)
        return false;
    pthread_mutex_lock(&s->lock);
    tide__claims_write_locked(s, out);
    pthread_mutex_unlock(&s->lock);
    return true;
}

/* ---- Responses ---- */

struct call {
    struct tide_http_exchange *x;
    uint64_t sections; /* Those of the response, also if they were not asked for. */
    uint64_t limit;
    struct tide_buf status; /* Encoded. It has the items of all scrapers that have responded. */
};

static int compare_items(const void *a, const void *b)
{
    const Scraper__Item *const *x = a, *const *y = b;

    return tide_slice_cmp(tide_proto_slice((*x)->key), tide_proto_slice((*y)->key));
}

/* Writes the items of a section into the open array or object, each key once. The items are sorted
 * by key. */
static void write_section(const Scraper__Status *status, Scraper__Section section, uint64_t limit,
                          struct tide_json *json)
{
    const Scraper__Item *previous = NULL;
    uint64_t count = 0;

    for (size_t i = 0; i < status->n_items && (limit == 0 || count < limit); i++) {
        const Scraper__Item *item = status->items[i];

        if (item->section != section || (previous != NULL && compare_items(&previous, &item) == 0))
            continue;
        if (section == SCRAPER__SECTION__DROPPED_COUNTS)
            tide_json_key(json, tide_proto_slice(item->key));
        tide_json_raw(json, tide_proto_slice(item->json));
        previous = item;
        count++;
    }
}

static void write_data(const struct call *call, const Scraper__Status *status,
                       struct tide_json *json)
{
    static const char *const names[] = {"activeTargets", "droppedTargets", "droppedTargetCounts",
                                        "scrapePools",   "data",           "steps"};
    const bool is_list = call->sections == BIT(METADATA);

    if (!is_list)
        tide_json_field_object(json, "data");
    for (Scraper__Section section = 0; section < SCRAPER__SECTION__WARNINGS; section++) {
        const bool is_object = section == SCRAPER__SECTION__DROPPED_COUNTS;

        if ((call->sections >> section & 1) == 0)
            continue;
        (is_object ? tide_json_field_object : tide_json_field_array)(json, names[section]);
        write_section(status, section, call->limit, json);
        (is_object ? tide_json_object_end : tide_json_array_end)(json);
    }
    if (!is_list)
        tide_json_object_end(json);
}

/* Writes the body of the response. `missing` says whose items it lacks, or is empty. */
static void write_body(const struct call *call, const Scraper__Status *status, const char *missing,
                       struct tide_buf *body)
{
    struct tide_buf warnings = {0};
    struct tide_json json = tide_json(&warnings);

    tide_json_array_begin(&json);
    if (missing[0] != '\0')
        tide_json_str(&json, missing);
    write_section(status, SCRAPER__SECTION__WARNINGS, 0, &json);
    tide_json_array_end(&json);

    json = tide_json(body);
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    write_data(call, status, &json);
    if (warnings.len > strlen("[]")) {
        tide_json_key_str(&json, "warnings");
        tide_json_raw(&json, tide_buf_view(&warnings));
    }
    tide_json_object_end(&json);
    body->failed |= warnings.failed;
    tide_buf_deinit(&warnings);
}

/* Adds the items of the other scrapers to those of the call, and says which are missing. */
static void add_responses(struct call *call, const struct tide_cluster_responses *responses,
                          struct tide_diag *missing)
{
    for (size_t i = 0; i < responses->text_count; i++)
        if (call->status.len > TIDE__STATUS_BYTES_MAX ||
            tide__status_response_read(responses->texts[i], &call->status) != TIDE_OK)
            tide_diag_set(
                missing,
                "the lists of some scrapers are too large: narrow them with the parameters");
    if (responses->silent_count > 0)
        tide_diag_set(missing,
                      "the targets of %zu scrapers, such as %s, are missing: they did not respond, "
                      "or their lists are too large",
                      responses->silent_count, responses->silent[0]);
}

static void respond(void *context, enum tide_err err, const struct tide_diag *diag,
                    const struct tide_cluster_responses *responses)
{
    struct call *call = context;
    struct tide_buf body = {0};
    struct tide_diag missing = {""};
    struct tide_arena *arena;
    Scraper__Status *status;

    if (err == TIDE_OK)
        add_responses(call, responses, &missing);
    else
        tide_diag_set(&missing, "the targets of other scrapers are missing: %s", diag->text);
    status = tide_proto_read_new(&scraper__status__descriptor, tide_buf_view(&call->status), &arena,
                                 &err);
    tide_buf_deinit(&call->status);
    if (status != NULL) {
        tide_sort(status->items, status->n_items, sizeof(Scraper__Item *), compare_items);
        write_body(call, status, missing.text, &body);
        err = tide_buf_ok(&body);
    }
    if (err == TIDE_OK) {
        tide_http_respond(call->x, 200, "application/json", &body);
    } else {
        tide_buf_deinit(&body);
        tide_http_api_respond_error(call->x, err, "");
    }
    tide_arena_free(arena);
    tide_mem_free(call);
}

/* ---- Requests ---- */

static struct tide_slice param(const struct tide_http_exchange *x, const char *name)
{
    struct tide_slice value;

    return tide_http_param(x, name, &value) ? value : (struct tide_slice){0};
}

static ProtobufCBinaryData param_bytes(const struct tide_http_exchange *x, const char *name)
{
    return tide_proto_bytes(param(x, name));
}

static void handle(struct tide_scraper *s, struct tide_http_exchange *x, uint64_t sections,
                   Scraper__StatusRequest *request)
{
    struct tide_cluster_request broadcast = {.role = TIDE__SCRAPER_ROLE,
                                             .about = TIDE__ABOUT_STATUS};
    struct call *call = tide_mem_new(sizeof(*call));
    struct tide_buf status = {0}, message = {0};
    struct tide_diag diag = {""};
    enum tide_err err =
        call == NULL ? TIDE_ERR_NO_MEMORY : s->options.tenant_of(x, &broadcast.tenant, &diag);

    broadcast.tenant = tide_http_restrict(x, broadcast.tenant);
    if (err == TIDE_OK && sections == BIT(METADATA))
        err = tide_http_api_param_limit(x, "limit", &request->limit, &diag);
    tide__status_request_write(request, &message);
    broadcast.item = tide_buf_view(&message);
    if (err == TIDE_OK)
        err = message.failed ? TIDE_ERR_NO_MEMORY
                             : tide__status_write(s, broadcast.tenant, request, &status, &diag);
    if (err != TIDE_OK) {
        tide_http_api_respond_error(x, err, diag.text);
        tide_buf_deinit(&status);
        tide_mem_free(call);
    } else {
        *call = (struct call){x, sections, request->limit, status};
        if (s->options.view != NULL)
            tide_cluster_broadcast(s->options.view, &broadcast, respond, call);
        else
            respond(call, TIDE_OK, &diag, &(struct tide_cluster_responses){0});
    }
    tide_buf_deinit(&message);
}

static void handle_targets(void *scraper, struct tide_http_exchange *x)
{
    const uint64_t all = BIT(ACTIVE) | BIT(DROPPED) | BIT(DROPPED_COUNTS);
    const struct tide_slice state = param(x, "state");
    const uint64_t unwanted = tide_equal_fold_str(state, "active")    ? BIT(DROPPED)
                              : tide_equal_fold_str(state, "dropped") ? BIT(ACTIVE)
                                                                      : 0;
    Scraper__StatusRequest request = SCRAPER__STATUS_REQUEST__INIT;

    request.sections = all & ~unwanted;
    request.pool = param_bytes(x, "scrapePool");
    handle(scraper, x, all, &request);
}

static void handle_metadata(void *scraper, struct tide_http_exchange *x)
{
    Scraper__StatusRequest request = SCRAPER__STATUS_REQUEST__INIT;

    request.sections = BIT(METADATA);
    request.metric = param_bytes(x, "metric");
    request.match_target = param_bytes(x, "match_target");
    handle(scraper, x, request.sections, &request);
}

static void handle_steps(void *scraper, struct tide_http_exchange *x)
{
    Scraper__StatusRequest request = SCRAPER__STATUS_REQUEST__INIT;

    request.sections = BIT(RELABEL_STEPS);
    request.pool = param_bytes(x, "scrapePool");
    request.labels = param_bytes(x, "labels");
    handle(scraper, x, request.sections, &request);
}

static void handle_pools(void *scraper, struct tide_http_exchange *x)
{
    Scraper__StatusRequest request = SCRAPER__STATUS_REQUEST__INIT;

    request.sections = BIT(POOLS);
    handle(scraper, x, request.sections, &request);
}

void tide_scraper_routes(struct tide_scraper *s, struct tide_http_routes *routes)
{
    const struct tide_http_route all[] = {
        {"GET", "/api/v1/targets", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_targets, s, TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/targets/metadata", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_metadata, s, TIDE_HTTP_REFUSES},
        {"GET,POST", "/api/v1/targets/relabel_steps", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         BODY_BYTES_MAX, handle_steps, s, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/scrape_pools", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_pools, s, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, all);
}
