#include "key_private.h"

/* Flags beside the type. A key that 0.1.0 could have keeps its short form, and so its counts. */
#define FLAG_EXTENDED 2u
#define FLAG_OVERFLOW 4u
/* Between the name and the namespace of a service. UTF-8 has no such byte. */
#define SEPARATOR 0xff

struct tide_slice tide__name_pack(struct tide_slice name, uint8_t room[TIDE__NAME_BYTES_MAX])
{
    if (name.len > TIDE__NAME_BYTES_MAX) {
        const struct tide_slice cut = tide_slice_cut_utf8(name, TIDE__NAME_BYTES_MAX);

        /* Nothing may be left of invalid UTF-8, but an empty service would mean the overflow. */
        name.len = cut.len > 0 ? cut.len : TIDE__NAME_BYTES_MAX;
    }
    tide_copy(room, name.ptr, name.len);
    if (!tide_slice_is_utf8(name))
        for (size_t i = 0; i < name.len; i++)
            room[i] = room[i] < 0x80 ? room[i] : (uint8_t)'?';
    return (struct tide_slice){room, name.len};
}

struct tide_slice tide__service_pack(struct service service, uint8_t room[TIDE__SERVICE_BYTES_MAX])
{
    size_t len = tide__name_pack(service.name, room).len;

    if (service.name_space.len > 0) {
        room[len++] = SEPARATOR;
        len += tide__name_pack(service.name_space, room + len).len;
    }
    return (struct tide_slice){room, len};
}

struct service tide__service_unpack(struct tide_slice packed)
{
    for (size_t i = 1; i < packed.len; i++)
        if (packed.ptr[i] == SEPARATOR)
            return (struct service){{packed.ptr, i}, {packed.ptr + i + 1, packed.len - i - 1}};
    return (struct service){.name = packed};
}

/* Writes a text after its length, and returns the number of bytes. */
static size_t text_pack(struct tide_slice text, uint8_t *out)
{
    out[0] = (uint8_t)tide__name_pack(text, out + 1).len;
    return (size_t)out[0] + 1;
}

static struct tide_slice text_read(struct tide_reader *r, size_t len)
{
    const struct tide_slice text = tide_get_slice(r, len);

    if (len > TIDE__NAME_BYTES_MAX || !tide_slice_is_utf8(text))
        tide_get_fail(r);
    return text;
}

size_t tide__label_pack(const char *name, struct tide_slice value, uint8_t *out)
{
    const size_t len = value.len == 0 ? 0 : text_pack(tide_slice_str(name), out);

    return len == 0 ? 0 : len + text_pack(value, out + len);
}

bool tide__label_next(struct tide_reader *labels, struct tide_label *out)
{
    if (labels->rest.len == 0)
        return false;
    out->name = text_read(labels, tide_get_kind(labels, TIDE_SPAN_DIMENSION_BYTES_MAX));
    out->value = text_read(labels, tide_get_byte(labels));
    if (out->name.len == 0)
        tide_get_fail(labels);
    return !labels->failed;
}

struct tide_slice tide__key_pack(const struct key *key, uint8_t room[TIDE__KEY_BYTES_MAX])
{
    const bool is_extended = key->is_overflow ? key->service.name.len + key->kind + key->status > 0
                                              : key->service.name_space.len + key->labels.len > 0;
    size_t len = 3 + text_pack(key->service.name, room + 3);

    room[0] = key->type;
    room[1] = key->kind;
    room[2] = key->status;
    if (!is_extended)
        return (struct tide_slice){room, len + tide__name_pack(key->name, room + len).len};
    room[0] = (uint8_t)(key->type | FLAG_EXTENDED | (key->is_overflow ? FLAG_OVERFLOW : 0));
    len += text_pack(key->service.name_space, room + len);
    len += text_pack(key->name, room + len);
    tide_copy(room + len, key->labels.ptr, key->labels.len);
    return (struct tide_slice){room, len + key->labels.len};
}

bool tide__key_unpack(struct tide_slice packed, struct key *out)
{
    struct tide_reader r = tide_reader(packed);
    const uint8_t flags = tide_get_kind(&r, KEY_CALL | FLAG_EXTENDED | FLAG_OVERFLOW);
    struct tide_label label;

    *out = (struct key){.type = flags & KEY_CALL};
    out->kind = tide_get_kind(&r, out->type == KEY_CALL ? (uint8_t)CONNECTION_DATABASE
                                                        : (uint8_t)TIDE_SPAN_KIND_CONSUMER);
    out->status = tide_get_kind(&r, out->type == KEY_CALL ? 0 : TIDE_SPAN_STATUS_ERROR);
    out->service.name = text_read(&r, tide_get_byte(&r));
    if (flags == out->type) {
        out->name = text_read(&r, r.rest.len);
        out->is_overflow = out->service.name.len == 0;
        return !r.failed && (!out->is_overflow || out->name.len + out->kind + out->status == 0);
    }
    out->is_overflow = (flags & FLAG_OVERFLOW) != 0;
    out->service.name_space = text_read(&r, tide_get_byte(&r));
    out->name = text_read(&r, tide_get_byte(&r));
    out->labels = r.rest;
    for (size_t i = 0; i < TIDE_SPAN_DIMENSIONS_MAX && tide__label_next(&r, &label); i++)
        continue;
    return tide_get_end(&r) == TIDE_OK &&
           (out->is_overflow ? out->name.len + out->labels.len == 0 : out->service.name.len > 0);
}
