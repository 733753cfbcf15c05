/* Merges the timestamps of the fragments of a series, and says where the samples of each fragment
 * go. This depends on timestamps alone, so it is done once for all series that were scraped
 * together. */
#include "sample_fragments_private.h"

#include "tide/base/mem.h"

/* About one for each scrape target. The evaluator remembers as many windows. */
#define SLOTS_MAX 2048u
/* Slots that are tried for one hash. */
#define PROBES 8u

/* A merged result, and the arrays it was made of. */
struct slot {
    uint64_t hash;
    const struct source {
        const int64_t *times_ms;
        const uint32_t *weights;
        size_t count;
    } * sources;
    size_t source_count;
    uint64_t epoch; /* Other than that of the memo: free. */
    struct tide__merge_times times;
};

struct tide__merge_memo {
    struct tide_arena *arena;
    uint64_t epoch; /* Increases when all slots become free. */
    bool used;      /* At least one slot is in use. */
    /* Scratch memory of a merge. */
    int64_t *spare[2];
    size_t spare_capacity[2];
    size_t *ends;
    size_t end_capacity;
    uint8_t *filled;
    size_t filled_capacity;
    struct tide__merge_run *runs;
    size_t run_count, run_capacity;
    size_t slot_count; /* A power of two. */
    struct slot slots[];
};

enum tide_err tide__merge_memo_new(size_t series, struct tide__merge_memo **out)
{
    size_t slot_count = PROBES;
    struct tide__merge_memo *memo;

    while (slot_count < series && slot_count < SLOTS_MAX)
        slot_count *= 2;
    memo = tide_mem_new(sizeof(*memo) + slot_count * sizeof(struct slot));
    if (memo == NULL)
        return TIDE_ERR_NO_MEMORY;
    memo->slot_count = slot_count;
    memo->epoch = 1;
    memo->arena = tide_arena_new(0);
    if (memo->arena == NULL) {
        tide_mem_free(memo);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = memo;
    return TIDE_OK;
}

void tide__merge_memo_free(struct tide__merge_memo *memo)
{
    if (memo == NULL)
        return;
    tide_arena_free(memo->arena);
    tide_mem_free(memo->spare[0]);
    tide_mem_free(memo->spare[1]);
    tide_mem_free(memo->ends);
    tide_mem_free(memo->filled);
    tide_mem_free(memo->runs);
    tide_mem_free(memo);
}

void tide__merge_memo_forget(struct tide__merge_memo *memo)
{
    if (!memo->used)
        return;
    tide_arena_reuse(memo->arena);
    memo->epoch++;
    memo->used = false;
}

uint64_t tide__merge_memo_bytes(const struct tide__merge_memo *memo)
{
    return sizeof(*memo) + memo->slot_count * sizeof(struct slot) + tide_arena_bytes(memo->arena) +
           (memo->spare_capacity[0] + memo->spare_capacity[1]) * sizeof(int64_t) +
           memo->filled_capacity + memo->run_capacity * sizeof(*memo->runs);
}

static bool is_slot_of(const struct slot *slot, uint64_t hash,
                       const struct tide_series_samples *fragments, size_t count)
{
    if (slot->hash != hash || slot->source_count != count)
        return false;
    for (size_t i = 0; i < count; i++)
        if (slot->sources[i].times_ms != fragments[i].times_ms ||
            slot->sources[i].weights != fragments[i].weights ||
            slot->sources[i].count != fragments[i].count)
            return false;
    return true;
}

/* ---- Union ---- */

/* Merges two arrays, each timestamp once. Neither is empty. Returns the length of out. */
static size_t merge_two(const int64_t *a, size_t a_count, const int64_t *b, size_t b_count,
                        int64_t *out)
{
    size_t i = 0, k = 0, n = 0;

    while (a[a_count - 1] >= b[0] && i < a_count && k < b_count) {
        const int64_t x = a[i], y = b[k];

        out[n++] = x < y ? x : y;
        i += x <= y;
        k += y <= x;
    }
    memcpy(out + n, a + i, (a_count - i) * sizeof(*out));
    n += a_count - i;
    memcpy(out + n, b + k, (b_count - k) * sizeof(*out));
    return n + (b_count - k);
}

static enum tide_err scratch_for(struct tide__merge_memo *memo, size_t samples, size_t fragments)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < 2; i++)
        err = tide_mem_grow((void **)&memo->spare[i], &memo->spare_capacity[i], samples,
                            sizeof(int64_t));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&memo->ends, &memo->end_capacity, fragments, sizeof(size_t));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&memo->filled, &memo->filled_capacity, samples, 1);
    return err;
}

