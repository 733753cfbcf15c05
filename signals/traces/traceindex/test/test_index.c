/* The index against a catalog whose blocks are sets of trace ids. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "index_private.h"
#include "support_dir.h"
#include "support_random.h"
#include "support_spans.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/blockfile/disk_reserve.h"
#include "tide/traceblock/block_ops.h"

#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#define TRACES 64u
#define BLOCKS 12u
#define TENANT TIDE_SLICE("team")

/* Each has one chunk. Its name is its position. */
struct block {
    struct tide_block_entry entry;
    char name[16];
    uint64_t traces; /* A bit for each of the ids {1, 0} to {1, 63}. */
    bool is_listed;
};

static struct world {
    char dir[64], index_dir[96], copy_dir[96];
    struct tide_objects *objects;
    struct tide_open_blocks *open_blocks;
    struct tide_traces_index *index;
    struct block blocks[BLOCKS];
    uint64_t seed;
} world;

static void list(void *context, struct tide_slice tenant, const struct tide_catalog_sink *sink)
{
    (void)context;
    (void)tenant;
    for (size_t i = 0; i < BLOCKS; i++)
        if (world.blocks[i].is_listed)
            sink->block(sink->context, &world.blocks[i].entry);
}

static const struct tide_traces_catalog catalog = {.list = list};

static enum tide_err upload(const struct tide_flush *flush, const struct tide_block_entry *entry,
                            struct tide_diag *diag)
{
    struct block *block = flush->context;

    block->entry = *entry;
    block->entry.signal = TIDE_SIGNAL_TRACES;
    block->entry.tenant = TENANT;
    block->entry.name = tide_slice_str(block->name);
    return tide_objects_put(world.objects, block->name, flush->path, diag);
}

static void write_block(struct block *block)
{
    static _Atomic bool stop;
    const struct tide_span span = plain_span(1, INT64_C(1700000000000000000), 1);
    struct span_model model = {.spans = NULL};
    struct tide_buf bytes = {0};
    struct tide_traces_push push;
    char path[96];

    for (uint64_t n = 0; n < TRACES; n++)
        if (block->traces >> n & 1)
            span_model_add(&model, (struct tide_trace_id){1, n}, &span);
    span_model_push(&model, 0, model.count, &bytes);
    assert_int_equal(tide_traces_push_read(tide_buf_view(&bytes), &push, NULL), TIDE_OK);
    snprintf(path, sizeof(path), "%s/flush-%td", world.dir, block - world.blocks);
    assert_int_equal(
        tide_traces_flush(
            TENANT, &push.chunk, 1,
            &(struct tide_flush){.path = path, .stop = &stop, .upload = upload, .context = block},
            NULL),
        TIDE_OK);
    tide_buf_deinit(&bytes);
    span_model_deinit(&model);
}

static void close_index(void)
{
    tide_traces_index_free(world.index);
    world.index = NULL;
}

static void reopen(void)
{
    close_index();
    assert_int_equal(tide_traces_index_new(world.index_dir, world.open_blocks, 0, &world.index),
                     TIDE_OK);
}

static int setup(void **state)
{
    char objects[96];

    (void)state;
    world = (struct world){.dir = "/tmp/tidemark-index-XXXXXX", .seed = 1};
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    assert_non_null(mkdtemp(world.dir));
    snprintf(objects, sizeof(objects), "%s/objects", world.dir);
    snprintf(world.index_dir, sizeof(world.index_dir), "%s/index", world.dir);
    snprintf(world.copy_dir, sizeof(world.copy_dir), "%s/copy", world.dir);
    assert_int_equal(
        tide_objects_open(&(struct tide_objects_options){.url = objects}, &world.objects, NULL),
        TIDE_OK);
    assert_int_equal(tide_open_blocks_new(&tide_traces_block_format, world.objects, 1u << 20,
                                          &world.open_blocks),
                     TIDE_OK);
    for (unsigned i = 0; i < BLOCKS; i++) {
        struct block *block = &world.blocks[i];

        snprintf(block->name, sizeof(block->name), "%u", i);
        for (unsigned k = 0; k < 10; k++)
            block->traces |= UINT64_C(1) << random_below(&world.seed, TRACES);
        write_block(block);
    }
    reopen();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    close_index();
    tide_open_blocks_free(world.open_blocks);
    tide_objects_close(world.objects);
    remove_tree(world.dir);
    return 0;
}

