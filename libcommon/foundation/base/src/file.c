#define _GNU_SOURCE /* sync_file_range() */

#include "tide/base/file.h"
#include "tide/base/knobs.h"

#include "fault_private.h"
#include "mem_private.h"

#include "tide/base/assert.h"
#include "tide/base/file_sink.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/mem_retry.h"
#include "tide/base/memory_spill.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define READ_BYTES_MIN ((size_t)4096)
#define DIR_MODE 0750
#define FILE_MODE 0640

enum tide_err tide_file_failure(struct tide_diag *diag, const char *what, const char *path,
                                int error)
{
    enum tide_err err = TIDE_ERR_IO;

    if (error == ENOENT || error == ENOTDIR)
        err = TIDE_ERR_NOT_FOUND;
    else if (error == ENOSPC || error == EDQUOT)
        err = TIDE_ERR_DISK_FULL;
    else if (error == EFBIG)
        err = TIDE_ERR_TOO_LARGE;
    else if (error == ENOMEM)
        err = TIDE_ERR_NO_MEMORY;
    return tide_diag_err(diag, err, "cannot %s %s: %s", what, path, strerror(error));
}

/* ---- System calls that tests can fail ---- */

static struct tide__fault fault;

void tide_test_file_fail_nth(int nth)
{
    tide__fault_inject(&fault, nth);
}

bool tide_test_file_fired(void)
{
    return tide__fault_fired(&fault);
}

static bool fail_now(void)
{
    const bool fails = tide__fault_hits(&fault);

    if (fails)
        errno = EIO;
    return fails;
}

/* Opens a file, close-on-exec, and tries again when a signal interrupts it. */
static int open_retrying(const char *path, int flags)
{
    int fd;

    if (fail_now())
        return -1;
    do {
        fd = open(path, flags | O_CLOEXEC, FILE_MODE);
    } while (fd < 0 && errno == EINTR);
    return fd;
}

/* A write that a test fails has put half of the bytes there. */
static ssize_t write_some(int fd, const uint8_t *bytes, size_t len)
{
    const bool fails = fail_now();
    const ssize_t put = write(fd, bytes, fails ? len / 2 : len);

    if (!fails)
        return put;
    errno = EIO;
    return -1;
}

enum tide_err tide_file_sync(int fd, const char *path, struct tide_diag *diag)
{
    return fail_now() || fsync(fd) != 0 ? tide_file_failure(diag, "sync", path, errno) : TIDE_OK;
}

enum tide_err tide_file_write_back(int fd, const char *path, uint64_t offset, uint64_t len,
                                   struct tide_diag *diag)
{
    const uint64_t before = offset < TIDE_FILE_AHEAD_BYTES ? offset : TIDE_FILE_AHEAD_BYTES;
    const unsigned completely =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    if (fail_now() || sync_file_range(fd, (off_t)offset, (off_t)len, SYNC_FILE_RANGE_WRITE) != 0 ||
        (before > 0 &&
         sync_file_range(fd, (off_t)(offset - before), (off_t)before, completely) != 0))
        return errno == ENOSYS ? TIDE_OK : tide_file_failure(diag, "write", path, errno);
    return TIDE_OK;
}

enum tide_err tide_file_rename(const char *from, const char *to, struct tide_diag *diag)
{
    if (!fail_now() && rename(from, to) == 0)
        return TIDE_OK;
    return tide_file_failure(diag, "rename", from, errno);
}

/* ---- Reading ---- */

static enum tide_err read_all(int fd, const char *path, size_t bytes_max, struct tide_buf *out,
                              struct tide_diag *diag)
{
    size_t start = out->len;

