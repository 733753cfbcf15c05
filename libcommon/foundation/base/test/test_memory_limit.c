/* The limit is the least of our control group and those above it, of either version, wherever they
 * are mounted. Each test is a small /proc and /sys in a folder of its own. */
#define _GNU_SOURCE /* sched_setaffinity() */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/file.h"
#include "tide/base/memory_limit.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MIB ((uint64_t)1 << 20)

struct file {
    const char *path, *text;
};

static char root[64];
static uint64_t cpu_quota; /* That of the last call of limit_with(). */

static void put(const struct file *file)
{
    char path[512];
    FILE *out;

    snprintf(path, sizeof(path), "%s%s", root, file->path);
    *strrchr(path, '/') = '\0';
    assert_int_equal(tide_file_mkdirs(path, NULL), TIDE_OK);
    path[strlen(path)] = '/';
    out = fopen(path, "w");
    assert_non_null(out);
    assert_true(fputs(file->text, out) >= 0);
    assert_int_equal(fclose(out), 0);
}

/* Returns the limit of a system with these files. */
static uint64_t limit_with(const struct file *files, size_t count)
{
    char command[128];
    uint64_t limit;

    snprintf(root, sizeof(root), "/tmp/tidemark-limit-XXXXXX");
    assert_non_null(mkdtemp(root));
    for (size_t i = 0; i < count; i++)
        put(&files[i]);
    limit = tide_memory_limit(root);
    cpu_quota = tide_cpu_quota(root);
    snprintf(command, sizeof(command), "rm -r %s", root);
    assert_int_equal(system(command), 0);
    return limit;
}
#define LIMIT_WITH(...)                                                                            \
    limit_with((const struct file[]){__VA_ARGS__},                                                 \
               sizeof((const struct file[]){__VA_ARGS__}) / sizeof(struct file))

#define MOUNT_V2                                                                                   \
    {                                                                                              \
        "/proc/self/mountinfo",                                                                    \
            "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n"                \
    }
#define MOUNT_V1                                                                                   \
    {                                                                                              \
        "/proc/self/mountinfo",                                                                    \
            "40 32 0:35 / /sys/fs/cgroup/cpu rw shared:16 - cgroup cgroup rw,cpu,cpuacct\n"        \
            "41 32 0:36 / /sys/fs/cgroup/memory rw shared:17 - cgroup cgroup rw,memory\n"          \
    }

static void test_memory_limit__is_the_machines_without_groups(void **state)
{
    (void)state;
    assert_int_equal(limit_with(NULL, 0),
                     (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE));
}

static void test_memory_limit__is_that_of_our_group(void **state)
{
    (void)state;
    assert_int_equal(
        LIMIT_WITH(MOUNT_V2, {"/proc/self/cgroup", "0::/system.slice/tidemark.service\n"},
                   {"/sys/fs/cgroup/system.slice/tidemark.service/memory.max", "104857600\n"},
                   {"/sys/fs/cgroup/system.slice/memory.max", "max\n"},
                   {"/sys/fs/cgroup/system.slice/other.service/memory.max", "1048576\n"}),
        100 * MIB);
}

static void test_memory_limit__is_that_of_a_group_above_when_it_is_less(void **state)
{
    (void)state;
    assert_int_equal(LIMIT_WITH(MOUNT_V2, {"/proc/self/cgroup", "0::/a/b/c\n"},
                                {"/sys/fs/cgroup/a/b/c/memory.max", "104857600\n"},
                                {"/sys/fs/cgroup/a/memory.max", "52428800\n"}),
                     50 * MIB);
}

static void test_memory_limit__is_the_lower_of_high_and_max(void **state)
{
    (void)state;
    assert_int_equal(LIMIT_WITH(MOUNT_V2, {"/proc/self/cgroup", "0::/a\n"},
                                {"/sys/fs/cgroup/a/memory.max", "max\n"},
                                {"/sys/fs/cgroup/a/memory.high", "52428800\n"}),
                     50 * MIB);
}

