/* Random scrapes of two and three HA replicas. A head gets them in any order, with restarts, copies
 * and flushes in between. Each read must be a part of one choice over all samples at once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "query/replicas_private.h"
#include "support_model.h"
#include "support_replicas.h"
#include "support_rounds.h"

#include "tide/signal/signal.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define REPLICAS 3u
#define SCRAPES 60
#define CUT_MS TIDE_HEAD_PARTITION_MS

static const struct {
    const char *name;
    uint32_t traits;
    bool is_histogram;
} kinds[] = {{"load", 0, false},
             {"requests_total", TIDE__TRAIT_COUNTER, false},
             {"up", TIDE__TRAIT_UP, false},
             {"job:load:sum", TIDE__TRAIT_STICKY, false},
             {"seconds", 0, true}};
#define SERIES (sizeof(kinds) / sizeof(kinds[0]))

struct sent {
    size_t series;
    struct replica_sample sample;
    uint64_t order;
};

/* The scrapes of one target. Its middle scrape is near CUT_MS. */
struct world {
    uint64_t random;
    int64_t interval_ms, begin_ms;
    struct sent sent[SERIES * REPLICAS * SCRAPES]; /* By replica, then by time. */
    size_t count;
    int64_t cut_ms; /* INT64_MIN until the head is flushed. */
    struct tide_head *head;
    uint32_t refs[SERIES];
};

static int64_t below(struct world *w, int64_t bound)
{
    return (int64_t)(model_random(&w->random) % (uint64_t)bound);
}

/* ---- The senders ---- */

enum outcome { SCRAPED, FAILED, MISSED };

/* What may go wrong. */
struct troubles {
    int64_t jitter_ms;
    int64_t percent; /* The share of scrapes at which an outage begins. */
    bool has_failures, are_exclusive;
};

static void add_scrape(struct world *w, uint32_t replica, int64_t ts_ms, int64_t read_ms,
                       enum outcome outcome, bool has_failed_before)
{
    for (size_t s = 0; s < SERIES && outcome != MISSED; s++) {
        struct replica_sample sample = {.replica = replica,
                                        .ts_ms = ts_ms,
                                        .bits =
                                            tide_value_bits((double)(read_ms - w->begin_ms + 1)),
                                        .is_histogram = kinds[s].is_histogram,
                                        .start_ms = replica};

        if (kinds[s].traits & TIDE__TRAIT_UP)
            sample.bits = tide_value_bits(outcome == SCRAPED);
        else if (outcome == FAILED && has_failed_before)
            continue;
        else if (outcome == FAILED)
            sample.bits = TIDE_STALE_BITS;
        w->sent[w->count++] = (struct sent){s, sample, 0};
    }
}

/* With troubles.are_exclusive, only the first replica has any, and not at its ends. */
static void scrape(struct world *w, uint32_t replica, struct troubles troubles)
{
    const int64_t offset_ms = below(w, 4) == 0 ? 0 : below(w, w->interval_ms);
    enum outcome outcome = SCRAPED, before = SCRAPED;

    for (int64_t i = 0, left = 0; i < SCRAPES; i++, left--, before = outcome) {
        const int64_t ts_ms =
            w->begin_ms + i * w->interval_ms + offset_ms + below(w, troubles.jitter_ms + 1);

        if (left <= 0 && below(w, 100) < troubles.percent) {
            outcome = troubles.has_failures && below(w, 2) == 0 ? FAILED : MISSED;
            left = below(w, 2) == 0 ? 1 : 1 + below(w, 12);
        } else if (left <= 0) {
            outcome = SCRAPED;
        }
        if (troubles.are_exclusive && (replica > 1 || i < 2 || i >= SCRAPES - 2))
            outcome = SCRAPED;
        /* Some scrapes take almost an interval. */
        add_scrape(w, replica, ts_ms, ts_ms + below(w, w->interval_ms * 7 / 8), outcome,
                   before == FAILED);
    }
}

