/* Heads with a chunk file. test_head_model.c and test_head_threads.c check their query results. */
#include "head_private.h"
#include "support_model.h"

#include "tide/base/mem.h"

#include <fcntl.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#define SERIES 200u
#define SCRAPES 400 /* In a partition. */
#define PARTITION_MS (SCRAPES * INT64_C(1000))
/* Random values take more than this, however they are encoded. */
#define PARTITION_BYTES ((uint64_t)SERIES * SCRAPES * 6)

struct world {
    struct tide_head_options options;
    struct tide_head *head;
};

static struct world world_new(uint64_t free_bytes_min)
{
    struct world w = {.options = tide_head_options_default};

    w.options.partition_ms = PARTITION_MS;
    w.options.chunk_file = model_chunk_file(free_bytes_min);
    assert_int_equal(tide_head_new(&w.options, &w.head), TIDE_OK);
    for (uint32_t i = 0; i < SERIES; i++) {
        const struct tide_labels labels = model_labels(i, &(struct model_series){.target = 0});
        uint32_t ref;

        assert_int_equal(tide_head_series(w.head, tide_labels_identity(TIDE_SLICE("t"), labels, 0),
                                          labels, &ref),
                         TIDE_OK);
    }
    return w;
}

static void world_free(struct world *w)
{
    tide_head_free(w->head);
    tide_chunk_file_close(w->options.chunk_file);
}

/* Keeps the thread of the file away from a head. */
static void detach(struct tide_head *head)
{
    tide__mapping_stop(head);
    head->mapping.task.run = NULL;
}

static uint64_t bits_at(uint32_t ref, int64_t ts_ms)
{
    uint64_t seed = (uint64_t)ts_ms * SERIES + ref;

    return model_random(&seed) >> 2;
}

static void append(struct tide_head *head, uint32_t ref, int64_t ts_ms)
{
    const uint64_t bits = bits_at(ref, ts_ms);
    struct tide_head_rejects rejects = {0};

    assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects), TIDE_OK);
    assert_int_equal(rejects.count, 0);
}

static void fill(struct tide_head *head, int64_t partition)
{
    for (int64_t k = 0; k < SCRAPES; k++)
        for (uint32_t ref = 0; ref < SERIES; ref++)
            append(head, ref, partition * PARTITION_MS + k * 1000);
}

static void assert_samples(struct tide_head *head, uint32_t ref, size_t count)
{
    struct tide_batch batch = {.arena = tide_arena_new(0)};

    assert_int_equal(tide_head_read(head, ref, &batch), TIDE_OK);
    assert_int_equal(batch.series[0].count, count);
    for (size_t i = 0; i < count; i++)
        assert_int_equal(tide_value_bits(batch.series[0].values[i]),
                         bits_at(ref, batch.series[0].times_ms[i]));
    tide_arena_free(batch.arena);
}

static struct tide_head_stats stats_of(struct tide_head *head)
{
    struct tide_head_stats stats;

    tide_head_stats(head, &stats);
    return stats;
}

/* Returns the descriptor of the only regular file without a name that is open for reading and
 * writing. */
static int descriptor(void)
{
    struct stat info;

    for (int fd = 3; fd < 100; fd++)
        if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 0 &&
            (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDWR)
            return fd;
    fail();
    return -1;
}

static struct stat file_info(void)
{
    struct stat info;

    assert_int_equal(fstat(descriptor(), &info), 0);
    return info;
}

/* Waits for the thread of the file, for a minute at most. */
#define AWAIT(condition)                                                                           \
    for (int tries = 0; !(condition); tries++) {                                                   \
        assert_true(tries < 60000);                                                                \
        (void)poll(NULL, 0, 1);                                                                    \
    }

static void test_chunk_file__takes_the_chunks_and_frees_their_space(void **state)
{
    struct world w = world_new(0);
    struct tide_head_frozen *frozen;
    struct tide_buf before, after;

    (void)state;
    fill(w.head, 0);
    fill(w.head, 1);
    AWAIT(stats_of(w.head).bytes_sealed < PARTITION_BYTES / 2);
    assert_true(stats_of(w.head).bytes_mapped > PARTITION_BYTES * 3 / 2);
    assert_true(tide_head_bytes(w.head) < PARTITION_BYTES);
    assert_samples(w.head, 7, 2 * SCRAPES);

    before = model_checkpoint(w.head);
    assert_int_equal(tide_head_freeze(w.head, &frozen), TIDE_OK);
    assert_int_equal(tide_head_truncate(w.head, INT64_MAX), TIDE_OK);
    assert_int_equal(stats_of(w.head).bytes_mapped, 0);
    after = model_write(frozen);
    assert_true(tide_slice_eq(tide_buf_view(&before), tide_buf_view(&after)));
    assert_true(tide_chunk_file_stats(w.options.chunk_file).bytes > PARTITION_BYTES);
    tide_head_frozen_free(frozen);
    AWAIT(tide_chunk_file_stats(w.options.chunk_file).bytes == 0);
    assert_in_range(file_info().st_blocks, 0, 16);
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
    world_free(&w);
}

