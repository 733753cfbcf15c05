#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

#include "tide/base/clock.h"

#include <stdio.h>

int64_t flush_now_ms;

/* A background thread writes the first reading of the clock. A flush that came before it would let
 * idle series with old samples expire at that reading. */
void flush_await_time(struct store *store)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + 300000;

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        while (atomic_load(&store->ingester->shards[id]->state->now_ms) == INT64_MIN) {
            assert_true(tide_clock_mono_ms() < deadline_ms);
            tide_clock_sleep_ms(1);
        }
}

int flush_setup(void **state)
{
    static struct flush_store a;
    struct tide_objects_options options = {.url = a.objects_dir};
    struct tide_diag diag = {{0}};

    flush_now_ms = tide_clock_wall_ms();
    flush_now_ms += 2 * HOUR_MS - flush_now_ms % HOUR_MS;
    store_init(&a.store);
    snprintf(a.objects_dir, sizeof(a.objects_dir), "%s/objects", a.store.dir);
    assert_int_equal(tide_objects_open(&options, &a.objects, &diag), TIDE_OK);
    a.store.options.objects = a.objects;
    a.store.options.flush_delay_ms = HOUR_MS;
    store_open(&a.store);
    flush_await_time(&a.store);
    *state = &a;
    return 0;
}

int flush_teardown(void **state)
{
    struct flush_store *a = *state;

    store_close(&a->store);
    tide_objects_close(a->objects);
    store_deinit(&a->store);
    return 0;
}

enum tide_err flush_all(struct flush_store *a)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    for (uint32_t shard = 0; err == TIDE_OK && shard < STORE_SHARDS; shard++)
        err = tide_ingester_flush(a->store.ingester, shard, &diag);
    return err;
}

struct adding {
    struct shard_state *state;
    struct tide_block_entry entry;
    enum tide_err err;
};

/* On the loop's thread, which alone changes the state. */
static void add_block(void *context, uint64_t applied)
{
    struct adding *adding = context;

    (void)applied;
    pthread_rwlock_wrlock(&adding->state->lock);
    adding->err = tide__catalog_add(&adding->state->blocks, &adding->entry);
    pthread_rwlock_unlock(&adding->state->lock);
}

void flush_add_block(struct flush_store *a, const char *tenant, int64_t min_ms, int64_t max_ms)
{
    struct tide_shard *shard = tide__shard_use(a->store.ingester, 0);
    struct adding adding = {.state = shard->state,
                            .entry = {.tenant = tide_slice_str(tenant),
                                      .min_ms = min_ms,
                                      .max_ms = max_ms,
                                      .bytes = 1,
                                      .series = 1,
                                      .samples = 1}};
    char name[64];

    snprintf(name, sizeof(name), "%s/0/added", tenant);
    adding.entry.name = tide_slice_str(name);
    assert_int_equal(tide_raft_group_call(shard->group, add_block, &adding), TIDE_OK);
    assert_int_equal(adding.err, TIDE_OK);
    tide__shard_release(shard);
}
