#include "tide/block/block.h"

#include "tide/base/file.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

/* More series than the builder looks up in one call. Series n belongs to group n / MEMBERS,
 * whose series have the same metric and target. */
#define GROUPS 20u
#define MEMBERS 30u
#define SERIES (GROUPS * MEMBERS)

/* The labels of a series. The first group has no metric, job and instance. The order of the numbers
 * is that of metric, job, instance and code. */
struct texts {
    char name[8], code[8], instance[8], job[8];
};

/* A set whose series i is series number i * step % SERIES, counted from the end. The builder must
 * read single series in the order of their numbers. */
struct stepping_set {
    struct tide_series_set set;
    size_t step, reads;
    uint64_t bytes; /* The size that stepping_count() reports. */
    struct texts texts[SERIES];
    struct tide_series_samples samples[MEMBERS];
    double values[MEMBERS];
};

static struct stepping_set *stepping(struct tide_series_set *set)
{
    return (struct stepping_set *)set;
}

static size_t number_of(struct tide_series_set *set, size_t i)
{
    return SERIES - 1 - i * stepping(set)->step % SERIES;
}

static struct tide_labels labels_in(struct tide_series_set *set, size_t i,
                                    struct tide_label pairs[4])
{
    const size_t number = number_of(set, i);
    const struct texts *texts = &stepping(set)->texts[number];

    pairs[0] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), tide_slice_str(texts->name)};
    pairs[1] = (struct tide_label){TIDE_SLICE("code"), tide_slice_str(texts->code)};
    pairs[2] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(texts->instance)};
    pairs[3] = (struct tide_label){TIDE_SLICE("job"), tide_slice_str(texts->job)};
    return number < MEMBERS ? (struct tide_labels){pairs + 1, 1} : (struct tide_labels){pairs, 4};
}

static enum tide_err stepping_labels(struct tide_series_set *set, size_t i,
                                     struct tide_arena *arena, struct tide_labels *out)
{
    *out = labels_in(set, i, tide_arena_new_array(arena, 4, sizeof(struct tide_label)));
    return TIDE_OK;
}

static struct tide_slice stepping_label(struct tide_series_set *set, size_t i,
                                        struct tide_slice name)
{
    struct tide_label pairs[4];

    return tide_labels_get(labels_in(set, i, pairs), name);
}

static enum tide_err stepping_read(struct tide_series_set *set, size_t first, size_t count,
                                   int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    static const int64_t time_ms = 1000;
    struct stepping_set *s = stepping(set);

    assert_in_range(count, 1, MEMBERS);
    assert_true(mint_ms <= time_ms && time_ms <= maxt_ms);
    if (count == 1)
        assert_int_equal(number_of(set, first), s->reads);
    s->reads++;
    for (size_t i = 0; i < count; i++) {
        s->values[i] = (double)number_of(set, first + i);
        s->samples[i] =
            (struct tide_series_samples){.times_ms = &time_ms, .values = &s->values[i], .count = 1};
    }
    batch->series = s->samples;
    batch->count = count;
    return TIDE_OK;
}

static enum tide_err stepping_count(struct tide_series_set *set, size_t first, size_t count,
                                    int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                    struct tide_diag *diag)
{
    (void)first, (void)count, (void)mint_ms, (void)maxt_ms, (void)diag;
    /* The builder must not count a set of blocks, because that loads pages out of order. */
    assert_true(stepping(set)->bytes > 0);
    size->bytes += stepping(set)->bytes;
    return TIDE_OK;
}

/* Builds a block, and appends it to out. Returns the number of reads. bytes is 0 for a set that is
 * not in memory. */
