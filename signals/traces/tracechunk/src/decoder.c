#include "decoder_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* The most bytes of the code of a text or of a parent. */
#define CODE_BYTES_MAX 3u
_Static_assert(2 * TIDE__SPANS_MAX + TIDE__PARENT_ROW < 1u << 7 * CODE_BYTES_MAX,
               "a code may be longer");

struct tide_traces_decoder *tide_traces_decoder_new(void)
{
    struct tide_traces_decoder *d = tide_mem_new(sizeof(*d));

    if (d != NULL && (d->reader.arena = tide_arena_new(0)) != NULL)
        return d;
    tide_mem_free(d);
    return NULL;
}

void tide_traces_decoder_free(struct tide_traces_decoder *d)
{
    if (d == NULL)
        return;
    tide_frame_reader_deinit(&d->reader);
    tide_mem_free(d->spans);
    tide_mem_free(d);
}

size_t tide_traces_decoder_bytes(const struct tide_traces_decoder *d)
{
    return sizeof(*d) + tide_arena_bytes(d->reader.arena) + d->span_capacity * sizeof(*d->spans);
}

enum tide_err tide__decoder_result(const struct tide_traces_decoder *d, struct tide_diag *diag)
{
    if (d->reader.err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "a chunk of spans is invalid");
    return d->reader.err;
}

/* ---- Opening ---- */

static void fragments_read(struct tide_traces_decoder *d, struct tide_slice table)
{
    struct tide_frame_reader *reader = &d->reader;
    size_t count;

    if (!tide_frame_expect(reader, tide_traces_table_open(table, &d->table) &&
                                       (d->resource_table == NULL ||
                                        d->table.span_count <= TIDE_TRACES_TYPED_SPANS_MAX)))
        return;
    count = d->table.fragment_count;
    d->fragments = tide_frame_reader_array(reader, count, sizeof(*d->fragments));
    d->first_rows = tide_frame_reader_array(reader, count + 1, sizeof(*d->first_rows));
    if (d->fragments == NULL || d->first_rows == NULL ||
        !tide_frame_expect(reader, tide__traces_table_read(d->table, d->fragments)))
        return;
    d->first_rows[0] = 0;
    for (size_t i = 0; i < count; i++)
        d->first_rows[i + 1] = d->first_rows[i] + d->fragments[i].span_count;
}

enum tide_err tide_traces_decoder_open(struct tide_traces_decoder *d,
                                       struct tide_traces_chunk chunk, struct tide_diag *diag)
{
    struct tide_reader *columns = &d->reader.section;
    uint32_t lengths[TIDE__SECTIONS];

    tide_arena_reuse(d->reader.arena);
    d->reader.err = TIDE_OK;
    d->decoded = 0;
    d->marks = NULL;
    d->attributes = (struct tide__attributes){.columns = NULL};
    d->resource_table = chunk.resources;
    d->epoch += 1u + (d->epoch == UINT32_MAX); /* It is never 0. */
    *columns = tide_reader(chunk.columns);
    tide_get_copy(columns, lengths, sizeof(lengths));
    for (unsigned i = 0; i < TIDE__SECTIONS; i++)
        d->sections[i] = tide_get_slice(columns, lengths[i]);
    if (tide_frame_expect(&d->reader, columns->rest.len == 0))
        fragments_read(d, chunk.table);
    return tide__decoder_result(d, diag);
}

const struct tide_trace_fragment *tide_traces_decoder_fragments(const struct tide_traces_decoder *d,
                                                                size_t *count)
{
    *count = d->table.fragment_count;
    return d->fragments;
}

/* ---- Texts ---- */

bool tide__dictionary_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    struct tide_frame_reader *reader = &d->reader;
    struct tide_reader texts = {.failed = false};

    out->count = (uint32_t)tide_get_uvarint_max(&reader->section, d->table.span_count);
    if (out->count > 0)
        texts = tide_reader(tide_frame_get(reader, d->table.bytes));
    out->texts = tide_frame_reader_array(reader, out->count + 1, sizeof(*out->texts));
    if (out->texts == NULL)
        return false;
    out->texts[0] = (struct tide_slice){NULL, 0};
    for (uint32_t i = 1; i <= out->count; i++)
        out->texts[i] = tide_get_bytes(&texts);
    return tide_frame_expect(reader, tide_get_end(&texts) == TIDE_OK);
}

