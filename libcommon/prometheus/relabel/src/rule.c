/* Checks rules and compiles them. The conditions are those of Prometheus 3. */
#include "relabel_private.h"

#include "tide/base/mem.h"

#include <errno.h>
#include <stdlib.h>
#include <strings.h>

#define ACTION_TEXT(name, text) text,
static const char *const actions[] = {TIDE__RELABEL_ACTIONS(ACTION_TEXT)};
#define ACTION_COUNT (sizeof(actions) / sizeof(actions[0]))

static const char *or_default(const char *text, const char *fallback)
{
    return text != NULL ? text : fallback;
}

static bool differs(const char *text, const char *fallback)
{
    return text != NULL && strcmp(text, fallback) != 0;
}

static bool read_action(const char *text, enum tide__relabel_action *out)
{
    for (size_t i = 0; i < ACTION_COUNT; i++) {
        if (strcasecmp(text, actions[i]) == 0) {
            *out = (enum tide__relabel_action)i;
            return true;
        }
    }
    return false;
}

static bool read_modulus(const char *text, uint64_t *out)
{
    char *end;

    if (text[0] < '0' || text[0] > '9')
        return false;
    errno = 0;
    *out = strtoull(text, &end, 10);
    return errno == 0 && *end == '\0';
}

static bool needs_target(enum tide__relabel_action action)
{
    switch (action) {
    case TIDE__RELABEL_REPLACE:
    case TIDE__RELABEL_KEEPEQUAL:
    case TIDE__RELABEL_DROPEQUAL:
    case TIDE__RELABEL_HASHMOD:
    case TIDE__RELABEL_LOWERCASE:
    case TIDE__RELABEL_UPPERCASE:
        return true;
    default:
        return false;
    }
}

/* Returns whether a replacement is empty, is a type of OpenMetrics, or is known only later. */
static bool may_be_metric_type(const char *replacement)
{
    static const char *const types[] = {"",          "counter",        "gauge",
                                        "histogram", "gaugehistogram", "summary",
                                        "info",      "stateset",       "unknown"};

    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (strcmp(replacement, types[i]) == 0)
            return true;
    return strchr(replacement, '$') != NULL;
}

/* Returns what is wrong with a rule for its action, or NULL. */
static const char *error_of(const struct tide_relabel_rule *rule, enum tide__relabel_action action)
{
    const bool has_target = or_default(rule->target_label, "")[0] != '\0';
    const bool others_default = !differs(rule->separator, ";") && rule->modulus == NULL &&
                                !differs(rule->replacement, "$1");

    if (action == TIDE__RELABEL_HASHMOD && rule->modulus == NULL)
        return "needs a 'modulus' above 0";
    if (needs_target(action) && !has_target)
        return "needs a 'target_label'";
    switch (action) {
    case TIDE__RELABEL_REPLACE:
        return differs(rule->target_label, "__type__") ||
                       may_be_metric_type(or_default(rule->replacement, "$1"))
                   ? NULL
                   : "needs a metric type, such as counter or gauge, as the 'replacement' of "
                     "__type__";
    case TIDE__RELABEL_LOWERCASE:
    case TIDE__RELABEL_UPPERCASE:
        return differs(rule->replacement, "$1") ? "takes no 'replacement'" : NULL;
    case TIDE__RELABEL_LABELMAP:
        return or_default(rule->replacement, "$1")[0] == '\0' ? "needs a 'replacement'" : NULL;
    case TIDE__RELABEL_KEEPEQUAL:
    case TIDE__RELABEL_DROPEQUAL:
        return others_default && rule->regex == NULL
                   ? NULL
                   : "takes only 'source_labels' and 'target_label'";
    case TIDE__RELABEL_LABELDROP:
    case TIDE__RELABEL_LABELKEEP:
        return others_default && !has_target && rule->source_labels_count == 0
                   ? NULL
                   : "takes only 'regex'";
    default:
        return NULL;
    }
}

static bool copy_text(struct tide_arena *arena, const char *text, struct tide_slice *out)
{
    *out = tide_arena_copy(arena, tide_slice_str(text));
    return out->ptr != NULL || text[0] == '\0';
}

