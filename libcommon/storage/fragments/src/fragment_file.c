/* Reads and writes the file of one fragment. It has one frame (tide/codec/column_frames.h), and no
 * checksum: a reader has that from the root, and a writer compares the bytes themselves. */
#include "fragments_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define RETRY_MS 1000
/* A frame is stored as it is if compression does not help, so only its header adds to it. */
#define FILE_BYTES_MAX (TIDE__FRAGMENT_BYTES_MAX + 20)
#define FILE_MODE 0640

size_t tide__fragment_dir_len(const char *path)
{
    const char *slash = strrchr(path, '/');

    TIDE_ASSERT(slash != NULL);
    return (size_t)(slash - path) + 1;
}

void tide__fragment_path(const char *beside, uint64_t id, char out[TIDE__FRAGMENT_PATH_BYTES])
{
    (void)snprintf(out, TIDE__FRAGMENT_PATH_BYTES, "%.*s" TIDE__FRAGMENT_NAME_FORMAT,
                   (int)tide__fragment_dir_len(beside), beside, (unsigned long long)id);
}

/* Creates an arena at its first use, and empties it later. Returns false without memory. */
static bool arena_renew(struct tide_arena **arena)
{
    if (*arena == NULL)
        *arena = tide_arena_new(0);
    else
        tide_arena_reset(*arena);
    return *arena != NULL;
}

static enum tide_err out_of_memory(const char *path, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "%s: out of memory", path);
}

/* ---- Reading ---- */

enum tide_err tide__fragment_pread(int fd, const char *path, uint64_t offset, uint8_t *to,
                                   size_t len, unsigned retries, struct tide_diag *diag)
{
    for (size_t done = 0; done < len;) {
        const unsigned long long at = offset + done;
        const ssize_t got = pread(fd, to + done, len - done, (off_t)at);

        if (got > 0) {
            done += (size_t)got;
        } else if (got == 0) {
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: unexpected end of file at byte %llu",
                                 path, at);
        } else if (errno == EIO && retries > 0) {
            retries--;
            tide_clock_sleep_ms(RETRY_MS);
        } else if (errno == EIO) {
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the disk cannot be read at byte %llu",
                                 path, at);
        } else if (errno != EINTR) {
            return tide_file_failure(diag, "read", path, errno);
        }
    }
    return TIDE_OK;
}

static enum tide_err read_frame(int fd, const char *path, unsigned retries,
                                struct tide_frame_reader *frames, struct tide_slice *out,
                                struct tide_diag *diag)
{
    struct stat info;
    struct tide_slice bytes;
    uint8_t *stored;
    enum tide_err err;

    if (fstat(fd, &info) != 0)
        return tide_file_failure(diag, "inspect", path, errno);
    if (info.st_size == 0 || (uint64_t)info.st_size > FILE_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the size is wrong", path);
    stored = tide_arena_alloc(frames->arena, (size_t)info.st_size);
    if (stored == NULL)
        return out_of_memory(path, diag);
    err = tide__fragment_pread(fd, path, 0, stored, (size_t)info.st_size, retries, diag);
    if (err != TIDE_OK)
        return err;
    frames->err = TIDE_OK;
    frames->section = tide_reader((struct tide_slice){stored, (size_t)info.st_size});
    bytes = tide_frame_get(frames, TIDE__FRAGMENT_BYTES_MAX);
    if (frames->err == TIDE_ERR_NO_MEMORY)
        return out_of_memory(path, diag);
    if (frames->err != TIDE_OK || tide_get_end(&frames->section) != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s cannot be decompressed", path);
    *out = bytes;
    return TIDE_OK;
}

enum tide_err tide__fragment_read(const char *path, unsigned retries,
                                  struct tide_frame_reader *frames, struct tide_slice *out,
                                  struct tide_diag *diag)
{
    enum tide_err err;
    int fd;

    if (!arena_renew(&frames->arena))
        return out_of_memory(path, diag);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    err = read_frame(fd, path, retries, frames, out, diag);
    (void)close(fd);
    return err;
}

void tide__fragment_uncache(const char *path)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return;
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    (void)close(fd);
}

/* ---- Writing ---- */

static enum tide_err write_and_sync(int fd, const char *path, struct tide_slice bytes,
                                    struct tide_diag *diag)
{
    for (size_t done = 0; done < bytes.len;) {
        const ssize_t put = write(fd, bytes.ptr + done, bytes.len - done);

        if (put >= 0)
            done += (size_t)put;
        else if (errno != EINTR)
            return tide_file_failure(diag, "write", path, errno);
    }
    return tide_file_sync(fd, path, diag);
}

/* This is tide_file_save() without the sync of the directory, which would double the syncs. */
enum tide_err tide__fragment_write(const char *path, struct tide_slice bytes,
                                   struct tide_frame_writer *frames, struct tide_diag *diag)
{
    char temporary[TIDE__FRAGMENT_PATH_BYTES + sizeof(".tmp")];
    enum tide_err err;
    int fd;

    TIDE_ASSERT(bytes.len > 0);
    TIDE_ASSERT(bytes.len <= TIDE__FRAGMENT_BYTES_MAX);
    if (!arena_renew(&frames->arena))
        return out_of_memory(path, diag);
    tide_buf_reset(&frames->out);
    tide_frame_put(frames, bytes);
    if (tide_buf_ok(&frames->out) != TIDE_OK)
        return out_of_memory(path, diag);
    TIDE_ASSERT(frames->out.len <= FILE_BYTES_MAX);

    (void)snprintf(temporary, sizeof(temporary), "%s.tmp", path);
    fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, FILE_MODE);
    if (fd < 0)
        return tide_file_failure(diag, "create", temporary, errno);
    err = write_and_sync(fd, temporary, tide_buf_view(&frames->out), diag);
    if (close(fd) != 0 && err == TIDE_OK)
        err = tide_file_failure(diag, "close", temporary, errno);
    if (err == TIDE_OK)
        err = tide_file_rename(temporary, path, diag);
    if (err != TIDE_OK)
        (void)unlink(temporary);
    return err;
}
