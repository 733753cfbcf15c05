/* Values as text. Source: Go documentation of package fmt, "Printing". */
#include "value_private.h"

#include "tide/base/number.h"
#include "tide/base/unicode.h"

#include <ctype.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Widths and precisions above this are errors, as in Go. */
#define WIDTH_MAX 1000000
/* No float64 has more significant digits. */
#define DIGITS_MAX 800

/* One verb of a format with its flags. */
struct verb {
    bool plus, minus, sharp, space, zero;
    bool names;     /* %+v: fields have their names. */
    bool is_source; /* %#v: the syntax of Go. */
    int width;      /* -1: none. */
    int precision;  /* -1: none. */
    uint32_t rune;
};

static void format_value(const struct verb *verb, const struct tide__value *v,
                         struct tide_buf *out);

static bool is_verb(const struct verb *verb, const char *letters)
{
    return verb->rune > 0 && verb->rune < 0x80 && strchr(letters, (int)verb->rune) != NULL;
}

/* ---- Widths ---- */

static void repeat(uint8_t c, int64_t count, struct tide_buf *out)
{
    uint8_t block[256];

    memset(block, c, sizeof(block));
    for (; count > 0; count -= (int64_t)sizeof(block))
        tide_buf_add(out, block, count < (int64_t)sizeof(block) ? (size_t)count : sizeof(block));
}

/* Appends a sign and a text, filled up to the width of the verb, and frees the text. */
static void pad(const struct verb *verb, bool zeros, const char *sign, struct tide_buf *text,
                struct tide_buf *out)
{
    int64_t fill = verb->width - (int64_t)strlen(sign);

    for (size_t at = 0; at < text->len && fill > 0; fill--)
        (void)tide_utf8_decode(tide_buf_view(text), &at);
    repeat(' ', verb->minus || zeros ? 0 : fill, out);
    tide_buf_str(out, sign);
    repeat('0', verb->minus || !zeros ? 0 : fill, out);
    tide_buf_slice(out, tide_buf_view(text));
    repeat(' ', verb->minus ? fill : 0, out);
    out->failed = out->failed || text->failed;
    tide_buf_deinit(text);
}

static void pad_word(const struct verb *verb, const char *word, struct tide_buf *out)
{
    struct tide_buf text = {0};

    tide_buf_str(&text, word);
    pad(verb, verb->zero, "", &text, out);
}

static const char *sign_of(const struct verb *verb, bool is_negative)
{
    return is_negative ? "-" : verb->plus ? "+" : verb->space ? " " : "";
}

/* ---- Texts. Functions that return false have appended nothing: the verb does not suit. ---- */

static bool fits_in_backquotes(struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] == '`' || text.ptr[i] == 0x7f || (text.ptr[i] < ' ' && text.ptr[i] != '\t'))
            return false;
    return tide_slice_is_utf8(text);
}

static void quote_text(const struct verb *verb, struct tide_slice text, struct tide_buf *out)
{
    if (verb->sharp && fits_in_backquotes(text)) {
        tide_buf_byte(out, '`');
        tide_buf_slice(out, text);
        tide_buf_byte(out, '`');
    } else {
        tide_unicode_quote(text, verb->plus, out);
    }
}

static void hex_text(const struct verb *verb, struct tide_slice text, struct tide_buf *out)
{
    for (size_t i = 0; i < text.len && (verb->precision < 0 || i < (size_t)verb->precision); i++) {
        if (i > 0 && verb->space)
            tide_buf_byte(out, ' ');
        if (verb->sharp && (i == 0 || verb->space))
            tide_buf_printf(out, "0%c", (int)verb->rune);
        tide_buf_printf(out, verb->rune == 'x' ? "%02x" : "%02X", text.ptr[i]);
    }
}

