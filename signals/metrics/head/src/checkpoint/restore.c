/* Restores a head from a checkpoint. The checksum of each section is checked first; counts, ranges
 * and order are checked as well. Chunk streams are not decoded, because every decoder copes with
 * arbitrary bytes. */
#include "checkpoint_private.h"
#include "head_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

struct input {
    struct tide_head *head;
    struct tide_diag *diag;
    uint32_t *columns; /* Ids of the columns, indexed by number in the file. */
    size_t column_count;
    size_t column_capacity;
    uint32_t ref_count; /* That of the index. */
    uint32_t next_ref;  /* The reference after the one read last. */
    uint32_t series_count;
    uint32_t replica_count; /* Records without a series in the index. */
    uint32_t next_replicas;
    uint32_t next_ooo;
    uint32_t next_histograms;
    uint32_t next_starts;
    struct tide_arena *arena; /* Scratch memory for one chunk of histograms. */
};

static enum tide_err corrupt(struct input *in, const char *what)
{
    return tide_diag_err(in->diag, TIDE_ERR_CORRUPT, "head checkpoint: %s", what);
}

/* Reads a uvarint that is at most max. */
static uint32_t get_u32(struct tide_reader *r, uint32_t max)
{
    return (uint32_t)tide_get_uvarint_max(r, max);
}

/* Reads the number of a partition. Returns its start. */
static int64_t get_start(struct input *in, struct tide_reader *r)
{
    const int64_t number = tide_get_varint(r), partition_ms = in->head->options.partition_ms;

    if (number <= TIDE_HEAD_TIME_MS_MAX / partition_ms &&
        number >= -TIDE_HEAD_TIME_MS_MAX / partition_ms - 1)
        return number * partition_ms;
    tide_get_fail(r);
    return 0;
}

static uint32_t get_offset(struct input *in, struct tide_reader *r)
{
    return get_u32(r, (uint32_t)in->head->options.partition_ms - 1);
}

/* ---- Columns ---- */

static enum tide_err read_column(struct input *in, struct tide_reader *r)
{
    const int64_t start_ms = get_start(in, r);
    const uint64_t target = tide_get_u64(r);
    const uint8_t track = tide_get_byte(r);
    const uint32_t count = get_u32(r, TIDE__COLUMN_ROWS_MAX);
    const uint32_t first = get_offset(in, r);
    struct tide__column *column;
    int64_t delta = 0, change;
    uint64_t offset;
    void *old;
    enum tide_err err;

    if (target == 0 || track >= TIDE__TRACKS_MAX || count == 0 || count - 1 > r->rest.len)
        return TIDE_ERR_CORRUPT;
    err = tide_mem_grow((void **)&in->columns, &in->column_capacity, in->column_count + 1,
                        sizeof(*in->columns));
    if (err == TIDE_OK)
        err = tide__columns_add(&in->head->columns, target, start_ms, track, &column);
    if (err != TIDE_OK)
        return err == TIDE_ERR_EXISTS ? TIDE_ERR_CORRUPT : err;
    in->columns[in->column_count++] = column->id;
    err = tide__columns_add_row(&in->head->columns, column, first, &old);
    TIDE_ASSERT(old == NULL);
    offset = first;
    for (uint32_t row = 1; row < count && err == TIDE_OK; row++) {
        change = tide_get_varint(r);
        if (r->failed || change > INT32_MAX || change < -(int64_t)INT32_MAX)
            return TIDE_ERR_CORRUPT;
        delta += change;
        if (delta <= 0 || delta > in->head->options.partition_ms)
            return TIDE_ERR_CORRUPT;
        offset += (uint64_t)delta;
        if (offset >= (uint64_t)in->head->options.partition_ms)
            return TIDE_ERR_CORRUPT;
        err = tide__columns_add_row(&in->head->columns, column, (uint32_t)offset, &old);
        tide_mem_free(old); /* There are no readers yet. */
    }
    return err;
}

/* ---- Series ---- */

