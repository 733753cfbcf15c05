#include "support_shortcuts.h"

#include "support_random.h"
#include "support_source.h"
#include "support_spans.h"

#include "tide/base/assert.h"

#include <stdio.h>

#define TRACES 24u
#define SECOND_NS INT64_C(1000000000)
#define PICK(seed, array) ((array)[random_below(seed, sizeof(array) / sizeof(*(array)))])

static const char *const fields[] = {"span.api",
                                     "span.db",
                                     ".api",
                                     ".db",
                                     "span.\"GET /\"",
                                     "resource.db",
                                     "event.api",
                                     "link.db",
                                     "instrumentation.db",
                                     "resource.service.name",
                                     ".service.name"};

static void condition_print(uint64_t *seed, unsigned depth, struct tide_buf *out)
{
    static const char *const operators[] = {"=", "=", "=", "!=", "<", "<=", ">", ">="};
    static const char *const literals[] = {"0",       "1",
                                           "2.5",     "-3",
                                           "300ns",   "9007199254740992.0",
                                           "maxInt",  "\"\"",
                                           "\"api\"", "\"unknown_service\"",
                                           "span.db"};
    static const char *const tests[] = {"",
                                        " = true",
                                        " != false",
                                        " = nil",
                                        " != nil",
                                        " =~ \"a.*\"",
                                        " !~ \"db\"",
                                        " + 1 = 2",
                                        " =~ \".*pi.*\"",
                                        " !~ \".*zz\"",
                                        " =~ \"GET.[/]\"",
                                        " =~ \"api|db\""};
    static const char *const intrinsics[] = {
        "status = error",
        "status != unset",
        "kind = server",
        "kind != client",
        "name = \"db\"",
        "name != \"db\"",
        "name =~ \"api|db\"",
        "name !~ \"a.*\"",
        "name > \"b\"",
        "duration > 500ms",
        "duration <= 50ms",
        "200ms > duration",
        "duration != 0",
        "duration * 2 > 1s",
        "traceDuration > 6s",
        "traceDuration < 3s",
        "statusMessage = \"db\"",
        "statusMessage = \"\"",
        "statusMessage !~ \".+\"",
        "nestedSetParent < 0",
        "nestedSetParent <= 0",
        "nestedSetParent = -1",
        "nestedSetParent > 0",
        "rootName = \"db\"",
        "rootName = \"\"",
        "rootServiceName =~ \"api|db\"",
        "event:name = \"api\"",
        "event:name != \"api\"",
        "event:timeSinceStart > 1ns",
        "link:spanID != \"1\"",
        "link:traceID = \"0\"",
        "instrumentation:name = \"db\"",
        "instrumentation:version != \"\"",
        "span:id = \"2\"",
        "span:id =~ \"0{15}1|0000000000000002\"",
        "span:parentID = \"0\"",
        "span:parentID = \"3\"",
        "trace:id = \"10000000000000002\"",
        "trace:id =~ \"00000000000000010000000000000003|00000000000000010000000000000002|x\"",
        "true",
        "false"};
    const size_t choice = random_below(seed, depth == 0 ? 7 : 14);
    const char *field = PICK(seed, fields), *literal = PICK(seed, literals);

    if (choice < 2) {
        tide_buf_printf(out, "%s %s %s", choice == 0 ? field : literal, PICK(seed, operators),
                        choice == 0 ? literal : field);
    } else if (choice < 4) {
        tide_buf_printf(out, "%s%s", field, PICK(seed, tests));
    } else if (choice < 7) {
        tide_buf_printf(out, random_below(seed, 4) == 0 ? "!(%s)" : "%s", PICK(seed, intrinsics));
    } else {
        tide_buf_str(out, random_below(seed, 4) == 0 ? "!(" : "(");
        condition_print(seed, depth - 1, out);
        tide_buf_str(out, choice < 11 ? " || " : " && ");
        condition_print(seed, depth - 1, out);
        tide_buf_str(out, ")");
    }
}

static void query_print(uint64_t *seed, struct tide_buf *out)
{
    static const char *const functions[] = {"count_over_time()",
                                            "max_over_time(span.db)",
                                            "histogram_over_time(.api)",
                                            "histogram_over_time(duration)",
                                            "min_over_time(duration)",
                                            "max_over_time(event:timeSinceStart)",
                                            "max_over_time(traceDuration)",
                                            "quantile_over_time(duration, .5, .9)"};
    static const char *const groups[] = {"",
                                         "",
                                         ", name",
                                         ", kind, status",
                                         ", span.db",
                                         ", rootName",
                                         ", statusMessage",
                                         ", instrumentation:name",
                                         ", link:spanID",
                                         ", span:id"};
    static const char *const joins[] = {"} && {", "} || {", "} !> {", "} | {"};

    tide_buf_str(out, "{");
    if (random_below(seed, 4) != 0)
        condition_print(seed, 2, out);
    if (random_below(seed, 4) == 0) {
        tide_buf_str(out, PICK(seed, joins));
        condition_print(seed, 1, out);
    }
    if (random_below(seed, 4) == 0) {
        tide_buf_str(out, "} | compare({");
        condition_print(seed, 1, out);
        tide_buf_str(out, "})");
        return;
    }
    tide_buf_printf(out, "} | %s", PICK(seed, functions));
    tide_buf_printf(out, " by (%s", PICK(seed, fields));
    tide_buf_printf(out, "%s)", PICK(seed, groups));
}

