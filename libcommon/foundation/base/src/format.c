#include "tide/base/format.h"

#include <stdatomic.h>

/* The waiting time is saved this many times, so that a restart loses little of it. */
#define PARTS 24

/* Relaxed access is enough, because all readers support a level before it is used. */
static atomic_uint_least32_t in_force = TIDE_FORMAT_WRITABLE_MIN;

uint32_t tide_format(void)
{
    return atomic_load_explicit(&in_force, memory_order_relaxed);
}

void tide_format_set(uint32_t level)
{
    atomic_store_explicit(&in_force, level, memory_order_relaxed);
}

enum tide_err tide_format_check(uint32_t level, const char *place, const char *program,
                                struct tide_diag *diag)
{
    if (level < TIDE_FORMAT_FIRST)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s is written in format level %u, which no release has used", place,
                             level);
    if (level > tide_format_supported())
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "%s is written in format level %u, and this is Tidemark %s, which "
                             "reads up to %u: start Tidemark %s or a later one",
                             place, level, tide_format_program_version(), tide_format_supported(),
                             program);
    return TIDE_OK;
}

bool tide_format_step(struct tide_format_state *state, uint32_t lowest, int64_t passed_ms,
                      int64_t after_ms)
{
    const uint32_t before = state->next;

    if (lowest <= state->level) {
        *state = (struct tide_format_state){.level = state->level};
        return before != 0;
    }
    /* The store is out of service below this level. Later levels get their own wait. */
    if (state->level < TIDE_FORMAT_WRITABLE_MIN && lowest >= TIDE_FORMAT_WRITABLE_MIN) {
        *state = (struct tide_format_state){.level = TIDE_FORMAT_WRITABLE_MIN};
        return true;
    }
    if (before == 0 || before > lowest)
        *state = (struct tide_format_state){.level = state->level, .next = lowest};
    else if (passed_ms < after_ms / PARTS && state->waited_ms + passed_ms < after_ms)
        return false;
    else
        state->waited_ms += passed_ms;
    if (state->waited_ms >= after_ms)
        *state = (struct tide_format_state){.level = state->next};
    return true;
}
