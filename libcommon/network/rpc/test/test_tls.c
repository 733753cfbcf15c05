/* Mutual TLS, with certificates that the openssl command makes. Without that command the tests are
 * skipped. */
#include "support_rpc.h"
#include "tcp/tcp_private.h"

#include "tide/base/file.h"

#include <grpc/support/time.h>
#include <openssl/err.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

static char dir[64] = "/tmp/tide-rpc-tls-XXXXXX";
static bool has_openssl;

/* Two authorities, a certificate of each for node.test and 127.0.0.1. */
static const char make[] =
    "set -eu; cd %s; for a in a b; do"
    " openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $a-ca.key"
    "  -out $a-ca.pem -subj /CN=authority-$a -days 2;"
    " openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $a.key"
    "  -out $a.csr -subj /CN=node;"
    " echo subjectAltName=DNS:node.test,IP:127.0.0.1 >san;"
    " openssl x509 -req -in $a.csr -CA $a-ca.pem -CAkey $a-ca.key -CAcreateserial -out $a.pem"
    "  -days 2 -extfile san;"
    "done;"
    /* An intermediate authority, and a certificate that it has signed. */
    " openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout m-ca.key"
    "  -out m-ca.csr -subj /CN=authority-m; echo basicConstraints=critical,CA:true >ca;"
    " openssl x509 -req -in m-ca.csr -CA a-ca.pem -CAkey a-ca.key -CAcreateserial -out m-ca.pem"
    "  -days 2 -extfile ca;"
    " openssl x509 -req -in a.csr -CA m-ca.pem -CAkey m-ca.key -CAcreateserial -out m.pem"
    "  -days 2 -extfile san; cp a.key m.key;"
    " (cat a-ca.pem; head -c 1 /dev/zero; cat b-ca.pem) >nul-ca.pem;"
    " mkdir s c";

static void shell(const char *format, ...)
{
    char command[2048];
    va_list args;

    va_start(args, format);
    vsnprintf(command, sizeof(command), format, args);
    va_end(args);
    assert_int_equal(system(command), 0);
}

static int start(void **state)
{
    char quiet[sizeof(make) + sizeof(dir) + 32];

    (void)state;
    has_openssl = system("openssl version >/dev/null 2>&1") == 0;
    if (!has_openssl)
        return 0;
    if (mkdtemp(dir) == NULL)
        return -1;
    snprintf(quiet, sizeof(quiet), "exec >/dev/null 2>&1; ");
    snprintf(quiet + strlen(quiet), sizeof(quiet) - strlen(quiet), make, dir);
    return system(quiet) == 0 ? 0 : -1;
}

static int stop(void **state)
{
    (void)state;
    if (has_openssl)
        shell("rm -rf %s", dir);
    return 0;
}

#define NEEDS_OPENSSL                                                                              \
    do {                                                                                           \
        if (!has_openssl)                                                                          \
            skip();                                                                                \
    } while (0)

struct paths {
    char ca[128];
    char cert[128];
    char key[128];
    struct tide_rpc_options options;
};

static const struct tide_rpc_options *use(struct paths *paths, const char *ca, const char *cert,
                                          const char *key)
{
    snprintf(paths->ca, sizeof(paths->ca), "%s/%s", dir, ca);
    snprintf(paths->cert, sizeof(paths->cert), "%s/%s", dir, cert);
    snprintf(paths->key, sizeof(paths->key), "%s/%s", dir, key);
    paths->options = (struct tide_rpc_options){.tls = {.ca.path = tide_slice_str(paths->ca),
                                                       .cert.path = tide_slice_str(paths->cert),
                                                       .key.path = tide_slice_str(paths->key)}};
    return &paths->options;
}

static enum tide_err echo(struct tide_rpc_channel *channel)
{
    struct tide_buf request = {0};
    struct tide_buf response = {0};
    enum tide_err err;

    tide_buf_str(&request, "abc");
    err = tide_rpc_call_wait(channel, "/test.Rig/Echo", &request, 10000, &response, NULL);
    tide_buf_deinit(&response);
    return err;
}

