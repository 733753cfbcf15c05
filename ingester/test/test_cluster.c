/* Guarantees of ingesters that share shards: the leader accepts writes and serves reads, and the
 * others reject them; acknowledged data survives the loss of any one node; replicas move as the map
 * says, and all reach the same state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replica/replica_state_private.h"
#include "support_cluster.h"
#include "support_ingester.h"
#include "support_samples.h"

#include "tide/base/clock.h"
#include "tide/signal/consistency.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define HOUR_MS ((int64_t)3600000)

static const uint32_t first_three[] = {1, 2, 3};

static int setup(void **state)
{
    static struct cluster c;

    cluster_init(&c, &tide_metrics_signal);
    *state = &c;
    return 0;
}

static int teardown(void **state)
{
    cluster_deinit(*state);
    return 0;
}

static void open_three(struct cluster *c)
{
    for (uint32_t node = 1; node <= 3; node++)
        cluster_open(c, node);
}

static void checkpoint_all(struct cluster *c)
{
    for (uint32_t i = 0; i < CLUSTER_NODES; i++)
        if (c->members[i].ingester != NULL)
            assert_int_equal(tide_ingester_checkpoint(c->members[i].ingester, NULL), TIDE_OK);
}

static void write_some(struct cluster *c, int first, int series)
{
    for (int n = first; n < first + series; n++)
        cluster_write(c, n, 1000 + n, 10);
}

static void digests_agree(struct cluster *c)
{
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        cluster_digest(c, shard, first_three, 3);
}

/* ---- Writing and reading ---- */

/* Returns a number that changes when a replica sees an election, or begins or ceases to lead. */
static uint64_t leadership(struct cluster *c)
{
    uint64_t stamp = 0;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        for (uint32_t node = 1; node <= 3; node++) {
            const Cluster__ShardReport *report = cluster_report(c, node, shard);

            stamp = stamp * 31 + (report == NULL ? 0 : 2 * report->term + (report->leads != 0));
        }
    return stamp;
}

static void test_cluster__leaders_take_writes_and_answer_reads(void **state)
{
    struct cluster *c = *state;
    uint64_t sum = 0;

    open_three(c);
    write_some(c, 0, 40);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        struct tide_diag diags[3];
        enum tide_err errs[3];
        uint64_t samples[3], before;
        uint32_t leader;

        do { /* A busy machine may elect another leader at any time. */
            before = leadership(c);
            leader = cluster_leader(c, shard);
            for (uint32_t i = 0; i < 3; i++)
                errs[i] = cluster_read(c, i + 1, shard, &samples[i], &diags[i]);
        } while (leadership(c) != before);
        for (uint32_t node = 1; node <= 3; node++) {
            const enum tide_err err = errs[node - 1];
            char expected[32];

            if (node == leader) {
                assert_int_equal(err, TIDE_OK);
                sum += samples[node - 1];
                continue;
            }
            snprintf(expected, sizeof(expected), "shard %u", shard);
            assert_int_equal(err, TIDE_ERR_NOT_LEADER);
            assert_non_null(strstr(diags[node - 1].text, expected));
        }
    }
    assert_int_equal(sum, 400);
    digests_agree(c);
}

/* ---- Time ---- */

static void test_cluster__the_clocks_of_most_replicas_count(void **state)
{
    const int64_t year_ms = (int64_t)365 * 24 * 3600000;
    struct cluster *c = *state;
    uint32_t leader;

    for (uint32_t node = 1; node <= 3; node++)
        c->members[node - 1].options.future_skew_ms_max = 60000;
    open_three(c);
    for (int n = 0; n < 20; n++) /* Also before a new leader has heard of any clock. */
        cluster_write(c, n, tide_clock_wall_ms(), 1);
    leader = cluster_leader(c, 0);
    for (uint32_t wrong = 0; wrong <= 3; wrong++) { /* First that of the leader. */
        const int64_t expected_ms = tide_clock_wall_ms() + (wrong < 2 ? 0 : year_ms);
        int64_t now_ms;

        if (wrong > 0)
            atomic_store(&c->members[(leader - 1 + wrong - 1) % 3].clock_wrong_ms, year_ms);
        now_ms = cluster_clock_hold(c, 0);
        /* The leader itself may write an older reading meanwhile. Then the jump has to last for the
         * whole period again. */
        for (int n = 0; n < 10 && now_ms <= expected_ms - 60000; n++)
            now_ms = cluster_clock_hold(c, 0);
        assert_true(now_ms > expected_ms - 60000 && now_ms < expected_ms + 60000);
    }
    digests_agree(c);
}

