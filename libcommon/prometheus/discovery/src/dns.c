/* Discovers targets by DNS: SRV, A, AAAA, MX and NS records. */
#define _DEFAULT_SOURCE /* res_nsearch(), ns_parserr() */

#include "provider_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdio.h>

/* A DNS message has at most this many bytes. */
#define RESPONSE_BYTES_MAX 65535u
/* The size of a response by UDP that a question offers to take. It is that of Prometheus. */
#define EDNS_BYTES 4096
/* The timeout in seconds and the number of attempts. Both are low, so that a process can stop soon
 * even if no DNS server responds. */
#define TRY_S 1
#define TRIES 2
#define REFRESH_MS_DEFAULT 30000

static const struct record_type {
    const char *name;
    int code;
    /* The data begins with so many bytes: the address, or what comes before the name. */
    unsigned fixed_bytes;
    const char *target_label; /* NULL: the data is an address. */
} record_types[] = {
    {"SRV", ns_t_srv, 6, "__meta_dns_srv_record_target"},
    {"A", ns_t_a, 4, NULL},
    {"AAAA", ns_t_aaaa, 16, NULL},
    {"MX", ns_t_mx, 2, "__meta_dns_mx_record_target"},
    {"NS", ns_t_ns, 0, "__meta_dns_ns_record_target"},
    {NULL, ns_t_invalid, 0, NULL},
};

static const struct record_type *type_of(const struct tide__provider_spec *spec)
{
    const struct record_type *type = record_types;

    while (type->name != NULL && !tide_equal_fold_str(spec->type, type->name))
        type++;
    return type;
}

