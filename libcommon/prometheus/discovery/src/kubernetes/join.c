/* Gives the targets of an object the labels of their service, pod, node and namespace.
 *
 * Each kind of object has its own provider, which stores only that object's own labels, under the
 * key NAMESPACE/NAME. A target names its related objects in some of its labels, and this file looks
 * them up each time that the targets are read. So the labels of a pod are stored once, and a change
 * of the pod needs no update of the endpoints that refer to it. A feed (feed.c) is told about each
 * lookup, and so knows which targets to read again.
 *
 * Endpoints take two passes. The first visits each endpoint, and notes which ports of which pods
 * are in use. The second visits the other ports of these pods, as Prometheus does. */
#include "kubernetes_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

struct join {
    const struct tide__visit *v;
    const struct tide__resource *resource;
    struct tide_label_builder common; /* The labels for all targets of the object. */
    struct tide_slice namespace;
    struct tide_map pods; /* struct backend, by name. */
};

/* A pod behind endpoints. */
struct backend {
    struct tide_map_node node;
    struct tide_buf ports; /* The numbers that endpoints use, each followed by a comma. */
};

static struct tide_slice label(const struct tide_label_builder *b, const char *name)
{
    const struct tide_slice value =
        name == NULL ? TIDE_SLICE("")
                     : tide_labels_get(tide_label_builder_view(b), tide_slice_str(name));

    return value.len > 0 ? value : TIDE_SLICE("");
}

/* Adds the common labels of an object to b, and returns a reader of its targets. That has failed if
 * the object is not known. */
static struct tide_reader attach(const struct join *j, size_t provider, struct tide_slice name,
                                 struct tide_label_builder *b)
{
    const struct tide__provider *p = j->v->providers[provider];
    const struct tide_slice namespace = provider < TIDE__NODES ? j->namespace : TIDE_SLICE("");
    struct tide_reader targets = {.failed = true};
    const struct tide__group *group;
    struct tide_slice key;

    TIDE_ASSERT(provider != TIDE__TARGETS);
    if (p == NULL)
        return targets;
    TIDE_ASSERT(p->has_succeeded); /* Otherwise labels would be missing. */
    key = TIDE_LABEL_PRINTF(b, "%.*s/%.*s", TIDE_SLICE_ARGS(namespace), TIDE_SLICE_ARGS(name));
    if (j->v->depend != NULL && !j->v->depend(j->v->context, provider, key))
        b->failed = true;
    group = tide_map_get(&p->groups, key);
    if (group != NULL)
        targets = tide_reader(group->packed);
    tide__group_next(&targets, b);
    return targets;
}

/* Reads the labels of a pod's next port into b, and returns its number, which may be empty. */
static struct tide_slice next_port(struct tide_reader *ports, struct tide_label_builder *b)
{
    b->count = 0;
    tide__group_next(ports, b);
    tide_label_builder_set(b, TIDE_SLICE(META "pod_container_id"), TIDE_SLICE(""));
    return label(b, META "pod_container_port_number");
}

static void attach_pod(struct join *j, struct tide_slice name, struct tide_label_builder *target)
{
    struct tide_slice address = label(target, TIDE_LABEL_ADDRESS), number = address;
    struct tide_reader ports = attach(j, TIDE__PODS, name, target);
    struct tide_label_builder port = {.arena = target->arena};
    struct backend *backend = tide_map_get(&j->pods, name);

    while (address.len > 0)
        number = tide_slice_split(&address, ':');
    while (ports.rest.len > 0 && !port.failed)
        if (tide_slice_eq(next_port(&ports, &port), number))
            tide_label_builder_fill(target, tide_label_builder_view(&port));
    if (backend == NULL)
        backend = tide_map_add(&j->pods, name, sizeof(*backend));
    if (backend != NULL)
        tide_buf_printf(&backend->ports, "%.*s,", TIDE_SLICE_ARGS(number));
    target->failed |= port.failed || backend == NULL || backend->ports.failed;
}

