/* The roles of a process, and its addresses in a cluster. */
#include "resolve_private.h"

#include "tide/cluster/map.h"

#include <stdio.h>

static const struct {
    const char *name;
    uint32_t roles;
} role_names[] = {{"all", TIDE_CONFIG_ROLES_ALL},
                  {"ingester", TIDE_CONFIG_ROLE_INGESTER},
                  {"distributor", TIDE_CONFIG_ROLE_DISTRIBUTOR},
                  {"querier", TIDE_CONFIG_ROLE_QUERIER},
                  {"compactor", TIDE_CONFIG_ROLE_COMPACTOR},
                  {"ruler", TIDE_CONFIG_ROLE_RULER},
                  {"scraper", TIDE_CONFIG_ROLE_SCRAPER}};

static enum tide_err resolve_roles(struct tide_config *c, struct tide_diag *diag)
{
    for (const char *text = c->role_names;; text++) {
        const size_t len = strcspn(text, ",");
        uint32_t found = 0;

        for (size_t i = 0; i < sizeof(role_names) / sizeof(role_names[0]); i++)
            if (strlen(role_names[i].name) == len && memcmp(role_names[i].name, text, len) == 0)
                found = role_names[i].roles;
        if (found == 0)
            return tide__config_fail(
                c->values, "target", diag,
                "\"%.*s\" is not one of ingester, distributor, querier, compactor, "
                "ruler, scraper, all",
                (int)(len < 64 ? len : 64), text);
        c->roles |= found;
        text += len;
        if (*text == '\0')
            return TIDE_OK;
    }
}

static struct tide_slice host_of(const char *address)
{
    return (struct tide_slice){(const uint8_t *)address, (size_t)(strrchr(address, ':') - address)};
}

static bool is_any_host(struct tide_slice host)
{
    return host.len == 0 || tide_slice_eq(host, TIDE_SLICE("0.0.0.0")) ||
           tide_slice_eq(host, TIDE_SLICE("[::]"));
}

/* Returns whether a process cannot listen on both addresses. */
static bool conflict(const char *a, const char *b)
{
    const struct tide_slice host_a = host_of(a), host_b = host_of(b);

    if (strcmp(a + host_a.len, ":0") == 0 || strcmp(a + host_a.len, b + host_b.len) != 0)
        return false;
    return is_any_host(host_a) || is_any_host(host_b) || tide_slice_eq(host_a, host_b);
}

static enum tide_err check_ports(struct tide_config *c, struct tide_diag *diag)
{
    const bool is_ingester = c->in_cluster && (c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0;
    char tcp[TIDE_CLUSTER_ADDRESS_BYTES + 16];
    const struct {
        const char *key;
        const char *address; /* NULL: not used. */
    } ports[] = {{"http.listen", c->http_listen},
                 {"otlp.grpc_listen", c->otlp_grpc_listen},
                 {"cluster.listen", is_ingester ? c->rpc_listen : NULL},
                 {"cluster.tcp_port", is_ingester ? tcp : NULL}};

    snprintf(tcp, sizeof(tcp), "%.*s:%u", TIDE_SLICE_ARGS(host_of(c->rpc_listen)), c->tcp_port);
    for (size_t i = 1; i < sizeof(ports) / sizeof(ports[0]); i++)
        for (size_t k = 0; k < i; k++) {
            if (ports[i].address == NULL || ports[k].address == NULL ||
                !conflict(ports[i].address, ports[k].address))
                continue;
            if (ports[i].address != tcp || tide__config_given(c->values, ports[i].key) != NULL)
                return tide__config_fail(c->values, ports[i].key, diag,
                                         "\"%s\" uses the same port as %s (\"%s\")",
                                         ports[i].address, ports[k].key, ports[k].address);
            c->tcp_port = 0; /* The default gives way to a port that the user has chosen. */
        }
    return TIDE_OK;
}

static enum tide_err resolve_advertise(struct tide_config *c, struct tide_diag *diag)
{
    if (c->advertise != NULL)
        return tide__config_is_address(c->advertise, true)
                   ? TIDE_OK
                   : tide__config_fail(c->values, "cluster.advertise", diag,
                                       "\"%s\" is not HOST:PORT", c->advertise);
    if (is_any_host(host_of(c->rpc_listen)) || !tide__config_is_address(c->rpc_listen, true))
        return tide__config_fail(
            c->values, "cluster.advertise", diag,
            "this key (or --advertise) is required, because other processes cannot "
            "connect to cluster.listen \"%s\"",
            c->rpc_listen);
    c->advertise = c->rpc_listen;
    return TIDE_OK;
}

static enum tide_err resolve_section(struct tide_config *c, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (c->seeds.count == 0)
        return tide__config_fail(
            c->values, "cluster.seeds", diag,
            "a process of a cluster needs the HOST:PORT of at least one ingester; "
            "set this key or --seeds");
    for (size_t i = 0; i < c->seeds.count; i++)
        if (!tide__config_is_address(c->seeds.items[i], true))
            return tide__config_fail(c->values, "cluster.seeds", diag, "\"%s\" is not HOST:PORT",
                                     c->seeds.items[i]);
    if (c->replication % 2 == 0)
        return tide__config_fail(c->values, "cluster.replication_factor", diag,
                                 "%u is even; it tolerates no more failures than %u",
                                 c->replication, c->replication - 1);
    if ((c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0)
        err = resolve_advertise(c, diag);
    return err == TIDE_OK ? tide__config_resolve_auth(c, diag) : err;
}

enum tide_err tide__config_resolve_cluster(struct tide_config *c, struct tide_diag *diag)
{
    enum tide_err err = resolve_roles(c, diag);

    if (err == TIDE_OK && c->in_cluster)
        err = resolve_section(c, diag);
    else if (err == TIDE_OK && c->roles != TIDE_CONFIG_ROLES_ALL)
        err = tide__config_fail(c->values, "target", diag,
                                "a process with only some of the roles needs a cluster; set "
                                "cluster.seeds or --seeds");
    return err == TIDE_OK ? check_ports(c, diag) : err;
}