static struct tide_reader codes_read(struct tide_traces_decoder *d)
{
    return tide_reader(tide_frame_get(&d->reader, (size_t)d->table.span_count * CODE_BYTES_MAX));
}

static inline uint64_t code_get(struct tide_reader *codes)
{
    if (codes->rest.len == 0 || *codes->rest.ptr >= 0x80) {
        struct tide_reader copy = *codes; /* So that the caller can keep its reader in registers. */
        const uint64_t code = tide_get_uvarint(&copy);

        *codes = copy;
        return code;
    }
    codes->rest.len--;
    return *codes->rest.ptr++;
}

static bool texts_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    const size_t count = d->table.span_count;
    struct tide_reader codes;
    uint32_t known = 0;

    out->rows = tide_frame_reader_array(&d->reader, count, sizeof(*out->rows));
    if (out->rows == NULL || !tide__dictionary_read(d, out))
        return false;
    if (out->count == 0) {
        memset(out->rows, 0, count * sizeof(*out->rows));
        return true;
    }
    codes = codes_read(d);
    for (size_t row = 0; row < count; row++) {
        const uint64_t code = code_get(&codes);

        if (code > known + 1)
            tide_get_fail(&codes);
        out->rows[row] = code == TIDE__TEXT_NEW ? ++known : (uint32_t)code - (code > 0);
    }
    return tide_frame_expect(&d->reader, known == out->count && tide_get_end(&codes) == TIDE_OK);
}

bool tide__group_texts_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    const uint32_t count = d->columns[TIDE__OPERATIONS].count;
    const uint64_t *indexes =
        tide__dictionary_read(d, out) ? tide_frame_get_integers(&d->reader, count) : NULL;
    bool is_valid = true;

    out->rows = tide_frame_reader_array(&d->reader, count + 1, sizeof(*out->rows));
    if (indexes == NULL || out->rows == NULL)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        is_valid &= indexes[i] < out->count;
        out->rows[i + 1] = (uint32_t)indexes[i] + 1;
    }
    return tide_frame_expect(&d->reader, is_valid);
}

/* ---- Operations, resources and scopes ---- */

static bool resources_allocate(struct tide_traces_decoder *d, uint32_t count)
{
    d->resource_count = count;
    d->resources =
        tide_frame_reader_array(&d->reader, count + 1, sizeof(const struct tide_span_resource *));
    d->row_resources =
        tide_frame_reader_array(&d->reader, d->table.span_count, sizeof(*d->row_resources));
    return d->resources != NULL && d->row_resources != NULL;
}

static bool plain_resources_read(struct tide_traces_decoder *d)
{
    struct tide_span_resource *resources;
    struct tide__texts texts;
    bool is_valid = true;

    if (!tide__dictionary_read(d, &texts) || !resources_allocate(d, texts.count))
        return false;
    resources = tide_frame_reader_array(&d->reader, texts.count + 1, sizeof(*resources));
    for (uint32_t i = 1; resources != NULL && i <= texts.count; i++) {
        is_valid &= tide__resource_unpack(texts.texts[i], &resources[i]);
        d->resources[i] = &resources[i];
    }
    return tide_frame_expect(&d->reader, is_valid);
}

static bool typed_resources_read(struct tide_traces_decoder *d)
{
    const struct tide__texts *groups = &d->columns[TIDE__OPERATIONS];
    const uint32_t count = (uint32_t)tide_get_uvarint_max(&d->reader.section, d->table.span_count);
    const uint64_t *indexes = tide_frame_get_integers(&d->reader, count);
    size_t bytes = 0;

    if (indexes == NULL || !resources_allocate(d, count))
        return false;
    for (uint32_t i = 0; i < count; i++) {
        if (!tide_frame_expect(&d->reader, indexes[i] < d->resource_table->count))
            return false;
        d->resources[i + 1] = &d->resource_table->items[indexes[i]];
        bytes += tide_span_resource_bytes(d->resources[i + 1]);
    }
    return tide_frame_expect(&d->reader, bytes <= d->table.shared_bytes) &&
           tide__codes_read(
               &d->reader,
               (struct tide__rows){NULL, d->table.span_count, groups->rows, groups->count}, count,
               d->row_resources);
}

