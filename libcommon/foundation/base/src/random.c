#include "tide/base/random.h"

#include "tide/base/hex.h"

#include <stdlib.h>
#include <sys/random.h>

enum tide_err tide_random_bytes(void *out, size_t len, struct tide_diag *diag)
{
    /* Up to 256 bytes always come in one piece, even if a signal comes: getrandom(2). */
    if (getrandom(out, len, 0) != (ssize_t)len)
        return tide_diag_err(diag, TIDE_ERR_IO, "failed to get random bytes from the kernel");
    return TIDE_OK;
}

enum tide_err tide_random_identity_seed(uint64_t *out, struct tide_diag *diag)
{
    const char *digits = getenv("TIDEMARK_TEST_IDENTITY_SEED");

    if (digits == NULL)
        return tide_random_bytes(out, sizeof(*out), diag);
    if (!tide_hex_parse_u64(tide_slice_str(digits), out))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "TIDEMARK_TEST_IDENTITY_SEED is not a hexadecimal number");
    return TIDE_OK;
}
