/* Sorts rows by their labels. Comparing label sets reads memory all over the place, so many rows
 * are sorted by four bytes at a time: all that is equal so far is then sorted by the next four. */
#include "matrix_private.h"

#include "tide/base/mem.h"
#include "tide/base/sort.h"

#include <stdlib.h>

/* Fewer rows are compared with each other. */
#define RADIX_MIN 256
#define KEY_BYTES 4
/* Rows that differ this often are compared with each other, too, which bounds the recursion. */
#define DEPTH_MAX 100

int tide__rows_compare(const void *a, const void *b)
{
    const struct tide__row *x = a;
    const struct tide__row *y = b;
    int order = tide_labels_cmp(x->labels, y->labels);

    return order != 0 ? order : (int)x->drop_name - (int)y->drop_name;
}

static int compare_pointers(const void *a, const void *b)
{
    return tide__rows_compare(*(const struct tide__row *const *)a,
                              *(const struct tide__row *const *)b);
}

/* A place in the text of a label set: all names and values in their order, each with a zero at its
 * end. Such texts have the order of the label sets, unless there are zeros inside a name or value.
 */
struct place {
    size_t pair;
    size_t at;     /* Counts the bytes of the name, of the value and of both ends. */
    bool has_zero; /* There was a zero inside a name or value. */
};

static uint8_t byte_of(struct tide_slice text, size_t at, struct place *place)
{
    place->has_zero = place->has_zero || text.ptr[at] == 0;
    return text.ptr[at];
}

static uint8_t next_byte(struct tide_labels labels, struct place *place)
{
    const struct tide_label *pair;
    size_t at;

    if (place->pair >= labels.count)
        return 0;
    pair = &labels.pairs[place->pair];
    at = place->at++;
    if (at <= pair->name.len)
        return at < pair->name.len ? byte_of(pair->name, at, place) : 0;
    at -= pair->name.len + 1;
    if (at < pair->value.len)
        return byte_of(pair->value, at, place);
    place->pair++;
    place->at = 0;
    return 0;
}

static uint32_t next_key(struct tide_labels labels, struct place *place)
{
    uint32_t key = 0;

    if (place->pair < labels.count) { /* Most keys lie within one text. */
        const struct tide_label *pair = &labels.pairs[place->pair];
        const bool in_name = place->at < pair->name.len;
        const struct tide_slice text = in_name ? pair->name : pair->value;
        const size_t at = in_name ? place->at : place->at - pair->name.len - 1;

        if (at < text.len && text.len - at >= KEY_BYTES) {
            const uint8_t *bytes = text.ptr + at;

            place->at += KEY_BYTES;
            place->has_zero = place->has_zero || memchr(bytes, 0, KEY_BYTES) != NULL;
            return (uint32_t)bytes[0] << 24 | (uint32_t)bytes[1] << 16 | (uint32_t)bytes[2] << 8 |
                   bytes[3];
        }
    }
    for (size_t i = 0; i < KEY_BYTES; i++)
        key = key << 8 | next_byte(labels, place);
    return key;
}

struct sorter {
    const struct tide__row *rows;
    uint64_t *items; /* A key in the upper half, the index of a row in the lower one. */
    uint64_t *spare;
};

static bool same_text(struct tide_slice a, struct tide_slice b)
{
    return a.ptr == b.ptr && a.len == b.len;
}

/* Returns true if all rows share the texts of a label, without reading these. */
static bool share_pair(const struct sorter *sorter, const uint64_t *items, size_t count,
                       size_t pair)
{
    const struct tide_labels first = sorter->rows[(uint32_t)items[0]].labels;

    for (size_t i = 0; i < count; i++) {
        const struct tide_labels labels = sorter->rows[(uint32_t)items[i]].labels;

        if (labels.count <= pair || !same_text(labels.pairs[pair].name, first.pairs[pair].name) ||
            !same_text(labels.pairs[pair].value, first.pairs[pair].value))
            return false;
    }
    return true;
}

static void sort_few(const struct sorter *sorter, size_t first, size_t count)
{
    const struct tide__row **pointers = (const struct tide__row **)(void *)sorter->spare;

    static_assert(sizeof(struct tide__row *) <= sizeof(*sorter->spare), "pointers fit in there");
    for (size_t i = 0; i < count; i++)
        pointers[i] = &sorter->rows[(uint32_t)sorter->items[first + i]];
    qsort(pointers, count, sizeof(struct tide__row *), compare_pointers);
    for (size_t i = 0; i < count; i++)
        sorter->items[first + i] = (uint64_t)(pointers[i] - sorter->rows);
}

/* Sorts rows whose texts are equal up to a place. */
static void sort_from(const struct sorter *sorter, size_t first, size_t count, struct place place,
                      unsigned depth)
{
    uint64_t *items = sorter->items + first;
    uint64_t differences = 0;
    struct place next = place;
    bool has_zero = false;

    while (count >= RADIX_MIN && depth < DEPTH_MAX && differences == 0) {
        if (place.pair >= sorter->rows[(uint32_t)items[0]].labels.count)
            break; /* The label sets are equal. */
        if (place.at == 0 && share_pair(sorter, items, count, place.pair)) {
            place.pair++;
            continue;
        }
        for (size_t i = 0; i < count; i++) {
            const uint32_t row = (uint32_t)items[i];

            next = place;
            items[i] = (uint64_t)next_key(sorter->rows[row].labels, &next) << 32 | row;
            differences |= (items[i] ^ items[0]) >> 32;
            has_zero = has_zero || next.has_zero;
        }
        if (has_zero) {
            differences = 0;
            break;
        }
        if (differences == 0)
            place = next;
    }
    if (differences == 0) {
        sort_few(sorter, first, count);
        return;
    }
    tide_sort_by_key(items, sorter->spare, count);
    for (size_t i = 0; i < count;) {
        size_t end = i + 1;

        while (end < count && items[end] >> 32 == items[i] >> 32)
            end++;
        next = place;
        (void)next_key(sorter->rows[(uint32_t)items[i]].labels, &next);
        if (end > i + 1)
            sort_from(sorter, first + i, end - i, next, depth + 1);
        i = end;
    }
}

static bool is_sorted(const struct tide__row *rows, size_t count)
{
    for (size_t i = 1; i < count; i++)
        if (tide__rows_compare(&rows[i - 1], &rows[i]) > 0)
            return false;
    return true;
}

void tide__rows_sort(struct tide__row *rows, size_t count)
{
    struct tide__row *copy;
    struct sorter sorter;

    if (is_sorted(rows, count))
        return;
    copy =
        count < RADIX_MIN ? NULL : tide_mem_alloc(count * (sizeof(*copy) + 2 * sizeof(uint64_t)));
    if (copy == NULL) { /* Few rows, or no memory. */
        qsort(rows, count, sizeof(*rows), tide__rows_compare);
        return;
    }
    memcpy(copy, rows, count * sizeof(*copy));
    sorter.rows = copy;
    sorter.items = (uint64_t *)(void *)(copy + count);
    sorter.spare = sorter.items + count;
    for (size_t i = 0; i < count; i++)
        sorter.items[i] = i;
    sort_from(&sorter, 0, count, (struct place){0}, 0);
    for (size_t i = 0; i < count; i++)
        rows[i] = copy[(uint32_t)sorter.items[i]];
    tide_mem_free(copy);
}