/* Appends the traces that a search finds. `criteria` may be NULL. */
static void traces_print(struct tide_traces_engine *engine, const struct tide_traces_params *params,
                         const struct tide_traces_criteria *criteria, struct tide_buf *out)
{
    struct tide_query_limits limits = {0};
    struct tide_traces_result *result = NULL;
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide_traces_search(
        engine, params, &(struct tide_traces_search){.filter = criteria, .limit = TRACES}, &limits,
        &result, &diag);

    TIDE_ASSERT(err == TIDE_OK || (err == TIDE_ERR_INVALID && criteria == NULL));
    for (size_t i = 0; err == TIDE_OK && i < result->summary_count; i++)
        tide_buf_u64(out, result->summaries[i].id.lo);
    tide_traces_result_free(result);
}

/* Appends the series of a query, and the traces that have a tag of Jaeger. Returns the number of
 * series. */
static size_t results_print(struct tide_traces_engine *engine, struct tide_slice query,
                            const struct tide_attribute *tag, struct tide_buf *out)
{
    const struct tide_traces_params params = {
        .tenant = TIDE_SLICE("t"), .expr = query, .end_ns = 8 * SECOND_NS};
    const struct tide_traces_criteria criteria = {.tags = tag, .tag_count = 1};
    struct tide_query_limits limits = {0};
    struct tide_traces_result *result = NULL;
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide_traces_metrics(
        engine, &params,
        &(struct tide_traces_metrics){.step_ns = 4 * SECOND_NS,
                                      .exemplars_max = query.len % 2 == 0 ? 0 : 5},
        &limits, &result, &diag);
    const size_t count = err == TIDE_OK ? result->series_count : 0;

    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_INVALID);
    for (size_t i = 0; i < count; i++) {
        tide_buf_bytes(out, result->series[i].labels);
        tide_buf_add(out, result->series[i].samples,
                     result->series[i].sample_count * sizeof(struct tide_traces_sample));
        tide_buf_add(out, result->series[i].exemplars,
                     result->series[i].exemplar_count * sizeof(struct tide_traces_exemplar));
    }
    tide_traces_result_free(result);
    traces_print(engine, &params, &criteria, out);
    return count;
}

/* Appends the traces that a query over several span sets finds. */
static void search_print(struct tide_traces_engine *engine, uint64_t seed, struct tide_buf *out)
{
    static const char *const joins[] = {"||", "||", "||", "&&", "&>>", "!>", "|"};
    struct tide_traces_params params = {.tenant = TIDE_SLICE("t"), .end_ns = 8 * SECOND_NS};
    struct tide_buf query = {0};

    for (size_t i = 0; i < 3; i++) {
        tide_buf_printf(&query, "%s{", i == 0 ? "(" : PICK(&seed, joins));
        condition_print(&seed, 1, &query);
        tide_buf_str(&query, i == 1 ? "})" : "}");
    }
    params.expr = tide_buf_view(&query);
    traces_print(engine, &params, NULL, out);
    tide_buf_deinit(&query);
}

static void tags_append(enum tide_err err, struct tide_traces_result *result, struct tide_buf *out)
{
    TIDE_ASSERT(err == TIDE_OK);
    for (size_t i = 0; i < result->tag_count; i++) {
        tide_buf_byte(out, (uint8_t)result->tags[i].scope);
        tide_buf_str(out, result->tags[i].type != NULL ? result->tags[i].type : "");
        tide_buf_bytes(out, result->tags[i].text);
    }
    tide_traces_result_free(result);
}

/* Appends the names of attributes and the values of a field, of all spans and of those that pass
 * the filter of a query. Half of the ranges leave out some spans. */
