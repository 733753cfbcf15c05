/* Kubernetes: a provider lists and watches one resource (watch.c), and keeps each object as a
 * target group (resources.c). Labels of related objects are added when the targets are read
 * (join.c). A provider without a role keeps its objects as JSON instead (objects.c). */
#ifndef TIDE_DISCOVERY_KUBERNETES_PRIVATE_H
#define TIDE_DISCOVERY_KUBERNETES_PRIVATE_H

#include "provider_private.h"

#define META "__meta_kubernetes_"
/* The first IP family of a service that may have two. It is only for join.c: no target gets it. */
#define PRIMARY_FAMILY META "service_primary_ip_family"

struct tide__resource {
    const char *role;
    const char *api, *plural; /* Parts of its URL. */
    bool is_namespaced;
    /* Adds more labels of an object to p->labels, ends them, and appends its targets. */
    void (*convert)(struct tide__provider *p, const struct tide_json_value *object);
    /* The labels that name related objects; NULL: there are none. */
    const char *service_label, *node_label, *target_kind_label, *target_name_label;
};

/* Returns the resource of a role. Its `role` is NULL if there is none. */
const struct tide__resource *tide__resource_of(struct tide_slice role);
static inline bool tide__has_selectors(const struct tide__provider_spec *spec)
{
    return spec->label_selector.len > 0 || spec->field_selector.len > 0;
}
/* These two write an object to p->group: as the target group of p's role, and as JSON. */
void tide__object_write_targets(struct tide__provider *p, const struct tide_json_value *object);
void tide__object_write_json(struct tide__provider *p, const struct tide_json_value *object);
/* Implements tide__provider_spec.refresh. Returns when the watch has failed or expired. */
enum tide_err tide__kubernetes_refresh(struct tide__provider *p, struct tide_diag *diag);
tide__group_visitor tide__kubernetes_visit;

#endif
