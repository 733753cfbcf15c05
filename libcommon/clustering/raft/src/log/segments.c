/* A batch is written with one call and synced before the next one begins. So after a crash, at most
 * the newest batch is incomplete. If a damaged place has a later batch behind it, that batch was
 * acknowledged, and the log is corrupt. */
#define _GNU_SOURCE /* fallocate() */

#include "segments_private.h"

#include "record_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_spill.h"
#include "tide/base/text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

/* The beginning of a file: the magic number and the version, the sequence number of the first
 * batch, and a checksum. */
#define MAGIC_BYTES 8
#define BEGIN_BYTES 20
/* The head of a batch. */
#define HEAD_BYTES 20
#define SEQ_AT 4
/* More batches than this are not in one file. */
#define SEQ_AHEAD_MAX ((uint64_t)1 << 20)
#define PATH_BYTES 4096

static const uint8_t magic[MAGIC_BYTES] = {'T', 'M', 'L', 'O', 'G', 0, 0, TIDE__FORMAT_VERSION};

static void path_of(const char *dir, uint32_t number, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%010u.log", dir, (unsigned)number);
}

int tide__segment_open(const char *dir, uint32_t number)
{
    char path[PATH_BYTES];

    path_of(dir, number, path);
    return open(path, O_RDONLY | O_CLOEXEC);
}

static void begin_put(struct tide_buf *out, uint64_t seq)
{
    tide_buf_add(out, magic, MAGIC_BYTES);
    tide_buf_u64(out, seq);
    tide_buf_u32(out, tide_crc32c(0, tide_buf_view(out)));
}

/* ---- Opening ---- */

static enum tide_err corrupt(struct tide_diag *diag, const char *path, size_t at)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "raft log: %s is damaged at byte %zu", path, at);
}

static enum tide_err lost(const struct tide__segments *segments, uint32_t number,
                          struct tide_diag *diag)
{
    char path[PATH_BYTES];

    path_of(segments->dir, number, path);
    return tide_diag_err(
        diag, TIDE_ERR_CORRUPT,
        "raft log: %s is missing or empty, and it had acknowledged writes: put it back, "
        "or restore a backup into an empty directory",
        path);
}

/* Finds the segments in the folder. */
static enum tide_err find_segments(struct tide__segments *segments, struct tide_diag *diag)
{
    DIR *dir = opendir(segments->dir);
    uint32_t least = UINT32_MAX, most = 0, count = 0;
    const struct dirent *entry;

    if (dir == NULL)
        return tide_file_failure(diag, "open directory", segments->dir, errno);
    while ((entry = readdir(dir)) != NULL) { /* NOLINT(concurrency-mt-unsafe): dir is our own. */
        char name[16];
        const uint32_t number = (uint32_t)strtoul(entry->d_name, NULL, 10);

        (void)snprintf(name, sizeof(name), "%010u.log", (unsigned)number);
        if (number == 0 || strcmp(name, entry->d_name) != 0)
            continue;
        least = number < least ? number : least;
        most = number > most ? number : most;
        count++;
    }
    (void)closedir(dir);
    segments->first = count == 0 ? 1 : least;
    if (count > 0 && most - least + 1 != count)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "raft log: files are missing between %s/%010u"
                             ".log and %010u.log",
                             segments->dir, (unsigned)least, (unsigned)most);
    if (segments->segment_list.last > 0 && least > segments->segment_list.first)
        return lost(segments, segments->segment_list.first, diag);
    if (most < segments->segment_list.last)
        return lost(segments, segments->segment_list.last, diag);
    segments->list = tide_mem_array((size_t)count + 1, sizeof(*segments->list));
    if (segments->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    segments->count = count;
    segments->capacity = (size_t)count + 1;
    return TIDE_OK;
}

/* Reads the batch that begins at this place. Returns false if its records are not complete and
 * intact there, or if it has another sequence number. */
static bool batch_at(struct tide_slice file, size_t at, uint64_t seq, struct tide__batch_view *out)
{
    struct tide_reader reader = tide_reader((struct tide_slice){file.ptr + at, file.len - at});
    const uint32_t crc = tide_get_u32(&reader);
    struct tide_slice checked = reader.rest;
    const bool same = tide_get_u64(&reader) == seq;
    const uint32_t records = tide_get_u32(&reader), values = tide_get_u32(&reader);

    out->records = tide_get_slice(&reader, records);
    out->values = tide_get_slice(&reader, values);
    if (reader.failed || !same)
        return false;
    checked.len = HEAD_BYTES - SEQ_AT + (size_t)records;
    out->values_at = (uint32_t)(at + HEAD_BYTES + records);
    return tide_crc32c(0, checked) == crc;
}

/* Returns whether a batch that was written later than number seq begins anywhere behind a damaged
 * place. */
