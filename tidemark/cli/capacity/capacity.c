/* tidemark capacity: says what a Tidemark needs for a load. */
#include "capacity.h"

#include "cli.h"
#include "tide/base/file.h"
#include "tide/base/number.h"

#include <math.h>
#include <stdio.h>

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define GIB 1073741824.0

static const char usage[] =
    "Usage: tidemark capacity --series N [options]\n"
    "       tidemark capacity --from URL [options]\n"
    "\n"
    "Prints how many machines a Tidemark needs for a load, with their cores, memory, disk and\n"
    "network. docs/capacity.md explains how it is calculated.\n"
    "\n"
    "The load:\n"
    "  --series N            series that get samples, such as 100k or 2M\n"
    "  --interval DURATION   each has a sample that often (default: 15s)\n"
    "  --retention DURATION  how long samples are kept (default: 1y)\n"
    "  --churn SHARE         of the series are replaced by new ones each hour (default: 0.02)\n"
    "  --queries N           queries a second, also those of rules (default: 10)\n"
    "  --samples-read N      by each query (default: those of 1,000 series in an hour)\n"
    "  --from URL            a running Prometheus, Mimir or Tidemark whose load is taken; may be\n"
    "                        repeated, and then their loads are added. Name each distributor and\n"
    "                        querier of a Tidemark cluster. What is given above counts more\n"
    "  --watch DURATION      how long its metrics are watched (default: 30s)\n"
    "  --tenant NAME, --http-config-file FILE  with --from, as for import\n"
    "The cluster:\n"
    "  --replicas N          1, 3 or 5 copies of each sample (default: 3)\n"
    "  --zones N             a whole zone may fail, and not only one node\n"
    "  --cores N, --memory SIZE, --disk SIZE  of each machine (default: 4, 16GiB, and a disk that\n"
    "                        is large enough)\n"
    "  --prices FILE         machines to choose from, with prices: the cheapest is taken\n"
    "The costs:\n"
    "  --profile FILE        of a Tidemark on such a machine, from tidemark bench --save\n"
    "                        (default: a reference machine, which is named)\n"
    "  --json                for programs\n";

struct arguments {
    uint32_t series, replicas, zones;
    int64_t interval_ms, retention_ms, watch_ms;
    double churn, queries, samples_read, cores; /* NAN: not given. */
    uint64_t memory_bytes, disk_bytes;
    struct option_texts from;
    struct http_client_options client;
    const char *prices, *profile;
    bool json;
};

