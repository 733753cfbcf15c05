/* Discovers Alertmanagers by DNS: SRV, A and AAAA records. */
#define _DEFAULT_SOURCE /* res_nsearch(), ns_parserr() */

#include "discovery_private.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdio.h>

/* A DNS message has at most this many bytes. */
#define ANSWER_BYTES_MAX 65535u
/* The timeout in seconds and the number of attempts. Both are low, so that a ruler can stop soon
 * even if no DNS server responds. */
#define TRY_S 1
#define TRIES 2

/* ---- Responses ---- */

static int type_of(const struct tide__sd_config *lookup)
{
    return tide_slice_eq(lookup->type, TIDE_SLICE("SRV")) ? ns_t_srv
           : tide_slice_eq(lookup->type, TIDE_SLICE("A")) ? ns_t_a
                                                          : ns_t_aaaa;
}

/* Returns whether a name can be part of a URL. */
static bool is_host(const char *name)
{
    return name[0] != '\0' && name[0] != '.' &&
           name[strspn(
               name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.")] == '\0';
}

static enum tide_err add_target(struct tide_arena *arena, struct tide_slice name, const char *host,
                                uint32_t port, bool is_service, struct tide__target_groups *out)
{
    struct tide_slice *address = tide_arena_new_array(arena, 1, sizeof(*address));
    struct tide_label *pairs = tide_arena_new_array(arena, 3, sizeof(*pairs));
    char *text = tide_arena_printf(arena, "%s:%u", host, port);
    char *service = tide_arena_printf(arena, "%s.", host);

    if (address == NULL || pairs == NULL || text == NULL || service == NULL)
        return TIDE_ERR_NO_MEMORY;
    *address = tide_slice_str(text);
    pairs[0] = (struct tide_label){TIDE_SLICE("__meta_dns_name"), name};
    pairs[1] = (struct tide_label){TIDE_SLICE("__meta_dns_srv_record_port"),
                                   tide_slice_str(text + strlen(host) + 1)};
    pairs[2] =
        (struct tide_label){TIDE_SLICE("__meta_dns_srv_record_target"), tide_slice_str(service)};
    out->list[out->count++] =
        (struct tide__target_group){{address, 1}, {pairs, is_service ? 3 : 1}};
    return TIDE_OK;
}

/* Adds the address of a record. Others, such as aliases, are skipped. */
static enum tide_err add_record(const ns_msg *message, const ns_rr *record, struct tide_slice name,
                                const struct tide__sd_config *lookup, struct tide_arena *arena,
                                struct tide__target_groups *out)
{
    const uint8_t *data = ns_rr_rdata(*record);
    const size_t len = ns_rr_rdlen(*record);
    char host[NS_MAXDNAME], address[INET6_ADDRSTRLEN];

    if ((int)ns_rr_type(*record) != type_of(lookup))
        return TIDE_OK;
    if (ns_rr_type(*record) == ns_t_srv) { /* Priority, weight and port, then the target. */
        if (len < 7 || ns_name_uncompress(ns_msg_base(*message), ns_msg_end(*message), data + 6,
                                          host, sizeof(host)) < 0)
            return TIDE_ERR_CORRUPT;
        return is_host(host)
                   ? add_target(arena, name, host, (uint32_t)data[4] << 8 | data[5], true, out)
                   : TIDE_OK; /* The root means that there is no such service. */
    }
    if (len != (ns_rr_type(*record) == ns_t_a ? 4 : 16) ||
        inet_ntop(ns_rr_type(*record) == ns_t_a ? AF_INET : AF_INET6, data, address,
                  sizeof(address)) == NULL)
        return TIDE_ERR_CORRUPT;
    (void)snprintf(host, sizeof(host), ns_rr_type(*record) == ns_t_a ? "%s" : "[%s]", address);
    return add_target(arena, name, host, lookup->port, false, out);
}

enum tide_err tide__dns_read(struct tide_slice answer, struct tide_slice name,
                             const struct tide__sd_config *lookup, struct tide_arena *arena,
                             struct tide__target_groups *out, struct tide_diag *diag)
{
    ns_msg message;
    enum tide_err err = TIDE_OK;

    *out = (struct tide__target_groups){NULL, 0};
    if (answer.len > ANSWER_BYTES_MAX || ns_initparse(answer.ptr, (int)answer.len, &message) < 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "malformed DNS response");
    out->list =
        tide_arena_new_array(arena, (size_t)ns_msg_count(message, ns_s_an) + 1, sizeof(*out->list));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (int i = 0; i < ns_msg_count(message, ns_s_an) && err == TIDE_OK; i++) {
        ns_rr record;

        err = ns_parserr(&message, ns_s_an, i, &record) < 0
                  ? TIDE_ERR_CORRUPT
                  : add_record(&message, &record, name, lookup, arena, out);
    }
    if (err == TIDE_ERR_CORRUPT)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "malformed DNS response");
    return err;
}

/* ---- Queries ---- */

enum tide_err tide__dns_lookup(struct tide_slice name, const struct tide__sd_config *lookup,
                               struct tide_arena *arena, struct tide__target_groups *out,
                               struct tide_diag *diag)
{
    const char *text = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(name));
    uint8_t *answer = tide_arena_new_array(arena, ANSWER_BYTES_MAX, 1);
    struct __res_state state = {0};
    int len, why;

    *out = (struct tide__target_groups){NULL, 0};
    if (text == NULL || answer == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (res_ninit(&state) != 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot read /etc/resolv.conf");
    state.retrans = TRY_S;
    state.retry = TRIES;
    len = res_nsearch(&state, text, ns_c_in, type_of(lookup), answer, (int)ANSWER_BYTES_MAX);
    why = state.res_h_errno;
    res_nclose(&state);
    if (len < 0 && (why == HOST_NOT_FOUND || why == NO_DATA))
        return TIDE_OK;
    if (len < 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot look up \"%s\": %s", text,
                             hstrerror(why));
    return tide__dns_read((struct tide_slice){answer, (size_t)len}, tide_slice_str(text), lookup,
                          arena, out, diag);
}
