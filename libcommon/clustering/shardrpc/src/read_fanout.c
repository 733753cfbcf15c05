/* Sends one request to each of the nodes that are chosen for the wanted shards. Shards without a
 * response are retried while there is time. */
#include "read_round_private.h"

#include "error_codes_private.h"
#include "lz4_compression_private.h"
#include "push_wire_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"

#include <stdio.h>

#define RETRY_MS_MAX 5000
/* A node that hangs does not close its connection. One that has sent nothing for this time gets
 * liveness probes, and other nodes take over if it fails one. */
#define PROBE_MS 50

TIDE_COUNTER(calls_sent, "tide_shardrpc_reads_sent_total", "",
             "Selections and other reads sent to other processes.");
TIDE_COUNTER(shards_retried, "tide_shardrpc_read_shards_retried_total", "",
             "Shard reads retried because a replica was unreachable or could not confirm that it "
             "is up to date.");

static struct tide__read_shard *wanted_of(struct tide__read_round *round, uint32_t shard)
{
    size_t low = 0, high = round->wanted_count;

    TIDE_SEARCH(low, high, middle, round->wanted[middle].shard < shard);
    return low < round->wanted_count && round->wanted[low].shard == shard ? &round->wanted[low]
                                                                          : NULL;
}

static void mark_missing(struct tide__read_shard *wanted, enum tide_err why,
                         struct tide_slice detail)
{
    wanted->answered = false;
    wanted->why = why;
    snprintf(wanted->detail, sizeof(wanted->detail), "%.*s",
             (int)(detail.len > 120 ? 120 : detail.len),
             detail.len == 0 ? "" : (const char *)detail.ptr);
}

/* Returns whether another node may serve the read, or the same node later. */
static bool is_retryable(enum tide_err err)
{
    return err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_CANCELED ||
           err == TIDE_ERR_OVERLOADED;
}

void tide__read_set_aside(struct tide__read_round *round, struct tide_read_call *call)
{
    bool has_responded;

    pthread_mutex_lock(&call->session->lock);
    has_responded = call->over || call->first != NULL;
    call->is_abandoned = true;
    pthread_mutex_unlock(&call->session->lock);
    if (has_responded) {
        tide__read_call_release(call);
        return;
    }
    call->next_aside = round->aside;
    round->aside = call;
}

/* Ends the calls that were set aside: those to a node, or all if it is 0. */
static void end_aside(struct tide__read_round *round, uint32_t node)
{
    for (struct tide_read_call **link = &round->aside; *link != NULL;) {
        struct tide_read_call *call = *link;

        if (node != 0 && call->node != node) {
            link = &call->next_aside;
            continue;
        }
        *link = call->next_aside;
        tide__read_call_release(call);
    }
}

/* ---- Sending requests ---- */

/* Puts the pending shards that were chosen for node into round->shards, and returns their number.
 */
static size_t gather(struct tide__read_round *round, uint32_t node)
{
    size_t count = 0;

    for (size_t i = 0; i < round->wanted_count; i++) {
        struct tide__read_shard *wanted = &round->wanted[i];

        if (wanted->answered || wanted->asked || wanted->node != node)
            continue;
        wanted->asked = true;
        wanted->tried |= wanted->replica_bit;
        wanted->answered = true; /* mark_missing() takes it back. */
        round->shards[count++] = wanted->shard;
    }
    return count;
}

/* Returns the ranges of the first count shards of round->shards, or NULL if there is no memory. */
static struct tide_shard_range *ranges_of(struct tide__read_round *round, size_t count)
{
    struct tide_shard_range *ranges = tide_mem_array(count, sizeof(*ranges));

    for (size_t i = 0; ranges != NULL && i < count; i++)
        ranges[i] = wanted_of(round, round->shards[i])->range;
    return ranges;
}

/* Returns how much memory a node may use, so that all that work for the query keep to its limit
 * together. */
static uint64_t memory_share(const struct tide__read_round *round)
{
    const struct tide_query_limits *limits = round->fan->limits;
    const uint64_t most = limits == NULL ? 0 : limits->memory_bytes_max;
    const uint64_t used = limits == NULL ? 0 : atomic_load(&limits->memory_bytes);
    const uint64_t part =
        (most > used ? most - used : 0) / (round->sequential ? 1 : round->node_count);

    return most == 0 ? 0 : part == 0 ? 1 : part;
}

