/* Opens the blocks that one call needs, and works on them: in parallel if the object store is
 * remote and their pages are not cached. */
#include "storage_private.h"

#include "tide/base/mem.h"
#include "tide/base/thread.h"

enum tide_err tide__block_query_begin(struct tide__block_query *a, struct tide_storage *storage,
                                      const struct tide_select *select,
                                      struct tide_query_limits *limits)
{
    *a = (struct tide__block_query){.storage = storage, .limits = limits};
    pthread_mutex_init(&a->lock, NULL);
    return tide__block_list_init(&a->list, select);
}

void tide__block_query_end(struct tide__block_query *a)
{
    for (size_t i = 0; a->blocks != NULL && i < a->list.block_count; i++)
        tide_block_unref(a->blocks[i]);
    tide_mem_free(a->blocks);
    tide__block_list_deinit(&a->list);
    pthread_mutex_destroy(&a->lock);
}

/* Makes the call fail because of block i, or reports its shard as missing. */
static void block_failed(struct tide__block_query *a, size_t i, enum tide_err err, const char *why)
{
    struct tide_diag diag = {""};

    err = tide_block_failure(&a->list.blocks[i], err, why, a->limits, &diag);
    if (err == TIDE_OK)
        return;
    pthread_mutex_lock(&a->lock);
    if (a->err == TIDE_OK || i < a->failed) {
        a->failed = i;
        a->err = err;
        a->diag = diag;
    }
    pthread_mutex_unlock(&a->lock);
}

static bool has_failed(struct tide__block_query *a)
{
    bool failed;

    pthread_mutex_lock(&a->lock);
    failed = a->err != TIDE_OK;
    pthread_mutex_unlock(&a->lock);
    return failed;
}

static enum tide_err result(struct tide__block_query *a, struct tide_diag *diag)
{
    if (a->err != TIDE_OK)
        tide_diag_set(diag, "%s", a->diag.text);
    return a->err;
}

/* Work on each block from `first` on. */
struct job {
    struct tide__block_query *query;
    size_t first;
    enum tide_err (*call)(void *context, size_t i); /* NULL: the block is opened. */
    void *context;
};

static bool job_run(void *context, size_t k)
{
    const struct job *job = context;
    struct tide__block_query *a = job->query;
    const size_t i = job->first + k;
    struct tide_blockfile *opened = NULL;
    struct tide_diag diag;
    enum tide_err err;

    if ((a->blocks[i] == NULL) != (job->call == NULL) || has_failed(a))
        return true;
    diag.text[0] = '\0';
    err = tide_query_check(a->limits);
    if (err == TIDE_OK && job->call != NULL)
        err = job->call(job->context, i);
    else if (err == TIDE_OK)
        err = tide_open_blocks_get(a->storage->blocks, &a->list.blocks[i], &opened, &diag);
    if (opened != NULL)
        a->blocks[i] = tide_block_of(opened);
    if (err != TIDE_OK)
        block_failed(a, i, err, diag.text);
    return true;
}

static void jobs_run(struct job job)
{
    struct tide__block_query *a = job.query;
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(a->limits));
    const uint64_t waits = tide_waiter_waits();

    for (; !a->parallel && job.first < a->list.block_count; job.first++) {
        job_run(&job, 0);
        a->parallel = tide_waiter_waits() != waits;
    }
    if (job.first < a->list.block_count)
        tide_thread_parallel_for(&tide_thread_pool_io, a->list.block_count - job.first, job_run,
                                 &job);
    tide_waiter_set(before);
}

/* Returns how many of the open blocks are read over a network. */
static size_t count_remote(const struct tide__block_query *a)
{
    size_t count = 0;

    for (size_t i = 0; i < a->list.block_count; i++)
        count += a->blocks[i] != NULL && tide_block_is_remote(a->blocks[i]);
    return count;
}

enum tide_err tide__block_query_open(struct tide__block_query *a, struct tide_diag *diag)
{
    size_t closed = 0;
    enum tide_err err = tide__block_list_finish(&a->list);

