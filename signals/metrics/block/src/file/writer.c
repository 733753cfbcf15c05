/* Writes the file of a block: magic, pages, header and footer. */
#include "block_private.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

struct tide__writer {
    struct tide_file_writer *file; /* NULL once it is finished. */
    bool high_compression;
    void *high_state;
    uint64_t content_hash;
    struct tide_buf stored;
};

enum tide_err tide__writer_new(const char *path, bool high_compression, struct tide__writer **out,
                               struct tide_diag *diag)
{
    struct tide__writer *writer = tide_mem_new(sizeof(*writer));
    enum tide_err err;

    if (writer == NULL)
        return TIDE_ERR_NO_MEMORY;
    writer->high_compression = high_compression;
    err = tide_file_writer_begin(path, &writer->file, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer->file, TIDE_SLICE(TIDE__BLOCK_MAGIC), diag);
    if (err != TIDE_OK) {
        tide__writer_free(writer);
        return err;
    }
    *out = writer;
    return TIDE_OK;
}

void tide__writer_free(struct tide__writer *writer)
{
    if (writer == NULL)
        return;
    tide_file_writer_abort(writer->file);
    tide_mem_free(writer->high_state);
    tide_buf_deinit(&writer->stored);
    tide_mem_free(writer);
}

uint64_t tide__writer_bytes(const struct tide__writer *writer)
{
    return tide_file_writer_bytes(writer->file);
}

static enum tide_err page_write(struct tide__writer *writer, struct tide_slice raw,
                                bool high_compression, struct tide__extent *out,
                                struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&writer->stored);
    err =
        tide__page_frame_write(raw, high_compression ? &writer->high_state : NULL, &writer->stored);
    if (err != TIDE_OK)
        return err;
    *out = (struct tide__extent){tide__writer_bytes(writer), (uint32_t)writer->stored.len};
    writer->content_hash = tide_hash64(tide_buf_view(&writer->stored), writer->content_hash);
    return tide_file_writer_add(writer->file, tide_buf_view(&writer->stored), diag);
}

enum tide_err tide__writer_page(struct tide__writer *writer, struct tide_slice raw,
                                struct tide__extent *out, struct tide_diag *diag)
{
    return page_write(writer, raw, writer->high_compression, out, diag);
}

enum tide_err tide__writer_packed_page(struct tide__writer *writer, struct tide_slice raw,
                                       struct tide__extent *out, struct tide_diag *diag)
{
    return page_write(writer, raw, false, out, diag);
}

enum tide_err tide__writer_finish(struct tide__writer *writer, struct tide_block_info *info,
                                  const struct tide__roots *roots, struct tide_diag *diag)
{
    struct tide__footer footer;
    struct tide_buf raw = {0};
    enum tide_err err;

    tide__header_write(info, roots, &raw);
    err = tide_buf_ok(&raw);
    if (err == TIDE_OK)
        err = tide__writer_page(writer, tide_buf_view(&raw), &footer.header, diag);
    if (err == TIDE_OK) {
        footer.content_hash = writer->content_hash;
        raw.len = 0;
        tide__footer_write(&footer, &raw);
        err = tide_buf_ok(&raw);
    }
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer->file, tide_buf_view(&raw), diag);
    if (err == TIDE_OK) {
        info->tail_hash = tide_hash64(tide_buf_view(&raw), 0);
        info->bytes = tide__writer_bytes(writer);
        err = tide_file_writer_rename(writer->file, diag);
        writer->file = NULL; /* tide_file_writer_rename() has freed it, even if it failed. */
    }
    tide_buf_deinit(&raw);
    return err;
}
