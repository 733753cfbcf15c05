/* Builds batches and runs queries over them, for tests and fuzz targets. */
#ifndef TIDE_LOGQL_TEST_BATCH_BUILDER_H
#define TIDE_LOGQL_TEST_BATCH_BUILDER_H

#include "support_predicates.h"

#include "tide/base/assert.h"
#include "tide/base/regex.h"
#include "tide/base/unicode.h"
#include "tide/logql/parse.h"
#include "tide/logql/pipeline.h"

#define BUILDER_ROWS_MAX 3000

/* A zeroed builder is empty. */
struct batch_builder {
    struct tide_buf lines, metadata;
    size_t count;
    int64_t times_ns[BUILDER_ROWS_MAX];
    uint32_t line_offsets[BUILDER_ROWS_MAX + 1], metadata_offsets[BUILDER_ROWS_MAX + 1];
};

/* Adds a pair of metadata to the next entry. */
static inline void builder_metadata(struct batch_builder *b, const char *name, const char *value)
{
    tide_buf_bytes(&b->metadata, tide_slice_str(name));
    tide_buf_bytes(&b->metadata, tide_slice_str(value));
}

static inline void builder_line(struct batch_builder *b, struct tide_slice line)
{
    TIDE_ASSERT(b->count < BUILDER_ROWS_MAX);
    tide_buf_slice(&b->lines, line);
    tide_buf_byte(&b->lines, '\n');
    b->times_ns[b->count++] = INT64_C(1700000000123456789);
    b->line_offsets[b->count] = (uint32_t)b->lines.len;
    b->metadata_offsets[b->count] = (uint32_t)b->metadata.len;
}

/* Splits the input of a fuzz target at its NUL bytes. Returns the first part, and adds the others
 * as lines. Every second one has metadata. */
static inline struct tide_slice builder_split(struct batch_builder *b, struct tide_slice input)
{
    struct tide_reader reader = tide_reader(input);
    struct tide_slice first = TIDE_SLICE("");

    for (size_t i = 0; reader.rest.len > 0 && i < BUILDER_ROWS_MAX; i++) {
        const size_t len =
            tide_slice_find(reader.rest, (struct tide_slice){(const uint8_t *)"", 1});
        const struct tide_slice part =
            tide_get_slice(&reader, len == SIZE_MAX ? reader.rest.len : len);

        (void)tide_get_byte(&reader);
        if (i % 2 == 1) {
            builder_metadata(b, "app", "1");
            builder_metadata(b, "m", "2");
        }
        if (i == 0)
            first = part;
        else
            builder_line(b, part);
    }
    return first;
}

/* Returns the entries as a batch of the stream {app="shop"}. */
static inline struct tide_logs_batch builder_batch(const struct batch_builder *b)
{
    static const struct tide_label stream = {{(const uint8_t *)"app", 3},
                                             {(const uint8_t *)"shop", 4}};

    return (struct tide_logs_batch){.stream = {&stream, 1},
                                    .count = b->count,
                                    .times_ns = b->times_ns,
                                    .lines = b->lines.ptr,
                                    .line_offsets = b->line_offsets,
                                    .metadata = b->metadata.ptr,
                                    .metadata_offsets =
                                        b->metadata.len > 0 ? b->metadata_offsets : NULL};
}

static inline void builder_deinit(struct batch_builder *b)
{
    tide_buf_deinit(&b->lines);
    tide_buf_deinit(&b->metadata);
    b->count = 0;
}

/* A query that is ready to run. */
struct running {
    struct tide_arena *arena;
    struct tide_logql query;
    const struct tide_logql_pipeline *pipeline;
    struct tide_logql_runner *runner;
    struct tide_diag diag;
};

/* Compiles the first pipeline of a query. The output is grouped as the nearest aggregation says.
 * Call running_end() also after an error. */
static inline enum tide_err running_begin(struct running *r, struct tide_slice text,
                                          struct tide_query_limits *limits)
{
    struct tide_logql_output output = TIDE_LOGQL_OUTPUT_ALL;
    const struct tide_logql_expr *expr;
    enum tide_err err;

    *r = (struct running){.arena = tide_arena_new(0)};
    err = r->arena == NULL ? TIDE_ERR_NO_MEMORY
                           : tide_logql_parse(text, NULL, r->arena, &r->query, &r->diag);
    if (err != TIDE_OK)
        return err;
    for (expr = r->query.root; expr->kind == TIDE_LOGQL_AGGREGATION;
         expr = expr->u.aggregation.expr) {
        output = (struct tide_logql_output){.grouping = expr->u.aggregation.grouping};
        output.grouping.written = true;
    }
    if (expr->kind != TIDE_LOGQL_LOG && expr->kind != TIDE_LOGQL_RANGE)
        return TIDE_ERR_UNSUPPORTED;
    err = tide_logql_pipeline_new(expr->kind == TIDE_LOGQL_LOG ? &expr->u.log : &expr->u.range.log,
                                  &output, r->arena, &r->pipeline);
    return err == TIDE_OK ? tide_logql_runner_new(r->pipeline, limits, &r->runner) : err;
}

static inline void running_end(struct running *r)
{
    tide_logql_runner_free(r->runner);
    tide_logql_release(&r->query);
    tide_arena_free(r->arena);
}

/* Returns whether the filters `|~ pattern` and `!~ pattern` keep the rows that RE2 says, and `=~`
 * on a label with the same text those that a plain matcher says. These rows must fit the hints. */
static inline bool agrees_with_re2(struct tide_slice pattern, const struct tide_logs_batch *batch,
                                   bool backward)
{
    static const char *const stages[] = {"|~", "!~", "|pattern `<all>`|all=~"};
    struct tide_regex *search = NULL;
    struct tide_matcher whole = {0};
    struct tide_arena *arena;
    bool agrees = true;

    if (tide_regex_new_search(pattern, &search, NULL) != TIDE_OK)
        return true;
    arena = tide_arena_new(0);
    for (size_t i = 0; i < 3 && (i < 2 || tide_matcher_init(&whole, TIDE_MATCH_RE, TIDE_SLICE(""),
                                                            pattern, arena, NULL) == TIDE_OK);
         i++) {
        struct tide_buf text = {0};
        struct tide_logql_row row;
        struct tide_logs_hints hints;
        struct running r;

        tide_buf_printf(&text, "{a=`b`}%s", stages[i]);
        tide_unicode_quote(pattern, false, &text);
        TIDE_ASSERT(running_begin(&r, tide_buf_view(&text), NULL) == TIDE_OK);
        TIDE_ASSERT(tide_logql_runner_begin(r.runner, batch, 0, batch->count, backward) == TIDE_OK);
        hints = tide_logql_pipeline_hints(r.pipeline);
        for (size_t k = 0; k < batch->count && agrees; k++) {
            const size_t index = backward ? batch->count - 1 - k : k;
            const struct tide_slice line = tide_logs_batch_entry(batch, index).line;

            if (i == 2 ? !tide_matcher_match(&whole, line)
                       : tide_regex_found(search, line) == (i == 1))
                continue;
            agrees = tide_logql_runner_next(r.runner, &row) == TIDE_OK && row.index == index;
            agrees = agrees && tide_predicate_test(hints.predicate, entry_leaf_test,
                                                   &(struct tested_entry){.entry.line = line}) !=
                                   TIDE_TRUTH_NO;
        }
        agrees = agrees && tide_logql_runner_next(r.runner, &row) == TIDE_END;
        running_end(&r);
        tide_buf_deinit(&text);
    }
    tide_regex_free(search);
    tide_matcher_release(&whole);
    tide_arena_free(arena);
    return agrees;
}

#endif
