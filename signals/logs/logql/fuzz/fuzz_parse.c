/* Any text is a query, or has an error with a message. Both printed forms of a query parse, and are
 * then printed as the query was. It needs little stack, time and memory. */
#include "fuzz_limits.h"

#include "tide/logql/parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(struct tide_slice text)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf forms[2] = {{0}, {0}};
    struct tide_diag diag = {{0}};
    struct tide_logql query;

    if (tide_logql_parse(text, NULL, arena, &query, &diag) != TIDE_OK) {
        TIDE_ASSERT(diag.text[0] != '\0');
        tide_arena_free(arena);
        return;
    }
    tide_logql_print(query.root, &forms[0]);
    tide_logql_format(query.root, &forms[1]);
    tide_logql_release(&query);
    for (size_t i = 0; i < 2; i++) {
        struct tide_buf again = {0};

        TIDE_ASSERT(tide_logql_parse(tide_buf_view(&forms[i]), NULL, arena, &query, NULL) ==
                    TIDE_OK);
        tide_logql_print(query.root, &again);
        TIDE_ASSERT(tide_slice_eq(tide_buf_view(&again), tide_buf_view(&forms[0])));
        tide_logql_release(&query);
        tide_buf_deinit(&again);
    }
    tide_buf_deinit(&forms[0]);
    tide_buf_deinit(&forms[1]);
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_with_limits(check, (struct tide_slice){data, size}, 512);
    return 0;
}
