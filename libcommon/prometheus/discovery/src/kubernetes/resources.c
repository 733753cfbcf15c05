/* The labels and targets of each kind of object. Source: Prometheus 3.16 documentation,
 * "kubernetes_sd_config". */
#include "kubernetes_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/text.h"

/* The targets of an object are products of its lists, whose lengths any user of the cluster
 * chooses. Beyond this size, it gets no more. */
#define GROUP_BYTES_MAX ((size_t)16 << 20)

/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is a name that is declared here. */
/* Loops over the items of the array at a path. */
#define EACH_AT(item, value, path)                                                                 \
    for (const struct tide_json_value *item##_all = tide__json_at(value, path, TIDE_JSON_ARRAY),   \
                                      *item = item##_all + 1;                                      \
         item < item##_all + item##_all->span && p->group.len < GROUP_BYTES_MAX;                   \
         item += item->span)
/* NOLINTEND(bugprone-macro-parentheses) */
#define TEXT(value, path) tide__json_text(&p->labels, value, path)
#define COPY(name, value, path) tide__json_label(&p->labels, META name, value, path)
#define SET(name, text) tide_label_builder_set(&p->labels, TIDE_SLICE(META name), text)

/* Returns the first item of a list whose member `key` has this text, or NULL. */
static const struct tide_json_value *item_with(struct tide__provider *p,
                                               const struct tide_json_value *value,
                                               const char *path, const char *key,
                                               struct tide_slice text)
{
    EACH_AT (item, value, path)
        if (tide_slice_eq(TEXT(item, key), text))
            return item;
    return NULL;
}

static struct tide_slice lowercase(struct tide__provider *p, struct tide_slice text)
{
    const struct tide_slice copy = TIDE_LABEL_PRINTF(&p->labels, "%.*s", TIDE_SLICE_ARGS(text));

    for (size_t i = 0; i < copy.len; i++)
        if (tide_is_alpha(copy.ptr[i]))
            ((uint8_t *)copy.ptr)[i] |= 0x20;
    return copy;
}

static void end_target(struct tide__provider *p, struct tide_slice host, struct tide_slice port)
{
    if (port.len > 0)
        tide__set_address(&p->labels, host, port);
    else
        tide_label_builder_set(&p->labels, TIDE_SLICE(TIDE_LABEL_ADDRESS), host);
    tide__provider_end_labels(p);
}

/* ---- Pods, services and nodes ---- */

static void add_container_port(struct tide__provider *p, const struct tide_json_value *pod,
                               bool is_init, const struct tide_json_value *container,
                               const struct tide_json_value *port)
{
    const char *statuses = is_init ? "status.initContainerStatuses" : "status.containerStatuses";

    COPY("pod_container_name", container, "name");
    COPY("pod_container_image", container, "image");
    COPY("pod_container_id", item_with(p, pod, statuses, "name", TEXT(container, "name")),
         "containerID");
    SET("pod_container_init", tide_slice_str(is_init ? "true" : "false"));
    COPY("pod_container_port_name", port, "name");
    COPY("pod_container_port_number", port, "containerPort");
    COPY("pod_container_port_protocol", port, "protocol");
    end_target(p, TEXT(pod, "status.podIP"), TEXT(port, "containerPort"));
}

static void convert_pod(struct tide__provider *p, const struct tide_json_value *pod)
{
    const struct tide_json_value *ready =
        item_with(p, pod, "status.conditions", "type", TIDE_SLICE("Ready"));
    const struct tide_json_value *controller =
        item_with(p, pod, "metadata.ownerReferences", "controller", TIDE_SLICE("true"));

    COPY("pod_uid", pod, "metadata.uid");
    COPY("pod_ip", pod, "status.podIP");
    COPY("pod_host_ip", pod, "status.hostIP");
    COPY("pod_phase", pod, "status.phase");
    COPY("pod_node_name", pod, "spec.nodeName");
    COPY("pod_controller_kind", controller, "kind");
    COPY("pod_controller_name", controller, "name");
    SET("pod_ready", ready == NULL ? TIDE_SLICE("unknown") : lowercase(p, TEXT(ready, "status")));
    tide__provider_end_labels(p);
    for (int is_init = 0; is_init < 2 && TEXT(pod, "status.podIP").len > 0; is_init++)
        EACH_AT (container, pod, is_init ? "spec.initContainers" : "spec.containers") {
            if (tide__json_at(container, "ports", TIDE_JSON_ARRAY)->span == 1)
                add_container_port(p, pod, is_init, container, NULL);
            EACH_AT (port, container, "ports")
                add_container_port(p, pod, is_init, container, port);
        }
}

