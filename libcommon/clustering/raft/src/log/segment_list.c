#include "segment_list_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define MAGIC TIDE_SLICE("TMSEGS\0\2")
/* Far less than a sector, which disks write as a whole or not at all. */
#define SEGMENT_LIST_BYTES 28

static void encode(uint32_t first, uint32_t last, uint64_t seq, struct tide_buf *out)
{
    tide_buf_reset(out);
    tide_buf_slice(out, MAGIC);
    tide_buf_u32(out, first);
    tide_buf_u32(out, last);
    tide_buf_u64(out, seq);
    tide_buf_u32(out, tide_crc32c(0, tide_buf_view(out)));
}

static enum tide_err decode(struct tide_slice bytes, struct tide__segment_list *out,
                            struct tide_diag *diag)
{
    struct tide_reader reader = tide_reader(bytes);
    const struct tide_slice magic = tide_get_slice(&reader, MAGIC.len);

    out->first = tide_get_u32(&reader);
    out->last = tide_get_u32(&reader);
    out->seq = tide_get_u64(&reader);
    if (bytes.len != SEGMENT_LIST_BYTES || !tide_slice_eq(magic, MAGIC) ||
        tide_get_u32(&reader) !=
            tide_crc32c(0, (struct tide_slice){bytes.ptr, SEGMENT_LIST_BYTES - sizeof(uint32_t)}))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "raft log: %s is damaged or of another version: remove it if the log "
                             "itself is complete",
                             out->path);
    return TIDE_OK;
}

enum tide_err tide__segment_list_open(const char *path, struct tide__segment_list *out,
                                      struct tide_diag *diag)
{
    struct tide_buf *bytes = &out->bytes;
    enum tide_err err;

    *out = (struct tide__segment_list){.fd = -1, .path = path};
    if (path == NULL)
        return TIDE_OK;
    if (access(path, F_OK) == 0 || errno != ENOENT) {
        err = tide_file_read(path, 4096, bytes, diag);
        if (err == TIDE_OK)
            err = decode(tide_buf_view(bytes), out, diag);
    } else {
        encode(0, 0, 0, bytes);
        err = tide_buf_ok(bytes);
        if (err == TIDE_OK)
            err = tide_file_save(path, tide_buf_view(bytes), diag);
    }
    if (err != TIDE_OK)
        return err;
    out->fd = open(path, O_WRONLY | O_CLOEXEC);
    return out->fd < 0 ? tide_file_failure(diag, "open", path, errno) : TIDE_OK;
}

void tide__segment_list_close(struct tide__segment_list *segment_list)
{
    if (segment_list->fd >= 0)
        (void)close(segment_list->fd);
    tide_buf_deinit(&segment_list->bytes);
}

enum tide_err tide__segment_list_set(struct tide__segment_list *segment_list, uint32_t first,
                                     uint32_t last, uint64_t seq, bool sync, struct tide_diag *diag)
{
    const bool syncs = sync && (first != segment_list->first || last != segment_list->last);

    if (segment_list->fd < 0)
        return TIDE_OK;
    encode(first, last, seq, &segment_list->bytes);
    TIDE_ASSERT(segment_list->bytes.len ==
                SEGMENT_LIST_BYTES); /* It has held a segment list before. */
    if (pwrite(segment_list->fd, segment_list->bytes.ptr, SEGMENT_LIST_BYTES, 0) !=
            SEGMENT_LIST_BYTES ||
        (syncs && fdatasync(segment_list->fd) != 0))
        return tide_file_failure(diag, "write", segment_list->path, errno);
    segment_list->first = first;
    segment_list->last = last;
    segment_list->seq = seq;
    return TIDE_OK;
}
