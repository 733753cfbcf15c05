/* Finds which series the inputs have in common, by a k-way merge. Two series with the same order
 * key and fingerprint, 96 bits together, count as one. The chance that this is wrong for any two of
 * 10 million series is about 1e-15.
 *
 * Inputs whose next series is the same one advance together, and labels are only decoded to order
 * series that differ. So inputs with the same series cost no more than comparing their hashes.
 * With churn most series are in one input only. If any order will do, a Bloom filter finds these,
 * and they are not compared at all. */
#include "merge_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"
#include "tide/base/knobs.h"

#include <stdlib.h>

#define NONE UINT32_MAX
/* Series for each word of a filter. About 3 % of them then pass for shared although they are not.
 */
#define FILTER_WORD_SERIES 8u

struct hashes {
    uint32_t *keys;
    uint64_t *fingerprints;
};

/* A position in an input. */
struct cursor {
    uint32_t input;
    struct tide_series_set *set;
    size_t first;        /* The index in the input of the first series in the arrays. */
    size_t at, count;    /* The next series in the arrays, and their length. */
    struct cursor *same; /* Another cursor that is at the same series, or NULL. */
    bool decoded;        /* `labels` are those of the next series. */
    struct tide_labels labels;
    struct tide_arena *arena;
    uint32_t keys[TIDE_KNOB_MAX(merge_hash_batch_series)];
    uint64_t fingerprints[TIDE_KNOB_MAX(merge_hash_batch_series)];
};

/* The input that is not sorted by labels. It is joined to the others with a hash table. */
struct probe {
    uint32_t input; /* NONE: there is no such input. */
    size_t count;
    struct hashes hashes; /* Sorted by key. */
    uint32_t *slots;      /* The index of a series plus 1, or 0. Linear probing. */
    unsigned slot_bits;
    bool *taken;     /* The series has a position in the merged set. */
    uint32_t *order; /* The series that have one. */
    size_t order_count;
    size_t next; /* All series before this one have a position. */
};

/* A word of two blocked Bloom filters of fingerprints. */
struct filter_word {
    uint64_t seen;   /* This filter has all series. */
    uint64_t shared; /* This one has those that had been seen before. */
};

/* What is known of an input while the table is written. */
struct progress {
    uint64_t has;    /* Its series in the current word. */
    uint32_t before; /* Its series in earlier words. */
};

struct match {
    struct tide__merge *merge;
    bool by_labels;
    struct tide_query_memory memory; /* Owns all arrays but the filter. */
    struct tide_arena *scratch;
    struct probe probe;

    struct cursor *cursors;
    size_t cursor_count;
    /* One cursor for each different next series, sorted so that the least comes last. */
    struct cursor **queue;
    size_t queue_count;
    bool may_filter;
    /* For the current group: */
    int64_t lone_lead;          /* Series in one input, minus those in several. */
    struct filter_word *filter; /* NULL until lone_lead is large enough. */
    size_t filter_words;
    struct tide_query_memory filter_memory;

    size_t series; /* The merged set has so many series so far. */
    struct progress *progress;
    uint32_t *touched; /* The inputs with a series in the current word. */
    size_t touched_count;
};

static enum tide_err hashes_get(struct match *m, uint32_t number, size_t first, size_t count,
                                struct hashes out)
{
    const struct tide__merge *merge = m->merge;
    const struct tide__merge_input *input = &merge->inputs[number];
    struct tide_series_set *set = input->set;
    enum tide_err err = tide_query_check(merge->memory.limits);

    if (input->keys != NULL) {
        memcpy(out.keys, input->keys + first, count * sizeof(*out.keys));
        memcpy(out.fingerprints, input->fingerprints + first, count * sizeof(*out.fingerprints));
        return err;
    }
    if (err == TIDE_OK && set->ops->hashes != NULL)
        return set->ops->hashes(set, first, count, merge->identity_seed, out.keys,
                                out.fingerprints);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_labels labels;

        tide_arena_reset(m->scratch);
        err = set->ops->labels(set, first + i, m->scratch, &labels);
        if (err != TIDE_OK)
            break;
        out.fingerprints[i] = tide_labels_fingerprint(labels, merge->identity_seed);
        out.keys[i] =
            set->ops->order_key != NULL
                ? set->ops->order_key(set, first + i)
                : (uint32_t)(tide_labels_identity(merge->tenant, labels, merge->identity_seed).hi >>
                             32);
    }
    return err;
}

