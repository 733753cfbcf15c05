/* Under high memory pressure, the room that is left for new series is shared by a dynamic threshold
 * (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998):
 * an origin gets a new series only if it has grown by less than is left. So a flood takes half of
 * the room and stops, a second one takes a quarter, and whoever grows little always fits. Nobody
 * has to be ranked, and nothing is counted while memory is plentiful.
 *
 * A flood can also consist of ever new origins. So a series has two more accounts, for its metric
 * and for its tenant, which may grow by a multiple of what is left.
 *
 * An account that is refused has a shortage:
 *
 *   from      to        when
 *   NONE      BEGUN     it is refused
 *   BEGUN     EVICTING  it is refused 2 s later
 *   EVICTING  LASTING   it is refused although the eviction has settled, or after a minute
 *   any       NONE      it has not been refused for a minute, or if it was LASTING, for
 *                       150 s of the slowest sender
 *
 * The step to EVICTING frees the series that have ended. If that has left some which waited for an
 * HA replica, it is repeated once, because the replica has gone on since. The step to LASTING asks
 * for another eviction, which takes back what the account has got from series that had not ended
 * after all.
 *
 * Beside a flood, the timers of other shortages restart whenever there is room for them. */
#include "series_shares_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"

#include <string.h>

/* A shorter shortage is not worth an eviction. */
#define BEGUN_MS 2000
/* A backfill leaves one part in this many of the reserve to live series. */
#define BACKFILL_RESERVE_PART 4u
/* A flood is known by growth of at least one part in this many of the reserve. An account with less
 * lacks room for another reason, which may pass. */
#define FLOOD_RESERVE_PART 4u
/* What outlasts an eviction counts so many times, so that it takes only that part of the reserve.
 */
#define EVICTED_BYTES_FACTOR 4u
#define ACCOUNTS_MAX 3u

/* By how many times the room that is left an account of each scope may grow. */
static const uint64_t scope_factors[] = {
    [SCOPE_ORIGIN] = 1, [SCOPE_METRIC] = 2, [SCOPE_TENANT] = 4, [SCOPE_DERIVED] = 1};

struct account {
    enum account_scope scope;
    uint64_t hash;
};

/* ---- Growth ---- */

static uint64_t *counter_of(struct series_shares *shares, uint64_t account, size_t row)
{
    return &shares->grown_bytes[row][(account >> (32 * row)) % SKETCH_COLUMNS];
}

static uint64_t growth_of(struct series_shares *shares, uint64_t account)
{
    uint64_t bytes = UINT64_MAX;

    for (size_t row = 0; row < SKETCH_ROWS; row++)
        bytes = tide_min_u64(bytes, *counter_of(shares, account, row));
    return bytes;
}

static void raise_growth(struct series_shares *shares, uint64_t account, uint64_t bytes)
{
    for (size_t row = 0; row < SKETCH_ROWS; row++) {
        uint64_t *counter = counter_of(shares, account, row);

        *counter = tide_max_u64(*counter, bytes);
    }
}

/* Halves all growth several times. The accounts with a shortage from kept_from on keep theirs,
 * since a flood would otherwise take half of the room again and again. */
static void forget_growth(struct series_shares *shares, int64_t halvings,
                          enum shortage_state kept_from)
{
    for (size_t row = 0; row < SKETCH_ROWS; row++)
        for (size_t column = 0; column < SKETCH_COLUMNS; column++) {
            uint64_t *counter = &shares->grown_bytes[row][column];

            *counter = halvings < 64 ? *counter >> halvings : 0;
        }
    for (size_t i = 1; i < SHORTAGES_MAX; i++)
        if (shares->shortages[i].state >= kept_from)
            raise_growth(shares, shares->shortages[i].account, shares->shortages[i].grown_bytes);
}

bool tide__shortage_is_current(const struct shortage *shortage, int64_t now_ms)
{
    /* A lasting shortage must outlast the pause between two scrapes of its flood. */
    const int64_t quiet_ms =
        shortage->state == SHORTAGE_LASTING ? TIDE__ACTIVE_MS : TIDE__SHORTAGE_MS;

    return shortage->state != SHORTAGE_NONE && now_ms - shortage->last_ms < quiet_ms;
}

static bool is_flood(uint64_t grown_bytes, const struct shares_facts *facts)
{
    return grown_bytes >= facts->memory.series_reserve_bytes / FLOOD_RESERVE_PART;
}

/* Returns the room that the account of a shortage needs to get a series. */
static uint64_t needed_room(const struct shortage *shortage)
{
    return shortage->scope == SCOPE_NODE ? 0
                                         : shortage->grown_bytes / scope_factors[shortage->scope];
}

