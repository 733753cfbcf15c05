/* Aggregations that process one series after another from a stream, so that the series need not fit
 * in memory together. Each thread adds up the groups that it meets. These partial states are merged
 * when they have become large, and at the end. The result depends neither on the order of the
 * series nor on the number of threads. */
#include "aggregate_private.h"
#include "context/interval_private.h"

#include "tide/base/mem.h"

/* Each thread caches groups by the addresses of their label values. This works because a source
 * returns the same address for the same text. The cache grows if it misses often. */
#define GROUP_CACHE_SLOTS_MIN 64u
#define GROUP_CACHE_SLOTS_MAX 16384u
#define GROUP_CACHE_LABELS 4

struct group_cache_slot {
    struct tide_slice values[GROUP_CACHE_LABELS];
    uint32_t group_plus1; /* 0 if the slot is empty. */
};

/* The memory that one thread uses to find groups. */
struct group_finder {
    struct group_cache_slot *cache;
    size_t slot_count;  /* A power of two. */
    uint32_t group_max; /* The highest group number in it. Some slots for each group are enough. */
    size_t misses;      /* Since the cache has grown. */
    struct tide_arena *labels; /* Label sets of the current series. */
    struct tide_label *pairs;  /* The key that is being looked up. */
    size_t pair_capacity;
    uint64_t *floats; /* Steps at which a series with histograms has a float. */
    /* The values of each label by which the series from `first` on are grouped. Each label has room
     * for a batch. */
    struct tide_slice *values;
    struct tide_query_memory memory; /* It has those values, which grow with the query's text. */
    size_t first;
    size_t known; /* The last of these series whose group was found, or SIZE_MAX. */
    uint32_t known_group;
};

/* The partial states of a thread are merged when they have this many groups or bytes. They should
 * stay in the cache. */
#define PARTIAL_GROUPS_MAX 1024u
#define PARTIAL_BYTES_MAX (2u << 20)

/* A row with at most this fraction of all steps is short. It is added to its group without a
 * partial state, which would cost all steps. */
#define SHORT_ROW_PART 4

/* A short row that waits for the end of its batch, so that the lock is taken once. */
struct short_row {
    struct tide__segment segment;
    uint32_t group;
    bool drop_name;
};

/* The states of the groups that one thread has met since the last merge. */
struct partial {
    struct tide_query_memory memory; /* Its arena has the accumulators. */
    size_t count;
    size_t room;
    uint32_t *groups; /* Group numbers. */
    bool *drop_name;
    struct tide__accumulator *accumulators;
    uint32_t *slots; /* Hash table from a group to its index + 1. */
    size_t slot_count;
    struct short_row *short_rows; /* Room for a batch. */
    size_t short_count;
    struct tide_query_memory short_memory; /* Their arrays. */
};

struct aggregation {
    struct tide__eval *eval;
    const struct tide_aggregation *expr;
    enum tide_aggregate op;
    struct tide__stream *stream;
    size_t step_count;
    struct tide_slice *names; /* Sorted. */
    size_t name_count;
    struct group_finder *finders[TIDE__SLOTS_MAX];
    struct partial *partials[TIDE__SLOTS_MAX];

    /* Protects the members from here to table_size. No other lock is taken while it is held. */
    pthread_mutex_t lock;
    struct tide__group **groups;
    size_t group_count;
    size_t group_capacity;
    uint32_t *table; /* Hash table from labels to the group number + 1. */
    size_t table_size;

    /* Protects the accumulators of all groups and the members below. `lock` may be taken while it
     * is held. */
    pthread_mutex_t merging;
    struct tide_query_memory memory;
    uint64_t checked_bytes; /* Their memory at the last check_size_locked(). */
};

/* ---- Groups ---- */

static enum tide_err table_grow_locked(struct aggregation *agg)
{
    size_t size = agg->table_size == 0 ? 64 : agg->table_size * 2;
    uint32_t *table = tide_mem_array(size, sizeof(*table));

