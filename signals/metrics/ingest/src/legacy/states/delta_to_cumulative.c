/* Running sums of deltas, which pushes up to format level 9 have: data points of OpenTelemetry with
 * delta temporality. The newest sample of a series is its sum so far, of which a copy stays when
 * that sample is flushed. So the sum is on all replicas and in checkpoints.
 *
 * Only a delta that is newer than the sum is added. An older one is either a retry, which must
 * count once, or out of order, which must be reported to its sender. The samples do not distinguish
 * these cases, and may be in blocks. So each series remembers its last deltas.
 *
 * From format level 7 on, a series may get several deltas for one millisecond. Those of one push
 * are a group, which gives one sample and is remembered as one. A further group of that millisecond
 * is stored 1 ms after the sum, because samples do not change. */
#include "ingest_private.h"

#include "tide/base/binary.h"
#include "tide/base/mem.h"

/* A series remembers this many deltas more than any one push had for it, up to the limit. */
#define REMEMBERED_MIN 32u
#define REMEMBERED_MAX 1024u

/* A sum with more exponential buckets is reset, unless the delta alone has as many. So deltas that
 * each bring a new bucket cannot make a sum that costs more and more to store. SDKs send at most
 * 160 positive and 160 negative ones. */
#define SUM_BUCKETS_MAX 640u

/* Identifies a group of deltas that was added. */
struct fingerprint {
    uint32_t time; /* The low bits of its timestamp. */
    uint32_t hash; /* This hashes their values, start timestamps and ids. */
};

/* The newest sample of a series when its samples were flushed. */
struct saved_sum {
    int64_t ts_ms, start_ms;
    uint64_t bits; /* These are the bits of a float or of a stale marker; 0 for a histogram. */
    size_t histogram_bytes;
    uint8_t histogram[]; /* Encoded. */
};

struct deltas {
    uint32_t count;
    struct fingerprint *added; /* From old to new. */
    struct saved_sum *saved;   /* NULL: the head has the sum. */
};

/* ---- Adding ---- */

/* The sum of a delta and what came before. */
struct sum {
    struct tide_arena *arena; /* For temporary memory. */
    struct tide_push push;    /* Holds just the sum. It borrows the fields below. */
    int64_t ts_ms, start_ms;
    uint64_t bits;
    struct tide_slice histogram;
    struct tide_buf encoded;
};

/* Adds a float to the newest one. */
static void add_float(const struct tide_head_newest *last, bool goes_on, struct sum *out)
{
    if (out->bits != TIDE_STALE_BITS && goes_on)
        out->bits = tide_value_bits(tide_value(last->bits) + tide_value(out->bits));
    out->push.sample_count = 1;
    out->push.times_ms = &out->ts_ms;
    out->push.bits = &out->bits;
    out->push.starts_ms = &out->start_ms;
}

/* Returns whether the sum of histograms has too many buckets to go on with it. */
static bool is_overgrown(const struct tide_histogram *sum, const struct tide_histogram *delta)
{
    const size_t count = sum->positive_count + (size_t)sum->negative_count;

    return sum->schema != TIDE_HISTOGRAM_SCHEMA_CUSTOM && count > SUM_BUCKETS_MAX &&
           count > delta->positive_count + (size_t)delta->negative_count;
}

/* Adds a histogram to the newest one. If they cannot be added, a new sum begins, since start_ms. */
static enum tide_err add_histogram(const struct tide_head_newest *last, bool goes_on,
                                   int64_t start_ms, struct sum *out)
{
    struct tide_reader reader = tide_reader(out->histogram);
    struct tide_histogram h, sum;
    enum tide_err err = tide_histogram_decode(&reader, out->arena, &h);

    if (err != TIDE_OK)
        return err;
    if (goes_on && !tide_histogram_is_stale(&h)) {
        if (!tide_histogram_add(last->histogram, &h, out->arena, &sum) || is_overgrown(&sum, &h)) {
            out->start_ms = start_ms;
        } else {
            if (sum.positive == NULL)
                return TIDE_ERR_NO_MEMORY;
            tide_buf_reset(&out->encoded);
            tide_histogram_encode(&sum, &out->encoded);
            out->histogram = tide_buf_view(&out->encoded);
        }
    }
    out->push.histogram_count = 1;
    out->push.histogram_times_ms = &out->ts_ms;
    out->push.histograms = &out->histogram;
    out->push.histogram_starts_ms = &out->start_ms;
    return tide_buf_ok(&out->encoded);
}

