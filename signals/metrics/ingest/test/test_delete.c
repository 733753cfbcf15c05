/* What a deletion promises: what it matches is gone when it returns and does not come back, all
 * else stays, and what comes later is kept. Tenants that have nothing left make room for others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/memory_budget.h"

#include <stdio.h>
#include <stdlib.h>

#define MINUTE_MS ((int64_t)60 * 1000)
#define SERIES 6
#define MINUTES 300 /* More than one partition. */

static void delete_with(struct store *store, const char *tenant, const struct tide_matcher *matcher,
                        int64_t min_ms, int64_t max_ms)
{
    const struct tide_tombstone tombstone = {.tenant = tide_slice_str(tenant),
                                             .min_ms = min_ms,
                                             .max_ms = max_ms,
                                             .matchers = matcher,
                                             .matcher_count = 1};
    struct tide_diag diag = {{0}};

    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(store->ingester, shard, &tombstone, &diag), TIDE_OK);
}

static void delete_matching(struct store *store, const char *tenant, const char *numbers,
                            int64_t min_ms, int64_t max_ms)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;

    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_RE, TIDE_SLICE("n"),
                                       tide_slice_str(numbers), arena, NULL),
                     TIDE_OK);
    delete_with(store, tenant, &matcher, min_ms, max_ms);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

/* ---- Beside a naive model ---- */

/* The value at each minute; 0: none. Those divisible by 7 are histograms. */
struct model {
    int values[SERIES][MINUTES];
    int next;
};