/* ---- The table ---- */

/* Appends the current word to the table. */
static enum tide_err word_finish(struct match *m)
{
    struct tide__merge *merge = m->merge;
    const size_t word = (m->series - 1) / 64;
    bool sorted = true;
    size_t at = word == 0 ? 0 : merge->starts[word];
    enum tide_err err = tide__merge_table_grow(merge, word + 1, at + m->touched_count);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 1; i < m->touched_count; i++)
        sorted = sorted && m->touched[i - 1] < m->touched[i];
    if (!sorted)
        qsort(m->touched, m->touched_count, sizeof(*m->touched), tide_compare_u32);
    merge->starts[word] = at;
    for (size_t i = 0; i < m->touched_count; i++) {
        struct progress *progress = &m->progress[m->touched[i]];

        merge->words[at++] = (struct tide__merge_word){
            .has = progress->has, .input = m->touched[i], .before = progress->before};
        merge->inputs[m->touched[i]].end_row = word + 1;
        progress->before += (uint32_t)__builtin_popcountll(progress->has);
        progress->has = 0;
    }
    merge->starts[word + 1] = at;
    m->touched_count = 0;
    return TIDE_OK;
}

/* Marks that an input has the next `count` merged series but `skip`, all in the current word. */
static inline void word_mark(struct match *m, uint32_t input, size_t skip, size_t count)
{
    if (m->progress[input].has == 0)
        m->touched[m->touched_count++] = input;
    m->progress[input].has |=
        tide__merge_bits(m->series % 64 + skip, m->series % 64 + skip + count);
}

/* Counts series that were marked. */
static inline enum tide_err series_add(struct match *m, size_t count)
{
    m->series += count;
    return m->series % 64 == 0 ? word_finish(m) : TIDE_OK;
}

static size_t word_room(const struct match *m, size_t wanted)
{
    return wanted < 64 - m->series % 64 ? wanted : 64 - m->series % 64;
}

/* ---- The input in another order ---- */

static size_t slot_of(const struct probe *probe, uint64_t fingerprint)
{
    return (size_t)(fingerprint * UINT64_C(0x9e3779b97f4a7c15) >> (64 - probe->slot_bits));
}

static size_t slot_after(const struct probe *probe, size_t slot)
{
    return (slot + 1) & (((size_t)1 << probe->slot_bits) - 1);
}

static enum tide_err probe_begin(struct match *m)
{
    struct probe *probe = &m->probe;
    struct tide_series_set *set = m->merge->inputs[probe->input].set;
    enum tide_err err = set->ops->sort == NULL ? TIDE_OK : set->ops->sort(set);

    probe->count = set->count;
    for (probe->slot_bits = 1; (size_t)1 << probe->slot_bits < 2 * probe->count;)
        probe->slot_bits++;
    probe->hashes.keys = tide_query_memory_calloc(&m->memory, probe->count, sizeof(uint32_t), &err);
    probe->hashes.fingerprints =
        tide_query_memory_calloc(&m->memory, probe->count, sizeof(uint64_t), &err);
    probe->slots = tide_query_memory_calloc(&m->memory, (size_t)1 << probe->slot_bits,
                                            sizeof(*probe->slots), &err);
    probe->taken = tide_query_memory_calloc(&m->memory, probe->count, sizeof(*probe->taken), &err);
    probe->order = tide_query_memory_calloc(&m->memory, probe->count, sizeof(*probe->order), &err);
    for (size_t i = 0; err == TIDE_OK && i < probe->count; i += tide_knobs.merge_hash_batch_series)
        err = hashes_get(m, probe->input, i,
                         probe->count - i < tide_knobs.merge_hash_batch_series
                             ? probe->count - i
                             : tide_knobs.merge_hash_batch_series,
                         (struct hashes){probe->hashes.keys + i, probe->hashes.fingerprints + i});
    for (size_t i = 0; err == TIDE_OK && i < probe->count; i++) {
        size_t slot = slot_of(probe, probe->hashes.fingerprints[i]);

        while (probe->slots[slot] != 0)
            slot = slot_after(probe, slot);
        probe->slots[slot] = (uint32_t)i + 1;
    }
    return err;
}

