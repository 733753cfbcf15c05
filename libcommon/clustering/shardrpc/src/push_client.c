/* Sends pushes to the leaders of their shards. A push is in one of three states:
 *
 *   parked   at its shard, if no leader is known or the last one did not accept the push. The timer
 *            tries it again after a pause.
 *   linked   at the link to its leader, waiting for its batch to be sent or for its response
 *   local    in the sink of this process, if this process leads the shard
 *
 * It leaves when it gets a response, when its deadline has passed, or when the sink is freed. Its
 * bytes are kept until then. Each try has its own id, so a late response to an earlier try is
 * ignored.
 *
 * A push that consists mostly of labels is first sent abbreviated, with hashes in their place. If
 * the leader lacks one of the series, it says so at once, and the whole push follows. */
#include "tide/shardrpc/push.h"

#include "handshake_private.h"
#include "push_batching_private.h"
#include "push_wire_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/rpc/link.h"

#define TIMEOUT_MS_DEFAULT 10000
#define IN_FLIGHT_BYTES_MAX_DEFAULT ((uint64_t)256 << 20)
#define TICK_MS 20
/* If a push has no response after this time, the sink checks whether its shard has another leader.
 */
#define SUSPECT_MS 250
/* After this time, it also has the route to the leader checked. */
#define PROBE_MS 1000
/* Pause of a push whose old samples have to wait until its shard has written blocks, which takes
 * seconds. */
#define OVERLOADED_MS 500
/* The bulkhead for unavailable shards: together they get so many pushes, and this part of the bytes
 * in flight. Each push that waits holds the memory and the connection of its request. */
#define BULKHEAD_PUSHES_MAX 32u
#define BULKHEAD_BYTES_PART 64u

TIDE_COUNTER(sent_pushes, "tide_shardrpc_pushes_sent_total", "",
             "Pushes sent to shards of other processes, including retries.");
TIDE_COUNTER(sent_bytes, "tide_shardrpc_pushes_sent_bytes_total", "",
             "Bytes of pushes sent to shards of other processes.");
TIDE_COUNTER(
    retries, "tide_shardrpc_pushes_retried_total", "",
    "Pushes retried because there was no leader, the connection broke, or the node rejected them.");
TIDE_COUNTER(failures, "tide_shardrpc_pushes_failed_total", "",
             "Pushes that failed because no leader accepted them in time.");
TIDE_COUNTER(abbreviated, "tide_shardrpc_pushes_abbreviated_total", "",
             "Pushes sent with hashes in place of the labels of their series.");
TIDE_COUNTER(abbreviation_misses, "tide_shardrpc_pushes_abbreviation_misses_total", "",
             "Abbreviated pushes that were sent again with labels, because a series was new.");
TIDE_GAUGE(in_flight, "tide_shardrpc_pushes_in_flight_bytes", "",
           "Bytes of pushes awaiting a response.");

enum place { PARKED, WAITING, SENT, LOCAL };

struct link;

struct push {
    struct tide_push_client *sink;
    struct push *all_before, *all_next; /* All pushes of the sink, oldest first, which is also the
                                           order of their deadlines. */
    struct push *before, *next;         /* Neighbours in the list of its state. */
    enum place place;
    struct link *link; /* WAITING, SENT. */
    uint64_t id;       /* SENT: number of this attempt. */
    uint32_t shard;
    bool in_bulkhead;    /* Its shard was unavailable when it came. */
    bool is_abbreviated; /* SENT: in this attempt. */
    bool needs_labels;   /* A leader has lacked one of its series. */
    enum tide_err why;   /* Result of the last attempt. */
    int64_t linked_ms;   /* Unless PARKED: when it was routed. */
    int64_t deadline_ms;
    int64_t full_since_ms; /* Since when its leader's disk is full; 0: it is not. */
    int64_t rest_ms;       /* PARKED: it is not tried before this time. */
    struct tide_buf bytes;
    tide_push_done done; /* NULL: a copy has replaced this LOCAL push. */
    void *done_context;
};

struct push_list {
    struct push *first, *last;
};

struct shard_state {
    struct push_list parked;
    int64_t next_try_ms;
    uint32_t failures; /* Consecutive. */
    uint32_t pushes;
    uint32_t abbreviation_misses; /* Consecutive, up to tide_knobs.push_abbreviation_misses_max. */
    uint32_t whole_pushes_left;   /* So many are not abbreviated, although they could be. */
    bool timed_out;               /* A push has reached its deadline, and none was stored since. */
};

