/* A source whose samples are in a head and in blocks, against the model that knows them all. */
#include "support_inputs.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/object/backend.h"
#include "tide/source/storage.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define ROOM ((uint64_t)64 << 20)

static struct world world;
static _Atomic long live;
static char folder[64];
static struct tide_objects *objects;

/* ---- What recent is ---- */

/* Input 0 is the head's; the others are blocks, whose objects have the input's number as name. */
struct recent {
    const struct tide_tombstone *tombstones;
    size_t tombstone_count;
    char names[INPUTS_MAX][32];
    struct tide_block_entry entries[INPUTS_MAX];
};
static struct recent recent;

static void tell(const struct tide_select *select)
{
    const struct tide_catalog_sink *sink = select->catalog;

    if (sink == NULL)
        return;
    for (size_t p = 1; p < world.input_count; p++)
        if (recent.entries[p].samples > 0)
            sink->block(sink->context, &recent.entries[p]);
    for (size_t i = 0; i < recent.tombstone_count; i++)
        sink->tombstone(sink->context, &recent.tombstones[i]);
}

static enum tide_err recent_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct tide_series_set *set = input_set(&world, &world.inputs[0], select, limits, &live);
    enum tide_err err;

    (void)context;
    (void)diag;
    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    tell(select);
    if (select->limit > 0 && set->count > select->limit)
        set->count = select->limit;
    err = tide_query_count_series(limits, set->count);
    if (err != TIDE_OK)
        set->ops->free(set);
    else
        *out = set;
    return err;
}

static enum tide_err recent_request(void *context, const struct tide_source_request *request,
                                    struct tide_query_limits *limits,
                                    struct tide_response_sink sink, struct tide_diag *diag)
{
    const struct tide_source_stats stats = {
        .series = 3, .samples = 1000, .min_ms = INT64_MAX, .max_ms = INT64_MIN};
    bool more = true;

    (void)context;
    (void)limits;
    (void)diag;
    tell(&request->select);
    if (request->kind == TIDE_REQUEST_STATS)
        sink.take(sink.context, &(union tide_source_response){.stats = stats});
    if (request->kind != TIDE_REQUEST_LABELS)
        return TIDE_OK;
    if (request->name.len == 0)
        tide_response_text(&sink, TIDE_SLICE("__name__"));
    for (size_t i = 0; more && request->name.len > 0 && i < world.series_count; i++) {
        const struct tide_slice value = tide_labels_get(world_labels(&world, i), request->name);

        if (world.inputs[0].has[i] && value.len > 0 &&
            tide_matchers_match(request->select.matchers, request->select.matcher_count,
                                world_labels(&world, i)))
            more = tide_response_text(&sink, value);
    }
    return TIDE_OK;
}

static const struct tide_source recent_source = {.select = recent_select,
                                                 .request = recent_request};

/* ---- Blocks ---- */

static int numbers_compare(const void *a, const void *b)
{
    return tide_series_cmp(world_labels(&world, *(const size_t *)a),
                           world_labels(&world, *(const size_t *)b));
}

static void input_to_block(size_t p)
{
    struct plain_input *input = &world.inputs[p];
    const struct tide_block_builder_options options = {
        .tenant = TENANT, .shard = input->shard, .slice_ms = 100};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_diag diag = {""};
    char path[96];
    size_t order[SERIES_MAX];
    enum tide_err err;

    for (size_t i = 0; i < world.series_count; i++)
        order[i] = i;
    qsort(order, world.series_count, sizeof(*order), numbers_compare);
    snprintf(path, sizeof(path), "%s/built", folder);
    snprintf(recent.names[p], sizeof(recent.names[p]), "t/%zu.block", p);
    assert_int_equal(tide_block_builder_new(&options, path, &builder, &diag), TIDE_OK);
    for (size_t n = 0; n < world.series_count; n++) {
        const size_t i = order[n];
        const struct plain_series *s = &input->series[i];
        const struct tide_labels labels = world_labels(&world, i);
        const struct tide_histogram *histograms[SAMPLES_MAX];
        int64_t times_ms[SAMPLES_MAX], starts_ms[SAMPLES_MAX];
        double values[SAMPLES_MAX];
        bool has_histograms = false;

        input->has[i] = s->count > 0;
        for (size_t k = 0; k < s->count; k++) {
            times_ms[k] = s->samples[k].ts_ms;
            values[k] = tide_value(s->samples[k].bits);
            histograms[k] = s->samples[k].histogram;
            has_histograms |= histograms[k] != NULL;
            starts_ms[k] = s->samples[k].start_ms;
        }
        assert_int_equal(
            tide_block_builder_series(builder, tide_labels_identity(TENANT, labels, IDENTITY_SEED),
                                      labels, &diag),
            TIDE_OK);
        assert_int_equal(
            tide_block_builder_add(
                builder,
                &(struct tide_series_samples){.times_ms = times_ms,
                                              .values = values,
                                              .histograms = has_histograms ? histograms : NULL,
                                              .starts_ms = starts_ms,
                                              .count = s->count},
                &diag),
            TIDE_OK);
    }
    err = tide_block_builder_finish(builder, &info, &diag);
    recent.entries[p] = (struct tide_block_entry){.samples = 0};
    if (err == TIDE_END)
        return;
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(tide_objects_put(objects, recent.names[p], path, &diag), TIDE_OK);
    unlink(path);
    recent.entries[p] = (struct tide_block_entry){.shard = input->shard,
                                                  .index = input->index,
                                                  .tenant = TENANT,
                                                  .name = tide_slice_str(recent.names[p]),
                                                  .min_ms = info.min_ms,
                                                  .max_ms = info.max_ms,
                                                  .bytes = info.bytes,
                                                  .series = info.series,
                                                  .samples = info.samples};
}