    for (;;) {
        size_t room = out->capacity - out->len;
        uint8_t *to = tide_buf_reserve(out, room > READ_BYTES_MIN ? room : READ_BYTES_MIN);
        ssize_t got;

        if (to == NULL)
            return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot read %s: out of memory", path);
        got = read(fd, to, out->capacity - out->len);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return tide_file_failure(diag, "read", path, errno);
        if (got == 0)
            return TIDE_OK;
        out->len += (size_t)got;
        if (out->len - start > bytes_max)
            return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "%s has more than %zu bytes", path,
                                 bytes_max);
    }
}

enum tide_err tide_file_read(const char *path, size_t bytes_max, struct tide_buf *out,
                             struct tide_diag *diag)
{
    size_t len_before = out->len;
    struct stat info;
    enum tide_err err;
    int fd = open_retrying(path, O_RDONLY);

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    /* The size is only a hint: files under /proc say 0, and a file may grow. */
    if (fstat(fd, &info) == 0 && info.st_size > 0 && (uint64_t)info.st_size <= bytes_max)
        tide_buf_reserve(out, (size_t)info.st_size + READ_BYTES_MIN + 1);
    err = read_all(fd, path, bytes_max, out, diag);
    close(fd);
    if (err != TIDE_OK)
        out->len = len_before;
    return err;
}

enum tide_err tide_file_map(const char *path, struct tide_file_map *out, struct tide_diag *diag)
{
    struct stat info;
    void *mapped = NULL;
    enum tide_err err = TIDE_OK;
    int fd = open_retrying(path, O_RDONLY);

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    if (fstat(fd, &info) != 0) {
        err = tide_file_failure(diag, "inspect", path, errno);
        goto done;
    }
    if ((uint64_t)info.st_size > SIZE_MAX) {
        err = tide_file_failure(diag, "map", path, EFBIG);
        goto done;
    }
    if (info.st_size > 0) { /* mmap() refuses a length of 0. */
        do
            mapped = mmap(NULL, (size_t)info.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
        while (mapped == MAP_FAILED && errno == ENOMEM && tide_mem_should_retry());
        if (mapped == MAP_FAILED) {
            err = tide_file_failure(diag, "map", path, errno);
            goto done;
        }
    }
    out->bytes = (struct tide_slice){mapped, (size_t)info.st_size};

done:
    close(fd);
    return err;
}

void tide_file_unmap(struct tide_file_map *map)
{
    if (map->bytes.len > 0)
        munmap((void *)(uintptr_t)map->bytes.ptr, map->bytes.len);
    map->bytes = (struct tide_slice){NULL, 0};
}

/* ---- Directories ---- */

/* Returns the first len bytes of path followed by suffix, NUL-terminated, or NULL if there is no
 * memory. */
static char *path_copy(const char *path, size_t len, const char *suffix)
{
    size_t suffix_len = strlen(suffix);
    char *copy = tide_mem_alloc(len + suffix_len + 1);

    if (copy == NULL)
        return NULL;
    memcpy(copy, path, len);
    memcpy(copy + len, suffix, suffix_len + 1);
    return copy;
}

enum tide_err tide_file_sync_dir(const char *path, struct tide_diag *diag)
{
    enum tide_err err;
    int fd = open_retrying(path, O_RDONLY | O_DIRECTORY);

    if (fd < 0)
        return tide_file_failure(diag, "open directory", path, errno);
    err = tide_file_sync(fd, path, diag);
    close(fd);
    return err;
}

static enum tide_err sync_parent(const char *path, struct tide_diag *diag)
{
    const char *slash = strrchr(path, '/');
    char *parent;
    enum tide_err err;

    if (slash == NULL)
        return tide_file_sync_dir(".", diag);
    if (slash == path)
        return tide_file_sync_dir("/", diag);
    parent = path_copy(path, (size_t)(slash - path), "");
    if (parent == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot write %s: out of memory", path);
    err = tide_file_sync_dir(parent, diag);
    tide_mem_free(parent);
    return err;
}

/* Makes one directory. It is no error if the directory exists. */
static enum tide_err make_dir(const char *path, struct tide_diag *diag)
{
    struct stat info;
    int error;

