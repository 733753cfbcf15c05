/* Checkpoint files: they bound the log, the log refers to them, and their content is never
 * trusted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/fragments/fragments.h"

#include <dirent.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static void fill(struct store *store, int64_t ts_ms)
{
    for (int n = 0; n < 9; n++) {
        write_one(store, "a", "x", n, ts_ms, n);
        write_one(store, "b", "y", n, ts_ms - 500, n);
    }
}

/* ---- In a running store ---- */

/* Without a clock, nothing but the test writes into the log. */
static int64_t no_clock(void)
{
    return INT64_MIN;
}

static void test_checkpoint__drops_the_log_and_the_file_before_it(void **state)
{
    struct store *store = *state;
    struct tide_diag diag = {{0}};
    char first[512], second[512];
    struct request request;
    uint32_t id;

    store->options.clock_ms = no_clock;
    store_open(store);
    /* The identity seed is random, so a given shard may get none of the series. */
    request_init(&request, store, "a");
    (void)request_series(&request, "x", 0, &id);
    request_deinit(&request);
    fill(store, 1000);
    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    assert_int_equal(log_bytes(store), 0);
    shard_file(store, id, "checkpoint-", first, sizeof(first));
    assert_string_not_equal(first, "");
    /* Nothing new: the same file stays. */
    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    shard_file(store, id, "checkpoint-", second, sizeof(second));
    assert_string_equal(first, second);
    fill(store, 2000);
    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    shard_file(store, id, "checkpoint-", second, sizeof(second));
    assert_string_not_equal(first, second);
    assert_int_not_equal(access(first, F_OK), 0);
}

static void test_checkpoint__is_taken_when_the_log_has_grown(void **state)
{
    struct store *store = *state;
    const struct timespec pause = {0, 10000000};
    const int64_t deadline_ms = tide_clock_mono_ms() + 30000;
    char file[512];

    store->options.checkpoint_log_bytes = 1;
    store_open(store);
    fill(store, 1000);
    do {
        nanosleep(&pause, NULL);
        shard_file(store, 0, "checkpoint-", file, sizeof(file));
    } while (file[0] == '\0' && tide_clock_mono_ms() < deadline_ms);
    assert_string_not_equal(file, "");
}

static void touch(const char *dir, const char *name)
{
    char path[512];
    FILE *file;

    snprintf(path, sizeof(path), "%s/shards/1/%s", dir, name);
    file = fopen(path, "we");
    assert_non_null(file);
    fclose(file);
}

static void test_checkpoint__files_no_descriptor_names_are_swept(void **state)
{
    struct store *store = *state;
    char path[512];

    store_open(store);
    fill(store, 1000);
    store_close(store);
    touch(store->dir, "checkpoint-00000000000000000001");
    touch(store->dir, "checkpoint-00000000000000000099.tmp");
    touch(store->dir, "somebody's");
    store_open(store);
    shard_file(store, 1, "checkpoint-00000000000000000001", path, sizeof(path));
    assert_string_equal(path, "");
    shard_file(store, 1, "checkpoint-00000000000000000099", path, sizeof(path));
    assert_string_equal(path, "");
    shard_file(store, 1, "somebody's", path, sizeof(path));
    assert_string_not_equal(path, "");
    assert_non_null(strstr(read_all(store, "a", "x"), "x{n=\"8\"} 1000:8\n"));
}

/* It has a copy of the heads, which a later purge must erase. */
static void
test_checkpoint__a_fetched_file_that_was_never_installed_goes_with_the_next(void **state)
{
    struct store *store = *state;
    char path[512];

    store_open(store);
    fill(store, 1000);
    touch(store->dir, "fetched-00000000000000000001");
    touch(store->dir, "fetched-00000000000000099999");
    assert_int_equal(tide_ingester_checkpoint(store->ingester, NULL), TIDE_OK);
    shard_file(store, 1, "fetched-00000000000000000001", path, sizeof(path));
    assert_string_equal(path, "");
    shard_file(store, 1, "fetched-00000000000000099999", path, sizeof(path));
    assert_string_not_equal(path, "");
}

