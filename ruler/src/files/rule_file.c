/* Parses and validates rule files and managed rule groups. */
#include "group_private.h"
#include "labels_private.h"
#include "logs/logs_private.h"
#include "yaml_fields_private.h"

#include "tide/base/ascii.h"
#include "tide/base/compare.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/regex.h"
#include "tide/base/text.h"
#include "tide/promql/parse.h"
#include "tide/tenant/tenant.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* These keys of vmalert, mimirtool and lokitool change no result, and give a warning. */
#define IGNORED_KEYS "concurrency,debug,update_entries_limit,namespace"
/* Limits of a managed group: its rules, the labels and the annotations of each, its YAML with all
 * aliases written out, and its memory. */
#define MANAGED_RULES_MAX 2000u
#define MANAGED_TEXTS_MAX 1024u
#define MANAGED_EXPANDED_BYTES_MAX ((size_t)2 << 20)
#define MEMORY_BYTES_MAX ((size_t)16 << 20)
/* A file may have this much more memory for each byte: no template without aliases needs more. */
#define MEMORY_BYTES_EACH 512u
/* What a selector, and a byte and an instruction of a regular expression count as. They are not
 * kept, but take time whenever the group is parsed. */
#define SELECTOR_BYTES 256u
#define PATTERN_BYTES 64u
#define INSTRUCTION_BYTES 8u

struct reader {
    struct tide_yaml yaml;
    const struct tide__rule_defaults *defaults;
    struct tide__rule_file *out;
    struct tide_slice tenant, file, author; /* Copies that live as long as the groups. */
    size_t rule_count;                      /* In the whole file. */
    size_t rule_number;                     /* In its group, from 1. */
    struct tide_slice group;
    size_t other_bytes; /* Memory that counts besides the arena. */
    size_t memory_bytes_max;
};

static enum tide_err fail_memory(struct reader *r, const struct yaml_node_s *node)
{
    return tide_yaml_fail(&r->yaml, node, "the rules need more than %zu MiB of memory",
                          r->memory_bytes_max >> 20);
}

static enum tide_err check_memory(struct reader *r, const struct yaml_node_s *node)
{
    return tide_arena_bytes(r->yaml.arena) + r->other_bytes > r->memory_bytes_max
               ? fail_memory(r, node)
               : TIDE_OK;
}

/* ---- The keys of other programs ----
 *
 * A key that would change results is applied or refused. Any other one gives a warning.
 * Sources: Mimir's documentation, "Grafana Mimir ruler"; VictoriaMetrics', "vmalert". */

/* Returns what to do instead of a key that is refused, or NULL for one that nobody has. */
static const char *advice(struct tide_slice key)
{
    static const char *const refused[][2] = {
        {"params,extra_filter_labels",
         "rules send no HTTP requests, so put filters into their expressions"},
        {"headers,tenant,destination_tenant",
         "name the tenant beside `groups` in a file, or by X-Scope-OrgID in the API"},
        {"notifier_headers", "set http_headers in the configuration of the Alertmanagers"},
        {"remote_write", "Tidemark stores the results, and does not forward them"},
        {"apiVersion,kind,metadata,spec",
         "this is a Kubernetes resource, and a rule file is only the content of its `spec`"},
    };

    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        if (tide_comma_list_has(tide_slice_str(refused[i][0]), key))
            return refused[i][1];
    return NULL;
}

static enum tide_err ignore(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    (void)yaml, (void)node, (void)out;
    return TIDE_OK;
}

static enum tide_err add_ignored(struct reader *r, struct tide_slice key)
{
    struct tide_slice *ignored = &r->out->ignored_keys;
    const char *list;

    if (tide_comma_list_has(*ignored, key))
        return TIDE_OK;
    list = ignored->len == 0 ? tide_arena_printf(r->yaml.arena, "%.*s", TIDE_SLICE_ARGS(key))
                             : tide_arena_printf(r->yaml.arena, "%.*s,%.*s",
                                                 TIDE_SLICE_ARGS(*ignored), TIDE_SLICE_ARGS(key));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    *ignored = tide_slice_str(list);
    return TIDE_OK;
}

