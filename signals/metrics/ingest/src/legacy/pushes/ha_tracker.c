/* The deduplication of format level 8 and before, which decides by the order of arrival. It applies
 * only the pushes of those levels, whose replay must give what was acknowledged then. So nothing
 * here may change.
 *
 * A series takes the samples of one replica at a time. Another one takes over when its sample is
 * nearly a scrape interval newer than the last one taken, and the rest are dropped. The interval is
 * learned from the samples. The time ranges of the series cover what was taken, as they cover what
 * was flushed at later levels. */
#include "ha_tracker_private.h"

/* A replica lives if it has sent a value within this many intervals. */
#define LIVES_INTERVALS 3

/* ---- One series ---- */

static void learn(struct tide__ha_series *m, int64_t step_ms)
{
    const uint32_t step = step_ms > UINT32_MAX ? UINT32_MAX : (uint32_t)step_ms;

    for (size_t i = 0; i + 1 < TIDE__HA_SERIES_STEPS; i++)
        m->steps_ms[i] = m->steps_ms[i + 1] == 0 ? step : m->steps_ms[i + 1];
    m->steps_ms[TIDE__HA_SERIES_STEPS - 1] = step;
}

/* Remembers the newest sample of one replica among those that are not taken. */
static void note_other(struct tide__ha_series *m, uint32_t replica, int64_t ts_ms, bool stale)
{
    if (replica == m->other && ts_ms > m->other_ms) {
        if (m->other_ms != INT64_MIN && m->steps_ms[0] == 0)
            learn(m, ts_ms - m->other_ms);
        m->other_ms = stale ? INT64_MIN : ts_ms;
    } else if (replica != m->other && !stale &&
               (m->other_ms == INT64_MIN ||
                ts_ms - m->other_ms >= LIVES_INTERVALS * tide__ha_reach(m))) {
        m->other = replica;
        m->other_ms = ts_ms;
    }
}

/* Returns whether a value that is newer than all others follows them. */
static bool value_follows(const struct tide__ha_series *m, uint32_t replica, int64_t ts_ms)
{
    return replica == m->replica || m->marked || ts_ms - m->newest.to_ms >= tide__ha_reach(m);
}

/* Returns whether a stale marker ends the series: it does so if the series has ended for every
 * replica that lives. */
static bool marker_ends(struct tide__ha_series *m, uint32_t replica, int64_t ts_ms)
{
    if (m->marked || replica != m->replica)
        return !m->marked && m->ended;
    m->ended = true;
    return m->other_ms == INT64_MIN || ts_ms - m->other_ms > LIVES_INTERVALS * tide__ha_reach(m);
}

static enum tide_err take_sample(struct tide__ha_series *m, uint32_t replica, int64_t ts_ms,
                                 bool stale, enum tide__ha_rules rules, bool *taken)
{
    const bool ends_range = stale && rules >= TIDE__HA_RULES_0_2;
    const struct tide__ha_series_range sample = {ts_ms, ts_ms, replica, replica, false, ends_range};
    const int64_t last_ms = m->newest.to_ms;

    if (replica != m->replica)
        note_other(m, replica, ts_ms, stale);
    else if (ts_ms > last_ms && !m->marked)
        learn(m, ts_ms - last_ms);
    if (ts_ms <= last_ms) {
        *taken = tide__ha_series_has_room(m, replica, ts_ms, ends_range);
        if (!*taken || tide__ha_series_spans(m, ts_ms))
            return TIDE_OK;
        return tide__ha_series_add(m, sample);
    }
    *taken = stale ? marker_ends(m, replica, ts_ms) : value_follows(m, replica, ts_ms);
    if (!*taken)
        return TIDE_OK;
    if (replica != m->replica) {
        m->other = m->replica;
        m->other_ms = m->ended ? INT64_MIN : last_ms;
        m->replica = replica;
    }
    m->ended = stale;
    m->marked = stale;
    return tide__ha_series_add(m, sample);
}

/* Returns the distance of a sample of the other replica from its previous one. Returns 0 if that is
 * not known, and for the samples of all further replicas. */
static int64_t step_of_other(const struct tide__ha_series *m, uint32_t replica, int64_t ts_ms)
{
    if (replica == m->replica || replica != m->other || m->other_ms == INT64_MIN)
        return 0;
    return ts_ms > m->other_ms ? ts_ms - m->other_ms : 0;
}

enum tide_err tide__ha_series_take(struct tide__ha_series *m, uint32_t replica, int64_t ts_ms,
                                   bool stale, enum tide__ha_rules rules, bool *taken)
{
    const int64_t step_ms = step_of_other(m, replica, ts_ms);
    const enum tide_err err = take_sample(m, replica, ts_ms, stale, rules, taken);
    const bool took_over = m->replica == replica;

    if (err != TIDE_OK || rules < TIDE__HA_RULES_0_3 || stale || step_ms == 0)
        return err;
    /* The elected replica cannot correct a wrong interval in two cases. If the interval is too long
     * and that replica dies, the samples of the other one would be dropped for so long. If it is
     * too short, every sample takes over, and no replica is elected for two samples in a row.
     * Further steps of the other replica are ignored, or an outage of both would count twice and
     * become the median. */
    if (step_ms < tide__ha_reach(m) || took_over)
        learn(m, step_ms);
    return TIDE_OK;
}

