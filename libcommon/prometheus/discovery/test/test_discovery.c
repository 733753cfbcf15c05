/* Each mechanism of discovery, on the scripts that are also the corpus of the fuzzer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "provider_private.h"
#include "support_allocations.h"
#include "support_script.h"

#include "tide/base/file.h"

#include <stdio.h>

#define K8S "__meta_kubernetes_"

/* What a script ends with: for each target, its address and the values of some labels. */
static const struct example {
    const char *script;
    const char *labels[4];
    const char *targets;
} examples[] = {
    {"static", {"team"}, "a:1 red\nb:2 red\nc:3 -\n"},
    {"file_json", {"team", "shard"}, "b:2 blue 7\nc:3 blue 7\n"},
    {"file_yaml", {"team"}, "a:1 red\nb:2 -\n"},
    {"http", {"team", "shard", "__meta_url"}, "b:2 blue 7 http://sd/list\n"},
    {"dns_srv", {"__meta_dns_name"}, "x.am.x:9093 am.x\n"},
    {"dns_aaaa", {"__meta_dns_name"}, "[fd00::1]:9094 am.x\n"},
    {"docker",
     {"__meta_docker_container_name", "__meta_docker_network_name",
      "__meta_docker_container_label_a_b"},
     "172.17.0.2:9100 /web bridge c\n172.17.0.2:80 /sidecar bridge -\nlocalhost /agent - -\n"},
    {"consul",
     {"__meta_consul_dc", "__meta_consul_tags", "__meta_consul_health",
      "__meta_consul_metadata_rack_id"},
     "10.0.0.1:80 west ,a,b, warning r1\n[fd00::2]:81 west ,a, maintenance r1\n"},
    {"consul_named",
     {"__meta_consul_dc", "__meta_consul_tags", "__meta_consul_health", "__meta_consul_service"},
     "10.0.0.1:5432 east ;; critical db\n"},
    {"kubernetes_pod",
     {K8S "pod_name", K8S "pod_ready", K8S "node_label_zone", K8S "namespace_label_team"},
     "10.0.0.1:8080 a true west red\n10.0.0.1 a true west red\n10.0.0.4 d unknown west red\n"},
    {"kubernetes_relist", {K8S "service_port_name"}, "kept.prod.svc:80 http\n"},
    {"kubernetes_node", {"instance", K8S "node_condition_ready"}, "10.1.0.1:10250 n1 true\n"},
    {"kubernetes_ingress",
     {K8S "ingress_scheme", K8S "ingress_path"},
     "a.example.org https /api\nexample.net http /\n"},
    {"kubernetes_endpoints",
     {K8S "endpoint_ready", K8S "service_label_app", K8S "pod_container_port_name"},
     "10.0.0.1:8080 true web http\n10.0.0.2:8080 false web -\n10.0.0.1:9090 - web admin\n"},
    {"kubernetes_endpointslice",
     {K8S "endpointslice_endpoint_zone", K8S "service_name", K8S "pod_name"},
     "[fd00::1]:8080 west web a\n"},
    {"kubernetes_dual_stack",
     {K8S "service_name", K8S "service_primary_ip_family"},
     "[fd00::1]:80 web -\n"},
};
#define EXAMPLE_COUNT (sizeof(examples) / sizeof(examples[0]))

static struct tide_buf script_read(const char *name)
{
    struct tide_buf text = {0};
    char path[80];

    snprintf(path, sizeof(path), "fuzz/corpus/discovery/%s", name);
    assert_int_equal(tide_file_read(path, 1 << 20, &text, NULL), TIDE_OK);
    return text;
}

/* The targets as text. It takes no allocations, so that only those of discovery fail. */
struct listing {
    const struct example *example;
    char text[512];
    uint64_t hash; /* This hashes all labels, in any order of the targets. */
};

static void listing_add(struct listing *listing, struct tide_slice value, const char *separator)
{
    const size_t len = strlen(listing->text);

    snprintf(listing->text + len, sizeof(listing->text) - len, "%.*s%s",
             TIDE_SLICE_ARGS(value.len > 0 ? value : TIDE_SLICE("-")), separator);
}

static enum tide_err list_target(void *context, struct tide_labels target, struct tide_arena *arena)
{
    struct listing *listing = context;
    const char *const *names = listing->example->labels;

