/* A feed against the full list of targets, while objects of Kubernetes change at random. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "provider_private.h"
#include "support_script.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/discovery/feed.h"

#include <stdio.h>

#define CONFIG                                                                                     \
    "static_configs: [targets: [a, a]]\n"                                                          \
    "kubernetes_sd_configs:\n"                                                                     \
    "- {role: endpoints, api_server: http://api, attach_metadata: {node: true, namespace: "        \
    "true}}\n"                                                                                     \
    "- {role: pod, api_server: http://api, attach_metadata: {node: true}}\n"
#define KNOWN_MAX 512

struct world {
    struct script script;
    struct tide_discovery_feed *feed;
    bool is_following;
    /* What the reader of the feed knows. It takes no allocations, so only the feed's fail. */
    struct {
        uint64_t id, fingerprint;
    } known[KNOWN_MAX];
    size_t known_count, event_count;
    bool has_seen_removal;
};

/* Sends an event to a provider. The first one is preceded by an empty list. */
static void send_event(struct world *w, size_t provider, const char *type, const char *object)
{
    struct tide__provider *p = tide__discovery_provider(w->script.discovery, provider);
    char text[2048];

    snprintf(text, sizeof(text), "%s{\"type\":\"%s\",\"object\":%s}\n----\nHTTP 429",
             p->has_succeeded ? "" : "{\"metadata\":{\"resourceVersion\":\"1\"}}\n----\n", type,
             object);
    w->script.input = tide_slice_str(text);
    (void)tide__discovery_refresh(p);
}

/* Makes an object that serves as any kind. Its name is a number, as are those that it refers to. */
static void change(struct world *w, size_t provider, const char *type, unsigned name,
                   unsigned value, unsigned other)
{
    char object[1024];

    snprintf(object, sizeof(object),
             "{\"metadata\":{\"name\":\"%u\",\"namespace\":\"%s\",\"resourceVersion\":\"2\","
             "\"labels\":{\"v\":\"%u\"}},\"status\":{\"podIP\":\"10.0.0.%u\"},"
             "\"spec\":{\"nodeName\":\"%u\",\"containers\":[{\"ports\":[{\"containerPort\":80}]}]},"
             "\"subsets\":[{\"ports\":[{\"port\":80}],\"addresses\":["
             "{\"ip\":\"1\",\"nodeName\":\"%u\",\"targetRef\":{\"kind\":\"Pod\",\"name\":\"%u\"}},"
             "{\"ip\":\"2\",\"targetRef\":{\"kind\":\"Pod\",\"name\":\"%u\"}},"
             "{\"ip\":\"3\"},{\"ip\":\"%u\"}]}]}",
             name, provider < TIDE__NODES ? "0" : "", value, name, other, other, name, other,
             2 + other);
    send_event(w, provider, type, object);
}

static enum tide_err on_event(void *context, const struct tide_target_event *event,
                              struct tide_arena *arena)
{
    struct world *w = context;
    size_t at = 0;

    (void)arena;
    w->event_count++;
    if (event->kind != TIDE_TARGET_REMOVED) {
        assert_false(w->has_seen_removal);
        assert_true(event->kind == TIDE_TARGET_ADDED || !w->is_following);
        assert_true(w->known_count < KNOWN_MAX);
        w->known[w->known_count].id = event->id;
        w->known[w->known_count++].fingerprint = tide_labels_fingerprint(event->labels, 1);
        return TIDE_OK;
    }
    w->has_seen_removal = true;
    if (!w->is_following)
        return TIDE_OK;
    while (at < w->known_count && w->known[at].id != event->id)
        at++;
    assert_true(at < w->known_count);
    w->known[at] = w->known[--w->known_count];
    return TIDE_OK;
}

static enum tide_err read_feed(struct world *w)
{
    enum tide_err err;

    w->event_count = 0;
    w->has_seen_removal = false;
    if (!w->is_following)
        w->known_count = 0;
    err = tide_discovery_feed_read(w->feed, &w->script.configs, !w->is_following, on_event, w);
    w->is_following = err == TIDE_OK;
    return err;
}

static enum tide_err subtract_target(void *sum, struct tide_labels target, struct tide_arena *arena)
{
    (void)arena;
    *(uint64_t *)sum -= tide_labels_fingerprint(target, 1);
    return TIDE_OK;
}

static void read_and_compare(struct world *w)
{
    uint64_t sum = 0;

    assert_int_equal(read_feed(w), TIDE_OK);
    for (size_t i = 0; i < w->known_count; i++)
        sum += w->known[i].fingerprint;
    assert_int_equal(
        tide_discovery_targets(w->script.discovery, &w->script.configs, subtract_target, &sum),
        TIDE_OK);
    assert_int_equal(sum, 0);
}

static void world_open(struct world *w)
{
    assert_int_equal(script_open(&w->script, TIDE_SLICE(CONFIG)), TIDE_OK);
    assert_int_equal(tide_discovery_require(w->script.discovery, &w->script.configs), TIDE_OK);
    assert_int_equal(tide_discovery_feed_open(w->script.discovery, &w->script.configs, &w->feed),
                     TIDE_OK);
}

static void world_close(struct world *w)
{
    tide_discovery_feed_close(w->feed);
    script_close(&w->script);
}

static unsigned random_below(uint64_t *state, unsigned count)
{
    (*state)++;
    return (unsigned)(tide_hash64(TIDE_MAP_KEY(*state), 0) % count);
}

static void test_feed__follows_random_changes_and_failed_allocations(void **state)
{
    const long live = tide_test_mem_live();
    struct world w = {0};
    size_t failure_count = 0, known_count_max = 0;
    uint64_t seed = 0;

    (void)state;
    world_open(&w);
    for (int step = 0; step < 3000; step++) {
        const size_t provider = random_below(&seed, TIDE__PROVIDERS);
        const char *type = random_below(&seed, 4) == 0 ? "DELETED" : "MODIFIED";
        const unsigned name = random_below(&seed, 5), value = random_below(&seed, 2);
        const unsigned other = random_below(&seed, 5);

        if (random_below(&seed, 3) == 0)
            tide_test_mem_fail_nth(1 + (int)random_below(&seed, 40));
        change(&w, provider, type, name, value, other);
        if (random_below(&seed, 2) == 0)
            failure_count += read_feed(&w) != TIDE_OK;
        (void)tide_test_mem_fired();
        if (random_below(&seed, 3) == 0)
            read_and_compare(&w);
        known_count_max = w.known_count > known_count_max ? w.known_count : known_count_max;
    }
    assert_true(failure_count > 0 && known_count_max > 20); /* Otherwise little was tested. */
    world_close(&w);
    assert_int_equal(tide_test_mem_live(), live);
}

static void test_feed__reports_only_the_targets_of_a_changed_pod(void **state)
{
    struct world w = {0};

    (void)state;
    world_open(&w);
    for (size_t provider = 0; provider < TIDE__PROVIDERS; provider++)
        for (unsigned name = 0; name < 20; name++)
            change(&w, provider, "ADDED", name, 0, 19);
    read_and_compare(&w);
    assert_int_equal(w.known_count, 2 + 20 * 4 + 20);
    read_and_compare(&w);
    assert_int_equal(w.event_count, 0);
    change(&w, TIDE__PODS, "MODIFIED", 3, 1, 19);
    read_and_compare(&w);
    assert_int_equal(w.event_count, 4); /* One endpoint and the pod itself are replaced. */
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_feed__follows_random_changes_and_failed_allocations),
        cmocka_unit_test(test_feed__reports_only_the_targets_of_a_changed_pod),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
