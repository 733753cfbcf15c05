/* Consul: a provider watches the catalog and each of its services (watch.c), and keeps the
 * instances of a service as a target group (instances.c). Source: Prometheus 3.16 documentation,
 * "consul_sd_config"; Consul's HTTP API, "Catalog", "Health" and "Blocking Queries". */
#ifndef TIDE_DISCOVERY_CONSUL_PRIVATE_H
#define TIDE_DISCOVERY_CONSUL_PRIVATE_H

#include "provider_private.h"

/* Implements tide__provider_spec.refresh. Once it knows the datacenter, it returns only when the
 * provider stops, or if there is no memory. */
enum tide_err tide__consul_refresh(struct tide__provider *p, struct tide_diag *diag);
/* Writes the group of a service to p->group. `instances` is a response of /v1/health/service. */
void tide__consul_write_service(struct tide__provider *p, struct tide_slice datacenter,
                                struct tide_slice name, const struct tide_json_value *instances);

#endif
