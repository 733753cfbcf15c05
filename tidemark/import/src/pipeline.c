/* Selects and relabels the series of a task on their way to a sink. */
#include "import_private.h"

#include "tide/base/search.h"

struct pipeline {
    struct import_sink sink;
    struct import_sink *next;
    struct import *import;
    struct tide_labels external;
    struct tide_arena *arena; /* For the current series. */
};

bool tide__import_selects(const struct tide_import_selectors *selectors, size_t count,
                          struct tide_labels labels)
{
    TIDE_ASSERT(count <= selectors->texts.count);
    for (const struct tide_promql *s = selectors->parsed; s < selectors->parsed + count; s++)
        if (tide_matchers_match(s->root->u.selector.matchers, s->root->u.selector.matcher_count,
                                labels))
            return true;
    return false;
}

static size_t first_from(const struct tide_series_samples *run, int64_t time_ms)
{
    size_t low = 0, high = run->count;

    if (high == 0 || run->times_ms[0] >= time_ms)
        return 0;
    TIDE_SEARCH(low, high, mid, run->times_ms[mid] < time_ms);
    return low;
}

struct tide_series_samples tide__import_clip(const struct tide_series_samples *run,
                                             struct tide_import_range range)
{
    const size_t first = first_from(run, range.start_ms);
    const size_t end = first_from(run, range.end_ms);

    /* A binary search for a later time never ends earlier, even in times that are not sorted. */
    TIDE_ASSERT(first <= end);

    return (struct tide_series_samples){
        .times_ms = run->times_ms + first,
        .values = run->values + first,
        .histograms = run->histograms == NULL ? NULL : run->histograms + first,
        .count = end - first};
}

/* Adds the labels that a series lacks. An external label says where the series is from, so it also
 * wins over another value. Thanos drops that value; we rename it as a scrape would, so that two
 * series do not become one. */
static enum tide_err add_labels(struct tide_arena *arena, struct tide_labels added,
                                bool is_external, struct tide_labels *labels)
{
    const struct tide_labels own = *labels;
    struct tide_label *pairs;

    if (added.count == 0)
        return TIDE_OK;
    pairs = tide_arena_new_array(arena, own.count + added.count, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(pairs, own.pairs, own.count * sizeof(*pairs));
    labels->pairs = pairs;
    for (const struct tide_label *label = added.pairs; label < added.pairs + added.count; label++) {
        struct tide_label extra = *label;
        size_t at = 0;

        while (at < labels->count && !tide_slice_eq(pairs[at].name, label->name))
            at++;
        if (at < labels->count) {
            if (!is_external || tide_slice_eq(pairs[at].value, label->value))
                continue;
            extra = pairs[at];
            pairs[at] = *label;
        }
        while (tide_labels_get(*labels, extra.name).len > 0) {
            const char *name = tide_arena_printf(arena, "exported_%.*s", (int)extra.name.len,
                                                 (const char *)extra.name.ptr);

            if (name == NULL)
                return TIDE_ERR_NO_MEMORY;
            extra.name = tide_slice_str(name);
        }
        pairs[labels->count++] = extra;
    }
    tide_labels_sort(pairs, labels->count);
    return TIDE_OK;
}

static bool is_utf8(struct tide_labels labels)
{
    for (size_t i = 0; i < labels.count; i++)
        if (!tide_slice_is_utf8(labels.pairs[i].name) || !tide_slice_is_utf8(labels.pairs[i].value))
            return false;
    return true;
}

static enum tide_err on_series(struct import_sink *sink, struct tide_labels labels,
                               struct tide_diag *diag)
{
    struct pipeline *p = (struct pipeline *)sink;
    const struct tide_import_options *options = p->import->options;
    const size_t selectors = options->match.texts.count;
    enum tide_err err;

    if (p->import->has_failed)
        return TIDE_ERR_CANCELED;
    tide_arena_reset(p->arena);
    err = add_labels(p->arena, p->external, true, &labels);
    if (err == TIDE_OK && selectors > 0 &&
        !tide__import_selects(&options->match, selectors, labels))
        return TIDE_END;
    if (err == TIDE_OK)
        err = add_labels(p->arena, options->labels, false, &labels);
    /* The server refuses and names a series that is not UTF-8. */
    if (err == TIDE_OK && options->relabel != NULL && is_utf8(labels))
        err = tide_relabel_apply(options->relabel, labels, p->arena, &labels);
    if (err == TIDE_ERR_TOO_LARGE)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "relabeling makes the labels of a series too large");
    return err == TIDE_OK ? p->next->series(p->next, labels, diag) : err;
}

static enum tide_err on_samples(struct import_sink *sink, const struct tide_series_samples *run,
                                struct tide_diag *diag)
{
    struct import_sink *next = ((struct pipeline *)sink)->next;

    TIDE_ASSERT(run->count > 0);
    return next->samples(next, run, diag);
}

static enum tide_err on_windows(struct import_sink *sink, const struct import_windows *windows,
                                struct tide_diag *diag)
{
    struct import_sink *next = ((struct pipeline *)sink)->next;

    TIDE_ASSERT(windows->count > 0);
    return next->windows(next, windows, diag);
}

static enum tide_err read_server(struct import_reading *reading, struct import_sink *sink,
                                 struct tide_diag *diag)
{
    struct import *import = reading->import;
    struct tide_import_remote remote = import->options->remote;
    enum tide_err err;

    remote.refuses_starts = tide__import_refuses_starts(import->options);
    err = tide__import_read_remote(&remote, reading->range, sink, diag);

    if (err == TIDE_ERR_CORRUPT) {
        fprintf(stderr,
                "tidemark import: cannot read %s to %s: %s; continuing with the next range\n",
                tide__import_time_text(reading->range.start_ms).text,
                tide__import_time_text(reading->range.end_ms).text, diag->text);
        import->unreadable_ranges++;
        reading->is_damaged = true;
        diag->text[0] = '\0';
        err = TIDE_OK;
    }
    if (err == TIDE_OK)
        tide__import_progress(import, reading->share, false);
    return err;
}

enum tide_err tide__import_read(struct import_reading *reading, struct import_sink *sink,
                                struct tide_diag *diag)
{
    struct pipeline p = {.sink = {on_series, on_samples, on_windows},
                         .next = sink,
                         .import = reading->import,
                         .arena = tide_arena_new(0)};
    enum tide_err err;

    TIDE_ASSERT(reading->range.start_ms >= reading->task->range.start_ms);
    TIDE_ASSERT(reading->range.end_ms <= reading->task->range.end_ms);
    if (p.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (reading->task->block_count > 0) {
        p.external = reading->task->blocks[0]->labels;
        err = tide__import_read_blocks(reading, &p.sink, diag);
    } else {
        err = read_server(reading, &p.sink, diag);
    }
    tide_arena_free(p.arena);
    return err;
}
