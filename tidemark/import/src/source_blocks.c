/* Merges the blocks of a task into one stream, in which each series has at most one sample for each
 * time.
 *
 * This is a k-way merge on two levels. Each block has a cursor. Blocks sort their series by labels,
 * so the next series is the lowest one among the cursors. The cursors that have this series are the
 * current ones, and their samples are merged by time. Only one chunk of each block is in memory.
 *
 * Each sample is either passed on or dropped, in is_taken(). There are two reasons to drop one:
 *
 * - It is a copy. Of the samples of one replica with the same time, the one that the server would
 *   keep comes first (tide_sample_wins()), and the others are dropped.
 * - It belongs to another replica than the one that the series follows. The replicas of an HA pair
 *   scrape at different times, and may see slightly different values. Both together would double
 *   the samples, and could make a counter go back. So a series stays with one replica until that
 *   misses a scrape, which shows in a sample of the other one that is nearly an interval newer
 *   than the last sample that was passed on:
 *
 *       replica a   0       16      32              64      80
 *       replica b       8       24      40      56      72      88
 *       result      0       16      32          56      72      88
 *
 *   A failed scrape leaves a stale marker. That is dropped if another replica continues the series.
 *
 * Downsampled series are small, and are read whole. Each window is taken from the block that has
 * the most samples in it, unless a raw block has the series and covers its time. Histograms stay
 * with a block while it has their windows, because their values after a reset differ between
 * blocks.
 *
 * The result depends only on the blocks of the task. Therefore a later run can skip the series that
 * an earlier one has stored, and --verify can repeat the choice.
 *
 * Whatever cannot be read counts as damage: it is printed and skipped, and the journal no longer
 * advances. That includes a reader without memory, because a corrupt chunk can ask for any amount,
 * and must not stop the whole import. But if a later run might read a replica that has failed, the
 * task ends there. That run would choose other timestamps, and both would be stored. */
#include "import_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/promql/histograms.h"

/* A bad chunk costs only the rest of its series, but a block with more failures is given up. */
#define FAILURES_MAX 100u
#define FAILURES_PRINTED_MAX 5u
#define PROGRESS_SERIES 64u
/* Limits the decoded chunks of one downsampled series. Two weeks of large histograms take 10 MiB.
 */
#define WINDOW_CHUNKS_BYTES_MAX ((size_t)256 << 20)
/* The scrape interval of a chunk with one sample, and the longest that PromQL's lookback allows. */
#define INTERVAL_UNKNOWN_MS 60000
#define INTERVAL_MS_MAX 300000

struct cursor {
    struct import_block *block;
    struct tide_tsdb_reader *reader;
    struct tide_labels labels;
    struct tide_series_samples run; /* Empty after the last samples of the series. */
    size_t at;
    unsigned failures;
    bool has_series, has_wrong_times;
};

struct merge {
    struct import_reading *reading;
    struct import_sink *sink;
    struct cursor *cursors;
    struct cursor **current; /* Those that have the current series. */
    size_t count, current_count;
    uint64_t series_total, series_unreported; /* These count the series of all cursors together. */
    bool is_abandoned;                        /* The rest of the task is left to a later run. */
    /* For a task with a resolution: the windows of the current series in one block, and in all. */
    struct tide_tsdb_windows block_windows, windows;

    /* The last sample that was passed on. */
    int64_t last_ms;
    uint64_t last_replica;
    bool last_is_stale;
};

/* ---- One block ---- */

static bool has_other_replica(const struct merge *m, const struct cursor *c)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->reading->task->blocks[i]->replica != c->block->replica)
            return true;
    return false;
}

static void report(struct merge *m, struct cursor *c, enum tide_err err,
                   const struct tide_diag *why)
{
    struct tide_buf lost = {0};

    m->reading->is_damaged = true;
    if (err != TIDE_ERR_CORRUPT && !m->is_abandoned && has_other_replica(m, c)) {
        m->is_abandoned = true;
        fprintf(
            stderr,
            "tidemark import: %s cannot be read, so its time is not imported from other replicas "
            "either; run the command again, without this block if it is lost\n",
            c->block->folder->path);
    }
    c->failures = err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_INVALID || c->reader == NULL
                      ? FAILURES_MAX
                      : c->failures + 1;
    if (c->block->failures++ >= FAILURES_PRINTED_MAX && c->failures < FAILURES_MAX)
        return;
    if (c->failures >= FAILURES_MAX)
        tide_buf_printf(&lost, "block %s", c->block->folder->path);
    else if (c->has_series)
        tide_labels_print(c->labels, &lost);
    else
        tide_buf_str(&lost, "this series");
    fprintf(stderr, "tidemark import: %s; skipping the rest of %.*s\n",
            why->text[0] != '\0' ? why->text : tide_err_text(err),
            TIDE_SLICE_ARGS(tide_buf_view(&lost)));
    tide_buf_deinit(&lost);
}