static bool format_text(const struct verb *verb, struct tide_slice text, struct tide_buf *out)
{
    struct tide_buf made = {0};
    size_t end = verb->precision < 0 ? text.len : 0;

    for (int i = 0; i < verb->precision && end < text.len; i++)
        (void)tide_utf8_decode(text, &end);
    if (is_verb(verb, "xX"))
        hex_text(verb, text, &made);
    else if (verb->rune == 'q' || verb->is_source)
        quote_text(verb, (struct tide_slice){text.ptr, end}, &made);
    else if (is_verb(verb, "sv"))
        tide_buf_add(&made, text.ptr, end);
    else
        return false;
    pad(verb, verb->zero, "", &made, out);
    return true;
}

/* ---- Numbers ---- */

/* Appends an integer for the verbs c, q and U. */
static void format_character(const struct verb *verb, int64_t v, struct tide_buf *out)
{
    const uint32_t rune = tide_rune_is_valid(v) ? (uint32_t)v : TIDE_RUNE_ERROR;
    struct tide_buf made = {0};

    if (verb->rune == 'c') {
        tide_utf8_append(&made, rune);
    } else if (verb->rune == 'q') {
        tide_unicode_quote_rune(rune, verb->plus, &made);
    } else {
        tide_buf_printf(&made, "U+%.*" PRIX64, verb->precision > 4 ? verb->precision : 4,
                        (uint64_t)v);
        if (verb->sharp && tide_rune_is_valid(v) && tide_rune_is_print(rune)) {
            tide_buf_str(&made, " '");
            tide_utf8_append(&made, rune);
            tide_buf_byte(&made, '\'');
        }
    }
    pad(verb, verb->zero && verb->rune != 'U', "", &made, out);
}

static bool format_int(const struct verb *verb, int64_t v, struct tide_buf *out)
{
    const unsigned base = is_verb(verb, "xX")   ? 16
                          : is_verb(verb, "oO") ? 8
                          : verb->rune == 'b'   ? 2
                                                : 10;
    const char *alphabet = verb->rune == 'X' ? "0123456789ABCDEF" : "0123456789abcdef";
    const char *sign = sign_of(verb, v < 0);
    struct tide_buf made = {0};
    char digits[64];
    int count = 0, least = verb->precision < 0 ? 1 : verb->precision;

    if (is_verb(verb, "cqU")) {
        format_character(verb, v, out);
        return true;
    }
    if (!is_verb(verb, "vdboOxX"))
        return false;
    for (uint64_t rest = v < 0 ? 0 - (uint64_t)v : (uint64_t)v; rest > 0; rest /= base)
        digits[count++] = alphabet[rest % base];
    /* Zeros fill the width without a prefix such as 0x. */
    if (verb->precision < 0 && verb->zero && !verb->minus && verb->width > 1)
        least = verb->width - (int)strlen(sign);
    if (verb->rune == 'O')
        tide_buf_str(&made, "0o");
    else if (verb->sharp && is_verb(verb, "bxX"))
        tide_buf_printf(&made, "0%c", (int)verb->rune);
    else if (verb->sharp && base == 8 && least <= count)
        least = count + 1;
    repeat('0', least - count, &made);
    while (count > 0)
        tide_buf_byte(&made, (uint8_t)digits[--count]);
    pad(verb, false, sign, &made, out);
    return true;
}

/* Appends the hexadecimal form, whose exponent has at least two digits. */
static void hex_float(const struct verb *verb, double v, struct tide_buf *out)
{
    tide_buf_printf(out, verb->rune == 'x' ? "%.*a" : "%.*A", verb->precision, v);
    if (!out->failed && !isdigit(out->ptr[out->len - 2])) {
        const uint8_t digit = out->ptr[out->len - 1];

        out->ptr[out->len - 1] = '0';
        tide_buf_byte(out, digit);
    }
}

