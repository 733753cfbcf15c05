#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/signal/consistency.h"

static const struct tide_token_cluster cluster = {.identity_seed = 7, .shard_count = UINT32_MAX};

static enum tide_err read_token(struct tide_slice text, struct tide_arena *arena)
{
    const struct tide_log_position *places;
    size_t count;

    return tide_token_read(&cluster, text, arena, &places, &count);
}

static void test_token__comes_back(void **state)
{
    static const struct tide_log_position places[] = {
        {0, 100}, {3, 0}, {35, 36}, {4095, UINT64_MAX}, {UINT32_MAX - 1, 1}};
    const size_t count = sizeof(places) / sizeof(places[0]);
    struct tide_read_consistency read_consistency = {.consistency = TIDE_CONSISTENCY_ANY};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};

    (void)state;
    tide_token_write(&cluster, places, count, &text);
    tide_buf_byte(&text, 0);
    assert_string_equal(strchr((const char *)text.ptr, '.'),
                        ".0:2s,3:0,z:10,35r:3w5e11264sgsf,1z141z2:1");
    text.len--;
    assert_int_equal(tide_token_read(&cluster, tide_buf_view(&text), arena, &read_consistency.after,
                                     &read_consistency.after_count),
                     TIDE_OK);
    assert_int_equal(read_consistency.after_count, count);
    for (size_t i = 0; i < count; i++)
        assert_true(tide_read_consistency_index(&read_consistency, places[i].shard) ==
                    places[i].index);
    assert_true(tide_read_consistency_index(&read_consistency, 1) == 0);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

/* Appends the text of a token with other positions. */
static void token_of(const char *places, struct tide_buf *out)
{
    tide_token_write(&cluster, NULL, 0, out);
    tide_buf_str(out, places);
}

static void test_token__what_is_none_is_refused(void **state)
{
    static const char *const texts[] = {"",
                                        "0",
                                        ":",
                                        "0:",
                                        ":1",
                                        "0:1,",
                                        "0:1,,1:1",
                                        "1:1,0:1",
                                        "1:1,1:1",
                                        "0:1 ",
                                        "A:1",
                                        "-1:1",
                                        "0:1:2",
                                        "1z141z3:1",
                                        "0:3w5e11264sgsg",
                                        "0:zzzzzzzzzzzzzzzzzzzz"};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        text.len = 0;
        token_of(texts[i], &text);
        if (read_token(tide_buf_view(&text), arena) != TIDE_ERR_INVALID)
            fail_msg("\"%s\" is read", texts[i]);
    }
    text.len = 0;
    token_of("0:1", &text);
    for (uint32_t i = 1; i <= TIDE_TOKEN_POSITIONS_MAX; i++) {
        assert_int_equal(read_token(tide_buf_view(&text), arena), TIDE_OK);
        tide_buf_printf(&text, ",10%c%c:1", 'a' + (int)(i / 26), 'a' + (int)(i % 26));
    }
    assert_int_equal(read_token(tide_buf_view(&text), arena), TIDE_ERR_INVALID);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

static void test_token__of_another_cluster_is_refused(void **state)
{
    static const struct tide_token_cluster others[] = {{8, UINT32_MAX}, {7, 3}, {7, 4}};
    const struct tide_log_position place = {3, 1};
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_log_position *places;
    struct tide_buf text = {0};
    size_t count;

    (void)state;
    tide_token_write(&cluster, &place, 1, &text);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(tide_token_read(&others[i], tide_buf_view(&text), arena, &places, &count),
                         i == 2 ? TIDE_OK : TIDE_ERR_INVALID);
    assert_int_equal(read_token(TIDE_SLICE("3:1"), arena), TIDE_ERR_INVALID);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_token__comes_back),
        cmocka_unit_test(test_token__what_is_none_is_refused),
        cmocka_unit_test(test_token__of_another_cluster_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
