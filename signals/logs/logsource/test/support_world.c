#include "support_world.h"

#include "support_predicates.h"

#include "support_labels.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/logchunk/push.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Records take memory from the C library, so that only the code under test can run out. */
void records_add(struct records *records, struct record record)
{
    struct tide_logs_entry *entry = &record.entry;
    uint8_t *text = malloc(entry->line.len + entry->metadata.len + 1);

    if (records->count == records->capacity) {
        records->capacity = 2 * records->capacity + 16;
        records->of = realloc(records->of, records->capacity * sizeof(record));
    }
    if (entry->line.len > 0)
        memcpy(text, entry->line.ptr, entry->line.len);
    if (entry->metadata.len > 0)
        memcpy(text + entry->line.len, entry->metadata.ptr, entry->metadata.len);
    entry->line.ptr = text;
    entry->metadata.ptr = text + entry->line.len;
    records->of[records->count++] = record;
}

void records_deinit(struct records *records)
{
    for (size_t i = 0; i < records->count; i++)
        free((void *)records->of[i].entry.line.ptr);
    free(records->of);
    *records = (struct records){.of = NULL};
}

/* ---- The object store ---- */

static enum tide_err object_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    struct world_object *object = context;

    if (offset > object->bytes.len || len > object->bytes.len - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "beyond the end");
    object->world->reads++;
    object->world->read_bytes += len;
    tide_buf_add(out, object->bytes.ptr + offset, len);
    if (!out->failed && object->damaged_at != 0 && object->damaged_at - offset < len)
        out->ptr[out->len - len + (object->damaged_at - offset)] ^= 1;
    return tide_buf_ok(out);
}

static bool object_try_other_copy(void *context, uint64_t *size)
{
    struct world_object *object = context;

    *size = object->bytes.len;
    if (object->has_other_copy)
        object->damaged_at = 0;
    return object->has_other_copy;
}

static enum tide_err object_get(struct tide_objects *objects, const char *name,
                                struct tide_blob *out, struct tide_diag *diag)
{
    struct world *world = (struct world *)objects;
    struct world_object *object = &world->stored[strtoul(name + 1, NULL, 10)];

    if (object->is_missing)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "no such object");
    world->opens++;
    *out = (struct tide_blob){.context = object,
                              .size = object->bytes.len,
                              .read = object_read,
                              .try_other_copy = object_try_other_copy,
                              .remote = world->is_remote};
    return TIDE_OK;
}

static enum tide_err input_open(void *context, const struct tide_block_entry *entry,
                                struct tide_blob *out, struct tide_diag *diag)
{
    return object_get(context, (const char *)entry->name.ptr, out, diag);
}

struct tide_blob world_blob(struct world *world, const struct tide_block_entry *entry)
{
    struct tide_blob blob = {.size = 0};

    assert_int_equal(input_open(world, entry, &blob, NULL), TIDE_OK);
    return blob;
}

/* Stores a file, and lists it. */
static enum tide_err block_add(void *context, const struct tide_block_entry *entry,
                               const char *path, struct tide_diag *diag)
{
    struct world *world = context;
    struct world_object *object = &world->stored[world->stored_count];
    struct tide_block_entry *listed = &world->blocks[world->block_count];
    const char *name = tide_arena_printf(world->arena, "b%zu", world->stored_count);
    struct tide_blob blob;
    enum tide_err err;

    assert_true(++world->stored_count < WORLD_ITEMS_MAX);
    object->world = world;
    err = tide_file_read(path, SIZE_MAX / 2, &object->bytes, diag);
    assert_int_equal(unlink(path), 0);
    if (err != TIDE_OK || name == NULL)
        return TIDE_ERR_NO_MEMORY;
    *listed = *entry;
    listed->tenant = TENANT;
    listed->name = tide_slice_str(name);
    listed->index = world->index;
    world->block_count++;
    blob = world_blob(world, listed);
    return tide_logs_block_ops.verify(&blob, listed, 0, diag);
}

