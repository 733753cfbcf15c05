/* The functions that Prometheus adds to the language. Source: Prometheus documentation, "Template
 * reference". */
#include "exec_private.h"

#include "tide/base/number.h"
#include "tide/base/unicode.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Seconds that fit into an int64 of nanoseconds, as Go has them. */
#define SECONDS_MAX 9.2e9
/* Maximum number of maps of args in each other. */
#define ARGS_DEPTH_MAX 20
/* Steps that a query counts as, so that the deadline is checked after each. */
#define QUERY_STEPS 256

enum tide_err tide__arg_text(struct tide__run *run, const struct tide__value *arg,
                             struct tide_slice *out)
{
    if (arg->kind != TIDE__VALUE_STRING)
        return tide__run_fail(run, "wrong type for value; expected string; got %s",
                              tide__value_type(arg));
    *out = arg->u.text;
    return TIDE_OK;
}

/* Gets a number from a number or from its text. */
static enum tide_err arg_number(struct tide__run *run, const struct tide__value *arg, double *out)
{
    switch (arg->kind) {
    case TIDE__VALUE_FLOAT:
        *out = arg->u.number;
        return TIDE_OK;
    case TIDE__VALUE_INT:
        *out = (double)arg->u.integer / (arg->int_type == TIDE__INT_DURATION ? 1e9 : 1);
        return TIDE_OK;
    case TIDE__VALUE_STRING:
        if (tide_number_parse(arg->u.text, out))
            return TIDE_OK;
        return tide__run_fail(run, "strconv.ParseFloat: parsing \"%.*s\": invalid syntax",
                              TIDE_SLICE_ARGS(arg->u.text));
    default:
        return tide__run_fail(run, "can't convert %s to float", tide__value_type(arg));
    }
}

/* ---- Results of queries ---- */

static enum tide_err call_query(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    struct tide_slice expr = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &expr);

    (void)count;
    if (err == TIDE_OK)
        err = tide__run_count(run, QUERY_STEPS);
    if (err != TIDE_OK)
        return err;
    if (run->data->query == NULL)
        return tide__run_fail(run, "error calling query: there is nothing to query");
    *out = (struct tide__value){.kind = TIDE__VALUE_SAMPLES};
    err = run->data->query(run->data->context, expr, run->arena, &out->u.samples.items,
                           &out->u.samples.count, run->diag);
    /* The result is too long for the run. If that counted as a lack of memory, the rules would be
     * tried again for ever. */
    return err == TIDE_ERR_NO_MEMORY ? tide__run_fail(run, "the result of query is too long") : err;
}

/* Prometheus does not have this function. */
static enum tide_err call_logs(struct tide__run *run, const struct tide__value *args, size_t count,
                               struct tide__value *out)
{
    const struct tide_template_data *data = run->data;
    struct tide_slice query = {0};
    enum tide_err err = count > 1 ? tide__arg_text(run, &args[1], &query) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide__run_count(run, QUERY_STEPS);
    if (err != TIDE_OK)
        return err;
    if (args[0].kind != TIDE__VALUE_INT || args[0].u.integer < 1 ||
        args[0].u.integer > TIDE_TEMPLATE_LINES_MAX)
        return tide__run_fail(run, "error calling logs: the number of lines must be from 1 to %d",
                              TIDE_TEMPLATE_LINES_MAX);
    if (data->logs == NULL)
        return tide__run_fail(run, "error calling logs: there is nothing to query");
    *out = tide__string(TIDE_SLICE(""));
    err = data->logs(data->context, data->labels, query, (uint32_t)args[0].u.integer, &out->u.text,
                     run->diag);
    /* As for query. */
    return err == TIDE_ERR_NO_MEMORY ? tide__run_fail(run, "logs needs too much memory") : err;
}

static enum tide_err call_first(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    (void)count;
    if (args[0].kind != TIDE__VALUE_SAMPLES)
        return tide__run_fail(run, "wrong type for value; expected template.queryResult; got %s",
                              tide__value_type(&args[0]));
    if (args[0].u.samples.count == 0)
        return tide__run_fail(run, "error calling first: first() called on vector with no "
                                   "elements");
    *out = (struct tide__value){.kind = TIDE__VALUE_SAMPLE, .u.sample = args[0].u.samples.items};
    return TIDE_OK;
}

