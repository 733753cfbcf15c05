#include "support_blocks.h"
#include "support_random.h"

#include "tide/base/mem.h"
#include "tide/blockfile/days.h"
#include "tide/traceblock/sampling.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define MS TIDE_NS_PER_MS
#define SECOND (1000 * MS)
#define MIDNIGHT (20000 * TIDE_DAY_NS)
#define NOON (MIDNIGHT + TIDE_DAY_NS / 2)
/* So little that plans are sorted in files, and that there are many windows. */
#define LITTLE_MEMORY ((uint64_t)128 << 10)

static struct span_model model;
static struct test_blocks in, out;
static struct tide_diag diag;

static int teardown(void **state)
{
    span_model_deinit(&model);
    in.count = out.count = 0;
    return test_blocks_teardown(state);
}

static void flush_from(size_t first, size_t each)
{
    assert_int_equal(test_blocks_flush(&model, first, model.count - first, each, &in), TIDE_OK);
}

static struct tide_compaction compaction_of(enum tide_compaction_kind kind)
{
    static struct tide_query_limits limits;

    out.count = 0;
    return (struct tide_compaction){.kind = kind,
                                    .input = test_blocks_input(&in),
                                    .output = test_blocks_output(&out),
                                    .memory_bytes = LITTLE_MEMORY,
                                    .limits = &limits};
}

static enum tide_err compact(const struct tide_compaction *compaction)
{
    const struct tide_block_entry *bad = NULL;

    diag.text[0] = '\0';
    return tide_traces_block_ops.compact(compaction, &bad, &diag);
}

static void merge(void)
{
    const struct tide_compaction compaction = compaction_of(TIDE_COMPACTION_MERGE);

    assert_int_equal(compact(&compaction), TIDE_OK);
}

static void span_add(uint64_t trace, int64_t start_ns, int64_t duration_ns, uint8_t status)
{
    struct tide_span span = plain_span(model.count + 1, start_ns, duration_ns);

    span.status = status;
    span_model_add(&model, (struct tide_trace_id){0, trace}, &span);
}

/* Removes the spans of the traces from `first` to `last` that start in a range from the model. */
static void model_remove(uint64_t first, uint64_t last, int64_t min_ns, int64_t max_ns)
{
    size_t kept = 0;

    for (size_t i = 0; i < model.count; i++) {
        const struct model_span s = model.spans[i];

        if (s.trace.lo < first || s.trace.lo > last || s.span.start_ns < min_ns ||
            s.span.start_ns > max_ns)
            model.spans[kept++] = s;
    }
    model.count = kept;
}

/* ---- Flushes and merges ---- */

static void test_flush__joins_fragments_and_cuts_at_days(void **state)
{
    uint64_t seed = 1;

    (void)state;
    flush_from(0, 1);
    assert_int_equal(in.count, 0);
    span_model_fill(&model, &seed, 8000, 300, MIDNIGHT - SECOND, 10 * SECOND);
    flush_from(0, 200);
    assert_int_equal(in.count, 2);
    assert_true(in.entries[0].max_ms < MIDNIGHT / MS && in.entries[1].min_ms >= MIDNIGHT / MS);
    assert_int_equal(test_blocks_assert(&in, &model), 0);
    assert_int_equal(in.entries[0].samples + in.entries[1].samples, model.count);
}

static void test_flush__puts_sparse_days_together_and_loses_none(void **state)
{
    (void)state;
    span_add(1, 0, 5, 0);
    span_add(1, MIDNIGHT - 9 * TIDE_DAY_NS, 5, 0);
    span_add(1, INT64_MAX, 0, 0);
    for (unsigned i = 0; i < 2000; i++)
        span_add(1, NOON, 5, 0);
    for (unsigned i = 0; i < 2000; i++)
        span_add(2, NOON + TIDE_DAY_NS, 5, 0);
    flush_from(0, 5000);
    assert_in_range(in.count, 2, 5);
    test_blocks_assert(&in, &model);
}

