/* Writes the trees of an index from its sorted runs: a k-way merge of their pairs, and then one
 * pass over the series. */
#include "index_write_private.h"

#include "tide/base/heap.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A series is short-lived if it is absent for half of its block's time, and for at least this long.
 */
#define SHORT_LIVED_MS 3600000u

/* A run in the merge, at its next pair. */
struct input {
    struct tide__index_run *run;
    uint32_t pairs_left;
    struct tide_label pair;
    uint32_t id;
    struct tide__symbol_summary summary;
    /* For each pair of the run: its id there, the id of its name, 1 + the rank of its value, u64
     * its fingerprint, and the value if it is inline. */
    struct tide_spill_stream ranks;
};

/* A label of a series. */
struct cell {
    uint32_t name, value;
};

/* What the id of a pair in its run stands for. */
struct resolved {
    struct cell cell;
    uint64_t fingerprint;           /* That of a series is the sum of those of its pairs. */
    uint32_t inline_at, inline_len; /* Its inline value, in merge.inlined. */
};

struct merge {
    struct tide__index_runs *runs;
    struct tide_diag *diag;
    struct input *inputs;
    uint32_t *heap; /* Inputs with pairs left, the one with the first pair and series on top. */
    size_t heap_count;
    uint32_t *equal; /* Inputs with the current pair. */
    struct tide_btree_writer names, pairs, series;
    struct tide_block_postings_writer postings;
    uint32_t name_count, pair_count;

    /* The current name. */
    struct tide_buf name;
    uint32_t first_pair;
    uint64_t value_bytes;
    struct tide__symbol_summary summary;

    struct tide_buf inlined, text; /* The inline values of the current run, and series. */

    uint32_t *ids; /* Those of the pairs of the run's last series. */
    size_t id_count, id_capacity;

    /* The current leaf of series. */
    uint32_t short_lived;
    struct cell *cells; /* Row by row. */
    size_t cell_capacity;
    uint32_t rows, starts[TIDE_BTREE_LEAF_ROWS_MAX + 1];
};

/* ---- The heap ---- */

static bool is_before(const void *context, const void *a, const void *b)
{
    const struct merge *m = context;
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    const int order = tide_label_pair_cmp(&m->inputs[x].pair, &m->inputs[y].pair);

    return order != 0 ? order < 0 : x < y;
}

/* Reads the next pair of an input, if it has one, and puts it on the heap. */
static enum tide_err input_advance(struct merge *m, uint32_t number)
{
    struct input *in = &m->inputs[number];
    struct tide_reader *r = &in->run->dictionary.rest;
    enum tide_err err;

    if (in->pairs_left == 0) {
        tide_spill_stream_deinit(&in->run->dictionary);
        return tide_spill_close(m->runs->spill, &in->ranks, m->diag);
    }
    err = tide_spill_get(m->runs->spill, &in->run->dictionary, m->diag);
    if (err != TIDE_OK)
        return err;
    in->pairs_left--;
    in->pair.name = tide_get_bytes(r);
    in->pair.value = tide_get_bytes(r);
    in->id = (uint32_t)tide_get_uvarint(r);
    in->summary.series = (uint32_t)tide_get_uvarint(r);
    in->summary.first = (uint32_t)tide_get_uvarint(r);
    in->summary.last = in->summary.first + (uint32_t)tide_get_uvarint(r);
    in->summary.times = tide__time_range_get(r);
    tide_heap_push(m->heap, m->heap_count++, &number, sizeof(number), is_before, m);
    return TIDE_OK;
}

static uint32_t heap_pop(struct merge *m)
{
    const uint32_t top = m->heap[0], last = m->heap[--m->heap_count];

    tide_heap_replace(m->heap, m->heap_count, 0, &last, sizeof(last), is_before, m);
    return top;
}

/* ---- Names, pairs and postings ---- */

void tide__time_range_columns(const struct tide_block_time_range *times, uint64_t *values)
{
    values[TIDE_BLOCK_TIMES_MIN] = (uint64_t)times->min_ms;
    values[TIDE_BLOCK_TIMES_LENGTH] = (uint64_t)times->max_ms - (uint64_t)times->min_ms;
    values[TIDE_BLOCK_TIMES_GAP] = times->gap_bits;
}

static enum tide_err symbol_write(struct merge *m, struct tide_btree_writer *tree, uint32_t id,
                                  const struct tide__symbol_summary *summary,
                                  struct tide_slice text)
{
    uint64_t values[TIDE_BLOCK_NAME_COLUMNS] = {
        [TIDE_BTREE_COLUMN_KEY] = id,
        [TIDE_BLOCK_SYMBOL_SERIES] = summary->series,
        [TIDE_BLOCK_SYMBOL_FIRST] = summary->first,
        [TIDE_BLOCK_SYMBOL_SKIPPED] = summary->last - summary->first + 1 - summary->series,
        [TIDE_BLOCK_NAME_FIRST_PAIR] = m->first_pair,
        [TIDE_BLOCK_NAME_PAIRS] = m->pair_count - m->first_pair};