static struct tide_storage *storage_new(uint64_t cache_bytes_max)
{
    const struct tide_storage_options options = {.recent = &recent_source,
                                                 .objects = objects,
                                                 .identity_seed = IDENTITY_SEED,
                                                 .cache_bytes_max = cache_bytes_max};
    struct tide_storage *storage = NULL;

    assert_int_equal(tide_storage_new(&options, &storage), TIDE_OK);
    return storage;
}

static void store_make(uint64_t seed, enum split split, size_t input_count)
{
    recent = (struct recent){.tombstones = NULL};
    world_init(&world, seed, SERIES_MAX, false);
    world_fill(&world, split, input_count);
    world.inputs[0].index = UINT64_MAX;
    for (size_t p = 1; p < input_count; p++)
        input_to_block(p);
}

/* Leaves a random range of the keys of each block to its shard, and in the model. */
static void blocks_share(void)
{
    for (size_t p = 1; p < world.input_count; p++) {
        struct tide_block_entry *entry = &recent.entries[p];

        entry->share = TIDE_BLOCK_SHARE_WHOLE / 2;
        entry->keys = tide_keys_extend(TIDE_KEYS_NONE, world.keys[draw(&world) % SERIES_MAX]);
        entry->keys = tide_keys_extend(entry->keys, world.keys[draw(&world) % SERIES_MAX]);
        for (size_t i = 0; i < world.series_count; i++) {
            if (tide_keys_have(entry->keys, world.keys[i]))
                continue;
            world.inputs[p].has[i] = false;
            world.inputs[p].series[i].count = 0;
        }
    }
}

static struct tide_select select_all(void)
{
    return (struct tide_select){.tenant = TENANT, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
}

static size_t number_of(struct tide_slice text)
{
    for (size_t i = 0; i < world.series_count; i++)
        if (tide_slice_eq(tide_labels_get(world_labels(&world, i), TIDE_SLICE("n")), text))
            return i;
    fail_msg("a series that is not in the world");
    return 0;
}

static struct tide_slice label_of(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    struct tide_slice value;

    assert_int_equal(tide_series_label_values(set, i, 1, name, &value), TIDE_OK);
    return value;
}

/* Reads all that is selected, and compares; returns the number of samples. */
static uint64_t compare_set(struct tide_series_set *set, const struct tide_select *select)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    uint64_t samples = 0;
    size_t before = 0;
    bool seen[SERIES_MAX] = {false};

    for (size_t i = 0; i < set->count; i++) {
        const size_t number = world_number(&world, set, i);
        struct plain_sample want[INPUTS_MAX * 2];
        const size_t n = expected(&world, number, select->mint_ms, select->maxt_ms,
                                  recent.tombstones, recent.tombstone_count, want);

        /* Numbers are in the order of identities. */
        assert_true(select->any_order ? !seen[number] : i == 0 || number > before);
        seen[number] = true;
        before = number;
        assert_int_equal(set->ops->read(set, i, 1, select->mint_ms, select->maxt_ms, &batch),
                         TIDE_OK);
        compare_samples(&batch.series[0], want, n);
        samples += n;
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return samples;
}

static uint64_t samples_expected(const struct tide_select *select)
{
    uint64_t samples = 0;

    for (size_t i = 0; i < world.series_count; i++) {
        struct plain_sample want[INPUTS_MAX * 2];

        if (tide_matchers_match(select->matchers, select->matcher_count, world_labels(&world, i)))
            samples += expected(&world, i, select->mint_ms, select->maxt_ms, recent.tombstones,
                                recent.tombstone_count, want);
    }
    return samples;
}

/* ---- Tests ---- */

static bool value_mark(void *seen, const union tide_source_response *response)
{
    ((bool *)seen)[number_of(response->text)] = true;
    return true;
}

static bool odd_mark(void *seen, const union tide_source_response *response)
{
    *(bool *)seen |= tide_slice_eq(response->text, TIDE_SLICE("odd"));
    return true;
}

/* Checks the series and labels that are present in the time range. The head gives all it has. */
static void presence_check(const struct tide_source *source, struct tide_select select)
{
    bool wanted[SERIES_MAX], listed[SERIES_MAX] = {false}, odd_wanted = false, odd = false;
    struct tide_source_request request = {.kind = TIDE_REQUEST_LABELS};
    struct tide_series_set *set;
    size_t count = 0;

    for (size_t i = 0; i < SERIES_MAX; i++) {
        struct plain_sample all[INPUTS_MAX * 2];

        wanted[i] =
            tide_matchers_match(select.matchers, select.matcher_count, world_labels(&world, i)) &&
            (world.inputs[0].has[i] ||
             expected(&world, i, select.mint_ms, select.maxt_ms, recent.tombstones,
                      recent.tombstone_count, all) > 0);
        count += wanted[i];
        odd_wanted |= wanted[i] && !world.inputs[0].has[i] && world.label_counts[i] == 3;
    }
    select.present = true;
    assert_int_equal(source->select(source->context, &select, NULL, &set, NULL), TIDE_OK);
    assert_int_equal(set->count, count);
    for (size_t i = 0; i < count; i++)
        assert_true(wanted[world_number(&world, set, i)]);
    set->ops->free(set);
    request.select = select;
    assert_int_equal(source->request(source->context, &request, NULL,
                                     (struct tide_response_sink){&odd, odd_mark}, NULL),
                     TIDE_OK);
    assert_true(odd || !odd_wanted);
    request.name = TIDE_SLICE("n");
    assert_int_equal(source->request(source->context, &request, NULL,
                                     (struct tide_response_sink){listed, value_mark}, NULL),
                     TIDE_OK);
    assert_memory_equal(listed, wanted, sizeof(wanted));
}

static void random_stores_check(uint64_t cache_bytes_max, uint64_t rounds, bool shares)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher odd, some;
    struct tide_diag diag = {""};

