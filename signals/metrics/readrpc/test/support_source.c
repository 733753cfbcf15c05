#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_source.h"

#include "support_view.h"

#include "tide/base/mem.h"
#include "tide/signal/query_memory.h"

#include <stdio.h>
#include <stdlib.h>

#define SCRAPES 40u

/* ---- Series ---- */

static int series_order(const void *a, const void *b)
{
    const struct fake_series *x = a;
    const struct fake_series *y = b;

    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    return (x->number > y->number) - (x->number < y->number);
}

static void series_pairs(struct fake_series *s)
{
    s->pairs[0] = (struct tide_label){TIDE_SLICE("__name__"), tide_slice_str(s->text[0])};
    s->pairs[1] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(s->text[1])};
    s->pairs[2] = (struct tide_label){TIDE_SLICE("job"), tide_slice_str(s->text[2])};
}

static struct tide_labels labels_of(const struct fake_series *s)
{
    return (struct tide_labels){s->pairs, s->number % 10 == 9 ? 2 : 3}; /* Some have no job. */
}

/* ---- Sets ---- */

struct fake_set {
    struct tide_series_set base;
    struct fake_source *fake;
    struct tide_query_limits *limits;
    uint32_t *indexes;
};

static enum tide_err fake_labels(struct tide_series_set *base, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct fake_set *set = (struct fake_set *)base;

    (void)arena;
    *out = labels_of(&set->fake->series[set->indexes[i]]);
    return TIDE_OK;
}

static struct tide_slice fake_label(struct tide_series_set *base, size_t i, struct tide_slice name)
{
    struct fake_set *set = (struct fake_set *)base;

    return tide_labels_get(labels_of(&set->fake->series[set->indexes[i]]), name);
}

static struct tide_histogram *make_histogram(struct tide_arena *arena, uint32_t number)
{
    struct tide_histogram *h = tide_arena_new_array(arena, 1, sizeof(*h));
    struct tide_bucket_span *span = tide_arena_new_array(arena, 1, sizeof(*span));
    double *counts = tide_arena_new_array(arena, 2, sizeof(*counts));

    *span = (struct tide_bucket_span){(int32_t)(number % 5), 2};
    counts[0] = number;
    counts[1] = 1;
    h->schema = 2;
    h->count = number + 1;
    h->sum = number / 3.0;
    h->positive_spans = span;
    h->positive_span_count = 1;
    h->positive = counts;
    h->positive_count = 2;
    return h;
}

/* Values of three kinds, histograms, start timestamps, and series without any sample. */
static void make_samples(const struct fake_series *s, struct tide_arena *arena,
                         const int64_t *times, struct tide_series_samples *out)
{
    double *values = tide_arena_new_array(arena, SCRAPES, sizeof(*values));
    int64_t *starts = tide_arena_new_array(arena, SCRAPES, sizeof(*starts));
    const struct tide_histogram **histograms =
        tide_arena_new_array(arena, SCRAPES, sizeof(struct tide_histogram *));

    for (uint32_t i = 0; i < SCRAPES; i++) {
        starts[i] = i > 10 ? 1000 : 0;
        values[i] = s->number % 3 == 0 ? 1.0 : (double)s->number * i / 7.0;
        if (s->number % 31 == 7 && i % 2 == 1) {
            histograms[i] = make_histogram(arena, s->number + i);
            values[i] = 0;
        }
    }
    if (s->number % 17 == 3)
        values[5] = tide_value(TIDE_STALE_BITS);
    *out = (struct tide_series_samples){
        .times_ms = times, .values = values, .count = s->number % 50 == 49 ? 0 : SCRAPES};
    if (s->number % 31 == 7)
        out->histograms = histograms;
    if (s->number % 11 == 5)
        out->starts_ms = starts;
}