static enum tide_err note_key(struct reader *r, struct tide_slice key)
{
    return tide_comma_list_has(TIDE_SLICE(IGNORED_KEYS), key) ? add_ignored(r, key) : TIDE_OK;
}

/* Records the keys of a valid mapping that have no effect. */
static enum tide_err note_keys(struct reader *r, const struct yaml_node_s *node)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(&r->yaml, node, &count);

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *name = NULL;
        struct tide_slice key = {0};

        (void)tide_yaml_pair(&r->yaml, node, i, &name);
        err = tide_yaml_key_name(&r->yaml, name, &key);
        if (err == TIDE_OK)
            err = note_key(r, key);
    }
    return err;
}

/* ---- Rules ---- */

static enum tide_err parse_templates(struct reader *r, const struct yaml_node_s *node,
                                     const char *kind, struct tide__named_texts *texts)
{
    for (size_t i = 0; i < texts->count; i++) {
        struct tide_diag why = {{0}};
        enum tide_err err = TIDE_OK;

        if (texts->list[i].t != NULL ||
            tide_slice_find(texts->list[i].text, TIDE_SLICE("{{")) == SIZE_MAX)
            continue;
        err = tide_template_new(texts->list[i].text, r->yaml.arena, &texts->list[i].t, &why);
        if (err == TIDE_ERR_INVALID)
            return tide_yaml_fail(&r->yaml, node, "%s \"%.*s\": %s", kind,
                                  TIDE_SLICE_ARGS(texts->list[i].name), why.text);
        if (err == TIDE_OK)
            err = check_memory(r, node);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

/* Parses the templates of the labels of an alert, which has got those of its group. Each of these
 * is parsed once, for the first alert that does not replace it. */
static enum tide_err parse_labels(struct reader *r, const struct yaml_node_s *node,
                                  const struct tide__named_texts *of_group,
                                  struct tide__named_texts *labels)
{
    const enum tide_err err = parse_templates(r, node, "label", labels);

    for (size_t i = 0, k = 0; i < labels->count && k < of_group->count; i++) {
        if (!tide_slice_eq(labels->list[i].name, of_group->list[k].name))
            continue;
        if (labels->list[i].text.ptr == of_group->list[k].text.ptr)
            of_group->list[k].t = labels->list[i].t;
        k++;
    }
    return err;
}

struct rule_node {
    struct tide_slice record, alert, expr;
    int64_t for_ms, keep_firing_ms;
    struct tide__named_texts labels, annotations;
    struct tide_metadata metadata;
};

static enum tide_err read_metric_kind(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK || text.len == 0)
        return err;
    for (enum tide_metric_kind kind = 0; kind < TIDE_KIND_COUNT; kind++)
        if (tide_slice_eq(text, tide_slice_str(tide_metric_kind_text(kind)))) {
            *(enum tide_metric_kind *)out = kind;
            return TIDE_OK;
        }
    return tide_yaml_fail(yaml, node, "invalid metric type \"%.*s\" in recording rule",
                          TIDE_SLICE_ARGS(text));
}

static enum tide_err read_metadata(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"help", tide_yaml_string, offsetof(struct tide_metadata, help)},
        {"type", read_metric_kind, offsetof(struct tide_metadata, kind)},
        {"unit", tide_yaml_string, offsetof(struct tide_metadata, unit)},
    };

    return tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);
}

static bool has_metadata(const struct rule_node *from)
{
    return from->metadata.kind != TIDE_KIND_UNKNOWN || from->metadata.help.len > 0 ||
           from->metadata.unit.len > 0;
}

/* Takes over what the rule needs of a parsed expression. */
static enum tide_err keep_expr(struct reader *r, const struct tide_promql *query,
                               struct tide__rule *out)
{
    struct tide_buf printed = {0};
    enum tide_err err;

    tide_promql_print(query->root, &printed);
    err = tide__text_keep(&printed, r->yaml.arena, &out->expr);
    return err == TIDE_OK ? tide__metrics_find(query, r->yaml.arena, out) : err;
}

