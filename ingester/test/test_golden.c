/* Opens a data directory that this version must read, as every later one must: the text files, the
 * log, checkpoints, blocks and the store ID in the block store. A later version gets a golden
 * directory of its own beside this one.
 *
 * Made by this test in 0.1.0, with TIDE_GOLDEN_MAKE=test/golden/store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/block/block.h"
#include "tide/object/claim.h"

#include <stdio.h>
#include <stdlib.h>

#define GOLDEN "test/golden/store"
#define OLD_MS INT64_C(1700000000000)
#define SERIES 6

struct golden {
    struct store store;
    char objects_dir[96];
    struct tide_objects *objects;
};

static void run(const char *format, const char *from, const char *to)
{
    char command[400];

    snprintf(command, sizeof(command), format, from, to);
    assert_int_equal(system(command), 0); /* NOLINT(cert-env33-c): both are ours. */
}

static void golden_init(struct golden *g)
{
    struct tide_objects_options options = {.url = g->objects_dir};
    struct tide_diag diag = {{0}};

    store_init(&g->store);
    snprintf(g->objects_dir, sizeof(g->objects_dir), "%s/objects", g->store.dir);
    assert_int_equal(tide_objects_open(&options, &g->objects, &diag), TIDE_OK);
}

static void golden_deinit(struct golden *g)
{
    store_close(&g->store);
    tide_objects_close(g->objects);
    store_deinit(&g->store);
}

/* ---- Making it ---- */

static void write_samples(struct golden *g, const char *name, int64_t ts_ms)
{
    struct request request;
    struct outcome out;

    request_init(&request, &g->store, "t");
    for (int n = 0; n < SERIES; n++) {
        request_sample(&request, name, n, ts_ms, n + 0.5);
        request_sample(&request, name, n, ts_ms + 15000, n + 1.5);
        request_histogram(&request, name, n, ts_ms + 30000, 3, 4);
    }
    request_send(&request, ts_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    request_deinit(&request);
}

/* Copied while it is open: the log has entries after the checkpoints. */
static void make(const char *to)
{
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("t"), .min_ms = OLD_MS, .max_ms = OLD_MS};
    struct golden g = {.objects = NULL};
    struct tide_diag diag = {{0}};

    golden_init(&g);
    g.store.options.objects = g.objects;
    store_open(&g.store);
    write_samples(&g, "old", OLD_MS);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(tide_ingester_flush(g.store.ingester, id, &diag), TIDE_OK);
    write_samples(&g, "checkpointed", OLD_MS + 100000);
    assert_int_equal(tide_ingester_checkpoint(g.store.ingester, &diag), TIDE_OK);
    write_samples(&g, "logged", OLD_MS + 200000);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(tide_ingester_delete(g.store.ingester, id, &tombstone, &diag), TIDE_OK);
    assert_int_equal(tide__map_version_write(g.store.ingester, 17, &diag), TIDE_OK);
    run("rm -rf %s && mkdir -p %s", to, to);
    run("cp -r %s/. %s", g.store.dir, to);
    run("rm -rf %s/LOCK %s/log/[BL]*", to, to);
    golden_deinit(&g);
}

/* ---- Reading it ---- */

struct counts {
    struct golden *golden;
    uint64_t samples, tombstones;
};

static void count_block(void *context, const struct tide_block_entry *entry)
{
    struct counts *counts = context;
    struct tide_diag diag = {{0}};
    struct tide_blob blob;
    struct tide_block *block;
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];

    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(entry->name));
    assert_int_equal(tide_objects_get(counts->golden->objects, name, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_verify(block, &diag), TIDE_OK);
    counts->samples += tide_block_info(block)->samples;
    tide_block_unref(block);
}

static void count_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct counts *counts = context;

    assert_true(tombstone->min_ms == OLD_MS);
    counts->tombstones++;
}

static void expect_series(struct golden *g, const char *name, int64_t ts_ms)
{
    const char *text = read_all(&g->store, "t", name);

    for (int n = 0; n < SERIES; n++) {
        char line[200];

        snprintf(line, sizeof(line), "%s{n=\"%d\"} %lld:%g %lld:%g %lld:{3,4}\n", name, n,
                 (long long)ts_ms, n + 0.5, (long long)ts_ms + 15000, n + 1.5,
                 (long long)ts_ms + 30000);
        assert_non_null(strstr(text, line));
    }
}

static void test_golden__a_data_directory_is_read(void **state)
{
    struct golden g = {.objects = NULL};
    struct counts counts = {.golden = &g};
    const struct tide_catalog_sink sink = {&counts, count_block, count_tombstone};
    const struct tide_catalog *catalog;
    struct tide_objects_claim claim = {0};
    struct tide_diag diag = {{0}};
    uint64_t index, version, store_id;

    (void)state;
    golden_init(&g);
    run("cp -r %s/. %s", GOLDEN, g.store.dir);
    store_open(&g.store);
    expect_series(&g, "checkpointed", OLD_MS + 100000);
    expect_series(&g, "logged", OLD_MS + 200000);
    assert_string_equal(read_all(&g.store, "t", "old"), "");
    catalog = tide_ingester_catalog(g.store.ingester);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(catalog->list(catalog->context, id, &sink, &index, &diag), TIDE_OK);
    assert_int_equal(counts.samples, 3 * SERIES);
    assert_true(counts.tombstones > 0);
    assert_int_equal(tide__map_version_read(g.store.ingester, &version, &diag), TIDE_OK);
    assert_int_equal(version, 17);
    assert_int_equal(tide_ingester_store_id(g.store.ingester, &claim.store_id, &diag), TIDE_OK);
    claim.identity = tide_ingester_identity_seed(g.store.ingester);
    assert_int_equal(tide_objects_check_claim(g.objects, &claim, &store_id, &diag), TIDE_OK);
    golden_deinit(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_golden__a_data_directory_is_read),
    };

    if (getenv("TIDE_GOLDEN_MAKE") != NULL)
        make(getenv("TIDE_GOLDEN_MAKE"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