/* ---- The world ---- */

struct world *world_new(uint32_t shard_count)
{
    static const struct tide_objects_backend backend = {.get = object_get};
    struct world *world = calloc(1, sizeof(*world));

    world->objects.kind = &backend;
    world->sharding = (struct tide_sharding){7, tide_routing_initial(shard_count)};
    assert_int_equal(tide_split_table_new(&world->splits), TIDE_OK);
    world->key_mask = UINT32_MAX;
    world->arena = tide_arena_new(0);
    snprintf(world->dir, sizeof(world->dir), "/tmp/tide-logsource-XXXXXX");
    assert_non_null(mkdtemp(world->dir));
    snprintf(world->path, sizeof(world->path), "%s/block", world->dir);
    world_cool(world, 16u << 20);
    return world;
}

void world_free(struct world *world)
{
    tide_open_blocks_free(world->open);
    for (size_t i = 0; i < world->stored_count; i++)
        tide_buf_deinit(&world->stored[i].bytes);
    for (size_t i = 0; i < world->index_count; i++)
        tide_push_indexes_deinit(&world->indexes[i]);
    records_deinit(&world->model);
    tide_split_table_free(world->splits);
    tide_arena_free(world->arena);
    assert_int_equal(rmdir(world->dir), 0); /* No file is left. */
    free(world);
}

void world_cool(struct world *world, uint64_t cache_bytes)
{
    tide_open_blocks_free(world->open);
    assert_int_equal(
        tide_open_blocks_new(&tide_logs_block_format, &world->objects, cache_bytes, &world->open),
        TIDE_OK);
    world->opens = world->reads = world->read_bytes = 0;
}

struct stream_labels {
    char pod[16], service[16];
    struct tide_label pairs[3];
};

static struct tide_labels labels_of(uint32_t stream, struct stream_labels *room)
{
    snprintf(room->pod, sizeof(room->pod), "p%u", stream);
    snprintf(room->service, sizeof(room->service), "s%u", stream % 5);
    room->pairs[0] = label_of("pod", room->pod);
    room->pairs[1] = label_of("service_name", room->service);
    room->pairs[2] = label_of("user", "u1");
    return (struct tide_labels){room->pairs, stream == 0 ? 3 : 2};
}

struct tide_labels world_labels(struct tide_arena *arena, uint32_t stream)
{
    return labels_of(stream, tide_arena_alloc(arena, sizeof(struct stream_labels)));
}

struct tide_matcher world_matcher(struct world *world, enum tide_match_op op, const char *name,
                                  const char *value)
{
    struct tide_matcher matcher;

    assert_int_equal(tide_matcher_init(&matcher, op, tide_slice_str(name), tide_slice_str(value),
                                       world->arena, NULL),
                     TIDE_OK);
    assert_int_not_equal(matcher.kind, TIDE_MATCH_REGEX); /* It would have to be released. */
    return matcher;
}

static void shard_push(struct world *world, uint32_t shard, const struct record *records,
                       size_t count, const struct tide_logs_push_stream *streams)
{
    struct tide_logs_builder *builder = tide_logs_builder_new();
    struct tide_logs_push push;
    struct tide_buf bytes = {0};

    for (size_t i = 0; i < count; i++)
        if (streams[records[i].stream].count == shard)
            assert_int_equal(tide_logs_builder_add(builder, records[i].stream, &records[i].entry),
                             TIDE_OK);
    if (tide_logs_builder_bytes(builder) > 0) {
        assert_int_equal(tide_logs_push_encode(TENANT, 0, streams, builder, &bytes), TIDE_OK);
        assert_int_equal(tide_logs_push_read(tide_buf_view(&bytes), &push, NULL), TIDE_OK);
        assert_true(world->push_count < WORLD_ITEMS_MAX &&
                    world->index_count < 4 * WORLD_ITEMS_MAX);
        world->pushes[world->push_count++] =
            (struct tide_logs_head_push){tide_arena_copy(world->arena, tide_buf_view(&bytes)),
                                         ++world->index,
                                         push.min_ns,
                                         push.max_ns,
                                         shard,
                                         &world->indexes[world->index_count++]};
    }
    tide_buf_deinit(&bytes);
    tide_logs_builder_free(builder);
}

