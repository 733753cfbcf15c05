/* Requests to one tenant of one store, through the query API of Prometheus, which all stores have.
 */
#ifndef TIDE_RECORDER_SOURCE_PRIVATE_H
#define TIDE_RECORDER_SOURCE_PRIVATE_H

#include "tide/codec/json_reader.h"
#include "tide/command/api.h"
#include "tide/labels/matcher.h"
#include "tide/loadtest/store.h"

/* A series is active if an instant query finds it, which looks back so far. */
#define SOURCE_LOOKBACK_MS 300000
/* Limits a list of alternatives in a selector. VictoriaMetrics takes queries of 16 KiB. */
#define SOURCE_REGEX_BYTES_MAX 4096

/* It must not move while it is open. */
struct source {
    struct tide_loadtest_store store;
    struct tide_api api;
    struct tide_json_reader *json;
    struct tide_diag *diag;
    uint32_t tenant;
    int64_t at_ms; /* The time of all queries. */
    /* The label that tells the stored replicas of a pair apart. Empty if there is none. */
    struct tide_slice replica_label;
    struct tide_diag warning; /* The first sign that a response was incomplete. */
    uint64_t request_count, received_bytes;
};

/* Finds out what the store is. The caller has set store.client, store.query_url, diag and tenant,
 * and at_ms unless it is now. It closes the source also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__source_open(struct source *source);
void tide__source_close(struct source *source);

/* The functions that follow send one request, and then pause for as long as it took. Their result
 * is a JSON array, which is valid until the next request. Errors, with diag: TIDE_ERR_TOO_LARGE,
 * the store or this client refuses a request of this size; TIDE_ERR_INVALID, the response makes no
 * sense or access is denied; those of tide_client_post(). */

/* Sends an instant query for the time at_ms. */
TIDE_CHECK_RESULT enum tide_err tide__source_query(struct source *source, int64_t at_ms,
                                                   const struct tide_json_value **out,
                                                   const char *format, ...) TIDE_PRINTF(4, 5);
/* Lists the values of a label, or the names of labels if `label` is empty. All items are strings.
 * `matchers` is the inside of a selector, or NULL for all series. Only the index is read, so the
 * list may include series that have ended. */
TIDE_CHECK_RESULT enum tide_err tide__source_list(struct source *source, struct tide_slice label,
                                                  const char *matchers,
                                                  const struct tide_json_value **out);

/* Return a label of an item of a query's result, or an empty text; and its value as a count. */
struct tide_slice tide__result_label(const struct tide_json_value *item, struct tide_slice name);
uint32_t tide__result_count(const struct tide_json_value *item);
/* Returns the sorted labels of an item's object `metric`, without the replica label. They are
 * written to `pairs`, which has room for half of the object's span. */
struct tide_labels tide__result_labels(const struct source *source,
                                       const struct tide_json_value *metric,
                                       struct tide_label *pairs);
/* Returns the count of the first item of a result, or 0 if it is empty. */
uint32_t tide__result_first_count(const struct tide_json_value *result);
/* Reads a number that is written as a string, as sample values are. */
bool tide__json_quoted_number(const struct tide_json_value *value, double *out);

/* ---- The text of selectors ---- */

/* Returns matchers, which may be "", with one more. Returns NULL if there is no memory, or if
 * `matchers` is NULL. */
const char *tide__matchers_with(struct tide_arena *arena, const char *matchers,
                                struct tide_slice name, enum tide_match_op op,
                                struct tide_slice value);
/* Returns the name of a label as PromQL needs it, or NULL if there is no memory. */
const char *tide__label_text(struct tide_arena *arena, struct tide_slice name);
/* Appends an alternative to a regular expression, which then also matches this value. */
void tide__regex_add(struct tide_buf *regex, bool is_first, struct tide_slice value);

#endif
