#include "traffic_private.h"

#include "estimate_private.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/loadtest/machine.h"
#include "verdict_private.h"

#include <math.h>
#include <time.h>

#define TICK_MS 100
/* No connection gets further ahead of the slowest, because Prometheus and Mimir reject samples that
 * are an hour older than their newest one. */
#define AHEAD_MS_MAX 1200000
/* Senders that are less late have caught up. */
#define ON_TIME_MS 100
/* Senders do not catch up if they gain less than a second in this time. */
#define PATIENCE_MS 30000
/* Limits of the time between two checks. Within them, a step and the allowed lag get so many. */
#define CHECK_MS_MIN 1000
#define CHECK_MS_MAX 5000
#define CHECKS_PER_STEP 20
#define CHECKS_PER_LAG 6

/* Tells the queries which samples they must find. */
static void publish(struct traffic *t)
{
    if (tide_clock_mono_ms() < t->visible_ms || t->run->options->overload_ms > 0)
        return;
    tide__query_load_expect(t->query_load, t->acknowledged);
    t->acknowledged = t->now.sent.scrapes_done;
    t->visible_ms = tide_clock_mono_ms() + t->run->options->store.kind->visible_after_ms;
}

static void look(struct traffic *t, uint32_t allowed_scrapes)
{
    const struct processes_reading used = tide__processes_read(t->run->processes);
    struct load *now = &t->now;
    struct timespec cpu;

    if (t->err == TIDE_OK)
        t->err = tide__generators_poll(t->run->generators, allowed_scrapes, &now->sent, t->diag);
    if (t->query_load != NULL) {
        tide__query_load_stats(t->query_load, &now->asked);
        publish(t);
    }
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    now->seconds = (double)tide_clock_mono_ns() / 1e9;
    now->tool_cpu_s = (double)cpu.tv_sec + (double)cpu.tv_nsec / 1e9;
    now->store_cpu_s = used.cpu_s;
    now->memory_bytes = used.memory_bytes;
    now->has_ended = used.has_ended;
    now->lag_s =
        (double)tide_max_i64(now->sent.behind_ms, t->probe ? tide__probe_lag_ms(t->probe) : 0) /
        1000;
    if (t->run->options->is_here) {
        const struct tide_machine_times machine = tide_machine_times();

        now->machine_cpu_s = machine.cpu_s;
        now->io_wait_s = machine.io_wait_s;
    }
}

void tide__meter_begin(struct meter *meter, const struct traffic *t)
{
    meter->before = t->now;
    meter->load.lag_s = meter->load.memory_bytes = NAN;
    tide__meter_update(meter, t);
}

void tide__meter_update(struct meter *meter, const struct traffic *t)
{
    const struct load *before = &meter->before;
    struct load load = t->now;

    tide__sender_stats_since(&load.sent, &before->sent);
    tide__query_load_stats_since(&load.asked, &before->asked);
    load.seconds = fmax(load.seconds - before->seconds, 0.001);
    load.tool_cpu_s -= before->tool_cpu_s;
    load.store_cpu_s -= before->store_cpu_s;
    load.machine_cpu_s -= before->machine_cpu_s;
    load.io_wait_s -= before->io_wait_s;
    load.lag_s = fmax(load.lag_s, meter->load.lag_s);
    load.memory_bytes = fmax(load.memory_bytes, meter->load.memory_bytes);
    meter->load = load;
}

bool tide__traffic_tick(struct traffic *t, const char *phase, struct meter *meter)
{
    const int64_t ahead = AHEAD_MS_MAX / t->options.fleet.interval_ms + 2;
    const struct load *load = &meter->load;
    char series[32], rate[32];

    if (t->err != TIDE_OK || atomic_load(t->run->interrupted))
        return false;
    tide_clock_sleep_ms(TICK_MS);
    look(t, (uint32_t)tide_min_i64(t->now.sent.scrapes_done + ahead, t->pause_scrape));
    tide__meter_update(meter, t);
    tide__progress_set(t->run->progress, "%s series: %s; %s samples/s, %.2f GB, lag %.0f s",
                       tide__number_text(t->options.fleet.series_count, series), phase,
                       tide__number_text((double)load->sent.samples / load->seconds, rate),
                       fmax(0, t->now.memory_bytes) / 1e9, t->now.lag_s);
    return t->err == TIDE_OK;
}