/* A log that was deleted, or is another directory's, must not make checkpoints look like leftovers.
 */
static void test_checkpoint__without_its_log_it_keeps_the_store_from_opening(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    char log[128], aside[128], path[512];

    store_open(store);
    fill(store, 1000);
    store_close(store);
    snprintf(log, sizeof(log), "%s/log", store->dir);
    snprintf(aside, sizeof(aside), "%s/aside", store->dir);
    assert_int_equal(rename(log, aside), 0);
    assert_int_equal(store_open_err(store, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "0000000001.log is missing"));
    snprintf(path, sizeof(path), "%s/segments", store->dir);
    assert_int_equal(unlink(path), 0);
    for (int round = 0; round < 2;
         round++) { /* The empty log that the first try made is no help. */
        assert_int_equal(store_open_err(store, &diag), TIDE_ERR_CORRUPT);
        assert_non_null(strstr(diag.text, "checkpoint-"));
    }
    shard_file(store, 1, "checkpoint-", path, sizeof(path));
    assert_string_not_equal(path, "");
    snprintf(path, sizeof(path), "%s/wrong", store->dir);
    assert_int_equal(rename(log, path), 0);
    assert_int_equal(rename(aside, log), 0);
    store_open(store);
    assert_non_null(strstr(read_all(store, "a", "x"), "x{n=\"8\"} 1000:8\n"));
}

static void test_checkpoint__a_damaged_or_missing_file_keeps_the_store_from_opening(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    char path[512], moved[540];
    FILE *file;
    int byte;

    store_open(store);
    fill(store, 1000);
    store_close(store);
    shard_file(store, 2, "checkpoint-", path, sizeof(path));
    for (int round = 0; round < 2; round++) { /* Flips one bit, then flips it back. */
        file = fopen(path, "r+be");
        assert_non_null(file);
        fseek(file, 60, SEEK_SET);
        byte = fgetc(file);
        fseek(file, 60, SEEK_SET);
        fputc(byte ^ 1, file);
        fclose(file);
        if (round == 0) {
            assert_int_equal(store_open_err(store, &diag), TIDE_ERR_CORRUPT);
            assert_non_null(strstr(diag.text, path));
        }
    }
    snprintf(moved, sizeof(moved), "%s/hidden", store->dir);
    assert_int_equal(rename(path, moved), 0);
    store_open_err(store, &diag);
    assert_non_null(strstr(diag.text, path));
    assert_int_equal(rename(moved, path), 0);
    store_open(store);
}

/* A process that ends after the log has recorded a fetched checkpoint, but before its file is
 * renamed. */
static void test_checkpoint__a_fetched_file_that_the_log_names_counts(void **state)
{
    struct store *store = *state;
    char path[512], fetched[540];
    char *name;

    store_open(store);
    fill(store, 1000);
    store_close(store);
    shard_file(store, 2, "checkpoint-", path, sizeof(path));
    name = strrchr(path, '/') + 1;
    snprintf(fetched, sizeof(fetched), "%.*sfetched-%s", (int)(name - path), path,
             name + strlen("checkpoint-"));
    assert_int_equal(rename(path, fetched), 0);
    store_open(store);
    shard_file(store, 2, "checkpoint-", fetched, sizeof(fetched));
    assert_string_equal(fetched, path);
    shard_file(store, 2, "fetched-", fetched, sizeof(fetched));
    assert_string_equal(fetched, "");
}

/* ---- Reading one file, without a log ---- */

/* A shard with nothing running, for tide__checkpoint_restore(). */
struct bench_shard {
    struct tide_ingester ingester;
    struct tide_shard *shard;
};

