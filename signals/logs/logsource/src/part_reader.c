/* Decodes the chunks of a part, and removes deleted entries and duplicates. */
#include "scan_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/thread.h"
#include "tide/blockfile/prefetch_buffer.h"

/* A decoder takes about this many times the size of its chunk. */
#define DECODER_FACTOR 2u
#define PREFETCH_PAGES_MAX 1024u
/* The line filters of a tombstone can be interrupted after this much text. */
#define FILTER_CHECK_BYTES 4096u

struct tide__part_reader {
    struct tide_logs_decoder *decoder;
    struct tide_arena *arena;
    const struct tide_tombstone **tombstones; /* Those of the current run, and NULL. */
    size_t tombstone_capacity;
    bool *kept; /* For each entry of the current batch. */
    size_t kept_capacity;
    uint64_t *hashes; /* The same. 0: it was not needed yet. */
    size_t hash_capacity;
    /* The columns of a batch from which entries were removed. */
    struct tide_buf times, lines, line_offsets, metadata, metadata_offsets;
};

struct reading {
    const struct tide__read *read;
    struct tide__part *part;
    const struct tide_logs_hints *hints;
    const struct tide__part_sink *sink;
    struct tide__part_reader *reader;
    struct tide__duplicates duplicates;
    uint64_t block_sequence; /* The highest one of the part's own overlapping runs in blocks. */
    struct tide_diag *diag;
    struct tide_query_memory memory; /* For the decoder. */
    bool sink_failed;
    struct tide_prefetch_buffer prefetched;
    bool needs_text; /* The pages with the text of lines are prefetched, too. */

    /* The current chunk, which is decoded only if a run needs it. */
    const struct tide__chunk *chunk;
    struct tide_logs_hints chunk_hints;
    struct tide__stream_reader streams;
    struct tide_logs_chunk_pages pages;
    bool is_open;
    struct tide_diag why;
};

void tide__part_reader_free(struct tide__part_reader *reader)
{
    if (reader == NULL)
        return;
    tide_logs_decoder_free(reader->decoder);
    tide_arena_free(reader->arena);
    tide_mem_free(reader->tombstones);
    tide_mem_free(reader->kept);
    tide_mem_free(reader->hashes);
    tide_buf_deinit(&reader->times);
    tide_buf_deinit(&reader->lines);
    tide_buf_deinit(&reader->line_offsets);
    tide_buf_deinit(&reader->metadata);
    tide_buf_deinit(&reader->metadata_offsets);
    tide_mem_free(reader);
}

static enum tide_err reader_prepare(struct tide__part_reader **reader, size_t tombstone_count)
{
    struct tide__part_reader *r = *reader;

    if (r == NULL && (r = *reader = tide_mem_new(sizeof(*r))) == NULL)
        return TIDE_ERR_NO_MEMORY;
    if ((r->decoder == NULL && (r->decoder = tide_logs_decoder_new()) == NULL) ||
        (r->arena == NULL && (r->arena = tide_arena_new(0)) == NULL))
        return TIDE_ERR_NO_MEMORY;
    return tide_mem_grow((void **)&r->tombstones, &r->tombstone_capacity, tombstone_count + 1,
                         sizeof(void *));
}

/* ---- Prefetching from a remote store. Errors show again when the pages are read. ---- */

/* Prefetches the chunks of a block, if chunk i of a part is the first of them. */
static bool block_prefetch(void *context, size_t i)
{
    struct reading *r = context;
    const struct tide__part *part = r->part;
    const struct tide__read_block *block = part->chunks[i]->block;
    struct tide_extent pages[PREFETCH_PAGES_MAX];
    size_t count = 0;

    if (block == NULL || !block->file->blob.remote ||
        (i > 0 && part->chunks[i - 1]->block == block))
        return true;
    for (; i < part->chunk_count && part->chunks[i]->block == block &&
           count + TIDE_LOGS_PAGES <= PREFETCH_PAGES_MAX;
         i++)
        if (r->sink->decodes == NULL || r->sink->decodes(r->sink->context, part->chunks[i]))
            count += tide_logs_chunk_extents(part->chunks[i]->info, r->needs_text, pages + count);
    (void)!tide_prefetch_buffer_fill(&r->prefetched, block->file, &tide_chunk_page_type, pages,
                                     count, NULL);
    return true;
}

