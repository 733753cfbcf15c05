/* The input is a regular expression and lines, separated by NUL bytes. Line filters and label
 * filters keep the lines that RE2 says, whatever shortcut they take. */
#include "../test/batch_builder.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Larger programs take long to compile, and may be refused for a line. */
#define INSTRUCTIONS_MAX 5000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct batch_builder builder;
    const struct tide_slice pattern =
        builder_split(&builder, (struct tide_slice){data, size < 4096 ? size : 4096});
    const struct tide_logs_batch batch = builder_batch(&builder);
    struct tide_regex *regex = NULL;

    if (tide_regex_new_search(pattern, &regex, NULL) == TIDE_OK &&
        tide_regex_cost(regex, 0) <= INSTRUCTIONS_MAX)
        TIDE_ASSERT(agrees_with_re2(pattern, &batch, size % 2 == 0));
    tide_regex_free(regex);
    builder_deinit(&builder);
    return 0;
}
