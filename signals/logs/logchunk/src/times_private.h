/* The column of timestamps. */
#ifndef TIDE_LOGCHUNK_TIMES_PRIVATE_H
#define TIDE_LOGCHUNK_TIMES_PRIVATE_H

#include "directory_private.h"

/* Writes the timestamps of the directory's runs, and sets its section for them. */
void tide__logs_times_write(struct tide_frame_writer *writer, const int64_t *times_ns,
                            struct tide__logs_directory *directory);
/* Sets input->times_ns unless it is set. Returns false if the reader has failed. */
bool tide__logs_times_read(struct tide__logs_input *input);

#endif
