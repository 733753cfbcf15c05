/* Says until when series were live, and what they take: docs/design/series-admission.md. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/map.h"

/* A series takes about so much in the index beside its labels, and each label beside its value. */
#define INDEX_SERIES_BYTES 24u
#define INDEX_LABEL_BYTES 4u
/* A value takes so much beside its text. All series that have it share both. */
#define INDEX_VALUE_BYTES 48u

/* ---- Times ---- */

/* Raises *live_ms by one record of a series. Returns whether that has samples. */
static bool include_record(const struct tide_head *head, uint32_t ref, int64_t *live_ms)
{
    const struct tide__tail *tail = tide__tail(head->replicas, ref);
    int64_t newest_ms;

    if (tide__newest_ms(head, ref, tide__record(&head->records, ref), &newest_ms)) {
        if (!tide__ends_stale(head, ref, newest_ms))
            *live_ms = tide_max_i64(*live_ms, newest_ms);
        return true;
    }
    /* This replica may go on, although another one has ended the series since the last flush. */
    if (tail != NULL && tail->last_type != TIDE__POINT_MARKER)
        *live_ms = tide_max_i64(*live_ms, tail->last_ms);
    return false;
}

bool tide_head_live_ms(struct tide_head *head, uint32_t ref, int64_t *live_ms)
{
    bool has_samples;

    TIDE_ASSERT(tide__is_series(tide__record(&head->records, ref)));
    *live_ms = INT64_MIN;
    has_samples = include_record(head, ref, live_ms);
    for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
         next = tide__next_replica(head->replicas, next))
        has_samples |= include_record(head, next, live_ms);
    return has_samples;
}

void tide_head_note_idle(struct tide_head *head, uint32_t ref, int64_t newest_ms)
{
    struct tide__record *r = tide__record(&head->records, ref);

    if (!tide__is_series(r) || r->count > 0)
        return;
    tide__head_lock_write(head);
    /* It is rounded up, so that a series counts as ended only if an eviction would take it. */
    r->idle_s = (uint32_t)tide_min_i64(tide_max_i64(newest_ms, 0) / 1000 + 1, UINT32_MAX);
    tide__head_unlock(head);
}

/* Returns whether the record has samples. */
static bool include_past(const struct tide_head *head, uint32_t ref, struct tide_head_past *past)
{
    const struct tide__tail *tail = tide__tail(head->replicas, ref);
    int64_t newest_ms;

    if (tail != NULL)
        past->newest_ms = tide_max_i64(past->newest_ms, tail->last_ms);
    if (!tide__newest_ms(head, ref, tide__record(&head->records, ref), &newest_ms))
        return false;
    past->newest_ms = tide_max_i64(past->newest_ms, newest_ms);
    return true;
}

bool tide_head_past(struct tide_head *head, uint32_t ref, struct tide_head_past *out)
{
    const struct tide__record *r;
    bool exists;

    tide__head_lock_read(head);
    r = tide__record(&head->records, ref);
    exists = tide__is_series(r);
    if (exists) {
        *out = (struct tide_head_past){.newest_ms = INT64_MIN,
                                       .is_pair = tide__first_replica(head->replicas, ref) != 0};
        out->is_frequent = !tide__may_be_slow(head->replicas, ref);
        out->is_idle = !include_past(head, ref, out);
        for (uint32_t next = tide__first_replica(head->replicas, ref); next != 0;
             next = tide__next_replica(head->replicas, next))
            out->is_idle &= !include_past(head, next, out);
        if (out->is_idle && out->newest_ms == INT64_MIN)
            out->newest_ms = r->idle_s == 0 ? INT64_MAX : (int64_t)r->idle_s * 1000;
    }
    tide__head_unlock(head);
    return exists;
}

/* ---- Walks ---- */

/* Finds the next series of a walk. In each stride of references it has one at a pseudo-random
 * place, because series repeat in a period, such as that of a pod. */
static bool find_next(struct tide_head *head, struct tide_head_walk *walk, uint32_t *ref)
{
    while (walk->next_ref <= UINT32_MAX) {
        uint32_t first = (uint32_t)walk->next_ref;
        uint64_t chosen;

        if (!tide_head_next(head, &first))
            return false;
        first -= first % walk->stride;
        chosen = first + tide_hash64(TIDE_MAP_KEY(first), walk->seed) % walk->stride;
        walk->next_ref = (uint64_t)first + walk->stride;
        *ref = (uint32_t)chosen;
        if (chosen <= UINT32_MAX && tide__is_series(tide__record(&head->records, *ref)))
            return true;
    }
    return false;
}

static uint32_t index_bytes_of(const struct tide_index *index, struct tide_labels labels)
{
    size_t bytes = INDEX_SERIES_BYTES + labels.count * INDEX_LABEL_BYTES;

    for (size_t i = 0; i < labels.count; i++) {
        const struct tide_label pair = labels.pairs[i];

        bytes += (INDEX_VALUE_BYTES + pair.value.len) /
                 tide_max_u64(tide_index_pair_count(index, pair.name, pair.value), 1);
    }
    return (uint32_t)bytes;
}

static enum tide_err examine_locked(struct tide_head *head, const struct tide_index *index,
                                    uint32_t ref, struct tide_arena *arena,
                                    struct tide_head_examined *out)
{
    const struct tide__record *r = tide__record(&head->records, ref);
    const uint32_t replica = tide__first_replica(head->replicas, ref);
    const struct tide__record *written = replica == 0 ? r : tide__record(&head->records, replica);
    struct tide_labels labels;
    /* A truncation that keeps no series drops the index before their records. */
    const enum tide_err err =
        tide_index_contains(index, ref) ? tide_index_labels(index, ref, arena, &labels) : TIDE_END;

    if (err != TIDE_OK)
        return err;
    if (!tide_head_live_ms(head, ref, &out->live_ms))
        out->live_ms = (int64_t)r->idle_s * 1000;
    out->replica_count = tide__replicas_count(head->replicas, ref);
    out->has_histograms = (written->open.owner & TIDE__HISTOGRAMS) != 0;
    out->bytes = (1 + out->replica_count) * (uint32_t)sizeof(*r) + index_bytes_of(index, labels);
    return tide_labels_copy(arena, labels, &out->labels);
}

enum tide_err tide_head_examine(struct tide_head *head, struct tide_head_walk *walk,
                                struct tide_arena *arena, struct tide_head_examined *out)
{
    struct tide_index *index = NULL;
    uint32_t ref;
    enum tide_err err = TIDE_END;

    TIDE_ASSERT(walk->stride > 0);
    tide__head_lock_read(head);
    if (find_next(head, walk, &ref)) {
        index = tide__index_hold(head);
        err = examine_locked(head, index, ref, arena, out);
    }
    tide__head_unlock(head);
    if (index != NULL)
        tide_index_unref(index);
    return err;
}

struct tide_head_series_bytes tide_head_series_bytes(struct tide_head *head)
{
    const struct tide_index *index;
    struct tide_head_series_bytes bytes = {0};

    tide__head_lock_read(head);
    index = atomic_load(&head->index);
    bytes.records = sizeof(*head) + head->records.bytes + tide__replicas_bytes(head->replicas);
    if (index != NULL) {
        bytes.garbage = tide_index_is_sparse(index) ? tide_index_dead_bytes(index) : 0;
        bytes.labels = tide_index_bytes(index) - bytes.garbage;
    } else if (head->hibernation.bytes != NULL) {
        bytes.labels = head->hibernation.bytes->len;
    }
    tide__head_unlock(head);
    return bytes;
}
