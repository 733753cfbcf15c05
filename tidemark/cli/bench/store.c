#include "store.h"

#include "api.h"

#include <stdio.h>

struct kind {
    const char *name;
    const char *metric;  /* Only this kind of store has it. */
    const char *version; /* The label with its version. */
    const char *write_path;
    const char *query_prefix;
};

/* Others may expose Prometheus' metric, too, so it is the last one. Programs in Go have a label
 * `goversion` before `version`. */
static const struct kind kinds[] = {
    {"tidemark", "tide_build_info{", "version=\"", "/api/v1/write", ""},
    {"victoriametrics", "vm_app_version{", "short_version=\"", "/api/v1/write", ""},
    {"mimir", "mimir_build_info{", ",version=\"", "/api/v1/push", "/prometheus"},
    {"cortex", "cortex_build_info{", ",version=\"", "/api/v1/push", "/prometheus"},
    {"prometheus", "prometheus_build_info{", ",version=\"", "/api/v1/write", ""},
};

/* Copies the value of a label behind `at`, if it stands in the same line. */
static void copy_version(const char *at, const char *label, char *out, size_t size)
{
    const char *end = strchr(at, '\n');
    const char *value = strstr(at, label);

    if (value == NULL || (end != NULL && value > end))
        return;
    value += strlen(label);
    (void)snprintf(out, size, "%.*s", (int)strcspn(value, "\"\n"), value);
}

enum tide_err store_find(struct store *store, struct tide_diag *diag)
{
    const struct kind *kind = NULL;
    struct api api = {0};
    struct tide_diag cause = {""};
    enum tide_err err = api_open(&store->client, "", &api, &cause);

    if (err == TIDE_OK)
        err = api_get(&api, "/metrics", &cause);
    if (err == TIDE_ERR_NOT_FOUND) /* It has no metrics, or does not expose them. */
        err = TIDE_OK;
    else if (err != TIDE_OK)
        tide_diag_set(diag, "%s", cause.text);
    else if (api.answer.ptr != NULL)
        for (size_t i = 0; kind == NULL && i < sizeof(kinds) / sizeof(kinds[0]); i++) {
            const char *line = strstr((const char *)api.answer.ptr, kinds[i].metric);

            if (line == NULL)
                continue;
            kind = &kinds[i];
            copy_version(line, kind->version, store->version, sizeof(store->version));
        }
    store->name = kind == NULL ? "unknown" : kind->name;
    if (store->write_path == NULL)
        store->write_path = kind == NULL ? "/api/v1/write" : kind->write_path;
    store->query_prefix = kind == NULL || store->query_url != NULL ? "" : kind->query_prefix;
    store->reader = store->client;
    if (store->query_url != NULL)
        store->reader.url = store->query_url;
    api_close(&api);
    return err;
}
