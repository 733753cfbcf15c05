/* Reads native histograms from a remote_write body. Both versions use the same record. Source:
 * prompb/types.proto, prompb/io/prometheus/write/v2/types.proto (Histogram). */
#include "scanner_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

#include <math.h>

enum field {
    /* Either COUNT_INT or COUNT_FLOAT is present, and gives the type of the buckets. */
    COUNT_INT = 1,
    COUNT_FLOAT = 2,
    SUM = 3,
    SCHEMA = 4,
    ZERO_THRESHOLD = 5,
    ZERO_COUNT_INT = 6,
    ZERO_COUNT_FLOAT = 7,
    NEGATIVE_SPANS = 8,
    NEGATIVE_DELTAS = 9,
    NEGATIVE_COUNTS = 10,
    POSITIVE_SPANS = 11,
    POSITIVE_DELTAS = 12,
    POSITIVE_COUNTS = 13,
    RESET_HINT = 14,
    TIMESTAMP = 15,
    CUSTOM_VALUES = 16,
    START_TIMESTAMP = 17, /* Version 2.0 only. */
};

/* Most spans, bounds or buckets that a record may have. */
#define ITEMS_MAX TIDE_HISTOGRAM_BUCKETS_MAX
/* ITEMS_MAX counts of this size cannot overflow. */
#define USUAL_COUNT_MAX (UINT64_C(1) << 48)

struct doubles {
    double *items;
    size_t count;
    size_t capacity;
};
struct spans {
    struct tide_bucket_span *items;
    size_t count;
    size_t capacity;
};
/* The positive or the negative buckets. */
struct side {
    struct spans spans;
    struct doubles buckets;
    uint64_t last;  /* Integer buckets: the last count, */
    uint64_t total; /* and the sum of all. */
    bool has_deltas;
    bool has_counts;
};

struct write_histogram {
    struct side positive;
    struct side negative;
    struct doubles custom;
};

void tide__write_histogram_free(struct write_histogram *room)
{
    if (room == NULL)
        return;
    tide_mem_free(room->positive.spans.items);
    tide_mem_free(room->positive.buckets.items);
    tide_mem_free(room->negative.spans.items);
    tide_mem_free(room->negative.buckets.items);
    tide_mem_free(room->custom.items);
    tide_mem_free(room);
}

/* The fields of a record, except the arrays. */
struct record {
    struct tide_wire w;
    enum tide_err err; /* An error that the record did not cause. */
    uint64_t count_int;
    uint64_t zero_count_int;
    uint64_t count_bits;
    uint64_t zero_count_bits;
    uint64_t sum_bits;
    uint64_t threshold_bits;
    int64_t schema;
    uint64_t reset;
    uint64_t ts;
    uint64_t start;
    bool is_v2;
    bool is_float;
};

static bool add_double(struct record *r, struct doubles *list, double v)
{
    if (list->count >= ITEMS_MAX)
        return tide_wire_fail(&r->w, "it has too many buckets");
    r->err = tide_mem_grow((void **)&list->items, &list->capacity, list->count + 1,
                           sizeof(*list->items));
    if (r->err != TIDE_OK)
        return false;
    list->items[list->count++] = v;
    return true;
}

/* Adds an integer bucket, which is sent as difference to the previous one. */
static bool add_delta(struct record *r, struct side *side, uint64_t wire)
{
    int64_t delta = tide_unzigzag(wire);
    uint64_t magnitude = delta < 0 ? -(uint64_t)delta : (uint64_t)delta;

    if (delta < 0 ? magnitude > side->last : magnitude > UINT64_MAX - side->last)
        return tide_wire_fail(&r->w,
                              delta < 0 ? "a bucket has a negative count" : "a bucket overflows");
    side->last += (uint64_t)delta;
    if (side->last > UINT64_MAX - side->total)
        return tide_wire_fail(&r->w, "its buckets overflow");
    side->total += side->last;
    return add_double(r, &side->buckets, (double)side->last);
}

/* Adds the leading differences that add_delta() is certain to accept, in a loop that keeps
 * its state in registers. The arrays grow in add_delta(), and are used again for later records. */
static void add_usual_deltas(struct tide_wire *packed, struct side *side)
{
    const size_t room = side->buckets.capacity < ITEMS_MAX ? side->buckets.capacity : ITEMS_MAX;
    struct tide_wire p = *packed;
    const uint8_t *done = p.at;
    uint64_t last = side->last, total = side->total, wire;
    size_t count = side->buckets.count;

    if (total > USUAL_COUNT_MAX)
        return;
    for (; count < room && p.at < p.end && tide_wire_uvarint(&p, &wire); done = p.at) {
        const uint64_t next = last + (uint64_t)tide_unzigzag(wire);

        if (next > USUAL_COUNT_MAX) /* Or negative. */
            break;
        last = next;
        total += next;
        side->buckets.items[count++] = (double)(int64_t)next;
    }
    packed->at = done;
    side->last = last;
    side->total = total;
    side->buckets.count = count;
}

