/* Scans a remote_write body. The common case is a 1.0 series with adjacent labels and one sample:
 * it skips over the labels and reads only the sample. */
#include "tide/formats/write_request.h"

#include "scanner_private.h"

#include "tide/base/mem.h"

const struct tide_write_limits tide_write_limits_default = {
    .decoded_bytes_max = 64u << 20,
    .series_max = 200000,
    .labels_per_series_max = 64,
    .label_name_bytes_max = 1024,
    .label_value_bytes_max = 4096,
    .symbols_max = 500000,
    .samples_max = 1000000,
};

/* Samples that fit without an allocation. Nearly every series has just one. */
#define SAMPLES_FIRST 64

enum tide_err tide_write_scanner_new(const struct tide_write_limits *limits,
                                     struct tide_write_scanner **out)
{
    struct tide_write_scanner *scanner = tide_mem_new(sizeof(*scanner));
    enum tide_err err;

    if (scanner == NULL)
        return TIDE_ERR_NO_MEMORY;
    scanner->limits = limits;
    err = tide_mem_grow((void **)&scanner->samples, &scanner->sample_capacity, SAMPLES_FIRST,
                        sizeof(*scanner->samples));
    if (err != TIDE_OK) {
        tide_write_scanner_free(scanner);
        return err;
    }
    *out = scanner;
    return TIDE_OK;
}

void tide_write_scanner_free(struct tide_write_scanner *scanner)
{
    if (scanner == NULL)
        return;
    tide_mem_free(scanner->samples);
    tide_mem_free(scanner->starts);
    tide_mem_free(scanner->pairs);
    tide_mem_free(scanner->exemplar_pairs);
    tide_mem_free(scanner->symbols);
    tide_mem_free(scanner->refs.refs);
    tide_mem_free(scanner->exemplar_refs.refs);
    tide__write_histogram_free(scanner->histogram);
    tide_mem_free(scanner);
}

/* ---- Start ---- */

static enum tide_err malformed(const struct tide_write_scanner *scanner, const struct tide_wire *w,
                               struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID, "malformed body at byte %zu: %s",
                         (size_t)(w->at - scanner->body.ptr), w->why);
}

static enum tide_err add_symbol(struct tide_write_scanner *scanner, struct tide_slice text,
                                struct tide_diag *diag)
{
    enum tide_err err;

    if (scanner->symbol_count >= scanner->limits->symbols_max)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "more than %u symbols in one body",
                             scanner->limits->symbols_max);
    err = tide_mem_grow((void **)&scanner->symbols, &scanner->symbol_capacity,
                        scanner->symbol_count + 1, sizeof(*scanner->symbols));
    if (err != TIDE_OK)
        return err;
    scanner->symbols[scanner->symbol_count++] = (struct write_symbol){
        .ptr = text.ptr, .len = (uint32_t)text.len, .is_utf8 = tide_slice_is_utf8(text)};
    return TIDE_OK;
}

/* Reads all symbols. They may appear anywhere among the series, so this walks over all record
 * headers. */
static enum tide_err read_symbols(struct tide_write_scanner *scanner, struct tide_diag *diag)
{
    struct tide_wire w = tide_wire_of(scanner->body);

    for (struct tide_slice text; tide_wire_next(&w, V2_SYMBOLS, &text);) {
        const enum tide_err err = add_symbol(scanner, text, diag);

        if (err != TIDE_OK)
            return err;
    }
    return w.why != NULL ? malformed(scanner, &w, diag) : TIDE_OK;
}

enum tide_err tide_write_scanner_start(struct tide_write_scanner *scanner,
                                       enum tide_write_version version, struct tide_slice body,
                                       struct tide_diag *diag)
{
    scanner->version = version;
    scanner->body = body;
    scanner->wire = tide_wire_of(body);
    scanner->series_index = 0;
    scanner->metadata_index = 0;
    scanner->sample_total = 0;
    scanner->label_bytes = 0;
    scanner->symbol_count = 0;
    scanner->exemplar_cursor = (struct write_cursor){0};
    scanner->histogram_cursor = (struct write_cursor){0};
    if (body.len > scanner->limits->decoded_bytes_max || body.len > UINT32_MAX) {
        scanner->wire.end = scanner->wire.at;
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "a body of %zu bytes, at most %zu are accepted", body.len,
                             scanner->limits->decoded_bytes_max);
    }
    if (version == TIDE_WRITE_V1)
        return TIDE_OK;
    return read_symbols(scanner, diag);
}

/* ---- One series ---- */

