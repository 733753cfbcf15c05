/* The journal, and how an import resumes. */
#include "support_import.h"

#include "tide/base/file.h"

#include <unistd.h>

/* Returns the position of a task as a new run finds it. */
static uint64_t position_of(uint64_t task)
{
    struct import_journal journal = {0};
    uint64_t position;

    assert_int_equal(tide__import_journal_open(&options, &journal, NULL), TIDE_OK);
    position = tide__import_journal_get(&journal, task);
    tide__import_journal_close(&journal, false);
    return position;
}

static void put(uint64_t task, uint64_t position)
{
    struct import_journal journal = {0};

    assert_int_equal(tide__import_journal_open(&options, &journal, NULL), TIDE_OK);
    tide__import_journal_put(&journal, task, position);
    tide__import_journal_close(&journal, false);
}

static void write_state(struct tide_slice text)
{
    FILE *file = fopen(options.state_path, "w");

    assert_non_null(file);
    assert_int_equal(fwrite(text.ptr, 1, text.len, file), text.len);
    assert_int_equal(fclose(file), 0);
}

static void test_journal__has_the_last_position_of_each_task_for_the_same_options(void **state)
{
    (void)state;
    put(1, 10);
    put(2, IMPORT_TASK_DONE);
    put(1, 20);
    assert_int_equal(position_of(1), 20);
    assert_int_equal(position_of(2), IMPORT_TASK_DONE);
    assert_int_equal(position_of(3), 0);
    options.fingerprint++;
    assert_int_equal(position_of(2), 0);
}

static void test_journal__ignores_a_torn_or_changed_line(void **state)
{
    struct tide_buf text = {0};
    size_t intact_len;

    (void)state;
    put(1, 0x10);
    assert_int_equal(tide_file_read(options.state_path, 1000, &text, NULL), TIDE_OK);
    intact_len = text.len;
    put(1, 0x234);
    tide_buf_reset(&text);
    assert_int_equal(tide_file_read(options.state_path, 1000, &text, NULL), TIDE_OK);
    for (size_t at = intact_len + 1; at < text.len; at++) {
        const uint8_t original = text.ptr[at];

        write_state((struct tide_slice){text.ptr, at});
        put(2, 5);
        assert_int_equal(position_of(1), 0x10);
        assert_int_equal(position_of(2), 5);

        text.ptr[at] = original == '7' ? '8' : '7';
        write_state(tide_buf_view(&text));
        assert_int_equal(position_of(1), 0x10);
        text.ptr[at] = original;
    }
    tide_buf_deinit(&text);
}

static void test_journal__leaves_another_file_alone(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 10, .series = SERIES("a", "1=1")});
    write_state(TIDE_SLICE("my notes\n"));
    assert_int_equal(run_import(), 1);
    assert_int_equal(target.request_count, 0);
    assert_int_equal(access(options.state_path, F_OK), 0);
}

static void test_journal__resumes_a_server_at_the_step_that_failed(void **state)
{
    (void)state;
    server_add(&source, "a", "0=1 10=2 20=3 30=4");
    use_remote_source(0, 40, 10);
    target.failing_request = 3;
    assert_int_equal(run_import(), 1);
    assert_string_equal(stored("a"), "0=1 10=2");
    target.failing_request = 0;
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("a"), "0=1 10=2 20=3 30=4");
    assert_int_not_equal(access(options.state_path, F_OK), 0);
}

/* A request has 50,000 samples, so the first one ends within the seventh series. */
static void test_journal__resumes_a_block_at_the_series_that_was_incomplete(void **state)
{
    static char samples[8000 * 8];
    const char *s = samples;
    size_t len = 0;

    (void)state;
    for (int i = 0; i < 8000; i++)
        len += (size_t)snprintf(samples + len, sizeof(samples) - len, "%d=1 ", i);
    block_write((struct block){
        .end_s = 8000,
        .series = SERIES("a", s, "b", s, "c", s, "d", s, "e", s, "f", s, "g", s, "h", s)});
    target.failing_request = 2;
    assert_int_equal(run_import(), 1);
    assert_int_equal(server_find(&target, "", "f")->count, 8000);
    assert_in_range(server_find(&target, "", "g")->count, 1, 7999);
    server_clear(&target);
    assert_int_equal(run_import(), 0);
    assert_int_equal(target.series_count, 2);
    assert_int_equal(server_find(&target, "", "g")->count, 8000);
    assert_int_equal(server_find(&target, "", "h")->count, 8000);
}

static void test_journal__tries_again_what_was_refused(void **state)
{
    (void)state;
    block_write((struct block){.end_s = 10, .series = SERIES("a", "1=1", "b", "1=1 2=2")});
    block_write((struct block){.start_s = 10, .end_s = 20, .series = SERIES("c", "11=1")});
    target.refused = "b";
    assert_int_equal(run_import(), 3);
    expect_output("sent 4 samples, 2 of them refused");
    server_clear(&target);
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("b"), "1=1 2=2");
    assert_string_equal(stored("c"), "");
}

static void test_journal__does_not_complete_a_range_that_has_not_ended(void **state)
{
    const int64_t year_3000_s = INT64_C(32503680000);

    (void)state;
    server_add(&source, "a", "1=1");
    use_remote_source(0, 2 * year_3000_s, year_3000_s);
    source.failing_request = 2;
    assert_int_equal(run_import(), 1);
    source.failing_request = 0;
    server_add(&source, "late", "2=2");
    assert_int_equal(run_import(), 0);
    assert_string_equal(stored("late"), "2=2");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_journal__has_the_last_position_of_each_task_for_the_same_options),
        IMPORT_TEST(test_journal__ignores_a_torn_or_changed_line),
        IMPORT_TEST(test_journal__leaves_another_file_alone),
        IMPORT_TEST(test_journal__resumes_a_server_at_the_step_that_failed),
        IMPORT_TEST(test_journal__resumes_a_block_at_the_series_that_was_incomplete),
        IMPORT_TEST(test_journal__tries_again_what_was_refused),
        IMPORT_TEST(test_journal__does_not_complete_a_range_that_has_not_ended),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
