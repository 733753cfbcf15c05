/* The reserve for live series is shared by a dynamic threshold (Choudhury and Hahne, "Dynamic queue
 * length thresholds for shared-memory packet switches", 1998): a set gets a new series only if it
 * has grown by less than a multiple of what is left. So a flood takes a third of the reserve and
 * stops, a second one a third of the rest, and whoever grows little always fits. Nobody has to be
 * ranked. */
#include "series_room_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"

/* The live series of senders may take so much. It is below the critical pressure, so that a series
 * which fits finds room after a flush, although the census is an estimate. */
#define CEILING_PERCENT (TIDE_MEMORY_CRITICAL_PERCENT - 1)
/* Within the reserve, new series wait while those that no census has seen take one part in this
 * many of it. By so much a set can exceed its share. */
#define UNSEEN_RESERVE_PART 16u
/* A set is a flood if it has grown by its multiple of one part in this many of the reserve. */
#define FLOOD_RESERVE_PART 4u
/* A backfill leaves one part in this many of the reserve to live series. */
#define BACKFILL_RESERVE_PART 4u
/* A set that has grown by less than one part in this many of the reserve is not blamed. */
#define BLAMED_RESERVE_PART 16u
/* While a node has few series, they say little about the size of further ones. So the capacity also
 * counts this many typical ones. */
#define TYPICAL_SERIES 10000u
#define TYPICAL_SERIES_BYTES 200u

/* By how many times the room that is left each set may grow. The wider ones contain the narrower,
 * and leave room for the neighbours of those. */
static const double multiples[SCOPE_NODE] = {[SCOPE_ORIGIN_METRIC] = 0.5,
                                             [SCOPE_TARGET] = 0.5,
                                             [SCOPE_ORIGIN] = 2,
                                             [SCOPE_METRIC] = 2,
                                             [SCOPE_TENANT] = 8};

/* The hashes of the sets of one series. */
struct sets {
    uint64_t of[SCOPE_NODE];
};

/* ---- Sets ---- */

static struct sets sets_of(struct tide_slice tenant, const struct tide_series_profile *series)
{
    const uint64_t seed = tide_hash_keyed(tenant);
    const uint64_t origin = tide_hash64(
        series->namespace, tide_hash64(series->origin.value, seed + series->origin.name.len));

    return (struct sets){{[SCOPE_ORIGIN_METRIC] = tide_hash64(series->metric, origin),
                          [SCOPE_TARGET] = tide_hash64(series->target, ~origin),
                          [SCOPE_ORIGIN] = origin,
                          [SCOPE_METRIC] = tide_hash64(series->metric, ~seed),
                          [SCOPE_TENANT] = seed}};
}

/* Series without an instance are not one target, because they may be a whole job. */
static bool has_set(const struct tide_series_profile *series, enum set_scope scope)
{
    return scope != SCOPE_TARGET || series->target.len > 0;
}

static size_t column_of(uint64_t set, size_t row)
{
    return (set >> (64 / SKETCH_ROWS * row)) % SKETCH_COLUMNS;
}

void tide__set_sizes_add(struct set_sizes *sizes, struct tide_slice tenant,
                         const struct tide_series_profile *series, uint64_t bytes)
{
    const struct sets sets = sets_of(tenant, series);

    for (enum set_scope scope = 0; scope < SCOPE_NODE; scope++)
        for (size_t row = 0; has_set(series, scope) && row < SKETCH_ROWS; row++)
            sizes->bytes[row][column_of(sets.of[scope], row)] += bytes;
}

static uint64_t growth_of(const struct series_room *room, uint64_t set)
{
    uint64_t bytes = UINT64_MAX;

    for (size_t row = 0; row < SKETCH_ROWS; row++) {
        const size_t column = column_of(set, row);

        bytes = tide_min_u64(bytes, tide_excess_u64(room->sizes.bytes[row][column],
                                                    room->sizes_before.bytes[row][column]));
    }
    return bytes;
}

/* ---- The room ---- */

/* Returns how much live series may take until the live memory is at a percentage. */
static uint64_t bytes_until(const struct census *census, uint64_t write_limit_bytes,
                            uint32_t percent)
{
    return tide_excess_u64(write_limit_bytes * percent / 100, census->overhead_bytes);
}

