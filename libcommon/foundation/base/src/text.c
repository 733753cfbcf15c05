#include "tide/base/text.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"

bool tide_comma_list_has(struct tide_slice list, struct tide_slice item)
{
    while (list.len > 0)
        if (tide_slice_eq(tide_slice_split(&list, ','), item))
            return true;
    return false;
}

char *tide_strdup(const char *text)
{
    const size_t bytes = strlen(text) + 1;
    char *copy = tide_mem_alloc(bytes);

    return copy == NULL ? NULL : memcpy(copy, text, bytes);
}

void tide_buf_percent_encoded(struct tide_buf *out, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        tide_buf_printf(out, "%%%02X", text.ptr[i]);
}

void tide_buf_escaped(struct tide_buf *out, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        if (c == '\\' || c == '"' || c == '\n')
            tide_buf_byte(out, '\\');
        tide_buf_byte(out, c == '\n' ? 'n' : c);
    }
}

void tide_buf_number(struct tide_buf *out, double v, size_t (*format)(double, char *))
{
    char text[TIDE_NUMBER_TEXT_MAX];

    tide_buf_add(out, text, format(v, text));
}
