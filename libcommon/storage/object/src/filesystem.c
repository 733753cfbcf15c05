/* A local folder as object store: the object "a/b" is the file FOLDER/a/b. Files are written to
 * FOLDER/"in progress", a name that no object can have because of its blank, and moved when they
 * are complete and synced. */
#include "object_private.h"

#include "tide/base/clock.h"
#include "tide/base/clock_offset.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define COPY_BYTES ((size_t)1 << 20)
/* Files in progress that have not changed for this long are deleted. They are left over from a
 * process that ended; other processes may be using the same folder. */
#define ABANDONED_MS (INT64_C(24) * 3600 * 1000)

struct folder {
    struct tide_objects objects;
    char path[];
};

static struct folder *folder_of(struct tide_objects *objects)
{
    return (struct folder *)objects;
}

static char *joined(const char *folder, const char *name)
{
    size_t bytes = strlen(folder) + strlen(name) + 2;
    char *path = tide_mem_alloc(bytes);

    if (path != NULL)
        snprintf(path, bytes, "%s/%s", folder, name);
    return path;
}

static bool is_missing(int error)
{
    return error == ENOENT || error == ENOTDIR;
}

/* ---- Putting ---- */

static enum tide_err copy(const char *from, const char *to, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    struct tide_blob file = {0};
    struct tide_buf piece = {0};
    enum tide_err err = tide_blob_open_file(from, &file, diag);

    if (err == TIDE_OK)
        err = tide_file_writer_begin(to, &writer, diag);
    for (uint64_t at = 0; err == TIDE_OK && at < file.size; at += piece.len) {
        piece.len = 0;
        err = file.read(file.context, at,
                        file.size - at < COPY_BYTES ? (size_t)(file.size - at) : COPY_BYTES, &piece,
                        diag);
        if (err == TIDE_OK)
            err = tide_file_writer_add(writer, tide_buf_view(&piece), diag);
    }
    if (err == TIDE_OK)
        err = tide_file_writer_commit(writer, diag);
    else
        tide_file_writer_abort(writer);
    tide_buf_deinit(&piece);
    tide_blob_close(&file);
    return err;
}

/* Creates a durable file with the content of `from`: a hard link if possible, otherwise a copy. */
static enum tide_err link_or_copy(const char *from, const char *to, struct tide_diag *diag)
{
    struct stat info;
    enum tide_err err = TIDE_OK;
    int fd = open(from, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return tide_file_failure(diag, "open", from, errno);
    if (fstat(fd, &info) != 0)
        err = tide_file_failure(diag, "inspect", from, errno);
    else if (!S_ISREG(info.st_mode))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s is not a regular file", from);
    else
        err = tide_file_sync(fd, from, diag);
    close(fd);
    if (err != TIDE_OK)
        return err;
    if (linkat(AT_FDCWD, from, AT_FDCWD, to, AT_SYMLINK_FOLLOW) == 0) {
        /* The age of an object counts from when it was put, not from when the file was written. */
        if (utimensat(AT_FDCWD, to, NULL, 0) == 0)
            return TIDE_OK;
        unlink(to);
    }
    return copy(from, to, diag);
}

/* Syncs all folders on the path to an object, the deepest first. This includes existing ones,
 * because the process that created them may not have synced them yet. */
static enum tide_err sync_folders(char *path, size_t root_len, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (char *slash = strrchr(path + root_len, '/'); err == TIDE_OK && slash != NULL;
         slash = strrchr(path + root_len, '/')) {
        *slash = '\0';
        err = tide_file_sync_dir(path, diag);
    }
    return err;
}

static enum tide_err make_folder_of(char *path, struct tide_diag *diag)
{
    char *slash = strrchr(path, '/');
    enum tide_err err;

    *slash = '\0';
    err = tide_file_mkdirs(path, diag);
    *slash = '/';
    return err;
}

static enum tide_err folder_put(struct tide_objects *objects, const char *name, const char *from,
                                struct tide_diag *diag)
{
    struct folder *folder = folder_of(objects);
    char unique[80];
    char *to = joined(folder->path, name);
    char *unfinished = NULL;
    uint64_t random[2] = {0};
    enum tide_err err = tide_random_bytes(random, sizeof(random), diag);

