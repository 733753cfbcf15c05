#include "stores.h"

#include "cluster.h"
#include "faults.h"
#include "invariants.h"
#include "workload.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"

#include <stdio.h>

#define OTHER_TENANTS_MAX 8
/* Blocks get so many turns to move to the cold store. With tiny knobs, a turn may move only one, so
 * the first block of the first client gets more. */
#define MOVE_TURNS 4
#define MOVE_TURNS_MAX 16
/* The clocks of the machines are off by no more than this, unless they have a fault. */
#define CLOCK_ERROR_US (100 * SIM_MS)

static bool has_hot, has_cold;
static const char *other_tenants[OTHER_TENANTS_MAX];
static size_t other_tenant_count;

static void configure_bucket(const char *section, const char *bucket)
{
    cluster_configure("%s.store=s3://%s", section, bucket);
    cluster_configure("%s.s3.endpoint=" SIM_S3_ENDPOINT, section);
    cluster_configure("%s.s3.path_style=true", section);
}

void stores_configure(bool has_hot_bucket, bool has_cold_bucket)
{
    has_hot = has_hot_bucket;
    has_cold = has_cold_bucket;
    invariants_begin();
    if (sim_one_in(2))
        cluster_configure("blocks.archive_interval=1s");
    if (has_hot)
        configure_bucket("blocks", "hot");
    if (has_cold) {
        configure_bucket("tiering", "cold");
        /* Without a hot bucket all blocks move, so that the model knows what outlives the disks. */
        cluster_configure("tiering.after=%s", has_hot && sim_one_in(2) ? "5d" : "1s");
        cluster_configure("tiering.interval=1s");
    }
}

bool stores_have_hot_bucket(void)
{
    return has_hot;
}

bool stores_have_bucket(void)
{
    return has_hot || has_cold;
}

int64_t stores_recovery_point(const char *command)
{
    struct tide_buf line = {0}, output = {0};
    const char *text;
    char time[32];
    int64_t point_ms, point_us = 0;

    tide_buf_printf(&line, "store %s", command);
    cluster_append_settings("blocks.s", &line);
    cluster_append_settings("tiering.s", &line);
    tide_buf_byte(&line, '\0');
    (void)cluster_run_into((const char *)line.ptr, &output);
    tide_buf_byte(&output, '\0');
    text = strstr((const char *)output.ptr, "all writes before ");
    if (text != NULL && strstr(text, "perhaps only what was flushed") == NULL &&
        sscanf(text, "all writes before %31[0-9T:Z-]", time) == 1 &&
        tide_time_parse(tide_slice_str(time), &point_ms))
        point_us = point_ms * SIM_MS - (sim_wall() - sim_now()) - CLOCK_ERROR_US;
    sim_log("the recovery point is %.3f", (double)point_us / SIM_SECOND);
    tide_buf_deinit(&line);
    tide_buf_deinit(&output);
    return point_us;
}

void stores_add_tenant(const char *tenant)
{
    TIDE_ASSERT(other_tenant_count < OTHER_TENANTS_MAX);
    other_tenants[other_tenant_count++] = tenant;
}

static bool has_only_cold_blocks(const char *tenant)
{
    const json_t *status = cluster_get(tenant, "/api/v1/status/blocks");

    return status != NULL && json_number_value(json_object_get(status, "unreachableShards")) == 0 &&
           json_number_value(json_object_get(status, "blocks")) ==
               json_number_value(json_object_get(status, "coldBlocks"));
}

static bool has_cold_blocks(const char *tenant)
{
    return json_object_get(cluster_get(tenant, "/api/v1/status/blocks"), "coldBlocks") != NULL;
}

static bool have_only_cold_blocks(void)
{
    for (size_t i = 0; i < model_client_count; i++)
        if (!has_only_cold_blocks(model_clients[i].tenant))
            return false;
    for (size_t i = 0; i < other_tenant_count; i++)
        if (!has_only_cold_blocks(other_tenants[i]))
            return false;
    return true;
}

/* Returns whether all blocks have moved. A shard learns the time once a minute, and only then is a
 * new block old enough. A suspension brings that about, and ends the pauses after failures. But the
 * time of a shard lags after elections (docs/reference/retention.md), so the wait can be in vain.
 */
static bool await_cold_store(void)
{
    bool have_moved = false;

    workload_hold_changes(true); /* Otherwise there would always be a new block. */
    for (int turns = 1; turns <= MOVE_TURNS_MAX && !have_moved; turns++) {
        faults_fast_forward(SIM_MINUTE);
        have_moved = have_only_cold_blocks();
        if (turns >= MOVE_TURNS && has_cold_blocks(model_clients[0].tenant))
            break;
    }
    sim_sleep(2 * SIM_SECOND); /* The manifests follow the catalogs within a second. */
    workload_hold_changes(false);
    return have_moved;
}

void stores_flush(void)
{
    const int64_t since_us = sim_now();

    cluster_compact();
    if (has_hot || await_cold_store()) {
        model_store(since_us);
        sim_log("the buckets have all from before %.3f", (double)since_us / SIM_SECOND);
    } else if (!has_cold_blocks(model_clients[0].tenant)) {
        sim_fail("not even the oldest blocks move to the cold store");
    }
}