static void test_chunk_file__uses_empty_segments_again(void **state)
{
    struct tide_chunk_file *file = model_chunk_file(0);
    uint8_t *bytes = tide_mem_new(TIDE__EXTENT_BYTES_MAX);
    struct tide__extent kept, extent;

    (void)state;
    assert_int_equal(tide__chunk_file_write(file, TIDE_SLICE("kept"), false, &kept), TIDE_OK);
    for (int i = 0; i < 50; i++) {
        assert_int_equal(tide__chunk_file_write(file,
                                                (struct tide_slice){bytes, TIDE__EXTENT_BYTES_MAX},
                                                false, &extent),
                         TIDE_OK);
        assert_in_range(extent.segment, 0, 1);
        tide__chunk_file_release(file, &extent);
        AWAIT(tide_chunk_file_stats(file).bytes < TIDE__EXTENT_BYTES_MAX);
    }
    assert_memory_equal(kept.memory, "kept", 4);
    tide_mem_free(bytes);
    tide_chunk_file_close(file);
}

/* The thread of the file is no help here: it does not see a head or a store before it is whole. */
static void test_chunk_file__is_written_while_a_head_is_restored_or_repacked(void **state)
{
    struct world w = world_new(0);
    struct tide_buf bytes;
    struct tide_reader reader;

    (void)state;
    for (int64_t partition = 0; partition < 6; partition++)
        fill(w.head, partition);
    bytes = model_checkpoint(w.head);
    reader = tide_reader(tide_buf_view(&bytes));
    tide_head_free(w.head);
    assert_int_equal(tide_head_restore(&w.options, &reader, &w.head, NULL), TIDE_OK);
    detach(w.head);
    assert_true(stats_of(w.head).bytes_mapped > 5 * PARTITION_BYTES);
    for (uint32_t ref = 0; ref < SERIES * 2 / 3; ref++)
        assert_int_equal(tide_head_remove(w.head, &ref, 1), TIDE_OK);
    assert_int_equal(tide_head_repack(w.head), TIDE_OK);
    assert_in_range(stats_of(w.head).bytes_mapped, PARTITION_BYTES, 3 * PARTITION_BYTES);
    AWAIT(tide_chunk_file_stats(w.options.chunk_file).bytes < 3 * PARTITION_BYTES);
    assert_samples(w.head, SERIES - 1, 6 * SCRAPES);
    tide_buf_deinit(&bytes);
    world_free(&w);
}

static void append_histogram(struct tide_head *head, uint32_t ref, int64_t ts_ms)
{
    const struct tide_histogram h = {.sum = tide_value(bits_at(ref, ts_ms))};
    struct tide_head_rejects rejects = {0};
    struct tide_buf bytes = {0};
    struct tide_slice encoded;

    tide_histogram_encode(&h, &bytes);
    encoded = tide_buf_view(&bytes);
    assert_int_equal(
        tide_head_append_histograms(head, &ref, &ts_ms, &encoded, NULL, 1, 0, NULL, &rejects),
        TIDE_OK);
    assert_int_equal(rejects.count, 0);
    tide_buf_deinit(&bytes);
}

static void test_chunk_file__takes_histograms_and_ooo_chunks(void **state)
{
    struct world w = world_new(0);

    (void)state;
    append(w.head, 0, PARTITION_MS);
    append_histogram(w.head, 1, PARTITION_MS);
    for (int64_t ts_ms = 0; ts_ms < 20000; ts_ms++) {
        append(w.head, 0, ts_ms);
        append_histogram(w.head, 2, ts_ms);
        if (ts_ms < 600)
            append_histogram(w.head, 1, ts_ms);
    }
    detach(w.head);
    model_map(w.head);
    assert_true(stats_of(w.head).bytes_mapped > 40000 * 6);
    assert_true(stats_of(w.head).bytes_out_of_order < 20000);
    assert_true(stats_of(w.head).bytes_histograms < 20000);
    assert_true(tide__is_mapped(&w.head->mapping,
                                tide__histograms_find(&w.head->histograms, 1)->chunks[2]));
    assert_samples(w.head, 0, 20001);
    assert_int_equal(tide_head_truncate(w.head, PARTITION_MS), TIDE_OK);
    assert_int_equal(stats_of(w.head).bytes_mapped, 0);
    AWAIT(tide_chunk_file_stats(w.options.chunk_file).bytes == 0);
    world_free(&w);
}