static enum tide_err arg_sample(struct tide__run *run, const struct tide__value *arg,
                                const struct tide_template_sample **out)
{
    if (arg->kind != TIDE__VALUE_SAMPLE)
        return tide__run_fail(run, "wrong type for value; expected *template.sample; got %s",
                              tide__value_type(arg));
    *out = arg->u.sample;
    return TIDE_OK;
}

static enum tide_err call_value(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    const struct tide_template_sample *sample = NULL;
    enum tide_err err = arg_sample(run, &args[0], &sample);

    (void)count;
    if (sample != NULL)
        (void)tide__value_field(&args[0], 1, out);
    return err;
}

static enum tide_err call_label(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    const struct tide_template_sample *sample = NULL;
    struct tide_slice name = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &name);

    (void)count;
    if (err == TIDE_OK)
        err = arg_sample(run, &args[1], &sample);
    if (sample != NULL)
        *out = tide__string(tide_labels_get(sample->labels, name));
    return err;
}

static enum tide_err call_strvalue(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    const struct tide_template_sample *sample = NULL;
    enum tide_err err = arg_sample(run, &args[0], &sample);

    (void)count;
    if (sample != NULL)
        *out = tide__string(tide_labels_get(sample->labels, TIDE_SLICE("__value__")));
    return err;
}

/* Sorts indexes by a label, and equal ones by their position. */
struct by_label {
    struct tide_slice value;
    size_t at;
};

static int compare_labels(const void *a, const void *b)
{
    const struct by_label *x = a;
    const struct by_label *y = b;
    int order = tide_slice_cmp(x->value, y->value);

    return order != 0 ? order : (x->at > y->at) - (x->at < y->at);
}

static enum tide_err call_sort_by_label(struct tide__run *run, const struct tide__value *args,
                                        size_t count, struct tide__value *out)
{
    size_t n = args[1].u.samples.count;
    struct tide_template_sample *sorted;
    struct by_label *keys;
    struct tide_slice name = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &name);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (args[1].kind != TIDE__VALUE_SAMPLES)
        return tide__run_fail(run, "wrong type for value; expected template.queryResult; got %s",
                              tide__value_type(&args[1]));
    keys = tide_arena_new_array(run->arena, n + 1, sizeof(*keys));
    sorted = tide_arena_new_array(run->arena, n + 1, sizeof(*sorted));
    if (keys == NULL || sorted == NULL)
        return tide__run_fail(run, "the template needs too much memory");
    for (size_t i = 0; i < n; i++)
        keys[i] = (struct by_label){tide_labels_get(args[1].u.samples.items[i].labels, name), i};
    qsort(keys, n, sizeof(*keys), compare_labels);
    for (size_t i = 0; i < n; i++)
        sorted[i] = args[1].u.samples.items[keys[i].at];
    *out = (struct tide__value){.kind = TIDE__VALUE_SAMPLES};
    out->u.samples.items = sorted;
    out->u.samples.count = n;
    return TIDE_OK;
}

static enum tide_err call_args(struct tide__run *run, const struct tide__value *args, size_t count,
                               struct tide__value *out)
{
    uint32_t depth = 0;

    for (size_t i = 0; i < count; i++)
        if (args[i].kind == TIDE__VALUE_ARGS && args[i].u.args.depth > depth)
            depth = args[i].u.args.depth;
    if (depth == ARGS_DEPTH_MAX)
        return tide__run_fail(run, "args are nested deeper than %d levels", ARGS_DEPTH_MAX);
    *out = (struct tide__value){.kind = TIDE__VALUE_ARGS};
    out->u.args.items = args; /* They live as long as the run. */
    out->u.args.count = count;
    out->u.args.depth = depth + 1;
    return TIDE_OK;
}

/* ---- Human-readable numbers ---- */

