/* Any bytes become text of bounded length, of which each line can be read. */
#include "tide/formats/exposition.h"
#include "tide/formats/metric_family.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define TEXT_BYTES_MAX 100000u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf text = {0};
    const char *why = NULL;
    const enum tide_err err = tide_metric_families_print((struct tide_slice){data, size},
                                                         TEXT_BYTES_MAX, NULL, &text, NULL, &why);
    struct tide_exposition in = {.rest = tide_buf_view(&text)};
    struct tide_exposition_item item;
    enum tide_err read = TIDE_OK;

    if ((err == TIDE_ERR_CORRUPT) != (why != NULL))
        abort();
    while (err == TIDE_OK && (read = tide_exposition_next(&in, &item, &why)) != TIDE_END)
        if (read != TIDE_OK)
            abort();
    tide_buf_deinit(&in.help);
    tide_buf_deinit(&text);
    return 0;
}
