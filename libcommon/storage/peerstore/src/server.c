/* Lets other processes use the blocks of this node. RPC pollers only queue the calls; threads carry
 * them out, because disks are slow. Writers have threads of their own, so that reads need not wait
 * for a sync. */
#include "peerstore_private.h"

#include "blocks.pb-c.h"

#include "tide/base/clock.h"
#include "tide/base/clock_offset.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/base/worker.h"
#include "tide/object/migration.h"
#include "tide/proto/proto.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define UPLOAD_PREFIX "upload-"
/* An upload without a new piece for this long was abandoned by its sender. */
#define ABANDONED_S 3600

enum { READERS, WRITERS, LANES };
static const uint32_t lane_threads[LANES] = {4, 4};

TIDE_COUNTER(read_bytes, "tide_peerstore_read_bytes_total", "",
             "Bytes of this node's blocks that other processes have read.");
TIDE_COUNTER(written_bytes, "tide_peerstore_written_bytes_total", "",
             "Bytes of blocks that other processes have sent to this node.");

struct method {
    const char *path;
    const ProtobufCMessageDescriptor *request;
    uint32_t in_flight_max;
    int lane;
    /* Appends the response to out. */
    enum tide_err (*carry_out)(struct tide_peerstore *blocks, const void *request,
                               struct tide_buf *out, struct tide_diag *diag);
};

struct job {
    struct job *next;
    const struct method *method;
    struct tide_rpc_call *call;
    struct tide_buf request;
};

struct lane {
    struct tide_peerstore *blocks;
    struct tide_worker *worker;
    pthread_mutex_t lock; /* Guards the jobs. */
    struct job *first, *last;
};

/* ---- Reading ---- */

static enum tide_err bad_name(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID, "invalid block name");
}

static void write_range(uint64_t size, struct tide_slice bytes, struct tide_buf *out)
{
    Blocks__Range range = BLOCKS__RANGE__INIT;

    range.size = size;
    range.bytes = tide_proto_bytes(bytes);
    range.crc = tide_crc32c(0, bytes);
    tide_proto_write(&range, out);
    tide_metric_add(&read_bytes, (int64_t)bytes.len);
}

static enum tide_err read_cached(struct tide_peerstore *blocks, const char *name,
                                 const Blocks__Read *read, struct tide_buf *out)
{
    struct tide_buf bytes = {0};
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    if (blocks->bucket != NULL && read->len <= TIDE__PEERSTORE_PIECE_BYTES)
        err = tide_objects_read_cached(blocks->bucket, name, read->cached_size, read->offset,
                                       (size_t)read->len, &bytes);
    if (err == TIDE_OK)
        write_range(read->cached_size, tide_buf_view(&bytes), out);
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err read_range(struct tide_peerstore *blocks, const void *request,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__Read *read = request;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    struct tide_buf bytes = {0};
    struct tide_blob blob;
    enum tide_err err;

    if (!tide_object_name_copy(tide_proto_slice(read->name), name))
        return bad_name(diag);
    if (read->cached_size > 0)
        return read_cached(blocks, name, read, out);
    err = tide_objects_get(blocks->folder, name, &blob, diag);
    if (err != TIDE_OK)
        return err;
    if (read->len > TIDE__PEERSTORE_PIECE_BYTES || read->offset > blob.size ||
        read->len > blob.size - read->offset)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s has %llu bytes, not %llu at %llu", name,
                            (unsigned long long)blob.size, (unsigned long long)read->len,
                            (unsigned long long)read->offset);
    if (err == TIDE_OK && read->len > 0)
        err =
            tide__peerstore_read_own(blocks, &blob, read->offset, (size_t)read->len, &bytes, diag);
    if (err == TIDE_OK)
        write_range(blob.size, tide_buf_view(&bytes), out);
    tide_buf_deinit(&bytes);
    tide_blob_close(&blob);
    return err;
}

static enum tide_err handle_suspect(struct tide_peerstore *blocks, const void *request,
                                    struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__Suspect *suspect = request;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];

    (void)out;
    if (!tide_object_name_copy(tide_proto_slice(suspect->name), name))
        return bad_name(diag);
    tide__peerstore_report_suspect(blocks, name);
    return TIDE_OK;
}

/* ---- Writing ---- */

/* Deletes uploads that were abandoned. Ignores errors, because such files only take space. */
static void remove_abandoned(const char *folder)
{
    DIR *dir = opendir(folder);
    const struct dirent *entry;
    struct stat info;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        if (strncmp(entry->d_name, UPLOAD_PREFIX, sizeof(UPLOAD_PREFIX) - 1) == 0 &&
            fstatat(dirfd(dir), entry->d_name, &info, 0) == 0 &&
            tide_clock_wall_ms_of(info.st_mtim) / 1000 < tide_clock_wall_ms() / 1000 - ABANDONED_S)
            unlinkat(dirfd(dir), entry->d_name, 0);
    }
    if (dir != NULL)
        closedir(dir);
}

