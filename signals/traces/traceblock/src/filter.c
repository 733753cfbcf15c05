/* The values in the Bloom filters, the ranges of numbers, and the test of a condition against them.
 */
#include "block_private.h"

#include "tide/base/mem.h"

#include <math.h>

/* The seeds of the hashes. A value is hashed with the HASH_KEY of its key as the seed. */
enum { HASH_SERVICE = 1, HASH_NAME, HASH_KEY, HASH_KEY_OF_OTHER_TYPE };

#define BITS_PER_VALUE 4u
/* Looking up a larger set costs as much as searching the chunk. */
#define LOOKED_UP_TEXTS_MAX 64u
/* A chunk has ranges for so many keys, which bounds their share of its size. */
#define RANGES_MAX 64u
/* Longer arrays, such as embeddings, would fill the filter with elements that nobody searches. */
#define ARRAY_BYTES_MAX 1024u

/* The numbers that a key has in a chunk. */
struct range {
    uint64_t key; /* Its hash. */
    double min, max;
};

static const struct tide_page_type ranges_page_type = {.name = "a page of ranges",
                                                       .parse = tide_bytes_page_parse};

static uint64_t number_hash(double number, uint64_t key)
{
    number += 0.0; /* -0 equals 0. */
    return tide_hash64((struct tide_slice){(const uint8_t *)&number, sizeof(number)}, key);
}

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
    bool is_typed; /* It collects numbers and the elements of arrays, too. */
    struct tide_traces_filter *filter;
    struct range ranges[RANGES_MAX];
    size_t range_count;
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

static void range_extend(struct collector *c, uint64_t key, double number)
{
    for (struct range *range = c->ranges; range < c->ranges + c->range_count; range++)
        if (range->key == key) {
            range->min = number < range->min ? number : range->min;
            range->max = number > range->max ? number : range->max;
            return;
        }
    if (c->range_count < RANGES_MAX)
        c->ranges[c->range_count++] = (struct range){key, number, number};
}

static enum tide_err scalar_add(struct collector *c, uint64_t key,
                                const struct tide_attribute_value *value)
{
    const double number = tide_attribute_number(value);

    if (value->type == TIDE_ATTRIBUTE_STRING)
        return hash_add(c, tide_hash64(value->bytes, key));
    if (isnan(number))
        return TIDE_OK;
    range_extend(c, key, number);
    return hash_add(c, number_hash(number, key));
}

static enum tide_err attribute_add(struct collector *c, const struct tide_attribute *a)
{
    const uint64_t key = tide_hash64(a->key, HASH_KEY);
    struct tide_reader elements;
    enum tide_err err = hash_add(c, key);

    if (err != TIDE_OK)
        return err;
    if (!c->is_typed && a->value.type != TIDE_ATTRIBUTE_STRING)
        return hash_add(c, tide_hash64(a->key, HASH_KEY_OF_OTHER_TYPE));
    if (a->value.type != TIDE_ATTRIBUTE_ARRAY)
        return scalar_add(c, key, &a->value);
    if (a->value.bytes.len > ARRAY_BYTES_MAX)
        return hash_add(c, tide_hash64(a->key, HASH_KEY_OF_OTHER_TYPE));
    elements = tide_reader(a->value.bytes);
    for (struct tide_attribute_value element;
         err == TIDE_OK && tide_attribute_value_next(&elements, &element);)
        err = scalar_add(c, key, &element);
    return err;
}

static enum tide_err attributes_add(void *context, struct tide_slice attributes)
{
    struct tide_reader r = tide_reader(attributes);
    enum tide_err err = TIDE_OK;

    for (struct tide_attribute a; err == TIDE_OK && tide_attribute_next(&r, &a);)
        err = attribute_add(context, &a);
    return err;
}

static enum tide_err collect(struct tide_traces_decoder *decoder, struct collector *c,
                             struct tide_diag *diag)
{
    const enum tide_err err = tide_traces_decoder_operations(decoder, operation_add, c, diag);

    return err == TIDE_OK ? tide_traces_decoder_attributes(decoder, attributes_add, c, diag) : err;
}

enum tide_err tide__traces_items_add(struct tide_traces_decoder *decoder,
                                     const struct tide_traces_chunk_info *chunk,
                                     struct tide_bloom_items *items, struct tide_buf *ranges,
                                     struct tide_diag *diag)
{
    struct collector c = {.items = items, .chunk = chunk->number, .is_typed = chunk->is_typed};
    const enum tide_err err = collect(decoder, &c, diag);

    if (chunk->is_typed)
        tide_buf_uvarint(ranges, c.range_count * 3 * sizeof(uint64_t));
    for (size_t i = 0; i < c.range_count; i++) {
        tide_buf_u64(ranges, c.ranges[i].key);
        tide_buf_add(ranges, &c.ranges[i].min, sizeof(double));
        tide_buf_add(ranges, &c.ranges[i].max, sizeof(double));
    }
    return err == TIDE_OK ? tide_buf_ok(ranges) : err;
}

enum tide_err tide__traces_ranges_load(const struct tide_block_index_reader *reader,
                                       const struct tide_traces_chunk_info *chunk,
                                       struct tide_cached_page **page, struct tide_slice *out)
{
    const enum tide_err err =
        tide_page_load(reader->block, &ranges_page_type, chunk->ranges, page, reader->diag);
    struct tide_reader r;

