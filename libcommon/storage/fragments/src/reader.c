/* Reads the content of plain and of fragmented files.
 *
 * A plain file stays readable through its descriptor. A large file has thousands of fragments, so
 * those are opened one at a time. Instead, the process has a list of its open readers, and a sweep
 * spares their fragments. */
#include "fragments_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#define MAGIC_BYTES (sizeof(TIDE__ROOT_MAGIC) - 1)
#define ENTRY_BYTES 16u
/* That is four million fragments, or some TiB of content. */
#define ROOT_BYTES_MAX ((uint64_t)64 << 20)

static struct {
    pthread_mutex_t lock; /* Guards the list. No lock is taken while it is held. */
    struct tide_list list;
} open_readers = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* ---- The root ---- */

static enum tide_err damaged_root(const struct tide_fragment_reader *reader, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the list of fragments is damaged",
                         reader->path);
}

static enum tide_err decode_entries(struct tide_fragment_reader *reader, struct tide_reader *r,
                                    struct tide_diag *diag)
{
    reader->count = r->rest.len / ENTRY_BYTES;
    reader->fragments = tide_mem_array(reader->count, sizeof(*reader->fragments));
    if (reader->fragments == NULL)
        return TIDE_ERR_NO_MEMORY;
    reader->bytes = 0;
    for (size_t i = 0; i < reader->count; i++) {
        struct tide__fragment *fragment = &reader->fragments[i];

        fragment->id = tide_get_u64(r);
        fragment->bytes = tide_get_u32(r);
        fragment->crc = tide_get_u32(r);
        fragment->offset = reader->bytes;
        if (fragment->bytes == 0 || fragment->bytes > TIDE__FRAGMENT_BYTES_MAX)
            return damaged_root(reader, diag);
        reader->bytes += fragment->bytes;
    }
    return tide_get_end(r) == TIDE_OK ? TIDE_OK : damaged_root(reader, diag);
}

static enum tide_err decode_root(struct tide_fragment_reader *reader, struct tide_slice root,
                                 struct tide_diag *diag)
{
    struct tide_reader whole = tide_reader(root);
    const struct tide_slice checked = tide_get_slice(&whole, root.len - sizeof(uint32_t));
    struct tide_reader r = tide_reader(checked);
    uint32_t version;

    (void)tide_get_slice(&r, MAGIC_BYTES);
    version = tide_get_u32(&r);
    if (version == 0 || tide_get_u32(&whole) != tide_crc32c(0, checked))
        return damaged_root(reader, diag);
    if (version > TIDE__ROOT_VERSION)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "%s: a newer version of Tidemark has written this list of fragments "
                             "(version %u, this program reads %u): upgrade this process",
                             reader->path, version, TIDE__ROOT_VERSION);
    return decode_entries(reader, &r, diag);
}

/* Turns the reader of a root's own bytes into that of its fragments. */
static enum tide_err read_root(struct tide_fragment_reader *reader, struct tide_diag *diag)
{
    const size_t len = (size_t)reader->bytes;
    uint8_t *root;
    enum tide_err err;

    if (reader->bytes < MAGIC_BYTES || reader->bytes > ROOT_BYTES_MAX)
        return damaged_root(reader, diag);
    root = tide_mem_alloc(len);
    if (root == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_fragment_reader_read(reader, 0, root, len, diag);
    if (err == TIDE_OK)
        err = decode_root(reader, (struct tide_slice){root, len}, diag);
    tide_mem_free(root);
    if (err != TIDE_OK)
        return err;
    (void)close(reader->fd);
    reader->fd = -1;
    pthread_mutex_lock(&open_readers.lock);
    tide_list_push_back(&open_readers.list, &reader->node);
    reader->is_listed = true;
    pthread_mutex_unlock(&open_readers.lock);
    return TIDE_OK;
}

/* ---- Opening and closing ---- */

enum tide_err tide_fragment_reader_adopt(int fd, uint64_t bytes, const char *name,
                                         struct tide_fragment_reader **out)
{
    struct tide_fragment_reader *reader = tide_mem_new(sizeof(*reader));

    if (reader == NULL) {
        (void)close(fd);
        return TIDE_ERR_NO_MEMORY;
    }
    reader->fd = fd;
    reader->bytes = bytes;
    reader->path = tide_strdup(name);
    if (reader->path == NULL) {
        tide_fragment_reader_close(reader);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = reader;
    return TIDE_OK;
}

/* Finds the size of a file that was just opened, and whether it is a root. */
static enum tide_err inspect(struct tide_fragment_reader *reader, struct tide_diag *diag)
{
    uint8_t magic[MAGIC_BYTES] = {0};
    struct stat info;
    enum tide_err err;

