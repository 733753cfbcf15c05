#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "series/stage_private.h"

#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

#include <stdio.h>

#define SHARDS 4u
#define NOW_MS 1700000000000

struct world {
    struct tide_ref_cache *cache;
    struct tide__stagers *stagers;
    struct tide_buf bytes; /* The body: records of series. */
    struct tide__write_body body;
    struct tide__write_outcome outcome;
    struct tide__staged staged;
};

static int set_up(void **state)
{
    static struct world w;

    w = (struct world){0};
    w.body = (struct tide__write_body){.protocol = &tide__remote_write,
                                       .tenant = TIDE_SLICE("team-a"),
                                       .routing = tide_routing_initial(SHARDS),
                                       .encoding = TIDE_ENCODING_IDENTITY};
    assert_int_equal(tide__ref_cache_new(1000, &w.cache), TIDE_OK);
    assert_int_equal(
        tide__stagers_new(
            &(struct tide__stage_options){w.cache, 7, .limits = tide_write_limits_default},
            &w.stagers),
        TIDE_OK);
    *state = &w;
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;

    tide__staged_free(&w->staged);
    tide__stagers_free(w->stagers);
    tide__ref_cache_free(w->cache);
    tide_buf_deinit(&w->bytes);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

/* Appends a series {__name__=name, n=number} with so many samples. */
static void add(struct world *w, const char *name, uint32_t number, size_t samples)
{
    char text[16];
    const struct tide_label pairs[] = {
        {TIDE_SLICE("__name__"), tide_slice_str(name)},
        {TIDE_SLICE("n"), {(uint8_t *)text, (size_t)snprintf(text, sizeof(text), "%u", number)}}};
    const struct tide_sample all[] = {{NOW_MS, number}, {NOW_MS + 1, number}, {NOW_MS + 2, number}};

    tide_write_encode_series(&w->bytes, (struct tide_labels){pairs, 2}, all, samples, NULL, 0);
}

static enum tide_err stage(struct world *w)
{
    tide__staged_free(&w->staged);
    w->outcome = (struct tide__write_outcome){0};
    w->body.bytes = tide_buf_view(&w->bytes);
    return tide__stage(w->stagers, &w->body, &w->outcome, &w->staged);
}

/* Responds to a push as its shard would: new series get references from first on. */
static void remember(const struct world *w, const struct tide__staged_push *push, uint32_t first)
{
    for (uint32_t i = 0; i < push->series_count; i++)
        tide__ref_cache_put(w->cache, push->keys[i], push->shard, first + i);
}

/* Checks that a push decodes, and that each sample belongs to the series that its item names. */
static void check_push(const struct tide__staged_push *push)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push got;

    assert_int_equal(tide_push_decode(tide_buf_view(&push->bytes), arena, &got), TIDE_OK);
    assert_true(tide_slice_eq(got.tenant, TIDE_SLICE("team-a")));
    assert_int_equal(got.sample_count, push->sample_count);
    assert_int_equal(got.series_count, push->series_count);
    for (uint32_t i = 0; i < got.sample_count; i++)
        assert_int_equal(got.bits[i], push->items[i]);
    for (uint32_t i = 0; i < got.series_count; i++)
        assert_int_equal(tide_key_shard(tide_identity_key(got.series[i].identity), SHARDS),
                         push->shard);
    tide_arena_free(arena);
}

static uint32_t new_series(const struct world *w)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < w->staged.count; i++)
        count += w->staged.pushes[i].series_count;
    return count;
}

static uint32_t samples(const struct world *w)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < w->staged.count; i++)
        count += w->staged.pushes[i].sample_count;
    return count;
}

static void test_stage__divides_a_body_among_the_shards(void **state)
{
    struct world *w = *state;
    uint32_t samples = 0;

    for (uint32_t i = 0; i < 100; i++) /* Some are looked up together, others alone. */
        add(w, "up", i, i % 7 == 0 ? 3 : 1);
    assert_int_equal(stage(w), TIDE_OK);
    assert_int_equal(w->staged.count, SHARDS);
    for (uint32_t i = 0; i < w->staged.count; i++) {
        assert_int_equal(w->staged.pushes[i].shard, i);
        check_push(&w->staged.pushes[i]);
        samples += w->staged.pushes[i].sample_count;
    }
    assert_int_equal(samples, 100 + 2 * 15);
    assert_int_equal(new_series(w), 100);
}

static void test_stage__sends_the_labels_of_a_series_once(void **state)
{
    struct world *w = *state;

    for (uint32_t i = 0; i < 30; i++)
        add(w, "up", i % 3, 1 + i % 2);
    for (unsigned i = 0; i < 2; i++) {
        w->body.with_labels = i == 1;
        assert_int_equal(stage(w), TIDE_OK);
        assert_int_equal(new_series(w), 3);
        assert_int_equal(samples(w), 45);
        for (uint32_t k = 0; k < w->staged.count; k++)
            remember(w, &w->staged.pushes[k], 0);
    }
}

