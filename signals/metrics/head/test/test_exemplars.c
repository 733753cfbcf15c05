/* The exemplar ring: what is kept, rejected, found and restored; against a plain list too. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/head/exemplars.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <stdio.h>
#include <stdlib.h>

struct fixture {
    struct tide_exemplars *store;
    struct tide_arena *arena;
};

static int setup(void **state)
{
    struct fixture *f = tide_mem_new(sizeof(*f));

    f->arena = tide_arena_new(0);
    *state = f;
    return tide_exemplars_new(100, &f->store) == TIDE_OK ? 0 : -1;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    tide_exemplars_free(f->store);
    tide_arena_free(f->arena);
    tide_mem_free(f);
    return 0;
}

static struct tide_exemplar exemplar(struct tide_label *pair, const char *trace, int64_t ts_ms,
                                     uint64_t bits)
{
    *pair = (struct tide_label){TIDE_SLICE("trace_id"), tide_slice_str(trace)};
    return (struct tide_exemplar){{pair, trace[0] != '\0'}, ts_ms, bits};
}

/* Adds an exemplar of the series {job="j",n="N"}. */
static enum tide_err add_in(enum tide_exemplar_order order, struct tide_exemplars *store,
                            uint32_t n, const char *trace, int64_t ts_ms, uint64_t bits)
{
    struct tide_label pair,
        series[] = {{TIDE_SLICE("job"), TIDE_SLICE("j")}, {TIDE_SLICE("n"), {NULL, 0}}};
    struct tide_exemplar e = exemplar(&pair, trace, ts_ms, bits);
    char number[16];

    snprintf(number, sizeof(number), "%u", n);
    series[1].value = tide_slice_str(number);
    return tide_exemplars_add(store, (struct tide_labels){series, 2}, &e, order);
}

static enum tide_err add(struct tide_exemplars *store, uint32_t n, const char *trace, int64_t ts_ms,
                         uint64_t bits)
{
    return add_in(TIDE_EXEMPLARS_STRICTLY_ASCENDING, store, n, trace, ts_ms, bits);
}

static struct tide_slice number_of(const struct tide_series_exemplars *item)
{
    assert_int_equal(item->series.count, 2);
    return tide_labels_get(item->series, TIDE_SLICE("n"));
}

/* Returns the exemplars from mint to maxt in the form "N@ts=bits/trace ". */
static const char *kept(struct fixture *f, int64_t mint_ms, int64_t maxt_ms)
{
    struct tide_series_exemplars *items;
    const char *text = "";
    size_t count;

    assert_int_equal(
        tide_exemplars_collect(f->store, NULL, 0, mint_ms, maxt_ms, NULL, f->arena, &items, &count),
        TIDE_OK);
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < items[i].count; k++) {
            const struct tide_exemplar *e = &items[i].exemplars[k];
            struct tide_slice trace = tide_labels_get(e->labels, TIDE_SLICE("trace_id"));

            text = tide_arena_printf(f->arena, "%s%.*s@%lld=%llu/%.*s ", text,
                                     TIDE_SLICE_ARGS(number_of(&items[i])), (long long)e->ts_ms,
                                     (unsigned long long)e->bits, TIDE_SLICE_ARGS(trace));
        }
    }
    return text;
}

static void test_exemplars__are_found_by_series_and_time(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(add(f->store, 9, "a", 10, 1), TIDE_OK);
    assert_int_equal(add(f->store, 2, "b", 30, 2), TIDE_OK);
    assert_int_equal(add(f->store, 9, "c", 20, 3), TIDE_OK);
    assert_int_equal(add(f->store, 2, "", 40, 4), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX), "2@30=2/b 2@40=4/ 9@10=1/a 9@20=3/c ");
    assert_string_equal(kept(f, 20, 30), "2@30=2/b 9@20=3/c ");
    assert_string_equal(kept(f, 11, 19), "");
}

static void test_exemplars__refuse_what_is_not_newer(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(add(f->store, 1, "a", 10, 1), TIDE_OK);
    assert_int_equal(add(f->store, 1, "a", 10, 1), TIDE_OK);
    assert_int_equal(add(f->store, 1, "b", 10, 1), TIDE_ERR_DUPLICATE_TIMESTAMP);
    assert_int_equal(add(f->store, 1, "a", 10, 2), TIDE_ERR_DUPLICATE_TIMESTAMP);
    assert_int_equal(add(f->store, 1, "a", 9, 1), TIDE_ERR_TOO_OLD);
    assert_int_equal(add(f->store, 2, "a", 9, 1), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX), "1@10=1/a 2@9=1/a ");
}

