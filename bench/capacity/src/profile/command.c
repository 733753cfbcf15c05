/* tidemark profile: writes the workload profile of a running store. */
#include "profiler_private.h"

#include "plan/capacity_private.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/capacity/commands.h"
#include "tide/loadtest/store.h"

#include <math.h>
#include <stdlib.h>
#include <unistd.h>

/* Targets of a job whose numbers of series differ by more than this factor are described apart. */
#define SIMILAR_TARGETS 1.2
#define CHURN_RANGE_MS_MIN 900000

static const char usage[] =
    "Usage: tidemark profile http://HOST:PORT [options] > FILE\n"
    "\n"
    "Describes the workload of a running Prometheus, VictoriaMetrics, Mimir or Tidemark, for\n"
    "`tidemark bench` and `tidemark capacity`. The profile has the names of metrics and labels,\n"
    "and no label value. The command only reads, with one query at a time.\n";

struct arguments {
    struct tide_loadtest_store store;
    struct tide_option_texts tenants, rule_files, dashboards;
    int64_t churn_range_ms, watch_ms, at_ms;
};

struct findings {
    struct tide_buf jobs; /* Of struct tide_profile_job. */
    /* Of all jobs; of those whose churn is known; and those of them that end in an hour. */
    double series, watched_series, ended_per_hour;
};

struct target_size {
    const char *instance;
    double series;
};

static enum tide_err read_arguments(int argc, char **argv, struct arguments *a,
                                    struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        {"--tenant NAME", TIDE_OPTION_TEXTS, &a->tenants,
         "Sent as X-Scope-OrgID. May be repeated."},
        {"--rules FILE", TIDE_OPTION_TEXTS, &a->rule_files,
         "A rule file whose queries belong to the workload. May be a glob, and may be repeated."},
        {"--dashboard FILE", TIDE_OPTION_TEXTS, &a->dashboards,
         "The same for a Grafana dashboard."},
        {"--time TIME", TIDE_OPTION_TIMESTAMP, &a->at_ms,
         "Describe the series of this time (default: now)."},
        {"--churn-range DURATION", TIDE_OPTION_TIME, &a->churn_range_ms,
         "Count the series that have ended in this time, for which the store reads all its "
         "samples (default: 1h). 0 leaves churn out."},
        {"--watch DURATION", TIDE_OPTION_TIME, &a->watch_ms,
         "How long the store's queries are counted (default: 30s). 0 leaves them out, and the "
         "retention."},
        {"--query-url URL", TIDE_OPTION_TEXT, &a->store.query_url,
         "What comes before /api/v1/query, if the store is behind a gateway."},
        TIDE_CLIENT_LOGIN_OPTION(&a->store.client.login),
    };
    int rest_count = 0;
    enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &rest_count, diag);

    if (err != TIDE_OK)
        return err;
    if (rest_count != 1 || strstr(argv[1], "://") == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected one URL, such as http://localhost:9090");
    if (a->churn_range_ms > 0 && a->churn_range_ms < CHURN_RANGE_MS_MIN)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--churn-range must be 0, or at least 15m");
    a->store.client.url = argv[1];
    a->store.client.tenant = a->tenants.items[0];
    if (a->tenants.count == 0)
        a->tenants.count = 1; /* The one without a name. */
    return TIDE_OK;
}

/* ---- Jobs ---- */

static void add_job_selector(struct profiler *profiler, const char *before, const char *job)
{
    tide_buf_printf(&profiler->query, "%s{", before);
    tide__query_add_matcher(&profiler->query, "job", job);
    /* A selector needs a matcher that excludes the empty value. */
    tide_buf_str(&profiler->query, job[0] == '\0' ? "__name__!=\"\"}" : "}");
}

static enum tide_err count_series(struct profiler *profiler, const char *job, double range_s,
                                  double ago_s, double *out)
{
    add_job_selector(profiler, "count(last_over_time(", job);
    tide_buf_printf(&profiler->query, "[%.0fs]))", range_s);
    return tide__profiler_count(profiler, ago_s, out);
}

/* A store may refuse a query over so many samples. Then the churn of the job stays unknown, as it
 * does if the job is younger than the range. */
static void add_churn(struct profiler *profiler, const char *job, double range_s, double series,
                      struct findings *findings)
{
    double at_first = 0, active = 0, all = 0;
    enum tide_err err =
        count_series(profiler, job, PROFILER_ACTIVE_S, range_s - PROFILER_ACTIVE_S, &at_first);

    if (err == TIDE_OK && at_first == 0)
        return;
    if (err == TIDE_OK)
        err = count_series(profiler, job, PROFILER_ACTIVE_S, 0, &active);
    if (err == TIDE_OK)
        err = count_series(profiler, job, range_s, 0, &all);
    if (err != TIDE_OK) {
        fprintf(stderr, "tidemark profile: the churn of job \"%s\" is unknown: %s\n", job,
                profiler->diag->text);
        profiler->diag->text[0] = '\0';
        return;
    }
    findings->watched_series += series;
    findings->ended_per_hour += fmax(all - active, 0) * 3600 / (range_s - PROFILER_ACTIVE_S);
}

