/* Checkpoints: what is written comes back, and nothing else is accepted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_series.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <stdio.h>

#define REF_MAX 1000u

static enum tide_err restore(struct tide_slice bytes, struct tide_index **out,
                             struct tide_diag *diag)
{
    struct tide_reader reader = tide_reader(bytes);

    return tide_index_restore(&reader, REF_MAX, out, diag);
}

/* Two series of three, with a removed one between them. */
static struct tide_index *small_index(struct tide_arena *arena)
{
    struct tide_index *index;
    uint32_t ref;

    assert_int_equal(tide_index_new(&index), TIDE_OK);
    support_add(index, arena, "__name__=up,job=node");
    ref = support_add(index, arena, "__name__=gone,job=node,only=here");
    support_add(index, arena, "__name__=up,instance=host:9100,job=node");
    tide_index_remove(index, &ref, 1);
    return index;
}

static void test_checkpoint__brings_series_back_under_their_references(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena), *restored;
    struct tide_buf buf = {0};
    struct tide_labels labels;

    (void)state;
    support_write(index, &buf);
    assert_int_equal(restore(tide_buf_view(&buf), &restored, NULL), TIDE_OK);
    assert_int_equal(tide_index_ref_count(restored), 3);
    assert_int_equal(tide_index_series_count(restored), 2);
    assert_int_equal(tide_index_labels(restored, 2, arena, &labels), TIDE_OK);
    assert_true(
        tide_labels_eq(labels, support_labels(arena, "__name__=up,instance=host:9100,job=node")));
    assert_int_equal(tide_index_labels(restored, 1, arena, &labels), TIDE_ERR_NOT_FOUND);
    /* Nothing of the removed series is left, and its reference stays used. */
    assert_int_equal(tide_index_name_id(restored, TIDE_SLICE("only")), TIDE_INDEX_NONE);
    assert_int_equal(support_add(restored, arena, "__name__=gone,job=node,only=here"), 3);
    assert_int_equal(tide_index_compare(restored, 0, 2), tide_index_compare(index, 0, 2));
    tide_index_unref(index);
    tide_index_unref(restored);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

static void test_checkpoint__has_the_layout_of_the_page(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena);
    struct tide_buf buf = {0}, golden = {0};
    FILE *file = fopen("test/golden/index.hex", "r");
    unsigned byte;

    (void)state;
    assert_non_null(file);
    while (fscanf(file, "%2x", &byte) == 1)
        tide_buf_byte(&golden, (uint8_t)byte);
    fclose(file);
    support_write(index, &buf);
    if (!tide_slice_eq(tide_buf_view(&buf), tide_buf_view(&golden)))
        for (size_t i = 0; i < buf.len; i++)
            printf("%02x%s", buf.ptr[i], i % 32 == 31 ? "\n" : " ");
    assert_true(tide_slice_eq(tide_buf_view(&buf), tide_buf_view(&golden)));
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_buf_deinit(&golden);
    tide_arena_free(arena);
}

static void test_checkpoint__refuses_every_cut_and_every_changed_byte(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena), *restored;
    struct tide_buf buf = {0};
    struct tide_slice cut;

    (void)state;
    support_write(index, &buf);
    for (cut = tide_buf_view(&buf), cut.len--; cut.len > 0; cut.len--) {
        struct tide_diag diag = {""};

        assert_int_equal(restore(cut, &restored, &diag), TIDE_ERR_CORRUPT);
        assert_true(diag.text[0] != '\0');
    }
    for (size_t i = 0; i < buf.len; i++) {
        for (unsigned bit = 0; bit < 8; bit++) {
            buf.ptr[i] ^= (uint8_t)(1u << bit);
            assert_int_equal(restore(tide_buf_view(&buf), &restored, NULL), TIDE_ERR_CORRUPT);
            buf.ptr[i] ^= (uint8_t)(1u << bit);
        }
    }
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

static void test_checkpoint__refuses_more_references_than_the_caller_is_ready_for(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena), *restored;
    struct tide_buf buf = {0};
    struct tide_reader reader;

    (void)state;
    support_write(index, &buf);
    reader = tide_reader(tide_buf_view(&buf));
    assert_int_equal(tide_index_restore(&reader, 2, &restored, NULL), TIDE_ERR_CORRUPT);
    assert_int_equal(reader.rest.len, buf.len);
    assert_int_equal(tide_index_restore(&reader, 3, &restored, NULL), TIDE_OK);
    tide_index_unref(restored);
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