static size_t parsing_bytes(const struct tide_promql *query)
{
    size_t bytes = query->selector_count * SELECTOR_BYTES;

    for (size_t i = 0; i < query->selector_count; i++) {
        const struct tide_selector *selector = &query->selectors[i]->u.selector;

        for (size_t k = 0; k < selector->matcher_count; k++)
            if (selector->matchers[k].regex != NULL && !selector->matchers[k].borrows_regex)
                bytes += selector->matchers[k].value.len * PATTERN_BYTES +
                         tide_regex_instructions(selector->matchers[k].regex) * INSTRUCTION_BYTES;
    }
    return bytes;
}

/* Checks the arguments of the calls of logql() below a node, and keeps the first one. */
static enum tide_err read_logql(struct reader *r, const struct tide_expr *expr,
                                struct tide_arena *nodes, struct tide__rule *out,
                                struct tide_diag *why)
{
    const struct tide_expr *child;
    struct tide_slice text;
    struct tide_logql query;
    enum tide_err err = TIDE_OK;

    if (!tide__is_logql_call(expr, &text)) {
        for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
            err = read_logql(r, child, nodes, out, why);
        return err;
    }
    if (r->defaults->refuses_logql)
        return tide_diag_err(why, TIDE_ERR_INVALID, "logql() needs logs, which are turned off");
    err = tide_logql_parse(text, NULL, nodes, &query, why);
    if (err != TIDE_OK)
        return err;
    if (r->defaults->is_managed)
        r->other_bytes += SELECTOR_BYTES + text.len * PATTERN_BYTES +
                          query.regex_instructions * INSTRUCTION_BYTES;
    if (r->other_bytes > r->memory_bytes_max) /* Many more calls may follow. */
        err = tide_diag_err(why, TIDE_ERR_INVALID, "the rules need more than %zu MiB of memory",
                            r->memory_bytes_max >> 20);
    if (query.root->kind == TIDE_LOGQL_LOG)
        err = tide_diag_err(why, TIDE_ERR_INVALID,
                            "a rule needs a metric query, such as count_over_time() of this log "
                            "query");
    tide_logql_release(&query);
    if (err != TIDE_OK || out->logql.len > 0)
        return err;
    out->logql = tide_arena_copy(r->yaml.arena, text);
    return out->logql.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Copies the PromQL text that evaluates an expression. Its pointer is NULL without memory. */
static struct tide_slice copy_as_promql(struct reader *r, struct tide_slice text)
{
    struct tide_buf call = {0};

    if (!r->defaults->is_logql)
        return tide_arena_copy(r->yaml.arena, text);
    tide__logql_call_print(text, &call);
    return tide__text_keep(&call, r->yaml.arena, &text) == TIDE_OK ? text : (struct tide_slice){0};
}

static enum tide_err read_expr(struct reader *r, const struct yaml_node_s *node,
                               struct tide_slice text, struct tide__rule *out)
{
    struct tide_promql query = {.root = NULL};
    struct tide_diag why = {{0}};
    struct tide_arena *nodes; /* Freed soon: nodes take some hundred times the memory of a text. */
    enum tide_err err;

