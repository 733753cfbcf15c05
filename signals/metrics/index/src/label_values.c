/* Lists label names, or the values of one label. Both are called texts here.
 *
 * A text is listed as soon as one series is found that has it, is selected by the matchers, and is
 * wanted by the caller's filter. Such a series is searched in the postings of each value, in
 * rounds: the first round probes one series of each value, and each further round four times as
 * many, spread evenly over the postings, until a round takes them all. References rise with the
 * time at which series were created, so those of a time range lie together. If a share p of the
 * series of a value is wanted, about 1 / p probes find one, wherever they lie. Only a value without
 * any has all its series tested, apart from those that the filter skips. A name is searched in the
 * postings of its values, the newest first.
 *
 * If the matchers select few series for each value, it is cheaper to read the labels of those.
 *
 * Series are tested in batches, with the lock released. No pointer into postings is kept meanwhile.
 * Texts that are added during the listing are ignored. */
#include "series_ref_set_private.h"

#include "tide/base/knobs.h"
#include "tide/base/search.h"

#include <roaring/roaring.h>

/* The batches of a name grow to this many series. */
#define BATCH_SERIES_MAX 256u
#define PROBES_GROWTH 4u
/* Seeking a selected series in postings takes as long as reading the labels of this many series. */
#define SEEK_COST 8u

struct listing {
    const struct tide_index *index;
    struct tide_index_filter filter;
    struct tide_query_limits *limits;
    const struct tide_index_lock *lock;
    tide_string_sink sink;
    void *context;

    const struct tide_index_refs *selected; /* NULL: all series. */
    uint32_t name_id;                       /* TIDE_INDEX_NONE: names are listed. */
    uint32_t text_count;
    uint32_t open_count; /* Texts that are not settled. 0 also if the sink wants no more. */
    uint8_t *settled;    /* A bit for each text: it is listed, known, or has no series. */
    uint64_t seeks_left; /* At 0, reading the labels of the selected series has become cheaper. */
    size_t steps;        /* Work since the lock was last released. */

    /* The series that wait for their test, and their ids of the listed label's value. */
    uint32_t refs[BATCH_SERIES_MAX], value_ids[BATCH_SERIES_MAX];
    size_t batch_count, batch_max;
    bool has_unwanted; /* A series has failed its test. */
};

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

/* ---- Texts ---- */

static bool lists_names(const struct listing *l)
{
    return l->name_id == TIDE_INDEX_NONE;
}

static struct tide_slice text_of(const struct listing *l, uint32_t id)
{
    const struct tide__symbols *symbols = &l->index->symbols;

    return lists_names(l) ? tide__name_at(symbols, id)->text
                          : tide__value_text(symbols, tide__name_at(symbols, l->name_id), id);
}

static bool has_series(const struct listing *l, uint32_t id)
{
    const struct tide__symbols *symbols = &l->index->symbols;

    return lists_names(l) ? tide__name_at(symbols, id)->live_series > 0
                          : tide__value_at(tide__name_at(symbols, l->name_id), id)->postings != 0;
}

static bool is_open(const struct listing *l, uint32_t id)
{
    return l->open_count > 0 && id < l->text_count && !bit_has(l->settled, id);
}

static void settle(struct listing *l, uint32_t id)
{
    TIDE_ASSERT(is_open(l, id));
    (void)bit_take(l->settled, id);
    l->open_count--;
}

static void emit(struct listing *l, uint32_t id)
{
    if (!is_open(l, id))
        return;
    settle(l, id);
    if (!l->sink(l->context, text_of(l, id)))
        l->open_count = 0;
}

static void emit_series(struct listing *l, uint32_t ref, uint32_t value_id)
{
    struct tide__label_list list;

    if (!lists_names(l)) {
        emit(l, value_id);
        return;
    }
    list = tide__label_list(l->index, ref);
    for (uint32_t k = 0; k < list.count; k++)
        emit(l, list.name_ids[k]);
}

/* ---- Batches ---- */

/* Tests the waiting series, and lists the texts of the wanted ones. Writers get the lock meanwhile.
 */
static enum tide_err batch_test(struct listing *l)
{
    const size_t count = l->batch_count;
    bool wanted[BATCH_SERIES_MAX];
    enum tide_err err;

