#include "chunk_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/blockfile/dictionary.h"

/* A parent that is not found with this many probes is stored by its id. Senders choose ids, so they
 * can make them collide. */
#define PROBES_MAX 16u

/* A column of texts. The name of a pair in its dictionary is the start of the text. */
struct text_column {
    struct tide_dictionary texts;
    struct tide_buf codes;
};

/* The resources or the scopes. */
struct shared_column {
    struct tide_dictionary texts;
    struct {
        const void *address;
        uint32_t number;
    } recent[256];
};

/* What the spans of a group have in common, besides their service. Both count from 0. */
struct group {
    uint32_t operation, schema;
};

/* What only a typed chunk needs. */
struct typed {
    struct tide__attributes_writer *attributes; /* NULL: the chunk is plain. */
    struct tide_dictionary schemas, services, groups;
    uint32_t *row_groups, *row_resources; /* In the writer's arena. */
};

/* The resources of the typed chunks so far. */
struct resource_table {
    struct tide_dictionary texts;
    struct tide_traces_resources unpacked;
    size_t capacity, bytes;
};

struct tide_traces_encoder {
    struct tide_frame_writer writer;
    struct tide_buf table, scratch;
    struct text_column columns[TIDE__TEXT_SECTIONS];
    struct shared_column resources, scopes;
    struct typed typed;
    struct resource_table resource_table;

    /* The chunk that is being encoded. */
    const struct tide_trace *traces, *traces_end;
    size_t span_count, span_bytes, shared_bytes;
};

struct tide_traces_encoder *tide_traces_encoder_new(void)
{
    struct tide_traces_encoder *e = tide_mem_new(sizeof(*e));
    const uint64_t seed = tide_hash_keyed(TIDE_SLICE("texts"));

    if (e == NULL || (e->writer.arena = tide_arena_new(0)) == NULL) {
        tide_mem_free(e);
        return NULL;
    }
    for (unsigned i = 0; i < TIDE__TEXT_SECTIONS; i++)
        e->columns[i].texts.seed = seed;
    e->resources.texts.seed = e->scopes.texts.seed = seed;
    e->typed.schemas.seed = e->typed.services.seed = e->typed.groups.seed =
        e->resource_table.texts.seed = seed;
    return e;
}

void tide_traces_encoder_free(struct tide_traces_encoder *e)
{
    if (e == NULL)
        return;
    for (unsigned i = 0; i < TIDE__TEXT_SECTIONS; i++)
        tide_buf_deinit(&e->columns[i].codes);
    tide_frame_writer_deinit(&e->writer);
    tide_dictionary_deinit(&e->resource_table.texts);
    tide_mem_free(e->resource_table.unpacked.items);
    tide_buf_deinit(&e->table);
    tide_buf_deinit(&e->scratch);
    tide_mem_free(e);
}

/* ---- Texts ---- */

/* Returns the index of a text in a dictionary. */
static uint32_t text_index(struct tide_traces_encoder *e, struct tide_dictionary *texts,
                           struct tide_label text)
{
    uint32_t index = 0;

    if (tide_dictionary_add(texts, &text, &index) != TIDE_OK)
        e->writer.out.failed = true;
    return index;
}

static void text_add(struct tide_traces_encoder *e, enum tide__section section,
                     struct tide_slice start, struct tide_slice rest)
{
    struct text_column *column = &e->columns[section];
    const size_t count = column->texts.count;
    uint32_t index;

    if (start.len + rest.len == 0) {
        tide_buf_byte(&column->codes, TIDE__TEXT_EMPTY);
        return;
    }
    index = text_index(e, &column->texts, (struct tide_label){start, rest});
    tide_buf_uvarint(&column->codes, index == count ? TIDE__TEXT_NEW : index + 2);
}

static struct tide_slice scratch_take(struct tide_traces_encoder *e)
{
    const struct tide_slice bytes = tide_buf_view(&e->scratch);

    e->writer.out.failed |= e->scratch.failed;
    tide_buf_reset(&e->scratch);
    return bytes;
}