    if (text.len == 0)
        return tide_yaml_fail(&r->yaml, node, "field 'expr' must be set in rule");
    nodes = tide_arena_new(r->defaults->is_managed ? MEMORY_BYTES_MAX : 0);
    out->query = copy_as_promql(r, text);
    err = nodes == NULL || out->query.ptr == NULL
              ? TIDE_ERR_NO_MEMORY
              : tide_promql_parse(out->query, nodes, &query, &why);
    if (err == TIDE_OK) {
        r->other_bytes += r->defaults->is_managed ? parsing_bytes(&query) : 0;
        err = read_logql(r, query.root, nodes, out, &why);
        if (err == TIDE_OK)
            err = keep_expr(r, &query, out);
        tide_promql_release(&query);
    }
    if (err == TIDE_ERR_INVALID)
        err = tide_yaml_fail(&r->yaml, node, "could not parse expression: %s", why.text);
    if (err == TIDE_ERR_NO_MEMORY && nodes != NULL && r->defaults->is_managed &&
        tide_arena_bytes(nodes) > MEMORY_BYTES_MAX / 2)
        err = fail_memory(r, node);
    tide_arena_free(nodes);
    return err;
}

static enum tide_err check_rule(struct reader *r, const struct yaml_node_s *node,
                                const struct rule_node *from)
{
    if (from->record.len > 0 && from->alert.len > 0)
        return tide_yaml_fail(&r->yaml, node, "only one of 'record' and 'alert' must be set");
    if (from->record.len == 0 && from->alert.len == 0)
        return tide_yaml_fail(&r->yaml, node, "one of 'record' or 'alert' must be set");
    if (from->record.len == 0 && has_metadata(from))
        return tide_yaml_fail(&r->yaml, node, "invalid field 'metadata' in alerting rule");
    if (from->record.len == 0)
        return TIDE_OK;
    if (from->annotations.count > 0)
        return tide_yaml_fail(&r->yaml, node, "invalid field 'annotations' in recording rule");
    if (from->for_ms != 0)
        return tide_yaml_fail(&r->yaml, node, "invalid field 'for' in recording rule");
    if (from->keep_firing_ms != 0)
        return tide_yaml_fail(&r->yaml, node, "invalid field 'keep_firing_for' in recording rule");
    if (memchr(from->record.ptr, '{', from->record.len) != NULL ||
        memchr(from->record.ptr, '}', from->record.len) != NULL)
        return tide_yaml_fail(&r->yaml, node, "braces present in the recording rule name");
    return TIDE_OK;
}

static enum tide_err read_rule(struct reader *r, const struct yaml_node_s *node,
                               const struct tide__named_texts *group_labels, struct tide__rule *out)
{
    static const struct tide_yaml_key keys[] = {
        {"record", tide_yaml_string, offsetof(struct rule_node, record)},
        {"alert", tide_yaml_string, offsetof(struct rule_node, alert)},
        {"expr", tide_yaml_string, offsetof(struct rule_node, expr)},
        {"for", tide_yaml_long_duration, offsetof(struct rule_node, for_ms)},
        {"keep_firing_for", tide_yaml_long_duration, offsetof(struct rule_node, keep_firing_ms)},
        {"labels", tide__yaml_named_texts, offsetof(struct rule_node, labels)},
        {"annotations", tide__yaml_named_texts, offsetof(struct rule_node, annotations)},
        {"metadata", read_metadata, offsetof(struct rule_node, metadata)},
        {"debug", ignore, 0},
        {"update_entries_limit", ignore, 0},
    };
    struct rule_node from = {.record = {0}};
    enum tide_err err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    out->name = from.alert.len > 0 ? from.alert : from.record;
    (void)snprintf(r->yaml.where, sizeof(r->yaml.where),
                   "group \"%.*s\", rule %zu, \"%.*s\": ", TIDE_SLICE_ARGS(r->group),
                   r->rule_number, TIDE_SLICE_ARGS(out->name));
    if (err == TIDE_OK)
        err = note_keys(r, node);
    if (err == TIDE_OK)
        err = check_rule(r, node, &from);
    if (err == TIDE_OK)
        err = read_expr(r, node, from.expr, out);
    if (err == TIDE_OK)
        err = tide__named_texts_join(&r->yaml, group_labels,
                                     &from.labels); /* The rule's labels win. */
    out->alerts = from.alert.len > 0;
    out->for_ms = from.for_ms;
    out->keep_firing_ms = from.keep_firing_ms;
    out->labels = from.labels.list;
    out->label_count = from.labels.count;
    out->annotations = from.annotations.list;
    out->annotation_count = from.annotations.count;
    out->metadata = from.metadata;
    if (has_metadata(&from))
        out->metadata.metric = from.record;
    if (err == TIDE_OK && r->defaults->is_managed &&
        (out->label_count > MANAGED_TEXTS_MAX || out->annotation_count > MANAGED_TEXTS_MAX))
        return tide_yaml_fail(&r->yaml, node, "the rule has more than %u labels or annotations",
                              MANAGED_TEXTS_MAX);
    if (err == TIDE_OK && out->alerts)
        err = parse_labels(r, node, group_labels, &from.labels);
    if (err == TIDE_OK && out->alerts)
        err = parse_templates(r, node, "annotation", &from.annotations);
    r->other_bytes += sizeof(struct tide__rule_state);
    /* The stored state has the labels of each rule, also those that it shares with its group. */
    for (size_t i = 0; i < out->label_count; i++)
        r->other_bytes += out->labels[i].name.len + out->labels[i].text.len;
    return err == TIDE_OK ? check_memory(r, node) : err;
}

/* ---- Groups ---- */

struct group_node {
    struct tide_slice name, sources;
    int64_t interval_ms, offset_ms;
    int64_t phase_ms; /* -1: it is not given. */
    bool is_aligned;
    uint32_t limit;
    enum tide__partial_strategy partial_strategy;
    struct tide__named_texts labels;
    const struct yaml_node_s *rules;
};

/* Prometheus takes any integer, and only a positive one is a limit. */
static enum tide_err read_limit(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text = {0};
    double value = 0;
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err == TIDE_OK && text.len > 0 &&
        (!tide_yaml_parse_number(text, &value) || value != trunc(value) || fabs(value) > 0x1p63))
        return tide_yaml_fail(yaml, node, "expected an integer");
    *(uint32_t *)out = value < 0 || value > UINT32_MAX ? 0 : (uint32_t)value;
    return err;
}

