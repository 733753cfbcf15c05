#include "support_toy.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/signal/block_name.h"

#include <semaphore.h>
#include <stdio.h>
#include <string.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* A push is this byte, the clock as u64, the tenant, and the records. */
#define PUSH_KIND (TOY_SIGNAL * TIDE_PUSH_KINDS + 1)
#define RECORD_BYTES sizeof(struct toy_record)

static size_t count_of(struct tide_slice records)
{
    return records.len / RECORD_BYTES;
}

static struct toy_record record_at(struct tide_slice records, size_t i)
{
    struct toy_record record;

    memcpy(&record, records.ptr + i * RECORD_BYTES, RECORD_BYTES);
    return record;
}

static uint32_t key_of(struct toy_record record)
{
    return (uint32_t)(record.key >> 32);
}

/* Removes the records that have one of the keys and a time from min_ms to max_ms. */
static void drop(struct tide_buf *records, struct tide_key_range keys, int64_t min_ms,
                 int64_t max_ms)
{
    size_t kept = 0;

    for (size_t i = 0; i < count_of(tide_buf_view(records)); i++) {
        const struct toy_record r = record_at(tide_buf_view(records), i);

        if (key_of(r) < keys.first || key_of(r) > keys.last || r.time_ms < min_ms ||
            r.time_ms > max_ms)
            memcpy(records->ptr + kept++ * RECORD_BYTES, &r, RECORD_BYTES);
    }
    records->len = kept * RECORD_BYTES;
}

/* ---- Pushes ---- */

struct push {
    int64_t clock_ms;
    struct tide_slice tenant, records;
};

static bool parse(struct tide_slice bytes, struct push *out)
{
    struct tide_reader r = tide_reader(bytes);
    const uint8_t kind = tide_get_byte(&r);

    out->clock_ms = (int64_t)tide_get_u64(&r);
    out->tenant = tide_get_bytes(&r);
    out->records = r.rest;
    return kind == PUSH_KIND && !r.failed && r.rest.len % RECORD_BYTES == 0;
}

static uint8_t push_kind_last(void)
{
    return PUSH_KIND % TIDE_PUSH_KINDS;
}

static bool peek(struct tide_slice bytes, struct tide_slice *tenant, bool *has_new_series)
{
    struct push push;
    const bool valid = parse(bytes, &push);

    *tenant = push.tenant;
    *has_new_series = false;
    return valid;
}

static enum tide_err check(void *context, struct tide_slice bytes, struct tide_push_summary *out,
                           struct tide_diag *diag)
{
    struct push push;

    (void)context;
    if (!parse(bytes, &push))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid toy push");
    *out = (struct tide_push_summary){
        push.tenant, {UINT32_MAX, 0}, INT64_MAX, INT64_MIN, push.clock_ms};
    for (size_t i = 0; i < count_of(push.records); i++) {
        const struct toy_record r = record_at(push.records, i);

        out->keys.first = key_of(r) < out->keys.first ? key_of(r) : out->keys.first;
        out->keys.last = key_of(r) > out->keys.last ? key_of(r) : out->keys.last;
        out->min_ms = r.time_ms < out->min_ms ? r.time_ms : out->min_ms;
        out->max_ms = r.time_ms > out->max_ms ? r.time_ms : out->max_ms;
    }
    return TIDE_OK;
}

static enum tide_err set_clock(struct tide_buf *push, int64_t clock_ms)
{
    for (size_t i = 0; i < 8; i++)
        push->ptr[1 + i] = (uint8_t)((uint64_t)clock_ms >> 8 * i);
    return TIDE_OK;
}

/* ---- Heads ---- */

struct toy_head {
    struct tide_slice tenant;
    pthread_mutex_t lock;     /* Guards the records. */
    struct tide_buf records;  /* In the order of the Raft log. */
    struct tide_buf deferred; /* Copies of those before the cut that came after the seal. */
};

