/* An operator requests a process without a cluster to compact all its shards, and to delete samples
 * in them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/admin/admin.h"
#include "tide/base/clock.h"

#include <stdio.h>
#include <string.h>

#define SERIES 20
#define T 1000

static struct store store;
static struct tide_objects *objects;
static struct tide_admin *admin;

static int start(void **state)
{
    char dir[96];
    const struct tide_objects_options place = {.url = dir};
    struct tide_admin_options options = {.data_dir = store.dir};

    (void)state;
    store_init(&store);
    snprintf(dir, sizeof(dir), "%s/objects", store.dir);
    assert_int_equal(tide_objects_open(&place, &objects, NULL), TIDE_OK);
    store.options.objects = objects;
    store_open(&store);
    for (int n = 0; n < SERIES; n++)
        write_one(&store, "team-a", "up", n, T, n);
    options.ingester = store.ingester;
    options.compactor.objects = objects;
    options.compactor.signals = store.options.signals;
    options.compactor.identity_seed = tide_ingester_identity_seed(store.ingester);
    assert_int_equal(tide_admin_new(&options, &admin, NULL), TIDE_OK);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    tide_admin_free(admin);
    store_close(&store);
    tide_objects_close(objects);
    store_deinit(&store);
    return 0;
}

/* Returns what /api/v1/status/blocks says of a tenant. Valid until the next call. */
static const char *status(struct tide_slice tenant)
{
    static char text[4096];
    struct tide_buf out = {0};

    assert_int_equal(tide_block_status(tide_ingester_catalog(store.ingester), tenant, NULL,
                                       tide_admin_compactor(admin), &out),
                     TIDE_OK);
    assert_true(out.len < sizeof(text));
    memcpy(text, out.ptr, out.len);
    text[out.len] = '\0';
    tide_buf_deinit(&out);
    return text;
}

static void test_admin__compacts_all_shards(void **state)
{
    const struct tide_querier_admin *calls = tide_admin_api(admin);
    struct tide_diag diag = {{0}};

    (void)state;
    assert_non_null(strstr(status(TIDE_SLICE("team-a")), "\"blocks\":0"));
    assert_string_not_equal(read_all(&store, "team-a", "up"), "");
    assert_int_equal(calls->compact(calls->context, true, tide_clock_mono_ms() + 30000, &diag),
                     TIDE_OK);
    assert_string_equal(read_all(&store, "team-a", "up"), ""); /* The heads are empty. */
    assert_non_null(strstr(status(TIDE_SLICE("team-a")), "\"samples\":20"));
    assert_non_null(strstr(status(TIDE_SLICE("")), "\"tenant\":\"team-a\""));
    assert_non_null(strstr(status(TIDE_SLICE("team-b")), "\"samples\":0"));
}

static void test_admin__deletes_in_all_shards(void **state)
{
    const struct tide_querier_admin *calls = tide_admin_api(admin);
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_EQ, .name = TIDE_SLICE("__name__"), .value = TIDE_SLICE("up")};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("team-a"), .max_ms = 2 * T, .matchers = &matcher, .matcher_count = 1};

    (void)state;
    for (int n = 0; n < SERIES; n++)
        write_one(&store, "team-a", "up", n, 2 * T, n);
    assert_string_not_equal(read_all(&store, "team-a", "up"), "");
    assert_int_equal(calls->delete_series(calls->context, &tombstone, tide_clock_mono_ms(), NULL),
                     TIDE_ERR_TIMEOUT); /* Its time is over before it begins. */
    assert_int_equal(
        calls->delete_series(calls->context, &tombstone, tide_clock_mono_ms() + 30000, NULL),
        TIDE_OK);
    assert_string_equal(read_all(&store, "team-a", "up"), "");
    assert_int_equal(calls->clean_tombstones(calls->context, tide_clock_mono_ms() + 30000, NULL),
                     TIDE_OK);
    assert_non_null(strstr(status(TIDE_SLICE("team-a")), "\"samples\":0"));
}

static void test_admin__that_stops_merges_no_more(void **state)
{
    const struct tide_querier_admin *calls = tide_admin_api(admin);
    const int64_t deadline_ms = tide_clock_mono_ms() + 60000;
    const struct tide_matcher matcher = {
        .op = TIDE_MATCH_EQ, .name = TIDE_SLICE("__name__"), .value = TIDE_SLICE("up")};
    const struct tide_tombstone tombstone = {
        .tenant = TIDE_SLICE("team-a"), .max_ms = T, .matchers = &matcher, .matcher_count = 1};
    struct tide_diag diag = {{0}};

    (void)state;
    assert_int_equal(calls->clean_tombstones(calls->context, deadline_ms, &diag), TIDE_OK);
    tide_admin_stop(admin);
    assert_int_equal(calls->clean_tombstones(calls->context, deadline_ms, &diag),
                     TIDE_ERR_CANCELED);
    assert_int_equal(calls->compact(calls->context, true, deadline_ms, &diag), TIDE_ERR_CANCELED);
    assert_int_equal(calls->delete_series(calls->context, &tombstone, deadline_ms, &diag), TIDE_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_admin__compacts_all_shards),
        cmocka_unit_test(test_admin__deletes_in_all_shards),
        cmocka_unit_test(test_admin__that_stops_merges_no_more),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
