/* A block with a text index and columns of fields is written and searched while memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_allocations.h"
#include "support_labels.h"

#include "tide/logblock/writer.h"

#include <stdio.h>
#include <unistd.h>

/* A smaller chunk would get no text index. */
#define ENTRIES 560u
#define LEVEL_PAIR "\x0e" TIDE_LOGS_LEVEL "\4"
static_assert(sizeof(TIDE_LOGS_LEVEL) - 1 == 0x0e, "the length in LEVEL_PAIR is wrong");

static char path[64];

static enum tide_err entry_add(struct tide_logs_writer *writer, uint32_t n)
{
    const struct tide_label label = label_of("service_name", "api");
    const char *metadata = n % 4 == 0 ? LEVEL_PAIR "warn" : LEVEL_PAIR "info";
    const int64_t time_ns = n;
    char line[128];
    const int len = snprintf(line, sizeof(line), "a=%u b=%u msg=\"timeout\\nin request %u\"\n",
                             n % 5, n % 7, n * 2654435761u);

    return tide_logs_writer_add(
        writer, 0,
        &(struct tide_logs_batch){.stream = {&label, 1},
                                  .count = 1,
                                  .times_ns = &time_ns,
                                  .lines = (const uint8_t *)line,
                                  .line_offsets = (uint32_t[]){0, (uint32_t)len},
                                  .metadata = (const uint8_t *)metadata,
                                  .metadata_offsets = (uint32_t[]){0, (uint32_t)strlen(metadata)}},
        NULL);
}

static enum tide_err block_write(void *context, uint64_t *digest)
{
    const struct tide_logs_writer_options options = {
        .tenant = TIDE_SLICE("t"), .memory_bytes_max = 1u << 20, .joins_batches = true};
    struct tide_logs_writer *writer = NULL;
    struct tide_block_entry entry;
    enum tide_err err = tide_logs_writer_new(&options, path, &writer, NULL);

    (void)context;
    for (uint32_t n = 0; err == TIDE_OK && n < ENTRIES; n++)
        err = entry_add(writer, n);
    if (err != TIDE_OK) {
        tide_logs_writer_abort(writer);
        return err;
    }
    err = tide_logs_writer_finish(writer, &entry, NULL);
    if (err == TIDE_OK)
        digest_add(digest, &entry.tail_hash, sizeof(entry.tail_hash));
    return err;
}

/* A query that counts the entries with a text in one step. */
struct search {
    struct tide_slice needle;
    struct tide_logs_hints hints;
    size_t chunk_count, group_count; /* The results. */
};

static int64_t one_step(const void *steps, int64_t time_ns)
{
    (void)steps, (void)time_ns;
    return INT64_MAX;
}

static enum tide_err chunk_count(struct search *search, struct tide_logs_chunk_pages *pages,
                                 uint64_t *digest)
{
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_logs_batch batch;
    enum tide_err err =
        decoder == NULL ? TIDE_ERR_NO_MEMORY : tide_logs_chunk_open(pages, decoder, &search->hints);

    if (err == TIDE_OK)
        err = tide_logs_decoder_whole_run(decoder, 0, (struct tide_labels){NULL, 0}, 0, ENTRIES - 1,
                                          &batch, NULL);
    if (err == TIDE_OK) {
        assert_non_null(batch.counts);
        search->group_count = batch.count;
        digest_add(digest, batch.groups, batch.count * sizeof(*batch.groups));
        digest_add(digest, batch.counts, batch.count * sizeof(*batch.counts));
    }
    tide_logs_decoder_free(decoder);
    tide_logs_chunk_close(pages);
    return err;
}

static enum tide_err block_search(void *context, uint64_t *digest)
{
    struct search *search = context;
    const struct tide_predicate label = {TIDE_PREDICATE_EXISTS, TIDE_LOGS_FIELD_STREAM,
                                         .name = TIDE_SLICE("msg")};
    const struct tide_predicate text = {TIDE_PREDICATE_CONTAINS, TIDE_LOGS_FIELD_PARSED,
                                        .texts = &search->needle, .text_count = 1};
    const struct tide_predicate *const children[] = {&label, &text};
    const struct tide_predicate either = {TIDE_PREDICATE_OR, .children = children,
                                          .child_count = 2};
    const struct tide_logs_block_query query = {.max_ns = INT64_MAX, .predicate = &either};
    struct tide_block_index_reader reader = {NULL, NULL, NULL};
    struct tide_logs_selection selection;
    struct tide_blob blob;
    enum tide_err err = tide_blob_open_file(path, &blob, NULL);

    if (err == TIDE_OK)
        err = tide_blockfile_open(&tide_logs_block_format, &blob, NULL, NULL, &reader.block, NULL);
    if (err != TIDE_OK)
        return err;
    err = tide_logs_select_streams(&reader, &query, &selection);
    if (err == TIDE_OK)
        err = tide_logs_select_chunks(&reader, &query, &selection);
    search->chunk_count = selection.chunk_count;
    digest_add(digest, &selection.chunk_count, sizeof(selection.chunk_count));
    for (size_t i = 0; err == TIDE_OK && i < selection.chunk_count; i++) {
        struct tide_logs_chunk_pages pages = {.reader = &reader, .chunk = &selection.chunks[i]};

        err = chunk_count(search, &pages, digest);
    }
    if (err == TIDE_OK && selection.chunk_count == 0)
        err = tide_logs_block_verify(reader.block, NULL);
    tide_logs_selection_deinit(&selection);
    tide_blockfile_unref(reader.block);
    return err;
}

static void test_block__survives_each_failed_allocation(void **state)
{
    const struct tide_slice names[] = {TIDE_SLICE("a"), TIDE_SLICE("b"),
                                       TIDE_SLICE(TIDE_LOGS_LEVEL)};
    struct search search = {.needle = TIDE_SLICE("imeou"),
                            .hints = {.allows_groups = true, .step_end_ns = one_step}};

    (void)state;
    snprintf(path, sizeof(path), "/tmp/tide-logblock-allocations-%ld", (long)getpid());
    fail_each_allocation(block_write, NULL);

    /* The directory has the counts by level. */
    search.hints.metadata_names = &names[2];
    search.hints.metadata_name_count = 1;
    fail_each_allocation(block_search, &search);
    assert_int_equal(search.group_count, 2);

    /* Other counts come from the columns. */
    search.hints.metadata_names = names;
    search.hints.metadata_name_count = 3;
    search.hints.parsers = TIDE_LOGS_LOGFMT;
    fail_each_allocation(block_search, &search);
    assert_int_equal(search.group_count, 5 * 7 * 2);

    /* The text index excludes the chunk. */
    search.needle = TIDE_SLICE("unknown");
    fail_each_allocation(block_search, &search);
    assert_int_equal(search.chunk_count, 0);
    assert_int_equal(unlink(path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_block__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
