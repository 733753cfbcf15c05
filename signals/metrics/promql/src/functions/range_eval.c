#include "range_eval_private.h"

#include "tide/base/assert.h"

/* Sliding is faster than computing each window if these have this many samples on average, and if a
 * sample is in this many of them. */
#define SLIDE_WINDOW_MIN 64u
#define SLIDE_OVERLAP_MIN 4u
/* If there are many windows, that decision looks at only one in so many. */
#define SLIDE_STRIDE ((size_t)16)

const struct tide__call *tide__call_narrow(const struct tide__call *call, size_t first,
                                           size_t count, struct tide__call_steps *room)
{
    if (count == call->step_count)
        return call;
    TIDE_ASSERT(call->arg_count <= sizeof(room->args) / sizeof(*room->args));
    for (size_t i = 0; i < call->arg_count; i++) {
        room->args[i] = call->args[i];
        if (room->args[i].kind == TIDE__ARG_SCALAR)
            room->args[i].scalar += first;
    }
    room->call = *call;
    room->call.args = room->args;
    if (call->step_ms != NULL)
        room->call.step_ms += first;
    room->call.step_count = count;
    room->call.word_count = tide__word_count(count);
    return &room->call;
}

/* Returns the end of the part that starts at step `from`. A part covers whole presence words or
 * some steps of one word. A function may scan all samples once for each part, so a part has at
 * least that much work. */
static size_t part_end(const struct tide__windows *w, size_t from)
{
    const uint64_t most = w->count > TIDE__WORK_SAMPLES_MAX ? w->count : TIDE__WORK_SAMPLES_MAX;
    const size_t next_word = (from / 64 + 1) * 64;
    uint64_t samples = 0;
    size_t to = from;

    while (to < w->step_count && samples < most) {
        samples += w->hi[to] - w->lo[to] + 1u;
        to++;
    }
    if (to <= next_word)
        return to;
    if (from % 64 != 0)
        return next_word;
    return to == w->step_count ? to : to / 64 * 64;
}

/* Calls the function for the steps from `from` to `to` - 1. */
static bool run_part(const struct tide__function *function, tide__range_kernel kernel,
                     const struct tide__range_args *all, size_t from, size_t to)
{
    const size_t word = from / 64, shift = from % 64;
    struct tide__call_steps room;
    struct tide__windows w = *all->windows;
    struct tide__range_args args = *all;
    uint64_t present1, present2, out_present = 0;
    bool ok;

    w.step_count = to - from;
    w.word_count = tide__word_count(to - from);
    w.lo += from;
    w.hi += from;
    w.start_ms += from;
    w.end_ms += from;
    w.step_ms += from;
    w.present1 += word;
    w.present2 += word;
    args.call = tide__call_narrow(all->call, from, to - from, &room);
    args.windows = &w;
    args.out += from;
    args.out_present += word;
    if (args.out_histograms != NULL)
        args.out_histograms += from;
    if (w.word_count > 1 || to - from == 64)
        return kernel(function, &args);
    present1 = *w.present1 >> shift & ((UINT64_C(1) << (to - from)) - 1);
    present2 = *w.present2 >> shift & ((UINT64_C(1) << (to - from)) - 1);
    w.present1 = &present1;
    w.present2 = &present2;
    args.out_present = &out_present;
    ok = kernel(function, &args);
    all->out_present[word] |= out_present << shift;
    return ok;
}

uint32_t tide__longest_window(const struct tide__windows *w)
{
    uint32_t longest = 0;

    for (size_t s = 0; s < w->step_count; s++)
        longest = w->hi[s] - w->lo[s] > longest ? w->hi[s] - w->lo[s] : longest;
    return longest;
}

static bool sliding_pays(const struct tide__windows *w)
{
    const size_t stride = w->step_count < 4 * SLIDE_STRIDE ? 1 : SLIDE_STRIDE;
    uint64_t samples = 0;

    if (w->step_count < SLIDE_OVERLAP_MIN || w->count < SLIDE_WINDOW_MIN)
        return false;
    for (size_t s = stride / 2; s < w->step_count; s += stride)
        samples += (uint64_t)(w->hi[s] - w->lo[s]) * stride;
    return samples >= (uint64_t)w->step_count * SLIDE_WINDOW_MIN &&
           samples >= (uint64_t)w->count * SLIDE_OVERLAP_MIN;
}

enum tide_err tide__range_run(const struct tide__function *function, tide__range_kernel kernel,
                              const struct tide__range_args *args)
{
    const struct tide__windows *w = args->windows;
    /* Prepared functions need all steps at once, but each step is cheap. Functions on histograms do
     * not use this. */
    const bool prepared = function->prepare != NULL && args->histograms == NULL;
    enum tide_err err = function->check_range == NULL ? TIDE_OK : function->check_range(args);

    if (err == TIDE_OK && function->slide != NULL && !prepared && sliding_pays(w)) {
        const enum tide_err slid = function->slide(function, args);

        if (slid != TIDE_ERR_UNSUPPORTED)
            return slid;
    }
    if (err == TIDE_OK &&
        (prepared || (uint64_t)w->count * w->step_count <= TIDE__WORK_SAMPLES_MAX))
        return kernel(function, args) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    for (size_t from = 0, to; err == TIDE_OK && from < w->step_count; from = to) {
        to = part_end(w, from);
        err = tide__eval_check(args->call->eval);
        if (err == TIDE_OK && !run_part(function, kernel, args, from, to))
            err = TIDE_ERR_NO_MEMORY;
    }
    return err;
}
