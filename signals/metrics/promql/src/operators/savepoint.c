#include "savepoint_private.h"

#include "stats/stats_private.h"

#include "tide/base/arena.h"
#include "tide/base/mem.h"

static uint32_t counted_nodes(const struct tide__stats *stats)
{
    return stats->nodes == NULL ? 0 : stats->node_count;
}

struct tide__savepoint *tide__savepoint_new(const struct tide__execution *x)
{
    return tide_mem_alloc(sizeof(struct tide__savepoint) +
                          counted_nodes(x->eval->stats) * sizeof(struct tide_node_stats));
}

void tide__savepoint_take(struct tide__savepoint *p, const struct tide__execution *x)
{
    const struct tide__eval *eval = x->eval;

    p->arena = tide_arena_mark(eval->memory.arena);
    for (unsigned slot = 0; slot < eval->slot_count; slot++)
        p->slot_arenas[slot] = eval->slot_memory[slot].arena == NULL
                                   ? NULL
                                   : tide_arena_mark(eval->slot_memory[slot].arena);
    p->sets = x->storage->sets;
    p->kept = x->kept;
    p->sample_stats = eval->stats->samples;
    tide_copy(p->nodes, eval->stats->nodes, counted_nodes(eval->stats) * sizeof(*p->nodes));
    p->series = atomic_load(&eval->limits->series);
    p->samples = atomic_load(&eval->limits->samples);
}

static void rewind_arena(struct tide_query_memory *memory, const void *mark)
{
    tide_arena_rewind(memory->arena, mark);
    tide_query_memory_release(memory, 0);
}

void tide__savepoint_free_since(const struct tide__savepoint *p, struct tide__execution *x)
{
    struct tide__eval *eval = x->eval;

    tide__kept_drop(x, p->kept);
    tide__storage_drop(x->storage, p->sets);
    rewind_arena(&eval->memory, p->arena);
    for (unsigned slot = 0; slot < eval->slot_count; slot++)
        if (eval->slot_memory[slot].arena != NULL)
            rewind_arena(&eval->slot_memory[slot], p->slot_arenas[slot]);
}

void tide__savepoint_roll_back(const struct tide__savepoint *p, struct tide__execution *x)
{
    struct tide__eval *eval = x->eval;

    tide__savepoint_free_since(p, x);
    tide__sample_stats_forget(eval, p->sample_stats);
    for (uint32_t id = 0; id < counted_nodes(eval->stats); id++) {
        const int64_t own_ns = eval->stats->nodes[id].own_ns;

        eval->stats->nodes[id] = p->nodes[id];
        eval->stats->nodes[id].own_ns = own_ns;
    }
    atomic_store(&eval->limits->series, p->series);
    atomic_store(&eval->limits->samples, p->samples);
    atomic_store(&eval->limits->refused_bytes, 0);
    eval->diag.text[0] = '\0';
}
