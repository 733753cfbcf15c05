/* Traces in a real ingester with two shards, against a list of spans. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_blocks.h"
#include "support_dir.h"
#include "support_random.h"
#include "support_spans.h"
#include "traceingest_private.h"

#include "tide/base/log.h"
#include "tide/base/worker.h"
#include "tide/signal/push_group.h"

#include <stdio.h>
#include <stdlib.h>

#define SHARDS 2u
#define TRACES 60u
#define SECOND_NS INT64_C(1000000000)
#define HOUR_NS (3600 * SECOND_NS)
#define START_NS (INT64_C(1700000000) * SECOND_NS)
#define LENGTH_NS (6 * HOUR_NS) /* Across a midnight. */
#define TENANT TIDE_SLICE("team")

static struct store {
    char dir[64], index_dir[96];
    struct tide_ingester_options options;
    struct tide_ingester *ingester;
    struct span_model sent, stored; /* The second is sorted. */
    struct tide_traces_builder *builder;
    struct tide_traces_encoder *encoder;
    uint64_t seed;
} store;

static _Atomic int64_t clock_ms; /* The wall clock of the store. */

static int64_t read_clock(void)
{
    return clock_ms;
}

static void close_store(void)
{
    tide_ingester_close(store.ingester);
    store.ingester = NULL;
}

static struct traces *traces(void)
{
    return tide_ingester_context(store.ingester, TIDE_SIGNAL_TRACES);
}

