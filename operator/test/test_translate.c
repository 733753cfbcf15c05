/* What the settings forbid or enforce. tests/kubernetes/operator_configs.py compares everything
 * else with the Operator. The texts here have ' for ", to be readable. */
#include "selector_private.h"
#include "support_translate.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define ENFORCED "enforcedNamespaceLabel: ns"

static void add_with_quotes(struct tide_buf *out, const char *text)
{
    for (; *text != '\0'; text++)
        tide_buf_byte(out, *text == '\'' ? '"' : (uint8_t)*text);
}

/* Translates the object a/o. Checks its error, and that its text or its reason has `part`. */
static void expect(const char *settings, const char *kind, const char *spec, enum tide_err expected,
                   const char *part)
{
    struct tide_buf input = {0}, text = {0}, wanted = {0};
    struct tide_diag diag = {""};
    struct tide_slice result;
    enum tide__kind found_kind;
    enum tide_err err;

    tide_buf_printf(&input, "{\"settings\":\"%s\",\"kind\":\"%s\",", settings, kind);
    add_with_quotes(&input, "'Secret':{'s':{'k':'v'}},"
                            "'object':{'metadata':{'namespace':'a','name':'o'},'spec':");
    add_with_quotes(&input, spec);
    tide_buf_str(&input, "}}");
    add_with_quotes(&wanted, part);
    err = translate_case(tide_buf_view(&input), &found_kind, &text, &diag);
    result = err == TIDE_OK ? tide_buf_view(&text) : tide_slice_str(diag.text);
    if (err != expected || tide_slice_find(result, tide_buf_view(&wanted)) == SIZE_MAX)
        fail_msg("%s gives %s: %.*s", spec, tide_err_name(err), TIDE_SLICE_ARGS(result));
    tide_buf_deinit(&input);
    tide_buf_deinit(&text);
    tide_buf_deinit(&wanted);
}

