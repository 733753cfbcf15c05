#include "cluster_pre_stop.h"

#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"
#include "tide/base/metrics.h"
#include "tide/base/number.h"
#include "tide/codec/json_reader.h"
#include "tide/discovery/kubernetes.h"

#include <stdio.h>
#include <stdlib.h>

#define POLL_MS 300
#define REQUEST_MS 5000
/* A restart goes ahead if Kubernetes or the cluster do not respond for this long. The rights of the
 * pod may be gone, as during an uninstallation. */
#define SILENCE_MS 20000

struct pod {
    const char *name;
    int64_t ordinal;
    char selector[300];
    struct tide_kubernetes_watch stateful_set;
    struct tide_discovery *discovery;
    struct tide_json_reader *json;
    bool is_drain_blocked; /* As last reported. */
};

/* Why the pod is being stopped. */
enum cause {
    CAUSE_UNKNOWN,  /* Kubernetes has not responded yet. */
    CAUSE_RESTART,  /* It will come back. */
    CAUSE_SCALE_IN, /* It will not, and other ingesters stay. */
    CAUSE_SHUTDOWN  /* No ingester stays. */
};

/* ---- Kubernetes ---- */

static void ignore_change(void *context)
{
    (void)context;
}

static enum tide_err pod_open(struct pod *pod, struct tide_diag *diag)
{
    static struct tide_metric failures; /* Nobody reads the metrics of a command. */
    const struct tide_discovery_options options = {"tidemark", &failures, ignore_change, NULL};
    const char *namespace = getenv("POD_NAMESPACE");
    const char *dash;
    enum tide_err err;

    pod->name = getenv("POD_NAME");
    dash = pod->name == NULL ? NULL : strrchr(pod->name, '-');
    if (namespace == NULL || dash == NULL ||
        !tide_number_parse_i64(tide_slice_str(dash + 1), &pod->ordinal))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "POD_NAME and POD_NAMESPACE must name a pod of a StatefulSet");
    snprintf(pod->selector, sizeof(pod->selector), "metadata.name=%.*s", (int)(dash - pod->name),
             pod->name);
    pod->stateful_set =
        (struct tide_kubernetes_watch){.api = TIDE_SLICE("/apis/apps/v1"),
                                       .plural = TIDE_SLICE("statefulsets"),
                                       .namespace = tide_slice_str(namespace),
                                       .field_selector = tide_slice_str(pod->selector)};
    pod->json = tide_json_reader_new();
    err = pod->json == NULL ? TIDE_ERR_NO_MEMORY : tide_discovery_new(&options, &pod->discovery);
    return err == TIDE_OK ? tide_kubernetes_require(pod->discovery, &pod->stateful_set) : err;
}

struct replica_count {
    struct tide_json_reader *json;
    int64_t wanted; /* -1: there is no StatefulSet. */
};

static enum tide_err read_replicas(void *context, const struct tide_kubernetes_object *object)
{
    struct replica_count *count = context;
    const struct tide_json_value *root, *replicas;
    const enum tide_err err = tide_json_read(count->json, object->json, &root, NULL);

    if (err != TIDE_OK)
        return err;
    replicas = tide_json_member(tide_json_member(root, TIDE_SLICE("spec")), TIDE_SLICE("replicas"));
    if (!tide_json_is(replicas, TIDE_JSON_INTEGER))
        return TIDE_ERR_INVALID;
    count->wanted = replicas->as.integer;
    return TIDE_OK;
}

static enum cause find_cause(const struct pod *pod, struct tide_diag *why_unknown)
{
    const struct tide_discovery_status status =
        tide_kubernetes_status(pod->discovery, &pod->stateful_set);
    struct replica_count count = {pod->json, -1};

    *why_unknown = status.error;
    if (tide_kubernetes_objects(pod->discovery, &pod->stateful_set, read_replicas, &count) !=
        TIDE_OK)
        return CAUSE_UNKNOWN;
    /* A watch that fails keeps its last object. */
    if (count.wanted < 0 && (status.is_pending || status.error.text[0] != '\0'))
        return CAUSE_UNKNOWN;
    if (count.wanted <= 0)
        return CAUSE_SHUTDOWN;
    return pod->ordinal >= count.wanted ? CAUSE_SCALE_IN : CAUSE_RESTART;
}

/* ---- The cluster ---- */

