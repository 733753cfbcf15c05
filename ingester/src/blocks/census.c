/* Finds how much memory the live series of this node take, and whose they are
 * (docs/design/series-admission.md). Whoever needs the result takes the census if one is due, so it
 * costs nothing while memory is plentiful. */
#include "blocks_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* A census visits from half as many series to this many. That takes some milliseconds, and finds
 * the size of a set to about a percent of the heads. */
#define VISITED_MAX 4096u
/* Below high pressure, it is repeated after this time. */
#define USUAL_MS 10000
/* The overhead is the least of one to two such periods, so that running work is no part of it. */
#define OVERHEAD_PERIOD_MS 10000
/* A flood adds to the overhead faster than that. These periods show it in time. */
#define RECENT_PERIOD_MS 1000

/* One census while it is taken. The profiles of series only say how the heads are divided. */
struct count {
    struct tide_head_census head;
    struct tide_slice tenant;
    uint64_t series, series_bytes, sample_bytes, garbage_bytes, later_bytes;
    uint64_t bulk_bytes; /* Logs and traces give way under pressure. */
    uint64_t visited, visited_bytes, live, live_bytes;
    uint32_t replicas, leaders;
    bool is_flushing;
    struct set_sizes sizes;
};

/* ---- Counting ---- */

static void visit(void *context, const struct tide_series_profile *series, bool is_live)
{
    struct count *count = context;

    count->visited++;
    count->visited_bytes += series->bytes;
    if (!is_live)
        return;
    count->live++;
    count->live_bytes += series->bytes;
    tide__set_sizes_add(&count->sizes, count->tenant, series, series->bytes);
}

static bool has_census(const void *context, const struct head *head)
{
    (void)context;
    return head->signal->admission != NULL;
}

static bool can_flush(const struct tide_ingester *ingester)
{
    return ingester->options.objects != NULL &&
           tide_objects_is_configured(ingester->options.objects) &&
           !tide__stores_are_read_only(ingester);
}

static enum tide_err count_head(struct count *count, struct shard_state *state,
                                const struct head *head, struct tide_arena *arena)
{
    enum tide_err err;

    tide_arena_reset(arena);
    count->tenant = head->tenant;
    count->head.owner_label = tide__state_owner_label(state, head->tenant, arena);
    count->head.seed = tide_hash64(head->tenant, count->head.seed);
    err = head->signal->admission->census(head->data, &count->head);
    count->series_bytes += count->head.series_bytes;
    count->sample_bytes += count->head.sample_bytes;
    count->garbage_bytes += count->head.garbage_bytes;
    count->later_bytes += count->head.later_bytes;
    return err;
}

static enum tide_err count_shard(struct count *count, struct tide_shard *shard,
                                 struct tide_arena *arena)
{
    struct shard_state *state = tide__shard_state(shard);
    struct head_list list;
    enum tide_err err = tide__state_list_heads(state, has_census, NULL, &list);

    /* Series that no flush can take stay like live ones. */
    count->head.live_since_ms =
        can_flush(shard->ingester) ? tide__live_since(shard, state) : INT64_MIN;
    for (size_t i = 0; err == TIDE_OK && i < list.count; i++) {
        count->head.seed = shard->id;
        err = count_head(count, state, list.heads[i], arena);
    }
    tide__head_list_deinit(&list);
    tide__state_unref(state);
    return err;
}

static void add_totals(struct count *count, struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);

    count->replicas++;
    count->is_flushing |= tide__state_summary(state).is_sealed;
    count->leaders += tide__shard_proposes(shard);
    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(shard->ingester, id);
        const struct head_totals totals = tide__state_head_totals(state, id);

        if (signal != NULL && signal->admission != NULL)
            count->series += totals.series;
        else if (can_flush(shard->ingester))
            count->bulk_bytes += totals.bytes;
    }
    tide__state_unref(state);
}

