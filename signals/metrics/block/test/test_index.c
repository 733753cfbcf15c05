/* The index of blocks against a model: a sorted array of series that is searched one by one. */
#include "block_private.h"

#include "tide/base/compare.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/cursor.h"
#include "tide/blockfile/spill_file.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SEED 7u
#define LABELS_MAX 8u
#define SAMPLES_MAX 4u
#define MATCHERS_MAX 3u
#define END_MS 10000

struct series {
    struct tide_label pairs[LABELS_MAX];
    struct tide_labels labels;
    int64_t times_ms[SAMPLES_MAX];
    size_t count;
    uint32_t key;
};

static struct {
    struct tide_arena *arena;
    struct series *series;
    size_t count;
    uint64_t random;
    char path[64];
    struct tide_buf file;
    _Atomic uint64_t read_bytes;
    enum tide_err read_err;
} world;

static uint32_t draw(size_t below)
{
    world.random = world.random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((world.random >> 33) % below);
}

#define TEXT(...) tide_slice_str(tide_arena_printf(world.arena, __VA_ARGS__))

static void label_add(struct series *s, struct tide_slice name, struct tide_slice value)
{
    s->pairs[s->labels.count++] = (struct tide_label){name, value};
}

/* ---- Worlds ---- */

/* Labels whose series are ranges, strides and scattered, that are unique, and that are rare. */
static void mixed_labels(struct series *s, uint32_t i)
{
    const uint32_t target = i / 12 % 40;

    if (i % 101 != 0)
        label_add(s, TIDE_SLICE("__name__"), TEXT("m%u", i / 480));
    if (target != 7)
        label_add(s, TIDE_SLICE("job"), TEXT("j%u", target % 5));
    label_add(s, TIDE_SLICE("instance"), TEXT("i%u", target));
    label_add(s, TIDE_SLICE("le"), TEXT("%u", i % 12));
    label_add(s, TIDE_SLICE("uid"), TEXT("u%u", i * 7919 % 10007));
    label_add(s, TIDE_SLICE("pod"), TEXT("p%u", draw(300)));
    if (draw(3) != 0)
        label_add(s, TIDE_SLICE("code"), TEXT("%u", 200 + 100 * draw(4)));
    if (draw(150) == 0)
        label_add(s, TIDE_SLICE("Rare"), TEXT("r%u", draw(8)));
}

/* Long values that differ late make a deep tree, and many names make several leaves. */
static void long_labels(struct series *s, uint32_t i)
{
    if (i == 0)
        return;
    label_add(s, TIDE_SLICE("uid"), TEXT("%02500u", i));
    label_add(s, TEXT("name%u", i), TEXT("%u", draw(3)));
    label_add(s, TEXT("other%u", i / 2), TIDE_SLICE("x"));
    label_add(s, TIDE_SLICE("pod"), TEXT("p%u", draw(20)));
}

/* 25 series for each metric and service. */
static void fleet_labels(struct series *s, uint32_t i)
{
    label_add(s, TIDE_SLICE("__name__"), TEXT("m%u", i / 25 % 4));
    label_add(s, TIDE_SLICE("job"), TEXT("s%u", i / 100));
    label_add(s, TIDE_SLICE("service"), TEXT("s%u", i / 100));
    label_add(s, TIDE_SLICE("instance"), TEXT("i%u-%u", i / 100, i % 25));
    label_add(s, TIDE_SLICE("uid"), TEXT("u%u", i * 7919 % 1000003));
}

static struct tide_labels labels_of(const struct series *s)
{
    return (struct tide_labels){s->pairs, s->labels.count};
}

static int series_compare(const void *a, const void *b)
{
    return tide_series_cmp(labels_of(a), labels_of(b));
}

static void world_make(void (*labels_make)(struct series *, uint32_t), uint32_t count)
{
    tide_arena_reset(world.arena);
    world.random = count;
    world.count = count;
    world.series = tide_arena_new_array(world.arena, count, sizeof(*world.series));
    for (uint32_t i = 0; i < count; i++) {
        struct series *s = &world.series[i];

        labels_make(s, i);
        tide_labels_sort(s->pairs, s->labels.count);
        s->key = draw(10) == 0 ? draw(4) << 30 : draw(1u << 31) * 2; /* Some keys are equal. */
        s->count = 1 + draw(SAMPLES_MAX);
        for (size_t k = 0; k < s->count; k++)
            s->times_ms[k] = k == 0 ? draw(END_MS / 2) : s->times_ms[k - 1] + 1 + draw(END_MS / 6);
    }
    qsort(world.series, count, sizeof(*world.series), series_compare);
    for (uint32_t i = 0; i < count; i++)
        world.series[i].labels = labels_of(&world.series[i]);
}

