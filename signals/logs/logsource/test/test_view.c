/* What reads cost, and how they fail. */
#include "support_predicates.h"
#include "support_world.h"

#include "support_labels.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"

#include <stdio.h>
#include <stdlib.h>

#define DAYS 12u
#define LARGE_MEMORY (64u << 20)
#define ALL ((struct tide_logs_select){.end_ns = INT64_MAX, .hints = TIDE_LOGS_HINTS_NONE})

/* Pushes entries a microsecond apart, each with the metadata id=<its time>. The streams take turns.
 */
static void entries_push(struct world *world, int64_t start_ns, size_t count, uint32_t first_stream,
                         uint32_t streams, size_t line_bytes)
{
    uint8_t *line = calloc(1, line_bytes + 1);
    struct records records = {.of = NULL};

    for (size_t i = 0; i < count; i++) {
        const int64_t time_ns = start_ns + (int64_t)i * 1000;
        char metadata[32];

        snprintf(metadata, sizeof(metadata), "\2id\20%016llx", (unsigned long long)time_ns);
        line[0] = (uint8_t)i;
        records_add(
            &records,
            (struct record){.stream = first_stream + (uint32_t)i % streams,
                            .entry = {time_ns, {line, line_bytes}, tide_slice_str(metadata)}});
    }
    world_push(world, records.of, count);
    records_deinit(&records);
    free(line);
}

/* A block with one dense chunk for each day, and five new streams in each. */
static struct world *days_new(bool is_remote)
{
    struct world *world = world_new(1);

    world->is_remote = is_remote;
    for (uint32_t day = 0; day < DAYS; day++)
        entries_push(world, day * DAY_NS, 60, 5 * day, 5, 10000);
    assert_int_equal(world_flush(world, 0, SIZE_MAX), TIDE_OK);
    assert_int_equal(world->block_count, DAYS);
    world_cool(world, LARGE_MEMORY);
    return world;
}

static size_t scan_count(struct world *world, struct tide_logs_select select, enum tide_err err,
                         const char *message)
{
    struct records got = {.of = NULL};
    struct tide_diag diag = {""};
    size_t count;

    assert_int_equal(world_scan(world, select, &got, &diag), err);
    assert_non_null(strstr(diag.text, message));
    count = got.count;
    records_deinit(&got);
    return count;
}

static bool text_append(void *context, struct tide_slice text)
{
    tide_buf_printf(context, "%.*s ", TIDE_SLICE_ARGS(text));
    return true;
}

static void labels_expect(struct world *world, struct tide_logs_select select, const char *name,
                          const char *wanted)
{
    struct tide_buf texts = {0};

    assert_int_equal(tide_logs_view_labels(world_view(world, &select), tide_slice_str(name),
                                           text_append, &texts, NULL),
                     TIDE_OK);
    tide_buf_byte(&texts, 0);
    assert_string_equal((const char *)texts.ptr, wanted);
    tide_buf_deinit(&texts);
}

struct readers {
    struct tide_logs_scan scan;
    pthread_mutex_t lock;
    _Atomic size_t entries, failures;
};

static enum tide_err batch_count(void *context, const struct tide_logs_batch *batch)
{
    ((struct readers *)context)->entries += batch->count;
    return TIDE_OK;
}

/* ---- Costs ---- */

static void test_scan__opens_only_the_blocks_that_it_reaches(void **unused)
{
    struct world *world = days_new(false);
    struct tide_logs_select select = ALL;
    struct tide_logs_scan scan;
    struct tide_logs_part part;
    void *scratch = NULL;

    (void)unused;
    select.backward = true;
    assert_int_equal(tide_logs_view_scan(world_view(world, &select), &scan, NULL), TIDE_OK);
    assert_int_equal(world->opens, 0);
    assert_int_equal(scan.next(scan.state, &part, NULL), TIDE_OK);
    assert_int_equal(part.bound_ns, (DAYS - 1) * DAY_NS + 59000);
    assert_int_equal(scan.read(scan.state, &part, &scratch, NULL, NULL, NULL), TIDE_OK);
    scan.close(scan.state);
    assert_int_equal(world->opens, 1);

    select.received_from_ms = tide_logs_ms((DAYS - 2) * DAY_NS);
    entries_push(world, 5, 1, 0, 1, 1);
    assert_int_equal(scan_count(world, select, TIDE_OK, ""), 2 * 60 + 1);
    assert_int_equal(world->opens, 2);
    world_free(world);
}

