/* Property: any bytes are a request, a size, a piece, or none; a request that is read names no
 * other directory and comes back when written; a piece that is read lies in the bytes. */
#include "file_transfer_wire_private.h"

#include "tide/base/assert.h"
#include "tide/object/backend.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_request(struct tide_slice bytes)
{
    struct tide__fetch_request request, again;
    struct tide_buf written = {0};

    if (tide__fetch_request_read(bytes, &request) != TIDE_OK)
        return;
    TIDE_ASSERT(tide_object_name_ok(request.name));
    tide__fetch_request_write(&written, &request);
    TIDE_ASSERT(tide__fetch_request_read(tide_buf_view(&written), &again) == TIDE_OK);
    TIDE_ASSERT(again.shard == request.shard);
    TIDE_ASSERT(again.offset == request.offset);
    TIDE_ASSERT(strcmp(again.name, request.name) == 0);
    tide_buf_deinit(&written);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice bytes = {data, size};
    struct tide_slice piece;
    uint64_t number;

    check_request(bytes);
    (void)!tide__fetch_size_read(bytes, &number);
    if (tide__fetch_piece_read(bytes, &number, &piece) == TIDE_OK) {
        TIDE_ASSERT(piece.len > 0);
        TIDE_ASSERT(piece.ptr + piece.len == data + size);
    }
    return 0;
}
