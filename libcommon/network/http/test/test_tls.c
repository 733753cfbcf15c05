/* HTTPS connections in states that are rare in practice. */
#define _GNU_SOURCE /* RTLD_NEXT */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <dlfcn.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tide/base/file.h"
#include "tide/http/server.h"

#include "support_client.h"

static char path[] = "/tmp/tide_tls_XXXXXX"; /* The certificate and its key. */
static char settings_path[] = "/tmp/tide_web_XXXXXX";

/* ---- A server whose socket is full in the middle of a handshake ---- */

static size_t junk_bytes; /* What fills it. */
static bool wants_write;
static sem_t sent, accepted;

/* Replace the functions of OpenSSL that the server calls. The first attempt sends everything, waits
 * for the client's response, and then finds that the socket takes no more. */
int SSL_accept(SSL *tls)
{
    static const char junk[65536];
    struct pollfd answer = {.fd = SSL_get_fd(tls), .events = POLLIN};
    int result;
    ssize_t put;

    if (junk_bytes > 0) {
        result = SSL_do_handshake(tls);
        if (result == 1)
            sem_post(&accepted);
        return result;
    }
    SSL_set_num_tickets(tls, 0);
    result = SSL_do_handshake(tls);
    sem_post(&sent);
    assert_int_equal(poll(&answer, 1, 10000), 1);
    while ((put = send(answer.fd, junk, sizeof(junk), MSG_NOSIGNAL | MSG_DONTWAIT)) > 0)
        junk_bytes += (size_t)put;
    wants_write = true;
    return result;
}

int SSL_get_error(const SSL *tls, int result)
{
    int (*next)(const SSL *tls, int result);
    const bool wanted = wants_write;

    wants_write = false;
    *(void **)&next = dlsym(RTLD_NEXT, "SSL_get_error");
    return wanted ? SSL_ERROR_WANT_WRITE : next(tls, result);
}

/* The client responds only after the first attempt. */
static int wait_for_server(X509_STORE_CTX *chain, void *context)
{
    (void)chain;
    (void)context;
    sem_wait(&sent);
    return 1;
}

/* ---- The test ---- */

static void save_certificate(void)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    FILE *file = fopen(path, "w");

    assert_non_null(file);
    X509_gmtime_adj(X509_getm_notBefore(certificate), 0);
    X509_gmtime_adj(X509_getm_notAfter(certificate), 3600);
    X509_set_pubkey(certificate, key);
    assert_true(X509_sign(certificate, key, EVP_sha256()) > 0);
    assert_int_equal(PEM_write_X509(file, certificate), 1);
    assert_int_equal(PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL), 1);
    assert_int_equal(fclose(file), 0);
    X509_free(certificate);
    EVP_PKEY_free(key);
}

static void tell(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};

    (void)context;
    tide_http_respond(x, 200, "text/plain", &body);
}

static struct tide_http_server *start(struct tide_auth **auth)
{
    static const struct tide_http_route routes[] = {
        {"GET", "/tell", TIDE_HTTP_READ, TIDE_HTTP_POOL_QUERY, 0, tell, NULL, TIDE_HTTP_REFUSES}};
    struct tide_http_options options = {.listen = "127.0.0.1:0",
                                        .loop_threads = 1,
                                        .pool_threads = {1, 1, 1, 1},
                                        .pool_queue_max = {4, 4, 4, 4},
                                        .connections_max = 10,
                                        .idle_timeout_s = 30,
                                        .request_timeout_s = 30,
                                        .bodies_bytes_max = 16 << 20,
                                        .routes = routes,
                                        .route_count = 1};
    struct tide_http_server *server;
    struct tide_buf text = {0};

    tide_buf_printf(&text, "tls_server_config: {cert_file: %s, key_file: %s}\n", path, path);
    assert_int_equal(tide_file_save(settings_path, tide_buf_view(&text), NULL), TIDE_OK);
    tide_buf_deinit(&text);
    assert_int_equal(tide_auth_open(settings_path, auth, NULL), TIDE_OK);
    options.auth = *auth;
    assert_int_equal(tide_http_server_start(&options, &server, NULL), TIDE_OK);
    return server;
}

static void test_handshake__ends_while_the_socket_is_full(void **state)
{
    static const char request[] = "GET /tell HTTP/1.1\r\nHost: localhost\r\n\r\n";
    SSL_CTX *settings = SSL_CTX_new(TLS_client_method());
    struct tide_auth *auth;
    struct tide_http_server *server;
    SSL *tls;
    char bytes[65536];
    int fd;

    (void)state;
    save_certificate();
    SSL_CTX_set_cert_verify_callback(settings, wait_for_server, NULL);
    tls = SSL_new(settings);
    server = start(&auth);
    fd = client_connect(tide_http_server_port(server));
    assert_int_equal(SSL_set_fd(tls, fd), 1);
    assert_int_equal(SSL_connect(tls), 1);
    sem_wait(&accepted);
    for (size_t got = 0; got < junk_bytes;) {
        const size_t rest = junk_bytes - got;
        const ssize_t now = recv(fd, bytes, rest < sizeof(bytes) ? rest : sizeof(bytes), 0);

        assert_true(now > 0);
        got += (size_t)now;
    }
    assert_int_equal(SSL_write(tls, request, sizeof(request) - 1), sizeof(request) - 1);
    assert_true(SSL_read(tls, bytes, sizeof(bytes)) > 12);
    assert_memory_equal(bytes, "HTTP/1.1 200", 12);
    SSL_free(tls);
    SSL_CTX_free(settings);
    close(fd);
    tide_http_server_stop(server, 1000);
    tide_auth_close(auth);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_handshake__ends_while_the_socket_is_full),
    };
    const int fds[] = {mkstemp(path), mkstemp(settings_path)};
    int failed;

    if (fds[0] < 0 || fds[1] < 0)
        return 1;
    close(fds[0]);
    close(fds[1]);
    sem_init(&sent, 0, 0);
    sem_init(&accepted, 0, 0);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(path);
    unlink(settings_path);
    return failed;
}
