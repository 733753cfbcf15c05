#include "tide/model/concat.h"

#include "tide/base/mem.h"

static void parts_free(struct tide_series_set **parts, size_t part_count)
{
    for (size_t i = 0; i < part_count; i++)
        parts[i]->ops->free(parts[i]);
    tide_mem_free(parts);
}

enum tide_err tide_concat_init(struct tide_concat *joined, struct tide_series_set **parts,
                               size_t part_count)
{
    size_t *starts = tide_mem_array(part_count + 1, sizeof(*starts));

    if (starts == NULL) {
        parts_free(parts, part_count);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < part_count; i++)
        starts[i + 1] = starts[i] + parts[i]->count;
    joined->set.count = starts[part_count];
    joined->parts = parts;
    joined->starts = starts;
    joined->part_count = part_count;
    return TIDE_OK;
}

void tide_concat_deinit(struct tide_concat *joined)
{
    parts_free(joined->parts, joined->part_count);
    tide_mem_free(joined->starts);
}

/* The search is linear, because there are only a few parts. */
size_t tide_concat_locate(const struct tide_concat *joined, size_t *i)
{
    size_t part = 0;

    while (*i >= joined->starts[part + 1])
        part++;
    *i -= joined->starts[part];
    return part;
}

static struct tide_series_set *part_of(struct tide_series_set *set, size_t *i)
{
    const struct tide_concat *joined = (const struct tide_concat *)set;

    return joined->parts[tide_concat_locate(joined, i)];
}

enum tide_err tide_concat_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct tide_series_set *part = part_of(set, &i);

    return part->ops->labels(part, i, arena, out);
}

struct tide_slice tide_concat_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    struct tide_series_set *part = part_of(set, &i);

    return part->ops->label(part, i, name);
}

enum tide_err tide_concat_label_values(struct tide_series_set *set, size_t first, size_t count,
                                       struct tide_slice name, struct tide_slice *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        size_t at = first + done;
        struct tide_series_set *part = part_of(set, &at);

        here = part->count - at < count - done ? part->count - at : count - done;
        err = tide_series_label_values(part, at, here, name, out + done);
    }
    return err;
}

/* Reads series of several parts. Each part is read by itself, and the results are copied together.
 */
static enum tide_err read_across(struct tide_series_set *set, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide_batch piece = {.arena = tide_arena_new(0)};
    size_t done = 0;
    enum tide_err err = TIDE_OK;

    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (piece.arena == NULL || batch->series == NULL)
        err = TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && done < count) {
        size_t at = first + done;
        struct tide_series_set *part = part_of(set, &at);
        size_t here = part->count - at < count - done ? part->count - at : count - done;

        err = part->ops->read(part, at, here, mint_ms, maxt_ms, &piece);
        if (err == TIDE_OK)
            err = tide_batch_copy(batch, done, &piece);
        done += here;
    }
    tide_arena_free(piece.arena);
    return err;
}

enum tide_err tide_concat_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    size_t at = first;
    struct tide_series_set *part = part_of(set, &at);

    if (at + count > part->count)
        return read_across(set, first, count, mint_ms, maxt_ms, batch);
    return part->ops->read(part, at, count, mint_ms, maxt_ms, batch);
}

enum tide_err tide_concat_count(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        size_t at = first + done;
        struct tide_series_set *part = part_of(set, &at);

        here = part->count - at < count - done ? part->count - at : count - done;
        err = part->ops->count == NULL
                  ? TIDE_ERR_UNSUPPORTED
                  : part->ops->count(part, at, here, mint_ms, maxt_ms, size, diag);
    }
    return err;
}