/* One call by a client of its own. */
static enum tide_err echo_as(const struct rig *rig, const struct tide_rpc_options *options)
{
    struct tide_rpc_env *env;
    struct tide_rpc_channel *channel;
    char address[64];
    enum tide_err err;

    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig->port);
    assert_int_equal(tide_rpc_env_new(options, &env, NULL), TIDE_OK);
    assert_int_equal(tide_rpc_channel_new(env, address, &channel), TIDE_OK);
    err = echo(channel);
    tide_rpc_channel_free(channel);
    tide_rpc_env_free(env);
    return err;
}

static void test_tls__lets_in_whom_the_authority_has_signed(void **state)
{
    struct rig rig;
    struct paths paths;
    struct tide_rpc_options named;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    assert_int_equal(echo(rig.channel), TIDE_OK);
    assert_int_equal(echo_as(&rig, &paths.options), TIDE_OK);
    named = paths.options;
    named.tls.server_name = TIDE_SLICE("node.test");
    assert_int_equal(echo_as(&rig, &named), TIDE_OK);
    named.tls.server_name = TIDE_SLICE("other.test");
    assert_int_equal(echo_as(&rig, &named), TIDE_ERR_UNAVAILABLE);
    rig_stop(&rig);
}

static void test_tls__keeps_out_everybody_else(void **state)
{
    struct rig rig;
    struct paths paths;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    /* A certificate of another authority; a server whose authority is not ours; no TLS at all. */
    assert_int_equal(echo_as(&rig, use(&paths, "a-ca.pem", "b.pem", "b.key")),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(echo_as(&rig, use(&paths, "b-ca.pem", "a.pem", "a.key")),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(echo_as(&rig, &(struct tide_rpc_options){0}), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(echo(rig.channel), TIDE_OK);
    rig_stop(&rig);
}

/* No client of ours can be without a certificate, so this one is made of gRPC itself. */
static void test_tls__keeps_out_clients_without_a_certificate(void **state)
{
    struct rig rig;
    struct paths paths;
    struct tide_buf ca = {0};
    char target[64];
    grpc_channel_credentials *credentials;
    grpc_channel *channel;
    grpc_completion_queue *queue;
    grpc_connectivity_state connectivity;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    assert_int_equal(tide_file_read(paths.ca, 1 << 20, &ca, NULL), TIDE_OK);
    tide_buf_byte(&ca, '\0');
    credentials = grpc_ssl_credentials_create_ex((const char *)ca.ptr, NULL, NULL, NULL);
    snprintf(target, sizeof(target), "ipv4:127.0.0.1:%u", (unsigned)rig.port);
    channel = grpc_channel_create(target, credentials, NULL);
    queue = grpc_completion_queue_create_for_next(NULL);
    connectivity = grpc_channel_check_connectivity_state(channel, 1);
    while (connectivity != GRPC_CHANNEL_TRANSIENT_FAILURE) {
        grpc_channel_watch_connectivity_state(channel, connectivity, tide__rpc_deadline(10000),
                                              queue, NULL);
        assert_true(
            grpc_completion_queue_next(queue, gpr_inf_future(GPR_CLOCK_MONOTONIC), NULL).success);
        connectivity = grpc_channel_check_connectivity_state(channel, 1);
        assert_int_not_equal(connectivity, GRPC_CHANNEL_READY);
    }
    grpc_channel_destroy(channel);
    grpc_channel_credentials_release(credentials);
    grpc_completion_queue_shutdown(queue);
    while (grpc_completion_queue_next(queue, gpr_inf_future(GPR_CLOCK_MONOTONIC), NULL).type !=
           GRPC_QUEUE_SHUTDOWN)
        ;
    grpc_completion_queue_destroy(queue);
    tide_buf_deinit(&ca);
    rig_stop(&rig);
}

/* Opens a TCP stream, and returns how it ends after one message. busy: NULL, or what the server's
 * thread for streams handles first. */
static enum tide_err stream_as(struct rig *rig, const struct tide_rpc_options *options,
                               struct tide__tcp_socket *busy)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.ptr = busy};
    struct tide_rpc_channel *ours = rig->channel;
    struct tide_rpc_env *env;
    struct rig_client client;
    char address[64];
    enum tide_err err;

    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig->port);
    assert_int_equal(tide_rpc_env_new(options, &env, NULL), TIDE_OK);
    assert_int_equal(tide_rpc_channel_new(env, address, &rig->channel), TIDE_OK);
    /* On a slow machine, gRPC's handshake would use up the time of the request for a ticket. */
    assert_int_equal(echo(rig->channel), TIDE_OK);
    if (busy != NULL)
        assert_int_equal(epoll_ctl(rig->env->tcp->epoll, EPOLL_CTL_ADD, busy->fd, &event), 0);
    rig->tcp = true;
    rig_client_open(&client, rig, "/test.Rig/Echoes", 0);
    (void)rig_client_send(&client, TIDE_SLICE("stop"), SIZE_MAX);
    rig_client_wait_closed(&client);
    err = client.err;
    rig_client_deinit(&client);
    tide_rpc_channel_free(rig->channel);
    tide_rpc_env_free(env);
    rig->channel = ours;
    return err;
}

