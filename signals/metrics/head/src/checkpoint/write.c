/* Freezes the head and writes the frozen view as a checkpoint. Records, open chunks, clocks and the
 * tables of slabs, columns and out-of-order samples are copied. Sealed chunks, out-of-order chunks
 * and rows of columns are read in place: while the view exists, the writer only adds to them, and
 * memory that it drops is freed only with the view.
 *
 * The bytes of old sealed chunks stay the same from one checkpoint to the
 * next, so that they need not be stored again (docs/design/checkpoints.md). The chunks are not
 * written with their series, but in *generations*: those of one partition that were sealed in the
 * same window of time. A chunk is sealed by the first sample of the next one, so the time of that
 * sample is used. It depends only on the content of the head, and unless old samples are being
 * backfilled, only the newest generations still get chunks. */
#include "checkpoint_private.h"
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A window is this part of a partition: 7.5 minutes by default. */
#define WINDOWS_PER_PARTITION 16u
/* The last chunks of a partition are sealed after its end, so it has more generations than windows.
 * The last one has all later chunks. */
#define GENERATIONS_PER_PARTITION ((size_t)2 * WINDOWS_PER_PARTITION)

struct frozen_slab {
    uint8_t *memory; /* Read only. */
    int64_t start_ms;
    size_t partition; /* The number of older partitions. */
};

struct frozen_column {
    const uint32_t *offsets; /* NULL if the column is regular. */
    uint32_t first;
    uint32_t step;
    uint64_t target;
    int64_t start_ms;
    uint32_t count;
    uint32_t track;
    uint32_t number; /* Number in the file plus 1, or 0 if it has not been written yet. */
};

/* Out-of-order samples of one series: the next items of frozen->ooo_samples and
 * frozen->ooo_chunks. */
struct frozen_ooo {
    uint32_t ref;
    uint32_t count;
    uint32_t chunk_count;
};

/* Histograms of one series. */
struct frozen_histograms {
    uint32_t ref;
    uint32_t open_count;
    size_t count;
    struct tide__histogram_chunk **chunks; /* A copy of the array. The chunks are read in place. */
    struct tide_buf open;                  /* A copy of the open chunk's stream. */
};

/* Start timestamps of one series: the next `count` items of frozen->changes. */
struct frozen_starts {
    uint32_t ref;
    size_t count;
};

struct tide_head_frozen {
    struct tide_head *head;
    struct tide_head_options options;
    struct tide_index *labels; /* Keeps the index alive. */
    struct tide_index_snapshot *index;
    struct tide_buf index_bytes; /* Instead of both, if the index hibernates. */
    struct tide_sparse_array records;
    struct tide_segments segments;
    struct tide_pages clocks;
    struct frozen_slab *slabs;
    size_t partition_count;
    struct frozen_column *columns;
    struct frozen_ooo *ooo; /* Sorted by reference. */
    size_t ooo_count;
    struct tide_sample *ooo_samples;      /* Copies of the samples that are not in chunks. */
    struct tide__ooo_chunk **ooo_chunks;  /* The chunks are read in place. */
    struct frozen_histograms *histograms; /* Sorted by reference. */
    size_t histogram_count;
    struct frozen_starts *starts; /* Sorted by reference. */
    size_t start_count;
    struct tide__start *changes; /* The changes of all series, copied. */
    struct tide__replica_table *replicas;
    int64_t min_ms, max_ms;
    uint64_t delays[TIDE__DELAY_PERIODS];
    int64_t delays_since_ms;
};

/* ---- Freeze ---- */

static enum tide_err copy_index(const struct tide_head *head, struct tide_head_frozen *frozen)
{
    struct tide_index *index = atomic_load(&head->index);
    const struct tide__index_bytes *bytes = head->hibernation.bytes;

    if (index == NULL) {
        tide_buf_add(&frozen->index_bytes, bytes->data, bytes->len);
        return tide_buf_ok(&frozen->index_bytes);
    }
    frozen->labels = tide_index_ref(index);
    return tide_index_snapshot_new(index, &frozen->index);
}

static struct frozen_slab freeze_slab(const struct tide__slab_pool *pool,
                                      const struct tide__slab *slab)
{
    const int64_t start_ms = slab->partition->start_ms;
    size_t partition = 0, end = pool->partition_count;

    TIDE_SEARCH(partition, end, mid, pool->partitions[mid]->start_ms < start_ms);
    TIDE_ASSERT(partition < pool->partition_count); /* Only a truncation retires partitions. */
    return (struct frozen_slab){slab->memory, start_ms, partition};
}

