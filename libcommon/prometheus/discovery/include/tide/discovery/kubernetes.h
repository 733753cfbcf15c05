/* Lists and watches any resource of Kubernetes, and keeps its objects as JSON. This is for objects
 * that are not targets, such as custom resources, namespaces and Secrets.
 *
 * A watch is a provider of a struct tide_discovery like any other (discovery.h). So equal watches
 * are shared, tide_discovery_prune() stops those that are no longer required, and
 * tide_discovery_options.changed reports their changes. Threads: any. */
#ifndef TIDE_DISCOVERY_KUBERNETES_H
#define TIDE_DISCOVERY_KUBERNETES_H

#include "tide/discovery/discovery.h"
#include "tide/http/client_config.h"

/* Says which objects to watch. No function borrows it beyond its call. */
struct tide_kubernetes_watch {
    /* A URL. Empty: the cluster in which this process runs, with its service account. */
    struct tide_slice api_server;
    const struct tide_http_client_config *http; /* NULL: tide_http_yaml_defaults. */
    /* The path of the group and version: "/api/v1", "/apis/monitoring.coreos.com/v1". */
    struct tide_slice api;
    struct tide_slice plural;    /* Such as "secrets". */
    struct tide_slice namespace; /* Empty: all, or the resource has no namespaces. */
    /* In the syntax of Kubernetes, without URL escapes. Empty: all objects. The field selector
     * "metadata.name=NAME" selects a single object, and needs the permissions for only that one. */
    struct tide_slice label_selector, field_selector;
};

/* Starts a watch, unless it runs already. Errors: TIDE_ERR_NO_MEMORY, and its status has an error.
 */
TIDE_CHECK_RESULT enum tide_err tide_kubernetes_require(struct tide_discovery *discovery,
                                                        const struct tide_kubernetes_watch *watch);

/* Returns the status of a watch. A watch that fails keeps its last objects. A resource that the
 * server does not define (404) has no objects and no error, but is_undefined. It is asked for every
 * few seconds. */
struct tide_discovery_status tide_kubernetes_status(struct tide_discovery *discovery,
                                                    const struct tide_kubernetes_watch *watch);

struct tide_kubernetes_object {
    struct tide_slice namespace, name;
    /* The object without `status`, `metadata.resourceVersion` and `metadata.managedFields`, so that
     * changes of these are no changes of the watch. `kind` and `apiVersion` are left out, too,
     * because only some responses have them. */
    struct tide_slice json;
};
/* Receives an object, which is valid during the call. It must not call this library. */
typedef enum tide_err (*tide_kubernetes_visitor)(void *context,
                                                 const struct tide_kubernetes_object *object);
/* Calls visit for each object that is known now, in no particular order. There are none until the
 * first list is complete. Errors: TIDE_ERR_NO_MEMORY; those of visit. */
TIDE_CHECK_RESULT enum tide_err tide_kubernetes_objects(struct tide_discovery *discovery,
                                                        const struct tide_kubernetes_watch *watch,
                                                        tide_kubernetes_visitor visit,
                                                        void *context);

#endif
