/* A recording may come from anybody, so a small file must not unpack to a large one. Series that
 * never change compress by a factor of thousands, though, just like a decompression bomb. The
 * writer therefore pads a section that compresses too well, and the reader can reject all others.
 */
#include "sections_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/codec/compression.h"
#include "tide/recording/recording.h"

#include <zstd.h>

#define MAGIC TIDE_SLICE("TIDERECD")
#define VERSION 1u
/* The content of a section is at most so many times as large as its frame and padding. */
#define EXPANSION_MAX 64u
/* Higher levels take several times as long and save a few percent. */
#define COMPRESSION_LEVEL 3

const char *tide__section_name(enum tide__section section)
{
    static const char *const names[] = {"end",     "summary",   "targets", "samples",
                                        "queries", "omissions", "logs",    "spans"};

    static_assert(sizeof(names) / sizeof(names[0]) == TIDE__SECTION_COUNT, "a name is missing");
    return names[section];
}

void tide__sections_deinit(struct tide__sections *sections)
{
    for (size_t i = 0; i < TIDE__SECTION_COUNT; i++)
        tide_buf_deinit(&sections->content[i]);
}

static enum tide_err too_large(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_LIMIT, "a recording holds at most %zu MiB",
                         TIDE_RECORDED_BYTES_MAX >> 20);
}

static enum tide_err compress_section(struct tide_slice content, struct tide_buf *out)
{
    const size_t room = ZSTD_compressBound(content.len);
    uint8_t *to = tide_buf_reserve(out, room);
    size_t written;

    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    written = ZSTD_compress(to, room, content.ptr, content.len, COMPRESSION_LEVEL);
    if (ZSTD_isError(written))
        return TIDE_ERR_NO_MEMORY; /* The room suffices, so nothing else can fail. */
    out->len += written;
    return TIDE_OK;
}

static enum tide_err write_section(enum tide__section type, struct tide_slice content,
                                   struct tide_buf *out)
{
    const size_t start = out->len;
    const size_t stored_min = (content.len + EXPANSION_MAX - 1) / EXPANSION_MAX;
    struct tide_buf frame = {0};
    enum tide_err err = compress_section(content, &frame);

    if (err == TIDE_OK) {
        const size_t padding = stored_min > frame.len ? stored_min - frame.len : 0;

        tide_buf_byte(out, (uint8_t)type);
        tide_buf_uvarint(out, content.len);
        tide_buf_bytes(out, tide_buf_view(&frame));
        tide_buf_uvarint(out, padding);
        for (size_t i = 0; i < padding; i++)
            tide_buf_byte(out, 0);
        err = tide_buf_ok(out);
    }
    if (err == TIDE_OK)
        tide_buf_u32(out, tide_crc32c(0, (struct tide_slice){out->ptr + start, out->len - start}));
    tide_buf_deinit(&frame);
    return err;
}

enum tide_err tide__sections_write(const struct tide__sections *sections, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    const size_t start = out->len;
    size_t content_bytes = 0;

    TIDE_ASSERT(sections->content[TIDE__SECTION_END].len == 0);
    tide_buf_slice(out, MAGIC);
    tide_buf_u32(out, VERSION);
    for (enum tide__section type = TIDE__SECTION_SUMMARY; type < TIDE__SECTION_COUNT; type++) {
        const struct tide_buf *content = &sections->content[type];
        enum tide_err err = tide_buf_ok(content);

        content_bytes += content->len;
        if (content_bytes > TIDE_RECORDED_BYTES_MAX)
            return too_large(diag);
        if (err == TIDE_OK && content->len > 0)
            err = write_section(type, tide_buf_view(content), out);
        if (err != TIDE_OK)
            return err;
    }
    tide_buf_byte(out, TIDE__SECTION_END);
    if (out->len - start > TIDE_RECORDED_BYTES_MAX)
        return too_large(diag);
    return tide_buf_ok(out);
}

/* A section as it is in the file. */
struct stored_section {
    uint8_t type;
    uint64_t content_bytes;
    struct tide_slice frame, padding;
};

/* Reads the next section, and verifies its checksum. `offset` is its position, for messages. */
static enum tide_err read_stored(struct tide_reader *r, size_t offset, struct stored_section *out,
                                 struct tide_diag *diag)
{
    struct tide_slice checked = r->rest;
    uint32_t checksum;

    out->type = tide_get_byte(r);
    out->content_bytes = tide_get_uvarint(r);
    out->frame = tide_get_bytes(r);
    out->padding = tide_get_bytes(r);
    checked.len -= r->rest.len;
    checksum = tide_get_u32(r);
    if (r->failed)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the recording is truncated in the section at byte %zu", offset);
    if (checksum != tide_crc32c(0, checked))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the section at byte %zu is damaged: its checksum is wrong", offset);
    return TIDE_OK;
}

static enum tide_err decompress_section(const struct stored_section *stored, struct tide_buf *out,
                                        struct tide_diag *diag)
{
    const char *name = tide__section_name(stored->type);
    enum tide_err err;

    if (stored->content_bytes > (stored->frame.len + stored->padding.len) * EXPANSION_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the section \"%s\" claims more than %u times its size", name,
                             EXPANSION_MAX);
    err =
        tide_write_decompress(TIDE_ENCODING_ZSTD, stored->frame, stored->content_bytes, out, NULL);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK || out->len != stored->content_bytes)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "the section \"%s\" does not decompress to the size that it claims",
                             name);
    return TIDE_OK;
}

static enum tide_err read_header(struct tide_reader *r, struct tide_diag *diag)
{
    uint32_t version;

    if (!tide_slice_eq(tide_get_slice(r, MAGIC.len), MAGIC))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "this is not a recording: make one with `tidemark record`");
    version = tide_get_u32(r);
    if (version == 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the header is truncated or damaged");
    if (version > VERSION)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "the recording has version %u, which needs a newer Tidemark", version);
    return TIDE_OK;
}

enum tide_err tide__sections_read(struct tide_slice file, struct tide__sections *out,
                                  struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(file);
    size_t bytes_left = TIDE_RECORDED_BYTES_MAX;
    uint8_t previous = TIDE__SECTION_END;
    enum tide_err err = read_header(&r, diag);

    if (err != TIDE_OK)
        return err;
    /* The mark of the end must be the last byte. Anything else is read as a section. */
    while (r.rest.len != 1 || r.rest.ptr[0] != TIDE__SECTION_END) {
        const size_t offset = file.len - r.rest.len;
        struct stored_section stored;

        err = read_stored(&r, offset, &stored, diag);
        if (err != TIDE_OK)
            return err;
        /* Skipping the section would leave a part of the workload out in silence. */
        if (stored.type >= TIDE__SECTION_COUNT)
            return tide_diag_err(
                diag, TIDE_ERR_NEWER,
                "the section at byte %zu has type %u, which needs a newer Tidemark", offset,
                stored.type);
        if (stored.type <= previous)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                 "the section at byte %zu is repeated or out of order", offset);
        if (stored.content_bytes > bytes_left)
            return too_large(diag);
        err = decompress_section(&stored, &out->content[stored.type], diag);
        if (err != TIDE_OK)
            return err;
        bytes_left -= stored.content_bytes;
        previous = stored.type;
    }
    return TIDE_OK;
}
