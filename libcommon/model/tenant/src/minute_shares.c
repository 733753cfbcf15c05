/* A sender that catches up on a backlog sends as fast as one that floods, but must lose nothing.
 * They differ in their timestamps: the backlog has the usual amount for each minute, and the flood
 * has more than the limit allows. So demands are counted by the minute of their timestamps, not by
 * that of their arrival.
 *
 * A minute whose demands exceed the capacity has a share, which tide_fair_share_of() computes. An
 * owner that has stored so much is refused for the rest of the minute. While the minute is being
 * written, its demands are incomplete. But they only rise, and so the share only falls: an owner
 * that ends the minute within the share was never above it.
 *
 * With that alone, a flood would take the whole capacity at the start of each minute, before the
 * others have sent theirs. So an owner that was above the share of the minute before is held to
 * that one as well. */
#include "minute_shares_private.h"

#include "tide/base/assert.h"
#include "tide/base/fair_share.h"
#include "tide/base/mem.h"

/* Limits the owners in the minutes of all tenants, which take about 100 bytes each. */
#define ENTRIES_MAX 200000u
/* An owner is within its share until its first request is counted, so made-up owners would have no
 * limit. New ones therefore wait once a minute has stored so many times its capacity. */
#define STORED_CAPACITIES_MAX 2u
/* A minute is reported to other processes for this long after it was written. */
#define REPORT_MS 10000

struct owner {
    struct tide_map_node node; /* The key is the hash. */
    uint64_t hash;
    uint64_t stored;
    uint64_t here, elsewhere; /* Its demand in this process, and in all others. */
};

/* ---- Minutes and their owners ---- */

static bool is_recent(int64_t minute, int64_t now_minute)
{
    return minute >= now_minute - 1;
}

static void minute_clear(struct tide__minute_shares *shares, struct tide__minute *minute)
{
    TIDE_ASSERT(*shares->entry_count >= minute->owners.count);
    *shares->entry_count -= minute->owners.count;
    tide_map_clear(&minute->owners, tide_mem_free);
    *minute = (struct tide__minute){0};
}

void tide__minute_shares_deinit(struct tide__minute_shares *shares)
{
    for (size_t i = 0; i < TIDE__MINUTES_MAX; i++)
        minute_clear(shares, &shares->minutes[i]);
}

/* Returns NULL if nothing is known about the minute. */
static struct tide__minute *find_minute(struct tide__minute_shares *shares, int64_t minute)
{
    for (size_t i = 0; i < TIDE__MINUTES_MAX; i++)
        if (shares->minutes[i].owners.count > 0 && shares->minutes[i].minute == minute)
            return &shares->minutes[i];
    return NULL;
}

/* Returns a place for another minute. It may forget the one that was written least recently, but
 * none of the last three: an owner could otherwise displace them with scattered timestamps. */
static struct tide__minute *free_minute(struct tide__minute_shares *shares, int64_t now_minute)
{
    struct tide__minute *oldest = NULL;

    for (size_t i = 0; i < TIDE__MINUTES_MAX; i++) {
        struct tide__minute *minute = &shares->minutes[i];

        if (minute->owners.count == 0)
            return minute;
        if (minute->minute <= now_minute && is_recent(minute->minute + 1, now_minute))
            continue;
        if (oldest == NULL || minute->used_ms < oldest->used_ms)
            oldest = minute;
    }
    TIDE_ASSERT(oldest != NULL);
    minute_clear(shares, oldest);
    return oldest;
}

/* minute may be NULL. */
static struct owner *find_owner(const struct tide__minute *minute, uint64_t hash)
{
    return minute == NULL ? NULL : tide_map_get(&minute->owners, TIDE_MAP_KEY(hash));
}

/* minute may be NULL. */
static bool has_room(const struct tide__minute_shares *shares, const struct tide__minute *minute)
{
    return *shares->entry_count < ENTRIES_MAX &&
           (minute == NULL || minute->owners.count < TIDE_OWNERS_MAX);
}

/* Returns NULL if there is no room or no memory. */
static struct owner *find_or_add_owner(struct tide__minute_shares *shares,
                                       struct tide__minute *minute, uint64_t hash)
{
    struct owner *owner = find_owner(minute, hash);

    if (owner != NULL || !has_room(shares, minute))
        return owner;
    owner = tide_map_add(&minute->owners, TIDE_MAP_KEY(hash), sizeof(*owner));
    if (owner != NULL) {
        owner->hash = hash;
        ++*shares->entry_count;
    }
    return owner;
}

/* ---- Demands ---- */

