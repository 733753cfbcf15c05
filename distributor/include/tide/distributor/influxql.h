/* The statements of InfluxQL that senders use before they write. Any database can be written to,
 * but some clients create theirs and write only if it is then listed. */
#ifndef TIDE_DISTRIBUTOR_INFLUXQL_H
#define TIDE_DISTRIBUTOR_INFLUXQL_H

#include "tide/http/server.h"
#include "tide/signal/kv.h"

/* Responds to the statement in the parameter q. CREATE DATABASE keeps the name in the KV store,
 * SHOW DATABASES lists the tenant's, and all others have an empty result. Threads: any; it blocks.
 */
void tide_influxql_handle(const struct tide_kv *kv, struct tide_http_exchange *x);

#endif