/* A damaged chunk shows whether it is read. */
static void test_scan__skips_chunks_by_metadata_and_streams(void **unused)
{
    struct world *world = days_new(true);
    struct tide_logs_select select = ALL;
    struct tide_matcher matcher = world_matcher(world, TIDE_MATCH_EQ, "pod", "p17");
    struct tide_predicate_builder tree = {.arena = world->arena};
    struct tide_label pair;
    char id[20];

    (void)unused;
    for (size_t i = 0; i < DAYS; i++)
        world->stored[i].damaged_at = i == 3 ? 0 : 40;
    snprintf(id, sizeof(id), "%016llx", (unsigned long long)(3 * DAY_NS + 7000));
    pair = label_of("id", id);
    select.hints.predicate = has_label(&tree, &pair);
    assert_int_equal(world_expect(world, select), 1);
    pair = label_of("pod", "p16");
    select.hints.predicate = has_label(&tree, &pair);
    assert_int_equal(world_expect(world, select), 12);
    select = ALL;
    select.matchers = &matcher;
    select.matcher_count = 1;
    assert_int_equal(world_expect(world, select), 12);
    labels_expect(world, select, "service_name", "s2 ");
    (void)scan_count(world, ALL, TIDE_ERR_CORRUPT, "block b0 of tenant t, shard 0: ");
    world_free(world);
}

static void test_scan__reads_an_earlier_chunk_only_if_its_runs_overlap(void **unused)
{
    struct world *world = world_new(1);
    struct tide_logs_select select = ALL;
    struct readers r = {.entries = 0};
    void *scratch = NULL;

    (void)unused;
    entries_push(world, 0, 60, 0, 5, 10000);
    assert_int_equal(world_flush(world, 0, 1), TIDE_OK);
    select.backward = true;
    for (uint32_t stream = 5; stream >= 4; stream--) {
        struct tide_logs_part part;

        entries_push(world, 30000, 60, stream, 1, 10000);
        world_cool(world, LARGE_MEMORY);
        world->stored[0].damaged_at = 40;
        assert_int_equal(tide_logs_view_scan(world_view(world, &select), &r.scan, NULL), TIDE_OK);
        assert_int_equal(r.scan.next(r.scan.state, &part, NULL), TIDE_OK);
        assert_int_equal(r.scan.read(r.scan.state, &part, &scratch, batch_count, &r, NULL),
                         stream == 5 ? TIDE_OK : TIDE_ERR_CORRUPT);
        r.scan.close(r.scan.state);
        world->push_count = 0;
    }
    r.scan.scratch_free(scratch);
    world_free(world);
}

/* Pushes entries of one stream and time that differ by a number, from `first` on. */
static void stuck_clock_push(struct world *world, int64_t time_ns, size_t first, size_t count)
{
    struct records records = {.of = NULL};

    for (size_t n = first; n < first + count; n++)
        records_add(&records, (struct record){.entry = {.time_ns = time_ns,
                                                        .line = {(const uint8_t *)&n, sizeof(n)}}});
    world_push(world, records.of, count);
    records_deinit(&records);
}

static void test_scan__needs_no_memory_for_the_entries_of_other_parts(void **unused)
{
    struct world *world = world_new(1);
    struct tide_query_limits limits = {.memory_bytes_max = 2u << 20};
    struct tide_logs_select select = ALL;
    struct readers r = {.entries = 0};
    struct tide_logs_part part;
    const size_t known = 7;
    uint8_t *large = calloc(1, 300000);
    const struct record last[] = {
        {.entry = {.time_ns = 1, .line = {large, 300000}}},
        {.entry = {.time_ns = 2, .line = {(const uint8_t *)&known, sizeof(known)}}},
        {.entry = {.time_ns = 2, .line = TIDE_SLICE("new")}}};
    void *scratch = NULL;

    (void)unused;
    for (size_t i = 0; i < 40; i++)
        stuck_clock_push(world, 2, 1000 * i, 1000);
    world_push(world, last, 3); /* It begins first, and fills the first part. */
    select.limits = &limits;
    assert_int_equal(tide_logs_view_scan(world_view(world, &select), &r.scan, NULL), TIDE_OK);
    assert_int_equal(r.scan.next(r.scan.state, &part, NULL), TIDE_OK);
    assert_int_equal(r.scan.read(r.scan.state, &part, &scratch, batch_count, &r, NULL), TIDE_OK);
    assert_int_equal(r.entries, 2);
    r.scan.close(r.scan.state);
    r.scan.scratch_free(scratch);
    free(large);
    world_free(world);
}

