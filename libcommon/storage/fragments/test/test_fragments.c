#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fragments_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define MEAN TIDE_FRAGMENT_MEAN_BYTES_MIN
#define PATH_BYTES 512

/* The directory of the current test, with a '/' at its end. */
static char dir[64];

static const char *at(const char *name)
{
    static char path[PATH_BYTES];

    snprintf(path, sizeof(path), "%s%s", dir, name);
    return path;
}

/* Returns how many files have a prefix, and gets the name of one unless `name` is NULL. */
static size_t count_files(const char *prefix, char name[256])
{
    DIR *listing = opendir(dir);
    const struct dirent *entry;
    size_t count = 0;

    assert_non_null(listing);
    while ((entry = readdir(listing)) != NULL) {
        if (entry->d_name[0] == '.' || strncmp(entry->d_name, prefix, strlen(prefix)) != 0)
            continue;
        count++;
        if (name != NULL)
            snprintf(name, 256, "%s", entry->d_name);
    }
    closedir(listing);
    return count;
}

static int setup(void **state)
{
    char pattern[] = "/tmp/tide-fragments-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(pattern));
    snprintf(dir, sizeof(dir), "%s/", pattern);
    return 0;
}

static int teardown(void **state)
{
    char name[256];

    (void)state;
    while (count_files("", name) > 0)
        assert_int_equal(remove(at(name)), 0);
    return rmdir(dir);
}

/* Appends words that do not compress. */
static void add_noise(struct tide_buf *out, uint64_t seed, size_t bytes)
{
    for (uint64_t i = 0; i < bytes / sizeof(i); i++)
        tide_buf_u64(out, tide_hash64((struct tide_slice){(const uint8_t *)&i, sizeof(i)}, seed));
}

static struct tide_buf noise(uint64_t seed, size_t bytes)
{
    struct tide_buf out = {0};

    add_noise(&out, seed, bytes);
    return out;
}

/* Adds the content in parts of many sizes. */
static enum tide_err add_parts(void *context, struct tide_file_writer *writer,
                               struct tide_diag *diag)
{
    struct tide_reader rest = tide_reader(tide_buf_view(context));
    enum tide_err err = TIDE_OK;

    for (size_t len = 0; err == TIDE_OK && rest.rest.len > 0; len = (len * 7 + 1) % 9001)
        err = tide_file_writer_add(
            writer, tide_get_slice(&rest, len < rest.rest.len ? len : rest.rest.len), diag);
    return err;
}

static struct tide_fragments_saved save(const char *name, struct tide_buf *content)
{
    struct tide_fragments_saved saved = {0};

    assert_int_equal(tide_fragments_save(at(name), MEAN, add_parts, content, &saved, NULL),
                     TIDE_OK);
    assert_int_equal(saved.bytes, content->len);
    assert_int_equal(saved.crc, tide_crc32c(0, tide_buf_view(content)));
    return saved;
}

/* Loads a file, and checks its content if that succeeds. */
static enum tide_err load(const char *name, const struct tide_buf *content, bool prefers_disk)
{
    const struct tide_fragments_load wanted = {.bytes = content->len,
                                               .crc = tide_crc32c(0, tide_buf_view(content)),
                                               .prefers_disk = prefers_disk};
    struct tide_fragments_view view = {0};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide_fragments_load(at(name), &wanted, &view, &diag);

    if (err != TIDE_OK) {
        assert_non_null(strstr(diag.text, at(name)));
        return err;
    }
    assert_true(tide_slice_eq(view.bytes, tide_buf_view(content)));
    tide_fragments_unload(&view);
    return TIDE_OK;
}

/* Returns whether the sweep is complete. */
static bool sweep(const char *name)
{
    bool is_complete = false;

    assert_int_equal(tide_fragments_sweep(dir, name, &is_complete, NULL), TIDE_OK);
    return is_complete;
}

static void flip(const char *name, size_t offset)
{
    struct tide_buf bytes = {0};

    assert_int_equal(tide_file_read(at(name), SIZE_MAX, &bytes, NULL), TIDE_OK);
    bytes.ptr[offset % bytes.len] ^= 1;
    assert_int_equal(tide_file_save(at(name), tide_buf_view(&bytes), NULL), TIDE_OK);
    tide_buf_deinit(&bytes);
}

/* ---- Saving and loading ---- */

