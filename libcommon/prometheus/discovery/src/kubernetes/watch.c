/* Lists a resource in pages, and then watches it.
 *
 * A list gives all objects as of one resourceVersion. A watch from that version is a long response
 * with a line for each later change, which has a version again. The server ends a watch after a
 * while, and the next one continues from the last version that was seen, so no change is missed.
 * Bookmarks are events that only advance the version.
 *
 * The provider keeps that version from one refresh to the next. So after a lost connection or a
 * server that is overloaded, the watch resumes, and the server need not send all objects again. A
 * list is needed only if resuming cannot help: the server no longer has the changes since our
 * version (410), it refuses the watch, or it sends an event that we cannot read. Objects that were
 * deleted in between are missing from that list, and the sweep after it removes them.
 *
 * A long outage ends with a list, too. The cluster may have been restored from a backup or created
 * again, so that our version is in its future. A watch from there fails each time, or stays silent.
 *
 * Source: Kubernetes documentation, "API Concepts", "Efficient detection of changes". */
#include "kubernetes_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"

#define ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"
#define PAGE_OBJECTS 250
/* A later page of a list is asked for again for this long. Its token is valid for five minutes. */
#define PAGE_RETRY_MS 60000
/* The server ends each watch after this time. One that lasts longer has lost its connection. */
#define WATCH_S 60
#define WATCH_TIMEOUT_MS ((WATCH_S + 15) * INT64_C(1000))
/* After a failure, the first watch is this short. In a quiet cluster, only the regular end of a
 * watch shows that watching works again. */
#define PROBE_S 1
#define PROBE_TIMEOUT_MS ((PROBE_S + 15) * INT64_C(1000))
/* How often a resource is asked for that the server does not define. */
#define UNDEFINED_PAUSE_MS 5000
/* For a proxy that ends each watch at once. */
#define WATCH_PAUSE_MS 200
/* After so many failures in a row, the next one ends the attempts to resume. */
#define RESUMES_MAX 5u
#define NAMESPACE_BYTES_MAX 256u

struct watch {
    struct tide__provider *p;
    struct tide_http_client_config http;
    struct tide_json_reader *reader;
    struct tide_buf url;
    size_t base_len;      /* The part of url that is the same for all requests. */
    struct tide_buf body; /* A page, or the beginning of an event. */
    bool is_probing;      /* The last watch has failed, and none has worked since. */
};

/* ---- Requests ---- */

static void add_parameter(struct watch *w, const char *name, struct tide_slice value)
{
    if (value.len == 0)
        return;
    tide_buf_printf(&w->url, "%s=", name);
    tide_buf_query_escaped(&w->url, value);
    tide_buf_byte(&w->url, '&');
}

static enum tide_err write_base_url(struct watch *w, struct tide_diag *diag)
{
    const struct tide__provider_spec *spec = &w->p->spec;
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
    tide_buf_printf(&w->url, "%.*s%s", TIDE_SLICE_ARGS(spec->api),
                    namespace.len > 0 ? "/namespaces/" : "");
    tide_buf_query_escaped(&w->url, tide_slice_split(&namespace, '\n'));
    tide_buf_printf(&w->url, "/%.*s?", TIDE_SLICE_ARGS(spec->plural));
    add_parameter(w, "labelSelector", spec->label_selector);
    add_parameter(w, "fieldSelector", spec->field_selector);
    w->base_len = w->url.len;
    return err;
}

/* Sends a request to w->url, and cuts that back to its base. */
static enum tide_err get(struct watch *w, struct tide_http_client_request request,
                         struct tide_diag *diag)
{
    tide_buf_byte(&w->url, '\0');
    w->url.len = w->base_len;
    tide_buf_deinit(&w->body);
    /* A reader keeps buffers for its largest text, and events are much smaller than pages. */
    tide_json_reader_free(w->reader);
    w->reader = tide_json_reader_new();
    request.url = w->reader == NULL || w->url.failed ? NULL : (const char *)w->url.ptr;
    request.config = &w->http;
    return tide__provider_get(w->p, request, diag);
}

/* ---- Objects ---- */

