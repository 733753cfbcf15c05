/* tidemark traces: searches traces by Tempo's API, and prints one by Jaeger's. */
#include "cli.h"

#include "client.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/base/text.h"

#include <stdlib.h>

#define TRACE_ID_DIGITS 32
/* Deeper spans are not indented further. */
#define DEPTH_MAX 32u

static const char usage[] =
    "Usage: tidemark traces [QUERY] [options]\n"
    "       tidemark traces TRACE_ID [options]\n"
    "\n"
    "Lists the newest traces that a TraceQL query finds, by default in the last hour. With the id\n"
    "of a trace of any time, it prints its spans below their parents. On a terminal, control\n"
    "characters are escaped.\n";

/* ---- A search ---- */

static enum tide_err print_found(const json_t *response, struct tide_diag *diag)
{
    const json_t *traces = json_object_get(response, "traces");
    struct tide_buf line = {0};
    enum tide_err err = TIDE_OK;

    if (!json_is_array(traces))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not one of Tempo's API");
    for (size_t i = 0; err == TIDE_OK && i < json_array_size(traces); i++) {
        const json_t *trace = json_array_get(traces, i);
        const struct tide_slice id = query_text(json_object_get(trace, "traceID"));
        char time[TIDE_RFC3339_TEXT_MAX];
        int64_t start_ns = 0;

        (void)tide_number_parse_i64(query_text(json_object_get(trace, "startTimeUnixNano")),
                                    &start_ns);
        for (size_t digits = id.len; digits < TRACE_ID_DIGITS; digits++)
            tide_buf_byte(&line, '0');
        tide_buf_slice(&line, id);
        tide_buf_printf(&line, " %s %7lld ms  ", tide_rfc3339_write(start_ns, 1000000000, 3, time),
                        json_integer_value(json_object_get(trace, "durationMs")));
        tide_buf_slice(&line, query_text(json_object_get(trace, "rootServiceName")));
        tide_buf_str(&line, ": ");
        tide_buf_slice(&line, query_text(json_object_get(trace, "rootTraceName")));
        err = query_print_line(&line);
    }
    tide_buf_deinit(&line);
    return err;
}

static void write_search(struct tide_buf *form, const struct query_options *options,
                         const char *query, uint32_t limit)
{
    int64_t start_ms, end_ms;

    query_range(options, &start_ms, &end_ms);
    tide_buf_printf(form, "start=%.3f&end=%.3f&limit=%u&spss=1&q=", (double)start_ms / 1000,
                    (double)end_ms / 1000, limit);
    tide_buf_percent_encoded(form, tide_slice_str(query));
}

/* ---- One trace ---- */

struct span {
    const json_t *json;
    struct tide_slice id;
    double start_us;
    struct span *parent, *first_child, *next_sibling;
    bool is_printed;
};

struct tree {
    const json_t *processes;
    double start_us;
    struct tide_buf line;
};

static int by_start(const void *a, const void *b)
{
    const struct span *x = a, *y = b;

    return x->start_us != y->start_us ? (x->start_us < y->start_us ? -1 : 1)
                                      : tide_slice_cmp(x->id, y->id);
}

static bool has_text(const json_t *object, const char *key, const char *text)
{
    return tide_slice_eq(query_text(json_object_get(object, key)), tide_slice_str(text));
}

static bool has_failed(const json_t *span)
{
    const json_t *tags = json_object_get(span, "tags");

    for (size_t i = 0; i < json_array_size(tags); i++)
        if (has_text(json_array_get(tags, i), "key", "error") &&
            json_is_true(json_object_get(json_array_get(tags, i), "value")))
            return true;
    return false;
}

/* Links spans that are sorted by start to their parents. */
static enum tide_err link_spans(struct span *spans, size_t count)
{
    json_t *by_id = json_object();
    bool failed = by_id == NULL;

