#include "partial_quantile_private.h"

#include "functions/numeric_private.h"

#include "tide/base/assert.h"

#include <math.h>

/* How far the quantile of all values may be from that of a set, in standard deviations of its rank.
 * The chance that it is farther away is below 1e-14. */
#define DEVIATIONS 8
/* Number of values that are kept in addition, for quantiles near 0 and 1 and for small sets. */
#define VALUES_MORE 16

/* ---- One set ---- */

struct tide__rank_set *tide__rank_set_new(double q, double *values, size_t count,
                                          struct tide_arena *arena)
{
    struct tide__rank_set *set;
    size_t first = 0, end = 0;

    TIDE_ASSERT(count > 0 && count <= UINT32_MAX);
    if (tide__quantile_is_valid(q)) {
        const size_t low = tide__rank_of(q, count).low;
        const size_t more = (size_t)(DEVIATIONS * sqrt(q * (1 - q) * (double)count)) + VALUES_MORE;

        first = low > more ? low - more : 0;
        end = count - low > more + 2 ? low + more + 2 : count;
        tide__select_ranks(values, count, first, end);
    }
    set = tide_arena_alloc(arena, sizeof(*set) + (end - first) * sizeof(double));
    if (set == NULL)
        return NULL;
    *set = (struct tide__rank_set){.below = (uint32_t)first,
                                   .above = (uint32_t)(count - end),
                                   .count = (uint32_t)(end - first)};
    memcpy(set->values, values + first, set->count * sizeof(double));
    return set;
}

/* ---- All sets ---- */

size_t tide__rank_set_count(const struct tide__rank_set *sets)
{
    size_t count = 0;

    for (; sets != NULL; sets = sets->next)
        count += sets->count;
    return count;
}

/* Returns whether v lies between values that the set has kept. Then its numbers of values below and
 * above these also hold for v. */
static bool is_between(const struct tide__rank_set *set, double v)
{
    bool above_any = set->below == 0, below_any = set->above == 0;

    for (size_t i = 0; i < set->count && !(above_any && below_any); i++) {
        above_any = above_any || !tide__ranks_before(v, set->values[i]);
        below_any = below_any || !tide__ranks_before(set->values[i], v);
    }
    return above_any && below_any;
}

bool tide__rank_set_quantile(double q, const struct tide__rank_set *sets, double *room, double *out)
{
    size_t below = 0, kept = 0, all = 0;
    struct tide__rank rank;
    double pair[2];

    if (!tide__quantile_is_valid(q)) {
        *out = tide__quantile(q, &(double){0}, 1);
        return true;
    }
    for (const struct tide__rank_set *set = sets; set != NULL; set = set->next) {
        memcpy(room + kept, set->values, set->count * sizeof(double));
        kept += set->count;
        below += set->below;
        all += (size_t)set->below + set->count + set->above;
    }
    rank = tide__rank_of(q, all);
    if (rank.low < below || rank.low - below >= kept ||
        (rank.low + 1 < all && rank.low + 1 - below >= kept))
        return false;
    tide__rank_pair(room, kept, rank.low - below, pair);
    for (const struct tide__rank_set *set = sets; set != NULL; set = set->next)
        if (!is_between(set, pair[0]) || !is_between(set, pair[1]))
            return false;
    *out = tide__rank_value(rank, pair);
    return true;
}

/* ---- Bytes ---- */

void tide__rank_set_write(const struct tide__rank_set *sets, struct tide_buf *out)
{
    size_t count = 0;

    for (const struct tide__rank_set *set = sets; set != NULL; set = set->next)
        count++;
    tide_buf_uvarint(out, count);
    for (const struct tide__rank_set *set = sets; set != NULL; set = set->next) {
        tide_buf_uvarint(out, set->below);
        tide_buf_uvarint(out, set->above);
        tide_buf_uvarint(out, set->count);
        tide_buf_add(out, set->values, set->count * sizeof(double));
    }
}

bool tide__rank_set_read(struct tide__rank_set **sets, struct tide_arena *arena,
                         struct tide_reader *in)
{
    const size_t count = tide_get_count(in, 3);

    if (count == 0)
        tide_get_fail(in);
    for (size_t i = 0; i < count; i++) {
        const uint32_t below = (uint32_t)tide_get_uvarint_max(in, UINT32_MAX);
        const uint32_t above = (uint32_t)tide_get_uvarint_max(in, UINT32_MAX);
        const size_t kept = tide_get_count(in, sizeof(double));
        const struct tide_slice values = tide_get_slice(in, kept * sizeof(double));
        struct tide__rank_set *set;

        if (kept > UINT32_MAX || (kept == 0 && below == 0 && above == 0))
            tide_get_fail(in);
        if (in->failed || sets == NULL)
            continue;
        set = tide_arena_alloc(arena, sizeof(*set) + values.len);
        if (set == NULL)
            return false;
        *set = (struct tide__rank_set){
            .next = *sets, .below = below, .above = above, .count = (uint32_t)kept};
        if (kept > 0)
            memcpy(set->values, values.ptr, values.len);
        *sets = set;
    }
    return true;
}
