/* Functions that both readers of lines use. */
#ifndef TIDE_FORMATS_TEXT_SCAN_PRIVATE_H
#define TIDE_FORMATS_TEXT_SCAN_PRIVATE_H

#include "tide/base/number.h"
#include "tide/base/slice.h"
#include "tide/base/text.h"
#include "tide/base/user_text.h"
#include "tide/model/sample.h"

#include <math.h>

/* Cuts the first len bytes off *rest. */
static inline struct tide_slice tide__cut(struct tide_slice *rest, size_t len)
{
    const struct tide_slice head = {rest->ptr, len};

    *rest = tide_slice_from(*rest, len);
    return head;
}

/* Cuts the first line off *rest, with its end. Returns it without. */
static inline struct tide_slice tide__cut_line(struct tide_slice *rest)
{
    struct tide_slice line = tide_slice_split(rest, '\n');

    if (line.len > 0 && line.ptr[line.len - 1] == '\r')
        line.len--;
    return line;
}

/* Begins a text. Returns why it cannot be read, and then leaves nothing of it. */
static inline const char *tide__begin_text(struct tide_slice *rest)
{
    const char *why = tide_user_text(rest);

    if (why != NULL)
        rest->len = 0;
    return why;
}

/* Reads the value of a sample. Returns false if the text is not a number, or too large for a
 * float64, as in Prometheus and InfluxDB. */
static inline bool tide__read_number(struct tide_slice text, uint64_t *bits)
{
    double number;

    if (!tide_number_parse(text, &number))
        return false;
    *bits = isnan(number) ? TIDE_NAN_BITS : tide_value_bits(number);
    /* Infinity is meant only if it is written as a word, which ends with a letter. */
    return !isinf(number) || text.ptr[text.len - 1] > '9';
}

/* Says that a series has more labels than there is room for. */
#define TIDE__TOO_MANY "there are too many labels"

#endif
