/* Each fragment and each exemplar gives a piece of evidence about a trace. The evidence is sorted
 * by trace id, so memory does not depend on the number of traces. */
#include "tide/traceblock/sampling.h"

#include "sampling_private.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/blockfile/external_sort.h"

#define MATCHER_NAME "__sampling__"
/* The share is taken by a hash, because ids need not be random. Its seed is not the one of shards,
 * and is the same in all stores. */
#define SHARE_SEED UINT64_C(0x73616d706c696e67)
/* Parts of the compaction's memory. */
#define SORT_PART 16u
#define CACHE_PART 16u
/* The filter of the block's ids has this many bytes for each, within its part. */
#define FILTER_ID_BYTES 16u
#define FILTER_PART 8u

/* ---- The policy ---- */

struct policy {
    int64_t slow_ms;
    int64_t keys_kept; /* So many of the 2^32 hashes of ids are kept, the lowest ones. */
    int64_t until_ms;  /* It applies to traces that begin at this time or before. */
};

/* The value is "SLOW_MS,KEYS_KEPT". */
const struct tide_matcher *tide_traces_sampling_matcher(struct tide_traces_sampling sampling,
                                                        struct tide_arena *arena)
{
    struct tide_matcher *matcher = tide_arena_alloc(arena, sizeof(*matcher));
    const char *value =
        tide_arena_printf(arena, "%lld,%.0f", (long long)sampling.slow_ms, sampling.ratio * 0x1p32);

    return matcher != NULL && value != NULL &&
                   tide_matcher_init(matcher, TIDE_MATCH_EQ, TIDE_SLICE(MATCHER_NAME),
                                     tide_slice_str(value), arena, NULL) == TIDE_OK
               ? matcher
               : NULL;
}

static bool policy_read(const struct tide_tombstone *tombstone, struct policy *out)
{
    struct tide_slice value;
    size_t comma;

    if (!tide_tombstone_is_retention(tombstone) || tombstone->matcher_count != 1 ||
        !tide_slice_eq(tombstone->matchers[0].name, TIDE_SLICE(MATCHER_NAME)))
        return false;
    value = tombstone->matchers[0].value;
    comma = tide_slice_find(value, TIDE_SLICE(","));
    out->until_ms = tombstone->max_ms;
    return comma != SIZE_MAX &&
           tide_number_parse_i64((struct tide_slice){value.ptr, comma}, &out->slow_ms) &&
           tide_number_parse_i64((struct tide_slice){value.ptr + comma + 1, value.len - comma - 1},
                                 &out->keys_kept);
}

/* ---- Collecting evidence ---- */

struct evidence {
    struct tide_trace_id id;
    int64_t start_ns, end_ns;
    uint64_t keeps; /* A span has an error, or an exemplar points to the trace. */
};

struct tide__sampler {
    struct policy policy;
    struct tide_sorter *evidence;
    /* A Bloom filter of the block's ids. It saves decoding most chunks of the neighbours. */
    uint64_t *filter;
    size_t filter_words;
    struct evidence next;
    /* Adding an exemplar reports its error here, and later reading `next` does. */
    enum tide_err err;
    struct tide_diag *diag;
};

static int evidence_compare(const void *a, const void *b)
{
    return tide_trace_id_compare(((const struct evidence *)a)->id,
                                 ((const struct evidence *)b)->id);
}

/* Returns the word of the filter for an id, and gets its bits there. */
static uint64_t *filter_word(const struct tide__sampler *s, struct tide_trace_id id, uint64_t *bits)
{
    const uint64_t hash = tide_hash_keyed((struct tide_slice){(const uint8_t *)&id, sizeof(id)});

    *bits = 0;
    for (unsigned shift = 0; shift < 24; shift += 6)
        *bits |= UINT64_C(1) << (hash >> shift & 63);
    return &s->filter[(hash >> 32) * s->filter_words >> 32];
}

static bool block_may_have(const struct tide__sampler *s, struct tide_trace_id id)
{
    uint64_t bits;
    const uint64_t word = *filter_word(s, id, &bits);

    return (word & bits) == bits;
}

