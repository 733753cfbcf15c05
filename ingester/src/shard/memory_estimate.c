/* Estimates the memory of background work on a shard, which is reserved before the work begins.
 * The budget measures the process, so a wrong estimate makes work wait too long or too little, but
 * hides nothing. */
#include "shard_private.h"

#include "tide/base/integer.h"
#include "tide/fragments/fragments.h"

/* A flush sorts references and ranks of all series. */
#define FLUSH_BYTES_PER_SERIES 32u
/* Its other buffers hold decoded data, and spill to files beyond a fixed size. */
#define FLUSH_EXPANSION 4u
#define FLUSH_BUFFER_BYTES ((uint64_t)40 << 20)
/* A checkpoint copies the record and the open chunk of each series. */
#define CHECKPOINT_BYTES_PER_SERIES 128u
/* It also lists the sealed chunks, with 8 bytes for about 60 samples. */
#define CHECKPOINT_SAMPLES_PER_BYTE 7u
/* It copies the backlogs of the WAL archive, and encodes that copy. */
#define CHECKPOINT_BACKLOG_COPIES 2u

/* The sum of some heads. Series and samples are only those of metrics. */
struct heads_size {
    uint64_t series, samples, bytes;
};

/* Adds up the heads of a signal, or all heads if it is NULL. */
static struct heads_size heads_measure(struct shard_state *state, const struct tide_signal *signal)
{
    struct heads_size size = {0};

    pthread_rwlock_rdlock(&state->lock);
    TIDE__EACH_HEAD (head, state) {
        struct tide_head_usage usage;

        if (signal != NULL && head->signal != signal)
            continue;
        usage = tide__state_head_usage(head);
        size.bytes += usage.bytes;
        if (tide__is_bulk(head->signal))
            continue;
        size.series += usage.series;
        size.samples += usage.items;
    }
    pthread_rwlock_unlock(&state->lock);
    return size;
}

uint64_t tide__flush_memory_bytes(struct shard_state *state, const struct tide_signal *signal)
{
    const struct heads_size size = heads_measure(state, signal);

    return size.series * FLUSH_BYTES_PER_SERIES +
           tide_min_u64(size.bytes * FLUSH_EXPANSION, FLUSH_BUFFER_BYTES);
}

/* Returns what it takes to freeze heads and to write them. */
static uint64_t frozen_bytes(const struct heads_size *size)
{
    return tide_min_u64(size->series * CHECKPOINT_BYTES_PER_SERIES, size->bytes) +
           size->samples / CHECKPOINT_SAMPLES_PER_BYTE;
}

static uint64_t backlog_bytes(struct shard_state *state)
{
    uint64_t bytes = 0;

    pthread_mutex_lock(&state->archive.backlog_lock);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        bytes += state->archive.backlogs[signal].records.len;
    pthread_mutex_unlock(&state->archive.backlog_lock);
    return bytes;
}

uint64_t tide__checkpoint_memory_bytes(struct shard_state *state)
{
    const struct heads_size size = heads_measure(state, NULL);

    return frozen_bytes(&size) + tide_min_u64(size.bytes, TIDE_FRAGMENTS_MEMORY_BYTES) +
           CHECKPOINT_BACKLOG_COPIES * backlog_bytes(state);
}

uint64_t tide__split_memory_bytes(struct shard_state *state)
{
    const struct heads_size size = heads_measure(state, NULL);

    /* The halves are copied by checkpoints, and each inherits the backlogs. */
    return size.bytes + frozen_bytes(&size) +
           (CHECKPOINT_BACKLOG_COPIES + 2) * backlog_bytes(state);
}

struct tide_memory_decision tide__memory(const struct tide_ingester *ingester)
{
    if (ingester->options.memory == NULL)
        return tide_memory_decide(&(struct tide_memory_facts){.capacity_bytes = 0});
    return ingester->options.memory();
}
