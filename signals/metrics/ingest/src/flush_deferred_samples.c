/* Remembers the deferred samples of a flush: those before the cut that arrive after the seal.
 * Blocks are built from the live head, so they may miss these, and the head must keep them.
 *
 * Nearly all of them are newer than the other samples of their series. So it is enough to note for
 * each series from which time on all its samples are deferred: TABLE_DEFERRED. The others are
 * called late, and are copied to a second head. In a shard without vacuums, all count as late. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* ---- Series with deferred samples ---- */

static void write_series(const void *item, struct tide_buf *out)
{
    const struct deferred_series *series = item;

    tide_buf_uvarint(out, series->count);
    tide_buf_byte(out, (uint8_t)series->has_late);
    tide_buf_varint(out, series->from_ms);
}

static enum tide_err read_series(struct tide_reader *r, void *item)
{
    struct deferred_series *series = item;

    series->count = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
    series->has_late = tide_get_kind(r, 1);
    series->from_ms = tide_get_varint(r);
    return tide_get_ok(r);
}

const struct series_table_type tide__deferred_type = {sizeof(struct deferred_series), NULL,
                                                      write_series, read_series};

static bool is_late(const struct tenant *tenant, uint32_t ref, int64_t ts_ms)
{
    const struct deferred_series *series =
        tide__series_table_find(&tenant->tables[TABLE_DEFERRED], ref);

    return series == NULL || ts_ms < series->from_ms;
}

/* Gets the item of a series that is about to get a deferred sample, and counts that sample. */
static enum tide_err count_sample(struct tenant *tenant, uint32_t ref, struct deferred_series **out)
{
    void *item = NULL;
    const enum tide_err err = tide__series_table_add(&tenant->tables[TABLE_DEFERRED], ref, &item);
    struct deferred_series *series = item;
    int64_t newest_ms;

    if (err != TIDE_OK)
        return err;
    if (series->count == 0)
        series->from_ms =
            tide_head_newest_ms(tenant->head, ref, &newest_ms) ? newest_ms + 1 : INT64_MIN;
    if (series->count < UINT32_MAX)
        series->count++;
    *out = series;
    return TIDE_OK;
}

static enum tide_err note_column(struct applier *applier, struct tenant *tenant,
                                 const uint32_t *refs, const int64_t *times_ms, size_t count,
                                 bool *has_late)
{
    for (size_t i = 0; i < count; i++) {
        struct deferred_series *series = NULL;
        enum tide_err err;

        if (times_ms[i] >= applier->bounds.sealed_ms || !tide_head_contains(tenant->head, refs[i]))
            continue;
        err = count_sample(tenant, refs[i], &series);
        if (err != TIDE_OK)
            return err;
        if (times_ms[i] < series->from_ms) {
            TIDE_CODE_PROBE("flush: a late sample is deferred");
            series->has_late = 1;
            *has_late = true;
        } else if (series->count > tide_knobs.flush_uncounted_samples) {
            TIDE_CODE_PROBE("flush: deferred samples count towards the limit");
            tide_shard_deferred_add(applier->shard, 1);
        }
    }
    return TIDE_OK;
}

enum tide_err tide__defer_begin(struct applier *applier, struct tenant *tenant,
                                const struct tide_push *push, const struct tide__resolved *refs,
                                bool *has_late)
{
    enum tide_err err;

    *has_late = false;
    if (!tide__has_sealed(applier, push))
        return TIDE_OK;
    TIDE_ASSERT(!tide__is_truncating(tenant));
    if (!applier->bounds.vacuums) {
        *has_late = true;
        return TIDE_OK;
    }
    err = note_column(applier, tenant, refs->samples, push->times_ms, push->sample_count, has_late);
    if (err != TIDE_OK)
        return err;
    return note_column(applier, tenant, refs->histograms, push->histogram_times_ms,
                       push->histogram_count, has_late);
}

/* ---- Late samples ---- */

