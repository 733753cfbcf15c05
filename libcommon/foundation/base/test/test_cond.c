#include "tide/base/cond.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

struct gate {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool open;
};

static void gate_init(struct gate *gate)
{
    *gate = (struct gate){.open = false};
    pthread_mutex_init(&gate->lock, NULL);
    tide_cond_init(&gate->changed);
}

static void gate_deinit(struct gate *gate)
{
    pthread_cond_destroy(&gate->changed);
    pthread_mutex_destroy(&gate->lock);
}

static void *open_gate(void *context)
{
    struct gate *gate = context;

    pthread_mutex_lock(&gate->lock);
    gate->open = true;
    pthread_cond_signal(&gate->changed);
    pthread_mutex_unlock(&gate->lock);
    return NULL;
}

static void test_cond_wait__nobody_signals__false_when_the_time_has_come(void **state)
{
    const int64_t until_ms = tide_clock_mono_ms() + 30;
    struct gate gate;

    (void)state;
    gate_init(&gate);
    pthread_mutex_lock(&gate.lock);
    /* A wait that mistook the deadline for wall clock time would end at once. */
    while (tide_cond_wait_until(&gate.changed, &gate.lock, until_ms))
        assert_true(tide_clock_mono_ms() <= until_ms + 10000);
    assert_true(tide_clock_mono_ms() >= until_ms);
    assert_false(tide_cond_wait_until(&gate.changed, &gate.lock, until_ms - 1000));
    pthread_mutex_unlock(&gate.lock);
    gate_deinit(&gate);
}

static void test_cond_wait__signalled__true(void **state)
{
    struct gate gate;
    pthread_t opener;
    bool in_time = true;

    (void)state;
    gate_init(&gate);
    pthread_mutex_lock(&gate.lock);
    assert_int_equal(pthread_create(&opener, NULL, open_gate, &gate), 0);
    while (!gate.open && in_time)
        in_time = tide_cond_wait_ms(&gate.changed, &gate.lock, 20000);
    assert_true(in_time);
    assert_true(gate.open);
    pthread_mutex_unlock(&gate.lock);
    pthread_join(opener, NULL);
    gate_deinit(&gate);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cond_wait__nobody_signals__false_when_the_time_has_come),
        cmocka_unit_test(test_cond_wait__signalled__true),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
