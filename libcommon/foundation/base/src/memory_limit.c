/* Finds the limits of control groups. /proc/self/cgroup names the group of this process;
 * /proc/self/mountinfo says where groups are mounted. In a container, the mount may begin at the
 * container's own group. Source: cgroups(7), proc(5), Documentation/admin-guide/cgroup-v2.rst of
 * Linux. */
#define _GNU_SOURCE /* sched_getaffinity() */

#include "tide/base/memory_limit.h"

#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <fcntl.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#define PATH_BYTES 4096u
#define TEXT_BYTES_MAX ((size_t)1 << 20)
#define FIELDS_MAX 16u

/* A controller of one version of control groups. */
struct controller {
    struct tide_slice name;
    uint64_t (*limit_in)(const char *folder); /* Returns a group's limit, or UINT64_MAX. */
    struct tide_slice type;
    struct tide_slice group;       /* Group of this process, from /proc/self/cgroup. */
    struct tide_slice root, mount; /* The group that is mounted, and the path it is mounted at. */
};

/* Takes the text up to the next separator, or all that is left. Returns false if nothing is
 * left. */
static bool next(struct tide_slice *rest, char separator, struct tide_slice *out)
{
    if (rest->len == 0)
        return false;
    *out = tide_slice_split(rest, (uint8_t)separator);
    return true;
}

/* Reads /proc/self/cgroup: "4:cpu,memory:/a" is version 1, "0::/a" is version 2. */
static void find_groups(struct tide_slice text, struct controller *v1, struct controller *v2)
{
    struct tide_slice line, number, controllers;

    while (next(&text, '\n', &line)) {
        if (!next(&line, ':', &number) || line.len == 0)
            continue;
        if (line.ptr[0] == ':') {
            v2->group = (struct tide_slice){line.ptr + 1, line.len - 1};
        } else if (next(&line, ':', &controllers) && tide_comma_list_has(controllers, v1->name)) {
            v1->group = line;
        }
    }
}

/* Finds where a controller is mounted. Lines read "36 35 98:0 ROOT MOUNT OPTIONS … - TYPE SOURCE
 * OPTIONS", with any number of fields before the "-". */
static void find_mount(struct tide_slice text, struct controller *c)
{
    struct tide_slice line;

    while (next(&text, '\n', &line)) {
        struct tide_slice fields[FIELDS_MAX];
        size_t count = 0, dash = 0;

        while (count < FIELDS_MAX && next(&line, ' ', &fields[count])) {
            if (tide_slice_eq(fields[count], TIDE_SLICE("-")))
                dash = count;
            count++;
        }
        if (dash < 5 || dash + 3 >= count || !tide_slice_eq(fields[dash + 1], c->type) ||
            (tide_slice_eq(c->type, TIDE_SLICE("cgroup")) &&
             !tide_comma_list_has(fields[dash + 3], c->name)))
            continue;
        c->root = fields[3];
        c->mount = fields[4];
        return;
    }
}

/* Returns the word at a place of a file's first line, or UINT64_MAX if it is no positive number.
 * "max" and -1 say that there is no limit. */
static uint64_t number_in(const char *folder, const char *file, unsigned place)
{
    char path[PATH_BYTES + 64];
    struct tide_buf text = {0};
    struct tide_slice rest, line, word = {NULL, 0};
    uint64_t limit = UINT64_MAX;
    int64_t number;

    snprintf(path, sizeof(path), "%s/%s", folder, file);
    if (tide_file_read(path, 64, &text, NULL) == TIDE_OK) {
        bool found;

        rest = tide_buf_view(&text);
        found = next(&rest, '\n', &line);
        for (unsigned i = 0; found && i <= place; i++)
            found = next(&line, ' ', &word);
        if (found && tide_number_parse_i64(word, &number) && number > 0)
            limit = (uint64_t)number;
    }
    tide_buf_deinit(&text);
    return limit;
}

static uint64_t memory_v1(const char *folder)
{
    return number_in(folder, "memory.limit_in_bytes", 0);
}

/* Above memory.high, the kernel slows a process down so much that it is a limit, too. */
static uint64_t memory_v2(const char *folder)
{
    return tide_min_u64(number_in(folder, "memory.max", 0), number_in(folder, "memory.high", 0));
}

static uint64_t cores_of(uint64_t quota_us, uint64_t period_us)
{
    return quota_us == UINT64_MAX || period_us == UINT64_MAX ? UINT64_MAX
                                                             : (quota_us - 1) / period_us + 1;
}

static uint64_t cpu_v1(const char *folder)
{
    return cores_of(number_in(folder, "cpu.cfs_quota_us", 0),
                    number_in(folder, "cpu.cfs_period_us", 0));
}

static uint64_t cpu_v2(const char *folder)
{
    return cores_of(number_in(folder, "cpu.max", 0), number_in(folder, "cpu.max", 1));
}

