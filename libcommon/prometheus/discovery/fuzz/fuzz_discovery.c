/* Property: any configuration is read or rejected with a reason. Whatever files, DNS, HTTP, Docker,
 * Consul and Kubernetes then respond, the targets can be listed, their labels are sorted and not
 * empty, and no memory stays allocated. The input is a script (test/support_script.h). */
#include "support_script.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err check_target(void *context, struct tide_labels target,
                                  struct tide_arena *arena)
{
    (void)context, (void)arena;
    for (size_t i = 0; i < target.count; i++) {
        TIDE_ASSERT(target.pairs[i].name.len > 0);
        TIDE_ASSERT(target.pairs[i].value.len > 0);
        TIDE_ASSERT(i == 0 || tide_slice_cmp(target.pairs[i - 1].name, target.pairs[i].name) < 0);
    }
    return TIDE_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const long live = tide_test_mem_live();
    struct script script = {0};
    enum tide_err err = script_open(&script, (struct tide_slice){data, size});

    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_INVALID);
    /* Running fails if the configuration needs too many providers. */
    if (err == TIDE_OK && script_run(&script) == TIDE_OK) {
        err = tide_discovery_targets(script.discovery, &script.configs, check_target, NULL);
        TIDE_ASSERT(err == TIDE_OK);
    }
    script_close(&script);
    TIDE_ASSERT(tide_test_mem_live() == live);
    return 0;
}
