/* The summary of a push: its keys, and the values of those that have few. An editor asks for lists
 * at each keystroke, and a push has no columns from which they could be read. So the first such
 * query leaves this as an index (tide/signal/push_index.h), and later ones decode nothing. */
#include "reader_private.h"

#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/labels/symbols.h"

#define INDEX_SUMMARY 0u
/* The values of a key are left out if they take more. Such keys are ids, which nobody lists. */
#define VALUES_BYTES_MAX 1024u

/* For each key of each place, it has a set of 1 << type, the place, the key, and its packed values.
 * These are empty if they are left out. */
struct summary {
    struct tide_push_index base;
    size_t len;
    uint8_t bytes[];
};

/* ---- Building ---- */

struct key {
    struct tide_map_node node; /* Its key is the place, and then the text. */
    uint32_t types;
    struct tide_buf values;
};

struct building {
    struct tide_query_memory memory;
    struct tide_map keys;
    struct tide_symbols seen; /* Each has the key of a node, and then a packed value. */
    struct tide_buf text;
};

static enum tide_err attribute_add(void *context, enum tide_attribute_place place,
                                   const struct tide_attribute *attribute)
{
    struct building *b = context;
    const size_t seen_count = b->seen.count;
    enum tide_err err = TIDE_OK;
    uint32_t number;

    tide_buf_reset(&b->text);
    tide_buf_byte(&b->text, (uint8_t)place);
    tide_buf_bytes(&b->text, attribute->key);
    if (b->text.failed)
        return TIDE_ERR_NO_MEMORY;
    struct key *key =
        tide_query_memory_entry(&b->memory, &b->keys, tide_buf_view(&b->text), sizeof(*key), &err);

    if (key == NULL)
        return err;
    key->types |= 1u << attribute->value.type;
    if (key->values.len > VALUES_BYTES_MAX)
        return TIDE_OK;
    tide_attribute_value_pack(&b->text, &attribute->value);
    err = b->text.failed ? TIDE_ERR_NO_MEMORY
                         : tide_symbols_add(&b->seen, tide_buf_view(&b->text), &number);
    if (err == TIDE_OK && b->seen.count > seen_count)
        tide_buf_slice(&key->values, tide_slice_from(tide_buf_view(&b->text), key->node.key.len));
    return err == TIDE_OK ? tide_buf_ok(&key->values) : err;
}

/* Moves the keys into the bytes of a summary. */
static void keys_write(struct tide_map *keys, struct tide_buf *out)
{
    TIDE_MAP_EACH (struct key, key, keys) {
        const bool has_all = key->values.len <= VALUES_BYTES_MAX;

        tide_buf_uvarint(out, key->types);
        tide_buf_slice(out, key->node.key);
        tide_buf_bytes(out, has_all ? tide_buf_view(&key->values) : (struct tide_slice){0});
        tide_buf_deinit(&key->values);
    }
    tide_map_clear(keys, NULL);
}

/* Gives the cursor's push a summary. */
static enum tide_err summarize(struct reader *reader, struct tide_push_record *record)
{
    const struct tide_dictionary_request all = {(1u << TIDE_PLACES) - 1, .lists_all_values = true};
    struct building b = {.seen.count = 0};
    struct summary *summary = NULL;
    enum tide_err err = tide_query_memory_init(&b.memory, reader->select->limits);

    if (err == TIDE_OK)
        err = tide__cursor_decode(reader);
    if (err == TIDE_OK)
        err = tide_traces_decoder_dictionaries(reader->decoder, all, attribute_add, &b,
                                               &reader->cursor.cause);
    tide_buf_reset(&b.text);
    keys_write(&b.keys, &b.text);
    if (err == TIDE_OK && !b.text.failed)
        summary = tide_mem_alloc(sizeof(*summary) + b.text.len);
    if (summary != NULL) {
        atomic_init(&summary->base.refs, 1);
        summary->len = b.text.len;
        tide_copy(summary->bytes, b.text.ptr, b.text.len);
        tide_push_index_attach(&record->indexes, INDEX_SUMMARY, &summary->base);
        tide_push_index_unref(&summary->base);
    }
    tide_buf_deinit(&b.text);
    tide_symbols_deinit(&b.seen);
    tide_query_memory_deinit(&b.memory);
    return err == TIDE_OK && summary == NULL ? TIDE_ERR_NO_MEMORY : err;
}

/* ---- Listing ---- */

static enum tide_err types_pass(enum tide_attribute_place place, struct tide_slice key,
                                uint64_t types, tide_attribute_sink sink, void *context)
{
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && types != 0; types &= types - 1)
        err = sink(context, place,
                   &(struct tide_attribute){
                       key, {.type = (enum tide_attribute_type)__builtin_ctzll(types)}});
    return err;
}

static enum tide_err values_pass(enum tide_attribute_place place, struct tide_slice key,
                                 struct tide_slice values, tide_attribute_sink sink, void *context)
{
    struct tide_reader reader = tide_reader(values);
    struct tide_attribute attribute = {.key = key};
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_attribute_value_next(&reader, &attribute.value))
        err = sink(context, place, &attribute);
    return err;
}

enum tide_err tide__push_summary_list(struct reader *reader, tide_attribute_sink sink,
                                      void *context, bool *is_complete)
{
    const struct tide_dictionary_request request = reader->select->hints.dictionaries;
    struct tide_push_record *record = reader->shard->head.records[reader->cursor.place.number];
    enum tide_err err = tide_push_index_get(&record->indexes, INDEX_SUMMARY) == NULL
                            ? summarize(reader, record)
                            : TIDE_OK;

    if (err != TIDE_OK)
        return err;
    const struct summary *summary = tide_push_index_get(&record->indexes, INDEX_SUMMARY);
    struct tide_reader in = tide_reader((struct tide_slice){summary->bytes, summary->len});

    *is_complete = true;
    while (err == TIDE_OK && in.rest.len > 0) {
        const uint64_t types = tide_get_uvarint(&in);
        const enum tide_attribute_place place = tide_get_byte(&in);
        const struct tide_slice key = tide_get_bytes(&in), values = tide_get_bytes(&in);

        if ((request.places >> place & 1) == 0)
            continue;
        if (request.key.len == 0) {
            err = types_pass(place, key, types, sink, context);
        } else if (tide_slice_eq(key, request.key)) {
            *is_complete = *is_complete && values.len > 0;
            err = values_pass(place, key, values, sink, context);
        }
    }
    return err;
}
