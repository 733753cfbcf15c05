/* The ruler: its groups and their evaluations (ruler.c), how they change (reload.c), and how they
 * are shown (api/). */
#ifndef TIDE_RULER_PRIVATE_H
#define TIDE_RULER_PRIVATE_H

#include "fair_queue_private.h"
#include "group_private.h"
#include "notifier/discovery_private.h"

#include "tide/base/memory_budget.h"
#include "tide/base/worker.h"

#include <pthread.h>
#include <time.h>

/* Evaluations that were missed for longer than this are skipped, such as those during a long
 * downtime. */
#define TIDE__CATCH_UP_NS (INT64_C(3600) * 1000000000)

/* Keys of the KV entries with the states of groups. */
#define TIDE__STATES_PREFIX TIDE_RULER_STATE_KEYS
#define TIDE__STATE_KEY_BYTES (sizeof(TIDE__STATES_PREFIX) + 32)

/* Writes the key of a group's KV entry, NUL-terminated. */
void tide__state_key(const struct tide__group *group, char key[TIDE__STATE_KEY_BYTES]);

/* The states of this many other groups are read for one group. */
#define TIDE__STATE_KEYS_MAX 16u

/* The keys of some groups, whose states can then be read while the rules change. */
struct tide__state_keys {
    const struct tide__group *groups[TIDE__STATE_KEYS_MAX]; /* Only compared: they may be gone. */
    char keys[TIDE__STATE_KEYS_MAX][TIDE__STATE_KEY_BYTES];
    size_t count;
};
/* Adds a group, unless the list has it or is full. */
void tide__state_keys_add(struct tide__state_keys *list, const struct tide__group *group);

struct tide__kv_copy {
    struct tide_buf value;
    uint64_t version; /* 0: there is no such entry. */
};
/* Reads a KV entry. The caller frees out->value, also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__kv_read(const struct tide_kv *kv, const char *key,
                                              struct tide__kv_copy *out, struct tide_diag *diag);

/* What a run knows of unfinished evaluations of its group: see crash_quarantine.c. */
struct tide__quarantine {
    bool has_passed;  /* An evaluation has ended in this process. */
    bool is_recorded; /* The KV entry may still record that evaluation. */
    bool is_suspect;  /* The run has set tide_ruler.has_suspect. */
    uint32_t count;   /* Unfinished evaluations that it has found, */
    int64_t since_ms; /* and when, by the monotonic clock. */
};

/* Shows whether a busy run has stalled: see crash_quarantine.c. */
struct tide__progress {
    _Atomic uint32_t steps; /* Turns and queries that have begun. Relaxed: it orders nothing. */
    /* The ruler's lock guards the rest. */
    clockid_t cpu_clock; /* This clock measures the run's thread. */
    uint32_t seen_steps; /* What the watchdog has seen last, */
    int64_t seen_cpu_ms; /* and when it saw that first, by cpu_clock. */
};

/* The size of a crash note: the key of a group's record without its prefix, and its text_hash. */
#define TIDE__CRASH_NOTE_BYTES (32 + 16)

/* The group that has crashed the previous process: see crash_quarantine.c. */
struct tide__crash {
    char note[TIDE__CRASH_NOTE_BYTES + 1];
    _Atomic bool is_pending; /* The crash is not yet in the group's record. */
    atomic_flag is_storing;  /* A thread is storing the record. */
    bool names_stalled; /* The crash file names a group of this process. For the watchdog alone. */
};

/* The stored states of rules that their groups no longer have: see orphaned_state.c. */
struct tide__orphans {
    _Atomic bool is_invalid; /* The rule files have changed since they were listed. */

    pthread_mutex_t lock; /* Guards the fields below. Held while the states are listed. */
    enum tide_err err;    /* This is the result of the last listing. */
    struct tide_arena *arena;
    struct tide_map by_name;
};

/* The restores that were under way when the ruler last asked: see restores.c. */
struct tide__restores {
    struct tide_buf tenants; /* Each by tide_buf_bytes(). An empty one stands for all. */
    int64_t due_ms;          /* Monotonic clock: it asks again then, */
    uint64_t set_number;     /* or when tide_ruler.set_number is not this. */
};