/* Returns the number of parts after the only push has been sent 1,000 times. Each of them decodes
 * all earlier ones. */
static size_t retried_parts_count(struct world *world, uint64_t part_bytes)
{
    struct tide_logs_select select = {.end_ns = INT64_MAX, .part_bytes = part_bytes};
    struct tide_logs_scan scan;
    struct tide_logs_part part;
    void *scratch = NULL;
    size_t count = 0;

    for (; world->push_count < 1000; world->push_count++) {
        world->pushes[world->push_count] = world->pushes[0];
        world->pushes[world->push_count].sequence = ++world->index;
    }
    assert_int_equal(tide_logs_view_scan(world_view(world, &select), &scan, NULL), TIDE_OK);
    for (; scan.next(scan.state, &part, NULL) == TIDE_OK; count++)
        assert_int_equal(scan.read(scan.state, &part, &scratch, NULL, NULL, NULL), TIDE_OK);
    scan.close(scan.state);
    world->push_count = 0;
    return count;
}

static void test_scan__parts_grow_with_their_overlaps_up_to_a_number_of_entries(void **unused)
{
    struct world *world = world_new(1);

    (void)unused;
    entries_push(world, 0, 100, 0, 1, 10000);
    assert_in_range(retried_parts_count(world, 0), 1, 16);
    entries_push(world, 0, 100, 0, 1, 10000);
    assert_in_range(retried_parts_count(world, 1), 17, 100);
    stuck_clock_push(world, 0, 0, 20000);
    assert_in_range(retried_parts_count(world, 0), 20000 * 1000 / 550000, 45);
    world_free(world);
}

static void test_labels__follow_time_ranges_and_tombstones(void **unused)
{
    struct world *world = days_new(false);
    struct tide_matcher matcher = world_matcher(world, TIDE_MATCH_NE, "service_name", "s1");
    struct tide_logs_select select = {.end_ns = DAY_NS};

    (void)unused;
    labels_expect(world, select, "", "pod service_name user ");
    labels_expect(world, select, "none", "");
    assert_int_equal(world_compact(world, 7, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL), TIDE_OK);
    select = (struct tide_logs_select){.start_ns = DAY_NS, .end_ns = 2 * DAY_NS};
    labels_expect(world, select, "", "pod service_name ");
    labels_expect(world, select, "pod", "p5 p6 p7 p8 p9 ");
    world_delete(world, (struct tide_tombstone){
                            .max_ms = INT64_MAX, .matchers = &matcher, .matcher_count = 1});
    labels_expect(world, select, "pod", "p6 ");
    select = (struct tide_logs_select){.start_ns = 3 * DAY_NS, .end_ns = 4 * DAY_NS};
    labels_expect(world, select, "pod", "p16 ");
    world_free(world);
}

static void test_labels__leave_out_streams_with_a_gap_at_the_range(void **unused)
{
    struct world *world = days_new(true);

    (void)unused;
    /* Stream n of a day has entries at n, n + 5, n + 10 … microseconds. */
    labels_expect(world, (struct tide_logs_select){.start_ns = 6000, .end_ns = 8000}, "pod",
                  "p1 p2 ");
    labels_expect(world, (struct tide_logs_select){.start_ns = 6001, .end_ns = 7000}, "", "");
    world_free(world);
}

static enum tide_err count_in_steps(void *entries, const struct tide_logs_stream_stats *stats)
{
    assert_int_equal(stats->min_ns / 2000, stats->max_ns / 2000);
    *(uint64_t *)entries += stats->entries;
    return TIDE_OK;
}