/* Returns the ingester whose host name begins with the name of the pod, or NULL. */
static const struct tide_cluster_node *find_node(const struct tide_cluster_map *map,
                                                 const char *pod_name)
{
    const size_t len = strlen(pod_name);

    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide_cluster_node *node = &map->nodes[i];

        if (node->state != TIDE_NODE_REMOVED && strncmp(node->address, pod_name, len) == 0 &&
            node->address[len] == '.')
            return node;
    }
    return NULL;
}

/* Says once that the drain cannot finish. The hook must not fail for that, because Kubernetes would
 * then stop the ingester at once. */
static void report_blocked_drain(struct pod *pod, const struct tide_cluster_map *map)
{
    const uint32_t missing = tide_cluster_nodes_missing_for_drain(map);

    if (missing > 0 && !pod->is_drain_blocked)
        fprintf(stderr,
                "the drain cannot finish: cluster.replication_factor is %u, but only %u ingesters "
                "stay; waiting for a lower factor or more ingesters\n",
                map->replication, map->replication - missing);
    pod->is_drain_blocked = missing > 0;
}

/* Returns TIDE_OK if the ingester may stop now, and TIDE_ERR_BUSY if it must wait. It starts the
 * drain that a scale-in needs. Further errors: those of requests to the cluster. */
static enum tide_err check_cluster(struct tide_cluster_view *view, struct pod *pod,
                                   enum cause cause, struct tide_diag *diag)
{
    struct tide_cluster_status status = {0};
    const struct tide_cluster_node *node;
    bool must_wait = false;
    enum tide_err err = tide_cluster_status(view, REQUEST_MS, &status, diag);

    if (err != TIDE_OK)
        return err;
    node = find_node(status.map, pod->name);
    if (node != NULL && cause == CAUSE_SCALE_IN) {
        const struct tide_cluster_command drain = {.what = TIDE_CLUSTER_DRAIN, .node = node->id};

        must_wait = node->state != TIDE_NODE_DRAINED;
        report_blocked_drain(pod, status.map);
        if (node->state == TIDE_NODE_ACTIVE)
            err = tide_cluster_command(view, &drain, REQUEST_MS, diag);
    } else if (node != NULL) {
        must_wait = tide_cluster_needs_node_for_quorum(&status, node->id);
    }
    tide_cluster_status_deinit(&status);
    return err == TIDE_OK && must_wait ? TIDE_ERR_BUSY : err;
}

static enum tide_err await_permission(struct tide_cluster_view *view, struct pod *pod,
                                      int64_t timeout_ms, struct tide_diag *diag)
{
    const int64_t start_ms = tide_clock_mono_ms();
    int64_t heard_ms = start_ms;

    for (;; tide_clock_sleep_ms(POLL_MS)) {
        const int64_t now_ms = tide_clock_mono_ms();
        struct tide_diag of_kubernetes = {""}, of_cluster = {""};
        const enum cause cause = find_cause(pod, &of_kubernetes);
        enum tide_err err;

        if (cause == CAUSE_SHUTDOWN)
            return TIDE_OK;
        if (cause == CAUSE_UNKNOWN && now_ms - start_ms < SILENCE_MS)
            continue;
        err = check_cluster(view, pod, cause, &of_cluster);
        if (err == TIDE_OK && cause == CAUSE_UNKNOWN)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "cannot read the StatefulSet; stopping without a drain: %s",
                                 of_kubernetes.text);
        if (err == TIDE_OK)
            return TIDE_OK;
        if (err == TIDE_ERR_BUSY || cause == CAUSE_SCALE_IN)
            heard_ms = now_ms;
        if (now_ms - heard_ms >= SILENCE_MS)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the cluster does not respond: %s",
                                 of_cluster.text);
        if (cause != CAUSE_SCALE_IN && now_ms - start_ms >= timeout_ms)
            return tide_diag_err(diag, TIDE_ERR_TIMEOUT,
                                 "another ingester is still down; stopping all the same");
    }
}

enum tide_err cluster_pre_stop(struct tide_cluster_view *view, int64_t timeout_ms,
                               struct tide_diag *diag)
{
    struct pod pod = {.name = NULL};
    enum tide_err err = pod_open(&pod, diag);

    if (err == TIDE_OK)
        err = await_permission(view, &pod, timeout_ms, diag);
    tide_discovery_free(pod.discovery);
    tide_json_reader_free(pod.json);
    return err;
}
