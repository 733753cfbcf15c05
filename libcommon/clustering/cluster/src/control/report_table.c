/* The reports that the control leader has received: the last one of each node, and when it came.
 */
#include "cluster_time_private.h"
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* Longer than an election takes. */
#define LOST_MS 3000
/* Shorter memory pressure, as from a query or before a flush, moves no replica. */
#define MEMORY_PRESSURE_MS 120000

static void reports_unref_locked(struct tide__shared_report *kept)
{
    if (kept == NULL || --kept->refs > 0)
        return;
    reports_unref_locked(kept->base);
    tide_arena_free(kept->arena);
    tide_mem_free(kept);
}

void tide__reports_drop_locked(struct tide_control *control)
{
    for (uint32_t i = 0; i < TIDE_CLUSTER_NODES_MAX; i++) {
        reports_unref_locked(control->reports[i].kept);
        control->reports[i] = (struct tide__node_report){0};
    }
}

/* Gives a report without shards those of the last report, if that is the one it refers to. Returns
 * whether the report has all shards now. */
static bool complete_locked(struct tide__shared_report *kept, Cluster__Report *report,
                            struct tide__shared_report *last)
{
    if (report->shards_unchanged_since == 0)
        return true;
    if (last == NULL || last->report->number != report->shards_unchanged_since)
        return false;
    kept->base = last->base != NULL ? last->base : last;
    kept->base->refs++;
    report->shards = last->report->shards;
    report->n_shards = last->report->n_shards;
    report->number = report->shards_unchanged_since;
    report->shards_unchanged_since = 0;
    return true;
}

static bool has_fault(const Cluster__Report *report, enum tide_raft_fault fault)
{
    return strcmp(report->fault, tide_raft_fault_name(fault)) == 0;
}

/* Returns the entry for a report that follows `last`, which may be that of another node. */
static struct tide__node_report entry_after(const struct tide__node_report *last,
                                            struct tide__shared_report *kept)
{
    const Cluster__Report *report = kept->report;
    struct tide__node_report entry = {
        .node = report->node, .received_ms = tide_clock_mono_ms(), .kept = kept};
    /* Nothing is known about a longer gap, in which this process may have been halted. */
    const int64_t passed_ms = tide_min_i64(entry.received_ms - last->received_ms, TIDE__ALIVE_MS);

    if (last->node != report->node)
        return entry;
    /* The faults of a node that keeps relapsing add up. A slow network does not count, because it
     * may be that of a whole zone, and new replicas would have to be copied through it. */
    if (has_fault(report, TIDE_RAFT_FAULT_RECOVERING) ||
        has_fault(report, TIDE_RAFT_FAULT_NETWORK_SLOW))
        entry.fault_ms = last->fault_ms;
    else if (report->fault[0] != 0)
        entry.fault_ms = last->fault_ms + passed_ms;
    /* The memory of a replica that has left is freed with a delay, so the timer restarts. */
    if (report->memory_bytes >
            report->memory_limit_bytes / 100 * TIDE_PLACEMENT_MEMORY_PERCENT_MAX &&
        report->n_shards == last->kept->report->n_shards)
        entry.memory_pressure_ms = last->memory_pressure_ms + passed_ms;
    return entry;
}

uint64_t tide__reports_store(struct tide_control *control, Cluster__Report *report,
                             struct tide_arena *arena)
{
    struct tide__shared_report *kept = tide_mem_new(sizeof(*kept));
    struct tide__node_report *slot = NULL;
    uint64_t number = 0;

    if (kept == NULL) {
        tide_arena_free(arena); /* The node reports again soon. */
        return 0;
    }
    *kept = (struct tide__shared_report){.refs = 1, .arena = arena, .report = report};
    pthread_mutex_lock(&control->lock);
    for (uint32_t i = 0; i < TIDE_CLUSTER_NODES_MAX; i++) {
        struct tide__node_report *at = &control->reports[i];

        if (at->node == report->node) {
            slot = at;
            break;
        }
        /* Otherwise use a free slot, or the one of the node that has been silent the longest. */
        if (slot == NULL ||
            (slot->node != 0 && (at->node == 0 || at->received_ms < slot->received_ms)))
            slot = at;
    }
    if (complete_locked(kept, report, slot->node == report->node ? slot->kept : NULL)) {
        struct tide__node_report entry = entry_after(slot, kept);
        const bool was_alive =
            slot->node == report->node && entry.received_ms - slot->received_ms < TIDE__ALIVE_MS;

        number = report->number;
        reports_unref_locked(slot->kept);
        entry.alive_since_ms = was_alive ? slot->alive_since_ms : entry.received_ms;
        *slot = entry;
    } else {
        reports_unref_locked(kept);
    }
    pthread_mutex_unlock(&control->lock);
    return number;
}

static const struct tide__node_report *find_locked(const struct tide_control *control,
                                                   uint32_t node)
{
    for (uint32_t i = 0; i < TIDE_CLUSTER_NODES_MAX; i++)
        if (control->reports[i].node == node)
            return &control->reports[i];
    return NULL;
}

/* Returns whether a node is alive or dead. Its silence counts only from when this node began to
 * lead. */
