/* Text that a user has saved with an editor or a shell, as a file or as the body of a request. */
#ifndef TIDE_BASE_USER_TEXT_H
#define TIDE_BASE_USER_TEXT_H

#include "tide/base/err.h"
#include "tide/base/slice.h"

/* Cuts the byte order mark off *text. Returns NULL, or why the text cannot be read: it is in
 * UTF-16. Other bytes that are no UTF-8 are left to the caller, since a log line or a password may
 * have them. */
const char *tide_user_text(struct tide_slice *text);

/* Appends such a file to out, with LF for each CR LF. Errors, with diag: TIDE_ERR_INVALID; those of
 * tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide_user_text_read(const char *path, size_t bytes_max,
                                                    struct tide_buf *out, struct tide_diag *diag);

#endif
