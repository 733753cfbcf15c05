/* Property: any bytes are a block that can be opened and verified, or are rejected with a
 * reason. */
#include "block_private.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err read_memory(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct tide_slice *all = context;

    if (offset > all->len || len > all->len - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "beyond the end");
    tide_buf_add(out, all->ptr + offset, len);
    return tide_buf_ok(out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_slice all = {data, size};
    const struct tide_blob file = {.context = &all, .size = size, .read = read_memory};
    struct tide_block *block = NULL;
    struct tide_diag diag = {""};
    enum tide_err err = tide_block_open(&file, NULL, &block, &diag);

    if (err == TIDE_OK)
        err = tide_block_verify(block, &diag);
    if (err != TIDE_OK && err != TIDE_ERR_NO_MEMORY && diag.text[0] == '\0')
        abort();
    tide_block_unref(block);
    return 0;
}
