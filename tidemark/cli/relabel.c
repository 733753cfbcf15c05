#include "cli.h"

#include "tide/promql/parse.h"

#include <stdio.h>

enum tide_err relabel_show(const struct tide_tenant_relabel *tenant_relabel, const char *series,
                           const char *tenant, struct tide_diag *diag)
{
    const struct tide_tenant_relabel_rules lists = tide_tenant_relabel_find(
        tenant_relabel, tide_slice_str(tenant != NULL ? tenant : "anonymous"));
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag cause = {{0}};
    struct tide_buf text = {0};
    struct tide_labels labels = {NULL, 0};
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY
                      : tide_promql_parse_series(tide_slice_str(series), arena, &labels, &cause);

    if (err != TIDE_OK) {
        tide_arena_free(arena);
        return tide_diag_err(diag, err, "--relabel: %s", cause.text);
    }
    err = tide_tenant_relabel_apply(&lists, labels, arena, &labels);
    if (err == TIDE_OK)
        tide_labels_print(labels, &text);
    if (err == TIDE_OK)
        printf("%.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    else if (err == TIDE_END)
        puts("dropped");
    tide_buf_deinit(&text);
    tide_arena_free(arena);
    return err == TIDE_END ? TIDE_OK : err;
}
