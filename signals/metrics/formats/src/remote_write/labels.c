/* Reads the labels of a remote_write series on request, checks them and sorts them. */
#include "scanner_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* Limits on what a message quotes: bytes of a label set, bytes of one name, and labels. */
#define QUOTE_LABELS_BYTES_MAX 200
#define QUOTE_NAME_BYTES_MAX 64
#define QUOTE_LABELS_MAX 16

/* ---- Records ---- */

static bool add_ref(struct write_refs *refs, uint64_t ref, size_t keep_max, enum tide_err *err)
{
    refs->count++;
    if (refs->kept >= keep_max)
        return true;
    if (refs->kept == refs->capacity) {
        *err =
            tide_mem_grow((void **)&refs->refs, &refs->capacity, refs->kept + 1, sizeof(uint32_t));
        if (*err != TIDE_OK)
            return false;
    }
    /* A reference above 32 bits is beyond any symbol table. */
    refs->refs[refs->kept++] = ref > UINT32_MAX ? UINT32_MAX : (uint32_t)ref;
    return true;
}

bool tide__write_refs_add(struct tide_wire *w, uint32_t tag, struct write_refs *refs,
                          size_t keep_max, enum tide_err *err)
{
    struct tide_slice packed;
    struct tide_wire m;
    uint64_t ref;

    if ((tag & 7) == TIDE_WIRE_VARINT)
        return tide_wire_uvarint(w, &ref) && add_ref(refs, ref, keep_max, err);
    if (!tide_wire_bytes(w, &packed))
        return false;
    m = tide_wire_of(packed);
    while (m.at < m.end) {
        if (!tide_wire_uvarint(&m, &ref)) {
            w->at = m.at;
            return tide_wire_fail(w, m.why);
        }
        if (!add_ref(refs, ref, keep_max, err))
            return false;
    }
    return true;
}

/* ---- Reading one label at a time ---- */

/* Returns whether s is ASCII. Checking a whole run of records, eight bytes at a time, is cheaper
 * than checking each text. */
static bool is_ascii(struct tide_slice s)
{
    uint64_t bits = 0;
    size_t i = 0;

    for (; s.len - i >= 8; i += 8)
        bits |= tide_load_le64(s.ptr + i);
    for (; i < s.len; i++)
        bits |= s.ptr[i];
    return (bits & 0x8080808080808080U) == 0;
}

struct label_source tide__series_labels(const struct tide_write_scanner *scanner,
                                        const struct tide_write_item *item)
{
    const bool v1 = scanner->version == TIDE_WRITE_V1;
    const bool one_run = item->wire_labels.len > 0;

    return (struct label_source){.wire = tide_wire_of(one_run ? item->wire_labels : item->message),
                                 .scanner = scanner,
                                 .refs = v1 ? NULL : &scanner->refs,
                                 .is_ascii = v1 && one_run && is_ascii(item->wire_labels)};
}

/* Implements tide__next_label() for version 1.0. */
static enum tide_err next_record(struct label_source *source, struct tide_label *out,
                                 const char **why)
{
    struct tide_wire *w = &source->wire;

    if (tide_wire_seek(w, V1_SERIES_LABELS) && tide_wire_pair(w, &out->name, &out->value)) {
        source->name_is_utf8 = source->is_ascii || tide_slice_is_utf8(out->name);
        source->value_is_utf8 = source->is_ascii || tide_slice_is_utf8(out->value);
        return TIDE_OK;
    }
    if (w->why == NULL)
        return TIDE_END;
    *why = w->why;
    return TIDE_ERR_INVALID;
}

