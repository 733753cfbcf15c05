/* A thread that crashes leaves its note. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/crash.h"
#include "tide/base/file.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum crash { STACK_OVERFLOW, ABORT, ABORT_AFTER_SCOPE };

/* Uses about so many KiB of the stack. */
static int descend(int kib)
{
    volatile char frame[1024];

    frame[0] = 1;
    return kib == 0 ? 0 : descend(kib - 1) + frame[0];
}

static void *work(void *context)
{
    const enum crash *crash = context;
    struct tide_crash_scope scope;

    tide_crash_scope_begin(&scope, TIDE_SLICE("note"));
    if (*crash == STACK_OVERFLOW)
        _exit(descend(1 << 20) < 0);
    if (*crash == ABORT_AFTER_SCOPE)
        tide_crash_scope_end(&scope);
    abort();
}

/* The child must have found the note "earlier one". It exits with 0 if it does not crash. */
static void run_child(const char *path, enum crash crash)
{
    struct tide_buf previous = {0};
    pthread_t thread;

    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    (void)signal(SIGSEGV, SIG_DFL); /* cmocka would go on with the next test. */
    (void)signal(SIGBUS, SIG_DFL);
    if (tide_crash_file_open(path, &previous, NULL) == TIDE_OK &&
        tide_slice_eq(tide_buf_view(&previous), TIDE_SLICE("earlier one")) &&
        pthread_create(&thread, NULL, work, &crash) == 0)
        pthread_join(thread, NULL);
    _exit(0);
}

static void check(enum crash crash, const char *expected)
{
    char path[] = "/tmp/tide-crash-XXXXXX";
    struct tide_buf note = {0};
    int status;
    pid_t child;

    close(mkstemp(path));
    assert_int_equal(tide_file_save(path, TIDE_SLICE("earlier one"), NULL), TIDE_OK);
    child = fork();
    if (child == 0)
        run_child(path, crash);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_not_equal(status, 0);
    assert_int_equal(tide_file_read(path, 100, &note, NULL), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&note), tide_slice_str(expected)));
    tide_buf_deinit(&note);
    unlink(path);
}

static void test_crash__leaves_the_note_of_its_scope(void **state)
{
    (void)state;
    check(ABORT, "note");
    check(ABORT_AFTER_SCOPE, "earlier one");
}

static void test_crash__a_stack_overflow_leaves_it_too(void **state)
{
    (void)state;
#if defined(__SANITIZE_THREAD__)
    skip(); /* The sanitizer's own stack of calls would overflow first. */
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
    skip();
#endif
#endif
    check(STACK_OVERFLOW, "note");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_crash__leaves_the_note_of_its_scope),
        cmocka_unit_test(test_crash__a_stack_overflow_leaves_it_too),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
