/* Any text is a query, or has an error with a position. Parsing needs little stack, time and
 * memory. fuzz_traces_wire of traceengine also evaluates queries. */
#include "fuzz_limits.h"

#include "tide/traceql/parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(struct tide_slice text)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag diag = {{0}};
    struct tide_traceql query;
    const enum tide_err err = tide_traceql_parse(text, NULL, arena, &query, &diag);

    if (err == TIDE_OK) {
        TIDE_ASSERT(query.root->height <= TIDE_TRACEQL_DEPTH_MAX);
        TIDE_ASSERT(query.root->op >= TIDE_TRACEQL_FILTER);
        TIDE_ASSERT(tide_traceql_is_series(query.root) == (query.metric_count > 0));
    } else {
        TIDE_ASSERT(err == TIDE_ERR_INVALID);
        TIDE_ASSERT(
            tide_slice_starts(tide_slice_str(diag.text), TIDE_SLICE("parse error at line")));
    }
    tide_traceql_release(&query);
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_with_limits(check, (struct tide_slice){data, size}, 512);
    return 0;
}
