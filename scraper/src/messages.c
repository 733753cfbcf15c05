/* Scrapers of 0.2.0 know only a packed form of these messages, and one broadcast reaches scrapers
 * of both versions. So a request is the packed one, followed by bytes that 0.2.0 ignores: the
 * version, and the request in Protocol Buffers. A scraper responds in Protocol Buffers only if it
 * finds these bytes.
 *
 * The rest of the scraper sees only proto/scraper.proto. The packed form is converted here. */
#include "messages_private.h"

#include "tide/codec/compression.h"

#include <zstd.h>

/* A packed claim has three numbers of 8 bytes. */
#define PACKED_CLAIM_BYTES 24
/* The fastest level is enough, because targets are much alike. */
#define ZSTD_LEVEL 1

/* ---- The packed form of 0.2.0 ---- */

static void packed_claims_write(const Scraper__Claims *claims, struct tide_buf *out)
{
    tide_buf_u64(out, claims->process);
    tide_buf_u64(out, (uint64_t)claims->leave_ms);
    tide_buf_uvarint(out, claims->n_claims);
    for (size_t i = 0; i < claims->n_claims; i++) {
        tide_buf_u64(out, claims->claims[i]->fingerprint);
        tide_buf_u64(out, (uint64_t)claims->claims[i]->healthy_from_ms);
        tide_buf_u64(out, (uint64_t)claims->claims[i]->healthy_until_ms);
    }
}

static const Scraper__Claims *packed_claims_read(struct tide_reader *r, struct tide_arena *arena)
{
    Scraper__Claims *claims = tide_arena_alloc(arena, sizeof(*claims));

    if (claims == NULL)
        return NULL;
    scraper__claims__init(claims);
    claims->process = tide_get_u64(r);
    claims->leave_ms = (int64_t)tide_get_u64(r);
    claims->n_claims = tide_get_count(r, PACKED_CLAIM_BYTES);
    claims->claims = tide_arena_new_array(arena, claims->n_claims, sizeof(Scraper__Claim *));
    if (r->failed || claims->claims == NULL)
        return NULL;
    for (size_t i = 0; i < claims->n_claims; i++) {
        Scraper__Claim *claim = tide_arena_alloc(arena, sizeof(*claim));

        if (claim == NULL)
            return NULL;
        scraper__claim__init(claim);
        claim->fingerprint = tide_get_u64(r);
        claim->healthy_from_ms = (int64_t)tide_get_u64(r);
        claim->healthy_until_ms = (int64_t)tide_get_u64(r);
        claims->claims[i] = claim;
    }
    return claims;
}

static void packed_request_write(const Scraper__StatusRequest *request, struct tide_buf *out)
{
    tide_buf_uvarint(out, request->sections);
    tide_buf_uvarint(out, request->limit);
    tide_buf_bytes(out, tide_proto_slice(request->pool));
    tide_buf_bytes(out, tide_proto_slice(request->metric));
    tide_buf_bytes(out, tide_proto_slice(request->match_target));
    tide_buf_bytes(out, tide_proto_slice(request->labels));
}

static void packed_request_read(struct tide_reader *r, Scraper__StatusRequest *out)
{
    scraper__status_request__init(out);
    out->sections = tide_get_uvarint(r);
    out->limit = tide_get_uvarint(r);
    out->pool = tide_proto_bytes(tide_get_bytes(r));
    out->metric = tide_proto_bytes(tide_get_bytes(r));
    out->match_target = tide_proto_bytes(tide_get_bytes(r));
    out->labels = tide_proto_bytes(tide_get_bytes(r));
}

/* Converts an encoded Status into packed items. */
static void packed_items_write(struct tide_slice encoded, struct tide_buf *out)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Scraper__Status *status =
        tide_proto_read_new(&scraper__status__descriptor, encoded, &arena, &err);

    out->failed |= status == NULL;
    for (size_t i = 0; status != NULL && i < status->n_items; i++) {
        tide_buf_byte(out, (uint8_t)status->items[i]->section);
        tide_buf_bytes(out, tide_proto_slice(status->items[i]->key));
        tide_buf_bytes(out, tide_proto_slice(status->items[i]->json));
    }
    tide_arena_free(arena);
}

/* Appends packed items to an encoded Status. Errors: TIDE_ERR_CORRUPT. */
static enum tide_err packed_items_read(struct tide_slice items, struct tide_buf *status)
{
    struct tide_reader r = tide_reader(items);

    while (r.rest.len > 0) {
        const uint8_t section = tide_get_byte(&r);
        const struct tide_slice key = tide_get_bytes(&r);
        const struct tide_slice json = tide_get_bytes(&r);

        if (r.failed)
            return TIDE_ERR_CORRUPT;
        tide__status_add_item((Scraper__Section)section, key, json, status);
    }
    return TIDE_OK;
}

/* ---- Claims ---- */

struct tide_slice tide__claims_request(void)
{
    static const uint8_t version = TIDE__MESSAGES_PROTOBUF;

    return (struct tide_slice){&version, 1};
}

