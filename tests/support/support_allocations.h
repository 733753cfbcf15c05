/* Makes each allocation of some work fail in turn. Include it after cmocka.h. */
#ifndef TIDE_SUPPORT_ALLOCATIONS_H
#define TIDE_SUPPORT_ALLOCATIONS_H

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* Does the work, frees all that it has allocated, and adds its results to *digest. */
typedef enum tide_err allocating_work(void *context, uint64_t *digest);

static inline void digest_add(uint64_t *digest, const void *bytes, size_t len)
{
    *digest = tide_hash64((struct tide_slice){bytes, len}, *digest);
}

/* Calls `work` without a failure, and then once for each of its allocations, also those from
 * arenas, which fails. Each call must leave no memory allocated. It must return TIDE_ERR_NO_MEMORY,
 * or have the results of the first call: a cache, for example, can do without memory. */
static inline void fail_each_allocation(allocating_work *work, void *context)
{
    const long live = tide_test_mem_live();
    uint64_t expected = 0;
    int error_count = 0;
    bool fired = true;

    assert_int_equal(work(context, &expected), TIDE_OK);
    for (int nth = 1; fired; nth++) {
        uint64_t digest = 0;
        enum tide_err err;

        tide_test_mem_fail_in_arenas(true);
        tide_test_mem_fail_nth(nth);
        err = work(context, &digest);
        fired = tide_test_mem_fired();
        tide_test_mem_fail_in_arenas(false);
        if (err != TIDE_OK && !(fired && err == TIDE_ERR_NO_MEMORY))
            fail_msg("allocation %d: the error is %s", nth, tide_err_name(err));
        if (err == TIDE_OK && digest != expected)
            fail_msg("allocation %d: there is no error, but the results differ", nth);
        if (tide_test_mem_live() != live)
            fail_msg("allocation %d: %ld allocations are left", nth, tide_test_mem_live() - live);
        error_count += err != TIDE_OK;
    }
    assert_true(expected != 0 && error_count > 0); /* Otherwise nothing was tested. */
}

#endif
