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

/* A DNS message has at most this many bytes. */
#define RESPONSE_BYTES_MAX 65535u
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

static bool is_absent(int why)
{
    return why == HOST_NOT_FOUND || why == NO_DATA;
}

/* Works like res_nsearch(). That may report a name as absent although the server has not answered
 * for one of the search domains, so each of them is asked again in this case. */
static int search(struct __res_state *state, const char *name, int type, uint8_t *response)
{
    int len = res_nsearch(state, name, ns_c_in, type, response, (int)RESPONSE_BYTES_MAX);

    if (tide_slice_ends(tide_slice_str(name), TIDE_SLICE(".")))
        return len;
    for (char **domain = state->dnsrch; len < 0 && is_absent(state->res_h_errno); domain++) {
        if (*domain != NULL && (*domain)[0] == '.') /* The root. */
            continue;
        /* The list ends with NULL, which stands for the name itself. */
        len = res_nquerydomain(state, name, *domain, ns_c_in, type, response,
                               (int)RESPONSE_BYTES_MAX);
        if (*domain == NULL)
            break;
    }
    return len;
}

enum tide_err tide__dns_refresh(struct tide__provider *p, struct tide_diag *diag)
{
    const char *name =
        tide_arena_printf(p->labels.arena, "%.*s", TIDE_SLICE_ARGS(p->spec.location));
    uint8_t *response = tide_arena_alloc(p->labels.arena, RESPONSE_BYTES_MAX);
    struct __res_state state = {0};
    enum tide_err err = TIDE_OK;
    int len, why;

    if (name == NULL || response == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (res_ninit(&state) != 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot read /etc/resolv.conf");
    state.retrans = TRY_S;
    state.retry = TRIES;
    len = search(&state, name, type_of(&p->spec)->code, response);
    why = state.res_h_errno;
    res_nclose(&state);
    if (len >= 0)
        err = tide__dns_read(p, (struct tide_slice){response, (size_t)len}, diag);
    else if (!is_absent(why))
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot look up the name: %s",
                            hstrerror(why));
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