static void world_init(struct world *w, uint64_t seed, bool are_exclusive)
{
    static const int64_t intervals_ms[] = {1000, 5000, 15000, 15000, 30000, 60000, 200000};
    struct troubles troubles = {.are_exclusive = are_exclusive};
    uint32_t replicas;

    w->random = seed;
    w->interval_ms = intervals_ms[below(w, 7)];
    w->begin_ms = CUT_MS - SCRAPES / 2 * w->interval_ms + below(w, w->interval_ms);
    w->count = 0;
    w->cut_ms = INT64_MIN;
    troubles.jitter_ms =
        below(w, 2) * w->interval_ms / (are_exclusive ? 100 : 1 + 2 * below(w, 30));
    troubles.jitter_ms -= troubles.jitter_ms == w->interval_ms;
    troubles.percent = below(w, 4) * below(w, 10);
    troubles.has_failures = below(w, 2) == 0;
    replicas = 2 + (uint32_t)below(w, 2);
    for (uint32_t replica = 1; replica <= replicas; replica++)
        scrape(w, replica, troubles);
    assert_int_equal(tide_head_new(&tide_head_options_default, &w->head), TIDE_OK);
    for (size_t s = 0; s < SERIES; s++)
        w->refs[s] = replicas_series(w->head, kinds[s].name, NULL);
}

/* ---- The choice over all samples at once ---- */

/* A read that ends at the last samples gets a stand-in, so the choice knows its time range. */
static void choose_all(const struct world *w, size_t series, int64_t mint_ms, int64_t maxt_ms,
                       struct replica_samples *out)
{
    static struct tide__point points[REPLICAS * SCRAPES];
    static struct tide__chosen chosen[REPLICAS * SCRAPES];
    struct tide__choice choice = {.replica_count = REPLICAS,
                                  .is_sticky = (kinds[series].traits & TIDE__TRAIT_STICKY) != 0,
                                  .mint_ms = mint_ms,
                                  .maxt_ms = maxt_ms,
                                  .margin_ms = TIDE__SLOW_MARGIN_MS,
                                  .cut_ms = w->cut_ms,
                                  .present_ms = mint_ms == INT64_MIN ? INT64_MAX : w->head->max_ms};
    size_t count = 0;

    for (uint32_t i = 0; i < w->count; i++) {
        const struct replica_sample *sample = &w->sent[i].sample;
        struct tide__points *own = &choice.replicas[sample->replica - 1];
        const bool is_down = (kinds[series].traits & TIDE__TRAIT_UP) != 0 && sample->bits == 0;

        if (w->sent[i].series != series)
            continue;
        if (own->count++ == 0)
            own->items = &points[count];
        points[count++] = (struct tide__point){
            .ts_ms = sample->ts_ms,
            .value = tide_value(sample->bits),
            .index = i,
            .type = sample->bits == TIDE_STALE_BITS ? TIDE__POINT_MARKER
                    : is_down                       ? TIDE__POINT_DOWN
                                                    : TIDE__POINT_VALUE,
            .is_counter = (kinds[series].traits & TIDE__TRAIT_COUNTER) || sample->is_histogram};
    }
    assert_true(tide__choose(&choice, chosen, &out->count));
    for (size_t i = 0; i < out->count; i++) {
        out->items[i] = w->sent[chosen[i].index].sample;
        out->items[i].ts_ms = chosen[i].ts_ms;
    }
}

/* Compares reads of random ranges from from_ms on. */
static void check_reads(struct world *w, int64_t from_ms)
{
    static struct replica_samples expected, got;

    for (size_t k = 0; k < 8 * SERIES; k++) {
        const int64_t mint_ms = from_ms + below(w, SCRAPES * w->interval_ms);
        const int64_t maxt_ms = mint_ms + below(w, (1 + below(w, 20)) * w->interval_ms);
        const int64_t first_ms = k < SERIES ? from_ms : mint_ms;
        const int64_t last_ms = k < SERIES ? INT64_MAX : maxt_ms;

        choose_all(w, k % SERIES, first_ms, last_ms, &expected);
        got.count = 0;
        replicas_read(w->head, w->refs[k % SERIES], first_ms, last_ms, INT64_MIN, &got);
        replicas_assert_equal(&expected, &got);
    }
}

/* ---- Delivering ---- */

static int by_order(const void *a, const void *b)
{
    const struct sent *x = a, *y = b;

    return (x->order > y->order) - (x->order < y->order);
}

