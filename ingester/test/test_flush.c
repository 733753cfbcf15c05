/* Old samples go from heads into blocks: at any time each is in the one or the other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"
#include "support_memory.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"

#include <sched.h>
#include <stdio.h>
#include <unistd.h>

/* What blocks hold of a tenant: samples counted by reading them. */
struct counting {
    struct flush_store *a;
    uint64_t blocks, samples, tombstones, pages;
};

static void count_block(void *context, const struct tide_block_entry *entry)
{
    struct counting *c = context;
    struct tide_diag diag = {{0}};
    struct tide_blob blob;
    struct tide_block *block;
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];

    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(entry->name));
    assert_int_equal(tide_objects_get(c->a->objects, name, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_verify(block, &diag), TIDE_OK);
    assert_int_equal(tide_block_info(block)->samples, entry->samples);
    c->pages += tide_block_info(block)->pages;
    tide_block_unref(block);
    c->blocks++;
    c->samples += entry->samples;
}

static void count_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct counting *c = context;

    (void)tombstone;
    c->tombstones++;
}

static struct counting count_blocks(struct flush_store *a)
{
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct counting c = {.a = a};
    const struct tide_catalog_sink sink = {&c, count_block, count_tombstone};

    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        uint64_t index;

        assert_int_equal(catalog->list(catalog->context, shard, &sink, &index, NULL), TIDE_OK);
    }
    return c;
}