    (void)arena;
    listing_add(listing, tide_labels_get(target, TIDE_SLICE(TIDE_LABEL_ADDRESS)), " ");
    for (size_t i = 0; i < 4 && names[i] != NULL; i++)
        listing_add(listing, tide_labels_get(target, tide_slice_str(names[i])),
                    i == 3 || names[i + 1] == NULL ? "\n" : " ");
    listing->hash += tide_labels_fingerprint(target, 1);
    return TIDE_OK;
}

/* Runs a script, and lists its targets. A refresh may fail only for lack of memory. */
static enum tide_err run_and_list(struct script *script, struct listing *listing)
{
    const enum tide_err err = script_run(script);

    if (err != TIDE_OK)
        return err;
    if (script->failure.text[0] == '\0')
        return tide_discovery_targets(script->discovery, &script->configs, list_target, listing);
    if (strstr(script->failure.text, tide_err_text(TIDE_ERR_NO_MEMORY)) == NULL)
        fail_msg("%s: %s", listing->example->script, script->failure.text);
    return TIDE_ERR_NO_MEMORY;
}

static void example_check(const struct example *example, struct tide_slice text)
{
    struct listing listing = {.example = example};
    struct script script = {0};

    assert_int_equal(script_open(&script, text), TIDE_OK);
    assert_int_equal(run_and_list(&script, &listing), TIDE_OK);
    assert_string_equal(listing.text, example->targets);
    script_close(&script);
}

static void test_discovery__finds_the_targets_of_each_mechanism(void **state)
{
    (void)state;
    for (size_t i = 0; i < EXAMPLE_COUNT; i++) {
        struct tide_buf text = script_read(examples[i].script);

        example_check(&examples[i], tide_buf_view(&text));
        tide_buf_deinit(&text);
    }
}

struct attempt {
    const struct example *example;
    struct tide_slice text;
};

static enum tide_err discover(void *context, uint64_t *digest)
{
    const struct attempt *attempt = context;
    struct listing listing = {.example = attempt->example};
    struct script script = {0};
    enum tide_err err = script_open(&script, attempt->text);

    if (err == TIDE_OK) {
        err = run_and_list(&script, &listing);
        if (err == TIDE_ERR_NO_MEMORY) { /* The next refreshes must make up for the failure. */
            listing = (struct listing){.example = attempt->example};
            err = run_and_list(&script, &listing);
            assert_int_equal(err, TIDE_OK);
        }
        *digest = listing.hash;
    }
    script_close(&script);
    return err;
}

static void test_discovery__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (size_t i = 0; i < EXAMPLE_COUNT; i++) {
        struct tide_buf text = script_read(examples[i].script);
        struct attempt attempt = {.example = &examples[i], .text = tide_buf_view(&text)};

        fail_each_allocation(discover, &attempt);
        tide_buf_deinit(&text);
    }
}

static void test_discovery__keeps_its_targets_after_an_invalid_response(void **state)
{
    struct listing listing = {.example = &(struct example){.labels = {"team"}}};
    struct script script = {0};

    (void)state;
    assert_int_equal(script_open(&script, TIDE_SLICE("http_sd_configs: [url: http://sd]\n====\n"
                                                     "[{\"targets\": [\"a:1\"]}]\n====\n"
                                                     "[{\"targets\": [\"b:2\", 3]}]")),
                     TIDE_OK);
    assert_int_equal(script_run(&script), TIDE_OK);
    assert_non_null(
        strstr(tide_discovery_status(script.discovery, &script.configs).error.text, "entry 1"));
    assert_int_equal(
        tide_discovery_targets(script.discovery, &script.configs, list_target, &listing), TIDE_OK);
    assert_string_equal(listing.text, "a:1 -\n");
    script_close(&script);
}

static void test_discovery__shares_a_provider_only_between_equal_settings(void **state)
{
    struct script script = {0};

    (void)state;
    assert_int_equal(script_open(&script, TIDE_SLICE("dns_sd_configs:\n"
                                                     "- {names: [a, a], type: A, port: 1}\n"
                                                     "- {names: [a], type: A, port: 2}\n"
                                                     "- {names: [a], type: MX, port: 2}\n")),
                     TIDE_OK);
    assert_int_equal(script_run(&script), TIDE_OK);
    assert_non_null(tide__discovery_provider(script.discovery, 2));
    assert_null(tide__discovery_provider(script.discovery, 3));
    script_close(&script);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_discovery__finds_the_targets_of_each_mechanism),
        cmocka_unit_test(test_discovery__survives_each_failed_allocation),
        cmocka_unit_test(test_discovery__keeps_its_targets_after_an_invalid_response),
        cmocka_unit_test(test_discovery__shares_a_provider_only_between_equal_settings),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
