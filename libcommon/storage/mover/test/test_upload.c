#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/mover/upload.h"

static struct tide_block_name new_name(enum tide_signal_id signal)
{
    const struct tide_block_entry entry = {
        .tenant = TIDE_SLICE("a.b@c"), .signal = signal, .min_ms = -5, .max_ms = 5};
    struct tide_block_name name;

    assert_int_equal(tide_block_name_new(&entry, &name, NULL), TIDE_OK);
    return name;
}

static void test_upload__its_names_differ_and_carry_its_id(void **state)
{
    struct tide_block_name first = new_name(TIDE_SIGNAL_LOGS), second = first, link;
    struct tide_upload upload;

    (void)state;
    assert_int_equal(tide_upload_init(&upload, NULL), TIDE_OK);
    assert_int_not_equal(upload.id, 0);
    assert_int_equal(tide_upload_add(&upload, &first), TIDE_OK);
    assert_int_equal(tide_upload_add(&upload, &second), TIDE_OK);
    assert_string_not_equal(first.text, second.text);
    assert_int_equal(tide_upload_id_of(first.text), upload.id);
    assert_int_equal(tide_upload_id_of(second.text), upload.id);
    assert_int_equal(tide_block_name_signal(first.text), TIDE_SIGNAL_LOGS);
    assert_true(tide_block_name_link(tide_slice_str(first.text), 3, &link));
    assert_int_equal(tide_upload_id_of(link.text), 0);
    assert_int_equal(tide_upload_id_of("t/0/short.block"), 0);
    tide_upload_deinit(&upload);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_upload__its_names_differ_and_carry_its_id),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
