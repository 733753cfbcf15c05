#include "tide/logchunk/push.h"

#include "column_private.h"
#include "directory_private.h"
#include "support_logchunk.h"
#include "support_predicates.h"
#include "support_random.h"
#include "times_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define NO_LABELS ((struct tide_labels){NULL, 0})

static struct tide_logs_builder *builder;
static struct tide_logs_decoder *decoder;
static struct tide_buf encoded;

static int set_up(void **state)
{
    (void)state;
    builder = tide_logs_builder_new();
    decoder = tide_logs_decoder_new();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tide_logs_builder_free(builder);
    tide_logs_decoder_free(decoder);
    tide_buf_deinit(&encoded);
    return tide_test_mem_live() != 0;
}

static struct tide_slice finish(enum tide_frame_compression compression)
{
    tide_buf_reset(&encoded);
    assert_int_equal(tide_logs_builder_encode(builder, compression, &encoded), TIDE_OK);
    return tide_buf_view(&encoded);
}

static struct tide_slice encode(const struct model *model, enum tide_frame_compression compression)
{
    assert_int_equal(model_add_all(model, builder), TIDE_OK);
    return finish(compression);
}

static enum tide_err decode(const struct model *model, struct tide_slice chunk)
{
    const enum tide_err err = tide_logs_decoder_open(decoder, chunk, NULL, NULL);

    return err == TIDE_OK ? model_compare(model, decoder) : err;
}

/* Returns the index of the run of a stream in the open chunk, or SIZE_MAX. */
static size_t find_run(uint32_t stream)
{
    size_t count;
    const struct tide_logs_run *runs = tide_logs_decoder_runs(decoder, &count);

    for (size_t i = 0; i < count; i++)
        if (runs[i].stream == stream)
            return i;
    return SIZE_MAX;
}

static void assert_runs(const struct model *model)
{
    size_t count, at = 0;
    const struct tide_logs_run_stats *runs = tide_logs_builder_runs(builder, &count);

    for (size_t i = 0; i < count; i++) {
        size_t bytes = 0;

        assert_int_equal(find_run(runs[i].stream), i);
        assert_int_equal(runs[i].min_ns, model->sorted[at].entry.time_ns);
        for (; at < model->sorted_count && model->sorted[at].stream == runs[i].stream; at++)
            bytes += model->sorted[at].entry.line.len + model->sorted[at].entry.metadata.len;
        assert_int_equal(runs[i].max_ns, model->sorted[at - 1].entry.time_ns);
        assert_int_equal(runs[i].bytes, bytes);
    }
    assert_int_equal(at, model->sorted_count);
    assert_int_equal(find_run(8), SIZE_MAX);
}

static void test_chunk__returns_hostile_entries_sorted_and_once(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 200; seed++) {
        struct model *model = model_new(seed, seed < 40 ? seed / 2 : seed * 7 % MODEL_ENTRIES_MAX);

        assert_int_equal(decode(model, encode(model, TIDE_FRAME_FAST)), TIDE_OK);
        assert_runs(model);
        assert_int_equal(decode(model, encode(model, TIDE_FRAME_DENSE)), TIDE_OK);
        assert_runs(model);
        model_free(model);
    }
}

static void test_chunk__detects_each_changed_or_missing_byte(void **state)
{
    struct model *model = model_new(5, 40);
    const struct tide_slice chunk = encode(model, TIDE_FRAME_DENSE);

    (void)state;
    for (size_t i = 0; i < chunk.len; i++) {
        encoded.ptr[i] ^= (uint8_t)(1u << i % 8);
        assert_int_equal(decode(model, chunk), TIDE_ERR_CORRUPT);
        encoded.ptr[i] ^= (uint8_t)(1u << i % 8);
        assert_int_equal(decode(model, (struct tide_slice){chunk.ptr, i}), TIDE_ERR_CORRUPT);
    }
    model_free(model);
}