static void bench_shard_init(struct bench_shard *b, struct store *store, uint32_t id)
{
    *b = (struct bench_shard){.ingester = {.options = store->options,
                                           .data_dir = store->dir,
                                           .shard_count = STORE_SHARDS,
                                           .initial_count = STORE_SHARDS}};
    assert_int_equal(tide__signals_open(&b->ingester), TIDE_OK);
    assert_int_equal(tide__shard_new(&b->ingester, id, &b->shard), TIDE_OK);
}

static void bench_shard_deinit(struct bench_shard *b)
{
    tide__shard_free(b->shard);
    tide__signals_close(&b->ingester);
}

/* Without a checkpoint, a restart applies the adoption of the first manifest once more. That tells
 * the cold manifest that it is recovering only if the shard is attaching then. */
static void test_checkpoint__without_one_an_attached_shard_begins_by_attaching(void **state)
{
    struct bench_shard b;

    bench_shard_init(&b, *state, 0);
    assert_false(atomic_load(&b.shard->state->is_attaching));
    tide__shard_free(b.shard);
    b.ingester.is_attached = true;
    assert_int_equal(tide__shard_new(&b.ingester, 0, &b.shard), TIDE_OK);
    assert_true(atomic_load(&b.shard->state->is_attaching));
    assert_int_equal(b.shard->state->incarnation, 1);
    bench_shard_deinit(&b);
}

static void descriptor_write(struct tide_buf *out, uint64_t bytes, uint32_t crc)
{
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;

    descriptor.bytes = bytes;
    descriptor.crc = crc;
    out->len = 0;
    tide_proto_write(&descriptor, out);
    assert_int_equal(tide_buf_ok(out), TIDE_OK);
}

/* Puts the bytes into the shard's folder with a descriptor that agrees, and restores from them. */
static enum tide_err restore_into(struct bench_shard *b, struct store *store, uint32_t id,
                                  uint64_t index, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_buf descriptor = {0};
    char path[512], name[TIDE__CHECKPOINT_NAME_BYTES];
    FILE *file;
    enum tide_err err;

    tide__checkpoint_name(index, name);
    snprintf(path, sizeof(path), "%s/shards/%u/%s", store->dir, id, name);
    file = fopen(path, "we");
    assert_non_null(file);
    assert_int_equal(fwrite(bytes.ptr, 1, bytes.len, file), bytes.len);
    fclose(file);
    descriptor_write(&descriptor, bytes.len, tide_crc32c(0, bytes));
    bench_shard_init(b, store, id);
    *diag = (struct tide_diag){{0}};
    err = tide__checkpoint_restore(b->shard, index, tide_buf_view(&descriptor), diag);
    tide_buf_deinit(&descriptor);
    unlink(path);
    return err;
}

static enum tide_err restore_bytes(struct store *store, uint32_t id, uint64_t index,
                                   struct tide_slice bytes, struct tide_diag *diag)
{
    struct bench_shard b;
    const enum tide_err err = restore_into(&b, store, id, index, bytes, diag);

    bench_shard_deinit(&b);
    return err;
}

/* A checkpoint of two tenants with exemplars and metadata; the store is closed. *index is its log
 * index. */
static struct tide_buf some_checkpoint(struct store *store, uint32_t *id, uint64_t *index)
{
    struct tide_metadata metadata = {.kind = TIDE_KIND_GAUGE, .help = TIDE_SLICE("Help.")};
    const struct tide_exemplar exemplar = {{NULL, 0}, 1000, tide_value_bits(5)};
    struct tide_buf bytes = {0};
    struct request request;
    struct outcome out;
    char path[512];
    uint32_t ref;

    store_open(store);
    request_init(&request, store, "a");
    ref = request_series(&request, "x", 1, id);
    tide_push_add_sample(&request.builders[*id], ref, 1000, tide_value_bits(1));
    tide_push_add_sample(&request.builders[*id], ref, 10, tide_value_bits(2));
    tide_push_add_exemplar(&request.builders[*id], ref, &exemplar);
    metadata.metric = request_metric_of(&request, *id);
    request_metadata(&request, &metadata);
    request_send(&request, 1000, &out);
    assert_int_equal(out.err, TIDE_OK);
    request_deinit(&request);
    fill(store, 1000);
    store_close(store);
    shard_file(store, *id, "checkpoint-", path, sizeof(path));
    *index = strtoull(strrchr(path, '-') + 1, NULL, 10);
    assert_int_equal(tide_file_read(path, 1 << 20, &bytes, NULL), TIDE_OK);
    return bytes;
}

