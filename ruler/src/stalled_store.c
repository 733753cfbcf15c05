/* Keeps the threads of a ruler from waiting for an object store that has stalled. One run at a time
 * may wait for a while, because a store that is only slow would otherwise never be read. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"

#define PROBE_MS_MAX 5000
/* No run waits for this long after one has waited in vain. */
#define PAUSE_MS 25000

bool tide__run_may_wait_for_store(void *context)
{
    struct tide__run *run = context;
    struct tide_ruler *ruler = run->ruler;
    const int64_t now_ms = tide_clock_mono_ms();
    bool may_wait;

    pthread_mutex_lock(&ruler->lock);
    if (ruler->prober == NULL && now_ms >= ruler->probe_until_ms) {
        ruler->prober = run;
        ruler->probe_until_ms = now_ms + tide_min_i64(run->state.group->interval_ms, PROBE_MS_MAX);
    }
    if (ruler->prober == run && now_ms >= ruler->probe_until_ms) {
        ruler->prober = NULL;
        ruler->probe_until_ms = now_ms + PAUSE_MS;
    }
    may_wait = ruler->prober == run;
    pthread_mutex_unlock(&ruler->lock);
    if (!may_wait)
        atomic_store(&run->has_stalled, true);
    return may_wait;
}

void tide__run_end_probe(struct tide_ruler *ruler, const struct tide__run *run)
{
    if (ruler->prober != run)
        return;
    ruler->prober = NULL;
    ruler->probe_until_ms = 0;
}
