/* The repository where `tidemark backup` keeps backups. */
#include "tide/backup/repository.h"

#include "backup.pb-c.h"
#include "tide/base/hash.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/* Processes in different containers may have the same id, so two places in one process must not
 * write the same file either. */
static void test_files_are_not_shared(void **state)
{
    char folder[] = "/tmp/test-backups-XXXXXX";
    const struct tide_repository_options options = {.store.url = mkdtemp(folder)};
    struct tide_repository first, second;

    (void)state;
    assert_non_null(options.store.url);
    assert_int_equal(tide_repository_open(&options, &first, NULL), TIDE_OK);
    assert_int_equal(tide_repository_open(&options, &second, NULL), TIDE_OK);
    assert_string_not_equal(first.temp_path, second.temp_path);
    tide_repository_close(&first);
    tide_repository_close(&second);
    assert_int_equal(rmdir(folder), 0);
}

/* Reads a backup of 0.2.0 with these bytes. If that succeeds, it must have seven shards. */
static enum tide_err read_manifest(struct tide_repository *repository, struct tide_slice bytes)
{
    const struct tide_repository_object object = {.name = "manifest"};
    const struct tide_backup_entry entry = {.object = &object, .is_legacy = true};
    Backup__Backup *manifest = NULL;
    char path[64];
    FILE *file;
    enum tide_err err;

    (void)snprintf(path, sizeof(path), "%s/manifest", repository->url);
    file = fopen(path, "wb");
    assert_non_null(file);
    assert_int_equal(fwrite(bytes.ptr, 1, bytes.len, file), bytes.len);
    assert_int_equal(fclose(file), 0);
    err = tide_backup_read(repository, &entry, repository->arena, &manifest, NULL);
    if (err == TIDE_OK)
        assert_int_equal(manifest->shards, 7);
    assert_int_equal(unlink(path), 0);
    return err;
}

/* Source: docs/format/backup.md. */
static void test_damaged_and_newer_manifests(void **state)
{
    static const char *const texts[] = {"tidemark-backup 1\n\x28\x07",
                                        "tidemark-backup 9\n\x28\x07"};
    char folder[] = "/tmp/test-backups-XXXXXX";
    const struct tide_repository_options options = {.store.url = mkdtemp(folder)};
    struct tide_repository repository;

    (void)state;
    assert_non_null(options.store.url);
    assert_int_equal(tide_repository_open(&options, &repository, NULL), TIDE_OK);
    for (size_t i = 0; i < 2; i++) {
        struct tide_buf bytes = {0};

        tide_buf_str(&bytes, texts[i]);
        tide_buf_u32(&bytes, tide_crc32c(0, tide_buf_view(&bytes)));
        assert_int_equal(read_manifest(&repository, tide_buf_view(&bytes)),
                         i == 0 ? TIDE_OK : TIDE_ERR_NEWER);
        for (size_t at = 0; at < bytes.len; at++) {
            assert_int_equal(read_manifest(&repository, (struct tide_slice){bytes.ptr, at}),
                             TIDE_ERR_CORRUPT);
            bytes.ptr[at] ^= 1;
            assert_int_equal(read_manifest(&repository, tide_buf_view(&bytes)), TIDE_ERR_CORRUPT);
            bytes.ptr[at] ^= 1;
        }
        tide_buf_deinit(&bytes);
    }
    tide_repository_close(&repository);
    assert_int_equal(rmdir(folder), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_files_are_not_shared),
                                       cmocka_unit_test(test_damaged_and_newer_manifests)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