/* The repeat of a group that is under way: see repeat.c. */
struct tide__repeat {
    bool is_running;
    int64_t complete_ms; /* Alerts are judged for the times before this. */
    int64_t covered_ms;  /* It has repeated the results of so much time. */
    size_t steps;        /* See struct tide__backfill. */
    int64_t retry_ms;    /* Monotonic clock: it has failed, and waits until then. */
    /* From this time of data on, the group has run ahead of one whose results it reads. 0: no. */
    int64_t overtaken_ms;
    /* The kinds of arrivals that the group reads, as bits, and the tide_ruler.set_number for which
     * they hold. */
    unsigned kinds;
    uint64_t set_number;
};

/* A group that is evaluated periodically, with its scheduling state. */
struct tide__run {
    struct tide__group_state state;
    uint8_t bucket;       /* Bucket of its tenant. */
    uint8_t owner_bucket; /* That of its owner in owner_queue. 0: it has none. */
    bool owned;           /* This ruler evaluates the group, and no other ruler does. */
    bool busy;            /* A thread is evaluating it. */
    bool loaded;          /* The state is that of its KV entry. */
    int64_t due_ns;       /* Wall clock: when a thread should look at it next. */
    /* Wall clock: when it is evaluated next. Until then, it can only backfill. */
    int64_t next_ns;
    size_t block;         /* Index of the first run in its block (scheduler.c). */
    int64_t quiet_ns;     /* In the first run of a block: wall clock; none of them is due before. */
    uint64_t failures;    /* Consecutive ones. */
    int64_t tried_ns;     /* Monotonic clock: the first attempt at the current evaluation time. */
    uint64_t slow;        /* Consecutive evaluations that took longer than the interval. */
    uint64_t stalls;      /* Consecutive evaluation times after which it stood still, */
    int64_t stalled_ns;   /* and the last of them. */
    bool has_missed_save; /* The last attempt to store its state has had no response. */
    bool is_new;          /* It has found no state or a retired one, and stored none since. */
    bool is_unsaved;      /* Its state is too large to be stored. */
    _Atomic uint64_t stored_bytes; /* Size of its KV entry. Relaxed: it orders nothing. */
    bool hands_over;       /* It has another owner, but its alerts are still sent from here. */
    bool is_incomplete;    /* See struct tide__eval_context. */
    bool lacked_shards;    /* Its last evaluation has gone on without unavailable shards. */
    int64_t inputs_ns;     /* The groups whose results it reads have evaluated all earlier times. */
    bool waits_for_inputs; /* That was not far enough at its last turn. */
    int64_t inputs_until_ns; /* Wall clock: it has waited for samples, and so have those groups. */
    int64_t excused_ns;      /* So much of its lateness is a wait for samples, and no outage. */

    struct tide__quota *quota; /* NULL: the group is from a file. */
    struct tide__repeat repeat;
    struct tide_ruler *ruler; /* For the callback of its limits: see stalled_store.c. */
    _Atomic bool has_stalled; /* See struct tide__eval_context. */
    struct tide__quarantine quarantine;
    struct tide__progress progress;
    struct tide_query_limits limits; /* Canceling these ends its evaluation. */
    bool kept;                       /* It continues while the rules are changed. */
    bool held;                       /* It is not evaluated until the rules have been changed. */
};

/* A ruler of the cluster, as far as it matters for the assignment of groups. */
struct tide__peer {
    uint64_t id;
    bool has_builtin_rules, lacks_user_groups;
    bool has_wrong_clock;
};