    assert_int_equal(
        tide_matcher_init(&odd, TIDE_MATCH_EQ, TIDE_SLICE("odd"), TIDE_SLICE("yes"), arena, &diag),
        TIDE_OK);
    assert_int_equal(tide_matcher_init(&some, TIDE_MATCH_RE, TIDE_SLICE("n"),
                                       TIDE_SLICE("s.*[1-5]"), arena, &diag),
                     TIDE_OK);
    for (uint64_t round = 0; round < rounds; round++) {
        struct tide_tombstone tombstones[3];
        struct tide_storage *storage;
        struct tide_source source;

        store_make(round + 1, (enum split)(round % 4), 1 + draw(&world) % 8);
        if (shares)
            blocks_share();
        for (size_t i = 0; i < 3; i++) {
            tombstones[i] = (struct tide_tombstone){.shard = (uint32_t)i % 2,
                                                    .index = draw(&world) % 12,
                                                    .tenant = TENANT,
                                                    .min_ms = (int64_t)(draw(&world) % 200),
                                                    .max_ms = INT64_MAX,
                                                    .matchers = i == 0 ? &odd : &some,
                                                    .matcher_count = 1};
            if (draw(&world) % 2 == 0)
                tombstones[i].min_ms = INT64_MIN;
        }
        recent.tombstones = tombstones;
        recent.tombstone_count = round % 4;
        storage = storage_new(cache_bytes_max);
        source = tide_storage_source(storage);
        for (int k = 0; k < 10; k++) {
            struct tide_query_limits limits = {.memory_bytes_max = 0};
            struct tide_select select = select_all();
            struct tide_series_set *set;

            select.any_order = k >= 4;
            if (k % 3 > 0) {
                select.mint_ms = -100 + (int64_t)(draw(&world) % 400);
                select.maxt_ms = select.mint_ms + (int64_t)(draw(&world) % 200);
            }
            if (k % 2 > 0) {
                select.matchers = k % 4 == 1 ? &odd : &some;
                select.matcher_count = 1;
            }
            assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_OK);
            assert_int_equal(compare_set(set, &select), samples_expected(&select));
            assert_int_equal(limits.series, set->count);
            set->ops->free(set);
            assert_int_equal(limits.memory_bytes, 0);
            presence_check(&source, select);
            assert_int_equal(live, 0);
        }
        tide_storage_free(storage);
    }
    tide_matcher_release(&odd);
    tide_matcher_release(&some);
    tide_arena_free(arena);
}

static void test_storage__reads_head_and_blocks_as_one(void **state)
{
    (void)state;
    random_stores_check(ROOM, 40, false);
}

static void test_storage__answers_need_no_cache(void **state)
{
    (void)state;
    random_stores_check(1, 12, false);
}

static void test_storage__reads_only_the_keys_of_shared_blocks(void **state)
{
    (void)state;
    random_stores_check(ROOM, 20, true);
}

/* ---- Long time ranges ---- */

#define LONG_SERIES ((size_t)100)
#define LONG_SAMPLES ((size_t)3000)

/* Each series has timestamps of its own, but for every tenth. */
static int64_t long_time_ms(size_t series, size_t k)
{
    return (int64_t)k * 1000 + (int64_t)(series % 10 == 0 ? 0 : series) +
           (series % 7 == 3 ? (int64_t)(k * k % 5) : 0);
}

/* The samples first … end-1 of all series. */
static struct tide_block *long_block(size_t first, size_t end)
{
    const struct tide_block_builder_options options = {.tenant = TENANT, .slice_ms = 400000};
    struct tide_block_builder *builder;
    struct tide_diag diag = {""};
    struct tide_block_info info;
    struct tide_block *block;
    struct tide_blob blob;
    char path[96];

