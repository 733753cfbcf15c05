/* Reads the beginning of a file or pipe piece by piece, and unpacks it if it is gzipped. */
#ifndef TIDE_RECORDER_SIGNALS_INPUT_PRIVATE_H
#define TIDE_RECORDER_SIGNALS_INPUT_PRIVATE_H

#include "tide/base/slice.h"

/* Threads: one at a time. Only `path` and `offset` are public. */
struct file_input {
    const char *path;
    uint64_t offset; /* The next byte is here in the unpacked content. */
    struct gzFile_s *file;
    struct tide_buf buffer;
    size_t start; /* The bytes of the buffer before it have been consumed. */
};

/* Borrows the path. Close the input also after an error. Errors, with diag: those of
 * tide_file_failure(). */
TIDE_CHECK_RESULT enum tide_err tide__file_input_open(const char *path, struct file_input *out,
                                                      struct tide_diag *diag);
void tide__file_input_close(struct file_input *input);

/* Gets the next bytes without consuming them: at least `bytes`, or else all that are left. They are
 * valid until the next call. Errors: TIDE_ERR_IO with diag, also for damaged gzip;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__file_input_peek(struct file_input *input, size_t bytes,
                                                      struct tide_slice *out,
                                                      struct tide_diag *diag);
/* Consumes bytes that tide__file_input_peek() has shown. */
void tide__file_input_consume(struct file_input *input, size_t bytes);

/* Returns the name of a file without its folders, which may be private. */
static inline const char *tide__file_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash == NULL ? path : slash + 1;
}

#endif