    if (mkdir(path, DIR_MODE) == 0)
        return sync_parent(path, diag); /* Without this, a crash could remove the directory together
                                           with files synced in it. */
    error = errno;
    if (error == EEXIST && stat(path, &info) == 0)
        return S_ISDIR(info.st_mode) ? TIDE_OK
                                     : tide_file_failure(diag, "make directory", path, EEXIST);
    return tide_file_failure(diag, "make directory", path, error);
}

enum tide_err tide_file_mkdirs(const char *path, struct tide_diag *diag)
{
    size_t len = strlen(path);
    struct stat info;
    char *copy;
    enum tide_err err = TIDE_OK;

    if (stat(path, &info) == 0 && S_ISDIR(info.st_mode))
        return TIDE_OK;
    copy = path_copy(path, len, "");
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 1; i < len && err == TIDE_OK; i++) {
        if (copy[i] != '/' || copy[i - 1] == '/')
            continue;
        copy[i] = '\0';
        err = make_dir(copy, diag);
        copy[i] = '/';
    }
    if (err == TIDE_OK)
        err = make_dir(copy, diag);
    tide_mem_free(copy);
    return err;
}

enum tide_err tide_file_disk_bytes(const char *path, uint64_t *size, uint64_t *free,
                                   struct tide_diag *diag)
{
    struct statvfs info;

    if (statvfs(path, &info) != 0)
        return tide_file_failure(diag, "inspect", path, errno);
    *size = (uint64_t)info.f_blocks * info.f_frsize;
    *free = (uint64_t)info.f_bavail * info.f_frsize;
    return TIDE_OK;
}

enum tide_err tide_file_free_bytes(const char *path, uint64_t *out, struct tide_diag *diag)
{
    uint64_t size;

    return tide_file_disk_bytes(path, &size, out, diag);
}

/* ---- Atomic writing ---- */

struct tide_file_writer {
    int fd;
    uint32_t crc;
    uint64_t bytes;   /* All bytes added, buffered ones included. */
    uint64_t written; /* Bytes in the file. */
    uint64_t handed;  /* Writeback was started for this many of them. */
    char *path;
    char *path_tmp;
    size_t used; /* Bytes in buffer. */
    uint8_t *buffer;
    bool broken; /* A write failed, so the file has a gap: commit must fail. */
    /* If this is set, the writer has no file, no paths and no buffer. */
    tide_file_sink sink;
    void *sink_context;
};

static void writer_free(struct tide_file_writer *writer)
{
    if (writer->fd >= 0)
        close(writer->fd);
    tide_mem_free(writer->path);
    tide_mem_free(writer->path_tmp);
    tide_mem_free(writer->buffer);
    tide_mem_free(writer);
}

enum tide_err tide_file_writer_begin(const char *path, struct tide_file_writer **out,
                                     struct tide_diag *diag)
{
    struct tide_file_writer *writer = tide_mem_new(sizeof(*writer));
    enum tide_err err;

    if (writer == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot write %s: out of memory", path);
    writer->fd = -1;
    writer->path = path_copy(path, strlen(path), "");
    writer->path_tmp = path_copy(path, strlen(path), ".tmp");
    writer->buffer = tide_mem_alloc(tide_knobs.file_write_bytes);
    if (writer->path == NULL || writer->path_tmp == NULL || writer->buffer == NULL) {
        err = tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot write %s: out of memory", path);
        goto fail;
    }
    writer->fd = open_retrying(writer->path_tmp, O_WRONLY | O_CREAT | O_TRUNC);
    if (writer->fd < 0) {
        err = tide_file_failure(diag, "create", writer->path_tmp, errno);
        goto fail;
    }
    *out = writer;
    return TIDE_OK;

fail:
    writer_free(writer);
    return err;
}

enum tide_err tide_file_writer_begin_sink(tide_file_sink sink, void *context,
                                          struct tide_file_writer **out)
{
    struct tide_file_writer *writer = tide_mem_alloc(sizeof(*writer));