static void test_checkpoint__restores_what_was_written(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    struct tide_buf bytes;
    uint64_t index;
    uint32_t id;

    bytes = some_checkpoint(store, &id, &index);
    assert_int_equal(restore_bytes(store, id, index, tide_buf_view(&bytes), &diag), TIDE_OK);
    /* Another shard's, or of another index: nothing that belongs here. */
    assert_int_equal(
        restore_bytes(store, (id + 1) % STORE_SHARDS, index, tide_buf_view(&bytes), &diag),
        TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "expected shard"));
    assert_int_equal(restore_bytes(store, id, index + 1, tide_buf_view(&bytes), &diag),
                     TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

/* The checksums are right in all of these, so validation alone must reject or accept the
 * content. */
static void test_checkpoint__cut_or_altered_bytes_do_no_harm(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    struct tide_buf bytes;
    uint64_t index;
    uint32_t id;
    enum tide_err err;

    bytes = some_checkpoint(store, &id, &index);
    for (size_t len = 0; len < bytes.len; len++) {
        const struct tide_slice cut = {bytes.ptr, len};

        assert_int_equal(restore_bytes(store, id, index, cut, &diag), TIDE_ERR_CORRUPT);
        assert_string_not_equal(diag.text, "");
    }
    for (size_t at = 0; at < bytes.len; at++) {
        for (int bit = 0; bit < 8; bit += 7) {
            bytes.ptr[at] ^= (uint8_t)(1 << bit);
            err = restore_bytes(store, id, index, tide_buf_view(&bytes), &diag);
            /* The byte may be that of the version or of a signal. */
            assert_true(err == TIDE_OK || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NEWER);
            bytes.ptr[at] ^= (uint8_t)(1 << bit);
        }
    }
    tide_buf_byte(&bytes, 0); /* Something behind the end. */
    assert_int_equal(restore_bytes(store, id, index, tide_buf_view(&bytes), &diag),
                     TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

struct cleaner {
    struct tide_shard *shard;
    atomic_bool has_begun, must_stop;
};

static void *clean_until_stopped(void *context)
{
    struct cleaner *cleaner = context;

    while (!atomic_load(&cleaner->must_stop)) {
        tide__checkpoint_cleanup(cleaner->shard, false);
        atomic_store(&cleaner->has_begun, true);
    }
    return NULL;
}

static void test_checkpoint__a_cleanup_spares_a_fetched_file_that_is_being_restored(void **state)
{
    const struct timespec pause = {0, 100000};
    struct store *store = *state;
    struct tide_buf descriptor = {0};
    char path[512], fetched[512];
    uint64_t index;
    uint32_t id;
    struct tide_buf bytes = some_checkpoint(store, &id, &index);

    shard_file(store, id, "checkpoint-", path, sizeof(path));
    descriptor_write(&descriptor, bytes.len, tide_crc32c(0, tide_buf_view(&bytes)));
    for (int round = 0; round < 100; round++) {
        struct cleaner cleaner = {0};
        struct bench_shard b;
        pthread_t thread;
        enum tide_err err;

        bench_shard_init(&b, store, id);
        cleaner.shard = b.shard;
        tide__fetched_path(b.shard, index, fetched, sizeof(fetched));
        assert_int_equal(rename(path, fetched), 0);
        assert_int_equal(pthread_create(&thread, NULL, clean_until_stopped, &cleaner), 0);
        while (!atomic_load(&cleaner.has_begun))
            nanosleep(&pause, NULL);
        err = tide__checkpoint_restore(b.shard, index, tide_buf_view(&descriptor), NULL);
        atomic_store(&cleaner.must_stop, true);
        assert_int_equal(pthread_join(thread, NULL), 0);
        bench_shard_deinit(&b);
        assert_int_equal(err, TIDE_OK);
        assert_int_equal(access(path, F_OK), 0);
    }
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&descriptor);
}

/* A cluster would replace the replica if the error were TIDE_ERR_CORRUPT. */
static void test_checkpoint__one_of_a_newer_version_is_not_damaged(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    uint64_t index;
    uint32_t id;
    struct tide_buf bytes = some_checkpoint(store, &id, &index);

    bytes.ptr[strlen(TIDE__CHECKPOINT_MAGIC)]++;
    assert_int_equal(restore_bytes(store, id, index, tide_buf_view(&bytes), &diag), TIDE_ERR_NEWER);
    assert_non_null(strstr(diag.text, "a newer version of Tidemark"));
    tide_buf_deinit(&bytes);
}

static void test_checkpoint__an_unreadable_sector_is_damage(void **state)
{
    const Store__CheckpointDescriptor descriptor = {.bytes = 100};
    struct shard_state *restored = NULL;
    struct tide_diag diag = {{0}};
    struct bench_shard b;

    bench_shard_init(&b, *state, 0);
    /* A read of this file fails with EIO, because nothing is mapped at the address 0. */
    assert_int_equal(
        tide__checkpoint_read(b.shard, 1, &descriptor, "/proc/self/mem", &restored, &diag),
        TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "cannot be read at byte 0"));
    bench_shard_deinit(&b);
}

static void test_checkpoint__a_damaged_descriptor_is_refused(void **state)
{
    struct store *store = *state;
    struct tide_buf descriptor = {0};
    struct tide_diag diag = {{0}};
    struct bench_shard b;

    bench_shard_init(&b, store, 0);
    descriptor_write(&descriptor, 300, 1);
    for (size_t len = 0; len < descriptor.len; len++) {
        const struct tide_slice cut = {descriptor.ptr, len};

        assert_int_not_equal(tide__checkpoint_restore(b.shard, 1, cut, &diag), TIDE_OK);
    }
    descriptor_write(&descriptor, 0, 1);
    assert_int_equal(tide__checkpoint_restore(b.shard, 1, tide_buf_view(&descriptor), &diag),
                     TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "shard 0"));
    bench_shard_deinit(&b);
    tide_buf_deinit(&descriptor);
}

