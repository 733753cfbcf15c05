/* tidemark record: its command line, and the order of its work. */
#include "tide/recorder/command.h"

#include "recorder_private.h"
#include "signals/signals_private.h"

#include "queries/queries_private.h"
#include "tide/base/file.h"

#include <errno.h>
#include <unistd.h>

/* Floats take 8 bytes in a recording. The rest of its limit is left for labels and histograms. */
#define SAMPLES_MAX (TIDE_RECORDED_BYTES_MAX / 16)
/* A recording holds 1 GiB, which lines and spans share with the series. */
#define SIGNAL_BYTES_DEFAULT 32000000u
#define SIGNAL_BYTES_MAX 200000000u
#define DAY_S 86400.0
#define SAMPLES_PER_SERIES_MAX 10000u

static const char usage[] =
    "Usage: tidemark record SOURCE... -o FILE [options]\n"
    "       tidemark record [SOURCE...] [--lines FILE] [--spans FILE] -o FILE [options]\n"
    "       tidemark record --show FILE [--json | --list]\n"
    "\n"
    "Records a workload, for `tidemark bench` and `tidemark capacity`: real series with their\n"
    "recent samples, their intervals and their churn, and the queries of rules and dashboards.\n"
    "Targets of every kind are recorded, and stand for the others. The file holds real data.\n"
    "\n"
    "A source is the URL of a Prometheus, VictoriaMetrics, Mimir or Tidemark, which gets one\n"
    "small query at a time. It may also be a file of exposition text, or the URL of an exporter\n"
    "that ends in /metrics.\n";

struct arguments {
    struct record_options options;
    const char *output, *show;
    uint64_t line_bytes_per_day;
    bool json, list;
};

static enum tide_err add_source(struct record_options *options, const char *source,
                                struct tide_diag *diag)
{
    const char *scheme_end = strstr(source, "://");
    const bool is_store =
        scheme_end != NULL &&
        !tide_slice_ends(tide_slice_str(scheme_end + strlen("://")), TIDE_SLICE("/metrics"));
    struct tide_option_texts *list = is_store ? &options->stores : &options->expositions;

    if (list->count == TIDE_OPTION_TEXTS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "there are more than %d sources",
                             TIDE_OPTION_TEXTS_MAX);
    list->items[list->count++] = source;
    return TIDE_OK;
}

/* Returns what is wrong with the arguments, or NULL. */
static const char *find_mistake(const struct arguments *a, int source_count)
{
    const struct record_options *options = &a->options;

    if (a->json && a->list)
        return "--json and --list exclude each other";
    if (a->show != NULL)
        return source_count > 0 || a->output != NULL ? "--show takes no source and no -o" : NULL;
    if (source_count == 0)
        return "expected a source, such as http://localhost:9090";
    if (a->output == NULL)
        return "expected -o FILE";
    if (options->lines.per_s > 0 && options->lines.paths.count == 0)
        return "--lines-per-day needs --lines";
    if (options->spans.per_s > 0 && options->spans.paths.count == 0)
        return "--spans-per-second needs --spans";
    if (options->lines.bytes_max > SIGNAL_BYTES_MAX || options->spans.bytes_max > SIGNAL_BYTES_MAX)
        return "--lines-size and --spans-size must be at most 200MB";
    if (options->sender_count > 2)
        return "--senders must be 1 or 2";
    if (options->query_url != NULL && options->stores.count != 1)
        return "--query-url needs exactly one store";
    if (options->samples_max < 2 || options->samples_max > SAMPLES_PER_SERIES_MAX)
        return "--samples must be from 2 to 10k";
    if ((uint64_t)options->series_max * options->samples_max > SAMPLES_MAX)
        return "--size times --samples must be at most 67M: lower one of them";
    if (options->interval_ms < TIDE_RECORDED_INTERVAL_MS_MIN ||
        options->interval_ms > TIDE_RECORDED_DURATION_MS_MAX / 2 / options->samples_max)
        return "--interval must be at least 100ms, and times --samples at most 15d";
    return NULL;
}