static enum tide_err copy_tables(const struct tide_head *head, struct tide_head_frozen *frozen)
{
    frozen->slabs = tide_mem_array(head->slab_pool.slab_count, sizeof(*frozen->slabs));
    frozen->columns = tide_mem_array(head->columns.count, sizeof(*frozen->columns));
    if (frozen->slabs == NULL || frozen->columns == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < head->slab_pool.slab_count; i++) {
        const struct tide__slab *slab = &head->slab_pool.slabs[i];

        if (slab->memory != NULL)
            frozen->slabs[i] = freeze_slab(&head->slab_pool, slab);
    }
    frozen->partition_count = head->slab_pool.partition_count;
    for (size_t i = 0; i < head->columns.count; i++) {
        const struct tide__column *column = head->columns.items[i];

        if (column != NULL)
            frozen->columns[i] = (struct frozen_column){.offsets = column->offsets,
                                                        .first = column->first,
                                                        .step = column->step,
                                                        .target = column->target,
                                                        .start_ms = column->start_ms,
                                                        .count = column->count,
                                                        .track = column->track};
    }
    return TIDE_OK;
}

static enum tide_err copy_ooo(const struct tide__ooo_table *table, struct tide_head_frozen *frozen)
{
    const struct tide__ooo *ooo;
    size_t samples = 0, chunks = 0;

    for (ooo = tide__ooo_from(table, 0); ooo != NULL; ooo = tide__ooo_from(table, ooo->ref + 1))
        samples += ooo->count;
    frozen->ooo = tide_mem_array(table->count, sizeof(*frozen->ooo));
    frozen->ooo_samples = tide_mem_array(samples, sizeof(*frozen->ooo_samples));
    frozen->ooo_chunks = tide_mem_array(table->chunks, sizeof(struct tide__ooo_chunk *));
    if (frozen->ooo == NULL || frozen->ooo_samples == NULL || frozen->ooo_chunks == NULL)
        return TIDE_ERR_NO_MEMORY;
    samples = 0;
    for (ooo = tide__ooo_from(table, 0); ooo != NULL; ooo = tide__ooo_from(table, ooo->ref + 1)) {
        struct tide__ooo_place place = {0, 0};
        const struct tide_sample *sample;

        frozen->ooo[frozen->ooo_count++] =
            (struct frozen_ooo){ooo->ref, ooo->count, ooo->chunk_count};
        while ((sample = tide__ooo_next(ooo, &place)) != NULL)
            frozen->ooo_samples[samples++] = *sample;
        for (uint32_t k = 0; k < ooo->chunk_count; k++)
            frozen->ooo_chunks[chunks++] = ooo->chunks[k];
    }
    return TIDE_OK;
}

static enum tide_err copy_histograms(const struct tide__histogram_table *table,
                                     struct tide_head_frozen *frozen)
{
    const struct tide__histograms *series;

    frozen->histograms = tide_mem_array(table->series, sizeof(*frozen->histograms));
    if (frozen->histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t ref = 0; (series = tide__histograms_next(table, &ref)) != NULL; ref++) {
        struct frozen_histograms *copy = &frozen->histograms[frozen->histogram_count++];

        copy->ref = ref;
        copy->chunks = tide_mem_array(series->count, sizeof(struct tide__histogram_chunk *));
        tide_buf_slice(&copy->open, tide_buf_view(&series->open.stream));
        if (copy->chunks == NULL || tide_buf_ok(&copy->open) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        tide_copy(copy->chunks, series->chunks,
                  series->count * sizeof(struct tide__histogram_chunk *));
        copy->count = series->count;
        copy->open_count = series->open.count;
    }
    return TIDE_OK;
}

static enum tide_err copy_starts(const struct tide__starts_table *table,
                                 struct tide_head_frozen *frozen)
{
    const struct tide__starts *starts;
    size_t changes = 0;

