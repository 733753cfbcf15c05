/* A scrape gives the same records however its body is cut, and however much of it is compressed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "response_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/formats/write_request.h"

#include <stdio.h>

#define SERIES 300
#define PROTOBUF (&tide__scrape_protocols[0])
#define OPENMETRICS (&tide__scrape_protocols[1])
#define TEXT (&tide__scrape_protocols[4])

/* A target, and what its last scrape has written. */
struct target {
    struct tide__job job;
    struct tide__scrape_state state;
    struct tide__scrape_input in;
    struct tide__appender appender;
    struct tide_diag diag;
    struct tide_buf records;
};

static void target_init(struct target *t, size_t plain_bytes_max)
{
    static const struct tide_label job = {{(const uint8_t *)"job", 3}, {(const uint8_t *)"j", 1}};

    *t = (struct target){.job = {.honor_timestamps = true, .schema_max = TIDE_HISTOGRAM_SCHEMA_MAX},
                         .in = {.job = &t->job,
                                .target = {&job, 1},
                                .state = &t->state,
                                .ts_ms = 1000000,
                                .bytes_max = 64 << 20,
                                .plain_bytes_max = plain_bytes_max}};
}

static void target_deinit(struct target *t)
{
    tide__appender_deinit(&t->appender);
    tide__scrape_state_deinit(&t->state);
    tide_buf_deinit(&t->records);
}

/* Returns the verdict on the body, or TIDE_ERR_NO_MEMORY. */
static enum tide_err scrape(struct target *t, const struct tide__scrape_protocol *protocol,
                            struct tide__body *body)
{
    struct tide__appender *a = &t->appender;
    enum tide_err err = tide__append_begin(a, &t->in);

    t->diag.text[0] = '\0';
    tide_buf_reset(&t->records);
    if (err == TIDE_OK)
        err = tide__append_body(a, protocol, body, &t->diag);
    if (err == TIDE_ERR_NO_MEMORY || tide__append_commit(a) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < a->earlier.count; i++)
        tide__packed_read(&a->earlier.items[i], &t->records);
    tide_buf_slice(&t->records, tide_buf_view(&a->request));
    return t->records.failed ? TIDE_ERR_NO_MEMORY : err;
}

static enum tide_err scrape_text(struct target *t, struct tide_slice text)
{
    return scrape(t, TEXT, &(struct tide__body){.rest = text});
}

/* Counts the samples and the stale markers of the series m, by their label n. */
static void count_records(const struct target *t, int samples[SERIES], int markers[SERIES])
{
    struct tide_write_scanner *scanner = NULL;
    struct tide_write_item item;

    assert_int_equal(tide_write_scanner_new(&tide_write_limits_default, &scanner), TIDE_OK);
    assert_int_equal(
        tide_write_scanner_start(scanner, TIDE_WRITE_V1, tide_buf_view(&t->records), NULL),
        TIDE_OK);
    while (tide_write_next(scanner, &item, NULL) == TIDE_OK) {
        int64_t n = 0;

        assert_true(tide_number_parse_i64(tide_write_label(scanner, &item, TIDE_SLICE("n")), &n));
        assert_in_range(n, 0, SERIES - 1);
        assert_int_equal(item.sample_count, 1);
        (item.samples[0].bits == TIDE_STALE_BITS ? markers : samples)[n]++;
    }
    tide_write_scanner_free(scanner);
}

static uint32_t next_random(uint64_t *seed, uint32_t below)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(*seed >> 33) % below;
}

/* Writes some of the series, in some order, and each in one of two spellings. */
static void write_random_body(uint64_t *seed, bool has[SERIES], struct tide_buf *out)
{
    const uint32_t percent = 10 + 30 * next_random(seed, 4), first = next_random(seed, SERIES);
    const bool mixes = next_random(seed, 3) == 0;

    tide_buf_reset(out);
    for (uint32_t i = 0; i < SERIES; i++) {
        const uint32_t n = mixes ? (first + 7 * i) % SERIES : i;

        has[n] = next_random(seed, 100) < percent;
        if (has[n])
            tide_buf_printf(out, "m{n=\"%u\"%s} 1\n", n,
                            mixes && next_random(seed, 4) == 0 ? "," : "");
    }
}

