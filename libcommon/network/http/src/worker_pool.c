/* The worker pools: threads that run handlers, and the queues of waiting requests. */
#include "server_private.h"

#include "tide/base/clock.h"
#include "tide/base/fair_share.h"
#include "tide/base/mem.h"

/* Maximum number of threads per pool that may wait for slow clients and be replaced. Further ones
 * keep their place in the pool. */
#define STALLED_MAX 256u

/* Additional threads for tenants that have no request running, when all others are busy. So two
 * tenants with many requests cannot keep a third one waiting. */
#define OVERFLOW_THREADS_MAX 32u

/* Larger forms are not parsed for tide_http_queue_find(), because that happens under the pool's
 * lock. */
#define INSPECT_BYTES_MAX 65536u

bool tide__http_queue_push(struct tide__http_queue *queue, struct tide_slice key, uint64_t owner,
                           struct tide_http_exchange *x)
{
    const uint32_t key_max = key.len > 0 ? queue->max - queue->max / 4 : queue->max;

    return queue->items.count < queue->max &&
           tide_fair_queue_push(&queue->items, &x->queued, key, owner, key_max);
}

static enum tide_err parse_params(struct tide_http_exchange *x)
{
    if (!x->parsed)
        x->parse_err = tide__http_params_parse(x);
    x->parsed = true;
    return x->parse_err;
}

static void refuse(struct tide_http_exchange *x, int status, const char *why)
{
    tide__http_refuse(x, status, "%s", why);
    tide__http_respond_refusal(x);
}

/* Rejects a request whose parameters cannot be parsed. */
static void refuse_params(struct tide_http_exchange *x, enum tide_err err)
{
    if (err == TIDE_ERR_TOO_LARGE)
        tide__http_refuse(x, tide_err_http_status(err), "the request has more than %u parameters",
                          TIDE__HTTP_PARAMS_MAX);
    if (err == TIDE_ERR_MEDIA_TYPE)
        tide__http_refuse(x, tide_err_http_status(err),
                          "forms of the type multipart/form-data are not supported: use "
                          "application/x-www-form-urlencoded");
    refuse(x, tide_err_http_status(err), tide_err_text(err));
}

static void run(struct tide_http_exchange *x)
{
    const enum tide_http_pool pool = x->route->route.pool;
    enum tide_err err;

    tide_metric_observe(&tide__http_queue_seconds[pool],
                        (double)(tide_clock_mono_ns() - x->queued_ns) * 1e-9);
    if (tide_http_disconnected(x)) { /* The client may retry. */
        refuse(x, 503, "the client disconnected while its request was waiting");
        return;
    }
    err = parse_params(x);
    if (err != TIDE_OK) {
        refuse_params(x, err);
        return;
    }
    tide__http_params_unread(x); /* Others have looked at them while the request waited. */
    tide__http_authorize_params(x);
    tide__http_params_restrict(x);
    x->was_handled = x->refused == 0;
    if (x->refused != 0)
        tide__http_respond_refusal(x);
    else
        x->route->route.handler(x->route->route.context, x);
}

/* ---- Threads ---- */

/* State of the current thread. */
static thread_local struct tide_http_slot {
    struct tide__http_pool *pool; /* NULL if the thread does not belong to a pool. */
    /* Guarded by the pool's lock. */
    uint16_t *running;       /* Number of running requests of its tenant. */
    uint16_t *owner_running; /* The same for its owner. NULL: it has none. */
    bool stalled;            /* It is replaced while it waits for its client. */
    bool released;           /* It is replaced until its request ends. */
} self;

static uint16_t *running_of(struct tide__http_pool *pool, struct tide_slice tenant)
{
    return &pool->running[tide__http_quota_bucket(tenant)];
}

/* Returns NULL for requests without an owner. */
static uint16_t *owner_running_of(struct tide__http_pool *pool, uint64_t owner)
{
    return owner == TIDE_FAIR_NO_OWNER ? NULL
                                       : &pool->owner_running[owner % TIDE__HTTP_QUOTA_BUCKETS];
}

/* Returns how many requests of the tenant may run at a time. */
static uint32_t threads_of(const struct tide__http_pool *pool, struct tide_slice tenant)
{
    const struct tide_http_options *options = pool->options;
    const uint32_t own = options == NULL || options->concurrent_max == NULL
                             ? 0
                             : options->concurrent_max(options->concurrent_context, tenant);

    return own > 0 && own < pool->tenant_threads ? own : pool->tenant_threads;
}

static bool may_run(void *context, struct tide_fair_item *item)
{
    struct tide__http_pool *pool = context;
    const uint32_t running = *running_of(pool, item->key);
    const uint16_t *owner_running = owner_running_of(pool, item->owner);
    uint32_t threads;

    if (running == 0)
        return true;
    if (pool->working >= pool->work_max)
        return false;
    threads = threads_of(pool, item->key);
    if (owner_running == NULL || *owner_running == 0)
        return running < threads;
    /* Any query may turn out to be slow, so an owner leaves threads of its tenant to the others. */
    return tide_fair_share_allows(*owner_running + 1u, running + 1, threads);
}