/* Thanos ignores the case of the value. */
static enum tide_err read_partial_strategy(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                           void *out)
{
    enum tide__partial_strategy *strategy = out;
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK)
        return err;
    if (tide_equal_fold_str(text, "warn"))
        *strategy = TIDE__PARTIAL_WARN;
    else if (text.len == 0 || tide_equal_fold_str(text, "abort"))
        *strategy = TIDE__PARTIAL_ABORT;
    else
        return tide_yaml_fail(yaml, node, "partial_response_strategy must be abort or warn");
    return TIDE_OK;
}

/* Reads a list of tenants into the form of tide__group.sources. */
static enum tide_err read_sources(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_yaml_strings tenants = {0};
    struct tide_diag why = {{0}};
    struct tide_buf joined = {0};
    const enum tide_err err = tide_yaml_list(yaml, node, &tenants);

    if (err != TIDE_OK || tenants.count == 0)
        return err;
    if (tenants.count > TIDE_TENANTS_MAX)
        return tide_yaml_fail(yaml, node, "source_tenants has more than %d tenants",
                              TIDE_TENANTS_MAX);
    for (size_t i = 0; i < tenants.count; i++)
        if (tide_tenant_check("source_tenants", tenants.list[i], &why) != TIDE_OK)
            return tide_yaml_fail(yaml, node, "%s", why.text);
    tide_buf_slice(&joined, tenants.list[0]);
    for (size_t i = tenants.count == 1 ? 0 : 1; i < tenants.count; i++) {
        tide_buf_byte(&joined, '|');
        tide_buf_slice(&joined, tenants.list[i]);
    }
    return tide__text_keep(&joined, yaml->arena, out);
}

/* In vmalert, the type selects the query language. */
static enum tide_err read_type(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    (void)out;
    if (err != TIDE_OK || text.len == 0 || tide_slice_eq(text, TIDE_SLICE("prometheus")))
        return err;
    return tide_yaml_fail(yaml, node, "type must be prometheus: rewrite the rules in PromQL");
}

static bool is_omitted(const struct reader *r, const struct tide__rule *rule)
{
    struct tide_reader names = tide_reader(r->defaults->omitted_names);

    while (names.rest.len > 0)
        if (tide_slice_eq(tide_get_bytes(&names), rule->name))
            return true;
    return false;
}