static void test_append__marks_the_series_that_end_whether_hot_or_cold(void **state)
{
    static const size_t plain_bytes[] = {0, 3000, 8000, 1 << 20};

    (void)state;
    for (size_t k = 0; k < sizeof(plain_bytes) / sizeof(plain_bytes[0]); k++) {
        struct tide_buf text = {0};
        bool had[SERIES] = {false}, has[SERIES] = {false}, was_cold = false;
        uint64_t seed = 1;
        struct target t;

        target_init(&t, plain_bytes[k]);
        for (int round = 0; round < 200; round++) {
            const bool fails = next_random(&seed, 8) == 0;
            int samples[SERIES] = {0}, markers[SERIES] = {0};
            size_t whole_len;

            if (round == 0 || next_random(&seed, 4) > 0)
                write_random_body(&seed, has, &text);
            whole_len = text.len;
            tide_buf_str(&text, fails ? "m broken\n" : "");
            assert_int_equal(scrape_text(&t, tide_buf_view(&text)),
                             fails ? TIDE_ERR_INVALID : TIDE_OK);
            text.len = whole_len;
            count_records(&t, samples, markers);
            for (size_t n = 0; n < SERIES; n++) {
                const bool is_stored = has[n] && !fails;

                assert_int_equal(samples[n], is_stored);
                assert_int_equal(markers[n], had[n] && !is_stored);
                had[n] = is_stored;
            }
            was_cold |= t.state.series.cold.count > 0;
            assert_true(t.state.series.hot.unpacked_len <= plain_bytes[k]);
        }
        assert_int_equal(was_cold, plain_bytes[k] < 1 << 20);
        target_deinit(&t);
        tide_buf_deinit(&text);
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_append__survives_each_failed_allocation(void **state)
{
    const struct tide_slice first = TIDE_SLICE("a 1\nb 1\nc 1\nd 1\ne 1\n");
    const struct tide_slice second = TIDE_SLICE("e 1\nf 1\nb 1\n");
    bool has_fired = true;

    (void)state;
    for (int nth = 1; has_fired; nth++) {
        struct target t;
        enum tide_err err;

        target_init(&t, 100);
        assert_int_equal(scrape_text(&t, first), TIDE_OK);
        tide_test_mem_fail_nth(nth);
        err = scrape_text(&t, second);
        has_fired = tide_test_mem_fired();
        tide_test_mem_fail_nth(0);
        assert_int_equal(err, has_fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        assert_int_equal(scrape_text(&t, first), TIDE_OK);
        target_deinit(&t);
        assert_int_equal(tide_test_mem_live(), 0);
    }
}

/* ---- Bodies in pieces ---- */

/* A body whose window moves with each further byte, so that nothing can borrow from the last one.
 */
struct trickle {
    struct tide__body body;
    struct tide_slice unread;
    struct tide_buf window;
};

static enum tide_err read_one_byte(struct tide__body *body, struct tide_diag *diag)
{
    struct trickle *t = (struct trickle *)body;
    struct tide_buf window = {0};

    (void)diag;
    tide_buf_slice(&window, body->rest);
    tide_buf_add(&window, t->unread.ptr, 1);
    if (t->window.len > 0)
        memset(t->window.ptr, '?', t->window.len);
    tide_buf_deinit(&t->window);
    t->window = window;
    t->unread = tide_slice_from(t->unread, 1);
    body->rest = tide_buf_view(&window);
    body->has_more = t->unread.len > 0;
    return TIDE_OK;
}

/* Checks that a body gives the same at once and byte by byte. says: its error, or "". */
static void check_in_pieces(const struct tide__scrape_protocol *protocol, struct tide_slice text,
                            uint64_t sample_count, const char *says)
{
    struct trickle trickle = {.body = {.has_more = true, .read_more = read_one_byte},
                              .unread = text};
    struct target whole, cut;
    enum tide_err err;

    target_init(&whole, 1 << 20);
    target_init(&cut, 1 << 20);
    whole.in.settings.convert_classic = cut.in.settings.convert_classic = true;
    err = scrape(&whole, protocol, &(struct tide__body){.rest = text});
    assert_string_equal(whole.diag.text, says);
    assert_int_equal(whole.appender.scraped, sample_count);
    assert_int_equal(scrape(&cut, protocol, &trickle.body), err);
    assert_string_equal(cut.diag.text, says);
    assert_true(tide_slice_eq(tide_buf_view(&cut.records), tide_buf_view(&whole.records)));
    assert_true(tide_slice_eq(tide_buf_view(&cut.appender.metadata),
                              tide_buf_view(&whole.appender.metadata)));
    tide_buf_deinit(&trickle.window);
    target_deinit(&whole);
    target_deinit(&cut);
}

/* Appends a family of gauges m{n="..."}, in protobuf. */
static void write_family(unsigned count, struct tide_buf *out)
{
    struct tide_buf family = {0};

    tide_buf_str(&family, "\x0a\x01m\x18\x01");
    for (unsigned n = 0; n < count; n++)
        tide_buf_printf(&family, "\x22\x1a\x0a\x0d\x0a\x01n\x12\x08%08u\x12\x09\x09%s", n,
                        "12345678");
    tide_buf_bytes(out, tide_buf_view(&family));
    tide_buf_deinit(&family);
}

static void test_append__reads_each_format_in_pieces(void **state)
{
    struct tide_buf messages = {0};

    (void)state;
    check_in_pieces(TEXT,
                    TIDE_SLICE("# HELP h a\\nb\n# a comment\n# TYPE h histogram\n"
                               "h_bucket{le=\"1\"} 1\nh_bucket{le=\"+Inf\"} 2\nh_sum 3\nh_count 2\n"
                               "\n# HELP a plain\n# TYPE a gauge\na{b=\"c\"} 1 5"),
                    2, "");
    check_in_pieces(
        OPENMETRICS,
        TIDE_SLICE("# TYPE a_s counter\n# UNIT a_s s\na_s_total 1 # {t=\"x\"} 2\n# EOF\n"), 1, "");
    check_in_pieces(OPENMETRICS, TIDE_SLICE("a 1\n"), 1,
                    "line 1: the data does not end with # EOF");
    check_in_pieces(OPENMETRICS, TIDE_SLICE("# EOF\na 1\n# EOF\n"), 0,
                    "line 1: OpenMetrics allows no empty lines and no comments, and nothing after "
                    "# EOF");
    write_family(2, &messages);
    write_family(3, &messages);
    check_in_pieces(PROTOBUF, tide_buf_view(&messages), 5, "");
    tide_buf_deinit(&messages);
}

static void test_append__a_value_may_have_line_breaks(void **state)
{
    struct target raw, escaped;

    (void)state;
    check_in_pieces(TEXT, TIDE_SLICE("a{b=\"c\n\nd\"} 1\na{b=\"} 2\n# e\\\"\"} 3\nf one\n"), 2,
                    "line 6: the value is not a number of type float64");
    check_in_pieces(TEXT, TIDE_SLICE("a{b=\"c\nd 1\n"), 0,
                    "line 1: the labels have no closing brace");
    check_in_pieces(TEXT, TIDE_SLICE("a{b=\"c\",\nd=\"e\"} 1\n"), 0,
                    "line 1: the labels have no closing brace");
    check_in_pieces(OPENMETRICS, TIDE_SLICE("a{b=\"c\nd\"} 1\n# EOF\n"), 0,
                    "line 1: the labels have no closing brace");
    target_init(&raw, 1 << 20);
    target_init(&escaped, 1 << 20);
    assert_int_equal(scrape_text(&raw, TIDE_SLICE("a{b=\"c} 1\nd\"} 2\n")), TIDE_OK);
    assert_int_equal(scrape_text(&escaped, TIDE_SLICE("a{b=\"c} 1\\nd\"} 2\n")), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&raw.records), tide_buf_view(&escaped.records)));
    target_deinit(&raw);
    target_deinit(&escaped);
}

/* ---- Limits ---- */

static void test_append__a_large_response_needs_little_memory(void **state)
{
    struct tide__response_reader reader = {0};
    struct tide__scrape_response response = {0};
    struct tide_buf messages = {0};
    struct target t;

    (void)state;
    write_family(40000, &messages);
    for (size_t at = 0; at < messages.len; at += 1000) {
        const size_t len = messages.len - at < 1000 ? messages.len - at : 1000;

        assert_int_equal(tide__scrape_response_add(
                             &response, (struct tide_slice){messages.ptr + at, len}, 100000),
                         TIDE_OK);
    }
    assert_int_equal(tide__scrape_response_complete(&response, TIDE_ENCODING_IDENTITY, NULL),
                     TIDE_OK);
    assert_true(tide__scrape_response_bytes(&response) < messages.len / 4);

    target_init(&t, 100000);
    assert_int_equal(tide__scrape_response_open(&response, messages.len, &reader, NULL), TIDE_OK);
    assert_int_equal(scrape(&t, PROTOBUF, &reader.body), TIDE_OK);
    tide__scrape_response_close(&reader);
    assert_int_equal(t.appender.added, 40000);
    assert_true(t.appender.text.capacity + t.appender.request.capacity +
                    t.appender.cache.records.capacity <
                t.records.len / 2);

    assert_int_equal(tide__scrape_response_open(&response, messages.len - 1, &reader, NULL),
                     TIDE_OK);
    assert_int_equal(scrape(&t, PROTOBUF, &reader.body), TIDE_ERR_TOO_LARGE);
    tide__scrape_response_close(&reader);

    t.in.bytes_max = 2 << 20;
    assert_int_equal(scrape(&t, PROTOBUF, &(struct tide__body){.rest = tide_buf_view(&messages)}),
                     TIDE_ERR_LIMIT);
    assert_int_equal(t.records.len, 0);

    target_deinit(&t);
    tide_buf_deinit(&reader.window);
    tide__scrape_response_deinit(&response);
    tide_buf_deinit(&messages);
}

static void test_append__label_limit_counts_only_labels_with_values(void **state)
{
    struct tide_buf text = {0};
    struct target t;

    (void)state;
    tide_buf_str(&text, "m{");
    for (int i = 0; i < 5000; i++)
        tide_buf_printf(&text, "l%d=\"%s\",", i, i < 1000 ? "v" : "");
    tide_buf_str(&text, "} 1\n");
    target_init(&t, 1 << 20);
    t.job.labels_max = 1001;
    assert_int_equal(scrape_text(&t, tide_buf_view(&text)), TIDE_ERR_INVALID);
    assert_non_null(strstr(t.diag.text, "label_limit exceeded"));
    t.job.labels_max = 1002;
    assert_int_equal(scrape_text(&t, tide_buf_view(&text)), TIDE_OK);
    target_deinit(&t);
    tide_buf_deinit(&text);
}

static void test_append__refuses_labels_that_take_too_long_to_sort(void **state)
{
    struct tide_buf text = {0};
    struct target t;

    (void)state;
    tide_buf_str(&text, "m{");
    for (int i = 0; i < 20000; i++)
        tide_buf_printf(&text, "l%d=\"\",", i);
    tide_buf_str(&text, "} 1\n");
    target_init(&t, 1 << 20);
    assert_int_equal(scrape_text(&t, tide_buf_view(&text)), TIDE_ERR_INVALID);
    assert_non_null(strstr(t.diag.text, "too many labels"));
    target_deinit(&t);
    tide_buf_deinit(&text);
}

static void test_append__a_long_line_leaves_memory_for_its_copies(void **state)
{
    struct tide__response_reader reader = {0};
    struct tide__scrape_response response = {0};
    struct tide_buf text = {0};
    struct target t;

    (void)state;
    tide_buf_printf(&text, "# HELP m \\n%3000000d\nm 1\n", 1);
    assert_int_equal(tide__scrape_response_add(&response, tide_buf_view(&text), 0), TIDE_OK);
    target_init(&t, 1 << 20);
    t.in.bytes_max = 4 << 20;
    assert_int_equal(tide__scrape_response_open(&response, 0, &reader, NULL), TIDE_OK);
    assert_int_equal(scrape(&t, TEXT, &reader.body), TIDE_ERR_LIMIT);
    tide__scrape_response_close(&reader);
    assert_true(reader.window.len <= t.in.bytes_max / 4);
    target_deinit(&t);
    tide_buf_deinit(&reader.window);
    tide__scrape_response_deinit(&response);
    tide_buf_deinit(&text);
}

static void test_append__too_much_metadata_costs_no_samples(void **state)
{
    struct tide_buf text = {0};
    struct target t;

    (void)state;
    for (int n = 0; n < 100; n++)
        tide_buf_printf(&text, "# HELP m a%100000d\nm{n=\"%d\"} 1\n", n, n);
    target_init(&t, 1 << 20);
    assert_int_equal(scrape_text(&t, tide_buf_view(&text)), TIDE_OK);
    assert_int_equal(t.appender.kept, 100);
    assert_in_range(t.appender.metadata.len, 3 << 20, 4 << 20);
    target_deinit(&t);
    tide_buf_deinit(&text);
}

static void test_append__drops_samples_that_are_too_old(void **state)
{
    int samples[SERIES] = {0}, markers[SERIES] = {0};
    struct target t;

    (void)state;
    target_init(&t, 1 << 20);
    t.job.track_timestamps_staleness = true;
    t.in.age_ms_max = 1000;
    assert_int_equal(
        scrape_text(&t, TIDE_SLICE("m{n=\"0\"} 1 999000\nm{n=\"1\"} 1 998999\nm{n=\"2\"} 1\n")),
        TIDE_OK);
    assert_int_equal(t.appender.too_old, 1);
    count_records(&t, samples, markers);
    assert_int_equal(scrape_text(&t, TIDE_SLICE("\n")), TIDE_OK);
    count_records(&t, samples, markers);
    for (int n = 0; n < 3; n++) {
        assert_int_equal(samples[n], n != 1);
        assert_int_equal(markers[n], n != 1);
    }
    target_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_append__marks_the_series_that_end_whether_hot_or_cold),
        cmocka_unit_test(test_append__survives_each_failed_allocation),
        cmocka_unit_test(test_append__reads_each_format_in_pieces),
        cmocka_unit_test(test_append__a_value_may_have_line_breaks),
        cmocka_unit_test(test_append__a_large_response_needs_little_memory),
        cmocka_unit_test(test_append__label_limit_counts_only_labels_with_values),
        cmocka_unit_test(test_append__refuses_labels_that_take_too_long_to_sort),
        cmocka_unit_test(test_append__a_long_line_leaves_memory_for_its_copies),
        cmocka_unit_test(test_append__too_much_metadata_costs_no_samples),
        cmocka_unit_test(test_append__drops_samples_that_are_too_old),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
