#include "protocols.h"

#include "protobuf.h"

#include "tide/base/assert.h"
#include "tide/codec/compression.h"
#include "tide/http/client.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

/* ---- URLs ---- */

void url_add(struct url *url, const char *name, const char *format, ...)
{
    const size_t len = strlen(url->text);
    struct tide_buf parameter = {0};
    char value[sizeof(url->text)];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(value, sizeof(value), format, arguments);
    va_end(arguments);
    tide_buf_printf(&parameter, "%c%s=", strchr(url->text, '?') == NULL ? '?' : '&', name);
    tide_buf_query_escaped(&parameter, tide_slice_str(value));
    tide_buf_byte(&parameter, '\0');
    TIDE_ASSERT(len + parameter.len <= sizeof(url->text));
    memcpy(url->text + len, parameter.ptr, parameter.len);
    tide_buf_deinit(&parameter);
}

void url_add_seconds(struct url *url, const char *name, int64_t time_ms)
{
    url_add(url, name, "%" PRId64 ".%03d", time_ms / 1000, (int)(time_ms % 1000));
}

void url_add_nanoseconds(struct url *url, const char *name, int64_t time_ms)
{
    url_add(url, name, "%" PRId64 "000000", time_ms);
}

/* ---- Bodies ---- */

struct request post_request(const struct post *post, const char *tenant)
{
    return (struct request){.tenant = tenant,
                            .method = "POST",
                            .path = post->path,
                            .headers = post->headers,
                            .body = tide_buf_view(&post->body)};
}

void post_compress(struct post *post)
{
    struct tide_buf compressed = {0};

    if (tide_write_compress(tide_buf_view(&post->body), &compressed) != TIDE_OK)
        sim_fail("out of memory");
    tide_buf_deinit(&post->body);
    post->body = compressed;
}

void remote_write_add(struct remote_write *write, const char *name, struct tide_slice id,
                      bool is_histogram, struct tide_slice point)
{
    struct tide_buf *text = &write->text;

    if (write->version == 1) {
        tide_buf_printf(text, "1{ 1{1'__name__' 2'%s'} 1{1'id' 2'%.*s'} %d{%.*s} }", name,
                        TIDE_SLICE_ARGS(id), is_histogram ? 4 : 2, TIDE_SLICE_ARGS(point));
        return;
    }
    if (write->symbol_count == 0) {
        tide_buf_str(text, "4'' 4'__name__' 4'id'");
        write->symbol_count = 3;
    }
    tide_buf_printf(text, "4'%s' 4'%.*s'", name, TIDE_SLICE_ARGS(id));
    tide_buf_printf(text, "5{ 1{u1 u%d u2 u%d} %d{%.*s} }", write->symbol_count,
                    write->symbol_count + 1, is_histogram ? 3 : 2, TIDE_SLICE_ARGS(point));
    write->symbol_count += 2;
}

void remote_write_finish(struct remote_write *write, struct post *out)
{
    *out =
        (struct post){"/api/v1/write",
                      write->version == 1 ? PROTOBUF_HEADERS : REMOTE_WRITE_2_HEADERS, write->text};
    protobuf_encode(&out->body);
    post_compress(out);
}

/* ---- Responses ---- */

const json_t *json_at(const json_t *value, const char *path)
{
    while (value != NULL && *path != '\0') {
        const size_t len = strcspn(path, ".");

        if (json_is_array(value))
            value = json_array_get(value, strtoul(path, NULL, 10));
        else
            value = json_object_getn(value, path, len);
        path += path[len] == '.' ? len + 1 : len;
    }
    return value;
}

int64_t json_whole_number(const json_t *value)
{
    return json_is_string(value) ? atoll(json_string_value(value))
                                 : llround(json_number_value(value));
}

int64_t json_time_ms(const json_t *seconds)
{
    return llround(json_number_value(seconds) * 1000);
}

const char *json_text(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}