/* The link to one node. Lives as long as the sink. */
struct link {
    struct tide_rpc_link rpc;
    struct tide_push_client *sink;
    struct link *next;
    uint32_t node;
    struct push_list waiting;
    struct push_list sent;
    uint64_t next_id;    /* Number of the next push that is sent. */
    struct push **slots; /* Sent pushes by id modulo slot_count; NULL: completed or given up. */
    size_t slot_count;   /* A power of two. */
    uint64_t oldest_id;  /* No lower id is in slots. */
    int64_t looked_ms;   /* When requeue() last ran. */
    struct tide_arena *arena; /* Memory for responses; only take_responses() uses it. */
};

struct tide_push_client {
    struct tide_push_sink sink;
    struct tide_push_client_options options;

    pthread_mutex_t lock; /* Guards the fields up to the blank line, pushes and links. */
    struct push *all_first, *all_last;
    struct link *links;
    struct shard_state *shards; /* TIDE_SHARDS_MAX of them. */
    uint32_t shard_count;       /* The shards of the routing when a push last needed more. */
    uint64_t bytes;
    uint64_t bulkhead_pushes, bulkhead_bytes;
    uint64_t local_out;
    int64_t local_looked_ms; /* When requeue_local() last ran. */
    struct tide__push_batch batch;
    struct push_list over; /* Pushes that failed; the timer calls their done(). */
    bool asleep;           /* The timer does nothing until it is woken. */
    bool stopping;
    int64_t until_ms; /* No push waits longer: tide_push_client_shutdown(). INT64_MAX: not called
                         yet. */

    pthread_cond_t ended; /* The last local push has completed. */
    struct tide_worker *timer;
};

/* ---- Lists ---- */

static void list_add(struct push_list *list, struct push *push)
{
    push->before = list->last;
    push->next = NULL;
    if (list->last != NULL)
        list->last->next = push;
    else
        list->first = push;
    list->last = push;
}

static void list_remove(struct push_list *list, struct push *push)
{
    if (push->before != NULL)
        push->before->next = push->next;
    else
        list->first = push->next;
    if (push->next != NULL)
        push->next->before = push->before;
    else
        list->last = push->before;
}

static void all_add(struct tide_push_client *sink, struct push *push)
{
    push->all_before = sink->all_last;
    if (sink->all_last != NULL)
        sink->all_last->all_next = push;
    else
        sink->all_first = push;
    sink->all_last = push;
    sink->bytes += push->bytes.len;
    sink->shards[push->shard].pushes++;
    sink->bulkhead_pushes += push->in_bulkhead;
    sink->bulkhead_bytes += push->in_bulkhead ? push->bytes.len : 0;
    tide_metric_add(&in_flight, (int64_t)push->bytes.len);
}

static void all_remove(struct push *push)
{
    struct tide_push_client *sink = push->sink;

    if (push->all_before != NULL)
        push->all_before->all_next = push->all_next;
    else
        sink->all_first = push->all_next;
    if (push->all_next != NULL)
        push->all_next->all_before = push->all_before;
    else
        sink->all_last = push->all_before;
    sink->bytes -= push->bytes.len;
    sink->shards[push->shard].pushes--;
    sink->bulkhead_pushes -= push->in_bulkhead;
    sink->bulkhead_bytes -= push->in_bulkhead ? push->bytes.len : 0;
    tide_metric_add(&in_flight, -(int64_t)push->bytes.len);
}

/* ---- States; with the lock ---- */

static struct push **slot_of(const struct link *link, uint64_t id)
{
    return &link->slots[id & (link->slot_count - 1)];
}

/* Makes room for next_id among the slots. Returns false if there is no memory. */
static bool slots_grow(struct link *link)
{
    size_t count = link->slot_count == 0 ? 64 : link->slot_count * 2;
    struct push **slots;

    if (link->next_id - link->oldest_id < link->slot_count)
        return true;
    slots = tide_mem_array(count, sizeof(struct push *));
    if (slots == NULL)
        return false;
    for (uint64_t id = link->oldest_id; id < link->next_id; id++)
        slots[id & (count - 1)] = *slot_of(link, id);
    tide_mem_free(link->slots);
    link->slots = slots;
    link->slot_count = count;
    return true;
}