/* The fields that sealed and open chunks share: number of samples, and where their timestamps
 * are. */
struct chunk_head {
    bool timed;
    bool packed; /* Sealed chunks only. */
    const struct tide__column *column;
    uint32_t row;
    int64_t start_ms;
    uint32_t first;
    uint32_t last;
    uint32_t delta; /* Open timed chunks only. */
    uint32_t count;
    int64_t first_ms;
    int64_t last_ms;
};

/* Reads the number of samples, and checks it against the fields before it. */
static enum tide_err read_count(struct tide_reader *r, struct chunk_head *c)
{
    c->count = get_u32(r, TIDE_CHUNK_SAMPLES_MAX);
    if (c->count == 0) /* Or a failure. */
        return TIDE_ERR_CORRUPT;
    if (c->timed) {
        if (c->last < c->first || c->last - c->first < c->count - 1 ||
            (c->count == 1 && c->last != c->first))
            return TIDE_ERR_CORRUPT;
        c->first_ms = c->start_ms + c->first;
        c->last_ms = c->start_ms + c->last;
        return TIDE_OK;
    }
    if (c->column == NULL || c->row + c->count > c->column->count)
        return TIDE_ERR_CORRUPT;
    c->start_ms = c->column->start_ms;
    c->first_ms = tide__column_ms(c->column, c->row);
    c->last_ms = tide__column_ms(c->column, c->row + c->count - 1);
    return TIDE_OK;
}

static enum tide_err read_chunk_head(struct input *in, struct tide_reader *r, bool open,
                                     struct chunk_head *out)
{
    const uint8_t kind = tide_get_kind(r, open ? 1 : TIDE__CHECKPOINT_PACKED);

    *out = (struct chunk_head){.timed = kind == 1, .packed = kind == TIDE__CHECKPOINT_PACKED};
    if (out->timed) {
        out->start_ms = get_start(in, r);
        out->first = get_offset(in, r);
        out->last = get_offset(in, r);
        if (open)
            out->delta = get_offset(in, r);
    } else {
        const uint32_t number = get_u32(r, UINT32_MAX);

        if (number < in->column_count)
            out->column = in->head->columns.items[in->columns[number]];
        out->row = get_u32(r, TIDE__COLUMN_ROWS_MAX);
    }
    return read_count(r, out);
}

/* Notes in the zone map that a series has samples from first_ms to last_ms. */
static void zone_extend(struct tide_head *head, uint32_t ref, int64_t first_ms, int64_t last_ms)
{
    struct tide__zone *zone = tide__zone_of(&head->zones, ref);

    tide__zone_extend(zone, first_ms);
    tide__zone_extend(zone, last_ms);
}

/* Reads the stream of a sealed chunk, and makes the chunk the newest sealed one of its series. */
static enum tide_err add_sealed(struct input *in, struct tide_reader *r, const struct chunk_head *c,
                                uint32_t ref, struct tide__record *record)
{
    const struct tide_slice stream = tide_get_bytes(r);
    struct tide__sealed *chunk;
    uint32_t id;
    enum tide_err err;

    if (r->failed || stream.len > TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX))
        return TIDE_ERR_CORRUPT;
    err = tide__slab_pool_add(&in->head->slab_pool, c->start_ms,
                              stream.len + (c->timed ? sizeof(uint32_t) : 0), c->count,
                              record->sealed, &id);
    if (err != TIDE_OK)
        return err;
    chunk = tide__slab_pool_at(&in->head->slab_pool, id);
    if (c->timed) {
        chunk->timed = 1;
        chunk->first = c->first;
        memcpy(tide__sealed_data(chunk), &c->last, sizeof(uint32_t));
    } else {
        chunk->first = c->column->id;
        chunk->row = (uint16_t)c->row;
        chunk->packed = c->packed;
    }
    if (stream.len > 0)
        memcpy(tide__sealed_data(chunk) + (c->timed ? sizeof(uint32_t) : 0), stream.ptr,
               stream.len);
    record->sealed = id;
    zone_extend(in->head, ref, c->first_ms, c->last_ms);
    tide__map_slab_later(in->head, &in->head->slab_pool, &in->head->mapping.queue);
    return TIDE_OK;
}