    /* Machines and containers that share the folder may have equal process ids and clocks. */
    snprintf(unique, sizeof(unique), TIDE_OBJECT_UNFINISHED "/%016" PRIx64 "%016" PRIx64, random[0],
             random[1]);
    unfinished = joined(folder->path, unique);
    if (to == NULL || unfinished == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = make_folder_of(unfinished, diag);
    if (err == TIDE_OK)
        err = make_folder_of(to, diag);
    if (err == TIDE_OK)
        err = link_or_copy(from, unfinished, diag);
    if (err != TIDE_OK)
        goto done;
    err = tide_file_rename(unfinished, to, diag);
    /* The temporary name still exists after a failure, and if both names were links to the same
     * file, because rename() then does nothing. */
    unlink(unfinished);
    if (err == TIDE_OK)
        err = sync_folders(to, strlen(folder->path), diag);

done:
    tide_mem_free(unfinished);
    tide_mem_free(to);
    return err;
}

static enum tide_err folder_copy(struct tide_objects *objects, const char *from, const char *to,
                                 struct tide_diag *diag)
{
    char *path = joined(folder_of(objects)->path, from);
    const enum tide_err err =
        path == NULL ? TIDE_ERR_NO_MEMORY : folder_put(objects, to, path, diag);

    tide_mem_free(path);
    return err;
}

/* ---- Reading and removing ---- */

static enum tide_err folder_get(struct tide_objects *objects, const char *name,
                                struct tide_blob *out, struct tide_diag *diag)
{
    char *path = joined(folder_of(objects)->path, name);
    struct stat info;
    enum tide_err err;

    if (path == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (stat(path, &info) == 0 && S_ISDIR(info.st_mode))
        err = tide_file_failure(diag, "open", path, ENOENT);
    else
        err = tide_blob_open_bounded(path, out, diag);
    tide_mem_free(path);
    return err;
}

static enum tide_err folder_remove(struct tide_objects *objects, const char *name,
                                   struct tide_diag *diag)
{
    struct folder *folder = folder_of(objects);
    char *path = joined(folder->path, name);
    struct stat info;
    enum tide_err err = TIDE_OK;

    if (path == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (unlink(path) == 0) {
        *strrchr(path, '/') = '\0';
        err = tide_file_sync_dir(path, diag);
    } else if (!is_missing(errno) && (stat(path, &info) != 0 || !S_ISDIR(info.st_mode))) {
        err = tide_file_failure(diag, "remove", path, errno);
    }
    tide_mem_free(path);
    return err;
}

/* ---- Listing ---- */

struct walk {
    char *path; /* Path of the folder and a slash, with room for a name. */
    char *name; /* Points into path. */
    const char *prefix;
    tide_objects_sink sink;
    void *context;
    bool enough;
};

/* Returns whether an object with this name, or one inside a folder with this name, can begin with
 * the prefix. */
static bool may_match(const struct walk *walk, bool is_folder)
{
    size_t len = strlen(walk->name);
    size_t prefix_len = strlen(walk->prefix);

    if (len >= prefix_len)
        return memcmp(walk->name, walk->prefix, prefix_len) == 0;
    return is_folder && memcmp(walk->name, walk->prefix, len) == 0 && walk->prefix[len] == '/';
}

static enum tide_err walk_folder(struct walk *walk, struct tide_diag *diag);

/* Processes the file or folder that walk->path names. */
static enum tide_err walk_entry(struct walk *walk, struct tide_diag *diag)
{
    struct stat info;

    if (stat(walk->path, &info) != 0) /* Ignores it if it has been deleted in the meantime. */
        return is_missing(errno) ? TIDE_OK : tide_file_failure(diag, "inspect", walk->path, errno);
    if (!may_match(walk, S_ISDIR(info.st_mode)))
        return TIDE_OK;
    if (S_ISDIR(info.st_mode))
        return walk_folder(walk, diag);
    if (S_ISREG(info.st_mode))
        walk->enough = !walk->sink(walk->context, walk->name, (uint64_t)info.st_size,
                                   tide_clock_wall_ms_of(info.st_mtim));
    return TIDE_OK;
}

/* The recursion is as deep as a name has components. */
static enum tide_err walk_folder(struct walk *walk, struct tide_diag *diag)
{
    size_t len = strlen(walk->name);
    DIR *dir = opendir(walk->path);
    enum tide_err err = TIDE_OK;