static void test_chunk__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (uint64_t seed = 0; seed < 6; seed++) {
        struct model *model = model_new(seed, 12);

        for (int nth = 1;; nth++) {
            enum tide_err err;

            tide_buf_reset(&encoded);
            tide_logs_builder_reset(builder);
            tide_test_mem_fail_nth(nth);
            err = model_add_all(model, builder);
            if (err == TIDE_OK)
                err = tide_logs_builder_encode(builder, seed % 2, &encoded);
            if (err == TIDE_OK)
                err = decode(model, tide_buf_view(&encoded));
            if (!tide_test_mem_fired()) {
                assert_int_equal(err, TIDE_OK);
                break;
            }
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        }
        model_free(model);
    }
    tide_test_mem_fail_in_arenas(false);
}

/* Lines that consist of the shortest variables come closest to the decoder's bounds. */
static void test_chunk__reads_lines_that_are_only_a_variable(void **state)
{
    static const char *const formats[] = {"a%016d", "a%015d", "1.%03d", "12:00:%02d"};

    (void)state;
    for (size_t i = 0; i < sizeof(formats) / sizeof(*formats); i++) {
        struct model *model = model_new(0, 0);

        for (int row = 0; row < 50; row++) {
            model->added[row].entry = (struct tide_logs_entry){
                .time_ns = row,
                .line = tide_slice_str(tide_arena_printf(model->arena, formats[i], row))};
            model->sorted[row] = model->added[row];
        }
        model->added_count = model->sorted_count = 50;
        assert_int_equal(decode(model, encode(model, TIDE_FRAME_DENSE)), TIDE_OK);
        model_free(model);
    }
}

static void test_chunk__makes_variables_only_of_random_integers(void **state)
{
    static const struct {
        const char *format;
        unsigned values; /* 0: they count up. */
        bool is_variable;
    } cases[] = {{"%05u", 100000, true},  {"u%019u.", 100000, true}, {"x=%07u:00:00", 100000, true},
                 {"%04u.", 10000, false}, {"%05u.5", 100000, false}, {"%05ue", 100000, false},
                 {"%05u", 50, false},     {"1%05u", 0, false}};
    uint64_t random = 1;

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct model *model = model_new(0, 0);
        struct tide__logs_input input = {.reader.arena = model->arena};

        for (unsigned row = 0; row < MODEL_ENTRIES_MAX; row++) {
            const unsigned value =
                cases[i].values == 0 ? row : (unsigned)random_below(&random, cases[i].values);

            model->added[row].entry = (struct tide_logs_entry){
                .time_ns = INT64_MAX / 2 + row,
                .line = tide_slice_str(tide_arena_printf(model->arena, cases[i].format, value))};
            model->sorted[row] = model->added[row];
        }
        model->added_count = model->sorted_count = MODEL_ENTRIES_MAX;
        input.chunk = encode(model, TIDE_FRAME_DENSE);
        assert_int_equal(decode(model, input.chunk), TIDE_OK);
        assert_true(tide__logs_directory_read(&input));
        assert_int_equal(input.directory.lines.sections[TIDE__LOGS_VARIABLES].len > 100,
                         cases[i].is_variable);
        model_free(model);
    }
}