static enum tide_err read_sealed(struct input *in, struct tide_reader *r, uint32_t ref,
                                 struct tide__record *record, int64_t *last_ms)
{
    struct chunk_head c;
    const enum tide_err err = read_chunk_head(in, r, false, &c);

    if (err != TIDE_OK)
        return err;
    if (c.first_ms <= *last_ms)
        return TIDE_ERR_CORRUPT;
    *last_ms = c.last_ms;
    return add_sealed(in, r, &c, ref, record);
}

static enum tide_err read_open(struct input *in, struct tide_reader *r, uint32_t ref,
                               struct tide__record *record, int64_t last_ms)
{
    struct tide_head *head = in->head;
    struct chunk_head c;
    struct tide_slice stream;
    uint32_t cut, bits, clock;
    enum tide_err err = read_chunk_head(in, r, true, &c);

    if (err != TIDE_OK)
        return err;
    cut = get_u32(r, TIDE_CHUNK_SAMPLES_MAX);
    record->open.last = tide_get_u64(r);
    record->open.lead = tide_get_byte(r);
    record->open.width = tide_get_byte(r);
    bits = get_u32(r, 8 * TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX));
    stream = tide_get_slice(r, (bits + 7) / 8);
    if (r->failed)
        return TIDE_ERR_CORRUPT;
    /* The chunk grows until it has `cut` samples, so its stream must leave room for them. */
    if (c.first_ms <= last_ms || c.count > cut || bits > 8 * TIDE_CHUNK_BYTES_MAX(c.count))
        return TIDE_ERR_CORRUPT;
    err = tide_chunk_load(&head->segments, stream, bits, &record->open);
    if (err != TIDE_OK)
        return err;
    if (c.timed) {
        err = tide__clock_take(head, &clock);
        if (err != TIDE_OK)
            return err;
        *tide__clock(&head->clocks, clock) = (struct tide__clock){
            .start_ms = c.start_ms, .first = c.first, .clock = {.last = c.last, .delta = c.delta}};
        record->column = clock;
        record->open.owner |= TIDE__TIMED;
    } else {
        record->column = c.column->id;
        record->row = (uint16_t)c.row;
    }
    record->count = (uint16_t)c.count;
    record->cut = (uint16_t)cut;
    head->open_samples += c.count;
    zone_extend(head, ref, c.first_ms, c.last_ms);
    return TIDE_OK;
}

static enum tide_err read_series(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide__record *record;
    const uint32_t gap = get_u32(r, UINT32_MAX);
    const uint8_t misfits = tide_get_byte(r);
    const uint32_t sealed = get_u32(r, UINT32_MAX);
    int64_t last_ms = INT64_MIN;
    uint32_t ref;
    uint8_t open;
    enum tide_err err;

    if (r->failed || gap >= in->ref_count - in->next_ref)
        return TIDE_ERR_CORRUPT;
    ref = in->next_ref + gap;
    err = tide__head_record_add(head, ref);
    /* References rise, so this is the first series of a zone that is still unknown. */
    if (err == TIDE_OK && tide__zone_of(&head->zones, ref) == NULL)
        err = tide__zone_begin(&head->zones, ref - ref % TIDE__ZONE_REFS);
    if (err != TIDE_OK)
        return err;
    record = tide__record(&head->records, ref);
    record->misfits = misfits;
    in->next_ref = ref + 1;
    if (tide_index_contains(tide__head_index(head), ref)) {
        in->series_count++;
    } else { /* A later section must say whose it is. */
        record->open.owner |= TIDE__IS_REPLICA;
        in->replica_count++;
    }
    for (uint32_t i = 0; i < sealed && err == TIDE_OK; i++)
        err = read_sealed(in, r, ref, record, &last_ms);
    if (err != TIDE_OK)
        return err;
    open = tide_get_kind(r, 1);
    if (r->failed || (open == 0 && sealed > 0))
        return TIDE_ERR_CORRUPT;
    return open == 1 ? read_open(in, r, ref, record, last_ms) : TIDE_OK;
}

