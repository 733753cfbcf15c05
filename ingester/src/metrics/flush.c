/* Makes blocks of the samples that the heads of a shard hold before a seal: one for each tenant, or
 * more if the samples lie far apart. */
#include "flush_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/thread.h"
#include "tide/block/name.h"

#include <stdio.h>
#include <unistd.h>

#define SLICES_PER_SAMPLE 4u
/* Blocks are divided at the end of a fortnight if both parts have at least this many samples. */
#define CUT_SAMPLES 100000u
/* Number of series whose last samples stand for those of all series. */
#define PROBES 256u
/* A year. Merges cut blocks into fortnights, and each of them reads all slices that it touches. */
#define SLICE_MS_MAX (INT64_C(365) * 24 * 3600 * 1000)

TIDE_COUNTER(built, "tide_ingester_flushed_blocks_total", "", "Blocks created by flushing heads.");
TIDE_COUNTER(built_samples, "tide_ingester_flushed_samples_total", "",
             "Samples flushed from heads to blocks.");
TIDE_COUNTER(built_bytes, "tide_ingester_flushed_bytes_total", "",
             "Bytes of blocks created by flushing heads.");

/* Storing a small block takes much longer than building it, because the disk or the store must
 * confirm it. So several threads share the tenants of a shard. */
struct work {
    struct tide__making *making;
    struct tenant **tenants;
    size_t count;
    atomic_size_t next; /* Relaxed: it only divides the tenants. */

    /* Held while the blocks of a large tenant are made, so that these take the memory and the
     * processor time of one thread. */
    pthread_mutex_t large;

    pthread_mutex_t lock; /* Guards the fields below, and the result in making. */
    enum tide_err err;    /* The first failure; the others stop then. */
    struct tide_diag diag;
};

/* A thread, and the file in which it writes blocks. */
struct writer {
    struct work *work;
    char path[4200];
    struct tide_diag diag;
};

/* Returns the length of the slices of a block: that of the partitions of the head, or longer where
 * samples are far apart. Readers look at each slice in their range, so there should be only a few
 * times as many slices as a series has samples. */
static int64_t slice_choose(const struct tide_head_extent *all, size_t series)
{
    const int64_t shortest_ms = tide_head_options_default.partition_ms;
    const uint64_t most = all->samples * SLICES_PER_SAMPLE / series + 1;
    const uint64_t length_ms = ((uint64_t)all->last_ms - (uint64_t)all->first_ms) / most;

    if (all->samples <= most || length_ms <= (uint64_t)shortest_ms)
        return shortest_ms;
    return length_ms < SLICE_MS_MAX ? (int64_t)length_ms : SLICE_MS_MAX;
}

/* What the series of a set have. */
struct census {
    struct tide_head_extent all;
    /* The head does not know the times of the samples in open chunks. With much churn these are
     * nearly all. They are the last ones of their series, so some series show where they lie. */
    uint64_t open_samples;
    int64_t last_ms[PROBES];
    size_t probes;
};

static void census_take(struct tide_head *head, struct tide_series_set *set, struct census *out)
{
    struct tide_head_extent *all = &out->all;
    int64_t ignored_ms;
    const uint64_t full = tide_head_count_full(head, INT64_MIN, INT64_MAX, &ignored_ms);

    *all = (struct tide_head_extent){.first_ms = INT64_MAX, .last_ms = INT64_MIN};
    out->probes = 0;
    for (size_t i = 0; i < set->count; i++) {
        struct tide_head_extent extent;

        tide_head_extent(head, tide_head_set_ref(set, i), &extent);
        if (extent.samples == 0)
            continue;
        all->samples += extent.samples;
        all->first_ms = extent.first_ms < all->first_ms ? extent.first_ms : all->first_ms;
        all->last_ms = extent.last_ms > all->last_ms ? extent.last_ms : all->last_ms;
        if (i * PROBES >= out->probes * set->count)
            out->last_ms[out->probes++] = extent.last_ms;
    }
    out->open_samples = all->samples > full ? all->samples - full : 0;
}

