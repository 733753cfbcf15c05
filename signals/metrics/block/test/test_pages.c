/* What reading a block costs: bytes, requests and pinned memory; and the page cache and page
 * tables.
 */
#include "samples_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"
#include "tide/block/cursor.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <sched.h>
#include <stdio.h>
#include <unistd.h>

#define METRICS 8u
#define TARGETS 48u
#define SLICES 8u
#define SLICE_SAMPLES 100u
#define SAMPLES (SLICES * SLICE_SAMPLES)
#define INTERVAL_MS 15000
#define SLICE_MS ((int64_t)SLICE_SAMPLES * INTERVAL_MS)
#define LARGE_CACHE ((uint64_t)256 << 20)

static char path[64];
static struct tide_buf fleet; /* The file of a block with all metrics of all targets. */
static struct tide_block_info fleet_info;

/* ---- A store that counts ---- */

struct store {
    const struct tide_buf *file;
    atomic_ullong bytes, requests;
    atomic_uint waiting; /* Requests wait until there have been `together` of them. */
    unsigned together;
    uint32_t alignment;
};

static enum tide_err store_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                struct tide_diag *diag)
{
    struct store *store = context;
    enum tide_err err = TIDE_OK;

    (void)diag;
    if (store->together > 0)
        store->waiting++;
    while (err == TIDE_OK && store->waiting < store->together) {
        sched_yield();
        err = tide_waiter_check(false);
    }
    store->bytes += len;
    store->requests++;
    tide_buf_add(out, store->file->ptr + offset, len);
    return err;
}

static struct tide_block *store_open(struct store *store, struct tide_block_cache *cache,
                                     bool remote)
{
    const struct tide_blob blob = {.context = store,
                                   .size = store->file->len,
                                   .read = store_read,
                                   .remote = remote,
                                   .alignment = store->alignment};
    struct tide_block *block;

    assert_int_equal(tide_block_open(&blob, cache, &block, NULL), TIDE_OK);
    return block;
}

/* ---- The fleet ---- */

static uint64_t noise(uint64_t a, uint64_t b)
{
    const uint64_t x = (a * 1000003 + b + 1) * UINT64_C(0x9e3779b97f4a7c15);

    return (x ^ x >> 29) * UINT64_C(0xbf58476d1ce4e5b9) >> 32;
}

static int64_t time_of(unsigned target, unsigned i)
{
    return (int64_t)i * INTERVAL_MS + (int64_t)(noise(target, i) % 200);
}

static double value_of(unsigned metric, unsigned target, unsigned i)
{
    return (double)(noise(1000 + metric * TARGETS + target, i) % 60000);
}

static void series_add(struct tide_block_builder *builder, unsigned metric, unsigned target)
{
    char name[16], instance[16];
    struct tide_label pairs[2];
    const struct tide_labels labels = {pairs, 2};
    int64_t times_ms[SAMPLES];
    double values[SAMPLES];
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .count = SAMPLES};

    snprintf(name, sizeof(name), "m%u", metric);
    snprintf(instance, sizeof(instance), "%02u", target);
    pairs[0] = (struct tide_label){TIDE_SLICE("__name__"), tide_slice_str(name)};
    pairs[1] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(instance)};
    for (unsigned i = 0; i < SAMPLES; i++) {
        times_ms[i] = time_of(target, i);
        values[i] = value_of(metric, target, i);
    }
    assert_int_equal(tide_block_builder_series(
                         builder, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, NULL),
                     TIDE_OK);
    assert_int_equal(tide_block_builder_add(builder, &samples, NULL), TIDE_OK);
}

static void build(unsigned metrics, struct tide_block_info *info)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    struct tide_block_builder *builder;

    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    for (unsigned i = 0; i < metrics * TARGETS; i++)
        series_add(builder, i / TARGETS, i % TARGETS);
    assert_int_equal(tide_block_builder_finish(builder, info, NULL), TIDE_OK);
}

static int setup(void **unused)
{
    (void)unused;
    snprintf(path, sizeof(path), "/tmp/tide-pages-test-%ld", (long)getpid());
    build(METRICS, &fleet_info);
    return tide_file_read(path, (size_t)1 << 30, &fleet, NULL) != TIDE_OK;
}

