#include "support_world.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/name.h"
#include "tide/compact/block_ops.h"
#include "tide/proto/proto.h"
#include "tide/source/downsampled.h"
#include "tide/source/merge.h"

#include "store.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define WEEKS_TICKS (14u * 24)

const struct tide_signal world_signal = {.id = TIDE_SIGNAL_METRICS,
                                         .blocks = &tide_metrics_block_ops};

static const char *const tenants[TENANTS] = {"team-a", "team-b"};

uint64_t draw(struct world *w, uint64_t below)
{
    w->random ^= w->random << 13;
    w->random ^= w->random >> 7;
    w->random ^= w->random << 17;
    return w->random % below;
}

/* ---- Faults ---- */

static enum fault fault_kind;
static atomic_int fault_countdown;
static atomic_bool fault_fired;
static pthread_mutex_t *catalog_lock;

void fault_set(enum fault fault, int countdown)
{
    fault_kind = fault;
    atomic_store(&fault_fired, false);
    atomic_store(&fault_countdown, countdown);
}

bool fault_happened(void)
{
    atomic_store(&fault_countdown, 0);
    return atomic_exchange(&fault_fired, false);
}

/* Counts a call. Returns true if it must fail. */
static bool step(void)
{
    if (atomic_load(&fault_countdown) == 0 || atomic_fetch_sub(&fault_countdown, 1) != 1)
        return false;
    if (fault_kind == FAULT_DIE) {
        /* No other thread is amid a change that the next process would find half done. */
        pthread_mutex_lock(catalog_lock);
        _exit(FAULT_STATUS);
    }
    atomic_store(&fault_fired, true);
    return true;
}

void world_inherit(struct world *w)
{
    pthread_mutex_init(&w->shared->lock, NULL);
}

/* The program is linked so that calls of the store come here. */
enum tide_err __real_tide_objects_put(struct tide_objects *objects, const char *name,
                                      const char *path, struct tide_diag *diag);
enum tide_err __wrap_tide_objects_put(struct tide_objects *objects, const char *name,
                                      const char *path, struct tide_diag *diag);
enum tide_err __real_tide_objects_get(struct tide_objects *objects, const char *name,
                                      struct tide_blob *out, struct tide_diag *diag);
enum tide_err __wrap_tide_objects_get(struct tide_objects *objects, const char *name,
                                      struct tide_blob *out, struct tide_diag *diag);
enum tide_err __real_tide_objects_remove(struct tide_objects *objects, const char *name,
                                         struct tide_diag *diag);
enum tide_err __wrap_tide_objects_remove(struct tide_objects *objects, const char *name,
                                         struct tide_diag *diag);

enum tide_err __wrap_tide_objects_put(struct tide_objects *objects, const char *name,
                                      const char *path, struct tide_diag *diag)
{
    enum tide_err err = step() ? TIDE_ERR_IO : __real_tide_objects_put(objects, name, path, diag);

    return step() ? tide_diag_err(diag, TIDE_ERR_IO, "planted") : err;
}

enum tide_err __wrap_tide_objects_get(struct tide_objects *objects, const char *name,
                                      struct tide_blob *out, struct tide_diag *diag)
{
    return step() ? tide_diag_err(diag, TIDE_ERR_IO, "planted")
                  : __real_tide_objects_get(objects, name, out, diag);
}

enum tide_err __wrap_tide_objects_remove(struct tide_objects *objects, const char *name,
                                         struct tide_diag *diag)
{
    enum tide_err err = step() ? TIDE_ERR_IO : __real_tide_objects_remove(objects, name, diag);

    return step() ? tide_diag_err(diag, TIDE_ERR_IO, "planted") : err;
}

/* ---- The catalog ---- */

static uint32_t fake_shard_count(void *context)
{
    (void)context;
    return SHARDS;
}

