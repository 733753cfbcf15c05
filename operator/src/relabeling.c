/* Writes the relabeling rules of a job. Discovery finds all pods or endpoints of a namespace, and
 * these rules keep the selected ones and give them their labels.
 *
 * The rules and their order are those of the Operator, because the rules of an object follow them
 * and may read any label that they leave. Only its rules for sharding are left out: scrapers share
 * the targets by themselves. What the settings enforce comes last, so no object can undo it. */
#include "selector_private.h"
#include "translation_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"

#define META "__meta_kubernetes_"
/* For all jobs of an object. The scraper needs some KiB for each rule, however short it is. */
#define RULES_MAX 10000u

/* A rule that the translation adds. Members that are NULL have their defaults. */
struct rule {
    const char *action;
    const char *sources[3];
    const char *regex, *target, *replacement;
};

/* Counts a rule against the limits of the object. `pattern` is NULL or "" for the default. */
static void count_rule(struct tide__translation *t, const char *pattern)
{
    struct tide_regex *regex = NULL;
    struct tide_diag why = {""};
    enum tide_err err;

    if (++t->relabel_rule_count > RULES_MAX)
        TIDE__REJECT(t, "its jobs would have more than %u relabeling rules", RULES_MAX);
    if (t->err != TIDE_OK || pattern == NULL || pattern[0] == '\0')
        return;
    err = tide_regex_new(tide_slice_str(pattern), &regex, &why);
    if (err == TIDE_ERR_NO_MEMORY) {
        t->err = err;
    } else if (err != TIDE_OK) {
        TIDE__REJECT(t, "the regex \"%.60s\" is invalid: %s", pattern, why.text);
    } else {
        tide__translation_count_regex(t, regex);
        tide_regex_free(regex);
    }
}

static void write_rule(struct tide__translation *t, const struct rule *rule)
{
    const char *const keys[] = {"action", "regex", "target_label", "replacement"};
    const char *const values[] = {rule->action, rule->regex, rule->target, rule->replacement};

    if (!tide__translation_has_room(t))
        return;
    count_rule(t, rule->regex);
    tide_json_object_begin(&t->json);
    if (rule->sources[0] != NULL) {
        tide_json_field_array(&t->json, "source_labels");
        for (size_t i = 0; i < 3 && rule->sources[i] != NULL; i++)
            tide_json_str(&t->json, rule->sources[i]);
        tide_json_array_end(&t->json);
    }
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        if (values[i] != NULL)
            tide_json_field_str(&t->json, keys[i], values[i]);
    tide_json_object_end(&t->json);
}

/* ---- Kinds of rules ---- */

static void keep(struct tide__translation *t, const char *source, const char *regex)
{
    write_rule(t, &(struct rule){.action = "keep", .sources = {source}, .regex = regex});
}

static void copy(struct tide__translation *t, const char *source, const char *target)
{
    write_rule(t, &(struct rule){.sources = {source}, .target = target});
}

/* Sets a label, unless the value is empty. */
static void set(struct tide__translation *t, const char *target, const char *value)
{
    if (value[0] != '\0')
        write_rule(t, &(struct rule){.target = target, .replacement = value});
}

/* Returns the key of a label of Kubernetes as discovery spells it. */
static const char *sanitized(struct tide__translation *t, struct tide_slice key)
{
    char *name = tide_arena_printf(t->arena, "%.*s", TIDE_SLICE_ARGS(key));

    for (char *c = name; c != NULL && *c != '\0'; c++)
        if (!tide_is_alnum((uint8_t)*c))
            *c = '_';
    return tide__translation_checked(t, name);
}

/* Copies a label of the pod or service, if that has it. `owner` says which. */
static void copy_label(struct tide__translation *t, const char *owner, struct tide_slice key,
                       const char *target)
{
    const char *source = TIDE__FORMAT(t, META "%s_label_%s", owner, sanitized(t, key));

    if (key.len > 0)
        write_rule(
            t, &(struct rule){
                   .sources = {source}, .regex = "(.+)", .target = target, .replacement = "${1}"});
}

/* Does the same for the keys in a list, which keep their names. */
static void copy_labels(struct tide__translation *t, const char *owner,
                        const struct tide_json_value *from, const char *path)
{
    const struct tide_json_value *keys = tide__field_list(from, path);

    TIDE_JSON_EACH_ITEM (item, keys) {
        const struct tide_slice key = tide__field_text(item, "");

        if (!tide__translation_has_room(t))
            return;
        copy_label(t, owner, key, sanitized(t, key));
    }
}

