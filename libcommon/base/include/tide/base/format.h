/* Format levels keep a new program from writing data that older programs next to it cannot read. A
 * program reads the formats of all levels that it supports, and writes only those of the current
 * level. docs/upgrading.md, "Rolling restart and upgrade", says when the level rises. New fields
 * in Protocol Buffers need no new level, because older programs ignore them.
 *
 * Level 1 has all formats of the first programs. Level 2 adds pushes with results of rules, pushes
 * that name their HA replicas, and shard settings with per-tenant series limits. Level 3 adds
 * pushes that replace results in blocks, and tombstones for these results. Level 4 adds logs and
 * traces: their pushes, blocks, tombstones and retention. Level 5 adds splits of shards, the state
 * of evicted series, and a grace period for blocks that are only partly too old. Level 6 adds
 * pushes with the state of series, and requested flushes that keep active series.
 */
#ifndef TIDE_BASE_FORMAT_H
#define TIDE_BASE_FORMAT_H

#include <stdbool.h>
#include <stdint.h>

/* The highest level that is described above. */
#define TIDE_FORMAT_LAST 6u
/* The level from which there are pushes with results of rules (tide/model/push.h). */
#define TIDE_FORMAT_RESULTS 2u
/* The level from which pushes may name their HA replicas. */
#define TIDE_FORMAT_SENDERS 2u
/* The level from which shard settings have per-tenant series limits. */
#define TIDE_FORMAT_SERIES_LIMITS 2u
/* The level from which pushes may replace the results of a rule in a time range. */
#define TIDE_FORMAT_SPANS 3u
/* The level from which evicted series keep their sums of deltas and their HA state. */
#define TIDE_FORMAT_EVICTED 5u
/* The level from which the old part of a block has a grace period. */
#define TIDE_FORMAT_GRACE_FOR_PARTS 5u
/* The level from which logs are stored. */
#define TIDE_FORMAT_LOGS 4u
/* The level from which traces are stored. */
#define TIDE_FORMAT_TRACES 4u
/* The level from which shards may be split. */
#define TIDE_FORMAT_SPLITS 5u
/* The level from which a requested flush keeps the active series in the heads. */
#define TIDE_FORMAT_ACTIVE_SERIES 6u
/* The level from which backups have the state of series, and pushes may restore it. */
#define TIDE_FORMAT_SERIES_STATES 6u

/* Returns the highest level that this program supports: TIDE_FORMAT_LAST, or one more in tests that
 * simulate the next version (format.c). */
uint32_t tide_format_supported(void);
/* Return and set the current level. It is 1 until this process learns of another one. */
uint32_t tide_format(void);
void tide_format_set(uint32_t level);
/* Returns the version of this program. */
const char *tide_format_program_version(void);
/* The format of the error that a program reports if it does not support the current level. The
 * arguments are: the place of the level, that level, the program's version and the highest level it
 * supports; then the version of a program that supports the current level. */
#define TIDE_FORMAT_UNSUPPORTED_MESSAGE                                                            \
    "%s is written in format level %u, and this is Tidemark %s, which reads up to %u: start "      \
    "Tidemark %s or a later one"

/* The level of a store, and the progress towards the next one. */
struct tide_format_state {
    uint32_t level;    /* The current level. */
    uint32_t next;     /* The next level, which all programs support. 0 if there is none. */
    int64_t waited_ms; /* How long all programs have supported it. */
};
/* Updates the state. lowest is the level that all programs of the store have supported for the last
 * passed_ms. The next level begins once they have supported it for after_ms; if one of them is
 * replaced by an older program, the wait starts again. Returns true if the state has changed and
 * must be saved. After false, the next call must count passed_ms again. Pure. */
bool tide_format_step(struct tide_format_state *state, uint32_t lowest, int64_t passed_ms,
                      int64_t after_ms);

#endif
