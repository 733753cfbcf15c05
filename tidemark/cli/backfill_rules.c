#include "cli.h"

#include "tide/base/clock.h"
#include "tide/base/text.h"
#include "tide/command/api.h"
#include "tide/command/options.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <unistd.h>

#define PATH "/api/v1/ruler/backfill"
#define BAR_WIDTH 30
/* How often the progress is printed if standard error is no terminal. */
#define PROGRESS_MS 10000

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_INCOMPLETE = 3 };

static const char usage[] =
    "Usage: tidemark backfill-rules --url http://HOST:PORT --from TIME [options]\n"
    "\n"
    "Evaluates the recording rules of a running Tidemark for past times, and stores the\n"
    "results that are missing. Existing results never change, so the command can be repeated.\n"
    "Exits with 3 if some evaluations failed or some results were rejected.\n";

struct backfill {
    struct tide_client_options client;
    const char *file, *group, *rule; /* Empty: all. */
    int64_t from_ms, to_ms;

    struct tide_api api;
    size_t group_count, groups_done;
    int64_t printed_ms; /* When the progress was last printed. */
    uint64_t written, refused, skipped, failed;
    struct tide_diag last_error; /* This says why an evaluation has failed last. */
};

static void show_progress(struct backfill *b, int64_t next_ms)
{
    const double part = (double)(next_ms - b->from_ms) / (double)(b->to_ms - b->from_ms);
    const double done = ((double)b->groups_done + part) / (double)b->group_count;
    const bool is_terminal = isatty(STDERR_FILENO);
    const int64_t now_ms = tide_clock_mono_ms();
    char bar[BAR_WIDTH + 1] = "";

    if (!is_terminal && done < 1 && now_ms - b->printed_ms < PROGRESS_MS)
        return;
    b->printed_ms = now_ms;
    for (int i = 0; i < BAR_WIDTH; i++)
        bar[i] = i + 1 <= done * BAR_WIDTH ? '#' : '-';
    fprintf(stderr, "[%s] %3d%%  group %zu of %zu%c", bar, (int)(done * 100), b->groups_done + 1,
            b->group_count, is_terminal && done < 1 ? '\r' : '\n');
}

/* Sends a request about these groups, and parses the response. The caller frees *root.
 * start_ms  The start of the next step; negative: the groups are listed. */
static enum tide_err request(struct backfill *b, const char *file, const char *group, bool is_logql,
                             int64_t start_ms, json_t **root, struct tide_diag *diag)
{
    struct tide_buf path = {0};
    enum tide_err err;

    tide_buf_str(&path, PATH "?file=");
    tide_buf_percent_encoded(&path, tide_slice_str(file));
    tide_buf_str(&path, "&group=");
    tide_buf_percent_encoded(&path, tide_slice_str(group));
    tide_buf_str(&path, "&rule=");
    tide_buf_percent_encoded(&path, tide_slice_str(b->rule));
    if (is_logql)
        tide_buf_str(&path, "&logql=true");
    if (start_ms >= 0)
        tide_buf_printf(&path, "&start=%.3f&end=%.3f", (double)start_ms / 1000,
                        (double)b->to_ms / 1000);
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = (start_ms >= 0 ? tide_api_post : tide_api_get)(&b->api, (const char *)path.ptr, diag);
    tide_buf_deinit(&path);
    *root = err == TIDE_OK ? json_loadb((const char *)b->api.answer.ptr, b->api.answer.len, 0, NULL)
                           : NULL;
    return err;
}

static const json_t *field(const json_t *root, const char *name)
{
    return json_object_get(json_object_get(root, "data"), name);
}

static enum tide_err fill_group(struct backfill *b, const char *file, const char *name,
                                bool is_logql, struct tide_diag *diag)
{
    struct tide_diag warning = {{0}}; /* The first one of the group. */
    enum tide_err err = TIDE_OK;

    for (int64_t next_ms = b->from_ms; next_ms < b->to_ms && err == TIDE_OK;) {
        const int64_t start_ms = next_ms;
        json_t *root;

        err = request(b, file, name, is_logql, start_ms, &root, diag);
        next_ms = json_integer_value(field(root, "nextMs"));
        if (err == TIDE_OK && next_ms <= start_ms)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server makes no progress");
        b->written += (uint64_t)json_integer_value(field(root, "written"));
        b->refused += (uint64_t)json_integer_value(field(root, "refused"));
        b->skipped += (uint64_t)json_integer_value(field(root, "skipped"));
        b->failed += (uint64_t)json_integer_value(field(root, "failed"));
        if (json_is_string(field(root, "lastError")))
            tide_diag_set(&b->last_error, "group \"%s\": %s", name,
                          json_string_value(field(root, "lastError")));
        if (json_is_string(field(root, "warning")))
            tide_diag_set(&warning, "%s", json_string_value(field(root, "warning")));
        json_decref(root);
        if (err == TIDE_OK)
            show_progress(b, next_ms);
    }
    if (warning.text[0] != '\0')
        fprintf(stderr,
                "warning: the results of group \"%s\" were written although a query had a warning: "
                "%s\n",
                name, warning.text);
    return err;
}

