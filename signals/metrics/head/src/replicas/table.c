/* The table of replica records, their tails and their deferred samples. */
#include "table_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/head/head.h"

/* ---- Replicas ---- */

uint32_t tide__replicas_count(const struct tide__replica_table *table, uint32_t series)
{
    uint32_t count = 0;

    for (uint32_t ref = tide__first_replica(table, series); ref != 0;
         ref = tide__next_replica(table, ref))
        count++;
    return count;
}

int64_t tide__shortest_distance(const struct tide__replica_table *table, uint32_t series)
{
    int64_t shortest_ms = INT64_MAX;

    for (uint32_t ref = tide__first_replica(table, series); ref != 0;
         ref = tide__next_replica(table, ref)) {
        const struct tide__replica *replica = tide__replica(table, ref);

        TIDE_ASSERT(replica != NULL);
        for (size_t i = 0; i < 2 && replica->distances_s[i] > 0; i++)
            shortest_ms = tide_min_i64(shortest_ms, INT64_C(1000) * replica->distances_s[i]);
    }
    return shortest_ms == INT64_MAX ? 0 : shortest_ms;
}

bool tide__may_be_slow(const struct tide__replica_table *table, uint32_t series)
{
    const int64_t shortest_ms = tide__shortest_distance(table, series);

    return shortest_ms == 0 || shortest_ms > TIDE__INTERVAL_MS_MAX;
}

/* Returns the link of a series' list that points to the first replica whose id is not below id. */
static uint32_t *link_to(const struct tide__replica_table *table, struct tide__replica_set *set,
                         uint32_t id)
{
    uint32_t *link = &set->first;

    while (*link != 0 && tide__replica(table, *link)->id < id)
        link = &tide__replica(table, *link)->next;
    return link;
}

/* Returns *table after creating it if necessary, or NULL if there is no memory. */
static struct tide__replica_table *get_or_create(struct tide__replica_table **table)
{
    if (*table == NULL)
        *table = tide_mem_new(sizeof(**table));
    return *table;
}

