/* Describes the series of a push for their admission, and omits those that are refused:
 * tide/signal/admission_ops.h. */
#include "ingest_private.h"

#include "tide/base/integer.h"
#include "tide/model/push_filter.h"
#include "tide/signal/admission_ops.h"

/* These estimate the memory of a new series: its record, its entry in the postings of each label,
 * and each label pair that no other series has, beside the text of that pair. */
#define SERIES_BYTES 120u
#define LABEL_BYTES 4u
#define NEW_PAIR_BYTES 48u
/* The lock of the head is held for so many series at a time. */
#define SLICE_SERIES 256u

/* ---- Describing ---- */

static bool is_from_sender(struct tide_slice push)
{
    const uint8_t kind = push.ptr[0];

    /* A client whose samples replace others has first sent them in an ordinary push. */
    return kind != TIDE_PUSH_RULE_RESULTS && kind != TIDE_PUSH_REPLACES &&
           kind != TIDE_PUSH_GENERATED && kind != TIDE_PUSH_RAISES;
}

/* Lowers oldest_ms, which has an item for each series of the push, to the times of a column. */
static void find_oldest(const uint32_t *refs, const int64_t *times_ms, uint32_t count,
                        int64_t *oldest_ms)
{
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t at = refs[i] & ~TIDE_PUSH_NEW;

        if (at != refs[i])
            oldest_ms[at] = tide_min_i64(oldest_ms[at], tide_min_i64(times_ms[i], INT64_MAX - 1));
    }
}

static uint64_t count_before(const int64_t *times_ms, uint32_t count, int64_t before_ms)
{
    uint64_t found = 0;

    for (uint32_t i = 0; i < count; i++)
        found += times_ms[i] < before_ms;
    return found;
}

/* Returns the time before which the items of a push are a backfill, which waits for room without a
 * limit. A few old items among current ones are none, because their sender must not be held up. */
static int64_t backfill_before(const struct tide_push *push, int64_t old_ms)
{
    const uint64_t old_count =
        count_before(push->times_ms, push->sample_count, old_ms) +
        count_before(push->histogram_times_ms, push->histogram_count, old_ms);

    return 2 * old_count > (uint64_t)push->sample_count + push->histogram_count ? old_ms
                                                                                : INT64_MIN;
}

/* oldest_ms is the time of the oldest item of the series, or INT64_MAX if it has none. */
static enum tide_candidate_kind kind_of(const struct tide_admission *admission, int64_t oldest_ms,
                                        int64_t backfill_ms)
{
    const struct tide_push *push = admission->decoded;

    if (push->states != NULL || push->rule_range != NULL || oldest_ms < backfill_ms)
        return TIDE_CANDIDATE_BACKFILL;
    if (oldest_ms == INT64_MAX)
        return TIDE_CANDIDATE_EXISTING;
    /* push->results would include the second pass of clients that replace their samples. */
    if (admission->push.ptr[0] == TIDE_PUSH_RULE_RESULTS || push->generated)
        return TIDE_CANDIDATE_DERIVED;
    return TIDE_CANDIDATE_NEW;
}

/* Estimates the memory of a series. Asking the head for each pair would make a flood expensive, so
 * a pair counts as new unless the series before has it in the same place. */
static uint32_t estimate_bytes(struct tide_labels labels, struct tide_labels before)
{
    size_t bytes = SERIES_BYTES + labels.count * LABEL_BYTES;

    for (size_t i = 0; i < labels.count; i++)
        if (i >= before.count || !tide_slice_eq(labels.pairs[i].value, before.pairs[i].value))
            bytes += NEW_PAIR_BYTES + labels.pairs[i].value.len;
    return (uint32_t)bytes; /* A push is far smaller than 4 GiB. */
}

/* Finds the new series that a push only ends. A sender that has lost a series does not know it. */
static void find_markers(const struct tide_push *push, struct tide_series_candidate *series)
{
    for (uint32_t i = 0; i < push->sample_count; i++) {
        const uint32_t at = push->refs[i] & ~TIDE_PUSH_NEW;

        if (at != push->refs[i] && push->bits[i] == TIDE_STALE_BITS &&
            series[at].kind == TIDE_CANDIDATE_NEW)
            series[at].kind = TIDE_CANDIDATE_MARKER;
    }
    for (uint32_t i = 0; i < push->sample_count; i++) {
        const uint32_t at = push->refs[i] & ~TIDE_PUSH_NEW;

        if (at != push->refs[i] && push->bits[i] != TIDE_STALE_BITS &&
            series[at].kind == TIDE_CANDIDATE_MARKER)
            series[at].kind = TIDE_CANDIDATE_NEW;
    }
}

