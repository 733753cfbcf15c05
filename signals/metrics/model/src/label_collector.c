#include "tide/model/label_collector.h"

#include "tide/base/compare.h"
#include "tide/base/mem.h"

enum state { NEW, NOTED, GIVEN };

void tide_label_collector_deinit(struct tide_label_collector *collector)
{
    tide_symbols_deinit(&collector->seen);
    tide_buf_deinit(&collector->states);
    tide_query_memory_deinit(&collector->memory);
}

/* Returns the state of a text, or NULL after a failure. */
static uint8_t *state_of(struct tide_label_collector *collector, struct tide_slice text)
{
    uint32_t number = collector->guess;

    if (collector->err != TIDE_OK)
        return NULL;
    if (number >= collector->states.len ||
        !tide_slice_eq(tide_symbols_text(&collector->seen, number), text))
        collector->err = tide_symbols_add(&collector->seen, text, &number);
    if (collector->err == TIDE_OK && number == collector->states.len) {
        tide_buf_byte(&collector->states, NEW);
        collector->err = tide_buf_ok(&collector->states);
        if (collector->err == TIDE_OK)
            collector->err =
                tide_query_memory_hold(&collector->memory, tide_symbols_bytes(&collector->seen) +
                                                               collector->states.capacity);
    }
    collector->guess = number + 1;
    return collector->err == TIDE_OK ? &collector->states.ptr[number] : NULL;
}

bool tide_label_collector_emit(void *context, struct tide_slice text)
{
    struct tide_label_collector *collector = context;
    uint8_t *state = state_of(collector, text);

    if (state == NULL)
        return false;
    if (*state != GIVEN) {
        if (*state == NOTED && collector->open > 0)
            collector->open--;
        *state = GIVEN;
        collector->stopped = collector->stopped ||
                             !collector->sink(collector->sink_context, text) ||
                             collector->seen.count == collector->text_limit;
    }
    return !collector->stopped;
}

bool tide_label_collector_add_candidate(void *context, struct tide_slice text)
{
    struct tide_label_collector *collector = context;
    uint8_t *state = state_of(collector, text);

    if (state == NULL)
        return false;
    if (*state != GIVEN) {
        *state = NOTED;
        collector->open++;
    }
    return true;
}

bool tide_label_collector_has_emitted(void *context, struct tide_slice text)
{
    const struct tide_label_collector *collector = context;
    uint32_t number;

    return tide_symbols_find(&collector->seen, text, &number) && number < collector->states.len &&
           collector->states.ptr[number] == GIVEN;
}

enum tide_err tide_label_collector_narrow(const struct tide_label_collector *collector,
                                          struct tide_slice name, struct tide_arena *arena,
                                          struct tide_select *select)
{
    struct tide_matcher *matchers =
        tide_arena_new_array(arena, select->matcher_count + 1, sizeof(*matchers));
    struct tide_slice *values = tide_arena_new_array(arena, collector->seen.count, sizeof(*values));
    size_t count = 0;

    if (matchers == NULL || (values == NULL && collector->seen.count > 0))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < collector->seen.count; i++)
        if (collector->states.ptr[i] == NOTED)
            values[count++] = tide_symbols_text(&collector->seen, i);
    tide_sort(values, count, sizeof(*values), tide_compare_slices);
    tide_copy(matchers, select->matchers, select->matcher_count * sizeof(*matchers));
    matchers[select->matcher_count++] = (struct tide_matcher){.op = TIDE_MATCH_RE,
                                                              .name = name,
                                                              .kind = TIDE_MATCH_LITERALS,
                                                              .literals = values,
                                                              .literal_count = count};
    select->matchers = matchers;
    return TIDE_OK;
}
