/* The tests of ids and templates follow from the two rules in template_private.h. */
#include "prefilter_private.h"

#include "template_private.h"
#include "vector_private.h"

#include "tide/base/hex.h"

/* Only so much of a text is compared at each position, which keeps the worst case linear. */
#define COMPARED_BYTES_MAX 32u

/* Fewer digits are in the ids of most chunks by chance. */
#define ID_PART_DIGITS_MIN 6u

/* Variables that are no ids have neither letters nor hexadecimal neighbours. So a run with a letter
 * is an id, or it is whole in a template. */
uint8_t tide__logs_id_part_digits(struct tide_slice templates)
{
    size_t digits = ID_PART_DIGITS_MIN;

    for (size_t at = 0; at < templates.len;) {
        uint64_t hex = 0, starts;
        size_t len = 0;

        for (unsigned i = 0; i < 64; i += VECTOR_BYTES)
            hex |= vector_hex(vector_load(templates.ptr + at + i)) << i;
        starts = hex & hex >> 1;
        starts &= starts >> 2 & starts >> (ID_PART_DIGITS_MIN - 2);
        at += starts == 0 ? 64 - ID_PART_DIGITS_MIN : (size_t)__builtin_ctzll(starts);
        while (starts != 0 && at + len < templates.len &&
               tide__logs_is_hex(templates.ptr[at + len]))
            len++;
        if (len >= digits && tide__logs_has_letter(templates.ptr + at, len))
            digits = len + 1;
        at += len;
    }
    return digits < TIDE__LOGS_ID_DIGITS_MIN ? (uint8_t)digits : 0;
}

/* Returns the first run of digits in a text that can only be part of an id, or an empty slice. */
static struct tide_slice find_id(struct tide_slice text, size_t part_digits)
{
    for (size_t start = 0, end = 0; start < text.len; start = ++end) {
        while (end < text.len && tide__logs_is_hex(text.ptr[end]))
            end++;
        if (tide__logs_is_id(text.ptr + start, end - start) ||
            (part_digits > 0 && end - start >= part_digits &&
             tide__logs_has_letter(text.ptr + start, end - start)))
            return (struct tide_slice){text.ptr + start, end - start};
    }
    return (struct tide_slice){NULL, 0};
}

bool tide__logs_ids_may_contain(struct tide__logs_input *input, struct tide__logs_decoded *decoded,
                                struct tide_slice text)
{
    const struct tide_slice id = find_id(text, decoded->column->id_part_digits);
    uint8_t packed[COMPARED_BYTES_MAX / 2];

    if (!decoded->column->has_templates || id.len == 0)
        return true;
    if (!tide__logs_column_read_ids(input, decoded))
        return false;
    /* Either the first or the second digit begins a byte. */
    for (size_t skipped = 0; skipped < 2; skipped++) {
        const size_t len =
            ((id.len < COMPARED_BYTES_MAX ? id.len : COMPARED_BYTES_MAX) - skipped) / 2;

        if (tide_hex_decode((struct tide_slice){id.ptr + skipped, 2 * len}, packed, len) &&
            tide_slice_find(decoded->ids, (struct tide_slice){packed, len}) != SIZE_MAX)
            return true;
    }
    return false;
}

static bool may_be_equal(const uint8_t *template, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (template[i] != text.ptr[i] &&
            !(template[i] >= TIDE__LOGS_FILLER && tide__logs_is_hex(text.ptr[i])))
            return false;
    return true;
}

bool tide__logs_templates_may_contain(struct tide__logs_input *input,
                                      struct tide__logs_decoded *decoded, struct tide_slice text)
{
    size_t first = 0, last, len;

    if (text.len > COMPARED_BYTES_MAX)
        text.len = COMPARED_BYTES_MAX;
    /* The first and the last byte that no variable can have are searched together. */
    while (first < text.len && tide__logs_is_hex(text.ptr[first]))
        first++;
    if (!decoded->column->has_templates || first == text.len)
        return true;
    for (last = text.len - 1; tide__logs_is_hex(text.ptr[last]);)
        last--;
    if (!tide__logs_column_read_templates(input, decoded))
        return false;
    len = decoded->template_offsets[decoded->template_count];
    for (size_t at = 0; at < len; at += VECTOR_BYTES) {
        const uint8_t *window = decoded->templates + at;
        uint64_t starts = vector_equal(vector_load(window + first), text.ptr[first]) &
                          vector_equal(vector_load(window + last), text.ptr[last]);

        for (; starts != 0; starts &= starts - 1)
            if (may_be_equal(window + __builtin_ctzll(starts), text))
                return true;
    }
    return false;
}

static_assert(COMPARED_BYTES_MAX + VECTOR_BYTES <= TIDE_LOGS_PADDING, "reads end in the padding");
