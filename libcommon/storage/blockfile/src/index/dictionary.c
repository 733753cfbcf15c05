#include "tide/blockfile/dictionary.h"

#include "tide/base/mem.h"

#include <stdlib.h>

#define SLOTS_MIN 64u

void tide_dictionary_deinit(struct tide_dictionary *d)
{
    tide_mem_free(d->entries);
    tide_mem_free(d->slots);
    tide_arena_free(d->texts);
    *d = (struct tide_dictionary){.seed = d->seed};
}

static enum tide_err grow(struct tide_dictionary *d)
{
    const size_t slot_count = d->slot_count == 0 ? SLOTS_MIN : 2 * d->slot_count;
    uint32_t *slots;

    if (d->texts == NULL)
        d->texts = tide_arena_new(0);
    if (d->texts == NULL || slot_count > UINT32_MAX ||
        tide_mem_grow((void **)&d->entries, &d->capacity, slot_count / 2, sizeof(*d->entries)) !=
            TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    slots = tide_mem_array(slot_count, sizeof(*slots));
    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t id = 0; id < d->count; id++) {
        size_t i = d->entries[id].hash & (slot_count - 1);

        while (slots[i] != 0)
            i = (i + 1) & (slot_count - 1);
        slots[i] = (uint32_t)id + 1;
    }
    tide_mem_free(d->slots);
    d->slots = slots;
    d->slot_count = slot_count;
    return TIDE_OK;
}

enum tide_err tide_dictionary_add(struct tide_dictionary *d, const struct tide_label *pair,
                                  uint32_t *id)
{
    const uint64_t hash = tide_label_fingerprint(pair->name, pair->value, d->seed);
    const size_t name_len = pair->name.len, value_len = pair->value.len;
    uint8_t *text;
    size_t i;

    if (2 * d->count >= d->slot_count && grow(d) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    for (i = hash & (d->slot_count - 1); d->slots[i] != 0; i = (i + 1) & (d->slot_count - 1)) {
        *id = d->slots[i] - 1;
        if (d->entries[*id].hash == hash && tide_label_pair_eq(&d->entries[*id].pair, pair))
            return TIDE_OK;
    }
    text = tide_arena_alloc(d->texts, name_len + value_len + 1);
    if (text == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(text, pair->name.ptr, name_len);
    tide_copy(text + name_len, pair->value.ptr, value_len);
    d->text_bytes += name_len + value_len;
    *id = (uint32_t)d->count++;
    d->entries[*id] =
        (struct tide_dictionary_entry){{{text, name_len}, {text + name_len, value_len}}, hash};
    d->slots[i] = *id + 1;
    return TIDE_OK;
}

static int entries_compare(const void *a, const void *b)
{
    return tide_label_pair_cmp(&(*(const struct tide_dictionary_entry *const *)a)->pair,
                               &(*(const struct tide_dictionary_entry *const *)b)->pair);
}

enum tide_err tide_dictionary_sort(const struct tide_dictionary *d, uint32_t **out)
{
    const size_t each = sizeof(const struct tide_dictionary_entry *);
    const struct tide_dictionary_entry **sorted = tide_mem_array(d->count, each);
    uint32_t *ids = tide_mem_array(d->count, sizeof(*ids));

    if (sorted == NULL || ids == NULL) {
        tide_mem_free(sorted);
        tide_mem_free(ids);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < d->count; i++)
        sorted[i] = &d->entries[i];
    qsort(sorted, d->count, each, entries_compare);
    for (size_t i = 0; i < d->count; i++)
        ids[i] = (uint32_t)(sorted[i] - d->entries);
    tide_mem_free(sorted);
    *out = ids;
    return TIDE_OK;
}
