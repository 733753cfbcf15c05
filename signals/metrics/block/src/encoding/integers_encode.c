/* Encodes the integers of a chunk. Decides what they are relative to, finds their common divisor,
 * and chooses the smallest encoding of each mini-block. */
#include "integers_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"

/* ---- Mini-blocks ---- */

/* The search for a better plan ends after this many plans in a row that save nothing. */
#define PLAN_MISSES 3u
/* Values are sorted by counting if their range is at most this many times their number. */
#define CLOSE_RANGE 16u
static_assert(TIDE__MINI <= UINT8_MAX, "places in a mini-block fit into a byte");

static unsigned width_of(uint64_t range)
{
    unsigned width = range == 0 ? 0 : 64 - (unsigned)__builtin_clzll(range);

    return width > 56 ? 64 : width;
}

static uint64_t distance(int64_t low, int64_t high)
{
    return (uint64_t)high - (uint64_t)low;
}

/* A counting sort, for values from low to low + range. It has no branches that depend on them. */
static void sort_close(const int64_t *v, size_t count, int64_t low, size_t range, int64_t *out)
{
    uint8_t places[CLOSE_RANGE * TIDE__MINI + 1], sum = 0;

    memset(places, 0, range + 1);
    for (size_t i = 0; i < count; i++)
        places[v[i] - low]++;
    for (size_t i = 0; i <= range; i++)
        places[i] = sum = (uint8_t)(sum + places[i]);
    for (size_t i = 0; i < count; i++)
        out[--places[v[i] - low]] = v[i];
}

static void sort(int64_t *v, size_t count)
{
    int64_t spare[TIDE__MINI];

    for (size_t i = 1; i < count; i++) { /* First sorts runs of eight, then merges them. */
        int64_t x = v[i];
        size_t j = i;

        for (; (j & 7) != 0 && v[j - 1] > x; j--)
            v[j] = v[j - 1];
        v[j] = x;
    }
    for (size_t run = 8; run < count; run *= 2) {
        for (size_t start = 0; start < count; start += 2 * run) {
            size_t a = start, mid = start + run < count ? start + run : count;
            size_t b = mid, end = start + 2 * run < count ? start + 2 * run : count;

            for (size_t i = start; i < end; i++)
                spare[i] = b >= end || (a < mid && v[a] <= v[b]) ? v[a++] : v[b++];
        }
        memcpy(v, spare, count * sizeof(*v));
    }
}

static bool is_inside(const struct tide__mini *plan, int64_t v)
{
    const uint64_t offset = distance(plan->base, v);

    return v >= plan->base && (plan->width == 64 || offset >> plan->width == 0);
}

/* Returns the bits of v above the lowest `width` ones, which are packed like those of other
 * values. */
static int64_t high_part(int64_t v, int64_t base, unsigned width)
{
    return tide_wrapping_sub(v, base) >> width;
}

static size_t places_bytes(size_t patches, size_t count)
{
    return patches > (count + 7) / 8 ? (count + 7) / 8 : patches;
}

static struct tide__mini plan_sorted(const int64_t *sorted, size_t count, unsigned layer);

/* Returns the size of the patches for values outside the plan's range, and sets plan->patches to
 * their number. */
static size_t patches_bytes(const int64_t *sorted, size_t count, struct tide__mini *plan,
                            unsigned layer)
{
    int64_t highs[TIDE__MINI];
    size_t patches = 0;

    for (size_t i = 0; i < count; i++)
        if (!is_inside(plan, sorted[i]))
            highs[patches++] = high_part(sorted[i], plan->base, plan->width);
    TIDE_ASSERT(patches > 0); /* The plan is narrower than the range of the values. */
    plan->patches = (unsigned)patches;
    return 1 + places_bytes(patches, count) + plan_sorted(highs, patches, layer + 1).bytes;
}

/* Finds the closest count - left_out of the sorted values. Returns their range, and sets *first to
 * the index of the smallest. */
