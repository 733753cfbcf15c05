/* Requests of one process to all others, through an ingester. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "messages_private.h"
#include "support_cluster.h"

#include "tide/base/cond.h"
#include "tide/cluster/broadcast.h"
#include "tide/proto/proto.h"

#include <stdio.h>
#include <stdlib.h>

/* The outcome of a request. The texts of all responses are sorted and joined. */
struct reply {
    pthread_mutex_t lock;
    pthread_cond_t came;
    bool is_there;
    enum tide_err err;
    char texts[256];
    size_t silent_count;
};

static int by_text(const void *a, const void *b)
{
    return tide_slice_cmp(*(const struct tide_slice *)a, *(const struct tide_slice *)b);
}

static void take(void *context, enum tide_err err, const struct tide_diag *diag,
                 const struct tide_cluster_responses *answers)
{
    struct tide_slice texts[RIG_NODES_MAX];
    struct reply *reply = context;
    int at = 0;

    (void)diag;
    assert_true(answers->text_count <= RIG_NODES_MAX);
    for (size_t i = 0; i < answers->text_count; i++)
        texts[i] = answers->texts[i];
    if (answers->text_count > 0)
        qsort(texts, answers->text_count, sizeof(*texts), by_text);
    pthread_mutex_lock(&reply->lock);
    for (size_t i = 0; i < answers->text_count; i++)
        at += snprintf(reply->texts + at, sizeof(reply->texts) - (size_t)at, "%.*s;",
                       TIDE_SLICE_ARGS(texts[i]));
    reply->err = err;
    reply->silent_count = answers->silent_count;
    reply->is_there = true;
    pthread_cond_signal(&reply->came);
    pthread_mutex_unlock(&reply->lock);
}

/* Repeats the request until this many processes have responded or are unreachable: they may not
 * know each other yet. */
static struct reply ask(struct rig *rig, uint32_t index, const char *role, size_t texts,
                        size_t silent)
{
    const struct tide_cluster_request question = {
        .role = role, .about = "names", .tenant = TIDE_SLICE("team"), .item = TIDE_SLICE("one")};

    for (int tries = 0; tries < 600; tries++) {
        struct reply reply = {.lock = PTHREAD_MUTEX_INITIALIZER};
        size_t count = 0;

        tide_cond_init(&reply.came);
        tide_cluster_broadcast(rig->nodes[index].view, &question, take, &reply);
        pthread_mutex_lock(&reply.lock);
        while (!reply.is_there)
            pthread_cond_wait(&reply.came, &reply.lock);
        pthread_mutex_unlock(&reply.lock);
        pthread_cond_destroy(&reply.came);
        for (const char *at = reply.texts; (at = strchr(at, ';')) != NULL; at++)
            count++;
        if (reply.err == TIDE_OK && count == texts && reply.silent_count == silent)
            return reply;
        rig_sleep_ms(100);
    }
    fail_msg("not so many answers");
    abort();
}

static void tell_name(void *context, const struct tide_cluster_request *question,
                      struct tide_buf *out)
{
    tide_buf_printf(out, "%s %s %.*s %.*s", (const char *)context, question->about,
                    TIDE_SLICE_ARGS(question->tenant), TIDE_SLICE_ARGS(question->item));
}

static void tell_too_much(void *context, const struct tide_cluster_request *question,
                          struct tide_buf *out)
{
    (void)context, (void)question;
    for (size_t i = 0; i <= TIDE_CLUSTER_RESPONSE_BYTES_MAX; i++)
        tide_buf_byte(out, 'x');
}

static void test_broadcast__reach_all_other_processes_of_a_role(void **state)
{
    struct rig rig;

    (void)state;
    rig_init(&rig, 3, 1);
    for (uint32_t i = 0; i < 3; i++)
        rig_up(&rig, i);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
    tide_cluster_set_request_handler(rig.nodes[0].view, tell_name, (void *)(uintptr_t) "a");
    tide_cluster_set_request_handler(rig.nodes[1].view, tell_name, (void *)(uintptr_t) "b");
    tide_cluster_set_request_handler(rig.nodes[2].view, tell_name, (void *)(uintptr_t) "c");
    assert_string_equal(ask(&rig, 0, "ingester", 2, 0).texts, "b names team one;c names team one;");
    assert_string_equal(ask(&rig, 2, "ingester", 2, 0).texts, "a names team one;b names team one;");
    (void)ask(&rig, 0, "ingest", 0, 0); /* No process has this role. */

    tide_cluster_set_request_handler(rig.nodes[1].view, tell_too_much, NULL);
    assert_string_equal(ask(&rig, 0, "ingester", 1, 1).texts, "c names team one;");
    rig_deinit(&rig);
}