    memset(wanted, true, sizeof(wanted));
    if (l->lock != NULL)
        l->lock->release(l->lock->context);
    err = tide_query_check(l->limits);
    if (err == TIDE_OK && l->filter.test != NULL && count > 0)
        err = l->filter.test(l->filter.context, l->refs, count, wanted);
    if (l->lock != NULL)
        l->lock->take(l->lock->context);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (wanted[i])
            emit_series(l, l->refs[i], l->value_ids[i]);
        else
            l->has_unwanted = true;
    }
    if (count == l->batch_max && count < BATCH_SERIES_MAX)
        l->batch_max *= 2;
    l->batch_count = 0;
    l->steps = 0;
    return err;
}

static uint32_t skip(const struct listing *l, uint32_t ref)
{
    return l->filter.skip == NULL ? ref : l->filter.skip(l->filter.context, ref);
}

static void batch_add(struct listing *l, uint32_t ref, uint32_t value_id)
{
    TIDE_ASSERT(l->batch_count < l->batch_max);
    l->refs[l->batch_count] = ref;
    l->value_ids[l->batch_count++] = value_id;
}

/* Counts a step of work. Tests the batch if it is full, or if the lock has been held for long. */
static enum tide_err step(struct listing *l)
{
    l->steps++;
    return l->batch_count == l->batch_max || l->steps >= TIDE__CHECK_EVERY ? batch_test(l)
                                                                           : TIDE_OK;
}

/* ---- Searching in postings ---- */

/* A position in the postings of a value, and in the selected series. It only moves forward, and is
 * valid until the lock is released. */
struct cursor {
    struct tide__postings_view view;
    roaring_uint32_iterator_t it; /* If the view is a bitmap. */
    uint32_t at;                  /* Otherwise. */
    size_t selected_at;
};

static void cursor_init(struct cursor *c, const struct tide_index *index, uint32_t postings)
{
    tide__postings_view(&index->postings, postings, &c->view);
    if (c->view.bitmap != NULL)
        roaring_init_iterator(c->view.bitmap, &c->it);
    c->at = 0;
    c->selected_at = 0;
}

/* Returns the first series of the value from a reference on, or TIDE_INDEX_NONE. */
static uint32_t seek_posting(struct cursor *c, uint32_t from)
{
    if (c->view.bitmap == NULL) {
        while (c->at < c->view.count && c->view.refs[c->at] < from)
            c->at++;
        return c->at < c->view.count ? c->view.refs[c->at] : TIDE_INDEX_NONE;
    }
    if (c->it.has_value && c->it.current_value < from) /* Often the next one is sought. */
        roaring_advance_uint32_iterator(&c->it);
    if (c->it.has_value && c->it.current_value < from)
        roaring_move_uint32_iterator_equalorlarger(&c->it, from);
    return c->it.has_value ? c->it.current_value : TIDE_INDEX_NONE;
}

/* Returns the first selected series from a reference on, or TIDE_INDEX_NONE. It takes steps that
 * double, so the time follows the distance. */
static uint32_t seek_selected(const struct tide_index_refs *selected, struct cursor *c,
                              uint32_t from)
{
    size_t low = c->selected_at, high = low;

    for (size_t stride = 1; high < selected->count && selected->refs[high] < from; stride *= 2) {
        low = high + 1;
        high += stride;
    }
    high = high < selected->count ? high : selected->count;
    TIDE_SEARCH(low, high, middle, selected->refs[middle] < from);
    c->selected_at = low;
    return low < selected->count ? selected->refs[low] : TIDE_INDEX_NONE;
}

/* Returns the first selected series of the value from a reference on that the filter does not skip.
 * Returns TIDE_INDEX_NONE if there is none, or if no seeks are left. */
static uint32_t seek(struct listing *l, struct cursor *c, uint32_t from)
{
    for (; l->seeks_left > 0; l->seeks_left--) {
        const uint32_t ref = seek_posting(c, from);

        if (ref == TIDE_INDEX_NONE)
            return ref;
        from = skip(l, ref);
        if (l->selected != NULL)
            from = seek_selected(l->selected, c, from);
        if (from == ref || from == TIDE_INDEX_NONE)
            return from;
    }
    return TIDE_INDEX_NONE;
}

