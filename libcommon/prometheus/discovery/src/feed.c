/* Finds out which targets have changed.
 *
 * The targets of a configuration come from the groups of one provider. For Kubernetes, they also
 * have labels from groups of other providers, such as the pod behind an endpoint. A feed tracks
 * each group with the ids of the targets that it gave last time, and with the other groups that
 * were looked up for them. When a provider stores or removes a group, the feed marks that group and
 * all that depend on it as dirty.
 *
 * A read computes the targets of the dirty groups again, and compares their ids with the last ones.
 * So a change of one pod costs the labels of the endpoints that have this pod, once, and the reader
 * sees only the targets of the pod itself.
 *
 * The invariant: while a source is_tracked, each of its groups whose targets differ from those that
 * were last reported is dirty. A source stops being tracked if there is no memory to mark a group.
 * The next read then marks all its groups.
 *
 * The lock of the discovery guards all of this. A read holds it for one group at a time, and
 * collects the events in a buffer, because the reader may need much longer for them. */
#include "tide/discovery/feed.h"

#include "provider_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* If the events of one group take more than this, they are delivered with the lock held. */
#define EVENT_BYTES_MAX ((size_t)4 << 20)

/* One item of the configuration, such as a file pattern, or a role in a namespace. */
struct source {
    struct tide__provider_keys keys;
    bool is_tracked;
    struct tide_map groups;                   /* struct tracked_group, by the key of the group. */
    struct tide_map related[TIDE__PROVIDERS]; /* struct related_group, for each other provider. */
    const struct tide_sd_config *config;      /* Valid during a read. */
};

struct tracked_group {
    struct tide_map_node node;
    struct source *source;
    struct tide_list_node in_dirty;
    bool is_dirty;
    uint64_t *ids; /* These are the ids of its targets, sorted. */
    size_t id_count;
    struct dependency *dependencies;
};

/* A group of another provider that was looked up. It need not exist there. */
struct related_group {
    struct tide_map_node node;
    struct tide_map *map;        /* The one that it is in. */
    struct tide_list dependents; /* struct dependency. It is never empty. */
};

struct dependency {
    struct tide_list_node in_related;
    struct related_group *related;
    struct tracked_group *group;
    struct dependency *next; /* The next one belongs to the same tracked group. */
};

struct tide_discovery_feed {
    struct tide_list_node node;
    struct tide_discovery *discovery;
    uint64_t seed; /* It is random, so that nobody can choose labels whose ids collide. */
    struct tide_list dirty;
    size_t dirty_count;
    size_t source_count;
    struct source sources[];
};

/* ---- Dirty groups ---- */

static void mark(struct tide_discovery_feed *feed, struct tracked_group *group)
{
    if (group->is_dirty)
        return;
    group->is_dirty = true;
    tide_list_push_back(&feed->dirty, &group->in_dirty);
    feed->dirty_count++;
}

/* Marks a group, which may be new. Returns false if there is no memory. */
static bool mark_key(struct tide_discovery_feed *feed, struct source *source, struct tide_slice key)
{
    struct tracked_group *group = tide_map_get(&source->groups, key);

    if (group == NULL)
        group = tide_map_add(&source->groups, key, sizeof(*group));
    if (group == NULL)
        return false;
    group->source = source;
    mark(feed, group);
    return true;
}

static void mark_dependents(struct tide_discovery_feed *feed, const struct related_group *related)
{
    if (related == NULL)
        return;
    for (struct tide_list_node *node = related->dependents.first; node != NULL; node = node->next)
        mark(feed, TIDE_CONTAINER_OF(node, struct dependency, in_related)->group);
}

static void mark_in_source(struct tide_discovery_feed *feed, struct source *source,
                           uint64_t provider_key, struct tide_slice key)
{
    if (!source->is_tracked)
        return;
    if (source->keys.of[TIDE__TARGETS] == provider_key)
        source->is_tracked = mark_key(feed, source, key);
    for (size_t i = TIDE__TARGETS + 1; i < TIDE__PROVIDERS; i++)
        if (source->keys.of[i] == provider_key)
            mark_dependents(feed, tide_map_get(&source->related[i], key));
}

