#include "tide/labels/symbols.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

#define SLOTS_MIN 64u
#define SYMBOLS_MAX ((size_t)1 << 31)

struct tide_slice tide_symbols_text(const struct tide_symbols *symbols, size_t number)
{
    const struct tide_symbol *s = &symbols->items[number];

    if (s->len == 0)
        return (struct tide_slice){NULL, 0};
    return (struct tide_slice){symbols->text.ptr + s->at, s->len};
}

/* Returns the slot of a text, or the empty slot where it belongs. */
static uint32_t *find_slot(const struct tide_symbols *symbols, struct tide_slice text)
{
    const size_t mask = symbols->slot_count - 1;
    size_t at = (size_t)tide_hash_keyed(text) & mask;

    while (symbols->slots[at] != 0 &&
           !tide_slice_eq(tide_symbols_text(symbols, symbols->slots[at] - 1), text))
        at = (at + 1) & mask;
    return &symbols->slots[at];
}

static enum tide_err grow_slots(struct tide_symbols *symbols)
{
    const size_t count = symbols->slot_count == 0 ? SLOTS_MIN : symbols->slot_count * 2;
    uint32_t *slots = tide_mem_array(count, sizeof(*slots));

    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_mem_free(symbols->slots);
    symbols->slots = slots;
    symbols->slot_count = count;
    for (size_t i = 0; i < symbols->count; i++)
        *find_slot(symbols, tide_symbols_text(symbols, i)) = (uint32_t)i + 1;
    return TIDE_OK;
}

enum tide_err tide_symbols_add(struct tide_symbols *symbols, struct tide_slice text, uint32_t *out)
{
    enum tide_err err = TIDE_OK;
    uint32_t *slot;

    if (symbols->count * 2 >= symbols->slot_count)
        err = grow_slots(symbols);
    if (err != TIDE_OK)
        return err;
    slot = find_slot(symbols, text);
    if (*slot == 0) {
        if (symbols->count == SYMBOLS_MAX)
            return TIDE_ERR_LIMIT;
        err = tide_mem_grow((void **)&symbols->items, &symbols->capacity, symbols->count + 1,
                            sizeof(*symbols->items));
        if (err != TIDE_OK)
            return err;
        symbols->items[symbols->count] = (struct tide_symbol){symbols->text.len, text.len};
        tide_buf_slice(&symbols->text, text);
        err = tide_buf_ok(&symbols->text);
        if (err != TIDE_OK)
            return err;
        *slot = (uint32_t)++symbols->count;
    }
    *out = *slot - 1;
    return TIDE_OK;
}

bool tide_symbols_find(const struct tide_symbols *symbols, struct tide_slice text, uint32_t *out)
{
    const uint32_t *slot = symbols->slot_count == 0 ? NULL : find_slot(symbols, text);

    if (slot == NULL || *slot == 0)
        return false;
    *out = *slot - 1;
    return true;
}

size_t tide_symbols_bytes(const struct tide_symbols *symbols)
{
    return symbols->text.capacity + symbols->capacity * sizeof(*symbols->items) +
           symbols->slot_count * sizeof(*symbols->slots);
}

void tide_symbols_deinit(struct tide_symbols *symbols)
{
    tide_buf_deinit(&symbols->text);
    tide_mem_free(symbols->items);
    tide_mem_free(symbols->slots);
    *symbols = (struct tide_symbols){.count = 0};
}
