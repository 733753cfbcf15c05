/* How a source is divided into tasks. */
#include "support_import.h"

#include "support_random.h"

#include <inttypes.h>
#include <math.h>

static struct import_plan make_plan(void)
{
    struct import_plan plan = {0};
    struct tide_diag diag = {""};

    if (tide__import_plan_make(&options, &plan, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return plan;
}

/* Checks the tasks, each written as "start-end/blocks " with times in seconds. */
static void expect_tasks(const char *expected)
{
    struct import_plan plan = make_plan();
    struct tide_buf text = {0};

    for (size_t i = 0; i < plan.task_count; i++)
        tide_buf_printf(&text, "%" PRId64 "-%" PRId64 "/%zu ", plan.tasks[i].range.start_ms / 1000,
                        plan.tasks[i].range.end_ms / 1000, plan.tasks[i].block_count);
    assert_string_equal(text_of(&text), expected);
    tide_buf_deinit(&text);
    tide__import_plan_deinit(&plan);
}

static void test_plan__cuts_a_server_at_multiples_of_the_step(void **state)
{
    (void)state;
    use_remote_source(-150, 130, 100);
    expect_tasks("-150--100/0 -100-0/0 0-100/0 100-130/0 ");
}

/* This is the drawing in plan.c. */
static void test_plan__gives_a_downsampled_block_the_raw_ones_that_it_overlaps(void **state)
{
    (void)state;
    block_write((struct block){.start_s = 0, .end_s = 8});
    block_write((struct block){.start_s = 4, .end_s = 12});
    block_write((struct block){.start_s = 0, .end_s = 28, .resolution_s = 300});
    block_write((struct block){.start_s = 24, .end_s = 32});
    expect_tasks("0-28/4 0-8/2 8-12/1 24-32/1 ");
}

static void test_plan__leaves_out_blocks_with_impossible_times_or_tenants(void **state)
{
    struct import_plan plan;

    (void)state;
    options.tenant_label = "tenant";
    block_write((struct block){.start_s = 9, .end_s = 9});
    block_write((struct block){.start_s = 0, .end_s = 9, .labels = "\"tenant\":\"../up\""});
    block_write((struct block){.start_s = 0, .end_s = 9, .labels = "\"tenant\":\"good\""});
    plan = make_plan();
    assert_int_equal(plan.unreadable_blocks, 2);
    assert_int_equal(plan.task_count, 1);
    assert_string_equal(plan.tasks[0].tenant, "good");
    assert_int_equal(plan.tasks[0].blocks[0]->labels.count, 0);
    tide__import_plan_deinit(&plan);
}

static void test_plan__changes_only_the_ids_of_tasks_whose_blocks_change(void **state)
{
    struct import_plan before, after;

    (void)state;
    block_write((struct block){.start_s = 0, .end_s = 10});
    block_write((struct block){.start_s = 10, .end_s = 20});
    before = make_plan();
    block_write((struct block){.start_s = 12, .end_s = 14});
    after = make_plan();
    assert_int_equal(after.task_count, 2);
    assert_int_equal(after.tasks[0].id, before.tasks[0].id);
    assert_int_not_equal(after.tasks[1].id, before.tasks[1].id);
    tide__import_plan_deinit(&before);
    tide__import_plan_deinit(&after);
}

/* ---- Random buckets ---- */

#define BLOCK_COUNT 7
#define END_S 8

struct drawn {
    struct block block;
    char path[128], labels[64];
    size_t cluster, replica;
};

static void draw_block(uint64_t *seed, struct drawn *out)
{
    static const int64_t resolutions_s[] = {0, 0, 300, 3600};
    struct block *block = &out->block;

    *block =
        (struct block){.start_s = (int64_t)random_below(seed, END_S / 2), .labels = out->labels};
    block->end_s = block->start_s + 1 + (int64_t)random_below(seed, END_S / 2);
    block->resolution_s = resolutions_s[random_below(seed, 4)];
    block->series_count = random_below(seed, 2);
    block->sample_count = random_below(seed, 5000000);
    out->cluster = random_below(seed, 2);
    out->replica = random_below(seed, 2);
    snprintf(out->labels, sizeof(out->labels), "\"cluster\":\"%zu\",\"replica\":\"%zu\"",
             out->cluster, out->replica);
    snprintf(out->path, sizeof(out->path), "%s", block_write(*block));
}

static bool is_copy(const struct drawn *all, const struct drawn *one)
{
    for (const struct drawn *other = all; other < all + BLOCK_COUNT; other++)
        if (strcmp(other->labels, one->labels) == 0 && other->block.start_s == one->block.start_s &&
            other->block.end_s == one->block.end_s && other->block.resolution_s == 0 &&
            one->block.resolution_s > 0 && other->block.series_count >= one->block.series_count)
            return true;
    return false;
}

static bool has_block(const struct import_task *task, const struct drawn *drawn)
{
    for (size_t i = 0; i < task->block_count; i++)
        if (strcmp(task->blocks[i]->folder->path, drawn->path) == 0)
            return true;
    return false;
}

static bool is_wanted(const struct drawn *all, const struct drawn *one, int64_t time_s)
{
    return time_s >= one->block.start_s && time_s < one->block.end_s &&
           time_s * 1000 >= options.range.start_ms && time_s * 1000 < options.range.end_ms &&
           !is_copy(all, one);
}

/* Checks that each part of a block is read once at this time, with the right other blocks. */
static void check_time(const struct import_plan *plan, const struct drawn *all,
                       const struct drawn *one, int64_t time_s)
{
    uint32_t parts = 0, all_parts = 1;

    for (const struct import_task *t = plan->tasks; t < plan->tasks + plan->task_count; t++) {
        if (!has_block(t, one) || t->resolution_ms != 1000 * one->block.resolution_s ||
            time_s * 1000 < t->range.start_ms || time_s * 1000 >= t->range.end_ms)
            continue;
        assert_int_equal(parts & 1u << t->part, 0);
        parts |= 1u << t->part;
        all_parts = (1u << t->part_count) - 1;
        for (const struct drawn *other = all; other < all + BLOCK_COUNT; other++)
            if (is_wanted(all, other, time_s))
                assert_int_equal(has_block(t, other),
                                 other->cluster == one->cluster &&
                                     (other->block.resolution_s == 0 ||
                                      other->block.resolution_s == one->block.resolution_s));
    }
    if (is_wanted(all, one, time_s))
        assert_int_equal(parts, all_parts);
    else if (time_s >= one->block.start_s && time_s < one->block.end_s)
        assert_int_equal(parts, 0);
}

static void test_plan__reads_each_time_of_each_block_once_with_its_whole_group(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 200; round++) {
        struct drawn all[BLOCK_COUNT];
        struct import_plan plan;
        uint64_t seed = round;
        double shares = 0;

        blocks_remove();
        for (size_t i = 0; i < BLOCK_COUNT; i++)
            draw_block(&seed, &all[i]);
        options.range.start_ms = 1000 * (int64_t)random_below(&seed, 3);
        options.range.end_ms = 1000 * (END_S - (int64_t)random_below(&seed, 4));
        plan = make_plan();
        for (size_t i = 0; i < BLOCK_COUNT; i++)
            for (int64_t time_s = 0; time_s < END_S; time_s++)
                check_time(&plan, all, &all[i], time_s);
        for (size_t i = 0; i < plan.task_count; i++) {
            shares += plan.tasks[i].share;
            for (size_t k = 0; k < i; k++)
                assert_int_not_equal(plan.tasks[i].id, plan.tasks[k].id);
        }
        assert_true(fabs(shares - 1) < 1e-9);
        tide__import_plan_deinit(&plan);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IMPORT_TEST(test_plan__cuts_a_server_at_multiples_of_the_step),
        IMPORT_TEST(test_plan__gives_a_downsampled_block_the_raw_ones_that_it_overlaps),
        IMPORT_TEST(test_plan__leaves_out_blocks_with_impossible_times_or_tenants),
        IMPORT_TEST(test_plan__changes_only_the_ids_of_tasks_whose_blocks_change),
        IMPORT_TEST(test_plan__reads_each_time_of_each_block_once_with_its_whole_group),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