    snprintf(path, sizeof(path), "%s/long", folder);
    assert_int_equal(tide_block_builder_new(&options, path, &builder, &diag), TIDE_OK);
    for (size_t i = 0; i < LONG_SERIES; i++) {
        int64_t times_ms[LONG_SAMPLES];
        double values[LONG_SAMPLES];
        char name[16];
        struct tide_label label = {TIDE_SLICE("n"), {(const uint8_t *)name, 4}};
        const struct tide_labels labels = {&label, 1};

        snprintf(name, sizeof(name), "%04zu", i);
        for (size_t k = first; k < end; k++) {
            times_ms[k - first] = long_time_ms(i, k);
            values[k - first] = (double)(i * k);
        }
        assert_int_equal(
            tide_block_builder_series(builder, tide_labels_identity(TENANT, labels, IDENTITY_SEED),
                                      labels, &diag),
            TIDE_OK);
        assert_int_equal(tide_block_builder_add(builder,
                                                &(struct tide_series_samples){.times_ms = times_ms,
                                                                              .values = values,
                                                                              .count = end - first},
                                                &diag),
                         TIDE_OK);
    }
    assert_int_equal(tide_block_builder_finish(builder, &info, &diag), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    unlink(path);
    return block;
}

/* Inputs put samples of a series that is read alone side by side: its own timestamps too, once the
 * reader has seen that few are shared. */
static void test_storage__many_consecutive_blocks_are_joined(void **state)
{
    static const size_t cuts[] = {0, 1100, 2300, LONG_SAMPLES};
    const struct tide_select select = select_all();
    const struct tide_merge_options options = {.tenant = TENANT, .identity_seed = IDENTITY_SEED};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_merge_input inputs[3];
    struct tide_block *blocks[3];
    struct tide_series_set *set;

    (void)state;
    for (size_t p = 0; p < 3; p++) {
        blocks[p] = long_block(cuts[p], cuts[p + 1]);
        inputs[p] = (struct tide_merge_input){.min_ms = tide_block_info(blocks[p])->min_ms,
                                              .max_ms = tide_block_info(blocks[p])->max_ms};
        assert_int_equal(tide_block_select(blocks[p], &select, NULL, &inputs[p].set), TIDE_OK);
    }
    assert_int_equal(tide_merge_sets(&options, inputs, 3, &set), TIDE_OK);
    assert_int_equal(set->count, LONG_SERIES);
    for (size_t turn = 0; turn < 3 * LONG_SERIES; turn++) {
        const int64_t mint_ms = turn < 2 * LONG_SERIES ? INT64_MIN : 500500;
        const size_t i = turn % LONG_SERIES;
        const struct tide_series_samples *got;
        char name[5] = "";
        size_t number, k = 0;

        assert_int_equal(set->ops->read(set, i, 1, mint_ms, INT64_MAX, &batch), TIDE_OK);
        memcpy(name, label_of(set, i, TIDE_SLICE("n")).ptr, 4);
        number = strtoul(name, NULL, 10);
        got = &batch.series[0];
        while (long_time_ms(number, k) < mint_ms)
            k++;
        assert_int_equal(got->count, LONG_SAMPLES - k);
        for (size_t n = 0; n < got->count; n++, k++) {
            assert_int_equal(got->times_ms[n], long_time_ms(number, k));
            assert_true(got->values[n] == (double)(number * k));
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
    for (size_t p = 0; p < 3; p++)
        tide_block_unref(blocks[p]);
}

/* ---- Names ---- */

struct strings {
    bool seen[SERIES_MAX];
    size_t count, max;
};

static bool take_value(void *context, const union tide_source_response *response)
{
    struct strings *s = context;

    s->seen[number_of(response->text)] = true;
    return ++s->count < s->max;
}

static bool take_name(void *context, const union tide_source_response *response)
{
    const struct tide_slice text = response->text;
    struct strings *s = context;

    s->seen[tide_slice_eq(text, TIDE_SLICE("odd")) ? 1
            : tide_slice_eq(text, TIDE_SLICE("n")) ? 2
                                                   : 0] = true;
    s->count++;
    return true;
}

static void test_storage__labels_are_those_of_blocks_too(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag diag = {""};
    struct tide_select select = select_all();
    struct tide_matcher odd;
    const struct tide_tombstone tombstones[2] = {{.index = 100,
                                                  .tenant = TENANT,
                                                  .min_ms = INT64_MIN,
                                                  .max_ms = INT64_MAX,
                                                  .matchers = &odd,
                                                  .matcher_count = 1},
                                                 {.shard = 1,
                                                  .index = 100,
                                                  .tenant = TENANT,
                                                  .min_ms = INT64_MIN,
                                                  .max_ms = INT64_MAX,
                                                  .matchers = &odd,
                                                  .matcher_count = 1}};

    (void)state;
    assert_int_equal(
        tide_matcher_init(&odd, TIDE_MATCH_EQ, TIDE_SLICE("odd"), TIDE_SLICE("yes"), arena, &diag),
        TIDE_OK);
    for (size_t deleted = 0; deleted < 2; deleted++) {
        struct strings values = {.max = SIZE_MAX}, few = {.max = 3}, names = {.max = SIZE_MAX};
        struct tide_storage *storage;
        struct tide_source source;

        store_make(7, BY_SERIES, 4);
        recent.tombstones = tombstones;
        recent.tombstone_count = deleted * 2;
        storage = storage_new(ROOM);
        source = tide_storage_source(storage);
        assert_int_equal(source.request(source.context,
                                        &(struct tide_source_request){.kind = TIDE_REQUEST_LABELS,
                                                                      .select = select,
                                                                      .name = TIDE_SLICE("n")},
                                        NULL, (struct tide_response_sink){&values, take_value},
                                        &diag),
                         TIDE_OK);
        for (size_t i = 0; i < world.series_count; i++) {
            struct plain_sample all[INPUTS_MAX];

            assert_int_equal(values.seen[i],
                             expected(&world, i, INT64_MIN, INT64_MAX, recent.tombstones,
                                      recent.tombstone_count, all) > 0);
        }
        assert_int_equal(source.request(source.context,
                                        &(struct tide_source_request){.kind = TIDE_REQUEST_LABELS,
                                                                      .select = select,
                                                                      .name = TIDE_SLICE("n")},
                                        NULL, (struct tide_response_sink){&few, take_value}, &diag),
                         TIDE_OK);
        assert_int_equal(few.count, 3); /* Nothing comes after it had enough. */
        world.input_count = 4;
        assert_int_equal(source.request(source.context,
                                        &(struct tide_source_request){.kind = TIDE_REQUEST_LABELS,
                                                                      .select = select},
                                        NULL, (struct tide_response_sink){&names, take_name},
                                        &diag),
                         TIDE_OK);
        assert_true(names.seen[0]);
        assert_true(names.seen[2]);
        assert_int_equal(names.seen[1], deleted == 0);
        tide_storage_free(storage);
    }
    tide_matcher_release(&odd);
    tide_arena_free(arena);
}

struct missing {
    size_t count;
    uint32_t shard;
    enum tide_err why;
    char text[512];
};

static void note_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct missing *m = context;

    m->count++;
    m->shard = shard;
    m->why = why;
    snprintf(m->text, sizeof(m->text), "%s", detail);
}

static void test_storage__a_block_that_is_gone_is_named(void **state)
{
    struct missing missing = {.count = 0};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_select select = select_all();
    struct tide_diag diag = {""};
    struct tide_series_set *set = NULL;
    struct tide_source source;
    struct tide_storage *storage;

    (void)state;
    store_make(3, BY_TIME, 4);
    storage = storage_new(ROOM);
    source = tide_storage_source(storage);
    assert_int_equal(tide_objects_remove(objects, "t/2.block", &diag), TIDE_OK);
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag),
                     TIDE_ERR_UNAVAILABLE);
    assert_non_null(strstr(diag.text, "t/2.block"));
    assert_non_null(strstr(diag.text, "tenant t"));
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(live, 0);
    /* A caller that has retried for long enough gets an error that is not retryable. */
    limits.block_missed_ms = tide_clock_mono_ms() - 60000;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_ERR_IO);
    limits.block_missed_ms = 0;

    limits.missing = note_missing;
    limits.missing_context = &missing;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(missing.count, 1);
    assert_int_equal(missing.shard, world.inputs[2].shard);
    assert_int_equal(missing.why, TIDE_ERR_UNAVAILABLE);
    memset(world.inputs[2].series, 0, sizeof(world.inputs[2].series));
    assert_int_equal(compare_set(set, &select), samples_expected(&select));
    set->ops->free(set);
    tide_storage_free(storage);
}