void world_push(struct world *world, const struct record *records, size_t count)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_logs_push_stream *streams;
    struct tide_buf packed = {0};
    uint32_t last = 0;

    for (size_t i = 0; i < count; i++)
        last = records[i].stream > last ? records[i].stream : last;
    streams = calloc(last + 1, sizeof(*streams));
    for (size_t i = 0; i < count; i++) {
        struct tide_logs_push_stream *stream = &streams[records[i].stream];
        struct stream_labels room;
        struct tide_labels labels;
        struct tide_hash128 identity;

        records_add(&world->model, records[i]);
        if (stream->labels.len > 0)
            continue;
        labels = labels_of(records[i].stream, &room);
        identity = tide_labels_identity(TENANT, labels, world->sharding.identity_seed);
        packed.len = 0;
        tide_labels_pack(labels, &packed);
        stream->labels = tide_arena_copy(arena, tide_buf_view(&packed));
        stream->key = tide_identity_key(identity) & world->key_mask;
        /* Encoding ignores the count, so it can hold the shard. */
        stream->count = tide_routing_shard(&world->sharding.routing, tide_tenant_hash(TENANT),
                                           tide_identity_key(identity));
    }
    for (uint32_t shard = 0; shard < world->sharding.routing.shard_count; shard++)
        shard_push(world, shard, records, count, streams);
    tide_buf_deinit(&packed);
    tide_arena_free(arena);
    free(streams);
}

void world_delete(struct world *world, struct tide_tombstone t)
{
    struct records *model = &world->model;
    size_t kept = 0;

    t.signal = TIDE_SIGNAL_LOGS;
    t.tenant = TENANT;
    t.index = ++world->index;
    for (t.shard = 0; t.shard < world->sharding.routing.shard_count; t.shard++) {
        assert_true(world->tombstone_count < WORLD_ITEMS_MAX);
        world->tombstones[world->tombstone_count++] = t;
        world->head_tombstones[world->head_tombstone_count++] = t;
    }
    for (size_t i = 0; i < model->count; i++) {
        const struct record *r = &model->of[i];
        const int64_t time_ms = tide_logs_ms(r->entry.time_ns);
        struct stream_labels room;

        if (time_ms >= t.min_ms && time_ms <= t.max_ms &&
            tide_matchers_match(t.matchers, t.matcher_count, labels_of(r->stream, &room)) &&
            tide_tombstone_hits_line(&t, r->entry.line))
            free((void *)r->entry.line.ptr);
        else
            model->of[kept++] = *r;
    }
    model->count = kept;
}

/* ---- Flushes and compactions ---- */

static enum tide_err upload(const struct tide_flush *flush, const struct tide_block_entry *entry,
                            struct tide_diag *diag)
{
    return block_add(flush->context, entry, flush->path, diag);
}

enum tide_err world_flush(struct world *world, uint32_t shard, size_t push_count)
{
    const struct tide_logs_select all = {.tenant = TENANT, .end_ns = INT64_MAX};
    const struct tide_flush flush = {
        .shard = shard, .path = world->path, .upload = upload, .context = world};
    const size_t blocks_before = world->block_count;
    struct tide_logs_view *view;
    size_t kept = 0, left = push_count;
    enum tide_err err = tide_logs_view_new(&(struct tide_logs_view_options){.select = &all}, &view);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < world->push_count && left > 0; i++) {
        if (world->pushes[i].shard == shard) {
            tide_logs_view_add_push(view, &world->pushes[i]);
            left--;
        }
    }
    for (size_t i = 0; i < world->head_tombstone_count; i++)
        tide_logs_view_add_tombstone(view, &world->head_tombstones[i]);
    world->index++;
    err = tide_logs_view_flush(view, &flush, NULL);
    if (err != TIDE_OK) {
        world->block_count = blocks_before;
        return err;
    }
    for (size_t i = 0; i < world->push_count; i++) {
        if (world->pushes[i].shard == shard && push_count > 0)
            push_count--;
        else
            world->pushes[kept++] = world->pushes[i];
    }
    world->push_count = kept;
    return TIDE_OK;
}