static void model_write(struct model *model, struct store *store)
{
    const int n = rand() % SERIES, from = rand() % MINUTES;
    const int to = rand() % 3 == 0 ? from + 1 : from + rand() % 150;
    struct request request;
    struct outcome out;

    request_init(&request, store, "t");
    for (int minute = from; minute < to && minute < MINUTES; minute++) {
        if (model->values[n][minute] != 0)
            continue;
        model->values[n][minute] = ++model->next;
        if (model->next % 7 == 0)
            request_histogram(&request, "x", n, minute * MINUTE_MS, model->next, 1);
        else
            request_sample(&request, "x", n, minute * MINUTE_MS, model->next);
    }
    request_send(&request, MINUTES * MINUTE_MS, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

static void model_delete(struct model *model, struct store *store)
{
    const int low = rand() % SERIES, high = low + rand() % (SERIES - low);
    int from = rand() % MINUTES, to = from + rand() % (MINUTES - from);
    char numbers[16];

    if (rand() % 4 == 0) { /* Whole series. */
        from = 0;
        to = MINUTES;
    }
    snprintf(numbers, sizeof(numbers), "[%d-%d]", low, high);
    delete_matching(store, "t", numbers, from * MINUTE_MS, to * MINUTE_MS);
    for (int n = low; n <= high; n++)
        for (int minute = from; minute <= to && minute < MINUTES; minute++)
            model->values[n][minute] = 0;
}

static void model_compare(const struct model *model, struct store *store)
{
    struct tide_buf expected = {0};

    for (int n = 0; n < SERIES; n++) {
        bool some = false;

        for (int minute = 0; minute < MINUTES; minute++) {
            const int value = model->values[n][minute];

            if (value == 0)
                continue;
            if (!some)
                tide_buf_printf(&expected, "x{n=\"%d\"}", n);
            some = true;
            tide_buf_printf(&expected, value % 7 == 0 ? " %lld:{%d,1}" : " %lld:%d",
                            (long long)(minute * MINUTE_MS), value);
        }
        if (some)
            tide_buf_byte(&expected, '\n');
    }
    tide_buf_byte(&expected, '\0');
    assert_string_equal(read_all(store, "t", "x"), (const char *)expected.ptr);
    tide_buf_deinit(&expected);
}

static void test_delete__leaves_what_a_naive_model_has(void **state)
{
    struct store *store = *state;

    for (unsigned seed = 1; seed <= 8; seed++) {
        struct model model = {.next = 0};

        srand(seed);
        store_open(store);
        delete_matching(store, "t", ".*", INT64_MIN, INT64_MAX);
        for (int step = 0; step < 150; step++) {
            if (rand() % 3 > 0)
                model_write(&model, store);
            else
                model_delete(&model, store);
            if (step % 10 == 0)
                model_compare(&model, store);
            if (step % 50 == 49) { /* From a checkpoint. */
                store_close(store);
                store_open(store);
            }
        }
        model_compare(&model, store);
        store_close(store);
    }
}

/* ---- Regular expressions ---- */

static const char *const texts[] = {"a|b",    "(a)", "a.*", "a\\b", "a\nb",
                                    "[a]{2}", "$a^", "a",   "",     "b"};
#define TEXTS (sizeof(texts) / sizeof(*texts))

/* A sample and an exemplar of t{text="…"}. */
static void write_text(struct request *request, const char *text)
{
    struct tide_label pairs[] = {{TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("t")},
                                 {TIDE_SLICE("text"), tide_slice_str(text)}};
    const struct tide_labels labels = {pairs, text[0] == '\0' ? 1 : 2};
    const struct tide_exemplar exemplar = {{NULL, 0}, 1000, tide_value_bits(1)};
    const struct tide_hash128 identity =
        tide_labels_identity(tide_slice_str(request->tenant), labels,
                             tide_ingester_identity_seed(request->store->ingester));
    struct tide_push_builder *builder =
        &request->builders[tide_key_shard(tide_identity_key(identity), STORE_SHARDS)];
    const uint32_t ref = tide_push_add_series(builder, identity, labels) | TIDE_PUSH_NEW;

    tide_push_add_sample(builder, ref, 1000, tide_value_bits(1));
    tide_push_add_exemplar(builder, ref, &exemplar);
}

static bool count_exemplars(void *context, const union tide_source_response *answer)
{
    (void)answer;
    ++*(size_t *)context;
    return true;
}

/* Replicas hear which values an expression matched, whatever letters are in them. */
static void test_delete__of_a_regular_expression_takes_what_it_matches(void **state)
{
    static const struct {
        enum tide_match_op op;
        const char *pattern;
        size_t left;
    } cases[] = {{TIDE_MATCH_RE, "[^b]*", 4}, /* What has a b. */
                 {TIDE_MATCH_NRE, "[^b]*", 6},
                 {TIDE_MATCH_RE, "a[^a]+", 6},
                 {TIDE_MATCH_RE, "[x-z]", TEXTS}};
    struct store *store = *state;

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_matcher matcher;
        const struct tide_select select = {
            .tenant = TIDE_SLICE("t"), .mint_ms = 0, .maxt_ms = INT64_MAX / 4};
        const struct tide_source *source;
        struct tide_query_limits limits = {.deadline_mono_ms = 0};
        struct tide_diag diag = {""};
        struct request request;
        struct outcome out;
        size_t series = 0, exemplars = 0;

        store_open(store);
        request_init(&request, store, "t");
        for (size_t k = 0; k < TEXTS; k++)
            write_text(&request, texts[k]);
        request_send(&request, 1000, &out);
        assert_int_equal(out.err, TIDE_OK);
        request_deinit(&request);
        assert_int_equal(tide_matcher_init(&matcher, cases[i].op, TIDE_SLICE("text"),
                                           tide_slice_str(cases[i].pattern), arena, NULL),
                         TIDE_OK);
        assert_int_equal(matcher.kind, TIDE_MATCH_REGEX);
        delete_with(store, "t", &matcher, INT64_MIN, INT64_MAX);
        tide_matcher_release(&matcher);
        tide_arena_free(arena);
        for (const char *at = read_all(store, "t", "t"); (at = strstr(at, " 1000:1\n")); at++)
            series++;
        source = tide_ingest_source(store->ingester);
        assert_int_equal(
            source->request(
                source->context,
                &(struct tide_source_request){.kind = TIDE_REQUEST_EXEMPLARS, .select = select},
                &limits, (struct tide_response_sink){&exemplars, count_exemplars}, &diag),
            TIDE_OK);
        assert_int_equal(series, cases[i].left);
        assert_int_equal(exemplars, cases[i].left);
        delete_matching(store, "t", ".*", INT64_MIN, INT64_MAX);
        store_close(store);
    }
}

/* ---- Tenants ---- */

static void test_delete__leaves_other_tenants_alone(void **state)
{
    struct store *store = *state;

    store_open(store);
    for (int n = 0; n < 20; n++) {
        write_one(store, "a", "x", n, 1000, n);
        write_one(store, "b", "x", n, 1000, n);
    }
    delete_matching(store, "a", "..?", INT64_MIN, INT64_MAX);
    assert_string_equal(read_all(store, "a", "x"), "");
    assert_non_null(strstr(read_all(store, "b", "x"), "x{n=\"19\"} 1000:19\n"));
    /* The same timestamps are free for other values. */
    write_one(store, "a", "x", 3, 1000, 77);
    assert_string_equal(read_all(store, "a", "x"), "x{n=\"3\"} 1000:77\n");
    store_close(store);
    store_open(store);
    assert_string_equal(read_all(store, "a", "x"), "x{n=\"3\"} 1000:77\n");
}

static enum tide_err try_one(struct store *store, const char *tenant, int n)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, tenant);
    request_sample(&request, "x", n, 1000, 1);
    request_send(&request, 1000, &out);
    request_deinit(&request);
    return out.err;
}