static void tell_tombstone(const struct fake_tombstone *t, const struct tide_catalog_sink *sink)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    char series[16];

    assert_non_null(arena);
    snprintf(series, sizeof(series), "%u", (unsigned)t->series);
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("series"),
                                       tide_slice_str(series), arena, NULL),
                     TIDE_OK);
    sink->tombstone(sink->context,
                    &(struct tide_tombstone){.shard = t->shard,
                                             .index = t->index,
                                             .tenant = tide_slice_str(tenants[t->tenant]),
                                             .min_ms = t->min_ms,
                                             .max_ms = t->max_ms,
                                             .step_ms = t->step_ms,
                                             .matchers = &matcher,
                                             .matcher_count = 1});
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static enum tide_err fake_list(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                               uint64_t *index, struct tide_diag *diag)
{
    struct fake_catalog *f = context;

    if (step())
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "planted");
    pthread_mutex_lock(&f->lock);
    if (shard == f->not_led) {
        f->not_led_asks++;
        pthread_mutex_unlock(&f->lock);
        return TIDE_ERR_NOT_LEADER;
    }
    for (size_t i = 0; i < f->entry_count; i++) {
        struct tide_block_entry entry = f->entries[i].entry;

        entry.tenant = tide_slice_str(f->entries[i].tenant);
        entry.name = tide_slice_str(f->entries[i].name);
        if (entry.shard == shard)
            sink->block(sink->context, &entry);
    }
    for (size_t i = 0; i < f->tombstone_count; i++)
        if (f->tombstones[i].shard == shard)
            tell_tombstone(&f->tombstones[i], sink);
    *index = f->index + 1;
    pthread_mutex_unlock(&f->lock);
    return TIDE_OK;
}

static void entry_add(struct fake_catalog *f, const struct tide_block_entry *entry, uint64_t index)
{
    struct fake_entry *to = &f->entries[f->entry_count++];

    assert_true(f->entry_count <= ENTRIES_MAX);
    to->entry = *entry;
    to->entry.index = index;
    snprintf(to->tenant, sizeof(to->tenant), "%.*s", TIDE_SLICE_ARGS(entry->tenant));
    snprintf(to->name, sizeof(to->name), "%.*s", TIDE_SLICE_ARGS(entry->name));
}

static struct fake_entry *entry_find(struct fake_catalog *f, struct tide_slice name)
{
    for (size_t i = 0; i < f->entry_count; i++)
        if (tide_slice_eq(tide_slice_str(f->entries[i].name), name))
            return &f->entries[i];
    return NULL;
}

static bool has_rows(const struct fake_entry *entry)
{
    return tide_level_resolution_ms(entry->entry.level) > 0;
}

static bool is_made_of(const struct fake_entry *rows, const struct fake_entry *samples)
{
    return has_rows(rows) && !has_rows(samples) && rows->entry.index == samples->entry.index &&
           strcmp(rows->tenant, samples->tenant) == 0;
}

/* The store of the shard's owner, who removes unused objects. Here this happens at once. */
static struct tide_objects *owners;

/* Does the same as the catalog in ingester/src/shard/. */
static void entry_remove(struct fake_catalog *f, struct tide_slice name)
{
    struct fake_entry gone = *entry_find(f, name);

    for (size_t i = 0; i < f->entry_count;) {
        const bool rows = is_made_of(&f->entries[i], &gone);

        if (rows)
            assert_int_equal(__real_tide_objects_remove(owners, f->entries[i].name, NULL), TIDE_OK);
        if (rows || strcmp(f->entries[i].name, gone.name) == 0)
            f->entries[i] = f->entries[--f->entry_count];
        else
            i++;
    }
}

static void entry_renew(struct fake_catalog *f, struct tide_slice name, uint64_t index)
{
    struct fake_entry *entry = entry_find(f, name);

    for (size_t i = 0; i < f->entry_count; i++)
        if (is_made_of(&f->entries[i], entry))
            f->entries[i].entry.index = index;
    entry->entry.index = index;
}

static enum tide_err replace_locked(struct fake_catalog *f, const Store__Replace *change)
{
    const struct tide_slice first = tide_proto_slice(change->names[0]);