struct kept {
    struct tide_shard *shard;
    int64_t time_ms;
};

/* Between two applies. */
static void note_kept(void *context, uint64_t applied)
{
    struct kept *kept = context;

    (void)applied;
    kept->time_ms = kept->shard->state->settings.retention.of[TIDE_SIGNAL_METRICS].time_ms;
}

static bool all_have_their_retention(struct cluster *c, void *context)
{
    (void)context;
    for (uint32_t node = 1; node <= 3; node++) {
        for (uint32_t id = 0; id < CLUSTER_SHARDS; id++) {
            struct kept kept = {.shard = tide__shard_use(c->members[node - 1].ingester, id)};

            if (kept.shard == NULL)
                return false;
            if (tide_raft_group_call(kept.shard->group, note_kept, &kept) != TIDE_OK)
                kept.time_ms = 0;
            tide__shard_release(kept.shard);
            if (kept.time_ms !=
                c->members[node - 1].options.retention.of[TIDE_SIGNAL_METRICS].time_ms)
                return false;
        }
    }
    return true;
}

/* A value with a typo is given to one ingester, or to all. */
static void test_cluster__a_shorter_retention_deletes_nothing_for_an_hour(void **state)
{
    struct cluster *c = *state;

    for (uint32_t node = 1; node <= 3; node++)
        c->members[node - 1].options.retention.of[TIDE_SIGNAL_METRICS].time_ms = 1000 * HOUR_MS;
    open_three(c);
    cluster_wait(c, all_have_their_retention, NULL, "the first retention is in force");
    for (int n = 0; n < 20; n++)
        cluster_write(c, n, tide_clock_wall_ms() - 50 * HOUR_MS, 10);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        (void)cluster_clock_hold(c, shard);
    assert_int_equal(cluster_samples(c), 200);
    for (uint32_t node = 1; node <= 3; node++) {
        cluster_close(c, node);
        c->members[node - 1].options.retention.of[TIDE_SIGNAL_METRICS].time_ms = 2 * HOUR_MS;
    }
    open_three(c);
    cluster_wait(c, all_have_their_retention, NULL, "the new retention is in force");
    cluster_write(c, 100, tide_clock_wall_ms() - 50 * HOUR_MS, 10); /* Nor is it refused. */
    assert_int_equal(cluster_samples(c), 210);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        (void)cluster_clock_hold(c, shard);
    assert_int_equal(cluster_samples(c), 0);
    digests_agree(c);
}

static void note_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    uint32_t *missing = context;

    assert_int_equal(why, TIDE_ERR_NOT_LEADER);
    assert_string_not_equal(detail, "");
    missing[shard]++;
}

static bool ignore_answer(void *context, const union tide_source_response *answer)
{
    (void)context;
    (void)answer;
    return true;
}

static void test_cluster__shards_led_elsewhere_are_told_as_missing(void **state)
{
    struct cluster *c = *state;
    uint32_t missing[CLUSTER_SHARDS], leaders[CLUSTER_SHARDS];
    uint64_t before;
    enum tide_err err;
    struct tide_query_limits limits = {.missing = note_missing, .missing_context = missing};
    const struct tide_source_request source_request = {.kind = TIDE_REQUEST_STATS,
                                                       .select.tenant = TIDE_SLICE("a")};
    const struct tide_source *source;
    struct tide_diag diag = {{0}};

    open_three(c);
    write_some(c, 0, 8);
    source = tide_ingest_source(c->members[0].ingester);
    do {
        before = leadership(c);
        for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
            leaders[shard] = cluster_leader(c, shard);
            missing[shard] = 0;
        }
        err = source->request(source->context, &source_request, &limits,
                              (struct tide_response_sink){NULL, ignore_answer}, &diag);
    } while (leadership(c) != before);
    assert_int_equal(err, TIDE_OK);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        assert_int_equal(missing[shard], leaders[shard] != 1);
}

static enum tide_err ask_fresh(const struct tide_ingester *ingester,
                               const struct tide_read_consistency *read_consistency, uint32_t shard,
                               int64_t timeout_ms, bool canceled)
{
    const struct tide_source *source = tide_ingest_source(ingester);
    const struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_STATS,
        .select = {.tenant = TIDE_SLICE("a"), .shards = &shard, .shard_count = 1}};
    struct tide_query_limits limits = {.read_consistency = read_consistency,
                                       .deadline_mono_ms = tide_clock_mono_ms() + timeout_ms,
                                       .canceled = canceled};
    struct tide_diag diag = {{0}};

    return source->request(source->context, &source_request, &limits,
                           (struct tide_response_sink){NULL, ignore_answer}, &diag);
}

