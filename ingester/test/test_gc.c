/* What an ingester deletes from its store, and what it leaves there. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/object/backend.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#define WAIT_MS 120000

static struct store store;
static char folder_path[96];
static struct tide_objects *folder;

/* ---- A store that lets a test act in the middle of a call for a block ---- */

/* Each runs once. */
static void (*_Atomic after_put)(void), (*_Atomic after_get)(void), (*_Atomic before_remove)(void);
static _Atomic bool loses_responses; /* A put works but reports an error, and a removal fails. */
static struct tide_block_name last_put;
static pthread_t test_thread;

static bool is_block(const char *name)
{
    uint32_t shard;

    return tide_block_name_shard(name, &shard);
}

static void run_once(void (*_Atomic *hook)(void), const char *name)
{
    void (*function)(void) = is_block(name) ? atomic_exchange(hook, NULL) : NULL;

    if (function != NULL)
        function();
}

static enum tide_err hooked_put(struct tide_objects *objects, const char *name, const char *path,
                                struct tide_diag *diag)
{
    const enum tide_err err = tide_objects_put(folder, name, path, diag);

    (void)objects;
    if (!is_block(name))
        return err;
    snprintf(last_put.text, sizeof(last_put.text), "%s", name);
    run_once(&after_put, name);
    return loses_responses ? TIDE_ERR_UNAVAILABLE : err;
}

static enum tide_err hooked_get(struct tide_objects *objects, const char *name,
                                struct tide_blob *out, struct tide_diag *diag)
{
    const enum tide_err err = tide_objects_get(folder, name, out, diag);

    (void)objects;
    if (pthread_equal(pthread_self(), test_thread)) /* A sweep may look at the block, too. */
        run_once(&after_get, name);
    return err;
}

static enum tide_err hooked_remove(struct tide_objects *objects, const char *name,
                                   struct tide_diag *diag)
{
    (void)objects;
    run_once(&before_remove, name);
    return loses_responses ? TIDE_ERR_UNAVAILABLE : tide_objects_remove(folder, name, diag);
}

static enum tide_err hooked_list(struct tide_objects *objects, const char *prefix,
                                 tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    (void)objects;
    return tide_objects_list(folder, prefix, sink, context, diag);
}

static const struct tide_objects_backend hooked_backend = {
    .put = hooked_put, .get = hooked_get, .remove = hooked_remove, .list = hooked_list};
static struct tide_objects hooked = {&hooked_backend};

/* ---- Steps ---- */

static void set_folder(const char *path)
{
    const struct tide_objects_options options = {.url = path};

    assert_int_equal(tide_objects_lazy_set(folder, &options), TIDE_OK);
}

