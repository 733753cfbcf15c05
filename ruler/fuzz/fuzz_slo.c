/* Any file of objectives becomes rules that a rule file may have, or has an error with a message.
 */
#include "rules_private.h"
#include "slo/slo_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide__rule_defaults defaults = {.interval_ms = 60000};
    struct tide_diag diag = {{0}};
    struct tide_buf known = {0}, rules = {0};
    struct tide__rule_file file;

    if (tide__slo_file_convert((struct tide_slice){data, size}, &known, &rules, &diag) != TIDE_OK) {
        TIDE_ASSERT(diag.text[0] != '\0');
    } else {
        TIDE_ASSERT(tide__rule_file_read(tide_buf_view(&rules), &defaults, &file, &diag) ==
                    TIDE_OK);
        tide__rule_file_deinit(&file);
    }
    tide_buf_deinit(&known);
    tide_buf_deinit(&rules);
    return 0;
}
