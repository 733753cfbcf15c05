/* What a shard knows about the WAL archive (docs/design/wal-archive.md). None of it is in the
 * digest. The folder archive/ uploads, replays and deletes the segments. */
#ifndef TIDE_INGESTER_SHARD_ARCHIVE_RECORDS_PRIVATE_H
#define TIDE_INGESTER_SHARD_ARCHIVE_RECORDS_PRIVATE_H

#include "catalog_private.h"

#include "archive.pb-c.h"

#include <pthread.h>

struct shard_state;
struct tide_apply;
struct tide_shard;

struct time_range {
    int64_t min_ms, max_ms; /* Both are inclusive. */
};
#define TIDE__TIMES_NONE ((struct time_range){INT64_MAX, INT64_MIN})
#define TIDE__TIMES_ALL ((struct time_range){INT64_MIN, INT64_MAX})

/* ---- archive_coverage.c: all of it is pure ---- */

/* What flushes have made needless of the records of one signal. A record has the index that the
 * catalog had when it was applied, so a flush or a tombstone with a higher index came after it. */
struct signal_coverage {
    uint64_t whole_index; /* All records with a lower index are in blocks. */
    uint64_t index;       /* The records with a lower index than this one have */
    int64_t cut_ms;       /* their items before this time in blocks. */
};

/* What the archive may forget of a shard. All zeros is nothing. */
struct coverage {
    struct signal_coverage of[TIDE_SIGNALS];
    uint64_t purged_index; /* A purge has given up the records with a lower index. */
};

/* Returns the time before which a record with this index is not needed: INT64_MIN if all of it is,
 * and INT64_MAX if nothing is. */
int64_t tide__covered_before(const struct signal_coverage *flushed, uint64_t index);
/* Returns whether records up to an index, with items up to max_ms, are not needed. */
bool tide__is_covered(const struct signal_coverage *flushed, uint64_t index, int64_t max_ms);
bool tide__coverage_eq(const struct coverage *a, const struct coverage *b);

/* A message archive.Coverage with the parts that it refers to. It must not be copied. */
struct coverage_message {
    Archive__Coverage message;
    Archive__Flushed flushed[TIDE_SIGNALS], *list[TIDE_SIGNALS];
};
/* Returns &room->message. */
Archive__Coverage *tide__coverage_to_message(const struct coverage *coverage, uint64_t floor_index,
                                             struct coverage_message *room);
/* message may be NULL. */
struct coverage tide__coverage_from_message(const Archive__Coverage *message);

/* ---- archive_backlog.c ---- */

/* Pushes that are neither in the archive nor in a backlog: the message archive.Gap. */
struct gap {
    uint64_t log_index; /* 0: there are none. */
    uint64_t index;
    int64_t since_ms, until_ms; /* Without a gap, since_ms is the time of the last upload, or 0. */
};

/* The records of one signal that no segment is known to have. */
struct backlog {
    struct tide_buf records;
    /* Since this time of the wall clock, pushes have been applied that no upload has followed. 0:
     * none have. */
    int64_t since_ms;
    struct gap gap;
    /* The latest tide_apply.newest_ms. A gap lasts until then, because it is closed by time, and a
     * sender's clock may be ahead: a flush that cuts at the time of the clock leaves its samples.
     */
    int64_t newest_ms;
    int64_t newest_deferred_ms; /* The same for the pushes since the last seal. */
    uint64_t pushed_index;      /* One more than the index of the last push. 0: there was none. */
    /* The heads may have what a client has written here, so a reader drops nothing from them. */
    bool has_client_writes;
};

/* One record in backlog.records. */
struct record {
    uint64_t log_index, index;
    uint32_t ref_base; /* That of its head. */
    struct tide_slice bytes;
};
/* Reads the next record, which borrows from the reader. Returns false at the end, or if the reader
 * has failed. */
bool tide__backlog_next(struct tide_reader *records, struct record *out);

/* The part of a shard's state. Its floor is catalog.archive_floor of the marked blocks. */
struct archive_state {
    /* These are guarded by shard_state.lock. */
    struct coverage coverage;
    /* Identifies the replay that the shard has to make. 0: there is none, or it is a reader's,
     * which never ends. Flushes cover nothing meanwhile. */
    uint64_t replay;
    uint64_t replayed_index;                    /* Nor do those that began before this index. */
    struct time_range incomplete[TIDE_SIGNALS]; /* The heads may lack items of these times. */
    bool has_recent; /* A replay has brought the newest periods already. */
    /* The heads have replayed items, and lack those that the tombstones up to this index delete. 0:
     * the shard is no reader's, and has not been one since its last replay. */
    uint64_t deleted_index;
    uint64_t sequence;     /* The highest sequence number that it knows: see archive/rollback.c. */
    uint64_t own_sequence; /* The replay skips lower numbers, whose records the log has had. */
    bool counts_again;     /* The replay follows a rollback: see tide_apply.was_rolled_back. */

