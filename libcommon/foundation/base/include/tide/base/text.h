/* Splits, copies, escapes and appends text. */
#ifndef TIDE_BASE_TEXT_H
#define TIDE_BASE_TEXT_H

#include "tide/base/slice.h"

/* Returns s without its first `start` bytes. start is at most s.len. */
static inline struct tide_slice tide_slice_from(struct tide_slice s, size_t start)
{
    return start == 0 ? s : (struct tide_slice){s.ptr + start, s.len - start};
}

/* Returns the text before the first separator, and removes both from *rest. Without a separator,
 * it takes all of *rest. */
static inline struct tide_slice tide_slice_split(struct tide_slice *rest, uint8_t separator)
{
    const uint8_t *end = rest->len > 0 ? memchr(rest->ptr, separator, rest->len) : NULL;
    const struct tide_slice part = {rest->ptr, end != NULL ? (size_t)(end - rest->ptr) : rest->len};

    *rest = tide_slice_from(*rest, part.len < rest->len ? part.len + 1 : part.len);
    return part;
}

/* Copies s to *to, which must have room for it, and advances *to. Returns the copy. */
static inline struct tide_slice tide_slice_copy_to(uint8_t **to, struct tide_slice s)
{
    const struct tide_slice copy = {*to, s.len};

    tide_copy(*to, s.ptr, s.len);
    *to += s.len;
    return copy;
}

/* Returns whether one of the slices equals `wanted`, by linear search. */
static inline bool tide_slices_contain(const struct tide_slice *slices, size_t count,
                                       struct tide_slice wanted)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(slices[i], wanted))
            return true;
    return false;
}

/* Returns whether a list such as "a,b,c" has an item, which is not empty. */
bool tide_comma_list_has(struct tide_slice list, struct tide_slice item);
/* Returns a copy for tide_mem_free(), or NULL if there is no memory. */
char *tide_strdup(const char *text);

/* Appends every byte as %XX, which is safe in any part of a URL. */
void tide_buf_percent_encoded(struct tide_buf *out, struct tide_slice text);
/* Appends text and escapes \, " and line feed, as Prometheus' text format does. */
void tide_buf_escaped(struct tide_buf *out, struct tide_slice text);
/* Appends a number. format is tide_number_format() or one of its variants (number.h). */
void tide_buf_number(struct tide_buf *out, double v, size_t (*format)(double, char *));

#endif
