/* Typed chunks are written, and read in each way, while memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_allocations.h"
#include "support_spans.h"

#include "tide/tracechunk/builder.h"

#define TRACES_MAX 8u

/* Reads the open chunk in one way. */
typedef enum tide_err chunk_reader(struct tide_traces_decoder *decoder, uint64_t *digest);

struct fixture {
    struct span_model model;
    struct tide_traces_builder *builder;
    const struct tide_trace *traces;
    size_t trace_count;
    struct tide_buf table, columns, resources; /* The encoded chunk. */
    chunk_reader *read;
};

/* Encodes the traces. Copies the chunk into the fixture if that has none yet. */
static enum tide_err chunk_encode(void *context, uint64_t *digest)
{
    struct fixture *f = context;
    const bool is_first = f->table.len == 0;
    struct tide_traces_encoder *encoder = tide_traces_encoder_new();
    struct tide_traces_chunk chunk;
    struct tide_slice resources;
    enum tide_err err = encoder == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_traces_encode_typed(encoder, f->traces, f->trace_count, &chunk);

    if (err == TIDE_OK) {
        digest_add(digest, chunk.table.ptr, chunk.table.len);
        digest_add(digest, chunk.columns.ptr, chunk.columns.len);
        if (is_first) {
            tide_buf_slice(&f->table, chunk.table);
            tide_buf_slice(&f->columns, chunk.columns);
        }
        err = tide_traces_encode_resources(encoder, &resources);
    }
    if (err == TIDE_OK) {
        digest_add(digest, resources.ptr, resources.len);
        if (is_first)
            tide_buf_slice(&f->resources, resources);
    }
    tide_traces_encoder_free(encoder);
    return err;
}

static enum tide_err chunk_decode(void *context, uint64_t *digest)
{
    static const struct tide_slice keys[] = {{(const uint8_t *)"api", 3},
                                             {(const uint8_t *)"db", 2}};
    const struct fixture *f = context;
    struct tide_traces_decoder *decoder = tide_traces_decoder_new();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_traces_resources resources;
    const struct tide_traces_chunk chunk = {.table = tide_buf_view(&f->table),
                                            .columns = tide_buf_view(&f->columns),
                                            .resources = &resources};
    enum tide_err err = decoder == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_traces_resources_read(tide_buf_view(&f->resources), arena, &resources);
    if (err == TIDE_OK)
        err = tide_traces_decoder_open(decoder, chunk, NULL);
    if (err == TIDE_OK) {
        tide_traces_decoder_set_keys(decoder, keys, 2);
        err = f->read(decoder, digest);
    }
    tide_traces_decoder_free(decoder);
    tide_arena_free(arena);
    return err;
}

/* ---- The ways to read ---- */

static void spans_digest(const struct tide_trace *trace, uint64_t *digest)
{
    for (size_t i = 0; i < trace->span_count; i++) {
        const struct tide_span *span = &trace->spans[i];

        digest_add(digest, &span->start_ns, sizeof(span->start_ns));
        digest_add(digest, span->name.ptr, span->name.len);
        digest_add(digest, span->attributes.ptr, span->attributes.len);
        digest_add(digest, span->events.ptr, span->events.len);
        digest_add(digest, span->resource->attributes.ptr, span->resource->attributes.len);
    }
}

static enum tide_err traces_read(struct tide_traces_decoder *decoder, unsigned columns,
                                 uint64_t *digest)
{
    size_t count;

    (void)tide_traces_decoder_fragments(decoder, &count);
    for (size_t i = 0; i < count; i++) {
        struct tide_trace trace;
        const enum tide_err err = tide_traces_decoder_trace(decoder, i, columns, &trace, NULL);

        if (err != TIDE_OK)
            return err;
        spans_digest(&trace, digest);
        if (trace.coded != NULL)
            digest_add(digest, &trace.coded->text_count, sizeof(trace.coded->text_count));
    }
    return TIDE_OK;
}

static enum tide_err read_all(struct tide_traces_decoder *decoder, uint64_t *digest)
{
    return traces_read(decoder, TIDE_SPAN_COLUMNS_ALL, digest);
}

static enum tide_err read_named(struct tide_traces_decoder *decoder, uint64_t *digest)
{
    return traces_read(decoder, TIDE_SPAN_COLUMN_NAMED, digest);
}

static enum tide_err read_coded(struct tide_traces_decoder *decoder, uint64_t *digest)
{
    return traces_read(decoder, TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_CODED, digest);
}

