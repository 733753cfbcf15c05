#include "series_list_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/sort.h"

#include <stdlib.h>

/* The deadline is checked after this many series. */
#define CHECK_EVERY 1024u

struct ranked_pair {
    struct tide_label pair;
    uint32_t number;
};

/* ---- Adding ---- */

/* Charges the call for the memory of the list, and for `more` bytes. */
static enum tide_err recharge(struct series_list *list, uint64_t more)
{
    const struct tide_symbols *pairs = &list->pairs;
    const uint64_t held = more + tide_symbols_bytes(pairs) +
                          list->number_capacity * sizeof(*list->numbers) +
                          list->capacity * sizeof(*list->items) + list->json.capacity +
                          (list->ranked == NULL ? 0 : pairs->count * sizeof(*list->ranked)) +
                          (list->starts == NULL ? 0 : pairs->count * sizeof(*list->starts));

    return tide__call_charged(list->call, tide_query_memory_hold(&list->memory, held));
}

static enum tide_err add_pair(struct series_list *list, struct tide_label pair, uint32_t *number)
{
    enum tide_err err;

    tide_buf_reset(&list->packed);
    tide_buf_bytes(&list->packed, pair.name);
    tide_buf_slice(&list->packed, pair.value);
    err = tide_buf_ok(&list->packed);
    if (err == TIDE_OK)
        err = tide_symbols_add(&list->pairs, tide_buf_view(&list->packed), number);
    return err;
}

static struct tide_label unpack(struct tide_slice packed)
{
    struct tide_reader reader = tide_reader(packed);
    const struct tide_slice name = tide_get_bytes(&reader);

    return (struct tide_label){name, reader.rest};
}

/* Returns whether pair i of the series added last is this one. Then it need not be looked up. */
static bool was_there(const struct series_list *list, size_t i, struct tide_label pair,
                      uint32_t *number)
{
    const uint32_t *last;
    struct tide_label known;

    if (list->count == 0)
        return false;
    last = &list->numbers[list->items[list->count - 1]];
    if (i >= last[0])
        return false;
    *number = last[1 + i];
    known = unpack(tide_symbols_text(&list->pairs, *number));
    return tide_slice_eq(known.value, pair.value) && tide_slice_eq(known.name, pair.name);
}

static enum tide_err add_series(struct series_list *list, struct tide_labels labels, size_t origin)
{
    const size_t at = list->number_count + 1;
    enum tide_err err = TIDE_OK;

    if (at + labels.count >= UINT32_MAX || origin > UINT32_MAX) /* Both have 32 bits. */
        return tide__call_over_memory(list->call);
    err = tide_mem_grow((void **)&list->numbers, &list->number_capacity, at + 1 + labels.count,
                        sizeof(*list->numbers));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&list->items, &list->capacity, list->count + 1,
                            sizeof(*list->items));
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++)
        if (!was_there(list, i, labels.pairs[i], &list->numbers[at + 1 + i]))
            err = add_pair(list, labels.pairs[i], &list->numbers[at + 1 + i]);
    if (err != TIDE_OK)
        return err;
    list->numbers[at - 1] = (uint32_t)origin;
    list->numbers[at] = (uint32_t)labels.count;
    list->number_count = at + 1 + labels.count;
    list->items[list->count++] = at;
    return TIDE_OK;
}

enum tide_err tide__series_list_add_one(struct series_list *list, struct tide_labels labels,
                                        size_t origin)
{
    const enum tide_err err = add_series(list, labels, origin);

    return err == TIDE_OK ? recharge(list, 0) : err;
}

enum tide_err tide__series_list_add(struct series_list *list, struct tide_series_set *set)
{
    struct tide_arena *arena = tide_arena_new(list->call->limits.memory_bytes_max);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;

        if (i % CHECK_EVERY == 0)
            err = tide_query_check(&list->call->limits);
        tide_arena_reset(arena);
        if (err == TIDE_OK)
            err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            err = tide__series_list_add_one(list, labels, i);
    }
    tide_arena_free(arena);
    return err;
}

/* ---- Numbers in the order of the pairs ---- */

static int compare_pairs(const void *a, const void *b)
{
    const struct ranked_pair *x = a, *y = b;
    const int order = tide_slice_cmp(x->pair.name, y->pair.name);

    return order != 0 ? order : tide_slice_cmp(x->pair.value, y->pair.value);
}

/* Numbers the pairs again in their order. `ranks` has room for all. */
static void rank_pairs(struct series_list *list, uint32_t *ranks)
{
    const size_t count = list->pairs.count;

    for (size_t i = 0; i < count; i++)
        list->ranked[i] =
            (struct ranked_pair){unpack(tide_symbols_text(&list->pairs, i)), (uint32_t)i};
    qsort(list->ranked, count, sizeof(*list->ranked), compare_pairs);
    for (size_t i = 0; i < count; i++)
        ranks[list->ranked[i].number] = (uint32_t)i;
    for (size_t i = 0; i < list->count; i++) {
        uint32_t *numbers = &list->numbers[list->items[i]];

        for (uint32_t k = 1; k <= numbers[0]; k++)
            numbers[k] = ranks[numbers[k]];
    }
}

/* ---- Sorting the series ---- */

static const uint32_t *numbers_of(const struct series_list *list, uint64_t item)
{
    return &list->numbers[(uint32_t)item];
}

