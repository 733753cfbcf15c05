/* The time ranges in which a series of HA replicas has samples that are final: see ha_private.h. */
#include "ha_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The distance from the samples of other replicas while the interval is not known. */
#define REACH_UNKNOWN_MS 60000

/* ---- The scrape interval ---- */

/* Returns a scrape interval less a sixteenth, because scrapes are not quite punctual. */
static int64_t reach_for(uint32_t interval_ms)
{
    return interval_ms == 0 ? REACH_UNKNOWN_MS : (int64_t)interval_ms - interval_ms / 16;
}

int64_t tide__ha_reach(const struct tide__ha_series *m)
{
    const uint32_t a = m->steps_ms[0], b = m->steps_ms[1], c = m->steps_ms[2];
    const uint32_t low = a < b ? a : b, high = a < b ? b : a;

    return reach_for(c < low ? low : c > high ? high : c);
}

/* Returns whether another sample may fit between a range and a later sample. It uses the shortest
 * recent distance, because two gaps in a row make the median too long. */
static bool is_gap(const struct tide__ha_series *m, const struct tide__ha_series_range *range,
                   int64_t to_ms)
{
    uint32_t shortest_ms = m->steps_ms[0];

    for (size_t i = 1; i < TIDE__HA_SERIES_STEPS; i++)
        shortest_ms = m->steps_ms[i] < shortest_ms ? m->steps_ms[i] : shortest_ms;
    return range->ends_stale || to_ms - range->to_ms >= 2 * reach_for(shortest_ms);
}

/* ---- The time ranges of a series ---- */

/* All ranges of a series while they change, with room for one too many. */
struct ranges {
    struct tide__ha_series_range list[TIDE__HA_SERIES_GAPS_MAX + 2];
    size_t count;
};

static struct tide__ha_series_range joined(struct tide__ha_series_range a,
                                           struct tide__ha_series_range b)
{
    return (struct tide__ha_series_range){
        a.from_ms, b.to_ms, a.first, b.last, a.mixed || b.mixed || a.last != b.first, b.ends_stale};
}

static void ranges_get(const struct tide__ha_series *m, struct ranges *out)
{
    out->count = m->older_count;
    if (m->older_count > 0)
        memcpy(out->list, m->older, out->count * sizeof(*out->list));
    if (m->newest.last != 0)
        out->list[out->count++] = m->newest;
}

/* Joins range i and the next one. */
static void ranges_join(struct ranges *r, size_t i)
{
    r->list[i] = joined(r->list[i], r->list[i + 1]);
    r->count--;
    memmove(&r->list[i + 1], &r->list[i + 2], (r->count - i - 1) * sizeof(*r->list));
}

/* Returns the range after which the gap is missed least: the shortest one. Gaps come last whose
 * loss would keep a replica from adding to its own range. */
static size_t least_gap(const struct ranges *r)
{
    uint64_t least = UINT64_MAX;
    size_t at = 0;

    for (size_t i = 0; i + 1 < r->count; i++) {
        const struct tide__ha_series_range a = r->list[i], b = r->list[i + 1];
        const bool mixes = joined(a, b).mixed && !(a.mixed && b.mixed);
        const uint64_t weight = (uint64_t)mixes << 63 | (uint64_t)(b.from_ms - a.to_ms);

        if (weight < least) {
            least = weight;
            at = i;
        }
    }
    return at;
}

/* Replaces the ranges of a series. There must be at least one. */
static enum tide_err ranges_set(struct tide__ha_series *m, struct ranges *r)
{
    size_t older_count;

    TIDE_ASSERT(r->count > 0);
    if (r->count > TIDE__HA_SERIES_GAPS_MAX + 1)
        ranges_join(r, least_gap(r));
    older_count = r->count - 1;
    if (older_count != m->older_count) {
        void *older = older_count == 0 ? NULL : tide_mem_alloc(older_count * sizeof(*m->older));

        if (older == NULL && older_count > 0)
            return TIDE_ERR_NO_MEMORY;
        tide_mem_free(m->older);
        m->older = older;
        m->older_count = (uint32_t)older_count;
    }
    tide_copy(m->older, r->list, older_count * sizeof(*m->older));
    m->newest = r->list[older_count];
    return TIDE_OK;
}

/* Returns the index of the first range that ends at or after ts_ms, or else of the newest one. */
static size_t range_at(const struct tide__ha_series *m, int64_t ts_ms)
{
    size_t low = 0, high = m->older_count;

    if (ts_ms >= m->newest.from_ms) /* Usual for the replica whose samples are not taken. */
        return high;
    TIDE_SEARCH(low, high, mid, m->older[mid].to_ms < ts_ms);
    return low;
}

