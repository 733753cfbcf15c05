/* Encodes keys and values of records. Each value begins with a CRC-32C of its key and of the rest
 * of the value, so that altered, cut and misplaced values are detected. Keys are big-endian; values
 * are little-endian. */
#include "record_private.h"

#include "tide/base/binary.h"
#include "tide/base/hash.h"

#define CRC_BYTES 4

static bool has_index(enum tide__key_kind kind)
{
    return kind == TIDE__KEY_ENTRY || kind == TIDE__KEY_MARK || kind == TIDE__KEY_CUT;
}

size_t tide__key_put(uint8_t out[TIDE__KEY_BYTES_MAX], enum tide__key_kind kind, uint32_t group,
                     uint64_t index)
{
    out[0] = (uint8_t)kind;
    for (int i = 0; i < 4; i++)
        out[1 + i] = (uint8_t)(group >> (24 - 8 * i));
    if (!has_index(kind))
        return 5;
    for (int i = 0; i < 8; i++)
        out[5 + i] = (uint8_t)(index >> (56 - 8 * i));
    return TIDE__KEY_BYTES_MAX;
}

static uint64_t big_endian(struct tide_slice bytes)
{
    uint64_t value = 0;

    for (size_t i = 0; i < bytes.len; i++)
        value = value << 8 | bytes.ptr[i];
    return value;
}

enum tide_err tide__record_get(struct tide_reader *reader, struct tide__record *out)
{
    const uint8_t kind = tide_get_byte(reader);

    *out = (struct tide__record){.kind = (enum tide__key_kind)kind};
    if (kind == 0 || strchr("CDLMST", kind) == NULL)
        return TIDE_ERR_CORRUPT;
    out->group = (uint32_t)big_endian(tide_get_slice(reader, 4));
    if (has_index(out->kind))
        out->index = big_endian(tide_get_slice(reader, 8));
    out->value_bytes = tide_get_u32(reader);
    if (kind != TIDE__KEY_ENTRY)
        out->value = tide_get_slice(reader, out->value_bytes);
    return tide_get_ok(reader);
}

/* Checks the checksum of a value, and sets *body to the part after it. */
static enum tide_err value_open(struct tide_slice key, struct tide_slice value,
                                struct tide_reader *body)
{
    struct tide_reader reader = tide_reader(value);
    const uint32_t crc = tide_get_u32(&reader);

    if (reader.failed || crc != tide_crc32c(tide_crc32c(0, key), reader.rest))
        return TIDE_ERR_CORRUPT;
    *body = reader;
    return TIDE_OK;
}

static void crc_put(uint8_t *out, struct tide_slice key, size_t body_len)
{
    struct tide_slice body = {out + CRC_BYTES, body_len};

    tide_store_le32(out, tide_crc32c(tide_crc32c(0, key), body));
}

static enum tide_err term_and_type_get(struct tide_reader *body, uint64_t *term,
                                       enum tide__entry_type *type)
{
    const uint64_t term_read = tide_get_u64(body);
    const uint8_t type_read = tide_get_byte(body);

    if (term_read == 0 || type_read < TIDE__ENTRY_COMMAND || type_read > TIDE__ENTRY_CHANGE)
        return TIDE_ERR_CORRUPT;
    *term = term_read;
    *type = (enum tide__entry_type)type_read;
    return TIDE_OK;
}

void tide__entry_head_put(uint8_t out[TIDE__ENTRY_HEAD_BYTES], struct tide_slice key,
                          const struct tide__entry *entry)
{
    uint32_t crc = tide_crc32c(0, key);

    tide_store_le64(out + 4, entry->term);
    out[12] = (uint8_t)entry->type;
    crc = tide_crc32c(crc, (struct tide_slice){out + 4, 9});
    for (uint32_t i = 0; i < entry->payload->part_count; i++)
        crc = tide_crc32c(crc, entry->payload->parts[i]);
    tide_store_le32(out, crc);
}

enum tide_err tide__entry_get(struct tide_slice key, struct tide_slice value, uint64_t *term,
                              enum tide__entry_type *type, struct tide_slice *payload)
{
    struct tide_reader body;
    enum tide_err err = value_open(key, value, &body);

    if (err == TIDE_OK)
        err = term_and_type_get(&body, term, type);
    if (err == TIDE_OK)
        *payload = body.rest;
    return err;
}

void tide__mark_put(uint8_t out[TIDE__MARK_BYTES], struct tide_slice key, uint64_t term,
                    enum tide__entry_type type)
{
    tide_store_le64(out + 4, term);
    out[12] = (uint8_t)type;
    crc_put(out, key, 9);
}

enum tide_err tide__mark_get(struct tide_slice key, struct tide_slice value, uint64_t *term,
                             enum tide__entry_type *type)
{
    struct tide_reader body;
    enum tide_err err = value_open(key, value, &body);

    if (err == TIDE_OK && body.rest.len != TIDE__MARK_BYTES - CRC_BYTES)
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err = term_and_type_get(&body, term, type);
    return err;
}

void tide__meta_put(uint8_t out[TIDE__META_BYTES], struct tide_slice key,
                    const struct tide__meta *meta)
{
    tide_store_le64(out + 4, meta->term);
    tide_store_le64(out + 12, meta->vote);
    tide_store_le64(out + 20, meta->replica);
    crc_put(out, key, TIDE__META_BYTES - CRC_BYTES);
}

enum tide_err tide__meta_get(struct tide_slice key, struct tide_slice value, struct tide__meta *out)
{
    struct tide__meta meta;
    struct tide_reader body;
    enum tide_err err = value_open(key, value, &body);

    if (err != TIDE_OK)
        return err;
    meta.term = tide_get_u64(&body);
    meta.vote = tide_get_u64(&body);
    meta.replica = tide_get_u64(&body);
    if (meta.term == 0 || tide_get_end(&body) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    *out = meta;
    return TIDE_OK;
}

void tide__snapshot_put(struct tide_buf *out, struct tide_slice key,
                        const struct tide__snapshot *snapshot)
{
    size_t start = out->len;

    tide_buf_u32(out, 0);
    tide_buf_u64(out, snapshot->index);
    tide_buf_u64(out, snapshot->term);
    tide_buf_u64(out, snapshot->conf_index);
    tide_buf_bytes(out, tide_buf_view(&snapshot->conf));
    tide_buf_bytes(out, tide_buf_view(&snapshot->descriptor));
    if (tide_buf_ok(out) == TIDE_OK)
        crc_put(out->ptr + start, key, out->len - start - CRC_BYTES);
}

enum tide_err tide__snapshot_get(struct tide_slice key, struct tide_slice value,
                                 struct tide__snapshot **out)
{
    struct tide__snapshot *snapshot;
    struct tide_slice conf, descriptor;
    struct tide_reader body;
    uint64_t index, term, conf_index;
    enum tide_err err = value_open(key, value, &body);

    if (err != TIDE_OK)
        return err;
    index = tide_get_u64(&body);
    term = tide_get_u64(&body);
    conf_index = tide_get_u64(&body);
    conf = tide_get_bytes(&body);
    descriptor = tide_get_bytes(&body);
    if (tide_get_end(&body) != TIDE_OK || index == 0 || term == 0 || conf_index == 0 ||
        conf_index > index || !tide__conf_is_valid(conf))
        return TIDE_ERR_CORRUPT;
    snapshot = tide__snapshot_new(index, term, conf_index, conf, descriptor);
    if (snapshot == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = snapshot;
    return TIDE_OK;
}
