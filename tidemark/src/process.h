/* Everything that a process has opened for its roles. run() fills it from top to bottom, and closes
 * it in the opposite order. */
#ifndef TIDEMARK_PROCESS_H
#define TIDEMARK_PROCESS_H

#include "cluster_member.h"
#include "cluster_settings.h"
#include "exemplar_traces.h"
#include "tide/config/config.h"

#include "tide/admin/admin.h"
#include "tide/admin/backup_api.h"
#include "tide/admin/blocks_api.h"
#include "tide/backup/schedule.h"
#include "tide/dashboards/dashboards.h"
#include "tide/distributor/traces.h"
#include "tide/doctor/host.h"
#include "tide/ingester/ingester.h"
#include "tide/operator/operator.h"
#include "tide/querier/querier.h"
#include "tide/ruler/ruler.h"
#include "tide/ruler/self_scrape.h"
#include "tide/scraper/watch.h"
#include "tide/shardrpc/client.h"
#include "tide/shardrpc/kv_failover.h"
#include "tide/source/storage.h"
#include "tide/tenant/usage.h"

#include <pthread.h>

struct process {
    const struct tide_config *config;      /* The configuration at the start. */
    const struct tide_config_flags *flags; /* For reading the configuration again. */
    pthread_mutex_t reload_lock;           /* One reload at a time. */
    bool has_reloaded_keys;   /* A reload has found keys in the file. Guarded by reload_lock. */
    int64_t started_ms;       /* By the wall clock. */
    const _Atomic bool *stop; /* Set by the first signal. */
    int lock;                 /* File descriptor of the data directory's lock; -1: none. */
    struct cluster_settings
        *cluster_settings;          /* The settings that a cluster shares, and the block store. */
    struct member *member;          /* NULL: there is no cluster. */
    struct tide_ingester *ingester; /* Only without a cluster; else the member has it. */
    /* The distributor writes to sink, and the querier reads from source. */
    const struct tide_push_sink *sink;
    const struct tide_source *source; /* Heads; heads and blocks once `tier` is set. */
    struct tide_storage *storage;     /* NULL without the role of a querier. */
    struct tide_source storage_source;
    struct tide_admin *admin;               /* NULL without a role that needs it. */
    struct exemplar_traces exemplar_traces; /* For its compactor. */
    uint64_t identity_seed;
    uint32_t shard_count;
    struct tide_usage *tenant_usage; /* How much of their limits tenants use in this process. */
    uint64_t tenant_usage_id;        /* The number of this process in usage reports. */
    struct tide_worker *tenant_usage_worker; /* NULL: there is no cluster. */
    struct tide_distributor *distributor;    /* NULL without the role, as the next two. */
    struct tide_engine *engine;
    struct tide_logs_engine *logs_engine;     /* It exists if `engine` does. */
    struct tide_traces_engine *traces_engine; /* It exists if `querier` does. */
    struct tide_querier_peers others;         /* Its context is the process. */
    struct tide_querier *querier;
    struct tide_shard_client kv_client;
    struct tide_kv kv;
    struct tide_shard_client stale_kv_client;
    struct tide_kv stale_kv; /* The same store, which can also be read without a quorum. */
    struct tide_kv_failover *kv_failover; /* NULL without a cluster. */
    struct tide_metric_usage *usage;
    struct tide_ruler *ruler; /* NULL: this process has no rules. */
    struct tide_blocks_api blocks_api;
    struct tide_backup_api *backup;               /* NULL without the role of a querier. */
    struct tide_backup_schedule *backup_schedule; /* NULL: this process has none. */
    struct tide_dashboards dashboards;            /* Used with the role of a querier. */
    struct tide_auth *auth;  /* NULL: connections are plain, and there are no users. */
    const char *http_listen; /* The address in use, which may depend on whether there are users. */
    struct tide_scraper *scraper; /* For scrapers and queriers. */
    char scrape_queue_dir[4200];
    struct tide_scraper_watch *scraper_watch; /* For rulers. */
    struct tide_distributor *writer; /* `distributor`, or one without routes for a scraper. */
    /* What the scraper runs: the jobs of the file, and then those of each of the operator's
     * objects. Each is a struct tide_scrape_config * with a reference. Guarded by reload_lock. */
    struct tide_buf job_configs;
    _Atomic int64_t scrape_interval_ms;               /* The global one of the file. */
    struct tide_operator_settings *operator_settings; /* NULL: it watches nothing. */
    struct tide_operator *prometheus_operator;        /* For scrapers, rulers and queriers. */
    struct tide_http_server *server;
    struct tide_self_scrape *own_metrics;     /* NULL: they are not stored. */
    struct tide_distributor *own_spans;       /* Writes them. NULL: they are not stored. */
    struct tide_jaeger_agent *jaeger_agent;   /* NULL: it is off. */
    struct span_metrics_worker *span_metrics; /* NULL: this process has no shards. */
    struct owner_coordinator *owners;
    struct tide_machine_id machine;
    struct tide_file_system data_file_system; /* Its type is NULL if it is unknown. */
    /* When another program last read /metrics, by tide_clock_mono_ms(); 0: never. Relaxed, because
     * it orders nothing. */
    _Atomic int64_t scraped_ms;
    bool evaluates_builtin_alerts;
    bool memory_watched;
};

