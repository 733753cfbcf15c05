/* The ruler's HTTP API. routes.c has the table of routes. The context of each handler is the ruler.
 */
#ifndef TIDE_RULER_API_API_PRIVATE_H
#define TIDE_RULER_API_API_PRIVATE_H

#include "ruler_private.h"

#include "tide/promql/parse.h"

/* ---- prometheus.c: rules, alerts, Alertmanagers and silences ---- */

void tide__handle_rules(void *context, struct tide_http_exchange *x);
void tide__handle_alerts(void *context, struct tide_http_exchange *x);
void tide__handle_alertmanagers(void *context, struct tide_http_exchange *x);
void tide__handle_notifications(void *context, struct tide_http_exchange *x);
void tide__handle_silences(void *context, struct tide_http_exchange *x);

/* ---- rules_json.c: the data of those responses ---- */

/* The groups and rules that a client selects. Empty lists select everything. */
struct tide__rules_filter {
    struct tide_slice tenant; /* It may be restricted (tide/labels/policy.h). */
    bool alerting, recording; /* The kinds of rules. */
    bool exclude_alerts;
    const struct tide_slice *names; /* Names of rules. */
    size_t name_count;
    const struct tide_slice *groups;
    size_t group_count;
    const struct tide_slice *files;
    size_t file_count;
    struct tide_promql *selectors; /* One of them must match the labels of the rule. */
    size_t selector_count;
    uint64_t groups_max;          /* 0: all. */
    struct tide_slice next_token; /* The previous page ended here. Empty: the first page. */
};

/* Both write the value of "data", and block while they read the KV store. Errors with diag: those
 * of the KV store; TIDE_ERR_INVALID, next_token is unknown. */
TIDE_CHECK_RESULT enum tide_err tide__rules_write_json(struct tide_ruler *ruler,
                                                       const struct tide__rules_filter *filter,
                                                       struct tide_json *json,
                                                       struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__alerts_write_json(struct tide_ruler *ruler,
                                                        struct tide_slice tenant,
                                                        struct tide_json *json,
                                                        struct tide_diag *diag);

/* ---- rule_group_config.c: the APIs of Mimir and Loki for managing rule groups ---- */

/* The groups below these paths are LogQL. Grafana uses the second one. */
#define TIDE__LOKI_RULES "/loki/api/v1/rules"
#define TIDE__LOKI_LEGACY_RULES "/api/prom/rules"
static inline bool tide__is_loki_path(struct tide_slice path)
{
    return tide_slice_starts(path, TIDE_SLICE(TIDE__LOKI_RULES)) ||
           tide_slice_starts(path, TIDE_SLICE(TIDE__LOKI_LEGACY_RULES));
}

void tide__handle_groups_get(void *context, struct tide_http_exchange *x);
void tide__handle_group_post(void *context, struct tide_http_exchange *x);
void tide__handle_groups_delete(void *context, struct tide_http_exchange *x);
/* Responds with an error in plain text. */
void tide__respond_text_error(struct tide_http_exchange *x, enum tide_err err,
                              const struct tide_diag *diag);

/* ---- runbooks.c ---- */

void tide__handle_runbook(void *context, struct tide_http_exchange *x);

/* ---- backfill.c: docs/reference/api.md, "Backfilling rules" ---- */

void tide__backfill_list(void *context, struct tide_http_exchange *x);
void tide__backfill_step(void *context, struct tide_http_exchange *x);

/* Appends an encoded ruler.Group in which each rule has one alert, with only the worst state of its
 * own. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__state_summarize(struct tide_slice state,
                                                      struct tide_buf *out);

#endif
