/* Writes the file of a block: magic, pages, header and footer. */
#include "file_private.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/blockfile/disk_reserve.h"

struct tide_page_writer {
    const struct tide_block_format *format;
    struct tide_file_writer *file; /* NULL once it is finished. */
    bool high_compression;
    void *high_state;
    uint64_t content_hash;
    struct tide_buf stored;
    char path[];
};

enum tide_err tide_page_writer_new(const struct tide_block_format *format, const char *path,
                                   bool high_compression, struct tide_page_writer **out,
                                   struct tide_diag *diag)
{
    struct tide_page_writer *writer = tide_mem_new(sizeof(*writer) + strlen(path) + 1);
    enum tide_err err;

    if (writer == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(writer->path, path, strlen(path) + 1);
    writer->format = format;
    writer->high_compression = high_compression;
    err = tide_file_writer_begin(path, &writer->file, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer->file, tide_slice_str(format->magic), diag);
    if (err != TIDE_OK) {
        tide_page_writer_free(writer);
        return err;
    }
    *out = writer;
    return TIDE_OK;
}

void tide_page_writer_free(struct tide_page_writer *writer)
{
    if (writer == NULL)
        return;
    tide_file_writer_abort(writer->file);
    tide_mem_free(writer->high_state);
    tide_buf_deinit(&writer->stored);
    tide_mem_free(writer);
}

uint64_t tide_page_writer_bytes(const struct tide_page_writer *writer)
{
    return tide_file_writer_bytes(writer->file);
}

/* Appends the frame in writer->stored. */
static enum tide_err frame_append(struct tide_page_writer *writer, struct tide_extent *out,
                                  struct tide_diag *diag)
{
    const struct tide_slice frame = tide_buf_view(&writer->stored);
    const uint64_t offset = tide_page_writer_bytes(writer);
    const enum tide_err err =
        tide_disk_reserve_check(writer->path, offset, offset + frame.len, diag);

    *out = (struct tide_extent){offset, (uint32_t)frame.len};
    writer->content_hash = tide_hash64(frame, writer->content_hash);
    return err == TIDE_OK ? tide_file_writer_add(writer->file, frame, diag) : err;
}

static enum tide_err page_write(struct tide_page_writer *writer, struct tide_slice raw,
                                bool high_compression, struct tide_extent *out,
                                struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&writer->stored);
    err =
        tide__page_frame_write(raw, high_compression ? &writer->high_state : NULL, &writer->stored);
    return err == TIDE_OK ? frame_append(writer, out, diag) : err;
}

enum tide_err tide_page_writer_add(struct tide_page_writer *writer, struct tide_slice raw,
                                   struct tide_extent *out, struct tide_diag *diag)
{
    return page_write(writer, raw, writer->high_compression, out, diag);
}

enum tide_err tide_page_writer_add_packed(struct tide_page_writer *writer, struct tide_slice raw,
                                          struct tide_extent *out, struct tide_diag *diag)
{
    return page_write(writer, raw, false, out, diag);
}

enum tide_err tide_page_writer_add_uncompressed(struct tide_page_writer *writer,
                                                struct tide_slice raw, struct tide_extent *out,
                                                struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&writer->stored);
    err = tide__page_frame_store(raw, &writer->stored);
    return err == TIDE_OK ? frame_append(writer, out, diag) : err;
}

enum tide_err tide_page_writer_finish(struct tide_page_writer *writer, struct tide_slice header,
                                      uint64_t *bytes, uint64_t *tail_hash, struct tide_diag *diag)
{
    struct tide_block_footer footer;
    struct tide_buf raw = {0};
    enum tide_err err = tide_page_writer_add(writer, header, &footer.header, diag);

    if (err == TIDE_OK) {
        footer.content_hash = writer->content_hash;
        tide__footer_write(writer->format, &footer, &raw);
        err = tide_buf_ok(&raw);
    }
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer->file, tide_buf_view(&raw), diag);
    if (err == TIDE_OK) {
        *tail_hash = tide_hash64(tide_buf_view(&raw), 0);
        *bytes = tide_page_writer_bytes(writer);
        err = tide_file_writer_rename(writer->file, diag);
        writer->file = NULL; /* tide_file_writer_rename() has freed it, even if it failed. */
    }
    tide_buf_deinit(&raw);
    return err;
}