static int compare_sizes(const void *a, const void *b)
{
    const struct target_size *x = a, *y = b;

    return x->series == y->series  ? strcmp(x->instance, y->instance)
           : x->series < y->series ? -1
                                   : 1;
}

/* One job often scrapes different programs. The median of each group of similar targets stands for
 * the group. */
static enum tide_err add_targets(struct profiler *profiler, const char *job, uint32_t tenant,
                                 struct target_size *sizes, size_t count, struct findings *findings)
{
    qsort(sizes, count, sizeof(*sizes), compare_sizes);
    for (size_t first = 0, end = 0; first < count; first = end) {
        struct tide_profile_job described;
        double series = 0;
        enum tide_err err;

        while (end < count && sizes[end].series <= SIMILAR_TARGETS * sizes[first].series)
            series += sizes[end++].series;
        err = tide__target_describe(profiler, job, sizes[(first + end) / 2].instance, series,
                                    &described);
        if (err == TIDE_END)
            continue;
        if (err != TIDE_OK)
            return err;
        described.tenant = tenant;
        findings->series += series;
        tide_buf_add(&findings->jobs, &described, sizeof(described));
    }
    return tide_buf_ok(&findings->jobs);
}

static enum tide_err add_job(const struct arguments *a, struct profiler *profiler, const char *job,
                             uint32_t tenant, struct findings *findings)
{
    const double series_before = findings->series;
    struct target_size *sizes;
    json_t *result = NULL;
    size_t count;
    enum tide_err err;

    add_job_selector(profiler, "count by (instance) (", job);
    tide_buf_byte(&profiler->query, ')');
    err = tide__profiler_ask(profiler, 0, &result);
    if (err != TIDE_OK)
        return err;
    count = json_array_size(result);
    sizes = tide_mem_new((count + 1) * sizeof(*sizes));
    for (size_t i = 0; sizes != NULL && i < count; i++)
        sizes[i] = (struct target_size){tide__result_label(json_array_get(result, i), "instance"),
                                        tide__result_count(json_array_get(result, i))};
    err = sizes == NULL ? TIDE_ERR_NO_MEMORY
                        : add_targets(profiler, job, tenant, sizes, count, findings);
    if (err == TIDE_OK && count > 0 && a->churn_range_ms > 0)
        add_churn(profiler, job, (double)a->churn_range_ms / 1000, findings->series - series_before,
                  findings);
    tide_mem_free(sizes);
    json_decref(result);
    return err;
}

static enum tide_err add_tenant(const struct arguments *a, struct profiler *profiler,
                                uint32_t tenant, struct findings *findings)
{
    struct tide_client_options client = a->store.reader;
    struct tide_api *api = &profiler->api;
    const double series_before = findings->series;
    json_t *jobs = NULL, *job;
    char path[160];
    size_t i;
    enum tide_err err;

    client.tenant = a->tenants.items[tenant];
    (void)snprintf(path, sizeof(path), "%s/api/v1/label/job/values?start=%.0f&end=%.0f",
                   a->store.query_prefix, profiler->at_s - PROFILER_ACTIVE_S, ceil(profiler->at_s));
    err = tide_api_open(&client, a->store.query_prefix, api, profiler->diag);
    api->is_browsing = true;
    if (err == TIDE_OK)
        err = tide_api_get(api, path, profiler->diag);
    if (err == TIDE_OK)
        err = tide__profiler_read_list(profiler, NULL, &jobs);
    json_array_foreach(jobs, i, job)
    {
        if (err == TIDE_OK && json_string_length(job) > 0)
            err = add_job(a, profiler, json_string_value(job), tenant, findings);
    }
    if (err == TIDE_OK)
        err = add_job(a, profiler, "", tenant, findings);
    if (err == TIDE_OK && findings->series == series_before)
        err = tide_diag_err(profiler->diag, TIDE_ERR_NOT_FOUND,
                            "%s has no active series; check --tenant and --time",
                            client.tenant != NULL ? client.tenant : "the store");
    json_decref(jobs);
    tide_api_close(api);
    return err;
}

/* ---- The profile ---- */