static uint64_t closest(const int64_t *sorted, size_t count, size_t left_out, size_t *first)
{
    const int64_t *last = sorted + count - left_out - 1;
    uint64_t best = UINT64_MAX;

    for (size_t i = 0; i <= left_out; i++) {
        const uint64_t range = distance(sorted[i], last[i]);

        if (range < best) {
            best = range;
            *first = i;
        }
    }
    return best;
}

/* Returns how many values must be omitted so that the others need fewer than `width` bits. The
 * result is above left_out and at most half of all; 0 if that is not possible. */
static size_t leave_out(const int64_t *sorted, size_t count, size_t left_out, unsigned width)
{
    size_t low = left_out + 1, high = count / 2, first;

    if (low > high || width_of(closest(sorted, count, high, &first)) >= width)
        return 0;
    TIDE_SEARCH(low, high, mid, width_of(closest(sorted, count, mid, &first)) >= width);
    return low;
}

/* Tries to omit more and more values as patches. This can save space whenever the remaining ones
 * need fewer bits. Continues for a few plans that do not save anything, since the next one may. */
static void plan_patched(const int64_t *sorted, size_t count, unsigned layer,
                         struct tide__mini *plan)
{
    unsigned width = plan->width, misses = 0;
    size_t left_out = 0;

    while (width > 0 && misses < PLAN_MISSES &&
           (left_out = leave_out(sorted, count, left_out, width)) > 0) {
        struct tide__mini other = {.patches = 0};
        size_t first = 0;

        width = other.width = width_of(closest(sorted, count, left_out, &first));
        other.base = sorted[first];
        other.bytes = 1 + tide_uvarint_bytes(tide_zigzag(other.base)) + (count * width + 7) / 8;
        if (other.bytes < plan->bytes)
            other.bytes += patches_bytes(sorted, count, &other, layer);
        if (other.bytes < plan->bytes) {
            *plan = other;
            misses = 0;
        } else {
            misses++;
        }
    }
}

static struct tide__mini plan_sorted(const int64_t *sorted, size_t count, unsigned layer)
{
    const int64_t low = sorted[0];
    const uint64_t range = distance(low, sorted[count - 1]);
    const unsigned width = width_of(range);
    const size_t head_bytes = 1 + tide_uvarint_bytes(tide_zigzag(low));
    struct tide__mini plan = {
        .width = width, .base = low, .bytes = head_bytes + (count * width + 7) / 8};
    size_t at_low = 0, sparse_bytes;

    if (width == 0)
        return plan;
    while (at_low < count && sorted[at_low] == low)
        at_low++;
    sparse_bytes = head_bytes + (count + 7) / 8 + ((count - at_low) * width + 7) / 8;
    /* In a larger range, signed distances would not have the order of the values. */
    if (range <= INT64_MAX && layer + 1 < TIDE__LAYERS_MAX)
        plan_patched(sorted, count, layer, &plan);
    if (sparse_bytes < plan.bytes)
        plan = (struct tide__mini){width, true, low, 0, sparse_bytes};
    return plan;
}

static struct tide__mini plan_mini(const int64_t *v, size_t count, unsigned layer)
{
    int64_t sorted[TIDE__MINI];
    int64_t low = INT64_MAX, high = INT64_MIN;

    memcpy(sorted, v, count * sizeof(*v));
    for (size_t i = 0; i < count; i++) {
        low = sorted[i] < low ? sorted[i] : low;
        high = sorted[i] > high ? sorted[i] : high;
    }
    if (distance(low, high) > CLOSE_RANGE * count)
        sort(sorted, count);
    else if (low < high)
        sort_close(v, count, low, distance(low, high), sorted);
    return plan_sorted(sorted, count, layer);
}

/* Packs values, least significant bit first. */
struct packer {
    struct tide_buf *out;
    uint64_t word;
    unsigned filled;
};

static void pack(struct packer *p, uint64_t value, unsigned width)
{
    if (width == 64) {
        tide_buf_u64(p->out, value); /* All values of such a block have this width. */
        return;
    }
    p->word |= value << p->filled; /* Fits, because filled < 8 and width <= 56. */
    for (p->filled += width; p->filled >= 8; p->filled -= 8, p->word >>= 8)
        tide_buf_byte(p->out, (uint8_t)p->word);
}

