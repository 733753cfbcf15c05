/* Whole compactors over a catalog and a store that a test can look into, and spoil. */
#include "support_world.h"

#include "compactor_private.h"

#include "tide/base/clock.h"

#include "store.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static void test_compactor__makes_one_block_a_range(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct world *w = world_new(seed);

        w->threads = (unsigned)seed;
        for (int round = 0; round < 2; round++) {
            world_bring_some(w, 30);
            world_check(w);
            world_merge_all(w);
            world_check_merged(w);
            assert_int_equal(world_orphans(w), 0);
            assert_int_equal(world_temp_files(w), 0);
        }
        world_free(w);
    }
}

static void test_compactor__adds_downsampled_blocks_beside_raw_ones(void **state)
{
    struct world *w = world_new(4);

    (void)state;
    w->downsamples = true;
    for (int round = 0; round < 3; round++) {
        uint64_t replaced;

        world_bring_some(w, 20);
        if (round > 0)
            world_delete(w, 0, 1, 100, 900);
        world_merge_all(w);
        world_check_merged(w);
        world_check_rows(w);
        replaced = w->shared->replaced;
        world_merge_all(w); /* Nothing is left to do. */
        assert_int_equal(w->shared->replaced, replaced);
    }
    assert_int_equal(world_orphans(w), 0);
    world_free(w);
}

static void test_compactor__rewrites_shared_blocks(void **state)
{
    struct world *w = world_new(5);

    (void)state;
    w->downsamples = true;
    world_bring_some(w, 20);
    world_merge_all(w);
    world_bring_some(w, 2);
    world_delete(w, 0, 1, 100, 900);
    world_share(w, (struct tide_key_range){0, UINT32_MAX / 2});
    world_merge_all(w);
    world_check_merged(w);
    world_check_rows(w);
    for (size_t i = 0; i < w->shared->entry_count; i++)
        assert_int_equal(w->shared->entries[i].entry.share, 0);
    /* No series has this key. */
    world_share(w, (struct tide_key_range){0, 0});
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 0);
    assert_int_equal(world_orphans(w), 0);
    world_free(w);
}

static void test_compactor__rewrites_shared_downsampled_blocks_without_a_raw_one(void **state)
{
    struct world *w = world_new(15);
    const struct fake_entry *entries = w->shared->entries;
    struct tide_block_entry whole;
    uint64_t series = 0;

    (void)state;
    w->downsamples = true;
    for (int i = 0; i < 3; i++)
        assert_true(world_bring(w, 0, 0, 0, 200));
    world_merge_all(w);
    world_expire_samples(w);
    whole = entries[0].entry;
    world_share(w, (struct tide_key_range){0, UINT32_MAX / 2});
    world_merge_all(w);
    for (size_t i = 0; i < SERIES; i++)
        for (size_t tick = 0, before = series; tick < TICKS && series == before; tick++)
            series += w->model[0][i][tick] != 0;
    assert_in_range(series, 1, whole.series - 1);
    assert_int_equal(w->shared->entry_count, 2);
    assert_int_not_equal(entries[0].entry.level, entries[1].entry.level);
    for (size_t i = 0; i < 2; i++) {
        assert_true(tide_level_resolution_ms(entries[i].entry.level) > 0);
        assert_int_equal(entries[i].entry.share, 0);
        assert_int_equal(entries[i].entry.series, series);
        assert_int_equal(entries[i].entry.min_ms, whole.min_ms);
        assert_int_equal(entries[i].entry.max_ms, whole.max_ms);
    }
    world_free(w);
}

/* Samples that arrive when only downsampled data is left for their time are not downsampled. Of two
 * aggregates for one interval, only one would count. */
static void test_compactor__downsamples_a_time_range_once(void **state)
{
    struct world *w = world_new(15);

    (void)state;
    w->downsamples = true;
    /* With fewer samples, the finer resolution would save no space, and be skipped. */
    for (int i = 0; i < 3; i++)
        assert_true(world_bring(w, 0, 0, 0, 200));
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 3);
    world_expire_samples(w);
    assert_int_equal(w->shared->entry_count, 2);
    assert_true(world_bring(w, 0, 0, 50, 90));
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 3);
    world_free(w);
}

