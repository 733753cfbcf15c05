/* tidemark logs: prints the result of a LogQL query, and follows new lines. */
#include "cli.h"

#include "client.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/base/text.h"

#include <stdio.h>
#include <stdlib.h>

#define NS_PER_S INT64_C(1000000000)

static const char usage[] =
    "Usage: tidemark logs QUERY [options]\n"
    "\n"
    "Prints the newest lines that a LogQL query finds, by default in the last hour, the oldest of\n"
    "them first. For a metric query it prints the samples. On a terminal, control characters are\n"
    "escaped.\n";

enum output { OUTPUT_DEFAULT, OUTPUT_RAW, OUTPUT_JSONL, OUTPUTS };

struct printer {
    enum output output;
    bool is_backward;         /* The entries of each stream arrive with the newest first. */
    bool follows;             /* The body is a series of lines, each a message. */
    struct tide_buf received; /* What has not been printed yet. */
    struct tide_buf line;
};

/* An entry, or a sample of a metric query. */
struct row {
    int64_t time_ns;
    int64_t order; /* Among rows with the same time. */
    json_t *labels, *text, *categories;
};

/* ---- Printing ---- */

static void add_time(struct tide_buf *out, int64_t time_ns, bool with_ns)
{
    char text[TIDE_RFC3339_TEXT_MAX];

    tide_buf_str(out, tide_rfc3339_write(time_ns, NS_PER_S, with_ns ? 9 : 3, text));
}

static void add_json(struct tide_buf *out, const struct row *row)
{
    json_t *object;
    char *text;

    add_time(out, row->time_ns, true);
    object = out->failed ? NULL
                         : json_pack("{s:s%,s:O,s:O}", "timestamp", (const char *)out->ptr,
                                     out->len, "labels", row->labels, "line", row->text);
    (void)json_object_update(object, row->categories);
    text = json_dumps(object, JSON_COMPACT);
    out->len = 0;
    out->failed |= text == NULL;
    tide_buf_str(out, text != NULL ? text : "");
    free(text);
    json_decref(object);
}

static enum tide_err print_row(struct printer *p, const struct row *row)
{
    if (p->output == OUTPUT_DEFAULT) {
        add_time(&p->line, row->time_ns, false);
        tide_buf_byte(&p->line, ' ');
        query_add_labels(&p->line, row->labels);
        tide_buf_byte(&p->line, ' ');
    }
    if (p->output == OUTPUT_JSONL)
        add_json(&p->line, row);
    else
        tide_buf_slice(&p->line, query_text(row->text));
    return query_print_line(&p->line);
}

/* ---- Responses ---- */

static int compare_rows(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    return x->time_ns != y->time_ns ? (x->time_ns > y->time_ns ? 1 : -1)
                                    : (x->order > y->order) - (x->order < y->order);
}

/* Reads [time, text] or [time, text, categories]. Returns false if the value is anything else. */
static bool read_row(const json_t *value, struct row *row)
{
    const json_t *time = json_array_get(value, 0);
    const double seconds = json_number_value(time);

    row->text = json_array_get(value, 1);
    row->categories = json_array_get(value, 2);
    if (!json_is_string(row->text) || !json_is_object(row->labels))
        return false;
    if (!json_is_number(time))
        return tide_number_parse_i64(query_text(time), &row->time_ns);
    if (seconds < 0 || seconds > 9e9)
        return false;
    row->time_ns = tide_seconds_to_ms(seconds) * 1000000;
    return true;
}

/* Prints the values of all streams or series in the order of time. */
static enum tide_err print_streams(struct printer *p, const json_t *streams)
{
    struct row *rows = NULL;
    size_t count = 0, capacity = 0;
    enum tide_err err = json_is_array(streams) ? TIDE_OK : TIDE_ERR_INVALID;

    for (size_t s = 0; s < json_array_size(streams) && err == TIDE_OK; s++) {
        const json_t *stream = json_array_get(streams, s);
        const json_t *values = json_object_get(stream, "values");
        json_t *metric = json_object_get(stream, "metric");

        err = tide_mem_grow((void **)&rows, &capacity, count + json_array_size(values),
                            sizeof(*rows));
        for (size_t i = 0; i < json_array_size(values) && err == TIDE_OK; i++, count++) {
            rows[count] = (struct row){
                .order = p->is_backward && metric == NULL ? -(int64_t)count : (int64_t)count,
                .labels = metric != NULL ? metric : json_object_get(stream, "stream")};
            if (!read_row(json_array_get(values, i), &rows[count]))
                err = TIDE_ERR_INVALID;
        }
    }
    if (err == TIDE_OK && count > 0)
        qsort(rows, count, sizeof(*rows), compare_rows);
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = print_row(p, &rows[i]);
    tide_mem_free(rows);
    return err;
}

static enum tide_err print_message(struct printer *p, struct tide_slice text,
                                   struct tide_diag *diag)
{
    json_t *root = json_loadb((const char *)text.ptr, text.len, JSON_ALLOW_NUL, NULL);
    const char *error = json_string_value(json_object_get(root, "error"));
    enum tide_err err;

    if (error != NULL)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "%s", error);
    else
        err =
            print_streams(p, p->follows ? json_object_get(root, "streams")
                                        : json_object_get(json_object_get(root, "data"), "result"));
    query_print_warnings(json_object_get(root, "warnings"));
    json_decref(root);
    if (err == TIDE_ERR_INVALID)
        return tide_diag_err(diag, err, "the response is not one of Loki's API");
    if (err == TIDE_OK && fflush(stdout) != 0)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot write to the standard output");
    return err;
}