static void probe_take(struct match *m, uint32_t i, size_t skip)
{
    m->probe.taken[i] = true;
    m->probe.order[m->probe.order_count++] = i;
    word_mark(m, m->probe.input, skip, 1);
}

/* Looks up the next series of a cursor, which become the next merged series. */
static void probe_match(struct match *m, const struct cursor *c, size_t from, size_t count)
{
    const struct probe *probe = &m->probe;

    for (size_t k = 0; k < count; k++) {
        const uint64_t fingerprint = c->fingerprints[from + k];

        for (size_t slot = slot_of(probe, fingerprint); probe->slots[slot] != 0;
             slot = slot_after(probe, slot)) {
            const uint32_t i = probe->slots[slot] - 1;

            if (probe->hashes.fingerprints[i] == fingerprint &&
                probe->hashes.keys[i] == c->keys[from + k] && !probe->taken[i]) {
                probe_take(m, i, k);
                break;
            }
        }
    }
}

/* Adds the series with keys below end_key that no other input has. */
static enum tide_err probe_flush(struct match *m, uint64_t end_key)
{
    struct probe *probe = &m->probe;
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && probe->next < probe->count; probe->next++) {
        if (probe->hashes.keys[probe->next] >= end_key)
            break;
        if (probe->taken[probe->next])
            continue;
        probe_take(m, (uint32_t)probe->next, 0);
        err = series_add(m, 1);
    }
    return err;
}

/* ---- Cursors ---- */

/* Checks that the series in the arrays are sorted by identity, and follow a series with this key.
 */
static enum tide_err cursor_verify(struct match *m, const struct cursor *c, uint32_t key)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < c->count; key = c->keys[i++]) {
        struct tide_labels before, labels;

        if (c->keys[i] > key || c->first + i == 0)
            continue;
        if (c->keys[i] < key)
            return TIDE_ERR_CORRUPT;
        tide_arena_reset(m->scratch);
        err = c->set->ops->labels(c->set, c->first + i - 1, m->scratch, &before);
        if (err == TIDE_OK)
            err = c->set->ops->labels(c->set, c->first + i, m->scratch, &labels);
        if (err == TIDE_OK && tide_labels_cmp(before, labels) >= 0)
            err = TIDE_ERR_CORRUPT;
    }
    return err;
}

/* Gets the hashes of the next series. count is 0 at the end of the input. */
static enum tide_err cursor_fill(struct match *m, struct cursor *c)
{
    const uint32_t last_key = c->count == 0 ? 0 : c->keys[c->count - 1];
    enum tide_err err;

    c->first += c->count;
    c->at = 0;
    c->count = c->set->count - c->first < tide_knobs.merge_hash_batch_series
                   ? c->set->count - c->first
                   : tide_knobs.merge_hash_batch_series;
    if (c->count == 0)
        return TIDE_OK;
    err = hashes_get(m, c->input, c->first, c->count, (struct hashes){c->keys, c->fingerprints});
    return err == TIDE_OK && !m->by_labels ? cursor_verify(m, c, last_key) : err;
}

static enum tide_err cursor_decode(struct cursor *c)
{
    if (c->decoded)
        return TIDE_OK;
    if (c->arena == NULL)
        c->arena = tide_arena_new(0);
    if (c->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_arena_reset(c->arena);
    c->decoded = true;
    return c->set->ops->labels(c->set, c->first + c->at, c->arena, &c->labels);
}

static inline bool is_same(const struct cursor *a, const struct cursor *b)
{
    return a->fingerprints[a->at] == b->fingerprints[b->at] && a->keys[a->at] == b->keys[b->at];
}

/* Compares the next series of two cursors. Returns 0 after an error. */
static int cursor_cmp(const struct match *m, struct cursor *a, struct cursor *b, enum tide_err *err)
{
    if (is_same(a, b))
        return 0;
    if (!m->by_labels && a->keys[a->at] != b->keys[b->at])
        return a->keys[a->at] < b->keys[b->at] ? -1 : 1;
    if (*err == TIDE_OK)
        *err = cursor_decode(a);
    if (*err == TIDE_OK)
        *err = cursor_decode(b);
    if (*err != TIDE_OK)
        return 0;
    return (m->by_labels ? tide_series_cmp : tide_labels_cmp)(a->labels, b->labels);
}

/* Adds the next series of a list of cursors to the merged set. They are all in the arrays. */
static enum tide_err cursors_emit(struct match *m, const struct cursor *list, size_t count)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(list != NULL);
    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        here = word_room(m, count - done);
        for (const struct cursor *c = list; c != NULL; c = c->same)
            word_mark(m, c->input, 0, here);
        if (m->probe.count > 0)
            probe_match(m, list, list->at + done, here);
        err = series_add(m, here);
    }
    return err;
}