/* Reads a Sample record: value = 1, timestamp = 2; 2.0 also has start_timestamp = 3. */
static bool read_sample(struct tide_wire *w, enum tide_write_version version,
                        struct tide_sample *out, uint64_t *start)
{
    struct tide_slice record;
    struct tide_wire m;
    uint64_t bits = 0;
    uint64_t ts = 0;

    if (!tide_wire_bytes(w, &record))
        return false;
    m = tide_wire_of(record);
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_64))
            ok = tide_wire_fixed64(&m, &bits);
        else if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(&m, &ts);
        else if (ok && tag == TIDE_WIRE_TAG(3, TIDE_WIRE_VARINT) && version == TIDE_WRITE_V2)
            ok = tide_wire_uvarint(&m, start);
        else if (ok)
            ok = tide_wire_other(&m, tag, version == TIDE_WRITE_V2 ? 3 : 2);
        if (!ok) {
            w->at = m.at;
            return tide_wire_fail(w, m.why);
        }
    }
    out->bits = bits;
    out->ts_ms = (int64_t)ts;
    return true;
}

static enum tide_err count_sample(struct tide_write_scanner *scanner, struct tide_diag *diag)
{
    if (scanner->sample_total >= scanner->limits->samples_max)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "more than %u samples in one body",
                             scanner->limits->samples_max);
    scanner->sample_total++;
    return TIDE_OK;
}

/* Makes room for one more sample, and counts it. */
static enum tide_err grow_samples(struct tide_write_scanner *scanner, size_t count,
                                  struct tide_diag *diag)
{
    enum tide_err err = count_sample(scanner, diag);

    if (err != TIDE_OK)
        return err;
    if (count < scanner->sample_capacity)
        return TIDE_OK;
    return tide_mem_grow((void **)&scanner->samples, &scanner->sample_capacity, count + 1,
                         sizeof(*scanner->samples));
}

/* Skips label records that follow each other. */
static bool skip_label_run(struct tide_wire *m)
{
    const uint8_t *at = m->at;
    const uint8_t *end = m->end;

    do {
        uint64_t len;

        at++;
        if (at < end && *at < 0x80) {
            len = *at++;
        } else {
            m->at = at;
            if (!tide_wire_uvarint(m, &len))
                return false;
            at = m->at;
        }
        if (len > (size_t)(end - at)) {
            m->at = at;
            return tide_wire_fail(m, "a length exceeds the remaining bytes");
        }
        at += len;
    } while (at < end && *at == TIDE_WIRE_TAG(V1_SERIES_LABELS, TIDE_WIRE_BYTES));
    m->at = at;
    return true;
}

/* Scans one TimeSeries of version 1.0. On failure returns false, with the reason in m->why, or in
 * *err if the body did not cause it. */
static bool scan_series_v1(struct tide_write_scanner *scanner, struct tide_wire *m,
                           struct tide_write_item *out, enum tide_err *err, struct tide_diag *diag)
{
    const uint8_t *run = NULL;
    const uint8_t *run_end = NULL;
    bool one_run = true;
    size_t sample_count = 0;
    uint64_t start = 0; /* Version 1.0 has no start timestamps. */

    while (m->at < m->end) {
        struct tide_slice record;
        uint32_t tag;

        if (*m->at == TIDE_WIRE_TAG(V1_SERIES_LABELS, TIDE_WIRE_BYTES)) {
            one_run = run == NULL;
            run = m->at;
            if (!skip_label_run(m))
                return false;
            run_end = m->at;
            continue;
        }
        if (!tide_wire_tag(m, &tag))
            return false;
        switch (tag) {
        case TIDE_WIRE_TAG(V1_SERIES_SAMPLES, TIDE_WIRE_BYTES):
            *err = grow_samples(scanner, sample_count, diag);
            if (*err != TIDE_OK ||
                !read_sample(m, TIDE_WRITE_V1, &scanner->samples[sample_count], &start))
                return false;
            sample_count++;
            break;
        /* The tag is encoded in more bytes than necessary. */
        case TIDE_WIRE_TAG(V1_SERIES_LABELS, TIDE_WIRE_BYTES):
            one_run = false;
            run = m->at;
            if (!tide_wire_bytes(m, &record))
                return false;
            break;
        case TIDE_WIRE_TAG(V1_SERIES_EXEMPLARS, TIDE_WIRE_BYTES):
            out->exemplar_count++;
            if (!tide_wire_bytes(m, &record))
                return false;
            break;
        case TIDE_WIRE_TAG(V1_SERIES_HISTOGRAMS, TIDE_WIRE_BYTES):
            *err = count_sample(scanner, diag);
            if (*err != TIDE_OK || !tide_wire_bytes(m, &record))
                return false;
            out->histogram_count++;
            break;
        default:
            if (!tide_wire_other(m, tag, V1_SERIES_HISTOGRAMS))
                return false;
        }
    }
    if (one_run && run != NULL)
        out->wire_labels = (struct tide_slice){run, (size_t)(run_end - run)};
    out->samples = scanner->samples;
    out->sample_count = sample_count;
    return true;
}

