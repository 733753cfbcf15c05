/* The distributor: receives write requests, validates them, hashes each series, log stream or trace
 * to its shard and responds when the shards have the data on disk. Source: Prometheus
 * Remote-Write 1.0 and 2.0 specifications. */
#ifndef TIDE_DISTRIBUTOR_DISTRIBUTOR_H
#define TIDE_DISTRIBUTOR_DISTRIBUTOR_H

#include "tide/codec/json.h"
#include "tide/distributor/otlp.h"
#include "tide/formats/scraped_write.h"
#include "tide/formats/write_request.h"
#include "tide/http/routes.h"
#include "tide/model/push.h"
#include "tide/relabel/tenant_relabel.h"
#include "tide/signal/catalog.h"
#include "tide/tenant/tenant.h"
#include "tide/tenant/usage.h"

struct tide_distributor;

/* What is added to logs that do not have it, as Loki adds it. */
struct tide_logs_discovery {
    bool service_name; /* The label service_name. */
    bool levels;       /* The structured metadata detected_level. */
};

/* How far the timestamps of log entries and spans may be behind and ahead of the clock. 0: no
 * limit.
 */
struct tide_write_window {
    int64_t age_ms_max, future_skew_ms_max;
};

struct tide_distributor_options {
    const struct tide_push_sink *sink;      /* Borrowed until free. */
    const struct tide_push_sink *bulk_sink; /* The same for logs and traces. NULL: `sink`. */
    uint64_t identity_seed; /* Seeds the identities of series. It is the same in the whole cluster
                               and never changes. */
    struct tide_write_limits limits;
    struct tide_limits *tenant_limits; /* Per-tenant overrides. Borrowed. May be NULL. */
    struct tide_usage *usage;          /* Receives each tenant's usage of its limits. Borrowed. */
    struct tide_tenant_relabel
        *tenant_relabel; /* Relabeling rules, or NULL. Copied as a reference. */
    uint32_t
        /* Maximum number of series whose references are cached. Each takes about 32 bytes. */
        cache_series_max;
    /* Limit for the bodies of all in-flight requests, as they were received. When
     * it is reached, requests are rejected with TIDE_ERR_UNAVAILABLE. While several tenants have
     * requests, one that has used its share is rejected with TIDE_ERR_LIMIT. The sender may try
     * again at once in both cases. Logs and traces each have as much again. 0: 64 MiB. */
    uint64_t in_flight_bytes_max;
    /* Called before a body is decoded, to reject requests while memory or disk space is short. Any
     * result but TIDE_OK rejects the request with this error, and diag says why. May be NULL. */
    enum tide_err (*admit)(void *context, struct tide_diag *diag);
    void *admit_context;
    const struct tide_otlp_options
        *otlp; /* How OTLP is translated. Borrowed; NULL: the defaults. */
    struct tide_logs_discovery logs_discovery;
    /* Attributes of OTLP resources that become labels of logs, besides the usual ones. Borrowed. */
    const char *const *logs_promoted;
    size_t logs_promoted_count;
    bool exports_accounting; /* It serves the metrics by tenant. Only one in a process may. */
    /* Called for each request with logs or spans. NULL: any timestamp is accepted. */
    struct tide_write_window (*window)(void *context, struct tide_slice tenant,
                                       enum tide_signal_id signal);
    void *window_context;
};

TIDE_CHECK_RESULT enum tide_err tide_distributor_new(const struct tide_distributor_options *options,
                                                     struct tide_distributor **out);
/* Sets the limits for requests that begin from now on. Threads: any. */
void tide_distributor_limits_set(struct tide_distributor *distributor,
                                 const struct tide_write_limits *limits);
/* Does the same for relabeling rules. tenant_relabel may be NULL. */
void tide_distributor_relabel_set(struct tide_distributor *distributor,
                                  struct tide_tenant_relabel *tenant_relabel);
/* Frees the distributor. The HTTP server must have stopped, and the sink must have completed all
 * pushes. */
void tide_distributor_free(struct tide_distributor *distributor);

/* Adds the routes that receive samples, as docs/reference/api.md describes them. */
void tide_distributor_metric_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                    struct tide_http_routes *routes);

/* Returns the sink for the scraper of this process. */
struct tide_scraped_sink tide_distributor_scraped_sink(struct tide_distributor *distributor);

/* Adds the routes that receive logs, as docs/how-to/sending-logs.md describes them. */
void tide_distributor_log_routes(struct tide_distributor *distributor, size_t body_bytes_max,
                                 struct tide_http_routes *routes);

/* Implements tide_http_options.rejected, with the distributor as its context: counts, lists and
 * logs a write that has not reached its handler, and words the error as its protocol does. */
const char *tide_distributor_http_rejected(void *context, struct tide_http_exchange *x,
                                           const struct tide_http_rejection *rejection,
                                           struct tide_buf *body);

/* Writes an array with what each sender of a tenant has sent, as docs/reference/api.md describes
 * it. Senders are forgotten if there are too many. Threads: any. */
void tide_distributor_senders_write_json(struct tide_distributor *distributor,
                                         struct tide_slice tenant, struct tide_json *json);

/* Gets the tenant from the header X-Scope-OrgID, or "anonymous" if the request does not have it.
 * Errors: those of tide_tenant_check(). */
TIDE_CHECK_RESULT enum tide_err tide_tenant_of(const struct tide_http_exchange *x,
                                               struct tide_slice *out, struct tide_diag *diag);
/* Does the same for calls that may read several tenants, such as "a|b". */
TIDE_CHECK_RESULT enum tide_err tide_tenants_of(const struct tide_http_exchange *x,
                                                struct tide_slice *out, struct tide_diag *diag);

#endif
