/* Verifies the content of a file, and makes it available in one piece.
 *
 * Content is always read before it is mapped. With read(), an unreadable sector is an error. In a
 * mapping, it would end the process with SIGBUS at each start. */
#include "fragments_private.h"

#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <unistd.h>

/* A network volume can fail for a moment on all replicas at once, which is no damage. */
#define IO_RETRIES 3u
#define JOINED_SUFFIX "-joined"

static enum tide_err mismatch(const struct tide_fragment_reader *reader, struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "%s: size or CRC-32C does not match the descriptor (%llu bytes)",
                         reader->path, (unsigned long long)reader->bytes);
}

/* Reads the whole content and compares its checksum. Adds it to `copy`, unless that is NULL. */
static enum tide_err verify(struct tide_fragment_reader *reader, uint32_t expected_crc,
                            struct tide_file_writer *copy, struct tide_diag *diag)
{
    uint8_t part[TIDE_KNOB_MAX(fragment_read_bytes)];
    uint32_t crc = 0;

    for (uint64_t offset = 0; offset < reader->bytes; offset += tide_knobs.fragment_read_bytes) {
        const uint64_t left = reader->bytes - offset;
        const struct tide_slice bytes = {part, left < tide_knobs.fragment_read_bytes
                                                   ? (size_t)left
                                                   : tide_knobs.fragment_read_bytes};
        enum tide_err err = tide_fragment_reader_read(reader, offset, part, bytes.len, diag);

        if (err == TIDE_OK && copy != NULL)
            err = tide_file_writer_add(copy, bytes, diag);
        if (err != TIDE_OK)
            return err;
        crc = tide_crc32c(crc, bytes);
    }
    return crc == expected_crc ? TIDE_OK : mismatch(reader, diag);
}

static enum tide_err map(const char *path, struct tide_fragments_view *out, struct tide_diag *diag)
{
    struct tide_file_map mapped;
    const enum tide_err err = tide_file_map(path, &mapped, diag);

    if (err == TIDE_OK)
        *out = (struct tide_fragments_view){.bytes = mapped.bytes, .is_mapped = true};
    return err;
}

/* Removes what a process has left that was killed while it joined. It may take the very space that
 * is needed now, and the heap may be too small. */
static void remove_joined(const struct tide_fragment_reader *reader)
{
    char path[TIDE__FRAGMENT_PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s" JOINED_SUFFIX, reader->path);
    (void)unlink(path);
    (void)snprintf(path, sizeof(path), "%s" JOINED_SUFFIX ".tmp", reader->path);
    (void)unlink(path);
}

/* A file that cannot fit is not begun, since it would fill the disk for others before it fails. */
static bool fits_on_disk(const struct tide_fragment_reader *reader)
{
    uint64_t free_bytes = 0;

    return tide_file_free_bytes(reader->path, &free_bytes, NULL) == TIDE_OK &&
           free_bytes > reader->bytes;
}

static enum tide_err join_on_disk(struct tide_fragment_reader *reader, uint32_t crc,
                                  struct tide_fragments_view *out, struct tide_diag *diag)
{
    char path[TIDE__FRAGMENT_PATH_BYTES];
    struct tide_file_writer *writer = NULL;
    enum tide_err err;

    (void)snprintf(path, sizeof(path), "%s" JOINED_SUFFIX, reader->path);
    err = tide_file_writer_begin(path, &writer, diag);
    if (err == TIDE_OK)
        err = verify(reader, crc, writer, diag);
    if (err != TIDE_OK) {
        tide_file_writer_abort(writer);
        return err;
    }
    err = tide_file_writer_rename(writer, diag);
    if (err == TIDE_OK)
        err = map(path, out, diag);
    (void)unlink(path);
    return err;
}

static enum tide_err join_on_heap(struct tide_fragment_reader *reader, uint32_t crc,
                                  struct tide_fragments_view *out, struct tide_diag *diag)
{
    const size_t len = (size_t)reader->bytes;
    uint8_t *bytes = tide_mem_alloc(len);
    enum tide_err err;

    if (bytes == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "cannot read %s: out of memory",
                             reader->path);
    err = tide_fragment_reader_read(reader, 0, bytes, len, diag);
    if (err == TIDE_OK && tide_crc32c(0, (struct tide_slice){bytes, len}) != crc)
        err = mismatch(reader, diag);
    if (err == TIDE_OK)
        *out = (struct tide_fragments_view){.bytes = {bytes, len}};
    else
        tide_mem_free(bytes);
    return err;
}

static enum tide_err load_content(struct tide_fragment_reader *reader,
                                  const struct tide_fragments_load *load,
                                  struct tide_fragments_view *out, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (reader->bytes != load->bytes)
        return mismatch(reader, diag);
    if (reader->fd >= 0) {
        err = verify(reader, load->crc, NULL, diag);
        return err == TIDE_OK ? map(reader->path, out, diag) : err;
    }
    if (load->must_be_plain)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s: has a list of fragments instead of the content", reader->path);
    remove_joined(reader);
    if (load->prefers_disk && fits_on_disk(reader)) {
        err = join_on_disk(reader, load->crc, out, &cause);
        if (err == TIDE_OK)
            return TIDE_OK;
        if (err == TIDE_ERR_CORRUPT)
            return tide_diag_err(diag, err, "%s", cause.text);
    }
    return join_on_heap(reader, load->crc, out, diag);
}

enum tide_err tide_fragments_load(const char *path, const struct tide_fragments_load *load,
                                  struct tide_fragments_view *out, struct tide_diag *diag)
{
    struct tide_fragment_reader *reader = NULL;
    enum tide_err err = tide__fragment_reader_open(path, IO_RETRIES, &reader, diag);

    if (err == TIDE_OK)
        err = load_content(reader, load, out, diag);
    tide_fragment_reader_close(reader);
    return err;
}

void tide_fragments_unload(struct tide_fragments_view *view)
{
    struct tide_file_map mapped = {view->bytes};

    if (view->is_mapped)
        tide_file_unmap(&mapped);
    else
        tide_mem_free((void *)(uintptr_t)view->bytes.ptr);
    *view = (struct tide_fragments_view){0};
}
