/* Replaces the part of RocksDB's C interface that the index of trace ids uses, because RocksDB has
 * threads and files of its own. A database is a sorted list in the heap of its process. A flush
 * writes all of it to one file on the simulated disk, so it meets the faults of that disk, and a
 * crash loses the writes since then, as it does in RocksDB without a write-ahead log. */
#include "disk_private.h"

#include "tide/base/hash.h"

#include <fcntl.h>
#include <limits.h>
#include <rocksdb/c.h>
#include <sys/stat.h>
#include <unistd.h>

/* These are the replacements in path.c and file.c. */
typeof(open) __wrap_open;
typeof(mkdir) __wrap_mkdir;
typeof(rename) __wrap_rename;
typeof(unlink) __wrap_unlink;
typeof(read) __wrap_read;
typeof(write) __wrap_write;
typeof(fsync) __wrap_fsync;

typedef unsigned char filter_function(void *context, int level, const char *key, size_t key_len,
                                      const char *value, size_t value_len, char **new_value,
                                      size_t *new_value_len, unsigned char *is_changed);

struct pair {
    struct tide_list_node node;
    struct tide_slice key, value; /* They follow the struct. */
    bool is_deletion;             /* Only in a batch. */
};

struct rocksdb_compactionfilter_t {
    filter_function *is_obsolete;
    void *context;
};

struct rocksdb_options_t {
    const rocksdb_compactionfilter_t *filter;
};

struct rocksdb_readoptions_t {
    struct tide_slice upper_bound; /* Borrowed. */
};

struct rocksdb_writebatch_t {
    struct tide_list pairs;
};

struct rocksdb_t {
    struct tide_list pairs; /* By their keys. */
    const rocksdb_compactionfilter_t *filter;
    bool is_flushing;
    uint64_t file_bytes;
    char dir[PATH_MAX / 2];
};

/* It has copies, because RocksDB's iterators see a snapshot. */
struct rocksdb_iterator_t {
    struct tide_list pairs;
};

/* ---- Lists of pairs ---- */

static struct tide_slice slice_of(const char *bytes, size_t len)
{
    return (struct tide_slice){(const uint8_t *)bytes, len};
}

static struct pair *pair_new(struct tide_slice key, struct tide_slice value)
{
    struct pair *pair = sim_calloc(1, sizeof(*pair) + key.len + value.len);
    uint8_t *bytes = (uint8_t *)(pair + 1);

    tide_copy(bytes, key.ptr, key.len);
    tide_copy(bytes + key.len, value.ptr, value.len);
    pair->key = (struct tide_slice){bytes, key.len};
    pair->value = (struct tide_slice){bytes + key.len, value.len};
    return pair;
}

static void pair_remove(struct tide_list *pairs, struct pair *pair)
{
    tide_list_remove(pairs, &pair->node);
    sim_free(pair);
}

static void pairs_clear(struct tide_list *pairs)
{
    EACH (pair, pair, *pairs)
        pair_remove(pairs, pair);
}

/* Returns the first pair whose key is not below this one, or NULL. */
static struct pair *pairs_seek(const struct tide_list *pairs, struct tide_slice key)
{
    EACH (pair, pair, *pairs)
        if (tide_slice_cmp(pair->key, key) >= 0)
            return pair;
    return NULL;
}

static struct pair *pairs_find(const struct tide_list *pairs, struct tide_slice key)
{
    struct pair *pair = pairs_seek(pairs, key);

    return pair != NULL && tide_slice_eq(pair->key, key) ? pair : NULL;
}

/* ---- The file has the keys and values, and then their hash ---- */

struct path {
    char text[PATH_MAX];
};

static struct path path_in(const char *dir, const char *name)
{
    struct path path;

    snprintf(path.text, sizeof(path.text), "%s/%s", dir, name);
    return path;
}

/* The program tells the kinds of errors apart by their texts. */
static void set_error(char **error, const char *text)
{
    *error = memcpy(sim_malloc(strlen(text) + 1), text, strlen(text) + 1);
}

