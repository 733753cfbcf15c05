/* Replays one segment: the signals turn its records into pushes, and those go into the logs of the
 * shards that own their keys now. A record is not tied to the shard that has written it, so splits
 * on either side do not matter. */
#include "archive_parts_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/rfc3339.h"
#include "tide/object/migration.h"
#include "tide/signal/comparison_ops.h"
#include "tide/tenant/tenant.h"

/* Without room, a segment waits so long for its memory, and then takes what is left. */
#define MEMORY_WAIT_MS 1000
/* A dictionary has a copy of each definition, and an item that is smaller than most of them. */
#define DICTIONARY_EXPANSION 2u

TIDE_COUNTER(replayed_bytes, "tide_ingester_archive_replayed_bytes_total", "",
             "Bytes of the sections that were read from the WAL archive.");

/* One run of tide__replay_segment(). */
struct run {
    struct segment_replay *replay;
    struct segment_reader reader;
    struct tide_arena *arena; /* For one record at a time. */
    struct tide_memory_consumer memory;
    uint64_t undefined_items;
    size_t proposed_bytes; /* Since the last wait. */

    pthread_mutex_t lock; /* Last level in docs/design/locks.md. Guards the rest. */
    pthread_cond_t applied;
    size_t pending; /* Pushes without a result. */
};

/* ---- Pushes ---- */

struct proposal {
    struct run *run;
    struct target *target;
};

/* Implements tide_push_done. Single items are rejected for good, unless their series has just left
 * the head: they are too old by now, or the head has another value for their time. */
static void push_done(void *context, const struct tide_push_result *result)
{
    struct proposal *proposal = context;
    struct run *run = proposal->run;
    enum tide_err err = result->err;

    for (uint32_t i = 0; err == TIDE_OK && i < result->reject_count; i++)
        if (result->rejects[i].why == TIDE_ERR_NOT_FOUND)
            err = TIDE_ERR_NOT_FOUND;
    if (err == TIDE_ERR_NOT_FOUND) {
        TIDE_CODE_PROBE("archive: a replayed push names a removed series");
        atomic_store(&proposal->target->has_lost_refs, true);
    }
    if (err != TIDE_OK)
        atomic_store(&proposal->target->push_err, err);
    tide_mem_free(proposal);
    pthread_mutex_lock(&run->lock);
    TIDE_ASSERT(run->pending > 0);
    if (--run->pending == 0)
        pthread_cond_signal(&run->applied);
    pthread_mutex_unlock(&run->lock);
}

static void await_pushes(struct run *run)
{
    tide_raft_flush(run->replay->ingester->node);
    pthread_mutex_lock(&run->lock);
    while (run->pending > 0)
        pthread_cond_wait(&run->applied, &run->lock);
    pthread_mutex_unlock(&run->lock);
    run->proposed_bytes = 0;
}

/* Takes over the content of item. */
static enum tide_err propose(struct run *run, struct tide_shard *shard, struct target *target,
                             struct tide_buf *item)
{
    struct proposal *proposal = tide_mem_alloc(sizeof(*proposal));

    if (proposal == NULL)
        return TIDE_ERR_NO_MEMORY;
    *proposal = (struct proposal){run, target};
    pthread_mutex_lock(&run->lock);
    run->pending++;
    pthread_mutex_unlock(&run->lock);
    run->proposed_bytes += item->len;
    tide__shard_propose(shard, item, push_done, proposal, NULL);
    /* The queues of the shards are shared with the writes that go on meanwhile. */
    if (run->proposed_bytes >= tide_knobs.archive_section_bytes)
        await_pushes(run);
    return TIDE_OK;
}

/* ---- Records ---- */

/* A section on its way into one target. */
struct delivery {
    struct run *run;
    struct extent extent;
    const struct tide_signal *signal;
    struct target *target;
    struct tide_shard *shard;
    bool distrusts_refs;
};

/* Gets the deletions of a tenant that came after the records of the section. */
static enum tide_err find_tombstones(const struct delivery *delivery, struct tide_slice tenant,
                                     struct tide_record_import *request)
{
    const struct target *target = delivery->target;
    const struct extent *extent = &delivery->extent;
    const struct tide_tombstone **list = tide_arena_new_array(
        request->arena, target->tombstone_count + 1, sizeof(const struct tide_tombstone *));

    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    request->tombstones = list;
    for (size_t i = 0; i < target->tombstone_count; i++) {
        const struct tide_tombstone *t = &target->tombstones[i];

        if (t->index > extent->last_index && t->signal == extent->signal &&
            tide_slice_eq(t->tenant, tenant))
            list[request->tombstone_count++] = t;
    }
    if (request->tombstone_count > 0)
        TIDE_CODE_PROBE("archive: a deletion came after a record");
    return TIDE_OK;
}

