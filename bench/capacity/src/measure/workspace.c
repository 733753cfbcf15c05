#include "workspace_private.h"

#include "measurements/units_private.h"
#include "tide/base/file.h"
#include "tide/base/memory_limit.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

/* The measurement ends before other programs would lack memory or disk space, and before the
 * measured processes would refuse writes. */
#define MEMORY_RESERVE_BYTES (256.0 * 1024 * 1024)
#define DISK_RESERVE_BYTES (512.0 * 1024 * 1024)
/* Data directories are far less deep. */
#define DEPTH_MAX 16

/* Returns the size of the files below a directory, and removes everything if asked to. */
static double walk(int parent, const char *name, bool removes, int depth)
{
    const int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;
    double bytes = 0;

    if (dir == NULL) {
        if (fd >= 0)
            (void)close(fd);
        return 0;
    }
    while ((entry = readdir(dir)) != NULL) {
        struct stat status;

        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0 ||
            fstatat(fd, entry->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0)
            continue;
        if (S_ISDIR(status.st_mode) && depth < DEPTH_MAX) {
            bytes += walk(fd, entry->d_name, removes, depth + 1);
            continue;
        }
        bytes += (double)status.st_size;
        if (removes)
            (void)unlinkat(fd, entry->d_name, 0);
    }
    (void)closedir(dir);
    if (removes)
        (void)unlinkat(parent, name, AT_REMOVEDIR);
    return bytes;
}

void tide__remove_tree(const char *path)
{
    (void)walk(AT_FDCWD, path, true, 0);
}

double tide__tree_bytes(const char *path)
{
    return walk(AT_FDCWD, path, false, 0);
}

/* Runs in the cleaner. It has a session of its own, so that it survives a signal to the whole
 * process group, such as Ctrl-C. */
[[noreturn]] static void clean_up_at_end(const char *path, int lifeline)
{
    char byte;

    (void)setsid();
    (void)signal(SIGTERM, SIG_IGN);
    while (read(lifeline, &byte, 1) < 0 && errno == EINTR)
        continue;
    tide__remove_tree(path);
    _exit(0);
}

static enum tide_err start_cleaner(struct workspace *w, struct tide_diag *diag)
{
    int ends[2], error;

    if (pipe(ends) != 0)
        return tide_file_failure(diag, "create a pipe for", w->path, errno);
    w->cleaner = fork();
    error = errno;
    if (w->cleaner == 0) {
        (void)close(ends[1]);
        clean_up_at_end(w->path, ends[0]);
    }
    (void)close(ends[0]);
    if (w->cleaner < 0) {
        (void)close(ends[1]);
        return tide_file_failure(diag, "start a process for", w->path, error);
    }
    w->lifeline = ends[1];
    return TIDE_OK;
}

enum tide_err tide__workspace_open(const char *parent, struct workspace *out,
                                   struct tide_diag *diag)
{
    struct workspace w = {.lifeline = -1};
    const int len = snprintf(w.path, sizeof(w.path), "%s/tidemark-capacity-XXXXXX", parent);
    struct statfs system;
    enum tide_err err;

    if (len < 0 || (size_t)len >= sizeof(w.path))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--work-dir: the path is too long");
    if (mkdtemp(w.path) == NULL)
        return tide_file_failure(diag, "create a directory in", parent, errno);
    w.is_in_memory = statfs(w.path, &system) == 0 && system.f_type == TMPFS_MAGIC;
    err = start_cleaner(&w, diag);
    if (err == TIDE_OK)
        *out = w;
    else
        tide__remove_tree(w.path);
    return err;
}

void tide__workspace_close(struct workspace *w)
{
    (void)close(w->lifeline);
    while (waitpid(w->cleaner, NULL, 0) < 0 && errno == EINTR)
        continue;
}

/* Returns the memory that programs can still get; infinity if that is unknown. */
static double available_memory_bytes(void)
{
    static const char key[] = "MemAvailable:";
    FILE *file = fopen("/proc/meminfo", "re");
    double bytes = INFINITY;
    char line[128];

    if (file == NULL)
        return bytes;
    while (isinf(bytes) && fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, key, sizeof(key) - 1) == 0)
            bytes = 1024 * strtod(line + sizeof(key) - 1, NULL);
    (void)fclose(file);
    return bytes;
}

enum tide_err tide__workspace_check_room(const struct workspace *w, double memory_bytes,
                                         double disk_bytes, struct tide_diag *diag)
{
    const double free_memory = fmin(available_memory_bytes(), (double)tide_memory_limit(""));
    const double memory = memory_bytes + (w->is_in_memory ? disk_bytes : 0) + MEMORY_RESERVE_BYTES;
    const double disk = disk_bytes + DISK_RESERVE_BYTES;
    uint64_t free_disk = 0;
    const enum tide_err err = tide_file_free_bytes(w->path, &free_disk, diag);

    if (err != TIDE_OK)
        return err;
    if (free_memory < memory)
        return tide_diag_err(diag, TIDE_ERR_LIMIT,
                             "measuring needs %s of free memory, and there are %s; choose smaller "
                             "sizes with --size",
                             tide__figure_text(memory, UNIT_BYTES).text,
                             tide__figure_text(free_memory, UNIT_BYTES).text);
    if ((double)free_disk < disk)
        return tide_diag_err(diag, TIDE_ERR_LIMIT,
                             "measuring needs %s of free disk space, and %s has %s; choose another "
                             "--work-dir, or smaller sizes with --size",
                             tide__figure_text(disk, UNIT_BYTES).text, w->path,
                             tide__figure_text((double)free_disk, UNIT_BYTES).text);
    return TIDE_OK;
}