static void next_series(struct merge *m, struct cursor *c)
{
    for (c->has_series = false; !c->has_series && c->failures < FAILURES_MAX;) {
        struct tide_diag why = {""};
        const enum tide_err err = tide_tsdb_next_series(c->reader, &c->labels, &why);

        if (err == TIDE_END)
            return;
        c->has_series = err == TIDE_OK;
        if (err != TIDE_OK)
            report(m, c, err, &why);
    }
}

/* The plan relies on the times in meta.json, which has no checksum. */
static void check_times(struct merge *m, struct cursor *c, const struct tide_series_samples *run)
{
    const struct tide_series_samples s = tide__import_clip(run, m->reading->import->options->range);
    const struct tide_tsdb_folder *f = c->block->folder;

    if (c->has_wrong_times || s.count == 0 ||
        (s.times_ms[0] >= f->meta.start_ms && s.times_ms[s.count - 1] < f->meta.end_ms))
        return;
    c->has_wrong_times = m->reading->is_damaged = true;
    if (c->block->failures++ < FAILURES_PRINTED_MAX)
        fprintf(stderr,
                "tidemark import: %s/meta.json: samples from %s to %s are not all within minTime "
                "and maxTime; correct these to import them\n",
                f->path, tide__import_time_text(s.times_ms[0]).text,
                tide__import_time_text(s.times_ms[s.count - 1]).text);
}

static void next_run(struct merge *m, struct cursor *c)
{
    struct tide_series_samples run;
    struct tide_diag why = {""};
    enum tide_err err = TIDE_OK;

    c->at = c->run.count = 0;
    while (c->run.count == 0 && (err = tide_tsdb_next_samples(c->reader, &run, &why)) == TIDE_OK) {
        check_times(m, c, &run);
        c->run = tide__import_clip(&run, m->reading->task->range);
    }
    if (err != TIDE_OK && err != TIDE_END)
        report(m, c, err, &why);
}

static void open_cursor(struct merge *m, struct cursor *c, struct import_block *block)
{
    const struct import_task *task = m->reading->task;
    /* The choice of a replica depends on earlier samples, so a merge always reads the whole task.
     */
    const struct tide_import_range range = m->count > 1 ? task->range : m->reading->range;
    /* At the ends of the block, check_times() has to see what lies beyond. */
    const struct tide_import_range all = m->reading->import->options->range;
    struct tide_tsdb_read_options options = {
        .bucket = block->bucket,
        .start_ms = range.start_ms <= block->folder->meta.start_ms ? all.start_ms : range.start_ms,
        .end_ms = range.end_ms >= block->folder->meta.end_ms ? all.end_ms : range.end_ms,
        .buffer_bytes = TIDE_IMPORT_BUFFER_BYTES / m->reading->import->options->threads / m->count,
        .part = task->part,
        .part_count = task->part_count,
        .refuses_starts = tide__import_refuses_starts(m->reading->import->options)};
    struct tide_diag why = {""};
    enum tide_err err;

    TIDE_ASSERT(block->is_used);
    if (task->resolution_ms > 0) { /* A window depends on the chunks before and after it. */
        options.start_ms = INT64_MIN;
        options.end_ms = INT64_MAX;
    }
    err = tide_tsdb_open_with(block->folder->path, &options, &c->reader, &why);
    c->block = block;
    if (err == TIDE_OK)
        m->series_total += tide_tsdb_series_left(c->reader);
    else
        report(m, c, err, &why);
    next_series(m, c);
}

static int64_t time_of(const struct cursor *c)
{
    TIDE_ASSERT(c->at < c->run.count);
    return c->run.times_ms[c->at];
}

static const struct tide_histogram *histogram_of(const struct cursor *c)
{
    return c->run.histograms == NULL ? NULL : c->run.histograms[c->at];
}

