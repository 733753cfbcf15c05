/* Estimates the memory of background work on a shard, which is reserved before the work begins.
 * The budget measures the process, so a wrong estimate makes work wait too long or too little, but
 * hides nothing. */
#include "shard_private.h"

/* A flush sorts references and ranks of all series. */
#define FLUSH_BYTES_PER_SERIES 32u
/* Its other buffers hold decoded data, and spill to files beyond a fixed size. */
#define FLUSH_EXPANSION 4u
#define FLUSH_BUFFER_BYTES ((uint64_t)40 << 20)
/* A checkpoint copies the record and the open chunk of each series. */
#define CHECKPOINT_BYTES_PER_SERIES 128u

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Adds up the heads of a signal, or all heads if it is NULL. */
static void heads_measure(struct shard_state *state, const struct tide_signal *signal,
                          uint64_t *series, uint64_t *bytes)
{
    *series = *bytes = 0;
    pthread_rwlock_rdlock(&state->lock);
    TIDE__EACH_HEAD (head, state) {
        struct tide_head_usage usage;

        if (signal != NULL && head->signal != signal)
            continue;
        usage = tide__state_head_usage(head);
        *series += tide__is_bulk(head->signal) ? 0 : usage.series;
        *bytes += usage.bytes;
    }
    pthread_rwlock_unlock(&state->lock);
}

uint64_t tide__flush_memory_bytes(struct shard_state *state, const struct tide_signal *signal)
{
    uint64_t series, bytes;

    heads_measure(state, signal, &series, &bytes);
    return series * FLUSH_BYTES_PER_SERIES + smaller(bytes * FLUSH_EXPANSION, FLUSH_BUFFER_BYTES);
}

uint64_t tide__checkpoint_memory_bytes(struct shard_state *state)
{
    uint64_t series, bytes;

    heads_measure(state, NULL, &series, &bytes);
    return smaller(series * CHECKPOINT_BYTES_PER_SERIES, bytes);
}

uint64_t tide__split_memory_bytes(struct shard_state *state)
{
    uint64_t series, bytes;

    heads_measure(state, NULL, &series, &bytes);
    return bytes + tide__checkpoint_memory_bytes(state); /* The halves are copied by checkpoints. */
}
