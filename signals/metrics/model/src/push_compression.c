/* Both short forms begin and end like the push, and differ only in its series.
 *
 * A compressed push has a frame with an entry for each series, and a checksum of their identities.
 * Identities are left out, because 16 random bytes would be most of what a new series takes. They
 * are computed again from the labels, and the checksum proves that these are the labels that were
 * sent. Of a series with a reference, it has only the key, which needs no labels. That is enough,
 * because a reference stands for another series only if the tenant's head was removed and made
 * again while the push was on its way through the log. */
#include "tide/model/push_compression.h"

#include "label_table_private.h"

#include "tide/base/arena.h"
#include "tide/base/binary.h"
#include "tide/base/knobs.h"
#include "tide/codec/column_frames.h"

/* So many series with the same key are tried. Even with 4,096 full shards, a key has less than one
 * on average. A series that is missed only has to be sent with its labels. */
#define CANDIDATES_MAX 16u
/* An entry with labels begins with this. Other entries are the step from the previous reference. */
#define ENTRY_LABELS 0u

/* Reads a push up to its first series, and returns the number of series. */
static uint64_t start_read(struct tide_reader *r, struct tide_slice *tenant)
{
    (void)tide_get_slice(r, 2); /* The kind and the parts. */
    *tenant = tide_get_bytes(r);
    (void)tide_get_varint(r); /* The time. */
    return tide_get_uvarint_max(r, TIDE_PUSH_BYTES_MAX);
}

/* Returns what a reader has read of `all`. */
static struct tide_slice consumed(struct tide_slice all, const struct tide_reader *r)
{
    return (struct tide_slice){all.ptr, all.len - r->rest.len};
}

/* Identities are keyed hashes, so no sender can choose two lists with the same checksum. The odd
 * factor makes it depend on their order. */
static uint64_t checksum_add(uint64_t checksum, struct tide_hash128 identity, bool is_known)
{
    return checksum * UINT64_C(0x9e3779b97f4a7c15) +
           (is_known ? tide_identity_key(identity) : identity.lo);
}

/* Appends a series as a push has it. */
static void series_write(struct tide_hash128 identity, struct tide_labels labels,
                         struct tide_buf *out)
{
    tide_buf_u64(out, identity.hi);
    tide_buf_u64(out, identity.lo);
    tide_labels_pack(labels, out);
}

/* ---- Abbreviation ---- */

bool tide_push_abbreviate(struct tide_slice push, struct tide_buf *out)
{
    struct tide_reader r = tide_reader(push);
    struct tide_slice tenant;
    bool has_series = false;
    uint64_t count;

    if (!tide_push_peek(push, &tenant, &has_series) || !has_series)
        return false;
    count = start_read(&r, &tenant);
    tide_buf_slice(out, consumed(push, &r));
    for (uint64_t i = 0; i < count && !r.failed; i++) {
        tide_buf_slice(out, tide_get_slice(&r, sizeof(struct tide_hash128)));
        for (size_t texts = 2 * tide_get_count(&r, 2); texts > 0; texts--)
            (void)tide_get_bytes(&r);
    }
    tide_buf_slice(out, r.rest);
    return !r.failed && !out->failed;
}

struct expansion {
    const struct tide_series_dictionary *dictionary;
    struct tide_arena *arena; /* Holds the labels of one series. */
    struct tide_slice tenant;
    uint64_t identity_seed;
};

/* Appends the series that has an identity. A head keeps only 32 bits of each identity, so the whole
 * identity of each candidate is computed from its labels. */
static enum tide_err series_expand(const struct expansion *e, struct tide_hash128 identity,
                                   struct tide_buf *out)
{
    const struct tide_series_dictionary *dictionary = e->dictionary;
    uint32_t refs[CANDIDATES_MAX];
    const size_t count = dictionary->find_key(dictionary->context, tide_identity_key(identity),
                                              refs, CANDIDATES_MAX);

    for (size_t i = 0; i < count; i++) {
        struct tide_labels labels = {NULL, 0};
        enum tide_err err;

        tide_arena_reset(e->arena);
        err = dictionary->labels(dictionary->context, refs[i], e->arena, &labels);
        if (err == TIDE_ERR_NO_MEMORY)
            return err;
        if (err == TIDE_OK &&
            tide_hash128_eq(identity, tide_labels_identity(e->tenant, labels, e->identity_seed))) {
            series_write(identity, labels, out);
            return tide_buf_ok(out);
        }
    }
    return TIDE_ERR_NOT_FOUND;
}

