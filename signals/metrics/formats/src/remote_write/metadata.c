/* Metadata in remote_write requests: separate records in version 1.0, part of each series in
 * version 2.0. */
#include "scanner_private.h"

static enum tide_metric_kind metric_kind(uint64_t wire)
{
    /* MetricType has the same numbers as enum tide_metric_kind. Kinds that only newer senders know
     * become UNKNOWN. */
    return wire < TIDE_KIND_COUNT ? (enum tide_metric_kind)wire : TIDE_KIND_UNKNOWN;
}

bool tide__write_metadata_v1(const struct tide_write_limits *limits, struct tide_wire *w,
                             struct tide_metadata *out, const char **why)
{
    uint64_t kind = 0;

    while (w->at < w->end) {
        uint32_t tag;
        bool ok = tide_wire_tag(w, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(w, &kind);
        else if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(w, &out->metric);
        else if (ok && tag == TIDE_WIRE_TAG(4, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(w, &out->help);
        else if (ok && tag == TIDE_WIRE_TAG(5, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(w, &out->unit);
        else if (ok && TIDE_WIRE_FIELD(tag) == 3) /* Field 3 is not defined. */
            ok = tide_wire_skip(w, tag);
        else if (ok)
            ok = tide_wire_other(w, tag, 5);
        if (!ok)
            return false;
    }
    out->kind = metric_kind(kind);
    if (out->metric.len == 0)
        *why = "no metric name";
    else if (out->metric.len > tide_write_truncated_bytes(limits))
        *why = "the metric name is too long";
    else if (!tide_slice_is_utf8(out->metric) || !tide_slice_is_utf8(out->help) ||
             !tide_slice_is_utf8(out->unit))
        *why = "text that is not valid UTF-8";
    out->help = tide_slice_cut_utf8(out->help, tide_write_truncated_bytes(limits));
    out->unit = tide_slice_cut_utf8(out->unit, tide_write_truncated_bytes(limits));
    return true;
}

/* Returns a symbol as metadata text, cut to the limit. If the reference is invalid, sets the error
 * in the item and returns an empty text. */
static struct tide_slice metadata_symbol(const struct tide_write_scanner *scanner, uint64_t ref,
                                         struct tide_write_item *item)
{
    const struct write_symbol *symbol;

    if (ref == 0)
        return (struct tide_slice){0};
    if (ref >= scanner->symbol_count) {
        item->metadata_error = "has a metadata reference past the end of the symbol table";
        item->has_unknown_symbol = true;
        return (struct tide_slice){0};
    }
    symbol = &scanner->symbols[ref];
    if (!symbol->is_utf8) {
        if (!item->has_unknown_symbol)
            item->metadata_error = "has metadata that is not valid UTF-8";
        return (struct tide_slice){0};
    }
    return tide_slice_cut_utf8((struct tide_slice){symbol->ptr, symbol->len},
                               tide_write_truncated_bytes(scanner->limits));
}

bool tide__write_metadata_v2(const struct tide_write_scanner *scanner, struct tide_wire *w,
                             struct tide_write_item *item)
{
    struct tide_metadata *out = &item->metadata;
    uint64_t v;

    while (w->at < w->end) {
        uint32_t tag;
        bool ok = tide_wire_tag(w, &tag);

        if (ok && (tag == TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT) ||
                   tag == TIDE_WIRE_TAG(3, TIDE_WIRE_VARINT) ||
                   tag == TIDE_WIRE_TAG(4, TIDE_WIRE_VARINT))) {
            ok = tide_wire_uvarint(w, &v);
            if (ok && TIDE_WIRE_FIELD(tag) == 1)
                out->kind = metric_kind(v);
            else if (ok && TIDE_WIRE_FIELD(tag) == 3)
                out->help = metadata_symbol(scanner, v, item);
            else if (ok)
                out->unit = metadata_symbol(scanner, v, item);
        } else if (ok && TIDE_WIRE_FIELD(tag) == 2) { /* Field 2 is not defined. */
            ok = tide_wire_skip(w, tag);
        } else if (ok) {
            ok = tide_wire_other(w, tag, 4);
        }
        if (!ok)
            return false;
    }
    return true;
}

struct tide_slice tide_write_family(struct tide_slice metric, enum tide_metric_kind kind)
{
    /* All series of a histogram or summary belong to one family, whose name lacks these endings. */
    static const struct {
        const char *ending;
        bool histogram, summary, gauge_histogram;
    } endings[] = {{"_bucket", true, false, true},
                   {"_count", true, true, false},
                   {"_sum", true, true, false},
                   {"_gcount", false, false, true},
                   {"_gsum", false, false, true}};

    for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
        struct tide_slice ending = tide_slice_str(endings[i].ending);
        bool applies = (kind == TIDE_KIND_HISTOGRAM && endings[i].histogram) ||
                       (kind == TIDE_KIND_SUMMARY && endings[i].summary) ||
                       (kind == TIDE_KIND_GAUGE_HISTOGRAM && endings[i].gauge_histogram);

        if (applies && metric.len > ending.len && tide_slice_ends(metric, ending)) {
            metric.len -= ending.len;
            break;
        }
    }
    return metric;
}

struct tide_slice tide__write_family_v2(const struct tide_write_scanner *scanner,
                                        enum tide_metric_kind kind)
{
    const struct write_refs *refs = &scanner->refs;
    struct tide_slice metric = {0};

    for (size_t i = 0; i + 1 < refs->kept; i += 2) {
        const struct write_symbol *name;
        const struct write_symbol *value;

        if (refs->refs[i] >= scanner->symbol_count || refs->refs[i + 1] >= scanner->symbol_count)
            return metric;
        name = &scanner->symbols[refs->refs[i]];
        value = &scanner->symbols[refs->refs[i + 1]];
        if (tide_slice_eq((struct tide_slice){name->ptr, name->len},
                          TIDE_SLICE(TIDE_LABEL_METRIC)) &&
            value->is_utf8)
            metric = (struct tide_slice){value->ptr, value->len};
    }
    return tide_write_family(metric, kind);
}