/* ---- Series that only one input has ---- */

/* Returns the word of a fingerprint, and sets *bits to its bits there. */
static inline struct filter_word *filter_word(const struct match *m, uint64_t fingerprint,
                                              uint64_t *bits)
{
    const uint64_t hash = fingerprint * UINT64_C(0x9e3779b97f4a7c15);

    *bits = UINT64_C(1) << (hash >> 26) % 64 | UINT64_C(1) << (hash >> 20) % 64 |
            UINT64_C(1) << (hash >> 14) % 64;
    return &m->filter[(hash >> 32) * m->filter_words >> 32];
}

static enum tide_err filter_add(struct match *m, uint32_t input)
{
    const struct tide_series_set *set = m->merge->inputs[input].set;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        uint32_t keys[TIDE_KNOB_MAX(merge_hash_batch_series)];
        uint64_t fingerprints[TIDE_KNOB_MAX(merge_hash_batch_series)], bits;

        count = set->count - first < tide_knobs.merge_hash_batch_series
                    ? set->count - first
                    : tide_knobs.merge_hash_batch_series;
        err = hashes_get(m, input, first, count, (struct hashes){keys, fingerprints});
        for (size_t i = 0; err == TIDE_OK && i < count; i++) {
            struct filter_word *word = filter_word(m, fingerprints[i], &bits);

            word->shared |= (word->seen & bits) == bits ? bits : 0;
            word->seen |= bits;
        }
    }
    return err;
}

/* Makes the filter of a group, whose inputs are those of the first `count` cursors. */
static enum tide_err filter_make(struct match *m, size_t count)
{
    size_t series = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++)
        series += m->cursors[i].set->count;
    m->filter_words = series / FILTER_WORD_SERIES + 1;
    m->filter =
        tide_query_memory_calloc(&m->filter_memory, m->filter_words, sizeof(*m->filter), &err);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = filter_add(m, m->cursors[i].input);
    return err;
}

/* Adds the next series of a cursor, up to one that another input may have. */
static enum tide_err unique_emit(struct match *m, struct cursor *c)
{
    enum tide_err err = TIDE_OK;

    c->same = NULL;
    while (err == TIDE_OK && c->count > 0) {
        size_t end = c->at;

        for (uint64_t bits; end < c->count; end++) {
            const struct filter_word *word = filter_word(m, c->fingerprints[end], &bits);

            if ((word->shared & bits) == bits)
                break;
        }
        err = cursors_emit(m, c, end - c->at);
        c->at = end;
        if (err != TIDE_OK || end < c->count)
            break;
        err = cursor_fill(m, c);
    }
    return err;
}

/* ---- The k-way merge ---- */

/* Puts a list of cursors that are at one series into the queue. */
static enum tide_err queue_insert(struct match *m, struct cursor *first, struct cursor *last)
{
    size_t low = 0, high = m->queue_count;
    enum tide_err err = TIDE_OK;

    last->same = NULL;
    /* Where inputs have many series in common, the series is often the least one. */
    for (size_t i = high - 1; low < high; i = low + (high - low) / 2) {
        struct cursor *other = m->queue[i];
        const int order = cursor_cmp(m, first, other, &err);

        if (order == 0) {
            last->same = other->same;
            other->same = first;
            return err;
        }
        if (order < 0)
            low = i + 1;
        else
            high = i;
    }
    memmove(m->queue + low + 1, m->queue + low, (m->queue_count - low) * sizeof(struct cursor *));
    m->queue[low] = first;
    m->queue_count++;
    return TIDE_OK;
}

/* Advances a list of cursors, and puts those that have more series into the queue. */
static enum tide_err cursors_advance(struct match *m, struct cursor *list, size_t count)
{
    struct cursor *first = NULL, *last = NULL;
    enum tide_err err = TIDE_OK;

