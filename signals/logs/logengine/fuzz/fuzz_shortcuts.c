/* Neither the text index nor the groups of a chunk change the result of a pipeline. */
#include "support_shortcuts.h"

/* Longer lines, repeated, would make several chunks. */
#define INPUT_BYTES_MAX 4096u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && size <= INPUT_BYTES_MAX)
        shortcuts_check((struct tide_slice){data, size}, &(struct shortcut_counts){0});
    return 0;
}
