#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/shardrpc/push.h"

#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <stdio.h>

#define SHARDS 8

/* ---- A node whose shards do what the test says ---- */

enum mood {
    MOOD_STORES,
    MOOD_HOLDS, /* Does not respond until it is released. */
    MOOD_RESPONSES_ERR,
    MOOD_NEEDS_LABELS /* Stores all but abbreviated pushes. */
};

struct held {
    struct held *next;
    struct tide_buf bytes;
    tide_push_done done;
    void *context;
};

struct node {
    struct tide_rpc_env *env;
    struct tide_rpc_server *rpc;
    struct tide_push_server *server;
    struct tide_push_sink sink;
    pthread_mutex_t lock;
    enum mood mood;
    enum tide_err err;
    struct held *held;
    char last[64]; /* The last push, if it is short. */
    _Atomic uint64_t count;
    _Atomic uint64_t bytes;
};

static void response(const struct node *node, tide_push_done done, void *context, enum tide_err err)
{
    static const uint32_t refs[] = {41, 42};
    static const struct tide_push_reject rejects[] = {{3, TIDE_ERR_TOO_OLD}};
    struct tide_push_result result = {.err = err};

    (void)node;
    if (err == TIDE_OK) {
        result.new_refs = refs;
        result.new_ref_count = 2;
        result.rejects = rejects;
        result.reject_count = 1;
    }
    done(context, &result);
}

static void node_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                      void *done_context)
{
    struct node *node = context;
    enum mood mood;
    enum tide_err err;

    assert_in_range(shard, 0, SHARDS - 1);
    pthread_mutex_lock(&node->lock);
    mood = node->mood;
    err = mood == MOOD_STORES ? TIDE_OK : node->err;
    if (mood == MOOD_NEEDS_LABELS && bytes->ptr[0] == TIDE_PUSH_ABBREVIATED)
        err = TIDE_ERR_NOT_FOUND;
    if (bytes->len < sizeof(node->last))
        snprintf(node->last, sizeof(node->last), "%.*s", (int)bytes->len, (const char *)bytes->ptr);
    if (mood == MOOD_HOLDS) {
        struct held *held = tide_mem_new(sizeof(*held));

        *held = (struct held){node->held, *bytes, done, done_context};
        *bytes = (struct tide_buf){0};
        node->held = held;
        atomic_fetch_add(&node->bytes, held->bytes.len);
    }
    pthread_mutex_unlock(&node->lock);
    atomic_fetch_add(&node->count, 1);
    if (mood == MOOD_HOLDS)
        return;
    tide_buf_deinit(bytes);
    response(node, done, done_context, err);
}

static void node_release(struct node *node)
{
    struct held *held;

    pthread_mutex_lock(&node->lock);
    held = node->held;
    node->held = NULL;
    node->mood = MOOD_STORES;
    pthread_mutex_unlock(&node->lock);
    while (held != NULL) {
        struct held *next = held->next;

        response(node, held->done, held->context, TIDE_OK);
        tide_buf_deinit(&held->bytes);
        tide_mem_free(held);
        held = next;
    }
    tide_push_server_flush(node->server);
}

static void check_last(struct node *node, const char *text)
{
    pthread_mutex_lock(&node->lock);
    assert_string_equal(node->last, text);
    pthread_mutex_unlock(&node->lock);
}

static void node_mood(struct node *node, enum mood mood, enum tide_err err)
{
    pthread_mutex_lock(&node->lock);
    node->mood = mood;
    node->err = err;
    pthread_mutex_unlock(&node->lock);
}

static void node_start(struct node *node, struct tide_cluster_view *view, uint32_t id)
{
    struct tide_rpc_options options = {0};
    struct tide_diag diag = {{0}};

    *node = (struct node){.sink = {.context = node, .push = node_push}};
    pthread_mutex_init(&node->lock, NULL);
    assert_int_equal(tide_rpc_env_new(&options, &node->env, &diag), TIDE_OK);
    assert_int_equal(tide_rpc_server_new(node->env, &node->rpc), TIDE_OK);
    assert_int_equal(tide_push_serve(node->rpc, view, &node->sink, &node->server), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(node->rpc, "127.0.0.1:0", &diag), TIDE_OK);
    fake_view_address(view, id, tide_rpc_server_port(node->rpc));
}

