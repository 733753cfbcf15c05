/* Divides series limits into quotas for the shards. The node that leads shard 0 does it;
 * quota_private.h says why it is safe if two nodes do. */
#include "quota_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* Most limits that one round divides. */
#define ROUND_MAX 200u
/* Limit for the memory of all limits that are being divided: so many parts, of some bytes each. */
#define PARTS_MAX (4u << 20)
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
    uint32_t needed;  /* How much more quota it needs. */
    uint32_t held;    /* How many are kept for it, */
    int64_t until_ms; /* until this time. */
    /* In the round that is under way. */
    uint32_t max, used, given;
};

/* A limit that is being divided. */
struct division {
    struct tide_map_node node;
    struct quota_key key; /* Its texts follow the parts. */
    uint32_t limit;
    bool is_ready; /* All shards have this limit in their settings. */
    bool is_full;
    int64_t asked_ms;
    struct part parts[]; /* One for each shard. */
};

struct quota_rounds {
    pthread_mutex_t lock; /* Guards the table, and what shards need. Taken alone. */
    struct tide_map divisions;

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

static struct division *find_or_add(struct quota_rounds *rounds, const struct quota_key *key,
                                    uint32_t shards)
{
    const struct tide_hash128 id = tide__quota_key_id(key, 0);
    struct division *division = tide_map_get(&rounds->divisions, TIDE_MAP_KEY(id));
    const size_t bytes = sizeof(*division) + shards * sizeof(struct part);

    if (division != NULL || rounds->divisions.count >= PARTS_MAX / shards)
        return division;
    division =
        tide_map_add(&rounds->divisions, TIDE_MAP_KEY(id), bytes + tide__quota_key_bytes(key));
    if (division != NULL)
        division->key = tide__quota_key_copy(key, (uint8_t *)division + bytes);
    return division;
}

enum tide_err tide_ingester_quotas_demand(struct tide_ingester *ingester,
                                          const struct tide_quotas *request)
{
    struct quota_rounds *rounds = ingester->quota_rounds;
    struct tide_shard *first = tide__shard_use(ingester, 0);
    const bool leads = first != NULL && tide__shard_proposes(first);
    enum tide_err err = leads ? TIDE_OK : TIDE_ERR_NOT_LEADER;

    if (first != NULL)
        tide__shard_release(first);
    pthread_mutex_lock(&rounds->lock);
    for (size_t s = 0; err == TIDE_OK && s < request->count; s++) {
        const Store__Quotas *quotas = request->list[s];

        for (size_t i = 0; i < quotas->n_quotas && quotas->shard < ingester->shard_count; i++) {
            const struct quota_key key = tide__quota_key(quotas->quotas[i]);
            struct division *division = find_or_add(rounds, &key, ingester->shard_count);

            if (division == NULL) {
                err = TIDE_ERR_NO_MEMORY;
                break;
            }
            division->asked_ms = tide_clock_mono_ms();
            division->parts[quotas->shard].needed = quotas->quotas[i]->series;
        }
    }
    pthread_mutex_unlock(&rounds->lock);
    if (err == TIDE_OK)
        tide_worker_wake(ingester->quota_worker);
    return err;
}

/* ---- One round ---- */

struct round {
    struct tide_ingester *ingester;
    uint64_t number;
    uint32_t shards;
    uint32_t answers; /* Number of shards that have responded to the first step. */
    struct division *list[ROUND_MAX];
    uint32_t count;
};

static uint32_t sum_needed(const struct division *division, uint32_t shards)
{
    uint64_t sum = 0;

    for (uint32_t s = 0; s < shards; s++)
        sum += division->parts[s].needed;
    return sum > UINT32_MAX ? UINT32_MAX : (uint32_t)sum;
}

static void forget_needs(struct division *division, uint32_t shards)
{
    for (uint32_t s = 0; s < shards; s++)
        division->parts[s].needed = 0;
}

/* Adds a limit to the round if some shard needs a part of it. */
static void consider(struct round *round, struct division *division, int64_t now_ms)
{
    if (round->count == ROUND_MAX || sum_needed(division, round->shards) == 0)
        return;
    division->limit = tide__quota_limit_desired(round->ingester, &division->key);
    division->is_ready = true;
    for (uint32_t s = 0; s < round->shards; s++)
        if (now_ms >= division->parts[s].until_ms)
            division->parts[s].held = 0;
    if (division->limit > 0)
        round->list[round->count++] = division;
    else
        forget_needs(division, round->shards);
}

/* Chooses the limits that need a round, and forgets old ones. Returns whether any are left. */
static bool choose(struct quota_rounds *rounds, struct round *round)
{
    const int64_t now_ms = tide_clock_mono_ms();
    bool some;

    pthread_mutex_lock(&rounds->lock);
    TIDE_MAP_EACH (struct division, division, &rounds->divisions)
        if (now_ms - division->asked_ms < FORGET_MS) {
            consider(round, division, now_ms);
        } else {
            tide_map_remove(&rounds->divisions, &division->node);
            tide_mem_free(division);
        }
    some = rounds->divisions.count > 0;
    pthread_mutex_unlock(&rounds->lock);
    return some;
}

/* Makes the message of a step for one shard. NULL: no memory. */
static Store__Quotas *message_for(const struct round *round, Store__Quotas__Step step,
                                  uint32_t shard, struct tide_arena *arena)
{
    Store__Quotas *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Quota *quotas = tide_arena_new_array(arena, round->count, sizeof(*quotas));
    Store__Quota **list = tide_arena_new_array(arena, round->count, sizeof(Store__Quota *));

    if (out == NULL || quotas == NULL || list == NULL)
        return NULL;
    store__quotas__init(out);
    out->step = step;
    out->round = round->number;
    out->shard = shard;
    out->quotas = list;
    for (uint32_t i = 0; i < round->count; i++) {
        const struct division *division = round->list[i];
        const struct part *part = &division->parts[shard];

        if (step == STORE__QUOTAS__STEP__GIVE && !division->is_ready)
            continue;
        tide__quota_message(&division->key, &quotas[i]);
        quotas[i].series_max = division->limit;
        quotas[i].is_full = step == STORE__QUOTAS__STEP__GIVE && division->is_full;
        quotas[i].series = step == STORE__QUOTAS__STEP__GIVE ? part->given : part->held;
        list[out->n_quotas++] = &quotas[i];
    }
    return out;
}

static void take_answer(struct round *round, const Store__Quotas *answer)
{
    struct quota_rounds *rounds = round->ingester->quota_rounds;

    if (answer->round > rounds->round)
        rounds->round = answer->round;
    if (answer->round != round->number || answer->n_quotas != round->count ||
        answer->shard >= round->shards)
        return;
    round->answers++;
    for (uint32_t i = 0; i < round->count; i++) {
        struct division *division = round->list[i];
        const Store__Quota *quota = answer->quotas[i];

        division->parts[answer->shard].max = quota->series;
        division->parts[answer->shard].used = quota->used;
        division->is_ready = division->is_ready && quota->series_max == division->limit;
    }
}

/* Sends a step to the leaders of all shards, one node after the other. */
static enum tide_err send(struct round *round, Store__Quotas__Step step, struct tide_arena *arena)
{
    uint32_t *leaders = tide_arena_new_array(arena, round->shards, sizeof(*leaders));
    enum tide_err err = leaders == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t s = 0; err == TIDE_OK && s < round->shards; s++)
        leaders[s] = tide__quotas_leader(round->ingester, s);
    for (uint32_t first = 0; err == TIDE_OK && first < round->shards; first++) {
        const uint32_t node = leaders[first];
        struct tide_quotas request = {.count = 0}, answer = {.count = 0};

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
        for (size_t i = 0; step == STORE__QUOTAS__STEP__TAKE && i < answer.count; i++)
            take_answer(round, answer.list[i]);
    }
    return err;
}

