/* The functions that text/template itself has. */
#include "exec_private.h"

#include "tide/base/ascii.h"
#include "tide/base/unicode.h"

#include <inttypes.h>

enum tide_err tide__builtin_and_or(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    (void)args;
    (void)count;
    (void)out;
    return tide__run_fail(run, "wrong number of args for and, or");
}

static enum tide_err call_not(struct tide__run *run, const struct tide__value *args, size_t count,
                              struct tide__value *out)
{
    (void)run;
    (void)count;
    *out = tide__bool(!tide__value_truth(&args[0]));
    return TIDE_OK;
}

/* No value of a template is a function. */
static enum tide_err call_call(struct tide__run *run, const struct tide__value *args, size_t count,
                               struct tide__value *out)
{
    (void)count;
    (void)out;
    return tide__run_fail(run, "error calling call: non-function of type %s",
                          tide__value_type(&args[0]));
}

/* ---- Comparisons ---- */

/* Compares two values of one basic type. Returns false if they have none in common. *unordered is
 * set if one is NaN. */
static bool compare(const struct tide__value *a, const struct tide__value *b, int *out,
                    bool *unordered)
{
    *unordered = false;
    if (a->kind != b->kind)
        return false;
    switch (a->kind) {
    case TIDE__VALUE_BOOL:
    case TIDE__VALUE_INT:
        *out = (a->u.integer > b->u.integer) - (a->u.integer < b->u.integer);
        return true;
    case TIDE__VALUE_FLOAT:
        *out = (a->u.number > b->u.number) - (a->u.number < b->u.number);
        *unordered = a->u.number != a->u.number || b->u.number != b->u.number;
        return true;
    case TIDE__VALUE_STRING:
        *out = tide_slice_cmp(a->u.text, b->u.text);
        return true;
    default:
        return false;
    }
}

static enum tide_err equal(struct tide__run *run, const struct tide__value *a,
                           const struct tide__value *b, bool *out)
{
    bool unordered = false;
    int order = 0;

    if (a->kind == TIDE__VALUE_NIL || b->kind == TIDE__VALUE_NIL) {
        *out = a->kind == b->kind;
        return TIDE_OK;
    }
    if (a->kind == b->kind && a->kind == TIDE__VALUE_SAMPLE)
        order = a->u.sample != b->u.sample;
    else if (a->kind == b->kind && a->kind == TIDE__VALUE_TIME)
        order = a->u.time.s != b->u.time.s || a->u.time.ns != b->u.time.ns;
    else if (!compare(a, b, &order, &unordered))
        return tide__run_fail(run, "incompatible types for comparison: %s and %s",
                              tide__value_type(a), tide__value_type(b));
    *out = order == 0 && !unordered;
    return TIDE_OK;
}

/* Returns whether the first argument equals one of the others. */
static enum tide_err call_eq(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    bool same = false;
    enum tide_err err = TIDE_OK;

    for (size_t i = 1; i < count && !same && err == TIDE_OK; i++)
        err = equal(run, &args[0], &args[i], &same);
    *out = tide__bool(same);
    return err;
}

static enum tide_err call_ne(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    enum tide_err err = call_eq(run, args, count, out);

    out->u.integer = !out->u.integer;
    return err;
}

/* Sets *order to the order of two numbers or texts, or to `nan` if one is NaN. */
static enum tide_err order_of(struct tide__run *run, const struct tide__value *args, int nan,
                              int *order)
{
    bool unordered;

    if (args[0].kind == TIDE__VALUE_BOOL)
        return tide__run_fail(run, "invalid type for comparison");
    if (!compare(&args[0], &args[1], order, &unordered))
        return tide__run_fail(run, "incompatible types for comparison: %s and %s",
                              tide__value_type(&args[0]), tide__value_type(&args[1]));
    if (unordered)
        *order = nan;
    return TIDE_OK;
}

static enum tide_err call_lt(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    int order = 0;
    enum tide_err err = order_of(run, args, 1, &order);

    (void)count;
    *out = tide__bool(order < 0);
    return err;
}

static enum tide_err call_le(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    int order = 0;
    enum tide_err err = order_of(run, args, 1, &order);

    (void)count;
    *out = tide__bool(order <= 0);
    return err;
}

/* Go defines gt as !le, and ge as !lt. So both are true for NaN. */
static enum tide_err call_gt(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    enum tide_err err = call_le(run, args, count, out);

    out->u.integer = !out->u.integer;
    return err;
}

static enum tide_err call_ge(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    enum tide_err err = call_lt(run, args, count, out);

    out->u.integer = !out->u.integer;
    return err;
}

/* ---- Lists and maps ---- */

