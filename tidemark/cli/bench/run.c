#include "run.h"

#include "api.h"
#include "build_info.h"
#include "tide/base/clock.h"
#include "tide/base/memory_limit.h"
#include "tide/base/rfc3339.h"

#include <math.h>
#include <time.h>
#include <unistd.h>

#define TICK_MS 200
/* More scrapes than can be sent flat out in one load. Counters go on behind them. */
#define FLAT_OUT_SCRAPES 1000000u
/* Samples are missing if a query has found no more of them for so long. */
#define CHECK_MS 10000

const char *number_text(double number, char text[32])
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

/* ---- One load ---- */

static double cpu_s(void)
{
    struct timespec t;

    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Returns the processor time that this machine has used, and that its host has taken from it. */
static double machine_cpu_s(void)
{
    unsigned long long t[8] = {0}; /* user nice system idle iowait irq softirq steal */
    FILE *file = fopen("/proc/stat", "r");
    int found = 0;

    if (file != NULL) {
        found = fscanf(file, "cpu %llu %llu %llu %llu %llu %llu %llu %llu", &t[0], &t[1], &t[2],
                       &t[3], &t[4], &t[5], &t[6], &t[7]);
        (void)fclose(file);
    }
    return found == 8
               ? (double)(t[0] + t[1] + t[2] + t[5] + t[6] + t[7]) / (double)sysconf(_SC_CLK_TCK)
               : NAN;
}

static double current_lag_s(const struct run *run, const struct sender_stats *sent)
{
    int64_t lag_ms = probe_lag_ms(run->probe);

    return (double)(sent->behind_ms > lag_ms ? sent->behind_ms : lag_ms) / 1000;
}

static void show_progress(const struct run *run, const struct load *load, const char *phase,
                          double samples_per_s)
{
    char series[32];
    char rate[32];

    if (!isatty(STDERR_FILENO))
        return;
    fprintf(stderr,
            "\r\033[K%s: %s series, %s samples/s, writes %.0f ms, queries %.0f ms (p99), lag %.1f "
            "s, %.1f GB",
            phase, number_text(run->fleet.series_count, series), number_text(samples_per_s, rate),
            latencies_quantile(&load->sent.latencies, 0.99) * 1000,
            latencies_quantile(&load->asked.latencies, 0.99) * 1000, load->lag_s,
            load->used.rss_bytes / 1e9);
}

/* The state at the beginning of a measurement. */
struct before {
    struct sender_stats sent;
    struct query_load_stats asked;
    int64_t start_ns;
    double cpu_s;
    double machine_cpu_s;
};

/* Gets what has happened since. */
static void look(const struct run *run, struct sender *sender, const struct before *before,
                 struct load *load)
{
    sender_stats(sender, &load->sent);
    query_load_stats(run->query_load, &load->asked);
    load->seconds = (double)(tide_clock_mono_ns() - before->start_ns) / 1e9;
    load->tool_cpu_s = cpu_s() - before->cpu_s;
    load->used = processes_sum(run->processes);
    load->others_cpu_s = machine_cpu_s() - before->machine_cpu_s - load->tool_cpu_s -
                         (isnan(load->used.cpu_s) ? 0 : load->used.cpu_s);
    if (!run->options->is_here || isnan(load->others_cpu_s) || load->others_cpu_s < 0)
        load->others_cpu_s = 0;
    load->lag_s = fmax(load->lag_s, current_lag_s(run, &load->sent));
    sender_stats_since(&load->sent, &before->sent);
    query_load_stats_since(&load->asked, &before->asked);
}

static void begin(const struct run *run, struct sender *sender, struct before *before)
{
    processes_mark(run->processes);
    sender_stats(sender, &before->sent);
    query_load_stats(run->query_load, &before->asked);
    before->start_ns = tide_clock_mono_ns();
    before->cpu_s = cpu_s();
    before->machine_cpu_s = machine_cpu_s();
}

/* Returns whether a limit is passed that gets only worse, so that there is no need to go on. */
static bool is_hopeless(const struct run *run, const struct load *load)
{
    const struct objectives *o = &run->options->objectives;

    return !load->endures &&
           ((o->lag_ms > 0 && load->lag_s * 1000 > (double)o->lag_ms) ||
            (o->memory_bytes > 0 && load->used.rss_bytes_max > (double)o->memory_bytes));
}

/* Watches for a time. Returns false if it ended before. */
static bool watch(const struct run *run, struct sender *sender, const struct before *before,
                  int64_t for_ms, const char *phase, struct load *load)
{
    const int64_t end_ms = tide_clock_mono_ms() + for_ms;
    uint64_t samples_before = before->sent.samples;
    int64_t left_ms;

    while ((left_ms = end_ms - tide_clock_mono_ms()) > 0) {
        bool finished = sender_wait(sender, left_ms < TICK_MS ? left_ms : TICK_MS);

        look(run, sender, before, load);
        show_progress(run, load, phase,
                      (double)(load->sent.samples + before->sent.samples - samples_before) /
                          fmax(load->seconds, 0.001));
        if (finished || atomic_load(run->interrupted) || is_hopeless(run, load))
            return false;
    }
    return true;
}

enum tide_err run_load(struct run *run, struct load *load, struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    const int64_t total_ms = load->warmup_ms + load->measure_ms;
    const struct sender_options options = {
        .fleet = run->fleet,
        .scrape_count =
            load->unthrottled ? INT32_MAX : (uint32_t)(total_ms / run->fleet.interval_ms) + 2,
        .scrapes_at_once = 1,
        .samples_per_request = o->samples_per_request,
        .connections = load->connections,
        .client = o->store.client,
        .path = o->store.write_path,
        .on_time = !load->unthrottled,
        .retry_for_ms = 300000,
    };
    struct sender_stats all;
    struct sender *sender = NULL;
    struct before before;
    enum tide_err err = sender_new(&options, &sender, diag);
    enum tide_err stopped;

    if (err != TIDE_OK)
        return err;
    query_load_set_fleet(run->query_load, &run->fleet, load->filled_ms);
    sender_go(sender, tide_clock_wall_ms());
    begin(run, sender, &before);
    if (load->warmup_ms == 0 || watch(run, sender, &before, load->warmup_ms, "settling", load)) {
        load->lag_s = 0;
        begin(run, sender, &before);
        (void)watch(run, sender, &before, load->measure_ms, "measuring", load);
    }
    load->processes = processes_json(run->processes);
    stopped = sender_stop(sender, atomic_load(run->interrupted) || load->endures);
    sender_stats(sender, &all);
    sender_failure(sender, load->failure);
    sender_free(sender);
    run->samples += all.samples;
    run->counted += all.counted;
    run->fleet.scrapes_before += load->unthrottled ? FLAT_OUT_SCRAPES : options.scrape_count;
    if (isatty(STDERR_FILENO))
        fputs("\r\033[K", stderr);
    return stopped;
}

enum tide_err run_write_past(struct run *run, const struct sender_options *options,
                             int64_t start_ms, uint64_t memory_bytes_max, struct written *out,
                             struct tide_diag *diag)
{
    const double samples =
        (double)options->scrape_count *
        (options->fleet.series_count - options->first_target * options->fleet.shape_count);
    struct sender *sender = NULL;
    bool finished;
    enum tide_err err = sender_new(options, &sender, diag);

    if (err != TIDE_OK)
        return err;
    sender_go(sender, start_ms);
    do {
        finished = sender_wait(sender, TICK_MS);
        sender_stats(sender, &out->sent);
        if (isatty(STDERR_FILENO))
            fprintf(stderr, "\r\033[Kwriting the past: %.0f %%",
                    100 * (double)out->sent.samples / samples);
    } while (!finished && out->sent.failures == 0 && !atomic_load(run->interrupted) &&
             !(memory_bytes_max > 0 &&
               processes_sum(run->processes).rss_bytes > (double)memory_bytes_max));
    if (isatty(STDERR_FILENO))
        fputs("\r\033[K", stderr);
    err = sender_stop(sender, !finished);
    sender_stats(sender, &out->sent);
    sender_failure(sender, out->failure);
    out->seconds = sender_seconds(sender);
    sender_free(sender);
    run->samples += out->sent.samples;
    run->counted += out->sent.counted;
    return err;
}

/* ---- Lost samples ---- */

static void check_query(const struct run *run, char *query, size_t size)
{
    const double seconds = (double)(tide_clock_wall_ms() - run->start_ms) / 1000;
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    struct tide_labels labels = {.pairs = pairs};
    struct tide_fleet_target target;

    tide_fleet_target_init(&run->fleet, 0, 0, &target);
    labels.count = tide_fleet_labels(&target, 0, pairs);
    (void)snprintf(query, size, "sum(count_over_time(%.*s{cluster=\"bench-%llu\"}[%.0fs]))",
                   TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC))),
                   (unsigned long long)run->fleet.seed, ceil(seconds) + 2);
}

