/* Drops label sets whose series or spans are deleted. Otherwise the next write would bring their
 * labels back. Commands name them by fingerprints, so the Raft log does not get the deleted text.
 */
#include "counting_private.h"
#include "series_private.h"

#include "tide/base/binary.h"
#include "tide/base/search.h"

/* ---- In the shards ---- */

static bool has(struct fingerprints fingerprints, uint64_t fingerprint)
{
    const uint8_t *sorted = fingerprints.sorted.ptr;
    const size_t count = fingerprints.sorted.len / 8;
    size_t at = 0, high = count;

    TIDE_SEARCH(at, high, mid, tide_load_le64(sorted + 8 * mid) < fingerprint);
    return at < count && tide_load_le64(sorted + 8 * at) == fingerprint;
}

bool tide__fingerprints_have_label(struct fingerprints fingerprints, struct tide_label label)
{
    return has(fingerprints,
               tide_labels_fingerprint((struct tide_labels){&label, 1}, fingerprints.seed));
}

/* Returns whether the fingerprints have the first counter of a label set, or one of its labels. */
static bool is_named(struct fingerprints fingerprints, struct tide_slice packed)
{
    struct tide_label room[TIDE__SERIES_LABELS_MAX];
    struct tide_labels labels;
    struct key key;

    if (!tide__key_unpack(packed, &key))
        return false;
    labels = tide__span_series_labels(&key, PART_COUNTER, room);
    for (size_t i = 0; i < labels.count; i++)
        if (tide__fingerprints_have_label(fingerprints, labels.pairs[i]))
            return true;
    return has(fingerprints, tide_labels_fingerprint(labels, fingerprints.seed));
}

static void counts_forget(struct counts *counts, struct fingerprints fingerprints)
{
    TIDE_MAP_EACH (struct label_set, set, &counts->label_sets)
        if (is_named(fingerprints, set->node.key))
            tide__counts_remove(counts, set);
}

static void batch_forget(struct tide_buf *batch, struct fingerprints fingerprints)
{
    struct tide_reader r = tide_reader(tide_buf_view(batch));
    struct encoded_label_set set;

    batch->len = 0;
    for (struct tide_slice rest = r.rest; tide__label_set_next(&r, &set); rest = r.rest) {
        if (is_named(fingerprints, set.key))
            continue;
        memmove(batch->ptr + batch->len, rest.ptr, rest.len - r.rest.len);
        batch->len += rest.len - r.rest.len;
    }
}

void tide__forget_locked(struct tide_span_metrics *state, struct fingerprints fingerprints)
{
    tide__calls_forget(state, fingerprints);
    counts_forget(&state->pending, fingerprints);
    batch_forget(&state->batch, fingerprints);
    counts_forget(&state->totals, fingerprints);
}