/* Returns the number of a span's resource or scope, from 1. */
static uint32_t shared_number(struct tide_traces_encoder *e, const struct tide_span *span,
                              bool is_scope)
{
    struct shared_column *column = is_scope ? &e->scopes : &e->resources;
    const void *address = is_scope ? (const void *)span->scope : span->resource;
    const uint8_t slot = tide_address_slot(address);
    const size_t count = column->texts.count;

    if (column->recent[slot].address == address)
        return column->recent[slot].number;
    if (is_scope)
        tide__scope_pack(&e->scratch, span->scope);
    else
        tide__resource_pack(&e->scratch, span->resource);
    column->recent[slot].address = address;
    column->recent[slot].number =
        1 + text_index(e, &column->texts, (struct tide_label){.value = scratch_take(e)});
    if (column->texts.count > count)
        e->shared_bytes += is_scope ? tide_span_scope_bytes(span->scope)
                                    : tide_span_resource_bytes(span->resource);
    return column->recent[slot].number;
}

/* Adds the attributes of a span to a typed chunk, and notes its group and its resource. */
static void group_add(struct tide_traces_encoder *e, const struct tide_span *span,
                      struct tide_slice operation, uint32_t resource)
{
    struct typed *typed = &e->typed;
    const struct tide_slice schema = tide__attributes_add(typed->attributes, span->attributes);
    const struct group group = {
        text_index(e, &e->columns[TIDE__OPERATIONS].texts,
                   (struct tide_label){operation, span->name}),
        text_index(e, &typed->schemas, (struct tide_label){.value = schema})};
    const uint32_t service =
        text_index(e, &typed->services, (struct tide_label){.value = span->resource->service});

    typed->row_groups[e->span_count] =
        1 + text_index(e, &typed->groups,
                       (struct tide_label){TIDE_MAP_KEY(group), TIDE_MAP_KEY(service)});
    typed->row_resources[e->span_count] = resource;
}

static void texts_add(struct tide_traces_encoder *e, const struct tide_span *span)
{
    const struct tide_slice none = {NULL, 0};
    const bool is_typed = e->typed.attributes != NULL;
    const uint32_t resource = shared_number(e, span, false);
    const uint32_t numbers[] = {is_typed ? 1 : resource, shared_number(e, span, true)};
    uint8_t operation[2 + sizeof(numbers)] = {span->kind, span->status};

    memcpy(operation + 2, numbers, sizeof(numbers));
    if (is_typed) {
        group_add(e, span, (struct tide_slice){operation, sizeof(operation)}, resource);
    } else {
        text_add(e, TIDE__OPERATIONS, (struct tide_slice){operation, sizeof(operation)},
                 span->name);
        text_add(e, TIDE__ATTRIBUTES, none, span->attributes);
    }
    text_add(e, TIDE__EVENTS, none, span->events);
    text_add(e, TIDE__LINKS, none, span->links);
    tide__rest_pack(&e->scratch, span);
    text_add(e, TIDE__REST, none, scratch_take(e));
    e->span_bytes += tide_span_bytes(span);
    e->span_count++;
}

static void dictionary_write(struct tide_traces_encoder *e, const struct tide_dictionary *texts)
{
    for (size_t i = 0; i < texts->count; i++) {
        const struct tide_label *text = &texts->entries[i].pair;

        tide_buf_uvarint(&e->scratch, text->name.len + text->value.len);
        tide_buf_slice(&e->scratch, text->name);
        tide_buf_slice(&e->scratch, text->value);
    }
    tide_buf_uvarint(&e->writer.out, texts->count);
    if (texts->count > 0)
        tide_frame_put(&e->writer, scratch_take(e));
}

static void texts_write(struct tide_traces_encoder *e, enum tide__section section)
{
    const struct text_column *column = &e->columns[section];

    dictionary_write(e, &column->texts);
    e->writer.out.failed |= column->codes.failed;
    if (column->texts.count > 0)
        tide_frame_put(&e->writer, tide_buf_view(&column->codes));
    if (section == TIDE__OPERATIONS) {
        dictionary_write(e, &e->resources.texts);
        dictionary_write(e, &e->scopes.texts);
    }
}

/* ---- The sections that differ in a typed chunk ---- */

static struct tide__rows all_rows(const struct tide_traces_encoder *e)
{
    return (struct tide__rows){NULL, e->span_count, e->typed.row_groups,
                               (uint32_t)e->typed.groups.count};
}

