/* Pushes whose samples replace others. Samples in the head are changed. Those in blocks lose
 * against the revision that the leader has given to the new sample. */
#include "ingest_private.h"
#include "legacy/pushes/rule_range_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"

#include <math.h>
#include <stdlib.h>

TIDE_COUNTER(replaced_samples, "tide_ingester_samples_replaced_total", "",
             "Samples overwritten by an InfluxDB write, late spans or a backfill of rules.");

/* A sample whose place has another value. */
struct change {
    uint32_t ref;
    uint32_t index; /* In the push, like struct tide_push_reject. */
    int64_t ts_ms;
};

static int compare_changes(const void *a, const void *b)
{
    const struct change *x = a, *y = b;

    if (x->ref != y->ref)
        return x->ref < y->ref ? -1 : 1;
    if (x->ts_ms != y->ts_ms)
        return x->ts_ms < y->ts_ms ? -1 : 1;
    return (x->index > y->index) - (x->index < y->index);
}

/* The samples of one series, in arrays that may be changed. */
struct samples {
    struct tide_arena *arena;
    int64_t *times_ms;
    double *values;
    const struct tide_histogram **histograms;
    int64_t *starts_ms;
    size_t count;
};

static enum tide_err copy_samples(const struct tide_series_samples *from, struct samples *out)
{
    const size_t count = from->count;

    out->count = count;
    out->times_ms = tide_arena_new_array(out->arena, count + 1, sizeof(*out->times_ms));
    out->values = tide_arena_new_array(out->arena, count + 1, sizeof(*out->values));
    out->histograms =
        tide_arena_new_array(out->arena, count + 1, sizeof(const struct tide_histogram *));
    out->starts_ms = tide_arena_new_array(out->arena, count + 1, sizeof(*out->starts_ms));
    if (out->times_ms == NULL || out->values == NULL || out->histograms == NULL ||
        out->starts_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        out->times_ms[i] = from->times_ms[i];
        out->values[i] = from->values[i];
        out->histograms[i] = from->histograms == NULL ? NULL : from->histograms[i];
        out->starts_ms[i] = from->starts_ms == NULL ? 0 : from->starts_ms[i];
    }
    return TIDE_OK;
}

static int64_t revision_of(const struct tide_push *push, uint32_t index)
{
    const bool is_float = index < push->sample_count;
    const int64_t *starts_ms = is_float ? push->starts_ms : push->histogram_starts_ms;

    return starts_ms == NULL
               ? 0
               : tide_sample_revision(starts_ms[is_float ? index : index - push->sample_count]);
}

/* The leader gives all samples of a push a revision, or none. */
static bool has_revisions(const struct tide_push *push)
{
    return push->replaces && push->sample_count + push->histogram_count > 0 &&
           revision_of(push, 0) > 0;
}

/* Sets the value of one sample to that of the push. */
static enum tide_err change_sample(struct samples *s, const struct applier *applier,
                                   const struct change *change)
{
    const struct tide_push *push = &applier->push;
    const int64_t revision = revision_of(push, change->index);
    const bool is_float = change->index < push->sample_count;
    const double value = is_float ? tide_value(push->bits[change->index]) : 0;
    struct tide_histogram *h = NULL;
    const size_t at = tide_search_times(s->times_ms, s->count, change->ts_ms);

    if (at == s->count || s->times_ms[at] != change->ts_ms)
        return TIDE_OK;
    /* A replay does not keep the order of the log. */
    if (applier->is_replayed && revision < tide_sample_revision(s->starts_ms[at]))
        return TIDE_OK;
    if (!is_float) {
        struct tide_reader reader =
            tide_reader(push->histograms[change->index - push->sample_count]);
        enum tide_err err;

        if (push->raises && !push->generated)
            return TIDE_OK;
        h = tide_arena_new_array(s->arena, 1, sizeof(*h));
        err = h == NULL ? TIDE_ERR_NO_MEMORY : tide_histogram_decode(&reader, s->arena, h);
        if (err != TIDE_OK)
            return err;
    }
    /* A push of format level 6 keeps a positive NaN, as it did when it was acknowledged. */
    if (push->raises && !push->generated && isnan(s->values[at]) && !signbit(s->values[at]) &&
        !tide_value_is_stale(s->values[at]))
        return TIDE_OK;
    if (push->raises && !tide_sample_wins(value, h, s->values[at], s->histograms[at]))
        return TIDE_OK;
    s->starts_ms[at] =
        revision == 0
            ? 0
            : TIDE_REVISION_BASE + tide_max_i64(revision, tide_sample_revision(s->starts_ms[at]));
    s->values[at] = value;
    s->histograms[at] = h;
    return TIDE_OK;
}

/* Writes one series again, with `count` changes that are sorted by time. */
static enum tide_err change_series(struct tide_head *head, const struct applier *applier,
                                   const struct change *changes, size_t count)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct samples samples = {.arena = tide_arena_new(0)};
    enum tide_err err = batch.arena == NULL || samples.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_head_read(head, changes[0].ref, &batch);
    if (err == TIDE_OK)
        err = copy_samples(&batch.series[0], &samples);
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = change_sample(&samples, applier, &changes[i]);
    if (err == TIDE_OK) {
        const struct tide_series_samples with = {.times_ms = samples.times_ms,
                                                 .values = samples.values,
                                                 .histograms = samples.histograms,
                                                 .count = samples.count,
                                                 .starts_ms = samples.starts_ms};

        err = tide_head_replace(head, changes[0].ref, &with, changes[0].ts_ms,
                                changes[count - 1].ts_ms);
    }
    tide_arena_free(batch.arena);
    tide_arena_free(samples.arena);
    return err;
}