static void test_fragments__content_of_any_size_comes_back(void **state)
{
    static const size_t sizes[] = {8, 3 * MEAN - 8, 3 * MEAN, 3 * MEAN + 8, 200 * MEAN};

    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct tide_buf content = noise(i, sizes[i]);

        (void)save("a", &content);
        assert_int_equal(count_files(TIDE__FRAGMENT_PREFIX, NULL) > 0, sizes[i] >= 3 * MEAN);
        assert_int_equal(load("a", &content, false), TIDE_OK);
        assert_int_equal(load("a", &content, true), TIDE_OK);
        assert_int_equal(count_files("a", NULL), 1);
        content.ptr[content.len - 1] ^= 1;
        assert_int_equal(load("a", &content, false), TIDE_ERR_CORRUPT);
        assert_int_equal(load("a", &content, true), TIDE_ERR_CORRUPT);
        tide_buf_deinit(&content);
    }
    assert_in_range(count_files(TIDE__FRAGMENT_PREFIX, NULL), 40, 100); /* The later ones grew. */
}

static void test_fragments__what_has_only_moved_is_not_written_again(void **state)
{
    struct tide_buf first = noise(1, 30 * MEAN), second = noise(2, 104);
    struct tide_fragments_saved saved;

    (void)state;
    tide_buf_slice(&second, tide_buf_view(&first));
    add_noise(&second, 3, 104);
    assert_int_equal(save("a", &first).reused_bytes, 0);
    saved = save("b", &second);
    assert_in_range(saved.reused_bytes, 24 * MEAN, first.len);
    assert_in_range(saved.written_bytes, 208, 7 * MEAN);
    assert_int_equal(load("a", &first, false), TIDE_OK);
    assert_int_equal(load("b", &second, false), TIDE_OK);
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
}

static void test_fragments__are_compressed(void **state)
{
    struct tide_buf content = {0};

    (void)state;
    for (unsigned i = 0; i < 1000; i++)
        tide_buf_printf(&content, "the line with the number %u\n", i);
    assert_in_range(save("a", &content).written_bytes, 1, content.len / 2);
    assert_int_equal(load("a", &content, false), TIDE_OK);
    tide_buf_deinit(&content);
}

/* The golden bytes of docs/format/checkpoint.md: a root that lists one fragment twice. */
static void test_fragments__the_format_stays_readable(void **state)
{
    static const char entry[] = "\xef\xcd\xab\x89\x67\x45\x23\x01"
                                "\x09\x00\x00\x00"
                                "\x83\x92\x06\xe3";
    struct tide_buf root = {0}, content = {0};

    (void)state;
    assert_int_equal(tide_file_save(at("fragment-0123456789abcdef"),
                                    TIDE_SLICE("\x12"
                                               "123456789"),
                                    NULL),
                     TIDE_OK);
    tide_buf_str(&content, "123456789123456789");
    for (uint32_t version = 1; version <= 2; version++) {
        tide_buf_reset(&root);
        tide_buf_str(&root, "TIDEFRAG");
        tide_buf_u32(&root, version);
        tide_buf_add(&root, entry, sizeof(entry) - 1);
        tide_buf_add(&root, entry, sizeof(entry) - 1);
        tide_buf_u32(&root, tide_crc32c(0, tide_buf_view(&root)));
        assert_int_equal(tide_file_save(at("a"), tide_buf_view(&root), NULL), TIDE_OK);
        assert_int_equal(load("a", &content, false), version == 1 ? TIDE_OK : TIDE_ERR_NEWER);
    }
    tide_buf_deinit(&root);
    tide_buf_deinit(&content);
}

/* ---- Damage ---- */

static void test_fragments__a_damaged_root_is_refused_and_sweeps_nothing(void **state)
{
    struct tide_buf content = noise(1, 4 * MEAN);
    size_t count;
    bool is_complete;

    (void)state;
    (void)save("a", &content);
    count = count_files(TIDE__FRAGMENT_PREFIX, NULL);
    for (size_t offset = 0; offset < 16 + 16 * count; offset += 3) {
        flip("a", offset);
        assert_int_equal(load("a", &content, false), TIDE_ERR_CORRUPT);
        if (offset >= strlen(TIDE__ROOT_MAGIC)) /* Without its magic, it is a plain file. */
            assert_int_equal(tide_fragments_sweep(dir, "a", &is_complete, NULL), TIDE_ERR_CORRUPT);
        flip("a", offset);
    }
    assert_int_equal(load("a", &content, false), TIDE_OK);
    tide_buf_deinit(&content);
}