/* So many series are in all shards, whatever the seed of their hashes. */
#define SPREAD 80

static void test_delete__a_tenant_without_data_gives_its_place_back(void **state)
{
    struct store *store = *state;

    store->options.tenants_max = 2;
    store_open(store);
    for (int n = 0; n < SPREAD; n++) { /* In each shard. */
        assert_int_equal(try_one(store, "a", n), TIDE_OK);
        assert_int_equal(try_one(store, "b", n), TIDE_OK);
    }
    for (int n = 0; n < SPREAD; n++)
        assert_int_equal(try_one(store, "c", n), TIDE_ERR_LIMIT);
    delete_matching(store, "a", ".*", INT64_MIN, INT64_MAX);
    for (int n = 0; n < SPREAD; n++)
        assert_int_equal(try_one(store, "c", n), TIDE_OK);
    store_close(store);
    store_open(store);
    for (int n = 0; n < SPREAD; n++)
        assert_int_equal(try_one(store, "a", n), TIDE_ERR_LIMIT);
}

/* Distributors remember references. One of before must not lead to a series of now. */
static void test_delete__a_tenant_that_comes_again_has_other_references(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;
    uint32_t shard, old;

    store_open(store);
    request_init(&request, store, "a");
    old = request_series(&request, "x", 1, &shard);
    tide_push_add_sample(&request.builders[shard], old, 1000, 0);
    request_send(&request, 1000, &out);
    assert_int_equal(out.ref_count, 1);
    old = out.refs[0];
    delete_matching(store, "a", ".*", INT64_MIN, INT64_MAX);
    for (int round = 0; round < 2; round++) {
        for (int n = 0; n < 20; n++)
            assert_int_equal(try_one(store, "a", n), TIDE_OK);
        tide_push_add_sample(&request.builders[shard], old, 2000, tide_value_bits(5));
        request_send(&request, 2000, &out);
        assert_int_equal(out.reject_count, 1);
        assert_int_equal(out.rejects[0].why, TIDE_ERR_NOT_FOUND);
        assert_null(strstr(read_all(store, "a", "x"), "2000"));
        store_close(store);
        store_open(store);
    }
    /* Those that it has now work, and mean the same after a restart. */
    request_sample(&request, "x", 1, 3000, 6);
    request_send(&request, 3000, &out);
    assert_true(out.refs[0] > old);
    tide_push_add_sample(&request.builders[shard], out.refs[0], 4000, tide_value_bits(7));
    request_send(&request, 4000, &out);
    assert_int_equal(out.reject_count, 0);
    assert_non_null(strstr(read_all(store, "a", "x"), "x{n=\"1\"} 1000:1 3000:6 4000:7\n"));
    request_deinit(&request);
}

