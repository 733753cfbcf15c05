/* Removing an entry whatever its version is. */
#include "tide/signal/kv.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* One entry. Reads miss it until a change has passed through the log. */
struct store {
    uint64_t version; /* 0: there is no entry. */
    bool is_stale;
};

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    const struct store *store = context;
    const struct tide_kv_entry entry = {.key = key, .version = store->version};

    (void)diag;
    if (store->version != 0 && !store->is_stale)
        sink(sink_context, &entry);
    return TIDE_OK;
}

static enum tide_err remove_entry(void *context, struct tide_slice key, uint64_t seen,
                                  struct tide_diag *diag)
{
    struct store *store = context;

    (void)key, (void)diag;
    store->is_stale = false;
    if (store->version == 0 || seen != store->version)
        return TIDE_ERR_CONFLICT;
    store->version = 0;
    return TIDE_OK;
}

static void test_kv__a_stale_read_does_not_hide_an_entry_from_its_removal(void **state)
{
    struct store store = {.version = 7, .is_stale = true};
    const struct tide_kv kv = {.context = &store, .get = get, .remove = remove_entry};

    (void)state;
    assert_int_equal(tide_kv_replace(&kv, TIDE_SLICE("key"), NULL, NULL), TIDE_OK);
    assert_int_equal(store.version, 0);
    assert_int_equal(tide_kv_replace(&kv, TIDE_SLICE("key"), NULL, NULL), TIDE_ERR_NOT_FOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_kv__a_stale_read_does_not_hide_an_entry_from_its_removal),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
