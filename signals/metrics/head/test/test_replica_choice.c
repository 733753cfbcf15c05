/* Which samples of HA replicas are chosen, by examples. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replicas/choice_private.h"
#include "support_replicas.h"

#include <stdio.h>
#include <stdlib.h>

/* A sample is written as its replica, of which `a` has the highest priority, and its time in
 * seconds: `b12`. `=5` gives it a value other than 1, and `x` makes it a stale marker. The replica
 * is also the start timestamp, which shows whose sample is chosen. */
static void append_all(struct tide_head *head, uint32_t ref, const char *text, int64_t sealed_ms)
{
    while (*text != 0) {
        struct replica_sample sample = {.replica = (uint32_t)(*text - 'a' + 1), .start_ms = *text};
        char *end;

        sample.ts_ms = (int64_t)(1000 * strtod(text + 1, &end));
        sample.bits = tide_value_bits(*end == '=' ? strtod(end + 1, &end) : 1);
        if (*end == 'x') {
            sample.bits = TIDE_STALE_BITS;
            end++;
        }
        (void)replicas_append(head, ref, sample, sealed_ms);
        text = *end == ' ' ? end + 1 : end;
    }
}

/* Returns the chosen samples without their values. The text is valid until the next call. */
static const char *chosen_in(struct tide_head *head, uint32_t ref, int64_t sealed_ms)
{
    static struct replica_samples samples;
    static char text[4096];
    size_t len = 0;

    samples.count = 0;
    replicas_read(head, ref, INT64_MIN, INT64_MAX, sealed_ms, &samples);
    text[0] = 0;
    for (size_t i = 0; i < samples.count; i++)
        len +=
            (size_t)snprintf(text + len, sizeof(text) - len, "%s%c%g%s", i == 0 ? "" : " ",
                             (char)samples.items[i].start_ms, (double)samples.items[i].ts_ms / 1000,
                             samples.items[i].bits == TIDE_STALE_BITS ? "x" : "");
    return text;
}

static struct tide_head *head_new(void)
{
    struct tide_head *head = NULL;

    assert_int_equal(tide_head_new(&tide_head_options_default, &head), TIDE_OK);
    return head;
}

static const char *chosen_of(const char *name, const char *le, const char *samples)
{
    struct tide_head *head = head_new();
    const uint32_t ref = replicas_series(head, name, le);
    const char *text;

    append_all(head, ref, samples, INT64_MIN);
    text = chosen_in(head, ref, INT64_MIN);
    tide_head_free(head);
    return text;
}

#define CHECK(name, samples, chosen) assert_string_equal(chosen_of(name, NULL, samples), chosen)

static void test_choice__takes_one_replica_if_that_has_no_gap(void **state)
{
    (void)state;
    CHECK("x", "a0 a10 a20 a30 b5 b15 b25 b35", "a0 a10 a20 a30");
    CHECK("x", "a0 a10 a20 a30 b0 b10 b20 b30", "a0 a10 a20 a30");
    CHECK("x", "a0 a10 a20 a30 b3 b33 c6 c16 c26", "a0 a10 a20 a30");
    /* One replica sees a series first and last. That is no gap. */
    CHECK("x", "b1 b11 b21 b31 a9 a19 a29", "a9 a19 a29");
    CHECK("x", "b0.1 b10.1 b20.1 a10 a20 a30", "a10 a20 a30");
    CHECK("x", "a0 a10 a20 a30x b8 b18 b28 b38x", "a0 a10 a20 a30x");
    /* A scrape was late, and the interval of both grew. */
    CHECK("x", "a0 a10 a24 a30 a40 b5 b15 b25 b35", "a0 a10 a24 a30 a40");
    CHECK("x", "a0 a120 a240 a360 b70 b190 b310", "a0 a120 a240 a360");
}

static void test_choice__keeps_all_that_a_lone_replica_sends(void **state)
{
    (void)state;
    CHECK("x", "b1 b2 b900 b901x b902 b5000", "b1 b2 b900 b901x b902 b5000");
    CHECK("x_total", "b0=5 b10=3 b11=1", "b0 b10 b11");
}

static void test_choice__fills_a_gap_with_as_many_samples(void **state)
{
    (void)state;
    CHECK("x", "a0 a10 a30 a40 b2 b12 b22 b32", "a0 a10 b22 a30 a40");
    CHECK("x", "a0 a10 a30 a40 b8 b18 b28 b38", "a0 a10 b18 a30 a40");
    CHECK("x", "a0 a10 a50 a60 b0 b10 b20 b30 b40 b50", "a0 a10 b20 b30 b40 a50 a60");
    CHECK("x", "a0 a10 b2 b12 b22 b32", "a0 a10 b22 b32");
    CHECK("x", "b2 b12 b22 b32 a30 a40", "b2 b12 b22 a30 a40");
    CHECK("x", "a0 a10 a50 b2 b12 b22 c3 c13 c23 c33 c43", "a0 a10 b22 c33 c43 a50");
    /* There are too few samples to show the interval, as in a head that a replay has built. */
    CHECK("x", "b0 b10 b140 a137", "b0 b10 a137");
    CHECK("x", "a3 b0 b130 b140", "a3 b130 b140");
    /* The first replica scrapes once each time that it crashes. */
    CHECK("x", "a0 a30 a60 b2 b12 b22 b32 b42 b52", "a0 b12 b22 a30 b42 b52 a60");
}

