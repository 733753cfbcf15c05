/* Property: a command or a checkpoint is rejected, or it gives a state from which a generator sends
 * only valid pushes, and whose checkpoint restores to the same bytes. */
#include "tide/base/assert.h"
#include "tide/model/push.h"
#include "tide/spanmetrics/generator.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define NOW_MS INT64_C(1800000060000)

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

static void push(void *state, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_summary summary;
    struct tide_push samples = {.series_count = 0};
    const bool is_command = tide_span_command_is(tide_buf_view(bytes));
    enum tide_err err = is_command ? tide_span_command_check(tide_buf_view(bytes), 0, &summary)
                                   : tide_push_decode(tide_buf_view(bytes), arena, &samples);

    (void)shard;
    if (err == TIDE_OK && is_command)
        err = tide_span_metrics_apply(state, tide_buf_view(bytes), 0);
    TIDE_ASSERT(err == TIDE_OK);
    for (size_t i = 0; i < samples.series_count; i++)
        TIDE_ASSERT(tide_push_labels_are_valid(samples.series[i].labels));
    done(done_context, &(struct tide_push_result){.err = TIDE_OK});
    tide_buf_deinit(bytes);
    tide_arena_free(arena);
}

static void each_state(void *state, tide_span_metrics_visit visit, void *visit_context)
{
    visit(visit_context, 0, state);
}

static void check(struct tide_span_metrics *state)
{
    const struct tide_push_sink sink = {.context = state, .routing = routing, .push = push};
    struct tide_span_generator *generator =
        tide_span_generator_new(&(struct tide_span_generator_options){
            .sink = &sink, .context = state, .each_state = each_state});
    struct tide_span_metrics *restored = tide_span_metrics_new(TIDE_SLICE("t"));
    struct tide_buf first = {0}, second = {0};
    enum tide_err err = tide_span_generator_step(generator, NOW_MS);

    TIDE_ASSERT(err == TIDE_OK);
    tide_span_metrics_write(state, &first);
    err = tide_span_metrics_read(restored, tide_buf_view(&first));
    TIDE_ASSERT(err == TIDE_OK);
    tide_span_metrics_write(restored, &second);
    TIDE_ASSERT(tide_slice_eq(tide_buf_view(&first), tide_buf_view(&second)));
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
    tide_span_metrics_free(restored);
    tide_span_generator_free(generator);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice bytes = {data, size};
    struct tide_span_metrics *state = tide_span_metrics_new(TIDE_SLICE("t"));
    struct tide_push_summary summary;
    const enum tide_err err = tide_span_command_check(bytes, 0, &summary) == TIDE_OK
                                  ? tide_span_metrics_apply(state, bytes, 0)
                                  : tide_span_metrics_read(state, bytes);

    if (err == TIDE_OK)
        check(state);
    tide_span_metrics_free(state);
    return 0;
}
