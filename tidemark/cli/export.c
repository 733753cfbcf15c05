/* The command line of tidemark export. */
#include "cli.h"

#include "tide/base/clock.h"
#include "tide/export/export.h"

static const char usage[] =
    "Usage: tidemark export --url http://HOST:PORT --from TIME [options] DIR\n"
    "\n"
    "Exports samples as Prometheus TSDB blocks into DIR, which Prometheus can use as its data\n"
    "directory. `tidemark import` reads them back.\n";

static enum tide_err read_arguments(int argc, char **argv, struct tide_export_options *options,
                                    struct tide_export **export, struct tide_diag *diag)
{
    struct tide_option_texts matches = {.count = 0};
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &options->client.url, "The Tidemark to read from."},
        {"--from TIME", TIDE_OPTION_TIMESTAMP, &options->from_ms,
         "The start, inclusive: 2026-01-31T00:00:00Z, or Unix seconds."},
        {"--to TIME", TIDE_OPTION_TIMESTAMP, &options->to_ms, "The end, exclusive (default: now)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &options->client.tenant, "The tenant to export."},
        {"--match SELECTOR", TIDE_OPTION_TEXTS, &matches,
         "Only these series, such as 'up{job=\"api\"}'. May be repeated."},
        {"--drop-start-timestamps", TIDE_OPTION_FLAG, &options->drops_starts,
         "Export samples without their start timestamps, instead of failing."},
        TIDE_CLIENT_LOGIN_OPTION(&options->client.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &options->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    struct tide_diag cause = {{0}};
    int rest_count = 0;
    enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &rest_count, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_export_new(&matches, export, &cause);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "--match: %s", cause.text);
    if (options->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url http://HOST:PORT is required");
    if (options->from_ms == INT64_MIN)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--from TIME is required");
    if (rest_count != 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "expected one output directory");
    options->dir = argv[1];
    return TIDE_OK;
}

int export_cli(int argc, char **argv)
{
    struct tide_export_options options = {.client = {.command = "export", .retry_for_ms = 300000},
                                          .from_ms = INT64_MIN,
                                          .to_ms = tide_clock_wall_ms()};
    struct tide_export *export = NULL;
    struct tide_diag diag = {{0}};
    enum tide_err err = read_arguments(argc, argv, &options, &export, &diag);
    const bool is_wrong_usage = err != TIDE_OK && err != TIDE_ERR_NO_MEMORY;

    if (err == TIDE_OK)
        err = tide_export_run(export, &options, &diag);
    tide_export_free(export);
    if (is_wrong_usage)
        return tide_options_failure("export", diag.text);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark export: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}
