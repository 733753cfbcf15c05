/* Takes a process or a cluster of each size through the busiest minutes of its life: the heads are
 * full, writes and queries run, and then a flush and a compaction follow.
 *
 * All sizes and topologies run side by side. That saves time, because they mostly wait. It also
 * means that other work on the machine disturbs them alike, which leaves the slope of a fit intact.
 *
 *     fill | warm-up | writes, queries | writes | fast writes | flush | a scrape | compaction
 *          |  1/2    |        1        |  1/2   |     1/2     |              (in steps)
 *                                      |<------------- peak of the memory ---------------->|
 *
 * The fill is far denser than real writes, so its CPU time and memory do not count. By the end of
 * the first window, the allocator has returned what the fill had needed, but not what the queries
 * have. */
#include "measure_private.h"

#include "measurements/units_private.h"
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/loadtest/machine.h"

#include <math.h>
#include <stdio.h>
#include <time.h>

#define RUNS_MAX (TOPOLOGY_COUNT * POINTS_MAX)
/* Heads cut their chunks at multiples of this time, and their memory rises and falls with that. All
 * timelines therefore begin at such a multiple, like a head after a flush. */
#define PARTITION_MS (INT64_C(2) * 3600 * 1000)
/* The windows send the end of the head's time. */
#define WINDOWS_MS INT64_C(600000)
/* A checkpoint takes as much CPU time as minutes of writes, and comes about once an hour. A window
 * with one is therefore measured again. */
#define TRIES_MAX 3
/* Even if all windows are repeated, the timeline takes fewer steps, and stays in the past. */
#define TIMELINE_STEPS_MAX 30
/* A load that is later than this was not measured at its real pace. */
#define LATE_S_MAX 10
/* The compactor merges each sample twice: into its day, and into its block range. */
#define MERGES 2

/* The counters of a run at one moment. */
struct reading {
    double seconds, cpu_s;
    struct testbed_report report;
    struct tide_replay_load_stats load;
};

struct window {
    struct reading begin, end;
    bool is_clean; /* It has no checkpoint. */
};

enum window_kind { WINDOW_QUERIES, WINDOW_WRITES, WINDOW_FAST, WINDOW_COUNT };

struct points_run {
    struct session *session;
    size_t count;
    struct run runs[RUNS_MAX];
    struct point *points[RUNS_MAX]; /* In the session's measurements. */
    struct window windows[WINDOW_COUNT][RUNS_MAX];
    double filled_samples[RUNS_MAX]; /* One sender has sent so many samples in filled_s. */
    double filled_s;
};

static enum tide_err open_runs(struct points_run *p)
{
    struct session *s = p->session;
    const struct measure_options *o = &s->options;
    const int64_t latest_ms = tide_clock_wall_ms() - o->head_ms - TIMELINE_STEPS_MAX * o->step_ms;
    const int64_t start_ms = latest_ms / PARTITION_MS * PARTITION_MS;
    enum tide_err err = TIDE_OK;

    tide__session_begin(s, "starting the processes");
    for (int topology = 0; topology < TOPOLOGY_COUNT; topology++) {
        struct points *points = &s->measurements->points[topology];

        for (size_t i = 0; err == TIDE_OK && o->measures[topology] && i < o->sizes.count; i++) {
            const size_t index = p->count++;

            p->points[index] = &points->items[points->count++];
            p->points[index]->series = o->sizes.series[i];
            err = tide__run_open(s, (enum topology)topology, o->sizes.series[i], start_ms,
                                 &p->runs[index]);
        }
    }
    return err;
}

static enum tide_err fill(struct points_run *p)
{
    const int64_t head_ms = p->session->options.head_ms;
    const int64_t fill_ms = head_ms - tide_min_i64(WINDOWS_MS, head_ms / 2);
    enum tide_err err;

    tide__session_begin(p->session, "filling the heads");
    err = tide__session_fill(p->session, p->runs, p->count, fill_ms, p->filled_samples);
    p->filled_s = tide_replay_load_stats(p->runs[0].load).position_s;
    return err;
}