    if (writer == NULL)
        return TIDE_ERR_NO_MEMORY;
    *writer = (struct tide_file_writer){.fd = -1, .sink = sink, .sink_context = context};
    *out = writer;
    return TIDE_OK;
}

static enum tide_err write_all(struct tide_file_writer *writer, const uint8_t *bytes, size_t len,
                               struct tide_diag *diag)
{
    enum tide_err err;

    while (len > 0) {
        ssize_t put =
            write_some(writer->fd, bytes,
                       len < tide_knobs.file_write_bytes ? len : tide_knobs.file_write_bytes);

        if (put < 0 && errno == EINTR)
            continue;
        if (put < 0) {
            writer->broken = true;
            return tide_file_failure(diag, "write", writer->path_tmp, errno);
        }
        bytes += put;
        len -= (size_t)put;
        writer->written += (uint64_t)put;
        if (writer->written - writer->handed < TIDE_FILE_AHEAD_BYTES)
            continue;
        err = tide_file_write_back(writer->fd, writer->path_tmp, writer->handed,
                                   writer->written - writer->handed, diag);
        writer->handed = writer->written;
        if (err != TIDE_OK) {
            writer->broken = true;
            return err;
        }
    }
    return TIDE_OK;
}

static enum tide_err flush(struct tide_file_writer *writer, struct tide_diag *diag)
{
    size_t used = writer->used;

    writer->used = 0;
    return write_all(writer, writer->buffer, used, diag);
}

enum tide_err tide_file_writer_add(struct tide_file_writer *writer, struct tide_slice bytes,
                                   struct tide_diag *diag)
{
    enum tide_err err;

    if (writer->broken)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot write %s: an earlier write failed",
                             writer->path_tmp);
    writer->crc = tide_crc32c(writer->crc, bytes);
    writer->bytes += bytes.len;
    if (writer->sink != NULL)
        return writer->sink(writer->sink_context, bytes, diag);
    if (bytes.len > tide_knobs.file_write_bytes - writer->used) {
        err = flush(writer, diag);
        if (err != TIDE_OK)
            return err;
        if (bytes.len >= tide_knobs.file_write_bytes)
            return write_all(writer, bytes.ptr, bytes.len, diag);
    }
    tide_copy(writer->buffer + writer->used, bytes.ptr, bytes.len);
    writer->used += bytes.len;
    return TIDE_OK;
}

uint64_t tide_file_writer_bytes(const struct tide_file_writer *writer)
{
    return writer->bytes;
}

uint32_t tide_file_writer_crc(const struct tide_file_writer *writer)
{
    return writer->crc;
}

static enum tide_err seal(struct tide_file_writer *writer, bool durable, struct tide_diag *diag)
{
    enum tide_err err;
    int fd = writer->fd;

    TIDE_ASSERT(writer->sink == NULL);
    if (writer->broken)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot write %s: an earlier write failed",
                             writer->path_tmp);
    err = flush(writer, diag);
    if (err == TIDE_OK && durable)
        err = tide_file_sync(fd, writer->path_tmp, diag);
    if (err != TIDE_OK)
        return err;
    tide_memory_spill_verify();
    writer->fd = -1;
    if (close(fd) != 0)
        return tide_file_failure(diag, "close", writer->path_tmp, errno);
    err = tide_file_rename(writer->path_tmp, writer->path, diag);
    return err == TIDE_OK && durable ? sync_parent(writer->path, diag) : err;
}

static enum tide_err writer_end(struct tide_file_writer *writer, bool durable,
                                struct tide_diag *diag)
{
    enum tide_err err = seal(writer, durable, diag);

    if (err != TIDE_OK)
        unlink(writer->path_tmp); /* Fails harmlessly if the file has been renamed and only the
                                     directory did not sync. */
    writer_free(writer);
    return err;
}

