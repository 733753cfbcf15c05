/* Measures how dense and how fast chunks of log entries are, on one core.
 * Input: a file with one entry in each line, in the order in which a block would have them:
 * STREAM NUMBER, tab, TIMESTAMP IN NS, tab, LINE. A line without these two fields is in stream 0,
 * and one millisecond after the line before it.
 * Baseline: 20 bytes a line on disk, and scans of 1 GB/s.
 * Usage: logchunk_bench FILE [SUBSTRING]. With a substring, it also scans with that as a hint. */
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/logchunk/chunk.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define RUNS 9
#define FILE_BYTES_MAX ((size_t)4 << 30)

struct bench {
    struct row {
        uint32_t stream;
        struct tide_logs_entry entry;
    } * rows;
    size_t row_count, row_capacity, line_bytes;
    struct tide_logs_builder *builder;
    struct tide_logs_decoder *decoder;
    enum tide_frame_compression compression;
    struct tide_logs_hints hints;
    struct tide_buf chunk, chunks; /* The latter has each chunk after its length. */
    struct tide_diag diag;
};

static void check(const struct bench *bench, enum tide_err err)
{
    if (err == TIDE_OK)
        return;
    (void)fprintf(stderr, "logchunk_bench: %s %s\n", tide_err_text(err), bench->diag.text);
    exit(1);
}

/* Takes a number and a tab from the start of a text. */
static bool take_field(struct tide_slice *text, uint64_t *out)
{
    size_t len = 0;

    for (*out = 0; len < text->len && text->ptr[len] >= '0' && text->ptr[len] <= '9'; len++)
        *out = *out * 10 + (uint64_t)(text->ptr[len] - '0');
    if (len == 0 || len == text->len || text->ptr[len] != '\t')
        return false;
    *text = (struct tide_slice){text->ptr + len + 1, text->len - len - 1};
    return true;
}

static void parse(struct bench *bench, struct tide_slice file)
{
    struct tide_reader reader = tide_reader(file);
    struct row row = {.stream = 0};

    while (reader.rest.len > 0) {
        const size_t len = tide_slice_find(reader.rest, TIDE_SLICE("\n"));
        struct tide_slice line = tide_get_slice(&reader, len == SIZE_MAX ? reader.rest.len : len);
        uint64_t stream, time_ns;

        (void)tide_get_byte(&reader);
        row = (struct row){0, {.time_ns = row.entry.time_ns + TIDE_NS_PER_MS, .line = line}};
        if (take_field(&line, &stream) && take_field(&line, &time_ns))
            row = (struct row){(uint32_t)stream, {.time_ns = (int64_t)time_ns, .line = line}};
        check(bench, tide_mem_grow((void **)&bench->rows, &bench->row_capacity,
                                   bench->row_count + 1, sizeof(row)));
        bench->rows[bench->row_count++] = row;
        bench->line_bytes += row.entry.line.len;
    }
}

static void encode(struct bench *bench)
{
    tide_buf_reset(&bench->chunks);
    for (size_t i = 0; i < bench->row_count; i++) {
        check(bench,
              tide_logs_builder_add(bench->builder, bench->rows[i].stream, &bench->rows[i].entry));
        if (tide_logs_builder_bytes(bench->builder) >= tide_knobs.log_chunk_bytes ||
            i + 1 == bench->row_count) {
            tide_buf_reset(&bench->chunk);
            check(bench,
                  tide_logs_builder_encode(bench->builder, bench->compression, &bench->chunk));
            tide_buf_bytes(&bench->chunks, tide_buf_view(&bench->chunk));
        }
    }
    check(bench, tide_buf_ok(&bench->chunks));
}

static void scan(struct bench *bench)
{
    struct tide_reader chunks = tide_reader(tide_buf_view(&bench->chunks));

    while (chunks.rest.len > 0) {
        struct tide_logs_batch batch;
        size_t count;

        check(bench, tide_logs_decoder_open(bench->decoder, tide_get_bytes(&chunks), &bench->hints,
                                            &bench->diag));
        (void)tide_logs_decoder_runs(bench->decoder, &count);
        for (size_t i = 0; i < count; i++)
            check(bench, tide_logs_decoder_batch(bench->decoder, i, (struct tide_labels){NULL, 0},
                                                 0, INT64_MAX, &batch, &bench->diag));
    }
}

static double cpu_seconds(void)
{
    struct timespec now = {0, 0};

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static int compare_doubles(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void measure(struct bench *bench, const char *level, const char *name,
                    void (*work)(struct bench *bench))
{
    double rates[RUNS];

    for (size_t i = 0; i < RUNS; i++) {
        const double start = cpu_seconds();

        work(bench);
        rates[i] = (double)bench->line_bytes / 1e6 / (cpu_seconds() - start);
    }
    qsort(rates, RUNS, sizeof(*rates), compare_doubles);
    printf("{\"bench\":\"%s_%s\",\"unit\":\"MB/s\",\"median\":%.0f,\"min\":%.0f,\"runs\":%d}\n",
           level, name, rates[RUNS / 2], rates[0], RUNS);
}

static void measure_level(struct bench *bench, enum tide_frame_compression compression,
                          const char *level, struct tide_slice substring)
{
    bench->compression = compression;
    measure(bench, level, "encode", encode);
    printf("{\"bench\":\"%s_size\",\"unit\":\"B/line\",\"value\":%.2f,\"raw\":%.1f}\n", level,
           (double)bench->chunks.len / (double)bench->row_count,
           (double)bench->line_bytes / (double)bench->row_count);
    bench->hints = (struct tide_logs_hints){.needs_lines = false};
    measure(bench, level, "count", scan);
    bench->hints.needs_lines = true;
    measure(bench, level, "scan", scan);
    bench->hints.substrings = &substring;
    bench->hints.substring_count = 1;
    if (substring.len > 0)
        measure(bench, level, "scan_substring", scan);
    bench->hints = TIDE_LOGS_HINTS_NONE;
}

int main(int argc, char **argv)
{
    const struct tide_slice substring = tide_slice_str(argc > 2 ? argv[2] : "");
    static struct bench bench;
    static struct tide_buf file;

    if (argc < 2 || argc > 3) {
        (void)fprintf(stderr, "usage: logchunk_bench FILE [SUBSTRING]\n");
        return 2;
    }
    bench.builder = tide_logs_builder_new();
    bench.decoder = tide_logs_decoder_new();
    if (bench.builder == NULL || bench.decoder == NULL)
        check(&bench, TIDE_ERR_NO_MEMORY);
    check(&bench, tide_file_read(argv[1], FILE_BYTES_MAX, &file, &bench.diag));
    parse(&bench, tide_buf_view(&file));
    measure_level(&bench, TIDE_FRAME_FAST, "fast", substring);
    measure_level(&bench, TIDE_FRAME_DENSE, "dense", substring);
    return 0;
}
