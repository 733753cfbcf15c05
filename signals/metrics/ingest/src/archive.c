/* Samples in the WAL archive (docs/format/wal-archive.md).
 *
 * A record is a push in which every series is a reference. It has the samples that the head has
 * stored: no rejected ones, and the sums of deltas in place of the deltas. So a replay depends
 * neither on limits nor on what came before it. Most pushes are such records as they are.
 *
 * A definition gives the labels of a reference. A replay looks these up in its own head, and from
 * then on only translates references. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/codec/compression.h"
#include "tide/signal/archive_ops.h"

/* In place of a reference: the item is left out. No push has so many new series. */
#define LEFT_OUT UINT32_MAX
/* A record may be as large as a push, and a replay adds labels to it. So it begins another push at
 * this size. */
#define IMPORTED_BYTES_MAX (TIDE_PUSH_BYTES_MAX / 8)

/* ---- Copying a push ---- */

enum item_part { ITEM_SAMPLE, ITEM_EXEMPLAR };

/* Decides about each item of a push that is copied. */
struct translator {
    void *context;
    /* Returns the reference that an item has in the copy, or LEFT_OUT. `index` is that of a sample
     * or histogram, as in struct tide_push_reject. */
    uint32_t (*translate)(void *context, enum item_part part, uint32_t index, uint32_t ref,
                          int64_t ts_ms);
};

/* Where the items of an HA replica begin or end in a push. */
struct places {
    uint32_t sample, histogram, exemplar;
};

static void copy_items(const struct tide_push *push, struct places first, struct places end,
                       const struct translator *t, struct tide_push_builder *out)
{
    for (uint32_t i = first.sample; i < end.sample; i++) {
        const uint32_t ref =
            t->translate(t->context, ITEM_SAMPLE, i, push->refs[i], push->times_ms[i]);

        if (ref == LEFT_OUT)
            continue;
        tide_push_add_sample(out, ref, push->times_ms[i], push->bits[i]);
        if (push->starts_ms != NULL && push->starts_ms[i] != 0)
            tide_push_start(out, push->starts_ms[i]);
    }
    for (uint32_t i = first.histogram; i < end.histogram; i++) {
        const int64_t ts_ms = push->histogram_times_ms[i];
        const uint32_t ref = t->translate(t->context, ITEM_SAMPLE, push->sample_count + i,
                                          push->histogram_refs[i], ts_ms);

        if (ref == LEFT_OUT)
            continue;
        tide_push_add_encoded_histogram(out, ref, ts_ms, push->histograms[i]);
        if (push->histogram_starts_ms != NULL && push->histogram_starts_ms[i] != 0)
            tide_push_histogram_start(out, push->histogram_starts_ms[i]);
    }
    for (uint32_t i = first.exemplar; i < end.exemplar; i++) {
        const struct tide_push_exemplar *item = &push->exemplars[i];
        const uint32_t ref =
            t->translate(t->context, ITEM_EXEMPLAR, i, item->ref, item->exemplar.ts_ms);

        if (ref != LEFT_OUT)
            tide_push_add_exemplar(out, ref, &item->exemplar);
    }
}

/* Adds the samples, histograms and exemplars of a push to a builder, each with its HA replica. */
static void copy_push(const struct tide_push *push, const struct translator *translator,
                      struct tide_push_builder *out)
{
    struct places first = {0, 0, 0};

    out->results = push->results;
    out->replaces = push->replaces;
    out->raises = push->raises;
    out->generated = push->generated;
    for (uint32_t i = 0; i < push->ha_replica_count; i++) {
        const struct tide_push_ha_replica *replica = &push->ha_replicas[i];
        const struct places end = {replica->first_sample, replica->first_histogram,
                                   replica->first_exemplar};

        copy_items(push, first, end, translator, out);
        tide_push_ha_replica(out, replica->cluster, replica->replica);
        first = end;
    }
    copy_items(push, first,
               (struct places){push->sample_count, push->histogram_count, push->exemplar_count},
               translator, out);
}

/* ---- Recording ---- */

/* Implements translator.translate for the sum of a delta; context is its reference. */
static uint32_t translate_sum(void *ref, enum item_part part, uint32_t index, uint32_t sent,
                              int64_t ts_ms)
{
    (void)part, (void)index, (void)sent, (void)ts_ms;
    return *(const uint32_t *)ref;
}

