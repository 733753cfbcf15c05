/* Records what a thread was working on when it crashed, for the next start of the program. A crash
 * is a fault of a thread (SIGSEGV, also for a stack overflow, SIGBUS, SIGFPE, SIGILL) or abort(). A
 * process that is killed leaves no note. The signal then has its previous effect, such as a core
 * dump. */
#ifndef TIDE_BASE_CRASH_H
#define TIDE_BASE_CRASH_H

#include "tide/base/slice.h"

/* Opens or creates the file for the note, installs the signal handlers, and appends the note of the
 * previous crash, if any, to *previous. The note stays until tide_crash_file_clear() or the next
 * crash. Call it once in a process. Errors with diag: those of the file system; TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_crash_file_open(const char *path, struct tide_buf *previous,
                                                     struct tide_diag *diag);
/* Removes the note. Does nothing if no file is open. Threads: any. */
void tide_crash_file_clear(void);
/* Replaces the note, for a process that will probably be killed. Otherwise like the above. */
void tide_crash_file_write(struct tide_slice note);

/* Lives on the stack of the thread that does the work. */
struct tide_crash_scope {
    struct tide_slice note;
    bool has_stack;
    uint8_t stack[32 << 10]; /* For the handler, since the thread's own stack may be full. */
};
/* If the calling thread crashes between these calls, the file gets the note, which is borrowed and
 * has at most 4 KiB. Scopes do not nest. They do nothing if no file is open. */
void tide_crash_scope_begin(struct tide_crash_scope *scope, struct tide_slice note);
void tide_crash_scope_end(struct tide_crash_scope *scope);
/* Returns the note of the calling thread's scope, for threads that help it; empty: it has none. */
struct tide_slice tide_crash_scope_note(void);

#endif
