/* The processes that take part in the cluster. Each registers with every ingester that it watches.
 * All watch the control leader, so it knows all of them. */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <stdio.h>

/* Processes that have just gone; the oldest are forgotten first. */
#define GONE_MAX 1024u

bool tide__has_role(const char *roles, const char *role)
{
    const size_t len = strlen(role);

    for (const char *at = roles; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (strcmp(at, "all") == 0 ||
            (strncmp(at, role, len) == 0 && (at[len] == ',' || at[len] == '\0')))
            return true;
    }
    return false;
}

/* Frees each watcher without a stream that has been gone for silent_ms, or is id. */
static void forget_locked(struct tide_control *control, int64_t silent_ms, uint64_t id)
{
    const int64_t now_ms = tide_clock_mono_ms();
    uint32_t gone = 0;

    for (struct tide__watcher **at = &control->watchers; *at != NULL;) {
        struct tide__watcher *watcher = *at;

        if (watcher->stream != NULL ||
            (watcher->process.message.id != id && watcher->process.message.id != 0 &&
             now_ms - watcher->gone_ms < silent_ms && gone++ < GONE_MAX)) {
            at = &watcher->next;
            continue;
        }
        *at = watcher->next;
        tide_mem_free(watcher);
    }
}

void tide__process_register_locked(struct tide__watcher *watcher, const Cluster__Process *process)
{
    if (process != NULL && tide__process_copy(process, &watcher->process))
        forget_locked(watcher->control, TIDE__FORGET_MS, process->id); /* It has come back. */
}

void tide__processes_forget_locked(struct tide_control *control, int64_t silent_ms)
{
    forget_locked(control, silent_ms, 0);
}

struct list {
    struct tide__process *items;
    size_t count;
};

/* Lists a process once: it may have had several streams, and its latest activity counts. One
 * without an id is a node from the map. */
static void add(struct list *list, const Cluster__Process *process, int64_t silent_ms)
{
    for (size_t i = 0; i < list->count; i++) {
        struct tide__process *listed = &list->items[i];

        if (process->id != 0 ? listed->message.id != process->id
                             : strcmp(listed->address, process->address) != 0)
            continue;
        if (listed->message.silent_ms > (uint64_t)silent_ms &&
            (process->id == 0 || tide__process_copy(process, listed)))
            listed->message.silent_ms = (uint64_t)silent_ms;
        return;
    }
    if (tide__process_copy(process, &list->items[list->count]))
        list->items[list->count++].message.silent_ms = (uint64_t)silent_ms;
}

enum tide_err tide__processes(struct tide_control *control, const struct tide_cluster_map *map,
                              struct tide__process **out, size_t *count)
{
    const int64_t now_ms = tide_clock_mono_ms();
    size_t room = 1 + map->node_count;
    struct list list = {0};
    struct tide__process own;

    tide__cluster_view_describe(control->view, &own);
    pthread_mutex_lock(&control->watch_lock);
    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        room++;
    list.items = tide_mem_array(room, sizeof(*list.items));
    if (list.items != NULL) {
        if (own.message.id != 0)
            add(&list, &own.message, 0); /* It does not watch itself. */
        for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
            if (w->process.message.id != 0)
                add(&list, &w->process.message, w->stream != NULL ? 0 : now_ms - w->gone_ms);
    }
    pthread_mutex_unlock(&control->watch_lock);
    for (uint32_t i = 0; i < map->node_count && list.items != NULL; i++) {
        Cluster__Process node;

        cluster__process__init(&node);
        node.roles = (char *)(uintptr_t) "ingester";
        node.address = map->nodes[i].address;
        node.level = map->nodes[i].level;
        if (map->nodes[i].state != TIDE_NODE_REMOVED)
            add(&list, &node, TIDE__FORGET_MS);
    }
    *out = list.items;
    *count = list.count;
    return list.items == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
