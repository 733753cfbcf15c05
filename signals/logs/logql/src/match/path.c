/* The expressions of `| json name="path"` and `| logfmt name="key"`. */
#include "match_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"

static bool next_is(const struct tide_reader *r, uint8_t low, uint8_t high)
{
    return r->rest.len > 0 && r->rest.ptr[0] >= low && r->rest.ptr[0] <= high;
}

static void skip_space(struct tide_reader *r)
{
    while (next_is(r, ' ', ' ') || next_is(r, '\t', '\n'))
        (void)tide_get_byte(r);
}

static bool take(struct tide_reader *r, uint8_t c)
{
    skip_space(r);
    return next_is(r, c, c) && tide_get_byte(r) == c;
}

/* Reads letters, digits and underscores. The first must be a digit, or must not be one. */
static struct tide_slice read_word(struct tide_reader *r, bool is_number)
{
    size_t len = 0;

    skip_space(r);
    while (len < r->rest.len && tide_is_word_char(r->rest.ptr[len]))
        len++;
    if (len == 0 || next_is(r, '0', '9') != is_number)
        tide_get_fail(r);
    return tide_get_slice(r, len);
}

/* Reads a key behind its opening quote. It has no escapes. */
static struct tide_slice read_quoted(struct tide_reader *r)
{
    const struct tide_slice key = tide_get_slice(r, tide_slice_find(r->rest, TIDE_SLICE("\"")));

    (void)tide_get_byte(r);
    return key;
}

/* Reads `"key"]` or `index]`. */
static void read_subscript(struct tide_reader *r, struct tide__step *out)
{
    int64_t index = 0;

    if (take(r, '"'))
        out->key = read_quoted(r);
    else if (tide_number_parse_i64(read_word(r, true), &index))
        out->index = (size_t)index;
    else
        tide_get_fail(r);
    if (!take(r, ']'))
        tide_get_fail(r);
}

enum tide_err tide__path_init(struct tide_logql_path *path, struct tide_slice text, bool is_json,
                              struct tide_arena *arena)
{
    struct tide_reader r = tide_reader(text);

    /* Each step but the first has at least two bytes. */
    *path = (struct tide_logql_path){
        tide_arena_new_array(arena, text.len / 2 + 2, sizeof(*path->steps)), 0};
    if (path->steps == NULL)
        return TIDE_ERR_NO_MEMORY;
    do {
        struct tide__step *step = &path->steps[path->count++];

        step->index = SIZE_MAX;
        if (is_json && take(&r, '['))
            read_subscript(&r, step);
        else if (!is_json && take(&r, '"'))
            step->key = read_quoted(&r);
        else if (path->count == 1 || take(&r, '.'))
            step->key = read_word(&r, false);
        else
            tide_get_fail(&r);
        skip_space(&r);
    } while (is_json && r.rest.len > 0);
    return tide_get_end(&r) == TIDE_OK ? TIDE_OK : TIDE_ERR_INVALID;
}