/* Prepares the folder for a new upload. Returns TIDE_ERR_DISK_FULL if the block would use space
 * that is kept free. */
static enum tide_err upload_begin(const struct tide_peerstore *blocks, const char *folder,
                                  uint64_t size, struct tide_diag *diag)
{
    const uint64_t keep = blocks->disk_free_bytes_min;
    uint64_t free_bytes;
    enum tide_err err = tide_file_mkdirs(folder, diag);

    if (err != TIDE_OK)
        return err;
    remove_abandoned(folder);
    err = tide_file_free_bytes(folder, &free_bytes, diag);
    if (err != TIDE_OK || (free_bytes >= keep && free_bytes - keep >= size))
        return err;
    return tide_diag_err(
        diag, TIDE_ERR_DISK_FULL, "%llu bytes are free, a block of %llu would not leave %llu",
        (unsigned long long)free_bytes, (unsigned long long)size, (unsigned long long)keep);
}

static enum tide_err add_piece(const char *path, const Blocks__Write *write, struct tide_diag *diag)
{
    const int fd = open(path, O_WRONLY | O_CLOEXEC | (write->offset == 0 ? O_CREAT : 0), 0640);
    enum tide_err err = TIDE_OK;
    size_t done = 0;

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    while (err == TIDE_OK && done < write->piece.len) {
        const ssize_t n = pwrite(fd, write->piece.data + done, write->piece.len - done,
                                 (off_t)(write->offset + done));

        if (n >= 0)
            done += (size_t)n;
        else if (errno != EINTR)
            err = tide_file_failure(diag, "write", path, errno);
    }
    if (err == TIDE_OK)
        err = tide_file_write_back(fd, path, write->offset, write->piece.len, diag);
    if (close(fd) != 0 && err == TIDE_OK)
        err = tide_file_failure(diag, "close", path, errno);
    return err;
}

/* Returns TIDE_ERR_CORRUPT if the file is not what its sender has sent. */
static enum tide_err check_file(const char *path, const Blocks__Write *write,
                                struct tide_diag *diag)
{
    struct tide_buf piece = {0};
    struct tide_blob file;
    uint32_t crc = 0;
    enum tide_err err = tide_blob_open_file(path, &file, diag);

    if (err != TIDE_OK)
        return err;
    for (uint64_t at = 0; err == TIDE_OK && at < file.size; at += piece.len) {
        const uint64_t left = file.size - at;

        piece.len = 0;
        err = file.read(file.context, at,
                        left < TIDE__PEERSTORE_PIECE_BYTES ? (size_t)left
                                                           : TIDE__PEERSTORE_PIECE_BYTES,
                        &piece, diag);
        if (err == TIDE_OK)
            crc = tide_crc32c(crc, tide_buf_view(&piece));
    }
    if (err == TIDE_OK && (file.size != write->size || crc != write->crc))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the checksum or size is wrong", path);
    tide_buf_deinit(&piece);
    tide_blob_close(&file);
    return err;
}

/* Sets *has to whether there is a block with this name and size. Returns TIDE_ERR_INVALID if it has
 * another size: blocks never change. */
static enum tide_err has_block(struct tide_peerstore *blocks, const char *name, uint64_t size,
                               bool *has, struct tide_diag *diag)
{
    struct tide_blob blob;
    uint64_t found;

    *has = tide_objects_get(blocks->folder, name, &blob, NULL) == TIDE_OK;
    if (!*has)
        return TIDE_OK;
    found = blob.size;
    tide_blob_close(&blob);
    if (found == size)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s already exists with %llu bytes, not %llu",
                         name, (unsigned long long)found, (unsigned long long)size);
}

static enum tide_err check_piece(const Blocks__Write *write, struct tide_diag *diag)
{
    const struct tide_slice piece = tide_proto_slice(write->piece);

    if (piece.len > TIDE__PEERSTORE_PIECE_BYTES || write->size > INT64_MAX ||
        write->offset > write->size || piece.len > write->size - write->offset ||
        (piece.len == 0 && write->size > 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a piece is outside of its block");
    if (write->offset + piece.len < write->size && tide_crc32c(0, piece) != write->crc)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "checksum mismatch in a piece");
    return TIDE_OK;
}

static enum tide_err write_piece(struct tide_peerstore *blocks, const void *request,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__Write *write = request;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1], folder[4096], path[sizeof(folder) + 64];
    enum tide_err err = check_piece(write, diag);
    bool has;

