/* Lists and watches of Kubernetes: when they resume, and the objects that are kept as JSON. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "provider_private.h"
#include "support_script.h"

#include "tide/discovery/kubernetes.h"

#define CONFIG "kubernetes_sd_configs: [{role: pod, api_server: http://api}]"
#define REFRESH "\n====\n"
#define THEN "\n----\n"
#define EMPTY_LIST(version) "{\"metadata\":{\"resourceVersion\":\"" version "\"}}"
#define EVENT(type, version) "{\"type\":\"" type "\",\"object\":" EMPTY_LIST(version) "}"
#define ERROR(code) "{\"type\":\"ERROR\",\"object\":{\"code\":" code "}}"

#define LIST "http://api/api/v1/pods?timeoutSeconds=60&limit=250\n"
#define WATCH(version, seconds)                                                                    \
    "http://api/api/v1/pods?resourceVersion=" version                                              \
    "&watch=1&allowWatchBookmarks=true&timeoutSeconds=" seconds "\n"

/* Runs a script, and compares its requests and whether any refresh has failed. */
static void check_requests(const char *text, const char *urls, bool has_failed)
{
    struct script script = {0};

    assert_int_equal(script_open(&script, tide_slice_str(text)), TIDE_OK);
    assert_int_equal(script_run(&script), TIDE_OK);
    assert_string_equal(script.urls, urls);
    assert_int_equal(script.failure.text[0] != '\0', has_failed);
    script_close(&script);
}

static void test_kubernetes__resumes_after_one_cut_without_a_failure(void **state)
{
    (void)state;
    check_requests(CONFIG REFRESH EMPTY_LIST("1") THEN EVENT("BOOKMARK", "2") THEN
                   "CUT" THEN EVENT("ADDED", "3"),
                   LIST WATCH("1", "60") WATCH("2", "60") WATCH("2", "1") WATCH("3", "60"), false);
}

static void test_kubernetes__resumes_after_failures(void **state)
{
    (void)state;
    check_requests(CONFIG REFRESH EMPTY_LIST("1") THEN "HTTP 429" REFRESH "CUT" REFRESH
                                                       "HTTP 503" REFRESH ERROR("429")
                                                           REFRESH EVENT("ADDED", "2"),
                   LIST WATCH("1", "60") WATCH("1", "1") WATCH("1", "1") WATCH("1", "1")
                       WATCH("1", "1") WATCH("2", "60"),
                   true);
}

static void test_kubernetes__lists_again_if_resuming_cannot_help(void **state)
{
#define LISTS_AGAIN_AFTER(response, has_failed)                                                    \
    check_requests(CONFIG REFRESH EMPTY_LIST("1") THEN response REFRESH EMPTY_LIST("2"),           \
                   LIST WATCH("1", "60") LIST WATCH("2", "60"), has_failed)
    (void)state;
    LISTS_AGAIN_AFTER("HTTP 410", false);
    LISTS_AGAIN_AFTER(ERROR("410"), false);
    LISTS_AGAIN_AFTER("HTTP 403", true);
    LISTS_AGAIN_AFTER("{\"type\":", true);
}

static void test_kubernetes__lists_again_after_a_long_outage_but_not_under_load(void **state)
{
#define FIVE(text) text text text text text
#define RESUMED LIST WATCH("9", "60") FIVE(WATCH("9", "1"))
    (void)state;
    check_requests(CONFIG REFRESH EMPTY_LIST("9") THEN "HTTP 504" FIVE(REFRESH "HTTP 504")
                       REFRESH EMPTY_LIST("2"),
                   RESUMED LIST WATCH("2", "60"), true);
    check_requests(CONFIG REFRESH EMPTY_LIST("9") THEN "HTTP 429" FIVE(REFRESH "HTTP 429")
                       REFRESH ERROR("429") REFRESH EVENT("ADDED", "10"),
                   RESUMED WATCH("9", "1") WATCH("9", "1") WATCH("10", "60"), true);
}

