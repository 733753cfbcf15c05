/* The table of keys, and the conversion to cluster settings and back. */
#include "values_private.h"

#include "tide/cluster/settings.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static void load(const char *const *assignments, struct tide_config *out)
{
    struct tide_config_flags flags = {0};
    struct tide_diag diag = {{0}};

    for (; *assignments != NULL; assignments++)
        flags.assignments.items[flags.assignments.count++] = *assignments;
    if (tide_config_load(&flags, out, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
}
#define LOAD(out, ...) load((const char *const[]){__VA_ARGS__, NULL}, out)

static bool member_fits(const struct config_key *key)
{
    switch (key->type) {
    case CONFIG_BOOL:
        return key->size == sizeof(bool);
    case CONFIG_ENUM:
        return key->size == sizeof(uint32_t) && key->choices != NULL;
    case CONFIG_INTEGER:
        return key->size == 8 || (key->size == 4 && tide__config_key_max(key) <= UINT32_MAX);
    case CONFIG_FRACTION:
    case CONFIG_SIZE:
    case CONFIG_DURATION:
    case CONFIG_RETENTION:
        return key->size == 8;
    case CONFIG_STRINGS:
        return key->size == sizeof(struct tide_config_strings);
    default:
        return key->size == sizeof(void *) && key->type != CONFIG_YAML;
    }
}

static void check_table(const struct config_table *table)
{
    for (const struct config_key *key = table->keys; key < table->keys + table->count; key++) {
        const char *name = config_key_name(table, key);
        struct tide_config_value value = {.key = key, .text = key->fallback};

        if (name == NULL)
            continue;
        assert_ptr_equal(tide__config_key_find(table, tide_slice_str(name)), key);
        assert_false(tide__config_is_section(table, tide_slice_str(name)));
        assert_true(tide_slice_ends(tide_slice_str(key->help), TIDE_SLICE(".")));
        assert_true(key->fallback == NULL || tide__config_scalar_parse(&value, NULL) == TIDE_OK);
        if (key->items != NULL)
            check_table(key->items);
        if ((key->properties & CONFIG_RULER) != 0)
            continue;
        if (!member_fits(key))
            fail_msg("the member of %s has the wrong type", name);
        assert_true(!table->of_tenant ||
                    key->offset + key->size <= sizeof(struct tide_config_tenant));
        assert_false((key->properties & CONFIG_SECRET) && (key->properties & CONFIG_CLUSTER_WIDE));
        for (const struct config_key *other = table->keys; other < key; other++)
            assert_true(other->size == 0 || other->offset != key->offset);
    }
}

static void test_every_row_is_consistent(void **state)
{
    (void)state;
    check_table(&tide__config_root_table);
}

static void assert_suggests(const struct config_table *table, const char *name, const char *meant)
{
    const struct tide_slice found = tide__config_key_suggest(table, tide_slice_str(name));

    if (!tide_slice_eq(found, tide_slice_str(meant)))
        fail_msg("%s leads to \"%.*s\"", name, TIDE_SLICE_ARGS(found));
}

static void test_unknown_names_lead_to_the_nearest_key(void **state)
{
    (void)state;
    assert_suggests(&tide__config_root_table, "query.timeot", "query.timeout");
    assert_suggests(&tide__config_root_table, "log.levle", "log.level");
    assert_suggests(&tide__config_root_table, "qeury", "query");
    assert_suggests(&tide__config_root_table, "rule_files", "ruler.rule_files");
    assert_suggests(&tide__config_root_table, "ruler.rule_query_offset", "ruler.query_offset");
    assert_suggests(&tide__config_root_table, "retention_period", "retention");
    assert_suggests(&tide__config_tenant_table, "ingestion_rate_mb", "log_ingestion_rate");
    assert_suggests(&tide__config_root_table, "giraffe", "");
}

static void test_tenants_inherit_and_override(void **state)
{
    const struct tide_tenant_limits *a;
    struct tide_config c;

    (void)state;
    LOAD(&c, "limits.ingestion_rate=7", "limits.max_global_series_per_user=9", "http.threads=0",
         "limits.tenants.a.max_samples_per_query=0", "limits.tenants.b.ingestion_rate=0",
         "limits.tenants.a.max_global_series_per_user=3");
    a = tide_limits_find(&c.limits, TIDE_SLICE("a"));
    assert_int_equal(a->samples_per_s_max, 7);
    assert_int_equal(a->shard.series_max, 3);
    assert_true(a->query_samples_max == UINT64_MAX);
    assert_int_equal(tide_limits_find(&c.limits, TIDE_SLICE("b"))->samples_per_s_max, 0);
    assert_int_equal(tide_limits_find(&c.limits, TIDE_SLICE("b"))->shard.series_max, 9);
    assert_int_equal(tide_limits_find(&c.limits, TIDE_SLICE("_tidemark"))->shard.series_max, 0);
    assert_int_equal(c.http_threads, 1);
    assert_true(c.tracing_sampling_fraction == 0.01);
    tide_config_deinit(&c);
}

static void assert_sampling(struct tide_selectors selectors, int64_t after_ms, const char *policy)
{
    assert_int_equal(selectors.count, 1);
    assert_int_equal(selectors.list[0].signal, TIDE_SIGNAL_TRACES);
    assert_int_equal(selectors.list[0].time_ms, after_ms);
    assert_true(tide_slice_eq(selectors.list[0].matchers[0].value, tide_slice_str(policy)));
}

static void test_tiered_retention_becomes_a_selector_of_each_tenant(void **state)
{
    struct tide_config own, blank, c;

    (void)state;
    LOAD(&own, "traces.sample_after=2h", "traces.keep_fraction=0.5",
         "limits.tenants.a.traces_keep_slower_than=3s", "limits.tenants.b.traces_sample_after=0",
         "limits.tenants.c.ingestion_rate=1", "limits.tenants.d.traces_keep_fraction=0");
    LOAD(&blank, "cluster.seeds=a:1", "target=querier");
    assert_int_equal(blank.selectors.count, 0);
    assert_int_equal(
        tide_config_with_settings(&blank, tide_buf_view(&own.cluster_settings), &c, NULL), TIDE_OK);
    assert_sampling(c.selectors, 7200000, "1000,2147483648");
    /* The first tenant is Tidemark's own. */
    assert_sampling(c.tenants[1].selectors, 7200000, "3000,2147483648");
    assert_int_equal(c.tenants[2].selectors.count, 0);
    assert_sampling(c.tenants[3].selectors, 7200000, "1000,2147483648");
    assert_sampling(c.tenants[4].selectors, 7200000, "1000,0");
    tide_config_deinit(&c);
    tide_config_deinit(&blank);
    tide_config_deinit(&own);
}

/* Names with dots interleave when the settings are sorted. The model is the number in each value.
 */
static void test_settings_carry_the_limits_of_every_tenant(void **state)
{
    static const char *const names[] = {"a", "a.j", "a.j.ingestion_rate", "a-b", "a.n", "b"};
    enum { COUNT = sizeof(names) / sizeof(names[0]) };
    char texts[2 * COUNT][96];
    const char *assignments[2 * COUNT + 1] = {NULL};
    struct tide_config own, blank, c;
    struct tide_buf again = {0};

    (void)state;
    for (size_t i = 0; i < 2 * (size_t)COUNT; i++) {
        snprintf(texts[i], sizeof(texts[i]), "limits.tenants.%s.%s=%zu", names[i % COUNT],
                 i < COUNT ? "query_threads" : "ingestion_rate", i + 1);
        assignments[i] = texts[i];
    }
    load(assignments, &own);
    LOAD(&blank, "cluster.seeds=a:1", "target=querier", "retention=1d", "blocks.cache_size=3MiB");
    assert_true(tide_settings_valid(tide_buf_view(&own.cluster_settings)));
    assert_int_equal(
        tide_config_with_settings(&blank, tide_buf_view(&own.cluster_settings), &c, NULL), TIDE_OK);
    assert_int_equal(c.limits.count, COUNT + 1);
    for (size_t i = 0; i < COUNT; i++) {
        const struct tide_tenant_limits *of = tide_limits_find(&c.limits, tide_slice_str(names[i]));

        assert_int_equal(of->query_threads, i + 1);
        assert_int_equal(of->samples_per_s_max, COUNT + i + 1);
    }
    assert_int_equal(c.retention.of[TIDE_SIGNAL_METRICS].time_ms,
                     0);                                 /* The cluster's value applies, */
    assert_int_equal(c.blocks_cache_bytes_max, 3 << 20); /* but only to cluster-wide keys. */
    assert_int_equal(
        tide_config_settings_normalize(tide_buf_view(&own.cluster_settings), &again, NULL),
        TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&again), tide_buf_view(&own.cluster_settings)));
    tide_buf_deinit(&again);
    tide_config_deinit(&c);
    tide_config_deinit(&blank);
    tide_config_deinit(&own);
}

