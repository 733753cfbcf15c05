/* Writes a snapshot of the series and reads it back. Layout: docs/format/index.md. The format has
 * these rules, which reading checks: names and values are written once and numbered in order;
 * shapes refer to existing names, sorted by text; series are sorted by reference and refer to
 * existing shapes and values; nothing occurs twice; the checksum covers everything before it. */
#include "index_private.h"

#include <roaring/roaring.h>

#include "tide/base/binary.h"
#include "tide/base/knobs.h"

#define MAGIC UINT32_C(0x58444954) /* "TIDX" */
#define VERSION 1u

/* ---- Writing ---- */

/* New numbers of a name's values: id in the file plus 1, or 0 if no series has the value. */
struct renumbered {
    uint32_t *values;
    uint32_t value_count; /* Number of values at the time of freezing. */
    uint32_t used;
    uint32_t id; /* Id of the name in the file, if used > 0. */
};

enum stage { STAGE_NUMBER, STAGE_DICTIONARY, STAGE_SHAPES, STAGE_SERIES, STAGE_DONE };

struct tide_index_snapshot {
    const struct tide_index *index;
    roaring_bitmap_t *dead; /* Removed references; NULL if there are none. */
    uint32_t ref_count;
    uint32_t series_count;
    uint32_t name_count;
    uint32_t shape_count;
    uint64_t seed;
    struct renumbered *names;
    uint32_t *shapes; /* New numbers of the shapes, like renumbered.values. */

    enum stage stage;
    uint32_t next; /* Next item of the current stage. */
    uint32_t next_value;
    uint32_t last_ref; /* The reference after the one written last. */
    uint32_t shapes_used;
    uint32_t names_used;
    uint32_t crc;
};

enum tide_err tide_index_snapshot_new(const struct tide_index *index,
                                      struct tide_index_snapshot **out)
{
    struct tide_index_snapshot *snapshot = tide_mem_new(sizeof(*snapshot));

    if (snapshot == NULL)
        return TIDE_ERR_NO_MEMORY;
    snapshot->index = index;
    snapshot->ref_count = index->ref_count;
    snapshot->series_count = index->series_count;
    snapshot->name_count = index->symbols.name_count;
    snapshot->shape_count = index->symbols.shape_count;
    snapshot->seed = index->symbols.seed;
    snapshot->names = tide_mem_array(snapshot->name_count, sizeof(*snapshot->names));
    snapshot->shapes = tide_mem_array(snapshot->shape_count, sizeof(*snapshot->shapes));
    if (index->dead != NULL)
        snapshot->dead = roaring_bitmap_copy(index->dead);
    if (snapshot->names == NULL || snapshot->shapes == NULL ||
        (index->dead != NULL && snapshot->dead == NULL)) {
        tide_index_snapshot_free(snapshot);
        return TIDE_ERR_NO_MEMORY;
    }
    for (uint32_t id = 0; id < snapshot->name_count; id++)
        snapshot->names[id].value_count = tide__name_at(&index->symbols, id)->value_count;
    *out = snapshot;
    return TIDE_OK;
}

void tide_index_snapshot_free(struct tide_index_snapshot *snapshot)
{
    if (snapshot == NULL)
        return;
    for (uint32_t id = 0; snapshot->names != NULL && id < snapshot->name_count; id++)
        tide_mem_free(snapshot->names[id].values);
    if (snapshot->dead != NULL)
        roaring_bitmap_free(snapshot->dead);
    tide_mem_free(snapshot->names);
    tide_mem_free(snapshot->shapes);
    tide_mem_free(snapshot);
}

/* Returns the first reference from ref on that has a series in the snapshot, or ref_count. */
static uint32_t next_series(const struct tide_index_snapshot *snapshot, uint32_t ref)
{
    const struct tide_index *index = snapshot->index;

    for (; ref < snapshot->ref_count; ref++) {
        if (ref < index->first_added &&
            tide_sparse_next(&index->restored, &ref, sizeof(struct tide__series)) == NULL)
            ref = index->first_added;
        if (snapshot->dead == NULL || !roaring_bitmap_contains(snapshot->dead, ref))
            return ref;
    }
    return snapshot->ref_count;
}