/* A few bytes of zstd can stand for megabytes. */
static void test_chunk__rejects_sizes_beyond_its_directory(void **state)
{
    static const uint8_t zeroes[1 << 20];
    const size_t claimed_bytes[] = {10, TIDE_LOGS_CHUNK_BYTES_MAX};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        struct tide_frame_writer writer = {.arena = tide_arena_new(0)};
        struct tide_logs_run run = {.stream = 0, .count = 1};
        struct tide__logs_directory directory = {.runs = &run, .run_count = 1};
        struct tide_slice line = {zeroes, 10};
        const struct tide__logs_values values = {.count = 1, .texts = &line};
        struct tide__logs_section *text = &directory.lines.sections[TIDE__LOGS_TEXT];
        const int64_t time_ns = 0;
        struct tide_logs_batch batch;
        enum tide_err err;

        tide__logs_times_write(&writer, &time_ns, &directory);
        tide__logs_column_write(&writer, &values, &directory.lines);
        writer.out.len = text->offset;
        tide_frame_put(&writer, (struct tide_slice){zeroes, sizeof(zeroes)});
        *text = tide__logs_section_end(&writer, text->offset);
        directory.lines.bytes = (uint32_t)claimed_bytes[i];
        tide_buf_reset(&encoded);
        assert_int_equal(tide__logs_chunk_write(&directory, &writer, &encoded), TIDE_OK);
        tide_frame_writer_deinit(&writer);

        err = tide_logs_decoder_open(decoder, tide_buf_view(&encoded), NULL, NULL);
        if (i == 0) {
            assert_int_equal(err, TIDE_OK);
            err = tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, 0, &batch, NULL);
        }
        assert_int_equal(err, TIDE_ERR_CORRUPT);
        assert_true(tide_logs_decoder_bytes(decoder) < sizeof(zeroes));
    }
}

static void test_builder__rejects_invalid_and_oversized_entries(void **state)
{
    const struct tide_slice invalid[] = {TIDE_SLICE("\1b\0\1a\0"), TIDE_SLICE("\1a\0\1a\0"),
                                         TIDE_SLICE("\0\1x"), TIDE_SLICE("\1a\2x"),
                                         TIDE_SLICE("\1a\x80\0")};
    uint8_t *zeroes = calloc(TIDE_LOGS_ENTRY_BYTES_MAX + 1, 1);
    struct tide_logs_entry entry = {.time_ns = -1};
    struct tide_logs_batch batch;

    (void)state;
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_INVALID);
    for (size_t i = 0; i < sizeof(invalid) / sizeof(*invalid); i++) {
        entry = (struct tide_logs_entry){.metadata = invalid[i]};
        assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_INVALID);
    }
    entry = (struct tide_logs_entry){.line = {zeroes, TIDE_LOGS_ENTRY_BYTES_MAX + 1}};
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_TOO_LARGE);
    assert_int_equal(tide_logs_builder_bytes(builder), 0);

    /* A full chunk is still readable. */
    entry.line.len = TIDE_LOGS_ENTRY_BYTES_MAX - TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
    for (; entry.time_ns < 4; entry.time_ns++)
        assert_int_equal(tide_logs_builder_add(builder, UINT32_MAX, &entry), TIDE_OK);
    entry.line.len = 0;
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_TOO_LARGE);
    assert_int_equal(tide_logs_decoder_open(decoder, finish(TIDE_FRAME_DENSE), NULL, NULL),
                     TIDE_OK);
    assert_int_equal(find_run(UINT32_MAX), 0);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 1, 2, &batch, NULL), TIDE_OK);
    assert_int_equal(batch.count, 2);
    assert_int_equal(batch.times_ns[0], 1);
    free(zeroes);
}

/* ---- Hints ---- */

/* Returns the value of a name, with a NULL pointer if there is none. */
static struct tide_slice value_of(struct tide_slice packed, struct tide_slice name)
{
    struct tide_reader reader = tide_reader(packed);
    struct tide_label pair;

    while (tide_logs_metadata_next(&reader, &pair))
        if (tide_slice_eq(pair.name, name))
            return pair.value;
    return (struct tide_slice){NULL, 0};
}

struct query {
    struct tide_logs_hints hints;
    struct tide_slice substring, name;
    struct tide_label pair;
    bool has_pair;
    int64_t min_ns, max_ns;
};