static void test_merge__joins_traces_in_order_of_their_start(void **state)
{
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    struct tide_traces_chunk_info chunk;
    int64_t previous_ns = 0;
    uint64_t seed = 2;

    (void)state;
    for (size_t first = 0; in.count < 4; first = model.count) {
        span_model_fill(&model, &seed, 500, 400, NOON, 10 * SECOND);
        flush_from(first, 250);
    }
    merge();
    assert_true(out.count == 1 && out.entries[0].level == 1);
    assert_int_equal(test_blocks_assert(&out, &model), 0);
    assert_int_equal(out.entries[0].samples, model.count);

    reader.block = test_block_open(&out.entries[0]);
    assert_true(tide_traces_block_chunk_count(reader.block) > 10);
    for (uint32_t i = 0; i < tide_traces_block_chunk_count(reader.block); i++) {
        assert_int_equal(tide_traces_block_chunk(&reader, i, &chunk), TIDE_OK);
        assert_true(chunk.min_ns >= previous_ns);
        previous_ns = chunk.last_first_ns;
    }
    assert_int_equal(tide_traces_block_chunk(&reader, chunk.number + 1, &chunk), TIDE_ERR_CORRUPT);
    tide_blockfile_unref(reader.block);
}

static void test_merge__cuts_a_huge_trace_into_pieces_and_counts_duplicates(void **state)
{
    const size_t name_bytes = (size_t)1 << 20;
    uint8_t *name = calloc(name_bytes + 20, 1);
    struct tide_compaction compaction;
    uint64_t duplicates = 0;

    (void)state;
    span_add(1, NOON - 1, 5, 0);
    span_add(3, NOON + 1, 5, 0);
    for (unsigned i = 0; i < 18; i++) {
        span_add(2, NOON + i, 5, 0);
        model.spans[model.count - 1].span.name = (struct tide_slice){name, name_bytes + i};
    }
    flush_from(0, 7);
    assert_int_equal(test_blocks_flush(&model, 0, 3, 3, &in), TIDE_OK);
    compaction = compaction_of(TIDE_COMPACTION_MERGE);
    compaction.duplicates = &duplicates;
    assert_int_equal(compact(&compaction), TIDE_OK);
    assert_true(test_blocks_assert(&out, &model) >= 5);
    assert_int_equal(out.entries[0].samples + duplicates, 23);
    free(name);
}

static void test_flush__divides_a_window_with_large_resources(void **state)
{
    const size_t url_bytes = (size_t)1 << 20;
    uint8_t *url = calloc(url_bytes + 12, 1);
    struct tide_span_resource resources[12];
    struct tide_blockfile *block;

    (void)state;
    for (unsigned i = 0; i < 12; i++) {
        span_add(i < 3 || i > 9 ? 10 + i : 1, NOON + i, 5, 0);
        resources[i] = *model.spans[i].span.resource;
        resources[i].schema_url = (struct tide_slice){url, url_bytes + i};
        model.spans[i].span.resource = &resources[i];
    }
    flush_from(0, 1);
    in.has_large_resources = true;
    (void)test_blocks_assert(&in, &model);
    in.has_large_resources = false;
    block = test_block_open(&in.entries[0]);
    assert_true(tide_traces_block_chunk_count(block) >= 4); /* Three resources fit together. */
    tide_blockfile_unref(block);
    free(url);
}

static void test_merge__names_a_corrupt_block(void **state)
{
    const struct tide_block_entry *bad = NULL;
    struct tide_compaction compaction;
    struct tide_blob blob;
    FILE *file;

    (void)state;
    span_add(1, NOON, 5, 0);
    flush_from(0, 1);
    flush_from(0, 1);
    file = fopen((const char *)in.entries[1].name.ptr, "r+b");
    assert_true(fseek(file, 30, SEEK_SET) == 0 && fputs("xx", file) >= 0 && fclose(file) == 0);
    compaction = compaction_of(TIDE_COMPACTION_MERGE);
    assert_int_equal(tide_traces_block_ops.compact(&compaction, &bad, NULL), TIDE_ERR_CORRUPT);
    assert_ptr_equal(bad, &in.entries[1]);
    blob = test_block_blob(bad);
    assert_int_equal(tide_traces_block_ops.verify(&blob, bad, 0, NULL), TIDE_ERR_CORRUPT);
}