static void tags_print(struct tide_traces_engine *engine, struct tide_slice query,
                       const char *field, struct tide_buf *out)
{
    struct tide_traces_params params = {.tenant = TIDE_SLICE("t"),
                                        .end_ns = query.len % 2 == 0 ? 4 * SECOND_NS : INT64_MAX};
    struct tide_query_limits limits = {0};
    struct tide_traces_result *result = NULL;
    enum tide_err err = tide_traces_tag_names(engine, &params, 31, 1000, &limits, &result, NULL);

    tags_append(err, result, out);
    for (int i = 0; i < 2; i++) {
        err = tide_traces_tag_values(engine, &params, tide_slice_str(field), 1000, &limits, &result,
                                     NULL);
        tags_append(err, result, out);
        params.expr =
            (struct tide_slice){query.ptr, tide_slice_find(query, TIDE_SLICE("} | ")) + 1};
    }
}

static bool query_check(struct tide_traces_engine *engine, struct fake_traces *fake, uint64_t *seed)
{
    static const char *const texts[] = {"",     "api",   "0",   "-0",   "1",  "2.5",
                                        "true", "false", "NaN", "+Inf", "[]", "9007199254740993"};
    const struct tide_attribute tag = {
        TIDE_SLICE("db"), {TIDE_ATTRIBUTE_STRING, .bytes = tide_slice_str(PICK(seed, texts))}};
    const uint64_t search_seed = random_next(seed);
    const char *field = PICK(seed, fields);
    struct tide_buf query = {0}, plain = {0}, fast = {0};
    size_t count;

    query_print(seed, &query);
    fake->storage = FAKE_UNHINTED;
    count = results_print(engine, tide_buf_view(&query), &tag, &plain);
    search_print(engine, search_seed, &plain);
    tags_print(engine, tide_buf_view(&query), field, &plain);
    fake->storage = random_below(seed, 4) == 0 ? FAKE_PLAIN_CHUNKS : FAKE_TYPED_CHUNKS;
    (void)results_print(engine, tide_buf_view(&query), &tag, &fast);
    search_print(engine, search_seed, &fast);
    tags_print(engine, tide_buf_view(&query), field, &fast);
    if (!tide_slice_eq(tide_buf_view(&plain), tide_buf_view(&fast))) {
        fprintf(stderr, "results differ for %.*s, db=%.*s, the tag %s or the search of seed %llu\n",
                TIDE_SLICE_ARGS(query), TIDE_SLICE_ARGS(tag.value.bytes), field,
                (unsigned long long)search_seed);
        abort();
    }
    tide_buf_deinit(&query);
    tide_buf_deinit(&plain);
    tide_buf_deinit(&fast);
    return count > 0;
}

/* Adds two spans that differ only in the order of two attributes with one key. */
static void swapped_attributes_add(struct span_model *model)
{
    struct model_span added = model->spans[0];
    const struct tide_attribute_value values[] = {{TIDE_ATTRIBUTE_INT, .integer = 1},
                                                  {TIDE_ATTRIBUTE_DOUBLE, .number = 2.5}};

    for (size_t i = 0; i < 2; i++) {
        struct tide_buf packed = {0};

        tide_attribute_pack(&packed, TIDE_SLICE("db"), &values[i]);
        tide_attribute_pack(&packed, TIDE_SLICE("db"), &values[1 - i]);
        added.span.id = 1 + i;
        added.span.attributes = tide_arena_copy(model->arena, tide_buf_view(&packed));
        span_model_add(model, added.trace, &added.span);
        tide_buf_deinit(&packed);
    }
}

unsigned shortcuts_check(uint64_t seed, unsigned query_count)
{
    struct span_model model = {.has_all_types = true};
    struct tide_traces_builder *builder = tide_traces_builder_new();
    struct tide_trace newest_first[TRACES] = {{.span_count = 0}};
    const struct tide_trace *traces = NULL;
    struct fake_traces fake;
    struct tide_traces_engine_options options = {.local.source = &fake.source};
    struct tide_traces_engine *engine = NULL;
    size_t count = 0;
    unsigned found = 0;
    enum tide_err err = tide_thread_pool_new(1, &options.local.pool);

    span_model_fill(&model, &seed, 80, TRACES, SECOND_NS, 8 * SECOND_NS);
    swapped_attributes_add(&model);
    for (size_t i = 0; err == TIDE_OK && i < model.count; i++)
        err = tide_traces_builder_add(builder, model.spans[i].trace, &model.spans[i].span);
    if (err == TIDE_OK)
        err = tide_traces_builder_finish(builder, &traces, &count);
    for (size_t i = 0; i < count; i++)
        newest_first[i] = traces[count - 1 - i];
    fake_init(&fake, newest_first, count, 2 + random_below(&seed, TRACES / 2));
    if (err == TIDE_OK)
        err = tide_traces_engine_new(&options, &engine);
    TIDE_ASSERT(err == TIDE_OK);
    while (query_count-- > 0)
        found += query_check(engine, &fake, &seed);
    tide_traces_engine_free(engine);
    tide_thread_pool_free(options.local.pool);
    tide_traces_builder_free(builder);
    span_model_deinit(&model);
    return found;
}