void tide__feeds_mark_locked(const struct tide__provider *p, struct tide_slice key)
{
    uint64_t provider_key;

    TIDE_ASSERT(p->node.key.len == sizeof(provider_key));
    memcpy(&provider_key, p->node.key.ptr, sizeof(provider_key));
    for (struct tide_list_node *node = p->discovery->feeds.first; node != NULL; node = node->next) {
        struct tide_discovery_feed *feed =
            TIDE_CONTAINER_OF(node, struct tide_discovery_feed, node);

        for (size_t i = 0; i < feed->source_count; i++)
            mark_in_source(feed, &feed->sources[i], provider_key, key);
    }
}

/* Marks all groups of a source, and tracks it from now on if its providers are ready. Returns false
 * if there is no memory. */
static bool mark_all(struct tide_discovery_feed *feed, struct source *source)
{
    struct tide__visit v = {0};

    source->is_tracked = false;
    TIDE_MAP_EACH (struct tracked_group, group, &source->groups)
        mark(feed, group);
    if (!tide__visit_prepare_locked(feed->discovery, &source->keys, &v))
        return true;
    if (v.providers[TIDE__TARGETS] == NULL) { /* A static list is one group. */
        source->is_tracked = mark_key(feed, source, TIDE_SLICE(""));
        return source->is_tracked;
    }
    TIDE_MAP_EACH (const struct tide__group, group, &v.providers[TIDE__TARGETS]->groups)
        if (!mark_key(feed, source, group->node.key))
            return false;
    source->is_tracked = true;
    return true;
}

/* ---- Dependencies ---- */

/* Returns false if there is no memory. */
static bool dependency_add(struct tracked_group *group, size_t provider, struct tide_slice key)
{
    struct tide_map *map = &group->source->related[provider];
    struct related_group *related = tide_map_get(map, key);
    struct dependency *dependency;

    /* Groups are computed one at a time, so a repeated lookup finds its own dependency last. */
    if (related != NULL &&
        TIDE_CONTAINER_OF(related->dependents.last, struct dependency, in_related)->group == group)
        return true;
    dependency = tide_mem_new(sizeof(*dependency));
    if (dependency != NULL && related == NULL)
        related = tide_map_add(map, key, sizeof(*related));
    if (dependency == NULL || related == NULL) {
        tide_mem_free(dependency);
        return false;
    }
    related->map = map;
    *dependency =
        (struct dependency){.related = related, .group = group, .next = group->dependencies};
    tide_list_push_back(&related->dependents, &dependency->in_related);
    group->dependencies = dependency;
    return true;
}

static void dependencies_clear(struct tracked_group *group)
{
    while (group->dependencies != NULL) {
        struct dependency *dependency = group->dependencies;
        struct related_group *related = dependency->related;

        group->dependencies = dependency->next;
        tide_list_remove(&related->dependents, &dependency->in_related);
        tide_mem_free(dependency);
        if (related->dependents.first == NULL) {
            tide_map_remove(related->map, &related->node);
            tide_mem_free(related);
        }
    }
}

static void group_free(void *entry)
{
    struct tracked_group *group = entry;

    dependencies_clear(group);
    tide_mem_free(group->ids);
    tide_mem_free(group);
}

/* ---- Reading ---- */

struct reading {
    struct tide_discovery_feed *feed;
    bool with_unchanged;
    tide_target_event_visitor visit;
    void *context;
    struct tide_arena *join_arena, *event_arena;
    struct tide_buf events;  /* For each: whether it is unchanged, the id, the packed labels. */
    struct tide_buf removed; /* Ids. */

    /* For the group that is being computed. */
    struct tracked_group *group;
    /* At the first of each run of equal ids in group->ids: how many of them were found again. */
    uint32_t *found_counts;
    uint64_t *ids;
    size_t id_count, id_capacity;
};

static enum tide_err deliver_events(struct reading *r)
{
    struct tide_reader events = tide_reader(tide_buf_view(&r->events));
    enum tide_err err = tide_buf_ok(&r->events);

    while (err == TIDE_OK && events.rest.len > 0) {
        struct tide_target_event event = {0};

        event.kind = tide_get_byte(&events) != 0 ? TIDE_TARGET_UNCHANGED : TIDE_TARGET_ADDED;
        event.id = tide_get_u64(&events);
        err = tide_labels_unpack(&events, r->event_arena, &event.labels);
        TIDE_ASSERT(err != TIDE_ERR_CORRUPT);
        if (err == TIDE_OK)
            err = r->visit(r->context, &event, r->event_arena);
        tide_arena_reset(r->event_arena);
    }
    r->events.len = 0;
    return err;
}