/* Returns the distance between the references of so many probes, or 1 if all series are taken. */
static uint64_t stride_of(const struct tide__postings_view *view, uint64_t probes)
{
    uint32_t span;

    if (view->count <= 2 * probes)
        return 1;
    span = view->bitmap == NULL
               ? view->refs[view->count - 1] - view->refs[0]
               : roaring_bitmap_maximum(view->bitmap) - roaring_bitmap_minimum(view->bitmap);
    return span / probes + 1;
}

/* Returns whether it is still worth searching in the postings of a value. */
static bool is_sought(const struct listing *l, uint32_t name_id, uint32_t value_id)
{
    return l->seeks_left > 0 && is_open(l, lists_names(l) ? name_id : value_id);
}

/* Adds about `probes` series of a value to batches. Sets *is_exhausted if it has no others. */
static enum tide_err probe_value(struct listing *l, uint32_t name_id, uint32_t value_id,
                                 uint64_t probes, bool *is_exhausted)
{
    const struct tide__name *name = tide__name_at(&l->index->symbols, name_id);
    uint64_t from = 0, stride = 0;
    uint32_t ref = 0;
    enum tide_err err = TIDE_OK;

    /* A pass ends with the postings or with a full batch, whose test releases the lock. */
    while (err == TIDE_OK && ref != TIDE_INDEX_NONE && is_sought(l, name_id, value_id)) {
        struct cursor c;

        cursor_init(&c, l->index, tide__value_at(name, value_id)->postings);
        stride = stride == 0 ? stride_of(&c.view, probes) : stride;
        while (l->batch_count < l->batch_max) {
            ref = from < TIDE_INDEX_NONE ? seek(l, &c, (uint32_t)from) : TIDE_INDEX_NONE;
            if (ref == TIDE_INDEX_NONE)
                break;
            batch_add(l, ref, value_id);
            from = ref + stride;
        }
        l->seeks_left -= l->seeks_left > 0;
        err = step(l);
    }
    *is_exhausted = stride == 1 || from == 0;
    return err;
}

/* Searches in the postings of a label, until its values or its name are listed or exhausted. */
static enum tide_err probe_label(struct listing *l, uint32_t name_id)
{
    const uint32_t value_count =
        lists_names(l) ? tide__name_at(&l->index->symbols, name_id)->value_count : l->text_count;
    uint8_t *exhausted = bits_new(value_count);
    enum tide_err err = exhausted == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    bool has_more = true;

    l->batch_max = tide_knobs.index_values_batch_series_min;
    for (uint64_t probes = 1; err == TIDE_OK && has_more; probes *= PROBES_GROWTH) {
        has_more = false;
        for (uint32_t id = value_count; err == TIDE_OK && id-- > 0;) {
            bool is_exhausted = false;

            if (lists_names(l) && !is_open(l, name_id))
                break;
            if (bit_has(exhausted, id) || !is_sought(l, name_id, id))
                continue;
            err = probe_value(l, name_id, id, probes, &is_exhausted);
            if (is_exhausted)
                (void)bit_take(exhausted, id);
            else
                has_more = true;
        }
        if (err == TIDE_OK && l->batch_count > 0)
            err = batch_test(l);
    }
    tide_mem_free(exhausted);
    return err;
}

static enum tide_err search_postings(struct listing *l)
{
    enum tide_err err = TIDE_OK;

    if (!lists_names(l))
        return probe_label(l, l->name_id);
    for (uint32_t id = 0; err == TIDE_OK && id < l->text_count && l->seeks_left > 0; id++)
        if (is_open(l, id))
            err = probe_label(l, id);
    return err;
}

/* ---- Reading the labels of the selected series ---- */

static bool has_open_name(const struct listing *l, struct tide__label_list list)
{
    for (uint32_t k = 0; k < list.count; k++)
        if (is_open(l, list.name_ids[k]))
            return true;
    return false;
}

/* Adds a series to the batch if it has an open text. If `tried` is not NULL, it has a bit for each
 * value, or for each shape if names are listed, and only the first series of each is added. */
