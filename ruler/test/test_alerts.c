/* The states of alerts, one evaluation after the other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "alerts_private.h"

#include "tide/base/mem.h"

#include <stdio.h>

#define S INT64_C(1000000000)

/* Evaluates a rule at one time. `names` are the values of the label "id", one character each. */
static enum tide_err step(struct tide__alerts *alerts, const struct tide__rule *rule,
                          int64_t eval_time_ns, const char *names, uint32_t limit)
{
    struct tide__alerts found = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; names[i] != '\0' && err == TIDE_OK; i++) {
        const struct tide_label pair = {TIDE_SLICE("id"), {(const uint8_t *)names + i, 1}};

        err = tide__alerts_found(&found, (struct tide_labels){&pair, 1}, (struct tide_labels){0},
                                 (double)i);
    }
    if (err == TIDE_OK)
        err = tide__alerts_step(alerts, &found, rule, eval_time_ns, limit);
    tide__alerts_deinit(&found);
    return err;
}

/* Writes the alerts as "a:firing b:pending". */
static const char *text_of(const struct tide__alerts *alerts)
{
    static const char *const states[] = {"inactive", "pending", "firing"};
    static char text[256];
    size_t len = 0;

    text[0] = '\0';
    for (size_t i = 0; i < alerts->count; i++)
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%s%c:%s", i > 0 ? " " : "",
                                alerts->list[i].labels.pairs[0].value.ptr[0],
                                states[alerts->list[i].state]);
    return text;
}