static enum tide_err first_page(void *context, const struct tide_block_page *page)
{
    *(struct tide_block_page *)context = *page;
    return TIDE_END;
}

/* Changes a byte of the first page, so that its checksum fails. */
static void block_spoil(size_t p)
{
    struct tide_block_page page;
    struct tide_block *block;
    struct tide_blob blob;
    struct tide_diag diag;
    char path[128];
    FILE *f;
    int c;

    assert_int_equal(tide_objects_get(objects, recent.names[p], &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_pages(block, first_page, &page, &diag), TIDE_END);
    tide_block_unref(block);
    snprintf(path, sizeof(path), "%s/store/%s", folder, recent.names[p]);
    f = fopen(path, "r+b");
    assert_non_null(f);
    assert_int_equal(fseek(f, (long)page.offset + 20, SEEK_SET), 0);
    c = fgetc(f);
    assert_int_equal(fseek(f, (long)page.offset + 20, SEEK_SET), 0);
    assert_int_equal(fputc(c ^ 1, f), c ^ 1);
    assert_int_equal(fclose(f), 0);
}

static void test_storage__samples_that_cannot_be_read_are_named(void **state)
{
    struct missing missing = {.count = 0};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_select select = select_all();
    struct tide_diag diag = {""}, why = {""};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true, .diag = &why};
    struct tide_series_set *set = NULL;
    struct tide_source source;
    struct tide_storage *storage;
    size_t failed = 0;

    (void)state;
    store_make(3, BY_TIME, 3);
    block_spoil(1);
    recent.entries[1].shard = world.inputs[1].shard += 5; /* A split has moved the block. */
    storage = storage_new(ROOM);
    source = tide_storage_source(storage);
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_OK);
    for (size_t i = 0; i < set->count; i++)
        failed += set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch) == TIDE_ERR_CORRUPT;
    assert_true(failed > 0);
    assert_non_null(strstr(why.text, "t/1.block"));
    assert_non_null(strstr(why.text, "tenant t, shard"));
    tide_batch_end(&batch);
    set->ops->free(set);

    limits.missing = note_missing;
    limits.missing_context = &missing;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_OK);
    for (size_t i = 0; i < set->count; i++)
        assert_int_equal(set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(missing.count, 1);
    assert_int_equal(missing.shard, world.inputs[1].shard);
    assert_int_equal(missing.why, TIDE_ERR_CORRUPT);
    tide_batch_end(&batch);
    set->ops->free(set);
    assert_int_equal(limits.memory_bytes, 0);
    tide_storage_free(storage);
    tide_arena_free(batch.arena);
}