    if (err != TIDE_OK || a->list.block_count == 0)
        return err;
    a->blocks = tide_mem_array(a->list.block_count, sizeof(struct tide_block *));
    if (a->blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < a->list.block_count; i++) {
        a->blocks[i] =
            tide_block_of(tide_open_blocks_find(a->storage->blocks, a->list.blocks[i].name));
        closed += a->blocks[i] == NULL;
    }
    if (closed > 0) {
        a->parallel = closed > 1 && tide_objects_is_remote(a->storage->objects);
        jobs_run((struct job){.query = a});
        /* Some or all blocks of the peer store are on this node. */
        a->parallel = a->parallel && count_remote(a) > 1;
    }
    tide_open_blocks_trim(a->storage->blocks);
    return result(a, diag);
}

enum tide_err tide__block_query_each(struct tide__block_query *a,
                                     enum tide_err (*call)(void *context, size_t i), void *context,
                                     struct tide_diag *diag)
{
    jobs_run((struct job){.query = a, .call = call, .context = context});
    return result(a, diag);
}

struct tide_merge_options tide__block_query_merge_options(const struct tide__block_query *a,
                                                          const struct tide_select *select)
{
    return (struct tide_merge_options){.tenant = select->tenant,
                                       .identity_seed = a->storage->identity_seed,
                                       .order = select->any_order ? TIDE_MERGE_ANY_ORDER
                                                                  : TIDE_MERGE_BY_IDENTITY,
                                       .tombstones = a->list.tombstones,
                                       .tombstone_count = a->list.tombstone_count,
                                       .limits = a->limits,
                                       .present = select->present,
                                       .mint_ms = select->mint_ms,
                                       .maxt_ms = select->maxt_ms,
                                       .is_cold = a->parallel};
}

/* ---- Tombstones ---- */

enum deletion { DELETES_NONE, DELETES_SOME, DELETES_ALL };

/* Returns which of a matching series' samples in a block and in the range of the call are
 * deleted. */
static enum deletion deletion_of(const struct tide__block_query *a,
                                 const struct tide_block_entry *entry,
                                 const struct tide_tombstone *t)
{
    const int64_t min_ms = entry->min_ms > a->list.mint_ms ? entry->min_ms : a->list.mint_ms,
                  max_ms = entry->max_ms < a->list.maxt_ms ? entry->max_ms : a->list.maxt_ms;

    if (t->shard != tide__input_shard(entry) || t->index <= entry->index || t->min_ms > max_ms ||
        t->max_ms < min_ms)
        return DELETES_NONE;
    return t->step_ms == 0 && t->min_ms <= min_ms && t->max_ms >= max_ms ? DELETES_ALL
                                                                         : DELETES_SOME;
}

size_t tide__block_query_deleted(const struct tide__block_query *a, size_t i,
                                 const struct tide_tombstone **out)
{
    size_t count = 0;

    for (size_t k = 0; k < a->list.tombstone_count; k++) {
        if (deletion_of(a, &a->list.blocks[i], &a->list.tombstones[k]) != DELETES_ALL)
            continue;
        if (out != NULL)
            out[count] = &a->list.tombstones[k];
        count++;
    }
    return count;
}

size_t tide__block_query_touched(const struct tide__block_query *a, size_t i,
                                 const struct tide_tombstone **out)
{
    size_t count = 0;

    for (size_t k = 0; k < a->list.tombstone_count; k++)
        if (deletion_of(a, &a->list.blocks[i], &a->list.tombstones[k]) != DELETES_NONE)
            out[count++] = &a->list.tombstones[k];
    return count;
}

bool tide__block_query_present(const struct tide__block_query *a, size_t i)
{
    const struct tide_block_entry *entry = &a->list.blocks[i];

    if (tide_level_resolution_ms(entry->level) > 0)
        return true;
    for (size_t k = 0; k < a->list.tombstone_count; k++)
        if (deletion_of(a, entry, &a->list.tombstones[k]) == DELETES_SOME)
            return false;
    return true;
}