enum tide_err tide__next_label(struct label_source *source, struct tide_label *out,
                               const char **why)
{
    const struct tide_write_scanner *scanner = source->scanner;
    const struct write_refs *refs = source->refs;

    if (refs == NULL)
        return next_record(source, out, why);
    if (source->next == refs->count)
        return TIDE_END;
    if (refs->count - source->next < 2) {
        *why = "has an odd number of label references";
        return TIDE_ERR_INVALID;
    }
    if (refs->kept - source->next < 2) {
        *why = TIDE__TOO_MANY_LABELS;
        return TIDE_ERR_INVALID;
    }
    for (size_t i = 0; i < 2; i++) {
        const uint32_t ref = refs->refs[source->next + i];
        const struct write_symbol *symbol;

        if (ref >= scanner->symbol_count) {
            *why = "has a label reference past the end of the symbol table";
            return TIDE_ERR_INVALID;
        }
        symbol = &scanner->symbols[ref];
        if (i == 0) {
            out->name = (struct tide_slice){symbol->ptr, symbol->len};
            source->name_is_utf8 = symbol->is_utf8;
        } else {
            out->value = (struct tide_slice){symbol->ptr, symbol->len};
            source->value_is_utf8 = symbol->is_utf8;
        }
    }
    source->next += 2;
    return TIDE_OK;
}

const char *tide__label_error(const struct label_source *source, struct tide_label label)
{
    const struct tide_write_limits *limits = source->scanner->limits;

    if (label.name.len > limits->label_name_bytes_max)
        return "has a name that is too long (write.max_label_name_length)";
    if (!source->name_is_utf8)
        return "has a name that is not valid UTF-8";
    if (label.value.len > limits->label_value_bytes_max)
        return "has a value that is too long (write.max_label_value_length)";
    if (!source->value_is_utf8)
        return "has a value that is not valid UTF-8";
    return NULL;
}

/* ---- Messages ---- */