static void test_translate__files_and_sockets_need_permission(void **state)
{
    static const char *const cases[][2] = {
        {"ServiceMonitor", "{'endpoints':[{'bearerTokenFile':'/t'}]}"},
        {"ServiceMonitor", "{'endpoints':[{'tlsConfig':{'caFile':'/t'}}]}"},
        {"ServiceMonitor", "{'endpoints':[{'tlsConfig':{'certFile':'/t'}}]}"},
        {"PodMonitor", "{'podMetricsEndpoints':[{'tlsConfig':{'keyFile':'/t'}}]}"},
        {"PodMonitor", "{'podMetricsEndpoints':[{'proxyUrl':'socks5://localhost/run/s'}]}"},
        {"ScrapeConfig", "{'proxyUrl':'socks5h://localhost/run/s'}"},
        {"ScrapeConfig", "{'oauth2':{'tlsConfig':{'keyFile':'/t'}}}"},
        {"ScrapeConfig", "{'oauth2':{'tokenUrl':'file:///t'}}"},
        {"ScrapeConfig", "{'fileSDConfigs':[{'files':['/a.json']}]}"},
        {"ScrapeConfig", "{'httpSDConfigs':[{'url':'file:/t'}]}"},
        {"ScrapeConfig", "{'dockerSDConfigs':[{'host':'unix:///run/docker.sock'}]}"},
        {"ScrapeConfig", "{'consulSDConfigs':[{'server':'unix:///run/s'}]}"},
        {"ScrapeConfig", "{'kubernetesSDConfigs':[{'role':'Pod'}]}"},
        {"ScrapeConfig", "{'kubernetesSDConfigs':[{'apiServer':'http://k',"
                         "'namespaces':{'ownNamespace':'true'}}]}"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const char *kind = cases[i][0], *spec = cases[i][1];

        expect("", kind, spec, TIDE_ERR_INVALID, "arbitraryFSAccessThroughSMs");
        expect("arbitraryFSAccessThroughSMs: {exceptNamespaces: [b]}", kind, spec, TIDE_ERR_INVALID,
               "arbitraryFSAccessThroughSMs");
        expect("arbitraryFSAccessThroughSMs: {exceptNamespaces: [a]}", kind, spec, TIDE_OK, "job");
        expect("arbitraryFSAccessThroughSMs: {deny: no}", kind, spec, TIDE_OK, "job");
    }
}

static void test_translate__only_the_settings_lend_their_files(void **state)
{
    const char *settings = "scrapeClasses: [{name: c, authorization: {credentialsFile: /t}}]";

    (void)state;
    expect(settings, "ScrapeConfig", "{'scrapeClass':'c'}", TIDE_OK, "'credentials_file':'/t'");
    expect(settings, "ScrapeConfig", "{'scrapeClass':'d'}", TIDE_ERR_INVALID, "no scrape class");
    expect("", "ScrapeConfig", "{'authorization':{'credentialsFile':'/t'}}", TIDE_OK,
           "'authorization':{'type':'Bearer'}");
    expect("", "ScrapeConfig", "{'bearerTokenSecret':{'name':'s,a=b','key':'k'}}", TIDE_ERR_INVALID,
           "is not the name of an object");
}

static void test_translate__enforced_settings_win(void **state)
{
    (void)state;
    expect("enforcedSampleLimit: 5", "ScrapeConfig", "{'sampleLimit':9}", TIDE_OK,
           "'sample_limit':5,");
    expect("enforcedSampleLimit: 5", "ScrapeConfig", "{'sampleLimit':-1}", TIDE_OK,
           "'sample_limit':5,");
    expect("enforcedSampleLimit: 5", "ScrapeConfig", "{'sampleLimit':4}", TIDE_OK,
           "'sample_limit':4,");
    expect("enforcedBodySizeLimit: 1KB", "ScrapeConfig", "{'bodySizeLimit':'0'}", TIDE_OK,
           "'body_size_limit':'1024B'");
    expect("overrideHonorTimestamps: true", "ScrapeConfig", "{}", TIDE_OK,
           "'honor_timestamps':false");
    expect("ignoreNamespaceSelectors: true", "PodMonitor",
           "{'namespaceSelector':{'any':true},'podMetricsEndpoints':[{}]}", TIDE_OK,
           "'namespaces':{'names':['a']}");
}

static void expect_rule(const char *rule, enum tide_err expected, const char *part)
{
    struct tide_buf spec = {0};

    tide_buf_printf(&spec, "{'groups':[{'name':'g','rules':[{'alert':'A',%s}]}]}", rule);
    tide_buf_byte(&spec, '\0');
    expect(ENFORCED, "PrometheusRule", (const char *)spec.ptr, expected, part);
    tide_buf_deinit(&spec);
}

static void test_translate__rules_read_only_their_namespace(void **state)
{
    (void)state;
    expect_rule("'expr':'sum('", TIDE_ERR_INVALID, "parse error");
    expect_rule("'expr':'x{ns!=`b`} + topk(scalar(z), rate({y=~`.+`}[1m]))'", TIDE_OK,
                "x{ns=\\'a\\'} + topk(scalar(z{ns=\\'a\\'}), rate({ns=\\'a\\',y=~\\'.+\\'}[1m]))");
    expect_rule("'expr':'1 + info(x)'", TIDE_ERR_INVALID, "rule 1: info() and logql()");
    expect_rule("'expr':'logql(`rate({a=~\\'.+\\'}[1m])`)'", TIDE_ERR_INVALID, "logql()");
    expect_rule("'expr':'x','labels':{'l':'{{ define `t` }}{{ logs 1 }}{{ end }}'}",
                TIDE_ERR_INVALID, "labels.l: query and logs");
    expect_rule("'expr':'x','labels':{'ns':'b','l':'{{ $labels.query }}'}", TIDE_OK,
                "'labels':{'l':'{{ $labels.query }}','ns':'a'}");
    expect(ENFORCED, "PrometheusRule", "{'groups':[{'name':'g','labels':{'l':'{{ query `x` }}'}}]}",
           TIDE_ERR_INVALID, "query and logs");
    expect("", "PrometheusRule", "{'groups':[{'name':'g'},{'name':'g'}]}", TIDE_ERR_INVALID,
           "occurs twice");
}

static void test_translate__control_characters_survive_yaml(void **state)
{
    (void)state;
    expect("", "ScrapeConfig", "{'jobName':'\x7f\xc2\x85\xc2\xa0'}", TIDE_OK,
           "\\u007f\\u0085\xc2\xa0");
}

static void test_translate__an_object_has_a_bounded_cost(void **state)
{
    struct tide_buf spec = {0};

    (void)state;
    tide_buf_str(&spec, "{'dnsSDConfigs':[{'names':['a'");
    for (int i = 0; i < 200; i++)
        tide_buf_str(&spec, ",'a'");
    tide_buf_add(&spec, "]}]}", 5);
    expect("", "ScrapeConfig", (const char *)spec.ptr, TIDE_ERR_INVALID, "more than 200");
    tide_buf_reset(&spec);
    tide_buf_printf(&spec, "{'targetLabels':['%050000d'],'endpoints':[{}", 0);
    for (int i = 0; i < 90; i++)
        tide_buf_str(&spec, ",{}");
    tide_buf_add(&spec, "]}", 3);
    expect("", "ServiceMonitor", (const char *)spec.ptr, TIDE_ERR_INVALID, "more than 4 MiB");
    tide_buf_deinit(&spec);
}

/* Checks that a spec is rejected whose list has an item so many times. */
static void expect_too_many(const char *kind, const char *before, const char *item, int count,
                            const char *after, const char *reason)
{
    struct tide_buf spec = {0};

    tide_buf_str(&spec, before);
    for (int i = 0; i < count; i++)
        tide_buf_printf(&spec, "%s%s", i > 0 ? "," : "", item);
    tide_buf_add(&spec, after, strlen(after) + 1);
    expect(ENFORCED, kind, (const char *)spec.ptr, TIDE_ERR_INVALID, reason);
    tide_buf_deinit(&spec);
}

static void test_translate__short_texts_cannot_cost_much(void **state)
{
    (void)state;
    expect_too_many("ScrapeConfig", "{'relabelings':[", "{'targetLabel':'a'}", 10000, "]}",
                    "more than 10000 relabeling rules");
    expect_too_many("ScrapeConfig", "{'metricRelabelings':[", "{'regex':'[^a]{1000}'}", 1000, "]}",
                    "too large in total");
    expect_too_many("PrometheusRule", "{'groups':[{'name':'g','rules':[",
                    "{'alert':'A','expr':'x{a=~`[^a]{1000}`}'}", 1000, "]}]}",
                    "too large in total");
    expect("", "PodMonitor", "{'podMetricsEndpoints':[{'port':'('}]}", TIDE_ERR_INVALID,
           "the regex '(' is invalid");
}

static void test_translate__settings_are_checked(void **state)
{
    static const char *const cases[][2] = {
        {"probeSelector: {}", "needs either probeNamespaceSelector"},
        {"ruleSelector: {matchExpressions: [{key: a, operator: In}]}", "need values"},
        {"enforcedNamespaceLabel: __a", "must be a label name"},
        {"excludedFromEnforcement: [{resource: probes}]", "needs resource and namespace"},
        {"scrapeClasses: [{name: a, default: true}, {name: b, default: true}]", "only one"},
        {"{scrapeInterval: 1s, scrapeInterval: 2s}", "occurs twice"},
        {"scrapeInterval: often", "1:17: not a valid duration"},
        {"serviceDiscoveryRole: Pod", "expected one of Endpoints,EndpointSlice"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        expect(cases[i][0], "ScrapeConfig", "{}", TIDE_ERR_INVALID, cases[i][1]);
}

static void test_translate__selectors_match_as_in_kubernetes(void **state)
{
    static const struct {
        const char *expression;
        bool matches;
    } cases[] = {
        {"'a','operator':'In','values':['x','b']", true},
        {"'c','operator':'In','values':['']", false},
        {"'a','operator':'NotIn','values':['b']", false},
        {"'c','operator':'NotIn','values':['b']", true},
        {"'a','operator':'Exists'", true},
        {"'a','operator':'DoesNotExist'", false},
        {"'c','operator':'DoesNotExist'", true},
        {"'c','operator':'Unlike'", false},
    };
    struct tide_json_reader *reader = tide_json_reader_new();
    struct tide_buf text = {0};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_json_value *root = NULL;

        tide_buf_reset(&text);
        add_with_quotes(&text, "{'labels':{'a':'b'},'matchExpressions':[{'key':");
        add_with_quotes(&text, cases[i].expression);
        tide_buf_str(&text, "}]}");
        assert_int_equal(tide_json_read(reader, tide_buf_view(&text), &root, NULL), TIDE_OK);
        assert_int_equal(tide__selector_matches(root, tide__field(root, "labels")),
                         cases[i].matches);
    }
    tide_buf_deinit(&text);
    tide_json_reader_free(reader);
}

/* A translation that lacks a part because of memory might lack the part that enforces. */
static void test_translate__is_whole_or_fails_without_memory(void **state)
{
    static const char *const paths[] = {"fuzz/corpus/translate/service_monitor",
                                        "fuzz/corpus/translate/pod_monitor",
                                        "fuzz/corpus/translate/rule"};

    (void)state;
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        struct tide_buf input = {0}, whole = {0};
        enum tide__kind kind;
        bool has_failed = true;

        assert_int_equal(tide_file_read(paths[i], 65536, &input, NULL), TIDE_OK);
        assert_int_equal(translate_case(tide_buf_view(&input), &kind, &whole, NULL), TIDE_OK);
        tide_test_mem_fail_in_arenas(true);
        for (int nth = 1; has_failed; nth++) {
            const long live = tide_test_mem_live();
            struct tide_buf text = {0};
            enum tide_err err;

            tide_test_mem_fail_nth(nth);
            err = translate_case(tide_buf_view(&input), &kind, &text, NULL);
            has_failed = tide_test_mem_fired();
            if (err == TIDE_OK)
                assert_true(tide_slice_eq(tide_buf_view(&text), tide_buf_view(&whole)));
            else
                assert_int_equal(err, TIDE_ERR_NO_MEMORY);
            tide_buf_deinit(&text);
            assert_int_equal(tide_test_mem_live(), live);
        }
        tide_test_mem_fail_in_arenas(false);
        tide_buf_deinit(&input);
        tide_buf_deinit(&whole);
    }
}

static void test_translate__discovery_has_the_least_interval_of_scrapes(void **state)
{
    (void)state;
    expect("enforcedMinScrapeInterval: 10s", "ScrapeConfig",
           "{'dnsSDConfigs':[{'refreshInterval':'1ms'}]}", TIDE_OK, "'refresh_interval':'10000ms'");
    expect("enforcedMinScrapeInterval: 10s", "ScrapeConfig",
           "{'dnsSDConfigs':[{'refreshInterval':'11s'}]}", TIDE_OK, "'refresh_interval':'11s'");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_translate__files_and_sockets_need_permission),
        cmocka_unit_test(test_translate__only_the_settings_lend_their_files),
        cmocka_unit_test(test_translate__enforced_settings_win),
        cmocka_unit_test(test_translate__rules_read_only_their_namespace),
        cmocka_unit_test(test_translate__control_characters_survive_yaml),
        cmocka_unit_test(test_translate__an_object_has_a_bounded_cost),
        cmocka_unit_test(test_translate__short_texts_cannot_cost_much),
        cmocka_unit_test(test_translate__settings_are_checked),
        cmocka_unit_test(test_translate__selectors_match_as_in_kubernetes),
        cmocka_unit_test(test_translate__is_whole_or_fails_without_memory),
        cmocka_unit_test(test_translate__discovery_has_the_least_interval_of_scrapes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