    for (size_t i = 0; i < change->n_names; i++)
        if (entry_find(f, tide_proto_slice(change->names[i])) == NULL)
            return TIDE_ERR_CONFLICT;
    for (size_t i = 0; i < f->entry_count && change->n_with > 0; i++)
        if (f->entries[i].entry.index == change->seen &&
            tide_slice_eq(tide_slice_str(f->entries[i].tenant),
                          tide_proto_slice(change->with[0]->tenant)))
            return TIDE_ERR_CONFLICT;
    f->index += 2;
    if (change->n_names == 1 && change->n_with == 1 &&
        tide_slice_eq(first, tide_proto_slice(change->with[0]->name)) &&
        change->with[0]->skipped_resolutions == entry_find(f, first)->entry.skipped_resolutions) {
        entry_renew(f, first, change->seen);
        return TIDE_OK;
    }
    for (size_t i = 0; i < change->n_names; i++)
        entry_remove(f, tide_proto_slice(change->names[i]));
    for (size_t i = 0; i < change->n_with; i++) {
        struct tide_block_entry entry;

        assert_int_equal(tide_block_entry_from_message(change->with[i], &entry), TIDE_OK);
        entry_add(f, &entry, change->seen);
    }
    return TIDE_OK;
}

static enum tide_err fake_replace(void *context, uint32_t shard, const Store__Replace *change,
                                  struct tide_diag *diag)
{
    struct fake_catalog *f = context;
    enum tide_err err;

    (void)shard;
    if (step())
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "planted");
    pthread_mutex_lock(&f->lock);
    if (f->awaits_rival) {
        f->awaits_rival = false;
        while (entry_find(f, tide_proto_slice(change->names[0])) != NULL) {
            pthread_mutex_unlock(&f->lock);
            tide_clock_sleep_ms(1);
            pthread_mutex_lock(&f->lock);
        }
    }
    err = replace_locked(f, change);
    f->replaced += err == TIDE_OK;
    f->refused += err != TIDE_OK;
    pthread_mutex_unlock(&f->lock);
    if (step())
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "planted");
    for (size_t i = 0; err == TIDE_OK && i < change->n_names; i++) {
        const struct tide_slice gone = tide_proto_slice(change->names[i]);
        char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];

        snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(gone));
        if (change->n_with > 0 && tide_slice_eq(tide_proto_slice(change->with[0]->name), gone))
            continue; /* It took its own place. */
        assert_int_equal(__real_tide_objects_remove(owners, name, diag), TIDE_OK);
    }
    return err;
}

/* ---- Life ---- */

static struct fake_catalog *shared_new(const char *folder)
{
    struct fake_catalog *f;
    char path[96];
    int fd;

    snprintf(path, sizeof(path), "%s/catalog", folder);
    fd = open(path, O_RDWR | O_CREAT, 0600);
    assert_true(fd >= 0);
    assert_int_equal(ftruncate(fd, sizeof(*f)), 0);
    f = mmap(NULL, sizeof(*f), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    assert_true(f != MAP_FAILED);
    close(fd);
    pthread_mutex_init(&f->lock, NULL);
    catalog_lock = &f->lock;
    f->not_led = SHARDS;
    return f;
}

struct world *world_new(uint64_t seed)
{
    struct world *w = test_calloc(1, sizeof(*w));
    struct tide_diag diag = {""};
    char store[96];

