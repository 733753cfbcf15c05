/* Logs who has changed or deleted something, and who has tried. */
#include "server_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/text.h"

/* Longest list of parameters in a line. */
#define PARAMETERS_BYTES_MAX 1000u
/* Shortest time between two lines about refused requests, so that strangers cannot fill the disk.
 */
#define REFUSED_MS 100

#define REDACTED "<redacted>"

/* Appends a parameter of a deletion without the text that it may be meant to delete: this log is
 * usually shipped to Tidemark itself. Of a valid series selector, the name of the metric stays. */
static void append_redacted(const struct tide_http_exchange *x,
                            const struct tide__http_param *param, struct tide_buf *out)
{
    struct tide_slice rest = param->value;

    if (!tide__http_param_is_declared(x, param->name)) {
        tide_buf_str(out, REDACTED);
        return;
    }
    tide_buf_slice(out, param->name);
    tide_buf_byte(out, '=');
    if (x->status < 300 && !tide_slice_eq(param->name, TIDE_SLICE("query")))
        tide_buf_slice(out, tide_slice_split(&rest, '{'));
    if (rest.len > 0)
        tide_buf_str(out, REDACTED);
}

/* Appends the parameters. Those of a refused request have not been decoded. */
static void parameters(const struct tide_http_exchange *x, struct tide_buf *out)
{
    const bool is_deletion = x->route->route.needs == TIDE_HTTP_ADMIN;

    if (x->param_count == 0 && x->query.len > 0)
        tide_buf_slice(out, is_deletion ? TIDE_SLICE(REDACTED) : x->query);
    for (size_t i = 0; i < x->param_count && out->len < PARAMETERS_BYTES_MAX; i++) {
        tide_buf_str(out, i > 0 ? "&" : "");
        if (is_deletion) {
            append_redacted(x, &x->params[i], out);
            continue;
        }
        tide_buf_slice(out, x->params[i].name);
        tide_buf_byte(out, '=');
        tide_buf_slice(out, x->params[i].value);
    }
}

/* Returns whether the log may have another line about a refused request now. */
static bool has_room(struct tide_http_server *server)
{
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t last_ms = atomic_load_explicit(&server->audited_ms, memory_order_relaxed);

    return now_ms - last_ms >= REFUSED_MS &&
           atomic_compare_exchange_strong(&server->audited_ms, &last_ms, now_ms);
}

/* Returns whether a request ends something although its route needs only the right to read, as
 * canceling a query does. */
static bool is_cancel(const struct tide_http_exchange *x)
{
    return x->route != NULL && x->route->route.needs == TIDE_HTTP_READ &&
           tide_comma_list_has(tide_slice_str(x->route->route.methods), TIDE_SLICE("DELETE"));
}

void tide__http_audit(const struct tide_http_exchange *x)
{
    const bool refused = x->status >= 300;
    struct tide_buf text = {0};
    struct tide_slice cut;

    if (x->status == 0 || !(tide__http_changes_something(x) || is_cancel(x)) ||
        (refused && !has_room(x->server)))
        return;
    parameters(x, &text);
    cut = tide_slice_cut_utf8(tide_buf_view(&text), PARAMETERS_BYTES_MAX);
    tide_log(TIDE_LOG_INFO, "audit", refused ? "rejected a change" : "changed",
             "user=%.*s address=%.*s tenant=%.*s method=%.*s path=%.*s parameters=%.*s status=%d",
             TIDE_SLICE_ARGS(tide_http_user(x)), TIDE_SLICE_ARGS(tide_http_peer(x)),
             TIDE_SLICE_ARGS(tide_http_tenant(x)), TIDE_SLICE_ARGS(x->head.method),
             TIDE_SLICE_ARGS(x->path), TIDE_SLICE_ARGS(cut), x->status);
    tide_buf_deinit(&text);
}