/* Reads a field of differences, packed or single. */
static bool read_deltas(struct record *r, uint32_t tag, struct side *side)
{
    struct tide_slice packed;
    struct tide_wire p;
    uint64_t v;

    side->has_deltas = true;
    if ((tag & 7) == TIDE_WIRE_VARINT)
        return tide_wire_uvarint(&r->w, &v) && add_delta(r, side, v);
    if (!tide_wire_bytes(&r->w, &packed))
        return false;
    p = tide_wire_of(packed);
    add_usual_deltas(&p, side);
    while (p.at < p.end) {
        if (!tide_wire_uvarint(&p, &v))
            return tide_wire_fail(&r->w, p.why);
        if (!add_delta(r, side, v))
            return false;
    }
    return true;
}

static bool read_doubles(struct record *r, uint32_t tag, struct doubles *list)
{
    struct tide_slice packed;
    uint64_t bits;

    if ((tag & 7) == TIDE_WIRE_64)
        return tide_wire_fixed64(&r->w, &bits) && add_double(r, list, tide_value(bits));
    if (!tide_wire_bytes(&r->w, &packed))
        return false;
    if (packed.len % 8 != 0)
        return tide_wire_fail(&r->w, "a list of doubles is truncated");
    for (size_t at = 0; at < packed.len; at += 8)
        if (!add_double(r, list, tide_value(tide_load_le64(packed.ptr + at))))
            return false;
    return true;
}

/* BucketSpan: offset = 1 (sint32), length = 2 (uint32). */
static bool read_span(struct record *r, struct spans *list)
{
    struct tide_slice bytes;
    struct tide_wire m;
    uint64_t offset = 0, length = 0;

    if (!tide_wire_bytes(&r->w, &bytes))
        return false;
    m = tide_wire_of(bytes);
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(&m, &offset);
        else if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(&m, &length);
        else if (ok)
            ok = tide_wire_other(&m, tag, 2);
        if (!ok)
            return tide_wire_fail(&r->w, m.why);
    }
    if (tide_unzigzag(offset) < INT32_MIN || tide_unzigzag(offset) > INT32_MAX ||
        length > UINT32_MAX)
        return tide_wire_fail(&r->w, "a span is out of range");
    if (list->count >= ITEMS_MAX)
        return tide_wire_fail(&r->w, "it has too many spans");
    r->err = tide_mem_grow((void **)&list->items, &list->capacity, list->count + 1,
                           sizeof(*list->items));
    if (r->err != TIDE_OK)
        return false;
    list->items[list->count++] =
        (struct tide_bucket_span){(int32_t)tide_unzigzag(offset), (uint32_t)length};
    return true;
}

/* Returns whether the tag is that of a repeated number, packed or single. */
static bool is_list(uint32_t tag, enum field field, enum tide_wire_type item)
{
    return tag == TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES) || tag == TIDE_WIRE_TAG(field, item);
}

/* Reads a field with a single number. Lists are left to read_field(). */
static bool read_number(struct record *r, uint32_t tag)
{
    uint64_t v = 0;

    switch (tag) {
    case TIDE_WIRE_TAG(COUNT_INT, TIDE_WIRE_VARINT):
        r->is_float = false;
        return tide_wire_uvarint(&r->w, &r->count_int);
    case TIDE_WIRE_TAG(COUNT_FLOAT, TIDE_WIRE_64):
        r->is_float = true;
        return tide_wire_fixed64(&r->w, &r->count_bits);
    case TIDE_WIRE_TAG(SUM, TIDE_WIRE_64):
        return tide_wire_fixed64(&r->w, &r->sum_bits);
    case TIDE_WIRE_TAG(SCHEMA, TIDE_WIRE_VARINT):
        if (!tide_wire_uvarint(&r->w, &v))
            return false;
        r->schema = tide_unzigzag(v);
        return true;
    case TIDE_WIRE_TAG(ZERO_THRESHOLD, TIDE_WIRE_64):
        return tide_wire_fixed64(&r->w, &r->threshold_bits);
    case TIDE_WIRE_TAG(ZERO_COUNT_INT, TIDE_WIRE_VARINT):
        return tide_wire_uvarint(&r->w, &r->zero_count_int);
    case TIDE_WIRE_TAG(ZERO_COUNT_FLOAT, TIDE_WIRE_64):
        return tide_wire_fixed64(&r->w, &r->zero_count_bits);
    case TIDE_WIRE_TAG(RESET_HINT, TIDE_WIRE_VARINT):
        return tide_wire_uvarint(&r->w, &r->reset);
    case TIDE_WIRE_TAG(TIMESTAMP, TIDE_WIRE_VARINT):
        return tide_wire_uvarint(&r->w, &r->ts);
    case TIDE_WIRE_TAG(START_TIMESTAMP, TIDE_WIRE_VARINT):
        return tide_wire_uvarint(&r->w, r->is_v2 ? &r->start : &v);
    default:
        return tide_wire_other(&r->w, tag, r->is_v2 ? START_TIMESTAMP : CUSTOM_VALUES);
    }
}

