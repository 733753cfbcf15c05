/* Opens the database when it is first needed, replaces it if it is damaged, and maintains it. */
#include "index_private.h"

#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/base/waiter.h"

#include <unistd.h>

#define VERSION 2u
/* After an I/O error, the database is opened again no sooner than this. */
#define REOPEN_MS 5000
/* Changes are flushed this late. After a crash, the blocks of that time are read again. */
#define FLUSH_MS 300000
/* One call compacts the keys of about this many fragments, which takes a second or two. */
#define SLICE_FRAGMENTS ((uint64_t)2 << 20)
#define SLICES_MAX 65536u

TIDE_COUNTER(failures, "tide_traces_index_failures_total", "",
             "Times that the index of trace ids could not be read or written.");
TIDE_COUNTER(rebuilds, "tide_traces_index_rebuilds_total", "",
             "Times that the index of trace ids was discarded because it was damaged.");

enum tide_err tide_traces_index_new(const char *dir, struct tide_open_blocks *blocks,
                                    uint64_t memory_bytes, struct tide_traces_index **out)
{
    struct tide_traces_index *index = tide_mem_new(sizeof(*index) + strlen(dir) + 1);

    if (index == NULL)
        return TIDE_ERR_NO_MEMORY;
    index->dir = memcpy(index + 1, dir, strlen(dir) + 1);
    index->blocks = blocks;
    index->memory_bytes = memory_bytes;
    pthread_mutex_init(&index->header_lock, NULL);
    pthread_mutex_init(&index->lock, NULL);
    tide_cond_init(&index->changed);
    tide_metrics_register("tide_traces_index_");
    *out = index;
    return TIDE_OK;
}

static void close_database(struct tide_traces_index *index)
{
    tide__lsm_close(index->lsm);
    index->lsm = NULL;
    pthread_mutex_lock(&index->lock);
    tide__table_clear_locked(index);
    pthread_mutex_unlock(&index->lock);
}

void tide_traces_index_free(struct tide_traces_index *index)
{
    if (index == NULL)
        return;
    TIDE_ASSERT(index->views.first == NULL);
    close_database(index);
    pthread_cond_destroy(&index->changed);
    pthread_mutex_destroy(&index->lock);
    pthread_mutex_destroy(&index->header_lock);
    tide_mem_free(index);
}

/* ---- Opening ---- */

/* Implements lsm_options.is_obsolete. Until the table of blocks is loaded, nothing is. */
static bool is_obsolete(void *context, struct tide_slice key, struct tide_slice value)
{
    struct tide_traces_index *index = context;
    struct tide_reader locations = tide_reader(value);
    struct location location;
    bool is_kept;

    if (key.len == 0 || (key.ptr[0] != KEY_TRACE && key.ptr[0] != KEY_SPLIT))
        return false;
    pthread_mutex_lock(&index->lock);
    is_kept =
        index->state != INDEX_OPEN ||
        (key.ptr[0] == KEY_SPLIT && tide__number_find_locked(index, tide__key_number(key)) != NULL);
    while (!is_kept && tide__location_next(&locations, &location))
        is_kept = tide__number_find_locked(index, location.number) != NULL;
    pthread_mutex_unlock(&index->lock);
    return !is_kept;
}

static enum tide_err load_header(struct tide_traces_index *index, struct tide_diag *diag)
{
    const struct key key = tide__key_new(KEY_HEADER);
    struct tide_buf value = {0};
    enum tide_err err = tide__lsm_get(index->lsm, tide__key_view(&key), &value, diag);
    struct tide_reader r = tide_reader(tide_buf_view(&value));
    const uint8_t version = tide_get_byte(&r);

    index->seed = tide_get_u64(&r);
    index->last_number = tide_get_uvarint_max(&r, INT64_MAX);
    index->garbage = tide_get_uvarint_max(&r, INT64_MAX);
    if (err == TIDE_OK && value.len == 0) /* It is new. The first block writes the header. */
        err = tide_random_bytes(&index->seed, sizeof(index->seed), diag);
    else if (err == TIDE_OK && (version != VERSION || tide_get_end(&r) != TIDE_OK))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "it has an unknown format");
    tide_buf_deinit(&value);
    return err;
}