static void list_all(bool is_listed)
{
    for (size_t i = 0; i < BLOCKS; i++)
        world.blocks[i].is_listed = is_listed;
}

/* Calls visit with the path of each file of the index whose name has this end. */
static void each_file(const char *end, void (*visit)(const char *path))
{
    DIR *dir = opendir(world.index_dir);
    const struct dirent *entry;

    assert_non_null(dir);
    while ((entry = readdir(dir)) != NULL) {
        char path[400];

        snprintf(path, sizeof(path), "%s/%s", world.index_dir, entry->d_name);
        if (entry->d_name[0] != '.' && tide_slice_ends(tide_slice_str(path), tide_slice_str(end)))
            visit(path);
    }
    closedir(dir);
}

/* A file that a compaction removes meanwhile makes the copy a damaged index. */
static void copy_file(const char *path)
{
    struct tide_buf bytes = {0};
    char to[400];
    FILE *file;

    snprintf(to, sizeof(to), "%s%s", world.copy_dir, strrchr(path, '/'));
    if (tide_file_read(path, SIZE_MAX / 2, &bytes, NULL) == TIDE_OK) {
        assert_non_null(file = fopen(to, "wb"));
        assert_true(bytes.len == 0 || fwrite(bytes.ptr, bytes.len, 1, file) == 1);
        fclose(file);
    }
    tide_buf_deinit(&bytes);
}

/* Goes on with the files as they are now, without what is only in memory. */
static void crash(void)
{
    assert_int_equal(tide_file_mkdirs(world.index_dir, NULL), TIDE_OK);
    assert_int_equal(tide_file_mkdirs(world.copy_dir, NULL), TIDE_OK);
    each_file("", copy_file);
    close_index();
    remove_tree(world.index_dir);
    assert_int_equal(rename(world.copy_dir, world.index_dir), 0);
    reopen();
}

/* ---- Reading ---- */

static uint64_t traces_of(const struct tide_indexed_block *block)
{
    return world.blocks[atoi((const char *)block->entry.name.ptr)].traces;
}

static enum tide_err take_location(void *blocks, size_t block, uint32_t chunk)
{
    assert_int_equal(chunk, 0);
    *(unsigned *)blocks |= 1u << block;
    return TIDE_OK;
}

static void expect_view(const struct tide_traces_index_view *view)
{
    struct tide_buf scratch = {0};

    for (uint64_t n = 0; n < TRACES; n++) {
        const struct tide_trace_id id = {1, n};
        unsigned found = 0, expected = 0;

        for (size_t i = 0; i < view->block_count; i++)
            expected |=
                (unsigned)(view->blocks[i].number != 0 && (traces_of(&view->blocks[i]) >> n & 1))
                << i;
        assert_int_equal(tide_traces_index_find(view, id, &scratch, take_location, &found, NULL),
                         TIDE_OK);
        assert_int_equal(found, expected);
        for (size_t i = 0; (expected & (expected - 1)) != 0 && i < view->block_count; i++) {
            if ((expected >> i & 1) == 0)
                continue;
            assert_int_equal(tide_traces_index_split_traces(view, i, 0, &scratch, NULL), TIDE_OK);
            assert_true(tide_traces_index_is_split(view, &scratch, id));
        }
    }
    tide_buf_deinit(&scratch);
}

enum index_use { AS_IT_IS, UPDATED };

/* Returns how many blocks have a number. */
static size_t open_view(enum index_use use, struct tide_traces_index_view *view)
{
    enum tide_err err = use == UPDATED ? TIDE_ERR_BUSY : TIDE_OK;

    while (err == TIDE_ERR_BUSY)
        err = tide_traces_index_update(world.index, &catalog, NULL);
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(tide_traces_index_view_open(world.index, &catalog, TENANT, view), TIDE_OK);
    for (size_t i = 0; i < view->block_count; i++)
        assert_int_equal(view->blocks[i].number != 0, i < view->indexed_count);
    return view->indexed_count;
}

static size_t expect_catalog(enum index_use use)
{
    struct tide_traces_index_view view;
    const size_t count = open_view(use, &view);

    expect_view(&view);
    tide_traces_index_view_close(&view);
    return count;
}

/* ---- Tests ---- */