/* Sets the start timestamp of sample number `at`. Creates the array, with 0 for the samples before,
 * when the first sample has one. */
static enum tide_err store_start(struct tide_write_scanner *scanner, size_t at, int64_t start_ms,
                                 struct tide_write_item *out)
{
    enum tide_err err;

    if (start_ms == 0 && out->starts_ms == NULL)
        return TIDE_OK;
    err = tide_mem_grow((void **)&scanner->starts, &scanner->start_capacity, at + 1,
                        sizeof(*scanner->starts));
    if (err != TIDE_OK)
        return err;
    if (out->starts_ms == NULL)
        memset(scanner->starts, 0, at * sizeof(*scanner->starts));
    scanner->starts[at] = start_ms;
    out->starts_ms = scanner->starts;
    return TIDE_OK;
}

/* Gives samples without a start timestamp the one of their series. */
static enum tide_err fill_starts(struct tide_write_scanner *scanner, struct tide_write_item *out)
{
    const bool none = out->starts_ms == NULL;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < out->sample_count && err == TIDE_OK; i++)
        if (none || out->starts_ms[i] == 0)
            err = store_start(scanner, i, out->created_ms, out);
    return err;
}

/* Scans one TimeSeries of version 2.0, where labels are references into the symbol table. Fails
 * like scan_series_v1(). */
static bool scan_series_v2(struct tide_write_scanner *scanner, struct tide_wire *m,
                           struct tide_write_item *out, enum tide_err *err, struct tide_diag *diag)
{
    const size_t keep_max =
        (size_t)2 * TIDE__LABELS_SENT_FACTOR * scanner->limits->labels_per_series_max;
    uint64_t start, created = 0;

    scanner->refs.kept = 0;
    scanner->refs.count = 0;
    while (m->at < m->end) {
        struct tide_slice record;
        struct tide_wire inner;
        uint32_t tag;

        if (!tide_wire_tag(m, &tag))
            return false;
        switch (tag) {
        case TIDE_WIRE_TAG(V2_SERIES_LABELS_REFS, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(V2_SERIES_LABELS_REFS, TIDE_WIRE_VARINT):
            if (!tide__write_refs_add(m, tag, &scanner->refs, keep_max, err))
                return false;
            break;
        case TIDE_WIRE_TAG(V2_SERIES_SAMPLES, TIDE_WIRE_BYTES):
            *err = grow_samples(scanner, out->sample_count, diag);
            start = 0;
            if (*err != TIDE_OK ||
                !read_sample(m, TIDE_WRITE_V2, &scanner->samples[out->sample_count], &start))
                return false;
            *err = store_start(scanner, out->sample_count, (int64_t)start, out);
            if (*err != TIDE_OK)
                return false;
            out->sample_count++;
            break;
        case TIDE_WIRE_TAG(V2_SERIES_EXEMPLARS, TIDE_WIRE_BYTES):
            out->exemplar_count++;
            if (!tide_wire_bytes(m, &record))
                return false;
            break;
        case TIDE_WIRE_TAG(V2_SERIES_HISTOGRAMS, TIDE_WIRE_BYTES):
            *err = count_sample(scanner, diag);
            if (*err != TIDE_OK || !tide_wire_bytes(m, &record))
                return false;
            out->histogram_count++;
            break;
        case TIDE_WIRE_TAG(V2_SERIES_METADATA, TIDE_WIRE_BYTES):
            if (!tide_wire_bytes(m, &record))
                return false;
            inner = tide_wire_of(record);
            if (!tide__write_metadata_v2(scanner, &inner, out)) {
                m->at = inner.at;
                return tide_wire_fail(m, inner.why);
            }
            out->has_metadata = true;
            break;
        case TIDE_WIRE_TAG(V2_SERIES_CREATED, TIDE_WIRE_VARINT):
            if (!tide_wire_uvarint(m, &created))
                return false;
            break;
        default:
            if (!tide_wire_other(m, tag, V2_SERIES_CREATED))
                return false;
        }
    }
    out->samples = scanner->samples;
    out->created_ms = (int64_t)created;
    if (created != 0) {
        *err = fill_starts(scanner, out);
        if (*err != TIDE_OK)
            return false;
    }
    if (out->has_metadata) {
        out->metadata.metric = tide__write_family_v2(scanner, out->metadata.kind);
        /* Prometheus always sends this record. Ignore it if it says nothing. */
        out->has_metadata = out->metadata_error != NULL ||
                            (out->metadata.metric.len > 0 &&
                             (out->metadata.kind != TIDE_KIND_UNKNOWN ||
                              out->metadata.help.len > 0 || out->metadata.unit.len > 0));
    }
    return true;
}

/* ---- Items ---- */

enum tide_err tide__write_series(struct tide_write_scanner *scanner, struct tide_slice message,
                                 uint32_t index, struct tide_write_item *out,
                                 struct tide_diag *diag)
{
    struct tide_wire m = tide_wire_of(message);
    enum tide_err err = TIDE_OK;