static void test_erase__applies_the_tombstones_of_a_block(void **state)
{
    struct tide_tombstone tombstone = {.signal = TIDE_SIGNAL_TRACES,
                                       .index = 5,
                                       .min_ms = NOON / MS + 10,
                                       .max_ms = NOON / MS + 19};
    struct tide_compaction compaction;
    uint64_t seed = 3;

    (void)state;
    span_model_fill(&model, &seed, 300, 20, NOON, 50 * MS);
    flush_from(0, 300);
    compaction = compaction_of(TIDE_COMPACTION_ERASE);
    compaction.input.tombstones = &tombstone;
    compaction.input.tombstone_count = 1;
    in.entries[0].index = 6;
    assert_int_equal(compact(&compaction), TIDE_END);
    in.entries[0].index = 4;
    tombstone.shard = 1;
    assert_int_equal(compact(&compaction), TIDE_END);
    tombstone.shard = 0;
    assert_int_equal(compact(&compaction), TIDE_OK);
    model_remove(0, UINT64_MAX, NOON + 10 * MS, NOON + 20 * MS - 1);
    test_blocks_assert(&out, &model);

    out.count = 0;
    tombstone.min_ms = INT64_MIN;
    tombstone.max_ms = INT64_MAX;
    assert_int_equal(compact(&compaction), TIDE_OK);
    assert_int_equal(out.count, 0);
}

/* Returns whether the shard of a block owns all its keys. */
static bool is_in_shard(const struct tide_block_entry *entry, struct tide_sharding sharding)
{
    const struct tide_shard_range range = tide_routing_range(&sharding.routing, entry->shard);
    struct tide_blob blob = test_block_blob(entry);
    struct tide_block_entry found;

    assert_int_equal(
        tide_traces_block_ops.inspect(&blob, sharding.identity_seed, model.arena, &found, NULL),
        TIDE_OK);
    assert_true(found.shard == entry->shard && found.bytes == entry->bytes &&
                tide_slice_eq(found.tenant, TIDE_SLICE("other")) &&
                tide_keys_count(found.keys) > 0);
    return tide_keys_contain(range.keys, found.keys);
}

static void test_reshard__sends_each_trace_to_its_shard(void **state)
{
    struct tide_reshard reshard = {.output = test_blocks_output(&out),
                                   .tenant = TIDE_SLICE("other"),
                                   .sharding = {99, tide_routing_initial(5)}};
    uint64_t seed = 4;

    (void)state;
    span_model_fill(&model, &seed, 600, 200, NOON, SECOND);
    flush_from(0, 300);
    flush_from(400, 300);
    reshard.input = test_blocks_input(&in);
    assert_int_equal(tide_traces_block_ops.reshard(&reshard, NULL), TIDE_OK);
    assert_int_equal(out.count, 5);
    test_blocks_assert(&out, &model);
    for (size_t i = 0; i < out.count; i++) {
        assert_true(is_in_shard(&out.entries[i], reshard.sharding));
        assert_false(
            is_in_shard(&out.entries[i], (struct tide_sharding){98, tide_routing_initial(5)}));
    }
}

/* The keys are those of the old store, whose seed is not that of the new one. */
static void test_reshard__reads_only_the_keys_of_a_shared_block(void **state)
{
    struct tide_reshard reshard = {.output = test_blocks_output(&out),
                                   .tenant = TIDE_SLICE("other"),
                                   .sharding = {99, tide_routing_initial(1)}};
    uint64_t seed = 4;
    size_t kept = 0;

    (void)state;
    span_model_fill(&model, &seed, 600, 200, NOON, SECOND);
    flush_from(0, 300);
    in.entries[0].shard = 3;
    in.entries[0].share = TIDE_BLOCK_SHARE_WHOLE / 4;
    in.entries[0].keys = (struct tide_key_range){1u << 30, 1u << 31};
    reshard.input = test_blocks_input(&in);
    reshard.input.identity_seed = 5;
    assert_int_equal(tide_traces_block_ops.reshard(&reshard, NULL), TIDE_OK);
    for (size_t i = 0; i < model.count; i++)
        if (tide_keys_have(in.entries[0].keys, tide_trace_id_key(model.spans[i].trace, 5)))
            model.spans[kept++] = model.spans[i];
    assert_in_range(kept, 1, model.count / 2);
    model.count = kept;
    test_blocks_assert(&out, &model);
}

