/* Property: hints, columns and caches do not change the result of a query. */
#include "support_shortcuts.h"

#include "tide/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    (void)shortcuts_check(tide_hash64((struct tide_slice){data, size}, 0) | 1, 4);
    return 0;
}