static size_t build(size_t step, uint64_t bytes, struct tide_buf *out)
{
    static const struct tide_series_set_ops ops = {.labels = stepping_labels,
                                                   .label = stepping_label,
                                                   .read = stepping_read,
                                                   .count = stepping_count};
    static struct stepping_set s = {.set = {&ops, SERIES}};
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"), .slice_ms = 5000};
    const struct tide_block_set_options all = {.tenant = TIDE_SLICE("t"),
                                               .min_ms = INT64_MIN,
                                               .max_ms = INT64_MAX,
                                               .in_memory = bytes > 0};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    char path[64];

    s.step = step;
    s.reads = 0;
    s.bytes = bytes;
    for (unsigned n = 0; n < SERIES; n++) {
        snprintf(s.texts[n].name, sizeof(s.texts[n].name), "m%u", n / MEMBERS / 4);
        snprintf(s.texts[n].job, sizeof(s.texts[n].job), "j%u", n / MEMBERS / 2 % 2);
        snprintf(s.texts[n].instance, sizeof(s.texts[n].instance), "i%u", n / MEMBERS % 2);
        snprintf(s.texts[n].code, sizeof(s.texts[n].code), "%02u", n % MEMBERS);
    }
    snprintf(path, sizeof(path), "/tmp/tide-build-set-test-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    assert_int_equal(tide_block_builder_add_set(builder, &s.set, &all, NULL), TIDE_OK);
    assert_int_equal(tide_block_builder_finish(builder, &info, NULL), TIDE_OK);
    assert_int_equal(tide_file_read(path, 1u << 20, out, NULL), TIDE_OK);
    unlink(path);
    assert_int_equal(info.series, SERIES);
    return s.reads;
}

static void test_build_set__sorts_by_metric_and_target_whatever_the_order_of_the_set(void **state)
{
    /* Backwards, in order, some series of each target in turn, and scattered. */
    static const size_t steps[] = {1, SERIES - 1, 7, 271};
    struct tide_buf file = {0};

    (void)state;
    for (size_t k = 0; k < sizeof(steps) / sizeof(steps[0]); k++)
        assert_int_equal(build(steps[k], 1u << 30, &file), SERIES);
    tide_buf_deinit(&file);
}

static void test_build_set__reads_short_series_of_a_group_together(void **state)
{
    struct tide_buf singly = {0}, together = {0};

    (void)state;
    assert_int_equal(build(1, 0, &singly), SERIES);
    assert_int_equal(build(1, 1000, &together), GROUPS);
    assert_true(tide_slice_eq(tide_buf_view(&singly), tide_buf_view(&together)));
    tide_buf_deinit(&singly);
    tide_buf_deinit(&together);
}

/* One metric of one target with very many series, in a scattered order. */
#define WIDE_SERIES 50001u

struct wide_set {
    struct tide_series_set set;
    size_t reads, arena_bytes_max;
};

static size_t wide_number(size_t i)
{
    return i * 271 % WIDE_SERIES;
}

static enum tide_err wide_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct wide_set *wide = (struct wide_set *)set;
    struct tide_label *pair = tide_arena_new_array(arena, 1, sizeof(*pair));
    char *text = tide_arena_new_array(arena, 200, 1);

    snprintf(text, 200, "%06zu", wide_number(i));
    *pair = (struct tide_label){TIDE_SLICE("id"), tide_slice_str(text)};
    *out = (struct tide_labels){pair, 1};
    if (tide_arena_bytes(arena) > wide->arena_bytes_max)
        wide->arena_bytes_max = tide_arena_bytes(arena);
    return TIDE_OK;
}

static struct tide_slice wide_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    (void)set, (void)i, (void)name;
    return (struct tide_slice){NULL, 0};
}

static enum tide_err wide_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    static const int64_t time_ms = 1000;
    static const double value = 1;
    static struct tide_series_samples samples = {
        .times_ms = &time_ms, .values = &value, .count = 1};

    (void)mint_ms, (void)maxt_ms;
    assert_int_equal(count, 1);
    assert_int_equal(wide_number(first), ((struct wide_set *)set)->reads++);
    batch->series = &samples;
    batch->count = 1;
    return TIDE_OK;
}

static void test_build_set__sorts_a_large_group_without_holding_all_its_labels(void **state)
{
    static const struct tide_series_set_ops ops = {
        .labels = wide_labels, .label = wide_label, .read = wide_read};
    struct wide_set wide = {.set = {&ops, WIDE_SERIES}};
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"), .slice_ms = 5000};
    const struct tide_block_set_options all = {
        .tenant = TIDE_SLICE("t"), .min_ms = INT64_MIN, .max_ms = INT64_MAX};
    struct tide_block_builder *builder;
    char path[64];

    (void)state;
    snprintf(path, sizeof(path), "/tmp/tide-build-set-test-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    assert_int_equal(tide_block_builder_add_set(builder, &wide.set, &all, NULL), TIDE_OK);
    tide_block_builder_abort(builder);
    assert_int_equal(wide.reads, WIDE_SERIES);
    assert_in_range(wide.arena_bytes_max, 1, WIDE_SERIES * 200 / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_build_set__sorts_a_large_group_without_holding_all_its_labels),
        cmocka_unit_test(test_build_set__sorts_by_metric_and_target_whatever_the_order_of_the_set),
        cmocka_unit_test(test_build_set__reads_short_series_of_a_group_together),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
