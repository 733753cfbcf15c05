/* How a process stores its own metrics. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/ruler/self_scrape.h"
#include "tide/tenant/tenant.h"

#include <pthread.h>

/* A shard that completes the first push at once, and later ones when the test says so. */
struct shard {
    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t changed;
    uint32_t pushes, samples, markers; /* In the last push. Markers are also samples. */
    bool queries;
};

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

static void push(void *context, uint32_t number, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct shard *shard = context;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_result result = {.err = TIDE_OK};
    struct tide_push push;
    uint32_t *refs;

    (void)number;
    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &push), TIDE_OK);
    assert_true(tide_slice_eq(push.tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)));
    refs = tide_arena_new_array(arena, push.series_count + 1, sizeof(*refs));
    assert_non_null(refs);
    for (uint32_t i = 0; i < push.series_count; i++)
        refs[i] = i;
    result.new_refs = refs;
    result.new_ref_count = push.series_count;
    pthread_mutex_lock(&shard->lock);
    shard->pushes++;
    shard->samples = push.sample_count;
    shard->markers = 0;
    for (uint32_t i = 0; i < push.sample_count; i++)
        shard->markers += push.bits[i] == TIDE_STALE_BITS;
    pthread_cond_broadcast(&shard->changed);
    while (!shard->queries && shard->pushes == 2)
        pthread_cond_wait(&shard->changed, &shard->lock);
    pthread_mutex_unlock(&shard->lock);
    done(done_context, &result);
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
}

static bool answer(void *context)
{
    return *(const bool *)context;
}

/* While a shard does not respond, scrapes are skipped. Afterwards only the end of the series is
 * written, and no backlog. */
static void test_self_scrape__sends_one_push_at_a_time_and_ends_with_markers(void **state)
{
    struct shard shard = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    const struct tide_push_sink sink = {.context = &shard, .routing = routing, .push = push};
    bool has_room = true;
    const struct tide_self_scrape_options options = {.sink = &sink,
                                                     .interval_ms = 1,
                                                     .instance = "a:9009",
                                                     .has_room = answer,
                                                     .context = &has_room};
    struct tide_self_scrape *own;

    (void)state;
    assert_int_equal(tide_self_scrape_new(&options, &own), TIDE_OK);
    pthread_mutex_lock(&shard.lock);
    while (shard.pushes < 2)
        pthread_cond_wait(&shard.changed, &shard.lock);
    assert_true(shard.samples > 10); /* process_* and others. */
    assert_int_equal(shard.markers, 0);
    pthread_mutex_unlock(&shard.lock);
    tide_self_scrape_end(own);
    pthread_mutex_lock(&shard.lock);
    shard.queries = true;
    pthread_cond_broadcast(&shard.changed);
    pthread_mutex_unlock(&shard.lock);
    tide_self_scrape_free(own);
    assert_int_equal(shard.pushes, 3);
    assert_true(shard.samples > 10);
    assert_int_equal(shard.markers, shard.samples);
}

static void test_self_scrape__gives_way_while_room_is_short(void **state)
{
    struct shard shard = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    const struct tide_push_sink sink = {.context = &shard, .routing = routing, .push = push};
    bool has_room = false;
    const struct tide_self_scrape_options options = {.sink = &sink,
                                                     .interval_ms = 1,
                                                     .instance = "a:9009",
                                                     .has_room = answer,
                                                     .context = &has_room};
    struct tide_self_scrape *own;

    (void)state;
    assert_int_equal(tide_self_scrape_new(&options, &own), TIDE_OK);
    tide_self_scrape_free(own); /* The first turn has been taken. */
    assert_int_equal(shard.pushes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_self_scrape__sends_one_push_at_a_time_and_ends_with_markers),
        cmocka_unit_test(test_self_scrape__gives_way_while_room_is_short),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
