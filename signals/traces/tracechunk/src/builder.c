#include "tide/tracechunk/builder.h"

#include "chunk_private.h"

#include "tide/base/assert.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <stdlib.h>

/* The copy of a resource or of a scope. Its key is the packed form, from which it borrows. */
struct shared {
    struct tide_map_node node;
    union {
        struct tide_span_resource resource;
        struct tide_span_scope scope;
    };
};

struct shared_set {
    struct tide_map map;
    /* The copies of the latest originals, by their addresses. These are only guesses, because the
     * caller may use an address for another content. */
    const struct shared *recent[256];
    const void *originals[256]; /* Their addresses, if these are of the current source. */
};

struct group {
    struct tide_map_node node;
    struct tide_trace_id id;
    size_t span_count;
    size_t next; /* While finishing: the place of its next span. */
};

/* A span before the spans are moved into their order. */
struct place {
    struct group *group;
    const struct tide_span *span;
};

struct tide_traces_builder {
    struct tide_arena *arena; /* Texts, and the entries of the maps. */
    struct shared_set resources, scopes;
    struct tide_map groups;
    struct tide_buf packed;
    struct tide_span *spans;
    struct place *places;
    size_t span_count, span_capacity, place_capacity;
    size_t bytes;
    const struct tide_trace *traces; /* NULL until the builder is finished. */
    size_t trace_count;
    bool has_source;
};

struct tide_traces_builder *tide_traces_builder_new(void)
{
    struct tide_traces_builder *b = tide_mem_new(sizeof(*b));

    if (b != NULL && (b->arena = tide_arena_new(0)) != NULL)
        return b;
    tide_mem_free(b);
    return NULL;
}

static void shared_set_clear(struct shared_set *set)
{
    tide_map_clear(&set->map, NULL);
    memset(set->recent, 0, sizeof(set->recent));
}

void tide_traces_builder_reset(struct tide_traces_builder *b)
{
    shared_set_clear(&b->resources);
    shared_set_clear(&b->scopes);
    tide_map_clear(&b->groups, NULL);
    tide_arena_reuse(b->arena);
    b->span_count = b->bytes = b->trace_count = 0;
    b->traces = NULL;
    b->has_source = false;
}

void tide_traces_builder_free(struct tide_traces_builder *b)
{
    if (b == NULL)
        return;
    tide_traces_builder_reset(b);
    tide_arena_free(b->arena);
    tide_buf_deinit(&b->packed);
    tide_mem_free(b->spans);
    tide_mem_free(b->places);
    tide_mem_free(b);
}

size_t tide_traces_builder_bytes(const struct tide_traces_builder *b)
{
    return b->span_count == 0 ? 0 : b->bytes;
}

/* ---- Adding ---- */

void tide_traces_builder_begin_source(struct tide_traces_builder *b)
{
    memset(b->resources.originals, 0, sizeof(b->resources.originals));
    memset(b->scopes.originals, 0, sizeof(b->scopes.originals));
    b->has_source = true;
}

/* Notes the original for a slot, and returns whether the slot's copy is known to be of it. */
static bool original_note(const struct tide_traces_builder *b, struct shared_set *set,
                          const void *address)
{
    const void **original = &set->originals[tide_address_slot(address)];
    const bool is_known = b->has_source && *original == address;

    *original = address;
    return is_known;
}

/* Returns the entry for b->packed, or NULL if there is no memory. A new one counts as `bytes`. */
static struct shared *shared_get(struct tide_traces_builder *b, struct shared_set *set,
                                 size_t bytes, bool *is_new)
{
    struct shared *shared;
    struct tide_slice key;

    if (b->packed.failed)
        return NULL;
    shared = tide_map_get(&set->map, tide_buf_view(&b->packed));
    *is_new = shared == NULL;
    if (shared != NULL)
        return shared;
    shared = tide_arena_alloc(b->arena, sizeof(*shared));
    key = tide_arena_copy(b->arena, tide_buf_view(&b->packed));
    if (shared == NULL || key.ptr == NULL ||
        tide_map_insert(&set->map, &shared->node, key) != TIDE_OK)
        return NULL;
    b->bytes += bytes;
    return shared;
}

static const struct tide_span_resource *resource_copy(struct tide_traces_builder *b,
                                                      const struct tide_span_resource *from)
{
    const struct shared **recent = &b->resources.recent[tide_address_slot(from)];
    const bool is_known = original_note(b, &b->resources, from);
    struct shared *shared;
    bool is_new;

    if (*recent != NULL &&
        (is_known || tide_span_resource_compare(&(*recent)->resource, from) == 0))
        return &(*recent)->resource;
    tide_buf_reset(&b->packed);
    tide__resource_pack(&b->packed, from);
    *recent = shared = shared_get(b, &b->resources, tide_span_resource_bytes(from), &is_new);
    if (shared == NULL)
        return NULL;
    if (is_new)
        (void)tide__resource_unpack(shared->node.key, &shared->resource);
    return &shared->resource;
}

static const struct tide_span_scope *scope_copy(struct tide_traces_builder *b,
                                                const struct tide_span_scope *from)
{
    const struct shared **recent = &b->scopes.recent[tide_address_slot(from)];
    const bool is_known = original_note(b, &b->scopes, from);
    struct shared *shared;
    bool is_new;

    if (*recent != NULL && (is_known || tide_span_scope_compare(&(*recent)->scope, from) == 0))
        return &(*recent)->scope;
    tide_buf_reset(&b->packed);
    tide__scope_pack(&b->packed, from);
    *recent = shared = shared_get(b, &b->scopes, tide_span_scope_bytes(from), &is_new);
    if (shared == NULL)
        return NULL;
    if (is_new)
        (void)tide__scope_unpack(shared->node.key, &shared->scope);
    return &shared->scope;
}