uint64_t tide__series_capacity(const struct census *census, uint64_t write_limit_bytes)
{
    const uint64_t series_bytes =
        (census->live_bytes + (uint64_t)TYPICAL_SERIES * TYPICAL_SERIES_BYTES) /
        (census->live_series + TYPICAL_SERIES);

    return bytes_until(census, write_limit_bytes, TIDE_MEMORY_HIGH_PERCENT) / 2 /
           tide_max_u64(series_bytes, 1);
}

void tide__room_update(struct series_room *room, const struct room_facts *facts,
                       const struct census *census, const struct set_sizes *sizes)
{
    room->census = *census;
    room->sizes = *sizes;
    if (facts->awaits_evicted ||
        census->live_bytes + census->rise_bytes >=
            bytes_until(census, facts->memory.write_limit_bytes, TIDE_MEMORY_HIGH_PERCENT))
        return;
    room->sizes_before = *sizes;
    room->live_bytes_before = census->live_bytes;
}

/* Returns whether a set has grown by its multiple of the room that is left below a percentage. */
static bool is_used_up(const struct series_room *room, const struct room_facts *facts, uint64_t set,
                       double multiple, uint32_t ceiling_percent)
{
    const struct census *census = &room->census;
    const uint64_t limit = facts->memory.write_limit_bytes, before = room->live_bytes_before;
    const uint64_t reserve_from = bytes_until(census, limit, TIDE_MEMORY_HIGH_PERCENT);
    uint64_t growth = growth_of(room, set);
    const uint64_t live =
        tide_max_u64(census->live_bytes, facts->awaits_evicted ? before + growth : 0);
    const bool is_flood = (double)growth >= multiple * (double)facts->memory.series_reserve_bytes /
                                                FLOOD_RESERVE_PART;
    /* A flood is what raises the overhead. If it waited to see that last, so would its sender. */
    const uint64_t rise = is_flood ? census->rise_bytes : 0;
    /* The requests of a flood never pause, and so look like overhead. They must not refuse others.
     */
    const uint64_t left =
        tide_max_u64(tide_excess_u64(bytes_until(census, limit, ceiling_percent), live + rise),
                     is_flood ? 0 : facts->memory.series_room_after_work_bytes);

    if (live < reserve_from)
        return false;
    /* Growth below the reserve is free. If no census has seen where that ends, each set has had the
     * same part of its growth there. */
    if (before + rise < reserve_from) {
        TIDE_ASSERT(live > before);
        growth = (uint64_t)((double)growth * (double)(live + rise - reserve_from) /
                            (double)(live - before));
    }
    return (double)growth >= multiple * (double)left;
}

/* Returns whether so many series are on their way that only a census can tell who may have more. */
static bool awaits_census(struct series_room *room, const struct room_facts *facts)
{
    const struct census *census = &room->census;
    const int64_t period = facts->now_ms / CENSUS_PERIOD_MS;
    uint64_t unseen;

    if (period != room->admitted_period) {
        room->admitted_before_bytes =
            period == room->admitted_period + 1 ? room->admitted_bytes : 0;
        room->admitted_bytes = 0;
        room->admitted_period = period;
    }
    unseen = tide_excess_u64(room->admitted_bytes + room->admitted_before_bytes,
                             facts->memory.series_reserve_bytes / UNSEEN_RESERVE_PART);
    return unseen > 0 &&
           census->live_bytes + census->rise_bytes + unseen >=
               bytes_until(census, facts->memory.write_limit_bytes, TIDE_MEMORY_HIGH_PERCENT);
}

/* ---- Refusals ---- */

/* Returns the current refusal of a set; or else a free place; or else that of the node. */
static struct refusal *place_of(struct series_room *room, uint64_t set, int64_t now_ms)
{
    struct refusal *place = &room->refusals[0];

    for (size_t i = 1; i < NAMED_SETS_MAX; i++) {
        if (!tide__refusal_is_current(&room->refusals[i], now_ms))
            place = &room->refusals[i];
        else if (room->refusals[i].set == set)
            return &room->refusals[i];
    }
    return place;
}

static struct refusal *note_refusal(struct series_room *room, const struct room_facts *facts,
                                    enum set_scope scope, uint64_t set)
{
    const bool is_blamed =
        growth_of(room, set) >= facts->memory.series_reserve_bytes / BLAMED_RESERVE_PART;
    struct refusal *refusal = is_blamed ? place_of(room, set, facts->now_ms) : &room->refusals[0];

    TIDE_CODE_PROBE("memory: a new series is refused for good");
    if (!tide__refusal_is_current(refusal, facts->now_ms))
        *refusal = (struct refusal){.scope = refusal == &room->refusals[0] ? SCOPE_NODE : scope,
                                    .set = set,
                                    .first_ms = facts->now_ms};
    refusal->last_ms = facts->now_ms;
    return refusal;
}

