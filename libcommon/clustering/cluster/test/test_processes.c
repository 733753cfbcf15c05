#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/control_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"

static struct tide__watcher *watch(struct tide_control *control, uint64_t id)
{
    struct tide__watcher *watcher = tide_mem_new(sizeof(*watcher));
    Cluster__Process process;

    cluster__process__init(&process);
    process.id = id;
    process.address = (char *)(uintptr_t) "a:1";
    watcher->control = control;
    watcher->stream = (struct tide_rpc_stream *)control; /* Never looked at. */
    watcher->next = control->watchers;
    control->watchers = watcher;
    tide__process_register_locked(watcher, id == 0 ? NULL : &process);
    return watcher;
}

static void leave(struct tide__watcher *watcher, int64_t ms_ago)
{
    watcher->stream = NULL;
    watcher->gone_ms = tide_clock_mono_ms() - ms_ago;
}

static uint32_t count(const struct tide_control *control)
{
    uint32_t n = 0;

    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        n++;
    return n;
}

static void test_processes__are_forgotten_some_time_after_their_last_sign(void **state)
{
    struct tide_control *control = tide_mem_new(sizeof(*control));

    (void)state;
    (void)watch(control, 3);
    leave(watch(control, 1), 0);
    leave(watch(control, 2), TIDE__FORGET_MS);
    leave(watch(control, 0), 0); /* A command line: nothing is known of it. */
    assert_int_equal(count(control), 4);
    tide__processes_forget_locked(control, TIDE__FORGET_MS);
    assert_int_equal(count(control), 2);
    leave(watch(control, 1), 0); /* It came back, and has left again. */
    assert_int_equal(count(control), 2);
    leave(control->watchers->next, 0); /* The third one. */
    tide__processes_forget_locked(control, 0);
    assert_null(control->watchers);
    tide_mem_free(control);
}

static void test_processes__texts_are_bounded(void **state)
{
    char longest[TIDE_CLUSTER_PROGRAM_BYTES + 1] = "";
    struct tide__process copy;
    Cluster__Process process;

    (void)state;
    cluster__process__init(&process);
    process.program = longest;
    memset(longest, 'x', TIDE_CLUSTER_PROGRAM_BYTES - 1);
    assert_true(tide__process_copy(&process, &copy));
    assert_string_equal(copy.message.program, longest);
    longest[TIDE_CLUSTER_PROGRAM_BYTES - 1] = 'x';
    assert_false(tide__process_copy(&process, &copy));
    process.program = (char *)(uintptr_t) "\xff";
    assert_false(tide__process_copy(&process, &copy));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_processes__are_forgotten_some_time_after_their_last_sign),
        cmocka_unit_test(test_processes__texts_are_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
