#ifndef TIDE_DASHBOARDS_PRIVATE_H
#define TIDE_DASHBOARDS_PRIVATE_H

#include "tide/dashboards/dashboards.h"

#include "tide/codec/json_reader.h"

/* The number of dashboards in the directory, and of those that one tenant uploads. */
#define TIDE__DASHBOARDS_MAX 500u
/* Further tags of a dashboard are not listed. */
#define TIDE__DASHBOARD_TAGS_MAX 16u

/* What a list says about a dashboard. All slices are borrowed. */
struct tide__dashboard_summary {
    struct tide_slice uid, title;
    struct tide_slice tags[TIDE__DASHBOARD_TAGS_MAX];
    size_t tag_count;
    uint64_t version; /* The KV entry has this version. 0: the dashboard is not uploaded. */
};

/* ---- model.c ---- */

/* A parsed dashboard. It points into itself and into its reader, so it must not be copied. */
struct tide__dashboard {
    struct tide__dashboard_summary summary;
    const struct tide_json_value *root;
    char derived_uid[17]; /* For a dashboard without a uid: a hash of its title. */
};

/* Parses a dashboard, which may be wrapped in {"dashboard": …} or be a resource with "spec". Errors
 * with diag: TIDE_ERR_INVALID, TIDE_ERR_TOO_LARGE. Without: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__dashboard_parse(struct tide_json_reader *reader,
                                                      struct tide_slice text,
                                                      struct tide__dashboard *out,
                                                      struct tide_diag *diag);
/* Appends the dashboard as compact JSON. It is valid even if the parsed text only nearly was. */
void tide__dashboard_write(const struct tide__dashboard *dashboard, struct tide_buf *out);

/* ---- directory.c ---- */

struct tide__dashboard_visitor {
    /* Receives a dashboard, which is borrowed during the call. Returns whether to go on. */
    bool (*visit)(void *context, const struct tide__dashboard *dashboard);
    /* Receives the reason why a file or the directory is skipped. May be NULL. */
    void (*skip)(void *context, const char *reason);
    void *context;
};

/* Visits the files of a directory in the order of their names. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__dashboard_directory_visit(const char *directory,
                                const struct tide__dashboard_visitor *visitor);

/* ---- store.c. All functions also have the errors of struct tide_kv. ---- */

/* In place of an expected version: a dashboard is written whatever its version is. */
#define TIDE__DASHBOARD_ANY_VERSION UINT64_MAX

typedef void (*tide__dashboard_sink)(void *context, const struct tide__dashboard_summary *summary);

/* Calls sink with each dashboard of a tenant. */
TIDE_CHECK_RESULT enum tide_err tide__dashboard_store_list(const struct tide_kv *kv,
                                                           struct tide_slice tenant,
                                                           tide__dashboard_sink sink, void *context,
                                                           struct tide_diag *diag);
/* Appends the JSON of a dashboard to out. Errors: TIDE_ERR_NOT_FOUND, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err
tide__dashboard_store_get(const struct tide_kv *kv, struct tide_slice tenant, struct tide_slice uid,
                          struct tide_buf *out, uint64_t *version, struct tide_diag *diag);
/* Writes a dashboard if the stored one has the version `expected`; 0 means that there is none. Gets
 * the new version. Errors: TIDE_ERR_EXISTS, the version differs; TIDE_ERR_INVALID, a limit is
 * reached. */
TIDE_CHECK_RESULT enum tide_err tide__dashboard_store_put(const struct tide_kv *kv,
                                                          struct tide_slice tenant,
                                                          const struct tide__dashboard *dashboard,
                                                          uint64_t expected, uint64_t *version,
                                                          struct tide_diag *diag);
/* Errors: TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide__dashboard_store_remove(const struct tide_kv *kv,
                                                             struct tide_slice tenant,
                                                             struct tide_slice uid,
                                                             struct tide_diag *diag);

#endif
