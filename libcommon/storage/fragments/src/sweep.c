/* Removes the fragments that are no longer needed. It asks the files themselves what is needed, so
 * there is no count of references that a crash could leave wrong. */
#include "fragments_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Both are sorted ids, as uint64_t. */
struct needed {
    struct tide_buf by_file;
    struct tide_buf by_readers;
};

static void sort_ids(struct tide_buf *ids)
{
    tide_sort(ids->ptr, ids->len / sizeof(uint64_t), sizeof(uint64_t), tide_compare_u64);
}

static bool has_id(const struct tide_buf *ids, uint64_t id)
{
    return ids->len > 0 &&
           bsearch(&id, ids->ptr, ids->len / sizeof(id), sizeof(id), tide_compare_u64) != NULL;
}

static enum tide_err find_needed(const char *dir, const char *name, struct needed *needed,
                                 struct tide_diag *diag)
{
    char path[TIDE__FRAGMENT_PATH_BYTES];
    struct tide_fragment_reader *reader = NULL;
    enum tide_err err;

    (void)snprintf(path, sizeof(path), "%s%s", dir, name);
    err = tide_fragment_reader_open(path, &reader, diag);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < reader->count; i++)
        tide_buf_add(&needed->by_file, &reader->fragments[i].id, sizeof(uint64_t));
    tide_fragment_reader_close(reader);
    tide__fragments_being_read(dir, &needed->by_readers);
    if (needed->by_file.failed || needed->by_readers.failed)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot sweep %s: out of memory", dir);
    sort_ids(&needed->by_file);
    sort_ids(&needed->by_readers);
    return TIDE_OK;
}

/* Gets the id from a name with the prefix of fragments. Returns false for a temporary file. */
static bool parse_id(const char *name, uint64_t *id)
{
    char canonical[sizeof(TIDE__FRAGMENT_PREFIX) + 16];

    *id = strtoull(name + strlen(TIDE__FRAGMENT_PREFIX), NULL, 16);
    (void)snprintf(canonical, sizeof(canonical), TIDE__FRAGMENT_NAME_FORMAT,
                   (unsigned long long)*id);
    return strcmp(name, canonical) == 0;
}

static enum tide_err remove_others(const char *dir, const struct needed *needed, bool *is_complete,
                                   struct tide_diag *diag)
{
    DIR *listing = opendir(dir);
    const struct dirent *entry;
    enum tide_err err = TIDE_OK;

    if (listing == NULL)
        return tide_file_failure(diag, "open directory", dir, errno);
    while ((entry = readdir(listing)) != NULL) { /* NOLINT(concurrency-mt-unsafe): it is ours. */
        char path[TIDE__FRAGMENT_PATH_BYTES + sizeof(entry->d_name)];
        uint64_t id = 0;
        bool is_fragment;

        if (!tide_slice_starts(tide_slice_str(entry->d_name), TIDE_SLICE(TIDE__FRAGMENT_PREFIX)))
            continue;
        is_fragment = parse_id(entry->d_name, &id);
        if (is_fragment && has_id(&needed->by_file, id))
            continue;
        if (is_fragment && has_id(&needed->by_readers, id)) {
            *is_complete = false;
            continue;
        }
        (void)snprintf(path, sizeof(path), "%s%s", dir, entry->d_name);
        if (unlink(path) != 0 && errno != ENOENT)
            err = tide_file_failure(diag, "remove", path, errno);
    }
    (void)closedir(listing);
    return err;
}

enum tide_err tide_fragments_sweep(const char *dir, const char *name, bool *is_complete,
                                   struct tide_diag *diag)
{
    struct needed needed = {0};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(tide__fragment_dir_len(dir) == strlen(dir));
    *is_complete = true;
    if (name != NULL)
        err = find_needed(dir, name, &needed, diag);
    if (err == TIDE_OK)
        err = remove_others(dir, &needed, is_complete, diag);
    tide_buf_deinit(&needed.by_file);
    tide_buf_deinit(&needed.by_readers);
    return err;
}