struct tide_ruler {
    struct tide_ruler_options options;
    struct tide_source source; /* That of the options, for several tenants, too. */
    struct tide__notifier *notifier;
    struct tide__discovery *discovery;
    struct tide__silence_relay *relay; /* NULL: no other process calls this one. */
    struct tide_worker *worker;
    struct tide_worker *spares;
    struct tide_worker *watchdog; /* NULL: there is no crash file. */
    struct tide__crash crash;
    struct tide__sharding *sharding; /* NULL: there is no other ruler. */
    struct tide__managed *managed;
    struct tide__orphans orphans;
    struct tide_query_limits backfills; /* Canceling these ends all calls that backfill. */
    struct tide_query_budget budget;
    struct tide_memory_consumer consumer; /* One for all rules, since none is ever canceled. */
    struct tide_query_budget api_budget;  /* For large responses that are being sent. */
    uint64_t id;                /* Random: identifies the KV entries that this ruler has written. */
    int64_t started_ms;         /* Monotonic clock. */
    pthread_mutex_t apply_lock; /* Held while the rules are changed. */
    struct tide__quotas quotas; /* Guarded by apply_lock. */
    int64_t missing_ms;      /* For sharding.c. Monotonic clock: since then, there are rules, but no
                                ruler. 0: there is one. */
    _Atomic bool is_missing; /* There has been no ruler for a long time. */
    _Atomic bool stop;
    _Atomic uint64_t set_number; /* Rises when the rules have changed. */
    _Atomic bool has_suspect;    /* A group with an unfinished evaluation is being evaluated. */

    pthread_mutex_t lock; /* Guards the fields below, except for what a busy run has. */
    pthread_cond_t idle;  /* No run is busy. */
    struct tide_ruler_settings *settings;
    struct tide__rule_set set;
    struct tide__eval_context environment;
    struct tide__run **runs; /* One for each group of the set, in its order. */
    struct tide__rule_queue fair_queue, owner_queue;
    uint32_t busy_regular;  /* Busy threads that are not spare ones. */
    bool spares_are_awake;  /* The spare ones look for work every second. */
    bool paused;            /* The set is being changed. */
    bool is_mixed;          /* The groups are of several tenants or owners. */
    int64_t begun_ns;       /* Monotonic clock: when a regular thread last began a turn. */
    int64_t chosen_ns;      /* Wall clock: when a thread looked for work last. */
    struct tide_map delays; /* The ingestion delays of each tenant: see input_wait.c. */
    struct tide__restores restores;
    /* The only run that may wait for a stalled store, and the end of that wait, or of the pause
     * after one that has failed. Monotonic clock. */
    const struct tide__run *prober;
    int64_t probe_until_ms;
    size_t reader_count;          /* Calls that read the set. */
    struct tide__peer peers[256]; /* Other rulers of the cluster that are alive. */
    size_t peer_count;
    bool has_wrong_clock; /* That of this process, when the groups were last assigned. */
    /* Wall clock: the last period in which rulers of the cluster have always reached the store. */
    struct tide__time_range available;
    struct tide__quotas api_quotas; /* The tenants' shares of api_budget. */
};

/* Returns the evaluation context of the ruler within a tenant's quota, which may be NULL. */
struct tide__eval_context tide__quota_eval_context(const struct tide_ruler *ruler,
                                                   struct tide__quota *quota);
/* Returns the evaluation context of the ruler, with limits by which this run can be ended. */
struct tide__eval_context tide__run_eval_context(struct tide_ruler *ruler, struct tide__run *run);

/* Call this after an evaluation. Skips evaluations if the rules always take longer than their
 * interval, including failed attempts, such as those for lack of memory. Otherwise the group would
 * fall further and further behind. */
void tide__run_skip_missed(struct tide__run *run, int64_t now_ns);

/* Returns whether there is room for a KV entry of this size. Large states of the groups that
 * clients of one tenant manage may take a quarter of the room that a shard has for those of all. */
bool tide__state_fits(struct tide_ruler *ruler, const struct tide__run *run, size_t bytes);

/* Gets the state of a group from its KV entry, if there is one, and from those of groups that had
 * its rules before. *adopted says whether any had. Stores nothing. Errors with diag: those of the
 * KV store; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__run_read(struct tide_ruler *ruler, struct tide__run *run,
                                               bool *adopted, struct tide_diag *diag);
/* Stores the state of a group. Errors with diag: those of the KV store; TIDE_ERR_CONFLICT, another
 * ruler has stored one since. */
