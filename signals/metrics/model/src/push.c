/* Encodes and decodes pushes. Every sample passes through here, so whole columns are copied at
 * once. Layout: docs/format/push.md. */
#include "tide/model/push.h"

#include "push_columns_private.h"

#include "tide/base/assert.h"
#include "tide/base/format.h"

/* Tests have a kind that follows the last one: the same bytes under another number. */
#define KIND_NEXT (TIDE_PUSH_KIND_LAST + 1)

/* The parts of a push, one bit each. */
enum {
    PART_SERIES = 1,
    PART_SAMPLES = 2,
    PART_EXEMPLARS = 4,
    PART_METADATA = 8,
    PART_HISTOGRAMS = 16,
    PART_STARTS = 32,
    PART_RULES_0_2 = 128, /* From format level 7 on. In a push of deltas, it has their ids. */
    PARTS_ALL = PART_SERIES | PART_SAMPLES | PART_EXEMPLARS | PART_METADATA | PART_HISTOGRAMS |
                PART_STARTS | PART_RULES_0_2,
    PART_HA_REPLICAS = 64 /* Only in the kinds that name HA replicas. */
};

/* Smallest encoded size of an item, to check a count before memory is spent on it. Samples may take
 * less than a byte; they are limited by the memory that a push may decode to. */
#define SERIES_BYTES_MIN (8 + 8 + 1)
#define SAMPLES_MAX (TIDE_PUSH_DECODED_BYTES_MAX / (sizeof(uint32_t) + 2 * sizeof(uint64_t)))
#define HISTOGRAM_BYTES_MIN 1
#define EXEMPLAR_BYTES_MIN (4 + 1 + 1 + 8)
#define METADATA_BYTES_MIN (1 + 1 + 1 + 1)
#define HA_REPLICA_BYTES_MIN (1 + 1 + 4 + 4 + 4)

/* Maximum number of labels of a series, and maximum bytes of a name or a value. */
#define LABELS_MAX 1024u
#define LABEL_BYTES_MAX 65535u

/* ---- Builder ---- */

bool tide_push_text_is_valid(struct tide_slice text)
{
    return text.len <= LABEL_BYTES_MAX && tide_slice_is_utf8(text);
}

bool tide_push_labels_are_valid(struct tide_labels labels)
{
    if (labels.count > LABELS_MAX)
        return false;
    for (size_t i = 0; i < labels.count; i++) {
        const struct tide_label *label = &labels.pairs[i];

        if (label->name.len == 0 || label->value.len == 0 ||
            !tide_push_text_is_valid(label->name) || !tide_push_text_is_valid(label->value) ||
            (i > 0 && tide_slice_cmp(labels.pairs[i - 1].name, label->name) >= 0))
            return false;
    }
    return true;
}

uint32_t tide_push_add_series(struct tide_push_builder *b, struct tide_hash128 identity,
                              struct tide_labels labels)
{
    tide_buf_u64(&b->series, identity.hi);
    tide_buf_u64(&b->series, identity.lo);
    tide_labels_pack(labels, &b->series);
    b->decoded_bytes += sizeof(struct tide_push_series) + labels.count * sizeof(struct tide_label);
    TIDE_ASSERT(b->series_count < TIDE_PUSH_NEW - 1);
    return b->series_count++;
}

static void add_histogram_row(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms)
{
    tide_push_column_add(&b->histogram_refs, &ref, sizeof(ref));
    tide_push_column_add(&b->histogram_times, &ts_ms, sizeof(ts_ms));
    TIDE_ASSERT(b->histogram_count < UINT32_MAX - b->sample_count);
    b->histogram_count++;
}

void tide_push_add_histogram(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms,
                             const struct tide_histogram *h)
{
    add_histogram_row(b, ref, ts_ms);
    tide_histogram_encode(h, &b->histograms);
}