    w->random = seed * UINT64_C(0x9e3779b97f4a7c15) + 1;
    /* In memory where there is such a folder: there are thousands of syncs, and processes are
     * killed here, not machines. */
    snprintf(w->folder, sizeof(w->folder), "%s/tide_compactor.XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(w->folder));
    w->shared = shared_new(w->folder);
    w->catalog =
        (struct tide_catalog){w->shared, fake_shard_count, fake_list, fake_replace, NULL, NULL};
    snprintf(store, sizeof(store), "%s/store", w->folder);
    assert_int_equal(
        tide_objects_open(&(struct tide_objects_options){.url = store}, &w->objects, &diag),
        TIDE_OK);
    owners = w->objects;
    return w;
}

static void remove_all(const char *path)
{
    DIR *dir = opendir(path);
    const struct dirent *entry;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        char inner[1024];

        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        snprintf(inner, sizeof(inner), "%s/%s", path, entry->d_name);
        if (unlink(inner) != 0)
            remove_all(inner);
    }
    if (dir != NULL)
        closedir(dir);
    rmdir(path);
}

void world_free(struct world *w)
{
    tide_objects_close(w->objects);
    munmap(w->shared, sizeof(*w->shared));
    remove_all(w->folder);
    test_free(w);
}

/* ---- Bringing and deleting ---- */

struct world_series {
    char number[16];
    struct tide_label pairs[3];
};

static struct tide_labels labels_of(uint32_t series, struct world_series *out)
{
    snprintf(out->number, sizeof(out->number), "%u", (unsigned)series);
    out->pairs[0] = (struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("m")};
    out->pairs[1] =
        (struct tide_label){TIDE_SLICE("job"), series % 3 == 0 ? TIDE_SLICE("x") : TIDE_SLICE("y")};
    out->pairs[2] = (struct tide_label){TIDE_SLICE("series"), tide_slice_str(out->number)};
    return (struct tide_labels){out->pairs, 3};
}

/* The series in the order of tide_series_cmp(). */
static const uint32_t sorted[SERIES] = {0, 3, 6, 9, 1, 10, 11, 2, 4, 5, 7, 8};

static void model_add(uint64_t *place, double value)
{
    if (*place == 0 || tide_sample_wins(value, NULL, tide_value(*place), NULL))
        *place = tide_value_bits(value);
}

static enum tide_err series_bring(struct world *w, struct tide_block_builder *builder,
                                  uint32_t tenant, uint32_t series, unsigned first, unsigned end)
{
    struct world_series text;
    const struct tide_labels labels = labels_of(series, &text);
    const uint64_t one_in = 1 + draw(w, 4);
    int64_t times_ms[TICKS];
    double values[TICKS];
    size_t count = 0;
    enum tide_err err = tide_block_builder_series(
        builder, tide_labels_identity(tide_slice_str(tenants[tenant]), labels, SEED), labels, NULL);

    for (unsigned tick = first; tick < end; tick++) {
        if (draw(w, one_in) != 0)
            continue;
        times_ms[count] = START_MS + (int64_t)tick * TICK_MS;
        values[count] = (double)(1 + tick * series + (draw(w, 8) == 0));
        model_add(&w->model[tenant][series][tick], values[count]);
        count++;
    }
    if (err == TIDE_OK)
        err = tide_block_builder_add(
            builder,
            &(struct tide_series_samples){.times_ms = times_ms, .values = values, .count = count},
            NULL);
    return err;
}

struct tide_block_builder *world_builder(struct world *w, uint32_t tenant, uint32_t shard)
{
    const struct tide_block_builder_options options = {.tenant = tide_slice_str(tenants[tenant]),
                                                       .shard = shard,
                                                       .slice_ms = 48 * TICK_MS,
                                                       .identity_seed = SEED};
    struct tide_block_builder *builder;
    char path[96];

    snprintf(path, sizeof(path), "%s/brought", w->folder);
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    return builder;
}

bool world_publish(struct world *w, struct tide_block_builder *builder)
{
    struct tide_block_info info;
    struct tide_block_name name;
    struct tide_block_entry entry;
    char path[96];
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/brought", w->folder);
    err = tide_block_builder_finish(builder, &info, NULL);
    if (err == TIDE_END)
        return false;
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(tide_block_name_of(&info, &name, NULL), TIDE_OK);
    assert_int_equal(__real_tide_objects_put(w->objects, name.text, path, NULL), TIDE_OK);
    unlink(path);
    entry = tide_block_entry_of(&info, &name);
    pthread_mutex_lock(&w->shared->lock);
    w->shared->index += 2;
    entry_add(w->shared, &entry, w->shared->index);
    pthread_mutex_unlock(&w->shared->lock);
    return true;
}

bool world_bring(struct world *w, uint32_t tenant, uint32_t shard, unsigned first, unsigned end)
{
    struct tide_block_builder *builder = world_builder(w, tenant, shard);

    for (size_t i = 0; i < SERIES; i++)
        if (sorted[i] % SHARDS == shard && draw(w, 3) != 0)
            assert_int_equal(series_bring(w, builder, tenant, sorted[i], first, end), TIDE_OK);
    return world_publish(w, builder);
}

void world_bring_some(struct world *w, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const unsigned width = 1 + (unsigned)draw(w, UINT64_C(1) << draw(w, 10));
        const unsigned first = (unsigned)draw(w, TICKS - width);

        world_bring(w, (uint32_t)draw(w, TENANTS), (uint32_t)draw(w, SHARDS), first, first + width);
    }
}