/* Merges neighbours until one array is left. Returns that array, which is in scratch memory. */
static const int64_t *merge_all(struct tide__merge_memo *memo,
                                const struct tide_series_samples *fragments, size_t count,
                                size_t *merged_count)
{
    int64_t *from = memo->spare[0], *to = memo->spare[1];
    size_t *ends = memo->ends, n = 0;

    for (size_t i = 0; i < count; i++) {
        memcpy(from + n, fragments[i].times_ms, fragments[i].count * sizeof(*from));
        ends[i] = n += fragments[i].count;
    }
    while (count > 1) {
        int64_t *swap = from;
        size_t read = 0, left = 0;

        n = 0;
        for (size_t i = 0; i < count; i += 2) {
            const size_t middle = ends[i], end = i + 1 < count ? ends[i + 1] : middle;

            if (end > middle) {
                n += merge_two(from + read, middle - read, from + middle, end - middle, to + n);
            } else {
                memcpy(to + n, from + read, (middle - read) * sizeof(*to));
                n += middle - read;
            }
            read = end;
            ends[left++] = n;
        }
        count = left;
        from = to;
        to = swap;
    }
    *merged_count = n;
    return from;
}

/* ---- Runs ---- */

static enum tide_err run_add(struct tide__merge_memo *memo, const struct tide__merge_run *run)
{
    enum tide_err err = tide_mem_grow((void **)&memo->runs, &memo->run_capacity,
                                      memo->run_count + 1, sizeof(*memo->runs));

    if (err == TIDE_OK)
        memo->runs[memo->run_count++] = *run;
    return err;
}

/* Adds the runs that say where the samples of a fragment go. times_ms has all its timestamps. */
static enum tide_err runs_of(struct tide__merge_memo *memo, uint32_t number,
                             const struct tide_series_samples *fragment, const int64_t *times_ms,
                             size_t *hint)
{
    size_t to = *hint;
    enum tide_err err = TIDE_OK;

    while (times_ms[to] < fragment->times_ms[0])
        to++;
    *hint = to; /* The next fragment does not begin earlier. */
    for (size_t from = 0; err == TIDE_OK && from < fragment->count;) {
        struct tide__merge_run run = {.fragment = number, .from = from};

        while (times_ms[to] < fragment->times_ms[from])
            to++;
        run.to = to;
        run.overlaps = memo->filled[to] != 0;
        while (from < fragment->count && times_ms[to] == fragment->times_ms[from] &&
               (memo->filled[to] != 0) == run.overlaps) {
            memo->filled[to++] = 1;
            from++;
        }
        run.count = from - run.from;
        err = run_add(memo, &run);
    }
    return err;
}

