/* Lists the names or values of labels, of the series that have a sample in a time range. The index
 * searches for one such series of each text (docs/design/lists.md). */
#include "read_private.h"

#include "tide/model/label_collector.h"

struct listing {
    struct tide_head *head;
    const struct tide_select *select;
    struct tide_query_limits *limits;
    uint64_t flushes; /* The head had seen so many flushes when the listing began. */
    struct tide_label_collector *collector;
    /* struct tide_slice, borrowed from the index. The sink of the collector may wait for another
     * process, so it gets them only after the lock is released. */
    struct tide_buf found;
};

static bool keep_text(void *context, struct tide_slice text)
{
    struct listing *l = context;

    tide_buf_add(&l->found, &text, sizeof(text));
    /* Each text is new, so the collector will have enough with these. */
    return !l->found.failed &&
           l->collector->seen.count + l->found.len / sizeof(text) != l->collector->text_limit;
}

static bool is_known(void *context, struct tide_slice text)
{
    const struct listing *l = context;

    return tide_label_collector_has_emitted(l->collector, text);
}

static uint32_t skip_zone(void *context, uint32_t ref)
{
    const struct listing *l = context;
    const uint64_t next_zone = ((uint64_t)ref / TIDE__ZONE_REFS + 1) * TIDE__ZONE_REFS;

    if (!tide__zone_excludes(&l->head->zones, ref, l->select->mint_ms, l->select->maxt_ms))
        return ref;
    return next_zone < TIDE_INDEX_NONE ? (uint32_t)next_zone : TIDE_INDEX_NONE;
}

static enum tide_err test_series(void *context, const uint32_t *refs, size_t count, bool *wanted)
{
    const struct listing *l = context;

    return tide__head_find_present(l->head, refs, count, l->select->mint_ms, l->select->maxt_ms,
                                   l->flushes, l->limits, wanted);
}

static enum tide_err find_locked(struct listing *l, const struct tide_index *index,
                                 struct tide_slice name)
{
    const struct tide_head *head = l->head;
    const struct tide_select *select = l->select;
    const struct tide_index_lock lock = tide__head_index_lock(l->head);
    /* Every series counts if it has samples, and the range contains them all. */
    const bool takes_all =
        !select->present ||
        (!head->has_empty && select->mint_ms <= head->min_ms && select->maxt_ms >= head->max_ms);
    const struct tide_index_filter filter = {.is_known = is_known,
                                             .skip = takes_all ? NULL : skip_zone,
                                             .test = takes_all ? NULL : test_series,
                                             .context = l};
    enum tide_err err;

    if (tide__head_is_flushing(head))
        return TIDE_ERR_UNAVAILABLE;
    if (select->present && (select->maxt_ms < head->min_ms || select->mint_ms > head->max_ms))
        return TIDE_OK;
    l->flushes = head->flushes;
    err = tide_index_list(index, name, select->matchers, select->matcher_count, &filter, l->limits,
                          &lock, keep_text, l);
    /* The index releases the lock at times, so samples may have moved meanwhile. */
    if (err == TIDE_OK && tide__head_has_flushed(head, l->flushes, select->mint_ms))
        err = TIDE_ERR_UNAVAILABLE;
    return err == TIDE_OK ? tide_buf_ok(&l->found) : err;
}

enum tide_err tide_head_list(struct tide_head *head, const struct tide_select *select,
                             struct tide_slice name, struct tide_query_limits *limits,
                             struct tide_label_collector *collector)
{
    struct listing l = {.head = head, .select = select, .limits = limits, .collector = collector};
    struct tide_index *index;
    struct tide_slice text;
    bool more = true;
    enum tide_err err;

    tide__head_lock_read(head);
    index = tide__index_hold(head); /* The head may replace its index. */
    err = find_locked(&l, index, name);
    tide__head_unlock(head);
    for (size_t at = 0; err == TIDE_OK && more && at < l.found.len; at += sizeof(text)) {
        memcpy(&text, l.found.ptr + at, sizeof(text));
        more = tide_label_collector_emit(collector, text);
    }
    tide_buf_deinit(&l.found);
    tide_index_unref(index);
    return err == TIDE_OK ? collector->err : err;
}
