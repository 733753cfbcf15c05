#include "tide/proto/proto.h"

#include "grown_private.h"

#include "tide/base/format.h"

/* Most memory that a message may need for each of its bytes. A list of short texts needs about 20.
 * Reading stops if a message was made to need more. */
#define EXPANSION_MAX 32u
#define SMALL_BYTES 65536u

/* An arena with the allocator interface of protobuf-c. protobuf-c returns NULL both for a lack of
 * memory and for an invalid message; `full` distinguishes them. */
struct room {
    struct tide_arena *arena;
    size_t left; /* Bytes that the message may still take. */
    bool full;
};

static void *room_alloc(void *context, size_t bytes)
{
    struct room *room = context;
    void *memory;

    if (bytes > room->left)
        return NULL;
    room->left -= bytes;
    memory = tide_arena_alloc(room->arena, bytes);
    room->full = room->full || memory == NULL;
    return memory;
}

static void room_free(void *context, void *memory)
{
    (void)context;
    (void)memory;
}

static void write_message(const void *message, bool sized, struct tide_buf *out)
{
    struct tide_arena *arena = NULL;
    uint8_t *room;
    size_t bytes;

    if (tide_format_simulates_next_version() && (arena = tide_arena_new(0)) != NULL)
        message = tide__proto_grown(message, arena);
    bytes = protobuf_c_message_get_packed_size(message);
    if (sized)
        tide_buf_uvarint(out, bytes);
    room = tide_buf_reserve(out, bytes);
    if (room != NULL)
        out->len += protobuf_c_message_pack(message, room);
    tide_arena_free(arena);
}

void tide_proto_write(const void *message, struct tide_buf *out)
{
    write_message(message, false, out);
}

void tide_proto_write_sized(const void *message, struct tide_buf *out)
{
    write_message(message, true, out);
}

void *tide_proto_read(const ProtobufCMessageDescriptor *type, struct tide_slice bytes,
                      struct tide_arena *arena, enum tide_err *err)
{
    const size_t most = bytes.len < SIZE_MAX / EXPANSION_MAX ? bytes.len * EXPANSION_MAX : SIZE_MAX;
    struct room room = {arena, most > SMALL_BYTES ? most : SMALL_BYTES, false};
    ProtobufCAllocator allocator = {room_alloc, room_free, &room};
    void *message = protobuf_c_message_unpack(type, &allocator, bytes.len, bytes.ptr);

    if (message == NULL)
        *err = room.full ? TIDE_ERR_NO_MEMORY : TIDE_ERR_CORRUPT;
    return message;
}

void *tide_proto_read_new(const ProtobufCMessageDescriptor *type, struct tide_slice bytes,
                          struct tide_arena **arena, enum tide_err *err)
{
    void *message;

    *err = TIDE_ERR_NO_MEMORY;
    *arena = tide_arena_new(0);
    message = *arena == NULL ? NULL : tide_proto_read(type, bytes, *arena, err);
    if (message != NULL)
        *err = TIDE_OK;
    return message;
}

const char *tide_proto_enum_name(const ProtobufCEnumDescriptor *type, int value)
{
    const ProtobufCEnumValue *found = protobuf_c_enum_descriptor_get_value(type, value);

    return found != NULL ? found->name : "UNKNOWN";
}