static void test_index__agrees_with_the_catalog_and_keeps_what_a_view_reads(void **state)
{
    struct tide_traces_index_view old = {.index = NULL};

    (void)state;
    for (unsigned step = 0; step < 150; step++) {
        const size_t choice = random_below(&world.seed, 30);

        if (choice < 16) {
            world.blocks[random_below(&world.seed, BLOCKS)].is_listed ^= true;
        } else if (choice < 22) {
            assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
        } else if (choice < 25) {
            tide_traces_index_view_close(&old);
            (void)open_view(UPDATED, &old);
            assert_int_equal(old.indexed_count, old.block_count);
        } else if (choice < 29) {
            (void)tide_traces_index_maintain(world.index, true);
        } else {
            tide_traces_index_view_close(&old);
            crash();
        }
        (void)expect_catalog(AS_IT_IS);
        expect_view(&old);
    }
    tide_traces_index_view_close(&old);
}

static void test_index__marks_no_trace_that_is_in_one_block(void **state)
{
    struct tide_traces_index_view view;
    struct tide_buf set = {0};

    (void)state;
    world.blocks[0].is_listed = world.blocks[1].is_listed = true;
    assert_int_equal(open_view(UPDATED, &view), 2);
    assert_int_equal(tide_traces_index_split_traces(&view, 0, 0, &set, NULL), TIDE_OK);
    for (uint64_t n = 0; n < TRACES; n++)
        assert_int_equal(tide_traces_index_is_split(&view, &set, (struct tide_trace_id){1, n}),
                         (world.blocks[0].traces & world.blocks[1].traces) >> n & 1);
    tide_buf_deinit(&set);
    tide_traces_index_view_close(&view);
}

static void list_with_cold_copy(void *context, struct tide_slice tenant,
                                const struct tide_catalog_sink *sink)
{
    struct tide_block_entry copy = world.blocks[0].entry;

    list(NULL, tenant, sink);
    copy.index = *(const uint64_t *)context;
    copy.name = TIDE_SLICE("team/0/cold-0123456789abcdef-0");
    sink->block(sink->context, &copy);
}

/* Both have the same entries in the index, so no trace would be marked as split between them. */
static void test_index__shows_only_the_later_of_two_copies_of_a_block(void **state)
{
    struct block *block = &world.blocks[0];

    (void)state;
    strcpy(block->name, "team/0/0");
    write_block(block);
    block->entry.index = 4;
    block->is_listed = world.blocks[1].is_listed = true;
    assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
    for (uint64_t index = 2; index <= 6; index += 2) {
        const struct tide_traces_catalog both = {.context = &index, .list = list_with_cold_copy};
        struct tide_traces_index_view view;

        assert_int_equal(tide_traces_index_view_open(world.index, &both, TENANT, &view), TIDE_OK);
        assert_int_equal(view.block_count, 2);
        assert_int_equal(view.indexed_count, 2);
        assert_int_equal(view.blocks[0].entry.index + view.blocks[1].entry.index,
                         world.blocks[1].entry.index + (index > 4 ? index : 4));
        tide_traces_index_view_close(&view);
    }
}

static enum tide_err count_key(void *count, struct tide_slice key, struct tide_slice value)
{
    (void)key;
    (void)value;
    ++*(size_t *)count;
    return TIDE_OK;
}

static void test_index__exists_only_with_blocks_and_expires_with_them(void **state)
{
    size_t count = 0;

    (void)state;
    assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
    assert_int_equal(expect_catalog(UPDATED), 0);
    assert_false(tide_traces_index_maintain(world.index, true));
    assert_int_not_equal(access(world.index_dir, F_OK), 0);

    list_all(true);
    assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
    reopen();
    assert_int_equal(expect_catalog(AS_IT_IS), BLOCKS);

    list_all(false);
    assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
    assert_false(tide_traces_index_maintain(world.index, true));
    assert_int_equal(
        tide__lsm_each(world.index->lsm, TIDE_SLICE("B"), TIDE_SLICE("Z"), count_key, &count, NULL),
        TIDE_OK);
    assert_int_equal(count, 0);
}

/* Different tenants may use the same ids. */
static void test_index__has_separate_keys_for_each_tenant(void **state)
{
    const struct tide_slice tenants[] = {TENANT, TIDE_SLICE("other")};
    size_t count = 0;

    (void)state;
    world.blocks[0].is_listed = true;
    for (size_t i = 0; i < 2; i++) {
        struct tide_traces_index_view view;

        world.blocks[0].entry.tenant = tenants[i];
        assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL), TIDE_OK);
        assert_int_equal(tide_traces_index_view_open(world.index, &catalog, tenants[i], &view),
                         TIDE_OK);
        expect_view(&view);
        tide_traces_index_view_close(&view);
    }
    assert_int_equal(
        tide__lsm_each(world.index->lsm, TIDE_SLICE("T"), TIDE_SLICE("U"), count_key, &count, NULL),
        TIDE_OK);
    assert_int_equal(count, 2 * world.blocks[0].entry.series);
}