static enum tide_err begin_body(void *context, struct tide_diag *diag)
{
    (void)diag;
    tide_buf_reset(&((struct printer *)context)->received);
    return TIDE_OK;
}

static enum tide_err take_body(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct printer *p = context;
    enum tide_err err = TIDE_OK;

    while (bytes.len > 0 && err == TIDE_OK) {
        const uint8_t *end = p->follows ? memchr(bytes.ptr, '\n', bytes.len) : NULL;
        const size_t len = end == NULL ? bytes.len : (size_t)(end - bytes.ptr) + 1;

        if (p->received.len + len > QUERY_RESPONSE_BYTES_MAX)
            return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the response is larger than 1 GiB");
        tide_buf_add(&p->received, bytes.ptr, len);
        bytes = (struct tide_slice){bytes.ptr + len, bytes.len - len};
        err = tide_buf_ok(&p->received);
        if (err == TIDE_OK && end != NULL && p->received.len > 1) /* Not a heartbeat. */
            err = print_message(p, tide_buf_view(&p->received), diag);
        if (end != NULL)
            p->received.len = 0;
    }
    return err;
}

/* ---- The command ---- */

static void add_time_param(struct tide_buf *path, const char *name, int64_t ms, const char *unit)
{
    if (ms != QUERY_UNSET)
        tide_buf_printf(path, "&%s=%lld%s", name, (long long)ms, unit);
}

/* Reads the command line, and writes the path of the request with a NUL. */
static enum tide_err read_arguments(int argc, char **argv, struct query_options *options,
                                    struct printer *p, struct tide_buf *path,
                                    struct tide_diag *diag)
{
    static const char *const outputs[OUTPUTS] = {"default", "raw", "jsonl"};
    int64_t step_ms = QUERY_UNSET;
    const char *output = outputs[OUTPUT_DEFAULT];
    uint32_t limit = 0;
    bool forward = false;
    int rest_count = 0;
    const struct tide_option_row rows[] = {
        {"-f, --follow", TIDE_OPTION_FLAG, &p->follows, "Go on printing lines as they arrive."},
        {"--limit N", TIDE_OPTION_COUNT, &limit, "Maximum number of lines (default: 100)."},
        {"--forward", TIDE_OPTION_FLAG, &forward,
         "Print the oldest lines of the range instead of the newest."},
        {"--step DURATION", TIDE_OPTION_DURATION, &step_ms,
         "Resolution of a metric query (default: 1/250 of the range)."},
        {"--output default|raw|jsonl", TIDE_OPTION_TEXT, &output,
         "default: time, labels and line. raw: only the line. jsonl: an object for each line, also "
         "with metadata and parsed labels."},
    };
    const enum tide_err err =
        query_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &rest_count, options, diag);

    if (err != TIDE_OK)
        return err;
    if (rest_count != 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected one query in quotes, such as '{service_name=\"api\"}'");
    while (p->output < OUTPUTS && strcmp(output, outputs[p->output]) != 0)
        p->output++;
    if (p->output == OUTPUTS)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--output must be default, raw or jsonl");
    if (p->follows && (options->to_ms != QUERY_UNSET || forward))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--follow takes neither --to nor --forward");
    p->is_backward = !p->follows && !forward;
    tide_buf_printf(path,
                    "/loki/api/v1/%s?direction=%s&query=", p->follows ? "tail" : "query_range",
                    forward ? "forward" : "backward");
    tide_buf_percent_encoded(path, tide_slice_str(argv[1]));
    add_time_param(path, "since", options->since_ms, "ms");
    add_time_param(path, "step", step_ms, "ms");
    add_time_param(path, "start", options->from_ms, "e-3");
    add_time_param(path, "end", options->to_ms, "e-3");
    if (limit > 0)
        tide_buf_printf(path, "&limit=%u", limit);
    tide_buf_byte(path, '\0');
    return tide_buf_ok(path);
}

static enum tide_err print_logs(const struct tide_client_options *options, const char *path,
                                struct printer *p, struct tide_diag *diag)
{
    const struct tide_client_sink sink = {begin_body, take_body, p};
    struct tide_client *client = NULL;
    struct tide_client_answer answer;
    enum tide_err err = tide_client_new(options, &client, diag);

    if (err == TIDE_OK)
        err = tide_client_get(client, path, &sink, &answer, diag);
    tide_client_free(client);
    if (err != TIDE_OK)
        return err;
    if (answer.status >= 300)
        return tide_diag_err(diag, TIDE_ERR_EXECUTION, "status %ld: %s", answer.status,
                             answer.text);
    return p->follows ? tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the server has ended the tail")
                      : print_message(p, tide_buf_view(&p->received), diag);
}

int logs_cli(int argc, char **argv)
{
    struct query_options options;
    struct printer printer = {.output = OUTPUT_DEFAULT};
    struct tide_diag diag = {{0}};
    struct tide_buf path = {0};
    int code;

    if (read_arguments(argc, argv, &options, &printer, &path, &diag) != TIDE_OK) {
        code = tide_options_failure("logs", diag.text);
    } else {
        options.client.header = "X-Loki-Response-Encoding-Flags: categorize-labels";
        code = query_finish(
            "logs", print_logs(&options.client, (const char *)path.ptr, &printer, &diag), &diag);
    }
    tide_buf_deinit(&path);
    tide_buf_deinit(&printer.received);
    tide_buf_deinit(&printer.line);
    return code;
}
