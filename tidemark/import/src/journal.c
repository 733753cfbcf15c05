/* The journal says how far each task is stored, so that a later run need not send it again.
 *
 * The position of a task is the number of series, in the order of the merge, that the server has
 * acknowledged completely, or IMPORT_TASK_DONE. The file has a first line that identifies it, and
 * then a line for each advance: the id of the task, its position and a checksum, in hexadecimal.
 * The last valid line of a task counts.
 *
 * A position that is too low only makes samples go out again, and the server stores them once. A
 * position that is too high would lose samples. Therefore the file is never synced, but a line
 * counts only with the right checksum. Each line begins with its newline, so a torn line does not
 * spoil the next one. */
#include "import_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define FIRST_LINE "tidemark import state 1"
/* A month of lines from all threads. */
#define FILE_BYTES_MAX ((size_t)256 << 20)

struct entry {
    struct tide_map_node node;
    uint64_t position;
};

/* Lines that were written with other options have a wrong checksum, too. */
static uint64_t checksum(const struct import_journal *journal, uint64_t task, uint64_t position)
{
    const uint64_t words[] = {task, position};

    return tide_hash64(TIDE_MAP_KEY(words), journal->fingerprint);
}

static enum tide_err read_lines(struct import_journal *journal, char *text)
{
    for (char *line = strchr(text, '\n'); line != NULL; line = strchr(line + 1, '\n')) {
        char *at = line;
        const uint64_t task = strtoull(at, &at, 16);
        const uint64_t position = strtoull(at, &at, 16);
        struct entry *entry = tide_map_get(&journal->positions, TIDE_MAP_KEY(task));

        if (strtoull(at, NULL, 16) != checksum(journal, task, position))
            continue;
        if (entry == NULL)
            entry = tide_map_add(&journal->positions, TIDE_MAP_KEY(task), sizeof(*entry));
        if (entry == NULL)
            return TIDE_ERR_NO_MEMORY;
        entry->position = position;
    }
    return TIDE_OK;
}

static void default_path(struct import_journal *journal)
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    struct tide_buf *path = &journal->path;

    if (state != NULL && state[0] != '\0')
        tide_buf_printf(path, "%s/tidemark%c", state, '\0');
    else
        tide_buf_printf(path, "%s/.local/state/tidemark%c", home != NULL ? home : "", '\0');
    if (path->failed)
        return;
    (void)!tide_file_mkdirs((const char *)path->ptr, NULL); /* The first write reports a failure. */
    path->len--;
    tide_buf_printf(path, "/import-%016" PRIx64, journal->fingerprint);
}

enum tide_err tide__import_journal_open(const struct tide_import_options *options,
                                        struct import_journal *journal, struct tide_diag *diag)
{
    struct tide_buf text = {0};
    const char *path;
    enum tide_err err;

    TIDE_ASSERT(journal->positions.count == 0);
    journal->fingerprint = options->fingerprint;
    if (options->state_path != NULL)
        tide_buf_str(&journal->path, options->state_path);
    else
        default_path(journal);
    tide_buf_byte(&journal->path, 0);
    path = (const char *)journal->path.ptr;
    if (journal->path.failed || access(path, F_OK) != 0)
        return tide_buf_ok(&journal->path);
    err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);
    if (err == TIDE_OK && text.len > 0 &&
        !tide_slice_starts(tide_buf_view(&text), TIDE_SLICE(FIRST_LINE)))
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s is not the state of an import: choose another --state", path);
    tide_buf_byte(&text, 0);
    if (err == TIDE_OK)
        err = text.failed ? TIDE_ERR_NO_MEMORY : read_lines(journal, (char *)text.ptr);
    if (journal->positions.count > 0)
        printf("resuming from %s; remove it to start again\n", path);
    tide_buf_deinit(&text);
    return err;
}

uint64_t tide__import_journal_get(const struct import_journal *journal, uint64_t task)
{
    const struct entry *entry = tide_map_get(&journal->positions, TIDE_MAP_KEY(task));

    return entry == NULL ? 0 : entry->position;
}

void tide__import_journal_put(struct import_journal *journal, uint64_t task, uint64_t position)
{
    const char *path = (const char *)journal->path.ptr;
    FILE *file = fopen(path, "a");

    TIDE_ASSERT(position > 0);
    /* This is one write(), so the lines of several threads do not mix. */
    if (file != NULL)
        fprintf(file, "%s\n%" PRIx64 " %" PRIx64 " %" PRIx64, ftell(file) == 0 ? FIRST_LINE : "",
                task, position, checksum(journal, task, position));
    if ((file == NULL || fclose(file) != 0) && !atomic_exchange(&journal->is_unwritable, true))
        fprintf(stderr,
                "tidemark import: cannot write %s: %s; the import continues, but cannot be resumed "
                "(--state)\n",
                path, strerror(errno));
}

void tide__import_journal_close(struct import_journal *journal, bool removes)
{
    struct stat info;

    if (removes && stat((const char *)journal->path.ptr, &info) == 0 && S_ISREG(info.st_mode))
        unlink((const char *)journal->path.ptr); /* Not /dev/null. */
    tide_map_clear(&journal->positions, tide_mem_free);
    tide_buf_deinit(&journal->path);
}