/* Returns false if the content is damaged. */
static bool parse(rocksdb_t *db, struct tide_slice content)
{
    struct tide_reader file = tide_reader(content);
    const struct tide_slice body = tide_get_bytes(&file);
    struct tide_reader pairs = tide_reader(body);

    if (tide_get_u64(&file) != tide_hash64(body, 0) || tide_get_end(&file) != TIDE_OK)
        return false;
    while (pairs.rest.len > 0) {
        const struct tide_slice key = tide_get_bytes(&pairs);

        tide_list_push_back(&db->pairs, &pair_new(key, tide_get_bytes(&pairs))->node);
    }
    db->file_bytes = content.len;
    return true;
}

static void load(rocksdb_t *db, char **error)
{
    const int fd = __wrap_open(path_in(db->dir, "pairs").text, O_RDONLY);
    size_t len;
    char *content;

    if (fd < 0)
        return;
    len = os_descriptor(fd)->inode->data.len;
    content = sim_malloc(len);
    if (__wrap_read(fd, content, len) != (ssize_t)len)
        set_error(error, "IO error: the file cannot be read");
    else if (!parse(db, slice_of(content, len)))
        set_error(error, "Corruption: the file has a wrong checksum");
    sim_free(content);
    sim_close(fd);
}

static bool replace_file(const char *dir, struct tide_slice content)
{
    const struct path temporary = path_in(dir, "pairs.new");
    int fd = __wrap_open(temporary.text, O_WRONLY | O_CREAT | O_TRUNC);
    bool is_done;

    if (fd < 0)
        return false;
    is_done = __wrap_write(fd, content.ptr, content.len) >= 0 && __wrap_fsync(fd) == 0;
    sim_close(fd);
    if (!is_done || __wrap_rename(temporary.text, path_in(dir, "pairs").text) != 0)
        return false;
    fd = __wrap_open(dir, O_DIRECTORY);
    is_done = __wrap_fsync(fd) == 0;
    sim_close(fd);
    return is_done;
}

static bool flush(rocksdb_t *db)
{
    struct tide_buf body = {0}, content = {0};
    bool is_done;

    while (db->is_flushing)
        sim_sleep(SIM_MS);
    db->is_flushing = true;
    EACH (pair, pair, db->pairs) {
        tide_buf_bytes(&body, pair->key);
        tide_buf_bytes(&body, pair->value);
    }
    tide_buf_bytes(&content, tide_buf_view(&body));
    tide_buf_u64(&content, tide_hash64(tide_buf_view(&body), 0));
    is_done = replace_file(db->dir, tide_buf_view(&content));
    if (is_done)
        db->file_bytes = content.len;
    db->is_flushing = false;
    tide_buf_deinit(&content);
    tide_buf_deinit(&body);
    return is_done;
}

/* ---- Databases ---- */

static rocksdb_t *sim_rocksdb_open(const rocksdb_options_t *options, const char *dir, char **error)
{
    rocksdb_t *db = sim_calloc(1, sizeof(*db));

    db->filter = options->filter;
    snprintf(db->dir, sizeof(db->dir), "%s", dir);
    if (__wrap_mkdir(dir, S_IRWXU) != 0 && errno != EEXIST)
        set_error(error, "IO error: the directory cannot be created");
    else
        load(db, error);
    if (*error == NULL)
        return db;
    sim_free(db);
    return NULL;
}
REPLACE(rocksdb_open);

static void sim_rocksdb_close(rocksdb_t *db)
{
    flush(db); /* RocksDB does not report a failure here, either. */
    pairs_clear(&db->pairs);
    sim_free(db);
}
REPLACE(rocksdb_close);

static void sim_rocksdb_destroy_db(const rocksdb_options_t *options, const char *dir, char **error)
{
    (void)options;
    if (__wrap_unlink(path_in(dir, "pairs").text) != 0 && errno != ENOENT)
        set_error(error, "IO error: the file cannot be removed");
}
REPLACE(rocksdb_destroy_db);

