/* The catalog of a shard: its blocks and tombstones. Each shard keeps it in its Raft log together
 * with its heads. At any index of the log, a sample is either in a head or in a block, never in
 * both and never missing. */
#ifndef TIDE_SIGNAL_CATALOG_H
#define TIDE_SIGNAL_CATALOG_H

#include "tide/labels/matcher.h"
#include "tide/signal/routing.h"

/* Messages of proto/store.proto. */
struct Store__BlockEntry;
struct Store__Matcher;
struct Store__Replace;
struct Store__Tombstone;

/* Longest name of an object in bytes. */
#define TIDE_BLOCK_NAME_BYTES_MAX 400u

/* The kinds of telemetry (signal.h). These numbers are stored. */
enum tide_signal_id { TIDE_SIGNAL_METRICS, TIDE_SIGNAL_LOGS, TIDE_SIGNAL_TRACES, TIDE_SIGNALS };
/* Returns "metrics", "logs" or "traces". */
const char *tide_signal_name(enum tide_signal_id signal);

/* The resolutions of downsampled blocks: 5 minutes and 1 hour. */
#define TIDE_RESOLUTIONS 2
extern const int64_t tide_resolutions_ms[TIDE_RESOLUTIONS];

/* Returns the level of a downsampled block: its resolution in minutes times 2^16. */
static inline uint32_t tide_resolution_level(int64_t resolution_ms)
{
    return (uint32_t)(resolution_ms / 60000) << 16;
}

/* Returns the resolution of a block with this level, or 0 if it is not downsampled. */
static inline int64_t tide_level_resolution_ms(uint32_t level)
{
    return (int64_t)(level >> 16) * 60000;
}

/* A block of one tenant in one shard. Blocks may overlap in time. If out-of-order samples were sent
 * twice, two blocks may have the same one, and it counts once. If they have different values for
 * one timestamp, tide_sample_wins() picks one, regardless of the order in which they are read. */
struct tide_block_entry {
    uint32_t shard;
    enum tide_signal_id signal;
    /* 0 for a block made from a head, otherwise one more than the highest level it was merged from.
     * From 2^16 on, the block is downsampled; see tide/model/downsample.h. A downsampled block has
     * the index, tenant and times of the block it was made from. It is removed when that block is
     * replaced, but not when that block exceeds the retention. */
    uint32_t level;
    /* Determines the order of blocks and tombstones. A compacted block has the index at which the
     * compactor listed its sources, so that later deletions apply to it. */
    uint64_t index;
    struct tide_slice tenant; /* Borrowed, like `name`. */
    struct tide_slice name;   /* Name of its object. */
    int64_t min_ms, max_ms;   /* Time range of its samples. */
    uint64_t bytes;
    uint64_t series;
    uint64_t samples;
    uint64_t tail_hash; /* See struct tide_block_info. 0: not known. */
    /* Above 0 if the block is shared: a split has left only a part of its data in this shard. The
     * number estimates this part, in units of 1/TIDE_BLOCK_SHARE_WHOLE. The fields above describe
     * the whole file. Compaction rewrites such a block. */
    uint32_t share;
    struct tide_key_range keys; /* If it is shared: the part that readers may see. Not empty. */
    /* For a raw block: downsampling has skipped this many resolutions, from the finest on, because
     * they saved no space. The block is retained in their place. At most TIDE_RESOLUTIONS. */
    uint32_t skipped_resolutions;
};

#define TIDE_BLOCK_SHARE_WHOLE (UINT32_C(1) << 20)

/* Returns the keys of the block's data that belong to its shard. */
static inline struct tide_key_range tide_block_keys(const struct tide_block_entry *entry)
{
    return entry->share == 0 ? TIDE_KEYS_ALL : entry->keys;
}

/* Estimates how much of a number of the whole file, such as its size, belongs to its shard. */
static inline uint64_t tide_block_part(const struct tide_block_entry *entry, uint64_t whole)
{
    return entry->share == 0 ? whole
                             : (uint64_t)((double)whole * entry->share / TIDE_BLOCK_SHARE_WHOLE);
}

/* From this index on, a tombstone implements retention by selector: its series expire earlier than
 * others. It applies to all blocks, also to later ones, and its max_ms advances with the time. The
 * index differs between settings, and stays the same as long as a setting does. */
