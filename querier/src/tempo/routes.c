/* The routes of Tempo's API. */
#include "tempo_private.h"

static void handle_echo(void *querier, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)querier;
    tide_buf_str(&body, "echo\n");
    tide_http_respond(x, 200, "text/plain; charset=utf-8", &body);
}

/* Grafana does not escape the slashes in the name of a tag, so its paths end in **. Its test of a
 * data source calls echo, which therefore needs the same permission as queries. */
const struct endpoint tide__tempo_endpoints[] = {
    {"GET", "/tempo/api/echo", TIDE_HTTP_READ, TIDE_HTTP_SHARED, NULL, handle_echo},
    {"GET", "/tempo/api/status/buildinfo", TIDE_HTTP_AUTHENTICATED, TIDE_HTTP_SHARED, NULL,
     tide__handle_version},
    {"GET", "/tempo/api/traces/*", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_trace, NULL},
    {"GET", "/tempo/api/v2/traces/*", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_trace_v2,
     NULL},
    {"GET,POST", "/tempo/api/search", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_search, NULL},
    {"GET,POST", "/tempo/api/search/tags", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_tags,
     NULL},
    {"GET,POST", "/tempo/api/v2/search/tags", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__tempo_tags_v2, NULL},
    {"GET,POST", "/tempo/api/search/tag/**", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_values,
     NULL},
    {"GET,POST", "/tempo/api/v2/search/tag/**", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__tempo_values_v2, NULL},
    {"GET,POST", "/tempo/api/metrics/query", TIDE_HTTP_READ, TIDE_HTTP_FILTERS, tide__tempo_query,
     NULL},
    {"GET,POST", "/tempo/api/metrics/query_range", TIDE_HTTP_READ, TIDE_HTTP_FILTERS,
     tide__tempo_query_range, NULL},
    {"POST,PUT", "/api/v1/admin/traces/delete?query&trace_id+&start&end&dry_run", TIDE_HTTP_ADMIN,
     TIDE_HTTP_REFUSES, NULL, tide__handle_delete_spans},
    {NULL, NULL, TIDE_HTTP_UNDECLARED, TIDE_HTTP_REFUSES, NULL, NULL},
};