/* Makes a query that one of the entries satisfies, unless the time range excludes it. */
static void make_query(const struct model *model, uint64_t *random, struct query *query)
{
    const struct tide_logs_entry *entry =
        &model->sorted[random_below(random, model->sorted_count)].entry;
    const size_t start = random_below(random, entry->line.len);
    struct tide_reader pairs = tide_reader(entry->metadata);
    struct tide_predicate_builder tree = {.arena = model->arena};

    *query = (struct query){
        .hints = {.needs_lines = random_below(random, 4) > 0, .metadata_names = &query->name},
        .max_ns = INT64_MAX};
    if (entry->line.len > 0 && query->hints.needs_lines) {
        query->substring = (struct tide_slice){entry->line.ptr + start,
                                               1 + random_below(random, entry->line.len - start)};
        query->hints.predicate = line_contains(&tree, &query->substring);
    }
    while (tide_logs_metadata_next(&pairs, &query->pair) && random_below(random, 3) > 0)
        continue;
    query->name = query->pair.name;
    query->hints.metadata_name_count = query->name.len > 0;
    query->has_pair = query->pair.value.len > 0 && random_below(random, 2) == 0;
    if (query->has_pair)
        query->hints.predicate =
            tide_predicate_and(&tree, query->hints.predicate, has_label(&tree, &query->pair));
    if (random_below(random, 4) == 0)
        query->min_ns = entry->time_ns;
    if (random_below(random, 4) == 0)
        query->max_ns = model->sorted[random_below(random, model->sorted_count)].entry.time_ns;
}

static bool satisfies(const struct query *query, uint32_t stream,
                      const struct tide_logs_entry *entry)
{
    return tide_slice_find(entry->line, query->substring) != SIZE_MAX &&
           (!query->has_pair || stream == 1 ||
            tide_slice_eq(value_of(entry->metadata, query->pair.name), query->pair.value));
}

/* Asserts that the batch has exactly those entries of a stream that satisfy the query, and perhaps
 * others in its time range. Stream 1 has the query's pair as a label. */
static void check_run(const struct model *model, const struct query *query, uint32_t stream)
{
    const struct tide_labels labels = {&query->pair, stream == 1};
    const size_t run = find_run(stream);
    struct tide_logs_batch batch = {.count = 0};
    size_t at = 0;

    if (run != SIZE_MAX)
        assert_int_equal(tide_logs_decoder_batch(decoder, run, labels, query->min_ns, query->max_ns,
                                                 &batch, NULL),
                         TIDE_OK);
    if (batch.count > 0)
        assert_true(batch.times_ns[0] >= query->min_ns &&
                    batch.times_ns[batch.count - 1] <= query->max_ns);
    for (size_t i = 0; i < model->sorted_count; i++) {
        const struct tide_logs_entry *want = &model->sorted[i].entry;
        struct tide_logs_entry got = {.time_ns = 0};

        if (model->sorted[i].stream != stream || want->time_ns < query->min_ns ||
            want->time_ns > query->max_ns || !satisfies(query, stream, want))
            continue;
        do {
            assert_true(at < batch.count);
            got = tide_logs_batch_entry(&batch, at++);
        } while (!satisfies(query, stream, &got));
        assert_true(batch.selected == NULL || batch.selected[at - 1]);
        assert_int_equal(got.time_ns, want->time_ns);
        assert_int_equal(tide_logs_line_bytes(&batch, at - 1), want->line.len);
        assert_true(!query->hints.needs_lines || tide_slice_eq(got.line, want->line));
        assert_true(stream == 1 || /* Its label takes the place of the metadata. */
                    tide_slice_eq(value_of(got.metadata, query->name),
                                  value_of(want->metadata, query->name)));
    }
    for (; at < batch.count; at++) {
        const struct tide_logs_entry got = tide_logs_batch_entry(&batch, at);

        assert_false(satisfies(query, stream, &got));
    }
}