static bool is_stale(const struct cursor *c)
{
    const struct tide_histogram *h = histogram_of(c);

    return tide_value_is_stale(h != NULL ? h->sum : c->run.values[c->at]);
}

/* Estimates the scrape interval from the nearer neighbour of a sample, which a gap does not widen.
 */
static int64_t interval_of(const struct cursor *c)
{
    const int64_t *t = c->run.times_ms + c->at;
    const int64_t before_ms = c->at > 0 ? t[0] - t[-1] : INT64_MAX;
    const int64_t after_ms = c->at + 1 < c->run.count ? t[1] - t[0] : INT64_MAX;

    return c->run.count == 1 ? INTERVAL_UNKNOWN_MS : tide_min_i64(before_ms, after_ms);
}

/* ---- One series ---- */

/* Orders samples by time. At the same time, the replica that the series follows comes first, and
 * within a replica the sample that is kept. */
static bool comes_first(const struct merge *m, const struct cursor *a, const struct cursor *b)
{
    if (time_of(a) != time_of(b))
        return time_of(a) < time_of(b);
    if (a->block->replica != b->block->replica)
        return a->block->replica == m->last_replica;
    return tide_sample_wins(a->run.values[a->at], histogram_of(a), b->run.values[b->at],
                            histogram_of(b));
}

/* Returns whether another replica continues a series that has a stale marker in c. */
static bool is_continued(const struct merge *m, const struct cursor *c)
{
    for (size_t i = 0; i < m->current_count; i++) {
        const struct cursor *other = m->current[i];

        if (other->run.count > 0 && other->block->replica != c->block->replica &&
            !is_stale(other) &&
            time_of(other) - time_of(c) <= tide_min_i64(interval_of(other), INTERVAL_MS_MAX))
            return true;
    }
    return false;
}

/* As at ingestion, another replica takes over with a sample that is nearly an interval newer than
 * the last one. So counters do not seem to go back. */
static bool is_taken(const struct merge *m, const struct cursor *c)
{
    const bool is_same = c->block->replica == m->last_replica;

    if (time_of(c) == m->last_ms)
        return false;
    if (time_of(c) < m->last_ms) /* The chunks of its block are out of order. */
        return is_same;
    if (is_stale(c))
        return (is_same || !m->last_is_stale) && !is_continued(m, c);
    return is_same || m->last_is_stale || time_of(c) - m->last_ms >= interval_of(c) / 16 * 15;
}

static enum tide_err emit(struct merge *m, const struct tide_series_samples *run,
                          struct tide_diag *diag)
{
    const struct tide_series_samples clipped = tide__import_clip(run, m->reading->range);

    return clipped.count == 0 ? TIDE_OK : m->sink->samples(m->sink, &clipped, diag);
}

static enum tide_err merge_samples(struct merge *m, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(m->current_count > 1);
    /* This is so long ago that any replica may begin, but differences still do not overflow. */
    m->last_ms = -2 * TIDE_IMPORT_TIME_MS_MAX;
    m->last_replica = m->current[0]->block->replica;
    m->last_is_stale = false;
    while (err == TIDE_OK && !m->is_abandoned) {
        struct cursor *c = NULL;

        for (size_t i = 0; i < m->current_count; i++)
            if (m->current[i]->run.count > 0 && (c == NULL || comes_first(m, m->current[i], c)))
                c = m->current[i];
        if (c == NULL)
            break;
        if (is_taken(m, c)) {
            const struct tide_histogram *h = histogram_of(c);
            const struct tide_series_samples one = {.times_ms = c->run.times_ms + c->at,
                                                    .values = c->run.values + c->at,
                                                    .histograms = h != NULL ? &h : NULL,
                                                    .count = 1};

            TIDE_ASSERT(time_of(c) >= m->reading->task->range.start_ms);
            TIDE_ASSERT(time_of(c) < m->reading->task->range.end_ms);
            m->last_ms = time_of(c);
            m->last_replica = c->block->replica;
            m->last_is_stale = is_stale(c);
            err = emit(m, &one, diag);
        }
        if (++c->at == c->run.count)
            next_run(m, c);
    }
    return err;
}

/* ---- One downsampled series ---- */

/* Returns whether a raw block covers a time, and has the current series. One that could not be read
 * may have it, and its samples would stay hidden after a repair. */
