#include "exemplar_series_private.h"

#include "tide/base/mem.h"

/* ---- Texts ---- */

static struct tide_slice text_slice(const struct tide__text *text)
{
    return (struct tide_slice){text->bytes, text->len};
}

static enum tide_err text_take(struct tide__exemplar_table *table, struct tide_slice slice,
                               struct tide__text **out)
{
    const uint64_t hash = tide_hash64(slice, table->seed);
    struct tide__link *link = tide__links_bucket(&table->texts, hash);
    struct tide__text *text;

    while (link != NULL &&
           (link->hash != hash || !tide_slice_eq(text_slice((struct tide__text *)link), slice)))
        link = link->next;
    text = (struct tide__text *)link;
    if (text == NULL) {
        text = tide_mem_new(sizeof(*text) + slice.len);
        if (text == NULL)
            return TIDE_ERR_NO_MEMORY;
        text->link.hash = hash;
        text->len = (uint32_t)slice.len;
        memcpy(text->bytes, slice.ptr, slice.len);
        if (tide__links_add(&table->texts, &text->link) != TIDE_OK) {
            tide_mem_free(text);
            return TIDE_ERR_NO_MEMORY;
        }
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
    table->bytes -= sizeof(*text) + text->len;
    tide__links_remove(&table->texts, &text->link);
    tide_mem_free(text);
}

/* ---- Series ---- */

static size_t series_bytes(size_t label_count)
{
    return sizeof(struct tide__exemplar_series) + 2 * label_count * sizeof(struct tide__text *);
}

static bool has_labels(const struct tide__exemplar_series *series, struct tide_labels labels)
{
    if (series->label_count != labels.count)
        return false;
    for (size_t i = 0; i < labels.count; i++)
        if (!tide_slice_eq(text_slice(series->texts[2 * i]), labels.pairs[i].name) ||
            !tide_slice_eq(text_slice(series->texts[2 * i + 1]), labels.pairs[i].value))
            return false;
    return true;
}

struct tide__exemplar_series *tide__exemplar_series_find(const struct tide__exemplar_table *table,
                                                         struct tide_labels labels)
{
    const uint64_t hash = tide_labels_fingerprint(labels, table->seed);
    struct tide__link *link = tide__links_bucket(&table->series, hash);

    while (link != NULL &&
           (link->hash != hash || !has_labels((struct tide__exemplar_series *)link, labels)))
        link = link->next;
    return (struct tide__exemplar_series *)link;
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
    series->link.hash = tide_labels_fingerprint(labels, table->seed);
    series->label_count = (uint32_t)labels.count;
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        err = text_take(table, labels.pairs[i].name, &series->texts[2 * i]);
        if (err == TIDE_OK)
            err = text_take(table, labels.pairs[i].value, &series->texts[2 * i + 1]);
    }
    if (err == TIDE_OK)
        err = tide__links_add(&table->series, &series->link);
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
    tide__links_remove(&table->series, &series->link);
    tide__exemplar_series_unref(table, series);
}

enum tide_err tide__exemplar_series_labels(const struct tide__exemplar_series *series,
                                           struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label *pairs = tide_arena_new_array(arena, series->label_count, sizeof(*pairs));

    if (pairs == NULL && series->label_count > 0)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < series->label_count; i++)
        pairs[i] = (struct tide_label){text_slice(series->texts[2 * i]),
                                       text_slice(series->texts[2 * i + 1])};
    *out = (struct tide_labels){pairs, series->label_count};
    return TIDE_OK;
}

/* ---- The table ---- */

static void link_free(struct tide__link *link)
{
    tide_mem_free(link); /* The link is the record's first member. */
}

void tide__exemplar_table_deinit(struct tide__exemplar_table *table)
{
    tide__links_deinit(&table->series, link_free);
    tide__links_deinit(&table->texts, link_free);
}