enum tide_err tide_file_writer_commit(struct tide_file_writer *writer, struct tide_diag *diag)
{
    return writer_end(writer, true, diag);
}

enum tide_err tide_file_writer_rename(struct tide_file_writer *writer, struct tide_diag *diag)
{
    return writer_end(writer, false, diag);
}

void tide_file_writer_abort(struct tide_file_writer *writer)
{
    if (writer == NULL)
        return;
    if (writer->sink == NULL)
        unlink(writer->path_tmp);
    writer_free(writer);
}

enum tide_err tide_file_save(const char *path, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    enum tide_err err = tide_file_writer_begin(path, &writer, diag);

    if (writer == NULL)
        return err;
    err = tide_file_writer_add(writer, bytes, diag);
    if (err == TIDE_OK)
        return tide_file_writer_commit(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

#define CHECKSUM_FORMAT "crc32c %08x\n"
#define CHECKSUM_BYTES 16u

enum tide_err tide_file_save_checksummed(const char *path, struct tide_buf *text,
                                         struct tide_diag *diag)
{
    tide_buf_printf(text, CHECKSUM_FORMAT, tide_crc32c(0, tide_buf_view(text)));
    if (text->failed)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot write %s: out of memory", path);
    return tide_file_save(path, tide_buf_view(text), diag);
}

enum tide_err tide_file_read_checksummed(const char *path, size_t bytes_max, struct tide_buf *out,
                                         struct tide_diag *diag)
{
    const enum tide_err err = tide_file_read(path, bytes_max, out, diag);
    char expected[CHECKSUM_BYTES + 1];
    size_t len;

    if (err != TIDE_OK)
        return err;
    len = out->len < CHECKSUM_BYTES ? 0 : out->len - CHECKSUM_BYTES;
    snprintf(expected, sizeof(expected), CHECKSUM_FORMAT,
             tide_crc32c(0, (struct tide_slice){out->ptr, len}));
    if (!tide_slice_ends(tide_buf_view(out), tide_slice_str(expected)))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the checksum does not match", path);
    out->len = len;
    out->ptr[len] = '\0';
    return TIDE_OK;
}

/* ---- The lock ---- */

/* flock() rather than fcntl(): it also refuses a second lock by the same process, and closing
 * another descriptor of the file does not release it. */
enum tide_err tide_file_lock(const char *dir, int *out, struct tide_diag *diag)
{
    char *path = path_copy(dir, strlen(dir), "/LOCK");
    enum tide_err err = TIDE_OK;
    char pid[32] = "";
    ssize_t got;
    int len;
    int fd;

    if (path == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot lock %s: out of memory", dir);
    fd = open_retrying(path, O_RDWR | O_CREAT);
    if (fd < 0) {
        err = tide_file_failure(diag, "open", path, errno);
        goto done;
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        if (errno != EWOULDBLOCK) {
            err = tide_file_failure(diag, "lock", path, errno);
            goto done;
        }
        got = pread(fd, pid, sizeof(pid) - 1, 0);
        pid[got > 0 ? got : 0] = '\0';
        pid[strcspn(pid, "\n")] = '\0';
        err = tide_diag_err(diag, TIDE_ERR_BUSY, "%s is in use by process %s", dir,
                            pid[0] != '\0' ? pid : "(unknown)");
        goto done;
    }
    len = snprintf(pid, sizeof(pid), "%ld\n", (long)getpid());
    if (ftruncate(fd, 0) != 0 || pwrite(fd, pid, (size_t)len, 0) != len) {
        err = tide_file_failure(diag, "write", path, errno);
        goto done;
    }
    *out = fd;

done:
    if (err != TIDE_OK && fd >= 0)
        close(fd);
    tide_mem_free(path);
    return err;
}

void tide_file_unlock(int lock)
{
    TIDE_ASSERT(lock >= 0);
    close(lock);
}
