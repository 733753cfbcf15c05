/* Loki's functions for numbers. Their arguments may have any type; what is no number counts as 0.
 */
#include "functions_private.h"

#include "tide/base/number.h"
#include "tide/base/units.h"

#include <math.h>
#include <stdio.h>

/* Decimals of a quotient. */
#define QUOTIENT_DECIMALS 16
/* With more decimals than this, a result is not rounded. */
#define DECIMALS_MAX 40

static double float_of(const struct tide__value *v)
{
    double number = 0;

    if (v->kind == TIDE__VALUE_INT || v->kind == TIDE__VALUE_BOOL)
        return (double)v->u.integer;
    if (v->kind == TIDE__VALUE_STRING)
        return tide_units_parse_number(v->u.text, &number) ? number : 0;
    return v->kind == TIDE__VALUE_FLOAT ? v->u.number : 0;
}

/* Decimals are cut off. */
static int64_t int_of(const struct tide__value *v)
{
    int64_t integer = 0;
    double number;

    if (v->kind == TIDE__VALUE_INT)
        return v->u.integer;
    if (v->kind == TIDE__VALUE_STRING && tide_number_parse_i64(v->u.text, &integer))
        return integer;
    number = float_of(v);
    return fabs(number) < 0x1p63 ? (int64_t)number : 0;
}

static enum tide_err call_int(const struct tide__call *c)
{
    *c->out = tide__int(TIDE__INT, int_of(&c->args[0]));
    return TIDE_OK;
}

/* Combines all arguments from the left. The variant is the operator; < and > stand for the minimum
 * and the maximum. Results wrap around, as in Go. */
static enum tide_err call_integers(const struct tide__call *c)
{
    int64_t a = c->count > 0 ? int_of(&c->args[0]) : 0;

    for (size_t i = 1; i < c->count; i++) {
        const int64_t b = int_of(&c->args[i]);

        if (c->variant == '+')
            a = (int64_t)((uint64_t)a + (uint64_t)b);
        else if (c->variant == '-')
            a = (int64_t)((uint64_t)a - (uint64_t)b);
        else if (c->variant == '*' || (c->variant == '/' && b == -1))
            a = (int64_t)((uint64_t)a * (uint64_t)b);
        else if (c->variant == '<' || c->variant == '>')
            a = (b < a) == (c->variant == '<') ? b : a;
        else if (b == 0)
            return tide__run_fail(c->run, "integer divide by zero");
        else
            a = c->variant == '/' ? a / b : b == -1 ? 0 : a % b;
    }
    *c->out = tide__int(TIDE__INT_64, a);
    return TIDE_OK;
}

/* Returns the number of decimals in the shortest text of a number. */
static size_t decimals_of(double v)
{
    char text[TIDE_NUMBER_TEXT_MAX];
    const size_t len = tide_number_format(v, text);
    const char *point = memchr(text, '.', len);

    return point == NULL ? 0 : len - (size_t)(point - text) - 1;
}

static double round_decimals(double v, size_t decimals)
{
    char text[TIDE_NUMBER_TEXT_MAX + DECIMALS_MAX];

    if (decimals > 0 && decimals <= DECIMALS_MAX && isfinite(v)) {
        (void)snprintf(text, sizeof(text), "%.*f", (int)decimals, v);
        (void)tide_number_parse(tide_slice_str(text), &v);
    }
    return v;
}

/* Does the same for floats. Loki calculates in decimal, so that 0.1 + 0.2 is 0.3. Rounding to the
 * decimals of the exact result has that effect. */
static enum tide_err call_floats(const struct tide__call *c)
{
    double a = c->count > 0 ? float_of(&c->args[0]) : 0;