/* Adds a range, and joins it with those that it overlaps. Returns its index. */
static size_t ranges_cover(struct ranges *r, struct tide__ha_series_range range)
{
    size_t at = 0, end;

    while (at < r->count && r->list[at].to_ms < range.from_ms)
        at++;
    for (end = at; end < r->count && r->list[end].from_ms <= range.to_ms; end++) {
        const struct tide__ha_series_range old = r->list[end];

        range.mixed = range.mixed || old.mixed || old.first != range.first;
        if (old.from_ms <= range.from_ms) {
            range.from_ms = old.from_ms;
            range.first = old.first;
        }
        if (old.to_ms >= range.to_ms) {
            range.to_ms = old.to_ms;
            range.last = old.last;
            range.ends_stale = old.ends_stale;
        }
    }
    memmove(&r->list[at + 1], &r->list[end], (r->count - end) * sizeof(*r->list));
    r->list[at] = range;
    r->count = r->count + 1 - (end - at);
    return at;
}

/* ---- Samples ---- */

static const struct tide__ha_series_range *range_of(const struct tide__ha_series *m, size_t at)
{
    return at < m->older_count ? &m->older[at] : &m->newest;
}

bool tide__ha_series_spans(const struct tide__ha_series *m, int64_t ts_ms)
{
    return ts_ms <= m->newest.to_ms && ts_ms >= range_of(m, range_at(m, ts_ms))->from_ms;
}

/* Returns whether there is room for a sample that is not after all ranges. At the distance of an
 * interval, it is not visible that two replicas read a counter at different times. */
static bool has_room_within(const struct tide__ha_series *m, uint32_t replica, int64_t ts_ms,
                            bool is_marker)
{
    const size_t at = range_at(m, ts_ms);
    const struct tide__ha_series_range *next = range_of(m, at);
    const struct tide__ha_series_range *previous = at > 0 ? &m->older[at - 1] : NULL;
    const int64_t reach_ms = tide__ha_reach(m);

    if (ts_ms >= next->from_ms)
        return !next->mixed && next->first == replica;
    /* After a stale marker the series is absent, so half an interval before the next is enough. */
    if (previous != NULL && previous->ends_stale && !is_marker &&
        next->from_ms - ts_ms >= reach_ms / 2)
        return true;
    return (next->first == replica || next->from_ms - ts_ms >= reach_ms) &&
           (previous == NULL || previous->last == replica || ts_ms - previous->to_ms >= reach_ms);
}

bool tide__ha_series_has_room(const struct tide__ha_series *m, uint32_t replica, int64_t ts_ms,
                              bool is_marker)
{
    if (ts_ms < -TIDE__HA_SERIES_TIME_MS_MAX || ts_ms > TIDE__HA_SERIES_TIME_MS_MAX)
        return true;
    if (ts_ms <= m->newest.to_ms)
        return has_room_within(m, replica, ts_ms, is_marker);
    /* The head knows the last flushed samples, and chooses among those after them. It could not
     * leave out one of a higher priority that is too near. */
    return m->newest.last == 0 || m->newest.last == replica ||
           ts_ms - m->newest.to_ms >= tide__ha_reach(m) * 7 / 15;
}

enum tide_err tide__ha_series_add(struct tide__ha_series *m, struct tide__ha_series_range range)
{
    struct ranges r;
    size_t at;

    if (m->newest.last == 0) {
        m->newest = range;
        return TIDE_OK;
    }
    if (range.from_ms > m->newest.to_ms && !is_gap(m, &m->newest, range.from_ms)) {
        m->newest = joined(m->newest, range);
        return TIDE_OK;
    }
    ranges_get(m, &r);
    at = ranges_cover(&r, range);
    if (at + 1 < r.count && !is_gap(m, &r.list[at], r.list[at + 1].from_ms))
        ranges_join(&r, at);
    if (at > 0 && !is_gap(m, &r.list[at - 1], r.list[at].from_ms))
        ranges_join(&r, at - 1);
    return ranges_set(m, &r);
}

static void series_begin(struct tide__ha_series *m, uint32_t replica)
{
    /* Anybody may write the first sample, at any time. */
    *m = (struct tide__ha_series){.replica = replica,
                                  .newest.to_ms = -TIDE__HA_SERIES_TIME_MS_MAX - 1,
                                  .other_ms = INT64_MIN,
                                  .ended = true,
                                  .marked = true};
}