/* Deletes the only sample of a tenant, but not its exemplar. Returns whether the head stays. */
static bool exemplar_keeps_head(uint32_t format_level)
{
    struct store store;
    struct request request;
    struct outcome out;
    uint32_t shard, ref;
    bool stays;

    store_init(&store);
    store_open(&store);
    tide_format_set(format_level); /* The log gets the settings of that level. */
    store_reload(&store);
    for (shard = 0; shard < STORE_SHARDS; shard++) /* As after a flush, at either level. */
        assert_int_equal(tide__vacuum_propose(store.ingester->shards[shard]), TIDE_OK);
    request_init(&request, &store, "a");
    ref = request_series(&request, "x", 1, &shard);
    tide_push_add_sample(&request.builders[shard], ref, 2000, 0);
    tide_push_add_exemplar(&request.builders[shard], ref, &(struct tide_exemplar){.ts_ms = 1000});
    request_send(&request, 2000, &out);
    request_deinit(&request);
    delete_matching(&store, "a", "1", 1500, INT64_MAX);
    stays = tide__state_head_find(store.ingester->shards[shard]->state, TIDE_SIGNAL_METRICS,
                                  TIDE_SLICE("a")) != NULL;
    store_deinit(&store);
    return stays;
}

/* Whether a replica still has an exemplar depends on its own limit. But old logs keep such a head.
 */
static void test_delete__an_exemplar_keeps_a_head_only_up_to_level_8(void **state)
{
    (void)state;
    assert_true(exemplar_keeps_head(8));
    assert_false(exemplar_keeps_head(9));
}

/* ---- The memory of deleted series ---- */

#define CAPACITY_BYTES ((uint64_t)1 << 30)

static _Atomic uint64_t resident_bytes;

static uint64_t measure(void)
{
    return resident_bytes;
}

static void purge_nothing(void)
{
}

static void set_resident_percent(unsigned percent)
{
    resident_bytes = CAPACITY_BYTES / 100 * percent;
    tide_memory_budget_tick(0);
}

static unsigned count_sparse_heads(const struct store *store)
{
    unsigned count = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        struct head *head = tide__state_head_use(store->ingester->shards[id]->state,
                                                 TIDE_SIGNAL_METRICS, TIDE_SLICE("t"));

        count += head->signal->repacking->needs_repack(head->data);
        tide__state_head_unref(head);
    }
    return count;
}

static void test_delete__a_large_index_is_compacted_once_there_is_room(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;
    int64_t deadline_ms;

    tide_memory_budget_set(&(struct tide_memory_budget_options){.capacity_bytes = CAPACITY_BYTES,
                                                                .write_limit_bytes = CAPACITY_BYTES,
                                                                .measure = measure,
                                                                .purge = purge_nothing});
    store_open(store);
    request_init(&request, store, "t");
    for (int n = 0; n < 14000 * (int)STORE_SHARDS; n++)
        request_sample(&request, "x", n, 1000, 1);
    request_send(&request, 1000, &out);
    request_deinit(&request);
    assert_int_equal(out.err, TIDE_OK);

    set_resident_percent(TIDE_MEMORY_LARGE_QUERIES_PERCENT + 1);
    delete_matching(store, "t", ".*[012]", INT64_MIN, INT64_MAX);
    tide_clock_sleep_ms(1500); /* The worker looks once a second. */
    assert_int_equal(count_sparse_heads(store), STORE_SHARDS);

    set_resident_percent(0);
    deadline_ms = tide_clock_mono_ms() + 60000;
    while (count_sparse_heads(store) > 0 && tide_clock_mono_ms() < deadline_ms)
        tide_clock_sleep_ms(10);
    assert_int_equal(count_sparse_heads(store), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_delete__leaves_what_a_naive_model_has, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_delete__of_a_regular_expression_takes_what_it_matches,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_delete__leaves_other_tenants_alone, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_delete__a_tenant_without_data_gives_its_place_back,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_delete__a_tenant_that_comes_again_has_other_references,
                                        store_setup, store_teardown),
        cmocka_unit_test(test_delete__an_exemplar_keeps_a_head_only_up_to_level_8),
        cmocka_unit_test_setup_teardown(test_delete__a_large_index_is_compacted_once_there_is_room,
                                        store_setup, store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