#define TIDE_TOMBSTONE_RETENTION (UINT64_C(1) << 63)
/* Limit for the regular expressions of a new tombstone: some milliseconds to compile. */
#define TIDE_TOMBSTONE_INSTRUCTIONS_MAX 50000u

/* A condition on a log line, as in LogQL. TIDE_MATCH_EQ: the line contains the text. TIDE_MATCH_RE:
 * the regular expression is found in it. TIDE_MATCH_NE and TIDE_MATCH_NRE are their negations. */
struct tide_line_filter {
    enum tide_match_op op;
    struct tide_slice text;
    /* From tide_regex_new_search(), for a regular expression. tide_tombstone_from_message() and
     * tide_tombstone_copy() compile it, and writing a message does not need it. */
    struct tide_regex *regex;
};

/* Deleted samples: those from min_ms to max_ms, both inclusive, in the series that satisfy all
 * matchers. Applies to blocks with a lower index. */
struct tide_tombstone {
    uint32_t shard;
    enum tide_signal_id signal; /* It applies only to this signal's blocks. */
    uint64_t index;             /* See struct tide_block_entry. */
    struct tide_slice tenant;
    int64_t min_ms, max_ms;
    /* Above 0 only if a rule's results were replaced by new ones (struct tide_push_rule_range).
     * Then only samples at min_ms, min_ms + step_ms and so on are deleted. */
    int64_t step_ms;
    const struct tide_matcher *matchers; /* Borrowed. */
    size_t matcher_count;
    /* Only for logs: a line is deleted if it also satisfies all of these. Borrowed. */
    const struct tide_line_filter *line_filters;
    size_t line_filter_count;
    /* Only for logs and traces: unless it is empty, this sorted list (item_ids.h) has the items
     * that are deleted, and there are no matchers or filters. Borrowed. */
    struct tide_slice item_ids;
    /* All tombstones of one request have this tide_deletion_id(). 0: it has none. */
    uint64_t deletion;
};

/* The id of a deletion has its second, above random bits. With 53 bits in all, it stays exact in
 * scripts that read numbers as doubles. */
#define TIDE_DELETION_RANDOM_BITS 21
static inline uint64_t tide_deletion_id(int64_t now_ms, uint64_t random)
{
    const uint64_t noise = random >> (64 - TIDE_DELETION_RANDOM_BITS);

    return (uint64_t)(uint32_t)(now_ms / 1000) << TIDE_DELETION_RANDOM_BITS |
           (noise == 0 ? 1 : noise);
}
/* Returns the end of the second in which a deletion was received. */
static inline int64_t tide_deletion_latest_ms(uint64_t id)
{
    return (int64_t)(uint32_t)(id >> TIDE_DELETION_RANDOM_BITS) * 1000 + 999;
}

/* Returns whether a line satisfies all line filters. */
bool tide_tombstone_hits_line(const struct tide_tombstone *tombstone, struct tide_slice line);
static inline bool tide_tombstone_is_retention(const struct tide_tombstone *tombstone)
{
    return tombstone->index >= TIDE_TOMBSTONE_RETENTION;
}
/* Returns whether one of the matchers needs the regular expression engine. */
static inline bool tide_tombstone_has_regex(const struct tide_tombstone *tombstone)
{
    for (size_t i = 0; i < tombstone->matcher_count; i++)
        if (tombstone->matchers[i].kind == TIDE_MATCH_REGEX)
            return true;
    return false;
}

/* Returns whether a sample between min_ms and max_ms is deleted. */
static inline bool tide_tombstone_hits(const struct tide_tombstone *tombstone, int64_t ts_ms)
{
    return tombstone->step_ms == 0 ||
           ((uint64_t)ts_ms - (uint64_t)tombstone->min_ms) % (uint64_t)tombstone->step_ms == 0;
}

/* Conversions to and from the messages of proto/store.proto. Errors of reading: TIDE_ERR_CORRUPT if
 * a message is invalid; TIDE_ERR_NO_MEMORY. */

/* Fills *out, which borrows from the entry. */
void tide_block_entry_to_message(const struct tide_block_entry *entry,
                                 struct Store__BlockEntry *out);
/* Returns the messages of `count` entries in the form of a repeated field, allocated in `arena`.
 * Returns NULL if there is no memory. */
struct Store__BlockEntry **tide_block_entries_to_messages(const struct tide_block_entry *entries,
                                                          size_t count, struct tide_arena *arena);
