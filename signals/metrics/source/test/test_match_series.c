/* Merges sets of thousands of series, and watches what that costs. Series n of input p has one
 * sample, with the time p and the value n. */
#include "tide/base/mem.h"
#include "tide/source/merge.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#define SERIES 3000u
#define SHARDS 4u
#define BLOCKS 7u /* Each shard has so many blocks. */
#define HEAD (SHARDS * BLOCKS)
#define INPUTS (HEAD + 1)

struct input {
    struct tide_series_set base;
    uint32_t numbers[SERIES];
    size_t read_end; /* Where the last read ended. */
    unsigned reads, reads_back, sorts;
    bool refuses; /* It cannot be reordered. */
};

static char texts[SERIES][8];
static bool has[INPUTS][SERIES];
static struct input inputs[INPUTS];
static size_t decoded, hashed;
static bool gives_hashes; /* Those of blocks are passed to the merge. */

/* Has nothing to do with the order of the labels, and some series share one. */
static uint32_t key_of(uint32_t n)
{
    return (n % 100 == 99 ? n - 1 : n) * 2654435761u;
}

static uint32_t shard_of(uint32_t n)
{
    return (uint32_t)((uint64_t)key_of(n) * SHARDS >> 32);
}

static uint32_t mix(uint32_t a, uint32_t b)
{
    return (uint32_t)(((uint64_t)a * 7919 + b + 1) * UINT64_C(0x9e3779b97f4a7c15) >> 40);
}

/* ---- Sets ---- */

static struct input *input_of(struct tide_series_set *set)
{
    return (struct input *)set;
}

static struct tide_slice input_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    (void)name;
    assert_true(i < set->count);
    return tide_slice_str(texts[input_of(set)->numbers[i]]);
}

static enum tide_err input_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    struct tide_label pair = {TIDE_SLICE("n"), input_label(set, i, TIDE_SLICE("n"))};

    decoded++;
    return tide_labels_copy(arena, (struct tide_labels){&pair, 1}, out);
}

static enum tide_err input_hashes(struct tide_series_set *set, size_t first, size_t count,
                                  uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    assert_true(first + count <= set->count);
    hashed += count;
    for (size_t i = 0; i < count; i++) {
        keys[i] = key_of(input_of(set)->numbers[first + i]);
        /* Some are equal, too, but not those of equal keys. */
        fingerprints[i] =
            tide_hash64(tide_slice_str(texts[input_of(set)->numbers[first + i] % 2900]), seed);
    }
    return TIDE_OK;
}

static enum tide_err input_read(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct input *input = input_of(set);
    int64_t *time_ms;
    double *values;

    (void)mint_ms;
    (void)maxt_ms;
    assert_true(count > 0 && first + count + batch->ahead <= set->count);
    input->reads++;
    input->reads_back += first < input->read_end;
    input->read_end = first + count;
    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    values = tide_arena_new_array(batch->arena, count, sizeof(*values));
    time_ms = tide_arena_alloc(batch->arena, sizeof(*time_ms));
    *time_ms = input - inputs;
    for (size_t i = 0; i < count; i++) {
        values[i] = input->numbers[first + i];
        batch->series[i] =
            (struct tide_series_samples){.times_ms = time_ms, .values = &values[i], .count = 1};
    }
    return TIDE_OK;
}

static int by_identity(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return key_of(x) != key_of(y) ? (key_of(x) > key_of(y)) - (key_of(x) < key_of(y))
                                  : (x > y) - (x < y);
}

static enum tide_err input_sort(struct tide_series_set *set)
{
    input_of(set)->sorts++;
    qsort(input_of(set)->numbers, set->count, sizeof(uint32_t), by_identity);
    return TIDE_OK;
}

/* Like the set of all heads, it keeps each series in the range of its shard. */
static enum tide_err input_reorder(struct tide_series_set *set, const uint32_t *order)
{
    struct input *input = input_of(set);
    uint32_t numbers[SERIES];

    for (size_t i = 0; i < set->count; i++) {
        assert_true(order[i] < set->count);
        numbers[i] = input->numbers[order[i]];
        if (input->refuses || shard_of(numbers[i]) != shard_of(input->numbers[i]))
            return TIDE_ERR_UNSUPPORTED;
    }
    memcpy(input->numbers, numbers, set->count * sizeof(*numbers));
    return TIDE_OK;
}