/* ---- Pushes ---- */

static enum tide__ha_rules rules_of(const struct tide_push *push)
{
    if (push->has_rules_0_3)
        return TIDE__HA_RULES_0_3;
    return push->has_rules_0_2 ? TIDE__HA_RULES_0_2 : TIDE__HA_RULES_0_1;
}

/* Decides about one sample. Those without a named replica are taken, and so are those that the head
 * rejects, for it says why. */
static enum tide_err decide(const struct tide__ha_push *m, uint32_t replica, uint32_t ref,
                            int64_t ts_ms, bool stale, bool *taken)
{
    struct tide__ha_series *series = NULL;
    enum tide_err err;

    *taken = true;
    if (replica == 0 || ts_ms < -TIDE__HA_SERIES_TIME_MS_MAX ||
        ts_ms > TIDE__HA_SERIES_TIME_MS_MAX ||
        tide_head_time_range_check(m->range, ts_ms) != TIDE_OK || !tide_head_contains(m->head, ref))
        return TIDE_OK;
    err = tide__ha_series_get(m->table, ref, replica, &series);
    return err == TIDE_OK
               ? tide__ha_series_take(series, replica, ts_ms, stale, rules_of(m->push), taken)
               : err;
}

static bool is_stale_histogram(struct tide_slice encoded)
{
    struct tide_reader reader = tide_reader(encoded);
    struct tide_histogram h;

    return tide_histogram_decode(&reader, NULL, &h) == TIDE_OK && tide_histogram_is_stale(&h);
}

/* Writes the indexes of the samples that are taken to places, and their number to *kept. */
static enum tide_err choose_samples(const struct tide__ha_push *m, uint32_t *places, uint32_t *kept)
{
    const struct tide_push *push = m->push;
    struct tide__ha_walk walk = {.push = push, .part = TIDE__HA_SAMPLES};

    for (uint32_t i = 0; i < push->sample_count; i++) {
        bool taken;
        enum tide_err err = decide(m, tide__ha_replica_of(&walk, i), m->refs[i], push->times_ms[i],
                                   push->bits[i] == TIDE_STALE_BITS, &taken);

        if (err != TIDE_OK)
            return err;
        places[*kept] = i;
        *kept += taken;
    }
    return TIDE_OK;
}

/* Does the same for histograms. */
static enum tide_err choose_histograms(const struct tide__ha_push *m, uint32_t *places,
                                       uint32_t *kept)
{
    const struct tide_push *push = m->push;
    struct tide__ha_walk walk = {.push = push, .part = TIDE__HA_HISTOGRAMS};

    for (uint32_t i = 0; i < push->histogram_count; i++) {
        bool taken;
        enum tide_err err =
            decide(m, tide__ha_replica_of(&walk, i), m->histogram_refs[i],
                   push->histogram_times_ms[i], is_stale_histogram(push->histograms[i]), &taken);

        if (err != TIDE_OK)
            return err;
        places[*kept] = i;
        *kept += taken;
    }
    return TIDE_OK;
}

/* Chooses exemplars: those of the replicas whose samples are taken. The others have the same
 * exemplars, often with other times. */
static void choose_exemplars(const struct tide__ha_push *m, uint32_t *places, uint32_t *kept)
{
    const struct tide_push *push = m->push;
    struct tide__ha_walk walk = {.push = push, .part = TIDE__HA_EXEMPLARS};

    for (uint32_t i = 0; i < push->exemplar_count; i++) {
        const uint32_t ref = push->exemplars[i].ref, replica = tide__ha_replica_of(&walk, i);
        const struct tide__ha_series *series = tide__series_table_find(
            m->table,
            (ref & TIDE_PUSH_NEW) != 0 ? m->new_refs[ref & ~TIDE_PUSH_NEW] : ref - m->ref_base);

        places[*kept] = i;
        *kept += replica == 0 || series == NULL || series->replica == replica;
    }
}

enum tide_err tide__ha_track(const struct tide__ha_push *m, struct tide__ha_subset *out)
{
    const struct tide_push *push = m->push;
    const size_t all = push->sample_count + (size_t)push->histogram_count + push->exemplar_count;
    uint32_t *places = tide_arena_alloc(m->arena, all * sizeof(*places));
    uint32_t samples = 0, histograms = 0, exemplars = 0;
    enum tide_err err;

    if (places == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = choose_samples(m, places, &samples);
    if (err == TIDE_OK)
        err = choose_histograms(m, places + samples, &histograms);
    if (err != TIDE_OK)
        return err;
    choose_exemplars(m, places + samples + histograms, &exemplars);
    return tide__ha_subset(m, places, (const uint32_t[]){samples, histograms, exemplars}, out);
}