/* Stores an object as the group NAMESPACE/NAME, or removes that. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err put_object(struct tide__provider *p, const struct tide_json_value *object,
                                bool is_deleted)
{
    const struct tide_slice name = tide__json_text(&p->labels, object, "metadata.name");
    const struct tide_slice namespace = tide__json_text(&p->labels, object, "metadata.namespace");

    TIDE_ASSERT(p->group.len == 0);
    if (!is_deleted) {
        if (p->spec.type.len > 0)
            tide__object_write_targets(p, object);
        else
            tide__object_write_json(p, object);
        TIDE_ASSERT(p->group.len > 0 || p->group.failed); /* An empty group would delete it. */
    }
    return tide__provider_put(p,
                              TIDE_LABEL_PRINTF(&p->labels, "%.*s/%.*s", TIDE_SLICE_ARGS(namespace),
                                                TIDE_SLICE_ARGS(name)));
}

/* Notes that the groups have reached the version of a list or of an object. If that has none, or if
 * there is no memory, the version is empty, and so the next step is a list. */
static void keep_version(struct tide__provider *p, const struct tide_json_value *object)
{
    const struct tide_json_value *version =
        tide__json_at(object, "metadata.resourceVersion", TIDE_JSON_STRING);

    tide_buf_reset(&p->resource_version);
    if (version->type == TIDE_JSON_STRING)
        tide_buf_slice(&p->resource_version, version->as.text);
}

/* ---- Lists ---- */

/* Gets the page for a continue token, and stores its objects. The page is valid until the next
 * request. */
static enum tide_err list_page(struct watch *w, struct tide_slice token,
                               const struct tide_json_value **page, struct tide_diag *diag)
{
    const struct tide_json_value *items;
    enum tide_err err;

    add_parameter(w, "continue", token);
    tide_buf_printf(&w->url, "timeoutSeconds=%d&limit=%d", WATCH_S, PAGE_OBJECTS);
    /* A server that sheds some requests would never let a long list end that begins anew each time.
     * The first page has nothing to lose, so its failure is reported at once. */
    err = get(w,
              (struct tide_http_client_request){.into = &w->body,
                                                .retry_for_ms = token.len > 0 ? PAGE_RETRY_MS : 0},
              diag);
    if (err == TIDE_OK)
        err = tide_json_read(w->reader, tide_buf_view(&w->body), page, diag);
    if (err != TIDE_OK)
        return err;
    if (tide__json_at(*page, "metadata.resourceVersion", TIDE_JSON_STRING)->type !=
        TIDE_JSON_STRING)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not a list of Kubernetes");
    items = tide__json_at(*page, "items", TIDE_JSON_ARRAY);
    TIDE_JSON_EACH_ITEM (item, items)
        if (err == TIDE_OK)
            err = put_object(w->p, item, false);
    return err;
}

static enum tide_err list(struct watch *w, struct tide_diag *diag)
{
    struct tide__provider *p = w->p;
    const struct tide_json_value *page = NULL;
    struct tide_slice token = {0};

    TIDE_ASSERT(p->resource_version.len == 0); /* A list that fails halfway is not resumed. */
    do {
        const enum tide_err err = list_page(w, token, &page, diag);

        if (err != TIDE_OK)
            return err;
        token = tide__json_text(&p->labels, page, "metadata.continue");
    } while (token.len > 0);
    if (p->labels.failed) /* Without the token for the next page, the list would seem complete. */
        return TIDE_ERR_NO_MEMORY;
    keep_version(p, page);
    p->is_undefined = false;
    tide__provider_sweep(p);
    tide__provider_report(p, TIDE_OK, diag);
    return tide_buf_ok(&p->resource_version);
}

/* ---- Watches ---- */

static void end_probe(struct watch *w)
{
    if (w->is_probing)
        tide__provider_report(w->p, TIDE_OK, &(struct tide_diag){""});
    w->is_probing = false;
}

/* Handles an event of the type ERROR. Returns TIDE_END if our version has expired. */
static enum tide_err fail_by_event(struct watch *w, const struct tide_json_value *status,
                                   struct tide_diag *diag)
{
    struct tide_label_builder *b = &w->p->labels;
    const struct tide_slice code = tide__json_text(b, status, "code");

    if (tide_slice_eq(code, TIDE_SLICE("410")))
        return TIDE_END;
    return tide_diag_err(
        diag, tide_slice_eq(code, TIDE_SLICE("429")) ? TIDE_ERR_LIMIT : TIDE_ERR_INVALID,
        "the watch has failed: %.*s", TIDE_SLICE_ARGS(tide__json_text(b, status, "message")));
}

static enum tide_err apply_event(struct watch *w, struct tide_diag *diag)
{
    const struct tide_json_value *event = NULL, *object;
    struct tide_slice type;
    enum tide_err err = tide_json_read(w->reader, tide_buf_view(&w->body), &event, diag);

