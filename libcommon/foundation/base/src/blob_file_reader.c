#include "tide/base/blob.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

/* Files from tide_blob_open_bounded() hold at most this part of the descriptors of the process. */
#define DESCRIPTORS_PART 4u

static atomic_size_t bounded_descriptors;

struct file {
    int fd;       /* -1: the file is opened for each read. */
    bool counted; /* In bounded_descriptors. */
    dev_t device;
    ino_t inode;
    char path[]; /* Path it was opened by. */
};

static enum tide_err fd_read(const struct file *file, int fd, uint64_t offset, size_t len,
                             struct tide_buf *out, struct tide_diag *diag)
{
    uint8_t *room = tide_buf_reserve(out, len);
    size_t done = 0;

    if (room == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot read %s: out of memory", file->path);
    while (done < len) {
        ssize_t n = pread(fd, room + done, len - done, (off_t)(offset + done));

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return tide_file_failure(diag, "read", file->path, errno);
        if (n == 0)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s ends before byte %llu", file->path,
                                 (unsigned long long)offset + len);
        done += (size_t)n;
    }
    out->len += len;
    return TIDE_OK;
}

static bool is_same_file(const struct file *file, const struct stat *info)
{
    return info->st_dev == file->device && info->st_ino == file->inode;
}

static enum tide_err file_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                               struct tide_diag *diag)
{
    const struct file *file = context;
    struct stat info;
    enum tide_err err;
    int fd;

    if (file->fd >= 0)
        return fd_read(file, file->fd, offset, len, out, diag);
    fd = open(file->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return tide_file_failure(diag, "open", file->path, errno);
    if (fstat(fd, &info) != 0)
        err = tide_file_failure(diag, "inspect", file->path, errno);
    else if (!is_same_file(file, &info))
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "%s was replaced", file->path);
    else
        err = fd_read(file, fd, offset, len, out, diag);
    close(fd);
    return err;
}

static bool file_gone(void *context)
{
    const struct file *file = context;
    struct stat info;

    if (file->fd < 0)
        return stat(file->path, &info) == 0 ? !is_same_file(file, &info) : errno == ENOENT;
    return fstat(file->fd, &info) == 0 && info.st_nlink == 0;
}

static void file_close(void *context)
{
    struct file *file = context;

    if (file->fd >= 0)
        close(file->fd);
    if (file->counted)
        atomic_fetch_sub_explicit(&bounded_descriptors, 1, memory_order_relaxed);
    tide_mem_free(file);
}

enum tide_err tide_blob_open_file(const char *path, struct tide_blob *out, struct tide_diag *diag)
{
    size_t path_bytes = strlen(path) + 1;
    struct file *file = tide_mem_alloc(sizeof(*file) + path_bytes);
    struct stat info;
    enum tide_err err = TIDE_OK;

    if (file == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot open %s: out of memory", path);
    file->counted = false;
    memcpy(file->path, path, path_bytes);
    file->fd = open(path, O_RDONLY | O_CLOEXEC);
    if (file->fd < 0) {
        err = tide_file_failure(diag, "open", path, errno);
        tide_mem_free(file);
        return err;
    }
    if (fstat(file->fd, &info) != 0)
        err = tide_file_failure(diag, "inspect", path, errno);
    else if (!S_ISREG(info.st_mode))
        err = tide_diag_err(diag, TIDE_ERR_IO, "%s is not a regular file", path);
    if (err != TIDE_OK) {
        file_close(file);
        return err;
    }
    file->device = info.st_dev;
    file->inode = info.st_ino;
    *out = (struct tide_blob){.context = file,
                              .size = (uint64_t)info.st_size,
                              .read = file_read,
                              .is_deleted = file_gone,
                              .close = file_close,
                              .name = file->path};
    return TIDE_OK;
}

enum tide_err tide_blob_open_bounded(const char *path, struct tide_blob *out,
                                     struct tide_diag *diag)
{
    struct rlimit limit;
    struct file *file;
    enum tide_err err = tide_blob_open_file(path, out, diag);

    if (err != TIDE_OK || getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return err;
    file = out->context;
    file->counted = atomic_fetch_add_explicit(&bounded_descriptors, 1, memory_order_relaxed) <
                    limit.rlim_cur / DESCRIPTORS_PART;
    if (!file->counted) {
        atomic_fetch_sub_explicit(&bounded_descriptors, 1, memory_order_relaxed);
        close(file->fd);
        file->fd = -1;
    }
    return TIDE_OK;
}
