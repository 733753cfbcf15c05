/* block_bench [--hc] [--slice MS] FILE…: where the bytes of block files go, and what it costs to
 * read and to write them: all samples are read, then written again from memory. CPU time of one
 * thread. bench/run.py compression --data DIR leaves files to try it on. */
#include "block_private.h"

#include "tide/base/mem.h"
#include "tide/block/block.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define SERIES_AT_ONCE 64u
#define READ_TURNS 5

struct totals {
    uint64_t samples, series, bytes, index_bytes, times_bytes, values_bytes, page_bytes;
    uint64_t read_ns, again_bytes, again_times_bytes, again_ns;
};

static uint64_t cpu_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void check(enum tide_err err, const struct tide_diag *diag, const char *path)
{
    if (err == TIDE_OK)
        return;
    fprintf(stderr, "%s: %s %s\n", path, tide_err_text(err), diag->text);
    exit(1);
}

static const struct tide_select everything = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};

static struct tide_series_set *select_all(struct tide_block *block, const char *path)
{
    struct tide_select select = everything;
    struct tide_series_set *set;
    const struct tide_diag diag = {{0}};

    select.tenant = tide_slice_str(tide_block_info(block)->tenant);
    check(tide_block_select(block, &select, NULL, &set), &diag, path);
    return set;
}

/* Everything once: samples are counted so that nothing is omitted. */
static void read_all(struct tide_block *block, const char *path)
{
    struct tide_series_set *set = select_all(block, path);
    struct tide_diag diag = {{0}};
    struct tide_batch batch = {.arena = tide_arena_new(0), .diag = &diag};
    uint64_t samples = 0;

    for (size_t i = 0; i < set->count; i += SERIES_AT_ONCE) {
        const size_t count = set->count - i < SERIES_AT_ONCE ? set->count - i : SERIES_AT_ONCE;

        check(set->ops->read(set, i, count, INT64_MIN, INT64_MAX, &batch), &diag, path);
        for (size_t k = 0; k < count; k++)
            samples += batch.series[k].count;
    }
    if (samples != tide_block_info(block)->samples) {
        fprintf(stderr, "%s: %llu samples are missing\n", path,
                (unsigned long long)(tide_block_info(block)->samples - samples));
        exit(1);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
}

static void write_again(struct tide_block *block, const char *path, bool high_compression,
                        int64_t slice_ms, struct totals *totals)
{
    const struct tide_slice tenant = tide_slice_str(tide_block_info(block)->tenant);
    const struct tide_block_builder_options options = {
        .tenant = tenant,
        .slice_ms = slice_ms > 0 ? slice_ms : tide_block_info(block)->slice_ms,
        .high_compression = high_compression};
    const struct tide_block_set_options set_options = {
        .tenant = tenant, .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    struct tide_series_set *set = select_all(block, path);
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_diag diag = {{0}};
    char temporary[] = "/tmp/block-bench-XXXXXX";
    const int fd = mkstemp(temporary);
    uint64_t start_ns;

    if (fd >= 0)
        close(fd);
    start_ns = cpu_ns();
    check(tide_block_builder_new(&options, temporary, &builder, &diag), &diag, path);
    check(tide_block_builder_add_set(builder, set, &set_options, &diag), &diag, path);
    check(tide_block_builder_finish(builder, &info, &diag), &diag, path);
    totals->again_ns += cpu_ns() - start_ns;
    totals->again_bytes += info.bytes;
    totals->again_times_bytes += info.times_bytes;
    set->ops->free(set);
    unlink(temporary);
}

int main(int argc, char **argv)
{
    struct totals t = {0};
    bool high_compression = false;
    int64_t slice_ms = 0;
    double n;
    int i = 1;

    for (; i < argc && argv[i][0] == '-'; i++) {
        if (strcmp(argv[i], "--hc") == 0)
            high_compression = true;
        else if (strcmp(argv[i], "--slice") == 0 && i + 1 < argc)
            slice_ms = atoll(argv[++i]);
        else
            break;
    }
    if (i >= argc || argv[i][0] == '-') {
        fprintf(stderr, "usage: block_bench [--hc] [--slice MS] FILE...\n");
        return 2;
    }
    for (; i < argc; i++) {
        struct tide_diag diag = {{0}};
        struct tide_block_cache *cache;
        struct tide_blob blob;
        struct tide_block *block;
        const struct tide_block_info *info;
        uint64_t start_ns;

        check(tide_block_cache_new(UINT64_C(1) << 30, &cache), &diag, argv[i]);
        check(tide_blob_open_file(argv[i], &blob, &diag), &diag, argv[i]);
        check(tide_block_open(&blob, cache, &block, &diag), &diag, argv[i]);
        info = tide_block_info(block);
        t.samples += info->samples;
        t.series += info->series;
        t.bytes += info->bytes;
        t.index_bytes += info->index_bytes;
        t.times_bytes += info->times_bytes;
        t.values_bytes += info->values_bytes;
        t.page_bytes += info->sample_bytes;
        read_all(block, argv[i]); /* Reads the pages into the cache. */
        start_ns = cpu_ns();
        for (int turn = 0; turn < READ_TURNS; turn++)
            read_all(block, argv[i]);
        t.read_ns += (cpu_ns() - start_ns) / READ_TURNS;
        write_again(block, argv[i], high_compression, slice_ms, &t);
        tide_block_unref(block);
        tide_block_cache_free(cache);
    }
    n = (double)t.samples;
    printf("%llu samples of %llu series, %.4f bytes each\n", (unsigned long long)t.samples,
           (unsigned long long)t.series, (double)t.bytes / n);
    printf(
        "  pages %.4f (before compression: values %.4f, timestamps %.4f), index %.4f, rest %.4f\n",
        (double)t.page_bytes / n, (double)t.values_bytes / n, (double)t.times_bytes / n,
        (double)t.index_bytes / n, (double)(t.bytes - t.page_bytes - t.index_bytes) / n);
    printf("  index %.1f bytes a series\n", (double)t.index_bytes / (double)t.series);
    printf("read %.0f M samples/s\n", n * 1e3 / (double)t.read_ns);
    printf("written again, reading included: %.0f ns/sample, %.4f bytes each (timestamps %.4f)\n",
           (double)t.again_ns / n, (double)t.again_bytes / n, (double)t.again_times_bytes / n);
    return 0;
}
