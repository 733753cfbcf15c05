/* Which samples of overlapping blocks arrive, and under which labels. */
#include "support_import.h"

#include "support_labels.h"
#include "support_random.h"

#include <unistd.h>

#define REPLICA_A "\"replica\":\"a\""
#define REPLICA_B "\"replica\":\"b\""

static void write_block(const char *labels, const char *const *series)
{
    block_write((struct block){.end_s = 1000, .labels = labels, .series = series});
}

static void test_merge__passes_on_the_union_of_copies_with_the_larger_values(void **state)
{
    (void)state;
    write_block(NULL, SERIES("a", "1=1", "both", "1=5 2=stale 3=1 5=1"));
    write_block(NULL, SERIES("both", "1=4 2=7 3=2 4=1", "c", "1=3"));
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("a"), "1=1");
    assert_string_equal(stored("both"), "1=5 2=7 3=2 4=1 5=1");
    assert_string_equal(stored("c"), "1=3");
}

/* Each value names its replica. The series `gap` is the drawing in source_blocks.c. */
static void test_merge__follows_one_replica_until_it_fails(void **state)
{
    (void)state;
    write_block(REPLICA_A, SERIES("ended", "0=1 16=1 32=stale", "failed", "0=1 16=1 32=stale 48=1",
                                  "gap", "0=1 16=1 32=1 64=1 80=1"));
    write_block(REPLICA_B, SERIES("ended", "8=2 24=2 40=stale", "failed", "8=2 24=2 40=2 56=2",
                                  "gap", "8=2 24=2 40=2 56=2 72=2 88=2"));
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("ended"), "0=1 16=1 32=stale");
    assert_string_equal(stored("failed"), "0=1 16=1 40=2 56=2");
    assert_string_equal(stored("gap"), "0=1 16=1 32=1 56=2 72=2 88=2");
}

#define PAIR_SERIES 100
#define PAIR_SCRAPES 40
#define INTERVAL_S 16

/* Both replicas scrape a counter whose value is the time. They miss runs of scrapes, but never at
 * the same time. */
static void test_merge__keeps_the_interval_of_replicas_with_random_outages(void **state)
{
    static char names[PAIR_SERIES][8], samples[2][PAIR_SERIES][PAIR_SCRAPES * 10];
    const char *series[2][2 * PAIR_SERIES + 1] = {{NULL}};
    uint64_t seed = 1;

    (void)state;
    for (size_t i = 0; i < PAIR_SERIES; i++) {
        const size_t offsets_s[] = {random_below(&seed, INTERVAL_S),
                                    random_below(&seed, INTERVAL_S)};
        size_t missing = 0;

        snprintf(names[i], sizeof(names[i]), "s%03zu", i);
        for (size_t scrape = 0; scrape < PAIR_SCRAPES; scrape++) {
            if (scrape % 8 == 0)
                missing = random_below(&seed, 3);
            for (size_t replica = 0; replica < 2; replica++) {
                const size_t time_s = scrape * INTERVAL_S + offsets_s[replica];
                char *text = samples[replica][i];

                if (replica != missing || scrape % 8 < 2 || scrape % 8 > 5)
                    snprintf(text + strlen(text), 10, "%zu=%zu ", time_s, time_s);
                series[replica][2 * i] = names[i];
                series[replica][2 * i + 1] = text;
            }
        }
    }
    write_block(REPLICA_A, series[0]);
    write_block(REPLICA_B, series[1]);
    assert_int_equal(run_import(), 0);
    assert_int_equal(target.series_count, PAIR_SERIES);
    for (const struct server_series *s = target.series; s < target.series + PAIR_SERIES; s++) {
        assert_true(s->values[0] < INTERVAL_S);
        assert_true(s->values[s->count - 1] >= (PAIR_SCRAPES - 1) * INTERVAL_S);
        for (size_t i = 1; i < s->count; i++)
            assert_in_range(s->values[i] - s->values[i - 1], INTERVAL_S - 1, 2 * INTERVAL_S - 1);
    }
}

