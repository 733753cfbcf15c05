/* A value is a copy of its template, with digits written over the markers. The markers of a
 * template are parsed once. */
#include "template_private.h"

#include "vector_private.h"

#include "tide/base/binary.h"
#include "tide/base/hex.h"
#include "tide/base/mem.h"

/* The place of a variable in a template. */
struct field {
    uint32_t offset;
    uint32_t digits;         /* Before the fraction. Not set for clocks. */
    uint8_t fraction_digits; /* They follow a separator. */
    uint8_t kind;
};

struct array {
    uint64_t *values;
    size_t count;
    size_t next; /* Above `count` if too many values were taken. */
};

struct renderer {
    struct field *fields;
    size_t field_count, field_capacity;
    uint32_t *first_fields; /* By template, and one more. */
    /* A reference that was taken is replaced by what it stands for: the offset of an id, or the
     * value of a decimal. */
    struct array id_references, decimal_references, decimals, time_errors;
    struct tide_slice ids; /* As digits. */
    size_t next_id;
    struct tide__logs_clocks clocks;
};

/* ---- Fields ---- */

static size_t count_fillers(const uint8_t *text)
{
    size_t count = 0, more;

    do {
        more = (size_t)__builtin_ctzll(~vector_equal(vector_load(text + count), TIDE__LOGS_FILLER));
        count += more;
    } while (more == VECTOR_BYTES);
    return count;
}

/* Returns the length of the variable at a marker, or 0 if it is invalid. */
static size_t parse_field(const uint8_t *marker, struct field *out)
{
    const bool is_clock = *marker >= TIDE__LOGS_CLOCK;
    const size_t digits = is_clock ? TIDE__LOGS_CLOCK_BYTES : 1 + count_fillers(marker + 1);
    const size_t fraction = *marker == TIDE__LOGS_ID ? 0 : count_fillers(marker + digits + 1);
    const size_t len = digits + (fraction > 0) + fraction;

    out->kind = *marker;
    out->digits = (uint32_t)digits;
    out->fraction_digits = (uint8_t)fraction;
    if (*marker == TIDE__LOGS_FILLER || *marker > TIDE__LOGS_ENTRY_CLOCK ||
        len < TIDE__LOGS_DECIMAL_BYTES_MIN)
        return 0;
    if (is_clock)
        return fraction <= TIDE__LOGS_FRACTION_DIGITS_MAX ? len : 0;
    return *marker == TIDE__LOGS_ID || digits + fraction <= TIDE__LOGS_NUMBER_DIGITS_MAX ? len : 0;
}

