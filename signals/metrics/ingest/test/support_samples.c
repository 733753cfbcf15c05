#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_samples.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <time.h>

/* Bits of a value that no encoding makes much smaller. */
static uint64_t noise(uint64_t seed)
{
    const double value = (double)(seed * 0x9e3779b97f4a7c15u >> 11);

    return tide_value_bits(value);
}

void cluster_write(struct cluster *c, int n, int64_t ts_ms, int count)
{
    char number[16];
    struct tide_label pairs[] = {{TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("x")},
                                 {TIDE_SLICE("n"), {NULL, 0}}};
    const struct tide_labels labels = {pairs, 2};
    struct tide_push_builder builder = {.series_count = 0};
    struct tide_hash128 identity;
    struct tide_buf item = {0};
    uint32_t ref;

    snprintf(number, sizeof(number), "%d", n);
    pairs[1].value = tide_slice_str(number);
    identity = tide_labels_identity(TIDE_SLICE("a"), labels, CLUSTER_SEED);
    ref = tide_push_add_series(&builder, identity, labels) | TIDE_PUSH_NEW;
    for (int i = 0; i < count; i++)
        tide_push_add_sample(&builder, ref, ts_ms + i, noise((uint64_t)n << 32 | (uint32_t)i));
    assert_int_equal(tide_push_encode(&builder, TIDE_SLICE("a"), ts_ms, &item), TIDE_OK);
    cluster_push(c, tide_key_shard(tide_identity_key(identity), CLUSTER_SHARDS),
                 tide_buf_view(&item));
    tide_push_builder_deinit(&builder);
    tide_buf_deinit(&item);
}

enum tide_err cluster_read(struct cluster *c, uint32_t node, uint32_t shard, uint64_t *samples,
                           struct tide_diag *diag)
{
    const struct tide_source *source = tide_ingest_source(c->members[node - 1].ingester);
    const struct tide_select select = {.tenant = TIDE_SLICE("a"),
                                       .mint_ms = INT64_MIN,
                                       .maxt_ms = INT64_MAX,
                                       .shards = &shard,
                                       .shard_count = 1};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    enum tide_err err;

    *diag = (struct tide_diag){{0}};
    *samples = 0;
    err = source->select(source->context, &select, &limits, &set, diag);
    if (err == TIDE_OK) {
        if (set->count > 0)
            assert_int_equal(
                set->ops->read(set, 0, set->count, select.mint_ms, select.maxt_ms, &batch),
                TIDE_OK);
        for (size_t i = 0; i < batch.count; i++)
            *samples += batch.series[i].count;
        set->ops->free(set);
    }
    tide_arena_free(batch.arena);
    return err;
}

uint64_t cluster_samples(struct cluster *c)
{
    const int64_t until_ms = tide_clock_mono_ms() + CLUSTER_WAIT_MS;
    uint64_t sum = 0, samples;
    struct tide_diag diag;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        while (cluster_read(c, cluster_leader(c, shard), shard, &samples, &diag) != TIDE_OK) {
            if (tide_clock_mono_ms() > until_ms)
                fail_msg("nobody answers for shard %u: %s", shard, diag.text);
            nanosleep(&(struct timespec){0, 20000000}, NULL);
        }
        sum += samples;
    }
    return sum;
}