static void test_choice__replaces_a_failed_scrape(void **state)
{
    (void)state;
    CHECK("x", "a0 a10 a20x a30 a40 b2 b12 b22 b32", "a0 a10 b22 a30 a40");
    CHECK("x", "a0 a10 a20 a30 b2 b12x b22 b32", "a0 a10 a20 a30");
    CHECK("up", "a0 a10 a20=0 a30=0 a40=0 b2 b12 b22 b32 b42", "a0 a10 b22 b32 b42");
    /* Both have failed, so the target was down. */
    CHECK("x", "a0 a10 a20x a60 a70 b2 b12 b22x b62", "a0 a10 a20x a60 a70");
    CHECK("up", "a0 a10 a20=0 a30=0 a40 b2 b12 b22=0 b32=0 b42", "a0 a10 a20 a30 a40");
    CHECK("up", "a0=0 a10=0 a40=0 a50=0 b2=0 b12=0 b22=0 b32=0 b42=0", "a0 a10 b22 b32 a40 a50");
    CHECK("up", "a0=0 a10=0 a20=0 b5=0 b15=0", "a0 a10 a20");
    /* Only `up` fails by being 0. */
    CHECK("x", "a0 a10=0 a20=0 b2 b12 b22", "a0 a10 a20");
}

static void test_choice__waits_for_the_other_replica_after_a_failure(void **state)
{
    (void)state;
    CHECK("up", "a0 a10 a20=0 b2 b12", "a0 a10");
    /* The marker takes effect when the next scrape of the other replica is overdue. */
    CHECK("x", "a0 a10 a20x b2 b12", "a0 a10 a27x");
    CHECK("x", "a0 a10 a20 b2 b12 b22x", "a0 a10 a20 b35x");
    /* The other one has long been silent. */
    CHECK("x", "a0 a10 b2 b12 b22 b32x", "a0 a10 b22 b32x");
    CHECK("x", "a0 a10 a20 a30x b2 b12", "a0 a10 a20 a30x");
    CHECK("x", "a0 a10 a20 a30x b2", "a0 a10 a20 a30x");
}

/* vmagent sends the markers of a removed target at once, and each replica learns of it by itself.
 */
static void test_choice__ends_a_series_whose_markers_are_early(void **state)
{
    (void)state;
    CHECK("x", "a0 a15 a30 a45x b3 b18 b33 b48 b50x", "a0 a15 a30 b48 b50x");
    CHECK("x", "a0 a15 a30 a32x b3 b18 b20x", "a0 a15 a30 a32x");
}

static void test_choice__makes_no_false_reset(void **state)
{
    (void)state;
    /* The scrape at 18 was slow, and read the counter after that at 24. */
    CHECK("x_total", "a-6=4 a4=14 a24=34 a34=44 b-2=8 b8=18 b18=36 b28=38", "a-6 a4 b18 a34");
    CHECK("x", "a-6=4 a4=14 a24=34 a34=44 b-2=8 b8=18 b18=36 b28=38", "a-6 a4 b18 a24 a34");
    /* The clock of b is ahead. */
    CHECK("x_total", "a0=10 a10=20 b8=9 b18=19 b28=29 b38=39", "a0 a10 b28 b38");
    /* These resets are real, because one of the replicas sees them, too. */
    CHECK("x_total", "a0=10 a10=20 b8=18 b18=1 b28=11", "a0 a10 b18 b28");
    CHECK("x_total", "a24=2 a34=12 b-2=8 b8=18 b18=28 b28=6", "b-2 b8 b18 a24 a34");
}

static void test_choice__lets_the_results_of_rules_stay_with_a_replica(void **state)
{
    static const char samples[] = "a0 a10 a30 a40 a50 b0 b10 b20 b30 b40 b50";

    (void)state;
    CHECK("job:x:rate5m", samples, "a0 a10 b20 b30 b40 b50");
    CHECK("ALERTS", samples, "a0 a10 b20 b30 b40 b50");
    CHECK("job:x:rate5m", "a0 a10 a30 a40 a50 b0 b10 b20 b30 b50", "a0 a10 b20 b30 a40 a50");
    /* The result of the other replica has merely arrived first. */
    CHECK("job:x:rate5m", "a0 a10 a20 b0 b10 b20 b30", "a0 a10 a20");
    CHECK("vllm:requests", samples, "a0 a10 b20 a30 a40 a50");
    assert_string_equal(chosen_of("job:x_bucket:rate5m", "1", samples), "a0 a10 b20 a30 a40 a50");
}