void tide_write_series_print(const struct tide_write_scanner *scanner,
                             const struct tide_write_item *item, struct tide_buf *out)
{
    struct label_source source = tide__series_labels(scanner, item);
    struct tide_label shown[QUOTE_LABELS_MAX];
    struct tide_label label;
    struct tide_buf text = {0};
    struct tide_slice quoted;
    const char *why;
    size_t count = 0;

    while (tide__next_label(&source, &label, &why) == TIDE_OK) {
        /* Always show the metric name, which says most about a series. */
        if (count == QUOTE_LABELS_MAX && !tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            continue;
        shown[count < QUOTE_LABELS_MAX ? count++ : QUOTE_LABELS_MAX - 1] =
            (struct tide_label){tide_slice_cut_utf8(label.name, QUOTE_NAME_BYTES_MAX),
                                tide_slice_cut_utf8(label.value, QUOTE_LABELS_BYTES_MAX)};
    }
    tide_labels_print((struct tide_labels){shown, count}, &text);
    quoted = tide_slice_cut_utf8(tide_buf_view(&text), QUOTE_LABELS_BYTES_MAX);
    tide_buf_printf(out, "series %u ", item->index);
    tide_buf_slice(out, quoted);
    if (quoted.len < text.len)
        tide_buf_str(out, "...");
    tide_buf_deinit(&text);
}

enum tide_err tide__bad_label(const struct label_subject *subject, struct tide_diag *diag,
                              const struct tide_slice *name, const char *what)
{
    struct tide_buf text = {0};

    /* Only the first failure is reported. A body may hold thousands, and formatting the others
     * would waste time. */
    if (diag == NULL || diag->text[0] != '\0')
        return TIDE_ERR_INVALID;
    tide_write_series_print(subject->scanner, subject->item, &text);
    if (subject->exemplar != NULL)
        tide_buf_printf(&text, ", exemplar %zu", *subject->exemplar);
    tide_buf_str(&text, ": ");
    if (name != NULL) {
        tide_buf_str(&text, "label ");
        tide_print_quoted(&text, tide_slice_cut_utf8(*name, QUOTE_NAME_BYTES_MAX));
        tide_buf_byte(&text, ' ');
    }
    tide_buf_str(&text, what);
    if (tide_buf_ok(&text) == TIDE_OK)
        tide_diag_set(diag, "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    else
        tide_diag_set(diag, "series %u: %s", subject->item->index, what);
    tide_buf_deinit(&text);
    return TIDE_ERR_INVALID;
}

/* ---- Label sets ---- */

/* Sorts the labels and drops those with an empty value. Returns a name that occurs twice, or
 * NULL. */
static const struct tide_slice *normalize(struct tide_label *pairs, size_t *count)
{
    size_t kept = 0;

    tide_labels_sort(pairs, *count);
    for (size_t i = 1; i < *count; i++)
        if (tide_slice_eq(pairs[i - 1].name, pairs[i].name))
            return &pairs[i].name;
    for (size_t i = 0; i < *count; i++)
        if (pairs[i].value.len > 0)
            pairs[kept++] = pairs[i];
    *count = kept;
    return NULL;
}

static enum tide_err too_long_together(struct tide_diag *diag)
{
    if (diag != NULL)
        diag->text[0] = '\0'; /* A bad series is not why the body is rejected. */
    return tide_diag_err(
        diag, TIDE_ERR_TOO_LARGE,
        "the total size of the labels in this request is too large; send fewer series per request");
}

/* Reads the labels as they were sent into scanner->pairs, and sets in scanner->repairs what must be
 * corrected. */
static enum tide_err read_labels(struct tide_write_scanner *scanner,
                                 const struct label_subject *subject, size_t *out,
                                 struct tide_diag *diag)
{
    struct label_source source = tide__series_labels(scanner, subject->item);
    const size_t used_max = scanner->limits->labels_per_series_max;
    size_t count = 0, empty = 0;
    bool named = false;

    for (;;) {
        struct tide_label label;
        const char *fault = NULL;
        enum tide_err err = tide__next_label(&source, &label, &fault);

        if (err == TIDE_END)
            break;
        if (err != TIDE_OK)
            return tide__bad_label(subject, diag, NULL, fault);
        if (label.name.len == 0)
            return tide__bad_label(subject, diag, NULL, "a label has an empty name");
        fault = tide__label_error(&source, label);
        if (fault != NULL)
            return tide__bad_label(subject, diag, &label.name, fault);
        scanner->label_bytes += label.name.len + label.value.len;
        if (scanner->limits->label_bytes_max != 0 &&
            scanner->label_bytes > scanner->limits->label_bytes_max)
            return too_long_together(diag);
        empty += label.value.len == 0;
        if (count == used_max * TIDE__LABELS_SENT_FACTOR || count - empty + 1 > used_max)
            return tide__bad_label(subject, diag, NULL, TIDE__TOO_MANY_LABELS);
        if (count == scanner->pair_capacity) {
            err = tide_mem_grow((void **)&scanner->pairs, &scanner->pair_capacity, count + 1,
                                sizeof(*scanner->pairs));
            if (err != TIDE_OK)
                return err;
        }
        if (count > 0 && tide_slice_cmp(scanner->pairs[count - 1].name, label.name) >= 0)
            scanner->corrections |= TIDE_WRITE_LABELS_SORTED;
        scanner->pairs[count++] = label;
        named = named ||
                (label.value.len > 0 && tide_slice_eq(label.name, TIDE_SLICE(TIDE_LABEL_METRIC)));
    }
    if (!named)
        return tide__bad_label(subject, diag, NULL, "has no metric name (label __name__)");
    if (empty > 0)
        scanner->corrections |= TIDE_WRITE_EMPTY_DROPPED;
    *out = count;
    return TIDE_OK;
}

enum tide_err tide_write_labels(struct tide_write_scanner *scanner,
                                const struct tide_write_item *item, struct tide_labels *out,
                                struct tide_diag *diag)
{
    const struct label_subject subject = {.scanner = scanner, .item = item};
    size_t count = 0;
    enum tide_err err;

    scanner->corrections = 0;
    err = read_labels(scanner, &subject, &count, diag);
    if (err != TIDE_OK)
        return err;
    if (scanner->corrections != 0) {
        const struct tide_slice *twice = normalize(scanner->pairs, &count);

        if (twice != NULL)
            return tide__bad_label(&subject, diag, twice, "is repeated");
    }
    *out = (struct tide_labels){scanner->pairs, count};
    return TIDE_OK;
}

struct tide_slice tide_write_label(const struct tide_write_scanner *scanner,
                                   const struct tide_write_item *item, struct tide_slice name)
{
    struct label_source source = tide__series_labels(scanner, item);
    struct tide_label label;
    const char *why;

    source.is_ascii = true; /* This text is not checked for valid UTF-8. */
    while (tide__next_label(&source, &label, &why) == TIDE_OK)
        if (tide_slice_eq(label.name, name))
            return label.value;
    return (struct tide_slice){NULL, 0};
}

unsigned tide_write_corrections(const struct tide_write_scanner *scanner)
{
    return scanner->corrections;
}