static bool has_raw_samples(const struct merge *m, int64_t time_ms)
{
    for (const struct cursor *c = m->cursors; c < m->cursors + m->count; c++) {
        const struct tide_tsdb_folder *f = c->block->folder;

        if (f->resolution_ms > 0 || time_ms < f->meta.start_ms || time_ms >= f->meta.end_ms)
            continue;
        if (c->failures > 0)
            return true;
        for (size_t i = 0; i < m->current_count; i++)
            if (m->current[i] == c)
                return true;
    }
    return false;
}

/* Adds the windows of a block that are wanted to those of the series. */
static enum tide_err gather_windows(struct merge *m, struct cursor *c)
{
    const struct tide_import_range range = m->reading->task->range;
    const struct tide_tsdb_windows *own = &m->block_windows;
    struct tide_diag why = {""};
    enum tide_err err = tide_tsdb_read_windows(c->reader, &m->block_windows, &why);

    if (err != TIDE_OK)
        report(m, c, err, &why);
    err = tide_mem_grow((void **)&m->windows.items, &m->windows.capacity,
                        m->windows.count + own->count + 1, sizeof(*own->items));
    for (size_t i = 0; err == TIDE_OK && i < own->count; i++) {
        const struct tide_tsdb_window *w = &own->items[i];

        check_times(
            m, c,
            &(struct tide_series_samples){.times_ms = &w->time_ms, .values = &w->last, .count = 1});
        if (w->time_ms >= range.start_ms && w->time_ms < range.end_ms &&
            !has_raw_samples(m, w->time_ms))
            m->windows.items[m->windows.count++] = *w;
    }
    return err;
}

/* Lets a window go on from one of another replica. Its first value was derived from the window
 * before it in its own block, which may have ended lower. That would look like a counter reset. */
static void continue_from(const struct tide_tsdb_window *before, struct tide_tsdb_window *w,
                          struct tide_arena *arena)
{
    if (w->last_histogram == NULL && before->last_histogram == NULL) {
        if (w->first < before->last && before->last <= w->max)
            w->first = before->last;
    } else if (w->last_histogram != NULL && before->last_histogram != NULL &&
               tide_histograms_is_reset(before->last_histogram, w->first_histogram, arena) &&
               !tide_histograms_is_reset(before->last_histogram, w->last_histogram, arena)) {
        w->first_histogram = before->last_histogram;
    }
}

/* Merges the windows from `first_new` on into those before them. Both are sorted. Of two for the
 * same time, the one with more samples stays, and otherwise the earlier one. */
static enum tide_err merge_windows(struct tide_tsdb_windows *windows, size_t first_new,
                                   struct tide_arena *arena)
{
    const struct tide_tsdb_window *a = windows->items, *const a_end = a + first_new;
    const struct tide_tsdb_window *b = a_end, *const b_end = windows->items + windows->count;
    struct tide_tsdb_window *merged;
    size_t count = 0;
    bool took_a = true;

    if (a == a_end || b == b_end)
        return TIDE_OK;
    merged = tide_mem_array(windows->count, sizeof(*merged));
    if (merged == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (a < a_end || b < b_end) {
        const int64_t at_a =
            a < a_end ? tide_floor_div(a->time_ms, windows->resolution_ms) : INT64_MAX;
        const int64_t at_b =
            b < b_end ? tide_floor_div(b->time_ms, windows->resolution_ms) : INT64_MAX;
        bool takes_a = at_a < at_b;

        if (at_a == at_b)
            takes_a = a->last_histogram != NULL && count > 0 ? took_a : a->count >= b->count;
        merged[count] = takes_a ? *a : *b;
        if (count > 0 && takes_a != took_a)
            continue_from(&merged[count - 1], &merged[count], arena);
        count++;
        took_a = takes_a;
        a += at_a <= at_b;
        b += at_b <= at_a;
    }
    memcpy(windows->items, merged, count * sizeof(*merged));
    windows->count = count;
    tide_mem_free(merged);
    return TIDE_OK;
}

static enum tide_err read_windows(struct merge *m, struct tide_diag *diag)
{
    const struct tide_import_range range = m->reading->range;
    struct import_windows all = {.resolution_ms = m->windows.resolution_ms};
    enum tide_err err = TIDE_OK;