static void require(struct tide__translation *t, const char *owner,
                    const struct tide__requirement *requirement)
{
    const char *key = sanitized(t, requirement->key);
    const char *present = TIDE__FORMAT(t, META "%s_labelpresent_%s", owner, key);
    struct rule rule = {
        .action = requirement->is_negated ? "drop" : "keep", .sources = {present}, .regex = "true"};
    struct tide_buf choices = {0};

    for (size_t i = 0; i < requirement->value_count; i++) {
        tide_buf_byte(&choices, i == 0 ? '(' : '|');
        tide_buf_slice(&choices, requirement->values[i].as.text);
    }
    if (choices.len > 0) {
        rule.sources[0] = TIDE__FORMAT(t, META "%s_label_%s", owner, key);
        rule.sources[1] = present;
        rule.regex = TIDE__FORMAT(t, "%.*s);true", TIDE_SLICE_ARGS(tide_buf_view(&choices)));
    }
    write_rule(t, &rule);
    t->text.failed |= choices.failed;
    tide_buf_deinit(&choices);
}

/* Keeps the targets whose pod, service or ingress matches the selector of `from`. */
static void select_by_labels(struct tide__translation *t, const char *owner,
                             const struct tide_json_value *from)
{
    struct tide__requirements all = tide__requirements_of(tide__field(from, "selector"));
    struct tide__requirement requirement;

    while (tide__translation_has_room(t) && tide__requirements_next(&all, &requirement))
        require(t, owner, &requirement);
    if (all.error != NULL)
        TIDE__REJECT(t, "selector: %s", all.error);
}

/* Writes the rules in a list of the object or of its class. */
static void write_list(struct tide__translation *t, const struct tide_json_value *from,
                       const char *path)
{
    static const struct tide__mapping fields[] = {{"sourceLabels", "source_labels", TIDE__COPY},
                                                  {"separator", "separator", TIDE__COPY_EMPTY},
                                                  {"targetLabel", "target_label", TIDE__COPY},
                                                  {"regex", "regex", TIDE__COPY},
                                                  {"modulus", "modulus", TIDE__COPY},
                                                  {"replacement", "replacement", TIDE__COPY_EMPTY},
                                                  {"action", "action", TIDE__LOWER_CASE},
                                                  {0}};
    const struct tide_json_value *rules = tide__field_list(from, path);

    TIDE_JSON_EACH_ITEM (rule, rules) {
        const size_t begin = t->text.len;

        count_rule(t, tide__string_at(t, rule, "regex"));
        tide_json_object_begin(&t->json);
        tide__write_fields(t, rule, fields);
        tide_json_object_end(&t->json);
        tide__note_origin(t, begin, rule);
    }
}

/* ---- Monitors ---- */

static void drop_ended_pods(struct tide__translation *t, const struct tide_json_value *endpoint)
{
    if (tide__field_bool(endpoint, "filterRunning", true))
        write_rule(t, &(struct rule){.action = "drop",
                                     .sources = {META "pod_phase"},
                                     .regex = "(Failed|Succeeded)"});
}

/* Keeps the targets with the port of an endpoint. `port` is a value of the label `name_label`. */
static void select_port(struct tide__translation *t, const struct tide_json_value *endpoint,
                        const char *name_label)
{
    const char *target_port = tide__string_at(t, endpoint, "targetPort");

    if (tide__field_is_set(endpoint, "port"))
        keep(t, name_label, tide__string_at(t, endpoint, "port"));
    else if (tide__field_is_set(endpoint, "portNumber"))
        keep(t, META "pod_container_port_number", tide__string_at(t, endpoint, "portNumber"));
    else if (tide__field_integer(endpoint, "targetPort") != 0)
        keep(t, META "pod_container_port_number", target_port);
    else if (target_port[0] != '\0')
        keep(t, META "pod_container_port_name", target_port);
}

/* Writes the rules with which both kinds of monitors end. */
static void finish_monitor(struct tide__translation *t, const char *owner,
                           const struct tide_json_value *endpoint)
{
    const char *port = tide__field_is_set(endpoint, "port") ? "port" : "targetPort";

    copy_label(t, owner, tide__field_text(t->spec, "jobLabel"), "job");
    set(t, "endpoint", tide__string_at(t, endpoint, port));
    write_list(t, t->scrape_class, "relabelings");
    write_list(t, endpoint, "relabelings");
}