void tide__record_sum(struct applier *applier, uint32_t ref, const struct tide_push *sum)
{
    struct tide_push copy = *sum;

    copy.refs = copy.histogram_refs = &ref;
    if (applier->is_archived)
        copy_push(&copy, &(struct translator){&ref, translate_sum}, &applier->record);
}

void tide__record_skip(struct applier *applier, uint32_t index)
{
    if (applier->is_archived)
        tide_buf_add(&applier->skipped_indexes, &index, sizeof(index));
}

struct recording {
    const struct applier *applier;
    const bool *is_left_out; /* For each sample and histogram. */
};

/* Implements translator.translate. */
static uint32_t translate_applied(void *context, enum item_part part, uint32_t index, uint32_t ref,
                                  int64_t ts_ms)
{
    const struct recording *recording = context;
    const uint32_t *new_refs = (const uint32_t *)(const void *)recording->applier->new_refs.ptr;

    (void)ts_ms;
    if (part == ITEM_SAMPLE && recording->is_left_out[index])
        return LEFT_OUT;
    if ((ref & TIDE_PUSH_NEW) != 0)
        ref = new_refs[ref & ~TIDE_PUSH_NEW];
    return ref == TIDE_PUSH_NEW ? LEFT_OUT : ref;
}

/* Returns for each sample and histogram whether its record lacks it, or NULL if there is no memory.
 */
static const bool *find_left_out(struct applier *applier)
{
    const struct tide_push *push = &applier->push;
    const size_t count = (size_t)push->sample_count + push->histogram_count;
    const uint32_t *skipped = (const uint32_t *)(const void *)applier->skipped_indexes.ptr;
    bool *is_left_out = tide_arena_alloc(applier->arena, count + 1);

    if (is_left_out == NULL || applier->skipped_indexes.failed)
        return NULL;
    memset(is_left_out, push->deltas, count); /* Their sums are in the record already. */
    for (size_t i = 0; i < applier->skipped_indexes.len / sizeof(*skipped); i++)
        is_left_out[skipped[i]] = true;
    /* With TIDE_ERR_EXISTS, a sample that replaces another one is stored all the same. */
    for (size_t i = 0; i < applier->rejects.count; i++)
        if (applier->rejects.items[i].why != TIDE_ERR_EXISTS)
            is_left_out[applier->rejects.items[i].index] = true;
    return is_left_out;
}

static void record(void *context, const struct tide_apply *apply, struct tide_buf *out)
{
    struct applier *applier = context;
    const struct tide_push *push = &applier->push;
    struct tide_push_builder *builder = &applier->record;
    struct recording recording = {.applier = applier};

    if (push->states != NULL) /* The backup that has them can be restored again. */
        return;
    if (push->series_count == 0 && applier->rejects.count == 0 && !push->deltas &&
        applier->skipped_indexes.len == 0 && !applier->skipped_indexes.failed) {
        tide_buf_slice(out, apply->push);
        return;
    }
    recording.is_left_out = find_left_out(applier);
    if (recording.is_left_out != NULL)
        copy_push(push, &(struct translator){&recording, translate_applied}, builder);
    for (uint32_t i = 0; i < push->metadata_count; i++)
        tide_push_add_metadata(builder, &push->metadata[i]);
    if (recording.is_left_out == NULL ||
        (!tide_push_builder_empty(builder) &&
         tide_push_encode(builder, push->tenant, push->now_ms, out) != TIDE_OK))
        out->failed = true;
    tide_push_builder_deinit(builder);
}

/* ---- Exporting ---- */

/* An item of the dictionary of an upload has a bit for each of so many references. The bit says
 * that the period has the definition. */
#define REFS_PER_ITEM 64u

/* Returns whether the period has the definition of a number. This runs for each sample. */
static inline bool is_defined(const struct tide_archive_dictionary *dictionary, uint32_t number)
{
    const uint64_t *bits =
        tide_sparse_find(&dictionary->items, number / REFS_PER_ITEM, sizeof(*bits));

    return bits != NULL && (*bits >> number % REFS_PER_ITEM & 1) != 0;
}

/* Writes the definition of a number. A series that is gone gets no labels: it was deleted, or
 * flushed. */
static enum tide_err write_definition(struct tide_record_export *request, uint32_t number)
{
    const struct tenant *tenant = request->head;
    struct tide_labels labels = {.count = 0};
    enum tide_err err = TIDE_ERR_NOT_FOUND;
    uint64_t *bits;

