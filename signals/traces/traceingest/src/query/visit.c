/* Goes to each place of a plan once, from the last to the first, so that a trace that belongs to
 * another part is dropped before any of its spans is decoded. */
#include "reader_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

static int by_place_and_id(const void *a, const void *b)
{
    const struct reference *x = a, *y = b;
    const uint64_t x_order = tide__place_order(x->place), y_order = tide__place_order(y->place);

    return x_order != y_order ? (x_order < y_order) - (x_order > y_order)
                              : tide_trace_id_compare(x->id, y->id);
}

/* Looks for the references of the cursor's place in its table, and puts those whose traces stay
 * into reader->found. */
static enum tide_err find_fragments(struct reader *reader, struct reference *references,
                                    size_t count, size_t *found_count)
{
    const struct cursor *cursor = &reader->cursor;
    const bool is_scanned =
        tide__view_scans(reader->shard, cursor->place, cursor->info.min_ns, cursor->info.max_ns);
    struct tide_traces_table table;
    struct tide_trace_fragment fragment;
    enum tide_err err = tide__cursor_table(reader, &table);

    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&reader->found, &reader->found_capacity, count,
                            sizeof(struct reference *));
    for (uint32_t i = 0; err == TIDE_OK && tide_traces_table_next(&table, &fragment); i++) {
        size_t at = 0, high = count;
        struct planned_trace *trace;

        TIDE_SEARCH(at, high, mid, tide_trace_id_compare(references[mid].id, fragment.id) < 0);
        if (at == count || !tide_trace_id_eq(references[at].id, fragment.id) ||
            references[at].fragment != NO_FRAGMENT)
            continue;
        trace = &reader->traces[references[at].trace];
        if (is_scanned && tide__place_order(cursor->place) > trace->owner)
            trace->is_done = true;
        if (trace->is_done)
            continue;
        trace->bytes += fragment.bytes;
        references[at].fragment = i;
        references[at].min_ns = fragment.min_ns;
        references[at].max_ns = fragment.max_ns;
        reader->found[(*found_count)++] = &references[at];
    }
    return err;
}

/* Tests a condition on the found fragments, if one of their traces needs that. */
static enum tide_err test_condition(struct reader *reader, size_t condition, size_t found_count)
{
    const uint32_t bit = UINT32_C(1) << condition;
    bool any = false;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < found_count && !any; i++) {
        const struct planned_trace *trace = &reader->traces[reader->found[i]->trace];

        any = !trace->is_done && (trace->unmet & bit) != 0;
    }
    if (any)
        err = tide__cursor_may_match(reader, condition, &any);
    if (any && err == TIDE_OK)
        err = tide__cursor_match(reader, condition, condition + 1, false, &any);
    for (size_t i = 0; err == TIDE_OK && i < found_count; i++) {
        struct planned_trace *trace = &reader->traces[reader->found[i]->trace];

        if (any && reader->matches[reader->found[i]->fragment])
            trace->unmet &= ~bit;
        else if (trace->place_count == 1)
            trace->is_done = true;
    }
    return err;
}

static enum tide_err emit_single_fragments(struct reader *reader, size_t found_count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < found_count; i++) {
        struct planned_trace *planned = &reader->traces[reader->found[i]->trace];
        struct tide_trace trace;

        if (planned->is_done || planned->place_count > 1)
            continue;
        planned->is_done = true;
        err = tide__cursor_spans(reader, reader->found[i]->fragment, reader->select->hints.columns,
                                 &trace);
        if (err != TIDE_OK)
            return tide__cursor_failure(reader, err);
        if (tide__reader_selects(reader, &trace))
            err = tide__reader_emit(reader, trace);
    }
    return err;
}

static enum tide_err visit_place(struct reader *reader, struct reference *references, size_t count)
{
    size_t found_count = 0;
    enum tide_err err = tide__cursor_move(reader, references[0].place);

    if (err == TIDE_OK)
        err = find_fragments(reader, references, count, &found_count);
    for (size_t i = 0; err == TIDE_OK && i < reader->condition_count; i++)
        err = test_condition(reader, i, found_count);
    return err == TIDE_OK ? emit_single_fragments(reader, found_count)
                          : tide__cursor_failure(reader, err);
}

enum tide_err tide__reader_visit(struct reader *reader)
{
    struct reference *references = reader->references;
    enum tide_err err = TIDE_OK;

    tide_sort(references, reader->reference_count, sizeof(*references), by_place_and_id);
    for (size_t first = 0, end = 0; err == TIDE_OK && first < reader->reference_count;
         first = end) {
        const uint64_t order = tide__place_order(references[first].place);
        bool is_needed = false;

        for (; end < reader->reference_count && tide__place_order(references[end].place) == order;
             end++)
            is_needed = is_needed || !reader->traces[references[end].trace].is_done;
        if (is_needed)
            err = visit_place(reader, &references[first], end - first);
    }
    return err;
}
