#include "run.h"

#include "tide/base/clock.h"

#include <math.h>
#include <unistd.h>

/* Share of all processors above which a store has none left. */
#define BUSY 0.85
/* Share of all processors that other programs use. */
#define DISTURBED 0.15
/* A longer pause of the scrapes may leave the window of a rate without samples. */
#define PAUSE_S_MAX 60

static double quantile(const struct latencies *of, double q)
{
    double value = latencies_quantile(of, q);

    return isnan(value) ? 0 : value;
}

/* A query that has no answer yet would otherwise not count. */
static double query_p99_s(const struct load *load)
{
    return fmax(quantile(&load->asked.latencies, 0.99), load->asked.waiting_s);
}

/* Returns whether making the samples took more time than waiting for the store. */
static bool tool_is_limit(const struct load *load)
{
    return load->sent.behind_ms > 1000 && load->sent.making_ns > load->sent.waiting_ns;
}

/* Returns whether other programs have used so much of the machine that the result depends on them.
 */
static bool is_disturbed(const struct load *load)
{
    return load->others_cpu_s > DISTURBED * (double)sysconf(_SC_NPROCESSORS_ONLN) * load->seconds;
}

/* ---- The result of a step ---- */

static void add_step(struct run *run, const struct load *load)
{
    const struct sender_stats *sent = &load->sent;
    json_t *step = json_pack(
        "{s:I,s:f,s:f,s:I,s:I,s:f,s:I,s:I,s:f,s:f,s:I,s:I,s:f,s:f,s:I,s:I,s:f,s:f,s:b,s:b,s:O}",
        "series", (json_int_t)run->fleet.series_count, "interval_s",
        (double)run->fleet.interval_ms / 1000, "seconds", load->seconds, "samples",
        (json_int_t)sent->samples, "samples_total", (json_int_t)run->samples, "samples_per_s",
        round((double)sent->samples / load->seconds), "write_bytes", (json_int_t)sent->bytes,
        "requests", (json_int_t)sent->requests, "write_p50_s", quantile(&sent->latencies, 0.5),
        "write_p99_s", quantile(&sent->latencies, 0.99), "queries", (json_int_t)load->asked.queries,
        "query_failures", (json_int_t)load->asked.failures, "samples_read",
        load->asked.samples_read, "lag_s", load->lag_s, "retries", (json_int_t)sent->retries,
        "lost_samples", (json_int_t)sent->lost_samples, "tool_cpu_s", load->tool_cpu_s,
        "others_cpu_s", load->others_cpu_s, "tool_is_limit", tool_is_limit(load), "disturbed",
        is_disturbed(load), "processes", load->processes);

    if (step != NULL && load->asked.queries > 0) {
        json_object_set_new(step, "query_p50_s", json_real(quantile(&load->asked.latencies, 0.5)));
        json_object_set_new(step, "query_p99_s", json_real(query_p99_s(load)));
    }
    json_array_append_new(json_object_get(run->profile, "steps"), step);
}

static void print_head(const struct run *run)
{
    fprintf(run->out, "%12s %12s %10s %10s %8s %10s %8s\n", "series", "samples/s", "write p99",
            "query p99", "lag", "memory", "cores");
}

static void print_latency(FILE *out, const struct latencies *latencies)
{
    const double seconds = latencies_quantile(latencies, 0.99);

    if (isnan(seconds))
        fprintf(out, " %10s", "none");
    else
        fprintf(out, " %7.0f ms", seconds * 1000);
}

static void print_step(const struct run *run, const struct load *load)
{
    const double cores = load->used.cpu_s / load->seconds;
    char series[32];
    char rate[32];

    fprintf(run->out, "%12s %12s", number_text(run->fleet.series_count, series),
            number_text((double)load->sent.samples / load->seconds, rate));
    print_latency(run->out, &load->sent.latencies);
    print_latency(run->out, &load->asked.latencies);
    fprintf(run->out, " %6.1f s", load->lag_s);
    if (isnan(load->used.rss_bytes_max) || isnan(cores))
        fprintf(run->out, " %10s %8s", "unknown", "unknown");
    else
        fprintf(run->out, " %7.2f GB %8.2f", load->used.rss_bytes_max / 1e9, cores);
    fputs(is_disturbed(load) ? "  disturbed by other programs\n" : "\n", run->out);
}

/* ---- Which objective broke, and why ---- */