/* It dies: its connections break. The responses to the pushes that it held are lost. */
static void node_stop(struct node *node)
{
    tide_rpc_server_stop(node->rpc, 0);
    node_release(node);
    tide_push_server_free(node->server);
    tide_rpc_env_free(node->env);
    pthread_mutex_destroy(&node->lock);
    node->rpc = NULL;
}

/* ---- A client ---- */

struct outcome {
    enum tide_err err;
    uint32_t new_refs[2];
    uint32_t rejected;
    _Atomic uint64_t times;
};

static void on_done(void *context, const struct tide_push_result *result)
{
    struct outcome *outcome = context;

    outcome->err = result->err;
    if (result->err == TIDE_OK) {
        assert_int_equal(result->new_ref_count, 2);
        memcpy(outcome->new_refs, result->new_refs, sizeof(outcome->new_refs));
        assert_int_equal(result->reject_count, 1);
        outcome->rejected = result->rejects[0].index;
    }
    atomic_fetch_add(&outcome->times, 1);
}

static void send_push(const struct tide_push_client *remote, uint32_t shard, struct tide_slice text,
                      struct outcome *outcome)
{
    const struct tide_push_sink *sink = tide_push_client_sink(remote);
    struct tide_buf bytes = {0};

    *outcome = (struct outcome){.err = TIDE_ERR_INTERNAL};
    tide_buf_slice(&bytes, text);
    sink->push(sink->context, shard, &bytes, on_done, outcome);
    sink->flush(sink->context);
    assert_null(bytes.ptr);
}

static struct tide_push_client *client_new(struct tide_cluster_view *view, int64_t timeout_ms)
{
    const struct tide_push_client_options options = {.view = view, .timeout_ms = timeout_ms};
    struct tide_push_client *remote;

    assert_int_equal(tide_push_client_new(&options, &remote), TIDE_OK);
    assert_int_equal(tide_push_client_sink(remote)->routing(remote).shard_count, SHARDS);
    return remote;
}

/* ---- Tests ---- */

static void test_push__results_come_back_from_the_leader(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct node nodes[2];
    struct tide_push_client *remote = client_new(view, 0);
    struct outcome outcome;

    (void)state;
    node_start(&nodes[0], view, 1);
    node_start(&nodes[1], view, 2);
    fake_view_lead(view, 3, 1);
    fake_view_lead(view, 4, 2);
    send_push(remote, 3, TIDE_SLICE("three"), &outcome);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_OK);
    assert_int_equal(outcome.new_refs[1], 42);
    assert_int_equal(outcome.rejected, 3);
    check_last(&nodes[0], "three");
    send_push(remote, 4, TIDE_SLICE("four"), &outcome);
    wait_count(&outcome.times, 1);
    check_last(&nodes[1], "four");
    assert_int_equal(atomic_load(&nodes[0].count), 1);
    node_mood(&nodes[0], MOOD_RESPONSES_ERR, TIDE_ERR_CORRUPT);
    send_push(remote, 3, TIDE_SLICE("bad"), &outcome);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_ERR_CORRUPT);
    assert_int_equal(atomic_load(&nodes[0].count), 2); /* It was not tried again. */
    send_push(remote, SHARDS, TIDE_SLICE("no such shard"), &outcome);
    assert_int_equal(outcome.err, TIDE_ERR_INVALID);
    tide_push_client_free(remote);
    node_stop(&nodes[0]);
    node_stop(&nodes[1]);
    fake_view_free(view);
}

/* The labels of a push are what follows a colon. */
static bool abbreviate(struct tide_slice push, struct tide_buf *out)
{
    tide_buf_slice(out, tide_slice_split(&push, ':'));
    return true;
}

