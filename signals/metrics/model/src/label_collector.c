#include "tide/model/label_collector.h"

#include "tide/base/sort.h"

#include <stdlib.h>

enum state { NEW, NOTED, GIVEN };

void tide_label_collector_deinit(struct tide_label_collector *listing)
{
    tide_symbols_deinit(&listing->seen);
    tide_buf_deinit(&listing->states);
    if (listing->charged > 0)
        (void)!tide_query_charge(listing->limits, -(int64_t)listing->charged);
    listing->charged = 0;
}

/* Charges what the tables have grown by. */
static enum tide_err charge(struct tide_label_collector *listing)
{
    const struct tide_symbols *seen = &listing->seen;
    const uint64_t held = seen->text.capacity + seen->capacity * sizeof(*seen->items) +
                          seen->slot_count * sizeof(*seen->slots) + listing->states.capacity;
    enum tide_err err;

    if (held == listing->charged)
        return TIDE_OK;
    err = tide_query_charge(listing->limits, (int64_t)(held - listing->charged));
    if (err == TIDE_OK)
        listing->charged = held;
    return err;
}

/* Returns the state of a text, or NULL after a failure. */
static uint8_t *state_of(struct tide_label_collector *listing, struct tide_slice text)
{
    uint32_t number = listing->guess;

    if (listing->err != TIDE_OK)
        return NULL;
    if (number >= listing->states.len ||
        !tide_slice_eq(tide_symbols_text(&listing->seen, number), text))
        listing->err = tide_symbols_add(&listing->seen, text, &number);
    if (listing->err == TIDE_OK && number == listing->states.len) {
        tide_buf_byte(&listing->states, NEW);
        listing->err = tide_buf_ok(&listing->states);
        if (listing->err == TIDE_OK)
            listing->err = charge(listing);
    }
    listing->guess = number + 1;
    return listing->err == TIDE_OK ? &listing->states.ptr[number] : NULL;
}

bool tide_label_collector_emit(void *context, struct tide_slice text)
{
    struct tide_label_collector *listing = context;
    uint8_t *state = state_of(listing, text);

    if (state == NULL)
        return false;
    if (*state != GIVEN) {
        if (*state == NOTED && listing->open > 0)
            listing->open--;
        *state = GIVEN;
        listing->stopped = listing->stopped || !listing->sink(listing->sink_context, text);
    }
    return !listing->stopped;
}

bool tide_label_collector_add_candidate(void *context, struct tide_slice text)
{
    struct tide_label_collector *listing = context;
    uint8_t *state = state_of(listing, text);

    if (state == NULL)
        return false;
    if (*state != GIVEN) {
        *state = NOTED;
        listing->open++;
    }
    return true;
}

bool tide_label_collector_has_emitted(void *context, struct tide_slice text)
{
    const struct tide_label_collector *listing = context;
    uint32_t number;

    return tide_symbols_find(&listing->seen, text, &number) && number < listing->states.len &&
           listing->states.ptr[number] == GIVEN;
}

enum tide_err tide_label_collector_narrow(const struct tide_label_collector *listing,
                                          struct tide_slice name, struct tide_arena *arena,
                                          struct tide_select *select)
{
    struct tide_matcher *matchers =
        tide_arena_new_array(arena, select->matcher_count + 1, sizeof(*matchers));
    struct tide_slice *values = tide_arena_new_array(arena, listing->seen.count, sizeof(*values));
    size_t count = 0;

    if (matchers == NULL || (values == NULL && listing->seen.count > 0))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < listing->seen.count; i++)
        if (listing->states.ptr[i] == NOTED)
            values[count++] = tide_symbols_text(&listing->seen, i);
    if (count > 0)
        qsort(values, count, sizeof(*values), tide_slices_compare);
    if (select->matcher_count > 0)
        memcpy(matchers, select->matchers, select->matcher_count * sizeof(*matchers));
    matchers[select->matcher_count++] = (struct tide_matcher){.op = TIDE_MATCH_RE,
                                                              .name = name,
                                                              .kind = TIDE_MATCH_LITERALS,
                                                              .literals = values,
                                                              .literal_count = count};
    select->matchers = matchers;
    return TIDE_OK;
}
