/* Flushes end in steps, between which series are written, deleted and read. The test proposes the
 * steps itself. Its flushes publish no blocks, so the heads show exactly what they have kept. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"

#include <stdio.h>

#define SERIES 24
#define SLOTS 48 /* The times at which a series may have samples: four partitions. */
#define SLOT_MS (TIDE_HEAD_PARTITION_MS / 12)
#define FIRST_MS (INT64_C(250000) * TIDE_HEAD_PARTITION_MS)
#define NOW_MS (FIRST_MS + SLOTS * SLOT_MS)

/* ---- The log ---- */

/* Opens the store without the threads that propose steps. The item with the time takes one, too. */
static void open_without_autovacuum(struct store *store)
{
    uint64_t index;

    store_open(store);
    tide__autovacuum_stop(store->ingester);
    tide_worker_stop(store->ingester->background);
    /* What they have proposed is applied before a digest. */
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_digest_request(store->ingester, shard, &index), TIDE_OK);
}

static void step(struct store *store, uint32_t budget)
{
    Store__Vacuum vacuum = STORE__VACUUM__INIT;

    vacuum.budget = budget;
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        store_propose(store, shard, TIDE__ITEM_VACUUM, &vacuum);
}

static bool is_vacuuming(struct store *store)
{
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        if (tide__shard_is_vacuuming(store->ingester->shards[shard]))
            return true;
    return false;
}

static void seal(struct store *store, int64_t cut_ms, uint64_t seals[STORE_SHARDS])
{
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        seals[shard] = store_seal(store, shard, cut_ms);
}

static void publish(struct store *store, const uint64_t seals[STORE_SHARDS], bool evicts)
{
    Store__Publish message = STORE__PUBLISH__INIT;

    message.evicts = evicts;
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        message.seal = seals[shard];
        store_propose(store, shard, TIDE__ITEM_PUBLISH, &message);
    }
}

static void send_request(struct request *request)
{
    struct outcome out;

    request_send(request, NOW_MS, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(request);
}

/* Closes and opens the store, and checks that it has the same state. */
static void restart(struct store *store)
{
    struct tide_hash128 digests[2][STORE_SHARDS];

    for (int round = 0; round < 2; round++) {
        if (round == 1) {
            store_close(store);
            open_without_autovacuum(store);
        }
        for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
            struct head *head = tide__state_head_find(store->ingester->shards[shard]->state,
                                                      TIDE_SIGNAL_METRICS, TIDE_SLICE("t"));

            digests[round][shard] = (struct tide_hash128){0, 0};
            if (head != NULL)
                assert_int_equal(tide__tenant_digest(head->data, &digests[round][shard]), TIDE_OK);
        }
    }
    assert_memory_equal(digests[0], digests[1], sizeof(digests[0]));
}

/* Writes series of the tenant "t", each with one sample. */
static void write_many(struct store *store, int first, int count, int64_t ts_ms)
{
    struct request request;

    request_init(&request, store, "t");
    for (int n = first; n < first + count; n++)
        request_sample(&request, "many", n, ts_ms, n);
    send_request(&request);
}

/* Returns the sum of all shards for the tenant "t". */
static struct tide_head_usage usage_of(struct store *store)
{
    struct tide_head_usage sum = {0};

    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        struct head *head = tide__state_head_use(store->ingester->shards[shard]->state,
                                                 TIDE_SIGNAL_METRICS, TIDE_SLICE("t"));
        const struct tide_head_usage usage =
            head == NULL ? (struct tide_head_usage){0} : tide__state_head_usage(head);

        sum.items += usage.items;
        sum.series += usage.series;
        sum.bytes += usage.bytes;
        tide__state_head_unref(head);
    }
    return sum;
}

/* ---- Beside a naive model ---- */

enum sample {
    NONE,
    STAYS,
    FLUSHED /* It came before the seal, and the vacuum drops it. */
};

struct model {
    struct store *store;
    enum sample samples[SERIES][SLOTS];
    uint64_t random;
    int next_slot[SERIES];
};

