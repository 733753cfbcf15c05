/* The code of each function, from the last column of tide/promql/function_table.h. */
#include "range_histograms_private.h"
#include "rate_private.h"

#include "tide/base/assert.h"

#define CODE_RANGE(name) .range = tide__fn_##name
#define CODE_CHECKED_RANGE(name) CODE_RANGE(name), .check_range = tide__fn_##name##_check
#define CODE_MIXED(name, kernel) CODE_RANGE(name), .mixed = tide__mixed_##kernel
#define CODE_PREPARED(name, plan) CODE_MIXED(name, name), .prepare = tide__##plan##_prepare
#define CODE_SLIDING(name, code) CODE_##code, .slide = tide__slide_##name
#define CODE_DELTAS(kind, code) CODE_##code, .of_deltas = &tide__deltas_##kind
#define CODE_MAP(name) .map = tide__fn_##name
#define CODE_OF_HISTOGRAM(name) .of_histogram = tide__fn_##name
#define CODE_MATRIX(name) .matrix = tide__fn_##name
#define CODE_CHECKED_MATRIX(name) CODE_MATRIX(name), .check = tide__fn_##name##_check
#define CODE_SCALAR(name) .scalar = tide__fn_##name
#define CODE_DISTINCT_MATRIX(name) CODE_MATRIX(name), .keeps_rows_distinct = true
#define CODE_OPERATOR .range = NULL
#define ROW(id, name, args, variadic, result, status, series, depends, reads, modifiers,           \
            histograms, notes, trend, events, determined, code)                                    \
    {CODE_##code},

static const struct tide__function table[TIDE_FN_ROWS] = {TIDE_PROMQL_FUNCTION_MAP(ROW)};

const struct tide__function *tide__function(enum tide_fn fn)
{
    TIDE_ASSERT(fn < TIDE_FN_ROWS);
    return &table[fn];
}
