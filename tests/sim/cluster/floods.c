/* The sender here behaves as Prometheus does: it sends its scrapes in order, repeats a request
 * after 5xx, and drops it after 4xx. So whatever is asked to wait holds up everything behind it. */
#include "floods.h"

#include "protocols.h"
#include "requests.h"
#include "swarm.h"

#include <inttypes.h>

#define TENANT "prometheus"
#define MEMORY_LIMIT_BYTES (INT64_C(64) << 20)
/* With so much in use before the first sample, few series fill the rest. */
#define USED_PERCENT 60
/* One origin gets new series up to about here. */
#define FULL_PERCENT 85
#define PADDING_BYTES 2000
/* About so many series fit. */
#define FITTING_SERIES                                                                             \
    (MEMORY_LIMIT_BYTES * (FULL_PERCENT - USED_PERCENT) / 100 / (PADDING_BYTES + 200))
#define BATCH_SERIES 100
#define SMALL_TARGET_SERIES 20
#define INTERVAL_US (20 * SIM_SECOND)
#define BACKOFF_US_MAX (5 * SIM_SECOND)
/* This is more than two evictions of ended series take. */
#define STALL_US (8 * SIM_MINUTE)
/* This makes 10 MB a second. A faster flood gets far beyond its share between two measurements of
 * so small a memory, and then leaves no room for requests. */
#define PAUSE_US (20 * SIM_MS)
/* A Prometheus that is behind has so many requests open. Each has a MB here. */
#define QUEUES 50
#define QUEUE_BATCH_SERIES 500
/* With an idle processor, they would all be answered between two measurements of the memory. */
#define BUSY_SLOWNESS 32
#define INGESTION_WAIT_S 10
/* The sender's backoff, and the age of what the ruler knows, delay its wait by so much. */
#define SLACK_S 6

static int64_t refused_requests, repeated_requests;
static int64_t stalled_us; /* The sender has lost so much time for reasons of its own. */
static int64_t pause_us;   /* It waits so long after each batch. */
static char last_refusal[sizeof(((struct response *)NULL)->text)];

/* ---- The sender ---- */

static void send_in_order(struct post *post, int64_t scraped_us)
{
    const struct request request = post_request(post, TENANT);

    for (int64_t backoff_us = 30 * SIM_MS;; backoff_us *= 2) {
        const struct response response = cluster_request(cluster_entry(), &request, SIM_MINUTE);

        json_decref(response.json);
        if (sim_wall() - scraped_us > stalled_us + SIM_MINUTE)
            sim_fail("the sender is more than a minute behind: %d %s", response.status,
                     response.text);
        if (response.status / 100 == 4) {
            refused_requests++;
            strcpy(last_refusal, response.text);
        }
        if (response.status / 100 == 2 || response.status / 100 == 4)
            break;
        repeated_requests++;
        backoff_us = backoff_us < BACKOFF_US_MAX ? backoff_us : BACKOFF_US_MAX;
        sim_sleep(backoff_us);
    }
    tide_buf_deinit(&post->body);
}

struct target {
    const char *job, *instance;
    int64_t first, count; /* These are the numbers of its series. */
    int padding_bytes;
};

/* Appends text that differs from series to series, so that it cannot be stored in less memory. */
static void append_padding(struct tide_buf *out, uint64_t series, int bytes)
{
    uint64_t bits = series;

    for (int i = 0; i < bytes; i++) {
        bits = bits * UINT64_C(6364136223846793005) + 1442695040888963407u;
        tide_buf_byte(out, (uint8_t)('a' + (bits >> 60)));
    }
}

