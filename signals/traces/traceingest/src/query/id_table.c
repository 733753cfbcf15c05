/* Finds traces in blocks that are not in the index, by a hash join.
 *
 * The spans of a trace may be in several chunks, and a scan needs all of them. Searching these
 * blocks once for each trace would take quadratic time. So one pass over their ids fills a hash
 * table, which maps an id to its chunks. It keeps only 32 bits of the id's hash, so it may also
 * name a chunk that lacks the trace.
 *
 * If the ids are too many for one table, a table serves only some parts of the scan. A first pass
 * then puts the ids of these parts into a Bloom filter, and only ids that pass it enter the
 * table. */
#include "view_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* The filter has a word of 64 bits for each id, so about one in 10,000 other ids passes. */
#define FILTER_HASHES 5u

struct entry {
    uint32_t hash;
    uint32_t next; /* The position of the next entry of its bucket, plus 1. */
    struct place place;
};

struct id_table {
    atomic_uint refs;
    struct tide_query_memory memory;
    struct entry *entries;
    size_t count, capacity;
    uint32_t *buckets; /* count + 1 positions of entries, plus 1. */
};

struct building {
    const struct shard_view *shard;
    struct id_table *table;
    uint64_t *filter; /* NULL: all ids are wanted. */
    size_t filter_words;
    uint32_t block; /* The one that is being read. */
};

static uint64_t hash_of(struct tide_trace_id id)
{
    return tide_hash_keyed(TIDE_MAP_KEY(id));
}

/* Maps a hash to a number below count. */
static size_t reduce(uint32_t hash, size_t count)
{
    return (size_t)((uint64_t)hash * count >> 32);
}

static uint64_t *filter_word(const struct building *building, uint64_t hash)
{
    return &building->filter[reduce((uint32_t)hash, building->filter_words)];
}

static uint64_t filter_bits(uint64_t hash)
{
    uint64_t bits = 0;

    for (unsigned i = 0; i < FILTER_HASHES; i++)
        bits |= UINT64_C(1) << (hash >> (32 + 6 * i) & 63);
    return bits;
}

static enum tide_err add_to_filter(void *building, const struct tide_traces_chunk_info *chunk,
                                   struct tide_traces_table ids)
{
    struct tide_trace_fragment fragment;

    (void)chunk;
    while (tide_traces_table_next(&ids, &fragment)) {
        const uint64_t hash = hash_of(fragment.id);

        *filter_word(building, hash) |= filter_bits(hash);
    }
    return TIDE_OK;
}

static enum tide_err add_to_table(void *context, const struct tide_traces_chunk_info *chunk,
                                  struct tide_traces_table ids)
{
    const struct building *building = context;
    struct id_table *table = building->table;
    struct tide_trace_fragment fragment;
    const size_t count_max = table->count + ids.fragment_count;
    const enum tide_err err =
        count_max >= UINT32_MAX
            ? TIDE_ERR_NO_MEMORY
            : tide_query_memory_grow(&table->memory, (void **)&table->entries, &table->capacity,
                                     count_max, sizeof(*table->entries));

    while (err == TIDE_OK && table->count < count_max && tide_traces_table_next(&ids, &fragment)) {
        const uint64_t hash = hash_of(fragment.id);

        if (building->filter == NULL || (filter_bits(hash) & ~*filter_word(building, hash)) == 0)
            table->entries[table->count++] =
                (struct entry){(uint32_t)hash, 0, {building->block, chunk->number}};
    }
    return err;
}

/* Passes the ids of a block's chunks from `first` to before `end`, as far as it has them. */
static enum tide_err read_ids(struct building *building, struct place first, uint32_t end,
                              tide_traces_table_sink sink, struct tide_diag *diag)
{
    const struct shard_view *shard = building->shard;
    struct tide_block_index_reader reader;
    struct tide_diag cause = {{0}};
    enum tide_err err = tide__view_open_block(shard, first.block, &reader, &cause);

    building->block = first.block;
    if (err == TIDE_OK) {
        const uint32_t count = tide_traces_block_chunk_count(reader.block);

        err = tide_traces_block_tables(&reader, first.number, end < count ? end : count, sink,
                                       building);
    }
    tide_blockfile_unref(reader.block);
    return tide__view_failure(shard, first.block, err, &cause, diag);
}