static void input_free(struct tide_series_set *set)
{
    (void)set;
}

static const struct tide_series_set_ops input_ops = {.labels = input_labels,
                                                     .label = input_label,
                                                     .read = input_read,
                                                     .free = input_free,
                                                     .sort = input_sort,
                                                     .reorder = input_reorder,
                                                     .hashes = input_hashes};

enum fleet {
    STABLE,   /* Each block has all series of its shard. */
    CHURNING, /* A series is in one or two blocks. */
    MOSTLY,   /* A few series are missing here and there. */
    RANDOM,
    UNSPLIT, /* Old blocks have the series of two shards. */
    FLEETS
};

static bool is_in(enum fleet fleet, uint32_t p, uint32_t n)
{
    const uint32_t block = p / SHARDS, born = mix(n, 0) % (BLOCKS + 1);

    if (fleet == UNSPLIT && block < 2)
        return p % 2 == 0 && shard_of(n) / 2 == p % SHARDS / 2;
    if (p != HEAD && shard_of(n) != p % SHARDS)
        return false;
    if (fleet == CHURNING)
        return block == born || (block == born + 1 && n % 10 == 0);
    return fleet == STABLE || mix(n, p) % (fleet == MOSTLY ? 400 : 2) != 0;
}

static struct tide_series_set *merge(enum fleet fleet, enum tide_merge_order order, bool head,
                                     bool refuses, struct tide_query_limits *limits)
{
    const struct tide_merge_options options = {.order = order, .limits = limits};
    static uint32_t keys[INPUTS][SERIES];
    static uint64_t fingerprints[INPUTS][SERIES];
    struct tide_merge_input given[INPUTS];
    struct tide_series_set *set;

    for (uint32_t p = 0; p < INPUTS; p++) {
        struct input *input = &inputs[p];

        *input = (struct input){.base.ops = &input_ops, .refuses = refuses};
        given[p] = (struct tide_merge_input){
            .set = &input->base, .by_labels = p != HEAD, .min_key = p == HEAD ? 0 : UINT32_MAX};
        for (uint32_t i = 0; i < SERIES; i++) {
            const uint32_t n = p == HEAD ? SERIES - 1 - i : i;

            has[p][n] = is_in(fleet, p, n) && (head || p != HEAD);
            if (has[p][n])
                input->numbers[input->base.count++] = n;
            if (has[p][n] && p != HEAD && key_of(n) < given[p].min_key)
                given[p].min_key = key_of(n);
            if (has[p][n] && p != HEAD && key_of(n) > given[p].max_key)
                given[p].max_key = key_of(n);
        }
        if (gives_hashes && p != HEAD) {
            input_hashes(&input->base, 0, input->base.count, 0, keys[p], fingerprints[p]);
            given[p].keys = keys[p];
            given[p].fingerprints = fingerprints[p];
        }
    }
    decoded = hashed = 0;
    assert_int_equal(tide_merge_sets(&options, given, INPUTS, &set), TIDE_OK);
    memset(fingerprints, 0, sizeof(fingerprints)); /* They were only borrowed. */
    return set;
}