static enum tide_err load_block(void *context, struct tide_slice key, struct tide_slice value)
{
    struct tide_traces_index *index = context;
    struct tide_reader r = tide_reader(value);
    const uint32_t shard = (uint32_t)tide_get_uvarint_max(&r, UINT32_MAX);
    const struct tide_slice tenant = tide_get_bytes(&r);
    const struct tide_slice name = tide_get_bytes(&r);
    struct numbered_block numbered = {tide__key_number(key), tide_get_uvarint(&r), NULL, 0};
    struct named_block *named = NULL;
    struct block_set *set;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (tide_get_end(&r) != TIDE_OK || key.len != 1 + NUMBER_BYTES || numbered.number == 0 ||
        numbered.number > index->last_number)
        return TIDE_ERR_CORRUPT;
    pthread_mutex_lock(&index->lock);
    numbered.set = set = tide__set_locked(index, shard, tenant, true);
    if (set != NULL)
        named = tide__named_locked(set, name);
    if (named != NULL)
        err = named->number != 0 ? TIDE_ERR_CORRUPT : tide__number_add_locked(index, &numbered);
    if (err == TIDE_OK) {
        named->number = numbered.number;
        set->digest += tide__name_hash(name);
    }
    pthread_mutex_unlock(&index->lock);
    return err;
}

static enum tide_err load(struct tide_traces_index *index, struct tide_diag *diag)
{
    const struct lsm_options options = {index->dir, index->memory_bytes, is_obsolete, index};
    const struct key first = tide__key_new(KEY_BLOCK), end = tide__key_new(KEY_SPLIT);
    enum tide_err err = tide__lsm_open(&options, &index->lsm, diag);

    if (err == TIDE_OK)
        err = load_header(index, diag);
    if (err == TIDE_OK)
        err = tide__lsm_each(index->lsm, tide__key_view(&first), tide__key_view(&end), load_block,
                             index, diag);
    if (err != TIDE_OK)
        close_database(index);
    return err;
}

static void report(enum tide_err err, const struct tide_diag *cause)
{
    tide_metric_add(&failures, 1);
    tide_log(TIDE_LOG_WARN, "traces",
             err == TIDE_ERR_CORRUPT
                 ? "the index of trace ids is damaged; it will be rebuilt from the blocks"
                 : "the index of trace ids has failed; queries are slower until it opens again",
             "error=%s", cause->text[0] != '\0' ? cause->text : tide_err_text(err));
}

static enum tide_err reopen(struct tide_traces_index *index, bool is_corrupt)
{
    struct tide_diag cause = {{0}};
    enum tide_err err = TIDE_ERR_CORRUPT;

    close_database(index);
    if (!is_corrupt && (err = load(index, &cause)) != TIDE_OK)
        report(err, &cause);
    if (err != TIDE_ERR_CORRUPT)
        return err;
    cause.text[0] = '\0';
    tide_metric_add(&rebuilds, 1);
    err = tide__lsm_destroy(index->dir, &cause);
    if (err == TIDE_OK)
        err = load(index, &cause);
    if (err != TIDE_OK)
        report(TIDE_ERR_IO, &cause);
    return err;
}

static enum tide_err unavailable(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "the index of trace ids has failed: see the log of the ingester");
}

static enum tide_err wait_locked(struct tide_traces_index *index)
{
    enum tide_err err;

    if (tide_cond_wait_ms(&index->changed, &index->lock, TIDE_WAITER_POLL_MS))
        return TIDE_OK;
    pthread_mutex_unlock(&index->lock);
    err = tide_waiter_check(false);
    pthread_mutex_lock(&index->lock);
    return err;
}

static void attach_locked(struct tide_traces_index *index, struct tide_traces_index_view *view)
{
    view->index = index;
    tide_list_push_back(&index->views, &view->node);
}