/* Sends a push `count` times, and returns how many the node has got meanwhile. */
static uint64_t attempts(struct tide_push_client *remote, struct node *node, const char *text,
                         unsigned count)
{
    const uint64_t before = atomic_load(&node->count);

    for (unsigned i = 0; i < count; i++) {
        struct outcome outcome;

        send_push(remote, 0, tide_slice_str(text), &outcome);
        wait_count(&outcome.times, 1);
        assert_int_equal(outcome.err, TIDE_OK);
    }
    return atomic_load(&node->count) - before;
}

static void test_push__labels_are_left_out_while_the_leader_knows_them(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    const struct tide_push_client_options options = {.view = view, .abbreviate = abbreviate};
    struct tide_push_client *remote = NULL;
    struct node node;

    (void)state;
    assert_int_equal(tide_push_client_new(&options, &remote), TIDE_OK);
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    assert_int_equal(attempts(remote, &node, "x:labels", 3), 3);
    check_last(&node, "\x80x");
    assert_int_equal(attempts(remote, &node, "many samples:labels", 1), 1);
    check_last(&node, "many samples:labels");

    /* The pushes 1, 3, 7, 15, 31, 63, 127 and 191 try it. */
    node_mood(&node, MOOD_NEEDS_LABELS, TIDE_OK);
    assert_int_equal(attempts(remote, &node, "x:labels", 200), 208);
    check_last(&node, "x:labels");
    node_mood(&node, MOOD_STORES, TIDE_OK);
    assert_int_equal(attempts(remote, &node, "x:labels", 64), 64);
    check_last(&node, "\x80x");
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

static void test_push__many_at_once_are_each_answered_once(void **state)
{
    enum { COUNT = 5000 };
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct outcome *outcomes = tide_mem_array(COUNT, sizeof(*outcomes));
    struct tide_push_client *remote = client_new(view, 0);
    struct node node;

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    for (uint32_t i = 0; i < COUNT; i++)
        send_push(remote, i % SHARDS, TIDE_SLICE("x"), &outcomes[i]);
    for (uint32_t i = 0; i < COUNT; i++) {
        wait_count(&outcomes[i].times, 1);
        assert_int_equal(outcomes[i].err, TIDE_OK);
    }
    tide_push_client_free(remote);
    for (uint32_t i = 0; i < COUNT; i++)
        assert_int_equal(atomic_load(&outcomes[i].times), 1);
    assert_int_equal(atomic_load(&node.count), COUNT);
    node_stop(&node);
    tide_mem_free(outcomes);
    fake_view_free(view);
}

static void test_push__follows_the_leader(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 0);
    struct node nodes[2];
    struct outcome outcome;

    (void)state;
    node_start(&nodes[0], view, 1);
    node_start(&nodes[1], view, 2);
    /* None is known at first; then one that does not lead; then the right one. */
    send_push(remote, 5, TIDE_SLICE("follow"), &outcome);
    sleep_ms(50);
    assert_int_equal(atomic_load(&outcome.times), 0);
    node_mood(&nodes[0], MOOD_RESPONSES_ERR, TIDE_ERR_NOT_LEADER);
    fake_view_lead(view, 5, 1);
    wait_count(&nodes[0].count, 2);
    assert_int_equal(atomic_load(&outcome.times), 0);
    fake_view_lead(view, 5, 2);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_OK);
    assert_int_equal(atomic_load(&nodes[1].count), 1);
    check_last(&nodes[1], "follow");
    tide_push_client_free(remote);
    node_stop(&nodes[0]);
    node_stop(&nodes[1]);
    fake_view_free(view);
}

