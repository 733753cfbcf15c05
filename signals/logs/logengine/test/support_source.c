#include "support_source.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }
#define STREAM(app, pod)                                                                           \
    {                                                                                              \
        {TEXT("app"), TEXT(app)},                                                                  \
        {                                                                                          \
            TEXT("pod"), TEXT(pod)                                                                 \
        }                                                                                          \
    }

struct tide_labels fake_stream(unsigned i)
{
    static const struct tide_label pairs[FAKE_STREAMS][2] = {STREAM("a", "0"), STREAM("a", "1"),
                                                             STREAM("a", "2"), STREAM("b", "0"),
                                                             STREAM("b", "1"), STREAM("b", "2")};

    return (struct tide_labels){pairs[i], 2};
}

int fake_compare(const void *a, const void *b)
{
    const struct fake_entry *x = *(const struct fake_entry *const *)a;
    const struct fake_entry *y = *(const struct fake_entry *const *)b;

    if (x->time_ns != y->time_ns)
        return x->time_ns < y->time_ns ? -1 : 1;
    if (x->stream != y->stream)
        return x->stream < y->stream ? -1 : 1;
    return (x > y) - (x < y);
}

static bool has_shard(const struct tide_logs_select *select, uint32_t shard)
{
    for (size_t i = 0; i < select->shard_count; i++)
        if (select->shards[i] == shard)
            return true;
    return select->shards == NULL;
}

static bool is_selected(const struct tide_logs_select *select, const struct fake_entry *entry)
{
    return entry->time_ns >= select->start_ns && entry->time_ns < select->end_ns &&
           entry->received_ms >= select->received_from_ms && has_shard(select, entry->stream) &&
           tide_matchers_match(select->matchers, select->matcher_count, fake_stream(entry->stream));
}

static enum tide_err check_shards(const struct fake_source *fake,
                                  const struct tide_logs_select *select)
{
    if (!fake->loses_shard_0 || !has_shard(select, 0))
        return TIDE_OK;
    if (select->limits->missing == NULL)
        return TIDE_ERR_NOT_LEADER;
    select->limits->missing(select->limits->missing_context, 0, TIDE_ERR_NOT_LEADER, "");
    return TIDE_OK;
}

/* ---- Scans ---- */

struct scan {
    bool backward, needs_lines;
    size_t part_entries, parts_given, count;
    const struct fake_entry *sorted[];
};

static enum tide_err scan_next(void *state, struct tide_logs_part *out, struct tide_diag *diag)
{
    struct scan *scan = state;
    const size_t parts = (scan->count + scan->part_entries - 1) / scan->part_entries;
    size_t first, end;

    (void)diag;
    if (scan->parts_given == parts)
        return TIDE_END;
    first =
        (scan->backward ? parts - 1 - scan->parts_given : scan->parts_given) * scan->part_entries;
    end = first + scan->part_entries < scan->count ? first + scan->part_entries : scan->count;
    scan->parts_given++;
    *out =
        (struct tide_logs_part){.bound_ns = scan->sorted[scan->backward ? end - 1 : first]->time_ns,
                                .last_ns = scan->sorted[scan->backward ? first : end - 1]->time_ns,
                                .entries = end - first,
                                .bytes = (end - first) * sizeof(scan->sorted[0]->line),
                                .state = &scan->sorted[first]};
    return TIDE_OK;
}

static enum tide_err scan_read(void *state, struct tide_logs_part *part, void **scratch,
                               tide_logs_batch_sink sink, void *context, struct tide_diag *diag)
{
    const struct scan *scan = state;
    const size_t first = (size_t)((const struct fake_entry **)part->state - scan->sorted);
    enum tide_err err = TIDE_OK;

    (void)scratch;
    (void)diag;
    for (unsigned stream = FAKE_STREAMS; sink != NULL && err == TIDE_OK && stream-- > 0;) {
        uint8_t lines[FAKE_PART_MAX * sizeof(scan->sorted[0]->line) + TIDE_LOGS_PADDING] = {0};
        int64_t times_ns[FAKE_PART_MAX];
        uint32_t offsets[FAKE_PART_MAX + 1] = {0};
        struct tide_logs_batch batch = {.stream = fake_stream(stream),
                                        .sequence = first,
                                        .times_ns = times_ns,
                                        .lines = scan->needs_lines ? lines : NULL,
                                        .line_offsets = offsets};

        for (size_t i = first; i < first + scan->part_entries && i < scan->count; i++) {
            const uint32_t len = (uint32_t)strlen(scan->sorted[i]->line), at = offsets[batch.count];

            if (scan->sorted[i]->stream != stream)
                continue;
            memcpy(lines + at, scan->sorted[i]->line, len);
            lines[at + len] = '\n';
            times_ns[batch.count++] = scan->sorted[i]->time_ns;
            offsets[batch.count] = at + len + 1;
        }
        if (batch.count > 0)
            err = sink(context, &batch);
    }
    return err;
}