static int by_start(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;

    return (x->min_ms > y->min_ms) - (x->min_ms < y->min_ms);
}

static struct tide_block_input input_of(struct world *world, struct tide_block_entry *entries,
                                        size_t count)
{
    qsort(entries, count, sizeof(*entries), by_start);
    world->index++;
    return (struct tide_block_input){entries,
                                     count,
                                     world->tombstones,
                                     world->tombstone_count,
                                     world,
                                     input_open,
                                     world->sharding.identity_seed};
}

enum tide_err world_compact(struct world *world, uint64_t blocks, enum tide_compaction_kind kind,
                            uint64_t memory_bytes, struct tide_diag *diag)
{
    const size_t before = world->block_count;
    struct tide_block_entry entries[64];
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_compaction compaction = {.kind = kind,
                                         .output = {world->path, world, block_add},
                                         .memory_bytes = memory_bytes,
                                         .limits = &limits};
    const struct tide_block_entry *bad = NULL;
    size_t count = 0, kept = 0;
    enum tide_err err;

    for (size_t i = 0; i < before && i < 64; i++)
        if (blocks >> i & 1)
            entries[count++] = world->blocks[i];
    compaction.input = input_of(world, entries, count);
    err = tide_logs_block_ops.compact(&compaction, &bad, diag);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(bad != NULL, err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND);
    if (bad != NULL) {
        const struct world_object *object =
            &world->stored[strtoul((const char *)bad->name.ptr + 1, NULL, 10)];

        assert_true(object->damaged_at != 0 || object->is_missing);
    }
    if (err != TIDE_OK) {
        world->block_count = before;
        return err;
    }
    for (size_t i = 0; i < world->block_count; i++)
        if (i >= before || i >= 64 || (blocks >> i & 1) == 0)
            world->blocks[kept++] = world->blocks[i];
    world->block_count = kept;
    return TIDE_OK;
}

void world_split(struct world *world, uint32_t parent, uint32_t key)
{
    struct tide_routing *routing = &world->sharding.routing;
    const uint32_t child = routing->shard_count, tenant_hash = tide_tenant_hash(TENANT);
    const size_t block_count = world->block_count, tombstone_count = world->tombstone_count;
    struct tide_shard_range low, high;

    assert_int_equal(world->push_count, 0);
    tide_split_table_add(world->splits, child,
                         (struct tide_split){parent, tide_position(tenant_hash, key)});
    routing->splits = world->splits;
    routing->shard_count++;
    low = tide_routing_range(routing, parent);
    high = tide_routing_range(routing, child);
    for (size_t i = 0; i < block_count; i++) {
        struct tide_block_entry *old = &world->blocks[i], *copy;

        if (old->shard != parent)
            continue;
        old->share = TIDE_BLOCK_SHARE_WHOLE / 2;
        old->keys = tide_shard_range_keys(&low, tenant_hash);
        copy = &world->blocks[world->block_count++];
        *copy = *old;
        copy->shard = child;
        copy->keys = tide_shard_range_keys(&high, tenant_hash);
        copy->name = tide_slice_str(
            tide_arena_printf(world->arena, "%s-%u", (const char *)old->name.ptr, child));
    }
    for (size_t i = 0; i < tombstone_count; i++) {
        if (world->tombstones[i].shard != parent)
            continue;
        world->tombstones[world->tombstone_count] = world->tombstones[i];
        world->tombstones[world->tombstone_count++].shard = child;
    }
}