static void write_raw_and_downsampled(const char **raw_path)
{
    block_write((struct block){.end_s = 900,
                               .resolution_s = 300,
                               .series = SERIES("both", "0=9 300=9 600=9", "rule", "0=9 300=9")});
    *raw_path = block_write(
        (struct block){.start_s = 200, .end_s = 400, .series = SERIES("both", "250=1")});
}

static void test_merge__uses_downsampled_data_only_where_no_raw_block_has_the_series(void **state)
{
    const char *raw_path;

    (void)state;
    write_raw_and_downsampled(&raw_path);
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("both"), "250=1");
    assert_string_equal(stored_maxima("both"), "300=9 900=9");
    assert_string_equal(stored_maxima("rule"), "300=9 600=9");
}

static void test_merge__takes_each_window_from_the_replica_with_most_samples(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 1200,
                               .resolution_s = 300,
                               .labels = "\"replica\":\"a\"",
                               .series = SERIES("m", "10=1 20=1 310=1 910=1")});
    block_write((struct block){.end_s = 1200,
                               .resolution_s = 300,
                               .labels = "\"replica\":\"b\"",
                               .series = SERIES("m", "15=2 315=2 325=2 615=2")});
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored_maxima("m"), "300=1 600=2 900=2 1200=1");
}

static void test_merge__makes_no_counter_reset_between_replicas(void **state)
{
    int code;

    (void)state;
    block_write((struct block){.end_s = 600,
                               .resolution_s = 300,
                               .labels = REPLICA_A,
                               .series = SERIES("m", "10=1 290=5 310=6")});
    block_write((struct block){.end_s = 600,
                               .resolution_s = 300,
                               .labels = REPLICA_B,
                               .series = SERIES("m", "15=2 315=3 325=8 335=10")});
    keeps_firsts = true;
    code = run_import();
    keeps_firsts = false;
    assert_int_equal(code, 0);
    assert_string_equal(stored_maxima("m"),
                        "10=1 315=5"); /* 3 would be less than the 5 before it. */
}

/* The windows take twice the buffer of one of 16 threads. */
static void test_merge__sorts_more_downsampled_data_than_fits_into_memory(void **state)
{
    enum { NAMES = 40, WINDOWS = 4000 };
    static char names[NAMES][8], samples[WINDOWS * 12];
    const char *series[2 * NAMES + 1] = {NULL};
    size_t len = 0;

    (void)state;
    for (int i = 0; i < WINDOWS; i++)
        len += (size_t)snprintf(samples + len, sizeof(samples) - len, "%d=%d ", 300 * i + 9, i % 7);
    for (size_t i = 0; i < NAMES; i++) {
        snprintf(names[i], sizeof(names[i]), "m%02zu", i);
        series[2 * i] = names[i];
        series[2 * i + 1] = samples;
    }
    block_write(
        (struct block){.end_s = (int64_t)300 * WINDOWS, .resolution_s = 300, .series = series});
    options.threads = 16;
    assert_int_equal(run_import(), 0);
    assert_int_equal(target.series_count, NAMES);
    assert_int_equal(target.sample_count, NAMES * WINDOWS);
    assert_int_equal(target.request_count, 1); /* The runs have become one block. */
}

static void test_merge__does_not_replace_a_damaged_block_with_a_downsampled_one(void **state)
{
    const char *raw_path;
    char index[160];

    (void)state;
    write_raw_and_downsampled(&raw_path);
    snprintf(index, sizeof(index), "%s/index", raw_path);
    assert_int_equal(remove(index), 0);
    assert_int_equal(run_import(), 3);
    assert_string_equal(stored_maxima("both"), "300=9 900=9");
    expect_output("1 blocks could not be read completely");
}

static void test_merge__leaves_the_time_of_a_missing_replica_to_the_next_run(void **state)
{
    char index[160], away[160];

    (void)state;
    snprintf(index, sizeof(index), "%s/index",
             block_write((struct block){
                 .end_s = 100, .labels = REPLICA_A, .series = SERIES("m", "0=1 16=1 32=1")}));
    snprintf(away, sizeof(away), "%.150s.away", index);
    block_write(
        (struct block){.end_s = 100, .labels = REPLICA_B, .series = SERIES("m", "8=2 24=2")});
    assert_int_equal(rename(index, away), 0);
    assert_int_equal(run_import(), 3);
    assert_int_equal(rename(away, index), 0);
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("m"), "0=1 16=1 32=1");
}

