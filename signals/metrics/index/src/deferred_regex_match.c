#include "deferred_regex_match_private.h"

#include "tide/base/clock.h"

/* How long regular expressions may work before the lock is released. */
#define HOLD_NS 1000000
/* Bytes of text matched between two readings of the clock. */
#define CLOCK_CHECK_BYTES 1024u

enum verdict { UNKNOWN, NO, YES };

/* The known results for the values of one matcher's label. */
struct tide__deferred_matcher {
    const struct tide__name *name;
    uint8_t *verdicts; /* Indexed by value id. */
    size_t verdict_count;
    uint32_t *pending; /* Ids of values that have not been matched yet. */
    size_t pending_count, pending_capacity;
};

enum tide_err tide__deferred_init(struct tide__deferred *deferred, const struct tide_index *index,
                                  const struct tide_matcher *matchers, size_t count,
                                  struct tide_query_limits *limits)
{
    *deferred = (struct tide__deferred){
        .index = index, .matchers = matchers, .count = count, .memory.limits = limits};
    deferred->items = tide_mem_array(count + 1, sizeof(*deferred->items));
    return deferred->items == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__deferred_deinit(struct tide__deferred *deferred)
{
    for (size_t i = 0; deferred->items != NULL && i < deferred->count; i++) {
        tide_mem_free(deferred->items[i].verdicts);
        tide_mem_free(deferred->items[i].pending);
    }
    tide_mem_free(deferred->items);
    tide_query_memory_deinit(&deferred->memory);
}

void tide__deferred_begin(struct tide__deferred *deferred)
{
    deferred->until_ns = tide_clock_mono_ns() + HOLD_NS;
    deferred->bytes = 0;
    deferred->expired = false;
}

static bool is_expired(struct tide__deferred *deferred, size_t text_bytes)
{
    deferred->bytes += text_bytes;
    if (!deferred->expired && deferred->bytes >= CLOCK_CHECK_BYTES) {
        deferred->bytes = 0;
        deferred->expired = tide_clock_mono_ns() >= deferred->until_ns;
    }
    return deferred->expired;
}

bool tide__deferred_match(struct tide__deferred *deferred, const struct tide_matcher *matcher,
                          const struct tide__name *name, uint32_t value)
{
    const struct tide_slice text = tide__value_text(&deferred->index->symbols, name, value);
    struct tide__deferred_matcher *item = &deferred->items[matcher - deferred->matchers];
    void *pending = item->pending;

    if (matcher->kind != TIDE_MATCH_REGEX)
        return tide_matcher_match(matcher, text);
    if (value < item->verdict_count && item->verdicts[value] != UNKNOWN)
        return item->verdicts[value] == YES;
    if (!is_expired(deferred, text.len + sizeof(text)))
        return tide_matcher_match(matcher, text);
    if (deferred->err == TIDE_OK)
        deferred->err = tide_mem_grow(&pending, &item->pending_capacity, item->pending_count + 1,
                                      sizeof(*item->pending));
    item->pending = pending;
    item->name = name;
    if (deferred->err == TIDE_OK)
        item->pending[item->pending_count++] = value;
    return false;
}

enum tide_err tide__deferred_check(const struct tide__deferred *deferred)
{
    if (deferred->err != TIDE_OK)
        return deferred->err;
    for (size_t i = 0; deferred->expired && i < deferred->count; i++)
        if (deferred->items[i].pending_count > 0)
            return TIDE_END;
    return TIDE_OK;
}

/* Makes room for the result of each pending value. */
static enum tide_err make_room(struct tide__deferred_matcher *item,
                               struct tide_query_memory *memory)
{
    const size_t before = item->verdict_count;
    size_t count = before;
    enum tide_err err;

    for (size_t i = 0; i < item->pending_count; i++)
        count = item->pending[i] < count ? count : (size_t)item->pending[i] + 1;
    err = tide_query_memory_grow(memory, (void **)&item->verdicts, &item->verdict_count, count, 1);
    if (item->verdict_count > before)
        memset(item->verdicts + before, UNKNOWN, item->verdict_count - before);
    return err;
}

static enum tide_err evaluate(struct tide__deferred *deferred, size_t matcher)
{
    struct tide__deferred_matcher *item = &deferred->items[matcher];
    enum tide_err err = make_room(item, &deferred->memory);

    for (size_t i = 0; err == TIDE_OK && i < item->pending_count; i++) {
        const uint32_t id = item->pending[i];
        const struct tide_slice text = tide__value_text(&deferred->index->symbols, item->name, id);

        item->verdicts[id] = tide_matcher_match(&deferred->matchers[matcher], text) ? YES : NO;
        /* Checked after each value, because one may take milliseconds. */
        err = tide_query_check(deferred->memory.limits);
    }
    item->pending_count = 0;
    return err;
}

enum tide_err tide__deferred_evaluate(struct tide__deferred *deferred)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < deferred->count; i++)
        if (deferred->items[i].pending_count > 0)
            err = evaluate(deferred, i);
    return err;
}