/* One sample of a push of deltas. */
struct delta {
    uint32_t ref;   /* Its series in the head. */
    uint32_t index; /* In the push. Histograms follow the floats. */
    uint32_t id;
    int64_t ts_ms, start_ms;
    uint64_t bits;
    struct tide_slice histogram; /* Empty: it is a float. */
};

static enum tide_err make_sum(const struct tide_head_newest *last, const struct delta *delta,
                              struct sum *out)
{
    const bool is_float = delta->histogram.len == 0;
    const bool goes_on = last->has_value && is_float == (last->histogram == NULL);

    out->start_ms = goes_on ? last->start_ms : delta->start_ms;
    out->bits = delta->bits;
    out->histogram = delta->histogram;
    out->push.sample_count = out->push.histogram_count = 0;
    if (!is_float)
        return add_histogram(last, goes_on, delta->start_ms, out);
    add_float(last, goes_on, out);
    return TIDE_OK;
}

/* Deltas of one push, series and millisecond. */
struct group {
    const struct delta *list;
    size_t count;
    struct fingerprint fingerprint;
};

/* Adds all deltas of a group to `last`, whose histogram is in the arena of the sum. */
static enum tide_err make_group_sum(struct tide_head_newest last, const struct group *group,
                                    struct sum *out)
{
    enum tide_err err = make_sum(&last, &group->list[0], out);

    for (size_t i = 1; err == TIDE_OK && i < group->count; i++) {
        struct tide_reader reader = tide_reader(out->histogram);
        struct tide_histogram h;
        struct tide_head_newest so_far = {.has_value = out->bits != TIDE_STALE_BITS,
                                          .bits = out->bits,
                                          .start_ms = out->start_ms};

        tide_arena_reuse(out->arena);
        if (out->histogram.len > 0) {
            err = tide_histogram_decode(&reader, out->arena, &h);
            so_far.histogram = &h;
            so_far.has_value = err == TIDE_OK && !tide_histogram_is_stale(&h);
        }
        if (err == TIDE_OK)
            err = make_sum(&so_far, &group->list[i], out);
    }
    return err;
}

/* ---- The sum so far ---- */

/* Gets the newest sample of a series, also if it has been flushed. deltas may be NULL. */
static enum tide_err last_sum(struct tide_head *head, uint32_t ref, const struct deltas *deltas,
                              struct tide_arena *arena, struct tide_head_newest *out)
{
    const struct saved_sum *saved = deltas == NULL ? NULL : deltas->saved;
    struct tide_reader reader;
    struct tide_histogram *h;
    const enum tide_err err = tide_head_newest(head, ref, arena, out);

    if (err != TIDE_OK || saved == NULL || (out->is_there && out->ts_ms >= saved->ts_ms))
        return err;
    *out = (struct tide_head_newest){.is_there = true,
                                     .ts_ms = saved->ts_ms,
                                     .has_value = saved->bits != TIDE_STALE_BITS,
                                     .bits = saved->bits,
                                     .start_ms = saved->start_ms};
    if (saved->histogram_bytes == 0)
        return TIDE_OK;
    reader = tide_reader((struct tide_slice){saved->histogram, saved->histogram_bytes});
    out->histogram = h = tide_arena_alloc(arena, sizeof(*h));
    return h == NULL ? TIDE_ERR_NO_MEMORY : tide_histogram_decode(&reader, arena, h);
}

static enum tide_err save(struct deltas *deltas, int64_t ts_ms, int64_t start_ms, uint64_t bits,
                          struct tide_slice histogram)
{
    struct saved_sum *saved = tide_mem_alloc(sizeof(*saved) + histogram.len);

    if (saved == NULL)
        return TIDE_ERR_NO_MEMORY;
    saved->ts_ms = ts_ms;
    saved->start_ms = start_ms;
    saved->bits = bits;
    saved->histogram_bytes = histogram.len;
    tide_copy(saved->histogram, histogram.ptr, histogram.len);
    tide_mem_free(deltas->saved);
    deltas->saved = saved;
    return TIDE_OK;
}

