#include "deferred_match_private.h"

#include "set_private.h"

#include "tide/base/clock.h"

/* How long regular expressions may work before the lock is released. */
#define HOLD_NS 1000000
/* Bytes of text matched between two readings of the clock. */
#define LOOK_BYTES 1024u

enum verdict { UNKNOWN, NO, YES };

/* The known results for the values of one matcher's label. */
struct tide__doubt {
    const struct tide__name *name;
    uint8_t *verdicts; /* Indexed by value id. */
    size_t verdict_count;
    uint32_t *noted; /* Ids of values that have not been matched yet. */
    size_t noted_count, noted_capacity;
};

enum tide_err tide__doubts_init(struct tide__doubts *doubts, const struct tide_index *index,
                                const struct tide_matcher *matchers, size_t count)
{
    *doubts = (struct tide__doubts){.index = index, .matchers = matchers, .count = count};
    doubts->items = tide_mem_array(count + 1, sizeof(*doubts->items));
    return doubts->items == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__doubts_deinit(struct tide__doubts *doubts, struct tide_query_limits *limits)
{
    for (size_t i = 0; doubts->items != NULL && i < doubts->count; i++) {
        tide__uncharge(limits, doubts->items[i].verdict_count);
        tide_mem_free(doubts->items[i].verdicts);
        tide_mem_free(doubts->items[i].noted);
    }
    tide_mem_free(doubts->items);
}

void tide__doubts_begin(struct tide__doubts *doubts)
{
    doubts->until_ns = tide_clock_mono_ns() + HOLD_NS;
    doubts->bytes = 0;
    doubts->late = false;
}

static bool is_late(struct tide__doubts *doubts, size_t text_bytes)
{
    doubts->bytes += text_bytes;
    if (!doubts->late && doubts->bytes >= LOOK_BYTES) {
        doubts->bytes = 0;
        doubts->late = tide_clock_mono_ns() >= doubts->until_ns;
    }
    return doubts->late;
}

bool tide__doubts_match(struct tide__doubts *doubts, const struct tide_matcher *matcher,
                        const struct tide__name *name, uint32_t value)
{
    const struct tide_slice text = tide__value_text(&doubts->index->symbols, name, value);
    struct tide__doubt *doubt = &doubts->items[matcher - doubts->matchers];
    void *noted = doubt->noted;

    if (matcher->kind != TIDE_MATCH_REGEX)
        return tide_matcher_match(matcher, text);
    if (value < doubt->verdict_count && doubt->verdicts[value] != UNKNOWN)
        return doubt->verdicts[value] == YES;
    if (!is_late(doubts, text.len + sizeof(text)))
        return tide_matcher_match(matcher, text);
    if (doubts->err == TIDE_OK)
        doubts->err = tide_mem_grow(&noted, &doubt->noted_capacity, doubt->noted_count + 1,
                                    sizeof(*doubt->noted));
    doubt->noted = noted;
    doubt->name = name;
    if (doubts->err == TIDE_OK)
        doubt->noted[doubt->noted_count++] = value;
    return false;
}

enum tide_err tide__doubts_check(const struct tide__doubts *doubts)
{
    if (doubts->err != TIDE_OK)
        return doubts->err;
    for (size_t i = 0; doubts->late && i < doubts->count; i++)
        if (doubts->items[i].noted_count > 0)
            return TIDE_END;
    return TIDE_OK;
}

/* Makes room for a verdict on each noted value. */
static enum tide_err make_room(struct tide__doubt *doubt, struct tide_query_limits *limits)
{
    size_t count = doubt->verdict_count;
    uint8_t *verdicts;
    enum tide_err err;

    for (size_t i = 0; i < doubt->noted_count; i++)
        count = doubt->noted[i] < count ? count : (size_t)doubt->noted[i] + 1;
    if (count == doubt->verdict_count)
        return TIDE_OK;
    err = tide_query_charge(limits, (int64_t)(count - doubt->verdict_count));
    if (err != TIDE_OK)
        return err;
    verdicts = tide_mem_realloc(doubt->verdicts, count);
    if (verdicts == NULL) {
        tide__uncharge(limits, count - doubt->verdict_count);
        return TIDE_ERR_NO_MEMORY;
    }
    memset(verdicts + doubt->verdict_count, UNKNOWN, count - doubt->verdict_count);
    doubt->verdicts = verdicts;
    doubt->verdict_count = count;
    return TIDE_OK;
}

static enum tide_err settle(const struct tide__doubts *doubts, size_t matcher,
                            struct tide_query_limits *limits)
{
    struct tide__doubt *doubt = &doubts->items[matcher];
    enum tide_err err = make_room(doubt, limits);

    for (size_t i = 0; err == TIDE_OK && i < doubt->noted_count; i++) {
        const uint32_t id = doubt->noted[i];
        const struct tide_slice text = tide__value_text(&doubts->index->symbols, doubt->name, id);

        doubt->verdicts[id] = tide_matcher_match(&doubts->matchers[matcher], text) ? YES : NO;
        /* Checked after each value, because one may take milliseconds. */
        err = tide_query_check(limits);
    }
    doubt->noted_count = 0;
    return err;
}

enum tide_err tide__doubts_settle(struct tide__doubts *doubts, struct tide_query_limits *limits)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < doubts->count; i++)
        if (doubts->items[i].noted_count > 0)
            err = settle(doubts, i, limits);
    return err;
}