    *out = (struct tide_write_item){.kind = TIDE_WRITE_SERIES, .index = index, .message = message};
    if (scanner->version == TIDE_WRITE_V1 ? scan_series_v1(scanner, &m, out, &err, diag)
                                          : scan_series_v2(scanner, &m, out, &err, diag))
        return TIDE_OK;
    if (err != TIDE_OK)
        return err;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "malformed body at byte %zu, in series %u: %s",
                         (size_t)(m.at - scanner->body.ptr), index, m.why);
}

static enum tide_err next_series(struct tide_write_scanner *scanner, struct tide_write_item *out,
                                 struct tide_diag *diag)
{
    struct tide_slice message;

    if (scanner->series_index >= scanner->limits->series_max)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "more than %u series in one body",
                             scanner->limits->series_max);
    if (!tide_wire_bytes(&scanner->wire, &message))
        return malformed(scanner, &scanner->wire, diag);
    return tide__write_series(scanner, message, scanner->series_index++, out, diag);
}

static enum tide_err next_metadata(struct tide_write_scanner *scanner, struct tide_write_item *out,
                                   struct tide_diag *diag)
{
    struct tide_slice message;
    struct tide_wire m;

    if (!tide_wire_bytes(&scanner->wire, &message))
        return malformed(scanner, &scanner->wire, diag);
    *out = (struct tide_write_item){.kind = TIDE_WRITE_METADATA,
                                    .index = scanner->metadata_index,
                                    .message = message,
                                    .has_metadata = true};
    m = tide_wire_of(message);
    if (!tide__write_metadata_v1(scanner->limits, &m, &out->metadata, &out->metadata_error))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "malformed body at byte %zu, in metadata record %u: %s",
                             (size_t)(m.at - scanner->body.ptr), scanner->metadata_index, m.why);
    scanner->metadata_index++;
    return TIDE_OK;
}

enum tide_err tide_write_next(struct tide_write_scanner *scanner, struct tide_write_item *out,
                              struct tide_diag *diag)
{
    struct tide_wire *w = &scanner->wire;
    bool v1 = scanner->version == TIDE_WRITE_V1;

    while (w->at < w->end) {
        uint32_t tag;

        if (!tide_wire_tag(w, &tag))
            return malformed(scanner, w, diag);
        if (tag == TIDE_WIRE_TAG(v1 ? V1_TIMESERIES : V2_TIMESERIES, TIDE_WIRE_BYTES))
            return next_series(scanner, out, diag);
        if (v1 && tag == TIDE_WIRE_TAG(V1_METADATA, TIDE_WIRE_BYTES))
            return next_metadata(scanner, out, diag);
        /* Skipping them would silently lose all samples. */
        if (tag == TIDE_WIRE_TAG(v1 ? V2_TIMESERIES : V1_TIMESERIES, TIDE_WIRE_BYTES)) {
            w->why = v1 ? "a series of version 2.0, but Content-Type says 1.0"
                        : "a series of version 1.0, but Content-Type says 2.0";
            return malformed(scanner, w, diag);
        }
        if ((v1 &&
             (TIDE_WIRE_FIELD(tag) == V1_TIMESERIES || TIDE_WIRE_FIELD(tag) == V1_METADATA)) ||
            (!v1 && (TIDE_WIRE_FIELD(tag) == V2_TIMESERIES ||
                     (TIDE_WIRE_FIELD(tag) == V2_SYMBOLS &&
                      tag != TIDE_WIRE_TAG(V2_SYMBOLS, TIDE_WIRE_BYTES))))) {
            w->why = "a field has the wrong wire type";
            return malformed(scanner, w, diag);
        }
        if (!tide_wire_skip(w, tag))
            return malformed(scanner, w, diag);
    }
    return TIDE_END;
}
