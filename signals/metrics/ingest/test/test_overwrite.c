/* Pushes that replace samples: the last one counts, also after a restart or a flush. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

#include "tide/source/storage.h"

#include <math.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#define SERIES 5
#define MINUTES 200 /* More than one partition. */

static void begin(struct request *request, struct store *store)
{
    request_init(request, store, "t");
    for (int i = 0; i < (int)STORE_SHARDS; i++)
        request->builders[i].replaces = true;
}

static void send(struct request *request, int64_t now_ms, uint32_t rejects)
{
    struct outcome out;

    request_send(request, now_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, rejects);
    request_deinit(request);
}

/* The value at each minute; 0: none. Those divisible by 7 are histograms. */
struct model {
    int values[SERIES][MINUTES];
    int next;
};

static void model_write(struct model *model, struct store *store)
{
    const int n = rand() % SERIES;
    int minute = rand() % MINUTES;
    struct request request;

    begin(&request, store);
    for (int left = 1 + rand() % 40; left > 0 && minute < MINUTES; left--) {
        const int value = rand() % 4 == 0 ? model->values[n][minute] : 0;

        model->values[n][minute] = value != 0 ? value : ++model->next;
        if (model->values[n][minute] % 7 == 0)
            request_histogram(&request, "x", n, minute * MINUTE_MS, model->values[n][minute], 1);
        else
            request_sample(&request, "x", n, minute * MINUTE_MS, model->values[n][minute]);
        minute += 1 + rand() % 3 * (rand() % 3);
    }
    send(&request, MINUTES * MINUTE_MS, 0);
}

static void model_compare(const struct model *model, struct store *store)
{
    struct tide_buf expected = {0};

    for (int n = 0; n < SERIES; n++) {
        for (int minute = 0, some = 0; minute < MINUTES; minute++) {
            const int value = model->values[n][minute];

            if (value == 0)
                continue;
            if (some++ == 0)
                tide_buf_printf(&expected, "%sx{n=\"%d\"}", expected.len == 0 ? "" : "\n", n);
            tide_buf_printf(&expected, value % 7 == 0 ? " %lld:{%d,1}" : " %lld:%d",
                            (long long)(minute * MINUTE_MS), value);
        }
    }
    tide_buf_slice(&expected, (struct tide_slice){(const uint8_t *)"\n", 2});
    assert_string_equal(read_all(store, "t", "x"), (const char *)expected.ptr);
    tide_buf_deinit(&expected);
}

static void test_overwrite__a_push_that_raises_keeps_the_higher_value(void **state)
{
    static const int values[][3] = {{1, 5, 5}, {2, 4, 6}, {1, 3, 3}};
    struct store *store = *state;

    store_open(store);
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        struct request request;

        request_init(&request, store, "t");
        for (size_t shard = 0; shard < STORE_SHARDS; shard++)
            request.builders[shard].raises = true;
        for (int k = 0; k < 3; k++)
            request_sample(&request, "x", 0, k + 1, values[i][k]);
        send(&request, MINUTE_MS, 0);
    }
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 1:2 2:5 3:6\n");
    store_close(store);
}

static void test_overwrite__only_a_push_of_level_7_raises_nan(void **state)
{
    struct store *store = *state;

    store_open(store);
    for (int i = 0; i < 3; i++) {
        struct request request;

        request_init(&request, store, "t");
        for (size_t shard = 0; shard < STORE_SHARDS; shard++) {
            request.builders[shard].raises = true;
            request.builders[shard].generated = i == 2;
        }
        request_sample(&request, "x", 0, 1, i == 0 ? (double)NAN : 7);
        send(&request, MINUTE_MS, 0);
        assert_int_equal(strstr(read_all(store, "t", "x"), " 1:7") != NULL, i == 2);
    }
    store_close(store);
}

static void test_overwrite__the_last_value_counts(void **state)
{
    struct store *store = *state;

    for (unsigned seed = 1; seed <= 6; seed++) {
        struct model model = {.next = 0};

        srand(seed);
        store_open(store);
        for (int step = 0; step < 200; step++) {
            model_write(&model, store);
            if (step % 20 == 0)
                model_compare(&model, store);
            if (step % 70 == 69) { /* From a checkpoint. */
                store_close(store);
                store_open(store);
            }
        }
        model_compare(&model, store);
        store_close(store);
        store_deinit(store);
        store_init(store);
    }
}

static void write_once(struct store *store, int64_t ts_ms, double value, uint32_t rejects)
{
    struct request request;

    begin(&request, store);
    request_sample(&request, "x", 1, ts_ms, value);
    send(&request, flush_now_ms, rejects);
}

