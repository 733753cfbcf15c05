/* For any query and any samples, the engine returns a result or an error with a reason, keeps to
 * its limits, and returns the same bits with one thread and with three. The first byte chooses the
 * samples, the others the query. FUZZ_SHOW=1 in the environment prints the query. */
#include "support_hostile.h"
#include "support_result.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"

#include <stdio.h>
#include <stdlib.h>

#define WORLDS 64
#define MEMORY_MAX (UINT64_C(256) << 20)
#define QUERY_MS_MAX 2000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Kept: making a world costs more than most queries of it. */
static struct support_source *worlds[WORLDS];
static struct tide_engine *engines[2];

static void engines_start(void)
{
    static const unsigned threads[] = {1, 3};

    for (size_t i = 0; i < 2; i++) {
        enum tide_err err = tide_engine_new(
            &(struct tide_engine_options){.threads = threads[i], .use_start_timestamps = true},
            &engines[i]);

        TIDE_ASSERT(err == TIDE_OK);
    }
}

/* Errors that depend on the duration of a query or on the number of threads. */
static bool is_by_limit(enum tide_err err)
{
    return err == TIDE_ERR_TIMEOUT || err == TIDE_ERR_LIMIT;
}

static void show(uint8_t world, const struct tide_engine_params *params, struct tide_slice what)
{
    (void)fprintf(stderr, "world %u, %s %lld to %lld by %lld ms, lookback %lld: %.*s\n%.*s\n",
                  world, params->instant ? "at" : "from", (long long)params->start_ms,
                  (long long)params->end_ms, (long long)params->step_ms,
                  (long long)params->lookback_ms, TIDE_SLICE_ARGS(params->expr),
                  TIDE_SLICE_ARGS(what));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t world = size == 0 ? 0 : data[0] % WORLDS;
    struct generator g = support_hostile_generator(data + (size > 0), size - (size > 0));
    struct tide_buf text = {0};
    struct tide_buf difference = {0};
    struct tide_engine_params params = support_hostile_query(&g, &text);
    struct tide_query_limits limits[2];
    struct support_result answers[2];

    if (engines[0] == NULL)
        engines_start();
    if (getenv("FUZZ_SHOW") != NULL)
        show(world, &params, TIDE_SLICE(""));
    if (worlds[world] == NULL)
        worlds[world] = support_hostile_source(world, true);
    for (size_t i = 0; i < 2; i++) {
        limits[i] = (struct tide_query_limits){
            .memory_bytes_max = MEMORY_MAX,
            .deadline_mono_ms = tide_clock_mono_ms() + QUERY_MS_MAX,
        };
        answers[i] = support_ask(engines[i], &params, &worlds[world]->source, &limits[i]);
        TIDE_ASSERT(answers[i].err == TIDE_OK || answers[i].diag.text[0] != '\0');
        TIDE_ASSERT(answers[i].err != TIDE_ERR_INTERNAL);
    }
    if (!is_by_limit(answers[0].err) && !is_by_limit(answers[1].err))
        support_results_compare(&answers[0], &answers[1], &difference);
    if (difference.len > 0)
        show(world, &params, tide_buf_view(&difference));
    TIDE_ASSERT(difference.len == 0);
    for (size_t i = 0; i < 2; i++) {
        support_result_free(&answers[i]);
        TIDE_ASSERT(atomic_load(&limits[i].memory_bytes) == 0); /* All charges were given back. */
    }
    tide_buf_deinit(&difference);
    tide_buf_deinit(&text);
    return 0;
}