    if (table == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < agg->group_count; i++) {
        size_t at = (size_t)agg->groups[i]->hash & (size - 1);

        while (table[at] != 0)
            at = (at + 1) & (size - 1);
        table[at] = (uint32_t)i + 1;
    }
    tide_mem_free(agg->table);
    agg->table = table;
    agg->table_size = size;
    return TIDE_OK;
}

static enum tide_err group_add_locked(struct aggregation *agg, struct tide_labels key,
                                      uint64_t hash, size_t at, uint32_t *out)
{
    void *groups = agg->groups;
    struct tide__group *group = tide__eval_alloc(agg->eval, sizeof(*group));
    size_t bytes = key.count * sizeof(*key.pairs);
    struct tide_label *pairs;
    uint8_t *text;
    enum tide_err err;

    for (size_t i = 0; i < key.count; i++)
        bytes += key.pairs[i].name.len + key.pairs[i].value.len;
    pairs = tide__eval_alloc(agg->eval, bytes + 1);
    if (group == NULL || pairs == NULL)
        return tide__eval_no_memory(agg->eval);
    err = tide_mem_grow(&groups, &agg->group_capacity, agg->group_count + 1,
                        sizeof(struct tide__group *));
    if (err != TIDE_OK)
        return err;
    agg->groups = groups;
    /* Copy the texts, because the slices may live in the finder's arena. */
    text = (uint8_t *)(pairs + key.count);
    for (size_t i = 0; i < key.count; i++) {
        struct tide_slice *pushdowns[2] = {&pairs[i].name, &pairs[i].value};

        pairs[i] = key.pairs[i];
        for (size_t p = 0; p < 2; p++) {
            memcpy(text, pushdowns[p]->ptr, pushdowns[p]->len);
            pushdowns[p]->ptr = text;
            text += pushdowns[p]->len;
        }
    }
    *group = (struct tide__group){.labels = {pairs, key.count}, .hash = hash};
    agg->groups[agg->group_count++] = group;
    agg->table[at] = (uint32_t)agg->group_count;
    *out = (uint32_t)agg->group_count - 1;
    return TIDE_OK;
}

static enum tide_err group_of_key(struct aggregation *agg, struct tide_labels key, uint32_t *out)
{
    uint64_t hash = tide__labels_hash(key);
    enum tide_err err = TIDE_OK;
    size_t at;

    (void)pthread_mutex_lock(&agg->lock);
    if (agg->table_size < 2 * (agg->group_count + 1))
        err = table_grow_locked(agg);
    if (err == TIDE_OK) {
        bool found = false;

        at = (size_t)hash & (agg->table_size - 1);
        for (; agg->table[at] != 0; at = (at + 1) & (agg->table_size - 1)) {
            const struct tide__group *group = agg->groups[agg->table[at] - 1];

            if (group->hash == hash && tide_labels_eq(group->labels, key)) {
                *out = agg->table[at] - 1;
                found = true;
                break;
            }
        }
        if (!found)
            err = group_add_locked(agg, key, hash, at, out);
    }
    (void)pthread_mutex_unlock(&agg->lock);
    return err;
}

/* Replaces the cache by an empty one. Returns false if there is no memory. */
static bool cache_reset(struct group_finder *finder, size_t slot_count)
{
    /* Not zeroed memory: a page that is read before it is written causes two page faults. */
    struct group_cache_slot *cache = tide_mem_alloc(slot_count * sizeof(*cache));

    if (cache == NULL)
        return false;
    tide_mem_free(finder->cache);
    finder->cache = memset(cache, 0, slot_count * sizeof(*cache));
    finder->slot_count = slot_count;
    finder->misses = 0;
    return true;
}

static enum tide_err finder_of(struct aggregation *agg, unsigned slot, struct group_finder **out)
{
    struct group_finder *finder = agg->finders[slot];
    enum tide_err err = TIDE_OK;