    if (err != TIDE_OK)
        return err;
    r = tide_reader(((struct tide_bytes_page *)*page)->bytes);
    (void)tide_get_slice(&r, chunk->ranges_start);
    *out = tide_get_bytes(&r);
    return r.failed ? tide_block_index_corrupt(reader, "the ranges of a chunk are invalid")
                    : TIDE_OK;
}

enum tide_err tide_traces_filter_new(struct tide_traces_decoder *decoder, uint32_t bytes,
                                     struct tide_traces_filter **out, struct tide_diag *diag)
{
    struct tide_traces_filter *filter = tide_mem_new(sizeof(*filter) + bytes);
    enum tide_err err;

    if (filter == NULL)
        return TIDE_ERR_NO_MEMORY;
    filter->bytes = bytes;
    err = collect(decoder, &(struct collector){.is_typed = true, .filter = filter}, diag);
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

static bool may_have(struct test *t, uint64_t hash)
{
    bool found = false;

    if (t->chunk == NULL)
        return filter_has(t->filter, hash);
    if (t->err == TIDE_OK)
        t->err = tide_bloom_test(t->reader, &t->chunk->filter,
                                 tide_bloom_item(hash, t->chunk->number), &found);
    return found;
}

static bool may_be_in_range(struct test *t, uint64_t key, const struct tide_predicate *leaf)
{
    struct tide_cached_page *page = NULL;
    struct tide_reader ranges = {.failed = false};
    bool overlaps = true;

    if (t->chunk != NULL && t->chunk->is_typed && t->err == TIDE_OK)
        t->err = tide__traces_ranges_load(t->reader, t->chunk, &page, &ranges.rest);
    while (ranges.rest.len > 0) {
        struct range range = {.key = tide_get_u64(&ranges)};

        tide_get_copy(&ranges, &range.min, sizeof(double));
        tide_get_copy(&ranges, &range.max, sizeof(double));
        if (range.key == key)
            overlaps = tide_predicate_allows_range(leaf, range.min, range.max);
    }
    tide_page_unref(page);
    return overlaps && t->err == TIDE_OK;
}

static bool can_look_up(const struct tide_predicate *leaf)
{
    return leaf->op == TIDE_PREDICATE_IN && leaf->text_count <= LOOKED_UP_TEXTS_MAX;
}

static bool may_have_text(struct test *t, const struct tide_predicate *leaf, uint64_t seed)
{
    for (size_t i = 0; i < leaf->text_count; i++)
        if (may_have(t, tide_hash64(leaf->texts[i], seed)))
            return true;
    return false;
}

static bool may_have_attribute(struct test *t, const struct tide_predicate *leaf)
{
    const uint64_t key = tide_hash64(leaf->name, HASH_KEY);
    bool found;

    if (can_look_up(leaf))
        found = may_have_text(t, leaf, key);
    else if (leaf->op == TIDE_PREDICATE_RANGE)
        found = may_have(t, leaf->min == leaf->max ? number_hash(leaf->min, key) : key) &&
                may_be_in_range(t, key, leaf);
    else
        return may_have(t, key);
    return found || may_have(t, tide_hash64(leaf->name, HASH_KEY_OF_OTHER_TYPE));
}

static bool allows_status(const struct tide_predicate *leaf, enum tide_span_status status)
{
    return tide_span_leaf_test(leaf, &(struct tide_span){.status = (uint8_t)status}) !=
           TIDE_TRUTH_NO;
}

/* Returns false if no span of the chunk satisfies a leaf. */
static bool may_hold(struct test *t, const struct tide_predicate *leaf)
{
    const struct tide_traces_chunk_info *chunk = t->chunk;

    switch (leaf->source) {
    case TIDE_SPAN_FIELD_SERVICE:
        return !can_look_up(leaf) || may_have_text(t, leaf, HASH_SERVICE);
    case TIDE_SPAN_FIELD_NAME:
        return !can_look_up(leaf) || may_have_text(t, leaf, HASH_NAME);
    case TIDE_SPAN_FIELD_DURATION:
        return chunk == NULL ||
               tide_predicate_allows_range(leaf, 0, (double)chunk->duration_max_ns);
    case TIDE_SPAN_FIELD_STATUS:
        return chunk == NULL || chunk->has_error || allows_status(leaf, TIDE_SPAN_STATUS_UNSET) ||
               allows_status(leaf, TIDE_SPAN_STATUS_OK);
    default:
        return !tide_span_leaf_is_attribute(leaf) || may_have_attribute(t, leaf);
    }
}

static enum tide_truth leaf_test(void *test, const struct tide_predicate *leaf)
{
    return may_hold(test, leaf) ? TIDE_TRUTH_MAYBE : TIDE_TRUTH_NO;
}

bool tide_traces_filter_may_match(const struct tide_traces_filter *filter,
                                  const struct tide_predicate *condition)
{
    struct test t = {NULL, NULL, filter, TIDE_OK};

    return tide_predicate_test(condition, leaf_test, &t) != TIDE_TRUTH_NO;
}

enum tide_err tide_traces_chunk_may_match(const struct tide_block_index_reader *reader,
                                          const struct tide_traces_chunk_info *chunk,
                                          const struct tide_predicate *condition, bool *out)
{
    struct test t = {reader, chunk, NULL, TIDE_OK};

    *out = tide_predicate_test(condition, leaf_test, &t) != TIDE_TRUTH_NO && t.err == TIDE_OK;
    return t.err;
}
