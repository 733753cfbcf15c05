#include "file_transfer_wire_private.h"

#include "push.pb-c.h"

#include "tide/base/hash.h"
#include "tide/object/backend.h"
#include "tide/proto/proto.h"

/* Format number of the pieces. */
#define PIECES 1
/* A piece begins with its offset and checksum. */
#define PIECE_HEAD_BYTES 12

void tide__fetch_request_write(struct tide_buf *out, const struct tide__fetch_request *request)
{
    Push__Fetch fetch = PUSH__FETCH__INIT;

    fetch.shard = request->shard;
    fetch.name = tide_proto_bytes(tide_slice_str(request->name));
    fetch.offset = request->offset;
    tide_proto_write(&fetch, out);
}

enum tide_err tide__fetch_request_read(struct tide_slice bytes, struct tide__fetch_request *out)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Push__Fetch *fetch = tide_proto_read_new(&push__fetch__descriptor, bytes, &arena, &err);

    if (fetch != NULL && !tide_object_name_copy(tide_proto_slice(fetch->name), out->name)) {
        err = TIDE_ERR_CORRUPT;
    } else if (fetch != NULL) {
        out->shard = fetch->shard;
        out->offset = fetch->offset;
    }
    tide_arena_free(arena);
    return err;
}

void tide__fetch_size_write(struct tide_buf *out, uint64_t size)
{
    Push__File file = PUSH__FILE__INIT;

    file.size = size;
    file.pieces = PIECES;
    tide_proto_write(&file, out);
}

enum tide_err tide__fetch_size_read(struct tide_slice bytes, uint64_t *size)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Push__File *file = tide_proto_read_new(&push__file__descriptor, bytes, &arena, &err);

    if (file != NULL && file->pieces != PIECES)
        err = TIDE_ERR_UNSUPPORTED;
    else if (file != NULL)
        *size = file->size;
    tide_arena_free(arena);
    return err;
}

uint8_t *tide__fetch_piece_begin(struct tide_buf *out, size_t len)
{
    uint8_t *room = tide_buf_reserve(out, PIECE_HEAD_BYTES + len);

    return room == NULL ? NULL : room + PIECE_HEAD_BYTES;
}

void tide__fetch_piece_end(struct tide_buf *out, uint64_t offset, size_t len)
{
    const struct tide_slice piece = {out->ptr + out->len + PIECE_HEAD_BYTES, len};

    tide_buf_u64(out, offset);
    tide_buf_u32(out, tide_crc32c(0, piece));
    out->len += len;
}

enum tide_err tide__fetch_piece_read(struct tide_slice bytes, uint64_t *offset,
                                     struct tide_slice *piece)
{
    struct tide_reader r = tide_reader(bytes);
    const uint64_t at = tide_get_u64(&r);
    const uint32_t crc = tide_get_u32(&r);

    if (r.rest.len == 0 || tide_crc32c(0, r.rest) != crc)
        return TIDE_ERR_CORRUPT;
    *offset = at;
    *piece = r.rest;
    return TIDE_OK;
}