static void leave(struct push *push)
{
    struct link *link = push->link;

    switch (push->place) {
    case PARKED:
        list_remove(&push->sink->shards[push->shard].parked, push);
        break;
    case WAITING:
        list_remove(&link->waiting, push);
        break;
    case SENT:
        list_remove(&link->sent, push);
        *slot_of(link, push->id) = NULL;
        while (link->oldest_id < link->next_id && *slot_of(link, link->oldest_id) == NULL)
            link->oldest_id++;
        break;
    case LOCAL:
        break;
    }
    push->link = NULL;
}

/* Parks a push that is in no state's list: it is tried again after the shard's pause. */
static void park(struct push *push, enum tide_err why, int64_t now_ms)
{
    struct shard_state *shard = &push->sink->shards[push->shard];

    push->place = PARKED;
    push->why = why;
    if (shard->parked.first == NULL) {
        shard->failures++;
        shard->next_try_ms = now_ms + tide__retry_delay_ms(shard->failures);
    }
    list_add(&shard->parked, push);
}

static void wake_timer(struct tide_push_client *sink)
{
    if (sink->asleep)
        tide_worker_wake(sink->timer);
    sink->asleep = false;
}

/* Fails a push that has left its state and the list of all pushes. The timer calls its done(). */
static void give_up(struct push *push, enum tide_err err)
{
    push->why = err;
    list_add(&push->sink->over, push);
    wake_timer(push->sink);
}

static void push_free(struct push *push)
{
    tide_buf_deinit(&push->bytes);
    tide_mem_free(push);
}

/* Calls done() of failed pushes. The lock is not held. */
static void complete_failed(struct push_list *over)
{
    while (over->first != NULL) {
        struct push *push = over->first;
        const struct tide_push_result result = {.err = push->why};

        list_remove(over, push);
        tide_metric_add(&failures, 1);
        push->done(push->done_context, &result);
        push_free(push);
    }
}

/* Takes the result of an attempt; the push has left its state. Returns true if that is its final
 * result, and false if it was parked to be tried again. */
static bool answered(struct push *push, enum tide_err err, int64_t now_ms)
{
    struct tide_push_client *sink = push->sink;

    if (err == TIDE_OK) {
        sink->shards[push->shard].failures = 0;
        sink->shards[push->shard].timed_out = false;
    }
    if (tide__push_is_full(err) && push->full_since_ms == 0)
        push->full_since_ms = now_ms;
    if (!sink->stopping && now_ms < push->deadline_ms &&
        tide__push_is_retryable(err, push->full_since_ms == 0 ? 0 : now_ms - push->full_since_ms)) {
        TIDE_CODE_PROBE("write: a push is retried");
        tide_metric_add(&retries, 1);
        push->rest_ms = err == TIDE_ERR_OVERLOADED ? now_ms + OVERLOADED_MS : 0;
        park(push, err, now_ms);
        return false;
    }
    all_remove(push);
    return true;
}

/* ---- Abbreviation; with the lock ---- */

/* Returns whether a push is to be sent abbreviated, and then has that form in `out`. */
static bool abbreviate(struct push *push, struct tide_buf *out)
{
    const struct tide_push_client_options *options = &push->sink->options;
    struct shard_state *shard = &push->sink->shards[push->shard];

    if (options->abbreviate == NULL || push->needs_labels)
        return false;
    tide_buf_reset(out);
    tide_buf_byte(out, TIDE_PUSH_ABBREVIATED);
    /* A few labels among many samples are not worth the risk of sending these twice. */
    if (!options->abbreviate(tide_buf_view(&push->bytes), out) || out->failed ||
        out->len > push->bytes.len / 2)
        return false;
    if (shard->whole_pushes_left == 0)
        return true;
    shard->whole_pushes_left--;
    return false;
}

/* Takes the result of an abbreviated push, which has left its state. Returns true if the leader
 * needs the labels; the push then waits at the same link again. */
