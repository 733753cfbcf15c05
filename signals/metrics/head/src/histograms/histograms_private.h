/* Native histograms of a head, stored apart from the float samples. Each series has chunks in time
 * order, which do not overlap, have at most TIDE__HISTOGRAM_SAMPLES samples, and lie within one
 * time partition. The last one is open. The table contains only series with histograms. These may
 * also have floats, but never both at the same timestamp. */
#ifndef TIDE_HEAD_HISTOGRAMS_HISTOGRAMS_PRIVATE_H
#define TIDE_HEAD_HISTOGRAMS_HISTOGRAMS_PRIVATE_H

#include "mmap/mapping_private.h"

#include "tide/base/sparse_array.h"
#include "tide/chunk/histogram_chunk.h"

/* A chunk is sealed when it has this many samples or this many bytes. */
#define TIDE__HISTOGRAM_SAMPLES 120u
#define TIDE__HISTOGRAM_BYTES 65536u
/* A chunk is also sealed before it outgrows tide_knobs.head_histogram_open_bytes, if it has this
 * many samples. They pay for its first, which is stored in full. */
#define TIDE__HISTOGRAM_SAMPLES_MIN 16u

struct tide__histogram_chunk {
    int64_t first_ms;
    int64_t last_ms;
    uint64_t decoded_bytes;
    uint32_t count;
    uint32_t bytes;
    uint8_t data[];
};

/* Histograms of one series. The open chunk always has samples. */
struct tide__histograms {
    struct tide__histogram_chunk **chunks; /* Sealed chunks in time order. */
    size_t count;
    size_t capacity;
    struct tide_histogram_chunk open;
};

/* A zeroed table is empty. */
struct tide__histogram_table {
    struct tide_sparse_array entries; /* Pointers to struct tide__histograms, by reference. */
    uint64_t series;
    uint64_t samples;
    uint64_t chunks; /* Sealed chunks. */
    uint64_t bytes;  /* Without those of `entries`. */
    uint64_t mapped; /* The part of bytes that is in the chunk file. */
    /* Scratch memory of the writer, for one histogram or chunk at a time. */
    struct tide_arena *arena;
    /* Also the writer's: the encoder of the sealed chunk that was extended last, so that a run of
     * old histograms does not decode that chunk for each of them. */
    struct tide_histogram_chunk extended;
};

static inline struct tide__histograms *
tide__histograms_find(const struct tide__histogram_table *table, uint32_t ref)
{
    struct tide__histograms *const *entry = tide_sparse_find(&table->entries, ref, sizeof(void *));

    return entry == NULL ? NULL : *entry;
}
/* Returns the first entry from *ref on, and sets *ref to its series. NULL: there is none. */
struct tide__histograms *tide__histograms_next(const struct tide__histogram_table *table,
                                               uint32_t *ref);

static inline struct tide_slice tide__histogram_stream(const struct tide__histogram_chunk *chunk)
{
    return (struct tide_slice){chunk->data, chunk->bytes};
}

static inline size_t tide__histogram_chunk_bytes(const struct tide__histogram_chunk *chunk)
{
    return sizeof(*chunk) + chunk->bytes;
}

/* Returns the writer's arena, emptied, or NULL if there is no memory. */
struct tide_arena *tide__histogram_arena(struct tide__histogram_table *table);
/* Gets the entry of a series, and creates it if necessary. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_get(struct tide__histogram_table *table,
                                                     uint32_t ref, struct tide__histograms **out);
/* Removes an entry together with its open chunk. It must not have sealed chunks. */
void tide__histograms_remove(struct tide__histogram_table *table, uint32_t ref);
/* Returns a sealed copy of an open chunk, or NULL if there is no memory. */
struct tide__histogram_chunk *tide__histogram_chunk_new(const struct tide_histogram_chunk *open);
/* Inserts a sealed chunk at index `at`. Errors: TIDE_ERR_NO_MEMORY, and the chunk still belongs to
 * the caller. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_insert(struct tide__histogram_table *table,
                                                        struct tide__histograms *series, size_t at,
                                                        struct tide__histogram_chunk *chunk);
/* Removes count sealed chunks from the series. The caller must have their pointers, and frees
 * them. */
void tide__histograms_take(struct tide__histogram_table *table, struct tide__histograms *series,
                           size_t at, size_t count);
/* Replaces the open chunk. Takes ownership of the content of *open and empties it. */
void tide__histograms_set_open(struct tide__histogram_table *table, struct tide__histograms *series,
                               struct tide_histogram_chunk *open);
/* Seals the open chunk. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_seal(struct tide__histogram_table *table,
                                                      struct tide__histograms *series);
/* Appends a histogram that is newer than all others to the open chunk. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__histograms_add(struct tide__histogram_table *table,
                                                     struct tide__histograms *series, int64_t ts_ms,
                                                     const struct tide_histogram *h);
/* Frees everything but the mapped chunks. */
void tide__histograms_deinit(struct tide__histogram_table *table,
                             const struct tide__mapping *mapping);

#endif
