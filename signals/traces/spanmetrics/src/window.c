#include "window_private.h"

#include "counts_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define GENERATION_MS (60 * TIDE__MINUTE_MS)
#define CAPACITY_MIN 16u
/* A generation also ends when its services take this much, or when their numbers run out. */
#define SERVICES_BYTES_MAX ((size_t)1 << 20)

static void generation_clear(struct generation *generation)
{
    tide_mem_free(generation->keys);
    tide_mem_free(generation->ends);
    tide_symbols_deinit(&generation->services);
    *generation = (struct generation){.keys = NULL};
}

void tide__window_clear(struct window *window)
{
    generation_clear(&window->generations[0]);
    generation_clear(&window->generations[1]);
}

uint64_t tide__window_bytes(const struct window *window)
{
    const size_t slot_bytes = sizeof(uint64_t) + (window->has_ends ? sizeof(struct call_end) : 0);
    const struct generation *g = window->generations;

    return (g[0].capacity + g[1].capacity) * slot_bytes + g[0].services.text.capacity +
           g[1].services.text.capacity;
}

void tide__window_advance(struct window *window, size_t count_max, int64_t now_ms)
{
    struct generation *newer = &window->generations[0], *older = &window->generations[1];

    if (newer->count > 0 &&
        (newer->count >= count_max || now_ms - newer->begun_ms >= GENERATION_MS ||
         newer->services.count > UINT16_MAX || newer->services.text.len >= SERVICES_BYTES_MAX)) {
        generation_clear(older);
        *older = *newer;
        *newer = (struct generation){.keys = NULL};
    }
    /* Its last key is then at least as old as a generation lasts. */
    if (older->count > 0 && now_ms - older->begun_ms >= 2 * GENERATION_MS)
        generation_clear(older);
}

static uint64_t stored(uint64_t key)
{
    return key == 0 ? 1 : key;
}

/* Returns the slot that has a stored key, or the free one where it belongs. */
static size_t probe(const struct generation *generation, uint64_t key)
{
    const size_t mask = generation->capacity - 1;
    size_t slot = (size_t)key & mask;

    TIDE_ASSERT_SLOW(key != 0);                                 /* That marks a free slot. */
    TIDE_ASSERT_SLOW(generation->count < generation->capacity); /* A free slot ends the loop. */
    while (generation->keys[slot] != 0 && generation->keys[slot] != key)
        slot = (slot + 1) & mask;
    return slot;
}

void tide__window_prefetch(const struct window *window, uint64_t key)
{
    const struct generation *newer = &window->generations[0], *older = &window->generations[1];

    if (newer->count > 0)
        __builtin_prefetch(&newer->keys[key & (newer->capacity - 1)]);
    if (newer->ends != NULL)
        __builtin_prefetch(&newer->ends[key & (newer->capacity - 1)]);
    if (older->count > 0)
        __builtin_prefetch(&older->keys[key & (older->capacity - 1)]);
}

size_t tide__generation_find(const struct generation *generation, uint64_t key)
{
    size_t slot;

    if (generation->count == 0)
        return SIZE_MAX;
    slot = probe(generation, stored(key));
    return generation->keys[slot] == 0 ? SIZE_MAX : slot;
}

/* Returns the number of slots for so many keys: at most three quarters are used. */
static size_t capacity_for(size_t count)
{
    size_t capacity = CAPACITY_MIN;

    while (capacity / 4 * 3 < count)
        capacity *= 2;
    return capacity;
}

static enum tide_err resize(struct generation *generation, bool has_ends, size_t capacity)
{
    const struct generation old = *generation;
    uint64_t *keys = tide_mem_array(capacity, sizeof(*keys));
    struct call_end *ends = has_ends ? tide_mem_array(capacity, sizeof(*ends)) : NULL;

    if (keys == NULL || (has_ends && ends == NULL)) {
        tide_mem_free(keys);
        tide_mem_free(ends);
        return TIDE_ERR_NO_MEMORY;
    }
    generation->keys = keys;
    generation->ends = ends;
    generation->capacity = capacity;
    for (size_t i = 0; i < old.capacity; i++) {
        size_t slot;

        if (old.keys[i] == 0)
            continue;
        slot = probe(generation, old.keys[i]);
        keys[slot] = old.keys[i];
        if (has_ends)
            ends[slot] = old.ends[i];
    }
    tide_mem_free(old.keys);
    tide_mem_free(old.ends);
    return TIDE_OK;
}

enum tide_err tide__window_add(struct window *window, uint64_t key, int64_t now_ms, size_t *slot)
{
    struct generation *newer = &window->generations[0];

