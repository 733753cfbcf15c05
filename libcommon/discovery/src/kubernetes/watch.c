/* Lists a resource in pages, and then watches it.
 *
 * A list gives all objects as of one resourceVersion. A watch from that version is a long response
 * with a line for each later change, which has a version again. The server ends a watch after a
 * while, and the next one continues from the last version that was seen, so no change is missed.
 * Bookmarks are events that only advance the version. If the server no longer has the changes since
 * our version, it responds with 410. Then, and after any error, the refresh returns, and the next
 * one begins with a list. Objects that were deleted in between are missing from that list, and the
 * sweep after it removes them.
 *
 * Source: Kubernetes documentation, "API Concepts", "Efficient detection of changes". */
#include "kubernetes_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"

#define ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"
#define PAGE_OBJECTS 250
/* The server ends each watch after this time. One that lasts longer has lost its connection. */
#define WATCH_S 60
#define WATCH_TIMEOUT_MS ((WATCH_S + 15) * INT64_C(1000))
/* For a proxy that ends each watch at once. */
#define WATCH_PAUSE_MS 200
#define NAMESPACE_BYTES_MAX 256u

struct watch {
    struct tide__provider *p;
    struct tide_http_client_config http;
    struct tide_json_reader *reader;
    struct tide_buf url;
    size_t base_len;         /* The part of url that is the same for all requests. */
    struct tide_buf version; /* The last resourceVersion that was seen. */
    struct tide_buf body;    /* A page, or the beginning of an event. */
};

static enum tide_err write_base_url(struct watch *w, struct tide_diag *diag)
{
    const struct tide__provider_spec *spec = &w->p->spec;
    const struct tide__resource *resource = tide__resource_of(spec->type);
    const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
    struct tide_slice namespace = spec->namespace;
    enum tide_err err = TIDE_OK;

    tide_buf_slice(&w->url, spec->location);
    if (spec->location.len == 0) {
        if (host == NULL || port == NULL)
            return tide_diag_err(
                diag, TIDE_ERR_UNAVAILABLE,
                "this process does not run in Kubernetes: set api_server in kubernetes_sd_configs");
        tide_buf_printf(&w->url, strchr(host, ':') != NULL ? "https://[%s]:%s" : "https://%s:%s",
                        host, port);
        w->http.credentials.path = TIDE_SLICE(ACCOUNT "token");
        w->http.tls.ca.path = TIDE_SLICE(ACCOUNT "ca.crt");
    }
    if (spec->own_namespace) {
        err = tide_file_read(ACCOUNT "namespace", NAMESPACE_BYTES_MAX, &w->body, diag);
        namespace = tide_buf_view(&w->body);
    }
    tide_buf_printf(&w->url, "%s%s", resource->api, namespace.len > 0 ? "/namespaces/" : "");
    tide_buf_query_escaped(&w->url, tide_slice_split(&namespace, '\n'));
    tide_buf_printf(&w->url, "/%s?timeoutSeconds=%d%.*s", resource->plural, WATCH_S,
                    TIDE_SLICE_ARGS(spec->query));
    w->base_len = w->url.len;
    return err;
}

/* Sends a request to w->url, whose last parameter gets the value. */
static enum tide_err get(struct watch *w, struct tide_slice value,
                         struct tide_http_client_request request, struct tide_diag *diag)
{
    TIDE_ASSERT(w->url.len > w->base_len || w->url.failed); /* The parameter has its name. */
    tide_buf_query_escaped(&w->url, value);
    tide_buf_byte(&w->url, '\0');
    w->url.len = w->base_len;
    tide_buf_deinit(&w->body);
    /* A reader keeps buffers for its largest text, and events are much smaller than pages. */
    tide_json_reader_free(w->reader);
    w->reader = tide_json_reader_new();
    if (w->reader == NULL || w->url.failed || w->version.failed)
        return TIDE_ERR_NO_MEMORY;
    request.url = (const char *)w->url.ptr;
    request.config = &w->http;
    return tide__provider_get(w->p, request, diag);
}

static void keep_version(struct watch *w, const struct tide_json_value *object)
{
    w->version.len = 0;
    tide_buf_slice(&w->version, tide__json_text(&w->p->labels, object, "metadata.resourceVersion"));
}

static enum tide_err list(struct watch *w, struct tide_diag *diag)
{
    struct tide_slice next = {0};
    enum tide_err err;

