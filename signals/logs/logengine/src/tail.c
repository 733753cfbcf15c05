/* Live tail. It works in rounds. A round reads the entries that the ingesters have received since
 * shortly before the previous round began, in pages by timestamp. Rounds and pages overlap, so the
 * tail remembers the identities of the entries that it has delivered. */
#include "engine_private.h"

#include "tide/base/mem.h"

/* The overlap of rounds. It covers the time between receiving an entry and showing it, and the
 * difference between the clocks of two replicas if the leader changes. */
#define OVERLAP_MS 2000
#define PAGE_ENTRIES 5000u
/* A sender that repeats a push does so within this time. The identities of earlier rounds are kept
 * for so long, but only a limited number of them. */
#define REMEMBER_MS 60000
#define REMEMBERED_MAX 50000u
/* A tail with more entries in one round cannot keep up. Their identities take 44 MB. */
#define ROUND_ENTRIES_MAX 500000u

struct seen {
    struct tide_map_node node; /* The key is the identity. */
    int64_t expiry_ms;
    int64_t time_ms;
    uint32_t round; /* The last one that had the entry. */
    uint32_t poll;  /* The one that has added it. */
};

struct tide_logs_tail {
    struct tide_logs_engine *engine;
    struct tide_arena *arena;
    struct tide_logs_params params;
    struct tide_map seen; /* The least recently seen entry is first. */
    uint32_t round, poll;
    bool has_begun;
    bool misses_late_entries;  /* The last poll found that. */
    struct tide__request next; /* The next page. */
    int64_t round_clock_ms;    /* The ingesters' clock at the first page; 0 before that page. */
};

static enum tide_err check_query(const struct tide_logs_params *params, struct tide_arena *arena,
                                 struct tide_diag *diag)
{
    struct tide_logql parsed;
    enum tide_err err = tide_logql_parse_log(params->expr, 0, NULL, arena, &parsed, diag);

    tide_logql_release(&parsed);
    tide_arena_reset(arena);
    if (err == TIDE_OK && params->start_ns < 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the start must not be before 1970");
    return err == TIDE_OK ? tide__limit_check(params->limit, diag) : err;
}

enum tide_err tide_logs_tail_new(struct tide_logs_engine *engine,
                                 const struct tide_logs_params *params, struct tide_logs_tail **out,
                                 struct tide_diag *diag)
{
    struct tide_logs_tail *tail = tide_mem_new(sizeof(*tail));
    enum tide_err err;

