/* Any bytes become one JSON string: valid UTF-8, closed only at its end, without raw control
 * characters, and each backslash starts an escape that JSON knows. And of any text that simdjson
 * reads, the lenient parser makes the same values. */
#include "tide/codec/json.h"

#include "json_reader_private.h"

#include "tide/base/assert.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_equal(const struct tide_json_value *a, const struct tide_json_value *b)
{
    TIDE_ASSERT(a->type == b->type && a->span == b->span);
    TIDE_ASSERT(a->type != TIDE_JSON_BOOL || a->as.boolean == b->as.boolean);
    TIDE_ASSERT(a->type != TIDE_JSON_INTEGER || a->as.integer == b->as.integer);
    TIDE_ASSERT(a->type != TIDE_JSON_STRING || tide_slice_eq(a->as.text, b->as.text));
}

static void compare_parsers(struct tide_slice text)
{
    struct tide_json_reader *strict = tide_json_reader_new(), *lenient = tide_json_reader_new();
    const enum tide_err err = tide__json_read_lenient(lenient, text, NULL);

    if (text.len > 0 && tide__json_read_strict(strict, text) == TIDE_OK) {
        TIDE_ASSERT(err == TIDE_OK && strict->count == lenient->count);
        for (size_t i = 0; i < strict->count; i++)
            check_equal(&strict->values[i], &lenient->values[i]);
    }
    tide_json_reader_free(strict);
    tide_json_reader_free(lenient);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf out = {0};
    struct tide_json json = tide_json(&out);

    tide_json_string(&json, (struct tide_slice){data, size});
    if (!tide_slice_is_utf8(tide_buf_view(&out)) || out.len < 2 || out.ptr[0] != '"' ||
        out.ptr[out.len - 1] != '"')
        abort();
    for (size_t i = 1; i < out.len - 1; i++) {
        if (out.ptr[i] < 0x20 || out.ptr[i] == '"')
            abort();
        if (out.ptr[i] != '\\')
            continue;
        i++;
        if (i == out.len - 1 || out.ptr[i] == '\0' || strchr("\"\\bfnrtu", out.ptr[i]) == NULL)
            abort();
    }
    tide_buf_deinit(&out);
    compare_parsers((struct tide_slice){data, size});
    return 0;
}