static bool is_behind(struct tide_slice file, size_t at, uint64_t seq)
{
    struct tide__batch_view batch;

    for (; at + HEAD_BYTES <= file.len; at++) {
        uint64_t there;

        memcpy(&there, file.ptr + at + SEQ_AT, sizeof(there));
        if (there > seq && there - seq <= SEQ_AHEAD_MAX && batch_at(file, at, there, &batch))
            return true;
    }
    return false;
}

/* Opens the last segment for appending, behind the newest batch, which stands from start to end.
 * The batch is written again, because its first sync may have failed or never happened. */
static enum tide_err continue_last(struct tide__segments *segments, const char *path,
                                   struct tide_slice file, size_t start, size_t end,
                                   struct tide_diag *diag)
{
    struct tide_buf batch = {0};
    enum tide_err err;

    tide_buf_slice(&batch, (struct tide_slice){file.ptr + start, end - start});
    err = tide_buf_ok(&batch);
    if (err != TIDE_OK)
        return err;
    segments->fd = open(path, O_WRONLY | O_CLOEXEC);
    if (segments->fd < 0)
        err = tide_file_failure(diag, "open", path, errno);
    else if (ftruncate(segments->fd, (off_t)end) != 0 ||
             pwrite(segments->fd, batch.ptr, batch.len, (off_t)start) != (ssize_t)batch.len ||
             lseek(segments->fd, 0, SEEK_END) < 0 ||
             (segments->sync && fdatasync(segments->fd) != 0))
        err = tide_file_failure(diag, "write", path, errno);
    tide_buf_deinit(&batch);
    return err;
}

/* Ends the replay of the last segment. The newest batch stands from start to end. */
static enum tide_err finish_last(struct tide__segments *segments, const char *path,
                                 struct tide_slice file, size_t start, size_t end,
                                 struct tide_diag *diag)
{
    if (start == 0 && segments->first + segments->count - 1 <= segments->segment_list.last)
        return lost(segments, segments->segment_list.last, diag);
    if (segments->seq < segments->segment_list.seq)
        return tide_diag_err(
            diag, TIDE_ERR_CORRUPT,
            "raft log: %s is truncated or damaged at byte %zu, and acknowledged writes "
            "followed: put it back, or remove %s to start without them",
            path, end, segments->segment_list.path);
    if (end < file.len) {
        TIDE_CODE_PROBE("wal: an incomplete batch is truncated");
        tide_log(TIDE_LOG_WARN, "raft", "truncated an incomplete batch at the end of the Raft log",
                 "file=%s bytes=%zu", path, file.len - end);
    }
    if (start > 0)
        return continue_last(segments, path, file, start, end, diag);
    /* The segment was only begun. The next batch begins it again. */
    segments->count--;
    return unlink(path) == 0 ? TIDE_OK : tide_file_failure(diag, "remove", path, errno);
}

static enum tide_err replay_file(struct tide__segments *segments, size_t i, const char *path,
                                 struct tide_slice file, const struct tide__segments_replay *to,
                                 struct tide_diag *diag)
{
    const bool last = i + 1 == segments->count;
    size_t start = 0, end = BEGIN_BYTES;
    struct tide__batch_view batch = {0}, next = {0};
    enum tide_err err = TIDE_OK;
    bool any = batch_at(file, end, segments->seq, &batch);

    while (any) {
        const size_t behind = batch.values_at + batch.values.len;

        any = batch_at(file, behind, segments->seq + 1, &next);
        batch.segment = segments->first + (uint32_t)i;
        err = to->batch(to->context, &batch, last && !any, diag);
        if (err != TIDE_OK)
            break;
        segments->seq++;
        start = end;
        end = behind;
        batch = next;
    }
    segments->list[i].bytes = (uint32_t)end;
    if (err != TIDE_OK && err != TIDE_END)
        return err;
    if ((!last && end < file.len) || is_behind(file, end, segments->seq))
        return corrupt(diag, path, end);
    return last ? finish_last(segments, path, file, start, end, diag) : TIDE_OK;
}

/* Checks the beginning of a file. *begun is false if a crash prevented that any batch in it became
 * durable. */
static enum tide_err check_begin(struct tide__segments *segments, size_t i, const char *path,
                                 struct tide_slice file, bool *begun, struct tide_diag *diag)
{
    struct tide_reader reader = tide_reader(file);
    const struct tide_slice version = tide_get_slice(&reader, MAGIC_BYTES);
    const uint64_t seq = tide_get_u64(&reader);
    const uint32_t crc = tide_get_u32(&reader);
    const bool last = i + 1 == segments->count;

