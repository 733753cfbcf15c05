/* Substring search. Two bytes of the literal are compared at many positions at once, and the whole
 * literal only where both agree. Source: Wojciech Muła, "SIMD-friendly algorithms for substring
 * searching". */
/* NOLINTNEXTLINE(bugprone-reserved-identifier) */
#define _GNU_SOURCE /* memmem() */
#include "byte_vector_private.h"
#include "match_private.h"

/* Returns the bits that are set in a byte of the text before it is compared with byte i. */
static uint8_t fold_of(const struct tide__literal *literal, size_t i)
{
    return i < TIDE__FOLDED_BYTES_MAX && (literal->folded >> i & 1) != 0 ? 0x20 : 0;
}

/* Returns a number that is higher for bytes that logs have less often. */
static size_t rarity(uint8_t byte)
{
    static const char common[] = " e0ta\"1s2ri:ond3c-l4.5=6m87u9p/f,gbhv_STyEIkwARNOx";
    const char *found = memchr(common, byte, sizeof(common) - 1);

    return found == NULL ? sizeof(common) : (size_t)(found - common);
}

void tide__literal_prepare(struct tide__literal *literal)
{
    const struct tide_slice text = literal->text;
    size_t first = 0, second = 0, best = 0;

    for (size_t i = 1; i < text.len; i++)
        if (rarity(text.ptr[i]) > rarity(text.ptr[first]))
            first = i;
    /* Neighbours often occur together, so they tell less than bytes that are apart. */
    for (size_t i = 0; i < text.len; i++) {
        const size_t distance = i < first ? first - i : i - first;
        const size_t score = distance == 0 ? 0 : 1 + rarity(text.ptr[i]) * (distance == 1 ? 1 : 2);

        if (score > best) {
            best = score;
            second = i;
        }
    }
    literal->probes[0] = first;
    literal->probes[1] = second;
}

static inline bool is_at(const struct tide__literal *literal, const uint8_t *at)
{
    if (literal->folded == 0)
        return tide__same_bytes(at, literal->text.ptr, literal->text.len);
    for (size_t i = 0; i < literal->text.len; i++)
        if ((at[i] | fold_of(literal, i)) != literal->text.ptr[i])
            return false;
    return true;
}

struct probe {
    const uint8_t *text; /* Where the probed byte of an occurrence at offset 0 would be. */
    tide__bytes byte, fold;
};

static inline struct probe probe_of(const struct tide__literal *literal, size_t i,
                                    struct tide_slice text)
{
    const size_t offset = literal->probes[i];

    return (struct probe){text.ptr + offset, tide__bytes_repeat(literal->text.ptr[offset]),
                          tide__bytes_repeat(fold_of(literal, offset))};
}

static inline tide__bytes both_agree(const struct probe *a, const struct probe *b, size_t at)
{
    return ((tide__bytes_load(a->text + at) | a->fold) == a->byte) &
           ((tide__bytes_load(b->text + at) | b->fold) == b->byte);
}

/* Searches a text in which the literal can begin at `starts` offsets, at least one vector's. */
static size_t find_by_probes(const struct tide__literal *literal, struct tide_slice text,
                             size_t starts)
{
    const struct probe a = probe_of(literal, 0, text), b = probe_of(literal, 1, text);
    const size_t lanes = TIDE__LANES;

    for (size_t at = 0;;) {
        /* Four vectors one by one, and then four at once for as long as they have no candidate. */
        for (int i = 0; i < 4; i++, at += lanes) {
            if (starts - at < lanes) /* The last vector overlaps the one before it. */
                at = starts - lanes;
            for (uint32_t mask = tide__bytes_mask(both_agree(&a, &b, at)); mask != 0;
                 mask &= mask - 1)
                if (is_at(literal, text.ptr + at + __builtin_ctz(mask)))
                    return at + (size_t)__builtin_ctz(mask);
            if (at + lanes == starts)
                return SIZE_MAX;
        }
        while (starts - at > 4 * lanes &&
               tide__bytes_mask(both_agree(&a, &b, at) | both_agree(&a, &b, at + lanes) |
                                both_agree(&a, &b, at + 2 * lanes) |
                                both_agree(&a, &b, at + 3 * lanes)) == 0)
            at += 4 * lanes;
    }
}

size_t tide__literal_find(const struct tide__literal *literal, struct tide_slice text)
{
    const size_t len = literal->text.len;
    const uint8_t *found;

    if (len == 0 || len > text.len)
        return len == 0 ? 0 : SIZE_MAX;
    /* For a long literal, comparing it at each candidate could take quadratic time. */
    if (literal->folded == 0 && (len == 1 || len > TIDE__FOLDED_BYTES_MAX)) {
        found = len == 1 ? memchr(text.ptr, literal->text.ptr[0], text.len)
                         : memmem(text.ptr, text.len, literal->text.ptr, len);
        return found == NULL ? SIZE_MAX : (size_t)(found - text.ptr);
    }
    if (text.len - len + 1 >= TIDE__LANES)
        return find_by_probes(literal, text, text.len - len + 1);
    for (size_t at = 0; at + len <= text.len; at++)
        if ((text.ptr[at] | fold_of(literal, 0)) == literal->text.ptr[0] &&
            is_at(literal, text.ptr + at))
            return at;
    return SIZE_MAX;
}