static enum tide_err read_group(struct reader *r, const struct yaml_node_s *node,
                                struct tide__group *out)
{
    static const struct tide_yaml_key keys[] = {
        {"name", tide_yaml_string, offsetof(struct group_node, name)},
        {"interval", tide_yaml_duration, offsetof(struct group_node, interval_ms)},
        {"query_offset", tide_yaml_duration, offsetof(struct group_node, offset_ms)},
        {"evaluation_delay", tide_yaml_duration, offsetof(struct group_node, offset_ms)},
        {"limit", read_limit, offsetof(struct group_node, limit)},
        {"partial_response_strategy", read_partial_strategy,
         offsetof(struct group_node, partial_strategy)},
        {"labels", tide__yaml_named_texts, offsetof(struct group_node, labels)},
        {"rules", tide_yaml_node, offsetof(struct group_node, rules)},
        {"align_evaluation_time_on_interval", tide_yaml_bool,
         offsetof(struct group_node, is_aligned)},
        {"eval_alignment", tide_yaml_bool, offsetof(struct group_node, is_aligned)},
        {"eval_offset", tide_yaml_duration, offsetof(struct group_node, phase_ms)},
        {"eval_delay", tide_yaml_duration, offsetof(struct group_node, offset_ms)},
        {"source_tenants", read_sources, offsetof(struct group_node, sources)},
        {"type", read_type, 0},
        {"concurrency", ignore, 0},
        {"debug", ignore, 0},
    };
    struct group_node from = {.offset_ms = r->defaults->offset_ms, .phase_ms = -1};
    size_t count = 0;
    enum tide_err err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    r->group = from.name;
    if (err == TIDE_OK && from.name.len == 0)
        return tide_yaml_fail(&r->yaml, node, "groupname must not be empty");
    if (err == TIDE_OK && from.interval_ms > 0 && from.phase_ms > from.interval_ms)
        return tide_yaml_fail(&r->yaml, node, "eval_offset is longer than the interval");
    if (err == TIDE_OK)
        err = note_keys(r, node);
    if (err == TIDE_OK)
        err = tide_yaml_items(&r->yaml, from.rules, &count);
    if (err == TIDE_OK && (r->rule_count += count) > TIDE__RULES_MAX)
        return tide_yaml_fail(&r->yaml, node, "the file has more than %u rules", TIDE__RULES_MAX);
    if (err == TIDE_OK && r->defaults->is_managed && count > MANAGED_RULES_MAX)
        return tide_yaml_fail(&r->yaml, node, "the group has more than %u rules",
                              MANAGED_RULES_MAX);
    *out = (struct tide__group){
        .tenant = r->tenant,
        .sources = r->defaults->ignores_file_tenant ? (struct tide_slice){0} : from.sources,
        .author = r->author,
        .file = r->file,
        .name = from.name,
        .is_logql = r->defaults->is_logql,
        .interval_ms = from.interval_ms > 0 ? from.interval_ms : r->defaults->interval_ms,
        /* The offset of a generated group is only its least one: its user cannot change it. */
        .offset_ms = r->defaults->is_slo ? tide_max_i64(from.offset_ms, r->defaults->offset_ms)
                                         : from.offset_ms,
        .is_aligned = from.is_aligned || from.phase_ms >= 0,
        .phase_ms = from.phase_ms >= 0 ? from.phase_ms : 0,
        .limit = from.limit,
        .partial_strategy = from.partial_strategy,
        .rules = tide_arena_new_array(r->yaml.arena, count + 1, sizeof(*out->rules)),
        .is_managed = r->defaults->is_managed,
        .is_slo = r->defaults->is_slo,
        .is_builtin = r->defaults->is_builtin,
    };
    if (from.name.len > 0 && tide_slice_eq(from.name, r->defaults->partial_group))
        out->partial_strategy = TIDE__PARTIAL_WARN;
    if (err == TIDE_OK && out->rules == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *item = tide_yaml_item(&r->yaml, from.rules, i);
        struct tide__rule rule = {.alerts = false};

        if (tide_yaml_is_null(item))
            continue;
        r->rule_number = i + 1;
        (void)snprintf(r->yaml.where, sizeof(r->yaml.where),
                       "group \"%.*s\", rule %zu: ", TIDE_SLICE_ARGS(from.name), r->rule_number);
        err = read_rule(r, item, &from.labels, &rule);
        if (is_omitted(r, &rule))
            continue;
        out->rules[out->rule_count++] = rule;
        out->reads_logs |= rule.logql.len > 0;
    }
    r->yaml.where[0] = '\0';
    return err;
}

