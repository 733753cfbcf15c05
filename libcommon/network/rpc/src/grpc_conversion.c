/* Converts messages and errors to and from gRPC's byte buffers and statuses. */
#include "rpc_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/rpc/link.h"

#include <grpc/byte_buffer_reader.h>

/* The name of an error is sent, because its number may differ in another version. */
#define ERROR_KEY "tide-err"

grpc_byte_buffer *tide__rpc_wrap(struct tide_buf *message)
{
    /* An empty message has nothing to free, and gRPC takes no NULL pointer. */
    grpc_slice slice = message->ptr == NULL
                           ? grpc_empty_slice()
                           : grpc_slice_new(message->ptr, message->len, tide_mem_free);
    grpc_byte_buffer *bytes = grpc_raw_byte_buffer_create(&slice, 1);

    tide__rpc_count_sent(message->len);
    grpc_slice_unref(slice); /* The buffer holds its own reference. */
    *message = (struct tide_buf){0};
    return bytes;
}

static enum tide_err flatten(grpc_byte_buffer *bytes, struct tide_buf *out)
{
    grpc_compression_algorithm compression = bytes->data.raw.compression;
    size_t len = grpc_byte_buffer_length(bytes);
    grpc_byte_buffer_reader reader;
    grpc_slice slice;

    /* We never send compressed messages, and a small one may unpack to any size. */
    if (bytes->type != GRPC_BB_RAW || compression != GRPC_COMPRESS_NONE)
        return TIDE_ERR_UNSUPPORTED;
    if (len == 0)
        return TIDE_OK;
    if (tide_buf_reserve(out, len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!grpc_byte_buffer_reader_init(&reader, bytes))
        return TIDE_ERR_INTERNAL;
    while (grpc_byte_buffer_reader_next(&reader, &slice)) {
        tide_buf_add(out, GRPC_SLICE_START_PTR(slice), GRPC_SLICE_LENGTH(slice));
        grpc_slice_unref(slice);
    }
    grpc_byte_buffer_reader_destroy(&reader);
    return TIDE_OK;
}

enum tide_err tide__rpc_unwrap(grpc_byte_buffer *bytes, struct tide_buf *out)
{
    enum tide_err err = flatten(bytes, out);

    grpc_byte_buffer_destroy(bytes);
    if (err == TIDE_OK)
        tide__rpc_count_received(out->len);
    return err;
}

void tide__rpc_detail(char out[TIDE__RPC_DETAIL_BYTES_MAX + 1], const char *text)
{
    const char *whole = text == NULL ? "" : text;
    const size_t len = tide_slice_cut_utf8(tide_slice_str(whole), TIDE__RPC_DETAIL_BYTES_MAX).len;

    memcpy(out, whole, len);
    out[len] = '\0';
}

/* Returns the code for programs that do not know our names: it tells them whether to try again. */
static grpc_status_code code_of(enum tide_err err)
{
    const int status = tide_err_http_status(err);

    if (err == TIDE_ERR_UNSUPPORTED)
        return GRPC_STATUS_UNIMPLEMENTED;
    if (status == 401)
        return GRPC_STATUS_UNAUTHENTICATED;
    if (status == 403)
        return GRPC_STATUS_PERMISSION_DENIED;
    if (status == 429)
        return GRPC_STATUS_RESOURCE_EXHAUSTED;
    return status >= 500 ? GRPC_STATUS_UNAVAILABLE : GRPC_STATUS_INVALID_ARGUMENT;
}

void tide__rpc_status_init(struct tide__rpc_status *status, enum tide_err err, const char *detail)
{
    char cut[TIDE__RPC_DETAIL_BYTES_MAX + 1];

    TIDE_ASSERT(err != TIDE_END);
    tide__rpc_detail(cut, detail);
    *status = (struct tide__rpc_status){
        .name = {.key = grpc_slice_from_static_string(ERROR_KEY),
                 .value = grpc_slice_from_static_string(tide_err_name(err))},
        .detail = grpc_slice_from_copied_string(cut),
        .op.op = GRPC_OP_SEND_STATUS_FROM_SERVER,
    };
    if (err == TIDE_OK)
        return; /* No metadata, no detail. */
    status->op.data.send_status_from_server.status = code_of(err);
    status->op.data.send_status_from_server.trailing_metadata = &status->name;
    status->op.data.send_status_from_server.trailing_metadata_count = 1;
    status->op.data.send_status_from_server.status_details = &status->detail;
}

void tide__rpc_status_deinit(struct tide__rpc_status *status)
{
    grpc_slice_unref(status->detail);
}

enum tide_err tide__rpc_err_of_name(struct tide_slice name)
{
#define NAME(name_, http_status_, text_) {TIDE_ERR_##name_, #name_},
    static const struct {
        enum tide_err err;
        const char *name;
    } names[] = {TIDE_ERR_MAP(NAME)};
#undef NAME

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (tide_slice_eq(name, tide_slice_str(names[i].name)))
            return names[i].err;
    }
    return TIDE_ERR_INTERNAL; /* A newer peer may send an error that this version does not know. */
}

/* Converts an error of gRPC itself. All codes that are not listed mean that the connection failed.
 */
static enum tide_err error_of_code(grpc_status_code code)
{
    switch (code) {
    case GRPC_STATUS_CANCELLED:
        return TIDE_ERR_CANCELED;
    case GRPC_STATUS_DEADLINE_EXCEEDED:
        return TIDE_ERR_TIMEOUT;
    case GRPC_STATUS_UNIMPLEMENTED:
        return TIDE_ERR_UNSUPPORTED;
    case GRPC_STATUS_RESOURCE_EXHAUSTED: /* gRPC uses this code only for a message that is too long.
                                          */
        return TIDE_ERR_TOO_LARGE;
    default:
        return TIDE_ERR_UNAVAILABLE;
    }
}

enum tide_err tide__rpc_status_read(grpc_status_code code, const grpc_metadata_array *trailing,
                                    grpc_slice message, struct tide_diag *detail)
{
    enum tide_err err;

    detail->text[0] = '\0';
    if (code == GRPC_STATUS_OK)
        return TIDE_OK;
    err = error_of_code(code);
    for (size_t i = 0; i < trailing->count; i++) {
        if (grpc_slice_str_cmp(trailing->metadata[i].key, ERROR_KEY) == 0)
            err = tide__rpc_err_of_name(
                (struct tide_slice){GRPC_SLICE_START_PTR(trailing->metadata[i].value),
                                    GRPC_SLICE_LENGTH(trailing->metadata[i].value)});
    }
    /* These are gRPC's words for a connection that was open. Those of a failed attempt differ. */
    if (grpc_slice_str_cmp(message, "Socket closed") == 0 ||
        grpc_slice_str_cmp(message, "Connection reset by peer") == 0 ||
        grpc_slice_str_cmp(message, "recvmsg:Connection reset by peer") == 0)
        message = grpc_slice_from_static_string(TIDE_RPC_CONNECTION_LOST);
    tide_diag_set(detail, "%.*s",
                  TIDE_SLICE_ARGS(((struct tide_slice){GRPC_SLICE_START_PTR(message),
                                                       GRPC_SLICE_LENGTH(message)})));
    return err;
}
