/* For tests: adds unknown fields to messages, as a newer program would. */
#include "grown_private.h"

#define NEW_FIELD 1000u

static void grow(ProtobufCMessage *message, struct tide_arena *arena);

/* Grows what a field holds, if that is messages. */
static void grow_field(ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
                       struct tide_arena *arena)
{
    void *at = (char *)message + field->offset;
    const void *quantifier = (const char *)message + field->quantifier_offset;

    if (field->type != PROTOBUF_C_TYPE_MESSAGE)
        return;
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        for (size_t i = 0; i < *(const size_t *)quantifier; i++)
            grow((*(ProtobufCMessage ***)at)[i], arena);
    } else if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0 ||
               *(const uint32_t *)quantifier == field->id) {
        if (*(ProtobufCMessage **)at != NULL)
            grow(*(ProtobufCMessage **)at, arena);
    }
}

static void grow(ProtobufCMessage *message, struct tide_arena *arena)
{
    const unsigned count = message->n_unknown_fields;
    ProtobufCMessageUnknownField *fields = tide_arena_alloc(arena, (count + 1) * sizeof(*fields));
    bool has = fields == NULL;

    for (unsigned i = 0; i < message->descriptor->n_fields; i++)
        grow_field(message, &message->descriptor->fields[i], arena);
    for (unsigned i = 0; i < count && !has; i++) {
        fields[i] = message->unknown_fields[i];
        has = fields[i].tag == NEW_FIELD;
    }
    if (has)
        return;
    fields[count] = (ProtobufCMessageUnknownField){NEW_FIELD, PROTOBUF_C_WIRE_TYPE_VARINT, 1,
                                                   (uint8_t *)(uintptr_t) "\x07"};
    message->unknown_fields = fields;
    message->n_unknown_fields = count + 1;
}

const void *tide__proto_grown(const void *message, struct tide_arena *arena)
{
    const ProtobufCMessage *base = message;
    struct tide_buf bytes = {0};
    uint8_t *room = tide_buf_reserve(&bytes, protobuf_c_message_get_packed_size(base));
    enum tide_err err = TIDE_OK;
    ProtobufCMessage *copy = NULL;

    if (room != NULL) {
        bytes.len = protobuf_c_message_pack(base, room);
        copy = tide_proto_read(base->descriptor, tide_buf_view(&bytes), arena, &err);
    }
    tide_buf_deinit(&bytes);
    if (copy == NULL)
        return message;
    grow(copy, arena);
    return copy;
}
