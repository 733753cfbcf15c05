#define _GNU_SOURCE /* fallocate() */
#include "tide/blockfile/spill_file.h"

#include "file/file_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/blockfile/disk_reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

/* Disk space is freed in whole blocks, and only when that is worth a system call. */
#define BLOCK_BYTES ((uint64_t)4096)
#define HOLE_BYTES_MIN ((uint64_t)64 << 10)

struct tide_spill {
    struct tide_buf path; /* With its NUL. */
    int fd;               /* -1 until the file is needed. */
    uint64_t file_bytes;
    size_t memory_bytes_left;
    struct tide_buf stored;
};

struct tide_spill_frame {
    uint64_t offset;
    size_t bytes;
    uint8_t *memory; /* NULL if the frame is in the file, where it is a frame. */
};

enum tide_err tide_spill_new(const char *path, size_t memory_bytes_max, struct tide_spill **out)
{
    struct tide_spill *spill = tide_mem_new(sizeof(*spill));

    if (spill == NULL)
        return TIDE_ERR_NO_MEMORY;
    spill->fd = -1;
    spill->memory_bytes_left = memory_bytes_max;
    tide_buf_printf(&spill->path, "%s.index.tmp%c", path, 0);
    if (spill->path.failed) {
        tide_spill_free(spill);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = spill;
    return TIDE_OK;
}

void tide_spill_free(struct tide_spill *spill)
{
    if (spill == NULL)
        return;
    if (spill->fd >= 0)
        (void)close(spill->fd);
    tide_buf_deinit(&spill->path);
    tide_buf_deinit(&spill->stored);
    tide_mem_free(spill);
}

void tide_spill_stream_deinit(struct tide_spill_stream *stream)
{
    for (size_t i = 0; i < stream->frame_count; i++)
        tide_mem_free(stream->frames[i].memory);
    tide_mem_free(stream->frames);
    tide_buf_deinit(&stream->buf);
    *stream = (struct tide_spill_stream){.frames = NULL};
}

/* Writes or reads spill->stored at an offset. */
static enum tide_err transfer(struct tide_spill *spill, bool writes, uint64_t offset,
                              struct tide_diag *diag)
{
    for (size_t done = 0; done < spill->stored.len;) {
        uint8_t *at = spill->stored.ptr + done;
        const size_t left = spill->stored.len - done;
        const ssize_t n = writes ? pwrite(spill->fd, at, left, (off_t)(offset + done))
                                 : pread(spill->fd, at, left, (off_t)(offset + done));

        if (n > 0)
            done += (size_t)n;
        else if (n == 0 || errno != EINTR)
            return tide_file_failure(diag, writes ? "write" : "read", (const char *)spill->path.ptr,
                                     n == 0 ? EIO : errno);
    }
    return TIDE_OK;
}

static enum tide_err frame_write(struct tide_spill *spill, struct tide_slice raw,
                                 struct tide_spill_frame *out, struct tide_diag *diag)
{
    const char *path = (const char *)spill->path.ptr;
    enum tide_err err;

    if (spill->fd < 0) {
        spill->fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
        if (spill->fd < 0 || unlink(path) != 0)
            return tide_file_failure(diag, "create", path, errno);
    }
    tide_buf_reset(&spill->stored);
    err = tide__page_frame_write(raw, NULL, &spill->stored);
    if (err != TIDE_OK)
        return err;
    *out = (struct tide_spill_frame){.offset = spill->file_bytes, .bytes = spill->stored.len};
    spill->file_bytes += out->bytes;
    err = tide_disk_reserve_check(path, out->offset, spill->file_bytes, diag);
    return err == TIDE_OK ? transfer(spill, true, out->offset, diag) : err;
}

enum tide_err tide_spill_flush(struct tide_spill *spill, struct tide_spill_stream *stream,
                               struct tide_diag *diag)
{
    struct tide_buf *buf = &stream->buf;
    struct tide_spill_frame *frame;
    enum tide_err err = tide_buf_ok(buf);

    if (err != TIDE_OK || buf->len == 0)
        return err;
    err = tide_mem_grow((void **)&stream->frames, &stream->frame_capacity, stream->frame_count + 1,
                        sizeof(*frame));
    if (err != TIDE_OK)
        return err;
    frame = &stream->frames[stream->frame_count];
    if (buf->len > spill->memory_bytes_left) {
        err = frame_write(spill, tide_buf_view(buf), frame, diag);
    } else {
        *frame = (struct tide_spill_frame){.bytes = buf->len, .memory = tide_mem_alloc(buf->len)};
        if (frame->memory == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(frame->memory, buf->ptr, buf->len);
        spill->memory_bytes_left -= buf->len;
    }
    stream->frame_count += err == TIDE_OK;
    buf->len = 0;
    return err;
}

enum tide_err tide_spill_close(struct tide_spill *spill, struct tide_spill_stream *stream,
                               struct tide_diag *diag)
{
    const enum tide_err err = tide_spill_flush(spill, stream, diag);

    tide_buf_deinit(&stream->buf);
    return err;
}

static enum tide_err frame_read(struct tide_spill *spill, const struct tide_spill_frame *frame,
                                struct tide_buf *out, struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&spill->stored);
    if (tide_buf_reserve(&spill->stored, frame->bytes) == NULL)
        return TIDE_ERR_NO_MEMORY;
    spill->stored.len = frame->bytes;
    err = transfer(spill, false, frame->offset, diag);
    if (err == TIDE_OK)
        err = tide__page_frame_read(tide_buf_view(&spill->stored), out);
    /* Not TIDE_ERR_CORRUPT, which callers would blame on the blocks that they read. */
    return err == TIDE_ERR_CORRUPT
               ? tide_diag_err(diag, TIDE_ERR_IO, "the temporary file %s is corrupt",
                               (const char *)spill->path.ptr)
               : err;
}

/* Turns adjacent frames that have been read into a hole. A file system that has no holes keeps the
 * space until the file is closed. */
static void frame_discard(const struct tide_spill *spill, struct tide_spill_stream *stream,
                          const struct tide_spill_frame *frame)
{
    uint64_t end;

    if (frame->offset != stream->read_end)
        stream->read_from = (frame->offset + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
    stream->read_end = frame->offset + frame->bytes;
    end = stream->read_end / BLOCK_BYTES * BLOCK_BYTES;
    if (end < stream->read_from + HOLE_BYTES_MIN)
        return;
    (void)fallocate(spill->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)stream->read_from,
                    (off_t)(end - stream->read_from));
    stream->read_from = end;
}

enum tide_err tide_spill_load(struct tide_spill *spill, struct tide_spill_stream *stream,
                              struct tide_diag *diag)
{
    struct tide_spill_frame *frame;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(stream->next_frame < stream->frame_count && !stream->rest.failed);
    frame = &stream->frames[stream->next_frame++];
    if (frame->memory == NULL) {
        tide_buf_reset(&stream->buf);
        err = frame_read(spill, frame, &stream->buf, diag);
        if (err == TIDE_OK)
            frame_discard(spill, stream, frame);
    } else {
        tide_buf_deinit(&stream->buf);
        stream->buf =
            (struct tide_buf){.ptr = frame->memory, .len = frame->bytes, .capacity = frame->bytes};
        spill->memory_bytes_left += frame->bytes;
        frame->memory = NULL;
    }
    if (err == TIDE_OK)
        stream->rest = tide_reader(tide_buf_view(&stream->buf));
    return err;
}
