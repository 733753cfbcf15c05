/* The files writes.txt and queries.txt, which are part of the program. Their first lines describe
 * their forms. */
#ifndef SIM_CORPUS_TEXT_H
#define SIM_CORPUS_TEXT_H

#include "../../os/os.h"

/* The data covers this time. */
#define CORPUS_US (3 * SIM_HOUR)

extern const char corpus_writes[], corpus_queries[];

/* Takes the next line from a text, without comments and empty lines. Returns false at its end. */
bool corpus_next_line(const char **text, struct tide_slice *out);
/* Appends a line with the values of its variables, for one of its repetitions. The first is 1. */
void corpus_expand(struct tide_slice line, int64_t start_ms, int repetition, int repetitions,
                   struct tide_buf *out);

#endif
