/* Lists the names or values of labels, of series that have a sample in a time range. The index
 * lists all candidates. Series are then checked only until each candidate has been found in one
 * with samples in the range. */
#include "read_private.h"

#include "tide/model/label_collector.h"
#include "tide/model/presence.h"

/* References checked before the lock is released. The first slices are smaller, because some series
 * usually have all candidates. */
#define SLICE_REFS 4096u
#define FIRST_SLICE_REFS 64u
/* Maximum number of series that are checked to find one with a sample for each value. The lock is
 * held meanwhile. */
#define PROBES_MAX 16384u

/* Adds a text to a buffer. It borrows from the index. */
static bool keep_text(void *context, struct tide_slice text)
{
    struct tide_buf *found = context;

    tide_buf_add(found, &text, sizeof(text));
    return !found->failed;
}

/* Emits what was found to a collector, and frees the buffer. The sink of the caller's collector may
 * wait for another process, so it is never called under the lock. */
static void emit_buffered(struct tide_buf *found, struct tide_label_collector *collector)
{
    struct tide_slice text;
    bool more = true;

    for (size_t at = 0; more && at < found->len; at += sizeof(text)) {
        memcpy(&text, found->ptr + at, sizeof(text));
        more = tide_label_collector_emit(collector, text);
    }
    tide_buf_deinit(found);
}

struct strings {
    struct tide_head *head;
    struct tide_index *index; /* Keeps the index alive, because the head may replace it. */
    const struct tide_select *select;
    struct tide_slice name; /* The label whose values are listed. Empty: label names are listed. */
    struct tide_query_limits *limits;
    struct tide_buf found; /* The results, copied under the lock. */
    struct tide_label_collector collector;
    /* Receives the results. What it has is not listed again. */
    struct tide_label_collector *caller;
};

/* Returns whether the newest sample of a series is in the range. The caller holds the lock. */
static bool has_newest_in_range(void *strings, uint32_t ref)
{
    const struct strings *s = strings;
    const struct tide__record *r = tide__record(&s->head->records, ref);
    int64_t newest_ms;

    return r != NULL && tide__newest_ms(s->head, ref, r, &newest_ms) &&
           newest_ms >= s->select->mint_ms && newest_ms <= s->select->maxt_ms;
}

static void fetch(void *strings, uint32_t ref)
{
    const struct strings *s = strings;
    const struct tide__record *r = tide__record(&s->head->records, ref);

    if (r != NULL)
        __builtin_prefetch(r);
}

static bool emit(void *strings, struct tide_slice text)
{
    return keep_text(&((struct strings *)strings)->found, text);
}

static bool add_candidate(void *strings, struct tide_slice text)
{
    return tide_label_collector_add_candidate(&((struct strings *)strings)->collector, text);
}

static bool is_known(void *strings, struct tide_slice text)
{
    return tide_label_collector_has_emitted(((struct strings *)strings)->caller, text);
}

static bool add_unknown(void *strings, struct tide_slice text)
{
    return is_known(strings, text) || add_candidate(strings, text);
}

/* Emits the values of the label, or adds them as candidates. Usually the index finds a series with
 * a sample for each value at once. Sets *complete if the newest samples of all series were checked.
 * Only if not, the collector has to know what was emitted, because all values are then listed
 * again. */
static enum tide_err add_values(struct strings *s, const struct tide_index_refs *refs,
                                bool *complete)
{
    const struct tide_index_filter wanted = {is_known, has_newest_in_range, fetch,
                                             emit,     add_candidate,       s};
    enum tide_err err =
        tide_index_list_filtered(s->index, refs, s->name, &wanted, PROBES_MAX, complete);

    if (err == TIDE_OK && !*complete) {
        struct tide_buf given = s->found;

        s->found = (struct tide_buf){0};
        emit_buffered(&given, &s->collector);
        s->collector.open = 0; /* All are added again. */
    }
    return err == TIDE_OK ? s->collector.err : err;
}

/* Selects the series, and adds all candidates. Sets *checked if the newest samples of all series
 * were checked; refs may then be empty. */
static enum tide_err add_candidates_locked(struct strings *s, struct tide_index_refs *refs,
                                           bool *checked)
{
    const struct tide_select *select = s->select;
    const struct tide_index_lock lock = tide__head_index_lock(s->head);
    enum tide_err err = TIDE_OK;

    *checked = !tide_index_has_unknown(s->index, s->name, is_known, s);
    if (!*checked && s->name.len > 0 && select->matcher_count == 0)
        err = add_values(s, NULL, checked);
    if (err != TIDE_OK || *checked)
        return err;
    err = tide_index_select(s->index, select->matchers, select->matcher_count, s->limits, &lock,
                            refs);
    if (err == TIDE_OK && s->name.len > 0 && select->matcher_count > 0)
        err = add_values(s, refs, checked);
    if (err != TIDE_OK || *checked)
        return err;
    err = tide_index_list(s->index, s->name, select->matchers, select->matcher_count, s->limits,
                          &lock, add_unknown, s);
    return err == TIDE_OK ? s->collector.err : err;
}

static enum tide_err add_candidates(struct strings *s, struct tide_index_refs *refs, bool *checked)
{
    struct tide_head *head = s->head;
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    tide__head_lock_read(head);
    s->index = tide__index_hold(head);
    if (!tide__head_is_flushing(head))
        err = add_candidates_locked(s, refs, checked);
    /* The index releases the lock at times, so samples may have moved meanwhile. */
    if (err == TIDE_OK && tide__head_is_flushing(head))
        err = TIDE_ERR_UNAVAILABLE;
    tide__head_unlock(head);
    return err;
}

