#include "support_toy_blocks.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/signal/block_name.h"

#include <stdio.h>
#include <stdlib.h>

#define RECORD_BYTES sizeof(struct toy_record)

uint32_t toy_shard_of(uint64_t key, uint32_t shard_count)
{
    return (uint32_t)(((key >> 32) * shard_count) >> 32);
}

static int by_key_and_time(const void *a, const void *b)
{
    const struct toy_record *x = a, *y = b;

    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    if (x->time_ms != y->time_ms)
        return x->time_ms < y->time_ms ? -1 : 1;
    return (x->value < y->value) - (x->value > y->value);
}

size_t toy_records_sort(struct toy_record *records, size_t count)
{
    size_t kept = 0;

    if (count > 0)
        qsort(records, count, RECORD_BYTES, by_key_and_time);
    for (size_t i = 0; i < count; i++)
        if (kept == 0 || records[i].key != records[kept - 1].key ||
            records[i].time_ms != records[kept - 1].time_ms)
            records[kept++] = records[i];
    return kept;
}

static struct toy_record *records_of(const struct tide_buf *buf)
{
    return (struct toy_record *)(void *)buf->ptr;
}

/* ---- Files: CRC-32C of the rest, tenant, shard, level, records ---- */

static void describe(const struct toy_record *records, size_t count, struct tide_block_entry *entry)
{
    entry->signal = TOY_SIGNAL;
    entry->series = entry->samples = count;
    entry->min_ms = INT64_MAX;
    entry->max_ms = INT64_MIN;
    for (size_t i = 0; i < count; i++) {
        entry->min_ms = records[i].time_ms < entry->min_ms ? records[i].time_ms : entry->min_ms;
        entry->max_ms = records[i].time_ms > entry->max_ms ? records[i].time_ms : entry->max_ms;
    }
}

enum tide_err toy_block_write(const char *path, const struct toy_record *records, size_t count,
                              struct tide_block_entry *entry)
{
    struct tide_buf body = {0}, file = {0};
    enum tide_err err;

    tide_buf_bytes(&body, entry->tenant);
    tide_buf_u32(&body, entry->shard);
    tide_buf_u32(&body, entry->level);
    tide_buf_add(&body, records, count * RECORD_BYTES);
    describe(records, count, entry);
    entry->tail_hash = tide_crc32c(0, tide_buf_view(&body));
    tide_buf_u32(&file, (uint32_t)entry->tail_hash);
    tide_buf_slice(&file, tide_buf_view(&body));
    entry->bytes = file.len;
    err = body.failed || file.failed ? TIDE_ERR_NO_MEMORY
                                     : tide_file_save(path, tide_buf_view(&file), NULL);
    tide_buf_deinit(&body);
    tide_buf_deinit(&file);
    return err;
}

/* Reads a block into *file, appends its records, and describes it. The tenant borrows from file. */
static enum tide_err load(struct tide_blob *blob, struct tide_buf *file, struct tide_buf *records,
                          struct tide_block_entry *entry, struct tide_diag *diag)
{
    const size_t first = records->len / RECORD_BYTES;
    const enum tide_err err = blob->read(blob->context, 0, (size_t)blob->size, file, diag);
    struct tide_reader r = tide_reader(tide_buf_view(file));
    bool intact;

    tide_blob_close(blob);
    *entry = (struct tide_block_entry){.tail_hash = tide_get_u32(&r), .bytes = file->len};
    if (err != TIDE_OK)
        return err;
    intact = entry->tail_hash == tide_crc32c(0, r.rest);
    entry->tenant = tide_get_bytes(&r);
    entry->shard = tide_get_u32(&r);
    entry->level = tide_get_u32(&r);
    if (!intact || r.failed || r.rest.len == 0 || r.rest.len % RECORD_BYTES != 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid toy block");
    tide_buf_slice(records, r.rest);
    if (!records->failed)
        describe(records_of(records) + first, r.rest.len / RECORD_BYTES, entry);
    return tide_buf_ok(records);
}

enum tide_err toy_block_read(struct tide_blob *blob, struct tide_buf *records,
                             struct tide_diag *diag)
{
    struct tide_buf file = {0};
    struct tide_block_entry entry;
    const enum tide_err err = load(blob, &file, records, &entry, diag);

