/* A password, a token, a key or a certificate in a configuration. It is either inline text, or a
 * file that can be replaced while the program runs. */
#ifndef TIDE_BASE_SECRET_H
#define TIDE_BASE_SECRET_H

#include "tide/base/slice.h"

/* Both slices are borrowed. The file is only read if the text is empty. */
struct tide_secret {
    struct tide_slice text;
    struct tide_slice path;
};

static inline bool tide_secret_is_set(const struct tide_secret *secret)
{
    return secret->text.len > 0 || secret->path.len > 0;
}

/* Appends the text of a secret, or the present content of its file, to out. Appends nothing if the
 * secret is not set.
 *
 * Errors with diag: those of tide_file_read(), which gets file_bytes_max. TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_secret_read(const struct tide_secret *secret,
                                                 size_t file_bytes_max, struct tide_buf *out,
                                                 struct tide_diag *diag);

#endif