static enum tide_err series_add(struct tide_block_builder *builder, const struct series *s)
{
    static const double values[SAMPLES_MAX];
    const struct tide_series_samples samples = {
        .times_ms = s->times_ms, .values = values, .count = s->count};
    const enum tide_err err = tide_block_builder_series(
        builder, (struct tide_hash128){(uint64_t)s->key << 32, 0}, s->labels, NULL);

    return err == TIDE_OK ? tide_block_builder_add(builder, &samples, NULL) : err;
}

static enum tide_err build(size_t memory_bytes_max, uint32_t level)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .level = level,
                                                       .slice_ms = END_MS,
                                                       .identity_seed = SEED,
                                                       .memory_bytes_max = memory_bytes_max};
    struct tide_block_builder *builder = NULL;
    struct tide_block_info info;
    enum tide_err err = tide_block_builder_new(&options, world.path, &builder, NULL);

    for (size_t i = 0; err == TIDE_OK && i < world.count; i++)
        err = series_add(builder, &world.series[i]);
    if (err != TIDE_OK) {
        tide_block_builder_abort(builder);
        return err;
    }
    err = tide_block_builder_finish(builder, &info, NULL);
    tide_buf_deinit(&world.file);
    if (err == TIDE_OK)
        err = tide_file_read(world.path, 1u << 30, &world.file, NULL);
    unlink(world.path);
    return err;
}

static enum tide_err file_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                               struct tide_diag *diag)
{
    (void)context, (void)diag;
    if (world.read_err != TIDE_OK)
        return world.read_err;
    world.read_bytes += len;
    tide_buf_add(out, world.file.ptr + offset, len);
    return tide_buf_ok(out);
}

static struct tide_block *block_open(struct tide_block_cache *cache, bool remote)
{
    const struct tide_blob file = {.size = world.file.len, .read = file_read, .remote = remote};
    struct tide_block *block;

    assert_int_equal(tide_block_open(&file, cache, &block, NULL), TIDE_OK);
    return block;
}

/* ---- Random selections ---- */

struct query {
    struct tide_select select;
    struct tide_matcher matchers[MATCHERS_MAX];
    struct tide_key_range keys;
};

static struct tide_label label_draw(void)
{
    const struct series *s = &world.series[draw(world.count)];

    if (s->labels.count == 0 || draw(20) == 0)
        return (struct tide_label){draw(2) == 0 ? TIDE_SLICE("Rare") : TIDE_SLICE("none"),
                                   TIDE_SLICE("r1")};
    return s->pairs[draw(s->labels.count)];
}

static struct tide_slice pattern_draw(struct tide_label label)
{
    const char *v = (const char *)label.value.ptr;
    const struct tide_slice other =
        tide_labels_get(world.series[draw(world.count)].labels, label.name);
    const int len = (int)label.value.len, part = len - (int)draw(len < 3 ? (size_t)len : 3);

    switch (draw(len > 100 ? 6 : 12)) {
    case 0:
        return TEXT("%s|%.*s|zz", v, (int)other.len, other.len > 0 ? (const char *)other.ptr : "");
    case 1:
        return TEXT("%.*s.*", part, v);
    case 2:
        return TEXT("%.*s.+", part, v);
    case 3:
        return draw(2) == 0 ? TIDE_SLICE(".*") : TIDE_SLICE(".+");
    case 4:
        return TEXT(".*%s", v + len - 1);
    case 5:
        return TEXT("%s|", v);
    case 6:
        return TEXT(".*%s.*", v + len - 1);
    case 7:
        return TEXT("%.*s[0-4]*", part, v);
    case 8:
        return TIDE_SLICE("(.*[1-6].?)?");
    default:
        return TEXT("[a-z]*[0-%u].*", draw(10));
    }
}

static void matcher_make(struct tide_matcher *m, enum tide_match_op op, struct tide_slice name,
                         struct tide_slice value)
{
    assert_int_equal(tide_matcher_init(m, op, name, value, world.arena, NULL), TIDE_OK);
}