static void send_batches(struct target target, int64_t batch_series, int64_t scraped_us)
{
    const int64_t end = target.first + target.count;

    for (int64_t first = target.first; first < end; first += batch_series) {
        struct post post = {"/api/v1/import/prometheus", TEXT_HEADERS, {0}};

        for (int64_t series = first; series < end && series < first + batch_series; series++) {
            tide_buf_printf(&post.body, "m{job=\"%s\",instance=\"%s\",id=\"%" PRId64, target.job,
                            target.instance, series);
            append_padding(&post.body, (uint64_t)series, target.padding_bytes);
            tide_buf_printf(&post.body, "\"} 1 %" PRId64 "\n", scraped_us / SIM_MS);
        }
        send_in_order(&post, scraped_us);
        if (pause_us > 0)
            sim_sleep(pause_us);
    }
}

static void send_scrape(struct target target, int64_t scraped_us)
{
    send_batches(target, BATCH_SERIES, scraped_us);
}

static void send_small(const char *job, const char *instance, int64_t scraped_us)
{
    send_scrape((struct target){job, instance, 0, SMALL_TARGET_SERIES, 0}, scraped_us);
}

struct queue {
    struct target part;
    int64_t scraped_us;
    bool is_done;
};

static void *run_queue(void *argument)
{
    struct queue *queue = argument;

    send_batches(queue->part, QUEUE_BATCH_SERIES, queue->scraped_us);
    queue->is_done = true;
    return NULL;
}

/* Sends each part of a scrape through a queue of its own. */
static void send_at_once(struct target target, int64_t scraped_us)
{
    struct queue queues[QUEUES];

    for (int i = 0; i < QUEUES; i++) {
        queues[i] = (struct queue){target, scraped_us, false};
        queues[i].part.count = target.count / QUEUES;
        queues[i].part.first += i * queues[i].part.count;
        sim_spawn(run_queue, &queues[i]);
    }
    for (int i = 0; i < QUEUES; i++)
        while (!queues[i].is_done)
            sim_sleep(100 * SIM_MS);
}

/* Waits for the next scrape, unless the sender is behind, and returns its time. */
static int64_t next_scrape(int64_t last_us)
{
    if (last_us + INTERVAL_US > sim_wall())
        sim_sleep(last_us + INTERVAL_US - sim_wall());
    return last_us + INTERVAL_US;
}

/* ---- The cluster ---- */

static int ingesters;

static void set_used_memory(int percent)
{
    for (struct sim_machine *machine = sim_machines; machine < sim_machines + ingesters; machine++)
        machine->ballast_bytes =
            MEMORY_LIMIT_BYTES * percent / 100 - sim_usage(machine, SIM_HEAP_BYTES);
}

static void create(void)
{
    ingesters = sim_one_in(2) ? 1 : 3;
    cluster_configure("storage.memory_limit=%" PRId64, MEMORY_LIMIT_BYTES);
    cluster_configure("shards=%" PRId64, sim_between(1, 4));
    cluster_add_gateway_role("ruler");
    cluster_create(ingesters, false);
    set_used_memory(USED_PERCENT);
}

static void expect_samples(const char *instance, int64_t expected)
{
    struct url url = {"/api/v1/query"};
    int64_t stored;

    url_add(&url, "query", "sum(count_over_time(m{instance=\"%s\"}[1h]))", instance);
    url_add_seconds(&url, "time", (sim_wall() + SIM_MINUTE) / SIM_MS); /* Clocks differ. */
    stored = json_whole_number(json_at(cluster_get(TENANT, url.text), "result.0.value.1"));
    if (stored != expected)
        sim_fail("the target %s has %" PRId64 " of %" PRId64 " samples", instance, stored,
                 expected);
}

/* Records how old the last scrape of another job is, and alerts if that job is missing. */
static void upload_rules(void)
{
    struct post post = {.path = "/config/v1/rules/simulation"};
    struct request request;

    tide_buf_str(&post.body, "name: ages\ninterval: 5s\nrules:\n- record: age\n"
                             "  expr: time() - max(timestamp(m{instance=\"other-job\"}))\n"
                             "- alert: Absent\n"
                             "  expr: absent_over_time(m{instance=\"other-job\"}[90s])\n");
    request = post_request(&post, TENANT);
    json_decref(requests_send(cluster_entry(), &request).json);
    tide_buf_deinit(&post.body);
}

