/* The model: what each query may return.
 *
 * An item is a sample, a histogram, a line, a span, or a version of a dashboard. It carries its own
 * index, so each item in a response can be looked up. The model knows that an item is present or
 * absent, or else it allows both. That is so while a request changes the item, and where the
 * documents promise nothing, such as for what was only in heads when all disks were lost.
 *
 * Each comparison names a time. Items that have changed since then may be present or absent. For a
 * query of the cluster that is the start of the query. For whatever depends on the object store
 * alone, it is the start of the last flush that has completed: model_stored_since(). */
#ifndef SIM_MODEL_H
#define SIM_MODEL_H

#include "os/os.h"

enum presence { ITEM_UNCERTAIN, ITEM_PRESENT, ITEM_ABSENT };

struct item {
    int64_t time_ms;
    int64_t series; /* Or the stream, the trace, or the dashboard. */
    int64_t weight; /* What it adds to a sum: its value, or the length of the line. */
    int64_t changed_us;
    int64_t stored_us;     /* When a flush of it was complete, or SIM_NEVER. */
    int64_t restorable_us; /* Until then an undelete must bring it back. */
    int64_t repeated_us;   /* Until then an attempt to write it may still be on its way. */
    enum presence presence;
    bool is_in_request; /* A request that changes it has not been acknowledged yet. */
    bool was_deleted;
    bool
        was_undeleted; /* An undelete has not had to bring it back, and no deletion has followed. */
};

/* Each has a file in kinds/. */
enum client_kind {
    CLIENT_SAMPLES,
    CLIENT_HISTOGRAMS,
    CLIENT_LINES,
    CLIENT_SPANS,
    CLIENT_DASHBOARDS
};

/* A client writes one kind of items of one tenant. */
struct client {
    char tenant[16];
    enum client_kind kind;
    const char *metric; /* The name of its samples. NULL: "m". */
    int series;         /* Each gets one item in a batch. */
    int choices;        /* If not 0, each series of a batch is one of so many, which are renewed. */
    int padding_bytes;  /* Random bytes in a line, or the length of a label of each series. */
    int64_t lifetime_us;  /* Series are replaced at this interval. 0: never. */
    int64_t interval_us;  /* The mean pause between two batches. */
    int64_t retention_us; /* Older items are not checked. 0: all are. */
    int64_t lag_us;       /* Its items are so much older than the clock, but in order. */
    int64_t late_us;      /* Some batches are out of order by up to this much. */
    bool uses_remote_write;
    bool deletes;
    int changes_per_deletion; /* 0: twenty. */

    struct item *items; /* They move when one is added, so keep no pointer while others run. */
    size_t item_count, item_capacity;
    int64_t requests_begun, requests_ended; /* These count the requests that change items. */
};

#define CLIENTS_MAX 16
extern struct client model_clients[CLIENTS_MAX];
extern size_t model_client_count;

/* Copies a client without items into the model. */
struct client *model_add_client(struct client client);
/* Returns what a comparison as of a time expects of an item. */
enum presence model_expectation(const struct item *item, int64_t since_us);
/* Returns whether the retention may have removed an item. */
bool model_is_expired(const struct client *client, const struct item *item);

/* ---- Requests of a client. It has one at a time. ---- */

/* Adds an item that the next request writes. */
void model_add(struct client *client, int64_t series, int64_t time_ms, int64_t weight);
/* Notes that the request that has added the items from this index on was acknowledged. */
void model_end_write(struct client *client, size_t first, bool was_repeated);
/* Notes that a part of that request was rejected, so that any of these items may be stored. */
void model_end_rejected_write(struct client *client, size_t first, bool was_repeated);
/* Notes that its only attempt was refused as a whole. */
void model_end_refused_write(struct client *client, size_t first);

struct deletion {
    int64_t series;         /* -1: all. */
    int64_t min_ms, max_ms; /* Both are inclusive. */
};
/* Note that a deletion is sent, and that it was acknowledged. They affect the first `count` items.
 */
void model_begin_deletion(struct client *client, size_t count, const struct deletion *deletion);
void model_end_deletion(struct client *client, size_t count);
/* Notes what a query that began at since_us has found, if the model did not know. */
void model_observe(struct item *item, bool is_present, int64_t since_us);

/* ---- What the operator does, and what happens to the installation ---- */

/* Notes that the object store has all changes from before this time. */
void model_store(int64_t since_us);
/* Returns that time of the last such call, or 0. */
int64_t model_stored_since(void);
/* Notes that the manifests have the deletions from before this time, and returns that time. */
void model_publish_deletions(int64_t since_us);
int64_t model_published_since(void);
/* Sets for how long the deletions from now on can be undone. It begins as 0. */
void model_set_deletion_delay(int64_t delay_us);
/* Note that an undelete of all deletions is sent, and that it was acknowledged. */
void model_begin_undelete(void);
void model_end_undelete(void);
/* Notes that the deletions so far may no longer be undone. */
void model_forget_restorable(void);
/* Notes that the items which a retention has removed are back, and ends that retention. */
void model_undelete_expired(struct client *client);
/* Notes that only the object store is left, whose WAL archive has the writes before a time. */
void model_lose_disks(int64_t archived_us);
/* Notes that only the object store is left, and the disks as they were at this time.
 * The WAL archive has the writes before archived_us. gets_late_writes: before their takeover, the
 * disks may get items that are older than the snapshot. */
void model_roll_back(int64_t snapshot_us, int64_t archived_us, bool gets_late_writes);
/* The disks are copied for a clone, whose blocks the original will adopt. */
void model_clone(void);

/* ---- For workloads that have a model of their own ---- */

/* Returns how often disks were lost or rolled back. */
int model_loss_count(void);
/* Returns whether one of these events may have undone a change from between these two times. */
bool model_may_have_lost(int64_t from_us, int64_t to_us);
/* Returns whether model_clone() was called between these two times. */
bool model_was_cloned(int64_t from_us, int64_t to_us);

#endif