/* Writes the schemas or the operations, and then which one each group has. */
static void group_field_write(struct tide_traces_encoder *e, bool is_schema)
{
    const struct tide_dictionary *groups = &e->typed.groups;
    uint64_t *indexes = tide_frame_writer_array(&e->writer, groups->count, sizeof(*indexes));

    if (indexes == NULL)
        return;
    for (size_t i = 0; i < groups->count; i++) {
        struct group group;

        memcpy(&group, groups->entries[i].pair.name.ptr, sizeof(group));
        indexes[i] = is_schema ? group.schema : group.operation;
    }
    dictionary_write(e, is_schema ? &e->typed.schemas : &e->columns[TIDE__OPERATIONS].texts);
    tide_frame_put_integers(&e->writer, indexes, groups->count);
}

/* Returns the index of a packed resource in the table. */
static uint32_t resource_index(struct tide_traces_encoder *e, struct tide_label text)
{
    struct resource_table *table = &e->resource_table;
    struct tide_traces_resources *unpacked = &table->unpacked;
    const uint32_t index = text_index(e, &table->texts, text);

    if (tide_mem_grow((void **)&unpacked->items, &table->capacity, index + 1,
                      sizeof(*unpacked->items)) != TIDE_OK)
        e->writer.out.failed = true;
    if (!e->writer.out.failed && index == unpacked->count) {
        (void)tide__table_resource_unpack(table->texts.entries[index].pair.value,
                                          &unpacked->items[unpacked->count++]);
        table->bytes += tide_span_resource_bytes(&unpacked->items[index]);
    }
    return index;
}

static void groups_write(struct tide_traces_encoder *e)
{
    uint64_t *integers = tide_frame_writer_array(&e->writer, e->span_count, sizeof(*integers));

    if (integers == NULL)
        return;
    for (uint32_t row = 0, known = 0; row < e->span_count; row++) {
        integers[row] = e->typed.row_groups[row] > known ? 0 : e->typed.row_groups[row];
        known += integers[row] == 0;
    }
    tide_frame_put_integers(&e->writer, integers, e->span_count);
}

static void resources_write(struct tide_traces_encoder *e)
{
    const struct tide_dictionary *resources = &e->resources.texts;
    uint64_t *integers = tide_frame_writer_array(&e->writer, resources->count, sizeof(*integers));

    if (integers == NULL)
        return;
    for (size_t i = 0; i < resources->count; i++)
        integers[i] = resource_index(e, resources->entries[i].pair);
    tide_buf_uvarint(&e->writer.out, resources->count);
    tide_frame_put_integers(&e->writer, integers, resources->count);
    tide__codes_write(&e->writer, all_rows(e), e->typed.row_resources, (uint32_t)resources->count);
}

static void typed_section_write(struct tide_traces_encoder *e, enum tide__section section)
{
    switch (section) {
    case TIDE__ATTRIBUTES:
        tide__attributes_list(e->typed.attributes);
        break;
    case TIDE__OPERATIONS:
        dictionary_write(e, &e->scopes.texts);
        group_field_write(e, false);
        break;
    case TIDE__GROUPS:
        groups_write(e);
        break;
    case TIDE__SCHEMAS:
        group_field_write(e, true);
        break;
    case TIDE__RESOURCES:
        resources_write(e);
        break;
    case TIDE__VALUES:
        tide__attributes_write(e->typed.attributes, all_rows(e));
        break;
    default:
        texts_write(e, section);
    }
}

/* ---- Times ---- */

/* Divides both arrays by 1000, if that leaves no remainder. */
static bool divide_by_1000(uint64_t *starts, uint64_t *durations, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (starts[i] % 1000 != 0 || durations[i] % 1000 != 0)
            return false;
    for (size_t i = 0; i < count; i++) {
        starts[i] /= 1000;
        durations[i] /= 1000;
    }
    return true;
}