    if (err != TIDE_OK)
        return err;
    w->body.len = 0;
    type = tide__json_text(&w->p->labels, event, "type");
    object = tide__json_at(event, "object", TIDE_JSON_OBJECT);
    if (tide_slice_eq(type, TIDE_SLICE("ERROR")))
        return fail_by_event(w, object, diag);
    if (!tide_slice_eq(type, TIDE_SLICE("BOOKMARK")))
        err = put_object(w->p, object, tide_slice_eq(type, TIDE_SLICE("DELETED")));
    if (err != TIDE_OK) /* The version stays, so that the next watch has this event again. */
        return err;
    keep_version(w->p, object);
    end_probe(w);
    return TIDE_OK;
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

/* Runs one watch until the server ends it. Returns TIDE_END if our version has expired. */
static enum tide_err watch_once(struct watch *w, struct tide_diag *diag)
{
    const struct tide_http_client_request request = {.timeout_ms = w->is_probing ? PROBE_TIMEOUT_MS
                                                                                 : WATCH_TIMEOUT_MS,
                                                     .on_body = on_events,
                                                     .check = check,
                                                     .context = w};
    enum tide_err err;

    add_parameter(w, "resourceVersion", tide_buf_view(&w->p->resource_version));
    tide_buf_printf(&w->url, "watch=1&allowWatchBookmarks=true&timeoutSeconds=%d",
                    w->is_probing ? PROBE_S : WATCH_S);
    err = get(w, request, diag);
    if (err == TIDE_OK)
        end_probe(w);
    return w->p->response.status == 410 ? TIDE_END : err;
}

/* Returns whether a watch that has failed with this error can be continued from its version. */
static bool can_resume(const struct tide__provider *p, enum tide_err err)
{
    if (p->response.status == 429 || err == TIDE_ERR_LIMIT) /* A list would add to the load. */
        return true;
    if (p->failure_count >= RESUMES_MAX)
        return false;
    if (p->response.status != 0) /* After 401, the file has probably got a new token. */
        return p->response.status == 401 || tide_http_status_is_retryable(p->response.status);
    return err != TIDE_END && err != TIDE_ERR_INVALID && err != TIDE_ERR_TOO_LARGE;
}

/* Runs one watch after the other. Returns TIDE_OK if only a list is needed. */
static enum tide_err watch_all(struct watch *w, uint32_t earlier_failures, struct tide_diag *diag)
{
    struct tide__provider *p = w->p;

    while (p->resource_version.len > 0) {
        struct tide_diag why = {""};
        const enum tide_err err = watch_once(w, &why);

        if (err == TIDE_OK) {
            earlier_failures = 0;
        } else if (p->response.is_transport_error && !w->is_probing) {
            w->is_probing = true; /* Proxies cut long responses. That alone is no failure. */
        } else if (can_resume(p, err)) {
            return tide_diag_err(diag, err, "%s", why.text);
        } else {
            p->resource_version.len = 0;
            if (err == TIDE_END)
                return TIDE_OK;
            /* If only lists succeed, they must back off like failures. */
            p->failure_count = earlier_failures;
            return tide_diag_err(diag, err, "%s", why.text);
        }
        if (p->worker != NULL)
            tide_worker_sleep(p->worker, WATCH_PAUSE_MS);
    }
    return tide_buf_ok(&p->resource_version);
}

enum tide_err tide__kubernetes_refresh(struct tide__provider *p, struct tide_diag *diag)
{
    struct watch w = {.p = p, .http = p->spec.http, .is_probing = p->resource_version.len > 0};
    const uint32_t earlier_failures = p->failure_count;
    enum tide_err err = write_base_url(&w, diag);

    if (err == TIDE_OK && p->resource_version.len == 0) {
        err = list(&w, diag);
        /* The definition of a custom resource may be installed later. */
        if (p->response.status == 404 && p->spec.type.len == 0) {
            p->is_undefined = true;
            tide__provider_report(p, TIDE_OK, diag); /* Readers learn why the objects vanish. */
            tide__provider_sweep(p);
            p->pause_ms_min = UNDEFINED_PAUSE_MS;
            err = TIDE_OK;
        }
    }
    if (err == TIDE_OK)
        err = watch_all(&w, earlier_failures, diag);
    tide_json_reader_free(w.reader);
    tide_buf_deinit(&w.url);
    tide_buf_deinit(&w.body);
    return err;
}