    tide_arena_reset(m->block_windows.arena);
    m->windows.count = 0;
    for (size_t i = 0; err == TIDE_OK && i < m->current_count; i++) {
        const size_t first_new = m->windows.count;

        if (m->current[i]->block->folder->resolution_ms == 0)
            continue;
        err = gather_windows(m, m->current[i]);
        if (err == TIDE_OK)
            err = merge_windows(&m->windows, first_new, m->block_windows.arena);
    }
    for (size_t i = 0; err == TIDE_OK && i < m->windows.count; i++) {
        const struct tide_tsdb_window *w = &m->windows.items[i];

        if (w->time_ms < range.start_ms || w->time_ms >= range.end_ms)
            continue;
        if (all.count++ == 0)
            all.items = w;
    }
    return err == TIDE_OK && all.count > 0 && !m->is_abandoned
               ? m->sink->windows(m->sink, &all, diag)
               : err;
}

/* ---- All series ---- */

static enum tide_err read_series(struct merge *m, struct tide_diag *diag)
{
    struct cursor *first = m->current[0];
    enum tide_err err = m->sink->series(m->sink, first->labels, diag);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    if (m->reading->task->resolution_ms > 0)
        return read_windows(m, diag);
    for (size_t i = 0; i < m->current_count; i++)
        next_run(m, m->current[i]);
    if (m->current_count > 1)
        return merge_samples(m, diag);
    while (first->run.count > 0 && (err = emit(m, &first->run, diag)) == TIDE_OK)
        next_run(m, first);
    return err;
}

/* Finds the cursors with the lowest labels. Returns false at the end. */
static bool find_current(struct merge *m)
{
    m->current_count = 0;
    for (struct cursor *c = m->cursors; c < m->cursors + m->count; c++) {
        int order = 0;

        if (!c->has_series)
            continue;
        if (m->current_count > 0)
            order = tide_labels_cmp(c->labels, m->current[0]->labels);
        if (order < 0)
            m->current_count = 0;
        if (order <= 0)
            m->current[m->current_count++] = c;
    }
    return m->current_count > 0;
}

static void report_progress(struct merge *m)
{
    const struct import_reading *r = m->reading;
    const double fraction =
        m->series_total == 0 ? 1 : (double)m->series_unreported / (double)m->series_total;

    tide__import_progress(r->import, r->share * fraction, r->position < r->skip);
    m->series_unreported = 0;
}

enum tide_err tide__import_read_blocks(struct import_reading *reading, struct import_sink *sink,
                                       struct tide_diag *diag)
{
    const size_t count = reading->task->block_count;
    struct merge m = {.reading = reading,
                      .sink = sink,
                      .cursors = tide_mem_array(count, sizeof(struct cursor)),
                      .current = tide_mem_array(count, sizeof(struct cursor *)),
                      .count = count,
                      .block_windows.resolution_ms = reading->task->resolution_ms,
                      .windows.resolution_ms = reading->task->resolution_ms};
    enum tide_err err = m.cursors == NULL || m.current == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(reading->position == 0);
    if (err == TIDE_OK && reading->task->resolution_ms > 0) {
        m.block_windows.arena = tide_arena_new(WINDOW_CHUNKS_BYTES_MAX);
        err = m.block_windows.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        open_cursor(&m, &m.cursors[i], reading->task->blocks[i]);
    while (err == TIDE_OK && !m.is_abandoned && find_current(&m)) {
        /* After a failure, positions are no longer those of the earlier run. */
        if (reading->position >= reading->skip || reading->is_damaged)
            err = read_series(&m, diag);
        for (size_t i = 0; i < m.current_count; i++)
            next_series(&m, m.current[i]);
        m.series_unreported += m.current_count;
        if (++reading->position % PROGRESS_SERIES == 0)
            report_progress(&m);
    }
    report_progress(&m);
    for (size_t i = 0; m.cursors != NULL && i < count; i++) {
        if (m.cursors[i].reader != NULL)
            reading->deleted += tide_tsdb_deleted_samples(m.cursors[i].reader);
        tide_tsdb_close(m.cursors[i].reader);
    }
    tide_arena_free(m.block_windows.arena);
    tide_mem_free(m.block_windows.items);
    tide_mem_free(m.windows.items);
    tide_mem_free(m.cursors);
    tide_mem_free(m.current);
    return err;
}
