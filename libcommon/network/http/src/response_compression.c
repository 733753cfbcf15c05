/* Decides which responses are compressed: long texts, if the client accepts it. This happens on the
 * handler's thread, never in an event loop. */
#include "content_encoding_private.h"
#include "server_private.h"

/* A shorter response fits into two packets anyway. */
#define BYTES_MIN 2048u

/* Remote read is excluded, because it compresses its own responses. */
static bool is_text(const char *content_type)
{
    const struct tide_slice type =
        content_type != NULL ? tide_slice_str(content_type) : TIDE_SLICE("");

    return tide_slice_starts(type, TIDE_SLICE("application/json")) ||
           tide_slice_starts(type, TIDE_SLICE("text/")) ||
           tide_slice_starts(type, TIDE_SLICE("image/svg"));
}

/* Chooses an encoding and creates the encoder. Returns NULL if the response is not to be
 * compressed. */
static struct tide__http_encoder *begin(struct tide_http_exchange *x, const char *content_type,
                                        enum tide__http_coding *coding)
{
    if (!is_text(content_type) || tide_slice_eq(x->head.method, TIDE_SLICE("HEAD")))
        return NULL;
    tide_http_add_header(x, "Vary", "Accept-Encoding");
    *coding = tide__http_coding_of(tide_http_header(x, "Accept-Encoding"));
    return *coding == TIDE__HTTP_IDENTITY ? NULL : tide__http_encoder_new(*coding);
}

void tide__http_compress_whole(struct tide_http_exchange *x, const char *content_type,
                               struct tide_buf *body)
{
    struct tide__http_encoder *encoder;
    struct tide_buf encoded = {0};
    enum tide__http_coding coding;

    if (body->len < BYTES_MIN || body->failed)
        return;
    encoder = begin(x, content_type, &coding);
    if (encoder != NULL &&
        tide__http_encode(encoder, tide_buf_view(body), true, &encoded) == TIDE_OK) {
        const struct tide_buf plain = *body;

        *body = encoded;
        encoded = plain;
        tide_http_add_header(x, "Content-Encoding", tide__http_coding_name(coding));
    }
    tide__http_encoder_free(encoder);
    tide_buf_deinit(&encoded);
}

void tide__http_compress_stream(struct tide_http_exchange *x, const char *content_type)
{
    enum tide__http_coding coding;

    x->encoder = begin(x, content_type, &coding);
    if (x->encoder != NULL)
        tide_http_add_header(x, "Content-Encoding", tide__http_coding_name(coding));
}