static void test_choice__of_a_flush_leaves_out_what_came_after_the_seal(void **state)
{
    struct tide_head *head = head_new();
    const uint32_t ref = replicas_series(head, "x", NULL);

    (void)state;
    append_all(head, ref, "a0 a10 a50 b2 b12 b22 b32 b42 b52", INT64_MIN);
    append_all(head, ref, "a10 a20 a30 a40 a60 b62 a70", INT64_MAX);
    assert_string_equal(chosen_in(head, ref, INT64_MIN), "a0 a10 a20 a30 a40 a50 a60 a70");
    assert_string_equal(chosen_in(head, ref, INT64_MAX), "a0 a10 b22 b32 b42 a50");
    replicas_truncate(head, INT64_MAX);
    assert_string_equal(chosen_in(head, ref, INT64_MIN), "a60 a70");
    tide_head_free(head);
}

static void test_choice__after_a_flush_knows_the_samples_before_it(void **state)
{
    struct tide_head *head = head_new();
    const uint32_t ref = replicas_series(head, "x", NULL);
    const uint32_t rule = replicas_series(head, "job:x:sum", NULL);

    (void)state;
    append_all(head, ref, "a0 a10 a20 b8 b18", INT64_MIN);
    append_all(head, rule, "a0 a10 a30 b0 b10 b20 b30", INT64_MIN);
    replicas_truncate(head, INT64_MAX);
    append_all(head, ref, "b28", INT64_MIN);
    append_all(head, rule, "a40 a50 b40 b50", INT64_MIN);
    assert_string_equal(chosen_in(head, ref, INT64_MIN), "");
    assert_string_equal(chosen_in(head, rule, INT64_MIN), "b40 b50");
    tide_head_free(head);
}

static void test_choice__of_a_flush_has_a_marker_that_takes_effect_after_its_cut(void **state)
{
    static struct replica_samples samples;
    struct tide_head *head = head_new();
    const uint32_t ref = replicas_series(head, "x", NULL);

    (void)state;
    append_all(head, ref, "a0 a10 a20x b2 b12", INT64_MIN);
    replicas_read(head, ref, INT64_MIN, 24999, 25000, &samples);
    assert_int_equal(samples.count, 3);
    assert_int_equal(samples.items[2].ts_ms, 24999);
    tide_head_free(head);
}

static void test_choice__has_a_limit_of_replicas(void **state)
{
    struct tide_head *head = head_new();
    const uint32_t ref = replicas_series(head, "x", NULL);
    struct replica_sample sample = {.replica = 0};

    (void)state;
    while (++sample.replica <= TIDE_HEAD_REPLICAS_MAX)
        assert_int_not_equal(replicas_append(head, ref, sample, INT64_MIN), TIDE_ERR_UNSUPPORTED);
    assert_int_equal(replicas_append(head, ref, sample, INT64_MIN), TIDE_ERR_UNSUPPORTED);
    assert_int_equal(tide_head_series_count(head), 1);
    replicas_truncate(head, tide_head_options_default.partition_ms); /* It makes room. */
    sample.ts_ms = tide_head_options_default.partition_ms;
    assert_int_equal(replicas_append(head, ref, sample, INT64_MIN), TIDE_OK);
    /* The reference of a replica record is that of no series. */
    sample.replica = 0;
    assert_int_equal(replicas_append(head, ref + 1, sample, INT64_MIN), TIDE_ERR_NOT_FOUND);
    tide_head_free(head);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_choice__takes_one_replica_if_that_has_no_gap),
        cmocka_unit_test(test_choice__keeps_all_that_a_lone_replica_sends),
        cmocka_unit_test(test_choice__fills_a_gap_with_as_many_samples),
        cmocka_unit_test(test_choice__replaces_a_failed_scrape),
        cmocka_unit_test(test_choice__waits_for_the_other_replica_after_a_failure),
        cmocka_unit_test(test_choice__ends_a_series_whose_markers_are_early),
        cmocka_unit_test(test_choice__makes_no_false_reset),
        cmocka_unit_test(test_choice__lets_the_results_of_rules_stay_with_a_replica),
        cmocka_unit_test(test_choice__of_a_flush_leaves_out_what_came_after_the_seal),
        cmocka_unit_test(test_choice__after_a_flush_knows_the_samples_before_it),
        cmocka_unit_test(test_choice__of_a_flush_has_a_marker_that_takes_effect_after_its_cut),
        cmocka_unit_test(test_choice__has_a_limit_of_replicas),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