/* Returns whether a node that has failed may be retried with a larger share of the query's limit. A
 * node whose own memory is too small responds with TIDE_ERR_EXECUTION, which is final. */
static bool retry_sequentially(struct tide__read_round *round, enum tide_err err)
{
    if (err != TIDE_ERR_LIMIT || round->sequential || round->node_count < 2)
        return false;
    round->sequential = round->goes_on = true;
    return true;
}

/* Returns the number that tells nodes which read a request belongs to, or 0. With a coarse clock,
 * another read may begin at the same time. But none does once the clock has advanced, so all reads
 * with this number have begun before any request carries it. */
static uint64_t read_number_of(const struct tide__read_round *round)
{
    return tide_clock_mono_ns() > round->begun_ns ? (uint64_t)round->begun_ns : 0;
}

enum tide_err tide__read_send(struct tide__read_round *round, uint32_t node, size_t count,
                              struct tide_read_call *primary)
{
    struct tide_read_fanout *fan = round->fan;
    struct tide_rpc_channel *channel = tide_cluster_view_channel(fan->view, node);
    struct tide_shard_range *ranges = ranges_of(round, count);
    struct tide__read_call_options options = {.shards = round->shards,
                                              .ranges = ranges,
                                              .shard_count = count,
                                              .memory_bytes_max = memory_share(round),
                                              .read_number = read_number_of(round),
                                              .anywhere = !fan->leaders_only};
    struct tide_read_call *call;
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    end_aside(round, node);
    if (options.read_number != 0)
        options.read_process = tide_cluster_view_process_id(fan->view);
    if (channel != NULL && ranges != NULL)
        err = tide__read_call_open(fan, channel, node, options, &call);
    tide_mem_free(ranges);
    if (err != TIDE_OK)
        return TIDE_ERR_UNAVAILABLE;
    tide_metric_add(&calls_sent, 1);
    call->primary = primary;
    err = tide_mem_grow((void **)&fan->calls, &fan->call_capacity, fan->call_count + 1,
                        sizeof(struct tide_read_call *));
    if (err != TIDE_OK)
        tide__read_call_release(call);
    else
        fan->calls[fan->call_count++] = call;
    return err;
}

static enum tide_err send_to_node(struct tide__read_round *round, uint32_t node, size_t count)
{
    const enum tide_err err = tide__read_send(round, node, count, NULL);

    if (err != TIDE_ERR_UNAVAILABLE)
        return err;
    for (size_t i = 0; i < count; i++)
        mark_missing(wanted_of(round, round->shards[i]), TIDE_ERR_UNAVAILABLE,
                     TIDE_SLICE("its node cannot be reached"));
    return TIDE_OK;
}

static void on_local_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct tide__read_shard *wanted = wanted_of(context, shard);

    if (wanted != NULL)
        mark_missing(wanted, why, tide_slice_str(detail == NULL ? "" : detail));
}

/* Reads from the source of this process. */
static enum tide_err run_local(struct tide__read_round *round, size_t count)
{
    struct tide_read_fanout *fan = round->fan;
    struct tide_read_local *local = tide_mem_new(sizeof(*local));
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (local == NULL)
        return TIDE_ERR_NO_MEMORY;
    local->next = fan->locals;
    fan->locals = local;
    local->shards = tide_mem_alloc(count * sizeof(*local->shards));
    local->ranges = ranges_of(round, count);
    if (local->shards == NULL || local->ranges == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(local->shards, round->shards, count * sizeof(*local->shards));
    local->shard_count = count;
    local->limits.expected = (struct tide_query_shards){local->shards, local->ranges, count};
    local->limits.whole = fan->limits;
    if (fan->limits != NULL) {
        local->limits.deadline_mono_ms = fan->limits->deadline_mono_ms;
        local->limits.memory_bytes_max = memory_share(round);
        local->limits.series_max = fan->limits->series_max;
        local->limits.budget = fan->limits->budget;
        local->limits.consumer = fan->limits->consumer;
        local->limits.read_consistency = fan->limits->read_consistency;
    }
    local->limits.anywhere = !fan->leaders_only;
    local->limits.received_mono_ns = round->begun_ns != 0 ? round->begun_ns : tide_clock_mono_ns();
    local->limits.missing = on_local_missing;
    local->limits.missing_context = round;
    err = fan->handler->run_local(fan->context, local, &diag);
    local->limits.missing = NULL;
    if (atomic_load(&local->limits.is_incomplete))
        tide_query_note_incomplete(fan->limits);
    if (err == TIDE_OK)
        return TIDE_OK;
    err = tide_query_memory_explain(&local->limits, err, "an ingester", &diag);
    if (!is_retryable(err) && (local->has_results || !retry_sequentially(round, err)))
        return tide_diag_err(fan->diag, err, "%s", diag.text);
    for (size_t i = 0; i < count; i++)
        mark_missing(wanted_of(round, local->shards[i]), err, tide_slice_str(diag.text));
    return TIDE_OK;
}

static enum tide_err send_all(struct tide__read_round *round)
{
    const struct tide_read_fanout *fan = round->fan;
    enum tide_err err = TIDE_OK;
    bool local = false;