    tide_buf_deinit(&file);
    return err;
}

static enum tide_err verify(struct tide_blob *blob, const struct tide_block_entry *entry,
                            uint64_t memory_bytes, struct tide_diag *diag)
{
    struct tide_buf file = {0}, records = {0};
    struct tide_block_entry found;
    enum tide_err err = load(blob, &file, &records, &found, diag);

    (void)memory_bytes;
    if (err == TIDE_OK && entry != NULL && entry->tail_hash != found.tail_hash)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "it is another toy block");
    tide_buf_deinit(&file);
    tide_buf_deinit(&records);
    return err;
}

static enum tide_err inspect(struct tide_blob *blob, uint64_t identity_seed,
                             struct tide_arena *arena, struct tide_block_entry *out,
                             struct tide_diag *diag)
{
    struct tide_buf file = {0}, records = {0};
    enum tide_err err = load(blob, &file, &records, out, diag);

    (void)identity_seed;
    out->keys = TIDE_KEYS_NONE;
    for (size_t i = 0; err == TIDE_OK && i < records.len / RECORD_BYTES; i++)
        out->keys = tide_keys_extend(out->keys, (uint32_t)(records_of(&records)[i].key >> 32));
    out->tenant = tide_arena_copy(arena, out->tenant);
    tide_buf_deinit(&file);
    tide_buf_deinit(&records);
    return err == TIDE_OK && out->tenant.ptr == NULL ? TIDE_ERR_NO_MEMORY : err;
}

/* ---- Rewriting ---- */

static bool is_deleted(const struct tide_block_input *input, const struct tide_block_entry *block,
                       int64_t time_ms)
{
    for (size_t i = 0; i < input->tombstone_count; i++) {
        const struct tide_tombstone *t = &input->tombstones[i];

        if (t->shard == block->shard && t->index > block->index && t->min_ms <= time_ms &&
            time_ms <= t->max_ms)
            return true;
    }
    return false;
}

/* Gets the sorted records of all blocks that are not deleted. */
static enum tide_err merge(const struct tide_block_input *input, struct tide_buf *records,
                           const struct tide_block_entry **bad, struct tide_diag *diag)
{
    for (const struct tide_block_entry *e = input->entries; e < input->entries + input->count;
         e++) {
        size_t kept = records->len / RECORD_BYTES;
        struct tide_blob blob;
        enum tide_err err = input->open(input->context, e, &blob, diag);

        if (err == TIDE_OK)
            err = toy_block_read(&blob, records, diag);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND)
            *bad = e;
        if (err != TIDE_OK)
            return err;
        for (size_t i = kept; i < records->len / RECORD_BYTES; i++)
            if (tide_keys_have(tide_block_keys(e), (uint32_t)(records_of(records)[i].key >> 32)) &&
                !is_deleted(input, e, records_of(records)[i].time_ms))
                records_of(records)[kept++] = records_of(records)[i];
        records->len = kept * RECORD_BYTES;
    }
    records->len =
        toy_records_sort(records_of(records), records->len / RECORD_BYTES) * RECORD_BYTES;
    return TIDE_OK;
}

/* Writes a block unless there are no records. A downsampled one keeps the times of the entry. */
static enum tide_err emit(const struct tide_block_output *output, int64_t number,
                          struct tide_block_entry entry, struct tide_buf *records,
                          struct tide_diag *diag)
{
    const struct tide_block_entry wanted = entry;
    char path[TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX + 32];
    enum tide_err err = tide_buf_ok(records);

    if (err != TIDE_OK || records->len == 0)
        return err;
    snprintf(path, sizeof(path), "%s-%lld", output->temp_prefix, (long long)number);
    err = toy_block_write(path, records_of(records), records->len / RECORD_BYTES, &entry);
    records->len = 0;
    if (tide_level_resolution_ms(entry.level) > 0) {
        entry.min_ms = wanted.min_ms;
        entry.max_ms = wanted.max_ms;
    }
    return err == TIDE_OK ? output->add(output->context, &entry, path, diag) : err;
}