static void test_flush__keeps_any_number_of_keys(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);

    (void)state;
    for (unsigned i = 0; i < 1000; i++) {
        span_add(1 + i / 3, NOON + i, 5, 0);
        model.spans[i].span.attributes = tide_slice_str(
            tide_arena_printf(arena, "\4%04u\3\2\1k\1\3%03u\4%04u\2\1", i, i, i / 2));
    }
    model.spans[0].span.attributes =
        TIDE_SLICE("\1k\3\x82\0"); /* A varint that is longer than it need be. */
    flush_from(0, 1000);
    test_blocks_assert(&in, &model);
    tide_arena_free(arena);
}

static void test_merge__stores_a_resource_once(void **state)
{
    uint64_t noise[1000], seed = 7;
    struct tide_span_resource resource = *plain_span(0, 0, 0).resource;
    struct tide_compaction compaction;

    (void)state;
    for (size_t i = 0; i < 1000; i++)
        noise[i] = random_next(&seed);
    resource.schema_url = (struct tide_slice){(const uint8_t *)noise, sizeof(noise)};
    for (unsigned i = 0; i < 20; i++) {
        span_add(1 + i, NOON, 5, 0);
        model.spans[i].span.resource = &resource;
    }
    flush_from(0, 20);
    compaction = compaction_of(TIDE_COMPACTION_MERGE);
    compaction.memory_bytes = 1024; /* A chunk for each trace. */
    assert_int_equal(compact(&compaction), TIDE_OK);
    test_blocks_assert(&out, &model);
    assert_in_range(out.entries[0].bytes, sizeof(noise), 2 * sizeof(noise));
}

/* ---- Reading ---- */

struct search {
    struct tide_block_index_reader reader;
    struct tide_traces_decoder *decoder;
    const struct tide_predicate *condition;
    size_t skipped, read;
};

static enum tide_err chunk_search(void *context, const struct tide_traces_chunk_info *chunk)
{
    struct search *s = context;
    struct tide_traces_chunk_pages pages = {.table = NULL};
    bool may_match, any;

    assert_int_equal(tide_traces_chunk_may_match(&s->reader, chunk, s->condition, &may_match),
                     TIDE_OK);
    ++*(may_match ? &s->read : &s->skipped);
    if (may_match)
        return TIDE_OK;
    assert_int_equal(tide_traces_chunk_load(&s->reader, chunk, true, &pages), TIDE_OK);
    assert_int_equal(tide_traces_decoder_open(s->decoder, pages.chunk, NULL), TIDE_OK);
    assert_int_equal(tide_traces_decoder_match(s->decoder, s->condition, false, NULL, &any, NULL),
                     TIDE_OK);
    assert_false(any);
    tide_traces_chunk_release(&pages);
    return TIDE_OK;
}

static void test_may_match__skips_only_chunks_without_a_match(void **state)
{
    struct search s = {.decoder = tide_traces_decoder_new()};
    struct tide_compaction compaction;
    uint64_t seed = 5;

    (void)state;
    model.has_all_types = true;
    span_model_fill(&model, &seed, 700, 500, NOON, SECOND);
    flush_from(0, 700);
    compaction = compaction_of(TIDE_COMPACTION_MERGE);
    compaction.memory_bytes = 1024; /* A chunk for each trace, and so more than one filter. */
    assert_int_equal(compact(&compaction), TIDE_OK);
    test_blocks_assert(&out, &model);
    s.reader.block = test_block_open(&out.entries[0]);
    assert_true(tide_traces_block_chunk_count(s.reader.block) > 256);
    for (unsigned round = 0; round < 40; round++) {
        s.condition = random_condition(&model, &seed);
        assert_int_equal(tide_traces_block_chunks(&s.reader, chunk_search, &s), TIDE_OK);
    }
    assert_true(s.skipped > s.read && s.read > 100);
    tide_blockfile_unref(s.reader.block);
    tide_traces_decoder_free(s.decoder);
}