static int teardown(void **unused)
{
    (void)unused;
    unlink(path);
    tide_buf_deinit(&fleet);
    return 0;
}

/* Selects the series with a label, or all if value is NULL. */
static struct tide_series_set *select_by(struct tide_block *block, const char *name,
                                         const char *value, struct tide_query_limits *limits)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    const struct tide_select select = {.matchers = &matcher,
                                       .matcher_count = value != NULL,
                                       .mint_ms = INT64_MIN,
                                       .maxt_ms = INT64_MAX,
                                       .any_order = true};
    struct tide_series_set *set;

    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, tide_slice_str(name),
                                       tide_slice_str(value == NULL ? "" : value), arena, NULL),
                     TIDE_OK);
    assert_int_equal(tide_block_select(block, &select, limits, &set), TIDE_OK);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
    return set;
}

/* Reads the series of a set one by one, and returns how many differ from the fleet's. They must be
 * those with the numbers first, first + stride, and so on. */
static size_t wrong_series(struct tide_series_set *set, unsigned first, unsigned stride,
                           unsigned first_slice, unsigned slices)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    size_t wrong = 0;

    for (unsigned i = 0, n = first; i < set->count; i++, n += stride) {
        bool same = set->ops->read(set, i, 1, first_slice * SLICE_MS,
                                   (first_slice + slices) * SLICE_MS - 1, &batch) == TIDE_OK &&
                    batch.series[0].count == slices * SLICE_SAMPLES;

        for (unsigned k = 0, at = first_slice * SLICE_SAMPLES; same && k < batch.series[0].count;
             k++, at++)
            same = batch.series[0].times_ms[k] == time_of(n % TARGETS, at) &&
                   batch.series[0].values[k] == value_of(n / TARGETS, n % TARGETS, at);
        wrong += !same;
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return wrong;
}

/* ---- Layout ---- */

static void test_pages__timestamps_are_stored_once(void **unused)
{
    struct store store = {.file = &fleet};
    struct tide_block *block = store_open(&store, NULL, false);
    struct tide_series_set *set = select_by(block, "instance", "17", NULL);
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_block_info one;

    (void)unused;
    build(1, &one);
    assert_in_range(fleet_info.times_bytes, one.times_bytes, one.times_bytes * 5 / 4);
    assert_int_equal(set->ops->read(set, 0, METRICS, 1000, SLICES * SLICE_MS, &batch), TIDE_OK);
    for (unsigned i = 1; i < METRICS; i++)
        assert_ptr_equal(batch.series[i].times_ms, batch.series[0].times_ms);
    tide_arena_free(batch.arena);
    set->ops->free(set);
    tide_block_unref(block);
}

/* Series n has 2 or 3 samples, with one of two steps. Seven starts take turns. */
static size_t short_series(unsigned n, int64_t *times_ms, double *values)
{
    const size_t count = 2 + (n + 7) / 14 % 2;

    for (size_t i = 0; i < count; i++) {
        times_ms[i] = n % 7 + (int64_t)i * (1000 + n / 14 % 2);
        values[i] = n + (double)i / 4;
    }
    return count;
}