static int below(struct model *m, int bound)
{
    m->random = m->random * UINT64_C(6364136223846793005) + 1442695040888963407;
    return (int)((m->random >> 33) % (uint64_t)bound);
}

static const char *name_of(int n)
{
    static char name[16];

    snprintf(name, sizeof(name), "s%d", n);
    return name;
}

static bool is_histogram(int n, int slot)
{
    return n % 4 == 0 && slot % 3 != 0;
}

/* Writes samples, most of which are newer than the one before in their series. */
static void write_some(struct model *m, int count)
{
    struct request request;

    request_init(&request, m->store, "t");
    for (int i = 0; i < count; i++) {
        const int n = below(m, SERIES);
        const int slot = below(m, 4) == 0 ? below(m, m->next_slot[n] + 1) : m->next_slot[n];

        if (slot == m->next_slot[n] && slot < SLOTS - 1)
            m->next_slot[n]++;

        if (is_histogram(n, slot))
            request_histogram(&request, name_of(n), n, FIRST_MS + slot * SLOT_MS, 1, slot);
        else
            request_sample(&request, name_of(n), n, FIRST_MS + slot * SLOT_MS, slot);
        m->samples[n][slot] = STAYS;
    }
    send_request(&request);
}

static void delete_some(struct model *m)
{
    const int n = below(m, SERIES), first = below(m, SLOTS), last = first + below(m, 12);
    const struct tide_matcher matcher = {.op = TIDE_MATCH_EQ,
                                         .name = TIDE_SLICE(TIDE_LABEL_METRIC),
                                         .value = tide_slice_str(name_of(n))};
    const struct tide_tombstone tombstone = {.tenant = TIDE_SLICE("t"),
                                             .min_ms = FIRST_MS + first * SLOT_MS,
                                             .max_ms = FIRST_MS + last * SLOT_MS,
                                             .matchers = &matcher,
                                             .matcher_count = 1};

    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(m->store->ingester, shard, &tombstone, NULL),
                         TIDE_OK);
    for (int slot = first; slot <= last && slot < SLOTS; slot++)
        m->samples[n][slot] = NONE;
}

/* Returns whether the head has exactly the samples of a series, with or without flushed ones. */
static bool has_series(struct model *m, int n, bool with_flushed)
{
    char text[4096];
    const size_t start = (size_t)snprintf(text, sizeof(text), "%s{n=\"%d\"}", name_of(n), n);
    size_t len = start;

    for (int slot = 0; slot < SLOTS; slot++)
        if (m->samples[n][slot] == STAYS || (m->samples[n][slot] == FLUSHED && with_flushed))
            len += (size_t)snprintf(text + len, sizeof(text) - len,
                                    is_histogram(n, slot) ? " %lld:{1,%d}" : " %lld:%d",
                                    (long long)(FIRST_MS + slot * SLOT_MS), slot);
    snprintf(text + len, sizeof(text) - len, "\n");
    return strcmp(read_all(m->store, "t", name_of(n)), len == start ? "" : text) == 0;
}

/* Checks that each series has all its flushed samples or none. Returns how many still have them. */
static int compare(struct model *m)
{
    int awaiting = 0;

    for (int n = 0; n < SERIES; n++) {
        if (has_series(m, n, false))
            continue;
        assert_true(has_series(m, n, true));
        awaiting++;
    }
    return awaiting;
}

static void change_all(struct model *m, enum sample from, enum sample to, int slots)
{
    for (int n = 0; n < SERIES; n++)
        for (int slot = 0; slot < slots; slot++)
            if (m->samples[n][slot] == from)
                m->samples[n][slot] = to;
}

/* Gives a tenant that is vacuumed before "t" so many deferred samples that the first step ends. */
static void use_up_first_step(struct store *store, int round)
{
    struct request request;
    bool has_shard[STORE_SHARDS] = {false};

    request_init(&request, store, "a");
    for (int n = 0; n < 50; n++) {
        uint32_t shard;
        const uint32_t ref = request_series(&request, name_of(round), n, &shard);

        for (uint32_t i = 0; !has_shard[shard] && i < tide_knobs.vacuum_step_cost; i++)
            tide_push_add_sample(&request.builders[shard], ref, FIRST_MS + i, 0);
        has_shard[shard] = true;
    }
    send_request(&request);
}