/* ---- Sealed chunks apart from their series ---- */

/* What the chunks of a section SEALED share, or take from those before them. */
struct sealed_section {
    int64_t start_ms;
    uint32_t ref;
    const struct tide__column *column; /* NULL: none was named yet, or it does not exist. */
};

static const struct tide__column *get_column(struct input *in, struct tide_reader *r,
                                             int64_t start_ms)
{
    const struct tide__columns *columns = &in->head->columns;
    const uint64_t target = tide_get_u64(r);
    const uint8_t track = tide_get_byte(r);
    const struct tide__column *column = tide__columns_find(columns, target, start_ms);

    while (column != NULL && column->track != track)
        column =
            column->next_track == TIDE__COLUMN_NONE ? NULL : columns->items[column->next_track];
    return column;
}

/* Returns whether a chunk is after the sealed chunks of a series, and before its open one. */
static bool is_next_sealed(const struct tide_head *head, const struct tide__record *record,
                           const struct chunk_head *c)
{
    struct tide__sealed *before = tide__slab_pool_at(&head->slab_pool, record->sealed);
    int64_t first_ms = INT64_MIN, last_ms = INT64_MIN;

    if (before != NULL)
        tide__sealed_range(head, record->sealed, before, &first_ms, &last_ms);
    return c->first_ms > last_ms && record->count > 0 &&
           c->last_ms < tide__open_first_ms(head, record);
}

static enum tide_err read_listed(struct input *in, struct tide_reader *r,
                                 struct sealed_section *section)
{
    const uint32_t step = get_u32(r, UINT32_MAX);
    const uint8_t byte = tide_get_byte(r);
    const unsigned kind = byte & ~TIDE__CHECKPOINT_OTHER_COLUMN;
    struct chunk_head c = {.timed = kind == 1,
                           .packed = kind == TIDE__CHECKPOINT_PACKED,
                           .start_ms = section->start_ms};
    struct tide__record *record;
    enum tide_err err;

    if (kind > TIDE__CHECKPOINT_PACKED || step >= in->ref_count - section->ref)
        return TIDE_ERR_CORRUPT;
    section->ref += step;
    if ((byte & TIDE__CHECKPOINT_OTHER_COLUMN) != 0)
        section->column = get_column(in, r, section->start_ms);
    if (c.timed) {
        c.first = get_offset(in, r);
        c.last = get_offset(in, r);
    } else {
        c.column = section->column;
        c.row = get_u32(r, TIDE__COLUMN_ROWS_MAX);
    }
    err = read_count(r, &c);
    if (err != TIDE_OK)
        return err;
    record = tide__record(&in->head->records, section->ref);
    if (record == NULL || !is_next_sealed(in->head, record, &c))
        return TIDE_ERR_CORRUPT;
    return add_sealed(in, r, &c, section->ref, record);
}

/* Reads a whole section. */
static enum tide_err read_sealed_section(struct input *in, struct tide_reader *r)
{
    struct sealed_section section = {.start_ms = get_start(in, r)};
    enum tide_err err = tide_get_ok(r);

    while (err == TIDE_OK && r->rest.len > 0)
        err = read_listed(in, r, &section);
    return err;
}

/* ---- Out-of-order samples ---- */

static enum tide_err read_ooo_samples(struct input *in, struct tide_reader *r,
                                      struct tide__ooo *ooo, int64_t newest_ms)
{
    const size_t count = tide_get_count(r, 9);
    int64_t ts_ms = 0;

