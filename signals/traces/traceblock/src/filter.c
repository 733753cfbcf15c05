/* The values in the Bloom filters, and the test of a condition against them. */
#include "block_private.h"

#include "tide/base/mem.h"

/* The seeds of the hashes. A string is hashed with the HASH_KEY of its key as the seed. */
enum { HASH_SERVICE = 1, HASH_NAME, HASH_KEY, HASH_KEY_OF_OTHER_TYPE };

#define BITS_PER_VALUE 4u

struct tide_traces_filter {
    uint32_t bytes;
    uint8_t bits[];
};

/* Returns the i-th bit of a value, by double hashing. */
static uint64_t bit_of(const struct tide_traces_filter *filter, uint64_t hash, uint32_t i)
{
    return (uint64_t)(uint32_t)(hash + i * (hash >> 32)) * filter->bytes >> 29;
}

/* It has either items and a chunk, or a filter. */
struct collector {
    struct tide_bloom_items *items;
    uint32_t chunk;
    struct tide_traces_filter *filter;
};

static enum tide_err hash_add(const struct collector *c, uint64_t hash)
{
    if (c->filter == NULL)
        return tide_bloom_add(c->items, tide_bloom_item(hash, c->chunk));
    for (uint32_t i = 0; i < BITS_PER_VALUE; i++) {
        const uint64_t bit = bit_of(c->filter, hash, i);

        c->filter->bits[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
    return TIDE_OK;
}

static enum tide_err operation_add(void *context, const struct tide_span_operation *operation)
{
    const enum tide_err err = hash_add(context, tide_hash64(operation->service, HASH_SERVICE));

    return err == TIDE_OK ? hash_add(context, tide_hash64(operation->name, HASH_NAME)) : err;
}

static enum tide_err attributes_add(void *context, struct tide_slice attributes)
{
    struct tide_reader r = tide_reader(attributes);
    struct tide_attribute a;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_attribute_next(&r, &a)) {
        const uint64_t key = tide_hash64(a.key, HASH_KEY);

        err = hash_add(context, key);
        if (err == TIDE_OK)
            err = hash_add(context, a.value.type == TIDE_ATTRIBUTE_STRING
                                        ? tide_hash64(a.value.bytes, key)
                                        : tide_hash64(a.key, HASH_KEY_OF_OTHER_TYPE));
    }
    return err;
}

static enum tide_err collect(struct tide_traces_decoder *decoder, struct collector c,
                             struct tide_diag *diag)
{
    const enum tide_err err = tide_traces_decoder_operations(decoder, operation_add, &c, diag);

    return err == TIDE_OK ? tide_traces_decoder_attributes(decoder, attributes_add, &c, diag) : err;
}

enum tide_err tide__traces_items_add(struct tide_traces_decoder *decoder, uint32_t chunk,
                                     struct tide_bloom_items *items, struct tide_diag *diag)
{
    return collect(decoder, (struct collector){items, chunk, NULL}, diag);
}

enum tide_err tide_traces_filter_new(struct tide_traces_decoder *decoder, uint32_t bytes,
                                     struct tide_traces_filter **out, struct tide_diag *diag)
{
    struct tide_traces_filter *filter = tide_mem_new(sizeof(*filter) + bytes);
    enum tide_err err;

    if (filter == NULL)
        return TIDE_ERR_NO_MEMORY;
    filter->bytes = bytes;
    err = collect(decoder, (struct collector){NULL, 0, filter}, diag);
    if (err == TIDE_OK)
        *out = filter;
    else
        tide_mem_free(filter);
    return err;
}

/* ---- Conditions ---- */

/* It has either a reader and a chunk, or a filter. */
struct test {
    const struct tide_block_index_reader *reader;
    const struct tide_traces_chunk_info *chunk;
    const struct tide_traces_filter *filter;
    enum tide_err err;
};

static bool filter_has(const struct tide_traces_filter *filter, uint64_t hash)
{
    for (uint32_t i = 0; i < BITS_PER_VALUE; i++) {
        const uint64_t bit = bit_of(filter, hash, i);

        if ((filter->bits[bit / 8] >> bit % 8 & 1) == 0)
            return false;
    }
    return true;
}

static bool may_have(struct test *t, struct tide_slice text, uint64_t seed)
{
    bool found = false;

    if (t->filter != NULL)
        return filter_has(t->filter, tide_hash64(text, seed));
    if (t->err == TIDE_OK)
        t->err =
            tide_bloom_test(t->reader, &t->chunk->filter,
                            tide_bloom_item(tide_hash64(text, seed), t->chunk->number), &found);
    return found;
}

static bool may_have_attribute(struct test *t, const struct tide_attribute *a)
{
    if (a->value.type != TIDE_ATTRIBUTE_STRING)
        return may_have(t, a->key, HASH_KEY);
    return may_have(t, a->value.bytes, tide_hash64(a->key, HASH_KEY)) ||
           may_have(t, a->key, HASH_KEY_OF_OTHER_TYPE);
}

/* Attributes come first, because they exclude the most chunks. */
static bool may_have_values(struct test *t, const struct tide_span_condition *condition)
{
    for (size_t i = 0; i < condition->attribute_count; i++)
        if (!may_have_attribute(t, &condition->attributes[i]))
            return false;
    return (condition->name.len == 0 || may_have(t, condition->name, HASH_NAME)) &&
           (condition->service.len == 0 || may_have(t, condition->service, HASH_SERVICE));
}

bool tide_traces_filter_may_match(const struct tide_traces_filter *filter,
                                  const struct tide_span_condition *condition)
{
    return may_have_values(&(struct test){NULL, NULL, filter, TIDE_OK}, condition);
}

enum tide_err tide_traces_chunk_may_match(const struct tide_block_index_reader *reader,
                                          const struct tide_traces_chunk_info *chunk,
                                          const struct tide_span_condition *condition, bool *out)
{
    struct test t = {reader, chunk, NULL, TIDE_OK};

    *out = condition->duration_min_ns <= chunk->duration_max_ns &&
           (!condition->is_error || chunk->has_error) && may_have_values(&t, condition);
    return t.err;
}