    frozen->starts = tide_mem_array(table->series, sizeof(*frozen->starts));
    frozen->changes = tide_mem_array(table->changes, sizeof(*frozen->changes));
    if (frozen->starts == NULL || frozen->changes == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t ref = 0; (starts = tide__starts_next(table, &ref)) != NULL; ref++) {
        const size_t count = tide__starts_copy(starts, &frozen->changes[changes]);

        frozen->starts[frozen->start_count++] = (struct frozen_starts){ref, count};
        changes += count;
    }
    return TIDE_OK;
}

static void frozen_destroy(struct tide_head_frozen *frozen)
{
    tide_index_snapshot_free(frozen->index);
    tide_index_unref(frozen->labels);
    tide_buf_deinit(&frozen->index_bytes);
    tide_sparse_deinit(&frozen->records);
    tide_segments_deinit(&frozen->segments);
    tide_pages_deinit(&frozen->clocks);
    tide_mem_free(frozen->ooo_samples);
    tide_mem_free(frozen->ooo_chunks);
    tide_mem_free(frozen->ooo);
    for (size_t i = 0; i < frozen->histogram_count; i++) {
        tide_mem_free(frozen->histograms[i].chunks);
        tide_buf_deinit(&frozen->histograms[i].open);
    }
    tide_mem_free(frozen->histograms);
    tide_mem_free(frozen->starts);
    tide_mem_free(frozen->changes);
    tide__replica_table_free(frozen->replicas);
    tide_mem_free(frozen->slabs);
    tide_mem_free(frozen->columns);
    tide_mem_free(frozen);
}

enum tide_err tide_head_freeze(struct tide_head *head, struct tide_head_frozen **out)
{
    struct tide_head_frozen *frozen = tide_mem_new(sizeof(*frozen));
    enum tide_err err;

    if (frozen == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__head_lock_write(head);
    TIDE_ASSERT(head->frozen == NULL);
    TIDE_ASSERT(head->truncation == NULL);
    head->frozen = frozen;
    tide__head_unlock(head);
    /* A shared lock is enough, because the writer is the caller. */
    tide__head_lock_read(head);
    frozen->head = head;
    frozen->options = head->options;
    frozen->min_ms = head->min_ms;
    frozen->max_ms = head->max_ms;
    frozen->delays_since_ms = head->delays_since_ms;
    for (size_t i = 0; i < TIDE__DELAY_PERIODS; i++)
        frozen->delays[i] = atomic_load_explicit(&head->delays[i], memory_order_relaxed);
    err = copy_index(head, frozen);
    if (err == TIDE_OK)
        err = tide_sparse_copy(&head->records, sizeof(struct tide__record), &frozen->records);
    if (err == TIDE_OK)
        err = tide_segments_copy(&head->segments, &frozen->segments);
    if (err == TIDE_OK)
        err = tide_pages_copy(&head->clocks, sizeof(struct tide__clock), &frozen->clocks);
    if (err == TIDE_OK)
        err = copy_tables(head, frozen);
    if (err == TIDE_OK)
        err = copy_ooo(&head->ooo, frozen);
    if (err == TIDE_OK)
        err = copy_histograms(&head->histograms, frozen);
    if (err == TIDE_OK)
        err = copy_starts(&head->starts, frozen);
    if (err == TIDE_OK)
        err = tide__replicas_copy(head->replicas, &frozen->replicas);
    tide__head_unlock(head);
    if (err != TIDE_OK) {
        tide_head_frozen_free(frozen);
        return err;
    }
    *out = frozen;
    return TIDE_OK;
}

void tide_head_frozen_free(struct tide_head_frozen *frozen)
{
    struct tide_head *head;
    void **graves;
    size_t count;

    if (frozen == NULL)
        return;
    head = frozen->head;
    frozen_destroy(frozen);
    tide__head_lock_write(head);
    graves = head->deferred;
    count = head->deferred_count;
    head->deferred = NULL;
    head->deferred_count = head->deferred_capacity = 0;
    head->frozen = NULL;
    for (size_t i = 0; i < count; i++)
        if (tide__mapping_release(head, graves[i]))
            graves[i] = NULL;
    tide__head_unlock(head);
    for (size_t i = 0; i < count; i++)
        tide_mem_free(graves[i]);
    tide_mem_free(graves);
}

static bool has_series(const struct tide_head_frozen *frozen, uint32_t ref)
{
    const struct tide__record *r = tide__record(&frozen->records, ref);

    return r != NULL && (r->open.owner & TIDE__LIVE) != 0;
}

enum tide_err tide_head_frozen_restrict(struct tide_head_frozen *frozen, uint32_t first_key,
                                        uint32_t last_key)
{
    struct tide__record *r;

    if (frozen->index == NULL)
        return TIDE_OK;
    for (uint32_t ref = 0; (r = tide__record_next(&frozen->records, &ref)) != NULL; ref++) {
        const struct tide__replica *replica = tide__replica(frozen->replicas, ref);
        const uint32_t key =
            tide_index_order_key(frozen->labels, replica == NULL ? ref : replica->series);

        if (key < first_key || key > last_key)
            r->open.owner = 0;
    }
    return tide_index_snapshot_restrict(frozen->index, first_key, last_key);
}

/* ---- Write ---- */

/* A sealed chunk that waits for the sections SEALED. */
struct listed_chunk {
    uint32_t ref;
    uint32_t id;
};

struct generation {
    struct listed_chunk *chunks; /* By reference, then by time. */
    size_t count, capacity;
};

struct output {
    struct tide_head_frozen *frozen;
    struct tide_file_writer *writer;
    struct tide_diag *diag;
    struct tide_buf columns; /* Sections that are being filled. */
    struct tide_buf series;
    uint32_t column_count;
    uint32_t *ids; /* Chunks of the current series, newest first. */
    size_t id_capacity;
    /* For each partition, NULL or its GENERATIONS_PER_PARTITION generations. */
    struct generation **generations;
    uint8_t scratch[TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX) + TIDE_CHUNK_PAD];
};

static enum tide_err write_section(struct output *out, enum tide__section kind,
                                   struct tide_buf *payload)
{
    struct tide_buf header = {0};
    uint32_t crc;
    enum tide_err err = tide_buf_ok(payload);