static void test_push__a_leader_that_dies_is_left(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 0);
    struct outcome outcomes[20];
    struct node nodes[2];

    (void)state;
    node_start(&nodes[0], view, 1);
    node_start(&nodes[1], view, 2);
    fake_view_lead_all(view, 1);
    node_mood(&nodes[0], MOOD_HOLDS, TIDE_OK);
    for (uint32_t i = 0; i < 20; i++)
        send_push(remote, i % SHARDS, TIDE_SLICE("survives"), &outcomes[i]);
    wait_count(&nodes[0].count, 20);
    node_stop(&nodes[0]);
    for (uint32_t i = 0; i < 20; i++)
        assert_int_equal(atomic_load(&outcomes[i].times), 0);
    fake_view_lead_all(view, 2);
    for (uint32_t i = 0; i < 20; i++) {
        wait_count(&outcomes[i].times, 1);
        assert_int_equal(outcomes[i].err, TIDE_OK);
    }
    assert_int_equal(atomic_load(&nodes[1].count), 20);
    tide_push_client_free(remote);
    node_stop(&nodes[1]);
    fake_view_free(view);
}

/* It does not respond and breaks no connection, but its shards get another leader. Its late
 * responses are ignored. */
static void test_push__a_leader_that_hangs_is_left(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 0);
    struct node nodes[2];
    struct outcome outcome, later;
    int64_t start_ms;

    (void)state;
    node_start(&nodes[0], view, 1);
    node_start(&nodes[1], view, 2);
    fake_view_lead_all(view, 1);
    node_mood(&nodes[0], MOOD_HOLDS, TIDE_OK);
    send_push(remote, 1, TIDE_SLICE("taken back"), &outcome);
    wait_count(&nodes[0].count, 1);
    fake_view_lead_all(view, 2);
    start_ms = tide_clock_mono_ms();
    wait_count(&outcome.times, 1);
    assert_in_range(tide_clock_mono_ms() - start_ms, 0, 5000);
    assert_int_equal(outcome.err, TIDE_OK);
    node_release(&nodes[0]);
    fake_view_lead_all(view, 1);
    send_push(remote, 1, TIDE_SLICE("later"), &later);
    wait_count(&later.times, 1);
    assert_int_equal(atomic_load(&outcome.times), 1);
    tide_push_client_free(remote);
    node_stop(&nodes[0]);
    node_stop(&nodes[1]);
    fake_view_free(view);
}

static void test_push__ends_when_nobody_takes_it(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 300);
    struct node node;
    struct outcome none, refused, held;
    int64_t start_ms = tide_clock_mono_ms();

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead(view, 1, 1);
    send_push(remote, 0, TIDE_SLICE("no leader"), &none);
    node_mood(&node, MOOD_RESPONSES_ERR, TIDE_ERR_UNAVAILABLE);
    send_push(remote, 1, TIDE_SLICE("refused"), &refused);
    wait_count(&none.times, 1);
    wait_count(&refused.times, 1);
    assert_in_range(tide_clock_mono_ms() - start_ms, 300, 8000);
    assert_int_equal(none.err, TIDE_ERR_UNAVAILABLE);
    assert_int_equal(refused.err, TIDE_ERR_UNAVAILABLE);
    assert_in_range(atomic_load(&node.count), 0, 12); /* It pauses between. */
    node_mood(&node, MOOD_HOLDS, TIDE_OK);
    send_push(remote, 1, TIDE_SLICE("held"), &held);
    wait_count(&held.times, 1);
    assert_int_equal(held.err, TIDE_ERR_UNAVAILABLE);
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

static void test_push__an_unavailable_shard_is_asked_again(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 60000);
    struct node node;
    struct outcome outcome;

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    node_mood(&node, MOOD_RESPONSES_ERR, TIDE_ERR_UNAVAILABLE);
    send_push(remote, 1, TIDE_SLICE("again"), &outcome);
    wait_count(&node.count, 2);
    node_mood(&node, MOOD_STORES, TIDE_OK);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_OK);
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

/* A process that stops does not wait for leaders that have stopped before it. */
static void test_push__the_end_does_not_wait_for_a_leader(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 3600000);
    struct outcome before, after;

    (void)state;
    send_push(remote, 1, TIDE_SLICE("before"), &before);
    tide_push_client_shutdown(remote, 1);
    send_push(remote, 2, TIDE_SLICE("after"), &after);
    wait_count(&before.times, 1);
    wait_count(&after.times, 1);
    assert_int_equal(before.err, TIDE_ERR_UNAVAILABLE);
    assert_int_equal(after.err, TIDE_ERR_UNAVAILABLE);
    tide_push_client_free(remote);
    fake_view_free(view);
}

