#include "cell_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/model/sample.h"

#include <math.h>

/* Items of a list that are written at once, so that records stay small. */
#define LIST_PIECE 8192u
/* The capacity of a list fits into 32 bits, also after it has doubled. */
#define LIST_MAX (UINT32_MAX / 2)
/* More entries than any cell has. With fewer, a corrupt record cannot wrap a count to 0. */
#define COUNT_MAX (UINT64_C(1) << 40)

enum tide__state tide__state_of(const struct tide_logql_range *range)
{
    switch (range->op) {
    case TIDE_LOGQL_BYTES_OVER_TIME:
    case TIDE_LOGQL_BYTES_RATE:
        return TIDE__STATE_BYTES;
    case TIDE_LOGQL_RATE:
        return range->has_unwrap ? TIDE__STATE_SUM : TIDE__STATE_COUNT;
    case TIDE_LOGQL_RATE_COUNTER:
        return TIDE__STATE_SAMPLES;
    case TIDE_LOGQL_SUM_OVER_TIME:
    case TIDE_LOGQL_AVG_OVER_TIME:
        return TIDE__STATE_SUM;
    case TIDE_LOGQL_MIN_OVER_TIME:
        return TIDE__STATE_MIN;
    case TIDE_LOGQL_MAX_OVER_TIME:
        return TIDE__STATE_MAX;
    case TIDE_LOGQL_STDVAR_OVER_TIME:
    case TIDE_LOGQL_STDDEV_OVER_TIME:
        return TIDE__STATE_SQUARES;
    case TIDE_LOGQL_QUANTILE_OVER_TIME:
        return TIDE__STATE_VALUES;
    case TIDE_LOGQL_FIRST_OVER_TIME:
        return TIDE__STATE_FIRST;
    case TIDE_LOGQL_LAST_OVER_TIME:
        return TIDE__STATE_LAST;
    default:
        return TIDE__STATE_COUNT;
    }
}

int tide__samples_compare(const void *a, const void *b)
{
    const struct tide__sample *x = a, *y = b;

    if (x->time_ns != y->time_ns)
        return x->time_ns < y->time_ns ? -1 : 1;
    if (x->stream != y->stream)
        return x->stream < y->stream ? -1 : 1;
    if (x->sequence != y->sequence)
        return x->sequence < y->sequence ? -1 : 1;
    return (x->row > y->row) - (x->row < y->row);
}

static size_t sums_of(enum tide__state state)
{
    return state == TIDE__STATE_SUM ? 1 : state == TIDE__STATE_SQUARES ? 2 : 0;
}

static size_t item_bytes_of(enum tide__state state)
{
    return state == TIDE__STATE_VALUES ? sizeof(double) : sizeof(struct tide__sample);
}

enum tide_err tide__cell_init(struct tide__cell *cell, enum tide__state state,
                              struct tide_query_memory *memory)
{
    enum tide_err err = TIDE_OK;

    *cell = (struct tide__cell){0};
    if (state == TIDE__STATE_FIRST || state == TIDE__STATE_LAST)
        cell->u.edge = tide_query_memory_array(memory, 1, sizeof(*cell->u.edge), &err);
    if (sums_of(state) > 0)
        cell->u.sums = tide_query_memory_array(memory, sums_of(state), sizeof(*cell->u.sums), &err);
    for (size_t i = 0; err == TIDE_OK && i < sums_of(state); i++)
        if (!tide_exact_init(&cell->u.sums[i], memory->arena, 1))
            err = TIDE_ERR_NO_MEMORY;
    return err;
}

void tide__cell_deinit(struct tide__cell *cell, enum tide__state state,
                       struct tide_query_memory *memory)
{
    if (!tide__state_is_list(state))
        return;
    tide_mem_free(cell->u.list);
    tide_query_memory_release(memory, cell->capacity * item_bytes_of(state));
}

