/* Reads a file of a block through a buffer of fixed size. A mapping would not work for a bucket,
 * and would make the resident size follow that of the block. */
#include "tsdb_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/object/object.h"

/* Reading further ahead gains nothing on a local disk. */
#define LOCAL_AHEAD_BYTES ((size_t)128 << 10)

char *tide__tsdb_path(const char *dir, const char *name)
{
    struct tide_buf path = {0};

    tide_buf_str(&path, dir);
    if (name != NULL && name[0] != '\0')
        tide_buf_printf(&path, "%s%s", dir[0] == '\0' ? "" : "/", name);
    tide_buf_byte(&path, 0);
    if (tide_buf_ok(&path) == TIDE_OK)
        return (char *)path.ptr;
    tide_buf_deinit(&path);
    return NULL;
}

enum tide_err tide__tsdb_file_open(struct tide_objects *bucket, const char *dir, const char *name,
                                   size_t ahead_bytes, struct tsdb_file *out,
                                   struct tide_diag *diag)
{
    *out = (struct tsdb_file){.path = tide__tsdb_path(dir, name), .ahead_bytes = ahead_bytes};
    TIDE_ASSERT(ahead_bytes > 0); /* Otherwise reading a section would never end. */
    if (out->path == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (bucket != NULL)
        return tide_objects_get(bucket, out->path, &out->blob, diag);
    if (ahead_bytes > LOCAL_AHEAD_BYTES)
        out->ahead_bytes = LOCAL_AHEAD_BYTES;
    return tide_blob_open_bounded(out->path, &out->blob, diag);
}

void tide__tsdb_file_close(struct tsdb_file *file)
{
    tide_blob_close(&file->blob);
    tide_buf_deinit(&file->buffer);
    tide_mem_free(file->path);
    *file = (struct tsdb_file){.path = NULL};
}

enum tide_err tide__tsdb_peek(struct tsdb_file *file, uint64_t at, uint64_t size,
                              struct tide_slice *out, struct tide_diag *diag)
{
    const uint64_t left = at < file->blob.size ? file->blob.size - at : 0;

    *out = TIDE_SLICE("");
    size = size < left ? size : left;
    if (size == 0)
        return TIDE_OK;
    if (size > TSDB_RECORD_BYTES_MAX)
        return tide__tsdb_fail(file, at, "a record", "is longer than 64 MiB", diag);
    if (at < file->buffer_at || at + size > file->buffer_at + file->buffer.len) {
        const uint64_t wanted = size > file->ahead_bytes ? size : file->ahead_bytes;
        enum tide_err err;

        file->buffer.len = 0;
        file->buffer_at = at;
        err = file->blob.read(file->blob.context, at, wanted < left ? wanted : left, &file->buffer,
                              diag);
        if (err != TIDE_OK) {
            file->buffer.len = 0;
            return err;
        }
    }
    TIDE_ASSERT(at - file->buffer_at + size <= file->buffer.len); /* A blob reads all or fails. */
    *out = (struct tide_slice){file->buffer.ptr + (at - file->buffer_at), size};
    return TIDE_OK;
}

enum tide_err tide__tsdb_length(struct tsdb_file *file, uint64_t *at, const char *what,
                                uint64_t *out, struct tide_diag *diag)
{
    struct tide_slice bytes;
    const enum tide_err err = tide__tsdb_peek(file, *at, 10, &bytes, diag);
    struct tide_reader r = tide_reader(bytes);

    *out = tide_get_uvarint_max(&r, UINT32_MAX);
    if (err == TIDE_OK && r.failed)
        return tide__tsdb_fail(file, *at, what,
                               bytes.len == 0 ? "begins past the end of the file" : "has no length",
                               diag);
    *at += bytes.len - r.rest.len;
    return err;
}

/* Checks the last size bytes of a part, whose earlier bytes have the checksum crc. */
static enum tide_err check_end(struct tsdb_file *file, uint64_t at, uint64_t size, uint32_t crc,
                               const char *what, struct tide_slice *out, struct tide_diag *diag)
{
    const enum tide_err err = tide__tsdb_peek(file, at, size + 4, out, diag);

    if (err != TIDE_OK)
        return err;
    if (out->len < size + 4)
        return tide__tsdb_fail(file, at, what, "extends past the end of the file", diag);
    out->len = size;
    if (!file->sums_ignored && tide_crc32c(crc, *out) != tide__be32(out->ptr + size))
        return tide__tsdb_fail(file, at, what, "has a wrong checksum", diag);
    return TIDE_OK;
}

enum tide_err tide__tsdb_summed(struct tsdb_file *file, uint64_t at, uint64_t size,
                                const char *what, struct tide_slice *out, struct tide_diag *diag)
{
    return check_end(file, at, size, 0, what, out, diag);
}

enum tide_err tide__tsdb_section(struct tsdb_file *file, uint64_t at, const char *what,
                                 struct tsdb_section *out, struct tide_diag *diag)
{
    struct tide_slice bytes;
    uint32_t crc = 0;
    enum tide_err err = tide__tsdb_peek(file, at, 8, &bytes, diag);

    *out = (struct tsdb_section){.at = 0};
    if (err != TIDE_OK)
        return err;
    if (bytes.len < 8 || tide__be32(bytes.ptr) < 4 ||
        tide__be32(bytes.ptr) > file->blob.size - at - 8)
        return tide__tsdb_fail(file, at, what, "is cut off", diag);
    *out = (struct tsdb_section){at + 8, at + 4 + tide__be32(bytes.ptr), tide__be32(bytes.ptr + 4)};
    for (at += 4; out->end - at > file->ahead_bytes; at += bytes.len) {
        err = tide__tsdb_peek(file, at, file->ahead_bytes, &bytes, diag);
        if (err != TIDE_OK)
            return err;
        TIDE_ASSERT(bytes.len == file->ahead_bytes); /* The section ends within the file. */
        crc = tide_crc32c(crc, bytes);
    }
    return check_end(file, at, out->end - at, crc, what, &bytes, diag);
}