void world_reshard(struct world *world, struct tide_sharding sharding)
{
    struct tide_reshard reshard = {
        .output = {world->path, world, block_add}, .tenant = TENANT, .sharding = sharding};
    struct tide_block_entry *entries = malloc(sizeof(world->blocks));

    for (uint32_t shard = 0; shard < world->sharding.routing.shard_count; shard++)
        assert_int_equal(world_flush(world, shard, SIZE_MAX), TIDE_OK);
    memcpy(entries, world->blocks, sizeof(world->blocks));
    reshard.input = input_of(world, entries, world->block_count);
    world->block_count = 0;
    if (reshard.input.count > 0)
        assert_int_equal(tide_logs_block_ops.reshard(&reshard, NULL), TIDE_OK);
    world->sharding = sharding;
    world->key_mask = UINT32_MAX;
    world->tombstone_count = world->head_tombstone_count = 0;
    free(entries);
}

/* ---- Reading ---- */

struct tide_logs_view *world_view(struct world *world, struct tide_logs_select *select)
{
    const struct tide_logs_view_options options = {.select = select, .blocks = world->open};
    const struct tide_catalog_sink *catalog;
    struct tide_logs_view *view;

    select->tenant = TENANT;
    if (tide_logs_view_new(&options, &view) != TIDE_OK)
        return NULL;
    catalog = tide_logs_view_catalog(view);
    for (size_t i = 0; i < world->block_count; i++)
        catalog->block(catalog->context, &world->blocks[i]);
    for (size_t i = 0; i < world->tombstone_count; i++)
        catalog->tombstone(catalog->context, &world->tombstones[i]);
    for (size_t i = 0; i < world->push_count; i++)
        tide_logs_view_add_push(
            view, &world->pushes[world->adds_oldest_first ? i : world->push_count - 1 - i]);
    for (size_t i = 0; i < world->head_tombstone_count; i++)
        tide_logs_view_add_tombstone(view, &world->head_tombstones[i]);
    return view;
}

struct collecting {
    const struct tide_logs_select *select;
    struct records *out;
    int64_t bound_ns;
};

static enum tide_err batch_collect(void *context, const struct tide_logs_batch *batch)
{
    const struct collecting *c = context;
    const struct tide_slice pod = tide_labels_get(batch->stream, TIDE_SLICE("pod"));
    struct stream_labels room;
    uint32_t stream = 0;

    for (size_t i = 1; i < pod.len; i++)
        stream = 10 * stream + (uint32_t)(pod.ptr[i] - '0');
    assert_true(tide_labels_eq(batch->stream, labels_of(stream, &room)));
    for (size_t i = 0; i < batch->count; i++) {
        const int64_t time_ns = batch->times_ns[i];

        assert_true(c->select->backward ? time_ns <= c->bound_ns : time_ns >= c->bound_ns);
        assert_true(i == 0 || time_ns >= batch->times_ns[i - 1]);
        assert_true(batch->lines == NULL || batch->lines[batch->line_offsets[i + 1] - 1] == '\n');
        records_add(c->out,
                    (struct record){stream, tide_logs_batch_entry(batch, i), batch->sequence, i});
    }
    return TIDE_OK;
}

enum tide_err world_scan(struct world *world, struct tide_logs_select select, struct records *out,
                         struct tide_diag *diag)
{
    struct tide_logs_view *view = world_view(world, &select);
    struct collecting c = {&select, out, select.backward ? INT64_MAX : 0};
    struct tide_logs_scan scan;
    struct tide_logs_part part;
    void *scratch = NULL;
    enum tide_err err = view == NULL ? TIDE_ERR_NO_MEMORY : tide_logs_view_scan(view, &scan, diag);

