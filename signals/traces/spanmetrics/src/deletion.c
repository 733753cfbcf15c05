/* Drops label sets whose series or spans are deleted. Otherwise the next write would bring their
 * labels back. Commands name them by fingerprints, so the Raft log does not get the deleted text.
 */
#include "counting_private.h"
#include "series_private.h"

#include "tide/base/binary.h"
#include "tide/base/clock.h"
#include "tide/base/search.h"
#include "tide/signal/push_group.h"
#include "tide/signal/tenant_routing.h"

/* Limits one command to 512 KiB of fingerprints, because it is an entry in the Raft log of each of
 * the tenant's shards, and a large entry delays the writes behind it. */
#define FINGERPRINTS_MAX ((size_t)65536)
/* The caller waits this long after each round of commands, so that a batch or a write that was sent
 * just before them has arrived. */
#define IN_FLIGHT_MS 500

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
    if (key.type == KEY_CALL && key.kind >= CONNECTION_VIRTUAL &&
        !tide_slice_eq(key.service.name, TIDE_SLICE("user")) &&
        tide__fingerprints_have_label(
            fingerprints, (struct tide_label){TIDE_SLICE(TIDE_SPAN_LABEL_PEER), key.name}))
        return true;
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

/* ---- The caller's side ---- */

static enum tide_err send_to_all(const struct tide_push_sink *sink, struct tide_slice tenant,
                                 const uint64_t *fingerprints, size_t count)
{
    struct command command = {
        .tenant = tenant, .clock_ms = tide_clock_wall_ms(), .kind = COMMAND_FORGET};
    struct tide_tenant_routing routing = {.count = 0};
    struct tide_push_group group;
    struct tide_buf sorted = {0};
    enum tide_err err = tide_tenant_routing_init(sink->routing(sink->context), tenant, &routing);

    for (size_t i = 0; i < count; i++)
        tide_buf_u64(&sorted, fingerprints[i]);
    command.fingerprints = tide_buf_view(&sorted);
    if (err == TIDE_OK && (err = tide_buf_ok(&sorted)) == TIDE_OK) {
        tide_push_group_begin(&group, sink);
        for (uint32_t i = 0; i < routing.count; i++) {
            struct tide_buf push = {0};

            tide__span_command_write(&command, &push);
            tide_push_group_send(&group, routing.shards[i].shard, &push, NULL, NULL);
        }
        err = tide_push_group_wait(&group);
    }
    tide_buf_deinit(&sorted);
    tide_tenant_routing_deinit(&routing);
    return err == TIDE_ERR_STALE_ROUTING ? TIDE_ERR_UNAVAILABLE : err;
}

enum tide_err tide_span_metrics_forget(const struct tide_push_sink *sink, struct tide_slice tenant,
                                       const uint64_t *fingerprints, size_t count)
{
    enum tide_err err = TIDE_OK;

    /* The second round drops what was on its way to the aggregating shard during the first. */
    for (int round = 0; err == TIDE_OK && count > 0 && round < 2; round++) {
        for (size_t i = 0; err == TIDE_OK && i < count; i += FINGERPRINTS_MAX)
            err = send_to_all(sink, tenant, fingerprints + i,
                              count - i < FINGERPRINTS_MAX ? count - i : FINGERPRINTS_MAX);
        tide_clock_sleep_ms(IN_FLIGHT_MS);
    }
    return err;
}