static void test_statistics__are_exact_however_many_remote_chunks_cross_steps(void **unused)
{
    const uint32_t days = 80;
    struct tide_logs_select select = {.end_ns = INT64_MAX, .step_ns = 2000};
    struct world *world = world_new(1);
    uint64_t entries = 0;

    (void)unused;
    world->is_remote = true;
    for (uint32_t day = 0; day < days; day++) {
        entries_push(world, day * DAY_NS, 4, 0, 1, 10);
        assert_int_equal(world_flush(world, 0, SIZE_MAX), TIDE_OK);
    }
    assert_int_equal(
        tide_logs_view_streams(world_view(world, &select), count_in_steps, &entries, NULL),
        TIDE_OK);
    assert_int_equal(entries, 4 * days);
    world_free(world);
}

/* ---- Flushes and compactions ---- */

static void test_flush__gives_sparse_days_a_common_block(void **unused)
{
    struct world *world = world_new(1);

    (void)unused;
    for (int64_t day = 0; day < 100; day++)
        entries_push(world, day * 99 * DAY_NS, day == 50 ? 40 : 1, 0, 1, day == 50 ? 10000 : 10);
    world_push(world, &(struct record){.entry.time_ns = INT64_MAX}, 1);
    assert_int_equal(world_flush(world, 0, SIZE_MAX), TIDE_OK);
    assert_int_equal(world->block_count, 3);
    assert_int_equal(world->blocks[1].samples, 40);
    assert_int_equal(world->blocks[2].samples, 50);
    assert_int_equal(world_compact(world, 7, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL), TIDE_OK);
    assert_int_equal(world->block_count, 3);
    assert_int_equal(world_compact(world, 7, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL), TIDE_OK);
    assert_int_equal(world->block_count, 1);
    assert_int_equal(world->blocks[0].level, 2);
    assert_int_equal(world->blocks[0].samples, 140);
    world_free(world);
}

/* Returns whether the last object contains the first frame of another. */
static bool has_first_chunk(const struct world *world, size_t object)
{
    struct tide_slice chunk = tide_buf_view(&world->stored[object].bytes);
    struct tide_reader r;

    chunk.ptr += TIDE_BLOCK_MAGIC_BYTES;
    r = tide_reader((struct tide_slice){chunk.ptr + 4, 4});
    chunk.len = TIDE_PAGE_FRAME_HEAD_BYTES + tide_get_u32(&r);
    return tide_slice_find(tide_buf_view(&world->stored[world->stored_count - 1].bytes), chunk) !=
           SIZE_MAX;
}

static void test_compact__copies_dense_chunks_and_erases_only_what_matches(void **unused)
{
    struct world *world = days_new(false);
    struct tide_matcher matcher = world_matcher(world, TIDE_MATCH_EQ, "pod", "p6");
    const struct tide_line_filter filter = {TIDE_MATCH_EQ, TIDE_SLICE("absent"), NULL};
    struct tide_tombstone t = {.max_ms = INT64_MAX,
                               .matchers = &matcher,
                               .matcher_count = 1,
                               .line_filters = &filter,
                               .line_filter_count = 1};

    (void)unused;
    world_delete(world, t);
    assert_int_equal(world_compact(world, 2, TIDE_COMPACTION_ERASE, LARGE_MEMORY, NULL), TIDE_END);
    t.line_filter_count = 0;
    world_delete(world, t);
    assert_int_equal(world_compact(world, 1, TIDE_COMPACTION_ERASE, LARGE_MEMORY, NULL), TIDE_END);
    assert_int_equal(world_compact(world, 7, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL), TIDE_OK);
    assert_true(has_first_chunk(world, 0) && !has_first_chunk(world, 1) &&
                has_first_chunk(world, 2));
    assert_int_equal(world->blocks[world->block_count - 1].series, 14);

    /* Retention applies to newer blocks and to pushes, too. */
    entries_push(world, 0, 1, 0, 1, 1);
    t.matcher_count = 0;
    world_delete(world, t);
    world->head_tombstone_count = 0;
    world->tombstones[world->tombstone_count - 1].index = TIDE_TOMBSTONE_RETENTION;
    world->blocks[0].index = world->index + 1;
    assert_int_equal(world_expect(world, ALL), 0);
    assert_int_equal(world_compact(world, 1, TIDE_COMPACTION_ERASE, LARGE_MEMORY, NULL), TIDE_OK);
    assert_int_equal(world->block_count, DAYS - 3);
    world_free(world);
}