static void sim_rocksdb_flush(rocksdb_t *db, const rocksdb_flushoptions_t *options, char **error)
{
    (void)options;
    if (!flush(db))
        set_error(error, "IO error: the file cannot be written");
}
REPLACE(rocksdb_flush);

static rocksdb_iterator_t *copy_pairs(const rocksdb_t *db, struct tide_slice upper_bound)
{
    rocksdb_iterator_t *iterator = sim_calloc(1, sizeof(*iterator));

    EACH (pair, pair, db->pairs)
        if (upper_bound.len == 0 || tide_slice_cmp(pair->key, upper_bound) < 0)
            tide_list_push_back(&iterator->pairs, &pair_new(pair->key, pair->value)->node);
    return iterator;
}

/* It compacts all keys, as RocksDB may. The filter takes a lock, so other threads write meanwhile.
 */
static void sim_rocksdb_compact_range(rocksdb_t *db, const char *first, size_t first_len,
                                      const char *last, size_t last_len)
{
    rocksdb_iterator_t *snapshot = copy_pairs(db, (struct tide_slice){0});

    (void)first;
    (void)first_len;
    (void)last;
    (void)last_len;
    EACH (pair, old, snapshot->pairs) {
        const bool is_obsolete = db->filter->is_obsolete(
            db->filter->context, 0, (const char *)old->key.ptr, old->key.len,
            (const char *)old->value.ptr, old->value.len, NULL, NULL, NULL);
        struct pair *current = is_obsolete ? pairs_find(&db->pairs, old->key) : NULL;

        if (current != NULL && tide_slice_eq(current->value, old->value))
            pair_remove(&db->pairs, current);
    }
    pairs_clear(&snapshot->pairs);
    sim_free(snapshot);
    flush(db);
}
REPLACE(rocksdb_compact_range);

static int sim_rocksdb_property_int(rocksdb_t *db, const char *name, uint64_t *out)
{
    *out = strcmp(name, "rocksdb.total-sst-files-size") == 0 ? db->file_bytes : 0;
    return 0;
}
REPLACE(rocksdb_property_int);

/* ---- Reading ---- */

static char *sim_rocksdb_get(rocksdb_t *db, const rocksdb_readoptions_t *options, const char *key,
                             size_t key_len, size_t *value_len, char **error)
{
    const struct pair *pair;

    (void)options;
    (void)error;
    os_preempt();
    pair = pairs_find(&db->pairs, slice_of(key, key_len));
    if (pair == NULL)
        return NULL;
    *value_len = pair->value.len;
    return memcpy(sim_malloc(pair->value.len), pair->value.ptr, pair->value.len);
}
REPLACE(rocksdb_get);

static rocksdb_iterator_t *sim_rocksdb_create_iterator(rocksdb_t *db,
                                                       const rocksdb_readoptions_t *options)
{
    return copy_pairs(db, options->upper_bound);
}
REPLACE(rocksdb_create_iterator);

static unsigned char sim_rocksdb_iter_valid(const rocksdb_iterator_t *iterator)
{
    return iterator->pairs.first != NULL;
}
REPLACE(rocksdb_iter_valid);

static struct pair *current_pair(const rocksdb_iterator_t *iterator)
{
    return (struct pair *)iterator->pairs.first;
}

static void sim_rocksdb_iter_next(rocksdb_iterator_t *iterator)
{
    pair_remove(&iterator->pairs, current_pair(iterator));
}
REPLACE(rocksdb_iter_next);

/* It only moves forward. */
static void sim_rocksdb_iter_seek(rocksdb_iterator_t *iterator, const char *key, size_t key_len)
{
    const struct pair *target = pairs_seek(&iterator->pairs, slice_of(key, key_len));

    while (current_pair(iterator) != target)
        sim_rocksdb_iter_next(iterator);
}
REPLACE(rocksdb_iter_seek);

