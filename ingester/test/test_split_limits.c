/* How a split divides series quotas and size limits. The states are made by hand, with a signal
 * whose heads are only numbers of series. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "shard/shard_private.h"

#include "tide/base/mem.h"

#include <stdio.h>

#define ALL ((struct tide_label){0})
#define METRIC ((struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("x")})
#define NOW_MS INT64_C(1800000000000)
#define HALF (UINT32_C(1) << 31)

static struct tide_ingester ingester;
static struct tide_shard parent, child;

/* ---- States ---- */

static enum tide_err head_new(const struct tide_head_spec *spec, void **out)
{
    (void)spec;
    *out = tide_mem_new(sizeof(uint32_t));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* All series are of one metric. */
static uint32_t count_series(void *head, struct tide_label label)
{
    (void)label;
    return *(uint32_t *)head;
}

static enum tide_err each_metric(void *head, void (*visit)(void *context, struct tide_label label),
                                 void *context)
{
    (void)head;
    visit(context, METRIC);
    return TIDE_OK;
}

static bool count_before(void *head, int64_t before_ms, bool exact, uint64_t *items)
{
    (void)head, (void)before_ms, (void)exact;
    *items = 0;
    return false;
}

static void invalidate(void *head, int64_t min_ms, int64_t max_ms)
{
    (void)head, (void)min_ms, (void)max_ms;
}

static const struct tide_head_ops head_ops = {.head_new = head_new,
                                              .head_free = tide_mem_free,
                                              .count_before = count_before,
                                              .invalidate = invalidate};
static const struct tide_series_ops series_ops = {count_series, each_metric};
static const struct tide_signal counting = {.heads = &head_ops, .series = &series_ops};

static int setup(void **unused)
{
    struct tide_shard *const both[] = {&parent, &child};

    (void)unused;
    ingester.initial_count = 1;
    for (size_t i = 0; i < 2; i++) {
        both[i]->ingester = &ingester;
        assert_int_equal(tide__state_new(&ingester, &both[i]->state), TIDE_OK);
        both[i]->state->range = tide_shard_range_initial(0, 1);
        both[i]->state->settings.tenants_max = 10;
        tide__time_update(&both[i]->state->time, NOW_MS, 0);
    }
    return 0;
}

static int teardown(void **unused)
{
    (void)unused;
    tide__state_unref(parent.state);
    tide__state_unref(child.state);
    return 0;
}

/* Gives the child everything from a key of the tenant "t" on. */
static void cut(uint32_t key)
{
    child.state->range.first = tide_position(tide_tenant_hash(TIDE_SLICE("t")), key);
    parent.state->range.last = child.state->range.first - 1;
}

static void split(void)
{
    assert_int_equal(tide__limits_split(parent.state, child.state), TIDE_OK);
}

/* ---- Series ---- */

static void limits_set(struct tide_shard_limits limits)
{
    parent.state->settings.series.others.shard = child.state->settings.series.others.shard = limits;
}

static void series_add(struct tide_shard *shard, uint32_t series)
{
    struct head *head;

    assert_int_equal(tide__state_head_new(shard->state, &counting, TIDE_SLICE("t"), &head),
                     TIDE_OK);
    *(uint32_t *)head->data = series;
}

static uint32_t quota(const struct tide_shard *shard, const char *tenant, struct tide_label label)
{
    return tide_shard_quota(shard, tide_slice_str(tenant), label);
}

static void step(struct tide_shard *shard, Store__Quotas__Step kind, const char *tenant,
                 uint32_t series)
{
    Store__Quota one = STORE__QUOTA__INIT, *list = &one;
    Store__Quotas message = STORE__QUOTAS__INIT;

    one.tenant = tide_proto_bytes(tide_slice_str(tenant));
    one.series_max = 1000;
    one.series = series;
    message.step = kind;
    message.round = shard->state->quotas.round + (kind == STORE__QUOTAS__STEP__TAKE);
    message.quotas = &list;
    message.n_quotas = 1;
    assert_int_equal(tide__apply_quotas(shard, &message), TIDE_OK);
}

static void test_split_limits__parts_follow_the_keys_and_add_up_to_the_limit(void **unused)
{
    uint32_t sum = 0;

    (void)unused;
    limits_set((struct tide_shard_limits){.series_max = 1001});
    ingester.initial_count = 3;
    for (uint32_t i = 0; i < 3; i++) {
        const struct tide_shard_range range = tide_shard_range_initial(i, 3);
        const uint32_t before = i < 2 ? 334 : 333;

        parent.state->range = child.state->range = range;
        assert_int_equal(quota(&parent, "t", ALL), before);
        cut(range.keys.first + (range.keys.last - range.keys.first) / 4);
        assert_int_equal(quota(&parent, "t", ALL), 83);
        sum += quota(&parent, "t", ALL) + quota(&child, "t", ALL);
        /* Another tenant is in one half, with all that it had. */
        assert_int_equal(quota(&parent, "u", ALL) + quota(&child, "u", ALL), before);
        assert_int_equal(quota(&parent, "u", ALL) * quota(&child, "u", ALL), 0);
    }
    assert_int_equal(sum, 1001);
}

static void test_split_limits__uneven_halves_keep_their_series_and_share_the_rest(void **unused)
{
    (void)unused;
    limits_set((struct tide_shard_limits){.series_max = 1000, .series_per_metric_max = 100});
    cut(HALF);
    series_add(&parent, 20);
    series_add(&child, 70);
    split();
    assert_int_equal(quota(&parent, "t", METRIC), 25);
    assert_int_equal(quota(&child, "t", METRIC), 75);
    assert_int_equal(quota(&parent, "t", ALL), 500);
    assert_int_equal(parent.state->quotas.count, 1); /* Parts that fit need no entry. */
}

static void test_split_limits__quotas_of_rounds_are_divided_or_moved(void **unused)
{
    struct tide_shard *with_u, *without_u;

    (void)unused;
    limits_set((struct tide_shard_limits){.series_max = 1000});
    for (int i = 0; i < 2; i++) {
        step(i == 0 ? &parent : &child, STORE__QUOTAS__STEP__TAKE, "t", 600);
        step(i == 0 ? &parent : &child, STORE__QUOTAS__STEP__TAKE, "u", 7);
    }
    cut(HALF / 2);
    series_add(&parent, 300);
    series_add(&child, 100);
    split();
    assert_int_equal(quota(&parent, "t", ALL), 350);
    assert_int_equal(quota(&child, "t", ALL), 250);
    with_u = tide_keys_count(tide__state_keys(child.state, TIDE_SLICE("u"))) > 0 ? &child : &parent;
    without_u = with_u == &child ? &parent : &child;
    step(without_u, STORE__QUOTAS__STEP__GIVE, "u", 50); /* The split has overtaken this round. */
    assert_int_equal(quota(with_u, "u", ALL), 7);
    assert_int_equal(quota(without_u, "u", ALL), 0);
}

/* ---- Sizes ---- */

static struct tide_block_entry block_of(const char *tenant, int n, uint64_t bytes, char name[64])
{
    snprintf(name, 64, "%s/0/%d", tenant, n);
    return (struct tide_block_entry){.tenant = tide_slice_str(tenant),
                                     .name = tide_slice_str(name),
                                     .min_ms = n,
                                     .max_ms = n,
                                     .bytes = bytes,
                                     .samples = 10,
                                     .series = 1};
}

/* Adds four blocks of 100 bytes. */
static void blocks_add(struct tide_shard *shard, const char *tenant, uint32_t share)
{
    for (int n = 0; n < 4; n++) {
        char name[64];
        struct tide_block_entry entry = block_of(tenant, n, 100, name);

        entry.share = share;
        entry.keys = tide__state_keys(shard->state, entry.tenant);
        assert_int_equal(tide__catalog_add(&shard->state->blocks, &entry), TIDE_OK);
    }
}

/* Lets time pass, and returns how many blocks retention leaves. */
static size_t blocks_after(struct tide_shard *shard, int minutes)
{
    for (int i = 0; i < minutes; i++) {
        tide__time_update(&shard->state->time, shard->state->time.now_ms + 60000, 60000);
        tide__grace_advance(shard);
    }
    tide__retention_blocks(shard);
    return shard->state->blocks.count;
}

static void test_split_limits__an_uneven_half_has_an_hour_before_blocks_are_deleted(void **unused)
{
    (void)unused;
    parent.state->settings.retention.of[TIDE_SIGNAL_METRICS].bytes_max =
        child.state->settings.retention.of[TIDE_SIGNAL_METRICS].bytes_max = 400;
    cut(HALF);
    blocks_add(&parent, "t", TIDE_BLOCK_SHARE_WHOLE / 4);
    blocks_add(&child, "t", TIDE_BLOCK_SHARE_WHOLE / 4 * 3);
    split();
    assert_int_equal(blocks_after(&child, 59), 4);
    assert_int_equal(atomic_load(&child.state->grace.samples), 14);
    assert_int_equal(blocks_after(&child, 1), 2);
    assert_int_equal(blocks_after(&parent, 60), 4);
}

static void test_split_limits__another_tenant_keeps_its_whole_size_without_grace(void **unused)
{
    const struct tide_tenant_retention own = {.tenant = TIDE_SLICE("u"),
                                              .retention.of[TIDE_SIGNAL_METRICS].bytes_max = 300};
    struct tide_shard *shard;

    (void)unused;
    cut(HALF);
    shard = tide_keys_count(tide__state_keys(child.state, own.tenant)) > 0 ? &child : &parent;
    shard->state->settings.retention.of[TIDE_SIGNAL_METRICS].bytes_max = 400;
    shard->state->settings.tenants = &own;
    shard->state->settings.tenant_count = 1;
    blocks_add(shard, "t", TIDE_BLOCK_SHARE_WHOLE);
    blocks_add(shard, "u", 0);
    split();
    assert_int_equal(blocks_after(shard, 0), 4 + 3);
    assert_int_equal(blocks_after(shard, 60), 2 + 3);
}

static void test_split_limits__a_rewritten_block_that_is_larger_gets_an_hour_too(void **unused)
{
    char old_name[64], name[64];
    const struct tide_block_entry old = block_of("t", 3, 100, old_name),
                                  larger = block_of("t", 4, 90, name);
    ProtobufCBinaryData names = tide_proto_bytes(old.name);
    Store__Replace change = STORE__REPLACE__INIT;
    Store__BlockEntry message, *with = &message;
    enum tide_err outcome = TIDE_OK;

    (void)unused;
    child.state->settings.retention.of[TIDE_SIGNAL_METRICS].bytes_max = 400;
    cut(HALF);
    blocks_add(&child, "t", TIDE_BLOCK_SHARE_WHOLE / 2);
    split();
    assert_int_equal(blocks_after(&child, 120), 4);
    tide_block_entry_to_message(&larger, &message);
    change.seen = child.state->blocks.last + 1;
    change.n_names = change.n_with = 1;
    change.names = &names;
    change.with = &with;
    assert_int_equal(tide__apply_replace(&child, &change, &outcome), TIDE_OK);
    assert_int_equal(outcome, TIDE_OK);
    assert_int_equal(blocks_after(&child, 59), 4);
    assert_int_equal(blocks_after(&child, 1), 3);
}

static void test_split_limits__a_shared_block_with_one_sample_gets_its_grace_period(void **unused)
{
    struct shard_settings settings = {.tenants_max = 10, .has_extended_grace = true};

    (void)unused;
    cut(HALF);
    blocks_add(&child, "t", TIDE_BLOCK_SHARE_WHOLE / 2);
    for (size_t i = 0; i < child.state->blocks.count; i++)
        child.state->blocks.list[i]->entry.samples = 1;
    child.state->settings.has_extended_grace = true;
    settings.retention.of[TIDE_SIGNAL_METRICS].time_ms = 1;
    assert_int_equal(tide__grace_settings_set(&child, &settings), TIDE_OK);
    assert_int_equal(blocks_after(&child, 59), 4);
    assert_int_equal(blocks_after(&child, 1), 0);
}

static void total_size_set(struct tide_shard *shard, uint64_t bytes, uint32_t size_factor)
{
    struct shard_settings settings = {.tenants_max = 10, .size_factor = size_factor};

    settings.retention.of[TIDE_SIGNAL_METRICS].bytes_max = bytes;
    assert_int_equal(tide__grace_settings_set(shard, &settings), TIDE_OK);
}

static void test_split_limits__one_half_may_use_the_total_size(void **unused)
{
    (void)unused;
    total_size_set(&child, 150, 2);
    cut(HALF);
    blocks_add(&child, "t", 0);
    split();
    assert_int_equal(blocks_after(&child, 0), 3);
    total_size_set(&child, 150, 0); /* From a leader with an old cluster map. */
    assert_int_equal(blocks_after(&child, 120), 3);
}

static void test_split_limits__a_cut_needs_the_limit_in_force(void **unused)
{
    Store__Expire expire = STORE__EXPIRE__INIT;

    (void)unused;
    total_size_set(&child, 1000, 1);
    blocks_add(&child, "t", 0);
    blocks_add(&child, "u", 0);
    total_size_set(&child, 500, 1);
    expire.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    expire.bytes_max = 500;
    expire.samples_ms = 3;
    assert_int_equal(tide__apply_expire(&child, &expire), TIDE_OK);
    assert_int_equal(blocks_after(&child, 60), 8);
    assert_int_equal(tide__apply_expire(&child, &expire), TIDE_OK);
    assert_int_equal(child.state->blocks.count, 5);
}

static void test_split_limits__shared_blocks_do_not_count_for_a_cut(void **unused)
{
    Store__Expire expire = STORE__EXPIRE__INIT;

    (void)unused;
    blocks_add(&parent, "t", 0);
    blocks_add(&child, "t", TIDE_BLOCK_SHARE_WHOLE / 4 * 3);
    expire.bytes_max = 250;
    tide__catalog_find_cut(&parent.state->blocks, NOW_MS, &expire);
    assert_int_equal(expire.samples_ms, 2);
    tide__catalog_find_cut(&child.state->blocks, NOW_MS, &expire);
    assert_int_equal(expire.samples_ms, INT64_MIN);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_split_limits__##name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(parts_follow_the_keys_and_add_up_to_the_limit),
        TEST(uneven_halves_keep_their_series_and_share_the_rest),
        TEST(quotas_of_rounds_are_divided_or_moved),
        TEST(an_uneven_half_has_an_hour_before_blocks_are_deleted),
        TEST(another_tenant_keeps_its_whole_size_without_grace),
        TEST(a_rewritten_block_that_is_larger_gets_an_hour_too),
        TEST(a_shared_block_with_one_sample_gets_its_grace_period),
        TEST(one_half_may_use_the_total_size),
        TEST(a_cut_needs_the_limit_in_force),
        TEST(shared_blocks_do_not_count_for_a_cut),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