    for (size_t i = 0; !failed && i < count; i++)
        failed = spans[i].id.len > 0 && json_object_set_new(by_id, (const char *)spans[i].id.ptr,
                                                            json_integer((json_int_t)i)) != 0;
    for (size_t i = count; !failed && i-- > 0;) {
        const json_t *reference = json_array_get(json_object_get(spans[i].json, "references"), 0);
        const json_t *index =
            json_object_get(by_id, json_string_value(json_object_get(reference, "spanID")));

        if (index == NULL || !has_text(reference, "refType", "CHILD_OF"))
            continue;
        spans[i].parent = &spans[json_integer_value(index)];
        spans[i].next_sibling = spans[i].parent->first_child;
        spans[i].parent->first_child = &spans[i];
    }
    json_decref(by_id);
    return failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err print_span(struct tree *tree, struct span *span, size_t depth)
{
    const json_t *process = json_object_get(
        tree->processes, json_string_value(json_object_get(span->json, "processID")));

    span->is_printed = true;
    tide_buf_printf(&tree->line, "%12.3f %12.3f  %*s", (span->start_us - tree->start_us) / 1000,
                    json_number_value(json_object_get(span->json, "duration")) / 1000,
                    (int)(depth < DEPTH_MAX ? depth : DEPTH_MAX) * 2, "");
    tide_buf_slice(&tree->line, query_text(json_object_get(process, "serviceName")));
    tide_buf_str(&tree->line, ": ");
    tide_buf_slice(&tree->line, query_text(json_object_get(span->json, "operationName")));
    tide_buf_str(&tree->line, has_failed(span->json) ? "  ERROR" : "");
    return query_print_line(&tree->line);
}

/* Prints a span and its descendants. It does not recurse, because senders choose the depth. If the
 * span is part of a cycle, it is met again as a descendant, and skipped. */
static enum tide_err print_subtree(struct tree *tree, struct span *root)
{
    struct span *span = root;
    size_t depth = 0;
    enum tide_err err = TIDE_OK;

    do {
        const bool is_new = !span->is_printed;

        if (is_new)
            err = print_span(tree, span, depth);
        if (is_new && span->first_child != NULL) {
            span = span->first_child;
            depth++;
            continue;
        }
        for (; depth > 0 && span->next_sibling == NULL; depth--)
            span = span->parent;
        span = span->next_sibling;
    } while (err == TIDE_OK && depth > 0);
    return err;
}

static enum tide_err print_trace(const json_t *response, struct tide_diag *diag)
{
    const json_t *trace = json_array_get(json_object_get(response, "data"), 0);
    const json_t *list = json_object_get(trace, "spans");
    const size_t count = json_array_size(list);
    struct tree tree = {.processes = json_object_get(trace, "processes")};
    struct span *spans;
    enum tide_err err;

    if (count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the response is not one of Jaeger's API");
    spans = tide_mem_array(count, sizeof(*spans));
    if (spans == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const json_t *span = json_array_get(list, i);

        spans[i] = (struct span){.json = span,
                                 .id = query_text(json_object_get(span, "spanID")),
                                 .start_us = json_number_value(json_object_get(span, "startTime"))};
    }
    qsort(spans, count, sizeof(*spans), by_start);
    tree.start_us = spans[0].start_us;
    err = link_spans(spans, count);
    printf("%12s %12s  %s\n", "START ms", "DURATION ms", "SPAN");
    /* The second pass finds cycles, which have no root. */
    for (size_t i = 0; err == TIDE_OK && i < 2 * count; i++)
        if (i < count ? spans[i].parent == NULL : !spans[i - count].is_printed)
            err = print_subtree(&tree, &spans[i % count]);
    query_print_warnings(json_object_get(trace, "warnings"));
    tide_buf_deinit(&tree.line);
    tide_mem_free(spans);
    return err;
}

/* ---- The command ---- */

static bool is_trace_id(const char *text)
{
    const size_t digits = strspn(text, "0123456789abcdefABCDEF");

    return digits > 0 && digits <= TRACE_ID_DIGITS && text[digits] == '\0';
}

int traces_cli(int argc, char **argv)
{
    uint32_t limit = 20;
    bool as_json = false, by_id;
    const struct tide_option_row rows[] = {
        {"--limit N", TIDE_OPTION_COUNT, &limit, "Maximum number of traces (default: 20)."},
        {"--json", TIDE_OPTION_FLAG, &as_json,
         "Print the response: of Tempo's API for a search, and of Jaeger's for a trace, with all "
         "attributes and events."},
    };
    struct query_options options;
    struct tide_diag diag = {{0}};
    struct tide_buf form = {0};
    char path[64] = "/tempo/api/search";
    json_t *response = NULL;
    int count = 0;
    enum tide_err err;

    if (query_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &count, &options, &diag) !=
        TIDE_OK)
        return tide_options_failure("traces", diag.text);
    if (count > 1)
        return tide_options_failure(
            "traces", "expected a trace id, or one query in quotes, such as '{status=error}'");
    by_id = count == 1 && is_trace_id(argv[1]);
    if (by_id)
        (void)snprintf(path, sizeof(path), "/jaeger/api/traces/%s", argv[1]);
    else
        write_search(&form, &options, count == 1 ? argv[1] : "{}", limit);
    err = query_request(&options, path, by_id ? NULL : &form, &response, &diag);
    if (err == TIDE_OK && as_json)
        query_print_json(response);
    else if (err == TIDE_OK)
        err = by_id ? print_trace(response, &diag) : print_found(response, &diag);
    json_decref(response);
    tide_buf_deinit(&form);
    return query_finish("traces", err, &diag);
}