void tide_push_add_encoded_histogram(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms,
                                     struct tide_slice histogram)
{
    add_histogram_row(b, ref, ts_ms);
    tide_buf_slice(&b->histograms, histogram);
}

/* Sets item count-1 of a column that may omit zeros at its end. */
static void start_set(struct tide_buf *starts, uint32_t count, int64_t start_ms)
{
    const int64_t none = 0;

    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(starts->len < count * sizeof(none) || starts->failed);
    while (!starts->failed && starts->len < (count - 1) * sizeof(none))
        tide_push_column_add(starts, &none, sizeof(none));
    tide_push_column_add(starts, &start_ms, sizeof(start_ms));
}

void tide_push_start(struct tide_push_builder *b, int64_t start_ms)
{
    start_set(&b->starts, b->sample_count, start_ms);
}

void tide_push_histogram_start(struct tide_push_builder *b, int64_t start_ms)
{
    start_set(&b->histogram_starts, b->histogram_count, start_ms);
}

void tide_push_add_exemplar(struct tide_push_builder *b, uint32_t ref,
                            const struct tide_exemplar *e)
{
    tide_buf_u32(&b->exemplars, ref);
    tide_labels_pack(e->labels, &b->exemplars);
    tide_buf_varint(&b->exemplars, e->ts_ms);
    tide_buf_u64(&b->exemplars, e->bits);
    b->decoded_bytes +=
        sizeof(struct tide_push_exemplar) + e->labels.count * sizeof(struct tide_label);
    b->exemplar_count++;
}

void tide_push_add_metadata(struct tide_push_builder *b, const struct tide_metadata *m)
{
    tide_buf_bytes(&b->metadata, m->metric);
    tide_buf_byte(&b->metadata, (uint8_t)m->kind);
    tide_buf_bytes(&b->metadata, m->help);
    tide_buf_bytes(&b->metadata, m->unit);
    b->decoded_bytes += sizeof(*m);
    b->metadata_count++;
}

/* Returns whether the last HA replica has these names. */
static bool is_last_ha_replica(const struct tide_push_builder *b, struct tide_slice cluster,
                               struct tide_slice replica)
{
    struct tide_reader r = tide_reader((struct tide_slice){
        b->ha_replicas.ptr + b->last_ha_replica, b->ha_replicas.len - b->last_ha_replica});

    return tide_slice_eq(tide_get_bytes(&r), cluster) && tide_slice_eq(tide_get_bytes(&r), replica);
}

void tide_push_ha_replica(struct tide_push_builder *b, struct tide_slice cluster,
                          struct tide_slice replica)
{
    if (b->ha_replica_count == 0 ? replica.len == 0 : is_last_ha_replica(b, cluster, replica))
        return;
    b->last_ha_replica = b->ha_replicas.len;
    tide_buf_bytes(&b->ha_replicas, cluster);
    tide_buf_bytes(&b->ha_replicas, replica);
    tide_buf_u32(&b->ha_replicas, b->sample_count);
    tide_buf_u32(&b->ha_replicas, b->histogram_count);
    tide_buf_u32(&b->ha_replicas, b->exemplar_count);
    b->decoded_bytes += sizeof(struct tide_push_ha_replica);
    b->ha_replica_count++;
}

bool tide_push_builder_empty(const struct tide_push_builder *b)
{
    return b->series_count == 0 && b->sample_count == 0 && b->histogram_count == 0 &&
           b->exemplar_count == 0 && b->metadata_count == 0;
}

static bool has_starts(const struct tide_push_builder *b)
{
    return b->starts.len > 0 || b->histogram_starts.len > 0;
}

