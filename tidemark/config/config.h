/* The configuration: a YAML file, then the command line over it. docs/tidemark.yaml shows every key
 * with its default. */
#ifndef TIDEMARK_CONFIG_H
#define TIDEMARK_CONFIG_H

#include "tide/distributor/otlp.h"
#include "tide/ingester/ingester.h"
#include "tide/object/object.h"
#include "tide/relabel/tenant_relabel.h"
#include "tide/tenant/limits.h"

#include <stdint.h>

#define CONFIG_SEEDS_MAX 64
/* Most tenants with limits of their own. When one of them changes, all are written into the
 * log of each shard. */
#define CONFIG_TENANTS_MAX 10000
/* Most selectors with a retention of their own for one tenant. */
#define CONFIG_SELECTORS_MAX 64
/* Most patterns of refused queries for one tenant. */
#define CONFIG_BLOCKED_MAX 256
/* Most relabelling rules in one list, and most source labels of one. Each new series goes through
 * all of them. */
#define CONFIG_RULES_MAX 1000
#define CONFIG_RULE_LABELS_MAX 64
/* Most names in a list of cluster.tls.client_names. */
#define CONFIG_NAMES_MAX 1000
/* Most resource attributes in a list. A series has fewer labels. */
#define CONFIG_ATTRIBUTES_MAX 1024

/* The texts in the file. NULL or 0: not given. */
struct config_file_log {
    char *level;
    char *format;
};

struct config_file_http {
    char *listen;
    char *threads;
    char *connections_max;
    char *idle_timeout;
    char *request_timeout;
    char *drain_time;
    char *admin;
    char *cors_origins;
    char *web_config_file;
    bool tenant_required;
    bool status_flags;
};

struct config_file_write {
    char *body_bytes_max;
    char *decoded_bytes_max;
    char *in_flight_bytes_max;
    char *labels_per_series_max;
    char *label_name_bytes_max;
    char *label_value_bytes_max;
};

struct config_file_otlp {
    char *translation_strategy;
    char **promote_resource_attributes;
    unsigned promote_resource_attributes_count;
    bool promote_all_resource_attributes;
    char **ignore_resource_attributes;
    unsigned ignore_resource_attributes_count;
    bool keep_identifying_resource_attributes;
    bool promote_scope_metadata;
    bool convert_histograms_to_nhcb;
    char *delta;
    char *grpc_listen;
};

struct config_file_query {
    char *timeout;
    char *lookback;
    char *max_source_resolution;
    char *concurrent_max;
    char *threads;
    char *memory_bytes_max;
    char *total_memory_bytes_max;
    char *cache_bytes_max;
    char *samples_max;
    char *series_max;
    char *slow;
    bool use_start_timestamps;
};

/* Series that several senders write. */
struct config_file_ha {
    char *replica_label;
    char *cluster_label;
};

/* A selector and the retention of its series. */
struct config_file_selector {
    char *match;
    char *retention;
};
struct config_file_selectors {
    struct config_file_selector *list;
    unsigned count;
};

/* Queries that are refused. */
struct config_file_blocked {
    char *pattern;
    bool regex;
};
struct config_file_blocked_queries {
    struct config_file_blocked *list;
    unsigned count;
};

struct config_file_tenant {
    char *name;
    char *retention;
    char *retention_5m;
    char *retention_1h;
    char *retention_bytes;
    struct config_file_selectors retention_selectors;
    char *series_max;
    char *series_per_metric_max;
    char *samples_per_s_max;
    char *samples_burst_max;
    char *labels_per_series_max;
    char *label_name_bytes_max;
    char *label_value_bytes_max;
    char *query_concurrent_max;
    char *query_threads;
    char *query_memory_bytes_max;
    char *query_samples_max;
    char *query_series_max;
    char *query_range_max;
    struct config_file_blocked_queries blocked_queries;
    struct tide_relabel_rule *write_relabel_configs;
    unsigned write_relabel_configs_count;
    struct config_file_ha ha;
};

struct config_file_limits {
    struct config_file_tenant *tenants;
    unsigned tenants_count;
    char *tenants_max;
    char *series_per_tenant_max;
    char *series_per_metric_max;
    char *samples_per_s_max;
    char *samples_burst_max;
    char *exemplars_per_tenant_max;
    char *ahead_max;
    char *query_range_max;
    struct config_file_blocked_queries blocked_queries;
};

