/* Translates a PrometheusRule into groups as the ruler's API takes them.
 *
 * With an enforced label, a rule reads only series of its namespace, and all its results belong to
 * that namespace. Each selector gets a matcher, and each rule a label. Whatever reads the store
 * without a selector cannot be confined in this way, and is rejected. */
#include "translation_private.h"

#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/promql/parse.h"
#include "tide/template/template.h"

/* The default of the resource Prometheus, which is not that of the ruler. */
#define INTERVAL_DEFAULT "30s"
/* The ruler compares each group of an object with each stored one. */
#define GROUPS_MAX 500u
/* For the syntax tree of one expression or template, which is much larger than its text. */
#define TREE_BYTES_MAX ((size_t)16 << 20)

/* Records why a parser has failed. */
static void fail_parsing(struct tide__translation *t, enum tide_err err,
                         const struct tide_arena *tree, const struct tide_diag *why)
{
    if (err != TIDE_ERR_NO_MEMORY)
        TIDE__REJECT(t, "%s", why->text);
    else if (tree != NULL && tide_arena_bytes(tree) > TREE_BYTES_MAX / 2)
        TIDE__REJECT(t, "an expression or a template is too large");
    else
        t->err = err;
}

/* ---- Expressions ---- */

/* info() finds its series by instance and job, and logql() has selectors of another language. */
static bool reads_without_selector(const struct tide_expr *expr)
{
    const struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_CALL && (tide_call_properties(expr)->series == TIDE_SERIES_JOINED ||
                                         tide_call_properties(expr)->depends == TIDE_DEPENDS_LOGS))
        return true;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        if (reads_without_selector(child))
            return true;
    return false;
}

/* Replaces the matchers for the enforced label, as the Operator does. The selector can then only be
 * printed and released. Returns false if there is no memory. */
static bool confine(const struct tide__translation *t, struct tide_arena *tree,
                    struct tide_selector *selector)
{
    const struct tide_slice label = tide_slice_str(t->enforced_label);
    struct tide_matcher *matchers =
        tide_arena_new_array(tree, selector->matcher_count + 1, sizeof(*matchers));
    size_t count = 0;

    if (matchers == NULL)
        return false;
    /* It comes first, because the last matcher stands for the name before the braces. */
    matchers[count++] = (struct tide_matcher){
        .op = TIDE_MATCH_EQ, .name = label, .value = tide_slice_str(t->namespace)};
    for (size_t i = 0; i < selector->matcher_count; i++) {
        if (tide_slice_eq(selector->matchers[i].name, label))
            tide_matcher_release(&selector->matchers[i]);
        else
            matchers[count++] = selector->matchers[i];
    }
    selector->matchers = matchers;
    selector->matcher_count = count;
    return true;
}

static void count_regexes(struct tide__translation *t, const struct tide_promql *query)
{
    for (size_t i = 0; i < query->selector_count; i++) {
        const struct tide_selector *selector = &query->selectors[i]->u.selector;

        for (size_t k = 0; k < selector->matcher_count; k++)
            if (selector->matchers[k].regex != NULL && !selector->matchers[k].borrows_regex)
                tide__translation_count_regex(t, selector->matchers[k].regex);
    }
}

static void write_confined_expr(struct tide__translation *t, struct tide_slice text)
{
    struct tide_arena *tree = tide_arena_new(TREE_BYTES_MAX);
    struct tide_promql query = {.root = NULL};
    struct tide_diag why = {""};
    struct tide_buf printed = {0};
    enum tide_err err =
        tree == NULL ? TIDE_ERR_NO_MEMORY : tide_promql_parse(text, tree, &query, &why);

    if (err == TIDE_OK)
        count_regexes(t, &query);
    if (err == TIDE_OK && reads_without_selector(query.root))
        TIDE__REJECT(t, "info() and logql() are not allowed with enforcedNamespaceLabel");
    for (size_t i = 0; err == TIDE_OK && i < query.selector_count; i++)
        if (!confine(t, tree, &query.selectors[i]->u.selector))
            err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) {
        tide_promql_print(query.root, &printed);
        tide_json_field_string(&t->json, "expr", tide_buf_view(&printed));
        t->text.failed |= printed.failed;
    } else {
        fail_parsing(t, err, tree, &why);
    }
    if (query.root != NULL)
        tide_promql_release(&query);
    tide_buf_deinit(&printed);
    tide_arena_free(tree);
}

/* ---- Labels and annotations ---- */

/* A template makes its queries while it runs, so no matcher can be added to them here. */
static void reject_queries(struct tide__translation *t, const struct tide_json_value *from,
                           const char *path)
{
    const struct tide_json_value *texts = tide__field_map(from, path);

    TIDE_JSON_EACH_KEY (key, texts) {
        const struct tide_slice text = tide__field_text(key + 1, "");
        struct tide_template *parsed = NULL;
        struct tide_diag why = {""};
        struct tide_arena *tree;
        enum tide_err err;

        if (t->err != TIDE_OK || tide_slice_find(text, TIDE_SLICE("{{")) == SIZE_MAX)
            continue;
        tree = tide_arena_new(TREE_BYTES_MAX);
        err = tree == NULL ? TIDE_ERR_NO_MEMORY : tide_template_new(text, tree, &parsed, &why);
        if (err != TIDE_OK)
            fail_parsing(t, err, tree, &why);
        else if (tide_template_reads_store(parsed))
            TIDE__REJECT(t, "%s.%.*s: query and logs are not allowed with enforcedNamespaceLabel",
                         path, TIDE_SLICE_ARGS(key->as.text));
        tide_arena_free(tree);
    }
}

