/* Quoting. The rules are those of Go, which Prometheus uses. */
#include "parse_private.h"

#include "tide/base/unicode.h"

#include <stdio.h>

void tide__quote_rune(uint32_t rune, char *text, size_t text_bytes)
{
    struct tide_buf quoted = {0};

    tide_unicode_quote_rune(rune, false, &quoted);
    snprintf(text, text_bytes, "%.*s", (int)quoted.len, quoted.len > 0 ? (char *)quoted.ptr : "");
    tide_buf_deinit(&quoted);
}
