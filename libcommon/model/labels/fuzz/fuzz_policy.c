/* Property: any lines are refused as selectors, or give a policy that decodes, restricts, and has
 * no separator of tenants. Any bytes decode as a tenant, or give a policy that allows nothing. */
#include "tide/labels/policy.h"

#include "tide/base/assert.h"
#include "tide/base/text.h"

#define LINES_MAX 64u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_slice rest = {data, size}, lines[LINES_MAX];
    struct tide_buf encoded = {0};
    struct tide_policy policy;
    size_t count = 0;

    if (tide_policy_init(&policy, rest, NULL) != TIDE_OK)
        TIDE_ASSERT(policy.restricts && policy.selector_count == 0);
    tide_policy_deinit(&policy);
    while (rest.len > 0 && count < LINES_MAX)
        lines[count++] = tide_slice_split(&rest, '\n');
    if (tide_policy_encode(lines, count, &encoded, NULL) == TIDE_OK) {
        const enum tide_err err = tide_policy_init(&policy, tide_buf_view(&encoded), NULL);

        TIDE_ASSERT(err == TIDE_OK);
        TIDE_ASSERT(policy.restricts && policy.selector_count > 0);
        TIDE_ASSERT(memchr(encoded.ptr, '|', encoded.len) == NULL);
        tide_policy_deinit(&policy);
    }
    tide_buf_deinit(&encoded);
    return 0;
}