static enum tide_err fake_read(struct tide_series_set *base, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct fake_set *set = (struct fake_set *)base;
    int64_t *columns[4];
    uint64_t samples = 0;

    assert_true(mint_ms <= 0 && maxt_ms >= 1000000);
    atomic_fetch_add(&set->fake->reads, 1);
    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    for (size_t k = 0; k < 4; k++) { /* Targets: the last is scraped irregularly. */
        columns[k] = tide_arena_new_array(batch->arena, SCRAPES, sizeof(int64_t));
        for (size_t i = 0; i < SCRAPES; i++)
            columns[k][i] = (int64_t)(i * 15000 + k * 100 + (k == 3 ? i * i % 7 : 0));
    }
    for (size_t i = 0; i < count; i++) {
        const struct fake_series *s = &set->fake->series[set->indexes[first + i]];

        make_samples(s, batch->arena, columns[s->number % 4], &batch->series[i]);
        samples += batch->series[i].count;
    }
    return tide_query_count_samples(set->limits, samples);
}

static void fake_free(struct tide_series_set *base)
{
    struct fake_set *set = (struct fake_set *)base;

    atomic_fetch_sub(&set->fake->sets, 1);
    tide_mem_free(set->indexes);
    tide_mem_free(set);
}

static int index_order(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

static enum tide_err fake_sort(struct tide_series_set *base)
{
    struct fake_set *set = (struct fake_set *)base;

    qsort(set->indexes, base->count, sizeof(*set->indexes), index_order);
    return TIDE_OK;
}

static enum tide_err fake_reorder(struct tide_series_set *base, const uint32_t *order)
{
    struct fake_set *set = (struct fake_set *)base;
    uint32_t *indexes = tide_mem_array(base->count, sizeof(*indexes));

    for (size_t i = 0; i < base->count; i++)
        indexes[i] = set->indexes[order[i]];
    tide_mem_free(set->indexes);
    set->indexes = indexes;
    return TIDE_OK;
}

/* Reverses the series of each shard. */
static void disorder(struct fake_set *set)
{
    const struct fake_series *series = set->fake->series;

    for (size_t first = 0, end; first < set->base.count; first = end) {
        for (end = first + 1; end < set->base.count; end++)
            if (series[set->indexes[end]].shard != series[set->indexes[first]].shard)
                break;
        for (size_t low = first, high = end - 1; low < high; low++, high--) {
            const uint32_t index = set->indexes[low];

            set->indexes[low] = set->indexes[high];
            set->indexes[high] = index;
        }
    }
}

static const struct tide_series_set_ops fake_ops = {.labels = fake_labels,
                                                    .label = fake_label,
                                                    .read = fake_read,
                                                    .free = fake_free,
                                                    .sort = fake_sort,
                                                    .reorder = fake_reorder};

/* ---- The source ---- */

static bool wants(const struct tide_select *select, uint32_t shard)
{
    if (select->shards == NULL)
        return true;
    for (size_t i = 0; i < select->shard_count; i++)
        if (select->shards[i] == shard)
            return true;
    return false;
}

/* Reports a block and a tombstone of each shard. */
static void tell_catalog(const struct fake_source *fake, const struct tide_select *select)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;

    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_RE, TIDE_SLICE("job"),
                                       TIDE_SLICE("a|b.*"), arena, NULL),
                     TIDE_OK);
    for (uint32_t shard = 0; select->catalog != NULL && shard < fake->shard_count; shard++) {
        char name[24];
        const struct tide_tombstone tombstone = {.shard = shard,
                                                 .index = 100 + shard,
                                                 .tenant = select->tenant,
                                                 .min_ms = -5,
                                                 .max_ms = 5,
                                                 .matchers = &matcher,
                                                 .matcher_count = 1};
        struct tide_block_entry block = {.shard = shard,
                                         .index = shard + 1,
                                         .tenant = select->tenant,
                                         .max_ms = 7,
                                         .samples = 8};

        snprintf(name, sizeof(name), "block_%u", shard);
        block.name = tide_slice_str(name);
        if (!wants(select, shard) || !atomic_load(&fake->leads[shard]))
            continue;
        select->catalog->block(select->catalog->context, &block);
        select->catalog->tombstone(select->catalog->context, &tombstone);
    }
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static enum tide_err check_shards(struct fake_source *fake, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_diag *diag)
{
    struct tide_query_memory memory = {.limits = limits};
    enum tide_err err = tide_query_memory_charge(&memory, atomic_load(&fake->needs_bytes));

    tide_query_memory_deinit(&memory);

    atomic_fetch_add(&fake->anywhere, limits->anywhere);
    while (err == TIDE_OK && atomic_load(&fake->blocks)) {
        sleep_ms(2);
        err = tide_query_check(limits);
    }
    for (uint32_t shard = 0; err == TIDE_OK && shard < fake->shard_count; shard++) {
        if (!wants(select, shard) || atomic_load(&fake->leads[shard]))
            continue;
        if (limits->missing == NULL)
            err = tide_diag_err(diag, TIDE_ERR_NOT_LEADER, "shard %u: not led", shard);
        else
            limits->missing(limits->missing_context, shard, TIDE_ERR_NOT_LEADER, "not led here");
    }
    if (err == TIDE_OK)
        tell_catalog(fake, select);
    return err;
}