static bool read_field(struct record *r, uint32_t tag, struct write_histogram *room)
{
    if (tag == TIDE_WIRE_TAG(NEGATIVE_SPANS, TIDE_WIRE_BYTES))
        return read_span(r, &room->negative.spans);
    if (tag == TIDE_WIRE_TAG(POSITIVE_SPANS, TIDE_WIRE_BYTES))
        return read_span(r, &room->positive.spans);
    if (is_list(tag, NEGATIVE_DELTAS, TIDE_WIRE_VARINT))
        return read_deltas(r, tag, &room->negative);
    if (is_list(tag, POSITIVE_DELTAS, TIDE_WIRE_VARINT))
        return read_deltas(r, tag, &room->positive);
    if (is_list(tag, NEGATIVE_COUNTS, TIDE_WIRE_64)) {
        room->negative.has_counts = true;
        return read_doubles(r, tag, &room->negative.buckets);
    }
    if (is_list(tag, POSITIVE_COUNTS, TIDE_WIRE_64)) {
        room->positive.has_counts = true;
        return read_doubles(r, tag, &room->positive.buckets);
    }
    if (is_list(tag, CUSTOM_VALUES, TIDE_WIRE_64))
        return read_doubles(r, tag, &room->custom);
    return read_number(r, tag);
}

static void side_reset(struct side *side)
{
    side->spans.count = 0;
    side->buckets.count = 0;
    side->last = side->total = 0;
    side->has_deltas = side->has_counts = false;
}

/* Checks that all counts have the same type and that integers add up. Returns an error message, or
 * NULL. */
static const char *check_kinds(const struct record *r, const struct write_histogram *room)
{
    const struct side *positive = &room->positive, *negative = &room->negative;
    uint64_t left;

    if (r->is_float)
        return positive->has_deltas || negative->has_deltas
                   ? "its count is a float and its buckets are integers"
                   : NULL;
    if (positive->has_counts || negative->has_counts)
        return "its count is an integer and its buckets are floats";
    /* Subtracts step by step, because the sum could overflow. */
    left = r->count_int;
    if (positive->total > left || negative->total > left - positive->total ||
        r->zero_count_int > left - positive->total - negative->total)
        return "its buckets add up to more than its count";
    if (!isnan(tide_value(r->sum_bits)) &&
        left - positive->total - negative->total != r->zero_count_int)
        return "its buckets add up to less than its count";
    return NULL;
}

/* ---- Reducing schemas that are too fine to be stored ---- */

/* The finest schema of the specification. */
#define SCHEMA_FINEST 52

/* Receives buckets in increasing order of index, and merges those with the same index. */
struct merge {
    struct side *side;
    size_t spans;
    size_t buckets;
    int64_t last; /* Index of the last bucket; 0 if there is none. */
};

/* Adds a bucket. Merged lists overwrite the original ones, which have been read up to there:
 * merging never makes them longer. */
static void merge_bucket(struct merge *m, int64_t index, double count)
{
    struct tide_bucket_span *spans = m->side->spans.items;
    double *buckets = m->side->buckets.items;

    if (m->buckets > 0 && index == m->last) {
        buckets[m->buckets - 1] += count;
        return;
    }
    if (m->buckets > 0 && index == m->last + 1)
        spans[m->spans - 1].length++;
    else
        spans[m->spans++] = (struct tide_bucket_span){
            (int32_t)(m->buckets > 0 ? index - m->last - 1 : index),
            1,
        };
    buckets[m->buckets++] = count;
    m->last = index;
}

/* Merges groups of 2^shift buckets of one sign. Returns an error message, or NULL. Bucket i goes to
 * i / 2^shift, rounded up, which keeps the upper bound of every 2^shift-th bucket. */
