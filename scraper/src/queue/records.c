#include "queue/records_private.h"

#include "tide/base/clock.h"
#include "tide/base/text.h"
#include "tide/codec/protobuf.h"
#include "tide/codec/protobuf_writer.h"
#include "tide/labels/labels.h"

/* The fields of a WriteRequest. Remote write does not have those of sections, and skips them. */
#define FIELD_SERIES 1
#define FIELD_REPORTS_SECTION 14
#define FIELD_SECTION 15
/* The fields of a TimeSeries. */
#define FIELD_LABEL 1
#define FIELD_SAMPLE 2
#define FIELD_HISTOGRAM 4
#define METRIC_BYTES_MAX 200

struct tide_slice tide__records_cut(struct tide_slice *rest, size_t bytes_min, uint32_t *count)
{
    struct tide_wire w = tide_wire_of(*rest);
    struct tide_slice cut = {rest->ptr, 0}, record = {0};
    uint32_t tag = 0;

    *count = 0;
    while (cut.len < rest->len && cut.len < bytes_min) {
        const bool is_whole = tide_wire_tag(&w, &tag) && tide_wire_bytes(&w, &record);

        *count += TIDE_WIRE_FIELD(tag) == FIELD_SERIES;
        cut.len = is_whole ? (size_t)(w.at - rest->ptr) : rest->len;
    }
    *rest = tide_slice_from(*rest, cut.len);
    return cut;
}

void tide__records_add_section(struct tide_buf *body, uint64_t target, bool are_reports,
                               struct tide_slice records)
{
    if (records.len == 0)
        return;
    tide_protobuf_fixed64(body, are_reports ? FIELD_REPORTS_SECTION : FIELD_SECTION, target);
    tide_buf_slice(body, records);
}

/* ---- One record ---- */

struct record {
    struct tide_slice bytes;  /* With its tag and length. */
    struct tide_slice series; /* The TimeSeries. Empty: the record is metadata. */
};

/* Returns the labels of a series as they are encoded. The scraper always writes them first. */
static struct tide_slice labels_of(struct tide_slice series)
{
    struct tide_wire w = tide_wire_of(series);
    struct tide_slice labels = {series.ptr, 0};
    uint32_t tag = 0;

    while (tide_wire_tag(&w, &tag) && TIDE_WIRE_FIELD(tag) == FIELD_LABEL &&
           tide_wire_skip(&w, tag))
        labels.len = (size_t)(w.at - series.ptr);
    return labels;
}

static struct tide_slice metric_of(struct tide_slice series)
{
    struct tide_wire w = tide_wire_of(series);
    struct tide_slice name, value;

