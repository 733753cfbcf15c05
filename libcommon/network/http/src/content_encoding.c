#include "content_encoding_private.h"

#include "parse_private.h"
#include "tide/base/ascii.h"
#include "tide/base/mem.h"

#include <isa-l/igzip_lib.h>
#include <zstd.h>

/* Compression level of gzip and zstd. README.md has the measurements. */
#define LEVEL 1
/* Room for the encoder's output in one step. */
#define ROOM_BYTES ((size_t)16 << 10)

struct tide__http_encoder {
    ZSTD_CCtx *zstd; /* NULL for gzip. */
    struct isal_zstream gzip;
    uint8_t gzip_level[ISAL_DEF_LVL1_SMALL];
};

/* ---- Choosing an encoding ---- */

static const char *const names[] = {"identity", "gzip", "zstd"};

const char *tide__http_coding_name(enum tide__http_coding coding)
{
    return coding == TIDE__HTTP_IDENTITY ? NULL : names[coding];
}

/* Returns the weight after "q=" in thousandths, or 1000 if there is none. */
static int weight_of(struct tide_slice parameters)
{
    const size_t at = tide_slice_find(parameters, TIDE_SLICE("q="));
    int weight = 0;
    int unit = 1000;

    if (at == SIZE_MAX)
        return 1000;
    for (size_t i = at + 2; i < parameters.len && unit > 0; i++) {
        const uint8_t c = parameters.ptr[i];

        if (c >= '0' && c <= '9') {
            weight += (c - '0') * unit;
            unit /= 10;
        } else if (c != '.') {
            break;
        }
    }
    return weight;
}

enum tide__http_coding tide__http_coding_of(struct tide_slice accept)
{
    int weights[] = {-1, -1, -1}; /* -1 if the encoding is not listed. */
    int of_others = 0;
    enum tide__http_coding best = TIDE__HTTP_IDENTITY;
    struct tide_slice item;

    while (accept.len > 0) {
        item = tide__http_list_next(&accept, ',');
        const struct tide_slice name = tide__http_list_next(&item, ';');

        if (tide_slice_eq(name, TIDE_SLICE("*")))
            of_others = weight_of(item);
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
            if (tide_equal_fold(name, tide_slice_str(names[i])))
                weights[i] = weight_of(item);
    }
    for (int i = TIDE__HTTP_GZIP; i <= TIDE__HTTP_ZSTD; i++) {
        if (weights[i] < 0)
            weights[i] = of_others;
        if (weights[i] > 0 && weights[i] >= weights[0] &&
            (best == TIDE__HTTP_IDENTITY || weights[i] > weights[best]))
            best = (enum tide__http_coding)i;
    }
    return best;
}

/* ---- Encoders ---- */

struct tide__http_encoder *tide__http_encoder_new(enum tide__http_coding coding)
{
    struct tide__http_encoder *encoder = tide_mem_alloc(sizeof(*encoder));

    if (encoder == NULL)
        return NULL;
    encoder->zstd = NULL;
    if (coding == TIDE__HTTP_ZSTD) {
        encoder->zstd = ZSTD_createCCtx();
        if (encoder->zstd == NULL ||
            ZSTD_isError(ZSTD_CCtx_setParameter(encoder->zstd, ZSTD_c_compressionLevel, LEVEL))) {
            tide__http_encoder_free(encoder);
            return NULL;
        }
        return encoder;
    }
    isal_deflate_init(&encoder->gzip);
    encoder->gzip.gzip_flag = IGZIP_GZIP;
    encoder->gzip.level = LEVEL;
    encoder->gzip.level_buf = encoder->gzip_level;
    encoder->gzip.level_buf_size = sizeof(encoder->gzip_level);
    return encoder;
}

void tide__http_encoder_free(struct tide__http_encoder *encoder)
{
    if (encoder == NULL)
        return;
    ZSTD_freeCCtx(encoder->zstd);
    tide_mem_free(encoder);
}

/* Writes compressed bytes to `to`, and sets *len to their number. *more is set if there was not
 * enough room. */
static enum tide_err gzip_some(struct isal_zstream *gzip, uint8_t *to, size_t *len, bool *more)
{
    gzip->next_out = to;
    gzip->avail_out = ROOM_BYTES;
    if (isal_deflate(gzip) != COMP_OK)
        return TIDE_ERR_INTERNAL;
    *len = ROOM_BYTES - gzip->avail_out;
    *more = gzip->avail_out == 0;
    return TIDE_OK;
}

static enum tide_err zstd_some(ZSTD_CCtx *zstd, ZSTD_inBuffer *in, bool last, uint8_t *to,
                               size_t *len, bool *more)
{
    ZSTD_outBuffer out = {to, ROOM_BYTES, 0};
    const size_t left = ZSTD_compressStream2(zstd, &out, in, last ? ZSTD_e_end : ZSTD_e_continue);

    if (ZSTD_isError(left))
        return TIDE_ERR_NO_MEMORY;
    *len = out.pos;
    *more = in->pos < in->size || (last && left > 0);
    return TIDE_OK;
}

enum tide_err tide__http_encode(struct tide__http_encoder *encoder, struct tide_slice bytes,
                                bool last, struct tide_buf *out)
{
    ZSTD_inBuffer in = {bytes.ptr, bytes.len, 0};
    enum tide_err err = TIDE_OK;
    bool more = true;

    if (bytes.len > UINT32_MAX) /* The encoder counts in 32 bits. No response is this large. */
        return TIDE_ERR_NO_MEMORY;
    encoder->gzip.next_in = (uint8_t *)(uintptr_t)bytes.ptr; /* The encoder only reads from it. */
    encoder->gzip.avail_in = (uint32_t)bytes.len;
    encoder->gzip.end_of_stream = last;
    while (more && err == TIDE_OK) {
        uint8_t *to = tide_buf_reserve(out, ROOM_BYTES);
        size_t len = 0;

        if (to == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = encoder->zstd != NULL ? zstd_some(encoder->zstd, &in, last, to, &len, &more)
                                    : gzip_some(&encoder->gzip, to, &len, &more);
        out->len += len;
    }
    return err;
}