enum tide__message_version tide__claims_request_version(struct tide_slice request)
{
    return request.len == 0 ? TIDE__MESSAGES_PACKED : TIDE__MESSAGES_PROTOBUF;
}

void tide__claims_response_write(const Scraper__Claims *claims, enum tide__message_version version,
                                 struct tide_buf *out)
{
    tide_buf_byte(out, (uint8_t)version);
    if (version == TIDE__MESSAGES_PACKED)
        packed_claims_write(claims, out);
    else
        tide_proto_write(claims, out);
}

const Scraper__Claims *tide__claims_response_read(struct tide_slice response,
                                                  struct tide_arena *arena)
{
    struct tide_reader r = tide_reader(response);
    enum tide_err err;

    switch (tide_get_byte(&r)) {
    case TIDE__MESSAGES_PACKED:
        return packed_claims_read(&r, arena);
    case TIDE__MESSAGES_PROTOBUF:
        return tide_proto_read(&scraper__claims__descriptor, r.rest, arena, &err);
    default:
        return NULL;
    }
}

/* ---- Status ---- */

void tide__status_request_write(const Scraper__StatusRequest *request, struct tide_buf *out)
{
    packed_request_write(request, out);
    tide_buf_byte(out, TIDE__MESSAGES_PROTOBUF);
    tide_proto_write(request, out);
}

const Scraper__StatusRequest *tide__status_request_read(struct tide_slice request,
                                                        struct tide_arena *arena,
                                                        enum tide__message_version *version)
{
    struct tide_reader r = tide_reader(request);
    Scraper__StatusRequest *packed = tide_arena_alloc(arena, sizeof(*packed));
    enum tide_err err;

    if (packed == NULL)
        return NULL;
    packed_request_read(&r, packed);
    if (r.failed)
        return NULL;
    if (r.rest.len == 0) {
        *version = TIDE__MESSAGES_PACKED;
        return packed;
    }
    if (tide_get_byte(&r) != TIDE__MESSAGES_PROTOBUF)
        return NULL;
    *version = TIDE__MESSAGES_PROTOBUF;
    return tide_proto_read(&scraper__status_request__descriptor, r.rest, arena, &err);
}

/* In Protocol Buffers, two messages in a row are one message with the items of both. */
void tide__status_add_item(Scraper__Section section, struct tide_slice key, struct tide_slice json,
                           struct tide_buf *status)
{
    Scraper__Item item = SCRAPER__ITEM__INIT, *list = &item;
    Scraper__Status one = SCRAPER__STATUS__INIT;

    item.section = section;
    item.key = tide_proto_bytes(key);
    item.json = tide_proto_bytes(json);
    one.items = &list;
    one.n_items = 1;
    tide_proto_write(&one, status);
}

static void compress(struct tide_slice plain, struct tide_buf *out)
{
    const size_t bytes_max = ZSTD_compressBound(plain.len);
    uint8_t *room = tide_buf_reserve(out, bytes_max);
    size_t bytes;

    if (room == NULL)
        return;
    bytes = ZSTD_compress(room, bytes_max, plain.ptr, plain.len, ZSTD_LEVEL);
    if (ZSTD_isError(bytes))
        out->failed = true;
    else
        out->len += bytes;
}

/* The items are compressed, because the response to a broadcast may have only 1 MiB. */
void tide__status_response_write(struct tide_slice status, enum tide__message_version version,
                                 struct tide_buf *out)
{
    struct tide_buf packed = {0};

    tide_buf_byte(out, (uint8_t)version);
    if (version == TIDE__MESSAGES_PROTOBUF) {
        compress(status, out);
        return;
    }
    packed_items_write(status, &packed);
    out->failed |= packed.failed;
    compress(tide_buf_view(&packed), out);
    tide_buf_deinit(&packed);
}

/* Appends one encoded Status to another. It is checked first, because a malformed one would make
 * the items of all other scrapers unreadable. */
static enum tide_err status_append(struct tide_slice more, struct tide_buf *status)
{
    struct tide_arena *arena;
    enum tide_err err;

    if (tide_proto_read_new(&scraper__status__descriptor, more, &arena, &err) != NULL)
        tide_buf_slice(status, more);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__status_response_read(struct tide_slice response, struct tide_buf *status)
{
    struct tide_reader r = tide_reader(response);
    const uint8_t version = tide_get_byte(&r);
    const size_t bytes_before = status->len;
    struct tide_buf plain = {0};
    enum tide_err err;

    if (version != TIDE__MESSAGES_PACKED && version != TIDE__MESSAGES_PROTOBUF)
        return TIDE_OK; /* The process has not opened its scraper yet. */
    err = tide_write_decompress(TIDE_ENCODING_ZSTD, r.rest, TIDE__STATUS_BYTES_MAX, &plain, NULL);
    if (err == TIDE_OK && version == TIDE__MESSAGES_PACKED)
        err = packed_items_read(tide_buf_view(&plain), status);
    else if (err == TIDE_OK)
        err = status_append(tide_buf_view(&plain), status);
    if (err == TIDE_OK)
        err = tide_buf_ok(status);
    if (err != TIDE_OK)
        status->len = bytes_before;
    tide_buf_deinit(&plain);
    return err;
}
