/* Alertmanagers that refuse a bad alert, or respond late. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "notifier/notifier_private.h"

#include "support_server.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* They have their numbers as text. */
#define ALERTS 300
#define BAD 77
/* Only a test that fails waits so long. */
#define WAIT_S 60

struct seen {
    pthread_mutex_t lock; /* Guards what follows. */
    pthread_cond_t done;
    bool taken[ALERTS];
    size_t taken_count;
    bool has_all; /* All but the bad one. */
};

/* Notes the alerts of a body such as "[1,2]". Returns false if one is bad. */
static bool take(void *context, const char *body)
{
    struct seen *s = context;
    bool numbers[ALERTS] = {false};

    for (const char *at = body; *at == '[' || *at == ',';) {
        char *end;
        const long number = strtol(at + 1, &end, 10);

        assert_in_range(number, 0, ALERTS - 1);
        numbers[number] = true;
        at = end;
    }
    if (numbers[BAD])
        return false;
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < ALERTS; i++) {
        s->taken_count += numbers[i] && !s->taken[i];
        s->taken[i] = s->taken[i] || numbers[i];
    }
    s->has_all = s->taken_count == ALERTS - 1;
    pthread_cond_signal(&s->done);
    pthread_mutex_unlock(&s->lock);
    return true;
}

/* A notifier that sends to a server. */
struct sending {
    struct tide_ruler_settings *settings;
    struct tide__notifier *notifier;
};

static struct sending begin(struct support_server *server)
{
    struct tide__alertmanager_target target;
    struct sending s;
    char text[100];

    support_server_start(server);
    (void)snprintf(text, sizeof(text), "ruler:\n  alertmanagers: ['http://127.0.0.1:%u']\n",
                   server->port);
    assert_int_equal(tide_ruler_settings_read(tide_slice_str(text), &s.settings, NULL), TIDE_OK);
    (void)snprintf(text, sizeof(text), "http://127.0.0.1:%u/", server->port);
    target = (struct tide__alertmanager_target){
        .url = text, .settings = s.settings, .config = &s.settings->alertmanagers.list[0]};
    assert_int_equal(tide__notifier_new(&s.notifier), TIDE_OK);
    assert_int_equal(tide__notifier_set(s.notifier, &target, 1), TIDE_OK);
    return s;
}

static void end(struct sending *s, struct support_server *server)
{
    tide__notifier_free(s->notifier);
    tide_ruler_settings_free(s->settings);
    support_server_stop(server);
}

static void add(struct sending *s, uint64_t group, uint64_t number)
{
    char json[8];

    (void)snprintf(json, sizeof(json), "%u", (unsigned)number);
    tide__notifier_add(s->notifier, NULL, (struct tide__alert_origin){.group = group},
                       (struct tide_hash128){number, number}, tide_slice_str(json));
}

static void wait_until(const bool *what, pthread_cond_t *cond, pthread_mutex_t *lock)
{
    struct timespec until;

    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += WAIT_S;
    while (!*what)
        assert_int_equal(pthread_cond_timedwait(cond, lock, &until), 0);
}

static void test_notifier__a_bad_alert_takes_no_others_with_it(void **state)
{
    static struct seen s = {.lock = PTHREAD_MUTEX_INITIALIZER, .done = PTHREAD_COND_INITIALIZER};
    struct support_server server = {.take = take, .context = &s};
    struct sending sending = begin(&server);

    (void)state;
    for (uint64_t i = 0; i < ALERTS; i++)
        add(&sending, 1, i);
    pthread_mutex_lock(&s.lock);
    wait_until(&s.has_all, &s.done, &s.lock);
    pthread_mutex_unlock(&s.lock);
    end(&sending, &server);
}

/* Responds to the first request when the test allows it, and records the second one. */
struct slow {
    pthread_mutex_t lock; /* Guards what follows. */
    pthread_cond_t changed;
    bool has_first, goes_on, has_second;
    char second[32];
};

static bool take_slowly(void *context, const char *body)
{
    struct slow *s = context;

    pthread_mutex_lock(&s->lock);
    if (!s->has_first) {
        s->has_first = true;
        pthread_cond_broadcast(&s->changed);
        wait_until(&s->goes_on, &s->changed, &s->lock);
    } else if (!s->has_second) {
        (void)snprintf(s->second, sizeof(s->second), "%s", body);
        s->has_second = true;
        pthread_cond_broadcast(&s->changed);
    }
    pthread_mutex_unlock(&s->lock);
    return true;
}

/* The next owner of the group may already have notified the Alertmanager that an alert is
 * resolved. */
static void test_notifier__alerts_of_a_lost_group_are_not_sent(void **state)
{
    static struct slow s = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    struct support_server server = {.take = take_slowly, .context = &s};
    struct sending sending = begin(&server);

    (void)state;
    add(&sending, 1, 1);
    pthread_mutex_lock(&s.lock);
    wait_until(&s.has_first, &s.changed, &s.lock);
    pthread_mutex_unlock(&s.lock);
    for (uint64_t i = 2; i < 8; i++)
        add(&sending, i % 2, i);
    tide__notifier_forget(sending.notifier, 1);
    pthread_mutex_lock(&s.lock);
    s.goes_on = true;
    pthread_cond_broadcast(&s.changed);
    wait_until(&s.has_second, &s.changed, &s.lock);
    assert_string_equal(s.second, "[2,4,6]");
    pthread_mutex_unlock(&s.lock);
    end(&sending, &server);
}

static void test_notifier__a_tenant_leaves_room_for_others(void **state)
{
    static struct slow s = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    struct support_server server = {.take = take_slowly, .context = &s};
    struct sending sending = begin(&server);
    const struct tide__alert_origin large = {.group = 1, .is_managed = true, .bucket = 1};
    const struct tide__alert_origin other = {.group = 2, .is_managed = true, .bucket = 2};
    const struct tide__alert_origin small = {.group = 3, .is_managed = true, .bucket = 1};
    const size_t bytes = 32 << 20;
    uint8_t *json = tide_mem_new(bytes);

    (void)state;
    add(&sending, 1, 1);
    pthread_mutex_lock(&s.lock);
    wait_until(&s.has_first, &s.changed, &s.lock);
    pthread_mutex_unlock(&s.lock);
    tide__notifier_add(sending.notifier, NULL, large, (struct tide_hash128){2, 2},
                       (struct tide_slice){json, bytes});
    tide__notifier_add(sending.notifier, NULL, small, (struct tide_hash128){3, 3}, TIDE_SLICE("3"));
    tide__notifier_add(sending.notifier, NULL, other, (struct tide_hash128){4, 4}, TIDE_SLICE("4"));
    tide__notifier_forget(sending.notifier, 1);
    tide__notifier_add(sending.notifier, NULL, small, (struct tide_hash128){5, 5}, TIDE_SLICE("5"));
    tide_mem_free(json);
    pthread_mutex_lock(&s.lock);
    s.goes_on = true;
    pthread_cond_broadcast(&s.changed);
    wait_until(&s.has_second, &s.changed, &s.lock);
    assert_string_equal(s.second, "[4,5]");
    pthread_mutex_unlock(&s.lock);
    end(&sending, &server);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_notifier__a_bad_alert_takes_no_others_with_it),
        cmocka_unit_test(test_notifier__alerts_of_a_lost_group_are_not_sent),
        cmocka_unit_test(test_notifier__a_tenant_leaves_room_for_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