static enum tide_err head_new(const struct tide_head_spec *spec, void **out)
{
    struct toy_head *head = tide_mem_new(sizeof(*head));

    if (head == NULL)
        return TIDE_ERR_NO_MEMORY;
    head->tenant = spec->tenant;
    pthread_mutex_init(&head->lock, NULL);
    *out = head;
    return TIDE_OK;
}

static void head_free(void *context)
{
    struct toy_head *head = context;

    pthread_mutex_destroy(&head->lock);
    tide_buf_deinit(&head->records);
    tide_buf_deinit(&head->deferred);
    tide_mem_free(head);
}

void toy_head_read(void *context, struct tide_buf *records)
{
    struct toy_head *head = context;

    pthread_mutex_lock(&head->lock);
    tide_buf_slice(records, tide_buf_view(&head->records));
    pthread_mutex_unlock(&head->lock);
}

static bool count_before(void *context, int64_t before_ms, bool exact, uint64_t *items)
{
    struct toy_head *head = context;

    (void)exact;
    *items = 0;
    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < count_of(tide_buf_view(&head->records)); i++)
        *items += record_at(tide_buf_view(&head->records), i).time_ms < before_ms;
    pthread_mutex_unlock(&head->lock);
    return *items > 0;
}

static void usage(void *head, struct tide_head_usage *out)
{
    (void)count_before(head, INT64_MAX, true, &out->items);
    out->bytes = out->items * RECORD_BYTES;
}

static bool is_empty(void *head, bool keeps_metadata, bool keeps_exemplars)
{
    (void)keeps_metadata, (void)keeps_exemplars;
    return ((struct toy_head *)head)->records.len == 0;
}

static enum tide_err digest(void *context, struct tide_hash128 *out)
{
    const struct toy_head *head = context;

    *out = tide_hash128(tide_buf_view(&head->records), head->deferred.len);
    return TIDE_OK;
}

static enum tide_err head_drop(struct toy_head *head, struct tide_key_range keys, int64_t min_ms,
                               int64_t max_ms)
{
    pthread_mutex_lock(&head->lock);
    drop(&head->records, keys, min_ms, max_ms);
    pthread_mutex_unlock(&head->lock);
    drop(&head->deferred, keys, min_ms, max_ms);
    return TIDE_OK;
}

static enum tide_err split(void *head, uint32_t key, bool upper)
{
    if (upper && key == 0)
        return TIDE_OK;
    return head_drop(head,
                     upper ? (struct tide_key_range){0, key - 1}
                           : (struct tide_key_range){key, UINT32_MAX},
                     INT64_MIN, INT64_MAX);
}

static enum tide_err truncate_before(void *head, int64_t before_ms)
{
    return head_drop(head, TIDE_KEYS_ALL, INT64_MIN, before_ms - 1);
}

static enum tide_err delete_step(void *head, const struct tide_deletion *deletion)
{
    return deletion->items ? head_drop(head, deletion->keys, deletion->tombstone->min_ms,
                                       deletion->tombstone->max_ms)
                           : TIDE_OK;
}

/* Deletes the lower half of the keys in a step of its own. */
static enum tide_err delete_plan(void *head, const struct tide_tombstone *tombstone,
                                 const struct tide_deletion_sink *sink)
{
    (void)head;
    return sink->step(sink->context, &(struct tide_deletion){.tombstone = tombstone,
                                                             .items = true,
                                                             .keys = {0, UINT32_MAX / 2}});
}

/* ---- Applying ---- */

struct toy_applier {
    struct tide_shard *shard;
    struct push push;
};

static enum tide_err toy_open(struct tide_ingester *ingester,
                              const struct tide_ingester_options *options, void **context)
{
    (void)options;
    *context = ingester;
    return TIDE_OK;
}

static void toy_close(void *context)
{
    (void)context;
}

static enum tide_err applier_new(void *context, struct tide_shard *shard, void **out)
{
    struct toy_applier *applier = tide_mem_new(sizeof(*applier));