/* Appends a finite number that is not negative. */
static void float_digits(const struct verb *verb, double v, struct tide_buf *out)
{
    const int precision = verb->precision;
    const bool is_shortest = precision < 0 && is_verb(verb, "vgG");
    char text[TIDE_NUMBER_TEXT_MAX];

    if (is_shortest && verb->sharp) { /* At least six digits. */
        const size_t digits = tide_number_format_e(v, text) - strlen(".e+00");

        tide_buf_printf(out, "%#.*g", digits > 6 ? (int)digits : 6, v);
    } else if (is_shortest) {
        tide_buf_add(out, text, tide_number_format_g(v, text));
    } else if (is_verb(verb, "vgG")) {
        tide_buf_printf(out, verb->sharp ? "%#.*g" : "%.*g",
                        verb->sharp || precision < DIGITS_MAX ? precision : DIGITS_MAX, v);
    } else if (is_verb(verb, "eE")) {
        tide_buf_printf(out, verb->sharp ? "%#.*e" : "%.*e", precision, v);
    } else if (is_verb(verb, "fF")) {
        tide_buf_printf(out, verb->sharp ? "%#.*f" : "%.*f", precision, v);
    } else if (verb->rune == 'b') {
        const int exponent = fpclassify(v) == FP_NORMAL ? ilogb(v) - 52 : -1074;

        tide_buf_printf(out, "%.0fp%+d", ldexp(v, -exponent), exponent);
    } else {
        hex_float(verb, v, out);
    }
    for (size_t i = 0; i < out->len && is_verb(verb, "EG"); i++)
        out->ptr[i] = (uint8_t)toupper(out->ptr[i]);
}

static bool format_float(const struct verb *verb, double v, struct tide_buf *out)
{
    const char *sign = sign_of(verb, signbit(v) != 0 && !isnan(v));
    struct tide_buf made = {0};

    if (!is_verb(verb, "vbgGeEfFxX"))
        return false;
    if (isfinite(v))
        float_digits(verb, fabs(v), &made);
    else
        tide_buf_str(&made, isnan(v) ? "NaN" : "Inf");
    pad(verb, verb->zero && isfinite(v), isinf(v) && sign[0] == '\0' ? "+" : sign, &made, out);
    return true;
}

/* ---- Values that have others, each of which gets the verb ---- */

static void format_elements(const struct verb *verb, const struct tide__value *v,
                            struct tide_buf *out)
{
    const bool is_map = !tide__value_is_list(v);
    struct tide__element element = {0};

    if (verb->is_source)
        tide_buf_printf(out, "%s{", tide__value_type(v));
    else
        tide_buf_str(out, is_map ? "map[" : "[");
    while (!tide__text_is_full(out) && tide__value_next(v, &element)) {
        if (element.count > 1)
            tide_buf_str(out, verb->is_source ? ", " : " ");
        if (is_map) {
            format_value(verb, &element.key, out);
            tide_buf_byte(out, ':');
        }
        format_value(verb, &element.value, out);
    }
    tide_buf_byte(out, verb->is_source ? '}' : ']');
}

static void format_fields(const struct verb *verb, const struct tide__value *v,
                          struct tide_buf *out)
{
    struct tide__value field;
    const char *name;

    tide_buf_byte(out, '{');
    for (size_t i = 0; (name = tide__value_field(v, i, &field)) != NULL; i++) {
        if (i > 0)
            tide_buf_str(out, verb->is_source ? ", " : " ");
        if (verb->names || verb->is_source)
            tide_buf_printf(out, "%s:", name);
        format_value(verb, &field, out);
    }
    tide_buf_byte(out, '}');
}

/* ---- Any value ---- */

/* Appends what the method String of a value returns, if the verb takes a text. */
static bool format_string_method(const struct verb *verb, const struct tide__value *v,
                                 struct tide_buf *out)
{
    struct tide_buf text = {0};
    const bool done = is_verb(verb, "vsqxX") && tide__value_string(v, &text) &&
                      format_text(verb, tide_buf_view(&text), out);

    out->failed = out->failed || text.failed;
    tide_buf_deinit(&text);
    return done;
}

