#include "stream_table_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* The index does not know the gaps between the entries of a stream. */
#define GAP_BITS_UNKNOWN 64u

static void current_clear(struct tide__logs_stream_table *table)
{
    tide_map_clear(&table->current, NULL);
    tide_arena_free(table->arena);
    table->arena = NULL;
}

void tide__logs_stream_table_deinit(struct tide__logs_stream_table *table)
{
    current_clear(table);
    tide_buf_deinit(&table->packed);
    for (size_t i = 0; i < table->ended_count; i++) {
        tide_spill_stream_deinit(&table->ended[i].records);
        tide_mem_free(table->ended[i].numbers);
    }
    tide_mem_free(table->ended);
}

static enum tide_err stream_add(struct tide__logs_stream_table *table, uint32_t key,
                                struct tide__logs_stream **out)
{
    struct tide__logs_stream *stream;
    struct tide_slice packed;
    struct tide_reader r;
    enum tide_err err;

    if (table->arena == NULL && (table->arena = tide_arena_new(0)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    stream = tide_arena_alloc(table->arena, sizeof(*stream));
    packed = tide_arena_copy(table->arena, tide_buf_view(&table->packed));
    if (stream == NULL || packed.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    *stream = (struct tide__logs_stream){
        .id = (uint32_t)table->current.count, .key = key, .min_ns = INT64_MAX};
    r = tide_reader(packed);
    err = tide_labels_unpack(&r, table->arena, &stream->labels);
    if (err == TIDE_OK)
        err = tide_map_insert(&table->current, &stream->node, packed);
    table->label_bytes += packed.len;
    *out = stream;
    return err;
}

enum tide_err tide__logs_stream_table_get(struct tide__logs_stream_table *table,
                                          struct tide_labels labels, uint32_t key,
                                          struct tide__logs_stream **out)
{
    tide_buf_reset(&table->packed);
    tide_labels_pack(labels, &table->packed);
    if (table->packed.failed)
        return TIDE_ERR_NO_MEMORY;
    *out = tide_map_get(&table->current, tide_buf_view(&table->packed));
    return *out != NULL ? TIDE_OK : stream_add(table, key, out);
}

size_t tide__logs_stream_table_bytes(const struct tide__logs_stream_table *table)
{
    return table->arena == NULL ? 0
                                : tide_arena_bytes(table->arena) + tide_map_bytes(&table->current);
}

static int by_labels(const void *a, const void *b)
{
    return tide__logs_stream_cmp((*(struct tide__logs_stream *const *)a)->labels,
                                 (*(struct tide__logs_stream *const *)b)->labels);
}

void tide__logs_streams_sort(struct tide__logs_stream **streams, size_t count)
{
    qsort(streams, count, sizeof(struct tide__logs_stream *), by_labels);
}

enum tide_err tide__logs_stream_table_spill(struct tide__logs_stream_table *table,
                                            struct tide_diag *diag)
{
    struct tide__logs_generation *generation;
    struct tide__logs_stream **streams;
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    if (table->current.count == 0)
        return TIDE_OK;
    streams = tide_arena_alloc(table->arena, table->current.count * sizeof(void *));
    if (streams == NULL || tide_mem_grow((void **)&table->ended, &table->ended_capacity,
                                         table->ended_count + 1, sizeof(*generation)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct tide__logs_stream, stream, &table->current)
        streams[count++] = stream;
    tide__logs_streams_sort(streams, count);
    generation = &table->ended[table->ended_count++];
    *generation = (struct tide__logs_generation){.count = (uint32_t)count};
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_buf *out = &generation->records.buf;

        tide_buf_uvarint(out, streams[i]->id);
        tide_buf_u32(out, streams[i]->key);
        tide_buf_varint(out, tide_logs_ms(streams[i]->min_ns));
        tide_buf_varint(out, tide_logs_ms(streams[i]->max_ns));
        tide_buf_slice(out, streams[i]->node.key);
        err = tide_spill_put(table->spill, &generation->records, diag);
    }
    current_clear(table);
    return err == TIDE_OK ? tide_spill_close(table->spill, &generation->records, diag) : err;
}

/* ---- The merge ---- */

/* A generation, at its next stream. */
struct input {
    struct tide__logs_generation *generation;
    struct tide_arena *arena;
    uint32_t left; /* Includes that stream. */
    uint32_t id, key;
    struct tide_block_time_range times;
    struct tide_labels labels;
};

static enum tide_err input_read(struct tide_spill *spill, struct input *in, struct tide_diag *diag)
{
    struct tide_reader *r = &in->generation->records.rest;
    enum tide_err err;

    if (in->left == 0)
        return TIDE_OK;
    err = tide_spill_get(spill, &in->generation->records, diag);
    if (err != TIDE_OK)
        return err;
    in->id = (uint32_t)tide_get_uvarint(r);
    in->key = tide_get_u32(r);
    in->times.min_ms = tide_get_varint(r);
    in->times.max_ms = tide_get_varint(r);
    in->times.gap_bits = GAP_BITS_UNKNOWN;
    tide_arena_reuse(in->arena);
    return tide_labels_unpack(r, in->arena, &in->labels);
}

/* Gets the inputs with the first stream, and returns their number. A generation has tens of
 * thousands of streams, so there are too few for a heap. */
static size_t inputs_first(const struct input *inputs, size_t count, size_t *out)
{
    size_t found = 0;

    for (size_t i = 0; i < count; i++) {
        int order;

        if (inputs[i].left == 0)
            continue;
        order = found == 0 ? -1 : tide__logs_stream_cmp(inputs[i].labels, inputs[out[0]].labels);
        if (order < 0)
            found = 0;
        if (order <= 0)
            out[found++] = i;
    }
    return found;
}

enum tide_err tide__logs_stream_table_merge(struct tide__logs_stream_table *table,
                                            struct tide_block_index_writer *index, uint64_t *count,
                                            struct tide_diag *diag)
{
    struct input *inputs = tide_mem_array(table->ended_count, sizeof(*inputs));
    size_t *first = tide_mem_array(table->ended_count, sizeof(*first)), found;
    enum tide_err err = inputs == NULL || first == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    TIDE_ASSERT(table->current.count == 0); /* Only spilled streams get a number. */
    for (size_t i = 0; err == TIDE_OK && i < table->ended_count; i++) {
        struct tide__logs_generation *generation = &table->ended[i];

        inputs[i] = (struct input){
            .generation = generation, .arena = tide_arena_new(0), .left = generation->count};
        generation->numbers = tide_mem_array(generation->count, sizeof(uint32_t));
        err = inputs[i].arena == NULL || generation->numbers == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : input_read(table->spill, &inputs[i], diag);
    }
    for (*count = 0;
         err == TIDE_OK && (found = inputs_first(inputs, table->ended_count, first)) > 0;
         ++*count) {
        err = tide_block_index_writer_series(index, inputs[first[0]].key, inputs[first[0]].labels,
                                             diag);
        for (size_t i = 0; err == TIDE_OK && i < found; i++) {
            struct input *in = &inputs[first[i]];

            tide_block_index_writer_times(index, &in->times);
            in->generation->numbers[in->id] = (uint32_t)*count;
            in->left--;
            err = input_read(table->spill, in, diag);
        }
    }
    for (size_t i = 0; inputs != NULL && i < table->ended_count; i++)
        tide_arena_free(inputs[i].arena);
    tide_mem_free(inputs);
    tide_mem_free(first);
    return err;
}
