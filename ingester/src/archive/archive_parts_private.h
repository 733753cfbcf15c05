/* The three jobs of this folder: uploads, replays and garbage collection. worker.c runs them. */
#ifndef TIDE_INGESTER_ARCHIVE_ARCHIVE_PARTS_PRIVATE_H
#define TIDE_INGESTER_ARCHIVE_ARCHIVE_PARTS_PRIVATE_H

#include "archive_private.h"

#include "tide/signal/archive_ops.h"

/* ---- dictionaries.c ---- */

/* Returns the dictionary of one head in the map of a period, and creates it if necessary. Returns
 * NULL if there is no memory. */
struct tide_archive_dictionary *tide__dictionary_of(struct tide_map *dictionaries,
                                                    const struct extent *extent,
                                                    struct tide_slice tenant, uint32_t ref_base);
void tide__dictionaries_clear(struct tide_map *dictionaries);

/* ---- exposure.c ---- */

/* What the loss of all disks would cost a shard. */
struct exposure {
    uint64_t backlog_bytes;
    int64_t since_ms;              /* The lowest backlog.since_ms, or 0. */
    struct gap gaps[TIDE_SIGNALS]; /* Without what flushes have closed. */
};
struct exposure tide__exposure(struct shard_state *state);
/* Returns what the archive may forget of a state, once a manifest says so. */
struct coverage tide__state_coverage(struct shard_state *state);
/* Logs a change in a shard, and waits for it. Errors: those of tide__history_propose(). */
TIDE_CHECK_RESULT enum tide_err tide__archive_propose(struct tide_ingester *ingester,
                                                      uint32_t shard,
                                                      const Archive__Change *change);

/* ---- rollback.c. Threads: any. ---- */

/* What the archive had when this process was about to write to its store. */
struct rollback_check {
    pthread_mutex_t lock; /* Level 0 in docs/design/locks.md. Guards the rest. */
    bool is_read;
    uint64_t generation; /* That of the stores. */
    uint32_t epoch;
    struct extent *totals;
    size_t count, capacity;
};
/* See tide__archive_prepare_writer(). An archive that is_off need not be readable. */
TIDE_CHECK_RESULT enum tide_err tide__rollback_check(struct rollback_check *check,
                                                     const struct new_writer *writer, bool is_off,
                                                     struct tide_diag *diag);
/* Returns the sequence number up to which a shard knows its records. */
uint64_t tide__archive_sequence(struct shard_state *state);

/* ---- uploader.c. Threads: one at a time. ---- */

/* The period that this process is writing. All zeros is none. */
struct open_period {
    struct segment next; /* Its next segment. */
    int64_t end_ms;      /* By tide_clock_mono_ms(). */
    struct tide_map dictionaries;
    struct sections repeated; /* The new definitions of its last segment. */
    struct extent *totals;
    size_t total_count, total_capacity;
    char previous[TIDE__SEGMENT_NAME_BYTES]; /* See archive.Header. */
};

struct uploader {
    struct tide_ingester *ingester;
    uint64_t generation;   /* That of the stores in which the period began. */
    int64_t last_start_ms; /* The next period begins after this time. */
    struct open_period period;
    /* The file of the next segment has been written, and these items are logged after its upload.
     */
    struct upload_note *notes;
    size_t note_count, note_capacity;
    uint64_t file_bytes;
    /* So many of those items have no result yet. Until then, the backlogs still have the records
     * of the last segment. Appliers lower this. */
    _Atomic uint32_t pending_notes;
    _Atomic uint32_t pending_sequences; /* The same for the items with sequence numbers. */
};
/* Uploads one segment with the backlogs of the shards that this node leads and that may write.
 * After an error, the next call uploads the same one. Returns TIDE_END if there is no such
 * shard, or nothing to upload. Errors with diag: those of files and of the store. */
TIDE_CHECK_RESULT enum tide_err tide__upload(struct uploader *uploader, struct tide_diag *diag);
/* Makes the next segment begin a new period. */
void tide__uploader_end_period(struct uploader *uploader);
void tide__uploader_deinit(struct uploader *uploader);