    tide_buf_u32(&header, kind);
    tide_buf_u32(&header, (uint32_t)payload->len);
    crc = tide_crc32c(tide_crc32c(0, tide_buf_view(&header)), tide_buf_view(payload));
    tide_buf_u32(&header, crc);
    if (err == TIDE_OK)
        err = tide_buf_ok(&header);
    if (err == TIDE_OK)
        err = tide_file_writer_add(out->writer, tide_buf_view(&header), out->diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(out->writer, tide_buf_view(payload), out->diag);
    tide_buf_deinit(&header);
    payload->len = 0;
    return err;
}

/* Writes the sections collected so far. Columns come before the series that refer to them. */
static enum tide_err flush(struct output *out)
{
    enum tide_err err = TIDE_OK;

    if (out->columns.len > 0)
        err = write_section(out, TIDE__SECTION_COLUMNS, &out->columns);
    if (err == TIDE_OK && out->series.len > 0)
        err = write_section(out, TIDE__SECTION_SERIES, &out->series);
    return err;
}

static int64_t partition_number(const struct output *out, int64_t start_ms)
{
    return start_ms / out->frozen->options.partition_ms;
}

/* Returns the number of a column in the file. A column is written when it is first needed, so that
 * the numbers do not depend on the history. */
static uint32_t column_number(struct output *out, uint32_t id)
{
    struct frozen_column *column = &out->frozen->columns[id];
    struct tide_buf *buf = &out->columns;
    int64_t delta = 0;

    if (column->number != 0)
        return column->number - 1;
    column->number = ++out->column_count;
    tide_buf_varint(buf, partition_number(out, column->start_ms));
    tide_buf_u64(buf, column->target);
    tide_buf_byte(buf, (uint8_t)column->track);
    tide_buf_uvarint(buf, column->count);
    tide_buf_uvarint(buf, column->offsets == NULL ? column->first : column->offsets[0]);
    for (uint32_t row = 1; row < column->count; row++) {
        int64_t next = column->offsets == NULL
                           ? column->step
                           : (int64_t)column->offsets[row] - column->offsets[row - 1];

        tide_buf_varint(buf, next - delta);
        delta = next;
    }
    return column->number - 1;
}

static const struct frozen_slab *slab_of(const struct output *out, uint32_t id)
{
    return &out->frozen->slabs[id >> TIDE__SLAB_OFFSET_BITS];
}

static uint8_t sealed_kind(const struct tide__sealed *chunk)
{
    return chunk->packed ? TIDE__CHECKPOINT_PACKED : chunk->timed;
}

/* Writes the offsets of the first and the last sample of a timed chunk. */
static void write_offsets(struct tide_buf *buf, struct tide__sealed *chunk)
{
    uint32_t last;

    memcpy(&last, tide__sealed_data(chunk), sizeof(last));
    tide_buf_uvarint(buf, chunk->first);
    tide_buf_uvarint(buf, last);
}

static void write_open(struct output *out, const struct tide__record *r)
{
    struct tide_head_frozen *frozen = out->frozen;
    struct tide_buf *buf = &out->series;
    size_t len;

    if (r->open.owner & TIDE__TIMED) {
        const struct tide__clock *clock = tide__clock(&frozen->clocks, r->column);

        tide_buf_byte(buf, 1);
        tide_buf_varint(buf, partition_number(out, clock->start_ms));
        tide_buf_uvarint(buf, clock->first);
        tide_buf_uvarint(buf, clock->clock.last);
        tide_buf_uvarint(buf, clock->clock.delta);
    } else {
        tide_buf_byte(buf, 0);
        tide_buf_uvarint(buf, column_number(out, r->column));
        tide_buf_uvarint(buf, r->row);
    }
    tide_buf_uvarint(buf, r->count);
    tide_buf_uvarint(buf, r->cut);
    tide_buf_u64(buf, r->open.last);
    tide_buf_byte(buf, r->open.lead);
    tide_buf_byte(buf, r->open.width);
    tide_buf_uvarint(buf, tide_chunk_bits(&r->open));
    len = tide_chunk_copy(&frozen->segments, &r->open, out->scratch,
                          sizeof(out->scratch) - TIDE_CHUNK_PAD);
    tide_buf_add(buf, out->scratch, len);
}

static int64_t row_ms(const struct output *out, uint32_t column_id, uint32_t row)
{
    const struct frozen_column *column = &out->frozen->columns[column_id];

    return column->start_ms +
           (column->offsets == NULL ? column->first + row * column->step : column->offsets[row]);
}

static int64_t sealed_first_ms(const struct output *out, uint32_t id)
{
    const struct frozen_slab *slab = slab_of(out, id);
    const struct tide__sealed *chunk = tide__slab_chunk(slab->memory, id);

    return chunk->timed ? slab->start_ms + chunk->first : row_ms(out, chunk->first, chunk->row);
}

static int64_t open_first_ms(const struct output *out, const struct tide__record *r)
{
    const struct tide__clock *clock;

    TIDE_ASSERT(r->count > 0);
    if ((r->open.owner & TIDE__TIMED) == 0)
        return row_ms(out, r->column, r->row);
    clock = tide__clock(&out->frozen->clocks, r->column);
    return clock->start_ms + clock->first;
}

/* Adds a chunk to its generation, and has its column written. */
static enum tide_err list_sealed(struct output *out, struct listed_chunk listed, int64_t sealed_ms)
{
    const struct frozen_slab *slab = slab_of(out, listed.id);
    const struct tide__sealed *chunk = tide__slab_chunk(slab->memory, listed.id);
    const uint64_t window_ms =
        ((uint64_t)out->frozen->options.partition_ms + WINDOWS_PER_PARTITION - 1) /
        WINDOWS_PER_PARTITION;
    const uint64_t window = ((uint64_t)sealed_ms - (uint64_t)slab->start_ms) / window_ms;
    struct generation **generations = &out->generations[slab->partition], *generation;
    enum tide_err err;

