/* Lists names and values, and computes statistics. */
#include "series_ref_set_private.h"

#include <roaring/roaring.h>
#include <stdlib.h>

/* Packing is not worth it for fewer bytes of removed series. With their postings and their part
 * of the series table, they take two to three times as much. */
#define SPARSE_BYTES_MIN ((uint64_t)4 << 10)
/* An index is sparse if it has more than one removed series for so many others. Then a compaction
 * copies at most this many series for each removal. */
#define SPARSE_RATIO 4u
/* Values that are searched together. */
#define TOGETHER 16u

/* Returns a zeroed bitmap of count bits, or NULL if there is no memory. */
static uint8_t *bits_new(size_t count)
{
    return tide_mem_new(count / 8 + 1);
}

/* Sets a bit, and returns whether it was clear before. */
static bool bit_take(uint8_t *bits, uint32_t i)
{
    uint8_t bit = (uint8_t)(1u << (i % 8));
    bool fresh = (bits[i / 8] & bit) == 0;

    bits[i / 8] |= bit;
    return fresh;
}

static bool bit_has(const uint8_t *bits, uint32_t i)
{
    return (bits[i / 8] >> (i % 8) & 1) != 0;
}

static void all_names(const struct tide_index *index, tide_string_sink sink, void *context)
{
    for (uint32_t id = 0; id < index->symbols.name_count; id++) {
        const struct tide__name *name = tide__name_at(&index->symbols, id);

        if (name->live_series > 0 && !sink(context, name->text))
            return;
    }
}

/* Lists the names of some series. Few shapes have to be read, because series share them. */
static enum tide_err names_of(const struct tide_index *index, const struct tide_index_refs *refs,
                              tide_string_sink sink, void *context)
{
    uint8_t *shapes = bits_new(index->symbols.shape_count);
    uint8_t *names = bits_new(index->symbols.name_count);
    bool go_on = true;
    enum tide_err err = shapes == NULL || names == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < refs->count && go_on; i++) {
        struct tide__label_list list = tide__label_list(index, refs->refs[i]);

        if (!bit_take(shapes, list.shape))
            continue;
        for (uint32_t k = 0; k < list.count && go_on; k++)
            if (bit_take(names, list.name_ids[k]))
                go_on = sink(context, tide__name_at(&index->symbols, list.name_ids[k])->text);
    }
    tide_mem_free(shapes);
    tide_mem_free(names);
    return err;
}

static void all_values(const struct tide_index *index, const struct tide__name *name,
                       tide_string_sink sink, void *context)
{
    for (uint32_t id = 0; id < name->value_count; id++)
        if (tide__value_at(name, id)->postings != 0 &&
            !sink(context, tide__value_text(&index->symbols, name, id)))
            return;
}

/* Returns whether series have a value, and is_known() (NULL: never) returns false for it. */
static bool is_unknown(const struct tide_index *index, const struct tide__name *name, uint32_t id,
                       tide_string_sink is_known, void *context)
{
    return tide__value_at(name, id)->postings != 0 &&
           (is_known == NULL || !is_known(context, tide__value_text(&index->symbols, name, id)));
}

static bool has_unknown_name(const struct tide_index *index, tide_string_sink is_known,
                             void *context)
{
    for (uint32_t id = 0; id < index->symbols.name_count; id++) {
        const struct tide__name *name = tide__name_at(&index->symbols, id);

        if (name->live_series > 0 && !is_known(context, name->text))
            return true;
    }
    return false;
}

bool tide_index_has_unknown(const struct tide_index *index, struct tide_slice name,
                            tide_string_sink is_known, void *context)
{
    const struct tide__name *entry;
    uint32_t name_id;

    if (name.len == 0)
        return has_unknown_name(index, is_known, context);
    name_id = tide__name_find(&index->symbols, name);
    if (name_id == TIDE_INDEX_NONE)
        return false;
    entry = tide__name_at(&index->symbols, name_id);
    for (uint32_t id = 0; id < entry->value_count; id++)
        if (is_unknown(index, entry, id, is_known, context))
            return true;
    return false;
}

