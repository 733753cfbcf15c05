#include "tide/signal/query_memory.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

#include <stdckdint.h>

/* Memory is charged ahead in multiples of this, because all threads share the counters of a query.
 */
#define CHARGE_BYTES ((uint64_t)16 << 10)
/* More is refused even without a limit, so that no sum overflows. */
#define BYTES_MAX (SIZE_MAX / 4)

struct tide_query_block {
    struct tide_query_block *next;
    max_align_t items[];
};

/* ---- The counters of queries and budgets. They are relaxed, because they order nothing. ---- */

static void raise_peak(_Atomic uint64_t *peak, uint64_t value)
{
    uint64_t seen = atomic_load_explicit(peak, memory_order_relaxed);

    while (seen < value && !atomic_compare_exchange_weak_explicit(
                               peak, &seen, value, memory_order_relaxed, memory_order_relaxed)) {
    }
}

/* Adds amount to *held, and sets *after to the sum. Returns false, and adds nothing, if that would
 * exceed max (0: no limit). */
static bool charge(_Atomic uint64_t *held, uint64_t max, uint64_t amount, uint64_t *after)
{
    uint64_t before = atomic_load_explicit(held, memory_order_relaxed);

    do {
        /* Subtracts, because the sum could overflow. */
        if (max != 0 && (before > max || amount > max - before))
            return false;
    } while (!atomic_compare_exchange_weak_explicit(held, &before, before + amount,
                                                    memory_order_relaxed, memory_order_relaxed));
    *after = before + amount;
    return true;
}

static void give_back(_Atomic uint64_t *held, uint64_t amount)
{
    uint64_t before = atomic_fetch_sub_explicit(held, amount, memory_order_relaxed);

    TIDE_ASSERT(before >= amount);
    (void)before;
}

/* Gives amount back to the budgets from `from` up to, but not including, `to`. NULL: to all
 * above. */
static void budgets_give_back(struct tide_query_budget *from, const struct tide_query_budget *to,
                              uint64_t amount)
{
    for (; from != to; from = from->above)
        give_back(&from->memory_bytes, amount);
}

static bool budgets_charge(struct tide_query_budget *budget, uint64_t amount)
{
    uint64_t after;

    for (struct tide_query_budget *b = budget; b != NULL; b = b->above) {
        const uint64_t max = atomic_load_explicit(&b->memory_bytes_max, memory_order_relaxed);

        if (!charge(&b->memory_bytes, max, amount, &after)) {
            budgets_give_back(budget, b, amount);
            return false;
        }
    }
    return true;
}

/* Records a refusal. The verdict is TIDE_MEMORY_GRANTED if a configured limit is the cause. */
static enum tide_err refuse(struct tide_query_limits *limits, uint64_t amount,
                            enum tide_memory_verdict verdict)
{
    uint64_t all = limits->budget == NULL
                       ? 0
                       : atomic_load_explicit(&limits->budget->memory_bytes, memory_order_relaxed);

    atomic_store_explicit(&limits->refused_bytes, amount, memory_order_relaxed);
    atomic_store_explicit(&limits->refused_budget_bytes, all, memory_order_relaxed);
    atomic_store_explicit(&limits->refused_verdict, (int)verdict, memory_order_relaxed);
    return TIDE_ERR_LIMIT;
}

/* Reserves a charge from the process. limits->memory_bytes includes it already. */
static enum tide_memory_verdict process_reserve(const struct tide_query_limits *limits,
                                                uint64_t amount)
{
    const struct tide_memory_consumer *consumer = limits->consumer;
    const enum tide_memory_verdict verdict =
        consumer == NULL ? TIDE_MEMORY_GRANTED : tide_memory_reserve(limits->consumer, amount);

    /* The rules of a ruler share a consumer. One that has the smaller part of it is not to blame.
     */
    if (verdict == TIDE_MEMORY_TOO_LARGE && consumer->priority == TIDE_MEMORY_RULE &&
        atomic_load(&limits->memory_bytes) < atomic_load(&consumer->bytes) / 2)
        return TIDE_MEMORY_EXHAUSTED;
    return verdict;
}

static enum tide_err query_charge(struct tide_query_limits *limits, uint64_t amount)
{
    enum tide_memory_verdict verdict;
    uint64_t after;

    if (limits == NULL)
        return TIDE_OK;
    if (!charge(&limits->memory_bytes, limits->memory_bytes_max, amount, &after))
        return refuse(limits, amount, TIDE_MEMORY_GRANTED);
    if (!budgets_charge(limits->budget, amount)) {
        give_back(&limits->memory_bytes, amount);
        return refuse(limits, amount, TIDE_MEMORY_GRANTED);
    }
    verdict = process_reserve(limits, amount);
    if (verdict != TIDE_MEMORY_GRANTED) {
        give_back(&limits->memory_bytes, amount);
        budgets_give_back(limits->budget, NULL, amount);
        return refuse(limits, amount, verdict);
    }
    raise_peak(&limits->memory_peak_bytes, after);
    return TIDE_OK;
}