    round->first_call = round->fan->call_count;
    round->goes_on = false;
    tide__read_choose_replicas(round);
    for (size_t i = 0; err == TIDE_OK && i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];
        uint32_t node;

        if (wanted->answered || wanted->asked)
            continue;
        node = wanted->node;
        if (node != 0 && node == fan->local_node && fan->has_local) {
            local = true;
            continue;
        }
        if (node == 0)
            mark_missing(&round->wanted[i], TIDE_ERR_UNAVAILABLE, TIDE_SLICE("no leader is known"));
        else
            err = send_to_node(round, node, gather(round, node));
        if (round->sequential && node != 0)
            return err;
    }
    if (err == TIDE_OK && local) { /* Meanwhile the other nodes work. */
        const size_t count = gather(round, fan->local_node);

        if (count > 0)
            err = run_local(round, count);
    }
    return err;
}

/* ---- Responses ---- */

static enum tide_err wait_all(struct tide__read_round *round)
{
    struct tide_read_fanout *fan = round->fan;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&fan->session->lock);
    for (size_t i = round->first_call; err == TIDE_OK && i < fan->call_count;) {
        struct tide_read_call *call = fan->calls[i];

        if (fan->session->should_yield) {
            TIDE_CODE_PROBE("read: a node waits for the bucket");
            fan->session->should_yield = false;
            pthread_mutex_unlock(&fan->session->lock);
            tide_query_yield(fan->limits);
            pthread_mutex_lock(&fan->session->lock);
            continue;
        }
        if (tide__read_is_done_locked(round, call)) {
            i++;
            continue;
        }
        if (call->is_silent && !tide__read_is_last_resort(round, call->node)) {
            TIDE_CODE_PROBE("read: a silent node is abandoned");
            call->is_abandoned = true;
            continue;
        }
        if (tide__read_is_slow_locked(round, call)) {
            TIDE_CODE_PROBE("read: a slow node is hedged");
            pthread_mutex_unlock(&fan->session->lock);
            err = tide__read_hedge(round, call);
            pthread_mutex_lock(&fan->session->lock);
            continue;
        }
        if (tide_clock_mono_ms() - call->heard_ms > PROBE_MS)
            tide__read_call_probe_locked(call);
        tide_read_session_wait_locked(fan->session);
        if (fan->limits != NULL)
            err = tide_query_check(fan->limits);
    }
    pthread_mutex_unlock(&fan->session->lock);
    return err;
}

static enum tide_err take_response(struct tide__read_round *round, struct tide_slice bytes,
                                   struct tide_arena *arena)
{
    const struct tide_read_fanout *fan = round->fan;
    const Read__Response__PartCase part = tide__read_part_of(bytes);
    const Read__Response *response;
    struct tide__read_shard *wanted;
    enum tide_err err;

    if (part == READ__RESPONSE__PART__NOT_SET)
        return fan->handler->result(fan->context, bytes, arena);
    if (part == READ__RESPONSE__PART_INCOMPLETE) {
        tide_query_note_incomplete(fan->limits);
        return TIDE_OK;
    }
    response = tide_proto_read(&read__response__descriptor, bytes, arena, &err);
    if (response == NULL)
        return err;
    if (response->part_case == READ__RESPONSE__PART_CATALOG && fan->catalog != NULL)
        return tide_catalog_decode(tide_proto_slice(response->catalog), fan->catalog);
    if (response->part_case != READ__RESPONSE__PART_MISSING)
        return TIDE_ERR_CORRUPT;
    wanted = wanted_of(round, response->missing->shard);
    if (wanted != NULL)
        mark_missing(wanted, tide__error_of_code(response->missing->error),
                     tide_slice_str(response->missing->detail));
    return TIDE_OK;
}

