#include "reader.h"

#include "cluster.h"
#include "faults.h"
#include "queries.h"
#include "swarm.h"

#define POLL_US (200 * SIM_MS)
#define POLLS_MAX (RECOVERY_US_MAX / POLL_US)
/* A suspension lets the requests of a starting process time out, and it exits. */
#define STARTS_MAX 10
/* A reader has this long to adopt new manifests, and to repeat a split. */
#define FOLLOW_US (20 * SIM_SECOND)

static bool is_reserved;

static void reserve(void)
{
    while (is_reserved)
        sim_sleep(POLL_US);
    is_reserved = true;
}

/* Appends the options of a read-only installation, except those for its stores. */
static void append_read_only(struct tide_buf *options)
{
    tide_buf_str(options, " --set blocks.read_only=true");
    if (!cluster_is_single()) /* Only a cluster takes over the settings in the store. */
        tide_buf_str(options, " --seeds reader:9095 --advertise reader:9095"
                              " --set cluster.replication_factor=1");
}

static void start(struct tide_slice options)
{
    struct tide_buf line = {0};

    tide_buf_printf(&line, "run --data-dir /simulated%.*s", TIDE_SLICE_ARGS(options));
    cluster_append_settings("self_scrape.", &line);
    tide_buf_byte(&line, '\0');
    sim_disk_replace(READER);
    sim_exec(READER, (const char *)line.ptr);
    tide_buf_deinit(&line);
}

static void start_and_await(struct tide_slice options)
{
    const struct request ready = {.tenant = "operator", .path = "/-/ready"};
    int starts = 0;

    sim_log("start a reader");
    for (int polls = 0; polls < POLLS_MAX; polls++) {
        struct response response;

        if (!READER->is_running && starts++ == STARTS_MAX)
            sim_fail("the reader exits with status %d", READER->exit_status);
        if (!READER->is_running)
            start(options);
        sim_sleep(POLL_US);
        response = cluster_request(READER, &ready, SIM_SECOND);
        json_decref(response.json);
        if (response.status == 200)
            return;
    }
    sim_fail("the reader does not become ready");
}

static void attach(void)
{
    static const char *const prefixes[] = {"blocks.store", "blocks.s3.", "tiering.store",
                                           "tiering.s3.", NULL};
    struct tide_buf options = {0};

    append_read_only(&options);
    for (const char *const *prefix = prefixes; *prefix != NULL; prefix++)
        cluster_append_settings(*prefix, &options);
    start_and_await(tide_buf_view(&options));
    tide_buf_deinit(&options);
}

static void compare_and_stop(int64_t stored_since_us, int64_t published_since_us)
{
    queries_verify_reader(stored_since_us, published_since_us);
    sim_log("the reader agrees with the model");
    sim_kill(READER);
    is_reserved = false;
}

void reader_check(void)
{
    int64_t stored_since_us, published_since_us;

    reserve();
    stored_since_us = model_stored_since();
    published_since_us = model_published_since();
    attach();
    compare_and_stop(stored_since_us, published_since_us);
}

void reader_check_following(void (*meanwhile)(void))
{
    reserve();
    READER->replication_delay_us = swarm_is_on("a reader has a replica", 50) ? FOLLOW_US : 0;
    attach();
    meanwhile();
    faults_fast_forward(SIM_MINUTE); /* It looks for new manifests once a minute. */
    sim_sleep(FOLLOW_US);
    READER->replication_delay_us = 0;
    compare_and_stop(model_stored_since(), 0);
}

void reader_check_backup(const char *place, int64_t since_us)
{
    struct tide_buf options = {0};

    reserve();
    append_read_only(&options);
    tide_buf_printf(&options, " --set blocks.store=%s --set blocks.s3.path_style=true", place);
    start_and_await(tide_buf_view(&options));
    tide_buf_deinit(&options);
    compare_and_stop(since_us, 0);
}

void reader_start_empty(const char *options)
{
    start_and_await(tide_slice_str(options));
}

static void *check_forever(void *context)
{
    for (;;) {
        /* Suspensions would end a single long sleep at once. */
        for (int64_t seconds = sim_between(5, 60); seconds > 0; seconds--)
            sim_sleep(SIM_SECOND);
        reader_check();
    }
    return context;
}

void reader_check_at_random(void)
{
    sim_spawn(check_forever, NULL);
}

void reader_hold(bool is_held)
{
    if (is_held)
        reserve();
    else
        is_reserved = false;
}
