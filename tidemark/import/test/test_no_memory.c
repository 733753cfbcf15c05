/* Each allocation of each mode fails in turn. An import may then end with the exit code 1 or 3, but
 * must not report a success that it has not had, or record one in the journal. */
#include "support_import.h"

#include "support_allocations.h"
#include "support_labels.h"

#include <unistd.h>

#define NAME "{cluster=\"eu\",site=\"x\"}"

static void use_blocks(void)
{
    static struct tide_label site;

    site = label_of("site", "x");
    options.labels = (struct tide_labels){&site, 1};
    options.tenant_label = "tenant";
    block_write((struct block){.end_s = 100,
                               .labels = "\"cluster\":\"eu\",\"replica\":\"a\"",
                               .series = SERIES("a", "0=1 16=2", "b", "0=3")});
    block_write((struct block){.end_s = 100,
                               .labels = "\"cluster\":\"eu\",\"replica\":\"b\"",
                               .series = SERIES("a", "0=1 16=2 32=4")});
    block_write((struct block){.start_s = 100,
                               .end_s = 200,
                               .labels = "\"tenant\":\"t\"",
                               .series = SERIES("c", "100=5")});
}

static void use_server(void)
{
    server_add(&source, "a", "0=1 16=2");
    server_add(&source, "b", "3=3");
    use_remote_source(0, 20, 10);
}

/* Returns a bit for the second of each sample of a series, so that repeated samples count once. */
static uint64_t times_of(const char *tenant, const char *name)
{
    const struct server_series *series = server_find(&target, tenant, name);
    uint64_t times = 0;

    for (size_t i = 0; series != NULL && i < series->count; i++)
        times |= UINT64_C(1) << (series->times_ms[i] / 1000 % 64);
    return times;
}

static void expect_all_samples(void)
{
    if (options.path_count == 0) {
        assert_int_equal(target.series_count, 2);
        assert_int_equal(times_of("", "a"), 1 | 1 << 16);
        assert_int_equal(times_of("", "b"), 1 << 3);
        return;
    }
    assert_int_equal(target.series_count, 3);
    assert_int_equal(times_of("", "a" NAME), 1 | 1 << 16 | UINT64_C(1) << 32);
    assert_int_equal(times_of("", "b" NAME), 1);
    assert_int_equal(times_of("t", "c{site=\"x\"}"), UINT64_C(1) << 100 % 64);
}

/* Imports, and runs the same command again after a failure, as the user is told to. */
static enum tide_err import_and_resume(void *context, uint64_t *digest)
{
    int status;

    (void)context;
    server_clear(&target);
    status = run_import();
    if (status != 0)
        assert_int_equal(run_import(), 0);
    expect_all_samples();
    assert_int_not_equal(access(options.state_path, F_OK), 0);
    digest_add(digest, &target.sample_count, sizeof(target.sample_count));
    return status == 0 ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static void test_no_memory__an_import_of_blocks_is_complete_or_can_be_resumed(void **state)
{
    (void)state;
    use_blocks();
    fail_each_allocation(import_and_resume, NULL);
}

static void test_no_memory__an_import_from_a_server_is_complete_or_can_be_resumed(void **state)
{
    (void)state;
    use_server();
    fail_each_allocation(import_and_resume, NULL);
    source.is_not_streaming = true;
    fail_each_allocation(import_and_resume, NULL);
}

static enum tide_err import_downsampled(void *context, uint64_t *digest)
{
    int status;

    (void)context;
    server_clear(&target);
    status = run_import();
    if (status != 0)
        assert_int_equal(run_import(), 0);
    assert_int_equal(times_of("max", "a"), UINT64_C(1) << 300 % 64 | UINT64_C(1) << 600 % 64);
    assert_int_not_equal(access(options.state_path, F_OK), 0);
    digest_add(digest, &target.sample_count, sizeof(target.sample_count));
    return status == 0 ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static void
test_no_memory__an_import_of_downsampled_blocks_is_complete_or_can_be_resumed(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 600, .resolution_s = 300, .series = SERIES("a", "9=1")});
    block_write((struct block){.end_s = 600, .resolution_s = 300, .series = SERIES("a", "309=2")});
    fail_each_allocation(import_downsampled, NULL);
}

/* context: a part of the right output. */
static enum tide_err estimate(void *context, uint64_t *digest)
{
    if (run_import() != 0)
        return TIDE_ERR_NO_MEMORY;
    expect_output(context);
    digest_add(digest, output, strlen(context));
    return TIDE_OK;
}

static void test_no_memory__a_dry_run_is_right_or_fails(void **state)
{
    char expected[] = "would send about 5 samples";

    (void)state;
    use_blocks();
    options.dry_run = true;
    fail_each_allocation(estimate, expected);
    assert_int_equal(target.request_count, 0);
}

static enum tide_err verify_different_sides(void *context, uint64_t *digest)
{
    const int status = run_import();

    (void)context;
    assert_int_not_equal(status, 0);
    if (status == 1)
        return TIDE_ERR_NO_MEMORY;
    assert_string_equal(output,
                        "b at 1970-01-01T00:00:03Z: the values differ\n"
                        "the sides differ from 1970-01-01T00:00:00Z to 1970-01-01T00:00:10Z\n"
                        "compared 3 samples: 1 of 2 time ranges differ\n");
    digest_add(digest, output, strlen(output));
    return TIDE_OK;
}

static void test_no_memory__a_verification_is_right_or_fails(void **state)
{
    (void)state;
    use_server();
    server_add(&target, "a", "0=1 16=2");
    server_add(&target, "b", "3=4");
    options.verify = true;
    fail_each_allocation(verify_different_sides, NULL);
}

static enum tide_err read_journal(void *context, uint64_t *digest)
{
    struct import_journal journal = {0};
    const enum tide_err err = tide__import_journal_open(&options, &journal, NULL);

    (void)context;
    if (err == TIDE_OK) {
        assert_int_equal(tide__import_journal_get(&journal, 7), 42);
        digest_add(digest, &journal.positions.count, sizeof(journal.positions.count));
    }
    tide__import_journal_close(&journal, false);
    return err;
}

static void test_no_memory__a_journal_is_read_completely_or_not_at_all(void **state)
{
    struct import_journal journal = {0};

    (void)state;
    assert_int_equal(tide__import_journal_open(&options, &journal, NULL), TIDE_OK);
    tide__import_journal_put(&journal, 7, 42);
    tide__import_journal_close(&journal, false);
    fail_each_allocation(read_journal, NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_no_memory__an_import_of_blocks_is_complete_or_can_be_resumed),
        IMPORT_TEST(test_no_memory__an_import_from_a_server_is_complete_or_can_be_resumed),
        IMPORT_TEST(test_no_memory__an_import_of_downsampled_blocks_is_complete_or_can_be_resumed),
        IMPORT_TEST(test_no_memory__a_dry_run_is_right_or_fails),
        IMPORT_TEST(test_no_memory__a_verification_is_right_or_fails),
        IMPORT_TEST(test_no_memory__a_journal_is_read_completely_or_not_at_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