    while (tide_wire_seek(&w, FIELD_LABEL) && tide_wire_pair(&w, &name, &value))
        if (tide_slice_eq(name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            return tide_slice_cut_utf8(value, METRIC_BYTES_MAX);
    return TIDE_SLICE("a series");
}

static bool has_samples(struct tide_slice series)
{
    struct tide_wire floats = tide_wire_of(series), histograms = floats;

    return tide_wire_seek(&floats, FIELD_SAMPLE) || tide_wire_seek(&histograms, FIELD_HISTOGRAM);
}

/* ---- Sorting ---- */

/* Where records go. */
struct output {
    struct tide__records *records;
    bool has_section; /* That of the record at hand. */
};

struct sorter {
    const struct tide_scraped_write *write;
    const struct tide_scraped_sink *sink;
    struct tide__refusals *refusals;
    struct output unstored, exempt;
    int64_t now_ms;
    const struct tide_push_reject *rejects; /* Those of this and later records, sorted. */
    size_t reject_count;
    uint32_t index; /* The next series record has this index. */

    /* The section at hand. */
    uint64_t target;
    bool are_reports;
    uint64_t refused_count;
    struct tide_diag why; /* For its first refused record. */
};

/* Returns what became of the next series record. If any sample of it is to be sent again, all are.
 */
static enum tide_err next_verdict(struct sorter *s)
{
    enum tide_err verdict = s->write->err;

    for (; s->reject_count > 0 && s->rejects->index == s->index; s->rejects++, s->reject_count--)
        if (verdict != TIDE_ERR_UNAVAILABLE)
            verdict = s->rejects->why;
    s->index++;
    return verdict;
}

static void end_section(struct sorter *s)
{
    if (s->refused_count > 0)
        tide__refusals_add(s->refusals, s->target, s->refused_count, !s->are_reports, s->why.text,
                           s->now_ms);
    s->refused_count = 0;
    s->why.text[0] = '\0';
    s->unstored.has_section = s->exempt.has_section = false;
}

static void keep(const struct sorter *s, const struct record *record, struct output *to)
{
    if (to->has_section)
        tide_buf_slice(&to->records->body, record->bytes);
    else
        tide__records_add_section(&to->records->body, s->target, s->are_reports, record->bytes);
    to->has_section = true;
    to->records->count += record->series.len > 0;
}

static void refuse(struct sorter *s, const struct record *record, enum tide_err why)
{
    const char *text = tide_err_text(why);

    if (s->refused_count++ > 0)
        return;
    if (why == TIDE_ERR_SERIES_LIMIT && s->write->has_owner_limit)
        text = "the series limit of its owner or of the tenant is exceeded "
               "(limits.max_global_series_per_owner, limits.max_global_series_per_user)";
    if (why == TIDE_ERR_INVALID)
        s->sink->explain(s->sink->context, s->write->tenant, record->bytes, &s->why);
    tide_diag_set(&s->why, "%.*s: %s", TIDE_SLICE_ARGS(metric_of(record->series)), text);
}

/* Returns whether an exempt write could store a record that was refused for this reason. */
static bool is_limit(enum tide_err why)
{
    return why != TIDE_ERR_DUPLICATE_TIMESTAMP && why != TIDE_ERR_TOO_OLD &&
           why != TIDE_ERR_TOO_NEW;
}

static void sort_record(struct sorter *s, const struct record *record, bool is_series)
{
    const enum tide_err verdict = is_series ? next_verdict(s) : TIDE_OK;

    if (verdict == TIDE_OK) {
        /* The write does not say which of the records without samples are missing. */
        if (s->write->lacks_extras && !has_samples(record->series))
            keep(s, record, &s->unstored);
    } else if (verdict == TIDE_ERR_UNAVAILABLE) {
        keep(s, record, &s->unstored);
    } else if (!s->write->is_exempt && is_limit(verdict) &&
               tide__refusals_exempt(s->refusals, labels_of(record->series), s->are_reports,
                                     s->now_ms)) {
        keep(s, record, &s->exempt);
    } else {
        refuse(s, record, verdict);
    }
}

/* Reads the next field of the body. Returns false at its end. */
static bool sort_next(struct sorter *s, struct tide_wire *w)
{
    const uint8_t *start = w->at;
    struct tide_slice content = {0};
    struct record record;
    uint32_t tag = 0;
    bool is_series;

    if (!tide_wire_tag(w, &tag))
        return false;
    if (TIDE_WIRE_FIELD(tag) == FIELD_SECTION || TIDE_WIRE_FIELD(tag) == FIELD_REPORTS_SECTION) {
        end_section(s);
        s->are_reports = TIDE_WIRE_FIELD(tag) == FIELD_REPORTS_SECTION;
        return tide_wire_fixed64(w, &s->target);
    }
    if (!tide_wire_bytes(w, &content))
        return false;
    is_series = TIDE_WIRE_FIELD(tag) == FIELD_SERIES;
    record.bytes = (struct tide_slice){start, (size_t)(w->at - start)};
    record.series = is_series ? content : (struct tide_slice){0};
    sort_record(s, &record, is_series);
    return true;
}

enum tide_err tide__records_sort(struct tide_scraped_write *write,
                                 const struct tide_scraped_sink *sink,
                                 struct tide__refusals *refusals, struct tide__records *unstored,
                                 struct tide__records *exempt)
{
    struct sorter s = {.write = write,
                       .sink = sink,
                       .refusals = refusals,
                       .unstored = {.records = unstored},
                       .exempt = {.records = exempt},
                       .now_ms = tide_clock_mono_ms(),
                       .rejects = (const struct tide_push_reject *)(const void *)write->rejects.ptr,
                       .reject_count = write->rejects.len / sizeof(struct tide_push_reject)};
    struct tide_wire w = tide_wire_of(write->body);

    if (write->rejects.failed)
        return TIDE_ERR_NO_MEMORY;
    if (write->err == TIDE_OK && s.reject_count == 0 && !write->lacks_extras)
        return TIDE_OK;
    tide_sort(write->rejects.ptr, s.reject_count, sizeof(*s.rejects), tide_push_reject_compare);
    while (sort_next(&s, &w))
        continue;
    end_section(&s);
    return unstored->body.failed || exempt->body.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