/* Returns how often a series was seen with its flushed samples after the publication. */
static int flush_round(struct model *m, int round)
{
    const int slots = round % 2 == 0 ? SLOTS : 12 * (1 + below(m, 3));
    uint64_t seals[STORE_SHARDS];
    int awaiting = 0;

    memset(m->next_slot, 0, sizeof(m->next_slot));
    write_some(m, 600);
    seal(m->store, slots == SLOTS ? INT64_MAX : FIRST_MS + slots * SLOT_MS, seals);
    change_all(m, STAYS, FLUSHED, slots);
    write_some(m, 30);
    delete_some(m);
    if (round % 3 == 0)
        restart(m->store); /* From a checkpoint with deferred samples. */
    write_some(m, 30);
    use_up_first_step(m->store, round);
    publish(m->store, seals, round % 4 == 2);
    assert_int_equal(tide_ingester_checkpoint(m->store->ingester, NULL), TIDE_ERR_BUSY);

    for (int i = 0; is_vacuuming(m->store); i++) {
        awaiting += compare(m);
        write_some(m, 2);
        if (i % 2 == 0)
            delete_some(m);
        step(m->store, 40);
    }
    assert_int_equal(compare(m), 0);
    change_all(m, FLUSHED, NONE, SLOTS);
    restart(m->store);
    return awaiting;
}

static void test_vacuum__keeps_exactly_what_came_after_the_seal(void **state)
{
    static struct model m;
    int awaiting = 0;

    m = (struct model){.store = *state, .random = 1};
    open_without_autovacuum(m.store);
    store_clock_set(m.store, NOW_MS); /* So no idle series expires at a restart. */
    step(m.store, 0);
    for (int round = 0; round < 8; round++) {
        awaiting += flush_round(&m, round);
    }
    assert_true(awaiting > 8 * SERIES);
}

/* ---- Many series ---- */

#define MANY 60000

static void test_vacuum__a_step_is_bounded_and_a_restart_goes_on(void **state)
{
    struct store *store = *state;
    const int64_t deadline_ms = tide_clock_mono_ms() + 300000;
    uint64_t seals[STORE_SHARDS];

    open_without_autovacuum(store);
    step(store, 0);
    write_many(store, 0, MANY, FIRST_MS);
    seal(store, INT64_MAX, seals);
    write_many(store, 0, MANY / 2, FIRST_MS + 1);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) /* They count towards no limit. */
        assert_int_equal(store->ingester->shards[shard]->state->seal.deferred_samples, 0);
    publish(store, seals, false);
    assert_true(is_vacuuming(store));
    assert_true(usage_of(store).items > MANY);

    store_close(store);
    store_open(store);
    while (is_vacuuming(store)) {
        assert_true(tide_clock_mono_ms() < deadline_ms);
        tide_clock_sleep_ms(5);
    }
    assert_int_equal(usage_of(store).series, MANY / 2);
    assert_int_equal(usage_of(store).items, MANY / 2);
}

static void test_vacuum__a_large_index_is_compacted_in_the_background(void **state)
{
    struct store *store = *state;
    const int64_t deadline_ms = tide_clock_mono_ms() + 300000;
    uint64_t seals[STORE_SHARDS], bytes;

    open_without_autovacuum(store);
    step(store, 0);
    write_many(store, 0, MANY, FIRST_MS);
    seal(store, INT64_MAX, seals);
    write_many(store, 0, MANY / 2, FIRST_MS + 1);
    publish(store, seals, false);
    while (is_vacuuming(store))
        step(store, tide_knobs.vacuum_step_cost);
    bytes = usage_of(store).bytes;

    assert_int_equal(tide__autovacuum_start(store->ingester), TIDE_OK);
    while (usage_of(store).bytes > bytes - UINT64_C(10) * MANY / 2) {
        assert_true(tide_clock_mono_ms() < deadline_ms);
        tide_clock_sleep_ms(5);
    }
    write_many(store, 0, MANY / 2, FIRST_MS + 2);
    assert_int_equal(usage_of(store).series, MANY / 2);
}

