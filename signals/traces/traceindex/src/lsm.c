/* Wraps RocksDB. Its allocations cannot fail: see tide_mem_nofail_cxx(). */
#include "lsm_private.h"

#include "tide/base/mem.h"

#include <rocksdb/c.h>

#define MEMORY_BYTES_MIN ((uint64_t)1 << 20)
#define OPEN_FILES_MAX 128
#define FILE_BYTES ((uint64_t)32 << 20)
/* A compaction merges a file with about ten of the next level. */
#define COMPACTION_BYTES (11 * FILE_BYTES)
#define BLOOM_BITS_PER_KEY 10
#define MANIFEST_BYTES_MAX ((size_t)4 << 20)

struct lsm {
    struct lsm_options given;
    rocksdb_t *db;
    rocksdb_cache_t *cache;
    rocksdb_compactionfilter_t *filter;
    rocksdb_readoptions_t *read;
    rocksdb_writeoptions_t *write;
};

#define BYTES(slice) (const char *)(slice).ptr, (slice).len

static struct tide_slice slice_of(const char *bytes, size_t len)
{
    return (struct tide_slice){(const uint8_t *)bytes, len};
}

/* Translates and frees a message of RocksDB, which has no error codes in C. NULL is success. */
static enum tide_err check(char *message, struct tide_diag *diag)
{
    enum tide_err err;

    if (message == NULL)
        return TIDE_OK;
    err = strstr(message, "IO error") == NULL || strstr(message, "No such file") != NULL
              ? TIDE_ERR_CORRUPT
              : TIDE_ERR_IO;
    tide_diag_set(diag, "%s", message);
    rocksdb_free(message);
    return err;
}

/* ---- Opening ---- */

/* RocksDB 7.8's own logger aborts the process when it cannot write its file, as on a full disk.
 * Nothing is lost without it: errors are also returned by the calls that they affect. */
void tide__lsm_set_null_logger(rocksdb_options_t *options);

/* NOLINTBEGIN(readability-non-const-parameter): RocksDB defines the signature. */
static unsigned char filter_entry(void *context, int level, const char *key, size_t key_len,
                                  const char *value, size_t value_len, char **new_value,
                                  size_t *new_value_len, unsigned char *is_changed)
{
    const struct lsm_options *given = context;

    (void)level;
    (void)new_value;
    (void)new_value_len;
    (void)is_changed;
    return given->is_obsolete(given->context, slice_of(key, key_len), slice_of(value, value_len));
}
/* NOLINTEND(readability-non-const-parameter) */

static const char *filter_name(void *context)
{
    (void)context;
    return "tidemark";
}

static void filter_free(void *context)
{
    (void)context;
}

/* Filters and indexes are split into pages that live in the cache, so that memory does not grow
 * with the number of keys. Most lookups are for new keys, so the last level has filters, too. */
static void set_table_options(rocksdb_options_t *options, rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();

    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_block_based_options_set_filter_policy(
        table, rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS_PER_KEY));
    rocksdb_block_based_options_set_index_type(
        table, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(table, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1);
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(table, 1);
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_block_based_options_destroy(table);
}

static rocksdb_options_t *options_new(const struct lsm *lsm, size_t buffer_bytes)
{
    rocksdb_options_t *options = rocksdb_options_create();

    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_compaction_filter(options, lsm->filter);
    set_table_options(options, lsm->cache);

    rocksdb_options_set_write_buffer_size(options, buffer_bytes);
    rocksdb_options_set_max_write_buffer_number(options, 2);
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(options, 0.03);
    rocksdb_options_set_memtable_whole_key_filtering(options, 1);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1);
    rocksdb_options_set_max_bytes_for_level_base(options, FILE_BYTES);
    rocksdb_options_set_target_file_size_base(options, FILE_BYTES);
    rocksdb_options_set_compression(options, rocksdb_lz4_compression);
    rocksdb_options_set_bottommost_compression(options, rocksdb_zstd_compression);

    rocksdb_options_set_max_background_jobs(options, 2); /* One flush and one compaction. */
    rocksdb_options_set_max_file_opening_threads(options, 1);
    rocksdb_options_set_max_open_files(options, OPEN_FILES_MAX);
    rocksdb_options_set_table_cache_numshardbits(options, 0);

    tide__lsm_set_null_logger(options);
    rocksdb_options_set_stats_dump_period_sec(options, 0);
    rocksdb_options_set_stats_persist_period_sec(options, 0);
    rocksdb_options_set_max_manifest_file_size(options, MANIFEST_BYTES_MAX);
    rocksdb_options_set_manifest_preallocation_size(options, 0);
    return options;
}

enum tide_err tide__lsm_open(const struct lsm_options *given, struct lsm **out,
                             struct tide_diag *diag)
{
    const size_t memory_bytes =
        (size_t)(given->memory_bytes < MEMORY_BYTES_MIN ? MEMORY_BYTES_MIN : given->memory_bytes);
    struct lsm *lsm = tide_mem_new(sizeof(*lsm));
    rocksdb_options_t *options;
    char *message = NULL;

    if (lsm == NULL)
        return TIDE_ERR_NO_MEMORY;
    lsm->given = *given;
    lsm->cache = rocksdb_cache_create_lru(memory_bytes / 2);
    lsm->filter =
        rocksdb_compactionfilter_create(&lsm->given, filter_free, filter_entry, filter_name);
    lsm->read = rocksdb_readoptions_create();
    lsm->write = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(lsm->write, 1);
    options = options_new(lsm, memory_bytes / 4);
    lsm->db = rocksdb_open(options, given->dir, &message);
    rocksdb_options_destroy(options);
    if (message == NULL)
        *out = lsm;
    else
        tide__lsm_close(lsm);
    return check(message, diag);
}

