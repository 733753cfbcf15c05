/* Property: any bytes decode to the same bits by every kernel, or are rejected by all; what was
 * decoded, encoded again, decodes to the same bits. First byte: how many values. */
#include "encoding/values_private.h"
#include "tide/block/times.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t scalar[TIDE_VALUES_MAX], vector[TIDE_VALUES_MAX];
    int64_t times_ms[TIDE_VALUES_MAX];
    struct tide_buf again = {0};
    size_t count, used = 0, vector_used = 0;
    uint8_t *in;
    struct tide_slice slice;

    if (size < 1)
        return 0;
    count = 1 + data[0] * 2u % TIDE_VALUES_MAX;
    in = malloc(size - 1 + TIDE_VALUES_PAD);
    if (in == NULL)
        return 0;
    memcpy(in, data + 1, size - 1);
    memset(in + size - 1, 0x5a, TIDE_VALUES_PAD);
    slice = (struct tide_slice){in, size - 1};
    if (tide__values_decode(&tide__kernels_scalar, slice, count, scalar, &used) == TIDE_OK) {
        if (tide__values_decode(tide__kernels(), slice, count, vector, &vector_used) != TIDE_OK ||
            used != vector_used || memcmp(scalar, vector, count * sizeof(*scalar)) != 0)
            abort();
        tide_values_encode(scalar, count, &again);
        used = again.len;
        if (tide_buf_reserve(&again, TIDE_VALUES_PAD) == NULL)
            abort();
        if (tide_values_decode((struct tide_slice){again.ptr, used}, count, vector, &vector_used) !=
                TIDE_OK ||
            used != vector_used || memcmp(scalar, vector, count * sizeof(*scalar)) != 0)
            abort();
    } else if (tide__values_decode(tide__kernels(), slice, count, vector, &vector_used) ==
               TIDE_OK) {
        abort();
    }
    if (tide_times_decode(slice, count, times_ms, &used) == TIDE_OK)
        for (size_t i = 1; i < count; i++)
            if (times_ms[i] <= times_ms[i - 1])
                abort();
    tide_buf_deinit(&again);
    free(in);
    return 0;
}