static void test_exemplars__are_sorted_if_any_order_is_allowed(void **state)
{
    static const int64_t times_ms[] = {30, 40, 10, 20, 30, 10};
    struct fixture *f = *state;

    tide_exemplars_free(f->store);
    assert_int_equal(tide_exemplars_new(5, &f->store), TIDE_OK);
    for (size_t i = 0; i < sizeof(times_ms) / sizeof(*times_ms); i++) {
        assert_int_equal(add_in(TIDE_EXEMPLARS_ANY_ORDER, f->store, 1, "a", times_ms[i], 1),
                         TIDE_OK);
        assert_int_equal(add(f->store, 2, "b", 5, 2), TIDE_OK);
    }
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX),
                        "1@10=1/a 1@20=1/a 1@30=1/a 1@40=1/a 2@5=2/b ");
    /* The ring is full, and its first position has the oldest exemplar by now. */
    assert_int_equal(add_in(TIDE_EXEMPLARS_ANY_ORDER, f->store, 1, "c", 15, 3), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX),
                        "1@15=3/c 1@20=1/a 1@30=1/a 1@40=1/a 2@5=2/b ");
}

static void test_exemplars__refuse_long_labels(void **state)
{
    struct fixture *f = *state;
    char trace[TIDE_EXEMPLAR_LABELS_BYTES_MAX + 1];

    memset(trace, 'x', sizeof(trace));
    trace[TIDE_EXEMPLAR_LABELS_BYTES_MAX - sizeof("trace_id") + 2] = '\0';
    assert_int_equal(add(f->store, 1, trace, 1, 1), TIDE_ERR_TOO_LARGE);
    trace[TIDE_EXEMPLAR_LABELS_BYTES_MAX - sizeof("trace_id") + 1] = '\0';
    assert_int_equal(add(f->store, 1, trace, 1, 1), TIDE_OK);
}

static void test_exemplars__are_deleted_by_series_and_time(void **state)
{
    struct fixture *f = *state;
    struct tide_matcher odd;

    assert_int_equal(
        tide_matcher_init(&odd, TIDE_MATCH_RE, TIDE_SLICE("n"), TIDE_SLICE("1|3"), f->arena, NULL),
        TIDE_OK);
    /* The ring is full, and has wrapped around. */
    for (uint32_t i = 0; i < 130; i++)
        assert_int_equal(add(f->store, i % 4, "t", i, i), TIDE_OK);
    assert_int_equal(tide_exemplars_delete(f->store, &odd, 1, 0, 126), TIDE_OK);
    assert_int_equal(tide_exemplars_delete(f->store, NULL, 0, INT64_MIN, 120), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX),
                        "0@124=124/t 0@128=128/t 1@129=129/t 2@122=122/t 2@126=126/t 3@127=127/t ");
    /* The store still works: it knows the newest exemplar of each series, and drops the oldest
     * first. */
    assert_int_equal(add(f->store, 0, "t", 127, 1), TIDE_ERR_TOO_OLD);
    for (uint32_t i = 0; i < 96; i++)
        assert_int_equal(add(f->store, 9, "t", 200 + i, 1), TIDE_OK);
    assert_string_equal(kept(f, 0, 199), "0@128=128/t 1@129=129/t 2@126=126/t 3@127=127/t ");
    assert_int_equal(tide_exemplars_delete(f->store, NULL, 0, INT64_MIN, INT64_MAX), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX), "");
    assert_int_equal(add(f->store, 0, "t", 1, 1), TIDE_OK);
    tide_matcher_release(&odd);
}

static void test_exemplars__share_the_texts_of_labels(void **state)
{
    struct fixture *f = *state;
    const uint64_t empty = tide_exemplars_bytes(f->store);
    uint64_t first;

    assert_int_equal(add(f->store, 0, "t", 1, 1), TIDE_OK);
    first = tide_exemplars_bytes(f->store) - empty;
    assert_int_equal(add(f->store, 1, "t", 1, 1), TIDE_OK);
    assert_true(tide_exemplars_bytes(f->store) - empty < first + first / 2);
    assert_int_equal(tide_exemplars_delete(f->store, NULL, 0, 0, 1), TIDE_OK);
    assert_true(tide_exemplars_bytes(f->store) - empty < first);
}

/* ---- Against a list ---- */

#define MODEL_ADDS 5000u

struct item {
    uint32_t ref;
    int64_t ts_ms;
    uint64_t bits;
};

static uint64_t random_next(uint64_t *state)
{
    uint64_t z = *state += UINT64_C(0x9e3779b97f4a7c15);

    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb);
    return z ^ z >> 31;
}

static int item_cmp(const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    if (x->ref != y->ref)
        return x->ref < y->ref ? -1 : 1;
    return (x->ts_ms > y->ts_ms) - (x->ts_ms < y->ts_ms);
}

