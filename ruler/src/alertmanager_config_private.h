/* How Alertmanagers are found and reached: the elements of `ruler.alertmanagers`. They never
 * change. Source: Prometheus documentation, "Configuration", alertmanager_config. */
#ifndef TIDE_RULER_ALERTMANAGER_CONFIG_PRIVATE_H
#define TIDE_RULER_ALERTMANAGER_CONFIG_PRIVATE_H

#include "files/yaml_fields_private.h"

#include "tide/discovery/discovery.h"
#include "tide/http/client_config.h"
#include "tide/relabel/yaml.h"

struct tide__alertmanager_config {
    struct tide_slice scheme, path_prefix;
    struct tide_slice address; /* Only the short form, which has no discovery, has an address. */
    struct tide_sd_configs discovery;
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

/* Returns whether a text is HOST:PORT or HOST, without a path and a user. */
bool tide__is_address(struct tide_slice text);

#endif