/* Otherwise the samples would expire with the raw block, and not with the downsampled ones. */
static void test_compactor__keeps_downsampled_blocks_when_downsampling_is_disabled(void **state)
{
    struct world *w = world_new(15);

    (void)state;
    w->downsamples = true;
    for (int i = 0; i < 3; i++)
        assert_true(world_bring(w, 0, 0, 0, 200));
    world_merge_all(w);
    w->downsamples = false;
    assert_true(world_bring(w, 0, 0, 50, 90));
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 3);
    world_check_rows(w);
    assert_true(world_bring(w, 1, 0, 0, 200)); /* New data is not downsampled. */
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 4);
    world_free(w);
}

static void test_compactor__makes_a_lost_hourly_block_again(void **state)
{
    struct world *w = world_new(15);
    struct fake_catalog *catalog = w->shared;

    (void)state;
    w->downsamples = true;
    for (int i = 0; i < 3; i++)
        assert_true(world_bring(w, 0, 0, 0, 200));
    world_merge_all(w);
    for (size_t i = 0; i < catalog->entry_count; i++)
        if (tide_level_resolution_ms(catalog->entries[i].entry.level) == tide_resolutions_ms[1])
            catalog->entries[i] = catalog->entries[--catalog->entry_count];
    assert_int_equal(catalog->entry_count, 2);
    world_merge_all(w);
    assert_int_equal(catalog->entry_count, 3);
    world_check_rows(w);
    world_free(w);
}

/* If only downsampled blocks are left for the time of replaced results, these blocks are kept. They
 * count as newer than the tombstone, which is then removed. */
static void test_compactor__keeps_downsampled_blocks_of_replaced_samples(void **state)
{
    struct world *w = world_new(15);

    (void)state;
    w->downsamples = true;
    /* With fewer samples, the finer resolution would save no space, and be skipped. */
    for (int i = 0; i < 3; i++)
        assert_true(world_bring(w, 0, 0, 0, 200));
    world_merge_all(w);
    world_expire_samples(w);
    world_delete(w, 0, 0, 50, 60);
    w->shared->tombstones[0].step_ms = TICK_MS;
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 2);
    for (size_t i = 0; i < 2; i++)
        assert_true(w->shared->entries[i].entry.index > w->shared->tombstones[0].index);
    world_free(w);
}

static void interval(void)
{
    nanosleep(&(struct timespec){0, 5000000}, NULL);
}

static void test_compactor__merges_old_blocks_without_a_request(void **state)
{
    struct world *w = world_new(1);
    struct tide_compactor *compactor;

    (void)state;
    for (unsigned tick = 0; tick < 240; tick += 20)
        assert_true(world_bring(w, 0, 0, tick, tick + 20));
    compactor = world_compactor(w, "temp", 0);
    for (size_t blocks = 12; blocks > 1; interval()) { /* The test's time limit is the bound. */
        pthread_mutex_lock(&w->shared->lock);
        blocks = w->shared->entry_count;
        pthread_mutex_unlock(&w->shared->lock);
    }
    tide_compactor_free(compactor);
    world_check_merged(w);
    world_free(w);
}

/* ---- While more comes ---- */

#define MORE_MAX 40u

static struct more {
    struct world *world;
    unsigned brought;
} more;

/* After each merge heads have made another block. */
static enum tide_err replace_and_bring(void *context, uint32_t shard, const Store__Replace *change,
                                       struct tide_diag *diag)
{
    const struct tide_catalog *catalog = context;
    enum tide_err err = catalog->replace(catalog->context, shard, change, diag);

    if (more.brought < MORE_MAX && world_bring(more.world, 0, 0, 0, 40))
        more.brought++;
    return err;
}

static enum tide_err list_as_before(void *context, uint32_t shard,
                                    const struct tide_catalog_sink *sink, uint64_t *index,
                                    struct tide_diag *diag)
{
    const struct tide_catalog *catalog = context;

    return catalog->list(catalog->context, shard, sink, index, diag);
}

static uint32_t count_as_before(void *context)
{
    const struct tide_catalog *catalog = context;

    return catalog->shard_count(catalog->context);
}