enum tide_err tide_index_snapshot_restrict(struct tide_index_snapshot *snapshot, uint32_t first_key,
                                           uint32_t last_key)
{
    if (snapshot->dead == NULL)
        snapshot->dead = roaring_bitmap_create();
    if (snapshot->dead == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* Keys are random, so no runs remain, unless most references have no series already. */
    if (snapshot->ref_count / 32 <= snapshot->series_count)
        roaring_bitmap_remove_run_compression(snapshot->dead);
    for (uint32_t ref = next_series(snapshot, 0); ref < snapshot->ref_count;
         ref = next_series(snapshot, ref + 1)) {
        const uint32_t key = tide__series_at(snapshot->index, ref)->key;

        if (key < first_key || key > last_key) {
            roaring_bitmap_add(snapshot->dead, ref);
            snapshot->series_count--;
        }
    }
    return TIDE_OK;
}

/* Marks the names, values and shapes that series use, and numbers them. */
static enum tide_err number(struct tide_index_snapshot *snapshot)
{
    for (uint32_t id = 0; id < snapshot->name_count; id++) {
        struct renumbered *name = &snapshot->names[id];

        name->values = tide_mem_array(name->value_count, sizeof(*name->values));
        if (name->values == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    for (uint32_t ref = next_series(snapshot, 0); ref < snapshot->ref_count;
         ref = next_series(snapshot, ref + 1)) {
        struct tide__label_list list = tide__label_list(snapshot->index, ref);

        snapshot->shapes[list.shape] = 1;
        for (uint32_t i = 0; i < list.count; i++)
            snapshot->names[list.name_ids[i]].values[tide__uvarint_read(&list.values)] = 1;
    }
    for (uint32_t id = 0; id < snapshot->name_count; id++) {
        struct renumbered *name = &snapshot->names[id];

        for (uint32_t value = 0; value < name->value_count; value++)
            if (name->values[value] != 0)
                name->values[value] = ++name->used;
        if (name->used > 0)
            name->id = snapshot->names_used++;
    }
    for (uint32_t shape = 0; shape < snapshot->shape_count; shape++)
        if (snapshot->shapes[shape] != 0)
            snapshot->shapes[shape] = ++snapshot->shapes_used;
    return TIDE_OK;
}

static void write_names(struct tide_index_snapshot *snapshot, struct tide_buf *buf, size_t end)
{
    const struct tide__symbols *symbols = &snapshot->index->symbols;

    while (snapshot->next < snapshot->name_count && buf->len < end && !buf->failed) {
        const struct renumbered *name = &snapshot->names[snapshot->next];
        const struct tide__name *record = tide__name_at(symbols, snapshot->next);

        if (name->used > 0 && snapshot->next_value == 0) {
            tide_buf_bytes(buf, record->text);
            tide_buf_uvarint(buf, name->used);
        }
        /* A part never ends between a name and its first value, because the next part would then
         * begin with the name again. */
        while (snapshot->next_value < name->value_count &&
               (buf->len < end || snapshot->next_value == 0) && !buf->failed) {
            if (name->values[snapshot->next_value] != 0)
                tide_buf_bytes(buf, tide__value_text(symbols, record, snapshot->next_value));
            snapshot->next_value++;
        }
        if (snapshot->next_value == name->value_count) {
            snapshot->next_value = 0;
            snapshot->next++;
        }
    }
}

static void write_shapes(struct tide_index_snapshot *snapshot, struct tide_buf *buf, size_t end)
{
    const struct tide__symbols *symbols = &snapshot->index->symbols;

    for (; snapshot->next < snapshot->shape_count && buf->len < end && !buf->failed;
         snapshot->next++) {
        const struct tide__shape *shape = tide__shape_at(symbols, snapshot->next);
        const uint32_t *ids = tide__shape_ids(symbols, shape);

        if (snapshot->shapes[snapshot->next] == 0)
            continue;
        tide_buf_uvarint(buf, shape->count);
        for (uint32_t i = 0; i < shape->count; i++)
            tide_buf_uvarint(buf, snapshot->names[ids[i]].id);
    }
}

static void write_one_series(struct tide_index_snapshot *snapshot, struct tide_buf *buf,
                             uint32_t ref)
{
    struct tide__label_list list = tide__label_list(snapshot->index, ref);
    size_t bytes_max = 4 + ((size_t)list.count + 2) * TIDE__UVARINT32_BYTES_MAX;
    uint8_t *start = tide_buf_reserve(buf, bytes_max);
    uint8_t *at = start;
    uint32_t key = tide__series_at(snapshot->index, ref)->key;

    if (start == NULL)
        return;
    at = tide_store_uvarint(at, ref - snapshot->last_ref);
    for (unsigned shift = 0; shift < 32; shift += 8)
        *at++ = (uint8_t)(key >> shift);
    at = tide_store_uvarint(at, snapshot->shapes[list.shape] - 1);
    for (uint32_t i = 0; i < list.count; i++) {
        const uint32_t *renumbered = snapshot->names[list.name_ids[i]].values;

        at = tide_store_uvarint(at, renumbered[tide__uvarint_read(&list.values)] - 1);
    }
    buf->len += (size_t)(at - start);
    snapshot->last_ref = ref + 1;
}

static void write_series(struct tide_index_snapshot *snapshot, struct tide_buf *buf, size_t end)
{
    snapshot->next = next_series(snapshot, snapshot->next);
    while (snapshot->next < snapshot->ref_count && buf->len < end && !buf->failed) {
        write_one_series(snapshot, buf, snapshot->next);
        snapshot->next = next_series(snapshot, snapshot->next + 1);
    }
}

/* Goes to the next stage if all items of this one have been written. */
static void advance(struct tide_index_snapshot *snapshot, uint32_t count)
{
    if (snapshot->next < count)
        return;
    snapshot->next = 0;
    snapshot->stage++;
}

static enum tide_err write_some(struct tide_index_snapshot *snapshot, struct tide_buf *buf,
                                size_t end)
{
    enum tide_err err;

    switch (snapshot->stage) {
    case STAGE_NUMBER:
        err = number(snapshot);
        if (err != TIDE_OK)
            return err;
        tide_buf_u32(buf, MAGIC);
        tide_buf_byte(buf, VERSION);
        tide_buf_u64(buf, snapshot->seed);
        tide_buf_uvarint(buf, snapshot->names_used);
        snapshot->stage = STAGE_DICTIONARY;
        break;
    case STAGE_DICTIONARY:
        write_names(snapshot, buf, end);
        advance(snapshot, snapshot->name_count);
        if (snapshot->stage == STAGE_SHAPES)
            tide_buf_uvarint(buf, snapshot->shapes_used);
        break;
    case STAGE_SHAPES:
        write_shapes(snapshot, buf, end);
        advance(snapshot, snapshot->shape_count);
        if (snapshot->stage == STAGE_SERIES) {
            tide_buf_uvarint(buf, snapshot->ref_count);
            tide_buf_uvarint(buf, snapshot->series_count);
        }
        break;
    case STAGE_SERIES:
        write_series(snapshot, buf, end);
        advance(snapshot, snapshot->ref_count);
        break;
    case STAGE_DONE:
        break;
    }
    return tide_buf_ok(buf);
}

enum tide_err tide_index_snapshot_next(struct tide_index_snapshot *snapshot, struct tide_buf *buf)
{
    size_t start = buf->len;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && snapshot->stage != STAGE_DONE &&
           buf->len - start < tide_knobs.checkpoint_index_part_bytes)
        err = write_some(snapshot, buf, start + tide_knobs.checkpoint_index_part_bytes);
    if (err != TIDE_OK)
        return err;
    snapshot->crc =
        tide_crc32c(snapshot->crc, (struct tide_slice){buf->ptr + start, buf->len - start});
    if (snapshot->stage != STAGE_DONE)
        return TIDE_OK;
    tide_buf_u32(buf, snapshot->crc);
    err = tide_buf_ok(buf);
    return err == TIDE_OK ? TIDE_END : err;
}

enum tide_err tide_index_write(const struct tide_index *index, struct tide_buf *buf)
{
    struct tide_index_snapshot *snapshot;
    enum tide_err err = tide_index_snapshot_new(index, &snapshot);

    if (err != TIDE_OK)
        return err;
    do
        err = tide_index_snapshot_next(snapshot, buf);
    while (err == TIDE_OK);
    tide_index_snapshot_free(snapshot);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Reading ---- */

struct restore {
    struct tide_reader *reader;
    struct tide_index *index;
    struct tide_diag *diag;
    uint32_t *ids; /* Scratch memory for one shape or series. */
    size_t ids_capacity;
};

static enum tide_err corrupt(const struct restore *r, const char *what)
{
    return tide_diag_err(r->diag, TIDE_ERR_CORRUPT, "index: %s", what);
}

static enum tide_err ids_grow(struct restore *r, size_t count)
{
    void *ids = r->ids;
    enum tide_err err = tide_mem_grow(&ids, &r->ids_capacity, count, sizeof(*r->ids));

    r->ids = ids;
    return err;
}

/* Reads a number that must be below bound. */
static enum tide_err read_below(struct restore *r, uint64_t bound, const char *what, uint32_t *out)
{
    const uint64_t v = tide_get_uvarint(r->reader);

    if (r->reader->failed || v >= bound || v >= TIDE_INDEX_NONE)
        return corrupt(r, what);
    *out = (uint32_t)v;
    return TIDE_OK;
}

static enum tide_err read_count(struct restore *r, size_t item_bytes_min, const char *what,
                                size_t *out)
{
    *out = tide_get_count(r->reader, item_bytes_min);
    if (r->reader->failed || *out >= TIDE_INDEX_NONE)
        return corrupt(r, what);
    return TIDE_OK;
}

static enum tide_err read_values(struct restore *r, struct tide__name *name)
{
    struct tide__symbols *symbols = &r->index->symbols;
    size_t count;
    enum tide_err err = read_count(r, 2, "a name's values are truncated", &count);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_slice text = tide_get_bytes(r->reader);
        uint32_t id;

        if (r->reader->failed)
            return corrupt(r, "a value is truncated");
        if (text.len == 0)
            return corrupt(r, "a value is empty");
        if (tide__value_find(symbols, name, text) != TIDE_INDEX_NONE)
            return corrupt(r, "a value is repeated");
        err = tide__value_add(symbols, name, text, &id);
    }
    return err;
}

static enum tide_err read_dictionary(struct restore *r)
{
    struct tide__symbols *symbols = &r->index->symbols;
    size_t count;
    enum tide_err err = read_count(r, 2, "the names are truncated", &count);

    /* A seed of 0 means "none yet", so adding the next series would replace it and no name would be
     * found any more. */
    if (err == TIDE_OK && count > 0 && symbols->seed == 0)
        return corrupt(r, "the seed is missing");
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_slice text = tide_get_bytes(r->reader);
        uint32_t id;

        if (r->reader->failed)
            return corrupt(r, "a name is truncated");
        if (tide__name_find(symbols, text) != TIDE_INDEX_NONE)
            return corrupt(r, "a name is repeated");
        err = tide__name_add(symbols, text, &id);
        if (err == TIDE_OK)
            err = read_values(r, tide__name_at(symbols, id));
    }
    return err;
}

static enum tide_err read_shape(struct restore *r)
{
    struct tide__symbols *symbols = &r->index->symbols;
    uint32_t id;
    size_t count;
    enum tide_err err = read_count(r, 1, "a shape is truncated", &count);

    if (err == TIDE_OK)
        err = ids_grow(r, count + 1);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = read_below(r, symbols->name_count, "a shape has an unknown name", &r->ids[i]);
        if (err == TIDE_OK && i > 0 &&
            tide_slice_cmp(tide__name_at(symbols, r->ids[i - 1])->text,
                           tide__name_at(symbols, r->ids[i])->text) >= 0)
            return corrupt(r, "the names of a shape are out of order");
    }
    if (err != TIDE_OK)
        return err;
    if (tide__shape_find(symbols, r->ids, count) != TIDE_INDEX_NONE)
        return corrupt(r, "a shape is repeated");
    return tide__shape_add(symbols, r->ids, count, &id);
}