/* The labels of a rule replace those of its results and of its group. */
static void write_confined_labels(struct tide__translation *t, const struct tide_json_value *rule)
{
    const struct tide_json_value *labels = tide__field_map(rule, "labels");

    tide_json_field_object(&t->json, "labels");
    TIDE_JSON_EACH_KEY (key, labels) {
        if (tide_slice_eq(key->as.text, tide_slice_str(t->enforced_label)))
            continue;
        tide_json_key(&t->json, key->as.text);
        tide__write_value(t, key + 1);
    }
    tide_json_field_str(&t->json, t->enforced_label, t->namespace);
    tide_json_object_end(&t->json);
}

/* ---- Groups ---- */

static void write_rule(struct tide__translation *t, const struct tide_json_value *rule)
{
    static const struct tide__mapping fields[] = {
        {"record", "record", TIDE__COPY},
        {"alert", "alert", TIDE__COPY},
        {"for", "for", TIDE__COPY},
        {"keep_firing_for", "keep_firing_for", TIDE__COPY},
        {"annotations", "annotations", TIDE__COPY},
        {0}};
    static const struct tide__mapping unconfined[] = {
        {"expr", "expr", TIDE__COPY_EMPTY}, {"labels", "labels", TIDE__COPY}, {0}};
    const struct tide_json_value *expr = tide__field(rule, "expr");
    const size_t begin = t->text.len;

    tide_json_object_begin(&t->json);
    tide__write_fields(t, rule, fields);
    if (t->enforced_label[0] == '\0') {
        tide__write_fields(t, rule, unconfined);
    } else {
        if (tide_json_is(expr, TIDE_JSON_INTEGER))
            tide_json_field_i64(&t->json, "expr", expr->as.integer);
        else if (expr == NULL || expr->type == TIDE_JSON_STRING)
            write_confined_expr(t, tide__field_text(expr, ""));
        else
            TIDE__REJECT(t, "expr must be a text");
        write_confined_labels(t, rule);
        if (tide__field_is_set(rule, "alert")) { /* Only alerts have templates. */
            reject_queries(t, rule, "labels");
            reject_queries(t, rule, "annotations");
        }
    }
    tide_json_object_end(&t->json);
    tide__note_origin(t, begin, rule);
}

/* partial_response_strategy is left out, as the Operator does for Prometheus. */
static void write_group(struct tide__translation *t, const struct tide_json_value *group)
{
    static const struct tide__mapping fields[] = {{"name", "name", TIDE__COPY},
                                                  {"limit", "limit", TIDE__COPY},
                                                  {"labels", "labels", TIDE__COPY},
                                                  {"interval", "interval", TIDE__INTERVAL},
                                                  {0}};
    const struct tide_json_value *rules = tide__field_list(group, "rules");
    const char *name = tide__string_at(t, group, "name");
    const char *interval = tide__string_at(t, t->in.settings, "evaluationInterval");
    size_t number = 1;

    tide_json_object_begin(&t->json);
    tide__write_fields(t, group, fields);
    if (!tide__field_is_set(group, "interval")) {
        tide_json_key_str(&t->json, "interval");
        tide__write_interval(t, tide_slice_str(interval[0] != '\0' ? interval : INTERVAL_DEFAULT));
    }
    if (tide__field_is_set(group, "query_offset"))
        tide__write_field(t, group, "query_offset", "query_offset");
    else
        tide__write_field(t, t->in.settings, "ruleQueryOffset", "query_offset");
    t->where = TIDE__FORMAT(t, "group \"%.100s\": ", name);
    if (t->enforced_label[0] != '\0')
        reject_queries(t, group, "labels");
    tide_json_field_array(&t->json, "rules");
    TIDE_JSON_EACH_ITEM (rule, rules) {
        if (t->err != TIDE_OK || !tide__translation_has_room(t))
            break;
        t->where = TIDE__FORMAT(t, "group \"%.100s\", rule %zu: ", name, number++);
        write_rule(t, rule);
    }
    t->where = "";
    tide_json_array_end(&t->json);
    tide_json_object_end(&t->json);
}

/* Checks that the groups can be told apart by their names. */
static void check_names(struct tide__translation *t, const struct tide_json_value *groups)
{
    struct tide_map names = {0};

    TIDE_JSON_EACH_ITEM (group, groups) {
        const struct tide_slice name = tide__field_text(group, "name");

        if (name.len == 0 || !tide_slice_is_utf8(name))
            TIDE__REJECT(t, "a group has no name");
        else if (tide_map_get(&names, name) != NULL)
            TIDE__REJECT(t, "the group \"%.*s\" occurs twice", TIDE_SLICE_ARGS(name));
        else if (names.count == GROUPS_MAX)
            TIDE__REJECT(t, "it has more than %u groups", GROUPS_MAX);
        else if (tide_map_add(&names, name, sizeof(struct tide_map_node)) == NULL)
            t->err = TIDE_ERR_NO_MEMORY;
        if (t->err != TIDE_OK)
            break;
    }
    tide_map_clear(&names, tide_mem_free);
}

void tide__translate_rules(struct tide__translation *t, struct tide_buf *out)
{
    const struct tide_json_value *groups = tide__field_list(t->spec, "groups");
    struct tide_buf text = {0};

    check_names(t, groups);
    TIDE_JSON_EACH_ITEM (group, groups) {
        if (t->err != TIDE_OK)
            break;
        write_group(t, group);
        tide__translation_take(t, &text);
        tide_buf_bytes(out, tide__field_text(group, "name"));
        tide_buf_bytes(out, tide_buf_view(&text));
        out->failed |= text.failed;
        tide_buf_reset(&text);
        if (out->len > TIDE__TRANSLATION_BYTES_MAX)
            TIDE__REJECT(t, "its rules have more than %zu MiB", TIDE__TRANSLATION_BYTES_MAX >> 20);
    }
    tide_buf_deinit(&text);
}
