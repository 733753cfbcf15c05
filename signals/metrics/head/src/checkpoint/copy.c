/* Copies a head while its writer continues, like the pre-copy of a live migration (Clark and
 * others, NSDI 2005).
 *
 * The copy begins as a checkpoint. From the freeze on, the original writes each sample that it
 * stores into a journal. An update creates the series that the original has got since, which have
 * the next references, and appends the samples of the journal. So it takes time for what has
 * changed, and none for the rest.
 *
 * All other changes, such as deletions and truncations, change the epoch of the original. They are
 * rare, and make the copy useless. */
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/signal/signal.h"

#include <unistd.h>

struct tide_head_copy {
    struct tide_head *original;
    struct tide_head *head; /* NULL once it has been taken. */
    struct tide__journal journal;
    struct tide_key_range keys;
    uint32_t epoch; /* That of the original at the freeze. */
};

/* ---- Making a copy ---- */

struct start {
    struct tide_head_copy *copy;
    struct tide_head_frozen *frozen;
    enum tide_err err;
};

/* Runs on the writer, so no sample is in both the view and the journal, or in neither. */
static void start_copy(void *context)
{
    struct start *start = context;
    struct tide_head_copy *copy = start->copy;
    struct tide_head *original = copy->original;

    start->err = tide_head_freeze(original, &start->frozen);
    if (start->err != TIDE_OK)
        return;
    tide__head_lock_write(original);
    copy->epoch = original->epoch;
    copy->journal.next = original->journals;
    original->journals = &copy->journal;
    tide__head_unlock(original);
}

