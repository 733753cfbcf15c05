#include "text.h"

#include "tide/base/hash.h"

#include <inttypes.h>

#define EMBED(name, file)                                                                          \
    __asm__(".pushsection .rodata\n.global " name "\n" name ":\n"                                  \
            ".incbin \"" CORPUS_DIR "/" file "\"\n.byte 0\n.popsection")

EMBED("corpus_writes", "writes.txt");
EMBED("corpus_queries", "queries.txt");

bool corpus_next_line(const char **text, struct tide_slice *out)
{
    while (**text != '\0') {
        *out = (struct tide_slice){(const uint8_t *)*text, strcspn(*text, "\n")};
        *text += out->len + strlen("\n");
        if (out->len > 0 && out->ptr[0] != '#')
            return true;
    }
    return false;
}

void corpus_expand(struct tide_slice line, int64_t start_ms, int repetition, int repetitions,
                   struct tide_buf *out)
{
    const int64_t time_ms = start_ms + CORPUS_US / SIM_MS / repetitions * repetition;
    const int64_t random = (int64_t)(tide_hash64(line, (uint64_t)repetition) % 99) + 1;
    const struct {
        char name;
        const char *format;
        int64_t value;
    } variables[] = {
        {'i', "%" PRId64, repetition},
        {'x', "%016" PRIx64, repetition},
        {'m', "%" PRId64, repetition % 3},
        {'c', "%" PRId64, repetition % 100 + 1},
        {'r', "%" PRId64, random},
        {'s', "%" PRId64, time_ms / 1000},
        {'t', "%" PRId64, time_ms},
        {'n', "%" PRId64 "000000", time_ms},
        {'e', "%" PRId64 "000000", time_ms + 10 * random},
        {'S', "%" PRId64, start_ms / 1000},
        {'E', "%" PRId64, (start_ms + CORPUS_US / SIM_MS) / 1000 + 30},
    };
    const size_t variable_count = sizeof(variables) / sizeof(variables[0]);

    for (size_t at = 0; at < line.len; at++) {
        const int name = line.ptr[at] == '$' && at + 1 < line.len ? line.ptr[at + 1] : '\0';
        size_t found = 0;

        while (found < variable_count && variables[found].name != name)
            found++;
        if (found == variable_count) {
            tide_buf_byte(out, line.ptr[at]);
        } else {
            tide_buf_printf(out, variables[found].format, variables[found].value);
            at++;
        }
    }
}
