/* How Alertmanagers are found and reached: the elements of `ruler.alertmanagers`. They never
 * change. Source: Prometheus documentation, "Configuration", alertmanager_config. */
#ifndef TIDE_RULER_NOTIFIER_CONFIG_PRIVATE_H
#define TIDE_RULER_NOTIFIER_CONFIG_PRIVATE_H

#include "files/yaml_fields_private.h"

#include "tide/http/client_config.h"
#include "tide/relabel/relabel.h"

/* Addresses (HOST:PORT) that have the same labels. */
struct tide__target_group {
    struct tide_yaml_strings targets;
    struct tide_labels labels;
};
struct tide__target_groups {
    struct tide__target_group *list;
    size_t count;
};

/* Where addresses are looked up periodically. */
struct tide__sd_config {
    struct tide_yaml_strings
        files; /* Patterns of paths. If there are none, names are resolved by DNS. */
    struct tide_yaml_strings names;
    struct tide_slice type; /* SRV, A or AAAA. */
    uint32_t port;          /* For A and AAAA. */
    int64_t refresh_ms;
};

struct tide__alertmanager_config {
    struct tide_slice scheme, path_prefix;
    struct tide__target_groups static_configs;
    struct tide__sd_config *lookups; /* First those of files, then those of DNS. */
    size_t lookup_count;
    struct tide_relabel *relabel;       /* For addresses; NULL: none. */
    struct tide_relabel *alert_relabel; /* For alerts, after those for all Alertmanagers. */

    int64_t timeout_ms;
    struct tide_http_client_config http;
};

struct tide__alertmanager_configs {
    struct tide__alertmanager_config *list;
    size_t count;
};

/* Reads the value of `ruler.alertmanagers`, for tide_yaml_key.read. `out` is a struct
 * tide__alertmanager_configs. The caller calls tide__alertmanager_configs_deinit(), also after an
 * error. */
enum tide_err tide__alertmanager_configs_read(struct tide_yaml *yaml,
                                              const struct yaml_node_s *node, void *out);
void tide__alertmanager_configs_deinit(struct tide__alertmanager_configs *configs);
/* Reads a list of addresses with labels, as in file_sd_config and static_configs. `out` is a struct
 * tide__target_groups. */
enum tide_err tide__target_groups_read(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                       void *out);

/* relabel_config.c: reads a list of relabeling rules. `out` is a struct tide_relabel *, which the
 * caller frees. */
enum tide_err tide__yaml_relabel(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out);

#endif
