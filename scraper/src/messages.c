/* Frames the messages of proto/scraper.proto. Each has a version before it. */
#include "messages_private.h"

#include "tide/codec/compression.h"

#include <zstd.h>

#define VERSION 2u
/* A request for the status begins with two numbers and four texts that have no use. The previous
 * release skips them. */
#define UNUSED_NUMBERS 2
#define UNUSED_TEXTS 4
/* The fastest level is enough, because targets are much alike. */
#define ZSTD_LEVEL 1

/* ---- Claims ---- */

struct tide_slice tide__claims_request(void)
{
    static const uint8_t version = VERSION;

    return (struct tide_slice){&version, 1};
}

void tide__claims_response_write(const Scraper__Claims *claims, struct tide_buf *out)
{
    tide_buf_byte(out, VERSION);
    tide_proto_write(claims, out);
}

const Scraper__Claims *tide__claims_response_read(struct tide_slice response,
                                                  struct tide_arena *arena)
{
    struct tide_reader r = tide_reader(response);
    enum tide_err err;

    if (tide_get_byte(&r) != VERSION)
        return NULL;
    return tide_proto_read(&scraper__claims__descriptor, r.rest, arena, &err);
}

/* ---- Status ---- */

void tide__status_request_write(const Scraper__StatusRequest *request, struct tide_buf *out)
{
    for (int i = 0; i < UNUSED_NUMBERS + UNUSED_TEXTS; i++)
        tide_buf_uvarint(out, 0);
    tide_buf_byte(out, VERSION);
    tide_proto_write(request, out);
}

const Scraper__StatusRequest *tide__status_request_read(struct tide_slice request,
                                                        struct tide_arena *arena)
{
    struct tide_reader r = tide_reader(request);
    enum tide_err err;

    for (int i = 0; i < UNUSED_NUMBERS; i++)
        (void)tide_get_uvarint(&r);
    for (int i = 0; i < UNUSED_TEXTS; i++)
        (void)tide_get_bytes(&r);
    if (tide_get_byte(&r) != VERSION || r.failed)
        return NULL;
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
void tide__status_response_write(struct tide_slice status, struct tide_buf *out)
{
    tide_buf_byte(out, VERSION);
    compress(status, out);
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

    if (version != VERSION)
        return TIDE_OK; /* The process has not opened its scraper yet. */
    err = tide_write_decompress(TIDE_ENCODING_ZSTD, r.rest, TIDE__STATUS_BYTES_MAX, &plain, NULL);
    if (err == TIDE_OK)
        err = status_append(tide_buf_view(&plain), status);
    if (err == TIDE_OK)
        err = tide_buf_ok(status);
    if (err != TIDE_OK)
        status->len = bytes_before;
    tide_buf_deinit(&plain);
    return err;
}