    if (err != TIDE_OK)
        return err;
    while (err == TIDE_OK && (err = scan.next(scan.state, &part, diag)) == TIDE_OK) {
        assert_true(select.backward ? part.bound_ns <= c.bound_ns : part.bound_ns >= c.bound_ns);
        c.bound_ns = part.bound_ns;
        err = scan.read(scan.state, &part, &scratch, batch_collect, &c, diag);
    }
    scan.close(scan.state);
    scan.scratch_free(scratch);
    return err == TIDE_END ? TIDE_OK : err;
}

static int by_arrival(const void *a, const void *b)
{
    const struct record *x = a, *y = b;

    if (x->stream != y->stream)
        return x->stream < y->stream ? -1 : 1;
    if (x->entry.time_ns != y->entry.time_ns)
        return x->entry.time_ns < y->entry.time_ns ? -1 : 1;
    if (x->sequence != y->sequence)
        return x->sequence < y->sequence ? -1 : 1;
    return (x->row > y->row) - (x->row < y->row);
}

static bool satisfies_hints(const struct record *record, const struct tide_logs_hints *hints)
{
    struct stream_labels room;
    struct tested_entry tested = {labels_of(record->stream, &room), record->entry};

    return tide_predicate_test(hints->predicate, entry_leaf_test, &tested) != TIDE_TRUTH_NO;
}

/* Returns the selected records of the model, sorted and without duplicates. They are borrowed. */
static struct record *model_select(const struct world *world, const struct tide_logs_select *select,
                                   size_t *count)
{
    struct record *all = calloc(world->model.count + 1, sizeof(*all));
    size_t n = 0;

    for (size_t i = 0; i < world->model.count; i++) {
        const struct record *r = &world->model.of[i];
        struct stream_labels room;

        if (r->entry.time_ns >= select->start_ns && r->entry.time_ns < select->end_ns &&
            (select->matcher_count == 0 ||
             tide_matchers_match(select->matchers, select->matcher_count,
                                 labels_of(r->stream, &room))) &&
            satisfies_hints(r, &select->hints))
            all[n++] = (struct record){r->stream, r->entry, i, 0};
    }
    qsort(all, n, sizeof(*all), by_arrival);
    *count = 0;
    for (size_t i = 0; i < n; i++) {
        bool is_new = true;

        for (size_t k = *count; k > 0 && all[k - 1].stream == all[i].stream &&
                                all[k - 1].entry.time_ns == all[i].entry.time_ns;
             k--)
            is_new &= !tide_slice_eq(all[k - 1].entry.line, all[i].entry.line) ||
                      !tide_slice_eq(all[k - 1].entry.metadata, all[i].entry.metadata);
        if (is_new)
            all[(*count)++] = all[i];
    }
    return all;
}

size_t world_expect(struct world *world, struct tide_logs_select select)
{
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_diag diag = {""};
    struct records got = {.of = NULL};
    size_t count, n = 0;
    struct record *wanted = model_select(world, &select, &count);

    select.limits = &limits;
    if (world_scan(world, select, &got, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(limits.memory_bytes, 0);
    if (got.count > 0)
        qsort(got.of, got.count, sizeof(*got.of), by_arrival);
    for (const struct record *r = got.of; n <= count && r != NULL && r < got.of + got.count; r++) {
        assert_true(r == got.of || by_arrival(r - 1, r) < 0); /* The order has no ties. */
        if (!satisfies_hints(r, &select.hints))
            continue;
        assert_true(n < count);
        assert_int_equal(r->stream, wanted[n].stream);
        assert_int_equal(r->entry.time_ns, wanted[n].entry.time_ns);
        assert_true(!select.hints.needs_lines ||
                    tide_slice_eq(r->entry.line, wanted[n].entry.line));
        assert_true(!select.hints.needs_all_metadata ||
                    tide_slice_eq(r->entry.metadata, wanted[n].entry.metadata));
        n++;
    }
    assert_int_equal(n, count);
    records_deinit(&got);
    free(wanted);
    return count;
}