/* Decodes one message that precedes the pages. *index_bytes is the memory of the index so far. */
static enum tide_err take_message(struct tide__read_round *round, struct tide_read_call *call,
                                  struct tide_slice message, struct tide_arena *arena,
                                  uint64_t *index_bytes)
{
    struct tide_reader responses = tide__read_responses_of(message), r = tide_reader(message);
    const uint8_t kind = tide_get_byte(&r);
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && responses.rest.len > 0) {
        const struct tide_slice bytes = tide_get_bytes(&responses);

        tide_arena_reset(arena);
        err = tide_get_ok(&responses);
        if (err == TIDE_OK)
            err = take_response(round, bytes, arena);
    }
    if (err != TIDE_OK || kind == TIDE__READ_RESPONSES || kind == TIDE__READ_OPENED)
        return err;
    if (kind == TIDE__READ_SMALL)
        (void)tide_get_bytes(&r);
    if (r.failed || (kind != TIDE__READ_SMALL && kind != TIDE__READ_INDEX) ||
        call->handler->index == NULL)
        return TIDE_ERR_CORRUPT;
    return call->handler->index(call->state, r.rest, index_bytes);
}

/* Reads the response of a node, and frees the messages. */
static enum tide_err take_call(struct tide__read_round *round, struct tide_read_call *call)
{
    struct tide_read_fanout *fan = round->fan;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    uint64_t bytes = 0;

    for (struct tide__read_message *m = call->first; err == TIDE_OK && m != NULL; m = m->next) {
        err = tide__decompress(&m->bytes, TIDE__READ_COMPRESSED);
        if (err == TIDE_OK)
            err = take_message(round, call, tide_buf_view(&m->bytes), arena, &bytes);
        if (err == TIDE_OK)
            err = tide_query_check(fan->limits);
    }
    tide_arena_free(arena);
    tide__read_messages_free(call->first);
    call->first = call->last = NULL;
    return err == TIDE_OK ? tide_query_memory_hold(&call->memory, bytes) : err;
}

/* Returns whether the node has responded, and sets *err to why not. */
static bool has_answered(struct tide_read_call *call, enum tide_err *err)
{
    bool ok;

    pthread_mutex_lock(&call->session->lock);
    *err = call->is_abandoned ? TIDE_ERR_UNAVAILABLE : call->err;
    ok = !call->is_abandoned && (call->opened || (call->over && call->err == TIDE_OK));
    pthread_mutex_unlock(&call->session->lock);
    return ok;
}

/* Reads the responses of this round. Calls that failed are released. */
static enum tide_err take_responses(struct tide__read_round *round)
{
    struct tide_read_fanout *fan = round->fan;
    size_t kept = round->first_call;
    enum tide_err err = TIDE_OK;

    for (size_t i = round->first_call; i < fan->call_count; i++) {
        struct tide_read_call *call = fan->calls[i];
        enum tide_err call_err;
        const bool ok = has_answered(call, &call_err);

        if (!ok && call_err == TIDE_ERR_UNAVAILABLE) {
            TIDE_CODE_PROBE("read: a node is unavailable");
            tide_cluster_view_probe(fan->view, call->node);
        }
        if (!ok && retry_sequentially(round, call_err))
            call_err = TIDE_ERR_UNAVAILABLE;
        if (ok && err == TIDE_OK)
            err = take_call(round, call);
        if (ok) {
            fan->calls[kept++] = call;
            round->goes_on = round->goes_on || round->sequential;
            continue;
        }
        if (err == TIDE_OK && !is_retryable(call_err))
            err = tide_diag_err(fan->diag, call_err, "%s",
                                call->detail[0] != '\0' ? call->detail : tide_err_text(call_err));
        for (size_t k = 0; k < call->shard_count; k++)
            mark_missing(wanted_of(round, call->shards[k]),
                         call_err == TIDE_ERR_NOT_LEADER || call_err == TIDE_ERR_OVERLOADED
                             ? call_err
                             : TIDE_ERR_UNAVAILABLE,
                         call->is_abandoned ? TIDE_SLICE("its node does not respond")
                                            : tide_slice_str(call->detail));
        tide__read_set_aside(round, call);
    }
    fan->call_count = kept;
    return err;
}

