#include "client.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/utf8.h"
#include "tide/labels/labels.h"

#include <stdckdint.h>
#include <unistd.h>

#define OWN_OPTIONS_MAX 8u
#define HOUR_MS INT64_C(3600000)

enum tide_err query_options_read(const struct tide_options *own, int argc, char **argv,
                                 int *rest_count, struct query_options *out, struct tide_diag *diag)
{
    const struct tide_option_row shared[] = {
        {"--since DURATION", TIDE_OPTION_TIME, &out->since_ms,
         "How far the time range goes back from its end."},
        {"--from TIME", TIDE_OPTION_TIMESTAMP, &out->from_ms,
         "Instead of --since: the start, as 2026-01-31T00:00:00Z or in Unix seconds."},
        {"--to TIME", TIDE_OPTION_TIMESTAMP, &out->to_ms, "The end (default: now)."},
        {"--url URL", TIDE_OPTION_TEXT, &out->client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &out->client.tenant, "Sent as X-Scope-OrgID."},
        TIDE_CLIENT_LOGIN_OPTION(&out->client.login),
    };
    struct tide_option_row rows[OWN_OPTIONS_MAX + sizeof(shared) / sizeof(shared[0])];
    const struct tide_options all = {own->usage, rows,
                                     own->count + sizeof(shared) / sizeof(shared[0])};
    enum tide_err err;

    TIDE_ASSERT(own->count <= OWN_OPTIONS_MAX);
    memcpy(rows, own->rows, own->count * sizeof(*rows));
    memcpy(rows + own->count, shared, sizeof(shared));
    *out = (struct query_options){.client = {.command = argv[0],
                                             .url = "http://localhost:9009",
                                             .body = TIDE_CLIENT_BODY_FORM},
                                  .since_ms = QUERY_UNSET,
                                  .from_ms = QUERY_UNSET,
                                  .to_ms = QUERY_UNSET};
    err = tide_options_read(&all, argc, argv, rest_count, diag);
    if (err == TIDE_OK && out->since_ms != QUERY_UNSET && out->from_ms != QUERY_UNSET)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "give either --since or --from");
    return err;
}

void query_range(const struct query_options *options, int64_t *start_ms, int64_t *end_ms)
{
    *end_ms = options->to_ms != QUERY_UNSET ? options->to_ms : tide_clock_wall_ms();
    *start_ms = options->from_ms;
    if (*start_ms == QUERY_UNSET &&
        ckd_sub(start_ms, *end_ms, options->since_ms != QUERY_UNSET ? options->since_ms : HOUR_MS))
        *start_ms = *end_ms;
}

/* Returns whether a code point could move the cursor, start a command or reorder the text. */
static bool is_control(uint32_t rune)
{
    return (rune < ' ' && rune != '\t') || (rune >= 0x7f && rune <= 0x9f) ||
           (rune >= 0x202a && rune <= 0x202e) || (rune >= 0x2066 && rune <= 0x2069);
}

/* The line breaks of a text are followed by an indent, so it cannot pose as two. */
static void print_escaped(struct tide_slice line, FILE *out)
{
    for (size_t at = 0; at < line.len;) {
        const size_t from = at;
        const uint32_t rune = tide_utf8_decode(line, &at);

        if (rune == '\n')
            fputs(at < line.len ? "\n    " : "", out);
        else if (is_control(rune))
            fprintf(out, "\\u%04x", rune);
        else
            fwrite(line.ptr + from, 1, at - from, out);
    }
}

/* Prints the quoted texts of the header Warning, which is where Tempo's API has its notices. */
static void print_warning_header(const char *header)
{
    const char *start, *end;

    while ((start = strchr(header, '"')) != NULL && (end = strchr(++start, '"')) != NULL) {
        print_escaped((struct tide_slice){(const uint8_t *)start, (size_t)(end - start)}, stderr);
        fputc('\n', stderr);
        header = end + 1;
    }
}

enum tide_err query_request(const struct query_options *options, const char *path,
                            const struct tide_buf *form, json_t **out, struct tide_diag *diag)
{
    struct tide_buf body = {0};
    struct tide_client_buffer buffer = {&body, 0, QUERY_RESPONSE_BYTES_MAX};
    const struct tide_client_sink sink = tide_client_buffer_sink(&buffer);
    struct tide_client *client = NULL;
    struct tide_client_answer answer;
    enum tide_err err = form == NULL ? TIDE_OK : tide_buf_ok(form);

    if (err == TIDE_OK)
        err = tide_client_new(&options->client, &client, diag);
    if (err == TIDE_OK)
        err = form == NULL
                  ? tide_client_get(client, path, &sink, &answer, diag)
                  : tide_client_post(client, path, tide_buf_view(form), &sink, &answer, diag);
    if (err == TIDE_OK)
        print_warning_header(tide_client_header(client, "Warning"));
    tide_client_free(client);
    if (err == TIDE_OK && answer.status >= 300)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "status %ld: %s", answer.status, answer.text);
    if (err == TIDE_OK) {
        *out = json_loadb((const char *)body.ptr, body.len, JSON_ALLOW_NUL, NULL);
        if (!json_is_object(*out))
            err =
                tide_diag_err(diag, TIDE_ERR_INVALID, "the response to %s is no JSON object", path);
    }
    tide_buf_deinit(&body);
    return err;
}

struct tide_slice query_text(const json_t *string)
{
    return (struct tide_slice){(const uint8_t *)json_string_value(string),
                               json_string_length(string)};
}

void query_add_labels(struct tide_buf *out, json_t *labels)
{
    const char *separator = "", *name;
    json_t *value;

    tide_buf_byte(out, '{');
    json_object_foreach(labels, name, value)
    {
        tide_buf_str(out, separator);
        if (tide_is_identifier(tide_slice_str(name), false))
            tide_buf_str(out, name);
        else
            tide_print_quoted(out, tide_slice_str(name));
        tide_buf_byte(out, '=');
        tide_print_quoted(out, query_text(value));
        separator = ", ";
    }
    tide_buf_byte(out, '}');
}

enum tide_err query_print_line(struct tide_buf *line)
{
    static int is_terminal = -1;

    if (is_terminal < 0)
        is_terminal = isatty(STDOUT_FILENO);
    if (is_terminal)
        print_escaped(tide_buf_view(line), stdout);
    else if (line->len > 0)
        fwrite(line->ptr, 1, line->len, stdout);
    putchar('\n');
    line->len = 0;
    return tide_buf_ok(line);
}

void query_print_json(const json_t *value)
{
    /* 17 digits would show a timestamp as 1.1230000000000001. */
    (void)json_dumpf(value, stdout, JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(16));
    putchar('\n');
}

void query_print_warnings(const json_t *texts)
{
    for (size_t i = 0; i < json_array_size(texts); i++) {
        print_escaped(query_text(json_array_get(texts, i)), stderr);
        fputc('\n', stderr);
    }
}

int query_finish(const char *command, enum tide_err err, struct tide_diag *diag)
{
    if (err == TIDE_OK && (fflush(stdout) != 0 || ferror(stdout)))
        err = tide_diag_err(diag, TIDE_ERR_IO, "cannot write to the standard output");
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark %s: %s\n", command,
                diag->text[0] == '\0' ? tide_err_text(err) : diag->text);
    return err == TIDE_OK ? 0 : 1;
}
