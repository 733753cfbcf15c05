/* Divides series limits into quotas for the shards. The leader of the first available shard does
 * it; quota_private.h says why it is safe if two nodes do. */
#include "quota_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <pthread.h>
#include <stdlib.h>

/* Limit for the memory of all limits that are being divided: so many parts, of some bytes each. */
#define PARTS_MAX (2u << 20)
/* Quota that a shard has requested is reserved for this long, even if it is not used: a distributor
 * waits before it sends again. */
#define HOLD_MS 3000
/* A limit without requests from any shard is forgotten after this time. */
#define FORGET_MS 60000
/* After a failed round the pause doubles, up to this. */
#define RETRY_MS 100
#define RETRY_MS_MAX 5000
/* The lower bits of a round's number are the node, so that no two nodes have the same one. */
#define NODE_BITS 20

/* The share of one shard in a limit. */
struct part {
    uint32_t shard;
    uint64_t keys;       /* Number of the tenant's keys that the shard owns. */
    uint64_t other_keys; /* See store.Quota. */
    uint32_t needed;     /* How much more quota it needs. */
    uint32_t held;       /* How many are kept for it, */
    int64_t until_ms;    /* until this time. */
    /* In the round that is under way. */
    bool has_answered;
    uint32_t max, used, given;
};

/* A limit that is being divided. */
struct division {
    struct tide_map_node node;
    struct quota_key key; /* Its texts follow the parts. */
    uint32_t limit;
    bool is_ready; /* All its shards have responded, and have this limit in their settings. */
    bool is_full;
    int64_t asked_ms;
    uint32_t shard_count; /* The version of the routing that the parts are from. */
    uint32_t part_count;
    struct part parts[]; /* One for each shard of the tenant, by rising shard. */
};

struct quota_rounds {
    pthread_mutex_t lock; /* Guards the table, and what shards need. Taken alone. */
    struct tide_map divisions;
    size_t part_count;                /* All divisions together have so many parts. */
    uint32_t shards[TIDE_SHARDS_MAX]; /* Room for those of one tenant. */

    /* For the worker alone. */
    uint64_t round;    /* The last one that it knows of. */
    uint32_t failures; /* Consecutive failed rounds. */
};

enum tide_err tide__quota_rounds_new(struct quota_rounds **out)
{
    struct quota_rounds *rounds = tide_mem_new(sizeof(*rounds));

    if (rounds == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&rounds->lock, NULL);
    *out = rounds;
    return TIDE_OK;
}

void tide__quota_rounds_free(struct quota_rounds *rounds)
{
    if (rounds == NULL)
        return;
    tide_map_clear(&rounds->divisions, tide_mem_free);
    pthread_mutex_destroy(&rounds->lock);
    tide_mem_free(rounds);
}

/* ---- What shards need ---- */

/* Returns the routing without a last shard that has no leader. It may be splitting from its parent,
 * which then still owns its keys. If not, the parent reports other keys than a round expects. */
static struct tide_routing routing_of(const struct tide_ingester *ingester)
{
    struct tide_routing routing = tide_ingester_routing(ingester);

    if (routing.shard_count > routing.initial_count &&
        tide__quotas_leader(ingester, routing.shard_count - 1) == 0)
        routing.shard_count--;
    return routing;
}

static int by_shard(const void *a, const void *b)
{
    const struct part *x = a, *y = b;

    return (x->shard > y->shard) - (x->shard < y->shard);
}

/* Returns NULL if the shard has no keys of the tenant. */
static struct part *part_of(struct division *division, uint32_t shard)
{
    return bsearch(&(struct part){.shard = shard}, division->parts, division->part_count,
                   sizeof(division->parts[0]), by_shard);
}

