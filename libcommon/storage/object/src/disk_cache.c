/* Each page is a file, which is named after a hash of its object and position. A reader trusts only
 * the checksum, which covers that hash, too. So files are neither synced nor renamed, and the map
 * in memory serves only to bound their size. */
#include "tide/object/disk_cache.h"

#include "tide/base/binary.h"
#include "tide/base/clock.h"
#include "tide/base/clock_offset.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PAGE_BYTES TIDE_DISK_CACHE_PAGE_BYTES
#define CHECKSUM_BYTES 8u
/* A blob that is kept is read so many pages at a time. */
#define KEEP_PAGES 64u
#define KEY_DIGITS 32u
/* The keys of one object begin with the same digits. */
#define OBJECT_DIGITS 16u
#define DIR_BYTES 4200u
#define PATH_BYTES (DIR_BYTES + 64u)
/* Files take a multiple of this on the disk. */
#define FILE_UNIT_BYTES 4096u
/* If the store cannot be listed, deleted data leaves the cache by age. */
#define AGE_MS_MAX (INT64_C(7) * 24 * 3600 * 1000)
/* A part of the three hours in docs/reference/deletion.md. */
#define SCAN_MS 1200000
/* The first scan only counts the pages of an earlier process. The next one follows soon, so that
 * frequent restarts do not keep deleted data. */
#define AFTER_START_MS 60000
/* How often the free space is checked while the cache has pages. */
#define TRIM_MS 5000

#define READS_HELP "Pages of objects that were looked up in the disk cache."
TIDE_COUNTER(hits, "tide_object_cache_reads_total", "result=\"hit\"", READS_HELP);
TIDE_COUNTER(misses, "tide_object_cache_reads_total", "result=\"miss\"", READS_HELP);
TIDE_COUNTER(failures, "tide_object_cache_failures_total", "",
             "Pages of the disk cache that were damaged or could not be written.");
TIDE_GAUGE(cached_bytes, "tide_object_cache_bytes", "", "Size of the pages in the disk cache.");

struct key {
    char text[KEY_DIGITS + 1];
};

struct page {
    struct tide_map_node node;
    uint64_t bytes;
};

struct tide_disk_cache {
    char dir[DIR_BYTES];
    uint64_t bytes_max, disk_free_bytes_min;
    struct tide_worker *worker;
    int64_t scan_ms;        /* For the worker: the next scan, by tide_clock_mono_ms(). */
    atomic_bool is_counted; /* The map has the pages of earlier processes. */

    pthread_mutex_t lock;  /* A leaf, not held during I/O. Guards the rest. */
    struct tide_map pages; /* By key, least recently used first. */
    uint64_t bytes;
    tide_disk_cache_lister list;
    void *list_context;
};

struct cached_blob {
    struct tide_disk_cache *cache;
    struct tide_blob remote;
    atomic_bool is_suspect; /* A reader has rejected its bytes, so all pages are fetched again. */
};

/* ---- The bound ---- */

static void path_of(const struct tide_disk_cache *cache, struct tide_slice key,
                    char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s/%.32s", cache->dir, (const char *)key.ptr);
}

static void remove_file(const struct tide_disk_cache *cache, struct tide_slice key)
{
    char path[PATH_BYTES];

    path_of(cache, key, path);
    (void)unlink(path);
}

/* Sets the size of a page's file, or forgets the page if that is 0. Returns whether it is counted.
 */
static bool account(struct tide_disk_cache *cache, struct tide_slice key, uint64_t file_bytes)
{
    struct page *page;

    pthread_mutex_lock(&cache->lock);
    page = tide_map_get(&cache->pages, key);
    if (page == NULL)
        page = tide_map_add(&cache->pages, key, sizeof(*page));
    if (page != NULL) {
        cache->bytes -= page->bytes;
        page->bytes = (file_bytes + FILE_UNIT_BYTES - 1) / FILE_UNIT_BYTES * FILE_UNIT_BYTES;
        cache->bytes += page->bytes;
    }
    if (page != NULL && file_bytes == 0) {
        tide_map_remove(&cache->pages, &page->node);
        tide_mem_free(page);
        page = NULL;
    }
    pthread_mutex_unlock(&cache->lock);
    return page != NULL;
}