static enum tide_err read_arguments(int argc, char **argv, struct arguments *a,
                                    struct tide_diag *diag)
{
    struct record_options *options = &a->options;
    const struct tide_option_row rows[] = {
        {"-o, --output FILE", TIDE_OPTION_TEXT, &a->output, "The recording to write."},
        {"--size SERIES", TIDE_OPTION_COUNT, &options->series_max,
         "Record at most so many series (default: 40k)."},
        {"--samples N", TIDE_OPTION_COUNT, &options->samples_max,
         "Record at most so many samples of each series (default: 120)."},
        {"--senders N", TIDE_OPTION_COUNT, &options->sender_count,
         "2 if a pair of Prometheus sends each sample twice, otherwise 1 (default: find it out)."},
        TIDE_OPTION_SECTION("Stores"),
        {"--tenant NAME", TIDE_OPTION_TEXTS, &options->tenants,
         "Sent as X-Scope-OrgID. May be repeated."},
        {"--time TIME", TIDE_OPTION_TIMESTAMP, &options->at_ms,
         "Record the series that were active at this time (default: now)."},
        {"--replica-label NAME", TIDE_OPTION_TEXT, &options->replica_label,
         "The label that tells the replicas of a pair apart, if the store has both (default: "
         "one with a usual name, such as prometheus_replica)."},
        {"--query-url URL", TIDE_OPTION_TEXT, &options->query_url,
         "What comes before /api/v1/query, if the store is behind a gateway."},
        TIDE_CLIENT_LOGIN_OPTION(&options->client.login),
        TIDE_OPTION_SECTION("Queries"),
        {"--rules FILE", TIDE_OPTION_TEXTS, &options->rules,
         "Further rule groups, or PrometheusRules. May be a directory or a glob, and may be "
         "repeated."},
        {"--dashboards FILE", TIDE_OPTION_TEXTS, &options->dashboards,
         "Dashboards in Grafana's JSON, or ConfigMaps with them. May be a directory or a glob, and "
         "may be repeated."},
        {"--no-source-rules", TIDE_OPTION_FLAG, &options->skips_rules,
         "Do not record the rules that the store lists, because it will go on evaluating them."},
        TIDE_OPTION_SECTION("Exposition text"),
        {"--interval DURATION", TIDE_OPTION_DURATION, &options->interval_ms,
         "The time between the scrapes in a file, or of an exporter (default: 15s)."},
        {"--scrapes N", TIDE_OPTION_COUNT, &options->scrape_count,
         "How often an exporter is scraped (default: 8)."},
        TIDE_OPTION_SECTION("Logs and traces"),
        {"--lines FILE", TIDE_OPTION_TEXTS, &options->lines.paths,
         "A log file of one machine, plain or gzipped. May be repeated."},
        {"--lines-per-day SIZE", TIDE_OPTION_BYTES, &a->line_bytes_per_day,
         "How much these files grow in a day (default: from the times in the lines)."},
        {"--lines-size SIZE", TIDE_OPTION_BYTES, &options->lines.bytes_max,
         "Record at most so much of them (default: 32MB)."},
        {"--spans FILE", TIDE_OPTION_TEXTS, &options->spans.paths,
         "Requests of OTLP in JSON or protobuf, as the Collector's file exporter writes them, "
         "plain "
         "or gzipped. May be repeated."},
        {"--spans-per-second N", TIDE_OPTION_NUMBER, &options->spans.per_s,
         "The rate of all spans (default: from their start times)."},
        {"--spans-size SIZE", TIDE_OPTION_BYTES, &options->spans.bytes_max,
         "Record at most so much of them, as protobuf (default: 32MB)."},
        TIDE_OPTION_SECTION("Output"),
        {"--show FILE", TIDE_OPTION_TEXT, &a->show, "Describe an existing recording."},
        {"--json", TIDE_OPTION_FLAG, &a->json, "Print the description as JSON."},
        {"--list", TIDE_OPTION_FLAG, &a->list,
         "Print each series with its weight, and each query, instead."},
    };
    const char *mistake;
    int source_count = 0;
    enum tide_err err =
        tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &source_count, diag);

    for (int i = 1; i <= source_count && err == TIDE_OK; i++)
        err = add_source(options, argv[i], diag);
    if (err != TIDE_OK)
        return err;
    options->lines.per_s = (double)a->line_bytes_per_day / DAY_S;
    source_count += (int)(options->lines.paths.count + options->spans.paths.count);
    mistake = find_mistake(a, source_count);
    return mistake == NULL ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_INVALID, "%s", mistake);
}

