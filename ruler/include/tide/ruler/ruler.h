/* The ruler evaluates recording and alerting rules, writes their results to the store, and notifies
 * Alertmanagers of alerts. Sources: Prometheus documentation, "Recording rules" and "Alerting
 * rules"; Alertmanager API v2. */
#ifndef TIDE_RULER_RULER_H
#define TIDE_RULER_RULER_H

#include "tide/http/routes.h"
#include "tide/model/push.h"
#include "tide/model/source.h"
#include "tide/promql/engine.h"
#include "tide/signal/kv.h"
#include "tide/tenant/limits.h"

/* The section `ruler` of a configuration file: docs/reference/configuration.md. */
struct tide_ruler_settings;

/* Reads the section from the text of a configuration file, without the rule files that it names.
 * *out has defaults if there is no such section. Errors with diag: TIDE_ERR_INVALID, with line and
 * column; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ruler_settings_read(struct tide_slice text,
                                                         struct tide_ruler_settings **out,
                                                         struct tide_diag *diag);
/* Where the section comes from. */
struct tide_ruler_config_source {
    const char *path; /* The file, at whose directory relative paths start. NULL: there is none. */
    bool expand_env;  /* See struct tide_yaml. */
    struct tide_slice overrides; /* A YAML mapping with the keys that --set gives, or empty. */
    /* A prometheus.yml with more rule files, and with defaults for the section. NULL: none. */
    const char *prometheus_path;
    const char *prometheus_tenant; /* With it, the default of `tenant`. */
};
/* Does the same with a configuration file. Errors: the same, and those of tide_file_read(). diag
 * names the file. */
TIDE_CHECK_RESULT enum tide_err
tide_ruler_settings_load(const struct tide_ruler_config_source *source,
                         struct tide_ruler_settings **out, struct tide_diag *diag);
void tide_ruler_settings_free(struct tide_ruler_settings *settings); /* NULL is allowed. */
/* Checks all rule files that the settings name, and counts their rules. Errors with diag, which
 * names the file: as tide_ruler_settings_read(), also if it is missing; TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide_ruler_check(const struct tide_ruler_settings *settings,
                                                 size_t *rule_count, struct tide_diag *diag);
/* Appends the rule file that is generated from an SLO file. Errors with diag, which names the file:
 * those of tide_ruler_check(). */
TIDE_CHECK_RESULT enum tide_err tide_ruler_slo_rules(const char *path, struct tide_buf *out,
                                                     struct tide_diag *diag);

/* The series of a result. */
struct tide_lint_result {
    const struct tide_slice *values; /* First label value of each series; empty: no label. */
    size_t count;
};
/* A store that has the data for rules. */
struct tide_lint_source {
    void *context;
    /* Evaluates a query of a tenant whose result is a vector, now. The result is in arena. Errors
     * with diag: TIDE_ERR_EXECUTION, the query has failed; any other one ends the check. */
    enum tide_err (*query)(void *context, struct tide_slice tenant, struct tide_slice expr,
                           struct tide_arena *arena, struct tide_lint_result *out,
                           struct tide_diag *diag);
};
/* Looks for rules that cannot work with the data of a store: their metrics, labels or buckets do
 * not exist, for example. Appends a line for each problem, and for what may be one ("note:").
 * Errors: those of tide_ruler_check() and of the store. */
TIDE_CHECK_RESULT enum tide_err tide_ruler_lint(const struct tide_ruler_settings *settings,
                                                const struct tide_lint_source *store,
                                                struct tide_buf *report, uint64_t *faults,
                                                struct tide_diag *diag);

struct tide_cluster_request;
struct tide_cluster_view;
struct tide_logs_engine;
struct tide_ruler;

/* The scrapers for which rules wait. It is not used after tide_ruler_stop(). */
struct tide_ruler_scrapers {
    void *context;
    /* Returns whether a scraper may still write samples of a tenant up to a time. Those that have
     * stood still for patience_ms do not count, but set *is_stalled. It must not block. NULL: there
     * are no scrapers. */
    bool (*are_pending)(void *context, struct tide_slice tenant, int64_t until_ms,
                        int64_t patience_ms, bool *is_stalled);
};

/* All are borrowed until free. */
struct tide_ruler_options {
    struct tide_engine *engine;
    struct tide_logs_engine *logs; /* For the lines in alerts. NULL: templates cannot read any. */
    /* Loki's API is not served, and no group with a call of logql() can be uploaded. */
    bool refuses_logql;
    const struct tide_source *source; /* Heads and blocks. */
    const struct tide_push_sink *sink;
    uint64_t identity_seed;
    const struct tide_kv *kv; /* Stores the state of groups and rulers. It may have a standby. */
    const struct tide_kv *rules_kv; /* The same store without a standby, for rules. NULL: kv. */
    /* If rules_kv is unavailable at the start, the rules come from stale reads of it, or from a
     * file in which the ruler keeps a copy. Either may be NULL. The path is only borrowed by
     * tide_ruler_new(). */
    const struct tide_kv *stale_rules_kv;
    const char *cache_path;
    struct tide_limits *tenant_limits; /* For the interval of span metrics. May be NULL. */
    struct tide_cluster_view *cluster; /* For requests to other rulers. May be NULL. */
    /* The users, whose rights decide whether managed groups may read other tenants. May be NULL. */
    struct tide_auth *auth;
    bool is_shared;  /* Other processes have rulers, too: they share the groups. */
    bool evaluates;  /* If not, the ruler only serves the API. */
    bool takes_over; /* The store may have results of groups whose states are lost. */
    /* The interval of the built-in rules, which watch Tidemark's own metrics. 0: there are none. */
    int64_t builtin_interval_ms;
    uint32_t
        threads; /* At least 2. One tenant never has all of them. Spare threads are additional. */
    int64_t query_timeout_ms;
    uint64_t query_memory_bytes_max;
    /* Memory for the alerts and results of the groups that clients of one tenant manage. It is
     * raised to 16 MiB if it is less. */
    uint64_t tenant_memory_bytes_max;
    /* Returns the tenant of a request. Errors: TIDE_ERR_INVALID with diag. */
    enum tide_err (*tenant)(const struct tide_http_exchange *x, struct tide_slice *out,
                            struct tide_diag *diag);
    char url[288]; /* The default of external_url: the address of this process for users. */
    /* Called after each change of the rules. Built-in ones do not count. May be NULL. */
    void (*report_rules)(void *context, bool has_rules);
    /* Gets the last period in which no distributor was available although the shards were, in
     * tide_clock_mono_ms(). Returns false if there was none. May be NULL. */
    bool (*write_outage)(void *context, int64_t *start_ms, int64_t *end_ms);
    void *context; /* For these two. */
    struct tide_ruler_scrapers scrapers;
    /* The file in which the next start finds which group has crashed the process
     * (tide/base/crash.h). Only borrowed by tide_ruler_new(). NULL: there is none. */
    const char *crash_path;
};