/* Records that the references first … end-1 have no series. */
static enum tide_err skip_refs(struct tide_index *index, uint32_t first, uint32_t end)
{
    if (first == end)
        return TIDE_OK;
    if (index->dead == NULL)
        index->dead = roaring_bitmap_create();
    if (index->dead == NULL)
        return TIDE_ERR_NO_MEMORY;
    roaring_bitmap_add_range(index->dead, first, end);
    return TIDE_OK;
}

static enum tide_err read_one_series(struct restore *r, uint32_t ref_count)
{
    struct tide_index *index = r->index;
    const struct tide__shape *shape;
    const uint32_t *name_ids;
    uint32_t gap = 0, ref, key, shape_id = 0;
    enum tide_err err =
        read_below(r, ref_count - index->ref_count, "a reference is too high", &gap);

    if (err != TIDE_OK)
        return err;
    key = tide_get_u32(r->reader);
    if (r->reader->failed)
        return corrupt(r, "a series is truncated");
    err = read_below(r, index->symbols.shape_count, "a series has an unknown shape", &shape_id);
    if (err != TIDE_OK)
        return err;
    shape = tide__shape_at(&index->symbols, shape_id);
    name_ids = tide__shape_ids(&index->symbols, shape);
    err = ids_grow(r, (size_t)shape->count + 1);
    for (uint32_t i = 0; err == TIDE_OK && i < shape->count; i++)
        err = read_below(r, tide__name_at(&index->symbols, name_ids[i])->value_count,
                         "a series has an unknown value", &r->ids[i]);
    if (err != TIDE_OK)
        return err;
    if (tide__series_find(index, key, shape_id, r->ids) != TIDE_INDEX_NONE)
        return corrupt(r, "a series is repeated");
    ref = index->ref_count + gap;
    err = skip_refs(index, index->ref_count, ref);
    if (err != TIDE_OK)
        return err;
    return tide__series_append(index, ref, key, shape_id, r->ids);
}