    *slot = tide__generation_find(newer, key);
    if (*slot != SIZE_MAX)
        return TIDE_OK;
    if (newer->count >= newer->capacity / 4 * 3 &&
        resize(newer, window->has_ends, capacity_for(newer->count + 1)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    *slot = probe(newer, stored(key));
    newer->keys[*slot] = stored(key);
    if (newer->count++ == 0)
        newer->begun_ms = now_ms;
    return TIDE_OK;
}

/* ---- Checkpoints. Keys keep their slots, so that a restored replica writes the same bytes. ----
 */

/* Flags in the last byte of an end. With the second, its weight follows. */
#define END_UNPAIRED 64
#define END_WEIGHTED 128

void tide__call_end_write(const struct call_end *end, struct tide_buf *out)
{
    tide_buf_uvarint(out, (uint64_t)end->end_ms);
    tide_buf_uvarint(out, end->duration_us);
    tide_buf_uvarint(out, end->waiting);
    tide_buf_uvarint(out, end->service);
    tide_buf_byte(out,
                  (uint8_t)(end->bucket * 4 + end->is_failed * 2 + end->is_messaging +
                            end->is_unpaired * END_UNPAIRED + (end->weight > 1) * END_WEIGHTED));
    if (end->weight > 1)
        tide_buf_uvarint(out, end->weight - 1);
}

static void generation_write(const struct generation *generation, struct tide_buf *out)
{
    size_t next = 0;

    tide_buf_uvarint(out, generation->count);
    if (generation->count == 0)
        return;
    /* The reader derives the capacity, and with it the meaning of slots, from the count. */
    TIDE_ASSERT(generation->capacity == capacity_for(generation->count));
    tide_buf_uvarint(out, (uint64_t)generation->begun_ms);
    tide_buf_uvarint(out, generation->services.count);
    for (size_t i = 0; i < generation->services.count; i++)
        tide_buf_bytes(out, tide_symbols_text(&generation->services, i));
    for (size_t slot = 0; slot < generation->capacity; slot++) {
        if (generation->keys[slot] == 0)
            continue;
        tide_buf_uvarint(out, slot - next);
        tide_buf_u64(out, generation->keys[slot]);
        if (generation->ends != NULL)
            tide__call_end_write(&generation->ends[slot], out);
        next = slot + 1;
    }
}

void tide__window_write(const struct window *window, struct tide_buf *out)
{
    generation_write(&window->generations[0], out);
    generation_write(&window->generations[1], out);
}

void tide__call_end_read(struct tide_reader *r, struct call_end *out)
{
    uint8_t bits;

    out->end_ms = (int64_t)tide_get_uvarint_max(r, INT64_MAX / 1000000 + 1);
    out->duration_us = tide_get_uvarint_max(r, INT64_MAX / 1000);
    out->waiting = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
    out->service = (uint16_t)tide_get_uvarint_max(r, UINT16_MAX);
    bits = tide_get_byte(r);
    out->bucket = bits % END_UNPAIRED / 4;
    out->is_failed = (bits & 2) != 0;
    out->is_messaging = (bits & 1) != 0;
    out->is_unpaired = (bits & END_UNPAIRED) != 0;
    out->weight = 1 + (bits < END_WEIGHTED ? 0 : (uint32_t)tide_get_uvarint_max(r, UINT32_MAX - 1));
    if (out->bucket >= TIDE__BUCKETS)
        tide_get_fail(r);
}

static void end_read(struct tide_reader *r, const struct generation *generation, size_t count,
                     struct call_end *out)
{
    tide__call_end_read(r, out);
    if (out->waiting > count || out->service >= generation->services.count)
        tide_get_fail(r);
}

static enum tide_err services_read(struct tide_reader *r, struct tide_symbols *services)
{
    const size_t count = tide_get_count(r, 2);

    for (size_t i = 0; i < count; i++) {
        const struct tide_slice name = tide_get_bytes(r);
        uint32_t number;

        if (name.len == 0)
            return TIDE_ERR_CORRUPT;
        if (tide_symbols_add(services, name, &number) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
    }
    return tide_get_ok(r);
}

static enum tide_err generation_read(struct generation *generation, bool has_ends,
                                     struct tide_reader *r)
{
    const size_t count = tide_get_count(r, 9);
    enum tide_err err;

    TIDE_ASSERT(generation->count == 0); /* A checkpoint is read into an empty window. */
    if (count == 0)
        return tide_get_ok(r);
    generation->begun_ms = (int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX);
    err = services_read(r, &generation->services);
    if (err == TIDE_OK)
        err = resize(generation, has_ends, capacity_for(count));
    if (err != TIDE_OK)
        return err;
    for (size_t slot = 0; generation->count < count; slot++, generation->count++) {
        slot += tide_get_uvarint_max(r, generation->capacity);
        if (r->failed || slot >= generation->capacity)
            return TIDE_ERR_CORRUPT;
        generation->keys[slot] = stored(tide_get_u64(r));
        if (has_ends)
            end_read(r, generation, count, &generation->ends[slot]);
    }
    return tide_get_ok(r);
}

enum tide_err tide__window_read(struct window *window, struct tide_reader *r)
{
    const enum tide_err err = generation_read(&window->generations[0], window->has_ends, r);

    return err == TIDE_OK ? generation_read(&window->generations[1], window->has_ends, r) : err;
}