struct config_file_metrics {
    char *interval;
};

struct config_file_tracing {
    char *endpoint;
    char *sample_percent;
};

struct config_file_storage {
    char *checkpoint_log_bytes;
    char *disk_free_bytes_min;
    char *copy_bytes_per_s;
    char *memory_bytes_max;
};

struct config_file_s3 {
    char *endpoint;
    char *region;
    char *access_key;
    char *secret_key;
    bool path_style;
};

struct config_file_blocks {
    char *store;
    char *after;
    char *cache_bytes_max;
    char *compaction_concurrency;
    char *merge_bytes_per_s;
    bool downsample;
    char *retention_5m;
    char *retention_1h;
    struct config_file_s3 s3;
};

/* Names in certificates, by what their processes may do. */
struct config_file_names {
    char **ingester;
    unsigned ingester_count;
    char **operator;
    unsigned operator_count;
    char **other;
    unsigned other_count;
};

struct config_file_tls {
    char *ca;
    char *cert;
    char *key;
    char *server_name;
    struct config_file_names client_names;
};

struct config_file_cluster {
    char **seeds;
    unsigned seeds_count;
    char *listen;
    char *advertise;
    char *zone;
    char *replication;
    char *dead_after;
    char *stream_port;
    char *moves_max;
    char *node_moves_max;
    char *join_token_file;
    struct config_file_tls tls;
};

struct config_file {
    char *data_dir;
    char *shards;
    char *retention;
    char *retention_bytes;
    struct config_file_selectors retention_selectors;
    char *format_after;
    struct tide_relabel_rule *write_relabel_configs;
    unsigned write_relabel_configs_count;
    struct config_file_ha ha;
    struct config_file_log log;
    struct config_file_http http;
    struct config_file_write write;
    struct config_file_otlp otlp;
    struct config_file_query query;
    struct config_file_limits limits;
    struct config_file_metrics metrics;
    struct config_file_tracing tracing;
    struct config_file_storage storage;
    struct config_file_blocks blocks;
    char *role;
    struct config_file_cluster *cluster; /* NULL: no such section. */
};

/* The options of the command line. NULL: not given. Borrowed. */
struct config_flags {
    const char *config_path;
    const char *data_dir;
    const char *http_listen;
    const char *web_config_file;
    const char *retention;
    const char *log_level;
    const char *log_format;
    const char *metrics_interval;
    const char *role;  /* Names, separated by commas. */
    const char *seeds; /* HOST:PORT, separated by commas. */
    const char *rpc_listen;
    const char *advertise;
    const char *zone;
};

/* The roles of a process. */
enum config_role {
    CONFIG_ROLE_INGESTER = 1,
    CONFIG_ROLE_DISTRIBUTOR = 2,
    CONFIG_ROLE_QUERIER = 4,
    CONFIG_ROLE_COMPACTOR = 8,
    CONFIG_ROLE_RULER = 16,
    CONFIG_ROLES_ALL = 31
};

