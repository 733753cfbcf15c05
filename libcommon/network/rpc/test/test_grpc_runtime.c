/* The end of a process that has used gRPC. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/rpc/rpc.h"

#include <openssl/ssl.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

/* Does what a thread of gRPC may do while the process exits. */
static void use_openssl_and_exit(void)
{
    _exit(SSL_CTX_new(TLS_client_method()) != NULL ? 0 : 1);
}

static void run_child(void)
{
    struct tide_rpc_env *env;

    /* Exit handlers run in reverse order, so this one follows any that OpenSSL adds below. */
    if (atexit(use_openssl_and_exit) != 0 ||
        tide_rpc_env_new(&(struct tide_rpc_options){0}, &env, NULL) != TIDE_OK)
        _exit(2);
    SSL_CTX_free(SSL_CTX_new(TLS_client_method()));
    tide_rpc_env_free(env);
    exit(3); /* NOLINT(concurrency-mt-unsafe) */
}

static void test_grpc_runtime__openssl_works_during_exit(void **state)
{
    const pid_t child = fork();
    int status;

    (void)state;
    if (child == 0)
        run_child();
    assert_true(child > 0);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_grpc_runtime__openssl_works_during_exit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