static void consider(struct listing *l, uint32_t ref, uint8_t *tried)
{
    if (lists_names(l)) {
        const struct tide__label_list list = tide__label_list(l->index, ref);

        if ((tried == NULL || bit_take(tried, list.shape)) && has_open_name(l, list))
            batch_add(l, ref, TIDE_INDEX_NONE);
    } else {
        const uint32_t id = tide_index_value_id(l->index, ref, l->name_id);

        if (is_open(l, id) && (tried == NULL || bit_take(tried, id)))
            batch_add(l, ref, id);
    }
}

static enum tide_err sweep(struct listing *l, uint8_t *tried)
{
    uint32_t from = 0; /* The filter has skipped the series before this one. */
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < l->selected->count && l->open_count > 0; i++) {
        const uint32_t ref = l->selected->refs[i];

        if (ref < from)
            continue;
        from = skip(l, ref);
        if (from == ref)
            consider(l, ref, tried);
        err = step(l);
    }
    return err == TIDE_OK ? batch_test(l) : err;
}

/* The first series of a text is usually wanted. Its others are tested only if it is not. */
static enum tide_err search_series(struct listing *l)
{
    uint8_t *tried = bits_new(lists_names(l) ? l->index->symbols.shape_count : l->text_count);
    enum tide_err err = tried == NULL ? TIDE_ERR_NO_MEMORY : sweep(l, tried);

    tide_mem_free(tried);
    return err == TIDE_OK && l->has_unwanted ? sweep(l, NULL) : err;
}

/* ---- The listing ---- */

/* Settles the texts that need no search: all of them if every series counts. */
static enum tide_err settle_at_once(struct listing *l, bool takes_all)
{
    const tide_string_sink is_known = l->filter.is_known;
    enum tide_err err = TIDE_OK;

    for (uint32_t id = 0; err == TIDE_OK && id < l->text_count && l->open_count > 0; id++) {
        if (!has_series(l, id) || (is_known != NULL && is_known(l->filter.context, text_of(l, id))))
            settle(l, id);
        else if (takes_all)
            emit(l, id);
        err = step(l);
    }
    return err;
}

static enum tide_err search_selected(struct listing *l, const struct tide_matcher *matchers,
                                     size_t count)
{
    struct tide_index_refs refs;
    enum tide_err err = tide_index_select(l->index, matchers, count, l->limits, l->lock, &refs);

    if (err != TIDE_OK)
        return err;
    l->selected = &refs;
    l->seeks_left = refs.count / SEEK_COST;
    if (l->seeks_left < l->open_count) /* Each text takes at least one. */
        l->seeks_left = 0;
    if (l->seeks_left > 0)
        err = search_postings(l);
    if (err == TIDE_OK && l->seeks_left == 0)
        err = search_series(l);
    l->selected = NULL;
    tide_index_refs_deinit(&refs);
    return err;
}

enum tide_err tide_index_list(const struct tide_index *index, struct tide_slice name,
                              const struct tide_matcher *matchers, size_t count,
                              const struct tide_index_filter *filter,
                              struct tide_query_limits *limits, const struct tide_index_lock *lock,
                              tide_string_sink sink, void *context)
{
    struct listing l = {.index = index,
                        .limits = limits,
                        .lock = lock,
                        .sink = sink,
                        .context = context,
                        .name_id = TIDE_INDEX_NONE,
                        .text_count = index->symbols.name_count,
                        .seeks_left = UINT64_MAX,
                        .batch_max = tide_knobs.index_values_batch_series_min};
    enum tide_err err;

    if (filter != NULL)
        l.filter = *filter;
    if (name.len > 0) {
        l.name_id = tide__name_find(&index->symbols, name);
        if (l.name_id == TIDE_INDEX_NONE)
            return TIDE_OK;
        l.text_count = tide__name_at(&index->symbols, l.name_id)->value_count;
    }
    l.open_count = l.text_count;
    l.settled = bits_new(l.text_count);
    if (l.settled == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = settle_at_once(&l, count == 0 && l.filter.test == NULL);
    if (err == TIDE_OK && l.open_count > 0)
        err = count == 0 ? search_postings(&l) : search_selected(&l, matchers, count);
    tide_mem_free(l.settled);
    return err;
}