    for (size_t i = 0; i < count; i++) {
        const int64_t delta = tide_get_varint(r);
        const uint64_t bits = tide_get_u64(r);
        enum tide_err err = tide_get_ok(r);

        if (err != TIDE_OK)
            return err;
        /* The sum may overflow, so it is not computed. */
        if (i == 0 ? delta < -TIDE_HEAD_TIME_MS_MAX || delta >= newest_ms
                   : delta <= 0 || (uint64_t)delta >= (uint64_t)newest_ms - (uint64_t)ts_ms)
            return TIDE_ERR_CORRUPT;
        ts_ms += delta;
        zone_extend(in->head, ooo->ref, ts_ms, ts_ms);
        err = tide__ooo_insert(&in->head->ooo, ooo,
                               (struct tide_sample){.ts_ms = ts_ms, .bits = bits});
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

static enum tide_err read_ooo_chunk(struct input *in, struct tide_reader *r, struct tide__ooo *ooo,
                                    int64_t newest_ms)
{
    struct tide__ooo_chunk *chunk, *before;
    const int64_t start_ms = get_start(in, r);
    const uint32_t first = get_offset(in, r), last = get_offset(in, r);
    const uint32_t count = get_u32(r, TIDE_CHUNK_SAMPLES_MAX);
    const struct tide_slice stream = tide_get_bytes(r);
    enum tide_err err;

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    before = ooo->chunk_count == 0 ? NULL : ooo->chunks[ooo->chunk_count - 1];
    if (count == 0 || last < first || start_ms + last >= newest_ms ||
        stream.len > TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX) ||
        (before != NULL &&
         (before->start_ms > start_ms || (before->start_ms == start_ms && before->first >= first))))
        return TIDE_ERR_CORRUPT;
    zone_extend(in->head, ooo->ref, start_ms + first, start_ms + last);
    chunk = tide_mem_new(sizeof(*chunk) + stream.len + TIDE_CHUNK_PAD);
    if (chunk == NULL)
        return TIDE_ERR_NO_MEMORY;
    chunk->start_ms = start_ms;
    chunk->first = first;
    chunk->last = last;
    chunk->count = count;
    chunk->bytes = (uint32_t)stream.len;
    tide_copy(chunk->data, stream.ptr, stream.len);
    err = tide__ooo_add_chunk(&in->head->ooo, ooo, chunk);
    if (err == TIDE_OK)
        tide__map_later(in->head, TIDE__KIND_OOO, ooo->ref, chunk, tide__ooo_chunk_bytes(chunk));
    else
        tide_mem_free(chunk);
    return err;
}

static enum tide_err read_ooo(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide__record *record;
    struct tide__ooo *ooo;
    const uint32_t gap = get_u32(r, UINT32_MAX);
    uint32_t ref;
    size_t chunks;
    int64_t newest_ms;
    enum tide_err err;

    if (r->failed || gap >= in->ref_count - in->next_ooo)
        return TIDE_ERR_CORRUPT;
    ref = in->next_ooo + gap;
    in->next_ooo = ref + 1;
    record = tide__record(&head->records, ref);
    if (record == NULL || record->count == 0)
        return TIDE_ERR_CORRUPT;
    newest_ms = tide__open_last_ms(head, record);
    err = tide__ooo_get(&head->ooo, ref, &ooo);
    if (err != TIDE_OK)
        return err;
    record->open.owner |= TIDE__OOO;
    err = read_ooo_samples(in, r, ooo, newest_ms);
    if (err != TIDE_OK)
        return err;
    chunks = tide_get_count(r, 5);
    err = tide_get_ok(r);
    for (size_t i = 0; i < chunks && err == TIDE_OK; i++)
        err = read_ooo_chunk(in, r, ooo, newest_ms);
    if (err == TIDE_OK && ooo->count == 0 && ooo->chunk_count == 0)
        return TIDE_ERR_CORRUPT;
    return err == TIDE_OK ? tide__ooo_merge_overlaps(head, ooo) : err;
}

/* ---- Histograms ---- */

/* Decodes a chunk and encodes it again as the open chunk. That way no field that reads and appends
 * rely on comes from the file. */
static enum tide_err read_histogram_chunk(struct input *in, struct tide_reader *r, uint32_t ref,
                                          struct tide__histograms *series)
{
    struct tide_head *head = in->head;
    const uint32_t count = get_u32(r, TIDE__HISTOGRAM_SAMPLES);
    const struct tide_slice stream = tide_get_bytes(r);
    struct tide_histogram_chunk open = {0};
    struct tide_histogram *histograms;
    int64_t *times;
    enum tide_err err;

