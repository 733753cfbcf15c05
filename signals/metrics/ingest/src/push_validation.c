/* Validates pushes before the leader proposes them. Every replica must be able
 * to apply what is committed, now and at each start. So the leader decodes the push, and limits
 * what else could stop a replica or a flush. */
#include "ingest_private.h"
#include "legacy/pushes/rule_range_private.h"

uint32_t tide__metadata_key(const struct ingest *ingest, struct tide_slice tenant,
                            struct tide_slice metric)
{
    const struct tide_label name = {TIDE_SLICE(TIDE_LABEL_METRIC), metric};

    return tide_identity_key(
        tide_labels_identity(tenant, (struct tide_labels){&name, 1}, ingest->identity_seed));
}

struct tide_key_range tide__push_keys(const struct ingest *ingest, const struct tide_push *push)
{
    struct tide_key_range keys = TIDE_KEYS_NONE;

    for (uint32_t i = 0; i < push->series_count; i++)
        keys = tide_keys_extend(keys, tide_identity_key(push->series[i].identity));
    for (uint32_t i = 0; i < push->metadata_count; i++)
        keys = tide_keys_extend(keys,
                                tide__metadata_key(ingest, push->tenant, push->metadata[i].metric));
    return keys;
}

static enum tide_err broken(struct tide_diag *diag, const char *what)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the push %s", what);
}

static enum tide_err check_ha_replicas(const struct tide_push *push, struct tide_diag *diag)
{
    for (uint32_t i = 0; i < push->ha_replica_count; i++) {
        if (!tide_push_text_is_valid(push->ha_replicas[i].cluster) ||
            !tide_push_text_is_valid(push->ha_replicas[i].replica))
            return broken(diag, "has an invalid HA cluster or replica name");
    }
    return TIDE_OK;
}

/* A series with a wrong identity would not be found, or replace another one. */
static enum tide_err check_series(const struct ingest *ingest, const struct tide_push *push,
                                  struct tide_diag *diag)
{
    for (uint32_t i = 0; i < push->series_count; i++) {
        const struct tide_push_series *series = &push->series[i];

        if (!tide_push_labels_are_valid(series->labels))
            return broken(diag, "has invalid labels");
        if (!tide_hash128_eq(series->identity, tide_labels_identity(push->tenant, series->labels,
                                                                    ingest->identity_seed)))
            return broken(diag, "has a series whose identity does not match its labels");
    }
    return TIDE_OK;
}

static void add_times(const int64_t *times_ms, size_t count, struct tide_push_summary *summary)
{
    int64_t min_ms = summary->min_ms, max_ms = summary->max_ms;

    for (size_t i = 0; i < count; i++) {
        min_ms = times_ms[i] < min_ms ? times_ms[i] : min_ms;
        max_ms = times_ms[i] > max_ms ? times_ms[i] : max_ms;
    }
    summary->min_ms = min_ms;
    summary->max_ms = max_ms;
}

enum tide_err tide__push_check(void *context, struct tide_slice bytes,
                               struct tide_push_summary *out, struct tide_diag *diag)
{
    struct tide_arena *arena;
    struct tide_push push;
    enum tide_err err;

    arena = tide_arena_new(TIDE__APPLY_BYTES_MAX);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_push_decode(bytes, arena, &push);
    if (err == TIDE_ERR_NEWER)
        err = tide_diag_err(diag, err, "the push has kind %u, this program reads up to %u",
                            bytes.ptr[0], tide_push_kind_last());
    else if (err == TIDE_ERR_CORRUPT)
        err = broken(diag, "cannot be decoded");
    if (err == TIDE_OK) {
        *out = (struct tide_push_summary){.tenant = push.tenant,
                                          .keys = tide__push_keys(context, &push),
                                          .min_ms = INT64_MAX,
                                          .max_ms = INT64_MIN,
                                          .clock_ms = push.now_ms};
        add_times(push.times_ms, push.sample_count, out);
        add_times(push.histogram_times_ms, push.histogram_count, out);
        err = check_series(context, &push, diag);
    }
    if (err == TIDE_OK)
        err = check_ha_replicas(&push, diag);
    if (err == TIDE_OK)
        err = tide__rule_range_validate(&push, diag);
    tide_arena_free(arena);
    return err;
}