/* Return the limits of writes and of queries in a configuration. */
struct tide_write_limits process_write_limits(const struct tide_config *config);
/* Returns a limit on the size of write requests, lowered to what the memory can ever take. */
size_t process_write_bytes_max(uint64_t configured_bytes);
struct tide_querier_limits process_query_limits(const struct tide_config *config);
/* Returns the options of an ingester, with or without a cluster. */
struct tide_ingester_options process_ingester_options(const struct tide_config *config,
                                                      struct tide_objects *objects);
/* Returns the options shared by all compactors of the process. */
struct tide_compactor_options process_compactor_options(const struct tide_config *config,
                                                        struct cluster_settings *cluster_settings,
                                                        uint64_t identity_seed);
/* Returns the result of tide_compactor_options.placement_version. */
uint32_t process_placement_version(struct cluster_settings *cluster_settings,
                                   struct tide_cluster_view *view);
/* Returns the options of a source over heads and blocks, without its heads. Queriers and ingesters
 * have one each; if a process has both roles, they share the memory for blocks. */
struct tide_storage_options process_source_options(const struct tide_config *config,
                                                   struct cluster_settings *cluster_settings);
/* Opens the data directory and, by role, the shards or the cluster. Errors with diag;
 * TIDE_ERR_CANCELED: the process has been requested to stop. */