enum tide_err tide__deltas_save_sum(struct tenant *tenant, uint32_t ref)
{
    struct deltas *deltas = tide__series_table_find(&tenant->tables[TABLE_DELTAS], ref);
    struct tide_buf histogram = {0};
    struct tide_head_newest last;
    struct tide_arena *arena;
    enum tide_err err;

    if (deltas == NULL)
        return TIDE_OK;
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : last_sum(tenant->head, ref, deltas, arena, &last);
    if (err == TIDE_OK && last.histogram != NULL) {
        tide_histogram_encode(last.histogram, &histogram);
        err = tide_buf_ok(&histogram);
    }
    if (err == TIDE_OK)
        err = save(deltas, last.ts_ms, last.start_ms, last.has_value ? last.bits : TIDE_STALE_BITS,
                   tide_buf_view(&histogram));
    tide_buf_deinit(&histogram);
    tide_arena_free(arena);
    return err;
}

/* ---- Retries ---- */

static uint32_t hash_of(const struct delta *delta, uint32_t id)
{
    uint8_t bits[sizeof(delta->bits)];

    for (size_t i = 0; i < sizeof(bits); i++)
        bits[i] = (uint8_t)(delta->bits >> 8 * i);
    return (uint32_t)tide_hash64(delta->histogram.len > 0 ? delta->histogram
                                                          : (struct tide_slice){bits, sizeof(bits)},
                                 (uint64_t)delta->start_ms ^ (uint64_t)id << 32);
}

/* Returns why a group that is not newer than the sum cannot be stored at its time; TIDE_OK: it is a
 * retry. deltas may be NULL. */
static enum tide_err check_old(const struct deltas *deltas, const struct group *group,
                               bool has_groups)
{
    /* The first attempt may have come before format level 7. */
    const uint32_t without_id = hash_of(&group->list[0], 0);
    enum tide_err why = TIDE_ERR_OUT_OF_ORDER;

    for (size_t i = deltas == NULL ? 0 : deltas->count; i-- > 0;) {
        if (deltas->added[i].time != group->fingerprint.time)
            continue;
        if (deltas->added[i].hash == group->fingerprint.hash || deltas->added[i].hash == without_id)
            return TIDE_OK;
        why = TIDE_ERR_DUPLICATE_TIMESTAMP;
        if (!has_groups)
            break;
    }
    return why;
}

/* Returns whether a group that is no known retry can be added after the sum at sum_ms: no later
 * group has been added, and the series can remember one more of its millisecond. */
static bool can_follow(const struct deltas *deltas, const struct group *group, int64_t sum_ms)
{
    return deltas != NULL && deltas->count > 0 &&
           sum_ms - REMEMBERED_MAX + 1 < group->list[0].ts_ms &&
           group->fingerprint.time - deltas->added[deltas->count - 1].time < REMEMBERED_MAX;
}

/* Records that a group was added. earlier: how many of its series came before it in the push. */
static enum tide_err remember(struct series_table *table, const struct group *group, size_t earlier,
                              bool is_shifted)
{
    struct deltas *deltas;
    void *item;
    const enum tide_err err = tide__series_table_add(table, group->list[0].ref, &item);

    if (err != TIDE_OK)
        return err;
    deltas = item;
    /* A retry of the newest millisecond would be added again if it were forgotten. */
    if ((deltas->count <= REMEMBERED_MIN + earlier ||
         (is_shifted && deltas->added[0].time == group->fingerprint.time)) &&
        deltas->count < REMEMBERED_MAX) {
        struct fingerprint *added = tide_mem_alloc((deltas->count + 1) * sizeof(*added));

        if (added == NULL)
            return TIDE_ERR_NO_MEMORY;
        tide_copy(added, deltas->added, deltas->count * sizeof(*added));
        tide_mem_free(deltas->added);
        deltas->added = added;
        deltas->count++;
    } else {
        memmove(deltas->added, deltas->added + 1, (deltas->count - 1) * sizeof(*deltas->added));
    }
    deltas->added[deltas->count - 1] = group->fingerprint;
    tide_mem_free(deltas->saved);
    deltas->saved = NULL;
    return TIDE_OK;
}

/* ---- Pushes ---- */