static int setup(void **state)
{
    (void)state;
    store_init(&store);
    snprintf(folder_path, sizeof(folder_path), "%s/objects", store.dir);
    assert_int_equal(tide_objects_lazy(&folder), TIDE_OK);
    set_folder(folder_path);
    store.options.objects = &hooked;
    store.options.flush_delay_ms = HOUR_MS;
    store.options.deletion_delay_ms = 48 * HOUR_MS;
    store_open(&store);
    flush_await_time(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    store_close(&store);
    tide_objects_close(folder);
    store_deinit(&store);
    return 0;
}

static bool exists(const struct tide_block_name *name)
{
    struct tide_blob blob;

    if (tide_objects_get(folder, name->text, &blob, NULL) != TIDE_OK)
        return false;
    tide_blob_close(&blob);
    return true;
}

static enum block_status status_of(const struct tide_block_name *name)
{
    struct block_record record;

    tide__block_lookup(store.ingester, 0, name->text, &record);
    return record.facts.status;
}

/* Flushes new samples into one block of shard 0, and gets its name. */
static enum tide_err flush_block(struct tide_block_name *out)
{
    enum tide_err err;

    for (int n = 0; n < 40; n++)
        write_one(&store, "t", "x", n, tide_clock_wall_ms(), 1);
    err = tide_ingester_flush(store.ingester, 0, NULL);
    *out = last_put;
    assert_true(exists(out));
    return err;
}

static void ignore_block(void *context, const struct tide_block_entry *block)
{
    (void)context, (void)block;
}

static enum tide_err replace(Store__Replace *change)
{
    const struct tide_catalog *catalog = tide_ingester_catalog(store.ingester);
    const struct tide_catalog_sink sink = {NULL, ignore_block, NULL};

    assert_int_equal(catalog->list(catalog->context, 0, &sink, &change->seen, NULL), TIDE_OK);
    return catalog->replace(catalog->context, 0, change, NULL);
}

/* Marks a block, as a compaction does that has erased all of it. */
static void erase(const struct tide_block_name *name)
{
    ProtobufCBinaryData bytes = tide_proto_bytes(tide_slice_str(name->text));
    Store__Replace change = STORE__REPLACE__INIT;

    change.erases = true;
    change.n_names = 1;
    change.names = &bytes;
    assert_int_equal(replace(&change), TIDE_OK);
    assert_int_equal(status_of(name), BLOCK_RESTORABLE);
}

static struct tide_block_name new_marked_block(void)
{
    struct tide_block_name name;

    assert_int_equal(flush_block(&name), TIDE_OK);
    erase(&name);
    return name;
}

static void collect(void)
{
    for (int i = 0; i < 2; i++) /* The first visit makes marks final, and the second deletes. */
        assert_int_equal(tide__history_sync(store.ingester, 0, NULL), TIDE_OK);
}

static void purge(void)
{
    struct undelete_result result;

    assert_int_equal(tide__purge(store.ingester, 0, TIDE_SLICE(""), &result, NULL), TIDE_OK);
    collect();
}

static _Atomic uint64_t undeleted_count;

static void undelete(void)
{
    const struct undelete request = {.within_ms = 100 * HOUR_MS};
    struct undelete_result result = {.blocks = 0};

    assert_int_equal(tide__undelete(store.ingester, 0, &request, &result, NULL), TIDE_OK);
    undeleted_count = result.blocks;
}

/* ---- Marks ---- */

static void flush_at_each_get(void)
{
    struct tide_block_name name;

    assert_int_equal(flush_block(&name), TIDE_OK);
    after_get = flush_at_each_get;
}

static void test_gc__an_undelete_outlasts_flushes_during_each_request_to_the_store(void **state)
{
    (void)state;
    (void)new_marked_block();
    after_get = flush_at_each_get;
    undelete();
    after_get = NULL;
    assert_int_equal(undeleted_count, 1);
}

static void test_gc__an_undelete_that_a_deletion_overtakes_restores_nothing(void **state)
{
    const struct tide_block_name name = new_marked_block();

    (void)state;
    after_get = purge; /* The undelete has just seen that the object exists. */
    undelete();
    assert_null(after_get);
    assert_int_equal(undeleted_count, 0);
    assert_int_equal(status_of(&name), BLOCK_UNLISTED);
    assert_false(exists(&name));
}

static void test_gc__an_undelete_during_a_deletion_restores_nothing(void **state)
{
    const struct tide_block_name name = new_marked_block();

    (void)state;
    undeleted_count = 1;
    before_remove = undelete; /* The object still exists. */
    purge();
    assert_int_equal(undeleted_count, 0);
    assert_int_equal(status_of(&name), BLOCK_UNLISTED);
    assert_false(exists(&name));
}

static void test_gc__the_oldest_marks_yield_to_a_full_disk(void **state)
{
    const struct tide_block_name older = new_marked_block();
    struct tide_block_name live, newer;
    uint64_t free_bytes = 0;
    struct gc_run run = {.may_delete = true};

    (void)state;
    store_pass(&store, 2 * HOUR_MS);
    newer = new_marked_block();
    assert_int_equal(flush_block(&live), TIDE_OK);
    collect();
    assert_int_equal(status_of(&older), BLOCK_RESTORABLE);

    /* Only the folder itself tells that it is on a disk. Half of the free space is now reserved. */
    store_close(&store);
    assert_int_equal(tide_file_free_bytes(store.dir, &free_bytes, NULL), TIDE_OK);
    store.options.disk_free_bytes_min = free_bytes / 2;
    store.options.objects = folder;
    set_folder(NULL);
    store_open(&store);
    tide__history_stop(store.ingester); /* The test takes a single step. */
    set_folder(folder_path);
    run.ingester = store.ingester;
    assert_int_equal(tide__gc_finalize(&run), TIDE_OK);
    assert_int_equal(status_of(&older), BLOCK_FINAL);
    assert_int_equal(status_of(&newer), BLOCK_RESTORABLE);
    assert_int_equal(status_of(&live), BLOCK_LIVE);
}

/* Runs on the loop thread. Gives the shard as many restorable marks as context says. */
static void add_marks(void *context, uint64_t applied)
{
    struct shard_state *state = store.ingester->shards[0]->state;
    const struct mark mark = {MARK_RESTORABLE, MARK_RETENTION, state->blocks.uptime_ms};

    (void)applied;
    pthread_rwlock_wrlock(&state->lock);
    while (state->marked.count < *(const size_t *)context) {
        struct tide_block_entry entry = {.tenant = TIDE_SLICE("t"), .bytes = 1, .samples = 1};
        char name[64];

        snprintf(name, sizeof(name), "t/0/%08zu.block", state->marked.count);
        entry.name = tide_slice_str(name);
        assert_int_equal(tide__catalog_put(&state->marked, &entry, mark), TIDE_OK);
    }
    pthread_rwlock_unlock(&state->lock);
}

/* Returns how many of so many new marks stay restorable. */
static uint64_t marks_kept_of(size_t count)
{
    struct gc_run run = {.ingester = store.ingester, .may_delete = true};

    assert_int_equal(tide_raft_group_call(store.ingester->shards[0]->group, add_marks, &count),
                     TIDE_OK);
    assert_int_equal(tide__gc_finalize(&run), TIDE_OK);
    return run.restorable_bytes;
}

static void test_gc__a_whole_catalog_of_marks_keeps_its_delay(void **state)
{
    (void)state;
    store_close(&store);
    store.options.objects = NULL; /* No manifest has to list them all. */
    store_open(&store);
    assert_int_equal(marks_kept_of(TIDE__BLOCKS_MAX + 1000), TIDE__BLOCKS_MAX + 1000);
    assert_true(marks_kept_of(TIDE__MARKS_KEPT_MAX + 1) <= TIDE__MARKS_KEPT_MAX);
}

/* ---- Uploads ---- */

/* Sweeps only look at objects that are an hour old. */
static void make_old(const struct tide_block_name *name)
{
    const struct timespec times[2] = {{1000, 0}, {1000, 0}};
    char path[640];

    snprintf(path, sizeof(path), "%s/%s", folder_path, name->text);
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
}

/* An object that a compactor has uploaded, and not published yet. */
struct pending {
    struct tide_block_entry entry;
    struct tide_block_name name;
    uint64_t upload;
};

static void upload_block(struct pending *out)
{
    const struct tide_catalog *catalog = tide_ingester_catalog(store.ingester);
    struct tide_upload upload;
    char path[128];

    out->entry = (struct tide_block_entry){.tenant = TIDE_SLICE("t"), .bytes = 5, .samples = 1};
    assert_int_equal(tide_upload_init(&upload, NULL), TIDE_OK);
    assert_int_equal(catalog->announce(catalog->context, 0, upload.id, 0, NULL), TIDE_OK);
    assert_int_equal(tide_block_name_new(&out->entry, &out->name, NULL), TIDE_OK);
    assert_int_equal(tide_upload_add(&upload, &out->name), TIDE_OK);
    out->entry.name = tide_slice_str(out->name.text);
    out->upload = upload.id;
    tide_upload_deinit(&upload);
    snprintf(path, sizeof(path), "%s/object", store.dir);
    assert_int_equal(tide_file_save(path, TIDE_SLICE("block"), NULL), TIDE_OK);
    assert_int_equal(tide_objects_put(folder, out->name.text, path, NULL), TIDE_OK);
    make_old(&out->name);
}

static enum tide_err publish(const struct pending *pending)
{
    Store__Replace change = STORE__REPLACE__INIT;
    Store__BlockEntry message, *list = &message;

    tide_block_entry_to_message(&pending->entry, &message);
    change.n_with = 1;
    change.with = &list;
    change.upload = pending->upload;
    return replace(&change);
}

/* Sweeps shard 0, and returns how many unreferenced objects it has. */
static uint64_t sweep(bool is_writer)
{
    static const _Atomic bool stop = false;
    struct sweep run = {.ingester = store.ingester};

    assert_int_equal(tide__sweep_begin(&run, &stop, NULL), TIDE_OK);
    tide__sweep_shard(&run, 0, is_writer);
    tide__sweep_end(&run);
    return run.unreferenced;
}

static void test_gc__the_block_of_a_failed_flush_is_deleted_after_a_restart(void **state)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + WAIT_MS;
    struct tide_block_name lost, published;

    (void)state;
    loses_responses = true;
    assert_int_equal(flush_block(&lost), TIDE_ERR_UNAVAILABLE);
    loses_responses = false;
    assert_int_equal(flush_block(&published), TIDE_OK);
    make_old(&lost);
    make_old(&published);
    store_close(&store);
    store_open(&store);
    store_pass(&store, TIDE__UPLOAD_MS);
    collect();
    purge(); /* It ends the wait for other copies, and has the worker sweep. */
    while (exists(&lost)) {
        assert_true(tide_clock_mono_ms() < deadline_ms);
        tide_clock_sleep_ms(10);
    }
    assert_true(exists(&published));
}

