/* Derives line filters from label filters. If a parser has taken a value from a line, the line
 * contains that value, except where it was escaped or invalid. */
#include "pipeline_private.h"

/* Each costs a pass over the lines, and the first ones leave few. */
#define IMPLIED_MAX 4u
/* A shorter text is in nearly every line. */
#define LITERAL_BYTES_MIN 2u

/* Returns whether json and logfmt make this byte only of itself, or of an escape \u. */
static bool is_verbatim(uint8_t c)
{
    return c > ' ' && c != '"' && c != '\\' && c != '/' && c != '\'';
}

/* Returns the longest part of a literal that a line must contain. */
static struct tide__literal verbatim_part(const struct tide__literal *literal, bool has_escapes)
{
    struct tide__literal part = {.sufficient = true};

    for (size_t start = 0, end = 0; start < literal->text.len; start = ++end) {
        while (end < literal->text.len && (!has_escapes || is_verbatim(literal->text.ptr[end])))
            end++;
        if (end - start > part.text.len) {
            part.text = (struct tide_slice){literal->text.ptr + start, end - start};
            part.folded = start < TIDE__FOLDED_BYTES_MAX ? literal->folded >> start : 0;
        }
    }
    tide__literal_prepare(&part);
    return part;
}

/* Adds the filter that a matcher implies, if there is one. Returns false if there is no memory. */
static bool add_for_matcher(struct tide_logql_pipeline *p, const struct tide_matcher *m,
                            bool has_escapes, struct tide_arena *arena)
{
    struct tide__literal whole = {.text = m->value};
    struct tide_logql_prefilter of_value = {&whole, 1};
    struct tide__implied_filter *implied = &p->implied[p->implied_count];
    struct tide_logql_line_matcher *matcher = tide_arena_new_array(arena, 1, sizeof(*matcher));
    struct tide_logql_line_term *term = tide_arena_new_array(arena, 1, sizeof(*term));
    struct tide__literal *literals;

    if (m->op == TIDE_MATCH_RE && tide__prefilter_of_regex(m->value, arena, &of_value) != TIDE_OK)
        return false;
    literals = tide_arena_new_array(arena, of_value.count + 1, sizeof(*literals));
    if (matcher == NULL || term == NULL || literals == NULL)
        return false;
    for (size_t i = 0; i < of_value.count; i++) {
        literals[i] = verbatim_part(&of_value.literals[i], has_escapes);
        if (literals[i].text.len < LITERAL_BYTES_MIN)
            return true;
    }
    literals[of_value.count] =
        verbatim_part(&(struct tide__literal){.text = TIDE_SLICE("\\u")}, false);
    matcher->prefilter = (struct tide_logql_prefilter){literals, of_value.count + has_escapes};
    term->compiled = matcher;
    *implied = (struct tide__implied_filter){.filter = {.terms = term, .term_count = 1},
                                             .label.text = m->name};
    tide__literal_prepare(&implied->label);
    p->implied_count++;
    return true;
}

static bool add_for_filter(struct tide_logql_pipeline *p, const struct tide_logql_filter *filter,
                           bool has_escapes, struct tide_arena *arena)
{
    if (filter->kind == TIDE_LOGQL_FILTER_AND)
        return add_for_filter(p, filter->lhs, has_escapes, arena) &&
               add_for_filter(p, filter->rhs, has_escapes, arena);
    return p->implied_count == IMPLIED_MAX || !tide__requires_value(filter) ||
           add_for_matcher(p, filter->matcher, has_escapes, arena);
}

bool tide__find_implied_filters(struct tide_logql_pipeline *p, struct tide_arena *arena)
{
    bool is_parsed = false, has_escapes = false;

    p->implied = tide_arena_new_array(arena, IMPLIED_MAX, sizeof(*p->implied));
    for (size_t i = 0; i < p->stage_count && p->implied != NULL; i++) {
        const struct tide_logql_stage *stage = p->stages[i];

        if (tide__changes_line(stage) || stage->kind == TIDE_LOGQL_LABEL_FORMAT)
            break;
        is_parsed = is_parsed || tide__is_parser(stage);
        has_escapes =
            has_escapes || stage->kind == TIDE_LOGQL_JSON || stage->kind == TIDE_LOGQL_LOGFMT;
        if (is_parsed && stage->kind == TIDE_LOGQL_LABEL_FILTER &&
            !add_for_filter(p, stage->label_filter, has_escapes, arena))
            return false;
    }
    return p->implied != NULL;
}

/* Returns whether the name is anywhere in the metadata of the window. */
static bool metadata_may_have(const struct tide_logql_runner *r, const struct tide__literal *name)
{
    const uint32_t *offsets = r->batch.metadata_offsets;
    const uint32_t first = r->rows[0], end = r->rows[r->row_count - 1] + 1;

    return offsets != NULL && offsets[first] < offsets[end] &&
           tide__literal_find(name, (struct tide_slice){r->batch.metadata + offsets[first],
                                                        offsets[end] - offsets[first]}) != SIZE_MAX;
}

void tide__apply_implied_filters(struct tide_logql_runner *r)
{
    for (size_t i = 0; i < r->pipeline->implied_count && r->row_count > 0; i++) {
        const struct tide__implied_filter *implied = &r->pipeline->implied[i];

        if (tide_labels_get(r->batch.stream, implied->label.text).len == 0 &&
            !metadata_may_have(r, &implied->label))
            tide__filter_window(r, &implied->filter);
    }
}
