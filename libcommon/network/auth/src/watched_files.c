/* Reads the files that the web configuration names, and detects changes to them. */
#include "auth_private.h"

#include "tide/base/file.h"

#define FILE_BYTES_MAX ((size_t)16 << 20)

/* Returns the path as the process can open it: relative ones begin in the folder of the main file.
 */
static char *resolve(struct tide__files *files, struct tide_slice path)
{
    const char *slash = strrchr(files->main_path, '/');

    if (files->count == 0 || path.ptr[0] == '/' || slash == NULL)
        return tide_arena_printf(files->arena, "%.*s", TIDE_SLICE_ARGS(path));
    return tide_arena_printf(files->arena, "%.*s/%.*s", (int)(slash - files->main_path),
                             files->main_path, TIDE_SLICE_ARGS(path));
}

enum tide_err tide__files_watch(struct tide__files *files, struct tide_slice path,
                                const char **resolved, struct tide_diag *diag)
{
    struct tide__file *file = &files->list[files->count];

    if (files->count == TIDE__FILES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "more than %u files are named",
                             TIDE__FILES_MAX);
    file->path = resolve(files, path);
    if (file->path == NULL)
        return TIDE_ERR_NO_MEMORY;
    files->count++;
    file->exists = stat(file->path, &file->seen) == 0;
    *resolved = file->path;
    return TIDE_OK;
}

enum tide_err tide__files_read(struct tide__files *files, struct tide_slice path,
                               struct tide_buf *out, struct tide_diag *diag)
{
    const char *resolved = NULL;
    const enum tide_err err = tide__files_watch(files, path, &resolved, diag);

    return err == TIDE_OK ? tide_file_read(resolved, FILE_BYTES_MAX, out, diag) : err;
}

bool tide__files_changed(const struct tide__files *files)
{
    for (size_t i = 0; i < files->count; i++) {
        const struct tide__file *file = &files->list[i];
        struct stat now;
        const bool exists = stat(file->path, &now) == 0;

        if (exists != file->exists)
            return true;
        if (exists && (now.st_ino != file->seen.st_ino || now.st_size != file->seen.st_size ||
                       now.st_mtim.tv_sec != file->seen.st_mtim.tv_sec ||
                       now.st_mtim.tv_nsec != file->seen.st_mtim.tv_nsec))
            return true;
    }
    return false;
}