static void test_stage__sends_known_series_by_reference(void **state)
{
    struct world *w = *state;

    for (uint32_t i = 0; i < 40; i++)
        add(w, "up", i, 1);
    assert_int_equal(stage(w), TIDE_OK);
    for (uint32_t i = 0; i < w->staged.count; i++)
        remember(w, &w->staged.pushes[i], 1000 * i);

    assert_int_equal(stage(w), TIDE_OK);
    assert_int_equal(new_series(w), 0);
    for (uint32_t i = 0; i < w->staged.count; i++)
        check_push(&w->staged.pushes[i]);

    w->body.with_labels = true; /* The cache is not used. */
    assert_int_equal(stage(w), TIDE_OK);
    assert_int_equal(new_series(w), 40);
}

static void test_stage__leaves_out_bad_series_and_names_the_first(void **state)
{
    struct world *w = *state;
    struct tide_buf name = {0};

    add(w, "up", 0, 1);
    add(w, "not\xff utf-8", 1, 3);
    add(w, "up", 2, 1);
    add(w, "", 3, 1);
    assert_int_equal(stage(w), TIDE_OK);
    assert_int_equal(new_series(w), 2);
    assert_int_equal(w->outcome.series_refused, 2);
    assert_int_equal(w->outcome.samples_refused, 4);
    assert_int_equal(w->outcome.client_errors.counts[TIDE__CLIENT_ERROR_LABELS_INVALID], 2);
    assert_non_null(strstr(w->outcome.diag.text, "series 1"));

    tide__stage_print(w->stagers, &w->body, 2, &name);
    assert_true(tide_slice_eq(tide_buf_view(&name), TIDE_SLICE("series 2 up{n=\"2\"}")));
    tide_buf_deinit(&name);
}

static void test_stage__refuses_a_body_over_the_limits_in_force(void **state)
{
    struct world *w = *state;
    struct tide_write_limits limits = tide_write_limits_default;

    add(w, "up", 0, 1);
    assert_int_equal(stage(w), TIDE_OK);
    limits.decoded_bytes_max = w->bytes.len - 1;
    tide__stagers_limits_set(w->stagers, &limits);
    assert_int_equal(stage(w), TIDE_ERR_TOO_LARGE);
    assert_int_equal(w->staged.count, 0);
    assert_true(w->outcome.diag.text[0] != '\0');
}

/* Returns the sum of the samples in all pushes. */
static void test_stage__remembers_what_relabelling_makes_of_series(void **state)
{
    static char *number[] = {"n"};
    const struct tide_relabel_rule rules[] = {
        {.source_labels = number, .source_labels_count = 1, .regex = "[0-4]", .action = "drop"},
        {.source_labels = number,
         .source_labels_count = 1,
         .regex = "9",
         .target_label = "__name__",
         .replacement = ""},
        {.regex = "n", .replacement = "m", .action = "labelmap"},
    };
    struct tide_tenant_relabel *tenant_relabel = NULL;
    struct world *w = *state;

    for (uint32_t i = 0; i < 10; i++)
        add(w, "up", i, 1 + i % 2);
    assert_int_equal(
        tide_tenant_relabel_new(&(struct tide_tenant_relabel_config){.rules = rules, .count = 3},
                                NULL, 0, &tenant_relabel, NULL),
        TIDE_OK);
    tide__stagers_relabel_set(w->stagers, tenant_relabel);
    tide_tenant_relabel_unref(tenant_relabel);
    /* The second time all is in the cache, but for the series that is refused each time. */
    for (uint32_t known = 0; known < 2; known++) {
        assert_int_equal(stage(w), TIDE_OK);
        assert_int_equal(new_series(w), known == 0 ? 4 : 0);
        assert_int_equal(samples(w), 6);
        assert_int_equal(w->outcome.samples_dropped, 7);
        assert_int_equal(w->outcome.series_refused, 1);
        assert_string_equal(w->outcome.diag.text, "relabelling leaves no metric name: up{n=\"9\"}");
        for (uint32_t i = 0; i < w->staged.count; i++)
            remember(w, &w->staged.pushes[i], 100 * i);
    }
    /* Without rules the same labels are other series. */
    tide__stagers_relabel_set(w->stagers, NULL);
    assert_int_equal(stage(w), TIDE_OK);
    assert_int_equal(new_series(w), 10);
    assert_int_equal(samples(w), 15);
    assert_int_equal(w->outcome.samples_dropped, 0);
}

static void test_stage__survives_each_failed_allocation(void **state)
{
    struct world *w = *state;

    for (uint32_t i = 0; i < 20; i++)
        add(w, "up", i, 1 + i % 2);
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = stage(w);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(w->staged.count, 0);
        assert_int_equal(stage(w), TIDE_OK); /* The same memory serves the next request. */
        assert_int_equal(new_series(w), 20);
        /* New ones, so that all allocations are tried. */
        tide__stagers_limits_set(w->stagers, &tide_write_limits_default);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_stage__divides_a_body_among_the_shards, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_stage__sends_the_labels_of_a_series_once, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_stage__sends_known_series_by_reference, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_stage__leaves_out_bad_series_and_names_the_first,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_stage__refuses_a_body_over_the_limits_in_force, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_stage__remembers_what_relabelling_makes_of_series,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_stage__survives_each_failed_allocation, set_up,
                                        tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