/* Writes v with four significant digits, and appends `unit`. */
static enum tide_err short_number(struct tide__run *run, const char *sign, double v,
                                  const char *unit, struct tide__value *out)
{
    struct tide_buf text = {0};
    struct tide__value value = tide__float(v);

    tide_buf_str(&text, sign);
    tide__value_printf(TIDE_SLICE("%.4g"), &value, 1, &text);
    tide_buf_str(&text, unit);
    return tide__run_text(run, &text, out);
}

/* Makes v at least 1 with the prefixes for small numbers. */
static const char *small_prefix(double *v)
{
    static const char *const prefixes[] = {"m", "u", "n", "p", "f", "a", "z", "y"};
    const char *prefix = "";

    for (size_t i = 0; i < 8 && fabs(*v) < 1; i++) {
        prefix = prefixes[i];
        *v *= 1000;
    }
    return prefix;
}

static enum tide_err call_humanize(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    static const char *const prefixes[] = {"k", "M", "G", "T", "P", "E", "Z", "Y"};
    const char *prefix = "";
    double v = 0;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (isfinite(v) && v != 0) {
        if (fabs(v) < 1)
            prefix = small_prefix(&v);
        for (size_t i = 0; i < 8 && fabs(v) >= 1000; i++) {
            prefix = prefixes[i];
            v /= 1000;
        }
    }
    return short_number(run, "", v, prefix, out);
}

static enum tide_err call_humanize1024(struct tide__run *run, const struct tide__value *args,
                                       size_t count, struct tide__value *out)
{
    static const char *const prefixes[] = {"ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"};
    const char *prefix = "";
    double v = 0;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < 8 && isfinite(v) && fabs(v) >= 1024; i++) {
        prefix = prefixes[i];
        v /= 1024;
    }
    return short_number(run, "", v, prefix, out);
}

static enum tide_err call_humanize_duration(struct tide__run *run, const struct tide__value *args,
                                            size_t count, struct tide__value *out)
{
    struct tide_buf text = {0};
    const char *sign = "";
    char unit[4];
    double v = 0;
    int64_t s;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (!isfinite(v))
        return short_number(run, "", v, "", out);
    if (v == 0)
        return short_number(run, "", v, "s", out);
    if (fabs(v) < 1) {
        (void)snprintf(unit, sizeof(unit), "%ss", small_prefix(&v));
        return short_number(run, "", v, unit, out);
    }
    if (v < 0) {
        sign = "-";
        v = -v;
    }
    if (v < 60)
        return short_number(run, sign, v, "s", out);
    s = v < 9.2e18 ? (int64_t)v : INT64_MAX;
    tide_buf_str(&text, sign);
    if (s >= 86400)
        tide_buf_printf(&text, "%" PRId64 "d ", s / 86400);
    if (s >= 3600)
        tide_buf_printf(&text, "%" PRId64 "h ", s / 3600 % 24);
    tide_buf_printf(&text, "%" PRId64 "m %" PRId64 "s", s / 60 % 60, s % 60);
    return tide__run_text(run, &text, out);
}

static enum tide_err call_humanize_percentage(struct tide__run *run, const struct tide__value *args,
                                              size_t count, struct tide__value *out)
{
    double v = 0;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    return err != TIDE_OK ? err : short_number(run, "", v * 100, "%", out);
}

/* ---- Times ---- */

static enum tide_err call_to_time(struct tide__run *run, const struct tide__value *args,
                                  size_t count, struct tide__value *out)
{
    double v = 0;
    int64_t ms;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (!(fabs(v) < SECONDS_MAX))
        return tide__run_fail(run,
                              "%g cannot be represented as a nanoseconds timestamp since it "
                              "overflows int64",
                              v);
    ms = (int64_t)(v * 1e9) / 1000000;
    *out = (struct tide__value){.kind = TIDE__VALUE_TIME, .u.time.zone = NULL};
    out->u.time.s = ms / 1000 - (ms % 1000 < 0);
    out->u.time.ns = (ms - out->u.time.s * 1000) * 1000000;
    return TIDE_OK;
}