    do {
        const struct tide_json_value *page = NULL, *items;

        tide_buf_printf(&w->url, "&limit=%d&continue=", PAGE_OBJECTS);
        err = get(w, next, (struct tide_http_client_request){.into = &w->body}, diag);
        if (err == TIDE_OK)
            err = tide_json_read(w->reader, tide_buf_view(&w->body), &page, diag);
        if (err != TIDE_OK)
            return err;
        keep_version(w, page);
        if (w->version.failed)
            return TIDE_ERR_NO_MEMORY;
        if (w->version.len == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "the response is not a list of Kubernetes");
        items = tide__json_at(page, "items", TIDE_JSON_ARRAY);
        TIDE_JSON_EACH_ITEM (item, items)
            if (err == TIDE_OK)
                err = tide__object_put(w->p, item, false);
        next = tide__json_text(&w->p->labels, page, "metadata.continue");
    } while (err == TIDE_OK && next.len > 0);
    /* Without the token for the next page, the list would seem complete. */
    return err == TIDE_OK && w->p->labels.failed ? TIDE_ERR_NO_MEMORY : err;
}

/* Returns TIDE_END if the server no longer has the changes since our version. */
static enum tide_err apply_event(struct watch *w, struct tide_diag *diag)
{
    const struct tide_json_value *event, *object;
    struct tide_label_builder *b = &w->p->labels;
    struct tide_slice type;
    const enum tide_err err = tide_json_read(w->reader, tide_buf_view(&w->body), &event, diag);

    if (err != TIDE_OK)
        return err;
    w->body.len = 0;
    type = tide__json_text(b, event, "type");
    object = tide__json_at(event, "object", TIDE_JSON_OBJECT);
    if (tide_slice_eq(type, TIDE_SLICE("ERROR")))
        return tide_slice_eq(tide__json_text(b, object, "code"), TIDE_SLICE("410"))
                   ? TIDE_END
                   : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the watch has failed: %.*s",
                                   TIDE_SLICE_ARGS(tide__json_text(b, object, "message")));
    keep_version(w, object);
    if (tide_slice_eq(type, TIDE_SLICE("BOOKMARK")))
        return TIDE_OK;
    return tide__object_put(w->p, object, tide_slice_eq(type, TIDE_SLICE("DELETED")));
}

/* Each event is a line. */
static enum tide_err on_events(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct watch *w = context;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && bytes.len > 0) {
        const size_t len = bytes.len;
        const struct tide_slice line = tide_slice_split(&bytes, '\n');

        tide_buf_slice(&w->body, line);
        err = w->body.len > TIDE__INPUT_BYTES_MAX ? TIDE_ERR_TOO_LARGE : tide_buf_ok(&w->body);
        if (err == TIDE_OK && line.len < len && w->body.len > 0)
            err = apply_event(w, diag);
    }
    return err;
}

static enum tide_err check(void *context, bool has_progressed)
{
    const struct watch *w = context;

    return tide__provider_check(w->p, has_progressed);
}

enum tide_err tide__kubernetes_refresh(struct tide__provider *p, struct tide_diag *diag)
{
    struct watch w = {.p = p, .http = p->spec.http};
    const struct tide_http_client_request events = {
        .timeout_ms = WATCH_TIMEOUT_MS, .on_body = on_events, .check = check, .context = &w};
    const uint32_t failure_count = p->failure_count;
    uint64_t watch_count = 0;
    enum tide_err err = write_base_url(&w, diag);

    if (err == TIDE_OK)
        err = list(&w, diag);
    if (err == TIDE_OK) {
        tide__provider_sweep(p);
        tide__provider_report(p, TIDE_OK, diag);
    }
    for (; err == TIDE_OK; watch_count++) {
        tide_buf_str(&w.url, "&watch=1&allowWatchBookmarks=true&resourceVersion=");
        err = get(&w, tide_buf_view(&w.version), events, diag);
        if (p->worker != NULL)
            tide_worker_sleep(p->worker, WATCH_PAUSE_MS);
    }
    if (watch_count == 1 && err != TIDE_END) /* Lists must back off if only they are allowed. */
        p->failure_count = failure_count;
    tide_json_reader_free(w.reader);
    tide_buf_deinit(&w.url);
    tide_buf_deinit(&w.version);
    tide_buf_deinit(&w.body);
    return err == TIDE_END ? TIDE_OK : err;
}
