/* Protocol Buffers for the clients, which share no code for that with the program.
 *
 * A message is written as text, so that printf() can build it. A field is its number, followed by
 * its value. A value without a number is an element of a packed field.
 *
 *     1{ ... }   a message or a packed field      1u-7     a varint
 *     1'text'    a string, without escapes        1z-7     a varint in zigzag form
 *     1x0aff     bytes, in hexadecimal            1f7      64 fixed bits
 *                                                 1d0.5    a double */
#ifndef SIM_PROTOBUF_H
#define SIM_PROTOBUF_H

#include "tide/base/slice.h"

/* Replaces the text in a buffer by the message that it describes. */
void protobuf_encode(struct tide_buf *text);

struct protobuf_field {
    uint64_t number;
    uint64_t value; /* This is the value of a varint, or the bits of a fixed number. */
    /* A message or a string has these. They are borrowed from the message. */
    struct tide_slice bytes;
};
/* Reads the next field of a message, or returns false at its end. Fails the run if it is malformed.
 */
bool protobuf_next(struct tide_reader *message, struct protobuf_field *out);
/* Returns the first field with this number, or a zeroed one, which is the default value. */
struct protobuf_field protobuf_find(struct tide_slice message, uint64_t number);

#endif