static void test_hints__never_lose_an_entry(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 120; seed++) {
        struct model *model = model_new(seed, seed % 8 == 0 ? 150 : 16);
        const struct tide_slice chunk =
            encode(model, seed % 5 > 0 ? TIDE_FRAME_DENSE : TIDE_FRAME_FAST);
        uint64_t random = seed;

        for (size_t i = 0; i < 40; i++) {
            struct query query;

            make_query(model, &random, &query);
            assert_int_equal(tide_logs_decoder_open(decoder, chunk, &query.hints, NULL), TIDE_OK);
            for (uint32_t stream = 8; stream-- > 0;)
                check_run(model, &query, stream);
        }
        model_free(model);
    }
}

/* ---- Typical lines ---- */

#define TYPICAL_COUNT 2000u

/* Returns an entry whose random parts are 20 bits of time, 20 bits of a duration, and for each
 * eighth entry an id of 16 bytes, which is also in the metadata. */
static struct tide_logs_entry typical_entry(size_t index, struct tide_buf *text)
{
    uint64_t random = index, trace = index / 8 + 1000000;
    const int64_t time_ns = INT64_C(1700000000000000000) + (int64_t)index * 1000000 +
                            (int64_t)random_below(&random, 1000000);
    const long long seconds = time_ns / 1000000000 % 60, ns = time_ns % 1000000000;
    const unsigned long long high = random_next(&trace), low = random_next(&trace);
    size_t line_len;

    tide_buf_reset(text);
    tide_buf_printf(text, "03:43:%02lld,%03lld at=2023-11-14T22:13:%02lld.%09lldZ unix=%lld ",
                    seconds, ns / 1000000, seconds, ns, (long long)time_ns / 1000);
    tide_buf_printf(text, "msg=%s trace=%016llx%016llx took=1.%06zums rate=0.123456789",
                    index % 3 == 0 ? "accepted" : "done", high, low,
                    random_below(&random, 1000000));
    line_len = text->len;
    tide_buf_printf(text, "\5level\4info\5trace\40%016llx%016llx", high, low);
    return (struct tide_logs_entry){
        time_ns, {text->ptr, line_len}, {text->ptr + line_len, text->len - line_len}};
}

static void add_typical(size_t count)
{
    struct tide_buf text = {0};

    for (size_t i = 0; i < count; i++) {
        const struct tide_logs_entry entry = typical_entry(i, &text);

        assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_OK);
    }
    tide_buf_deinit(&text);
}

static void test_chunk__stores_little_more_than_the_random_bits(void **state)
{
    (void)state;
    add_typical(TYPICAL_COUNT);
    assert_in_range(finish(TIDE_FRAME_DENSE).len, 9 * TYPICAL_COUNT, 10 * TYPICAL_COUNT);
}

static void damage_variables(struct tide_slice chunk)
{
    struct tide__logs_input input = {.reader = {.arena = tide_arena_new(0)}, .chunk = chunk};

    assert_true(tide__logs_directory_read(&input));
    encoded
        .ptr[input.sections_offset + input.directory.lines.sections[TIDE__LOGS_VARIABLES].offset] ^=
        1;
    tide_frame_reader_deinit(&input.reader);
}

static size_t count_entries(struct tide_slice chunk, struct tide_logs_hints hints)
{
    struct tide_logs_batch batch;

    assert_int_equal(tide_logs_decoder_open(decoder, chunk, &hints, NULL), TIDE_OK);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, INT64_MAX, &batch, NULL),
                     TIDE_OK);
    return batch.count;
}

