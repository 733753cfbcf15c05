#include "tide/http/oauth2.h"

#include "tide/base/number.h"
#include "tide/codec/json_reader.h"

/* Returns a member that is a string of printable ASCII, or else an empty text. */
static struct tide_slice plain_member(const struct tide_json_value *object, const char *name)
{
    const struct tide_json_value *value = tide_json_member(object, tide_slice_str(name));

    if (!tide_json_is(value, TIDE_JSON_STRING))
        return TIDE_SLICE("");
    for (size_t i = 0; i < value->as.text.len; i++)
        if (value->as.text.ptr[i] < ' ' || value->as.text.ptr[i] > '~')
            return TIDE_SLICE("");
    return value->as.text;
}

static int64_t lifetime_s_of(const struct tide_json_value *object)
{
    const struct tide_json_value *value = tide_json_member(object, TIDE_SLICE("expires_in"));
    int64_t seconds;

    if (tide_json_is(value, TIDE_JSON_INTEGER))
        return value->as.integer;
    /* Some endpoints, such as those of Azure's machines, send the number as a string. */
    return tide_number_parse_i64(plain_member(object, "expires_in"), &seconds) ? seconds : 0;
}

void tide_oauth2_response_read(struct tide_slice body, struct tide_oauth2_response *out)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *object;

    *out = (struct tide_oauth2_response){.lifetime_s = 0};
    if (reader != NULL && tide_json_read(reader, body, &object, NULL) == TIDE_OK) {
        tide_buf_slice(&out->token, plain_member(object, "access_token"));
        tide_buf_slice(&out->error, plain_member(object, "error"));
        out->lifetime_s = lifetime_s_of(object);
    }
    tide_json_reader_free(reader);
}

void tide_oauth2_response_deinit(struct tide_oauth2_response *response)
{
    tide_buf_deinit(&response->token);
    tide_buf_deinit(&response->error);
}
