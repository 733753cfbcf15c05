/* Measures the cost of writing and reading the index of a block, as the number of series grows.
 * Input: pods of 100 series with 8 labels, 25 pods in each service, and two samples in each series.
 * With `unique`, each series also has a label of its own. The cache has room for all pages.
 * Usage: block_index_bench [series [unique]]. The default is 250000. Prints CPU time. */
#include "tide/block/cursor.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define METRICS 100u
#define PODS_OF_SERVICE 25u
#define SEED 1u

static struct tide_diag diag;
static struct tide_blob file;
static uint64_t read_bytes, reads;

static void check(enum tide_err err)
{
    if (err == TIDE_OK)
        return;
    (void)fprintf(stderr, "%s: %s\n", tide_err_text(err), diag.text);
    exit(1);
}

static double cpu_us(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Writes a number into the last digits of a text. */
static struct tide_slice numbered(char *text, size_t digits, uint64_t number)
{
    const struct tide_slice slice = tide_slice_str(text);

    for (size_t i = 1; i <= digits; i++, number /= 16)
        text[slice.len - i] = "0123456789abcdef"[number % 16];
    return slice;
}

static void build(const char *path, uint32_t pods, bool unique)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = 86400000,
                                                       .high_compression = true,
                                                       .identity_seed = SEED};
    char metric[] = "metric_00", instance[] = "10.0.000000", pod[] = "pod-0000000000",
         service[] = "service-0000", team[] = "team-0", uid[] = "0000000000000000";
    const double begin_us = cpu_us();
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct rusage usage;

    check(tide_block_builder_new(&options, path, &builder, &diag));
    for (uint64_t n = 0; n < (uint64_t)pods * METRICS; n++) {
        const uint64_t p = n % pods, hash = (n + 1) * UINT64_C(0x9e3779b97f4a7c15);
        const struct tide_label pairs[] = {
            {TIDE_SLICE("__name__"), numbered(metric, 2, n / pods)},
            {TIDE_SLICE("cluster"), TIDE_SLICE("eu-1")},
            {TIDE_SLICE("env"), TIDE_SLICE("production")},
            {TIDE_SLICE("instance"), numbered(instance, 6, p)},
            {TIDE_SLICE("job"), TIDE_SLICE("pods")},
            {TIDE_SLICE("namespace"), numbered(team, 1, p / PODS_OF_SERVICE)},
            {TIDE_SLICE("pod"), numbered(pod, 10, p * 0x9e3779b97f)},
            {TIDE_SLICE("service"), numbered(service, 4, p / PODS_OF_SERVICE)},
            {TIDE_SLICE("uid"), unique ? numbered(uid, 16, hash) : TIDE_SLICE("")}};
        const int64_t times_ms[] = {(int64_t)(p * 137 % 15000), (int64_t)(p * 137 % 15000) + 60000};
        const double values[] = {1, 2};

        check(tide_block_builder_series(builder, (struct tide_hash128){hash, 0},
                                        (struct tide_labels){pairs, unique ? 9 : 8}, &diag));
        check(tide_block_builder_add(
            builder,
            &(struct tide_series_samples){.times_ms = times_ms, .values = values, .count = 2},
            &diag));
    }
    check(tide_block_builder_finish(builder, &info, &diag));
    (void)getrusage(RUSAGE_SELF, &usage);
    printf("write: %.2f us and %.1f bytes of index for each series, %ld MiB of memory\n",
           (cpu_us() - begin_us) / (double)info.series,
           (double)info.index_bytes / (double)info.series, usage.ru_maxrss >> 10);
}

static enum tide_err counted_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                  struct tide_diag *why)
{
    read_bytes += len;
    reads++;
    return file.read(context, offset, len, out, why);
}

static struct tide_block *block_open(struct tide_block_cache *cache)
{
    const struct tide_blob counted = {
        .context = file.context, .size = file.size, .read = counted_read};
    struct tide_block *block;

    read_bytes = reads = 0;
    check(tide_block_open(&counted, cache, &block, &diag));
    return block;
}

/* Selects by the metric and one more label, and gets the hashes, as queries do. */
static void select_measure(struct tide_block_cache *cache, enum tide_match_op op, const char *name,
                           const char *value)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_block *block = block_open(cache);
    struct tide_matcher matchers[2];
    const struct tide_select select = {
        .matchers = matchers, .matcher_count = 2, .maxt_ms = INT64_MAX, .any_order = true};
    double begin_us = 0;
    size_t series = 0;
    const int rounds = 200;

    check(tide_matcher_init(&matchers[0], TIDE_MATCH_EQ, TIDE_SLICE("__name__"),
                            TIDE_SLICE("metric_20"), arena, &diag));
    check(tide_matcher_init(&matchers[1], op, tide_slice_str(name), tide_slice_str(value), arena,
                            &diag));
    for (int round = 0; round <= rounds; round++) {
        struct tide_series_set *set;
        uint64_t fingerprints[256];
        uint32_t keys[256];

        begin_us = round == 1 ? cpu_us() : begin_us;
        check(tide_block_select(block, &select, &limits, &set));
        series = set->count;
        for (size_t i = 0; i < series; i += 256)
            check(set->ops->hashes(set, i, series - i < 256 ? series - i : 256, SEED, keys,
                                   fingerprints));
        set->ops->free(set);
    }
    printf("%s %s: %zu series, cold %llu bytes in %llu reads, warm %.1f us\n", name, value, series,
           (unsigned long long)read_bytes, (unsigned long long)reads,
           (cpu_us() - begin_us) / rounds);
    tide_matchers_release(matchers, 2);
    tide_block_unref(block);
    tide_arena_free(arena);
}

/* Reads the whole block as compaction does, with a small cache. */
static void scans_measure(void)
{
    const struct tide_select all = {.maxt_ms = INT64_MAX};
    struct tide_block *block = block_open(NULL);
    const double series = (double)tide_block_info(block)->series;
    struct tide_block_cursor *cursor;
    struct tide_block_series one;
    struct tide_labels labels;
    double begin_us = cpu_us();
    enum tide_err err;

    check(tide_block_cursor_new(block, &all, NULL, &cursor));
    while ((err = tide_block_cursor_next(cursor, &labels, &one, &diag)) != TIDE_END)
        check(err);
    tide_block_cursor_free(cursor);
    printf("labels: %.2f us and %.0f bytes read for each series\n", (cpu_us() - begin_us) / series,
           (double)read_bytes / series);
    begin_us = cpu_us();
    check(tide_block_verify(block, &diag));
    printf("verify: %.2f us for each series\n", (cpu_us() - begin_us) / series);
    tide_block_unref(block);
}

int main(int argc, char **argv)
{
    struct tide_block_cache *cache;
    char path[64];

    (void)snprintf(path, sizeof(path), "/tmp/block-index-bench-%ld", (long)getpid());
    build(path, (uint32_t)((argc > 1 ? strtoul(argv[1], NULL, 10) : 250000) / METRICS), argc > 2);
    check(tide_blob_open_file(path, &file, &diag));
    (void)unlink(path);
    check(tide_block_cache_new(UINT64_C(1) << 30, &cache));
    select_measure(cache, TIDE_MATCH_EQ, "service", "service-0007");
    select_measure(cache, TIDE_MATCH_EQ, "pod", "pod-9e3779b97f");
    select_measure(cache, TIDE_MATCH_RE, "instance", "10\\.0\\.00001.*");
    select_measure(cache, TIDE_MATCH_NE, "namespace", "team-3");
    scans_measure();
    tide_block_cache_free(cache);
    tide_blob_close(&file);
    return 0;
}