    if (r->failed || count == 0)
        return TIDE_ERR_CORRUPT;
    tide_arena_reset(in->arena);
    histograms = tide_arena_alloc(in->arena, count * sizeof(*histograms));
    times = tide_arena_alloc(in->arena, count * sizeof(*times));
    if (histograms == NULL || times == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_histogram_chunk_decode(stream, count, in->arena, times, histograms);
    if (err != TIDE_OK)
        return err;
    if (times[0] < -TIDE_HEAD_TIME_MS_MAX || times[count - 1] > TIDE_HEAD_TIME_MS_MAX ||
        tide__partition_start(head, times[0]) != tide__partition_start(head, times[count - 1]) ||
        (series->open.count > 0 && times[0] <= series->open.last_ms))
        return TIDE_ERR_CORRUPT;
    zone_extend(head, ref, times[0], times[count - 1]);
    if (series->open.count > 0)
        err = tide__head_seal_histograms(head, ref, series);
    for (uint32_t i = 0; i < count && err == TIDE_OK; i++)
        err = tide_histogram_chunk_append(&open, times[i], &histograms[i]);
    if (err == TIDE_OK)
        tide__histograms_set_open(&head->histograms, series, &open);
    else
        tide_histogram_chunk_deinit(&open);
    return err;
}

static enum tide_err read_histograms(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide__record *record;
    struct tide__histograms *series;
    const uint32_t gap = get_u32(r, UINT32_MAX);
    const size_t chunks = tide_get_count(r, 4);
    uint32_t ref;
    enum tide_err err;

    if (chunks == 0 || gap >= in->ref_count - in->next_histograms)
        return TIDE_ERR_CORRUPT;
    ref = in->next_histograms + gap;
    in->next_histograms = ref + 1;
    record = tide__record(&head->records, ref);
    if (record == NULL || (record->open.owner & TIDE__LIVE) == 0)
        return TIDE_ERR_CORRUPT;
    if (in->arena == NULL)
        in->arena = tide_arena_new(0);
    if (in->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__histograms_get(&head->histograms, ref, &series);
    for (size_t i = 0; i < chunks && err == TIDE_OK; i++)
        err = read_histogram_chunk(in, r, ref, series);
    if (err == TIDE_OK)
        record->open.owner |= TIDE__HISTOGRAMS;
    return err;
}

/* ---- Start timestamps ---- */

static int64_t get_step(struct tide_reader *r, int64_t time_ms)
{
    return (int64_t)((uint64_t)time_ms + (uint64_t)tide_get_varint(r));
}

static enum tide_err read_starts(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide__start change = {0};
    struct tide__record *record;
    const uint32_t gap = get_u32(r, UINT32_MAX);
    const size_t count = tide_get_count(r, 2);
    uint32_t ref;
    enum tide_err err = TIDE_OK;

    if (count == 0 || gap >= in->ref_count - in->next_starts)
        return TIDE_ERR_CORRUPT;
    ref = in->next_starts + gap;
    in->next_starts = ref + 1;
    record = tide__record(&head->records, ref);
    if (record == NULL || (record->open.owner & TIDE__LIVE) == 0)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        change.from_ms = get_step(r, change.from_ms);
        change.start_ms = get_step(r, change.start_ms);
        err = tide_get_ok(r);
        if (err == TIDE_OK)
            err = tide__starts_add(&head->starts, ref, change);
    }
    if (err == TIDE_OK)
        record->open.owner |= TIDE__STARTS;
    return err;
}

/* ---- HA replicas ---- */

static enum tide_err read_replicas(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    const uint32_t gap = get_u32(r, UINT32_MAX);
    struct tide_head_extent extent;
    uint32_t series;
    enum tide_err err;

    if (r->failed || gap >= in->ref_count - in->next_replicas)
        return TIDE_ERR_CORRUPT;
    series = in->next_replicas + gap;
    in->next_replicas = series + 1;
    if (!tide_head_contains(head, series))
        return TIDE_ERR_CORRUPT;
    err = tide__replicas_read(&head->replicas, series, in->ref_count, r);
    if (err != TIDE_OK)
        return err;
    for (uint32_t ref = tide__first_replica(head->replicas, series); ref != 0;
         ref = tide__next_replica(head->replicas, ref)) {
        const struct tide__record *record = tide__record(&head->records, ref);

        if (record == NULL || (record->open.owner & TIDE__IS_REPLICA) == 0)
            return TIDE_ERR_CORRUPT;
    }
    tide__record(&head->records, series)->open.owner |= TIDE__HAS_REPLICAS;
    tide__series_extent(head, series, &extent);
    if (extent.samples > 0)
        zone_extend(head, series, extent.first_ms, extent.last_ms);
    return TIDE_OK;
}

/* ---- Sections ---- */

static enum tide_err read_section(struct input *in, struct tide_reader *r, uint32_t *kind,
                                  struct tide_reader *payload)
{
    const uint8_t *start = r->rest.ptr;
    uint32_t len, crc;
    struct tide_slice bytes;

