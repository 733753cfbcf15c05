#include "tide/base/arena.h"

#include "mem_private.h"

#include "tide/base/mem.h"

#include <stdarg.h>
#include <stdio.h>

/* The first chunk stays below malloc's mmap threshold, so that an arena per request costs two cheap
 * calls. Later chunks double in size, so that big queries need few. */
#define CHUNK_BYTES_FIRST ((size_t)32 << 10)
#define CHUNK_BYTES_SMALL ((size_t)4 << 10)
#define CHUNK_BYTES_MAX ((size_t)1 << 20)
#define ALIGN_BYTES ((size_t)16)

/* The header of a chunk. Its memory follows it. */
struct chunk {
    struct chunk *next;
    size_t bytes; /* Size of the whole chunk, header included. */
};
static_assert(sizeof(struct chunk) % ALIGN_BYTES == 0, "what follows must be aligned");

struct tide_arena {
    uint8_t *at; /* Free space of the current chunk: [at, end). */
    uint8_t *end;
    struct chunk *chunks; /* Newest first. The chunk that the arena began with is the last. */
    size_t bytes;
    size_t bytes_max;
    bool begins_small;
};

static bool add_chunk(struct tide_arena *arena, size_t bytes_min)
{
    size_t wanted = arena->chunks == NULL ? 0 : arena->chunks->bytes * 2;
    size_t left = arena->bytes_max - arena->bytes;
    struct chunk *chunk;

    if (bytes_min > SIZE_MAX - sizeof(*chunk))
        return false;
    bytes_min += sizeof(*chunk);
    if (bytes_min > left)
        return false;
    if (arena->chunks == NULL && arena->begins_small && bytes_min <= CHUNK_BYTES_SMALL)
        wanted = CHUNK_BYTES_SMALL;
    else if (wanted < CHUNK_BYTES_FIRST)
        wanted = CHUNK_BYTES_FIRST;
    if (wanted > CHUNK_BYTES_MAX)
        wanted = CHUNK_BYTES_MAX;
    if (wanted > left)
        wanted = left;
    if (wanted < bytes_min)
        wanted = bytes_min;
    chunk = tide_mem_alloc(wanted);
    if (chunk == NULL)
        return false;
    chunk->next = arena->chunks;
    chunk->bytes = wanted;
    arena->chunks = chunk;
    arena->bytes += wanted;
    arena->at = (uint8_t *)(chunk + 1);
    arena->end = (uint8_t *)chunk + wanted;
    return true;
}

struct tide_arena *tide_arena_new(size_t bytes_max)
{
    struct tide_arena *arena = tide_mem_new(sizeof(*arena));

    if (arena == NULL)
        return NULL;
    arena->bytes_max = bytes_max > 0 ? bytes_max : SIZE_MAX;
    return arena;
}

struct tide_arena *tide_arena_new_small(void)
{
    struct tide_arena *arena = tide_arena_new(0);

    if (arena != NULL)
        arena->begins_small = true;
    return arena;
}

void tide_arena_free(struct tide_arena *arena)
{
    if (arena == NULL)
        return;
    while (arena->chunks != NULL) {
        struct chunk *chunk = arena->chunks;

        arena->chunks = chunk->next;
        tide_mem_free(chunk);
    }
    tide_mem_free(arena);
}

static void reuse_chunk(struct tide_arena *arena, struct chunk *chunk)
{
    chunk->next = NULL;
    arena->chunks = chunk;
    arena->bytes = chunk->bytes;
    arena->at = (uint8_t *)(chunk + 1);
    arena->end = (uint8_t *)chunk + chunk->bytes;
}

void tide_arena_reset(struct tide_arena *arena)
{
    struct chunk *first = arena->chunks;

    if (first == NULL)
        return;
    while (first->next != NULL) {
        struct chunk *chunk = first;

        first = chunk->next;
        tide_mem_free(chunk);
    }
    reuse_chunk(arena, first);
}

void tide_arena_reuse(struct tide_arena *arena)
{
    struct chunk *newest = arena->chunks;

    if (newest == NULL)
        return;
    while (newest->next != NULL) {
        struct chunk *chunk = newest->next;

        newest->next = chunk->next;
        tide_mem_free(chunk);
    }
    reuse_chunk(arena, newest);
}

const void *tide_arena_mark(const struct tide_arena *arena)
{
    return arena->at;
}

void tide_arena_rewind(struct tide_arena *arena, const void *mark)
{
    arena->at = arena->end = NULL;
    while (arena->chunks != NULL) {
        struct chunk *chunk = arena->chunks;
        const uintptr_t offset = (uintptr_t)mark - (uintptr_t)chunk;

        if (offset >= sizeof(*chunk) && offset <= chunk->bytes) {
            arena->at = (uint8_t *)chunk + offset;
            arena->end = (uint8_t *)chunk + chunk->bytes;
            return;
        }
        arena->chunks = chunk->next;
        arena->bytes -= chunk->bytes;
        tide_mem_free(chunk);
    }
}

void *tide_arena_alloc(struct tide_arena *arena, size_t bytes)
{
    void *memory;

    if (bytes > SIZE_MAX - ALIGN_BYTES || tide__mem_arena_fails())
        return NULL;
    bytes = bytes == 0 ? ALIGN_BYTES : (bytes + (ALIGN_BYTES - 1)) & ~(ALIGN_BYTES - 1);
    if (arena->at == NULL || bytes > (size_t)(arena->end - arena->at))
        if (!add_chunk(arena, bytes))
            return NULL;
    memory = arena->at;
    arena->at += bytes;
    return memory;
}

void *tide_arena_new_array(struct tide_arena *arena, size_t count, size_t bytes_each)
{
    void *memory;

    if (bytes_each > 0 && count > SIZE_MAX / bytes_each)
        return NULL;
    memory = tide_arena_alloc(arena, count * bytes_each);
    if (memory != NULL)
        memset(memory, 0, count * bytes_each);
    return memory;
}

struct tide_slice tide_arena_copy(struct tide_arena *arena, struct tide_slice s)
{
    uint8_t *copy;

    if (s.len == 0)
        return TIDE_SLICE("");
    copy = tide_arena_alloc(arena, s.len);
    if (copy == NULL)
        return (struct tide_slice){NULL, 0};
    memcpy(copy, s.ptr, s.len);
    return (struct tide_slice){copy, s.len};
}

char *tide_arena_printf(struct tide_arena *arena, const char *format, ...)
{
    va_list args;
    char *text = NULL;
    int len;

    va_start(args, format);
    len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    if (len < 0)
        return NULL;
    text = tide_arena_alloc(arena, (size_t)len + 1);
    if (text == NULL)
        return NULL;
    va_start(args, format);
    vsnprintf(text, (size_t)len + 1, format, args);
    va_end(args);
    return text;
}

size_t tide_arena_bytes(const struct tide_arena *arena)
{
    return arena->bytes;
}