static enum tide_err parse_template(struct renderer *renderer, const uint8_t *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        const uint64_t markers = vector_at_least(vector_load(text + at), TIDE__LOGS_FILLER);
        struct field field;
        size_t field_len;

        if (markers == 0) {
            at += VECTOR_BYTES;
            continue;
        }
        at += (size_t)__builtin_ctzll(markers);
        if (at >= len)
            break;
        field.offset = (uint32_t)at;
        field_len = parse_field(text + at, &field);
        at += field_len;
        if (field_len == 0 || at > len)
            return TIDE_ERR_CORRUPT;
        if (tide_mem_grow((void **)&renderer->fields, &renderer->field_capacity,
                          renderer->field_count + 1, sizeof(field)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        renderer->fields[renderer->field_count++] = field;
    }
    return TIDE_OK;
}

static bool parse_templates(struct tide_frame_reader *reader, struct renderer *renderer,
                            const struct tide__logs_decoded *decoded)
{
    const uint32_t *offsets = decoded->template_offsets;

    renderer->first_fields =
        tide_frame_reader_array(reader, decoded->template_count + 1, sizeof(uint32_t));
    if (renderer->first_fields == NULL)
        return false;
    renderer->first_fields[0] = 0;
    reader->err = tide_mem_grow((void **)&renderer->fields, &renderer->field_capacity,
                                decoded->template_count, sizeof(*renderer->fields));
    for (size_t i = 0; i < decoded->template_count && reader->err == TIDE_OK; i++) {
        reader->err = parse_template(renderer, decoded->templates + offsets[i],
                                     offsets[i + 1] - offsets[i] - 1);
        renderer->first_fields[i + 1] = (uint32_t)renderer->field_count;
    }
    return reader->err == TIDE_OK;
}

/* ---- Variables. The render_ functions return false if they are invalid. ---- */

static void read_array(struct tide_frame_reader *reader, size_t count_max, struct array *out)
{
    out->count = (size_t)tide_get_uvarint_max(&reader->section, count_max);
    out->values = tide_frame_get_integers(reader, out->count);
}

static uint64_t take(struct array *array)
{
    return array->next++ < array->count ? array->values[array->next - 1] : 0;
}

/* Takes a reference, and returns its place. If it refers to an earlier value, that is now there. */
static uint64_t *take_reference(struct array *references, bool *is_new)
{
    const uint64_t distance = take(references);
    uint64_t *place;

    if (references->next > references->count || distance >= references->next)
        return NULL;
    place = &references->values[references->next - 1];
    *place = *(place - distance);
    *is_new = distance == 0;
    return place;
}

static inline void print_pair(uint8_t *to, uint64_t value)
{
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";

    memcpy(to, &pairs[2 * value], 2);
}

/* Writes the last `count` digits of a value, and returns the digits before them. */
static inline uint64_t print_digits(uint8_t *to, size_t count, uint64_t value)
{
    for (; count >= 2; count -= 2, value /= 100)
        print_pair(to + count - 2, value % 100);
    if (count == 0)
        return value;
    *to = (uint8_t)('0' + value % 10);
    return value / 10;
}

static bool render_id(struct renderer *renderer, const struct field *field, uint8_t *to)
{
    bool is_new = false;
    uint64_t *offset = take_reference(&renderer->id_references, &is_new);

    if (offset == NULL)
        return false;
    if (is_new) {
        *offset = renderer->next_id;
        renderer->next_id += field->digits + field->digits % 2;
    }
    if (*offset + field->digits > renderer->ids.len)
        return false;
    memcpy(to, renderer->ids.ptr + *offset, field->digits);
    return true;
}

static bool render_number(struct renderer *renderer, const struct field *field, int64_t time_ns,
                          uint8_t *to)
{
    uint64_t value;

    if (field->kind == TIDE__LOGS_UNIX_TIME) {
        value = tide__logs_unix_time(time_ns, field->digits + field->fraction_digits) +
                (uint64_t)tide_unzigzag(take(&renderer->time_errors));
    } else {
        bool is_new = false;
        uint64_t *place = take_reference(&renderer->decimal_references, &is_new);

        if (place == NULL)
            return false;
        if (is_new)
            *place = take(&renderer->decimals);
        value = *place;
    }
    value = print_digits(to + field->digits + 1, field->fraction_digits, value);
    return print_digits(to, field->digits, value) == 0;
}

static bool render_clock(struct renderer *renderer, const struct field *field, int64_t time_ns,
                         uint8_t *to)
{
    const size_t digits = field->fraction_digits;
    uint64_t clock, seconds;

    if (field->kind == TIDE__LOGS_ENTRY_CLOCK) {
        clock = tide__logs_clock_of((uint64_t)time_ns % TIDE__LOGS_DAY_NS, digits);
    } else {
        const uint64_t predicted = tide__logs_clocks_predict(&renderer->clocks, digits);

        /* Unsigned, so that sums of hostile values wrap around. */
        clock = predicted + (uint64_t)tide_unzigzag(take(&renderer->time_errors));
        if (clock >= TIDE__LOGS_DAY_S * tide__logs_powers_of_ten[digits])
            return false;
        tide__logs_clocks_update(&renderer->clocks, digits, predicted, clock);
    }
    seconds = print_digits(to + TIDE__LOGS_CLOCK_BYTES + 1, digits, clock);
    print_pair(to, seconds / 3600);
    print_pair(to + 3, seconds / 60 % 60);
    print_pair(to + 6, seconds % 60);
    return true;
}

static bool render_values(struct renderer *renderer, const struct tide__logs_decoded *decoded,
                          const int64_t *times_ns, uint8_t *text)
{
    bool is_valid = true;

    for (size_t i = 0; i < decoded->column->count && is_valid; i++) {
        const uint32_t number = decoded->template_numbers[i];
        const int64_t time_ns = times_ns[tide__logs_row(decoded->rows, i)];
        uint8_t *to = text + decoded->offsets[i];

        memcpy(to, decoded->templates + decoded->template_offsets[number],
               decoded->offsets[i + 1] - decoded->offsets[i]);
        tide__logs_clocks_begin(&renderer->clocks, time_ns);
        /* An invalid reference is not replaced, so no later one may be followed to it. */
        for (size_t j = renderer->first_fields[number];
             is_valid && j < renderer->first_fields[number + 1]; j++) {
            const struct field *field = &renderer->fields[j];

            if (field->kind == TIDE__LOGS_ID)
                is_valid &= render_id(renderer, field, to + field->offset);
            else if (field->kind >= TIDE__LOGS_CLOCK)
                is_valid &= render_clock(renderer, field, time_ns, to + field->offset);
            else
                is_valid &= render_number(renderer, field, time_ns, to + field->offset);
        }
    }
    return is_valid && renderer->next_id == renderer->ids.len &&
           renderer->id_references.next == renderer->id_references.count &&
           renderer->decimal_references.next == renderer->decimal_references.count &&
           renderer->decimals.next == renderer->decimals.count &&
           renderer->time_errors.next == renderer->time_errors.count;
}

const uint8_t *tide__logs_templates_render(struct tide_frame_reader *reader,
                                           const struct tide__logs_decoded *decoded,
                                           const int64_t *times_ns)
{
    size_t room = decoded->column->bytes;
    struct renderer renderer = {.fields = NULL};
    uint8_t *text = tide_frame_reader_array(reader, decoded->offsets[decoded->column->count], 1);
    char *ids = tide_frame_reader_array(reader, 2 * decoded->ids.len + 1, 1);

    /* The variables must fit into the text, which bounds their number. */
    read_array(reader, room / TIDE__LOGS_ID_DIGITS_MIN, &renderer.id_references);
    room -= renderer.id_references.count * TIDE__LOGS_ID_DIGITS_MIN;
    read_array(reader, room / TIDE__LOGS_DECIMAL_BYTES_MIN, &renderer.decimal_references);
    room -= renderer.decimal_references.count * TIDE__LOGS_DECIMAL_BYTES_MIN;
    read_array(reader, renderer.decimal_references.count, &renderer.decimals);
    read_array(reader, room / TIDE__LOGS_CLOCK_BYTES, &renderer.time_errors);
    if (text != NULL && ids != NULL && parse_templates(reader, &renderer, decoded)) {
        tide_hex_encode(decoded->ids.ptr, decoded->ids.len, ids);
        renderer.ids = (struct tide_slice){(const uint8_t *)ids, 2 * decoded->ids.len};
        tide_frame_expect(reader, render_values(&renderer, decoded, times_ns, text));
    }
    tide_mem_free(renderer.fields);
    return reader->err == TIDE_OK ? text : NULL;
}