/* Compares two series whose first pairs are equal. */
static int compare_from(const uint32_t *a, const uint32_t *b, uint32_t depth)
{
    for (; depth < a[0] && depth < b[0]; depth++)
        if (a[1 + depth] != b[1 + depth])
            return a[1 + depth] < b[1 + depth] ? -1 : 1;
    return (a[0] > b[0]) - (a[0] < b[0]);
}

static void insert_all(const struct series_list *list, uint64_t *items, size_t count,
                       uint32_t depth)
{
    for (size_t i = 1; i < count; i++) {
        const uint64_t item = items[i];
        const uint32_t *numbers = numbers_of(list, item);
        size_t at = i;

        for (; at > 0 && compare_from(numbers_of(list, items[at - 1]), numbers, depth) > 0; at--)
            items[at] = items[at - 1];
        items[at] = item;
    }
}

/* Sorts series whose first `depth` pairs are equal: by the next pair, then those that share it by
 * the rest. So the depth of the recursion is at most the number of labels. */
static void sort_from(const struct series_list *list, uint64_t *items, uint64_t *spare,
                      size_t count, uint32_t depth)
{
    if (count <= tide_knobs.series_insertion_sort_max) {
        insert_all(list, items, count, depth);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const uint32_t *numbers = numbers_of(list, items[i]);
        const uint64_t key = depth < numbers[0] ? (uint64_t)numbers[1 + depth] + 1 : 0;

        items[i] = key << 32 | (uint32_t)items[i];
    }
    tide_sort_by_key(items, spare, count);
    for (size_t first = 0, end; first < count; first = end) {
        const uint64_t key = items[first] >> 32;

        for (end = first + 1; end < count && items[end] >> 32 == key;)
            end++;
        if (key > 0) /* Without a next pair, they are equal. */
            sort_from(list, items + first, spare, end - first, depth + 1);
    }
}

enum tide_err tide__series_list_sort(struct series_list *list)
{
    const size_t pairs = list->pairs.count;
    const size_t spare_bytes = (list->count > pairs ? list->count : pairs) * sizeof(uint64_t);
    void *spare;
    size_t kept = 0;
    const enum tide_err err = recharge(list, spare_bytes + pairs * sizeof(*list->ranked));

    if (err != TIDE_OK)
        return err;
    list->ranked = tide_mem_alloc(pairs * sizeof(*list->ranked));
    spare = list->ranked == NULL ? NULL : tide_mem_alloc(spare_bytes);
    if (spare == NULL)
        return TIDE_ERR_NO_MEMORY;
    rank_pairs(list, spare);
    sort_from(list, list->items, spare, list->count, 0);
    tide_mem_free(spare);
    for (size_t i = 0; i < list->count; i++)
        if (kept == 0 || compare_from(numbers_of(list, list->items[kept - 1]),
                                      numbers_of(list, list->items[i]), 0) != 0)
            list->items[kept++] = list->items[i];
    list->count = kept;
    return recharge(list, 0);
}

/* ---- The response ---- */

size_t tide__series_list_origin(const struct series_list *list, size_t i)
{
    return numbers_of(list, list->items[i])[-1];
}

enum tide_err tide__series_list_get(struct series_list *list, size_t i, struct tide_labels *out)
{
    const uint32_t *numbers = numbers_of(list, list->items[i]);
    const enum tide_err err = tide_mem_grow((void **)&list->labels, &list->label_capacity,
                                            numbers[0], sizeof(*list->labels));

    for (uint32_t k = 0; err == TIDE_OK && k < numbers[0]; k++)
        list->labels[k] = list->ranked[numbers[1 + k]].pair;
    *out = (struct tide_labels){list->labels, numbers[0]};
    return err;
}

enum tide_err tide__series_list_encode(struct series_list *list)
{
    const size_t count = list->pairs.count;
    enum tide_err err = TIDE_OK;

    list->starts = tide_mem_array(count + 1, sizeof(*list->starts));
    if (list->starts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_json json = tide_json(&list->json);

        list->starts[i] = list->json.len;
        tide_buf_byte(&list->json, ',');
        tide_json_string(&json, list->ranked[i].pair.name);
        tide_buf_byte(&list->json, ':');
        tide_json_string(&json, list->ranked[i].pair.value);
        err = recharge(list, 0);
    }
    list->starts[count] = list->json.len;
    return err == TIDE_OK ? tide_buf_ok(&list->json) : err;
}

void tide__series_list_write(const struct series_list *list, size_t i, struct tide_json *json)
{
    const uint32_t *numbers = numbers_of(list, list->items[i]);
    struct tide_buf *out = json->out;

    tide_json_raw(json, TIDE_SLICE("{"));
    for (uint32_t k = 0; k < numbers[0]; k++) {
        const size_t start =
            list->starts[numbers[1 + k]] + (k == 0); /* No comma before the first. */

        tide_buf_add(out, list->json.ptr + start, list->starts[numbers[1 + k] + 1] - start);
    }
    tide_buf_byte(out, '}');
}

void tide__series_list_deinit(struct series_list *list)
{
    tide_symbols_deinit(&list->pairs);
    tide_mem_free(list->numbers);
    tide_mem_free(list->items);
    tide_buf_deinit(&list->packed);
    tide_buf_deinit(&list->json);
    tide_mem_free(list->ranked);
    tide_mem_free(list->labels);
    tide_mem_free(list->starts);
    tide_query_memory_deinit(&list->memory);
    *list = (struct series_list){.call = list->call, .memory = list->memory};
}