static void test_overwrite__a_flushed_sample_is_replaced_by_the_last_one(void **state)
{
    struct flush_store *a = *state;
    const int64_t old_ms = flush_now_ms - 24 * HOUR_MS;
    char expected[80];

    write_once(&a->store, old_ms, 1, 0);
    write_once(&a->store, old_ms, 2, 0);
    assert_int_equal(flush_all(a), TIDE_OK);
    write_once(&a->store, flush_now_ms, 3, 0);
    write_once(&a->store, flush_now_ms, 4, 0);
    write_once(&a->store, old_ms, 5, 0);
    write_once(&a->store, old_ms, 1, 0);
    snprintf(expected, sizeof(expected), "x{n=\"1\"} %lld:1 %lld:4\n", (long long)old_ms,
             (long long)flush_now_ms);
    assert_string_equal(read_all(&a->store, "t", "x"), expected);
}

/* ---- Results in blocks ---- */

#define RESULTS 4  /* Series of the rule. */
#define MOMENTS 90 /* One each minute. */
#define BETWEEN_MS                                                                                 \
    7000 /* Another sender writes the same series this long after each evaluation time. */

/* The result at each evaluation time; 0: none. */
struct results {
    int values[RESULTS][MOMENTS];
    int64_t first_ms;
    struct flush_store *a;
    struct tide_storage *storage;
};

static void open_storage(struct results *r)
{
    const struct tide_storage_options options = {
        .recent = tide_ingest_source(r->a->store.ingester),
        .objects = r->a->objects,
        .identity_seed = tide_ingester_identity_seed(r->a->store.ingester),
        .cache_bytes_max = 1 << 20};

    assert_int_equal(tide_storage_new(&options, &r->storage), TIDE_OK);
}