static bool abbreviation_missed(struct push *push, struct link *link, enum tide_err err,
                                int64_t now_ms)
{
    struct shard_state *shard = &push->sink->shards[push->shard];

    if (err == TIDE_OK)
        shard->abbreviation_misses = 0;
    if (err != TIDE_ERR_NOT_FOUND)
        return false;
    if (shard->abbreviation_misses < tide_knobs.push_abbreviation_misses_max)
        shard->abbreviation_misses++;
    shard->whole_pushes_left = (1u << shard->abbreviation_misses) - 1;
    tide_metric_add(&abbreviation_misses, 1);
    push->needs_labels = true;
    push->place = WAITING;
    push->link = link;
    push->linked_ms = now_ms;
    list_add(&link->waiting, push);
    return true;
}

/* ---- Links ---- */

/* Writes pushes that wait into the next frame. */
static void next_frame(void *context, struct tide_buf *out)
{
    struct link *link = context;
    struct tide_buf short_form = {0};

    while (link->waiting.first != NULL && out->len < tide_knobs.push_frame_bytes &&
           slots_grow(link)) {
        struct push *push = link->waiting.first;
        struct tide_slice bytes;

        push->is_abbreviated = abbreviate(push, &short_form);
        bytes = tide_buf_view(push->is_abbreviated ? &short_form : &push->bytes);
        list_remove(&link->waiting, push);
        if (out->len == 0)
            tide__push_frame_begin(out, link->next_id);
        tide__push_frame_add(out, push->shard, bytes);
        push->place = SENT;
        push->id = link->next_id++;
        *slot_of(link, push->id) = push;
        list_add(&link->sent, push);
        tide_metric_add(&sent_pushes, 1);
        tide_metric_add(&sent_bytes, (int64_t)bytes.len);
        tide_metric_add(&abbreviated, push->is_abbreviated);
    }
    tide_buf_deinit(&short_form);
    tide__push_frame_compress(out);
}

static enum tide_err take_responses(void *context, struct tide_buf *message)
{
    struct link *link = context;
    struct tide_push_client *sink = link->sink;
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide__push_responses responses;
    enum tide_err err = tide__push_responses_open(tide_buf_view(message), &responses);
    bool has_misses = false;

    tide_arena_reset(link->arena);
    while (err == TIDE_OK) {
        struct tide_push_result result;
        struct push *push = NULL;
        uint64_t id;

        err = tide__push_responses_next(&responses, link->arena, &id, &result);
        if (err != TIDE_OK)
            break;
        pthread_mutex_lock(&sink->lock);
        if (id >= link->oldest_id && id < link->next_id)
            push = *slot_of(link, id);
        if (push != NULL) {
            leave(push);
            if (push->is_abbreviated && abbreviation_missed(push, link, result.err, now_ms)) {
                TIDE_CODE_PROBE("references: an abbreviated push names a new series");
                has_misses = true;
                push = NULL;
            } else if (!answered(push, result.err, now_ms)) {
                push = NULL;
            }
        }
        pthread_mutex_unlock(&sink->lock);
        if (push != NULL) {
            push->done(push->done_context, &result);
            push_free(push);
        }
    }
    if (has_misses) { /* These pushes have waited for a batch once already. */
        pthread_mutex_lock(&sink->lock);
        tide_rpc_link_flush(&link->rpc);
        pthread_mutex_unlock(&sink->lock);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* Parks all pushes of the link, since their responses can no longer come. */
static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct link *link = context;
    const int64_t now_ms = tide_clock_mono_ms();
    struct push *push;

    (void)detail;
    if (err == TIDE_ERR_UNAVAILABLE)
        tide_cluster_view_probe(link->sink->options.view, link->node);
    while ((push = link->sent.first != NULL ? link->sent.first : link->waiting.first) != NULL) {
        leave(push);
        if (answered(push, TIDE_ERR_UNAVAILABLE, now_ms))
            give_up(push, TIDE_ERR_UNAVAILABLE);
    }
}

static struct tide_rpc_channel *send_hello(void *context, struct tide_buf *hello)
{
    const struct link *link = context;
    const struct tide_push_client_options *options = &link->sink->options;

