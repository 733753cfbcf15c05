/* Another installation, which attaches to the buckets read-only, with an empty disk each time. */
#ifndef SIM_READER_H
#define SIM_READER_H

#include "os/os.h"

/* Starts a thread that attaches a reader at random moments, and compares it with the model. */
void reader_check_at_random(void);
/* Does that once, now. */
void reader_check(void);
/* Attaches a reader, calls `meanwhile`, and checks that the reader follows what that has stored. */
void reader_check_following(void (*meanwhile)(void));
/* Does the same as reader_check() with a reader that serves a backup, which began at since_us. */
void reader_check_backup(const char *place, int64_t since_us);
/* Starts an ordinary single process with an empty disk on the reader's machine, and waits until it
 * is ready. The caller holds the reader, and kills the process. Each option begins with a space. */
void reader_start_empty(const char *options);
/* While this is on, no reader is attached at random. It waits for one that is. */
void reader_hold(bool is_held);

#endif