/* Only the control leader is watched by all, so any other node must send through it. */
static void test_broadcast__reach_all_processes_of_a_large_cluster(void **state)
{
    struct rig rig;

    (void)state;
    rig_init(&rig, 7, 1);
    for (uint32_t i = 0; i < 7; i++)
        rig_up(&rig, i);
    for (uint32_t i = 0; i < 7; i++) {
        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
        tide_cluster_set_request_handler(rig.nodes[i].view, tell_name, (void *)(uintptr_t) "a");
    }
    for (uint32_t i = 0; i < 7; i++)
        (void)ask(&rig, i, "ingester", 6, 0);
    rig_deinit(&rig);
}

/* Never responds while the lock is held. */
static void hang(void *lock, const struct tide_cluster_request *question, struct tide_buf *out)
{
    (void)question, (void)out;
    pthread_mutex_lock(lock);
    pthread_mutex_unlock(lock);
}

/* Broadcasts to all queriers through a node. Returns how many are unreachable. */
static size_t count_silent(struct tide_rpc_channel *channel)
{
    struct tide_buf bytes = {0}, response = {0};
    Cluster__BroadcastRequest request;
    Cluster__ProcessRequest question;
    const Cluster__BroadcastResponse *gathered;
    struct tide_arena *arena;
    enum tide_err err;
    size_t count;

    cluster__process_request__init(&question);
    cluster__broadcast_request__init(&request);
    request.role = (char *)(uintptr_t) "querier";
    request.question = &question;
    tide_proto_write(&request, &bytes);
    err = tide_rpc_call_wait(channel, TIDE__CLUSTER_GATHER, &bytes, 60000, &response, NULL);
    tide_buf_deinit(&bytes);
    if (err == TIDE_ERR_UNAVAILABLE) /* The connection is made first. */
        return 0;
    assert_int_equal(err, TIDE_OK);
    gathered = tide_proto_read_new(&cluster__broadcast_response__descriptor,
                                   tide_buf_view(&response), &arena, &err);
    assert_non_null(gathered);
    count = gathered->n_silent;
    tide_arena_free(arena);
    tide_buf_deinit(&response);
    return count;
}

static void test_broadcast__end_while_the_ingester_opens_its_shards(void **state)
{
    const struct tide_rpc_options rpc = {.pollers = 1};
    struct tide_cluster_view_options options = {.roles = "querier", .address = "q:1"};
    pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    struct tide_rpc_channel *channel;
    struct tide_cluster_view *querier;
    struct rig rig;

    (void)state;
    rig_init(&rig, 1, 1);
    atomic_store(&rig.nodes[0].held_until_ms, INT64_MAX);
    rig_up(&rig, 0);
    assert_int_equal(tide_rpc_channel_new(rig.nodes[0].env, rig.seeds[0], &channel), TIDE_OK);
    options.seeds = rig.seeds;
    options.seed_count = 1;
    assert_int_equal(tide_rpc_env_new(&rpc, &options.env, NULL), TIDE_OK);
    assert_int_equal(tide_cluster_view_new(&options, &querier, NULL), TIDE_OK);
    tide_cluster_set_request_handler(querier, hang, &lock);
    pthread_mutex_lock(&lock);
    while (count_silent(channel) == 0) /* The ingester does not know the querier yet. */
        rig_sleep_ms(50);
    pthread_mutex_unlock(&lock);
    tide_cluster_view_free(querier);
    tide_rpc_env_free(options.env);
    tide_rpc_channel_free(channel);
    rig_deinit(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_broadcast__reach_all_other_processes_of_a_role),
        cmocka_unit_test(test_broadcast__reach_all_processes_of_a_large_cluster),
        cmocka_unit_test(test_broadcast__end_while_the_ingester_opens_its_shards),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