void tide__cell_clear(struct tide__cell *cell, enum tide__state state)
{
    cell->count = 0;
    if (state == TIDE__STATE_BYTES)
        cell->u.bytes = 0;
    for (size_t i = 0; i < sums_of(state); i++)
        tide_exact_clear(&cell->u.sums[i], 0);
}

/* Any number replaces NaN, and -0 is below 0. */
static void add_extreme(struct tide__cell *cell, enum tide__state state, double value)
{
    const double old = cell->u.extreme;
    const bool is_min = state == TIDE__STATE_MIN;

    if (cell->count == 0 || isnan(old) || (is_min ? value < old : value > old) ||
        (value == old && (signbit(value) != 0) == is_min))
        cell->u.extreme = value;
}

static void add_edge(struct tide__cell *cell, enum tide__state state,
                     const struct tide__sample *sample)
{
    if (cell->count == 0 ||
        (tide__samples_compare(sample, cell->u.edge) < 0) == (state == TIDE__STATE_FIRST))
        *cell->u.edge = *sample;
}

static enum tide_err add_item(struct tide__cell *cell, enum tide__state state,
                              const struct tide__sample *sample, struct tide_query_memory *memory)
{
    size_t capacity = cell->capacity;
    enum tide_err err = TIDE_OK;

    if (cell->count == capacity)
        err = capacity >= LIST_MAX ? TIDE_ERR_LIMIT
                                   : tide_query_memory_grow(memory, &cell->u.list, &capacity,
                                                            capacity + 1, item_bytes_of(state));
    if (err != TIDE_OK)
        return err;
    cell->capacity = (uint32_t)capacity;
    if (state == TIDE__STATE_VALUES)
        ((double *)cell->u.list)[cell->count++] = sample->value;
    else
        ((struct tide__sample *)cell->u.list)[cell->count++] = *sample;
    return TIDE_OK;
}

enum tide_err tide__cell_add(struct tide__cell *cell, enum tide__state state,
                             const struct tide__sample *sample, struct tide_query_memory *memory)
{
    switch (state) {
    case TIDE__STATE_COUNT:
        break;
    case TIDE__STATE_BYTES:
        cell->u.bytes += (uint64_t)sample->value;
        break;
    case TIDE__STATE_MIN:
    case TIDE__STATE_MAX:
        add_extreme(cell, state, sample->value);
        break;
    case TIDE__STATE_SUM:
    case TIDE__STATE_SQUARES:
        if (!tide_exact_add(&cell->u.sums[0], 0, sample->value) ||
            (state == TIDE__STATE_SQUARES &&
             !tide_exact_add_squares(&cell->u.sums[1], 0, &sample->value, 1)))
            return TIDE_ERR_NO_MEMORY;
        break;
    case TIDE__STATE_FIRST:
    case TIDE__STATE_LAST:
        add_edge(cell, state, sample);
        break;
    default:
        return add_item(cell, state, sample, memory);
    }
    cell->count++;
    return TIDE_OK;
}

enum tide_err tide__cell_merge(struct tide__cell *cell, enum tide__state state,
                               const struct tide__cell *other)
{
    TIDE_ASSERT(!tide__state_is_list(state));
    if (other->count == 0)
        return TIDE_OK;
    if (state == TIDE__STATE_BYTES)
        cell->u.bytes += other->u.bytes;
    else if (state == TIDE__STATE_MIN || state == TIDE__STATE_MAX)
        add_extreme(cell, state, other->u.extreme);
    else if (state == TIDE__STATE_FIRST || state == TIDE__STATE_LAST)
        add_edge(cell, state, other->u.edge);
    for (size_t i = 0; i < sums_of(state); i++)
        if (!tide_exact_merge(&cell->u.sums[i], 0, &other->u.sums[i], 0, 1))
            return TIDE_ERR_NO_MEMORY;
    cell->count += other->count;
    return TIDE_OK;
}

/* ---- Bytes ---- */