/* Runs before the profiler's own queries, which would count. */
static void add_usage(const struct arguments *a, struct tide_profile *profile)
{
    const struct tide_option_texts urls = {{a->store.client.url}, 1};
    struct asked asked = {.series = ORIGIN_ASSUMED};
    struct running running;
    struct tide_diag diag = {{0}};

    if (tide__live_usage_read(&urls, &a->store.client, a->watch_ms, &asked, &running, &diag) !=
            TIDE_OK &&
        asked.queries != ORIGIN_MEASURED)
        fprintf(stderr, "tidemark profile: the rate of queries is unknown: %s\n", diag.text);
    json_decref(running.blocks);
    if (asked.retention == ORIGIN_MEASURED)
        profile->retention_ms = llround(asked.load.retention_s * 1000);
    if (asked.queries == ORIGIN_MEASURED)
        profile->queries_per_s = asked.load.queries_per_s;
    if (asked.samples_read == ORIGIN_MEASURED)
        profile->samples_per_query = asked.load.samples_read;
}

/* Makes the paths absolute, because the place of the profile is not known. */
static enum tide_err add_files(struct profiler *profiler, const struct tide_option_texts *paths,
                               struct tide_profile_files *out)
{
    char directory[4096];

    if (getcwd(directory, sizeof(directory)) == NULL)
        return tide_diag_err(profiler->diag, TIDE_ERR_IO, "the working directory is not readable");
    out->list = tide_arena_new_array(profiler->arena, paths->count + 1, sizeof(*out->list));
    for (; out->count < paths->count; out->count++) {
        const char *path = paths->items[out->count];

        if (path[0] != '/')
            path = tide_arena_printf(profiler->arena, "%s/%s", directory, path);
        if (path == NULL || out->list == NULL)
            return TIDE_ERR_NO_MEMORY;
        out->list[out->count] = tide_slice_str(path);
    }
    return TIDE_OK;
}

/* Responses that contradict each other must not give a file that the other commands reject. */
static enum tide_err check_profile(struct tide_slice text, struct tide_arena *arena,
                                   struct tide_diag *diag)
{
    struct tide_profile parsed;
    struct tide_diag cause = {{0}};
    const enum tide_err err = tide_profile_parse(text, "", arena, &parsed, &cause);

    return err == TIDE_OK
               ? err
               : tide_diag_err(diag, err, "the store's responses give no valid profile: %s",
                               cause.text);
}

static enum tide_err print_profile(const struct tide_profile *profile, struct tide_arena *arena,
                                   struct tide_diag *diag)
{
    const struct tide_profile_totals totals = tide_profile_totals(profile);
    struct tide_buf text = {0};
    enum tide_err err;

    tide_profile_write(profile, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = check_profile(tide_buf_view(&text), arena, diag);
    if (err == TIDE_OK &&
        (fwrite(text.ptr, 1, text.len, stdout) != text.len || fflush(stdout) != 0))
        err = tide_diag_err(diag, TIDE_ERR_IO, "the profile could not be written");
    if (err == TIDE_OK)
        fprintf(stderr, "Described %.0f series of %.0f targets, with %.0f samples a second.%s\n",
                totals.series, totals.targets, totals.samples_per_s,
                isnan(profile->churn_per_hour) ? " Their churn is unknown." : "");
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err describe_store(const struct arguments *a, struct profiler *profiler)
{
    struct tide_profile profile = tide_profile_empty();
    struct findings findings = {.series = 0};
    enum tide_err err = add_files(profiler, &a->rule_files, &profile.rule_files);

    if (err == TIDE_OK)
        err = add_files(profiler, &a->dashboards, &profile.dashboards);
    if (err == TIDE_OK && a->watch_ms > 0)
        add_usage(a, &profile);
    profiler->at_s =
        (double)(a->at_ms > 0 ? a->at_ms : tide_clock_wall_ms() - a->store.kind->visible_after_ms) /
        1000;
    for (uint32_t i = 0; i < a->tenants.count && err == TIDE_OK; i++)
        err = add_tenant(a, profiler, i, &findings);
    profile.source = tide_slice_str(a->store.kind->name);
    profile.jobs = (struct tide_profile_job *)(void *)findings.jobs.ptr;
    profile.job_count = findings.jobs.len / sizeof(*profile.jobs);
    if (findings.watched_series > findings.series / 2)
        profile.churn_per_hour = findings.ended_per_hour / findings.watched_series;
    if (err == TIDE_OK)
        err = print_profile(&profile, profiler->arena, profiler->diag);
    tide_buf_deinit(&findings.jobs);
    return err;
}

int tide_profile_command(int argc, char **argv)
{
    struct arguments a = {.store.client = {.command = "profile", .timeout_ms = 300000},
                          .churn_range_ms = 3600000,
                          .watch_ms = 30000};
    struct tide_diag diag = {{0}};
    struct profiler profiler = {.diag = &diag};
    enum tide_err err = read_arguments(argc, argv, &a, &diag);

    if (err != TIDE_OK)
        return tide_options_failure("profile", diag.text);
    profiler.arena = tide_arena_new(0);
    err = profiler.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_loadtest_store_find(&a.store, &diag);
    if (err == TIDE_OK)
        err = describe_store(&a, &profiler);
    tide_buf_deinit(&profiler.query);
    tide_arena_free(profiler.arena);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark profile: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}