void world_delete(struct world *w, uint32_t tenant, uint32_t series, unsigned first, unsigned end)
{
    struct fake_catalog *f = w->shared;

    pthread_mutex_lock(&f->lock);
    assert_true(f->tombstone_count < TOMBSTONES_MAX);
    f->tombstones[f->tombstone_count++] =
        (struct fake_tombstone){.index = f->index += 2,
                                .tenant = tenant,
                                .shard = series % SHARDS,
                                .series = series,
                                .min_ms = START_MS + (int64_t)first * TICK_MS,
                                .max_ms = START_MS + (int64_t)end * TICK_MS - 1};
    pthread_mutex_unlock(&f->lock);
    for (unsigned tick = first; tick < end; tick++)
        w->model[tenant][series][tick] = 0;
}

void world_share(struct world *w, struct tide_key_range keys)
{
    for (size_t i = 0; i < w->shared->entry_count; i++) {
        w->shared->entries[i].entry.share = TIDE_BLOCK_SHARE_WHOLE / 2;
        w->shared->entries[i].entry.keys = keys;
    }
    for (uint32_t tenant = 0; tenant < TENANTS; tenant++) {
        for (uint32_t series = 0; series < SERIES; series++) {
            struct world_series text;
            const struct tide_hash128 identity = tide_labels_identity(
                tide_slice_str(tenants[tenant]), labels_of(series, &text), SEED);

            if (!tide_keys_have(keys, tide_identity_key(identity)))
                memset(w->model[tenant][series], 0, sizeof(w->model[tenant][series]));
        }
    }
}

/* ---- Checking ---- */

/* The blocks of a tenant in a shard, opened. */
struct opened {
    struct tide_block *blocks[ENTRIES_MAX];
    struct tide_merge_input parts[ENTRIES_MAX];
    size_t count;
    uint64_t samples;
};

static void open_block(struct world *w, const struct fake_entry *entry, struct opened *o)
{
    const struct tide_select all = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_blob blob;
    struct tide_diag diag = {""};
    struct tide_block *block;

    assert_int_equal(__real_tide_objects_get(w->objects, entry->name, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_verify(block, &diag), TIDE_OK);
    assert_string_equal(tide_block_info(block)->tenant, entry->tenant);
    assert_int_equal(tide_block_info(block)->samples, entry->entry.samples);
    o->parts[o->count] = (struct tide_merge_input){.index = entry->entry.index,
                                                   .shard = entry->entry.shard,
                                                   .min_ms = entry->entry.min_ms,
                                                   .max_ms = entry->entry.max_ms};
    assert_int_equal(tide_block_select(block, &all, NULL, &o->parts[o->count].set), TIDE_OK);
    o->blocks[o->count++] = block;
    o->samples += entry->entry.samples;
}

struct tombstones {
    struct tide_tombstone all[TOMBSTONES_MAX];
    size_t count;
    struct tide_arena *arena;
};

static void tombstone_keep(void *context, const struct tide_tombstone *t)
{
    struct tombstones *to = context;
    struct tide_matcher *matcher = tide_arena_alloc(to->arena, sizeof(*matcher));

    assert_int_equal(tide_matcher_init(matcher, t->matchers[0].op, t->matchers[0].name,
                                       t->matchers[0].value, to->arena, NULL),
                     TIDE_OK);
    to->all[to->count] = *t;
    to->all[to->count++].matchers = matcher;
}

static uint64_t compare(struct world *w, uint32_t tenant, uint32_t shard,
                        struct tide_series_set *set)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_arena *arena = tide_arena_new(0);
    uint64_t found = 0, expected = 0;

    for (uint32_t series = shard; series < SERIES; series += SHARDS)
        for (unsigned tick = 0; tick < TICKS; tick++)
            expected += w->model[tenant][series][tick] != 0;
    for (size_t i = 0; i < set->count; i++) {
        const struct tide_series_samples *s;
        struct tide_labels labels;
        unsigned long series;
        char number[16];

        assert_int_equal(set->ops->labels(set, i, arena, &labels), TIDE_OK);
        snprintf(number, sizeof(number), "%.*s",
                 TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE("series"))));
        series = strtoul(number, NULL, 10);
        assert_int_equal(set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        s = &batch.series[0];
        for (size_t k = 0; k < s->count; k++) {
            const int64_t tick = (s->times_ms[k] - START_MS) / TICK_MS;

            assert_int_equal(tide_value_bits(s->values[k]), w->model[tenant][series][tick]);
        }
        found += s->count;
    }
    assert_int_equal(found, expected);
    tide_batch_end(&batch);
    tide_arena_free(arena);
    tide_arena_free(batch.arena);
    return found;
}