/* Connects to the port of TCP streams with a valid ticket. Returns whether a message comes back.
 * files: NULL, without TLS. */
static bool gets_in(struct rig *rig, const struct tide_tls_config *files, const char *host)
{
    uint8_t bytes[TIDE__GREETING_BYTES + 6];
    const uint16_t port = rig_request_ticket(rig, "/test.Rig/Echoes", bytes);
    const int fd = rig_connect(port);
    struct tide__rpc_tls *tls = NULL;
    SSL *ssl = NULL;
    bool in;

    memcpy(bytes + TIDE__GREETING_BYTES, "\1\0\0\0\1x", 6);
    if (files != NULL) {
        assert_int_equal(tide__rpc_tls_new(files, &tls, NULL), TIDE_OK);
        ssl = tide__rpc_tls_session(tls, host);
        assert_int_equal(SSL_set_fd(ssl, fd), 1);
        in = SSL_do_handshake(ssl) == 1 && SSL_write(ssl, bytes, sizeof(bytes)) > 0 &&
             SSL_read(ssl, bytes, 1) == 1;
    } else {
        in = send(fd, bytes, sizeof(bytes), MSG_NOSIGNAL) > 0 && recv(fd, bytes, 1, 0) == 1 &&
             bytes[0] == 0; /* A ping, and not an alert of TLS. */
    }
    ERR_clear_error();
    SSL_free(ssl);
    close(fd);
    tide__rpc_tls_free(tls);
    return in;
}

static void test_tls__multiplexed_streams_have_it_too(void **state)
{
    struct rig_client client;
    struct paths paths;
    struct rig rig;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    rig_await_carrier(&rig, "/test.Rig/Count");
    rig_client_open(&client, &rig, "/test.Rig/Count", 0);
    assert_int_equal(rig_client_send(&client, TIDE_SLICE("\x80\0\0\0\0\0\0\0"), 0), TIDE_OK);
    rig_client_wait_closed(&client);
    assert_int_equal(client.err, TIDE_OK);
    assert_int_equal(client.messages, 0x80);
    rig_client_deinit(&client);
    rig_stop(&rig);
}