static void test_hints__skip_columns_and_chunks(void **state)
{
    struct tide_label pair = {TIDE_SLICE("trace"), TIDE_SLICE("0123456789abcdef0123456789abcdef")};
    struct tide_slice text = pair.value;
    struct tide_predicate_builder tree = {.arena = tide_arena_new(0)};
    const struct tide_logs_hints by_text = {.needs_lines = true,
                                            .predicate = line_contains(&tree, &text)};
    struct tide_logs_hints by_pair = {.needs_lines = true, .predicate = has_label(&tree, &pair)};
    struct tide_buf present = {0};
    struct tide_logs_batch batch;
    struct tide_slice chunk;

    (void)state;
    add_typical(TYPICAL_COUNT);
    chunk = finish(TIDE_FRAME_DENSE);
    assert_int_equal(count_entries(chunk, TIDE_LOGS_HINTS_NONE), TYPICAL_COUNT);
    pair.value = value_of(typical_entry(77, &present).metadata, pair.name);
    assert_int_equal(count_entries(chunk, by_pair), 8);

    /* From here on, whoever reads the variables of the lines gets an error. */
    damage_variables(chunk);
    assert_int_equal(count_entries(chunk, (struct tide_logs_hints){.needs_lines = false}),
                     TYPICAL_COUNT);
    assert_int_equal(count_entries(chunk, by_text), 0);
    pair.value = text;
    assert_int_equal(count_entries(chunk, by_pair), 0);
    text = TIDE_SLICE("msg=dead");
    assert_int_equal(count_entries(chunk, by_text), 0);
    pair.name = TIDE_SLICE("absent");
    by_pair.predicate = has_label(&tree, &pair);
    assert_int_equal(count_entries(chunk, by_pair), 0);
    assert_int_equal(tide_logs_decoder_open(decoder, chunk, NULL, NULL), TIDE_OK);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, INT64_MAX, &batch, NULL),
                     TIDE_ERR_CORRUPT);
    tide_buf_deinit(&present);
    tide_arena_free(tree.arena);
}

/* Lines 10 and 20 are odd: one has an escape, and the other ends too early. */
static struct tide_slice encode_with_odd_lines(void)
{
    struct tide_buf line = {0};

    for (unsigned i = 0; i < 300; i++) {
        tide_buf_reset(&line);
        tide_buf_printf(&line, "{\"id\":%u,\"url\":\"/cart%s\",\"state\":\"%s\"%s", i * i * 7919,
                        i % 100 == 0 ? "?a=b" : "",
                        i == 10   ? "\\u006fk"
                        : i == 30 ? "late"
                                  : "ok",
                        i == 20 ? "" : "}");
        assert_int_equal(
            tide_logs_builder_add(
                builder, 0, &(struct tide_logs_entry){.time_ns = i, .line = tide_buf_view(&line)}),
            TIDE_OK);
    }
    tide_buf_deinit(&line);
    return finish(TIDE_FRAME_DENSE);
}

/* Asserts the timestamps of the entries that a batch selects. */
static void assert_selected(const struct tide_logs_batch *batch, const char *expected)
{
    struct tide_buf times = {0};

    for (size_t i = 0; batch != NULL && i < batch->count; i++)
        if (batch->selected == NULL || batch->selected[i])
            tide_buf_printf(&times, "%d ", (int)batch->times_ns[i]);
    tide_buf_byte(&times, 0);
    assert_string_equal((const char *)times.ptr, expected);
    tide_buf_deinit(&times);
}

static void test_hints__leave_only_odd_lines_to_the_query(void **state)
{
    const struct tide_slice chunk = encode_with_odd_lines(), name = TIDE_SLICE("state");
    struct tide_slice text = TIDE_SLICE("late");
    const struct tide_predicate leaf = {TIDE_PREDICATE_IN, TIDE_LOGS_JSON, name, .texts = &text,
                                        .text_count = 1};
    struct tide_logs_name_use use = {.threshold = (double)NAN};
    struct tide_logs_hints hints = {.needs_lines = true, .predicate = &leaf};
    struct tide_logs_batch batch;

    (void)state;
    assert_int_equal(tide_logs_decoder_open(decoder, chunk, &hints, NULL), TIDE_OK);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, INT64_MAX, &batch, NULL),
                     TIDE_OK);
    assert_selected(&batch, "10 20 30 ");
    text = TIDE_SLICE("early");
    assert_int_equal(count_entries(chunk, hints), 0);

    hints = (struct tide_logs_hints){.needs_lines = true,
                                     .metadata_names = &name,
                                     .metadata_name_count = 1,
                                     .allows_groups = true,
                                     .parsers = TIDE_LOGS_JSON | TIDE_LOGS_LOGFMT,
                                     .uses = &use};
    for (size_t i = 0; i < 2; i++) {
        use.is_final = i == 1;
        assert_int_equal(tide_logs_decoder_open(decoder, chunk, &hints, NULL), TIDE_OK);
        assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, INT64_MAX, &batch, NULL),
                         TIDE_OK);
        assert_non_null(batch.groups);
        assert_selected(batch.undecided, use.is_final ? "20 " : "0 20 100 200 ");
    }
}