/* Compares one tenant's samples in a shard; returns the number of extra samples in the blocks. */
static uint64_t check_tenant(struct world *w, uint32_t tenant, uint32_t shard)
{
    struct opened *o = test_calloc(1, sizeof(*o));
    struct tombstones tombstones = {.arena = tide_arena_new(0)};
    const struct tide_catalog_sink sink = {.context = &tombstones, .tombstone = tombstone_keep};
    struct tide_merge_options options = {.tenant = tide_slice_str(tenants[tenant]),
                                         .identity_seed = SEED};
    struct tide_series_set *set;
    uint64_t more;

    for (size_t i = 0; i < w->shared->entry_count; i++) {
        const struct fake_entry *entry = &w->shared->entries[i];

        if (entry->entry.shard == shard && strcmp(entry->tenant, tenants[tenant]) == 0 &&
            !has_rows(entry))
            open_block(w, entry, o);
    }
    for (size_t i = 0; i < w->shared->tombstone_count; i++)
        if (w->shared->tombstones[i].shard == shard)
            tell_tombstone(&w->shared->tombstones[i], &sink);
    options.tombstones = tombstones.all;
    options.tombstone_count = tombstones.count;
    assert_int_equal(tide_merge_sets(&options, o->parts, o->count, &set), TIDE_OK);
    more = o->samples - compare(w, tenant, shard, set);
    set->ops->free(set);
    for (size_t i = 0; i < o->count; i++)
        tide_block_unref(o->blocks[i]);
    tide_arena_free(tombstones.arena);
    test_free(o);
    return more;
}

void world_check(struct world *w)
{
    for (uint32_t tenant = 0; tenant < TENANTS; tenant++)
        for (uint32_t shard = 0; shard < SHARDS; shard++)
            check_tenant(w, tenant, shard);
}

static unsigned block_range(int64_t ts_ms)
{
    return (unsigned)((ts_ms - START_MS) / TICK_MS) / WEEKS_TICKS;
}

/* A key for where it belongs. */
static unsigned place_of(const struct fake_entry *e)
{
    const unsigned at = block_range(e->entry.min_ms);

    assert_int_equal(at, block_range(e->entry.max_ms));
    return (at * SHARDS + e->entry.shard) * TENANTS + (strcmp(e->tenant, tenants[0]) == 0);
}

void world_check_merged(struct world *w)
{
    for (size_t i = 0; i < w->shared->entry_count; i++) {
        for (size_t k = 0; k < i && !has_rows(&w->shared->entries[i]); k++)
            if (!has_rows(&w->shared->entries[k]))
                assert_int_not_equal(place_of(&w->shared->entries[i]),
                                     place_of(&w->shared->entries[k]));
    }
    for (uint32_t tenant = 0; tenant < TENANTS; tenant++)
        for (uint32_t shard = 0; shard < SHARDS; shard++)
            assert_int_equal(check_tenant(w, tenant, shard), 0);
}