static const char *sim_rocksdb_iter_key(const rocksdb_iterator_t *iterator, size_t *len)
{
    *len = current_pair(iterator)->key.len;
    return (const char *)current_pair(iterator)->key.ptr;
}
REPLACE(rocksdb_iter_key);

static const char *sim_rocksdb_iter_value(const rocksdb_iterator_t *iterator, size_t *len)
{
    *len = current_pair(iterator)->value.len;
    return (const char *)current_pair(iterator)->value.ptr;
}
REPLACE(rocksdb_iter_value);
REPLACE_WITH_NOOP(rocksdb_iter_get_error);

static void sim_rocksdb_iter_destroy(rocksdb_iterator_t *iterator)
{
    pairs_clear(&iterator->pairs);
    sim_free(iterator);
}
REPLACE(rocksdb_iter_destroy);

/* ---- Writing ---- */

static rocksdb_writebatch_t *sim_rocksdb_writebatch_create(void)
{
    return sim_calloc(1, sizeof(rocksdb_writebatch_t));
}
REPLACE(rocksdb_writebatch_create);

static void sim_rocksdb_writebatch_clear(rocksdb_writebatch_t *batch)
{
    pairs_clear(&batch->pairs);
}
REPLACE(rocksdb_writebatch_clear);

static void sim_rocksdb_writebatch_destroy(rocksdb_writebatch_t *batch)
{
    pairs_clear(&batch->pairs);
    sim_free(batch);
}
REPLACE(rocksdb_writebatch_destroy);

static void sim_rocksdb_writebatch_put(rocksdb_writebatch_t *batch, const char *key, size_t key_len,
                                       const char *value, size_t value_len)
{
    struct pair *pair = pair_new(slice_of(key, key_len), slice_of(value, value_len));

    tide_list_push_back(&batch->pairs, &pair->node);
}
REPLACE(rocksdb_writebatch_put);

static void sim_rocksdb_writebatch_delete(rocksdb_writebatch_t *batch, const char *key,
                                          size_t key_len)
{
    struct pair *pair = pair_new(slice_of(key, key_len), (struct tide_slice){0});

    pair->is_deletion = true;
    tide_list_push_back(&batch->pairs, &pair->node);
}
REPLACE(rocksdb_writebatch_delete);

static void sim_rocksdb_write(rocksdb_t *db, const rocksdb_writeoptions_t *options,
                              rocksdb_writebatch_t *batch, char **error)
{
    (void)options;
    (void)error;
    os_preempt();
    EACH (pair, change, batch->pairs) {
        struct pair *next = pairs_seek(&db->pairs, change->key);

        if (!change->is_deletion)
            tide_list_insert(&db->pairs, &pair_new(change->key, change->value)->node,
                             next == NULL ? NULL : &next->node);
        if (next != NULL && tide_slice_eq(next->key, change->key))
            pair_remove(&db->pairs, next);
    }
}
REPLACE(rocksdb_write);

/* ---- Options. Only the compaction filter and the bound of an iterator have an effect. ---- */

static rocksdb_options_t *sim_rocksdb_options_create(void)
{
    return sim_calloc(1, sizeof(rocksdb_options_t));
}
REPLACE(rocksdb_options_create);

static void sim_rocksdb_options_set_compaction_filter(rocksdb_options_t *options,
                                                      rocksdb_compactionfilter_t *filter)
{
    options->filter = filter;
}
REPLACE(rocksdb_options_set_compaction_filter);

static rocksdb_compactionfilter_t *sim_rocksdb_compactionfilter_create(void *context,
                                                                       void (*destroy)(void *),
                                                                       filter_function *is_obsolete,
                                                                       const char *(*name)(void *))
{
    rocksdb_compactionfilter_t *filter = sim_malloc(sizeof(*filter));

    (void)destroy;
    (void)name;
    *filter = (rocksdb_compactionfilter_t){is_obsolete, context};
    return filter;
}
REPLACE(rocksdb_compactionfilter_create);