static void test_vacuum__idle_series_expire_in_steps(void **state)
{
    struct store *store = *state;
    const int count = 15000;
    uint64_t seals[STORE_SHARDS];

    open_without_autovacuum(store);
    store_clock_set(store, NOW_MS);
    step(store, 0);
    write_many(store, 0, count, NOW_MS);
    seal(store, INT64_MAX, seals);
    publish(store, seals, true); /* Such a flush keeps the series that were written. */
    while (is_vacuuming(store))
        step(store, tide_knobs.vacuum_step_cost);
    assert_int_equal(usage_of(store).series, count);

    store_clock_set(store, NOW_MS + 3 * TIDE_HEAD_PARTITION_MS);
    assert_true(is_vacuuming(store));
    assert_in_range(usage_of(store).series, 1, count - 1);
    while (is_vacuuming(store))
        step(store, tide_knobs.vacuum_step_cost);
    assert_int_equal(usage_of(store).series, 0);
}

/* The heads of the earlier seal have not noted which samples are deferred, as a vacuum needs. */
static void test_vacuum__the_first_step_ends_an_earlier_seal(void **state)
{
    struct store *store = *state;
    Store__Publish message = STORE__PUBLISH__INIT;
    struct tide_buf item = {0};

    open_without_autovacuum(store);
    message.seal = store_seal(store, 0, INT64_MAX);
    step(store, 0);
    tide__item_write(TIDE__ITEM_PUBLISH, &message, &item);
    assert_int_equal(tide__shard_propose_wait(store->ingester->shards[0], &item, NULL),
                     TIDE_ERR_CONFLICT);
}

/* Flushes series of an HA pair with exemplars, and returns how many steps the vacuum has taken. */
static int steps_with_exemplars(uint32_t exemplars_max)
{
    struct store store;
    struct request request;
    uint64_t seals[STORE_SHARDS];
    int steps = 0;

    store_init(&store);
    store.options.exemplars_max = exemplars_max;
    open_without_autovacuum(&store);
    step(&store, 0);
    for (int n = 0, written = 0; written < 20; n++) {
        uint32_t shard, ref;

        request_init(&request, &store, "t");
        ref = request_series(&request, "pair", n, &shard);
        if (shard != 0) { /* Each store has its own seed, but must get as many series there. */
            request_deinit(&request);
            continue;
        }
        written++;
        tide_push_ha_replica(&request.builders[shard], TIDE_SLICE("eu"), TIDE_SLICE("a"));
        for (int64_t i = 0; i < 400; i++)
            tide_push_add_sample(&request.builders[shard], ref, FIRST_MS + i * 15000, 0);
        tide_push_add_exemplar(&request.builders[shard], ref,
                               &(struct tide_exemplar){.ts_ms = FIRST_MS});
        send_request(&request);
    }
    seal(&store, INT64_MAX, seals);
    publish(&store, seals, false);
    for (; is_vacuuming(&store); steps++)
        step(&store, 200);
    store_deinit(&store);
    return steps;
}

/* Otherwise replicas would remove a series at different places in the log, and diverge. */
static void test_vacuum__the_steps_do_not_depend_on_the_limit_of_exemplars(void **state)
{
    const uint32_t before = tide_knobs.vacuum_step_cost;
    int steps;

    (void)state;
    tide_knobs.vacuum_step_cost = 200;
    steps = steps_with_exemplars(1);
    assert_true(steps > 1);
    assert_int_equal(steps_with_exemplars(1000), steps);
    tide_knobs.vacuum_step_cost = before;
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_vacuum__##name, store_setup, store_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(keeps_exactly_what_came_after_the_seal),
        TEST(a_step_is_bounded_and_a_restart_goes_on),
        TEST(a_large_index_is_compacted_in_the_background),
        TEST(idle_series_expire_in_steps),
        TEST(the_first_step_ends_an_earlier_seal),
        cmocka_unit_test(test_vacuum__the_steps_do_not_depend_on_the_limit_of_exemplars),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