static void touch(struct tide_disk_cache *cache, struct tide_slice key)
{
    struct page *page;

    pthread_mutex_lock(&cache->lock);
    page = tide_map_get(&cache->pages, key);
    if (page != NULL)
        tide_map_touch(&cache->pages, &page->node);
    pthread_mutex_unlock(&cache->lock);
}

/* Evicts pages until both limits hold. Returns whether any are left. */
static bool trim(struct tide_disk_cache *cache)
{
    uint64_t free_bytes;

    if (tide_file_free_bytes(cache->dir, &free_bytes, NULL) != TIDE_OK)
        free_bytes = cache->disk_free_bytes_min;
    while (true) {
        struct page *page;
        bool evicts;

        pthread_mutex_lock(&cache->lock);
        page = tide_map_first(&cache->pages);
        evicts = page != NULL &&
                 (cache->bytes > cache->bytes_max || free_bytes < cache->disk_free_bytes_min);
        if (evicts) {
            tide_map_remove(&cache->pages, &page->node);
            cache->bytes -= page->bytes;
        }
        tide_metric_set(&cached_bytes, (int64_t)cache->bytes);
        pthread_mutex_unlock(&cache->lock);
        if (!evicts)
            return page != NULL;
        remove_file(cache, page->node.key);
        free_bytes += page->bytes;
        tide_mem_free(page);
    }
}

/* Returns what the keys of an object's pages begin with. It points into *out. */
static struct tide_slice object_key(const char *name, struct key *out)
{
    const char *slash = strrchr(name, '/');

    snprintf(out->text, sizeof(out->text), "%016" PRIx64,
             tide_hash64(tide_slice_str(slash != NULL ? slash + 1 : name), 0));
    return tide_slice_str(out->text);
}

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct tide_map *deleted = context;
    struct key key;
    struct tide_map_node *node = tide_map_get(deleted, object_key(name, &key));

    (void)size, (void)modified_ms;
    if (node != NULL)
        tide_map_remove(deleted, node);
    tide_mem_free(node);
    return tide_map_first(deleted) != NULL;
}

/* Gets the object_key() of the cached objects that the store no longer has. */
static void find_deleted(struct tide_disk_cache *cache, struct tide_map *deleted)
{
    tide_disk_cache_lister list;
    void *context;

    pthread_mutex_lock(&cache->lock);
    list = cache->list;
    context = cache->list_context;
    TIDE_MAP_EACH (struct page, page, &cache->pages) {
        const struct tide_slice key = {page->node.key.ptr, OBJECT_DIGITS};

        if (tide_map_get(deleted, key) == NULL &&
            tide_map_add(deleted, key, sizeof(struct tide_map_node)) == NULL)
            break; /* The next scan finds the others. */
    }
    pthread_mutex_unlock(&cache->lock);
    if (tide_map_first(deleted) != NULL &&
        (list == NULL || list(context, see_object, deleted) != TIDE_OK))
        tide_map_clear(deleted, tide_mem_free);
}

/* Counts the files, and deletes those that are too old or belong to a deleted object. */
static void scan(struct tide_disk_cache *cache, const struct tide_map *deleted)
{
    const int64_t oldest_ms = tide_clock_wall_ms() - AGE_MS_MAX;
    DIR *dir = opendir(cache->dir);
    const struct dirent *entry;

    if (dir == NULL)
        return;
    while (!tide_worker_stopping(cache->worker) && (entry = readdir(dir)) != NULL) {
        const struct tide_slice key = tide_slice_str(entry->d_name);
        struct stat status;
        bool stays;

        if (key.len != KEY_DIGITS || strspn(entry->d_name, "0123456789abcdef") != KEY_DIGITS ||
            fstatat(dirfd(dir), entry->d_name, &status, 0) != 0)
            continue;
        stays = tide_clock_wall_ms_of(status.st_mtim) >= oldest_ms &&
                tide_map_get(deleted, (struct tide_slice){key.ptr, OBJECT_DIGITS}) == NULL;
        if (!account(cache, key, stays ? (uint64_t)status.st_size : 0))
            remove_file(cache, key);
    }
    closedir(dir);
}