static void test_pages__short_series_come_back(void **unused)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    const unsigned count = 1000;
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    int64_t times_ms[3];
    double values[3];
    struct tide_series_samples samples = {.times_ms = times_ms, .values = values};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_series_set *set;
    struct tide_block *block;
    struct tide_blob blob;

    (void)unused;
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    for (unsigned n = 0; n < count; n++) {
        char text[16];
        const struct tide_label pair = {
            TIDE_SLICE("instance"),
            {(const uint8_t *)text, (size_t)snprintf(text, sizeof(text), "%04u", n)}};

        samples.count = short_series(n, times_ms, values);
        assert_int_equal(tide_block_builder_series(builder, (struct tide_hash128){.hi = 0},
                                                   (struct tide_labels){&pair, 1}, NULL),
                         TIDE_OK);
        assert_int_equal(tide_block_builder_add(builder, &samples, NULL), TIDE_OK);
    }
    assert_int_equal(tide_block_builder_finish(builder, &info, NULL), TIDE_OK);
    assert_in_range(info.pages, 4, 8); /* One series does not cost the parsing of all. */
    assert_int_equal(tide_blob_open_file(path, &blob, NULL), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, NULL), TIDE_OK);
    for (int round = 0; round < 4; round++) { /* The last ones read converted pages. */
        set = select_by(block, "instance", NULL, NULL);
        assert_int_equal(set->ops->read(set, 0, count, 0, SLICE_MS, &batch), TIDE_OK);
        for (unsigned n = 0; n < count; n++) {
            const struct tide_series_samples *got = &batch.series[n];

            assert_int_equal(got->count, short_series(n, times_ms, values));
            assert_memory_equal(got->times_ms, times_ms, got->count * sizeof(*times_ms));
            assert_memory_equal(got->values, values, got->count * sizeof(*values));
        }
        set->ops->free(set);
    }
    tide_arena_free(batch.arena);
    tide_block_unref(block);
}

static void test_pages__a_read_costs_what_it_selects(void **unused)
{
    const uint64_t metric_bytes = fleet_info.values_bytes / METRICS + fleet_info.times_bytes;
    const struct {
        unsigned first_slice, slices;
        uint64_t bytes_max, requests_max;
    } cases[] = {{0, SLICES, metric_bytes * 5 / 4, 4}, {5, 1, metric_bytes / SLICES * 3, 6}};

    (void)unused;
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct store store = {.file = &fleet};
        struct tide_block *block = store_open(&store, NULL, false);
        struct tide_series_set *set;

        assert_int_equal(store.requests, 1);
        set = select_by(block, "__name__", "m3", NULL);
        store.bytes = store.requests = 0;
        assert_int_equal(wrong_series(set, 3 * TARGETS, 1, cases[i].first_slice, cases[i].slices),
                         0);
        assert_in_range(store.bytes, 1, cases[i].bytes_max);
        assert_in_range(store.requests, 1, cases[i].requests_max);
        set->ops->free(set);
        tide_block_unref(block);
    }
}

static void test_pages__a_reader_pins_one_group(void **unused)
{
    struct store store = {.file = &fleet};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_block *block = store_open(&store, NULL, false);
    struct tide__pins pins;
    struct tide_series_set *set;

    (void)unused;
    tide__pins_init(&pins, block);
    for (uint32_t i = 0; i < METRICS * TARGETS; i++) {
        assert_int_equal(tide__pins_seek(&pins, i, NULL), TIDE_OK);
        assert_in_range(pins.bytes, 1, fleet.len / 4);
    }
    tide__pins_deinit(&pins);
    /* A query that cannot afford even that still succeeds. */
    set = select_by(block, "instance", "05", &limits);
    limits.memory_bytes_max = limits.memory_bytes + 100000;
    assert_int_equal(wrong_series(set, 5, TARGETS, 0, SLICES), 0);
    set->ops->free(set);
    assert_int_equal(limits.memory_bytes, 0);
    tide_block_unref(block);
}

/* Writes the first metric again from a cursor, with one value of each series changed, and without
 * the first samples. Returns the hash of the file. */
static uint64_t rewrite(size_t cursor_count)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    const struct tide_select all = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct store store = {.file = &fleet};
    struct tide_block *block = store_open(&store, NULL, false);
    struct tide_block_builder *builder;
    struct tide_block_cursor *cursor;
    struct tide_block_info info;

    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    assert_int_equal(tide_block_cursor_new(block, &all, NULL, &cursor), TIDE_OK);
    for (unsigned i = 0; i < TARGETS; i++) {
        struct tide_series_samples samples;
        struct tide_block_series series;
        struct tide_labels labels;
        double values[SAMPLES];

        assert_int_equal(tide_block_cursor_next(cursor, &labels, &series, NULL), TIDE_OK);
        assert_int_equal(
            tide_block_cursor_read(cursor, i * 1000, INT64_MAX, UINT64_MAX, &samples, NULL),
            TIDE_OK);
        samples.values = memcpy(values, samples.values, samples.count * sizeof(*values));
        values[i * 13] += 1;
        assert_int_equal(
            tide_block_builder_series(builder, (struct tide_hash128){.hi = 0}, labels, NULL),
            TIDE_OK);
        assert_int_equal(
            tide_block_builder_add_merged(builder, &samples, &cursor, cursor_count, NULL), TIDE_OK);
    }
    assert_int_equal(tide_block_builder_finish(builder, &info, NULL), TIDE_OK);
    tide_block_cursor_free(cursor);
    tide_block_unref(block);
    return info.tail_hash;
}