bool tide_push_builder_fits(const struct tide_push_builder *b)
{
    const size_t encoded =
        b->series.len + b->refs.len + b->values.len + b->histogram_refs.len + b->histograms.len +
        b->exemplars.len + b->ha_replicas.len +
        b->metadata.len; /* Timestamps are not included: their size is known after encoding. */
    const size_t decoded = b->decoded_bytes + b->refs.len + b->times.len + b->values.len +
                           b->histogram_refs.len + b->histogram_times.len +
                           b->histogram_count * sizeof(struct tide_slice) +
                           (has_starts(b) ? b->times.len + b->histogram_times.len : 0);

    return encoded <= TIDE_PUSH_BYTES_MAX && decoded <= TIDE_PUSH_DECODED_BYTES_MAX;
}

void tide_push_builder_reset(struct tide_push_builder *b)
{
    tide_buf_reset(&b->series);

    tide_buf_reset(&b->refs);
    tide_buf_reset(&b->times);
    tide_buf_reset(&b->values);
    tide_buf_reset(&b->starts);
    tide_buf_reset(&b->histogram_refs);
    tide_buf_reset(&b->histogram_times);
    tide_buf_reset(&b->histogram_starts);
    tide_buf_reset(&b->histograms);

    tide_buf_reset(&b->exemplars);
    tide_buf_reset(&b->metadata);
    tide_buf_reset(&b->ha_replicas);
    b->ha_replica_count = 0;
    b->series_count = 0;
    b->sample_count = 0;
    b->histogram_count = 0;
    b->exemplar_count = 0;
    b->metadata_count = 0;
    b->decoded_bytes = 0;
}

void tide_push_builder_deinit(struct tide_push_builder *b)
{
    tide_buf_deinit(&b->series);

    tide_buf_deinit(&b->refs);
    tide_buf_deinit(&b->times);
    tide_buf_deinit(&b->values);
    tide_buf_deinit(&b->starts);
    tide_buf_deinit(&b->histogram_refs);
    tide_buf_deinit(&b->histogram_times);
    tide_buf_deinit(&b->histogram_starts);
    tide_buf_deinit(&b->histograms);

    tide_buf_deinit(&b->exemplars);
    tide_buf_deinit(&b->metadata);
    tide_buf_deinit(&b->ha_replicas);
    *b = (struct tide_push_builder){0};
}

/* ---- Encoding ---- */

/* Appends the start timestamps of count samples: how many follow, then these. Zeros at the end are
 * omitted. */
static void encode_starts(const struct tide_buf *starts, uint32_t count, struct tide_buf *out)
{
    uint32_t start_count = (uint32_t)(starts->len / sizeof(int64_t));

    TIDE_ASSERT(start_count <= count);
    tide_buf_uvarint(out, start_count);
    if (start_count > 0)
        tide__push_times_encode(starts, start_count, out);
}

static uint8_t parts_of(const struct tide_push_builder *b)
{
    unsigned parts = 0;

    parts |= b->series_count > 0 ? PART_SERIES : 0u;
    parts |= b->sample_count > 0 ? PART_SAMPLES : 0u;
    parts |= b->exemplar_count > 0 ? PART_EXEMPLARS : 0u;
    parts |= b->metadata_count > 0 ? PART_METADATA : 0u;
    parts |= b->histogram_count > 0 ? PART_HISTOGRAMS : 0u;
    parts |= has_starts(b) ? PART_STARTS : 0u;
    parts |= b->ha_replica_count > 0 ? PART_HA_REPLICAS : 0u;
    if ((parts & (PART_EXEMPLARS | PART_HA_REPLICAS)) != 0)
        parts |= PART_RULES_0_2;
    return (uint8_t)parts;
}

/* Appends a part whose items are already packed. */
static void encode_packed(struct tide_buf *out, uint32_t count, const struct tide_buf *packed)
{
    if (count == 0)
        return;
    tide_buf_uvarint(out, count);
    tide_buf_slice(out, tide_buf_view(packed));
}

