/* Omits the series of a merged set that have no sample in a time range. */
#include "merge_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/model/presence.h"

/* Series whose samples are looked for together; a multiple of 64. */
#define SLICE_SERIES 4096u

/* 64 series of the merged set. */
struct word {
    uint64_t present;
    size_t before; /* Series that are present in earlier words. */
};

struct listing {
    struct tide_series_set base;
    struct tide__merge *merge;
    int64_t mint_ms, maxt_ms;
    struct word *words;
    size_t word_count;
};

static struct listing *listing_of(struct tide_series_set *set)
{
    return (struct listing *)set; /* base is its first member. */
}

/* Returns the number that series i has in the merged set. */
static size_t number_of(const struct listing *listing, size_t i)
{
    size_t low = 0, high = listing->word_count;
    uint64_t present;

    TIDE_SEARCH(low, high, mid, listing->words[mid].before <= i);
    present = listing->words[--low].present;
    for (size_t skip = i - listing->words[low].before; skip > 0; skip--)
        present &= present - 1;
    return low * 64 + (size_t)__builtin_ctzll(present);
}

/* Finds the series of one slice that are present. Those that an input with only such series has are
 * not read. */
static enum tide_err slice_find(struct listing *listing, size_t first, size_t count)
{
    struct tide__merge *merge = listing->merge;
    int64_t min_ms = INT64_MAX, max_ms = INT64_MIN;
    bool present[SLICE_SERIES];
    enum tide_err err;

    for (size_t i = 0; i < count; i += 64) {
        const size_t word = (first + i) / 64;
        uint64_t known = 0;

        for (size_t k = merge->starts[word]; k < merge->starts[word + 1]; k++) {
            const struct tide__merge_input *input = &merge->inputs[merge->words[k].input];

            if (input->present) {
                known |= merge->words[k].has;
                continue;
            }
            min_ms = input->min_ms < min_ms ? input->min_ms : min_ms;
            max_ms = input->max_ms > max_ms ? input->max_ms : max_ms;
        }
        for (size_t k = 0; k < 64; k++)
            present[i + k] = (known >> k & 1) != 0;
    }
    err = tide_series_find_present(
        &merge->base, first, count, listing->mint_ms > min_ms ? listing->mint_ms : min_ms,
        listing->maxt_ms < max_ms ? listing->maxt_ms : max_ms, merge->memory.limits, present);
    for (size_t i = 0; i < count; i++) {
        struct word *word = &listing->words[(first + i) / 64];

        if (i % 64 == 0)
            *word = (struct word){.before = listing->base.count};
        word->present |= (uint64_t)present[i] << i % 64;
        listing->base.count += present[i];
    }
    return err;
}

static enum tide_err listing_find(struct listing *listing)
{
    const size_t count = listing->merge->base.count;
    enum tide_err err = TIDE_OK;

    listing->base.count = 0;
    for (size_t first = 0; err == TIDE_OK && first < count; first += SLICE_SERIES)
        err =
            slice_find(listing, first, count - first < SLICE_SERIES ? count - first : SLICE_SERIES);
    return err;
}

static enum tide_err listing_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                    struct tide_labels *out)
{
    struct tide_series_set *all = &listing_of(set)->merge->base;

    return all->ops->labels(all, number_of(listing_of(set), i), arena, out);
}

static enum tide_err listing_label_values(struct tide_series_set *set, size_t first, size_t count,
                                          struct tide_slice name, struct tide_slice *out)
{
    struct listing *listing = listing_of(set);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = tide_series_label_values(&listing->merge->base, number_of(listing, first + i), 1,
                                       name, &out[i]);
    return err;
}

static enum tide_err listing_read(struct tide_series_set *set, size_t first, size_t count,
                                  int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    (void)set;
    (void)first;
    (void)count;
    (void)mint_ms;
    (void)maxt_ms;
    tide_diag_set(batch->diag, "this selection provides only labels, not samples");
    return TIDE_ERR_UNSUPPORTED;
}

static enum tide_err listing_sort(struct tide_series_set *set)
{
    struct listing *listing = listing_of(set);
    enum tide_err err;

    if (listing->merge->order == TIDE_MERGE_BY_IDENTITY)
        return TIDE_OK;
    err = tide__merge_match(listing->merge, TIDE_MERGE_BY_IDENTITY);
    return err == TIDE_OK ? listing_find(listing) : err;
}

static void listing_free(struct tide_series_set *set)
{
    struct listing *listing = listing_of(set);

    listing->merge->base.ops->free(&listing->merge->base);
    tide_mem_free(listing->words);
    tide_mem_free(listing);
}

static const struct tide_series_set_ops listing_ops = {.labels = listing_labels,
                                                       .label_values = listing_label_values,
                                                       .read = listing_read,
                                                       .free = listing_free,
                                                       .sort = listing_sort};

enum tide_err tide__merge_present(struct tide__merge *merge, int64_t mint_ms, int64_t maxt_ms,
                                  struct tide_series_set **out)
{
    const size_t word_count = (merge->base.count + 63) / 64;
    struct listing *listing = tide_mem_new(sizeof(*listing));
    enum tide_err err = tide_query_memory_charge(&merge->memory, word_count * sizeof(struct word));

    if (listing == NULL) {
        merge->base.ops->free(&merge->base);
        return TIDE_ERR_NO_MEMORY;
    }
    *listing = (struct listing){.base.ops = &listing_ops,
                                .merge = merge,
                                .mint_ms = mint_ms,
                                .maxt_ms = maxt_ms,
                                .words = tide_mem_array(word_count, sizeof(struct word)),
                                .word_count = word_count};
    if (err == TIDE_OK)
        err = listing->words == NULL ? TIDE_ERR_NO_MEMORY : listing_find(listing);
    if (err != TIDE_OK) {
        listing_free(&listing->base);
        return err;
    }
    *out = &listing->base;
    return TIDE_OK;
}