static bool matches(const struct fake_source *fake, const struct tide_select *select, size_t i)
{
    const struct fake_series *s = &fake->series[i];

    return wants(select, s->shard) && atomic_load(&fake->leads[s->shard]) &&
           tide_matchers_match(select->matchers, select->matcher_count, labels_of(s));
}

static enum tide_err fake_select(void *context, const struct tide_select *select,
                                 struct tide_query_limits *limits, struct tide_series_set **out,
                                 struct tide_diag *diag)
{
    struct fake_source *fake = context;
    struct fake_set *set;
    enum tide_err err;

    assert_true(tide_slice_eq(select->tenant, TIDE_SLICE("team")));
    atomic_fetch_add(&fake->selects, 1);
    err = check_shards(fake, select, limits, diag);
    if (err != TIDE_OK)
        return err;
    set = tide_mem_new(sizeof(*set));
    *set = (struct fake_set){.base.ops = &fake_ops, .fake = fake, .limits = limits};
    set->indexes = tide_mem_array(fake->series_count, sizeof(*set->indexes));
    for (size_t i = 0; i < fake->series_count; i++)
        if (matches(fake, select, i))
            set->indexes[set->base.count++] = (uint32_t)i;
    if (select->any_order)
        disorder(set);
    atomic_fetch_add(&fake->sets, 1);
    err = tide_query_count_series(limits, set->base.count);
    if (err != TIDE_OK)
        fake_free(&set->base);
    else
        *out = &set->base;
    return err;
}

/* Responds with the data of a series. Returns whether more is wanted. */
static bool response_for(const struct fake_source *fake,
                         const struct tide_source_request *source_request, size_t i,
                         struct tide_response_sink sink)
{
    static const struct tide_label trace = {{(const uint8_t *)"trace", 5},
                                            {(const uint8_t *)"t1", 2}};
    const struct tide_exemplar exemplars[] = {{{&trace, 1}, 5, tide_value_bits(1.5)},
                                              {{NULL, 0}, 6, fake->series[i].number}};
    const struct tide_labels labels = labels_of(&fake->series[i]);
    const struct tide_source_stats stats = {
        .series = 1, .samples = SCRAPES, .min_ms = (int64_t)i, .max_ms = (int64_t)i};
    bool more = true;