TIDE_CHECK_RESULT enum tide_err process_open_store(struct process *process, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err process_make_roles(struct process *process, struct tide_diag *diag);
/* Starts the schedule of backups, if the process has one and is a querier. The roles must exist. */
TIDE_CHECK_RESULT enum tide_err process_start_backups(struct process *process);
/* Returns TIDE_OK if a load balancer should send requests to the process. diag says what is
 * missing, if anything, also with TIDE_OK. Its text continues a sentence after "Tidemark". */
enum tide_err process_ready(const struct process *process, struct tide_diag *diag);

/* Reads the web configuration file, if there is one. */
TIDE_CHECK_RESULT enum tide_err process_open_access(struct process *process,
                                                    struct tide_diag *diag);

/* ---- self_monitoring.c ---- */

/* Begins to store the metrics of the process and to send its spans, as configured. The HTTP server
 * must run. */
TIDE_CHECK_RESULT enum tide_err process_start_telemetry(struct process *process);

/* ---- span_metrics_worker.c ---- */

/* Begins to write the span metrics of the shards that this process leads. Stop it also after an
 * error, before the store is closed. */
TIDE_CHECK_RESULT enum tide_err process_span_metrics_start(struct process *process);
void process_span_metrics_stop(struct process *process);

/* ---- ruler_setup.c ---- */

/* Starts the ruler with the rules of the configuration file. */
TIDE_CHECK_RESULT enum tide_err process_make_ruler(struct process *process, struct tide_diag *diag);
/* Reads the rules again. After an error the old ones stay in force. */
TIDE_CHECK_RESULT enum tide_err process_reload_rules(struct process *process,
                                                     const struct tide_config *config,
                                                     struct tide_diag *diag);

/* ---- scraper_setup.c ---- */

/* Reads the jobs that a process with this configuration runs. */
TIDE_CHECK_RESULT enum tide_err process_load_jobs(const struct tide_config *config,
                                                  struct tide_scrape_config **out,
                                                  struct tide_diag *diag);
/* Call it while `source` has only the heads. */
TIDE_CHECK_RESULT enum tide_err process_make_scraper(struct process *process);
/* Replaces the jobs of the file, and takes a reference. The caller holds reload_lock. */
TIDE_CHECK_RESULT enum tide_err process_apply_file_jobs_locked(struct process *process,
                                                               struct tide_scrape_config *jobs);
/* Reads the settings of the operator, if the roles need them. */
TIDE_CHECK_RESULT enum tide_err process_load_operator(struct process *process,
                                                      struct tide_diag *diag);
/* Call it when the scraper and the ruler exist, if the process has them. */
TIDE_CHECK_RESULT enum tide_err process_make_operator(struct process *process);
/* Frees the operator, the scraper and their configurations. */
void process_free_scraper(struct process *process);

/* ---- tenant_usage.c ---- */

/* Starts to count what tenants use of their limits. The store must be open. */
TIDE_CHECK_RESULT enum tide_err process_usage_start(struct process *process,
                                                    struct tide_diag *diag);
/* After the distributor and the querier have been freed, and before the member closes. */
void process_usage_stop(struct process *process);
/* Writes an array with the limits of a tenant, as docs/reference/api.md describes it. */
TIDE_CHECK_RESULT enum tide_err process_limits_show(const struct process *process,
                                                    struct tide_slice tenant,
                                                    struct tide_json *json, struct tide_diag *diag);
struct tide_owner_refusals;
/* Gets what the owners of a tenant were refused, in arena. An owner occurs
 * once for each process. Errors: those of tide_shard_call_leader(). */
TIDE_CHECK_RESULT enum tide_err process_owner_refusals(const struct process *process,
                                                       struct tide_slice tenant,
                                                       struct tide_arena *arena,
                                                       struct tide_owner_refusals **out,
                                                       size_t *count, struct tide_diag *diag);

/* ---- owner_usage.c ---- */

/* Begins to export the usage of owners, and to coordinate them whenever that is the task of this
 * process. The store must be open. Stop it also after an error, once the HTTP server has stopped.
 */
TIDE_CHECK_RESULT enum tide_err process_owners_start(struct process *process);
void process_owners_stop(struct process *process);
/* Writes an object with the owners of a tenant, as docs/reference/api.md describes it. If `only` is
 * not empty, it has just that owner, and what makes it grow. A restricted tenant has only the
 * owners all of whose series it may see. Errors: those of tide_owner_usage_get(). */
TIDE_CHECK_RESULT enum tide_err process_owners_show(const struct process *process,
                                                    struct tide_slice tenant,
                                                    struct tide_slice only, struct tide_json *json,
                                                    struct tide_diag *diag);

/* ---- status_fanout.c ---- */

/* Returns the functions with which the querier sends requests to the other processes; NULL: there
 * is no cluster. */
const struct tide_querier_peers *process_peers(struct process *process);
/* Handles a request for the HA replicas of a tenant. context is the process. */
void process_handle_ha_status(void *context, struct tide_http_exchange *x);
/* Handles requests of other processes from now on, until process_status_fanout_stop(). The HTTP
 * server must run in between. */
void process_status_fanout_start(struct process *process);
void process_status_fanout_stop(struct process *process);

/* ---- installation_status.c ---- */

/* The broadcast to which each process responds with process_describe(). */
#define PROCESS_ABOUT_DESCRIPTION "description"

/* Finds the machine and the file system of the process. The data directory must exist. */
void process_examine_host(struct process *process);
/* Notes a request for /metrics. Threads: any. */
void process_note_scrape(struct process *process, const struct tide_http_exchange *x);
/* Writes an object that describes this process. Threads: any; it does not block. */
void process_describe(const struct process *process, struct tide_json *json);
/* Handles a request for /api/v1/status/installation. context is the process. */
void process_handle_installation(void *context, struct tide_http_exchange *x);

/* ---- http_routes.c ---- */

/* Starts the HTTP server with the routes of the process' roles. It is paused. */
TIDE_CHECK_RESULT enum tide_err process_start_server(struct process *process,
                                                     struct tide_diag *diag);

#endif