static void test_chunk_load__reads_only_the_pages_that_are_decoded(void **state)
{
    const struct tide_slice text = TIDE_SLICE("none");
    const struct tide_predicate condition = {TIDE_PREDICATE_CONTAINS, 1u << TIDE_PLACE_SPAN,
                                             TIDE_SLICE("db"), .texts = &text, .text_count = 1};
    struct tide_traces_decoder *decoder = tide_traces_decoder_new();
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    struct tide_traces_chunk_pages pages = {.table = NULL};
    struct tide_traces_chunk_info chunk;
    uint64_t seed = 7, stored = 0, loaded = 0;
    bool any;

    (void)state;
    span_model_fill(&model, &seed, 3000, 200, NOON, SECOND);
    flush_from(0, 3000);
    reader.block = test_block_open(&in.entries[0]);
    assert_int_equal(tide_traces_block_chunk(&reader, 0, &chunk), TIDE_OK);
    assert_int_equal(tide_traces_chunk_load(&reader, &chunk, true, &pages), TIDE_OK);
    assert_int_equal(tide_traces_decoder_open(decoder, pages.chunk, NULL), TIDE_OK);
    assert_int_equal(tide_traces_decoder_match(decoder, &condition, false, NULL, &any, NULL),
                     TIDE_OK);
    for (size_t i = 0; i < TIDE_CHUNK_PAGES_MAX; i++) {
        stored += chunk.frame_bytes[i];
        loaded += pages.columns.loaded[i] != NULL ? chunk.frame_bytes[i] : 0;
    }
    assert_true(loaded < stored / 3);
    tide_traces_chunk_release(&pages);
    tide_blockfile_unref(reader.block);
    tide_traces_decoder_free(decoder);
}

static enum tide_err operation_count(void *context, const struct tide_span_operation *operation)
{
    unsigned *seen = context;

    assert_true(tide_slice_eq(operation->service, TIDE_SLICE("api")));
    assert_int_equal(operation->kind, operation->name.len % 2);
    seen[operation->name.len]++;
    return TIDE_OK;
}

static void test_operations__are_listed_from_several_pages(void **state)
{
    static const uint8_t name[2000];
    unsigned seen[2000] = {0};
    struct tide_block_index_reader reader = {NULL, NULL, NULL};

    (void)state;
    for (size_t i = 0; i < 2000; i++) {
        span_add(1 + i, NOON, 5, 0);
        model.spans[i].span.name = (struct tide_slice){name, i};
        model.spans[i].span.kind = (uint8_t)(i % 2);
    }
    flush_from(0, 2000);
    reader.block = test_block_open(&in.entries[0]);
    assert_int_equal(tide_traces_block_operations(&reader, TIDE_SLICE(""), operation_count, seen),
                     TIDE_OK);
    assert_int_equal(
        tide_traces_block_operations(&reader, TIDE_SLICE("api"), operation_count, seen), TIDE_OK);
    assert_int_equal(tide_traces_block_operations(&reader, TIDE_SLICE("db"), operation_count, seen),
                     TIDE_OK);
    for (size_t i = 0; i < 2000; i++)
        assert_int_equal(seen[i], 2);
    tide_blockfile_unref(reader.block);
}

/* Other versions of zstd write other bytes, so only reading is tested. */
static void golden_expect(const char *path, bool has_all_types)
{
    struct tide_buf bytes = {0};
    uint64_t seed = 6;

    model.has_all_types = has_all_types;
    span_model_fill(&model, &seed, 30, 4, NOON, SECOND);
    flush_from(0, 30);
    if (getenv("TIDE_GOLDEN_MAKE") != NULL && model.has_all_types) {
        assert_int_equal(
            tide_file_read((const char *)in.entries[0].name.ptr, 1 << 20, &bytes, NULL), TIDE_OK);
        assert_int_equal(tide_file_save(path, tide_buf_view(&bytes), NULL), TIDE_OK);
        tide_buf_deinit(&bytes);
    }
    in.entries[0].name = tide_slice_str(path);
    in.entries[0].tail_hash = 0;
    test_blocks_assert(&in, &model);
}

static void test_golden__block_is_read(void **state)
{
    (void)state;
    golden_expect("test/golden/typed_block.bin", true);
}

/* Its chunks are plain. It cannot be written again. */
static void test_golden__block_of_level_6_is_read(void **state)
{
    (void)state;
    golden_expect("test/golden/block.bin", false);
}

