/* The configuration: defaults, overridden by a YAML file, overridden by the command line. The table
 * in keys.c defines every key. */
#ifndef TIDE_CONFIG_CONFIG_H
#define TIDE_CONFIG_CONFIG_H

#include "tide/command/options.h"

#include "tide/distributor/distributor.h"
#include "tide/ingester/ingester.h"
#include "tide/object/object.h"
#include "tide/relabel/tenant_relabel.h"
#include "tide/ruler/ruler.h"
#include "tide/tenant/limits.h"

#include <stdint.h>

/* An upper bound on the number of rows in the table. */
#define TIDE_CONFIG_KEYS_MAX 256

/* The command line of a command that loads a configuration. All strings are borrowed. */
struct tide_config_flags {
    const char *config_path; /* NULL: no file. */
    bool expand_env;
    const char
        *values[TIDE_CONFIG_KEYS_MAX];    /* By row of the table. NULL: the flag was not given. */
    struct tide_option_texts assignments; /* The KEY=VALUE arguments of --set. */
};

enum tide_config_role {
    TIDE_CONFIG_ROLE_INGESTER = 1,
    TIDE_CONFIG_ROLE_DISTRIBUTOR = 2,
    TIDE_CONFIG_ROLE_QUERIER = 4,
    TIDE_CONFIG_ROLE_COMPACTOR = 8,
    TIDE_CONFIG_ROLE_RULER = 16,
    TIDE_CONFIG_ROLE_SCRAPER = 32,
    TIDE_CONFIG_ROLES_ALL = 63
};

struct tide_config_strings {
    const char **items;
    size_t count;
};

struct tide_config_tls {
    const char *ca, *cert, *key; /* Paths: all three, or none. */
    const char *server_name;
    int mode; /* An enum tide_rpc_tls_mode. */
    /* Names in client certificates, by what their holders may do. */
    struct tide_config_strings ingesters, operators, distributors, rulers, others;
};

/* The keys that limits.tenants can override. */
struct tide_config_tenant {
    const char *name;
    struct tide_tenant_limits limits;
    struct tide_retention retention;
    struct {
        int64_t after_ms, slow_ms;
        double fraction;
    } trace_sampling;
    const struct tide_config_value *retention_selectors, *logs_retention_selectors,
        *blocked_queries, *relabel_configs, *owners;
    const char *ha_replica_label, *ha_cluster_label;
    struct tide_config_strings span_metrics_dimensions;
    const char *cost_attribution_label;
    uint32_t owners_max;
};

/* A validated configuration. keys.c says what each member means; an unset string is NULL. */
struct tide_config { /* NOLINT(clang-analyzer-optin.performance.Padding): there are few. */
    struct tide_config_tenant defaults; /* Must be first: a row has one offset for both structs. */
    const struct tide_config_value *tenant_overrides;

    const char *data_dir;
    const char *role_names;
    uint32_t shards;
    int64_t format_upgrade_delay_ms;
    int log_level;  /* enum tide_log_level */
    int log_format; /* enum tide_log_format */

    const char *http_listen, *http_cors_origins, *web_config_file;
    /* The operator has named no address, so `http_listen` holds only if there are users. */
    bool http_listen_is_default;
    struct tide_config_strings http_allowed_hosts;
    struct tide_config_strings http_status_external_labels; /* Each is NAME=VALUE. */
    int http_admin;                                         /* enum tide_http_admin */
    uint32_t http_threads, http_connections_max;
    int64_t http_idle_timeout_ms, http_read_timeout_ms, http_shutdown_delay_ms;
    bool http_tenant_required, http_status_flags;
    int64_t http_status_scrape_interval_ms; /* 0: not given. */
    bool metrics_only;                      /* Logs and traces can be neither written nor read. */

    struct tide_logs_discovery logs_discovery;
    uint64_t write_body_bytes_max, write_decoded_bytes_max, write_in_flight_bytes_max;
    uint32_t labels_per_series_max, label_name_bytes_max, label_value_bytes_max;

    struct tide_otlp_options otlp;
    struct tide_config_strings otlp_promoted, otlp_ignored, logs_promoted;
    const char *otlp_grpc_listen;
    const char *jaeger_compact_listen, *jaeger_binary_listen, *jaeger_tenant;