/* Says what else was unusual when an objective broke. */
static void put_reason(const struct load *load, char *out, size_t size)
{
    const double cores = (double)sysconf(_SC_NPROCESSORS_ONLN);
    const double used = load->used.cpu_s / load->seconds;

    if (tool_is_limit(load))
        (void)snprintf(out, size,
                       " This tool is the limit, not the store: it could not make samples fast "
                       "enough. Give it more processors.");
    else if (load->failure[0] != '\0')
        (void)snprintf(out, size, " The store refused writes: %.200s", load->failure);
    else if (is_disturbed(load))
        (void)snprintf(out, size,
                       " Other programs used %.1f of %.0f processors meanwhile: repeat this on a "
                       "quiet machine.",
                       load->others_cpu_s / load->seconds, cores);
    else if (used + load->tool_cpu_s / load->seconds > BUSY * cores)
        (void)snprintf(out, size,
                       " The processors were busy: the store used %.1f and this tool %.1f of %.0f.",
                       used, load->tool_cpu_s / load->seconds, cores);
    else if (load->sent.retries > 0)
        (void)snprintf(out, size, " The store told senders %llu times to try again.",
                       (unsigned long long)load->sent.retries);
    else
        out[0] = '\0';
}

static void set_broke(struct run *run, const struct load *load, const char *objective, double value,
                      double most, const char *what)
{
    json_t *steps = json_object_get(run->profile, "steps");
    char series[32];
    char reason[320];
    char why[720];

    put_reason(load, reason, sizeof(reason));
    (void)snprintf(why, sizeof(why), "With %s series %s.%s",
                   number_text(run->fleet.series_count, series), what, reason);
    json_object_set_new(run->profile, "broke",
                        json_pack("{s:s,s:i,s:f,s:f,s:s}", "objective", objective, "step",
                                  (int)json_array_size(steps) - 1, "value", value, "limit", most,
                                  "why", why));
}

/* Compares a step with the objectives. Returns whether all are kept. */
static bool judge(struct run *run, const struct load *load)
{
    const struct objectives *o = &run->options->objectives;
    const double write_s = quantile(&load->sent.latencies, 0.99);
    const double query_s = query_p99_s(load);
    const double write_most = (double)o->write_p99_ms / 1000;
    const double query_most = (double)o->query_p99_ms / 1000;
    const double lag_most = (double)o->lag_ms / 1000;
    char text[320];
    char lost[32];

    if (load->sent.lost_samples > 0) {
        (void)snprintf(text, sizeof(text), "%s samples were permanently rejected",
                       number_text((double)load->sent.lost_samples, lost));
        set_broke(run, load, "lost_samples", (double)load->sent.lost_samples, 0, text);
    } else if (o->memory_bytes > 0 && load->used.rss_bytes_max > (double)o->memory_bytes) {
        (void)snprintf(text, sizeof(text), "the store needs %.1f GB of memory, more than %.1f GB",
                       load->used.rss_bytes_max / 1e9, (double)o->memory_bytes / 1e9);
        set_broke(run, load, "memory_bytes", load->used.rss_bytes_max, (double)o->memory_bytes,
                  text);
    } else if (load->asked.failures > 0) {
        (void)snprintf(text, sizeof(text), "%llu of %llu queries failed (%s)",
                       (unsigned long long)load->asked.failures,
                       (unsigned long long)load->asked.queries, load->asked.failure);
        set_broke(run, load, "query_failures", (double)load->asked.failures, 0, text);
    } else if (o->lag_ms > 0 && load->lag_s > lag_most) {
        (void)snprintf(text, sizeof(text),
                       "the newest readable samples are %.1f s old, more than %g s", load->lag_s,
                       lag_most);
        set_broke(run, load, "lag_s", load->lag_s, lag_most, text);
    } else if (o->write_p99_ms > 0 && write_s > write_most) {
        (void)snprintf(text, sizeof(text), "one write of 100 takes %.2f s, more than %g s", write_s,
                       write_most);
        set_broke(run, load, "write_p99_s", write_s, write_most, text);
    } else if (o->query_p99_ms > 0 && query_s > query_most) {
        (void)snprintf(text, sizeof(text), "one query of 100 takes %.2f s, more than %g s", query_s,
                       query_most);
        set_broke(run, load, "query_p99_s", query_s, query_most, text);
    } else {
        return true;
    }
    return false;
}

/* ---- All steps ---- */