static enum tide_err deliver_removals(struct reading *r)
{
    struct tide_reader ids = tide_reader(tide_buf_view(&r->removed));
    enum tide_err err = tide_buf_ok(&r->removed);

    while (err == TIDE_OK && ids.rest.len > 0) {
        const struct tide_target_event event = {.kind = TIDE_TARGET_REMOVED,
                                                .id = tide_get_u64(&ids)};

        err = r->visit(r->context, &event, r->event_arena);
        tide_arena_reset(r->event_arena);
    }
    return err;
}

/* Returns whether the group had a target with this id that was not found again yet, and counts it
 * as found. */
static bool find_again(struct reading *r, uint64_t id)
{
    const struct tracked_group *group = r->group;
    size_t first = 0, next;

    for (size_t end = group->id_count; first < end;) {
        const size_t middle = first + (end - first) / 2;

        if (group->ids[middle] < id)
            first = middle + 1;
        else
            end = middle;
    }
    if (first == group->id_count)
        return false;
    next = first + r->found_counts[first];
    if (next == group->id_count || group->ids[first] != id || group->ids[next] != id)
        return false;
    r->found_counts[first]++;
    return true;
}

static enum tide_err on_target(void *context, struct tide_labels target, struct tide_arena *arena)
{
    struct reading *r = context;
    const uint64_t id = tide_labels_fingerprint(target, r->feed->seed);
    const bool is_unchanged = find_again(r, id);