    (void)out;
    if (err != TIDE_OK)
        return err;
    if (!tide_object_name_copy(tide_proto_slice(write->name), name))
        return bad_name(diag);
    err = has_block(blocks, name, write->size, &has, diag);
    if (err != TIDE_OK || has)
        return err; /* If it is complete, the sender did not get the response. */
    snprintf(folder, sizeof(folder), "%s/" TIDE_OBJECT_UNFINISHED, blocks->path);
    snprintf(path, sizeof(path), "%s/" UPLOAD_PREFIX "%016llx", folder,
             (unsigned long long)write->upload);
    if (write->offset == 0)
        err = upload_begin(blocks, folder, write->size, diag);
    if (err == TIDE_OK)
        err = add_piece(path, write, diag);
    if (err == TIDE_OK)
        tide_metric_add(&written_bytes, (int64_t)write->piece.len);
    if (err == TIDE_OK && write->offset + write->piece.len == write->size) {
        err = check_file(path, write, diag);
        if (err == TIDE_OK)
            err = tide_objects_put(blocks->folder, name, path, diag);
        unlink(path);
    }
    if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
        unlink(path);
    return err;
}

static enum tide_err copy_block(struct tide_peerstore *blocks, const void *request,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__Copy *copy = request;
    char from[TIDE_OBJECT_NAME_BYTES_MAX + 1], to[TIDE_OBJECT_NAME_BYTES_MAX + 1];

    (void)out;
    if (!tide_object_name_copy(tide_proto_slice(copy->from), from) ||
        !tide_object_name_copy(tide_proto_slice(copy->to), to))
        return bad_name(diag);
    return tide_objects_copy(blocks->folder, from, to, diag);
}

static enum tide_err remove_block(struct tide_peerstore *blocks, const void *request,
                                  struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__Remove *wanted = request;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];

    (void)out;
    if (!tide_object_name_copy(tide_proto_slice(wanted->name), name))
        return bad_name(diag);
    return tide_objects_remove(blocks->folder, name, diag);
}

/* ---- Listing ---- */

struct listed {
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    uint64_t size;
    int64_t modified_ms;
};

/* Collects the first names behind `after`. Others are dropped whenever the list is full. */
struct page {
    const char *after;
    struct listed *list; /* Has room for twice tide_knobs.peerstore_list_page_blocks. */
    size_t count;
    bool more;
};

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct listed *)a)->name, ((const struct listed *)b)->name);
}

static void page_cut(struct page *page)
{
    tide_sort(page->list, page->count, sizeof(*page->list), by_name);
    if (page->count > tide_knobs.peerstore_list_page_blocks) {
        page->count = tide_knobs.peerstore_list_page_blocks;
        page->more = true;
    }
}

static bool page_add(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct page *page = context;
    struct listed *block;

    if (strcmp(name, page->after) <= 0)
        return true;
    if (page->count == 2 * tide_knobs.peerstore_list_page_blocks)
        page_cut(page);
    block = &page->list[page->count++];
    memcpy(block->name, name, strlen(name) + 1);
    block->size = size;
    block->modified_ms = modified_ms;
    return true;
}

static enum tide_err page_write(const struct page *page, struct tide_buf *out)
{
    Blocks__Names names = BLOCKS__NAMES__INIT;
    Blocks__Block *blocks = tide_mem_array(page->count + 1, sizeof(*blocks));
    Blocks__Block **list = tide_mem_array(page->count + 1, sizeof(void *));

    for (size_t i = 0; blocks != NULL && list != NULL && i < page->count; i++) {
        blocks__block__init(&blocks[i]);
        blocks[i].name = tide_proto_bytes(tide_slice_str(page->list[i].name));
        blocks[i].size = page->list[i].size;
        blocks[i].modified_ms = page->list[i].modified_ms;
        list[i] = &blocks[i];
    }
    if (blocks != NULL && list != NULL) {
        names.blocks = list;
        names.n_blocks = page->count;
        names.more = page->more;
        tide_proto_write(&names, out);
    } else {
        out->failed = true;
    }
    tide_mem_free(list);
    tide_mem_free(blocks);
    return tide_buf_ok(out);
}