static void part_prefetch(struct reading *r)
{
    const struct tide__part *part = r->part;
    size_t count = 0; /* Up to the last remote chunk. */

    for (size_t i = 0; i < part->chunk_count && part->chunks[i]->block != NULL; i++)
        count = part->chunks[i]->block->file->blob.remote ? i + 1 : count;
    if (count > 1)
        tide_thread_parallel_for(&tide_thread_pool_io, count, block_prefetch, r);
}

/* Does the same for the current chunk, which would otherwise take a request for each page. */
static void chunk_prefetch(const struct reading *r)
{
    struct tide_blockfile *file = r->chunk->block->file;
    struct tide_extent pages[TIDE_LOGS_PAGES];
    const size_t count =
        file->blob.remote ? tide_logs_chunk_extents(r->chunk->info, r->needs_text, pages) : 0;

    if (count > 1)
        (void)!tide_page_prefetch(file, &tide_chunk_page_type, pages, count, NULL);
}

/* ---- The current chunk ---- */

static void chunk_begin(struct reading *r, const struct tide__chunk *chunk,
                        struct tide_logs_hints hints)
{
    r->chunk = chunk;
    r->chunk_hints = hints;
    r->pages =
        (struct tide_logs_chunk_pages){.reader = &r->streams.labels.reader, .chunk = chunk->info};
    r->is_open = false;
    r->why.text[0] = '\0';
    tide__stream_reader_init(&r->streams, r->read, chunk->block, r->reader->arena, &r->why);
}

/* Returns the result of the read, after the chunk has ended with err. */
static enum tide_err chunk_end(struct reading *r, enum tide_err err)
{
    tide__stream_reader_deinit(&r->streams);
    /* If the columns of this chunk did not suffice, those of the next ones will hardly do. */
    if (err == TIDE_OK && !r->needs_text && r->pages.stored.loaded[TIDE_LOGS_PAGE_TEXT] != NULL) {
        r->needs_text = true;
        part_prefetch(r);
    }
    tide_logs_chunk_close(&r->pages);
    if (!r->sink_failed)
        err = tide__read_failed(r->read, r->chunk->block, err, &r->why, r->diag);
    return err == TIDE_OK ? tide__view_check(r->read->view) : err;
}

static enum tide_err chunk_open(struct reading *r)
{
    const struct tide__chunk *chunk = r->chunk;
    const size_t bytes = DECODER_FACTOR * chunk->bytes;
    const enum tide_err err =
        bytes <= r->memory.heap_bytes ? TIDE_OK : tide_query_memory_hold(&r->memory, bytes);

    if (err != TIDE_OK)
        return err;
    r->is_open = true;
    if (chunk->block == NULL)
        return tide_logs_decoder_open(r->reader->decoder, chunk->encoded, &r->chunk_hints, &r->why);
    chunk_prefetch(r);
    return tide_logs_chunk_open(&r->pages, r->reader->decoder, &r->chunk_hints);
}

static enum tide_err run_decode(struct reading *r, const struct tide__run *run,
                                struct tide_labels labels, struct tide_logs_batch *out)
{
    const bool is_whole =
        run->span.min_ns == run->whole.min_ns && run->span.max_ns == run->whole.max_ns;
    const struct tide_logs_run *runs;
    size_t count;
    enum tide_err err = r->is_open ? TIDE_OK : chunk_open(r);

    if (err != TIDE_OK)
        return err;
    runs = tide_logs_decoder_runs(r->reader->decoder, &count);
    if (run->index >= count || runs[run->index].count != run->count)
        return tide_diag_err(&r->why, TIDE_ERR_CORRUPT,
                             "a chunk does not match the list of its runs");
    err = (is_whole ? tide_logs_decoder_whole_run : tide_logs_decoder_batch)(
        r->reader->decoder, run->index, labels, run->span.min_ns, run->span.max_ns, out, &r->why);
    out->sequence = run->sequence;
    out->key = run->key;
    return err;
}