static int64_t turn(void *context)
{
    struct tide_disk_cache *cache = context;

    if (tide_clock_mono_ms() >= cache->scan_ms) {
        struct tide_map deleted = {0};

        cache->scan_ms =
            tide_clock_mono_ms() + (atomic_load(&cache->is_counted) ? SCAN_MS : AFTER_START_MS);
        find_deleted(cache, &deleted);
        scan(cache, &deleted);
        tide_map_clear(&deleted, tide_mem_free);
        atomic_store(&cache->is_counted, true);
    }
    return trim(cache) ? TRIM_MS : TIDE_WORKER_IDLE;
}

/* ---- Pages ---- */

/* Returns the key of the page that begins at this offset. It points into *out. */
static struct tide_slice key_of(const struct cached_blob *blob, uint64_t offset, struct key *out)
{
    const uint64_t position[2] = {blob->remote.size, offset};
    const uint64_t hash =
        tide_hash64(tide_slice_str(blob->remote.name), tide_hash64(TIDE_MAP_KEY(position), 0));

    (void)object_key(blob->remote.name, out);
    snprintf(out->text + OBJECT_DIGITS, sizeof(out->text) - OBJECT_DIGITS, "%016" PRIx64, hash);
    return tide_slice_str(out->text);
}

static uint64_t checksum_of(struct tide_slice key, struct tide_slice content)
{
    return tide_hash64(content, tide_hash64(key, 0));
}

static uint64_t page_start(uint64_t offset)
{
    return offset - offset % PAGE_BYTES;
}

static size_t page_bytes(const struct cached_blob *blob, uint64_t offset)
{
    return blob->remote.size - offset < PAGE_BYTES ? (size_t)(blob->remote.size - offset)
                                                   : PAGE_BYTES;
}

/* Appends a page, and returns true, if the cache has it intact. */
static bool page_load(const struct cached_blob *blob, uint64_t offset, struct tide_buf *out)
{
    const size_t len = page_bytes(blob, offset);
    uint8_t *room = tide_buf_reserve(out, len + CHECKSUM_BYTES);
    struct key text;
    const struct tide_slice key = key_of(blob, offset, &text);
    char path[PATH_BYTES];
    bool is_intact;
    int fd;

    path_of(blob->cache, key, path);
    fd = room == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    is_intact = read(fd, room, len + CHECKSUM_BYTES) == (ssize_t)(len + CHECKSUM_BYTES) &&
                tide_load_le64(room + len) == checksum_of(key, (struct tide_slice){room, len});
    close(fd);
    touch(blob->cache, key);
    tide_metric_add(is_intact ? &hits : &failures, 1);
    out->len += is_intact ? len : 0;
    return is_intact;
}

/* Returns whether the cache probably has a page, without reading it. */
static bool page_is_listed(const struct cached_blob *blob, uint64_t offset)
{
    struct key text;
    const struct tide_slice key = key_of(blob, offset, &text);
    bool is_listed;

    pthread_mutex_lock(&blob->cache->lock);
    is_listed = tide_map_get(&blob->cache->pages, key) != NULL;
    pthread_mutex_unlock(&blob->cache->lock);
    return is_listed;
}