static void relabel_service_monitor(struct tide__translation *t,
                                    const struct tide_json_value *endpoint)
{
    const char *prefix =
        strcmp(tide__discovery_role(t), "endpoints") == 0 ? META "endpoint" : META "endpointslice";
    struct rule by_kind = {.sources = {TIDE__FORMAT(t, "%s_address_target_kind", prefix),
                                       TIDE__FORMAT(t, "%s_address_target_name", prefix)},
                           .replacement = "${1}"};

    if (!tide__field_is(t->spec, "selectorMechanism", "RoleSelector"))
        select_by_labels(t, "service", t->spec);
    select_port(t, endpoint, TIDE__FORMAT(t, "%s_port_name", prefix));
    by_kind.regex = "Node;(.*)";
    by_kind.target = "node";
    write_rule(t, &by_kind);
    by_kind.regex = "Pod;(.*)";
    by_kind.target = "pod";
    write_rule(t, &by_kind);
    copy(t, META "namespace", "namespace");
    copy(t, META "service_name", "service");
    copy(t, META "pod_name", "pod");
    copy(t, META "pod_container_name", "container");
    drop_ended_pods(t, endpoint);
    copy_labels(t, "service", t->spec, "targetLabels");
    copy_labels(t, "pod", t->spec, "podTargetLabels");
    copy_labels(t, "pod", t->in.settings, "podTargetLabels");
    copy(t, META "service_name", "job");
    finish_monitor(t, "service", endpoint);
}

static void relabel_pod_monitor(struct tide__translation *t, const struct tide_json_value *endpoint)
{
    drop_ended_pods(t, endpoint);
    if (!tide__field_is(t->spec, "selectorMechanism", "RoleSelector"))
        select_by_labels(t, "pod", t->spec);
    select_port(t, endpoint, META "pod_container_port_name");
    copy(t, META "namespace", "namespace");
    copy(t, META "pod_container_name", "container");
    copy(t, META "pod_name", "pod");
    copy_labels(t, "pod", t->spec, "podTargetLabels");
    copy_labels(t, "pod", t->in.settings, "podTargetLabels");
    set(t, "job", TIDE__FORMAT(t, "%s/%s", t->namespace, t->name));
    finish_monitor(t, "pod", endpoint);
}

/* ---- Probes and ScrapeConfigs ---- */

/* What was discovered becomes the parameter `target` of a request to the prober. */
static void relabel_probe(struct tide__translation *t)
{
    const struct tide_json_value *targets = tide__field(t->spec, "targets.staticConfig");

    set(t, "job", tide__string_at(t, t->spec, "jobName"));
    if (targets != NULL) {
        copy(t, "__address__", "__param_target");
    } else {
        targets = tide__field(t->spec, "targets.ingress");
        select_by_labels(t, "ingress", targets);
        write_rule(t, &(struct rule){
                          .sources = {META "ingress_scheme", "__address__", META "ingress_path"},
                          .regex = "(.+);(.+);(.+)",
                          .target = "__param_target",
                          .replacement = "${1}://${2}${3}"});
        copy(t, META "namespace", "namespace");
        copy(t, META "ingress_name", "ingress");
        copy(t, "__address__", "__tmp_ingress_address");
    }
    copy(t, "__param_target", "instance");
    set(t, "__address__", tide__string_at(t, t->spec, "prober.url"));
    write_list(t, t->scrape_class, "relabelings");
    write_list(t, targets, "relabelingConfigs");
}

static void relabel_scrape_config(struct tide__translation *t)
{
    write_list(t, t->scrape_class, "relabelings");
    set(t, "job", tide__string_at(t, t->spec, "jobName"));
    write_list(t, t->spec, "relabelings");
}

/* ---- All kinds ---- */

static void enforce_namespace(struct tide__translation *t)
{
    if (t->enforced_label[0] != '\0')
        set(t, t->enforced_label, t->namespace);
}

void tide__write_relabeling(struct tide__translation *t, const struct tide_json_value *endpoint)
{
    tide_json_field_array(&t->json, "relabel_configs");
    copy(t, "job", "__tmp_prometheus_job_name");
    if (t->in.kind == TIDE__SERVICE_MONITOR)
        relabel_service_monitor(t, endpoint);
    else if (t->in.kind == TIDE__POD_MONITOR)
        relabel_pod_monitor(t, endpoint);
    else if (t->in.kind == TIDE__PROBE)
        relabel_probe(t);
    else
        relabel_scrape_config(t);
    enforce_namespace(t); /* For `up` and the other series that the scraper adds. */
    /* Any rule, and any discovery, can set this label. So only its final value can be judged. */
    if (!t->may_read_files)
        write_rule(t,
                   &(struct rule){.action = "drop", .sources = {"__unix_socket__"}, .regex = ".+"});
    tide_json_array_end(&t->json);

    tide_json_field_array(&t->json, "metric_relabel_configs");
    write_list(t, t->scrape_class, "metricRelabelings");
    write_list(t, endpoint, "metricRelabelings");
    enforce_namespace(t); /* With honorLabels, the label of a target would give way. */
    tide_json_array_end(&t->json);
}
