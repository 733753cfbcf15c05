/* Merges the blocks of a task into one stream, in which each series has at most one sample for each
 * time.
 *
 * This is a k-way merge on two levels. Each block has a cursor. Blocks sort their series by labels,
 * so the next series is the lowest one among the cursors. The cursors that have this series are the
 * current ones, and their samples are merged by time. Only one chunk of each block is in memory.
 *
 * Each sample is either passed on or dropped, in is_taken(). There are three reasons to drop one:
 *
 * - It is a copy. Of the samples of one replica with the same time, the one that the server would
 *   keep comes first (tide_sample_wins()), and the others are dropped.
 * - It is downsampled, and a finer block has the series and covers its time.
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
 * The result depends only on the blocks of the task. Therefore a later run can skip the series that
 * an earlier one has stored, and --verify can repeat the choice.
 *
 * Whatever cannot be read counts as damage: it is printed and skipped, and the journal no longer
 * advances. That includes a reader without memory, because a corrupt chunk can ask for any amount,
 * and must not stop the whole import. */
#include "import_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* A bad chunk costs only the rest of its series, but a block with more failures is given up. */
#define FAILURES_MAX 100u
#define FAILURES_PRINTED_MAX 5u
#define PROGRESS_SERIES 64u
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
    uint64_t series_total, series_unreported; /* Of all cursors together. */
    int64_t failed_resolution_ms; /* The finest of a block with a failure, or INT64_MAX. */

    /* The last sample that was passed on. */
    int64_t last_ms;
    uint64_t last_replica;
    bool last_is_stale;
};

/* ---- One block ---- */

static void report(struct merge *m, struct cursor *c, enum tide_err err,
                   const struct tide_diag *why)
{
    struct tide_buf lost = {0};

    m->reading->is_damaged = true;
    m->failed_resolution_ms =
        tide_min_i64(m->failed_resolution_ms, c->block->folder->resolution_ms);
    c->failures = err == TIDE_ERR_UNAVAILABLE || c->reader == NULL ? FAILURES_MAX : c->failures + 1;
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
    /* After a repair, the series would have samples of both resolutions. */
    if (c->block->folder->resolution_ms > m->failed_resolution_ms)
        return;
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
    const struct tide_tsdb_read_options options = {
        .bucket = block->bucket,
        .start_ms = range.start_ms <= block->folder->meta.start_ms ? all.start_ms : range.start_ms,
        .end_ms = range.end_ms >= block->folder->meta.end_ms ? all.end_ms : range.end_ms,
        .buffer_bytes = TIDE_IMPORT_BUFFER_BYTES / m->reading->import->options->threads / m->count,
        .part = task->part,
        .part_count = task->part_count};
    struct tide_diag why = {""};
    const enum tide_err err = tide_tsdb_open_with(block->folder->path, &options, &c->reader, &why);

    TIDE_ASSERT(block->is_used);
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

/* Returns whether a block of a finer resolution has this series, and covers the time of c. */
static bool has_finer(const struct merge *m, const struct cursor *c)
{
    const int64_t resolution_ms = c->block->folder->resolution_ms;

    for (size_t i = 0; i < m->current_count && resolution_ms > 0; i++) {
        const struct tide_tsdb_folder *f = m->current[i]->block->folder;

        if (f->resolution_ms < resolution_ms && f->meta.start_ms <= time_of(c) &&
            time_of(c) < f->meta.end_ms)
            return true;
    }
    return false;
}

/* As at ingestion, another replica takes over with a sample that is nearly an interval newer than
 * the last one. So counters do not seem to go back. */
static bool is_taken(const struct merge *m, const struct cursor *c)
{
    const bool is_same = c->block->replica == m->last_replica;

    if (time_of(c) == m->last_ms || has_finer(m, c))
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
    while (err == TIDE_OK) {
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

static enum tide_err read_series(struct merge *m, struct tide_diag *diag)
{
    struct cursor *first = m->current[0];
    enum tide_err err = m->sink->series(m->sink, first->labels, diag);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    for (size_t i = 0; i < m->current_count; i++)
        next_run(m, m->current[i]);
    if (m->current_count > 1)
        return merge_samples(m, diag);
    while (first->run.count > 0 && (err = emit(m, &first->run, diag)) == TIDE_OK)
        next_run(m, first);
    return err;
}

/* ---- All series ---- */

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
                      .failed_resolution_ms = INT64_MAX};
    enum tide_err err = m.cursors == NULL || m.current == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(reading->position == 0);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        open_cursor(&m, &m.cursors[i], reading->task->blocks[i]);
    while (err == TIDE_OK && find_current(&m)) {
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
    tide_mem_free(m.cursors);
    tide_mem_free(m.current);
    return err;
}
