/* Format levels keep a new program from writing data that older programs next to it cannot read. A
 * program reads the formats of all levels that it supports, and writes only those of the current
 * level. docs/reference/format-levels.md, "Activation", says when the level rises. New
 * fields in Protocol Buffers need no new level, because older programs ignore them.
 *
 * docs/reference/format-levels.md also says what each level has.
 */
#ifndef TIDE_BASE_FORMAT_H
#define TIDE_BASE_FORMAT_H

#include "tide/base/err.h"

#include <stdint.h>

/* The lowest and the highest level that this program reads. */
#define TIDE_FORMAT_FIRST 6u
#define TIDE_FORMAT_LAST 10u
#define TIDE_FORMAT_0_5 10u
/* A store with a manifest of this level has writer records, and a pointer for each shard. */
#define TIDE_FORMAT_POINTERS 9u
/* The lowest level that this program can write. A store with a lower one is raised to it before
 * anything is written, so no writer has to ask for this level. */
#define TIDE_FORMAT_WRITABLE_MIN 9u

/* Returns whether a test has asked this process to act as the next version. */
bool tide_format_simulates_next_version(void);
/* Returns the highest level that this program supports: TIDE_FORMAT_LAST, or one more in tests that
 * simulate the next version (program_version.c). */
uint32_t tide_format_supported(void);
/* Return and set the current level. It is TIDE_FORMAT_WRITABLE_MIN until this process learns of
 * another one. */
uint32_t tide_format(void);
void tide_format_set(uint32_t level);
/* Returns the version of this program. */
const char *tide_format_program_version(void);
/* Checks that this program reads a level. For the message, `place` names what has the level, and
 * `program` is a version that supports it. Errors with diag: TIDE_ERR_NEWER; TIDE_ERR_UNSUPPORTED,
 * the level is older than the first release. */
TIDE_CHECK_RESULT enum tide_err tide_format_check(uint32_t level, const char *place,
                                                  const char *program, struct tide_diag *diag);

/* The level of a store, and the progress towards the next one. */
struct tide_format_state {
    uint32_t level;    /* The current level. */
    uint32_t next;     /* The next level, which all programs support. 0 if there is none. */
    int64_t waited_ms; /* How long all programs have supported it. */
};
/* Updates the state. lowest is the level that all programs of the store have supported for the last
 * passed_ms. The next level begins once they have supported it for after_ms; if one of them is
 * replaced by an older program, the wait starts again. TIDE_FORMAT_WRITABLE_MIN begins without a
 * wait. Returns true if the state has changed and must be saved. After false, the next call must
 * count passed_ms again. Pure. */
bool tide_format_step(struct tide_format_state *state, uint32_t lowest, int64_t passed_ms,
                      int64_t after_ms);

#endif