static void query_draw(struct query *q)
{
    static const enum tide_match_op ops[] = {TIDE_MATCH_EQ, TIDE_MATCH_EQ, TIDE_MATCH_NE,
                                             TIDE_MATCH_RE, TIDE_MATCH_RE, TIDE_MATCH_NRE};

    q->select = (struct tide_select){.matchers = q->matchers, .maxt_ms = INT64_MAX};
    q->select.matcher_count = draw(MATCHERS_MAX + 1);
    for (size_t i = 0; i < q->select.matcher_count; i++) {
        const enum tide_match_op op = ops[draw(6)];
        const struct tide_label label = label_draw();

        if (op == TIDE_MATCH_RE || op == TIDE_MATCH_NRE)
            matcher_make(&q->matchers[i], op, label.name, pattern_draw(label));
        else
            matcher_make(&q->matchers[i], op, label.name,
                         draw(8) == 0 ? TIDE_SLICE("") : label.value);
    }
    if (draw(2) == 0) {
        q->select.mint_ms = draw(END_MS);
        q->select.maxt_ms = q->select.mint_ms + draw(draw(2) == 0 ? 100 : END_MS / 2);
        q->select.present = draw(2) == 0;
    }
    q->select.any_order = draw(3) != 0;
    q->keys.first = draw(3) << 30;
    q->keys.last = q->keys.first + (1u << 30);
    q->select.keys = draw(5) == 0 ? &q->keys : NULL;
}

static bool is_selected(const struct series *s, const struct tide_select *select, bool present)
{
    bool in_time = !present && s->times_ms[0] <= select->maxt_ms &&
                   s->times_ms[s->count - 1] >= select->mint_ms;

    for (size_t k = 0; k < s->count; k++)
        in_time |= s->times_ms[k] >= select->mint_ms && s->times_ms[k] <= select->maxt_ms;
    return in_time &&
           (select->keys == NULL ||
            (s->key >= select->keys->first && s->key <= select->keys->last)) &&
           tide_matchers_match(select->matchers, select->matcher_count, s->labels);
}

static int identity_compare(const void *a, const void *b)
{
    const struct series *x = *(const struct series *const *)a,
                        *y = *(const struct series *const *)b;

    return x->key != y->key ? (x->key < y->key ? -1 : 1) : tide_labels_cmp(x->labels, y->labels);
}

static void set_check(struct tide_series_set *set, const struct series **expected, size_t count)
{
    const struct tide_slice name = label_draw().name;
    struct tide_arena *arena = tide_arena_new(0);
    uint32_t *keys = tide_arena_new_array(arena, count + 1, sizeof(*keys));
    uint64_t *fingerprints = tide_arena_new_array(arena, count + 1, sizeof(*fingerprints));
    struct tide_slice *values = tide_arena_new_array(arena, count + 1, sizeof(*values));

    assert_int_equal(set->count, count);
    assert_int_equal(set->ops->hashes(set, 0, count, SEED, keys, fingerprints), TIDE_OK);
    assert_int_equal(tide_series_label_values(set, 0, count, name, values), TIDE_OK);
    for (size_t i = 0; i < count; i++) {
        struct tide_labels labels;

        assert_true(keys[i] == expected[i]->key);
        assert_true(set->ops->order_key == NULL || set->ops->order_key(set, i) == keys[i]);
        assert_true(tide_slice_eq(values[i], tide_labels_get(expected[i]->labels, name)));
        if (draw(count) >= 20)
            continue;
        assert_int_equal(set->ops->labels(set, i, arena, &labels), TIDE_OK);
        assert_true(tide_labels_eq(labels, expected[i]->labels));
        assert_true(fingerprints[i] == tide_labels_fingerprint(labels, SEED));
    }
    tide_arena_free(arena);
}

struct texts {
    struct tide_slice *of;
    size_t count, at;
};

static bool text_check(void *context, struct tide_slice text)
{
    struct texts *expected = context;

    assert_true(expected->at < expected->count && tide_slice_eq(text, expected->of[expected->at]));
    while (expected->at < expected->count && tide_slice_eq(text, expected->of[expected->at]))
        expected->at++;
    return true;
}