static enum tide_err fragment_add(struct tide__sampler *s, struct tide__sources *sources,
                                  size_t index)
{
    struct evidence evidence;
    struct tide_trace trace;
    const enum tide_err err = tide__source_trace(sources, index, 0, &trace);

    if (err != TIDE_OK)
        return err;
    evidence = (struct evidence){.id = trace.id, .start_ns = trace.spans[0].start_ns};
    for (const struct tide_span *span = trace.spans; span < trace.spans + trace.span_count;
         span++) {
        if (span->start_ns + span->duration_ns > evidence.end_ns)
            evidence.end_ns = span->start_ns + span->duration_ns;
        evidence.keeps |= span->status == TIDE_SPAN_STATUS_ERROR;
    }
    return tide_sorter_add(s->evidence, &evidence, s->diag);
}

static enum tide_err own_chunk_add(struct tide__sampler *s, struct tide__sources *sources,
                                   size_t number)
{
    struct tide_trace_fragment fragment;
    struct tide_traces_table table;
    enum tide_err err = tide__source_load(sources, number, true, &table);

    for (size_t i = 0; err == TIDE_OK && tide_traces_table_next(&table, &fragment); i++) {
        uint64_t bits, *word = filter_word(s, fragment.id, &bits);

        *word |= bits;
        err = fragment_add(s, sources, i);
    }
    return err;
}

static enum tide_err other_chunk_add(struct tide__sampler *s, struct tide__sources *sources,
                                     size_t number)
{
    struct tide_trace_fragment fragment;
    struct tide_traces_table table;
    bool is_needed = false;
    enum tide_err err = tide__source_load(sources, number, false, &table);

    while (err == TIDE_OK && !is_needed && tide_traces_table_next(&table, &fragment))
        is_needed = block_may_have(s, fragment.id);
    if (!is_needed)
        return err;
    err = tide__source_load(sources, number, true, &table);
    for (size_t i = 0; err == TIDE_OK && tide_traces_table_next(&table, &fragment); i++)
        if (block_may_have(s, fragment.id))
            err = fragment_add(s, sources, i);
    return err;
}

static enum tide_err neighbour_add(struct tide__sampler *s,
                                   const struct tide_compaction *compaction,
                                   const struct tide_block_entry *neighbour)
{
    const struct tide_block_entry *own = compaction->input.entries;
    const struct tide_block_input input = {.entries = neighbour,
                                           .count = 1,
                                           .context = compaction->input.context,
                                           .open = compaction->input.open};
    struct tide__sources sources = {.input = &input, .limits = compaction->limits, .diag = s->diag};
    enum tide_err err = tide__sources_open(&sources, compaction->memory_bytes / CACHE_PART);

    for (size_t i = 0; err == TIDE_OK && i < sources.count; i++) {
        uint32_t bytes;
        const struct tide__time_range times = tide__source_times(&sources, i, &bytes);

        if (tide_span_ms(times.min_ns) <= own->max_ms + TIDE_TRACES_SAMPLING_MARGIN_MS &&
            tide_span_ms(times.max_ns) >= own->min_ms - TIDE_TRACES_SAMPLING_MARGIN_MS)
            err = other_chunk_add(s, &sources, i);
    }
    tide__sources_close(&sources);
    return err;
}

static void exemplar_add(void *context, uint64_t id_hi, uint64_t id_lo)
{
    struct tide__sampler *s = context;
    const struct evidence evidence = {.id = {id_hi, id_lo}, .start_ns = INT64_MAX, .keeps = true};

    if (s->err == TIDE_OK && block_may_have(s, evidence.id))
        s->err = tide_sorter_add(s->evidence, &evidence, NULL);
}

static enum tide_err exemplars_add(struct tide__sampler *s,
                                   const struct tide_compaction *compaction)
{
    const struct tide_exemplar_traces *exemplars = &compaction->exemplar_traces;
    const struct tide_block_entry *own = compaction->input.entries;
    struct tide_diag why = {"this process has no access to them"};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    if (exemplars->list != NULL) {
        why.text[0] = '\0';
        err = exemplars->list(exemplars->context, own->tenant,
                              own->min_ms - TIDE_TRACES_SAMPLING_MARGIN_MS,
                              own->max_ms + TIDE_TRACES_SAMPLING_MARGIN_MS, compaction->limits,
                              exemplar_add, s, &why);
    }
    if (err == TIDE_OK)
        err = s->err;
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(s->diag, err,
                         "failed to list exemplars, so tiered retention keeps all traces: %s",
                         why.text[0] != '\0' ? why.text : tide_err_text(err));
}