static void test_gc__an_upload_is_either_published_or_deleted(void **state)
{
    struct pending early, late;

    (void)state;
    upload_block(&early);
    upload_block(&late);
    store_pass(&store, TIDE_BLOCK_PUBLISH_MS);
    assert_int_equal(sweep(true), 0);
    assert_true(exists(&late.name));
    assert_int_equal(publish(&early), TIDE_OK);
    store_pass(&store, TIDE_BLOCK_PUBLISH_MS);
    assert_int_equal(publish(&late), TIDE_ERR_CONFLICT);

    /* Repetitions, after lost responses. The writer of `early` must not discard its object. */
    assert_int_equal(tide__history_announce(store.ingester, 0, late.upload, 0), TIDE_OK);
    assert_int_equal(publish(&late), TIDE_ERR_CONFLICT);
    assert_int_equal(publish(&early), TIDE_OK);
    erase(&early.name);
    assert_int_equal(publish(&early), TIDE_OK);
    assert_int_equal(status_of(&early.name), BLOCK_RESTORABLE);

    assert_int_equal(sweep(false), 0);
    assert_true(exists(&late.name));
    assert_int_equal(sweep(true), 0);
    assert_false(exists(&late.name));
    assert_true(exists(&early.name));
}

static void outlast_upload(void)
{
    store_pass(&store, TIDE__UPLOAD_MS);
}

