/* Shares memory and threads among the tenants that have queries. */
#include "querier_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* A tenant with running calls or live tails. Its budget is below that of the querier. */
struct share {
    struct tide_map_node node;
    struct tide_query_budget budget;
    uint64_t calls, tails;
};

/* Divides the memory again. A single tenant leaves a quarter for the next one. With many tenants
 * each gets more than an equal part, which would be too little for a query; not all of them use
 * theirs. */
static void share_out_locked(struct tide_querier *querier)
{
    const uint64_t total = querier->options.total_memory_bytes_max;
    const uint64_t equal = total / (querier->busy_shares == 0 ? 1 : querier->busy_shares);
    const uint64_t least = total / 8;
    const uint64_t part = querier->busy_shares == 1 ? total - total / 4
                          : equal > least           ? equal
                                                    : least;

    TIDE_MAP_EACH (struct share, share, &querier->shares)
        atomic_store_explicit(&share->budget.memory_bytes_max, part, memory_order_relaxed);
}

enum tide_err tide__share_enter(struct tide_querier *querier, struct tide_slice tenant,
                                struct share **out)
{
    struct share *share;

    pthread_mutex_lock(&querier->share_lock);
    share = tide_map_get(&querier->shares, tenant);
    if (share == NULL) {
        share = tide_map_add(&querier->shares, tenant, sizeof(*share));
        if (share != NULL)
            share->budget.above = &querier->budget;
    }
    if (share != NULL && share->calls++ == 0) {
        querier->busy_shares++;
        share_out_locked(querier);
    }
    pthread_mutex_unlock(&querier->share_lock);
    *out = share;
    return share == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static void remove_if_unused_locked(struct tide_querier *querier, struct share *share)
{
    if (share->calls > 0 || share->tails > 0)
        return;
    tide_map_remove(&querier->shares, &share->node);
    tide_mem_free(share);
}

void tide__share_leave(struct tide_querier *querier, struct share *share)
{
    pthread_mutex_lock(&querier->share_lock);
    TIDE_ASSERT(share->calls > 0);
    if (--share->calls == 0) {
        querier->busy_shares--;
        share_out_locked(querier);
    }
    remove_if_unused_locked(querier, share);
    pthread_mutex_unlock(&querier->share_lock);
}

bool tide__share_add_tail(struct tide_querier *querier, struct share *share, uint64_t tails_max)
{
    bool fits;

    pthread_mutex_lock(&querier->share_lock);
    fits = tails_max == 0 || share->tails < tails_max;
    share->tails += fits;
    pthread_mutex_unlock(&querier->share_lock);
    return fits;
}

void tide__share_remove_tail(struct tide_querier *querier, struct share *share)
{
    pthread_mutex_lock(&querier->share_lock);
    TIDE_ASSERT(share->tails > 0);
    share->tails--;
    remove_if_unused_locked(querier, share);
    pthread_mutex_unlock(&querier->share_lock);
}

struct tide_query_budget *tide__share_budget(struct share *share)
{
    return &share->budget;
}

unsigned tide__share_threads(struct tide_querier *querier)
{
    const unsigned threads = tide_thread_pool_threads(tide_engine_pool(querier->options.engine));
    uint64_t tenants;

    pthread_mutex_lock(&querier->share_lock);
    tenants = querier->busy_shares;
    pthread_mutex_unlock(&querier->share_lock);
    return tenants >= threads ? 1 : threads / (unsigned)(tenants == 0 ? 1 : tenants);
}

unsigned tide__call_threads(struct call *call)
{
    const unsigned threads = tide__share_threads(call->querier);
    const unsigned own = (unsigned)call->bounds.threads_max;

    return own > 0 && own < threads ? own : threads;
}