static void query_give_back(struct tide_query_limits *limits, uint64_t amount)
{
    if (limits == NULL || amount == 0)
        return;
    give_back(&limits->memory_bytes, amount);
    budgets_give_back(limits->budget, NULL, amount);
    if (limits->consumer != NULL)
        tide_memory_release(limits->consumer, amount);
}

void tide_query_memory_release_all(struct tide_query_limits *limits)
{
    query_give_back(limits, atomic_load_explicit(&limits->memory_bytes, memory_order_relaxed));
}

/* ---- Errors ---- */

/* Returns why the process has made a query fail with err, or TIDE_MEMORY_GRANTED if it has not. */
static enum tide_memory_verdict verdict_of(const struct tide_query_limits *limits,
                                           enum tide_err err)
{
    /* These are the errors into which callers turn a refused charge. */
    const bool is_refusal =
        err == TIDE_ERR_LIMIT || err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_TOO_LARGE;

    if (err == TIDE_OK || limits->consumer == NULL)
        return TIDE_MEMORY_GRANTED;
    if (tide_memory_verdict(limits->consumer) != TIDE_MEMORY_GRANTED)
        return tide_memory_verdict(limits->consumer);
    if (is_refusal && atomic_load(&limits->refused_bytes) > 0)
        return (enum tide_memory_verdict)atomic_load(&limits->refused_verdict);
    return TIDE_MEMORY_GRANTED;
}

static double mib(uint64_t bytes)
{
    return (double)bytes / (1 << 20);
}

enum tide_err tide_query_memory_explain(const struct tide_query_limits *limits, enum tide_err err,
                                        const char *process, struct tide_diag *diag)
{
    const enum tide_memory_verdict verdict = verdict_of(limits, err);
    struct tide_memory_stats stats;

    if (verdict == TIDE_MEMORY_GRANTED)
        return err;
    stats = tide_memory_budget_stats();
    if (diag != NULL)
        diag->text[0] = '\0';
    if (verdict == TIDE_MEMORY_EXHAUSTED)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "%s has no memory for queries: %.0f MiB of %.0f are in use", process,
                             mib(stats.resident_bytes), mib(stats.capacity_bytes));
    return tide_diag_err(diag, TIDE_ERR_EXECUTION,
                         "%s has too little memory for this query: it asked for %.1f MiB, and the "
                         "process needs %.0f MiB of %.0f for other purposes than queries. Select "
                         "fewer series, or add memory",
                         process, mib(limits->memory_peak_bytes + limits->consumer->asked_bytes),
                         mib(stats.pinned_bytes), mib(stats.capacity_bytes));
}

/* ---- Accounts ---- */

enum tide_err tide_query_memory_init(struct tide_query_memory *memory,
                                     struct tide_query_limits *limits)
{
    *memory = (struct tide_query_memory){
        .limits = limits, .arena = tide_arena_new(0), .charges_ahead = true};
    return memory->arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide_query_memory_deinit(struct tide_query_memory *memory)
{
    const struct tide_query_memory old = *memory;

    *memory = (struct tide_query_memory){.limits = old.limits};
    tide_arena_free(old.arena);
    for (struct tide_query_block *block = old.blocks, *next; block != NULL; block = next) {
        next = block->next;
        tide_mem_free(block);
    }
    query_give_back(old.limits, old.charged);
}

static uint64_t used_bytes(const struct tide_query_memory *memory)
{
    return memory->heap_bytes + (memory->arena == NULL ? 0 : tide_arena_bytes(memory->arena));
}

/* Lowers the charge to about `needed`. */
static void trim(struct tide_query_memory *memory, uint64_t needed)
{
    const uint64_t ahead = memory->charges_ahead ? CHARGE_BYTES : 0;

    if (memory->charged > needed + 2 * ahead) {
        query_give_back(memory->limits, memory->charged - needed - ahead);
        memory->charged = needed + ahead;
    }
}

/* Makes the charge cover `used` bytes, and `more`. */
static inline enum tide_err reserve(struct tide_query_memory *memory, uint64_t used, uint64_t more)
{
    uint64_t bytes;
    enum tide_err err;

    if (more > BYTES_MAX)
        return memory->limits == NULL ? TIDE_ERR_LIMIT
                                      : refuse(memory->limits, more, TIDE_MEMORY_GRANTED);
    if (used + more <= memory->charged) {
        trim(memory, used + more);
        return TIDE_OK;
    }
    bytes = used + more - memory->charged;
    if (memory->charges_ahead)
        bytes = (bytes + CHARGE_BYTES - 1) / CHARGE_BYTES * CHARGE_BYTES;
    err = query_charge(memory->limits, bytes);
    if (err == TIDE_OK)
        memory->charged += bytes;
    return err;
}

enum tide_err tide_query_memory_charge(struct tide_query_memory *memory, uint64_t bytes)
{
    const enum tide_err err = reserve(memory, used_bytes(memory), bytes);