/* Checks that the set has each series once, with the samples of exactly its inputs. */
static void check(struct tide_series_set *set, enum tide_merge_order order, size_t step)
{
    static struct tide_slice values[SERIES];
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_arena *arena = tide_arena_new(0);
    bool seen[SERIES] = {false};
    uint32_t before = 0;

    for (size_t first = 0, count; first < set->count; first += count) {
        count = set->count - first < step ? set->count - first : step;
        batch.ahead = first % 3 * 50;
        assert_int_equal(tide_series_label_values(set, first, count, TIDE_SLICE("n"), values),
                         TIDE_OK);
        assert_int_equal(set->ops->read(set, first, count, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        for (size_t i = 0; i < count; i++) {
            const struct tide_series_samples *got = &batch.series[i];
            const uint32_t n = (uint32_t)strtoul((const char *)values[i].ptr, NULL, 10);
            struct tide_labels labels;
            size_t at = 0;

            assert_int_equal(set->ops->labels(set, first + i, arena, &labels), TIDE_OK);
            assert_true(tide_slice_eq(labels.pairs[0].value, values[i]));
            assert_false(seen[n]);
            seen[n] = true;
            if (first + i > 0 && order != TIDE_MERGE_ANY_ORDER)
                assert_true(order == TIDE_MERGE_BY_LABELS ? before < n
                                                          : by_identity(&before, &n) < 0);
            before = n;
            for (uint32_t p = 0; p < INPUTS; p++) {
                if (!has[p][n])
                    continue;
                assert_true(at < got->count && got->times_ms[at] == p && got->values[at] == n);
                at++;
            }
            assert_int_equal(at, got->count);
        }
    }
    for (uint32_t p = 0; p < INPUTS; p++) {
        for (uint32_t n = 0; n < SERIES; n++)
            assert_true(seen[n] || !has[p][n]);
        assert_int_equal(inputs[p].reads_back, 0);
        inputs[p].read_end = 0;
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    tide_arena_free(arena);
}

/* ---- Tests ---- */

static void test_match_series__each_order_has_each_series_once(void **state)
{
    static const size_t steps[] = {1, 37, 64, 300};

    (void)state;
    for (unsigned round = 0; round < FLEETS * 4; round++) {
        const enum fleet fleet = (enum fleet)(round % FLEETS);
        const unsigned way = round / FLEETS;
        const enum tide_merge_order order =
            way < 2 ? (enum tide_merge_order)way : TIDE_MERGE_ANY_ORDER;
        const bool refuses = way == 3;
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_series_set *set =
            merge(fleet, order, order != TIDE_MERGE_BY_LABELS, refuses, &limits);

        /* Blocks keep their order, unless the head cannot follow it. */
        assert_int_equal(inputs[0].sorts, order == TIDE_MERGE_BY_IDENTITY || refuses ||
                                              (way == 2 && fleet == UNSPLIT));
        check(set, order, steps[round % 4]);
        assert_int_equal(set->ops->sort(set), TIDE_OK);
        check(set, TIDE_MERGE_BY_IDENTITY, 100);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
    }
}

static void test_match_series__given_hashes_are_used_until_inputs_are_sorted(void **state)
{
    gives_hashes = true;
    test_match_series__each_order_has_each_series_once(state);
    for (unsigned fleet = 0; fleet < FLEETS; fleet++) {
        struct tide_series_set *set =
            merge((enum fleet)fleet, TIDE_MERGE_ANY_ORDER, false, false, NULL);

        assert_int_equal(hashed, 0);
        set->ops->free(set);
    }
    gives_hashes = false;
}

static void test_match_series__labels_are_decoded_only_where_inputs_differ(void **state)
{
    static const size_t most[] = {[STABLE] = 0, [CHURNING] = SERIES / 4, [MOSTLY] = 400};

    (void)state;
    for (unsigned fleet = STABLE; fleet <= MOSTLY; fleet++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_series_set *set =
            merge((enum fleet)fleet, TIDE_MERGE_ANY_ORDER, true, false, &limits);

        assert_in_range(decoded, 0, most[fleet]);
        /* Less than a byte for each series of each input, where fixed costs count as well. */
        assert_in_range(limits.memory_bytes, 1, SERIES * (BLOCKS + 1));
        set->ops->free(set);
    }
}

static void test_match_series__a_series_is_read_from_its_inputs_alone(void **state)
{
    struct tide_series_set *set = merge(CHURNING, TIDE_MERGE_ANY_ORDER, true, false, NULL);
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    size_t samples = 0, reads = 0;

    (void)state;
    for (size_t i = 0; i < set->count; i += 7) {
        assert_int_equal(set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        samples += batch.series[0].count;
    }
    for (uint32_t p = 0; p < INPUTS; p++)
        reads += inputs[p].reads;
    assert_int_equal(reads, samples);
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_match_series__each_order_has_each_series_once),
        cmocka_unit_test(test_match_series__given_hashes_are_used_until_inputs_are_sorted),
        cmocka_unit_test(test_match_series__labels_are_decoded_only_where_inputs_differ),
        cmocka_unit_test(test_match_series__a_series_is_read_from_its_inputs_alone),
    };

    for (unsigned i = 0; i < SERIES; i++)
        snprintf(texts[i], sizeof(texts[i]), "%04u", i);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