static void page_store(const struct cached_blob *blob, uint64_t offset, struct tide_slice content)
{
    struct tide_disk_cache *cache = blob->cache;
    struct key text;
    const struct tide_slice key = key_of(blob, offset, &text);
    uint8_t checksum[CHECKSUM_BYTES];
    char path[PATH_BYTES];
    bool is_written;
    int fd;

    tide_store_le64(checksum, checksum_of(key, content));
    path_of(cache, key, path);
    /* Not truncated, because another thread may have stored the same bytes for a third to read. */
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    is_written = fd >= 0 && write(fd, content.ptr, content.len) == (ssize_t)content.len &&
                 write(fd, checksum, CHECKSUM_BYTES) == CHECKSUM_BYTES;
    if (fd >= 0)
        close(fd);
    if (!account(cache, key, is_written ? content.len + CHECKSUM_BYTES : 0)) {
        remove_file(cache, key);
        tide_metric_add(&failures, 1);
    }
}

/* ---- Blobs ---- */

/* Appends the pages between two offsets with one request, and stores them. */
static enum tide_err fetch(const struct cached_blob *blob, uint64_t begin, uint64_t end,
                           struct tide_buf *out, struct tide_diag *diag)
{
    const size_t first = out->len;
    const enum tide_err err =
        blob->remote.read(blob->remote.context, begin, (size_t)(end - begin), out, diag);

    if (err != TIDE_OK)
        return err;
    if (blob->remote.remote)
        tide_metric_add(&misses, (int64_t)((end - begin + PAGE_BYTES - 1) / PAGE_BYTES));
    if (atomic_load(&blob->cache->is_counted)) {
        (void)mkdir(blob->cache->dir, 0750);
        for (uint64_t at = begin; at < end; at += PAGE_BYTES)
            page_store(blob, at,
                       (struct tide_slice){out->ptr + first + (at - begin), page_bytes(blob, at)});
        (void)trim(blob->cache);
    }
    tide_worker_wake(blob->cache->worker); /* It is idle while the cache is empty. */
    return err;
}

/* Appends the pages between two offsets. Those from the first to the last one that the cache lacks
 * are fetched together, because a second request would take longer than the pages in between. */
static enum tide_err pages_read(const struct cached_blob *blob, uint64_t at, uint64_t end,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const bool is_suspect = atomic_load(&blob->is_suspect);

    while (at < end) {
        uint64_t until = end;
        enum tide_err err;

        if (!is_suspect && page_load(blob, at, out)) {
            at += PAGE_BYTES;
            continue;
        }
        /* If this page is listed although it is damaged, the others may be damaged too. */
        if (!is_suspect && !page_is_listed(blob, at))
            while (page_start(until - 1) > at && page_is_listed(blob, page_start(until - 1)))
                until = page_start(until - 1);
        err = fetch(blob, at, until, out, diag);
        if (err != TIDE_OK)
            return err;
        at = until;
    }
    return TIDE_OK;
}

static enum tide_err blob_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                               struct tide_diag *diag)
{
    const struct cached_blob *blob = context;
    const uint64_t size = blob->remote.size, begin = page_start(offset);
    const size_t first = out->len;
    uint64_t end;
    enum tide_err err;

