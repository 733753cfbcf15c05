/* Blocks of a toy signal are compacted, downsampled, backed up and restored. This program links
 * nothing of signals/. The shards are a list in memory, and the model is a list of all records. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_toy_blocks.h"

#include "tide/backup/backup.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/compactor/compactor.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "backup.pb-c.h"
#include "shard.pb-c.h"

#include <dirent.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define TENANT TIDE_SLICE("team-a")
#define START_MS (1000 * TIDE_BLOCK_RANGE_MS)
#define RANGES 2
#define STEP_MS (TIDE_BLOCK_RANGE_MS / 2000)
#define BLOCKS_MAX 64u
#define SHARDS_MAX 3u
#define BATCH 200u

static const struct tide_signal toy = {.id = TOY_SIGNAL, .name = "toy", .blocks = &toy_block_ops};
static const struct tide_signals signals = {.of[TOY_SIGNAL] = &toy};

struct store {
    char dir[96];
    struct tide_objects *objects;
    struct tide_catalog catalog;
    struct tide_shard_client client;
    struct tide_backup_store *backup;

    pthread_mutex_t lock;
    struct tide_split_table *splits;
    struct tide_routing routing;
    unsigned split_in; /* The shard of the nth request from now on is split just before it. */
    bool splits_first; /* That split is of shard 0, not of the request's. */
    uint64_t split_index;
    struct tide_arena *names;
    struct tide_block_entry blocks[BLOCKS_MAX];
    size_t block_count;
    struct tide_tombstone deletion; /* In all shards. Its index is 0 if there is none. */
    uint64_t index;
};

static struct {
    char dir[64];
    struct store source, target;
    struct tide_buf model; /* struct toy_record */
    uint64_t random;
} t;

/* ---- Shards in memory ---- */

static struct tide_routing routing_of(struct store *s)
{
    struct tide_routing routing;

    pthread_mutex_lock(&s->lock);
    routing = s->routing;
    pthread_mutex_unlock(&s->lock);
    return routing;
}

static struct tide_key_range keys_of(const struct store *s, uint32_t shard,
                                     struct tide_slice tenant)
{
    const struct tide_shard_range range = tide_routing_range(&s->routing, shard);

    return tide_shard_range_keys(&range, tide_tenant_hash(tenant));
}

static uint32_t shard_count(void *context)
{
    return routing_of(context).shard_count;
}

/* The program is linked so that these calls come here. */
struct tide_routing __wrap_tide_shard_client_routing(const struct tide_shard_client *client);
uint32_t __wrap_tide_shard_client_count(const struct tide_shard_client *client);

struct tide_routing __wrap_tide_shard_client_routing(const struct tide_shard_client *client)
{
    return routing_of(client->context);
}

uint32_t __wrap_tide_shard_client_count(const struct tide_shard_client *client)
{
    return shard_count(client->context);
}

static enum tide_err list(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                          uint64_t *index, struct tide_diag *diag)
{
    struct store *s = context;
    struct tide_tombstone deletion = s->deletion;

    (void)diag;
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->block_count; i++)
        if (s->blocks[i].shard == shard)
            sink->block(sink->context, &s->blocks[i]);
    deletion.shard = shard;
    if (deletion.index != 0)
        sink->tombstone(sink->context, &deletion);
    *index = ++s->index;
    pthread_mutex_unlock(&s->lock);
    return TIDE_OK;
}

static void entry_add(struct store *s, struct tide_block_entry entry, uint64_t index)
{
    assert_true(s->block_count < BLOCKS_MAX);
    entry.index = index;
    entry.tenant = tide_arena_copy(s->names, entry.tenant);
    entry.name = tide_arena_copy(s->names, entry.name);
    s->blocks[s->block_count++] = entry;
}