static void test_compactor__ends_though_more_blocks_come(void **state)
{
    struct world *w = world_new(8);
    struct tide_catalog catalog = w->catalog;

    (void)state;
    for (unsigned tick = 0; tick < 40; tick += 10)
        assert_true(world_bring(w, 0, 0, tick, tick + 10));
    more = (struct more){w, 0};
    w->catalog = (struct tide_catalog){
        &catalog, count_as_before, list_as_before, replace_and_bring, NULL, NULL};
    world_merge_all(w);
    assert_in_range(more.brought, 1, MORE_MAX - 1);
    w->catalog = catalog;
    world_check(w);
    world_merge_all(w);
    world_check_merged(w);
    world_free(w);
}

/* Before each merge ends, samples of its blocks are deleted and written again. */
static enum tide_err delete_and_replace(void *context, uint32_t shard, const Store__Replace *change,
                                        struct tide_diag *diag)
{
    const struct tide_catalog *catalog = context;
    const unsigned at = more.brought * 4;

    if (more.brought < MORE_MAX / 4) {
        more.brought++;
        world_delete(more.world, 0, 0, at, at + 30);
        assert_true(world_bring(more.world, 0, 0, at + 10, at + 20));
    }
    return catalog->replace(catalog->context, shard, change, diag);
}

static void test_compactor__ends_though_samples_are_deleted(void **state)
{
    struct world *w = world_new(16);
    struct tide_catalog catalog = w->catalog;

    (void)state;
    w->downsamples = true;
    for (unsigned tick = 0; tick < 80; tick += 10)
        assert_true(world_bring(w, 0, 0, tick, tick + 10));
    more = (struct more){w, 0};
    w->catalog = (struct tide_catalog){
        &catalog, count_as_before, list_as_before, delete_and_replace, NULL, NULL};
    while (more.brought < MORE_MAX / 4) {
        world_merge_all(w);
        world_check(w);
    }
    w->catalog = catalog;
    assert_int_equal(w->shared->refused, 0);
    world_merge_all(w);
    world_check_merged(w);
    world_check_rows(w);
    assert_int_equal(world_orphans(w), 0);
    world_free(w);
}

/* ---- Several at once ---- */

struct asker {
    pthread_t thread;
    struct tide_compactor *compactor;
    enum tide_err err;
};

static void *ask(void *context)
{
    struct asker *asker = context;

    asker->err = tide_compactor_compact_all(asker->compactor, tide_clock_mono_ms() + 600000, NULL);
    return NULL;
}

static void test_compactor__shares_work_without_harm(void **state)
{
    struct world *w = world_new(6);
    struct asker askers[4];

    (void)state;
    world_bring_some(w, 60);
    w->shared->awaits_rival = true;
    for (size_t i = 0; i < 4; i++) {
        char temp[16];

        snprintf(temp, sizeof(temp), "temp-%zu", i);
        askers[i].compactor = world_compactor(w, temp, 0);
    }
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&askers[i].thread, NULL, ask, &askers[i]), 0);
    for (size_t i = 0; i < 4; i++)
        pthread_join(askers[i].thread, NULL);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(askers[i].err, TIDE_OK);
        tide_compactor_free(askers[i].compactor);
    }
    assert_true(w->shared->refused > 0); /* They did meet. */
    world_check_merged(w);
    assert_int_equal(world_orphans(w), 0);
    world_free(w);
}

static void test_compactor__merges_all_small_tenants_after_one_planner(void **state)
{
    struct world *w = world_new(19);

    (void)state;
    for (unsigned tick = 0; tick < 40; tick += 10)
        for (uint32_t tenant = 0; tenant < TENANTS; tenant++)
            assert_true(world_bring(w, tenant, 0, tick, tick + 10));
    world_merge_all(w);
    world_check_merged(w);
    assert_int_equal(w->shared->entry_count, 2);
    /* A block has the log index at which its compaction was planned. */
    assert_int_equal(w->shared->entries[0].entry.index, w->shared->entries[1].entry.index);
    world_free(w);
}