static void test_storage__limits_hold_for_heads_and_blocks_together(void **state)
{
    struct tide_query_limits limits = {.series_max = SERIES_MAX - 1};
    struct tide_select select = select_all();
    struct tide_diag diag = {""};
    struct tide_series_set *set = NULL;
    struct tide_source source;
    struct tide_storage *storage;

    (void)state;
    store_make(3, BY_SERIES, 4);
    for (size_t i = 0; i < world.series_count; i++)
        world.inputs[0].has[i] = i < 2;
    storage = storage_new(ROOM);
    source = tide_storage_source(storage);
    select.limit = 5;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(set->count, 5);
    assert_int_equal(number_of(label_of(set, 0, TIDE_SLICE("n"))), 0);
    assert_int_equal(limits.series, 5);
    set->ops->free(set);
    select.limit = 0;
    limits.series = 0;
    limits.series_max = 20;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_ERR_LIMIT);
    limits.series = limits.series_max = 0;
    limits.memory_bytes_max = 300;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag), TIDE_ERR_LIMIT);
    limits.memory_bytes_max = 0;
    limits.canceled = true;
    assert_int_equal(source.select(source.context, &select, &limits, &set, &diag),
                     TIDE_ERR_CANCELED);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(live, 0);
    tide_storage_free(storage);
}

static unsigned open_files(void)
{
    unsigned count = 0;

    for (int fd = 3; fd < 1000; fd++)
        count += fcntl(fd, F_GETFD) != -1;
    return count;
}

static void test_storage__unused_blocks_are_closed_if_they_take_too_much(void **state)
{
    (void)state;
    store_make(3, BY_TIME, 4);
    for (int small = 0; small < 2; small++) {
        const unsigned before = open_files();
        struct tide_storage *storage = storage_new(small ? 1 : ROOM);
        const struct tide_source source = tide_storage_source(storage);
        struct tide_select select = select_all();

        for (int i = 0; i < 2; i++) {
            struct tide_series_set *set;

            assert_int_equal(source.select(source.context, &select, NULL, &set, NULL), TIDE_OK);
            assert_int_equal(open_files(), before + (small && i == 1 ? 1 : 3));
            set->ops->free(set);
            select.mint_ms = recent.entries[3].max_ms;
        }
        tide_storage_free(storage);
    }
}

static void test_storage__reads_more_blocks_than_there_are_descriptors(void **state)
{
    const struct tide_select select = select_all();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    struct tide_source source;
    struct tide_storage *storage;
    struct rlimit usual;

    (void)state;
    store_make(3, ANYHOW, 40);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    assert_int_equal(
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){2 * open_files() + 16, usual.rlim_max}), 0);
    storage = storage_new(1);
    source = tide_storage_source(storage);
    assert_int_equal(source.select(source.context, &select, NULL, &set, NULL), TIDE_OK);
    assert_int_equal(compare_set(set, &select), samples_expected(&select));
    set->ops->free(set);
    assert_int_equal(source.select(source.context, &select, NULL, &set, NULL), TIDE_OK);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
    /* Without a descriptor, a block that is deleted cannot be read any more: the query is retried.
     */
    for (size_t p = 1; p < world.input_count; p++)
        assert_int_equal(tide_objects_remove(objects, recent.names[p], NULL), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_UNAVAILABLE);
    set->ops->free(set);
    tide_storage_free(storage);
    tide_arena_free(batch.arena);
}

/* ---- A remote store ---- */

/* A store that passes for remote. After the reads of one block, the next read waits until a read of
 * yet another block has begun, which takes a second thread. */
static struct {
    pthread_mutex_t lock;
    pthread_cond_t begun;
    const void *first, *waiting; /* Blobs. */
    bool met, alone;
    struct tide_blob blobs[INPUTS_MAX];
    atomic_size_t blob_count;
} far = {.lock = PTHREAD_MUTEX_INITIALIZER, .begun = PTHREAD_COND_INITIALIZER};

static enum tide_err far_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                              struct tide_diag *diag)
{
    const struct tide_blob *blob = context;
    const struct timespec until = {.tv_sec = time(NULL) + 30};

    pthread_mutex_lock(&far.lock);
    if (far.first == NULL)
        far.first = blob;
    if (blob != far.first && far.waiting == NULL)
        far.waiting = blob;
    far.met |= blob != far.first && blob != far.waiting && !far.alone;
    pthread_cond_broadcast(&far.begun);
    while (blob == far.waiting && !far.met && !far.alone)
        far.alone = pthread_cond_timedwait(&far.begun, &far.lock, &until) != 0;
    pthread_mutex_unlock(&far.lock);
    return blob->read(blob->context, offset, len, out, diag);
}