static void test_checkpoint__restoring_survives_each_failed_allocation(void **state)
{
    struct store *store = *state;
    struct tide_buf bytes, descriptor = {0};
    struct tide_diag diag = {{0}};
    struct bench_shard b;
    uint64_t index;
    uint32_t id;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    bytes = some_checkpoint(store, &id, &index);
    descriptor_write(&descriptor, bytes.len, tide_crc32c(0, tide_buf_view(&bytes)));
    for (int nth = 1; err != TIDE_OK; nth++) {
        long live;

        bench_shard_init(&b, store, id);
        live = tide_test_mem_live();
        tide_test_mem_fail_nth(nth);
        err = tide__checkpoint_restore(b.shard, index, tide_buf_view(&descriptor), &diag);
        if (tide_test_mem_fired())
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        else
            assert_int_equal(err, TIDE_OK);
        assert_true(live > 0);
        bench_shard_deinit(&b);
    }
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&descriptor);
}

/* ---- Failing files ---- */

static void expect_samples(struct store *store, int count)
{
    const char *text = read_all(store, "a", "x");
    int found = 0;

    for (const char *at = strchr(text, ':'); at != NULL; at = strchr(at + 1, ':'))
        found++;
    assert_int_equal(found, count);
}

/* Also when the store is closed after it and has to go by an older checkpoint and its log. */
static void test_checkpoint__each_failed_file_call_loses_nothing(void **state)
{
    struct store *store = *state;
    bool fired = true;
    int count = 0, failures = 0;

    store_open(store);
    for (int nth = 1; fired; nth++) {
        struct tide_diag diag = {{0}};
        char path[512];
        enum tide_err err;

        count++;
        write_one(store, "a", "x", 0, 1000 * count, count);
        tide_test_file_fail_nth(nth);
        err = tide_ingester_checkpoint(store->ingester, &diag);
        fired = tide_test_file_fired();
        assert_int_equal(err, fired ? TIDE_ERR_IO : TIDE_OK);
        failures += fired;
        for (uint32_t id = 0; id < STORE_SHARDS; id++) {
            struct tide_shard *shard = tide__shard_use(store->ingester, id);

            shard_file(store, id, "checkpoint-", path, sizeof(path));
            assert_null(strstr(path, ".tmp"));
            /* The log may name a file although storing that failed. */
            tide__checkpoint_cleanup(shard, false);
            assert_true(path[0] == '\0' || !shard->unsure || access(path, F_OK) == 0);
            tide__shard_release(shard);
        }
        count++;
        write_one(store, "a", "x", 0, 1000 * count, count);
        tide_test_file_fail_nth(nth);
        store_close(store);
        tide_test_file_fired();
        store_open(store);
        expect_samples(store, count);
        assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    }
    assert_true(failures >= 6); /* Create, write, sync, rename, and open and sync the folder. */
}

