/* Concatenates the series sets of several shards, and keeps the shards pinned while they are read.
 */
#include "ingest_private.h"

#include "tide/base/mem.h"
#include "tide/model/concat.h"

/* The sets of all shards. */
struct shards_set {
    struct tide_concat joined;
    struct tide_pinned pinned; /* The shard states that the parts read. */
};

static void shards_free(struct tide_series_set *set)
{
    struct shards_set *shards = (struct shards_set *)set;

    tide_concat_deinit(&shards->joined);
    tide_pinned_release(&shards->pinned);
    tide_mem_free(shards);
}

static uint32_t shards_order_key(const struct tide_series_set *set, size_t i)
{
    const struct tide_concat *joined = (const struct tide_concat *)set;
    const struct tide_series_set *part = joined->parts[tide_concat_locate(joined, &i)];

    return part->ops->order_key(part, i);
}

static enum tide_err shards_sort(struct tide_series_set *set)
{
    const struct tide_concat *joined = (const struct tide_concat *)set;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < joined->part_count; i++)
        err = joined->parts[i]->ops->sort(joined->parts[i]);
    return err;
}

static enum tide_err shards_reorder(struct tide_series_set *set, const uint32_t *order)
{
    const struct tide_concat *joined = (const struct tide_concat *)set;
    uint32_t *own = tide_mem_alloc(set->count * sizeof(*own));
    enum tide_err err = own == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t part = 0; err == TIDE_OK && part < joined->part_count; part++) {
        for (size_t i = joined->starts[part]; i < joined->starts[part + 1]; i++) {
            if (order[i] < joined->starts[part] || order[i] >= joined->starts[part + 1])
                err = TIDE_ERR_UNSUPPORTED;
            own[i] = order[i] - (uint32_t)joined->starts[part];
        }
    }
    for (size_t i = 0; err == TIDE_OK && i < joined->part_count; i++)
        err = joined->parts[i]->ops->reorder(joined->parts[i], own + joined->starts[i]);
    tide_mem_free(own);
    return err;
}

static enum tide_err shards_hashes(struct tide_series_set *set, size_t first, size_t count,
                                   uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    const struct tide_concat *joined = (const struct tide_concat *)set;
    enum tide_err err = TIDE_OK;

    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        size_t at = first + done;
        struct tide_series_set *part = joined->parts[tide_concat_locate(joined, &at)];

        here = part->count - at < count - done ? part->count - at : count - done;
        err = part->ops->hashes(part, at, here, seed, keys == NULL ? NULL : keys + done,
                                fingerprints == NULL ? NULL : fingerprints + done);
    }
    return err;
}

static const struct tide_series_set_ops shards_ops = {.labels = tide_concat_labels,
                                                      .label = tide_concat_label,
                                                      .label_values = tide_concat_label_values,
                                                      .read = tide_concat_read,
                                                      .free = shards_free,
                                                      .order_key = shards_order_key,
                                                      .sort = shards_sort,
                                                      .reorder = shards_reorder,
                                                      .hashes = shards_hashes,
                                                      .count = tide_concat_count};

enum tide_err tide__series_set_join(struct tide_series_set **parts, size_t part_count,
                                    struct tide_pinned *pinned, struct tide_series_set **out)
{
    struct shards_set *shards = tide_mem_new(sizeof(*shards));
    struct tide_concat joined = {.set.ops = &shards_ops};
    enum tide_err err = tide_concat_init(&joined, parts, part_count);

    if (err == TIDE_OK && shards == NULL) {
        tide_concat_deinit(&joined);
        err = TIDE_ERR_NO_MEMORY;
    }
    if (err != TIDE_OK) {
        tide_mem_free(shards);
        tide_pinned_release(pinned);
        return err;
    }
    *shards = (struct shards_set){joined, *pinned};
    *out = &shards->joined.set;
    return TIDE_OK;
}