    *begun = !reader.failed &&
             crc == tide_crc32c(0, (struct tide_slice){file.ptr, BEGIN_BYTES - sizeof(crc)});
    /* Earlier files are removed only after a later one is durable. */
    if (!*begun)
        return last && (i > 0 || segments->first == 1) && !is_behind(file, 0, segments->seq)
                   ? TIDE_OK
                   : corrupt(diag, path, 0);
    if (memcmp(version.ptr, magic, MAGIC_BYTES) != 0)
        return tide_diag_err(
            diag, TIDE_ERR_UNSUPPORTED,
            "raft log: the format of %s is not version %d, which this program reads", path,
            TIDE__FORMAT_VERSION);
    if (i == 0)
        segments->seq = seq;
    return seq == segments->seq ? TIDE_OK : corrupt(diag, path, MAGIC_BYTES);
}

static enum tide_err replay_segment(struct tide__segments *segments, size_t i,
                                    const struct tide__segments_replay *to, struct tide_diag *diag)
{
    char path[PATH_BYTES];
    struct tide_file_map map;
    enum tide_err err;
    bool begun = false;

    path_of(segments->dir, segments->first + (uint32_t)i, path);
    err = tide_file_map(path, &map, diag);
    if (err != TIDE_OK)
        return err;
    err = map.bytes.len > UINT32_MAX ? corrupt(diag, path, UINT32_MAX)
                                     : check_begin(segments, i, path, map.bytes, &begun, diag);
    if (err == TIDE_OK)
        err = begun ? replay_file(segments, i, path, map.bytes, to, diag)
                    : finish_last(segments, path, map.bytes, 0, 0, diag);
    tide_file_unmap(&map);
    return err;
}

enum tide_err tide__segments_open(const char *dir, const char *segment_list, bool sync,
                                  const struct tide__segments_replay *replay,
                                  struct tide__segments *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide__segments){
        .sync = sync, .lock = -1, .fd = -1, .seq = 1, .segment_list.fd = -1};
    out->dir = tide_strdup(dir);
    if (out->dir == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_file_mkdirs(dir, diag);
    if (err == TIDE_OK)
        err = tide_file_lock(dir, &out->lock, diag);
    if (err == TIDE_OK)
        err = tide__segment_list_open(segment_list, &out->segment_list, diag);
    if (err == TIDE_OK)
        err = find_segments(out, diag);
    for (size_t i = 0; err == TIDE_OK && i < out->count; i++)
        err = replay_segment(out, i, replay, diag);
    return err;
}

void tide__segments_close(struct tide__segments *segments)
{
    if (segments->fd >= 0)
        (void)close(segments->fd);
    tide__segment_list_close(&segments->segment_list);
    if (segments->lock >= 0)
        tide_file_unlock(segments->lock);
    tide_mem_free(segments->dir);
    tide_mem_free(segments->list);
}

/* ---- Writing ---- */

bool tide__segments_full(const struct tide__segments *segments)
{
    return segments->fd < 0 ||
           segments->list[segments->count - 1].bytes >= tide_knobs.wal_segment_bytes;
}

enum tide_err tide__segments_begin(struct tide__segments *segments, struct tide_diag *diag)
{
    char path[PATH_BYTES];
    struct tide_buf begin = {0};
    bool written;
    enum tide_err err = tide_mem_grow((void **)&segments->list, &segments->capacity,
                                      segments->count + 1, sizeof(*segments->list));

    begin_put(&begin, segments->seq);
    if (err == TIDE_OK)
        err = tide_buf_ok(&begin);
    if (err != TIDE_OK) {
        tide_buf_deinit(&begin);
        return err;
    }
    if (segments->fd >= 0)
        (void)close(segments->fd); /* All of it is synced. */
    path_of(segments->dir, segments->first + (uint32_t)segments->count, path);
    segments->fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    written = segments->fd >= 0 && write(segments->fd, begin.ptr, begin.len) == BEGIN_BYTES;
    tide_buf_deinit(&begin);
    if (!written)
        return tide_file_failure(diag, "create", path, errno);
    segments->list[segments->count++] = (struct tide__segment){BEGIN_BYTES, 0};
    segments->reserved = 0;
    return segments->sync ? tide_file_sync_dir(segments->dir, diag) : TIDE_OK;
}

void tide__batch_reset(struct tide__batch *batch)
{
    if (batch->values.capacity > tide_knobs.wal_kept_batch_bytes)
        tide_buf_deinit(&batch->values);
    tide_buf_reset(&batch->values);
    tide_buf_reset(&batch->records);
    if (tide_buf_reserve(&batch->records, HEAD_BYTES) != NULL)
        batch->records.len = HEAD_BYTES;
}

void tide__batch_deinit(struct tide__batch *batch)
{
    tide_buf_deinit(&batch->records);
    tide_buf_deinit(&batch->values);
}