/* The blocks seem large and do not exist, so the list of failures shows the order of the merges. */
static void test_compactor__lets_large_tenants_take_turns(void **state)
{
    static const char *const newest_first[] = {"team-a", "team-a", "team-b", "team-a"};
    struct world *w = world_new(20);
    struct tide_compactor *compactor;
    struct tide_compactor_status status = {.failure_count = 0};

    (void)state;
    for (unsigned i = 0; i < 8; i++) {
        struct fake_entry *entry = &w->shared->entries[i];

        while (!world_bring(w, i / 6, 0, i / 2 * 336, i / 2 * 336 + 300))
            ;
        entry->entry.bytes = (UINT64_C(1) + i) << 20;
        entry->name[strlen(entry->name) - 1] = '_';
    }
    compactor = world_compactor(w, "temp", 0);
    for (; status.failure_count < 4; interval())
        tide_compactor_status(compactor, &status);
    for (size_t i = 0; i < 4; i++)
        assert_string_equal(status.failures[i].tenant, newest_first[i]);
    tide_compactor_free(compactor);
    world_free(w);
}

static void test_compactor__runs_merges_of_a_quarter_of_the_blocks(void **state)
{
    struct tide__shard shards[] = {{.stored_bytes = 100, .ticket = 3, .disk_bytes = 1},
                                   {.stored_bytes = 300, .ticket = 2, .disk_bytes = 200}};
    struct tide_compactor *c = test_calloc(1, sizeof(*c));

    (void)state;
    c->shards[0] = &shards[0];
    c->shards[1] = &shards[1];
    c->shard_count = 2;
    c->options.threads = 2;
    assert_ptr_equal(tide__schedule_next_locked(c), &shards[1]); /* One may always run. */
    c->merging = 1;
    c->disk_bytes = 60;
    assert_null(tide__schedule_next_locked(c)); /* The small one does not overtake it. */
    shards[1].disk_bytes = 40;
    assert_ptr_equal(tide__schedule_next_locked(c), &shards[1]);
    c->merging = 2;
    assert_null(tide__schedule_next_locked(c));
    test_free(c);
}

static void test_compactor__counts_the_disk_for_sorting_the_index(void **state)
{
    struct tide__planner_block block = {.entry = {.bytes = 10000000, .series = 250000}};
    struct tide__job job = {.blocks = &(size_t){0}, .count = 1, .bytes = block.entry.bytes};
    struct tide__shard shard = {.stored_bytes = 100000000,
                                .planner = {.blocks = &block, .block_count = 1},
                                .work = {.jobs = &job, .job_count = 1}};
    struct tide_compactor *c = test_calloc(1, sizeof(*c));

    (void)state;
    pthread_mutex_init(&c->lock, NULL);
    c->shards[0] = &shard;
    c->shard_count = c->merging = c->options.threads = 1; /* So the turn has to wait. */
    assert_false(tide__schedule_turn(c, &shard));
    assert_int_equal(shard.disk_bytes, 18000000);
    pthread_mutex_destroy(&c->lock);
    test_free(c);
}

static bool on_demand(void *context)
{
    return *(const bool *)context;
}

static void test_compactor__on_demand_merges_only_on_request(void **state)
{
    struct world *w = world_new(17);
    bool is_on_demand = true;
    struct tide_compactor_options options = {.catalog = &w->catalog,
                                             .objects = w->objects,
                                             .signals.of[TIDE_SIGNAL_METRICS] = &world_signal,
                                             .identity_seed = SEED,
                                             .on_demand = on_demand,
                                             .on_demand_context = &is_on_demand};
    struct tide_compactor *compactor;
    uint64_t index = 0;
    char path[96];
    enum tide_err err;

    (void)state;
    snprintf(path, sizeof(path), "%s/temp", w->folder);
    options.temp_dir = path;
    for (unsigned tick = 0; tick < 8; tick += 2)
        assert_true(world_bring(w, 0, 1, tick, tick + 2));
    assert_int_equal(tide_compactor_new(&options, &compactor, NULL), TIDE_OK);
    for (int i = 0; i < 10; i++)
        interval();
    assert_int_equal(w->shared->replaced, 0);
    do
        err = tide_compactor_merge(compactor, 1, &index, NULL);
    while (err == TIDE_ERR_BUSY);
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(w->shared->entry_count, 1);
    /* Its successor goes on from the same index, though it has not heard of it. */
    tide_compactor_free(compactor);
    assert_true(world_bring(w, 0, 1, 0, 8));
    assert_int_equal(tide_compactor_new(&options, &compactor, NULL), TIDE_OK);
    for (index = w->shared->index + 1;
         tide_compactor_merge(compactor, 1, &index, NULL) == TIDE_ERR_BUSY;)
        interval();
    tide_compactor_free(compactor);
    world_check_merged(w);
    world_free(w);
}

