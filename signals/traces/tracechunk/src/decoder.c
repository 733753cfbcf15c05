#include "decoder_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* Reading fewer bytes takes about as long. */
#define PAGE_BYTES_MIN 1024u
/* The most bytes of the code of a text or of a parent. */
#define CODE_BYTES_MAX 3u
static_assert(2 * TIDE__SPANS_MAX + TIDE__PARENT_ROW < 1u << 7 * CODE_BYTES_MAX,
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
    const size_t count = chunk.resources != NULL ? TIDE__SECTIONS : TIDE__PLAIN_SECTIONS;

    tide_arena_reuse(d->reader.arena);
    d->reader.err = TIDE_OK;
    d->decoded = 0;
    d->marks = NULL;
    d->starts_ns = NULL;
    d->first_page = chunk.columns;
    d->pager = chunk.pager;
    d->attributes = (struct tide__attributes){.columns = NULL};
    d->resource_table = chunk.resources;
    d->epoch += 1u + (d->epoch == UINT32_MAX); /* It is never 0. */
    *columns = tide_reader(chunk.columns);
    d->offsets[0] = count * sizeof(uint32_t);
    for (unsigned i = 0; i < TIDE__SECTIONS; i++)
        d->offsets[i + 1] = d->offsets[i] + (i < count ? tide_get_u32(columns) : 0);
    if (tide_frame_expect(&d->reader,
                          d->offsets[TIDE__SECTIONS] == chunk.columns.len + chunk.pager.bytes))
        fragments_read(d, chunk.table);
    return tide__decoder_result(d, diag);
}

const struct tide_trace_fragment *tide_traces_decoder_fragments(const struct tide_traces_decoder *d,
                                                                size_t *count)
{
    *count = d->table.fragment_count;
    return d->fragments;
}

bool tide__bytes_open(struct tide_traces_decoder *d, size_t start, size_t end)
{
    d->reader.section =
        tide_reader(tide_frame_fetch(&d->reader, d->first_page, &d->pager, start, end - start));
    return d->reader.err == TIDE_OK;
}

static bool section_open(struct tide_traces_decoder *d, enum tide__section section)
{
    return tide__bytes_open(d, d->offsets[section], d->offsets[section + 1]);
}

enum tide_err tide_traces_decoder_pages(struct tide_traces_decoder *d, size_t *ends, size_t count,
                                        struct tide_diag *diag)
{
    /* Any two adjacent pages exceed this size, so `count` suffices. */
    const size_t target = d->offsets[TIDE__SECTIONS] / ((count - 1) / 2);
    size_t page = 0, start = 0;

    memset(ends, 0, count * sizeof(*ends));
    ends[0] = d->offsets[d->resource_table == NULL ? TIDE__SECTIONS : 1];
    if (d->resource_table == NULL || !tide__section_decode(d, TIDE__ATTRIBUTES))
        return tide__decoder_result(d, diag);
    for (size_t i = 1; i < TIDE__VALUES + d->attributes.count; i++) {
        const size_t end =
            i < TIDE__VALUES ? d->offsets[i + 1] : d->attributes.columns[i - TIDE__VALUES].end;

        if (end > ends[page] && end - start > target && end - start > PAGE_BYTES_MIN)
            start = ends[page++];
        TIDE_ASSERT(page < count);
        ends[page] = end;
    }
    return TIDE_OK;
}

/* ---- Texts ---- */

static bool dictionary_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    struct tide_frame_reader *reader = &d->reader;

    out->count = (uint32_t)tide_get_uvarint_max(&reader->section, d->table.span_count);
    out->texts = tide_frame_entries(
        reader, out->count > 0 ? tide_frame_get(reader, d->table.bytes) : TIDE_SLICE(""),
        out->count, SIZE_MAX);
    return out->texts != NULL;
}

static struct tide_reader codes_read(struct tide_traces_decoder *d)
{
    return tide_reader(tide_frame_get(&d->reader, (size_t)d->table.span_count * CODE_BYTES_MAX));
}