/* Using the numbers of dropped slabs again changes the oldest chunk of a series. */
static void test_chunk_file__lets_chains_be_cut(void **state)
{
    struct world w = world_new(0);

    (void)state;
    fill(w.head, 0);
    fill(w.head, 1);
    AWAIT(stats_of(w.head).bytes_sealed < PARTITION_BYTES / 2);
    w.head->slab_pool.dead_count = TIDE__SLABS_MAX;
    assert_int_equal(tide_head_truncate(w.head, PARTITION_MS), TIDE_OK);
    assert_int_equal(w.head->slab_pool.dead_count, 0);
    fill(w.head, 2);
    AWAIT(stats_of(w.head).bytes_sealed < PARTITION_BYTES / 2);
    for (uint32_t ref = 0; ref < SERIES; ref++)
        assert_samples(w.head, ref, 2 * SCRAPES);
    world_free(&w);
}

static void test_chunk_file__leaves_the_reserve_of_the_disk(void **state)
{
    struct world w = world_new(UINT64_MAX);

    (void)state;
    fill(w.head, 0);
    AWAIT(tide_chunk_file_stats(w.options.chunk_file).write_failures > 0);
    detach(w.head);
    assert_int_equal(stats_of(w.head).bytes_mapped, 0);
    assert_samples(w.head, 7, SCRAPES);
    assert_int_equal(tide_head_truncate(w.head, INT64_MAX), TIDE_OK);
    assert_int_equal(w.head->mapping.queue.count, 0);
    world_free(&w);
}

/* A limit on the size of files makes a write fail halfway, as a full disk does. */
static void test_chunk_file__is_written_again_after_a_failure(void **state)
{
    struct world w = world_new(0);
    struct rlimit before, limit;
    enum tide_err err = TIDE_OK;

    (void)state;
    detach(w.head);
    fill(w.head, 0);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    limit = (struct rlimit){.rlim_cur = 400000, .rlim_max = before.rlim_max};
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    for (int i = 0; i < 3 && err == TIDE_OK; i++)
        err = tide__map_batch(w.head, &w.head->slab_pool, &w.head->mapping.queue, true);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_not_equal(err, TIDE_OK);
    assert_in_range(stats_of(w.head).bytes_mapped, 1, 400000);
    for (uint32_t ref = 0; ref < SERIES; ref++)
        assert_samples(w.head, ref, SCRAPES);
    model_map(w.head);
    assert_true(stats_of(w.head).bytes_sealed < PARTITION_BYTES / 4);
    assert_samples(w.head, 7, SCRAPES);
    world_free(&w);
}

/* Damages the file in a child process, which then reads it or writes a checkpoint. Returns its exit
 * status. */
static int status_after_damage(bool is_unreadable)
{
    const pid_t child = fork();
    char path[512];
    int status;

    if (child == 0) {
        struct world w = world_new(0);

        detach(w.head);
        fill(w.head, 0);
        model_map(w.head);
        if (is_unreadable ? ftruncate(descriptor(), 0) != 0
                          : pwrite(descriptor(), "damage", 6, 100) != 6)
            _exit(2);
        if (is_unreadable)
            assert_samples(w.head, 7, SCRAPES);
        else
            (void)model_checkpoint(w.head);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    (void)snprintf(path, sizeof(path), "%s/tide-head-test-%ld.tmp", model_folder(), (long)child);
    (void)unlink(path); /* The checkpoint that was not finished. */
    return WEXITSTATUS(status);
}

static void test_chunk_file__ends_the_process_if_chunks_are_lost(void **state)
{
    (void)state;
    assert_int_equal(status_after_damage(true), 1);
    assert_int_equal(status_after_damage(false), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_chunk_file__ends_the_process_if_chunks_are_lost),
        cmocka_unit_test(test_chunk_file__takes_the_chunks_and_frees_their_space),
        cmocka_unit_test(test_chunk_file__uses_empty_segments_again),
        cmocka_unit_test(test_chunk_file__is_written_while_a_head_is_restored_or_repacked),
        cmocka_unit_test(test_chunk_file__takes_histograms_and_ooo_chunks),
        cmocka_unit_test(test_chunk_file__lets_chains_be_cut),
        cmocka_unit_test(test_chunk_file__leaves_the_reserve_of_the_disk),
        cmocka_unit_test(test_chunk_file__is_written_again_after_a_failure),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