/* Returns about how many samples there are from from_ms on and before before_ms. */
static uint64_t samples_between(struct tide_head *head, const struct census *census,
                                int64_t from_ms, int64_t before_ms)
{
    uint64_t probes = 0;
    int64_t ignored_ms;

    for (size_t i = 0; i < census->probes; i++)
        probes += census->last_ms[i] >= from_ms && census->last_ms[i] < before_ms;
    return tide_head_count_full(head, from_ms, before_ms, &ignored_ms) +
           census->open_samples * probes / census->probes;
}

/* Writes a block with the samples of a set from min_ms to max_ms into the writer's file. Returns
 * TIDE_END if there are none. */
static enum tide_err write_block(struct writer *w, const struct tenant *tenant,
                                 struct tide_series_set *set, int64_t slice_ms, int64_t min_ms,
                                 int64_t max_ms, struct tide_block_info *info)
{
    const struct tide__making *m = w->work->making;
    const struct tide_block_set_options set_options = {.tenant = tenant->name,
                                                       .in_memory = true,
                                                       .identity_seed =
                                                           m->shard->ingester->identity_seed,
                                                       .min_ms = min_ms,
                                                       .max_ms = max_ms,
                                                       .stop = m->stop};
    const struct tide_block_builder_options options = {
        .tenant = tenant->name, .shard = m->shard->id, .slice_ms = slice_ms};
    struct tide_block_builder *builder;
    enum tide_err err = tide_block_builder_new(&options, w->path, &builder, &w->diag);

    if (err != TIDE_OK)
        return err;
    err = tide_block_builder_add_set(builder, set, &set_options, &w->diag);
    if (err == TIDE_OK)
        return tide_block_builder_finish(builder, info, &w->diag);
    tide_block_builder_abort(builder);
    return err;
}

static enum tide_err make_block(struct writer *w, const struct tenant *tenant,
                                struct tide_series_set *set, int64_t slice_ms, int64_t min_ms,
                                int64_t max_ms)
{
    struct tide__making *m = w->work->making;
    struct tide_block_name name;
    struct tide_block_info info;
    struct tide_block_entry entry;
    Store__BlockEntry message, *messages = &message;
    Store__Publish publish = STORE__PUBLISH__INIT;
    enum tide_err err = write_block(w, tenant, set, slice_ms, min_ms, max_ms, &info);

    if (err == TIDE_END)
        return TIDE_OK;
    if (err == TIDE_OK)
        err = tide_block_name_of(&info, &name, &w->diag);
    if (err == TIDE_OK)
        err = tide_objects_put(m->shard->ingester->options.objects, name.text, w->path, &w->diag);
    (void)unlink(w->path);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(info.samples > 0);
    TIDE_ASSERT(info.max_ms < m->cut_ms); /* Younger samples stay in the head. */
    entry = tide_block_entry_of(&info, &name);
    tide_block_entry_to_message(&entry, &message);
    publish.n_blocks = 1;
    publish.blocks = &messages;
    pthread_mutex_lock(&w->work->lock);
    tide_proto_write(&publish, &m->blocks);
    m->count++;
    pthread_mutex_unlock(&w->work->lock);
    tide_metric_add(&built, 1);
    tide_metric_add(&built_samples, (int64_t)info.samples);
    tide_metric_add(&built_bytes, (int64_t)info.bytes);
    return TIDE_OK;
}

/* Returns the first end of a fortnight up to which there are CUT_SAMPLES from min_ms on, or a time
 * after all samples. Bisects, because one sample may be millions of years older than the others. */
static int64_t fortnight_end(struct tide_head *head, const struct census *census, int64_t min_ms)
{
    int64_t low = -TIDE_HEAD_TIME_MS_MAX / TIDE_BLOCK_RANGE_MS, high = -low + 1;

    while (low < high) {
        const int64_t mid = low + (high - low) / 2;

        if (samples_between(head, census, min_ms, mid * TIDE_BLOCK_RANGE_MS) >= CUT_SAMPLES)
            high = mid;
        else
            low = mid + 1;
    }
    return low * TIDE_BLOCK_RANGE_MS;
}

/* Makes the blocks of a large tenant. A block ends with a fortnight where both sides have enough
 * samples, so that it need not be cut later. */