enum tide_err tide_push_expand(struct tide_slice abbreviated,
                               const struct tide_series_dictionary *dictionary,
                               uint64_t identity_seed, struct tide_buf *out)
{
    const size_t len_max = out->len + TIDE_PUSH_BYTES_MAX;
    struct expansion e = {.dictionary = dictionary, .identity_seed = identity_seed};
    struct tide_reader r = tide_reader(abbreviated);
    const uint64_t count = start_read(&r, &e.tenant);
    enum tide_err err;

    if (r.failed || count > r.rest.len / sizeof(struct tide_hash128))
        return TIDE_ERR_CORRUPT;
    if (dictionary->find_key == NULL)
        return TIDE_ERR_NOT_FOUND;
    e.arena = tide_arena_new_small();
    err = e.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    tide_buf_slice(out, consumed(abbreviated, &r));
    for (uint64_t i = 0; err == TIDE_OK && i < count && out->len <= len_max; i++) {
        struct tide_hash128 identity;

        identity.hi = tide_get_u64(&r);
        identity.lo = tide_get_u64(&r);
        err = series_expand(&e, identity, out);
    }
    tide_arena_free(e.arena);
    if (err != TIDE_OK)
        return err;
    tide_buf_slice(out, r.rest);
    return out->len > len_max ? TIDE_ERR_CORRUPT : tide_buf_ok(out);
}

/* ---- Compression ---- */

struct compression {
    const struct tide_series_dictionary *dictionary;
    struct tide_frame_writer writer; /* Its arena holds the labels of a batch, too. */
    struct tide__label_writer labels;
    struct tide_buf entries;
    uint64_t checksum;
    int64_t last_ref;
};

static enum tide_err batch_compress(struct compression *c, struct tide_reader *r, size_t count)
{
    struct tide_push_series series[TIDE_KNOB_MAX(push_compression_batch_series)];
    uint32_t refs[TIDE_KNOB_MAX(push_compression_batch_series)];

    tide_arena_reset(c->writer.arena);
    for (size_t i = 0; i < count; i++) {
        enum tide_err err;

        series[i].identity.hi = tide_get_u64(r);
        series[i].identity.lo = tide_get_u64(r);
        err = tide_labels_unpack(r, c->writer.arena, &series[i].labels);
        if (err != TIDE_OK)
            return err;
        refs[i] = TIDE_PUSH_NEW;
    }
    if (c->dictionary->find != NULL)
        c->dictionary->find(c->dictionary->context, series, count, refs);
    for (size_t i = 0; i < count; i++) {
        c->checksum = checksum_add(c->checksum, series[i].identity, refs[i] != TIDE_PUSH_NEW);
        if (refs[i] == TIDE_PUSH_NEW) {
            enum tide_err err;

            tide_buf_uvarint(&c->entries, ENTRY_LABELS);
            err = tide__label_writer_put(&c->labels, series[i].labels, &c->entries);
            if (err != TIDE_OK)
                return err;
        } else {
            tide_buf_uvarint(&c->entries, 1 + tide_zigzag(refs[i] - c->last_ref));
            c->last_ref = refs[i];
        }
    }
    return tide_buf_ok(&c->entries);
}

static enum tide_err compress(struct compression *c, struct tide_slice push, struct tide_buf *out)
{
    struct tide_reader r = tide_reader(push);
    struct tide_slice tenant;
    const uint64_t count = start_read(&r, &tenant);
    const struct tide_slice start = consumed(push, &r);
    enum tide_err err = tide_get_ok(&r);

    for (uint64_t first = 0; err == TIDE_OK && first < count;
         first += tide_knobs.push_compression_batch_series)
        err = batch_compress(c, &r,
                             count - first < tide_knobs.push_compression_batch_series
                                 ? count - first
                                 : tide_knobs.push_compression_batch_series);
    if (err != TIDE_OK)
        return err;
    if (c->entries.len > TIDE_PUSH_BYTES_MAX) /* No replica would read such a frame. */
        return TIDE_ERR_TOO_LARGE;
    tide_frame_put(&c->writer, tide_buf_view(&c->entries));
    tide_buf_slice(out, start);
    tide_buf_slice(out, tide_buf_view(&c->writer.out));
    tide_buf_u64(out, c->checksum);
    tide_buf_slice(out, r.rest);
    return c->writer.out.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(out);
}

enum tide_err tide_push_compress(struct tide_slice push,
                                 const struct tide_series_dictionary *dictionary,
                                 struct tide_buf *out)
{
    struct compression c = {.dictionary = dictionary,
                            .writer.compression = TIDE_FRAME_FAST,
                            .labels.dictionary = dictionary};
    struct tide_slice tenant;
    bool has_series;
    enum tide_err err;

    if (!tide_push_peek(push, &tenant, &has_series))
        return TIDE_ERR_CORRUPT;
    if (!has_series)
        return TIDE_END;
    c.writer.arena = tide_arena_new(0);
    err = c.writer.arena == NULL ? TIDE_ERR_NO_MEMORY : compress(&c, push, out);
    tide_frame_writer_deinit(&c.writer);
    tide__label_writer_deinit(&c.labels);
    tide_buf_deinit(&c.entries);
    return err;
}