static enum tide_err read_matches(struct tide_traces_decoder *decoder, uint64_t *digest)
{
    const struct tide_slice db = TIDE_SLICE("db");
    const struct tide_predicate leaves[] = {
        {TIDE_PREDICATE_IN, TIDE_SPAN_FIELD_SERVICE, .texts = &db, .text_count = 1},
        {TIDE_PREDICATE_RANGE, TIDE_SPAN_FIELD_DURATION, .min = 1, .max = 1e18},
        {TIDE_PREDICATE_EXISTS, TIDE_SPAN_FIELD_ATTRIBUTE, .name = TIDE_SLICE("api")},
        {TIDE_PREDICATE_EXISTS, TIDE_SPAN_FIELD_ATTRIBUTE, .name = db}};
    const struct tide_predicate *const keys[] = {&leaves[2], &leaves[3]};
    const struct tide_predicate either = {TIDE_PREDICATE_OR, .children = keys, .child_count = 2};
    const struct tide_predicate *const children[] = {&leaves[0], &leaves[1], &either};
    const struct tide_predicate condition = {TIDE_PREDICATE_AND, .children = children,
                                             .child_count = 3};
    bool matches[TRACES_MAX] = {false}, any;
    const enum tide_err err =
        tide_traces_decoder_match(decoder, &condition, false, matches, &any, NULL);

    assert_true(err != TIDE_OK || any);
    digest_add(digest, matches, sizeof(matches));
    return err;
}

static enum tide_err read_batch(struct tide_traces_decoder *decoder, uint64_t *digest)
{
    const struct tide_traces_hints hints = {
        .columns = TIDE_SPAN_COLUMN_NAMED | TIDE_SPAN_COLUMN_EVENTS,
        .batch_parts = TIDE_BATCH_OPERATION | TIDE_BATCH_RESOURCE | TIDE_BATCH_DURATIONS};
    const bool selected[TRACES_MAX] = {true};
    struct tide_span_batch batch;
    const enum tide_err err = tide_traces_decoder_batch(decoder, &hints, selected, &batch, NULL);

    if (err == TIDE_OK) {
        spans_digest(&batch.representatives, digest);
        digest_add(digest, batch.classes, batch.traces->end_row * sizeof(*batch.classes));
    }
    return err;
}

/* ---- Tests ---- */

/* Tests the chunk of the fixture's model, and frees the fixture. */
static void fixture_test(struct fixture *f)
{
    static chunk_reader *const readers[] = {read_all, read_named, read_coded, read_matches,
                                            read_batch};

    f->builder = tide_traces_builder_new();
    for (size_t i = 0; i < f->model.count; i++)
        assert_int_equal(
            tide_traces_builder_add(f->builder, f->model.spans[i].trace, &f->model.spans[i].span),
            TIDE_OK);
    assert_int_equal(tide_traces_builder_finish(f->builder, &f->traces, &f->trace_count), TIDE_OK);
    assert_int_equal(chunk_encode(f, &(uint64_t){0}), TIDE_OK);
    fail_each_allocation(chunk_encode, f);
    for (size_t i = 0; i < sizeof(readers) / sizeof(readers[0]); i++) {
        f->read = readers[i];
        fail_each_allocation(chunk_decode, f);
    }
    tide_buf_deinit(&f->table);
    tide_buf_deinit(&f->columns);
    tide_buf_deinit(&f->resources);
    tide_traces_builder_free(f->builder);
    span_model_deinit(&f->model);
}

static void test_typed_chunk__survives_each_failed_allocation(void **state)
{
    struct fixture f = {.model.has_all_types = true};
    uint64_t seed = 1;

    (void)state;
    span_model_fill(&f.model, &seed, 60, TRACES_MAX, 1000000000, 1000000000);
    fixture_test(&f);
}

/* Only a chunk in which no span has a key twice has coded attributes. */
static void test_typed_chunk__survives_them_without_an_overflow_column(void **state)
{
    struct fixture f = {.model.has_all_types = false};
    uint64_t seed = 1;

    (void)state;
    span_model_fill(&f.model, &seed, 60, TRACES_MAX, 1000000000, 1000000000);
    for (size_t i = 0; i < f.model.count; i++) {
        struct tide_slice *attributes = &f.model.spans[i].span.attributes;
        struct tide_reader reader = tide_reader(*attributes);
        struct tide_attribute first;

        if (tide_attribute_next(&reader, &first))
            attributes->len -= reader.rest.len;
    }
    fixture_test(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_typed_chunk__survives_each_failed_allocation),
        cmocka_unit_test(test_typed_chunk__survives_them_without_an_overflow_column),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
