#include "tide/logmodel/entry.h"

struct tide_logs_entry tide_logs_batch_entry(const struct tide_logs_batch *batch, size_t i)
{
    struct tide_logs_entry entry = {.time_ns = batch->times_ns[i]};

    if (batch->lines != NULL)
        entry.line = (struct tide_slice){batch->lines + batch->line_offsets[i],
                                         tide_logs_line_bytes(batch, i)};
    if (batch->metadata != NULL)
        entry.metadata =
            (struct tide_slice){batch->metadata + batch->metadata_offsets[i],
                                batch->metadata_offsets[i + 1] - batch->metadata_offsets[i]};
    return entry;
}

uint64_t tide_logs_stream_hash(struct tide_labels stream)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < stream.count; i++)
        hash = tide_hash64(stream.pairs[i].value, tide_hash64(stream.pairs[i].name, hash));
    return hash;
}

uint64_t tide_logs_entry_hash(const struct tide_logs_entry *entry, uint64_t stream_hash)
{
    return tide_hash64(entry->metadata, tide_hash64(entry->line, stream_hash));
}

bool tide_logs_metadata_get(struct tide_slice metadata, struct tide_slice name,
                            struct tide_slice *out)
{
    struct tide_reader reader = tide_reader(metadata);

    for (struct tide_label pair; tide_logs_metadata_next(&reader, &pair);)
        if (tide_slice_eq(pair.name, name)) {
            *out = pair.value;
            return true;
        }
    return false;
}

bool tide_logs_hints_need_metadata(const struct tide_logs_hints *hints, struct tide_labels stream)
{
    for (size_t i = 0; i < hints->metadata_name_count; i++) {
        const struct tide_slice name = hints->metadata_names[i];

        /* Metadata can replace a label of the stream only under a name with the suffix. */
        if (tide_labels_get(stream, name).len == 0 ||
            tide_slice_ends(name, TIDE_SLICE(TIDE_LOGS_EXTRACTED)))
            return true;
    }
    return hints->needs_all_metadata;
}