static void pack_end(struct packer *p)
{
    if (p->filled > 0)
        tide_buf_byte(p->out, (uint8_t)p->word);
}

static void patches_write(const struct tide__mini *plan, const int64_t *v, size_t count,
                          unsigned layer, struct tide_buf *out);

static void mini_write(const struct tide__mini *plan, const int64_t *v, size_t count,
                       unsigned layer, struct tide_buf *out)
{
    const uint64_t mask = plan->width == 0 ? 0 : UINT64_MAX >> (64 - plan->width);
    struct packer p = {.out = out};
    unsigned head = plan->width == 64 ? TIDE__WIDTH_WHOLE : plan->width;

    head |= plan->sparse ? TIDE__SPARSE : 0;
    head |= plan->patches > 0 ? TIDE__PATCHED : 0;
    tide_buf_byte(out, (uint8_t)head);
    tide_buf_varint(out, plan->base);
    if (plan->sparse) {
        for (size_t i = 0; i < count; i++)
            pack(&p, v[i] != plan->base, 1);
        pack_end(&p);
        p = (struct packer){.out = out};
    }
    for (size_t i = 0; i < count && plan->width > 0; i++) {
        if (!plan->sparse)
            pack(&p, distance(plan->base, v[i]) & mask, plan->width);
        else if (v[i] != plan->base)
            pack(&p, distance(plan->base, v[i]), plan->width);
    }
    pack_end(&p);
    if (plan->patches > 0)
        patches_write(plan, v, count, layer, out);
}

static void patches_write(const struct tide__mini *plan, const int64_t *v, size_t count,
                          unsigned layer, struct tide_buf *out)
{
    struct packer p = {.out = out};
    struct tide__mini highs_plan;
    int64_t highs[TIDE__MINI];
    size_t patches = 0;

    tide_buf_byte(out, (uint8_t)plan->patches);
    for (size_t i = 0; i < count; i++) {
        if (plan->patches > (count + 7) / 8)
            pack(&p, !is_inside(plan, v[i]), 1);
        else if (!is_inside(plan, v[i]))
            tide_buf_byte(out, (uint8_t)i);
    }
    pack_end(&p);
    for (size_t i = 0; i < count; i++)
        if (!is_inside(plan, v[i]))
            highs[patches++] = high_part(v[i], plan->base, plan->width);
    highs_plan = plan_mini(highs, patches, layer + 1);
    mini_write(&highs_plan, highs, patches, layer + 1, out);
}

void tide__minis_plan(const int64_t *v, size_t count, struct tide__minis *out)
{
    out->bytes = 0;
    for (size_t at = 0, i = 0; at < count; at += TIDE__MINI, i++) {
        out->minis[i] = plan_mini(v + at, count - at < TIDE__MINI ? count - at : TIDE__MINI, 0);
        out->bytes += out->minis[i].bytes;
    }
}

void tide__minis_write(const struct tide__minis *plans, const int64_t *v, size_t count,
                       struct tide_buf *out)
{
    for (size_t at = 0, i = 0; at < count; at += TIDE__MINI, i++)
        mini_write(&plans->minis[i], v + at, count - at < TIDE__MINI ? count - at : TIDE__MINI, 0,
                   out);
}

/* ---- Integers ---- */

/* Returns the greatest common divisor of all differences, or 1 if there are none. For raw bits only
 * powers of two are considered, because other divisors would be coincidence. */
static uint64_t multiplier_of(const int64_t *x, size_t count, bool powers_of_two)
{
    uint64_t divisor = 0, ones = 0;

    for (size_t i = 1; i < count && divisor != 1; i++) {
        int64_t difference = tide_wrapping_sub(x[i], x[i - 1]);

        /* Raw bits may differ by INT64_MIN, which has no magnitude, or wrap around, after which
         * divisors are wrong. */
        if (powers_of_two)
            ones |= (uint64_t)difference;
        else
            divisor = tide_gcd(tide_magnitude(difference), divisor);
    }
    if (powers_of_two)
        divisor = ones & (0 - ones);
    return divisor == 0 ? 1 : divisor;
}