static enum tide_err evidence_collect(struct tide__sampler *s,
                                      const struct tide_compaction *compaction,
                                      struct tide__sources *sources)
{
    const uint64_t wanted = compaction->input.entries->series * FILTER_ID_BYTES;
    const uint64_t allowed = compaction->memory_bytes / FILTER_PART;
    const struct tide_sorter_options options = {compaction->output.temp_prefix,
                                                sizeof(struct evidence), evidence_compare,
                                                (size_t)(compaction->memory_bytes / SORT_PART)};
    enum tide_err err;

    s->filter_words = 1 + (size_t)(wanted < allowed ? wanted : allowed) / sizeof(*s->filter);
    s->filter = tide_mem_array(s->filter_words, sizeof(*s->filter));
    err = s->filter == NULL ? TIDE_ERR_NO_MEMORY : tide_sorter_new(&options, &s->evidence);
    for (size_t i = 0; err == TIDE_OK && i < sources->count; i++)
        err = own_chunk_add(s, sources, i);
    if (err == TIDE_OK)
        err = exemplars_add(s, compaction);
    for (size_t i = 0; err == TIDE_OK && i < compaction->neighbour_count; i++)
        err = neighbour_add(s, compaction, &compaction->neighbours[i]);
    if (err == TIDE_OK)
        s->err = tide_sorter_next(s->evidence, &s->next, s->diag);
    return err;
}

enum tide_err tide__sampler_new(const struct tide_compaction *compaction,
                                struct tide__sources *sources, struct tide__sampler **out)
{
    const struct tide_block_input *input = &compaction->input;
    struct policy policy = {.until_ms = INT64_MIN};
    struct tide__sampler *s;
    size_t i = 0;
    enum tide_err err;

    *out = NULL;
    while (i < input->tombstone_count && !policy_read(&input->tombstones[i], &policy))
        i++;
    if (i == input->tombstone_count || policy.until_ms < input->entries->min_ms)
        return TIDE_OK;
    s = tide_mem_new(sizeof(*s));
    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->policy = policy;
    s->diag = sources->diag;
    err = evidence_collect(s, compaction, sources);
    if (err == TIDE_OK)
        *out = s;
    else
        tide__sampler_free(s);
    return err;
}

void tide__sampler_free(struct tide__sampler *s)
{
    if (s == NULL)
        return;
    tide_sorter_free(s->evidence);
    tide_mem_free(s->filter);
    tide_mem_free(s);
}

/* ---- Judging ---- */

static bool policy_drops(const struct policy *policy, const struct evidence *trace)
{
    return trace->start_ns <= trace->end_ns && tide_span_ms(trace->start_ns) <= policy->until_ms &&
           !trace->keeps &&
           (policy->slow_ms == 0 ||
            tide_span_ms(trace->end_ns - trace->start_ns) < policy->slow_ms) &&
           tide_trace_id_key(trace->id, SHARE_SEED) >= policy->keys_kept;
}

enum tide_err tide__sampler_drops(struct tide__sampler *s, struct tide_trace_id id, bool *out)
{
    struct evidence trace = {.id = id, .start_ns = INT64_MAX};

    while (s->err == TIDE_OK && tide_trace_id_compare(s->next.id, id) <= 0) {
        if (tide_trace_id_eq(s->next.id, id)) {
            trace.start_ns = s->next.start_ns < trace.start_ns ? s->next.start_ns : trace.start_ns;
            trace.end_ns = s->next.end_ns > trace.end_ns ? s->next.end_ns : trace.end_ns;
            trace.keeps |= s->next.keeps;
        }
        s->err = tide_sorter_next(s->evidence, &s->next, s->diag);
    }
    *out = policy_drops(&s->policy, &trace);
    return s->err == TIDE_END ? TIDE_OK : s->err;
}
