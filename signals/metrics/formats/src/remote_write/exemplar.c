/* Reads the exemplars of a remote_write series on request, and checks them. */
#include "scanner_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/utf8.h"

/* Replaces the label with the same name, or appends the label. Returns the new count. */
static size_t put_label(struct tide_label *pairs, size_t count, struct tide_label label)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(pairs[i].name, label.name)) {
            pairs[i] = label;
            return count;
        }
    pairs[count] = label;
    return count + 1;
}

/* Reads the labels of an exemplar and sorts them. Labels with an empty value are dropped. If a name
 * repeats, the last label counts, as in Prometheus. */
static enum tide_err exemplar_labels(struct tide_write_scanner *scanner,
                                     struct label_source *source,
                                     const struct label_subject *subject, struct tide_labels *out,
                                     struct tide_diag *diag)
{
    size_t count = 0;
    size_t chars = 0;

    for (;;) {
        struct tide_label label;
        const char *fault = NULL;
        enum tide_err err = tide__next_label(source, &label, &fault);

        if (err == TIDE_END)
            break;
        if (err != TIDE_OK)
            return tide__bad_label(subject, diag, NULL, fault);
        if (label.value.len == 0)
            continue;
        if (label.name.len == 0)
            return tide__bad_label(subject, diag, NULL, "a label has an empty name");
        chars += tide_utf8_count(label.name) + tide_utf8_count(label.value);
        if (chars > EXEMPLAR_CHARS_MAX) {
            (void)!tide__bad_label(subject, diag, NULL, "labels are longer than 128 characters");
            return TIDE_ERR_TOO_LARGE;
        }
        fault = tide__label_error(source, label);
        if (fault != NULL)
            return tide__bad_label(subject, diag, &label.name, fault);
        err = tide_mem_grow((void **)&scanner->exemplar_pairs, &scanner->exemplar_pair_capacity,
                            count + 1, sizeof(*scanner->exemplar_pairs));
        if (err != TIDE_OK)
            return err;
        count = put_label(scanner->exemplar_pairs, count, label);
    }
    tide_labels_sort(scanner->exemplar_pairs, count);
    *out = (struct tide_labels){scanner->exemplar_pairs, count};
    return TIDE_OK;
}

struct tide_slice tide__write_record(struct write_cursor *cursor,
                                     const struct tide_write_item *item, uint32_t wanted, size_t k)
{
    struct tide_wire w = tide_wire_of(item->message);
    struct tide_slice record = {0};
    size_t at = 0;

    if (cursor->message == item->message.ptr && cursor->next <= k) {
        w.at = cursor->at;
        at = cursor->next;
    }
    while (at <= k) {
        uint32_t tag;
        bool ok = tide_wire_tag(&w, &tag);

        ok = ok && (tag == wanted ? tide_wire_bytes(&w, &record) : tide_wire_skip(&w, tag));
        TIDE_ASSERT(ok); /* tide_write_next() has already checked these bytes. */
        at += tag == wanted;
    }
    *cursor = (struct write_cursor){item->message.ptr, w.at, at};
    return record;
}

enum tide_err tide_write_exemplar(struct tide_write_scanner *scanner,
                                  const struct tide_write_item *item, size_t k,
                                  struct tide_exemplar *out, struct tide_diag *diag)
{
    bool v1 = scanner->version == TIDE_WRITE_V1;
    struct tide_slice record = tide__write_record(
        &scanner->exemplar_cursor, item,
        TIDE_WIRE_TAG(v1 ? V1_SERIES_EXEMPLARS : V2_SERIES_EXEMPLARS, TIDE_WIRE_BYTES), k);
    struct tide_wire w = tide_wire_of(record);
    const struct label_subject subject = {scanner, item, &k};
    struct label_source source = {
        .wire = w, .scanner = scanner, .refs = v1 ? NULL : &scanner->exemplar_refs};
    size_t keep_max = 2 * (size_t)scanner->limits->labels_per_series_max;
    struct tide_exemplar exemplar = {0};
    uint64_t ts = 0;
    enum tide_err err = TIDE_OK;

    scanner->exemplar_refs.kept = 0;
    scanner->exemplar_refs.count = 0;
    while (w.at < w.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&w, &tag);

        if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_64))
            ok = tide_wire_fixed64(&w, &exemplar.bits);
        else if (ok && tag == TIDE_WIRE_TAG(3, TIDE_WIRE_VARINT))
            ok = tide_wire_uvarint(&w, &ts);
        else if (ok && v1 && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES))
            ok = tide_wire_skip(&w, tag); /* Labels are read below. */
        else if (ok && !v1 && TIDE_WIRE_FIELD(tag) == 1 &&
                 ((tag & 7) == TIDE_WIRE_BYTES || (tag & 7) == TIDE_WIRE_VARINT))
            ok = tide__write_refs_add(&w, tag, &scanner->exemplar_refs, keep_max, &err);
        else if (ok)
            ok = tide_wire_other(&w, tag, 3);
        if (err != TIDE_OK)
            return err;
        if (!ok) {
            (void)!tide__bad_label(&subject, diag, NULL, w.why);
            return TIDE_ERR_CORRUPT;
        }
    }
    err = exemplar_labels(scanner, &source, &subject, &exemplar.labels, diag);
    if (err != TIDE_OK)
        return err;
    exemplar.ts_ms = (int64_t)ts;
    *out = exemplar;
    return TIDE_OK;
}