static void test_inspect__checks_the_seed_and_finds_the_keys(void **unused)
{
    struct world *world = world_new(1);
    struct tide_block_entry entry;
    struct tide_blob blob;

    (void)unused;
    entries_push(world, 0, 30, 0, 30, 5);
    assert_int_equal(world_flush(world, 0, 1), TIDE_OK);
    blob = world_blob(world, &world->blocks[0]);
    assert_int_equal(tide_logs_block_ops.inspect(&blob, 8, world->arena, &entry, NULL),
                     TIDE_ERR_INVALID);
    blob = world_blob(world, &world->blocks[0]);
    assert_int_equal(tide_logs_block_ops.inspect(&blob, 7, world->arena, &entry, NULL), TIDE_OK);
    assert_true(tide_key_shard(entry.keys.first, 2) == 0 &&
                tide_key_shard(entry.keys.last, 2) == 1);
    world_reshard(world, (struct tide_sharding){7, tide_routing_initial(2)});
    assert_int_equal(world->block_count, 2);
    blob = world_blob(world, &world->blocks[1]);
    assert_int_equal(tide_logs_block_ops.inspect(&blob, 7, world->arena, &entry, NULL), TIDE_OK);
    assert_true(entry.shard == 1 && tide_key_shard(entry.keys.first, 2) == 1 &&
                entry.signal == TIDE_SIGNAL_LOGS && entry.tail_hash == world->blocks[1].tail_hash &&
                tide_slice_eq(entry.tenant, TENANT));
    world_free(world);
}

static void test_view__has_only_the_keys_of_a_shared_block(void **unused)
{
    struct world *world = world_new(1);
    struct records *model = &world->model;
    size_t kept = 0;

    (void)unused;
    entries_push(world, 0, 30, 0, 30, 5);
    assert_int_equal(world_flush(world, 0, 1), TIDE_OK);
    world_split(world, 0, UINT32_MAX / 2);
    world->blocks[0] = world->blocks[--world->block_count]; /* Only the new shard is read. */
    for (size_t i = 0; i < model->count; i++) {
        const struct tide_labels labels = world_labels(world->arena, model->of[i].stream);

        if (tide_identity_key(tide_labels_identity(TENANT, labels, 7)) >= UINT32_MAX / 2)
            model->of[kept++] = model->of[i];
        else
            free((void *)model->of[i].entry.line.ptr);
    }
    assert_in_range(kept, 1, model->count - 1);
    model->count = kept;
    assert_int_equal(world_expect(world, ALL), kept);
    assert_int_equal(world_compact(world, 1, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL), TIDE_OK);
    assert_true(world->blocks[0].shard == 1 && world->blocks[0].share == 0);
    assert_int_equal(world->blocks[0].samples, kept);
    world_free(world);
}

/* ---- Failures ---- */

static void missing_count(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    (void)shard;
    (void)why;
    assert_non_null(strstr(detail, "block b"));
    ++*(int *)context;
}

static void test_scan__names_a_bad_block_or_uses_another_copy(void **unused)
{
    struct world *world = days_new(false);
    struct tide_logs_select select = ALL;
    struct tide_diag diag = {""};
    int missing = 0;
    struct tide_query_limits limits = {.missing = missing_count, .missing_context = &missing};

    (void)unused;
    world->stored[1].damaged_at = 40;
    world->stored[2].is_missing = true;
    (void)scan_count(world, ALL, TIDE_ERR_UNAVAILABLE, "block b2 ");
    assert_int_equal(world_compact(world, 3, TIDE_COMPACTION_MERGE, LARGE_MEMORY, &diag),
                     TIDE_ERR_CORRUPT);
    assert_string_equal(diag.text, "b1: block: a chunk at offset 8 is corrupt");
    assert_int_equal(world_compact(world, 5, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL),
                     TIDE_ERR_NOT_FOUND);
    select.limits = &limits;
    assert_int_equal(scan_count(world, select, TIDE_OK, ""), (DAYS - 2) * 60);
    assert_int_equal(missing, 2);
    world->stored[1].has_other_copy = true;
    world->stored[2].is_missing = false;
    assert_int_equal(world_expect(world, ALL), DAYS * 60);

    limits.memory_bytes_max = 100000;
    (void)scan_count(world, select, TIDE_ERR_LIMIT, "");
    limits.canceled = true;
    (void)scan_count(world, select, TIDE_ERR_CANCELED, "");
    assert_int_equal(limits.memory_bytes, 0);
    world_free(world);
}

