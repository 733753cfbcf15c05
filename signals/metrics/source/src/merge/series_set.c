/* The merged set: its inputs, their tombstones, and the labels of its series. */
#include "merge_private.h"

#include "tide/base/mem.h"

#include <stdatomic.h>
#include <stdlib.h>

static struct tide__merge *merge_of(struct tide_series_set *set)
{
    return (struct tide__merge *)set; /* base is its first member. */
}

enum tide_err tide__merge_table_grow(struct tide__merge *merge, size_t rows, size_t words)
{
    enum tide_err err =
        tide_query_memory_grow(&merge->memory, (void **)&merge->starts, &merge->start_capacity,
                               rows + 1, sizeof(*merge->starts));

    if (err == TIDE_OK)
        err = tide_query_memory_grow(&merge->memory, (void **)&merge->words, &merge->word_capacity,
                                     words, sizeof(*merge->words));
    return err;
}

/* ---- The set ---- */

/* Returns the word of the input that the labels of series i are taken from. That is the last input
 * that has the series, because heads and recent blocks are most likely in memory. */
static const struct tide__merge_word *first_input_of(const struct tide__merge *merge, size_t i)
{
    const struct tide__merge_word *word = &merge->words[merge->starts[i / 64 + 1] - 1];

    while (!tide__merge_has(word, i))
        word--;
    return word;
}

static enum tide_err merge_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    const struct tide__merge_word *home = first_input_of(merge_of(set), i);
    struct tide_series_set *input = merge_of(set)->inputs[home->input].set;

    return input->ops->labels(input, tide__merge_rank(home, i % 64), arena, out);
}

/* Gets the values for the series of one row whose bits are set, with one call for each input. */
static enum tide_err row_label_values(const struct tide__merge *merge, size_t row, uint64_t wanted,
                                      struct tide_slice name, struct tide_slice *out)
{
    const unsigned base = (unsigned)__builtin_ctzll(wanted);
    enum tide_err err = TIDE_OK;

    for (size_t k = merge->starts[row + 1]; err == TIDE_OK && wanted != 0;) {
        const struct tide__merge_word *word = &merge->words[--k];
        const uint64_t mine = word->has & wanted;
        struct tide_slice values[64];
        unsigned low, high;
        size_t from, n = 0;

        if (mine == 0)
            continue;
        low = (unsigned)__builtin_ctzll(mine);
        high = 64 - (unsigned)__builtin_clzll(mine);
        from = tide__merge_rank(word, low);
        err = tide_series_label_values(merge->inputs[word->input].set, from,
                                       tide__merge_rank(word, high) - from, name, values);
        for (uint64_t has = word->has & tide__merge_bits(low, high); err == TIDE_OK && has != 0;
             has &= has - 1, n++)
            if ((has & -has & mine) != 0)
                out[(unsigned)__builtin_ctzll(has) - base] = values[n];
        wanted &= ~mine;
    }
    return err;
}

static enum tide_err merge_label_values(struct tide_series_set *set, size_t first, size_t count,
                                        struct tide_slice name, struct tide_slice *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = first; err == TIDE_OK && i < first + count; i = tide__merge_next_row(i))
        err = row_label_values(merge_of(set), i / 64, tide__merge_row_bits(i, first + count), name,
                               out + (i - first));
    return err;
}

static enum tide_err merge_count(struct tide_series_set *set, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                 struct tide_diag *diag)
{
    const struct tide__merge *merge = merge_of(set);
    struct tide__merge_ranges ranges;
    enum tide_err err = tide__merge_ranges_init(&ranges, merge);

    if (err == TIDE_OK)
        tide__merge_ranges_find(&ranges, merge, first, count);
    for (size_t i = 0; err == TIDE_OK && i < ranges.count; i++) {
        const struct tide__merge_range *range = &ranges.of[ranges.inputs[i]];
        struct tide_series_set *input = merge->inputs[ranges.inputs[i]].set;

        err = input->ops->count == NULL ? TIDE_ERR_UNSUPPORTED
                                        : input->ops->count(input, range->first, range->count,
                                                            mint_ms, maxt_ms, size, diag);
    }
    tide__merge_ranges_deinit(&ranges);
    return err;
}

