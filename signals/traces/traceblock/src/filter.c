/* The values in the Bloom filters, and the test of a condition against them. */
#include "block_private.h"

/* The seeds of the hashes. A string is hashed with the HASH_KEY of its key as the seed. */
enum { HASH_SERVICE = 1, HASH_NAME, HASH_KEY, HASH_KEY_OF_OTHER_TYPE };

struct collector {
    struct tide_bloom_items *items;
    uint32_t chunk;
};

static enum tide_err hash_add(const struct collector *c, uint64_t hash)
{
    return tide_bloom_add(c->items, tide_bloom_item(hash, c->chunk));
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

enum tide_err tide__traces_items_add(struct tide_traces_decoder *decoder, uint32_t chunk,
                                     struct tide_bloom_items *items, struct tide_diag *diag)
{
    struct collector c = {items, chunk};
    const enum tide_err err = tide_traces_decoder_operations(decoder, operation_add, &c, diag);

    return err == TIDE_OK ? tide_traces_decoder_attributes(decoder, attributes_add, &c, diag) : err;
}

/* ---- Conditions ---- */

struct test {
    const struct tide_block_index_reader *reader;
    const struct tide_traces_chunk_info *chunk;
    enum tide_err err;
};

static bool may_have(struct test *t, struct tide_slice text, uint64_t seed)
{
    bool found = false;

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

enum tide_err tide_traces_chunk_may_match(const struct tide_block_index_reader *reader,
                                          const struct tide_traces_chunk_info *chunk,
                                          const struct tide_span_condition *condition, bool *out)
{
    struct test t = {reader, chunk, TIDE_OK};

    *out = condition->duration_min_ns <= chunk->duration_max_ns &&
           (!condition->is_error || chunk->has_error);
    /* Attributes come first, because they exclude the most chunks. */
    for (size_t i = 0; *out && i < condition->attribute_count; i++)
        *out = may_have_attribute(&t, &condition->attributes[i]);
    *out = *out && (condition->name.len == 0 || may_have(&t, condition->name, HASH_NAME)) &&
           (condition->service.len == 0 || may_have(&t, condition->service, HASH_SERVICE));
    return t.err;
}
