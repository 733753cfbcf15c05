/* The input is a pipeline and lines, separated by NUL bytes. The labels of each row are sorted and
 * distinct. A pipeline that extracts only some labels gives the same rows, with the same values of
 * these labels. Both need little stack, time and memory. */
#include "../test/batch_builder.h"
#include "fuzz_limits.h"

#include "tide/base/clock.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Templates may take long for each of many lines. Then the deadline must end the run. */
#define DEADLINE_MS 1000

static struct tide_labels labels_of(struct running *r)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(r->runner);

    for (size_t i = 1; i < labels.count; i++)
        TIDE_ASSERT(tide_slice_cmp(labels.pairs[i - 1].name, labels.pairs[i].name) < 0);
    return (struct tide_labels){labels.pairs, labels.count};
}

static void compare(struct running *all, struct running *some, const struct tide_logs_batch *batch,
                    bool may_differ)
{
    const struct tide_slice names[] = {TIDE_SLICE("a"), TIDE_SLICE("a_b"),
                                       TIDE_SLICE("app_extracted"), TIDE_SLICE("m_extracted")};
    struct tide_logql_row a, b;
    enum tide_err err_a = tide_logql_runner_begin(all->runner, batch, 0, batch->count, false);
    enum tide_err err_b = tide_logql_runner_begin(some->runner, batch, 0, batch->count, false);

    while (err_a == TIDE_OK && err_b == TIDE_OK) {
        err_a = tide_logql_runner_next(all->runner, &a);
        err_b = tide_logql_runner_next(some->runner, &b);
        if (may_differ || err_a > TIDE_END || err_b > TIDE_END)
            continue;
        TIDE_ASSERT(err_a == err_b);
        if (err_a == TIDE_END)
            return;
        TIDE_ASSERT(a.index == b.index);
        TIDE_ASSERT(tide_slice_eq(a.line, b.line));
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
            TIDE_ASSERT(tide_slice_eq(tide_labels_get(labels_of(all), names[i]),
                                      tide_labels_get(labels_of(some), names[i])));
    }
}

static void check(struct tide_slice input)
{
    static struct batch_builder builder;
    const struct tide_slice stages = builder_split(&builder, input);
    const struct tide_logs_batch batch = builder_batch(&builder);
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + DEADLINE_MS};
    struct tide_buf text = {0};
    struct running all, some = {0};

    /* This stage keeps the line, but the predicate knows nothing of what parsers find behind it. */
    tide_buf_str(&text, "{a=`b`} | line_format `{{ (__line__) }}` |= ``");
    tide_buf_slice(&text, stages);
    if (running_begin(&all, tide_buf_view(&text), &limits) == TIDE_OK) {
        tide_buf_reset(&text);
        tide_buf_str(&text, "{a=`b`} |= ``");
        tide_buf_slice(&text, stages);
        tide_buf_str(&text, "\n| keep a, a_b, app_extracted, m_extracted");
        /* The functions now and date can read the clock. */
        if (running_begin(&some, tide_buf_view(&text), &limits) == TIDE_OK)
            compare(&all, &some, &batch,
                    tide_slice_find(stages, TIDE_SLICE("now")) != SIZE_MAX ||
                        tide_slice_find(stages, TIDE_SLICE("date")) != SIZE_MAX);
    }
    running_end(&all);
    running_end(&some);
    tide_buf_deinit(&text);
    builder_deinit(&builder);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_with_limits(check, (struct tide_slice){data, size}, 512);
    return 0;
}