static void test_compactor__leaves_shards_of_others_alone(void **state)
{
    struct world *w = world_new(7);

    (void)state;
    for (unsigned tick = 0; tick < 8; tick += 2) {
        assert_true(world_bring(w, 0, 0, tick, tick + 2));
        assert_true(world_bring(w, 0, 1, tick, tick + 2));
    }
    w->shared->not_led = 1;
    world_merge_all(w);
    assert_int_equal(w->shared->entry_count, 5);
    world_check(w);
    world_free(w);
}

/* ---- Faults ---- */

static uint64_t not_led_asks(struct world *w)
{
    uint64_t asks;

    pthread_mutex_lock(&w->shared->lock);
    asks = w->shared->not_led_asks;
    pthread_mutex_unlock(&w->shared->lock);
    return asks;
}

/* The client that requested the compaction may have died, or have found the shard's new owner. */
static void test_compactor__gives_up_a_request_when_the_shard_leaves(void **state)
{
    struct world *w = world_new(18);
    struct tide_compactor *compactor;
    uint64_t index = 1;

    (void)state;
    w->shared->not_led = 1;
    compactor = world_compactor(w, "temp", 0);
    while (not_led_asks(w) == 0)
        interval();
    assert_int_equal(tide_compactor_merge(compactor, 1, &index, NULL), TIDE_ERR_BUSY);
    for (unsigned tick = 0; tick < 1000; tick += 20) {
        assert_true(world_bring(w, 0, 0, tick, tick + 20));
        for (index = 0; tide_compactor_merge(compactor, 0, &index, NULL) == TIDE_ERR_BUSY;)
            interval();
    }
    /* Two, and another one each half minute. */
    assert_in_range(not_led_asks(w), 2, 20);
    tide_compactor_free(compactor);
    world_free(w);
}

/* Merges all in a process of its own, which is killed at the nth step. False: it had fewer. */
static bool killed_at(struct world *w, int nth)
{
    int status;
    pid_t pid = fork();

    assert_true(pid >= 0);
    if (pid == 0) {
        struct tide_compactor *compactor = world_compactor(w, "temp", 0);

        fault_set(FAULT_DIE, nth);
        _exit(tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, NULL) !=
              TIDE_OK);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    world_inherit(w);
    assert_true(WIFEXITED(status));
    assert_true(WEXITSTATUS(status) == 0 || WEXITSTATUS(status) == FAULT_STATUS);
    return WEXITSTATUS(status) == FAULT_STATUS;
}

static void test_compactor__survives_being_killed_at_each_step(void **state)
{
    int kills = 0;

    (void)state;
    for (int nth = 1;; nth++) {
        struct world *w = world_new(8);
        bool killed;

        w->downsamples = true;

        for (unsigned tick = 0; tick < 400; tick += 100)
            assert_true(world_bring(w, 0, 0, tick, tick + 60));
        world_delete(w, 0, 0, 0, 50);
        killed = killed_at(w, nth);
        world_check(w);
        /* The blocks that were written, or those that were merged. */
        assert_true(world_orphans(w) <= 5);
        world_merge_all(w);
        world_check_merged(w);
        world_check_rows(w);
        assert_int_equal(world_temp_files(w), 0);
        world_free(w);
        kills += killed;
        if (!killed)
            break;
    }
    assert_true(kills >= 16);
}

static void test_compactor__survives_each_call_that_fails(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct world *w = world_new(9);
        struct tide_compactor *compactor = world_compactor(w, "temp", 0);
        struct tide_diag diag = {""};
        bool happened;
        enum tide_err err;

        for (unsigned tick = 0; tick < 400; tick += 100)
            assert_true(world_bring(w, 0, 0, tick, tick + 60));
        fault_set(FAULT_FAIL, nth);
        err = tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, &diag);
        happened = fault_happened();
        /* Errors of the catalog are followed by another attempt, and errors of the store are
         * reported. */
        if (err != TIDE_OK) {
            assert_int_equal(err, TIDE_ERR_IO);
            assert_true(happened);
            assert_non_null(strstr(diag.text, "shard"));
            assert_int_equal(
                tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, &diag),
                TIDE_OK);
        }
        tide_compactor_free(compactor);
        world_check_merged(w);
        world_free(w);
        if (!happened)
            break;
    }
}

