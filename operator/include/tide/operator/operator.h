/* Runs the resources of the Prometheus Operator without the Operator: watches ServiceMonitors,
 * PodMonitors, Probes, ScrapeConfigs and PrometheusRules, and turns them into the jobs of the
 * scraper and the groups of the ruler. docs/how-to/operator.md describes the behaviour, and
 * docs/design/operator.md the reasons.
 * Source: Prometheus Operator 0.93 documentation, "API reference". */
#ifndef TIDE_OPERATOR_OPERATOR_H
#define TIDE_OPERATOR_OPERATOR_H

#include "tide/ruler/ruler.h"
#include "tide/scraper/scraper.h"

/* Which objects are selected, and what they may do: fields of the resource Prometheus. */
struct tide_operator_settings;

/* Reads a file. Errors with diag, which names the file: TIDE_ERR_INVALID; those of
 * tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide_operator_settings_load(const char *path,
                                                            struct tide_operator_settings **out,
                                                            struct tide_diag *diag);
void tide_operator_settings_free(struct tide_operator_settings *settings); /* NULL is allowed. */

struct tide_operator;

/* Pointers are borrowed until free. */
struct tide_operator_options {
    /* NULL: this process watches nothing, and only reports what other processes have found. */
    const struct tide_operator_settings *settings;
    /* The rules belong to this tenant. Other tenants see no objects in the API. */
    struct tide_slice tenant;
    /* Replaces the jobs of all objects. It borrows the configurations during the call. If it
     * fails, it is called again later. NULL: this process does not scrape. */
    enum tide_err (*apply_jobs)(void *context, struct tide_scrape_config *const *configs,
                                size_t count);
    void *context;
    /* The file that keeps the objects with jobs, for a start while the API server is unreachable.
     * Only borrowed by tide_operator_new(). */
    const char *cache_path;
    struct tide_ruler *ruler;       /* NULL: this process evaluates no rules. */
    struct tide_cluster_view *view; /* NULL: there is no cluster. */
    /* Returns the tenants of a request. Errors: TIDE_ERR_INVALID with diag. */
    enum tide_err (*tenant_of)(const struct tide_http_exchange *x, struct tide_slice *out,
                               struct tide_diag *diag);
};

/* Makes an operator that watches nothing yet. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_operator_new(const struct tide_operator_options *options,
                                                  struct tide_operator **out);
/* Begins to watch, on threads of its own. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_operator_start(struct tide_operator *op);
/* Waits for a change that is being applied, and applies no more. NULL is allowed. */
void tide_operator_stop(struct tide_operator *op);
void tide_operator_free(struct tide_operator *op); /* NULL is allowed. */

/* Adds the route that lists the objects with their states. */
void tide_operator_routes(struct tide_operator *op, struct tide_http_routes *routes);
/* Handles a broadcast. Returns false if it is about something else. Threads: any. */
bool tide_operator_respond(struct tide_operator *op, const struct tide_cluster_request *request,
                           struct tide_buf *out);

#endif