/* Divides the unassigned quota: first among those that need some, then equally. */
static void divide(struct division *division, uint32_t shards)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const uint64_t needed = sum_needed(division, shards);
    uint64_t sum = 0, left, each, for_needs, so_far = 0, all_given = 0;
    bool is_held = false;

    for (uint32_t s = 0; s < shards; s++) {
        const struct part *part = &division->parts[s];

        sum += part->max;
        is_held = is_held || (part->held > 0 && part->max > part->used);
    }
    TIDE_ASSERT(shards > 0);
    left = sum < division->limit ? division->limit - sum : 0;
    division->is_full = left == 0 && !is_held;
    for_needs = left < needed ? left : needed;
    each = (left - for_needs) / shards;
    for (uint32_t s = 0; s < shards; s++) {
        struct part *part = &division->parts[s];
        const uint64_t before = needed == 0 ? 0 : so_far * for_needs / needed;
        uint32_t given;

        /* Saturates like `needed`: the numbers come from other nodes. */
        so_far = so_far + part->needed < needed ? so_far + part->needed : needed;
        given = needed == 0 ? 0 : (uint32_t)(so_far * for_needs / needed - before);
        part->given = given + (uint32_t)each;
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
    const uint64_t last = ingester->quota_rounds->round >> NODE_BITS,
                   now_ms = (uint64_t)tide_clock_wall_ms();
    const uint32_t node = ingester->replicas == NULL ? 0 : ingester->replicas->cluster.node;

    return ((now_ms > last ? now_ms : last + 1) << NODE_BITS) | (node & ((1u << NODE_BITS) - 1));
}

static enum tide_err run(struct round *round, struct tide_arena *arena)
{
    struct quota_rounds *rounds = round->ingester->quota_rounds;
    bool ready = true;
    enum tide_err err;

    round->number = rounds->round = next_number(round->ingester);
    TIDE_ASSERT(round->count > 0 && round->answers == 0);
    err = send(round, STORE__QUOTAS__STEP__TAKE, arena);
    if (err != TIDE_OK)
        return err;
    /* A shard without a leader may have quota, or series that were not counted. */
    if (round->answers < round->shards)
        return TIDE_ERR_UNAVAILABLE;
    pthread_mutex_lock(&rounds->lock);
    for (uint32_t i = 0; i < round->count; i++) {
        if (round->list[i]->is_ready)
            divide(round->list[i], round->shards);
        ready = ready && round->list[i]->is_ready;
    }
    pthread_mutex_unlock(&rounds->lock);
    err = send(round, STORE__QUOTAS__STEP__GIVE, arena);
    return err == TIDE_OK && !ready ? TIDE_ERR_BUSY : err;
}

int64_t tide__quota_rounds_turn(struct tide_ingester *ingester)
{
    struct round round = {.ingester = ingester, .shards = ingester->shard_count};
    struct quota_rounds *rounds = ingester->quota_rounds;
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
                 "limits=%u answers=%u shards=%u error=%s", round.count, round.answers,
                 round.shards, tide_err_text(err));
    rounds->failures = err == TIDE_OK ? 0 : rounds->failures + 1;
    return tide_backoff_ms(rounds->failures, RETRY_MS, RETRY_MS_MAX);
}