enum tide_err run_check(struct run *run, uint64_t *missing, struct tide_diag *diag)
{
    int64_t give_up_ms = tide_clock_mono_ms() + CHECK_MS;
    struct api api = {0};
    double found = 0;
    char query[512];
    enum tide_err err =
        api_open(&run->options->store.reader, run->options->store.query_prefix, &api, diag);

    while (err == TIDE_OK) {
        const struct api_range now = {.end_s = (double)tide_clock_wall_ms() / 1000};
        double value;

        check_query(run, query, sizeof(query));
        err = api_query(&api, query, &now, true, diag);
        value = err == TIDE_OK ? api_value(&api) : NAN;
        if (value > found) {
            found = value;
            give_up_ms = tide_clock_mono_ms() + CHECK_MS;
        }
        if (err != TIDE_OK || found >= (double)run->counted || tide_clock_mono_ms() > give_up_ms ||
            atomic_load(run->interrupted))
            break;
        nanosleep(&(struct timespec){.tv_nsec = TICK_MS * 1000000L}, NULL);
    }
    api_close(&api);
    if (err != TIDE_OK)
        return err;
    *missing = found >= (double)run->counted ? 0 : run->counted - (uint64_t)found;
    json_object_set_new(run->profile, "check",
                        json_pack("{s:I,s:I}", "acknowledged", (json_int_t)run->counted, "missing",
                                  (json_int_t)*missing));
    return TIDE_OK;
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
    double bytes = 0;
    double buckets = 0;