static const char *reduce_side(struct side *side, unsigned shift)
{
    struct merge m = {.side = side};
    int64_t index = 0;
    size_t read = 0;

    for (size_t i = 0; i < side->spans.count; i++) {
        const struct tide_bucket_span span = side->spans.items[i];

        if (i > 0 && span.offset < 0)
            return "a span has a negative offset";
        if (span.length > side->buckets.count - read)
            return "its spans do not add up to its number of buckets";
        index += span.offset;
        for (uint32_t k = 0; k < span.length; k++, index++, read++) {
            if (index > INT32_MAX)
                return "a bucket index is out of range";
            if (side->buckets.items[read] < 0)
                return "a bucket has a negative count";
            merge_bucket(&m, ((index - 1) >> shift) + 1, side->buckets.items[read]);
        }
    }
    if (read < side->buckets.count)
        return "its spans do not add up to its number of buckets";
    side->spans.count = m.spans;
    side->buckets.count = m.buckets;
    return NULL;
}

/* Reduces the schema if it is too fine, as Prometheus does on receipt. Returns an error message, or
 * NULL. */
static const char *reduce(struct record *r, struct write_histogram *room)
{
    unsigned shift;
    const char *why;

    if (r->schema <= TIDE_HISTOGRAM_SCHEMA_MAX || r->schema > SCHEMA_FINEST)
        return NULL;
    shift = (unsigned)(r->schema - TIDE_HISTOGRAM_SCHEMA_MAX);
    why = reduce_side(&room->positive, shift);
    if (why == NULL)
        why = reduce_side(&room->negative, shift);
    r->schema = TIDE_HISTOGRAM_SCHEMA_MAX;
    return why;
}

static struct tide_histogram histogram_of(const struct record *r,
                                          const struct write_histogram *room)
{
    return (struct tide_histogram){
        .reset =
            r->reset <= TIDE_RESET_GAUGE ? (enum tide_counter_reset)r->reset : TIDE_RESET_UNKNOWN,
        .schema = (int32_t)r->schema,
        .zero_threshold = tide_value(r->threshold_bits),
        .zero_count = r->is_float ? tide_value(r->zero_count_bits) : (double)r->zero_count_int,
        .count = r->is_float ? tide_value(r->count_bits) : (double)r->count_int,
        .sum = tide_value(r->sum_bits),
        .positive_spans = room->positive.spans.items,
        .negative_spans = room->negative.spans.items,
        .positive_span_count = (uint32_t)room->positive.spans.count,
        .negative_span_count = (uint32_t)room->negative.spans.count,
        .positive = room->positive.buckets.items,
        .negative = room->negative.buckets.items,
        .positive_count = (uint32_t)room->positive.buckets.count,
        .negative_count = (uint32_t)room->negative.buckets.count,
        .custom_values = room->custom.items,
        .custom_count = (uint32_t)room->custom.count,
    };
}

enum tide_err tide_write_histogram(struct tide_write_scanner *scanner,
                                   const struct tide_write_item *item, size_t k, int64_t *ts_ms,
                                   int64_t *start_ms, struct tide_histogram *out,
                                   struct tide_diag *diag)
{
    const bool v1 = scanner->version == TIDE_WRITE_V1;
    struct tide_slice bytes = tide__write_record(
        &scanner->histogram_cursor, item,
        TIDE_WIRE_TAG(v1 ? V1_SERIES_HISTOGRAMS : V2_SERIES_HISTOGRAMS, TIDE_WIRE_BYTES), k);
    struct record r = {.w = tide_wire_of(bytes), .is_v2 = !v1};
    struct write_histogram *room = scanner->histogram;
    const char *why = NULL;

    if (room == NULL) {
        room = scanner->histogram = tide_mem_new(sizeof(*room));
        if (room == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    side_reset(&room->positive);
    side_reset(&room->negative);
    room->custom.count = 0;
    while (r.w.at < r.w.end) {
        uint32_t tag;

        if (!tide_wire_tag(&r.w, &tag) || !read_field(&r, tag, room)) {
            if (r.err != TIDE_OK)
                return r.err;
            why = r.w.why;
            break;
        }
    }
    *ts_ms = (int64_t)r.ts;
    *start_ms = r.start == 0 ? item->created_ms : (int64_t)r.start;
    if (why == NULL && tide_value_is_stale(tide_value(r.sum_bits))) {
        *out = (struct tide_histogram){.sum = tide_value(TIDE_STALE_BITS)};
        return TIDE_OK;
    }
    if (why == NULL && (r.schema < INT32_MIN || r.schema > INT32_MAX))
        why = "its schema is out of range";
    if (why == NULL)
        why = check_kinds(&r, room);
    if (why == NULL)
        why = reduce(&r, room);
    if (why != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "histogram %zu: %s", k, why);
    *out = histogram_of(&r, room);
    return tide_histogram_check(out, diag);
}