/* ---- Decompression ---- */

struct decompression {
    const struct tide_series_dictionary *dictionary;
    struct tide_frame_reader reader;
    struct tide__label_reader table; /* It uses the arena of the reader. */
    struct tide_arena *labels;       /* Those of one series. */
    struct tide_reader entries;
    struct tide_slice tenant;
    uint64_t identity_seed;
    uint64_t checksum;
    int64_t last_ref;
    enum tide_known_series known;
};

/* Reads the labels that follow ENTRY_LABELS. */
static enum tide_err new_series_read(struct decompression *d, struct tide_push_series *out)
{
    const enum tide_err err =
        tide__label_reader_get(&d->table, &d->entries, d->labels, &out->labels);

    if (err == TIDE_OK)
        out->identity = tide_labels_identity(d->tenant, out->labels, d->identity_seed);
    return err;
}

static enum tide_err known_series_read(struct decompression *d, uint64_t entry,
                                       struct tide_push_series *out)
{
    const struct tide_series_dictionary *dictionary = d->dictionary;
    uint32_t ref, key = 0;
    enum tide_err err;

    d->last_ref += tide_unzigzag(entry - 1);
    if (d->last_ref < 0 || d->last_ref >= TIDE_PUSH_NEW)
        return TIDE_ERR_CORRUPT;
    ref = (uint32_t)d->last_ref;
    if (dictionary->key == NULL || !dictionary->key(dictionary->context, ref, &key))
        return TIDE_ERR_NOT_FOUND;
    if (d->known == TIDE_KNOWN_SERIES_RESOLVED) {
        out->identity = (struct tide_hash128){.hi = (uint64_t)key << 32, .lo = ref};
        return TIDE_OK;
    }
    err = dictionary->labels(dictionary->context, ref, d->labels, &out->labels);
    if (err == TIDE_OK)
        out->identity = tide_labels_identity(d->tenant, out->labels, d->identity_seed);
    return err;
}

/* Appends the series of the next entry. */
static enum tide_err entry_decompress(struct decompression *d, struct tide_buf *out)
{
    const uint64_t entry = tide_get_uvarint_max(&d->entries, UINT32_MAX);
    const bool is_known = entry != ENTRY_LABELS;
    struct tide_push_series series = {.labels = {NULL, 0}};
    enum tide_err err;

    tide_arena_reset(d->labels);
    err = is_known ? known_series_read(d, entry, &series) : new_series_read(d, &series);
    if (err != TIDE_OK)
        return err;
    d->checksum = checksum_add(d->checksum, series.identity, is_known);
    series_write(series.identity, series.labels, out);
    return TIDE_OK;
}

static enum tide_err decompress(struct decompression *d, struct tide_buf *out)
{
    struct tide_reader *r = &d->reader.section;
    const struct tide_slice all = r->rest;
    const size_t len_max = out->len + TIDE_PUSH_BYTES_MAX;
    const uint64_t count = start_read(r, &d->tenant);
    uint64_t expected;

    if (r->failed)
        return TIDE_ERR_CORRUPT;
    tide_buf_slice(out, consumed(all, r));
    d->entries = tide_reader(tide_frame_get(&d->reader, TIDE_PUSH_BYTES_MAX));
    expected = tide_get_u64(r);
    if (!tide_frame_expect(&d->reader, true))
        return d->reader.err;
    for (uint64_t i = 0; i < count && out->len <= len_max; i++) {
        const enum tide_err err = entry_decompress(d, out);

        if (err != TIDE_OK)
            return err;
    }
    tide_buf_slice(out, r->rest);
    if (out->failed)
        return TIDE_ERR_NO_MEMORY;
    if (d->checksum != expected)
        return TIDE_ERR_NOT_FOUND;
    return out->len > len_max ? TIDE_ERR_CORRUPT : tide_get_end(&d->entries);
}

enum tide_err tide_push_decompress(struct tide_slice compressed,
                                   const struct tide_series_dictionary *dictionary,
                                   uint64_t identity_seed, enum tide_known_series known,
                                   struct tide_buf *out)
{
    struct decompression d = {
        .dictionary = dictionary,
        .identity_seed = identity_seed,
        .known = known,
        .reader = {.section = tide_reader(compressed), .arena = tide_arena_new(0)},
        .labels = tide_arena_new_small()};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    d.table = (struct tide__label_reader){.dictionary = dictionary, .arena = d.reader.arena};
    if (d.reader.arena != NULL && d.labels != NULL)
        err = decompress(&d, out);
    tide__label_reader_deinit(&d.table);
    tide_frame_reader_deinit(&d.reader);
    tide_arena_free(d.labels);
    return err;
}