/* ---- Rounds ---- */

static size_t unanswered(const struct tide__read_round *round)
{
    size_t count = 0;

    for (size_t i = 0; i < round->wanted_count; i++)
        count += !round->wanted[i].answered;
    return count;
}

/* Asks the query to make way for others. Returns whether it does. */
static bool yields(const struct tide_query_limits *limits)
{
    while (limits != NULL && limits->stalled == NULL)
        limits = limits->whole;
    return limits != NULL && !limits->waits_only_for_stores &&
           limits->stalled(limits->stalled_context);
}

/* Returns a wanted shard that has had no leader for a while, unless the read may wait for it. Only
 * one that makes way for other queries may. Others would hold threads that all tenants need. */
static struct tide__read_shard *find_unavailable(const struct tide__read_round *round)
{
    for (size_t i = 0; i < round->wanted_count; i++) {
        struct tide__read_shard *wanted = &round->wanted[i];

        if (wanted->answered || !tide_cluster_view_is_leaderless(round->fan->view, wanted->shard))
            continue;
        return yields(round->fan->limits) ? NULL : wanted;
    }
    return NULL;
}

/* Returns whether a read fails unless each of its shards has a quorum. */
static bool needs_quorums(const struct tide_query_limits *limits)
{
    return limits == NULL || (limits->missing == NULL &&
                              (limits->read_consistency == NULL ||
                               limits->read_consistency->consistency == TIDE_CONSISTENCY_STRONG));
}

/* If a node has reported that the object store has stalled, the query waits for it by repeating its
 * request. Tells the query so, which may make way for others. Returns whether it keeps waiting. */
static bool keeps_waiting(const struct tide__read_round *round)
{
    const struct tide_waiter waiter = tide_query_waiter(round->fan->limits);

    for (size_t i = 0; i < round->wanted_count; i++)
        if (!round->wanted[i].answered && round->wanted[i].why == TIDE_ERR_OVERLOADED)
            return waiter.check(waiter.context, true) == TIDE_OK;
    return true;
}

/* Waits before the next round. Returns false if there is no time for one. */
static bool pause_before_next(const struct tide__read_round *round, uint32_t rounds,
                              enum tide_err *err)
{
    const struct tide_read_fanout *fan = round->fan;
    const int64_t end_ms = tide_clock_mono_ms() + tide__retry_delay_ms(rounds);

    if (!keeps_waiting(round) || find_unavailable(round) != NULL || end_ms > round->until_ms)
        return false;
    pthread_mutex_lock(&fan->session->lock);
    while (*err == TIDE_OK && tide_clock_mono_ms() < end_ms) {
        tide_read_session_wait_locked(fan->session);
        if (fan->limits != NULL)
            *err = tide_query_check(fan->limits);
    }
    pthread_mutex_unlock(&fan->session->lock);
    return *err == TIDE_OK;
}

/* Sets until when shards are retried: for some seconds, but at most for half of the time that the
 * deadline leaves. */
static void set_retry_deadline(struct tide__read_round *round)
{
    const struct tide_query_limits *limits = round->fan->limits;
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t ms = RETRY_MS_MAX;

    if (limits != NULL && limits->deadline_mono_ms != 0 &&
        (limits->deadline_mono_ms - now_ms) / 2 < ms)
        ms = (limits->deadline_mono_ms - now_ms) / 2;
    round->until_ms = now_ms + ms;
    round->waited_long = ms == RETRY_MS_MAX;
}

static enum tide_err fail_for(const struct tide__read_round *round,
                              const struct tide__read_shard *wanted)
{
    const struct tide_read_fanout *fan = round->fan;

    if (round->waited_long && fan->limits != NULL &&
        tide_cluster_view_lost_quorum(fan->view, wanted->shard)) {
        atomic_store(&fan->limits->shard_lost, true);
        return tide_diag_err(
            fan->diag, TIDE_ERR_UNAVAILABLE,
            "shard %u: it has no leader, because a quorum of its ingesters is unreachable",
            wanted->shard);
    }
    if (round->waited_long) /* A retry may take as long again. */
        (void)yields(fan->limits);
    return tide_diag_err(fan->diag,
                         wanted->why == TIDE_ERR_STALE_ROUTING || wanted->why == TIDE_ERR_OVERLOADED
                             ? TIDE_ERR_UNAVAILABLE
                             : wanted->why,
                         "shard %u: %s", wanted->shard,
                         wanted->detail[0] != '\0' ? wanted->detail : tide_err_text(wanted->why));
}