    int64_t query_timeout_ms, query_lookback_ms, query_slow_ms;
    const char *query_max_source_resolution;
    uint32_t query_concurrent_max, query_threads;
    uint64_t query_memory_bytes_max, query_total_memory_bytes_max, query_cache_bytes_max;
    uint64_t query_samples_max, query_series_max;
    bool query_optimizer;
    bool query_use_start_timestamps;

    bool scraper_stores_external_labels;
    bool tracing_store;
    const char *tracing_endpoint;
    double tracing_sampling_fraction;
    int64_t self_scrape_interval_ms;
    int64_t self_scrape_evaluation_interval_ms;
    int64_t scraper_sample_age_ms_max;
    uint64_t scraper_scrape_bytes_max;
    const char *scraper_tenant;
    const char *operator_config_file; /* NULL: none. */
    uint64_t scraper_buffer_bytes, scraper_disk_bytes;

    uint32_t tenants_max, exemplars_per_tenant_max;
    int64_t future_skew_ms_max;

    uint64_t checkpoint_log_bytes, disk_free_bytes_min, memory_bytes_max, copy_bytes_per_s;

    struct tide_bulk_options logs_share, traces_share;

    const char *blocks_store; /* NULL: "none", or not given on a process of a cluster. */
    int64_t blocks_flush_delay_ms;
    uint64_t blocks_cache_bytes_max, blocks_compaction_bytes_per_s;
    uint32_t blocks_compaction_concurrency;
    bool blocks_downsample, blocks_downsample_hourly_only;
    bool blocks_read_only;
    bool blocks_require_history;
    uint64_t blocks_take_over;         /* A writer epoch. 0: none. */
    bool blocks_disk_cache_is_default; /* Derived: the next key is not given. */
    uint64_t blocks_disk_cache_bytes_max;
    struct tide_objects_options s3; /* Without its url. */

    int64_t blocks_deletion_delay_ms;
    int64_t blocks_archive_interval_ms;
    struct tide_objects_options tiering_store; /* Its url is NULL without tiering. */
    int64_t tiering_interval_ms;
    /* Not a key: blocks.store is still the store, and tiering.store a cold one beside it. */
    bool has_cold_store;
    const char *blocks_backup; /* May be NULL. */

    struct tide_objects_options backup_store; /* Its url is NULL without a schedule. */
    int64_t backup_interval_ms;
    uint64_t backup_bytes_per_s, backup_keep, backup_keep_weekly, backup_keep_monthly;

    /* These are only meaningful if in_cluster is set. */
    struct tide_config_strings seeds;
    const char *rpc_listen, *advertise, *zone, *join_token_file;
    uint32_t replication, tcp_port, moves_max, node_moves_max, split_series;
    bool join_token_optional, bootstrap, activates_on_start;
    int64_t dead_after_ms;
    struct tide_config_tls tls;

    /* ---- Derived from the keys ---- */

    uint32_t roles; /* Bits of enum tide_config_role. */
    bool in_cluster;
    bool has_keys_in_file;
    bool blocks_store_is_default;           /* blocks_store is the default directory in data_dir. */
    int64_t query_source_resolution_ms_max; /* query_max_source_resolution as a duration. */
    const char *join_tokens;                /* One per line. A secret. */
    struct tide_tenant_relabel *tenant_relabel; /* NULL: written series keep their labels. */
    struct tide_limits_table limits;
    /* The retention of the tenants that are not in the list. */
    struct tide_retention retention;
    struct tide_selectors selectors;
    struct tide_tenant_retention *tenants; /* Sorted by name. */
    size_t tenant_count;
    /* The cluster-wide keys as settings (tide/cluster/settings.h): those that were given, including
     * shards and cluster.replication_factor; and all that belong in a map, with defaults. */
    struct tide_buf cluster_settings_given, cluster_settings;
    const char *dashboards_directory, *dashboards_tenant;
    const struct tide_config_value *request_metrics;
    struct tide_slice
        request_metrics_json; /* The same list, as docs/reference/api.md describes it. */
    struct tide_ruler_config_source ruler; /* The ruler reads its section by itself. */

    struct tide_arena *arena;                      /* Owns all strings and lists. */
    const struct tide_config_values *values;       /* The keys that were given. */
    struct tide_config_selector *parsed_selectors; /* Their regular expressions must be released. */
};

