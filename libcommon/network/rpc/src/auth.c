/* Finds out who has made a call, and whether the caller may do so. */
#include "rpc_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/rpc/authorize.h"

#include <grpc/support/alloc.h>
#include <openssl/crypto.h>
#include <stdio.h>

/* Header of each call between processes that share a token. */
#define TOKEN_KEY "tide-token"
/* Shortest time between two lines about refused calls. */
#define REFUSED_MS 60000

TIDE_COUNTER(
    unauthenticated, "tide_rpc_unauthenticated_calls_total", "",
    "Calls and streams that were admitted only because TLS or the join token is optional.");

/* Returns the value of a header of the call, or an empty slice. */
struct tide_slice tide__rpc_header(const struct tide_rpc_call *call, const char *name)
{
    for (size_t i = 0; i < call->metadata.count; i++) {
        const grpc_metadata *header = &call->metadata.metadata[i];

        if (grpc_slice_str_cmp(header->key, name) == 0)
            return (struct tide_slice){GRPC_SLICE_START_PTR(header->value),
                                       GRPC_SLICE_LENGTH(header->value)};
    }
    return (struct tide_slice){0};
}

void tide__rpc_peer(grpc_call *call, char out[TIDE__RPC_ADDRESS_BYTES], char port[8])
{
    char *peer = grpc_call_get_peer(call); /* "ipv4:192.0.2.7:80" or "ipv6:%5B::1%5D:80". */
    const char *colon = strrchr(peer, ':');

    if (sscanf(peer, "ipv4:%45[0-9.]", out) != 1 &&
        sscanf(peer, "ipv6:%%5B%45[0-9a-f:.]", out) != 1)
        out[0] = '\0';
    if (port != NULL)
        snprintf(port, 8, "%s", colon != NULL ? colon + 1 : "");
    gpr_free(peer);
}

/* Appends the names in the caller's verified certificate, each followed by a NUL: its common name,
 * or the alternative ones. */
static void add_names(const struct tide_rpc_call *call, bool common, struct tide_buf *out)
{
    grpc_auth_context *context = grpc_call_auth_context(call->call);
    grpc_auth_property_iterator names = grpc_auth_context_find_properties_by_name(
        context, common ? GRPC_X509_CN_PROPERTY_NAME : GRPC_X509_SAN_PROPERTY_NAME);
    const grpc_auth_property *name;

    while ((name = grpc_auth_property_iterator_next(&names)) != NULL) {
        /* With a NUL, a name would look like two. */
        if (name->value_length == 0 || memchr(name->value, '\0', name->value_length) != NULL)
            continue;
        tide_buf_add(out, (const uint8_t *)name->value, name->value_length);
        tide_buf_byte(out, '\0');
    }
    grpc_auth_context_release(context);
}

int64_t tide_rpc_call_left_ms(const struct tide_rpc_call *call)
{
    return tide__rpc_left_ms(call->deadline);
}

/* ---- The token ---- */

void tide__rpc_token_set(struct tide_rpc_env *env, const char *tokens)
{
    env->tokens = grpc_slice_from_copied_string(tokens);
    env->token =
        (grpc_metadata){.key = grpc_slice_from_static_string(TOKEN_KEY),
                        .value = grpc_slice_from_copied_buffer(tokens, strcspn(tokens, "\n"))};
    env->has_token = true;
}

void tide__rpc_token_deinit(struct tide_rpc_env *env)
{
    if (!env->has_token)
        return;
    grpc_slice_unref(env->tokens);
    grpc_slice_unref(env->token.value);
}

/* Returns whether a call has one of the tokens. */
static bool has_token(const struct tide_rpc_env *env, const struct tide_rpc_call *call)
{
    const struct tide_slice shown = tide__rpc_header(call, TOKEN_KEY);
    struct tide_slice rest = {GRPC_SLICE_START_PTR(env->tokens), GRPC_SLICE_LENGTH(env->tokens)};
    bool found = false;

    while (rest.len > 0) {
        const uint8_t *end = memchr(rest.ptr, '\n', rest.len);
        const size_t len = end != NULL ? (size_t)(end - rest.ptr) : rest.len;

        found =
            found || (len > 0 && len == shown.len && CRYPTO_memcmp(rest.ptr, shown.ptr, len) == 0);
        rest = (struct tide_slice){rest.ptr + len + (end != NULL), rest.len - len - (end != NULL)};
    }
    return found;
}

