/* Prometheus' targets API. In a cluster, the process that gets a request asks all scrapers. */
#include "status_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"
#include "tide/codec/json.h"
#include "tide/http/api.h"

#include <zstd.h>

#define ABOUT_STATUS "scrape_status"
#define BODY_BYTES_MAX ((size_t)1 << 20)
#define BIT(section) (UINT64_C(1) << TIDE__SECTION_##section)

/* ---- Between processes ---- */

static void query_write(const struct tide__status_query *query, struct tide_buf *out)
{
    tide_buf_uvarint(out, query->sections);
    tide_buf_uvarint(out, query->limit);
    tide_buf_bytes(out, query->pool);
    tide_buf_bytes(out, query->metric);
    tide_buf_bytes(out, query->match_target);
    tide_buf_bytes(out, query->labels);
}

static void respond_status(struct tide_scraper *s, const struct tide_cluster_request *request,
                           struct tide_buf *out)
{
    struct tide_reader r = tide_reader(request->item);
    struct tide__status_query query;
    struct tide_buf items = {0};
    uint8_t *room = NULL;
    size_t len = 0;

    query.sections = tide_get_uvarint(&r);
    query.limit = tide_get_uvarint(&r);
    query.pool = tide_get_bytes(&r);
    query.metric = tide_get_bytes(&r);
    query.match_target = tide_get_bytes(&r);
    query.labels = tide_get_bytes(&r);
    tide_buf_byte(out, TIDE__RESPONSE_VERSION);
    if (!r.failed && tide__status_write(s, request->tenant, &query, &items, NULL) == TIDE_OK)
        room = tide_buf_reserve(out, ZSTD_compressBound(items.len));
    if (room != NULL) /* A response may have 1 MiB, and targets are much alike. */
        len = ZSTD_compress(room, ZSTD_compressBound(items.len), items.ptr, items.len, 1);
    out->failed |= room == NULL || ZSTD_isError(len);
    out->len += out->failed ? 0 : len;
    tide_buf_deinit(&items);
}

bool tide_scraper_respond(struct tide_scraper *s, const struct tide_cluster_request *request,
                          struct tide_buf *out)
{
    if (strcmp(request->about, ABOUT_STATUS) == 0) {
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
    struct tide_buf items;
};

struct item {
    uint8_t section;
    struct tide_slice key, value;
};

static int compare_items(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct item *)a)->key, ((const struct item *)b)->key);
}

/* Writes the items of a section into the open array or object, by key and each key once. */
static void write_section(const struct call *call, enum tide__section section, uint64_t limit,
                          struct tide_json *json)
{
    struct tide_buf list = {0};
    const struct item *items;
    size_t count;

    for (struct tide_reader r = tide_reader(tide_buf_view(&call->items)); r.rest.len > 0;) {
        struct item item = {.section = tide_get_byte(&r)};

        item.key = tide_get_bytes(&r);
        item.value = tide_get_bytes(&r);
        if (!r.failed && item.section == section)
            tide_buf_add(&list, &item, sizeof(item));
    }
    items = (const void *)list.ptr;
    count = list.len / sizeof(*items);
    tide_sort(list.ptr, count, sizeof(*items), compare_items);
    for (size_t i = 0; i < count && (limit == 0 || i < limit); i++) {
        if (i > 0 && tide_slice_eq(items[i - 1].key, items[i].key))
            continue;
        if (section == TIDE__SECTION_DROPPED_COUNTS)
            tide_json_key(json, items[i].key);
        tide_json_raw(json, items[i].value);
    }
    json->out->failed |= list.failed;
    tide_buf_deinit(&list);
}

static void write_data(const struct call *call, struct tide_json *json)
{
    static const char *const names[] = {"activeTargets", "droppedTargets", "droppedTargetCounts",
                                        "scrapePools",   "data",           "steps"};
    const bool is_list = call->sections == BIT(METADATA);

    if (!is_list)
        tide_json_field_object(json, "data");
    for (enum tide__section section = 0; section < TIDE__SECTION_WARNINGS; section++) {
        const bool is_object = section == TIDE__SECTION_DROPPED_COUNTS;

        if ((call->sections >> section & 1) == 0)
            continue;
        (is_object ? tide_json_field_object : tide_json_field_array)(json, names[section]);
        write_section(call, section, call->limit, json);
        (is_object ? tide_json_object_end : tide_json_array_end)(json);
    }
    if (!is_list)
        tide_json_object_end(json);
}