static void test_checkpoint__shows_the_moment_it_was_frozen(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena), *restored;
    struct tide_index_snapshot *snapshot;
    struct tide_buf before = {0}, after = {0};
    uint32_t refs[] = {0, 2};
    enum tide_err err;

    (void)state;
    support_write(index, &before);
    assert_int_equal(tide_index_snapshot_new(index, &snapshot), TIDE_OK);
    for (uint32_t i = 0; i < 500; i++)
        support_add(index, arena, tide_arena_printf(arena, "__name__=new%u,zone=%u", i, i));
    tide_index_remove(index, refs, 2);
    while ((err = tide_index_snapshot_next(snapshot, &after)) == TIDE_OK) {
    }
    assert_int_equal(err, TIDE_END);
    assert_true(tide_slice_eq(tide_buf_view(&before), tide_buf_view(&after)));
    tide_index_snapshot_free(snapshot);
    /* And all may be gone. */
    tide_buf_deinit(&before);
    for (uint32_t i = 3; i < 503; i++)
        tide_index_remove(index, &i, 1);
    support_write(index, &before);
    assert_int_equal(restore(tide_buf_view(&before), &restored, NULL), TIDE_OK);
    assert_int_equal(tide_index_ref_count(restored), 503);
    assert_int_equal(tide_index_series_count(restored), 0);
    tide_index_unref(restored);
    tide_index_unref(index);
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
    tide_arena_free(arena);
}

static bool count_value(void *count, struct tide_slice text)
{
    (void)text;
    ++*(size_t *)count;
    return true;
}

/* Few references have a series, so selections and listings must do without a bit for each. */
static void test_compact__of_scattered_series_is_small_and_complete(void **state)
{
    const uint32_t kept = 2200, step = 40;
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_matcher low = support_matcher(arena, "b", TIDE_MATCH_EQ, "0");
    const struct tide_matcher any = support_matcher(arena, "a", TIDE_MATCH_RE, "x.*");
    size_t values = 0;
    struct tide_index *index, *compact;
    struct tide_index_stats stats;
    struct tide_index_refs refs;

    (void)state;
    assert_int_equal(tide_index_new(&index), TIDE_OK);
    for (uint32_t ref = 0; ref < kept * step; ref++) {
        const uint32_t i = ref / step;

        support_add(index, arena,
                    ref % step == 0 ? tide_arena_printf(arena, "a=x%u,b=%u", i % 1100, i / 1100)
                                    : "c=1");
        if (ref % step != 0)
            tide_index_remove(index, &ref, 1);
    }
    assert_int_equal(tide_index_compact(index, &compact), TIDE_OK);
    tide_index_stats(compact, &stats);
    assert_in_range(stats.bytes_labels, 1, kept * 24);
    assert_int_equal(tide_index_select(compact, &any, 1, NULL, NULL, &refs), TIDE_OK);
    assert_int_equal(refs.count, kept);
    for (uint32_t i = 0; i < kept; i++)
        assert_int_equal(refs.refs[i], i * step);
    tide_index_refs_deinit(&refs);
    assert_int_equal(
        tide_index_list(compact, TIDE_SLICE("b"), &low, 1, NULL, NULL, NULL, count_value, &values),
        TIDE_OK);
    assert_int_equal(values, 1);
    assert_int_equal(tide_index_label(compact, 1, TIDE_SLICE("c")).len, 0);
    assert_int_equal(support_add(compact, arena, "c=1"), kept * step);
    assert_int_equal(tide_index_label(compact, kept * step, TIDE_SLICE("c")).len, 1);
    tide_index_unref(compact);
    tide_index_unref(index);
    tide_arena_free(arena);
}

