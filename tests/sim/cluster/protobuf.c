#include "protobuf.h"

#include "os/os.h"

#include "tide/base/assert.h"

enum wire_type { WIRE_VARINT = 0, WIRE_FIXED64 = 1, WIRE_BYTES = 2, WIRE_FIXED32 = 5 };

/* ---- Writing. Each function returns the text that follows what it has read. ---- */

static char *encode_fields(char *text, struct tide_buf *out);

static char *encode_number(char type, char *text, struct tide_buf *out)
{
    if (type == 'd') {
        const double number = strtod(text, &text);
        uint64_t bits;

        memcpy(&bits, &number, sizeof(bits));
        tide_buf_u64(out, bits);
    } else if (type == 'f') {
        tide_buf_u64(out, strtoull(text, &text, 10));
    } else if (type == 'z') {
        tide_buf_varint(out, strtoll(text, &text, 10));
    } else {
        TIDE_ASSERT(type == 'u');
        tide_buf_uvarint(out, (uint64_t)strtoll(text, &text, 10));
    }
    return text;
}

static char *encode_bytes(char type, char *text, struct tide_buf *out)
{
    struct tide_buf bytes = {0};

    if (type == '{') {
        text = encode_fields(text, &bytes);
        TIDE_ASSERT(*text == '}');
        text++;
    } else if (type == '\'') {
        tide_buf_add(&bytes, text, strcspn(text, "'"));
        text += bytes.len + strlen("'");
    } else {
        for (size_t left = strspn(text, "0123456789abcdef") / 2; left > 0; left--, text += 2)
            tide_buf_byte(&bytes, (uint8_t)strtol((char[]){text[0], text[1], '\0'}, NULL, 16));
    }
    tide_buf_bytes(out, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
    return text;
}

static enum wire_type wire_type_of(char type)
{
    if (type == 'u' || type == 'z')
        return WIRE_VARINT;
    return type == 'd' || type == 'f' ? WIRE_FIXED64 : WIRE_BYTES;
}

static char *encode_fields(char *text, struct tide_buf *out)
{
    for (;;) {
        uint64_t number;
        char type;

        text += strspn(text, " ");
        if (*text == '\0' || *text == '}')
            return text;
        number = strtoull(text, &text, 10);
        type = *text++;
        TIDE_ASSERT(strchr("{'xuzfd", type) != NULL);
        if (number != 0)
            tide_buf_uvarint(out, number << 3 | wire_type_of(type));
        text = (wire_type_of(type) == WIRE_BYTES ? encode_bytes : encode_number)(type, text, out);
    }
}

void protobuf_encode(struct tide_buf *text)
{
    struct tide_buf message = {0};
    const char *end;

    tide_buf_byte(text, '\0');
    end = encode_fields((char *)text->ptr, &message);
    TIDE_ASSERT(*end == '\0');
    tide_buf_deinit(text);
    *text = message;
}

/* ---- Reading ---- */

bool protobuf_next(struct tide_reader *message, struct protobuf_field *out)
{
    uint64_t tag;

    if (message->rest.len == 0)
        return false;
    tag = tide_get_uvarint(message);
    *out = (struct protobuf_field){.number = tag >> 3};
    switch (tag & 7) {
    case WIRE_VARINT:
        out->value = tide_get_uvarint(message);
        break;
    case WIRE_FIXED64:
        out->value = tide_get_u64(message);
        break;
    case WIRE_FIXED32:
        out->value = tide_get_u32(message);
        break;
    case WIRE_BYTES:
        out->bytes = tide_get_bytes(message);
        break;
    default:
        tide_get_fail(message);
    }
    if (message->failed)
        sim_fail("a response has a malformed message of Protocol Buffers");
    return true;
}

struct protobuf_field protobuf_find(struct tide_slice message, uint64_t number)
{
    struct tide_reader fields = tide_reader(message);
    struct protobuf_field field;

    while (protobuf_next(&fields, &field))
        if (field.number == number)
            return field;
    return (struct protobuf_field){0};
}