static enum tide_err visit_next(struct join *j, struct tide_reader *group)
{
    struct tide_label_builder target = {.arena = j->v->arena};
    struct tide_slice kind, name;

    tide__group_next(group, &target);
    kind = label(&target, j->resource->target_kind_label);
    name = label(&target, j->resource->target_name_label);
    if (tide_slice_eq(kind, TIDE_SLICE("Pod")))
        attach_pod(j, name, &target);
    attach(j, TIDE__NODES,
           tide_slice_eq(kind, TIDE_SLICE("Node")) ? name : label(&target, j->resource->node_label),
           &target);
    return tide__visit_target(j->v, &target, &j->common);
}

/* The ports of a pod that no endpoint uses are targets, too. */
static enum tide_err visit_other_ports(const struct join *j, const struct backend *backend)
{
    struct tide_label_builder pod = {.arena = j->v->arena};
    struct tide_reader ports = attach(j, TIDE__PODS, backend->node.key, &pod);
    enum tide_err err = TIDE_OK;

    tide_label_builder_fill(&pod, tide_label_builder_view(&j->common));
    while (err == TIDE_OK && ports.rest.len > 0) {
        const void *mark = tide_arena_mark(j->v->arena);
        struct tide_label_builder port = {.arena = j->v->arena};
        const struct tide_slice number = next_port(&ports, &port);

        if (port.failed ||
            (number.len > 0 && !tide_comma_list_has(tide_buf_view(&backend->ports), number)))
            err = tide__visit_target(j->v, &port, &pod);
        tide_arena_rewind(j->v->arena, mark);
    }
    return pod.failed ? TIDE_ERR_NO_MEMORY : err;
}

/* Returns whether the object is a slice with the second addresses of a service's pods, which would
 * be scraped twice. Removes the label that tells. */
static bool take_is_secondary(struct join *j)
{
    const struct tide_slice primary = label(&j->common, PRIMARY_FAMILY);
    const struct tide_slice family = label(&j->common, META "endpointslice_address_type");

    if (primary.len == 0)
        return false;
    tide_label_builder_set(&j->common, TIDE_SLICE(PRIMARY_FAMILY), TIDE_SLICE(""));
    return family.len > 0 && !tide_slice_eq(family, primary);
}

enum tide_err tide__kubernetes_visit(const struct tide__visit *v, struct tide_slice packed)
{
    struct join j = {.v = v,
                     .resource = tide__resource_of(v->providers[TIDE__TARGETS]->spec.type),
                     .common.arena = v->arena};
    const struct tide__provider *nodes = v->providers[TIDE__NODES];
    struct tide_reader group = tide_reader(packed);
    enum tide_err err = tide__group_next(&group, &j.common) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    const struct tide_slice node = label(&j.common, j.resource->node_label);
    const void *mark;

    j.namespace = label(&j.common, META "namespace");
    attach(&j, TIDE__NAMESPACES, j.namespace, &j.common);
    attach(&j, TIDE__SERVICES, label(&j.common, j.resource->service_label), &j.common);
    if (take_is_secondary(&j))
        return j.common.failed ? TIDE_ERR_NO_MEMORY : err;
    /* A selector of nodes also selects their pods. */
    if (node.len > 0 && attach(&j, TIDE__NODES, node, &j.common).failed && nodes != NULL &&
        tide__has_selectors(&nodes->spec))
        return j.common.failed ? TIDE_ERR_NO_MEMORY : err;
    mark = tide_arena_mark(v->arena);
    while (err == TIDE_OK && group.rest.len > 0) {
        err = visit_next(&j, &group);
        tide_arena_rewind(v->arena, mark);
    }
    TIDE_MAP_EACH (struct backend, backend, &j.pods) {
        if (err == TIDE_OK)
            err = visit_other_ports(&j, backend);
        tide_arena_rewind(v->arena, mark);
        tide_buf_deinit(&backend->ports);
    }
    tide_map_clear(&j.pods, tide_mem_free);
    return err;
}
