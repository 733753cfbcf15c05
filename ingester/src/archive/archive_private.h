/* The WAL archive: what shards have applied since their last flushes, in the object store.
 * docs/design/wal-archive.md has the invariants and the terms, and docs/format/wal-archive.md the
 * layout. What each replica keeps for it is in shard/archive_records_private.h. */
#ifndef TIDE_INGESTER_ARCHIVE_ARCHIVE_PRIVATE_H
#define TIDE_INGESTER_ARCHIVE_ARCHIVE_PRIVATE_H

#include "history/history_private.h"

#include "tide/codec/column_frames.h"

/* ---- segment.c: one object. Threads: any. ---- */

#define TIDE__SEGMENT_NAME_BYTES 80u
/* The segments of a period are numbered from 0 up to, but not including, this number. */
#define TIDE__PERIOD_SEGMENTS_MAX 10000u

/* It has no padding, so it can be the key of a map. */
struct period_id {
    int64_t start_ms; /* By the wall clock of its writer. */
    uint32_t node;    /* That of its writer; 0 without a cluster. */
    uint32_t random;
};

struct segment {
    struct period_id period;
    uint32_t number;
    uint64_t bytes;      /* These two are known only from a listing. */
    int64_t modified_ms; /* By the store's clock. */
};
/* Writes the name of a segment's object, and returns `out`. */
const char *tide__segment_name(const struct segment *segment, char out[TIDE__SEGMENT_NAME_BYTES]);
/* Reads such a name. Returns false if it is not exactly that of a segment. */
bool tide__segment_parse_name(const char *name, struct segment *out);

/* Describes records of one signal and shard: the message archive.Extent. */
struct extent {
    uint32_t shard;
    enum tide_signal_id signal;
    struct tide_shard_range range;
    uint64_t first_index, last_index;
    struct time_range times;
    uint64_t sequence; /* Only the totals of a period have one: see rollback.c. */
};
/* The message must be one of a header that has been read. */
struct extent tide__extent_from_message(const Archive__Extent *message);
/* Returns whether some keys of an extent are in a range. */
bool tide__extent_overlaps(const struct extent *extent, const struct tide_shard_range *range);

/* Returns whether a shard with a range, a coverage and a floor needs some records of an extent. */
bool tide__extent_is_needed(const struct extent *extent, const struct tide_shard_range *range,
                            const struct coverage *coverage, uint64_t floor_index);

/* Sections that are being collected. All zeros is an empty list. */
struct sections {
    struct tide_buf header; /* Describes them, as a part of a message archive.Header. */
    struct tide_buf bytes;
};
void tide__segment_sections_deinit(struct sections *sections);
/* Compresses content into a further section. A lack of memory sets the buffers' flag `failed`. */
void tide__segment_sections_add(struct sections *sections, struct tide_frame_writer *frames,
                                const struct extent *extent, bool has_definitions,
                                struct tide_slice content);
/* Append an element to a list of a message archive.Header. */
void tide__header_add_total(struct tide_buf *header, const struct extent *extent);
void tide__header_add_point(struct tide_buf *header, uint32_t shard, int64_t complete_ms);
/* Writes a segment into a file, and gets its size. `header` is a message archive.Header without
 * sections. Errors with diag: those of files. */
TIDE_CHECK_RESULT enum tide_err tide__segment_save(const char *path, const struct tide_buf *header,
                                                   const struct sections *const *parts,
                                                   size_t part_count, uint64_t *bytes,
                                                   struct tide_diag *diag);

/* An open segment. Threads: one at a time. */
struct segment_reader {
    struct tide_blob blob;
    struct tide_arena *arena; /* Holds the header. */
    const Archive__Header *header;
    uint64_t sections_offset; /* Where the first section begins. */
    struct tide_buf window;   /* The bytes that were fetched last, and where they begin. */
    uint64_t window_offset;
    struct tide_frame_reader frames;
};
/* Reads the header of a listed segment. Call tide__segment_reader_close() also after an error.
 * Errors with diag: TIDE_ERR_CORRUPT; TIDE_ERR_NEWER; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__segment_reader_open(struct tide_objects *store,
                                                          const struct segment *segment,
                                                          struct segment_reader *out,
                                                          struct tide_diag *diag);
/* Does the same for any bytes. The reader takes over the blob. */
TIDE_CHECK_RESULT enum tide_err tide__segment_reader_open_blob(struct tide_blob blob,
                                                               struct segment_reader *out,
                                                               struct tide_diag *diag);
/* Returns about how much memory it takes to read a listed segment, and to replay a section. */
uint64_t tide__segment_memory_bytes(const struct segment *segment);
/* Gets the content of section i, which is borrowed until the next call. It fetches the sections up
 * to `last` in the same request. Errors with diag: TIDE_ERR_CORRUPT; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__segment_read(struct segment_reader *reader, size_t i,
                                                   size_t last, struct tide_slice *out,
                                                   struct tide_diag *diag);
void tide__segment_reader_close(struct segment_reader *reader);

/* ---- listing.c: all objects. Threads: one at a time for each listing. ---- */

/* The first segment of a period that is known to be missing or damaged. */
struct loss {
    bool exists;
    uint32_t number;
    /* The last intact header before it. NULL: it has not been read, or there is none. */
    const Archive__Header *before;
    struct tide_arena *arena; /* Holds that header. */
};