struct deferred *tide__deferred_ref(struct deferred *deferred)
{
    /* Relaxed: the caller has a reference already. */
    atomic_fetch_add_explicit(&deferred->refs, 1, memory_order_relaxed);
    return deferred;
}

void tide__deferred_unref(struct deferred *deferred)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    if (deferred == NULL || atomic_fetch_sub_explicit(&deferred->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_head_free(deferred->head);
    tide_mem_free(deferred);
}

enum tide_err tide__deferred_new(const struct ingest *ingest, struct tide_head *head,
                                 struct deferred **out)
{
    const struct tide_head_options options = tide__ingest_head_options(ingest);
    struct deferred *deferred = tide_mem_new(sizeof(*deferred));
    enum tide_err err = deferred == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK && head == NULL)
        err = tide_head_new(&options, &head);
    if (err != TIDE_OK) {
        tide_mem_free(deferred);
        return err;
    }
    atomic_init(&deferred->refs, 1);
    deferred->head = head;
    *out = deferred;
    return TIDE_OK;
}

static bool any_before(const int64_t *times_ms, size_t count, int64_t cut_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] < cut_ms)
            return true;
    return false;
}

bool tide__has_sealed(const struct applier *applier, const struct tide_push *push)
{
    const int64_t cut_ms = applier->bounds.sealed_ms;

    return cut_ms != INT64_MIN &&
           (any_before(push->times_ms, push->sample_count, cut_ms) ||
            any_before(push->histogram_times_ms, push->histogram_count, cut_ms));
}

/* Samples for a head, as columns. */
struct columns {
    struct tide_buf refs;   /* uint32_t */
    struct tide_buf times;  /* int64_t */
    struct tide_buf values; /* uint64_t; or struct tide_slice of histograms */
    struct tide_buf starts; /* int64_t */
    size_t count;
};

static void columns_deinit(struct columns *c)
{
    tide_buf_deinit(&c->refs);
    tide_buf_deinit(&c->times);
    tide_buf_deinit(&c->values);
    tide_buf_deinit(&c->starts);
}

static void columns_add(struct columns *c, uint32_t ref, int64_t time_ms, const void *value,
                        size_t value_bytes, int64_t start_ms)
{
    tide_buf_add(&c->refs, &ref, sizeof(ref));
    tide_buf_add(&c->times, &time_ms, sizeof(time_ms));
    tide_buf_add(&c->values, value, value_bytes);
    tide_buf_add(&c->starts, &start_ms, sizeof(start_ms));
    c->count++;
}

/* Appends the columns to a head. No sample is rejected for its age, which was checked when it came.
 */
static enum tide_err columns_append(const struct columns *c, struct tide_head *head,
                                    bool histograms)
{
    const uint32_t *refs = (const uint32_t *)(const void *)c->refs.ptr;
    const int64_t *times_ms = (const int64_t *)(const void *)c->times.ptr;
    const int64_t *starts_ms = (const int64_t *)(const void *)c->starts.ptr;
    struct tide_head_rejects rejects = {0};
    enum tide_err err = tide_buf_ok(&c->refs);

    if (err == TIDE_OK)
        err = tide_buf_ok(&c->times);
    if (err == TIDE_OK)
        err = tide_buf_ok(&c->values);
    if (err == TIDE_OK)
        err = tide_buf_ok(&c->starts);
    if (err == TIDE_OK && c->count > 0)
        err = histograms ? tide_head_append_histograms(
                               head, refs, times_ms,
                               (const struct tide_slice *)(const void *)c->values.ptr, starts_ms,
                               c->count, 0, NULL, &rejects)
                         : tide_head_append(head, refs, times_ms,
                                            (const uint64_t *)(const void *)c->values.ptr,
                                            starts_ms, c->count, NULL, &rejects);
    tide_mem_free(rejects.items);
    return err;
}

/* Finds series of one head in another. */
struct references {
    struct tide_head *from, *to;
    struct tide_slice tenant;
    uint64_t identity_seed;
    struct tide_arena *arena;
    uint32_t last_from, last_to; /* Samples of a series often follow each other. */
    bool some;
};