static void test_compactor__names_a_corrupt_block_and_merges_the_others(void **state)
{
    struct world *w = world_new(10);
    struct tide_compactor *compactor;
    struct tide_compactor_status status;
    struct tide_diag diag = {""};
    char path[600], name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    uint8_t byte;
    int fd;

    (void)state;
    for (unsigned tick = 0; tick < 200; tick += 20)
        assert_true(world_bring(w, 0, 0, tick, tick + 20));
    snprintf(name, sizeof(name), "%s", w->shared->entries[4].name);
    snprintf(path, sizeof(path), "%s/store/%s", w->folder, name);
    fd = open(path, O_RDWR);
    assert_true(fd >= 0);
    assert_int_equal(pread(fd, &byte, 1, 60), 1); /* In the first page. */
    byte ^= 4;
    assert_int_equal(pwrite(fd, &byte, 1, 60), 1);
    compactor = world_compactor(w, "temp", 0);
    assert_int_equal(tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, &diag),
                     TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, name));
    assert_int_equal(w->shared->entry_count, 2);
    tide_compactor_status(compactor, &status);
    assert_true(status.failure_count >= 1);
    assert_string_equal(status.failures[0].tenant, "team-a");
    assert_int_equal(status.running_count, 0);
    /* Mended, it is merged, too. */
    byte ^= 4;
    assert_int_equal(pwrite(fd, &byte, 1, 60), 1);
    close(fd);
    assert_int_equal(tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, &diag),
                     TIDE_OK);
    tide_compactor_free(compactor);
    world_check_merged(w);
    world_free(w);
}

/* ---- Deleted samples ---- */

static void test_compactor__erases_what_was_deleted(void **state)
{
    struct world *w = world_new(11);
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1], other[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    uint64_t replaced;

    (void)state;
    assert_true(world_bring(w, 0, 0, 0, 100));
    assert_true(world_bring(w, 0, 0, 400, 500));
    assert_true(world_bring(w, 1, 0, 0, 100));
    world_merge_all(w);
    assert_int_equal(w->shared->replaced, 0);
    for (uint32_t series = 0; series < SERIES; series += 4)
        world_delete(w, 0, series, 50, 450);
    world_merge_all(w);
    world_check_merged(w); /* No sample is left in a block. */
    replaced = w->shared->replaced;
    assert_int_equal(replaced, 2);
    /* Nothing of it is in the block: it stays, and counts as newer, which ends the tombstone. */
    world_delete(w, 0, 0, 50, 60);
    memcpy(name, w->shared->entries[0].name, sizeof(name));
    memcpy(other, w->shared->entries[1].name, sizeof(other));
    world_merge_all(w);
    assert_int_equal(w->shared->replaced, replaced + 1);
    assert_int_equal(w->shared->entry_count, 3);
    assert_true(world_has(w, name));
    assert_true(world_has(w, other));
    /* Nothing is left of a block. */
    for (uint32_t series = 0; series < SERIES; series += 2)
        if (w->shared->tombstone_count < TOMBSTONES_MAX)
            world_delete(w, 1, series, 0, 100);
    world_merge_all(w);
    world_check_merged(w);
    world_free(w);
}

/* A retention by selector is a tombstone that stays, while its end advances. */
static void test_compactor__erases_what_is_past_its_retention(void **state)
{
    struct world *w = world_new(15);
    struct fake_tombstone *retention;
    uint64_t replaced;

    (void)state;
    assert_true(world_bring(w, 0, 0, 0, 100));
    assert_true(world_bring(w, 0, 0, 400, 500));
    world_delete(w, 0, 2, 0, 50);
    retention = &w->shared->tombstones[0];
    retention->index |= TIDE_TOMBSTONE_RETENTION;
    world_merge_all(w);
    world_check_merged(w); /* No sample is left in a block. */
    assert_int_equal(w->shared->tombstone_count, 1);
    replaced = w->shared->replaced;
    assert_true(replaced > 0);
    world_merge_all(w);
    assert_int_equal(w->shared->replaced, replaced);
    world_delete(w, 0, 2, 50, 450);
    w->shared->tombstone_count--;
    retention->max_ms = START_MS + 450 * TICK_MS - 1;
    world_merge_all(w);
    world_check_merged(w);
    assert_true(w->shared->replaced > replaced);
    world_free(w);
}

