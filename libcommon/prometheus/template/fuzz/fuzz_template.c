/* Any text is a template with an output, or has an error with a message. It needs little stack,
 * time and memory. */
#include "fuzz_limits.h"

#include "tide/template/template.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err query(void *context, struct tide_slice expr, struct tide_arena *arena,
                           const struct tide_template_sample **out, size_t *count,
                           struct tide_diag *diag)
{
    (void)arena;
    (void)diag;
    *out = context;
    *count = expr.len % 3;
    return TIDE_OK;
}

static void check(struct tide_slice text)
{
    const struct tide_label pair = {TIDE_SLICE("job"), TIDE_SLICE("node")};
    const struct tide_template_span span = {1, 2};
    const double buckets[] = {0, 0};
    const struct tide_template_histogram histogram = {.text = TIDE_SLICE("{count:0, sum:0}"),
                                                      .positive = {&span, 1, buckets, 2}};
    struct tide_template_sample samples[] = {{{&pair, 1}, 2, NULL}, {.histogram = &histogram}};
    const struct tide_template_data with = {.labels = {&pair, 1},
                                            .external_url = TIDE_SLICE("http://host/path"),
                                            .value = 1.5,
                                            .query = query,
                                            .context = samples};
    struct tide_diag diag = {{0}};
    struct tide_buf out = {0};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_template *t;

    if (tide_template_new(text, arena, &t, &diag) != TIDE_OK ||
        tide_template_run(t, &with, &out, &diag) != TIDE_OK)
        TIDE_ASSERT(diag.text[0] != '\0');
    else
        TIDE_ASSERT(out.len <= TIDE_TEMPLATE_OUTPUT_BYTES_MAX);
    tide_buf_deinit(&out);
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_with_limits(check, (struct tide_slice){data, size}, 256);
    return 0;
}
