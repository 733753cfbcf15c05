#include "response_private.h"

#include "tide/codec/json.h"
#include "tide/codec/protobuf_writer.h"

/* Returns the code of google.rpc.Code for an HTTP status. */
static unsigned code_of(int status)
{
    if (status == 401 || status == 403)
        return status == 401 ? 16 : 7;                 /* Unauthenticated, permission denied. */
    return status == 429 ? 8 : status >= 500 ? 14 : 3; /* Exhausted, unavailable, invalid. */
}

/* Writes an Export...ServiceResponse, or the Status of an error. */
static void write_protobuf(int status, const char *text, uint64_t rejected, struct tide_buf *body)
{
    struct tide_buf partial = {0};

    if (status == 200 && text == NULL)
        return;
    tide_buf_byte(status == 200 ? &partial : body, 1 << 3);
    tide_buf_uvarint(status == 200 ? &partial : body, status == 200 ? rejected : code_of(status));
    tide_protobuf_bytes(status == 200 ? &partial : body, 2,
                        tide_slice_str(text != NULL ? text : ""));
    if (status == 200)
        tide_protobuf_bytes(body, 1, tide_buf_view(&partial));
    tide_buf_deinit(&partial);
}

const char *tide__otlp_respond_json(int status, const char *text, const char *rejected_name,
                                    uint64_t rejected, struct tide_buf *body)
{
    struct tide_json json = tide_json(body);
    struct tide_buf count = {0};

    tide_json_object_begin(&json);
    if (status != 200) {
        tide_json_field_u64(&json, "code", code_of(status));
        tide_json_field_str(&json, "message", text != NULL ? text : "");
    } else if (text != NULL) {
        tide_buf_printf(&count, "%llu", (unsigned long long)rejected);
        tide_json_field_object(&json, "partialSuccess");
        tide_json_field_string(&json, rejected_name, tide_buf_view(&count));
        tide_json_field_str(&json, "errorMessage", text);
        tide_json_object_end(&json);
    }
    tide_json_object_end(&json);
    tide_buf_deinit(&count);
    return "application/json";
}

const char *tide__otlp_respond_protobuf(int status, const char *text, uint64_t rejected,
                                        struct tide_buf *body)
{
    write_protobuf(status, text, rejected, body);
    return "application/x-protobuf";
}

const char *tide__otlp_respond_grpc(int status, const char *text, uint64_t rejected,
                                    struct tide_buf *body)
{
    if (status == 200)
        write_protobuf(status, text, rejected, body);
    else if (text != NULL)
        tide_buf_str(body, text);
    return "application/grpc";
}
