/* Splits a head at a key: encodes the streams of a push that stay. */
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

/* Implements tide_push_cut_fn. */
static enum tide_err cut(void *context, struct tide_slice bytes, struct tide_buf *out)
{
    const struct split *split = context;
    struct tide_logs_push push;
    struct tide_logs_push_stream *streams;
    enum tide_err err = tide_logs_push_read(bytes, &push, NULL);

    if (err != TIDE_OK)
        return err;
    streams = tide_mem_array(push.stream_count + 1, sizeof(*streams));
    err = streams == NULL ? TIDE_ERR_NO_MEMORY : copy_entries(split, &push, streams);
    if (err == TIDE_OK)
        err = tide_logs_push_encode(push.tenant, push.clock_ms, streams, split->builder, out);
    tide_mem_free(streams);
    return err;
}

enum tide_err tide__log_head_split(void *head, uint32_t key, bool upper)
{
    struct split split = {key, upper, tide_logs_decoder_new(), tide_logs_builder_new()};
    const enum tide_err err = split.decoder == NULL || split.builder == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide_push_head_split(head, key, upper, cut, &split);

    tide_logs_builder_free(split.builder);
    tide_logs_decoder_free(split.decoder);
    return err;
}