static void test_kubernetes__does_not_watch_after_half_a_list(void **state)
{
    (void)state;
    check_requests(
        CONFIG REFRESH "{\"metadata\":{\"resourceVersion\":\"1\",\"continue\":\"a b\"}}" THEN
                       "HTTP 429" REFRESH EMPTY_LIST("2"),
        LIST
        "http://api/api/v1/pods?continue=a+b&timeoutSeconds=60&limit=250\n" LIST WATCH("2", "60"),
        true);
}

static enum tide_err append_object(void *context, const struct tide_kubernetes_object *object)
{
    tide_buf_printf(context, "%.*s %.*s %.*s\n", TIDE_SLICE_ARGS(object->namespace),
                    TIDE_SLICE_ARGS(object->name), TIDE_SLICE_ARGS(object->json));
    return TIDE_OK;
}

/* Refreshes a watch with these responses, compares its objects, and returns its version. */
static uint64_t check_objects(struct script *script, const struct tide_kubernetes_watch *watch,
                              const char *responses, const char *objects)
{
    struct tide_discovery_status status;
    struct tide_buf text = {0};

    script->input = tide_slice_str(responses);
    (void)tide__discovery_refresh(tide__discovery_provider(script->discovery, 0));
    assert_int_equal(tide_kubernetes_objects(script->discovery, watch, append_object, &text),
                     TIDE_OK);
    tide_buf_byte(&text, '\0');
    assert_string_equal((const char *)text.ptr, objects);
    tide_buf_deinit(&text);
    status = tide_kubernetes_status(script->discovery, watch);
    assert_false(status.is_pending);
    assert_int_equal(status.is_undefined, strcmp(responses, "HTTP 404") == 0);
    assert_string_equal(status.error.text, "");
    return status.version;
}

static void test_kubernetes__keeps_any_objects_as_json(void **state)
{
#define OBJECTS(version)                                                                           \
    "{\"metadata\":{\"resourceVersion\":\"1\"},\"items\":[{\"kind\":\"K\",\"metadata\":{"          \
    "\"name\":\"a\",\"namespace\":\"n\",\"resourceVersion\":\"" version "\"},"                     \
    "\"status\":" version ",\"spec\":{\"status\":[1,1.5,true,null,\"\\n\"]}}]}"
    const char *const kept = "n a {\"metadata\":{\"name\":\"a\",\"namespace\":\"n\"},"
                             "\"spec\":{\"status\":[1,1.5,true,null,\"\\n\"]}}\n";
    const struct tide_kubernetes_watch watch = {.api_server = TIDE_SLICE("http://api/"),
                                                .api = TIDE_SLICE("/apis/g/v1"),
                                                .plural = TIDE_SLICE("things"),
                                                .namespace = TIDE_SLICE("n"),
                                                .field_selector = TIDE_SLICE("metadata.name=a")};
    struct script script = {0};
    uint64_t version;

    (void)state;
    assert_int_equal(script_open(&script, TIDE_SLICE("{}")), TIDE_OK);
    assert_int_equal(tide_kubernetes_require(script.discovery, &watch), TIDE_OK);
    assert_int_equal(tide_kubernetes_require(script.discovery, &watch), TIDE_OK);
    assert_null(tide__discovery_provider(script.discovery, 1));
    check_objects(&script, &watch, "HTTP 404", "");
    assert_string_equal(script.urls, "http://api/apis/g/v1/namespaces/n/things?fieldSelector="
                                     "metadata.name%3Da&timeoutSeconds=60&limit=250\n");
    version = check_objects(&script, &watch, OBJECTS("1"), kept);
    assert_int_equal(check_objects(&script, &watch, OBJECTS("2"), kept), version);
    assert_true(check_objects(&script, &watch, "HTTP 404", "") > version);
    script_close(&script);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_kubernetes__resumes_after_one_cut_without_a_failure),
        cmocka_unit_test(test_kubernetes__resumes_after_failures),
        cmocka_unit_test(test_kubernetes__lists_again_if_resuming_cannot_help),
        cmocka_unit_test(test_kubernetes__lists_again_after_a_long_outage_but_not_under_load),
        cmocka_unit_test(test_kubernetes__does_not_watch_after_half_a_list),
        cmocka_unit_test(test_kubernetes__keeps_any_objects_as_json),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