void tide__lsm_close(struct lsm *lsm)
{
    if (lsm == NULL)
        return;
    if (lsm->db != NULL)
        rocksdb_close(lsm->db);
    rocksdb_writeoptions_destroy(lsm->write);
    rocksdb_readoptions_destroy(lsm->read);
    rocksdb_compactionfilter_destroy(lsm->filter);
    rocksdb_cache_destroy(lsm->cache);
    tide_mem_free(lsm);
}

enum tide_err tide__lsm_destroy(const char *dir, struct tide_diag *diag)
{
    rocksdb_options_t *options = rocksdb_options_create();
    char *message = NULL;

    tide__lsm_set_null_logger(options);
    rocksdb_destroy_db(options, dir, &message);
    rocksdb_options_destroy(options);
    return check(message, diag);
}

/* ---- Reading ---- */

enum tide_err tide__lsm_get(struct lsm *lsm, struct tide_slice key, struct tide_buf *value,
                            struct tide_diag *diag)
{
    char *message = NULL;
    size_t len = 0;
    char *found = rocksdb_get(lsm->db, lsm->read, BYTES(key), &len, &message);

    tide_buf_reset(value);
    if (found != NULL) {
        tide_buf_add(value, found, len);
        rocksdb_free(found);
    }
    return message != NULL ? check(message, diag) : tide_buf_ok(value);
}

enum tide_err tide__lsm_each(struct lsm *lsm, struct tide_slice first, struct tide_slice end,
                             enum tide_err (*visit)(void *, struct tide_slice, struct tide_slice),
                             void *context, struct tide_diag *diag)
{
    rocksdb_readoptions_t *options = rocksdb_readoptions_create();
    rocksdb_iterator_t *iterator;
    char *message = NULL;
    enum tide_err err = TIDE_OK;

    rocksdb_readoptions_set_iterate_upper_bound(options, BYTES(end));
    iterator = rocksdb_create_iterator(lsm->db, options);
    for (rocksdb_iter_seek(iterator, BYTES(first)); err == TIDE_OK && rocksdb_iter_valid(iterator);
         rocksdb_iter_next(iterator)) {
        size_t key_len, value_len;
        const char *key = rocksdb_iter_key(iterator, &key_len);
        const char *value = rocksdb_iter_value(iterator, &value_len);

        err = visit(context, slice_of(key, key_len), slice_of(value, value_len));
    }
    rocksdb_iter_get_error(iterator, &message);
    rocksdb_iter_destroy(iterator);
    rocksdb_readoptions_destroy(options);
    return message != NULL ? check(message, diag) : err;
}

static uint64_t property(struct lsm *lsm, const char *name)
{
    uint64_t value;

    return rocksdb_property_int(lsm->db, name, &value) == 0 ? value : 0;
}

uint64_t tide__lsm_disk_bytes(struct lsm *lsm)
{
    return property(lsm, "rocksdb.total-sst-files-size");
}

uint64_t tide__lsm_compaction_bytes(struct lsm *lsm)
{
    const uint64_t bytes = tide__lsm_disk_bytes(lsm);

    return bytes < COMPACTION_BYTES ? bytes : COMPACTION_BYTES;
}

uint64_t tide__lsm_memory_bytes(struct lsm *lsm)
{
    return property(lsm, "rocksdb.size-all-mem-tables") + rocksdb_cache_get_usage(lsm->cache) +
           property(lsm, "rocksdb.estimate-table-readers-mem");
}

/* ---- Writing ---- */

struct lsm_batch *tide__lsm_batch_new(void)
{
    return (struct lsm_batch *)rocksdb_writebatch_create();
}

void tide__lsm_batch_free(struct lsm_batch *batch)
{
    rocksdb_writebatch_destroy((rocksdb_writebatch_t *)batch);
}

void tide__lsm_put(struct lsm_batch *batch, struct tide_slice key, struct tide_slice value)
{
    rocksdb_writebatch_put((rocksdb_writebatch_t *)batch, BYTES(key), BYTES(value));
}

void tide__lsm_delete(struct lsm_batch *batch, struct tide_slice key)
{
    rocksdb_writebatch_delete((rocksdb_writebatch_t *)batch, BYTES(key));
}

enum tide_err tide__lsm_write(struct lsm *lsm, struct lsm_batch *batch, struct tide_diag *diag)
{
    char *message = NULL;

    rocksdb_write(lsm->db, lsm->write, (rocksdb_writebatch_t *)batch, &message);
    rocksdb_writebatch_clear((rocksdb_writebatch_t *)batch);
    return check(message, diag);
}

enum tide_err tide__lsm_flush(struct lsm *lsm, struct tide_diag *diag)
{
    rocksdb_flushoptions_t *options = rocksdb_flushoptions_create();
    char *message = NULL;

    rocksdb_flushoptions_set_wait(options, 1);
    rocksdb_flush(lsm->db, options, &message);
    rocksdb_flushoptions_destroy(options);
    return check(message, diag);
}

void tide__lsm_compact(struct lsm *lsm, struct tide_slice first, struct tide_slice last)
{
    rocksdb_compact_range(lsm->db, BYTES(first), BYTES(last));
}
