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

/* What a push has for a series that it names by its labels. */
enum items : uint8_t { HAS_VALUE = 1, HAS_MARKER = 2, HAS_OLD_ITEM = 4 };

/* Fills `items` for each series. Returns whether most items are before old_ms, which makes them a
 * backfill. A few old items among current ones are none, because their sender must not be held up.
 */
static bool survey(const struct tide_push *push, int64_t old_ms, uint8_t *items)
{
    const uint32_t floats = push->sample_count, count = floats + push->histogram_count;
    uint64_t old_count = 0;

    for (uint32_t i = 0; i < count; i++) {
        const bool is_float = i < floats;
        const uint32_t ref = is_float ? push->refs[i] : push->histogram_refs[i - floats];
        const bool is_old =
            (is_float ? push->times_ms[i] : push->histogram_times_ms[i - floats]) < old_ms;
        const bool is_marker = is_float && push->bits[i] == TIDE_STALE_BITS;

        old_count += is_old;
        if ((ref & TIDE_PUSH_NEW) != 0)
            items[ref & ~TIDE_PUSH_NEW] |=
                (is_marker ? HAS_MARKER : HAS_VALUE) | (is_old ? HAS_OLD_ITEM : 0);
    }
    return 2 * old_count > count;
}

/* Returns the kind of a series that the head does not have. */
static enum tide_candidate_kind kind_of(const struct tide_admission *admission, uint8_t items,
                                        bool is_backfill)
{
    const struct tide_push *push = admission->decoded;

    if (push->states != NULL || push->rule_range != NULL ||
        (is_backfill && (items & HAS_OLD_ITEM) != 0))
        return TIDE_CANDIDATE_BACKFILL;
    if (items == 0)
        return TIDE_CANDIDATE_EXISTING;
    /* push->results would include the second pass of clients that replace their samples. */
    if (admission->push.ptr[0] == TIDE_PUSH_RULE_RESULTS || push->generated)
        return TIDE_CANDIDATE_DERIVED;
    return (items & HAS_VALUE) != 0 ? TIDE_CANDIDATE_NEW : TIDE_CANDIDATE_MARKER;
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

static enum tide_err describe(void *head, struct tide_admission *admission)
{
    const struct tenant *tenant = head;
    struct tide_arena *arena = admission->arena;
    struct tide_push *push = tide_arena_alloc(arena, sizeof(*push));
    const enum tide_err err =
        push == NULL ? TIDE_ERR_NO_MEMORY : tide_push_decode(admission->push, arena, push);
    uint32_t refs[SLICE_SERIES];
    uint8_t *items;
    bool is_backfill;

    if (err != TIDE_OK)
        return err;
    admission->decoded = push;
    admission->series_count = push->series_count;
    admission->series = tide_arena_new_array(arena, push->series_count, sizeof(*admission->series));
    items = tide_arena_new_array(arena, push->series_count, sizeof(*items));
    if (admission->series == NULL || items == NULL)
        return TIDE_ERR_NO_MEMORY;

    is_backfill = survey(push, admission->backfill_ms, items);
    for (uint32_t i = 0; i < push->series_count; i++) {
        const struct tide_labels labels = push->series[i].labels;
        struct tide_series_candidate *series = &admission->series[i];

        if (tenant != NULL && i % SLICE_SERIES == 0)
            tide_head_find_all(tenant->head, &push->series[i],
                               tide_min_u64(push->series_count - i, SLICE_SERIES), refs);
        series->key = tide_identity_key(push->series[i].identity);
        if (tenant != NULL && refs[i % SLICE_SERIES] != TIDE_PUSH_NEW)
            continue;
        series->kind = kind_of(admission, items[i], is_backfill);
        series->profile = tide__series_profile(labels, admission->owner_label);
        series->profile.bytes =
            estimate_bytes(labels, i == 0 ? (struct tide_labels){0} : push->series[i - 1].labels);
    }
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