void tide__traffic_start(struct run *run, const struct sender_options *options, int64_t start_ms,
                         struct traffic *t, struct tide_diag *diag)
{
    char series[32];

    *t =
        (struct traffic){.run = run, .options = *options, .pause_scrape = UINT32_MAX, .diag = diag};
    tide__progress_set(run->progress, "%s series: preparing their labels",
                       tide__number_text(options->fleet.series_count, series));
    t->err = tide__generators_prepare(run->generators, options, diag);
    t->start_ms = start_ms > 0 ? start_ms : tide_clock_wall_ms();
    t->options.fleet.start_ms =
        t->start_ms - options->fleet.scrapes_before * options->fleet.interval_ms;
    if (t->err == TIDE_OK)
        t->err = tide__generators_go(run->generators, t->start_ms, diag);
    look(t, 1);
}

uint32_t tide__traffic_scrape_ago(struct run *run, uint32_t past_scrapes)
{
    const int64_t interval_ms = run->fleet.interval_ms;
    const int64_t from_ms = tide_clock_wall_ms() - past_scrapes * interval_ms;

    if (run->sent_targets == 0)
        run->start_ms = from_ms;
    return (uint32_t)tide_max_i64(0, (from_ms - run->start_ms) / interval_ms);
}

void tide__traffic_resume(struct run *run, uint32_t first, struct traffic *t,
                          struct tide_diag *diag)
{
    const int64_t interval_ms = run->fleet.interval_ms;
    struct sender_options options = tide__run_sender_options(run->options, &run->fleet);

    options.fleet.scrapes_before = first;
    options.resumed_targets = run->sent_targets;
    options.resumed_scrape = run->next_scrape > first ? run->next_scrape - first : 0;
    tide__traffic_start(run, &options, run->start_ms + first * interval_ms, t, diag);
}

/* Returns how many scrapes of the past may have been sent after a time. */
static double fill_pace(const struct run_options *o, double seconds)
{
    const double share = seconds * 1000 / fmax(1, (double)o->fill_time_ms);

    return share >= 1 ? INFINITY : ceil(share * o->fill_scrapes);
}

/* Says how far the senders have come on their way to the present or to end_scrape, and how long the
 * rest takes at this pace. */
static void describe_fill(const struct traffic *t, uint32_t end_scrape, double seconds,
                          char out[PHASE_BYTES])
{
    const double due =
        (double)(tide_clock_wall_ms() - t->start_ms) / (double)t->options.fleet.interval_ms;
    const double share = fmin(1, t->now.sent.scrapes_done / fmax(1, fmin(end_scrape, due)));
    char left[32];

    if (share == 0)
        (void)snprintf(out, PHASE_BYTES, "filling");
    else
        (void)snprintf(out, PHASE_BYTES, "filling, %.0f %%, %s left", 100 * share,
                       tide__rough_time_text(seconds * (1 - share) / share, left));
}