/* Splits a shard in the middle of the keys of TENANT. Both halves get its blocks. */
static void split_locked(struct store *s, uint32_t parent)
{
    const struct tide_key_range keys = keys_of(s, parent, TENANT);
    const uint32_t child = s->routing.shard_count++, key = keys.first / 2 + keys.last / 2;

    tide_split_table_add(s->splits, child,
                         (struct tide_split){parent, tide_position(tide_tenant_hash(TENANT), key)});
    s->split_index = s->index;
    for (size_t i = 0, count = s->block_count; i < count; i++) {
        struct tide_block_entry *old = &s->blocks[i], copy = *old;
        struct tide_block_name name;
        char path[512];

        if (old->shard != parent)
            continue;
        old->share = copy.share = TIDE_BLOCK_SHARE_WHOLE / 2;
        old->keys = keys_of(s, parent, TENANT);
        copy.keys = keys_of(s, child, TENANT);
        copy.shard = child;
        snprintf(path, sizeof(path), "%s/%.*s", s->dir, TIDE_SLICE_ARGS(old->name));
        assert_int_equal(tide_block_name_new(&copy, &name, NULL), TIDE_OK);
        assert_int_equal(tide_objects_put(s->objects, name.text, path, NULL), TIDE_OK);
        copy.name = tide_slice_str(name.text);
        entry_add(s, copy, copy.index);
    }
}

static enum tide_err replace(void *context, uint32_t shard, const Store__Replace *change,
                             struct tide_diag *diag)
{
    struct store *s = context;
    struct tide_block_entry entry;

    (void)diag;
    pthread_mutex_lock(&s->lock);
    if (change->seen <= s->split_index) {
        pthread_mutex_unlock(&s->lock);
        return TIDE_ERR_CONFLICT;
    }
    for (size_t i = 0; i < change->n_names; i++)
        for (size_t k = 0; k < s->block_count; k++)
            if (tide_slice_eq(s->blocks[k].name, tide_proto_slice(change->names[i])))
                s->blocks[k] = s->blocks[--s->block_count];
    for (size_t i = 0; i < change->n_with; i++) {
        assert_int_equal(tide_block_entry_from_message(change->with[i], &entry), TIDE_OK);
        assert_int_equal(entry.shard, shard);
        entry_add(s, entry, change->seen);
    }
    pthread_mutex_unlock(&s->lock);
    return TIDE_OK;
}

static enum tide_err handle(void *context, const Shard__Request *request, struct tide_buf *out,
                            struct tide_diag *diag)
{
    struct store *s = context;
    struct tide_buf catalog = {0};
    const struct tide_catalog_sink sink = tide_catalog_encoder(&catalog);
    Shard__Response response;
    enum tide_err err = TIDE_OK;

    shard__response__init(&response);
    pthread_mutex_lock(&s->lock);
    if (s->split_in > 0 && --s->split_in == 0)
        split_locked(s, s->splits_first ? 0 : request->shard);
    response.routing_epoch = tide_routing_epoch(&s->routing, request->shard);
    pthread_mutex_unlock(&s->lock);
    if (request->ask == SHARD__REQUEST__METHOD__CATALOG)
        err = list(context, request->shard, &sink, &response.index, diag);
    else if (request->ask == SHARD__REQUEST__METHOD__REPLACE)
        err = replace(context, request->shard, request->replace, diag);
    response.catalog = tide_proto_bytes(tide_buf_view(&catalog));
    tide_proto_write(&response, out);
    tide_buf_deinit(&catalog);
    return err;
}

static void store_init(struct store *s, const char *name, uint32_t shards)
{
    struct tide_backup_store_options options = {
        .client = &s->client, .signals = signals, .identity_seed = 1, .temp_dir = t.dir};

    *s = (struct store){.routing = tide_routing_initial(shards),
                        .catalog = {s, shard_count, list, replace, NULL, NULL},
                        .client = {.context = s, .handle = handle},
                        .names = tide_arena_new(0)};
    pthread_mutex_init(&s->lock, NULL);
    assert_int_equal(tide_split_table_new(&s->splits), TIDE_OK);
    s->routing.splits = s->splits;
    snprintf(s->dir, sizeof(s->dir), "%s/%s", t.dir, name);
    assert_int_equal(
        tide_objects_open(&(struct tide_objects_options){.url = s->dir}, &s->objects, NULL),
        TIDE_OK);
    options.objects = s->objects;
    assert_int_equal(tide_backup_store_new(&options, &s->backup), TIDE_OK);
}