/* ---- Removing entries ---- */

/* Searches the ids and the batch for each other's times, so the work follows the shorter one. */
static void deleted_mark_by_ids(struct tide__part_reader *reader, struct tide_slice ids,
                                const struct tide_logs_batch *batch, uint64_t stream_hash)
{
    const int64_t *times_ns = batch->times_ns;

    for (size_t i = 0; i < batch->count;) {
        size_t high = batch->count;
        struct tide_item_id id;

        ids = tide_item_ids_between(ids, batch->key, times_ns[i], INT64_MAX);
        if (ids.len == 0)
            return;
        id = tide_item_ids_at(ids, 0);
        TIDE_SEARCH(i, high, mid, times_ns[mid] < id.time_ns);
        for (; i < batch->count && times_ns[i] == id.time_ns; i++) {
            if (reader->hashes[i] == 0) {
                const struct tide_logs_entry entry = tide_logs_batch_entry(batch, i);

                reader->hashes[i] = tide_logs_entry_hash(&entry, stream_hash);
            }
            id.hash = reader->hashes[i];
            reader->kept[i] = reader->kept[i] && !tide_item_ids_have(ids, id);
        }
    }
}

static enum tide_err deleted_mark_by_filters(const struct reading *r,
                                             const struct tide_tombstone *t,
                                             const struct tide_logs_batch *batch)
{
    const struct tide__time_span span = tide__span_of_ms(t->min_ms, t->max_ms);
    bool *kept = r->reader->kept;
    size_t unchecked_bytes = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < batch->count && batch->times_ns[i] <= span.max_ns;
         i++) {
        const struct tide_slice line = tide_logs_batch_entry(batch, i).line;

        if (kept[i] && batch->times_ns[i] >= span.min_ns && tide_tombstone_hits_line(t, line))
            kept[i] = false;
        unchecked_bytes += line.len;
        if (unchecked_bytes >= FILTER_CHECK_BYTES) {
            unchecked_bytes = 0;
            err = tide__view_check(r->read->view);
        }
    }
    return err;
}

/* Clears reader->kept for the entries that one of reader->tombstones deletes. */
static enum tide_err deleted_mark(const struct reading *r, const struct tide_logs_batch *batch)
{
    struct tide__part_reader *reader = r->reader;
    const uint64_t stream_hash = tide_logs_stream_hash(batch->stream);
    enum tide_err err = tide_mem_grow((void **)&reader->hashes, &reader->hash_capacity,
                                      batch->count, sizeof(uint64_t));

    if (err == TIDE_OK)
        memset(reader->hashes, 0, batch->count * sizeof(uint64_t));
    for (const struct tide_tombstone **t = reader->tombstones; err == TIDE_OK && *t != NULL; t++) {
        if ((*t)->item_ids.len > 0)
            deleted_mark_by_ids(reader, (*t)->item_ids, batch, stream_hash);
        else
            err = deleted_mark_by_filters(r, *t, batch);
        if (err == TIDE_OK)
            err = tide__view_check(r->read->view);
    }
    return err;
}

/* Decodes a run. If some entries are deleted or duplicates, *kept
 * says which are not; otherwise it is NULL. overlap is NULL unless the run collides. */