static void test_pages__copying_chunks_gives_the_same_file(void **unused)
{
    (void)unused;
    assert_int_equal(rewrite(1), rewrite(0));
}

static void test_pages__version_1_is_refused(void **unused)
{
    struct tide_buf old = {0};
    struct store store = {.file = &old};
    const struct tide_blob blob = {.context = &store, .size = fleet.len, .read = store_read};
    struct tide_diag diag = {""};
    struct tide_block *block;

    (void)unused;
    tide_buf_add(&old, fleet.ptr, fleet.len - 16);
    tide_buf_u32(&old, 1);
    tide_buf_u32(&old, tide_crc32c(0, (struct tide_slice){old.ptr + old.len - 52, 52}));
    tide_buf_str(&old, "TIDEBLK1");
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_ERR_UNSUPPORTED);
    assert_non_null(strstr(diag.text, "version 1 "));
    tide_buf_deinit(&old);
}

/* ---- Remote stores ---- */

static void prefetch_all(struct tide_series_set *set, struct tide_prefetch_buffer *buffer)
{
    set->ops->prefetch(set, 0, set->count,
                       (struct tide_series_prefetch){.maxt_ms = INT64_MAX, .buffer = buffer});
}

static void test_pages__a_prefetch_buffer_needs_no_cache_and_is_charged(void **unused)
{
    struct store store = {.file = &fleet};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_prefetch_buffer dry_run, buffer;
    struct tide_block_cache *cache;
    struct tide_block *block;
    struct tide_series_set *set;
    uint64_t requests;

    (void)unused;
    assert_int_equal(tide_block_cache_new(fleet.len / 8, &cache), TIDE_OK);
    block = store_open(&store, cache, true);
    set = select_by(block, "instance", NULL, NULL);
    tide_prefetch_buffer_init(&dry_run, NULL);
    dry_run.is_dry_run = true;
    prefetch_all(set, &dry_run);
    assert_in_range(dry_run.bytes, fleet.len * 3 / 4, fleet.len);
    assert_true(store.bytes < fleet.len / 8);

    tide_prefetch_buffer_init(&buffer, &limits);
    prefetch_all(set, &buffer);
    assert_true(limits.memory_bytes >= dry_run.bytes);
    requests = store.requests;
    assert_int_equal(wrong_series(set, 0, 1, 0, SLICES), 0);
    assert_int_equal(store.requests, requests);
    assert_true(store.bytes < fleet.len * 9 / 8);

    set->ops->free(set);
    tide_block_unref(block); /* The buffer keeps it open. */
    tide_prefetch_buffer_deinit(&buffer);
    tide_prefetch_buffer_deinit(&dry_run);
    assert_int_equal(limits.memory_bytes, 0);
    tide_block_cache_free(cache);
}

static void test_pages__a_prefetch_buffer_leaves_memory_to_its_query(void **unused)
{
    struct store store = {.file = &fleet};
    struct tide_query_limits limits = {.memory_bytes_max = 2 * fleet.len};
    struct tide_block *block = store_open(&store, NULL, true);
    struct tide_series_set *set = select_by(block, "instance", NULL, NULL);
    struct tide_prefetch_buffer buffer;

    (void)unused;
    tide_prefetch_buffer_init(&buffer, &limits);
    prefetch_all(set, &buffer);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(limits.refused_bytes, 0);
    assert_int_equal(wrong_series(set, 0, 1, 0, SLICES), 0);
    tide_prefetch_buffer_deinit(&buffer);
    set->ops->free(set);
    tide_block_unref(block);
}

