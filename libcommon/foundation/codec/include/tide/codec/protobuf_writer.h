/* Appends fields in the protobuf wire format to a buffer, which remembers a lack of memory. Zeros
 * and empty values are written, too. Source: protobuf.dev, "Encoding". */
#ifndef TIDE_CODEC_PROTOBUF_WRITER_H
#define TIDE_CODEC_PROTOBUF_WRITER_H

#include "tide/base/slice.h"

void tide_protobuf_uvarint(struct tide_buf *out, uint32_t field, uint64_t v);
void tide_protobuf_sint(struct tide_buf *out, uint32_t field, int64_t v); /* Zigzag. */
void tide_protobuf_fixed32(struct tide_buf *out, uint32_t field, uint32_t v);
void tide_protobuf_fixed64(struct tide_buf *out, uint32_t field, uint64_t v);
void tide_protobuf_double(struct tide_buf *out, uint32_t field, double v);
void tide_protobuf_bytes(struct tide_buf *out, uint32_t field, struct tide_slice bytes);

/* Begins a field that is a message, whose fields follow. Pass the result to tide_protobuf_end(),
 * which inserts the length. Messages may be nested. */
size_t tide_protobuf_begin(struct tide_buf *out, uint32_t field);
void tide_protobuf_end(struct tide_buf *out, size_t begin);

#endif