    for (struct cursor *c = list, *next; err == TIDE_OK && c != NULL; c = next) {
        next = c->same;
        c->at += count;
        c->decoded = false;
        if (c->at == c->count)
            err = cursor_fill(m, c);
        if (err == TIDE_OK && m->filter != NULL)
            err = unique_emit(m, c);
        if (err != TIDE_OK || c->count == 0)
            continue;
        if (first != NULL && is_same(first, c)) {
            last = last->same = c;
            continue;
        }
        if (first != NULL)
            err = queue_insert(m, first, last);
        first = last = c;
    }
    return err == TIDE_OK && first != NULL ? queue_insert(m, first, last) : err;
}

/* Returns for how many of the series in their arrays all cursors of a list agree: at least 1. */
static size_t common_length(const struct cursor *list)
{
    size_t length = list->count - list->at;

    for (const struct cursor *c = list->same; c != NULL && length > 1; c = c->same) {
        const size_t most = c->count - c->at < length ? c->count - c->at : length;
        const uint64_t *a = list->fingerprints + list->at, *b = c->fingerprints + c->at;
        const uint32_t *a_keys = list->keys + list->at, *b_keys = c->keys + c->at;

        for (length = 1; length < most && a[length] == b[length];)
            if (a_keys[length] == b_keys[length])
                length++;
            else
                break;
    }
    return length;
}

/* Adds the least series. If all inputs have it, adds the next ones that they have in common,
 * too. */
static enum tide_err step(struct match *m)
{
    struct cursor *least = m->queue[--m->queue_count];
    const size_t count = m->queue_count == 0 ? common_length(least) : 1;
    const enum tide_err err = cursors_emit(m, least, count);

    m->lone_lead += least->same == NULL ? 1 : -(int64_t)count;
    return err == TIDE_OK ? cursors_advance(m, least, count) : err;
}

/* ---- Groups of inputs whose keys overlap ---- */

/* An input's least key in the upper half, and its number in the lower one. */
typedef uint64_t keyed_input;

static int compare_keyed(const void *a, const void *b)
{
    const keyed_input x = *(const keyed_input *)a, y = *(const keyed_input *)b;

    return (x > y) - (x < y);
}

/* Returns the end of the group that begins with inputs[first]. */
static size_t group_end(const struct match *m, const keyed_input *inputs, size_t first,
                        size_t count)
{
    uint32_t max_key = 0;
    size_t end = first;

    for (; end < count && (end == first || inputs[end] >> 32 <= max_key); end++) {
        const uint32_t key = m->merge->inputs[(uint32_t)inputs[end]].max_key;

        max_key = key > max_key ? key : max_key;
    }
    return end;
}

static enum tide_err group_merge(struct match *m, keyed_input *inputs, size_t count)
{
    enum tide_err err = probe_flush(m, inputs[0] >> 32);

    /* Inputs that are neighbours in time have most in common. */
    for (size_t i = 0; i < count; i++)
        inputs[i] = (uint32_t)inputs[i];
    qsort(inputs, count, sizeof(*inputs), compare_keyed);
    for (size_t i = 0; i < count; i++) {
        struct cursor *c = &m->cursors[i];

        c->input = (uint32_t)inputs[i];
        c->set = m->merge->inputs[c->input].set;
        c->first = c->at = c->count = 0;
        c->same = i + 1 < count ? c + 1 : NULL;
    }
    if (err == TIDE_OK)
        err = cursors_advance(m, m->cursors, 0);
    for (m->lone_lead = 0; err == TIDE_OK && m->queue_count > 0;) {
        if (m->may_filter && m->filter == NULL &&
            m->lone_lead >= tide_knobs.merge_filter_series_min && m->queue_count > 1)
            err = filter_make(m, count);
        if (err == TIDE_OK)
            err = step(m);
    }
    tide_query_memory_deinit(&m->filter_memory);
    m->filter = NULL;
    return err;
}