static enum tide_err run_read(struct reading *r, const struct tide__run *run,
                              const struct tide__overlap *overlap, struct tide_logs_batch *batch,
                              const bool **kept)
{
    struct tide__part_reader *reader = r->reader;
    enum tide__deletion deletion;
    struct tide_labels labels;
    enum tide_err err = tide__stream_reader_get(&r->streams, run, &labels);

    batch->count = 0;
    *kept = NULL;
    if (err != TIDE_OK)
        return err;
    deletion = tide__run_deletion(r->read->view, r->chunk, run, labels, reader->tombstones);
    TIDE_ASSERT(deletion != TIDE__DELETES_ALL); /* Chunks are loaded without such runs. */
    err = run_decode(r, run, labels, batch);
    if (err != TIDE_OK || batch->count == 0 || (deletion == TIDE__DELETES_NONE && overlap == NULL))
        return err;
    err = tide_mem_grow((void **)&reader->kept, &reader->kept_capacity, batch->count, sizeof(bool));
    if (err != TIDE_OK)
        return err;
    memset(reader->kept, true, batch->count);
    if (deletion == TIDE__DELETES_SOME && (err = deleted_mark(r, batch)) != TIDE_OK)
        return err;
    if (overlap != NULL)
        tide__duplicates_add_entries(&r->duplicates, overlap, batch, reader->kept);
    if (memchr(reader->kept, false, batch->count) != NULL)
        *kept = reader->kept;
    return err;
}

/* Makes a batch refer to a copy of its kept entries. Two batches in place would not do: the order
 * of their entries with equal times would be unknown. */
static enum tide_err batch_filter(struct tide__part_reader *to, struct tide_logs_batch *batch,
                                  const bool *kept)
{
    static const uint8_t padding[TIDE_LOGS_PADDING];
    struct tide_buf *const columns[] = {&to->times, &to->lines, &to->line_offsets, &to->metadata,
                                        &to->metadata_offsets};
    uint32_t line_offset = 0, metadata_offset = 0;

    for (size_t i = 0; i < sizeof(columns) / sizeof(void *); i++)
        tide_buf_reset(columns[i]);
    for (size_t i = 0; i <= batch->count; i++) {
        struct tide_logs_entry entry;

        if (i < batch->count && (!kept[i] || (batch->selected != NULL && !batch->selected[i])))
            continue;
        tide_buf_add(&to->line_offsets, &line_offset, sizeof(line_offset));
        tide_buf_add(&to->metadata_offsets, &metadata_offset, sizeof(metadata_offset));
        if (i == batch->count)
            break;
        entry = tide_logs_batch_entry(batch, i);
        tide_buf_add(&to->times, &entry.time_ns, sizeof(entry.time_ns));
        if (batch->lines != NULL)
            tide_buf_add(&to->lines, entry.line.ptr, entry.line.len + 1);
        tide_buf_slice(&to->metadata, entry.metadata);
        line_offset += (uint32_t)tide_logs_line_bytes(batch, i) + 1;
        metadata_offset += (uint32_t)entry.metadata.len;
    }
    tide_buf_add(&to->lines, padding, sizeof(padding));
    for (size_t i = 0; i < sizeof(columns) / sizeof(void *); i++)
        if (columns[i]->failed)
            return TIDE_ERR_NO_MEMORY;
    batch->count = to->times.len / sizeof(int64_t);
    batch->selected = NULL;
    batch->times_ns = (const void *)to->times.ptr;
    batch->lines = batch->lines == NULL ? NULL : to->lines.ptr;
    batch->line_offsets = (const void *)to->line_offsets.ptr;
    batch->metadata = metadata_offset == 0 ? NULL : to->metadata.ptr;
    batch->metadata_offsets = metadata_offset == 0 ? NULL : (const void *)to->metadata_offsets.ptr;
    return TIDE_OK;
}

/* ---- Overlapping runs ---- */

/* Returns the hints for comparing entries. Those that the query does not need may still be left
 * out, because their duplicates are, too. */
static struct tide_logs_hints all_columns(const struct tide_logs_hints *hints)
{
    struct tide_logs_hints all = *hints;

    all.needs_lines = all.needs_all_metadata = true;
    all.allows_groups = false;
    return all;
}

/* Calls visit for each overlapping run, with its chunk as the current one. */
static enum tide_err overlaps_each(struct reading *r, struct tide_logs_hints hints,
                                   enum tide_err (*visit)(struct reading *, struct tide__overlap *))
{
    struct tide__part *part = r->part;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < part->overlap_count;) {
        chunk_begin(r, part->overlaps[i].chunk, hints);
        for (; i < part->overlap_count && part->overlaps[i].chunk == r->chunk; i++)
            if (err == TIDE_OK)
                err = visit(r, &part->overlaps[i]);
        err = chunk_end(r, err);
    }
    return err;
}