/* ---- Tiered retention ---- */

/* Trace 4 has an exemplar. The context is the result. */
static enum tide_err exemplars_list(void *context, struct tide_slice tenant, int64_t min_ms,
                                    int64_t max_ms, struct tide_query_limits *limits,
                                    void (*sink)(void *, uint64_t, uint64_t), void *sink_context,
                                    struct tide_diag *why)
{
    (void)limits;
    (void)why;
    assert_true(tide_slice_eq(tenant, TIDE_SLICE("team")));
    assert_true(min_ms < NOON / MS - 60000 && max_ms > NOON / MS + 60000);
    sink(sink_context, 0, 4);
    sink(sink_context, 1, 5);
    return context == NULL ? TIDE_OK : *(const enum tide_err *)context;
}

/* Returns a compaction of the first block, with the others as its neighbours. */
static struct tide_compaction sampling_of(struct tide_traces_sampling sampling, int64_t until_ns)
{
    static struct tide_tombstone tombstone;
    struct tide_compaction compaction = compaction_of(TIDE_COMPACTION_ERASE);

    if (model.arena == NULL)
        model.arena = tide_arena_new(0);
    tombstone =
        (struct tide_tombstone){.signal = TIDE_SIGNAL_TRACES,
                                .index = TIDE_TOMBSTONE_RETENTION,
                                .min_ms = INT64_MIN,
                                .max_ms = until_ns / MS,
                                .matchers = tide_traces_sampling_matcher(sampling, model.arena),
                                .matcher_count = 1};
    assert_false(tide_traces_tombstone_applies(&tombstone, &in.entries[0]));
    compaction.input.tombstones = &tombstone;
    compaction.input.tombstone_count = compaction.input.count = 1;
    compaction.neighbours = in.entries + 1;
    compaction.neighbour_count = in.count - 1;
    compaction.exemplar_traces.list = exemplars_list;
    return compaction;
}

/* Flushes two blocks. Of the first, the traces 1 to 4 and 8 to 10 are worth keeping at 2 s. */
static void sampling_prepare(void)
{
    size_t own;

    for (uint64_t trace = 1; trace <= 9; trace++)
        span_add(trace, NOON, SECOND, TIDE_SPAN_STATUS_OK);
    span_add(1, NOON + 1, 5, TIDE_SPAN_STATUS_ERROR);
    span_add(2, NOON, 2 * SECOND, 0);
    span_add(3, NOON + SECOND, SECOND, 0); /* Slow only as a whole. */
    span_add(6, NOON, 2 * SECOND - 1, 0);
    span_add(10, NOON + 100 * SECOND, 5, 0); /* Not old enough. */
    flush_from(0, 4);
    own = model.count;
    span_add(7, NOON + SECOND, 5, 0);
    span_add(8, NOON + SECOND, 5, TIDE_SPAN_STATUS_ERROR);
    span_add(9, NOON - 3600 * SECOND, 5, 0);
    flush_from(own, 4);
    model.count = own;
}

static void test_sampling__keeps_errors_slow_traces_and_those_of_exemplars(void **state)
{
    const struct tide_traces_sampling sampling = {2000, 0};
    struct tide_compaction compaction;

    (void)state;
    sampling_prepare();
    compaction = sampling_of(sampling, NOON - MS);
    assert_int_equal(compact(&compaction), TIDE_END);
    compaction = sampling_of(sampling, NOON + 99 * SECOND);
    assert_int_equal(compact(&compaction), TIDE_OK);
    model_remove(5, 7, 0, INT64_MAX);
    test_blocks_assert(&out, &model);

    in.entries[0] = out.entries[0];
    compaction = sampling_of(sampling, NOON + 99 * SECOND);
    assert_int_equal(compact(&compaction), TIDE_END);

    compaction = sampling_of((struct tide_traces_sampling){0, 0}, NOON + 100 * SECOND);
    assert_int_equal(compact(&compaction), TIDE_OK);
    model_remove(2, 3, 0, INT64_MAX);
    model_remove(9, 10, 0, INT64_MAX);
    test_blocks_assert(&out, &model);
}