TIDE_CHECK_RESULT enum tide_err tide__run_save(struct tide_ruler *ruler, struct tide__run *run,
                                               struct tide_diag *diag);

/* Stores the state of a group, and then sends the alerts that are due. Errors: the same. */
TIDE_CHECK_RESULT enum tide_err tide__run_publish(struct tide_ruler *ruler, struct tide__run *run,
                                                  struct tide_diag *diag);

/* ---- repeat.c ---- */

/* Looks for late arrivals, and does a part of a repeat if one is due. Returns in how many
 * milliseconds to call it again at the latest. The group must have time until its next evaluation,
 * unless `only_checks` is set. */
int64_t tide__repeat_turn(struct tide_ruler *ruler, struct tide__run *run, bool only_checks);

/* ---- restores.c ---- */

/* Returns whether `tidemark restore` is bringing back the data of a tenant. May block. */
bool tide__is_being_restored(struct tide_ruler *ruler, struct tide_slice tenant);

/* ---- stalled_store.c ---- */

/* Implements tide_query_limits.stalled, whose context is a run. */
bool tide__run_may_wait_for_store(void *run);
/* Call this when the turn of a run has ended. The caller holds the lock. */
void tide__run_end_probe(struct tide_ruler *ruler, const struct tide__run *run);

/* ---- scheduler.c ---- */

/* Begin and end reading the settings and the set, which stay as they are in between. */
void tide__ruler_read_begin(struct tide_ruler *ruler);
void tide__ruler_read_end(struct tide_ruler *ruler);

/* ---- scheduler.c: what threads do next. The caller holds the lock. ---- */

/* After a start, missed evaluations wait for this long, since senders send what they have buffered
 * meanwhile. */
#define TIDE__STARTUP_DELAY_MS 5000

/* An evaluation that takes longer than this is a long one. */
#define TIDE__LONG_NS INT64_C(1000000000)
/* These threads work only while all others are in long evaluations, so that a few tenants with slow
 * rules do not stop the rules of all others until their deadlines. */
#define TIDE__SPARE_THREADS 8u

/* Returns the run that is next, or NULL if none is due. Then *due_ns is when to look again, or
 * INT64_MAX. */
struct tide__run *tide__scheduler_next(struct tide_ruler *ruler, int64_t now_ns, int64_t *due_ns);
bool tide__run_may_take_long(const struct tide__run *run);
/* These count a thread that works on a run for its tenant and its owner. */
void tide__run_begin(struct tide_ruler *ruler, const struct tide__run *run);
void tide__run_end(struct tide_ruler *ruler, const struct tide__run *run, uint64_t took_ns);
/* Call this when a run is not busy any more. */
void tide__run_done(struct tide_ruler *ruler, struct tide__run *run);
/* Call this when runs have been added, or changed while they were not busy. */
void tide__runs_changed(struct tide_ruler *ruler);

/* ---- reload.c ---- */

/* Frees the runs that are not NULL, and the list. NULL is allowed. */
void tide__runs_free(struct tide__run **runs, size_t count);
/* Changes the rules and the settings, unless they are NULL. Takes the settings over on TIDE_OK.
 * Errors with diag: those of tide__rule_set_make(), and nothing changes. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide__ruler_apply(struct tide_ruler *ruler,
                                                  const Ruler__Files *files,
                                                  const struct tide__managed_groups *managed,
                                                  struct tide_ruler_settings *settings,
                                                  struct tide_diag *diag);

/* ---- input_wait.c ---- */

/* Returns how long after its time a group is evaluated, so that most samples have arrived. May
 * block. *is_incomplete: samples of its tenant usually come that are later than this. */
int64_t tide__ingestion_wait_ms(struct tide_ruler *ruler, const struct tide__group *group,
                                bool *is_incomplete);

/* Frees an entry of tide_ruler.delays. */
void tide__tenant_delays_free(void *entry);
/* Gives the plan of a group the arrivals of its tenants, of which it reads some kinds. May block.
 */
