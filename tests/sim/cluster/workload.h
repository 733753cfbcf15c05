/* Clients that write and query through the gateway, and check the results.
 *
 * A client writes one signal of one tenant in batches. Each batch has a later timestamp than the
 * one before it, and is retried until it is acknowledged. Samples have random values, and lines
 * have random lengths. So the sum over any acknowledged range is known, and differs if an item is
 * lost (P1), counted twice (P2), not visible yet (P3), or deleted before its retention. */
#ifndef SIM_WORKLOAD_H
#define SIM_WORKLOAD_H

#include "os/os.h"

struct client {
    char tenant[16];
    bool is_logs;
    int series;           /* Or streams. Each gets one item in a batch. */
    int padding_bytes;    /* Random bytes in a line, or the length of a label of each series. */
    int64_t lifetime_us;  /* Series are replaced at this interval. 0: never. */
    int64_t interval_us;  /* The mean pause between two batches. */
    int64_t retention_us; /* Older items are not checked. 0: all are. */

    struct tide_buf batches; /* Those that were acknowledged. */
    int64_t batches_sent;
};

/* Copies a client, and writes batches that are spread over the last history_us. Then it goes on
 * writing and querying until the end of the run. */
struct client *workload_add(struct client client, int64_t history_us, int history_batches);
/* While this is on, each write and each query must succeed within ten seconds of retries. It begins
 * as on. */
void workload_expect_service(bool is_expected);
/* Waits for the writes in progress, and checks all that each client has written. */
void workload_verify(void);
/* Checks the items with from_ms < timestamp <= to_ms, which must all have been acknowledged. */
void workload_verify_range(const struct client *client, int64_t from_ms, int64_t to_ms);
/* Checks that the client has written items that are older than age_us, and that they are gone. */
void workload_verify_deleted(const struct client *client, int64_t age_us);

#endif