static bool texts_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    const size_t count = d->table.span_count;
    struct tide_reader codes;
    uint32_t known = 0;

    out->rows = tide_frame_reader_array(&d->reader, count, sizeof(*out->rows));
    if (out->rows == NULL || !dictionary_read(d, out))
        return false;
    if (out->count == 0) {
        memset(out->rows, 0, count * sizeof(*out->rows));
        return true;
    }
    codes = codes_read(d);
    for (size_t row = 0; row < count; row++) {
        const uint64_t code = tide_frame_code(&codes);

        if (code > known + 1)
            tide_get_fail(&codes);
        out->rows[row] = code == TIDE__TEXT_NEW ? ++known : (uint32_t)code - (code > 0);
    }
    return tide_frame_expect(&d->reader, known == out->count && tide_get_end(&codes) == TIDE_OK);
}

/* Reads a dictionary, and then which text each group has into out->rows. */
static bool group_texts_read(struct tide_traces_decoder *d, struct tide__texts *out)
{
    const uint32_t count = d->columns[TIDE__OPERATIONS].count;
    const uint64_t *indexes =
        dictionary_read(d, out) ? tide_frame_get_integers(&d->reader, count) : NULL;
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

    if (!dictionary_read(d, &texts) || !resources_allocate(d, texts.count))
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

    if (!dictionary_read(d, &texts))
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

static void schemas_read(struct tide_traces_decoder *d)
{
    struct tide__texts *schemas = &d->attributes.schemas;
    const size_t count = d->table.span_count;
    uint32_t *rows = tide_frame_reader_array(&d->reader, count, sizeof(*rows));

    if (rows == NULL || !group_texts_read(d, schemas))
        return;
    for (size_t row = 0; row < count; row++)
        rows[row] = schemas->rows[d->columns[TIDE__OPERATIONS].rows[row]];
    schemas->rows = rows;
}

static void typed_operations_read(struct tide_traces_decoder *d)
{
    const struct tide__texts *groups = &d->columns[TIDE__OPERATIONS];
    const struct tide__operation *distinct;
    struct tide__texts texts;

    if (!scopes_read(d) || !group_texts_read(d, &texts))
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

/* The units of times, and the most of each that a time can have. */
static const struct unit {
    uint64_t ns, count_max;
} units[] = {{1, INT64_MAX}, {1000, INT64_MAX / 1000}, {1000000, INT64_MAX / 1000000}};

void tide__starts_decode(struct tide_traces_decoder *d)
{
    struct tide_frame_reader *reader = &d->reader;
    struct tide_reader kinds;
    uint64_t *starts, signs = 0; /* Its highest bit tells of an overflow. */
    bool is_invalid = false;

    if (d->starts_ns != NULL || !section_open(d, TIDE__TIMES))
        return;
    kinds = tide_reader(tide_frame_get(reader, d->table.fragment_count));
    tide_frame_skip(reader, 2);
    starts = tide_frame_get_integers(reader, d->table.span_count);
    for (size_t i = 0; starts != NULL && i < d->table.fragment_count; i++) {
        const struct unit unit = units[tide_get_kind(&kinds, TIDE__UNIT_MS)];
        uint64_t start_ns = (uint64_t)d->fragments[i].min_ns;

        is_invalid |= starts[d->first_rows[i]] != 0;
        for (size_t row = d->first_rows[i], end = d->first_rows[i + 1]; row < end; row++) {
            is_invalid |= starts[row] > unit.count_max;
            starts[row] = start_ns += starts[row] * unit.ns;
            signs |= start_ns;
        }
        is_invalid |= start_ns != (uint64_t)d->fragments[i].max_ns;
    }
    d->starts_ns = (const int64_t *)starts;
    (void)tide_frame_expect(reader, !is_invalid && signs <= INT64_MAX && !kinds.failed);
}

static void durations_read(struct tide_traces_decoder *d)
{
    struct tide_frame_reader *reader = &d->reader;
    struct tide_reader kinds = tide_reader(tide_frame_get(reader, d->table.fragment_count));
    uint64_t *durations = tide_frame_get_integers(reader, d->table.span_count), signs = 0;
    bool is_invalid = false;

    tide_frame_skip(reader, 2);
    for (size_t i = 0; durations != NULL && i < d->table.fragment_count; i++) {
        const struct unit unit = units[tide_get_kind(&kinds, TIDE__UNIT_MS)];

        for (size_t row = d->first_rows[i], end = d->first_rows[i + 1]; row < end; row++) {
            is_invalid |= durations[row] > unit.count_max;
            durations[row] *= unit.ns;
            signs |= (uint64_t)d->starts_ns[row] + durations[row];
        }
    }
    d->durations_ns = (const int64_t *)durations;
    (void)tide_frame_expect(reader, !is_invalid && signs <= INT64_MAX);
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
        const uint64_t code = tide_frame_code(&codes);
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

static void section_read(struct tide_traces_decoder *d, enum tide__section section)
{
    const bool is_typed = d->resource_table != NULL;

    switch (section) {
    case TIDE__ATTRIBUTES:
        if (is_typed || texts_read(d, &d->columns[section]))
            tide__attributes_open(d);
        break;
    case TIDE__OPERATIONS:
        if (is_typed)
            typed_operations_read(d);
        else
            operations_read(d);
        break;
    case TIDE__TIMES:
        durations_read(d);
        break;
    case TIDE__IDS:
        ids_read(d);
        break;
    case TIDE__GROUPS:
        (void)row_groups_read(d);
        break;
    case TIDE__SCHEMAS:
        schemas_read(d);
        break;
    case TIDE__RESOURCES:
        (void)typed_resources_read(d);
        break;
    default:
        TIDE_ASSERT(section < TIDE__TEXT_SECTIONS);
        (void)texts_read(d, &d->columns[section]);
    }
}

bool tide__section_decode(struct tide_traces_decoder *d, enum tide__section section)
{
    if (section == TIDE__RESOURCES && d->resource_table == NULL)
        section = TIDE__OPERATIONS; /* That is where a plain chunk has them. */
    if (d->reader.err != TIDE_OK || (d->decoded >> section & 1) != 0)
        return d->reader.err == TIDE_OK;
    d->decoded |= 1u << section;
    if (section == TIDE__SCHEMAS || section == TIDE__RESOURCES)
        (void)tide__section_decode(d, TIDE__GROUPS);
    else if (section == TIDE__OPERATIONS && d->resource_table != NULL)
        (void)tide__section_decode(d, TIDE__RESOURCES);
    else if (section == TIDE__TIMES)
        tide__starts_decode(d);
    if (section_open(d, section))
        section_read(d, section);
    return tide_frame_expect(&d->reader, d->reader.section.rest.len == 0);
}

/* ---- Spans ---- */

static_assert(TIDE_SPAN_COLUMN_ATTRIBUTES == 1 << TIDE__ATTRIBUTES &&
                  TIDE_SPAN_COLUMN_EVENTS == 1 << TIDE__EVENTS &&
                  TIDE_SPAN_COLUMN_LINKS == 1 << TIDE__LINKS &&
                  TIDE_SPAN_COLUMN_REST == 1 << TIDE__REST,
              "a set of columns is a set of sections");

/* Sets what is always read, in zeroed spans. */
static void spans_get(const struct tide_traces_decoder *restrict d, uint32_t row, size_t count,
                      struct tide_span *restrict spans)
{
    for (struct tide_span *out = spans; out < spans + count; out++, row++) {
        out->id = id_at(d, row);
        out->parent_id = d->parents[row];
        out->start_ns = d->starts_ns[row];
        out->duration_ns = d->durations_ns[row];
        out->resource = d->resources[d->row_resources[row]];
        out->row = row;
        tide__operation_get(d, out);
    }
}

static inline struct tide_slice text_at(const struct tide_traces_decoder *d, unsigned columns,
                                        enum tide__section section, size_t row)
{
    const struct tide__texts *column = &d->columns[section];

    return (columns >> section & 1) != 0 ? column->texts[column->rows[row]]
                                         : (struct tide_slice){NULL, 0};
}

void tide__details_get(struct tide_traces_decoder *d, unsigned columns, struct tide_span *span)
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

    for (unsigned section = 0; section < TIDE__PLAIN_SECTIONS; section++)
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
            tide__details_get(d, columns, &d->spans[i]);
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