/* A query of all metrics, and one of each. */
struct dashboard {
    struct tide_series_set *sets[METRICS + 1];
    struct tide_query_limits limits[METRICS + 1];
    struct tide_prefetch_buffer buffers[METRICS + 1];
};

static bool panel_prefetch(void *context, size_t i)
{
    struct dashboard *d = context;

    prefetch_all(d->sets[i], &d->buffers[i]);
    return true;
}

static void test_pages__queries_share_what_they_fetch(void **unused)
{
    struct store store = {.file = &fleet, .alignment = 32768};
    struct tide_block *block = store_open(&store, NULL, true);
    struct dashboard d = {.sets = {select_by(block, "instance", NULL, NULL)}};
    uint64_t before;

    (void)unused;
    for (unsigned i = 1; i <= METRICS; i++)
        d.sets[i] = select_by(block, "__name__", (char[]){'m', (char)('0' + i - 1), 0}, NULL);
    for (unsigned i = 0; i <= METRICS; i++)
        tide_prefetch_buffer_init(&d.buffers[i], &d.limits[i]);
    before = store.bytes;
    tide_thread_parallel_for(&tide_thread_pool_default, METRICS + 1, panel_prefetch, &d);
    /* Each panel may have read a unit with the page table, which no buffer holds. */
    assert_in_range(store.bytes - before, fleet.len * 3 / 4, fleet.len + 4 * store.alignment);
    before = store.requests;
    for (unsigned i = 0; i <= METRICS; i++) {
        assert_int_equal(wrong_series(d.sets[i], i == 0 ? 0 : (i - 1) * TARGETS, 1, 0, SLICES), 0);
        tide_prefetch_buffer_deinit(&d.buffers[i]);
        d.sets[i]->ops->free(d.sets[i]);
    }
    assert_int_equal(store.requests, before);
    tide_block_unref(block);
}

struct rivals {
    struct store *store;
    struct tide_series_set *sets[2];
    struct tide_query_limits limits[2];
    size_t wrong[2];
};

/* The second query is about to wait for a fetch of the first, which hangs until it is canceled. */
static void cancel_first(void *context)
{
    struct rivals *r = context;

    r->limits[0].canceled = true;
}

static bool rival_read(void *context, size_t i)
{
    struct rivals *r = context;

    while (i == 1 && r->store->waiting == 0)
        sched_yield();
    r->wrong[i] = wrong_series(r->sets[i], 20, TARGETS, 5, 1);
    return true;
}

static void test_pages__a_query_outlasts_the_one_whose_fetch_it_shares(void **unused)
{
    struct store store = {.file = &fleet};
    struct tide_block *block = store_open(&store, NULL, true);
    struct rivals r = {.store = &store, .limits[1] = {.yield = cancel_first, .yield_context = &r}};

    (void)unused;
    for (size_t i = 0; i < 2; i++) {
        r.sets[i] = select_by(block, "instance", "20", &r.limits[i]);
        r.sets[i]->count = 1;
    }
    block->file.is_in_bucket = true;
    store.together = 2;
    tide_thread_parallel_for(&tide_thread_pool_default, 2, rival_read, &r);
    assert_int_equal(r.wrong[0], 1);
    assert_int_equal(r.wrong[1], 0);
    for (size_t i = 0; i < 2; i++)
        r.sets[i]->ops->free(r.sets[i]);
    tide_block_unref(block);
}

static void test_pages__requests_run_in_parallel_and_end_with_the_query(void **unused)
{
    struct tide_block_cache *cache;

    (void)unused;
    assert_int_equal(tide_block_cache_new(LARGE_CACHE, &cache), TIDE_OK);
    for (int stalls = 0; stalls < 2; stalls++) {
        struct store store = {.file = &fleet};
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_block *block = store_open(&store, cache, true);
        struct tide_series_set *set = select_by(block, "instance", "20", &limits);
        struct tide_batch batch = {.arena = tide_arena_new(0)};

        /* This loads the page table. */
        set->ops->prefetch(set, 0, set->count, (struct tide_series_prefetch){.maxt_ms = 1000});
        /* Each metric has a page of its own, and these are far apart. */
        store.together = stalls ? 1000 : METRICS - 1;
        limits.deadline_mono_ms = tide_clock_mono_ms() + (stalls ? 50 : 60000);
        assert_int_equal(set->ops->read(set, 0, 1, 5 * SLICE_MS, 6 * SLICE_MS - 1, &batch),
                         stalls ? TIDE_ERR_TIMEOUT : TIDE_OK);
        tide_arena_free(batch.arena);
        set->ops->free(set);
        tide_block_unref(block);
    }
    tide_block_cache_free(cache);
}

