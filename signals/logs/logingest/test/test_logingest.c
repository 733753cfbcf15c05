/* Logs in a real ingester with one shard, against a list of lines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks/blocks_state_private.h"
#include "logingest_private.h"
#include "service/service_state_private.h"
#include "support_blocks.h"
#include "support_dir.h"
#include "support_memory.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

#define LINES_MAX 2000u
#define STREAMS 4u
#define DAY_MS INT64_C(86400000)

/* Line n of tenant "a" is "odd n" or "even n". Its stream is {s="0"} to {s="3"}. */
struct line {
    int64_t time_ms;
    unsigned stream;
    bool is_stored;
};

static struct store {
    char dir[64];
    struct tide_ingester_options options;
    struct tide_ingester *ingester;
    int64_t now_ms;
    struct line lines[LINES_MAX];
    unsigned count;
    atomic_uint percent;
} store;

static struct tide_memory_decision memory(void)
{
    return memory_at(atomic_load(&store.percent));
}

/* Closing takes a checkpoint. */
static void reopen(void)
{
    struct tide_diag diag = {{0}};

    tide_ingester_close(store.ingester);
    if (tide_ingester_open(&store.options, &store.ingester, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
}

static int setup(void **state)
{
    char objects[96];

    (void)state;
    store = (struct store){.dir = "/tmp/tidemark-logs-XXXXXX",
                           .options = {.signals.of[TIDE_SIGNAL_LOGS] = &tide_logs_signal,
                                       .data_dir = store.dir,
                                       .shard_count = 1,
                                       .loop_threads = 1,
                                       .checkpoint_log_bytes = 64u << 20,
                                       .disk_free_bytes_min = 1,
                                       .bulk[TIDE_SIGNAL_LOGS] = {0, 1, 100 * DAY_MS, 1u << 20},
                                       .memory = memory,
                                       .tenants_max = 10},
                           .now_ms = tide_clock_wall_ms()};
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    assert_non_null(mkdtemp(store.dir));
    snprintf(objects, sizeof(objects), "%s/objects", store.dir);
    assert_int_equal(tide_objects_open(&(struct tide_objects_options){.url = objects},
                                       &store.options.objects, NULL),
                     TIDE_OK);
    reopen();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_ingester_close(store.ingester);
    tide_objects_close(store.options.objects);
    remove_tree(store.dir);
    return 0;
}

/* ---- Writing ---- */

/* Encodes `count` new lines, which go to the streams in turn. */
static struct tide_buf encode(const char *tenant, int64_t time_ms, unsigned count)
{
    struct tide_logs_builder *builder = tide_logs_builder_new();
    struct tide_logs_push_stream streams[STREAMS];
    struct tide_buf labels[STREAMS] = {{0}}, push = {0};

    for (unsigned i = 0; i < STREAMS; i++) {
        struct tide_label pair = {TIDE_SLICE("s"), {(const uint8_t *)&"0123"[i], 1}};

        tide_labels_pack((struct tide_labels){&pair, 1}, &labels[i]);
        streams[i] =
            (struct tide_logs_push_stream){.key = i << 30, .labels = tide_buf_view(&labels[i])};
    }
    for (unsigned i = 0; i < count; i++) {
        const unsigned n = store.count++;
        char text[32];

        assert_true(n < LINES_MAX);
        store.lines[n] = (struct line){time_ms + i / STREAMS, n % STREAMS, false};
        snprintf(text, sizeof(text), "%s %u", n / STREAMS % 2 ? "odd" : "even", n);
        assert_int_equal(
            tide_logs_builder_add(
                builder, n % STREAMS,
                &(struct tide_logs_entry){.time_ns = store.lines[n].time_ms * TIDE_NS_PER_MS,
                                          .line = tide_slice_str(text)}),
            TIDE_OK);
    }
    assert_int_equal(
        tide_logs_push_encode(tide_slice_str(tenant), store.now_ms, streams, builder, &push),
        TIDE_OK);
    for (unsigned i = 0; i < STREAMS; i++)
        tide_buf_deinit(&labels[i]);
    tide_logs_builder_free(builder);
    return push;
}

struct waiting {
    sem_t done;
    enum tide_err err;
};

static void pushed(void *context, const struct tide_push_result *result)
{
    struct waiting *waiting = context;

    waiting->err = result->err;
    sem_post(&waiting->done);
}

static enum tide_err push_as(const char *tenant, int64_t time_ms, unsigned count)
{
    const struct tide_push_sink *sink = tide_ingester_sink(store.ingester);
    struct tide_buf bytes = encode(tenant, time_ms, count);
    struct waiting waiting;

    assert_int_equal(sem_init(&waiting.done, 0, 0), 0);
    sink->push(sink->context, 0, &bytes, pushed, &waiting);
    sink->flush(sink->context);
    while (sem_wait(&waiting.done) != 0)
        ;
    sem_destroy(&waiting.done);
    for (unsigned n = store.count - count; n < store.count; n++)
        store.lines[n].is_stored = waiting.err == TIDE_OK && strcmp(tenant, "a") == 0;
    return waiting.err;
}

static void push(int64_t time_ms, unsigned count)
{
    assert_int_equal(push_as("a", time_ms, count), TIDE_OK);
}

/* Deletes the lines from min_ms on in a stream: all, or the odd ones. */
static void delete_lines(unsigned stream, bool by_regex, bool only_odd, int64_t min_ms)
{
    const struct tide_line_filter filter = {.op = by_regex ? TIDE_MATCH_NRE : TIDE_MATCH_EQ,
                                            .text = tide_slice_str(by_regex ? "^ev.n" : "odd")};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    char value[16];

    snprintf(value, sizeof(value), by_regex ? "x*%u+" : "%u", stream);
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_RE, TIDE_SLICE("s"),
                                       tide_slice_str(value), arena, NULL),
                     TIDE_OK);
    assert_int_equal(tide_ingester_delete(store.ingester, 0,
                                          &(struct tide_tombstone){.signal = TIDE_SIGNAL_LOGS,
                                                                   .tenant = TIDE_SLICE("a"),
                                                                   .min_ms = min_ms,
                                                                   .max_ms = INT64_MAX,
                                                                   .matchers = &matcher,
                                                                   .matcher_count = 1,
                                                                   .line_filters = &filter,
                                                                   .line_filter_count = only_odd},
                                          NULL),
                     TIDE_OK);
    for (unsigned n = 0; n < store.count; n++)
        if (store.lines[n].stream == stream && store.lines[n].time_ms >= min_ms &&
            (!only_odd || n / STREAMS % 2 == 1))
            store.lines[n].is_stored = false;
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static void flush(void)
{
    assert_int_equal(tide_ingester_flush(store.ingester, 0, NULL), TIDE_OK);
}

/* ---- Reading ---- */

static enum tide_err count_lines(void *context, const struct tide_logs_batch *batch)
{
    unsigned *counts = context;

    for (size_t i = 0; i < batch->count; i++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(batch, i);
        const unsigned long n = strtoul((const char *)memchr(entry.line.ptr, ' ', 5), NULL, 10);

        assert_in_range(n, 0, store.count - 1);
        assert_int_equal(entry.time_ns, store.lines[n].time_ms * TIDE_NS_PER_MS);
        assert_int_equal(batch->stream.pairs[0].value.ptr[0], '0' + store.lines[n].stream);
        counts[n]++;
    }
    return TIDE_OK;
}

/* Expects the lines from `first` on. */
static void expect_lines(int64_t received_from_ms, unsigned first)
{
    const struct tide_logs_source *source = tide_logs_ingester_source(store.ingester);
    const struct tide_logs_select select = {.tenant = TIDE_SLICE("a"),
                                            .end_ns = INT64_MAX,
                                            .received_from_ms = received_from_ms,
                                            .hints = TIDE_LOGS_HINTS_NONE};
    unsigned counts[LINES_MAX] = {0};
    struct tide_logs_scan scan;
    struct tide_logs_part part;
    void *scratch = NULL;
    enum tide_err err;

    assert_int_equal(source->scan(source->context, &select, &scan, NULL), TIDE_OK);
    while ((err = scan.next(scan.state, &part, NULL)) == TIDE_OK)
        assert_int_equal(scan.read(scan.state, &part, &scratch, count_lines, counts, NULL),
                         TIDE_OK);
    assert_int_equal(err, TIDE_END);
    scan.scratch_free(scratch);
    scan.close(scan.state);
    for (unsigned n = 0; n < store.count; n++)
        if (counts[n] != (n >= first && store.lines[n].is_stored))
            fail_msg("line %u is there %u times", n, counts[n]);
}

static void expect_model(void)
{
    expect_lines(0, 0);
}

static struct logs *logs_state(void)
{
    return tide_ingester_context(store.ingester, TIDE_SIGNAL_LOGS);
}

static struct tide_hash128 digest(void)
{
    struct tide_hash128 hash = {0, 0};
    struct shard_state *state = tide__shard_state(store.ingester->shards[0]);
    struct head *head = tide__state_head_use(state, TIDE_SIGNAL_LOGS, TIDE_SLICE("a"));

    if (head != NULL)
        assert_int_equal(tide_logs_signal.heads->digest(head->data, &hash), TIDE_OK);
    tide__state_head_unref(head);
    tide__state_unref(state);
    return hash;
}

/* ---- Tests ---- */

static void test_logingest__agrees_with_a_list_of_lines(void **state)
{
    uint32_t random = 1;

    (void)state;
    for (unsigned step = 0; step < 80; step++) {
        const unsigned draw = (random = random * 1664525u + 1013904223u) >> 8;
        const int64_t time_ms = store.now_ms - draw / 16 % 3 * DAY_MS;

        if (draw % 16 < 9) {
            push(time_ms, 1 + draw / 64 % 20);
        } else if (draw % 16 < 13) {
            delete_lines(draw / 64 % STREAMS, draw / 256 % 2, draw / 512 % 2, time_ms + 1);
        } else if (draw % 16 < 15) {
            flush();
            assert_int_equal(logs_state()->heads.bytes, 0);
        } else {
            const struct tide_hash128 before = digest();

            reopen();
            assert_true(tide_hash128_eq(digest(), before));
        }
        expect_model();
    }
}

/* Takes the steps of a flush one by one. The ingester is reopened in between, as if another replica
 * went on from a checkpoint. */
static void test_logingest__keeps_what_arrives_during_a_flush(void **state)
{
    static _Atomic bool stop;
    Store__Seal seal = STORE__SEAL__INIT;
    Store__Publish publish = STORE__PUBLISH__INIT;
    struct flush_job job = {
        .signal = &tide_logs_signal, .cut_ms = INT64_MAX, .dir = store.dir, .stop = &stop};
    struct tide_buf item = {0};

    (void)state;
    push(store.now_ms, 16);
    seal.signal = TIDE_SIGNAL_LOGS;
    seal.cut_ms = INT64_MAX;
    assert_int_equal(tide_upload_init(&job.upload, NULL), TIDE_OK);
    seal.upload = publish.upload = job.upload.id;
    tide__item_write(TIDE__ITEM_SEAL, &seal, &item);
    assert_int_equal(tide__shard_propose_wait(store.ingester->shards[0], &item, &publish.seal),
                     TIDE_OK);
    push(store.now_ms - DAY_MS, 8);
    job.shard = store.ingester->shards[0];
    job.state = tide__shard_state(job.shard);
    assert_int_equal(tide__flush_upload(&job, NULL), TIDE_OK);
    tide__state_unref(job.state);
    assert_int_equal(job.count, 1);
    delete_lines(1, false, true, 0);
    push(store.now_ms, 8);
    reopen();
    item = (struct tide_buf){0};
    tide__item_write(TIDE__ITEM_PUBLISH, &publish, &item);
    tide_buf_slice(&item, tide_buf_view(&job.blocks));
    assert_int_equal(tide__shard_propose_wait(store.ingester->shards[0], &item, NULL), TIDE_OK);
    tide_buf_deinit(&job.blocks);
    tide_upload_deinit(&job.upload);
    assert_int_equal(logs_state()->heads.items, 16);
    expect_model();
    flush();
    assert_int_equal(logs_state()->heads.items, 0);
    expect_model();
}

/* Flushed pushes are kept for ten seconds after their arrival, and a slow machine takes longer. So
 * this push gets a later arrival, once its real one is checked. */
static void push_fresh(int64_t time_ms, unsigned count)
{
    struct shard_state *shard;
    struct tide_push_head *logs;
    struct tide_push_record *last;
    struct head *head;
    int64_t received_ms;

    push(time_ms, count);
    shard = tide__shard_state(store.ingester->shards[0]);
    head = tide__state_head_use(shard, TIDE_SIGNAL_LOGS, TIDE_SLICE("a"));
    logs = head->data;
    pthread_mutex_lock(&logs->lock);
    last = logs->records[logs->count - 1];
    received_ms = last->received_ms;
    last->received_ms += DAY_MS;
    pthread_mutex_unlock(&logs->lock);
    tide__state_head_unref(head);
    tide__state_unref(shard);
    assert_in_range(received_ms, store.now_ms, tide_clock_wall_ms());
}

static void test_logingest__shows_flushed_pushes_to_a_tail(void **state)
{
    int64_t from_ms;

    (void)state;
    push(store.now_ms - DAY_MS, 8);
    for (from_ms = tide_clock_wall_ms() + 1; tide_clock_wall_ms() < from_ms;)
        tide_clock_sleep_ms(1);
    store.now_ms = from_ms;
    push_fresh(store.now_ms - DAY_MS, 16);
    delete_lines(1, false, true, 0);
    push_fresh(store.now_ms + 60000, 8); /* These are found in the block, too. */
    flush();
    push_fresh(store.now_ms - DAY_MS, 8);
    expect_lines(from_ms, 8);
    flush();
    expect_lines(from_ms, 8);
    expect_model();

    delete_lines(2, false, false, 0);
    assert_int_equal(logs_state()->flushed.bytes, 0);
}

static void test_logingest__keeps_few_flushed_pushes(void **state)
{
    static struct tide_push_record *records[4000];
    struct tide_push_record record = {.refs = 1, .len = 7u << 10, .received_ms = INT64_MAX};
    struct tide_push_head head = {.heads = &logs_state()->heads, .records = records, .count = 4000};
    const struct flushed *flushed = &logs_state()->flushed;

    (void)state;
    for (size_t i = 0; i < head.count; i++)
        records[i] = &record;
    for (size_t i = 1; i < 12; i++) {
        tide__flushed_keep(&head, head.count);
        assert_int_equal(flushed->bytes, (i < 8 ? i : 8) * (2u << 20));
    }
    tide__flushed_forget(&head);
    record.received_ms = store.now_ms - 60000;
    tide__flushed_keep(&head, head.count);
    assert_int_equal(record.refs, 1);
}

static void test_logingest__knows_when_tails_have_lost_late_entries(void **state)
{
    const int64_t old_ms = store.now_ms - 60000; /* No longer kept for tails. */
    struct tide_push_record record = {.refs = 1,
                                      .kind = TIDE_RECORD_PUSH,
                                      .received_ms = old_ms,
                                      .min_ns = (old_ms - 100) * TIDE_NS_PER_MS};
    struct tide_push_record *records[] = {&record};
    struct tide_push_head head = {.heads = &logs_state()->heads, .records = records, .count = 1};

    (void)state;
    tide__flushed_keep(&head, 1);
    assert_false(tide__flushed_has_lost(&head, old_ms));
    record.min_ns = (old_ms - 5000) * TIDE_NS_PER_MS;
    tide__flushed_keep(&head, 1);
    assert_true(tide__flushed_has_lost(&head, old_ms));
    assert_false(tide__flushed_has_lost(&head, old_ms + 1));
}

static void test_logingest__is_flushed_by_size(void **state)
{
    (void)state;
    store.options.bulk[TIDE_SIGNAL_LOGS].memory_bytes_max = 16u << 10;
    reopen();
    assert_int_equal(push_as("quiet", store.now_ms, 1), TIDE_OK);
    while (store.count < 120) /* Twice the share. */
        if (push_as("a", store.now_ms, 4) != TIDE_OK) {
            store.count -= 4;
            tide_clock_sleep_ms(5);
        }
    assert_true(logs_state()->heads.flushed_items > 0);
    assert_int_equal(logs_state()->heads.flushed_items % 4, 0); /* The small head stays. */
    assert_true(logs_state()->heads.bytes < 18u << 10);
    expect_model();
}

static void test_logingest__takes_only_its_share(void **state)
{
    char path[96];
    enum tide_err err;

    (void)state;
    store.options.bulk[TIDE_SIGNAL_LOGS].memory_bytes_max = 32u << 10;
    reopen();
    snprintf(path, sizeof(path), "%s/archive", store.dir);
    remove_tree(path); /* Flushes fail. */
    while ((err = push_as("a", store.now_ms, 1)) == TIDE_OK)
        ;
    assert_int_equal(err, TIDE_ERR_OVERLOADED);
    assert_in_range(logs_state()->heads.bytes, 28u << 10, 30u << 10);
    assert_int_equal(push_as("small", store.now_ms, 1), TIDE_OK);
    atomic_store(&store.percent, 75);
    assert_int_equal(push_as("other", store.now_ms, 1), TIDE_ERR_OVERLOADED);
    atomic_store(&store.percent, 0);
    assert_int_equal(push_as("other", store.now_ms, 1), TIDE_OK);
    expect_model();

    store.options.bulk[TIDE_SIGNAL_LOGS] =
        (struct tide_bulk_options){.disk_free_bytes_min = UINT64_MAX};
    reopen();
    while (atomic_load(&store.ingester->service->disk.free_bytes) == 0)
        tide_clock_sleep_ms(5);
    assert_int_equal(push_as("a", store.now_ms, 1), TIDE_ERR_DISK_FULL);
}

/* The added bytes stand for shards that other nodes lead. */
static void test_logingest__a_full_shard_does_not_keep_others_out(void **state)
{
    (void)state;
    store.options.bulk[TIDE_SIGNAL_LOGS].memory_bytes_max = 32u << 10;
    reopen();
    atomic_fetch_add(&logs_state()->heads.bytes, 1u << 20);
    push(store.now_ms, 1);
    atomic_store(&store.percent, 95);
    assert_int_equal(push_as("other", store.now_ms, 1), TIDE_ERR_OVERLOADED);
    atomic_fetch_sub(&logs_state()->heads.bytes, 1u << 20);
}

static void test_logingest__counts_lines_that_compress_well(void **state)
{
    (void)state;
    push(store.now_ms, LINES_MAX);
    assert_true(logs_state()->heads.bytes >= 8 * LINES_MAX);
}

static void test_logingest__is_split_at_a_key(void **state)
{
    (void)state;
    for (unsigned upper = 0; upper < 2; upper++) {
        const unsigned first = store.count;
        struct shard_state *shard;
        struct head *head;

        push(store.now_ms, 1);
        delete_lines(0, false, true, store.now_ms + 1000);
        push(store.now_ms, 14);
        delete_lines(2, false, true, store.now_ms);
        push(store.now_ms, 1);
        shard = tide__shard_state(store.ingester->shards[0]);
        head = tide__state_head_use(shard, TIDE_SIGNAL_LOGS, TIDE_SLICE("a"));
        assert_int_equal(tide_logs_signal.heads->split(head->data, UINT32_C(2) << 30, upper),
                         TIDE_OK);
        tide__state_head_unref(head);
        tide__state_unref(shard);
        for (unsigned n = first; n < store.count; n++)
            store.lines[n].is_stored &= (store.lines[n].stream >= 2) == upper;
        expect_model();
        flush();
        expect_model();
    }
}

/* The file has a checksum. This is about a peer that sends nonsense with the right one. */
static void test_logingest__survives_any_change_of_a_checkpoint(void **state)
{
    const struct tide_head_spec spec = {logs_state(), TIDE_SLICE("a"), 0, TIDE_KEYS_ALL};
    struct shard_state *shard = tide__shard_state(store.ingester->shards[0]);
    struct tide_file_writer *writer;
    struct tide_file_map file;
    struct tide_buf bytes = {0};
    struct head *head;
    uint64_t head_bytes;
    void *frozen;
    char path[96];

    (void)state;
    push(store.now_ms, 4);
    delete_lines(1, false, true, 0);
    push(store.now_ms, 1);
    head = tide__state_head_use(shard, TIDE_SIGNAL_LOGS, TIDE_SLICE("a"));
    snprintf(path, sizeof(path), "%s/head", store.dir);
    assert_int_equal(tide_logs_signal.checkpoints->freeze(head->data, &frozen), TIDE_OK);
    assert_int_equal(tide_file_writer_begin(path, &writer, NULL), TIDE_OK);
    assert_int_equal(tide_logs_signal.checkpoints->checkpoint_write(frozen, writer, NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_commit(writer, NULL), TIDE_OK);
    tide_logs_signal.checkpoints->frozen_free(frozen);
    assert_int_equal(tide_file_map(path, &file, NULL), TIDE_OK);
    tide_buf_slice(&bytes, file.bytes);
    tide_file_unmap(&file);
    head_bytes = logs_state()->heads.bytes;
    for (size_t i = 0; i < bytes.len; i++) {
        struct tide_reader cut = tide_reader((struct tide_slice){bytes.ptr, i});
        struct tide_reader changed = tide_reader(tide_buf_view(&bytes));
        void *restored;

        assert_int_equal(
            tide_logs_signal.checkpoints->checkpoint_read(&spec, &cut, &restored, NULL),
            TIDE_ERR_CORRUPT);
        bytes.ptr[i] ^= 0x41;
        if (tide_logs_signal.checkpoints->checkpoint_read(&spec, &changed, &restored, NULL) ==
            TIDE_OK)
            tide_logs_signal.heads->head_free(restored);
        bytes.ptr[i] ^= 0x41;
    }
    assert_int_equal(logs_state()->heads.bytes, head_bytes);
    tide_buf_deinit(&bytes);
    tide__state_head_unref(head);
    tide__state_unref(shard);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_logingest__agrees_with_a_list_of_lines, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_logingest__keeps_what_arrives_during_a_flush, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_logingest__shows_flushed_pushes_to_a_tail, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_logingest__keeps_few_flushed_pushes, setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__knows_when_tails_have_lost_late_entries,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__is_flushed_by_size, setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__takes_only_its_share, setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__a_full_shard_does_not_keep_others_out,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__counts_lines_that_compress_well, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_logingest__is_split_at_a_key, setup, teardown),
        cmocka_unit_test_setup_teardown(test_logingest__survives_any_change_of_a_checkpoint, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