static enum tide_err count_node(struct count *count, struct tide_ingester *ingester)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_OK;

    count->head = (struct tide_head_census){
        .stride = 1, .arena = tide_arena_new(0), .visit = visit, .context = count};
    if (arena == NULL || count->head.arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);

        if (shard == NULL)
            continue;
        add_totals(count, shard);
        tide__shard_release(shard);
    }
    /* With a power of two, the same series are visited until their number has doubled. */
    while (count->series / count->head.stride > VISITED_MAX)
        count->head.stride *= 2;
    for (uint32_t id = 0; err == TIDE_OK && id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);

        if (shard == NULL)
            continue;
        err = count_shard(count, shard, arena);
        tide__shard_release(shard);
    }
    tide_arena_free(count->head.arena);
    tide_arena_free(arena);
    return err;
}

/* ---- Results ---- */

/* Adds a value, and returns the least of the last one to two periods. */
static uint64_t low_water_add(struct low_water *low, int64_t period_ms, int64_t now_ms,
                              uint64_t bytes)
{
    const int64_t periods = low->began_ms == 0 ? 2 : (now_ms - low->began_ms) / period_ms;

    if (periods > 0)
        *low = (struct low_water){now_ms, bytes, periods == 1 ? low->bytes : UINT64_MAX};
    low->bytes = tide_min_u64(low->bytes, bytes);
    return tide_min_u64(low->bytes, low->before_bytes);
}

/* Sets what the process has lately pinned beside its heads. */
static void observe_overhead(struct census_state *state, const struct room_facts *facts,
                             uint64_t head_bytes, bool is_flushing, struct census *census)
{
    const struct tide_memory_decision *memory = &facts->memory;
    /* A limit of address space shows only in the percentage. */
    const uint64_t used =
        tide_max_u64(memory->pinned_bytes, memory->write_limit_bytes * memory->percent / 100);
    /* The measurement lags behind heads that grow, so those of the last census may fit it better.
     */
    const bool follows =
        state->measured_ms != 0 && facts->now_ms - state->measured_ms < RECENT_PERIOD_MS / 2;
    const uint64_t bytes =
        tide_excess_u64(used, follows ? tide_min_u64(head_bytes, state->head_bytes) : head_bytes);

    /* What has come since the last census may soon pass, however long ago that was. */
    if (facts->now_ms - state->measured_ms >= OVERHEAD_PERIOD_MS || state->measured_ms == 0)
        state->overhead = (struct low_water){
            facts->now_ms, bytes,
            memory->pressure < TIDE_PRESSURE_MODERATE ? bytes : state->overhead.bytes};
    const uint64_t settled_bytes =
        tide_min_u64(state->overhead.bytes, state->overhead.before_bytes);

    state->head_bytes = head_bytes;
    state->measured_ms = facts->now_ms;
    /* A flush can outlast the periods, and its memory would then refuse series that fit. */
    census->overhead_bytes =
        low_water_add(&state->overhead, OVERHEAD_PERIOD_MS, facts->now_ms,
                      is_flushing ? tide_min_u64(bytes, settled_bytes) : bytes);
    census->rise_bytes = tide_excess_u64(
        low_water_add(&state->recent_overhead, RECENT_PERIOD_MS, facts->now_ms, bytes),
        census->overhead_bytes);
}

/* Scales the visited series to all. */
static struct census result_of(struct count *count, struct tide_ingester *ingester,
                               const struct room_facts *facts)
{
    const double scale = (double)(count->series_bytes + count->later_bytes) /
                         (double)tide_max_u64(count->visited_bytes, 1);
    const uint64_t sample_bytes = can_flush(ingester) ? count->sample_bytes : 0;
    const uint64_t head_bytes =
        count->series_bytes + sample_bytes + count->garbage_bytes + count->bulk_bytes;
    struct census census;

    TIDE_ASSERT(count->live <= count->visited && count->live_bytes <= count->visited_bytes);
    for (size_t row = 0; row < SKETCH_ROWS; row++)
        for (size_t column = 0; column < SKETCH_COLUMNS; column++)
            count->sizes.bytes[row][column] =
                (uint64_t)((double)count->sizes.bytes[row][column] * scale);
    census = (struct census){
        .live_series = count->series * count->live / tide_max_u64(count->visited, 1),
        .live_bytes = (uint64_t)((double)count->live_bytes * scale),
        .ended_bytes = (uint64_t)((double)(count->visited_bytes - count->live_bytes) * scale),
        .sample_bytes = sample_bytes,
        .replicas_per_leader =
            count->leaders == 0 ? 1 : (count->replicas + count->leaders / 2) / count->leaders};
    observe_overhead(&ingester->blocks->census, facts, head_bytes, count->is_flushing, &census);
    return census;
}

