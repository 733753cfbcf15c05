/* Reads the labels and hashes of the series in a set. */
#include "series_set_private.h"

#include "tide/base/mem.h"

/* Series numbers are fetched from the set in batches of this size. */
#define BATCH_SERIES 256u
/* The values of this many series are read from a remote store together. */
#define AHEAD_SERIES 1024u
#define VALUE_SLOTS_MIN 16u

static size_t batch_count(size_t left)
{
    return left < BATCH_SERIES ? left : BATCH_SERIES;
}

/* Returns the series to read ahead. A sorted set jumps between pages, so it would not use them. */
static const struct tide_ranges *series_ahead(const struct tide__block_set *set)
{
    return set->sorted == NULL ? &set->series : NULL;
}

static struct tide_btree_cursor series_cursor(const struct tide__block_set *set,
                                              const struct tide_block_index_reader *reader)
{
    return (struct tide_btree_cursor){
        .reader = reader, .tree = &set->block->file.index.series, .wanted = series_ahead(set)};
}

/* ---- The reader ---- */

/* Adds the pages with the values of the following series. Errors show when they are read. */
static void values_ahead(void *context, struct tide_btree_prefetch *prefetch, uint64_t key)
{
    const struct tide__label_reader *lr = context;
    const struct tide_block_index_reader quiet = {lr->base.reader.block, lr->base.reader.limits,
                                                  NULL};
    const size_t left = lr->set->base.count - lr->position;
    const size_t count = left < AHEAD_SERIES ? left : AHEAD_SERIES;
    struct tide_btree_cursor series = series_cursor(lr->set, &quiet);
    struct tide_btree_cursor names = {.reader = &quiet, .tree = lr->base.names.tree};
    uint32_t numbers[AHEAD_SERIES], row, name_row;
    enum tide_err err = TIDE_OK;

    (void)key;
    tide__set_numbers(lr->set, lr->position, count, numbers);
    for (size_t i = 0; err == TIDE_OK && i < count && !tide_btree_prefetch_is_full(prefetch); i++) {
        struct tide_reader inlined = {.failed = false};

        err = tide_btree_seek_row(&series, numbers[i], &row);
        if (err == TIDE_OK && lr->name == TIDE_BLOCK_INDEX_NONE)
            inlined = tide_reader(tide_btree_text(series.leaf, row));
        for (uint32_t c = TIDE_BLOCK_SERIES_LABELS; err == TIDE_OK && c < series.leaf->column_count;
             c++) {
            const struct tide_packed *column = &series.leaf->columns[c];
            const uint64_t value = tide_packed_get(column, row);
            struct tide_range pairs;

            if (value == 0 || (lr->name != TIDE_BLOCK_INDEX_NONE && lr->name != column->tag) ||
                tide_block_inline_value(&inlined, column->tag).len > 0)
                continue;
            err = tide_block_label_name_seek(&names, column, &name_row, &pairs);
            (void)tide_btree_prefetch_add(
                prefetch, &(struct tide_btree_target){.first = pairs.first + value - 1});
        }
    }
    tide_btree_release(&series);
    tide_btree_release(&names);
}

void tide__label_reader_init(struct tide__label_reader *lr, const struct tide__block_set *set,
                             struct tide_diag *diag)
{
    tide_block_labels_init(&lr->base,
                           (struct tide_block_index_reader){&set->block->file, set->limits, diag});
    lr->set = set;
    lr->position = 0;
    lr->name = TIDE_BLOCK_INDEX_NONE;
    lr->base.series.wanted = series_ahead(set);
    for (size_t i = 0; i < TIDE_BLOCK_LABEL_CURSORS; i++) {
        /* Looking ahead takes longer than reading a page of a local file. */
        lr->base.pairs[i].ahead = set->block->file.blob.remote ? values_ahead : NULL;
        lr->base.pairs[i].context = lr;
    }
}

enum tide_err tide__label_reader_seek(struct tide__label_reader *lr, size_t position, uint32_t *row)
{
    uint32_t number;

    lr->position = position;
    lr->base.series.wanted = series_ahead(lr->set);
    tide__set_numbers(lr->set, position, 1, &number);
    return tide_btree_seek_row(&lr->base.series, number, row);
}

/* ---- All labels of a series ---- */

static void reader_free(struct tide__label_reader *lr)
{
    if (lr != NULL)
        tide_block_labels_deinit(&lr->base);
    tide_mem_free(lr);
}

/* Copies labels of the reader into one allocation. */
static enum tide_err labels_copy(const struct tide__label_reader *lr, struct tide_arena *arena,
                                 struct tide_labels *labels)
{
    size_t bytes = labels->count * sizeof(*labels->pairs) + 1;
    struct tide_label *pairs;
    uint8_t *text;

    for (size_t i = 0; i < labels->count; i++)
        bytes += lr->base.last[i].text.len;
    pairs = tide_arena_alloc(arena, bytes);
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    text = (uint8_t *)(pairs + labels->count);
    for (size_t i = 0; i < labels->count; i++) {
        const size_t name_len = lr->base.labels[i].name.len, len = lr->base.last[i].text.len;

        memcpy(text, lr->base.last[i].text.ptr, len);
        pairs[i] = (struct tide_label){{text, name_len}, {text + name_len, len - name_len}};
        text += len;
    }
    labels->pairs = pairs;
    return TIDE_OK;
}