static enum tide_err call_humanize_timestamp(struct tide__run *run, const struct tide__value *args,
                                             size_t count, struct tide__value *out)
{
    struct tide_buf text = {0};
    struct tide__value time = {0};
    double v = 0;
    enum tide_err err = arg_number(run, &args[0], &v);

    if (err != TIDE_OK)
        return err;
    if (!isfinite(v))
        return short_number(run, "", v, "", out);
    err = call_to_time(run, args, count, &time);
    if (err != TIDE_OK)
        return err;
    tide__value_print(&time, &text);
    return tide__run_text(run, &text, out);
}

static enum tide_err call_to_duration(struct tide__run *run, const struct tide__value *args,
                                      size_t count, struct tide__value *out)
{
    double v = 0;
    enum tide_err err = arg_number(run, &args[0], &v);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (!(fabs(v) < SECONDS_MAX))
        return tide__run_fail(run,
                              "%g cannot be represented as a duration since it overflows "
                              "int64",
                              v);
    *out = tide__int(TIDE__INT_DURATION, (int64_t)(v * 1e9));
    return TIDE_OK;
}

static enum tide_err call_now(struct tide__run *run, const struct tide__value *args, size_t count,
                              struct tide__value *out)
{
    (void)args;
    (void)count;
    *out = tide__float((double)run->data->now_ms / 1000);
    return TIDE_OK;
}

static enum tide_err call_parse_duration(struct tide__run *run, const struct tide__value *args,
                                         size_t count, struct tide__value *out)
{
    struct tide_slice text = {0};
    int64_t ms = 0;
    size_t sign;
    enum tide_err err = tide__arg_text(run, &args[0], &text);

    (void)count;
    if (err != TIDE_OK)
        return err;
    sign = text.len > 0 && text.ptr[0] == '-';
    if (text.len == 0 ||
        !tide_duration_parse((struct tide_slice){text.ptr + sign, text.len - sign}, &ms))
        return tide__run_fail(run, "not a valid duration string: \"%.*s\"", TIDE_SLICE_ARGS(text));
    *out = tide__float((double)(sign > 0 ? -ms : ms) / 1000);
    return TIDE_OK;
}

/* ---- Text ---- */

enum tide_err tide__change_case(struct tide__run *run, const struct tide__value *arg,
                                void (*change)(struct tide_slice text, struct tide_buf *out),
                                struct tide__value *out)
{
    struct tide_buf made;
    struct tide_slice text = {0};
    enum tide_err err = tide__arg_text(run, arg, &text);

    if (err == TIDE_OK) /* Each character is looked up. */
        err = tide__run_count(run, text.len / 4);
    if (err != TIDE_OK)
        return err;
    made = tide__run_buffer(run);
    change(text, &made);
    return tide__run_text(run, &made, out);
}

static enum tide_err call_title(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    (void)count;
    return tide__change_case(run, &args[0], tide__append_title, out);
}

static enum tide_err call_to_upper(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    (void)count;
    return tide__change_case(run, &args[0], tide_unicode_upper, out);
}

static enum tide_err call_to_lower(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    (void)count;
    return tide__change_case(run, &args[0], tide_unicode_lower, out);
}

static enum tide_err check_texts(struct tide__run *run, const struct tide__value *args,
                                 size_t count)
{
    struct tide_slice text = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = tide__arg_text(run, &args[i], &text);
    return err;
}

static enum tide_err call_match(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    const enum tide_err err = check_texts(run, args, count);

    return err != TIDE_OK ? err : tide__regex_match(run, args[0].u.text, args[1].u.text, out);
}

static enum tide_err call_re_replace_all(struct tide__run *run, const struct tide__value *args,
                                         size_t count, struct tide__value *out)
{
    const enum tide_err err = check_texts(run, args, count);

    return err != TIDE_OK
               ? err
               : tide__regex_replace(run, args[0].u.text, args[1].u.text, args[2].u.text, out);
}

