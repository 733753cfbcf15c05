/* Whatever is asked about whatever samples: the answer is the same, bit by bit, from a plain array
 * of them, from a head, and from a block with the older ones and a head with the newer ones. The
 * first byte chooses the samples, the others the query. */
#include "support_hostile.h"
#include "support_result.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/head/head.h"
#include "tide/source/merge.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define WORLDS 32
#define TENANT TIDE_SLICE("t")
#define IDENTITY_SEED 7
/* Older samples go into the block: not a border of its slices, nor of the head's partitions. */
#define CUT_MS 400000
#define SLICE_MS 100000
#define MEMORY_MAX (UINT64_C(256) << 20)
#define QUERY_MS_MAX 2000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct stored {
    struct support_source *src;
    struct tide_head *whole;
    struct tide_head *newer;
    struct tide_block *older;
};

/* Kept: making a world costs more than most queries of it. */
static struct stored worlds[WORLDS];
static struct tide_engine *engine;

static void must(enum tide_err err, const char *what)
{
    if (err != TIDE_OK)
        (void)fprintf(stderr, "%s: %s\n", what, tide_err_name(err));
    TIDE_ASSERT(err == TIDE_OK);
}

/* ---- Making a world ---- */

static struct tide_hash128 identity_of(const struct support_series *s)
{
    return tide_labels_identity(TENANT, s->labels, IDENTITY_SEED);
}

static int by_identity(const void *a, const void *b)
{
    struct tide_hash128 x = identity_of(a);
    struct tide_hash128 y = identity_of(b);

    if (x.hi != y.hi)
        return x.hi < y.hi ? -1 : 1;
    return x.lo < y.lo ? -1 : x.lo > y.lo;
}

static void append_sample(struct tide_head *head, uint32_t ref, const struct support_series *s,
                          size_t i)
{
    const struct tide_histogram *h = s->histograms == NULL ? NULL : s->histograms[i];
    const int64_t *start = s->starts_ms == NULL ? NULL : &s->starts_ms[i];
    struct tide_head_rejects rejects = {0};
    struct tide_buf coded = {0};

    if (h == NULL) {
        uint64_t bits = tide_value_bits(s->values[i]);

        must(tide_head_append(head, &ref, &s->times_ms[i], &bits, start, 1, NULL, &rejects),
             "append");
    } else {
        struct tide_slice bytes;

        tide_histogram_encode(h, &coded);
        must(tide_buf_ok(&coded), "encode");
        bytes = tide_buf_view(&coded);
        must(tide_head_append_histograms(head, &ref, &s->times_ms[i], &bytes, start, 1, 0, NULL,
                                         &rejects),
             "append histogram");
    }
    TIDE_ASSERT(rejects.count == 0);
    tide_buf_deinit(&coded);
}

static struct tide_head *make_head(const struct support_source *src, int64_t from_ms)
{
    struct tide_head *head;

    must(tide_head_new(&tide_head_options_default, &head), "head");
    for (size_t i = 0; i < src->count; i++) {
        const struct support_series *s = &src->series[i];
        uint32_t ref;

        must(tide_head_series(head, identity_of(s), s->labels, &ref), "series");
        for (size_t k = 0; k < s->count; k++)
            if (s->times_ms[k] >= from_ms)
                append_sample(head, ref, s, k);
    }
    return head;
}

static int series_compare(const void *a, const void *b)
{
    return tide_series_cmp(((const struct support_series *)a)->labels,
                           ((const struct support_series *)b)->labels);
}

static struct tide_block *make_block(const struct support_source *src, int64_t to_ms)
{
    const struct tide_block_builder_options options = {.tenant = TENANT, .slice_ms = SLICE_MS};
    struct tide_diag diag = {""};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_block *block;
    struct tide_blob blob;
    char path[] = "/tmp/fuzz_stored_XXXXXX";
    int fd = mkstemp(path);
    struct support_series *sorted = calloc(src->count + 1, sizeof(*sorted));

