/* tidemark smoke-test: writes a sample and reads it back. `helm test` runs it, because the image
 * has no other program. */
#include "cli.h"

#include "tide/base/clock.h"
#include "tide/command/api.h"
#include "tide/command/options.h"

#include <inttypes.h>
#include <stdio.h>

#define METRIC "tidemark_smoke_test"

static const char usage[] =
    "Usage: tidemark smoke-test [options]\n"
    "\n"
    "Writes one sample of the metric " METRIC ", and reads it back. Exits with 0 if the query\n"
    "returns the sample, otherwise with 1.\n";

/* The value of the sample is its time, so the sample of an earlier run cannot pass for it. */
static enum tide_err write_sample(const struct tide_client_options *options, int64_t time_ms,
                                  struct tide_diag *diag)
{
    struct tide_client *client = NULL;
    struct tide_client_answer answer;
    char line[96];
    enum tide_err err = tide_client_new(options, &client, diag);

    (void)snprintf(line, sizeof(line), METRIC " %" PRId64 " %" PRId64 "\n", time_ms, time_ms);
    if (err == TIDE_OK)
        err = tide_client_post(client, "/api/v1/import/prometheus", tide_slice_str(line), NULL,
                               &answer, diag);
    if (err == TIDE_OK && answer.status >= 300)
        err = tide_diag_err(diag, TIDE_ERR_EXECUTION, "status %ld: %.200s", answer.status,
                            answer.text);
    tide_client_free(client);
    return err;
}

static enum tide_err read_sample(const struct tide_client_options *options, int64_t time_ms,
                                 struct tide_diag *diag)
{
    const struct tide_api_range at = {.end_s = (double)time_ms / 1000};
    struct tide_api api;
    enum tide_err err = tide_api_open(options, "", &api, diag);

    if (err == TIDE_OK)
        err = tide_api_query(&api, METRIC, &at, true, diag);
    if (err == TIDE_OK && tide_api_value(&api) != (double)time_ms)
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the query does not return it");
    tide_api_close(&api);
    return err;
}

static int failure(const char *verb, enum tide_err err, const struct tide_diag *diag)
{
    fprintf(stderr, "tidemark smoke-test: cannot %s the sample: %s\n", verb,
            diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return 1;
}

int smoke_test_cli(int argc, char **argv)
{
    struct tide_client_options options = {.command = "smoke-test",
                                          .url = "http://localhost:9009",
                                          .body = TIDE_CLIENT_BODY_FORM,
                                          .retry_for_ms = 60000};
    const char *query_url = NULL;
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &options.url,
         "A distributor (default: http://localhost:9009)."},
        {"--query-url URL", TIDE_OPTION_TEXT, &query_url,
         "A querier (default: the address for writes)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &options.tenant, "Sent as X-Scope-OrgID."},
        TIDE_CLIENT_LOGIN_OPTION(&options.login),
        {"--timeout DURATION", TIDE_OPTION_DURATION, &options.retry_for_ms,
         "How long a failing request is retried (default: 1m)."},
    };
    const int64_t time_ms = tide_clock_wall_ms();
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure("smoke-test", diag.text);
    options.timeout_ms = options.retry_for_ms;
    err = write_sample(&options, time_ms, &diag);
    if (err != TIDE_OK)
        return failure("write", err, &diag);
    if (query_url != NULL)
        options.url = query_url;
    err = read_sample(&options, time_ms, &diag);
    if (err != TIDE_OK)
        return failure("read", err, &diag);
    printf("wrote a sample of " METRIC " and read it back\n");
    return 0;
}