enum tide_err tide__set_labels(struct tide_series_set *base, size_t i, struct tide_arena *arena,
                               struct tide_labels *out)
{
    struct tide__block_set *set = (struct tide__block_set *)base;
    /* A thread that finds the reader taken makes another one. */
    struct tide__label_reader *lr = atomic_exchange(&set->label_reader, NULL);
    struct tide_diag diag;
    uint32_t row;
    enum tide_err err;

    diag.text[0] = '\0';
    if (lr == NULL) {
        lr = tide_mem_alloc(sizeof(*lr));
        if (lr == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide__label_reader_init(lr, set, NULL);
    }
    lr->base.reader.diag = &diag;
    err = tide__label_reader_seek(lr, i, &row);
    if (err == TIDE_OK)
        err = tide_block_labels_get(&lr->base, row, out);
    if (err == TIDE_OK)
        err = labels_copy(lr, arena, out);
    err = tide__index_result(&lr->base.reader, err);
    lr->base.reader.diag = NULL;
    if (i + 1 < base->count) /* Its pages are probably needed again. */
        lr = atomic_exchange(&set->label_reader, lr);
    reader_free(lr);
    return err;
}

/* ---- One label of many series ---- */

/* A slot of the hash table of values that were requested. */
struct tide__kept_value {
    uint8_t *text; /* NULL if the slot is free. */
    uint32_t len;
    uint32_t pair;
};

static struct tide__kept_value *slot_of(struct tide__kept_value *slots, size_t slot_count,
                                        uint32_t pair)
{
    size_t i = (size_t)(pair * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (slot_count - 1);

    while (slots[i].text != NULL && slots[i].pair != pair)
        i = (i + 1) & (slot_count - 1);
    return &slots[i];
}

static enum tide_err values_grow_locked(struct tide__block_set *set)
{
    const size_t slot_count = set->value_slots == 0 ? VALUE_SLOTS_MIN : 2 * set->value_slots;
    struct tide__kept_value *slots;
    const enum tide_err err =
        tide_query_memory_charge(&set->memory, (slot_count - set->value_slots) * sizeof(*slots));

    if (err != TIDE_OK)
        return err;
    slots = tide_mem_array(slot_count, sizeof(*slots));
    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < set->value_slots; i++)
        if (set->values[i].text != NULL)
            *slot_of(slots, slot_count, set->values[i].pair) = set->values[i];
    tide_mem_free(set->values);
    set->values = slots;
    set->value_slots = slot_count;
    return TIDE_OK;
}

/* Gets the set's copy of a value. Releases the lock while it reads one. */
static enum tide_err value_keep_locked(struct tide__block_set *set, struct tide__label_reader *lr,
                                       uint32_t pair, struct tide_slice *out)
{
    struct tide__kept_value *slot =
        set->value_count == 0 ? NULL : slot_of(set->values, set->value_slots, pair);

    if (slot == NULL || slot->text == NULL) {
        enum tide_err err;

        pthread_mutex_unlock(&set->lock);
        err = tide_block_label_value_read(&lr->base.pairs[0], pair, out);
        pthread_mutex_lock(&set->lock);
        if (err == TIDE_OK && 2 * set->value_count >= set->value_slots)
            err = values_grow_locked(set);
        if (err == TIDE_OK)
            err = tide_query_memory_charge(&set->memory, out->len);
        if (err != TIDE_OK)
            return err;
        slot = slot_of(set->values, set->value_slots, pair);
    }
    if (slot->text == NULL) {
        *slot = (struct tide__kept_value){tide_mem_alloc(out->len), (uint32_t)out->len, pair};
        if (slot->text == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(slot->text, out->ptr, out->len);
        set->value_count++;
    }
    *out = (struct tide_slice){slot->text, slot->len};
    return TIDE_OK;
}

/* Replaces the numbers of series by their pairs of a name. */
static enum tide_err pairs_get(struct tide__label_reader *lr, const struct tide_block_symbol *name,
                               uint32_t *items, size_t count)
{
    const struct tide_packed *column = NULL;
    uint64_t end = 0; /* The leaf that `column` is in ends here. */
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        uint32_t row;

        err = tide_btree_seek_row(&lr->base.series, items[i], &row);
        if (err != TIDE_OK)
            break;
        if (lr->base.series.end != end)
            column = tide_block_label_column(lr->base.series.leaf, name->id);
        end = lr->base.series.end;
        err = tide_block_label_pair(&lr->base.reader, name->pairs,
                                    column == NULL ? 0 : tide_packed_get(column, row), &items[i]);
    }
    return err;
}

enum tide_err tide__set_label_values(struct tide_series_set *base, size_t first, size_t count,
                                     struct tide_slice text, struct tide_slice *out)
{
    struct tide__block_set *set = (struct tide__block_set *)base;
    struct tide__label_reader lr;
    struct tide_block_symbol name;
    struct tide_diag diag;
    enum tide_err err;

