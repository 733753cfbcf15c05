#include "run_private.h"

#include "left_out_private.h"
#include "preflight_private.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/memory_limit.h"
#include "tide/base/rfc3339.h"
#include "tide/command/api.h"

#include <math.h>
#include <time.h>
#include <unistd.h>

#define TICK_MS 200
#define DESCRIBED_SERIES_MAX 10007
/* A store may take so long to start after a reset. */
#define START_MS 120000
/* Samples are missing if a query has found no more of them for so long. */
#define CHECK_MS 10000

const char *tide__number_text(double number, char text[32])
{
    char digits[24];
    int len = snprintf(digits, sizeof(digits), "%.0f", fabs(number));
    char *to = text;

    if (number < 0)
        *to++ = '-';
    for (int i = 0; i < len; i++) {
        if (i > 0 && (len - i) % 3 == 0)
            *to++ = ',';
        *to++ = digits[i];
    }
    *to = '\0';
    return text;
}

void tide__set_figure(json_t *object, const char *key, double value)
{
    if (isfinite(value))
        json_object_set_new(object, key,
                            value == floor(value) && fabs(value) < 1e18
                                ? json_integer((json_int_t)value)
                                : json_real(value));
}

struct sender_options tide__run_sender_options(const struct run_options *o,
                                               const struct tide_fleet *fleet)
{
    return (struct sender_options){
        .fleet = *fleet,
        .scrape_count = INT32_MAX,
        .scrapes_at_once = 1,
        .samples_per_request = o->samples_per_request,
        .connections = o->connections,
        .client = o->store.client,
        .protocol = o->protocol,
        .path = o->protocol == TIDE_REQUEST_OTLP ? o->store.otlp_path : o->store.write_path,
        .on_time = true,
        .retry_for_ms = 300000,
    };
}

static enum tide_err watch_processes(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;

    return tide__processes_new(&o->processes, &o->data_dirs, &o->store.client, &run->processes,
                               diag);
}

