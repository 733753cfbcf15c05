/* The table of configuration keys. To add a key, add a row here and a member to struct tide_config;
 * for a per-tenant limit, to struct tide_tenant_limits. Then run scripts/config_reference.py.
 *
 * A row begins with name, type, member, default and properties. */
#include "keys_private.h"

#include "tide/cluster/map.h"
#include "tide/compactor/compactor.h"
#include "tide/signal/owners.h"
#include "tide/tracemodel/span_metrics.h"

#include <stddef.h>

#define IN(type, member) offsetof(struct type, member), sizeof(((struct type *)NULL)->member)
#define AT(member) IN(tide_config, member)
#define LIMIT(member) AT(defaults.limits.member)
#define RETENTION(signal, member) AT(defaults.retention.of[TIDE_SIGNAL_##signal].member)
#define LIST(member) offsetof(struct tide_config, member), sizeof(void *)
#define NO_MEMBER 0, 0
#define CHOICES(...) ((const char *const[]){__VA_ARGS__, NULL})
#define COUNT(keys) (sizeof(keys) / sizeof((keys)[0]))
#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)

/* Changes at run time by a reload; in a cluster, when all ingesters have reloaded. */
#define SHARED (CONFIG_CLUSTER_WIDE | CONFIG_RELOADS_STANDALONE)
#define RULER (CONFIG_RULER | CONFIG_RELOADS | CONFIG_MAY_BE_EMPTY)

/* clang-format off */

static const struct config_key selector_keys[] = {
    {"match", CONFIG_STRING, IN(config_selector_item, match), NULL, CONFIG_REQUIRED,
     .help = "A selector, such as `{env=\"dev\"}`."},
    {"retention", CONFIG_RETENTION, IN(config_selector_item, retention_ms), NULL, CONFIG_REQUIRED,
     .help = "How long the matching series or streams are kept. 0 keeps them forever."},
};

static const struct config_key blocked_keys[] = {
    {"pattern", CONFIG_STRING, IN(config_blocked_item, pattern), NULL, CONFIG_REQUIRED,
     .help = "The whole query, or a regular expression that matches a part of it.",
     .max = 65536},
    {"regex", CONFIG_BOOL, IN(config_blocked_item, regex), "false", 0,
     .help = "Whether `pattern` is a regular expression."},
};

static const struct config_key owner_keys[] = {
    {"name", CONFIG_STRING, IN(config_owner_item, name), NULL, CONFIG_REQUIRED,
     .help = "A value of the label, `__missing__` or `__overflow__`.",
     .max = TIDE_OWNER_BYTES_MAX},
    {"max_global_series", CONFIG_INTEGER, IN(config_owner_item, series_max), NULL, CONFIG_REQUIRED,
     .help = "The maximum number of in-memory series of this owner. 0 means no limit."},
};

static const struct config_key relabel_keys[] = {
    {"source_labels", CONFIG_STRINGS, IN(config_relabel_item, source_labels), NULL,
     CONFIG_MAY_BE_EMPTY,
     .help = "The labels whose values are joined and matched against `regex`.",
     .max = 64},
    {"separator", CONFIG_STRING, IN(config_relabel_item, rule.separator), NULL, CONFIG_MAY_BE_EMPTY,
     .help = "The text between the joined values.",
     .max = MIB, .default_help = "`;`"},
    {"regex", CONFIG_STRING, IN(config_relabel_item, rule.regex), NULL, CONFIG_MAY_BE_EMPTY,
     .help = "An RE2 expression, anchored at both ends.",
     .max = MIB, .default_help = "`(.*)`"},
    {"modulus", CONFIG_STRING, IN(config_relabel_item, rule.modulus), NULL, CONFIG_MAY_BE_EMPTY,
     .help = "The modulus of the action `hashmod`.",
     .max = MIB},
    {"target_label", CONFIG_STRING, IN(config_relabel_item, rule.target_label), NULL,
     CONFIG_MAY_BE_EMPTY,
     .help = "The label that receives the result.",
     .max = MIB},
    {"replacement", CONFIG_STRING, IN(config_relabel_item, rule.replacement), NULL, CONFIG_MAY_BE_EMPTY,
     .help = "The result of `replace` and `labelmap`. It may refer to capture groups.",
     .max = MIB, .default_help = "`$1`"},
    {"action", CONFIG_STRING, IN(config_relabel_item, rule.action), NULL, CONFIG_MAY_BE_EMPTY,
     .help = "One of the actions of Prometheus' `relabel_config`.",
     .max = MIB, .default_help = "`replace`"},
};

static const struct config_key request_metric_keys[] = {
    {"requests", CONFIG_STRING, IN(config_request_metric_item, requests), NULL, CONFIG_REQUIRED,
     .help = "A counter of requests, or the `_count` of a histogram. Matchers may follow it, as in "
             "`thrift_calls_total{side=\"server\"}`."},
    {"status_label", CONFIG_STRING, IN(config_request_metric_item, status_label), NULL,
     CONFIG_REQUIRED,
     .help = "The label of that counter that says whether a request has failed."},
    {"failure_regex", CONFIG_STRING, IN(config_request_metric_item, failure_regex), "5..", 0,
     .help = "The values of this label that mean a failure: an RE2 expression, anchored at both "
             "ends."},
    {"duration", CONFIG_STRING, IN(config_request_metric_item, duration), NULL, 0,
     .help = "A classic or native histogram of the durations, without `_bucket`. Matchers may "
             "follow it."},
    {"duration_unit", CONFIG_ENUM, IN(config_request_metric_item, duration_unit), "seconds", 0,
     .help = "The unit of that histogram.",
     .choices = CHOICES("seconds", "milliseconds")},
    {"service_label", CONFIG_STRING, IN(config_request_metric_item, service_label), NULL, 0,
     .help = "The label that names the service. Without it, the usual labels do, such as `app` "
             "and `job`."},
};

static const struct config_table request_metrics = {request_metric_keys, COUNT(request_metric_keys), false};
static const struct config_table selectors = {selector_keys, COUNT(selector_keys), false};
static const struct config_table blocked_queries = {blocked_keys, COUNT(blocked_keys), false};
static const struct config_table owners = {owner_keys, COUNT(owner_keys), false};
static const struct config_table relabel_rules = {relabel_keys, COUNT(relabel_keys), false};