/* Returns an entry with the tenant and shard of the first block, and the times of all. */
static struct tide_block_entry union_of(const struct tide_block_input *input)
{
    struct tide_block_entry all = {.tenant = input->entries[0].tenant,
                                   .shard = input->entries[0].shard,
                                   .min_ms = input->entries[0].min_ms,
                                   .max_ms = INT64_MIN};

    for (size_t i = 0; i < input->count; i++) {
        all.max_ms = input->entries[i].max_ms > all.max_ms ? input->entries[i].max_ms : all.max_ms;
        all.level = input->entries[i].level > all.level ? input->entries[i].level : all.level;
    }
    return all;
}

static void downsample(struct tide_buf *records)
{
    struct toy_record *r = records_of(records);
    size_t kept = 0;

    for (size_t i = 0; i < records->len / RECORD_BYTES; i++) {
        r[i].time_ms -= r[i].time_ms % TOY_RESOLUTION_MS;
        if (kept > 0 && r[kept - 1].key == r[i].key && r[kept - 1].time_ms == r[i].time_ms)
            r[kept - 1].value += r[i].value;
        else
            r[kept++] = r[i];
    }
    records->len = kept * RECORD_BYTES;
}

/* Times must not be negative. */
static enum tide_err compact(const struct tide_compaction *c, const struct tide_block_entry **bad,
                             struct tide_diag *diag)
{
    struct tide_block_entry entry = union_of(&c->input);
    struct tide_buf records = {0}, part = {0};
    enum tide_err err = merge(&c->input, &records, bad, diag);

    if (err == TIDE_OK && c->kind == TIDE_COMPACTION_ERASE &&
        records.len / RECORD_BYTES == c->input.entries[0].samples)
        err = TIDE_END;
    if (c->kind == TIDE_COMPACTION_DOWNSAMPLE) {
        downsample(&records);
        entry.level = tide_resolution_level(TOY_RESOLUTION_MS);
    } else if (tide_level_resolution_ms(entry.level) == 0) {
        entry.level++;
    }
    for (int64_t range = entry.min_ms / TIDE_BLOCK_RANGE_MS;
         err == TIDE_OK && range <= entry.max_ms / TIDE_BLOCK_RANGE_MS; range++) {
        for (size_t i = 0; i < records.len / RECORD_BYTES; i++)
            if (records_of(&records)[i].time_ms / TIDE_BLOCK_RANGE_MS == range)
                tide_buf_add(&part, &records_of(&records)[i], RECORD_BYTES);
        err = emit(&c->output, range, entry, &part, diag);
    }
    tide_buf_deinit(&records);
    tide_buf_deinit(&part);
    return err;
}

static bool can_downsample(int64_t min_ms, int64_t max_ms)
{
    return min_ms >= 0 && max_ms >= min_ms;
}

static enum tide_err reshard(const struct tide_reshard *r, struct tide_diag *diag)
{
    const struct tide_routing *routing = &r->sharding.routing;
    struct tide_block_entry entry = union_of(&r->input);
    struct tide_buf records = {0}, part = {0};
    const struct tide_block_entry *bad;
    enum tide_err err = merge(&r->input, &records, &bad, diag);

    entry.tenant = r->tenant;
    if (tide_level_resolution_ms(entry.level) == 0)
        entry.level = 0;
    for (entry.shard = 0; err == TIDE_OK && entry.shard < routing->shard_count; entry.shard++) {
        for (size_t i = 0; i < records.len / RECORD_BYTES; i++)
            if (tide_routing_shard(routing, tide_tenant_hash(r->tenant),
                                   (uint32_t)(records_of(&records)[i].key >> 32)) == entry.shard)
                tide_buf_add(&part, &records_of(&records)[i], RECORD_BYTES);
        err = emit(&r->output, entry.shard, entry, &part, diag);
    }
    tide_buf_deinit(&records);
    tide_buf_deinit(&part);
    return err;
}

const struct tide_block_ops toy_block_ops = {.verify = verify,
                                             .compact = compact,
                                             .can_downsample = can_downsample,
                                             .reshard = reshard,
                                             .inspect = inspect};