struct readers {
    struct tide_series_set *set;
    atomic_size_t wrong;
};

static bool reader_run(void *context, size_t i)
{
    struct readers *readers = context;

    (void)i;
    readers->wrong += wrong_series(readers->set, 0, 1, 2, 3);
    return true;
}

static void test_pages__threads_read_a_page_once_and_need_no_cache(void **unused)
{
    static const uint64_t sizes[] = {LARGE_CACHE, 100000, 0};

    (void)unused;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        struct store store = {.file = &fleet};
        struct readers readers = {.wrong = 0};
        struct tide_block_cache *cache;
        struct tide_block *block;

        assert_int_equal(tide_block_cache_new(sizes[i], &cache), TIDE_OK);
        block = store_open(&store, cache, true);
        readers.set = select_by(block, "instance", NULL, NULL);
        store.bytes = 0;
        tide_thread_parallel_for(&tide_thread_pool_default, 4, reader_run, &readers);
        assert_int_equal(readers.wrong, 0);
        if (sizes[i] == LARGE_CACHE)
            assert_in_range(store.bytes, 1, fleet.len * 2 / 3);
        readers.set->ops->free(readers.set);
        tide_block_unref(block);
        tide_block_cache_free(cache);
    }
}

/* ---- The cache ---- */

#define PAGE_BYTES 1000u
#define CACHE_PAGES 100u

static const struct tide_page_type any_type = {.name = "a page"};

/* Uses `count` pages, and returns how many were in the cache. */
static unsigned pages_use(struct tide_blockfile *file, uint64_t first, unsigned count)
{
    unsigned hits = 0;

    for (uint64_t offset = first; offset < first + count; offset++) {
        struct tide_cached_page *page = tide_block_cache_get(&file->owner, &any_type, offset, true);

        hits += page != NULL;
        if (page == NULL) {
            page = tide_mem_new(sizeof(*page));
            page->memory_bytes = PAGE_BYTES;
            tide_block_cache_put(&file->owner, &any_type, offset, true, page);
        }
        tide_page_unref(page);
    }
    return hits;
}

static void test_cache__resists_scans_and_follows_the_working_set(void **unused)
{
    struct tide_blockfile a = {.owns_cache = false}, b = {.owns_cache = false};
    unsigned hits = 0;

    (void)unused;
    assert_int_equal(tide_block_cache_new(CACHE_PAGES * PAGE_BYTES, &a.owner.cache), TIDE_OK);
    b.owner.cache = a.owner.cache;
    assert_int_equal(pages_use(&a, 0, 45), 0);
    assert_int_equal(pages_use(&a, 0, 45), 45);
    assert_int_equal(pages_use(&b, 0, 50 * CACHE_PAGES), 0);
    assert_int_equal(pages_use(&a, 0, 45), 45);
    /* More than fits beside the protected pages, which are no longer used. */
    for (int i = 0; i < 20; i++)
        hits = pages_use(&b, 100000, 90);
    assert_int_equal(hits, 90);
    assert_in_range(pages_use(&a, 0, 45), 0, CACHE_PAGES - 90);

    (void)pages_use(&b, 0, 10);
    tide_block_cache_drop(&a.owner);
    assert_int_equal(pages_use(&b, 0, 10), 10);
    assert_int_equal(pages_use(&a, 0, 45), 0);
    tide_block_cache_drop(&a.owner);
    tide_block_cache_drop(&b.owner);
    tide_block_cache_free(a.owner.cache);
}

/* ---- Page tables ---- */

