/* A pair of HA replicas. In each round they scrape a new target, and each misses some scrapes.
 * Their queues are then sent in a random interleaving. Each series must have the samples of the
 * preferred replica, and those of the other one in its gap (docs/design/ha-deduplication.md).
 *
 * That cannot hold for a series that is flushed during its round. Its first scrapes show whether it
 * was: the other replica sends them before all else, and the preferred one after all else. */
#include "../model.h"
#include "../protobuf.h"
#include "../protocols.h"
#include "../queries.h"
#include "../requests.h"
#include "../stores.h"
#include "../workload.h"
#include "workloads.h"

#include <inttypes.h>

#define TENANT "pair"
#define ROUNDS_MAX 40
#define SERIES 6
#define QUEUES 2 /* Each replica has so many queues. */
#define SCRAPES 24
#define FIRST_SCRAPES 4
#define INTERVAL_MS 1000
#define OFFSET_MS 300
#define VACUUM_S_MAX 10

/* A sample has the number of its replica as its value. */
enum replica { PREFERRED = 1, OTHER };

struct round {
    int64_t begin_ms;
    int gap_begin[OTHER + 1], gap_end[OTHER + 1]; /* The scrapes that each replica has missed. */
    int64_t sent_us, acknowledged_us;
    int loss_count; /* Before it began. */
};

static struct round rounds[ROUNDS_MAX];
static int round_count; /* Those that are acknowledged. */

static int64_t time_of(const struct round *round, enum replica replica, int scrape)
{
    return round->begin_ms + scrape * INTERVAL_MS + (replica == OTHER ? OFFSET_MS : 0);
}

static bool has_scraped(const struct round *round, enum replica replica, int scrape)
{
    return scrape < round->gap_begin[replica] || scrape >= round->gap_end[replica];
}

/* ---- Writing ---- */

/* Sends the scrapes from `first` to end - 1 of the series in one queue of the present round. */
static void send_batch(enum replica replica, int queue, int first, int end)
{
    const struct round *round = &rounds[round_count];
    struct post post = {.path = "/api/v1/write", .headers = PROTOBUF_HEADERS};
    struct request request;

    for (int series = queue; series < SERIES; series += QUEUES) {
        tide_buf_printf(&post.body, "1{ 1{1'__name__' 2'pair'} 1{1'__replica__' 2'%c'}",
                        replica == PREFERRED ? 'b' : 'a');
        tide_buf_printf(&post.body, " 1{1'id' 2'%d'} 1{1'instance' 2'target'}",
                        round_count * SERIES + series);
        for (int scrape = first; scrape < end; scrape++)
            if (has_scraped(round, replica, scrape))
                tide_buf_printf(&post.body, " 2{1d%d 2u%" PRId64 "}", replica,
                                time_of(round, replica, scrape));
        tide_buf_str(&post.body, "}");
    }
    protobuf_encode(&post.body);
    post_compress(&post);
    request = post_request(&post, TENANT);
    while (workload_holds_changes())
        sim_sleep(SIM_SECOND);
    /* A sender also repeats a request if only the response was lost. */
    for (int times = sim_one_in(8) ? 2 : 1; times > 0; times--)
        json_decref(requests_send(cluster_entry(), &request).json);
    tide_buf_deinit(&post.body);
}

static void send_interleaved(void)
{
    int sent[OTHER + 1][QUEUES] = {{0}}; /* Scrapes after the first ones. */

    for (int left = 2 * QUEUES; left > 0;) {
        const enum replica replica = sim_one_in(2) ? PREFERRED : OTHER;
        const int queue = (int)sim_between(0, QUEUES - 1);
        const int first = FIRST_SCRAPES + sent[replica][queue];
        int count;

        if (first == SCRAPES)
            continue;
        count = (int)sim_between(1, SCRAPES - first);
        send_batch(replica, queue, first, first + count);
        sent[replica][queue] += count;
        left -= first + count == SCRAPES;
        sim_sleep(sim_between(0, 100 * SIM_MS));
    }
}

static void send_round(void)
{
    struct round *round = &rounds[round_count];

    *round = (struct round){.begin_ms = sim_wall() / SIM_MS - SCRAPES * INTERVAL_MS,
                            .sent_us = sim_now(),
                            .loss_count = model_loss_count()};
    round->gap_begin[PREFERRED] = (int)sim_between(7, 9);
    round->gap_end[PREFERRED] = (int)sim_between(9, 13);
    round->gap_begin[OTHER] = (int)sim_between(15, 17);
    round->gap_end[OTHER] = (int)sim_between(17, 21);
    for (int queue = 0; queue < QUEUES; queue++)
        send_batch(OTHER, queue, 0, FIRST_SCRAPES);
    send_interleaved();
    for (int queue = 0; queue < QUEUES; queue++)
        send_batch(PREFERRED, queue, 0, FIRST_SCRAPES);
    round->acknowledged_us = sim_now();
    round_count++;
}

/* The pauses grow, so that the rounds last for a long run, too. */
static void *send_rounds(void *context)
{
    while (round_count < ROUNDS_MAX) {
        send_round();
        sim_sleep(sim_between(0, round_count * round_count * SIM_SECOND / 4));
    }
    return context;
}

/* ---- Checking ---- */

/* Returns whether the disks may have been rolled back or cloned in the middle of a round. Two
 * copies then choose among different samples, and both choices stay
 * (docs/reference/known-limits.md). */