static int64_t query_number(const char *query)
{
    struct url url = {"/api/v1/query"};

    url_add(&url, "query", "%s", query);
    return json_whole_number(json_at(cluster_get(TENANT, url.text), "result.0.value.1"));
}

/* The rule cannot know of a delay until that is longer than `ruler.max_ingestion_wait`. */
static void expect_rule_has_waited(void)
{
    const int64_t age_s_max = INTERVAL_US / SIM_SECOND + INGESTION_WAIT_S + SLACK_S;
    const int64_t age_s = query_number("floor(max_over_time(age[1h]))");

    if (age_s <= 0 || age_s > age_s_max)
        sim_fail("the newest scrape that a rule has read was %" PRId64 " s old", age_s);
}

/* ---- The scenarios ---- */

/* After the stall, the flood comes first, and would take any memory that has become free. */
static void flood_with_stall(void)
{
    enum { SCRAPES = 6, FIRST_FLOODED = 1, FIRST_LATE = 3 };
    const struct target other = {"shop", "other-job", 0, 3 * FITTING_SERIES / 4, PADDING_BYTES};
    const struct target flood = {"api", "flood", 0, 3 * FITTING_SERIES, PADDING_BYTES};
    int64_t scraped_us;

    create();
    pause_us = PAUSE_US;
    scraped_us = sim_wall();
    for (int scrape = 0; scrape < SCRAPES; scrape++) {
        if (scrape == FIRST_LATE) {
            repeated_requests = 0;
            stalled_us = STALL_US;
            sim_sleep(STALL_US);
        }
        scraped_us = next_scrape(scraped_us);
        if (scrape >= FIRST_FLOODED)
            send_scrape(flood, scraped_us);
        if (scrape == FIRST_FLOODED && ingesters > 1 && swarm_is_on("the leader changes", 50))
            (void)cluster_command("transfer-leader 0 %" PRId64, sim_between(1, ingesters));
        send_small("shop", "small-job", scraped_us);
        send_scrape(other, scraped_us);
    }
    expect_samples("other-job", SCRAPES * other.count);
    if (repeated_requests > 0)
        sim_fail("after the stall, series have had to wait for room again");
}

/* The requests together are larger than the memory. */
static void flood_with_many_queues(void)
{
    enum { SCRAPES = 2, REQUESTS = 2 * QUEUES };
    struct target flood = {"api", "flood", 0, 3 * FITTING_SERIES, PADDING_BYTES};
    int64_t scraped_us;

    create();
    pause_us = PAUSE_US;
    scraped_us = sim_wall();
    for (int scrape = 0; scrape < SCRAPES; scrape++) {
        scraped_us = next_scrape(scraped_us);
        send_small("shop", "other-job", scraped_us);
        send_scrape(flood, scraped_us);
    }
    if (refused_requests == 0)
        sim_fail("the flood is not known yet");
    scraped_us = next_scrape(scraped_us);
    repeated_requests = 0;
    flood.count = REQUESTS * QUEUE_BATCH_SERIES;
    sim_set_processor_slowness(BUSY_SLOWNESS);
    send_at_once(flood, scraped_us);
    /* The requests themselves can fill the memory for a second or two. */
    if (repeated_requests > REQUESTS / 2)
        sim_fail("%d requests of a known flood were repeated %" PRId64 " times", REQUESTS,
                 repeated_requests);
    send_small("shop", "other-job", scraped_us);
    expect_samples("other-job", (SCRAPES + 1) * SMALL_TARGET_SERIES);
}