static enum tide_err call_len(struct tide__run *run, const struct tide__value *args, size_t count,
                              struct tide__value *out)
{
    const size_t len =
        args[0].kind == TIDE__VALUE_STRING ? args[0].u.text.len : tide__value_count(&args[0]);

    (void)count;
    if (len == SIZE_MAX)
        return tide__run_fail(run, "error calling len: len of type %s", tide__value_type(&args[0]));
    *out = (struct tide__value){.kind = TIDE__VALUE_INT, .u.integer = (int64_t)len};
    return TIDE_OK;
}

static enum tide_err index_one(struct tide__run *run, const struct tide__value *key,
                               struct tide__value *v)
{
    size_t len = v->kind == TIDE__VALUE_STRING ? v->u.text.len : tide__value_count(v);
    int64_t at = key->u.integer;

    if (tide__value_is_map(v) && key->kind == TIDE__VALUE_STRING) {
        *v = tide__value_lookup(v, key->u.text);
        return TIDE_OK;
    }
    if ((v->kind != TIDE__VALUE_STRING && !tide__value_is_list(v)) || key->kind != TIDE__VALUE_INT)
        return tide__run_fail(run, "error calling index: can't index %s with %s",
                              tide__value_type(v), tide__value_type(key));
    if (at < 0 || (uint64_t)at >= len)
        return tide__run_fail(run, "error calling index: index out of range: %" PRId64, at);
    if (v->kind == TIDE__VALUE_STRING)
        *v = tide__int(TIDE__INT_BYTE, v->u.text.ptr[at]);
    else
        *v = tide__list_item(v, (size_t)at);
    return TIDE_OK;
}

static enum tide_err call_index(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    struct tide__value v = args[0];
    enum tide_err err = TIDE_OK;

    for (size_t i = 1; i < count && err == TIDE_OK; i++)
        err = index_one(run, &args[i], &v);
    *out = v;
    return err;
}

static enum tide_err call_slice(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    bool is_text = args[0].kind == TIDE__VALUE_STRING;
    size_t len = is_text ? args[0].u.text.len : tide__value_count(&args[0]);
    size_t bounds[3] = {0, len, len};

    if (!is_text && !tide__value_is_list(&args[0]))
        return tide__run_fail(run, "error calling slice: can't slice item of type %s",
                              tide__value_type(&args[0]));
    if (is_text && count > 3)
        return tide__run_fail(run, "error calling slice: cannot 3-index slice a string");
    for (size_t i = 1; i < count; i++) {
        if (args[i].kind != TIDE__VALUE_INT || args[i].u.integer < 0 ||
            (uint64_t)args[i].u.integer > len)
            return tide__run_fail(run, "error calling slice: index out of range");
        bounds[i - 1] = (size_t)args[i].u.integer;
    }
    for (size_t i = 0; i < 2; i++)
        if (bounds[i] > bounds[i + 1])
            return tide__run_fail(run, "error calling slice: invalid slice index: %zu > %zu",
                                  bounds[i], bounds[i + 1]);
    *out = args[0];
    if (len == 0) /* Its address may be NULL. */
        return TIDE_OK;
    if (is_text)
        out->u.text = (struct tide_slice){args[0].u.text.ptr + bounds[0], bounds[1] - bounds[0]};
    else
        *out = tide__list_slice(&args[0], bounds[0], bounds[1]);
    return TIDE_OK;
}

/* ---- Text ---- */

/* Appends the values as fmt.Sprint() does: with a space between two that are not texts. */
static void print_all(const struct tide__value *args, size_t count,
                      void (*print)(const struct tide__value *v, struct tide_buf *out),
                      struct tide_buf *out)
{
    for (size_t i = 0; i < count && !tide__text_is_full(out); i++) {
        if (i > 0 && args[i].kind != TIDE__VALUE_STRING && args[i - 1].kind != TIDE__VALUE_STRING)
            tide_buf_byte(out, ' ');
        print(&args[i], out);
    }
}

static enum tide_err call_print(struct tide__run *run, const struct tide__value *args, size_t count,
                                struct tide__value *out)
{
    struct tide_buf text = tide__run_buffer(run);

    print_all(args, count, tide__value_print, &text);
    return tide__run_text(run, &text, out);
}

static enum tide_err call_println(struct tide__run *run, const struct tide__value *args,
                                  size_t count, struct tide__value *out)
{
    struct tide_buf text = {0};

    for (size_t i = 0; i < count && !tide__text_is_full(&text); i++) {
        if (i > 0)
            tide_buf_byte(&text, ' ');
        tide__value_print(&args[i], &text);
    }
    tide_buf_byte(&text, '\n');
    return tide__run_text(run, &text, out);
}

