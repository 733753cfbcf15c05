/* Random bytes from the kernel, for names and seeds that must be unique. */
#ifndef TIDE_BASE_RANDOM_H
#define TIDE_BASE_RANDOM_H

#include "tide/base/err.h"

#include <stddef.h>

/* Fills out with len random bytes, at most 256. Errors: TIDE_ERR_IO. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_random_bytes(void *out, size_t len, struct tide_diag *diag);

#endif