enum tide_err tide__run_reset(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    struct tide_client_options client = o->store.reader;
    struct tide_api api;
    enum tide_err err;

    tide__processes_free(run->processes);
    run->processes = NULL;
    run->samples = run->counted = 0;
    run->sent_targets = run->next_scrape = 0;
    tide__progress_set(run->progress, "resetting the store");
    /* NOLINTNEXTLINE(bugprone-command-processor): the user has given a shell command. */
    if (system(o->reset) != 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the command of --reset has failed");
    client.retry_for_ms = START_MS;
    client.canceled = run->interrupted;
    err = tide_api_open(&client, o->store.query_prefix, &api, diag);
    if (err == TIDE_OK)
        err = tide_api_query(&api, "up",
                             &(struct tide_api_range){.end_s = (double)tide_clock_wall_ms() / 1000},
                             true, diag);
    tide_api_close(&api);
    tide__progress_clear(run->progress);
    return err == TIDE_OK ? watch_processes(run, diag) : err;
}

/* ---- Lost samples ---- */

/* Counts the samples of the fleet's marker series since the start, in all its tenants. */
static enum tide_err count_markers(const struct run *run, struct tide_api *api, double *out,
                                   struct tide_diag *diag)
{
    const struct tide_api_range now = {.end_s = (double)tide_clock_wall_ms() / 1000};
    struct tide_buf query = {0};
    enum tide_err err = TIDE_OK;

    *out = 0;
    for (uint32_t n = 0; err == TIDE_OK; n++) {
        tide_buf_reset(&query);
        tide_buf_str(&query, "sum(count_over_time(");
        if (!tide_fleet_print_markers(&run->fleet, n, &query))
            break;
        tide_buf_printf(&query, "[%.0fs]))%c", ceil(now.end_s - (double)run->start_ms / 1000) + 2,
                        '\0');
        err = tide_buf_ok(&query);
        for (uint32_t tenant = 0; err == TIDE_OK && tenant < run->fleet.tenant_count; tenant++) {
            tide_loadtest_store_use_tenant(api->client, &run->options->store.reader, tenant);
            err = tide_api_query(api, (const char *)query.ptr, &now, true, diag);
            if (err == TIDE_OK)
                *out += fmax(0, tide_api_value(api));
        }
    }
    tide_buf_deinit(&query);
    return err;
}

enum tide_err tide__run_check(struct run *run, uint64_t *missing, struct tide_diag *diag)
{
    const int64_t patience_ms = CHECK_MS + run->options->store.kind->visible_after_ms;
    int64_t give_up_ms = tide_clock_mono_ms() + patience_ms;
    struct tide_api api = {0};
    double found = 0;
    enum tide_err err =
        tide_api_open(&run->options->store.reader, run->options->store.query_prefix, &api, diag);

    tide__progress_set(run->progress, "counting the samples");
    while (err == TIDE_OK) {
        double value;

        err = count_markers(run, &api, &value, diag);
        if (value > found) {
            found = value;
            give_up_ms = tide_clock_mono_ms() + patience_ms;
        }
        if (err != TIDE_OK || found >= (double)run->counted || tide_clock_mono_ms() > give_up_ms ||
            atomic_load(run->interrupted))
            break;
        nanosleep(&(struct timespec){.tv_nsec = TICK_MS * 1000000L}, NULL);
    }
    tide_api_close(&api);
    tide__progress_clear(run->progress);
    if (err != TIDE_OK || atomic_load(run->interrupted))
        return err;
    *missing = found >= (double)run->counted ? 0 : run->counted - (uint64_t)found;
    if (json_integer_value(json_object_get(json_object_get(run->profile, "check"), "missing")) == 0)
        json_object_set_new(run->profile, "check",
                            json_pack("{s:I,s:I}", "acknowledged", (json_int_t)run->counted,
                                      "missing", (json_int_t)*missing));
    return TIDE_OK;
}

void tide__run_print_check(struct run *run)
{
    struct tide_diag cause = {{0}};
    uint64_t missing = 0;
    char text[32];

    if (tide__run_check(run, &missing, &cause) != TIDE_OK)
        fprintf(run->out, "\nThe samples could not be counted: %s\n", cause.text);
    else if (missing > 0)
        fprintf(run->out, "\nOf the acknowledged samples that were counted, %s are missing.\n",
                tide__number_text((double)missing, text));
}

/* ---- The profile ---- */

static void copy_processor(char *out, size_t size)
{
    FILE *file = fopen("/proc/cpuinfo", "r");
    char line[512];

    (void)snprintf(out, size, "unknown");
    while (file != NULL && fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, "model name", 10) == 0 && strchr(line, ':') != NULL) {
            (void)snprintf(out, size, "%s", strchr(line, ':') + 2);
            out[strcspn(out, "\n")] = '\0';
            break;
        }
    if (file != NULL)
        (void)fclose(file);
}

/* Describes what an average series looks like. */
static json_t *describe_fleet(const struct tide_fleet *fleet)
{
    struct tide_fleet_target target;
    const uint32_t count = (uint32_t)fmin(fleet->shape_count, DESCRIBED_SERIES_MAX);
    double bytes = 0;
    double buckets = 0;
    struct tide_fleet described = *fleet;

    described.series_count = fleet->shape_count;
    for (uint64_t n = 0; n < count; n++) {
        const uint32_t k =
            tide_fleet_locate(&described, (uint32_t)(n * fleet->shape_count / count), &target);
        struct tide_fleet_labels room;
        const struct tide_labels labels = tide_fleet_labels(&target, k, &room);

        for (size_t i = 0; i < labels.count; i++)
            bytes += (double)(labels.pairs[i].name.len + labels.pairs[i].value.len);
        buckets += tide_labels_get(labels, TIDE_SLICE("le")).len > 0;
    }
    return json_pack("{s:s,s:i,s:f,s:f,s:f}", "kind",
                     fleet->replay != NULL ? "recording" : "synthetic", "services",
                     (int)fleet->service_count, "label_bytes_per_series", round(bytes / count),
                     "histogram_share", buckets / count, "churn_per_hour", fleet->churn_per_hour);
}