/* Reads a golden file into `encoded`. If TIDE_GOLDEN_MAKE is set, it first writes `encoded` to the
 * file. Other versions of zstd write other bytes, so only reading is tested. */
static struct tide_slice read_golden(const char *path)
{
    FILE *file = getenv("TIDE_GOLDEN_MAKE") != NULL ? fopen(path, "wb") : NULL;

    if (file != NULL) {
        assert_int_equal(fwrite(encoded.ptr, 1, encoded.len, file), encoded.len);
        assert_int_equal(fclose(file), 0);
    }
    tide_buf_reset(&encoded);
    assert_int_equal(tide_file_read(path, 1 << 20, &encoded, NULL), TIDE_OK);
    return tide_buf_view(&encoded);
}

static void assert_typical(struct tide_slice chunk, size_t count)
{
    struct tide_logs_batch batch;
    struct tide_buf text = {0};

    assert_int_equal(tide_logs_decoder_open(decoder, chunk, NULL, NULL), TIDE_OK);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 0, INT64_MAX, &batch, NULL),
                     TIDE_OK);
    assert_int_equal(batch.count, count);
    for (size_t i = 0; i < count; i++) {
        const struct tide_logs_entry got = tide_logs_batch_entry(&batch, i);
        const struct tide_logs_entry want = typical_entry(i, &text);

        assert_int_equal(got.time_ns, want.time_ns);
        assert_true(tide_slice_eq(got.line, want.line));
        assert_true(tide_slice_eq(got.metadata, want.metadata));
    }
    tide_buf_deinit(&text);
}

static void test_golden__files_are_read(void **state)
{
    const struct tide_logs_push_stream stream = {.key = 7, .labels = TIDE_SLICE("\1\3job\3api")};
    struct tide_push_summary summary;
    struct tide_logs_push header;

    (void)state;
    /* This chunk is of format level 6, and cannot be written again. */
    tide_buf_reset(&encoded);
    assert_int_equal(tide_file_read("test/golden/chunk.bin", 1u << 20, &encoded, NULL), TIDE_OK);
    assert_typical(tide_buf_view(&encoded), 20);

    add_typical(5);
    tide_buf_reset(&encoded);
    assert_int_equal(tide_logs_push_encode(TIDE_SLICE("team"), 77, &stream, builder, &encoded),
                     TIDE_OK);
    assert_int_equal(
        tide_logs_push_check(decoder, read_golden("test/golden/push.bin"), &summary, NULL),
        TIDE_OK);
    assert_true(summary.clock_ms == 77 && summary.keys.first == 7);
    assert_int_equal(tide_logs_push_read(tide_buf_view(&encoded), &header, NULL), TIDE_OK);
    assert_typical(header.chunk, 5);
}

/* ---- Pushes ---- */

static struct tide_slice encode_push(const struct model *model)
{
    struct tide_logs_push_stream streams[8];

    for (uint32_t i = 0; i < 8; i++)
        streams[i] =
            (struct tide_logs_push_stream){.key = 100 + i, .labels = TIDE_SLICE("\2\1a\1x\1b\1y")};
    tide_buf_reset(&encoded);
    assert_int_equal(model_add_all(model, builder), TIDE_OK);
    assert_int_equal(tide_logs_push_encode(TIDE_SLICE("team"), 77, streams, builder, &encoded),
                     TIDE_OK);
    return tide_buf_view(&encoded);
}

