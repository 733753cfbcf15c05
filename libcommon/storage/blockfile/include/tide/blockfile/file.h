/* The file of an immutable block, for all signals: magic, pages, a header and a footer. The header
 * has the roots of a label index, and whatever else the signal needs. Layout: docs/format/block.md.
 * Threads: any. */
#ifndef TIDE_BLOCKFILE_FILE_H
#define TIDE_BLOCKFILE_FILE_H

#include "tide/base/blob.h"
#include "tide/blockfile/index.h"
#include "tide/signal/catalog.h"

#include <pthread.h>

#define TIDE_BLOCK_TENANT_BYTES_MAX 150
#define TIDE_BLOCK_MAGIC_BYTES 8u
#define TIDE_BLOCK_FOOTER_BYTES 64u
#define TIDE_BLOCK_LEADING_NAMES 3u

/* The blocks of one signal. */
struct tide_block_format {
    const char *magic; /* TIDE_BLOCK_MAGIC_BYTES long. */
    uint32_t version;
    /* The order of series: by the values of these labels, and then like tide_labels_cmp(). Names
     * that are not needed are empty. `compare` implements it. */
    const char *leading_names[TIDE_BLOCK_LEADING_NAMES];
    int (*compare)(struct tide_labels a, struct tide_labels b);
    /* The size of the signal's open block, whose first member is a struct tide_blockfile. */
    size_t struct_bytes;
    /* Parses the header into the zeroed rest of that structure, opens file->index, completes
     * file->entry, and adds what it allocates to file->memory_bytes. Errors with diag:
     * TIDE_ERR_CORRUPT. TIDE_ERR_NO_MEMORY. */
    enum tide_err (*header_open)(struct tide_blockfile *file, struct tide_slice header,
                                 struct tide_diag *diag);
    /* Frees what header_open has allocated besides the index, also if it failed or never ran. */
    void (*header_close)(struct tide_blockfile *file);
};

struct tide_block_footer {
    struct tide_extent header;
    uint64_t content_hash; /* This hashes all frames: the hash of each is the seed for the next. */
};

struct tide_fetch;

/* An open block. The signal may read the fields up to `owner`. */
struct tide_blockfile {
    const struct tide_block_format *format;
    struct tide_blob blob;
    /* As the file describes itself, without a name, an index or keys. If it was opened for an
     * entry, the shard is that of the entry: a split may have moved the block. */
    struct tide_block_entry entry;
    uint64_t memory_bytes; /* Without its pages in the cache. */
    struct tide_block_footer footer;
    struct tide_block_index index;
    struct tide_block_cache_owner owner;

    atomic_uint refs;
    bool owns_cache;
    bool is_in_bucket;    /* Set for the blocks of queries, before they are shared. */
    pthread_mutex_t lock; /* Guards the fetches. No other lock is taken while it is held. */
    pthread_cond_t fetch_ended;
    struct tide_fetch **fetches; /* The ranges that are being read or held, in order. */
    size_t fetch_count, fetch_capacity;
};

/* Opens a block: reads its header, from other copies if one is corrupt.
 *
 * blob   Taken over, also on failure.
 * entry  If it is not NULL, a file with the content of another block counts as corrupt.
 * cache  Borrowed. If it is NULL, the block has its own of 8 MiB.
 *
 * Errors with diag: TIDE_ERR_CORRUPT; TIDE_ERR_UNSUPPORTED for another version of the format; those
 * of the blob. TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_blockfile_open(const struct tide_block_format *format, const struct tide_blob *blob,
                    const struct tide_block_entry *entry, struct tide_block_cache *cache,
                    struct tide_blockfile **out, struct tide_diag *diag);
/* Take and drop a reference. The last one frees the block. */
struct tide_blockfile *tide_blockfile_ref(struct tide_blockfile *file);
void tide_blockfile_unref(struct tide_blockfile *file); /* NULL is allowed. */

/* Returns the keys to select in the block of an entry, which they point into; NULL for all. */
static inline const struct tide_key_range *
tide_block_select_keys(const struct tide_block_entry *entry)
{
    return entry->share == 0 ? NULL : &entry->keys;
}

/* Reads the whole file, and checks all checksums. A corrupt copy is replaced by another. Errors
 * with diag: TIDE_ERR_CORRUPT, those of the blob. */
TIDE_CHECK_RESULT enum tide_err tide_blockfile_verify(const struct tide_blockfile *file,
                                                      struct tide_diag *diag);

#endif