static int64_t time_of(const struct tide_push *push, uint32_t index)
{
    return index < push->sample_count ? push->times_ms[index]
                                      : push->histogram_times_ms[index - push->sample_count];
}

/* Moves the rejects of samples from begin_ms on to `out`, because these samples can be replaced. */
static size_t take_changes(struct applier *applier, const struct tide_push *push,
                           const uint32_t *refs, const uint32_t *histogram_refs, int64_t begin_ms,
                           struct change *out)
{
    size_t kept = 0, count = 0;

    for (size_t i = 0; i < applier->rejects.count; i++) {
        const struct tide_push_reject reject = applier->rejects.items[i];
        const bool is_float = reject.index < push->sample_count;
        const int64_t ts_ms = time_of(push, reject.index);
        const uint32_t ref =
            is_float ? refs[reject.index] : histogram_refs[reject.index - push->sample_count];

        if (reject.why == TIDE_ERR_DUPLICATE_TIMESTAMP && ts_ms >= begin_ms)
            out[count++] = (struct change){ref, reject.index, ts_ms};
        else
            applier->rejects.items[kept++] = reject;
    }
    applier->rejects.count = kept;
    return count;
}

/* Replaces samples in the head, from begin_ms on. */
static enum tide_err replace_in_head(struct applier *applier, const struct tenant *tenant,
                                     const struct tide_push *push, const uint32_t *refs,
                                     const uint32_t *histogram_refs, int64_t begin_ms)
{
    /* A replayed sample passes its revision on to an equal one, since an older value may follow. */
    const uint32_t *equal = (const void *)applier->duplicate_indexes.ptr;
    const size_t equal_count = applier->is_replayed && has_revisions(push)
                                   ? applier->duplicate_indexes.len / sizeof(*equal)
                                   : 0;
    struct change *changes;
    size_t count;
    enum tide_err err = TIDE_OK;

    if (applier->rejects.count + equal_count == 0)
        return TIDE_OK;
    changes = tide_mem_array(applier->rejects.count + equal_count, sizeof(*changes));
    if (changes == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = take_changes(applier, push, refs, histogram_refs, begin_ms, changes);
    tide_metric_add(&replaced_samples, (int64_t)count);
    for (const uint32_t *at = equal; at < equal + equal_count; at++)
        changes[count++] = (struct change){
            *at < push->sample_count ? refs[*at] : histogram_refs[*at - push->sample_count], *at,
            time_of(push, *at)};
    qsort(changes, count, sizeof(*changes), compare_changes);
    for (size_t i = 0, end; i < count && err == TIDE_OK; i = end) {
        for (end = i + 1; end < count && changes[end].ref == changes[i].ref;)
            end++;
        err = change_series(tenant->head, applier, changes + i, end - i);
    }
    tide_mem_free(changes);
    return err == TIDE_OK && count > 0 ? tide_head_repack(tenant->head) : err;
}

/* ---- Samples in blocks ---- */

/* Also rejects the samples before begin_ms, although they are stored, so that the sender knows that
 * blocks may have other values. */
static enum tide_err refuse_old(struct applier *applier, const struct tide_push *push,
                                int64_t begin_ms)
{
    const uint32_t count = push->sample_count + push->histogram_count;
    struct tide_head_rejects all = {0};
    size_t next = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_push_reject reject = {i, TIDE_ERR_EXISTS};

        if (next < applier->rejects.count && applier->rejects.items[next].index == i)
            reject = applier->rejects.items[next++];
        else if (time_of(push, i) >= begin_ms)
            continue;
        err = tide_mem_grow((void **)&all.items, &all.capacity, all.count + 1, sizeof(*all.items));
        if (err == TIDE_OK)
            all.items[all.count++] = reject;
    }
    tide_mem_free(applier->rejects.items);
    applier->rejects = all;
    return err;
}

enum tide_err tide__overwrite_check(const struct applier *applier, const struct tide_push *push)
{
    /* A flush could drop a raised sample, and keep an earlier one that is higher than the rest. */
    if (push->raises && tide__has_sealed(applier, push))
        return TIDE_ERR_LIMIT;
    /* The flush may have read the old value already, and would drop the new one. */
    if (has_revisions(push) && tide__has_sealed(applier, push))
        return TIDE_ERR_OVERLOADED;
    if (push->rule_range != NULL &&
        !tide__rule_range_can_apply(applier->shard, push, applier->bounds.sealed_ms))
        return TIDE_ERR_LIMIT;
    return TIDE_OK;
}

/* ---- All of them ---- */

enum tide_err tide__overwrite(struct applier *applier, struct tenant *tenant,
                              const struct tide_push *push, const uint32_t *refs,
                              const uint32_t *histogram_refs)
{
    /* A replayed sample has replaced one before, but a flush may have overtaken the replay. */
    const int64_t begin_ms =
        push->rule_range != NULL || push->raises || applier->is_replayed || has_revisions(push)
            ? INT64_MIN
            : tide_shard_unflushed_since(applier->shard, TIDE_SIGNAL_METRICS, tenant->name);
    enum tide_err err = replace_in_head(applier, tenant, push, refs, histogram_refs, begin_ms);

    if (err != TIDE_OK || push->raises)
        return err;
    if (push->rule_range == NULL)
        return refuse_old(applier, push, begin_ms);
    /* Readers see old or new results, but never none: see tide_pinned_blocks_begin(). */
    return applier->rejects.count == 0 ? tide__rule_range_hide(applier->shard, push, applier->arena)
                                       : TIDE_OK;
}