    if (tenant != NULL)
        err = tide_head_labels(tenant->head, number, request->arena, &labels);
    if (err != TIDE_OK && err != TIDE_ERR_NOT_FOUND)
        return err;
    tide_buf_uvarint(request->definitions, number);
    tide_labels_pack(labels, request->definitions);
    err = tide_sparse_add(&request->dictionary->items, number / REFS_PER_ITEM, sizeof(*bits),
                          (void **)&bits);
    if (err == TIDE_OK)
        *bits |= UINT64_C(1) << number % REFS_PER_ITEM;
    return err;
}

/* Writes the definition of a reference, unless the period has it. */
static inline enum tide_err define_ref(struct tide_record_export *request, uint32_t ref)
{
    const uint32_t number = ref - request->dictionary->ref_base;

    if (number >= TIDE_PUSH_NEW || is_defined(request->dictionary, number))
        return TIDE_OK;
    return write_definition(request, number);
}

static enum tide_err export_column(struct tide_record_export *request, const uint32_t *refs,
                                   const int64_t *times_ms, uint32_t count)
{
    int64_t min_ms = request->min_ms, max_ms = request->max_ms;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        min_ms = tide_min_i64(min_ms, times_ms[i]);
        max_ms = tide_max_i64(max_ms, times_ms[i]);
        err = define_ref(request, refs[i]);
    }
    request->min_ms = min_ms;
    request->max_ms = max_ms;
    return err;
}

static enum tide_err export_record(void *context, struct tide_record_export *request)
{
    struct tide_push push;
    enum tide_err err = tide_push_decode(request->record, request->arena, &push);

    (void)context;
    request->min_ms = INT64_MAX;
    request->max_ms = INT64_MIN;
    if (err == TIDE_OK)
        err = export_column(request, push.refs, push.times_ms, push.sample_count);
    if (err == TIDE_OK)
        err = export_column(request, push.histogram_refs, push.histogram_times_ms,
                            push.histogram_count);
    /* An exemplar may have any time, and must not keep a segment for that long. */
    for (uint32_t i = 0; err == TIDE_OK && i < push.exemplar_count; i++)
        err = define_ref(request, push.exemplars[i].ref);
    return err == TIDE_OK ? tide_buf_ok(request->definitions) : err;
}

/* ---- Importing ---- */

/* A replay keeps the labels of a whole period, and needs most of them only once. So definitions are
 * compressed in groups of about this size. Neighbours come from one target, and differ little. */
#define GROUP_BYTES 8192u
/* In place of an offset: the series was gone, and has no labels. */
#define GONE UINT32_MAX

/* An item of the dictionary of a replay. */
struct definition {
    const struct tide_slice *group;
    uint32_t offset; /* That of its packed labels in the group. */
    uint32_t key;
    uint32_t found_ref; /* One more than its last known reference in the new shard; 0: none. */
    uint32_t added_ref; /* Its reference in the push that is being made, if that has its labels. */
};

/* A group stays empty if there was no memory for it. */
static bool has_group(const struct definition *definition)
{
    return definition != NULL && definition->group != NULL && definition->group->len > 0;
}

struct defining {
    struct tide_archive_dictionary *dictionary;
    struct tide_slice tenant;
    uint64_t identity_seed;
    struct tide_reader reader;
    struct tide_arena *arena; /* For one definition at a time. */
    const uint8_t *start;     /* That of the current group. */
    struct tide_slice *group; /* NULL while the dictionary has all of its definitions. */
};

static enum tide_err define_next(struct defining *d)
{
    const uint32_t number = (uint32_t)tide_get_uvarint_max(&d->reader, TIDE_PUSH_NEW - 1);
    const uint8_t *packed = d->reader.rest.ptr;
    struct definition *definition;
    struct tide_labels labels;
    enum tide_err err;

