/* The table of the ruler's HTTP routes. */
#include "api_private.h"

#include "silences/silences_private.h"

/* Room for a group, and for the request around it. */
#define BODY_BYTES_MAX ((size_t)2 << 20)
/* Grafana's proxy adds the kind of its data source to each request. */
#define DELETE_PARAMS "?subtype"

void tide_ruler_routes(struct tide_ruler *ruler, struct tide_http_routes *routes)
{
    /* Changes do not use the pool for queries, so that pages of other sites cannot make them. */
    const struct tide_http_route table[] = {
        {"GET", "/config/v1/rules", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/config/v1/rules/**", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"POST", "/config/v1/rules/**", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE,
         BODY_BYTES_MAX, tide__handle_group_post, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", "/config/v1/rules/**" DELETE_PARAMS, TIDE_HTTP_CHANGE_RULES,
         TIDE_HTTP_POOL_WRITE, 0, tide__handle_groups_delete, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/rules", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_groups_get, ruler,
         TIDE_HTTP_REFUSES},
        {"GET", "/rules/**", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_groups_get,
         ruler, TIDE_HTTP_REFUSES},
        {"POST", "/rules/**", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE, BODY_BYTES_MAX,
         tide__handle_group_post, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", "/rules/**" DELETE_PARAMS, TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE, 0,
         tide__handle_groups_delete, ruler, TIDE_HTTP_REFUSES},
        {"GET", TIDE__LOKI_RULES, TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_groups_get,
         ruler, TIDE_HTTP_REFUSES},
        {"GET", TIDE__LOKI_RULES "/**", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"POST", TIDE__LOKI_RULES "/**", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE,
         BODY_BYTES_MAX, tide__handle_group_post, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", TIDE__LOKI_RULES "/**" DELETE_PARAMS, TIDE_HTTP_CHANGE_RULES,
         TIDE_HTTP_POOL_WRITE, 0, tide__handle_groups_delete, ruler, TIDE_HTTP_REFUSES},
        {"GET", TIDE__LOKI_LEGACY_RULES, TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"GET", TIDE__LOKI_LEGACY_RULES "/**", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"POST", TIDE__LOKI_LEGACY_RULES "/**", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE,
         BODY_BYTES_MAX, tide__handle_group_post, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", TIDE__LOKI_LEGACY_RULES "/**" DELETE_PARAMS, TIDE_HTTP_CHANGE_RULES,
         TIDE_HTTP_POOL_WRITE, 0, tide__handle_groups_delete, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/rules", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_rules, ruler,
         TIDE_HTTP_FILTERS},
        {"GET", "/api/v1/alerts", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_alerts,
         ruler, TIDE_HTTP_FILTERS},
        {"GET", "/runbooks/*", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_POOL_ADMIN, 0,
         tide__handle_runbook, NULL, TIDE_HTTP_SHARED},
        {"GET", "/api/v1/alertmanagers", TIDE_HTTP_READ_ALL, TIDE_HTTP_POOL_ADMIN, 0,
         tide__handle_alertmanagers, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/status/notifications", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_notifications, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/silences", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tide__handle_silences,
         ruler, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/silences", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_ADMIN,
         TIDE__SILENCE_BYTES_MAX, tide__handle_silences, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", "/api/v1/silences/*", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_ADMIN, 0,
         tide__handle_silences, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/rules/**", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0,
         tide__handle_groups_get, ruler, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/rules/**", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE, BODY_BYTES_MAX,
         tide__handle_group_post, ruler, TIDE_HTTP_REFUSES},
        {"DELETE", "/api/v1/rules/**" DELETE_PARAMS, TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_WRITE,
         0, tide__handle_groups_delete, ruler, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/ruler/backfill", TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_QUERY, 0,
         tide__backfill_list, ruler, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/ruler/backfill?file=&group=&rule=&logql&start&end",
         TIDE_HTTP_CHANGE_RULES, TIDE_HTTP_POOL_ADMIN, 0, tide__backfill_step, ruler,
         TIDE_HTTP_REFUSES},
    };

    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
        if (!ruler->options.refuses_logql || !tide__is_loki_path(tide_slice_str(table[i].path)))
            tide_http_routes_add(routes, &table[i], 1);
}