    if (len == 0 || offset > size || len > size - offset)
        return blob->remote.read(blob->remote.context, offset, len, out, diag);
    end = page_start(offset + len - 1);
    end += page_bytes(blob, end);
    if (tide_buf_reserve(out, (size_t)(end - begin) + CHECKSUM_BYTES) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = pages_read(blob, begin, end, out, diag);
    if (err == TIDE_OK && offset > begin)
        memmove(out->ptr + first, out->ptr + first + (offset - begin), len);
    out->len = first + (err == TIDE_OK ? len : 0);
    return err;
}

/* The object may have been corrupt when it was cached, and have been repaired since. */
static bool blob_try_remote(void *context, uint64_t *size)
{
    struct cached_blob *blob = context;

    *size = blob->remote.size;
    /* Another reader may have set it after this one had read from the cache. */
    atomic_store(&blob->is_suspect, true);
    return true;
}

static void blob_close(void *context)
{
    struct cached_blob *blob = context;

    tide_blob_close(&blob->remote);
    tide_mem_free(blob);
}

void tide_disk_cache_wrap(struct tide_disk_cache *cache, struct tide_blob *blob)
{
    struct cached_blob *cached;

    if (cache == NULL || cache->bytes_max == 0 || !blob->remote || blob->name == NULL)
        return;
    cached = tide_mem_new(sizeof(*cached));
    if (cached == NULL)
        return;
    cached->cache = cache;
    cached->remote = *blob;
    *blob = (struct tide_blob){.context = cached,
                               .size = blob->size,
                               .read = blob_read,
                               .try_other_copy = blob_try_remote,
                               .close = blob_close,
                               .name = blob->name,
                               .remote = true,
                               .alignment = PAGE_BYTES};
}

uint64_t tide_disk_cache_bytes_max(const struct tide_disk_cache *cache)
{
    return cache == NULL ? 0 : cache->bytes_max;
}

enum tide_err tide_disk_cache_keep(struct tide_disk_cache *cache, const struct tide_blob *remote,
                                   const struct tide_blob *source)
{
    struct cached_blob blob = {.cache = cache, .remote = source != NULL ? *source : *remote};
    struct tide_buf bytes = {0};
    enum tide_err err = atomic_load(&cache->is_counted) ? TIDE_OK : TIDE_ERR_BUSY;

    blob.remote.name = remote->name;
    for (uint64_t at = 0; at < remote->size && err == TIDE_OK; at += PAGE_BYTES) {
        struct key text;

        tide_buf_reset(&bytes);
        if (source != NULL && !page_is_listed(&blob, at))
            err = fetch(&blob, at, tide_min_u64(at + KEEP_PAGES * PAGE_BYTES, remote->size), &bytes,
                        NULL);
        touch(cache, key_of(&blob, at, &text));
    }
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err read_nothing(void *, uint64_t, size_t, struct tide_buf *, struct tide_diag *)
{
    return TIDE_ERR_NOT_FOUND;
}

enum tide_err tide_disk_cache_read(struct tide_disk_cache *cache, const struct tide_blob *remote,
                                   uint64_t offset, size_t len, struct tide_buf *out)
{
    struct cached_blob blob = {
        .cache = cache,
        .remote = {.size = remote->size, .name = remote->name, .read = read_nothing}};

    return blob_read(&blob, offset, len, out, NULL);
}

/* ---- Opening and closing ---- */

enum tide_err tide_disk_cache_open(const struct tide_disk_cache_options *options,
                                   struct tide_disk_cache **out)
{
    struct tide_disk_cache *cache = tide_mem_new(sizeof(*cache));
    enum tide_err err;

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    snprintf(cache->dir, sizeof(cache->dir), "%s", options->dir);
    cache->bytes_max = options->bytes_max;
    cache->disk_free_bytes_min = options->disk_free_bytes_min;
    if (access(cache->dir, F_OK) != 0) {
        atomic_store(&cache->is_counted, true);
        cache->scan_ms = tide_clock_mono_ms() + SCAN_MS;
    }
    pthread_mutex_init(&cache->lock, NULL);
    tide_metrics_register("tide_object_cache_");
    err = tide_worker_new(turn, cache, 1, &cache->worker);
    if (err == TIDE_OK)
        *out = cache;
    else
        tide_disk_cache_close(cache);
    return err;
}

void tide_disk_cache_set_lister(struct tide_disk_cache *cache, tide_disk_cache_lister list,
                                void *context)
{
    pthread_mutex_lock(&cache->lock);
    cache->list = list;
    cache->list_context = context;
    pthread_mutex_unlock(&cache->lock);
}

void tide_disk_cache_close(struct tide_disk_cache *cache)
{
    if (cache == NULL)
        return;
    tide_worker_free(cache->worker);
    tide_map_clear(&cache->pages, tide_mem_free);
    pthread_mutex_destroy(&cache->lock);
    tide_mem_free(cache);
}