static struct division *find_or_add(struct quota_rounds *rounds, const struct quota_key *key,
                                    const struct tide_routing *routing)
{
    const struct tide_hash128 id = tide__quota_key_id(key, 0);
    const uint32_t tenant = tide_tenant_hash(key->tenant);
    struct division *division = tide_map_get(&rounds->divisions, TIDE_MAP_KEY(id));
    uint32_t count;
    size_t bytes;

    if (division != NULL || rounds->part_count >= PARTS_MAX)
        return division;
    count = tide_routing_tenant_shards(routing, tenant, rounds->shards);
    bytes = sizeof(*division) + count * sizeof(struct part);
    division =
        tide_map_add(&rounds->divisions, TIDE_MAP_KEY(id), bytes + tide__quota_key_bytes(key));
    if (division == NULL)
        return NULL;
    division->key = tide__quota_key_copy(key, (uint8_t *)division + bytes);
    division->shard_count = routing->shard_count;
    division->part_count = count;
    rounds->part_count += count;
    for (uint32_t i = 0; i < count; i++) {
        const struct tide_shard_range range = tide_routing_range(routing, rounds->shards[i]);
        const uint64_t keys = tide_keys_count(tide_shard_range_keys(&range, tenant));

        division->parts[i] = (struct part){.shard = rounds->shards[i],
                                           .keys = keys,
                                           .other_keys = tide_keys_count(range.keys) - keys};
    }
    qsort(division->parts, count, sizeof(division->parts[0]), by_shard);
    return division;
}

enum tide_err tide_ingester_quotas_demand(struct tide_ingester *ingester,
                                          const struct tide_quotas *request)
{
    struct quota_rounds *rounds = ingester->quota->rounds;
    const struct tide_routing routing = routing_of(ingester);
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&rounds->lock);
    for (size_t s = 0; err == TIDE_OK && s < request->count; s++) {
        const Store__Quotas *quotas = request->list[s];

        for (size_t i = 0; i < quotas->n_quotas; i++) {
            const struct quota_key key = tide__quota_key(quotas->quotas[i]);
            struct division *division = find_or_add(rounds, &key, &routing);
            struct part *part;

            if (division == NULL) {
                err = TIDE_ERR_NO_MEMORY;
                break;
            }
            division->asked_ms = tide_clock_mono_ms();
            part = part_of(division, quotas->shard);
            if (part != NULL) /* Else the routing is behind, and the shard will ask again. */
                part->needed = quotas->quotas[i]->series;
        }
    }
    pthread_mutex_unlock(&rounds->lock);
    if (err == TIDE_OK)
        tide_worker_wake(ingester->quota->worker);
    return err;
}

/* ---- One round ---- */

struct round {
    struct tide_ingester *ingester;
    uint64_t number;
    uint32_t shards; /* The version of the routing. */
    struct division *list[TIDE_KNOB_MAX(quota_round_limits_max)];
    uint32_t count;
};

static uint32_t sum_needed(const struct division *division)
{
    uint64_t sum = 0;

    for (uint32_t s = 0; s < division->part_count; s++)
        sum += division->parts[s].needed;
    return sum > UINT32_MAX ? UINT32_MAX : (uint32_t)sum;
}

/* Adds a limit to the round if some shard needs a part of it. */
static void consider(struct round *round, struct division *division, int64_t now_ms)
{
    if (round->count == tide_knobs.quota_round_limits_max || sum_needed(division) == 0)
        return;
    division->limit = tide__quota_limit_desired(round->ingester, &division->key);
    for (uint32_t s = 0; s < division->part_count; s++) {
        struct part *part = &division->parts[s];

        part->has_answered = false;
        if (now_ms >= part->until_ms)
            part->held = 0;
        if (division->limit == 0)
            part->needed = 0;
    }
    if (division->limit > 0)
        round->list[round->count++] = division;
}

/* Chooses the limits that need a round. Forgets old ones, and those of another routing: their
 * shards ask again. Returns whether any are left. */
static bool choose(struct quota_rounds *rounds, struct round *round)
{
    const int64_t now_ms = tide_clock_mono_ms();
    bool some;

    pthread_mutex_lock(&rounds->lock);
    TIDE_MAP_EACH (struct division, division, &rounds->divisions)
        if (now_ms - division->asked_ms < FORGET_MS && division->shard_count == round->shards) {
            consider(round, division, now_ms);
        } else {
            rounds->part_count -= division->part_count;
            tide_map_remove(&rounds->divisions, &division->node);
            tide_mem_free(division);
        }
    some = rounds->divisions.count > 0;
    pthread_mutex_unlock(&rounds->lock);
    return some;
}