    *kind = tide_get_u32(r);
    len = tide_get_u32(r);
    crc = tide_get_u32(r);
    bytes = tide_get_slice(r, len);
    if (r->failed)
        return corrupt(in, "a section is truncated");
    if (crc != tide_crc32c(tide_crc32c(0, (struct tide_slice){start, 8}), bytes))
        return corrupt(in, "a section's checksum does not match");
    *payload = tide_reader(bytes);
    return TIDE_OK;
}

static enum tide_err read_meta(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide_reader payload;
    uint32_t kind, partition_ms;
    enum tide_err err = read_section(in, r, &kind, &payload);

    if (err != TIDE_OK)
        return err;
    if (kind != TIDE__SECTION_META)
        return corrupt(in, "the first section is not META");
    partition_ms = get_u32(&payload, INT32_MAX);
    head->min_ms = tide_get_varint(&payload);
    head->max_ms = tide_get_varint(&payload);
    if (partition_ms == 0 || tide_get_end(&payload) != TIDE_OK)
        return corrupt(in, "the META section is malformed");
    head->options.partition_ms = partition_ms;
    return TIDE_OK;
}

static enum tide_err read_index(struct input *in, struct tide_reader *r)
{
    struct tide_head *head = in->head;
    struct tide_index *index;
    enum tide_err err = tide_index_restore(r, TIDE_INDEX_REF_MAX, &index, in->diag);

    if (err != TIDE_OK)
        return err;
    tide_index_unref(atomic_exchange(&head->index, index));
    in->ref_count = tide_index_ref_count(index);
    return TIDE_OK;
}

static enum tide_err read_delays(struct input *in, struct tide_reader *r)
{
    in->head->delays_since_ms = tide_get_varint(r);
    for (size_t i = 0; i < TIDE__DELAY_PERIODS; i++)
        atomic_store_explicit(&in->head->delays[i], tide_get_u64(r), memory_order_relaxed);
    return tide_get_end(r);
}

static enum tide_err read_items(struct input *in, uint32_t kind, struct tide_reader *payload)
{
    static const struct {
        enum tide_err (*read)(struct input *in, struct tide_reader *r);
        const char *fault;
    } readers[] = {
        [TIDE__SECTION_COLUMNS] = {read_column, "a timestamp column is malformed"},
        [TIDE__SECTION_SERIES] = {read_series, "a series is malformed"},
        [TIDE__SECTION_OOO] = {read_ooo, "out-of-order samples are malformed"},
        [TIDE__SECTION_HISTOGRAMS] = {read_histograms, "histograms are malformed"},
        [TIDE__SECTION_STARTS] = {read_starts, "start timestamps are malformed"},
        [TIDE__SECTION_SEALED] = {read_sealed_section, "a sealed chunk is malformed"},
        [TIDE__SECTION_REPLICAS] = {read_replicas, "the HA replicas of a series are malformed"},
        [TIDE__SECTION_DELAYS] = {read_delays, "the ingestion delays are malformed"},
    };
    enum tide_err err = TIDE_OK;