static void store_deinit(struct store *s)
{
    tide_backup_store_free(s->backup);
    tide_objects_close(s->objects);
    tide_arena_free(s->names);
    tide_split_table_free(s->splits);
    pthread_mutex_destroy(&s->lock);
}

/* ---- The model ---- */

static uint64_t draw(uint64_t below)
{
    t.random = t.random * 6364136223846793005ULL + 1442695040888963407ULL;
    return (t.random >> 33) % below;
}

static struct toy_record *records_of(const struct tide_buf *buf)
{
    return (struct toy_record *)(void *)buf->ptr;
}

static size_t sort(struct tide_buf *buf)
{
    const size_t count = toy_records_sort(records_of(buf), buf->len / sizeof(struct toy_record));

    buf->len = count * sizeof(struct toy_record);
    return count;
}

/* Adds a block with random records of all ranges to each shard of the source, and to the model. */
static void write_blocks(void)
{
    struct store *s = &t.source;
    struct tide_buf shards[SHARDS_MAX] = {{0}};
    char path[128];

    for (size_t i = 0; i < BATCH; i++) {
        struct toy_record record = {.key = draw(8) << 61};

        record.time_ms = START_MS + (int64_t)draw(RANGES * 2000) * STEP_MS;
        record.value = draw(1000);
        tide_buf_add(&shards[toy_shard_of(record.key, s->routing.shard_count)], &record,
                     sizeof(record));
        tide_buf_add(&t.model, &record, sizeof(record));
    }
    snprintf(path, sizeof(path), "%s/new", t.dir);
    for (uint32_t i = 0; i < s->routing.shard_count; i++) {
        struct tide_block_entry entry = {.tenant = TENANT, .shard = i};
        const size_t count = sort(&shards[i]);
        struct tide_block_name name;

        assert_int_equal(toy_block_write(path, records_of(&shards[i]), count, &entry), TIDE_OK);
        assert_int_equal(tide_block_name_new(&entry, &name, NULL), TIDE_OK);
        assert_int_equal(tide_objects_put(s->objects, name.text, path, NULL), TIDE_OK);
        assert_int_equal(unlink(path), 0);
        entry.name = tide_slice_str(name.text);
        entry_add(s, entry, ++s->index);
        tide_buf_deinit(&shards[i]);
    }
}

/* Deletes a time range. With another signal's tombstone, nothing of the toy is deleted. */
static void delete_range(enum tide_signal_id signal)
{
    static const struct tide_matcher any = {.op = TIDE_MATCH_EQ, .name = {(const uint8_t *)"a", 1}};
    const int64_t min_ms = START_MS + 500 * STEP_MS, max_ms = START_MS + 2500 * STEP_MS;
    struct toy_record *records = records_of(&t.model);
    size_t kept = 0;

    t.source.deletion = (struct tide_tombstone){.signal = signal,
                                                .index = ++t.source.index,
                                                .tenant = TENANT,
                                                .min_ms = min_ms,
                                                .max_ms = max_ms,
                                                .matchers = &any,
                                                .matcher_count = 1};
    for (size_t i = 0; i < t.model.len / sizeof(*records); i++)
        if (signal != TOY_SIGNAL || records[i].time_ms < min_ms || records[i].time_ms > max_ms)
            records[kept++] = records[i];
    t.model.len = kept * sizeof(*records);
}

/* Reads the toy's blocks of a resolution, which must belong to `tenant`, and counts them. */
static size_t read_blocks(const struct store *s, struct tide_slice tenant, int64_t resolution_ms,
                          struct tide_buf *records)
{
    size_t count = 0;

