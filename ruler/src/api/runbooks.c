/* Serves the runbook of each built-in alert, so that its link works wherever Tidemark runs. */
#include "api_private.h"

#include "tide/base/text.h"

extern const char tide__ruler_alerts_md[]; /* The text of docs/reference/alerts.md. */

/* Returns the section whose heading is a name, or an empty slice. */
static struct tide_slice section_of(struct tide_slice name)
{
    const struct tide_slice mark = TIDE_SLICE("\n## ");
    struct tide_slice rest = tide_slice_str(tide__ruler_alerts_md);

    for (size_t at; (at = tide_slice_find(rest, mark)) != SIZE_MAX;) {
        rest = tide_slice_from(rest, at + mark.len);
        if (!tide_slice_eq((struct tide_slice){rest.ptr, tide_slice_find(rest, TIDE_SLICE("\n"))},
                           name))
            continue;
        at = tide_slice_find(rest, mark);
        return (struct tide_slice){rest.ptr, at == SIZE_MAX ? rest.len : at};
    }
    return TIDE_SLICE("");
}

void tide__handle_runbook(void *, struct tide_http_exchange *x)
{
    const struct tide_slice section = section_of(tide_http_path_arg(x));
    struct tide_buf body = {0};

    tide_buf_slice(&body, section.len > 0 ? section : TIDE_SLICE("there is no such alert\n"));
    tide_http_respond(x, section.len > 0 ? 200 : 404, "text/plain; charset=utf-8", &body);
}
