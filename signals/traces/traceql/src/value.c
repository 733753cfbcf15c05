#include "tide/traceql/value.h"

#include "tide/base/units.h"
#include "tide/traceql/ast.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#define ORDER(a, b) (((a) > (b)) - ((a) < (b)))

static const struct {
    const char *word;
    enum tide_traceql_type type;
    int64_t integer;
} keywords[] = {
    {"false", TIDE_TRACEQL_BOOL, 0},
    {"true", TIDE_TRACEQL_BOOL, 1},
    {"unset", TIDE_TRACEQL_STATUS, TIDE_SPAN_STATUS_UNSET},
    {"ok", TIDE_TRACEQL_STATUS, TIDE_SPAN_STATUS_OK},
    {"error", TIDE_TRACEQL_STATUS, TIDE_SPAN_STATUS_ERROR},
    {"unspecified", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_UNSPECIFIED},
    {"internal", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_INTERNAL},
    {"server", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_SERVER},
    {"client", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_CLIENT},
    {"producer", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_PRODUCER},
    {"consumer", TIDE_TRACEQL_KIND, TIDE_SPAN_KIND_CONSUMER},
    {"minInt", TIDE_TRACEQL_INT, INT64_MIN},
    {"maxInt", TIDE_TRACEQL_INT, INT64_MAX},
    {"nil", TIDE_TRACEQL_NIL, 0},
};
#define KEYWORDS (sizeof(keywords) / sizeof(keywords[0]))

bool tide_traceql_keyword(struct tide_slice word, struct tide_traceql_value *out)
{
    for (size_t i = 0; i < KEYWORDS; i++)
        if (tide_slice_eq(word, tide_slice_str(keywords[i].word))) {
            *out = tide_traceql_integer(keywords[i].type, keywords[i].integer);
            return true;
        }
    return false;
}

struct tide_traceql_value tide_traceql_value_of(const struct tide_attribute_value *attribute)
{
    switch (attribute->type) {
    case TIDE_ATTRIBUTE_STRING:
        return tide_traceql_string(attribute->bytes);
    case TIDE_ATTRIBUTE_BOOL:
        return tide_traceql_integer(TIDE_TRACEQL_BOOL, attribute->boolean);
    case TIDE_ATTRIBUTE_INT:
        return tide_traceql_integer(TIDE_TRACEQL_INT, attribute->integer);
    case TIDE_ATTRIBUTE_DOUBLE:
        return tide_traceql_float(attribute->number);
    case TIDE_ATTRIBUTE_ARRAY:
        return (struct tide_traceql_value){.type = TIDE_TRACEQL_ARRAY, .bytes = attribute->bytes};
    default:
        return (struct tide_traceql_value){0};
    }
}

static double number_of(struct tide_traceql_value value)
{
    return value.type == TIDE_TRACEQL_FLOAT ? value.number : (double)value.integer;
}

double tide_traceql_value_sample(struct tide_traceql_value value)
{
    if (value.type == TIDE_TRACEQL_DURATION)
        return tide_units_seconds(value.integer);
    return tide_traceql_is_numeric(value.type) ? number_of(value) : (double)NAN;
}

int tide_traceql_value_order(struct tide_traceql_value a, struct tide_traceql_value b)
{
    if (a.type != b.type)
        return ORDER(a.type, b.type);
    switch (a.type) {
    case TIDE_TRACEQL_NIL:
        return 0;
    case TIDE_TRACEQL_FLOAT:
        return isnan(a.number) || isnan(b.number) ? !isnan(a.number) - !isnan(b.number)
                                                  : ORDER(a.number, b.number);
    case TIDE_TRACEQL_STRING:
    case TIDE_TRACEQL_ARRAY:
        return tide_slice_cmp(a.bytes, b.bytes);
    case TIDE_TRACEQL_ID:
        return a.id.hi != b.id.hi ? ORDER(a.id.hi, b.id.hi) : ORDER(a.id.lo, b.id.lo);
    default:
        return ORDER(a.integer, b.integer);
    }
}