/* Starts a ruler, which takes over the settings on TIDE_OK. Errors with diag: those of
 * tide_ruler_check(). */
TIDE_CHECK_RESULT enum tide_err tide_ruler_new(const struct tide_ruler_options *options,
                                               struct tide_ruler_settings *settings,
                                               struct tide_ruler **out, struct tide_diag *diag);
/* Continues with other settings, which it takes over on TIDE_OK, and reads the rule files again.
 * After an error the old rules stay in effect. Waits for the groups that are being evaluated.
 * Threads: one at a time. */
TIDE_CHECK_RESULT enum tide_err tide_ruler_reload(struct tide_ruler *ruler,
                                                  struct tide_ruler_settings *settings,
                                                  struct tide_diag *diag);
/* Ends all evaluations. Unfinished evaluations are repeated at the next start. */
void tide_ruler_stop(struct tide_ruler *ruler); /* NULL is allowed. */
void tide_ruler_free(struct tide_ruler *ruler); /* NULL is allowed. */

/* Handles a broadcast about silences or notifications, without blocking. Returns false if it is
 * about something else. Threads: any. */
bool tide_ruler_respond(struct tide_ruler *ruler, const struct tide_cluster_request *request,
                        struct tide_buf *out);

/* The groups of a PrometheusRule are in the namespace PREFIX + OWNER/NAME, where OWNER is its
 * namespace in Kubernetes. The owners of a tenant share its threads and memory fairly. */
#define TIDE_RULER_OPERATOR_PREFIX "prometheusRule/"

/* The managed groups that one namespace shall have. */
struct tide_ruler_namespace {
    struct tide_slice name;
    /* The name and the YAML of each group, both as tide_buf_bytes() writes them. */
    struct tide_slice groups;
    /* Set if the groups are refused. If one is invalid, the namespace is left empty. If they exceed
     * the limits of the tenant, it keeps those that were stored. */
    struct tide_diag error;
    size_t error_group; /* If `error` begins with a line and a column: the index of their group. */
};
/* Makes namespaces of PromQL groups of a tenant equal to a list, and waits until that is stored.
 * prefix  Unless it is empty, the namespaces that begin with it and are not listed are removed.
 * Errors with diag: those of the KV store, and only a part may have been done. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_ruler_namespaces_set(struct tide_ruler *ruler,
                                                          struct tide_slice tenant,
                                                          struct tide_ruler_namespace *list,
                                                          size_t count, struct tide_slice prefix,
                                                          struct tide_diag *diag);

/* Keys of the KV entries with groups that clients manage begin with this and the tenant. Each value
 * is a message Managed of proto/ruler.proto. */
#define TIDE_RULER_MANAGED_KEYS "ruler/managed/"
/* The same for the states of all groups. Each value is a ruler.Group. */
#define TIDE_RULER_STATE_KEYS "ruler/state/"
/* The key of a restore's lease is this and its tenant, or only this for all tenants. The value is a
 * varint: until when rules wait, in milliseconds of the wall clock. */
#define TIDE_RULER_RESTORE_KEYS "ruler/{restores}/"

/* Adds the routes that list rules and alerts, manage rule groups and silences, and backfill
 * rules, and returns their number. Sources: Prometheus' HTTP API; Mimir's and Loki's HTTP APIs,
 * "Ruler". */
void tide_ruler_routes(struct tide_ruler *ruler, struct tide_http_routes *routes);

/* Unit tests of rules. All pointers are borrowed. */
struct tide_rule_tests {
    struct tide_engine *engine;
    struct tide_logs_engine *logs;
    const struct tide_source *source;
    const struct tide_push_sink *sink;
    uint64_t identity_seed;
    const struct tide_query_limits *whole; /* Canceling these ends the tests: TIDE_ERR_CANCELED. */
    size_t count;                          /* Tests that were run. Each has a tenant of its own. */
    size_t failures;                       /* Tests that failed. */
};
/* Runs the tests of a file in the format of promtool, and appends to report how each expectation
 * that is not met differs. Errors with diag, which names the file: the file, or one of its rule
 * files, cannot be read or is invalid; those of the store.
 * Source: Prometheus documentation, "Unit testing for rules". */
TIDE_CHECK_RESULT enum tide_err tide_rule_tests_run(struct tide_rule_tests *tests, const char *path,
                                                    struct tide_buf *report,
                                                    struct tide_diag *diag);

#endif