static void check_model(struct tide_exemplars *store, const struct item *newest, size_t count)
{
    struct item *want = tide_mem_array(count + 1, sizeof(*want));
    struct item *have = tide_mem_array(count + 1, sizeof(*have));
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_exemplars *items;
    size_t series, found = 0;

    assert_int_equal(
        tide_exemplars_collect(store, NULL, 0, INT64_MIN, INT64_MAX, NULL, arena, &items, &series),
        TIDE_OK);
    for (size_t i = 0; i < series; i++) {
        int64_t n;

        assert_true(tide_number_parse_i64(number_of(&items[i]), &n));
        for (size_t k = 0; k < items[i].count; k++, found++) {
            assert_true(found < count);
            have[found] =
                (struct item){(uint32_t)n, items[i].exemplars[k].ts_ms, items[i].exemplars[k].bits};
        }
    }
    assert_int_equal(found, count);
    if (count > 0) {
        memcpy(want, newest, count * sizeof(*want));
        qsort(want, count, sizeof(*want), item_cmp);
        qsort(have, count, sizeof(*have), item_cmp);
    }
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(have[i].ref, want[i].ref);
        assert_int_equal(have[i].ts_ms, want[i].ts_ms);
        assert_int_equal(have[i].bits, want[i].bits);
    }
    tide_arena_free(arena);
    tide_mem_free(want);
    tide_mem_free(have);
}

/* Returns the expected result for an exemplar. The list has all accepted exemplars, and the ring
 * the last of them. */
static enum tide_err model_answer(const struct item *list, size_t first, size_t count,
                                  const struct item *item)
{
    for (size_t i = count; i-- > first;) {
        if (list[i].ref != item->ref)
            continue;
        if (item->ts_ms < list[i].ts_ms)
            return TIDE_ERR_TOO_OLD;
        if (item->ts_ms > list[i].ts_ms)
            return TIDE_OK;
        return item->bits == list[i].bits ? TIDE_END : TIDE_ERR_DUPLICATE_TIMESTAMP;
    }
    return TIDE_OK;
}

static void run_model(uint32_t count_max, uint64_t seed)
{
    struct item *list = tide_mem_array(MODEL_ADDS, sizeof(*list));
    struct tide_exemplars *store;
    size_t count = 0;

    assert_int_equal(tide_exemplars_new(count_max, &store), TIDE_OK);
    for (uint32_t i = 0; i < MODEL_ADDS; i++) {
        struct item item = {.ref = (uint32_t)(random_next(&seed) % 23),
                            .ts_ms = i / 4 + (int64_t)(random_next(&seed) % 3),
                            .bits = random_next(&seed) % 2};
        size_t first = count < count_max ? 0 : count - count_max;
        enum tide_err want = model_answer(list, first, count, &item);

        assert_int_equal(add(store, item.ref, "t", item.ts_ms, item.bits),
                         want == TIDE_END ? TIDE_OK : want);
        if (want == TIDE_OK)
            list[count++] = item;
        if (i % 500 == 499) {
            first = count < count_max ? 0 : count - count_max;
            check_model(store, list + first, count - first);
        }
    }
    tide_exemplars_free(store);
    tide_mem_free(list);
}

static void test_exemplars__agree_with_a_list(void **state)
{
    (void)state;
    run_model(1, 1);
    run_model(7, 2);
    run_model(200, 3);
    run_model(MODEL_ADDS, 4);
}

/* ---- Checkpoints ---- */

static void write_to(struct tide_exemplars *store, struct tide_buf *out)
{
    tide_exemplars_write(store, out);
    assert_int_equal(tide_buf_ok(out), TIDE_OK);
}

static void test_exemplars__come_back_from_a_checkpoint(void **state)
{
    (void)state;
    /* Half full, full, and well past it. */
    for (uint32_t adds = 50; adds <= 250; adds += 50) {
        struct tide_exemplars *first, *second;
        struct tide_buf a = {0}, b = {0};

        assert_int_equal(tide_exemplars_new(100, &first), TIDE_OK);
        assert_int_equal(tide_exemplars_new(100, &second), TIDE_OK);
        for (uint32_t i = 0; i < adds; i++)
            assert_int_equal(add(first, i % 9, i % 2 == 0 ? "x" : "", i, i), TIDE_OK);
        write_to(first, &a);
        assert_int_equal(tide_exemplars_restore(second, tide_buf_view(&a)), TIDE_OK);
        /* Both go on alike: the same one is overwritten next. */
        assert_int_equal(add(first, 77, "new", 1, 1), TIDE_OK);
        assert_int_equal(add(second, 77, "new", 1, 1), TIDE_OK);
        a.len = 0;
        write_to(first, &a);
        write_to(second, &b);
        assert_true(tide_slice_eq(tide_buf_view(&a), tide_buf_view(&b)));
        tide_exemplars_free(first);
        tide_exemplars_free(second);
        tide_buf_deinit(&a);
        tide_buf_deinit(&b);
    }
}