bool tide__traffic_fill(struct traffic *t, uint32_t end_scrape, struct load *out)
{
    const struct run_options *o = t->run->options;
    const struct objectives always = {.memory_bytes = o->objectives.memory_bytes};
    const struct sender_stats *sent = &t->now.sent;
    int64_t best_ms = INT64_MAX, until_ms = INT64_MAX;
    bool has_arrived = false, is_kept = true;
    char phase[PHASE_BYTES] = "filling";
    struct meter meter;

    tide__meter_begin(&meter, t);
    t->pause_scrape = 1;
    while (is_kept && tide_clock_mono_ms() < until_ms && tide__traffic_tick(t, phase, &meter)) {
        const bool is_paced = sent->scrapes_done >= t->pause_scrape;

        describe_fill(t, end_scrape, meter.load.seconds, phase);
        t->pause_scrape = (uint32_t)fmin(end_scrape, fill_pace(o, meter.load.seconds));
        is_kept = tide__verdict_of(&always, &meter.load).objective == NULL;
        if (has_arrived)
            continue;
        has_arrived = sent->behind_ms < ON_TIME_MS || sent->scrapes_done >= end_scrape;
        if (has_arrived) {
            t->acknowledged = sent->scrapes_done;
            until_ms = tide_clock_mono_ms() + o->store.kind->visible_after_ms;
        } else if (is_paced || sent->behind_ms < best_ms - 1000) {
            best_ms = sent->behind_ms;
            until_ms = tide_clock_mono_ms() + tide_min_i64(PATIENCE_MS, best_ms);
        }
    }
    t->pause_scrape = UINT32_MAX;
    *out = meter.load;
    /* The past is late by design. Only what remains of it is a lag. */
    memset(&out->sent.latencies, 0, sizeof(out->sent.latencies));
    out->lag_s = t->now.lag_s;
    if (!is_kept)
        out->sent.behind_ms = 0;
    return is_kept && (has_arrived || sent->behind_ms < PATIENCE_MS ||
                       tide__verdict_of(&o->objectives, out).objective == NULL);
}

/* The steps of a replay get fewer checks, because one each second costs a store as much as a small
 * recording does. The time of a recovery needs the precision of a second. */
int64_t tide__check_period_ms(const struct run_options *o)
{
    int64_t period_ms = tide_min_i64(CHECK_MS_MAX, o->step_ms / CHECKS_PER_STEP);

    if (o->recording == NULL || o->overload_ms > 0 || o->rollout_ms > 0 || o->catch_up_ms > 0)
        return CHECK_MS_MIN;
    if (o->objectives.lag_ms > 0)
        period_ms = tide_min_i64(period_ms, o->objectives.lag_ms / CHECKS_PER_LAG);
    return tide_max_i64(CHECK_MS_MIN, period_ms);
}

void tide__traffic_query(struct traffic *t)
{
    const struct run_options *o = t->run->options;
    const struct query_load_options options = {
        .store = &o->store,
        .writes = &t->options,
        .queries = &o->queries,
        .outcomes = t->run->outcomes,
        .check_each_ms = tide__check_period_ms(o),
        .filled_ms = o->overload_ms > 0 ? 0 : o->fill_scrapes * o->fleet.interval_ms,
        .filled_series = o->fleet.series_count};

    if (t->err == TIDE_OK)
        t->err = tide__query_load_new(&options, &t->query_load, t->diag);
}

void tide__traffic_probe(struct traffic *t)
{
    if (t->err == TIDE_OK && t->probe == NULL)
        t->err = tide__probe_new(&t->run->options->store, t->options.fleet.seed,
                                 tide__check_period_ms(t->run->options), &t->probe, t->diag);
}

enum tide_err tide__traffic_stop(struct traffic *t)
{
    struct run *run = t->run;
    struct sender_stats all;

    tide__query_load_free(t->query_load);
    tide__probe_free(t->probe);
    if (t->err == TIDE_OK)
        t->err = tide__generators_stop(
            run->generators, atomic_load(run->interrupted) || t->now.sent.behind_ms > 1000, &all,
            t->diag);
    tide__progress_clear(run->progress);
    if (t->err != TIDE_OK)
        return t->err;
    run->samples += all.samples;
    run->counted += all.counted;
    run->next_scrape = (uint32_t)tide_max_i64(
        run->next_scrape, (int64_t)t->options.fleet.scrapes_before + all.scrapes_begun);
    run->sent_targets =
        (uint32_t)tide_max_i64(run->sent_targets, tide_fleet_target_count(&t->options.fleet));
    return TIDE_OK;
}