static void test_memory_limit__counts_only_the_cores_that_we_may_use(void **state)
{
    cpu_set_t before, one;
    uint32_t count;

    (void)state;
    assert_int_equal(sched_getaffinity(0, sizeof(before), &before), 0);
    CPU_ZERO(&one);
    CPU_SET((size_t)sched_getcpu(), &one);
    assert_int_equal(sched_setaffinity(0, sizeof(one), &one), 0);
    count = tide_cpu_count();
    assert_int_equal(sched_setaffinity(0, sizeof(before), &before), 0);
    assert_int_equal(count, 1);
}

static void test_memory_limit__knows_version_1(void **state)
{
    (void)state;
    assert_int_equal(
        LIMIT_WITH(MOUNT_V1, {"/proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/docker/1f\n0::/\n"},
                   {"/sys/fs/cgroup/memory/docker/1f/memory.limit_in_bytes", "73400320\n"},
                   {"/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"},
                   {"/sys/fs/cgroup/cpu/x/memory.limit_in_bytes", "1\n"}),
        70 * MIB);
}

/* A container sees its own group as the root of the mount, but may see its name from outside. */
static void test_memory_limit__knows_a_mount_that_begins_at_our_group(void **state)
{
    (void)state;
    assert_int_equal(
        LIMIT_WITH({"/proc/self/mountinfo",
                    "41 32 0:36 /docker/1f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n"},
                   {"/proc/self/cgroup", "4:memory:/docker/1f\n"},
                   {"/sys/fs/cgroup/memory/memory.limit_in_bytes", "73400320\n"}),
        70 * MIB);
    assert_int_equal(LIMIT_WITH(MOUNT_V2, {"/proc/self/cgroup", "0::/\n"},
                                {"/sys/fs/cgroup/memory.max", "73400320\n"}),
                     70 * MIB);
}

static void test_memory_limit__knows_the_cpu_quota(void **state)
{
    (void)state;
    LIMIT_WITH(MOUNT_V2, {"/proc/self/cgroup", "0::/a/b\n"},
               {"/sys/fs/cgroup/a/b/cpu.max", "max 100000\n"},
               {"/sys/fs/cgroup/a/cpu.max", "250000 100000\n"});
    assert_int_equal(cpu_quota, 3);
    LIMIT_WITH(MOUNT_V1, {"/proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/y\n"},
               {"/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "100000\n"},
               {"/sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "50000\n"},
               {"/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n"},
               {"/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"});
    assert_int_equal(cpu_quota, 2);
    limit_with(NULL, 0);
    assert_int_equal(cpu_quota, UINT64_MAX);
}

static void test_memory_limit__takes_nonsense_for_none(void **state)
{
    (void)state;
    assert_true(LIMIT_WITH({"/proc/self/mountinfo", "- - -\n\n30 - cgroup2\n1 2 3 4 5 6 - cgroup2"},
                           {"/proc/self/cgroup", ":\n::\n0\n4:memory\n"},
                           {"/sys/fs/cgroup/memory.max", "73400320\n"}) > 70 * MIB);
}

static void test_memory_limit__use_follows_the_process(void **state)
{
    const struct tide_memory_use before = tide_memory_use();
    volatile uint8_t *bytes = test_malloc(64 * MIB);
    struct tide_memory_use after;

    (void)state;
    for (size_t at = 0; at < 64 * MIB; at += 1024)
        bytes[at] = 1;
    after = tide_memory_use();
    assert_true(before.resident > 0);
    assert_true(after.resident >= before.resident + 32 * MIB);
    assert_true(after.address >= after.resident);
    test_free((void *)(uintptr_t)bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_memory_limit__is_the_machines_without_groups),
        cmocka_unit_test(test_memory_limit__is_that_of_our_group),
        cmocka_unit_test(test_memory_limit__is_that_of_a_group_above_when_it_is_less),
        cmocka_unit_test(test_memory_limit__is_the_lower_of_high_and_max),
        cmocka_unit_test(test_memory_limit__counts_only_the_cores_that_we_may_use),
        cmocka_unit_test(test_memory_limit__knows_version_1),
        cmocka_unit_test(test_memory_limit__knows_a_mount_that_begins_at_our_group),
        cmocka_unit_test(test_memory_limit__knows_the_cpu_quota),
        cmocka_unit_test(test_memory_limit__takes_nonsense_for_none),
        cmocka_unit_test(test_memory_limit__use_follows_the_process),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