static const struct config_key keys[] = {
    {"data_dir", CONFIG_STRING, AT(data_dir), "data", 0,
     .help = "The data directory. Only one process can use it at a time.",
     .flag = "--data-dir", .flag_value = "DIR"},
    {"target", CONFIG_STRING, AT(role_names), "all", 0,
     .help = "The roles of this process, separated by commas: ingester, distributor, querier, "
             "compactor, ruler, scraper, or all. Anything but all requires a cluster.",
     .flag = "--target", .flag_value = "all|ingester|distributor|querier|compactor|ruler|scraper"},
    {"metrics_only", CONFIG_BOOL, AT(metrics_only), "false", 0,
     .help = "Turns logs and traces off: this process has no routes for writing, querying or "
             "deleting them, and evaluates no LogQL. Those that are stored stay until their "
             "retention ends, and are still compacted and backed up."},
    {"shards", CONFIG_INTEGER, AT(shards), NULL,
     CONFIG_CLUSTER_WIDE | CONFIG_MAP_FIELD | CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of shards with which a data directory or a cluster is created. A cluster "
             "splits its shards as it grows.",
     .max = 1024, .default_help = "4; 1 in a cluster"},
    {NULL, CONFIG_STRING, AT(defaults.name), NULL, CONFIG_REQUIRED,
     .help = "The tenant ID, as in the `X-Scope-OrgID` header.",
     .tenant = "name"},
    {"retention", CONFIG_RETENTION, RETENTION(METRICS, time_ms), "0s",
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Older samples are rejected and deleted. 0 keeps samples forever. A shorter retention "
             "deletes existing data only after a grace period of one hour.",
     .tenant = "retention", .flag = "--retention",
     .also_known_as = "retention_period compactor_blocks_retention_period"},
    {"retention_size", CONFIG_SIZE, RETENTION(METRICS, bytes_max), "0",
     SHARED | CONFIG_LOWER_DELETES,
     .help = "If a tenant's blocks exceed this size, the oldest are deleted. 0 means no limit.",
     .tenant = "retention_size"},
    {"retention_selectors", CONFIG_LIST, LIST(defaults.retention_selectors), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Series that are kept for a shorter or longer time than the others. A tenant's list "
             "replaces the global one.",
     .tenant = "retention_selectors", .items = &selectors, .max = CONFIG_SELECTORS_MAX},
    {"format_upgrade_delay", CONFIG_DURATION, AT(format_upgrade_delay_ms), "1d", CONFIG_CLUSTER_WIDE,
     .help = "After an upgrade, new storage formats are written once all processes have run the "
             "new version for this long. Until then the upgrade can be rolled back."},
    {"write_relabel_configs", CONFIG_LIST, LIST(defaults.relabel_configs), NULL, CONFIG_RELOADS,
     .help = "Relabeling rules that are applied to series before they are stored, as in "
             "Prometheus' `remote_write`. A tenant's rules run after the global ones.",
     .tenant = "write_relabel_configs", .items = &relabel_rules, .max = 1000,
     .also_known_as = "metric_relabel_configs"},

    /* ---- ha ---- */

    {"ha.replica_label", CONFIG_STRING, AT(defaults.ha_replica_label), "__replica__",
     CONFIG_RELOADS | CONFIG_MAY_BE_EMPTY,
     .help = "The label in which the replicas of a Prometheus HA pair differ. They are "
             "deduplicated, and the label is not stored. An empty string turns that off.",
     .tenant = "ha.replica_label", .also_known_as = "ha_replica_label"},
    {"ha.cluster_label", CONFIG_STRING, AT(defaults.ha_cluster_label), NULL,
     CONFIG_RELOADS | CONFIG_MAY_BE_EMPTY,
     .help = "If set, only series that also have this label, such as `cluster`, are deduplicated. "
"A tenant with its own `ha.replica_label` does not inherit it.",
     .tenant = "ha.cluster_label", .also_known_as = "ha_cluster_label"},

    /* ---- log ---- */

    {"log.level", CONFIG_ENUM, AT(log_level), "info", CONFIG_RELOADS,
     .help = "Only messages of this severity or above are logged.",
     .choices = CHOICES("debug", "info", "warn", "error"), .flag = "--log.level"},
    {"log.format", CONFIG_ENUM, AT(log_format), "logfmt", CONFIG_RELOADS,
     .help = "The format of log lines.",
     .choices = CHOICES("logfmt", "json"), .flag = "--log.format"},

    /* ---- http ---- */

    {"http.listen", CONFIG_ADDRESS, AT(http_listen), NULL, 0,
     .help = "The address of the HTTP API and the web UI. An empty host means all interfaces.",
     .default_help = "the variable `TIDEMARK_LISTEN`; else `:9009` with users, and `127.0.0.1:9009` without",
     .flag = "--web.listen-address",
     .also_known_as = "listen_address http_listen_address http_listen_port"},
    {"http.allowed_hosts", CONFIG_STRINGS, AT(http_allowed_hosts), NULL, 0,
     .help = "The host names by which clients or proxies call a process without users, beside "
             "`localhost` and the addresses of the loopback. Other names get 403 if this is set, or "
             "if `http.listen` is on the loopback.",
     .max = 64},
    {"http.threads", CONFIG_INTEGER, AT(http_threads), "1", CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of event loops. Other threads process the requests.",
     .max = 64},
    {"http.max_connections", CONFIG_INTEGER, AT(http_connections_max), "16384",
     CONFIG_ZERO_IS_DEFAULT,
     .help = "Further connections are closed.",
     .max = 1000000},
    {"http.idle_timeout", CONFIG_DURATION, AT(http_idle_timeout_ms), "5m", 0,
     .help = "Idle connections are closed after this time.",
     .min = 1000},
    {"http.read_timeout", CONFIG_DURATION, AT(http_read_timeout_ms), "1m", 0,
     .help = "The time in which a request must arrive completely.",
     .min = 1000},
    {"http.shutdown_delay", CONFIG_DURATION, AT(http_shutdown_delay_ms), NULL, 0,
     .help = "After SIGTERM, requests are still accepted for this long while `/-/ready` returns "
             "503.",
     .default_help = "0s; 2s in a cluster"},
    {"http.admin", CONFIG_ENUM, AT(http_admin), "local", 0,
     .help = "Who may use the admin API to delete, compact and reload: nobody, clients on this "
             "machine, or everybody.",
     .choices = CHOICES("off", "local", "on")},
    {"http.web_config_file", CONFIG_PATH, AT(web_config_file), NULL, 0,
     .help = "A file with TLS certificates, users and permissions, in Prometheus' web "
             "configuration format. It is read again when it changes.",
     .flag = "--web.config.file"},
    {"http.tenant_required", CONFIG_BOOL, AT(http_tenant_required), "false", 0,
     .help = "Rejects requests without `X-Scope-OrgID` instead of assigning them to the tenant "
             "`anonymous`.",
     .also_known_as = "multitenancy_enabled"},
    {"http.cors_origins", CONFIG_STRING, AT(http_cors_origins), NULL, 0,
     .help = "The origins that may use the API from a browser, separated by commas. `*` allows "
             "all."},
    {"http.status_flags", CONFIG_BOOL, AT(http_status_flags), "true", 0,
     .help = "Enables `/api/v1/status/flags`. Turn it off if an old Grafana treats Tidemark as Thanos."},
    {"http.status_scrape_interval", CONFIG_DURATION, AT(http_status_scrape_interval_ms), NULL, 0,
     .help = "The scrape interval that `/api/v1/status/config` tells clients such as Kiali.",
     .default_help = "that of `scraper.config_file` if the process scrapes, else `1m`"},
    {"http.status_external_labels", CONFIG_STRINGS, AT(http_status_external_labels), NULL, 0,
     .help = "The external labels that `/api/v1/status/config` tells a Thanos sidecar, each as "
             "`NAME=VALUE`. The sidecar needs at least one, and adds them to all series.",
     .max = 64},

    /* ---- write ---- */

    {"write.max_recv_msg_size", CONFIG_SIZE, AT(write_body_bytes_max), "48MiB", 0,
     .help = "The maximum compressed size of a write request.",
     .min = KIB},
    {"write.max_decompressed_size", CONFIG_SIZE, AT(write_decoded_bytes_max), "96MiB",
     CONFIG_RELOADS,
     .help = "The maximum decompressed size of a write request.",
     .min = KIB},
    {"write.max_inflight_push_requests_bytes", CONFIG_SIZE, AT(write_in_flight_bytes_max), "256MiB",
     0,
     .help = "The maximum total size of the write requests in memory.",
     .min = MIB},
    {"write.max_label_names_per_series", CONFIG_INTEGER, AT(labels_per_series_max), "64",
     CONFIG_RELOADS | CONFIG_ZERO_IS_DEFAULT,
     .help = "The maximum number of labels of a series.",
     .max = 1024},
    {"write.max_label_name_length", CONFIG_INTEGER, AT(label_name_bytes_max), "1024",
     CONFIG_RELOADS | CONFIG_ZERO_IS_DEFAULT,
     .help = "The maximum length of a label name, in bytes.",
     .max = 65535},
    {"write.max_label_value_length", CONFIG_INTEGER, AT(label_value_bytes_max), "4096",
     CONFIG_RELOADS | CONFIG_ZERO_IS_DEFAULT,
     .help = "The maximum length of a label value, in bytes.",
     .max = 65535},

    /* ---- otlp ---- */

    {"otlp.translation_strategy", CONFIG_ENUM, AT(otlp.strategy), "UnderscoreEscapingWithSuffixes",
     0,
     .help = "How OpenTelemetry metric and attribute names are translated, as in Prometheus. All "
             "distributors of a cluster should have the same `otlp` section.",
     .choices = CHOICES("UnderscoreEscapingWithSuffixes", "UnderscoreEscapingWithoutSuffixes",
                        "NoUTF8EscapingWithSuffixes", "NoTranslation")},
    {"otlp.promote_resource_attributes", CONFIG_STRINGS, AT(otlp_promoted), NULL, 0,
     .help = "Resource attributes that become labels of every series.",
     .max = 1024},
    {"otlp.promote_all_resource_attributes", CONFIG_BOOL, AT(otlp.promote_all), "false", 0,
     .help = "Turns all resource attributes into labels."},
    {"otlp.ignore_resource_attributes", CONFIG_STRINGS, AT(otlp_ignored), NULL, 0,
     .help = "Exceptions to `promote_all_resource_attributes`.",
     .max = 1024},
    {"otlp.keep_identifying_resource_attributes", CONFIG_BOOL, AT(otlp.keep_identifying), "false",
     0,
     .help = "Keeps `service.name`, `service.namespace` and `service.instance.id` in "
             "`target_info`."},
    {"otlp.promote_scope_metadata", CONFIG_BOOL, AT(otlp.promote_scope), "false", 0,
     .help = "Turns the name, version and attributes of the instrumentation scope into "
             "`otel_scope_*` labels."},
    {"otlp.convert_histograms_to_nhcb", CONFIG_BOOL, AT(otlp.custom_buckets), "false", 0,
     .help = "Stores explicit-bucket histograms as native histograms with custom buckets."},
    {"otlp.grpc_listen", CONFIG_ADDRESS, AT(otlp_grpc_listen), NULL, 0,
     .help = "Also receives OTLP over gRPC on this address, such as `:4317`."},

    /* ---- jaeger ---- */

    {"jaeger.thrift_compact_listen", CONFIG_ADDRESS, AT(jaeger_compact_listen), NULL, 0,
     .help = "Receives spans as Jaeger's agent does on this UDP address, such as `:6831`. Datagrams "
             "are not authenticated."},
    {"jaeger.thrift_binary_listen", CONFIG_ADDRESS, AT(jaeger_binary_listen), NULL, 0,
     .help = "The same for clients that use Thrift's binary protocol, such as `:6832`."},
    {"jaeger.tenant", CONFIG_STRING, AT(jaeger_tenant), "anonymous", 0,
     .help = "The tenant of the spans that arrive by UDP."},

    /* ---- query ---- */

    {"query.timeout", CONFIG_DURATION, AT(query_timeout_ms), "2m", CONFIG_RELOADS,
     .help = "Queries that take longer are aborted.",
     .min = 1, .flag = "--query.timeout"},
    {"query.lookback_delta", CONFIG_DURATION, AT(query_lookback_ms), "5m", CONFIG_RELOADS,
     .help = "The maximum age of the sample that an instant vector selector returns.",
     .min = 1, .flag = "--query.lookback-delta"},
    {"query.max_source_resolution", CONFIG_STRING, AT(query_max_source_resolution), "0s",
     CONFIG_RELOADS,
     .help = "The coarsest downsampled data that queries may use: `5m`, `1h` or `auto`. With `0s` "
             "they use it only where the raw samples are gone."},
    {"query.max_concurrency", CONFIG_INTEGER, AT(query_concurrent_max), NULL,
     CONFIG_ZERO_IS_DEFAULT,
     .help = "The maximum number of running queries per tenant. Further queries wait. One that "
             "has had to wait for a bucket does not count.",
     .max = 1024, .flag = "--query.max-concurrency", .default_help = "twice the number of cores or the CPU quota"},
    {"query.threads", CONFIG_INTEGER, AT(query_threads), NULL, CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of threads that one query may use.",
     .max = 256, .default_help = "the number of cores, or the CPU quota"},
    {"query.max_memory_per_query", CONFIG_SIZE, AT(query_memory_bytes_max), "1GiB", CONFIG_RELOADS,
     .help = "The memory limit of one query.",
     .min = MIB},
    {"query.max_total_memory", CONFIG_SIZE, AT(query_total_memory_bytes_max), NULL, 0,
     .help = "A limit on the memory of all queries together, in a querier or an ingester. They "
             "never get more than the process has left.",
     .min = MIB, .default_help = "`storage.memory_limit`"},
    {"query.results_cache_size", CONFIG_SIZE, AT(query_cache_bytes_max), NULL, 0,
     .help = "The size of the query results cache. 0 disables it.",
     .default_help = "1/64 of the memory"},
    {"query.max_samples", CONFIG_INTEGER, AT(query_samples_max), "0", CONFIG_RELOADS,
     .help = "The maximum number of samples that a query may read. 0 means no limit.",
     .flag = "--query.max-samples"},
    {"query.max_fetched_series_per_query", CONFIG_INTEGER, AT(query_series_max), "0",
     CONFIG_RELOADS,
     .help = "The maximum number of series that a query may select. 0 means no limit."},
    {"query.log_queries_longer_than", CONFIG_DURATION, AT(query_slow_ms), "10s", CONFIG_RELOADS,
     .help = "Slower queries are logged. 0 disables the slow query log."},
    {"query.optimizer", CONFIG_BOOL, AT(query_optimizer), "true", 0,
     .help = "Optimizes joins and label functions in PromQL. Results do not depend on it."},
    {"query.use_start_timestamps", CONFIG_BOOL, AT(query_use_start_timestamps), "false", 0,
     .help = "Makes `rate`, `increase`, `irate` and `resets` use start timestamps. Queriers and "
             "rulers should agree."},

    /* ---- limits ---- */

    {"limits.max_tenants", CONFIG_INTEGER, AT(tenants_max), "10000",
     SHARED | CONFIG_ZERO_IS_DEFAULT,
     .help = "The maximum number of tenants.",
     .max = 1000000},
    {"limits.max_global_series_per_user", CONFIG_INTEGER, LIMIT(shard.series_max), "0", SHARED,
     .help = "The maximum number of in-memory series of a tenant, in all shards together. 0 means "
             "no limit.",
     .tenant = "max_global_series_per_user"},
    {"limits.max_global_series_per_metric", CONFIG_INTEGER, LIMIT(shard.series_per_metric_max), "0",
     SHARED,
     .help = "The maximum number of in-memory series of each metric of a tenant. 0 means no limit.",
     .tenant = "max_global_series_per_metric"},
    /* These four have no default in the table, so that a cluster has them among its settings
     * only if they are given. */
    {"limits.cost_attribution_label", CONFIG_STRING, AT(defaults.cost_attribution_label), NULL,
     SHARED | CONFIG_MAY_BE_EMPTY,
     .help = "The label whose value is the owner of a series, a log stream or a span, such as "
             "`namespace`. Usage is reported for each owner. An empty string turns that off.",
     .tenant = "cost_attribution_label", .max = 256, .also_known_as = "cost_attribution_labels"},
    {"limits.max_cost_attribution_cardinality", CONFIG_INTEGER, AT(defaults.owners_max), NULL,
     SHARED,
     .help = "The maximum number of owners of a tenant, beside those in `owners`. Further values "
             "count as the owner `__overflow__`.",
     .tenant = "max_cost_attribution_cardinality", .min = 1, .max = TIDE_OWNERS_MAX,
     .default_help = "`2000`"},
    {"limits.max_global_series_per_owner", CONFIG_INTEGER, LIMIT(shard.series_per_owner_max), NULL,
     SHARED,
     .help = "The maximum number of in-memory series of each owner of a tenant. 0 means no limit.",
     .tenant = "max_global_series_per_owner", .default_help = "`0`"},
    {"limits.owners", CONFIG_LIST, LIST(defaults.owners), NULL, SHARED,
     .help = "Owners with a series limit of their own. They never count as `__overflow__`.",
     .tenant = "owners", .items = &owners, .max = TIDE_OWNERS_MAX},
    {"limits.ingestion_rate", CONFIG_INTEGER, LIMIT(samples_per_s_max), "0", SHARED,
     .help = "The maximum number of samples per second of a tenant, over all distributors. 0 means "
             "no limit.",
     .tenant = "ingestion_rate"},
    {"limits.ingestion_burst_size", CONFIG_INTEGER, LIMIT(samples_burst_max), "0", SHARED,
     .help = "The number of samples that a tenant may send at once. 0 means ten times "
             "`ingestion_rate`.",
     .tenant = "ingestion_burst_size"},
    {"limits.log_ingestion_rate", CONFIG_SIZE, LIMIT(logs_bytes_per_s_max), "0", SHARED,
     .help = "The maximum size of the log entries of a tenant per second, uncompressed, over all "
             "distributors. 0 means no limit.",
     .tenant = "log_ingestion_rate", .also_known_as = "ingestion_rate_mb"},
    {"limits.log_ingestion_burst_size", CONFIG_SIZE, LIMIT(logs_burst_bytes_max), "0", SHARED,
     .help = "The size of the log entries that a tenant may send at once. 0 means ten times "
             "`log_ingestion_rate`.",
     .tenant = "log_ingestion_burst_size", .also_known_as = "ingestion_burst_size_mb"},
    {"limits.max_log_entry_size", CONFIG_SIZE, LIMIT(logs_entry_bytes_max), "2MiB", SHARED,
     .help = "The maximum size of a log line and its structured metadata together.",
     .tenant = "max_log_entry_size", .min = KIB, .max = 4 * MIB,
     .also_known_as = "max_line_size max_structured_metadata_size"},
    {"limits.max_streams_per_user", CONFIG_INTEGER, LIMIT(logs_streams_max), "0", SHARED,
     .help = "The maximum number of log streams that a tenant has sent to one distributor within "
             "the last hour. 0 means no limit.",
     .tenant = "max_streams_per_user", .max = 500000,
     .also_known_as = "max_global_streams_per_user"},
    {"limits.trace_ingestion_rate", CONFIG_SIZE, LIMIT(traces_bytes_per_s_max), "0", SHARED,
     .help = "The maximum size of the spans of a tenant per second, uncompressed, over all "
             "distributors. 0 means no limit.",
     .tenant = "trace_ingestion_rate", .also_known_as = "rate_limit_bytes"},
    {"limits.trace_ingestion_burst_size", CONFIG_SIZE, LIMIT(traces_burst_bytes_max), "0", SHARED,
     .help = "The size of the spans that a tenant may send at once. 0 means ten times "
             "`trace_ingestion_rate`.",
     .tenant = "trace_ingestion_burst_size", .also_known_as = "burst_size_bytes"},
    {"limits.max_span_size", CONFIG_SIZE, LIMIT(span_bytes_max), "1MiB", SHARED,
     .help = "The maximum size of a span together with its resource and scope.",
     .tenant = "max_span_size", .min = KIB, .max = 4 * MIB},
    {NULL, CONFIG_INTEGER, LIMIT(labels_per_series_max), NULL, SHARED,
     .help = "Overrides `write.max_label_names_per_series`, unless it is 0.",
     .tenant = "max_label_names_per_series", .max = 1024},
    {NULL, CONFIG_INTEGER, LIMIT(label_name_bytes_max), NULL, SHARED,
     .help = "Overrides `write.max_label_name_length`, unless it is 0.",
     .tenant = "max_label_name_length", .max = 65535},
    {NULL, CONFIG_INTEGER, LIMIT(label_value_bytes_max), NULL, SHARED,
     .help = "Overrides `write.max_label_value_length`, unless it is 0.",
     .tenant = "max_label_value_length", .max = 65535},
    {NULL, CONFIG_INTEGER, LIMIT(query_concurrent_max), NULL, SHARED,
     .help = "Overrides `query.max_concurrency`, unless it is 0.",
     .tenant = "max_query_concurrency", .max = 1024},
    {NULL, CONFIG_INTEGER, LIMIT(query_threads), NULL, SHARED,
     .help = "Overrides `query.threads`, unless it is 0.",
     .tenant = "query_threads", .max = 256},
    {NULL, CONFIG_SIZE, LIMIT(query_memory_bytes_max), NULL, SHARED,
     .help = "Overrides `query.max_memory_per_query`.",
     .tenant = "max_memory_per_query", .min = MIB},
    {NULL, CONFIG_INTEGER, LIMIT(query_samples_max), NULL, SHARED | CONFIG_ZERO_IS_UNLIMITED,
     .help = "Overrides `query.max_samples`. 0 means no limit.",
     .tenant = "max_samples_per_query"},
    {NULL, CONFIG_INTEGER, LIMIT(query_series_max), NULL, SHARED | CONFIG_ZERO_IS_UNLIMITED,
     .help = "Overrides `query.max_fetched_series_per_query`. 0 means no limit.",
     .tenant = "max_fetched_series_per_query"},
    {"limits.max_total_query_length", CONFIG_DURATION, LIMIT(query_range_max_ms), "0s", SHARED,
     .help = "The longest time range that a query may read, such as `90d`. 0 means no limit.",
     .tenant = "max_total_query_length", .also_known_as = "max_query_length"},
    {"limits.blocked_queries", CONFIG_LIST, LIST(defaults.blocked_queries), NULL, SHARED,
     .help = "Queries that are rejected. A tenant's list replaces the global one.",
     .tenant = "blocked_queries", .items = &blocked_queries, .max = 256},
    {"limits.max_global_exemplars_per_user", CONFIG_INTEGER, AT(exemplars_per_tenant_max), "100000",
     CONFIG_CLUSTER_WIDE | CONFIG_READ_AT_START | CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of exemplars that are kept per tenant.",
     .max = 100000000},
    {"limits.max_future_skew", CONFIG_DURATION, AT(future_skew_ms_max), "10m", SHARED,
     .help = "Samples further in the future are rejected. 0 means no limit.",
     .also_known_as = "creation_grace_period"},
    /* When one tenant changes, all of them are written to the Raft log of every shard. */
    {"limits.tenants", CONFIG_LIST, LIST(tenant_overrides), NULL, SHARED,
     .help = "Per-tenant overrides.",
     .items = &tide__config_tenant_table, .max = 10000, .also_known_as = "overrides"},

    /* ---- logs: ingestion ---- */

    {"logs.discover_service_name", CONFIG_BOOL, AT(logs_discovery.service_name), "true", 0,
     .help = "Gives each stream the label `service_name`, as Loki does. All distributors of a "
             "cluster should agree."},
    {"logs.discover_log_levels", CONFIG_BOOL, AT(logs_discovery.levels), "true", 0,
     .help = "Gives each entry the structured metadata `detected_level`, as Loki does. All "
             "distributors of a cluster should agree."},
    {"logs.promote_resource_attributes", CONFIG_STRINGS, AT(logs_promoted), NULL, 0,
     .help = "Attributes of OpenTelemetry resources that become labels of streams, besides the "
             "usual ones. All distributors of a cluster should agree.",
     .max = 64},

    /* ---- logs: queries ---- */

    {"logs.max_entries_limit_per_query", CONFIG_INTEGER, LIMIT(logs_query_entries_max), "5000",
     SHARED,
     .help = "The highest `limit` that a log query may have.",
     .tenant = "max_entries_limit_per_query", .min = 1, .max = 1000000},
    {"logs.max_concurrent_tail_requests", CONFIG_INTEGER, LIMIT(logs_tails_max), "10", SHARED,
     .help = "The maximum number of live tails of a tenant in each querier. 0 means no limit.",
     .tenant = "max_concurrent_tail_requests"},

    /* ---- logs: storage ---- */

    {"logs.retention", CONFIG_RETENTION, RETENTION(LOGS, time_ms), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Older log lines are rejected and deleted. 0 keeps them forever. `retention` does not "
             "apply to logs. A shorter retention deletes only after a grace period of one hour.",
     .tenant = "logs_retention", .default_help = "forever"},
    {"logs.retention_size", CONFIG_SIZE, RETENTION(LOGS, bytes_max), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "If a tenant's blocks of logs exceed this size, the oldest are deleted. 0 means no "
             "limit.",
     .tenant = "logs_retention_size", .default_help = "no limit"},
    {"logs.retention_selectors", CONFIG_LIST, LIST(defaults.logs_retention_selectors), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Streams that are kept for a shorter or longer time than the others. A tenant's list "
             "replaces the global one.",
     .tenant = "logs_retention_selectors", .items = &selectors, .max = CONFIG_SELECTORS_MAX,
     .also_known_as = "retention_stream"},
    {"logs.head_memory_limit", CONFIG_SIZE, AT(logs_share.memory_bytes_max), NULL, 0,
     .help = "The memory of an ingester for compressed log lines that are not in blocks yet. They "
             "are flushed at half of it. At the limit, pushes of logs wait and are then rejected.",
     .min = 64 * KIB, .default_help = "1/16 of the memory, at most 128MiB"},
    {"logs.flush_interval", CONFIG_DURATION, AT(logs_share.flush_interval_ms), "30m", 0,
     .help = "How often a shard flushes its log lines to blocks, unless their size requires it "
             "earlier.",
     .min = 60000, .also_known_as = "max_chunk_age chunk_idle_period"},
    {"logs.min_free_disk_space", CONFIG_SIZE, AT(logs_share.disk_free_bytes_min), NULL, 0,
     .help = "With less free disk space, pushes of logs get 503. Samples are still accepted.",
     .min = MIB, .default_help = "`storage.min_free_disk_space` plus 1/16 of the disk, at most 1GiB"},

    /* ---- traces: storage ---- */

    {"traces.retention", CONFIG_RETENTION, RETENTION(TRACES, time_ms), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Older spans are rejected and deleted. 0 keeps them forever. `retention` does not "
             "apply to traces. A shorter retention deletes only after a grace period of one hour.",
     .tenant = "traces_retention", .default_help = "forever", .also_known_as = "block_retention"},
    {"traces.retention_size", CONFIG_SIZE, RETENTION(TRACES, bytes_max), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "If a tenant's blocks of traces exceed this size, the oldest are deleted. 0 means no "
             "limit.",
     .tenant = "traces_retention_size", .default_help = "no limit"},
    {"traces.sample_after", CONFIG_RETENTION, AT(defaults.trace_sampling.after_ms), NULL,
     SHARED | CONFIG_LOWER_DELETES,
     .help = "Tiered retention: of older traces, compaction keeps only those with an error, slow "
             "ones, those that exemplars point to, and a fraction of the rest. 0 keeps all. A "
             "change deletes only after a grace period of one hour.",
     .tenant = "traces_sample_after", .default_help = "never"},
    {"traces.keep_slower_than", CONFIG_DURATION, AT(defaults.trace_sampling.slow_ms), "1s",
     SHARED | CONFIG_HIGHER_DELETES,
     .help = "`traces.sample_after` keeps traces that take at least this long. 0 keeps none for "
             "being slow.",
     .tenant = "traces_keep_slower_than"},
    {"traces.keep_fraction", CONFIG_FRACTION, AT(defaults.trace_sampling.fraction), "0.01",
     SHARED | CONFIG_LOWER_DELETES,
     .help = "`traces.sample_after` keeps this fraction of all other traces, by their ids.",
     .tenant = "traces_keep_fraction"},
    {"traces.head_memory_limit", CONFIG_SIZE, AT(traces_share.memory_bytes_max), NULL, 0,
     .help = "The memory of an ingester for compressed spans that are not in blocks yet. They are "
             "flushed at half of it. At the limit, exports of spans wait and are then rejected.",
     .min = 64 * KIB, .default_help = "1/16 of the memory, at most 128MiB"},
    {"traces.flush_interval", CONFIG_DURATION, AT(traces_share.flush_interval_ms), "30m", 0,
     .help = "How often a shard flushes its spans to blocks, unless their size requires it earlier.",
     .min = 60000, .also_known_as = "max_block_duration"},
    {"traces.min_free_disk_space", CONFIG_SIZE, AT(traces_share.disk_free_bytes_min), NULL, 0,
     .help = "With less free disk space, exports of spans get 503. Samples are still accepted.",
     .min = MIB, .default_help = "`storage.min_free_disk_space` plus 1/16 of the disk, at most 1GiB"},

    /* ---- traces: queries ---- */

    {"traces.max_spans_per_trace", CONFIG_INTEGER, LIMIT(spans_per_trace_max), "100000", SHARED,
     .help = "Queries truncate a trace with more spans, and say so.",
     .tenant = "max_spans_per_trace", .min = 1, .max = 10000000},
    {"traces.max_bytes_per_trace", CONFIG_SIZE, LIMIT(bytes_per_trace_max), "32MiB", SHARED,
     .help = "Queries truncate a trace whose spans are larger together, and say so.",
     .tenant = "max_bytes_per_trace", .min = KIB, .max = 1024 * MIB},
    {"traces.max_search_limit", CONFIG_INTEGER, LIMIT(traces_search_max), "5000", SHARED,
     .help = "The highest `limit` that a search for traces may have.",
     .tenant = "max_search_limit", .min = 1, .max = 1000000, .also_known_as = "max_result_limit"},

    /* ---- span_metrics ---- */

    {"span_metrics.interval", CONFIG_DURATION, LIMIT(span_metrics_interval_ms), "15s", SHARED,
     .help = "The time between two samples of span metrics and of the service graph, rounded up "
             "to whole seconds. 0 turns them off.",
     .tenant = "span_metrics_interval", .max = 60000, .also_known_as = "collection_interval"},
    {"span_metrics.max_label_sets", CONFIG_INTEGER, LIMIT(span_metrics_label_sets_max), "5000",
     SHARED,
     .help = "The maximum number of label sets in the span metrics and the service graph of a "
             "tenant. Each has 35 or 36 series, which count towards no other limit. Further ones "
             "are counted in overflow series.",
     .tenant = "span_metrics_max_label_sets", .min = 1, .max = 20000,
     .also_known_as = "max_active_series aggregation_cardinality_limit"},
    {"span_metrics.max_label_sets_per_service", CONFIG_INTEGER,
     LIMIT(span_metrics_service_label_sets_max), "500", SHARED,
     .help = "The maximum number of label sets for the operations of one service, and for its "
             "calls. Further ones are counted in overflow series of that service.",
     .tenant = "span_metrics_max_label_sets_per_service", .min = 1, .max = 20000},
    {"span_metrics.dimensions", CONFIG_STRINGS, AT(defaults.span_metrics_dimensions), NULL, SHARED,
     .help = "Attributes of spans or resources that become labels of span metrics, such as "
             "`http.route`. A tenant's list replaces the global one.",
     .default_help = "`[deployment.environment.name, deployment.environment]`",
.tenant = "span_metrics_dimensions", .max = TIDE_SPAN_DIMENSIONS_MAX},
    {"span_metrics.extrapolate", CONFIG_BOOL, LIMIT(span_metrics_extrapolates), "true", SHARED,
     .help = "Counts a sampled span for all spans that it represents, by the sampling threshold "
             "in its trace state.",
     .tenant = "span_metrics_extrapolate", .also_known_as = "enable_tracestate_span_multiplier"},
    {"span_metrics.remembered_spans", CONFIG_INTEGER, LIMIT(span_metrics_spans_remembered),
     "1500000", SHARED,
     .help = "How many of a tenant's latest spans the shards remember together, to count a "
             "retried span once and to pair the ends of a call. Each takes about 100 bytes.",
     .tenant = "span_metrics_remembered_spans", .min = 1000, .max = 100000000},

    /* ---- scraper ---- */

    {"scraper.config_file", CONFIG_PATH, AT(ruler.prometheus_path), NULL, CONFIG_RELOADS,
     .help = "A Prometheus configuration. Scrapers run its jobs, and rulers its rules and "
             "alerting.",
     .flag = "--prometheus.config"},
    {"scraper.tenant", CONFIG_STRING, AT(scraper_tenant), "anonymous", 0,
     .help = "The tenant of scraped samples. With a Prometheus configuration, it is also the "
             "default of `ruler.tenant`."},
    {"scraper.max_sample_age", CONFIG_DURATION, AT(scraper_sample_age_ms_max), "1h", 0,
     .help = "A scraped sample whose own timestamp is older is dropped, so that a target cannot "
             "change the past. 0s means no limit."},
    {"scraper.max_scrape_memory", CONFIG_SIZE, AT(scraper_scrape_bytes_max), NULL, 0,
     .help = "The memory for parsing one response: about 200 bytes for each series. The responses "
             "that are being received may take a quarter as much again.",
     .min = 16 * MIB, .default_help = "1/3 of the memory, from 128MiB to 2GiB"},
    {"scraper.store_external_labels", CONFIG_BOOL, AT(scraper_stores_external_labels), "false",
     CONFIG_RELOADS,
     .help = "Adds the `external_labels` to scraped series, as Prometheus' remote write does."},
    {"scraper.buffer_size", CONFIG_SIZE, AT(scraper_buffer_bytes), NULL, 0,
     .help = "The memory for samples that wait for the store.",
     .min = 16 * MIB, .default_help = "1/16 of the memory, from 32MiB to 512MiB"},
    {"scraper.queue_disk_size", CONFIG_SIZE, AT(scraper_disk_bytes), "4GiB", 0,
     .help = "The space in `data_dir` for scraped samples that wait for the store. Beyond it, the "
             "oldest are dropped. 0 keeps them in memory only."},

    /* ---- operator ---- */

    {"operator.config_file", CONFIG_PATH, AT(operator_config_file), NULL, 0,
     .help = "A file that selects ServiceMonitors, PrometheusRules and the other resources of the "
             "Prometheus Operator. Scrapers and rulers run them for `scraper.tenant`.",
     .flag = "--operator.config"},

    /* ---- self_scrape, tracing ---- */

    {"self_scrape.interval", CONFIG_DURATION, AT(self_scrape_interval_ms), "15s", 0,
     .help = "How often the process stores its own metrics in the tenant `_tidemark`: at least 1s, "
             "or 0 for never.",
     .flag = "--self-scrape.interval"},
    {"self_scrape.evaluation_interval", CONFIG_DURATION, AT(self_scrape_evaluation_interval_ms), "1m", 0,
     .help = "How often rulers evaluate the built-in alerts about Tidemark: at least 1s, or 0 for never. "
             "They are also off if `self_scrape.interval` is 0, and with `blocks.read_only`."},
    {"tracing.endpoint", CONFIG_STRING, AT(tracing_endpoint), NULL, 0,
     .help = "The URL of an OTLP/HTTP collector that receives spans of writes and queries, such as "
             "`http://localhost:4318`.",
     .max = 1000},
    {"tracing.store", CONFIG_BOOL, AT(tracing_store), "false", 0,
     .help = "Stores the spans of writes and queries in the tenant `_tidemark`."},
    {"tracing.sampling_fraction", CONFIG_FRACTION, AT(tracing_sampling_fraction), "0.01", 0,
     .help = "The fraction of requests without a `traceparent` header that start a trace."},

    /* ---- storage ---- */

    {"storage.checkpoint_threshold", CONFIG_SIZE, AT(checkpoint_log_bytes), "64MiB", 0,
     .help = "A shard writes a checkpoint when its Raft log (the WAL) has grown by this much, or earlier if that has only recent samples.",
     .min = 64 * KIB},
    {"storage.min_free_disk_space", CONFIG_SIZE, AT(disk_free_bytes_min), "256MiB", 0,
     .help = "With less free disk space, writes get 503. Queries still work.",
     .min = MIB},
    {"storage.repair_rate_limit", CONFIG_SIZE, AT(copy_bytes_per_s), "1GiB", 0,
     .help = "The most bytes per second at which an ingester copies missing blocks from its peers. "
             "They send more slowly while that delays writes. It also limits scrubbing, which never "
             "exceeds 32 MiB per second.",
     .min = 64 * KIB},
    {"storage.memory_limit", CONFIG_SIZE, AT(memory_bytes_max), NULL, CONFIG_RELOADS,
     .help = "With more resident memory, apart from that of queries and caches, writes get 503.",
     .min = 64 * MIB, .default_help = "85 % of the memory"},

    /* ---- blocks ---- */

    {"blocks.store", CONFIG_STRING, AT(blocks_store), NULL, SHARED,
     .help = "Where blocks are stored: a directory, `s3://BUCKET/PREFIX`, "
             "`azure://ACCOUNT/CONTAINER/PREFIX`, `gs://BUCKET/PREFIX`, `cluster` for the "
             "ingesters' own disks, or `none` to keep all samples in memory. After a change, "
             "existing blocks are migrated to the new store.",
     .default_help = "`blocks` in `data_dir`; `cluster` in a cluster"},
    {"blocks.flush_delay", CONFIG_DURATION, AT(blocks_flush_delay_ms), "1h", CONFIG_CLUSTER_WIDE | CONFIG_READ_AT_START,
     .help = "Samples are flushed from memory to a block this long after the end of their two-hour "
             "partition."},
    {"blocks.deletion_delay", CONFIG_DURATION, AT(blocks_deletion_delay_ms), NULL, SHARED,
     .help = "How long data that the retention or a deletion has removed stays in the store, and "
             "[can be undeleted](../how-to/undeleting.md). On a local disk that runs out of "
             "space, it goes earlier.",
     .default_help = "`48h`"},
    {"blocks.archive_interval", CONFIG_DURATION, AT(blocks_archive_interval_ms), NULL, SHARED,
     .help = "How often acknowledged writes are uploaded to the "
             "[WAL archive](recovery.md#wal-archive), if the store is outside "
             "of the data directories. At least `1s`; `0` turns it off.",
     .default_help = "`10s`"},
    {"blocks.read_only", CONFIG_BOOL, AT(blocks_read_only), NULL, CONFIG_CLUSTER_WIDE,
     .help = "[Follows another installation](../how-to/disaster-recovery.md#read-only) that writes to "
             "the store, and changes nothing there.",
     .default_help = "`false`"},
    {"blocks.take_over", CONFIG_INTEGER, AT(blocks_take_over), NULL, SHARED,
     .help = "[Makes this installation the writer](../how-to/disaster-recovery.md#taking-over) of "
             "the store, with this epoch. It has no effect once that has "
             "reached that epoch, so it may stay in the configuration.",
     .max = 999000, .default_help = "none"},
    {"blocks.require_history", CONFIG_BOOL, AT(blocks_require_history), NULL, 0,
     .help = "A first start never begins a new installation, even if the stores are "
             "empty. `blocks.take_over` and `blocks.read_only` imply this.",
     .default_help = "`false`"},
    {"blocks.backup", CONFIG_STRING, AT(blocks_backup), NULL, 0,
     .help = "With `blocks.read_only` and backups in `blocks.store`: the "
             "[backup to serve](../how-to/backup.md#serving-a-backup), as `tidemark restore --list` names it.",
     .default_help = "the newest one of all tenants"},
    {"blocks.cache_size", CONFIG_SIZE, AT(blocks_cache_bytes_max), NULL, 0,
     .help = "The size of the cache for the pages of blocks that queries read. Ingesters have another "
             "quarter of it for logs.",
     .min = MIB, .default_help = "1/16 of the memory, and at least `256MiB`"},
    {"blocks.disk_cache_size", CONFIG_SIZE, AT(blocks_disk_cache_bytes_max), NULL, 0,
     .help = "The size of the cache in `data_dir` for what queries read from buckets. It shrinks "
             "before the disk gets full. 0 turns it off.",
     .default_help = "1/10 of the disk, and at most twice the memory"},
    {"blocks.compaction_concurrency", CONFIG_INTEGER, AT(blocks_compaction_concurrency), NULL,
     CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of shards that this process compacts at a time.",
     .max = TIDE_COMPACTOR_THREADS_MAX,
     .default_help = "the number of cores, or half of a CPU quota"},
    {"blocks.compaction_rate_limit", CONFIG_SIZE, AT(blocks_compaction_bytes_per_s), NULL, 0,
     .help = "The bytes per second of all compactions of this process together.",
     .min = 64 * KIB, .default_help = "no limit"},
    {"blocks.downsample", CONFIG_BOOL, AT(blocks_downsample), "false", SHARED,
     .help = "Adds downsampled data at resolutions of 5 minutes and 1 hour to each two-week block "
             "range."},
    {"blocks.downsample_hourly_only", CONFIG_BOOL, AT(blocks_downsample_hourly_only), NULL, SHARED,
     .help = "Makes `blocks.downsample` add only the resolution of 1 hour. That of 5 minutes saves "
             "little at scrape intervals of 30 s or more.",
     .default_help = "`false`"},
    {"blocks.retention_5m", CONFIG_RETENTION, RETENTION(METRICS, rows_ms[0]), NULL,
     SHARED | CONFIG_LOWER_DELETES | CONFIG_ZERO_IS_UNLIMITED,
     .help = "How long data downsampled to 5 minutes is kept. 0 keeps it forever.",
     .tenant = "retention_5m", .default_help = "as `retention`"},
    {"blocks.retention_1h", CONFIG_RETENTION, RETENTION(METRICS, rows_ms[1]), NULL,
     SHARED | CONFIG_LOWER_DELETES | CONFIG_ZERO_IS_UNLIMITED,
     .help = "How long data downsampled to 1 hour is kept. 0 keeps it forever.",
     .tenant = "retention_1h", .default_help = "as `retention`"},
    {"blocks.s3.endpoint", CONFIG_STRING, AT(s3.endpoint), NULL, SHARED,
     .help = "The URL of the S3 API.",
     .default_help = "from the `AWS_*` environment variables"},
    {"blocks.s3.region", CONFIG_STRING, AT(s3.region), NULL, SHARED,
     .help = "The region of the bucket.",
     .default_help = "from the `AWS_*` environment variables"},
    {"blocks.s3.access_key_id", CONFIG_STRING, AT(s3.access_key), NULL, CONFIG_RELOADS_STANDALONE,
     .help = "The access key ID of this process. Credentials are never shared with the cluster.",
     .default_help = "from the environment, or the role of the pod or machine",
     .also_known_as = "access_key"},
    {"blocks.s3.secret_access_key", CONFIG_STRING, AT(s3.secret_key), NULL,
     CONFIG_RELOADS_STANDALONE | CONFIG_SECRET,
     .help = "The secret that belongs to `access_key_id`.",
     .also_known_as = "secret_key"},
    {"blocks.s3.path_style", CONFIG_BOOL, AT(s3.path_style), "false", SHARED,
     .help = "Puts the bucket name into the path instead of the host name, as many servers other "
             "than Amazon's require.",
     .also_known_as = "bucket_lookup_type force_path_style"},
    {"blocks.s3.sse", CONFIG_STRING, AT(s3.sse), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "The server-side encryption of the objects that this process writes: `AES256`, "
             "`aws:kms` or `aws:kms:dsse`.",
     .default_help = "that of the server"},
    {"blocks.s3.sse_kms_key_id", CONFIG_STRING, AT(s3.sse_kms_key_id), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "The id or ARN of the key for `aws:kms`.",
     .default_help = "that of the server"},
    {"blocks.s3.storage_class", CONFIG_STRING, AT(s3.storage_class), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "The storage class of the objects that this process writes, such as `STANDARD_IA`.",
     .default_help = "that of the server"},

    /* ---- tiering ---- */

    {"tiering.store", CONFIG_STRING, AT(tiering_store.url), NULL, SHARED,
     .help = "The store in place of `blocks.store`, with a large cache on the disks: the URL of a "
             "bucket, or an absolute path. Setting or changing it migrates the blocks.",
     .default_help = "no tiering"},
    {"tiering.after", CONFIG_RETENTION, AT(tiering_store.keep_ms), NULL, SHARED,
     .help = "The disk cache keeps the blocks with data of this time, if they are in a bucket.",
     .min = 1000, .default_help = "`30d`"},
    {"tiering.interval", CONFIG_DURATION, AT(tiering_interval_ms), NULL, SHARED,
     .help = "How often ingesters bring the disk cache up to date.",
     .min = 10, .default_help = "`1m`"},
    {"tiering.s3.endpoint", CONFIG_STRING, AT(tiering_store.endpoint), NULL,
     SHARED,
     .help = "As `blocks.s3.endpoint`, for `tiering.store`."},
    {"tiering.s3.region", CONFIG_STRING, AT(tiering_store.region), NULL,
     SHARED,
     .help = "As `blocks.s3.region`, for `tiering.store`."},
    {"tiering.s3.access_key_id", CONFIG_STRING, AT(tiering_store.access_key), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "As `blocks.s3.access_key_id`, for `tiering.store`."},
    {"tiering.s3.secret_access_key", CONFIG_STRING, AT(tiering_store.secret_key), NULL,
     CONFIG_RELOADS_STANDALONE | CONFIG_SECRET,
     .help = "As `blocks.s3.secret_access_key`, for `tiering.store`."},
    {"tiering.s3.path_style", CONFIG_BOOL, AT(tiering_store.path_style), NULL,
     SHARED,
     .help = "As `blocks.s3.path_style`, for `tiering.store`.", .default_help = "`false`"},
    {"tiering.s3.sse", CONFIG_STRING, AT(tiering_store.sse), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "As `blocks.s3.sse`, for `tiering.store`."},
    {"tiering.s3.sse_kms_key_id", CONFIG_STRING, AT(tiering_store.sse_kms_key_id), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "As `blocks.s3.sse_kms_key_id`, for `tiering.store`."},
    {"tiering.s3.storage_class", CONFIG_STRING, AT(tiering_store.storage_class), NULL,
     CONFIG_RELOADS_STANDALONE,
     .help = "As `blocks.s3.storage_class`, but only for blocks that are fully compacted or "
             "older than `tiering.after`."},

    /* ---- backup ---- */

    {"backup.store", CONFIG_STRING, AT(backup_store.url), NULL, 0,
     .help = "Where [scheduled backups](../how-to/backup.md#scheduled-backups) go: the URL of a bucket as in "
             "`blocks.store`, or an absolute path. In a cluster, one of the queriers that have this "
             "key makes each backup.",
     .default_help = "no schedule"},
    {"backup.interval", CONFIG_DURATION, AT(backup_interval_ms), "1d", 0,
     .help = "The time from the end of one backup to the start of the next.",
     .min = 1000, .max = UINT64_C(366) * 86400000},
    {"backup.keep", CONFIG_INTEGER, AT(backup_keep), "30", 0,
     .help = "How many backups of this installation are kept there. 0 keeps all.",
     .max = 1000000},
    {"backup.keep_weekly", CONFIG_INTEGER, AT(backup_keep_weekly), "0", 0,
     .help = "The newest backup of each of so many weeks is kept, too.",
     .max = 10000},
    {"backup.keep_monthly", CONFIG_INTEGER, AT(backup_keep_monthly), "0", 0,
     .help = "The newest backup of each of so many months is kept, too.",
     .max = 10000},
    {"backup.rate_limit", CONFIG_SIZE, AT(backup_bytes_per_s), NULL, 0,
     .help = "The bytes per second that a backup copies and verifies.",
     .min = 64 * KIB, .default_help = "no limit"},
    {"backup.s3.endpoint", CONFIG_STRING, AT(backup_store.endpoint), NULL, 0,
     .help = "As `blocks.s3.endpoint`, for backups."},
    {"backup.s3.region", CONFIG_STRING, AT(backup_store.region), NULL, 0,
     .help = "As `blocks.s3.region`, for backups."},
    {"backup.s3.access_key_id", CONFIG_STRING, AT(backup_store.access_key), NULL, 0,
     .help = "As `blocks.s3.access_key_id`, for backups."},
    {"backup.s3.secret_access_key", CONFIG_STRING, AT(backup_store.secret_key), NULL,
     CONFIG_SECRET,
     .help = "As `blocks.s3.secret_access_key`, for backups."},
    {"backup.s3.path_style", CONFIG_BOOL, AT(backup_store.path_style), "false", 0,
     .help = "As `blocks.s3.path_style`, for backups."},
    {"backup.s3.sse", CONFIG_STRING, AT(backup_store.sse), NULL, 0,
     .help = "As `blocks.s3.sse`, for backups."},
    {"backup.s3.sse_kms_key_id", CONFIG_STRING, AT(backup_store.sse_kms_key_id), NULL, 0,
     .help = "As `blocks.s3.sse_kms_key_id`, for backups."},
    {"backup.s3.storage_class", CONFIG_STRING, AT(backup_store.storage_class), NULL, 0,
     .help = "As `blocks.s3.storage_class`, for backups."},

    /* ---- ruler: tide_ruler_settings_load() reads these ---- */

    {"ruler.rule_files", CONFIG_STRINGS, NO_MEMBER, NULL, RULER,
     .help = "Files with recording and alerting rules, in Prometheus' format. Paths may contain "
             "`*` and `?`."},
    {"ruler.logql_rule_files", CONFIG_STRINGS, NO_MEMBER, NULL, RULER,
     .help = "Files with rules on logs, in Loki's format. Paths may contain `*` and `?`."},
    {"ruler.slo_files", CONFIG_STRINGS, NO_MEMBER, NULL, RULER,
     .help = "Files with service level objectives."},
    {"ruler.alertmanagers", CONFIG_YAML, NO_MEMBER, NULL, RULER,
     .help = "A list of Alertmanagers: URLs such as `http://alertmanager:9093`, or mappings with "
             "discovery, TLS and credentials as in Prometheus. Each receives every alert.",
     .also_known_as = "alerting alertmanager_url"},
    {"ruler.evaluation_interval", CONFIG_DURATION, NO_MEMBER, "1m", RULER,
     .help = "The interval of rule groups that do not set their own, and the default step of "
             "subqueries."},
    {"ruler.query_offset", CONFIG_DURATION, NO_MEMBER, "0s", RULER,
     .help = "How far before its evaluation time a rule group reads data.",
     .also_known_as = "rule_query_offset"},
    {"ruler.max_ingestion_wait", CONFIG_DURATION, NO_MEMBER, "10s", RULER,
     .help = "How long an evaluation may wait for samples that usually arrive late, at most 30s. "
             "Groups that read logs always wait this long. Those that read span metrics wait until "
             "these are written, unless this is 0."},
    {"ruler.max_scraper_wait", CONFIG_DURATION, NO_MEMBER, "5m", RULER,
     .help = "How long an evaluation may wait for scrapers that are behind, or for clients if all of its tenant's are or memory is short, while the shards are available. A scraper that is gone or stands still gets a minute at most."},
    {"ruler.backfill_window", CONFIG_DURATION, NO_MEMBER, "1d", RULER,
     .help = "How far back a new objective is backfilled."},
    {"ruler.outage_grace_period", CONFIG_DURATION, NO_MEMBER, "5m", RULER,
     .help = "After an outage, alerts wait at most this long for senders to catch up."},
    {"ruler.resend_delay", CONFIG_DURATION, NO_MEMBER, "1m", RULER,
     .help = "A firing alert is sent again after this time."},
    {"ruler.external_url", CONFIG_STRING, NO_MEMBER, NULL, RULER,
     .help = "The URL at which users reach the web UI, for links in alerts.",
     .default_help = "from `http.listen`"},
    {"ruler.external_labels", CONFIG_YAML, NO_MEMBER, NULL, RULER,
     .help = "Labels that are added to alerts that lack them, such as `{region: eu}`."},
    {"ruler.alert_relabel_configs", CONFIG_YAML, NO_MEMBER, NULL, RULER,
     .help = "Relabeling rules that are applied to alerts before they are sent, as in Prometheus."},
    {"ruler.tenant_federation", CONFIG_BOOL, NO_MEMBER, "false", RULER,
     .help = "Lets rule groups from the API read other tenants by `source_tenants`, with the rights "
             "of the user who uploads them. Leave it off if a proxy keeps the tenants apart."},
    {"ruler.tenant", CONFIG_STRING, NO_MEMBER, "anonymous", RULER,
     .help = "The tenant whose data the rules of these files read and write, unless a file names "
             "another one."},

    /* ---- dashboards ---- */

    {"dashboards.directory", CONFIG_PATH, AT(dashboards_directory), NULL, 0,
     .help = "A directory with dashboards in Grafana's JSON, one in each `*.json` file. Queriers show changes at once."},
    {"dashboards.tenant", CONFIG_STRING, AT(dashboards_tenant), "anonymous", 0,
     .help = "The tenant that sees the dashboards of this directory."},

    /* ---- services ---- */

    {"services.request_metrics", CONFIG_LIST, LIST(request_metrics), NULL, 0,
     .help = "Further metrics from which the web UI takes the rate, errors and latency of services. "
             "They take precedence over the built-in ones.",
     .items = &request_metrics, .max = 16},

    /* ---- cluster ---- */

    {"cluster.seeds", CONFIG_STRINGS, AT(seeds), NULL, 0,
     .help = "The RPC addresses (HOST:PORT) of some ingesters. They make this process part of a "
             "cluster; the other keys of this section require them.",
     .max = 64, .flag = "--seeds", .also_known_as = "join_members"},
    {"cluster.listen", CONFIG_ADDRESS, AT(rpc_listen), ":9095", 0,
     .help = "The address of an ingester's RPC server.",
     .flag = "--rpc-listen"},
    /* Not 9096, which a second ingester on the host is likely to have in cluster.listen. */
    {"cluster.tcp_port", CONFIG_INTEGER, AT(tcp_port), "9085", 0,
     .help = "The port of an ingester's TCP transport, which carries its data streams. 0 selects "
             "any free port, and so does the default if its port is in use.",
     .max = 65535},
    {"cluster.advertise", CONFIG_ADDRESS, AT(advertise), NULL, 0,
     .help = "The address at which other processes reach this ingester.",
     .flag = "--advertise", .default_help = "`cluster.listen`, if it has a host"},
    {"cluster.zone", CONFIG_STRING, AT(zone), "", CONFIG_MAY_BE_EMPTY,
     .help = "The availability zone of this process. The replicas of a shard are spread over "
             "zones, and queriers and rulers prefer those in their own.",
     .max = TIDE_CLUSTER_ZONE_BYTES - 1, .flag = "--zone",
     .also_known_as = "instance_availability_zone"},
    {"cluster.replication_factor", CONFIG_INTEGER, AT(replication), "3",
     SHARED | CONFIG_MAP_FIELD | CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of replicas of each shard: 1, 3 or 5.",
     .max = 5},
    {"cluster.bootstrap", CONFIG_BOOL, AT(bootstrap), "true", 0,
     .help = "Whether this ingester may create a new cluster if it is a seed. With `false` it only joins an existing one, unless `blocks.take_over` has a new number."},
    {"cluster.activate_on_start", CONFIG_BOOL, AT(activates_on_start), "false", 0,
     .help = "Whether a draining or drained ingester takes replicas again when it starts. The Helm "
             "chart sets this."},
    {"cluster.dead_node_timeout", CONFIG_DURATION, AT(dead_after_ms), "5m", 0,
     .help = "An ingester's replicas are replaced after it has been unreachable for this long. 0 "
             "means never."},
    {"cluster.split_series", CONFIG_INTEGER, AT(split_series), "4000000", 0,
     .help = "A shard with more in-memory series is split, and a smaller one if its ingesters have "
             "little memory. Shards are also split until they fill all ingesters, and by the size "
             "and number of their blocks. 0 turns all of this off.",
     .max = 10000000},
    {"cluster.max_concurrent_moves", CONFIG_INTEGER, AT(moves_max), "8", CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of shards whose replicas are moved at a time.",
     .max = 256},
    {"cluster.max_concurrent_moves_per_node", CONFIG_INTEGER, AT(node_moves_max), "2",
     CONFIG_ZERO_IS_DEFAULT,
     .help = "The number of moves that one ingester takes part in at a time.",
     .max = 64},
    {"cluster.join_token_file", CONFIG_PATH, AT(join_token_file), NULL, 0,
     .help = "A file with a secret that all processes share. Processes without it are rejected. "
             "An ingester needs this or `cluster.tls`, unless it listens on the loopback.",
     .default_help = "the token in `TIDEMARK_JOIN_TOKEN`, if set"},
    {"cluster.join_token_optional", CONFIG_BOOL, AT(join_token_optional), "false", 0,
     .help = "Also admits processes that send no token, while one is introduced by a rolling "
             "restart."},
    {"cluster.tls.ca_file", CONFIG_PATH, AT(tls.ca), NULL, 0,
     .help = "Enables mutual TLS between all processes: the CA certificate, in PEM format. The "
             "three files are read again when they change."},
    {"cluster.tls.cert_file", CONFIG_PATH, AT(tls.cert), NULL, 0,
     .help = "The certificate of this process."},
    {"cluster.tls.key_file", CONFIG_PATH, AT(tls.key), NULL, 0,
     .help = "The private key of this process."},
    {"cluster.tls.mode", CONFIG_ENUM, AT(tls.mode), "require", 0,
     .help = "For turning TLS on by rolling restarts. With `allow` a process connects in plaintext, "
             "and with `prefer` it connects with TLS. With both it accepts either.",
     .choices = CHOICES("require", "prefer", "allow")},
    {"cluster.tls.server_name", CONFIG_STRING, AT(tls.server_name), NULL, 0,
     .help = "The name that the ingesters' certificates must have.",
     .default_help = "the host of the address"},
    {"cluster.tls.client_names.ingester", CONFIG_STRINGS, AT(tls.ingesters), NULL, 0,
     .help = "Certificate names that may join the cluster and hold replicas. Without "
             "`client_names`, every certificate of the CA may do everything.",
     .max = 1000},
    {"cluster.tls.client_names.operator", CONFIG_STRINGS, AT(tls.operators), NULL, 0,
     .help = "Certificate names that may administer the cluster with `tidemark cluster`.",
     .max = 1000},
    {"cluster.tls.client_names.distributor", CONFIG_STRINGS, AT(tls.distributors), NULL, 0,
     .help = "Certificate names that may only write samples, logs and spans.",
     .max = 1000},
    {"cluster.tls.client_names.ruler", CONFIG_STRINGS, AT(tls.rulers), NULL, 0,
     .help = "Certificate names that may write and read, and change rules and their state.",
     .max = 1000},
    {"cluster.tls.client_names.other", CONFIG_STRINGS, AT(tls.others), NULL, 0,
     .help = "Certificate names that may also delete data and change blocks, as queriers and "
             "compactors do.",
     .max = 1000},
};

/* clang-format on */

const struct config_table tide__config_root_table = {keys, COUNT(keys), false};
const struct config_table tide__config_tenant_table = {keys, COUNT(keys), true};

static_assert(COUNT(keys) <= TIDE_CONFIG_KEYS_MAX, "struct config_flags has a value for each row");
static_assert(offsetof(struct tide_config, defaults) == 0,
              "tenants use the offsets of struct config");
