#include "tide/base/top_k.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <string.h>

struct entry {
    uint64_t hash;
    uint64_t owner_hash;
    double weight;
    uint8_t *text; /* The owner, and after it the key. */
    size_t owner_len;
    size_t key_len;
};

struct tide_top_k {
    size_t entries_max;
    size_t value_bytes;
    size_t count;
    uint8_t *values; /* One after the other, in the order of the entries. */
    struct entry entries[];
};

struct tide_top_k *tide_top_k_new(size_t entries_max, size_t value_bytes)
{
    struct tide_top_k *top = tide_mem_new(sizeof(*top) + entries_max * sizeof(struct entry));

    if (top == NULL)
        return NULL;
    TIDE_ASSERT(entries_max >= 2);
    top->entries_max = entries_max;
    top->value_bytes = value_bytes;
    top->values = tide_mem_array(entries_max, value_bytes);
    if (top->values != NULL)
        return top;
    tide_top_k_free(top);
    return NULL;
}

void tide_top_k_free(struct tide_top_k *top)
{
    if (top == NULL)
        return;
    for (size_t i = 0; i < top->count; i++)
        tide_mem_free(top->entries[i].text);
    tide_mem_free(top->values);
    tide_mem_free(top);
}

static struct tide_slice owner_of(const struct entry *entry)
{
    return (struct tide_slice){entry->text, entry->owner_len};
}

static struct tide_slice key_of(const struct entry *entry)
{
    return (struct tide_slice){entry->text + entry->owner_len, entry->key_len};
}

/* Returns where a new key goes: in place of the lightest one of its owner if that has half of the
 * list, else at the end, or in place of the lightest of all if the list is full. */
static size_t place_for(const struct tide_top_k *top, uint64_t owner_hash)
{
    size_t all = 0;
    size_t own = 0;
    size_t own_count = 0;

    for (size_t i = 0; i < top->count; i++) {
        const struct entry *entry = &top->entries[i];

        if (entry->weight < top->entries[all].weight)
            all = i;
        if (entry->owner_hash == owner_hash &&
            (own_count++ == 0 || entry->weight < top->entries[own].weight))
            own = i;
    }
    if (own_count >= top->entries_max / 2)
        return own;
    return top->count < top->entries_max ? top->count : all;
}

static void *add_new(struct tide_top_k *top, struct tide_slice owner, struct tide_slice key,
                     struct entry entry)
{
    const size_t at = place_for(top, entry.owner_hash);
    uint8_t *value = top->values + at * top->value_bytes;

    entry.text = tide_mem_alloc(owner.len + key.len);
    if (entry.text == NULL)
        return NULL;
    tide_copy(entry.text, owner.ptr, owner.len);
    tide_copy(entry.text + owner.len, key.ptr, key.len);
    if (at < top->count) {
        /* The new key may have been replaced itself before, so it begins with the weight that this
         * one had. Otherwise many rare keys would keep a frequent one out for ever. */
        entry.weight += top->entries[at].weight;
        tide_mem_free(top->entries[at].text);
    } else {
        top->count++;
    }
    top->entries[at] = entry;
    memset(value, 0, top->value_bytes);
    return value;
}

void *tide_top_k_add(struct tide_top_k *top, struct tide_slice owner, struct tide_slice key,
                     double weight)
{
    const uint64_t owner_hash = tide_hash64(owner, 0);
    const uint64_t hash = tide_hash64(key, owner_hash);

    for (size_t i = 0; i < top->count; i++) {
        struct entry *entry = &top->entries[i];

        if (entry->hash == hash && tide_slice_eq(owner_of(entry), owner) &&
            tide_slice_eq(key_of(entry), key)) {
            entry->weight += weight;
            return top->values + i * top->value_bytes;
        }
    }
    return add_new(top, owner, key,
                   (struct entry){.hash = hash,
                                  .owner_hash = owner_hash,
                                  .weight = weight,
                                  .owner_len = owner.len,
                                  .key_len = key.len});
}

const void *tide_top_k_at(const struct tide_top_k *top, size_t n, struct tide_slice *owner,
                          struct tide_slice *key)
{
    if (n >= top->count)
        return NULL;
    *owner = owner_of(&top->entries[n]);
    *key = key_of(&top->entries[n]);
    return top->values + n * top->value_bytes;
}

void tide_top_k_demote(struct tide_top_k *top, size_t n)
{
    TIDE_ASSERT(n < top->count);
    top->entries[n].weight = 0;
}