/* Only update_index() adds blocks to the index. */
static void reopen(void)
{
    struct tide_diag diag = {{0}};

    close_store();
    if (tide_ingester_open(&store.options, &store.ingester, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_worker_stop(traces()->indexer);
}

static int setup(void **state)
{
    char objects[96];

    (void)state;
    clock_ms = INT64_C(1800000000000);
    store = (struct store){.dir = "/tmp/tidemark-traces-XXXXXX",
                           .options = {.signals.of[TIDE_SIGNAL_TRACES] = &tide_traces_signal,
                                       .data_dir = store.dir,
                                       .shard_count = SHARDS,
                                       .loop_threads = 1,
                                       .checkpoint_log_bytes = 64u << 20,
                                       .disk_free_bytes_min = 1,
                                       .bulk[TIDE_SIGNAL_TRACES] = {0, 1, INT32_MAX, 8u << 20},
                                       .tenants_max = 10,
                                       .clock_ms = read_clock},
                           .builder = tide_traces_builder_new(),
                           .encoder = tide_traces_encoder_new(),
                           .seed = 1};
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    assert_non_null(mkdtemp(store.dir));
    snprintf(objects, sizeof(objects), "%s/objects", store.dir);
    snprintf(store.index_dir, sizeof(store.index_dir), "%s/trace-index", store.dir);
    assert_int_equal(tide_objects_open(&(struct tide_objects_options){.url = objects},
                                       &store.options.objects, NULL),
                     TIDE_OK);
    reopen();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    close_store();
    tide_objects_close(store.options.objects);
    remove_tree(store.dir);
    span_model_deinit(&store.stored);
    span_model_deinit(&store.sent);
    tide_traces_builder_free(store.builder);
    tide_traces_encoder_free(store.encoder);
    return 0;
}

/* ---- Writing ---- */

static uint32_t key_of(struct tide_trace_id id)
{
    return tide_trace_id_key(id, tide_ingester_identity_seed(store.ingester));
}

/* Pushes the spans of store.sent from `first` on. */
static void push_as(struct tide_slice tenant, size_t first)
{
    struct tide_push_group group;

    tide_push_group_begin(&group, tide_ingester_sink(store.ingester));
    for (uint32_t shard = 0; shard < SHARDS; shard++) {
        struct tide_buf bytes = {0};

        for (const struct model_span *each = &store.sent.spans[first];
             each < store.sent.spans + store.sent.count; each++)
            if (tide_key_shard(key_of(each->trace), SHARDS) == shard)
                assert_int_equal(tide_traces_builder_add(store.builder, each->trace, &each->span),
                                 TIDE_OK);
        if (tide_traces_builder_bytes(store.builder) == 0)
            continue;
        assert_int_equal(tide_traces_push_encode(tenant, clock_ms,
                                                 tide_ingester_identity_seed(store.ingester),
                                                 (struct tide_span_metrics_settings){0},
                                                 store.builder, store.encoder, &bytes),
                         TIDE_OK);
        tide_push_group_send(&group, shard, &bytes, NULL, NULL);
    }
    assert_int_equal(tide_push_group_wait(&group), TIDE_OK);
}

static void push(size_t first)
{
    push_as(TENANT, first);
    for (size_t i = first; i < store.sent.count; i++)
        span_model_add(&store.stored, store.sent.spans[i].trace, &store.sent.spans[i].span);
    span_model_sort(&store.stored);
}

static void send_span(uint64_t trace, struct tide_span span)
{
    span_model_add(&store.sent, (struct tide_trace_id){1, trace}, &span);
}

static void flush(void)
{
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(tide_ingester_flush(store.ingester, shard, NULL), TIDE_OK);
}

static void list_pinned(void *pinned, struct tide_slice tenant,
                        const struct tide_catalog_sink *sink)
{
    tide_pinned_list(pinned, 0, tenant, sink);
}

static void update_index(void)
{
    for (uint32_t shard = 0; shard < SHARDS; shard++) {
        const struct tide_pin_request request = {
            .signal = TIDE_SIGNAL_TRACES, .tenant = TENANT, .shards = &shard, .shard_count = 1};
        struct tide_pinned pinned;
        const struct tide_traces_catalog catalog = {shard, &pinned, list_pinned};

        assert_int_equal(tide_ingester_pin(store.ingester, &request, NULL, &pinned, NULL), TIDE_OK);
        assert_int_equal(tide_traces_index_update(traces()->index, &catalog, NULL), TIDE_OK);
        tide_pinned_release(&pinned);
    }
}

static void delete_spans(int64_t min_ms, int64_t max_ms)
{
    const struct tide_tombstone tombstone = {
        .signal = TIDE_SIGNAL_TRACES, .tenant = TENANT, .min_ms = min_ms, .max_ms = max_ms};
    size_t kept = 0;

    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(store.ingester, shard, &tombstone, NULL), TIDE_OK);
    for (size_t i = 0; i < store.stored.count; i++) {
        const int64_t start_ms = tide_span_ms(store.stored.spans[i].span.start_ns);

        if (start_ms < min_ms || start_ms > max_ms)
            store.stored.spans[kept++] = store.stored.spans[i];
    }
    store.stored.count = kept;
}

/* ---- Reading ---- */

struct result {
    const struct tide_traces_select *select;
    int64_t start_ns; /* 0 for a lookup, which has no time range. */
    int64_t bound_ns;
    size_t count, part_count, batched_count;
    bool seen[TRACES + 1];
};

static struct tide_traces_select select_all(void)
{
    return (struct tide_traces_select){.tenant = TENANT,
                                       .end_ns = INT64_MAX,
                                       .hints.columns = TIDE_SPAN_COLUMNS_ALL,
                                       .per_trace.spans_max = SIZE_MAX,
                                       .per_trace.bytes_max = SIZE_MAX};
}

static enum tide_err take_trace(void *context, const struct tide_trace *trace)
{
    struct result *result = context;
    const size_t most = result->select->per_trace.spans_max;
    size_t count, early = 0;
    const struct model_span *expected =
        &store.stored.spans[span_model_find(&store.stored, trace->id, &count)];

    while (count > most && 1 + early < count &&
           expected[1 + early].span.start_ns < result->start_ns)
        early++;
    assert_int_equal(trace->span_count, count - early < most ? count - early : most);
    assert_int_equal(trace->is_truncated, count > most);
    for (size_t i = 0; i < trace->span_count; i++) {
        const struct tide_span *span = &expected[i == 0 ? 0 : i + early].span;

        assert_int_equal(trace->spans[i].start_ns, span->start_ns);
        if (result->select->hints.columns == TIDE_SPAN_COLUMNS_ALL)
            assert_int_equal(tide_span_compare(&trace->spans[i], span), 0);
    }
    assert_true(trace->spans[0].start_ns <= result->bound_ns);
    if (trace->id.lo <= TRACES) {
        assert_false(result->seen[trace->id.lo]);
        result->seen[trace->id.lo] = true;
    }
    result->count++;
    return TIDE_OK;
}

static enum tide_err take_batch(void *context, const struct tide_span_batch *batch)
{
    struct result *result = context;

    result->batched_count += batch->trace_count;
    for (size_t i = 0; i < batch->trace_count; i++) {
        const struct tide_batch_trace *trace = &batch->traces[i];
        size_t count;
        const struct model_span *expected =
            &store.stored.spans[span_model_find(&store.stored, trace->id, &count)];

        assert_int_equal(trace->end_row - trace->first_row, count);
        assert_true(count <= result->select->per_trace.spans_max);
        assert_false(result->seen[trace->id.lo]);
        for (uint32_t row = trace->first_row; row < trace->end_row; row++, expected++) {
            assert_int_equal(batch->starts_ns[row], expected->span.start_ns);
            result->seen[trace->id.lo] |= batch->starts_ns[row] >= result->start_ns &&
                                          batch->starts_ns[row] < result->select->end_ns;
        }
    }
    return TIDE_OK;
}

/* Reads parts until it has that many traces. */
static struct result scan(const struct tide_traces_select *select, size_t count_max)
{
    const struct tide_traces_source *source = tide_traces_ingester_source(store.ingester);
    struct result result = {.select = select, .start_ns = select->start_ns, .bound_ns = INT64_MAX};
    struct tide_traces_scan scan;
    struct tide_traces_part part;
    void *scratch = NULL;
    enum tide_err err;

    assert_int_equal(source->scan(source->context, select, &scan, NULL), TIDE_OK);
    while ((err = scan.next(scan.state, &part, NULL)) == TIDE_OK) {
        assert_true(part.bound_ns <= result.bound_ns);
        result.bound_ns = part.bound_ns;
        result.part_count++;
        assert_int_equal(scan.read(scan.state, &part, &scratch, take_trace, &result, NULL),
                         TIDE_OK);
        if (result.count >= count_max)
            break;
    }
    assert_true(err == TIDE_OK || err == TIDE_END);
    scan.scratch_free(scratch);
    scan.close(scan.state);
    return result;
}

/* A trace that fails a condition may be passed or not. */
static void expect_scan(const struct tide_traces_select *select)
{
    const struct result result = scan(select, SIZE_MAX);

    for (uint64_t n = 1; n <= TRACES; n++) {
        size_t count;
        const size_t first = span_model_find(&store.stored, (struct tide_trace_id){1, n}, &count);
        bool is_selected = false;
        unsigned met = 0;

        for (size_t i = first; i < first + count; i++) {
            const struct tide_span *span = &store.stored.spans[i].span;

            is_selected |= span->start_ns >= select->start_ns && span->start_ns < select->end_ns;
            for (size_t k = 0; k < select->hints.condition_count; k++)
                met |= (unsigned)tide_span_condition_holds(select->hints.conditions[k], span) << k;
        }
        if (!is_selected || met + 1 == 1u << select->hints.condition_count)
            assert_int_equal(result.seen[n], is_selected);
    }
}

static void expect_lookup(const struct tide_traces_select *select, uint64_t n)
{
    const struct tide_traces_source *source = tide_traces_ingester_source(store.ingester);
    const struct tide_trace_id id = {1, n};
    struct result result = {.select = select, .bound_ns = INT64_MAX};
    size_t count;

    (void)span_model_find(&store.stored, id, &count);
    assert_int_equal(source->lookup(source->context, select, id, take_trace, &result, NULL),
                     TIDE_OK);
    assert_int_equal(result.count, count > 0);
}

static enum tide_err take_operation(void *context, const struct tide_span_operation *operation)
{
    tide_buf_printf(context, "[%.*s|%.*s|%u]", TIDE_SLICE_ARGS(operation->service),
                    TIDE_SLICE_ARGS(operation->name), operation->kind);
    return TIDE_OK;
}

/* Returns the length of the list. */
static size_t expect_operations(struct tide_slice service)
{
    const struct tide_traces_source *source = tide_traces_ingester_source(store.ingester);
    const struct tide_traces_select select = select_all();
    struct tide_buf all = {0}, one = {0};
    size_t len;

    assert_int_equal(
        source->operations(source->context, &select, service, take_operation, &all, NULL), TIDE_OK);
    for (size_t i = 0; i < store.stored.count; i += 1 + store.stored.count / 20) {
        const struct tide_span *span = &store.stored.spans[i].span;

        tide_buf_reset(&one);
        (void)take_operation(
            &one, &(struct tide_span_operation){span->resource->service, span->name, span->kind});
        assert_int_equal(tide_slice_find(tide_buf_view(&all), tide_buf_view(&one)) != SIZE_MAX,
                         service.len == 0 || tide_slice_eq(service, span->resource->service));
    }
    len = all.len;
    tide_buf_deinit(&all);
    tide_buf_deinit(&one);
    return len;
}

static int64_t random_ns(int64_t length_ns)
{
    return (int64_t)random_below(&store.seed, (size_t)length_ns);
}

static void expect_random_queries(void)
{
    for (unsigned round = 0; round < 4; round++) {
        struct tide_traces_select select = select_all();
        const struct tide_predicate *conditions[2];

        conditions[0] = random_condition(&store.stored, &store.seed);
        conditions[1] = random_condition(&store.stored, &store.seed);
        select.hints.conditions = conditions;
        select.hints.condition_count = random_below(&store.seed, 3);
        if (round % 2 == 1) {
            select.start_ns = START_NS + random_ns(LENGTH_NS);
            select.end_ns = select.start_ns + random_ns(LENGTH_NS / 2);
        }
        if (random_below(&store.seed, 3) == 0)
            select.hints.columns = 0;
        if (random_below(&store.seed, 4) == 0)
            select.per_trace.spans_max = 3;
        traces()->scan_ids_max = UINT64_C(1) << random_below(&store.seed, 12);
        expect_lookup(&select, 1 + random_below(&store.seed, TRACES + 1));
        expect_scan(&select);
        select.hints.batch_sink = take_batch;
        expect_scan(&select);
    }
    (void)expect_operations(random_below(&store.seed, 2) == 0 ? TIDE_SLICE("") : TIDE_SLICE("db"));
}

/* ---- Tests ---- */

static void random_step(void)
{
    const size_t choice = random_below(&store.seed, 20), first = store.sent.count;
    const int64_t at_ns = START_NS + random_ns(LENGTH_NS);

    if (choice < 13) {
        span_model_fill(&store.sent, &store.seed, 1 + random_below(&store.seed, 12), TRACES, at_ns,
                        choice < 10 ? 60 * SECOND_NS : HOUR_NS);
        if (choice == 0)
            push_as(TIDE_SLICE("other"), first);
        else
            push(first);
    } else if (choice < 17) {
        flush();
    } else if (choice < 19) {
        delete_spans(tide_span_ms(at_ns), tide_span_ms(at_ns + random_ns(HOUR_NS)));
    } else {
        close_store();
        if (random_below(&store.seed, 2) == 0)
            remove_tree(store.index_dir);
        reopen();
    }
}

static void test_traceingest__agrees_with_a_list_of_spans(void **state)
{
    const char *steps = getenv("TIDE_MODEL_STEPS");

    (void)state;
    for (long step = steps == NULL ? 60 : atol(steps); step > 0; step--) {
        random_step();
        if (random_below(&store.seed, 10) == 0)
            update_index();
        expect_random_queries();
    }
    delete_spans(0, INT64_MAX);
    assert_int_equal(expect_operations(TIDE_SLICE("")), 0);
    flush();
    expect_random_queries();
}

static void test_traceingest__batches_only_whole_traces_within_the_limits(void **state)
{
    struct tide_traces_select select = select_all();

    (void)state;
    for (unsigned trace = 1; trace <= 4; trace++) /* Each has as many spans as its number. */
        for (unsigned i = 0; i < trace; i++)
            send_span(trace, plain_span(1 + i, START_NS + i * SECOND_NS, 1));
    push(0);
    flush();
    update_index();
    send_span(1, plain_span(2, START_NS + 5 * SECOND_NS, 1));
    push(store.sent.count - 1);
    select.per_trace.spans_max = 3;
    select.hints.batch_sink = take_batch;
    assert_int_equal(scan(&select, SIZE_MAX).batched_count, 2);
    expect_scan(&select);
    delete_spans(tide_span_ms(START_NS + SECOND_NS), tide_span_ms(START_NS + SECOND_NS));
    expect_scan(&select);
}

/* Each fragment is at another time, and only one of them meets each condition. The first ones are
 * in blocks, and the first of those in the index. */
static void expect_joined_fragments(unsigned flushed, unsigned indexed)
{
    static const char *const names[] = {"a", "b", "c", "d"};
    struct tide_slice wanted[2];
    const struct tide_predicate leaves[] = {
        {TIDE_PREDICATE_IN, TIDE_SPAN_FIELD_NAME, .texts = &wanted[0], .text_count = 1},
        {TIDE_PREDICATE_IN, TIDE_SPAN_FIELD_NAME, .texts = &wanted[1], .text_count = 1},
        /* No fragment lasts so long, but the trace does. */
        {TIDE_PREDICATE_RANGE, TIDE_SPAN_FIELD_TRACE_DURATION, .min = (double)HOUR_NS,
         .max = 1e18}};
    const struct tide_predicate *const conditions[] = {&leaves[0], &leaves[1], &leaves[2]};

    for (unsigned i = 0; i < 4; i++) {
        struct tide_span span = plain_span(1 + i, START_NS + (i * 3 % 4) * HOUR_NS, 1);

        span.name = tide_slice_str(names[i]);
        send_span(1, span);
        push(i);
        if (i < flushed)
            flush();
        if (i < indexed)
            update_index();
    }
    for (unsigned i = 0; i < 4 * 4 * 4; i++) {
        struct tide_traces_select select = select_all();

        wanted[0] = tide_slice_str(names[i % 4]);
        wanted[1] = tide_slice_str(names[i / 4 % 4]);
        select.hints = (struct tide_traces_hints){.conditions = conditions, .condition_count = 3};
        select.start_ns = START_NS + i / 16 * HOUR_NS;
        select.end_ns = select.start_ns + 1;
        assert_int_equal(scan(&select, SIZE_MAX).count, 1);
    }
    assert_int_equal(tide_traces_index_usage(traces()->index).blocks, indexed);
}

static void test_traceingest__joins_fragments_that_meet_different_conditions(void **state)
{
    (void)state;
    expect_joined_fragments(2, 2);
}

static void test_traceingest__joins_fragments_of_blocks_without_indexing_them(void **state)
{
    (void)state;
    expect_joined_fragments(4, 1);
}

static void test_traceingest__keeps_spans_that_differ_in_unread_columns(void **state)
{
    struct tide_traces_select select = select_all();
    struct tide_span span = plain_span(1, START_NS, 1);

    (void)state;
    send_span(1, span);
    push(0);
    span.status_message = TIDE_SLICE("other");
    send_span(1, span);
    push(1);
    select.hints.columns = 0;
    expect_scan(&select);
}

static void test_traceingest__cuts_a_large_trace_in_bounded_memory(void **state)
{
    static const uint8_t text[4000];
    const unsigned count = 1000;
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_traces_select select = select_all();

    (void)state;
    /* 4 MB in each push. The earliest spans come last. */
    for (unsigned i = 0; i < 6 * count; i++) {
        struct tide_span span = plain_span(1 + i, START_NS + HOUR_NS - i * SECOND_NS / 10, 1);

        span.status_message = (struct tide_slice){text, sizeof(text)};
        send_span(1, span);
        if (i % count == count - 1)
            push(i + 1 - count);
        if (i == 4 * count)
            flush();
    }
    select.limits = &limits;
    select.per_trace.spans_max = 100;
    expect_lookup(&select, 1);
    select.start_ns = START_NS + HOUR_NS; /* Only the last span starts then. */
    expect_scan(&select);
    assert_in_range(limits.memory_peak_bytes, 1, 20u << 20);
    assert_int_equal(limits.memory_bytes, 0);
    select.per_trace.spans_max = SIZE_MAX;
    expect_scan(&select);
    update_index();
    expect_scan(&select);
}

static enum tide_err count_spans(void *count, const struct tide_trace *trace)
{
    *(size_t *)count = trace->span_count;
    return TIDE_OK;
}

static void test_traceingest__counts_a_large_resource_for_each_span(void **state)
{
    static const uint8_t text[64000];
    const struct tide_traces_source *source = tide_traces_ingester_source(store.ingester);
    struct tide_span_resource resource = *plain_span(1, 0, 0).resource;
    struct tide_traces_select select = select_all();
    size_t count = 0;

    (void)state;
    resource.schema_url = (struct tide_slice){text, sizeof(text)};
    for (unsigned i = 0; i < 50; i++) {
        struct tide_span span = plain_span(1 + i, START_NS + i, 1);

        span.resource = &resource;
        send_span(1, span);
    }
    push(0);
    select.per_trace.bytes_max = 20000; /* The spans alone take less. */
    assert_int_equal(source->lookup(source->context, &select, (struct tide_trace_id){1, 1},
                                    count_spans, &count, NULL),
                     TIDE_OK);
    assert_in_range(count, 10, 21);
}

static size_t indexed_blocks(void)
{
    const struct tide_traces_select select = select_all();

    update_index();
    expect_scan(&select);
    return tide_traces_index_usage(traces()->index).blocks;
}

static void test_traceingest__drops_an_expired_block_from_catalog_and_index(void **state)
{
    const struct tide_traces_select select = select_all();
    struct tide_shard *shard =
        store.ingester->shards[tide_key_shard(key_of((struct tide_trace_id){1, 1}), SHARDS)];
    const int64_t hour_ms = tide_span_ms(HOUR_NS);

    (void)state;
    send_span(1, plain_span(1, tide_ms_first_ns(clock_ms), 1));
    push(0);
    flush();
    assert_int_equal(indexed_blocks(), 1);

    store.options.retention.of[TIDE_SIGNAL_TRACES].time_ms = hour_ms;
    pthread_mutex_lock(&store.ingester->lock); /* The background thread proposes under it. */
    assert_int_equal(tide_ingester_settings_set(store.ingester, &store.options), TIDE_OK);
    tide__shard_settings_propose(shard);
    for (int64_t passed_ms = 0; passed_ms < 3 * hour_ms; passed_ms += TIDE__TIME_STEP_MS_MAX) {
        clock_ms += TIDE__TIME_STEP_MS_MAX;
        tide__clock_propose(shard, TIDE__TIME_STEP_MS_MAX);
    }
    pthread_mutex_unlock(&store.ingester->lock);
    store.stored.count = 0;
    send_span(1, plain_span(2, tide_ms_first_ns(clock_ms), 1));
    push(1); /* It is applied after the times. */
    flush();
    assert_int_equal(indexed_blocks(), 1);
    expect_lookup(&select, 1);
}

static void test_traceingest__reads_the_newest_traces_first(void **state)
{
    const struct tide_traces_select select = select_all();
    const unsigned count = 24000;

    (void)state;
    for (unsigned i = 0; i < count; i++) {
        send_span(100 + i / 4, plain_span(1 + i, START_NS + i * (SECOND_NS / 100), 1));
        if (i % 1001 == 0 || i == count - 1)
            push_as(TENANT, i == count - 1 ? i - i % 1001 : i == 0 ? 0 : i - 1000);
    }
    for (unsigned i = 0; i < count; i++)
        span_model_add(&store.stored, store.sent.spans[i].trace, &store.sent.spans[i].span);
    traces()->scan_ids_max = count / 8; /* The blocks need several tables. */
    for (unsigned round = 0; round < 2; round++) {
        const struct result first = scan(&select, 20);

        assert_int_equal(first.part_count, 1);
        assert_in_range(first.count, 20, count / 4 / 3);
        assert_true(first.bound_ns > START_NS + (count - 1000) * (SECOND_NS / 100));
        assert_int_equal(scan(&select, SIZE_MAX).count, count / 4);
        flush();
    }
}

static void test_traceingest__is_split_at_a_key(void **state)
{
    struct shard_state *shard = tide__shard_state(store.ingester->shards[0]);
    const struct tide_traces_select select = select_all();
    struct head *head;
    size_t kept = 0;

    (void)state;
    span_model_fill(&store.sent, &store.seed, 200, TRACES, START_NS, HOUR_NS);
    push(0);
    expect_scan(&select);
    head = tide__state_head_use(shard, TIDE_SIGNAL_TRACES, TENANT);
    assert_int_equal(tide_traces_signal.heads->split(head->data, UINT32_C(1) << 30, true), TIDE_OK);
    tide__state_head_unref(head);
    tide__state_unref(shard);
    for (size_t i = 0; i < store.stored.count; i++)
        if (key_of(store.stored.spans[i].trace) >= UINT32_C(1) << 30)
            store.stored.spans[kept++] = store.stored.spans[i];
    store.stored.count = kept;
    expect_scan(&select);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_traceingest__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(agrees_with_a_list_of_spans),
        TEST(batches_only_whole_traces_within_the_limits),
        TEST(joins_fragments_that_meet_different_conditions),
        TEST(joins_fragments_of_blocks_without_indexing_them),
        TEST(keeps_spans_that_differ_in_unread_columns),
        TEST(cuts_a_large_trace_in_bounded_memory),
        TEST(counts_a_large_resource_for_each_span),
        TEST(drops_an_expired_block_from_catalog_and_index),
        TEST(reads_the_newest_traces_first),
        TEST(is_split_at_a_key),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