/* ---- Stopping ---- */

static void test_compactor__stops_in_the_middle(void **state)
{
    struct world *w = world_new(12);
    struct asker asker;
    struct tide_compactor_status status = {.running_count = 0};

    (void)state;
    for (unsigned tick = 0; tick < 200; tick += 20)
        for (uint32_t shard = 0; shard < SHARDS; shard++)
            assert_true(world_bring(w, 0, shard, tick, tick + 20));
    asker.compactor = world_compactor(w, "temp", 1); /* It would take hours. */
    assert_int_equal(pthread_create(&asker.thread, NULL, ask, &asker), 0);
    /* One merge at a time, and the other shard is looked at meanwhile. */
    for (; status.running_count == 0 || status.waiting_merges < SHARDS; interval())
        tide_compactor_status(asker.compactor, &status);
    assert_int_equal(status.running_count, 1);
    assert_int_equal(status.running[0].blocks, 10);
    assert_string_equal(status.running[0].tenant, "team-a");
    assert_true(status.waiting_bytes > status.running[0].bytes);
    tide_compactor_stop(asker.compactor);
    pthread_join(asker.thread, NULL);
    assert_int_equal(asker.err, TIDE_ERR_CANCELED);
    tide_compactor_free(asker.compactor);
    assert_int_equal(w->shared->entry_count, 20);
    assert_int_equal(world_orphans(w), 0);
    assert_int_equal(world_temp_files(w), 0);
    world_check(w);
    world_free(w);
}

static void test_compactor__shares_its_folder_with_none(void **state)
{
    struct world *w = world_new(14);
    struct tide_compactor *first = world_compactor(w, "temp", 0), *second;
    struct tide_compactor_options options = {
        .catalog = &w->catalog, .objects = w->objects, .identity_seed = SEED};
    struct tide_diag diag = {""};
    char path[96];

    (void)state;
    snprintf(path, sizeof(path), "%s/temp", w->folder);
    options.temp_dir = path;
    assert_int_equal(tide_compactor_new(&options, &second, &diag), TIDE_ERR_BUSY);
    assert_non_null(strstr(diag.text, path));
    tide_compactor_free(first);
    assert_int_equal(tide_compactor_new(&options, &second, &diag), TIDE_OK);
    tide_compactor_free(second);
    world_free(w);
}

static void test_compactor__sweeps_its_folder_at_the_start(void **state)
{
    struct world *w = world_new(13);
    char path[96];
    int fd;

    (void)state;
    tide_compactor_free(world_compactor(w, "temp", 0));
    snprintf(path, sizeof(path), "%s/temp/merge-3.block.tmp", w->folder);
    fd = open(path, O_CREAT | O_WRONLY, 0600);
    assert_true(fd >= 0);
    close(fd);
    assert_int_equal(world_temp_files(w), 1);
    tide_compactor_free(world_compactor(w, "temp", 0));
    assert_int_equal(world_temp_files(w), 0);
    world_free(w);
}

static bool fake_changed(void *context, uint32_t shard, uint32_t *seen)
{
    const uint32_t *numbers = context;
    const bool changed = numbers[shard] != *seen;

    *seen = numbers[shard];
    return changed;
}

