/* Concatenates series sets. A caller embeds a struct tide_concat as the first member of its own
 * set, and uses the functions below in its table of operations. */
#ifndef TIDE_MODEL_CONCAT_H
#define TIDE_MODEL_CONCAT_H

#include "tide/model/source.h"

struct tide_concat {
    struct tide_series_set set; /* The first member. Its ops are the caller's. */
    struct tide_series_set **parts;
    /* The index of the first series of each part, and at the end the number of all series. */
    size_t *starts;
    size_t part_count;
};

/* Sets all fields except set.ops. Takes ownership of parts, which come from tide_mem; after an
 * error they are freed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_concat_init(struct tide_concat *joined,
                                                 struct tide_series_set **parts, size_t part_count);
/* Frees the parts. */
void tide_concat_deinit(struct tide_concat *joined);
/* Returns the number of the part with series *i, and sets *i to its index there. */
size_t tide_concat_locate(const struct tide_concat *joined, size_t *i);

/* For struct tide_series_set_ops. */
enum tide_err tide_concat_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out);
struct tide_slice tide_concat_label(struct tide_series_set *set, size_t i, struct tide_slice name);
enum tide_err tide_concat_label_values(struct tide_series_set *set, size_t first, size_t count,
                                       struct tide_slice name, struct tide_slice *out);
enum tide_err tide_concat_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch);
enum tide_err tide_concat_count(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag);

#endif