static int by_place(const void *a, const void *b)
{
    const uint64_t x = tide__place_order(((const struct part *)a)->place),
                   y = tide__place_order(((const struct part *)b)->place);

    return (x > y) - (x < y);
}

/* Reads consecutive parts together, so that the requests to an object store run in parallel. */
static enum tide_err fill_filter(struct building *building, struct part *parts, size_t count,
                                 struct tide_diag *diag)
{
    const struct shard_view *shard = building->shard;
    enum tide_err err = TIDE_OK;

    tide_sort(parts, count, sizeof(*parts), by_place);
    for (size_t i = 0; err == TIDE_OK && i < count;) {
        const struct place first = parts[i].place;
        uint32_t end = first.number;

        while (i < count && parts[i].place.block == first.block && parts[i].place.number == end)
            end += parts[i++].count;
        if (first.block != IN_HEAD) {
            err = read_ids(building, first, end, add_to_filter, diag);
            continue;
        }
        for (uint32_t k = first.number; err == TIDE_OK && k < end; k++)
            if (tide__view_scans_record(shard, k))
                err = add_to_filter(building, NULL, tide__push_of(shard->head.records[k]).table);
    }
    return err;
}

static enum tide_err fill_table(struct building *building, struct tide_diag *diag)
{
    struct id_table *table = building->table;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < building->shard->catalog.block_count; i++)
        if (tide__view_probes_block(building->shard, i))
            err = read_ids(building, (struct place){i, 0}, UINT32_MAX, add_to_table, diag);
    table->buckets =
        tide_query_memory_calloc(&table->memory, table->count + 1, sizeof(*table->buckets), &err);
    for (uint32_t i = 0; err == TIDE_OK && i < table->count; i++) {
        uint32_t *bucket = &table->buckets[reduce(table->entries[i].hash, table->count + 1)];

        table->entries[i].next = *bucket;
        *bucket = i + 1;
    }
    return err;
}

enum tide_err tide__id_table_new(const struct shard_view *shard, struct part *parts, size_t count,
                                 struct id_table **out, struct tide_diag *diag)
{
    struct tide_query_memory memory = {.limits = shard->view->select.limits};
    struct building building = {.shard = shard, .table = tide_mem_new(sizeof(*building.table))};
    enum tide_err err = TIDE_OK;

    if (building.table == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&building.table->refs, 1);
    building.table->memory.limits = memory.limits;
    for (size_t i = 0; i < count; i++)
        building.filter_words += parts[i].fragments;
    if (count > 0)
        building.filter = tide_query_memory_calloc(&memory, ++building.filter_words,
                                                   sizeof(*building.filter), &err);
    if (building.filter != NULL)
        err = fill_filter(&building, parts, count, diag);
    if (err == TIDE_OK)
        err = fill_table(&building, diag);
    tide_query_memory_deinit(&memory);
    if (err == TIDE_OK)
        *out = building.table;
    else
        tide__id_table_unref(building.table);
    return err;
}

struct id_table *tide__id_table_ref(struct id_table *table)
{
    /* Relaxed: the caller has a reference already. */
    atomic_fetch_add_explicit(&table->refs, 1, memory_order_relaxed);
    return table;
}

void tide__id_table_unref(struct id_table *table)
{
    /* acq_rel: the thread that frees the table comes after all readers. */
    if (table == NULL || atomic_fetch_sub_explicit(&table->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_mem_free(table->entries);
    tide_query_memory_deinit(&table->memory);
    tide_mem_free(table);
}

enum tide_err tide__id_table_find(const struct id_table *table, struct tide_trace_id id,
                                  tide_trace_location_sink sink, void *context)
{
    const uint32_t hash = (uint32_t)hash_of(id);
    enum tide_err err = TIDE_OK;

    for (uint32_t n = table->buckets[reduce(hash, table->count + 1)]; err == TIDE_OK && n != 0;) {
        const struct entry *entry = &table->entries[n - 1];

        if (entry->hash == hash)
            err = sink(context, entry->place.block, entry->place.number);
        n = entry->next;
    }
    return err;
}