static bool scopes_read(struct tide_traces_decoder *d)
{
    struct tide__texts texts;
    bool is_valid = true;

    if (!tide__dictionary_read(d, &texts))
        return false;
    d->scope_count = texts.count;
    d->scopes = tide_frame_reader_array(&d->reader, texts.count + 1, sizeof(*d->scopes));
    for (uint32_t i = 1; d->scopes != NULL && i <= texts.count; i++)
        is_valid &= tide__scope_unpack(texts.texts[i], &d->scopes[i]);
    return tide_frame_expect(&d->reader, is_valid);
}

/* Returns NULL if the reader has failed. */
static struct tide__operation *operations_unpack(struct tide_traces_decoder *d,
                                                 const struct tide__texts *texts)
{
    struct tide__operation *operations =
        tide_frame_reader_array(&d->reader, texts->count + 1, sizeof(*operations));
    bool is_valid = true;

    for (uint32_t i = 1; operations != NULL && i <= texts->count; i++) {
        struct tide_reader r = tide_reader(texts->texts[i]);
        struct tide__operation *operation = &operations[i];

        operation->kind = tide_get_kind(&r, TIDE_SPAN_KIND_CONSUMER);
        operation->status = tide_get_kind(&r, TIDE_SPAN_STATUS_ERROR);
        operation->resource = tide_get_u32(&r);
        operation->scope = tide_get_u32(&r);
        operation->name = r.rest;
        is_valid &=
            operation->resource - 1 < d->resource_count && operation->scope - 1 < d->scope_count;
    }
    return tide_frame_expect(&d->reader, is_valid) ? operations : NULL;
}

static void operations_read(struct tide_traces_decoder *d)
{
    struct tide__texts *column = &d->columns[TIDE__OPERATIONS];

    if (!texts_read(d, column) || !plain_resources_read(d) || !scopes_read(d) ||
        (d->operations = operations_unpack(d, column)) == NULL)
        return;
    for (size_t row = 0;
         row < d->table.span_count && tide_frame_expect(&d->reader, column->rows[row] != 0); row++)
        d->row_resources[row] = d->operations[column->rows[row]].resource;
}

static bool row_groups_read(struct tide_traces_decoder *d)
{
    const size_t count = d->table.span_count;
    uint32_t *rows = tide_frame_reader_array(&d->reader, count, sizeof(*rows));
    const uint64_t *codes = tide_frame_get_integers(&d->reader, count);
    uint32_t known = 0;
    bool is_valid = true;

    if (rows == NULL || codes == NULL)
        return false;
    for (size_t row = 0; row < count; row++) {
        const uint32_t is_new = codes[row] == 0;

        is_valid &= codes[row] <= known;
        known += is_new;
        rows[row] = (uint32_t)codes[row] + is_new * known;
    }
    d->columns[TIDE__OPERATIONS] = (struct tide__texts){.count = known, .rows = rows};
    return tide_frame_expect(&d->reader, is_valid);
}

static void groups_read(struct tide_traces_decoder *d)
{
    const struct tide__texts *groups = &d->columns[TIDE__OPERATIONS];
    const struct tide__operation *distinct;
    struct tide__texts texts;

    if (!row_groups_read(d) || !typed_resources_read(d) || !scopes_read(d) ||
        !tide__group_texts_read(d, &texts))
        return;
    distinct = operations_unpack(d, &texts);
    d->operations = tide_frame_reader_array(&d->reader, groups->count + 1, sizeof(*d->operations));
    if (distinct == NULL || d->operations == NULL)
        return;
    for (uint32_t group = 1; group <= groups->count; group++)
        d->operations[group] = distinct[texts.rows[group]];
    for (size_t row = 0; row < d->table.span_count; row++)
        d->operations[groups->rows[row]].resource = d->row_resources[row];
}

/* ---- Times and ids ---- */

