/* Admission control for bulk signals, such as logs. They may come at many times the rate of
 * samples, so they are rejected well before memory, the Raft log's queue or the disk run out. */
#include "service_state_private.h"

#include "tide/base/knobs.h"
#include "tide/base/metrics.h"

/* The last part of the share is reserved for small heads, so that one tenant cannot take all. */
#define RESERVE_DIVISOR 8u
/* A head is small below this part of the size at which its shard is flushed. */
#define SMALL_DIVISOR 8u
/* By default, pushes leave this part of the disk to other signals, and to their own compactions. */
#define DISK_DIVISOR 16u
#define DISK_MARGIN_MAX ((uint64_t)1 << 30)

#define LOGS "tide_ingester_log_pushes_limited_total"
#define TRACES "tide_ingester_trace_pushes_limited_total"
#define HELP "Pushes delayed or rejected because their signal has used up its share of a resource."
TIDE_COUNTER(logs_by_memory, LOGS, "resource=\"memory\"", HELP);
TIDE_COUNTER(logs_by_queue, LOGS, "resource=\"queue\"", HELP);
TIDE_COUNTER(logs_by_disk, LOGS, "resource=\"disk\"", HELP);
TIDE_COUNTER(traces_by_memory, TRACES, "resource=\"memory\"", HELP);
TIDE_COUNTER(traces_by_queue, TRACES, "resource=\"queue\"", HELP);
TIDE_COUNTER(traces_by_disk, TRACES, "resource=\"disk\"", HELP);

/* Returns whether a push is accepted although most of the share is used. has_reserve: some is left.
 */
static bool is_exempt(struct tide_shard *shard, const struct tide_signal *signal,
                      struct tide_slice push, bool has_reserve)
{
    const uint64_t flush_bytes = tide__bulk_flush_bytes(shard->ingester, signal->id);
    struct shard_state *state;
    struct head *head;
    struct tide_slice tenant;
    uint64_t head_bytes;
    bool has_new_series, exempt;

    if (!signal->pushes->peek(push, &tenant, &has_new_series))
        return true; /* It will be rejected as invalid. */
    state = tide__shard_state(shard);
    head = tide__state_head_use(state, signal->id, tenant);
    head_bytes = head == NULL ? 0 : tide__state_head_usage(head).bytes;
    /* A shard that is not even due for a flush must not wait for others: their leaders may have
     * more memory than this node, and be in no hurry. */
    exempt = (has_reserve && head_bytes <= flush_bytes / SMALL_DIVISOR) ||
             (head_bytes < flush_bytes &&
              tide__state_head_totals(state, signal->id).bytes < flush_bytes);
    tide__state_head_unref(head);
    tide__state_unref(state);
    return exempt;
}

static bool has_disk_space(const struct tide_ingester *ingester, enum tide_signal_id signal)
{
    const struct tide_ingester_options *options = &ingester->options;
    const uint64_t size =
        atomic_load_explicit(&ingester->service->disk.bytes, memory_order_relaxed);
    const uint64_t margin =
        size / DISK_DIVISOR < DISK_MARGIN_MAX ? size / DISK_DIVISOR : DISK_MARGIN_MAX;

    return size == 0 || /* Not known yet. */
           atomic_load_explicit(&ingester->service->disk.free_bytes, memory_order_relaxed) >=
               (options->bulk[signal].disk_free_bytes_min > 0
                    ? options->bulk[signal].disk_free_bytes_min
                    : options->disk_free_bytes_min + margin);
}

/* Returns whether a push may enter the queue of the Raft log. A flood of one signal keeps the queue
 * at its limit, so another may exceed that by as much as the flood has proposed lately, up to the
 * limit again. Concurrent updates of the credits may be lost, which only makes this less exact. */
static bool take_queue_room(struct tide_shard *shard, enum tide_signal_id signal, uint64_t bytes)
{
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(shard->group, &stats);
    if (stats.queue_bytes >=
        tide_knobs.bulk_queue_bytes_max +
            atomic_load_explicit(&shard->service_part->bulk_credits[signal], memory_order_relaxed))
        return false;
    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++) {
        uint64_t credit =
            atomic_load_explicit(&shard->service_part->bulk_credits[id], memory_order_relaxed);

        if (id == signal)
            credit -= credit < bytes ? credit : bytes;
        else
            credit = credit + bytes < tide_knobs.bulk_queue_bytes_max
                         ? credit + bytes
                         : tide_knobs.bulk_queue_bytes_max;
        atomic_store_explicit(&shard->service_part->bulk_credits[id], credit, memory_order_relaxed);
    }
    return true;
}

enum tide_err tide__admit_bulk(struct tide_shard *shard, const struct tide_signal *signal,
                               struct tide_slice push)
{
    struct tide_ingester *ingester = shard->ingester;
    const uint64_t share = tide__bulk_share(ingester, signal->id);
    const bool is_logs = signal->id == TIDE_SIGNAL_LOGS;
    const uint64_t used = signal->bulk->bulk_bytes(ingester->contexts[signal->id]);

    if (!has_disk_space(ingester, signal->id)) {
        tide_metric_add(is_logs ? &logs_by_disk : &traces_by_disk, 1);
        return TIDE_ERR_DISK_FULL;
    }
    if (used >= share - share / RESERVE_DIVISOR && !is_exempt(shard, signal, push, used < share)) {
        tide__flusher_wake(ingester);
        tide_metric_add(is_logs ? &logs_by_memory : &traces_by_memory, 1);
        return TIDE_ERR_OVERLOADED;
    }
    if (!take_queue_room(shard, signal->id, push.len)) {
        tide_metric_add(is_logs ? &logs_by_queue : &traces_by_queue, 1);
        return TIDE_ERR_OVERLOADED;
    }
    return TIDE_OK;
}