static void test_gc__the_flush_of_large_heads_gets_more_time(void **state)
{
    struct tide_block_name name;

    (void)state;
    store_close(&store);
    tide_knobs.flush_large_bytes = 0;
    store_open(&store);
    after_put = outlast_upload;
    assert_int_equal(flush_block(&name), TIDE_OK);
    assert_true(after_put == NULL);
    store_close(&store);
    tide_knobs = tide_knobs_default;
    store_open(&store);
}

static void learn_of_recovery(void)
{
    const Store__Recovery recovery = STORE__RECOVERY__INIT;

    assert_int_equal(tide__history_propose(store.ingester, 0, TIDE__ITEM_RECOVERY, &recovery),
                     TIDE_OK);
}

/* Logs a manifest of another copy: one that the shard adopts, or the own one after it. */
static void learn_of_manifest(bool adopts)
{
    const struct last_manifest last = {.id = {adopts ? 100 : 200, 1},
                                       .origin = adopts ? MANIFEST_RECOVERING : MANIFEST_WRITTEN};
    struct shard_state *state = store.ingester->shards[0]->state;
    History__Edit edit = HISTORY__EDIT__INIT;
    struct last_manifest_message room;

    tide__last_manifest_to_message(&last, &room);
    room.message.tier = TIDE__COLD_TIER; /* So the shard stays the writer of its store. */
    edit.adopted = &room.message;
    pthread_rwlock_rdlock(&state->lock);
    edit.seen = state->blocks.last;
    pthread_rwlock_unlock(&state->lock);
    if (adopts)
        assert_int_equal(tide__history_propose(store.ingester, 0, TIDE__ITEM_EDIT, &edit), TIDE_OK);
    else
        assert_int_equal(
            tide__history_propose(store.ingester, 0, TIDE__ITEM_LAST_MANIFEST, &room.message),
            TIDE_OK);
}

