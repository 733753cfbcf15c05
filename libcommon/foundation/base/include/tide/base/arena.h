/* Less common functions of arenas (slice.h): small ones, and rewinding to an earlier state. */
#ifndef TIDE_BASE_ARENA_H
#define TIDE_BASE_ARENA_H

#include "tide/base/slice.h"

/* Like tide_arena_new(0), but takes only 4 KiB as long as that is enough. For callers that have
 * many arenas at once, most of which stay small. */
struct tide_arena *tide_arena_new_small(void);

/* Returns a mark of the arena's present state. It is valid until the arena is reset or rewound to
 * an earlier mark. NULL is the mark of an arena that has allocated nothing. */
const void *tide_arena_mark(const struct tide_arena *arena);
/* Frees everything that was allocated after the mark was taken. */
void tide_arena_rewind(struct tide_arena *arena, const void *mark);

#endif
