#include "tide/manifest/manifest.h"

#include "tide/base/format.h"
#include "tide/proto/proto.h"

#include "history.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void test_manifest__any_one_damaged_byte_is_survived(void **state)
{
    History__Manifest manifest = HISTORY__MANIFEST__INIT;
    History__ManifestId id = HISTORY__MANIFEST_ID__INIT;
    struct tide_arena *arena = tide_arena_new(0);
    const History__Manifest *read;
    struct tide_buf bytes = {0};

    (void)state;
    id.number = 7;
    manifest.id = &id;
    manifest.format_level = TIDE_FORMAT_LAST;
    tide_manifest_encode(&manifest, &bytes);
    for (size_t i = 0; i < bytes.len / 2; i++) {
        bytes.ptr[i] ^= 1;
        assert_int_equal(tide_manifest_decode(tide_buf_view(&bytes), arena, &read, NULL), TIDE_OK);
        assert_int_equal(read->id->number, 7);
        bytes.ptr[i + bytes.len / 2] ^= 1;
        assert_int_equal(tide_manifest_decode(tide_buf_view(&bytes), arena, &read, NULL),
                         TIDE_ERR_CORRUPT);
        bytes.ptr[i] ^= 1;
        assert_int_equal(tide_manifest_decode(tide_buf_view(&bytes), arena, &read, NULL), TIDE_OK);
        bytes.ptr[i + bytes.len / 2] ^= 1;
    }
    bytes.len = 0;
    manifest.format_level = tide_format_supported() + 1;
    tide_manifest_encode(&manifest, &bytes);
    assert_int_equal(tide_manifest_decode(tide_buf_view(&bytes), arena, &read, NULL),
                     TIDE_ERR_NEWER);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

static void test_manifest__a_chain_has_no_gaps_and_ignores_other_chains(void **state)
{
    struct tide_manifest_object list[] = {{0, {1, 5}, true, 0},  {0, {2, 5}, false, 0},
                                          {0, {2, 6}, true, 0},  {0, {3, 5}, false, 0},
                                          {0, {4, 6}, false, 0}, {1, {5, 6}, false, 0}};
    const struct tide_manifest_list manifests = {.list = list, .count = 6};

    (void)state;
    assert_ptr_equal(tide_manifests_find_snapshot(&manifests, &list[3]), &list[0]);
    assert_ptr_equal(tide_manifests_find_snapshot(&manifests, &list[2]), &list[2]);
    assert_null(tide_manifests_find_snapshot(&manifests, &list[4]));
    assert_null(tide_manifests_find_snapshot(&manifests, &list[5]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_manifest__any_one_damaged_byte_is_survived),
        cmocka_unit_test(test_manifest__a_chain_has_no_gaps_and_ignores_other_chains)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
