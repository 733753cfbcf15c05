#include "tide/base/random.h"

#include <sys/random.h>

enum tide_err tide_random_bytes(void *out, size_t len, struct tide_diag *diag)
{
    /* Up to 256 bytes always come in one piece, even if a signal comes: getrandom(2). */
    if (getrandom(out, len, 0) != (ssize_t)len)
        return tide_diag_err(diag, TIDE_ERR_IO, "failed to get random bytes from the kernel");
    return TIDE_OK;
}