/* Counts the samples at the end. If some are missing, that is the reason unless another objective
 * broke before. */
static enum tide_err check_all(struct run *run, struct tide_diag *diag)
{
    uint64_t missing = 0;
    enum tide_err err = run_check(run, &missing, diag);
    char text[32];

    if (err != TIDE_OK || missing == 0)
        return err;
    fprintf(run->out, "\nOf the acknowledged samples that were counted, %s are missing.\n",
            number_text((double)missing, text));
    if (json_is_null(json_object_get(run->profile, "broke")))
        json_object_set_new(
            run->profile, "broke",
            json_pack("{s:s,s:i,s:f,s:f,s:s}", "objective", "lost_samples", "step",
                      (int)json_array_size(json_object_get(run->profile, "steps")) - 1, "value",
                      (double)missing * (double)run->samples / (double)run->counted, "limit", 0.0,
                      "why", "The store does not have all samples that it acknowledged."));
    return TIDE_OK;
}

static void print_result(const struct run *run, uint32_t held)
{
    const json_t *broke = json_object_get(run->profile, "broke");
    char series[32];

    if (held > 0)
        fprintf(run->out, "\nIt holds %s series with a sample every %g s.\n",
                number_text(held, series), (double)run->fleet.interval_ms / 1000);
    else
        fputc('\n', run->out);
    if (json_is_object(broke))
        fprintf(run->out, "%s\n", json_string_value(json_object_get(broke, "why")));
    else if (atomic_load(run->interrupted))
        fputs("Interrupted: no limit was found so far.\n", run->out);
    else
        fputs("No objective broke: --series-max ended the run.\n", run->out);
}

/* Gives the instances from first_target on the samples of the recent past. Then it measures them.
 */
static enum tide_err run_step(struct run *run, uint32_t first_target, struct load *load,
                              struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    struct sender_options past = {.fleet = run->fleet,
                                  .first_target = first_target,
                                  .scrape_count = o->fill_scrapes,
                                  .scrapes_at_once = 1,
                                  .samples_per_request = o->samples_per_request,
                                  .connections = o->connections,
                                  .client = o->store.client,
                                  .path = o->store.write_path,
                                  .retry_for_ms = 300000};
    struct written written = {.seconds = 0};
    enum tide_err err = TIDE_OK;

    past.fleet.scrapes_before -= o->fill_scrapes;
    load->filled_ms = o->fill_scrapes * run->fleet.interval_ms;
    if (o->fill_scrapes > 0 && first_target < tide_fleet_target_count(&run->fleet))
        err = run_write_past(run, &past, tide_clock_wall_ms() - load->filled_ms,
                             o->objectives.memory_bytes, &written, diag);
    load->warmup_ms = (written.seconds > PAUSE_S_MAX ? 2 : 1) * run->fleet.interval_ms;
    if (err == TIDE_OK)
        err = run_load(run, load, diag);
    load->sent.lost_samples += written.sent.lost_samples;
    if (written.failure[0] != '\0')
        memcpy(load->failure, written.failure, sizeof(load->failure));
    return err;
}

enum tide_err ramp(struct run *run, struct tide_diag *diag)
{
    const struct run_options *o = run->options;
    double series = o->fleet.series_count;
    uint32_t held = 0, targets = 0;
    bool kept = true;
    enum tide_err err = TIDE_OK;

    print_head(run);
    run->fleet.scrapes_before = o->fill_scrapes;
    run->start_ms -= o->fill_scrapes * run->fleet.interval_ms;
    while (err == TIDE_OK && kept && !atomic_load(run->interrupted) && series <= o->series_max) {
        struct load load = {.connections = o->connections, .measure_ms = o->step_ms};

        run->fleet.series_count = (uint32_t)series;
        err = run_step(run, targets, &load, diag);
        /* An incomplete instance gets more series in the next step, which have no past. */
        targets = tide_fleet_target_count(&run->fleet);
        if (err == TIDE_OK && (load.sent.requests > 0 || !atomic_load(run->interrupted))) {
            add_step(run, &load);
            print_step(run, &load);
            kept = judge(run, &load);
            if (kept && !atomic_load(run->interrupted))
                held = run->fleet.series_count;
        }
        json_decref(load.processes);
        series *= o->grow;
    }
    if (err == TIDE_OK && !atomic_load(run->interrupted))
        err = check_all(run, diag);
    if (err == TIDE_OK)
        print_result(run, held);
    return err;
}