/* ---- target.c ---- */

/* A bit for each signal. */
#define TIDE__ALL_SIGNALS ((uint8_t)((1u << TIDE_SIGNALS) - 1))

/* How far a target is in one period. */
struct progress {
    struct tide_map_node node; /* The key is a struct period_id. */
    struct tide_buf done;      /* For each segment by its number: the signals that are replayed. */
    /* The first segment with items whose definitions were missing. Segment 0 has all that it needs,
     * so 0 stands for none. */
    uint32_t first_undefined;
    bool is_ahead;  /* It was replayed before an earlier period. */
    bool was_ahead; /* For that reason it has been begun again. */
};

/* The oldest item that a reader has replayed of the records with one index. */
struct replayed {
    uint64_t index;
    int64_t min_ms;
};

/* What a reader needs in order to drop the flushed items of one signal. */
struct truncation {
    struct signal_coverage seen; /* The last coverage that it has noticed. */
    int64_t due_ms;              /* When it acts on that, by tide_clock_mono_ms(). 0: it has. */
    uint32_t held_flushes;       /* So many in a row have dropped far less than they cover. */
    struct replayed *replayed;
    size_t count, capacity;
};

/* A shard into which this node replays. */
struct target {
    uint32_t shard;
    bool is_reader;
    bool has_overwrites;          /* It has got items that replace others. */
    bool has_spans;               /* It has got records of traces. */
    uint64_t incarnation, replay; /* With others, it is another target. */
    struct tide_map periods;      /* struct progress */
    struct truncation truncations[TIDE_SIGNALS];

    /* Appliers set these when they have rejected a push. */
    _Atomic int push_err; /* enum tide_err */
    _Atomic bool has_lost_refs;

    /* The rest is a copy of its state, for one turn. */
    struct shard_state *state;
    bool is_prepared; /* Its heads are in step with these tombstones. */
    struct coverage coverage;
    uint64_t floor_index, deleted_index, own_sequence;
    struct time_range incomplete[TIDE_SIGNALS];
    bool has_recent;
    struct tide_arena *arena; /* Holds the tombstones. */
    struct tide_tombstone *tombstones;
    size_t tombstone_count;
};
/* Copies a state into the target, and takes over the reference to it. Call tide__target_end_turn()
 * also after an error. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__target_begin_turn(struct target *target,
                                                        struct shard_state *state);
void tide__target_end_turn(struct target *target);
void tide__target_free(struct target *target); /* NULL is allowed. */
/* Returns whether a target needs some of the records of an extent. */
bool tide__target_needs(const struct target *target, const struct extent *extent);
/* Returns whether the log of a target has had all its records up to the segment with a header. */
bool tide__target_has_had(const struct target *target, const Archive__Header *header);
/* Returns the signals of which a target needs some records in a period with a summary. Unless
 * `times` is NULL, it gets the times of these records for each signal. */
uint8_t tide__target_signals(const struct target *target, const struct period *period,
                             struct time_range *times);
/* Returns those of some signals that a target has not replayed of a segment, or of all segments of
 * a period. */
uint8_t tide__target_lacks_segment(const struct target *target, const struct segment *segment,
                                   uint8_t signals);
uint8_t tide__target_lacks_period(const struct target *target, const struct period *period,
                                  uint8_t signals);
/* Returns the progress of a target in a period, and creates it if necessary; NULL if there is no
 * memory. */
struct progress *tide__target_progress(struct target *target, struct period_id period);
/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__target_note_done(struct target *target, const struct segment *segment, uint8_t signals);
/* Makes a target replay a period again, from a segment on. */
void tide__target_repeat(struct target *target, struct period_id period, uint32_t first);
/* Makes a target replay some signals of all periods again. */
void tide__target_repeat_signals(struct target *target, uint8_t signals);
/* Forgets its progress in the periods that a listing lacks. */
void tide__target_forget_unlisted(struct target *target, const struct archive_listing *listing);
/* What the records with keys of a target reach up to. All zeros: there are none. */
struct archive_end {
    uint64_t index; /* One more than their highest. */
    uint64_t sequence;
};
/* Logs a message archive.Progress in its shard. `end` is NULL unless the replay is done. Errors:
 * those of the log. */