static void list_check(struct tide_block *block, const struct tide_select *select,
                       struct tide_query_limits *limits, const struct series **series, size_t count)
{
    const struct tide_slice name = draw(3) == 0 ? TIDE_SLICE("") : label_draw().name;
    struct texts texts = {.of = calloc(count * LABELS_MAX + 1, sizeof(*texts.of))};

    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < series[i]->labels.count; k++) {
            const struct tide_label *pair = &series[i]->pairs[k];
            size_t seen = 0;

            if (tide_slice_eq(name, pair->name))
                texts.of[texts.count++] = pair->value;
            while (name.len == 0 && seen < texts.count &&
                   !tide_slice_eq(texts.of[seen], pair->name))
                seen++;
            if (name.len == 0 && seen == texts.count)
                texts.of[texts.count++] = pair->name;
        }
    }
    qsort(texts.of, texts.count, sizeof(*texts.of), tide_compare_slices);
    assert_int_equal(tide_block_list(block, select, name, limits, text_check, &texts), TIDE_OK);
    assert_int_equal(texts.at, texts.count);
    free(texts.of);
}

static void queries_check(uint64_t cache_bytes, bool remote, unsigned rounds)
{
    const struct series **expected = calloc(world.count, sizeof(*expected));
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_block_cache *cache;
    struct tide_block *block;

    assert_int_equal(tide_block_cache_new(cache_bytes, &cache), TIDE_OK);
    block = block_open(cache, remote);
    for (unsigned round = 0; round < rounds; round++) {
        struct tide_matcher hidden;
        const struct tide_tombstone tombstone = {.matchers = &hidden, .matcher_count = 1};
        const struct tide_tombstone *tombstones = &tombstone;
        const struct tide_label label = label_draw();
        const bool hides = draw(4) == 0;
        struct tide_series_set *set;
        struct query q;
        size_t count = 0;

        query_draw(&q);
        matcher_make(&hidden, TIDE_MATCH_EQ, label.name, label.value);
        for (size_t i = 0; i < world.count; i++)
            if (is_selected(&world.series[i], &q.select, q.select.present) &&
                !(hides && tide_matchers_match(&hidden, 1, world.series[i].labels)))
                expected[count++] = &world.series[i];
        if (!hides && (q.select.present || q.select.maxt_ms == INT64_MAX))
            list_check(block, &q.select, &limits, expected, count);
        if (!q.select.any_order) {
            qsort(expected, count, sizeof(*expected), identity_compare);
            q.select.limit = draw(2) * 10;
            count = q.select.limit > 0 && count > q.select.limit ? q.select.limit : count;
        }
        assert_int_equal(
            tide_block_select_without(block, &q.select, &tombstones, hides, &limits, &set),
            TIDE_OK);
        set_check(set, expected, count);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
        tide_matchers_release(q.matchers, q.select.matcher_count);
    }
    tide_block_unref(block);
    tide_block_cache_free(cache);
    free(expected);
}