static void sample_write(const struct tide__sample *sample, struct tide_buf *out)
{
    tide_buf_u64(out, tide_value_bits(sample->value));
    tide_buf_uvarint(out, (uint64_t)sample->time_ns);
    tide_buf_u64(out, sample->stream);
    tide_buf_uvarint(out, sample->sequence);
    tide_buf_uvarint(out, sample->row);
}

static struct tide__sample sample_read(struct tide_reader *in, enum tide__state state)
{
    struct tide__sample sample = {.value = tide_value(tide_get_u64(in))};

    if (!tide__state_is_ordered(state))
        return sample;
    sample.time_ns = (int64_t)tide_get_uvarint_max(in, INT64_MAX);
    sample.stream = tide_get_u64(in);
    sample.sequence = tide_get_uvarint(in);
    sample.row = tide_get_uvarint(in);
    return sample;
}

uint64_t tide__cell_write(const struct tide__cell *cell, enum tide__state state, uint64_t from,
                          struct tide_buf *out)
{
    const uint64_t left = cell->count - from;
    const uint64_t count = tide__state_is_list(state) && left > LIST_PIECE ? LIST_PIECE : left;

    tide_buf_uvarint(out, count);
    if (state == TIDE__STATE_BYTES)
        tide_buf_uvarint(out, cell->u.bytes);
    else if (state == TIDE__STATE_MIN || state == TIDE__STATE_MAX)
        tide_buf_u64(out, tide_value_bits(cell->u.extreme));
    else if (state == TIDE__STATE_FIRST || state == TIDE__STATE_LAST)
        sample_write(cell->u.edge, out);
    for (size_t i = 0; i < sums_of(state); i++)
        tide_exact_write(&cell->u.sums[i], 0, out);
    for (uint64_t i = from; state == TIDE__STATE_VALUES && i < from + count; i++)
        tide_buf_u64(out, tide_value_bits(((const double *)cell->u.list)[i]));
    for (uint64_t i = from; state == TIDE__STATE_SAMPLES && i < from + count; i++)
        sample_write(&((const struct tide__sample *)cell->u.list)[i], out);
    return count;
}

static enum tide_err list_read(struct tide__cell *cell, enum tide__state state, uint64_t count,
                               struct tide_reader *in, struct tide_query_memory *memory)
{
    enum tide_err err = TIDE_OK;

    for (uint64_t i = 0; err == TIDE_OK && !in->failed && i < count; i++) {
        const struct tide__sample sample = sample_read(in, state);

        if (cell != NULL)
            err = add_item(cell, state, &sample, memory);
    }
    return err;
}

enum tide_err tide__cell_read(struct tide__cell *cell, enum tide__state state,
                              struct tide_reader *in, struct tide_query_memory *memory)
{
    struct tide__cell other = {.count = tide_get_uvarint_max(in, COUNT_MAX)};
    struct tide__sample edge;

    if (other.count == 0)
        tide_get_fail(in);
    if (tide__state_is_list(state))
        return list_read(cell, state, other.count, in, memory);
    for (size_t i = 0; i < sums_of(state); i++)
        if (!tide_exact_read(cell == NULL ? NULL : &cell->u.sums[i], 0, in))
            return TIDE_ERR_NO_MEMORY;
    if (state == TIDE__STATE_BYTES) {
        other.u.bytes = tide_get_uvarint(in);
    } else if (state == TIDE__STATE_MIN || state == TIDE__STATE_MAX) {
        other.u.extreme = tide_value(tide_get_u64(in));
    } else if (state == TIDE__STATE_FIRST || state == TIDE__STATE_LAST) {
        edge = sample_read(in, state);
        other.u.edge = &edge;
    }
    /* The sums have been added already. */
    return cell == NULL
               ? TIDE_OK
               : tide__cell_merge(cell, sums_of(state) > 0 ? TIDE__STATE_COUNT : state, &other);
}