    if (fstat(reader->fd, &info) != 0)
        return tide_file_failure(diag, "inspect", reader->path, errno);
    reader->bytes = (uint64_t)info.st_size;
    err = tide__fragment_pread(reader->fd, reader->path, 0, magic, MAGIC_BYTES, reader->retries,
                               diag);
    if (err != TIDE_OK || memcmp(magic, TIDE__ROOT_MAGIC, MAGIC_BYTES) != 0)
        return err;
    return read_root(reader, diag);
}

enum tide_err tide__fragment_reader_open(const char *path, unsigned retries,
                                         struct tide_fragment_reader **out, struct tide_diag *diag)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct tide_fragment_reader *reader = NULL;
    enum tide_err err;

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    err = tide_fragment_reader_adopt(fd, 0, path, &reader);
    if (err == TIDE_OK) {
        reader->retries = retries;
        err = inspect(reader, diag);
    }
    if (err == TIDE_OK)
        *out = reader;
    else
        tide_fragment_reader_close(reader);
    if (err == TIDE_ERR_NO_MEMORY)
        tide_diag_set(diag, "cannot read %s: out of memory", path);
    return err;
}

enum tide_err tide_fragment_reader_open(const char *path, struct tide_fragment_reader **out,
                                        struct tide_diag *diag)
{
    return tide__fragment_reader_open(path, 0, out, diag);
}

void tide_fragment_reader_close(struct tide_fragment_reader *reader)
{
    if (reader == NULL)
        return;
    if (reader->is_listed) {
        pthread_mutex_lock(&open_readers.lock);
        tide_list_remove(&open_readers.list, &reader->node);
        pthread_mutex_unlock(&open_readers.lock);
    }
    if (reader->fd >= 0)
        (void)close(reader->fd);
    tide_frame_reader_deinit(&reader->frames);
    tide_mem_free(reader->fragments);
    tide_mem_free(reader->path);
    tide_mem_free(reader);
}

void tide__fragments_being_read(const char *dir, struct tide_buf *ids)
{
    pthread_mutex_lock(&open_readers.lock);
    for (struct tide_list_node *node = open_readers.list.first; node != NULL; node = node->next) {
        const struct tide_fragment_reader *reader =
            TIDE_CONTAINER_OF(node, struct tide_fragment_reader, node);
        const struct tide_slice its_dir = {(const uint8_t *)reader->path,
                                           tide__fragment_dir_len(reader->path)};

        if (!tide_slice_eq(its_dir, tide_slice_str(dir)))
            continue;
        for (size_t i = 0; i < reader->count; i++)
            tide_buf_add(ids, &reader->fragments[i].id, sizeof(uint64_t));
    }
    pthread_mutex_unlock(&open_readers.lock);
}

/* ---- Reading ---- */

uint64_t tide_fragment_reader_bytes(const struct tide_fragment_reader *reader)
{
    return reader->bytes;
}

/* Makes the fragment that has an offset the current one. */
static enum tide_err seek(struct tide_fragment_reader *reader, uint64_t offset,
                          struct tide_diag *diag)
{
    const struct tide__fragment *fragments = reader->fragments;
    char path[TIDE__FRAGMENT_PATH_BYTES];
    struct tide_diag cause = {{0}};
    struct tide_slice bytes = {NULL, 0};
    size_t number = 0, end = reader->count;
    enum tide_err err;

    TIDE_SEARCH(number, end, mid, fragments[mid].offset + fragments[mid].bytes <= offset);
    TIDE_ASSERT(number < reader->count);
    if (number == reader->current && reader->current_bytes.len > 0)
        return TIDE_OK;
    reader->current_bytes = bytes;
    tide__fragment_path(reader->path, fragments[number].id, path);
    err = tide__fragment_read(path, reader->retries, &reader->frames, &bytes, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err == TIDE_ERR_NOT_FOUND ? TIDE_ERR_CORRUPT : err, "%s: %s",
                             reader->path, cause.text);
    if (bytes.len != fragments[number].bytes || tide_crc32c(0, bytes) != fragments[number].crc)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: size or CRC-32C of %s does not match",
                             reader->path, path);
    reader->current = number;
    reader->current_bytes = bytes;
    return TIDE_OK;
}

enum tide_err tide_fragment_reader_read(struct tide_fragment_reader *reader, uint64_t offset,
                                        uint8_t *to, size_t len, struct tide_diag *diag)
{
    TIDE_ASSERT(offset <= reader->bytes);
    TIDE_ASSERT(len <= reader->bytes - offset);
    if (reader->fd >= 0)
        return tide__fragment_pread(reader->fd, reader->path, offset, to, len, reader->retries,
                                    diag);
    for (size_t done = 0; done < len;) {
        const enum tide_err err = seek(reader, offset + done, diag);
        size_t skipped, part;

        if (err != TIDE_OK)
            return err;
        skipped = (size_t)(offset + done - reader->fragments[reader->current].offset);
        part = reader->current_bytes.len - skipped;
        if (part > len - done)
            part = len - done;
        tide_copy(to + done, reader->current_bytes.ptr + skipped, part);
        done += part;
    }
    return TIDE_OK;
}
