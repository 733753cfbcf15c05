/* Lets an ingester begin again with nothing but its stores. */
#define _GNU_SOURCE /* realpath() */
#include "offline_private.h"

#include "tide/base/file.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>

#define PATH_BYTES 4200u
#define FOLDER_PREFIX "set-aside-"

static bool stays(const char *name)
{
    static const char *const names[] = {".", "..", "blocks", "LOCK", "lost+found"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return tide_slice_starts(tide_slice_str(name), TIDE_SLICE(FOLDER_PREFIX));
}

/* Returns whether a path, or one of the folders that it names on its way, is the given file. */
static bool passes_through(const char *path, const struct stat *file)
{
    char prefix[PATH_BYTES];

    snprintf(prefix, sizeof(prefix), "%s", path);
    for (;;) {
        char *slash = strrchr(prefix, '/');
        struct stat found;

        if (stat(prefix, &found) == 0 && found.st_dev == file->st_dev &&
            found.st_ino == file->st_ino)
            return true;
        if (slash == NULL)
            return false;
        *slash = '\0';
    }
}

/* Returns whether a store would be lost if an entry of the data directory were moved. A store's
 * address may pass through a link in the data directory, or through a link into it. */
static bool leads_to_store(const char *entry, const char *const *stores, size_t store_count)
{
    struct stat file;

    if (stat(entry, &file) != 0)
        return false;
    for (size_t i = 0; i < store_count; i++) {
        char resolved[PATH_MAX];

        if (stores[i] == NULL)
            continue;
        if (passes_through(stores[i], &file))
            return true;
        if (realpath(stores[i], resolved) != NULL && passes_through(resolved, &file))
            return true;
    }
    return false;
}

static enum tide_err move_all(const char *data_dir, const char *const *stores, size_t store_count,
                              const char *folder, struct tide_diag *diag)
{
    DIR *dir = opendir(data_dir);
    const struct dirent *entry;
    enum tide_err err = TIDE_OK;

    if (dir == NULL)
        return tide_file_failure(diag, "open", data_dir, errno);
    while (err == TIDE_OK && (entry = readdir(dir)) != NULL) {
        char from[2 * PATH_BYTES], to[2 * PATH_BYTES];

        snprintf(from, sizeof(from), "%s/%s", data_dir, entry->d_name);
        if (stays(entry->d_name) || leads_to_store(from, stores, store_count))
            continue;
        snprintf(to, sizeof(to), "%s/%s", folder, entry->d_name);
        err = tide_file_rename(from, to, diag);
    }
    closedir(dir);
    return err;
}

enum tide_err tide_offline_set_aside(const char *data_dir, const char *const *stores,
                                     size_t store_count, FILE *out, struct tide_diag *diag)
{
    char folder[PATH_BYTES];
    enum tide_err err;

    snprintf(folder, sizeof(folder), "%s/" FOLDER_PREFIX "XXXXXX", data_dir);
    if (mkdtemp(folder) == NULL)
        return tide_file_failure(diag, "create", folder, errno);
    err = move_all(data_dir, stores, store_count, folder, diag);
    if (err == TIDE_OK)
        err = tide_file_sync_dir(folder, diag);
    if (err == TIDE_OK)
        err = tide_file_sync_dir(data_dir, diag);
    if (err == TIDE_OK)
        fprintf(out, "Moved all but the stores to %s.\n", folder);
    return err;
}