static void far_close(void *blob)
{
    tide_blob_close(blob);
}

static enum tide_err far_get(struct tide_objects *store, const char *name, struct tide_blob *out,
                             struct tide_diag *diag)
{
    struct tide_blob *blob = &far.blobs[far.blob_count++];
    const enum tide_err err = tide_objects_get(objects, name, blob, diag);

    (void)store;
    *out = (struct tide_blob){
        .context = blob, .size = blob->size, .read = far_read, .close = far_close, .remote = true};
    return err;
}

static bool far_remote(struct tide_objects *store)
{
    (void)store;
    return true;
}

/* Returns whether blocks were read at the same time since the last call. */
static bool far_has_met(void)
{
    const bool met = far.met;

    far.first = far.waiting = NULL;
    far.met = far.alone = false;
    return met;
}

static void test_storage__remote_blocks_are_read_at_once_unless_they_are_cached(void **state)
{
    static const struct tide_objects_backend kind = {.get = far_get, .remote = far_remote};
    struct tide_objects store = {&kind};
    const struct tide_storage_options options = {.recent = &recent_source,
                                                 .objects = &store,
                                                 .identity_seed = IDENTITY_SEED,
                                                 .cache_bytes_max = ROOM};
    struct tide_select all = select_all(), *select = &all;
    struct tide_series_set *set;
    struct tide_source source;
    struct tide_storage *storage;
    uint64_t waits;

    (void)state;
    store_make(3, BY_TIME, 9);
    select->any_order = true;
    assert_int_equal(tide_storage_new(&options, &storage), TIDE_OK);
    source = tide_storage_source(storage);
    presence_check(&source, *select); /* Opens the blocks, and reads their indexes. */
    assert_true(far_has_met());
    for (int cached = 0; cached < 2; cached++) {
        waits = tide_waiter_waits();
        assert_int_equal(source.select(source.context, select, NULL, &set, NULL), TIDE_OK);
        assert_int_equal(compare_set(set, select), samples_expected(select));
        set->ops->free(set);
        assert_int_equal(far_has_met(), !cached);
        assert_int_equal(tide_waiter_waits() == waits, cached); /* Starting threads counts, too. */
    }
    tide_storage_free(storage);
}

/* Returns how many open files of this process were deleted. */
static unsigned deleted_files(void)
{
    unsigned count = 0;

    for (int fd = 3; fd < 1000; fd++) {
        struct stat info;

        count += fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 0;
    }
    return count;
}

static void test_storage__deleted_blocks_are_closed(void **state)
{
    const struct timespec pause = {.tv_sec = 1, .tv_nsec = 1000000};
    const unsigned before = deleted_files();
    struct tide_select select = select_all();
    struct tide_diag diag = {""};
    struct tide_series_set *set = NULL;
    struct tide_storage *storage;
    struct tide_source source;

    (void)state;
    store_make(3, BY_TIME, 4);
    storage = storage_new(ROOM);
    source = tide_storage_source(storage);
    select.maxt_ms = recent.entries[1].max_ms;
    assert_int_equal(source.select(source.context, &select, NULL, &set, &diag), TIDE_OK);
    set->ops->free(set);
    assert_int_equal(tide_objects_remove(objects, recent.names[1], &diag), TIDE_OK);
    assert_int_equal(deleted_files(), before + 1);
    /* They are looked for once a second, when a call needs blocks. */
    nanosleep(&pause, NULL);
    select = select_all();
    select.mint_ms = recent.entries[3].min_ms;
    assert_int_equal(source.select(source.context, &select, NULL, &set, &diag), TIDE_OK);
    set->ops->free(set);
    assert_int_equal(deleted_files(), before);
    tide_storage_free(storage);
}

static bool count_numbers(void *context, const union tide_source_response *response)
{
    if (tide_slice_eq(response->pair.pair.name, TIDE_SLICE("n"))) {
        assert_true(response->pair.pair.value.len > 0);
        assert_int_equal(response->pair.series, 1);
        ++*(size_t *)context;
    }
    return true;
}

static bool add_stats(void *context, const union tide_source_response *response)
{
    tide_source_stats_add(context, &response->stats);
    return true;
}

static size_t series_with_samples(void)
{
    size_t count = 0;

    for (size_t i = 0; i < world.series_count; i++) {
        struct plain_sample samples[INPUTS_MAX * 2];

        count += expected(&world, i, INT64_MIN, INT64_MAX, NULL, 0, samples) > 0;
    }
    return count;
}

