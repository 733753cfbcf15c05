/* Lists names and values of labels: first those of recent series, then those that blocks add. They
 * come from the tables of the blocks. Series are only selected where a tombstone may hide a text
 * that no other block has. */
#include "storage_private.h"

#include "tide/base/mem.h"
#include "tide/model/label_collector.h"
#include "tide/model/presence.h"
#include "tide/source/merge.h"

struct labels {
    const struct tide_source_request *question;
    struct tide__asking asking;
    bool with_tombstones; /* Which blocks are being asked. */
    pthread_mutex_t lock; /* Guards the listing while several threads work. */
    struct tide_label_collector listing;
};

/* The texts of a block with tombstones that were not given yet. */
struct candidates {
    struct labels *labels;
    struct tide_label_collector listing;
};

static bool give(void *context, struct tide_slice text)
{
    struct labels *l = context;
    bool more;

    if (!l->asking.parallel)
        return tide_label_collector_emit(&l->listing, text);
    pthread_mutex_lock(&l->lock);
    more = tide_label_collector_emit(&l->listing, text);
    pthread_mutex_unlock(&l->lock);
    return more;
}

static bool candidate_note(void *context, struct tide_slice text)
{
    struct candidates *c = context;
    bool given;

    pthread_mutex_lock(&c->labels->lock);
    given = tide_label_collector_has_emitted(&c->labels->listing, text);
    pthread_mutex_unlock(&c->labels->lock);
    return given || tide_label_collector_add_candidate(&c->listing, text);
}

/* Selects the series of block i that tombstones have left. */
static enum tide_err visible_select(struct tide__asking *a, size_t i,
                                    const struct tide_select *select, struct tide_series_set **out)
{
    const struct tide_merge_options options = tide__asking_merge_options(a, select);
    struct tide_merge_input part;
    enum tide_err err = tide__part_select(a, i, select, TIDE_DOWNSAMPLE_LAST, &part);

    return err == TIDE_OK ? tide_merge_sets(&options, &part, 1, out) : err;
}

static enum tide_err values_give(struct candidates *c, size_t i, struct tide_select *select,
                                 struct tide_arena *arena)
{
    struct labels *l = c->labels;
    struct tide_series_set *set;
    enum tide_err err = tide_label_collector_narrow(&c->listing, l->question->name, arena, select);

    if (err == TIDE_OK)
        err = visible_select(&l->asking, i, select, &set);
    if (err != TIDE_OK)
        return err;
    err = tide_series_strings(set, l->question->name, l->asking.limits, give, l);
    set->ops->free(set);
    return err;
}

static enum tide_err names_give(struct candidates *c, size_t i, struct tide_select *select,
                                struct tide_arena *arena)
{
    const size_t last = select->matcher_count++;
    struct tide_matcher *matchers = tide_arena_new_array(arena, last + 1, sizeof(*matchers));
    enum tide_err err = TIDE_OK;
    bool more = true;

    if (matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (last > 0)
        memcpy(matchers, select->matchers, last * sizeof(*matchers));
    select->matchers = matchers;
    for (size_t k = 0; err == TIDE_OK && more && k < c->listing.seen.count; k++) {
        const struct tide_slice name = tide_symbols_text(&c->listing.seen, k);
        struct tide_series_set *set;

        err = tide_matcher_init(&matchers[last], TIDE_MATCH_NE, name, TIDE_SLICE(""), arena, NULL);
        if (err == TIDE_OK)
            err = visible_select(&c->labels->asking, i, select, &set);
        if (err == TIDE_OK) {
            more = set->count == 0 || give(c->labels, name);
            set->ops->free(set);
        }
    }
    return err;
}

/* Gives the texts of a block that some series has in spite of the tombstones. */
static enum tide_err visible_give(struct labels *l, size_t i, const struct tide_select *listed)
{
    struct candidates c = {.labels = l, .listing.limits = l->asking.limits};
    struct tide_select select = l->question->select;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_block_list(l->asking.blocks[i], listed, l->question->name,
                                              l->asking.limits, candidate_note, &c);

    select.any_order = true;
    select.limit = 0;
    if (err == TIDE_OK)
        err = c.listing.err;
    if (err == TIDE_OK && c.listing.open > 0)
        err = (l->question->name.len > 0 ? values_give : names_give)(&c, i, &select, arena);
    tide_label_collector_deinit(&c.listing);
    tide_arena_free(arena);
    return err;
}

static bool has_enough(struct labels *l)
{
    bool enough;

    pthread_mutex_lock(&l->lock);
    enough = l->listing.stopped || l->listing.err != TIDE_OK;
    pthread_mutex_unlock(&l->lock);
    return enough;
}

static enum tide_err block_list(void *context, size_t i)
{
    struct labels *l = context;
    struct tide__asking *a = &l->asking;
    struct tide_select select = l->question->select;
    const bool hides =
        tide__asking_hidden(a, i, NULL) > 0 || (select.present && !tide__asking_present(a, i));

    if (hides != l->with_tombstones || has_enough(l))
        return TIDE_OK;
    if (tide_level_resolution_ms(a->list.blocks[i].level) > 0)
        tide__rows_select_all(&select);
    return hides ? visible_give(l, i, &select)
                 : tide_block_list(a->blocks[i], &select, l->question->name, a->limits, give, l);
}

static bool take_recent(void *listing, const union tide_source_response *answer)
{
    return tide_label_collector_emit(listing, answer->text);
}

enum tide_err tide__tier_labels(struct tide_storage *tier,
                                const struct tide_source_request *question,
                                struct tide_query_limits *limits, struct tide_response_sink sink,
                                struct tide_diag *diag)
{
    const struct tide_source *recent = tier->recent;
    struct labels l = {
        .question = question,
        .listing = {.sink = tide_response_text, .sink_context = &sink, .limits = limits}};
    struct tide_source_request both = *question;
    enum tide_err err = tide__asking_begin(&l.asking, tier, &question->select, limits);

    pthread_mutex_init(&l.lock, NULL);
    both.select.catalog = &l.asking.list.sink;
    if (err == TIDE_OK)
        err = recent->request(recent->context, &both, limits,
                              (struct tide_response_sink){&l.listing, take_recent}, diag);
    if (err == TIDE_OK && !has_enough(&l))
        err = tide__asking_open(&l.asking, diag);
    for (int pass = 0; pass < 2 && err == TIDE_OK && !has_enough(&l); pass++) {
        l.with_tombstones = pass == 1;
        err = tide__asking_each(&l.asking, block_list, &l, diag);
    }
    if (err == TIDE_OK)
        err = l.listing.err;
    tide__asking_end(&l.asking);
    tide_label_collector_deinit(&l.listing);
    pthread_mutex_destroy(&l.lock);
    return err;
}