static void test_push__a_full_disk_is_told_early(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 60000);
    struct node node;
    struct outcome outcome;

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    node_mood(&node, MOOD_RESPONSES_ERR, TIDE_ERR_DISK_FULL);
    send_push(remote, 1, TIDE_SLICE("x"), &outcome);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_ERR_DISK_FULL);
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

/* A shard that writes blocks takes no old samples for seconds. They must not be sent to it ten
 * times a second. */
static void test_push__a_busy_shard_is_asked_now_and_then(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 1200);
    struct node node;
    struct outcome old;

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    node_mood(&node, MOOD_RESPONSES_ERR, TIDE_ERR_OVERLOADED);
    send_push(remote, 1, TIDE_SLICE("old"), &old);
    wait_count(&old.times, 1);
    assert_int_not_equal(old.err, TIDE_OK);
    assert_in_range(atomic_load(&node.count), 0, 3); /* It waits for 1.2 seconds. */
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

static void test_push__what_is_in_flight_is_bounded(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    const struct tide_push_client_options options = {.view = view, .in_flight_bytes_max = 10};
    struct tide_push_client *remote;
    struct outcome first, hedge;

    (void)state;
    assert_int_equal(tide_push_client_new(&options, &remote), TIDE_OK);
    send_push(remote, 0, TIDE_SLICE("sixsix"), &first);
    send_push(remote, 0, TIDE_SLICE("fives"), &hedge);
    assert_int_equal(atomic_load(&hedge.times), 1);
    assert_int_equal(hedge.err, TIDE_ERR_UNAVAILABLE);
    assert_int_equal(atomic_load(&first.times), 0);
    tide_push_client_free(remote); /* Completes the pushes in flight. */
    assert_int_equal(atomic_load(&first.times), 1);
    assert_int_equal(first.err, TIDE_ERR_UNAVAILABLE);
    fake_view_free(view);
}

static void test_push__shards_led_here_are_reached_directly(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct node here = {.sink = {.context = &here, .push = node_push}};
    struct tide_push_client_options options = {.view = view, .local = &here.sink, .local_node = 2};
    struct tide_push_client *remote;
    struct node node;
    struct outcome outcome;

    (void)state;
    pthread_mutex_init(&here.lock, NULL);
    node_start(&node, view, 1);
    fake_view_lead_all(view, 2);
    assert_int_equal(tide_push_client_new(&options, &remote), TIDE_OK);
    send_push(remote, 0, TIDE_SLICE("direct"), &outcome);
    wait_count(&outcome.times, 1);
    check_last(&here, "direct");
    /* Leadership is lost while it is here. */
    node_mood(&here, MOOD_RESPONSES_ERR, TIDE_ERR_NOT_LEADER);
    send_push(remote, 0, TIDE_SLICE("moves"), &outcome);
    wait_count(&here.count, 3);
    fake_view_lead_all(view, 1);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_OK);
    check_last(&node, "moves");
    tide_push_client_free(remote);
    node_stop(&node);
    pthread_mutex_destroy(&here.lock);
    fake_view_free(view);
}

/* A shard that responds slowly: the peer is not read from once too much is pending, and again when
 * there is room. */