    if (dir == NULL)
        return is_missing(errno) ? TIDE_OK
                                 : tide_file_failure(diag, "open directory", walk->path, errno);
    while (err == TIDE_OK && !walk->enough) {
        const struct dirent *entry;

        errno = 0;
        entry = readdir(dir); /* Safe, because no other thread uses dir. */
        if (entry == NULL) {
            if (errno != 0)
                err = tide_file_failure(diag, "read directory", walk->path, errno);
            break;
        }
        if (len + 1 + strlen(entry->d_name) > TIDE_OBJECT_NAME_BYTES_MAX)
            continue;
        snprintf(walk->name + len, TIDE_OBJECT_NAME_BYTES_MAX + 1 - len, "%s%s", len > 0 ? "/" : "",
                 entry->d_name);
        /* Skips names that are not objects, such as "in progress" and "..". */
        if (tide_object_name_ok(walk->name))
            err = walk_entry(walk, diag);
        walk->name[len] = '\0';
    }
    closedir(dir);
    return err;
}

static enum tide_err folder_list(struct tide_objects *objects, const char *prefix,
                                 tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    const char *root = folder_of(objects)->path;
    size_t root_len = strlen(root);
    const char *slash = strrchr(prefix, '/');
    struct walk walk = {.prefix = prefix, .sink = sink, .context = context};
    enum tide_err err;

    walk.path = tide_mem_new(root_len + 1 + TIDE_OBJECT_NAME_BYTES_MAX + 1);
    if (walk.path == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(walk.path, root, root_len);
    walk.path[root_len] = '/';
    walk.name = walk.path + root_len + 1;
    if (slash != NULL) /* Objects outside this folder cannot match. */
        memcpy(walk.name, prefix, (size_t)(slash - prefix));
    err = walk_folder(&walk, diag);
    tide_mem_free(walk.path);
    return err;
}

/* ---- Opening ---- */

/* Ignores errors, because files left here only take space. */
static void sweep_abandoned(const char *folder)
{
    char *path = joined(folder, TIDE_OBJECT_UNFINISHED);
    DIR *dir = path == NULL ? NULL : opendir(path);
    const struct dirent *entry;
    struct stat info;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        /* For a hard link, only the change time shows when it was created. */
        if (fstatat(dirfd(dir), entry->d_name, &info, 0) == 0 && S_ISREG(info.st_mode) &&
            tide_clock_wall_ms_of(info.st_ctim) < tide_clock_wall_ms() - ABANDONED_MS)
            unlinkat(dirfd(dir), entry->d_name, 0);
    }
    if (dir != NULL)
        closedir(dir);
    tide_mem_free(path);
}

static void folder_close(struct tide_objects *objects)
{
    tide_mem_free(folder_of(objects));
}

enum tide_err tide__folder_open(const char *path, bool make, struct tide_objects **out,
                                struct tide_diag *diag)
{
    static const struct tide_objects_backend kind = {.put = folder_put,
                                                     .copy = folder_copy,
                                                     .get = folder_get,
                                                     .remove = folder_remove,
                                                     .list = folder_list,
                                                     .close = folder_close};
    size_t path_bytes = strlen(path) + 1;
    struct folder *folder = tide_mem_new(sizeof(*folder) + path_bytes);
    enum tide_err err;

    if (folder == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot open %s: out of memory", path);
    err = make ? tide_file_mkdirs(path, diag) : TIDE_OK;
    if (err != TIDE_OK) {
        tide_mem_free(folder);
        return err;
    }
    memcpy(folder->path, path, path_bytes);
    folder->objects.kind = &kind;
    sweep_abandoned(folder->path);
    *out = &folder->objects;
    return TIDE_OK;
}