/* Fails before the sources are read, if the file cannot be written afterwards. */
static enum tide_err check_output(struct recorder *recorder, const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *directory =
        slash == NULL ? "."
                      : tide_arena_printf(recorder->arena, "%.*s/", (int)(slash - path), path);

    if (directory == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (access(directory, W_OK) != 0)
        return tide_file_failure(recorder->diag, "create", path, errno);
    return TIDE_OK;
}

static enum tide_err record(struct recorder *recorder, const char *path)
{
    const struct record_options *options = recorder->options;
    struct query_files files = {0};
    enum tide_err err = check_output(recorder, path);

    if (err == TIDE_OK)
        err = tide__query_files_read(&options->rules, &options->dashboards, &files, recorder->diag);
    recorder->query_files = &files;
    recorder->recording.tenant_count =
        options->tenants.count > 0 ? (uint32_t)options->tenants.count : 1;
    recorder->recording.sender_count = 1;
    if (err == TIDE_OK && options->lines.paths.count > 0)
        err = tide__record_lines(recorder);
    if (err == TIDE_OK && options->spans.paths.count > 0)
        err = tide__record_spans(recorder);
    if (err == TIDE_OK && options->expositions.count > 0)
        err = tide__record_expositions(recorder);
    if (err == TIDE_OK && options->stores.count > 0)
        err = tide__record_stores(recorder);
    if (err == TIDE_OK && options->stores.count > 0 && recorder->targets.len == 0)
        err = tide_diag_err(recorder->diag, TIDE_ERR_NOT_FOUND,
                            "no series could be read: raise --size, or the limits of the store");
    if (err == TIDE_OK && options->stores.count == 0)
        err = tide__record_queries(
            recorder, &(struct query_source){.end_ms = recorder->recording.end_ms}, 1, &files);
    recorder->query_files = NULL;
    tide__query_files_deinit(&files);
    if (err == TIDE_OK)
        err = tide__recorder_finish(recorder);
    return err == TIDE_OK ? tide_recording_save(&recorder->recording, path, recorder->diag) : err;
}

static enum tide_err describe(const struct arguments *a, const struct tide_recording *recording,
                              struct tide_diag *diag)
{
    struct tide_buf text = {0};
    enum tide_err err;

    if (a->list)
        tide__summary_list(recording, &text);
    else if (a->json)
        tide__summary_json(recording, &text);
    else
        tide__summary_text(recording, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK && text.len > 0 &&
        (fwrite(text.ptr, 1, text.len, stdout) != text.len || fflush(stdout) != 0))
        err = tide_file_failure(diag, "write to", "the standard output", errno);
    tide_buf_deinit(&text);
    return err;
}

int tide_record_command(int argc, char **argv)
{
    struct arguments a = {.options = {.client = {.command = "record", .timeout_ms = 120000},
                                      .lines = {.bytes_max = SIGNAL_BYTES_DEFAULT},
                                      .spans = {.bytes_max = SIGNAL_BYTES_DEFAULT},
                                      .series_max = 40000,
                                      .samples_max = 120,
                                      .scrape_count = 8,
                                      .interval_ms = 15000}};
    struct tide_diag diag = {""};
    struct recorder recorder = {.options = &a.options, .diag = &diag};
    enum tide_err err = read_arguments(argc, argv, &a, &diag);

    if (err != TIDE_OK)
        return tide_options_failure("record", diag.text);
    recorder.arena = tide_arena_new(0);
    if (recorder.arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    else if (a.show != NULL)
        err = tide_recording_load(a.show, recorder.arena, &recorder.recording, &diag);
    else
        err = record(&recorder, a.output);
    if (err == TIDE_OK)
        err = describe(&a, &recorder.recording, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark record: %s\n",
                diag.text[0] != 0 ? diag.text : tide_err_text(err));
    tide__recorder_deinit(&recorder);
    tide_arena_free(recorder.arena);
    return err != TIDE_OK;
}
