/* Sealed chunks. They are stored in slabs, each of which belongs to one time partition, so that
 * dropping a partition frees whole slabs. A chunk is identified by a 32-bit id. */
#ifndef TIDE_HEAD_SLAB_POOL_PRIVATE_H
#define TIDE_HEAD_SLAB_POOL_PRIVATE_H

#include "tide/chunk/chunk.h"

/* An id has the slab number in its high bits and the offset, in units of 8 bytes, in the low ones.
 * 0 means no chunk. */
#define TIDE__SLAB_OFFSET_BITS 13
#define TIDE__SLAB_BYTES_MAX (8u << TIDE__SLAB_OFFSET_BITS)
#define TIDE__SLAB_BYTES_MIN 512u
#define TIDE__SLABS_MAX (1u << (32 - TIDE__SLAB_OFFSET_BITS))
/* No further slabs are added at this number. The reserve is for restoring checkpoints, because
 * chunks may then be packed less densely. */
#define TIDE__SLABS_FILL_MAX (TIDE__SLABS_MAX - TIDE__SLABS_MAX / 8)
/* Most partitions with sealed chunks. Each takes at least one slab, so scattered old samples could
 * otherwise use up all slab numbers. */
#define TIDE__PARTITIONS_MAX 300000u
/* With at least FREE partitions, a new one is created only for a chunk of at least SAMPLES_MIN
 * samples. A slab for each isolated sample would take forty times the memory of the sample. */
#define TIDE__PARTITIONS_FREE 64u
#define TIDE__PARTITION_SAMPLES_MIN 8u
static_assert(TIDE__PARTITIONS_MAX < TIDE__SLABS_FILL_MAX - TIDE__SLABS_MAX / 4,
              "most slabs are for data");

/* Header of a sealed chunk, followed by its stream. The chunk is timed or follows a column. Timed:
 * `first` is the offset of the first sample from the start of the partition, and the stream is
 * preceded by the offset of the last one (4 bytes in host order). Otherwise `first` is the id of
 * the column, and the rows row … row+count-1 are the timestamps. */
struct tide__sealed {
    uint32_t older; /* Id of the previous chunk of the same series. */
    uint32_t first;
    uint16_t row;
    uint16_t count;
    uint16_t bytes; /* Size without this header. */
    uint8_t timed;
    uint8_t packed; /* Never set if timed. */
};
static_assert(sizeof(struct tide__sealed) == 16, "the overhead of a chunk");
static_assert(TIDE_CHUNK_BYTES_MAX(TIDE_CHUNK_SAMPLES_MAX) + 4 <= UINT16_MAX,
              "bytes is too narrow");

struct tide__partition {
    int64_t start_ms;
    uint32_t slab; /* The newest slab; it links to the others. */
    uint32_t used; /* Bytes used in that slab. */
    uint64_t samples;
    uint64_t chunks;
    uint64_t bytes;   /* Memory of all slabs. */
    uint64_t removed; /* Bytes of removed chunks, which no chain refers to any more. */
    bool is_retired;  /* It gets no more chunks, and is dropped soon. */
    struct tide__partition *next_retired;
};

struct tide__slab {
    /* NULL if the number is not in use, or if the partition was dropped. All slabs of a partition
     * but the newest may be mapped read-only (write_queue_private.h). */
    uint8_t *memory;
    struct tide__partition *partition;
    uint32_t next; /* Previous slab of the partition, or next free number; 0 if there is none. */
    uint32_t bytes;
};

/* A zeroed pool is empty. */
struct tide__slab_pool {
    struct tide__slab *slabs; /* Number 0 is not used. */
    size_t slab_count;
    size_t slab_capacity;
    uint32_t free; /* List of free slab numbers. */
    /* List of slab numbers whose memory is freed, but to which chains may still refer. */
    uint32_t dead;
    uint32_t dead_count;
    uint32_t filled; /* The slab that the last tide__slab_pool_add() found full, or 0. */
    struct tide__partition **partitions; /* Sorted by start. */
    size_t partition_count;
    size_t partition_capacity;
    struct tide__partition *retired; /* A list of those that are no longer in `partitions`. */
    uint32_t retired_slabs;
    struct tide__partition *recent; /* The partition that was used last, or NULL. */
    uint64_t bytes;
    uint64_t removed; /* The part of bytes that removed chunks take. */
    uint64_t mapped;  /* The part of bytes that is in the chunk file. */
    uint64_t samples;
    uint64_t chunks;
};