/* Returns all samples in their order of arrival. Each is delayed by up to delay_ms. */
static const struct sent *arrivals(struct world *w, int64_t delay_ms)
{
    static struct sent sent[SERIES * REPLICAS * SCRAPES];

    for (size_t i = 0; i < w->count; i++) {
        sent[i] = w->sent[i];
        sent[i].order = (uint64_t)(sent[i].sample.ts_ms + below(w, delay_ms)) * 4096 + i;
    }
    qsort(sent, w->count, sizeof(*sent), by_order);
    return sent;
}

/* Returns whether the sample counts as usage. */
static bool deliver(struct world *w, const struct sent *sent)
{
    const enum tide_err why =
        replicas_append(w->head, w->refs[sent->series], sent->sample, INT64_MIN);

    assert_true(why == TIDE_OK || why == TIDE_ERR_EXISTS);
    return why == TIDE_OK;
}

static void restart(struct world *w)
{
    struct model m = {.options = tide_head_options_default, .head = w->head};

    model_restart(&m);
    w->head = m.head;
}

static enum tide_err call_here(void *context, void (*fn)(void *argument), void *argument)
{
    (void)context;
    fn(argument);
    return TIDE_OK;
}

/* Copies the head while it gets some samples, and goes on with the copy, which must be equal. */
static void copy(struct world *w, const struct sent *sent, size_t count)
{
    char path[4096];
    const struct tide_copy_request request = {
        .keys = TIDE_KEYS_ALL, .path = path, .applier = {NULL, call_here}};
    struct tide_head *original = w->head;
    struct tide_head_copy *head_copy;
    struct tide_buf before, after;

    snprintf(path, sizeof(path), "%s/tidemark-replicas-%d", model_folder(), (int)getpid());
    assert_int_equal(tide_head_copy_new(original, &request, &head_copy, NULL), TIDE_OK);
    for (size_t i = 0; i < count; i++)
        (void)deliver(w, &sent[i]);
    /* An index that is made again has no entries for the references of replica records. */
    for (int calls = 0; calls < 10; calls++)
        tide_head_hibernate(original);
    assert_int_equal(tide_head_copy_update(head_copy), TIDE_OK);
    w->head = tide_head_copy_take(head_copy);
    tide_head_copy_free(head_copy);
    before = model_checkpoint(original);
    after = model_checkpoint(w->head);
    assert_true(tide_slice_eq(tide_buf_view(&before), tide_buf_view(&after)));
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
    tide_head_free(original);
}

/* ---- Tests ---- */

static struct world world;

static void test_replicas__give_the_same_answers_in_any_order(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(1000u); seed++) {
        struct world *w = &world;
        const struct sent *sent;
        size_t copied;

        world_init(w, seed, false);
        sent = arrivals(w, 1 + below(w, 2 * SCRAPES) * w->interval_ms);
        copied = seed % 8 == 0 ? w->count / 4 : 0;
        if (copied > 0)
            copy(w, sent, copied);
        for (size_t i = copied; i < w->count; i++) {
            (void)deliver(w, &sent[i]);
            if (below(w, 10) == 0)
                assert_false(deliver(w, &sent[below(w, (int64_t)i + 1)]));
            if (below(w, 1000) == 0)
                restart(w);
        }
        check_reads(w, w->begin_ms - w->interval_ms);
        tide_head_free(w->head);
    }
}

static void test_replicas__give_the_same_answers_after_a_flush(void **state)
{
    static struct replica_samples expected, flushed;

    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(5000u); seed++) {
        struct world *w = &world;

        world_init(w, seed, false);
        for (size_t i = 0; i < w->count; i++)
            (void)deliver(w, &w->sent[i]);
        w->cut_ms = CUT_MS;
        for (size_t s = 0; s < SERIES; s++) {
            choose_all(w, s, INT64_MIN, CUT_MS - 1, &expected);
            flushed.count = 0;
            replicas_read(w->head, w->refs[s], INT64_MIN, CUT_MS - 1, CUT_MS, &flushed);
            replicas_assert_equal(&expected, &flushed);
        }
        replicas_truncate(w->head, CUT_MS);
        if (seed % 8 == 0)
            restart(w);
        check_reads(w, CUT_MS);
        tide_head_free(w->head);
    }
}

