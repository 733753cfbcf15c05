#include "support_write.h"

#include "tide/codec/protobuf.h"

#include "tide/base/mem.h"
#include "tide/labels/symbols.h"

static void put_bytes(struct tide_buf *out, uint32_t field, struct tide_slice bytes)
{
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES));
    tide_buf_bytes(out, bytes);
}

static void put_uvarint(struct tide_buf *out, uint32_t field, uint64_t v)
{
    if (v == 0) /* proto3 omits zeros. */
        return;
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT));
    tide_buf_uvarint(out, v);
}

static void put_double(struct tide_buf *out, uint32_t field, uint64_t bits)
{
    if (bits == 0)
        return;
    tide_buf_uvarint(out, TIDE_WIRE_TAG(field, TIDE_WIRE_64));
    tide_buf_u64(out, bits);
}

/* Returns what is in a body's only record. */
static struct tide_slice content_of(const struct tide_buf *body)
{
    struct tide_reader r = tide_reader(tide_buf_view(body));

    (void)tide_get_uvarint(&r);
    return tide_get_bytes(&r);
}

/* ---- 2.0 ---- */

struct tide_write_v2_encoder {
    struct tide_symbols symbols;
    struct tide_buf series; /* Finished TimeSeries records. */
    struct tide_buf record; /* The record being written. */
    struct tide_buf refs;
    bool failed;
};

struct tide_write_v2_encoder *tide_write_v2_encoder_new(void)
{
    return tide_mem_new(sizeof(struct tide_write_v2_encoder));
}

void tide_write_v2_encoder_free(struct tide_write_v2_encoder *encoder)
{
    if (encoder == NULL)
        return;
    tide_symbols_deinit(&encoder->symbols);
    tide_buf_deinit(&encoder->series);
    tide_buf_deinit(&encoder->record);
    tide_buf_deinit(&encoder->refs);
    tide_mem_free(encoder);
}

/* Returns the reference of a text, or 0 if it is empty or adding it failed. */
static uint64_t symbol_ref(struct tide_write_v2_encoder *encoder, struct tide_slice text)
{
    uint32_t ref = 0;

    if (encoder->symbols.count == 0 && /* Symbol 0 must be the empty string. */
        tide_symbols_add(&encoder->symbols, (struct tide_slice){0}, &ref) != TIDE_OK)
        encoder->failed = true;
    if (!encoder->failed && tide_symbols_add(&encoder->symbols, text, &ref) != TIDE_OK)
        encoder->failed = true;
    return encoder->failed ? 0 : ref;
}

/* Appends labels_refs as a packed field. */
static void put_refs(struct tide_write_v2_encoder *encoder, struct tide_buf *out,
                     struct tide_labels labels)
{
    encoder->refs.len = 0;
    for (size_t i = 0; i < labels.count; i++) {
        tide_buf_uvarint(&encoder->refs, symbol_ref(encoder, labels.pairs[i].name));
        tide_buf_uvarint(&encoder->refs, symbol_ref(encoder, labels.pairs[i].value));
    }
    put_bytes(out, 1, tide_buf_view(&encoder->refs));
}

void tide_write_v2_encode_series(struct tide_write_v2_encoder *encoder, struct tide_labels labels,
                                 const struct tide_sample *samples, size_t sample_count,
                                 const struct tide_exemplar *exemplars, size_t exemplar_count,
                                 const struct tide_metadata *metadata)
{
    struct tide_buf *record = &encoder->record;
    struct tide_buf inner = {0};

    record->len = 0;
    put_refs(encoder, record, labels);
    tide_write_encode_series(&inner, (struct tide_labels){NULL, 0}, samples, sample_count, NULL, 0);
    tide_buf_slice(record, content_of(&inner)); /* Samples have the same field in both versions. */
    for (size_t i = 0; i < exemplar_count; i++) {
        inner.len = 0;
        put_refs(encoder, &inner, exemplars[i].labels);
        put_double(&inner, 2, exemplars[i].bits);
        put_uvarint(&inner, 3, (uint64_t)exemplars[i].ts_ms);
        put_bytes(record, 4, tide_buf_view(&inner));
    }
    if (metadata != NULL) {
        inner.len = 0;
        put_uvarint(&inner, 1, metadata->kind);
        put_uvarint(&inner, 3, symbol_ref(encoder, metadata->help));
        put_uvarint(&inner, 4, symbol_ref(encoder, metadata->unit));
        put_bytes(record, 5, tide_buf_view(&inner));
    }
    put_bytes(&encoder->series, 5, tide_buf_view(record));
    encoder->failed = encoder->failed || inner.failed || record->failed || encoder->series.failed ||
                      encoder->refs.failed;
    tide_buf_deinit(&inner);
}

void tide_write_v2_encode_histograms(struct tide_write_v2_encoder *encoder,
                                     struct tide_labels labels,
                                     const struct tide_write_histograms *histograms)
{
    struct tide_buf v1 = {0};
    struct tide_reader records;

    encoder->record.len = 0;
    put_refs(encoder, &encoder->record, labels);
    tide_write_encode_histograms(&v1, (struct tide_labels){NULL, 0}, histograms);
    records = tide_reader(content_of(&v1));
    while (records.rest.len > 0) {
        (void)tide_get_uvarint(&records); /* 1.0 has the same records in another field. */
        put_bytes(&encoder->record, 3, tide_get_bytes(&records));
    }
    encoder->failed = encoder->failed || v1.failed;
    tide_buf_deinit(&v1);
    put_bytes(&encoder->series, 5, tide_buf_view(&encoder->record));
    encoder->failed =
        encoder->failed || encoder->record.failed || encoder->series.failed || encoder->refs.failed;
}

enum tide_err tide_write_v2_encode_end(struct tide_write_v2_encoder *encoder, struct tide_buf *out)
{
    /* Makes sure that the symbol table is not empty. */
    (void)symbol_ref(encoder, (struct tide_slice){0});
    for (size_t i = 0; i < encoder->symbols.count; i++)
        put_bytes(out, 4, tide_symbols_text(&encoder->symbols, i));
    tide_buf_slice(out, tide_buf_view(&encoder->series));
    if (encoder->failed || out->failed)
        return TIDE_ERR_NO_MEMORY;
    encoder->series.len = 0;
    tide_symbols_deinit(&encoder->symbols);
    return TIDE_OK;
}