static struct tide__node_liveness state_locked(const struct tide_control *control,
                                               const struct tide__node_report *report,
                                               int64_t now_ms)
{
    int64_t heard_ms = control->leading_since_ms;
    struct tide__node_liveness out = {0};

    if (report != NULL && report->received_ms > heard_ms)
        heard_ms = report->received_ms;
    out.alive = report != NULL && now_ms - report->received_ms < TIDE__ALIVE_MS;
    out.alive_ms = out.alive ? now_ms - report->alive_since_ms : 0;
    out.dead =
        !out.alive && control->dead_after_ms > 0 && now_ms - heard_ms >= control->dead_after_ms;
    return out;
}

struct tide__node_liveness tide__control_node_liveness(void *context, uint32_t node)
{
    struct tide_control *control = context;
    struct tide__node_liveness out;

    pthread_mutex_lock(&control->lock);
    out = state_locked(control, find_locked(control, node), tide_clock_mono_ms());
    pthread_mutex_unlock(&control->lock);
    return out;
}

int64_t tide__control_cluster_time(struct tide_control *control)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    int64_t clocks_ms[TIDE_CLUSTER_NODES_MAX];
    size_t count = 0, all = 0;

    pthread_mutex_lock(&control->lock);
    for (uint32_t i = 0; map != NULL && tide__control_leads_locked(control) && i < map->node_count;
         i++) {
        const struct tide__node_report *entry = find_locked(control, map->nodes[i].id);
        int64_t age_ms;

        if (map->nodes[i].state == TIDE_NODE_REMOVED)
            continue;
        all++;
        if (entry == NULL)
            continue;
        age_ms = tide_clock_mono_ms() - entry->received_ms;
        if (age_ms < TIDE__ALIVE_MS && tide__clock_is_valid(entry->kept->report->clock_ms))
            clocks_ms[count++] = entry->kept->report->clock_ms + age_ms;
    }
    pthread_mutex_unlock(&control->lock);
    tide_cluster_view_release(control->view, map);
    return tide__cluster_time_vote(clocks_ms, count, all, tide__cluster_view_time(control->view));
}

size_t tide__control_unhealthy_nodes(struct tide_control *control,
                                     uint32_t out[TIDE_CLUSTER_NODES_MAX])
{
    const int64_t now_ms = tide_clock_mono_ms();
    size_t count = 0;

    if (tide_raft_node_fault(control->node) != TIDE_RAFT_FAULT_NONE)
        out[count++] = control->identity.node;
    pthread_mutex_lock(&control->lock);
    for (uint32_t i = 0; tide__control_leads_locked(control) && i < TIDE_CLUSTER_NODES_MAX; i++) {
        const struct tide__node_report *entry = &control->reports[i];

        if (entry->node == 0 || entry->node == control->identity.node ||
            now_ms - entry->received_ms >= TIDE__ALIVE_MS)
            continue;
        if (!has_fault(entry->kept->report, TIDE_RAFT_FAULT_NONE) && count < TIDE_CLUSTER_NODES_MAX)
            out[count++] = entry->node;
    }
    pthread_mutex_unlock(&control->lock);
    return count;
}

bool tide__control_is_new_leader(struct tide_control *control)
{
    bool began;

    pthread_mutex_lock(&control->lock);
    began = tide_clock_mono_ms() - control->leading_since_ms < TIDE__ALIVE_MS;
    pthread_mutex_unlock(&control->lock);
    return began;
}

bool tide__control_lost_quorum(struct tide_control *control)
{
    const uint32_t leader = tide_cluster_view_leader(control->view, TIDE_CLUSTER_CONTROL, NULL);
    const int64_t now_ms = tide_clock_mono_ms();
    bool lost;

    pthread_mutex_lock(&control->lock);
    if (leader != 0 || control->led_ms == 0)
        control->led_ms = now_ms;
    lost = now_ms - control->led_ms > LOST_MS;
    pthread_mutex_unlock(&control->lock);
    return lost;
}

bool tide__reports_known(struct tide_control *control, const struct tide_cluster_map *map,
                         struct tide_placement_node *out, struct tide__shared_report **kept,
                         int64_t *ms_ago)
{
    int64_t now_ms = tide_clock_mono_ms();
    bool known;

    pthread_mutex_lock(&control->lock);
    known =
        tide__control_leads_locked(control) && now_ms - control->leading_since_ms >= TIDE__ALIVE_MS;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide__node_report *report = find_locked(control, map->nodes[i].id);
        struct tide__node_liveness state = state_locked(control, report, now_ms);

        out[i] = (struct tide_placement_node){
            .id = map->nodes[i].id, .alive = state.alive, .dead = state.dead};
        kept[i] = NULL;
        ms_ago[i] = -1;
        if (report != NULL) {
            kept[i] = report->kept;
            kept[i]->refs++;
            out[i].report = kept[i]->report;
            out[i].failed =
                control->dead_after_ms > 0 && report->fault_ms >= control->dead_after_ms;
            out[i].memory_pressure = report->memory_pressure_ms >= MEMORY_PRESSURE_MS;
            ms_ago[i] = now_ms - report->received_ms;
        }
    }
    pthread_mutex_unlock(&control->lock);
    return known;
}

void tide__reports_release(struct tide_control *control, struct tide__shared_report **kept,
                           uint32_t count)
{
    pthread_mutex_lock(&control->lock);
    for (uint32_t i = 0; i < count; i++)
        reports_unref_locked(kept[i]);
    pthread_mutex_unlock(&control->lock);
}