static void remove_file(const char *path)
{
    assert_int_equal(unlink(path), 0);
}

static void overwrite_start(const char *path)
{
    FILE *file = fopen(path, "r+b");

    assert_non_null(file);
    assert_true(fputs("This is not what was written.\n", file) >= 0);
    fclose(file);
}

static void test_index__is_rebuilt_if_it_is_damaged(void **state)
{
    static const char *const ends[] = {".sst", "CURRENT", ""};

    (void)state;
    list_all(true);
    for (size_t i = 0; i < 6; i++) {
        assert_int_equal(expect_catalog(UPDATED), BLOCKS);
        close_index();
        each_file(ends[i / 2], i % 2 == 0 ? remove_file : overwrite_start);
        reopen();
        assert_int_equal(expect_catalog(AS_IT_IS), 0);
    }

    /* If damage is found later, the index is replaced once no view uses it. */
    {
        struct tide_traces_index_view view;

        assert_int_equal(open_view(UPDATED, &view), BLOCKS);
        assert_int_equal(
            tide__index_check(world.index, TIDE_ERR_CORRUPT, &(struct tide_diag){""}, NULL),
            TIDE_ERR_UNAVAILABLE);
        assert_int_equal(tide_traces_index_update(world.index, &catalog, NULL),
                         TIDE_ERR_UNAVAILABLE);
        assert_int_equal(expect_catalog(AS_IT_IS), 0);
        tide_traces_index_view_close(&view);
        assert_int_equal(expect_catalog(UPDATED), BLOCKS);
    }
}

/* A limit on the size of files makes writes fail at each stage of opening, flushing and closing. */
static void test_index__recovers_from_failed_writes(void **state)
{
    struct rlimit usual;

    (void)state;
    list_all(true);
    signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    for (rlim_t bytes = 0; bytes < 100000; bytes = 8 * bytes + 8) {
        enum tide_err err;

        assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){bytes, usual.rlim_max}), 0);
        err = tide_traces_index_update(world.index, &catalog, NULL);
        tide_traces_index_maintain(world.index, true);
        reopen();
        assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
        assert_true(err == TIDE_ERR_UNAVAILABLE || (err == TIDE_OK && bytes > 0));
        assert_int_equal(expect_catalog(UPDATED), BLOCKS);
        reopen();
    }
}

static void test_index__skips_a_block_that_it_cannot_read(void **state)
{
    struct tide_traces_index_view view;
    char path[128];

    (void)state;
    list_all(true);
    snprintf(path, sizeof(path), "%s/objects/3", world.dir);
    remove_file(path);
    assert_int_equal(open_view(UPDATED, &view), BLOCKS - 1);
    assert_true(tide_slice_eq(view.blocks[BLOCKS - 1].entry.name, TIDE_SLICE("3")));
    expect_view(&view);
    tide_traces_index_view_close(&view);
}

static void test_index__stays_out_of_the_reserve_of_the_disk(void **state)
{
    struct tide_traces_index_view view;

    (void)state;
    list_all(true);
    world.blocks[3].entry.series = 1000000;
    tide_disk_reserve_set(UINT64_C(1) << 62);
    assert_int_equal(open_view(UPDATED, &view), BLOCKS - 1);
    tide_disk_reserve_set(0);
    assert_true(tide_slice_eq(view.blocks[BLOCKS - 1].entry.name, TIDE_SLICE("3")));
    expect_view(&view);
    tide_traces_index_view_close(&view);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_index__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(agrees_with_the_catalog_and_keeps_what_a_view_reads),
        TEST(marks_no_trace_that_is_in_one_block),
        TEST(shows_only_the_later_of_two_copies_of_a_block),
        TEST(exists_only_with_blocks_and_expires_with_them),
        TEST(has_separate_keys_for_each_tenant),
        TEST(is_rebuilt_if_it_is_damaged),
        TEST(recovers_from_failed_writes),
        TEST(skips_a_block_that_it_cannot_read),
        TEST(stays_out_of_the_reserve_of_the_disk),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