/* Each trace has its own unit, because the senders in a chunk have different clocks. */
static void times_write(struct tide_traces_encoder *e)
{
    uint64_t *starts = tide_frame_writer_array(&e->writer, e->span_count, sizeof(*starts));
    uint64_t *durations = tide_frame_writer_array(&e->writer, e->span_count, sizeof(*durations));
    size_t row = 0;

    if (starts == NULL || durations == NULL)
        return;
    for (const struct tide_trace *trace = e->traces; trace < e->traces_end; trace++) {
        const struct tide_span *spans = trace->spans;
        uint8_t unit = TIDE__UNIT_NS;

        for (size_t i = 0; i < trace->span_count; i++) {
            starts[row + i] = i == 0 ? 0 : (uint64_t)(spans[i].start_ns - spans[i - 1].start_ns);
            durations[row + i] = (uint64_t)spans[i].duration_ns;
        }
        while (unit < TIDE__UNIT_MS &&
               divide_by_1000(starts + row, durations + row, trace->span_count))
            unit++;
        tide_buf_byte(&e->scratch, unit);
        row += trace->span_count;
    }
    tide_frame_put(&e->writer, scratch_take(e));
    tide_frame_put_integers(&e->writer, durations, e->span_count);
    tide_frame_put_integers(&e->writer, starts, e->span_count);
}

/* ---- Ids ---- */

/* A hash table of the spans of a trace. A slot has the index of a span plus 1, or 0. */
struct span_table {
    const struct tide_span *spans;
    uint32_t *slots;
    size_t slot_count;
};

/* Returns the slot that has an id, or a free one for it, or NULL. */
static uint32_t *slot_find(const struct span_table *table, uint64_t id)
{
    size_t i = (size_t)((id * UINT64_C(0x9e3779b97f4a7c15) >> 32) * table->slot_count >> 32);

    for (unsigned probe = 0; probe < PROBES_MAX; probe++, i++)
        if (table->slots[i] == 0 || table->spans[table->slots[i] - 1].id == id)
            return &table->slots[i];
    return NULL;
}

/* Appends the codes of a trace's parents to e->scratch, and the ids of other parents to `others`.
 */
static uint64_t *parents_add(struct tide_traces_encoder *e, const struct tide_trace *trace,
                             uint32_t *slots, uint64_t *others)
{
    const struct span_table table = {trace->spans, slots, 4 * trace->span_count};

    memset(slots, 0, (table.slot_count + PROBES_MAX) * sizeof(*slots));
    for (uint32_t i = 0; i < trace->span_count; i++) {
        uint32_t *slot = slot_find(&table, trace->spans[i].id);

        if (slot != NULL)
            *slot = i + 1;
    }
    for (int64_t i = 0; i < (int64_t)trace->span_count; i++) {
        const uint64_t parent = trace->spans[i].parent_id;
        const uint32_t *slot = slot_find(&table, parent);

        if (parent == 0) {
            tide_buf_byte(&e->scratch, TIDE__PARENT_NONE);
        } else if (slot == NULL || *slot == 0) {
            tide_buf_byte(&e->scratch, TIDE__PARENT_ID);
            *others++ = parent;
        } else {
            tide_buf_uvarint(&e->scratch, TIDE__PARENT_ROW + tide_zigzag(i - (*slot - 1)));
        }
    }
    return others;
}

static void ids_write(struct tide_traces_encoder *e)
{
    uint32_t *slots =
        tide_frame_writer_array(&e->writer, 4 * e->span_count + PROBES_MAX, sizeof(*slots));
    uint64_t *ids = tide_frame_writer_array(&e->writer, 2 * e->span_count, sizeof(*ids));
    uint64_t *id = ids, *end;

    if (slots == NULL || ids == NULL)
        return;
    end = ids + e->span_count;
    for (const struct tide_trace *trace = e->traces; trace < e->traces_end; trace++) {
        for (size_t i = 0; i < trace->span_count; i++)
            *id++ = trace->spans[i].id;
        end = parents_add(e, trace, slots, end);
    }
    tide_frame_put(&e->writer, scratch_take(e));
    tide_buf_add(&e->writer.out, ids, (size_t)(end - ids) * sizeof(*ids));
}

/* ---- The chunk ---- */

static enum tide_err sections_write(struct tide_traces_encoder *e)
{
    struct tide_buf *out = &e->writer.out;
    const unsigned count = e->typed.attributes != NULL ? TIDE__SECTIONS : TIDE__PLAIN_SECTIONS;
    uint32_t lengths[TIDE__SECTIONS] = {0};

