/* Encodes a push again if only some of its entries stay: for a split, or for a replay. */
#include "logingest_private.h"

#include "tide/base/mem.h"
#include "tide/signal/item_ids.h"

struct filter {
    struct tide_key_range keys;
    const struct tide_tombstone *const *tombstones;
    size_t tombstone_count;
    /* These are created when they are first needed. */
    struct tide_logs_decoder *decoder;
    struct tide_logs_builder *builder;
    struct tide_arena *arena;
};

static void filter_deinit(struct filter *filter)
{
    tide_logs_builder_free(filter->builder);
    tide_logs_decoder_free(filter->decoder);
    tide_arena_free(filter->arena);
}

static bool is_deleted(const struct filter *filter, uint32_t key, struct tide_labels stream,
                       const struct tide_logs_entry *entry)
{
    const int64_t time_ms = tide_logs_ms(entry->time_ns);

    for (size_t i = 0; i < filter->tombstone_count; i++) {
        const struct tide_tombstone *t = filter->tombstones[i];
        struct tide_item_id id = {.key = key, .time_ns = entry->time_ns};

        if (time_ms < t->min_ms || time_ms > t->max_ms ||
            !tide_matchers_match(t->matchers, t->matcher_count, stream) ||
            !tide_tombstone_hits_line(t, entry->line))
            continue;
        if (t->item_ids.len == 0)
            return true;
        id.hash = tide_logs_entry_hash(entry, tide_logs_stream_hash(stream));
        if (tide_item_ids_have(t->item_ids, id))
            return true;
    }
    return false;
}

/* Adds the entries that stay of run i to the builder. */
static enum tide_err copy_stream(const struct filter *filter, uint32_t i,
                                 const struct tide_logs_push_stream *stream)
{
    struct tide_reader packed = tide_reader(stream->labels);
    struct tide_logs_batch batch = {.count = 0};
    struct tide_labels labels = {.count = 0};
    enum tide_err err = TIDE_OK;

    tide_arena_reuse(filter->arena);
    if (filter->tombstone_count > 0)
        err = tide_labels_unpack(&packed, filter->arena, &labels);
    if (err == TIDE_OK)
        err = tide_logs_decoder_batch(filter->decoder, i, labels, 0, INT64_MAX, &batch, NULL);
    for (size_t k = 0; err == TIDE_OK && k < batch.count; k++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(&batch, k);

        if (!is_deleted(filter, stream->key, labels, &entry))
            err = tide_logs_builder_add(filter->builder, i, &entry);
    }
    return err;
}

/* Adds the entries that stay to the builder, and fills `streams`. */
static enum tide_err copy_entries(const struct filter *filter, const struct tide_logs_push *push,
                                  struct tide_logs_push_stream *streams)
{
    struct tide_reader reader = tide_reader(push->streams);
    size_t run_count = 0;
    enum tide_err err = tide_logs_decoder_open(filter->decoder, push->chunk, NULL, NULL);

    if (err == TIDE_OK)
        (void)tide_logs_decoder_runs(filter->decoder, &run_count);
    if (err == TIDE_OK && run_count != push->stream_count)
        err = TIDE_ERR_CORRUPT;
    for (uint32_t i = 0; err == TIDE_OK && tide_logs_push_next_stream(&reader, &streams[i]); i++)
        if (tide_keys_have(filter->keys, streams[i].key))
            err = copy_stream(filter, i, &streams[i]);
    return err;
}

/* Implements tide_push_cut_fn. */
static enum tide_err filter_push(void *context, struct tide_slice bytes, struct tide_buf *out)
{
    struct filter *filter = context;
    struct tide_logs_push push;
    struct tide_logs_push_stream *streams;
    enum tide_err err = tide_logs_push_read(bytes, &push, NULL);

    if (err != TIDE_OK)
        return err;
    if (filter->decoder == NULL) {
        filter->decoder = tide_logs_decoder_new();
        filter->builder = tide_logs_builder_new();
        filter->arena = tide_arena_new(0);
    }
    if (filter->decoder == NULL || filter->builder == NULL || filter->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    streams = tide_mem_array(push.stream_count + 1, sizeof(*streams));
    err = streams == NULL ? TIDE_ERR_NO_MEMORY : copy_entries(filter, &push, streams);
    if (err == TIDE_OK)
        err = tide_logs_push_encode(push.tenant, push.clock_ms, streams, filter->builder, out);
    tide_mem_free(streams);
    return err;
}

enum tide_err tide__log_head_split(void *head, uint32_t key, bool upper)
{
    struct filter filter = {.keys = {upper ? key : 0, upper ? UINT32_MAX : key - 1}};
    const enum tide_err err = tide_push_head_split(head, key, upper, filter_push, &filter);

    filter_deinit(&filter);
    return err;
}

enum tide_err tide__logs_import_record(void *context, struct tide_record_import *request)
{
    struct filter filter = {.keys = request->keys,
                            .tombstones = request->tombstones,
                            .tombstone_count = request->tombstone_count};
    const enum tide_err err = tide_push_heads_import_record(context, request, filter_push, &filter);

    filter_deinit(&filter);
    return err;
}