static enum tide_err call_safe_html(struct tide__run *run, const struct tide__value *args,
                                    size_t count, struct tide__value *out)
{
    struct tide_slice text = {0};

    (void)count;
    *out = args[0];
    return tide__arg_text(run, &args[0], &text);
}

/* ---- Addresses ---- */

/* Splits "host:port" and "[address]:port" as Go's net.SplitHostPort() does. Returns false if the
 * text has another form. */
static bool split_port(struct tide_slice text, struct tide_slice *host, struct tide_slice *port)
{
    size_t colon = text.len;

    while (colon > 0 && text.ptr[colon - 1] != ':')
        colon--;
    if (colon == 0)
        return false;
    *host = (struct tide_slice){text.ptr, colon - 1};
    *port = (struct tide_slice){text.ptr + colon, text.len - colon};
    if (host->len > 0 && host->ptr[0] == '[') {
        if (host->ptr[host->len - 1] != ']')
            return false;
        *host = (struct tide_slice){host->ptr + 1, host->len - 2};
    } else if (memchr(host->ptr, ':', host->len) != NULL) {
        return false;
    }
    return memchr(host->ptr, '[', host->len) == NULL && memchr(host->ptr, ']', host->len) == NULL &&
           memchr(port->ptr, '[', port->len) == NULL && memchr(port->ptr, ']', port->len) == NULL;
}

static bool is_address(struct tide_slice host)
{
    uint8_t address[sizeof(struct in6_addr)];
    char text[INET6_ADDRSTRLEN];
    /* An IPv6 address may have a zone, which is the name of an interface, such as eth0.100. */
    const size_t zone_at = tide_slice_find(host, TIDE_SLICE("%"));
    const bool has_zone = zone_at != SIZE_MAX && zone_at + 1 < host.len;

    if (has_zone)
        host.len = zone_at;
    if (host.len == 0 || host.len >= sizeof(text))
        return false;
    memcpy(text, host.ptr, host.len);
    text[host.len] = '\0';
    return (!has_zone && inet_pton(AF_INET, text, address) == 1) ||
           inet_pton(AF_INET6, text, address) == 1;
}

static enum tide_err call_strip_port(struct tide__run *run, const struct tide__value *args,
                                     size_t count, struct tide__value *out)
{
    struct tide_slice text = {0};
    struct tide_slice host = {0};
    struct tide_slice port = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &text);

    (void)count;
    if (err == TIDE_OK)
        *out = tide__string(split_port(text, &host, &port) ? host : text);
    return err;
}

static enum tide_err call_strip_domain(struct tide__run *run, const struct tide__value *args,
                                       size_t count, struct tide__value *out)
{
    struct tide_buf made = {0};
    struct tide_slice text = {0};
    struct tide_slice host = {0};
    struct tide_slice port = {0};
    const uint8_t *dot;
    enum tide_err err = tide__arg_text(run, &args[0], &text);

    (void)count;
    if (err != TIDE_OK)
        return err;
    if (!split_port(text, &host, &port)) {
        host = text;
        port = (struct tide_slice){0};
    }
    if (is_address(host)) {
        *out = args[0];
        return TIDE_OK;
    }
    dot = host.len == 0 ? NULL : memchr(host.ptr, '.', host.len);
    if (dot != NULL)
        host.len = (size_t)(dot - host.ptr);
    tide_buf_slice(&made, host);
    if (port.len > 0) {
        tide_buf_byte(&made, ':');
        tide_buf_slice(&made, port);
    }
    return tide__run_text(run, &made, out);
}

/* Makes a link to the page that shows an expression. */
static enum tide_err make_link(struct tide__run *run, const struct tide__value *args,
                               const char *tab, struct tide__value *out)
{
    struct tide__value escaped = {0};
    struct tide_buf made = {0};
    struct tide_slice expr = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &expr);

    if (err == TIDE_OK)
        err = tide__template_builtin(TIDE_SLICE("urlquery"))->call(run, args, 1, &escaped);
    if (err != TIDE_OK)
        return err;
    tide_buf_str(&made, "/graph?g0.expr=");
    tide_buf_slice(&made, escaped.u.text);
    tide_buf_printf(&made, "&g0.tab=%s", tab);
    return tide__run_text(run, &made, out);
}

