/* A request is read alike however its bytes arrive, whole or one by one; and what is accepted
 * leaves no room for a second reading: no control character in a value, no header name but a token.
 */
#include "parse_private.h"

#include <stdlib.h>

static void must(bool holds)
{
    if (!holds)
        abort();
}

static size_t head_end_slowly(struct tide_slice bytes)
{
    size_t seen = 0;
    size_t end = 0;

    for (size_t len = 0; len <= bytes.len && end == 0; len++)
        end = tide__http_head_end((struct tide_slice){bytes.ptr, len}, &seen);
    return end;
}

static void check_head(struct tide_slice text)
{
    struct tide__http_head head;
    struct tide_diag diag = {""};
    struct tide_slice name, value;

    if (tide__http_head_parse(text, &head, &diag) != 0) {
        must(diag.text[0] != '\0');
        return;
    }
    must(head.method.len > 0 && head.target.len > 0);
    must(!head.is_chunked || head.body_bytes == 0);
    while (tide__http_field_next(&head.fields, &name, &value)) {
        must(name.len > 0);
        for (size_t i = 0; i < name.len; i++)
            must(name.ptr[i] > ' ' && name.ptr[i] < 0x7f && name.ptr[i] != ':');
        for (size_t i = 0; i < value.len; i++)
            must(value.ptr[i] == '\t' || (value.ptr[i] >= ' ' && value.ptr[i] != 0x7f));
    }
}

/* Reads a chunked body in pieces; appends the data to out and returns how it went. */
static enum tide__http_chunk_result read_chunks(struct tide_slice bytes, size_t piece,
                                                struct tide_buf *out, size_t *used)
{
    struct tide__http_chunks chunks = {TIDE__CHUNK_SIZE_FIRST, 0, 0, 0};
    enum tide__http_chunk_result result = TIDE__HTTP_CHUNK_MORE;

    *used = 0;
    while (*used < bytes.len && result != TIDE__HTTP_CHUNK_END) {
        const size_t rest = bytes.len - *used;
        struct tide_slice data;
        size_t now;

        result = tide__http_chunks_next(
            &chunks, (struct tide_slice){bytes.ptr + *used, rest < piece ? rest : piece}, &now,
            &data);
        *used += now;
        if (result == TIDE__HTTP_CHUNK_BAD)
            return result;
        if (result == TIDE__HTTP_CHUNK_DATA)
            tide_buf_slice(out, data);
    }
    return result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice bytes = {data, size};
    struct tide_buf whole = {0};
    struct tide_buf pieces = {0};
    size_t seen = 0;
    size_t used, used_slowly;
    const size_t end = tide__http_head_end(bytes, &seen);

    must(end == head_end_slowly(bytes));
    if (end > 0)
        check_head((struct tide_slice){data, end});
    must((read_chunks(bytes, size, &whole, &used) == TIDE__HTTP_CHUNK_BAD) ==
         (read_chunks(bytes, 1, &pieces, &used_slowly) == TIDE__HTTP_CHUNK_BAD));
    must(used == used_slowly && tide_slice_eq(tide_buf_view(&whole), tide_buf_view(&pieces)));
    tide_buf_deinit(&whole);
    tide_buf_deinit(&pieces);
    return 0;
}
