#include "knobs.h"

#include "swarm.h"

#include "tide/base/knobs.h"

#define MOVE_BATCHES_MAX 64

static struct tide_knobs knobs;

/* Returns the value of a knob, which is in its range in so many percent of the seeds. */
static int64_t draw(const char *name, int64_t standard, int64_t min, int64_t max, const char *unit,
                    int percent)
{
    const int64_t value = swarm_magnitude(name, min, max, percent, standard);

    if (strcmp(unit, "slots") != 0)
        return value;
    return INT64_C(1) << (63 - __builtin_clzll((uint64_t)value));
}

void knobs_draw(void)
{
    /* One tiny value can hide another: a batch of one series never fills a message. So most seeds
     * keep some of the defaults, and a few keep all. */
    const int percent =
        swarm_is_on("tiny knobs", 90) ? (int)swarm_between("percent of tiny knobs", 40, 100) : 0;

#define DRAW(name, type, standard, min, max, unit, reason)                                         \
    knobs.name = (type)draw(#name, standard, min, max, unit, percent);
    TIDE_KNOB_MAP(DRAW)
    /* Writes wait while a segment is moved. A release needs a few syncs for that, but a large
     * segment in tiny batches would need thousands. */
    if (knobs.wal_move_bytes < knobs.wal_segment_bytes / MOVE_BATCHES_MAX)
        knobs.wal_move_bytes = knobs.wal_segment_bytes / MOVE_BATCHES_MAX;
    sim_set_knobs(&knobs);
}

struct tide_knobs *knobs_drawn(void)
{
    return &knobs;
}