static void begin_locked(struct tide_http_slot *slot)
{
    ++*slot->running;
    if (slot->owner_running != NULL)
        ++*slot->owner_running;
    slot->pool->working++;
}

static void end_locked(struct tide_http_slot *slot)
{
    --*slot->running;
    if (slot->owner_running != NULL)
        --*slot->owner_running;
    slot->pool->working--;
}

static struct tide_http_exchange *pop_locked(struct tide__http_pool *pool)
{
    return pool->working < pool->work_max + OVERFLOW_THREADS_MAX
               ? tide__http_exchange_of(tide_fair_queue_pop(&pool->queue.items, may_run, pool))
               : NULL;
}

/* Waits for a request that may run now, and counts it. Returns NULL when the pool stops. */
static struct tide_http_exchange *next_locked(struct tide__http_pool *pool)
{
    struct tide_http_exchange *x;

    while ((x = pop_locked(pool)) == NULL && !pool->stopping)
        pthread_cond_wait(&pool->arrived, &pool->lock);
    if (x == NULL)
        return NULL;
    self.running = running_of(pool, x->queued.key);
    self.owner_running = owner_running_of(pool, x->queued.owner);
    begin_locked(&self);
    return x;
}

static void *work(void *argument)
{
    struct tide__http_thread *thread = argument;
    struct tide__http_pool *pool = thread->pool;
    struct tide_http_exchange *x;

    self.pool = pool;
    if (pool->set_priority != NULL)
        pool->set_priority();
    pthread_mutex_lock(&pool->lock);
    while ((x = next_locked(pool)) != NULL) {
        thread->taken = x->id;
        thread->taken_ns = tide_clock_mono_ns();
        pthread_mutex_unlock(&pool->lock);
        run(x);
        pthread_mutex_lock(&pool->lock);
        thread->taken = 0;
        if (self.released)
            pool->stalled--;
        else
            end_locked(&self);
        self.released = false;
    }
    pthread_mutex_unlock(&pool->lock);
    return NULL;
}

/* Threads that go on after they were replaced come on top of the others, and may stall again. */
static bool add_thread_locked(struct tide__http_pool *pool)
{
    struct tide__http_thread *thread = &pool->threads[pool->thread_count];

    if (pool->thread_count == pool->thread_max)
        return false;
    thread->pool = pool;
    if (pthread_create(&thread->id, NULL, work, thread) != 0)
        return false;
    pool->thread_count++;
    return true;
}

/* Returns whether a thread is free for the next request, and creates one if necessary. */
static bool has_thread_locked(struct tide__http_pool *pool)
{
    return !pool->stopping &&
           (pool->working + pool->stalled < pool->thread_count || add_thread_locked(pool));
}

/* Lets another thread take the place of this one, unless stalled_max are replaced already. */
static bool replace_locked(struct tide_http_slot *slot, uint32_t stalled_max)
{
    struct tide__http_pool *pool = slot->pool;

    if (pool->stalled >= stalled_max || !has_thread_locked(pool))
        return false;
    end_locked(slot);
    pool->stalled++;
    pthread_cond_signal(&pool->arrived);
    return true;
}

bool tide__http_pool_stall(void)
{
    struct tide__http_pool *pool = self.pool;
    bool replaced;

    if (pool == NULL)
        return false;
    pthread_mutex_lock(&pool->lock);
    replaced = self.stalled = !self.released && replace_locked(&self, STALLED_MAX);
    pthread_mutex_unlock(&pool->lock);
    return replaced;
}

void tide__http_pool_resume(void)
{
    struct tide__http_pool *pool = self.pool;

    pthread_mutex_lock(&pool->lock);
    self.stalled = false;
    pool->stalled--;
    begin_locked(&self);
    pthread_mutex_unlock(&pool->lock);
}

struct tide_http_slot *tide_http_slot(void)
{
    return &self;
}

bool tide_http_slot_release(struct tide_http_slot *slot)
{
    bool replaced;

    if (slot->pool == NULL)
        return true;
    pthread_mutex_lock(&slot->pool->lock);
    if (!slot->released && !slot->stalled) /* The other half stays for slow clients. */
        slot->released = replace_locked(slot, STALLED_MAX / 2);
    replaced = slot->released || slot->stalled;
    pthread_mutex_unlock(&slot->pool->lock);
    return replaced;
}