    if (finder == NULL) {
        finder = tide_mem_new(sizeof(*finder));
        if (finder == NULL)
            return TIDE_ERR_NO_MEMORY;
        agg->finders[slot] = finder;
        finder->labels = tide_arena_new(0);
        finder->pair_capacity = agg->name_count;
        finder->pairs = tide_mem_array(agg->name_count + 1, sizeof(*finder->pairs));
        finder->floats = tide_mem_array(tide__word_count(agg->step_count), sizeof(uint64_t));
        finder->memory.limits = agg->eval->limits;
        finder->values = tide_query_memory_alloc(
            &finder->memory,
            agg->expr->without ? 1 : agg->name_count * agg->stream->batch_series + 1,
            sizeof(*finder->values), &err);
        if (err != TIDE_OK)
            return err;
        if (finder->labels == NULL || finder->pairs == NULL || finder->floats == NULL ||
            !cache_reset(finder, GROUP_CACHE_SLOTS_MIN))
            return TIDE_ERR_NO_MEMORY;
    }
    *out = finder;
    return TIDE_OK;
}

/* Gets the labels by which a batch is grouped, if they come from a source. */
static enum tide_err read_values(const struct aggregation *agg, struct group_finder *finder,
                                 size_t first, size_t count)
{
    enum tide_err err = TIDE_OK;

    if (agg->stream->set == NULL || agg->expr->without)
        return TIDE_OK;
    finder->first = first;
    finder->known = SIZE_MAX;
    for (size_t l = 0; err == TIDE_OK && l < agg->name_count; l++)
        err = tide_series_label_values(agg->stream->set, first, count, agg->names[l],
                                       finder->values + l * agg->stream->batch_series);
    return err;
}

static struct tide_slice value_of(const struct aggregation *agg, const struct group_finder *finder,
                                  size_t i, size_t l)
{
    if (agg->stream->set == NULL)
        return tide_labels_get(agg->stream->rows->rows[i].labels, agg->names[l]);
    return finder->values[l * agg->stream->batch_series + i - finder->first];
}

/* Returns whether a series is in the known group, as neighbours often are. */
static bool is_in_known_group(const struct aggregation *agg, const struct group_finder *finder,
                              size_t i)
{
    for (size_t l = 0; l < agg->name_count; l++) {
        const struct tide_slice a = value_of(agg, finder, finder->known, l),
                                b = value_of(agg, finder, i, l);

        if (a.ptr != b.ptr || a.len != b.len)
            return false;
    }
    return true;
}

/* Finds the group for `by (names)`. The label values themselves are the key, so no label set is
 * built. */
static enum tide_err group_by(struct aggregation *agg, struct group_finder *finder, size_t i,
                              uint32_t *out)
{
    struct tide_slice values[GROUP_CACHE_LABELS] = {{0}};
    struct group_cache_slot *slot = NULL;
    struct tide_labels key = {finder->pairs, 0};
    uint64_t hash = 0;
    enum tide_err err;

    for (size_t l = 0; l < agg->name_count; l++) {
        struct tide_slice value = value_of(agg, finder, i, l);

        if (value.len > 0)
            finder->pairs[key.count++] = (struct tide_label){agg->names[l], value};
        if (l < GROUP_CACHE_LABELS)
            values[l] = value;
        hash = (hash ^ (uintptr_t)value.ptr ^ value.len << 48) * 0x9e3779b97f4a7c15ULL;
    }
    if (agg->name_count <= GROUP_CACHE_LABELS) {
        bool hit;

        slot = &finder->cache[(hash >> 40) & (finder->slot_count - 1)];
        hit = slot->group_plus1 != 0;
        for (size_t l = 0; l < agg->name_count && hit; l++)
            hit = slot->values[l].ptr == values[l].ptr && slot->values[l].len == values[l].len;
        if (hit) {
            *out = slot->group_plus1 - 1;
            return TIDE_OK;
        }
    }
    err = group_of_key(agg, key, out);
    if (err == TIDE_OK && slot != NULL) {
        memcpy(slot->values, values, agg->name_count * sizeof(*values));
        slot->group_plus1 = *out + 1;
        if (*out > finder->group_max)
            finder->group_max = *out;
        if (++finder->misses > finder->slot_count && finder->slot_count / 4 <= finder->group_max &&
            finder->slot_count < GROUP_CACHE_SLOTS_MAX &&
            !cache_reset(finder, 4 * finder->slot_count))
            err = TIDE_ERR_NO_MEMORY;
    }
    return err;
}

