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

    if (!tide_frame_expect(reader, tide_traces_table_is_valid(table) &&
                                       tide_traces_table_open(table, &d->table)))
        return;
    count = d->table.fragment_count;
    d->fragments = tide_frame_reader_array(reader, count, sizeof(*d->fragments));
    d->first_rows = tide_frame_reader_array(reader, count + 1, sizeof(*d->first_rows));
    if (d->fragments == NULL || d->first_rows == NULL)
        return;
    d->first_rows[0] = 0;
    for (size_t i = 0; i < count && tide_traces_table_next(&d->table, &d->fragments[i]); i++)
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
    d->candidates = NULL;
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

static bool dictionary_read(struct tide_traces_decoder *d, struct tide__texts *out)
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
    if (codes->rest.len == 0 || *codes->rest.ptr >= 0x80)
        return tide_get_uvarint(codes);
    codes->rest.len--;
    return *codes->rest.ptr++;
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
        const uint64_t code = code_get(&codes);

        if (code > known + 1)
            tide_get_fail(&codes);
        out->rows[row] = code == TIDE__TEXT_NEW ? ++known : (uint32_t)code - (code > 0);
    }
    return tide_frame_expect(&d->reader, known == out->count && tide_get_end(&codes) == TIDE_OK);
}

static bool shared_read(struct tide_traces_decoder *d)
{
    struct tide__texts resources, scopes;
    bool is_valid = true;

    if (!dictionary_read(d, &resources) || !dictionary_read(d, &scopes))
        return false;
    d->resource_count = resources.count;
    d->scope_count = scopes.count;
    d->resources = tide_frame_reader_array(&d->reader, resources.count + 1, sizeof(*d->resources));
    d->scopes = tide_frame_reader_array(&d->reader, scopes.count + 1, sizeof(*d->scopes));
    if (d->resources == NULL || d->scopes == NULL)
        return false;
    for (uint32_t i = 1; i <= resources.count; i++)
        is_valid &= tide__resource_unpack(resources.texts[i], &d->resources[i]);
    for (uint32_t i = 1; i <= scopes.count; i++)
        is_valid &= tide__scope_unpack(scopes.texts[i], &d->scopes[i]);
    return tide_frame_expect(&d->reader, is_valid);
}

static void operations_read(struct tide_traces_decoder *d)
{
    struct tide__texts *column = &d->columns[TIDE__OPERATIONS];
    bool is_valid = true;

    if (!texts_read(d, column) || !shared_read(d))
        return;
    d->operations = tide_frame_reader_array(&d->reader, column->count + 1, sizeof(*d->operations));
    if (d->operations == NULL)
        return;
    for (uint32_t i = 1; i <= column->count; i++) {
        struct tide_reader r = tide_reader(column->texts[i]);
        struct tide__operation *operation = &d->operations[i];

        operation->kind = tide_get_kind(&r, TIDE_SPAN_KIND_CONSUMER);
        operation->status = tide_get_kind(&r, TIDE_SPAN_STATUS_ERROR);
        operation->resource = tide_get_u32(&r);
        operation->scope = tide_get_u32(&r);
        operation->name = r.rest;
        is_valid &=
            operation->resource - 1 < d->resource_count && operation->scope - 1 < d->scope_count;
    }
    for (size_t row = 0; row < d->table.span_count; row++)
        is_valid &= column->rows[row] != 0;
    (void)tide_frame_expect(&d->reader, is_valid);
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

        if (code == TIDE__PARENT_NONE)
            d->parents[row] = 0;
        else if (code == TIDE__PARENT_ID)
            d->parents[row] = tide_get_u64(&reader->section);
        else if (parent < d->table.span_count)
            d->parents[row] = id_at(d, (size_t)parent);
        else
            tide_get_fail(&codes);
    }
    (void)tide_frame_expect(reader, tide_get_end(&codes) == TIDE_OK);
}

bool tide__section_decode(struct tide_traces_decoder *d, enum tide__section section)
{
    if (d->reader.err != TIDE_OK || (d->decoded >> section & 1) != 0)
        return d->reader.err == TIDE_OK;
    d->decoded |= 1u << section;
    d->reader.section = tide_reader(d->sections[section]);
    if (section == TIDE__OPERATIONS)
        operations_read(d);
    else if (section == TIDE__TIMES)
        times_read(d);
    else if (section == TIDE__IDS)
        ids_read(d);
    else
        (void)texts_read(d, &d->columns[section]);
    return tide_frame_expect(&d->reader, d->reader.section.rest.len == 0);
}

/* ---- Spans ---- */

_Static_assert(TIDE_SPAN_COLUMN_ATTRIBUTES == 1 << TIDE__ATTRIBUTES &&
                   TIDE_SPAN_COLUMN_EVENTS == 1 << TIDE__EVENTS &&
                   TIDE_SPAN_COLUMN_LINKS == 1 << TIDE__LINKS &&
                   TIDE_SPAN_COLUMN_REST == 1 << TIDE__REST,
               "a set of columns is a set of sections");

static inline struct tide_slice text_at(const struct tide_traces_decoder *d, unsigned columns,
                                        enum tide__section section, size_t row)
{
    const struct tide__texts *column = &d->columns[section];

    return (columns >> section & 1) != 0 ? column->texts[column->rows[row]]
                                         : (struct tide_slice){NULL, 0};
}

static void span_get(struct tide_traces_decoder *d, unsigned columns, size_t row,
                     struct tide_span *out)
{
    const struct tide__operation *operation =
        &d->operations[d->columns[TIDE__OPERATIONS].rows[row]];
    const struct tide_slice rest = text_at(d, columns, TIDE__REST, row);

    out->id = id_at(d, row);
    out->parent_id = d->parents[row];
    out->start_ns = d->starts_ns[row];
    out->duration_ns = d->durations_ns[row];
    out->resource = &d->resources[operation->resource];
    out->scope = &d->scopes[operation->scope];
    out->name = operation->name;
    out->attributes = text_at(d, columns, TIDE__ATTRIBUTES, row);
    out->events = text_at(d, columns, TIDE__EVENTS, row);
    out->links = text_at(d, columns, TIDE__LINKS, row);
    out->status_message = out->trace_state = (struct tide_slice){NULL, 0};
    out->flags = out->dropped_attributes = out->dropped_events = out->dropped_links = 0;
    out->kind = operation->kind;
    out->status = operation->status;
    if (rest.len > 0)
        (void)tide_frame_expect(&d->reader, tide__rest_unpack(rest, out));
}

enum tide_err tide_traces_decoder_trace(struct tide_traces_decoder *d, size_t index,
                                        unsigned columns, struct tide_trace *out,
                                        struct tide_diag *diag)
{
    const unsigned missing = (columns | ~(unsigned)TIDE_SPAN_COLUMNS_ALL) & ~d->decoded;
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
    for (size_t i = 0; i < fragment->span_count; i++)
        span_get(d, columns, d->first_rows[index] + i, &d->spans[i]);
    *out = (struct tide_trace){
        .id = fragment->id, .spans = d->spans, .span_count = fragment->span_count};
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

        err = sink(context, &(struct tide_span_operation){d->resources[operation->resource].service,
                                                          operation->name, operation->kind});
    }
    return err;
}