static void respond(void *context, enum tide_err err, const struct tide_diag *diag,
                    const struct tide_cluster_responses *responses)
{
    struct call *call = context;
    struct tide_buf body = {0}, warnings = {0};
    struct tide_json json = tide_json(&warnings);
    struct tide_diag missing = {""};

    for (size_t i = 0; i < responses->text_count; i++) {
        const struct tide_slice text = responses->texts[i];
        const size_t before = call->items.len;

        if (text.len > 0 && text.ptr[0] == TIDE__RESPONSE_VERSION &&
            (before > TIDE__STATUS_BYTES_MAX ||
             tide_write_decompress(TIDE_ENCODING_ZSTD, tide_slice_from(text, 1),
                                   TIDE__STATUS_BYTES_MAX, &call->items, NULL) != TIDE_OK)) {
            call->items.len = before;
            tide_diag_set(
                &missing,
                "the lists of some scrapers are too large: narrow them with the parameters");
        }
    }
    if (err != TIDE_OK)
        tide_diag_set(&missing, "the targets of other scrapers are missing: %s", diag->text);
    if (responses->silent_count > 0)
        tide_diag_set(&missing,
                      "the targets of %zu scrapers, such as %s, are missing: they did not respond, "
                      "or their lists are too large",
                      responses->silent_count, responses->silent[0]);
    tide_json_array_begin(&json);
    if (missing.text[0] != '\0')
        tide_json_str(&json, missing.text);
    write_section(call, TIDE__SECTION_WARNINGS, 0, &json);
    tide_json_array_end(&json);

    json = tide_json(&body);
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    write_data(call, &json);
    if (warnings.len > strlen("[]")) {
        tide_json_key_str(&json, "warnings");
        tide_json_raw(&json, tide_buf_view(&warnings));
    }
    tide_json_object_end(&json);
    if (body.failed || warnings.failed) {
        tide_buf_deinit(&body);
        tide_http_api_respond_error(call->x, TIDE_ERR_NO_MEMORY, "");
    } else {
        tide_http_respond(call->x, 200, "application/json", &body);
    }
    tide_buf_deinit(&warnings);
    tide_buf_deinit(&call->items);
    tide_mem_free(call);
}

/* ---- Requests ---- */

static struct tide_slice param(const struct tide_http_exchange *x, const char *name)
{
    struct tide_slice value;

    return tide_http_param(x, name, &value) ? value : (struct tide_slice){0};
}

static void handle(struct tide_scraper *s, struct tide_http_exchange *x, uint64_t sections,
                   struct tide__status_query query)
{
    struct tide_cluster_request request = {.role = TIDE__SCRAPER_ROLE, .about = ABOUT_STATUS};
    struct call *call = tide_mem_new(sizeof(*call));
    struct tide_buf items = {0}, message = {0};
    struct tide_diag diag = {""};
    enum tide_err err =
        call == NULL ? TIDE_ERR_NO_MEMORY : s->options.tenant_of(x, &request.tenant, &diag);

    if (err == TIDE_OK && sections == BIT(METADATA))
        err = tide_http_api_param_limit(x, "limit", &query.limit, &diag);
    query_write(&query, &message);
    request.item = tide_buf_view(&message);
    if (err == TIDE_OK)
        err = message.failed ? TIDE_ERR_NO_MEMORY
                             : tide__status_write(s, request.tenant, &query, &items, &diag);
    if (err != TIDE_OK) {
        tide_http_api_respond_error(x, err, diag.text);
        tide_buf_deinit(&items);
        tide_mem_free(call);
    } else {
        *call = (struct call){x, sections, query.limit, items};
        if (s->options.view != NULL)
            tide_cluster_broadcast(s->options.view, &request, respond, call);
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

    handle(scraper, x, all,
           (struct tide__status_query){all & ~unwanted, .pool = param(x, "scrapePool")});
}

static void handle_metadata(void *scraper, struct tide_http_exchange *x)
{
    handle(scraper, x, BIT(METADATA),
           (struct tide__status_query){BIT(METADATA), .metric = param(x, "metric"),
                                       .match_target = param(x, "match_target")});
}

static void handle_steps(void *scraper, struct tide_http_exchange *x)
{
    handle(scraper, x, BIT(RELABEL_STEPS),
           (struct tide__status_query){BIT(RELABEL_STEPS), .pool = param(x, "scrapePool"),
                                       .labels = param(x, "labels")});
}

static void handle_pools(void *scraper, struct tide_http_exchange *x)
{
    handle(scraper, x, BIT(POOLS), (struct tide__status_query){.sections = BIT(POOLS)});
}

size_t tide_scraper_routes(struct tide_scraper *s, struct tide_http_route *routes)
{
    const struct tide_http_route all[TIDE_SCRAPER_ROUTES_MAX] = {
        {"GET", "/api/v1/targets", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_targets, s},
        {"GET", "/api/v1/targets/metadata", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_metadata, s},
        {"GET,POST", "/api/v1/targets/relabel_steps", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY,
         BODY_BYTES_MAX, handle_steps, s},
        {"GET", "/api/v1/scrape_pools", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, BODY_BYTES_MAX,
         handle_pools, s},
    };

    memcpy(routes, all, sizeof(all));
    return TIDE_SCRAPER_ROUTES_MAX;
}
