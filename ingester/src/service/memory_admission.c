/* Admission control while memory is low. New series are rejected first, since they take the most
 * memory and stay; then the largest tenants, which fill most of it. Samples of existing series are
 * accepted as long as possible, while older ones are flushed. */
#include "service_private.h"

#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>

/* Limits in percent of the memory that may be used. From here on, the largest tenants get no new
 * series, */
#define LARGE_PERCENT TIDE__MEMORY_REFUSES_PERCENT
/* no tenant gets new series, */
#define NEW_PERCENT 93u
/* and the pushes of the largest tenants are rejected. At 100 all writes are:
 * tidemark/src/memory_management.c.
 */
#define LARGE_KNOWN_PERCENT 97u
/* How long the list of large tenants is valid. */
#define WEIGH_MS 500

TIDE_COUNTER(known_only, "tide_ingester_pushes_memory_limited_total", "rejected=\"new_series\"",
             "Pushes rejected in whole or in part because of the memory limit.");
TIDE_COUNTER(refused, "tide_ingester_pushes_memory_limited_total", "rejected=\"all\"",
             "Pushes rejected in whole or in part because of the memory limit.");

/* Returns the memory of the smallest tenant among those that together hold half of all. A tenant
 * that is alone is never large, and Tidemark's own metrics do not count as another one. */
static uint64_t weigh(struct shard_state *state)
{
    uint64_t *bytes, sum = 0, half = 0, large = UINT64_MAX;
    size_t count = 0;

    pthread_rwlock_rdlock(&state->lock);
    bytes = tide_mem_array(state->head_count, sizeof(*bytes));
    if (bytes != NULL)
        TIDE__EACH_HEAD (head, state)
            if (!tide__is_bulk(head->signal) &&
                !tide_slice_eq(head->tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
                sum += bytes[count++] = tide__state_head_usage(head).bytes;
    pthread_rwlock_unlock(&state->lock);
    if (count > 1) {
        qsort(bytes, count, sizeof(*bytes), tide_compare_u64);
        while (half < sum / 2)
            half += large = bytes[--count];
    }
    tide_mem_free(bytes);
    return large;
}

static bool is_large(struct tide_shard *shard, struct shard_state *state,
                     enum tide_signal_id signal, struct tide_slice tenant)
{
    struct head *head = tide__state_head_use(state, signal, tenant);
    uint64_t large;
    bool is;

    if (head == NULL)
        return false;
    pthread_mutex_lock(&shard->weigh_lock);
    if (tide_clock_mono_ms() >= shard->weigh_ms) {
        shard->large_bytes = weigh(state);
        shard->weigh_ms = tide_clock_mono_ms() + WEIGH_MS;
    }
    large = shard->large_bytes;
    pthread_mutex_unlock(&shard->weigh_lock);
    is = tide__state_head_usage(head).bytes >= large;
    tide__state_head_unref(head);
    return is;
}

/* Marks a push so that every replica leaves out its new series. */
static enum tide_err leave_out_new(struct tide_buf *push)
{
    struct tide_buf item = {0};
    enum tide_err err;

    tide_buf_byte(&item, TIDE__ITEM_NO_NEW_SERIES);
    tide_buf_slice(&item, tide_buf_view(push));
    err = tide_buf_ok(&item);
    if (err != TIDE_OK) {
        tide_buf_deinit(&item);
        return err;
    }
    tide_buf_deinit(push);
    *push = item;
    tide_metric_add(&known_only, 1);
    return TIDE_OK;
}

enum tide_err tide__admit(struct tide_shard *shard, const struct tide_signal *signal,
                          struct tide_buf *push)
{
    const struct tide_ingester_options *options = &shard->ingester->options;
    const uint32_t used = options->memory_percent == NULL ? 0 : options->memory_percent();
    struct shard_state *state;
    struct tide_slice tenant;
    bool some_new, large;

    if (used < LARGE_PERCENT || !signal->peek(tide_buf_view(push), &tenant, &some_new))
        return TIDE_OK;
    state = tide__shard_state(shard);
    large = is_large(shard, state, signal->id, tenant);
    tide__state_unref(state);
    if (large && used >= LARGE_KNOWN_PERCENT) {
        tide_metric_add(&refused, 1);
        return TIDE_ERR_NO_MEMORY;
    }
    return some_new && (large || used >= NEW_PERCENT) ? leave_out_new(push) : TIDE_OK;
}