/* Computes residuals so that x[i] = first + multiplier * residual (or the sum of all residuals up
 * to i), modulo 2^64. */
static void residuals_make(const int64_t *x, size_t count, bool delta, uint64_t multiplier,
                           int64_t *out)
{
    const unsigned shift =
        (multiplier & (multiplier - 1)) == 0 ? (unsigned)__builtin_ctzll(multiplier) : 64;

    for (size_t i = 1; i < count; i++) {
        int64_t difference = tide_wrapping_sub(x[i], delta ? x[i - 1] : x[0]);

        /* An arithmetic shift is exact, even for INT64_MIN. */
        out[i - 1] = shift < 64 ? difference >> shift : difference / (int64_t)multiplier;
    }
}

/* Returns a size that the mini-blocks of v cannot go below, or 0 if v falls anywhere. At most half
 * of the values become patches, so all are packed with at least the width of the closest half. A
 * sparse plan packs only those above the lowest, but with the whole width. */
static size_t rising_bytes_min(const int64_t *v, size_t count)
{
    size_t bytes = 0;

    for (size_t i = 1; i < count; i++)
        if (v[i] < v[i - 1])
            return 0;
    for (size_t at = 0; at < count; at += TIDE__MINI) {
        const size_t n = count - at < TIDE__MINI ? count - at : TIDE__MINI;
        size_t first, at_low = 1, packed_bits, sparse_bits;

        while (at_low < n && v[at + at_low] == v[at])
            at_low++;
        packed_bits = n * width_of(closest(v + at, n, n / 2, &first));
        sparse_bits = (n - at_low) * width_of(distance(v[at], v[at + n - 1]));
        bytes += 2 + (packed_bits < sparse_bits ? packed_bits : sparse_bits) / 8;
    }
    return bytes;
}

void tide__integers_plan(const int64_t *x, size_t count, bool is_bits, struct tide__integers *best)
{
    /* Not initialised, because clearing them takes longer than planning a short chunk. */
    int64_t offsets[TIDE_VALUES_MAX];
    struct tide__minis offset_plans;

    TIDE_ASSERT(count > 0);
    best->first = x[0];
    best->multiplier = multiplier_of(x, count, is_bits);
    best->delta = true;
    residuals_make(x, count, true, best->multiplier, best->residuals);
    tide__minis_plan(best->residuals, count - 1, &best->plans);
    residuals_make(x, count, false, best->multiplier, offsets);
    /* Both plans are the same for two values. For most counters a bound saves the second one. */
    if (count <= 2) {
        best->delta = false;
        offset_plans = best->plans;
    } else if (rising_bytes_min(offsets, count - 1) <= best->plans.bytes) {
        tide__minis_plan(offsets, count - 1, &offset_plans);
        best->delta = best->plans.bytes < offset_plans.bytes;
    }
    if (!best->delta) {
        memcpy(best->residuals, offsets, (count - 1) * sizeof(*offsets));
        best->plans = offset_plans;
    }
    best->bytes = tide_uvarint_bytes(tide_zigzag(best->first)) + best->plans.bytes +
                  (best->multiplier > 1 ? tide_uvarint_bytes(best->multiplier) : 0);
}

void tide__integers_write(const struct tide__integers *x, size_t count, struct tide_buf *out)
{
    tide_buf_varint(out, x->first);
    if (x->multiplier > 1)
        tide_buf_uvarint(out, x->multiplier);
    tide__minis_write(&x->plans, x->residuals, count - 1, out);
}

unsigned tide__integers_flags(const struct tide__integers *x)
{
    return (x->delta ? TIDE__DELTA : 0) | (x->multiplier > 1 ? TIDE__MULTIPLIER : 0);
}