/* Returns the shard's part of a limit if the step concerns it, otherwise NULL. */
static struct part *part_in_step(struct division *division, Store__Quotas__Step step,
                                 uint32_t shard)
{
    return step == STORE__QUOTAS__STEP__GIVE && !division->is_ready ? NULL
                                                                    : part_of(division, shard);
}

static uint32_t count_in_step(const struct round *round, Store__Quotas__Step step, uint32_t shard)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < round->count; i++)
        count += part_in_step(round->list[i], step, shard) != NULL;
    return count;
}

/* Makes the message of a step for one shard. NULL: no memory. */
static Store__Quotas *message_for(const struct round *round, Store__Quotas__Step step,
                                  uint32_t shard, struct tide_arena *arena)
{
    const uint32_t count = count_in_step(round, step, shard);
    Store__Quotas *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Quota *quotas = tide_arena_new_array(arena, count, sizeof(*quotas));
    Store__Quota **list = tide_arena_new_array(arena, count, sizeof(Store__Quota *));

    if (out == NULL || quotas == NULL || list == NULL)
        return NULL;
    store__quotas__init(out);
    out->step = step;
    out->round = round->number;
    out->shard = shard;
    out->quotas = list;
    for (uint32_t i = 0; i < round->count; i++) {
        struct division *division = round->list[i];
        const struct part *part = part_in_step(division, step, shard);
        Store__Quota *quota = &quotas[out->n_quotas];

        if (part == NULL)
            continue;
        tide__quota_message(&division->key, quota);
        quota->series_max = division->limit;
        quota->is_full = step == STORE__QUOTAS__STEP__GIVE && division->is_full;
        quota->series = step == STORE__QUOTAS__STEP__GIVE ? part->given : part->held;
        list[out->n_quotas++] = quota;
    }
    return out;
}

static void take_answer(struct round *round, const Store__Quotas *answer)
{
    struct quota_rounds *rounds = round->ingester->quota->rounds;
    size_t next = 0;

    if (answer->round > rounds->round)
        rounds->round = answer->round;
    if (answer->round != round->number ||
        answer->n_quotas != count_in_step(round, STORE__QUOTAS__STEP__TAKE, answer->shard))
        return;
    for (uint32_t i = 0; i < round->count; i++) {
        struct part *part = part_of(round->list[i], answer->shard);
        const Store__Quota *quota;

        if (part == NULL)
            continue;
        quota = answer->quotas[next++];
        part->max = quota->series;
        part->used = quota->used;
        part->has_answered =
            quota->series_max == round->list[i]->limit && quota->other_keys == part->other_keys;
    }
}

/* Sends a step to the leaders of the shards that it concerns, one node after the other. Returns the
 * last error: a node that fails does not hold up the tenants of the others. */
static enum tide_err send(struct round *round, Store__Quotas__Step step, struct tide_arena *arena)
{
    uint32_t *leaders = tide_arena_new_array(arena, round->shards, sizeof(*leaders));
    enum tide_err failure = TIDE_OK;

    if (leaders == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t s = 0; s < round->shards; s++)
        leaders[s] =
            count_in_step(round, step, s) > 0 ? tide__quotas_leader(round->ingester, s) : 0;
    for (uint32_t first = 0; first < round->shards; first++) {
        const uint32_t node = leaders[first];
        struct tide_quotas request = {.count = 0}, answer = {.count = 0};
        enum tide_err err;

        if (node == 0)
            continue;
        request.list = tide_arena_new_array(arena, round->shards, sizeof(Store__Quotas *));
        if (request.list == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (uint32_t s = first; s < round->shards; s++) {
            if (leaders[s] != node)
                continue;
            leaders[s] = 0;
            request.list[request.count] = message_for(round, step, s, arena);
            if (request.list[request.count++] == NULL)
                return TIDE_ERR_NO_MEMORY;
        }
        err = tide__quotas_call(round->ingester, node, &request, arena, &answer);
        failure = err != TIDE_OK ? err : failure;
        for (size_t i = 0; step == STORE__QUOTAS__STEP__TAKE && i < answer.count; i++)
            take_answer(round, answer.list[i]);
    }
    return failure;
}

/* Divides the unassigned quota: first among those that need some, then by the number of keys. */
static void divide(struct division *division)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const uint64_t needed = sum_needed(division);
    uint64_t sum = 0, left, for_needs, so_far = 0, all_given = 0;
    bool is_held = false;