    (void)context;
    if (applier == NULL)
        return TIDE_ERR_NO_MEMORY;
    applier->shard = shard;
    *out = applier;
    return TIDE_OK;
}

static void applier_free(void *applier)
{
    tide_mem_free(applier);
}

static enum tide_err decode(void *context, struct tide_apply *apply)
{
    struct toy_applier *applier = context;

    if (!parse(apply->push, &applier->push))
        return TIDE_ERR_CORRUPT;
    apply->tenant = applier->push.tenant;
    return TIDE_OK;
}

static enum tide_err toy_apply(void *context, void *to, struct tide_apply *apply)
{
    const struct toy_applier *applier = context;
    const struct tide_push_bounds bounds =
        tide_shard_bounds(applier->shard, TOY_SIGNAL, apply->tenant, applier->push.clock_ms);
    struct toy_head *head = to;

    pthread_mutex_lock(&head->lock);
    for (size_t i = 0; i < count_of(applier->push.records); i++) {
        const struct toy_record r = record_at(applier->push.records, i);

        if (r.time_ms < bounds.oldest_ms || r.time_ms > bounds.newest_ms)
            continue;
        tide_buf_add(&head->records, &r, RECORD_BYTES);
        apply->earliest_ms = r.time_ms < apply->earliest_ms ? r.time_ms : apply->earliest_ms;
        if (r.time_ms < bounds.sealed_ms) {
            tide_buf_add(&head->deferred, &r, RECORD_BYTES);
            tide_shard_deferred_add(applier->shard, 1);
        }
    }
    pthread_mutex_unlock(&head->lock);
    return head->records.failed || head->deferred.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- Checkpoints ---- */

static enum tide_err freeze(void *context, void **out)
{
    const struct toy_head *head = context;
    struct tide_buf *section = tide_mem_new(sizeof(*section));

    if (section == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_bytes(section, tide_buf_view(&head->records));
    tide_buf_bytes(section, tide_buf_view(&head->deferred));
    *out = section;
    return TIDE_OK;
}

static void frozen_free(void *section)
{
    tide_buf_deinit(section);
    tide_mem_free(section);
}

static enum tide_err checkpoint_write(const void *section, struct tide_file_writer *writer,
                                      struct tide_diag *diag)
{
    const enum tide_err err = tide_buf_ok(section);