static void times_read(struct tide_traces_decoder *d)
{
    static const int64_t units_ns[] = {1, 1000, 1000000};
    struct tide_frame_reader *reader = &d->reader;
    struct tide_reader units = tide_reader(tide_frame_get(reader, d->table.fragment_count));
    uint64_t *durations = tide_frame_get_integers(reader, d->table.span_count);
    uint64_t *starts = tide_frame_get_integers(reader, d->table.span_count);
    bool is_invalid = false;

    if (durations == NULL || starts == NULL)
        return;
    for (size_t i = 0; i < d->table.fragment_count; i++) {
        const int64_t unit_ns = units_ns[tide_get_kind(&units, TIDE__UNIT_MS)];
        int64_t start_ns = d->fragments[i].min_ns, delta_ns, duration_ns, end_ns;

        is_invalid |= starts[d->first_rows[i]] != 0;
        for (size_t row = d->first_rows[i]; row < d->first_rows[i + 1]; row++) {
            is_invalid |= __builtin_mul_overflow(starts[row], unit_ns, &delta_ns);
            is_invalid |= __builtin_add_overflow(start_ns, delta_ns, &start_ns);
            is_invalid |= __builtin_mul_overflow(durations[row], unit_ns, &duration_ns);
            is_invalid |= __builtin_add_overflow(start_ns, duration_ns, &end_ns);
            starts[row] = (uint64_t)start_ns;
            durations[row] = (uint64_t)duration_ns;
        }
        is_invalid |= start_ns != d->fragments[i].max_ns;
    }
    d->starts_ns = (const int64_t *)starts;
    d->durations_ns = (const int64_t *)durations;
    (void)tide_frame_expect(reader, !is_invalid && !units.failed);
}

static uint64_t id_at(const struct tide_traces_decoder *d, size_t row)
{
    uint64_t id;

    memcpy(&id, d->ids + row * sizeof(id), sizeof(id));
    return id;
}

static void ids_read(struct tide_traces_decoder *d)
{
    struct tide_frame_reader *reader = &d->reader;
    struct tide_reader codes = codes_read(d);

    d->ids = tide_get_slice(&reader->section, d->table.span_count * sizeof(uint64_t)).ptr;
    d->parents = tide_frame_reader_array(reader, d->table.span_count, sizeof(*d->parents));
    if (d->parents == NULL)
        return;
    for (size_t row = 0; row < d->table.span_count; row++) {
        const uint64_t code = code_get(&codes);
        const uint64_t parent = row - (uint64_t)tide_unzigzag(code - TIDE__PARENT_ROW);
        const uint64_t mask = 0 - (uint64_t)(code != TIDE__PARENT_NONE);

        if (code == TIDE__PARENT_ID)
            d->parents[row] = tide_get_u64(&reader->section);
        else if ((parent & mask) < d->table.span_count)
            d->parents[row] = id_at(d, (size_t)(parent & mask)) & mask;
        else
            codes.failed = true;
    }
    (void)tide_frame_expect(reader, !codes.failed && codes.rest.len == 0);
}

bool tide__section_decode(struct tide_traces_decoder *d, enum tide__section section)
{
    if (d->reader.err != TIDE_OK || (d->decoded >> section & 1) != 0)
        return d->reader.err == TIDE_OK;
    d->decoded |= 1u << section;
    d->reader.section = tide_reader(d->sections[section]);
    if (section == TIDE__OPERATIONS && d->resource_table != NULL)
        groups_read(d);
    else if (section == TIDE__OPERATIONS)
        operations_read(d);
    else if (section == TIDE__TIMES)
        times_read(d);
    else if (section == TIDE__IDS)
        ids_read(d);
    else if (section != TIDE__ATTRIBUTES || d->resource_table == NULL)
        (void)texts_read(d, &d->columns[section]);
    if (section == TIDE__ATTRIBUTES)
        tide__attributes_open(d);
    return tide_frame_expect(&d->reader, d->reader.section.rest.len == 0);
}

/* ---- Spans ---- */

_Static_assert(TIDE_SPAN_COLUMN_ATTRIBUTES == 1 << TIDE__ATTRIBUTES &&
                   TIDE_SPAN_COLUMN_EVENTS == 1 << TIDE__EVENTS &&
                   TIDE_SPAN_COLUMN_LINKS == 1 << TIDE__LINKS &&
                   TIDE_SPAN_COLUMN_REST == 1 << TIDE__REST,
               "a set of columns is a set of sections");