    tide_arena_reuse(d->arena);
    err = tide_labels_unpack(&d->reader, d->arena, &labels);
    if (err == TIDE_OK &&
        (d->reader.failed || (labels.count > 0 && !tide_push_labels_are_valid(labels))))
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err = tide_sparse_add(&d->dictionary->items, number, sizeof(*definition),
                              (void **)&definition);
    if (err != TIDE_OK || has_group(definition))
        return err;
    if (d->group == NULL)
        d->group = tide_arena_new_array(d->dictionary->arena, 1, sizeof(*d->group));
    if (d->group == NULL)
        return TIDE_ERR_NO_MEMORY;
    definition->group = d->group;
    definition->offset = labels.count == 0 ? GONE : (uint32_t)(packed - d->start);
    definition->key = tide_identity_key(tide_labels_identity(d->tenant, labels, d->identity_seed));
    return TIDE_OK;
}

static enum tide_err define_group(struct defining *d)
{
    struct tide_buf compressed = {0};
    size_t bytes = 0;
    enum tide_err err = TIDE_OK;

    d->start = d->reader.rest.ptr;
    d->group = NULL;
    while (d->reader.rest.len > 0 && bytes < GROUP_BYTES && (err = define_next(d)) == TIDE_OK)
        bytes = (size_t)(d->reader.rest.ptr - d->start);
    if (d->group == NULL)
        return err;
    if (tide_write_compress((struct tide_slice){d->start, bytes}, &compressed) == TIDE_OK)
        *d->group = tide_arena_copy(d->dictionary->arena, tide_buf_view(&compressed));
    tide_buf_deinit(&compressed);
    if (d->group->ptr != NULL)
        return err;
    d->group->len = 0;
    return TIDE_ERR_NO_MEMORY;
}

static enum tide_err define(void *context, struct tide_archive_dictionary *dictionary,
                            struct tide_slice tenant, struct tide_slice definitions)
{
    const struct ingest *ingest = context;
    struct defining d = {.dictionary = dictionary,
                         .tenant = tenant,
                         .identity_seed = ingest->identity_seed,
                         .reader = tide_reader(definitions),
                         .arena = tide_arena_new(0)};
    enum tide_err err = d.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && d.reader.rest.len > 0)
        err = define_group(&d);
    tide_arena_free(d.arena);
    return err;
}

struct importing {
    struct tide_record_import *request;
    struct tide_slice tenant;
    uint64_t identity_seed;
    const struct tide_slice *group; /* The last one that was needed, */
    struct tide_buf definitions;    /* and its content. */
    struct tide_push_builder builder;
    struct tide_buf added; /* Pointers to the definitions with an added_ref. */
    uint64_t item_count;   /* Those that have been looked at. */
    uint64_t end_item;     /* The first one for which the push has no room, or 0. */
    enum tide_err err;
};

/* The labels are valid until the next call. Returns false, and sets the error, if they cannot be
 * read. */
static bool unpack(struct importing *importing, const struct definition *definition,
                   struct tide_labels *out)
{
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(has_group(definition) && definition->offset != GONE);
    if (importing->group != definition->group) {
        tide_buf_reset(&importing->definitions);
        err = tide_write_decompress(TIDE_ENCODING_SNAPPY, *definition->group, SIZE_MAX,
                                    &importing->definitions, NULL);
        importing->group = err == TIDE_OK ? definition->group : NULL;
    }
    if (err == TIDE_OK) {
        TIDE_ASSERT(definition->offset < importing->definitions.len);
        struct tide_reader r =
            tide_reader((struct tide_slice){importing->definitions.ptr + definition->offset,
                                            importing->definitions.len - definition->offset});

        err = tide_labels_unpack(&r, importing->request->arena, out);
    }
    if (err != TIDE_OK)
        importing->err = err;
    return err == TIDE_OK;
}

static bool is_deleted(struct importing *importing, const struct definition *definition,
                       int64_t ts_ms)
{
    const struct tide_record_import *request = importing->request;
    struct tide_labels labels = {.count = 0};

    for (size_t i = 0; i < request->tombstone_count; i++) {
        const struct tide_tombstone *t = request->tombstones[i];

        if (ts_ms < t->min_ms || ts_ms > t->max_ms)
            continue;
        if (labels.count == 0 && !unpack(importing, definition, &labels))
            return true;
        if (tide_matchers_match(t->matchers, t->matcher_count, labels))
            return true;
    }
    return false;
}