static int by_series_and_time(const void *a, const void *b)
{
    const struct delta *x = a, *y = b;

    if (x->ref != y->ref)
        return x->ref < y->ref ? -1 : 1;
    if (x->ts_ms != y->ts_ms)
        return x->ts_ms < y->ts_ms ? -1 : 1;
    return (x->index > y->index) - (x->index < y->index);
}

/* Returns the deltas of a push, sorted, or NULL if there is no memory. The caller frees them.
 */
static struct delta *sorted_deltas(const struct tide_push *push, const struct tide__resolved *refs)
{
    const size_t count = (size_t)push->sample_count + push->histogram_count;
    struct delta *list = tide_mem_array(count, sizeof(*list));

    if (list == NULL)
        return NULL;
    for (uint32_t i = 0; i < push->sample_count; i++)
        list[i] = (struct delta){.ref = refs->samples[i],
                                 .index = i,
                                 .ts_ms = push->times_ms[i],
                                 .start_ms = push->starts_ms == NULL ? 0 : push->starts_ms[i],
                                 .bits = push->bits[i]};
    for (uint32_t i = 0; i < push->histogram_count; i++)
        list[push->sample_count + i] = (struct delta){
            .ref = refs->histograms[i],
            .index = push->sample_count + i,
            .ts_ms = push->histogram_times_ms[i],
            .start_ms = push->histogram_starts_ms == NULL ? 0 : push->histogram_starts_ms[i],
            .histogram = push->histograms[i]};
    for (size_t i = 0; i < push->delta_ids.len / sizeof(uint32_t); i++)
        list[i].id = tide_load_le32(push->delta_ids.ptr + i * sizeof(uint32_t));
    tide_sort(list, count, sizeof(*list), by_series_and_time);
    return list;
}

/* Returns the group at the start of a sorted list, with at most count_max deltas. */
static struct group group_of(const struct delta *list, size_t count_max)
{
    struct group group = {.list = list, .fingerprint.time = (uint32_t)list->ts_ms};

    for (const struct delta *d = list;
         group.count < count_max && d->ref == list->ref && d->ts_ms == list->ts_ms; d++) {
        group.fingerprint.hash += hash_of(d, d->id);
        group.count++;
    }
    return group;
}

struct adding {
    struct applier *applier;
    struct tenant *tenant;
    const struct tide_head_time_range *range;
    struct sum sum;
    bool has_groups; /* Otherwise a series gets one delta for each millisecond, as in 0.1.0. */
    size_t earlier;  /* Groups of the same series that came before in this push. */
};

/* Adds one group. *why: the reason to reject it, or TIDE_OK. */
static enum tide_err add(struct adding *a, const struct group *group, enum tide_err *why)
{
    const struct delta *delta = &group->list[0];
    struct series_table *table = &a->tenant->tables[TABLE_DELTAS];
    const struct deltas *deltas = tide__series_table_find(table, delta->ref);
    const struct tide__resolved refs = {&delta->ref, &delta->ref};
    struct tide_head_newest last;
    bool is_old;
    enum tide_err err;

    tide_arena_reset(a->sum.arena);
    err = last_sum(a->tenant->head, delta->ref, deltas, a->sum.arena, &last);
    if (err != TIDE_OK)
        return err;
    is_old = last.is_there && delta->ts_ms <= last.ts_ms;
    if (is_old) {
        *why = check_old(deltas, group, a->has_groups);

        a->applier->duplicates += *why == TIDE_OK ? (uint32_t)group->count : 0;
        if (*why == TIDE_OK || !a->has_groups || !can_follow(deltas, group, last.ts_ms))
            return TIDE_OK;
    }
    /* The series was silent in the newest periods of a replay, whose older ones may still bring a
     * larger sum. After that one, a small delta is a harmless reset, but a sum that has gone on
     * from an earlier one would count as a whole again. */
    if ((last.is_there ? last.ts_ms : INT64_MIN) < a->applier->bounds.unreplayed_ms)
        last.has_value = false;
    err = make_group_sum(last, group, &a->sum);
    a->sum.ts_ms = is_old ? last.ts_ms + 1 : delta->ts_ms;
    if (err == TIDE_OK)
        err = tide__append(a->applier, a->tenant, &a->sum.push, &refs, a->range);
    if (err != TIDE_OK)
        return err;
    *why = a->applier->rejects.count > 0 ? a->applier->rejects.items[0].why : TIDE_OK;
    if (*why != TIDE_OK)
        return TIDE_OK;
    tide__record_sum(a->applier, a->tenant->ref_base + delta->ref, &a->sum.push);
    return remember(table, group, a->earlier, is_old);
}