static bool format_kind(const struct verb *verb, const struct tide__value *v, struct tide_buf *out)
{
    switch (v->kind) {
    case TIDE__VALUE_NIL:
        if (verb->rune == 'v')
            pad_word(verb, "<nil>", out);
        return verb->rune == 'v';
    case TIDE__VALUE_BOOL:
        if (is_verb(verb, "vt"))
            pad_word(verb, v->u.integer != 0 ? "true" : "false", out);
        return is_verb(verb, "vt");
    case TIDE__VALUE_INT:
        return format_int(verb, v->u.integer, out);
    case TIDE__VALUE_FLOAT:
        return format_float(verb, v->u.number, out);
    case TIDE__VALUE_STRING:
        return format_text(verb, v->u.text, out);
    case TIDE__VALUE_LABELS:
    case TIDE__VALUE_ARGS:
    case TIDE__VALUE_OBJECT:
    case TIDE__VALUE_ARRAY:
    case TIDE__VALUE_SAMPLES:
    case TIDE__VALUE_FLOATS:
    case TIDE__VALUE_SPANS:
        format_elements(verb, v, out);
        return true;
    case TIDE__VALUE_SAMPLE:
    case TIDE__VALUE_SPAN:
    case TIDE__VALUE_DATA:
        tide_buf_str(out, v->kind == TIDE__VALUE_SAMPLE ? "&" : "");
        format_fields(verb, v, out);
        return true;
    default:
        return false;
    }
}

/* Appends "float64=5", for a mistake. */
static void format_typed(const struct verb *verb, const struct tide__value *v, struct tide_buf *out)
{
    struct verb plain = *verb;

    plain.rune = 'v';
    tide_buf_str(out, tide__value_type(v));
    if (v->kind == TIDE__VALUE_NIL)
        return;
    tide_buf_byte(out, '=');
    if (!format_kind(&plain, v, out))
        (void)tide__value_string(v, out);
}

static void begin_error(const struct verb *verb, struct tide_buf *out)
{
    tide_buf_str(out, "%!");
    tide_utf8_append(out, verb->rune);
}

static void format_value(const struct verb *verb, const struct tide__value *v, struct tide_buf *out)
{
    if (verb->rune == 'T') {
        pad_word(verb, tide__value_type(v), out);
    } else if (!format_string_method(verb, v, out) && !format_kind(verb, v, out)) {
        begin_error(verb, out);
        tide_buf_byte(out, '(');
        format_typed(verb, v, out);
        tide_buf_byte(out, ')');
    }
}

static const struct verb default_verb = {.width = -1, .precision = -1, .rune = 'v'};

void tide__value_print(const struct tide__value *v, struct tide_buf *out)
{
    format_value(&default_verb, v, out);
}

void tide__value_show(const struct tide__value *v, struct tide_buf *out)
{
    if (v->kind == TIDE__VALUE_NIL)
        tide_buf_str(out, "<no value>");
    else if (v->kind == TIDE__VALUE_SAMPLE) /* Without the sign of a pointer. */
        format_fields(&default_verb, v, out);
    else
        tide__value_print(v, out);
}

/* ---- Formats ---- */

struct printer {
    struct tide_slice format;
    size_t at;
    const struct tide__value *args;
    size_t count;
    size_t next;    /* The argument that is used next. */
    bool has_index; /* The current verb has an index such as [2], */
    bool bad_index; /* which is not valid, or not in its place. */
    struct tide_buf *out;
};

static bool take(struct printer *p, char c)
{
    const bool found = p->at < p->format.len && p->format.ptr[p->at] == (uint8_t)c;

    p->at += found;
    return found;
}

/* Reads digits. Returns -1 if there are none, and more than WIDTH_MAX for any larger number. */
static int read_digits(struct printer *p)
{
    int number = -1;

    for (; p->at < p->format.len && isdigit(p->format.ptr[p->at]); p->at++)
        if (number <= WIDTH_MAX)
            number = (number < 0 ? 0 : number) * 10 + (p->format.ptr[p->at] - '0');
    return number;
}

/* Reads the index of an argument. Returns whether there is one. */
static bool read_index(struct printer *p)
{
    /* More bytes are not searched for the bracket, or many open ones would take quadratic time. */
    const size_t reach = 256;
    const uint8_t *close;
    int index;

    if (!take(p, '['))
        return false;
    p->has_index = true;
    close = memchr(p->format.ptr + p->at, ']',
                   p->format.len - p->at < reach ? p->format.len - p->at : reach);
    if (close == NULL) {
        p->bad_index = true;
        return false;
    }
    index = read_digits(p);
    if (p->format.ptr + p->at == close && index >= 1 && (size_t)index <= p->count)
        p->next = (size_t)index - 1;
    else
        p->bad_index = true;
    p->at = (size_t)(close - p->format.ptr) + 1;
    return true;
}