enum tide_err tide__http_pool_start(struct tide__http_pool *pool, uint32_t tenant_threads,
                                    uint32_t queue_max, void (*set_priority)(void))
{
    bool started = true;

    pthread_mutex_init(&pool->lock, NULL);
    pthread_cond_init(&pool->arrived, NULL);
    pool->tenant_threads = tenant_threads;
    pool->work_max = tenant_threads + (tenant_threads < 4 ? 1 : tenant_threads / 4);
    pool->set_priority = set_priority;
    pool->queue.max = queue_max > 0 ? queue_max : 1;
    pool->thread_max = pool->work_max + OVERFLOW_THREADS_MAX + STALLED_MAX;
    pool->threads = tide_mem_array(pool->thread_max, sizeof(*pool->threads));
    if (pool->threads == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_lock(&pool->lock);
    while (started && pool->thread_count < pool->work_max)
        started = add_thread_locked(pool);
    pthread_mutex_unlock(&pool->lock);
    return started ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

bool tide__http_pool_push(struct tide__http_pool *pool, struct tide_http_exchange *x)
{
    const struct tide_slice tenant = tide__http_billed_tenant(x);
    const uint64_t owner = tide__http_billed_owner(x);
    bool fits;

    pthread_mutex_lock(&pool->lock);
    fits = tide__http_queue_push(&pool->queue, tenant, owner, x);
    /* If no thread can be created, the request waits for an existing one. */
    if (fits && pool->working < pool->work_max + OVERFLOW_THREADS_MAX && may_run(pool, &x->queued))
        (void)has_thread_locked(pool);
    pthread_mutex_unlock(&pool->lock);
    if (fits) /* Signals without the lock, because the woken thread needs it at once. */
        pthread_cond_signal(&pool->arrived);
    return fits;
}

void tide__http_pool_stop(struct tide__http_pool *pool)
{
    if (pool->queue.max == 0) /* The pool was never started. */
        return;
    pthread_mutex_lock(&pool->lock);
    pool->stopping = true;
    pthread_cond_broadcast(&pool->arrived);
    pthread_mutex_unlock(&pool->lock);
    for (uint32_t i = 0; i < pool->thread_count; i++)
        pthread_join(pool->threads[i].id, NULL);
    tide_mem_free(pool->threads);
    pthread_cond_destroy(&pool->arrived);
    pthread_mutex_destroy(&pool->lock);
}

struct visitor {
    bool (*fn)(void *context, const struct tide_http_exchange *x);
    void *context;
};

static bool is_rejected(void *context, struct tide_fair_item *item)
{
    const struct visitor *visitor = context;
    struct tide_http_exchange *x = tide__http_exchange_of(item);

    /* The thread that takes the request out of the queue will check for errors. */
    if (x->query.len + x->body.len <= INSPECT_BYTES_MAX)
        (void)parse_params(x);
    return !visitor->fn(visitor->context, x);
}

static struct tide_http_exchange *
find(struct tide__http_pool *pool,
     bool (*fn)(void *context, const struct tide_http_exchange *waiting), void *context)
{
    struct visitor visitor = {fn, context};
    struct tide_http_exchange *found;

    pthread_mutex_lock(&pool->lock);
    found = tide__http_exchange_of(
        tide_fair_queue_remove_if(&pool->queue.items, is_rejected, &visitor));
    pthread_mutex_unlock(&pool->lock);
    return found;
}

struct tide_http_exchange *
tide_http_queue_find(struct tide_http_server *server, enum tide_http_pool pool,
                     bool (*fn)(void *context, const struct tide_http_exchange *waiting),
                     void *context)
{
    return find(&server->pools[pool], fn, context);
}

bool tide_http_is_running(struct tide_http_server *server, enum tide_http_pool pool, uint64_t id,
                          int64_t within_ms)
{
    struct tide__http_pool *p = &server->pools[pool];
    const int64_t since_ns = tide_clock_mono_ns() - within_ms * 1000000;
    bool found = false;

    pthread_mutex_lock(&p->lock);
    for (uint32_t i = 0; i < p->thread_count && !found; i++)
        found = p->threads[i].taken == id && p->threads[i].taken_ns > since_ns;
    pthread_mutex_unlock(&p->lock);
    return found;
}

static bool is_within_timeout(void *context, const struct tide_http_exchange *x)
{
    const struct tide_http_options *options = context;

    return tide_http_waited_ms(x) < options->queue_timeout_ms(options->queue_timeout_context, x);
}

void tide__http_pool_expire(struct tide_http_server *server)
{
    struct tide__http_pool *pool = &server->pools[TIDE_HTTP_POOL_QUERY];
    struct tide_http_exchange *x;

    if (server->options.queue_timeout_ms == NULL)
        return;
    while ((x = find(pool, is_within_timeout, &server->options)) != NULL)
        server->options.queue_timed_out(x);
}

struct tide_http_server *tide_http_server_of(const struct tide_http_exchange *x)
{
    return x->server;
}

uint64_t tide_http_id(const struct tide_http_exchange *x)
{
    return x->id;
}

int64_t tide_http_waited_ms(const struct tide_http_exchange *x)
{
    return (tide_clock_mono_ns() - x->queued_ns) / 1000000;
}
