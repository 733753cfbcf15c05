/* The receivers of spans, as docs/how-to/sending-traces.md describes them. */
#ifndef TIDE_DISTRIBUTOR_TRACES_H
#define TIDE_DISTRIBUTOR_TRACES_H

#include "tide/distributor/distributor.h"

/* Adds the routes of OTLP and Zipkin. */
void tide_distributor_trace_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                   struct tide_http_routes *routes);

/* Implements tide_tracing_options.store, with the tenant TIDE_TENANT_INTERNAL. It waits for the
 * shards. Threads: any. */
bool tide_distributor_store_own_spans(void *distributor, struct tide_slice request);

/* ---- Jaeger's agent: Thrift in UDP datagrams ---- */

struct tide_jaeger_agent;

#define TIDE_JAEGER_AGENT_PORTS 2u

struct tide_jaeger_agent_options {
    struct tide_distributor *distributor; /* Borrowed until the agent is freed, like the tenant. */
    const char *tenant;                   /* A valid name. */
    /* Addresses as for tide_listen(), or NULL. Each takes both protocols of Thrift. */
    const char *listen[TIDE_JAEGER_AGENT_PORTS];
};

/* Starts to receive datagrams. They wait in a bounded queue while the shards do not take them;
 * those that do not fit are dropped and counted. Errors: those of tide_listen(), with diag;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_jaeger_agent_new(const struct tide_jaeger_agent_options *options,
                      struct tide_jaeger_agent **out, struct tide_diag *diag);
/* Stops receiving, tries once more to store what is queued, and frees the agent. NULL is allowed.
 */
void tide_jaeger_agent_free(struct tide_jaeger_agent *agent);

#endif