/* ---- Admission ---- */

void tide__rpc_caller_names(const struct tide_rpc_call *call, struct tide_buf *out)
{
    add_names(call, true, out);
    add_names(call, false, out);
}

struct tide_rpc_caller tide_rpc_call_caller(const struct tide_rpc_call *call)
{
    struct tide_rpc_caller caller = {.name = ""};
    struct tide_buf names = {0};

    static_assert(sizeof(caller.address) >= TIDE__RPC_ADDRESS_BYTES, "an address does not fit");
    tide__rpc_peer(call->call, caller.address, NULL);
    tide__rpc_caller_names(call, &names);
    if (!names.failed && names.len > 0)
        snprintf(caller.name, sizeof(caller.name), "%s", (const char *)names.ptr);
    tide_buf_deinit(&names);
    return caller;
}

/* A caller gains nothing by forging the names that a proxy passes on, because its own count too. */
static bool has_name(const struct tide_rpc_env *env, const struct tide_rpc_call *call,
                     const char *method)
{
    const struct tide_slice original = tide__rpc_header(call, TIDE__RPC_CALLER_KEY);
    struct tide_buf names = {0};
    bool admitted;

    if (original.len > 0 && (original.ptr[original.len - 1] != 0 ||
                             !env->admits(env->admits_context, method, original)))
        return false;
    tide__rpc_caller_names(call, &names);
    admitted = !names.failed && env->admits(env->admits_context, method, tide_buf_view(&names));
    tide_buf_deinit(&names);
    return admitted;
}

static bool uses_tls(const struct tide_rpc_call *call)
{
    grpc_auth_context *context = grpc_call_auth_context(call->call);
    grpc_auth_property_iterator types = grpc_auth_context_find_properties_by_name(
        context, GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME);
    const grpc_auth_property *type = grpc_auth_property_iterator_next(&types);
    const bool is_tls = type != NULL && strcmp(type->value, GRPC_SSL_TRANSPORT_SECURITY_TYPE) == 0;

    grpc_auth_context_release(context);
    return is_tls;
}

static void log_refusal(const struct tide_rpc_call *call, const char *method, const char *reason)
{
    struct tide_rpc_env *env = call->poller->env;
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t last_ms = atomic_load_explicit(&env->refused_ms, memory_order_relaxed);
    char address[TIDE__RPC_ADDRESS_BYTES];

    if ((last_ms != 0 && now_ms - last_ms < REFUSED_MS) ||
        !atomic_compare_exchange_strong(&env->refused_ms, &last_ms, now_ms))
        return;
    tide__rpc_peer(call->call, address, NULL);
    tide_log(TIDE_LOG_WARN, "rpc", "rejected an unauthorized RPC", "address=%s method=%s reason=%s",
             address, method, reason);
}

static bool is_plaintext(const struct tide_rpc_call *call)
{
    return call->poller->env->detects_tls && !uses_tls(call);
}

bool tide_rpc_call_admits(const struct tide_rpc_call *call, const char *operation)
{
    const struct tide_rpc_env *env = call->poller->env;

    if (env->admits == NULL || is_plaintext(call) || has_name(env, call, operation))
        return true;
    log_refusal(call, operation, "the names in its certificate are not allowed");
    return false;
}

bool tide__rpc_admits(const struct tide_rpc_call *call, const char *method)
{
    const struct tide_rpc_env *env = call->poller->env;
    const bool omits_token =
        env->has_token && env->token_optional && tide__rpc_header(call, TOKEN_KEY).len == 0;

    if (env->has_token && !omits_token && !has_token(env, call)) {
        log_refusal(call, method,
                    "its join token is missing or wrong; a running cluster first gets one with "
                    "cluster.join_token_optional=true, in the Helm chart joinToken.optional=true");
        return false;
    }
    if (!tide_rpc_call_admits(call, method))
        return false;
    if (omits_token || is_plaintext(call))
        tide_metric_add(&unauthenticated, 1);
    return true;
}