    for (const struct tide_block_entry *e = s->blocks; e < s->blocks + s->block_count; e++) {
        size_t kept = records->len / sizeof(struct toy_record);
        struct tide_block_name name;
        struct tide_blob blob;

        if (e->signal != TOY_SIGNAL || tide_level_resolution_ms(e->level) != resolution_ms)
            continue;
        assert_true(tide_slice_eq(e->tenant, tenant));
        snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(e->name));
        assert_int_equal(tide_objects_get(s->objects, name.text, &blob, NULL), TIDE_OK);
        assert_int_equal(toy_block_read(&blob, records, NULL), TIDE_OK);
        for (size_t i = kept; i < records->len / sizeof(struct toy_record); i++) {
            const uint32_t key = (uint32_t)(records_of(records)[i].key >> 32);

            if (!tide_keys_have(tide_block_keys(e), key))
                continue;
            assert_true(tide_keys_have(keys_of(s, e->shard, tenant), key));
            records_of(records)[kept++] = records_of(records)[i];
        }
        records->len = kept * sizeof(struct toy_record);
        count++;
    }
    return count;
}

/* Checks that the raw blocks have each record of the model once, and no other. */
static size_t check_model(const struct store *s, struct tide_slice tenant)
{
    struct tide_buf records = {0};
    const size_t blocks = read_blocks(s, tenant, 0, &records);

    (void)sort(&t.model);
    assert_int_equal(records.len, t.model.len);
    (void)sort(&records);
    assert_true(tide_slice_eq(tide_buf_view(&records), tide_buf_view(&t.model)));
    tide_buf_deinit(&records);
    return blocks;
}

static uint64_t sum_of(const struct tide_buf *records)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < records->len / sizeof(struct toy_record); i++)
        sum += records_of(records)[i].value;
    return sum;
}

/* ---- Helpers ---- */

static bool yes(void *context)
{
    (void)context;
    return true;
}

static void compact(struct store *s, bool downsamples)
{
    struct tide_compactor *compactor;
    char dir[128];

    snprintf(dir, sizeof(dir), "%s/compactor", t.dir);
    assert_int_equal(tide_compactor_new(
                         &(struct tide_compactor_options){.catalog = &s->catalog,
                                                          .objects = s->objects,
                                                          .signals = signals,
                                                          .temp_dir = dir,
                                                          .downsamples = downsamples ? yes : NULL},
                         &compactor, NULL),
                     TIDE_OK);
    assert_int_equal(tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, NULL),
                     TIDE_OK);
    tide_compactor_free(compactor);
}

static uint64_t weight_of(uint32_t share)
{
    return share == 0 ? TIDE_BLOCK_SHARE_WHOLE : share;
}

/* Checks that the backup has no more than the source. It would if it had the whole of a block in
 * one shard, and a part of it in another. */
static void check_no_overlap(const Backup__Backup *backup)
{
    uint64_t in_backup = 0, in_source = 0;

    for (size_t i = 0; i < backup->n_blocks; i++)
        in_backup += weight_of(backup->blocks[i]->share);
    for (size_t i = 0; i < t.source.block_count; i++)
        in_source += weight_of(t.source.blocks[i].share);
    assert_true(in_backup <= in_source);
}

/* Backs up the source, reads the manifest back, and restores it into the target as tenant `as`.
 * Returns the number of blocks that were skipped. */
