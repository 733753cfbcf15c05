#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"
#include "tide/base/top_k.h"

#include <stdio.h>
#include <string.h>

#define ENTRIES 8

static struct tide_slice text(const char *s)
{
    return (struct tide_slice){(const uint8_t *)s, strlen(s)};
}

static uint64_t *add(struct tide_top_k *top, const char *owner, const char *key, double weight)
{
    uint64_t *count = tide_top_k_add(top, text(owner), text(key), weight);

    assert_non_null(count);
    ++*count;
    return count;
}

/* Returns the value of a key, or 0 if it is not in the list. */
static uint64_t count_of(const struct tide_top_k *top, const char *owner, const char *key)
{
    struct tide_slice o, k;
    const uint64_t *count;

    for (size_t n = 0; (count = tide_top_k_at(top, n, &o, &k)) != NULL; n++)
        if (tide_slice_eq(o, text(owner)) && tide_slice_eq(k, text(key)))
            return *count;
    return 0;
}

static void test_top_k__keeps_a_frequent_key_among_many_rare_ones(void **state)
{
    struct tide_top_k *top = tide_top_k_new(ENTRIES, sizeof(uint64_t));
    char name[32];

    (void)state;
    assert_non_null(top);
    for (int i = 0; i < 1000; i++) {
        snprintf(name, sizeof(name), "rare %d", i);
        add(top, "a", name, 1);
        add(top, "a", "frequent", 1);
    }
    assert_in_range(count_of(top, "a", "frequent"), 900, 1000);
    tide_top_k_free(top);
}

static void test_top_k__keeps_the_keys_of_other_owners(void **state)
{
    struct tide_top_k *top = tide_top_k_new(ENTRIES, sizeof(uint64_t));
    char name[32];

    (void)state;
    assert_non_null(top);
    add(top, "small", "key", 0.001);
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "%d", i);
        add(top, "large", name, 1000);
    }
    assert_int_equal(count_of(top, "small", "key"), 1);
    /* The same key of another owner is another key. */
    assert_int_equal(count_of(top, "large", "key"), 0);
    tide_top_k_free(top);
}

static void test_top_k__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_top_k *top;
        bool fired;

        tide_test_mem_fail_nth(nth);
        top = tide_top_k_new(ENTRIES, sizeof(uint64_t));
        if (top != NULL)
            (void)tide_top_k_add(top, text("a"), text("b"), 1);
        fired = tide_test_mem_fired();
        tide_top_k_free(top);
        assert_int_equal(tide_test_mem_live(), 0);
        if (!fired)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_top_k__keeps_a_frequent_key_among_many_rare_ones),
        cmocka_unit_test(test_top_k__keeps_the_keys_of_other_owners),
        cmocka_unit_test(test_top_k__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