    if (!tide__hello_write(options->view, options->local_node, link->node, hello))
        return NULL;
    return tide_cluster_view_channel(options->view, link->node);
}

static const struct tide_rpc_link_owner link_owner = {.method = "/tide.Push/Stream",
                                                      .tcp = true,
                                                      .open = send_hello,
                                                      .next = next_frame,
                                                      .message = take_responses,
                                                      .closed = on_closed};

static void link_free(struct link *link)
{
    tide_mem_free(link->slots);
    tide_arena_free(link->arena);
    tide_mem_free(link);
}

static struct link *link_new(struct tide_push_client *sink, uint32_t node)
{
    struct link *link = tide_mem_new(sizeof(*link));

    if (link == NULL)
        return NULL;
    link->arena = tide_arena_new(0);
    if (link->arena == NULL) {
        link_free(link);
        return NULL;
    }
    link->sink = sink;
    link->node = node;
    tide_rpc_link_init(&link->rpc, &link_owner, link, &sink->lock, node);
    link->next = sink->links;
    sink->links = link;
    return link;
}

/* Returns the link to node if its stream is open or can be opened, otherwise NULL. The lock is
 * held. */
static struct link *link_to(struct tide_push_client *sink, uint32_t node)
{
    struct link *link = sink->links;

    while (link != NULL && link->node != node)
        link = link->next;
    if (link == NULL)
        link = link_new(sink, node);
    return link != NULL && tide_rpc_link_open(&link->rpc) ? link : NULL;
}

/* ---- Routing ---- */

static void local_done(void *context, const struct tide_push_result *result)
{
    struct push *push = context;
    struct tide_push_client *sink = push->sink;
    bool over;

    pthread_mutex_lock(&sink->lock);
    over = push->done == NULL || answered(push, result->err, tide_clock_mono_ms());
    pthread_mutex_unlock(&sink->lock);
    if (over) {
        if (push->done != NULL)
            push->done(push->done_context, result);
        push_free(push);
    }
    pthread_mutex_lock(&sink->lock);
    if (--sink->local_out == 0)
        pthread_cond_broadcast(&sink->ended);
    pthread_mutex_unlock(&sink->lock);
}

/* Finds the next destination of a push: the link to the leader of its shard, or the sink of this
 * process if that leads the shard. If neither is there, parks the push. Pushes for the sink of this
 * process are added to local, for dispatch_local() after the lock is released. The lock is held. */
static void route(struct push *push, int64_t now_ms, struct push_list *local)
{
    struct tide_push_client *sink = push->sink;
    const uint32_t node = tide_cluster_view_leader(sink->options.view, push->shard, NULL);

    push->linked_ms = now_ms;
    if (node != 0 && node == sink->options.local_node && sink->options.local != NULL) {
        push->place = LOCAL;
        sink->local_out++;
        list_add(local, push);
        return;
    }
    push->link = node == 0 ? NULL : link_to(sink, node);
    if (push->link == NULL) {
        park(push, TIDE_ERR_UNAVAILABLE, now_ms);
        return;
    }
    push->place = WAITING;
    tide__push_batch_add(&sink->batch, push->bytes.len, push->link->waiting.first == NULL, now_ms);
    list_add(&push->link->waiting, push);
}

/* Returns whether another process has yet to respond to a push. The lock is held. */
static bool awaits_responses(const struct tide_push_client *sink)
{
    for (const struct link *link = sink->links; link != NULL; link = link->next)
        if (link->sent.first != NULL)
            return true;
    return false;
}

/* Sends what waits at links. The lock is held. */
static void flush_all(struct tide_push_client *sink)
{
    for (struct link *link = sink->links; link != NULL; link = link->next)
        if (link->waiting.first != NULL)
            tide_rpc_link_flush(&link->rpc);
}

/* Hands pushes to the sink of this process. It gets copies, because a push goes elsewhere if this
 * process does not lead its shard any more. The lock is not held. */
static void dispatch_local(struct tide_push_client *sink, struct push_list *local)
{
    const struct tide_push_sink *here = sink->options.local;

    while (local->first != NULL) {
        struct push *push = local->first;
        struct tide_buf bytes = {0};

        list_remove(local, push);
        tide_buf_slice(&bytes, tide_buf_view(&push->bytes));
        if (tide_buf_ok(&bytes) == TIDE_OK)
            here->push(here->context, push->shard, &bytes, local_done, push);
        else
            local_done(push, &(struct tide_push_result){.err = TIDE_ERR_NO_MEMORY});
        tide_buf_deinit(&bytes);
    }
}

/* Lets the sink of this process begin with the pushes that it got. The lock is not held. */
static void flush_local(const struct tide_push_client *sink)
{
    const struct tide_push_sink *here = sink->options.local;

    if (here != NULL && here->flush != NULL)
        here->flush(here->context);
}

/* ---- The timer ---- */

/* Fails pushes whose deadline has passed. */
static void expire(struct tide_push_client *sink, int64_t now_ms)
{
    struct push *next;

    for (struct push *push = sink->all_first; push != NULL && push->deadline_ms <= now_ms;
         push = next) {
        next = push->all_next;
        if (push->why != TIDE_ERR_OVERLOADED)
            sink->shards[push->shard].timed_out = true;
        if (push->place == LOCAL)
            continue;
        leave(push);
        all_remove(push);
        give_up(push, tide__push_is_full(push->why) ? push->why : TIDE_ERR_UNAVAILABLE);
    }
}

/* Tries the parked pushes of each shard whose pause is over. */
static void retry_push(struct tide_push_client *sink, int64_t now_ms, struct push_list *local)
{
    for (uint32_t i = 0; i < sink->shard_count; i++) {
        struct shard_state *shard = &sink->shards[i];
        struct push_list parked = shard->parked, resting = {0};

        if (parked.first == NULL || shard->next_try_ms > now_ms)
            continue;
        if (tide_cluster_view_leader(sink->options.view, i, NULL) == 0) {
            shard->next_try_ms = now_ms + TICK_MS;
            continue;
        }
        shard->parked = (struct push_list){0};
        while (parked.first != NULL) {
            struct push *push = parked.first;

            list_remove(&parked, push);
            if (push->rest_ms > now_ms)
                list_add(&resting, push);
            else
                route(push, now_ms, local);
        }
        while (resting.first != NULL) {
            struct push *push = resting.first;

            list_remove(&resting, push);
            list_add(&shard->parked, push);
        }
    }
}

/* Parks the pushes of a list that have been at the link for a while, if their shard has another
 * leader by now. */
static void requeue(struct link *link, const struct push_list *list, int64_t now_ms)
{
    struct push *next;

    for (struct push *push = list->first; push != NULL && now_ms - push->linked_ms >= SUSPECT_MS;
         push = next) {
        const uint32_t leader =
            tide_cluster_view_leader(link->sink->options.view, push->shard, NULL);

        next = push->next;
        if (leader == 0 || leader == link->node)
            continue;
        leave(push);
        tide_metric_add(&retries, 1);
        park(push, TIDE_ERR_UNAVAILABLE, now_ms);
        link->sink->shards[push->shard].next_try_ms = now_ms;
    }
}

/* Does the same for a push in the sink of this process. That sink still refers to the push, so a
 * copy takes its place. */
static void requeue_local(struct push *push, int64_t now_ms)
{
    struct tide_push_client *sink = push->sink;
    const uint32_t leader = tide_cluster_view_leader(sink->options.view, push->shard, NULL);
    struct push *copy =
        leader == 0 || leader == sink->options.local_node ? NULL : tide_mem_new(sizeof(*copy));

    if (copy == NULL)
        return;
    *copy = (struct push){.sink = sink,
                          .all_before = push->all_before,
                          .all_next = push->all_next,
                          .shard = push->shard,
                          .in_bulkhead = push->in_bulkhead,
                          .deadline_ms = push->deadline_ms,
                          .done = push->done,
                          .done_context = push->done_context};
    tide_buf_slice(&copy->bytes, tide_buf_view(&push->bytes));
    if (tide_buf_ok(&copy->bytes) != TIDE_OK) {
        push_free(copy);
        return;
    }
    *(push->all_before != NULL ? &push->all_before->all_next : &sink->all_first) = copy;
    *(push->all_next != NULL ? &push->all_next->all_before : &sink->all_last) = copy;
    push->done = NULL;
    tide_metric_add(&retries, 1);
    park(copy, TIDE_ERR_UNAVAILABLE, now_ms);
}

/* If a node hangs its streams stay open, but its shards get other leaders. Parks pushes that such a
 * node has had for a while, so that they go to the new leaders. */
static void check_stalled_leaders(struct tide_push_client *sink, int64_t now_ms)
{
    for (struct link *link = sink->links; link != NULL; link = link->next) {
        if (now_ms - link->looked_ms < SUSPECT_MS / 2)
            continue;
        link->looked_ms = now_ms;
        if (link->sent.first != NULL && now_ms - link->sent.first->linked_ms >= PROBE_MS)
            tide_cluster_view_probe(sink->options.view, link->node);
        requeue(link, &link->sent, now_ms);
        requeue(link, &link->waiting, now_ms);
    }
    if (sink->local_out == 0 || now_ms - sink->local_looked_ms < SUSPECT_MS)
        return;
    sink->local_looked_ms = now_ms;
    for (struct push *push = sink->all_first; push != NULL; push = push->all_next)
        if (push->place == LOCAL && now_ms - push->linked_ms >= SUSPECT_MS) {
            TIDE_CODE_PROBE("write: a local push goes to the next leader");
            requeue_local(push, now_ms);
        }
}

static int64_t timer_turn(void *context)
{
    struct tide_push_client *sink = context;
    const int64_t now_ms = tide_clock_mono_ms();
    struct push_list over, local = {0};
    int64_t wait_ms;
    bool idle;

    pthread_mutex_lock(&sink->lock);
    expire(sink, now_ms);
    check_stalled_leaders(sink, now_ms);
    retry_push(sink, now_ms, &local);
    if (tide__push_batch_expire(&sink->batch, now_ms))
        flush_all(sink);
    wait_ms = tide__push_batch_left_ms(&sink->batch, now_ms);
    over = sink->over;
    sink->over = (struct push_list){0};
    idle = sink->asleep = sink->all_first == NULL;
    pthread_mutex_unlock(&sink->lock);
    complete_failed(&over);
    dispatch_local(sink, &local);
    flush_local(sink);
    return idle ? TIDE_WORKER_IDLE : wait_ms < TICK_MS ? wait_ms : TICK_MS;
}

/* ---- What callers see ---- */

static struct tide_routing sink_routing(void *context)
{
    return tide_cluster_view_routing(((const struct tide_push_client *)context)->options.view);
}

/* Returns whether there is room for a new push. The lock is held. */
static bool admit(const struct tide_push_client *sink, struct push *push)
{
    const struct shard_state *shard = &sink->shards[push->shard];
    const uint64_t bytes_max = sink->options.in_flight_bytes_max;
    const bool is_leaderless = tide_cluster_view_is_leaderless(sink->options.view, push->shard);

    if (sink->bytes >= bytes_max || push->bytes.len > bytes_max - sink->bytes ||
        (is_leaderless && shard->timed_out))
        return false;
    /* One push always finds out whether a leader responds again. */
    push->in_bulkhead = is_leaderless || (shard->timed_out && shard->pushes > 0);
    return !push->in_bulkhead || (sink->bulkhead_pushes < BULKHEAD_PUSHES_MAX &&
                                  sink->bulkhead_bytes < bytes_max / BULKHEAD_BYTES_PART);
}

static void sink_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                      void *done_context)
{
    struct tide_push_client *sink = context;
    struct push *push = tide_mem_new(sizeof(*push));
    const int64_t now_ms = tide_clock_mono_ms();
    struct push_list local = {0};
    enum tide_err err = TIDE_OK;

    if (push == NULL) {
        tide_buf_deinit(bytes);
        done(done_context, &(struct tide_push_result){.err = TIDE_ERR_NO_MEMORY});
        return;
    }
    *push = (struct push){.sink = sink,
                          .place = PARKED,
                          .shard = shard,
                          .deadline_ms = now_ms + sink->options.timeout_ms,
                          .bytes = *bytes,
                          .done = done,
                          .done_context = done_context};
    *bytes = (struct tide_buf){0};
    pthread_mutex_lock(&sink->lock);
    if (push->deadline_ms > sink->until_ms)
        push->deadline_ms = sink->until_ms;
    if (shard >= sink->shard_count)
        sink->shard_count = sink_routing(sink).shard_count;
    if (shard >= sink->shard_count)
        err = TIDE_ERR_INVALID;
    else if (sink->stopping || !admit(sink, push))
        err = TIDE_ERR_UNAVAILABLE;
    if (err == TIDE_OK) {
        all_add(sink, push);
        wake_timer(sink);
        if (sink->shards[shard].parked.first != NULL) { /* Wait with the others. */
            TIDE_CODE_PROBE("write: a push waits behind others for a leader");
            park(push, TIDE_ERR_UNAVAILABLE, now_ms);
        } else {
            route(push, now_ms, &local);
        }
    }
    pthread_mutex_unlock(&sink->lock);
    if (err != TIDE_OK) {
        done(done_context, &(struct tide_push_result){.err = err});
        push_free(push);
    }
    dispatch_local(sink, &local);
}