/* Returns the reference of a series in the new push, and adds its labels if the head lacks it. */
static uint32_t find_or_add(struct importing *importing, struct definition *definition)
{
    const struct tide_record_import *request = importing->request;
    const struct tenant *tenant = request->head;
    struct tide_push_series series = {.labels.count = 0};
    uint32_t ref = TIDE_PUSH_NEW;

    if (definition->found_ref != 0 && !request->distrusts_refs)
        return definition->found_ref - 1;
    definition->found_ref = 0;
    if (definition->added_ref != 0)
        return definition->added_ref;
    if (!unpack(importing, definition, &series.labels))
        return LEFT_OUT;
    series.identity =
        tide_labels_identity(importing->tenant, series.labels, importing->identity_seed);
    if (tenant != NULL)
        tide_head_find_all(tenant->head, &series, 1, &ref);
    /* The series might be removed before the push is applied, so a second try sends its labels. */
    if (ref != TIDE_PUSH_NEW && !request->distrusts_refs) {
        definition->found_ref = request->ref_base + ref + 1;
        return request->ref_base + ref;
    }
    ref = TIDE_PUSH_NEW | tide_push_add_series(&importing->builder, series.identity, series.labels);
    tide_buf_add(&importing->added, &definition, sizeof(struct definition *));
    if (!importing->added.failed)
        definition->added_ref = ref;
    return ref;
}

/* Counts an item of the record. Returns whether it belongs into the push that is being made. */
static bool takes_next_item(struct importing *importing)
{
    const struct tide_push_builder *b = &importing->builder;
    const uint64_t item = importing->item_count++;
    const size_t bytes = b->series.len + b->refs.len + b->times.len + b->values.len +
                         b->histogram_refs.len + b->histogram_times.len + b->histograms.len +
                         b->exemplars.len + b->metadata.len;

    if (importing->end_item == 0 && bytes >= IMPORTED_BYTES_MAX)
        importing->end_item = item;
    return item >= importing->request->next_item && importing->end_item == 0;
}

/* Implements translator.translate. */
static uint32_t translate_archived(void *context, enum item_part part, uint32_t index, uint32_t ref,
                                   int64_t ts_ms)
{
    struct importing *importing = context;
    struct tide_record_import *request = importing->request;
    struct definition *definition;

    (void)index;
    if (!takes_next_item(importing) || ts_ms < request->from_ms)
        return LEFT_OUT;
    definition = tide_sparse_find(&request->dictionary->items, ref - request->dictionary->ref_base,
                                  sizeof(*definition));
    if (!has_group(definition)) {
        request->undefined_items += part == ITEM_SAMPLE;
        return LEFT_OUT;
    }
    if (definition->offset == GONE || !tide_keys_have(request->keys, definition->key) ||
        is_deleted(importing, definition, ts_ms))
        return LEFT_OUT;
    return find_or_add(importing, definition);
}

static enum tide_err import_record(void *context, struct tide_record_import *request)
{
    const struct ingest *ingest = context;
    struct importing importing = {.request = request, .identity_seed = ingest->identity_seed};
    struct tide_push push;
    enum tide_err err = tide_push_decode(request->record, request->arena, &push);

    if (err != TIDE_OK)
        return err;
    if (push.series_count > 0 || push.deltas)
        return TIDE_ERR_CORRUPT;
    importing.tenant = push.tenant;
    copy_push(&push, &(struct translator){&importing, translate_archived}, &importing.builder);
    tide_buf_deinit(&importing.definitions);
    for (size_t at = 0; at < importing.added.len; at += sizeof(struct definition *))
        (*(struct definition **)(void *)(importing.added.ptr + at))->added_ref = 0;
    tide_buf_deinit(&importing.added);
    for (uint32_t i = 0; i < push.metadata_count; i++)
        if (takes_next_item(&importing) &&
            tide_keys_have(request->keys,
                           tide__metadata_key(context, push.tenant, push.metadata[i].metric)))
            tide_push_add_metadata(&importing.builder, &push.metadata[i]);
    request->next_item = importing.end_item;
    /* Revisions make the order irrelevant, but pushes of format level 9 have none. */
    request->overwrites =
        push.replaces && !push.raises && push.starts_ms == NULL && push.histogram_starts_ms == NULL;
    err = importing.err;
    if (err == TIDE_OK && !tide_push_builder_empty(&importing.builder))
        err = tide_push_encode(&importing.builder, push.tenant, request->clock_ms, request->push);
    tide_push_builder_deinit(&importing.builder);
    return err;
}

const struct tide_archive_ops tide__archive_ops = {
    .record = record,
    .export_record = export_record,
    .define = define,
    .import_record = import_record,
};