/* ---- Fragments ---- */

/* Opens a store whose checkpoints have fragments of about 1 KiB. */
static void open_with_fragments(struct store *store)
{
    store->options.checkpoint_log_bytes = 64u << 10;
    store->options.clock_ms = no_clock;
    store_open(store);
}

/* Writes scrapes of 30 series, whose values do not compress. */
static void scrape(struct store *store, int from, int to)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, "a");
    for (int n = 0; n < 30; n++) {
        uint32_t id;
        const uint32_t ref = request_series(&request, "x", n, &id);

        for (int i = from; i < to; i++) {
            const int numbers[] = {n, i};
            const uint64_t bits =
                tide_hash64((struct tide_slice){(const uint8_t *)numbers, sizeof(numbers)}, 0);

            tide_push_add_sample(&request.builders[id], ref, (int64_t)i * 15000,
                                 tide_value_bits((double)bits));
        }
    }
    request_send(&request, (int64_t)to * 15000, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

/* Returns the size of the fragments of all shards. */
static uint64_t fragment_bytes(const struct store *store)
{
    uint64_t bytes = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        char path[512];
        const struct dirent *entry;
        DIR *dir;

        snprintf(path, sizeof(path), "%s/shards/%u", store->dir, id);
        dir = opendir(path);
        assert_non_null(dir);
        while ((entry = readdir(dir)) != NULL) {
            struct stat info;

            assert_int_equal(fstatat(dirfd(dir), entry->d_name, &info, 0), 0);
            if (strncmp(entry->d_name, "fragment-", strlen("fragment-")) == 0)
                bytes += (uint64_t)info.st_size;
        }
        closedir(dir);
    }
    return bytes;
}

static void checkpoint(struct store *store)
{
    assert_int_equal(tide_ingester_checkpoint(store->ingester, NULL), TIDE_OK);
}

static struct tide_hash128 digest_of(struct store *store, uint32_t id)
{
    struct tide_hash128 digest = {0};
    struct head *head = tide__state_head_find(store->ingester->shards[id]->state,
                                              TIDE_SIGNAL_METRICS, TIDE_SLICE("a"));

    if (head != NULL)
        assert_int_equal(head->signal->heads->digest(head->data, &digest), TIDE_OK);
    return digest;
}

static void expect_same_after_restart(struct store *store)
{
    struct tide_hash128 before[STORE_SHARDS];

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        before[id] = digest_of(store, id);
    store_close(store);
    store_open(store);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_true(tide_hash128_eq(digest_of(store, id), before[id]));
}