enum tide_err tide__ha_series_merge(struct tide__ha_series *m, const struct tide__ha_series *from)
{
    struct ranges all, more;

    if (m->steps_ms[0] == 0)
        memcpy(m->steps_ms, from->steps_ms, sizeof(m->steps_ms));
    if (from->newest.to_ms > m->newest.to_ms) { /* These describe the newest sample. */
        m->replica = from->replica;
        m->other = from->other;
        m->other_ms = from->other_ms;
        m->ended = from->ended;
        m->marked = from->marked;
    }
    ranges_get(m, &all);
    ranges_get(from, &more);
    for (size_t i = 0; i < more.count; i++) {
        (void)ranges_cover(&all, more.list[i]);
        if (all.count > TIDE__HA_SERIES_GAPS_MAX + 1)
            ranges_join(&all, least_gap(&all));
    }
    return all.count == 0 ? TIDE_OK : ranges_set(m, &all);
}

/* ---- The series of a tenant ---- */

enum tide_err tide__ha_series_get(struct series_table *table, uint32_t ref, uint32_t replica,
                                  struct tide__ha_series **out)
{
    void *item = NULL;
    enum tide_err err;

    *out = tide__series_table_find(table, ref);
    if (*out != NULL)
        return TIDE_OK;
    err = tide__series_table_add(table, ref, &item);
    if (err != TIDE_OK)
        return err;
    *out = item;
    series_begin(*out, replica);
    return TIDE_OK;
}

static bool is_old_short_gap(const struct tide__ha_series *m, const struct ranges *r, size_t i)
{
    const int64_t end_ms = r->list[i + 1].from_ms;

    return end_ms < m->newest.to_ms - TIDE__HA_SHORT_GAP_AGE_MS &&
           end_ms - r->list[i].to_ms < TIDE__HA_SHORT_GAP_INTERVALS * (int64_t)m->steps_ms[0];
}

static enum tide_err close_old_short_gaps(struct tide__ha_series *m)
{
    struct ranges r;

    if (m->older_count == 0)
        return TIDE_OK;
    ranges_get(m, &r);
    for (size_t i = r.count - 1; i-- > 0;)
        if (is_old_short_gap(m, &r, i))
            ranges_join(&r, i);
    return ranges_set(m, &r);
}

enum tide_err tide__ha_series_add_run(struct series_table *table, uint32_t ref,
                                      const struct tide_head_run *run)
{
    const uint32_t replica = run->replica == 0 ? TIDE__HA_UNNAMED : run->replica;
    const struct tide__ha_series_range range = {
        .from_ms = tide_max_i64(run->first_ms, -TIDE__HA_SERIES_TIME_MS_MAX),
        .to_ms = tide_min_i64(run->last_ms, TIDE__HA_SERIES_TIME_MS_MAX),
        .first = replica,
        .last = replica};
    struct tide__ha_series *m = NULL;
    enum tide_err err;

    if (range.from_ms > range.to_ms)
        return TIDE_OK;
    err = tide__ha_series_get(table, ref, replica, &m);
    if (err != TIDE_OK)
        return err;
    if (run->interval_ms > 0 && range.to_ms >= m->newest.to_ms &&
        (run->samples >= 3 || m->steps_ms[0] == 0 || run->interval_ms < m->steps_ms[0]))
        for (size_t i = 0; i < TIDE__HA_SERIES_STEPS; i++)
            m->steps_ms[i] = (uint32_t)run->interval_ms;
    err = tide__ha_series_add(m, range);
    return err == TIDE_OK ? close_old_short_gaps(m) : err;
}

void tide__ha_series_forget_gaps(struct series_table *table, uint32_t ref)
{
    struct tide__ha_series *m = tide__series_table_find(table, ref);

    if (m == NULL)
        return;
    tide_mem_free(m->older);
    m->older = NULL;
    m->older_count = 0;
}

enum tide_err tide__ha_series_delete(struct series_table *table, uint32_t ref, int64_t min_ms,
                                     int64_t max_ms)
{
    struct tide__ha_series *m = tide__series_table_find(table, ref);
    struct ranges before, left;

    if (m == NULL || min_ms > max_ms)
        return TIDE_OK;
    ranges_get(m, &before);
    left.count = 0;
    for (size_t i = 0; i < before.count; i++) {
        const struct tide__ha_series_range range = before.list[i];

        if (range.from_ms < min_ms) {
            left.list[left.count] = range;
            left.list[left.count].ends_stale &= range.to_ms < min_ms;
            left.list[left.count++].to_ms = range.to_ms < min_ms ? range.to_ms : min_ms - 1;
        }
        if (range.to_ms > max_ms) {
            left.list[left.count] = range;
            left.list[left.count++].from_ms = range.from_ms > max_ms ? range.from_ms : max_ms + 1;
        }
    }
    if (left.count > 0)
        return ranges_set(m, &left);
    tide__series_table_remove(table, ref);
    return TIDE_OK;
}

