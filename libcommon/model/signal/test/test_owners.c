#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/signal/owners.h"

static uint32_t admit(struct tide_owners *owners, const char *value)
{
    struct tide_owner *owner = NULL;

    assert_int_equal(tide_owners_admit(owners, tide_slice_str(value), &owner), TIDE_OK);
    assert_ptr_equal(tide_owners_find(owners, tide_slice_str(value)), owner);
    return owner->slot;
}

static void test_owners__are_bounded_except_for_overrides(void **state)
{
    const struct tide_owner_override override = {.owner = TIDE_SLICE("vip")};
    struct tide_cost_attribution rules = {TIDE_SLICE("team"), 2, &override, 1};
    struct tide_owners owners = {.counted = 0};

    (void)state;
    assert_int_equal(tide_owners_init(&owners, &rules), TIDE_OK);
    assert_int_equal(admit(&owners, ""), TIDE_SLOT_MISSING);
    assert_int_equal(admit(&owners, "a"), 2);
    assert_int_equal(admit(&owners, "b"), 3);
    assert_int_equal(admit(&owners, "c"), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, "vip"), 4);
    assert_int_equal(admit(&owners, "a"), 2);

    tide_owners_remove(&owners, owners.slots[2]);
    assert_int_equal(admit(&owners, "c"), 2);
    assert_int_equal(admit(&owners, "a"), TIDE_SLOT_OVERFLOW);

    /* Without its override, vip takes the additional place. */
    rules = (struct tide_cost_attribution){.label = rules.label, .owners_max = 3};
    tide_owners_rules_set(&owners, &rules);
    assert_int_equal(admit(&owners, "a"), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, "vip"), 4);
    tide_owners_deinit(&owners);
}

static void test_owners__odd_values_get_no_entry(void **state)
{
    const struct tide_cost_attribution rules = {.label = TIDE_SLICE("team"), .owners_max = 10};
    struct tide_owners owners = {.counted = 0};
    char value[TIDE_OWNER_BYTES_MAX + 2] = {0};

    (void)state;
    assert_int_equal(tide_owners_init(&owners, &rules), TIDE_OK);
    memset(value, 'x', TIDE_OWNER_BYTES_MAX + 1);
    assert_int_equal(admit(&owners, value), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, "a\nb"), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, "\xff"), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, TIDE_OWNER_OVERFLOW), TIDE_SLOT_OVERFLOW);
    assert_int_equal(admit(&owners, value + 1), 2);
    tide_owners_deinit(&owners);
}

/* Returns whether a search among these names finds the value of the one at `expected`. */
static bool finds(const char *label, const char *first, const char *second, const char *expected)
{
    const struct tide_owners owners = {.rules.label = tide_slice_str(label)};
    struct tide_owner_search search = {.is_final = false};

    tide_owner_search_add(&search, owners.rules.label, tide_slice_str(first), TIDE_SLICE("first"));
    tide_owner_search_add(&search, owners.rules.label, tide_slice_str(second),
                          TIDE_SLICE("second"));
    return tide_slice_eq(search.value, tide_slice_str(expected));
}

static void test_owners__are_found_under_the_names_of_opentelemetry(void **state)
{
    (void)state;
    assert_true(finds("service_name", "host", "service.name", "second"));
    assert_true(finds("namespace", "k8s_namespace_name", "pod", "first"));
    assert_true(finds("namespace", "k8s.namespace.name", "namespace", "second"));
    assert_true(finds("namespace", "namespace", "k8s.namespace.name", "first"));
    assert_true(finds("team", "k8s.namespace.name", "teams", ""));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_owners__are_bounded_except_for_overrides),
        cmocka_unit_test(test_owners__odd_values_get_no_entry),
        cmocka_unit_test(test_owners__are_found_under_the_names_of_opentelemetry)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