/* Returns a number, or null if it stands for no objective. */
static json_t *limit(double value)
{
    return value > 0 ? json_real(value) : json_null();
}

static json_t *new_profile(const struct run_options *o)
{
    char processor[128];
    char made[TIDE_RFC3339_TEXT_MAX];

    tide_rfc3339_write(tide_clock_wall_ms(), 1000, 0, made);
    copy_processor(processor, sizeof(processor));
    return json_pack(
        "{s:i,s:s,s:{s:s,s:s},s:{s:s,s:s,s:s,s:s},s:{s:i,s:I,s:s},s:o,"
        "s:{s:o,s:o,s:o,s:o,s:i},s:[],s:n}",
        "format", 1, "made", made, "tool", "version", TIDE_VERSION, "commit", o->commit, "target",
        "url", strchr(o->store.client.url, '@') == NULL ? o->store.client.url : "", "name",
        o->store.kind->name, "version", o->store.version, "label", o->label, "machine", "cores",
        (int)sysconf(_SC_NPROCESSORS_ONLN), "memory_bytes", (json_int_t)tide_memory_limit(""),
        "processor", processor, "fleet", describe_fleet(&o->fleet), "objectives", "write_p99_s",
        limit((double)o->objectives.write_p99_ms / 1000), "query_p99_s",
        limit((double)o->objectives.query_p99_ms / 1000), "lag_s",
        limit((double)o->objectives.lag_ms / 1000), "memory_bytes",
        limit((double)o->objectives.memory_bytes), "lost_samples", 0, "steps", "broke");
}

static enum tide_err run_mode(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;

    if (o->history_ms > 0)
        return tide__history_run(run, diag);
    if (o->overload_ms > 0)
        return tide__overload(run, diag);
    return o->rollout_ms > 0 || o->catch_up_ms > 0 ? tide__incidents_run(run, diag)
                                                   : tide__ramp(run, diag);
}

enum tide_err tide__run_all(const struct run_options *options, const atomic_bool *interrupted,
                            FILE *out, json_t **profile, struct tide_diag *diag)
{
    struct run run = {.options = options,
                      .interrupted = interrupted,
                      .out = out,
                      .fleet = options->fleet,
                      .start_ms = tide_clock_wall_ms()};
    enum tide_err err;

    *profile = NULL;
    run.profile = new_profile(options);
    if (run.profile == NULL)
        return TIDE_ERR_NO_MEMORY;
    json_object_set_new(run.profile, "protocol", json_string(options->protocol_name));
    tide__set_figure(run.profile, "generators", (double)options->generators.count + 1);
    tide__set_figure(json_object_get(run.profile, "fleet"), "tenants", options->fleet.tenant_count);
    tide__left_out_begin(options, run.profile);
    run.outcomes = tide_mem_array(options->queries.count, sizeof(*run.outcomes));
    err = run.outcomes == NULL ? TIDE_ERR_NO_MEMORY : tide__progress_new(&run.progress);
    if (err == TIDE_OK)
        err = options->reset != NULL ? tide__run_reset(&run, diag) : watch_processes(&run, diag);
    if (err == TIDE_OK && run.fleet.replay != NULL)
        err = tide__preflight(&run, diag);
    tide__set_figure(json_object_get(run.profile, "fleet"), "senders",
                     fmax(1, run.fleet.sender_count));
    if (err == TIDE_OK)
        err =
            tide__generators_open(&options->generators, options->arguments, &run.generators, diag);
    if (err == TIDE_OK)
        err = run_mode(&run, diag);
    tide__generators_close(run.generators);
    tide__processes_free(run.processes);
    tide__progress_free(run.progress);
    tide_mem_free(run.outcomes);
    *profile = run.profile;
    return err;
}