static void describe_series(struct tide_admission *admission, const uint32_t *refs,
                            const int64_t *oldest_ms)
{
    const struct tide_push *push = admission->decoded;
    const int64_t backfill_ms = backfill_before(push, admission->backfill_ms);

    for (uint32_t i = 0; i < push->series_count; i++) {
        const struct tide_labels labels = push->series[i].labels;
        const struct tide_labels before =
            i == 0 ? (struct tide_labels){NULL, 0} : push->series[i - 1].labels;
        struct tide_series_candidate *series = &admission->series[i];

        *series = (struct tide_series_candidate){
            .kind = refs[i] == TIDE_PUSH_NEW ? kind_of(admission, oldest_ms[i], backfill_ms)
                                             : TIDE_CANDIDATE_EXISTING,
            .key = tide_identity_key(push->series[i].identity)};
        if (series->kind == TIDE_CANDIDATE_EXISTING)
            continue;
        series->profile = tide__series_profile(labels, admission->owner_label);
        series->profile.bytes = estimate_bytes(labels, before);
    }
    find_markers(push, admission->series);
}

static enum tide_err describe(void *head, struct tide_admission *admission)
{
    const struct tenant *tenant = head;
    struct tide_arena *arena = admission->arena;
    struct tide_push *push = tide_arena_alloc(arena, sizeof(*push));
    const enum tide_err err =
        push == NULL ? TIDE_ERR_NO_MEMORY : tide_push_decode(admission->push, arena, push);
    uint32_t *refs;
    int64_t *oldest_ms;

    if (err != TIDE_OK)
        return err;
    admission->decoded = push;
    admission->series_count = push->series_count;
    admission->series = tide_arena_new_array(arena, push->series_count, sizeof(*admission->series));
    refs = tide_arena_new_array(arena, push->series_count, sizeof(*refs));
    oldest_ms = tide_arena_new_array(arena, push->series_count, sizeof(*oldest_ms));
    if (admission->series == NULL || refs == NULL || oldest_ms == NULL)
        return TIDE_ERR_NO_MEMORY;

    for (uint32_t i = 0; i < push->series_count; i++) {
        refs[i] = TIDE_PUSH_NEW;
        oldest_ms[i] = INT64_MAX;
    }
    for (uint32_t i = 0; tenant != NULL && i < push->series_count; i += SLICE_SERIES)
        tide_head_find_all(tenant->head, &push->series[i],
                           tide_min_u64(push->series_count - i, SLICE_SERIES), &refs[i]);
    find_oldest(push->refs, push->times_ms, push->sample_count, oldest_ms);
    find_oldest(push->histogram_refs, push->histogram_times_ms, push->histogram_count, oldest_ms);
    describe_series(admission, refs, oldest_ms);
    /* Nothing of it may be applied, and yet it tells rules that its sender is held up. */
    if (tenant != NULL)
        tide__observe_arrival(tenant->head, push);
    return TIDE_OK;
}

/* ---- Omitting ---- */

/* Returns why the series of an item is refused, or TIDE_OK. */
static enum tide_err why_of(const struct tide_admission *admission, uint32_t ref)
{
    return (ref & TIDE_PUSH_NEW) != 0 ? admission->series[ref & ~TIDE_PUSH_NEW].why : TIDE_OK;
}

static void list_rejects(struct tide_admission *admission, const struct tide_push *push)
{
    for (uint32_t i = 0; i < push->sample_count + push->histogram_count; i++) {
        const enum tide_err why = why_of(
            admission,
            i < push->sample_count ? push->refs[i] : push->histogram_refs[i - push->sample_count]);

        if (why != TIDE_OK)
            admission->rejects[admission->reject_count++] = (struct tide_push_reject){i, why};
    }
    for (uint32_t i = 0; i < push->exemplar_count; i++)
        admission->exemplar_reject_count += why_of(admission, push->exemplars[i].ref) != TIDE_OK;
}

static enum tide_err omit(struct tide_admission *admission, struct tide_buf *out)
{
    const struct tide_push *push = admission->decoded;
    uint32_t *places = tide_arena_new_array(admission->arena, push->series_count, sizeof(*places));
    uint32_t kept = 0;
    enum tide_err err;

    /* The state of a single series cannot be rejected, and a rule range replaces all results.
     * The builder cannot make the other kind. */
    if (push->states != NULL || push->rule_range != NULL || push->deltas)
        return TIDE_ERR_UNAVAILABLE;
    admission->rejects =
        tide_arena_new_array(admission->arena, (size_t)push->sample_count + push->histogram_count,
                             sizeof(*admission->rejects));
    if (places == NULL || admission->rejects == NULL)
        return TIDE_ERR_NO_MEMORY;
    list_rejects(admission, push);
    for (uint32_t i = 0; i < push->series_count; i++)
        places[i] = admission->series[i].why == TIDE_OK ? kept++ : TIDE_PUSH_NEW;
    err = tide_push_filter(push, admission->push.ptr[0],
                           (struct tide_push_omissions){.places = places}, out);
    admission->is_empty = err == TIDE_END;
    return admission->is_empty ? TIDE_OK : err;
}

static void note_progress(void *head, int64_t mono_ms, int64_t newest_ms)
{
    const struct tenant *tenant = head;

    tide_head_observe_progress(tenant->head, mono_ms, newest_ms);
}

const struct tide_admission_ops tide__admission_ops = {
    .is_from_sender = is_from_sender,
    .note_progress = note_progress,
    .describe = describe,
    .omit = omit,
    .census = tide__census,
};
