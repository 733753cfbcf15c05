/* What the mechanisms of discovery share. A provider keeps target groups by key: one for each file,
 * container or Kubernetes object. A group is a sequence of packed label sets: first the labels that
 * all its targets have, then those of each target. */
#ifndef TIDE_DISCOVERY_PROVIDER_PRIVATE_H
#define TIDE_DISCOVERY_PROVIDER_PRIVATE_H

#include "tide/discovery/discovery.h"

#include "tide/base/map.h"
#include "tide/codec/json_reader.h"
#include "tide/http/client.h"
#include "tide/labels/builder.h"

#include <pthread.h>

/* Limit for a file, a response, or an event of a watch. */
#define TIDE__INPUT_BYTES_MAX ((size_t)64 << 20)

struct tide__provider;

/* Everything that decides what a provider finds. Equal ones share a provider. A member needs a row
 * in `spec_members` of discovery.c, or the provider sees 0 in it. */
struct tide__provider_spec {
    /* Updates the groups. Errors with diag. NULL: this spec is not used. */
    enum tide_err (*refresh)(struct tide__provider *p, struct tide_diag *diag);
    int64_t refresh_ms;
    struct tide_slice location; /* A file pattern, a DNS name or a URL. */
    struct tide_slice query;    /* Parameters for the URL, each after an ampersand. */
    /* DNS: of the records. Kubernetes: the role, or empty if the objects are kept as JSON. */
    struct tide_slice type;
    struct tide_slice api, plural, namespace, label_selector, field_selector; /* Kubernetes. */
    /* Consul. The lists are sequences of tide_buf_bytes(). */
    struct tide_slice unix_socket, datacenter, tag_separator, services, tags, filter, health_filter;
    struct tide_slice host_networking_host;
    uint32_t port;
    bool own_namespace, match_first_network;
    struct tide_http_client_config http;
};

/* The providers of a configuration. All but the first are for Kubernetes, and add labels. */
enum { TIDE__TARGETS, TIDE__SERVICES, TIDE__PODS, TIDE__NODES, TIDE__NAMESPACES, TIDE__PROVIDERS };

/* One pass over the targets of a configuration. */
struct tide__visit {
    const struct tide__provider *providers[TIDE__PROVIDERS]; /* NULL: not used. */
    struct tide_arena *arena;
    tide_target_visitor visit;
    /* Is told each group of another provider that the targets depend on, also if that group does
     * not exist. Returns false if there is no memory. May be NULL. */
    bool (*depend)(void *context, size_t provider, struct tide_slice key);
    void *context;
};
/* Visits the targets of a group. Errors: those of tide_discovery_targets(). */
typedef enum tide_err tide__group_visitor(const struct tide__visit *v, struct tide_slice group);

struct tide_sd_config {
    struct tide_sd_config *next;
    struct tide_slice static_group;
    tide__group_visitor *visit; /* NULL: the targets are complete as they are. */
    struct tide__provider_spec specs[TIDE__PROVIDERS];
};
/* Appends a copy of config. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__configs_add(struct tide_yaml *yaml,
                                                  struct tide_sd_configs *to,
                                                  const struct tide_sd_config *config);

struct tide__group {
    struct tide_map_node node;
    struct tide_slice packed; /* Owned. */
    uint64_t input_hash;      /* For the provider: of the file that it was made from. */
    bool is_listed;
};

struct tide__provider {
    struct tide_map_node node; /* By the hash of spec. */
    struct tide_discovery *discovery;
    struct tide_arena *spec_arena;
    struct tide__provider_spec spec;
    struct tide_worker *worker; /* NULL if the discovery is offline. */
    _Atomic bool is_stopping;

    /* Guarded by the lock of the discovery. The provider's thread reads groups without it. */
    struct tide_map groups;
    struct tide_discovery_status status;
    bool has_succeeded, is_required;

    /* For its thread. */
    struct tide_http_client *client;
    struct tide_http_client_response response; /* To its last request. */
    uint32_t failure_count;
    int64_t pause_ms_min; /* A refresh may set this to delay the next one. */
    /* Kubernetes: the resourceVersion that the groups have reached. Empty: a list is needed. */
    struct tide_buf resource_version;
    bool is_undefined;                /* Becomes that of the status with the next report. */
    struct tide_label_builder labels; /* The next label set of `group`. */
    struct tide_buf group;            /* The group that is being built. */
};

/* Stands in for tide_http_client_do(). */
typedef enum tide_err tide__http_responder(void *context,
                                           const struct tide_http_client_request *request,
                                           struct tide_http_client_response *out,
                                           struct tide_diag *diag);

struct tide_discovery {
    struct tide_discovery_options options;
    pthread_mutex_t lock; /* Guards the providers with their groups and statuses, and the feeds. */
    struct tide_map providers;
    struct tide_list feeds;
    tide__http_responder *offline_responder; /* NULL, except in tests. */
};

/* ---- discovery.c. Errors: TIDE_ERR_NO_MEMORY. ---- */

/* Appends `labels` to `group`, and empties them. */
void tide__provider_end_labels(struct tide__provider *p);
/* Stores `group` under a key and marks it as listed; an empty one is removed. Then empties it, and
 * resets the arena of `labels`. */
