/* Immutable blocks: one file with all series of one tenant in one shard over a time range. A block
 * is written once, series by series, and then read in ranges. Layout: docs/format/block.md. */
#ifndef TIDE_BLOCK_BLOCK_H
#define TIDE_BLOCK_BLOCK_H

#include "tide/blockfile/file.h"
#include "tide/model/source.h"

/* Properties of a block. */
struct tide_block_info {
    char tenant[TIDE_BLOCK_TENANT_BYTES_MAX + 1];
    uint32_t shard;
    /* 0 if made from a head; otherwise higher than those of the blocks it was merged from. */
    uint32_t level;
    int64_t slice_ms; /* Length of a time slice. Chunks never cross a multiple of it. */
    int64_t min_ms;   /* Range of the samples' timestamps. */
    int64_t max_ms;
    uint64_t series;
    uint64_t samples; /* Includes histograms. */
    uint64_t histograms;
    uint64_t chunks;
    uint64_t pages;        /* Pages of samples. */
    uint64_t bytes;        /* Size of the file, */
    uint64_t index_bytes;  /* the part of it for labels and postings, */
    uint64_t sample_bytes; /* and that for timestamps and values. */
    uint64_t times_bytes;  /* Size before compression: timestamps, */
    uint64_t values_bytes; /* and values. */
    /* Hash of the footer, which has a hash of all other content. It distinguishes blocks whose
     * other properties are equal. */
    uint64_t tail_hash;
};

/* ---- Writing ---- */

struct tide_block_builder;

struct tide_block_builder_options {
    struct tide_slice tenant;
    uint32_t shard;
    uint32_t level;
    int64_t slice_ms; /* 1 to 2^40. */
    /* Use LZ4HC, which gives smaller files, for blocks that will be read for years. */
    bool high_compression;
    /* The seed of the series' identities. Fingerprints with this seed are stored; those with
     * another one have to be computed from the labels when they are requested. */
    uint64_t identity_seed;
    /* Approximate memory limit for the index; 0 means 32 MiB. The rest goes to an unlinked
     * temporary file beside the block. */
    size_t memory_bytes_max;
};

/* Begins a block. Nothing exists under path until tide_block_builder_finish(). One thread. Errors:
 * TIDE_ERR_INVALID, an option is out of range; TIDE_ERR_NO_MEMORY; those of files. */
TIDE_CHECK_RESULT enum tide_err
tide_block_builder_new(const struct tide_block_builder_options *options, const char *path,
                       struct tide_block_builder **out, struct tide_diag *diag);
/* Begins the next series, which must come after the one before in the order of tide_series_cmp();
 * if it does not, adding its samples fails. Only the top 32 bits of identity are used. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_block_builder_series(struct tide_block_builder *builder,
                                                          struct tide_hash128 identity,
                                                          struct tide_labels labels,
                                                          struct tide_diag *diag);
/* Appends samples to the current series, later than those before. Series without samples are
 * omitted. Errors: TIDE_ERR_EXISTS, the series equals the one before; TIDE_ERR_INVALID, it is out
 * of order, or timestamps do not increase; TIDE_ERR_LIMIT; TIDE_ERR_NO_MEMORY; those of files. */
TIDE_CHECK_RESULT enum tide_err tide_block_builder_add(struct tide_block_builder *builder,
                                                       const struct tide_series_samples *samples,
                                                       struct tide_diag *diag);
/* Returns about how many bytes of the file the samples so far will take. */
uint64_t tide_block_builder_sample_bytes(const struct tide_block_builder *builder);
struct tide_block_set_options {
    struct tide_slice tenant;
    uint64_t identity_seed;
    int64_t min_ms, max_ms; /* Range of the samples to add, both inclusive. */
    /* Once this is set, the call fails with TIDE_ERR_CANCELED. May be NULL. */
    const _Atomic bool *stop;
    /* The samples of the set are in memory, so counting them is cheap in any order. Short series
     * are then read together. */
    bool in_memory;
    /* If above 0, each series is counted first, and one that would take much memory is read in
     * parts, which end at multiples of this unless they would still be too large. The slice length
     * of the block leaves its chunks as they are. */
    int64_t part_ms;
    /* Gets the exemplars of a series for tide_block_builder_add_exemplars(), and returns their
     * number. May be NULL. */
    size_t (*exemplars)(const void *context, struct tide_labels series,
                        const struct tide_exemplar **out);
    const void *context;
};
/* Sorts all series of a set, which takes 24 bytes for each, and adds them. If they are the first of
 * the block, options->identity_seed replaces that of the builder. Returns the errors of the set and
 * of the functions above. */
TIDE_CHECK_RESULT enum tide_err
tide_block_builder_add_set(struct tide_block_builder *builder, struct tide_series_set *set,
                           const struct tide_block_set_options *options, struct tide_diag *diag);
/* Writes the rest of the file and gives it its name. It is not synced, because tide_objects_put()
 * does that. Returns TIDE_END, and leaves no file, if there were no samples. Frees the builder in
 * any case. */
TIDE_CHECK_RESULT enum tide_err tide_block_builder_finish(struct tide_block_builder *builder,
                                                          struct tide_block_info *info,
                                                          struct tide_diag *diag);
/* Frees the builder and leaves no file. NULL is allowed. */
void tide_block_builder_abort(struct tide_block_builder *builder);

/* ---- Reading ---- */