static void test_a_longer_for_makes_a_firing_alert_pending(void **state)
{
    struct tide__rule rule = {.alerts = true};
    struct tide__alerts alerts = {0};

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "a", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:firing");
    rule.for_ms = 60000;
    assert_int_equal(step(&alerts, &rule, 110 * S, "a", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:pending");
    assert_int_equal(step(&alerts, &rule, 160 * S, "a", 0), TIDE_OK);
    assert_int_equal(alerts.list[0].fired_ns, 160 * S);
    tide__alerts_deinit(&alerts);
}

static void test_for_and_end(void **state)
{
    const struct tide__rule rule = {.alerts = true, .for_ms = 10000};
    struct tide__alerts alerts = {0};

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "ba", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:pending b:pending");
    assert_int_equal(step(&alerts, &rule, 105 * S, "a", 0), TIDE_OK);
    /* b never fired, so it needs no resolved notification. */
    assert_string_equal(text_of(&alerts), "a:pending");
    assert_int_equal(step(&alerts, &rule, 110 * S, "a", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:firing");
    assert_int_equal(alerts.list[0].active_ns, 100 * S);
    assert_int_equal(alerts.list[0].fired_ns, 110 * S);
    assert_int_equal(step(&alerts, &rule, 115 * S, "", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:inactive");
    assert_int_equal(alerts.list[0].resolved_ns, 115 * S);
    /* It comes back: a new alert. */
    assert_int_equal(step(&alerts, &rule, 120 * S, "a", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:pending");
    assert_int_equal(alerts.list[0].active_ns, 120 * S);
    assert_int_equal(alerts.list[0].fired_ns, 0);
    tide__alerts_deinit(&alerts);
}

static void test_keeps_firing(void **state)
{
    const struct tide__rule rule = {.alerts = true, .keep_firing_ms = 10000};
    struct tide__alerts alerts = {0};

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "a", 0), TIDE_OK);
    assert_int_equal(step(&alerts, &rule, 105 * S, "", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:firing");
    assert_int_equal(alerts.list[0].keep_since_ns, 105 * S);
    assert_int_equal(step(&alerts, &rule, 110 * S, "a", 0), TIDE_OK);
    assert_int_equal(alerts.list[0].keep_since_ns, 0);
    assert_int_equal(step(&alerts, &rule, 115 * S, "", 0), TIDE_OK);
    assert_int_equal(step(&alerts, &rule, 124 * S, "", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:firing");
    assert_int_equal(step(&alerts, &rule, 125 * S, "", 0), TIDE_OK);
    assert_string_equal(text_of(&alerts), "a:inactive");
    tide__alerts_deinit(&alerts);
}

static void test_limit_and_doubles(void **state)
{
    const struct tide__rule rule = {.alerts = true};
    struct tide__alerts alerts = {0};

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "ab", 2), TIDE_OK);
    assert_int_equal(step(&alerts, &rule, 105 * S, "aa", 2), TIDE_ERR_EXISTS);
    assert_string_equal(text_of(&alerts), "a:firing b:firing"); /* Nothing has changed. */
    assert_int_equal(step(&alerts, &rule, 110 * S, "abc", 2), TIDE_ERR_LIMIT);
    assert_int_equal(alerts.count, 0);
    tide__alerts_deinit(&alerts);
}

static void test_alerts_are_sent_when_due(void **state)
{
    const struct tide__rule rule = {.alerts = true, .for_ms = 5000};
    struct tide__alerts alerts = {0};

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "a", 0), TIDE_OK);
    assert_false(
        tide__alert_needs_sending(&alerts.list[0], 100 * S, 100 * S, 60 * S, 5 * S)); /* Pending. */
    assert_int_equal(step(&alerts, &rule, 105 * S, "a", 0), TIDE_OK);
    assert_true(tide__alert_needs_sending(&alerts.list[0], 105 * S, 105 * S, 60 * S, 5 * S));
    assert_int_equal(alerts.list[0].valid_ns, 345 * S);
    assert_false(tide__alert_needs_sending(&alerts.list[0], 165 * S, 165 * S, 60 * S, 5 * S));
    assert_true(tide__alert_needs_sending(&alerts.list[0], 166 * S, 170 * S, 60 * S, 5 * S));
    assert_int_equal(alerts.list[0].valid_ns, 406 * S);
    assert_true(
        tide__alert_needs_sending(&alerts.list[0], 227 * S, 400 * S, 60 * S, 5 * S)); /* Made up. */
    assert_int_equal(alerts.list[0].valid_ns, 640 * S);
    assert_int_equal(step(&alerts, &rule, 230 * S, "", 0), TIDE_OK);
    assert_true(tide__alert_needs_sending(&alerts.list[0], 230 * S, 230 * S, 60 * S,
                                          5 * S)); /* At once: it has ended. */
    assert_false(tide__alert_needs_sending(&alerts.list[0], 235 * S, 235 * S, 60 * S, 5 * S));
    /* Reminders end after a quarter of an hour. */
    assert_int_equal(step(&alerts, &rule, (230 + 900) * S, "", 0), TIDE_OK);
    assert_int_equal(alerts.count, 1);
    assert_int_equal(step(&alerts, &rule, (230 + 901) * S, "", 0), TIDE_OK);
    assert_int_equal(alerts.count, 0);
    tide__alerts_deinit(&alerts);
}

static void test_messages(void **state)
{
    const struct tide__rule rule = {.alerts = true};
    struct tide__alerts alerts = {0}, copy = {0};
    struct tide_arena *arena = tide_arena_new(0);
    Ruler__Alert **messages;
    size_t count;

    (void)state;
    assert_int_equal(step(&alerts, &rule, 100 * S, "ab", 0), TIDE_OK);
    assert_int_equal(step(&alerts, &rule, 105 * S, "b", 0), TIDE_OK);
    assert_int_equal(tide__alerts_write(&alerts, true, arena, &messages, &count), TIDE_OK);
    assert_int_equal(tide__alerts_read(&copy, messages, count), TIDE_OK);
    assert_string_equal(text_of(&copy), "a:inactive b:firing");
    assert_int_equal(copy.list[0].resolved_ns, 105 * S);
    assert_int_equal(copy.list[1].fired_ns, 100 * S);
    tide__alerts_deinit(&copy);
    messages[1] = messages[0]; /* The same labels twice. */
    assert_int_equal(tide__alerts_read(&copy, messages, count), TIDE_ERR_CORRUPT);
    tide__alerts_deinit(&copy);
    tide__alerts_deinit(&alerts);
    tide_arena_free(arena);
    assert_int_equal(tide_test_mem_live(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_for_and_end),
        cmocka_unit_test(test_a_longer_for_makes_a_firing_alert_pending),
        cmocka_unit_test(test_keeps_firing),
        cmocka_unit_test(test_limit_and_doubles),
        cmocka_unit_test(test_alerts_are_sent_when_due),
        cmocka_unit_test(test_messages),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
