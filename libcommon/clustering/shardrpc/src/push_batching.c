#include "push_batching_private.h"

#include "tide/base/knobs.h"

void tide__push_batch_add(struct tide__push_batch *batch, size_t bytes, bool is_new_node,
                          int64_t now_ms)
{
    if (batch->nodes == 0)
        batch->begun_ms = now_ms;
    /* The other pushes of the node may be those of the last batch, if its link is busy. */
    batch->nodes += is_new_node || batch->nodes == 0;
    batch->bytes += bytes;
}

static void begin_next(struct tide__push_batch *batch)
{
    *batch = (struct tide__push_batch){.in_flight = batch->in_flight + batch->requests,
                                       .expected = batch->expected};
}

bool tide__push_batch_end_request(struct tide__push_batch *batch, bool awaits_responses)
{
    if (batch->nodes == 0)
        return false;
    batch->requests++;
    if (!awaits_responses)
        batch->in_flight = 0;
    /* The senders of the requests in flight will be back with their next ones. */
    if (batch->expected < batch->requests + batch->in_flight)
        batch->expected = batch->requests + batch->in_flight;
    if (batch->requests < batch->expected &&
        batch->bytes < batch->nodes * tide_knobs.push_batch_node_bytes)
        return false;
    begin_next(batch);
    return true;
}

bool tide__push_batch_expire(struct tide__push_batch *batch, int64_t now_ms)
{
    if (tide__push_batch_left_ms(batch, now_ms) > 0)
        return false;
    batch->expected = batch->requests; /* Waiting for more did not pay. */
    begin_next(batch);
    return true;
}

int64_t tide__push_batch_left_ms(const struct tide__push_batch *batch, int64_t now_ms)
{
    const int64_t wait_ms = (int64_t)batch->nodes * TIDE__BATCH_NODE_MS;

    if (batch->nodes == 0)
        return INT64_MAX;
    return batch->begun_ms + (wait_ms < TIDE__BATCH_MS_MAX ? wait_ms : TIDE__BATCH_MS_MAX) - now_ms;
}
