/* Divides the rows of a chunk into classes that a query cannot tell apart, and builds only one span
 * for each class. The query evaluates its expression on these representatives, and then only looks
 * up the class of each row.
 *
 * Each column that the query reads has a dictionary, and a code for each row. All rows begin in one
 * class. Each column then splits the classes, so that two rows stay together only if they have the
 * same code. This is partition refinement:
 *
 *   row            0  1  2  3  4
 *   class before   0  0  1  1  0
 *   code           1  2  1  1  1
 *   class after    0  2  1  1  0      (or other numbers for the same classes) */
#include "decoder_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"

struct classes {
    struct tide_frame_reader *reader;
    uint32_t *rows;            /* The class of each row. */
    uint32_t row_count, count; /* Some classes may have no row. */
};

/* Returns NULL if the reader has failed. */
static void *zeroes(struct tide_frame_reader *reader, size_t count, size_t bytes_each)
{
    void *array = tide_frame_reader_array(reader, count, bytes_each);

    return array == NULL ? NULL : memset(array, 0, count * bytes_each);
}

/* Splits the classes by a column. A table of all pairs of a class and a code could be huge, so this
 * takes the rows code by code, in linear time. `latest` has the new class that each old one got
 * last. If that was made before the current code began, the pair is new, and gets the next
 * class. */
static void classes_split(struct classes *c, const uint32_t *codes, uint32_t code_max)
{
    /* A list of the rows of each code. Its links are rows plus 1. */
    uint32_t *heads = zeroes(c->reader, code_max + 1, sizeof(*heads));
    uint32_t *links = tide_frame_reader_array(c->reader, c->row_count, sizeof(*links));
    uint32_t *latest = zeroes(c->reader, c->count, sizeof(*latest)); /* New classes plus 1. */
    uint32_t count = 0;

    if (heads == NULL || links == NULL || latest == NULL)
        return;
    for (uint32_t row = 0; row < c->row_count; row++) {
        TIDE_ASSERT_SLOW(codes[row] <= code_max);
        links[row] = heads[codes[row]];
        heads[codes[row]] = row + 1;
    }
    for (uint32_t code = 0; code <= code_max; code++)
        for (uint32_t link = heads[code], before = count; link != 0; link = links[link - 1]) {
            uint32_t *number = &latest[c->rows[link - 1]];

            if (*number <= before)
                *number = ++count;
            c->rows[link - 1] = *number - 1;
        }
    TIDE_ASSERT(count <= c->row_count);
    c->count = count;
}

/* Separates the rows with different codes. The reader has not failed. */
static void refine(struct classes *c, const uint32_t *codes, uint32_t code_max)
{
    const void *mark = tide_arena_mark(c->reader->arena);

    TIDE_ASSERT(c->reader->err == TIDE_OK); /* Otherwise the codes may be unchecked. */
    if (c->count == 1) {
        memcpy(c->rows, codes, c->row_count * sizeof(*codes));
        c->count = code_max + 1;
    } else if (code_max > 0) {
        classes_split(c, codes, code_max);
    }
    tide_arena_rewind(c->reader->arena, mark);
}

static void refine_by_attributes(struct tide_traces_decoder *d, bool all, struct classes *c)
{
    const struct tide__projection *p = tide__projection_of(d, all);
    struct tide__attributes *a = &d->attributes;

    for (uint32_t i = 0; i < a->count; i++)
        if (p->has_column[i] && tide__column_rows(d, &a->columns[i]))
            refine(c, a->columns[i].values.rows, a->columns[i].values.count);
    /* If several attributes have one key, the first counts. */
    if (p->rows != NULL && d->resource_table != NULL && tide__section_decode(d, TIDE__SCHEMAS))
        refine(c, a->schemas.rows, a->schemas.count);
}

static bool has_attributes(const struct tide_traces_hints *hints)
{
    return (hints->columns & (TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_NAMED)) != 0;
}