/* The whole configuration: checked, with defaults, as numbers. */
struct config {
    struct config_file *file; /* Owns the strings below that came from it. */
    const char *data_dir;
    const char *http_listen;
    int log_level;  /* enum tide_log_level */
    int log_format; /* enum tide_log_format */
    int http_admin; /* enum tide_http_admin */
    uint32_t shards;
    struct tide_retention retention;
    struct tide_tenant_retention *tenants; /* By rising name, each once. */
    size_t tenant_count;
    struct tide_selectors selectors; /* For tenants that are not in the list. */
    struct config_selectors *selectors_memory;
    struct tide_arena *lists_memory; /* Holds the lists in limits; or NULL. */
    struct tide_limits_table limits; /* Its list is ours to free. */
    int64_t format_after_ms;
    const char *tracing_endpoint; /* NULL: no spans. */
    uint64_t tracing_sample_percent;
    int64_t metrics_interval_ms;   /* 0: the process does not store its own metrics. */
    const char *http_cors_origins; /* NULL: none. */
    const char *web_config_file;   /* NULL: plain connections and no users. */
    bool http_tenant_required;
    uint32_t http_threads, http_connections_max, http_idle_timeout_s, http_request_timeout_s;
    int64_t http_drain_ms;
    uint64_t write_body_bytes_max, write_decoded_bytes_max, write_in_flight_bytes_max;
    uint32_t labels_per_series_max, label_name_bytes_max, label_value_bytes_max;
    struct tide_tenant_relabel
        *tenant_relabel;           /* Changes labels of written series; NULL: it does nothing. */
    struct tide_otlp_options otlp; /* Borrows from the file. */
    const char *otlp_grpc_listen;  /* NULL: no gRPC. */
    int64_t query_timeout_ms, query_lookback_ms, query_row_max_ms, query_slow_ms;
    uint32_t query_concurrent_max, query_threads;
    uint64_t query_memory_bytes_max, query_total_memory_bytes_max, query_cache_bytes_max;
    uint64_t query_samples_max, query_series_max;
    uint32_t tenants_max, exemplars_per_tenant_max;
    int64_t ahead_max_ms; /* 0: no bound. */
    uint64_t checkpoint_log_bytes, disk_free_bytes_min, memory_bytes_max, copy_bytes_per_s;
    const char *blocks_store; /* A folder or s3://…; NULL: everything stays in memory. */
    char *blocks_folder;      /* The default one, in data_dir; or NULL. */
    int64_t blocks_after_ms;
    uint64_t blocks_cache_bytes_max;
    uint64_t blocks_merge_bytes_per_s; /* 0: no bound. */
    uint32_t blocks_compaction_concurrency;
    bool http_status_flags;
    bool query_use_start_timestamps;
    bool blocks_downsample;
    struct config_file_s3 s3; /* As in the file. */
    uint32_t roles;           /* Bits of enum config_role. Without a cluster: CONFIG_ROLES_ALL. */
    const char *role_names;   /* The roles as text. */
    bool in_cluster;          /* If not, the fields below are empty. */
    const char **seeds;       /* HOST:PORT, each with a host. */
    uint32_t seed_count;      /* 1 … CONFIG_SEEDS_MAX. */
    uint32_t replication;
    void *seeds_memory; /* Holds what seeds points to and at. */
    const char *rpc_listen;
    const char *advertise; /* Only for ingesters. */
    const char *zone;
    int64_t dead_after_ms; /* 0: never. */
    uint32_t moves_max, node_moves_max;
    uint32_t stream_port;       /* 0: any free port. */
    struct config_file_tls tls; /* All NULL, or the first three set. */
    char *join_tokens;          /* One in a line, for tide_rpc_options. NULL: none. A secret. */
    /* The settings that a cluster shares (tide/cluster/settings.h), from the file and the flags:
     * only those given there, with shards and cluster.replication; and all, with defaults. */
    struct tide_buf cluster_settings_given, cluster_settings;
    struct tide_arena *common_memory; /* Owns the texts of config_with_settings(); or NULL. */
};

/* Reads flags->config_path when it is set, puts the flags over it, fills in defaults and checks
 * all. out    Set on TIDE_OK; the caller calls config_deinit(). diag   Names the file, line and
 * key, or the flag, and what it should be. Errors: TIDE_ERR_INVALID, TIDE_ERR_NOT_FOUND,
 * TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err config_load(const struct config_flags *flags, struct config *out,
                                            struct tide_diag *diag);
void config_deinit(struct config *config);
/* Returns the options of the store of blocks. They borrow from config. */
struct tide_objects_options config_store(const struct config *config);
/* Returns the options for calls between processes of a cluster. They borrow from config. */
struct tide_rpc_options config_rpc(const struct config *config);
/* Calls changed for each key, such as "http.listen", that differs between two files. NULL is an
 * empty file. */
void config_file_compare(const struct config_file *a, const struct config_file *b,
                         void (*changed)(void *context, const char *key), void *context);

/* Returns whether the processes of a cluster share this key, as config_file_compare() has it. */
bool config_is_common(const char *key);
/* Returns own with the cluster's settings in place of its own. out borrows from own; the caller
 * calls config_deinit(). Errors with diag: TIDE_ERR_INVALID: a key or value is wrong;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err config_with_settings(const struct config *own,
                                                     struct tide_slice settings, struct config *out,
                                                     struct tide_diag *diag);
/* Checks settings and appends them in their usual form. Errors as above. */
TIDE_CHECK_RESULT enum tide_err
config_settings_normalize(struct tide_slice settings, struct tide_buf *out, struct tide_diag *diag);

#endif