static enum tide_err check_names(struct reader *r, const struct yaml_node_s *node,
                                 const struct tide__rule_file *file)
{
    struct tide_slice *names =
        tide_arena_new_array(r->yaml.arena, file->group_count + 1, sizeof(*names));

    if (names == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < file->group_count; i++)
        names[i] = file->groups[i].name;
    qsort(names, file->group_count, sizeof(*names), tide_compare_slices);
    for (size_t i = 1; i < file->group_count; i++)
        if (tide_slice_eq(names[i - 1], names[i]))
            return tide_yaml_fail(&r->yaml, node,
                                  "groupname: \"%.*s\" is repeated in the same file",
                                  TIDE_SLICE_ARGS(names[i]));
    return TIDE_OK;
}

struct file_node {
    const struct yaml_node_s *groups, *tenant;
};

/* Reads the tenant that a file names for its groups. node may be NULL. */
static enum tide_err read_tenant(struct reader *r, const struct yaml_node_s *node)
{
    struct tide_slice tenant = {0};
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (tide_yaml_is_null(node))
        return TIDE_OK;
    err = tide_yaml_string(&r->yaml, node, &tenant);
    if (err != TIDE_OK)
        return err;
    if (tide_tenant_check("tenant", tenant, &why) != TIDE_OK)
        return tide_yaml_fail(&r->yaml, node, "%s", why.text);
    if (!r->defaults->ignores_file_tenant)
        r->tenant = tenant;
    return TIDE_OK;
}

static enum tide_err read_groups(struct reader *r, const struct yaml_node_s *root,
                                 struct tide__rule_file *out)
{
    static const struct tide_yaml_key keys[] = {
        {"groups", tide_yaml_node, offsetof(struct file_node, groups)},
        {"tenant", tide_yaml_node, offsetof(struct file_node, tenant)},
        {"namespace", ignore, 0}, /* The path identifies a file. */
    };
    struct file_node from = {.groups = NULL};
    size_t count = 0;
    enum tide_err err;

    if (root == NULL) /* An empty file. */
        return TIDE_OK;
    err = TIDE_YAML_KEYS(&r->yaml, root, keys, &from);
    if (err == TIDE_OK && !r->defaults->is_logql) /* Loki itself knows the namespace of a file. */
        err = note_keys(r, root);
    if (err == TIDE_OK)
        err = read_tenant(r, from.tenant);
    if (err == TIDE_OK)
        err = tide_yaml_items(&r->yaml, from.groups, &count);
    if (err == TIDE_OK && count > TIDE__RULES_MAX)
        return tide_yaml_fail(&r->yaml, root, "the file has more than %u groups", TIDE__RULES_MAX);
    out->groups = tide_arena_new_array(r->yaml.arena, count + 1, sizeof(*out->groups));
    if (err == TIDE_OK && out->groups == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const struct yaml_node_s *item = tide_yaml_item(&r->yaml, from.groups, i);
        struct tide__group *group = &out->groups[out->group_count];

        if (tide_yaml_is_null(item))
            continue;
        err = read_group(r, item, group);
        if (!group->is_builtin || group->rule_count > 0)
            out->group_count++;
    }
    return err == TIDE_OK ? check_names(r, root, out) : err;
}