static void test_replicas__leave_no_gap_and_no_false_reset(void **state)
{
    static struct replica_samples chosen;

    (void)state;
    for (uint64_t seed = 0; seed < TEST_ROUNDS(20000u); seed++) {
        struct world *w = &world;

        world_init(w, seed, true);
        for (size_t s = 0; s < SERIES; s++) {
            const bool is_counter = kinds[s].traits & TIDE__TRAIT_COUNTER || kinds[s].is_histogram;

            choose_all(w, s, INT64_MIN, INT64_MAX, &chosen);
            /* A sticky series may end with a replica whose last scrape is the earlier one. */
            assert_true(is_counter ||
                        chosen.count >= SCRAPES - (kinds[s].traits == TIDE__TRAIT_STICKY));
            for (size_t i = 1; i < chosen.count; i++) {
                const struct replica_sample *a = &chosen.items[i - 1], *b = &chosen.items[i];

                assert_true(tide_value(b->bits) > 0); /* No failure is chosen. */
                assert_true(b->ts_ms - a->ts_ms <= 2 * w->interval_ms + w->interval_ms / 50);
                assert_true(!is_counter || tide_value(b->bits) >= tide_value(a->bits));
            }
        }
        tide_head_free(w->head);
    }
}

/* Removes the samples of a range that the head reports as changed. */
static void forget_range(void *context, int64_t min_ms, int64_t max_ms)
{
    struct replica_samples *pair = context;

    for (struct replica_samples *samples = pair; samples < pair + 2; samples++) {
        size_t kept = 0;

        for (size_t i = 0; i < samples->count; i++)
            if (samples->items[i].ts_ms < min_ms || samples->items[i].ts_ms > max_ms)
                samples->items[kept++] = samples->items[i];
        samples->count = kept;
    }
}

static void test_replicas__report_each_time_whose_choice_has_changed(void **state)
{
    static struct replica_samples pair[2];

    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(300u); seed++) {
        struct world *w = &world;
        const struct sent *sent;

        world_init(w, seed, false);
        sent = arrivals(w, 1 + below(w, 3) * below(w, 3) * w->interval_ms);
        for (size_t i = 0; i < w->count; i++) {
            struct sent next = sent[i];
            const uint32_t ref = w->refs[sent[i].series];
            const struct tide_changes_sink sink = {pair, forget_range};
            const uint64_t epoch = tide_epoch_end();

            pair[0].count = pair[1].count = 0;
            if (sent[i].series != seed % SERIES)
                continue;
            replicas_read(w->head, ref, INT64_MIN, INT64_MAX, INT64_MIN, &pair[0]);
            if (seed % 5 == 0) /* The first replica has no name. */
                next.sample.replica--;
            (void)deliver(w, &next);
            replicas_read(w->head, ref, INT64_MIN, INT64_MAX, INT64_MIN, &pair[1]);
            tide_head_changes(w->head, epoch, INT64_MIN, INT64_MAX, &sink);
            replicas_assert_equal(&pair[0], &pair[1]);
        }
        tide_head_free(w->head);
    }
}

static int by_queue(const void *a, const void *b)
{
    const struct sent *x = a, *y = b;

    return x->order != y->order ? by_order(a, b) : x->sample.ts_ms < y->sample.ts_ms ? -1 : 1;
}

static void test_replicas__count_one_sample_for_each_scrape(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(500u); seed++) {
        struct world *w = &world;
        size_t counted = 0, missed = SCRAPES;

        world_init(w, seed, true);
        /* Each replica sends in order, in batches that overtake those of the others. */
        for (size_t i = 0; i < w->count; i++) {
            const struct replica_sample *sample = &w->sent[i].sample;
            const int64_t batch_ms =
                w->interval_ms * (1 + (int64_t)(seed % 7) * sample->replica) / 3;

            w->sent[i].order =
                (uint64_t)((sample->ts_ms / batch_ms + 1) * batch_ms) + sample->replica;
        }
        qsort(w->sent, w->count, sizeof(*w->sent), by_queue);
        for (size_t i = 0; i < w->count; i++) {
            counted += w->sent[i].series == 0 && deliver(w, &w->sent[i]);
            missed -= w->sent[i].series == 0 && w->sent[i].sample.replica == 1;
        }
        /* A sample that fills a gap after later ones have arrived does not count. */
        assert_in_range(counted, SCRAPES - missed - 3, SCRAPES + 3);
        tide_head_free(w->head);
    }
}