static void test_tls__tcp_streams_have_it_too(void **state)
{
    struct rig rig;
    struct paths paths;
    struct paths others;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    assert_int_equal(stream_as(&rig, &paths.options, NULL), TIDE_ERR_NOT_LEADER);
    paths.options.tls.server_name = TIDE_SLICE("node.test");
    assert_int_equal(stream_as(&rig, &paths.options, NULL), TIDE_ERR_NOT_LEADER);
    paths.options.tls.server_name = TIDE_SLICE("");
    assert_true(gets_in(&rig, &paths.options.tls, "127.0.0.1"));
    assert_true(gets_in(&rig, &paths.options.tls, "node.test"));
    assert_false(gets_in(&rig, &paths.options.tls, "other.test"));
    assert_false(gets_in(&rig, &use(&others, "a-ca.pem", "b.pem", "b.key")->tls, "node.test"));
    assert_false(gets_in(&rig, &use(&others, "b-ca.pem", "a.pem", "a.key")->tls, "node.test"));
    assert_false(gets_in(&rig, NULL, NULL));
    rig_stop(&rig);
}

/* Takes longer than a client waits for a connection. */
static void stall(struct tide__tcp_socket *socket, uint32_t events)
{
    (void)socket;
    (void)events;
    rig_sleep_ms(1700);
}

static void test_tls__a_slow_handshake_is_not_taken_for_a_firewall(void **state)
{
    struct tide__tcp_socket busy = {.ready = stall};
    struct rig rig;
    struct paths paths;

    (void)state;
    NEEDS_OPENSSL;
    busy.fd = eventfd(1, 0);
    rig_start(&rig, use(&paths, "a-ca.pem", "a.pem", "a.key"));
    assert_int_equal(stream_as(&rig, &paths.options, &busy), TIDE_ERR_NOT_LEADER);
    rig_stop(&rig);
    close(busy.fd);
}

/* Each of the steps without TLS, allow, prefer and require must work with its neighbours. */
static void test_tls__each_mode_admits_the_one_before(void **state)
{
    static const enum tide_rpc_tls_mode modes[] = {TIDE_RPC_TLS_ALLOW, TIDE_RPC_TLS_PREFER,
                                                   TIDE_RPC_TLS_REQUIRE};
    struct tide_rpc_options steps[4] = {{0}};
    struct paths paths, strangers;

    (void)state;
    NEEDS_OPENSSL;
    for (size_t i = 1; i < 4; i++) {
        steps[i] = *use(&paths, "a-ca.pem", "a.pem", "a.key");
        steps[i].tls_mode = modes[i - 1];
    }
    for (size_t server = 0; server < 4; server++) {
        struct rig rig;

        rig_start(&rig, &steps[server]);
        for (size_t client = 0; client < 4; client++) {
            const bool works = client < 2 ? server < 3 : server > 0;

            assert_int_equal(echo_as(&rig, &steps[client]), works ? TIDE_OK : TIDE_ERR_UNAVAILABLE);
            if (works)
                assert_int_equal(stream_as(&rig, &steps[client], NULL), TIDE_ERR_NOT_LEADER);
        }
        assert_int_equal(echo_as(&rig, use(&strangers, "a-ca.pem", "b.pem", "b.key")),
                         TIDE_ERR_UNAVAILABLE);
        rig_stop(&rig);
    }
}

/* gRPC takes any certificate in the file as an authority, not only those that signed themselves. */
static void test_tls__tcp_streams_trust_an_authority_under_another(void **state)
{
    struct rig rig;
    struct paths paths;

    (void)state;
    NEEDS_OPENSSL;
    rig_start(&rig, use(&paths, "m-ca.pem", "m.pem", "m.key"));
    assert_int_equal(echo(rig.channel), TIDE_OK);
    assert_int_equal(stream_as(&rig, &paths.options, NULL), TIDE_ERR_NOT_LEADER);
    rig_stop(&rig);
}

static void test_tls__names_the_file_that_cannot_be_used(void **state)
{
    static const struct {
        const char *ca;
        const char *cert;
        const char *key;
        const char *says;
    } cases[] = {
        {"missing.pem", "a.pem", "a.key", "missing.pem"},
        {"a.key", "a.pem", "a.key", "a.key: no certificate"},
        {"a-ca.pem", "a.csr", "a.key", "a.csr: no certificate"},
        {"a-ca.pem", "a.pem", "a.pem", "a.pem: no unencrypted private key"},
        {"a-ca.pem", "a.pem", "b.key", "b.key: not the key of the certificate"},
        {"nul-ca.pem", "a.pem", "a.key", "has a NUL byte"},
    };

    (void)state;
    NEEDS_OPENSSL;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct paths paths;
        struct tide_rpc_env *env;
        struct tide_diag diag = {0};

        assert_int_equal(
            tide_rpc_env_new(use(&paths, cases[i].ca, cases[i].cert, cases[i].key), &env, &diag),
            TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, cases[i].says));
    }
}