enum tide_err tide__index_attach(struct tide_traces_index *index,
                                 struct tide_traces_index_view *view, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&index->lock);
    while (err == TIDE_OK && index->state == INDEX_OPENING)
        err = wait_locked(index);
    if (err == TIDE_OK && index->state != INDEX_OPEN && index->views.first == NULL &&
        tide_clock_mono_ms() >= index->reopen_ms) {
        const bool is_corrupt = index->is_corrupt;
        bool is_open;

        index->state = INDEX_OPENING;
        pthread_mutex_unlock(&index->lock);
        is_open = reopen(index, is_corrupt) == TIDE_OK;
        pthread_mutex_lock(&index->lock);
        index->state = is_open ? INDEX_OPEN : INDEX_FAILED;
        index->is_corrupt = is_corrupt && !is_open;
        index->reopen_ms = is_open ? 0 : tide_clock_mono_ms() + REOPEN_MS;
        pthread_cond_broadcast(&index->changed);
    }
    if (err == TIDE_OK && index->state == INDEX_OPEN)
        attach_locked(index, view);
    else if (err == TIDE_OK)
        err = unavailable(diag);
    pthread_mutex_unlock(&index->lock);
    return err;
}

/* Does the same, but only if the database is open. */
static bool attach_if_open(struct tide_traces_index *index, struct tide_traces_index_view *view)
{
    pthread_mutex_lock(&index->lock);
    if (index->state == INDEX_OPEN)
        attach_locked(index, view);
    pthread_mutex_unlock(&index->lock);
    return view->index != NULL;
}

void tide__index_detach(struct tide_traces_index_view *view)
{
    struct tide_traces_index *index = view->index;

    if (index == NULL)
        return;
    pthread_mutex_lock(&index->lock);
    tide_list_remove(&index->views, &view->node);
    pthread_mutex_unlock(&index->lock);
    view->index = NULL;
}

enum tide_err tide__index_check(struct tide_traces_index *index, enum tide_err err,
                                const struct tide_diag *cause, struct tide_diag *diag)
{
    bool is_first;

    if (err != TIDE_ERR_CORRUPT && err != TIDE_ERR_IO)
        return err;
    pthread_mutex_lock(&index->lock);
    is_first = index->state == INDEX_OPEN;
    index->state = INDEX_FAILED;
    index->is_corrupt = index->is_corrupt || err == TIDE_ERR_CORRUPT;
    index->reopen_ms = index->is_corrupt ? 0 : tide_clock_mono_ms() + REOPEN_MS;
    pthread_mutex_unlock(&index->lock);
    if (is_first)
        report(err, cause);
    return unavailable(diag);
}

/* ---- Writing ---- */

enum tide_err tide__index_write(struct tide_traces_index *index, struct lsm_batch *batch,
                                struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    const enum tide_err err = tide__lsm_write(index->lsm, batch, &cause);

    pthread_mutex_lock(&index->lock);
    if (index->changed_ms == 0)
        index->changed_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&index->lock);
    return tide__index_check(index, err, &cause, diag);
}

enum tide_err tide__index_write_header(struct tide_traces_index *index, struct lsm_batch *batch,
                                       struct tide_diag *diag)
{
    const struct key key = tide__key_new(KEY_HEADER);
    struct tide_buf value = {0};
    enum tide_err err;

    tide_buf_byte(&value, VERSION);
    tide_buf_u64(&value, index->seed);
    tide_buf_uvarint(&value, index->last_number);
    tide_buf_uvarint(&value, index->garbage);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK) {
        tide__lsm_put(batch, tide__key_view(&key), tide_buf_view(&value));
        err = tide__index_write(index, batch, diag);
    }
    tide_buf_deinit(&value);
    return err;
}

/* ---- Maintenance ---- */

/* Flushes, and then forgets the retired blocks that no view reads. Only now may compactions drop
 * their entries, because until now a crash could have brought back their records. Sets *live to the
 * fragments of the other blocks, and *dropped to those of these. */
