#include "label_table_private.h"

#include "tide/base/arena.h"

/* A full table takes no further pairs, so that a writer needs at most some megabytes. */
#define PAIRS_MAX 65536u
/* Limits the labels of all donors of a push, because each replica has to copy them. A push that
 * could use more is large enough to compress well by itself. */
#define DONOR_BYTES_MAX ((size_t)64 << 10)
/* Naming a donor takes about as many bytes as a shorter pair. */
#define DONATED_PAIR_BYTES_MIN 8u

/* A label begins with a code. From CODE_FIRST_INDEX on, there are two for each index of the table:
 * the first stands for its pair, and the second for its name with another value. */
enum { CODE_TEXT = 0, CODE_DONOR = 1, CODE_FIRST_INDEX = 2 };

static size_t pair_bytes(struct tide_label pair)
{
    return pair.name.len + pair.value.len;
}

static size_t labels_bytes(struct tide_labels labels)
{
    size_t bytes = 0;

    for (size_t i = 0; i < labels.count; i++)
        bytes += pair_bytes(labels.pairs[i]);
    return bytes;
}

/* ---- Writing ---- */

/* An entry of one of the writer's maps. */
struct entry {
    struct tide_map_node node;
    struct tide_label pair;
    uint64_t fingerprint; /* Its key in `pairs`. */
    uint64_t index;
};

/* Returns the entry of a pair, or NULL if the table does not have it. */
static const struct entry *pair_find(const struct tide__label_writer *writer,
                                     struct tide_label pair)
{
    const uint64_t fingerprint = tide_label_fingerprint(pair.name, pair.value, 0);
    const struct entry *entry = tide_map_get(&writer->pairs, TIDE_MAP_KEY(fingerprint));

    if (entry == NULL || !tide_slice_eq(entry->pair.name, pair.name) ||
        !tide_slice_eq(entry->pair.value, pair.value))
        return NULL;
    return entry;
}

/* Makes an entry the newest one with its name. */
static enum tide_err name_set(struct tide__label_writer *writer, const struct entry *newest)
{
    struct entry *entry = tide_map_get(&writer->names, newest->pair.name);

    if (entry != NULL) {
        entry->pair = newest->pair;
        entry->index = newest->index;
        return TIDE_OK;
    }
    entry = tide_arena_alloc(writer->arena, sizeof(*entry));
    if (entry == NULL)
        return TIDE_ERR_NO_MEMORY;
    *entry = (struct entry){.pair = newest->pair, .index = newest->index};
    return tide_map_insert(&writer->names, &entry->node, entry->pair.name);
}

static enum tide_err writer_add(struct tide__label_writer *writer, struct tide_label pair)
{
    const uint64_t fingerprint = tide_label_fingerprint(pair.name, pair.value, 0);
    const uint32_t index = writer->count;
    struct entry *entry;
    enum tide_err err;

    if (index == PAIRS_MAX)
        return TIDE_OK;
    writer->count++;
    if (tide_map_get(&writer->pairs, TIDE_MAP_KEY(fingerprint)) != NULL)
        return TIDE_OK;
    entry = tide_arena_alloc(writer->arena, sizeof(*entry));
    if (entry == NULL)
        return TIDE_ERR_NO_MEMORY;
    *entry = (struct entry){.pair = pair, .fingerprint = fingerprint, .index = index};
    err = tide_map_insert(&writer->pairs, &entry->node, TIDE_MAP_KEY(entry->fingerprint));
    return err == TIDE_OK ? name_set(writer, entry) : err;
}

/* Names a donor of a pair, if the dictionary has one and it is worth it. */
static enum tide_err donor_put(struct tide__label_writer *writer, struct tide_label pair,
                               struct tide_buf *out)
{
    const struct tide_series_dictionary *dictionary = writer->dictionary;
    struct tide_labels labels = {NULL, 0};
    uint32_t ref;
    enum tide_err err;

    if (dictionary->find_pair == NULL || pair_bytes(pair) < DONATED_PAIR_BYTES_MIN ||
        writer->donor_bytes > DONOR_BYTES_MAX || writer->count == PAIRS_MAX)
        return TIDE_OK;
    ref = dictionary->find_pair(dictionary->context, pair);
    if (ref == TIDE_PUSH_NEW)
        return TIDE_OK;
    err = dictionary->labels(dictionary->context, ref, writer->arena, &labels);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err; /* It has just been removed. */
    writer->donor_bytes += labels_bytes(labels);
    if (writer->donor_bytes > DONOR_BYTES_MAX)
        return TIDE_OK;
    tide_buf_uvarint(out, CODE_DONOR);
    tide_buf_uvarint(out, ref);
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++)
        err = writer_add(writer, labels.pairs[i]);
    return err;
}

static size_t shared_prefix_bytes(struct tide_slice a, struct tide_slice b)
{
    size_t bytes = 0;

    while (bytes < a.len && bytes < b.len && a.ptr[bytes] == b.ptr[bytes])
        bytes++;
    return bytes;
}

/* Writes a pair that the table does not have, and adds it. */
static enum tide_err text_put(struct tide__label_writer *writer, struct tide_label pair,
                              struct tide_buf *out)
{
    const struct entry *similar = tide_map_get(&writer->names, pair.name);
    size_t prefix = 0;

    if (similar == NULL) {
        tide_buf_uvarint(out, CODE_TEXT);
        tide_buf_bytes(out, pair.name);
    } else {
        prefix = shared_prefix_bytes(similar->pair.value, pair.value);
        tide_buf_uvarint(out, CODE_FIRST_INDEX + 2 * similar->index + 1);
        tide_buf_uvarint(out, prefix);
    }
    tide_buf_bytes(out, (struct tide_slice){pair.value.ptr + prefix, pair.value.len - prefix});
    return writer_add(writer, pair);
}

