/* Bytes: borrowed slices, a growable buffer, a bounds-checked reader and an arena. */
#ifndef TIDE_BASE_SLICE_H
#define TIDE_BASE_SLICE_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* Like memcpy() and qsort(), but an empty array may be NULL, which C leaves undefined for those. */
static inline void tide_copy(void *to, const void *from, size_t bytes)
{
    if (bytes > 0)
        memcpy(to, from, bytes);
}

static inline void tide_sort(void *items, size_t count, size_t item_bytes,
                             int (*compare)(const void *, const void *))
{
    if (count > 1)
        qsort(items, count, item_bytes, compare);
}

/* Borrowed bytes, passed by value, not NUL-terminated. ptr may be NULL if len is 0. */
struct tide_slice {
    const uint8_t *ptr;
    size_t len;
};

/* A slice of a string literal. */
#define TIDE_SLICE(literal)                                                                        \
    ((struct tide_slice){(const uint8_t *)("" literal), sizeof(literal) - 1})
/* The two arguments for "%.*s". Cuts at INT_MAX. */
#define TIDE_SLICE_ARGS(slice)                                                                     \
    (int)((slice).len > 0x7fffffff ? 0x7fffffff : (slice).len), (const char *)(slice).ptr

struct tide_slice tide_slice_str(const char *text); /* Borrows text up to its NUL. */

static inline bool tide_slice_eq(struct tide_slice a, struct tide_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.ptr, b.ptr, a.len) == 0);
}

/* Compares byte by byte; a prefix comes before the longer slice. Returns <0, 0 or >0. */
int tide_slice_cmp(struct tide_slice a, struct tide_slice b);
bool tide_slice_starts(struct tide_slice s, struct tide_slice prefix);
/* Returns s without blanks and tabs at its ends. */
struct tide_slice tide_slice_trim(struct tide_slice s);
bool tide_slice_ends(struct tide_slice s, struct tide_slice suffix);
/* Returns the index of the first needle in s, or SIZE_MAX if there is none. */
size_t tide_slice_find(struct tide_slice s, struct tide_slice needle);
/* Returns whether s is valid UTF-8 by RFC 3629: no surrogates, no overlong forms. An empty slice is
 * valid. */
bool tide_slice_is_utf8(struct tide_slice s);
/* Returns the first bytes_max bytes of s, or a few less so that no UTF-8 sequence is cut. */
struct tide_slice tide_slice_cut_utf8(struct tide_slice s, size_t bytes_max);

/* ---- Growable buffer ---- */

/* A growable buffer that owns its memory. A zeroed one is empty. If an append runs out of memory,
 * failed is set, the content stays as it was, and later appends do nothing: check once at the end
 * with tide_buf_ok(). */
struct tide_buf {
    uint8_t *ptr;
    size_t len;
    size_t capacity;
    bool failed;
};

/* Frees the memory. The buffer is empty then and may be used again. */
void tide_buf_deinit(struct tide_buf *buf);
/* Empties the buffer, clears failed and keeps the memory. */
static inline void tide_buf_reset(struct tide_buf *buf)
{
    buf->len = 0;
    buf->failed = false;
}
/* The rare part of tide_buf_reserve(). Returns false and sets failed if there is no memory. */
bool tide_buf_grow(struct tide_buf *buf, size_t bytes);
/* Returns room for that many more bytes, or NULL and sets failed if there is no memory. The caller
 * adds what it has written to len. */