static uint64_t back_up_and_restore(struct tide_slice as)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_repository repository;
    struct tide_backup_options options = {
        .repository = &repository, .store = t.source.backup, .signals = signals};
    const struct tide_backup_listing listing = {.shard = TIDE_BACKUP_ALL_SHARDS};
    struct tide_sharding sharding = {.identity_seed = 1};
    struct tide_split_table *splits;
    struct tide_buf listed = {0};
    enum tide_err err;
    char dir[128];
    struct tide_manifest_id id;
    struct tide_backup_result result;
    Backup__Backup *manifest;
    size_t count, bad;
    uint64_t items[TIDE_SIGNALS];

    snprintf(dir, sizeof(dir), "%s/backups", t.dir);
    assert_int_equal(tide_repository_open(&(struct tide_repository_options){.store.url = dir},
                                          &repository, NULL),
                     TIDE_OK);
    assert_int_equal(tide_backup_copy(&options, arena, &result, NULL), TIDE_OK);
    assert_int_equal(tide_backup_write(&repository, result.manifest, &id, NULL), TIDE_OK);
    assert_int_equal(tide_repository_list(&repository, NULL), TIDE_OK);
    assert_int_equal(tide_backup_read(&repository, &repository.backups[repository.backup_count - 1],
                                      arena, &manifest, NULL),
                     TIDE_OK);
    check_no_overlap(manifest);
    options.store = t.target.backup;
    assert_int_equal(tide_backup_verify(&options, manifest, &count, &bad, NULL), TIDE_OK);
    assert_int_equal(count, result.copied);
    assert_int_equal(bad, 0);
    assert_int_equal(options.store->list(options.store->context, &listing, &listed, NULL), TIDE_OK);
    assert_int_equal(tide_split_table_new(&splits), TIDE_OK);
    assert_int_equal(tide_backup_routing_read(tide_proto_read(&backup__backup__descriptor,
                                                              tide_buf_view(&listed), arena, &err),
                                              splits, &sharding.routing),
                     TIDE_OK);
    assert_int_equal(tide_backup_restore(&options, manifest, &sharding, as, items, NULL), TIDE_OK);
    tide_buf_reset(&listed);
    (void)read_blocks(&t.target, as.len > 0 ? as : TENANT, 0, &listed);
    assert_int_equal(items[TOY_SIGNAL], listed.len / sizeof(struct toy_record));
    tide_buf_deinit(&listed);
    tide_split_table_free(splits);
    tide_repository_close(&repository);
    tide_arena_free(arena);
    return result.skipped;
}

static void remove_tree(const char *path)
{
    DIR *dir = opendir(path);
    const struct dirent *entry;
    char below[1024];

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        snprintf(below, sizeof(below), "%s/%s", path, entry->d_name);
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            remove_tree(below);
    }
    if (dir != NULL)
        closedir(dir);
    assert_int_equal(remove(path), 0);
}

static int start(void **state)
{
    (void)state;
    snprintf(t.dir, sizeof(t.dir), "/tmp/tide_toy_signal.XXXXXX");
    assert_non_null(mkdtemp(t.dir));
    t.random = 1;
    store_init(&t.source, "source", 2);
    store_init(&t.target, "target", SHARDS_MAX);
    for (int i = 0; i < 3; i++)
        write_blocks();
    return 0;
}

static int stop(void **state)
{
    (void)state;
    store_deinit(&t.source);
    store_deinit(&t.target);
    tide_buf_deinit(&t.model);
    remove_tree(t.dir);
    return 0;
}

/* ---- Tests ---- */

static void test_toy_signal__is_compacted_and_downsampled(void **state)
{
    struct tide_buf downsampled = {0};

    (void)state;
    delete_range(TOY_SIGNAL);
    write_blocks(); /* The deletion does not apply to these. */
    compact(&t.source, true);
    assert_int_equal(check_model(&t.source, TENANT), RANGES * t.source.routing.shard_count);
    assert_int_equal(read_blocks(&t.source, TENANT, TOY_RESOLUTION_MS, &downsampled),
                     RANGES * t.source.routing.shard_count);
    assert_int_equal(sum_of(&downsampled), sum_of(&t.model));
    tide_buf_deinit(&downsampled);
}

static void test_toy_signal__is_not_mixed_with_another_signal(void **state)
{
    struct tide_block_entry other = t.source.blocks[0];

    (void)state;
    other.signal = TIDE_SIGNAL_METRICS;
    other.name = TIDE_SLICE("team-a/0/unknown.block");
    entry_add(&t.source, other, ++t.source.index);
    delete_range(TIDE_SIGNAL_METRICS);
    compact(&t.source, false);
    assert_int_equal(check_model(&t.source, TENANT), RANGES * t.source.routing.shard_count);
    assert_int_equal(t.source.block_count, RANGES * t.source.routing.shard_count + 1);
}