void tide__arrivals_check(struct tide_ruler *ruler, struct tide__group_state *state,
                          unsigned kinds);

enum tide__samples {
    TIDE__SAMPLES_WRITTEN,
    TIDE__SAMPLES_PENDING, /* The group has to wait for scrapers, or for a restore. */
    TIDE__SAMPLES_BEHIND,  /* It has to wait for clients. */
    TIDE__SAMPLES_LATE     /* It goes on without some of them. */
};
/* Returns the state of the samples that a group reads at an evaluation time. May block.
 * waited_ms  How long ago that evaluation was due. */
enum tide__samples tide__samples_check(struct tide_ruler *ruler, const struct tide__group *group,
                                       int64_t eval_time_ns, int64_t waited_ms);

/* How far a group has come, by its stored state. */
struct tide__group_progress {
    int64_t last_ns, next_ns; /* Evaluation times. Without a state: 0 and INT64_MAX. */
    int64_t owed_ms;          /* It has yet to repeat its results from this time of data on. */
    bool is_backfilled;       /* It has a state, and no backfill is pending. */
    uint64_t version;         /* That state has this version; 0: there is none, or it is retired. */
};
/* Sets *out also after an error. Errors with diag: those of the KV store. */
TIDE_CHECK_RESULT enum tide_err tide__group_progress_read(const struct tide_ruler *ruler,
                                                          const char *key,
                                                          struct tide__group_progress *out,
                                                          struct tide_diag *diag);
/* Returns whether a group reads the results of another one. */
bool tide__reads_other_groups(struct tide_ruler *ruler, const struct tide__group *group);
/* Returns whether a rule reads the results of an unreachable rule of another group. */
bool tide__input_is_unreachable(struct tide_ruler *ruler, const struct tide__group *group,
                                const struct tide__rule *rule);
/* Returns next_ns, owed_ms and is_backfilled of the slowest groups whose results a group reads.
 * After an error they are 0 and false. */
struct tide__group_progress tide__input_progress(struct tide_ruler *ruler,
                                                 const struct tide__group *group);

/* After it was loaded, or after an outage, a group that catches up waits at most this long for the
 * groups whose results it reads. They may be stuck. */
#define TIDE__INPUT_WAIT_MS_MAX 30000
/* Returns whether a group that catches up must wait, so as not to overtake one whose results it
 * reads. If it has waited long enough, it does, and notes that for a repeat. Times are of the wall
 * clock. */
bool tide__waits_for_inputs(struct tide_ruler *ruler, struct tide__run *run, int64_t eval_time_ns,
                            int64_t now_ns);

/* ---- orphaned_state.c: rules whose file or group was renamed ---- */

/* Frees the listed states. */
void tide__orphans_clear(struct tide__orphans *orphans);
/* Call this when the KV entry of a group has been read. Its rules get the states that they had in
 * groups that no longer have them. *adopted says whether any did. Errors with diag: those of
 * KV entries, and of tide__rule_state_read(). */
TIDE_CHECK_RESULT enum tide_err tide__orphans_adopt(struct tide_ruler *ruler,
                                                    struct tide__group_state *state, bool *adopted,
                                                    struct tide_diag *diag);

/* ---- moved_alerts.c: the same for the alerts of managed groups ---- */

/* Call this before a managed group is removed or replaced. Keeps the alerts of the rules that it
 * loses. If that fails, they are only lost. replacement may be NULL. */
void tide__moved_alerts_keep(const struct tide_ruler *ruler, const Ruler__Managed *group,
                             const struct tide__group *replacement);
/* Call this when the KV entry of a managed group has been read. Its new rules get the alerts that
 * the same rules have in other groups, or had lately. *adopted says whether any did. Errors with
 * diag: those of the KV store, and of tide__rule_state_read(). */
TIDE_CHECK_RESULT enum tide_err tide__moved_alerts_adopt(struct tide_ruler *ruler,
                                                         struct tide__run *run, bool *adopted,
                                                         struct tide_diag *diag);
/* Appends the KV entries whose alerts are too old to be adopted: each key with its length, then the
 * version. */
