/* A window remembers the latest keys of a stream, within a bound: two generations of a hash table,
 * of which the older one is dropped when the newer one is full or an hour old. Keys are hashes with
 * the store's seed, so senders cannot choose their slots. */
#ifndef TIDE_SPANMETRICS_WINDOW_PRIVATE_H
#define TIDE_SPANMETRICS_WINDOW_PRIVATE_H

#include "tide/labels/symbols.h"

/* One end of a call. */
struct call_end {
    int64_t end_ms;
    uint64_t duration_us;
    /* 0 for a client. Otherwise this is a server that waits for its client, and the first one of a
     * client has the number of them in its generation. */
    uint32_t waiting;
    uint32_t weight;  /* The number of spans that it represents, at least 1. */
    uint16_t service; /* In the services of its generation. */
    uint8_t bucket;
    bool is_failed : 1, is_messaging : 1;
    bool is_unpaired : 1; /* A client that names its peer, and whose server has not arrived. */
};

void tide__call_end_write(const struct call_end *end, struct tide_buf *out);
void tide__call_end_read(struct tide_reader *r, struct call_end *out);

struct generation {
    uint64_t *keys;        /* Open addressing with linear probing; 0 is a free slot. */
    struct call_end *ends; /* One for each slot, or NULL if the window has only keys. */
    size_t count, capacity;
    int64_t begun_ms; /* When the first key was added. */
    struct tide_symbols services;
};

/* A zeroed window is empty, and has only keys. */
struct window {
    struct generation generations[2]; /* The newer one first. */
    bool has_ends;
};

void tide__window_clear(struct window *window);
uint64_t tide__window_bytes(const struct window *window);
/* Begins a new generation if the newer one has count_max keys or is too old. Drops all that is too
 * old. */
void tide__window_advance(struct window *window, size_t count_max, int64_t now_ms);
void tide__window_prefetch(const struct window *window, uint64_t key);
/* Returns the slot of a key, or SIZE_MAX. */
size_t tide__generation_find(const struct generation *generation, uint64_t key);
/* Gets the slot of a key in the newer generation, and adds the key if it is new. Other slots may
 * move. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__window_add(struct window *window, uint64_t key,
                                                 int64_t now_ms, size_t *slot);

void tide__window_write(const struct window *window, struct tide_buf *out);
/* Fills an empty window. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__window_read(struct window *window, struct tide_reader *r);

#endif
