/* Reads the trace ids of many chunks. */
#include "tide/traceblock/block.h"

#include "tide/base/waiter.h"

/* The tables of this many chunks are requested from the object store together. */
#define PREFETCH_CHUNKS 32u

enum tide_err tide_traces_block_tables(const struct tide_block_index_reader *reader, uint32_t first,
                                       uint32_t end, tide_traces_table_sink sink, void *context)
{
    struct tide_traces_chunk_pages pages = {.table = NULL};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && first < end) {
        const uint32_t count = end - first < PREFETCH_CHUNKS ? end - first : PREFETCH_CHUNKS;
        struct tide_traces_chunk_info chunks[PREFETCH_CHUNKS] = {{.number = 0}};
        struct tide_extent extents[PREFETCH_CHUNKS];

        err = tide_waiter_check(false);
        for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
            err = tide_traces_block_chunk(reader, first + i, &chunks[i]);
            extents[i] = chunks[i].table;
        }
        if (err == TIDE_OK)
            err = tide_page_prefetch(reader->block, &tide_traces_table_page_type, extents, count,
                                     reader->diag);
        for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
            struct tide_traces_table table;

            err = tide_traces_chunk_load(reader, &chunks[i], false, &pages);
            if (err == TIDE_OK && tide_traces_table_open(pages.chunk.table, &table))
                err = sink(context, &chunks[i], table);
        }
        first += count;
    }
    tide_traces_chunk_release(&pages);
    return err;
}