static enum tide_err copy_texts(const struct tide_relabel_rule *rule, struct tide_arena *arena,
                                struct tide__rule *out)
{
    out->source_label_count = rule->source_labels_count;
    out->source_labels =
        tide_arena_new_array(arena, rule->source_labels_count, sizeof(*out->source_labels));
    if (out->source_labels == NULL ||
        !copy_text(arena, or_default(rule->separator, ";"), &out->separator) ||
        !copy_text(arena, or_default(rule->target_label, ""), &out->target_label) ||
        !copy_text(arena, or_default(rule->replacement, "$1"), &out->replacement))
        return TIDE_ERR_NO_MEMORY;
    for (unsigned i = 0; i < rule->source_labels_count; i++)
        if (!copy_text(arena, rule->source_labels[i], &out->source_labels[i]))
            return TIDE_ERR_NO_MEMORY;
    return TIDE_OK;
}

/* Returns whether all texts of a rule are valid UTF-8, so that the labels that it makes are, too.
 */
static bool is_utf8(const struct tide_relabel_rule *rule)
{
    bool good = tide_slice_is_utf8(tide_slice_str(or_default(rule->separator, ""))) &&
                tide_slice_is_utf8(tide_slice_str(or_default(rule->target_label, ""))) &&
                tide_slice_is_utf8(tide_slice_str(or_default(rule->replacement, "")));

    for (unsigned i = 0; good && i < rule->source_labels_count; i++)
        good = tide_slice_is_utf8(tide_slice_str(rule->source_labels[i]));
    return good;
}

/* Compiles one rule. After an error its regular expression still has to be freed. */
static enum tide_err compile(const struct tide_relabel_rule *rule, size_t number,
                             struct tide_arena *arena, struct tide__rule *out,
                             struct tide_diag *diag)
{
    const char *action = or_default(rule->action, "replace");
    struct tide_diag cause = {{0}};
    const char *fault;
    enum tide_err err;

    if (!read_action(action, &out->action))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "rule %zu: unknown action \"%s\"", number,
                             action);
    for (unsigned i = 0; i < rule->source_labels_count; i++)
        if (rule->source_labels[i][0] == '\0')
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "rule %zu: 'source_labels' has an empty name", number);
    if (rule->modulus != NULL && (!read_modulus(rule->modulus, &out->modulus) || out->modulus == 0))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "rule %zu: 'modulus' is \"%s\", not a whole number above 0", number,
                             rule->modulus);
    if (!is_utf8(rule))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "rule %zu: a text is not valid UTF-8", number);
    err = tide_regex_new(tide_slice_str(or_default(rule->regex, "(.*)")), &out->regex, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "rule %zu: 'regex' is invalid: %s", number, cause.text);
    fault = error_of(rule, out->action);
    if (fault != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "rule %zu: the action %s %s", number,
                             actions[out->action], fault);
    return copy_texts(rule, arena, out);
}

enum tide_err tide_relabel_new(const struct tide_relabel_rule *rules, size_t count,
                               struct tide_relabel **out, struct tide_diag *diag)
{
    struct tide_relabel *relabel =
        tide_mem_new(sizeof(*relabel) + count * sizeof(relabel->rules[0]));
    enum tide_err err = TIDE_OK;

    if (relabel == NULL)
        return TIDE_ERR_NO_MEMORY;
    relabel->texts = tide_arena_new(0);
    if (relabel->texts == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        relabel->count = i + 1;
        err = compile(&rules[i], i + 1, relabel->texts, &relabel->rules[i], diag);
    }
    if (err == TIDE_OK)
        *out = relabel;
    else
        tide_relabel_free(relabel);
    return err;
}

void tide_relabel_free(struct tide_relabel *relabel)
{
    if (relabel == NULL)
        return;
    for (size_t i = 0; i < relabel->count; i++)
        tide_regex_free(relabel->rules[i].regex);
    tide_arena_free(relabel->texts);
    tide_mem_free(relabel);
}