static void test_tls__takes_all_three_files_or_none(void **state)
{
    struct tide_rpc_env *env;
    struct tide_diag diag = {0};

    (void)state;
    assert_int_equal(
        tide_rpc_env_new(&(struct tide_rpc_options){.tls = {.ca.path = TIDE_SLICE("ca")}}, &env,
                         &diag),
        TIDE_ERR_INVALID);
    assert_true(diag.text[0] != '\0');
    assert_int_equal(
        tide_rpc_env_new(&(struct tide_rpc_options){.tls = {.ca.path = TIDE_SLICE(""),
                                                            .cert.path = TIDE_SLICE(""),
                                                            .key.path = TIDE_SLICE("")}},
                         &env, &diag),
        TIDE_ERR_INVALID);
}

static void install(const char *where, const char *whose)
{
    shell("cd %s && cp %s-ca.pem %s/ca.pem && cp %s.pem %s/cert.pem && cp %s.key %s/key.pem", dir,
          whose, where, whose, where, whose, where);
}

static void test_tls__new_connections_use_new_certificates(void **state)
{
    struct rig rig;
    struct paths server;
    struct paths client;
    struct tide_rpc_env *env;
    struct tide_rpc_channel *channel;
    char address[64];

    (void)state;
    NEEDS_OPENSSL;
    install("s", "a");
    install("c", "a");
    rig_start(&rig, use(&server, "s/ca.pem", "s/cert.pem", "s/key.pem"));
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig.port);
    assert_int_equal(
        tide_rpc_env_new(use(&client, "c/ca.pem", "c/cert.pem", "c/key.pem"), &env, NULL), TIDE_OK);
    assert_int_equal(tide_rpc_channel_new(env, address, &channel), TIDE_OK);
    assert_int_equal(echo(channel), TIDE_OK);

    /* A key without its certificate: the old ones stay. */
    shell("cp %s/b.key %s/s/key.pem", dir, dir);
    tide__rpc_tls_reload(rig.env->tls);
    assert_int_equal(echo_as(&rig, &client.options), TIDE_OK);

    install("s", "b");
    tide__rpc_tls_reload(rig.env->tls);
    assert_int_equal(echo(channel), TIDE_OK); /* Its connection is from before. */
    assert_int_equal(echo_as(&rig, &client.options), TIDE_ERR_UNAVAILABLE);

    install("c", "b");
    tide__rpc_tls_reload(env->tls);
    assert_int_equal(echo(channel), TIDE_OK);
    assert_int_equal(echo_as(&rig, &client.options), TIDE_OK);
    tide_rpc_channel_free(channel);
    tide_rpc_env_free(env);
    rig_stop(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tls__lets_in_whom_the_authority_has_signed),
        cmocka_unit_test(test_tls__keeps_out_everybody_else),
        cmocka_unit_test(test_tls__keeps_out_clients_without_a_certificate),
        cmocka_unit_test(test_tls__tcp_streams_have_it_too),
        cmocka_unit_test(test_tls__multiplexed_streams_have_it_too),
        cmocka_unit_test(test_tls__a_slow_handshake_is_not_taken_for_a_firewall),
        cmocka_unit_test(test_tls__each_mode_admits_the_one_before),
        cmocka_unit_test(test_tls__tcp_streams_trust_an_authority_under_another),
        cmocka_unit_test(test_tls__names_the_file_that_cannot_be_used),
        cmocka_unit_test(test_tls__takes_all_three_files_or_none),
        cmocka_unit_test(test_tls__new_connections_use_new_certificates),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