static enum tide_err stream_ignore(void *context, const struct tide_logs_stream_stats *stats)
{
    (void)context;
    (void)stats;
    return TIDE_OK;
}

static enum tide_err operation_run(struct world *world, int operation,
                                   struct tide_query_limits *limits)
{
    struct tide_logs_select select = ALL;
    struct records got = {.of = NULL};
    struct tide_logs_view *view;
    enum tide_err err;

    select.limits = limits;
    if (operation == 0) {
        err = world_scan(world, select, &got, NULL);
        records_deinit(&got);
        return err;
    }
    if (operation == 1) {
        view = world_view(world, &select);
        return view == NULL ? TIDE_ERR_NO_MEMORY
                            : tide_logs_view_streams(view, stream_ignore, NULL, NULL);
    }
    return operation == 2 ? world_compact(world, 3, TIDE_COMPACTION_MERGE, LARGE_MEMORY, NULL)
                          : world_flush(world, 0, SIZE_MAX);
}

static void test_view__survives_each_failed_allocation(void **unused)
{
    const long live = tide_test_mem_live();
    struct world *world = world_new(1);
    struct tide_matcher matcher = world_matcher(world, TIDE_MATCH_EQ, "pod", "p1");
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_block_entry blocks[2];

    (void)unused;
    for (int i = 0; i < 3; i++) {
        entries_push(world, TIDE_NS_PER_MS - 3000, 6 + 2 * (size_t)i, 0, 2, 3);
        assert_int_equal(world_flush(world, 0, i < 2), TIDE_OK);
    }
    world_delete(world, (struct tide_tombstone){.matchers = &matcher, .matcher_count = 1});
    memcpy(blocks, world->blocks, sizeof(blocks));
    for (int operation = 0; operation < 4; operation++) {
        bool has_fired = true;

        for (int nth = 1; has_fired; nth++) {
            enum tide_err err;

            world_cool(world, LARGE_MEMORY);
            tide_test_mem_fail_nth(nth);
            err = operation_run(world, operation, &limits);
            has_fired = tide_test_mem_fired();
            assert_true(err == TIDE_OK || (has_fired && err == TIDE_ERR_NO_MEMORY));
            assert_int_equal(limits.memory_bytes, 0);
            if (err == TIDE_OK) /* A cache can do without its memory. */
                assert_int_equal(world_expect(world, ALL), 9);
            memcpy(world->blocks, blocks, sizeof(blocks));
            world->block_count = 2;
            world->push_count = 1;
        }
    }
    world_free(world);
    assert_int_equal(tide_test_mem_live(), live);
}

/* ---- Threads ---- */

static bool reader_run(void *context, size_t i)
{
    struct readers *r = context;
    void *scratch = NULL;
    enum tide_err err = TIDE_OK;

    (void)i;
    while (err == TIDE_OK) {
        struct tide_logs_part part;

        pthread_mutex_lock(&r->lock);
        err = r->scan.next(r->scan.state, &part, NULL);
        pthread_mutex_unlock(&r->lock);
        if (err == TIDE_OK)
            err = r->scan.read(r->scan.state, &part, &scratch, batch_count, r, NULL);
    }
    r->failures += err != TIDE_END;
    r->scan.scratch_free(scratch);
    return true;
}

static void test_scan__threads_share_parts_with_duplicates(void **unused)
{
    struct world *world = days_new(true);
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct readers readers = {.lock = PTHREAD_MUTEX_INITIALIZER};
    struct tide_logs_select select = ALL;

    (void)unused;
    for (uint32_t day = 0; day < DAYS; day++)
        entries_push(world, day * DAY_NS, 70, 5 * day, 5, 10000);
    select.limits = &limits;
    assert_int_equal(tide_logs_view_scan(world_view(world, &select), &readers.scan, NULL), TIDE_OK);
    tide_thread_parallel_for(&tide_thread_pool_default, 4, reader_run, &readers);
    readers.scan.close(readers.scan.state);
    assert_int_equal(readers.failures, 0);
    assert_int_equal(readers.entries, DAYS * 70);
    assert_int_equal(limits.memory_bytes, 0);
    world_free(world);
}

