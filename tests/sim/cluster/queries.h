/* Queries whose results are compared with the model. A result differs if an item is lost (P1),
 * counted twice (P2), not visible yet (P3), deleted before its retention, or back after its
 * deletion. */
#ifndef SIM_QUERIES_H
#define SIM_QUERIES_H

#include "kinds/kinds.h"

/* While this is off, results are not compared: an older copy of the disks answers from what it has
 * until it has adopted the manifests. It begins as on. */
void queries_expect_results(bool is_expected);
bool queries_results_are_expected(void);
/* Returns whether that has been on from this time until now. */
bool queries_were_expected_since(int64_t time_us);

/* Checks the items from min_ms to max_ms, both inclusive, in a randomly chosen way. */
void queries_verify_some(struct client *client, int64_t min_ms, int64_t max_ms);
/* A sum that the results cache may have. All zeros stand for none. */
struct cached_sum {
    struct query query;
    struct url url;
};
/* Checks the sum of the items from min_ms to max_ms, if their kind has a results cache. */
void queries_cache_sum(struct client *client, int64_t min_ms, int64_t max_ms,
                       struct cached_sum *out);
/* Checks it again with the same request, as a dashboard does. Returns false if there is none. */
bool queries_verify_cached(const struct cached_sum *cached);
/* Checks in a randomly chosen way that a user sees one series of a client, and no other. `user` is
 * the value of the header Authorization. */
void queries_verify_restricted(struct client *client, const char *user, int64_t visible_series);
/* Checks the items of one time, and the list of their series. */
void queries_verify_time(struct client *client, int64_t time_ms);
/* Checks all items of a client in each way. The model learns the items that it did not know. */
void queries_verify_all(struct client *client);
/* Lists the items of a client at one time. The model learns those that it did not know. */
void queries_learn(struct client *client, int64_t time_ms);
/* Checks the items of a tenant as of since_us in another tenant, into which a restore has copied
 * them. That began at restored_us. */
void queries_verify_copy(const char *tenant, const char *copy, int64_t since_us,
                         int64_t restored_us);
/* Checks all items of all clients at the reader. It has read the manifests after the model had
 * these two times. */
void queries_verify_reader(int64_t stored_since_us, int64_t published_since_us);
/* Checks the sum of the items with from_ms < timestamp <= to_ms, whatever the retention is. */
void queries_verify_range(struct client *client, int64_t from_ms, int64_t to_ms);
/* Checks that the client has written items that are older than age_us, and that they are gone. */
void queries_verify_expired(struct client *client, int64_t age_us);

#endif