/* A leader without a majority may have been replaced, and does not know how old its samples are. */
static void test_cluster__a_leader_proves_that_it_is_not_behind(void **state)
{
    const struct tide_log_position later = {0, UINT64_MAX};
    const struct tide_read_consistency bounded = {.consistency = TIDE_CONSISTENCY_BOUNDED,
                                                  .staleness_ms_max = 1};
    const struct tide_read_consistency with_token = {
        .consistency = TIDE_CONSISTENCY_ANY, .after = &later, .after_count = 1};
    struct cluster *c = *state;
    const struct tide_ingester *leader;
    uint32_t node;

    open_three(c);
    write_some(c, 0, 8);
    node = cluster_leader(c, 0);
    leader = c->members[node - 1].ingester;
    /* The wait for a token ends by itself. A deadline that came first would be another error. */
    assert_int_equal(ask_fresh(leader, &with_token, 0, CLUSTER_WAIT_MS, false),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(ask_fresh(leader, &with_token, 0, CLUSTER_WAIT_MS, true), TIDE_ERR_CANCELED);
    for (uint32_t other = 1; other <= 3; other++)
        if (other != node)
            cluster_close(c, other);
    assert_int_not_equal(ask_fresh(leader, &bounded, 0, 300, false), TIDE_OK);
}

static void test_cluster__before_the_first_map_nothing_is_answered(void **state)
{
    struct cluster *c = *state;
    const struct tide_source_request source_request = {.kind = TIDE_REQUEST_STATS,
                                                       .select.tenant = TIDE_SLICE("a")};
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    const struct tide_source *source;
    struct tide_ingester *ingester;
    struct tide_diag diag = {{0}};

    assert_int_equal(tide_ingester_open(&c->members[0].options, &ingester, &diag), TIDE_OK);
    source = tide_ingest_source(ingester);
    assert_int_equal(source->request(source->context, &source_request, &limits,
                                     (struct tide_response_sink){NULL, ignore_answer}, &diag),
                     TIDE_ERR_UNAVAILABLE);
    tide_ingester_close(ingester);
}

/* ---- Losing one ---- */

static void test_cluster__what_was_acknowledged_outlives_each_of_them(void **state)
{
    struct cluster *c = *state;
    int n = 0;

    open_three(c);
    for (uint32_t node = 1; node <= 3; node++) {
        write_some(c, n, 10);
        cluster_close(c, node);
        write_some(c, n + 10, 10);
        n += 20;
        assert_int_equal(cluster_samples(c), n * 10);
        cluster_open(c, node);
    }
    digests_agree(c);
    /* All at once. */
    for (uint32_t node = 1; node <= 3; node++)
        cluster_close(c, node);
    open_three(c);
    assert_int_equal(cluster_samples(c), n * 10);
    digests_agree(c);
}

static void test_cluster__one_that_is_far_behind_fetches_a_checkpoint(void **state)
{
    struct cluster *c = *state;

    open_three(c);
    write_some(c, 0, 20);
    cluster_close(c, 3);
    /* More than what stays of the log after a checkpoint, for replicas that lag a little. */
    for (int n = 100; n < 150; n++)
        cluster_write(c, n, 1000, 20000);
    checkpoint_all(c);
    write_some(c, 200, 20);
    /* None is fetched that would not leave enough of the disk free. */
    c->members[2].options.disk_free_bytes_min = UINT64_MAX;
    cluster_open(c, 3);
    nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
    assert_int_equal(atomic_load(&c->members[2].fetches), 0);
    cluster_close(c, 3);
    c->members[2].options.disk_free_bytes_min = 1;
    atomic_store(&c->members[2].spoils, 1); /* One that came damaged is fetched again. */
    cluster_open(c, 3);
    digests_agree(c);
    assert_true(atomic_load(&c->members[2].fetches) > 1);
    assert_int_equal(atomic_load(&c->members[2].spoils), 0);
    /* And starts from it. */
    cluster_close(c, 3);
    cluster_open(c, 3);
    digests_agree(c);
}

/* ---- Moving ---- */

static void test_cluster__replicas_move_as_the_map_says(void **state)
{
    static const uint32_t last_three[] = {2, 3, 4};
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};

    open_three(c);
    cluster_open(c, 4);
    write_some(c, 0, 40);
    checkpoint_all(c);
    cluster_map_move(c, 1, 4);
    write_some(c, 40, 10);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas are members no more");
    cluster_map_forget(c, 1);
    cluster_wait(c, cluster_has_nothing, &from, "the old replicas are gone");
    write_some(c, 50, 10);
    assert_int_equal(cluster_samples(c), 600);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        cluster_digest(c, shard, last_three, 3);
    /* And back again, to the same node under another id. */
    cluster_map_move(c, 4, 1);
    cluster_wait(c, cluster_is_voter_of_all, &from, "they vote again");
    cluster_wait(c, cluster_is_member_of_none, &to, "the others are members no more");
    cluster_map_forget(c, 4);
    cluster_wait(c, cluster_has_nothing, &to, "the others are gone");
    assert_int_equal(cluster_samples(c), 600);
    digests_agree(c);
}