/* Appends a push that the target gets of a record, if any. next_item: see tide_record_import. */
static enum tide_err import_record(const struct delivery *delivery, struct tide_slice record,
                                   uint32_t ref_base, uint64_t *next_item, struct tide_buf *push)
{
    struct run *run = delivery->run;
    struct target *target = delivery->target;
    const struct tide_signal *signal = delivery->signal;
    struct tide_record_import request = {
        .record = record,
        .arena = run->arena,
        .distrusts_refs = delivery->distrusts_refs,
        .clock_ms = tide_clock_wall_ms(),
        .from_ms =
            tide__covered_before(&target->coverage.of[signal->id], delivery->extent.last_index),
        .next_item = *next_item,
        .push = push};
    struct tide_slice tenant;
    struct head *head;
    bool has_series;
    enum tide_err err;

    if (!signal->pushes->peek(record, &tenant, &has_series) ||
        tide_tenant_check("record", tenant, NULL) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    request.keys = tide__state_keys(target->state, tenant);
    if (tide_keys_count(request.keys) == 0)
        return TIDE_OK;
    request.dictionary = tide__dictionary_of(&run->replay->period->dictionaries, &delivery->extent,
                                             tenant, ref_base);
    err = request.dictionary == NULL ? TIDE_ERR_NO_MEMORY
                                     : find_tombstones(delivery, tenant, &request);
    if (err != TIDE_OK)
        return err;
    head = tide__state_head_use(target->state, signal->id, tenant);
    request.head = head == NULL ? NULL : head->data;
    request.ref_base = head == NULL ? 0 : head->ref_base;
    err = signal->archive->import_record(run->replay->ingester->contexts[signal->id], &request);
    tide__state_head_unref(head);
    /* Otherwise the caller would repeat the same push for ever. */
    TIDE_ASSERT(err != TIDE_OK || request.next_item == 0 || request.next_item > *next_item);
    *next_item = request.next_item;
    run->undefined_items += request.undefined_items;
    target->has_overwrites = target->has_overwrites || request.overwrites;
    target->has_spans = target->has_spans || signal->id == TIDE_SIGNAL_TRACES;
    return err;
}

/* Takes out of a replayed push what the blocks have already. Returns TIDE_END if nothing is left.
 */
static enum tide_err omit_flushed(const struct delivery *delivery, int64_t oldest_ms,
                                  struct tide_buf *item)
{
    const struct tide_signal *signal = delivery->signal;
    struct tide_comparison comparison = {.push = {item->ptr + 1, item->len - 1},
                                         .shard = delivery->shard->id,
                                         .flushed_before_ms =
                                             tide__flushed_before(delivery->shard, signal->id),
                                         .surprises = atomic_load(&delivery->shard->surprises),
                                         .is_replayed = true,
                                         .arena = delivery->run->arena};
    enum tide_err err;

    if (signal->comparisons == NULL)
        return TIDE_OK;
    (void)signal->comparisons->peek_oldest(comparison.push, &oldest_ms);
    if (oldest_ms >= comparison.flushed_before_ms)
        return TIDE_OK;
    err = signal->comparisons->compare(delivery->run->replay->ingester->contexts[signal->id],
                                       &comparison);
    if (err == TIDE_OK && comparison.rest.len > 0) {
        item->len = 1;
        tide_buf_slice(item, tide_buf_view(&comparison.rest));
        err = tide_buf_ok(item);
    }
    tide_buf_deinit(&comparison.rest);
    return err == TIDE_OK && comparison.is_empty ? TIDE_END : err;
}

static enum tide_err deliver_push(const struct delivery *delivery, struct tide_slice record,
                                  uint32_t ref_base, uint64_t *next_item)
{
    const struct tide_signal *signal = delivery->signal;
    struct tide_push_summary summary;
    struct tide_buf item = {0};
    enum tide_err err;

    tide_arena_reuse(delivery->run->arena);
    tide_buf_byte(&item, TIDE__ITEM_REPLAYED);
    err = import_record(delivery, record, ref_base, next_item, &item);
    if (err == TIDE_OK)
        err = tide_buf_ok(&item);
    /* A store is trusted no more than a peer: each replica must be able to apply the push. */
    if (err == TIDE_OK && item.len > 1)
        err =
            signal->pushes->check(delivery->run->replay->ingester->contexts[signal->id],
                                  (struct tide_slice){item.ptr + 1, item.len - 1}, &summary, NULL);
    if (err == TIDE_OK && item.len > 1)
        err = omit_flushed(delivery, summary.min_ms, &item);
    if (err == TIDE_OK && item.len > 1)
        err = propose(delivery->run, delivery->shard, delivery->target, &item);
    tide_buf_deinit(&item);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err deliver(struct delivery delivery, struct tide_slice content)
{
    struct tide_reader records = tide_reader(content);
    struct target *target = delivery.target;
    enum tide_err err =
        target->is_reader ? tide__reader_note_section(target, &delivery.extent) : TIDE_OK;

    delivery.shard = tide__shard_use(delivery.run->replay->ingester, target->shard);
    if (delivery.shard == NULL) {
        atomic_store(&target->push_err, TIDE_ERR_NOT_LEADER);
        return err;
    }
    while (err == TIDE_OK && records.rest.len > 0 && atomic_load(&target->push_err) == TIDE_OK) {
        const uint32_t ref_base = (uint32_t)tide_get_uvarint_max(&records, TIDE__REF_BASE_MAX);
        const struct tide_slice record = tide_get_bytes(&records);
        uint64_t next_item = 0;

        do
            err = records.failed ? TIDE_ERR_CORRUPT
                                 : deliver_push(&delivery, record, ref_base, &next_item);
        while (err == TIDE_OK && next_item != 0);
    }
    tide__shard_release(delivery.shard);
    return err;
}

/* ---- Sections ---- */

static enum tide_err define(struct run *run, const struct extent *extent, struct tide_slice content)
{
    struct tide_ingester *ingester = run->replay->ingester;
    const struct tide_signal *signal = tide__signal(ingester, extent->signal);
    struct tide_reader r = tide_reader(content);
    enum tide_err err = TIDE_OK;

    /* After this segment, the budget measures the dictionaries as pinned memory. */
    tide_memory_reserve_wait(&run->memory, DICTIONARY_EXPANSION * content.len, 0, NULL);
    while (err == TIDE_OK && r.rest.len > 0) {
        const uint32_t ref_base = (uint32_t)tide_get_uvarint_max(&r, TIDE__REF_BASE_MAX);
        const struct tide_slice tenant = tide_get_bytes(&r), definitions = tide_get_bytes(&r);
        struct tide_archive_dictionary *dictionary;

        if (r.failed)
            return TIDE_ERR_CORRUPT;
        dictionary =
            tide__dictionary_of(&run->replay->period->dictionaries, extent, tenant, ref_base);
        err = dictionary == NULL ? TIDE_ERR_NO_MEMORY
                                 : signal->archive->define(ingester->contexts[signal->id],
                                                           dictionary, tenant, definitions);
    }
    return err;
}

/* Returns whether target i gets the records of a section. */
static bool gets_records(const struct run *run, size_t i, const struct extent *extent)
{
    const struct segment_replay *replay = run->replay;

    return (replay->signals[i] >> extent->signal & 1) != 0 &&
           tide__target_needs(replay->targets[i], extent) &&
           !tide__target_has_had(replay->targets[i], run->reader.header);
}

static bool is_wanted(const struct run *run, const Archive__Section *section)
{
    const struct segment_replay *replay = run->replay;
    const struct extent extent = tide__extent_from_message(section->extent);
    const struct tide_signal *signal = tide__signal(replay->ingester, extent.signal);

    if (signal == NULL || signal->archive == NULL ||
        (section->has_definitions && replay->period->is_defined[replay->segment->number]))
        return false;
    for (size_t i = 0; i < replay->target_count; i++)
        if (section->has_definitions
                ? tide__extent_overlaps(&extent, &replay->targets[i]->state->range)
                : gets_records(run, i, &extent))
            return true;
    return false;
}

static enum tide_err replay_section(struct run *run, size_t at, size_t last,
                                    const bool *distrusts_refs, struct tide_diag *diag)
{
    struct segment_replay *replay = run->replay;
    const Archive__Section *section = run->reader.header->sections[at];
    const struct extent extent = tide__extent_from_message(section->extent);
    struct tide_slice content;
    enum tide_err err = tide__segment_read(&run->reader, at, last, &content, diag);

    if (err != TIDE_OK)
        return err;
    tide_metric_add(&replayed_bytes, (int64_t)section->bytes);
    if (section->has_definitions)
        return define(run, &extent, content);
    for (size_t i = 0; err == TIDE_OK && i < replay->target_count; i++)
        if (gets_records(run, i, &extent))
            err = deliver((struct delivery){.run = run,
                                            .extent = extent,
                                            .signal = tide__signal(replay->ingester, extent.signal),
                                            .target = replay->targets[i],
                                            .distrusts_refs = distrusts_refs[i]},
                          content);
    return err;
}

/* ---- The segment ---- */

/* Returns TIDE_OK after an error that only costs data of the segment, and logs that. */
static enum tide_err give_up(struct segment_replay *replay, enum tide_err err,
                             const struct tide_diag *why, struct tide_diag *diag)
{
    char name[TIDE__SEGMENT_NAME_BYTES], time[TIDE_RFC3339_TEXT_MAX];
    const char *cause = why->text[0] != '\0' ? why->text : tide_err_text(err);

    (void)tide__segment_name(replay->segment, name);
    if (err == TIDE_ERR_NOT_FOUND &&
        replay->generation != tide_objects_generation(replay->ingester->options.objects))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "%s: the stores have just changed", name);
    /* A reader's segment goes when the writer has flushed it. But no flush covers what a writer
     * still has to replay, so that is lost. */
    if (err == TIDE_OK || (err == TIDE_ERR_NOT_FOUND && replay->targets[0]->is_reader))
        return TIDE_OK;
    if (err != TIDE_ERR_CORRUPT && err != TIDE_ERR_TOO_LARGE && err != TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "%s: %s", name, cause);
    TIDE_CODE_PROBE("archive: a segment is damaged");
    if (!replay->is_damaged && !replay->period->is_damaged[replay->segment->number])
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "a segment of the WAL archive is damaged; writes of its seconds may be lost",
                 "segment=%s uploaded=%s error=%s", name,
                 tide_rfc3339_write(replay->segment->modified_ms, 1000, 0, time), cause);
    replay->is_damaged = true;
    return TIDE_OK;
}