    tide__time_range_columns(&summary->times, values);
    return tide_btree_add(tree, values, text, m->diag);
}

/* Writes the current name, if it has pairs. */
static enum tide_err name_end(struct merge *m)
{
    enum tide_err err = TIDE_OK;

    if (m->pair_count > m->first_pair)
        err = symbol_write(m, &m->names, m->name_count++, &m->summary, tide_buf_view(&m->name));
    m->first_pair = m->pair_count;
    m->summary.series = 0;
    m->value_bytes = 0;
    m->name.len = 0;
    return err;
}

/* Reads the series of an input's pair, and writes them as postings if the pair needs any. */
static enum tide_err postings_copy(struct merge *m, struct input *in, bool writes)
{
    struct tide_spill_stream *stream = &in->run->dictionary;
    const bool is_consecutive = in->summary.series > in->summary.last - in->summary.first;
    uint64_t position = (uint64_t)m->pair_count * m->runs->series + in->summary.first;
    enum tide_err err =
        writes ? tide_block_postings_write(&m->postings, position, m->diag) : TIDE_OK;

    if (is_consecutive && !writes)
        return TIDE_OK;
    for (uint32_t i = 1; err == TIDE_OK && i < in->summary.series; i++) {
        if (!is_consecutive && i % tide_knobs.block_spilled_postings == 0)
            err = tide_spill_get(m->runs->spill, stream, m->diag);
        position += is_consecutive ? 1 : tide_get_uvarint(&stream->rest);
        if (err == TIDE_OK && writes)
            err = tide_block_postings_write(&m->postings, position, m->diag);
    }
    return err;
}

/* Merges the first pair on the heap. */
static enum tide_err pair_merge(struct merge *m)
{
    const struct tide_label pair = m->inputs[m->heap[0]].pair;
    const uint64_t fingerprint = m->runs->has_fingerprints
                                     ? tide_label_fingerprint(pair.name, pair.value, m->runs->seed)
                                     : 0;
    struct tide__symbol_summary summary = {.series = 0};
    struct tide_block_symbol symbol;
    size_t count = 0;
    bool is_inline;
    enum tide_err err = TIDE_OK;

    if (m->pair_count == TIDE_BLOCK_INDEX_PAIRS_MAX)
        return tide_diag_err(m->diag, TIDE_ERR_LIMIT, "block: too many label pairs");
    do {
        m->equal[count] = heap_pop(m);
        tide__symbol_summary_join(&summary, &m->inputs[m->equal[count++]].summary);
    } while (m->heap_count > 0 && tide_label_pair_eq(&m->inputs[m->heap[0]].pair, &pair));
    if (!tide_slice_eq(pair.name, tide_buf_view(&m->name))) {
        err = name_end(m);
        tide_buf_slice(&m->name, pair.name);
    }
    tide__symbol_summary_join(&m->summary, &summary);
    is_inline = tide_block_value_is_inline(summary.series, pair.value.len, m->value_bytes);
    m->value_bytes += pair.value.len;
    if (err == TIDE_OK)
        err = tide_buf_ok(&m->name);
    if (err == TIDE_OK)
        err = symbol_write(m, &m->pairs, m->pair_count, &summary, pair.value);
    symbol = (struct tide_block_symbol){.series = summary.series,
                                        .extent = {summary.first, summary.last + 1}};
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct input *in = &m->inputs[m->equal[i]];

        tide_buf_uvarint(&in->ranks.buf, in->id);
        tide_buf_uvarint(&in->ranks.buf, m->name_count);
        tide_buf_uvarint(&in->ranks.buf, m->pair_count - m->first_pair + 1);
        tide_buf_u64(&in->ranks.buf, fingerprint);
        tide_buf_bytes(&in->ranks.buf, is_inline ? in->pair.value : (struct tide_slice){NULL, 0});
        err = tide_spill_put(m->runs->spill, &in->ranks, m->diag);
        if (err == TIDE_OK)
            err = postings_copy(m, in, tide_block_symbol_has_postings(&symbol));
        if (err == TIDE_OK)
            err = input_advance(m, m->equal[i]);
    }
    m->pair_count++;
    return err;
}

/* ---- Series ---- */