    tide_fleet_target_init(fleet, 0, 0, &target);
    for (uint32_t k = 0; k < fleet->shape_count; k++) {
        struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
        struct tide_labels labels = {pairs, tide_fleet_labels(&target, k, pairs)};

        for (size_t i = 0; i < labels.count; i++)
            bytes += (double)(pairs[i].name.len + pairs[i].value.len);
        buckets += tide_labels_get(labels, TIDE_SLICE("le")).len > 0;
    }
    return json_pack("{s:s,s:i,s:f,s:f,s:f}", "kind",
                     fleet->recording == NULL ? "synthetic" : "recording", "services",
                     (int)fleet->service_count, "label_bytes_per_series",
                     round(bytes / fleet->shape_count), "histogram_share",
                     buckets / fleet->shape_count, "churn_per_hour", fleet->churn_per_hour);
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
        "format", 1, "made", made, "tool", "version", TIDE_VERSION, "commit", build_revision,
        "target", "url", strchr(o->store.client.url, '@') == NULL ? o->store.client.url : "",
        "name", o->store.name, "version", o->store.version, "label", o->label, "machine", "cores",
        (int)sysconf(_SC_NPROCESSORS_ONLN), "memory_bytes", (json_int_t)tide_memory_limit(""),
        "processor", processor, "fleet", describe_fleet(&o->fleet), "objectives", "write_p99_s",
        limit((double)o->objectives.write_p99_ms / 1000), "query_p99_s",
        limit((double)o->objectives.query_p99_ms / 1000), "lag_s",
        limit((double)o->objectives.lag_ms / 1000), "memory_bytes",
        limit((double)o->objectives.memory_bytes), "lost_samples", 0, "steps", "broke");
}

/* Sends samples of the present, with the probe and the dashboards beside them. */
static enum tide_err run_live(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    enum tide_err err = probe_new(&o->store, o->fleet.seed, &run->probe, diag);

    if (err == TIDE_OK)
        err = query_load_new(&o->store, &run->fleet, o->queries_per_second, &run->query_load, diag);
    if (err == TIDE_OK)
        err = o->overload_ms > 0 ? overload(run, diag) : ramp(run, diag);
    query_load_free(run->query_load);
    probe_free(run->probe);
    return err;
}

enum tide_err run_all(const struct run_options *options, const atomic_bool *interrupted, FILE *out,
                      json_t **profile, struct tide_diag *diag)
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
    err = processes_new(&options->processes, &options->data_dirs, &options->store.client,
                        &run.processes, diag);
    if (err == TIDE_OK)
        err = options->history_ms > 0 ? history_run(&run, diag) : run_live(&run, diag);
    processes_free(run.processes);
    *profile = run.profile;
    return err;
}