static void write_between(const struct results *r)
{
    struct request request;
    struct outcome out;

    request_init(&request, &r->a->store, "t");
    for (int n = 0; n < RESULTS; n++)
        for (int m = 0; m < MOMENTS; m++)
            request_sample(&request, "x", n, r->first_ms + m * MINUTE_MS + BETWEEN_MS, m);
    request_send(&request, flush_now_ms, &out);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

/* Replaces all results between two evaluation times. Returns the result from the shards. */
static enum tide_err write_span(struct results *r, int first, int last)
{
    const struct tide_label label = {TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("x")};
    const struct tide_push_rule_range span = {.labels = {&label, 1},
                                              .min_ms = r->first_ms + first * MINUTE_MS,
                                              .max_ms = r->first_ms + last * MINUTE_MS,
                                              .step_ms = MINUTE_MS};
    int values[RESULTS][MOMENTS];
    struct request request;
    struct outcome out;

    memcpy(values, r->values, sizeof(values));
    request_init(&request, &r->a->store, "t");
    request.rule_range = &span;
    for (int n = 0; n < RESULTS; n++)
        for (int m = first; m <= last; m++) {
            values[n][m] = r->values[n][m] == 0 && rand() % 3 == 0 ? 0 : 1 + rand() % 1000;
            if (values[n][m] > 0)
                request_sample(&request, "x", n, r->first_ms + m * MINUTE_MS, values[n][m]);
        }
    request_send(&request, flush_now_ms, &out);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
    if (out.err == TIDE_OK)
        memcpy(r->values, values, sizeof(values));
    return out.err;
}

static void compare_results(const struct results *r)
{
    const struct tide_source source = tide_storage_source(r->storage);
    struct tide_buf expected = {0};

    for (int n = 0; n < RESULTS; n++) {
        tide_buf_printf(&expected, "x{n=\"%d\"}", n);
        for (int m = 0; m < MOMENTS; m++) {
            const int64_t ts_ms = r->first_ms + m * MINUTE_MS;

            if (r->values[n][m] > 0)
                tide_buf_printf(&expected, " %lld:%d", (long long)ts_ms, r->values[n][m]);
            tide_buf_printf(&expected, " %lld:%d", (long long)(ts_ms + BETWEEN_MS), m);
        }
        tide_buf_byte(&expected, '\n');
    }
    tide_buf_byte(&expected, '\0');
    assert_string_equal(read_source(&source, "t", "x"), (const char *)expected.ptr);
    tide_buf_deinit(&expected);
}

static void test_overwrite__a_span_replaces_those_in_blocks(void **state)
{
    struct results r = {.a = *state, .first_ms = flush_now_ms - 4 * HOUR_MS};

    srand(1);
    open_storage(&r);
    write_between(&r);
    for (int step = 0; step < 60; step++) {
        const int first = rand() % MOMENTS;

        assert_int_equal(write_span(&r, first, first + rand() % (MOMENTS - first)), TIDE_OK);
        if (rand() % 4 == 0)
            assert_int_equal(flush_all(r.a), TIDE_OK);
        if (step % 20 == 19) { /* From a checkpoint. */
            tide_storage_free(r.storage);
            store_close(&r.a->store);
            store_open(&r.a->store);
            open_storage(&r);
        }
        compare_results(&r);
    }
    tide_storage_free(r.storage);
}

/* A reader who looks at all results again and again. */
struct watcher {
    struct tide_source source;
    atomic_bool stop;
    atomic_int reads;   /* Number of reads that have succeeded. */
    atomic_int missing; /* Number of results that these reads lacked. */
};

/* Returns how many samples one series has. Errors: those of reading. */
static enum tide_err count_samples(const struct tide_source *source, size_t *count)
{
    const struct tide_select select = {
        .tenant = TIDE_SLICE("t"), .mint_ms = INT64_MIN / 4, .maxt_ms = INT64_MAX / 4};
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    enum tide_err err = source->select(source->context, &select, &limits, &set, NULL);

    *count = 0;
    if (err == TIDE_OK) {
        if (set->count > 0)
            err = set->ops->read(set, 0, 1, select.mint_ms, select.maxt_ms, &batch);
        if (err == TIDE_OK && set->count > 0)
            *count = batch.series[0].count;
        set->ops->free(set);
    }
    tide_arena_free(batch.arena);
    return err;
}

static void *watch(void *context)
{
    struct watcher *watcher = context;

    while (!atomic_load(&watcher->stop)) {
        size_t count;

        /* Samples may be on the move. */
        if (count_samples(&watcher->source, &count) != TIDE_OK)
            continue;
        atomic_fetch_add(&watcher->missing, MOMENTS - (int)count);
        atomic_fetch_add(&watcher->reads, 1);
    }
    return NULL;
}

/* Gives all results of one series a value. */
static void write_all(struct results *r, int value)
{
    const struct tide_push_rule_range span = {.min_ms = r->first_ms,
                                              .max_ms = r->first_ms + (MOMENTS - 1) * MINUTE_MS,
                                              .step_ms = MINUTE_MS};
    struct request request;
    struct outcome out;

    request_init(&request, &r->a->store, "t");
    request.rule_range = &span;
    for (int m = 0; m < MOMENTS; m++)
        request_sample(&request, "x", 1, r->first_ms + m * MINUTE_MS, value);
    request_send(&request, flush_now_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

static void test_overwrite__readers_always_find_one(void **state)
{
    struct results r = {.a = *state, .first_ms = flush_now_ms - 4 * HOUR_MS};
    static struct watcher watcher;
    pthread_t thread;

    open_storage(&r);
    write_all(&r, 1);
    watcher = (struct watcher){.source = tide_storage_source(r.storage)};
    assert_int_equal(pthread_create(&thread, NULL, watch, &watcher), 0);
    for (int round = 0; round < 40; round++) {
        const int before = atomic_load(&watcher.reads);

        write_all(&r, round % 2 == 0 ? 1000 - round : round);
        /* If not, the head has no such series. */
        assert_int_equal(flush_all(r.a), TIDE_OK);
        while (atomic_load(&watcher.reads) == before)
            sched_yield();
    }
    atomic_store(&watcher.stop, true);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(atomic_load(&watcher.missing), 0);
    tide_storage_free(r.storage);
}

/* Blocks are being built, and may get old results or new ones. */
static void test_overwrite__a_span_waits_until_blocks_are_there(void **state)
{
    struct results r = {.a = *state, .first_ms = flush_now_ms - 4 * HOUR_MS};

    open_storage(&r);
    write_between(&r);
    assert_int_equal(write_span(&r, 0, MOMENTS - 1), TIDE_OK);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        store_seal(&r.a->store, shard, r.first_ms + 10 * MINUTE_MS);
    assert_int_equal(write_span(&r, 9, 20), TIDE_ERR_LIMIT);
    assert_int_equal(write_span(&r, 10, 20), TIDE_OK);
    compare_results(&r);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        store_seal(&r.a->store, shard, INT64_MIN);
    assert_int_equal(write_span(&r, 9, 20), TIDE_OK);
    compare_results(&r);
    tide_storage_free(r.storage);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_overwrite__the_last_value_counts, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_overwrite__a_push_that_raises_keeps_the_higher_value,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_overwrite__only_a_push_of_level_7_raises_nan,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(
            test_overwrite__a_flushed_sample_is_replaced_by_the_last_one, flush_setup,
            flush_teardown),
        cmocka_unit_test_setup_teardown(test_overwrite__a_span_replaces_those_in_blocks,
                                        flush_setup, flush_teardown),
        cmocka_unit_test_setup_teardown(test_overwrite__readers_always_find_one, flush_setup,
                                        flush_teardown),
        cmocka_unit_test_setup_teardown(test_overwrite__a_span_waits_until_blocks_are_there,
                                        flush_setup, flush_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