    /* One of those ranges is not empty. Queries read this first, and so mostly need no lock. */
    _Atomic bool is_incomplete;

    pthread_mutex_t backlog_lock; /* Level 4 in docs/design/locks.md. Guards the rest. */
    struct backlog backlogs[TIDE_SIGNALS];
};

/* Returns whether the applier should ask a signal for the record of its next push. */
bool tide__backlog_is_open(const struct tide_shard *shard, const struct tide_signal *signal);
/* Adds the record of a push that has just been applied, or else notes a gap. For the applier. */
void tide__backlog_add(struct tide_shard *shard, const struct tide_signal *signal,
                       const struct tide_apply *apply, uint32_t ref_base);
/* These two let backlog.newest_ms forget the items that a flush of everything has taken. Otherwise
 * one sample with a wrong year would prolong all later gaps. For the applier. */
void tide__backlog_note_seal(struct shard_state *state, enum tide_signal_id signal);
void tide__backlog_note_whole_flush(struct shard_state *state, enum tide_signal_id signal);
/* Gives up the records of a signal, which become a gap. Threads: any. */
void tide__backlog_drop(struct shard_state *state, enum tide_signal_id signal);
/* Notes that the archive lacks all up to a log index that has not been flushed. Threads: any. */
void tide__backlog_lose_archive(struct shard_state *state, uint64_t log_index);
/* Notes that the archive may have records of all signals up to an index. */
void tide__backlog_note_replayed(struct shard_state *state, uint64_t index);
/* Drops the records that a segment has. For the applier. */
void tide__backlog_note_upload(struct shard_state *state, const Archive__Uploaded *uploaded);
/* Gives all records this log index and this index. Those that are 0 stay as they are. For the
 * applier. */
void tide__backlog_renumber(struct shard_state *state, uint64_t log_index, uint64_t index);
/* Copies the backlog of a signal, and its records only if wants_records is set. Without them,
 * out->records has their size but no pointer, and must not be freed. Threads: any. */
void tide__backlog_copy(struct shard_state *state, enum tide_signal_id signal, bool wants_records,
                        struct backlog *out);
/* Returns the lowest index of a record, or UINT64_MAX if there is none. Threads: any. */
uint64_t tide__backlog_first_index(struct shard_state *state);
void tide__gap_to_message(struct gap gap, Archive__Gap *out);
/* Fills the message of a checkpoint, which borrows from the copy. */
void tide__backlog_to_message(const struct backlog *copy, Archive__Gap *gap, Archive__Backlog *out);
/* Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__backlog_restore(struct shard_state *state,
                                                      enum tide_signal_id signal,
                                                      const Archive__Backlog *message);
void tide__backlogs_deinit(struct shard_state *state);

/* ---- archive_state.c. It is for the applier. ---- */

/* Messages archive.TimeRange, one for each signal. It must not be copied. */
struct time_ranges_message {
    Archive__TimeRange ranges[TIDE_SIGNALS], *list[TIDE_SIGNALS];
};
/* Returns room->list. Threads: any. */
Archive__TimeRange **tide__time_ranges_to_messages(const struct time_range ranges[TIDE_SIGNALS],
                                                   struct time_ranges_message *room);

void tide__archive_state_init(struct archive_state *archive);
/* Notes a flush of all heads of the sealed signal. Under state->lock. */
void tide__archive_note_flush(struct shard_state *state);
/* Makes the shard keep its next tombstone if a record may need it. */
void tide__archive_note_deletion(struct shard_state *state);
/* Takes the coverage of an adopted manifest, which may be NULL. Under state->lock. */
void tide__archive_adopt(struct shard_state *state, const Archive__Coverage *coverage);
/* Makes the shard replay the archive. Under state->lock. */
void tide__archive_begin_replay(struct shard_state *state, bool is_reader);
/* Errors: as tide__item_apply(). */
TIDE_CHECK_RESULT enum tide_err tide__apply_archive(struct tide_shard *shard,
                                                    const Archive__Change *change);
/* Appends the state as a part of a message history.State. */
void tide__archive_state_write(struct shard_state *state, struct tide_buf *out);
/* message is NULL for a checkpoint of an older program. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__archive_state_restore(struct shard_state *state,
                                                            const Archive__State *message);

#endif
