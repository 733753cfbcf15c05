/* Hostile entries, and a model of what a chunk of them must give back. */
#ifndef TIDE_LOGCHUNK_SUPPORT_LOGCHUNK_H
#define TIDE_LOGCHUNK_SUPPORT_LOGCHUNK_H

#include "tide/logchunk/chunk.h"

#define MODEL_ENTRIES_MAX 400u

struct model {
    struct tide_arena *arena;
    struct model_entry {
        uint32_t stream;
        struct tide_logs_entry entry;
    } added[MODEL_ENTRIES_MAX], sorted[MODEL_ENTRIES_MAX]; /* `sorted` has no duplicates. */
    size_t added_count, sorted_count;
};

/* Returns entries in streams below 8. The result depends only on the arguments. */
struct model *model_new(uint64_t seed, size_t count);
void model_free(struct model *model);
enum tide_err model_add_all(const struct model *model, struct tide_logs_builder *builder);
/* Asserts that the open chunk has exactly the model's entries, ignoring its stream numbers. Returns
 * the first error of the decoder. */
enum tide_err model_compare(const struct model *model, struct tide_logs_decoder *decoder);

#endif