/* Packs a column for each name that the series of the leaf have. */
static void labels_pack(struct merge *m)
{
    uint32_t next[TIDE_BTREE_LEAF_ROWS_MAX]; /* The first cell of each row that is not packed. */
    uint64_t values[TIDE_BTREE_LEAF_ROWS_MAX];

    memcpy(next, m->starts, m->rows * sizeof(*next));
    for (uint32_t name = 0, following; name != TIDE_BLOCK_INDEX_NONE; name = following) {
        bool is_used = false;

        following = TIDE_BLOCK_INDEX_NONE;
        for (uint32_t row = 0; row < m->rows; row++) {
            const uint32_t end = m->starts[row + 1];
            const bool has = next[row] < end && m->cells[next[row]].name == name;

            values[row] = has ? m->cells[next[row]++].value : 0;
            is_used |= has;
            if (next[row] < end && m->cells[next[row]].name < following)
                following = m->cells[next[row]].name;
        }
        if (is_used)
            tide_packed_write(name, values, m->rows, &m->series.more_columns);
    }
}

/* Completes the current leaf. Fingerprints take a third of the index, and serve to find a series in
 * other blocks. That is rare for short-lived ones, so readers compute theirs from the labels. */
static void leaf_end(struct merge *m)
{
    labels_pack(m);
    for (size_t row = 0; m->short_lived > m->rows / 2 && row < m->rows; row++)
        m->series.levels[0].values[row * TIDE_BLOCK_SERIES_LABELS + TIDE_BLOCK_SERIES_FINGERPRINT] =
            0;
    m->rows = m->short_lived = 0;
}

bool tide__is_short_lived(const struct tide_block_time_range *series,
                          const struct tide_block_time_range *all)
{
    const uint64_t length_ms = (uint64_t)series->max_ms - (uint64_t)series->min_ms;
    const uint64_t absent_ms = (uint64_t)all->max_ms - (uint64_t)all->min_ms - length_ms;

    return absent_ms > length_ms && absent_ms >= SHORT_LIVED_MS;
}

/* Reads the ids of the next series into m->ids. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err ids_read(struct merge *m, size_t count)
{
    if (tide_mem_grow((void **)&m->ids, &m->id_capacity, count, sizeof(*m->ids)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        m->ids[i] =
            (uint32_t)(tide_get_varint(&m->runs->rows.rest) + (i < m->id_count ? m->ids[i] : 0));
    m->id_count = count;
    return TIDE_OK;
}

static enum tide_err series_write(struct merge *m, uint32_t number, const struct resolved *by_id)
{
    struct tide_reader *r = &m->runs->rows.rest;
    uint64_t values[TIDE_BLOCK_SERIES_LABELS] = {[TIDE_BTREE_COLUMN_KEY] = number};
    struct tide_block_time_range times;
    uint32_t at, end;
    enum tide_err err = tide_spill_get(m->runs->spill, &m->runs->rows, m->diag);

    if (err == TIDE_OK && (tide_btree_is_full(&m->series) ||
                           m->starts[m->rows] >= tide_knobs.btree_leaf_labels_max)) {
        leaf_end(m);
        err = tide_btree_flush(&m->series, m->diag);
    }
    if (err != TIDE_OK)
        return err;
    values[TIDE_BLOCK_SERIES_HASH] = tide_get_u32(r);
    times = tide__time_range_get(r);
    tide__time_range_columns(&times, values);
    m->short_lived += tide__is_short_lived(&times, &m->runs->times);
    m->text.len = 0;
    at = m->starts[m->rows];
    end = at + (uint32_t)tide_get_uvarint(r);
    if (tide_mem_grow((void **)&m->cells, &m->cell_capacity, end, sizeof(*m->cells)) != TIDE_OK ||
        ids_read(m, end - at) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = at; i < end; i++) {
        const struct resolved *pair = &by_id[m->ids[i - at]];

        m->cells[i] = pair->cell;
        values[TIDE_BLOCK_SERIES_FINGERPRINT] += pair->fingerprint;
        if (pair->inline_len > 0) {
            tide_buf_uvarint(&m->text, pair->cell.name);
            tide_buf_bytes(&m->text,
                           (struct tide_slice){m->inlined.ptr + pair->inline_at, pair->inline_len});
        }
        if (i > at && m->cells[i].name <= m->cells[i - 1].name)
            return tide_diag_err(m->diag, TIDE_ERR_INVALID, "block: label names are not sorted");
    }
    m->starts[++m->rows] = end;
    return m->text.failed ? TIDE_ERR_NO_MEMORY
                          : tide_btree_add(&m->series, values, tide_buf_view(&m->text), m->diag);
}

/* Writes the series of a run, the first of which has the number `first`. */
static enum tide_err run_write(struct merge *m, struct input *in, uint32_t first)
{
    struct resolved *by_id = tide_mem_array(in->run->pairs, sizeof(*by_id));
    struct tide_reader *r = &in->ranks.rest;
    enum tide_err err = by_id == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    m->inlined.len = m->id_count = 0;
    for (uint32_t i = 0; err == TIDE_OK && i < in->run->pairs; i++) {
        struct resolved *pair;

        err = tide_spill_get(m->runs->spill, &in->ranks, m->diag);
        pair = &by_id[tide_get_uvarint(r)];
        pair->cell.name = (uint32_t)tide_get_uvarint(r);
        pair->cell.value = (uint32_t)tide_get_uvarint(r);
        pair->fingerprint = tide_get_u64(r);
        pair->inline_at = (uint32_t)m->inlined.len;
        tide_buf_slice(&m->inlined, tide_get_bytes(r));
        pair->inline_len = (uint32_t)m->inlined.len - pair->inline_at;
    }
    tide_spill_stream_deinit(&in->ranks);
    if (err == TIDE_OK)
        err = tide_buf_ok(&m->inlined);
    for (uint32_t i = 0; err == TIDE_OK && i < in->run->series; i++)
        err = series_write(m, first + i, by_id);
    tide_mem_free(by_id);
    return err;
}