static enum tide_err reference(struct references *r, uint32_t from, uint32_t *to)
{
    struct tide_labels labels;
    enum tide_err err = TIDE_OK;

    if (!r->some || r->last_from != from) {
        tide_arena_reset(r->arena);
        err = tide_head_labels(r->from, from, r->arena, &labels);
        if (err == TIDE_OK)
            err = tide_head_series(r->to, tide_labels_identity(r->tenant, labels, r->identity_seed),
                                   labels, &r->last_to);
        if (err != TIDE_OK)
            return err;
        r->last_from = from;
        r->some = true;
    }
    *to = r->last_to;
    return TIDE_OK;
}

/* Returns whether the sample at index was rejected. at moves along the rejects. */
static bool is_refused(const struct tide_head_rejects *rejects, size_t index, size_t *at)
{
    while (*at < rejects->count && rejects->items[*at].index < index)
        (*at)++;
    return *at < rejects->count && rejects->items[*at].index == index;
}

static enum tide_err defer(struct applier *applier, const struct tenant *tenant,
                           struct references *r, const struct tide_push *push, const uint32_t *refs,
                           const uint32_t *histogram_refs)
{
    const int64_t cut_ms = applier->bounds.sealed_ms;
    struct columns floats = {.count = 0}, histograms = {.count = 0};
    enum tide_err err = TIDE_OK;
    size_t at = 0;
    uint32_t ref = 0;

    for (size_t i = 0; err == TIDE_OK && i < push->sample_count; i++) {
        if (push->times_ms[i] >= cut_ms || is_refused(&applier->rejects, i, &at) ||
            !is_late(tenant, refs[i], push->times_ms[i]))
            continue;
        err = reference(r, refs[i], &ref);
        columns_add(&floats, ref, push->times_ms[i], &push->bits[i], sizeof(push->bits[i]),
                    push->starts_ms == NULL ? 0 : push->starts_ms[i]);
    }
    for (size_t i = 0; err == TIDE_OK && i < push->histogram_count; i++) {
        if (push->histogram_times_ms[i] >= cut_ms ||
            is_refused(&applier->rejects, push->sample_count + i, &at) ||
            !is_late(tenant, histogram_refs[i], push->histogram_times_ms[i]))
            continue;
        err = reference(r, histogram_refs[i], &ref);
        columns_add(&histograms, ref, push->histogram_times_ms[i], &push->histograms[i],
                    sizeof(push->histograms[i]),
                    push->histogram_starts_ms == NULL ? 0 : push->histogram_starts_ms[i]);
    }
    if (err == TIDE_OK)
        err = columns_append(&floats, r->to, false);
    if (err == TIDE_OK)
        err = columns_append(&histograms, r->to, true);
    tide_shard_deferred_add(applier->shard, floats.count + histograms.count);
    columns_deinit(&floats);
    columns_deinit(&histograms);
    return err;
}

enum tide_err tide__defer_late(struct applier *applier, struct tenant *tenant,
                               const struct tide_push *push, const struct tide__resolved *refs)
{
    struct references r = {.from = tenant->head,
                           .tenant = tenant->name,
                           .identity_seed = applier->ingest->identity_seed};
    enum tide_err err = TIDE_OK;

    if (tenant->deferred == NULL)
        err = tide__deferred_new(applier->ingest, NULL, &tenant->deferred);
    if (err != TIDE_OK)
        return err;
    r.to = tenant->deferred->head;
    r.arena = tide_arena_new(0);
    err = r.arena == NULL ? TIDE_ERR_NO_MEMORY
                          : defer(applier, tenant, &r, push, refs->samples, refs->histograms);
    tide_arena_free(r.arena);
    return err;
}

/* ---- Putting back ---- */