static void test_exemplars__need_no_store_when_there_are_none(void **state)
{
    struct fixture *f = *state;
    struct tide_buf a = {0}, b = {0};
    struct tide_series_exemplars *found;
    size_t count = 1;

    write_to(f->store, &a);
    write_to(NULL, &b);
    assert_true(tide_slice_eq(tide_buf_view(&a), tide_buf_view(&b)));
    assert_int_equal(
        tide_exemplars_collect(NULL, NULL, 0, INT64_MIN, INT64_MAX, NULL, f->arena, &found, &count),
        TIDE_OK);
    assert_int_equal(count, 0);
    assert_int_equal(tide_exemplars_delete(NULL, NULL, 0, INT64_MIN, INT64_MAX), TIDE_OK);
    assert_int_equal(tide_exemplars_count(NULL), 0);
    assert_int_equal(tide_exemplars_bytes(NULL), 0);
    tide_buf_deinit(&a);
    tide_buf_deinit(&b);
}

static void test_exemplars__refuse_a_checkpoint_that_is_cut(void **state)
{
    struct fixture *f = *state;
    struct tide_buf buf = {0};
    struct tide_slice cut;

    assert_int_equal(add(f->store, 1, "abc", 10, 1), TIDE_OK);
    assert_int_equal(add(f->store, 2, "", 11, 2), TIDE_OK);
    write_to(f->store, &buf);
    for (cut = tide_buf_view(&buf), cut.len--; cut.len > 0; cut.len--) {
        struct tide_exemplars *store;

        assert_int_equal(tide_exemplars_new(100, &store), TIDE_OK);
        assert_int_equal(tide_exemplars_restore(store, cut), TIDE_ERR_CORRUPT);
        tide_exemplars_free(store);
    }
    tide_buf_byte(&buf, 0);
    assert_int_equal(tide_exemplars_restore(f->store, tide_buf_view(&buf)), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&buf);
}

static void test_exemplars__survive_each_failed_allocation(void **state)
{
    long live = tide_test_mem_live();

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_exemplars *store = NULL;
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_series_exemplars *items;
        size_t series, count = 0;
        enum tide_err err;
        uint32_t kept_count = 0;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = tide_exemplars_new(100, &store);
        for (; err == TIDE_OK && kept_count < 200; kept_count++) {
            err = add(store, kept_count % 5, "trace", kept_count, 1);
            if (err != TIDE_OK)
                break;
        }
        fired = tide_test_mem_fired();
        assert_int_equal(err, fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        if (store != NULL) {
            /* All exemplars before the failure exist, and the store still works. */
            assert_int_equal(add(store, 9, "after", 1000, 1), TIDE_OK);
            assert_int_equal(tide_exemplars_collect(store, NULL, 0, INT64_MIN, INT64_MAX, NULL,
                                                    arena, &items, &series),
                             TIDE_OK);
            for (size_t i = 0; i < series; i++)
                count += items[i].count;
            assert_int_equal(count, kept_count >= 100 ? 100 : kept_count + 1);
        }
        tide_exemplars_free(store);
        tide_arena_free(arena);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
}

static bool is_not_2(void *context, struct tide_labels series)
{
    (void)context;
    return !tide_slice_eq(tide_labels_get(series, TIDE_SLICE("n")), TIDE_SLICE("2"));
}

static void test_exemplars__a_smaller_copy_has_the_newest_of_its_series(void **state)
{
    struct fixture *f = *state;
    struct tide_exemplars *all = f->store;

    for (int64_t ts_ms = 1; ts_ms <= 3; ts_ms++)
        for (uint32_t n = 1; n <= 3; n++)
            assert_int_equal(add(all, n, "t", ts_ms, 0), TIDE_OK);
    assert_int_equal(tide_exemplars_new(3, &f->store), TIDE_OK);
    assert_int_equal(tide_exemplars_copy(all, is_not_2, NULL, f->store), TIDE_OK);
    assert_string_equal(kept(f, INT64_MIN, INT64_MAX), "1@3=0/t 3@2=0/t 3@3=0/t ");
    tide_exemplars_free(all);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_exemplars__are_found_by_series_and_time),
        TEST(test_exemplars__refuse_what_is_not_newer),
        TEST(test_exemplars__are_sorted_if_any_order_is_allowed),
        TEST(test_exemplars__refuse_long_labels),
        TEST(test_exemplars__are_deleted_by_series_and_time),
        TEST(test_exemplars__a_smaller_copy_has_the_newest_of_its_series),
        TEST(test_exemplars__share_the_texts_of_labels),
        cmocka_unit_test(test_exemplars__agree_with_a_list),
        TEST(test_exemplars__come_back_from_a_checkpoint),
        TEST(test_exemplars__need_no_store_when_there_are_none),
        TEST(test_exemplars__refuse_a_checkpoint_that_is_cut),
        cmocka_unit_test(test_exemplars__survive_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
