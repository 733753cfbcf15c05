#include "tide/block/name.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static struct tide_block_info info_of(const char *tenant)
{
    struct tide_block_info info = {.shard = 7,
                                   .level = 2,
                                   .min_ms = -5,
                                   .max_ms = 1700000000000,
                                   .bytes = 11,
                                   .series = 12,
                                   .samples = 13};

    snprintf(info.tenant, sizeof(info.tenant), "%s", tenant);
    return info;
}

/* The name without its random digits. */
static void assert_name(const char *tenant, const char *expected)
{
    const struct tide_block_info info = info_of(tenant);
    struct tide_block_name name;
    struct tide_diag diag = {""};
    size_t head = strlen(expected);

    assert_int_equal(tide_block_name_of(&info, &name, &diag), TIDE_OK);
    assert_memory_equal(name.text, expected, head);
    assert_int_equal(strspn(name.text + head, "0123456789abcdef"), 16);
    assert_string_equal(name.text + head + 16, ".block");
}

static void test_name__says_what_is_in_the_block(void **state)
{
    (void)state;
    assert_name("team-a", "team-a/7/-5-1700000000000-2-");
    assert_name("a.b!*'()_", "a.b!*'()_/7/-5-1700000000000-2-");
}

static void test_name__never_leaves_its_folder(void **state)
{
    (void)state;
    assert_name("..", "%2E./7/-5-1700000000000-2-");
    assert_name("a/../b", "a%2F..%2Fb/7/-5-1700000000000-2-");
    assert_name("\xc3\xa9%", "%C3%A9%25/7/-5-1700000000000-2-");
}

static void test_name__fits_every_tenant_that_is_accepted(void **state)
{
    struct tide_block_info info = info_of("");
    struct tide_block_name name;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(tide_block_name_of(&info, &name, &diag), TIDE_ERR_INVALID);
    memset(info.tenant, '(', TIDE_BLOCK_TENANT_BYTES_MAX);
    info.min_ms = info.max_ms = INT64_MIN;
    info.shard = info.level = UINT32_MAX;
    assert_int_equal(tide_block_name_of(&info, &name, &diag), TIDE_OK);
    assert_string_equal(name.text + strlen(name.text) - 6, ".block");
    memset(info.tenant, '/', TIDE_BLOCK_TENANT_BYTES_MAX);
    assert_int_equal(tide_block_name_of(&info, &name, &diag), TIDE_ERR_INVALID);
}

static void test_name__is_given_once(void **state)
{
    const struct tide_block_info info = info_of("t");
    struct tide_block_name a, b;

    (void)state;
    assert_int_equal(tide_block_name_of(&info, &a, NULL), TIDE_OK);
    assert_int_equal(tide_block_name_of(&info, &b, NULL), TIDE_OK);
    assert_string_not_equal(a.text, b.text);
}

static void test_shard__only_of_blocks(void **state)
{
    static const char *const others[] = {"",
                                         "a",
                                         "a/7",
                                         "a/7/.bloc",
                                         "a/x/1-2-0-00.block",
                                         "a/-7/1-2-0-00.block",
                                         "photos/7/summer.jpg",
                                         "blocks/7/0/1-2-0-00.block"};
    const struct tide_block_info info = info_of("7/8");
    struct tide_block_name name;
    uint32_t shard = 0;

    (void)state;
    assert_int_equal(tide_block_name_of(&info, &name, NULL), TIDE_OK);
    assert_true(tide_block_name_shard(name.text, &shard));
    assert_int_equal(shard, 7);
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
        assert_false(tide_block_name_shard(others[i], &shard));
}

static void test_entry__is_what_the_block_says(void **state)
{
    const struct tide_block_info info = info_of("t");
    struct tide_block_name name;
    struct tide_block_entry entry;

    (void)state;
    assert_int_equal(tide_block_name_of(&info, &name, NULL), TIDE_OK);
    entry = tide_block_entry_of(&info, &name);
    assert_true(tide_slice_eq(entry.tenant, TIDE_SLICE("t")));
    assert_true(tide_slice_eq(entry.name, tide_slice_str(name.text)));
    assert_int_equal(entry.shard, 7);
    assert_int_equal(entry.level, 2);
    assert_int_equal(entry.index, 0);
    assert_int_equal(entry.min_ms, -5);
    assert_int_equal(entry.max_ms, 1700000000000);
    assert_int_equal(entry.bytes, 11);
    assert_int_equal(entry.series, 12);
    assert_int_equal(entry.samples, 13);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_name__says_what_is_in_the_block),
        cmocka_unit_test(test_name__never_leaves_its_folder),
        cmocka_unit_test(test_name__fits_every_tenant_that_is_accepted),
        cmocka_unit_test(test_name__is_given_once),
        cmocka_unit_test(test_shard__only_of_blocks),
        cmocka_unit_test(test_entry__is_what_the_block_says),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