static enum tide_err fill_groups(struct backfill *b, struct tide_diag *diag)
{
    json_t *root;
    enum tide_err err = request(b, b->file, b->group, false, -1, &root, diag);
    const json_t *groups = field(root, "groups");

    b->group_count = json_array_size(groups);
    if (err == TIDE_OK && b->group_count == 0)
        err =
            tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                          "no recording rule matches: check --tenant, --file, --group and --rule");
    for (; b->groups_done < b->group_count && err == TIDE_OK; b->groups_done++) {
        const json_t *group = json_array_get(groups, b->groups_done);
        const char *file = json_string_value(json_object_get(group, "file"));
        const char *name = json_string_value(json_object_get(group, "name"));

        err = file == NULL || name == NULL
                  ? tide_diag_err(diag, TIDE_ERR_CORRUPT, "the list of groups is invalid")
                  : fill_group(b, file, name, json_is_true(json_object_get(group, "logql")), diag);
    }
    json_decref(root);
    return err;
}

static enum tide_err read_arguments(int argc, char **argv, struct backfill *b,
                                    struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &b->client.url,
         "A Tidemark; in a cluster, a querier or a ruler."},
        {"--from TIME", TIDE_OPTION_TIMESTAMP, &b->from_ms,
         "The start, inclusive: 2026-01-31T00:00:00Z, or Unix seconds."},
        {"--to TIME", TIDE_OPTION_TIMESTAMP, &b->to_ms, "The end, exclusive (default: now)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &b->client.tenant,
         "The tenant whose rules are evaluated."},
        {"--file PATH", TIDE_OPTION_TEXT, &b->file,
         "Only rules of this file or namespace, as /api/v1/rules shows it."},
        {"--group NAME", TIDE_OPTION_TEXT, &b->group, "Only rules of groups with this name."},
        {"--rule NAME", TIDE_OPTION_TEXT, &b->rule, "Only rules that record this metric."},
        TIDE_CLIENT_LOGIN_OPTION(&b->client.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &b->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    const int64_t now_ms = tide_clock_wall_ms();
    const enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (b->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url http://HOST:PORT is required");
    if (b->from_ms < 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--from TIME is required, and must not be before 1970");
    if (b->to_ms == INT64_MAX)
        b->to_ms = now_ms;
    if (b->from_ms >= b->to_ms)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--from must be before --to, whose default is now");
    return TIDE_OK;
}

int backfill_rules_cli(int argc, char **argv)
{
    struct backfill b = {.client = {.command = "backfill-rules", .retry_for_ms = 300000},
                         .file = "",
                         .group = "",
                         .rule = "",
                         .from_ms = -1,
                         .to_ms = INT64_MAX,
                         .printed_ms = tide_clock_mono_ms()};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (read_arguments(argc, argv, &b, &diag) != TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    err = tide_api_open(&b.client, "", &b.api, &diag);
    if (err == TIDE_OK)
        err = fill_groups(&b, &diag);
    tide_api_close(&b.api);
    printf("wrote %" PRIu64 " results\n", b.written);
    if (b.skipped > 0)
        printf("skipped %" PRIu64 " results between stored ones that have a longer interval; "
               "delete those first if you want all\n",
               b.skipped);
    if (b.refused > 0)
        printf("the store rejected %" PRIu64
               " samples: they are older than the retention, or exceed a limit\n",
               b.refused);
    if (b.failed > 0)
        printf("%" PRIu64 " evaluations failed, the last one in %s\n", b.failed, b.last_error.text);
    if (err != TIDE_OK) {
        fprintf(stderr, "tidemark backfill-rules: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
        return EXIT_FAILED;
    }
    return b.refused > 0 || b.failed > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}