void tide__moved_alerts_find_expired(const struct tide_ruler *ruler, struct tide_buf *out);

/* ---- outage/detection.c ---- */

/* Records that senders may not have reached the store until end_ms: since the group's last
 * evaluation time, or since start_ms if that is earlier. */
void tide__outage_note(struct tide__group_state *state, int64_t start_ms, int64_t end_ms);
/* Records the outages since the last evaluation of a group. The next one is late_ns overdue. */
void tide__outage_detect(struct tide_ruler *ruler, struct tide__run *run, int64_t late_ns,
                         int64_t now_ns);

/* ---- crash_quarantine.c: groups whose evaluation has crashed or stalled a ruler ---- */

/* Reads which group has crashed the previous process, if any. */
void tide__quarantine_open(struct tide_ruler *ruler);
/* Notifies all rulers of that group. Returns false if this must be retried. */
bool tide__quarantine_publish(struct tide_ruler *ruler);
/* Implements tide_worker_fn for the watchdog, whose context is the ruler. Names a group in the
 * crash file as long as its evaluation has stalled. */
int64_t tide__quarantine_watch(void *ruler);
/* Writes the note for a crash of the thread that works on a group, NUL-terminated. */
void tide__crash_note(const struct tide__group *group, char note[TIDE__CRASH_NOTE_BYTES + 1]);

enum tide__admission {
    TIDE__ADMITTED,
    TIDE__DELAYED,    /* Retry soon. */
    TIDE__QUARANTINED /* The errors of the rules report this. */
};
/* Returns whether a group may be evaluated now. If so, call tide__quarantine_end() afterwards,
 * whatever the result is. */
enum tide__admission tide__quarantine_begin(struct tide_ruler *ruler, struct tide__run *run);
void tide__quarantine_end(struct tide_ruler *ruler, struct tide__run *run);
/* Removes the record of a group's unfinished evaluations. Errors: those of the KV store. */
TIDE_CHECK_RESULT enum tide_err tide__quarantine_forget(const struct tide_ruler *ruler,
                                                        const struct tide__group *group);

/* ---- sharding.c: rulers of a cluster share the groups ---- */

struct tide__sharding;

/* A ruler that has not renewed its KV entry for this long is gone. */
#define TIDE__RULER_GONE_MS 6000

TIDE_CHECK_RESULT enum tide_err tide__sharding_new(struct tide_ruler *ruler,
                                                   struct tide__sharding **out);
TIDE_CHECK_RESULT enum tide_err tide__sharding_start(struct tide__sharding *sharding);
/* Also notifies the other rulers that this one has gone. NULL is allowed, as below. */
void tide__sharding_stop(struct tide__sharding *sharding);
void tide__sharding_free(struct tide__sharding *sharding);
/* Publishes these rule files to the cluster. NULL: this process uses the files of others. */
void tide__sharding_publish(struct tide__sharding *sharding, const Ruler__Files *files);
/* Sets which runs this ruler owns. Nothing may be running, or the caller holds the lock. */
void tide__ruler_assign_groups(struct tide_ruler *ruler);
/* Assigns the groups again if the clock of this process has become wrong or right. Call it without
 * the lock. */
void tide__ruler_check_clock(struct tide_ruler *ruler);
/* Records how many other rulers are alive, while there are rules. now_ms is by the monotonic clock.
 */
void tide__ruler_set_peer_count(struct tide_ruler *ruler, size_t others, int64_t now_ms);
/* Call this with the lock if another ruler owns a run that is not busy any more. */
void tide__run_disown(struct tide__run *run);

/* ---- rule_store.c: groups that clients manage over HTTP ---- */

struct tide__managed;

/* Starts a thread that puts these groups into effect when they have changed. */
TIDE_CHECK_RESULT enum tide_err tide__managed_new(struct tide_ruler *ruler,
                                                  struct tide__managed **out);
/* NULL is allowed here and below. */
void tide__managed_stop(struct tide__managed *managed);
void tide__managed_free(struct tide__managed *managed);
/* Makes the thread read all groups again, because their defaults may have changed. */
void tide__managed_resync(struct tide__managed *managed);

