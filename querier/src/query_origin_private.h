/* Who has asked a query, from where, and for which time range. The lists of queries and the log of
 * slow queries have this, so that an operator can find the panel behind a query and repeat it. */
#ifndef TIDE_QUERY_ORIGIN_PRIVATE_H
#define TIDE_QUERY_ORIGIN_PRIVATE_H

#include "tide/codec/json.h"
#include "tide/http/server.h"

/* A longer value is cut. It is enough for an e-mail address, and Grafana's ids have 40 bytes. */
#define TIDE__ORIGIN_VALUE_BYTES_MAX 95

enum tide__origin_field {
    TIDE__ORIGIN_USER,
    TIDE__ORIGIN_ADDRESS,
    /* The client claims these three in headers. Nothing checks them. */
    TIDE__ORIGIN_GRAFANA_USER,
    TIDE__ORIGIN_DASHBOARD,
    TIDE__ORIGIN_PANEL,
    /* These are the parameters as they were sent. The time of an instant query is its end. */
    TIDE__ORIGIN_START,
    TIDE__ORIGIN_END,
    TIDE__ORIGIN_STEP,
    TIDE__ORIGIN_FIELD_COUNT
};

/* Has copies, so it can outlive its request. A value that the request lacks is empty. */
struct tide__query_origin {
    char values[TIDE__ORIGIN_FIELD_COUNT][TIDE__ORIGIN_VALUE_BYTES_MAX + 1];
};

/* Copies the origin of a request, which may still wait in its queue. */
void tide__query_origin_read(const struct tide_http_exchange *x, struct tide__query_origin *out);
/* Writes the values that are not empty as fields of the open object. */
void tide__query_origin_write(const struct tide__query_origin *origin, struct tide_json *json);

#endif
