/* Bytes that are compressed while they wait in memory. They are never stored or sent. */
#ifndef TIDE_SCRAPER_PACKED_PRIVATE_H
#define TIDE_SCRAPER_PACKED_PRIVATE_H

#include "tide/base/slice.h"

/* A zeroed one is empty. */
struct tide__packed {
    char *bytes; /* An LZ4 block. */
    uint32_t len, unpacked_len;
};

/* A zeroed one is empty. */
struct tide__packed_list {
    struct tide__packed *items;
    size_t count, capacity;
    size_t bytes, unpacked_bytes; /* The sums for all that were added. */
};

/* Replaces *to by the content of plain, and empties plain. Errors: TIDE_ERR_NO_MEMORY, also if
 * plain has failed; *to is unchanged. */
TIDE_CHECK_RESULT enum tide_err tide__packed_set(struct tide_buf *plain, struct tide__packed *to);
/* Appends the bytes to out, which fails if there is no memory. */
void tide__packed_read(const struct tide__packed *from, struct tide_buf *out);
void tide__packed_deinit(struct tide__packed *packed);

/* Moves the content of plain, if it has any, to a new last item. Errors: those of
 * tide__packed_set(). */
TIDE_CHECK_RESULT enum tide_err tide__packed_list_add(struct tide__packed_list *list,
                                                      struct tide_buf *plain);
void tide__packed_list_deinit(struct tide__packed_list *list);

#endif
