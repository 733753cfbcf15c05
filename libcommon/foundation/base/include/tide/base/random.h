/* Random bytes from the kernel, for names and seeds that must be unique. */
#ifndef TIDE_BASE_RANDOM_H
#define TIDE_BASE_RANDOM_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>

/* Fills out with len random bytes, at most 256. Errors: TIDE_ERR_IO. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_random_bytes(void *out, size_t len, struct tide_diag *diag);

/* Gets the identity seed of a new installation. It is random, unless a system test has put it into
 * the environment variable TIDEMARK_TEST_IDENTITY_SEED, as hexadecimal digits. Errors:
 * TIDE_ERR_IO; TIDE_ERR_INVALID, the variable has something else. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_random_identity_seed(uint64_t *out, struct tide_diag *diag);

#endif
