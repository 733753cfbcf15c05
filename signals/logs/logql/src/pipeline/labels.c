/* How metadata, parsers and errors add to the labels of an entry.
 *
 * A name belongs to the stream first, then to the metadata. What clashes with them is called
 * name_extracted; under that name a parsed value replaces metadata. */
#include "pipeline_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"
#include "tide/base/unicode.h"

/* __error_details__ quotes at most this much of a value. */
#define QUOTED_BYTES_MAX 256

/* Returns the label of this name, which is added if it is new, or NULL after an error. */
static inline struct tide__label *find_or_add(struct tide_logql_runner *r, struct tide_slice name)
{
    struct tide__label *label = tide__labels_find(&r->labels, name);

    if (label == NULL)
        label = tide__labels_add(&r->labels, name);
    if (label == NULL)
        tide__runner_fail(r, TIDE_ERR_NO_MEMORY);
    r->labels.changed = true;
    return label;
}

/* Does the same for the name with the suffix of a clash. */
static struct tide__label *find_or_add_extracted(struct tide_logql_runner *r,
                                                 struct tide_slice name)
{
    const struct tide_slice suffix = TIDE_SLICE(TIDE_LOGS_EXTRACTED);
    uint8_t *text = tide__runner_alloc(r, name.len + suffix.len);

    if (text == NULL)
        return NULL;
    memcpy(text, name.ptr, name.len);
    memcpy(text + name.len, suffix.ptr, suffix.len);
    return find_or_add(r, (struct tide_slice){text, name.len + suffix.len});
}

void tide__load_metadata(struct tide_logql_runner *r, struct tide_slice metadata)
{
    struct tide_reader reader = tide_reader(metadata);
    struct tide_label pair;

    while (tide_logs_metadata_next(&reader, &pair)) {
        struct tide__label *label =
            !tide_logs_is_event_id(pair.name) && tide__is_needed(r->pipeline, pair.name)
                ? find_or_add(r, pair.name)
                : NULL;

        if (label != NULL && label->in_stream)
            label = find_or_add_extracted(r, pair.name);
        if (label != NULL) {
            r->labels.stream_changed |= label->in_stream;
            label->pair.value = pair.value;
            label->category = TIDE_LOGQL_METADATA;
            label->present = true;
        }
    }
}

static inline void set_parsed(struct tide_logql_runner *r, struct tide__label *label,
                              struct tide_slice value)
{
    if (!label->was_parsed && !r->pipeline->needs_all &&
        tide__is_needed(r->pipeline, label->pair.name))
        r->parsed_count++;
    r->labels.stream_changed |= label->in_stream;
    label->pair.value = value;
    label->category = TIDE_LOGQL_PARSED;
    label->present = label->was_parsed = true;
}

void tide__set_label(struct tide_logql_runner *r, struct tide_slice name, struct tide_slice value)
{
    struct tide__label *label = find_or_add(r, name);

    if (label != NULL)
        set_parsed(r, label, value);
}

void tide__remove_label(struct tide_logql_runner *r, struct tide__label *label)
{
    label->present = false;
    r->labels.stream_changed |= label->in_stream;
    r->labels.changed = true;
}

void tide__set_extracted(struct tide_logql_runner *r, struct tide_slice name,
                         struct tide_slice value, bool replaces)
{
    struct tide__label *label = find_or_add(r, name);

    if (label != NULL &&
        (label->in_stream || (label->present && label->category == TIDE_LOGQL_METADATA)))
        label = find_or_add_extracted(r, name);
    if (label != NULL && (replaces || !label->was_parsed))
        set_parsed(r, label, value);
}

/* ---- Names ---- */

static bool is_space(uint8_t c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

void tide__append_key(struct tide_logql_runner *r, struct tide_slice key)
{
    uint8_t *to;

    while (key.len > 0 && is_space(key.ptr[0]))
        key = tide_slice_from(key, 1);
    while (key.len > 0 && is_space(key.ptr[key.len - 1]))
        key.len--;
    if (key.len == 0)
        return;
    to = tide_buf_reserve(&r->name, key.len + 1);
    if (to == NULL) {
        tide__runner_fail(r, TIDE_ERR_NO_MEMORY);
        return;
    }
    if (r->name.len > 0 || tide_is_digit(key.ptr[0]))
        *to++ = '_';
    for (size_t at = 0; at < key.len;) {
        const uint8_t c = key.ptr[at];

        *to++ = tide_is_word_char(c) ? c : '_';
        if (c < 0x80)
            at++;
        else
            (void)tide_utf8_decode(key, &at);
    }
    r->name.len = (size_t)(to - r->name.ptr);
}

static bool is_name(struct tide_slice key)
{
    bool valid = key.len > 0 && !tide_is_digit(key.ptr[0]);

    for (size_t i = 0; i < key.len; i++)
        valid &= tide_is_word_char(key.ptr[i]);
    return valid;
}

struct tide_slice tide__name_of_key(struct tide_logql_runner *r, struct tide_slice key)
{
    const size_t prefix_len = r->name.len;
    struct tide_slice name = {0};

    if (prefix_len == 0 && is_name(key))
        return tide__is_needed(r->pipeline, key) ? key : name;
    tide__append_key(r, key);
    if (tide__is_needed(r->pipeline, tide_buf_view(&r->name)))
        name = tide__runner_copy_buffer(r, &r->name);
    r->name.len = prefix_len;
    return name;
}

/* ---- Errors ---- */

void tide__set_parser_error(struct tide_logql_runner *r, struct tide_slice name,
                            const char *details)
{
    r->error = (struct tide__line_error){
        .name = name, .of_parser = true, .details = tide_slice_str(details)};
}

struct tide_slice tide__error_details(struct tide_logql_runner *r)
{
    struct tide__line_error *error = &r->error;

    if (error->after != NULL) {
        tide_buf_reset(&r->text);
        tide_buf_slice(&r->text, error->details);
        tide_unicode_quote(tide_slice_cut_utf8(error->quoted, QUOTED_BYTES_MAX), false, &r->text);
        tide_buf_str(&r->text, error->after);
        error->details = tide__runner_copy_buffer(r, &r->text);
        error->after = NULL;
    }
    return error->details;
}

void tide__add_error_labels(struct tide_logql_runner *r)
{
    const size_t parsed_count = r->parsed_count;

    if (r->error.name.len > 0)
        tide__set_label(r, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR), r->error.name);
    if (r->error.details.len > 0)
        tide__set_label(r, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR_DETAILS), tide__error_details(r));
    r->parsed_count = parsed_count;
}