static void fill(struct flush_store *a, const char *name, int64_t from_ms)
{
    struct request request;
    struct outcome out;

    request_init(&request, &a->store, "t");
    for (int n = 0; n < 20; n++) {
        for (int i = 0; i < 100; i++)
            request_sample(&request, name, n, from_ms + i * MINUTE_MS, n + i);
        request_histogram(&request, "h", n, from_ms, n + 1, 2);
    }
    request_send(&request, flush_now_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

static void test_flush__moves_everything_into_blocks(void **state)
{
    struct flush_store *a = *state;
    struct counting c;

    fill(a, "x", flush_now_ms - 100 * HOUR_MS);
    fill(a, "x", flush_now_ms - 3 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_string_equal(read_all(&a->store, "t", "x"), "");
    c = count_blocks(a);
    assert_int_equal(c.blocks, STORE_SHARDS);
    assert_int_equal(c.samples, 2 * 20 * 101);
    /* The catalog is part of the replicated state: it survives a replay and a checkpoint. */
    store_close(&a->store);
    store_open(&a->store);
    assert_int_equal(count_blocks(a).samples, 2 * 20 * 101);
    /* And again, with nothing to do. */
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(count_blocks(a).blocks, STORE_SHARDS);
}

static void test_flush__an_unreferenced_block_is_removed_only_on_request(void **state)
{
    struct flush_store *a = *state;
    const char *name = "t/0/1-2-0-0123456789abcdef.block";
    struct tide_blob blob;
    char path[128];

    fill(a, "x", flush_now_ms - 3 * HOUR_MS);
    snprintf(path, sizeof(path), "%s/new-block", a->store.dir);
    assert_int_equal(tide_file_save(path, TIDE_SLICE("block"), NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(a->objects, name, path, NULL), TIDE_OK);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(tide_objects_get(a->objects, name, &blob, NULL), TIDE_OK);
    tide_blob_close(&blob);
    assert_int_equal(tide__remove_unreferenced(a->store.ingester, 1, name, NULL), TIDE_ERR_INVALID);
    assert_int_equal(tide__remove_unreferenced(a->store.ingester, 0, name, NULL), TIDE_OK);
    assert_int_equal(tide_objects_get(a->objects, name, &blob, NULL), TIDE_ERR_NOT_FOUND);
}

/* Any thread may have made them, and may not get work for this shard again. */
static void test_flush__blocks_of_a_killed_process_are_removed(void **state)
{
    struct flush_store *a = *state;
    char path[128];
    FILE *file;

    snprintf(path, sizeof(path), "%s/archive/shard-0-7", a->store.dir);
    store_close(&a->store);
    file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(fclose(file), 0);
    store_open(&a->store);
    assert_int_equal(access(path, F_OK), -1);
}

/* Reading a series looks at each slice: there are not many more than a series has samples. */
static void test_flush__samples_far_apart_share_slices(void **state)
{
    struct flush_store *a = *state;
    struct request request;
    struct outcome out;

    request_init(&request, &a->store, "t");
    for (int n = 0; n < 300; n++)
        for (int i = 0; i < 4; i++)
            request_sample(&request, "x", n, flush_now_ms - (n + 300 * i) * 24 * HOUR_MS, i);
    request_send(&request, flush_now_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.reject_count, 0);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(count_blocks(a).samples, 1200);
    assert_true(count_blocks(a).pages <= STORE_SHARDS * 20);
}

/* Otherwise merges would have to cut the blocks. One sample is millions of years older, and must
 * not make the search for block ranges long. */
static void test_flush__large_blocks_end_with_a_block_range(void **state)
{
    struct flush_store *a = *state;
    const int64_t end_ms = (flush_now_ms / TIDE_BLOCK_RANGE_MS - 1) * TIDE_BLOCK_RANGE_MS;
    const int parts = 60, series = 30, samples = 400;

    for (int part = 0; part < parts; part++) {
        struct request request;
        struct outcome out;

        request_init(&request, &a->store, "t");
        for (int n = 0; part == 0 && n < series; n++)
            request_sample(&request, "x", n, -TIDE_HEAD_TIME_MS_MAX, n);
        for (int n = 0; n < series; n++)
            for (int i = 0; i < samples; i++)
                request_sample(&request, "x", n, end_ms + ((part - parts / 2) * samples + i) * 1000,
                               i);
        request_send(&request, flush_now_ms, &out);
        assert_int_equal(out.err, TIDE_OK);
        request_deinit(&request);
    }
    assert_int_equal(flush_all(a), TIDE_OK);
    /* The largest shard has a third of all samples at least. */
    assert_true(count_blocks(a).blocks > STORE_SHARDS);
    assert_int_equal(count_blocks(a).samples, series + parts * series * samples);
}

/* Each series has a single chunk, which is still open. */
static void test_flush__blocks_of_short_series_end_with_a_block_range(void **state)
{
    struct flush_store *a = *state;
    const int64_t end_ms = (flush_now_ms / TIDE_BLOCK_RANGE_MS - 1) * TIDE_BLOCK_RANGE_MS;
    const int series = 8000, samples = 100;

    for (int first = 0; first < series; first += 100) {
        struct request request;
        struct outcome out;

        request_init(&request, &a->store, "t");
        for (int n = first; n < first + 100; n++) {
            uint32_t shard;
            const uint32_t ref = request_series(&request, "x", n, &shard);

            for (int i = 0; i < (shard == 0 ? samples : 1); i++)
                tide_push_add_sample(&request.builders[shard], ref,
                                     end_ms + (n < series / 2 ? i - samples : i), 0);
        }
        request_send(&request, flush_now_ms, &out);
        assert_int_equal(out.err, TIDE_OK);
        request_deinit(&request);
    }
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(count_blocks(a).blocks, STORE_SHARDS + 1); /* Only shard 0 has many. */
}

static enum tide_err propose(struct flush_store *a, uint32_t shard_id, struct tide_buf *item,
                             uint64_t *index)
{
    struct tide_shard *shard = tide__shard_use(a->store.ingester, shard_id);
    enum tide_err err = tide__shard_propose_wait(shard, item, index);

    tide__shard_release(shard);
    return err;
}

/* Publishes one block, or none when made is NULL. */
static enum tide_err publish(struct flush_store *a, uint32_t shard, uint64_t seal_index,
                             const struct tide_block_entry *made)
{
    Store__BlockEntry entry, *blocks = &entry;
    Store__Publish message = STORE__PUBLISH__INIT;
    struct tide_buf item = {0};

    message.seal = seal_index;
    message.n_blocks = made != NULL;
    message.blocks = &blocks;
    if (made != NULL)
        tide_block_entry_to_message(made, &entry);
    tide__item_write(TIDE__ITEM_PUBLISH, &message, &item);
    return propose(a, shard, &item, NULL);
}

/* Puts count blocks in the place of the one with this name, which it returns as a message. */
static Store__Replace *replacement(struct tide_arena *arena, uint64_t seen, struct tide_slice name,
                                   const struct tide_block_entry *with, size_t count)
{
    Store__Replace *change = tide_arena_alloc(arena, sizeof(*change));

    store__replace__init(change);
    change->seen = seen;
    change->n_names = 1;
    change->names = tide_arena_alloc(arena, sizeof(*change->names));
    change->names[0] = tide_proto_bytes(name);
    change->n_with = count;
    change->with = tide_block_entries_to_messages(with, count, arena);
    return change;
}

static enum tide_err replace(struct flush_store *a, uint64_t seen, struct tide_slice name,
                             const struct tide_block_entry *with, size_t count)
{
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct tide_arena *arena = tide_arena_new(0);
    const enum tide_err err =
        catalog->replace(catalog->context, 0, replacement(arena, seen, name, with, count), NULL);

    tide_arena_free(arena);
    return err;
}

/* The blocks of this test hold nothing, so what the heads show is what came since the seal. */
static void test_flush__samples_that_come_meanwhile_stay(void **state)
{
    struct flush_store *a = *state;
    const int64_t cut_ms = flush_now_ms - flush_now_ms % (2 * HOUR_MS);
    uint64_t seals[STORE_SHARDS];
    struct tide_hash128 before, after;
    uint64_t index;
    struct request request;
    struct outcome out;

    store_clock_set(&a->store, flush_now_ms);
    write_one(&a->store, "t", "old", 1, cut_ms - HOUR_MS, 1);
    write_one(&a->store, "t", "both", 1, cut_ms - HOUR_MS, 1);
    write_one(&a->store, "t", "both", 1, cut_ms + 1, 2);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        seals[shard] = store_seal(&a->store, shard, cut_ms);
    /* Late ones of a series that goes, of one that stays, and of a new one. */
    write_one(&a->store, "t", "old", 1, cut_ms - 5, 3);
    write_one(&a->store, "t", "both", 1, cut_ms - 5, 4);
    write_one(&a->store, "t", "new", 1, cut_ms - 7, 5);
    request_init(&request, &a->store, "t");
    request_histogram(&request, "old", 1, cut_ms - 3, 6, 7);
    request_send(&request, flush_now_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    request_deinit(&request);
    assert_non_null(strstr(read_all(&a->store, "t", "old"), ":1 "));

    /* It survives a checkpoint. */
    assert_int_equal(tide_ingester_digest_request(a->store.ingester, 0, &index), TIDE_OK);
    assert_int_equal(tide_ingester_digest(a->store.ingester, 0, &index, &before), TIDE_OK);
    store_close(&a->store);
    store_open(&a->store);
    assert_int_equal(tide_ingester_digest_request(a->store.ingester, 0, &index), TIDE_OK);
    assert_int_equal(tide_ingester_digest(a->store.ingester, 0, &index, &after), TIDE_OK);
    assert_true(tide_hash128_eq(before, after));

    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        assert_int_equal(publish(a, shard, seals[shard] + 1, NULL), TIDE_ERR_CONFLICT);
        assert_int_equal(publish(a, shard, seals[shard], NULL), TIDE_OK);
        assert_int_equal(publish(a, shard, seals[shard], NULL), TIDE_ERR_CONFLICT);
    }
    {
        char expected[256];

        snprintf(expected, sizeof(expected), "old{n=\"1\"} %lld:3 %lld:{6,7}\n",
                 (long long)(cut_ms - 5), (long long)(cut_ms - 3));
        assert_string_equal(read_all(&a->store, "t", "old"), expected);
        snprintf(expected, sizeof(expected), "both{n=\"1\"} %lld:4 %lld:2\n",
                 (long long)(cut_ms - 5), (long long)(cut_ms + 1));
        assert_string_equal(read_all(&a->store, "t", "both"), expected);
        snprintf(expected, sizeof(expected), "new{n=\"1\"} %lld:5\n", (long long)(cut_ms - 7));
        assert_string_equal(read_all(&a->store, "t", "new"), expected);
    }
}

static void test_flush__a_seal_that_ends_changes_nothing(void **state)
{
    struct flush_store *a = *state;

    write_one(&a->store, "t", "x", 1, flush_now_ms - 9 * HOUR_MS, 1);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        const uint64_t index = store_seal(&a->store, shard, flush_now_ms);

        store_seal(&a->store, shard, INT64_MIN);
        assert_int_equal(publish(a, shard, index, NULL), TIDE_ERR_CONFLICT);
    }
    assert_non_null(strstr(read_all(&a->store, "t", "x"), ":1\n"));
}

/* A set that was selected before its samples moved says so, instead of finding none. */
static void test_flush__sets_notice_that_samples_have_moved(void **state)
{
    struct flush_store *a = *state;
    const struct tide_source *source = tide_ingest_source(a->store.ingester);
    struct counting c = {.a = a};
    const struct tide_catalog_sink sink = {&c, count_block, count_tombstone};
    const struct tide_select select = {
        .tenant = TIDE_SLICE("t"), .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX, .catalog = &sink};
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(source->select(source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(set->count, 40);
    assert_int_equal(c.blocks, 0);
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_ERR_UNAVAILABLE);
    set->ops->free(set);
    assert_int_equal(source->select(source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(set->count, 0);
    assert_int_equal(c.samples, 20 * 101);
    set->ops->free(set);
    tide_arena_free(batch.arena);
}

/* An object that stands for a block. */
static void put_object(struct flush_store *a, const char *name)
{
    struct tide_file_writer *writer;
    char path[128];

    snprintf(path, sizeof(path), "%s/object", a->store.dir);
    assert_int_equal(tide_file_writer_begin(path, &writer, NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_commit(writer, NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(a->objects, name, path, NULL), TIDE_OK);
}

struct names {
    char list[8][TIDE_BLOCK_NAME_BYTES_MAX + 1];
    size_t count, tombstones;
};

static void take_name(void *context, const struct tide_block_entry *entry)
{
    struct names *names = context;

    snprintf(names->list[names->count++], sizeof(names->list[0]), "%.*s",
             TIDE_SLICE_ARGS(entry->name));
}

static void take_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct names *names = context;

    (void)tombstone;
    names->tombstones++;
}

struct order {
    uint64_t block, tombstone;
};

static void take_block_index(void *context, const struct tide_block_entry *entry)
{
    ((struct order *)context)->block = entry->index;
}

static void take_tombstone_index(void *context, const struct tide_tombstone *tombstone)
{
    ((struct order *)context)->tombstone = tombstone->index;
}

static void test_flush__a_replacement_counts_only_for_what_is_there(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct names names = {.count = 0};
    const struct tide_catalog_sink sink = {&names, take_name, take_tombstone};
    struct order order = {0};
    const struct tide_catalog_sink order_sink = {&order, take_block_index, take_tombstone_index};
    struct tide_diag diag = {{0}};
    struct tide_slice gone;
    const struct tide_block_entry with[2] = {{.tenant = TIDE_SLICE("t"),
                                              .name = TIDE_SLICE("t/0/merged-1.block"),
                                              .max_ms = 5,
                                              .samples = 7},
                                             {.tenant = TIDE_SLICE("t"),
                                              .name = TIDE_SLICE("t/0/merged-2.block"),
                                              .max_ms = 5,
                                              .samples = 7}};
    struct tide_buf item = {0};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("t"), .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    uint64_t seen;

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, &diag), TIDE_OK);
    assert_int_equal(names.count, 1);
    gone = tide_slice_str(names.list[0]);
    put_object(a, "t/0/merged-1.block");
    put_object(a, "t/0/merged-2.block");
    /* Something was deleted since. The merge does not know, so it is still hidden afterwards. */
    tide__deletion_write(TIDE__ITEM_DELETE, &tombstone, &item);
    assert_int_equal(propose(a, 0, &item, NULL), TIDE_OK);
    assert_int_equal(count_blocks(a).tombstones, 1);
    /* One of the new blocks is not there any more. */
    assert_int_equal(tide_objects_remove(a->objects, "t/0/merged-2.block", NULL), TIDE_OK);
    assert_int_equal(replace(a, seen, gone, with, 2), TIDE_ERR_CONFLICT);
    put_object(a, "t/0/merged-2.block");
    assert_int_equal(replace(a, seen, gone, with, 2), TIDE_OK);
    names.count = 0;
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, &diag), TIDE_OK);
    assert_int_equal(names.count, 2);
    assert_string_equal(names.list[0], "t/0/merged-1.block");
    assert_string_equal(names.list[1], "t/0/merged-2.block");
    assert_int_equal(names.tombstones, 1);
    assert_int_equal(catalog->list(catalog->context, 0, &order_sink, &seen, &diag), TIDE_OK);
    assert_true(order.tombstone > order.block);
    /* A retry after a lost response, also when a part of the result has changed since. */
    assert_int_equal(replace(a, seen, gone, with, 2), TIDE_OK);
    assert_int_equal(replace(a, seen, with[0].name, NULL, 0), TIDE_OK);
    assert_int_equal(replace(a, seen, gone, with, 2), TIDE_OK);
    assert_int_equal(replace(a, seen, with[1].name, NULL, 0), TIDE_OK);
    assert_int_equal(replace(a, seen, gone, with, 2), TIDE_ERR_CONFLICT);
}

static bool has_object(struct flush_store *a, const char *name)
{
    struct tide_blob blob;

    if (tide_objects_get(a->objects, name, &blob, NULL) != TIDE_OK)
        return false;
    tide_blob_close(&blob);
    return true;
}

static void test_flush__replaced_blocks_go_when_no_query_reads_them(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    const struct tide_source *source = tide_ingest_source(a->store.ingester);
    struct names names = {.count = 0};
    const struct tide_catalog_sink sink = {&names, take_name, take_tombstone};
    const struct tide_select select = {
        .tenant = TIDE_SLICE("t"), .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX, .catalog = &sink};
    const struct tide_block_entry with[2] = {{.tenant = TIDE_SLICE("t"),
                                              .name = TIDE_SLICE("t/0/merged-1.block"),
                                              .max_ms = 5,
                                              .samples = 7},
                                             {.tenant = TIDE_SLICE("t"),
                                              .name = TIDE_SLICE("t/0/merged-2.block"),
                                              .max_ms = 5,
                                              .samples = 7}};
    struct tide_series_set *before, *after;
    char old[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    uint64_t seen;

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    memcpy(old, names.list[0], sizeof(old));
    put_object(a, "t/0/merged-1.block");
    put_object(a, "t/0/merged-2.block");
    names.count = 0;
    assert_int_equal(source->select(source->context, &select, NULL, &before, NULL), TIDE_OK);
    assert_int_equal(replace(a, seen, tide_slice_str(old), &with[0], 1), TIDE_OK);
    names.count = 0;
    assert_int_equal(source->select(source->context, &select, NULL, &after, NULL), TIDE_OK);
    assert_int_equal(tide__history_sync(a->store.ingester, 0, NULL), TIDE_OK);
    assert_true(has_object(a, old));
    before->ops->free(before);
    assert_int_equal(tide__history_sync(a->store.ingester, 0, NULL), TIDE_OK);
    assert_false(has_object(a, old));
    after->ops->free(after);
    /* No query reads the next one, so the next visit of the shard removes it. */
    names.count = 0;
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    assert_int_equal(replace(a, seen, with[0].name, &with[1], 1), TIDE_OK);
    assert_int_equal(tide__history_sync(a->store.ingester, 0, NULL), TIDE_OK);
    assert_false(has_object(a, "t/0/merged-1.block"));
    assert_true(has_object(a, "t/0/merged-2.block"));
}

static void test_flush__a_block_without_deleted_samples_ends_the_tombstone(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct names names = {.count = 0};
    const struct tide_catalog_sink sink = {&names, take_name, take_tombstone};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("t"), .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    struct tide_block_entry same = {.tenant = TIDE_SLICE("t"), .max_ms = 5, .samples = 7};
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    struct tide_buf item = {0};
    uint64_t seen;

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    tide__deletion_write(TIDE__ITEM_DELETE, &tombstone, &item);
    assert_int_equal(propose(a, 0, &item, NULL), TIDE_OK);
    assert_int_equal(count_blocks(a).tombstones, 1);
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    assert_int_equal(names.tombstones, 1);
    memcpy(name, names.list[0], sizeof(name));
    same.name = tide_slice_str(name);
    assert_int_equal(replace(a, seen, same.name, &same, 1), TIDE_OK);
    names = (struct names){.count = 0};
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    assert_int_equal(names.count, 1);
    assert_int_equal(names.tombstones, 0);
    assert_true(tide_slice_eq(same.name, tide_slice_str(names.list[0])));
}

static void test_flush__deleted_samples_are_hidden_by_a_tombstone(void **state)
{
    struct flush_store *a = *state;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    struct tide_tombstone tombstone = {.tenant = TIDE_SLICE("t"),
                                       .min_ms = flush_now_ms - 9 * HOUR_MS,
                                       .max_ms = INT64_MAX,
                                       .matchers = &matcher,
                                       .matcher_count = 1};
    struct tide_diag diag = {{0}};

    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("__name__"),
                                       TIDE_SLICE("x"), arena, NULL),
                     TIDE_OK);
    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    fill(a, "y", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    fill(a, "x", flush_now_ms - 4 * HOUR_MS);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(a->store.ingester, shard, &tombstone, &diag),
                         TIDE_OK);
    /* What was in memory is gone, without a block; the rest is hidden. */
    assert_string_equal(read_all(&a->store, "t", "x"), "");
    assert_int_equal(count_blocks(a).blocks, STORE_SHARDS);
    assert_int_equal(count_blocks(a).tombstones, STORE_SHARDS);
    /* Nothing to hide: nothing stays. */
    tombstone.tenant = TIDE_SLICE("nobody");
    assert_int_equal(tide_ingester_delete(a->store.ingester, 0, &tombstone, &diag), TIDE_OK);
    assert_int_equal(count_blocks(a).tombstones, STORE_SHARDS);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

/* A block that is being made has samples that are deleted before it is published. */
static void test_flush__what_is_deleted_while_blocks_are_made_stays_away(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog;
    struct order order = {0};
    const struct tide_catalog_sink sink = {&order, take_block_index, take_tombstone_index};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("t"), .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    const struct tide_block_entry made = {
        .tenant = TIDE_SLICE("t"), .name = TIDE_SLICE("t/0/made.block"), .max_ms = 5, .samples = 7};
    uint64_t sealed, seen;

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    sealed = store_seal(&a->store, 0, INT64_MAX);
    assert_int_equal(tide_ingester_delete(a->store.ingester, 0, &tombstone, NULL), TIDE_OK);
    for (int n = 0; n < 20; n++) /* These are newer. */
        write_one(&a->store, "t", "y", n, flush_now_ms - 9 * HOUR_MS, 1);
    store_close(&a->store); /* A checkpoint remembers it. */
    store_open(&a->store);
    catalog = tide_ingester_catalog(a->store.ingester);
    assert_int_equal(publish(a, 0, sealed, &made), TIDE_OK);
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    assert_true(order.block > 0);
    assert_true(order.tombstone > order.block);
    assert_non_null(strstr(read_all(&a->store, "t", "y"), "n=\"19\""));
}

/* Two items that the log puts into one entry, since they are handed in on its own thread. */
struct together {
    struct tide_shard *shard;
    struct tide_buf items[2];
    uint64_t indexes[2];
    atomic_uint done;
};

static void one_done(void *context, const struct tide_push_result *result)
{
    struct together *together = context;

    assert_int_equal(result->err, TIDE_OK);
    atomic_fetch_add(&together->done, 1);
}

static void propose_both(void *context, uint64_t applied)
{
    struct together *together = context;

    (void)applied;
    for (int i = 0; i < 2; i++)
        tide__shard_propose(together->shard, &together->items[i], one_done, together,
                            &together->indexes[i]);
}

/* What is deleted in the entry that brought a merged block is deleted in that block, too. */
static void test_flush__items_of_one_entry_have_an_order(void **state)
{
    struct flush_store *a = *state;
    const struct tide_catalog *catalog = tide_ingester_catalog(a->store.ingester);
    struct names names = {.count = 0};
    const struct tide_catalog_sink sink = {&names, take_name, take_tombstone};
    struct order order = {0};
    const struct tide_catalog_sink order_sink = {&order, take_block_index, take_tombstone_index};
    const struct tide_block_entry merged = {.tenant = TIDE_SLICE("t"),
                                            .name = TIDE_SLICE("t/0/merged.block"),
                                            .max_ms = 5,
                                            .samples = 7};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("t"), .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    struct together both = {.shard = tide__shard_use(a->store.ingester, 0)};
    struct tide_arena *arena = tide_arena_new(0);
    uint64_t seen;

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(catalog->list(catalog->context, 0, &sink, &seen, NULL), TIDE_OK);
    tide__item_write(TIDE__ITEM_REPLACE,
                     replacement(arena, seen, tide_slice_str(names.list[0]), &merged, 1),
                     &both.items[0]);
    tide_arena_free(arena);
    tide__deletion_write(TIDE__ITEM_DELETE, &tombstone, &both.items[1]);
    assert_int_equal(tide_raft_group_call(both.shard->group, propose_both, &both), TIDE_OK);
    while (atomic_load(&both.done) < 2)
        sched_yield();
    tide__shard_release(both.shard);
    assert_int_equal(both.indexes[0], both.indexes[1]);
    assert_int_equal(catalog->list(catalog->context, 0, &order_sink, &seen, NULL), TIDE_OK);
    assert_true(order.block > 0);
    assert_true(order.tombstone > order.block);
}

static size_t marked_blocks(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    size_t count;

    pthread_rwlock_rdlock(&state->lock);
    count = state->marked.count;
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return count;
}

/* With hardly any room each shard keeps its newest block of a tenant. */
static void test_flush__the_oldest_blocks_go_when_there_is_no_room(void **state)
{
    struct flush_store *a = *state;
    const struct tide_tenant_retention own = {.tenant = TIDE_SLICE("u")};
    struct tide_hash128 before, after;
    uint64_t index;

    store_close(&a->store);
    a->store.options.retention.of[TIDE_SIGNAL_METRICS].bytes_max = 1;
    a->store.options.tenants = &own;
    a->store.options.tenant_count = 1;
    store_open(&a->store);
    store_clock_set(&a->store, flush_now_ms);
    for (unsigned i = 0; i < 3; i++) {
        for (int n = 0; n < 60; n++) /* In each shard. */
            write_one(&a->store, "u", "x", n, flush_now_ms - 100 * HOUR_MS * i, 1);
        fill(a, "x", flush_now_ms - 100 * HOUR_MS * (3 - i));
        assert_int_equal(flush_all(a), TIDE_OK);
        assert_int_equal(count_blocks(a).blocks, STORE_SHARDS * (i + 2));
        assert_int_equal(count_blocks(a).samples, 20 * 101 + 60 * (i + 1));
    }
    /* A block that is older than all others is added and then dropped. */
    fill(a, "x", flush_now_ms - 500 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(count_blocks(a).samples, 20 * 101 + 180);
    /* The garbage collection of these blocks changes the digest, too. */
    while (marked_blocks(a->store.ingester->shards[0]) > 0)
        tide_clock_sleep_ms(10);
    assert_int_equal(tide_ingester_digest_request(a->store.ingester, 0, &index), TIDE_OK);
    assert_int_equal(tide_ingester_digest(a->store.ingester, 0, &index, &before), TIDE_OK);
    store_close(&a->store);
    store_open(&a->store);
    assert_int_equal(tide_ingester_digest_request(a->store.ingester, 0, &index), TIDE_OK);
    assert_int_equal(tide_ingester_digest(a->store.ingester, 0, &index, &after), TIDE_OK);
    assert_true(tide_hash128_eq(before, after));
}

/* Two that were given the same store: the second one leaves it alone. */
static void test_flush__a_store_has_one_owner(void **state)
{
    struct flush_store *a = *state;
    struct flush_store other = {.objects = a->objects};
    struct counting before;
    struct tide_diag diag = {{0}};

    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    before = count_blocks(a);
    store_init(&other.store);
    other.store.options.objects = a->objects;
    store_open(&other.store);
    fill(&other, "y", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(tide_ingester_flush(other.store.ingester, 0, &diag), TIDE_ERR_EXISTS);
    assert_non_null(strstr(diag.text, a->objects_dir)); /* Which store it is. */
    assert_int_equal(count_blocks(&other).blocks, 0);
    assert_int_not_equal(strlen(read_all(&other.store, "t", "y")), 0);
    assert_int_equal(count_blocks(a).samples, before.samples);
    /* Its own again after a restart. */
    store_close(&a->store);
    store_open(&a->store);
    assert_int_equal(flush_all(a), TIDE_OK);
    store_close(&other.store);
    store_deinit(&other.store);
}

/* As when the folder is not mounted: an empty one is no new store. */
static void test_flush__a_store_without_its_mark_is_left_alone(void **state)
{
    struct flush_store *a = *state;
    struct counting before;
    char elsewhere[128];

    snprintf(elsewhere, sizeof(elsewhere), "%s-elsewhere", a->objects_dir);
    fill(a, "x", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(flush_all(a), TIDE_OK);
    before = count_blocks(a);
    fill(a, "y", flush_now_ms - 9 * HOUR_MS);
    assert_int_equal(rename(a->objects_dir, elsewhere), 0);
    for (int turn = 0; turn < 2; turn++) {
        assert_int_equal(flush_all(a), TIDE_ERR_IO);
        assert_int_not_equal(access(a->objects_dir, F_OK), 0);
        assert_int_not_equal(strlen(read_all(&a->store, "t", "y")), 0);
        store_close(&a->store); /* It is remembered. */
        store_open(&a->store);
    }
    assert_int_equal(rename(elsewhere, a->objects_dir), 0);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_true(count_blocks(a).samples > before.samples);
    assert_int_equal(strlen(read_all(&a->store, "t", "y")), 0);
}

static atomic_uint used_percent;

static struct tide_memory_decision memory(void)
{
    return memory_at(atomic_load(&used_percent));
}

/* Samples that are too recent for a flush are flushed when memory runs out. */
static void test_flush__short_memory_moves_what_there_is(void **state)
{
    struct flush_store *a = *state;
    int64_t deadline_ms;

    store_close(&a->store);
    a->store.options.memory = memory;
    store_open(&a->store);
    for (int part = 0; part < 100; part++) {
        struct request request;
        struct outcome out;

        request_init(&request, &a->store, "t");
        for (int n = 0; n < 60; n++)
            for (int i = 0; i < 120; i++)
                request_sample(&request, "x", n, flush_now_ms + (part * 120 + i) * 1000, i);
        request_send(&request, flush_now_ms, &out);
        assert_int_equal(out.err, TIDE_OK);
        request_deinit(&request);
    }
    assert_int_equal(count_blocks(a).blocks, 0);
    atomic_store(&used_percent, 80);
    deadline_ms = tide_clock_mono_ms() + 60000;
    /* Some shard has a third of them at least; one that has little need not go. */
    while (count_blocks(a).blocks == 0 && tide_clock_mono_ms() < deadline_ms)
        sched_yield();
    atomic_store(&used_percent, 0);
    assert_true(count_blocks(a).samples >= 200000);
}

/* Samples are in the heads until the blocks that have them are named in the log. */
static void test_flush__each_failed_file_call_loses_nothing(void **state)
{
    struct flush_store *a = *state;
    bool fired = true;
    int failures = 0;

    for (int nth = 1; fired; nth++) {
        const uint64_t before = count_blocks(a).samples;
        struct tide_diag diag = {{0}};
        enum tide_err err;

        write_one(&a->store, "t", "y", 0, flush_now_ms - 9 * HOUR_MS + nth, nth);
        tide_test_file_fail_nth(nth);
        err = flush_all(a);
        fired = tide_test_file_fired();
        failures += err != TIDE_OK;
        assert_true(err == TIDE_OK || fired);
        if (count_blocks(a).samples == before)
            assert_non_null(strstr(read_all(&a->store, "t", "y"), ":"));
        assert_int_equal(flush_all(a), TIDE_OK);
        assert_int_equal(count_blocks(a).samples, before + 1);
        assert_string_equal(read_all(&a->store, "t", "y"), "");
        assert_int_equal(tide_ingester_checkpoint(a->store.ingester, &diag), TIDE_OK);
    }
    assert_true(
        failures >=
        10); /* Writing the block, the object and their folders takes at least so many calls. */
}

#define TENANTS 40

/* Returns how many of the tenants' samples are in memory. */
static int count_in_memory(struct flush_store *a)
{
    int count = 0;

    for (int i = 0; i < TENANTS; i++) {
        char tenant[16];

        snprintf(tenant, sizeof(tenant), "t%d", i);
        count += strstr(read_all(&a->store, tenant, "x"), ":") != NULL;
    }
    return count;
}

/* Several threads make the blocks of a shard. If one of them fails, the shard keeps all samples. */
static void test_flush__many_tenants_move_together(void **state)
{
    struct flush_store *a = *state;

    for (int i = 0; i < TENANTS; i++) {
        char tenant[16];

        snprintf(tenant, sizeof(tenant), "t%d", i);
        write_one(&a->store, tenant, "x", 0, flush_now_ms - 9 * HOUR_MS, i);
    }
    assert_int_equal(count_in_memory(a), TENANTS);
    tide_test_file_fail_nth(20);
    (void)!flush_all(a);
    assert_true(tide_test_file_fired());
    assert_int_equal(count_blocks(a).samples + (uint64_t)count_in_memory(a), TENANTS);
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(count_blocks(a).samples, TENANTS);
    assert_int_equal(count_blocks(a).blocks, TENANTS);
    assert_int_equal(count_in_memory(a), 0);
}

/* All tombstones of a shard travel in one message. */
static void test_flush__long_deletions_wait_for_a_merge(void **state)
{
    const size_t bytes = TIDE__TOMBSTONES_TENANT_BYTES_MAX / 2;
    struct catalog blocks = {0};
    struct tide_arena *arena = tide_arena_new(0);
    uint8_t *text = tide_arena_alloc(arena, bytes);
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_EQ, .name = TIDE_SLICE("n"), .value = {text, bytes}};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("long"), .matchers = &matcher, .matcher_count = 1};
    const Store__Tombstone *message;

    (void)state;
    memset(text, 'x', bytes);
    message = tide_tombstone_to_message(&tombstone, arena);
    for (uint64_t index = 1; index <= 2; index++) {
        assert_true(tide__tombstones_accept(&blocks, tombstone.tenant, 1));
        assert_int_equal(tide__tombstones_add(&blocks, message, 0, index), TIDE_OK);
    }
    assert_false(tide__tombstones_accept(&blocks, tombstone.tenant, 1));
    assert_true(tide__tombstones_accept(&blocks, TIDE_SLICE("other"), 1));
    tide__catalog_deinit(&blocks);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_flush__an_unreferenced_block_is_removed_only_on_request, flush_setup,
            flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__moves_everything_into_blocks, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__samples_far_apart_share_slices, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__large_blocks_end_with_a_block_range,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__blocks_of_short_series_end_with_a_block_range,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__a_store_has_one_owner, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__a_store_without_its_mark_is_left_alone,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__short_memory_moves_what_there_is, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__items_of_one_entry_have_an_order, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__samples_that_come_meanwhile_stay, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__a_seal_that_ends_changes_nothing, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__sets_notice_that_samples_have_moved,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__a_replacement_counts_only_for_what_is_there,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__replaced_blocks_go_when_no_query_reads_them,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(
            test_flush__a_block_without_deleted_samples_ends_the_tombstone, flush_setup,
            flush_teardown),
        cmocka_unit_test_setup_teardown(
            test_flush__what_is_deleted_while_blocks_are_made_stays_away, flush_setup,
            flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__deleted_samples_are_hidden_by_a_tombstone,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__the_oldest_blocks_go_when_there_is_no_room,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__blocks_of_a_killed_process_are_removed,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_flush__many_tenants_move_together, flush_setup,
                                        flush_teardown),
        cmocka_unit_test(test_flush__long_deletions_wait_for_a_merge),
        cmocka_unit_test_setup_teardown(test_flush__each_failed_file_call_loses_nothing,
                                        flush_setup, flush_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
