#include "thrift_private.h"

/* Jaeger's messages have 8 levels of structs and lists. */
#define DEPTH_MAX 16u
#define COMPACT_PROTOCOL_ID 0x82u
#define BINARY_VERSION_1 0x8001u

/* The numbers of the compact protocol, in which a field has its boolean value in its type. */
enum type {
    STOP,
    BOOL_TRUE,
    BOOL_FALSE,
    I8,
    I16,
    I32,
    I64,
    DOUBLE,
    BINARY,
    LIST,
    SET,
    MAP,
    STRUCT,
    INVALID
};

struct parser {
    struct tide_reader in;
    bool is_compact;
    unsigned depth;
};

static uint64_t get_big_endian(struct parser *p, unsigned bytes)
{
    uint64_t value = 0;

    while (bytes-- > 0)
        value = value << 8 | tide_get_byte(&p->in);
    return value;
}

static int64_t get_integer(struct parser *p, unsigned bytes)
{
    const uint64_t sign = UINT64_C(1) << (8 * bytes - 1);

    if (p->is_compact && bytes > 1)
        return tide_get_varint(&p->in);
    return (int64_t)((get_big_endian(p, bytes) ^ sign) - sign);
}

/* Reads the length of a string or a collection, whose items take at least a byte each. */
static size_t get_length(struct parser *p)
{
    const uint64_t len = p->is_compact ? tide_get_uvarint(&p->in) : get_big_endian(p, 4);

    if (len > p->in.rest.len)
        tide_get_fail(&p->in);
    return p->in.failed ? 0 : (size_t)len;
}

static enum type get_binary_type(struct parser *p)
{
    static const uint8_t types[] = {STOP, INVALID, BOOL_TRUE, I8,     DOUBLE, INVALID, I16, INVALID,
                                    I32,  INVALID, I64,       BINARY, STRUCT, MAP,     SET, LIST};

    return types[tide_get_kind(&p->in, sizeof(types) - 1)];
}

static void read_value(struct parser *p, enum type type, struct tide__thrift_value *out);

/* Returns the bytes that have been read since `start` was the rest. */
static struct tide_slice read_since(const struct parser *p, struct tide_slice start)
{
    return (struct tide_slice){start.ptr, start.len - p->in.rest.len};
}

static void read_struct(struct parser *p, struct tide__thrift_value *fields, size_t count)
{
    uint16_t id = 0;

    for (;;) {
        const uint8_t header = p->is_compact ? tide_get_byte(&p->in) : (uint8_t)get_binary_type(p);
        const enum type type = header & 15;
        struct tide__thrift_value value = {.is_compact = p->is_compact};

        if (type == STOP) /* Also after a failure. */
            return;
        id = (uint16_t)(header >> 4 != 0 ? id + (header >> 4) : get_integer(p, 2));
        if (p->is_compact && type <= BOOL_FALSE)
            value.integer = type == BOOL_TRUE;
        else
            read_value(p, type, &value);
        if (fields != NULL && id < count)
            fields[id] = value;
    }
}

static void read_list(struct parser *p, struct tide__thrift_value *out)
{
    const uint8_t header =
        p->is_compact ? tide_get_byte(&p->in) : (uint8_t)(0xf0 | get_binary_type(p));
    const size_t count = header >> 4 == 15 ? get_length(p) : (size_t)header >> 4;
    const struct tide_slice start = p->in.rest;
    struct tide__thrift_value item;

    for (size_t i = 0; i < count && !p->in.failed; i++)
        read_value(p, header & 15, &item);
    if ((header & 15) == STRUCT)
        out->encoded = read_since(p, start);
}

static void skip_map(struct parser *p)
{
    struct tide__thrift_value item;
    unsigned types = 0;
    size_t count;

    for (int i = 0; i < 2 && !p->is_compact; i++)
        types = types << 4 | get_binary_type(p);
    count = get_length(p);
    if (p->is_compact && count > 0)
        types = tide_get_byte(&p->in);
    for (size_t i = 0; i < count && !p->in.failed; i++) {
        read_value(p, types >> 4, &item);
        read_value(p, types & 15, &item);
    }
}

static void read_value(struct parser *p, enum type type, struct tide__thrift_value *out)
{
    const struct tide_slice start = p->in.rest;
    uint64_t bits;

    switch (++p->depth > DEPTH_MAX ? INVALID : type) {
    case BOOL_TRUE:
    case BOOL_FALSE:
        out->integer = tide_get_byte(&p->in) == 1;
        break;
    case I8:
    case I16:
    case I32:
    case I64:
        out->integer = get_integer(p, 1u << (type - I8));
        break;
    case DOUBLE:
        bits = p->is_compact ? tide_get_u64(&p->in) : get_big_endian(p, 8);
        memcpy(&out->number, &bits, sizeof(bits));
        break;
    case BINARY:
        out->text = tide_get_slice(&p->in, get_length(p));
        break;
    case LIST:
    case SET:
        read_list(p, out);
        break;
    case MAP:
        skip_map(p);
        break;
    case STRUCT:
        read_struct(p, NULL, 0);
        out->encoded = read_since(p, start);
        break;
    default:
        tide_get_fail(&p->in);
    }
    p->depth--;
}

bool tide__thrift_message(struct tide_slice bytes, struct tide_slice *method,
                          struct tide__thrift_value *arguments)
{
    const uint8_t first = bytes.len > 0 ? bytes.ptr[0] : 0;
    struct parser p = {.in = tide_reader(bytes), .is_compact = first == COMPACT_PROTOCOL_ID};

    /* The type of the message and its sequence number are of no use. */
    if (p.is_compact) {
        if ((get_big_endian(&p, 2) & 31) != 1) /* The version. */
            return false;
        (void)tide_get_uvarint(&p.in);
    } else if (first != 0 && get_big_endian(&p, 4) >> 16 != BINARY_VERSION_1) {
        return false;
    }
    *method = tide_get_slice(&p.in, get_length(&p));
    if (!p.is_compact) /* The old form, without a version, has the type here. */
        (void)tide_get_slice(&p.in, first == 0 ? 5 : 4);
    *arguments = (struct tide__thrift_value){.is_compact = p.is_compact};
    read_value(&p, STRUCT, arguments);
    return !p.in.failed;
}

bool tide__thrift_next(struct tide__thrift_value *structs, struct tide__thrift_value *fields,
                       size_t count)
{
    struct parser p = {.in = tide_reader(structs->encoded), .is_compact = structs->is_compact};

    memset(fields, 0, count * sizeof(*fields));
    if (structs->encoded.len == 0)
        return false;
    read_struct(&p, fields, count);
    structs->encoded = p.in.rest;
    return true;
}
