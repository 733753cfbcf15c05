/* Reads Content-Type and Content-Encoding of a write request as RFC 9110 defines them: names
 * of types, parameters and codings in any case, optional blanks, values with or without quotes. */
#include "content_negotiation_private.h"

#include "tide/base/ascii.h"
#include "tide/base/slice.h"

#define MEDIA_TYPE "application/x-protobuf"
#define MESSAGE_V1 "prometheus.WriteRequest"
#define MESSAGE_V2 "io.prometheus.write.v2.Request"

/* Longest value of a parameter that is compared. The names of the messages are shorter. */
#define PARAMETER_BYTES_MAX 64

/* Removes the part before the next separator from the front of *rest, and returns it without blanks
 * around it. Separators within quotes do not count. */
static struct tide_slice take(struct tide_slice *rest, uint8_t separator)
{
    struct tide_slice part = {rest->ptr, 0};
    bool quoted = false;

    while (part.len < rest->len && (quoted || rest->ptr[part.len] != separator)) {
        if (rest->ptr[part.len] == '"')
            quoted = !quoted;
        else if (quoted && rest->ptr[part.len] == '\\' && part.len + 1 < rest->len)
            part.len++;
        part.len++;
    }
    *rest = part.len == rest->len
                ? (struct tide_slice){rest->ptr + rest->len, 0}
                : (struct tide_slice){rest->ptr + part.len + 1, rest->len - part.len - 1};
    return tide_slice_trim(part);
}

/* Returns the value of a parameter without quotes and escapes. A quoted one is copied to room, and
 * cut to its size. */
static struct tide_slice unquote(struct tide_slice value, uint8_t room[PARAMETER_BYTES_MAX])
{
    size_t len = 0;

    if (value.len < 2 || value.ptr[0] != '"' || value.ptr[value.len - 1] != '"')
        return value;
    for (size_t i = 1; i + 1 < value.len && len < PARAMETER_BYTES_MAX; i++) {
        if (value.ptr[i] == '\\' && i + 2 < value.len)
            i++;
        room[len++] = value.ptr[i];
    }
    return (struct tide_slice){room, len};
}

enum tide_err tide__negotiate_type(struct tide_slice type, enum tide_write_version *out,
                                   struct tide_diag *diag)
{
    struct tide_slice rest = tide_slice_trim(type);

    /* Old senders send version 1.0 without a type. */
    *out = TIDE_WRITE_V1;
    if (rest.len == 0)
        return TIDE_OK;
    if (!tide_equal_fold_str(take(&rest, ';'), MEDIA_TYPE))
        return tide_diag_err(diag, TIDE_ERR_MEDIA_TYPE,
                             "Content-Type %.*s is not accepted: send " MEDIA_TYPE,
                             TIDE_SLICE_ARGS(type));
    while (rest.len > 0) {
        uint8_t room[PARAMETER_BYTES_MAX];
        struct tide_slice value = take(&rest, ';');
        const struct tide_slice name = take(&value, '=');

        if (!tide_equal_fold_str(name, "proto"))
            continue;
        value = unquote(tide_slice_trim(value), room);
        if (tide_slice_eq(value, TIDE_SLICE(MESSAGE_V1)))
            return TIDE_OK;
        if (!tide_slice_eq(value, TIDE_SLICE(MESSAGE_V2)))
            return tide_diag_err(diag, TIDE_ERR_MEDIA_TYPE,
                                 "protobuf message %.*s is not accepted: send " MESSAGE_V1
                                 " or " MESSAGE_V2,
                                 TIDE_SLICE_ARGS(value));
        *out = TIDE_WRITE_V2;
        return TIDE_OK;
    }
    return TIDE_OK;
}

bool tide__is_media_type(struct tide_slice type, const char *name)
{
    return type.len > 0 && tide_equal_fold_str(take(&type, ';'), name);
}

enum tide_err tide__negotiate_otlp_type(struct tide_slice type, bool *is_json,
                                        struct tide_diag *diag)
{
    *is_json = tide__is_media_type(type, "application/json");
    if (*is_json || tide__is_media_type(type, MEDIA_TYPE))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_MEDIA_TYPE,
                         "Content-Type \"%.*s\" is not accepted: send application/x-protobuf or "
                         "application/json",
                         TIDE_SLICE_ARGS(tide_slice_cut_utf8(type, 100)));
}

static bool find_coding(struct tide_slice name, bool is_remote_write, enum tide_write_encoding *out)
{
    static const struct {
        const char *name;
        enum tide_write_encoding encoding;
        bool in_remote_write;
    } codings[] = {{"snappy", TIDE_ENCODING_SNAPPY, true},
                   {"zstd", TIDE_ENCODING_ZSTD, true},
                   {"gzip", TIDE_ENCODING_GZIP, true},
                   {"x-gzip", TIDE_ENCODING_GZIP, true},
                   {"identity", TIDE_ENCODING_IDENTITY, true},
                   {"deflate", TIDE_ENCODING_DEFLATE, false},
                   {"zlib", TIDE_ENCODING_DEFLATE, false},
                   {"lz4", TIDE_ENCODING_LZ4, false},
                   {"x-snappy-framed", TIDE_ENCODING_SNAPPY, false}};

    for (size_t i = 0; i < sizeof(codings) / sizeof(codings[0]); i++)
        if (tide_equal_fold_str(name, codings[i].name) &&
            (!is_remote_write || codings[i].in_remote_write)) {
            *out = codings[i].encoding;
            return true;
        }
    return false;
}

static enum tide_err negotiate(struct tide_slice encoding, bool is_remote_write,
                               enum tide_write_encoding *out, struct tide_diag *diag)
{
    struct tide_slice rest = encoding;
    bool named = false;

    /* Old senders send Snappy, as version 1.0 defines it, without this header. */
    *out = is_remote_write ? TIDE_ENCODING_SNAPPY : TIDE_ENCODING_IDENTITY;
    while (rest.len > 0) {
        const struct tide_slice name = take(&rest, ',');
        enum tide_write_encoding coding;

        if (name.len == 0) /* Lists may have empty elements. */
            continue;
        if (!find_coding(name, is_remote_write, &coding))
            return tide_diag_err(diag, TIDE_ERR_MEDIA_TYPE,
                                 "Content-Encoding %.*s is not accepted: send snappy, zstd or gzip",
                                 TIDE_SLICE_ARGS(encoding));
        if (named && coding == TIDE_ENCODING_IDENTITY)
            continue;
        if (named && *out != TIDE_ENCODING_IDENTITY)
            return tide_diag_err(
                diag, TIDE_ERR_MEDIA_TYPE,
                "Content-Encoding %.*s is not accepted: compress the body only once",
                TIDE_SLICE_ARGS(encoding));
        *out = coding;
        named = true;
    }
    return TIDE_OK;
}

enum tide_err tide__negotiate_remote_write_encoding(struct tide_slice encoding,
                                                    enum tide_write_encoding *out,
                                                    struct tide_diag *diag)
{
    return negotiate(encoding, true, out, diag);
}

enum tide_err tide__negotiate_encoding(struct tide_slice encoding, enum tide_write_encoding *out,
                                       struct tide_diag *diag)
{
    return negotiate(encoding, false, out, diag);
}