void tide__minute_shares_add(struct tide__minute_shares *shares,
                             const struct tide_owner_demand *demand, int64_t now_minute,
                             int64_t now_ms)
{
    struct tide__minute *minute = find_minute(shares, demand->items.minute);
    struct owner *owner;

    if (minute == NULL) {
        minute = free_minute(shares, now_minute);
        minute->minute = demand->items.minute;
    }
    owner = find_or_add_owner(shares, minute, demand->items.owner);
    if (owner == NULL)
        return;
    /* One huge request of a flood must not make the other owners wait. */
    if (owner->stored < shares->capacity) {
        const uint64_t room = shares->capacity - owner->stored;

        minute->stored += demand->stored < room ? demand->stored : room;
    }
    owner->stored += demand->stored;
    owner->here += demand->stored + demand->refused;
    minute->demand += demand->stored + demand->refused;
    minute->share_capacity = 0;
    minute->used_ms = now_ms;
}

void tide__minute_shares_elsewhere(struct tide__minute_shares *shares,
                                   struct tide_owner_minute items, uint64_t amount)
{
    struct tide__minute *minute = find_minute(shares, items.minute);
    struct owner *owner = minute == NULL ? NULL : find_or_add_owner(shares, minute, items.owner);

    if (owner == NULL || amount <= owner->elsewhere)
        return;
    minute->demand += amount - owner->elsewhere;
    minute->share_capacity = 0;
    owner->elsewhere = amount;
}

void tide__minute_shares_report(const struct tide__minute_shares *shares, enum tide_rate rate,
                                int64_t now_ms, const struct tide_owner_report_sink *sink)
{
    for (size_t i = 0; i < TIDE__MINUTES_MAX; i++) {
        const struct tide__minute *minute = &shares->minutes[i];

        if (now_ms - minute->used_ms > REPORT_MS)
            continue;
        TIDE_MAP_EACH (const struct owner, owner, &minute->owners)
            if (owner->here > 0)
                sink->demand(sink->context, rate,
                             (struct tide_owner_minute){owner->hash, minute->minute}, owner->here);
    }
}

/* ---- Shares ---- */

/* Returns the share of a minute. Without memory it is UINT64_MAX, so that nobody loses anything. */
static uint64_t share_of(struct tide__minute *minute, uint64_t capacity)
{
    uint64_t *demands;
    size_t count = 0;

    if (minute->demand <= capacity)
        return UINT64_MAX;
    if (minute->share_capacity == capacity)
        return minute->share;
    demands = tide_mem_array(minute->owners.count, sizeof(*demands));
    if (demands == NULL)
        return UINT64_MAX;
    TIDE_MAP_EACH (const struct owner, owner, &minute->owners)
        demands[count++] = owner->here + owner->elsewhere;
    minute->share = tide_fair_share_of(demands, count, capacity);
    minute->share_capacity = capacity;
    tide_mem_free(demands);
    return minute->share;
}

/* What an owner may store in a minute. Both are UINT64_MAX if it is not above its share. */
struct allowance {
    uint64_t everywhere;
    uint64_t here; /* The part of that which this process has of its demand. */
};

static struct allowance allowance_of(struct tide__minute_shares *shares,
                                     struct tide_owner_minute items)
{
    struct allowance lowest = {UINT64_MAX, UINT64_MAX};

    for (int64_t back = 0; back <= 1; back++) {
        struct tide__minute *minute = find_minute(shares, items.minute - back);
        const struct owner *owner = find_owner(minute, items.owner);
        uint64_t share, demand;

        if (owner == NULL)
            continue;
        share = share_of(minute, shares->capacity);
        demand = owner->here + owner->elsewhere;
        if (demand > share && share < lowest.everywhere)
            lowest = (struct allowance){
                share, (uint64_t)((double)share * ((double)owner->here / (double)demand))};
    }
    return lowest;
}

uint64_t tide__minute_shares_of(struct tide__minute_shares *shares, struct tide_owner_minute items)
{
    const uint64_t share = allowance_of(shares, items).everywhere;

    return share < shares->capacity ? share : shares->capacity;
}

/* Returns whether an owner that a minute does not have yet gets a share of it. minute may be NULL.
 */
static bool may_join(struct tide__minute_shares *shares, const struct tide__minute *minute,
                     struct tide_owner_minute items)
{
    if (!has_room(shares, minute))
        return false;
    return minute == NULL || minute->stored / STORED_CAPACITIES_MAX < shares->capacity ||
           find_owner(find_minute(shares, items.minute - 1), items.owner) != NULL;
}

enum tide_share_verdict tide__minute_shares_judge(struct tide__minute_shares *shares,
                                                  struct tide_owner_minute items,
                                                  int64_t now_minute)
{
    const struct tide__minute *minute = find_minute(shares, items.minute);
    const struct owner *owner = find_owner(minute, items.owner);
    const bool is_behind = !is_recent(items.minute, now_minute);
    const uint64_t allowed = allowance_of(shares, items).here;

    /* If each minute of a backlog had its whole capacity, sending it would take a minute, and the
     * sender would never catch up. So those that are above their share then get half of it. */
    if (owner != NULL && owner->stored >= (is_behind ? allowed / 2 : allowed))
        return TIDE_SHARE_EXCEEDED;
    if (is_behind)
        return TIDE_SHARE_WAITS;
    return owner != NULL || may_join(shares, minute, items) ? TIDE_SHARE_WITHIN : TIDE_SHARE_WAITS;
}
