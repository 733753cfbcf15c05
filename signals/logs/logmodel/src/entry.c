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