    TIDE_ASSERT(sealed_ms > slab->start_ms);
    if (!chunk->timed)
        (void)column_number(out, chunk->first);
    if (*generations == NULL)
        *generations = tide_mem_array(GENERATIONS_PER_PARTITION, sizeof(struct generation));
    if (*generations == NULL)
        return TIDE_ERR_NO_MEMORY;
    generation = &(
        *generations)[window < GENERATIONS_PER_PARTITION ? window : GENERATIONS_PER_PARTITION - 1];
    err = tide_mem_grow((void **)&generation->chunks, &generation->capacity, generation->count + 1,
                        sizeof(*generation->chunks));
    if (err == TIDE_OK)
        generation->chunks[generation->count++] = listed;
    return err;
}

/* Lists the `count` sealed chunks in out->ids, from old to new. */
static enum tide_err list_chain(struct output *out, uint32_t ref, const struct tide__record *r,
                                size_t count)
{
    enum tide_err err = TIDE_OK;

    tide_buf_uvarint(&out->series, 0); /* Up to format level 7, they were written here. */
    while (err == TIDE_OK && count-- > 0) {
        const struct listed_chunk listed = {ref, out->ids[count]};

        if (count > 0)
            err = list_sealed(out, listed, sealed_first_ms(out, out->ids[count - 1]));
        else
            err = list_sealed(out, listed, open_first_ms(out, r));
    }
    return err;
}

static enum tide_err write_record(struct output *out, uint32_t ref, const struct tide__record *r,
                                  uint32_t gap)
{
    const struct frozen_slab *slab;
    size_t count = 0;
    uint32_t id = r->sealed;
    enum tide_err err;

    while (id != 0 && (slab = slab_of(out, id))->memory != NULL) {
        err = tide_mem_grow((void **)&out->ids, &out->id_capacity, count + 1, sizeof(*out->ids));
        if (err != TIDE_OK)
            return err;
        out->ids[count++] = id;
        id = tide__slab_chunk(slab->memory, id)->older;
    }
    tide_buf_uvarint(&out->series, gap);
    tide_buf_byte(&out->series, r->misfits);
    err = list_chain(out, ref, r, count);
    if (err != TIDE_OK)
        return err;
    tide_buf_byte(&out->series, r->count > 0);
    if (r->count > 0)
        write_open(out, r);
    if (out->columns.len < tide_knobs.checkpoint_section_bytes &&
        out->series.len < tide_knobs.checkpoint_section_bytes)
        return TIDE_OK;
    return flush(out);
}

static enum tide_err write_records(struct output *out)
{
    const struct tide__record *r;
    uint32_t next = 0; /* The reference after the one written last. */