static void test_gc__an_upload_that_another_copy_may_have_published_stays(void **state)
{
    (void)state;
    for (uint64_t way = 0; way < 3; way++) {
        struct pending inherited, running;

        upload_block(&inherited);
        upload_block(&running);
        if (way == 0)
            learn_of_recovery();
        else
            learn_of_manifest(way == 1);
        assert_int_equal(publish(&running), TIDE_OK); /* A clone does not stop the original. */
        store_close(&store);
        store_open(&store);
        store_pass(&store, TIDE__UPLOAD_MS);
        assert_int_equal(sweep(true), way + 1);
        assert_true(exists(&inherited.name));
    }
}

static void test_gc__the_oldest_uploads_are_forgotten_and_cannot_be_published(void **state)
{
    struct uploads uploads = {.count = 0};

    (void)state;
    for (uint64_t id = 1; id <= tide_knobs.uploads_max + 1; id++)
        assert_int_equal(tide__uploads_add(&uploads, (struct upload){.id = id, .left_ms = 1}),
                         TIDE_OK);
    assert_int_equal(uploads.count, tide_knobs.uploads_max);
    assert_int_equal(tide__uploads_state(&uploads, 1), UPLOAD_UNKNOWN);
    assert_false(tide__uploads_may_publish(&uploads, 1));
    assert_true(tide__uploads_may_publish(&uploads, 2));
    tide__uploads_deinit(&uploads);
}

static void test_gc__expired_uploads_make_room_before_a_running_one(void **state)
{
    struct uploads uploads = {.count = 0};

    (void)state;
    for (uint64_t id = 1; id <= tide_knobs.uploads_max + 1; id++) {
        const struct upload upload = {.id = id, .left_ms = id == 1 ? HOUR_MS : 1};

        assert_int_equal(tide__uploads_add(&uploads, upload), TIDE_OK);
        tide__uploads_advance(&uploads, 1);
    }
    assert_true(tide__uploads_may_publish(&uploads, 1));
    assert_int_equal(tide__uploads_state(&uploads, 2), UPLOAD_UNKNOWN);
    assert_int_equal(tide__uploads_state(&uploads, 3), UPLOAD_ABANDONED);
    tide__uploads_deinit(&uploads);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_gc__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_undelete_outlasts_flushes_during_each_request_to_the_store),
        TEST(an_undelete_that_a_deletion_overtakes_restores_nothing),
        TEST(an_undelete_during_a_deletion_restores_nothing),
        TEST(the_oldest_marks_yield_to_a_full_disk),
        TEST(a_whole_catalog_of_marks_keeps_its_delay),
        TEST(the_block_of_a_failed_flush_is_deleted_after_a_restart),
        TEST(an_upload_is_either_published_or_deleted),
        TEST(the_flush_of_large_heads_gets_more_time),
        TEST(an_upload_that_another_copy_may_have_published_stays),
        cmocka_unit_test(test_gc__the_oldest_uploads_are_forgotten_and_cannot_be_published),
        cmocka_unit_test(test_gc__expired_uploads_make_room_before_a_running_one),
    };

    test_thread = pthread_self();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