static void test_push__describes_its_streams(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 30; seed++) {
        struct model *model = model_new(seed, seed);
        const struct tide_slice push = encode_push(model);
        struct tide_logs_push_stream stream;
        struct tide_push_summary summary;
        struct tide_logs_push header;
        struct tide_reader streams;
        int64_t max_ms = INT64_MIN;
        size_t at = 0;

        assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_OK);
        assert_int_equal(header.clock_ms, 77);
        assert_int_equal(header.count, model->sorted_count);
        assert_int_equal(decode(model, header.chunk), TIDE_OK);
        streams = tide_reader(header.streams);
        for (; tide_logs_push_next_stream(&streams, &stream); at += stream.count) {
            assert_int_equal(stream.key, 100 + model->sorted[at].stream);
            assert_int_equal(stream.min_ns, model->sorted[at].entry.time_ns);
            if (tide_logs_ms(stream.max_ns) > max_ms)
                max_ms = tide_logs_ms(stream.max_ns);
        }
        assert_int_equal(at, model->sorted_count);

        assert_int_equal(tide_logs_push_set_clock(&encoded, -5), TIDE_OK);
        assert_int_equal(tide_logs_push_check(NULL, push, &summary, NULL), TIDE_OK);
        assert_true(tide_slice_eq(summary.tenant, TIDE_SLICE("team")));
        assert_int_equal(summary.clock_ms, -5);
        assert_int_equal(summary.max_ms, max_ms);
        assert_int_equal(summary.keys.last, at == 0 ? 0 : 100 + model->sorted[at - 1].stream);
        model_free(model);
    }
}

static void test_push__check_rejects_a_header_that_disagrees(void **state)
{
    struct model *model = model_new(3, 1);
    const struct tide_slice push = encode_push(model);
    struct tide_logs_push_stream stream;
    struct tide_push_summary summary;
    struct tide_logs_push header;
    struct tide_reader streams;
    size_t labels_at;

    (void)state;
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_OK);
    streams = tide_reader(header.streams);
    assert_true(tide_logs_push_next_stream(&streams, &stream));
    labels_at = (size_t)(stream.labels.ptr - push.ptr);
    for (size_t i = labels_at + stream.labels.len; i < push.len; i++) {
        encoded.ptr[i] ^= 1;
        assert_int_equal(tide_logs_push_check(decoder, push, &summary, NULL), TIDE_ERR_CORRUPT);
        encoded.ptr[i] ^= 1;
    }
    for (size_t len = 0; len < push.len; len++)
        assert_int_equal(
            tide_logs_push_check(decoder, (struct tide_slice){push.ptr, len}, &summary, NULL),
            TIDE_ERR_CORRUPT);
    encoded.ptr[labels_at + 2] = 'b'; /* The name is now repeated. */
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_ERR_CORRUPT);
    encoded.ptr[0]++;
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_ERR_NEWER);
    assert_int_equal(tide_logs_push_set_clock(&encoded, 1), TIDE_ERR_CORRUPT);
    model_free(model);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_chunk__returns_hostile_entries_sorted_and_once),
        TEST(test_chunk__detects_each_changed_or_missing_byte),
        TEST(test_chunk__survives_each_failed_allocation),
        TEST(test_chunk__reads_lines_that_are_only_a_variable),
        TEST(test_chunk__makes_variables_only_of_random_integers),
        TEST(test_chunk__rejects_sizes_beyond_its_directory),
        TEST(test_builder__rejects_invalid_and_oversized_entries),
        TEST(test_hints__never_lose_an_entry),
        TEST(test_chunk__stores_little_more_than_the_random_bits),
        TEST(test_hints__skip_columns_and_chunks),
        TEST(test_hints__leave_only_odd_lines_to_the_query),
        TEST(test_golden__files_are_read),
        TEST(test_push__describes_its_streams),
        TEST(test_push__check_rejects_a_header_that_disagrees),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
