/* The state of a scraper. README.md says which thread does what. */
#ifndef TIDE_SCRAPER_SCRAPER_PRIVATE_H
#define TIDE_SCRAPER_SCRAPER_PRIVATE_H

#include "append_private.h"
#include "messages_private.h"
#include "queue/queue_private.h"
#include "response_private.h"

#include "tide/base/clock.h"
#include "tide/base/worker.h"
#include "tide/http/client_loop.h"

#include <pthread.h>

/* A change of ownership is announced so long before it takes effect. Peers ask once a second. */
#define TIDE__NOTICE_MS 3000
/* Rules wait this long at most for a scrape that is running. It is the default timeout. */
#define TIDE__SLOW_SCRAPE_MS 10000
/* Stale markers wait this long at most for the store. Rules do not catch up on more, either. */
#define TIDE__MARKER_MS_MAX 3600000
#define TIDE__RATE_CLASSES 48u

/* A scraper's offer to take targets of a job. It goes before others while its discovery works. */
struct tide__claim {
    uint64_t fingerprint;
    int64_t healthy_from_ms, healthy_until_ms; /* Wall clock. Both 0: it has never worked. */
};

struct tide__target_counts {
    size_t active, dropped;
    size_t invalid; /* These count as dropped, too. */
    size_t refused; /* Their owner has no room for them. They are neither active nor dropped. */
};

/* What the targets of one owner use. Those of jobs without an owner have the one with an empty
 * name. It exists while it has targets. */
struct tide__owner {
    struct tide_map_node node; /* By name. */
    /* The fetcher adds up the owner's responses here, while it chooses one to evict. */
    size_t receiving_bytes;

    /* Guarded by the scraper's lock. */
    size_t target_count;
    size_t bytes;                       /* Its targets and their findings take this much. */
    uint64_t rates[TIDE__RATE_CLASSES]; /* The sum of the targets' rates in each class. */
};

/* A job of the present configuration. */
struct tide__pool {
    struct tide_map_node node; /* By the name of the job. */
    const struct tide__job *job;
    bool is_configured; /* For tide__pools_set(): the new configurations have the job. */
    struct tide__claim claim;
    struct tide_discovery_status status; /* At the last sync, like the next field. */
    struct tide__target_counts counts;
    int64_t first_scrapes_ms; /* By this monotonic time, all its targets have been due once. */

    /* For target_sync.c, under the sync_lock. */
    struct tide__feed *feed; /* NULL until the next sync. */
    struct tide_list_node in_feed;
    struct tide_relabel *prefilter; /* See tide__prefilter_new(). NULL: none. */
    bool is_following;         /* It has seen all targets of the feed, and needs only changes. */
    struct tide_map findings;  /* struct tide__finding, by the id in the feed. */
    struct tide_list outdated; /* Findings from before it last started over. */
    struct tide__target_counts next_counts;
    size_t discovered_bytes;  /* All its findings have this size. */
    size_t refused_bytes_min; /* What the smallest refused target would take. 0: there was none. */
};

/* The metadata of a response, which many targets share. */
struct tide__metadata_set {
    struct tide_map_node node; /* By hash. */
    struct tide_buf records;
    size_t refs;
    int64_t write_ms; /* When it is written next, by the monotonic clock. */
};

/* Each scraper has all targets, and decides for each slot whether the scrape is its own. A target
 * is either in the schedule, or has a struct tide__scrape. */
struct tide__target {
    struct tide_map_node node; /* Its key has the URL with a NUL, the packed labels, the settings,
                                  the name of the job, and the Unix socket. */
    struct tide_slice unix_socket; /* Empty: none. */
    struct tide__scrape_settings settings;
    uint64_t hash; /* This hash of URL and labels decides the slots and their scraper. */
    struct tide__owner *owner;

    /* Guarded by the scraper's lock. */
    const struct tide__job *job;
    struct tide_list findings; /* What discovery has found that becomes this target. */
    int64_t slot_ms;           /* The time of its next scrape, by the wall clock. */
    int64_t due_ms;            /* The same by the monotonic clock. */
    int64_t ended_ms;          /* The first slot after its removal, or 0. */
    int64_t end_interval_ms;   /* Its markers wait this long for a successor's first scrape. */
    bool was_foreign;          /* Another scraper had its last slot. */
    int64_t last_ms;           /* The timestamp of the last scrape here, or 0. */
    double last_duration_s;
    uint64_t rate;    /* Its last scrape had this rate: see rate_limit.c. */
    char *last_error; /* NULL: none. */
    struct tide__metadata_set *metadata;