static bool may_be_doubled(const struct round *round)
{
    return round->loss_count != model_loss_count() ||
           model_was_cloned(round->sent_us, round->acknowledged_us);
}

/* Returns whether a series was flushed during its round. The top of this file says why. */
static bool was_flushed_in_round(const json_t *points)
{
    return json_whole_number(json_at(points, "0.1")) != PREFERRED;
}

/* Checks what holds even after a flush in the round: only what was sent, and about one sample for
 * each interval. */
static void verify_spacing(int id, const json_t *points)
{
    const struct round *round = &rounds[id / SERIES];
    int64_t last_ms = round->begin_ms - INTERVAL_MS;

    EACH_ELEMENT (point, points) {
        const int64_t time_ms = json_time_ms(json_at(point, "0"));
        const enum replica replica =
            json_whole_number(json_at(point, "1")) == OTHER ? OTHER : PREFERRED;
        const int scrape = (int)((time_ms - round->begin_ms) / INTERVAL_MS);

        if (time_ms != time_of(round, replica, scrape) || !has_scraped(round, replica, scrape))
            sim_fail("series %d of the pair has a sample at %" PRId64 " that nobody sent", id,
                     time_ms);
        if ((time_ms - last_ms < INTERVAL_MS / 2 && !may_be_doubled(round)) ||
            time_ms - last_ms > 2 * INTERVAL_MS)
            sim_fail("series %d of the pair has scrape %d %" PRId64 " ms after the one before", id,
                     scrape, time_ms - last_ms);
        last_ms = time_ms;
    }
    if (last_ms < time_of(round, PREFERRED, SCRAPES - 2))
        sim_fail("series %d of the pair, sent from %.3f to %.3f, ends after %zu samples", id,
                 (double)round->sent_us / SIM_SECOND, (double)round->acknowledged_us / SIM_SECOND,
                 json_array_size(points));
}

static void verify_choice(int id, const json_t *points)
{
    const struct round *round = &rounds[id / SERIES];

    if (json_array_size(points) != SCRAPES)
        sim_fail("series %d of the pair has %zu samples", id, json_array_size(points));
    for (int scrape = 0; scrape < SCRAPES; scrape++) {
        const enum replica replica = has_scraped(round, PREFERRED, scrape) ? PREFERRED : OTHER;

        if (json_whole_number(json_at(json_array_get(points, (size_t)scrape), "1")) != replica)
            sim_fail("series %d of the pair has scrape %d of the wrong replica", id, scrape);
    }
}

static const json_t *points_of(const json_t *response, int id)
{
    EACH_ELEMENT (result, json_at(response, "data.result"))
        if (json_whole_number(json_at(result, "metric.id")) == id)
            return json_at(result, "values");
    return NULL;
}

/* Returns whether a series has a scrape twice. */
static bool has_doubled_scrape(const json_t *response)
{
    EACH_ELEMENT (result, json_at(response, "data.result")) {
        const int id = (int)json_whole_number(json_at(result, "metric.id"));
        int64_t last_ms = 0;

        if (id >= round_count * SERIES || may_be_doubled(&rounds[id / SERIES]))
            continue;
        EACH_ELEMENT (point, json_at(result, "values")) {
            if (json_time_ms(json_at(point, "0")) - last_ms < INTERVAL_MS / 2)
                return true;
            last_ms = json_time_ms(json_at(point, "0"));
        }
    }
    return false;
}

/* A backlog that arrives during a flush counts twice until the vacuum reaches its series
 * (docs/reference/known-limits.md). That must pass, and leave nothing in the stored data. */
static struct outcome query_after_vacuums(void)
{
    struct url url = {"/api/v1/query"};

    url_add(&url, "query", "pair[2d]");
    for (int waited_s = 0;; waited_s++) {
        const struct outcome outcome =
            requests_send(cluster_entry(), &(struct request){TENANT, .path = url.text});

        if (waited_s == VACUUM_S_MAX || !has_doubled_scrape(outcome.json))
            return outcome;
        json_decref(outcome.json);
        sim_sleep(SIM_SECOND);
    }
}

static void verify(void)
{
    struct outcome outcome;
    int checked = 0, unflushed = 0;

    outcome = query_after_vacuums();
    for (int id = 0; id < round_count * SERIES && queries_were_expected_since(outcome.sent_us);
         id++) {
        const struct round *round = &rounds[id / SERIES];
        const json_t *points = points_of(outcome.json, id);

        if (round->acknowledged_us >= outcome.sent_us - SIM_SECOND ||
            model_may_have_lost(round->sent_us, round->acknowledged_us))
            continue;
        verify_spacing(id, points);
        if (may_be_doubled(round))
            continue;
        checked++;
        if (was_flushed_in_round(points))
            continue;
        verify_choice(id, points);
        unflushed++;
    }
    if (checked >= 10 * SERIES && unflushed == 0)
        sim_fail("the replica that sends first is chosen in all %d series of the pair", checked);
    json_decref(outcome.json);
}

static void configure(const struct workload_plan *plan)
{
    (void)plan;
    cluster_configure("ha.replica_label=__replica__");
}

static void start(const struct workload_plan *plan)
{
    (void)plan;

    sim_spawn(send_rounds, NULL);
}

const struct workload workload_ha_pair = {"ha_pair", 50, configure, start, .verify = verify};