static enum tide_err read_series(struct restore *r, uint32_t ref_max)
{
    struct tide_index *index = r->index;
    uint32_t ref_count = 0;
    size_t count = 0;
    enum tide_err err =
        read_below(r, (uint64_t)ref_max + 1, "there are too many references", &ref_count);

    if (err == TIDE_OK && ref_count > TIDE_INDEX_REF_MAX)
        return corrupt(r, "there are too many references");
    index->first_added = ref_count;
    if (err == TIDE_OK)
        err = read_count(r, 6, "the series are truncated", &count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = read_one_series(r, ref_count);
    if (err != TIDE_OK)
        return err;
    err = skip_refs(index, index->ref_count, ref_count);
    index->ref_count = ref_count;
    if (index->dead != NULL) {
        roaring_bitmap_run_optimize(index->dead);
        roaring_bitmap_shrink_to_fit(index->dead);
    }
    return err;
}

static enum tide_err read_all(struct restore *r, uint32_t ref_max)
{
    struct tide_slice whole = r->reader->rest;
    size_t count;
    enum tide_err err;

    if (tide_get_u32(r->reader) != MAGIC)
        return corrupt(r, "not an index");
    if (tide_get_byte(r->reader) != VERSION)
        return corrupt(r, "unknown version");
    r->index->symbols.seed = tide_get_u64(r->reader);
    if (r->reader->failed)
        return corrupt(r, "the seed is truncated");
    err = read_dictionary(r);
    if (err == TIDE_OK)
        err = read_count(r, 1, "the shapes are truncated", &count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = read_shape(r);
    if (err == TIDE_OK)
        err = read_series(r, ref_max);
    if (err != TIDE_OK)
        return err;
    whole.len -= r->reader->rest.len;
    if (tide_get_u32(r->reader) != tide_crc32c(0, whole) || r->reader->failed)
        return corrupt(r, "the checksum does not match");
    return TIDE_OK;
}

enum tide_err tide_index_restore(struct tide_reader *reader, uint32_t ref_max,
                                 struct tide_index **out, struct tide_diag *diag)
{
    struct restore r = {.reader = reader, .diag = diag};
    struct tide_reader before = *reader;
    enum tide_err err = tide_index_new(&r.index);