static enum tide_err group_without(struct aggregation *agg, struct group_finder *finder, size_t i,
                                   uint32_t *out)
{
    struct tide_labels labels;
    struct tide_labels key;
    enum tide_err err;

    tide_arena_reset(finder->labels);
    err = tide__stream_labels_in(agg->stream, finder->labels, i, &labels);
    if (err != TIDE_OK)
        return err;
    if (labels.count > finder->pair_capacity) {
        tide_mem_free(finder->pairs);
        finder->pair_capacity = labels.count;
        finder->pairs = tide_mem_array(labels.count + 1, sizeof(*finder->pairs));
        if (finder->pairs == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    key = (struct tide_labels){finder->pairs,
                               tide__labels_filter(labels, agg->names, agg->name_count, false,
                                                   TIDE__DROP_METADATA, finder->pairs)};
    return group_of_key(agg, key, out);
}

/* Finds the group of series i. */
static enum tide_err group_of(struct aggregation *agg, struct group_finder *finder, size_t i,
                              uint32_t *out)
{
    enum tide_err err;

    if (agg->expr->without)
        return group_without(agg, finder, i, out);
    if (agg->stream->set != NULL && finder->known != SIZE_MAX &&
        is_in_known_group(agg, finder, i)) {
        *out = finder->known_group;
        return TIDE_OK;
    }
    err = group_by(agg, finder, i, out);
    if (err == TIDE_OK) {
        finder->known = i;
        finder->known_group = *out;
    }
    return err;
}

/* ---- Partial states ---- */

static void partial_free(struct partial *partial)
{
    tide_query_memory_deinit(&partial->memory);
    tide_mem_free(partial->groups);
    tide_mem_free(partial->drop_name);
    tide_mem_free(partial->accumulators);
    tide_mem_free(partial->slots);
    tide_mem_free(partial->short_rows);
    tide_query_memory_deinit(&partial->short_memory);
    tide_mem_free(partial);
}

static struct partial *partial_new(const struct aggregation *agg)
{
    struct partial *partial = tide_mem_new(sizeof(*partial));
    const size_t series = agg->stream->series_count;

    if (partial == NULL)
        return NULL;
    partial->room = series < PARTIAL_GROUPS_MAX ? series : PARTIAL_GROUPS_MAX;
    partial->slot_count = 32;
    while (partial->slot_count < 2 * partial->room)
        partial->slot_count *= 2;
    partial->memory = tide__memory_new(agg->eval);
    partial->groups = tide_mem_array(partial->room, sizeof(*partial->groups));
    partial->drop_name = tide_mem_array(partial->room, sizeof(*partial->drop_name));
    partial->accumulators = tide_mem_array(partial->room, sizeof(*partial->accumulators));
    partial->slots = tide_mem_array(partial->slot_count, sizeof(*partial->slots));
    partial->short_rows = tide_mem_alloc(agg->stream->batch_series * sizeof(*partial->short_rows));
    partial->short_memory = tide__memory_new(agg->eval);
    if (partial->short_rows == NULL || partial->short_memory.arena == NULL ||
        partial->memory.arena == NULL || partial->groups == NULL || partial->drop_name == NULL ||
        partial->accumulators == NULL || partial->slots == NULL) {
        partial_free(partial);
        return NULL;
    }
    return partial;
}

/* Gets the accumulator of a group for something that is added to it. Returns NULL if there is no
 * memory. */
static struct tide__accumulator *accumulator_of_locked(struct aggregation *agg,
                                                       struct tide__group *group, bool drop_name)
{
    if (!group->has_accumulator &&
        !tide__accumulator_new(agg->op, agg->step_count, agg->memory.arena, &group->accumulator))
        return NULL;
    group->has_accumulator = true;
    group->drop_name = group->drop_name || drop_name;
    return &group->accumulator;
}

/* Charges the accumulators, and requests a shorter interval if they are too large. `series` have
 * been read. */
static enum tide_err check_size_locked(struct aggregation *agg, size_t series)
{
    struct tide__size size = {.step_count = agg->step_count,
                              .step_bytes = tide_arena_bytes(agg->memory.arena),
                              .done = (double)series / (double)agg->stream->series_count};
    const enum tide_err err = tide_query_memory_charge(&agg->memory, 0);

    /* Counting the points takes a pass over all groups. */
    if (err != TIDE_OK || size.step_bytes <= agg->checked_bytes + agg->checked_bytes / 8)
        return err;
    agg->checked_bytes = size.step_bytes;
    (void)pthread_mutex_lock(&agg->lock);
    for (size_t i = 0; i < agg->group_count; i++) {
        if (!agg->groups[i]->has_accumulator)
            continue;
        size.rows++;
        size.points += tide__bits_count(agg->groups[i]->accumulator.present,
                                        tide__word_count(agg->step_count));
    }
    (void)pthread_mutex_unlock(&agg->lock);
    return tide__interval_check(agg->eval, &size);
}

/* Adds partial states to those of all groups and empties them. */
static enum tide_err partial_merge_locked(struct aggregation *agg, struct partial *partial)
{
    for (size_t i = 0; i < partial->count; i++) {
        struct tide__group *group;
        struct tide__accumulator *accumulator;

        (void)pthread_mutex_lock(&agg->lock); /* Another thread may be growing the array. */
        group = agg->groups[partial->groups[i]];
        (void)pthread_mutex_unlock(&agg->lock);
        accumulator = accumulator_of_locked(agg, group, partial->drop_name[i]);
        if (accumulator == NULL ||
            !tide__accumulator_merge(agg->op, accumulator, 0, &partial->accumulators[i], 0,
                                     agg->step_count))
            return tide__arena_no_memory(agg->eval, agg->memory.arena);
    }
    partial->count = 0;
    memset(partial->slots, 0, partial->slot_count * sizeof(*partial->slots));
    tide_arena_reuse(partial->memory.arena);
    return TIDE_OK;
}

static enum tide_err partial_merge(struct aggregation *agg, struct partial *partial, size_t series)
{
    enum tide_err err;

    (void)pthread_mutex_lock(&agg->merging);
    err = partial_merge_locked(agg, partial);
    if (err == TIDE_OK)
        err = check_size_locked(agg, series);
    (void)pthread_mutex_unlock(&agg->merging);
    return err;
}

/* Copies a short row without histograms, to add it at the end of the batch. */
static enum tide_err short_row_keep(const struct aggregation *agg, struct partial *partial,
                                    struct short_row row)
{
    const size_t count = row.segment.count, words = tide__word_count(count);
    uint64_t *present =
        tide_arena_alloc(partial->short_memory.arena, (words + count) * sizeof(*present));

    if (present == NULL)
        return tide__arena_no_memory(agg->eval, partial->short_memory.arena);
    row.segment.present = memcpy(present, row.segment.present, words * sizeof(*present));
    row.segment.values = memcpy(present + words, row.segment.values, count * sizeof(double));
    partial->short_rows[partial->short_count++] = row;
    return TIDE_OK;
}

/* Adds the short rows of a batch to their groups. */
static enum tide_err short_rows_add(struct aggregation *agg, struct partial *partial, size_t series)
{
    struct tide__group *groups[TIDE__BATCH_SERIES_MAX];
    enum tide_err err = tide_query_memory_charge(&partial->short_memory, 0);

    (void)pthread_mutex_lock(&agg->lock);
    for (size_t i = 0; i < partial->short_count; i++)
        groups[i] = agg->groups[partial->short_rows[i].group];
    (void)pthread_mutex_unlock(&agg->lock);
    (void)pthread_mutex_lock(&agg->merging);
    for (size_t i = 0; err == TIDE_OK && i < partial->short_count; i++) {
        const struct short_row *row = &partial->short_rows[i];
        struct tide__accumulator *accumulator =
            accumulator_of_locked(agg, groups[i], row->drop_name);

        if (accumulator == NULL || !tide__accumulator_add(agg->op, accumulator, &row->segment))
            err = tide__arena_no_memory(agg->eval, agg->memory.arena);
    }
    if (err == TIDE_OK)
        err = check_size_locked(agg, series);
    (void)pthread_mutex_unlock(&agg->merging);
    partial->short_count = 0;
    tide_arena_reuse(partial->short_memory.arena);
    return err;
}

/* Gets the partial states of a thread, with room for the groups of another batch. */
static enum tide_err partial_for(struct aggregation *agg, const struct tide__batch_run *run,
                                 struct partial **out)
{
    struct partial *partial = agg->partials[run->slot];

    if (partial == NULL)
        partial = agg->partials[run->slot] = partial_new(agg);
    if (partial == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = partial;
    if (partial->count + run->count <= partial->room &&
        tide_arena_bytes(partial->memory.arena) <= PARTIAL_BYTES_MAX)
        return TIDE_OK;
    return partial_merge(agg, partial, run->first + run->count);
}

/* Returns the slot of a group, or the free one that it would get. */
static inline uint32_t *partial_slot(struct partial *partial, uint32_t group)
{
    size_t at = ((size_t)group * 0x9e3779b1U) & (partial->slot_count - 1);

    while (partial->slots[at] != 0 && partial->groups[partial->slots[at] - 1] != group)
        at = (at + 1) & (partial->slot_count - 1);
    return &partial->slots[at];
}

/* Gets the index of a group in the partial states. Adds an empty accumulator if it is not there
 * yet. */
static enum tide_err partial_accumulator(struct aggregation *agg, struct partial *partial,
                                         uint32_t group, size_t *out)
{
    uint32_t *slot = partial_slot(partial, group);

    if (*slot != 0) {
        *out = *slot - 1;
        return TIDE_OK;
    }
    if (!tide__accumulator_new(agg->op, agg->step_count, partial->memory.arena,
                               &partial->accumulators[partial->count]))
        return TIDE_ERR_NO_MEMORY;
    partial->groups[partial->count] = group;
    partial->drop_name[partial->count] = false;
    *out = partial->count++;
    *slot = (uint32_t)partial->count;
    return TIDE_OK;
}

static enum tide_err add_floats(const struct aggregation *agg, struct tide__accumulator *to,
                                const struct tide_query_memory *memory,
                                const struct tide__segment *row)
{
    if (!tide__accumulator_add(agg->op, to, row))
        return tide__arena_no_memory(agg->eval, memory->arena);
    return TIDE_OK;
}

/* Adds a series that has histograms. `memory` is that of the accumulator. */
static enum tide_err add_mixed(const struct aggregation *agg, const struct group_finder *finder,
                               struct tide_slice metric, struct tide__accumulator *to,
                               struct tide_query_memory *memory, const struct tide__segment *row)
{
    struct tide__segment floats = *row;
    bool any = false;
    enum tide_err err;

    tide_arena_reset(finder->labels); /* The label sets in it are no longer needed. */
    if (agg->op == TIDE_AGG_COUNT || agg->op == TIDE_AGG_GROUP)
        return add_floats(agg, to, memory, row);
    floats.present =
        memcpy(finder->floats, row->present, tide__word_count(row->count) * sizeof(uint64_t));
    for (size_t s = 0; s < row->count; s++) {
        if (!tide__bit(row->present, s) || row->histograms[s] == NULL)
            continue;
        tide__bit_clear(finder->floats, s);
        any = true;
    }
    err = add_floats(agg, to, memory, &floats);
    if (err != TIDE_OK)
        return err;
    if (agg->op != TIDE_AGG_SUM && agg->op != TIDE_AGG_AVG) {
        if (any)
            tide__annotate(agg->eval, true, agg->expr->expr->pos,
                           "ignored histogram in %s aggregation", tide_aggregate_text(agg->op));
        return TIDE_OK;
    }
    if (!tide__native_add(to, row, metric, finder->labels))
        return tide__arena_no_memory(agg->eval, memory->arena);
    return tide_query_memory_charge(memory, 0);
}

/* Adds series i to its group without a partial state. */
static enum tide_err add_mixed_directly(struct aggregation *agg, const struct group_finder *finder,
                                        size_t i, struct tide_slice metric, struct short_row row)
{
    struct tide__group *group;
    struct tide__accumulator *to;
    enum tide_err err;

    (void)pthread_mutex_lock(&agg->lock);
    group = agg->groups[row.group];
    (void)pthread_mutex_unlock(&agg->lock);
    (void)pthread_mutex_lock(&agg->merging);
    to = accumulator_of_locked(agg, group, row.drop_name);
    err = to == NULL ? tide__arena_no_memory(agg->eval, agg->memory.arena)
                     : add_mixed(agg, finder, metric, to, &agg->memory, &row.segment);
    if (err == TIDE_OK)
        err = check_size_locked(agg, i + 1);
    (void)pthread_mutex_unlock(&agg->merging);
    return err;
}

/* Adds the row of series i. */
static enum tide_err add_row(struct aggregation *agg, struct group_finder *finder,
                             struct partial *partial, size_t i, const struct tide__segment *row)
{
    const bool drop_name = tide__stream_drops_name(agg->stream, i);
    struct tide_slice metric = {NULL, 0};
    uint32_t group = 0;
    size_t at = 0;
    enum tide_err err = group_of(agg, finder, i, &group);

    if (err == TIDE_OK && row->histograms == NULL && row->count <= agg->step_count / SHORT_ROW_PART)
        return short_row_keep(agg, partial, (struct short_row){*row, group, drop_name});
    if (err == TIDE_OK && row->histograms != NULL) {
        err = tide__stream_metric(agg->stream, i, &metric);
        /* Few groups of histograms fit into the partial states. Merging these after every few rows
         * would hold the lock longer than adding the rows does. */
        if (err == TIDE_OK && *partial_slot(partial, group) == 0 &&
            tide_arena_bytes(partial->memory.arena) > PARTIAL_BYTES_MAX / 4)
            return add_mixed_directly(agg, finder, i, metric,
                                      (struct short_row){*row, group, drop_name});
    }
    if (err == TIDE_OK)
        err = partial_accumulator(agg, partial, group, &at);
    if (err != TIDE_OK)
        return err;
    partial->drop_name[at] = partial->drop_name[at] || drop_name;
    return row->histograms == NULL
               ? add_floats(agg, &partial->accumulators[at], &partial->memory, row)
               : add_mixed(agg, finder, metric, &partial->accumulators[at], &partial->memory, row);
}

static enum tide_err aggregate_batch(void *context, struct tide__batch_run *run)
{
    struct aggregation *agg = context;
    struct partial *partial = NULL;
    struct group_finder *finder = NULL;
    enum tide_err err = finder_of(agg, run->slot, &finder);

    if (err == TIDE_OK)
        err = partial_for(agg, run, &partial);
    if (err == TIDE_OK)
        err = read_values(agg, finder, run->first, run->count);
    if (err != TIDE_OK)
        return err;
    for (size_t k = 0; err == TIDE_OK && k < run->count; k++) {
        struct tide__segment row;

        err = tide__stream_row(run, k, &row);
        if (err == TIDE_OK && tide__segment_has_points(&row))
            err = add_row(agg, finder, partial, run->first + k, &row);
    }
    if (err == TIDE_OK && partial->short_count > 0)
        err = short_rows_add(agg, partial, run->first + run->count);
    return err == TIDE_OK ? tide_query_memory_charge(&partial->memory, 0) : err;
}

/* ---- The whole ---- */

static int compare_groups(const void *a, const void *b)
{
    const struct tide__group *const *x = a;
    const struct tide__group *const *y = b;

    return tide_labels_cmp((*x)->labels, (*y)->labels);
}

enum tide_err tide__groups_finish(struct tide__eval *eval, const struct tide_expr *expr,
                                  const double *param, struct tide__group **groups, size_t count,
                                  struct tide__matrix **out)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;
    enum tide_err err = tide__matrix_new(eval, count, out);

    if (err != TIDE_OK)
        return err;
    tide_sort(groups, count, sizeof(struct tide__group *), compare_groups);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide__accumulator *accumulator = &groups[i]->accumulator;
        struct tide__row *row = &(*out)->rows[i];

        row->labels = groups[i]->labels;
        row->drop_name = groups[i]->drop_name;
        memcpy(row->present, accumulator->present, (*out)->word_count * sizeof(*row->present));
        if (agg->op == TIDE_AGG_QUANTILE)
            continue;
        tide__accumulator_finish(agg->op, accumulator, (*out)->step_count, row->values);
        err = tide__native_finish(eval, agg->expr->pos, agg->op, accumulator, row);
    }
    if (err == TIDE_OK && agg->op == TIDE_AGG_QUANTILE)
        err = tide__quantile_finish(eval, param, groups, *out);
    if (err != TIDE_OK)
        tide__matrix_free(*out);
    return err;
}

static void aggregation_deinit(struct aggregation *agg)
{
    for (unsigned slot = 0; slot < TIDE__SLOTS_MAX; slot++) {
        if (agg->partials[slot] != NULL)
            partial_free(agg->partials[slot]);
        if (agg->finders[slot] == NULL)
            continue;
        tide_arena_free(agg->finders[slot]->labels);
        tide_mem_free(agg->finders[slot]->pairs);
        tide_mem_free(agg->finders[slot]->floats);
        tide_query_memory_deinit(&agg->finders[slot]->memory);
        tide_mem_free(agg->finders[slot]->cache);
        tide_mem_free(agg->finders[slot]);
    }
    tide_query_memory_deinit(&agg->memory);
    tide_mem_free(agg->groups);
    tide_mem_free(agg->table);
    tide__stream_close(agg->stream);
    (void)pthread_mutex_destroy(&agg->lock);
    (void)pthread_mutex_destroy(&agg->merging);
}

enum tide_err tide__aggregate_stream(struct tide__eval *eval, const struct tide_expr *expr,
                                     struct tide__stream *stream, struct tide__groups_sink sink)
{
    struct aggregation agg = {
        .eval = eval,
        .expr = &expr->u.aggregation,
        .op = expr->u.aggregation.op,
        .stream = stream,
        .step_count = eval->grid->step_count,
    };
    enum tide_err err;

    stream->is_summed = true;
    (void)pthread_mutex_init(&agg.lock, NULL);
    (void)pthread_mutex_init(&agg.merging, NULL);
    agg.memory = tide__memory_new(eval);
    err = agg.memory.arena == NULL
              ? TIDE_ERR_NO_MEMORY
              : tide__names_sorted(eval, agg.expr->labels, agg.expr->label_count, &agg.names,
                                   &agg.name_count);
    if (err == TIDE_OK)
        err = tide__stream_run(stream, &agg, aggregate_batch);
    for (unsigned slot = 0; err == TIDE_OK && slot < TIDE__SLOTS_MAX; slot++)
        if (agg.partials[slot] != NULL)
            err = partial_merge(&agg, agg.partials[slot], stream->series_count);
    if (err == TIDE_OK)
        err = sink.take(sink.context, agg.groups, agg.group_count);
    aggregation_deinit(&agg);
    return err;
}