static enum tide_err pair_put(struct tide__label_writer *writer, struct tide_label pair,
                              struct tide_buf *out)
{
    const struct entry *entry = pair_find(writer, pair);

    if (entry == NULL) {
        const enum tide_err err = donor_put(writer, pair, out);

        if (err != TIDE_OK)
            return err;
        entry = pair_find(writer, pair);
    }
    if (entry == NULL)
        return text_put(writer, pair, out);
    tide_buf_uvarint(out, CODE_FIRST_INDEX + 2 * entry->index);
    return TIDE_OK;
}

enum tide_err tide__label_writer_put(struct tide__label_writer *writer, struct tide_labels labels,
                                     struct tide_buf *out)
{
    enum tide_err err = TIDE_OK;

    if (writer->arena == NULL)
        writer->arena = tide_arena_new(0);
    if (writer->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_uvarint(out, labels.count);
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++)
        err = pair_put(writer, labels.pairs[i], out);
    return err;
}

void tide__label_writer_deinit(struct tide__label_writer *writer)
{
    tide_map_clear(&writer->pairs, NULL);
    tide_map_clear(&writer->names, NULL);
    tide_arena_free(writer->arena);
}

/* ---- Reading ---- */

static size_t reader_count(const struct tide__label_reader *reader)
{
    return reader->table.len / sizeof(struct tide_label);
}

static enum tide_err reader_add(struct tide__label_reader *reader, struct tide_label pair)
{
    if (reader_count(reader) < PAIRS_MAX)
        tide_buf_add(&reader->table, &pair, sizeof(pair));
    return tide_buf_ok(&reader->table);
}

static enum tide_err donor_get(struct tide__label_reader *reader, struct tide_reader *r)
{
    const struct tide_series_dictionary *dictionary = reader->dictionary;
    const uint32_t ref = (uint32_t)tide_get_uvarint_max(r, TIDE_PUSH_NEW - 1);
    struct tide_labels labels = {NULL, 0};
    enum tide_err err;

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    if (dictionary->labels == NULL)
        return TIDE_ERR_NOT_FOUND;
    err = dictionary->labels(dictionary->context, ref, reader->arena, &labels);
    if (err != TIDE_OK)
        return err;
    reader->donor_bytes += labels_bytes(labels);
    if (reader->donor_bytes > DONOR_BYTES_MAX)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++)
        err = reader_add(reader, labels.pairs[i]);
    return err;
}

/* Replaces the value of a pair by one that begins like it, and adds the new pair. */
static enum tide_err value_get(struct tide__label_reader *reader, struct tide_reader *r,
                               struct tide_label *pair)
{
    const size_t prefix = (size_t)tide_get_uvarint_max(r, pair->value.len);
    const struct tide_slice suffix = tide_get_bytes(r);
    uint8_t *value;

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    value = tide_arena_alloc(reader->arena, prefix + suffix.len);
    if (value == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (prefix > 0)
        memcpy(value, pair->value.ptr, prefix);
    if (suffix.len > 0)
        memcpy(value + prefix, suffix.ptr, suffix.len);
    pair->value = (struct tide_slice){value, prefix + suffix.len};
    return reader_add(reader, *pair);
}

static enum tide_err pair_get(struct tide__label_reader *reader, struct tide_reader *r,
                              struct tide_label *out)
{
    uint64_t code = tide_get_uvarint(r);
    uint64_t index;

    if (code == CODE_DONOR) {
        const enum tide_err err = donor_get(reader, r);

        if (err != TIDE_OK)
            return err;
        code = tide_get_uvarint(r);
    }
    if (code == CODE_TEXT) {
        out->name = tide_get_bytes(r);
        out->value = tide_get_bytes(r);
        return r->failed ? TIDE_ERR_CORRUPT : reader_add(reader, *out);
    }
    index = (code - CODE_FIRST_INDEX) / 2;
    if (r->failed || code == CODE_DONOR || index >= reader_count(reader))
        return TIDE_ERR_CORRUPT;
    memcpy(out, reader->table.ptr + index * sizeof(*out), sizeof(*out));
    return (code - CODE_FIRST_INDEX) % 2 == 0 ? TIDE_OK : value_get(reader, r, out);
}

enum tide_err tide__label_reader_get(struct tide__label_reader *reader, struct tide_reader *r,
                                     struct tide_arena *scratch, struct tide_labels *out)
{
    const size_t count = tide_get_count(r, 1);
    struct tide_label *pairs = tide_arena_new_array(scratch, count, sizeof(*pairs));
    enum tide_err err = pairs == NULL ? TIDE_ERR_NO_MEMORY : tide_get_ok(r);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = pair_get(reader, r, &pairs[i]);
        reader->label_bytes += pair_bytes(pairs[i]);
        if (err == TIDE_OK && reader->label_bytes > TIDE_PUSH_BYTES_MAX)
            err = TIDE_ERR_CORRUPT;
    }
    *out = (struct tide_labels){pairs, count};
    /* Another series under the reference of a donor makes valid indexes look like damage. */
    return err == TIDE_ERR_CORRUPT && reader->donor_bytes > 0 ? TIDE_ERR_NOT_FOUND : err;
}

void tide__label_reader_deinit(struct tide__label_reader *reader)
{
    tide_buf_deinit(&reader->table);
}
