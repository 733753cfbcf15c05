/* Decides when the pushes that wait for other nodes are sent.
 *
 * A frame of pushes costs its node and that node's followers a round of messages and syncs, however
 * few samples it has. A request has a push for nearly every node, so the pushes of concurrent
 * requests are sent together, to all nodes at once. A batch is sent as soon as
 *
 *   - it has as many requests as were in progress at once lately, so no other can be expected,
 *   - its frames are so large that their fixed cost no longer matters, or
 *   - its first push has waited for a time that grows with the number of nodes.
 *
 * A single sender that waits for each response is therefore never delayed.
 *
 * Pure. Times are those of tide_clock_mono_ms(). */
#ifndef TIDE_SHARDRPC_PUSH_BATCHING_PRIVATE_H
#define TIDE_SHARDRPC_PUSH_BATCHING_PRIVATE_H

#include <stddef.h>
#include <stdint.h>

/* A batch waits this long for each node that it goes to, and at most the second time. */
#define TIDE__BATCH_NODE_MS 2
#define TIDE__BATCH_MS_MAX 40

/* Begins as all zeros. */
struct tide__push_batch {
    uint32_t nodes;    /* That pushes wait for; 0: the batch is empty. */
    uint32_t requests; /* Whose pushes have all been added. */
    uint64_t bytes;
    int64_t begun_ms;

    uint64_t in_flight; /* Requests sent since all pushes last had their responses. */
    uint64_t expected;  /* Requests that a batch waits for. */
};

/* Adds a push. is_new_node: no other push waits for its node. */
void tide__push_batch_add(struct tide__push_batch *batch, size_t bytes, bool is_new_node,
                          int64_t now_ms);
/* Notes that all pushes of a request have been added. awaits_responses: an earlier batch has pushes
 * without a response. Returns true if the caller must send the batch now; the next one begins. */
bool tide__push_batch_end_request(struct tide__push_batch *batch, bool awaits_responses);
/* Returns true if the batch has waited long enough, and the caller must send it. */
bool tide__push_batch_expire(struct tide__push_batch *batch, int64_t now_ms);
/* Returns the time until then, or INT64_MAX if the batch is empty. */
int64_t tide__push_batch_left_ms(const struct tide__push_batch *batch, int64_t now_ms);

#endif