    (void)arena;
    if (tide_mem_grow((void **)&r->ids, &r->id_capacity, r->id_count + 1, sizeof(id)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    r->ids[r->id_count++] = id;
    if (is_unchanged && !r->with_unchanged)
        return TIDE_OK;
    tide_buf_byte(&r->events, is_unchanged);
    tide_buf_u64(&r->events, id);
    tide_labels_pack(target, &r->events);
    return r->events.len > EVENT_BYTES_MAX ? deliver_events(r) : tide_buf_ok(&r->events);
}

static bool on_lookup(void *context, size_t provider, struct tide_slice key)
{
    const struct reading *r = context;

    return dependency_add(r->group, provider, key);
}

/* Visits the targets that r->group has now. */
static enum tide_err compute_locked(struct reading *r)
{
    const struct source *source = r->group->source;
    struct tide__visit v = {
        .arena = r->join_arena, .visit = on_target, .depend = on_lookup, .context = r};
    const struct tide__group *group;

    if (!tide__visit_prepare_locked(r->feed->discovery, &source->keys, &v))
        return TIDE_OK;
    if (v.providers[TIDE__TARGETS] == NULL)
        return tide__visit_group_locked(&v, source->config, source->config->static_group);
    group = tide_map_get(&v.providers[TIDE__TARGETS]->groups, r->group->node.key);
    return group == NULL ? TIDE_OK : tide__visit_group_locked(&v, source->config, group->packed);
}

static int compare_ids(const void *a, const void *b)
{
    const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

    return (left > right) - (left < right);
}

/* Notes the removal of the ids that were not found again, and gives the group the new ones. */
static enum tide_err replace_ids(struct reading *r)
{
    struct tracked_group *group = r->group;
    uint64_t *ids = NULL;

    if (r->id_count > 0) {
        ids = tide_mem_alloc(r->id_count * sizeof(*ids));
        if (ids == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(ids, r->ids, r->id_count * sizeof(*ids));
        tide_sort(ids, r->id_count, sizeof(*ids), compare_ids);
    }
    for (size_t i = 0; i < group->id_count;) {
        if (r->found_counts[i] > 0)
            i += r->found_counts[i];
        else
            tide_buf_u64(&r->removed, group->ids[i++]);
    }
    tide_mem_free(group->ids);
    group->ids = ids;
    group->id_count = r->id_count;
    return TIDE_OK;
}

/* Computes the group that has been dirty longest. */
static enum tide_err read_group_locked(struct reading *r)
{
    struct tide_discovery_feed *feed = r->feed;
    struct tracked_group *group =
        TIDE_CONTAINER_OF(feed->dirty.first, struct tracked_group, in_dirty);
    enum tide_err err;

    TIDE_ASSERT(group != NULL); /* Only this function makes groups clean. */
    r->group = group;
    r->id_count = 0;
    r->found_counts = tide_mem_new((group->id_count + 1) * sizeof(*r->found_counts));
    dependencies_clear(group);
    err = r->found_counts == NULL ? TIDE_ERR_NO_MEMORY : compute_locked(r);
    if (err == TIDE_OK)
        err = replace_ids(r);
    tide_mem_free(r->found_counts);
    if (err != TIDE_OK)
        return err;
    tide_list_remove(&feed->dirty, &group->in_dirty);
    feed->dirty_count--;
    group->is_dirty = false;
    if (group->id_count == 0 && group->dependencies == NULL) {
        tide_map_remove(&group->source->groups, &group->node);
        group_free(group);
    }
    return TIDE_OK;
}

/* Reads so many dirty groups. Those that become dirty meanwhile are behind them in the list, and
 * wait for the next read. So a read ends, and it computes no group twice. */
static enum tide_err read_groups(struct reading *r, size_t count)
{
    pthread_mutex_t *lock = &r->feed->discovery->lock;
    enum tide_err err = TIDE_OK;

    r->join_arena = tide_arena_new(0);
    r->event_arena = tide_arena_new(0);
    if (r->join_arena == NULL || r->event_arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        pthread_mutex_lock(lock);
        err = read_group_locked(r);
        pthread_mutex_unlock(lock);
        if (err == TIDE_OK)
            err = deliver_events(r);
    }
    if (err == TIDE_OK)
        err = deliver_removals(r);
    tide_arena_free(r->join_arena);
    tide_arena_free(r->event_arena);
    tide_buf_deinit(&r->events);
    tide_buf_deinit(&r->removed);
    tide_mem_free(r->ids);
    return err;
}

enum tide_err tide_discovery_feed_read(struct tide_discovery_feed *feed,
                                       const struct tide_sd_configs *configs, bool with_unchanged,
                                       tide_target_event_visitor visit, void *context)
{
    struct reading r = {
        .feed = feed, .with_unchanged = with_unchanged, .visit = visit, .context = context};
    const struct tide_sd_config *config = configs->first;
    size_t dirty_count;
    bool ok = true;

    pthread_mutex_lock(&feed->discovery->lock);
    for (size_t i = 0; i < feed->source_count; i++) {
        struct source *source = &feed->sources[i];

        TIDE_ASSERT(config != NULL);
        source->config = config;
        config = config->next;
        if (with_unchanged || !source->is_tracked)
            ok &= mark_all(feed, source);
    }
    dirty_count = feed->dirty_count;
    pthread_mutex_unlock(&feed->discovery->lock);
    if (!ok)
        return TIDE_ERR_NO_MEMORY;
    return dirty_count == 0 ? TIDE_OK : read_groups(&r, dirty_count);
}

/* ---- Feeds ---- */

enum tide_err tide_discovery_feed_open(struct tide_discovery *discovery,
                                       const struct tide_sd_configs *configs,
                                       struct tide_discovery_feed **out)
{
    struct tide_discovery_feed *feed;
    size_t count = 0;

    for (const struct tide_sd_config *c = configs->first; c != NULL; c = c->next)
        count++;
    feed = tide_mem_new(sizeof(*feed) + count * sizeof(feed->sources[0]));
    if (feed == NULL)
        return TIDE_ERR_NO_MEMORY;
    feed->discovery = discovery;
    feed->seed = tide_hash_keyed(TIDE_SLICE("feed"));
    for (const struct tide_sd_config *c = configs->first; c != NULL; c = c->next)
        feed->sources[feed->source_count++].keys = tide__provider_keys(c);
    pthread_mutex_lock(&discovery->lock);
    tide_list_push_back(&discovery->feeds, &feed->node);
    pthread_mutex_unlock(&discovery->lock);
    *out = feed;
    return TIDE_OK;
}

void tide_discovery_feed_close(struct tide_discovery_feed *feed)
{
    if (feed == NULL)
        return;
    pthread_mutex_lock(&feed->discovery->lock);
    tide_list_remove(&feed->discovery->feeds, &feed->node);
    pthread_mutex_unlock(&feed->discovery->lock);
    for (size_t i = 0; i < feed->source_count; i++) {
        struct source *source = &feed->sources[i];

        tide_map_clear(&source->groups, group_free);
        for (size_t k = 0; k < TIDE__PROVIDERS; k++) {
            TIDE_ASSERT(source->related[k].count == 0);
            tide_map_clear(&source->related[k], NULL);
        }
    }
    tide_mem_free(feed);
}
