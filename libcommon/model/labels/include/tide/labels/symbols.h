/* A symbol table: assigns numbers from 0 to strings, in the order in which they are added. */
#ifndef TIDE_LABELS_SYMBOLS_H
#define TIDE_LABELS_SYMBOLS_H

#include "tide/base/slice.h"

/* A zeroed table is empty. */
struct tide_symbols {
    struct tide_buf text;
    struct tide_symbol {
        size_t at; /* Position in text. */
        size_t len;
    } * items;
    size_t count;
    size_t capacity;
    /* Hash table of number + 1; 0 is an empty slot. slot_count is a power of two. */
    uint32_t *slots;
    size_t slot_count;
};

/* Gets the number of a text, which is copied if it is new. Errors: TIDE_ERR_NO_MEMORY;
 * TIDE_ERR_LIMIT, the table has 2^31 texts. */
TIDE_CHECK_RESULT enum tide_err tide_symbols_add(struct tide_symbols *symbols,
                                                 struct tide_slice text, uint32_t *out);
/* Gets the number of a text, or returns false if it was not added. */
bool tide_symbols_find(const struct tide_symbols *symbols, struct tide_slice text, uint32_t *out);
/* Returns a text, borrowed until the next one is added. */
struct tide_slice tide_symbols_text(const struct tide_symbols *symbols, size_t number);
/* Returns the memory that the table has allocated. */
size_t tide_symbols_bytes(const struct tide_symbols *symbols);
void tide_symbols_deinit(struct tide_symbols *symbols);

#endif
