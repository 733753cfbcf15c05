/* Sorts and validates the labels that were parsed from a text format. */
#include "tide/formats/text_labels.h"

static const char *error_of(struct tide_label label, const struct tide_write_limits *limits)
{
    if (label.name.len == 0)
        return "a label has an empty name";
    if (label.name.len > limits->label_name_bytes_max)
        return "the name of a label is too long (write.max_label_name_length)";
    if (label.value.len > limits->label_value_bytes_max)
        return "the value of a label is too long (write.max_label_value_length)";
    if (!tide_slice_is_utf8(label.name) || !tide_slice_is_utf8(label.value))
        return "a label is not valid UTF-8";
    return NULL;
}

const char *tide_text_labels_validate(struct tide_label *pairs, size_t *count,
                                      const struct tide_write_limits *limits)
{
    const char *fault = NULL;
    size_t kept = 0;

    tide_labels_sort(pairs, *count);
    for (size_t i = 0; i < *count; i++) {
        if (i > 0 && tide_slice_eq(pairs[i - 1].name, pairs[i].name))
            return "a label is repeated";
        if (fault == NULL)
            fault = error_of(pairs[i], limits);
    }
    if (fault != NULL)
        return fault;
    for (size_t i = 0; i < *count; i++)
        if (pairs[i].value.len > 0)
            pairs[kept++] = pairs[i];
    *count = kept;
    return kept > limits->labels_per_series_max
               ? "there are too many labels (write.max_label_names_per_series)"
               : NULL;
}

const char *tide_text_series_validate(struct tide_label *pairs, size_t *count,
                                      const struct tide_write_limits *limits)
{
    const char *fault = tide_text_labels_validate(pairs, count, limits);

    if (fault != NULL)
        return fault;
    return tide_labels_get((struct tide_labels){pairs, *count}, TIDE_SLICE(TIDE_LABEL_METRIC))
                       .len == 0
               ? "the series has no metric name"
               : NULL;
}