static uint64_t written_bytes(void)
{
    static const char name[] = "\ntide_ingester_checkpoint_written_bytes_total ";
    struct tide_buf text = {0};
    const char *line;
    uint64_t bytes;

    tide_metrics_register("tide_ingester_checkpoint_");
    tide_metrics_write(&text);
    tide_buf_byte(&text, 0);
    line = strstr((const char *)text.ptr, name);
    assert_non_null(line);
    bytes = strtoull(line + strlen(name), NULL, 10);
    tide_buf_deinit(&text);
    return bytes;
}

static void test_checkpoint__old_samples_are_not_written_again(void **state)
{
    struct store *store = *state;
    uint64_t before;

    open_with_fragments(store);
    scrape(store, 0, 1400);
    checkpoint(store);
    expect_same_after_restart(store); /* It needs nothing that only the last process knew. */
    checkpoint(store);
    before = written_bytes();
    scrape(store, 1400, 1430);
    checkpoint(store);
    assert_in_range(written_bytes() - before, 1, fragment_bytes(store) / 2);
    expect_same_after_restart(store);
}

/* The fragments have exactly the last checkpoint, unless an older one is still being sent. */
static void test_checkpoint__fragments_go_with_their_data(void **state)
{
    struct store *store = *state;
    const struct tide_tombstone everything = {.tenant = TIDE_SLICE("a"), .max_ms = INT64_MAX};
    struct tide_fragment_reader *sent = NULL;
    struct tide_shard *shard;
    char name[TIDE__CHECKPOINT_NAME_BYTES];
    uint8_t *content;
    uint64_t all_bytes;
    uint32_t id;
    struct request request;

    open_with_fragments(store);
    request_init(&request, store, "a");
    (void)request_series(&request, "x", 0, &id);
    request_deinit(&request);
    shard = store->ingester->shards[id];
    scrape(store, 0, 600);
    checkpoint(store);
    all_bytes = fragment_bytes(store);
    assert_true(all_bytes > 30 * 600 * 6);
    tide__checkpoint_name(shard->checkpoint_index, name);
    assert_int_equal(tide_ingester_checkpoint_file(store->ingester, id, name, &sent), TIDE_OK);

    for (uint32_t i = 0; i < STORE_SHARDS; i++)
        assert_int_equal(tide_ingester_delete(store->ingester, i, &everything, NULL), TIDE_OK);
    checkpoint(store);
    assert_true(fragment_bytes(store) > 0);
    assert_true(shard->leftovers);
    content = malloc(tide_fragment_reader_bytes(sent));
    assert_int_equal(
        tide_fragment_reader_read(sent, 0, content, tide_fragment_reader_bytes(sent), NULL),
        TIDE_OK);
    free(content);
    tide_fragment_reader_close(sent);

    /* They also go if the next checkpoint fails, perhaps for lack of the space that they take. */
    write_one(store, "a", "x", 0, 601 * 15000, 1);
    pthread_mutex_lock(&store->ingester->lock);
    tide_test_file_fail_nth(1);
    assert_int_equal(tide__checkpoint_take(shard, NULL), TIDE_ERR_IO);
    assert_true(tide_test_file_fired());
    tide__checkpoint_cleanup(shard, false);
    pthread_mutex_unlock(&store->ingester->lock);
    assert_int_equal(fragment_bytes(store), 0);
}

