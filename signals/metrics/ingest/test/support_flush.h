/* A store whose old samples go into blocks, in a folder of its own. All failures end the test. */
#ifndef TIDE_INGESTER_SUPPORT_FLUSH_H
#define TIDE_INGESTER_SUPPORT_FLUSH_H

#include "support_ingester.h"

#define MINUTE_MS ((int64_t)60 * 1000)
#define HOUR_MS (60 * MINUTE_MS)

struct archived {
    struct store store;
    char objects_dir[96];
    struct tide_objects *objects;
};

/* A full hour ahead of the clock, so that telling shards the time changes nothing. */
extern int64_t archive_now_ms;

/* For cmocka: *state becomes an open struct archived. */
int archive_setup(void **state);
int archive_teardown(void **state);
/* Moves all samples into blocks. Returns the first error. */
enum tide_err archive_all(struct archived *a);
/* Lists a block for a tenant in shard 0, as if it came from a backup. There is no such object. */
void archive_add_block(struct archived *a, const char *tenant, int64_t min_ms, int64_t max_ms);

#endif