/* ---- Windows ---- */

static void read_counters(struct run *run, struct reading *out)
{
    out->seconds = (double)tide_clock_mono_ns() / 1e9;
    out->cpu_s = tide__testbed_cpu_s(run->testbed);
    out->load = tide_replay_load_stats(run->load);
}

/* Returns the CPU time of all but this process and the measured ones, from an arbitrary start. */
static double others_cpu_s(const struct points_run *p)
{
    double seconds = tide_machine_times().cpu_s;
    struct timespec own;

    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &own) == 0)
        seconds -= (double)own.tv_sec + (double)own.tv_nsec / 1e9;
    for (size_t i = 0; i < p->count; i++)
        seconds -= tide__testbed_cpu_s(p->runs[i].testbed);
    return seconds;
}

/* Lets the loads run for a window, and notes if other programs disturb it. */
static enum tide_err wait_for_window(struct points_run *p, int64_t duration_ms)
{
    struct measurements *m = p->session->measurements;
    const double seconds = (double)duration_ms / 1000;
    const double before_s = others_cpu_s(p);
    const enum tide_err err = tide__session_wait(p->session, p->runs, p->count, duration_ms);
    const double others_s = others_cpu_s(p) - before_s;

    if (seconds > 0 && tide_machine_is_disturbed(others_s, seconds))
        m->disturbing_cores = fmax(m->disturbing_cores, others_s / seconds);
    return err;
}

/* The requests for metrics take CPU time themselves, so they are outside the window. */
static enum tide_err try_windows(struct points_run *p, int64_t duration_ms, struct window *out)
{
    struct tide_diag *diag = p->session->diag;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < p->count; i++)
        err = tide__testbed_report(p->runs[i].testbed, &out[i].begin.report, diag);
    for (size_t i = 0; i < p->count; i++)
        read_counters(&p->runs[i], &out[i].begin);
    if (err == TIDE_OK)
        err = wait_for_window(p, duration_ms);
    for (size_t i = 0; i < p->count; i++)
        read_counters(&p->runs[i], &out[i].end);
    for (size_t i = 0; err == TIDE_OK && i < p->count; i++) {
        err = tide__testbed_report(p->runs[i].testbed, &out[i].end.report, diag);
        out[i].is_clean = out[i].end.report.checkpoints == out[i].begin.report.checkpoints;
    }
    return err;
}

/* Each run keeps its first window without a checkpoint, or else its last one. */
static enum tide_err measure_windows(struct points_run *p, enum window_kind kind,
                                     int64_t duration_ms)
{
    struct window *kept = p->windows[kind];
    bool all_clean = false;

    for (int tries = 0; !all_clean && tries < TRIES_MAX; tries++) {
        struct window tried[RUNS_MAX] = {{.is_clean = false}};
        enum tide_err err;

        if (tries > 0)
            tide__session_begin(p->session, "measuring that again, because of a checkpoint");
        err = try_windows(p, duration_ms, tried);
        if (err != TIDE_OK)
            return err;
        all_clean = true;
        for (size_t i = 0; i < p->count; i++) {
            if (!kept[i].is_clean)
                kept[i] = tried[i];
            all_clean = all_clean && kept[i].is_clean;
        }
    }
    return TIDE_OK;
}

static enum tide_err stop_loads(struct points_run *p)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < p->count; i++)
        err = tide_replay_load_stop(p->runs[i].load);
    return err;
}

static enum tide_err pace_loads(struct points_run *p, double speed)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < p->count; i++)
        err = tide_replay_load_pace(p->runs[i].load, speed, p->session->diag);
    return err;
}

static enum tide_err measure_real_pace(struct points_run *p)
{
    struct session *s = p->session;
    const int64_t step_ms = s->options.step_ms;
    enum tide_err err;