static void test_sampling__drops_nothing_without_all_evidence_or_in_a_merge(void **state)
{
    enum tide_err failure = TIDE_ERR_TIMEOUT;
    struct tide_compaction compaction;

    (void)state;
    sampling_prepare();
    compaction = sampling_of((struct tide_traces_sampling){2000, 0}, INT64_MAX);
    compaction.exemplar_traces.context = &failure;
    assert_int_equal(compact(&compaction), TIDE_ERR_TIMEOUT);
    assert_non_null(strstr(diag.text, "exemplars"));
    compaction.exemplar_traces.list = NULL;
    assert_int_equal(compact(&compaction), TIDE_ERR_UNAVAILABLE);
    compaction.exemplar_traces = (struct tide_exemplar_traces){NULL, exemplars_list};
    in.entries[1].name = TIDE_SLICE("/nonexistent");
    assert_int_equal(compact(&compaction), TIDE_ERR_NOT_FOUND);
    assert_int_equal(out.count, 0);

    compaction.kind = TIDE_COMPACTION_MERGE;
    assert_int_equal(compact(&compaction), TIDE_OK);
    test_blocks_assert(&out, &model);
}

static uint64_t sample_count(double ratio)
{
    const struct tide_compaction compaction =
        sampling_of((struct tide_traces_sampling){0, ratio}, INT64_MAX);
    const enum tide_err err = compact(&compaction);

    assert_true(err == TIDE_OK || err == TIDE_END);
    if (err == TIDE_OK)
        in.entries[0] = out.entries[0];
    return in.entries[0].samples;
}

static void test_sampling__keeps_the_same_share_each_time(void **state)
{
    uint64_t kept;

    (void)state;
    for (uint64_t trace = 1; trace <= 2000; trace++)
        span_add(trace, NOON, 5, 0);
    flush_from(0, 2000);
    assert_int_equal(sample_count(1), 2000);
    assert_in_range(sample_count(0.5), 930, 1070);
    kept = sample_count(0.1);
    assert_in_range(kept, 160, 240);
    assert_int_equal(sample_count(0.1), kept);
}

static void test_compact__survives_each_failed_allocation(void **state)
{
    struct tide_compaction compaction;

    (void)state;
    sampling_prepare();
    compaction = sampling_of((struct tide_traces_sampling){2000, 0}, NOON + 99 * SECOND);
    compaction.memory_bytes = 4096;
    model_remove(5, 7, 0, INT64_MAX);
    for (int nth = 1;; nth++) {
        enum tide_err err;
        bool fired;

        out.count = 0;
        tide_test_mem_fail_nth(nth);
        err = compact(&compaction);
        fired = tide_test_mem_fired();
        if (fired && err == TIDE_ERR_NO_MEMORY)
            continue;
        assert_int_equal(err, TIDE_OK); /* The page cache does without memory. */
        test_blocks_assert(&out, &model);
        if (!fired)
            break;
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, test_blocks_setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_flush__joins_fragments_and_cuts_at_days),
        TEST(test_flush__puts_sparse_days_together_and_loses_none),
        TEST(test_merge__joins_traces_in_order_of_their_start),
        TEST(test_merge__cuts_a_huge_trace_into_pieces_and_counts_duplicates),
        TEST(test_flush__divides_a_window_with_large_resources),
        TEST(test_flush__keeps_any_number_of_keys),
        TEST(test_merge__stores_a_resource_once),
        TEST(test_merge__names_a_corrupt_block),
        TEST(test_erase__applies_the_tombstones_of_a_block),
        TEST(test_reshard__sends_each_trace_to_its_shard),
        TEST(test_reshard__reads_only_the_keys_of_a_shared_block),
        TEST(test_may_match__skips_only_chunks_without_a_match),
        TEST(test_chunk_load__reads_only_the_pages_that_are_decoded),
        TEST(test_operations__are_listed_from_several_pages),
        TEST(test_golden__block_is_read),
        TEST(test_golden__block_of_level_6_is_read),
        TEST(test_sampling__keeps_errors_slow_traces_and_those_of_exemplars),
        TEST(test_sampling__drops_nothing_without_all_evidence_or_in_a_merge),
        TEST(test_sampling__keeps_the_same_share_each_time),
        TEST(test_compact__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