static void test_toy_signal__is_restored_into_other_shards_without_deleted_data(void **state)
{
    (void)state;
    compact(&t.source, true);
    delete_range(TOY_SIGNAL);
    assert_int_equal(back_up_and_restore(TIDE_SLICE("team-b")), 0);
    /* Downsampled blocks are left out, because their raw blocks are in the backup. */
    assert_int_equal(check_model(&t.target, TIDE_SLICE("team-b")), t.target.block_count);
    assert_int_equal(t.target.block_count, RANGES * t.target.routing.shard_count);
}

static size_t count_shared(const struct store *s)
{
    size_t count = 0;

    for (size_t i = 0; i < s->block_count; i++)
        count += s->blocks[i].share > 0;
    return count;
}

static void test_toy_signal__shared_blocks_are_restored_into_split_shards(void **state)
{
    (void)state;
    compact(&t.source, false);
    split_locked(&t.source, 0);
    split_locked(&t.source, 2);
    delete_range(TOY_SIGNAL);
    split_locked(&t.target, 1);
    assert_int_equal(back_up_and_restore(TIDE_SLICE("")), 0);
    assert_int_equal(check_model(&t.target, TENANT), RANGES * 4);
    assert_int_equal(count_shared(&t.target), 0);
    compact(&t.source, false);
    assert_int_equal(count_shared(&t.source), 0);
    (void)check_model(&t.source, TENANT);
}

/* Each request of a backup and of a restore meets a split in two of the rounds. */
static void test_toy_signal__is_backed_up_and_restored_during_splits(void **state)
{
    for (unsigned round = 1; round <= 30; round++) {
        assert_int_equal(stop(state), 0);
        assert_int_equal(start(state), 0);
        compact(&t.source, false);
        t.source.split_in = t.target.split_in = (round + 1) / 2;
        t.source.splits_first = round % 2 == 0; /* It may have been listed already. */
        assert_int_equal(back_up_and_restore(TIDE_SLICE("")), 0);
        assert_int_equal(t.target.split_in, 0);
        (void)check_model(&t.target, TENANT);
    }
}

static void test_toy_signal__a_corrupt_block_is_skipped_and_rejected(void **state)
{
    const struct tide_backup_upload upload = {TOY_SIGNAL, 0, 0};
    const struct tide_block_entry *block = &t.source.blocks[0];
    const struct tide_backup_store *target = t.target.backup;
    struct tide_buf bytes = {0};
    char path[512];

    (void)state;
    snprintf(path, sizeof(path), "%s/%.*s", t.source.dir, TIDE_SLICE_ARGS(block->name));
    assert_int_equal(t.source.backup->read(t.source.backup->context,
                                           path + strlen(t.source.dir) + 1, 0, &bytes, NULL),
                     TIDE_OK);
    /* It is intact, but was written for two shards. */
    assert_int_equal(target->add(target->context, &upload, tide_buf_view(&bytes), NULL),
                     TIDE_ERR_INVALID);
    bytes.ptr[bytes.len - 1] ^= 1;
    assert_int_equal(
        t.source.backup->add(t.source.backup->context, &upload, tide_buf_view(&bytes), NULL),
        TIDE_ERR_INVALID);
    assert_int_equal(tide_file_save(path, tide_buf_view(&bytes), NULL), TIDE_OK);
    assert_int_equal(back_up_and_restore(TIDE_SLICE("")), 1);
    tide_buf_deinit(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_toy_signal__is_compacted_and_downsampled, start, stop),
        cmocka_unit_test_setup_teardown(test_toy_signal__is_not_mixed_with_another_signal, start,
                                        stop),
        cmocka_unit_test_setup_teardown(
            test_toy_signal__is_restored_into_other_shards_without_deleted_data, start, stop),
        cmocka_unit_test_setup_teardown(
            test_toy_signal__shared_blocks_are_restored_into_split_shards, start, stop),
        cmocka_unit_test_setup_teardown(test_toy_signal__is_backed_up_and_restored_during_splits,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_toy_signal__a_corrupt_block_is_skipped_and_rejected,
                                        start, stop),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