static void test_fragments__a_damaged_or_missing_one_is_not_passed_on(void **state)
{
    struct tide_buf content = noise(1, 10 * MEAN);

    (void)state;
    for (int kind = 0; kind < 4; kind++) {
        char name[256];

        (void)save("old", &content);
        assert_true(sweep("old"));
        (void)count_files(TIDE__FRAGMENT_PREFIX, name);
        if (kind < 2)
            flip(name, kind == 0 ? 0 : 5);
        else
            assert_int_equal(kind == 2 ? truncate(at(name), 0) : unlink(at(name)), 0);
        assert_int_equal(load("old", &content, false), TIDE_ERR_CORRUPT);
        assert_int_equal(load("old", &content, true), TIDE_ERR_CORRUPT);
        assert_in_range(save("new", &content).reused_bytes, 7 * MEAN, content.len - 1);
        assert_true(sweep("new"));
        assert_int_equal(load("new", &content, false), TIDE_OK);
    }
    tide_buf_deinit(&content);
}

static uint64_t bytes_read_from_disk(void)
{
    struct rusage usage;

    assert_int_equal(getrusage(RUSAGE_SELF, &usage), 0);
    return (uint64_t)usage.ru_inblock * 512;
}

/* Returns false on file systems in memory, and on those that do not count reads. */
static bool sees_reads_from_disk(void)
{
    uint64_t before;
    uint8_t byte;
    int fd;

    assert_int_equal(tide_file_save(at("probe"), TIDE_SLICE("x"), NULL), TIDE_OK);
    fd = open(at("probe"), O_RDONLY | O_CLOEXEC);
    assert_int_equal(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
    before = bytes_read_from_disk();
    assert_int_equal(read(fd, &byte, 1), 1);
    close(fd);
    return bytes_read_from_disk() > before;
}

static void test_fragments__the_page_cache_hides_no_damage_of_those_that_are_kept(void **state)
{
    struct tide_buf content;
    uint64_t before;

    (void)state;
    if (!sees_reads_from_disk())
        skip();
    content = noise(1, 20 * MEAN);
    (void)save("old", &content);
    before = bytes_read_from_disk();
    assert_int_equal(save("new", &content).reused_bytes, content.len);
    assert_true(bytes_read_from_disk() - before >= content.len);
    tide_buf_deinit(&content);
}

/* ---- Sweeping ---- */

static void test_fragments__a_sweep_leaves_exactly_those_of_the_file_and_of_readers(void **state)
{
    struct tide_buf first = noise(1, 10 * MEAN), second = noise(2, 10 * MEAN);
    struct tide_fragment_reader *reader = NULL;
    size_t first_count, all_count;
    uint8_t part[2 * MEAN];

    (void)state;
    (void)save("a", &first);
    first_count = count_files(TIDE__FRAGMENT_PREFIX, NULL);
    assert_int_equal(tide_fragment_reader_open(at("a"), &reader, NULL), TIDE_OK);
    (void)save("a", &second);
    all_count = count_files(TIDE__FRAGMENT_PREFIX, NULL);
    assert_int_equal(tide_file_save(at("fragment-0123456789abcdef.tmp"), TIDE_SLICE("x"), NULL),
                     TIDE_OK);
    assert_false(sweep("a"));
    assert_int_equal(count_files(TIDE__FRAGMENT_PREFIX, NULL), all_count);
    for (size_t offset = 0; offset + sizeof(part) <= first.len; offset += 999) {
        assert_int_equal(tide_fragment_reader_read(reader, offset, part, sizeof(part), NULL),
                         TIDE_OK);
        assert_memory_equal(part, first.ptr + offset, sizeof(part));
    }
    tide_fragment_reader_close(reader);
    assert_true(sweep("a"));
    assert_int_equal(count_files(TIDE__FRAGMENT_PREFIX, NULL), all_count - first_count);
    assert_int_equal(load("a", &second, false), TIDE_OK);
    assert_true(sweep(NULL));
    assert_int_equal(count_files("", NULL), 1);
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
}

/* ---- Failures ---- */

/* Saves a successor with each possible failure. The old file stays readable, and unless the new
 * root is in place, no file is left behind. */
static void save_with_failures(void (*fail_nth)(int nth), bool (*has_fired)(void))
{
    struct tide_buf first = noise(1, 6 * MEAN), second = noise(1, 6 * MEAN);
    size_t count;
    bool is_failed = true;

    add_noise(&second, 2, 4 * MEAN);
    (void)save("old", &first);
    count = count_files("", NULL);
    for (int nth = 1; is_failed; nth++) {
        const long live = tide_test_mem_live();
        struct tide_fragments_saved saved;
        enum tide_err err;

        fail_nth(nth);
        err = tide_fragments_save(at("new"), MEAN, add_parts, &second, &saved, NULL);
        is_failed = has_fired();
        assert_int_equal(err != TIDE_OK, is_failed);
        assert_int_equal(tide_test_mem_live(), live);
        if (unlink(at("new")) == 0 && is_failed)
            assert_true(sweep("old"));
        if (is_failed)
            assert_int_equal(count_files("", NULL), count);
        assert_int_equal(load("old", &first, false), TIDE_OK);
    }
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
}

static void test_fragments__saving_survives_each_failed_file_call(void **state)
{
    (void)state;
    save_with_failures(tide_test_file_fail_nth, tide_test_file_fired);
}

static void test_fragments__saving_survives_each_failed_allocation(void **state)
{
    (void)state;
    save_with_failures(tide_test_mem_fail_nth, tide_test_mem_fired);
}

/* A lack of memory must not look like damage, for which a replica would be replaced. */
static void test_fragments__loading_survives_each_failure(void **state)
{
    struct tide_buf content = noise(1, 6 * MEAN);
    bool is_failed = true;

    (void)state;
    (void)save("a", &content);
    for (int nth = 1; is_failed; nth++) {
        const long live = tide_test_mem_live();
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = load("a", &content, false);
        is_failed = tide_test_mem_fired();
        assert_int_equal(err, is_failed ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        assert_int_equal(tide_test_mem_live(), live);
    }
    is_failed = true;
    for (int nth = 1; is_failed; nth++) { /* The heap takes over from a failing disk. */
        tide_test_file_fail_nth(nth);
        assert_int_equal(load("a", &content, true), TIDE_OK);
        is_failed = tide_test_file_fired();
        assert_true(is_failed || nth > 3);
        assert_int_equal(count_files("a", NULL), 1);
    }
    tide_buf_deinit(&content);
}

static void test_fragments__loading_first_frees_the_space_of_an_interrupted_load(void **state)
{
    struct tide_buf content = noise(1, 6 * MEAN);

    (void)state;
    (void)save("a", &content);
    assert_int_equal(tide_file_save(at("a-joined"), TIDE_SLICE("x"), NULL), TIDE_OK);
    assert_int_equal(tide_file_save(at("a-joined.tmp"), TIDE_SLICE("x"), NULL), TIDE_OK);
    assert_int_equal(load("a", &content, false), TIDE_OK);
    assert_int_equal(count_files("a", NULL), 1);
    tide_buf_deinit(&content);
}

/* The linker puts this in the place of zstd's function, which does not use tide_mem_alloc(). */
static int failing_decompressors;
void *__real_ZSTD_createDCtx(void);
void *__wrap_ZSTD_createDCtx(void);

void *__wrap_ZSTD_createDCtx(void)
{
    if (failing_decompressors == 0)
        return __real_ZSTD_createDCtx();
    failing_decompressors--;
    return NULL;
}

static void test_fragments__a_start_waits_for_the_memory_of_the_decompressor(void **state)
{
    struct tide_buf content = {0};
    enum tide_err err;
    bool was_nofail;

    (void)state;
    for (unsigned i = 0; i < 1000; i++)
        tide_buf_printf(&content, "the line with the number %u\n", i);
    (void)save("a", &content);
    failing_decompressors = 2;
    assert_int_equal(load("a", &content, false), TIDE_ERR_NO_MEMORY);
    was_nofail = tide_mem_nofail(true);
    err = load("a", &content, false);
    tide_mem_nofail(was_nofail);
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(failing_decompressors, 0);
    tide_buf_deinit(&content);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(test_fragments__##name, setup, teardown)
        TEST(content_of_any_size_comes_back),
        TEST(what_has_only_moved_is_not_written_again),
        TEST(are_compressed),
        TEST(the_format_stays_readable),
        TEST(a_damaged_root_is_refused_and_sweeps_nothing),
        TEST(a_damaged_or_missing_one_is_not_passed_on),
        TEST(the_page_cache_hides_no_damage_of_those_that_are_kept),
        TEST(a_sweep_leaves_exactly_those_of_the_file_and_of_readers),
        TEST(saving_survives_each_failed_file_call),
        TEST(saving_survives_each_failed_allocation),
        TEST(loading_survives_each_failure),
        TEST(a_start_waits_for_the_memory_of_the_decompressor),
        TEST(loading_first_frees_the_space_of_an_interrupted_load),
    };

    return cmocka_run_group_tests_name("fragments", tests, NULL, NULL);
}