static uint8_t kind_of(const struct tide_push_builder *b)
{

    if (b->generated)
        return TIDE_PUSH_GENERATED;
    if (b->raises)
        return TIDE_PUSH_RAISES;
    if (b->replaces)
        return TIDE_PUSH_REPLACES;
    if (b->results)
        return TIDE_PUSH_RULE_RESULTS;
    if (b->ha_replica_count > 0)
        return TIDE_PUSH_HA_KEPT;
    if (b->scraped)
        return TIDE_PUSH_SCRAPED;
    return tide_format() > TIDE_FORMAT_LAST ? KIND_NEXT : TIDE_PUSH_SAMPLES;
}

enum tide_err tide_push_encode(const struct tide_push_builder *b, struct tide_slice tenant,
                               int64_t now_ms, struct tide_buf *out)
{
    const uint8_t parts = parts_of(b);
    size_t start = out->len;

    if (b->series.failed || b->refs.failed || b->times.failed || b->values.failed ||
        b->histogram_refs.failed || b->histogram_times.failed || b->histograms.failed ||
        b->starts.failed || b->histogram_starts.failed || b->exemplars.failed ||
        b->metadata.failed || b->ha_replicas.failed)
        return TIDE_ERR_NO_MEMORY;
    if (!tide_push_builder_fits(b))
        return TIDE_ERR_TOO_LARGE;
    /* One allocation is nearly always enough: values save about as much as timestamps take. */
    if (tide_buf_reserve(out, 64 + tenant.len + b->series.len + b->refs.len + b->values.len +
                                  b->histogram_refs.len + b->histograms.len + b->exemplars.len +
                                  b->metadata.len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_byte(out, kind_of(b));
    tide_buf_byte(out, parts);
    tide_buf_bytes(out, tenant);
    tide_buf_varint(out, now_ms);
    encode_packed(out, b->series_count, &b->series);

    if (b->sample_count > 0) {
        tide_buf_uvarint(out, b->sample_count);
        tide__push_refs_encode(&b->refs, b->sample_count, out);
        tide__push_times_encode(&b->times, b->sample_count, out);
        tide__push_values_encode(&b->values, b->sample_count, out);
    }
    encode_packed(out, b->exemplar_count, &b->exemplars);
    encode_packed(out, b->metadata_count, &b->metadata);
    if (b->histogram_count > 0) {
        tide_buf_uvarint(out, b->histogram_count);
        tide__push_refs_encode(&b->histogram_refs, b->histogram_count, out);
        tide__push_times_encode(&b->histogram_times, b->histogram_count, out);
        tide_buf_slice(out, tide_buf_view(&b->histograms));
    }
    if (has_starts(b)) {
        encode_starts(&b->starts, b->sample_count, out);
        encode_starts(&b->histogram_starts, b->histogram_count, out);
    }
    encode_packed(out, b->ha_replica_count, &b->ha_replicas);
    if (out->failed)
        return TIDE_ERR_NO_MEMORY;
    if (out->len - start > TIDE_PUSH_BYTES_MAX) {
        out->len = start;
        return TIDE_ERR_TOO_LARGE;
    }
    return TIDE_OK;
}

/* ---- Decoding ---- */

static enum tide_err decode_series(struct tide_reader *r, struct tide_arena *arena,
                                   struct tide_push *out)
{
    const size_t count = tide_get_count(r, SERIES_BYTES_MIN);
    struct tide_push_series *series;

    series = tide_arena_alloc(arena, count * sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        enum tide_err err;

        series[i].identity.hi = tide_get_u64(r);
        series[i].identity.lo = tide_get_u64(r);
        err = tide_labels_unpack(r, arena, &series[i].labels);
        if (err != TIDE_OK)
            return err;
    }
    out->series = series;
    out->series_count = (uint32_t)count;
    return tide_get_ok(r);
}

static enum tide_err decode_states(struct tide_reader *r, struct tide_arena *arena,
                                   struct tide_push *out)
{
    struct tide_slice *states = tide_arena_alloc(arena, out->series_count * sizeof(*states));

    if (states == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < out->series_count; i++)
        states[i] = tide_get_bytes(r);
    out->states = states;
    return tide_get_ok(r);
}

/* Returns whether a reference is valid: if it denotes a new series, the push must have that
 * series. */
static bool ref_ok(const struct tide_push *push, uint32_t ref)
{
    return ref < TIDE_PUSH_NEW + push->series_count;
}

static bool refs_ok(const struct tide_push *push, const uint32_t *refs, size_t count)
{
    uint32_t highest = 0;

    for (size_t i = 0; i < count;
         i++) /* A maximum without branches, which is fast on a long column. */
        highest = refs[i] > highest ? refs[i] : highest;
    return ref_ok(push, highest);
}

static size_t get_sample_count(struct tide_reader *r)
{
    const uint64_t count = tide_get_uvarint_max(r, SAMPLES_MAX);

    if (count / 2 <= r->rest.len)
        return (size_t)count;
    tide_get_fail(r);
    return 0;
}

static enum tide_err decode_samples(struct tide_reader *r, struct tide_arena *arena,
                                    struct tide_push *out)
{
    uint32_t *refs;
    int64_t *times;
    uint64_t *bits;
    const size_t count = get_sample_count(r);
    enum tide_err err;

    if (count == 0)
        return tide_get_ok(r);
    refs = tide_arena_alloc(arena, count * sizeof(*refs));
    times = tide_arena_alloc(arena, count * sizeof(*times));
    bits = tide_arena_alloc(arena, count * sizeof(*bits));
    if (refs == NULL || times == NULL || bits == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__push_refs_decode(r, refs, count);
    if (err == TIDE_OK)
        err = tide__push_times_decode(r, times, count);
    if (err == TIDE_OK)
        err = tide__push_values_decode(r, bits, count);
    if (err != TIDE_OK)
        return err;
    if (!refs_ok(out, refs, count))
        return TIDE_ERR_CORRUPT;
    out->refs = refs;
    out->times_ms = times;
    out->bits = bits;
    out->sample_count = (uint32_t)count;
    return TIDE_OK;
}

/* Histograms stay encoded until each is applied, so that a decoded push takes little more memory
 * than its bytes. */
static enum tide_err decode_histograms(struct tide_reader *r, struct tide_arena *arena,
                                       struct tide_push *out)
{
    struct tide_slice *histograms;
    uint32_t *refs;
    int64_t *times;
    const size_t count = tide_get_count(r, HISTOGRAM_BYTES_MIN);
    enum tide_err err;

    if (count > UINT32_MAX - out->sample_count)
        return TIDE_ERR_CORRUPT;
    if (count == 0)
        return tide_get_ok(r);
    refs = tide_arena_alloc(arena, count * sizeof(*refs));
    times = tide_arena_alloc(arena, count * sizeof(*times));
    histograms = tide_arena_alloc(arena, count * sizeof(*histograms));
    if (refs == NULL || times == NULL || histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__push_refs_decode(r, refs, count);
    if (err == TIDE_OK)
        err = tide__push_times_decode(r, times, count);
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide_histogram h;
        const uint8_t *start = r->rest.ptr;

        err = tide_histogram_decode(r, NULL, &h);
        histograms[i] = (struct tide_slice){start, (size_t)(r->rest.ptr - start)};
    }
    if (err != TIDE_OK)
        return err;
    if (!refs_ok(out, refs, count))
        return TIDE_ERR_CORRUPT;
    out->histogram_refs = refs;
    out->histogram_times_ms = times;
    out->histograms = histograms;
    out->histogram_count = (uint32_t)count;
    return TIDE_OK;
}

static enum tide_err decode_starts(struct tide_reader *r, struct tide_arena *arena, size_t count,
                                   const int64_t **out)
{
    const uint64_t start_count = tide_get_uvarint_max(r, count);
    int64_t *starts;

    if (start_count == 0)
        return tide_get_ok(r);
    starts = tide_arena_new_array(arena, count, sizeof(*starts));
    if (starts == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = starts;
    return tide__push_times_decode(r, starts, (size_t)start_count);
}

static enum tide_err decode_exemplars(struct tide_reader *r, struct tide_arena *arena,
                                      struct tide_push *out)
{
    const size_t count = tide_get_count(r, EXEMPLAR_BYTES_MIN);
    struct tide_push_exemplar *exemplars;

    exemplars = tide_arena_alloc(arena, count * sizeof(*exemplars));
    if (exemplars == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        struct tide_exemplar *e = &exemplars[i].exemplar;
        enum tide_err err;

        exemplars[i].ref = tide_get_u32(r);
        if (!ref_ok(out, exemplars[i].ref))
            return TIDE_ERR_CORRUPT;
        err = tide_labels_unpack(r, arena, &e->labels);
        if (err != TIDE_OK)
            return err;
        e->ts_ms = tide_get_varint(r);
        e->bits = tide_get_u64(r);
    }
    out->exemplars = exemplars;
    out->exemplar_count = (uint32_t)count;
    return tide_get_ok(r);
}

static enum tide_err decode_metadata(struct tide_reader *r, struct tide_arena *arena,
                                     struct tide_push *out)
{
    const size_t count = tide_get_count(r, METADATA_BYTES_MIN);
    struct tide_metadata *metadata;

    metadata = tide_arena_alloc(arena, count * sizeof(*metadata));
    if (metadata == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        metadata[i].metric = tide_get_bytes(r);
        metadata[i].kind = (enum tide_metric_kind)tide_get_kind(r, TIDE_KIND_COUNT - 1);
        metadata[i].help = tide_get_bytes(r);
        metadata[i].unit = tide_get_bytes(r);
    }
    out->metadata = metadata;
    out->metadata_count = (uint32_t)count;
    return tide_get_ok(r);
}

static enum tide_err decode_ha_replicas(struct tide_reader *r, struct tide_arena *arena,
                                        struct tide_push *out)
{
    const size_t count = tide_get_count(r, HA_REPLICA_BYTES_MIN);
    struct tide_push_ha_replica before = {.first_sample = 0};
    struct tide_push_ha_replica *ha_replicas =
        tide_arena_alloc(arena, count * sizeof(*ha_replicas));

    if (ha_replicas == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        struct tide_push_ha_replica *s = &ha_replicas[i];

        s->cluster = tide_get_bytes(r);
        s->replica = tide_get_bytes(r);
        s->first_sample = tide_get_u32(r);
        s->first_histogram = tide_get_u32(r);
        s->first_exemplar = tide_get_u32(r);
        if (s->first_sample < before.first_sample || s->first_sample > out->sample_count ||
            s->first_histogram < before.first_histogram ||
            s->first_histogram > out->histogram_count ||
            s->first_exemplar < before.first_exemplar || s->first_exemplar > out->exemplar_count)
            return TIDE_ERR_CORRUPT;
        before = *s;
    }
    out->ha_replicas = ha_replicas;
    out->ha_replica_count = (uint32_t)count;
    return tide_get_ok(r);
}

static enum tide_err decode_rule_range(struct tide_reader *r, struct tide_arena *arena,
                                       struct tide_push *out)
{
    const size_t count = (size_t)tide_get_uvarint_max(r, TIDE_PUSH_RULE_LABELS_MAX);
    struct tide_push_rule_range *rule_range = tide_arena_alloc(arena, sizeof(*rule_range));
    struct tide_label *pairs = tide_arena_new_array(arena, count + 1, sizeof(*pairs));

    if (rule_range == NULL || pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        pairs[i].name = tide_get_bytes(r);
        pairs[i].value = tide_get_bytes(r);
    }
    rule_range->labels = (struct tide_labels){pairs, count};
    rule_range->min_ms = tide_get_varint(r);
    rule_range->max_ms = tide_get_varint(r);
    rule_range->step_ms = tide_get_varint(r);
    out->rule_range = rule_range;
    return rule_range->step_ms <= 0 || rule_range->max_ms < rule_range->min_ms ? TIDE_ERR_CORRUPT
                                                                               : tide_get_ok(r);
}

static enum tide_err decode_delta_ids(struct tide_reader *r, struct tide_push *out)
{
    const size_t bytes = ((size_t)out->sample_count + out->histogram_count) * sizeof(uint32_t);

    out->delta_ids = tide_get_bytes(r);
    return out->delta_ids.len == 0 || out->delta_ids.len == bytes ? tide_get_ok(r)
                                                                  : TIDE_ERR_CORRUPT;
}

uint8_t tide_push_kind_last(void)
{
    return tide_format_supported() > TIDE_FORMAT_LAST ? KIND_NEXT : TIDE_PUSH_KIND_LAST;
}

/* Decodes the part before the tenant. */
static enum tide_err decode_start(struct tide_reader *r, uint8_t *parts)
{
    const uint8_t kind = tide_get_byte(r);
    const bool names_replicas = kind == TIDE_PUSH_HA_REPLICAS || kind == TIDE_PUSH_HA_INTERVALS ||
                                kind == TIDE_PUSH_HA_KEPT || kind == TIDE_PUSH_HA_COMPARED;
    const uint8_t possible = names_replicas ? PARTS_ALL | PART_HA_REPLICAS : PARTS_ALL;

    if (kind < TIDE_PUSH_SAMPLES || (kind > TIDE_PUSH_KIND_LAST && kind > tide_push_kind_last()))
        return kind > TIDE_PUSH_SAMPLES && kind < 0x80 ? TIDE_ERR_NEWER : TIDE_ERR_CORRUPT;
    *parts = tide_get_byte(r);
    if (kind == TIDE_PUSH_SERIES_STATES && *parts != PART_SERIES)
        return TIDE_ERR_CORRUPT;
    return (*parts & ~possible) != 0 ? TIDE_ERR_CORRUPT : tide_get_ok(r);
}

bool tide_push_peek(struct tide_slice bytes, struct tide_slice *tenant, bool *some_series)
{
    struct tide_reader r = tide_reader(bytes);
    uint8_t parts;

    if (decode_start(&r, &parts) != TIDE_OK)
        return false;
    *some_series = (parts & PART_SERIES) != 0;
    *tenant = tide_get_bytes(&r);
    return !r.failed;
}

bool tide_push_peek_oldest(struct tide_slice bytes, int64_t *oldest_ms)
{
    struct tide_reader r = tide_reader(bytes);
    uint8_t parts;
    size_t count;

    if (decode_start(&r, &parts) != TIDE_OK ||
        (parts & (PART_SERIES | PART_HISTOGRAMS | PART_SAMPLES)) != PART_SAMPLES)
        return false;
    (void)tide_get_bytes(&r);  /* The tenant. */
    (void)tide_get_varint(&r); /* The clock. */
    count = get_sample_count(&r);
    (void)tide__push_column_least(&r, count, sizeof(uint32_t)); /* The references. */
    *oldest_ms = tide__push_column_least(&r, count, sizeof(int64_t));
    return !r.failed;
}

enum tide_err tide_push_decode(struct tide_slice bytes, struct tide_arena *arena,
                               struct tide_push *out)
{
    struct tide_reader r = tide_reader(bytes);
    struct tide_push push = {0};
    uint8_t parts;
    enum tide_err err;

    if (bytes.len > TIDE_PUSH_BYTES_MAX)
        return TIDE_ERR_CORRUPT;
    err = decode_start(&r, &parts);
    if (err != TIDE_OK)
        return err;
    push.deltas = bytes.ptr[0] == TIDE_PUSH_DELTAS;
    push.generated = bytes.ptr[0] == TIDE_PUSH_GENERATED;
    push.scraped = bytes.ptr[0] == TIDE_PUSH_SCRAPED;
    push.raises = push.generated || bytes.ptr[0] == TIDE_PUSH_RAISES;
    push.replaces =
        push.raises || bytes.ptr[0] == TIDE_PUSH_REPLACES || bytes.ptr[0] == TIDE_PUSH_RULE_RANGE;
    push.results = push.replaces || bytes.ptr[0] == TIDE_PUSH_RULE_RESULTS;
    push.has_rules_0_2 = (parts & PART_RULES_0_2) != 0;
    push.has_rules_0_3 = bytes.ptr[0] == TIDE_PUSH_HA_INTERVALS;
    push.is_compared = bytes.ptr[0] == TIDE_PUSH_HA_COMPARED;
    push.keeps_replicas = push.is_compared || bytes.ptr[0] == TIDE_PUSH_HA_KEPT;
    push.tenant = tide_get_bytes(&r);
    push.now_ms = tide_get_varint(&r);
    err = tide_get_ok(&r);
    if (err == TIDE_OK && (parts & PART_SERIES) != 0)
        err = decode_series(&r, arena, &push);
    if (err == TIDE_OK && bytes.ptr[0] == TIDE_PUSH_SERIES_STATES)
        err = decode_states(&r, arena, &push);
    if (err == TIDE_OK && (parts & PART_SAMPLES) != 0)
        err = decode_samples(&r, arena, &push);
    if (err == TIDE_OK && (parts & PART_EXEMPLARS) != 0)
        err = decode_exemplars(&r, arena, &push);
    if (err == TIDE_OK && (parts & PART_METADATA) != 0)
        err = decode_metadata(&r, arena, &push);
    if (err == TIDE_OK && (parts & PART_HISTOGRAMS) != 0)
        err = decode_histograms(&r, arena, &push);
    if (err == TIDE_OK && (parts & PART_STARTS) != 0)
        err = decode_starts(&r, arena, push.sample_count, &push.starts_ms);
    if (err == TIDE_OK && (parts & PART_STARTS) != 0)
        err = decode_starts(&r, arena, push.histogram_count, &push.histogram_starts_ms);
    if (err == TIDE_OK && (parts & PART_HA_REPLICAS) != 0)
        err = decode_ha_replicas(&r, arena, &push);
    if (err == TIDE_OK && bytes.ptr[0] == TIDE_PUSH_RULE_RANGE)
        err = decode_rule_range(&r, arena, &push);
    if (err == TIDE_OK && push.deltas && push.has_rules_0_2)
        err = decode_delta_ids(&r, &push);
    if (err == TIDE_OK)
        err = tide_get_end(&r);
    if (err == TIDE_OK)
        *out = push;
    return err;
}

enum tide_err tide_push_now_set(struct tide_buf *push, int64_t now_ms)
{
    struct tide_reader r = tide_reader(tide_buf_view(push));
    struct tide_buf now = {0};
    uint8_t parts;
    size_t from, to;
    enum tide_err err = decode_start(&r, &parts);

    if (err != TIDE_OK)
        return err;
    (void)tide_get_bytes(&r); /* The tenant. */
    from = push->len - r.rest.len;
    (void)tide_get_varint(&r); /* The time before. */
    if (r.failed)
        return TIDE_ERR_CORRUPT;
    to = push->len - r.rest.len;
    tide_buf_varint(&now, now_ms);
    err = tide_buf_ok(&now);
    if (err == TIDE_OK && now.len > to - from &&
        tide_buf_reserve(push, now.len - (to - from)) == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) {
        /* Rare: all times of these centuries take the same number of bytes. */
        if (now.len != to - from)
            memmove(push->ptr + from + now.len, push->ptr + to, push->len - to);
        memcpy(push->ptr + from, now.ptr, now.len);
        push->len += now.len - (to - from);
    }
    tide_buf_deinit(&now);
    return err;
}
