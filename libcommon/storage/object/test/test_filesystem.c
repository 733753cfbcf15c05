#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/object/object.h"

static char folder[64];
static char store_path[128];
static struct tide_objects *store;

static void run(const char *command, const char *path)
{
    char line[300];

    snprintf(line, sizeof(line), "%s '%s'", command, path);
    assert_int_equal(system(line), 0);
}

static int open_store(void **state)
{
    const struct tide_objects_options options = {.url = store_path};

    (void)state;
    snprintf(folder, sizeof(folder), "/tmp/tide_object_XXXXXX");
    assert_non_null(mkdtemp(folder));
    snprintf(store_path, sizeof(store_path), "%s/some/store", folder);
    assert_int_equal(tide_objects_open(&options, &store, NULL), TIDE_OK);
    return 0;
}

static int close_store(void **state)
{
    (void)state;
    tide_objects_close(store);
    run("rm -rf", folder);
    return 0;
}

static const char *in_folder(const char *name)
{
    static char paths[4][600];
    static int next;
    char *path = paths[next++ % 4];

    snprintf(path, sizeof(paths[0]), "%s/%s", folder, name);
    return path;
}

static const char *source(const char *name, const char *content)
{
    const char *path = in_folder(name);
    struct tide_file_writer *writer = NULL;

    assert_int_equal(tide_file_writer_begin(path, &writer, NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_add(writer, tide_slice_str(content), NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_commit(writer, NULL), TIDE_OK);
    return path;
}

static void put(const char *name, const char *content)
{
    struct tide_diag diag = {""};
    enum tide_err err = tide_objects_put(store, name, source("source", content), &diag);

    if (err != TIDE_OK)
        fail_msg("%s: %s", name, diag.text);
}

static void expect(const char *name, const char *content)
{
    struct tide_blob blob = {0};
    struct tide_buf got = {0};

    assert_int_equal(tide_objects_get(store, name, &blob, NULL), TIDE_OK);
    assert_int_equal(blob.size, strlen(content));
    assert_int_equal(blob.read(blob.context, 0, strlen(content), &got, NULL), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&got), tide_slice_str(content)));
    tide_buf_deinit(&got);
    tide_blob_close(&blob);
}

struct listing {
    struct tide_buf names;
    int left; /* Limit for the listing, which counts down. */
    bool remove;
};

static bool add_name(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct listing *listing = context;

    /* The clock of a file system may be a tick behind. */
    assert_true(modified_ms > tide_clock_wall_ms() - 60000);
    assert_true(modified_ms <= tide_clock_wall_ms() + 1000);
    tide_buf_printf(&listing->names, "%s=%d ", name, (int)size);
    if (listing->remove)
        assert_int_equal(tide_objects_remove(store, name, NULL), TIDE_OK);
    return --listing->left > 0;
}