    for (size_t i = 1; i < c->count; i++) {
        const double b = float_of(&c->args[i]);
        const size_t of_a = decimals_of(a), of_b = decimals_of(b);

        c->run->steps += 32;
        if (c->variant == '+' || c->variant == '-')
            a = round_decimals(c->variant == '+' ? a + b : a - b, of_a > of_b ? of_a : of_b);
        else if (c->variant == '*')
            a = round_decimals(a * b, of_a + of_b);
        else if (c->variant == '<' || c->variant == '>')
            a = isnan(b) || (c->variant == '<' ? b < a : b > a) ? b : a;
        else if (b == 0)
            return tide__run_fail(c->run, "decimal division by 0");
        else
            a = round_decimals(a / b, QUOTIENT_DECIMALS);
    }
    *c->out = tide__float(a);
    return TIDE_OK;
}

/* Rounds up if the variant is 1, and down otherwise. */
static enum tide_err call_whole(const struct tide__call *c)
{
    const double v = float_of(&c->args[0]);

    *c->out = tide__float(c->variant == 1 ? ceil(v) : floor(v));
    return TIDE_OK;
}

/* The arguments are the number, its decimals, and the fraction from which it is rounded up. */
static enum tide_err call_round(const struct tide__call *c)
{
    const double scale = pow(10, (double)c->args[1].u.integer);
    const double scaled = float_of(&c->args[0]) * scale;
    const double threshold = c->count > 2 ? float_of(&c->args[2]) : 0.5;

    *c->out =
        tide__float((scaled - trunc(scaled) >= threshold ? ceil(scaled) : floor(scaled)) / scale);
    return TIDE_OK;
}

static enum tide_err call_duration(const struct tide__call *c)
{
    int64_t ns;

    if (!tide_units_parse_duration(c->args[0].u.text, &ns))
        return tide__run_fail(c->run, "invalid duration \"%.*s\"",
                              TIDE_SLICE_ARGS(c->args[0].u.text));
    *c->out = tide__float(tide_units_seconds(ns));
    return TIDE_OK;
}

static enum tide_err call_bytes(const struct tide__call *c)
{
    uint64_t bytes;

    if (!tide_units_parse_bytes(c->args[0].u.text, &bytes))
        return tide__run_fail(c->run, "invalid size \"%.*s\"", TIDE_SLICE_ARGS(c->args[0].u.text));
    *c->out = tide__float((double)bytes);
    return TIDE_OK;
}

const struct tide__loki_function tide__loki_math_functions[] = {
    TIDE__VARIADIC("add", 0, SIZE_MAX, "*", call_integers, '+'),
    TIDE__VARIADIC("addf", 0, SIZE_MAX, "*", call_floats, '+'),
    TIDE__FIXED("bytes", "s", call_bytes, 0),
    TIDE__FIXED("ceil", "*", call_whole, 1),
    TIDE__FIXED("div", "**", call_integers, '/'),
    TIDE__VARIADIC("divf", 1, SIZE_MAX, "*", call_floats, '/'),
    TIDE__FIXED("duration", "s", call_duration, 0),
    TIDE__FIXED("duration_seconds", "s", call_duration, 0),
    TIDE__FIXED("float64", "*", call_floats, '+'),
    TIDE__FIXED("floor", "*", call_whole, 0),
    TIDE__FIXED("int", "*", call_int, 0),
    TIDE__VARIADIC("max", 1, SIZE_MAX, "*", call_integers, '>'),
    TIDE__VARIADIC("maxf", 1, SIZE_MAX, "*", call_floats, '>'),
    TIDE__VARIADIC("min", 1, SIZE_MAX, "*", call_integers, '<'),
    TIDE__VARIADIC("minf", 1, SIZE_MAX, "*", call_floats, '<'),
    TIDE__FIXED("mod", "**", call_integers, '%'),
    TIDE__VARIADIC("mul", 1, SIZE_MAX, "*", call_integers, '*'),
    TIDE__VARIADIC("mulf", 1, SIZE_MAX, "*", call_floats, '*'),
    TIDE__VARIADIC("round", 2, 3, "*i*", call_round, 0),
    TIDE__FIXED("sub", "**", call_integers, '-'),
    TIDE__VARIADIC("subf", 1, SIZE_MAX, "*", call_floats, '-'),
    {.builtin.name = NULL},
};