    /* For the thread that has its scrape. */
    struct tide__scrape_state state;
    uint32_t failed_reads; /* So many reads of the store for its markers have failed. */
    bool was_large;        /* Its last response had to be parsed as a large one. */
};

/* A removed target stays until its stale markers are written. */
static inline bool tide__target_is_removed(const struct tide__target *t)
{
    return t->findings.first == NULL;
}
/* Returns the packed labels of a target before relabeling. It must not be removed. */
struct tide_slice tide__target_discovered(const struct tide__target *t);
static inline const char *tide__target_url(const struct tide__target *t)
{
    return (const char *)t->node.key.ptr;
}
/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__target_labels(const struct tide__target *t,
                                                    struct tide_arena *arena,
                                                    struct tide_labels *out);

/* A scrape, or the stale markers of a removed target. */
struct tide__scrape {
    struct tide_list_node node;
    struct tide_list_node running_node; /* In the scraper's `running`, unless is_end. */
    struct tide_scraper *scraper;
    struct tide__target *target;
    const struct tide__job *job;
    int64_t ts_ms, previous_ms, started_ns;
    bool is_end, is_takeover;

    const char *headers[3];
    char timeout_header[80];
    struct tide__scrape_response response;
    bool is_evicted; /* The response was dropped while it arrived, to make room for others. */
    const struct tide__scrape_protocol *protocol; /* NULL: the content type is unknown. */
    double duration_s;
    enum tide_err
        err; /* TIDE_ERR_CANCELED, TIDE_ERR_NO_MEMORY: it says nothing about the target. */
    struct tide_diag diag;
};

struct tide_scraper {
    struct tide_scraper_options options;
    struct tide__refusals refusals;
    struct tide__queue *queue;
    uint64_t queue_id; /* See Progress.queue in scraper.proto. */
    /* These exist from the first job on. */
    struct tide_discovery *discovery;
    struct tide_http_client_loop *http;
    struct tide_worker *fetcher, *parsers, *syncer, *heartbeat, *marker;
    _Atomic size_t body_bytes;     /* The bodies of all scrapes have this size. */
    _Atomic size_t scrape_count;   /* Scrapes that exist. */
    _Atomic int64_t read_after_ms; /* The store is not read before, because that has failed. */

    struct tide_list receiving; /* Scrapes whose request is running. For the fetcher alone. */

    pthread_mutex_t sync_lock; /* Held with `lock` to change pools, and enough to read them. */
    struct tide_map feeds;     /* Guarded by sync_lock alone. */

    pthread_mutex_t lock; /* Guards the rest. */
    pthread_cond_t has_fetched;
    struct tide_map pools, targets, owners, metadata_sets, peers;
    size_t owned_bytes;             /* The sum of the bytes of all owners that have a name. */
    struct tide__target **schedule; /* A heap by due_ms, with room for all targets. */
    size_t schedule_count, schedule_capacity;
    struct tide_list fetched; /* Scrapes that wait for a parser. */
    struct tide_list large;   /* The same for large responses, of which one is parsed at a time. */
    bool is_parsing_large;
    struct tide_list running;          /* Scrapes whose samples are not queued yet. */
    struct tide_list takeovers, holds; /* See stale_markers.c. Oldest first. */
    size_t takeover_count, hold_count;
    int64_t reads_fail_ms; /* Monotonic clock: since then, takeovers fail. 0: they do not. */
    int64_t leave_ms;      /* It takes no slots from then on, by the wall clock. */
    int64_t contact_ms;    /* The last heartbeat that succeeded, by the monotonic clock. */
    bool has_joined;       /* The first heartbeat has ended, or there is no cluster. */
    bool is_stopped;
};

/* ---- target_sync.c ---- */

int64_t tide__sync_targets(void *scraper); /* A tide_worker_fn. */
/* Replaces the pools by those of these configurations. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__pools_set(struct tide_scraper *s, struct tide_scrape_config *const *configs, size_t count);
/* The target must not be in the schedule. */
void tide__target_free_locked(struct tide_scraper *s, struct tide__target *t);

/* ---- owners.c ---- */