static rocksdb_readoptions_t *sim_rocksdb_readoptions_create(void)
{
    return sim_calloc(1, sizeof(rocksdb_readoptions_t));
}
REPLACE(rocksdb_readoptions_create);

static void sim_rocksdb_readoptions_set_iterate_upper_bound(rocksdb_readoptions_t *options,
                                                            const char *key, size_t key_len)
{
    options->upper_bound = slice_of(key, key_len);
}
REPLACE(rocksdb_readoptions_set_iterate_upper_bound);

#define REPLACE_WITH_FREE(name)                                                                    \
    void __wrap_##name(void *memory);                                                              \
    void __wrap_##name(void *memory)                                                               \
    {                                                                                              \
        sim_free(memory);                                                                          \
    }                                                                                              \
    struct process /* Takes the semicolon. */

REPLACE_WITH_FREE(rocksdb_free);
REPLACE_WITH_FREE(rocksdb_options_destroy);
REPLACE_WITH_FREE(rocksdb_readoptions_destroy);
REPLACE_WITH_FREE(rocksdb_compactionfilter_destroy);

REPLACE_WITH_NOOP(tide__lsm_set_null_logger);
REPLACE_WITH_NOOP(rocksdb_block_based_options_create);
REPLACE_WITH_NOOP(rocksdb_block_based_options_destroy);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_block_cache);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_cache_index_and_filter_blocks);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_filter_policy);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_index_type);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_partition_filters);
REPLACE_WITH_NOOP(rocksdb_block_based_options_set_pin_top_level_index_and_filter);
REPLACE_WITH_NOOP(rocksdb_cache_create_lru);
REPLACE_WITH_NOOP(rocksdb_cache_destroy);
REPLACE_WITH_NOOP(rocksdb_cache_get_usage);
REPLACE_WITH_NOOP(rocksdb_filterpolicy_create_bloom_full);
REPLACE_WITH_NOOP(rocksdb_flushoptions_create);
REPLACE_WITH_NOOP(rocksdb_flushoptions_destroy);
REPLACE_WITH_NOOP(rocksdb_flushoptions_set_wait);
REPLACE_WITH_NOOP(rocksdb_options_set_block_based_table_factory);
REPLACE_WITH_NOOP(rocksdb_options_set_bottommost_compression);
REPLACE_WITH_NOOP(rocksdb_options_set_compression);
REPLACE_WITH_NOOP(rocksdb_options_set_create_if_missing);
REPLACE_WITH_NOOP(rocksdb_options_set_level_compaction_dynamic_level_bytes);
REPLACE_WITH_NOOP(rocksdb_options_set_manifest_preallocation_size);
REPLACE_WITH_NOOP(rocksdb_options_set_max_background_jobs);
REPLACE_WITH_NOOP(rocksdb_options_set_max_bytes_for_level_base);
REPLACE_WITH_NOOP(rocksdb_options_set_max_file_opening_threads);
REPLACE_WITH_NOOP(rocksdb_options_set_max_manifest_file_size);
REPLACE_WITH_NOOP(rocksdb_options_set_max_open_files);
REPLACE_WITH_NOOP(rocksdb_options_set_max_write_buffer_number);
REPLACE_WITH_NOOP(rocksdb_options_set_memtable_prefix_bloom_size_ratio);
REPLACE_WITH_NOOP(rocksdb_options_set_memtable_whole_key_filtering);
REPLACE_WITH_NOOP(rocksdb_options_set_stats_dump_period_sec);
REPLACE_WITH_NOOP(rocksdb_options_set_stats_persist_period_sec);
REPLACE_WITH_NOOP(rocksdb_options_set_table_cache_numshardbits);
REPLACE_WITH_NOOP(rocksdb_options_set_target_file_size_base);
REPLACE_WITH_NOOP(rocksdb_options_set_write_buffer_size);
REPLACE_WITH_NOOP(rocksdb_writeoptions_create);
REPLACE_WITH_NOOP(rocksdb_writeoptions_destroy);
REPLACE_WITH_NOOP(rocksdb_writeoptions_disable_WAL);