    tide__session_begin(s, "warming up");
    err = pace_loads(p, 1);
    for (size_t i = 0; err == TIDE_OK && i < p->count; i++)
        err = tide_replay_load_begin_queries(p->runs[i].load, s->diag);
    if (err == TIDE_OK)
        err = tide__session_wait(s, p->runs, p->count, step_ms / 2);
    if (err != TIDE_OK)
        return err;

    tide__session_begin(s, "measuring writes and queries");
    err = measure_windows(p, WINDOW_QUERIES, step_ms);
    if (err != TIDE_OK)
        return err;

    tide__session_begin(s, "measuring writes alone");
    for (size_t i = 0; i < p->count; i++) {
        tide__testbed_reset_memory_peak(p->runs[i].testbed);
        (void)tide__testbed_peaks(p->runs[i].testbed);
        tide_replay_load_end_queries(p->runs[i].load);
    }
    err = measure_windows(p, WINDOW_WRITES, step_ms / 2);
    return err == TIDE_OK ? stop_loads(p) : err;
}

/* A single size needs no such points, and is often large. It gets the same samples in bulk, so that
 * its head is as full. */
static enum tide_err measure_fast_pace(struct points_run *p)
{
    struct session *s = p->session;
    const int64_t duration_ms = s->options.step_ms / 2;
    enum tide_err err;

    if (s->options.sizes.count == 1)
        return tide__session_fill(s, p->runs, p->count, FAST_SPEED * duration_ms, NULL);
    tide__session_begin(s, "measuring faster writes");
    err = pace_loads(p, FAST_SPEED);
    if (err == TIDE_OK)
        err = measure_windows(p, WINDOW_FAST, duration_ms);
    return err == TIDE_OK ? stop_loads(p) : err;
}

/* ---- Figures ---- */

/* Returns how fast a member of the readings has grown in a window. */
#define PER_SECOND(window, member)                                                                 \
    ((double)((window)->end.member - (window)->begin.member) /                                     \
     ((window)->end.seconds - (window)->begin.seconds))

static void set_steady_figures(struct points_run *p, size_t index)
{
    const struct window *queries = &p->windows[WINDOW_QUERIES][index];
    const struct window *writes = &p->windows[WINDOW_WRITES][index];
    const struct window *fast = &p->windows[WINDOW_FAST][index];
    const struct testbed_report *full = &writes->end.report;
    const double senders = p->session->measurements->senders;
    const double sent_per_s = senders * p->filled_samples[index] / p->filled_s;
    const double steady_cores = PER_SECOND(queries, cpu_s);
    struct point *point = p->points[index];

    /* The sum of the two is that of the longer window, even if noise makes the other one higher. */
    point->figures[FIGURE_WRITE_CORES] = fmin(PER_SECOND(writes, cpu_s), steady_cores);
    point->figures[FIGURE_QUERY_CORES] = steady_cores - point->figures[FIGURE_WRITE_CORES];
    point->figures[FIGURE_HEAP_BYTES] = full->heap_bytes;
    point->figures[FIGURE_RECEIVER_BYTES] = full->heap_bytes - full->heap_bytes_min;
    point->figures[FIGURE_CHUNK_FILE_BYTES] = full->chunk_file_bytes;
    point->figures[FIGURE_RECEIVED_BYTES] = PER_SECOND(queries, load.bytes);
    point->figures[FIGURE_PEER_BYTES] = PER_SECOND(queries, report.peer_bytes);
    if (fast->end.load.samples > fast->begin.load.samples && sent_per_s > 0) {
        point->fast_series = point->series * PER_SECOND(fast, load.samples) / sent_per_s;
        point->fast_write_cores = PER_SECOND(fast, cpu_s);
    }
}

/* Tidemark flushes by itself only if it lacks memory. The heads are then not full. */
static enum tide_err check_unflushed(struct points_run *p, size_t index)
{
    if (p->windows[WINDOW_WRITES][index].end.report.flushed_samples == 0)
        return TIDE_OK;
    return tide_diag_err(p->session->diag, TIDE_ERR_LIMIT,
                         "a measured process has flushed early, for lack of memory; choose smaller "
                         "sizes with --size");
}

