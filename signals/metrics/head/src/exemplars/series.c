/* The table of the series that have exemplars, with their labels. */
#include "exemplar_series_private.h"

#include "tide/base/mem.h"

/* ---- Texts ---- */

static enum tide_err text_take(struct tide__exemplar_table *table, struct tide_slice slice,
                               struct tide__text **out)
{
    struct tide__text *text = tide_map_get(&table->texts, slice);

    if (text == NULL) {
        text = tide_map_add(&table->texts, slice, sizeof(*text));
        if (text == NULL)
            return TIDE_ERR_NO_MEMORY;
        table->bytes += sizeof(*text) + slice.len;
    }
    text->uses++;
    *out = text;
    return TIDE_OK;
}

static void text_drop(struct tide__exemplar_table *table, struct tide__text *text)
{
    if (text == NULL || --text->uses > 0)
        return;
    table->bytes -= sizeof(*text) + text->node.key.len;
    tide_map_remove(&table->texts, &text->node);
    tide_mem_free(text);
}

/* ---- Series ---- */

static size_t series_bytes(size_t label_count)
{
    return sizeof(struct tide__exemplar_series) + 2 * label_count * sizeof(struct tide__text *);
}

/* The seed is secret, so that senders cannot choose labels with the same identity. */
static struct tide_hash128 identity_of(struct tide_labels labels)
{
    const struct tide_slice none = TIDE_SLICE("");

    return tide_labels_identity(none, labels, tide_hash_keyed(none));
}

struct tide__exemplar_series *tide__exemplar_series_find(const struct tide__exemplar_table *table,
                                                         struct tide_labels labels)
{
    const struct tide_hash128 identity = identity_of(labels);

    return tide_map_get(&table->series, TIDE_MAP_KEY(identity));
}

static void series_free(struct tide__exemplar_table *table, struct tide__exemplar_series *series)
{
    for (size_t i = 0; i < 2 * (size_t)series->label_count; i++)
        text_drop(table, series->texts[i]);
    table->bytes -= series_bytes(series->label_count);
    tide_mem_free(series);
}

enum tide_err tide__exemplar_series_add(struct tide__exemplar_table *table,
                                        struct tide_labels labels,
                                        struct tide__exemplar_series **out)
{
    struct tide__exemplar_series *series = tide_mem_new(series_bytes(labels.count));
    enum tide_err err = TIDE_OK;

    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    table->bytes += series_bytes(labels.count);
    series->identity = identity_of(labels);
    series->label_count = (uint32_t)labels.count;
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        err = text_take(table, labels.pairs[i].name, &series->texts[2 * i]);
        if (err == TIDE_OK)
            err = text_take(table, labels.pairs[i].value, &series->texts[2 * i + 1]);
    }
    if (err == TIDE_OK)
        err = tide_map_insert(&table->series, &series->node, TIDE_MAP_KEY(series->identity));
    if (err != TIDE_OK) {
        series_free(table, series);
        return err;
    }
    series->refs = 1;
    *out = series;
    return TIDE_OK;
}

void tide__exemplar_series_unref(struct tide__exemplar_table *table,
                                 struct tide__exemplar_series *series)
{
    if (--series->refs == 0)
        series_free(table, series);
}

void tide__exemplar_series_remove(struct tide__exemplar_table *table,
                                  struct tide__exemplar_series *series)
{
    tide_map_remove(&table->series, &series->node);
    tide__exemplar_series_unref(table, series);
}

enum tide_err tide__exemplar_series_labels(const struct tide__exemplar_series *series,
                                           struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label *pairs = tide_arena_new_array(arena, series->label_count, sizeof(*pairs));

    if (pairs == NULL && series->label_count > 0)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < series->label_count; i++)
        pairs[i] =
            (struct tide_label){series->texts[2 * i]->node.key, series->texts[2 * i + 1]->node.key};
    *out = (struct tide_labels){pairs, series->label_count};
    return TIDE_OK;
}

/* ---- The table ---- */

void tide__exemplar_table_deinit(struct tide__exemplar_table *table)
{
    tide_map_clear(&table->series, tide_mem_free);
    tide_map_clear(&table->texts, tide_mem_free);
}