/* The requests of a flood fill the memory again and again, also where no reservation shows it. And
 * its growth counts for its metric and its tenant, too. So the shortages of those, and of all who
 * have hardly grown, restart whenever there is room for them. */
static void restart_shortages_beside_floods(struct series_shares *shares,
                                            const struct shares_facts *facts)
{
    enum account_scope narrowest = SCOPE_NODE;

    for (size_t i = 1; i < SHORTAGES_MAX; i++) {
        const struct shortage *shortage = &shares->shortages[i];

        if (shortage->state != SHORTAGE_NONE && shortage->scope < narrowest &&
            is_flood(needed_room(shortage), facts))
            narrowest = shortage->scope;
    }
    for (size_t i = 0; narrowest != SCOPE_NODE && i < SHORTAGES_MAX; i++) {
        struct shortage *shortage = &shares->shortages[i];
        const uint64_t needed = needed_room(shortage);

        if (shortage->state != SHORTAGE_LASTING &&
            (shortage->scope > narrowest || !is_flood(needed, facts)) &&
            needed < facts->memory.series_room_after_work_bytes)
            shortage->first_ms = facts->now_ms;
    }
}

/* An overflow lasts until the evicted series have come back. Those of the origin that were refused
 * may be older than its flood, and count as new from then on. So its growth begins again. */
static void update_overflow(struct series_shares *shares, const struct shares_facts *facts,
                            struct shortage *shortage)
{
    if (facts->memory.series_room_after_work_bytes == 0 && is_flood(shortage->grown_bytes, facts))
        shortage->overflowed_ms = facts->now_ms;
    if (shortage->overflowed_ms == 0 || facts->awaits_evicted ||
        facts->now_ms - shortage->overflowed_ms < TIDE__ACTIVE_MS)
        return;
    if (facts->eviction.ended_ms > shortage->overflowed_ms) {
        shortage->grown_bytes = 0;
        forget_growth(shares, INT64_MAX, SHORTAGE_BEGUN);
    }
    shortage->overflowed_ms = 0;
}

void tide__shares_update(struct series_shares *shares, const struct shares_facts *facts)
{
    const int64_t periods = (facts->now_ms - shares->aged_ms) / TIDE__ACTIVE_MS;

    for (size_t i = 0; i < SHORTAGES_MAX; i++) {
        struct shortage *shortage = &shares->shortages[i];
        /* A flood has not ended just because its sender is held up. */
        const int64_t behind_ms = shortage->state == SHORTAGE_LASTING ? facts->behind_ms : 0;

        if (!tide__shortage_is_current(shortage, facts->now_ms - behind_ms))
            shortage->state = SHORTAGE_NONE;
        else if (shortage->scope == SCOPE_ORIGIN)
            update_overflow(shares, facts, shortage);
    }
    restart_shortages_beside_floods(shares, facts);
    /* The series that an account has replaced in a rollout are gone now, so it has not grown. */
    if (facts->eviction.ended_ms != shares->evicted_ms)
        forget_growth(shares, INT64_MAX, SHORTAGE_LASTING);
    if (periods > 0) {
        forget_growth(shares, periods, SHORTAGE_BEGUN);
        shares->aged_ms = facts->now_ms;
    }
    shares->evicted_ms = facts->eviction.ended_ms;
}

/* ---- Shortages ---- */

static struct shortage *find_shortage(struct series_shares *shares, uint64_t account)
{
    for (size_t i = 1; i < SHORTAGES_MAX; i++)
        if (shares->shortages[i].state != SHORTAGE_NONE && shares->shortages[i].account == account)
            return &shares->shortages[i];
    return NULL;
}

static struct shortage_name name_of(struct tide_slice text)
{
    const struct tide_slice cut = tide_slice_cut_utf8(text, SHORTAGE_NAME_BYTES_MAX);
    struct shortage_name name = {.len = cut.len};

    if (cut.len > 0)
        memcpy(name.bytes, cut.ptr, cut.len);
    return name;
}

static struct shortage *node_shortage(struct series_shares *shares, int64_t now_ms)
{
    struct shortage *shortage = &shares->shortages[0];

    if (shortage->state == SHORTAGE_NONE)
        *shortage =
            (struct shortage){.state = SHORTAGE_BEGUN, .scope = SCOPE_NODE, .first_ms = now_ms};
    return shortage;
}