/* Returns whether the owner of a job may take so many more bytes for targets. */
bool tide__owner_has_room_locked(const struct tide_scraper *s, const struct tide__job *job,
                                 size_t bytes);
/* Returns whether it may take them for what only the API needs. That ends earlier, so that it
 * leaves room for targets. */
bool tide__owner_has_spare_room_locked(const struct tide_scraper *s, const struct tide__job *job,
                                       size_t bytes);
/* Returns the owner of a job with one more target, or NULL if there is no memory. */
struct tide__owner *tide__owner_ref_locked(struct tide_scraper *s, const struct tide__job *job);
void tide__owner_unref_locked(struct tide_scraper *s, struct tide__owner *owner);
void tide__owner_charge_locked(struct tide_scraper *s, struct tide__owner *owner, size_t bytes);
void tide__owner_release_locked(struct tide_scraper *s, struct tide__owner *owner, size_t bytes);

/* ---- fetch.c ---- */

int64_t tide__fetch_due(void *scraper); /* A tide_worker_fn. */
void tide__fetch_done(void *scrape, enum tide_err err, const struct tide_diag *diag, int status,
                      struct tide_http_client *client);
/* Returns the last slot of a target that is not after a time. */
int64_t tide__slot_at(const struct tide__target *t, int64_t wall_ms);
/* Puts a target into the schedule for the slot after slot_ms. */
void tide__target_schedule_locked(struct tide_scraper *s, struct tide__target *t);
/* Frees the response of a scrape, and makes its room available. */
void tide__scrape_drop_response(struct tide__scrape *scrape);

/* ---- scrape.c ---- */

int64_t tide__parse_fetched(void *scraper); /* A tide_worker_fn. */
/* Frees what a target has from its scrapes. */
void tide__target_reset_locked(struct tide_scraper *s, struct tide__target *t);

/* ---- rate_limit.c ---- */

/* Counts a scrape against the tenant's rate limit. If that refuses it, the target shows why. */
bool tide__scrape_is_admitted(const struct tide__scrape *scrape, uint64_t sample_count,
                              size_t bytes);
/* Sets how many samples a target has in each scrape. */
void tide__target_rate_set_locked(struct tide__target *t, uint64_t sample_count);

/* ---- stale_markers.c ---- */

/* Logs that markers are given up, once in five minutes for each cause. Threads: any. */
void tide__warn_of_lost_markers(const char *cause);
/* Tells the appender of a removed target which of its series another target continues.
 * Errors, after which it is tried again: TIDE_ERR_UNAVAILABLE, and those of reads. */
TIDE_CHECK_RESULT enum tide_err tide__markers_of_removed(const struct tide__scrape *scrape,
                                                         struct tide__appender *a,
                                                         struct tide_arena *arena);
/* Call this when the first scrape of a target with these labels is queued. The series that only its
 * previous scraper had get their markers once the store has that scrape. */
void tide__takeover_add(const struct tide__scrape *scrape, struct tide_labels labels);
int64_t tide__mark_takeovers(void *scraper); /* A tide_worker_fn. */
/* Returns the time of the oldest marker for which rules wait, or INT64_MAX. */
int64_t tide__oldest_marker_locked(const struct tide_scraper *s);
/* Gives up all markers that wait. Their thread must have stopped. */
void tide__markers_clear_locked(struct tide_scraper *s);

/* ---- progress.c ---- */

/* Gets the progress, which borrows from the options. Returns false if the scraper has neither jobs
 * nor queued samples. */
bool tide__progress_get_locked(const struct tide_scraper *s, Scraper__Progress *out);

/* ---- sharding.c ---- */

int64_t tide__heartbeat(void *scraper); /* A tide_worker_fn. */
/* Appends the response to a request for claims. It is empty if this scraper has neither jobs nor
 * queued samples. */
void tide__claims_write_locked(const struct tide_scraper *s, struct tide_buf *out);
/* Returns whether the slot of a job's target with this hash belongs to this scraper. */
bool tide__owns_locked(const struct tide_scraper *s, const struct tide__job *job, uint64_t hash,
                       int64_t slot_ms);
/* Returns when the oldest batch was added that a peer cannot write, by the monotonic clock.
 * INT64_MAX: no peer has a backlog. */
int64_t tide__peers_backlog_locked(const struct tide_scraper *s);
/* Returns whether this scraper has peers, and has lost contact with the cluster. */
bool tide__is_isolated_locked(const struct tide_scraper *s);

#endif