static void test_only_cluster_wide_keys_are_settings(void **state)
{
    static const char *const lines[] = {"blocks.s3.secret_access_key=x\n",
                                        "data_dir=x\n",
                                        "limits.tenants=[{name: a}]\n",
                                        "limits.tenants.a.name=b\n",
                                        "limits.tenants.a.ha.replica_label=x\n",
                                        "shards=3\n",
                                        "of_a_newer_version=1\n"};
    struct tide_config own, c;
    struct tide_buf out = {0};

    (void)state;
    LOAD(&own, "shards=2");
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        assert_int_equal(tide_config_settings_normalize(tide_slice_str(lines[i]), &out, NULL),
                         TIDE_ERR_INVALID);
        assert_int_equal(tide_config_with_settings(&own, tide_slice_str(lines[i]), &c, NULL),
                         TIDE_OK);
        assert_int_equal(c.shards, 2);
        assert_int_equal(c.limits.count, 1);
        tide_config_deinit(&c);
        assert_int_equal(tide_config_settings_ignored(tide_slice_str(lines[i]), &out), 1);
    }
    tide_buf_reset(&out);
    assert_int_equal(tide_config_settings_ignored(tide_buf_view(&own.cluster_settings), &out), 0);
    assert_int_equal(
        tide_config_settings_ignored(
            TIDE_SLICE("blocks.after=1h\nlimits.tenants.a.series_max=1\nretention=1d\n"), &out),
        2);
    assert_true(
        tide_slice_eq(tide_buf_view(&out), TIDE_SLICE("blocks.after,limits.tenants.a.series_max")));
    tide_buf_deinit(&out);
    tide_config_deinit(&own);
}