static enum tide_err merge_sort(struct tide_series_set *set)
{
    struct tide__merge *merge = merge_of(set);

    if (merge->order == TIDE_MERGE_BY_IDENTITY)
        return TIDE_OK;
    tide__merge_prefetcher_reset(&merge->prefetcher); /* The series get other numbers. */
    return tide__merge_match(merge, TIDE_MERGE_BY_IDENTITY);
}

/* A set of one input has the same numbers as that input, whatever their order. */
static enum tide_err merge_reorder(struct tide_series_set *set, const uint32_t *order)
{
    struct tide__merge *merge = merge_of(set);

    if (merge->input_count != 1 || merge->inputs[0].set->ops->reorder == NULL)
        return TIDE_ERR_UNSUPPORTED;
    merge->order = TIDE_MERGE_ANY_ORDER;
    return merge->inputs[0].set->ops->reorder(merge->inputs[0].set, order);
}

static void merge_free(struct tide_series_set *set)
{
    struct tide__merge *merge = merge_of(set);

    if (merge == NULL)
        return;
    tide__merge_prefetcher_reset(&merge->prefetcher);
    pthread_mutex_destroy(&merge->prefetcher.lock);
    for (size_t i = 0; i < merge->input_count; i++)
        merge->inputs[i].set->ops->free(merge->inputs[i].set);
    for (size_t i = 0; i < merge->tombstone_count; i++)
        tide_tombstone_release(&merge->tombstones[i]);
    tide_mem_free(merge->inputs);
    tide_mem_free(merge->starts);
    tide_mem_free(merge->words);
    tide_query_memory_deinit(&merge->memory);
    tide_mem_free(merge);
}

static const struct tide_series_set_ops merge_ops = {
    .labels = merge_labels,
    .label_values = merge_label_values,
    .read = tide__merge_read,
    .free = merge_free,
    .sort = merge_sort,
    .reorder = merge_reorder,
    .count = merge_count,
};

/* ---- The inputs of a run ---- */