static void test_index__rejects_new_series_after_the_last_reference(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_labels labels = support_labels(arena, "a=2");
    struct tide_index *index, *compact;
    struct tide_buf buf = {0};
    struct tide_reader reader;
    uint32_t ref = 0;
    bool created = false;

    (void)state;
    tide_buf_str(&buf, "TIDX\1");
    tide_buf_u64(&buf, 0);     /* The seed. */
    tide_buf_uvarint(&buf, 0); /* Names. */
    tide_buf_uvarint(&buf, 0); /* Shapes. */
    tide_buf_uvarint(&buf, TIDE_INDEX_REF_MAX - 1);
    tide_buf_uvarint(&buf, 0); /* Series. */
    tide_buf_u32(&buf, tide_crc32c(0, tide_buf_view(&buf)));
    reader = tide_reader(tide_buf_view(&buf));
    assert_int_equal(tide_index_restore(&reader, TIDE_INDEX_REF_MAX, &index, NULL), TIDE_OK);
    assert_int_equal(support_add(index, arena, "a=1"), TIDE_INDEX_REF_MAX - 1);
    assert_int_equal(tide_index_compact(index, &compact), TIDE_OK);
    assert_int_equal(tide_index_add(compact, support_identity(labels), labels, &ref, &created),
                     TIDE_ERR_LIMIT);
    assert_string_equal(support_select(compact, arena, NULL, 0), "2147483646");
    tide_index_unref(compact);
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

static void test_checkpoint__a_copy_catches_up_with_its_original(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_matcher any = support_matcher(arena, "a", TIDE_MATCH_NE, "");
    struct tide_index_snapshot *snapshot;
    struct tide_index *index, *copy;
    unsigned calls = 1;
    enum tide_err err;

    (void)state;
    assert_int_equal(tide_index_new(&index), TIDE_OK);
    support_add(index, arena, "a=0");
    support_add(index, arena, "a=1");
    support_add(index, arena, "a=2");
    tide_index_remove(index, &(uint32_t){0}, 1);
    assert_int_equal(tide_index_snapshot_new(index, &snapshot), TIDE_OK);
    /* The same labels come back twice, and only their last reference stays. */
    tide_index_remove(index, &(uint32_t){1}, 1);
    assert_int_equal(support_add(index, arena, "a=1"), 3);
    tide_index_remove(index, &(uint32_t){3}, 1);
    assert_int_equal(support_add(index, arena, "a=1"), 4);
    support_add(index, arena, "a=5,b=1");
    assert_int_equal(tide_index_reserve(index, &(uint32_t){0}), TIDE_OK);
    assert_int_equal(tide_index_snapshot_copy(snapshot, &copy), TIDE_OK);
    tide_index_snapshot_free(snapshot);
    assert_string_equal(support_select(copy, arena, &any, 1), "1 2");

    for (; (err = tide_index_catch_up(copy, index, 1)) == TIDE_OK; calls++)
        if (calls == 3)
            tide_index_remove(index, &(uint32_t){2}, 1);
    assert_int_equal(err, TIDE_END);
    assert_int_equal(calls, 7);
    assert_string_equal(support_select(copy, arena, &any, 1), "4 5");
    assert_int_equal(tide_index_label(copy, 5, TIDE_SLICE("b")).len, 1);
    assert_int_equal(support_add(copy, arena, "a=2"), 7);
    tide_index_unref(copy);
    tide_index_unref(index);
    tide_arena_free(arena);
}

static void test_checkpoint__comes_in_parts(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index, *restored;
    struct tide_index_snapshot *snapshot;
    struct tide_buf buf = {0};
    struct tide_reader reader;
    size_t parts = 0, last = 0;
    enum tide_err err = TIDE_OK;

    (void)state;
    assert_int_equal(tide_index_new(&index), TIDE_OK);
    for (uint32_t i = 0; i < 30000; i++)
        support_add(index, arena,
                    tide_arena_printf(arena, "__name__=metric_%u,pod=p%u", i % 90, i));
    assert_int_equal(tide_index_snapshot_new(index, &snapshot), TIDE_OK);
    while (err == TIDE_OK) {
        err = tide_index_snapshot_next(snapshot, &buf);
        parts++;
        assert_in_range(buf.len - last, 1, (256 << 10) + 100);
        last = buf.len;
    }
    assert_int_equal(err, TIDE_END);
    assert_true(parts > 1);
    reader = tide_reader(tide_buf_view(&buf));
    assert_int_equal(tide_index_restore(&reader, 30000, &restored, NULL), TIDE_OK);
    assert_int_equal(tide_index_series_count(restored), 30000);
    tide_index_snapshot_free(snapshot);
    tide_index_unref(restored);
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

static void test_checkpoint__is_the_same_wherever_its_parts_end(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena);
    struct tide_buf whole = {0};

    (void)state;
    support_write(index, &whole);
    for (size_t part_bytes = 1; part_bytes <= whole.len; part_bytes++) {
        struct tide_buf parts = {0};

        tide_knobs.checkpoint_index_part_bytes = part_bytes;
        support_write(index, &parts);
        tide_knobs = tide_knobs_default;
        assert_int_equal(parts.len, whole.len);
        assert_memory_equal(parts.ptr, whole.ptr, whole.len);
        tide_buf_deinit(&parts);
    }
    tide_index_unref(index);
    tide_buf_deinit(&whole);
    tide_arena_free(arena);
}

static void test_checkpoint__survives_each_failed_allocation(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_index *index = small_index(arena), *restored;
    struct tide_buf buf = {0};
    long live;

    (void)state;
    support_write(index, &buf);
    live = tide_test_mem_live();
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = restore(tide_buf_view(&buf), &restored, NULL);
        if (!tide_test_mem_fired()) {
            tide_index_unref(restored);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), live);
    }
    for (int nth = 1;; nth++) {
        struct tide_index_snapshot *snapshot = NULL;
        struct tide_buf again = {0};
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_index_snapshot_new(index, &snapshot);
        while (err == TIDE_OK)
            err = tide_index_snapshot_next(snapshot, &again);
        tide_index_snapshot_free(snapshot);
        tide_buf_deinit(&again);
        assert_int_equal(tide_test_mem_live(), live);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
    }
    tide_index_unref(index);
    tide_buf_deinit(&buf);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_checkpoint__brings_series_back_under_their_references),
        cmocka_unit_test(test_checkpoint__has_the_layout_of_the_page),
        cmocka_unit_test(test_checkpoint__refuses_every_cut_and_every_changed_byte),
        cmocka_unit_test(test_checkpoint__refuses_more_references_than_the_caller_is_ready_for),
        cmocka_unit_test(test_checkpoint__shows_the_moment_it_was_frozen),
        cmocka_unit_test(test_compact__of_scattered_series_is_small_and_complete),
        cmocka_unit_test(test_index__rejects_new_series_after_the_last_reference),
        cmocka_unit_test(test_checkpoint__a_copy_catches_up_with_its_original),
        cmocka_unit_test(test_checkpoint__comes_in_parts),
        cmocka_unit_test(test_checkpoint__is_the_same_wherever_its_parts_end),
        cmocka_unit_test(test_checkpoint__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