/* ---- Decisions ---- */

/* Finds the narrowest set of a series that has used up its share. Returns SCOPE_NODE if none has.
 */
static enum set_scope find_full_set(const struct series_room *room, const struct room_facts *facts,
                                    const struct tide_series_candidate *series,
                                    const struct sets *sets)
{
    /* Each alert is a new series, and alerts matter most during a flood. So derived series do not
     * pay for the job whose labels they have. */
    if (series->kind == TIDE_CANDIDATE_DERIVED)
        return is_used_up(room, facts, sets->of[SCOPE_METRIC], 1, 100) ? SCOPE_METRIC : SCOPE_NODE;
    for (enum set_scope scope = 0; scope < SCOPE_NODE; scope++)
        if (has_set(&series->profile, scope) &&
            is_used_up(room, facts, sets->of[scope], multiples[scope], CEILING_PERCENT))
            return scope;
    return SCOPE_NODE;
}

/* Returns the current refusal of a set of a series, or NULL. */
static struct refusal *find_refused_set(struct series_room *room, struct sets sets, int64_t now_ms)
{
    for (size_t i = 1; i < NAMED_SETS_MAX; i++) {
        struct refusal *refusal = &room->refusals[i];

        if (tide__refusal_is_current(refusal, now_ms) && refusal->set == sets.of[refusal->scope])
            return refusal;
    }
    return NULL;
}

/* Its sender is in no hurry, and each flush makes room for it. But it does not wait for a flush
 * that is not due, because the live series may leave no more room. */
static enum tide_err admit_backfill(const struct series_room *room, const struct room_facts *facts)
{
    const uint64_t left = facts->memory.series_room_bytes;

    return left > facts->memory.series_reserve_bytes / BACKFILL_RESERVE_PART ||
                   left > room->census.ended_bytes
               ? TIDE_OK
               : TIDE_ERR_MEMORY_SHORT;
}

static enum tide_err admit_live(struct series_room *room, const struct room_facts *facts,
                                struct tide_slice tenant,
                                const struct tide_series_candidate *series, struct refusal **cause)
{
    const struct sets sets = sets_of(tenant, &series->profile);
    const enum set_scope full = find_full_set(room, facts, series, &sets);
    const bool is_derived = series->kind == TIDE_CANDIDATE_DERIVED;

    if (full != SCOPE_NODE) {
        *cause = note_refusal(room, facts, full, sets.of[full]);
        return TIDE_ERR_MEMORY_LIMIT;
    }
    if (awaits_census(room, facts) && !is_derived) {
        /* Censuses vary. If a known flood waited each time, its sender would fall behind. */
        *cause = find_refused_set(room, sets, facts->now_ms);
        return *cause != NULL ? TIDE_ERR_MEMORY_LIMIT : TIDE_ERR_MEMORY_SHORT;
    }
    if ((is_derived ? facts->memory.write_room_bytes : facts->memory.series_room_bytes) == 0)
        return TIDE_ERR_MEMORY_SHORT;
    room->admitted_bytes +=
        series->profile.bytes * tide_max_u64(room->census.replicas_per_leader, 1);
    return TIDE_OK;
}

enum tide_err tide__room_admit(struct series_room *room, const struct room_facts *facts,
                               struct tide_slice tenant, const struct tide_series_candidate *series,
                               struct refusal **cause)
{
    TIDE_ASSERT(facts->now_ms > 0 && facts->memory.write_limit_bytes > 0);
    *cause = NULL;
    switch (series->kind) {
    case TIDE_CANDIDATE_EXISTING:
        break;
    case TIDE_CANDIDATE_BACKFILL:
        return admit_backfill(room, facts);
    case TIDE_CANDIDATE_MARKER:
        /* A sender also ends the series that were refused. If those markers were stored, all of a
         * flood would pass through the heads after all. */
        *cause = find_refused_set(room, sets_of(tenant, &series->profile), facts->now_ms);
        if (*cause != NULL)
            return TIDE_ERR_MEMORY_LIMIT;
        return facts->memory.series_room_bytes == 0 ? TIDE_ERR_MEMORY_SHORT : TIDE_OK;
    case TIDE_CANDIDATE_NEW:
    case TIDE_CANDIDATE_DERIVED:
        return admit_live(room, facts, tenant, series, cause);
    }
    return TIDE_OK;
}