    diag.text[0] = '\0';
    tide__label_reader_init(&lr, set, &diag);
    err = tide_block_index_name(&lr.base.reader, text, &name);
    lr.name = name.id;
    if (err == TIDE_OK && name.id == TIDE_BLOCK_INDEX_NONE) { /* No series has the label. */
        memset(out, 0, count * sizeof(*out));
        count = 0;
    }
    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        uint32_t pairs[BATCH_SERIES];

        here = batch_count(count - done);
        tide__set_numbers(set, first + done, here, pairs);
        err = pairs_get(&lr, &name, pairs, here);
        pthread_mutex_lock(&set->lock);
        for (size_t i = 0; err == TIDE_OK && i < here; i++) {
            lr.position = first + done + i;
            if (pairs[i] == TIDE_BLOCK_INDEX_NONE)
                out[done + i] = (struct tide_slice){NULL, 0};
            else if (i > 0 && pairs[i] == pairs[i - 1])
                out[done + i] = out[done + i - 1];
            else
                err = value_keep_locked(set, &lr, pairs[i], &out[done + i]);
        }
        pthread_mutex_unlock(&set->lock);
    }
    tide_block_labels_deinit(&lr.base);
    return tide__index_result(&lr.base.reader, err);
}

void tide__set_labels_free(struct tide__block_set *set)
{
    reader_free(atomic_load(&set->label_reader));
    for (size_t i = 0; i < set->value_slots; i++)
        tide_mem_free(set->values[i].text);
    tide_mem_free(set->values);
}

/* ---- Hashes ---- */

/* Computes the fingerprint of a row of lr->base.series. The seed is the same in all calls. */
static enum tide_err fingerprint_compute(struct tide__label_reader *lr, uint32_t row, uint64_t seed,
                                         uint64_t *out)
{
    struct tide_labels labels;
    const enum tide_err err = tide_block_labels_get(&lr->base, row, &labels);

    *out = 0;
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        struct tide_block_last_label *last = &lr->base.last[i];

        if (last->fingerprint == 0)
            last->fingerprint =
                tide_label_fingerprint(labels.pairs[i].name, labels.pairs[i].value, seed);
        *out += last->fingerprint;
    }
    return err;
}

/* Computes the fingerprints that are 0. */
static enum tide_err fingerprints_compute(const struct tide__block_set *set, size_t first,
                                          size_t count, uint64_t seed, uint64_t *out,
                                          struct tide_diag *diag)
{
    struct tide__label_reader lr;
    enum tide_err err = TIDE_OK;

    tide__label_reader_init(&lr, set, diag);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        uint32_t row;

        if (out[i] != 0)
            continue;
        err = tide__label_reader_seek(&lr, first + i, &row);
        if (err == TIDE_OK)
            err = fingerprint_compute(&lr, row, seed, &out[i]);
    }
    tide_block_labels_deinit(&lr.base);
    return err;
}

enum tide_err tide__set_hashes(struct tide_series_set *base, size_t first, size_t count,
                               uint64_t seed, uint32_t *keys, uint64_t *fingerprints)
{
    const struct tide__block_set *set = (const struct tide__block_set *)base;
    const bool has_seed = fingerprints != NULL &&
                          tide_block_index_seed_check(seed) == set->block->file.index.seed_check;
    struct tide_diag diag;
    const struct tide_block_index_reader reader = {&set->block->file, set->limits, &diag};
    struct tide_btree_cursor cursor = series_cursor(set, &reader);
    bool are_stored = has_seed;
    enum tide_err err = TIDE_OK;

    diag.text[0] = '\0';
    for (size_t done = 0, here; err == TIDE_OK && done < count; done += here) {
        uint32_t numbers[BATCH_SERIES], row;

        here = batch_count(count - done);
        tide__set_numbers(set, first + done, here, numbers);
        for (size_t i = 0; i < here;) {
            struct tide_packed key, fingerprint; /* Copies, which the stores cannot change. */
            uint32_t leaf_first, rows;

            err = tide_btree_seek_row(&cursor, numbers[i], &row);
            if (err != TIDE_OK)
                break;
            key = cursor.leaf->columns[TIDE_BLOCK_SERIES_HASH];
            fingerprint = cursor.leaf->columns[TIDE_BLOCK_SERIES_FINGERPRINT];
            are_stored = are_stored && tide_block_has_fingerprints(cursor.leaf);
            leaf_first = numbers[i] - row;
            rows = cursor.leaf->rows;
            for (; i < here && (row = numbers[i] - leaf_first) < rows; i++) {
                if (keys != NULL)
                    keys[done + i] = (uint32_t)tide_packed_get(&key, row);
                if (fingerprints != NULL)
                    fingerprints[done + i] = has_seed ? tide_packed_get(&fingerprint, row) : 0;
            }
        }
    }
    tide_btree_release(&cursor);
    if (err == TIDE_OK && fingerprints != NULL && !are_stored)
        err = fingerprints_compute(set, first, count, seed, fingerprints, &diag);
    return tide__index_result(&reader, err);
}