/* A search for the values that selected series have. */
struct search {
    const struct tide_index *index;
    const struct tide_index_refs *refs; /* The selected series; NULL: all. */
    /* One bit for each reference; NULL if all are selected, or if few references have a series.
     * Only the first `marked` of refs have theirs: most searches end before they come to the
     * others. */
    uint8_t *selected;
    size_t marked;
    uint32_t name_id;
    const struct tide__name *name;
    uint8_t *seen; /* One bit for each value that was found. */
    const struct tide_index_filter *wanted;
    size_t looks; /* How many series may still be looked at. */
    bool stopped; /* The receiver wants no more. */
};

static enum tide_err search_init(struct search *s, const struct tide_index *index,
                                 const struct tide_index_refs *refs, uint32_t name_id,
                                 const struct tide_index_filter *wanted)
{
    const struct tide__name *name = tide__name_at(&index->symbols, name_id);
    const bool has_bits = refs != NULL && tide__refs_are_dense(index);

    *s = (struct search){.index = index,
                         .refs = refs,
                         .selected = has_bits ? bits_new(index->ref_count) : NULL,
                         .name_id = name_id,
                         .name = name,
                         .seen = bits_new(name->value_count),
                         .wanted = wanted};
    return (has_bits && s->selected == NULL) || s->seen == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static void search_deinit(struct search *s)
{
    tide_mem_free(s->selected);
    tide_mem_free(s->seen);
}

static void found(struct search *s, uint32_t id, bool is_wanted)
{
    const tide_string_sink sink = is_wanted ? s->wanted->give : s->wanted->note;

    if (bit_take(s->seen, id) &&
        !sink(s->wanted->context, tide__value_text(&s->index->symbols, s->name, id)))
        s->stopped = true;
}

/* Goes through the selected series that have a value. */
struct cursor {
    struct tide__postings_view view;
    roaring_uint32_iterator_t it; /* If the view is a bitmap. */
    uint32_t at;                  /* Number of references that were taken. */
    uint32_t ref;                 /* The current series, or TIDE_INDEX_NONE. */
};

/* Returns the next series of the value, or TIDE_INDEX_NONE. */
static uint32_t next_ref(struct cursor *c)
{
    if (c->at == c->view.count)
        return TIDE_INDEX_NONE;
    if (c->view.bitmap == NULL)
        return c->view.refs[c->at++];
    if (c->at++ > 0)
        roaring_advance_uint32_iterator(&c->it);
    return c->it.current_value;
}

static bool is_selected(struct search *s, uint32_t ref)
{
    if (s->refs == NULL)
        return true;
    if (s->selected == NULL)
        return s->refs->count > 0 &&
               bsearch(&ref, s->refs->refs, s->refs->count, sizeof(ref), tide__id_cmp) != NULL;
    while (s->marked < s->refs->count && s->refs->refs[s->marked] <= ref)
        (void)bit_take(s->selected, s->refs->refs[s->marked++]);
    return bit_has(s->selected, ref);
}

/* Moves to the next selected series. Finds none once too many series were looked at. */
static void cursor_move(struct search *s, struct cursor *c)
{
    do {
        c->ref = s->looks == 0 ? TIDE_INDEX_NONE : next_ref(c);
        s->looks -= c->ref != TIDE_INDEX_NONE;
    } while (c->ref != TIDE_INDEX_NONE && !is_selected(s, c->ref));
}

/* Moves to the first selected series, and fetches what is_wanted() will read of it. */
static void cursor_begin(struct search *s, struct cursor *c)
{
    c->at = 0;
    if (c->view.bitmap != NULL)
        roaring_init_iterator(c->view.bitmap, &c->it);
    cursor_move(s, c);
    if (c->ref != TIDE_INDEX_NONE && s->wanted->fetch != NULL)
        s->wanted->fetch(s->wanted->context, c->ref);
}

/* Gives the value if one of its selected series is wanted, and otherwise notes it. */
static void search_value(struct search *s, uint32_t id, struct cursor *c)
{
    const struct tide_index_filter *wanted = s->wanted;
    const bool selected = c->ref != TIDE_INDEX_NONE;

    while (c->ref != TIDE_INDEX_NONE && wanted->is_wanted != NULL &&
           !wanted->is_wanted(wanted->context, c->ref))
        cursor_move(s, c);
    if (c->ref != TIDE_INDEX_NONE || (selected && s->looks > 0))
        found(s, id, c->ref != TIDE_INDEX_NONE);
}

/* Finds the next values that series have and that the caller does not know yet, beginning with
 * *next. Returns how many there are. */
static uint32_t next_values(struct search *s, uint32_t *next, uint32_t ids[TOGETHER])
{
    const struct tide_index_filter *wanted = s->wanted;
    uint32_t count = 0;

    for (; *next < s->name->value_count && count < TOGETHER; ++*next)
        if (is_unknown(s->index, s->name, *next, wanted->is_known, wanted->context))
            ids[count++] = *next;
    return count;
}

/* Looks for a series of each value. Usually one of the first is selected, so this takes much less
 * time than reading the labels of all selected series. Most of that time is waiting for memory, so
 * the first series of several values are fetched together. Returns false after scanned_max series:
 * values are then missing. */
static bool search_postings(struct search *s, size_t scanned_max)
{
    struct cursor cursors[TOGETHER];
    uint32_t ids[TOGETHER];
    uint32_t next = 0, here;

    s->looks = scanned_max;
    while (s->looks > 0 && !s->stopped && (here = next_values(s, &next, ids)) > 0) {
        for (uint32_t i = 0; i < here; i++) {
            struct tide__postings_view *view = &cursors[i].view;

            tide__postings_view(&s->index->postings, tide__value_at(s->name, ids[i])->postings,
                                view);
            __builtin_prefetch(view->bitmap != NULL ? (const void *)view->bitmap : view->refs);
        }
        for (uint32_t i = 0; i < here; i++)
            cursor_begin(s, &cursors[i]);
        for (uint32_t i = 0; i < here && !s->stopped; i++)
            search_value(s, ids[i], &cursors[i]);
    }
    return s->looks > 0 || s->stopped;
}

static void search_series(struct search *s)
{
    for (size_t i = 0; i < s->refs->count && !s->stopped; i++) {
        uint32_t id = tide_index_value_id(s->index, s->refs->refs[i], s->name_id);

        if (id != TIDE_INDEX_NONE)
            found(s, id, true);
    }
}

static enum tide_err values_of(const struct tide_index *index, const struct tide_index_refs *refs,
                               uint32_t name_id, tide_string_sink sink, void *context)
{
    const struct tide_index_filter all = {.give = sink, .context = context};
    struct search search;
    enum tide_err err = search_init(&search, index, refs, name_id, &all);

    if (err == TIDE_OK && !search_postings(&search, refs->count))
        search_series(&search);
    search_deinit(&search);
    return err;
}

enum tide_err tide_index_list_filtered(const struct tide_index *index,
                                       const struct tide_index_refs *refs, struct tide_slice name,
                                       const struct tide_index_filter *wanted, size_t scanned_max,
                                       bool *complete)
{
    const uint32_t name_id = tide__name_find(&index->symbols, name);
    struct search search;
    enum tide_err err;

    *complete = true;
    if (name_id == TIDE_INDEX_NONE)
        return TIDE_OK;
    err = search_init(&search, index, refs, name_id, wanted);
    if (err == TIDE_OK)
        *complete = search_postings(&search, scanned_max);
    search_deinit(&search);
    return err;
}

enum tide_err tide_index_list(const struct tide_index *index, struct tide_slice name,
                              const struct tide_matcher *matchers, size_t count,
                              struct tide_query_limits *limits, const struct tide_index_lock *lock,
                              tide_string_sink sink, void *context)
{
    const uint32_t name_id =
        name.len == 0 ? TIDE_INDEX_NONE : tide__name_find(&index->symbols, name);
    struct tide_index_refs refs;
    enum tide_err err;

    if (name.len > 0 && name_id == TIDE_INDEX_NONE)
        return TIDE_OK;
    if (count == 0) {
        if (name.len == 0)
            all_names(index, sink, context);
        else
            all_values(index, tide__name_at(&index->symbols, name_id), sink, context);
        return TIDE_OK;
    }
    err = tide_index_select(index, matchers, count, limits, lock, &refs);
    if (err != TIDE_OK)
        return err;
    err = name.len == 0 ? names_of(index, &refs, sink, context)
                        : values_of(index, &refs, name_id, sink, context);
    tide_index_refs_deinit(&refs);
    return err;
}

/* Lists the pairs of one name. Returns false if sink wants no more. */
static bool pairs_of(const struct tide_index *index, const struct tide__name *name,
                     tide_index_pair_sink sink, void *context)
{
    for (uint32_t id = 0; id < name->value_count; id++) {
        const struct tide__value *value = tide__value_at(name, id);
        uint32_t series = tide__postings_count(&index->postings, value->postings);

        if (series > 0 &&
            !sink(context, name->text, tide__text_at(&index->symbols, value->text), series))
            return false;
    }
    return true;
}

/* Returns the handle of the postings of a label pair, which is 0 if no series has the pair. */
static uint32_t pair_postings(const struct tide_index *index, struct tide_slice name,
                              struct tide_slice value)
{
    const uint32_t name_id = tide__name_find(&index->symbols, name);
    const struct tide__name *entry;
    uint32_t id;

    if (name_id == TIDE_INDEX_NONE)
        return 0;
    entry = tide__name_at(&index->symbols, name_id);
    id = tide__value_find(&index->symbols, entry, value);
    return id == TIDE_INDEX_NONE ? 0 : tide__value_at(entry, id)->postings;
}

uint32_t tide_index_pair_count(const struct tide_index *index, struct tide_slice name,
                               struct tide_slice value)
{
    return tide__postings_count(&index->postings, pair_postings(index, name, value));
}

uint32_t tide_index_pair_newest(const struct tide_index *index, struct tide_label pair)
{
    struct tide__postings_view view;

    tide__postings_view(&index->postings, pair_postings(index, pair.name, pair.value), &view);
    if (view.count == 0)
        return TIDE_INDEX_NONE;
    return view.bitmap != NULL ? roaring_bitmap_maximum(view.bitmap) : view.refs[view.count - 1];
}

void tide_index_each_pair(const struct tide_index *index, struct tide_slice name,
                          tide_index_pair_sink sink, void *context)
{
    uint32_t only = name.len == 0 ? TIDE_INDEX_NONE : tide__name_find(&index->symbols, name);

    if (only != TIDE_INDEX_NONE)
        (void)pairs_of(index, tide__name_at(&index->symbols, only), sink, context);
    for (uint32_t id = 0; name.len == 0 && id < index->symbols.name_count; id++)
        if (!pairs_of(index, tide__name_at(&index->symbols, id), sink, context))
            return;
}

static uint64_t label_bytes(const struct tide_index *index)
{
    return index->restored.bytes +
           tide__vec_bytes(&index->added, index->ref_count - index->first_added, TIDE__SERIES_SHIFT,
                           sizeof(struct tide__series)) +
           tide__vec_bytes(&index->labels, index->labels_used, TIDE__LABELS_SHIFT, 1);
}

static uint64_t symbol_bytes(const struct tide_index *index)
{
    return sizeof(*index) + tide__symbols_bytes(&index->symbols);
}

uint64_t tide_index_bytes(const struct tide_index *index)
{
    return label_bytes(index) + tide__table_bytes(&index->series_table) + symbol_bytes(index);
}

static uint64_t dead_bytes(const struct tide_index *index)
{
    return index->dead_bytes + index->symbols.dead_bytes;
}

bool tide_index_is_sparse(const struct tide_index *index)
{
    return index->removed_count > index->series_count / SPARSE_RATIO &&
           dead_bytes(index) >= SPARSE_BYTES_MIN;
}

bool tide_index_is_compact(const struct tide_index *index)
{
    return index->removed_count == 0 && dead_bytes(index) == 0;
}

void tide_index_stats(const struct tide_index *index, struct tide_index_stats *out)
{
    struct tide_index_stats stats = {.series = index->series_count};

    for (uint32_t id = 0; id < index->symbols.name_count; id++) {
        const struct tide__name *name = tide__name_at(&index->symbols, id);

        stats.names += name->live_series > 0;
        stats.values += name->live_values;
    }
    stats.bytes_labels = label_bytes(index);
    stats.bytes_table = tide__table_bytes(&index->series_table);
    stats.bytes_symbols = symbol_bytes(index);
    stats.bytes_postings = tide__postings_bytes(&index->postings);
    stats.bytes_dead = dead_bytes(index);
    *out = stats;
}