/* ---- Text ---- */

static void format_duration(int64_t ns, char *room)
{
    static const char *const units[] = {"ns", "us", "ms", "s"};
    size_t unit = 0;

    for (; unit < 3 && ns % 1000 == 0; unit++)
        ns /= 1000;
    (void)snprintf(room, TIDE_TRACEQL_TEXT_BYTES, "%" PRId64 "%s", ns, units[unit]);
}

struct tide_slice tide_traceql_value_text(struct tide_traceql_value value,
                                          char room[TIDE_TRACEQL_TEXT_BYTES])
{
    switch (value.type) {
    case TIDE_TRACEQL_STRING:
        return value.bytes;
    case TIDE_TRACEQL_FLOAT:
        return (struct tide_slice){(const uint8_t *)room, tide_number_format(value.number, room)};
    case TIDE_TRACEQL_INT:
        (void)snprintf(room, TIDE_TRACEQL_TEXT_BYTES, "%" PRId64, value.integer);
        return tide_slice_str(room);
    case TIDE_TRACEQL_DURATION:
        format_duration(value.integer, room);
        return tide_slice_str(room);
    case TIDE_TRACEQL_ID:
        (void)snprintf(room, TIDE_TRACEQL_TEXT_BYTES, "%016" PRIx64 "%016" PRIx64, value.id.hi,
                       value.id.lo);
        return tide_slice_str(value.id.hi == 0 ? room + 16 : room);
    default:
        for (size_t i = 0; i < KEYWORDS; i++)
            if (keywords[i].type == value.type &&
                (value.type == TIDE_TRACEQL_NIL || keywords[i].integer == value.integer))
                return tide_slice_str(keywords[i].word);
        return TIDE_SLICE("");
    }
}

void tide_traceql_value_pack(struct tide_buf *out, struct tide_traceql_value value)
{
    char room[TIDE_TRACEQL_TEXT_BYTES];
    struct tide_attribute_value packed;

    switch (value.type) {
    case TIDE_TRACEQL_BOOL:
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_BOOL, .boolean = value.integer != 0};
        break;
    case TIDE_TRACEQL_INT:
    case TIDE_TRACEQL_DURATION:
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = value.integer};
        break;
    case TIDE_TRACEQL_FLOAT:
        /* Equal values must have equal bytes, so there is one NaN, and no -0. */
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_DOUBLE,
                                               .number = isnan(value.number) ? (double)NAN
                                                                             : value.number + 0.0};
        break;
    case TIDE_TRACEQL_ARRAY:
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_ARRAY, .bytes = value.bytes};
        break;
    default:
        packed = (struct tide_attribute_value){TIDE_ATTRIBUTE_STRING,
                                               .bytes = tide_traceql_value_text(value, room)};
    }
    tide_attribute_value_pack(out, &packed);
}

/* ---- Operators ---- */

static bool holds(enum tide_traceql_op op, int order)
{
    switch (op) {
    case TIDE_TRACEQL_EQ:
        return order == 0;
    case TIDE_TRACEQL_NE:
        return order != 0;
    case TIDE_TRACEQL_LT:
        return order < 0;
    case TIDE_TRACEQL_LE:
        return order <= 0;
    case TIDE_TRACEQL_GT:
        return order > 0;
    default:
        return order >= 0;
    }
}

/* Reads a string as an id, so that neither leading zeros nor the case of its digits matter. */
static struct tide_traceql_value id_of(struct tide_traceql_value value)
{
    struct tide_traceql_value id = {.type = TIDE_TRACEQL_ID};

    return value.type == TIDE_TRACEQL_STRING && tide_trace_id_parse(value.bytes, &id.id) ? id
                                                                                         : value;
}