    for (uint32_t ref = 0; (r = tide__record_next(&out->frozen->records, &ref)) != NULL; ref++) {
        const enum tide_err err = write_record(out, ref, r, ref - next);

        if (err != TIDE_OK)
            return err;
        next = ref + 1;
    }
    return flush(out);
}

static enum tide_err write_ooo(struct output *out)
{
    const struct tide_head_frozen *frozen = out->frozen;
    const struct tide_sample *sample = frozen->ooo_samples;
    struct tide__ooo_chunk *const *chunks = frozen->ooo_chunks;
    struct tide_buf *buf = &out->series; /* Free for reuse by now. */
    uint32_t next = 0;

    for (size_t i = 0; i < frozen->ooo_count; i++) {
        const struct frozen_ooo *ooo = &frozen->ooo[i];
        int64_t last_ms = 0;

        if (!has_series(frozen, ooo->ref)) {
            sample += ooo->count;
            chunks += ooo->chunk_count;
            continue;
        }
        tide_buf_uvarint(buf, ooo->ref - next);
        next = ooo->ref + 1;
        tide_buf_uvarint(buf, ooo->count);
        for (uint32_t k = 0; k < ooo->count; k++, sample++) {
            tide_buf_varint(buf, sample->ts_ms - last_ms);
            tide_buf_u64(buf, sample->bits);
            last_ms = sample->ts_ms;
        }
        tide_buf_uvarint(buf, ooo->chunk_count);
        for (size_t k = 0; k < ooo->chunk_count; k++) {
            const struct tide__ooo_chunk *chunk = *chunks++;

            tide_buf_varint(buf, partition_number(out, chunk->start_ms));
            tide_buf_uvarint(buf, chunk->first);
            tide_buf_uvarint(buf, chunk->last);
            tide_buf_uvarint(buf, chunk->count);
            tide_buf_bytes(buf, (struct tide_slice){chunk->data, chunk->bytes});
        }
        if (buf->len >= tide_knobs.checkpoint_section_bytes) {
            enum tide_err err = write_section(out, TIDE__SECTION_OOO, buf);

            if (err != TIDE_OK)
                return err;
        }
    }
    return buf->len > 0 ? write_section(out, TIDE__SECTION_OOO, buf) : TIDE_OK;
}

static enum tide_err write_histograms(struct output *out)
{
    const struct tide_head_frozen *frozen = out->frozen;
    struct tide_buf *buf = &out->series; /* Free for reuse by now. */
    uint32_t next = 0;

    for (size_t i = 0; i < frozen->histogram_count; i++) {
        const struct frozen_histograms *series = &frozen->histograms[i];

        if (!has_series(frozen, series->ref))
            continue;
        tide_buf_uvarint(buf, series->ref - next);
        next = series->ref + 1;
        tide_buf_uvarint(buf, series->count + 1);
        for (size_t k = 0; k < series->count; k++) {
            tide_buf_uvarint(buf, series->chunks[k]->count);
            tide_buf_bytes(buf, tide__histogram_stream(series->chunks[k]));
        }
        tide_buf_uvarint(buf, series->open_count);
        tide_buf_bytes(buf, tide_buf_view(&series->open));
        if (buf->len >= tide_knobs.checkpoint_section_bytes) {
            enum tide_err err = write_section(out, TIDE__SECTION_HISTOGRAMS, buf);

            if (err != TIDE_OK)
                return err;
        }
    }
    return buf->len > 0 ? write_section(out, TIDE__SECTION_HISTOGRAMS, buf) : TIDE_OK;
}

/* Writes the difference of two times modulo 2^64, which exists for any two. */
static void write_step(struct tide_buf *buf, int64_t from, int64_t to)
{
    tide_buf_varint(buf, (int64_t)((uint64_t)to - (uint64_t)from));
}

static enum tide_err write_starts(struct output *out)
{
    const struct tide_head_frozen *frozen = out->frozen;
    const struct tide__start *change = frozen->changes;
    struct tide_buf *buf = &out->series; /* Free for reuse by now. */
    uint32_t next = 0;

