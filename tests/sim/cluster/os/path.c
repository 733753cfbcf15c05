/* The system calls on paths and directories. The working directory is the root. */
#include "disk_private.h"

#include <dirent.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#define DISK_BYTES (INT64_C(64) << 30)

struct location {
    struct inode *directory; /* NULL: the path has no existing parent. */
    struct inode *inode;     /* NULL: it does not exist. */
    char name[NAME_MAX + 1];
};

/* The result is valid until other threads run. */
static struct location locate(int at, const char *path)
{
    struct location found = {.inode = at == AT_FDCWD ? disk_of_running_thread()->root
                                                     : os_descriptor(at)->inode};

    for (size_t len; *(path += strspn(path, "/")) != '\0'; path += len) {
        len = strcspn(path, "/");
        if (found.inode == NULL || !found.inode->is_directory || len > NAME_MAX)
            return (struct location){0};
        if (len == 1 && path[0] == '.')
            continue;
        memcpy(found.name, path, len);
        found.name[len] = '\0';
        found.directory = found.inode;
        found.inode = directory_get(found.directory, found.name);
    }
    return found;
}

static int create(struct location *location, bool is_directory)
{
    if (location->inode != NULL || location->directory == NULL)
        return os_error(location->inode != NULL ? EEXIST : ENOENT);
    location->inode = inode_new(location->directory->disk, is_directory);
    inode_touch(location->inode);
    directory_set(location->directory, location->name, location->inode, false);
    return 0;
}

void sim_disk_provide(struct sim_machine *machine, const char *name, const char *text)
{
    struct disk *disk = disk_of(machine);
    struct inode *file;

    if (directory_get(disk->root, name) != NULL)
        return;
    file = inode_new(disk, false);
    directory_set(disk->root, name, file, false);
    inode_write(file, 0, text, strlen(text));
    inode_sync(file);
    inode_sync(disk->root);
}

/* The files that a configuration names have no wildcards. */
static int sim_glob(const char *pattern, int flags, int (*on_error)(const char *, int), glob_t *out)
{
    (void)flags;
    (void)on_error;
    *out = (glob_t){0};
    if (locate(AT_FDCWD, pattern).inode == NULL)
        return GLOB_NOMATCH;
    out->gl_pathc = 1;
    out->gl_pathv = sim_calloc(1, 2 * sizeof(char *) + strlen(pattern) + 1);
    out->gl_pathv[0] = memcpy(&out->gl_pathv[2], pattern, strlen(pattern) + 1);
    return 0;
}
REPLACE(glob);

static void sim_globfree(glob_t *found)
{
    sim_free(found->gl_pathv);
}
REPLACE(globfree);

static int sim_open(const char *path, int flags, ...)
{
    struct location file;

    TIDE_ASSERT((flags & (O_APPEND | O_DSYNC)) == 0);
    os_preempt();
    if ((flags & (O_CREAT | O_TRUNC)) != 0 && !disk_admits_change(false))
        return -1;
    file = locate(AT_FDCWD, path);
    if ((flags & O_CREAT) != 0 && (file.inode == NULL || (flags & O_EXCL) != 0) &&
        create(&file, false) != 0)
        return -1;
    if (file.inode == NULL)
        return os_error(ENOENT);
    if ((flags & O_DIRECTORY) != 0 && !file.inode->is_directory)
        return os_error(ENOTDIR);
    if ((flags & O_TRUNC) != 0)
        inode_resize(file.inode, 0);
    file.inode->opens++;
    return os_descriptor_new((struct descriptor){.inode = file.inode});
}
REPLACE(open);

static int sim_mkostemp(char *path, int flags)
{
    for (char *letter = path + strlen(path) - strlen("XXXXXX"); *letter != '\0'; letter++)
        *letter = (char)sim_between('a', 'z');
    return sim_open(path, flags | O_CREAT | O_EXCL);
}
REPLACE(mkostemp);
REPLACE_WITH_NOOP(fopen); /* The server uses it only for /proc. */

/* ---- Names ---- */

static int sim_mkdir(const char *path, mode_t mode)
{
    struct location directory;

    (void)mode;
    if (locate(AT_FDCWD, path).inode == NULL && !disk_admits_change(true))
        return -1;
    directory = locate(AT_FDCWD, path);
    return create(&directory, true);
}
REPLACE(mkdir);

static int sim_unlinkat(int at, const char *path, int flags)
{
    struct location file;

    if (!disk_admits_change(false))
        return -1;
    file = locate(at, path);
    if (file.inode == NULL)
        return os_error(ENOENT);
    if (file.inode->is_directory != (flags == AT_REMOVEDIR))
        return os_error(file.inode->is_directory ? EISDIR : ENOTDIR);
    if (file.inode->entries.first != NULL)
        return os_error(ENOTEMPTY);
    directory_set(file.directory, file.name, NULL, false);
    return 0;
}
REPLACE(unlinkat);