static enum tide_err call_graph_link(struct tide__run *run, const struct tide__value *args,
                                     size_t count, struct tide__value *out)
{
    (void)count;
    return make_link(run, args, "0", out);
}

static enum tide_err call_table_link(struct tide__run *run, const struct tide__value *args,
                                     size_t count, struct tide__value *out)
{
    (void)count;
    return make_link(run, args, "1", out);
}

static enum tide_err call_external_url(struct tide__run *run, const struct tide__value *args,
                                       size_t count, struct tide__value *out)
{
    (void)args;
    (void)count;
    *out = tide__string(run->data->external_url);
    return TIDE_OK;
}

static enum tide_err call_path_prefix(struct tide__run *run, const struct tide__value *args,
                                      size_t count, struct tide__value *out)
{
    struct tide_slice url = run->data->external_url;
    size_t scheme = tide_slice_find(url, TIDE_SLICE("://"));
    size_t at = scheme == SIZE_MAX ? 0 : scheme + 3;
    size_t end;

    (void)args;
    (void)count;
    if (url.len == 0) /* Its address may be NULL. */
        url = TIDE_SLICE("");
    while (at < url.len && url.ptr[at] != '/' && url.ptr[at] != '?' && url.ptr[at] != '#')
        at++;
    for (end = at; end < url.len && url.ptr[end] != '?' && url.ptr[end] != '#';)
        end++;
    *out = tide__string((struct tide_slice){url.ptr + at, end - at});
    return TIDE_OK;
}

static enum tide_err call_query_escape(struct tide__run *run, const struct tide__value *args,
                                       size_t count, struct tide__value *out)
{
    struct tide_slice text = {0};
    enum tide_err err = tide__arg_text(run, &args[0], &text);

    if (err != TIDE_OK)
        return err;
    return tide__template_builtin(TIDE_SLICE("urlquery"))->call(run, args, count, out);
}

/* ---- The table ---- */

static const struct tide__builtin functions[] = {
    {"args", 0, SIZE_MAX, call_args},
    {"externalURL", 0, 0, call_external_url},
    {"first", 1, 1, call_first},
    {"graphLink", 1, 1, call_graph_link},
    {"humanize", 1, 1, call_humanize},
    {"humanize1024", 1, 1, call_humanize1024},
    {"humanizeDuration", 1, 1, call_humanize_duration},
    {"humanizePercentage", 1, 1, call_humanize_percentage},
    {"humanizeTimestamp", 1, 1, call_humanize_timestamp},
    {"label", 2, 2, call_label},
    {"logs", 1, 2, call_logs},
    {"match", 2, 2, call_match},
    {"now", 0, 0, call_now},
    {"parseDuration", 1, 1, call_parse_duration},
    {"pathPrefix", 0, 0, call_path_prefix},
    {"query", 1, 1, call_query},
    {"reReplaceAll", 3, 3, call_re_replace_all},
    {"safeHtml", 1, 1, call_safe_html},
    {"sortByLabel", 2, 2, call_sort_by_label},
    {"stripDomain", 1, 1, call_strip_domain},
    {"stripPort", 1, 1, call_strip_port},
    {"strvalue", 1, 1, call_strvalue},
    {"tableLink", 1, 1, call_table_link},
    {"title", 1, 1, call_title},
    {"toDuration", 1, 1, call_to_duration},
    {"toLower", 1, 1, call_to_lower},
    {"toTime", 1, 1, call_to_time},
    {"toUpper", 1, 1, call_to_upper},
    {"urlQueryEscape", 1, 1, call_query_escape},
    {"value", 1, 1, call_value},
};

const struct tide__builtin *tide__template_function(struct tide_slice name)
{
    for (size_t i = 0; i < sizeof(functions) / sizeof(functions[0]); i++)
        if (tide_slice_eq(name, tide_slice_str(functions[i].name)))
            return &functions[i];
    return NULL;
}