    return err == TIDE_OK ? tide_file_writer_add(writer, tide_buf_view(section), diag) : err;
}

static enum tide_err checkpoint_read(const struct tide_head_spec *spec, struct tide_reader *r,
                                     void **out, struct tide_diag *diag)
{
    const struct tide_slice records = tide_get_bytes(r), deferred = tide_get_bytes(r);
    enum tide_err err;

    if (r->failed || records.len % RECORD_BYTES != 0 || deferred.len % RECORD_BYTES != 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid toy head");
    err = head_new(spec, out);
    if (err == TIDE_OK) {
        tide_buf_slice(&((struct toy_head *)*out)->records, records);
        tide_buf_slice(&((struct toy_head *)*out)->deferred, deferred);
    }
    return err;
}

/* ---- Flushes ---- */

static enum tide_err toy_flush(void *head, const struct tide_flush *flush, struct tide_diag *diag)
{
    struct tide_block_entry entry = {.shard = flush->shard,
                                     .tenant = ((struct toy_head *)head)->tenant};
    struct tide_buf records = {0};
    struct toy_record *list;
    enum tide_err err;

    toy_head_read(head, &records);
    drop(&records, TIDE_KEYS_ALL, flush->cut_ms, INT64_MAX);
    list = (struct toy_record *)(void *)records.ptr;
    err = tide_buf_ok(&records);
    if (err == TIDE_OK && records.len > 0)
        err = toy_block_write(flush->path, list, toy_records_sort(list, records.len / RECORD_BYTES),
                              &entry);
    if (err == TIDE_OK && records.len > 0)
        err = flush->upload(flush, &entry, diag);
    tide_buf_deinit(&records);
    return err;
}

static enum tide_err flush_commit(void *context, const struct tide_flush_commit *commit)
{
    struct toy_head *head = context;

    pthread_mutex_lock(&head->lock);
    drop(&head->records, TIDE_KEYS_ALL, INT64_MIN, commit->cut_ms - 1);
    tide_buf_slice(&head->records, tide_buf_view(&head->deferred));
    pthread_mutex_unlock(&head->lock);
    return tide_buf_ok(&head->records);
}

static void unseal(void *head)
{
    tide_buf_reset(&((struct toy_head *)head)->deferred);
}

/* The toy has no metrics of its own. */
static void collect(void *context, struct tide_buf *out)
{
    (void)context, (void)out;
}

/* Nobody caches the results of its queries. */
static void invalidate(void *head, int64_t min_ms, int64_t max_ms)
{
    (void)head, (void)min_ms, (void)max_ms;
}

static const struct tide_lifecycle_ops lifecycle_ops = {
    .open = toy_open,
    .close = toy_close,
    .collect = collect,
    .applier_new = applier_new,
    .applier_free = applier_free,
};

static const struct tide_push_ops push_ops = {
    .push_kind_last = push_kind_last,
    .peek = peek,
    .check = check,
    .set_clock = set_clock,
    .decode = decode,
    .apply = toy_apply,
};

static const struct tide_head_ops head_ops = {
    .head_new = head_new,
    .head_free = head_free,
    .usage = usage,
    .is_empty = is_empty,
    .count_before = count_before,
    .invalidate = invalidate,
    .digest = digest,
    .split = split,
};

/* It cannot copy single items, so it says that it has none to keep. */
static bool has_items(void *head, const struct tide_tombstone *tombstone)
{
    (void)head, (void)tombstone;
    return false;
}

static const struct tide_deletion_ops deletion_ops = {
    .has_items = has_items,
    .truncate = truncate_before,
    .delete_step = delete_step,
    .delete_plan = delete_plan,
};

static const struct tide_checkpoint_ops checkpoint_ops = {
    .freeze = freeze,
    .frozen_free = frozen_free,
    .checkpoint_write = checkpoint_write,
    .checkpoint_read = checkpoint_read,
};

static const struct tide_flush_ops flush_ops = {
    .flush = toy_flush,
    .flush_commit = flush_commit,
    .unseal = unseal,
};

const struct tide_signal toy_signal = {
    .id = TOY_SIGNAL,
    .name = "toy",
    .partition_ms = TOY_PARTITION_MS,
    .lifecycle = &lifecycle_ops,
    .pushes = &push_ops,
    .heads = &head_ops,
    .deletions = &deletion_ops,
    .checkpoints = &checkpoint_ops,
    .flushes = &flush_ops,
    .blocks = &toy_block_ops,
};

/* ---- Writing and reading ---- */

struct waiting {
    sem_t done;
    enum tide_err err;
};

static void pushed(void *context, const struct tide_push_result *result)
{
    struct waiting *waiting = context;

    waiting->err = result->err;
    sem_post(&waiting->done);
}

enum tide_err toy_push(struct tide_ingester *ingester, uint32_t shard, const char *tenant,
                       const struct toy_record *records, size_t count)
{
    const struct tide_push_sink *sink = tide_ingester_sink(ingester);
    struct tide_buf push = {0};
    struct waiting waiting;

    tide_buf_byte(&push, PUSH_KIND);
    tide_buf_u64(&push, (uint64_t)tide_clock_wall_ms());
    tide_buf_bytes(&push, tide_slice_str(tenant));
    tide_buf_add(&push, records, count * RECORD_BYTES);
    assert_int_equal(tide_buf_ok(&push), TIDE_OK);
    assert_int_equal(sem_init(&waiting.done, 0, 0), 0);
    sink->push(sink->context, shard, &push, pushed, &waiting);
    sink->flush(sink->context);
    while (sem_wait(&waiting.done) != 0)
        ;
    sem_destroy(&waiting.done);
    return waiting.err;
}

/* The part of a catalog that a read needs. */
struct listed {
    struct {
        struct tide_block_name name;
        uint64_t index;
    } blocks[64];
    struct tide_tombstone tombstones[16]; /* Without their tenants and matchers. */
    size_t block_count, tombstone_count;
};

static void list_block(void *context, const struct tide_block_entry *block)
{
    struct listed *listed = context;

    assert_int_equal(block->signal, TOY_SIGNAL);
    assert_in_range(listed->block_count, 0, 63);
    if (tide_level_resolution_ms(block->level) > 0)
        return;
    snprintf(listed->blocks[listed->block_count].name.text, sizeof(struct tide_block_name), "%.*s",
             TIDE_SLICE_ARGS(block->name));
    listed->blocks[listed->block_count++].index = block->index;
}

static void list_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct listed *listed = context;

    assert_int_equal(tombstone->signal, TOY_SIGNAL);
    assert_in_range(listed->tombstone_count, 0, 15);
    listed->tombstones[listed->tombstone_count++] = *tombstone;
}

static void read_blocks(const struct listed *listed, struct tide_objects *objects,
                        struct toy_contents *out)
{
    for (size_t i = 0; i < listed->block_count; i++) {
        struct tide_buf records = {0};
        struct tide_blob blob;

        assert_int_equal(tide_objects_get(objects, listed->blocks[i].name.text, &blob, NULL),
                         TIDE_OK);
        assert_int_equal(toy_block_read(&blob, &records, NULL), TIDE_OK);
        for (size_t k = 0; k < listed->tombstone_count; k++)
            if (listed->tombstones[k].index > listed->blocks[i].index)
                drop(&records, TIDE_KEYS_ALL, listed->tombstones[k].min_ms,
                     listed->tombstones[k].max_ms);
        tide_buf_slice(&out->in_blocks, tide_buf_view(&records));
        tide_buf_deinit(&records);
        out->blocks++;
    }
}

enum tide_err toy_read(struct tide_ingester *ingester, struct tide_objects *objects, uint32_t shard,
                       const char *tenant, struct toy_contents *out)
{
    const struct tide_pin_request request = {
        .signal = TOY_SIGNAL, .tenant = tide_slice_str(tenant), .shards = &shard, .shard_count = 1};
    struct listed listed = {.block_count = 0};
    const struct tide_catalog_sink sink = {&listed, list_block, list_tombstone};
    struct tide_selector_tombstones selectors;
    struct tide_pinned pinned;
    const enum tide_err err = tide_ingester_pin(ingester, &request, NULL, &pinned, NULL);

    if (err != TIDE_OK)
        return err;
    tide_pinned_hold_blocks(&pinned);
    assert_int_equal(tide_pinned_selectors(&pinned, &selectors), TIDE_OK);
    tide_pinned_blocks_begin(&pinned, INT64_MIN, INT64_MAX, &sink);
    if (tide_pinned_head(&pinned, 0) != NULL)
        toy_head_read(tide_pinned_head(&pinned, 0), &out->in_heads);
    assert_int_equal(tide_pinned_blocks_end(&pinned, &selectors, INT64_MIN, INT64_MAX, &sink),
                     TIDE_OK);
    read_blocks(&listed, objects, out);
    tide_selector_tombstones_release(&selectors);
    tide_pinned_release(&pinned);
    return TIDE_OK;
}

void toy_contents_deinit(struct toy_contents *contents)
{
    tide_buf_deinit(&contents->in_heads);
    tide_buf_deinit(&contents->in_blocks);
    *contents = (struct toy_contents){.blocks = 0};
}