/* A sweep would remove its fragments, because it takes a fetched file to have none. */
static void test_checkpoint__a_root_from_another_node_is_refused(void **state)
{
    struct store *store = *state;
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    struct tide_fragment_reader *reader = NULL;
    struct shard_state *restored = NULL;
    struct tide_diag diag = {{0}};
    struct bench_shard b;
    char path[512] = "";
    uint8_t *content;
    uint32_t id = STORE_SHARDS;

    open_with_fragments(store);
    scrape(store, 0, 600);
    store_close(store);
    while (id > 0 && path[0] == '\0')
        shard_file(store, --id, "fragment-", path, sizeof(path));
    shard_file(store, id, "checkpoint-", path, sizeof(path));
    assert_int_equal(tide_fragment_reader_open(path, &reader, NULL), TIDE_OK);
    descriptor.bytes = tide_fragment_reader_bytes(reader);
    content = malloc(descriptor.bytes);
    assert_int_equal(tide_fragment_reader_read(reader, 0, content, descriptor.bytes, NULL),
                     TIDE_OK);
    descriptor.crc = tide_crc32c(0, (struct tide_slice){content, descriptor.bytes});
    free(content);
    tide_fragment_reader_close(reader);

    bench_shard_init(&b, store, id);
    assert_int_equal(tide__checkpoint_read(b.shard, strtoull(strrchr(path, '-') + 1, NULL, 10),
                                           &descriptor, path, &restored, &diag),
                     TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "a list of fragments"));
    bench_shard_deinit(&b);
}

static void test_checkpoint__a_missing_fragment_keeps_the_store_from_opening(void **state)
{
    struct store *store = *state;
    struct tide_diag diag;
    char path[512] = "", moved[540];

    open_with_fragments(store);
    scrape(store, 0, 600);
    store_close(store);
    for (uint32_t id = 0; id < STORE_SHARDS && path[0] == '\0'; id++)
        shard_file(store, id, "fragment-", path, sizeof(path));
    snprintf(moved, sizeof(moved), "%s/hidden", store->dir);
    assert_int_equal(rename(path, moved), 0);
    assert_int_equal(store_open_err(store, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, strrchr(path, '/')));
    assert_int_equal(rename(moved, path), 0);
    store_open(store);
}

static void test_checkpoint__a_store_is_made_after_each_failed_file_call(void **state)
{
    struct store *store = *state;
    bool fired = true;

    for (int nth = 1; fired; nth++) {
        struct tide_diag diag = {{0}};

        tide_test_file_fail_nth(nth);
        if (tide_ingester_open(&store->options, &store->ingester, &diag) != TIDE_OK) {
            fired = tide_test_file_fired();
            assert_true(fired);
            assert_string_not_equal(diag.text, "");
            store_open(store);
        } else {
            fired = tide_test_file_fired();
        }
        write_one(store, "a", "x", 0, 1000, 1);
        expect_samples(store, 1);
        store_close(store);
        remove_tree(store->dir);
        assert_int_equal(mkdir(store->dir, 0700), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name)                                                                                 \
    cmocka_unit_test_setup_teardown(test_checkpoint__##name, store_setup, store_teardown)
        TEST(drops_the_log_and_the_file_before_it),
        TEST(is_taken_when_the_log_has_grown),
        TEST(files_no_descriptor_names_are_swept),
        TEST(without_its_log_it_keeps_the_store_from_opening),
        TEST(a_damaged_or_missing_file_keeps_the_store_from_opening),
        TEST(without_one_an_attached_shard_begins_by_attaching),
        TEST(a_fetched_file_that_was_never_installed_goes_with_the_next),
        TEST(restores_what_was_written),
        TEST(cut_or_altered_bytes_do_no_harm),
        TEST(a_fetched_file_that_the_log_names_counts),
        TEST(a_cleanup_spares_a_fetched_file_that_is_being_restored),
        TEST(one_of_a_newer_version_is_not_damaged),
        TEST(an_unreadable_sector_is_damage),
        TEST(a_damaged_descriptor_is_refused),
        TEST(restoring_survives_each_failed_allocation),
        TEST(each_failed_file_call_loses_nothing),
        TEST(old_samples_are_not_written_again),
        TEST(fragments_go_with_their_data),
        TEST(a_root_from_another_node_is_refused),
        TEST(a_missing_fragment_keeps_the_store_from_opening),
        TEST(a_store_is_made_after_each_failed_file_call),
    };

    return cmocka_run_group_tests_name("checkpoint", tests, NULL, NULL);
}