    for (size_t k = 0; more && k < labels.count; k++) {
        const struct tide_label *pair = &labels.pairs[k];

        if (source_request->name.len > 0 && !tide_slice_eq(pair->name, source_request->name))
            continue;
        if (source_request->kind == TIDE_REQUEST_LABELS)
            more =
                tide_response_text(&sink, source_request->name.len > 0 ? pair->value : pair->name);
        if (source_request->kind == TIDE_REQUEST_PAIRS)
            more = sink.take(sink.context, &(union tide_source_response){.pair = {*pair, i}});
    }
    for (size_t k = 0;
         more && source_request->kind == TIDE_REQUEST_EXEMPLARS && i % 10 == 0 && k < 2; k++)
        more = sink.take(sink.context,
                         &(union tide_source_response){.exemplar = {labels, exemplars[k]}});
    if (source_request->kind == TIDE_REQUEST_STATS)
        more = sink.take(sink.context, &(union tide_source_response){.stats = stats});
    return more;
}

/* Each shard has one metric. */
static void response_metadata(const struct fake_source *fake,
                              const struct tide_source_request *source_request,
                              struct tide_response_sink sink)
{
    bool more = true;

    for (uint32_t shard = 0; more && shard < fake->shard_count; shard++) {
        char name[24];
        struct tide_metadata m = {.kind = TIDE_KIND_COUNTER, .help = TIDE_SLICE("Of a shard.")};

        snprintf(name, sizeof(name), "metric_%u", shard);
        m.metric = tide_slice_str(name);
        if (wants(&source_request->select, shard) && atomic_load(&fake->leads[shard]) &&
            (source_request->name.len == 0 || tide_slice_eq(source_request->name, m.metric)))
            more = sink.take(sink.context, &(union tide_source_response){.metadata = m});
    }
}

static enum tide_err fake_ask(void *context, const struct tide_source_request *source_request,
                              struct tide_query_limits *limits, struct tide_response_sink sink,
                              struct tide_diag *diag)
{
    struct fake_source *fake = context;
    enum tide_err err = check_shards(fake, &source_request->select, limits, diag);
    bool more = true;

    atomic_fetch_add(&fake->asks, 1);
    if (err == TIDE_OK && source_request->kind == TIDE_REQUEST_METADATA)
        response_metadata(fake, source_request, sink);
    for (size_t i = 0; err == TIDE_OK && more && i < fake->series_count; i++)
        if (matches(fake, &source_request->select, i))
            more = response_for(fake, source_request, i, sink);
    return err;
}

void fake_source_lead_all(struct fake_source *fake, bool leads)
{
    for (uint32_t i = 0; i < FAKE_SHARDS_MAX; i++)
        atomic_store(&fake->leads[i], leads);
}

void fake_source_init(struct fake_source *fake, size_t series_count, uint32_t shard_count)
{
    *fake = (struct fake_source){
        .source = {.context = fake, .select = fake_select, .request = fake_ask},
        .series_count = series_count,
        .shard_count = shard_count};
    fake->series = tide_mem_array(series_count + 1, sizeof(*fake->series));
    for (size_t i = 0; i < series_count; i++) {
        struct fake_series *s = &fake->series[i];

        s->number = (uint32_t)i;
        snprintf(s->text[0], sizeof(s->text[0]), "metric_%u", s->number % 5);
        snprintf(s->text[1], sizeof(s->text[1]), "10.0.0.%u:9100", s->number);
        snprintf(s->text[2], sizeof(s->text[2]), "job-%u", s->number % 3);
        series_pairs(s);
        s->shard = tide_key_shard(
            tide_identity_key(tide_labels_identity(TIDE_SLICE("team"), labels_of(s), FAKE_SEED)),
            shard_count);
    }
    qsort(fake->series, series_count, sizeof(*fake->series), series_order);
    for (size_t i = 0; i < series_count; i++)
        series_pairs(&fake->series[i]); /* They have moved. */
    fake_source_lead_all(fake, true);
}

void fake_source_deinit(struct fake_source *fake)
{
    assert_int_equal(atomic_load(&fake->sets), 0);
    tide_mem_free(fake->series);
}