/* Returns the smallest limit of the process's group and of its visible parents. */
static uint64_t limit_of(const char *root, const struct controller *c)
{
    struct tide_slice group = c->group;
    uint64_t limit = UINT64_MAX;
    char folder[PATH_BYTES];

    if (c->mount.len == 0)
        return limit;
    /* Groups above the mounted one are not visible. If the process is in a group outside the
     * mounted one, only the mounted group's limit can be read. */
    if (c->root.len > 1)
        group = tide_slice_starts(group, c->root)
                    ? (struct tide_slice){group.ptr + c->root.len, group.len - c->root.len}
                    : TIDE_SLICE("");
    for (;;) {
        uint64_t here;

        snprintf(folder, sizeof(folder), "%s%.*s%.*s", root, TIDE_SLICE_ARGS(c->mount),
                 TIDE_SLICE_ARGS(group));
        here = c->limit_in(folder);
        limit = here < limit ? here : limit;
        if (group.len == 0)
            return limit;
        while (group.len > 0 && group.ptr[group.len - 1] != '/')
            group.len--;
        if (group.len > 0)
            group.len--;
    }
}

static uint64_t machine_bytes(void)
{
    const long pages = sysconf(_SC_PHYS_PAGES);
    const long page_bytes = sysconf(_SC_PAGESIZE);

    return pages > 0 && page_bytes > 0 ? (uint64_t)pages * (uint64_t)page_bytes : UINT64_C(1) << 32;
}

static void read_proc(const char *root, const char *name, struct tide_buf *out)
{
    char path[PATH_BYTES];

    snprintf(path, sizeof(path), "%s/proc/self/%s", root, name);
    if (tide_file_read(path, TEXT_BYTES_MAX, out, NULL) != TIDE_OK)
        out->len = 0; /* The system has no control groups. */
}

uint64_t tide_address_space_limit(void)
{
    struct rlimit limit;

    return getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY
               ? UINT64_MAX
               : (uint64_t)limit.rlim_cur;
}

/* Returns the smallest limit of a controller in both versions. */
static uint64_t group_limit(const char *root, const char *name, uint64_t (*in_v1)(const char *),
                            uint64_t (*in_v2)(const char *))
{
    struct controller v1 = {.name = tide_slice_str(name),
                            .limit_in = in_v1,
                            .group = TIDE_SLICE(""),
                            .type = TIDE_SLICE("cgroup")};
    struct controller v2 = {
        .name = v1.name, .limit_in = in_v2, .group = v1.group, .type = TIDE_SLICE("cgroup2")};
    struct tide_buf groups = {0}, mounts = {0};
    uint64_t of_v1, of_v2;

    read_proc(root, "cgroup", &groups);
    read_proc(root, "mountinfo", &mounts);
    find_groups(tide_buf_view(&groups), &v1, &v2);
    find_mount(tide_buf_view(&mounts), &v1);
    find_mount(tide_buf_view(&mounts), &v2);
    of_v1 = limit_of(root, &v1);
    of_v2 = limit_of(root, &v2);
    tide_buf_deinit(&groups);
    tide_buf_deinit(&mounts);
    return of_v1 < of_v2 ? of_v1 : of_v2;
}

uint64_t tide_memory_limit(const char *root)
{
    const uint64_t of_group = group_limit(root, "memory", memory_v1, memory_v2);
    const uint64_t limit = of_group < machine_bytes() ? of_group : machine_bytes();

    return tide_address_space_limit() < limit ? tide_address_space_limit() : limit;
}

uint64_t tide_cpu_quota(const char *root)
{
    return group_limit(root, "cpu", cpu_v1, cpu_v2);
}

/* Returns the descriptor of /proc/self/statm, or -1. */
static int statm(void)
{
    static atomic_int kept = -1;
    int fd = atomic_load(&kept), before = -1;

    if (fd >= 0)
        return fd;
    fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (fd < 0 || atomic_compare_exchange_strong(&kept, &before, fd))
        return fd;
    (void)close(fd);
    return before;
}

struct tide_memory_use tide_memory_use(void)
{
    const uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    uint8_t text[256]; /* "size resident shared …", in pages. */
    const ssize_t length = pread(statm(), text, sizeof(text), 0);
    struct tide_slice rest = {text, length > 0 ? (size_t)length : 0}, field;
    int64_t pages[3];

    for (size_t i = 0; i < 3; i++)
        if (!next(&rest, ' ', &field) || !tide_number_parse_i64(field, &pages[i]) || pages[i] < 0)
            return (struct tide_memory_use){0};
    return (struct tide_memory_use){
        .resident = (uint64_t)(pages[1] > pages[2] ? pages[1] - pages[2] : 0) * page_bytes,
        .address = (uint64_t)pages[0] * page_bytes};
}

uint32_t tide_cpu_count(void)
{
    cpu_set_t allowed;
    /* The call fails on a machine with more cores than the set has room for. */
    const long cores = sched_getaffinity(0, sizeof(allowed), &allowed) == 0
                           ? CPU_COUNT(&allowed)
                           : sysconf(_SC_NPROCESSORS_ONLN);

    return cores < 1 ? 1 : (uint32_t)tide_min_u64((uint64_t)cores, tide_cpu_quota(""));
}