/* It was closed while its replicas moved away. They are deleted once it gets the new map, and an
 * older map does not restore them. */
static void test_cluster__one_that_missed_its_removal_is_cleared(void **state)
{
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};
    struct tide_cluster_map *old;
    uint64_t replica;

    open_three(c);
    cluster_open(c, 4);
    write_some(c, 0, 20);
    assert_int_equal(tide_cluster_map_copy(&c->map, &old), TIDE_OK);
    cluster_close(c, 1);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas are members no more");
    cluster_map_forget(c, 1);
    cluster_open(c, 1);
    cluster_wait(c, cluster_has_nothing, &from, "the old replicas are gone");
    cluster_close(c, 1);
    /* Nothing but the old map. */
    cluster_open_by(c, 1, old);
    cluster_pause();
    assert_int_equal(tide_raft_node_group(tide_ingester_raft(c->members[0].ingester), 1, &replica),
                     TIDE_ERR_NOT_FOUND);
    tide_cluster_map_free(old);
    assert_int_equal(cluster_samples(c), 200);
}

/* The recovery has gone on without the replicas of node 1, which may have more than the others.
 * That the shards have leaders again says nothing about that. */
static void test_cluster__one_that_missed_a_forced_recovery_is_kept(void **state)
{
    struct cluster *c = *state;
    struct seat first = {.node = 1}, fourth = {.node = 4};
    char path[256];

    open_three(c);
    cluster_open(c, 4);
    write_some(c, 0, 20);
    cluster_close(c, 1);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &fourth, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &first, "the old replicas are members no more");
    cluster_map_forget(c, 1);
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
        c->shards[i].recovery_replica = c->map.next_replica;
    cluster_map_next(c);
    cluster_open(c, 1);
    cluster_wait(c, cluster_has_nothing, &first, "the old replicas are gone");
    snprintf(path, sizeof(path), "%s/aside", c->members[0].dir);
    assert_int_equal(access(path, R_OK), 0);
}

/* An older map does not remove the replicas that a newer one has added. */
static void test_cluster__an_older_map_destroys_nothing(void **state)
{
    struct cluster *c = *state;
    struct tide_cluster_map *old;
    struct seat to = {.node = 4};
    uint64_t replica;

    open_three(c);
    cluster_open(c, 4);
    assert_int_equal(tide_cluster_map_copy(&c->map, &old), TIDE_OK);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    tide_ingester_map_set(c->members[3].ingester, old);
    cluster_close(c, 4);
    cluster_open_by(c, 4, old);
    cluster_pause();
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        assert_int_equal(
            tide_raft_node_group(tide_ingester_raft(c->members[3].ingester), shard + 1, &replica),
            TIDE_OK);
    tide_cluster_map_free(old);
}

/* Most nodes were restored from older copies, so their map does not know where the replicas are. */
static void test_cluster__a_replica_that_a_restored_map_does_not_know_is_kept(void **state)
{
    struct cluster *c = *state;
    struct tide_cluster_map *old;
    struct seat to = {.node = 4};
    uint64_t replicas[CLUSTER_SHARDS];
    char path[256];

    open_three(c);
    cluster_open(c, 4);
    assert_int_equal(tide_cluster_map_copy(&c->map, &old), TIDE_OK);
    cluster_map_move(c, 1, 4);
    write_some(c, 0, 20);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
        assert_int_equal(
            tide_raft_node_group(tide_ingester_raft(c->members[3].ingester), i + 1, &replicas[i]),
            TIDE_OK);
    old->version = c->map.version + 1;
    tide_ingester_map_set(c->members[3].ingester, old);
    cluster_wait(c, cluster_has_nothing, &to, "the replicas are closed");
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++) {
        snprintf(path, sizeof(path), "%s/aside/shard-%u-replica-%u/log", c->members[3].dir, i,
                 (uint32_t)replicas[i]);
        assert_int_equal(access(path, R_OK), 0);
    }
    tide_cluster_map_free(old);
}