/* ---- Checkpoints ---- */

enum { FLAG_ENDED = 1, FLAG_MARKED = 2, FLAGS_ALL = 3 };
enum { RANGE_MIXED = 1, RANGE_ENDS_STALE = 2, RANGE_FLAGS_ALL = 3 };

static void write_series(const void *item, struct tide_buf *out)
{
    const struct tide__ha_series *m = item;
    struct ranges r;

    tide_buf_u32(out, m->replica);
    tide_buf_u32(out, m->other);
    tide_buf_byte(out, (uint8_t)((m->ended ? FLAG_ENDED : 0u) | (m->marked ? FLAG_MARKED : 0u)));
    tide_buf_varint(out, m->other_ms);
    for (size_t i = 0; i < TIDE__HA_SERIES_STEPS; i++)
        tide_buf_uvarint(out, m->steps_ms[i]);
    ranges_get(m, &r);
    tide_buf_uvarint(out, r.count);
    for (size_t i = 0; i < r.count; i++) {
        tide_buf_varint(out, r.list[i].from_ms);
        tide_buf_varint(out, r.list[i].to_ms);
        tide_buf_u32(out, r.list[i].first);
        tide_buf_u32(out, r.list[i].last);
        tide_buf_byte(out, (uint8_t)((r.list[i].mixed ? RANGE_MIXED : 0u) |
                                     (r.list[i].ends_stale ? RANGE_ENDS_STALE : 0u)));
    }
}

static bool is_time(int64_t ts_ms)
{
    return ts_ms >= -TIDE__HA_SERIES_TIME_MS_MAX && ts_ms <= TIDE__HA_SERIES_TIME_MS_MAX;
}

static enum tide_err read_ranges(struct tide_reader *reader, struct tide__ha_series *m)
{
    struct ranges r;

    r.count = (size_t)tide_get_uvarint_max(reader, TIDE__HA_SERIES_GAPS_MAX + 1);
    if (r.count == 0)
        return m->ended && m->marked ? TIDE_OK : TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < r.count; i++) {
        struct tide__ha_series_range *range = &r.list[i];
        uint8_t flags;

        range->from_ms = tide_get_varint(reader);
        range->to_ms = tide_get_varint(reader);
        range->first = tide_get_u32(reader);
        range->last = tide_get_u32(reader);
        flags = tide_get_kind(reader, RANGE_FLAGS_ALL);
        range->mixed = (flags & RANGE_MIXED) != 0;
        range->ends_stale = (flags & RANGE_ENDS_STALE) != 0;
        if (!is_time(range->from_ms) || !is_time(range->to_ms) || range->from_ms > range->to_ms ||
            range->last == 0 || (i > 0 && r.list[i - 1].to_ms >= range->from_ms))
            return TIDE_ERR_CORRUPT;
    }
    return ranges_set(m, &r);
}

static void read_senders(struct tide_reader *r, struct tide__ha_series *m)
{
    uint8_t flags;

    series_begin(m, tide_get_u32(r));
    m->other = tide_get_u32(r);
    flags = tide_get_kind(r, FLAGS_ALL);
    m->ended = (flags & FLAG_ENDED) != 0;
    m->marked = (flags & FLAG_MARKED) != 0;
}

static void read_steps(struct tide_reader *r, struct tide__ha_series *m)
{
    for (size_t i = 0; i < TIDE__HA_SERIES_STEPS; i++)
        m->steps_ms[i] = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
}

static enum tide_err read_series(struct tide_reader *r, void *item)
{
    struct tide__ha_series *m = item;

    read_senders(r, m);
    m->other_ms = tide_get_varint(r);
    read_steps(r, m);
    return m->other_ms == INT64_MIN || is_time(m->other_ms) ? read_ranges(r, m) : TIDE_ERR_CORRUPT;
}

static void deinit_series(void *item)
{
    tide_mem_free(((struct tide__ha_series *)item)->older);
}

const struct series_table_type tide__ha_series_type = {sizeof(struct tide__ha_series),
                                                       deinit_series, write_series, read_series};