static int sim_unlink(const char *path)
{
    return sim_unlinkat(AT_FDCWD, path, 0);
}
REPLACE(unlink);

static int sim_rmdir(const char *path)
{
    return sim_unlinkat(AT_FDCWD, path, AT_REMOVEDIR);
}
REPLACE(rmdir);

static int sim_linkat(int from_at, const char *from_path, int to_at, const char *to_path, int flags)
{
    struct location from, to;

    (void)flags;
    if (!disk_admits_change(false))
        return -1;
    from = locate(from_at, from_path);
    to = locate(to_at, to_path);
    if (from.inode == NULL || to.directory == NULL)
        return os_error(ENOENT);
    if (to.inode != NULL)
        return os_error(EEXIST);
    directory_set(to.directory, to.name, from.inode, false);
    return 0;
}
REPLACE(linkat);

static int sim_rename(const char *from_path, const char *to_path)
{
    struct location from, to;

    if (!disk_admits_change(false))
        return -1;
    from = locate(AT_FDCWD, from_path);
    to = locate(AT_FDCWD, to_path);
    if (from.inode == NULL || to.directory == NULL)
        return os_error(ENOENT);
    if (from.inode == to.inode)
        return 0;
    if (to.inode != NULL && to.inode->entries.first != NULL)
        return os_error(ENOTEMPTY);
    directory_set(to.directory, to.name, from.inode, false);
    directory_set(from.directory, from.name, NULL, true);
    return 0;
}
REPLACE(rename);

/* ---- Attributes ---- */

static int sim_fstatat(int at, const char *path, struct stat *out, int flags)
{
    const struct inode *inode = locate(at, path).inode;

    (void)flags;
    if (inode == NULL)
        return os_error(ENOENT);
    *out = (struct stat){
        .st_ino = inode->number,
        .st_mode = (inode->is_directory ? S_IFDIR : S_IFREG) | S_IRWXU,
        .st_nlink = (nlink_t)inode->links,
        .st_size = (off_t)inode->data.len,
        .st_mtim = {inode->modified_us / SIM_SECOND, inode->modified_us % SIM_SECOND * 1000}};
    out->st_ctim = out->st_mtim;
    return 0;
}
REPLACE(fstatat);

static int sim_stat(const char *path, struct stat *out)
{
    return sim_fstatat(AT_FDCWD, path, out, 0);
}
REPLACE(stat);

static int sim_fstat(int fd, struct stat *out)
{
    return sim_fstatat(fd, "", out, 0);
}
REPLACE(fstat);

static int sim_access(const char *path, int mode)
{
    (void)mode;
    return locate(AT_FDCWD, path).inode == NULL ? os_error(ENOENT) : 0;
}
REPLACE(access);

static int sim_utimensat(int at, const char *path, const struct timespec times[2], int flags)
{
    struct inode *inode = locate(at, path).inode;

    TIDE_ASSERT(times == NULL && flags == 0);
    if (inode == NULL)
        return os_error(ENOENT);
    inode_touch(inode);
    return 0;
}
REPLACE(utimensat);

static int sim_statvfs(const char *path, struct statvfs *out)
{
    *out = (struct statvfs){.f_frsize = 1, .f_blocks = DISK_BYTES};
    if (os_process->machine->disk_fault != SIM_DISK_FULL)
        out->f_bavail = (fsblkcnt_t)(DISK_BYTES - sim_usage(os_process->machine, SIM_DISK_BYTES));
    return sim_access(path, F_OK);
}
REPLACE(statvfs);

static int sim_statfs(const char *path, struct statfs *out)
{
    *out = (struct statfs){0};
    return sim_access(path, F_OK);
}
REPLACE(statfs);

/* ---- Listings are snapshots ---- */

struct listing {
    int fd;
    size_t left;
    struct dirent entries[];
};

static DIR *sim_opendir(const char *path)
{
    const int fd = sim_open(path, O_DIRECTORY);
    struct listing *listing;
    size_t count = 0;

    if (fd < 0)
        return NULL;
    EACH (entry, entry, os_descriptor(fd)->inode->entries)
        count++;
    listing = sim_calloc(1, sizeof(*listing) + count * sizeof(struct dirent));
    listing->fd = fd;
    EACH (entry, entry, os_descriptor(fd)->inode->entries)
        memcpy(listing->entries[listing->left++].d_name, entry->name, strlen(entry->name) + 1);
    return (DIR *)listing;
}
REPLACE(opendir);

static struct dirent *sim_readdir(DIR *dir)
{
    struct listing *listing = (void *)dir;

    return listing->left == 0 ? NULL : &listing->entries[--listing->left];
}
REPLACE(readdir);

static int sim_dirfd(DIR *dir)
{
    return ((struct listing *)dir)->fd;
}
REPLACE(dirfd);

static int sim_closedir(DIR *dir)
{
    sim_close(sim_dirfd(dir));
    sim_free(dir);
    return 0;
}
REPLACE(closedir);