/* A replica is not mistaken for an unwanted one while its node applies the first map. */
static void test_cluster__a_slow_disk_destroys_nothing(void **state)
{
    struct cluster *c = *state;
    struct member *last = &c->members[2];
    char path[128];
    int fd;

    open_three(c);
    write_some(c, 0, 20);
    digests_agree(c);
    cluster_close(c, 3);
    cluster_map_next(c);
    /* Saving the version of the last map blocks until the test reads this. */
    snprintf(path, sizeof(path), "%s/map-seen.tmp", last->dir);
    assert_int_equal(mkfifo(path, 0600), 0);
    cluster_open(c, 3);
    cluster_pause();
    tide_worker_wake(last->ingester->replicas->openers);
    cluster_pause();
    fd = open(path, O_RDONLY);
    assert_true(fd >= 0);
    digests_agree(c);
    close(fd);
}

struct told {
    uint32_t node;
    uint64_t number; /* The last report has this number, */
    uint64_t known;  /* and the last one with shards this. */
    uint32_t lost;   /* Replicas that it reported as lost. */
};

/* Takes the next report as the leader of group 0 gets it: without the shards if none has changed.
 */
static bool all_are_told_as_lost(struct cluster *c, void *context)
{
    struct told *told = context;
    Cluster__Report report;

    tide_arena_reset(c->reports);
    cluster__report__init(&report);
    report.number = ++told->number;
    report.shards_unchanged_since = told->known;
    assert_int_equal(tide_ingester_report(c->members[told->node - 1].ingester, c->reports, &report),
                     TIDE_OK);
    if (report.shards_unchanged_since != 0)
        return told->lost == CLUSTER_SHARDS;
    told->known = report.number;
    told->lost = 0;
    for (size_t i = 0; i < report.n_shards; i++)
        told->lost += report.shards[i]->lost != 0;
    return false;
}

/* A voter that comes back without what it had voted for and acknowledged takes no part. The cluster
 * hears of it, and replaces it. */
static void test_cluster__a_voter_that_lost_its_log_does_not_start_empty(void **state)
{
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};
    static const uint32_t last_three[] = {2, 3, 4};
    struct told told = {.node = 4};
    uint64_t replica;

    open_three(c);
    cluster_open(c, 4);
    write_some(c, 0, 20);
    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas are members no more");
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
        for (uint32_t k = 0; k < c->shards[i].replica_count; k++)
            if (TIDE_RAFT_NODE_OF(c->shards[i].replicas[k].id) == 4)
                c->shards[i].replicas[k].state = TIDE_REPLICA_VOTER;
    cluster_map_forget(c, 1);
    cluster_close(c, 4);
    cluster_open(c, 4); /* With its log it comes back. */
    cluster_wait(c, cluster_is_voter_of_all, &to, "it votes still");
    cluster_close(c, 4);
    remove_tree(c->members[3].dir);
    assert_int_equal(mkdir(c->members[3].dir, 0750), 0);
    cluster_open(c, 4);
    cluster_wait(c, all_are_told_as_lost, &told, "the lost replicas are reported");
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
        assert_int_equal(
            tide_raft_node_group(tide_ingester_raft(c->members[3].ingester), i + 1, &replica),
            TIDE_ERR_NOT_FOUND);
    assert_int_equal(cluster_samples(c), 200);
    /* The control lets them leave, and adds others here. */
    cluster_map_move(c, 4, 4);
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        cluster_digest(c, shard, last_three, 3);
}

static bool leads_all(struct cluster *c, void *context)
{
    const struct seat *seat = context;

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        if (cluster_leader(c, shard) != seat->node)
            return false;
    return true;
}

static void test_cluster__leadership_goes_where_it_is_preferred(void **state)
{
    struct cluster *c = *state;
    struct seat seat = {.node = 0};

    open_three(c);
    for (seat.node = 3; seat.node >= 2; seat.node--) {
        for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
            c->shards[i].preferred = seat.node;
        cluster_map_next(c);
        cluster_wait(c, leads_all, &seat, "all is led where it is preferred");
    }
    write_some(c, 0, 10);
    assert_int_equal(cluster_samples(c), 100);
}