/* Both the operation and the resource tell the service. Resources are quicker to decode. */
static bool has_resources(const struct tide_traces_hints *hints)
{
    return (hints->batch_parts & TIDE_BATCH_RESOURCE) != 0 ||
           (hints->batch_parts & (TIDE_BATCH_SERVICE | TIDE_BATCH_OPERATION)) == TIDE_BATCH_SERVICE;
}

static struct classes classes_of(struct tide_traces_decoder *d,
                                 const struct tide_traces_hints *hints)
{
    const uint32_t count = d->table.span_count;
    const struct tide__texts *operations = &d->columns[TIDE__OPERATIONS];
    struct classes c = {&d->reader, zeroes(&d->reader, count, sizeof(uint32_t)), count, 1};

    if (c.rows == NULL)
        return c;
    if ((hints->batch_parts & TIDE_BATCH_OPERATION) != 0 &&
        tide__section_decode(d, TIDE__OPERATIONS))
        refine(&c, operations->rows, operations->count);
    if (has_resources(hints) && tide__section_decode(d, TIDE__RESOURCES))
        refine(&c, d->row_resources, d->resource_count);
    if (has_attributes(hints))
        refine_by_attributes(d, (hints->columns & TIDE_SPAN_COLUMN_ATTRIBUTES) != 0, &c);
    for (unsigned section = TIDE__EVENTS; section <= TIDE__REST; section++)
        if ((hints->columns >> section & 1) != 0 && tide__section_decode(d, section))
            refine(&c, d->columns[section].rows, d->columns[section].count);
    return c;
}

/* Completes a span that is zeroed except for its row. */
static void representative_get(struct tide_traces_decoder *d, const struct tide_traces_hints *hints,
                               struct tide_span *span)
{
    static const struct tide_span_resource no_resource;
    static const struct tide_span_scope no_scope;

    span->start_ns = d->starts_ns[span->row];
    span->scope = &no_scope;
    span->resource = (hints->batch_parts & (TIDE_BATCH_SERVICE | TIDE_BATCH_RESOURCE)) != 0
                         ? d->resources[d->row_resources[span->row]]
                         : &no_resource;
    if ((hints->batch_parts & TIDE_BATCH_OPERATION) != 0)
        tide__operation_get(d, span);
    tide__details_get(d, hints->columns, span);
    if (has_attributes(hints))
        tide__attributes_get(d, (hints->columns & TIDE_SPAN_COLUMN_ATTRIBUTES) != 0, span->row, 1,
                             span);
}

enum tide_err tide_traces_decoder_batch(struct tide_traces_decoder *d,
                                        const struct tide_traces_hints *hints, const bool *selected,
                                        struct tide_span_batch *out, struct tide_diag *diag)
{
    const bool has_durations = (hints->batch_parts & TIDE_BATCH_DURATIONS) != 0;
    const struct classes c = classes_of(d, hints);
    struct tide_batch_trace *traces;
    struct tide_span *spans;

    tide__starts_decode(d);
    if (has_durations)
        (void)tide__section_decode(d, TIDE__TIMES);
    traces = tide_frame_reader_array(&d->reader, d->table.fragment_count, sizeof(*traces));
    spans = zeroes(&d->reader, c.count, sizeof(*spans));
    if (c.rows == NULL || traces == NULL || spans == NULL)
        return tide__decoder_result(d, diag);
    for (uint32_t row = 0; row < c.row_count; row++) {
        TIDE_ASSERT_SLOW(c.rows[row] < c.count);
        spans[c.rows[row]].row = row;
    }
    for (uint32_t i = 0; i < c.count; i++)
        representative_get(d, hints, &spans[i]);
    *out = (struct tide_span_batch){
        .representatives = {.spans = spans, .span_count = c.count, .epoch = d->epoch},
        .traces = traces,
        .classes = c.rows,
        .starts_ns = d->starts_ns,
        .durations_ns = has_durations ? d->durations_ns : NULL};
    for (size_t i = 0; i < d->table.fragment_count; i++)
        if (selected[i])
            traces[out->trace_count++] = (struct tide_batch_trace){
                d->fragments[i].id, d->first_rows[i], d->first_rows[i + 1]};
    return tide__decoder_result(d, diag);
}