static enum tide_err save(struct tide_head_frozen *frozen, const struct tide_copy_request *request,
                          struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    enum tide_err err = tide_head_frozen_restrict(frozen, request->keys.first, request->keys.last);

    if (err == TIDE_OK)
        err = tide_file_writer_begin(request->path, &writer, diag);
    if (err != TIDE_OK)
        return err;
    err = tide_head_frozen_write(frozen, writer, diag);
    if (err == TIDE_OK)
        return tide_file_writer_rename(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

static enum tide_err load(const struct tide_head_options *options, const char *path,
                          struct tide_head **out, struct tide_diag *diag)
{
    struct tide_file_map map;
    struct tide_reader reader;
    enum tide_err err = tide_file_map(path, &map, diag);

    if (err != TIDE_OK)
        return err;
    reader = tide_reader(map.bytes);
    err = tide_head_restore(options, &reader, out, diag);
    tide_file_unmap(&map);
    return err;
}

enum tide_err tide_head_copy_new(struct tide_head *head, const struct tide_copy_request *request,
                                 struct tide_head_copy **out, struct tide_diag *diag)
{
    struct start start = {.copy = tide_mem_new(sizeof(*start.copy))};
    const struct tide_head_options options = {
        .partition_ms = head->options.partition_ms,
        .chunk_samples = head->options.chunk_samples,
        .series_max = UINT32_MAX, /* The original has checked its limit. */
        .chunk_file = head->options.chunk_file,
        .compacts_in_background = head->options.compacts_in_background};
    enum tide_err err;

    if (start.copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_memory_consumer_begin(&start.copy->journal.memory, TIDE_MEMORY_COMPACTION, NULL);
    start.copy->original = head;
    start.copy->keys = request->keys;
    err = request->applier.call(request->applier.context, start_copy, &start);
    if (err == TIDE_OK)
        err = start.err;
    if (err == TIDE_OK)
        err = save(start.frozen, request, diag);
    tide_head_frozen_free(start.frozen);
    if (err == TIDE_OK)
        err = load(&options, request->path, &start.copy->head, diag);
    (void)unlink(request->path);
    if (err == TIDE_OK)
        *out = start.copy;
    else
        tide_head_copy_free(start.copy);
    return err;
}

/* Copies what appends have noted about replicas, because the journal has only the samples. */
static void copy_replica_state(const struct tide__replica_table *from,
                               struct tide__replica_table *to)
{
    struct tide__replica *replica;

    if (to == NULL)
        return;
    for (uint32_t ref = 0; (replica = tide_sparse_next(&to->replicas, &ref, sizeof(*replica)));
         ref++) {
        if (replica->id == 0)
            continue;
        *replica = *tide__replica(from, ref);
        *tide__replica_set(to, replica->series) = *tide__replica_set(from, replica->series);
    }
}

struct tide_head *tide_head_copy_take(struct tide_head_copy *copy)
{
    struct tide_head *head = copy->head;

    TIDE_ASSERT(copy->epoch == copy->original->epoch);
    copy_replica_state(copy->original->replicas, head->replicas);
    copy->head = NULL;
    return head;
}

void tide_head_copy_free(struct tide_head_copy *copy)
{
    struct tide__journal **link;

    if (copy == NULL)
        return;
    tide__head_lock_write(copy->original);
    link = &copy->original->journals;
    while (*link != NULL && *link != &copy->journal)
        link = &(*link)->next;
    if (*link != NULL)
        *link = copy->journal.next;
    tide__head_unlock(copy->original);
    tide_buf_deinit(&copy->journal.entries);
    tide_memory_consumer_end(&copy->journal.memory);
    tide_head_free(copy->head);
    tide_mem_free(copy);
}

/* ---- Updating it ---- */

/* Creates the series with the next reference. Errors: TIDE_ERR_NOT_FOUND, it is no series. */
static enum tide_err add_series(struct tide_head *head, const struct tide_index *original,
                                uint32_t ref, struct tide_arena *arena)
{
    struct tide_labels labels;
    uint32_t own_ref = 0;
    enum tide_err err;

    tide_arena_reset(arena);
    err = tide_index_labels(original, ref, arena, &labels);
    if (err == TIDE_OK) {
        /* An index uses the rest of an identity only for its first series. */
        const uint64_t key = tide_index_order_key(original, ref);

        err = tide_head_series(head, (struct tide_hash128){.hi = key << 32}, labels, &own_ref);
    }
    TIDE_ASSERT(err != TIDE_OK || own_ref == ref);
    return err;
}

/* Creates the replica record with the next reference, or only takes that reference if its series
 * has been left out. */
static enum tide_err add_replica(struct tide_head_copy *copy, uint32_t ref)
{
    struct tide_head *head = copy->head;
    struct tide__replica replica = {0};
    uint32_t own_ref = 0;
    enum tide_err err;

    tide__head_lock_read(copy->original);
    if (tide__replica(copy->original->replicas, ref) != NULL)
        replica = *tide__replica(copy->original->replicas, ref);
    tide__head_unlock(copy->original);
    if (replica.id == 0) /* It has been removed meanwhile. */
        return TIDE_ERR_CONFLICT;
    tide__head_lock_write(head);
    err = tide_head_contains(head, replica.series)
              ? tide__replica_record_add(head, replica.series, replica.id, &own_ref)
              : tide__head_reserve_ref(head, &own_ref);
    tide__head_unlock(head);
    TIDE_ASSERT(err != TIDE_OK || own_ref == ref);
    return err;
}

/* Creates the series before the reference `end`. Those with other keys are removed again, so that
 * the later ones get the same references as in the original. */
static enum tide_err add_all_series(struct tide_head_copy *copy, const struct tide_index *original,
                                    uint32_t end)
{
    struct tide_arena *arena = tide_arena_new(0);
    uint32_t others[TIDE_KNOB_MAX(split_removal_slice_series)];
    size_t count = 0;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t ref = tide_head_ref_count(copy->head); err == TIDE_OK && ref < end; ref++) {
        err = add_series(copy->head, original, ref, arena);
        if (err == TIDE_ERR_NOT_FOUND)
            err = add_replica(copy, ref);
        else if (!tide_keys_have(copy->keys, tide_index_order_key(original, ref)))
            others[count++] = ref;
        if (err == TIDE_OK && (count == tide_knobs.split_removal_slice_series || ref + 1 == end)) {
            err = tide_head_remove(copy->head, others, count);
            count = 0;
        }
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err add_replica_sample(struct tide_head *head,
                                        const struct tide__journal_entry *entry,
                                        struct tide_slice histogram)
{
    enum tide_err why = TIDE_OK, err;

    tide__head_lock_write(head);
    err = tide__replica_append(head, entry, histogram.len == 0 ? NULL : histogram.ptr, &why);
    tide__head_unlock(head);
    return err == TIDE_OK && why != TIDE_OK ? TIDE_ERR_CONFLICT : err;
}

static enum tide_err add_samples(struct tide_head *head, struct tide_slice journal)
{
    struct tide_reader reader = tide_reader(journal);
    struct tide_head_rejects rejects = {0};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && reader.rest.len > 0 && rejects.count == 0) {
        struct tide__journal_entry entry;
        struct tide_slice histogram;

        memcpy(&entry, tide_get_slice(&reader, sizeof(entry)).ptr, sizeof(entry));
        histogram = tide_get_slice(&reader, entry.histogram_bytes);
        if (tide__replica(head->replicas, entry.ref) != NULL)
            err = add_replica_sample(head, &entry, histogram);
        else if (!tide_head_contains(head, entry.ref))
            continue;
        else if (histogram.len == 0)
            err = tide_head_append(head, &entry.ref, &entry.ts_ms, &entry.bits, &entry.start_ms, 1,
                                   NULL, &rejects);
        else
            err = tide_head_append_histograms(head, &entry.ref, &entry.ts_ms, &histogram,
                                              &entry.start_ms, 1, 0, NULL, &rejects);
    }
    tide_mem_free(rejects.items);
    /* The original has stored these samples, so only a copy without room rejects one. */
    return err == TIDE_OK && rejects.count > 0 ? TIDE_ERR_CONFLICT : err;
}

enum tide_err tide_head_copy_update(struct tide_head_copy *copy)
{
    struct tide_head *original = copy->original;
    struct tide_index *index;
    struct tide_buf journal;
    size_t reserved_bytes;
    uint32_t ref_count;
    bool has_empty;
    enum tide_err err;

    tide__head_lock_write(original);
    journal = copy->journal.entries;
    reserved_bytes = copy->journal.reserved_bytes;
    copy->journal.entries = (struct tide_buf){0};
    copy->journal.reserved_bytes = 0;
    err = original->epoch != copy->epoch || journal.failed ? TIDE_ERR_CONFLICT : TIDE_OK;
    index = tide__index_hold(original);
    ref_count = tide_index_ref_count(index);
    has_empty = original->has_empty;
    tide__head_unlock(original);

    if (err == TIDE_OK)
        err = add_all_series(copy, index, ref_count);
    if (err == TIDE_OK)
        err = add_samples(copy->head, tide_buf_view(&journal));
    if (has_empty) {
        TIDE_CODE_PROBE("split: a copy has series without samples");
        tide_head_allow_empty(copy->head);
    }
    tide_index_unref(index);
    tide_buf_deinit(&journal);
    tide_memory_release(&copy->journal.memory, reserved_bytes);
    return err;
}