/* Names of all objects with the prefix, each with its size, as they come. */
static const char *list(const char *prefix, int count_max)
{
    static char text[2000];
    struct listing listing = {.left = count_max};
    struct tide_diag diag = {""};
    enum tide_err err = tide_objects_list(store, prefix, add_name, &listing, &diag);

    if (err != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_buf_byte(&listing.names, '\0');
    snprintf(text, sizeof(text), "%s", (const char *)listing.names.ptr);
    tide_buf_deinit(&listing.names);
    return text;
}

static void test_filesystem__holds_what_was_put(void **state)
{
    struct tide_blob blob;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(tide_objects_get(store, "a/b", &blob, &diag), TIDE_ERR_NOT_FOUND);
    assert_non_null(strstr(diag.text, "a/b"));
    put("a/b", "one");
    expect("a/b", "one");
    put("a/b", "another");
    expect("a/b", "another");
    put("..a/.b/{c}'\"\\*", "");
    expect("..a/.b/{c}'\"\\*", "");
    assert_int_equal(access(in_folder("source"), F_OK), 0);
    /* A folder is no object. */
    assert_int_equal(tide_objects_get(store, "a", &blob, NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(tide_objects_get(store, "a/b/c", &blob, NULL), TIDE_ERR_NOT_FOUND);
}

/* The same file again is a link to what is there, which rename() leaves alone. */
static void test_filesystem__a_copy_is_a_link_with_a_new_age(void **state)
{
    const struct timespec old[2] = {{1000, 0}, {1000, 0}};
    struct stat info;

    (void)state;
    put("a/1", "one");
    assert_int_equal(unlink(in_folder("source")), 0);
    assert_int_equal(utimensat(AT_FDCWD, in_folder("some/store/a/1"), old, 0), 0);
    for (int i = 0; i < 2; i++)
        assert_int_equal(tide_objects_copy(store, "a/1", "b/1", NULL), TIDE_OK);
    assert_int_equal(stat(in_folder("some/store/b/1"), &info), 0);
    assert_int_equal(info.st_nlink, 2);
    assert_int_equal(tide_objects_remove(store, "a/1", NULL), TIDE_OK);
    expect("b/1", "one");
    assert_string_equal(list("", 10), "b/1=3 "); /* It also checks the age. */
    assert_int_equal(tide_objects_copy(store, "a/1", "c/1", NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(tide_objects_copy(store, "b/1", "../1", NULL), TIDE_ERR_INVALID);
}

static void test_filesystem__leaves_nothing_in_progress(void **state)
{
    const char *path = source("source", "twice");

    (void)state;
    assert_int_equal(tide_objects_put(store, "a", path, NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(store, "a", path, NULL), TIDE_OK);
    assert_int_not_equal(tide_objects_put(store, "a/b", path, NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(store, "b/c", path, NULL), TIDE_OK);
    assert_int_not_equal(tide_objects_put(store, "b", path, NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(store, "d", in_folder("none"), NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(tide_objects_put(store, "d", folder, NULL), TIDE_ERR_INVALID);
    run("rmdir", in_folder("some/store/in progress"));
    expect("a", "twice");
}

/* Another file system has no links to this one: /dev/shm where /tmp is a disk, or the other way
 * round. */
static void test_filesystem__copies_from_another_file_system(void **state)
{
    char path[] = "/dev/shm/tide_object_XXXXXX";
    static uint8_t bytes[(5 << 20) + 3];
    struct stat here;
    struct stat there;
    struct tide_blob blob = {0};
    struct tide_buf got = {0};
    int fd = mkstemp(path);

    (void)state;
    if (fd < 0 || fstat(fd, &there) != 0 || stat(folder, &here) != 0 ||
        here.st_dev == there.st_dev) {
        if (fd >= 0)
            unlink(path);
        print_message("/dev/shm is no other file system\n");
        skip();
    }
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(i * 2654435761U >> 24);
    assert_int_equal(write(fd, bytes, sizeof(bytes)), sizeof(bytes));
    close(fd);
    assert_int_equal(tide_objects_put(store, "copied", path, NULL), TIDE_OK);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(tide_objects_get(store, "copied", &blob, NULL), TIDE_OK);
    assert_int_equal(blob.size, sizeof(bytes));
    assert_int_equal(blob.read(blob.context, 0, sizeof(bytes), &got, NULL), TIDE_OK);
    assert_memory_equal(got.ptr, bytes, sizeof(bytes));
    tide_buf_deinit(&got);
    tide_blob_close(&blob);
    run("rmdir", in_folder("some/store/in progress"));
}

static void test_filesystem__removes_what_is_there(void **state)
{
    struct tide_blob blob = {0};
    struct tide_buf got = {0};

    (void)state;
    put("a/b", "kept open");
    assert_int_equal(tide_objects_get(store, "a/b", &blob, NULL), TIDE_OK);
    assert_int_equal(tide_objects_remove(store, "a/b", NULL), TIDE_OK);
    assert_int_equal(tide_objects_remove(store, "a/b", NULL), TIDE_OK);
    assert_int_equal(tide_objects_remove(store, "a", NULL), TIDE_OK); /* A folder. */
    assert_int_equal(tide_objects_remove(store, "x/y", NULL), TIDE_OK);
    assert_int_equal(blob.read(blob.context, 5, 4, &got, NULL), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&got), TIDE_SLICE("open")));
    tide_buf_deinit(&got);
    tide_blob_close(&blob);
    assert_int_equal(tide_objects_get(store, "a/b", &blob, NULL), TIDE_ERR_NOT_FOUND);
}

static void test_filesystem__lists_by_prefix(void **state)
{
    struct listing removing = {.left = 100, .remove = true};

    (void)state;
    assert_string_equal(list("", 100), "");
    put("tenant/0/x1", "1");
    assert_string_equal(list("", 100), "tenant/0/x1=1 ");
    put("tenant/0/y1", "22");
    put("tenant/10/x1", "333");
    put("tenant2", "4444");
    assert_string_equal(list("tenant/0/x", 100), "tenant/0/x1=1 ");
    assert_string_equal(list("tenant/1", 100), "tenant/10/x1=3 ");
    assert_string_equal(list("tenant/10/", 100), "tenant/10/x1=3 ");
    assert_string_equal(list("tenant2", 100), "tenant2=4 ");
    assert_string_equal(list("tenant2/", 100), "");
    assert_string_equal(list("tenant/0/x1/z", 100), "");
    assert_string_equal(list("other/", 100), "");
    assert_int_equal(strlen(list("", 100)), strlen("tenant/0/x1=1 tenant/0/y1=2 "
                                                   "tenant/10/x1=3 tenant2=4 "));
    assert_null(strchr(strchr(list("", 1), ' ') + 1, ' '));
    assert_int_equal(tide_objects_list(store, "", add_name, &removing, NULL), TIDE_OK);
    tide_buf_deinit(&removing.names);
    assert_string_equal(list("", 100), "");
}

/* The age of an object counts from when it was put, whatever its content. */
static void test_filesystem__says_when_an_object_was_put(void **state)
{
    const char *path = source("source", "old");
    const struct timespec times[2] = {{1000000000, 0}, {1000000000, 0}};

    (void)state;
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
    assert_int_equal(tide_objects_put(store, "a", path, NULL), TIDE_OK);
    assert_string_equal(list("", 100), "a=3 "); /* add_name() looks at the time. */
}

static void test_names__that_lead_elsewhere_are_refused(void **state)
{
    char longest[TIDE_OBJECT_NAME_BYTES_MAX + 2];
    char component[TIDE_OBJECT_COMPONENT_BYTES_MAX + 2];
    const char *const bad[] = {"",      "/",        "/a",      "a/",    "a//b", ".",
                               "..",    "a/..",     "../a",    "a/./b", "a b",  "a\nb",
                               "a\x7f", "\xc3\xa4", component, longest};
    const char *path = source("source", "x");

    (void)state;
    for (size_t i = 0; i < sizeof(longest); i++)
        longest[i] = i % 100 == 99 ? '/' : 'x';
    longest[sizeof(longest) - 1] = '\0';
    memset(component, 'x', sizeof(component));
    component[sizeof(component) - 1] = '\0';
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct tide_diag diag = {""};
        struct tide_blob blob;

        assert_int_equal(tide_objects_put(store, bad[i], path, &diag), TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, "name"));
        assert_int_equal(tide_objects_get(store, bad[i], &blob, NULL), TIDE_ERR_INVALID);
        assert_int_equal(tide_objects_remove(store, bad[i], NULL), TIDE_ERR_INVALID);
    }
    component[TIDE_OBJECT_COMPONENT_BYTES_MAX] = '\0';
    put(component, "fits");
    assert_non_null(strstr(list(component, 2), "=4 "));
    component[TIDE_OBJECT_COMPONENT_BYTES_MAX - 1] = '\0';
    assert_non_null(strstr(list(component, 2), "=4 "));
    longest[TIDE_OBJECT_NAME_BYTES_MAX - 1] = 'x';
    longest[TIDE_OBJECT_NAME_BYTES_MAX] = '\0';
    put(longest, "fits");
    expect(longest, "fits");
    assert_non_null(strstr(list(longest, 2), "=4 "));
    assert_int_equal(tide_objects_list(store, "a//", add_name, NULL, NULL), TIDE_ERR_INVALID);
    assert_int_equal(tide_objects_list(store, "/", add_name, NULL, NULL), TIDE_ERR_INVALID);
    assert_int_equal(tide_objects_list(store, "../", add_name, NULL, NULL), TIDE_ERR_INVALID);
}

static void test_open__says_what_is_wrong(void **state)
{
    const char *file = source("file", "x");
    struct tide_objects_options options = {0};
    struct tide_objects *other = NULL;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(tide_objects_open(&options, &other, NULL), TIDE_ERR_INVALID);
    options.url = "";
    assert_int_equal(tide_objects_open(&options, &other, NULL), TIDE_ERR_INVALID);
    options.url = "ftp://there";
    assert_int_equal(tide_objects_open(&options, &other, NULL), TIDE_ERR_UNSUPPORTED);
    options.url = file;
    assert_int_not_equal(tide_objects_open(&options, &other, &diag), TIDE_OK);
    assert_non_null(strstr(diag.text, file));
    assert_null(other);
    tide_objects_close(NULL);
}

/* Many put the same names at once; each object is one of what was put, whole. */
#define RACERS 4
#define RACE_ROUNDS 50

static void *race(void *context)
{
    const char *path = context;

    for (int i = 0; i < RACE_ROUNDS; i++) {
        char name[40];
        struct tide_blob blob = {0};

        snprintf(name, sizeof(name), "race/%d/%d", i, i % 3);
        if (tide_objects_put(store, name, path, NULL) != TIDE_OK ||
            tide_objects_get(store, name, &blob, NULL) != TIDE_OK || blob.size != 8)
            return NULL;
        tide_blob_close(&blob);
    }
    return context;
}

static void test_filesystem__takes_the_same_names_from_many(void **state)
{
    pthread_t threads[RACERS];
    char paths[RACERS][600];

    (void)state;
    for (int i = 0; i < RACERS; i++) {
        char name[20];

        snprintf(name, sizeof(name), "racer%d", i);
        snprintf(paths[i], sizeof(paths[i]), "%s", source(name, i % 2 ? "11111111" : "00000000"));
        assert_int_equal(pthread_create(&threads[i], NULL, race, paths[i]), 0);
    }
    for (int i = 0; i < RACERS; i++) {
        void *passed = NULL;

        pthread_join(threads[i], &passed);
        assert_non_null(passed);
    }
    run("rmdir", in_folder("some/store/in progress"));
}

static void test_filesystem__survives_each_failed_allocation(void **state)
{
    const struct tide_objects_options options = {.url = store_path};
    const char *path = source("source", "x");
    long live = tide_test_mem_live();

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_objects *other = NULL;
        struct tide_blob blob = {0};
        struct listing listing = {.left = 100};
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = tide_objects_open(&options, &other, NULL);
        if (err == TIDE_OK)
            err = tide_objects_put(other, "a/b", path, NULL);
        if (err == TIDE_OK)
            err = tide_objects_get(other, "a/b", &blob, NULL);
        if (err == TIDE_OK)
            err = tide_objects_list(other, "a", add_name, &listing, NULL);
        if (err == TIDE_OK)
            err = tide_objects_remove(other, "a/b", NULL);
        fired = tide_test_mem_fired();
        /* Two may fail unseen: sweeping what was abandoned, and the names that the test keeps. */
        assert_true(err == TIDE_OK || (fired && err == TIDE_ERR_NO_MEMORY));
        tide_blob_close(&blob);
        tide_buf_deinit(&listing.names);
        tide_objects_close(other);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
}

#define WITH_STORE(test) cmocka_unit_test_setup_teardown(test, open_store, close_store)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_STORE(test_filesystem__holds_what_was_put),
        WITH_STORE(test_filesystem__a_copy_is_a_link_with_a_new_age),
        WITH_STORE(test_filesystem__leaves_nothing_in_progress),
        WITH_STORE(test_filesystem__copies_from_another_file_system),
        WITH_STORE(test_filesystem__removes_what_is_there),
        WITH_STORE(test_filesystem__lists_by_prefix),
        WITH_STORE(test_filesystem__says_when_an_object_was_put),
        WITH_STORE(test_names__that_lead_elsewhere_are_refused),
        WITH_STORE(test_open__says_what_is_wrong),
        WITH_STORE(test_filesystem__takes_the_same_names_from_many),
        WITH_STORE(test_filesystem__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