/* Reads a message. *out borrows from it. */
TIDE_CHECK_RESULT enum tide_err
tide_block_entry_from_message(const struct Store__BlockEntry *message,
                              struct tide_block_entry *out);
/* Returns the messages of `count` matchers, which borrow from them, allocated in `arena`. Returns
 * NULL if there is no memory. */
struct Store__Matcher **tide_matchers_to_messages(const struct tide_matcher *matchers, size_t count,
                                                  struct tide_arena *arena);
/* Compiles `count` matchers into `arena`: with tide_matcher_init() for a request, and with
 * tide_matcher_restore() for stored ones. Call tide_matchers_release() before you free the arena.
 * Errors: also TIDE_ERR_INVALID with a message in diag if a pattern is invalid. */
TIDE_CHECK_RESULT enum tide_err
tide_matchers_from_messages(struct Store__Matcher *const *messages, size_t count,
                            typeof(tide_matcher_init) *init, struct tide_arena *arena,
                            const struct tide_matcher **out, struct tide_diag *diag);
/* Returns a message that borrows from the tombstone, allocated in `arena`. Returns NULL if there is
 * no memory. */
struct Store__Tombstone *tide_tombstone_to_message(const struct tide_tombstone *tombstone,
                                                   struct tide_arena *arena);
/* Copies a message to `arena`. Call tide_tombstone_release() before you free the arena. */
TIDE_CHECK_RESULT enum tide_err tide_tombstone_from_message(const struct Store__Tombstone *message,
                                                            struct tide_arena *arena,
                                                            struct tide_tombstone *out);
/* Copies a tombstone with its shard and index. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tombstone_copy(struct tide_arena *arena,
                                                    const struct tide_tombstone *from,
                                                    struct tide_tombstone *out);
void tide_tombstone_release(const struct tide_tombstone *tombstone);

/* Receives blocks and tombstones, which are borrowed during the call. */
struct tide_catalog_sink {
    void *context;
    void (*block)(void *context, const struct tide_block_entry *block);
    void (*tombstone)(void *context, const struct tide_tombstone *tombstone);
};

/* Returns a sink that appends everything to `out` as a message store.Catalog. */
struct tide_catalog_sink tide_catalog_encoder(struct tide_buf *out);
/* Passes the blocks and then the tombstones of a message store.Catalog to a sink. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_catalog_decode(struct tide_slice catalog,
                                                    const struct tide_catalog_sink *sink);

/* The catalogs of all shards, for compactors. Threads: safe to call from several threads. */
struct tide_catalog {
    void *context;
    /* Returns the number of shards, or 0 if it is not known yet. Shards are numbered from 0. */
    uint32_t (*shard_count)(void *context);
    /* Lists all blocks and tombstones of a shard, and returns the index for blocks that are made of
     * them. It is higher than all in the list, and lower than that of any later tombstone.
     * Errors: TIDE_ERR_NOT_LEADER if another compactor serves the shard; TIDE_ERR_UNAVAILABLE. */
    enum tide_err (*list)(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                          uint64_t *index, struct tide_diag *diag);
    /* Replaces blocks by others, or removes them, at one index of the log. The owner of the shard
     * removes unused objects. change->seen is the index that `list` returned, and the new blocks
     * get it. They must not have samples that were deleted before; later deletions apply to them. A
     * block may replace itself. Repeating a change has no effect and returns the same result.
     * Errors: TIDE_ERR_CONFLICT if a block no longer exists, if another merge of the tenant has
     * used this index, or if the object of a new block is missing; TIDE_ERR_LIMIT if there are too
     * many blocks. In both cases nothing changed. TIDE_ERR_UNAVAILABLE: the change may or may not
     * have been made. */
    enum tide_err (*replace)(void *context, uint32_t shard, const struct Store__Replace *change,
                             struct tide_diag *diag);
    /* Returns whether the blocks of a shard, or its compactor, may have changed since the last call
     * with the same *seen, which begins as 0. Takes no lock. NULL: this is not known. */
    bool (*changed)(void *context, uint32_t shard, uint32_t *seen);
    /* Records the id of an upload (tide/mover/upload.h), which is not 0. `replace` then accepts it
     * as change->upload for an hour and tide_block_transfer_ms(bytes). Errors:
     * TIDE_ERR_UNAVAILABLE. NULL: it keeps no such record. */
    enum tide_err (*announce)(void *context, uint32_t shard, uint64_t upload, uint64_t bytes,
                              struct tide_diag *diag);
};

#endif