static void test_merge__imports_no_downsampled_data_beside_an_unknown_block(void **state)
{
    const char *raw_path;
    char meta[160];

    (void)state;
    write_raw_and_downsampled(&raw_path);
    snprintf(meta, sizeof(meta), "%s/meta.json", raw_path);
    assert_int_equal(truncate(meta, 0), 0);
    assert_int_equal(run_import(), 1);
    assert_int_equal(target.request_count, 0);
}

static void test_merge__reports_samples_outside_the_times_of_their_block(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 10, .series = SERIES("a", "5=1 10=1")});
    block_write((struct block){.start_s = 20, .end_s = 30, .series = SERIES("a", "25=1")});
    assert_int_equal(run_import(), 3);
    assert_string_equal(stored("a"), "5=1 25=1");
}

static void test_merge__reads_each_series_of_a_divided_block_once(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 10,
                               .sample_count = 2500000,
                               .series = SERIES("a", "1=1", "b", "1=1", "c", "1=1", "d", "1=1")});
    assert_int_equal(run_import(), 0);
    assert_int_equal(target.request_count, 3);
    assert_int_equal(target.series_count, 4);
    assert_int_equal(target.sample_count, 4);
}

static void test_merge__selects_before_it_adds_labels_and_relabels(void **state)
{
    const struct tide_label added[] = {label_of("cluster", "given"), label_of("site", "x")};
    char name[] = "site", target_label[] = "copy", *names[] = {name};
    const struct tide_relabel_rule rule = {names, 1, .target_label = target_label};
    struct tide_arena *arena = tide_arena_new(0);

    (void)state;
    write_block("\"cluster\":\"eu\"", SERIES("a", "1=1 2=2 3=3", "b", "1=1"));
    options.range = (struct tide_import_range){2000, 3000};
    options.labels = (struct tide_labels){added, 2};
    options.match.texts = (struct tide_option_texts){{"a{cluster=\"given\",site=\"\"}"}, 1};
    assert_int_equal(tide_promql_parse_selector(tide_slice_str(options.match.texts.items[0]), arena,
                                                &options.match.parsed[0], NULL),
                     TIDE_OK);
    assert_int_equal(tide_relabel_new(&rule, 1, &options.relabel, NULL), TIDE_OK);
    assert_int_equal(run_import(), 0);
    assert_int_equal(target.series_count, 1);
    assert_string_equal(stored("a{cluster=\"given\",copy=\"x\",site=\"x\"}"), "2=2");
    tide_relabel_free(options.relabel);
    tide_promql_release(&options.match.parsed[0]);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_merge__passes_on_the_union_of_copies_with_the_larger_values),
        IMPORT_TEST(test_merge__follows_one_replica_until_it_fails),
        IMPORT_TEST(test_merge__keeps_the_interval_of_replicas_with_random_outages),
        IMPORT_TEST(test_merge__uses_downsampled_data_only_where_no_raw_block_has_the_series),
        IMPORT_TEST(test_merge__takes_each_window_from_the_replica_with_most_samples),
        IMPORT_TEST(test_merge__makes_no_counter_reset_between_replicas),
        IMPORT_TEST(test_merge__sorts_more_downsampled_data_than_fits_into_memory),
        IMPORT_TEST(test_merge__does_not_replace_a_damaged_block_with_a_downsampled_one),
        IMPORT_TEST(test_merge__leaves_the_time_of_a_missing_replica_to_the_next_run),
        IMPORT_TEST(test_merge__imports_no_downsampled_data_beside_an_unknown_block),
        IMPORT_TEST(test_merge__reports_samples_outside_the_times_of_their_block),
        IMPORT_TEST(test_merge__reads_each_series_of_a_divided_block_once),
        IMPORT_TEST(test_merge__selects_before_it_adds_labels_and_relabels),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