TIDE_CHECK_RESULT enum tide_err
tide__target_report(struct tide_ingester *ingester, const struct target *target,
                    const struct time_range incomplete[TIDE_SIGNALS], bool has_recent,
                    const struct archive_end *end);

/* ---- reader.c ---- */

/* Deletes in the heads of a reader what new tombstones delete. It also does so for a target that
 * has been a reader's until now. Errors: those of tide__delete_in_heads(). */
TIDE_CHECK_RESULT enum tide_err tide__reader_delete(struct tide_ingester *ingester,
                                                    struct target *target,
                                                    const struct archive_listing *listing);
/* Notes that a reader is about to replay a section. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__reader_note_section(struct target *target,
                                                          const struct extent *extent);
/* Drops from the heads of a reader what it has in blocks by now. Errors: those of the log. */
TIDE_CHECK_RESULT enum tide_err tide__reader_truncate(struct tide_ingester *ingester,
                                                      struct target *target);

/* ---- replay_segment.c ---- */

/* A period that is being replayed. */
struct replayed_period {
    struct tide_map_node node; /* The key is a struct period_id. */
    struct tide_map dictionaries;
    /* For each segment: whether its definitions have been read for the present targets. */
    bool is_defined[TIDE__PERIOD_SEGMENTS_MAX];
    bool is_damaged[TIDE__PERIOD_SEGMENTS_MAX]; /* That has been logged and counted. */
    bool lacks_definitions;                     /* Some were missing, which has been logged. */
    int64_t used_ms;                            /* By tide_clock_mono_ms(). */
};

struct segment_replay {
    struct tide_ingester *ingester;
    struct tide_objects *store;
    uint64_t generation; /* That of the stores, when the segment was listed. */
    const struct segment *segment;
    struct replayed_period *period;
    struct target *const *targets;
    const uint8_t *signals; /* For each target: those that it gets. There may be none. */
    size_t target_count;

    /* The result. */
    bool is_damaged;          /* Some of the segment could not be read, which has been logged. */
    uint64_t undefined_items; /* So many were left out, because their definitions are missing. */
};
/* Reads the definitions of a segment, replays its records, and waits until they are applied. A
 * target whose push_err is then set has got only a part. Errors with diag: TIDE_ERR_NEWER,
 * TIDE_ERR_NO_MEMORY; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__replay_segment(struct segment_replay *replay,
                                                     struct tide_diag *diag);

/* ---- replay.c. Threads: one at a time. ---- */

struct replayer;
/* Returns NULL if there is no memory. */
struct replayer *tide__replayer_new(struct tide_ingester *ingester);
void tide__replayer_free(struct replayer *replayer); /* NULL is allowed. */
/* Replays for about a second into the shards that this node leads and that need it. Returns the
 * milliseconds until the next call. */
int64_t tide__replayer_turn(struct replayer *replayer);

/* ---- gc.c. Threads: one at a time for each listing. ---- */

/* Deletes the periods that are covered, and lets shards drop the tombstones that no
 * segment needs any more. The periods of this node with a start before ended_before_ms get no
 * further segment. It updates the listing. Errors
 * with diag: those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err
tide__archive_collect(struct tide_ingester *ingester, struct archive_listing *listing,
                      int64_t ended_before_ms, const _Atomic bool *stop, struct tide_diag *diag);
/* Lets shards drop all such tombstones, because there is no archive. */
void tide__archive_release_tombstones(struct tide_ingester *ingester);
/* Returns for how many tombstones of a tenant, or of all if it is empty, the archive may have data.
 * Those that an undelete has ended count, too. */
uint64_t tide__archive_count_tombstones(struct shard_state *state, struct tide_slice tenant);

#endif