TIDE_CHECK_RESULT enum tide_err tide__provider_put(struct tide__provider *p, struct tide_slice key);
/* Removes the groups that were not listed in this refresh. */
void tide__provider_sweep(struct tide__provider *p);
/* Sets the status. A refresh that does not end calls this once it has its targets. */
void tide__provider_report(struct tide__provider *p, enum tide_err err,
                           const struct tide_diag *diag);
/* Implements tide_http_client_request.check for a provider. */
enum tide_err tide__provider_check(void *provider, bool has_progressed);
/* Sends a request, and sets p->response. What the request leaves out is taken from the provider.
 * Errors with diag: those of tide_http_client_do(); TIDE_ERR_UNAVAILABLE, the status is not 200. */
TIDE_CHECK_RESULT enum tide_err tide__provider_get(struct tide__provider *p,
                                                   struct tide_http_client_request request,
                                                   struct tide_diag *diag);

/* Receives a group, under the lock of the discovery. */
typedef enum tide_err tide__raw_group_visitor(void *context, const struct tide__group *group);
/* Visits the groups of a spec's provider, once that has succeeded. Errors: those of visit. */
TIDE_CHECK_RESULT enum tide_err tide__provider_groups(struct tide_discovery *discovery,
                                                      const struct tide__provider_spec *spec,
                                                      tide__raw_group_visitor *visit,
                                                      void *context);

/* The keys of a configuration's providers in tide_discovery.providers. 0: it is not used. */
struct tide__provider_keys {
    uint64_t of[TIDE__PROVIDERS];
};
struct tide__provider_keys tide__provider_keys(const struct tide_sd_config *config);
/* Sets v->providers. Returns false if the configuration has no targets yet, because one of them is
 * missing or incomplete. */
bool tide__visit_prepare_locked(const struct tide_discovery *discovery,
                                const struct tide__provider_keys *keys, struct tide__visit *v);
/* Visits the targets of one group of a configuration. Resets v->arena first. */
TIDE_CHECK_RESULT enum tide_err tide__visit_group_locked(const struct tide__visit *v,
                                                         const struct tide_sd_config *config,
                                                         struct tide_slice packed);
/* Adds the next label set of a group to b, without replacing any label. Returns false at its end,
 * and if there is no memory, which sets b->failed. */
bool tide__group_next(struct tide_reader *group, struct tide_label_builder *b);
/* Passes a target on, with those of the defaults that it lacks. */
TIDE_CHECK_RESULT enum tide_err tide__visit_target(const struct tide__visit *v,
                                                   struct tide_label_builder *target,
                                                   const struct tide_label_builder *defaults);

/* ---- feed.c ---- */

/* Tells the feeds that a group of a provider is added, changed or removed. */
void tide__feeds_mark_locked(const struct tide__provider *p, struct tide_slice key);

/* ---- For tests, which run providers without threads and sockets ---- */

/* Makes a new discovery offline. Its providers get no threads, and their HTTP requests go to
 * `respond`, with the context of its options. */
void tide__discovery_set_offline(struct tide_discovery *discovery, tide__http_responder *respond);
/* Returns the provider that was required after `index` others, or NULL. Takes no lock. */
struct tide__provider *tide__discovery_provider(struct tide_discovery *discovery, size_t index);
/* Refreshes a provider once, and returns the milliseconds until its next refresh. */
int64_t tide__discovery_refresh(void *provider);

/* ---- json_labels.c. A path, such as "status.podIP", names members; "" is the value itself. ----
 */

/* Returns the value at a path. If there is none of this type, returns one without items. */
const struct tide_json_value *tide__json_at(const struct tide_json_value *value, const char *path,
                                            enum tide_json_type type);
/* Returns the string, integer or boolean at a path as text, or an empty one. */
struct tide_slice tide__json_text(struct tide_label_builder *b, const struct tide_json_value *value,
                                  const char *path);
/* Sets a label to that text. */
void tide__json_label(struct tide_label_builder *b, const char *name,
                      const struct tide_json_value *value, const char *path);
/* Sets a label for each member of the object at a path, named by prefix and key. fixed_value
 * replaces their values, unless it is NULL. */
void tide__json_map_labels(struct tide_label_builder *b, struct tide_slice prefix,
                           const struct tide_json_value *value, const char *path,
                           const char *fixed_value);
/* Returns prefix and key, in which all characters but ASCII letters and digits become "_". */
struct tide_slice tide__label_name(struct tide_label_builder *b, struct tide_slice prefix,
                                   struct tide_slice key);
/* Sets the address to HOST:PORT, with brackets for IPv6. */
void tide__set_address(struct tide_label_builder *b, struct tide_slice host,
                       struct tide_slice port);

/* ---- target_lists.c ---- */

/* Implements tide__provider_spec.refresh for a file pattern. */
enum tide_err tide__files_refresh(struct tide__provider *p, struct tide_diag *diag);

/* ---- dns.c ---- */

/* Implements tide__provider_spec.refresh for a name. */
enum tide_err tide__dns_refresh(struct tide__provider *p, struct tide_diag *diag);
/* Appends the records of a response to p->group. Errors with diag: TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__dns_read(struct tide__provider *p, struct tide_slice response,
                                               struct tide_diag *diag);

#endif