static void flood_until_it_ends(void)
{
    enum { CALM_SCRAPES = 2, FLOOD_SCRAPES = 5, NEW_POD_SCRAPES = 2, LATER_SCRAPES = 18 };
    /* Its series are either the same in each scrape, or others. */
    const bool churns = swarm_is_on("the flood churns", 50);
    struct target flood = {"api", "flood", 0, 3 * FITTING_SERIES, PADDING_BYTES};
    int64_t scraped_us, refused_in_flood;

    create();
    upload_rules();
    pause_us = PAUSE_US;
    scraped_us = sim_wall();
    for (int scrape = 0; scrape < CALM_SCRAPES + FLOOD_SCRAPES; scrape++) {
        scraped_us = next_scrape(scraped_us);
        repeated_requests = 0;
        send_small("api", "same-job", scraped_us);
        if (scrape >= CALM_SCRAPES)
            send_scrape(flood, scraped_us);
        flood.first += churns ? flood.count : 0;
        send_small("shop", "other-job", scraped_us);
        if (scrape >= CALM_SCRAPES + FLOOD_SCRAPES - NEW_POD_SCRAPES)
            send_small("shop", "new-pod", scraped_us);
    }
    /* On slow disks, its one queue takes most of an interval for a scrape, and catches up slowly.
     */
    if (strstr(last_refusal, "job=\"api\"") == NULL ||
        (sim_wall() - scraped_us > INTERVAL_US && repeated_requests > 0))
        sim_fail("the sender is still held up, or was not told why: %s", last_refusal);
    expect_samples("new-pod", NEW_POD_SCRAPES * SMALL_TARGET_SERIES);

    refused_in_flood = refused_requests;
    for (int scrape = 0; scrape < LATER_SCRAPES; scrape++) {
        scraped_us = next_scrape(scraped_us);
        send_small("api", "same-job", scraped_us);
        send_small("shop", "other-job", scraped_us);
    }
    send_scrape((struct target){"api", "mended", 0, FITTING_SERIES / 4, PADDING_BYTES}, scraped_us);
    if (refused_requests > refused_in_flood)
        sim_fail("the room has not come back after the flood: %s", last_refusal);
    expect_samples("same-job",
                   (CALM_SCRAPES + FLOOD_SCRAPES + LATER_SCRAPES) * SMALL_TARGET_SERIES);
    expect_samples("other-job",
                   (CALM_SCRAPES + FLOOD_SCRAPES + LATER_SCRAPES) * SMALL_TARGET_SERIES);
    expect_rule_has_waited();
}

void floods_flood(void)
{
    if (swarm_is_on("the sender stalls", 33))
        flood_with_stall();
    else if (swarm_is_on("the sender has many queues", 50))
        flood_with_many_queues();
    else
        flood_until_it_ends();
}

/* The pods send no stale markers. All generations together would need the memory twice. */
void floods_rollout(void)
{
    enum { GENERATIONS = 10, SCRAPES_EACH = 8, HIGH_PERCENT = 75 };
    const int64_t capacity =
        MEMORY_LIMIT_BYTES * (HIGH_PERCENT - USED_PERCENT) / 100 / 2 / (PADDING_BYTES + 200);
    /* The new series may also belong to another job than those that they replace. */
    const bool renames = swarm_is_on("the rollout renames the job", 50);
    int64_t scraped_us;

    create();
    scraped_us = sim_wall();
    for (int scrape = 0; scrape < GENERATIONS * SCRAPES_EACH; scrape++) {
        const int generation = scrape / SCRAPES_EACH;
        const char *job = renames && generation % 2 == 1 ? "shop-2" : "shop";

        scraped_us = next_scrape(scraped_us);
        /* Two scrapes show that the series are live, and cost less than all. */
        if (scrape % SCRAPES_EACH < 2)
            send_scrape(
                (struct target){job, "pods", generation * capacity, capacity, PADDING_BYTES},
                scraped_us);
        send_small("shop", "steady", scraped_us);
    }
    if (refused_requests > 0)
        sim_fail("a rollout is refused: %s", last_refusal);
    expect_samples("pods", 2 * GENERATIONS * capacity);
}

