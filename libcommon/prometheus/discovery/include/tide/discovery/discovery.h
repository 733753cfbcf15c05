/* Service discovery: finds scrape targets and Alertmanagers in static lists, files, HTTP, DNS,
 * Docker, Consul and Kubernetes. Source: Prometheus 3.16 documentation, "Configuration". */
#ifndef TIDE_DISCOVERY_DISCOVERY_H
#define TIDE_DISCOVERY_DISCOVERY_H

#include "tide/codec/yaml.h"
#include "tide/labels/labels.h"

#define TIDE_LABEL_ADDRESS "__address__"

/* ---- Configuration ---- */

/* The static_configs and *_sd_configs of one job, in the arena of their YAML. Zeroed: none. */
struct tide_sd_configs {
    struct tide_sd_config *first, *last;
    /* Set by the caller before reading, to reject static targets. May be NULL. */
    enum tide_err (*check_address)(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   struct tide_slice address);
};

/* The rows of struct tide_yaml_key for a struct tide_sd_configs at this offset. */
/* clang-format off */
#define TIDE_SD_YAML_KEYS(offset) \
    {"static_configs", tide_sd_yaml_static, offset}, \
    {"file_sd_configs", tide_sd_yaml_file, offset}, \
    {"http_sd_configs", tide_sd_yaml_http, offset}, \
    {"dns_sd_configs", tide_sd_yaml_dns, offset}, \
    {"docker_sd_configs", tide_sd_yaml_docker, offset}, \
    {"consul_sd_configs", tide_sd_yaml_consul, offset}, \
    {"kubernetes_sd_configs", tide_sd_yaml_kubernetes, offset}
/* clang-format on */
tide_yaml_reader tide_sd_yaml_static, tide_sd_yaml_file, tide_sd_yaml_http, tide_sd_yaml_dns,
    tide_sd_yaml_docker, tide_sd_yaml_consul, tide_sd_yaml_kubernetes;
/* Implements tide_yaml.advice for the keys of Prometheus' discovery and HTTP clients. */
const char *tide_sd_advice(struct tide_slice key);

/* Returns a hash that is equal for configurations that find the same targets. */
uint64_t tide_sd_configs_hash(const struct tide_sd_configs *configs);

/* ---- Discovery ---- */

/* Runs a provider, with its own thread, for each file pattern, name, URL and Kubernetes resource.
 * Configurations that need the same one share it. A provider that fails keeps its last targets.
 * Threads: any. */
struct tide_discovery;

struct tide_discovery_options {
    const char *component;        /* For the log. Static. */
    struct tide_metric *failures; /* Counts failed attempts. */
    /* Called when a status has changed, from any thread. Must not call this library. */
    void (*changed)(void *context);
    void *context;
};

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_discovery_new(const struct tide_discovery_options *options,
                                                   struct tide_discovery **out);
void tide_discovery_free(struct tide_discovery *discovery); /* NULL is allowed. */

/* Starts the providers that configs need, unless they run already. Borrows nothing.
 * Errors: TIDE_ERR_NO_MEMORY, and the status of configs has an error. */
TIDE_CHECK_RESULT enum tide_err tide_discovery_require(struct tide_discovery *discovery,
                                                       const struct tide_sd_configs *configs);
/* Stops the providers that were not required since the last call. May take a few seconds. */
void tide_discovery_prune(struct tide_discovery *discovery);

struct tide_discovery_status {
    uint64_t version;       /* Rises when the targets may have changed. */
    bool is_pending;        /* A provider has not finished its first attempt. */
    bool is_undefined;      /* Only for kubernetes.h: the server does not know the resource. */
    struct tide_diag error; /* Why a provider's last attempt has failed; "": none has. */
};
struct tide_discovery_status tide_discovery_status(struct tide_discovery *discovery,
                                                   const struct tide_sd_configs *configs);

/* Receives the labels of a target. They, and what it allocates in arena, are valid during the call.
 * It must not call this library. */
typedef enum tide_err (*tide_target_visitor)(void *context, struct tide_labels target,
                                             struct tide_arena *arena);
/* Calls visit for each target that is known now. Errors: TIDE_ERR_NO_MEMORY; those of visit. */
TIDE_CHECK_RESULT enum tide_err tide_discovery_targets(struct tide_discovery *discovery,
                                                       const struct tide_sd_configs *configs,
                                                       tide_target_visitor visit, void *context);

#endif