    TIDE_ASSERT(fd >= 0 && sorted != NULL);
    for (size_t i = 0; i < src->count; i++)
        sorted[i] = src->series[i];
    qsort(sorted, src->count, sizeof(*sorted), series_compare);
    (void)close(fd);
    must(tide_block_builder_new(&options, path, &builder, &diag), diag.text);
    for (size_t i = 0; i < src->count; i++) {
        const struct support_series *s = &sorted[i];
        struct tide_series_samples samples = {.times_ms = s->times_ms,
                                              .values = s->values,
                                              .histograms = s->histograms,
                                              .starts_ms = s->starts_ms};

        while (samples.count < s->count && s->times_ms[samples.count] < to_ms)
            samples.count++;
        must(tide_block_builder_series(builder, identity_of(s), s->labels, &diag), diag.text);
        must(tide_block_builder_add(builder, &samples, &diag), diag.text);
    }
    free(sorted);
    must(tide_block_builder_finish(builder, &info, &diag), diag.text);
    must(tide_blob_open_file(path, &blob, &diag), diag.text);
    must(tide_block_open(&blob, NULL, &block, &diag), diag.text);
    (void)unlink(path);
    return block;
}

static struct stored *world_of(uint8_t number)
{
    struct stored *world = &worlds[number];

    if (world->src != NULL)
        return world;
    world->src = support_hostile_source(number, false);
    qsort(world->src->series, world->src->count, sizeof(*world->src->series), by_identity);
    world->whole = make_head(world->src, INT64_MIN);
    world->newer = make_head(world->src, CUT_MS);
    world->older = make_block(world->src, CUT_MS);
    return world;
}

/* ---- Sources ---- */

static enum tide_err select_whole(void *context, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_series_set **out,
                                  struct tide_diag *diag)
{
    const struct stored *world = context;

    (void)diag;
    return tide_head_select(world->whole, select, limits, out);
}

static enum tide_err select_parts(void *context, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_series_set **out,
                                  struct tide_diag *diag)
{
    const struct stored *world = context;
    const struct tide_merge_options options = {
        .tenant = TENANT, .identity_seed = IDENTITY_SEED, .limits = limits};
    struct tide_merge_input parts[2] = {{.index = UINT64_MAX, .shard = UINT32_MAX},
                                        {.index = UINT64_MAX, .shard = UINT32_MAX}};
    enum tide_err err = tide_block_select(world->older, select, limits, &parts[0].set);

    (void)diag;
    if (err != TIDE_OK)
        return err;
    err = tide_head_select(world->newer, select, limits, &parts[1].set);
    if (err != TIDE_OK) {
        parts[0].set->ops->free(parts[0].set);
        return err;
    }
    return tide_merge_sets(&options, parts, 2, out);
}

/* Errors that depend on the duration of a query or on the memory that samples need. */
static bool is_by_limit(enum tide_err err)
{
    return err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_LIMIT;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct stored *world = world_of(size == 0 ? 0 : data[0] % WORLDS);
    const struct tide_source stored[2] = {{.context = world, .select = select_whole},
                                          {.context = world, .select = select_parts}};
    const struct tide_source *sources[3] = {&world->src->source, &stored[0], &stored[1]};
    struct generator g = support_hostile_generator(data + (size > 0), size - (size > 0));
    struct tide_buf text = {0};
    struct tide_buf difference = {0};
    struct tide_engine_params params = support_hostile_query(&g, &text);
    struct tide_query_limits limits[3];
    struct support_result answers[3];

    if (engine == NULL)
        must(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine), "engine");
    params.tenant = TENANT;
    for (size_t i = 0; i < 3; i++) {
        limits[i] = (struct tide_query_limits){
            .memory_bytes_max = MEMORY_MAX,
            .deadline_mono_ms = tide_clock_mono_ms() + QUERY_MS_MAX,
        };
        answers[i] = support_ask(engine, &params, sources[i], &limits[i]);
        if (i > 0 && !is_by_limit(answers[0].err) && !is_by_limit(answers[i].err))
            support_results_compare(&answers[0], &answers[i], &difference);
        if (difference.len > 0)
            (void)fprintf(stderr, "world %zu, source %zu, %lld to %lld by %lld ms, %.*s\n%.*s\n",
                          (size_t)(world - worlds), i, (long long)params.start_ms,
                          (long long)params.end_ms, (long long)params.step_ms,
                          TIDE_SLICE_ARGS(params.expr),
                          TIDE_SLICE_ARGS(tide_buf_view(&difference)));
        TIDE_ASSERT(difference.len == 0);
    }
    for (size_t i = 0; i < 3; i++) {
        support_result_free(&answers[i]);
        TIDE_ASSERT(atomic_load(&limits[i].memory_bytes) == 0); /* All charges were given back. */
    }
    tide_buf_deinit(&difference);
    tide_buf_deinit(&text);
    return 0;
}