static void test_replicas__lose_deleted_samples_of_all(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(200u); seed++) {
        struct world *w = &world;
        struct tide_batch scratch = {.arena = tide_arena_new(0)};
        struct tide_head_time_range range;
        size_t kept = 0;

        world_init(w, seed, false);
        range.oldest_ms = w->begin_ms + below(w, SCRAPES * w->interval_ms);
        range.newest_ms = range.oldest_ms + below(w, 10 * w->interval_ms);
        for (size_t i = 0; i < w->count; i++) {
            (void)deliver(w, &w->sent[i]);
            if (tide_head_time_range_check(&range, w->sent[i].sample.ts_ms) != TIDE_OK)
                w->sent[kept++] = w->sent[i];
        }
        w->count = kept;
        for (size_t s = 0; s < SERIES; s++)
            assert_int_equal(tide_head_delete(w->head, w->refs[s], range, false, &scratch),
                             TIDE_OK);
        check_reads(w, w->begin_ms);
        assert_int_equal(tide_head_remove(w->head, w->refs, SERIES), TIDE_OK);
        assert_int_equal(tide_head_sample_count(w->head), 0);
        assert_int_equal(tide__replicas_total(w->head->replicas), 0);
        tide_arena_free(scratch.arena);
        tide_head_free(w->head);
    }
}

/* Reads the values of a series outside a range. Stale markers take effect at other times than their
 * own, so they are left out. */
static void read_outside(const struct world *w, size_t series, struct tide_head_time_range range,
                         struct replica_samples *out)
{
    size_t kept = 0;

    out->count = 0;
    replicas_read(w->head, w->refs[series], INT64_MIN, INT64_MAX, INT64_MIN, out);
    for (size_t i = 0; i < out->count; i++)
        if (tide_head_time_range_check(&range, out->items[i].ts_ms) != TIDE_OK &&
            !tide_value_is_stale(tide_value(out->items[i].bits)))
            out->items[kept++] = out->items[i];
    out->count = kept;
}

static void test_replicas__keep_their_choice_beside_a_deletion(void **state)
{
    static struct replica_samples before, after;
    const struct tide_head_time_range none = {INT64_MAX, INT64_MIN};

    (void)state;
    for (uint64_t seed = 0; seed < TEST_INPUT_ROUNDS(4000u); seed++) {
        struct world *w = &world;
        struct tide_batch scratch = {.arena = tide_arena_new(0)};
        struct tide_head_time_range range;

        world_init(w, seed, false);
        range.oldest_ms = w->begin_ms + below(w, SCRAPES * w->interval_ms);
        range.newest_ms = range.oldest_ms + below(w, 10 * w->interval_ms);
        for (size_t i = 0; i < w->count; i++)
            (void)deliver(w, &w->sent[i]);
        for (size_t s = 0; s < SERIES; s++) {
            read_outside(w, s, range, &before);
            assert_int_equal(tide_head_delete(w->head, w->refs[s], range, true, &scratch), TIDE_OK);
            read_outside(w, s, none, &after);
            replicas_assert_equal(&before, &after);
        }
        tide_arena_free(scratch.arena);
        tide_head_free(w->head);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_replicas__give_the_same_answers_in_any_order),
        cmocka_unit_test(test_replicas__give_the_same_answers_after_a_flush),
        cmocka_unit_test(test_replicas__leave_no_gap_and_no_false_reset),
        cmocka_unit_test(test_replicas__report_each_time_whose_choice_has_changed),
        cmocka_unit_test(test_replicas__count_one_sample_for_each_scrape),
        cmocka_unit_test(test_replicas__lose_deleted_samples_of_all),
        cmocka_unit_test(test_replicas__keep_their_choice_beside_a_deletion),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