/* Sets what is always read, in zeroed spans. */
static void spans_get(const struct tide_traces_decoder *restrict d, uint32_t row, size_t count,
                      struct tide_span *restrict spans)
{
    for (struct tide_span *out = spans; out < spans + count; out++, row++) {
        const struct tide__operation *operation =
            &d->operations[d->columns[TIDE__OPERATIONS].rows[row]];

        out->id = id_at(d, row);
        out->parent_id = d->parents[row];
        out->start_ns = d->starts_ns[row];
        out->duration_ns = d->durations_ns[row];
        out->resource = d->resources[d->row_resources[row]];
        out->scope = &d->scopes[operation->scope];
        out->name = operation->name;
        out->kind = operation->kind;
        out->status = operation->status;
        out->row = row;
    }
}

static inline struct tide_slice text_at(const struct tide_traces_decoder *d, unsigned columns,
                                        enum tide__section section, size_t row)
{
    const struct tide__texts *column = &d->columns[section];

    return (columns >> section & 1) != 0 ? column->texts[column->rows[row]]
                                         : (struct tide_slice){NULL, 0};
}

static void details_get(struct tide_traces_decoder *d, unsigned columns, struct tide_span *span)
{
    const struct tide_slice rest = text_at(d, columns, TIDE__REST, span->row);

    span->events = text_at(d, columns, TIDE__EVENTS, span->row);
    span->links = text_at(d, columns, TIDE__LINKS, span->row);
    if (rest.len > 0)
        (void)tide_frame_expect(&d->reader, tide__rest_unpack(rest, span));
}

enum tide_err tide_traces_decoder_trace(struct tide_traces_decoder *d, size_t index,
                                        unsigned columns, struct tide_trace *out,
                                        struct tide_diag *diag)
{
    const unsigned missing = (columns | ~(unsigned)TIDE_SPAN_COLUMNS_ALL) & ~d->decoded;
    const struct tide_coded_attributes *coded =
        (columns & TIDE_SPAN_COLUMN_CODED) != 0 ? tide__attributes_coded(d) : NULL;
    const struct tide_trace_fragment *fragment;

    for (unsigned section = 0; section < TIDE__SECTIONS; section++)
        if ((missing >> section & 1) != 0)
            (void)tide__section_decode(d, section);
    if (d->reader.err != TIDE_OK)
        return tide__decoder_result(d, diag);
    TIDE_ASSERT(index < d->table.fragment_count);
    fragment = &d->fragments[index];
    if (tide_mem_grow((void **)&d->spans, &d->span_capacity, fragment->span_count,
                      sizeof(*d->spans)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    memset(d->spans, 0, fragment->span_count * sizeof(*d->spans));
    spans_get(d, d->first_rows[index], fragment->span_count, d->spans);
    if ((columns & (TIDE_SPAN_COLUMN_EVENTS | TIDE_SPAN_COLUMN_LINKS | TIDE_SPAN_COLUMN_REST)) != 0)
        for (size_t i = 0; i < fragment->span_count; i++)
            details_get(d, columns, &d->spans[i]);
    if ((columns & (TIDE_SPAN_COLUMN_ATTRIBUTES | TIDE_SPAN_COLUMN_NAMED)) != 0)
        tide__attributes_get(d, coded == NULL && (columns & TIDE_SPAN_COLUMN_ATTRIBUTES) != 0,
                             d->first_rows[index], fragment->span_count, d->spans);
    *out = (struct tide_trace){.id = fragment->id,
                               .spans = d->spans,
                               .span_count = fragment->span_count,
                               .epoch = d->epoch,
                               .coded = coded};
    return tide__decoder_result(d, diag);
}

enum tide_err tide_traces_decoder_operations(struct tide_traces_decoder *d,
                                             tide_span_operation_sink sink, void *context,
                                             struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (!tide__section_decode(d, TIDE__OPERATIONS))
        return tide__decoder_result(d, diag);
    for (uint32_t i = 1; err == TIDE_OK && i <= d->columns[TIDE__OPERATIONS].count; i++) {
        const struct tide__operation *operation = &d->operations[i];

        err =
            sink(context, &(struct tide_span_operation){d->resources[operation->resource]->service,
                                                        operation->name, operation->kind});
    }
    return err;
}