enum tide_err tide__merge_ranges_init(struct tide__merge_ranges *ranges,
                                      const struct tide__merge *merge)
{
    *ranges = (struct tide__merge_ranges){
        .of = tide_mem_array(merge->input_count, sizeof(*ranges->of)),
        .inputs = tide_mem_array(merge->input_count, sizeof(*ranges->inputs))};
    return ranges->of == NULL || ranges->inputs == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__merge_ranges_deinit(struct tide__merge_ranges *ranges)
{
    tide_mem_free(ranges->of);
    tide_mem_free(ranges->inputs);
}

void tide__merge_ranges_find(struct tide__merge_ranges *ranges, const struct tide__merge *merge,
                             size_t first, size_t count)
{
    while (ranges->count > 0)
        ranges->of[ranges->inputs[--ranges->count]].count = 0;
    for (size_t i = first; i < first + count; i = tide__merge_next_row(i)) {
        const uint64_t wanted = tide__merge_row_bits(i, first + count);

        for (size_t k = merge->starts[i / 64]; k < merge->starts[i / 64 + 1]; k++) {
            const struct tide__merge_word *word = &merge->words[k];
            struct tide__merge_range *range = &ranges->of[word->input];

            if ((word->has & wanted) == 0)
                continue;
            if (range->count == 0) {
                range->first = (uint32_t)tide__merge_rank(word, i % 64);
                ranges->inputs[ranges->count++] = word->input;
            }
            range->count += (uint32_t)__builtin_popcountll(word->has & wanted);
        }
    }
}

/* ---- Tombstones ---- */

/* Returns whether a tombstone concerns some input, and marks those. */
static bool mark_inputs(struct tide__merge *merge, const struct tide_tombstone *t)
{
    bool concerns_some = false;

    for (size_t i = 0; i < merge->input_count; i++)
        if (tide__merge_may_delete(t, &merge->inputs[i]))
            concerns_some = merge->inputs[i].has_tombstones = true;
    return concerns_some;
}

static enum tide_err tombstones_copy(struct tide__merge *merge,
                                     const struct tide_merge_options *options)
{
    const struct tide_tombstone **copies;
    enum tide_err err = TIDE_OK;

    if (options->tombstone_count == 0)
        return TIDE_OK;
    merge->memory.arena = tide_arena_new(0);
    if (merge->memory.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    merge->tombstones = tide_arena_new_array(merge->memory.arena, options->tombstone_count,
                                             sizeof(*merge->tombstones));
    copies = tide_arena_new_array(merge->memory.arena, options->tombstone_count,
                                  sizeof(const struct tide_tombstone *));
    if (merge->tombstones == NULL || copies == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < options->tombstone_count; i++) {
        const struct tide_tombstone *t = &options->tombstones[i];
        struct tide_tombstone *copy = &merge->tombstones[merge->tombstone_count];

        if (!tide_slice_eq(t->tenant, options->tenant) || !mark_inputs(merge, t))
            continue;
        err = tide_tombstone_copy(merge->memory.arena, t, copy);
        if (err == TIDE_OK)
            copies[merge->tombstone_count++] = copy;
    }
    if (err == TIDE_OK)
        err = tide__tombstone_index_init(copies, merge->tombstone_count, merge->memory.arena,
                                         &merge->tombstone_index);
    return err == TIDE_OK ? tide_query_memory_charge(&merge->memory, 0) : err;
}

/* ---- Downsampled inputs ---- */

static int compare_starts(const void *a, const void *b)
{
    const int64_t x = (*(struct tide__merge_input *const *)a)->min_ms,
                  y = (*(struct tide__merge_input *const *)b)->min_ms;

    return (x > y) - (x < y);
}

/* Finds the inputs whose downsampled data may override other inputs. */
static enum tide_err overrides_find(struct tide__merge *merge)
{
    struct tide__merge_input **inputs;
    bool downsampled = false;

    for (size_t i = 0; i < merge->input_count; i++)
        downsampled = downsampled || merge->inputs[i].precedence > 0;
    if (!downsampled)
        return TIDE_OK;
    inputs = tide_mem_array(merge->input_count, sizeof(struct tide__merge_input *));
    if (inputs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < merge->input_count; i++)
        inputs[i] = &merge->inputs[i];
    qsort(inputs, merge->input_count, sizeof(struct tide__merge_input *), compare_starts);
    for (size_t i = 0; i < merge->input_count; i++) {
        for (size_t k = i + 1; k < merge->input_count && inputs[k]->min_ms <= inputs[i]->max_ms;
             k++) {
            struct tide__merge_input *a = inputs[i], *b = inputs[k];

            if (a->precedence == b->precedence || a->min_key > b->max_key ||
                a->max_key < b->min_key)
                continue;
            (a->precedence > b->precedence ? a : b)->overrides = true;
            (a->precedence > b->precedence ? b : a)->overridden = true;
        }
    }
    tide_mem_free(inputs);
    return TIDE_OK;
}

/* ---- Life ---- */

/* Takes ownership of the inputs that have series, and frees the others. */
static enum tide_err inputs_take(struct tide__merge *merge, const struct tide_merge_input *inputs,
                                 size_t count)
{
    bool fits = count < UINT32_MAX; /* Numbers of inputs, and of their series, have 32 bits. */

    merge->inputs = tide_mem_array(count, sizeof(*merge->inputs));
    for (size_t i = 0; i < count; i++) {
        const bool known = inputs[i].min_ms != 0 || inputs[i].max_ms != 0;

        if (merge->inputs == NULL || inputs[i].set->count == 0) {
            inputs[i].set->ops->free(inputs[i].set);
            continue;
        }
        merge->inputs[merge->input_count++] = (struct tide__merge_input){
            .set = inputs[i].set,
            .index = inputs[i].index,
            .shard = inputs[i].shard,
            .omits_deleted = inputs[i].omits_deleted,
            .deleted_min_ms = inputs[i].deleted_min_ms,
            .deleted_max_ms = inputs[i].deleted_max_ms,
            .by_labels = inputs[i].by_labels,
            .present = inputs[i].present,
            .precedence = inputs[i].precedence,
            .stands_in = inputs[i].stands_in,
            .is_remote = inputs[i].is_remote,
            .min_key = inputs[i].min_key,
            .max_key = inputs[i].max_key == 0 ? UINT32_MAX : inputs[i].max_key,
            .keys = inputs[i].keys,
            .fingerprints = inputs[i].fingerprints,
            .resolution_ms = inputs[i].resolution_ms,
            .samples_max_ms = inputs[i].samples_max_ms,
            .min_ms = known ? inputs[i].min_ms : INT64_MIN,
            .max_ms = known ? inputs[i].max_ms : INT64_MAX};
        fits = fits && inputs[i].set->count < UINT32_MAX;
    }
    if (merge->inputs == NULL)
        return TIDE_ERR_NO_MEMORY;
    return fits ? TIDE_OK : TIDE_ERR_LIMIT;
}

static enum tide_err merge_build(struct tide__merge *merge, enum tide_merge_order order)
{
    enum tide_err err = overrides_find(merge);

    if (err == TIDE_OK)
        err = tide_query_memory_charge(&merge->memory, merge->input_count * sizeof(*merge->inputs));
    if (err == TIDE_OK)
        err = tide__merge_match(merge, order);
    for (size_t i = 0; i < merge->input_count; i++) /* They were borrowed. */
        tide__merge_hashes_forget(&merge->inputs[i]);
    return err;
}

enum tide_err tide_merge_sets(const struct tide_merge_options *options,
                              const struct tide_merge_input *inputs, size_t count,
                              struct tide_series_set **out)
{
    static _Atomic uint64_t sets;
    struct tide__merge *merge = tide_mem_new(sizeof(*merge) + options->tenant.len);
    bool filters = false;
    enum tide_err err;

    if (merge == NULL) {
        for (size_t i = 0; i < count; i++)
            inputs[i].set->ops->free(inputs[i].set);
        return TIDE_ERR_NO_MEMORY;
    }
    merge->base.ops = &merge_ops;
    merge->id = atomic_fetch_add_explicit(&sets, 1, memory_order_relaxed);
    merge->memory.limits = options->limits;
    merge->prefetcher.mint_ms = options->mint_ms;
    merge->prefetcher.maxt_ms = options->maxt_ms;
    merge->prefetcher.plans = !options->present;
    merge->prefetcher.is_active = options->is_cold && !options->present;
    pthread_mutex_init(&merge->prefetcher.lock, NULL);
    merge->identity_seed = options->identity_seed;
    merge->tenant = (struct tide_slice){merge->tenant_bytes, options->tenant.len};
    tide_copy(merge->tenant_bytes, options->tenant.ptr, options->tenant.len);
    err = inputs_take(merge, inputs, count);
    if (err == TIDE_OK)
        err = tombstones_copy(merge, options);
    for (size_t i = 0; options->present && i < merge->input_count; i++)
        filters = filters || !merge->inputs[i].present;
    if (err == TIDE_OK && merge->input_count == 1 && merge->tombstone_count == 0 && !filters) {
        *out = merge->inputs[0].set;
        merge->input_count = 0;
        merge_free(&merge->base);
        return TIDE_OK;
    }
    if (err == TIDE_OK)
        err = merge_build(merge, options->order);
    if (err != TIDE_OK) {
        merge_free(&merge->base);
        return err;
    }
    if (filters)
        return tide__merge_present(merge, options->mint_ms, options->maxt_ms, out);
    *out = &merge->base;
    return TIDE_OK;
}