static void test_a_derived_configuration_only_borrows_the_join_token(void **state)
{
    struct tide_config own, c;

    (void)state;
    assert_int_equal(setenv("TIDEMARK_JOIN_TOKEN", "0123456789abcdef", 1), 0);
    LOAD(&own, "cluster.seeds=[::1]:1,b:2", "target=querier");
    assert_int_equal(unsetenv("TIDEMARK_JOIN_TOKEN"), 0);
    assert_int_equal(own.seeds.count, 2);
    assert_int_equal(tide_config_with_settings(&own, TIDE_SLICE(""), &c, NULL), TIDE_OK);
    tide_config_deinit(&c);
    assert_string_equal(own.join_tokens, "0123456789abcdef");
    tide_config_deinit(&own);
}

static void test_restart_keys_compare_values_not_spellings(void **state)
{
    struct tide_config a, b;
    struct tide_buf keys = {0};

    (void)state;
    LOAD(&a, "http.idle_timeout=300s", "blocks.cache_size=1024MiB");
    LOAD(&b, "blocks.cache_size=1GiB", "http.threads=2", "query.timeout=1s", "retention=1d",
         "blocks.flush_delay=2h");
    assert_int_equal(tide_config_restart_keys(&a, &b, &keys), 2);
    assert_true(tide_slice_eq(tide_buf_view(&keys), TIDE_SLICE("http.threads,blocks.flush_delay")));
    tide_buf_deinit(&keys);
    tide_config_deinit(&a);
    tide_config_deinit(&b);
}

/* Returns whether a cluster-wide key sets the member of a tenant's limits at this offset. */
static bool has_shared_key(size_t offset)
{
    for (size_t i = 0; i < tide__config_tenant_table.count; i++) {
        const struct config_key *key = &tide__config_tenant_table.keys[i];

        if (key->offset == offsetof(struct tide_config_tenant, limits) + offset)
            return (key->properties & CONFIG_CLUSTER_WIDE) != 0;
    }
    return false;
}

/* Otherwise a limit would be 0 for ever, or change with the leader of a shard. */
static void test_config__has_a_cluster_wide_key_for_each_limit_of_shards(void **state)
{
    (void)state;
#define CHECK(type, name, message, is_quota, level)                                                \
    if (!has_shared_key(offsetof(struct tide_tenant_limits, shard.name)))                          \
        fail_msg("keys.c has no SHARED row with LIMIT(shard.%s)", #name);
    TIDE_SHARD_LIMITS(CHECK)
#undef CHECK
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_config__has_a_cluster_wide_key_for_each_limit_of_shards),
        cmocka_unit_test(test_every_row_is_consistent),
        cmocka_unit_test(test_unknown_names_lead_to_the_nearest_key),
        cmocka_unit_test(test_tenants_inherit_and_override),
        cmocka_unit_test(test_tiered_retention_becomes_a_selector_of_each_tenant),
        cmocka_unit_test(test_settings_carry_the_limits_of_every_tenant),
        cmocka_unit_test(test_only_cluster_wide_keys_are_settings),
        cmocka_unit_test(test_a_derived_configuration_only_borrows_the_join_token),
        cmocka_unit_test(test_restart_keys_compare_values_not_spellings),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
