#include "stores.h"

#include "cluster.h"
#include "faults.h"
#include "invariants.h"
#include "swarm.h"
#include "workload.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"

#include <stdio.h>

/* The clocks of the machines are off by no more than this, unless they have a fault. */
#define CLOCK_ERROR_US (100 * SIM_MS)

static bool has_bucket, has_tiering;

static void configure_server(const char *section)
{
    cluster_configure("%s.s3.endpoint=" SIM_S3_ENDPOINT, section);
    cluster_configure("%s.s3.path_style=true", section);
}

void stores_configure(void)
{
    has_tiering = sim_one_in(3);
    const char *section = has_tiering ? "tiering" : "blocks";

    has_bucket = true;
    invariants_begin();
    if (sim_one_in(2))
        cluster_configure("blocks.archive_interval=1s");
    cluster_configure("%s.store=s3://" STORES_BUCKET, section);
    configure_server(section);
}

void stores_configure_before_tiering(void)
{
    invariants_begin();
    configure_server("tiering");
    if (!swarm_is_on("a bucket before tiering", 50))
        return;
    cluster_configure("blocks.store=s3://previous");
    configure_server("blocks");
}

void stores_begin_tiering(void)
{
    has_bucket = has_tiering = true;
    cluster_request_setting("tiering.store=s3://" STORES_BUCKET);
}

bool stores_have_bucket(void)
{
    return has_bucket;
}

bool stores_have_tiering(void)
{
    return has_tiering;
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

void stores_flush(void)
{
    const int64_t since_us = sim_now();

    cluster_compact();
    model_store(since_us);
    sim_log("the bucket has all from before %.3f", (double)since_us / SIM_SECOND);
}
