/* A store whose old samples go into blocks, in a folder of its own. All failures end the test. */
#ifndef TIDE_INGESTER_SUPPORT_FLUSH_H
#define TIDE_INGESTER_SUPPORT_FLUSH_H

#include "support_ingester.h"

#define MINUTE_MS ((int64_t)60 * 1000)
#define HOUR_MS (60 * MINUTE_MS)

struct flush_store {
    struct store store;
    char objects_dir[96];
    struct tide_objects *objects;
};

/* A full hour ahead of the clock, so that reporting the time to shards changes nothing. */
extern int64_t flush_now_ms;

/* For cmocka: *state becomes an open struct flush_store. */
int flush_setup(void **state);
int flush_teardown(void **state);
/* Waits until all shards of an open store have read the clock. */
void flush_await_time(struct store *store);
/* Flushes all samples to blocks. Returns the first error. */
enum tide_err flush_all(struct flush_store *a);
/* Lists a block for a tenant in shard 0, as if it came from a backup. There is no such object. */
void flush_add_block(struct flush_store *a, const char *tenant, int64_t min_ms, int64_t max_ms);

#endif