static void verify(void)
{
    struct tide_block *block = block_open(NULL, false);
    struct tide_diag diag = {""};

    if (tide_block_verify(block, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_block_unref(block);
}

static void test_index__selections_and_lists_equal_the_model(void **state)
{
    (void)state;
    world_make(mixed_labels, 2500);
    assert_int_equal(build(0, 0), TIDE_OK);
    verify();
    queries_check(1u << 26, false, 200);
    assert_int_equal(build(1u << 16, 0), TIDE_OK); /* Many runs in a temporary file. */
    verify();
    queries_check(1u << 26, true, 100);
    queries_check(1, false, 25);
}

/* The temporary file has many runs, and is large enough to be discarded in several parts. */
static void test_index__only_what_was_read_is_discarded(void **state)
{
    (void)state;
    world_make(mixed_labels, 10000);
    assert_int_equal(build(1u << 18, 0), TIDE_OK);
    verify();
    queries_check(1u << 26, false, 10);
}

static void test_index__a_temporary_file_shrinks_while_it_is_read(void **state)
{
    const int fd = open("/dev/null", O_RDONLY); /* The file gets the lowest free descriptor. */
    const uint32_t records = 1u << 17;
    struct tide_spill_stream stream = {0};
    struct tide_spill *spill;
    struct stat status;

    (void)state;
    assert_int_equal(close(fd), 0);
    assert_int_equal(tide_spill_new(world.path, 0, &spill), TIDE_OK);
    for (uint32_t i = 0; i < records; i++) {
        tide_buf_u64(&stream.buf, i * UINT64_C(0x9e3779b97f4a7c15));
        assert_int_equal(tide_spill_put(spill, &stream, NULL), TIDE_OK);
    }
    assert_int_equal(tide_spill_close(spill, &stream, NULL), TIDE_OK);
    for (uint32_t i = 0; i < records; i++) {
        assert_int_equal(tide_spill_get(spill, &stream, NULL), TIDE_OK);
        assert_int_equal(tide_get_u64(&stream.rest), i * UINT64_C(0x9e3779b97f4a7c15));
    }
    assert_int_equal(fstat(fd, &status), 0);
    assert_true(status.st_size >= records * 8 && status.st_blocks * 512 < status.st_size / 4);
    tide_spill_stream_deinit(&stream);
    tide_spill_free(spill);
}

static void test_index__deep_trees_equal_the_model(void **state)
{
    struct tide_block *block;

    (void)state;
    world_make(long_labels, 200);
    assert_int_equal(build(1u << 18, 0), TIDE_OK);
    block = block_open(NULL, false);
    assert_true(block->file.index.pairs.root->level > 2 && block->file.index.names.root->level > 0);
    tide_block_unref(block);
    verify();
    queries_check(1u << 26, true, 80);
    queries_check(1, false, 10);
}

static void test_index__a_cursor_gives_series_in_order(void **state)
{
    const struct tide_key_range keys = {1, 1u << 31};
    const struct tide_select select = {.mint_ms = 3000, .maxt_ms = 4000, .keys = &keys};
    struct tide_block_cursor *cursor;
    struct tide_block_series series;
    struct tide_series_samples samples;
    struct tide_labels labels;
    struct tide_block *block;

    (void)state;
    world_make(mixed_labels, 600);
    assert_int_equal(build(0, 0), TIDE_OK);
    block = block_open(NULL, false);
    assert_int_equal(tide_block_cursor_new(block, &select, NULL, &cursor), TIDE_OK);
    for (const struct series *s = world.series; s < world.series + world.count; s++) {
        if (!is_selected(s, &select, false))
            continue;
        assert_int_equal(tide_block_cursor_next(cursor, &labels, &series, NULL), TIDE_OK);
        assert_int_equal(tide_block_cursor_read(cursor, 0, END_MS, UINT64_MAX, &samples, NULL),
                         TIDE_OK);
        assert_true(tide_labels_eq(labels, s->labels) && series.key == s->key);
        assert_true(series.min_ms == s->times_ms[0] && series.max_ms == s->times_ms[s->count - 1]);
        assert_int_equal(samples.count, s->count);
        assert_memory_equal(samples.times_ms, s->times_ms, s->count * sizeof(*s->times_ms));
    }
    assert_int_equal(tide_block_cursor_next(cursor, &labels, &series, NULL), TIDE_END);
    tide_block_cursor_free(cursor);
    tide_block_unref(block);
}

/* Short-lived series have no stored fingerprints, so their index is smaller. */
static void test_index__fingerprints_of_short_lived_series_are_computed(void **state)
{
    size_t bytes;

    (void)state;
    world_make(mixed_labels, 1000);
    assert_int_equal(build(0, 0), TIDE_OK);
    bytes = world.file.len;
    for (size_t i = 0; i < 300; i++) /* Only the first leaf has mostly long-lived ones. */
        world.series[i].times_ms[world.series[i].count - 1] += 7200000;
    assert_int_equal(build(0, 0), TIDE_OK);
    assert_true(world.file.len < bytes);
    queries_check(1u << 26, true, 40);
}

/* Series 0 has early intervals, and series 1 later ones. Only series 1 has a value in the second
 * aggregate. */
static void test_index__times_of_downsampled_blocks_are_within_aggregates(void **state)
{
    static const struct {
        int64_t aggregate, mint_ms, maxt_ms;
        bool present;
        size_t count;
    } cases[] = {{0, 0, 150, false, 1},   {0, 400, 600, false, 1}, {3, 0, 150, false, 1},
                 {3, 200, 300, false, 0}, {0, 0, 600, true, 2},    {1, 0, 600, true, 1}};
    struct tide_block *block;

    (void)state;
    world_make(fleet_labels, 2);
    memcpy(world.series[0].times_ms, (int64_t[]){100, 3 * TIDE_DOWNSAMPLE_SHIFT_MS + 100}, 16);
    memcpy(world.series[1].times_ms,
           (int64_t[]){500, TIDE_DOWNSAMPLE_SHIFT_MS + 490, 3 * TIDE_DOWNSAMPLE_SHIFT_MS + 500},
           24);
    world.series[0].count = 2;
    world.series[1].count = 3;
    assert_int_equal(build(0, tide_resolution_level(300000)), TIDE_OK);
    block = block_open(NULL, false);
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        const struct tide_select select = {
            .mint_ms = cases[i].aggregate * TIDE_DOWNSAMPLE_SHIFT_MS + cases[i].mint_ms,
            .maxt_ms = cases[i].aggregate * TIDE_DOWNSAMPLE_SHIFT_MS + cases[i].maxt_ms,
            .present = cases[i].present};
        struct tide_series_set *set;

        assert_int_equal(tide_block_select(block, &select, NULL, &set), TIDE_OK);
        assert_int_equal(set->count, cases[i].count);
        set->ops->free(set);
    }
    tide_block_unref(block);
}

/* ---- Costs and failures ---- */

/* Selects 25 series, and gets one label of them. */
static enum tide_err service_query(struct tide_block *block)
{
    struct tide_matcher matchers[3];
    const struct tide_select select = {
        .matchers = matchers, .matcher_count = 3, .maxt_ms = INT64_MAX, .any_order = true};
    struct tide_slice values[25];
    struct tide_series_set *set;
    enum tide_err err;

    matcher_make(&matchers[0], TIDE_MATCH_NRE, TIDE_SLICE("instance"), TIDE_SLICE(".*x.*"));
    matcher_make(&matchers[1], TIDE_MATCH_EQ, TIDE_SLICE("service"), TIDE_SLICE("s7"));
    matcher_make(&matchers[2], TIDE_MATCH_EQ, TIDE_SLICE("__name__"), TIDE_SLICE("m2"));
    err = tide_block_select(block, &select, NULL, &set);
    if (err != TIDE_OK)
        return err;
    assert_int_equal(set->count, 25);
    err = tide_series_label_values(set, 0, 25, TIDE_SLICE("job"), values);
    assert_true(err != TIDE_OK || tide_slice_eq(values[24], TIDE_SLICE("s7")));
    set->ops->free(set);
    return err;
}

static void test_index__a_selection_reads_the_same_among_more_series(void **state)
{
    (void)state;
    for (uint32_t count = 4000; count <= 40000; count *= 10) {
        struct tide_block *block;

        world_make(fleet_labels, count);
        assert_int_equal(build(1u << 20, 0), TIDE_OK);
        world.read_bytes = 0;
        block = block_open(NULL, true);
        assert_int_equal(service_query(block), TIDE_OK);
        assert_in_range(world.read_bytes, 1, 48u << 10);
        assert_in_range(tide_block_memory_bytes(block), 1, 16u << 10);
        assert_in_range(tide_block_info(block)->index_bytes, 20 * count, 40 * count);
        tide_block_unref(block);
    }
}

static void unique_labels(struct series *s, uint32_t i)
{
    label_add(s, TIDE_SLICE("__name__"), TEXT("m%04u", i));
    label_add(s, TIDE_SLICE("uid"), TEXT("%09u%01000u", draw(1000000000), i));
}

static void test_index__unique_values_are_read_with_their_series(void **state)
{
    const struct tide_select all = {.maxt_ms = INT64_MAX};
    struct tide_block_cursor *cursor;
    struct tide_block_series series;
    struct tide_block_cache *cache;
    struct tide_labels labels;
    struct tide_block *block;

    (void)state;
    world_make(unique_labels, 3000);
    assert_int_equal(build(1u << 20, 0), TIDE_OK);
    verify();
    queries_check(1u << 26, true, 8);
    assert_int_equal(tide_block_cache_new(1, &cache), TIDE_OK);
    block = block_open(cache, false);
    world.read_bytes = 0;
    assert_int_equal(tide_block_cursor_new(block, &all, NULL, &cursor), TIDE_OK);
    for (size_t i = 0; i < world.count; i++) {
        assert_int_equal(tide_block_cursor_next(cursor, &labels, &series, NULL), TIDE_OK);
        assert_true(tide_labels_eq(labels, world.series[i].labels));
    }
    assert_in_range(world.read_bytes, 1, tide_block_info(block)->index_bytes);
    tide_block_cursor_free(cursor);
    tide_block_unref(block);
    tide_block_cache_free(cache);
}

/* The failure of any allocation is an error, and leaks nothing. */
static void test_index__survives_a_lack_of_memory(void **state)
{
    const struct tide_select all = {.mint_ms = 4000, .maxt_ms = 4100, .present = true};
    struct tide_series_set *set;
    struct tide_block *block;
    bool fired = true;

    (void)state;
    world_make(fleet_labels, 100);
    for (int nth = 1; fired; nth += 1 + nth / 40) {
        long live;
        enum tide_err err;

        tide_buf_deinit(&world.file);
        live = tide_test_mem_live();
        tide_test_mem_fail_nth(nth);
        err = build(1u << 14, 0);
        fired = tide_test_mem_fired();
        assert_true(err == TIDE_OK || (fired && err == TIDE_ERR_NO_MEMORY));
        assert_int_equal(tide_test_mem_live(), live + (world.file.ptr != NULL));
    }
    fired = true;
    for (int nth = 1; fired; nth++) {
        const long live = tide_test_mem_live();
        enum tide_err err;

        block = block_open(NULL, false);
        tide_test_mem_fail_nth(nth);
        err = tide_block_select(block, &all, NULL, &set);
        fired = tide_test_mem_fired();
        assert_true(err == TIDE_OK || (fired && err == TIDE_ERR_NO_MEMORY));
        if (err == TIDE_OK)
            set->ops->free(set);
        tide_block_unref(block);
        assert_int_equal(tide_test_mem_live(), live);
    }
}

static void test_index__a_label_that_cannot_be_read_is_an_error(void **state)
{
    static const enum tide_err causes[][2] = {{TIDE_ERR_IO, TIDE_ERR_IO},
                                              {TIDE_ERR_NOT_FOUND, TIDE_ERR_UNAVAILABLE}};
    const struct tide_select all = {.maxt_ms = INT64_MAX, .any_order = true};
    struct tide_series_set *set;
    struct tide_block *block;
    struct tide_labels labels;
    struct tide_slice value;
    uint32_t key;

    (void)state;
    world_make(fleet_labels, 1000);
    assert_int_equal(build(0, 0), TIDE_OK);
    block = block_open(NULL, false);
    assert_int_equal(tide_block_select(block, &all, NULL, &set), TIDE_OK);
    for (size_t i = 0; i < 2; i++) {
        world.read_err = causes[i][0];
        assert_int_equal(service_query(block), causes[i][1]);
        assert_int_equal(set->ops->labels(set, 0, world.arena, &labels), causes[i][1]);
        assert_int_equal(tide_series_label_values(set, 0, 1, TIDE_SLICE("job"), &value),
                         causes[i][1]);
        assert_int_equal(set->ops->hashes(set, 0, 1, SEED, &key, NULL), causes[i][1]);
        assert_int_equal(set->ops->sort(set), causes[i][1]);
    }
    world.read_err = TIDE_OK;
    assert_int_equal(service_query(block), TIDE_OK);
    set->ops->free(set);
    tide_block_unref(block);
}

static void test_index__series_out_of_order_are_refused(void **state)
{
    struct series first;

    (void)state;
    world_make(fleet_labels, 2);
    first = world.series[0];
    world.series[0].labels = world.series[1].labels;
    assert_int_equal(build(0, 0), TIDE_ERR_EXISTS);
    world.series[1].labels = labels_of(&first);
    world.series[0].labels = labels_of(&world.series[1]);
    assert_int_equal(build(0, 0), TIDE_ERR_INVALID);
}

static int setup(void **state)
{
    (void)state;
    world.arena = tide_arena_new(0);
    snprintf(world.path, sizeof(world.path), "/tmp/tide-index-test-%ld", (long)getpid());
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_arena_free(world.arena);
    tide_buf_deinit(&world.file);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_index__selections_and_lists_equal_the_model),
        cmocka_unit_test(test_index__only_what_was_read_is_discarded),
        cmocka_unit_test(test_index__a_temporary_file_shrinks_while_it_is_read),
        cmocka_unit_test(test_index__deep_trees_equal_the_model),
        cmocka_unit_test(test_index__a_cursor_gives_series_in_order),
        cmocka_unit_test(test_index__times_of_downsampled_blocks_are_within_aggregates),
        cmocka_unit_test(test_index__a_selection_reads_the_same_among_more_series),
        cmocka_unit_test(test_index__fingerprints_of_short_lived_series_are_computed),
        cmocka_unit_test(test_index__unique_values_are_read_with_their_series),
        cmocka_unit_test(test_index__survives_a_lack_of_memory),
        cmocka_unit_test(test_index__a_label_that_cannot_be_read_is_an_error),
        cmocka_unit_test(test_index__series_out_of_order_are_refused),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