/* ---- All trees ---- */

void tide__index_header_end(uint32_t pairs, uint32_t names, uint64_t seed, struct tide_buf *header)
{
    tide_buf_uvarint(header, pairs);
    tide_buf_uvarint(header, names);
    tide_buf_u64(header, tide_block_index_seed_check(seed));
}

static enum tide_err trees_write(struct merge *m, struct tide_buf *header)
{
    struct tide__index_runs *runs = m->runs;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < runs->count; i++) {
        m->inputs[i].run = &runs->of[i];
        m->inputs[i].pairs_left = runs->of[i].pairs;
        err = input_advance(m, i);
    }
    while (err == TIDE_OK && m->heap_count > 0)
        err = pair_merge(m);
    if (err == TIDE_OK)
        err = name_end(m);
    if (err == TIDE_OK)
        err = tide_btree_finish(&m->names, header, m->diag);
    if (err == TIDE_OK)
        err = tide_btree_finish(&m->pairs, header, m->diag);
    if (err == TIDE_OK)
        err = tide_block_postings_finish(&m->postings, header, m->diag);
    for (uint32_t i = 0, first = 0; err == TIDE_OK && i < runs->count;
         first += runs->of[i++].series)
        err = run_write(m, &m->inputs[i], first);
    if (err != TIDE_OK)
        return err;
    leaf_end(m);
    err = tide_btree_finish(&m->series, header, m->diag);
    tide__index_header_end(m->pair_count, m->name_count, runs->seed, header);
    return err == TIDE_OK ? tide_buf_ok(header) : err;
}

enum tide_err tide__index_merge(struct tide__index_runs *runs, struct tide_page_writer *file,
                                struct tide_buf *header, uint64_t *bytes, struct tide_diag *diag)
{
    struct merge m = {
        .runs = runs,
        .diag = diag,
        .inputs = tide_mem_array(runs->count, sizeof(*m.inputs)),
        .heap = tide_mem_array(runs->count, sizeof(*m.heap)),
        .equal = tide_mem_array(runs->count, sizeof(*m.equal)),
        .names = {.file = file, .columns = TIDE_BLOCK_NAME_COLUMNS, .is_searched = true},
        .pairs = {.file = file, .columns = TIDE_BLOCK_PAIR_COLUMNS, .is_searched = true},
        .series = {.file = file, .columns = TIDE_BLOCK_SERIES_LABELS},
        .postings.tree = {.file = file, .columns = TIDE_BTREE_COLUMNS_COMMON},
    };
    const enum tide_err err = m.inputs == NULL || m.heap == NULL || m.equal == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : trees_write(&m, header);

    *bytes = m.names.bytes + m.pairs.bytes + m.postings.tree.bytes + m.series.bytes + header->len;
    for (size_t i = 0; m.inputs != NULL && i < runs->count; i++)
        tide_spill_stream_deinit(&m.inputs[i].ranks);
    tide_btree_writer_deinit(&m.names);
    tide_btree_writer_deinit(&m.pairs);
    tide_btree_writer_deinit(&m.series);
    tide_block_postings_writer_deinit(&m.postings);
    tide_buf_deinit(&m.name);
    tide_buf_deinit(&m.inlined);
    tide_buf_deinit(&m.text);
    tide_mem_free(m.inputs);
    tide_mem_free(m.heap);
    tide_mem_free(m.equal);
    tide_mem_free(m.cells);
    tide_mem_free(m.ids);
    return err;
}
