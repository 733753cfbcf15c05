/* The signatures and properties of PromQL functions, and their lookup by name. */
#include "tide/promql/functions.h"

#include "tide/base/assert.h"
#include "tide/base/search.h"

/* Converts a letter of the function list to a type. */
static enum tide_promql_type type_of_letter(char letter)
{
    switch (letter) {
    case 'v':
        return TIDE_PROMQL_VECTOR;
    case 'm':
        return TIDE_PROMQL_MATRIX;
    case 's':
        return TIDE_PROMQL_SCALAR;
    case 't':
        return TIDE_PROMQL_STRING;
    default:
        return TIDE_PROMQL_NONE;
    }
}

const char *tide_promql_type_text(enum tide_promql_type type)
{
    switch (type) {
    case TIDE_PROMQL_SCALAR:
        return "scalar";
    case TIDE_PROMQL_VECTOR:
        return "instant vector";
    case TIDE_PROMQL_MATRIX:
        return "range vector";
    case TIDE_PROMQL_STRING:
        return "string";
    case TIDE_PROMQL_NONE:
        break;
    }
    return "none";
}

struct fn_row {
    const char *name;
    const char *args;
    int variadic;
    char result;
    bool experimental;
    struct tide_fn_properties properties;
};

enum status { STATUS_STABLE, STATUS_EXPERIMENTAL };

/* The prefixes make sure that each column has a constant of its own enum. */
#define FN_ROW(id, name, args, variadic, result, status, series, depends, reads, modifiers,        \
               histograms, notes, trend, events, determined, code)                                 \
    {#name,                                                                                        \
     args,                                                                                         \
     variadic,                                                                                     \
     result,                                                                                       \
     STATUS_##status == STATUS_EXPERIMENTAL,                                                       \
     {TIDE_SERIES_##series, TIDE_DEPENDS_##depends, TIDE_READS_##reads,                            \
      TIDE_MODIFIERS_##modifiers, TIDE_HISTOGRAMS_##histograms, TIDE_NOTES_##notes,                \
      TIDE_TREND_##trend, TIDE_EVENTS_##events}},
static const struct fn_row fn_rows[TIDE_FN_ROWS] = {TIDE_PROMQL_FUNCTION_MAP(FN_ROW)};

const struct tide_fn_properties *tide_fn_properties(enum tide_fn fn)
{
    TIDE_ASSERT(fn < TIDE_FN_ROWS);
    return &fn_rows[fn].properties;
}

struct tide_fn_signature tide_fn_signature(enum tide_fn fn)
{
    const struct fn_row *row;
    struct tide_fn_signature signature = {0};

    TIDE_ASSERT(fn < TIDE_FN_ROWS);
    row = &fn_rows[fn];
    signature.name = row->name;
    signature.variadic = row->variadic;
    signature.result = type_of_letter(row->result);
    signature.experimental = row->experimental;
    for (const char *letter = row->args; *letter != '\0'; letter++) {
        TIDE_ASSERT(signature.arg_count < TIDE_FN_ARGS_LISTED_MAX);
        signature.arg_types[signature.arg_count++] = type_of_letter(*letter);
    }
    return signature;
}

/* Uses binary search, because Prometheus' functions are sorted by name. */
bool tide_fn_find(struct tide_slice name, enum tide_fn *out)
{
    size_t at;

    TIDE_FIND(at, TIDE_FN_COUNT, tide_slice_cmp(tide_slice_str(fn_rows[at].name), name));
    for (size_t own = TIDE_FN_COUNT; at == SIZE_MAX && own < TIDE_FN_ROWS; own++)
        if (tide_slice_eq(name, tide_slice_str(fn_rows[own].name)))
            at = own;
    if (at != SIZE_MAX)
        *out = (enum tide_fn)at;
    return at != SIZE_MAX;
}