    while (payload->rest.len > 0 && err == TIDE_OK) {
        /* No reader is needed for the last section, which is empty. */
        TIDE_ASSERT(readers[kind].read != NULL);
        err = readers[kind].read(in, payload);
        if (err == TIDE_OK)
            tide__map_ahead(in->head, &in->head->slab_pool, &in->head->mapping.queue);
    }
    return err == TIDE_ERR_CORRUPT ? corrupt(in, readers[kind].fault) : err;
}

static enum tide_err read_all(struct input *in, struct tide_reader *r)
{
    const struct tide_slice magic = tide_get_slice(r, TIDE__CHECKPOINT_MAGIC_BYTES);
    const uint32_t version = tide_get_u32(r);
    uint32_t kind = 0;
    enum tide_err err;

    if (r->failed || !tide_slice_eq(magic, TIDE_SLICE(TIDE__CHECKPOINT_MAGIC)))
        return corrupt(in, "not a head checkpoint");
    if (version != TIDE__CHECKPOINT_VERSION)
        return corrupt(in, "unknown version");
    err = read_meta(in, r);
    if (err == TIDE_OK)
        err = read_index(in, r);
    while (err == TIDE_OK && kind != TIDE__SECTION_END) {
        struct tide_reader payload;
        uint32_t before = kind;

        err = read_section(in, r, &kind, &payload);
        if (err != TIDE_OK)
            break;
        if (kind < TIDE__SECTION_COLUMNS || kind > TIDE__SECTION_DELAYS ||
            (before >= TIDE__SECTION_OOO && kind < before && kind != TIDE__SECTION_END))
            return corrupt(in, "a section is unknown or out of order");
        if (kind == TIDE__SECTION_END && payload.rest.len > 0)
            return corrupt(in, "the last section is not empty");
        err = read_items(in, kind, &payload);
    }
    if (err == TIDE_OK && in->series_count != tide__index_series(in->head))
        return corrupt(in, "series are missing");
    if (err == TIDE_OK && in->replica_count != tide__replicas_total(in->head->replicas))
        return corrupt(in, "samples belong to no series");
    return err;
}

static bool has_empty(struct tide_head *head)
{
    int64_t newest_ms;

    for (uint32_t ref = 0; tide_head_next(head, &ref); ref++)
        if (!tide_head_newest_ms(head, ref, &newest_ms))
            return true;
    return false;
}

enum tide_err tide_head_restore(const struct tide_head_options *options, struct tide_reader *reader,
                                struct tide_head **out, struct tide_diag *diag)
{
    struct input in = {.diag = diag};
    struct tide_reader r = *reader;
    enum tide_err err = tide__head_new(options, &in.head);

    if (err != TIDE_OK)
        return err;
    err = read_all(&in, &r);
    if (err == TIDE_OK && tide__index_is_small(atomic_load(&in.head->index)))
        err = tide__index_hibernate(in.head);
    tide_mem_free(in.columns);
    tide_arena_free(in.arena);
    if (err != TIDE_OK) {
        tide_head_free(in.head);
        return err;
    }
    in.head->has_empty = has_empty(in.head);
    tide__mapping_start(in.head);
    *reader = r;
    *out = in.head;
    return TIDE_OK;
}