static enum tide_err make_several(struct writer *w, const struct tenant *tenant,
                                  struct tide_series_set *set, const struct census *census)
{
    const int64_t cut_ms = w->work->making->cut_ms,
                  slice_ms = slice_choose(&census->all, set->count);
    int64_t min_ms = INT64_MIN, end_ms;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK) {
        end_ms = fortnight_end(tenant->head, census, min_ms);
        if (samples_between(tenant->head, census, end_ms, cut_ms) < CUT_SAMPLES)
            break;
        err = make_block(w, tenant, set, slice_ms, min_ms, end_ms - 1);
        min_ms = end_ms;
    }
    return err == TIDE_OK ? make_block(w, tenant, set, slice_ms, min_ms, cut_ms - 1) : err;
}

static enum tide_err make_blocks_of(struct writer *w, const struct tenant *tenant)
{
    const int64_t cut_ms = w->work->making->cut_ms;
    const struct tide_select select = {
        .tenant = tenant->name, .mint_ms = INT64_MIN, .maxt_ms = cut_ms - 1, .any_order = true};
    struct census census;
    struct tide_series_set *set;
    enum tide_err err = tide_head_select(tenant->head, &select, NULL, &set);

    if (err != TIDE_OK)
        return err;
    census_take(tenant->head, set, &census);
    if (census.all.samples >= CUT_SAMPLES) {
        pthread_mutex_lock(&w->work->large);
        err = make_several(w, tenant, set, &census);
        pthread_mutex_unlock(&w->work->large);
    } else if (census.all.samples > 0) {
        err = make_block(w, tenant, set, slice_choose(&census.all, set->count), INT64_MIN,
                         cut_ms - 1);
    }
    set->ops->free(set);
    if (err == TIDE_OK && census.all.samples > 0)
        tide_head_verify(tenant->head); /* Before the blocks are published. */
    return err;
}

/* Returns the tenants of the state, with a reference to each. */
static struct tenant **take_tenants(struct shard_state *state, size_t *count)
{
    struct tenant **tenants;

    *count = 0;
    pthread_rwlock_rdlock(&state->tenants_lock);
    tenants = tide_mem_array(state->tenant_count, sizeof(struct tenant *));
    for (size_t i = 0; tenants != NULL && i < TENANT_BUCKETS; i++)
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next)
            tenants[(*count)++] = tide__tenant_ref(tenant);
    pthread_rwlock_unlock(&state->tenants_lock);
    return tenants;
}

/* Makes blocks for one tenant after another, until none is left or a thread has failed. */
static void write_all(void *context, unsigned thread)
{
    struct work *work = context;
    struct writer w = {.work = work};
    enum tide_err err = TIDE_OK;
    size_t i;

    snprintf(w.path, sizeof(w.path), "%s/shard-%u-%u", work->making->dir, work->making->shard->id,
             thread);
    while (err == TIDE_OK &&
           (i = atomic_fetch_add_explicit(&work->next, 1, memory_order_relaxed)) < work->count) {
        err = make_blocks_of(&w, work->tenants[i]);
        pthread_mutex_lock(&work->lock);
        if (err != TIDE_OK && work->err == TIDE_OK) {
            work->err = err;
            work->diag = w.diag;
        }
        err = work->err;
        pthread_mutex_unlock(&work->lock);
    }
}

enum tide_err tide__make_blocks(struct tide__making *making, struct tide_diag *diag)
{
    struct work work = {.making = making, .err = TIDE_OK};

    work.tenants = take_tenants(making->state, &work.count);
    if (work.tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&work.large, NULL);
    pthread_mutex_init(&work.lock, NULL);
    tide_thread_parallel_for(work.count < TIDE_THREAD_PARALLEL_MAX ? (unsigned)work.count
                                                                   : TIDE_THREAD_PARALLEL_MAX,
                             write_all, &work);
    pthread_mutex_destroy(&work.large);
    pthread_mutex_destroy(&work.lock);
    for (size_t i = 0; i < work.count; i++)
        tide__tenant_unref(work.tenants[i]);
    tide_mem_free(work.tenants);
    return work.err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, work.err, "%s", work.diag.text);
}