static enum tide_err read_arguments(int argc, char **argv, struct arguments *a,
                                    struct tide_diag *diag)
{
    const char *retention = NULL;
    const struct option_row rows[] = {
        {"--series", OPTION_COUNT, &a->series},
        {"--interval", OPTION_DURATION, &a->interval_ms},
        {"--retention", OPTION_TEXT, &retention},
        {"--churn", OPTION_NUMBER, &a->churn},
        {"--queries", OPTION_NUMBER, &a->queries},
        {"--samples-read", OPTION_NUMBER, &a->samples_read},
        {"--from", OPTION_TEXTS, &a->from},
        {"--watch", OPTION_DURATION, &a->watch_ms},
        {"--tenant", OPTION_TEXT, &a->client.tenant},
        {"--http-config-file", OPTION_TEXT, &a->client.login},
        {"--replicas", OPTION_COUNT, &a->replicas},
        {"--zones", OPTION_COUNT, &a->zones},
        {"--cores", OPTION_NUMBER, &a->cores},
        {"--memory", OPTION_BYTES, &a->memory_bytes},
        {"--disk", OPTION_BYTES, &a->disk_bytes},
        {"--prices", OPTION_TEXT, &a->prices},
        {"--profile", OPTION_TEXT, &a->profile},
        {"--json", OPTION_FLAG, &a->json},
    };
    const enum tide_err err =
        options_read(rows, sizeof(rows) / sizeof(rows[0]), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (retention != NULL && tide_duration_is_minutes(tide_slice_str(retention)))
        return tide_diag_err(diag, TIDE_ERR_INVALID, TIDE_RETENTION_IN_MINUTES, "--retention",
                             retention, retention, retention);
    if (retention != NULL &&
        (!tide_duration_parse_months(tide_slice_str(retention), &a->retention_ms) ||
         a->retention_ms == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--retention: \"%s\" is not a duration, such as 90d or 13mo",
                             retention);
    if (a->series == 0 && a->from.count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "say how large the load is: --series, or --from a running server");
    if (a->replicas > 5 || a->replicas % 2 == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--replicas: must be 1, 3 or 5");
    if (a->zones > 0 && a->zones < 3)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--zones: with fewer than 3, a majority of the replicas may fail");
    if (a->zones > 0 && a->replicas == 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--zones: a zone may only fail if there are 3 or 5 replicas");
    if (a->cores <= 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--cores: must be positive");
    if (a->prices != NULL && (!isnan(a->cores) || a->memory_bytes > 0 || a->disk_bytes > 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--prices has the machines, so --cores, --memory and --disk do not go "
                             "with it");
    return TIDE_OK;
}

/* ---- The load ---- */

/* Returns what was given, or the fallback if that is NAN. */
static double choose(double given, double fallback, enum origin *origin)
{
    *origin = isnan(given) ? ORIGIN_ASSUMED : ORIGIN_GIVEN;
    return isnan(given) ? fallback : given;
}

static double seconds_of(int64_t ms)
{
    return ms == 0 ? NAN : (double)ms / 1000;
}

static enum tide_err find_load(const struct arguments *a, struct asked *asked,
                               struct running *running, struct tide_diag *diag)
{
    struct capacity_load *load = &asked->load;
    enum tide_err err = TIDE_OK;

    load->series = choose(a->series == 0 ? NAN : (double)a->series, 0, &asked->series);
    load->interval_s = choose(seconds_of(a->interval_ms), 15, &asked->interval);
    load->retention_s = choose(seconds_of(a->retention_ms), 365 * 86400.0, &asked->retention);
    load->churn_per_hour = choose(a->churn, 0.02, &asked->churn);
    load->queries_per_s = choose(a->queries, 10, &asked->queries);
    load->samples_read = choose(a->samples_read, NAN, &asked->samples_read);
    load->replicas = a->replicas;
    load->zones = a->zones;
    if (a->from.count > 0)
        err = running_read(&a->from, &a->client, a->watch_ms, asked, running, diag);
    if (isnan(load->samples_read))
        load->samples_read = 1000 * 3600 / load->interval_s;
    return err;
}

/* ---- Costs and prices ---- */

static enum tide_err read_json(const char *path, json_t **out, struct tide_diag *diag)
{
    struct tide_buf text = {0};
    json_error_t error;
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK) {
        *out = json_loadb((const char *)text.ptr, text.len, 0, &error);
        if (*out == NULL)
            err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: line %d: %s", path, error.line,
                                error.text);
    }
    tide_buf_deinit(&text);
    return err;
}

/* Puts the name of the file before what is wrong in it. */
static enum tide_err wrong_file(const char *path, enum tide_err err, struct tide_diag *diag)
{
    const struct tide_diag cause = *diag;

    diag->text[0] = '\0'; /* Else the first text stays. */
    return err == TIDE_OK ? err : tide_diag_err(diag, err, "%s: %s", path, cause.text);
}

static enum tide_err find_costs(const struct arguments *a, const struct capacity_load *load,
                                const struct running *running, struct capacity_model *model,
                                struct costs_source *source, struct tide_diag *diag)
{
    json_t *profile = NULL;
    enum tide_err err = TIDE_OK;

    costs_reference(model, source);
    if (a->profile != NULL) {
        err = read_json(a->profile, &profile, diag);
        if (err == TIDE_OK)
            err = wrong_file(a->profile, costs_fit(profile, model, source, diag), diag);
        json_decref(profile);
    }
    costs_fit_blocks(running->blocks, load->series, model);
    return err;
}

static enum tide_err find_prices(const char *path, struct prices *out, struct tide_diag *diag)
{
    json_t *file = NULL;
    enum tide_err err = read_json(path, &file, diag);

    if (err == TIDE_OK)
        err = wrong_file(path, prices_read(file, out, diag), diag);
    json_decref(file);
    return err;
}

/* Finds the machines that cost least. */
static enum tide_err find_machines(const struct prices *prices, const struct capacity_load *load,
                                   const struct capacity_model *model,
                                   const struct capacity_machine **machine,
                                   struct capacity_plan *out, struct tide_diag *diag)
{
    double least = INFINITY;

    for (size_t i = 0; i < prices->machine_count; i++) {
        struct capacity_plan plan;
        double sum;

        if (capacity_plan(load, model, &prices->machines[i], &plan, diag) != TIDE_OK)
            continue;
        sum = prices_of(prices, &prices->machines[i], &plan).sum;
        if (sum >= least)
            continue;
        least = sum;
        *machine = &prices->machines[i];
        *out = plan;
    }
    return isinf(least) ? TIDE_ERR_INVALID : TIDE_OK; /* Then diag has the reason. */
}

static enum tide_err answer(const struct arguments *a, struct running *running,
                            struct tide_diag *diag)
{
    /* Without a file there is one machine, and it has no price. */
    struct prices prices = {
        .machine_count = 1,
        .machines[0] = {.cores = isnan(a->cores) ? 4 : a->cores,
                        .memory_bytes = a->memory_bytes > 0 ? (double)a->memory_bytes : 16 * GIB,
                        .disk_bytes = (double)a->disk_bytes}};
    struct asked asked = {.series = ORIGIN_ASSUMED};
    struct capacity_model model;
    struct costs_source source;
    struct capacity_plan plan;
    struct answer answer = {.asked = &asked, .model = &model, .source = &source, .plan = &plan};
    enum tide_err err = a->prices == NULL ? TIDE_OK : find_prices(a->prices, &prices, diag);

    if (err == TIDE_OK)
        err = find_load(a, &asked, running, diag);
    if (err == TIDE_OK)
        err = find_costs(a, &asked.load, running, &model, &source, diag);
    if (err == TIDE_OK)
        err = find_machines(&prices, &asked.load, &model, &answer.machine, &plan, diag);
    if (err != TIDE_OK)
        return err;
    answer.prices = a->prices == NULL ? NULL : &prices;
    answer.running = a->from.count == 0 ? NULL : running;
    if (a->json)
        print_json(&answer);
    else
        print_table(&answer);
    return TIDE_OK;
}

int capacity_cli(int argc, char **argv)
{
    struct arguments a = {.replicas = 3,
                          .watch_ms = 30000,
                          .churn = NAN,
                          .queries = NAN,
                          .samples_read = NAN,
                          .cores = NAN,
                          .client = {.command = "capacity", .timeout_ms = 30000}};
    struct running running = {.kind = NULL};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (options_help(argc, argv, usage))
        return 0;
    err = read_arguments(argc, argv, &a, &diag);
    if (err != TIDE_OK)
        return options_failure("capacity", diag.text);
    err = answer(&a, &running, &diag);
    json_decref(running.blocks);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark capacity: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}