static enum tide_err times_add(struct reading *r, struct tide__overlap *overlap)
{
    struct tide__run shared = *overlap->run;
    struct tide_logs_batch batch;
    enum tide_err err;

    shared.span = overlap->shared;
    if (shared.span.min_ns > shared.span.max_ns)
        return TIDE_OK;
    err = run_decode(r, &shared, (struct tide_labels){NULL, 0}, &batch);
    return err == TIDE_OK ? tide__duplicates_add_times(&r->duplicates, r->part, overlap, &batch)
                          : err;
}

static enum tide_err own_times_add(struct reading *r, struct tide__overlap *overlap)
{
    return overlap->is_own ? times_add(r, overlap) : TIDE_OK;
}

static enum tide_err other_times_add(struct reading *r, struct tide__overlap *overlap)
{
    return overlap->is_own ? TIDE_OK : times_add(r, overlap);
}

static enum tide_err entries_add(struct reading *r, struct tide__overlap *overlap)
{
    struct tide_logs_batch batch;
    const bool *kept;

    return overlap->collides ? run_read(r, overlap->run, overlap, &batch, &kept) : TIDE_OK;
}

/* The part's own pushes are read after its blocks, in the order of their arrival. So only the runs
 * of other parts need to know them before, and those of blocks that have arrived later. A push from
 * the WAL archive can be older than a block. */
static enum tide_err own_entries_add(struct reading *r, struct tide__overlap *overlap)
{
    const bool is_in_block = overlap->chunk->push == NULL;

    if (!overlap->is_own)
        return TIDE_OK;
    if (is_in_block && overlap->run->sequence > r->block_sequence)
        r->block_sequence = overlap->run->sequence;
    return is_in_block || overlap->run->sequence < r->block_sequence || r->duplicates.others_collide
               ? entries_add(r, overlap)
               : TIDE_OK;
}

static enum tide_err other_entries_add(struct reading *r, struct tide__overlap *overlap)
{
    return overlap->is_own ? TIDE_OK : entries_add(r, overlap);
}

static enum tide_err overlaps_compare(struct reading *r)
{
    const struct tide_logs_hints times_only = {.needs_only_times = true};
    enum tide_err err = overlaps_each(r, times_only, own_times_add);

    if (err == TIDE_OK)
        err = overlaps_each(r, times_only, other_times_add);
    if (err == TIDE_OK)
        err = tide__duplicates_end_times(&r->duplicates, r->part);
    if (err == TIDE_OK)
        err = overlaps_each(r, all_columns(r->hints), own_entries_add);
    return err == TIDE_OK ? overlaps_each(r, all_columns(r->hints), other_entries_add) : err;
}

/* ---- The part's own chunks ---- */

/* Gets whether a tombstone may delete entries of the current chunk. */
static enum tide_err deletions_find(struct reading *r, bool *found)
{
    const struct tide_logs_view *view = r->read->view;
    const struct tide__chunk *chunk = r->chunk;
    enum tide_err err = TIDE_OK;

    *found = false;
    if (!tide__tombstones_apply(view, chunk->block, chunk->push, chunk->span))
        return TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && !*found && i < chunk->run_count; i++) {
        struct tide_labels labels;

        err = tide__stream_reader_get(&r->streams, &chunk->runs[i], &labels);
        *found = err == TIDE_OK && tide__run_deletion(view, chunk, &chunk->runs[i], labels, NULL) !=
                                       TIDE__DELETES_NONE;
    }
    return err;
}

/* Adds the columns that the tombstones of a view need. */
static void deletion_hints_add(const struct tide_logs_view *view, struct tide_logs_hints *hints)
{
    hints->allows_groups = hints->needs_only_times = false;
    for (size_t i = 0; i < view->tombstone_count; i++) {
        const struct tide_tombstone *t = &view->tombstones[i].tombstone;

        hints->needs_lines |= t->line_filter_count > 0 || t->item_ids.len > 0;
        hints->needs_all_metadata |= t->item_ids.len > 0;
    }
}