    for (uint32_t s = 0; s < division->part_count; s++) {
        const struct part *part = &division->parts[s];

        sum += part->max;
        is_held = is_held || (part->held > 0 && part->max > part->used);
    }
    left = sum < division->limit ? division->limit - sum : 0;
    division->is_full = left == 0 && !is_held;
    for_needs = left < needed ? left : needed;
    for (uint32_t s = 0; s < division->part_count; s++) {
        struct part *part = &division->parts[s];
        const uint64_t before = needed == 0 ? 0 : so_far * for_needs / needed;
        uint32_t given;

        /* Saturates like `needed`: the numbers come from other nodes. */
        so_far = so_far + part->needed < needed ? so_far + part->needed : needed;
        given = needed == 0 ? 0 : (uint32_t)(so_far * for_needs / needed - before);
        part->given = given + (uint32_t)((left - for_needs) * part->keys >> 32);
        part->held = given + (part->held > 0 ? part->max - part->used : 0);
        all_given += part->given;
        part->until_ms = given > 0 ? now_ms + HOLD_MS : part->until_ms;
        part->needed = 0;
    }
    TIDE_ASSERT(all_given <= left); /* Else the quotas together would exceed the limit. */
}

/* Returns a number that is higher than that of all known rounds, and that no other process uses. */
static uint64_t next_number(const struct tide_ingester *ingester)
{
    const uint64_t last = ingester->quota->rounds->round >> NODE_BITS,
                   now_ms = (uint64_t)tide_clock_wall_ms();
    const uint32_t node = ingester->replicas == NULL ? 0 : ingester->cluster.node;

    return ((now_ms > last ? now_ms : last + 1) << NODE_BITS) | (node & ((1u << NODE_BITS) - 1));
}

static enum tide_err run(struct round *round, struct tide_arena *arena)
{
    struct quota_rounds *rounds = round->ingester->quota->rounds;
    bool ready = true;
    enum tide_err err;

    round->number = rounds->round = next_number(round->ingester);
    TIDE_ASSERT(round->count > 0);
    (void)!send(round, STORE__QUOTAS__STEP__TAKE, arena); /* The parts show who has responded. */
    pthread_mutex_lock(&rounds->lock);
    for (uint32_t i = 0; i < round->count; i++) {
        struct division *division = round->list[i];

        /* A shard that has not responded may have quota, or series that were not counted. */
        division->is_ready = true;
        for (uint32_t s = 0; s < division->part_count; s++)
            division->is_ready = division->is_ready && division->parts[s].has_answered;
        if (division->is_ready)
            divide(division);
        ready = ready && division->is_ready;
    }
    pthread_mutex_unlock(&rounds->lock);
    err = send(round, STORE__QUOTAS__STEP__GIVE, arena);
    return err == TIDE_OK && !ready ? TIDE_ERR_UNAVAILABLE : err;
}

int64_t tide__quota_rounds_turn(struct tide_ingester *ingester)
{
    struct round round = {.ingester = ingester, .shards = routing_of(ingester).shard_count};
    struct quota_rounds *rounds = ingester->quota->rounds;
    const bool some = choose(rounds, &round);
    struct tide_arena *arena;
    enum tide_err err;

    if (round.count == 0)
        return some ? FORGET_MS : TIDE_WORKER_IDLE;
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : run(&round, arena);
    tide_arena_free(arena);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "failed to rebalance series quotas; will retry",
                 "limits=%u error=%s", round.count, tide_err_text(err));
    rounds->failures = err == TIDE_OK ? 0 : rounds->failures + 1;
    return tide_backoff_ms(rounds->failures, RETRY_MS, RETRY_MS_MAX);
}