static void test_compactor__checks_all_shards_that_changed_at_once(void **state)
{
    uint32_t numbers[] = {1, 1, 1};
    const struct tide_catalog catalog = {.context = numbers, .changed = fake_changed};
    struct tide__shard shards[3] = {{.number = 0}, {.number = 1}, {.number = 2}};
    struct tide_compactor *c = test_calloc(1, sizeof(*c));

    (void)state;
    c->env.catalog = &catalog;
    c->shard_count = 3;
    for (uint32_t i = 0; i < 3; i++) {
        c->shards[i] = &shards[i];
        shards[i].is_empty = true;
        shards[i].seen = 1;
        shards[i].next_ms = 500 + 1000 * i;
    }
    assert_true(tide__shard_next_locked(c, 1000)->next_ms > 1000); /* Nothing has changed. */
    /* Together, so that a thread wakes once for all of them. */
    assert_int_equal(shards[2].next_ms, shards[0].next_ms);
    numbers[1] = numbers[2] = 2;
    for (uint32_t i = 1; i < 3; i++) {
        struct tide__shard *next = tide__shard_next_locked(c, 1000000);

        assert_int_equal(next->number, i);
        assert_true(next->next_ms <= 1000000);
        next->busy = true;
    }
    test_free(c);
}

static void test_compactor__checks_many_shards_less_often(void **state)
{
    uint32_t numbers[TIDE_SHARDS_MAX] = {0};
    struct tide__shard *shards = test_calloc(TIDE_SHARDS_MAX, sizeof(*shards));
    const struct tide_catalog catalog = {.context = numbers, .changed = fake_changed};
    struct tide_compactor *c = test_calloc(1, sizeof(*c));

    (void)state;
    c->env.catalog = &catalog;
    for (uint32_t i = 0; i < TIDE_SHARDS_MAX; i++) {
        shards[i] = (struct tide__shard){.number = i, .is_empty = true};
        c->shards[i] = &shards[i];
    }
    c->shard_count = 16;
    assert_int_equal(tide__shard_next_locked(c, 0)->next_ms, 30000);
    c->shard_count = TIDE_SHARDS_MAX;
    assert_int_equal(tide__shard_next_locked(c, 0)->next_ms, 300000);
    test_free(shards);
    test_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_compactor__makes_one_block_a_range),
        cmocka_unit_test(test_compactor__merges_old_blocks_without_a_request),
        cmocka_unit_test(test_compactor__ends_though_more_blocks_come),
        cmocka_unit_test(test_compactor__ends_though_samples_are_deleted),
        cmocka_unit_test(test_compactor__shares_work_without_harm),
        cmocka_unit_test(test_compactor__merges_all_small_tenants_after_one_planner),
        cmocka_unit_test(test_compactor__lets_large_tenants_take_turns),
        cmocka_unit_test(test_compactor__runs_merges_of_a_quarter_of_the_blocks),
        cmocka_unit_test(test_compactor__counts_the_disk_for_sorting_the_index),
        cmocka_unit_test(test_compactor__on_demand_merges_only_on_request),
        cmocka_unit_test(test_compactor__leaves_shards_of_others_alone),
        cmocka_unit_test(test_compactor__gives_up_a_request_when_the_shard_leaves),
        cmocka_unit_test(test_compactor__survives_being_killed_at_each_step),
        cmocka_unit_test(test_compactor__survives_each_call_that_fails),
        cmocka_unit_test(test_compactor__names_a_corrupt_block_and_merges_the_others),
        cmocka_unit_test(test_compactor__erases_what_was_deleted),
        cmocka_unit_test(test_compactor__erases_what_is_past_its_retention),
        cmocka_unit_test(test_compactor__adds_downsampled_blocks_beside_raw_ones),
        cmocka_unit_test(test_compactor__rewrites_shared_blocks),
        cmocka_unit_test(test_compactor__rewrites_shared_downsampled_blocks_without_a_raw_one),
        cmocka_unit_test(test_compactor__downsamples_a_time_range_once),
        cmocka_unit_test(test_compactor__keeps_downsampled_blocks_when_downsampling_is_disabled),
        cmocka_unit_test(test_compactor__makes_a_lost_hourly_block_again),
        cmocka_unit_test(test_compactor__keeps_downsampled_blocks_of_replaced_samples),
        cmocka_unit_test(test_compactor__stops_in_the_middle),
        cmocka_unit_test(test_compactor__shares_its_folder_with_none),
        cmocka_unit_test(test_compactor__sweeps_its_folder_at_the_start),
        cmocka_unit_test(test_compactor__checks_all_shards_that_changed_at_once),
        cmocka_unit_test(test_compactor__checks_many_shards_less_often),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
