/* What is known about an installation: the responses of its API, and the facts in them. */
#ifndef TIDE_DOCTOR_FACTS_PRIVATE_H
#define TIDE_DOCTOR_FACTS_PRIVATE_H

#include "tide/base/slice.h"
#include "tide/doctor/host.h"

/* Each source but the last is one request. gather.c has the paths. */
enum source {
    SOURCE_CLUSTER,       /* Nodes, shards and alarms. */
    SOURCE_SETTINGS,      /* Stores and retention. */
    SOURCE_PROCESSES,     /* What each process says of itself. It shares the previous request. */
    SOURCE_GAUGES,        /* Own metrics: /metrics of a single process, or a query in a cluster. */
    SOURCE_SELF_SCRAPES,  /* How many processes store their own metrics. */
    SOURCE_REFUSALS,      /* What was rejected in the last hour. */
    SOURCE_FLUSHES,       /* Whether flushes have failed in the last five minutes. */
    SOURCE_NOTIFICATIONS, /* Rulers and their Alertmanagers. */
    SOURCE_SILENCES,      /* The server gets them from an Alertmanager, so one is reachable. */
    SOURCE_ALERTS,        /* The built-in alerts. */
    SOURCE_PAIRS, /* Pairs without deduplication. gather.c joins a response of each tenant. */
    SOURCE_COUNT
};

struct response {
    struct tide_buf body;
    struct tide_diag failure; /* Why there is no body. "" if there is one. */
};

struct responses {
    struct response of[SOURCE_COUNT];
    struct tide_machine_id own_machine; /* Where the command runs. */
    /* The own wall clock before and after the request for SOURCE_SETTINGS. */
    int64_t asked_ms, answered_ms;
};

enum gauge {
    GAUGE_LAST_BACKUP_S,
    GAUGE_DISK_BYTES,
    GAUGE_DISK_FREE_BYTES,
    GAUGE_DISK_FULL_S,
    GAUGE_STORE_UNAVAILABLE,
    GAUGE_FENCED_SHARDS,
    GAUGE_ARCHIVE_LAG_S,
    GAUGE_ARCHIVE_GAP_S,
    GAUGE_BLOCKS_MISSING,
    GAUGE_BLOCKS_LOST,
    GAUGE_GRACE_SAMPLES,
    GAUGE_COUNT
};
extern const char *const tide__doctor_gauge_names[GAUGE_COUNT];

/* A bucket or a directory. */
struct place {
    const char *url;         /* "" if there is none. "cluster" stands for the ingesters' disks. */
    const char *endpoint;    /* The server of a bucket, or "" for the default one. */
    const char *file_system; /* As in tide_file_system. "" if unknown, and for a bucket. */
    const char *device;      /* Machine and device. Equal texts mean one file system. */
};

struct retention {
    const char *tenant;       /* "" for all tenants that have no retention of their own. */
    int64_t time_ms, bytes;   /* 0: no limit. */
    int64_t selector_time_ms; /* The shortest time of any of its series. 0: it has no selectors. */
};

struct settings {
    int64_t time_ms; /* The server's wall clock. */
    struct place blocks, backup;
    int64_t backup_interval_ms, deletion_delay_ms, series_limit;
    const struct retention *retentions;
    size_t retention_count;
    bool is_querier; /* The process that was asked is one, so `backup` is the schedule in use. */
    bool is_migrating, is_read_only;
};

struct process {
    const char *address;
    const char *machine; /* "" if unknown. */
    struct place data;   /* The data directory of an ingester. Other roles have the url "". */
    int64_t memory_percent;
    int64_t scraped_ms_ago; /* Negative if nothing has scraped it. */
    bool is_http_exposed;   /* Other machines can connect. */
    bool is_udp_exposed;    /* Other machines can send to Jaeger's ports, which have no users. */
    bool has_users, has_https, is_admin_on;
    bool is_rpc_open; /* Other machines can call this ingester without proving who they are. */
    bool evaluates_builtin_alerts;
};

/* A process that the cluster hears from. */
struct member {
    const char *address, *version;
};

/* An ingester that has not been removed. */
struct node {
    int64_t id;
    const char *address, *zone;
    int64_t disk_bytes, disk_free_bytes; /* Both are 0 if it has not reported. */
    int64_t disk_full_ms;                /* 0: not in sight. */
    bool is_alive;
};

/* Limits the work for a hostile response. A real shard has up to five replicas, and a few more
 * while they move. */
#define SHARD_VOTERS_MAX 16
struct shard {
    int64_t id;
    const struct node *voters[SHARD_VOTERS_MAX];
    size_t voter_count;
};

struct alarm {
    const char *name, *description;
    int64_t count;
};

struct cluster {
    int64_t replication_factor;
    const struct member *members;
    const struct node *nodes;
    const struct shard *shards;
    const struct alarm *alarms;
    size_t member_count, node_count, shard_count, alarm_count;
};

struct refusal {
    const char *tenant, *signal, *reason;
};

/* A pair of senders that is stored without deduplication. */
struct stored_pair {
    const char *tenant;
    const char *message; /* What to set, in whole sentences. */
};

struct facts {
    /* Why a source cannot be used, or "". If it cannot, its fields below must not be read. */
    struct tide_diag missing[SOURCE_COUNT];
    /* Why a source may lack the part of some process, or "". */
    struct tide_diag incomplete[SOURCE_COUNT];

    struct tide_machine_id own_machine;
    int64_t asked_ms, answered_ms;

    const struct cluster *cluster; /* NULL: it is a single process. */
    struct settings settings;
    const struct process *processes; /* At least one. The first is the one that was asked. */
    size_t process_count;
    double gauges[GAUGE_COUNT]; /* The highest value of all processes. NAN if none has it. */
    double self_scrape_count;
    const struct refusal *refusals;
    size_t refusal_count;
    int64_t ruler_count, alertmanager_count, failing_alertmanager_count;
    int64_t dropping_alertmanager_count; /* An alert for them was given up a short while ago. */
    const char **firing_alerts;
    size_t firing_alert_count;
    bool has_failed_flushes;
    const struct stored_pair *stored_pairs; /* At most one for each tenant. */
    size_t stored_pair_count;
};

/* Returns whether a response of SOURCE_CLUSTER is that of a single process. */
bool tide__doctor_is_single_process(const struct response *cluster);

/* Reads the response to a query by tenant, and appends the tenants, each followed by a NUL. Returns
 * false after it has written to `problem` why some may be missing. */
bool tide__doctor_read_tenants(const struct response *response, struct tide_buf *out,
                               struct tide_diag *problem);

/* Reads the facts, whose texts and lists go into the arena. A response that cannot be read, also
 * for lack of memory, makes its source missing. */
void tide__doctor_facts_read(const struct responses *responses, struct tide_arena *arena,
                             struct facts *out);

#endif