/* Returns whether a name can be part of a URL. */
static bool is_host(const char *name)
{
    return name[0] != '\0' && name[0] != '.' &&
           name[strspn(
               name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.")] == '\0';
}

/* Adds the target of a record. Others, such as aliases, are skipped. Returns false if it is
 * malformed. */
static bool add_record(struct tide__provider *p, const ns_msg *message, const ns_rr *record)
{
    const struct record_type *type = type_of(&p->spec);
    const uint8_t *data = ns_rr_rdata(*record);
    struct tide_label_builder *b = &p->labels;
    struct tide_slice port = TIDE_LABEL_PRINTF(b, "%u", p->spec.port);
    char host[NS_MAXDNAME];

    if ((int)ns_rr_type(*record) != type->code)
        return true;
    if (type->target_label == NULL) {
        if (ns_rr_rdlen(*record) != type->fixed_bytes ||
            inet_ntop(type->code == ns_t_a ? AF_INET : AF_INET6, data, host, sizeof(host)) == NULL)
            return false;
    } else {
        if (ns_rr_rdlen(*record) <= type->fixed_bytes ||
            ns_name_uncompress(ns_msg_base(*message), ns_msg_end(*message),
                               data + type->fixed_bytes, host, sizeof(host)) < 0)
            return false;
        if (!is_host(host))
            return true; /* The root means that there is no such service. */
        tide_label_builder_set(b, tide_slice_str(type->target_label),
                               TIDE_LABEL_PRINTF(b, "%s.", host));
    }
    if (type->code == ns_t_srv) { /* The port follows priority and weight. */
        port = TIDE_LABEL_PRINTF(b, "%d", data[4] << 8 | data[5]);
        tide_label_builder_set(b, TIDE_SLICE("__meta_dns_srv_record_port"), port);
    }
    tide__set_address(b, tide_slice_str(host), port);
    tide__provider_end_labels(p);
    return true;
}

enum tide_err tide__dns_read(struct tide__provider *p, struct tide_slice response,
                             struct tide_diag *diag)
{
    ns_msg message;
    bool ok = response.len <= RESPONSE_BYTES_MAX &&
              ns_initparse(response.ptr, (int)response.len, &message) >= 0;

    TIDE_ASSERT(type_of(&p->spec)->name != NULL); /* The configuration has been checked. */
    TIDE_ASSERT(p->group.len == 0);               /* The common labels come first. */
    tide_label_builder_set(&p->labels, TIDE_SLICE("__meta_dns_name"), p->spec.location);
    tide__provider_end_labels(p);
    for (int i = 0; ok && i < ns_msg_count(message, ns_s_an); i++) {
        ns_rr record;

        ok = ns_parserr(&message, ns_s_an, i, &record) >= 0 && add_record(p, &message, &record);
    }
    return ok ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "malformed DNS response");
}

/* The questions for one name. */
struct lookup {
    struct __res_state state;
    const char *name;
    int type;
    uint8_t *response;
    int len;         /* That of a response with records. 0: there is none yet. */
    bool has_failed; /* It is not known whether one of the names has records. */
    bool is_silent;  /* No server has responded to one of the questions. */
};

/* Sends a question, and returns the length of the response, or -1. Without EDNS (RFC 6891), Consul
 * sends three records and no sign that there are more. The resolver's own EDNS offers only 1,200
 * bytes, and so would still get fewer records than Prometheus. */
static int exchange(struct lookup *l, const char *name)
{
    static const uint8_t option[11] = {0, 0, ns_t_opt, EDNS_BYTES >> 8, EDNS_BYTES & 0xff};
    uint8_t query[NS_PACKETSZ + sizeof(option)];
    const int query_len = res_nmkquery(&l->state, ns_o_query, name, ns_c_in, l->type, NULL, 0, NULL,
                                       query, NS_PACKETSZ);
    HEADER header = {0};
    int len;

    if (query_len < 0)
        return -1;
    memcpy(query + query_len, option, sizeof(option));
    query[NS_HFIXEDSZ - 1] = 1; /* The number of additional records. */
    memset(l->response, 0, NS_HFIXEDSZ);
    len = res_nsend(&l->state, query, query_len + (int)sizeof(option), l->response,
                    (int)RESPONSE_BYTES_MAX);
    memcpy(&header, l->response, sizeof(header));
    l->is_silent |= len < 0 && !header.qr;
    if (!header.qr || (header.rcode != ns_r_formerr && header.rcode != ns_r_notimpl))
        return len;
    query[NS_HFIXEDSZ - 1] = 0; /* This server does not know EDNS. */
    return res_nsend(&l->state, query, query_len, l->response, (int)RESPONSE_BYTES_MAX);
}

/* Asks for the name in a domain, or for the name itself if that is NULL, unless it has been found.
 */
static void ask(struct lookup *l, const char *domain)
{
    char name[NS_MAXDNAME];
    uint8_t packed[NS_MAXCDNAME];
    HEADER header;
    int len;

    if (l->len > 0)
        return;
    len = snprintf(name, sizeof(name), "%s%s%s", l->name, domain != NULL ? "." : "",
                   domain != NULL ? domain : "");
    if (len >= (int)sizeof(name) || ns_name_pton(name, packed, sizeof(packed)) < 0) {
        l->has_failed |= domain == NULL; /* In a domain, a name that is too long just is not. */
        return;
    }
    len = exchange(l, name);
    memcpy(&header, l->response, sizeof(header));
    if (len < NS_HFIXEDSZ || (header.rcode != ns_r_noerror && header.rcode != ns_r_nxdomain))
        l->has_failed = true;
    else if (header.rcode == ns_r_noerror && header.ancount != 0)
        l->len = len;
}

/* Tries the search domains in the order of resolv.conf(5). */
static void search(struct lookup *l)
{
    const bool is_absolute = tide_slice_ends(tide_slice_str(l->name), TIDE_SLICE("."));
    unsigned dots = 0;
    size_t count = 0;

    for (const char *at = l->name; *at != '\0'; at++)
        dots += *at == '.';
    if (is_absolute || dots >= l->state.ndots)
        ask(l, NULL);
    if (is_absolute)
        return;
    for (; count < MAXDNSRCH && l->state.dnsrch[count] != NULL && !l->is_silent; count++)
        if (l->state.dnsrch[count][0] != '.') /* The root is the name itself. */
            ask(l, l->state.dnsrch[count]);
    if (dots < l->state.ndots)
        ask(l, NULL);
    /* The state shows only the first domains, but the resolver knows all. */
    if (l->len == 0 && !l->has_failed && count == MAXDNSRCH) {
        l->state.options |= RES_USE_EDNS0;
        l->len =
            res_nsearch(&l->state, l->name, ns_c_in, l->type, l->response, (int)RESPONSE_BYTES_MAX);
        l->has_failed =
            l->len < 0 && l->state.res_h_errno != HOST_NOT_FOUND && l->state.res_h_errno != NO_DATA;
    }
}

enum tide_err tide__dns_refresh(struct tide__provider *p, struct tide_diag *diag)
{
    struct lookup l = {
        .name = tide_arena_printf(p->labels.arena, "%.*s", TIDE_SLICE_ARGS(p->spec.location)),
        .type = type_of(&p->spec)->code,
        .response = tide_arena_new_array(p->labels.arena, RESPONSE_BYTES_MAX, 1)};
    enum tide_err err = TIDE_OK;

    if (l.name == NULL || l.response == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (res_ninit(&l.state) != 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot read /etc/resolv.conf");
    l.state.retrans = TRY_S;
    l.state.retry = TRIES;
    search(&l);
    res_nclose(&l.state);
    if (l.len > 0)
        err = tide__dns_read(p, (struct tide_slice){l.response, (size_t)l.len}, diag);
    else if (l.has_failed)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot look up the name: %s",
                            l.is_silent ? "no name server responds"
                                        : "it is invalid, or the name server has failed");
    return err == TIDE_OK ? tide__provider_put(p, p->spec.location) : err;
}

static enum tide_err read_config(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct fields {
        struct tide__provider_spec spec;
        struct tide_yaml_strings names;
    } from = {.spec = {.refresh = tide__dns_refresh,
                       .refresh_ms = REFRESH_MS_DEFAULT,
                       .type = TIDE_SLICE("SRV")}};
    static const struct tide_yaml_key keys[] = {
        {"names", tide_yaml_list, offsetof(struct fields, names)},
        {"type", tide_yaml_string, offsetof(struct fields, spec.type)},
        {"port", tide_yaml_number, offsetof(struct fields, spec.port)},
        {"refresh_interval", tide_yaml_duration, offsetof(struct fields, spec.refresh_ms)},
    };
    enum tide_err err = TIDE_YAML_KEYS(yaml, node, keys, &from);
    const struct record_type *type = type_of(&from.spec);

    if (err != TIDE_OK)
        return err;
    if (from.names.count == 0)
        return tide_yaml_fail(yaml, node, "dns_sd_configs: there are no names");
    if (type->name == NULL)
        return tide_yaml_fail(yaml, node,
                              "dns_sd_configs: the type must be SRV, A, AAAA, MX or NS");
    if (type->code != ns_t_srv && (from.spec.port == 0 || from.spec.port > 65535))
        return tide_yaml_fail(yaml, node, "dns_sd_configs: type %s needs a port", type->name);
    for (size_t i = 0; i < from.names.count && err == TIDE_OK; i++) {
        from.spec.location = from.names.list[i];
        err = tide__configs_add(yaml, out, &(struct tide_sd_config){.specs[0] = from.spec});
    }
    return err;
}

enum tide_err tide_sd_yaml_dns(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    return tide_yaml_each(yaml, node, read_config, out);
}