/* Gives the names or the value of one series. */
static enum tide_err emit_series(struct strings *s, uint32_t ref, struct tide_arena *arena)
{
    struct tide_labels labels = {.count = 0};
    enum tide_err err = TIDE_OK;

    if (s->name.len > 0) {
        const struct tide_slice value = tide_index_label(s->index, ref, s->name);

        if (value.len > 0)
            tide_label_collector_emit(&s->collector, value);
    } else {
        tide_arena_reset(arena);
        err = tide_index_labels(s->index, ref, arena, &labels);
    }
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++)
        tide_label_collector_emit(&s->collector, labels.pairs[i].name);
    return err == TIDE_OK ? s->collector.err : err;
}

/* Gives the strings of series whose newest sample is in the range, until no candidate is left. */
static enum tide_err emit_newest(struct strings *s, const struct tide_index_refs *refs)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    bool present[SLICE_REFS];
    size_t slice = FIRST_SLICE_REFS;

    for (size_t first = 0, count; err == TIDE_OK && first < refs->count; first += count) {
        count = refs->count - first < slice ? refs->count - first : slice;
        slice = 2 * slice < SLICE_REFS ? 2 * slice : SLICE_REFS;
        err = tide_query_check(s->limits);
        tide__head_mark_newest(s->head, refs->refs + first, count, s->select->mint_ms,
                               s->select->maxt_ms, present);
        for (size_t i = 0; err == TIDE_OK && i < count; i++) {
            if (s->collector.open == 0 || s->collector.stopped)
                break;
            if (present[i])
                err = emit_series(s, refs->refs[first + i], arena);
        }
        if (s->collector.open == 0 || s->collector.stopped)
            break;
    }
    tide_arena_free(arena);
    return err;
}

/* Reads the samples of the series that have one of the remaining candidates. */
static enum tide_err emit_rest(struct strings *s)
{
    struct tide_select select = *s->select;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *set = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK && s->name.len > 0)
        err = tide_label_collector_narrow(&s->collector, s->name, arena, &select);
    if (err == TIDE_OK)
        err = tide_head_select(s->head, &select, s->limits, &set);
    if (err == TIDE_OK) {
        err =
            tide_series_strings(set, s->name, s->limits, tide_label_collector_emit, &s->collector);
        set->ops->free(set);
    }
    tide_arena_free(arena);
    return err == TIDE_OK ? s->collector.err : err;
}

static enum tide_err strings_of_present(struct tide_head *head, const struct tide_select *select,
                                        struct tide_slice name, struct tide_query_limits *limits,
                                        struct tide_label_collector *collector)
{
    struct strings s = {
        .head = head,
        .select = select,
        .name = name,
        .limits = limits,
        .collector = {.sink = keep_text, .sink_context = &s.found, .memory.limits = limits},
        .caller = collector};
    struct tide_index_refs refs = {.count = 0};
    bool checked = false;
    enum tide_err err = add_candidates(&s, &refs, &checked);

    if (err == TIDE_OK)
        err = tide_buf_ok(&s.found);
    if (err == TIDE_OK)
        emit_buffered(&s.found, collector);
    s.collector.stopped = collector->stopped;
    s.collector.sink = tide_label_collector_emit;
    s.collector.sink_context = collector;
    if (err == TIDE_OK && !checked)
        err = emit_newest(&s, &refs);
    tide_index_refs_deinit(&refs);
    if (err == TIDE_OK && s.collector.open > 0 && !s.collector.stopped)
        err = emit_rest(&s);
    tide_buf_deinit(&s.found);
    tide_label_collector_deinit(&s.collector);
    tide_index_unref(s.index);
    return err;
}

/* Returns whether every series counts, because it has samples, and the range contains them all. */
static bool holds_all(struct tide_head *head, const struct tide_select *select)
{
    bool all;

    tide__head_lock_read(head);
    all = !head->has_empty && select->mint_ms <= head->min_ms && select->maxt_ms >= head->max_ms;
    tide__head_unlock(head);
    return all;
}

/* Lists the strings of all selected series. */
static enum tide_err strings_of_all(struct tide_head *head, const struct tide_select *select,
                                    struct tide_slice name, struct tide_query_limits *limits,
                                    struct tide_label_collector *collector)
{
    const struct tide_index_lock lock = tide__head_index_lock(head);
    struct tide_buf found = {0};
    struct tide_index *index;
    enum tide_err err = TIDE_OK;

    tide__head_lock_read(head);
    index = tide__index_hold(head);
    if (tide__head_is_flushing(head))
        err = TIDE_ERR_UNAVAILABLE;
    else if (tide_index_has_unknown(index, name, tide_label_collector_has_emitted, collector))
        err = tide_index_list(index, name, select->matchers, select->matcher_count, limits, &lock,
                              keep_text, &found);
    tide__head_unlock(head);
    if (err == TIDE_OK)
        err = tide_buf_ok(&found);
    if (err == TIDE_OK)
        emit_buffered(&found, collector);
    tide_buf_deinit(&found);
    tide_index_unref(index);
    return err;
}

enum tide_err tide_head_list(struct tide_head *head, const struct tide_select *select,
                             struct tide_slice name, struct tide_query_limits *limits,
                             struct tide_label_collector *collector)
{
    const enum tide_err err = select->present && !holds_all(head, select)
                                  ? strings_of_present(head, select, name, limits, collector)
                                  : strings_of_all(head, select, name, limits, collector);

    return err == TIDE_OK ? collector->err : err;
}
