/* Has a signal write the sealed items of a shard into blocks, and uploads these to the object
 * store. */
#include "blocks_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/object/migration.h"

#include <stdio.h>
#include <unistd.h>

TIDE_COUNTER(built_samples, "tide_ingester_flushed_samples_total", "",
             "Samples flushed from heads to blocks.");

TIDE_COUNTER(built_bytes, "tide_ingester_flushed_bytes_total", "",
             "Bytes of blocks created by flushing heads.");

/* While memory is short, a flush waits for others to end. One of them may hang in a store. */
#define MEMORY_WAIT_MS 10000

/* Storing a small block takes much longer than building it, because the disk or the store must
 * confirm it. So several threads share the tenants of a shard. */
struct work {
    struct flush_job *job;
    struct head **heads;
    size_t count, large_count; /* The large heads come first. */
    atomic_size_t next;        /* Relaxed: it only divides the other heads. */

    /* Held while the blocks of a large tenant are made, so that these take the memory and the
     * processor time of one thread. */
    pthread_mutex_t large;

    pthread_mutex_t lock; /* Guards the fields below, and the result in making. */
    enum tide_err err;    /* The first failure; the others stop then. */
    struct tide_diag diag;
};

/* Implements tide_flush.upload. */
static enum tide_err upload(const struct tide_flush *flush, const struct tide_block_entry *written,
                            struct tide_diag *diag)
{
    struct work *work = flush->context;
    struct flush_job *m = work->job;
    struct tide_block_entry entry = *written;
    struct tide_block_name name;
    Store__BlockEntry message, *messages = &message;
    Store__Publish publish = STORE__PUBLISH__INIT;
    enum tide_err err;

    TIDE_ASSERT(entry.samples > 0 && entry.min_ms <= entry.max_ms);
    if (flush->only == NULL)
        TIDE_ASSERT(entry.max_ms < m->cut_ms); /* Later items stay in the head. */
    else
        TIDE_ASSERT(entry.min_ms >= flush->only->min_ms && entry.max_ms <= flush->only->max_ms);
    TIDE_ASSERT(entry.level == 0);
    entry.signal = m->signal->id;
    entry.shard = m->shard->id;
    entry.index = 0;
    err = tide_block_name_new(&entry, &name, diag);
    pthread_mutex_lock(&work->lock);
    if (err == TIDE_OK)
        err = tide_upload_add(&m->upload, &name);
    pthread_mutex_unlock(&work->lock);
    if (err == TIDE_OK)
        err = tide_objects_put(m->shard->ingester->options.objects, name.text, flush->path, diag);
    if (err == TIDE_OK &&
        tide__block_is_recent(&entry, tide_objects_keep_ms(m->shard->ingester->options.objects)))
        (void)!tide_objects_keep(m->shard->ingester->options.objects, name.text, entry.bytes,
                                 TIDE_KEEP_FROM_FILE, flush->path);
    (void)unlink(flush->path);
    if (err != TIDE_OK)
        return err;

    entry.name = tide_slice_str(name.text);
    tide_block_entry_to_message(&entry, &message);
    publish.n_blocks = 1;
    publish.blocks = &messages;
    pthread_mutex_lock(&work->lock);
    tide_proto_write(&publish, &m->blocks);
    m->count++;
    pthread_mutex_unlock(&work->lock);
    if (entry.signal == TIDE_SIGNAL_METRICS)
        tide_metric_add(&built_samples, (int64_t)entry.samples);
    tide_metric_add(&built_bytes, (int64_t)entry.bytes);
    return TIDE_OK;
}

