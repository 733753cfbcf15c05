#include "tide/labels/label_table.h"

#include "tide/base/mem.h"
#include "tide/labels/symbols.h"

#define PAIRS_MAX 4096 /* Labels of one series. */

/* ---- Encoding ---- */

#define PREVIOUS_MAX 32

/* Numbers texts. `unsent` has those that are still to be sent. */
struct dictionary {
    struct tide_symbols symbols;
    /* The numbers in the previous series, by position. The next series often has the same. */
    uint32_t previous[PREVIOUS_MAX];
    struct tide_buf unsent;
    uint64_t unsent_count;
};

struct tide_labels_encoder {
    struct dictionary names, values;
    struct tide_buf series;
    uint64_t series_count;
};

struct tide_labels_encoder *tide_labels_encoder_new(void)
{
    return tide_mem_new(sizeof(struct tide_labels_encoder));
}

static void dictionary_deinit(struct dictionary *d)
{
    tide_symbols_deinit(&d->symbols);
    tide_buf_deinit(&d->unsent);
}

void tide_labels_encoder_free(struct tide_labels_encoder *encoder)
{
    if (encoder == NULL)
        return;
    dictionary_deinit(&encoder->names);
    dictionary_deinit(&encoder->values);
    tide_buf_deinit(&encoder->series);
    tide_mem_free(encoder);
}

/* Appends the number of a text, which is at this position in its series. */
static enum tide_err put_number(struct dictionary *d, size_t position, struct tide_slice text,
                                struct tide_buf *out)
{
    uint32_t *number = &d->previous[position % PREVIOUS_MAX];
    const size_t count = d->symbols.count;

    if (count == 0 || !tide_slice_eq(tide_symbols_text(&d->symbols, *number), text)) {
        const enum tide_err err = tide_symbols_add(&d->symbols, text, number);

        if (err != TIDE_OK)
            return err;
        if (*number == count) {
            tide_buf_bytes(&d->unsent, text);
            d->unsent_count++;
        }
    }
    tide_buf_uvarint(out, *number);
    return TIDE_OK;
}

enum tide_err tide_labels_encoder_add(struct tide_labels_encoder *encoder,
                                      struct tide_labels labels)
{
    tide_buf_uvarint(&encoder->series, labels.count);
    for (size_t i = 0; i < labels.count; i++) {
        enum tide_err err = put_number(&encoder->names, i, labels.pairs[i].name, &encoder->series);

        if (err == TIDE_OK)
            err = put_number(&encoder->values, i, labels.pairs[i].value, &encoder->series);
        if (err != TIDE_OK)
            return err;
    }
    encoder->series_count++;
    return TIDE_OK;
}

size_t tide_labels_encoder_bytes(const struct tide_labels_encoder *encoder)
{
    return encoder->names.unsent.len + encoder->values.unsent.len + encoder->series.len;
}

size_t tide_labels_encoder_memory_bytes(const struct tide_labels_encoder *encoder)
{
    return tide_symbols_bytes(&encoder->names.symbols) + encoder->names.unsent.capacity +
           tide_symbols_bytes(&encoder->values.symbols) + encoder->values.unsent.capacity +
           encoder->series.capacity;
}

static void take_texts(struct dictionary *d, struct tide_buf *out)
{
    tide_buf_uvarint(out, d->unsent_count);
    tide_buf_slice(out, tide_buf_view(&d->unsent));
    d->unsent.len = 0;
    d->unsent_count = 0;
}

enum tide_err tide_labels_encoder_take(struct tide_labels_encoder *encoder, struct tide_buf *out)
{
    if (encoder->names.unsent.failed || encoder->values.unsent.failed || encoder->series.failed)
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
    const size_t added = tide_get_count(r, 1);
    enum tide_err err = tide_mem_grow((void **)texts, capacity, *count + added, sizeof(**texts));

    for (size_t i = 0; err == TIDE_OK && i < added; i++) {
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