struct tide_block;
extern const struct tide_block_format tide_metrics_block_format;
/* Returns the block of a file that was opened with this format. NULL is allowed. */
static inline struct tide_block *tide_block_of(struct tide_blockfile *file)
{
    return (struct tide_block *)file;
}

/* Opens a block: reads its header. Takes ownership of file, also on failure. cache is borrowed; if
 * it is NULL, the block has its own of 8 MiB. Errors: TIDE_ERR_CORRUPT, with the corrupt part and
 * its offset in diag; TIDE_ERR_UNSUPPORTED, the block was written in another version of the format;
 * TIDE_ERR_NO_MEMORY; those of file. */
TIDE_CHECK_RESULT enum tide_err tide_block_open(const struct tide_blob *file,
                                                struct tide_block_cache *cache,
                                                struct tide_block **out, struct tide_diag *diag);
/* Does the same for the block that an entry of a catalog names. A file with the content of another
 * block counts as corrupt: TIDE_ERR_CORRUPT. entry may be NULL. */
TIDE_CHECK_RESULT enum tide_err tide_block_open_entry(const struct tide_blob *file,
                                                      const struct tide_block_entry *entry,
                                                      struct tide_block_cache *cache,
                                                      struct tide_block **out,
                                                      struct tide_diag *diag);
/* Take and drop a reference. The last one frees the block. Each set holds one. Threads: any. */
struct tide_block *tide_block_ref(struct tide_block *block);
void tide_block_unref(struct tide_block *block); /* NULL is allowed. */
/* Returns whether the block is read over a network (tide_blob.remote). */
bool tide_block_is_remote(const struct tide_block *block);
const struct tide_block_info *tide_block_info(const struct tide_block *block);
/* Returns approximately how much memory the index takes. */
uint64_t tide_block_memory_bytes(const struct tide_block *block);

/* Implements tide_source.select for one block, and reads only the pages of the index that it needs.
 * Series whose first and last sample show that they have none in the time range are omitted, and
 * with `present` all that have none. Only samples in that range can be read. Series are not
 * counted, because other blocks may have the same ones. With any_order, series are in the order of
 * tide_series_cmp(), which is the fastest to read, and the set takes 12 bytes for each range of
 * neighbours; its order_key is NULL until it is sorted. Otherwise they are sorted by identity,
 * which takes 8 bytes for each. Errors, also of the set's functions for labels and hashes:
 * TIDE_ERR_CORRUPT and those of the file, which are logged; TIDE_ERR_UNAVAILABLE, the block has
 * been replaced; those of the limits; TIDE_ERR_NO_MEMORY. Reading samples can fail with
 * TIDE_ERR_CORRUPT or the errors of file; batch->diag then names the block. If limits->missing is
 * set, it gets the shard instead, and the series have no samples. */
TIDE_CHECK_RESULT enum tide_err tide_block_select(struct tide_block *block,
                                                  const struct tide_select *select,
                                                  struct tide_query_limits *limits,
                                                  struct tide_series_set **out);
/* Selects like tide_block_select(), but omits all series that match one of the tombstones, whatever
 * their time ranges. */
TIDE_CHECK_RESULT enum tide_err
tide_block_select_without(struct tide_block *block, const struct tide_select *select,
                          const struct tide_tombstone *const *tombstones, size_t tombstone_count,
                          struct tide_query_limits *limits, struct tide_series_set **out);
/* Tells a set from one of these two functions that its reader reads so many sets in turns. It then
 * reads that much less ahead into the page cache. Call it before the set is read. */
void tide_block_set_read_in_turns(struct tide_series_set *set, size_t set_count);
/* Lists the values of the label name, or all label names when name is empty, that the selected
 * series have: sorted, and each once. Without `present`, it may add some that only series outside
 * the time range have. It ignores select->limit; sink can stop it. Errors: those of
 * tide_block_select(). */
TIDE_CHECK_RESULT enum tide_err
tide_block_list(struct tide_block *block, const struct tide_select *select, struct tide_slice name,
                struct tide_query_limits *limits, tide_string_sink sink, void *sink_context);
/* Lists like tide_block_list(), but omits all series that match one of the tombstones, whatever
 * their time ranges. */
TIDE_CHECK_RESULT enum tide_err
tide_block_list_without(struct tide_block *block, const struct tide_select *select,
                        const struct tide_tombstone *const *tombstones, size_t tombstone_count,
                        struct tide_slice name, struct tide_query_limits *limits,
                        tide_string_sink sink, void *sink_context);

/* ---- Checking ---- */

/* Reads and decodes the whole block, checks all checksums, and compares the content with the
 * block's properties. Errors: TIDE_ERR_CORRUPT, with the reason and the position in diag; those of
 * reading. */
TIDE_CHECK_RESULT enum tide_err tide_block_verify(struct tide_block *block, struct tide_diag *diag);

/* Describes a page of samples. It covers time slices in different block ranges
 * (TIDE_BLOCK_RANGE_MS) only if its series have samples in thousands of these ranges. */
struct tide_block_page {
    int64_t min_ms, max_ms;
    uint64_t offset;
    uint32_t stored_bytes;
    uint32_t first_series;
    uint32_t series;
};
/* Calls visit for each page of samples, in the order of series. It reads only the page table.
 * Errors: the first one that visit returns; TIDE_ERR_CORRUPT; those of reading. */
TIDE_CHECK_RESULT enum tide_err
tide_block_pages(struct tide_block *block,
                 enum tide_err (*visit)(void *context, const struct tide_block_page *page),
                 void *context, struct tide_diag *diag);

#endif