/* Begins the shortage of an account that has none. */
static struct shortage *begin_shortage(struct series_shares *shares, int64_t now_ms,
                                       struct account account, struct tide_slice tenant,
                                       const struct tide_series_candidate *series)
{
    for (size_t i = 1; i < SHORTAGES_MAX; i++) {
        struct shortage *shortage = &shares->shortages[i];

        if (shortage->state != SHORTAGE_NONE)
            continue;
        *shortage = (struct shortage){.state = SHORTAGE_BEGUN,
                                      .scope = account.scope,
                                      .account = account.hash,
                                      .first_ms = now_ms,
                                      .tenant = name_of(tenant),
                                      .origin_label = name_of(series->origin.name),
                                      .origin = name_of(series->origin.value),
                                      .metric = name_of(series->metric)};
        return shortage;
    }
    return node_shortage(shares, now_ms);
}

/* Returns whether the account of a shortage is refused although an eviction was made for it. All
 * series that this has taken, and that are in memory now, have been written since. */
static bool has_evicted_in_vain(const struct shortage *shortage, const struct shares_facts *facts)
{
    return facts->eviction.ended_ms > tide_max_i64(shortage->first_ms, shortage->repeated_ms) &&
           facts->now_ms >= facts->eviction.settled_ms;
}

/* Returns whether further waiting cannot help the account of a shortage that is refused now. */
static bool is_lasting(const struct shortage *shortage, const struct shares_facts *facts)
{
    return facts->now_ms - shortage->first_ms >= TIDE__SHORTAGE_MS ||
           (is_flood(shortage->grown_bytes, facts) && has_evicted_in_vain(shortage, facts));
}

/* Notes a refusal, and returns its error. */
static enum tide_err refuse(struct series_shares *shares, const struct shares_facts *facts,
                            struct shortage *shortage, const struct shortage **cause)
{
    TIDE_ASSERT(shortage->state != SHORTAGE_NONE);
    *cause = shortage;
    shortage->last_ms = facts->now_ms;
    if (shortage->state == SHORTAGE_BEGUN && facts->now_ms - shortage->first_ms >= BEGUN_MS) {
        TIDE_CODE_PROBE("memory: a shortage asks for an eviction");
        shortage->state = SHORTAGE_EVICTING;
        shares->wants_eviction = true;
    } else if (shortage->state == SHORTAGE_EVICTING && shortage->repeated_ms == 0 &&
               facts->eviction.is_partial && has_evicted_in_vain(shortage, facts)) {
        shortage->repeated_ms = facts->now_ms;
        shares->wants_eviction = true;
    } else if (shortage->state == SHORTAGE_EVICTING && is_lasting(shortage, facts)) {
        TIDE_CODE_PROBE("memory: a shortage is lasting");
        shortage->state = SHORTAGE_LASTING;
        shares->wants_eviction |= shortage->scope != SCOPE_NODE && facts->awaits_evicted;
    }
    return shortage->state == SHORTAGE_LASTING ? TIDE_ERR_MEMORY_LIMIT : TIDE_ERR_MEMORY_SHORT;
}

/* ---- Decisions ---- */

/* Gets the accounts of a new or derived series, the narrowest first. Returns their number. */
static size_t accounts_of(struct tide_slice tenant, const struct tide_series_candidate *series,
                          struct account out[ACCOUNTS_MAX])
{
    const uint64_t seed = tide_hash_keyed(tenant);

    /* Each alert is a new series, and alerts matter most during a flood. So derived series do not
     * count for the job whose labels they have. */
    if (series->kind == TIDE_CANDIDATE_DERIVED) {
        out[0] = (struct account){SCOPE_DERIVED, tide_hash64(series->metric, seed + SCOPE_DERIVED)};
        return 1;
    }
    out[0] = (struct account){
        SCOPE_ORIGIN, tide_hash64(series->origin.value, tide_hash64(series->origin.name, seed))};
    out[1] = (struct account){SCOPE_METRIC, tide_hash64(series->metric, seed + SCOPE_METRIC)};
    out[2] = (struct account){SCOPE_TENANT, seed};
    return ACCOUNTS_MAX;
}

/* Decides about a series by its accounts. It has `room` now, and room_after_work when the running
 * work has ended. If it lacks only the former, its sender waits for that work, which is no
 * shortage. A flood does not wait so, because its own requests are work, and never end. */