    if (err != TIDE_OK)
        return err;
    err = read_all(&r, ref_max);
    tide_mem_free(r.ids);
    if (err == TIDE_ERR_LIMIT)
        err = corrupt(&r, "it has more data than an index can hold");
    if (err != TIDE_OK) {
        *reader = before;
        tide_index_unref(r.index);
        return err;
    }
    *out = r.index;
    return TIDE_OK;
}

/* ---- Packing ---- */

enum tide_err tide_index_snapshot_copy(struct tide_index_snapshot *snapshot,
                                       struct tide_index **out)
{
    struct tide_buf buf = {0};
    enum tide_err err;

    do
        err = tide_index_snapshot_next(snapshot, &buf);
    while (err == TIDE_OK);
    if (err == TIDE_END) {
        struct tide_reader reader = {.rest = tide_buf_view(&buf)};

        err = tide_index_restore(&reader, TIDE_INDEX_REF_MAX, out, NULL);
        TIDE_ASSERT(err != TIDE_ERR_CORRUPT);
    }
    tide_buf_deinit(&buf);
    return err;
}

enum tide_err tide_index_compact(const struct tide_index *index, struct tide_index **out)
{
    struct tide_index_snapshot *snapshot;
    enum tide_err err = tide_index_snapshot_new(index, &snapshot);

    if (err != TIDE_OK)
        return err;
    err = tide_index_snapshot_copy(snapshot, out);
    tide_index_snapshot_free(snapshot);
    return err;
}

enum tide_err tide_index_new_after(const struct tide_index *index, struct tide_index **out)
{
    struct tide_index *empty = NULL;
    enum tide_err err = tide_index_new(&empty);

    if (err == TIDE_OK)
        err = skip_refs(empty, 0, index->ref_count);
    if (err != TIDE_OK) {
        tide_index_unref(empty);
        return err;
    }
    empty->symbols.seed = index->symbols.seed;
    empty->ref_count = index->ref_count;
    empty->first_added = index->ref_count;
    *out = empty;
    return TIDE_OK;
}