/* Reads a text that is a single group. */
static enum tide_err read_managed(struct reader *r, const struct yaml_node_s *root,
                                  struct tide__rule_file *out)
{
    if (root == NULL)
        return tide_diag_err(r->yaml.diag, TIDE_ERR_INVALID, "expected a rule group");
    out->groups = tide_arena_new_array(r->yaml.arena, 1, sizeof(*out->groups));
    if (out->groups == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->group_count = 1;
    return read_group(r, root, out->groups);
}

enum tide_err tide__rule_file_read(struct tide_slice text,
                                   const struct tide__rule_defaults *defaults,
                                   struct tide__rule_file *out, struct tide_diag *diag)
{
    struct reader r = {.defaults = defaults,
                       .out = out,
                       .yaml = {.diag = diag, .advice = advice, .arena = tide_arena_new(0)}};
    const uint64_t text_hash = tide_hash64(text, 0);
    const struct yaml_node_s *root = NULL;
    enum tide_err err;

    *out = (struct tide__rule_file){.arena = r.yaml.arena};
    if (r.yaml.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    r.file = tide_arena_copy(r.yaml.arena, defaults->file);
    r.tenant = tide_arena_copy(r.yaml.arena, defaults->tenant);
    if (defaults->author.len > 0)
        r.author = tide_arena_copy(r.yaml.arena, defaults->author);
    if (r.author.len != defaults->author.len || r.file.len != defaults->file.len ||
        r.tenant.len != defaults->tenant.len)
        return TIDE_ERR_NO_MEMORY;
    r.memory_bytes_max =
        MEMORY_BYTES_MAX + (defaults->is_managed ? 0 : MEMORY_BYTES_EACH * text.len);
    r.yaml.expanded_bytes_max = defaults->is_managed ? MANAGED_EXPANDED_BYTES_MAX : 0;
    err = defaults->is_managed ? tide_tenant_writable(defaults->tenant, diag) : TIDE_OK;
    if (err == TIDE_OK)
        err = tide_yaml_open(&r.yaml, text, &root);
    if (err == TIDE_OK)
        err = defaults->is_managed ? read_managed(&r, root, out) : read_groups(&r, root, out);
    if (err == TIDE_OK && r.yaml.ignored_line != 0)
        err = add_ignored(&r, TIDE_SLICE("all after the first YAML document"));
    for (size_t i = 0; err == TIDE_OK && i < out->group_count; i++)
        out->groups[i].text_hash = text_hash;
    out->memory_bytes = tide_arena_bytes(r.yaml.arena) + r.other_bytes;
    tide_yaml_close(&r.yaml);
    return err;
}

void tide__rule_file_deinit(struct tide__rule_file *file)
{
    tide_arena_free(file->arena);
    *file = (struct tide__rule_file){0};
}

/* ---- Evaluation times ---- */

/* Appends a text with its length, as Prometheus encodes label sets in memory. */
static void add_sized(struct tide_buf *to, struct tide_slice text)
{
    if (text.len < 255) {
        tide_buf_byte(to, (uint8_t)text.len);
    } else {
        tide_buf_byte(to, 255);
        for (int i = 0; i < 3; i++)
            tide_buf_byte(to, (uint8_t)(text.len >> (8 * i)));
    }
    tide_buf_slice(to, text);
}

/* Returns the hash by which Prometheus spreads its groups over their interval. */
static uint64_t spread_hash(const struct tide__group *group)
{
    struct tide_buf key = {0};
    uint64_t hash;

    add_sized(&key, TIDE_SLICE("file"));
    add_sized(&key, group->file);
    add_sized(&key, TIDE_SLICE("name"));
    add_sized(&key, group->name);
    hash = tide_hash_xxh64(tide_buf_view(&key));
    tide_buf_deinit(&key);
    return hash;
}

int64_t tide__rule_group_eval_time(const struct tide__group *group, int64_t now_ns)
{
    const int64_t interval_ns = group->interval_ms * 1000000;
    const uint64_t shift_ns =
        group->is_aligned ? (uint64_t)group->phase_ms * 1000000 : spread_hash(group);
    const int64_t since_ns = now_ns - (int64_t)(shift_ns % (uint64_t)interval_ns);

    return now_ns - since_ns % interval_ns;
}