static inline uint8_t *tide_buf_reserve(struct tide_buf *buf, size_t bytes)
{
    if (buf->failed)
        return NULL;
    if ((buf->ptr == NULL || bytes > buf->capacity - buf->len) && !tide_buf_grow(buf, bytes))
        return NULL;
    return buf->ptr + buf->len;
}
static inline void tide_buf_add(struct tide_buf *buf, const void *bytes, size_t len)
{
    uint8_t *to = len == 0 ? NULL : tide_buf_reserve(buf, len);

    if (to == NULL)
        return;
    memcpy(to, bytes, len);
    buf->len += len;
}
static inline void tide_buf_slice(struct tide_buf *buf, struct tide_slice s)
{
    tide_buf_add(buf, s.ptr, s.len);
}
static inline void tide_buf_byte(struct tide_buf *buf, uint8_t byte)
{
    tide_buf_add(buf, &byte, 1);
}
void tide_buf_str(struct tide_buf *buf, const char *text);
void tide_buf_printf(struct tide_buf *buf, const char *format, ...) TIDE_PRINTF(2, 3);
void tide_buf_uvarint(struct tide_buf *buf, uint64_t v); /* LEB128, 1 to 10 bytes. */
void tide_buf_varint(struct tide_buf *buf, int64_t v);   /* Zigzag, then LEB128. */
void tide_buf_u32(struct tide_buf *buf, uint32_t v);     /* Little-endian. */
void tide_buf_u64(struct tide_buf *buf, uint64_t v);
/* Appends the length as a uvarint, then the bytes. */
void tide_buf_bytes(struct tide_buf *buf, struct tide_slice s);
/* Returns TIDE_ERR_NO_MEMORY if an append has failed. */
TIDE_CHECK_RESULT static inline enum tide_err tide_buf_ok(const struct tide_buf *buf)
{
    return buf->failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
static inline struct tide_slice tide_buf_view(const struct tide_buf *buf)
{
    return (struct tide_slice){buf->ptr, buf->len};
}

/* ---- Bounds-checked reader ---- */

/* Reads what tide_buf_* wrote. All bytes from outside go through it. */
struct tide_reader {
    struct tide_slice rest; /* Not read yet; empty after a failure. */
    bool failed;
};

static inline struct tide_reader tide_reader(struct tide_slice s)
{
    return (struct tide_reader){s, false};
}

/* Makes the reader fail, if the caller finds a wrong value. */
static inline void tide_get_fail(struct tide_reader *r)
{
    r->rest.len = 0; /* Without bytes, all that is read later fails too. */
    r->failed = true;
}

/* The functions tide_get_* return the next value. If too few bytes are left, or a varint is longer
 * than 10 bytes, the reader fails, and remembers this as a tide_buf does. All further values are
 * then 0 or empty. So a caller reads a whole message and checks once at its end, with tide_get_ok()
 * or tide_get_end(). Counts and lengths never exceed the bytes that are left, even before that
 * check. */
static inline uint8_t tide_get_byte(struct tide_reader *r)
{
    if (r->rest.len == 0) {
        tide_get_fail(r);
        return 0;
    }
    r->rest.len--;
    return *r->rest.ptr++;
}
/* Returns a byte for an enumeration, a flag or a boolean. A byte larger than max is a failure. */
uint8_t tide_get_kind(struct tide_reader *r, uint8_t max);
uint32_t tide_get_u32(struct tide_reader *r);
uint64_t tide_get_u64(struct tide_reader *r);
/* The part of tide_get_uvarint() for values of several bytes. */
uint64_t tide_get_long_uvarint(struct tide_reader *r);
static inline uint64_t tide_get_uvarint(struct tide_reader *r)
{
    return r->rest.len > 0 && r->rest.ptr[0] < 0x80 ? tide_get_byte(r) : tide_get_long_uvarint(r);
}
/* Does the same, but a value larger than max is a failure. */
static inline uint64_t tide_get_uvarint_max(struct tide_reader *r, uint64_t max)
{
    const uint64_t v = tide_get_uvarint(r);

    if (v <= max)
        return v;
    tide_get_fail(r);
    return 0;
}
int64_t tide_get_varint(struct tide_reader *r);
/* Returns the next len bytes, borrowed. */
static inline struct tide_slice tide_get_slice(struct tide_reader *r, uint64_t len)
{
    const uint8_t *at = r->rest.ptr;

    if (len > r->rest.len) { /* Before any arithmetic on len, which the sender chose. */
        tide_get_fail(r);
        return (struct tide_slice){NULL, 0};
    }
    if (len > 0)
        r->rest = (struct tide_slice){at + len, r->rest.len - (size_t)len};
    return (struct tide_slice){at, (size_t)len};
}
/* Copies the next len bytes to out, or zeroes it on a failure. */
void tide_get_copy(struct tide_reader *r, void *out, size_t len);
/* Reads a length as a uvarint, and returns so many bytes, borrowed. */
static inline struct tide_slice tide_get_bytes(struct tide_reader *r)
{
    return tide_get_slice(r, tide_get_uvarint(r));
}
/* Returns a count of items that take at least item_bytes_min each. If the rest cannot hold that
 * many, the reader fails and this returns 0. So the caller may allocate the items at once. */
size_t tide_get_count(struct tide_reader *r, size_t item_bytes_min);
/* Return TIDE_ERR_CORRUPT if the reader has failed. tide_get_end() does so too if bytes are left.
 */
TIDE_CHECK_RESULT enum tide_err tide_get_ok(const struct tide_reader *r);
TIDE_CHECK_RESULT enum tide_err tide_get_end(const struct tide_reader *r);

/* ---- Arena ---- */

/* Memory that is freed all at once, for a request or a query. One thread at a time. */
struct tide_arena;

/* Creates an arena that never holds more than bytes_max bytes (0: no limit); beyond it, allocations
 * return NULL. Returns NULL if there is no memory. */
struct tide_arena *tide_arena_new(size_t bytes_max);
void tide_arena_free(struct tide_arena *arena); /* NULL is allowed. */
/* Frees all allocations, but keeps the first chunk for reuse. */
void tide_arena_reset(struct tide_arena *arena);
/* Frees all allocations, but keeps the newest chunk, usually the largest. For callers that will
 * soon need as much again. */
void tide_arena_reuse(struct tide_arena *arena);
/* Returns memory aligned to 16 bytes, not zeroed; NULL if there is none. */
void *tide_arena_alloc(struct tide_arena *arena, size_t bytes);
/* Returns a zeroed array; NULL if there is no memory. */
void *tide_arena_new_array(struct tide_arena *arena, size_t count, size_t bytes_each);
/* Copies s. ptr of the result is NULL only if there is no memory, also if s is empty. */
struct tide_slice tide_arena_copy(struct tide_arena *arena, struct tide_slice s);
/* Returns a formatted, NUL-terminated string, or NULL if there is no memory. */
char *tide_arena_printf(struct tide_arena *arena, const char *format, ...) TIDE_PRINTF(2, 3);
size_t tide_arena_bytes(const struct tide_arena *arena); /* Bytes held now. */

#endif