static enum tide_err groups_merge(struct match *m, bool one_group)
{
    const struct tide__merge *merge = m->merge;
    size_t count = 0, largest = 0;
    enum tide_err err = TIDE_OK;
    keyed_input *inputs =
        tide_query_memory_calloc(&m->memory, merge->input_count, sizeof(*inputs), &err);

    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < merge->input_count; i++)
        if (i != m->probe.input)
            inputs[count++] = (uint64_t)(one_group ? 0 : merge->inputs[i].min_key) << 32 | i;
    qsort(inputs, count, sizeof(*inputs), compare_keyed);
    for (size_t first = 0, end; first < count; first = end) {
        end = group_end(m, inputs, first, count);
        largest = end - first > largest ? end - first : largest;
    }
    m->cursors = tide_query_memory_calloc(&m->memory, largest, sizeof(*m->cursors), &err);
    m->cursor_count = err == TIDE_OK ? largest : 0;
    m->queue = tide_query_memory_calloc(&m->memory, largest, sizeof(struct cursor *), &err);
    for (size_t first = 0, end; err == TIDE_OK && first < count; first = end) {
        end = group_end(m, inputs, first, count);
        err = group_merge(m, inputs + first, end - first);
    }
    return err == TIDE_OK ? probe_flush(m, UINT64_MAX) : err;
}

/* ---- Orders ---- */

static void match_deinit(struct match *m)
{
    for (size_t i = 0; i < m->cursor_count; i++)
        tide_arena_free(m->cursors[i].arena);
    tide_arena_free(m->scratch);
    tide_query_memory_deinit(&m->memory);
}

/* Adds all series of the only input, in whatever order it has. */
static enum tide_err input_copy(struct match *m)
{
    const size_t count = m->merge->inputs[0].set->count;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && m->series < count) {
        const size_t here = word_room(m, count - m->series);

        word_mark(m, 0, 0, here);
        err = series_add(m, here);
    }
    return err;
}

static enum tide_err match_run(struct tide__merge *merge, enum tide_merge_order order,
                               uint32_t probe)
{
    struct match m = {.merge = merge,
                      .memory.limits = merge->memory.limits,
                      .filter_memory.limits = merge->memory.limits,
                      .by_labels = order != TIDE_MERGE_BY_IDENTITY,
                      .may_filter = order == TIDE_MERGE_ANY_ORDER,
                      .scratch = tide_arena_new(0),
                      .probe.input = probe};
    enum tide_err err = m.scratch == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    m.progress = tide_query_memory_calloc(&m.memory, merge->input_count, sizeof(*m.progress), &err);
    m.touched = tide_query_memory_calloc(&m.memory, merge->input_count, sizeof(*m.touched), &err);
    if (err == TIDE_OK && probe != NONE)
        err = probe_begin(&m);
    if (err == TIDE_OK)
        err = merge->input_count == 1 ? input_copy(&m)
                                      : groups_merge(&m, order == TIDE_MERGE_BY_LABELS);
    if (err == TIDE_OK && m.series % 64 != 0)
        err = word_finish(&m);
    if (err == TIDE_OK && probe != NONE)
        err = merge->inputs[probe].set->ops->reorder(merge->inputs[probe].set, m.probe.order);
    merge->base.count = err == TIDE_OK ? m.series : 0;
    merge->order = order;
    match_deinit(&m);
    return err;
}

static enum tide_err match_by_identity(struct tide__merge *merge)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < merge->input_count; i++) {
        struct tide_series_set *set = merge->inputs[i].set;

        merge->inputs[i].by_labels = false;
        tide__merge_hashes_forget(&merge->inputs[i]);
        if (set->ops->sort != NULL)
            err = set->ops->sort(set);
    }
    return err == TIDE_OK ? match_run(merge, TIDE_MERGE_BY_IDENTITY, NONE) : err;
}

enum tide_err tide__merge_match(struct tide__merge *merge, enum tide_merge_order order)
{
    uint32_t other = NONE;
    size_t others = 0;

    if (order == TIDE_MERGE_BY_IDENTITY)
        return match_by_identity(merge);
    for (uint32_t i = 0; i < merge->input_count; i++) {
        if (!merge->inputs[i].by_labels) {
            other = i;
            others++;
        }
    }
    if (order == TIDE_MERGE_BY_LABELS && others > 0)
        return TIDE_ERR_INVALID;
    if (others == 0 || merge->input_count == 1)
        return match_run(merge, order, NONE);
    if (others == 1 && merge->inputs[other].set->ops->reorder != NULL) {
        const enum tide_err err = match_run(merge, order, other);

        if (err != TIDE_ERR_UNSUPPORTED)
            return err;
    }
    return match_by_identity(merge);
}