/* Reads the file, applies the flags and defaults, and validates the result. On success the caller
 * calls tide_config_deinit(). Errors: TIDE_ERR_INVALID, with the file and line or the flag, and the
 * key, in diag; TIDE_ERR_NOT_FOUND; TIDE_ERR_IO; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_config_load(const struct tide_config_flags *flags,
                                                 struct tide_config *out, struct tide_diag *diag);
void tide_config_deinit(struct tide_config *config);

/* Returns the options of the block store. They borrow from config. */
struct tide_objects_options tide_config_store(const struct tide_config *config);
/* Returns the options for RPC between the processes of a cluster. They borrow from config. */
struct tide_rpc_options tide_config_rpc(const struct tide_config *config);
/* Returns whether this is an ingester that other machines can call without credentials. */
bool tide_config_rpc_is_open(const struct tide_config *config);
/* Checks that an ingester which other machines can reach has a join token or TLS. Commands that
 * only read the configuration need not call this. Errors with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide_config_check_rpc(const struct tide_config *config,
                                                      struct tide_diag *diag);
/* Appends the keys that differ between two loaded configurations and that a reload does not apply,
 * separated by commas. Returns their number. */
size_t tide_config_restart_keys(const struct tide_config *running, const struct tide_config *next,
                                struct tide_buf *out);

/* A per-tenant limit, as the API and the metrics report it. */
struct tide_config_limit {
    const char *name; /* Its key in limits.tenants. */
    bool is_number;
    uint64_t value; /* 0: no limit of the tenant's own. Durations are in seconds. */
};
/* Iterates over all per-tenant limits. *cursor starts at 0. Returns false at the end. */
bool tide_config_limit_next(const struct tide_tenant_limits *limits, size_t *cursor,
                            struct tide_config_limit *out);

/* ---- Cluster settings ---- */

/* Returns own with its cluster-wide keys replaced by settings. Unknown keys are ignored, because a
 * newer version may have set them. out borrows from own; on success the caller calls
 * tide_config_deinit(). Errors with diag: TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_config_with_settings(const struct tide_config *own,
                                                          struct tide_slice settings,
                                                          struct tide_config *out,
                                                          struct tide_diag *diag);
/* Appends the keys that tide_config_with_settings() ignores, separated by commas. Returns how many.
 */
size_t tide_config_settings_ignored(struct tide_slice settings, struct tide_buf *out);
/* Validates settings and appends them in canonical form, with defaults. Rejects unknown keys.
 * Errors: those of tide_config_with_settings(). */
TIDE_CHECK_RESULT enum tide_err tide_config_settings_normalize(struct tide_slice settings,
                                                               struct tide_buf *out,
                                                               struct tide_diag *diag);
/* Appends the declaration (tide/cluster/declaration.h) of an empty file. Errors with diag:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_config_default_declaration(struct tide_buf *out,
                                                                struct tide_diag *diag);
/* Sets the keys that an ingester reads only at its start to their values in own, unless the
 * settings `effective` override those of `declared`. config has the cluster's settings. */
void tide_config_keep_own_start_keys(struct tide_config *config, const struct tide_config *own,
                                     struct tide_slice effective, struct tide_slice declared);
/* Returns whether the value of a key in the settings `after` may delete data that the settings
 * `before` keep. Lists of selectors are not compared, so each change of one may. */
bool tide_config_may_shorten_retention(struct tide_slice before, struct tide_slice after,
                                       struct tide_slice key);

/* ---- Flags ---- */

/* Parses the configuration flags and a command's own options, like tide_options_read(). For a flag
 * of Prometheus or VictoriaMetrics, or a key used as a flag, the error says what to use instead. */
TIDE_CHECK_RESULT enum tide_err tide_config_flags_read(struct tide_config_flags *flags,
                                                       const struct tide_options *own, int argc,
                                                       char **argv, int *rest_count,
                                                       struct tide_diag *diag);
/* Returns where flags holds the value of a key, which must exist. */
const char **tide_config_flag(struct tide_config_flags *flags, const char *key);

/* ---- Generated documentation ---- */

/* Appends docs/reference/configuration.md. */
void tide_config_write_reference(struct tide_buf *out);
/* Appends a JSON Schema (draft 7) of the configuration file. */
void tide_config_write_schema(struct tide_buf *out);

#endif