    for (size_t i = 0; i < frozen->start_count; i++) {
        const struct frozen_starts *starts = &frozen->starts[i];
        struct tide__start before = {0};

        if (!has_series(frozen, starts->ref)) {
            change += starts->count;
            continue;
        }
        tide_buf_uvarint(buf, starts->ref - next);
        next = starts->ref + 1;
        tide_buf_uvarint(buf, starts->count);
        for (size_t k = 0; k < starts->count; k++, change++) {
            write_step(buf, before.from_ms, change->from_ms);
            write_step(buf, before.start_ms, change->start_ms);
            before = *change;
        }
        if (buf->len >= tide_knobs.checkpoint_section_bytes) {
            enum tide_err err = write_section(out, TIDE__SECTION_STARTS, buf);

            if (err != TIDE_OK)
                return err;
        }
    }
    return buf->len > 0 ? write_section(out, TIDE__SECTION_STARTS, buf) : TIDE_OK;
}

/* Writes a chunk of a section SEALED. It names its column by target and track, since the numbers of
 * columns change. *column_id is the one that the section has named last. */
static void write_listed(struct output *out, uint32_t id, uint32_t *column_id)
{
    struct tide__sealed *chunk = tide__slab_chunk(slab_of(out, id)->memory, id);
    struct tide_buf *buf = &out->series;
    const bool names_column = !chunk->timed && chunk->first != *column_id;

    tide_buf_byte(
        buf, (uint8_t)(sealed_kind(chunk) | (names_column ? TIDE__CHECKPOINT_OTHER_COLUMN : 0)));
    if (names_column) {
        const struct frozen_column *column = &out->frozen->columns[chunk->first];

        TIDE_ASSERT(column->start_ms == slab_of(out, id)->start_ms);
        tide_buf_u64(buf, column->target);
        tide_buf_byte(buf, (uint8_t)column->track);
        *column_id = chunk->first;
    }
    if (chunk->timed)
        write_offsets(buf, chunk);
    else
        tide_buf_uvarint(buf, chunk->row);
    tide_buf_uvarint(buf, chunk->count);
    tide_buf_bytes(buf, tide__sealed_stream(chunk));
}

/* Each generation begins a section, so that its bytes do not depend on those before it. */
static enum tide_err write_generation(struct output *out, const struct generation *generation)
{
    struct tide_buf *buf = &out->series; /* Free for reuse by now. */
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < generation->count;) {
        const int64_t start_ms = slab_of(out, generation->chunks[i].id)->start_ms;
        uint32_t ref = 0, column_id = TIDE__COLUMN_NONE;

        tide_buf_varint(buf, partition_number(out, start_ms));
        for (; i < generation->count && buf->len < tide_knobs.checkpoint_section_bytes; i++) {
            tide_buf_uvarint(buf, generation->chunks[i].ref - ref);
            ref = generation->chunks[i].ref;
            write_listed(out, generation->chunks[i].id, &column_id);
        }
        err = write_section(out, TIDE__SECTION_SEALED, buf);
    }
    return err;
}

static enum tide_err write_generations(struct output *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < out->frozen->partition_count; i++) {
        const struct generation *generations = out->generations[i];

        for (size_t k = 0; err == TIDE_OK && generations != NULL && k < GENERATIONS_PER_PARTITION;
             k++)
            err = write_generation(out, &generations[k]);
    }
    return err;
}

static void generations_free(struct output *out)
{
    for (size_t i = 0; out->generations != NULL && i < out->frozen->partition_count; i++) {
        for (size_t k = 0; out->generations[i] != NULL && k < GENERATIONS_PER_PARTITION; k++)
            tide_mem_free(out->generations[i][k].chunks);
        tide_mem_free(out->generations[i]);
    }
    tide_mem_free(out->generations);
}