    if (tail == NULL)
        return TIDE_ERR_NO_MEMORY;
    tail->engine = engine;
    tail->arena = tide_arena_new(0);
    err = tail->arena == NULL ? TIDE_ERR_NO_MEMORY : check_query(params, tail->arena, diag);
    if (err == TIDE_OK) {
        tail->params =
            (struct tide_logs_params){.tenant = tide_arena_copy(tail->arena, params->tenant),
                                      .expr = tide_arena_copy(tail->arena, params->expr),
                                      .start_ns = params->start_ns,
                                      .end_ns = INT64_MAX,
                                      .threads_max = params->threads_max,
                                      .limit = params->limit};
        if (tail->params.tenant.ptr == NULL || tail->params.expr.ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    if (err == TIDE_OK)
        *out = tail;
    else
        tide_logs_tail_free(tail);
    return err;
}

void tide_logs_tail_free(struct tide_logs_tail *tail)
{
    if (tail == NULL)
        return;
    tide_map_clear(&tail->seen, tide_mem_free);
    tide_arena_free(tail->arena);
    tide_mem_free(tail);
}

size_t tide_logs_tail_bytes(const struct tide_logs_tail *tail)
{
    return tide_arena_bytes(tail->arena) + tide_map_bytes(&tail->seen) +
           tail->seen.count * (sizeof(struct seen) + sizeof(uint64_t));
}

static void forget(struct tide_logs_tail *tail, struct seen *seen)
{
    tide_map_remove(&tail->seen, &seen->node);
    tide_mem_free(seen);
}

/* Remembers a hit. If it is new and `delivers` is set, adds it to the result. */
static enum tide_err see(struct tide_logs_tail *tail, struct tide__result *result,
                         const struct tide__hit *hit, bool delivers)
{
    const int64_t now_ms = result->query.clock_ms, time_ms = tide_logs_ms(hit->time_ns);
    struct seen *seen = tide_map_get(&tail->seen, TIDE_MAP_KEY(hit->identity));
    const bool is_new = seen == NULL;

    if (is_new && tail->seen.count >= ROUND_ENTRIES_MAX + REMEMBERED_MAX)
        return tide_diag_err(result->query.diag, TIDE_ERR_LIMIT,
                             "the tail is more than %u lines behind: narrow the query",
                             ROUND_ENTRIES_MAX);
    if (is_new)
        seen = tide_map_add(&tail->seen, TIDE_MAP_KEY(hit->identity), sizeof(*seen));
    if (seen == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_map_touch(&tail->seen, &seen->node);
    seen->time_ms = time_ms;
    seen->expiry_ms = (time_ms > now_ms ? time_ms : now_ms) + REMEMBER_MS;
    seen->round = tail->round;
    if (is_new)
        seen->poll = tail->poll;
    return is_new && delivers ? tide__result_add(result, hit) : TIDE_OK;
}

/* Returns the first page of a round that follows one which began at clock_ms. */
static struct tide__request first_page(const struct tide_logs_tail *tail, int64_t clock_ms)
{
    return (struct tide__request){.kind = TIDE__HITS,
                                  .expr = tail->params.expr,
                                  .start_ns = tail->params.start_ns,
                                  .end_ns = INT64_MAX,
                                  .limit = PAGE_ENTRIES,
                                  .forward = true,
                                  .is_tail = true,
                                  .received_from_ms =
                                      clock_ms > OVERLAP_MS ? clock_ms - OVERLAP_MS : 1};
}

/* Reads a page. Sets *more if the round has another one, and makes *request that one. */
static enum tide_err read_page(struct tide_logs_tail *tail, struct tide__result *result,
                               struct tide__request *request, bool delivers, bool *more)
{
    struct tide__hits page;
    enum tide_err err = tide__fetch_hits(&result->query, request, &page);

    for (size_t i = 0; err == TIDE_OK && i < page.count; i++)
        err = see(tail, result, page.items[i], delivers);
    *more = err == TIDE_OK && page.count == request->limit;
    if (*more && page.items[page.count - 1]->time_ns > request->start_ns) {
        request->start_ns = page.items[page.count - 1]->time_ns;
        request->limit = PAGE_ENTRIES;
    } else if (*more && request->limit < TIDE_LOGS_LIMIT_MAX / 2) {
        request->limit *= 2; /* The whole page has one timestamp. */
    } else if (*more) {
        err = TIDE_ERR_CORRUPT; /* So many entries have failed above, unless they are all equal. */
    }
    tide__hits_deinit(&page);
    return err;
}

/* Delivers the newest entries. Older ones that have just arrived are only remembered, or the next
 * round would deliver what the limit has left out. */
static enum tide_err begin(struct tide_logs_tail *tail, struct tide__result *result)
{
    struct tide__request request = first_page(tail, 0);
    struct tide__hits newest;
    enum tide_err err;
    bool more;

    request.received_from_ms = 0;
    request.forward = false;
    request.limit = tail->params.limit;
    err = tide__fetch_hits(&result->query, &request, &newest);
    for (size_t i = newest.count; err == TIDE_OK && i > 0; i--)
        err = see(tail, result, newest.items[i - 1], true);
    more = err == TIDE_OK && newest.count == request.limit;
    tail->next = request = first_page(tail, result->query.clock_ms);
    if (more && newest.items[newest.count - 1]->time_ns < INT64_MAX)
        request.end_ns = newest.items[newest.count - 1]->time_ns + 1;
    tide__hits_deinit(&newest);
    while (err == TIDE_OK && more && request.start_ns < request.end_ns)
        err = read_page(tail, result, &request, false, &more);
    tail->has_begun = err == TIDE_OK;
    return err;
}

static void end_round(struct tide_logs_tail *tail)
{
    TIDE_MAP_EACH (struct seen, seen, &tail->seen) {
        if (seen->round == tail->round ||
            (seen->expiry_ms > tail->round_clock_ms && tail->seen.count <= REMEMBERED_MAX))
            break;
        /* Blocks return an entry until its timestamp has passed. */
        if (seen->time_ms < tail->round_clock_ms - OVERLAP_MS)
            forget(tail, seen);
    }
    tail->next = first_page(tail, tail->round_clock_ms);
    tail->round_clock_ms = 0;
    tail->round++;
}

static enum tide_err follow(struct tide_logs_tail *tail, struct tide__result *result, bool *more)
{
    struct tide__request request = tail->next;
    const enum tide_err err = read_page(tail, result, &request, true, more);

    if (err != TIDE_OK)
        return err;
    /* Polls overlap, so several report the same flush. */
    result->base.misses_late_entries =
        result->query.misses_late_entries && !tail->misses_late_entries;
    tail->misses_late_entries = result->query.misses_late_entries;
    tail->next = request;
    if (tail->round_clock_ms == 0)
        tail->round_clock_ms = result->query.clock_ms;
    if (!*more)
        end_round(tail);
    return TIDE_OK;
}

enum tide_err tide_logs_tail_poll(struct tide_logs_tail *tail, struct tide_query_limits *limits,
                                  struct tide_logs_result **out, bool *more, struct tide_diag *diag)
{
    struct tide__result *result;
    enum tide_err err = tide__result_begin(tail->engine, &tail->params, limits, &result, diag);

    *more = false;
    if (err != TIDE_OK)
        return err;
    tail->poll++;
    err = tail->has_begun ? follow(tail, result, more) : begin(tail, result);
    if (err != TIDE_OK) {
        *more = false;
        TIDE_MAP_EACH (struct seen, seen, &tail->seen)
            if (seen->poll == tail->poll)
                forget(tail, seen);
    }
    return tide__result_end(result, err, out);
}