enum tide_err tide__deltas_append(struct applier *applier, struct tenant *tenant,
                                  const struct tide_push *push, const struct tide__resolved *refs,
                                  const struct tide_head_time_range *range)
{
    const size_t count = (size_t)push->sample_count + push->histogram_count;
    struct delta *list = sorted_deltas(push, refs);
    struct adding a = {.applier = applier,
                       .tenant = tenant,
                       .range = range,
                       .has_groups = push->has_rules_0_2,
                       .sum = {.arena = tide_arena_new(0),
                               .push = {.tenant = push->tenant, .now_ms = push->now_ms}}};
    struct tide_head_rejects rejects = {0};
    enum tide_err err = list == NULL || a.sum.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count;) {
        const struct group group = group_of(&list[i], a.has_groups ? count - i : 1);
        enum tide_err why = TIDE_OK;

        a.earlier = i > 0 && list[i - 1].ref == list[i].ref ? a.earlier + 1 : 0;
        err = add(&a, &group, &why);
        i += group.count;
        if (err != TIDE_OK || why == TIDE_OK)
            continue;
        err = tide_mem_grow((void **)&rejects.items, &rejects.capacity, rejects.count + group.count,
                            sizeof(*rejects.items));
        for (size_t k = 0; err == TIDE_OK && k < group.count; k++)
            rejects.items[rejects.count++] = (struct tide_push_reject){group.list[k].index, why};
    }
    tide_sort(rejects.items, rejects.count, sizeof(*rejects.items), tide_push_reject_compare);
    tide_mem_free(applier->rejects.items);
    applier->rejects = rejects;
    tide_buf_deinit(&a.sum.encoded);
    tide_arena_free(a.sum.arena);
    tide_mem_free(list);
    return err;
}

/* ---- Checkpoints ---- */

static void deinit_deltas(void *item)
{
    struct deltas *deltas = item;

    tide_mem_free(deltas->added);
    tide_mem_free(deltas->saved);
}

static void write_deltas(const void *item, struct tide_buf *out)
{
    const struct deltas *deltas = item;
    const struct saved_sum *saved = deltas->saved;

    tide_buf_uvarint(out, deltas->count);
    for (size_t i = 0; i < deltas->count; i++) {
        tide_buf_u32(out, deltas->added[i].time);
        tide_buf_u32(out, deltas->added[i].hash);
    }
    tide_buf_byte(out, saved != NULL);
    if (saved == NULL)
        return;
    tide_buf_varint(out, saved->ts_ms);
    tide_buf_varint(out, saved->start_ms);
    tide_buf_u64(out, saved->bits);
    tide_buf_bytes(out, (struct tide_slice){saved->histogram, saved->histogram_bytes});
}

static enum tide_err read_saved(struct tide_reader *r, struct deltas *deltas)
{
    const int64_t ts_ms = tide_get_varint(r), start_ms = tide_get_varint(r);
    const uint64_t bits = tide_get_u64(r);
    const struct tide_slice histogram = tide_get_bytes(r);
    struct tide_reader encoded = tide_reader(histogram);
    struct tide_histogram h;

    if (histogram.len > 0 && tide_histogram_decode(&encoded, NULL, &h) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    return save(deltas, ts_ms, start_ms, bits, histogram);
}

static enum tide_err read_deltas(struct tide_reader *r, void *item)
{
    struct deltas *deltas = item;

    deltas->count = (uint32_t)tide_get_uvarint_max(r, REMEMBERED_MAX);
    deltas->added = tide_mem_array(deltas->count, sizeof(*deltas->added));
    if (deltas->added == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < deltas->count; i++) {
        deltas->added[i].time = tide_get_u32(r);
        deltas->added[i].hash = tide_get_u32(r);
    }
    return tide_get_kind(r, 1) == 1 ? read_saved(r, deltas) : TIDE_OK;
}

const struct series_table_type tide__deltas_type = {sizeof(struct deltas), deinit_deltas,
                                                    write_deltas, read_deltas};