static void convert_service(struct tide__provider *p, const struct tide_json_value *service)
{
    const struct tide_slice name = TEXT(service, "metadata.name"),
                            namespace = TEXT(service, "metadata.namespace");
    const struct tide_slice host = TIDE_LABEL_PRINTF(
        &p->labels, "%.*s.%.*s.svc", TIDE_SLICE_ARGS(name), TIDE_SLICE_ARGS(namespace));
    const struct tide_json_value *families =
        tide__json_at(service, "spec.ipFamilies", TIDE_JSON_ARRAY);
    struct tide_buf ips = {0};

    if (families->span > 1 &&
        tide_slice_ends(TEXT(service, "spec.ipFamilyPolicy"), TIDE_SLICE("DualStack")))
        tide__json_label(&p->labels, PRIMARY_FAMILY, families + 1, "");
    tide__provider_end_labels(p);
    EACH_AT (ingress, service, "status.loadBalancer.ingress") {
        if (ips.len > 0 && TEXT(ingress, "ip").len > 0)
            tide_buf_byte(&ips, ',');
        tide_buf_slice(&ips, TEXT(ingress, "ip"));
    }
    EACH_AT (port, service, "spec.ports") {
        COPY("service_type", service, "spec.type");
        COPY("service_cluster_ip", service, "spec.clusterIP");
        COPY("service_external_name", service, "spec.externalName");
        COPY("service_loadbalancer_ip", service, "spec.loadBalancerIP");
        SET("service_loadbalancer_ips", tide_buf_view(&ips));
        COPY("service_port_name", port, "name");
        COPY("service_port_number", port, "port");
        COPY("service_port_protocol", port, "protocol");
        end_target(p, host, TEXT(port, "port"));
    }
    p->labels.failed |= ips.failed;
    tide_buf_deinit(&ips);
}

static void convert_node(struct tide__provider *p, const struct tide_json_value *node)
{
    static const char *const preferred[] = {"InternalIP",  "InternalDNS",  "ExternalIP",
                                            "ExternalDNS", "LegacyHostIP", "Hostname"};
    struct tide_label_builder *b = &p->labels;
    const struct tide_json_value *best = NULL;

    tide__provider_end_labels(p);
    for (size_t i = 0; i < sizeof(preferred) / sizeof(preferred[0]) && best == NULL; i++)
        best = item_with(p, node, "status.addresses", "type", tide_slice_str(preferred[i]));
    if (best == NULL)
        return;
    EACH_AT (address, node, "status.addresses") {
        const struct tide_label label = {
            tide__label_name(b, TIDE_SLICE(META "node_address_"), TEXT(address, "type")),
            TEXT(address, "address")};

        tide_label_builder_fill(b, (struct tide_labels){&label, 1});
    }
    EACH_AT (condition, node, "status.conditions")
        tide_label_builder_set(b,
                               tide__label_name(b, TIDE_SLICE(META "node_condition_"),
                                                lowercase(p, TEXT(condition, "type"))),
                               lowercase(p, TEXT(condition, "status")));
    COPY("node_provider_id", node, "spec.providerID");
    tide__json_label(b, "instance", node, "metadata.name");
    end_target(p, TEXT(best, "address"), TEXT(node, "status.daemonEndpoints.kubeletEndpoint.Port"));
}

static void convert_namespace(struct tide__provider *p, const struct tide_json_value *namespace)
{
    (void)namespace;
    SET("namespace_name", TIDE_SLICE(""));
    tide__provider_end_labels(p);
}

/* ---- Endpoints ---- */

static void convert_endpoints(struct tide__provider *p, const struct tide_json_value *endpoints)
{
    tide__provider_end_labels(p);
    EACH_AT (subset, endpoints, "subsets")
        EACH_AT (port, subset, "ports")
            for (int is_ready = 1; is_ready >= 0; is_ready--)
                EACH_AT (address, subset, is_ready ? "addresses" : "notReadyAddresses") {
                    SET("endpoint_ready", tide_slice_str(is_ready ? "true" : "false"));
                    COPY("endpoint_hostname", address, "hostname");
                    COPY("endpoint_node_name", address, "nodeName");
                    COPY("endpoint_address_target_kind", address, "targetRef.kind");
                    COPY("endpoint_address_target_name", address, "targetRef.name");
                    COPY("endpoint_port_name", port, "name");
                    COPY("endpoint_port_protocol", port, "protocol");
                    end_target(p, TEXT(address, "ip"), TEXT(port, "port"));
                }
}

static void convert_endpointslice(struct tide__provider *p, const struct tide_json_value *slice)
{
    COPY("endpointslice_address_type", slice, "addressType");
    tide__provider_end_labels(p);
    EACH_AT (endpoint, slice, "endpoints")
        EACH_AT (port, slice, "ports")
            EACH_AT (address, endpoint, "addresses") {
                COPY("endpointslice_port", port, "port");
                COPY("endpointslice_port_name", port, "name");
                COPY("endpointslice_port_protocol", port, "protocol");
                COPY("endpointslice_port_app_protocol", port, "appProtocol");
                COPY("endpointslice_endpoint_conditions_ready", endpoint, "conditions.ready");
                COPY("endpointslice_endpoint_conditions_serving", endpoint, "conditions.serving");
                COPY("endpointslice_endpoint_conditions_terminating", endpoint,
                     "conditions.terminating");
                COPY("endpointslice_endpoint_hostname", endpoint, "hostname");
                COPY("endpointslice_endpoint_node_name", endpoint, "nodeName");
                COPY("endpointslice_endpoint_zone", endpoint, "zone");
                COPY("endpointslice_address_target_kind", endpoint, "targetRef.kind");
                COPY("endpointslice_address_target_name", endpoint, "targetRef.name");
                tide__json_map_labels(&p->labels,
                                      TIDE_SLICE(META "endpointslice_endpoint_topology_"), endpoint,
                                      "deprecatedTopology", NULL);
                tide__json_map_labels(&p->labels,
                                      TIDE_SLICE(META "endpointslice_endpoint_topology_present_"),
                                      endpoint, "deprecatedTopology", "true");
                end_target(p, TEXT(address, ""), TEXT(port, "port"));
            }
}