    tide_buf_add(out, lengths, count * sizeof(*lengths));
    for (unsigned section = 0; section < count; section++) {
        const size_t start = out->len;

        if (section == TIDE__TIMES)
            times_write(e);
        else if (section == TIDE__IDS)
            ids_write(e);
        else if (e->typed.attributes != NULL)
            typed_section_write(e, section);
        else
            texts_write(e, section);
        lengths[section] = (uint32_t)(out->len - start);
    }
    if (out->failed)
        return TIDE_ERR_NO_MEMORY;
    memcpy(out->ptr, lengths, count * sizeof(*lengths));
    return TIDE_OK;
}

static void shared_column_reset(struct shared_column *column)
{
    tide_dictionary_deinit(&column->texts);
    memset(column->recent, 0, sizeof(column->recent));
}

static void encoder_reset(struct tide_traces_encoder *e)
{
    for (unsigned i = 0; i < TIDE__TEXT_SECTIONS; i++) {
        tide_dictionary_deinit(&e->columns[i].texts);
        tide_buf_reset(&e->columns[i].codes);
    }
    shared_column_reset(&e->resources);
    shared_column_reset(&e->scopes);
    tide__attributes_writer_free(e->typed.attributes);
    e->typed.attributes = NULL;
    tide_dictionary_deinit(&e->typed.schemas);
    tide_dictionary_deinit(&e->typed.services);
    tide_dictionary_deinit(&e->typed.groups);
    tide_buf_reset(&e->scratch);
    tide_arena_reuse(e->writer.arena);
    e->span_count = e->span_bytes = e->shared_bytes = 0;
}

enum tide_err tide_traces_encode(struct tide_traces_encoder *e, const struct tide_trace *traces,
                                 size_t count, enum tide_frame_compression compression,
                                 struct tide_traces_chunk *out)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(count > 0);
    tide_buf_reset(&e->writer.out);
    tide_buf_reset(&e->table);
    e->writer.compression = compression;
    e->traces = traces;
    e->traces_end = traces + count;
    for (const struct tide_trace *trace = traces; trace < e->traces_end; trace++)
        for (size_t i = 0; err == TIDE_OK && i < trace->span_count; i++) {
            texts_add(e, &trace->spans[i]);
            if (e->span_bytes + e->shared_bytes > TIDE_TRACES_CHUNK_BYTES_MAX)
                err = TIDE_ERR_TOO_LARGE;
        }
    if (err == TIDE_OK)
        err = sections_write(e);
    if (err == TIDE_OK) {
        tide__traces_table_write(traces, count, e->shared_bytes, &e->table);
        err = tide_buf_ok(&e->table);
    }
    encoder_reset(e);
    if (err == TIDE_OK)
        *out = (struct tide_traces_chunk){.table = tide_buf_view(&e->table),
                                          .columns = tide_buf_view(&e->writer.out)};
    return err;
}

enum tide_err tide_traces_encode_typed(struct tide_traces_encoder *e,
                                       const struct tide_trace *traces, size_t count,
                                       struct tide_traces_chunk *out)
{
    struct typed *typed = &e->typed;
    size_t span_count = 0;
    enum tide_err err;

    for (size_t i = 0; i < count; i++)
        span_count += traces[i].span_count;
    TIDE_ASSERT(span_count <= TIDE_TRACES_TYPED_SPANS_MAX);
    typed->row_groups = tide_arena_new_array(e->writer.arena, 2 * span_count, sizeof(uint32_t));
    if (typed->row_groups == NULL ||
        (typed->attributes = tide__attributes_writer_new(&e->writer)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    typed->row_resources = typed->row_groups + span_count;
    err = tide_traces_encode(e, traces, count, TIDE_FRAME_DENSE, out);
    if (err == TIDE_OK)
        out->resources = &e->resource_table.unpacked;
    return err;
}

size_t tide_traces_encoder_resources_bytes(const struct tide_traces_encoder *e)
{
    return e->resource_table.bytes;
}

enum tide_err tide_traces_encode_resources(struct tide_traces_encoder *e, struct tide_slice *out)
{
    tide_buf_reset(&e->writer.out);
    dictionary_write(e, &e->resource_table.texts);
    tide_dictionary_deinit(&e->resource_table.texts);
    e->resource_table.unpacked.count = e->resource_table.bytes = 0;
    encoder_reset(e);
    *out = tide_buf_view(&e->writer.out);
    return tide_buf_ok(&e->writer.out);
}