static void sink_flush(void *context)
{
    struct tide_push_client *sink = context;

    pthread_mutex_lock(&sink->lock);
    if (tide__push_batch_end_request(&sink->batch, awaits_responses(sink)))
        flush_all(sink);
    else if (sink->batch.requests == 1)
        tide_worker_wake(sink->timer); /* The batch may be due before the next tick. */
    pthread_mutex_unlock(&sink->lock);
    flush_local(sink);
}

enum tide_err tide_push_client_new(const struct tide_push_client_options *options,
                                   struct tide_push_client **out)
{
    struct tide_push_client *sink;

    if (tide_cluster_view_routing(options->view).shard_count == 0)
        return TIDE_ERR_UNAVAILABLE;
    sink = tide_mem_new(sizeof(*sink));
    if (sink != NULL) {
        sink->sink = (struct tide_push_sink){
            .context = sink, .routing = sink_routing, .push = sink_push, .flush = sink_flush};
        sink->shards = tide_mem_array(TIDE_SHARDS_MAX, sizeof(*sink->shards));
    }
    if (sink == NULL || sink->shards == NULL) {
        tide_mem_free(sink);
        return TIDE_ERR_NO_MEMORY;
    }
    sink->options = *options;
    sink->until_ms = INT64_MAX;
    if (sink->options.timeout_ms == 0)
        sink->options.timeout_ms = TIMEOUT_MS_DEFAULT;
    if (sink->options.in_flight_bytes_max == 0)
        sink->options.in_flight_bytes_max = IN_FLIGHT_BYTES_MAX_DEFAULT;
    pthread_mutex_init(&sink->lock, NULL);
    pthread_cond_init(&sink->ended, NULL);
    if (tide_worker_new(timer_turn, sink, 1, &sink->timer) != TIDE_OK) {
        pthread_cond_destroy(&sink->ended);
        pthread_mutex_destroy(&sink->lock);
        tide_mem_free(sink->shards);
        tide_mem_free(sink);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_metrics_register("tide_shardrpc_push");
    *out = sink;
    return TIDE_OK;
}

void tide_push_client_shutdown(struct tide_push_client *sink, int64_t wait_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + wait_ms;

    pthread_mutex_lock(&sink->lock);
    sink->until_ms = until_ms;
    for (struct push *push = sink->all_first; push != NULL; push = push->all_next)
        if (push->deadline_ms > until_ms)
            push->deadline_ms = until_ms;
    pthread_mutex_unlock(&sink->lock);
}

void tide_push_client_free(struct tide_push_client *sink)
{
    struct push *next;

    if (sink == NULL)
        return;
    pthread_mutex_lock(&sink->lock);
    sink->stopping = true;
    pthread_mutex_unlock(&sink->lock);
    tide_worker_free(sink->timer);
    sink->timer = NULL;

    pthread_mutex_lock(&sink->lock);
    for (struct push *push = sink->all_first; push != NULL; push = next) {
        next = push->all_next;
        if (push->place == LOCAL)
            continue;
        leave(push);
        all_remove(push);
        give_up(push, TIDE_ERR_UNAVAILABLE);
    }
    for (struct link *link = sink->links; link != NULL; link = link->next)
        tide_rpc_link_deinit(&link->rpc);
    while (sink->local_out > 0)
        pthread_cond_wait(&sink->ended, &sink->lock);
    pthread_mutex_unlock(&sink->lock);
    complete_failed(&sink->over);
    while (sink->links != NULL) {
        struct link *link = sink->links;

        sink->links = link->next;
        link_free(link);
    }
    pthread_cond_destroy(&sink->ended);
    pthread_mutex_destroy(&sink->lock);
    tide_mem_free(sink->shards);
    tide_mem_free(sink);
}

const struct tide_push_sink *tide_push_client_sink(const struct tide_push_client *sink)
{
    return &sink->sink;
}
