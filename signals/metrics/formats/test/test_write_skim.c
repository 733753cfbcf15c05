#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_write.h"

#include "tide/base/mem.h"

#define LABELS                                                                                     \
    "\x0a\x0d\x0a\x08"                                                                             \
    "__name__\x12\x01"                                                                             \
    "a"                                                                                            \
    "\x0a\x06\x0a\x01"                                                                             \
    "b\x12\x01"                                                                                    \
    "c"
/* 1.5 at 1700000000123. */
#define TIME "\x10\xfb\xd0\x95\xff\xbc\x31"
#define VALUE "\x09\x00\x00\x00\x00\x00\x00\xf8\x3f"
#define SAMPLE "\x12\x10" VALUE TIME
#define TS_MS 1700000000123
/* A record as text: bytes in a string literal. */
#define RECORD(literal)                                                                            \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }

struct skim_case {
    struct tide_slice record;
    size_t labels; /* How many bytes stand before the sample; 0 if the series is not skimmed. */
    double value;
};

static const struct skim_case cases[] = {
    {RECORD(LABELS SAMPLE), 23, 1.5},
    {RECORD(LABELS "\x12\x07" TIME), 23, 0},
    /* Only the last sample is seen. */
    {RECORD(LABELS SAMPLE SAMPLE), 23 + 18, 1.5},
    {RECORD("\x12\x07" TIME LABELS SAMPLE), 9 + 23, 1.5},
    /* A sample in another form, or none at the end. */
    {RECORD(LABELS "\x12\x10" TIME VALUE), 0, 0},
    {RECORD(LABELS "\x12\x0b" VALUE "\x10\x02"), 0, 0},
    {RECORD(SAMPLE LABELS), 0, 0},
    {RECORD(LABELS), 0, 0},
    {RECORD(SAMPLE), 0, 0},
    {RECORD(""), 0, 0},
};

static struct tide_write_scanner *start(const struct tide_write_limits *limits,
                                        const struct tide_buf *body)
{
    struct tide_write_scanner *scanner;

    assert_int_equal(tide_write_scanner_new(limits, &scanner), TIDE_OK);
    assert_int_equal(tide_write_scanner_start(scanner, TIDE_WRITE_V1, tide_buf_view(body), NULL),
                     TIDE_OK);
    return scanner;
}

static void add(struct tide_buf *body, struct tide_slice record)
{
    tide_buf_byte(body, 0x0a);
    tide_buf_bytes(body, record);
}

/* Checks that both items are the same, and borrow from the same bytes. */
static void check_same(const struct tide_write_item *a, const struct tide_write_item *b)
{
    assert_int_equal(a->index, b->index);
    assert_ptr_equal(a->wire_labels.ptr, b->wire_labels.ptr);
    assert_int_equal(a->wire_labels.len, b->wire_labels.len);
    assert_int_equal(a->sample_count, b->sample_count);
    for (size_t i = 0; i < a->sample_count; i++) {
        assert_int_equal(a->samples[i].ts_ms, b->samples[i].ts_ms);
        assert_int_equal(a->samples[i].bits, b->samples[i].bits);
    }
}

static void test_write_skim__finds_the_sample_at_the_end_of_a_series(void **state)
{
    const size_t count = sizeof(cases) / sizeof(cases[0]);
    struct tide_write_scanner *skimmer, *reader;
    struct tide_buf body = {0};

    (void)state;
    for (size_t i = 0; i < count; i++)
        add(&body, cases[i].record);
    skimmer = start(&tide_write_limits_default, &body);
    reader = start(&tide_write_limits_default, &body);
    for (size_t i = 0; i < count; i++) {
        const struct skim_case *c = &cases[i];
        struct tide_write_skimmed skimmed;
        struct tide_write_item item, expected;

        assert_int_equal(tide_write_next(reader, &expected, NULL), TIDE_OK);
        assert_int_equal(tide_write_skim(skimmer, &skimmed), c->labels > 0);
        if (c->labels == 0) {
            assert_int_equal(tide_write_next(skimmer, &item, NULL), TIDE_OK);
            check_same(&item, &expected);
            continue;
        }
        assert_int_equal(skimmed.index, i);
        assert_int_equal(skimmed.wire_labels.len, c->labels);
        assert_int_equal(skimmed.sample.ts_ms, TS_MS);
        assert_true(tide_value(skimmed.sample.bits) == c->value);
        assert_int_equal(tide_write_reread(skimmer, &skimmed, &item, NULL), TIDE_OK);
        check_same(&item, &expected);
        /* These are the labels of the first series, so it has only this sample. */
        if (tide_slice_eq(skimmed.wire_labels, TIDE_SLICE(LABELS)))
            assert_int_equal(item.sample_count, 1);
    }
    tide_write_scanner_free(skimmer);
    tide_write_scanner_free(reader);
    tide_buf_deinit(&body);
}

static void test_write_skim__counts_what_it_skips(void **state)
{
    struct tide_write_limits limits = tide_write_limits_default;
    struct tide_write_scanner *scanner;
    struct tide_write_skimmed skimmed[2];
    struct tide_write_item item;
    struct tide_buf body = {0};

    (void)state;
    for (int i = 0; i < 3; i++)
        add(&body, cases[i].record); /* 1, 1 and 2 samples. */
    limits.samples_max = 3;
    scanner = start(&limits, &body);
    assert_true(tide_write_skim(scanner, &skimmed[0]));
    assert_true(tide_write_skim(scanner, &skimmed[1]));
    assert_true(tide_write_skim(scanner, &skimmed[1]));
    assert_int_equal(tide_write_reread(scanner, &skimmed[1], &item, NULL), TIDE_ERR_TOO_LARGE);
    tide_write_scanner_free(scanner);

    limits.samples_max = 4;
    limits.series_max = 2;
    scanner = start(&limits, &body);
    assert_true(tide_write_skim(scanner, &skimmed[0]));
    assert_true(tide_write_skim(scanner, &skimmed[1]));
    assert_false(tide_write_skim(scanner, &skimmed[1]));
    assert_int_equal(tide_write_next(scanner, &item, NULL), TIDE_ERR_TOO_LARGE);
    tide_write_scanner_free(scanner);
    tide_buf_deinit(&body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_write_skim__finds_the_sample_at_the_end_of_a_series),
        cmocka_unit_test(test_write_skim__counts_what_it_skips),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