/* Without memory for it, the last census stays. */
static void take(struct tide_ingester *ingester, const struct room_facts *facts)
{
    struct count *count = tide_mem_new(sizeof(*count));

    if (count != NULL && count_node(count, ingester) == TIDE_OK) {
        const struct census census = result_of(count, ingester, facts);

        tide__room_update(tide__room_lock(ingester), facts, &census, &count->sizes);
        tide__room_unlock(ingester);
    }
    tide_mem_free(count);
}

/* ---- Whether evicted series are awaited ---- */

void tide__census_note_eviction(struct tide_ingester *ingester)
{
    /* With more room, as in a replay of the log, nobody could take their place. */
    if (tide__memory(ingester).pressure >= TIDE_PRESSURE_HIGH)
        atomic_store_explicit(&ingester->blocks->census.live_evicted_ms, tide_clock_mono_ms(),
                              memory_order_relaxed);
}

/* Returns whether any leader has evicted live series from a replica of this node so lately, by the
 * progress of the senders, that they may still come back. */
static bool awaits_evicted(const struct tide_ingester *ingester, int64_t now_ms)
{
    _Atomic int64_t *evicted_ms = &ingester->blocks->census.live_evicted_ms;
    int64_t seen_ms = atomic_load_explicit(evicted_ms, memory_order_relaxed);

    if (seen_ms == 0)
        return false;
    if (now_ms - tide__senders_behind_ms(ingester, now_ms) - seen_ms < TIDE__ACTIVE_MS)
        return true;
    /* A sender that falls behind later must not renew the wait. */
    atomic_compare_exchange_strong_explicit(evicted_ms, &seen_ms, 0, memory_order_relaxed,
                                            memory_order_relaxed);
    return false;
}

/* ---- When it is taken ---- */

static bool is_due_locked(const struct census_state *state, const struct room_facts *facts)
{
    const int64_t period_ms =
        facts->memory.pressure >= TIDE_PRESSURE_HIGH ? CENSUS_PERIOD_MS : USUAL_MS;

    return !state->is_running && (state->taken_ms == 0 || facts->memory.percent != state->percent ||
                                  facts->now_ms - state->taken_ms >= period_ms);
}

struct room_facts tide__room_facts(const struct tide_ingester *ingester)
{
    const int64_t now_ms = tide_clock_mono_ms();

    return (struct room_facts){.now_ms = now_ms,
                               .memory = tide__memory(ingester),
                               .awaits_evicted = awaits_evicted(ingester, now_ms)};
}

struct series_room *tide__room_lock(struct tide_ingester *ingester)
{
    pthread_mutex_lock(&ingester->blocks->census.lock);
    return &ingester->blocks->census.room;
}

void tide__room_unlock(struct tide_ingester *ingester)
{
    pthread_mutex_unlock(&ingester->blocks->census.lock);
}

struct census tide__census_get(struct tide_ingester *ingester, const struct room_facts *facts)
{
    struct census_state *state = &ingester->blocks->census;
    struct census census;

    pthread_mutex_lock(&state->lock);
    if (is_due_locked(state, facts)) {
        state->is_running = true;
        pthread_mutex_unlock(&state->lock);
        take(ingester, facts);
        pthread_mutex_lock(&state->lock);
        state->is_running = false;
        state->taken_ms = facts->now_ms;
        state->percent = facts->memory.percent;
    }
    census = state->room.census;
    pthread_mutex_unlock(&state->lock);
    return census;
}

void tide__census_expire(struct tide_ingester *ingester)
{
    pthread_mutex_lock(&ingester->blocks->census.lock);
    ingester->blocks->census.taken_ms = 0;
    pthread_mutex_unlock(&ingester->blocks->census.lock);
}
