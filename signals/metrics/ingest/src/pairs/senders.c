/* Says which HA replica has sent which items of a push, and takes some of the items. */
#include "ha_private.h"

/* ---- Who sent what ---- */

static uint32_t first_of(const struct tide_push_ha_replica *s, enum tide__ha_part part)
{
    return part == TIDE__HA_SAMPLES      ? s->first_sample
           : part == TIDE__HA_HISTOGRAMS ? s->first_histogram
                                         : s->first_exemplar;
}

uint32_t tide__ha_replica_id(const struct tide_push_ha_replica *s)
{
    const uint32_t hash = (uint32_t)tide_hash64(s->replica, tide_hash64(s->cluster, 0));

    if (s->replica.len == 0)
        return 0;
    return hash == 0 ? 1 : hash;
}

uint32_t tide__ha_replica_of(struct tide__ha_walk *w, uint32_t i)
{
    const struct tide_push *push = w->push;

    while (w->next < push->ha_replica_count && first_of(&push->ha_replicas[w->next], w->part) <= i)
        w->replica = tide__ha_replica_id(&push->ha_replicas[w->next++]);
    return w->replica;
}

/* ---- A part of a push ---- */

struct gathering {
    struct tide_arena *arena;
    const uint32_t *places;
    uint32_t count;
    bool failed; /* There was no memory. */
};

/* Returns the chosen items of a column, which may be NULL. */
static const void *gather(struct gathering *g, const void *column, size_t item_bytes)
{
    uint8_t *out = column == NULL ? NULL : tide_arena_alloc(g->arena, g->count * item_bytes);

    g->failed = g->failed || (out == NULL && column != NULL);
    for (size_t i = 0; out != NULL && i < g->count; i++)
        memcpy(out + i * item_bytes, (const uint8_t *)column + g->places[i] * item_bytes,
               item_bytes);
    return out;
}

enum tide_err tide__ha_subset(const struct tide__ha_push *m, uint32_t *places,
                              const uint32_t counts[TIDE__HA_PARTS], struct tide__ha_subset *out)
{
    struct gathering gathering = {.arena = m->arena, .places = places}, *g = &gathering;
    struct tide_push *push = &out->push;

    *out = (struct tide__ha_subset){.push = *m->push, .places = places};
    push->sample_count = g->count = counts[TIDE__HA_SAMPLES];
    out->refs = gather(g, m->refs, sizeof(*m->refs));
    push->times_ms = gather(g, push->times_ms, sizeof(*push->times_ms));
    push->bits = gather(g, push->bits, sizeof(*push->bits));
    push->starts_ms = gather(g, push->starts_ms, sizeof(*push->starts_ms));
    g->places += g->count;
    push->histogram_count = g->count = counts[TIDE__HA_HISTOGRAMS];
    out->histogram_refs = gather(g, m->histogram_refs, sizeof(*m->histogram_refs));
    push->histogram_times_ms =
        gather(g, push->histogram_times_ms, sizeof(*push->histogram_times_ms));
    push->histograms = gather(g, push->histograms, sizeof(*push->histograms));
    push->histogram_starts_ms =
        gather(g, push->histogram_starts_ms, sizeof(*push->histogram_starts_ms));
    g->places += g->count;
    push->exemplar_count = g->count = counts[TIDE__HA_EXEMPLARS];
    push->exemplars = gather(g, push->exemplars, sizeof(*push->exemplars));
    for (uint32_t i = 0; i < counts[TIDE__HA_HISTOGRAMS]; i++)
        places[counts[TIDE__HA_SAMPLES] + i] += m->push->sample_count;
    return g->failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