/* Takes the argument that a star stands for. Returns false if it is no size. */
static bool take_size(struct printer *p, int *out)
{
    const struct tide__value *arg = p->next < p->count ? &p->args[p->next++] : NULL;

    if (arg == NULL || arg->kind != TIDE__VALUE_INT || arg->u.integer < -WIDTH_MAX ||
        arg->u.integer > WIDTH_MAX)
        return false;
    *out = (int)arg->u.integer;
    return true;
}

static void read_flags(struct printer *p, struct verb *verb)
{
    for (;;) {
        if (take(p, '+'))
            verb->plus = true;
        else if (take(p, '-'))
            verb->minus = true;
        else if (take(p, '#'))
            verb->sharp = true;
        else if (take(p, ' '))
            verb->space = true;
        else if (take(p, '0'))
            verb->zero = true;
        else
            return;
    }
}

/* Reads width and precision, and the indexes before and after them. */
static void read_sizes(struct printer *p, struct verb *verb)
{
    bool follows_index = read_index(p);

    if (!take(p, '*')) {
        verb->width = read_digits(p);
        p->bad_index = p->bad_index || (follows_index && verb->width >= 0);
    } else if (take_size(p, &verb->width)) {
        verb->minus = verb->minus || verb->width < 0;
        verb->width = abs(verb->width);
        follows_index = false;
    } else {
        tide_buf_str(p->out, "%!(BADWIDTH)");
        follows_index = false;
    }
    if (p->at + 1 < p->format.len && take(p, '.')) {
        p->bad_index = p->bad_index || follows_index;
        follows_index = read_index(p);
        if (take(p, '*')) {
            if (!take_size(p, &verb->precision) || verb->precision < 0)
                tide_buf_str(p->out, "%!(BADPREC)");
            follows_index = false;
        } else {
            verb->precision = read_digits(p);
            verb->precision += verb->precision < 0;
        }
    }
    if (!follows_index)
        (void)read_index(p);
}

/* Appends what a percent sign and the rest of its verb stand for. */
static void print_verb(struct printer *p)
{
    struct verb verb = default_verb;

    p->has_index = p->bad_index = false;
    read_flags(p, &verb);
    read_sizes(p, &verb);
    if (verb.width > WIDTH_MAX || verb.precision > WIDTH_MAX)
        p->at = p->format.len;
    if (p->at == p->format.len) {
        tide_buf_str(p->out, "%!(NOVERB)");
        return;
    }
    verb.rune = tide_utf8_decode(p->format, &p->at);
    if (verb.rune == 'v') {
        verb.names = verb.plus;
        verb.is_source = verb.sharp;
        verb.plus = verb.sharp = false;
    }
    if (verb.rune == '%') {
        tide_buf_byte(p->out, '%');
    } else if (p->bad_index || p->next >= p->count) {
        begin_error(&verb, p->out);
        tide_buf_str(p->out, p->bad_index ? "(BADINDEX)" : "(MISSING)");
    } else {
        format_value(&verb, &p->args[p->next++], p->out);
    }
}

void tide__value_printf(struct tide_slice format, const struct tide__value *args, size_t count,
                        struct tide_buf *out)
{
    struct printer p = {.format = format, .args = args, .count = count, .out = out};
    bool is_reordered = false;

    while (p.at < format.len && !tide__text_is_full(out)) {
        if (take(&p, '%'))
            print_verb(&p);
        else
            tide_buf_byte(out, format.ptr[p.at++]);
        is_reordered = is_reordered || p.has_index;
    }
    if (p.next >= count || is_reordered)
        return;
    tide_buf_str(out, "%!(EXTRA ");
    for (size_t i = p.next; i < count && !tide__text_is_full(out); i++) {
        tide_buf_str(out, i > p.next ? ", " : "");
        format_typed(&default_verb, &args[i], out);
    }
    tide_buf_byte(out, ')');
}
