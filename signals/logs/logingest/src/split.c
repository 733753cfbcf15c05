/* Splits a head at a key. Only pushes with streams on both sides of it are encoded again. */
#include "logingest_private.h"

#include "tide/base/mem.h"

struct split {
    uint32_t key;
    bool upper;
    struct tide_logs_decoder *decoder;
    struct tide_logs_builder *builder;
};

static bool keeps(const struct split *split, uint32_t key)
{
    return (key >= split->key) == split->upper;
}

/* Adds the entries of the streams that stay to the builder, and fills `streams`. */
static enum tide_err copy_entries(const struct split *split, const struct tide_logs_push *push,
                                  struct tide_logs_push_stream *streams)
{
    struct tide_reader reader = tide_reader(push->streams);
    size_t run_count = 0;
    enum tide_err err = tide_logs_decoder_open(split->decoder, push->chunk, NULL, NULL);

    if (err == TIDE_OK)
        (void)tide_logs_decoder_runs(split->decoder, &run_count);
    if (err == TIDE_OK && run_count != push->stream_count)
        err = TIDE_ERR_CORRUPT;
    for (uint32_t i = 0; err == TIDE_OK && tide_logs_push_next_stream(&reader, &streams[i]); i++) {
        struct tide_logs_batch batch = {.count = 0};

        if (keeps(split, streams[i].key))
            err = tide_logs_decoder_batch(split->decoder, i, (struct tide_labels){.count = 0}, 0,
                                          INT64_MAX, &batch, NULL);
        for (size_t k = 0; err == TIDE_OK && k < batch.count; k++) {
            const struct tide_logs_entry entry = tide_logs_batch_entry(&batch, k);

            err = tide_logs_builder_add(split->builder, i, &entry);
        }
    }
    return err;
}

/* Gets the part of a record that stays, with a reference for the caller; NULL if none does. */
static enum tide_err record_part(const struct split *split, struct record *record,
                                 struct record **out)
{
    struct tide_logs_push push = {.count = 0};
    struct tide_logs_push_stream *streams;
    struct tide_buf bytes = {0};
    enum tide_err err = record->kind == RECORD_PUSH
                            ? tide_logs_push_read(tide__record_bytes(record), &push, NULL)
                            : TIDE_OK;

    *out = NULL;
    if (err != TIDE_OK)
        return err;
    if (record->kind != RECORD_PUSH ||
        (keeps(split, push.keys.first) && keeps(split, push.keys.last))) {
        atomic_fetch_add_explicit(&record->refs, 1, memory_order_relaxed);
        *out = record;
        return TIDE_OK;
    }
    if (!keeps(split, push.keys.first) && !keeps(split, push.keys.last))
        return TIDE_OK;
    streams = tide_mem_array(push.stream_count + 1, sizeof(*streams));
    err = streams == NULL ? TIDE_ERR_NO_MEMORY : copy_entries(split, &push, streams);
    if (err == TIDE_OK)
        err = tide_logs_push_encode(push.tenant, push.clock_ms, streams, split->builder, &bytes);
    if (err == TIDE_OK)
        err = tide__record_read(RECORD_PUSH, tide_buf_view(&bytes), out);
    if (err == TIDE_OK)
        (*out)->sequence = record->sequence;
    tide_buf_deinit(&bytes);
    tide_mem_free(streams);
    return err;
}

static bool always(const struct record *record, const void *context)
{
    (void)record;
    (void)context;
    return true;
}

static enum tide_err refill(const struct split *split, const struct snapshot *before,
                            struct log_head *head)
{
    enum tide_err err = TIDE_OK;

    tide__log_head_drop(head, always, NULL);
    head->last_sequence = 0;
    for (size_t i = 0; err == TIDE_OK && i < before->count; i++) {
        struct record *part = NULL;

        if (before->records[i]->kind == RECORD_PUSH || head->count > 0)
            err = record_part(split, before->records[i], &part);
        if (part != NULL)
            err = tide__log_head_append(head, part, false);
    }
    head->last_sequence = before->last_sequence;
    return err;
}

enum tide_err tide__log_head_split(void *head, uint32_t key, bool upper)
{
    const struct split split = {key, upper, tide_logs_decoder_new(), tide_logs_builder_new()};
    struct snapshot before;
    enum tide_err err = tide__snapshot_take(head, NULL, &before);

    if (split.decoder == NULL || split.builder == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = refill(&split, &before, head);
    tide__snapshot_deinit(&before);
    tide_logs_builder_free(split.builder);
    tide_logs_decoder_free(split.decoder);
    return err;
}