/* Flushes one head after another, until none is left or a thread has failed. */
static bool flush_heads(void *context, size_t thread)
{
    struct work *work = context;
    const struct flush_job *m = work->job;
    struct tide_diag diag = {{0}};
    char path[4200];
    const struct tide_flush flush = {.shard = m->shard->id,
                                     .cut_ms = m->cut_ms,
                                     .only = tide__flush_only_copies(m) ? m->deletion : NULL,
                                     .path = path,
                                     .stop = m->stop,
                                     .large = &work->large,
                                     .upload = upload,
                                     .context = work};
    enum tide_err err = TIDE_OK;
    size_t own = thread == 0 ? 0 : work->large_count;

    snprintf(path, sizeof(path), "%s/shard-%u-%zu", m->dir, m->shard->id, thread);
    while (err == TIDE_OK) {
        const size_t i = own < work->large_count
                             ? own++
                             : work->large_count +
                                   atomic_fetch_add_explicit(&work->next, 1, memory_order_relaxed);

        if (i >= work->count)
            break;
        err = m->signal->flushes->flush(work->heads[i]->data, &flush, &diag);
        pthread_mutex_lock(&work->lock);
        if (err != TIDE_OK && work->err == TIDE_OK) {
            work->err = err;
            work->diag = diag;
        }
        err = work->err;
        pthread_mutex_unlock(&work->lock);
    }
    (void)unlink(path); /* A signal that fails may leave it behind. */
    return false;       /* No head is left, or a flush has failed. */
}

/* Moves the large heads to the front, and returns how many threads have work. */
static unsigned divide_work(struct work *work)
{
    size_t threads;

    for (size_t i = 0; tide__is_bulk(work->job->signal) && i < work->count; i++) {
        struct head *head = work->heads[i];

        if (tide__state_head_usage(head).bytes < tide_knobs.flush_large_head_bytes)
            continue;
        work->heads[i] = work->heads[work->large_count];
        work->heads[work->large_count++] = head;
    }
    threads = work->count - work->large_count + (work->large_count > 0);
    return threads < TIDE_THREAD_PARALLEL_MAX ? (unsigned)threads : TIDE_THREAD_PARALLEL_MAX;
}

/* Adds a tenant to those of a partial flush. */
static void name_tenant(struct flush_job *job, struct tide_slice tenant)
{
    Store__Publish publish = STORE__PUBLISH__INIT;
    ProtobufCBinaryData name = tide_proto_bytes(tenant);

    publish.n_tenants = 1;
    publish.tenants = &name;
    tide_proto_write(&publish, &job->blocks);
}

static bool is_flushed(const void *context, const struct head *head)
{
    const struct flush_job *job = context;

    return head->signal == job->signal &&
           (job->deletion == NULL || tide_slice_eq(head->tenant, job->deletion->tenant)) &&
           (job->head_bytes_min == 0 || tide__state_head_usage(head).bytes >= job->head_bytes_min);
}

enum tide_err tide__flush_upload(struct flush_job *job, struct tide_diag *diag)
{
    struct shard_state *state = job->state;
    struct work work = {.job = job, .err = TIDE_OK};
    struct tide_memory_consumer memory;
    struct head_list list;

    if (tide__state_list_heads(state, is_flushed, job, &list) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    work.heads = list.heads;
    work.count = list.count;
    tide_memory_consumer_begin(&memory, TIDE_MEMORY_FLUSH, NULL);
    tide_memory_reserve_wait(&memory, tide__flush_memory_bytes(state, job->signal), MEMORY_WAIT_MS,
                             job->stop);
    pthread_mutex_init(&work.large, NULL);
    pthread_mutex_init(&work.lock, NULL);
    tide_thread_parallel_for(&tide_thread_pool_default, divide_work(&work), flush_heads, &work);
    pthread_mutex_destroy(&work.large);
    pthread_mutex_destroy(&work.lock);
    tide_memory_consumer_end(&memory);
    /* A partial flush drops items only from the heads that it names, so a copy names none. */
    if (tide__flush_is_partial(job) && !tide__flush_only_copies(job))
        for (size_t i = 0; i < list.count; i++)
            name_tenant(job, list.heads[i]->tenant);
    tide__head_list_deinit(&list);
    return work.err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, work.err, "%s", work.diag.text);
}
