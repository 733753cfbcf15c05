#include "tide/codec/protobuf_writer.h"

#include "tide/codec/protobuf.h"

void tide_protobuf_uvarint(struct tide_buf *out, uint32_t field, uint64_t v)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT));
    tide_buf_uvarint(out, v);
}

void tide_protobuf_sint(struct tide_buf *out, uint32_t field, int64_t v)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT));
    tide_buf_varint(out, v);
}

void tide_protobuf_fixed32(struct tide_buf *out, uint32_t field, uint32_t v)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_32));
    tide_buf_u32(out, v);
}

void tide_protobuf_fixed64(struct tide_buf *out, uint32_t field, uint64_t v)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_64));
    tide_buf_u64(out, v);
}

void tide_protobuf_double(struct tide_buf *out, uint32_t field, double v)
{
    uint64_t bits;

    memcpy(&bits, &v, sizeof(bits));
    tide_protobuf_fixed64(out, field, bits);
}

void tide_protobuf_bytes(struct tide_buf *out, uint32_t field, struct tide_slice bytes)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES));
    tide_buf_bytes(out, bytes);
}

size_t tide_protobuf_begin(struct tide_buf *out, uint32_t field)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES));
    return out->len;
}

void tide_protobuf_end(struct tide_buf *out, size_t begin)
{
    const size_t end = out->len;
    uint8_t length[TIDE_WIRE_VARINT_BYTES_MAX];

    /* The length is appended, and then changes places with the message. */
    tide_buf_uvarint(out, end - begin);
    if (out->failed)
        return;
    memcpy(length, out->ptr + end, out->len - end);
    memmove(out->ptr + begin + (out->len - end), out->ptr + begin, end - begin);
    memcpy(out->ptr + begin, length, out->len - end);
}