/* Writes the head into the room before the records. */
static void head_put(struct tide__batch *batch, uint64_t seq)
{
    const size_t len = batch->records.len;
    struct tide_slice checked = {batch->records.ptr + SEQ_AT, len - SEQ_AT};
    uint32_t crc;

    batch->records.len = SEQ_AT;
    tide_buf_u64(&batch->records, seq);
    tide_buf_u32(&batch->records, (uint32_t)(len - HEAD_BYTES));
    tide_buf_u32(&batch->records, (uint32_t)batch->values.len);
    crc = tide_crc32c(0, checked);
    batch->records.len = 0;
    tide_buf_u32(&batch->records, crc);
    batch->records.len = len;
}

/* Writes two pieces one after the other. Sets errno if it returns false. */
static bool write_both(int fd, struct tide_slice first, struct tide_slice second)
{
    while (first.len + second.len > 0) {
        const struct iovec parts[2] = {{(void *)(uintptr_t)first.ptr, first.len},
                                       {(void *)(uintptr_t)second.ptr, second.len}};
        const ssize_t written = writev(fd, parts, 2);
        size_t of_first;

        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0)
            return false;
        of_first = (size_t)written < first.len ? (size_t)written : first.len;
        first = (struct tide_slice){first.ptr + of_first, first.len - of_first};
        second = (struct tide_slice){second.ptr + ((size_t)written - of_first),
                                     second.len - ((size_t)written - of_first)};
    }
    return true;
}

/* Reserves disk space. A sync then need not allocate any, which takes a tenth of its CPU time.
 * Nothing is lost if it fails. */
static void reserve(struct tide__segments *segments, uint64_t end)
{
    const off_t from = (off_t)segments->reserved;

    if (end <= segments->reserved)
        return;
    segments->reserved = end + tide_knobs.wal_reserve_bytes;
    (void)fallocate(segments->fd, FALLOC_FL_KEEP_SIZE, from, (off_t)segments->reserved - from);
}

enum tide_err tide__segments_append(struct tide__segments *segments, struct tide__batch *batch,
                                    struct tide__batch_view *out, struct tide_diag *diag)
{
    struct tide__segment *last = &segments->list[segments->count - 1];
    const size_t bytes = batch->records.len + batch->values.len;
    const uint32_t number = segments->first + (uint32_t)segments->count - 1;
    enum tide_err err;

    if (tide_buf_ok(&batch->records) != TIDE_OK || tide_buf_ok(&batch->values) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    TIDE_ASSERT(segments->fd >= 0);
    TIDE_ASSERT(bytes <= UINT32_MAX - last->bytes);
    head_put(batch, segments->seq);
    /* The log commits blocks and checkpoints, too. Wrong bytes must not get a valid checksum, and
     * those that go wrong while they are written must not be acknowledged. */
    tide_memory_spill_verify();
    reserve(segments, last->bytes + bytes);
    if (!write_both(segments->fd, tide_buf_view(&batch->records), tide_buf_view(&batch->values))) {
        err = tide_file_failure(diag, "write the log in", segments->dir, errno);
        /* The next opening would do the same, but it waits for the space that this frees. */
        (void)!ftruncate(segments->fd, last->bytes);
        return err;
    }
    if (segments->sync && fdatasync(segments->fd) != 0)
        return tide_file_failure(diag, "write the log in", segments->dir, errno);
    tide_memory_spill_verify();
    /* After the batch is durable, and before it is acknowledged. */
    err = tide__segment_list_set(&segments->segment_list, segments->first, number,
                                 segments->seq + 1, segments->sync, diag);
    if (err != TIDE_OK)
        return err;
    *out = (struct tide__batch_view){
        .records = {batch->records.ptr + HEAD_BYTES, batch->records.len - HEAD_BYTES},
        .values = tide_buf_view(&batch->values),
        .segment = number,
        .values_at = last->bytes + (uint32_t)batch->records.len};
    last->bytes += (uint32_t)bytes;
    segments->seq++;
    return TIDE_OK;
}

enum tide_err tide__segments_drop_first(struct tide__segments *segments, struct tide_diag *diag)
{
    char path[PATH_BYTES];
    enum tide_err err;

    TIDE_ASSERT(segments->count > 1);
    err = tide__segment_list_set(&segments->segment_list, segments->first + 1,
                                 segments->segment_list.last, segments->segment_list.seq,
                                 segments->sync, diag);
    if (err != TIDE_OK)
        return err;
    path_of(segments->dir, segments->first, path);
    if (unlink(path) != 0)
        return tide_file_failure(diag, "remove", path, errno);
    segments->first++;
    segments->count--;
    memmove(segments->list, segments->list + 1, segments->count * sizeof(*segments->list));
    /* Files must disappear in this order, or some would seem to be missing after a crash. */
    return segments->sync ? tide_file_sync_dir(segments->dir, diag) : TIDE_OK;
}