/* Returns the slab of a chunk. Its memory is NULL if the chunk was dropped with its partition. */
static inline const struct tide__slab *tide__slab_pool_slab(const struct tide__slab_pool *slab_pool,
                                                            uint32_t id)
{
    return &slab_pool->slabs[id >> TIDE__SLAB_OFFSET_BITS];
}

static inline struct tide__sealed *tide__slab_chunk(uint8_t *memory, uint32_t id)
{
    return (struct tide__sealed *)(void *)(memory +
                                           (size_t)(id & ((1u << TIDE__SLAB_OFFSET_BITS) - 1)) * 8);
}

/* Returns a chunk, or NULL if it does not exist any more. Chains end at the first NULL. */
static inline struct tide__sealed *tide__slab_pool_at(const struct tide__slab_pool *slab_pool,
                                                      uint32_t id)
{
    const struct tide__slab *slab;

    if (id == 0)
        return NULL;
    slab = tide__slab_pool_slab(slab_pool, id);
    return slab->memory == NULL ? NULL : tide__slab_chunk(slab->memory, id);
}

static inline uint8_t *tide__sealed_data(struct tide__sealed *chunk)
{
    return (uint8_t *)(chunk + 1);
}

/* Returns the start of the partition of an existing chunk. */
static inline int64_t tide__slab_pool_start(const struct tide__slab_pool *slab_pool, uint32_t id)
{
    return tide__slab_pool_slab(slab_pool, id)->partition->start_ms;
}

/* Returns false if no slab numbers are left. Check this before tide__slab_pool_add(), which reports
 * that case as a lack of memory. */
bool tide__slab_pool_accepts(const struct tide__slab_pool *slab_pool);
/* Returns false if a chunk of count samples is not worth storing, because it would be alone in one
 * of many partitions. */
bool tide__slab_pool_wants(const struct tide__slab_pool *slab_pool, int64_t start_ms,
                           uint32_t count);
/* Adds a chunk with room for `bytes` after its header, in the partition that starts at start_ms.
 * Sets the header's fields bytes, count and older; the caller sets all others. Errors:
 * TIDE_ERR_NO_MEMORY, also if all slab numbers are in use (32 GiB). */
TIDE_CHECK_RESULT enum tide_err tide__slab_pool_add(struct tide__slab_pool *slab_pool,
                                                    int64_t start_ms, size_t bytes, uint32_t count,
                                                    uint32_t older, uint32_t *id);

/* Counts a chunk as removed. The caller has taken it out of its chain. Its memory stays until the
 * partition is dropped or the pool is copied. */
void tide__slab_pool_remove(struct tide__slab_pool *slab_pool, uint32_t id);
/* Copies a chunk from another pool. Errors: like tide__slab_pool_add(). */
TIDE_CHECK_RESULT enum tide_err tide__slab_pool_copy(struct tide__slab_pool *slab_pool,
                                                     const struct tide__slab_pool *from,
                                                     uint32_t from_id, uint32_t older,
                                                     uint32_t *id);

/* Retires the partitions that start before cut_ms. Their chunks can still be read and removed, but
 * later chunks of the same times go into new partitions. */
void tide__slab_pool_retire(struct tide__slab_pool *slab_pool, int64_t cut_ms);
/* Drops the retired partitions. The caller frees the memory of their slabs, and *slabs, which is an
 * array of *count of them. Errors: TIDE_ERR_NO_MEMORY, and nothing is dropped. */
TIDE_CHECK_RESULT enum tide_err tide__slab_pool_drop_retired(struct tide__slab_pool *slab_pool,
                                                             struct tide__slab **slabs,
                                                             size_t *count);
/* Makes all dead slab numbers available again. The caller has removed all references to them from
 * the chains. */
void tide__slab_pool_recycle(struct tide__slab_pool *slab_pool);
/* Frees a pool that has no mapped slabs. */
void tide__slab_pool_deinit(struct tide__slab_pool *slab_pool);

#endif
