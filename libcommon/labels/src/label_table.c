#include "tide/labels/label_table.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define PAIRS_MAX 4096 /* Labels of one series. */

/* ---- Encoding ---- */

/* Finds the number of a text: a hash table with open addressing, whose slots hold the number plus
 * one. */
struct dictionary {
    struct tide_slice *texts; /* In the encoder's arena. */
    size_t count, capacity;
    uint32_t *slots;
    size_t slot_count; /* A power of two. */
    struct tide_buf fresh;
    uint64_t fresh_count;
};

/* The labels of the previous series, by position. Those of the next series are often the same. */
#define NEAR_MAX 32
struct near {
    struct tide_slice name, value;
    uint32_t name_id, value_id;
};

struct tide_labels_encoder {
    struct dictionary names, values;
    struct near near[NEAR_MAX];
    struct tide_arena *arena;
    struct tide_buf series;
    uint64_t series_count;
};

struct tide_labels_encoder *tide_labels_encoder_new(void)
{
    struct tide_labels_encoder *encoder = tide_mem_new(sizeof(*encoder));

    if (encoder == NULL)
        return NULL;
    encoder->arena = tide_arena_new(0);
    if (encoder->arena == NULL) {
        tide_mem_free(encoder);
        return NULL;
    }
    return encoder;
}

static void dictionary_deinit(struct dictionary *d)
{
    tide_mem_free(d->texts);
    tide_mem_free(d->slots);
    tide_buf_deinit(&d->fresh);
}

void tide_labels_encoder_free(struct tide_labels_encoder *encoder)
{
    if (encoder == NULL)
        return;
    dictionary_deinit(&encoder->names);
    dictionary_deinit(&encoder->values);
    tide_buf_deinit(&encoder->series);
    tide_arena_free(encoder->arena);
    tide_mem_free(encoder);
}

static enum tide_err dictionary_grow(struct dictionary *d)
{
    const size_t count = d->slot_count == 0 ? 256 : d->slot_count * 2;
    uint32_t *slots = tide_mem_array(count, sizeof(*slots));

    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < d->count; i++) {
        size_t at = tide_hash64(d->texts[i], 0) & (count - 1);

        while (slots[at] != 0)
            at = (at + 1) & (count - 1);
        slots[at] = (uint32_t)i + 1;
    }
    tide_mem_free(d->slots);
    d->slots = slots;
    d->slot_count = count;
    return TIDE_OK;
}

static enum tide_err dictionary_number(struct dictionary *d, struct tide_arena *arena,
                                       struct tide_slice text, uint32_t *out)
{
    enum tide_err err = TIDE_OK;
    size_t at;

    if (d->count * 2 >= d->slot_count)
        err = dictionary_grow(d);
    if (err != TIDE_OK)
        return err;
    for (at = tide_hash64(text, 0) & (d->slot_count - 1); d->slots[at] != 0;
         at = (at + 1) & (d->slot_count - 1)) {
        if (tide_slice_eq(d->texts[d->slots[at] - 1], text)) {
            *out = d->slots[at] - 1;
            return TIDE_OK;
        }
    }
    err = tide_mem_grow((void **)&d->texts, &d->capacity, d->count + 1, sizeof(*d->texts));
    if (err != TIDE_OK)
        return err;
    d->texts[d->count] = tide_arena_copy(arena, text);
    if (d->texts[d->count].ptr == NULL && text.len > 0)
        return TIDE_ERR_NO_MEMORY;
    d->slots[at] = (uint32_t)d->count + 1;
    *out = (uint32_t)d->count++;
    tide_buf_bytes(&d->fresh, text);
    d->fresh_count++;
    return TIDE_OK;
}

enum tide_err tide_labels_encoder_add(struct tide_labels_encoder *encoder,
                                      struct tide_labels labels)
{
    tide_buf_uvarint(&encoder->series, labels.count);
    for (size_t i = 0; i < labels.count; i++) {
        struct near beyond = {.name_id = 0};
        struct near *near = i < NEAR_MAX ? &encoder->near[i] : &beyond;
        enum tide_err err = TIDE_OK;

        if (near->name.ptr == NULL || !tide_slice_eq(near->name, labels.pairs[i].name)) {
            err = dictionary_number(&encoder->names, encoder->arena, labels.pairs[i].name,
                                    &near->name_id);
            if (err == TIDE_OK)
                near->name = encoder->names.texts[near->name_id];
        }
        if (err == TIDE_OK &&
            (near->value.ptr == NULL || !tide_slice_eq(near->value, labels.pairs[i].value))) {
            err = dictionary_number(&encoder->values, encoder->arena, labels.pairs[i].value,
                                    &near->value_id);
            if (err == TIDE_OK)
                near->value = encoder->values.texts[near->value_id];
        }
        if (err != TIDE_OK)
            return err;
        tide_buf_uvarint(&encoder->series, near->name_id);
        tide_buf_uvarint(&encoder->series, near->value_id);
    }
    encoder->series_count++;
    return TIDE_OK;
}

size_t tide_labels_encoder_bytes(const struct tide_labels_encoder *encoder)
{
    return encoder->names.fresh.len + encoder->values.fresh.len + encoder->series.len;
}