struct period {
    struct period_id id;
    const struct segment *segments; /* By rising number. There is at least one. */
    size_t count;
    /* The header of its last intact segment. NULL: it has not been read, or there is none. */
    const Archive__Header *summary;
    bool is_summarized;
    size_t summarized_count;  /* The summary describes so many of the segments. */
    struct tide_arena *arena; /* Holds the summary. */
    bool is_deleted;          /* Garbage collection has deleted it since the listing. */
    struct loss loss;
    /* Its segments before the tail, with their own summary. NULL: all segments are in the tail. */
    struct period *older;
};

/* All zeros is an empty one. */
struct archive_listing {
    struct tide_objects *store;
    struct segment *segments;
    size_t segment_count, segment_capacity;
    struct period *periods; /* By rising start. */
    size_t count;
};
void tide__listing_deinit(struct archive_listing *listing);
/* Lists a store again. Periods whose last segment is still the same keep their summaries, and
 * all keep their losses. Errors with diag, which change nothing: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__listing_update(struct archive_listing *listing,
                                                     struct tide_objects *store,
                                                     struct tide_diag *diag);
/* Returns a period, or NULL. */
struct period *tide__listing_find(const struct archive_listing *listing, struct period_id id);
/* Reads the summary of a period, or of all, unless that was done. Errors with diag: TIDE_ERR_NEWER;
 * those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__period_summarize(const struct archive_listing *listing,
                                                       struct period *period,
                                                       struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__listing_summarize(struct archive_listing *listing,
                                                        struct tide_diag *diag);

/* Finds the tail of a summarized period: its segments from the first one that has an item after
 * since_ms. A failure only makes the tail longer, so the rest of a replay does not wait for it. */
void tide__period_find_tail(const struct archive_listing *listing, struct period *period,
                            int64_t since_ms);
/* Returns a period that has only the segments of the tail, which may be none. It borrows all. */
struct period tide__period_tail(const struct period *period);
/* Returns the time of the newest item in a summary, or INT64_MIN. summary may be NULL. */
int64_t tide__summary_newest_ms(const Archive__Header *summary);

/* Returns whether the summary of a later period says that this one has ended. */
bool tide__period_has_ended(const struct archive_listing *listing, const struct period *period);
/* Returns whether the summary of a period describes all segments that it is known to have had. */
bool tide__period_is_described(const struct archive_listing *listing, const struct period *period);

/* Consecutive segments that a store lacks. */
struct hole {
    struct segment first;
    uint32_t count;
    int64_t from_ms, to_ms; /* Their records were applied between about these times. */
};
/* Gives sink the holes of a period. A missing end is noticed if the next period has a summary. */
void tide__period_each_hole(const struct archive_listing *listing, const struct period *period,
                            void (*sink)(void *context, const struct hole *hole), void *context);
/* Returns a time from the summary of a period, but none after the store has got its last segment.
 * The clock of its writer may have been ahead. */
int64_t tide__period_time_ms(const struct period *period, int64_t writer_ms);
/* Returns the latest time at which a segment was made, or INT64_MIN without summaries. */
int64_t tide__listing_newest_ms(const struct archive_listing *listing);

/* ---- recovery_point.c. Threads: one at a time for each listing. ---- */

/* Notes that a segment is missing or damaged. */
void tide__period_note_loss(struct period *period, uint32_t number);
/* Notes the losses that a summarized listing shows by itself, and reads the header before the first
 * one of each period. Errors with diag: those of tide__period_summarize(). */
TIDE_CHECK_RESULT enum tide_err tide__listing_find_losses(struct archive_listing *listing,
                                                          struct tide_diag *diag);

/* A shard, with all that decides which records it needs: see tide__extent_is_needed(). */
struct recovering_shard {
    uint32_t id;
    struct tide_shard_range range;
    const struct coverage *coverage;
    uint64_t floor_index;
};
/* Returns the time before which the store has all writes that a shard has acknowledged, or
 * INT64_MIN if no header vouches for any. Call tide__listing_find_losses() first.
 */
int64_t tide__recovery_point(const struct archive_listing *listing,
                             const struct recovering_shard *shard);

/* ---- worker.c. Threads: any. Without an object store, they do nothing. ---- */

/* Before a shard is opened. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__archive_new(struct tide_ingester *ingester);
/* Starts the threads, after those of history/. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__archive_start(struct tide_ingester *ingester);
void tide__archive_stop(struct tide_ingester *ingester);
void tide__archive_free(struct tide_ingester *ingester);

/* Implements writer_preparation: makes a shard replay the archive if that has records which its log
 * lacks. Errors with diag: TIDE_ERR_CONFLICT; those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__archive_prepare_writer(const struct new_writer *writer,
                                                             struct tide_diag *diag);
/* Waits a few seconds at most until a shard has replayed the archive. Errors with diag:
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__archive_await_replay(struct tide_ingester *ingester,
                                                           uint32_t shard, struct tide_diag *diag);
/* The first step of a purge, for a shard that this node leads. `id` is the same for all shards.
 * Sets *tombstones to the number of those whose data the archive may have. Errors with diag: those
 * of the store. */
TIDE_CHECK_RESULT enum tide_err
tide__archive_prepare_purge(struct tide_ingester *ingester, uint32_t shard, uint64_t id,
                            struct tide_slice tenant, uint64_t *tombstones, struct tide_diag *diag);
/* The second step, for all shards if any has such tombstones. Errors: those of the log. */
TIDE_CHECK_RESULT enum tide_err tide__archive_purge(struct tide_ingester *ingester, uint32_t shard);

#endif
