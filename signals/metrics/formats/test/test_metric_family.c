#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/formats/metric_family.h"

#include <stdlib.h>

/* ---- Messages ---- */

/* A message in construction. */
struct message {
    uint8_t bytes[300];
    size_t len;
};

static void put_bytes(struct message *m, unsigned field, const void *bytes, size_t len)
{
    assert_true(len < 128 && m->len + len + 2 <= sizeof(m->bytes));
    m->bytes[m->len++] = (uint8_t)(field << 3 | 2);
    m->bytes[m->len++] = (uint8_t)len;
    memcpy(m->bytes + m->len, bytes, len);
    m->len += len;
}

static void put_text(struct message *m, unsigned field, const char *text)
{
    put_bytes(m, field, text, strlen(text));
}

static void put_message(struct message *m, unsigned field, const struct message *inner)
{
    put_bytes(m, field, inner->bytes, inner->len);
}

static void put_number(struct message *m, unsigned field, uint8_t number)
{
    m->bytes[m->len++] = (uint8_t)(field << 3);
    m->bytes[m->len++] = number;
}

static void put_double(struct message *m, unsigned field, double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof(bits));
    m->bytes[m->len++] = (uint8_t)(field << 3 | 1);
    for (int i = 0; i < 8; i++)
        m->bytes[m->len++] = (uint8_t)(bits >> (8 * i));
}

/* Returns a family with one metric that has the label a="b\"" and this value. */
static struct message family(const char *name, uint8_t type, unsigned field,
                             const struct message *value)
{
    struct message label = {.len = 0}, metric = {.len = 0}, out = {.len = 0}, all = {.len = 0};

    put_text(&label, 1, "a");
    put_text(&label, 2, "b\"");
    put_message(&metric, field, value); /* Before the labels: fields have no order. */
    put_message(&metric, 1, &label);
    put_message(&out, 4, &metric);
    put_text(&out, 1, name);
    put_number(&out, 3, type);
    put_text(&out, 2, "Two\nlines.");
    assert_true(out.len < 128);
    all.bytes[all.len++] = (uint8_t)out.len;
    memcpy(all.bytes + all.len, out.bytes, out.len);
    all.len += out.len;
    return all;
}

static void check(const struct message *m, const char *expected)
{
    struct tide_buf out = {0};
    const char *why = NULL;

    assert_int_equal(tide_metric_families_print((struct tide_slice){m->bytes, m->len}, 10000, NULL,
                                                &out, NULL, &why),
                     TIDE_OK);
    tide_buf_byte(&out, 0);
    assert_string_equal((const char *)out.ptr, expected);
    tide_buf_deinit(&out);
}

/* ---- Tests ---- */

static void test_metric_family__numbers(void **state)
{
    struct message value = {.len = 0}, m;

    (void)state;
    put_double(&value, 1, 2.5);
    m = family("x", 1, 2, &value);
    check(&m, "# HELP \"x\" Two\\nlines.\n# TYPE \"x\" gauge\n{\"x\",\"a\"=\"b\\\"\"} 2.5\n");
    m = family("x.y", 0, 3, &value);
    check(&m, "# HELP \"x.y\" Two\\nlines.\n# TYPE \"x.y\" counter\n"
              "{\"x.y\",\"a\"=\"b\\\"\"} 2.5\n");
}

static void test_metric_family__summaries_and_histograms(void **state)
{
    struct message part = {.len = 0}, value = {.len = 0}, m;

    (void)state;
    put_double(&part, 1, 0.5);
    put_double(&part, 2, 7);
    put_number(&value, 1, 3);
    put_double(&value, 2, 21);
    put_message(&value, 3, &part);
    m = family("s", 2, 4, &value);
    check(&m, "# HELP \"s\" Two\\nlines.\n# TYPE \"s\" summary\n"
              "{\"s\",\"a\"=\"b\\\"\",quantile=\"0.5\"} 7\n"
              "{\"s_sum\",\"a\"=\"b\\\"\"} 21\n{\"s_count\",\"a\"=\"b\\\"\"} 3\n");

    part.len = 0;
    put_number(&part, 1, 2);
    put_double(&part, 2, 0.1);
    value.len = 0;
    put_number(&value, 1, 3);
    put_double(&value, 2, 21);
    put_message(&value, 3, &part);
    m = family("h", 4, 7, &value);
    check(&m, "# HELP \"h\" Two\\nlines.\n# TYPE \"h\" histogram\n"
              "{\"h_bucket\",\"a\"=\"b\\\"\",le=\"0.1\"} 2\n"
              "{\"h_bucket\",\"a\"=\"b\\\"\",le=\"+Inf\"} 3\n"
              "{\"h_sum\",\"a\"=\"b\\\"\"} 21\n{\"h_count\",\"a\"=\"b\\\"\"} 3\n");
}

static void test_metric_family__errors(void **state)
{
    struct message value = {.len = 0}, m;
    struct tide_buf out = {0};
    const char *why = NULL;

    (void)state;
    put_double(&value, 1, 2.5);
    m = family("x", 1, 2, &value);
    for (size_t len = 1; len < m.len; len++)
        assert_int_equal(tide_metric_families_print((struct tide_slice){m.bytes, len}, 10000, NULL,
                                                    &out, NULL, &why),
                         TIDE_ERR_CORRUPT);
    assert_string_equal(why, "a length exceeds the remaining bytes");
    tide_buf_reset(&out);
    assert_int_equal(
        tide_metric_families_print((struct tide_slice){m.bytes, m.len}, 40, NULL, &out, NULL, &why),
        TIDE_ERR_TOO_LARGE);
    tide_buf_deinit(&out);
}

/* Each takes one byte, and gets a line with its type. */
static void test_metric_family__many_without_metrics_are_too_large(void **state)
{
    static const uint8_t empty[10000];
    struct tide_buf out = {0};
    const char *why = NULL;

    (void)state;
    assert_int_equal(tide_metric_families_print((struct tide_slice){empty, sizeof(empty)}, 10000,
                                                NULL, &out, NULL, &why),
                     TIDE_ERR_TOO_LARGE);
    assert_true(out.len < 11000);
    tide_buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_metric_family__numbers),
        cmocka_unit_test(test_metric_family__summaries_and_histograms),
        cmocka_unit_test(test_metric_family__errors),
        cmocka_unit_test(test_metric_family__many_without_metrics_are_too_large),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