enum tide_err tide__replicas_add(struct tide__replica_table **to, uint32_t series, uint32_t traits,
                                 uint32_t id, uint32_t ref)
{
    struct tide__replica_table *table = get_or_create(to);
    void *set_item = NULL, *replica_item = NULL;
    struct tide__replica_set *set;
    uint32_t *link;
    enum tide_err err;

    TIDE_ASSERT(id != 0);
    TIDE_ASSERT(ref > series);
    if (table == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (tide__replicas_count(table, series) == TIDE_HEAD_REPLICAS_MAX)
        return TIDE_ERR_LIMIT;
    err = tide_sparse_add(&table->sets, series, sizeof(*set), &set_item);
    if (err == TIDE_OK)
        err = tide_sparse_add(&table->replicas, ref, sizeof(struct tide__replica), &replica_item);
    if (err != TIDE_OK)
        return err;
    set = set_item;
    if (set->first == 0)
        *set = (struct tide__replica_set){.traits = traits, .due_ms = INT64_MIN};
    link = link_to(table, set, id);
    TIDE_ASSERT(*link == 0 || tide__replica(table, *link)->id != id);
    *(struct tide__replica *)replica_item =
        (struct tide__replica){.id = id, .series = series, .next = *link};
    *link = ref;
    table->replica_count++;
    return TIDE_OK;
}

void tide__replicas_remove(struct tide__replica_table *table, uint32_t ref)
{
    const struct tide__replica replica = *tide__replica(table, ref);
    struct tide__replica_set *set = tide__replica_set(table, replica.series);
    uint32_t *link = link_to(table, set, replica.id);

    TIDE_ASSERT(*link == ref);
    *link = replica.next;
    if (set->first == 0) {
        tide_sparse_remove(&table->sets, replica.series, sizeof(*set));
        tide__tail_remove(table, replica.series);
    }
    tide_sparse_remove(&table->replicas, ref, sizeof(replica));
    tide__tail_remove(table, ref);
    tide__deferred_times_remove(table, ref);
    table->replica_count--;
}

/* ---- Tails ---- */

void tide__tail_remove(struct tide__replica_table *table, uint32_t ref)
{
    if (tide__tail(table, ref) != NULL)
        tide_sparse_remove(&table->tails, ref, sizeof(struct tide__tail));
}

enum tide_err tide__tail_set(struct tide__replica_table *table, uint32_t ref,
                             struct tide__tail tail)
{
    void *item = NULL;
    enum tide_err err;

    if (!tail.is_used) {
        tide__tail_remove(table, ref);
        return TIDE_OK;
    }
    err = tide_sparse_add(&table->tails, ref, sizeof(tail), &item);
    if (err == TIDE_OK)
        *(struct tide__tail *)item = tail;
    return err;
}

size_t tide__tail_points(const struct tide__tail *tail,
                         struct tide__point out[TIDE__CONTEXT_SAMPLES])
{
    const int64_t earlier_ms = tail->last_ms - tail->last_distance_ms;
    size_t count = 0;

    /* Only the time of the first point is ever looked at. */
    if (tail->earlier_distance_ms > 0)
        out[count++] = (struct tide__point){.ts_ms = earlier_ms - tail->earlier_distance_ms,
                                            .index = TIDE__POINT_FLUSHED};
    if (tail->last_distance_ms > 0)
        out[count++] = (struct tide__point){
            .ts_ms = earlier_ms, .index = TIDE__POINT_FLUSHED, .type = tail->earlier_type};
    out[count++] = (struct tide__point){.ts_ms = tail->last_ms,
                                        .value = tail->last_value,
                                        .index = TIDE__POINT_FLUSHED,
                                        .type = tail->last_type,
                                        .leads = tail->leads};
    return count;
}

/* Returns the distance of a point from the one before, or 0 if that is too far away to matter. */
static uint32_t distance_before(const struct tide__point *points, size_t i)
{
    const int64_t distance_ms = i == 0 ? 0 : tide__distance(points[i - 1].ts_ms, points[i].ts_ms);

    return distance_ms > TIDE__CONTEXT_MS_MAX ? 0 : (uint32_t)distance_ms;
}

struct tide__tail tide__tail_of(const struct tide__point *points, size_t count, bool leads)
{
    struct tide__tail tail = {.is_used = count > 0, .leads = leads};

    if (count == 0)
        return tail;
    tail.last_ms = points[count - 1].ts_ms;
    tail.last_value = points[count - 1].value;
    tail.last_type = points[count - 1].type & 3u;
    tail.last_distance_ms = distance_before(points, count - 1) & 0xffffffu;
    if (tail.last_distance_ms > 0) {
        tail.earlier_type = points[count - 2].type & 3u;
        tail.earlier_distance_ms = distance_before(points, count - 2) & 0xffffffu;
    }
    return tail;
}

/* ---- Deferred samples ---- */

enum tide_err tide__deferred_times_begin(struct tide__replica_table *table, uint32_t ref,
                                         int64_t from_ms, struct tide__deferred_times **out)
{
    void *item = NULL;
    const enum tide_err err = tide_sparse_add(&table->deferred, ref, sizeof(**out), &item);

    if (err != TIDE_OK)
        return err;
    *out = item;
    if (!(*out)->is_used)
        **out = (struct tide__deferred_times){.from_ms = from_ms, .is_used = true};
    return TIDE_OK;
}

enum tide_err tide__deferred_times_add_late(struct tide__replica_table *table,
                                            struct tide__deferred_times *times, int64_t ts_ms)
{
    const size_t at = tide_search_times(times->late_ms, times->late_count, ts_ms);
    const size_t capacity = times->late_capacity;
    enum tide_err err;

    TIDE_ASSERT(ts_ms < times->from_ms);
    /* A deletion may have removed the sample that was noted for this time. */
    if (at < times->late_count && times->late_ms[at] == ts_ms)
        return TIDE_OK;
    err = tide_mem_grow((void **)&times->late_ms, &times->late_capacity,
                        (size_t)times->late_count + 1, sizeof(*times->late_ms));
    if (err != TIDE_OK)
        return err;
    table->late_bytes += (times->late_capacity - capacity) * sizeof(*times->late_ms);
    memmove(&times->late_ms[at + 1], &times->late_ms[at],
            (times->late_count - at) * sizeof(*times->late_ms));
    times->late_ms[at] = ts_ms;
    times->late_count++;
    return TIDE_OK;
}

bool tide__is_deferred(const struct tide__deferred_times *times, int64_t ts_ms)
{
    size_t at;

    if (times == NULL || ts_ms >= times->from_ms)
        return times != NULL;
    at = tide_search_times(times->late_ms, times->late_count, ts_ms);
    return at < times->late_count && times->late_ms[at] == ts_ms;
}

void tide__deferred_times_remove(struct tide__replica_table *table, uint32_t ref)
{
    struct tide__deferred_times *times = tide__deferred_times(table, ref);

    if (times == NULL)
        return;
    table->late_bytes -= times->late_capacity * sizeof(*times->late_ms);
    tide_mem_free(times->late_ms);
    tide_sparse_remove(&table->deferred, ref, sizeof(*times));
}

void tide__deferred_times_clear(struct tide__replica_table *table)
{
    const struct tide__deferred_times *times;

    if (table == NULL)
        return;
    for (uint32_t ref = 0; (times = tide_sparse_next(&table->deferred, &ref, sizeof(*times)));
         ref++)
        tide_mem_free(times->late_ms);
    tide_sparse_deinit(&table->deferred);
    table->late_bytes = 0;
}

/* ---- The whole table ---- */

static enum tide_err copy_deferred(const struct tide__deferred_times *times, uint32_t ref,
                                   struct tide__replica_table *out)
{
    struct tide__deferred_times *copy = NULL;
    enum tide_err err = tide__deferred_times_begin(out, ref, times->from_ms, &copy);

    for (uint32_t i = 0; err == TIDE_OK && i < times->late_count; i++)
        err = tide__deferred_times_add_late(out, copy, times->late_ms[i]);
    return err;
}

enum tide_err tide__replicas_copy(const struct tide__replica_table *table,
                                  struct tide__replica_table **to)
{
    const struct tide__deferred_times *times;
    struct tide__replica_table *out;
    enum tide_err err;

    if (table == NULL)
        return TIDE_OK;
    out = get_or_create(to);
    if (out == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_sparse_copy(&table->sets, sizeof(struct tide__replica_set), &out->sets);
    if (err == TIDE_OK)
        err = tide_sparse_copy(&table->replicas, sizeof(struct tide__replica), &out->replicas);
    if (err == TIDE_OK)
        err = tide_sparse_copy(&table->tails, sizeof(struct tide__tail), &out->tails);
    for (uint32_t ref = 0;
         err == TIDE_OK && (times = tide_sparse_next(&table->deferred, &ref, sizeof(*times)));
         ref++)
        if (times->is_used)
            err = copy_deferred(times, ref, out);
    out->replica_count = table->replica_count;
    return err;
}

uint64_t tide__replicas_bytes(const struct tide__replica_table *table)
{
    if (table == NULL)
        return 0;
    return sizeof(*table) + table->sets.bytes + table->replicas.bytes + table->tails.bytes +
           table->deferred.bytes + table->late_bytes;
}

void tide__replica_table_free(struct tide__replica_table *table)
{
    if (table == NULL)
        return;
    tide__deferred_times_clear(table);
    tide_sparse_deinit(&table->sets);
    tide_sparse_deinit(&table->replicas);
    tide_sparse_deinit(&table->tails);
    tide_mem_free(table);
}

/* ---- Checkpoints ---- */

enum { HAS_TAIL = 1, TAIL_LEADS = 2, HAS_DEFERRED = 4, PARTS_ALL = 7 };

static void write_parts(const struct tide__replica_table *table, uint32_t ref, struct tide_buf *out)
{
    const struct tide__tail *tail = tide__tail(table, ref);
    const struct tide__deferred_times *times = tide__deferred_times(table, ref);
    uint8_t parts = times != NULL ? HAS_DEFERRED : 0;

    if (tail != NULL)
        parts |= tail->leads ? HAS_TAIL | TAIL_LEADS : HAS_TAIL;
    tide_buf_byte(out, parts);
    if (tail != NULL) {
        tide_buf_varint(out, tail->last_ms);
        tide_buf_u64(out, tide_value_bits(tail->last_value));
        tide_buf_byte(out, tail->last_type);
        tide_buf_uvarint(out, tail->last_distance_ms);
        tide_buf_byte(out, tail->earlier_type);
        tide_buf_uvarint(out, tail->earlier_distance_ms);
    }
    if (times != NULL) {
        tide_buf_varint(out, times->from_ms);
        tide_buf_uvarint(out, times->late_count);
        for (uint32_t i = 0; i < times->late_count; i++)
            tide_buf_varint(out, times->late_ms[i]);
    }
}

void tide__replicas_write(const struct tide__replica_table *table, uint32_t series,
                          struct tide_buf *out)
{
    const struct tide__replica_set *set = tide__replica_set(table, series);

    tide_buf_byte(out, (uint8_t)set->traits);
    tide_buf_varint(out, set->due_ms);
    write_parts(table, series, out);
    tide_buf_uvarint(out, tide__replicas_count(table, series));
    for (uint32_t ref = set->first; ref != 0; ref = tide__next_replica(table, ref)) {
        const struct tide__replica *replica = tide__replica(table, ref);

        tide_buf_u32(out, replica->id);
        tide_buf_uvarint(out, ref - series);
        tide_buf_uvarint(out, replica->distances_s[0]);
        tide_buf_uvarint(out, replica->distances_s[1]);
        write_parts(table, ref, out);
    }
}

static bool is_time(int64_t ts_ms)
{
    return ts_ms >= -TIDE_HEAD_TIME_MS_MAX && ts_ms <= TIDE_HEAD_TIME_MS_MAX;
}

static enum tide_err read_tail(struct tide__replica_table *table, uint32_t ref, bool leads,
                               struct tide_reader *r)
{
    struct tide__tail tail = {.is_used = true, .leads = leads};

    tail.last_ms = tide_get_varint(r);
    tail.last_value = tide_value(tide_get_u64(r));
    tail.last_type = tide_get_kind(r, TIDE__POINT_MARKER) & 3u;
    tail.last_distance_ms = tide_get_uvarint_max(r, TIDE__CONTEXT_MS_MAX) & 0xffffffu;
    tail.earlier_type = tide_get_kind(r, TIDE__POINT_MARKER) & 3u;
    tail.earlier_distance_ms = tide_get_uvarint_max(r, TIDE__CONTEXT_MS_MAX) & 0xffffffu;
    if (r->failed || !is_time(tail.last_ms) ||
        (tail.last_distance_ms == 0 && tail.earlier_distance_ms > 0))
        return TIDE_ERR_CORRUPT;
    return tide__tail_set(table, ref, tail);
}

static enum tide_err read_deferred(struct tide__replica_table *table, uint32_t ref,
                                   struct tide_reader *r)
{
    const int64_t from_ms = tide_get_varint(r);
    const size_t count = tide_get_count(r, 1);
    struct tide__deferred_times *times = NULL;
    enum tide_err err = tide_get_ok(r);

    if (err == TIDE_OK)
        err = tide__deferred_times_begin(table, ref, from_ms, &times);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const int64_t ts_ms = tide_get_varint(r);

        if (r->failed || ts_ms >= from_ms || (i > 0 && ts_ms <= times->late_ms[i - 1]))
            return TIDE_ERR_CORRUPT;
        err = tide__deferred_times_add_late(table, times, ts_ms);
    }
    return err;
}

static enum tide_err read_parts(struct tide__replica_table *table, uint32_t ref, uint8_t parts_max,
                                struct tide_reader *r)
{
    const uint8_t parts = tide_get_kind(r, parts_max);
    enum tide_err err = tide_get_ok(r);

    if (err == TIDE_OK && (parts & HAS_TAIL) != 0)
        err = read_tail(table, ref, (parts & TAIL_LEADS) != 0, r);
    if (err == TIDE_OK && (parts & HAS_DEFERRED) != 0)
        err = read_deferred(table, ref, r);
    return err;
}

enum tide_err tide__replicas_read(struct tide__replica_table **to, uint32_t series,
                                  uint32_t ref_count, struct tide_reader *r)
{
    struct tide__replica_table *table = get_or_create(to);
    const uint32_t traits = tide_get_kind(r, TIDE__TRAITS_ALL);
    const int64_t due_ms = tide_get_varint(r);
    enum tide_err err =
        table == NULL ? TIDE_ERR_NO_MEMORY : read_parts(table, series, HAS_TAIL | TAIL_LEADS, r);
    const uint64_t count = tide_get_uvarint_max(r, TIDE_HEAD_REPLICAS_MAX);
    uint32_t last_id = 0;

    if (err != TIDE_OK)
        return err;
    if (count == 0 || due_ms > TIDE_HEAD_TIME_MS_MAX + TIDE__MARGIN_MS_MAX)
        return TIDE_ERR_CORRUPT;
    for (uint64_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint32_t id = tide_get_u32(r);
        const uint32_t ref = series + (uint32_t)tide_get_uvarint_max(r, ref_count - series - 1);

        if (r->failed || id <= last_id || ref == series || tide__replica(table, ref) != NULL)
            return TIDE_ERR_CORRUPT;
        last_id = id;
        err = tide__replicas_add(to, series, traits, id, ref);
        for (size_t k = 0; err == TIDE_OK && k < 2; k++)
            tide__replica(table, ref)->distances_s[k] =
                (uint16_t)tide_get_uvarint_max(r, UINT16_MAX);
        if (err == TIDE_OK)
            err = read_parts(table, ref, PARTS_ALL, r);
    }
    if (err == TIDE_OK)
        tide__replica_set(table, series)->due_ms = due_ms;
    return err;
}