/* The sender repeats the same timestamp for a minute, so the rules wait again and again. */
void floods_late_sender(void)
{
    enum { LATE_S = 120, LIVING_MINUTES = 5, MINUTES = 10 };
    int64_t began_us;

    create();
    began_us = sim_wall();
    stalled_us = (LATE_S + 60) * SIM_SECOND;
    for (int minute = 0; minute < MINUTES; minute++) {
        const int64_t scraped_us = began_us + minute * SIM_MINUTE - LATE_S * SIM_SECOND;

        if (minute == 1)
            upload_rules();
        if (minute < LIVING_MINUTES)
            send_small("shop", "other-job", scraped_us);
        for (; sim_wall() < began_us + (minute + 1) * SIM_MINUTE; sim_sleep(2 * SIM_SECOND))
            send_small("api", "same-job", scraped_us);
        if (minute == LIVING_MINUTES && query_number("count(count_over_time(ALERTS[1h]))") > 0)
            sim_fail("a late sender has raised an alert about missing data");
    }
    if (query_number("count(count_over_time(ALERTS[1h]))") != 1)
        sim_fail("the target of a late sender has died without an alert");
}

/* Sends a sample for each of `count` milliseconds of one series. The values do not compress. */
static void send_backlog(int64_t first_ms, int count)
{
    struct post post = {"/api/v1/import/prometheus", TEXT_HEADERS, {0}};

    for (int i = 0; i < count; i++)
        tide_buf_printf(&post.body, "m{instance=\"backlog\"} 0.%" PRId64 " %" PRId64 "\n",
                        sim_between(0, INT32_MAX), first_ms + i);
    send_in_order(&post, sim_wall());
}

/* At critical pressure, even the samples of known series must wait if they come too fast. */
static void catch_up_at_critical_pressure(void)
{
    enum { CRITICAL_PERCENT = 98, REQUESTS = 200, SAMPLES = 1000 };
    const int64_t began_us = sim_wall();
    const int64_t first_ms = began_us / SIM_MS - REQUESTS * SAMPLES;

    for (int i = 0; i < REQUESTS; i++) {
        send_backlog(first_ms + i * SAMPLES, SAMPLES);
        set_used_memory(CRITICAL_PERCENT);
        sim_sleep(10 * SIM_MS); /* The memory must be measured meanwhile. */
    }
    /* The sender need not see a refusal, because its distributor repeats the push. */
    if (sim_wall() - began_us < 5 * SIM_SECOND)
        sim_fail("a backlog has not had to wait at critical pressure");
    set_used_memory(USED_PERCENT);
    sim_sleep(SIM_SECOND);
    expect_samples("backlog", REQUESTS * SAMPLES);
}

void floods_memory_pressure(void)
{
    enum { HIGH_PERCENT = 85, SCRAPES = 30 };
    int64_t scraped_us, series;

    create();
    scraped_us = sim_wall();
    send_small("shop", "ended", scraped_us);
    send_small("shop", "active", scraped_us);
    catch_up_at_critical_pressure();

    repeated_requests = 0;
    for (int scrape = 1; scrape < SCRAPES; scrape++) {
        set_used_memory(HIGH_PERCENT);
        scraped_us = next_scrape(scraped_us);
        send_small("shop", "active", scraped_us);
    }
    if (repeated_requests > 0)
        sim_fail("active series have had to wait at high pressure");
    series = json_whole_number(json_at(cluster_get(TENANT, "/api/v1/status/limits"), "0.used"));
    if (series != SMALL_TARGET_SERIES)
        sim_fail("the heads have %" PRId64 " series instead of the active ones", series);
    expect_samples("ended", SMALL_TARGET_SERIES);
    expect_samples("active", SCRAPES * SMALL_TARGET_SERIES);
}