    if (err == TIDE_OK)
        memory->heap_bytes += bytes;
    return err;
}

enum tide_err tide_query_memory_hold(struct tide_query_memory *memory, uint64_t bytes)
{
    const enum tide_err err = reserve(memory, used_bytes(memory) - memory->heap_bytes, bytes);

    TIDE_ASSERT(memory->blocks == NULL);
    if (err == TIDE_OK)
        memory->heap_bytes = bytes;
    return err;
}

void tide_query_memory_release(struct tide_query_memory *memory, uint64_t bytes)
{
    TIDE_ASSERT(bytes <= memory->heap_bytes);
    memory->heap_bytes -= bytes;
    trim(memory, used_bytes(memory));
}

/* Returns SIZE_MAX, which is always refused, if the product overflows. */
static size_t array_bytes(size_t count, size_t bytes_each)
{
    size_t bytes;

    return ckd_mul(&bytes, count, bytes_each) ? SIZE_MAX : bytes;
}

static void *block_new(struct tide_query_memory *memory, void *(*allocate)(size_t bytes),
                       size_t bytes, enum tide_err *err)
{
    struct tide_query_block *block;

    if (*err == TIDE_OK)
        *err = tide_query_memory_charge(memory, bytes);
    if (*err != TIDE_OK)
        return NULL;
    block = allocate(sizeof(*block) + bytes);
    if (block == NULL) {
        tide_query_memory_release(memory, bytes);
        *err = TIDE_ERR_NO_MEMORY;
        return NULL;
    }
    block->next = memory->blocks;
    memory->blocks = block;
    return block->items;
}

void *tide_query_memory_alloc(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err)
{
    return block_new(memory, tide_mem_alloc, array_bytes(count, bytes_each), err);
}

void *tide_query_memory_calloc(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                               enum tide_err *err)
{
    return block_new(memory, tide_mem_new, array_bytes(count, bytes_each), err);
}

void *tide_query_memory_array(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err)
{
    void *array;

    if (*err == TIDE_OK)
        *err = reserve(memory, used_bytes(memory), array_bytes(count, bytes_each));
    if (*err != TIDE_OK)
        return NULL;
    array = tide_arena_new_array(memory->arena, count, bytes_each);
    *err = array == NULL ? TIDE_ERR_NO_MEMORY : tide_query_memory_charge(memory, 0);
    return *err == TIDE_OK ? array : NULL;
}

enum tide_err tide_query_memory_grow(struct tide_query_memory *memory, void **array,
                                     size_t *capacity, size_t count, size_t item_bytes)
{
    const size_t wanted = count > 2 * *capacity ? count : 2 * *capacity;
    const uint64_t more = array_bytes(wanted - *capacity, item_bytes);
    void *grown;
    enum tide_err err;

    if (count <= *capacity)
        return TIDE_OK;
    err = tide_query_memory_charge(memory, more);
    if (err != TIDE_OK)
        return err;
    grown = tide_mem_realloc(*array, wanted * item_bytes);
    if (grown == NULL) {
        tide_query_memory_release(memory, more);
        return TIDE_ERR_NO_MEMORY;
    }
    *array = grown;
    *capacity = wanted;
    return TIDE_OK;
}

void *tide_query_memory_entry(struct tide_query_memory *memory, struct tide_map *map,
                              struct tide_slice key, size_t entry_bytes, enum tide_err *err)
{
    uint8_t *entry = tide_map_get(map, key);

    *err = TIDE_OK;
    if (entry != NULL)
        return entry;
    *err = tide_query_memory_charge(memory, 2 * sizeof(struct tide_map_node *)); /* Its buckets. */
    entry = tide_query_memory_array(memory, 1, entry_bytes + key.len, err);
    if (entry == NULL)
        return NULL;
    tide_copy(entry + entry_bytes, key.ptr, key.len);
    *err = tide_map_insert(map, (struct tide_map_node *)(void *)entry,
                           (struct tide_slice){entry + entry_bytes, key.len});
    return *err == TIDE_OK ? entry : NULL;
}