static enum tide_err write_replicas(struct output *out)
{
    const struct tide_head_frozen *frozen = out->frozen;
    struct tide_buf *buf = &out->series; /* Free for reuse by now. */
    const struct tide__record *r;
    uint32_t next = 0;
    enum tide_err err = TIDE_OK;

    if (tide__replicas_total(frozen->replicas) == 0)
        return TIDE_OK;
    for (uint32_t ref = 0;
         err == TIDE_OK && (r = tide__record_next(&frozen->records, &ref)) != NULL; ref++) {
        if ((r->open.owner & TIDE__HAS_REPLICAS) == 0)
            continue;
        tide_buf_uvarint(buf, ref - next);
        next = ref + 1;
        tide__replicas_write(frozen->replicas, ref, buf);
        if (buf->len >= tide_knobs.checkpoint_section_bytes)
            err = write_section(out, TIDE__SECTION_REPLICAS, buf);
    }
    return err == TIDE_OK && buf->len > 0 ? write_section(out, TIDE__SECTION_REPLICAS, buf) : err;
}

static enum tide_err write_delays(struct output *out)
{
    if (out->frozen->delays_since_ms == 0)
        return TIDE_OK;
    tide_buf_varint(&out->series, out->frozen->delays_since_ms);
    for (size_t i = 0; i < TIDE__DELAY_PERIODS; i++)
        tide_buf_u64(&out->series, out->frozen->delays[i]);
    return write_section(out, TIDE__SECTION_DELAYS, &out->series);
}

static enum tide_err write_start(struct output *out)
{
    struct tide_buf *buf = &out->series;
    enum tide_err err;

    tide_buf_str(buf, TIDE__CHECKPOINT_MAGIC);
    tide_buf_u32(buf, TIDE__CHECKPOINT_VERSION);
    err = tide_buf_ok(buf);
    if (err == TIDE_OK)
        err = tide_file_writer_add(out->writer, tide_buf_view(buf), out->diag);
    if (err != TIDE_OK)
        return err;
    buf->len = 0;
    tide_buf_uvarint(buf, (uint64_t)out->frozen->options.partition_ms);
    tide_buf_varint(buf, out->frozen->min_ms);
    tide_buf_varint(buf, out->frozen->max_ms);
    return write_section(out, TIDE__SECTION_META, buf);
}

static enum tide_err write_index(struct output *out)
{
    enum tide_err err, more;

    if (out->frozen->index == NULL)
        return tide_file_writer_add(out->writer, tide_buf_view(&out->frozen->index_bytes),
                                    out->diag);
    do {
        more = tide_index_snapshot_next(out->frozen->index, &out->series);
        if (more != TIDE_OK && more != TIDE_END)
            return more;
        err = tide_file_writer_add(out->writer, tide_buf_view(&out->series), out->diag);
        if (err != TIDE_OK)
            return err;
        out->series.len = 0;
    } while (more == TIDE_OK);
    return TIDE_OK;
}

enum tide_err tide_head_frozen_write(struct tide_head_frozen *frozen,
                                     struct tide_file_writer *writer, struct tide_diag *diag)
{
    struct output *out = tide_mem_new(sizeof(*out));
    enum tide_err err;

    if (out == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->frozen = frozen;
    out->writer = writer;
    out->diag = diag;
    out->generations = tide_mem_array(frozen->partition_count, sizeof(struct generation *));
    err = out->generations == NULL ? TIDE_ERR_NO_MEMORY : write_start(out);
    if (err == TIDE_OK)
        err = write_index(out);
    if (err == TIDE_OK)
        err = write_records(out);
    if (err == TIDE_OK)
        err = write_ooo(out);
    if (err == TIDE_OK)
        err = write_histograms(out);
    if (err == TIDE_OK)
        err = write_starts(out);
    if (err == TIDE_OK)
        err = write_generations(out);
    if (err == TIDE_OK)
        err = write_replicas(out);
    if (err == TIDE_OK)
        err = write_delays(out);
    if (err == TIDE_OK)
        err = write_section(out, TIDE__SECTION_END, &out->series);
    /* Afterwards, because a page that is corrupt on the disk may be read again at any time. */
    if (err == TIDE_OK)
        tide_head_verify(frozen->head);
    tide_buf_deinit(&out->columns);
    tide_buf_deinit(&out->series);
    tide_mem_free(out->ids);
    generations_free(out);
    tide_mem_free(out);
    return err;
}