static enum tide_err replay_sections(struct run *run, struct tide_diag *diag)
{
    struct segment_replay *replay = run->replay;
    const Archive__Header *header = run->reader.header;
    bool *distrusts_refs = tide_mem_array(replay->target_count, sizeof(*distrusts_refs));
    size_t last = 0;
    enum tide_err err = distrusts_refs == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < replay->target_count; i++)
        distrusts_refs[i] =
            replay->signals[i] != 0 && atomic_exchange(&replay->targets[i]->has_lost_refs, false);
    for (size_t i = 0; i < header->n_sections; i++)
        last = is_wanted(run, header->sections[i]) ? i : last;
    for (size_t i = 0; err == TIDE_OK && i < header->n_sections; i++) {
        struct tide_diag why = {{0}};

        if (is_wanted(run, header->sections[i]))
            err = give_up(replay, replay_section(run, i, last, distrusts_refs, &why), &why, diag);
    }
    await_pushes(run);
    tide_mem_free(distrusts_refs);
    return err;
}

enum tide_err tide__replay_segment(struct segment_replay *replay, struct tide_diag *diag)
{
    struct run run = {.replay = replay, .arena = tide_arena_new(0)};
    struct tide_diag why = {{0}};
    enum tide_err err;

    tide_memory_consumer_begin(&run.memory, TIDE_MEMORY_COMPACTION, NULL);
    tide_memory_reserve_wait(&run.memory, tide__segment_memory_bytes(replay->segment),
                             MEMORY_WAIT_MS, NULL);
    err = tide__segment_reader_open(replay->store, replay->segment, &run.reader, &why);
    pthread_mutex_init(&run.lock, NULL);
    pthread_cond_init(&run.applied, NULL);
    if (run.arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    err = err == TIDE_OK ? replay_sections(&run, diag) : give_up(replay, err, &why, diag);
    replay->undefined_items = run.undefined_items;
    TIDE_ASSERT(run.pending == 0); /* No applier refers to the run any more. */
    pthread_cond_destroy(&run.applied);
    pthread_mutex_destroy(&run.lock);
    tide__segment_reader_close(&run.reader);
    tide_arena_free(run.arena);
    tide_memory_consumer_end(&run.memory);
    return err;
}
