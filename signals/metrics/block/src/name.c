#include "tide/block/name.h"

struct tide_block_entry tide_block_entry_of(const struct tide_block_info *info,
                                            const struct tide_block_name *name)
{
    return (struct tide_block_entry){.shard = info->shard,
                                     .level = info->level,
                                     .tenant = tide_slice_str(info->tenant),
                                     .name = tide_slice_str(name == NULL ? "" : name->text),
                                     .min_ms = info->min_ms,
                                     .max_ms = info->max_ms,
                                     .bytes = info->bytes,
                                     .series = info->series,
                                     .samples = info->samples,
                                     .tail_hash = info->tail_hash};
}

enum tide_err tide_block_name_of(const struct tide_block_info *info, struct tide_block_name *out,
                                 struct tide_diag *diag)
{
    const struct tide_block_entry entry = tide_block_entry_of(info, NULL);

    return tide_block_name_new(&entry, out, diag);
}