static enum tide_err times_overlapping(struct tide__merge_memo *memo,
                                       const struct tide_series_samples *fragments, size_t count,
                                       size_t samples, struct tide__merge_times *out)
{
    struct tide__merge_run *runs;
    const int64_t *merged;
    int64_t *times_ms;
    size_t hint = 0;
    enum tide_err err = scratch_for(memo, samples, count);

    if (err != TIDE_OK)
        return err;
    merged = merge_all(memo, fragments, count, &out->count);
    memset(memo->filled, 0, out->count);
    memo->run_count = 0;
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = runs_of(memo, (uint32_t)i, &fragments[i], merged, &hint);
    if (err != TIDE_OK)
        return err;
    times_ms = tide_arena_alloc(memo->arena, out->count * sizeof(*times_ms));
    runs = tide_arena_alloc(memo->arena, memo->run_count * sizeof(*runs));
    if (times_ms == NULL || runs == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(times_ms, merged, out->count * sizeof(*times_ms));
    memcpy(runs, memo->runs, memo->run_count * sizeof(*runs));
    out->times_ms = times_ms;
    out->runs = runs;
    out->run_count = memo->run_count;
    return TIDE_OK;
}

static enum tide_err weights_concatenated(struct tide__merge_memo *memo,
                                          const struct tide_series_samples *fragments, size_t count,
                                          struct tide__merge_times *out)
{
    uint32_t *weights = tide_arena_alloc(memo->arena, out->count * sizeof(*weights));

    if (weights == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->weights = weights;
    for (size_t i = 0; i < count; i++) {
        const struct tide_series_samples *fragment = &fragments[i];

        if (fragment->weights != NULL)
            memcpy(weights, fragment->weights, fragment->count * sizeof(*weights));
        for (size_t k = 0; fragment->weights == NULL && k < fragment->count; k++)
            weights[k] = 1;
        weights += fragment->count;
    }
    return TIDE_OK;
}

static enum tide_err times_concatenated(struct tide__merge_memo *memo,
                                        const struct tide_series_samples *fragments, size_t count,
                                        size_t samples, struct tide__merge_times *out)
{
    int64_t *times_ms = tide_arena_alloc(memo->arena, samples * sizeof(*times_ms));
    bool has_weights = false;

    if (times_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide__merge_times){.times_ms = times_ms, .count = samples};
    for (size_t i = 0; i < count; i++) {
        tide__words_copy(times_ms, fragments[i].times_ms, fragments[i].count);
        times_ms += fragments[i].count;
        has_weights = has_weights || fragments[i].weights != NULL;
    }
    return has_weights ? weights_concatenated(memo, fragments, count, out) : TIDE_OK;
}

enum tide_err tide__merge_times(struct tide__merge_memo *memo,
                                const struct tide_series_samples *fragments, size_t count,
                                bool overlap, const struct tide__merge_times **out)
{
    struct slot *slot = NULL; /* After the loop: the slot to use for a new result. */
    struct source *sources;
    uint64_t hash = count;
    size_t samples = 0;
    enum tide_err err;

    for (size_t i = 0; i < count; i++)
        hash = (hash ^ (uint64_t)(uintptr_t)fragments[i].times_ms ^
                (uint64_t)fragments[i].count << 48) *
               UINT64_C(0x9e3779b97f4a7c15);
    for (size_t i = 0; i < PROBES; i++) {
        slot = &memo->slots[((hash >> 32) + i) & (memo->slot_count - 1)];
        if (slot->epoch != memo->epoch)
            break;
        if (is_slot_of(slot, hash, fragments, count)) {
            *out = &slot->times;
            return TIDE_OK;
        }
    }
    sources = tide_arena_alloc(memo->arena, count * sizeof(*sources));
    if (sources == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        sources[i] =
            (struct source){fragments[i].times_ms, fragments[i].weights, fragments[i].count};
        samples += fragments[i].count;
    }
    slot->epoch = memo->epoch - 1;
    slot->times = (struct tide__merge_times){.count = 0};
    memo->used = true;
    err = !overlap ? times_concatenated(memo, fragments, count, samples, &slot->times)
                   : times_overlapping(memo, fragments, count, samples, &slot->times);
    if (err != TIDE_OK)
        return err;
    slot->hash = hash;
    slot->sources = sources;
    slot->source_count = count;
    slot->epoch = memo->epoch;
    *out = &slot->times;
    return TIDE_OK;
}