static void test_push__a_slow_server_slows_its_peer(void **state)
{
    enum { COUNT = 40, BYTES = 4 << 20 };
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 60000);
    struct outcome *outcomes = tide_mem_array(COUNT, sizeof(*outcomes));
    uint8_t *bytes = tide_mem_new(BYTES);
    struct node node;

    (void)state;
    node_start(&node, view, 1);
    fake_view_lead_all(view, 1);
    node_mood(&node, MOOD_HOLDS, TIDE_OK);
    for (uint32_t i = 0; i < COUNT; i++)
        send_push(remote, 0, (struct tide_slice){bytes, BYTES}, &outcomes[i]);
    wait_count(&node.bytes, (uint64_t)64 << 20);
    sleep_ms(100);
    assert_in_range(atomic_load(&node.bytes), (uint64_t)64 << 20, (uint64_t)72 << 20);
    node_release(&node);
    for (uint32_t i = 0; i < COUNT; i++) {
        wait_count(&outcomes[i].times, 1);
        assert_int_equal(outcomes[i].err, TIDE_OK);
    }
    tide_push_client_free(remote);
    node_stop(&node);
    tide_mem_free(outcomes);
    tide_mem_free(bytes);
    fake_view_free(view);
}

/* Bootstrapped again on the same address, it is another cluster. */
static void test_push__another_cluster_is_refused(void **state)
{
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    struct tide_cluster_view *other = fake_view_new(SHARDS);
    struct tide_push_client *remote = client_new(view, 300);
    struct node node;
    struct outcome outcome;

    (void)state;
    memset(other->map.cluster_id, 9, sizeof(other->map.cluster_id));
    node_start(&node, other, 1);
    fake_view_address(view, 1, tide_rpc_server_port(node.rpc));
    fake_view_lead_all(view, 1);
    send_push(remote, 1, TIDE_SLICE("x"), &outcome);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_ERR_UNAVAILABLE);
    assert_int_equal(atomic_load(&node.count), 0);
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
    fake_view_free(other);
}

static void test_push__a_shard_without_a_leader_leaves_room_for_others(void **state)
{
    static const uint8_t bytes[1024];
    static struct outcome waiting[100];
    struct tide_cluster_view *view = fake_view_new(SHARDS);
    const struct tide_push_client_options options = {
        .view = view, .timeout_ms = 600000, .in_flight_bytes_max = 64 * sizeof(bytes)};
    struct tide_push_client *remote;
    struct outcome outcome;
    struct node node;

    (void)state;
    assert_int_equal(tide_push_client_new(&options, &remote), TIDE_OK);
    node_start(&node, view, 1);
    fake_view_lead(view, 1, 1);
    view->leaderless = 1;
    for (size_t i = 0; i < 100; i++)
        send_push(remote, 0, (struct tide_slice){bytes, sizeof(bytes)}, &waiting[i]);
    assert_int_equal(waiting[99].err, TIDE_ERR_UNAVAILABLE);
    send_push(remote, 1, (struct tide_slice){bytes, sizeof(bytes)}, &outcome);
    wait_count(&outcome.times, 1);
    assert_int_equal(outcome.err, TIDE_OK);
    fake_view_lead(view, 0, 1);
    wait_count(&waiting[0].times, 1);
    assert_int_equal(waiting[0].err, TIDE_OK);
    tide_push_client_free(remote);
    node_stop(&node);
    fake_view_free(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push__results_come_back_from_the_leader),
        cmocka_unit_test(test_push__a_shard_without_a_leader_leaves_room_for_others),
        cmocka_unit_test(test_push__many_at_once_are_each_answered_once),
        cmocka_unit_test(test_push__labels_are_left_out_while_the_leader_knows_them),
        cmocka_unit_test(test_push__follows_the_leader),
        cmocka_unit_test(test_push__a_leader_that_dies_is_left),
        cmocka_unit_test(test_push__a_leader_that_hangs_is_left),
        cmocka_unit_test(test_push__ends_when_nobody_takes_it),
        cmocka_unit_test(test_push__an_unavailable_shard_is_asked_again),
        cmocka_unit_test(test_push__the_end_does_not_wait_for_a_leader),
        cmocka_unit_test(test_push__a_full_disk_is_told_early),
        cmocka_unit_test(test_push__a_busy_shard_is_asked_now_and_then),
        cmocka_unit_test(test_push__what_is_in_flight_is_bounded),
        cmocka_unit_test(test_push__shards_led_here_are_reached_directly),
        cmocka_unit_test(test_push__a_slow_server_slows_its_peer),
        cmocka_unit_test(test_push__another_cluster_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