static struct group *group_get(struct tide_traces_builder *b, struct tide_trace_id id)
{
    struct group *group = b->span_count > 0 ? b->places[b->span_count - 1].group : NULL;

    if (group != NULL && tide_trace_id_eq(group->id, id))
        return group;
    group = tide_map_get(&b->groups, TIDE_MAP_KEY(id));
    if (group != NULL)
        return group;
    group = tide_arena_alloc(b->arena, sizeof(*group));
    if (group == NULL)
        return NULL;
    *group = (struct group){.id = id};
    return tide_map_insert(&b->groups, &group->node, TIDE_MAP_KEY(group->id)) == TIDE_OK ? group
                                                                                         : NULL;
}

enum tide_err tide_traces_builder_add(struct tide_traces_builder *b, struct tide_trace_id id,
                                      const struct tide_span *from)
{
    const size_t bytes = tide_span_bytes(from), count = b->span_count + 1;
    uint8_t *texts = tide_arena_alloc(b->arena, bytes - TIDE_SPAN_OVERHEAD_BYTES);
    struct tide_span *span;
    struct group *group;

    TIDE_ASSERT_SLOW(b->traces == NULL); /* A finished builder would lose the span. */
    if (texts == NULL ||
        tide_mem_grow((void **)&b->spans, &b->span_capacity, count, sizeof(*span)) != TIDE_OK ||
        tide_mem_grow((void **)&b->places, &b->place_capacity, count, sizeof(*b->places)) !=
            TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    span = &b->spans[b->span_count];
    *span = *from;
    span->resource = resource_copy(b, from->resource);
    span->scope = scope_copy(b, from->scope);
    if (span->resource == NULL || span->scope == NULL || (group = group_get(b, id)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    span->name = tide_slice_copy_to(&texts, span->name);
    span->attributes = tide_slice_copy_to(&texts, span->attributes);
    span->events = tide_slice_copy_to(&texts, span->events);
    span->links = tide_slice_copy_to(&texts, span->links);
    span->status_message = tide_slice_copy_to(&texts, span->status_message);
    span->trace_state = tide_slice_copy_to(&texts, span->trace_state);
    group->span_count++;
    b->places[b->span_count++].group = group;
    b->bytes += bytes;
    return TIDE_OK;
}

/* ---- Finishing ---- */

static int places_compare(const void *a, const void *b)
{
    return tide_span_compare(((const struct place *)a)->span, ((const struct place *)b)->span);
}

static int traces_compare(const void *a, const void *b)
{
    const struct tide_trace *x = a, *y = b;

    if (x->spans[0].start_ns != y->spans[0].start_ns)
        return x->spans[0].start_ns < y->spans[0].start_ns ? -1 : 1;
    return tide_trace_id_compare(x->id, y->id);
}

/* Sorts the places of a trace, moves those of duplicates to the end, and returns how many others
 * there are. */
static size_t places_sort(struct place *places, size_t count)
{
    size_t kept = 1;

    TIDE_ASSERT_SLOW(count > 0); /* A group is created with its first span. */
    while (kept < count && places_compare(&places[kept - 1], &places[kept]) < 0)
        kept++;
    if (kept == count)
        return count;
    qsort(places, count, sizeof(*places), places_compare);
    kept = 1;
    for (size_t i = 1; i < count; i++) {
        const struct place place = places[i];

        if (places_compare(&places[kept - 1], &place) == 0)
            continue;
        places[i] = places[kept];
        places[kept++] = place;
    }
    return kept;
}

/* Moves each span to the index of its place, by following the cycles of that permutation. */
static void spans_permute(struct tide_span *spans, struct place *places, size_t count)
{
    for (size_t first = 0; first < count; first++) {
        struct tide_span displaced;
        size_t to = first;

        if (places[first].span == &spans[first])
            continue;
        displaced = spans[first];
        while (places[to].span != &spans[first]) {
            const size_t from = (size_t)(places[to].span - spans);

            spans[to] = spans[from];
            places[to].span = &spans[to];
            to = from;
        }
        spans[to] = displaced;
        places[to].span = &spans[to];
    }
}

static enum tide_err traces_make(struct tide_traces_builder *b)
{
    struct tide_trace *traces = tide_arena_new_array(b->arena, b->groups.count, sizeof(*traces));
    size_t end = 0;

    if (traces == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct group, group, &b->groups) {
        group->next = end;
        end += group->span_count;
    }
    /* Each span is in one group, so places are a permutation. */
    TIDE_ASSERT(end == b->span_count);
    for (size_t i = 0; i < b->span_count; i++)
        b->places[b->places[i].group->next++].span = &b->spans[i];
    TIDE_MAP_EACH (struct group, group, &b->groups) {
        const size_t first = group->next - group->span_count;

        traces[b->trace_count++] =
            (struct tide_trace){.id = group->id,
                                .spans = &b->spans[first],
                                .span_count = places_sort(&b->places[first], group->span_count)};
    }
    spans_permute(b->spans, b->places, b->span_count);
    qsort(traces, b->trace_count, sizeof(*traces), traces_compare);
    b->traces = traces;
    return TIDE_OK;
}

enum tide_err tide_traces_builder_finish(struct tide_traces_builder *b,
                                         const struct tide_trace **traces, size_t *count)
{
    const enum tide_err err = b->traces == NULL && b->span_count > 0 ? traces_make(b) : TIDE_OK;

    *traces = b->traces;
    *count = b->trace_count;
    return err;
}
