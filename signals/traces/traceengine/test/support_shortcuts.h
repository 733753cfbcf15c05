/* Compares queries over chunks, with all hints and caches, with the same over whole spans. */
#ifndef TIDE_TRACEENGINE_SUPPORT_SHORTCUTS_H
#define TIDE_TRACEENGINE_SUPPORT_SHORTCUTS_H

#include <stdint.h>

/* Generates spans and so many queries, and aborts if results differ. Returns how many of the
 * queries have found something. */
unsigned shortcuts_check(uint64_t seed, unsigned query_count);

#endif