/* Returns TIDE_END if the sink does not take a run of the current chunk without its entries. */
static enum tide_err run_offer(struct reading *r, const struct tide__run *run)
{
    struct tide_labels labels;
    enum tide_err err = tide__stream_reader_get(&r->streams, run, &labels);

    if (err != TIDE_OK)
        return err;
    err = r->sink->run(r->sink->context, r->chunk, run, labels);
    r->sink_failed = err != TIDE_OK && err != TIDE_END;
    return err;
}

/* Reads the current chunk, whose overlapping runs are those from `first` to before `end`. */
static enum tide_err chunk_read(struct reading *r, size_t first, size_t end)
{
    const struct tide__overlap *overlaps = r->part->overlaps;
    const struct tide__chunk *chunk = r->chunk;
    bool collides = false, has_deletions;
    enum tide_err err = deletions_find(r, &has_deletions);

    for (size_t i = first; i < end; i++)
        collides |= overlaps[i].collides;
    if (err == TIDE_OK && r->sink->whole != NULL && chunk->is_whole && !collides &&
        !has_deletions) {
        err = r->sink->whole(r->sink->context, chunk, &r->why);
        if (err != TIDE_END)
            return err;
        err = TIDE_OK;
    }
    if (collides)
        r->chunk_hints = all_columns(r->hints);
    if (has_deletions)
        deletion_hints_add(r->read->view, &r->chunk_hints);
    for (size_t i = 0; err == TIDE_OK && i < chunk->run_count; i++) {
        const struct tide__run *run = &chunk->runs[i];
        const struct tide__overlap *overlap =
            first < end && overlaps[first].run == run ? &overlaps[first++] : NULL;
        struct tide_logs_batch batch;
        const bool *kept;

        if (r->sink->run != NULL && !collides && !has_deletions &&
            (err = run_offer(r, run)) != TIDE_END)
            continue;
        err =
            run_read(r, run, overlap != NULL && overlap->collides ? overlap : NULL, &batch, &kept);
        if (err == TIDE_OK && kept != NULL)
            err = batch_filter(r->reader, &batch, kept);
        if (err == TIDE_OK && batch.count > 0) {
            err = r->sink->batch(r->sink->context, run->key, &batch);
            r->sink_failed = err != TIDE_OK;
        }
    }
    return err;
}

static enum tide_err chunks_read(struct reading *r)
{
    const struct tide__part *part = r->part;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0, first = 0, end; err == TIDE_OK && i < part->chunk_count; i++, first = end) {
        while (first < part->overlap_count && !part->overlaps[first].is_own)
            first++;
        for (end = first;
             end < part->overlap_count && part->overlaps[end].chunk == part->chunks[i];)
            end++;
        chunk_begin(r, part->chunks[i], *r->hints);
        err = chunk_end(r, chunk_read(r, first, end));
    }
    return err;
}

enum tide_err tide__part_read(const struct tide__read *read, struct tide__part *part,
                              const struct tide_logs_hints *hints,
                              struct tide__part_reader **reader, const struct tide__part_sink *sink,
                              struct tide_diag *diag)
{
    struct tide_query_limits *limits = read->view->select.limits;
    struct reading r = {.read = read, .part = part, .hints = hints, .sink = sink, .diag = diag};
    enum tide_err err = reader_prepare(reader, read->view->tombstone_count);

    if (err != TIDE_OK)
        return err;
    r.reader = *reader;
    r.memory.limits = limits;
    r.needs_text = hints->needs_lines && !hints->allows_groups;
    tide_prefetch_buffer_init(&r.prefetched, limits);
    part_prefetch(&r);
    tide__duplicates_init(&r.duplicates, limits);
    err = overlaps_compare(&r);
    if (err == TIDE_OK)
        err = chunks_read(&r);
    tide__duplicates_deinit(&r.duplicates);
    tide_prefetch_buffer_deinit(&r.prefetched);
    tide_query_memory_deinit(&r.memory);
    return err;
}