static bool compare(enum tide_traceql_op op, struct tide_traceql_value a,
                    struct tide_traceql_value b)
{
    if (tide_traceql_is_numeric(a.type) && tide_traceql_is_numeric(b.type)) {
        const double x = number_of(a), y = number_of(b);

        if (a.type != TIDE_TRACEQL_FLOAT && b.type != TIDE_TRACEQL_FLOAT)
            return holds(op, ORDER(a.integer, b.integer));
        return isnan(x) || isnan(y) ? op == TIDE_TRACEQL_NE : holds(op, ORDER(x, y));
    }
    if (a.type == TIDE_TRACEQL_ID || b.type == TIDE_TRACEQL_ID) {
        a = id_of(a);
        b = id_of(b);
        if (a.type == TIDE_TRACEQL_STRING || b.type == TIDE_TRACEQL_STRING)
            return op == TIDE_TRACEQL_NE;
    }
    if (a.type != b.type || a.type == TIDE_TRACEQL_NIL || a.type == TIDE_TRACEQL_ARRAY)
        return false;
    if (a.type == TIDE_TRACEQL_STRING && op <= TIDE_TRACEQL_NE)
        return tide_slice_eq(a.bytes, b.bytes) == (op == TIDE_TRACEQL_EQ);
    if (a.type != TIDE_TRACEQL_STRING && a.type != TIDE_TRACEQL_ID && op > TIDE_TRACEQL_NE)
        return false;
    return holds(op, tide_traceql_value_order(a, b));
}

struct tide_traceql_value tide_traceql_negate(struct tide_traceql_value value)
{
    if (!tide_traceql_is_numeric(value.type))
        return (struct tide_traceql_value){0};
    return value.type == TIDE_TRACEQL_FLOAT
               ? tide_traceql_float(-value.number)
               : tide_traceql_integer(value.type, (int64_t)(0 - (uint64_t)value.integer));
}

/* Integers wrap around. */
static struct tide_traceql_value calculate_integers(enum tide_traceql_op op, int64_t a, int64_t b)
{
    uint64_t result;

    if (op == TIDE_TRACEQL_ADD)
        result = (uint64_t)a + (uint64_t)b;
    else if (op == TIDE_TRACEQL_SUBTRACT)
        result = (uint64_t)a - (uint64_t)b;
    else if (op == TIDE_TRACEQL_MULTIPLY)
        result = (uint64_t)a * (uint64_t)b;
    else if (b == 0)
        return (struct tide_traceql_value){0};
    else if (b == -1) /* The processor traps if it divides INT64_MIN by it. */
        result = op == TIDE_TRACEQL_DIVIDE ? 0 - (uint64_t)a : 0;
    else
        result = (uint64_t)(op == TIDE_TRACEQL_DIVIDE ? a / b : a % b);
    return tide_traceql_integer(TIDE_TRACEQL_INT, (int64_t)result);
}

static double calculate(enum tide_traceql_op op, double a, double b)
{
    switch (op) {
    case TIDE_TRACEQL_ADD:
        return a + b;
    case TIDE_TRACEQL_SUBTRACT:
        return a - b;
    case TIDE_TRACEQL_MULTIPLY:
        return a * b;
    case TIDE_TRACEQL_DIVIDE:
        return a / b;
    case TIDE_TRACEQL_MODULO:
        return fmod(a, b);
    default:
        return pow(a, b);
    }
}

struct tide_traceql_value tide_traceql_apply(enum tide_traceql_op op, struct tide_traceql_value a,
                                             struct tide_traceql_value b)
{
    if (tide_traceql_is_comparison(op))
        return tide_traceql_integer(TIDE_TRACEQL_BOOL, compare(op, a, b));
    if (!tide_traceql_is_numeric(a.type) || !tide_traceql_is_numeric(b.type))
        return (struct tide_traceql_value){0};
    if (a.type == TIDE_TRACEQL_INT && b.type == TIDE_TRACEQL_INT && op != TIDE_TRACEQL_POWER)
        return calculate_integers(op, a.integer, b.integer);
    return tide_traceql_float(calculate(op, number_of(a), number_of(b)));
}