static void test_storage__statistics_are_those_of_blocks_too(void **state)
{
    struct tide_select select = select_all();
    struct tide_source_stats stats = TIDE_SOURCE_STATS_NONE;
    struct tide_diag diag = {""};
    struct tide_source source;
    struct tide_storage *storage;
    uint64_t samples = 1000;
    size_t numbers = 0;

    (void)state;
    store_make(3, BY_TIME, 4);
    storage = storage_new(ROOM);
    source = tide_storage_source(storage);
    /* The ruler asks for the time range alone, which the catalog has: no series is selected. */
    assert_int_equal(
        source.request(source.context,
                       &(struct tide_source_request){.kind = TIDE_REQUEST_STATS, .select = select},
                       &(struct tide_query_limits){.memory_bytes_max = 1},
                       (struct tide_response_sink){&stats, add_stats}, &diag),
        TIDE_OK);
    assert_int_equal(stats.min_ms, recent.entries[1].min_ms);
    stats = TIDE_SOURCE_STATS_NONE;
    select.present = true;
    assert_int_equal(
        source.request(source.context,
                       &(struct tide_source_request){.kind = TIDE_REQUEST_STATS, .select = select},
                       NULL, (struct tide_response_sink){&stats, add_stats}, &diag),
        TIDE_OK);
    for (size_t p = 1; p < 4; p++)
        samples += recent.entries[p].samples;
    assert_int_equal(stats.samples, samples);
    assert_int_equal(stats.series, series_with_samples());
    assert_int_equal(stats.min_ms, recent.entries[1].min_ms);
    assert_int_equal(stats.max_ms, recent.entries[3].max_ms);
    assert_int_equal(
        source.request(source.context,
                       &(struct tide_source_request){.kind = TIDE_REQUEST_PAIRS, .select = select},
                       NULL, (struct tide_response_sink){&numbers, count_numbers}, &diag),
        TIDE_OK);
    assert_int_equal(numbers, stats.series);
    tide_storage_free(storage);
    assert_int_equal(live, 0);
}

static void *thread_select(void *context)
{
    const struct tide_source source = tide_storage_source(context);
    const struct tide_select select = select_all();
    struct tide_diag diag = {""};

    for (int i = 0; i < 5; i++) {
        struct tide_series_set *set;

        if (source.select(source.context, &select, NULL, &set, &diag) != TIDE_OK)
            return context;
        if (compare_set(set, &select) != samples_expected(&select))
            return context;
        set->ops->free(set);
    }
    return NULL;
}

static void test_storage__threads_share_open_blocks(void **state)
{
    struct tide_storage *storage;
    pthread_t threads[4];

    (void)state;
    store_make(3, WITH_DOUBLES, 12);
    storage = storage_new(ROOM);
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, thread_select, storage), 0);
    for (size_t i = 0; i < 4; i++) {
        void *failed;

        assert_int_equal(pthread_join(threads[i], &failed), 0);
        assert_null(failed);
    }
    tide_storage_free(storage);
    assert_int_equal(live, 0);
}

static void test_storage__survives_each_failed_allocation(void **state)
{
    const struct tide_select select = select_all();
    const long before = tide_test_mem_live();

    (void)state;
    store_make(5, BY_TIME, 2); /* One block: no other threads. */
    for (int nth = 1;; nth++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_storage *storage = storage_new(ROOM);
        const struct tide_source source = tide_storage_source(storage);
        struct tide_series_set *set = NULL;
        struct tide_diag diag = {""};
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = source.select(source.context, &select, &limits, &set, &diag);
        fired = tide_test_mem_fired();
        tide_test_mem_fail_nth(0);
        if (err == TIDE_OK) {
            assert_int_equal(compare_set(set, &select), samples_expected(&select));
            set->ops->free(set);
        } else {
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        }
        tide_storage_free(storage);
        assert_int_equal(live, 0);
        assert_int_equal(limits.memory_bytes, 0);
        assert_int_equal(tide_test_mem_live(), before);
        if (!fired) {
            assert_int_equal(err, TIDE_OK);
            assert_true(nth > 30);
            break;
        }
    }
}

/* ---- Running ---- */

static int setup(void **state)
{
    char path[80];
    struct tide_diag diag = {""};

    (void)state;
    snprintf(folder, sizeof(folder), "/tmp/tide-tier-test-XXXXXX");
    if (mkdtemp(folder) == NULL)
        return 1;
    snprintf(path, sizeof(path), "%s/store", folder);
    return tide_objects_open(&(struct tide_objects_options){.url = path}, &objects, &diag) !=
           TIDE_OK;
}

static int teardown(void **state)
{
    char command[128];

    (void)state;
    tide_objects_close(objects);
    snprintf(command, sizeof(command), "rm -r '%s'", folder);
    return system(command);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_storage__reads_head_and_blocks_as_one),
        cmocka_unit_test(test_storage__many_consecutive_blocks_are_joined),
        cmocka_unit_test(test_storage__labels_are_those_of_blocks_too),
        cmocka_unit_test(test_storage__a_block_that_is_gone_is_named),
        cmocka_unit_test(test_storage__samples_that_cannot_be_read_are_named),
        cmocka_unit_test(test_storage__limits_hold_for_heads_and_blocks_together),
        cmocka_unit_test(test_storage__unused_blocks_are_closed_if_they_take_too_much),
        cmocka_unit_test(test_storage__reads_more_blocks_than_there_are_descriptors),
        cmocka_unit_test(test_storage__remote_blocks_are_read_at_once_unless_they_are_cached),
        cmocka_unit_test(test_storage__answers_need_no_cache),
        cmocka_unit_test(test_storage__reads_only_the_keys_of_shared_blocks),
        cmocka_unit_test(test_storage__deleted_blocks_are_closed),
        cmocka_unit_test(test_storage__statistics_are_those_of_blocks_too),
        cmocka_unit_test(test_storage__threads_share_open_blocks),
        cmocka_unit_test(test_storage__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