static enum tide_err call_printf(struct tide__run *run, const struct tide__value *args,
                                 size_t count, struct tide__value *out)
{
    struct tide_buf text;
    struct tide_slice format;
    enum tide_err err = tide__arg_text(run, &args[0], &format);

    if (err != TIDE_OK)
        return err;
    text = tide__run_buffer(run);
    tide__value_printf(format, args + 1, count - 1, &text);
    return tide__run_text(run, &text, out);
}

static void put_html(struct tide_buf *to, uint8_t c)
{
    switch (c) {
    case '<':
        tide_buf_str(to, "&lt;");
        break;
    case '>':
        tide_buf_str(to, "&gt;");
        break;
    case '&':
        tide_buf_str(to, "&amp;");
        break;
    case '"':
        tide_buf_str(to, "&#34;");
        break;
    case '\'':
        tide_buf_str(to, "&#39;");
        break;
    case '\0':
        tide_buf_str(to, "\xef\xbf\xbd");
        break;
    default:
        tide_buf_byte(to, c);
    }
}

static void put_js(struct tide_buf *to, uint8_t c)
{
    if (c == '\\' || c == '\'' || c == '"')
        tide_buf_printf(to, "\\%c", c);
    else if (c < 0x20 || c == '<' || c == '>' || c == '&' || c == '=')
        tide_buf_printf(to, "\\u%04X", c);
    else
        tide_buf_byte(to, c);
}

static void put_query(struct tide_buf *to, uint8_t c)
{
    if (tide_is_alnum(c) || tide_is_one_of(c, "-_.~"))
        tide_buf_byte(to, c);
    else if (c == ' ')
        tide_buf_byte(to, '+');
    else
        tide_buf_printf(to, "%%%02X", c);
}

/* Prints the values and replaces some characters of the text. */
static enum tide_err escape(struct tide__run *run, const struct tide__value *args, size_t count,
                            void (*put)(struct tide_buf *to, uint8_t c), struct tide__value *out)
{
    struct tide_buf text = {0};
    struct tide_buf escaped = {0};

    print_all(args, count, tide__value_show, &text);
    for (size_t at = 0; at < text.len && !tide__text_is_full(&escaped);) {
        const size_t start = at;
        const uint32_t rune = tide_utf8_decode(tide_buf_view(&text), &at);

        if (put == put_js && rune >= 0x80 && !tide_rune_is_print(rune))
            tide_buf_printf(&escaped, "\\u%04X", rune);
        else
            for (size_t i = start; i < at; i++)
                put(&escaped, text.ptr[i]);
    }
    escaped.failed = escaped.failed || text.failed;
    tide_buf_deinit(&text);
    return tide__run_text(run, &escaped, out);
}

static enum tide_err call_html(struct tide__run *run, const struct tide__value *args, size_t count,
                               struct tide__value *out)
{
    return escape(run, args, count, put_html, out);
}

static enum tide_err call_js(struct tide__run *run, const struct tide__value *args, size_t count,
                             struct tide__value *out)
{
    return escape(run, args, count, put_js, out);
}

static enum tide_err call_urlquery(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out)
{
    return escape(run, args, count, put_query, out);
}

/* ---- The table ---- */

static const struct tide__builtin builtins[] = {
    {"and", 1, SIZE_MAX, tide__builtin_and_or},
    {"call", 1, SIZE_MAX, call_call},
    {"eq", 2, SIZE_MAX, call_eq},
    {"ge", 2, 2, call_ge},
    {"gt", 2, 2, call_gt},
    {"html", 0, SIZE_MAX, call_html},
    {"index", 1, SIZE_MAX, call_index},
    {"js", 0, SIZE_MAX, call_js},
    {"le", 2, 2, call_le},
    {"len", 1, 1, call_len},
    {"lt", 2, 2, call_lt},
    {"ne", 2, 2, call_ne},
    {"not", 1, 1, call_not},
    {"or", 1, SIZE_MAX, tide__builtin_and_or},
    {"print", 0, SIZE_MAX, call_print},
    {"printf", 1, SIZE_MAX, call_printf},
    {"println", 0, SIZE_MAX, call_println},
    {"slice", 1, 4, call_slice},
    {"urlquery", 0, SIZE_MAX, call_urlquery},
};

const struct tide__builtin *tide__template_builtin(struct tide_slice name)
{
    for (size_t i = 0; i < sizeof(builtins) / sizeof(builtins[0]); i++)
        if (tide_slice_eq(name, tide_slice_str(builtins[i].name)))
            return &builtins[i];
    return NULL;
}