static enum tide_err share_room(struct series_shares *shares, const struct shares_facts *facts,
                                struct tide_slice tenant,
                                const struct tide_series_candidate *series, uint64_t room,
                                uint64_t room_after_work, const struct shortage **cause)
{
    /* Below a high pressure only evicted series are awaited. Their memory is lent to new ones. */
    const uint64_t bytes = facts->memory.pressure >= TIDE_PRESSURE_HIGH
                               ? series->bytes
                               : (uint64_t)series->evicted_bytes * EVICTED_BYTES_FACTOR;
    struct account accounts[ACCOUNTS_MAX] = {{0}};
    const size_t count = accounts_of(tenant, series, accounts);

    for (size_t i = 0; i < count; i++) {
        struct shortage *shortage = find_shortage(shares, accounts[i].hash);
        const bool has_lasted = shortage != NULL && shortage->state == SHORTAGE_LASTING;
        const uint64_t grown = growth_of(shares, accounts[i].hash);
        const uint64_t needed = grown / scope_factors[accounts[i].scope];
        /* An eviction resets the growth, but a shortage remembers it. */
        const uint64_t peak = shortage == NULL ? grown : tide_max_u64(grown, shortage->grown_bytes);
        const bool is_small = !is_flood(peak / scope_factors[accounts[i].scope], facts);

        if (has_lasted && facts->awaits_evicted)
            return refuse(shares, facts, shortage, cause);
        if (needed < room)
            continue;
        if (shortage == NULL && is_small && room_after_work == 0)
            return refuse(shares, facts, node_shortage(shares, facts->now_ms), cause);
        if (!has_lasted && is_small && needed < room_after_work)
            return TIDE_ERR_MEMORY_SHORT;
        if (shortage == NULL)
            shortage = begin_shortage(shares, facts->now_ms, accounts[i], tenant, series);
        if (shortage->scope != SCOPE_NODE)
            shortage->grown_bytes = tide_max_u64(shortage->grown_bytes, grown);
        if (shortage->scope == SCOPE_ORIGIN && is_flood(growth_of(shares, accounts[1].hash), facts))
            shortage->flood_metric = accounts[1].hash;
        return refuse(shares, facts, shortage, cause);
    }
    for (size_t i = 0; i < count; i++)
        raise_growth(shares, accounts[i].hash,
                     growth_of(shares, accounts[i].hash) + bytes * facts->replicas_per_leader);
    return TIDE_OK;
}

/* Decides about a series that comes back after an eviction. Series grow after their admission, for
 * example when the other replica of an HA pair arrives. So those of a flood may not fit any more,
 * and would cause one eviction after the other. Then they get nothing of the reserve. The other
 * metrics of its origin keep their place. */
static enum tide_err readmit(struct series_shares *shares, const struct shares_facts *facts,
                             struct tide_slice tenant, const struct tide_series_candidate *series,
                             const struct shortage **cause)
{
    struct account accounts[ACCOUNTS_MAX] = {{0}};
    struct shortage *shortage = NULL;

    if (facts->memory.pressure >= TIDE_PRESSURE_HIGH && accounts_of(tenant, series, accounts) > 0)
        shortage = find_shortage(shares, accounts[0].hash);
    if (shortage != NULL && shortage->state == SHORTAGE_LASTING && shortage->overflowed_ms != 0 &&
        shortage->flood_metric == accounts[1].hash)
        return refuse(shares, facts, shortage, cause);
    if (facts->memory.series_room_after_work_bytes == 0)
        return refuse(shares, facts, node_shortage(shares, facts->now_ms), cause);
    return TIDE_OK;
}

enum tide_err tide__shares_admit(struct series_shares *shares, const struct shares_facts *facts,
                                 struct tide_slice tenant,
                                 const struct tide_series_candidate *series,
                                 const struct shortage **cause)
{
    const struct tide_memory_decision *memory = &facts->memory;

    TIDE_ASSERT(facts->replicas_per_leader >= 1);
    if (memory->pressure < TIDE_PRESSURE_HIGH && !facts->awaits_evicted)
        return TIDE_OK;
    switch (series->kind) {
    case TIDE_CANDIDATE_EXISTING:
        break;
    case TIDE_CANDIDATE_BACKFILL: /* Its sender is in no hurry, and each flush makes room for it. */
        if (memory->series_room_bytes <= memory->series_reserve_bytes / BACKFILL_RESERVE_PART)
            return TIDE_ERR_MEMORY_SHORT;
        break;
    case TIDE_CANDIDATE_EVICTED:
        return readmit(shares, facts, tenant, series, cause);
    case TIDE_CANDIDATE_EVICTED_DERIVED:
        if (memory->write_room_bytes == 0)
            return TIDE_ERR_MEMORY_SHORT;
        break;
    case TIDE_CANDIDATE_NEW:
        return share_room(shares, facts, tenant, series, memory->series_room_bytes,
                          memory->series_room_after_work_bytes, cause);
    case TIDE_CANDIDATE_DERIVED:
        return share_room(
            shares, facts, tenant, series, memory->write_room_bytes,
            tide_max_u64(memory->write_room_bytes, memory->series_room_after_work_bytes), cause);
    }
    return TIDE_OK;
}
