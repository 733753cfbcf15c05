#include "measure_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"

#include <math.h>
#include <stdio.h>
#include <unistd.h>

#define TICK_MS 200
/* The progress is printed this often, on a terminal and elsewhere. */
#define TERMINAL_EACH_MS 1000
#define LOG_EACH_MS 30000

/* The timeline ends some hours ago, and only the measurement decides when it is flushed. */
struct config_text tide__session_config(const char *more_of_blocks)
{
    struct config_text config;

    (void)snprintf(config.text, sizeof(config.text), "blocks: {flush_delay: 48h%s}\n",
                   more_of_blocks);
    return config;
}

/* ---- Runs ---- */

enum tide_err tide__run_open(struct session *s, enum topology topology, uint32_t series,
                             int64_t start_ms, struct run *out)
{
    const struct config_text config = tide__session_config("");
    const struct testbed_options testbed = {.workspace = &s->workspace,
                                            .interrupted = s->options.interrupted,
                                            .nodes =
                                                topology == TOPOLOGY_CLUSTER ? MEASURED_NODES : 1,
                                            .config = config.text};
    struct tide_replay_load_options load = {.recording = s->options.recording,
                                            .replay = s->replay,
                                            .start_ms = start_ms,
                                            .interval_ms = s->options.interval_ms,
                                            .viewers = s->options.viewers,
                                            .series = series};
    const enum tide_err err = tide__testbed_open(&testbed, &out->testbed, s->diag);

    if (err != TIDE_OK)
        return err;
    /* One node does everything that a node behind a load balancer would, so it needs the most. */
    load.write_url = load.query_url = tide__testbed_url(out->testbed, 0);
    return tide_replay_load_new(&load, &out->load, s->diag);
}

void tide__run_close(struct run *run)
{
    tide_replay_load_free(run->load);
    tide__testbed_close(run->testbed);
    *run = (struct run){NULL, NULL};
}

enum tide_err tide__run_compact(struct session *s, struct run *run, double *cpu_s)
{
    const double before_s = tide__testbed_cpu_s(run->testbed);
    const enum tide_err err =
        tide__testbed_post(run->testbed, "/api/v1/admin/compact?wait=true", s->diag);

    *cpu_s = tide__testbed_cpu_s(run->testbed) - before_s;
    return err;
}

/* ---- Progress ---- */

static void print_phase(struct session *s)
{
    const int64_t seconds = (tide_clock_mono_ms() - s->start_ms) / 1000;

    fprintf(stderr, "%s%2lld:%02lld  %s", isatty(STDERR_FILENO) ? "\r\033[K" : "",
            (long long)(seconds / 60), (long long)(seconds % 60), s->phase);
    s->shown_ms = tide_clock_mono_ms();
}

void tide__session_begin(struct session *s, const char *phase)
{
    s->phase = phase;
    print_phase(s);
    fputs("\n", stderr);
}

void tide__session_show(struct session *s, double done)
{
    const bool is_terminal = isatty(STDERR_FILENO);

    if (tide_clock_mono_ms() - s->shown_ms < (is_terminal ? TERMINAL_EACH_MS : LOG_EACH_MS))
        return;
    print_phase(s);
    fprintf(stderr, ": %.0f %%%s", 100 * done, is_terminal ? "" : "\n");
}

/* ---- Waiting ---- */

static enum tide_err check(struct session *s, struct run *runs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct tide_replay_load_stats stats = tide_replay_load_stats(runs[i].load);
        const enum tide_err err = tide__testbed_check(runs[i].testbed, s->diag);

        if (err != TIDE_OK)
            return err;
        if (stats.write_failures > 0)
            return tide_diag_err(s->diag, TIDE_ERR_UNAVAILABLE,
                                 "a measured process has refused a write: %s", stats.write_failure);
    }
    return tide__workspace_check_room(&s->workspace, 0, 0, s->diag);
}

enum tide_err tide__session_wait(struct session *s, struct run *runs, size_t count,
                                 int64_t duration_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + duration_ms;
    enum tide_err err = TIDE_OK;
    int64_t left_ms;

    while (err == TIDE_OK && (left_ms = until_ms - tide_clock_mono_ms()) > 0) {
        tide__session_show(s, 1 - (double)left_ms / (double)duration_ms);
        tide_clock_sleep_ms(tide_min_i64(left_ms, TICK_MS));
        err = check(s, runs, count);
    }
    return err;
}

/* Returns whether all fills have ended, and gets the position of the slowest. */
static bool are_filled(struct run *runs, size_t count, double *position_s)
{
    bool all_filled = true;

    for (size_t i = 0; i < count; i++) {
        const struct tide_replay_load_stats stats = tide_replay_load_stats(runs[i].load);

        all_filled = all_filled && stats.is_filled;
        if (i == 0 || stats.position_s < *position_s)
            *position_s = stats.position_s;
    }
    return all_filled;
}

enum tide_err tide__session_fill(struct session *s, struct run *runs, size_t count,
                                 int64_t duration_ms, double *samples)
{
    double from_s = 0, position_s = 0;
    enum tide_err err = TIDE_OK;
    bool is_done = false;

    (void)are_filled(runs, count, &from_s);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = tide_replay_load_fill(runs[i].load, duration_ms, s->diag);
    while (err == TIDE_OK && !is_done) {
        tide_clock_sleep_ms(TICK_MS);
        is_done = are_filled(runs, count, &position_s);
        tide__session_show(s, (position_s - from_s) * 1000 / (double)duration_ms);
        err = check(s, runs, count);
    }
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (samples != NULL)
            samples[i] = (double)tide_replay_load_stats(runs[i].load).samples;
        err = tide_replay_load_stop(runs[i].load);
    }
    return err;
}

enum tide_err tide__session_scrape(struct session *s, struct run *run)
{
    const struct tide_fleet fleet =
        tide_replay_load_fleet(s->replay, s->options.sizes.series[0], s->options.interval_ms);

    return tide__session_fill(s, run, 1, llround(tide_fleet_mean_interval_ms(&fleet)), NULL);
}