/* Selects managed groups of a tenant. */
struct tide__managed_names {
    struct tide_slice tenant;
    bool is_logql;          /* The groups of Loki's API, instead of those of Mimir's. */
    struct tide_slice file; /* The namespace. Empty: all, as with name. */
    struct tide_slice name;
    /* The request that uploads a group. NULL: there is none, and it cannot read other tenants. */
    const struct tide_http_exchange *upload;
};

/* Stores a group in a namespace, in place of one with the same name. text is YAML from a client.
 * After success, diag has a warning for the client or is empty.
 * Errors with diag: TIDE_ERR_INVALID, which names the place of the error, or the limit;
 * TIDE_ERR_FORBIDDEN, the client may not read the source tenants; TIDE_ERR_EXISTS, the upload may
 * not replace the group; those of the KV store. */
TIDE_CHECK_RESULT enum tide_err tide__managed_put(struct tide_ruler *ruler,
                                                  const struct tide__managed_names *names,
                                                  struct tide_slice text, struct tide_diag *diag);
/* Returns the owner of the managed groups in a namespace, borrowed from it. Empty: they have none.
 */
struct tide_slice tide__managed_owner(struct tide_slice file);
/* Checks a group as tide__managed_put() does, except for the limits of its tenant. Gets the memory
 * that it would count towards them. */
TIDE_CHECK_RESULT enum tide_err tide__managed_check(const struct tide_ruler *ruler,
                                                    const struct tide__managed_names *names,
                                                    struct tide_slice text, uint64_t *memory_bytes,
                                                    struct tide_diag *diag);
/* Removes a group, or all groups of a namespace if name is empty. Errors: TIDE_ERR_NOT_FOUND; those
 * of the KV store, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__managed_remove(struct tide_ruler *ruler,
                                                     const struct tide__managed_names *names,
                                                     struct tide_diag *diag);
/* Gets the selected groups, sorted by namespace and name. They are in arena. Errors: those of the
 * KV store, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__managed_list(struct tide_ruler *ruler,
                                                   const struct tide__managed_names *names,
                                                   struct tide_arena *arena,
                                                   struct tide__managed_groups *out,
                                                   struct tide_diag *diag);

/* ---- rule_cache.c: a copy of these groups on the disk. `cache` may be NULL. ---- */

struct tide__rule_cache;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rule_cache_new(const char *path, uint64_t identity_seed,
                                                     struct tide__rule_cache **out);
void tide__rule_cache_free(struct tide__rule_cache *cache);
/* Copies the groups, and writes them in the background. */
void tide__rule_cache_save(struct tide__rule_cache *cache, uint64_t version,
                           const struct tide__managed_groups *groups);
/* Returns the content in arena, or NULL if the file is missing, damaged or of another cluster. */
const Ruler__ManagedCache *tide__rule_cache_load(const struct tide__rule_cache *cache,
                                                 struct tide_arena *arena);

/* ---- alert_json.c ---- */

/* The label by which alert_relabel_configs can distinguish tenants. It is not sent. */
#define TIDE__RELABEL_TENANT "__tenant_id__"
/* The label that keeps the alerts and silences of tenants apart in an Alertmanager. */
#define TIDE__TENANT_LABEL "tidemark_tenant"
/* Returns its value. It is empty for the tenant of the rule files, whose alerts so have the same
 * labels as those of Prometheus. */
struct tide_slice tide__tenant_label_value(const struct tide_ruler_settings *settings,
                                           struct tide_slice tenant);

/* Writes a field with a time in RFC 3339. 0 becomes Go's zero time. */
void tide__json_field_time(struct tide_json *json, const char *key, int64_t ns);
/* Queues an alert for all Alertmanagers whose alert_relabel_configs do not drop it. If there is no
 * memory, it is sent after the resend delay. */
void tide__alert_send(const struct tide_ruler *ruler, struct tide__alert_origin origin,
                      const struct tide__group *group, const struct tide__rule *rule,
                      const struct tide__alert *alert);

#endif
