/* The log lines of unit tests: reads input_streams, and stores them. */
#include "files/yaml_fields_private.h"
#include "test_file_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/logchunk/push.h"

#define EVERY_MS_DEFAULT 1000

/* ---- Reading ---- */

static enum tide_err read_entry(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"time", tide_yaml_duration, offsetof(struct tide__test_entry, time_ms)},
        {"line", tide_yaml_string, offsetof(struct tide__test_entry, line)},
        {"metadata", tide_yaml_labels, offsetof(struct tide__test_entry, metadata)},
        {"count", tide_yaml_number, offsetof(struct tide__test_entry, count)},
        {"every", tide_yaml_duration, offsetof(struct tide__test_entry, every_ms)},
    };
    struct tide__test_entry *entry = out;
    enum tide_err err;

    *entry = (struct tide__test_entry){.count = 1, .every_ms = EVERY_MS_DEFAULT};
    err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), entry);
    if (err == TIDE_OK && entry->every_ms == 0)
        return tide_yaml_fail(yaml, node, "every must be above 0, since equal entries count once");
    if (err == TIDE_OK && entry->count > TIDE_YAML_DURATION_MS_MAX / entry->every_ms)
        return tide_yaml_fail(yaml, node, "the entries span more than five years");
    return err;
}

struct stream_node {
    struct tide_slice labels;
    const struct yaml_node_s *entries;
};

enum tide_err tide__test_stream_read(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"labels", tide_yaml_string, offsetof(struct stream_node, labels)},
        {"entries", tide_yaml_node, offsetof(struct stream_node, entries)},
    };
    struct stream_node from = {.entries = NULL};
    struct tide__test_stream *stream = out;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 2, &from);

    if (err == TIDE_OK && from.labels.len > 0)
        err = tide__test_labels_parse(yaml, node, from.labels, &stream->labels);
    if (err == TIDE_OK && stream->labels.count == 0)
        return tide_yaml_fail(yaml, node, "an item of input_streams needs labels");
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.entries, read_entry, sizeof(*stream->entries),
                              (void **)&stream->entries, &stream->entry_count);
    return err;
}

/* ---- Storing ---- */

struct pusher {
    const struct tide_push_sink *sink;
    struct tide_slice tenant;
    struct tide_logs_push_stream stream;
    struct tide_logs_builder *builder;
};

static enum tide_err flush(struct pusher *p)
{
    struct tide_buf bytes = {0};
    const enum tide_err err =
        tide_logs_push_encode(p->tenant, tide_clock_wall_ms(), &p->stream, p->builder, &bytes);

    if (err == TIDE_OK)
        return tide__push_one(p->sink, p->tenant, p->stream.key, &bytes);
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err add_entries(struct pusher *p, const struct tide__test_entry *from,
                                 int64_t start_ms)
{
    struct tide_buf metadata = {0};
    enum tide_err err;

    for (size_t i = 0; i < from->metadata.count; i++) {
        tide_buf_bytes(&metadata, from->metadata.pairs[i].name);
        tide_buf_bytes(&metadata, from->metadata.pairs[i].value);
    }
    err = tide_buf_ok(&metadata);
    for (uint32_t i = 0; i < from->count && err == TIDE_OK; i++) {
        const struct tide_logs_entry entry = {
            .time_ns = (start_ms + from->time_ms + i * from->every_ms) * TIDE_NS_PER_MS,
            .line = from->line,
            .metadata = tide_buf_view(&metadata)};

        err = tide_logs_builder_add(p->builder, 0, &entry);
        if (err == TIDE_OK && tide_logs_builder_bytes(p->builder) >= tide_knobs.log_chunk_bytes)
            err = flush(p);
    }
    tide_buf_deinit(&metadata);
    return err;
}

enum tide_err tide__test_stream_push(const struct tide__test_stream *stream,
                                     const struct tide__appender *store, struct tide_slice tenant,
                                     int64_t start_ms)
{
    const struct tide_hash128 identity =
        tide_labels_identity(tenant, stream->labels, store->identity_seed);
    struct pusher p = {.sink = store->sink, .tenant = tenant, .builder = tide_logs_builder_new()};
    struct tide_buf labels = {0};
    enum tide_err err;

    tide_labels_pack(stream->labels, &labels);
    p.stream = (struct tide_logs_push_stream){.key = tide_identity_key(identity),
                                              .labels = tide_buf_view(&labels)};
    err = p.builder == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&labels);
    for (size_t i = 0; i < stream->entry_count && err == TIDE_OK; i++)
        err = add_entries(&p, &stream->entries[i], start_ms);
    if (err == TIDE_OK && tide_logs_builder_bytes(p.builder) > 0)
        err = flush(&p);
    tide_logs_builder_free(p.builder);
    tide_buf_deinit(&labels);
    return err;
}
