/* Patterns of literals and captures, such as `<ip> - <_> "<method> <path>"`. */
#include "match_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"

/* Returns the length of the capture that a text begins with, or 0. */
static size_t capture_len(struct tide_slice text)
{
    size_t len = 1;

    if (text.len < 3 || text.ptr[0] != '<' || (text.ptr[1] >= '0' && text.ptr[1] <= '9'))
        return 0;
    while (len < text.len && tide_is_word_char(text.ptr[len]))
        len++;
    return len > 1 && len < text.len && text.ptr[len] == '>' ? len + 1 : 0;
}

/* Reads the text up to the next capture. */
static struct tide__literal read_literal(struct tide_slice *rest)
{
    struct tide__literal literal = {.text = {rest->ptr, 0}};

    for (; rest->len > 0 && capture_len(*rest) == 0; *rest = tide_slice_from(*rest, 1))
        literal.text.len++;
    tide__literal_prepare(&literal);
    return literal;
}

enum tide_err tide__pattern_init(struct tide_logql_pattern *pattern, struct tide_slice text,
                                 bool is_filter, struct tide_arena *arena, struct tide_diag *diag)
{
    size_t count = 0, named = 0;

    for (size_t i = 0; i < text.len; i++)
        count += capture_len(tide_slice_from(text, i)) > 0;
    *pattern = (struct tide_logql_pattern){.prefix = read_literal(&text), .capture_count = count};
    pattern->captures = tide_arena_new_array(arena, count, sizeof(*pattern->captures));
    if (pattern->captures == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const struct tide_slice name = {text.ptr + 1, capture_len(text) - 2};

        text = tide_slice_from(text, name.len + 2);
        pattern->captures[i].until = read_literal(&text);
        if (i + 1 < count && pattern->captures[i].until.text.len == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "found consecutive capture behind <%.*s>",
                                 TIDE_SLICE_ARGS(name));
        if (tide_slice_eq(name, TIDE_SLICE("_")))
            continue;
        if (is_filter)
            return tide_diag_err(
                diag, TIDE_ERR_INVALID,
                "named captures are not allowed in a line filter: write <_> for <%.*s>",
                TIDE_SLICE_ARGS(name));
        pattern->captures[i].name = name;
        named++;
    }
    if (!is_filter && named == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "at least one capture is required, such as <name>");
    return TIDE_OK;
}

/* As in Loki, each literal is its first occurrence, no capture is empty, and the line must end with
 * the pattern, but need not begin with it. */
bool tide__pattern_matches(const struct tide_logql_pattern *pattern, struct tide_slice line)
{
    const size_t start = tide__literal_find(&pattern->prefix, line);

    if (start == SIZE_MAX)
        return false;
    line = tide_slice_from(line, start + pattern->prefix.text.len);
    for (size_t i = 0; i < pattern->capture_count; i++) {
        const struct tide__literal *until = &pattern->captures[i].until;
        const size_t len = until->text.len == 0 ? line.len : tide__literal_find(until, line);

        if (len == 0 || len == SIZE_MAX)
            return false;
        line = tide_slice_from(line, len + until->text.len);
    }
    return line.len == 0;
}