static void pushes_damage(struct world *world, size_t spared)
{
    for (size_t i = 0; i < world->push_count; i++)
        if (i != spared)
            world->pushes[i].bytes.len = 0;
}

/* Each push has one line of its own stream. A damaged one shows whether it is read. */
static struct world *head_new(void)
{
    struct world *world = world_new(1);

    world->adds_oldest_first = true;
    for (uint32_t i = 0; i < 64; i++) {
        const struct tide_slice line = tide_slice_str(
            tide_arena_printf(world->arena, "parcel P%u is scanned %0200u", 1000 + i, 0));

        world_push(world, &(struct record){.stream = i, .entry = {.time_ns = 1 + i, .line = line}},
                   1);
    }
    return world;
}

static void test_scan__skips_pushes_by_the_streams_that_a_query_has_indexed(void **unused)
{
    struct world *world = head_new();
    struct tide_logs_select select = ALL;
    struct tide_matcher matcher = world_matcher(world, TIDE_MATCH_EQ, "pod", "p3");

    (void)unused;
    select.matchers = &matcher;
    select.matcher_count = 1;
    assert_int_equal(world_expect(world, select), 1);
    pushes_damage(world, 17);
    matcher = world_matcher(world, TIDE_MATCH_EQ, "pod", "p17");
    assert_int_equal(world_expect(world, select), 1);
    labels_expect(world, select, "service_name", "s2 ");
    world_free(world);
}

static void test_scan__skips_pushes_by_the_text_that_a_search_has_indexed(void **unused)
{
    const size_t filter_bytes = tide_knobs.log_head_filter_bytes;
    struct world *world = head_new();
    struct tide_predicate_builder tree = {.arena = world->arena};
    struct tide_logs_select select = ALL;
    struct tide_slice text = TIDE_SLICE("P1003");

    (void)unused;
    tide_knobs.log_head_filter_bytes = 4;
    select.hints.predicate = line_contains(&tree, &text);
    assert_int_equal(world_expect(world, select), 1);
    pushes_damage(world, 17);
    text = TIDE_SLICE("P1017");
    assert_int_equal(world_expect(world, select), 1);
    tide_knobs.log_head_filter_bytes = filter_bytes;
    world_free(world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_scan__opens_only_the_blocks_that_it_reaches),
        cmocka_unit_test(test_scan__skips_chunks_by_metadata_and_streams),
        cmocka_unit_test(test_scan__skips_pushes_by_the_streams_that_a_query_has_indexed),
        cmocka_unit_test(test_scan__skips_pushes_by_the_text_that_a_search_has_indexed),
        cmocka_unit_test(test_scan__reads_an_earlier_chunk_only_if_its_runs_overlap),
        cmocka_unit_test(test_scan__needs_no_memory_for_the_entries_of_other_parts),
        cmocka_unit_test(test_scan__parts_grow_with_their_overlaps_up_to_a_number_of_entries),
        cmocka_unit_test(test_labels__follow_time_ranges_and_tombstones),
        cmocka_unit_test(test_labels__leave_out_streams_with_a_gap_at_the_range),
        cmocka_unit_test(test_statistics__are_exact_however_many_remote_chunks_cross_steps),
        cmocka_unit_test(test_flush__gives_sparse_days_a_common_block),
        cmocka_unit_test(test_compact__copies_dense_chunks_and_erases_only_what_matches),
        cmocka_unit_test(test_inspect__checks_the_seed_and_finds_the_keys),
        cmocka_unit_test(test_view__has_only_the_keys_of_a_shared_block),
        cmocka_unit_test(test_scan__names_a_bad_block_or_uses_another_copy),
        cmocka_unit_test(test_view__survives_each_failed_allocation),
        cmocka_unit_test(test_scan__threads_share_parts_with_duplicates),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