static void test_cluster__a_node_that_ends_hands_on_what_it_leads(void **state)
{
    struct cluster *c = *state;
    struct seat seat = {.node = 1};
    int64_t start_ms;

    open_three(c);
    for (uint32_t i = 0; i < CLUSTER_SHARDS; i++)
        c->shards[i].preferred = 1;
    cluster_map_next(c);
    cluster_wait(c, leads_all, &seat, "all is led where it is preferred");
    start_ms = tide_clock_mono_ms();
    tide_ingester_transfer_leadership(c->members[0].ingester, CLUSTER_WAIT_MS);
    /* After two seconds, a new leader gives way to the preferred node again. */
    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++)
        assert_true(cluster_leader(c, shard) != 1 || tide_clock_mono_ms() - start_ms >= 2000);
    cluster_close(c, 1);
    write_some(c, 0, 10);
    assert_int_equal(cluster_samples(c), 100);
}

/* ---- Directories ---- */

static bool some_are_open(struct cluster *c, void *context)
{
    (void)context;
    return cluster_report(c, 1, 0) != NULL;
}

static void test_cluster__a_directory_is_one_nodes_of_one_cluster(void **state)
{
    struct cluster *c = *state;
    struct tide_ingester_options alone = c->members[0].options;
    struct tide_ingester_cluster other = c->members[0].self;
    struct tide_ingester *ingester;
    struct tide_diag diag = {{0}};
    char log[128], moved[140];

    cluster_open(c, 1);
    cluster_wait(c, some_are_open, NULL, "replicas are open");
    cluster_close(c, 1);
    alone.cluster = NULL;
    alone.shard_count = CLUSTER_SHARDS;
    assert_int_equal(tide_ingester_open(&alone, &ingester, &diag), TIDE_ERR_INVALID);
    other.node = 2;
    alone.cluster = &other;
    assert_int_equal(tide_ingester_open(&alone, &ingester, NULL), TIDE_ERR_INVALID);
    other = c->members[0].self;
    other.identity_seed++;
    assert_int_equal(tide_ingester_open(&alone, &ingester, NULL), TIDE_ERR_INVALID);
    /* The votes were lost with the log. */
    snprintf(log, sizeof(log), "%s/log", c->members[0].dir);
    snprintf(moved, sizeof(moved), "%s-moved", log);
    assert_int_equal(rename(log, moved), 0);
    assert_int_equal(tide_ingester_open(&c->members[0].options, &ingester, NULL), TIDE_ERR_CORRUPT);
    assert_int_equal(rename(moved, log), 0);
    cluster_open(c, 1);
}

/* Files are removed under that lock. A node whose disk hangs there must still report that it is
 * unhealthy. Otherwise this test never ends. */
static void test_cluster__a_report_does_not_wait_for_the_files_of_a_shard(void **state)
{
    struct cluster *c = *state;
    struct tide_shard *shard;
    uint32_t node;

    open_three(c);
    node = cluster_leader(c, 0);
    shard = tide__shard_use(c->members[node - 1].ingester, 0);
    pthread_mutex_lock(&shard->files_lock);
    assert_non_null(cluster_report(c, node, 0));
    pthread_mutex_unlock(&shard->files_lock);
    tide__shard_release(shard);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_cluster__##name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(leaders_take_writes_and_answer_reads),
                                       TEST(the_clocks_of_most_replicas_count),
                                       TEST(a_shorter_retention_deletes_nothing_for_an_hour),
                                       TEST(shards_led_elsewhere_are_told_as_missing),
                                       TEST(a_leader_proves_that_it_is_not_behind),
                                       TEST(before_the_first_map_nothing_is_answered),
                                       TEST(what_was_acknowledged_outlives_each_of_them),
                                       TEST(one_that_is_far_behind_fetches_a_checkpoint),
                                       TEST(replicas_move_as_the_map_says),
                                       TEST(one_that_missed_its_removal_is_cleared),
                                       TEST(one_that_missed_a_forced_recovery_is_kept),
                                       TEST(a_voter_that_lost_its_log_does_not_start_empty),
                                       TEST(an_older_map_destroys_nothing),
                                       TEST(a_slow_disk_destroys_nothing),
                                       TEST(a_report_does_not_wait_for_the_files_of_a_shard),
                                       TEST(a_replica_that_a_restored_map_does_not_know_is_kept),
                                       TEST(leadership_goes_where_it_is_preferred),
                                       TEST(a_node_that_ends_hands_on_what_it_leads),
                                       TEST(a_directory_is_one_nodes_of_one_cluster)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
