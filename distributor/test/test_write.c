#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "distributor_private.h"
#include "write_request_private.h"

#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

#include <pthread.h>

#define NOW_MS 1700000000000
#define SHARDS 4u

/* A shard that fails the first pushes, and a sender that waits for its response. */
struct world {
    enum tide_err why;
    enum tide_err others;    /* The error of the other shards. */
    uint64_t inflight_bytes; /* For all requests; 0: the default. */
    unsigned failures;       /* How many pushes to the first shard fail. */
    unsigned series;         /* 0: one. */
    bool returns;            /* Failed pushes come back. */
    unsigned pushes[SHARDS];
    uint32_t first; /* The first shard that got a push. */

    pthread_mutex_t lock;
    pthread_cond_t answered;
    int status; /* 0: none yet. */
};

/* Returns the number of all pushes. */
static unsigned sum(const struct world *w)
{
    unsigned pushes = 0;

    for (unsigned i = 0; i < SHARDS; i++)
        pushes += w->pushes[i];
    return pushes;
}

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(SHARDS);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct world *w = context;
    struct tide_push_result result = {.err = TIDE_OK};

    assert_in_range(shard, 0, SHARDS - 1);
    if (sum(w) == 0)
        w->first = shard;
    if (w->pushes[shard]++ < w->failures && shard == w->first) {
        result.err = w->why;
        result.rest = w->returns ? bytes : NULL;
    }
    if (shard != w->first)
        result.err = w->others;
    done(done_context, &result);
    tide_buf_deinit(bytes);
}

static const char *no_text(void *context, int status, const char *text,
                           const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    (void)context, (void)status, (void)text, (void)outcome, (void)body;
    return "text/plain";
}

static void respond(void *context, int status, const char *content_type, struct tide_buf *body)
{
    struct world *w = context;

    (void)content_type;
    tide_buf_deinit(body);
    pthread_mutex_lock(&w->lock);
    w->status = status;
    pthread_cond_signal(&w->answered);
    pthread_mutex_unlock(&w->lock);
}

/* Writes a sample of each series, and returns the status of the response. */
static int write_one(struct world *w)
{
    const struct tide_push_sink sink = {.context = w, .push = push, .routing = routing};
    struct tide_distributor_options options = {.sink = &sink,
                                               .limits = tide_write_limits_default,
                                               .cache_series_max = 100,
                                               .in_flight_bytes_max = w->inflight_bytes};
    const struct tide__write_caller caller = {.context = w, .respond = respond};
    const struct tide_sample sample = {NOW_MS, 1};
    struct tide__protocol protocol = tide__remote_write;
    struct tide__write_body body = {
        .protocol = &protocol, .tenant = TIDE_SLICE("team-a"), .encoding = TIDE_ENCODING_IDENTITY};
    struct tide_distributor *distributor;
    struct tide_buf bytes = {0};

    protocol.respond = no_text; /* The other one needs an exchange. */
    pthread_mutex_init(&w->lock, NULL);
    pthread_cond_init(&w->answered, NULL);
    for (unsigned i = 0; i < w->series + (w->series == 0); i++) {
        const uint8_t name = (uint8_t)('a' + i);
        const struct tide_label pair = {TIDE_SLICE("__name__"), {&name, 1}};

        tide_write_encode_series(&bytes, (struct tide_labels){&pair, 1}, &sample, 1, NULL, 0);
    }
    body.bytes = tide_buf_view(&bytes);
    assert_int_equal(tide_usage_new(&options.usage), TIDE_OK);
    assert_int_equal(tide_distributor_new(&options, &distributor), TIDE_OK);
    tide__write(distributor, &caller, &body, TIDE_OK, NULL);
    pthread_mutex_lock(&w->lock);
    while (w->status == 0)
        pthread_cond_wait(&w->answered, &w->lock);
    pthread_mutex_unlock(&w->lock);
    tide_distributor_free(distributor);
    tide_usage_free(options.usage);
    tide_buf_deinit(&bytes);
    pthread_cond_destroy(&w->answered);
    pthread_mutex_destroy(&w->lock);
    return w->status;
}

static void test_write__waits_until_a_shard_takes_old_samples(void **state)
{
    struct world w = {.why = TIDE_ERR_OVERLOADED, .failures = 3};

    (void)state;
    assert_int_equal(write_one(&w), 204);
    assert_int_equal(sum(&w), 4);
}

/* The others have their samples in their logs already. */
static void test_write__sends_again_only_what_came_back(void **state)
{
    struct world w = {.why = TIDE_ERR_OVERLOADED, .failures = 2, .series = 26, .returns = true};

    (void)state;
    assert_int_equal(write_one(&w), 204);
    for (unsigned i = 0; i < SHARDS; i++)
        assert_int_equal(w.pushes[i], i == w.first ? 3 : 1);
}

static void test_write__answers_other_errors_at_once(void **state)
{
    struct world w = {.why = TIDE_ERR_UNAVAILABLE, .failures = 1};

    (void)state;
    assert_int_equal(write_one(&w), 503);
    assert_int_equal(sum(&w), 1);
}

/* Each shard counts its own tenants, so only some may refuse a new one. */
static void test_write__asks_for_a_retry_whichever_shard_responds_first(void **state)
{
    struct world one = {
        .why = TIDE_ERR_LIMIT, .others = TIDE_ERR_UNAVAILABLE, .failures = 1, .series = 26};
    struct world other = {
        .why = TIDE_ERR_UNAVAILABLE, .others = TIDE_ERR_LIMIT, .failures = 1, .series = 26};

    (void)state;
    assert_int_equal(write_one(&one), 503);
    assert_int_equal(write_one(&other), 503);
}

/* Otherwise requests that wait for one shard would take the room of all others. */
static void test_write__waits_only_while_others_find_room(void **state)
{
    struct world w = {.why = TIDE_ERR_OVERLOADED, .failures = 1, .inflight_bytes = 1};

    (void)state;
    assert_int_equal(write_one(&w), 503);
    assert_int_equal(sum(&w), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_write__waits_until_a_shard_takes_old_samples),
        cmocka_unit_test(test_write__sends_again_only_what_came_back),
        cmocka_unit_test(test_write__answers_other_errors_at_once),
        cmocka_unit_test(test_write__asks_for_a_retry_whichever_shard_responds_first),
        cmocka_unit_test(test_write__waits_only_while_others_find_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