static enum tide_err flush_and_forget(struct tide_traces_index *index, uint64_t *live,
                                      uint64_t *dropped)
{
    struct tide_diag cause = {{0}};
    uint64_t last_ticket;
    size_t kept = 0;
    enum tide_err err;

    pthread_mutex_lock(&index->lock);
    last_ticket = index->last_ticket;
    index->changed_ms = 0;
    pthread_mutex_unlock(&index->lock);
    err = tide__index_check(index, tide__lsm_flush(index->lsm, &cause), &cause, NULL);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&index->lock);
    for (size_t i = 0; i < index->number_count; i++) {
        const struct numbered_block *block = &index->numbers[i];

        if (block->ticket <= last_ticket && !tide__number_is_needed_locked(index, block)) {
            *dropped += block->fragments;
            continue;
        }
        if (block->set != NULL)
            *live += block->fragments;
        else if (index->changed_ms == 0) /* So that this runs again. */
            index->changed_ms = tide_clock_mono_ms();
        index->numbers[kept++] = *block;
    }
    index->number_count = kept;
    pthread_mutex_unlock(&index->lock);
    return TIDE_OK;
}

/* New blocks cause compactions, which drop obsolete entries on their way. If few arrive, space is
 * freed by compacting everything once half of it may be obsolete. */
static void flush(struct tide_traces_index *index)
{
    struct lsm_batch *batch;
    uint64_t live = 0, dropped = 0;

    if (flush_and_forget(index, &live, &dropped) != TIDE_OK || dropped == 0)
        return;
    batch = tide__lsm_batch_new();
    pthread_mutex_lock(&index->header_lock);
    index->garbage += dropped;
    if (index->garbage > live && index->slice == index->slice_count) {
        const uint64_t slices = 1 + live / SLICE_FRAGMENTS;

        index->slice = 0;
        index->slice_count = slices < SLICES_MAX ? (uint32_t)slices : SLICES_MAX;
        index->garbage = 0;
    }
    (void)!tide__index_write_header(index, batch, NULL); /* It has logged a failure. */
    pthread_mutex_unlock(&index->header_lock);
    tide__lsm_batch_free(batch);
}

static void compact_slice(struct tide_traces_index *index)
{
    struct key first = tide__key_new(index->slice == 0 ? KEY_HEADER : KEY_TRACE);
    struct key last = tide__key_new(KEY_TRACE);
    const uint64_t hashes = UINT64_C(1) << (8 * HASH_BYTES);

    if (index->slice > 0)
        tide__key_add(&first, hashes / index->slice_count * index->slice, HASH_BYTES);
    index->slice++;
    tide__key_add(&last,
                  index->slice == index->slice_count ? hashes - 1
                                                     : hashes / index->slice_count * index->slice,
                  HASH_BYTES);
    tide__lsm_compact(index->lsm, tide__key_view(&first), tide__key_view(&last));
}

bool tide_traces_index_maintain(struct tide_traces_index *index, bool now)
{
    struct tide_traces_index_view view = {.index = NULL};
    /* An index from before the start is opened, so that it shrinks if its blocks have expired. */
    const bool opens = !index->has_looked && access(index->dir, F_OK) == 0;

    index->has_looked = true;
    if (opens ? tide__index_attach(index, &view, NULL) != TIDE_OK : !attach_if_open(index, &view))
        return false;
    pthread_mutex_lock(&index->lock);
    now = now || (index->changed_ms != 0 && tide_clock_mono_ms() - index->changed_ms >= FLUSH_MS);
    pthread_mutex_unlock(&index->lock);
    if (now)
        flush(index);
    if (index->slice < index->slice_count)
        compact_slice(index);
    tide__index_detach(&view);
    return index->slice < index->slice_count;
}

struct tide_traces_index_usage tide_traces_index_usage(struct tide_traces_index *index)
{
    struct tide_traces_index_view view = {.index = NULL};
    struct tide_traces_index_usage usage = {.is_open = attach_if_open(index, &view)};

    if (!usage.is_open)
        return usage;
    usage.disk_bytes = tide__lsm_disk_bytes(index->lsm);
    usage.memory_bytes = tide__lsm_memory_bytes(index->lsm);
    pthread_mutex_lock(&index->lock);
    for (size_t i = 0; i < index->number_count; i++)
        usage.blocks += index->numbers[i].set != NULL;
    pthread_mutex_unlock(&index->lock);
    tide__index_detach(&view);
    return usage;
}