static enum tide_err list_blocks(struct tide_peerstore *blocks, const void *request,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    const Blocks__List *wanted = request;
    char prefix[TIDE_OBJECT_NAME_BYTES_MAX + 1], after[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    struct page page = {.after = after};
    enum tide_err err;

    if (!tide_object_prefix_copy(tide_proto_slice(wanted->prefix), prefix) ||
        !tide_object_prefix_copy(tide_proto_slice(wanted->after), after))
        return bad_name(diag);
    page.list = tide_mem_array(2 * tide_knobs.peerstore_list_page_blocks, sizeof(*page.list));
    if (page.list == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_objects_list(blocks->folder, prefix, page_add, &page, diag);
    page_cut(&page);
    if (err == TIDE_OK)
        err = page_write(&page, out);
    tide_mem_free(page.list);
    return err;
}

/* ---- Calls ---- */

static const struct method methods[] = {
    /* Each process that reads may have TIDE_THREAD_IO_MAX calls under way. */
    {TIDE__PEERSTORE_READ, &blocks__read__descriptor, 4 * TIDE_THREAD_IO_MAX, READERS, read_range},
    {TIDE__PEERSTORE_SUSPECT, &blocks__suspect__descriptor, 64, READERS, handle_suspect},
    {TIDE__PEERSTORE_LIST, &blocks__list__descriptor, 64, READERS, list_blocks},
    {TIDE__PEERSTORE_WRITE, &blocks__write__descriptor, 32, WRITERS, write_piece},
    {TIDE__PEERSTORE_COPY, &blocks__copy__descriptor, 64, WRITERS, copy_block},
    {TIDE__PEERSTORE_REMOVE, &blocks__remove__descriptor, 64, WRITERS, remove_block},
};
#define METHOD_COUNT (sizeof(methods) / sizeof(methods[0]))

struct tide__peerstore_service {
    struct lane lanes[LANES];
    struct entry {
        struct tide__peerstore_service *service;
        const struct method *method;
    } entries[METHOD_COUNT];
};

static void job_end(struct tide_peerstore *blocks, struct job *job)
{
    struct tide_arena *arena = NULL;
    struct tide_buf response = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_ERR_TIMEOUT;
    const void *request = NULL;

    if (tide_rpc_call_left_ms(job->call) > 0)
        request =
            tide_proto_read_new(job->method->request, tide_buf_view(&job->request), &arena, &err);
    if (request != NULL)
        err = job->method->carry_out(blocks, request, &response, &diag);
    if (err == TIDE_OK)
        err = tide_buf_ok(&response);
    tide_rpc_reply(job->call, err, diag.text, &response);
    tide_buf_deinit(&response);
    tide_arena_free(arena);
    tide_buf_deinit(&job->request);
    tide_mem_free(job);
}

static int64_t lane_turn(void *context)
{
    struct lane *lane = context;
    struct job *job;

    pthread_mutex_lock(&lane->lock);
    job = lane->first;
    if (job != NULL)
        lane->first = job->next;
    pthread_mutex_unlock(&lane->lock);
    if (job == NULL)
        return TIDE_WORKER_IDLE;
    job_end(lane->blocks, job);
    return 0;
}

static void handle(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    const struct entry *entry = context;
    struct lane *lane = &entry->service->lanes[entry->method->lane];
    struct job *job = tide_mem_new(sizeof(*job));

    if (job == NULL) {
        tide_rpc_reply(call, TIDE_ERR_NO_MEMORY, NULL, NULL);
        return;
    }
    *job = (struct job){.method = entry->method, .call = call, .request = *request};
    *request = (struct tide_buf){0};
    pthread_mutex_lock(&lane->lock);
    if (lane->first == NULL)
        lane->first = job;
    else
        lane->last->next = job;
    lane->last = job;
    pthread_mutex_unlock(&lane->lock);
    tide_worker_wake(lane->worker);
}

enum tide_err tide_peerstore_serve(struct tide_peerstore *blocks, struct tide_rpc_server *server)
{
    struct tide__peerstore_service *service = tide_mem_new(sizeof(*service));
    enum tide_err err = TIDE_OK;

    if (service == NULL)
        return TIDE_ERR_NO_MEMORY;
    blocks->service = service;
    for (int i = 0; i < LANES; i++) {
        service->lanes[i].blocks = blocks;
        pthread_mutex_init(&service->lanes[i].lock, NULL);
    }
    for (int i = 0; i < LANES && err == TIDE_OK; i++)
        err = tide_worker_new(lane_turn, &service->lanes[i], lane_threads[i],
                              &service->lanes[i].worker);
    for (size_t i = 0; i < METHOD_COUNT && err == TIDE_OK; i++) {
        const struct tide_rpc_unary unary = {.method = methods[i].path,
                                             .handle = handle,
                                             .context = &service->entries[i],
                                             .in_flight_max = methods[i].in_flight_max};

        service->entries[i] = (struct entry){service, &methods[i]};
        err = tide_rpc_server_unary(server, &unary);
    }
    return err;
}

void tide__peerstore_service_free(struct tide__peerstore_service *service)
{
    if (service == NULL)
        return;
    for (int i = 0; i < LANES; i++) {
        tide_worker_free(service->lanes[i].worker);
        pthread_mutex_destroy(&service->lanes[i].lock);
    }
    tide_mem_free(service);
}