/* Group n has 1 to 3 keys and 1 to 4 pages. The times of a page encode n and its place. */
static uint32_t table_write(uint32_t groups, struct tide_buf *file, struct tide_block *block)
{
    struct tide__table_writer table = {.node.len = 0};
    struct tide_page_writer *writer;
    struct tide__roots roots = {.index.len = 0};
    struct tide_block_info info = {.slice_ms = 1};
    uint32_t key = 0;
    uint64_t offset = 0;

    assert_int_equal(tide_page_writer_new(&tide_metrics_block_format, path, false, &writer, NULL),
                     TIDE_OK);
    for (uint32_t n = 0; n < groups; key += 1 + n++ % 3) {
        for (uint32_t i = 0; i <= n % 4; i++, offset += 100) {
            const struct tide__table_entry entry = {key, 1 + n % 3, {offset, 90}, n, n + i};

            assert_int_equal(tide__table_add(&table, writer, &entry, NULL), TIDE_OK);
        }
    }
    assert_int_equal(tide__table_finish(&table, writer, &roots.samples, NULL), TIDE_OK);
    assert_in_range(roots.samples.len, 1, 1024);
    tide_mem_free(block->samples);
    assert_int_equal(tide__table_parse(roots.samples, &block->samples), TIDE_OK);
    block->file.footer.header.offset = tide_page_writer_bytes(writer);
    assert_int_equal(
        tide_page_writer_finish(writer, roots.samples, &info.bytes, &info.tail_hash, NULL),
        TIDE_OK);
    assert_int_equal(tide_file_read(path, (size_t)1 << 30, file, NULL), TIDE_OK);
    tide__table_writer_deinit(&table);
    tide_page_writer_free(writer);
    return key;
}

static void test_table__finds_every_group_at_any_height(void **unused)
{
    static const uint32_t sizes[] = {1, 19, 20, 77, 78, 3000, 4000, 20000};

    (void)unused;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        struct store store = {.file = &fleet};
        struct tide_block *block = store_open(&store, NULL, false);
        struct tide_buf file = {0};
        /* The block gets this table and its file in place of its own. */
        const uint32_t keys = table_write(sizes[i], &file, block);
        struct tide__table_cursor cursor = {.block = block, .root = block->samples};

        store.file = &file;
        store.bytes = 0;
        assert_int_equal(tide__table_seek(&cursor, keys / 2, NULL), TIDE_OK);
        assert_in_range(store.bytes, 0, 4096);
        for (uint32_t k = 0; k < keys; k++) {
            const uint32_t key = (uint32_t)((uint64_t)k * 7919 % keys),
                           n = key / 6 * 3 + (key % 6 >= 1) + (key % 6 >= 3);

            assert_int_equal(tide__table_seek(&cursor, key, NULL), TIDE_OK);
            assert_int_equal(cursor.group_count, 1 + n % 4);
            assert_int_equal(cursor.group[0].min_ms, n);
            assert_int_equal(cursor.group[n % 4].max_ms, n + n % 4);
        }
        assert_int_equal(tide__table_seek(&cursor, keys, NULL), TIDE_ERR_CORRUPT);
        tide__table_release(&cursor);
        tide_block_unref(block);
        tide_buf_deinit(&file);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pages__timestamps_are_stored_once),
        cmocka_unit_test(test_pages__short_series_come_back),
        cmocka_unit_test(test_pages__a_read_costs_what_it_selects),
        cmocka_unit_test(test_pages__a_reader_pins_one_group),
        cmocka_unit_test(test_pages__copying_chunks_gives_the_same_file),
        cmocka_unit_test(test_pages__version_1_is_refused),
        cmocka_unit_test(test_pages__a_prefetch_buffer_needs_no_cache_and_is_charged),
        cmocka_unit_test(test_pages__a_prefetch_buffer_leaves_memory_to_its_query),
        cmocka_unit_test(test_pages__queries_share_what_they_fetch),
        cmocka_unit_test(test_pages__a_query_outlasts_the_one_whose_fetch_it_shares),
        cmocka_unit_test(test_pages__requests_run_in_parallel_and_end_with_the_query),
        cmocka_unit_test(test_pages__threads_read_a_page_once_and_need_no_cache),
        cmocka_unit_test(test_cache__resists_scans_and_follows_the_working_set),
        cmocka_unit_test(test_table__finds_every_group_at_any_height),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
