/* A file writer (file.h) that passes its bytes to a function, for code that stores them in another
 * form than one file. */
#ifndef TIDE_BASE_FILE_SINK_H
#define TIDE_BASE_FILE_SINK_H

#include "tide/base/file.h"

/* Takes the next bytes, which are borrowed. Its error is that of tide_file_writer_add(). */
typedef enum tide_err (*tide_file_sink)(void *context, struct tide_slice bytes,
                                        struct tide_diag *diag);

/* Creates a writer that counts and checksums its bytes as usual, but has no file. It cannot be
 * committed, and tide_file_writer_abort() frees it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_file_writer_begin_sink(tide_file_sink sink, void *context,
                                                            struct tide_file_writer **out);

#endif