/* ---- Ingresses ---- */

static bool has_certificate(struct tide__provider *p, const struct tide_json_value *ingress,
                            struct tide_slice host)
{
    struct tide_slice domain = host;

    tide_slice_split(&domain, '.');
    EACH_AT (tls, ingress, "spec.tls")
        EACH_AT (item, tls, "hosts") {
            const struct tide_slice name = TEXT(item, "");

            if (tide_slice_starts(name, TIDE_SLICE("*."))
                    ? tide_slice_eq(tide_slice_from(name, 2), domain)
                    : tide_slice_eq(name, host))
                return true;
        }
    return false;
}

static void add_ingress_path(struct tide__provider *p, struct tide_slice host, bool is_https,
                             struct tide_slice path)
{
    SET("ingress_scheme", tide_slice_str(is_https ? "https" : "http"));
    SET("ingress_host", host);
    SET("ingress_path", path.len > 0 ? path : TIDE_SLICE("/"));
    end_target(p, host, TIDE_SLICE(""));
}

static void convert_ingress(struct tide__provider *p, const struct tide_json_value *ingress)
{
    COPY("ingress_class_name", ingress, "spec.ingressClassName");
    tide__provider_end_labels(p);
    EACH_AT (rule, ingress, "spec.rules") {
        const struct tide_slice host = TEXT(rule, "host");
        const bool is_https = has_certificate(p, ingress, host);

        if (tide__json_at(rule, "http.paths", TIDE_JSON_ARRAY)->span == 1)
            add_ingress_path(p, host, is_https, TIDE_SLICE(""));
        EACH_AT (path, rule, "http.paths")
            add_ingress_path(p, host, is_https, TEXT(path, "path"));
    }
}

/* ---- All resources ---- */

const struct tide__resource *tide__resource_of(struct tide_slice role)
{
    static const struct tide__resource resources[] = {
        {"pod", "/api/v1", "pods", true, convert_pod, .node_label = META "pod_node_name"},
        {"service", "/api/v1", "services", true, .convert = convert_service},
        {"node", "/api/v1", "nodes", false, .convert = convert_node},
        {"namespace", "/api/v1", "namespaces", false, .convert = convert_namespace},
        {"ingress", "/apis/networking.k8s.io/v1", "ingresses", true, .convert = convert_ingress},
        {"endpoints", "/api/v1", "endpoints", true, convert_endpoints, META "endpoints_name",
         META "endpoint_node_name", META "endpoint_address_target_kind",
         META "endpoint_address_target_name"},
        {"endpointslice", "/apis/discovery.k8s.io/v1", "endpointslices", true,
         convert_endpointslice, META "endpointslice_label_kubernetes_io_service_name",
         META "endpointslice_endpoint_node_name", META "endpointslice_address_target_kind",
         META "endpointslice_address_target_name"},
        {.role = NULL},
    };
    const struct tide__resource *resource = resources;

    while (resource->role != NULL && !tide_slice_eq(role, tide_slice_str(resource->role)))
        resource++;
    return resource;
}

void tide__object_write_targets(struct tide__provider *p, const struct tide_json_value *object)
{
    const struct tide__resource *resource = tide__resource_of(p->spec.type);
    struct tide_label_builder *b = &p->labels;
    const char *role = resource->role;

    TIDE_ASSERT(role != NULL);  /* The configuration has been checked. */
    TIDE_ASSERT(b->count == 0); /* Nothing is left of the object before. */
    COPY("namespace", object, "metadata.namespace");
    tide_label_builder_set(b, TIDE_LABEL_PRINTF(b, META "%s_name", role),
                           TEXT(object, "metadata.name"));
    tide__json_map_labels(b, TIDE_LABEL_PRINTF(b, META "%s_label_", role), object,
                          "metadata.labels", NULL);
    tide__json_map_labels(b, TIDE_LABEL_PRINTF(b, META "%s_labelpresent_", role), object,
                          "metadata.labels", "true");
    tide__json_map_labels(b, TIDE_LABEL_PRINTF(b, META "%s_annotation_", role), object,
                          "metadata.annotations", NULL);
    tide__json_map_labels(b, TIDE_LABEL_PRINTF(b, META "%s_annotationpresent_", role), object,
                          "metadata.annotations", "true");
    resource->convert(p, object);
    TIDE_ASSERT(b->count == 0); /* Labels that are not ended would be lost. */
}