/* A second flush gives the compaction two blocks to merge. Its one scrape has every series. */
static enum tide_err measure_blocks(struct points_run *p, size_t index)
{
    struct session *s = p->session;
    struct run *run = &p->runs[index];
    double *figures = p->points[index]->figures;
    double flush_cpu_s = 0, merge_cpu_s = 0, seconds;
    struct testbed_blocks blocks;
    struct testbed_peaks peaks;
    enum tide_err err = tide__run_compact(s, run, &flush_cpu_s);

    if (err == TIDE_OK)
        err = tide__session_scrape(s, run);
    if (err == TIDE_OK)
        err = tide__run_compact(s, run, &merge_cpu_s);
    if (err == TIDE_OK)
        err = tide__testbed_blocks(run->testbed, &blocks, s->diag);
    if (err != TIDE_OK)
        return err;

    seconds = tide_replay_load_stats(run->load).position_s;
    peaks = tide__testbed_peaks(run->testbed);
    TIDE_ASSERT(seconds > 0);
    figures[FIGURE_SAMPLES] = blocks.samples / seconds;
    figures[FIGURE_BLOCK_BYTES] = blocks.bytes / seconds;
    figures[FIGURE_BLOCK_CORES] = (flush_cpu_s + MERGES * merge_cpu_s) / seconds;
    figures[FIGURE_WORKING_BYTES] = fmax(peaks.memory_bytes - figures[FIGURE_HEAP_BYTES], 0);
    figures[FIGURE_WAL_BYTES] = peaks.wal_bytes;
    return TIDE_OK;
}

/* Notes the first run that did not get its load as it was recorded. */
static enum tide_err note_shortfall(struct points_run *p)
{
    struct measurements *m = p->session->measurements;

    for (size_t i = 0; i < p->count; i++) {
        const struct tide_replay_load_stats *load = &p->windows[WINDOW_QUERIES][i].end.load;
        const struct figure_text series = tide__figure_text(p->points[i]->series, UNIT_COUNT);
        char what[192];

        if (load->query_failures > 0) {
            (void)snprintf(what, sizeof(what), "%llu of %llu queries, which failed at %s series",
                           (unsigned long long)load->query_failures,
                           (unsigned long long)load->queries, series.text);
            return tide__measurements_leave_out(m, tide_slice_str(what),
                                                tide_slice_str(load->query_failure));
        }
        if (load->late_s > LATE_S_MAX) {
            (void)snprintf(what, sizeof(what), "%.0f s of the load at %s series", load->late_s,
                           series.text);
            return tide__measurements_leave_out(
                m, tide_slice_str(what),
                TIDE_SLICE("the machine fell behind, so the plan has too few cores"));
        }
    }
    return TIDE_OK;
}

static enum tide_err measure_all(struct points_run *p)
{
    enum tide_err err = open_runs(p);

    if (err == TIDE_OK)
        err = fill(p);
    if (err == TIDE_OK)
        err = measure_real_pace(p);
    if (err == TIDE_OK)
        err = measure_fast_pace(p);
    if (err != TIDE_OK)
        return err;

    tide__session_begin(p->session, "flushing and compacting");
    for (size_t i = 0; err == TIDE_OK && i < p->count; i++) {
        tide__session_show(p->session, (double)i / (double)p->count);
        set_steady_figures(p, i);
        err = check_unflushed(p, i);
        if (err == TIDE_OK)
            err = measure_blocks(p, i);
        tide__run_close(&p->runs[i]);
    }
    return err == TIDE_OK ? note_shortfall(p) : err;
}

enum tide_err tide__measure_points(struct session *session)
{
    struct points_run *p = tide_mem_new(sizeof(*p));
    enum tide_err err;

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    p->session = session;
    err = measure_all(p);
    for (size_t i = 0; i < p->count; i++)
        tide__run_close(&p->runs[i]);
    tide_mem_free(p);
    return err;
}