static enum tide_err report_missing(const struct tide__read_round *round)
{
    const struct tide_read_fanout *fan = round->fan;

    for (size_t i = 0; i < round->wanted_count; i++) {
        const struct tide__read_shard *wanted = &round->wanted[i];

        if (wanted->answered)
            continue;
        if (fan->limits == NULL || fan->limits->missing == NULL)
            return fail_for(round, wanted);
        fan->limits->missing(fan->limits->missing_context, wanted->shard, wanted->why,
                             wanted->detail);
    }
    return TIDE_OK;
}

/* Ends a query that may be killing the ingesters. */
static enum tide_err check_deaths(const struct tide__read_round *round)
{
    const struct tide_read_fanout *fan = round->fan;
    const struct tide__read_shard *wanted = tide__read_find_endangered(round);

    if (wanted == NULL)
        return TIDE_OK;
    tide_query_give_up(fan->limits);
    return tide_diag_err(fan->diag, TIDE_ERR_UNAVAILABLE,
                         "shard %u: two of its ingesters have gone away while they served this "
                         "query, so it is not sent again",
                         wanted->shard);
}

static enum tide_err run_rounds(struct tide__read_round *round)
{
    const struct tide__read_shard *unavailable = find_unavailable(round);
    enum tide_err err = TIDE_OK;

    if (unavailable != NULL && needs_quorums(round->fan->limits))
        return tide_diag_err(round->fan->diag, TIDE_ERR_UNAVAILABLE, "shard %u: it has no leader",
                             unavailable->shard);
    set_retry_deadline(round);
    for (uint32_t rounds = 1;; rounds++) {
        err = rounds > 1 ? tide__read_reroute(round) : TIDE_OK;
        if (err == TIDE_OK)
            err = check_deaths(round);
        if (err == TIDE_OK)
            err = send_all(round);
        if (err == TIDE_OK)
            err = wait_all(round);
        if (err == TIDE_OK) {
            tide__read_hedges_resolve(round);
            err = take_responses(round);
        }
        if (err != TIDE_OK || unanswered(round) == 0)
            return err;
        round->begun_ns = 0; /* A new confirmation makes a replica catch up, as with a split. */
        if (!round->goes_on && !tide__read_has_untried_replica(round) &&
            !pause_before_next(round, rounds, &err))
            break;
        tide_metric_add(&shards_retried, (int64_t)unanswered(round));
    }
    if (err == TIDE_OK && round->fan->limits != NULL)
        err = tide_query_check(
            round->fan->limits); /* A passed deadline comes before the errors of calls. */
    if (err == TIDE_OK)
        err = check_deaths(round);
    return err == TIDE_OK ? report_missing(round) : err;
}

enum tide_err tide_read_fanout_run(struct tide_read_fanout *fan)
{
    struct tide__read_round round = {
        .fan = fan, .begun_ns = fan->limits != NULL ? fan->limits->received_mono_ns : 0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    fan->session = tide__read_session_new();
    if (fan->session != NULL)
        err = tide__read_route(&round);
    if (err == TIDE_OK)
        err = run_rounds(&round);
    end_aside(&round, 0);
    if (err == TIDE_OK && fan->handler->index != NULL)
        err = tide__read_ranges_set(&round);
    tide_mem_free(round.wanted);
    tide_mem_free(round.shards);
    return err;
}

void tide_read_fanout_deinit(struct tide_read_fanout *fan)
{
    for (size_t i = 0; i < fan->call_count; i++)
        tide__read_call_release(fan->calls[i]);
    tide_mem_free(fan->calls);
    while (fan->locals != NULL) {
        struct tide_read_local *local = fan->locals;

        fan->locals = local->next;
        if (local->cursor != NULL)
            fan->handler->local_free(local->cursor);
        tide_mem_free(local->shards);
        tide_mem_free(local->ranges);
        tide_mem_free(local);
    }
    tide__read_session_leave(fan->session);
    tide_mem_free(fan->ranges);
    fan->ranges = NULL;
    fan->calls = NULL;
    fan->call_count = 0;
    fan->session = NULL;
}