static void take_texts(struct dictionary *d, struct tide_buf *out)
{
    tide_buf_uvarint(out, d->fresh_count);
    tide_buf_slice(out, tide_buf_view(&d->fresh));
    d->fresh.len = 0;
    d->fresh_count = 0;
}

enum tide_err tide_labels_encoder_take(struct tide_labels_encoder *encoder, struct tide_buf *out)
{
    if (encoder->names.fresh.failed || encoder->values.fresh.failed || encoder->series.failed)
        return TIDE_ERR_NO_MEMORY;
    take_texts(&encoder->names, out);
    take_texts(&encoder->values, out);
    tide_buf_uvarint(out, encoder->series_count);
    tide_buf_slice(out, tide_buf_view(&encoder->series));
    encoder->series.len = 0;
    encoder->series_count = 0;
    return tide_buf_ok(out);
}

/* ---- The table ---- */

void tide_label_table_deinit(struct tide_label_table *table)
{
    tide_mem_free(table->names);
    tide_mem_free(table->values);
    tide_mem_free(table->pairs);
    tide_mem_free(table->ends);
    tide_arena_free(table->texts);
    *table = (struct tide_label_table){0};
}

size_t tide_label_table_bytes(const struct tide_label_table *table)
{
    return (table->name_capacity + table->value_capacity) * sizeof(struct tide_slice) +
           table->pair_capacity * sizeof(*table->pairs) +
           table->series_capacity * sizeof(*table->ends) +
           (table->texts == NULL ? 0 : tide_arena_bytes(table->texts));
}

static enum tide_err add_texts(struct tide_label_table *table, struct tide_reader *r,
                               struct tide_slice **texts, size_t *count, size_t *capacity)
{
    const size_t fresh = tide_get_count(r, 1);
    enum tide_err err = tide_mem_grow((void **)texts, capacity, *count + fresh, sizeof(**texts));

    for (size_t i = 0; err == TIDE_OK && i < fresh; i++) {
        const struct tide_slice text = tide_get_bytes(r);

        (*texts)[*count] = table->borrows ? text : tide_arena_copy(table->texts, text);
        if ((*texts)[(*count)++].len != text.len)
            err = TIDE_ERR_NO_MEMORY;
    }
    return err == TIDE_OK && *count > UINT32_MAX ? TIDE_ERR_CORRUPT : err;
}

static enum tide_err add_series(struct tide_label_table *table, struct tide_reader *r)
{
    const size_t count = tide_get_count(r, 2);
    enum tide_err err = count > PAIRS_MAX
                            ? TIDE_ERR_CORRUPT
                            : tide_mem_grow((void **)&table->pairs, &table->pair_capacity,
                                            table->pair_count + count, sizeof(*table->pairs));

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint64_t name = tide_get_uvarint(r), value = tide_get_uvarint(r);

        if (name >= table->name_count || value >= table->value_count)
            return TIDE_ERR_CORRUPT;
        table->pairs[table->pair_count++] =
            (struct tide_label_pair){(uint32_t)name, (uint32_t)value};
    }
    if (err == TIDE_OK)
        table->ends[table->series_count++] = table->pair_count;
    return err;
}

enum tide_err tide_label_table_add(struct tide_label_table *table, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    size_t count = 0;
    enum tide_err err;

    if (table->texts == NULL && !table->borrows) {
        table->texts = tide_arena_new(0);
        if (table->texts == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    err = add_texts(table, &r, &table->names, &table->name_count, &table->name_capacity);
    if (err == TIDE_OK)
        err = add_texts(table, &r, &table->values, &table->value_count, &table->value_capacity);
    if (err == TIDE_OK) {
        count = tide_get_count(&r, 1);
        err = tide_mem_grow((void **)&table->ends, &table->series_capacity,
                            table->series_count + count, sizeof(*table->ends));
    }
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = add_series(table, &r);
    return err == TIDE_OK ? tide_get_end(&r) : err;
}

static size_t pairs_start(const struct tide_label_table *table, size_t series)
{
    return series == 0 ? 0 : table->ends[series - 1];
}

enum tide_err tide_label_table_get(const struct tide_label_table *table, size_t series,
                                   struct tide_arena *arena, struct tide_labels *out)
{
    const size_t start = pairs_start(table, series);
    const size_t count = table->ends[series] - start;
    struct tide_label *pairs = tide_arena_alloc(arena, count * sizeof(*pairs));

    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        pairs[i] = (struct tide_label){table->names[table->pairs[start + i].name],
                                       table->values[table->pairs[start + i].value]};
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

struct tide_slice tide_label_table_value(const struct tide_label_table *table, size_t series,
                                         struct tide_slice name)
{
    size_t number = 0;

    /* A selection has some dozen names. */
    while (number < table->name_count && !tide_slice_eq(table->names[number], name))
        number++;
    for (size_t i = pairs_start(table, series);
         number < table->name_count && i < table->ends[series]; i++)
        if (table->pairs[i].name == number)
            return table->values[table->pairs[i].value];
    return (struct tide_slice){NULL, 0};
}
