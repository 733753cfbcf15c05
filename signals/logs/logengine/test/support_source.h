/* A source of log entries in memory, which cuts them into parts of a chosen size. */
#ifndef TIDE_LOGENGINE_TEST_SUPPORT_SOURCE_H
#define TIDE_LOGENGINE_TEST_SUPPORT_SOURCE_H

#include "tide/logmodel/source.h"

#define FAKE_STREAMS 6u
#define FAKE_ENTRIES_MAX 12000u
#define FAKE_PART_MAX 64u

/* Stream i is {app="a" or "b" for i / 3, pod="0" to "2" for i % 3}, so they are sorted by labels.
 */
struct tide_labels fake_stream(unsigned i);

struct fake_entry {
    unsigned stream;
    int64_t time_ns;
    int64_t received_ms;
    char line[32];
};

/* All tenants have the same entries. It allocates nothing through tide_mem, except for changes. */
struct fake_source {
    struct tide_logs_source source;
    struct fake_entry entries[FAKE_ENTRIES_MAX]; /* In the order of arrival. */
    size_t count;
    size_t part_entries; /* From 1 to FAKE_PART_MAX. */
    struct tide_changes changes;
    enum tide_err scan_err; /* Scans fail with this. */
    /* Stream i is in shard i. Shard 0 is reported as missing, but a read gets its entries. */
    bool loses_shard_0;
};

/* Empties a zeroed or used source. */
void fake_reset(struct fake_source *fake);
void fake_add(struct fake_source *fake, unsigned stream, int64_t time_ns, const char *format, ...)
    TIDE_PRINTF(4, 5);
/* Compares pointers to entries for qsort(): by time, stream and arrival. */
int fake_compare(const void *a, const void *b);

#endif