/* Returns the number of samples that were downsampled. */
static double rows_count(struct world *w, const struct fake_entry *entry)
{
    struct opened *o = test_calloc(1, sizeof(*o));
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    double count = 0;

    open_block(w, entry, o);
    assert_int_equal(tide_downsampled_set(o->parts[0].set, TIDE_DOWNSAMPLE_SUM, &set), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    for (size_t i = 0; i < batch.count; i++)
        for (size_t k = 0; k < batch.series[i].count; k++)
            count += tide_samples_raw(&batch.series[i], k);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_block_unref(o->blocks[0]);
    test_free(o);
    return count;
}

void world_check_rows(struct world *w)
{
    const struct fake_entry *entries = w->shared->entries;

    for (size_t i = 0; i < w->shared->entry_count; i++) {
        int64_t lengths_ms = 0;

        for (size_t k = 0; k < w->shared->entry_count && !has_rows(&entries[i]); k++) {
            if (!is_made_of(&entries[k], &entries[i]))
                continue;
            lengths_ms += tide_level_resolution_ms(entries[k].entry.level);
            assert_int_equal(entries[k].entry.min_ms, entries[i].entry.min_ms);
            assert_int_equal(entries[k].entry.max_ms, entries[i].entry.max_ms);
            assert_true(rows_count(w, &entries[k]) == (double)entries[i].entry.samples);
        }
        for (size_t k = 0; k < entries[i].entry.skipped_resolutions; k++)
            lengths_ms += tide_resolutions_ms[k];
        if (!has_rows(&entries[i]))
            assert_int_equal(lengths_ms, tide_resolutions_ms[0] + tide_resolutions_ms[1]);
    }
}

void world_expire_samples(struct world *w)
{
    struct fake_catalog *f = w->shared;

    for (size_t i = 0; i < f->entry_count;) {
        if (has_rows(&f->entries[i])) {
            i++;
            continue;
        }
        assert_int_equal(__real_tide_objects_remove(owners, f->entries[i].name, NULL), TIDE_OK);
        f->entries[i] = f->entries[--f->entry_count];
    }
}

bool world_has(struct world *w, const char *name)
{
    return entry_find(w->shared, tide_slice_str(name)) != NULL;
}

struct orphans {
    struct fake_catalog *catalog;
    size_t count;
};

static bool orphan_count(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct orphans *o = context;

    (void)size;
    (void)modified_ms;
    o->count += entry_find(o->catalog, tide_slice_str(name)) == NULL;
    return true;
}

size_t world_orphans(struct world *w)
{
    struct orphans o = {w->shared, 0};

    assert_int_equal(tide_objects_list(w->objects, "", orphan_count, &o, NULL), TIDE_OK);
    return o.count;
}

size_t world_temp_files(const struct world *w)
{
    char path[96];
    DIR *dir;
    size_t count = 0;
    const struct dirent *entry;

    snprintf(path, sizeof(path), "%s/temp", w->folder);
    dir = opendir(path);
    while (dir != NULL && (entry = readdir(dir)) != NULL)
        count += entry->d_name[0] != '.' && strcmp(entry->d_name, "LOCK") != 0;
    if (dir != NULL)
        closedir(dir);
    return count;
}

/* ---- Compactors ---- */

static bool yes(void *context)
{
    (void)context;
    return true;
}

struct tide_compactor *world_compactor(struct world *w, const char *temp, uint64_t bytes_per_s)
{
    struct tide_compactor *compactor;
    struct tide_diag diag = {""};
    char path[96];

    snprintf(path, sizeof(path), "%s/%s", w->folder, temp);
    assert_int_equal(
        tide_compactor_new(
            &(struct tide_compactor_options){.catalog = &w->catalog,
                                             .objects = w->objects,
                                             .identity_seed = SEED,
                                             .signals.of[TIDE_SIGNAL_METRICS] = &world_signal,
                                             .temp_dir = path,
                                             .threads = w->threads,
                                             .downsamples = w->downsamples ? yes : NULL,
                                             .bytes_per_s = bytes_per_s},
            &compactor, &diag),
        TIDE_OK);
    return compactor;
}

void world_merge_all(struct world *w)
{
    struct tide_compactor *compactor = world_compactor(w, "temp", 0);
    struct tide_diag diag = {""};
    enum tide_err err = tide_compactor_compact_all(compactor, tide_clock_mono_ms() + 600000, &diag);

    if (err != TIDE_OK)
        print_message("%s: %s\n", tide_err_name(err), diag.text);
    assert_int_equal(err, TIDE_OK);
    tide_compactor_free(compactor);
}