static enum tide_err fake_scan(void *context, const struct tide_logs_select *select,
                               struct tide_logs_scan *out, struct tide_diag *diag)
{
    const struct fake_source *fake = context;
    const enum tide_err err =
        fake->scan_err != TIDE_OK ? fake->scan_err : check_shards(fake, select);
    struct scan *scan;

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "the source fails");
    scan = malloc(sizeof(*scan) + fake->count * sizeof(struct fake_entry *));
    TIDE_ASSERT(scan != NULL);
    *scan = (struct scan){.backward = select->backward,
                          .needs_lines = select->hints.needs_lines,
                          .part_entries = fake->part_entries};
    for (size_t i = 0; i < fake->count; i++)
        if (is_selected(select, &fake->entries[i]))
            scan->sorted[scan->count++] = &fake->entries[i];
    qsort(scan->sorted, scan->count, sizeof(struct fake_entry *), fake_compare);
    *out = (struct tide_logs_scan){scan, scan_next, scan_read, free, free};
    return TIDE_OK;
}

/* ---- Indexes ---- */

static enum tide_err fake_streams(void *context, const struct tide_logs_select *select,
                                  tide_logs_stream_sink sink, void *sink_context,
                                  struct tide_diag *diag)
{
    const struct fake_source *fake = context;
    enum tide_err err = TIDE_OK;

    (void)diag;
    for (const struct fake_entry *e = fake->entries;
         err == TIDE_OK && e < fake->entries + fake->count; e++)
        if (is_selected(select, e))
            err = sink(sink_context,
                       &(struct tide_logs_stream_stats){fake_stream(e->stream), e->time_ns,
                                                        e->time_ns, 1, 1, strlen(e->line)});
    return err;
}

static enum tide_err fake_labels(void *context, const struct tide_logs_select *select,
                                 struct tide_slice name, tide_string_sink sink, void *sink_context,
                                 struct tide_diag *diag)
{
    const struct fake_source *fake = context;

    (void)diag;
    for (const struct fake_entry *e = fake->entries; e < fake->entries + fake->count; e++)
        for (size_t i = 0; i < 2 && is_selected(select, e); i++) {
            const struct tide_label *pair = &fake_stream(e->stream).pairs[i];

            if ((name.len == 0 || tide_slice_eq(name, pair->name)) &&
                !sink(sink_context, name.len == 0 ? pair->name : pair->value))
                return TIDE_OK;
        }
    return TIDE_OK;
}

static enum tide_err fake_changes(void *context, const struct tide_logs_select *select,
                                  uint64_t since, const struct tide_changes_sink *sink,
                                  struct tide_diag *diag)
{
    const struct fake_source *fake = context;

    (void)diag;
    tide_changes_since(&fake->changes, since, tide_logs_ms(select->start_ns),
                       tide_logs_ms(select->end_ns), sink);
    return check_shards(fake, select);
}

void fake_reset(struct fake_source *fake)
{
    tide_changes_deinit(&fake->changes);
    tide_changes_init(&fake->changes);
    fake->source =
        (struct tide_logs_source){fake, fake_scan, fake_streams, fake_labels, fake_changes};
    fake->count = 0;
    fake->part_entries = FAKE_PART_MAX;
    fake->scan_err = TIDE_OK;
    fake->loses_shard_0 = false;
}

void fake_add(struct fake_source *fake, unsigned stream, int64_t time_ns, const char *format, ...)
{
    struct fake_entry *entry = &fake->entries[fake->count++];
    va_list arguments;

    TIDE_ASSERT(fake->count <= FAKE_ENTRIES_MAX);
    *entry = (struct fake_entry){stream, time_ns, tide_clock_wall_ms(), ""};
    va_start(arguments, format);
    (void)vsnprintf(entry->line, sizeof(entry->line), format, arguments);
    va_end(arguments);
    tide_changes_mark(&fake->changes, tide_logs_ms(time_ns), tide_logs_ms(time_ns));
}