enum tide_err tide__append_series(struct tide_head *head, uint32_t ref,
                                  const struct tide_series_samples *s)
{
    struct columns floats = {.count = 0}, histograms = {.count = 0};
    struct tide_buf encoded = {0};
    struct tide_buf ends = {0}; /* size_t: where each histogram ends. */
    enum tide_err err;

    for (size_t i = 0; i < s->count; i++) {
        const int64_t start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i];

        if (s->histograms != NULL && s->histograms[i] != NULL) {
            const struct tide_slice later = {NULL, 0};

            tide_histogram_encode(s->histograms[i], &encoded);
            tide_buf_add(&ends, &encoded.len, sizeof(encoded.len));
            columns_add(&histograms, ref, s->times_ms[i], &later, sizeof(later), start_ms);
        } else {
            const uint64_t bits = tide_value_bits(s->values[i]);

            columns_add(&floats, ref, s->times_ms[i], &bits, sizeof(bits), start_ms);
        }
    }
    err = tide_buf_ok(&encoded);
    if (err == TIDE_OK)
        err = tide_buf_ok(&ends);
    if (err == TIDE_OK)
        err = tide_buf_ok(&histograms.values);
    for (size_t i = 0, from = 0; err == TIDE_OK && i < histograms.count; i++) {
        const size_t end = ((const size_t *)(const void *)ends.ptr)[i];

        ((struct tide_slice *)(void *)histograms.values.ptr)[i] =
            (struct tide_slice){encoded.ptr + from, end - from};
        from = end;
    }
    if (err == TIDE_OK)
        err = columns_append(&floats, head, false);
    if (err == TIDE_OK)
        err = columns_append(&histograms, head, true);
    tide_buf_deinit(&encoded);
    tide_buf_deinit(&ends);
    columns_deinit(&floats);
    columns_deinit(&histograms);
    return err;
}

enum tide_err tide__deferred_read_late(struct tenant *tenant, uint32_t ref,
                                       struct tide_batch *batch)
{
    struct tide_labels labels;
    uint32_t late_ref = 0;
    enum tide_err err;

    if (tenant->deferred == NULL)
        return TIDE_END;
    tide_arena_reset(batch->arena);
    err = tide_head_labels(tenant->head, ref, batch->arena, &labels);
    if (err == TIDE_OK)
        err = tide_head_find(
            tenant->deferred->head,
            tide_labels_identity(tenant->name, labels, tenant->ingest->identity_seed), labels,
            &late_ref);
    if (err == TIDE_ERR_NOT_FOUND) /* Its late samples were rejected or deleted. */
        return TIDE_END;
    return err == TIDE_OK ? tide_head_read(tenant->deferred->head, late_ref, batch) : err;
}

static bool last_flushed(void *table, uint32_t ref, struct tide_head_last_flushed *out)
{
    const struct tide__ha_series *series = tide__series_table_find(table, ref);

    if (series == NULL || series->newest.last == 0)
        return false;
    *out = (struct tide_head_last_flushed){series->newest.last, series->newest.to_ms};
    return true;
}

enum tide_err tide__defer_open(void *head, int64_t cut_ms, int64_t since_ms, int64_t *deferred_ms)
{
    struct tenant *tenant = head;
    struct tide_head_open_choices open = {.cut_ms = cut_ms,
                                          .since_ms = since_ms,
                                          .context = &tenant->tables[TABLE_HA],
                                          .last_flushed = last_flushed,
                                          .deferred_ms = *deferred_ms};
    const enum tide_err err = tide_head_defer_open_choices(tenant->head, &open);

    *deferred_ms = open.deferred_ms;
    return err;
}

int64_t tide__awaited_ms(void *head, int64_t since_ms)
{
    const struct tenant *tenant = head;

    return tide_head_awaited_ms(tenant->head, since_ms);
}

void tide__unseal(void *head)
{
    struct tenant *tenant = head;

    if (tide__is_truncating(tenant)) /* The end of the vacuum calls this again. */
        return;
    tide_head_unseal(tenant->head);
    tide__series_table_deinit(&tenant->tables[TABLE_DEFERRED]);
    tide__deferred_unref(tenant->deferred);
    tenant->deferred = NULL;
}
