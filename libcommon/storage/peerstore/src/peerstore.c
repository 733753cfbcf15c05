/* The blocks on the disk of this node. */
#include "peerstore_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* A put skips a node that has not accepted a piece for this long. */
#define PATIENCE_MS 10000
#define GRACE_MS 1000
/* A node that did not respond is tried after all others for this long. */
#define SUSPECT_MS 10000
#define READ_SUSPECT_MS 3000
#define READ_STALLED_MS 20000

enum tide_err tide_peerstore_new(const struct tide_peerstore_options *options,
                                 struct tide_peerstore **out, struct tide_diag *diag)
{
    const char *path = options->folder == NULL ? "" : options->folder;
    const struct tide_objects_options folder = {.url = path, .skip_check = true};
    struct tide_peerstore *blocks = tide_mem_new(sizeof(*blocks) + strlen(path) + 1);
    enum tide_err err = TIDE_OK;

    if (blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&blocks->suspect_lock, NULL);
    pthread_mutex_init(&blocks->reads_lock, NULL);
    if (options->folder != NULL)
        err = tide_objects_open(&folder, &blocks->folder, diag);
    if (err != TIDE_OK) {
        tide_peerstore_free(blocks);
        return err;
    }
    memcpy(blocks->path, path, strlen(path) + 1);
    tide_metrics_register("tide_peerstore_");
    blocks->store.kind = &tide__peerstore_kind;
    blocks->view = options->view;
    blocks->bucket = options->bucket;
    blocks->disk_free_bytes_min = options->disk_free_bytes_min;
    blocks->stall_ms = PATIENCE_MS;
    blocks->grace_ms = GRACE_MS;
    *out = blocks;
    return TIDE_OK;
}

void tide_peerstore_free(struct tide_peerstore *blocks)
{
    if (blocks == NULL)
        return;
    tide__peerstore_service_free(blocks->service);
    tide_objects_close(blocks->folder);
    pthread_mutex_destroy(&blocks->reads_lock);
    pthread_mutex_destroy(&blocks->suspect_lock);
    tide_mem_free(blocks);
}

void tide_peerstore_suspect_handler_set(struct tide_peerstore *blocks,
                                        void (*suspect)(void *context, const char *name),
                                        void *context)
{
    pthread_mutex_lock(&blocks->suspect_lock);
    blocks->suspect = suspect;
    blocks->suspect_context = context;
    pthread_mutex_unlock(&blocks->suspect_lock);
}

void tide__peerstore_report_suspect(struct tide_peerstore *blocks, const char *name)
{
    pthread_mutex_lock(&blocks->suspect_lock);
    if (blocks->suspect != NULL)
        blocks->suspect(blocks->suspect_context, name);
    pthread_mutex_unlock(&blocks->suspect_lock);
}

struct tide_objects *tide_peerstore_objects(struct tide_peerstore *blocks)
{
    return &blocks->store;
}

struct tide_objects *tide_peerstore_local(struct tide_peerstore *blocks)
{
    return blocks->folder;
}

void tide_peerstore_node_set(struct tide_peerstore *blocks, uint32_t node)
{
    atomic_store(&blocks->node, node);
}

void tide__peerstore_record_result(struct tide_peerstore *blocks, uint32_t node, enum tide_err err)
{
    const bool silent = err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT;

    atomic_store_explicit(&blocks->suspect_ms[node % TIDE__PEERSTORE_NODE_SLOTS],
                          silent ? tide_clock_mono_ms() + SUSPECT_MS : 0, memory_order_relaxed);
}

bool tide__peerstore_is_unreachable(struct tide_peerstore *blocks, uint32_t node)
{
    return atomic_load_explicit(&blocks->suspect_ms[node % TIDE__PEERSTORE_NODE_SLOTS],
                                memory_order_relaxed) > tide_clock_mono_ms();
}

enum tide_err tide__peerstore_read_own(struct tide_peerstore *blocks, const struct tide_blob *file,
                                       uint64_t offset, size_t len, struct tide_buf *out,
                                       struct tide_diag *diag)
{
    struct tide__own_read reading = {.start_ms = tide_clock_mono_ms()};
    enum tide_err err;

    pthread_mutex_lock(&blocks->reads_lock);
    tide_list_push_back(&blocks->reads, &reading.node);
    pthread_mutex_unlock(&blocks->reads_lock);
    err = file->read(file->context, offset, len, out, diag);
    pthread_mutex_lock(&blocks->reads_lock);
    blocks->read_end_ms = tide_clock_mono_ms();
    tide_list_remove(&blocks->reads, &reading.node);
    pthread_mutex_unlock(&blocks->reads_lock);
    return err;
}

enum tide_peerstore_reads tide_peerstore_reads(struct tide_peerstore *blocks)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const struct tide__own_read *oldest;
    int64_t age_ms, silent_ms;

    pthread_mutex_lock(&blocks->reads_lock);
    oldest = TIDE_CONTAINER_OF(blocks->reads.first, struct tide__own_read, node);
    age_ms = oldest == NULL ? 0 : now_ms - oldest->start_ms;
    silent_ms = now_ms - blocks->read_end_ms;
    pthread_mutex_unlock(&blocks->reads_lock);
    if (age_ms >= READ_STALLED_MS)
        return TIDE_PEERSTORE_READS_STALLED;
    return age_ms >= READ_SUSPECT_MS && silent_ms >= READ_SUSPECT_MS ? TIDE_PEERSTORE_READS_SUSPECT
                                                                     : TIDE_PEERSTORE_READS_OK;
}

enum tide_err tide_peerstore_open(struct tide_peerstore *blocks, const char *name, int *fd,
                                  uint64_t *size)
{
    char path[4096];
    struct stat info;
    int file;

    if (!tide_object_name_ok(name) ||
        snprintf(path, sizeof(path), "%s/%s", blocks->path, name) >= (int)sizeof(path))
        return TIDE_ERR_INVALID;
    file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return tide_file_failure(NULL, "open", path, errno);
    if (fstat(file, &info) != 0 || !S_ISREG(info.st_mode)) {
        close(file);
        return TIDE_ERR_NOT_FOUND;
    }
    *fd = file;
    *size = (uint64_t)info.st_size;
    return TIDE_OK;
}
