/* Reads SLO files in the formats of sloth and OpenSLO, and converts them to rule files. */
#include "slo_private.h"

#include "rules_private.h"

#include "tide/base/hash.h"
#include "tide/base/number.h"
#include "tide/labels/labels.h"

#include <stdio.h>

#define DAYS_DEFAULT 30
/* A burn rate over three days says little about a shorter period. */
#define DAYS_MIN 7
#define DAYS_MAX 365
/* Maximum number of objectives in one file. Each has about 20 rules. */
#define SLOS_MAX 2000u
#define NAME_BYTES_MAX 100
/* The smallest objective and the smallest budget. The rules have them with twelve decimals. */
#define SHARE_MIN 1e-9
/* The first line of a rule file. */
#define FILE_START "groups:\n"

#define KEY(name, read, type, member)                                                              \
    {                                                                                              \
        name, read, offsetof(struct type, member)                                                  \
    }

struct slo_reader {
    struct tide_yaml yaml;
    struct tide_buf *out;
    struct tide_buf *known; /* uint64_t: the objectives of other files, and then its own. */
    uint32_t count;         /* How many are its own. */
};

/* ---- Values ---- */

static enum tide_err read_real(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text = {0};
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err == TIDE_OK && !tide_number_parse(text, out))
        return tide_yaml_fail(yaml, node, "expected a number");
    return err;
}

/* Reads a number such as 0.25, or a duration such as 250ms. */
static enum tide_err read_threshold(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    struct tide__sli_threshold *threshold = out;
    struct tide_slice text = {0};
    int64_t ms = 0;
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK || tide_number_parse(text, &threshold->value))
        return err;
    err = tide_yaml_duration(yaml, node, &ms);
    *threshold = (struct tide__sli_threshold){.value = (double)ms, .is_ms = true};
    return err;
}

/* Returns the share that a percentage means. Nobody has an objective below 1 %, so that is a share
 * already. */
static double share_of(double percent)
{
    return percent <= 1 ? percent : percent / 100;
}

static enum tide_err read_days(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    const int64_t day_ms = 86400000;
    int64_t ms = 0;
    enum tide_err err = tide_yaml_duration(yaml, node, &ms);

    if (err == TIDE_OK && (ms % day_ms != 0 || ms < DAYS_MIN * day_ms || ms > DAYS_MAX * day_ms))
        return tide_yaml_fail(yaml, node, "the window must have %d to %d whole days", DAYS_MIN,
                              DAYS_MAX);
    *(uint32_t *)out = (uint32_t)(ms / day_ms);
    return err;
}

/* Reads a list of labels as a grouping clause. The parser of the queries checks the names. */
static enum tide_err read_grouping(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    struct tide_yaml_strings names = {NULL, 0};
    struct tide_buf text = {0};
    enum tide_err err = tide_yaml_list(yaml, node, &names);

    if (err != TIDE_OK || names.count == 0)
        return err;
    for (size_t i = 0; i < names.count; i++) {
        tide_buf_str(&text, i > 0 ? ", " : "");
        tide_print_quoted(&text, names.list[i]);
    }
    if (!text.failed)
        *(const char **)out =
            tide_arena_printf(yaml->arena, " by (%.*s) ", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return *(const char **)out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- Objectives ---- */

/* Returns whether a text can be a part of names and labels without quotes. */
static bool is_name(struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if ((text.ptr[i] < '0' || text.ptr[i] > '9') && (text.ptr[i] < 'a' || text.ptr[i] > 'z') &&
            (text.ptr[i] < 'A' || text.ptr[i] > 'Z') &&
            (text.ptr[i] == 0 || strchr("-_.", text.ptr[i]) == NULL))
            return false;
    return text.len > 0 && text.len <= NAME_BYTES_MAX;
}

/* Remembers the identity of an objective. Its series have it as a label, so no two may be equal. */
static enum tide_err add_id(struct slo_reader *r, const struct yaml_node_s *node,
                            const struct tide__slo *slo)
{
    const char *text = tide_arena_printf(r->yaml.arena, "%.*s-%.*s", TIDE_SLICE_ARGS(slo->service),
                                         TIDE_SLICE_ARGS(slo->name));
    const uint64_t id = text == NULL ? 0 : tide_hash64(tide_slice_str(text), 0);
    const uint64_t *known = (const uint64_t *)(const void *)r->known->ptr;
    const size_t others = r->known->len / sizeof(id) - r->count;

    if (text == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (r->count == SLOS_MAX)
        return tide_yaml_fail(&r->yaml, node, "the file has more than %u objectives", SLOS_MAX);
    for (size_t i = 0; i < others + r->count; i++)
        if (known[i] == id)
            return tide_yaml_fail(&r->yaml, node,
                                  i < others ? "another file has the objective \"%s\", too"
                                             : "the file has two objectives \"%s\"",
                                  text);
    r->count++;
    tide_buf_add(r->known, &id, sizeof(id));
    return tide_buf_ok(r->known);
}

/* Reads the rules of one objective again, because users write templates and names of labels. */
static enum tide_err check_rules(struct slo_reader *r, const struct yaml_node_s *node,
                                 struct tide_slice groups)
{
    const struct tide__rule_defaults defaults = {.interval_ms = 60000};
    struct tide_diag why = {{0}};
    struct tide_buf text = {0};
    struct tide__rule_file file = {.arena = NULL};
    enum tide_err err;

    tide_buf_str(&text, FILE_START);
    tide_buf_slice(&text, groups);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = tide__rule_file_read(tide_buf_view(&text), &defaults, &file, &why);
    tide__rule_file_deinit(&file);
    tide_buf_deinit(&text);
    if (err != TIDE_ERR_INVALID)
        return err;
    /* The line and column are those of the made text. */
    return tide_yaml_fail(&r->yaml, node, "%s", why.text + strspn(why.text, "0123456789: "));
}

/* Checks an objective, and writes its rules. */
static enum tide_err finish(struct slo_reader *r, const struct yaml_node_s *node,
                            struct tide__slo *slo)
{
    const size_t start = r->out->len;
    struct tide_yaml *yaml = &r->yaml;
    enum tide_err err;

    if (!is_name(slo->service) || !is_name(slo->name))
        return tide_yaml_fail(yaml, node,
                              "the names of service and objective must have 1 to %d letters, "
                              "digits, \"-\", \"_\" and \".\"",
                              NAME_BYTES_MAX);
    if (!(slo->objective >= SHARE_MIN && slo->objective <= 1 - SHARE_MIN))
        return tide_yaml_fail(yaml, node, "the objective must be above 0 and below 100 percent");
    if (slo->events_min > 0 && !slo->sli.is_total_additive)
        return tide_yaml_fail(yaml, node,
                              "`min_events` needs a total that counts events, such as a sum of "
                              "rates");
    if (slo->alert_name.len == 0)
        slo->alert_name = TIDE_SLICE("ErrorBudgetBurn");
    err = add_id(r, node, slo);
    if (err == TIDE_OK)
        err = tide__slo_write(slo, yaml, r->out);
    if (err != TIDE_OK)
        return err;
    return check_rules(r, node, (struct tide_slice){r->out->ptr + start, r->out->len - start});
}

/* ---- The form of sloth, and ours, which is shorter ---- */

struct service_node {
    struct tide_slice version, service;
    uint32_t days;
    struct tide__named_texts labels;
    const struct yaml_node_s *slos;
};

struct sli_node {
    const struct yaml_node_s *events, *raw;
    struct tide_slice errors, total, good, share, latency;
    struct tide__sli_threshold below;
    const char *by; /* NULL, or a clause of PromQL such as " by (service) ". */
};

struct alerting_node {
    struct tide_slice name;
    struct tide__slo_alert common;
    const struct yaml_node_s *page, *ticket;
};

struct slo_node {
    struct tide__slo slo;
    const struct yaml_node_s *sli, *alerting;
    struct sli_node queries;
};

static enum tide_err read_alert(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                const struct tide__slo_alert *common, struct tide__slo_alert *out)
{
    static const struct tide_yaml_key keys[] = {
        KEY("disable", tide_yaml_bool, tide__slo_alert, disabled),
        KEY("labels", tide__yaml_named_texts, tide__slo_alert, labels),
        KEY("annotations", tide__yaml_named_texts, tide__slo_alert, annotations),
    };
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), out);

    if (err == TIDE_OK)
        err = tide__named_texts_join(yaml, &common->labels, &out->labels);
    if (err == TIDE_OK)
        err = tide__named_texts_join(yaml, &common->annotations, &out->annotations);
    return err;
}

static enum tide_err read_alerting(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   struct tide__slo *slo)
{
    static const struct tide_yaml_key keys[] = {
        KEY("name", tide_yaml_string, alerting_node, name),
        KEY("labels", tide__yaml_named_texts, alerting_node, common.labels),
        KEY("annotations", tide__yaml_named_texts, alerting_node, common.annotations),
        KEY("page_alert", tide_yaml_node, alerting_node, page),
        KEY("pageAlert", tide_yaml_node, alerting_node, page),
        KEY("ticket_alert", tide_yaml_node, alerting_node, ticket),
        KEY("ticketAlert", tide_yaml_node, alerting_node, ticket),
    };
    struct alerting_node from = {.page = NULL};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    slo->alert_name = from.name;
    if (err == TIDE_OK)
        err = read_alert(yaml, from.page, &from.common, &slo->page);
    if (err == TIDE_OK)
        err = read_alert(yaml, from.ticket, &from.common, &slo->ticket);
    return err;
}

/* Reads sloth's key `sli` into the members for our own keys. */
static enum tide_err read_sli(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              struct sli_node *out)
{
    static const struct tide_yaml_key kinds[] = {
        KEY("events", tide_yaml_node, sli_node, events),
        KEY("raw", tide_yaml_node, sli_node, raw),
    };
    static const struct tide_yaml_key events[] = {
        KEY("error_query", tide_yaml_string, sli_node, errors),
        KEY("errorQuery", tide_yaml_string, sli_node, errors),
        KEY("total_query", tide_yaml_string, sli_node, total),
        KEY("totalQuery", tide_yaml_string, sli_node, total),
    };
    static const struct tide_yaml_key raw[] = {
        KEY("error_ratio_query", tide_yaml_string, sli_node, share),
        KEY("errorRatioQuery", tide_yaml_string, sli_node, share),
    };
    enum tide_err err = tide_yaml_keys(yaml, node, kinds, sizeof(kinds) / sizeof(kinds[0]), out);

    if (err == TIDE_OK)
        err = tide_yaml_keys(yaml, out->events, events, sizeof(events) / sizeof(events[0]), out);
    if (err == TIDE_OK)
        err = tide_yaml_keys(yaml, out->raw, raw, sizeof(raw) / sizeof(raw[0]), out);
    return err;
}

static enum tide_err make_sli(struct slo_reader *r, const struct yaml_node_s *node,
                              const struct sli_node *from, struct tide__sli *out)
{
    struct tide_arena *arena = r->yaml.arena;
    const bool is_latency = from->latency.len > 0 && from->below.value > 0;
    const bool is_errors = from->total.len > 0 && from->errors.len > 0;
    const bool is_good = from->total.len > 0 && from->good.len > 0;
    const int given = (from->latency.len > 0 || from->below.value != 0) + (from->errors.len > 0) +
                      (from->good.len > 0) + (from->share.len > 0);
    const char *by = from->by != NULL ? from->by : "";
    struct tide_slice good = {NULL, 0};
    struct tide_diag why = {{0}};
    enum tide_err err = TIDE_OK;

    if (from->by != NULL && from->share.len > 0)
        return tide_yaml_fail(&r->yaml, node, "`by` needs `total` or `latency`");
    if (given != 1 || (from->total.len > 0 && !is_errors && !is_good) ||
        !(is_latency || is_errors || is_good || from->share.len > 0))
        return tide_yaml_fail(&r->yaml, node,
                              "it needs `total` with `errors` or `good`, or `latency` with "
                              "`below`, or sloth's `sli`, and only one of them");
    if (is_latency)
        err = tide__sli_latency(from->latency, from->below, by, arena, out, &why);
    else if (from->share.len > 0)
        err = tide__sli_ratio(from->share, arena, out, &why);
    else
        err = tide__sli_events(from->total, by, arena, &out->total, &why);
    if (err == TIDE_OK && is_errors)
        err = tide__sli_events(from->errors, by, arena, &out->errors, &why);
    if (err == TIDE_OK && is_good)
        err = tide__sli_events(from->good, by, arena, &good, &why);
    if (err == TIDE_OK && is_good)
        err = tide__sli_good(good, arena, out, &why);
    if (err == TIDE_OK)
        err = tide__sli_analyze(out, arena, &why);
    /* An error in a query gets its place in the file. */
    return err == TIDE_ERR_INVALID ? tide_yaml_fail(&r->yaml, node, "%s", why.text) : err;
}

static enum tide_err read_slo(struct slo_reader *r, const struct yaml_node_s *node,
                              const struct service_node *service)
{
    static const struct tide_yaml_key keys[] = {
        KEY("name", tide_yaml_string, slo_node, slo.name),
        KEY("description", tide_yaml_string, slo_node, slo.description),
        KEY("objective", read_real, slo_node, slo.objective),
        KEY("window", read_days, slo_node, slo.days),
        KEY("min_events", tide_yaml_number, slo_node, slo.events_min),
        KEY("labels", tide__yaml_named_texts, slo_node, slo.labels),
        KEY("sli", tide_yaml_node, slo_node, sli),
        KEY("alerting", tide_yaml_node, slo_node, alerting),
        KEY("errors", tide_yaml_string, slo_node, queries.errors),
        KEY("good", tide_yaml_string, slo_node, queries.good),
        KEY("total", tide_yaml_string, slo_node, queries.total),
        KEY("latency", tide_yaml_string, slo_node, queries.latency),
        KEY("below", read_threshold, slo_node, queries.below),
        KEY("by", read_grouping, slo_node, queries.by),
    };
    struct slo_node from = {
        .slo = {.service = service->service, .spec = "prometheus/v1", .days = service->days}};
    struct tide__slo slo;
    enum tide_err err;

    (void)snprintf(r->yaml.where, sizeof(r->yaml.where), "objective %u: ", r->count + 1);
    err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);
    if (err != TIDE_OK)
        return err;
    (void)snprintf(r->yaml.where, sizeof(r->yaml.where),
                   "objective \"%.*s\": ", TIDE_SLICE_ARGS(from.slo.name));
    slo = from.slo;
    slo.objective = share_of(slo.objective);
    err = tide__named_texts_join(&r->yaml, &service->labels, &slo.labels);
    if (err == TIDE_OK)
        err = read_sli(&r->yaml, from.sli, &from.queries);
    if (err == TIDE_OK)
        err = make_sli(r, node, &from.queries, &slo.sli);
    if (err == TIDE_OK)
        err = read_alerting(&r->yaml, from.alerting, &slo);
    return err == TIDE_OK ? finish(r, node, &slo) : err;
}

static enum tide_err read_service(struct slo_reader *r, const struct yaml_node_s *node)
{
    static const struct tide_yaml_key keys[] = {
        KEY("version", tide_yaml_string, service_node, version),
        KEY("service", tide_yaml_string, service_node, service),
        KEY("window", read_days, service_node, days),
        KEY("labels", tide__yaml_named_texts, service_node, labels),
        KEY("slos", tide_yaml_node, service_node, slos),
    };
    struct service_node from = {.days = DAYS_DEFAULT};
    size_t count = 0;
    enum tide_err err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (err == TIDE_OK && from.version.len > 0 &&
        !tide_slice_eq(from.version, TIDE_SLICE("prometheus/v1")))
        return tide_yaml_fail(&r->yaml, node, "the version must be \"prometheus/v1\"");
    if (err == TIDE_OK)
        err = tide_yaml_items(&r->yaml, from.slos, &count);
    if (err == TIDE_OK && count == 0)
        return tide_yaml_fail(&r->yaml, node, "there are no objectives in `slos`");
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = read_slo(r, tide_yaml_item(&r->yaml, from.slos, i), &from);
    return err;
}

/* ---- The forms of OpenSLO ---- */

struct open_node {
    struct tide_slice service, description, method;
    const struct yaml_node_s *indicator, *windows, *objectives, *unused;
};

struct goal_node {
    double target, percent;
    const struct yaml_node_s *ratio, *unused;
};

struct ratio_node {
    bool counter;
    const struct yaml_node_s *good, *bad, *total;
};

static const struct yaml_node_s *member_at(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                           const char *const *path)
{
    for (; *path != NULL; path++)
        node = tide_yaml_member(yaml, node, *path);
    return node;
}

/* Reads the query of a metric: v1 has it in metricSource.spec.query, v1alpha in query. */
static enum tide_err read_metric(struct slo_reader *r, const struct yaml_node_s *node,
                                 struct tide_slice *out)
{
    static const char *const v1[] = {"metricSource", "spec", "query", NULL};
    const struct yaml_node_s *query = member_at(&r->yaml, node, v1);

    if (node == NULL)
        return TIDE_OK;
    if (query == NULL)
        query = tide_yaml_member(&r->yaml, node, "query");
    if (query == NULL)
        return tide_yaml_fail(&r->yaml, node, "the metric has no `query` in PromQL");
    return tide_yaml_string(&r->yaml, query, out);
}

static enum tide_err read_ratio(struct slo_reader *r, const struct yaml_node_s *node,
                                struct tide__sli *out)
{
    static const struct tide_yaml_key keys[] = {
        KEY("counter", tide_yaml_bool, ratio_node, counter),
        KEY("good", tide_yaml_node, ratio_node, good),
        KEY("bad", tide_yaml_node, ratio_node, bad),
        KEY("total", tide_yaml_node, ratio_node, total),
    };
    struct ratio_node from = {.counter = true};
    struct sli_node queries = {.events = NULL};
    enum tide_err err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (err == TIDE_OK && !from.counter)
        return tide_yaml_fail(&r->yaml, node, "only counters are supported: set `counter: true`");
    if (err == TIDE_OK)
        err = read_metric(r, from.good, &queries.good);
    if (err == TIDE_OK)
        err = read_metric(r, from.bad, &queries.errors);
    if (err == TIDE_OK)
        err = read_metric(r, from.total, &queries.total);
    return err == TIDE_OK ? make_sli(r, node, &queries, out) : err;
}

/* Reads the window of the budget: `duration` in v1, `count` and `unit` in v1alpha. */
static enum tide_err read_window(struct slo_reader *r, const struct yaml_node_s *list,
                                 uint32_t *days)
{
    const struct yaml_node_s *window, *duration, *rolling, *unit;
    struct tide_slice text = {0};
    size_t count = 0;
    enum tide_err err = tide_yaml_items(&r->yaml, list, &count);

    *days = DAYS_DEFAULT;
    if (err != TIDE_OK || count == 0)
        return err;
    window = tide_yaml_item(&r->yaml, list, 0);
    duration = tide_yaml_member(&r->yaml, window, "duration");
    rolling = tide_yaml_member(&r->yaml, window, "isRolling");
    unit = tide_yaml_member(&r->yaml, window, "unit");
    if (rolling != NULL)
        err = tide_yaml_string(&r->yaml, rolling, &text);
    if (err == TIDE_OK && (count > 1 || tide_yaml_member(&r->yaml, window, "calendar") != NULL ||
                           tide_slice_eq(text, TIDE_SLICE("false"))))
        return tide_yaml_fail(&r->yaml, window, "only one rolling window is supported");
    if (err == TIDE_OK && duration != NULL)
        return read_days(&r->yaml, duration, days);
    if (err == TIDE_OK && unit != NULL)
        err = tide_yaml_string(&r->yaml, unit, &text);
    if (err == TIDE_OK && (!tide_slice_eq(text, TIDE_SLICE("Day")) ||
                           (duration = tide_yaml_member(&r->yaml, window, "count")) == NULL))
        return tide_yaml_fail(&r->yaml, window, "the window must have a number of days");
    if (err == TIDE_OK)
        err = tide_yaml_number(&r->yaml, duration, days);
    if (err == TIDE_OK && (*days < DAYS_MIN || *days > DAYS_MAX))
        return tide_yaml_fail(&r->yaml, window, "the window must have %d to %d days", DAYS_MIN,
                              DAYS_MAX);
    return err;
}

/* Reads objective i of an SLO. Like in sloth, its number becomes a part of its name. */
static enum tide_err read_goal(struct slo_reader *r, const struct yaml_node_s *node,
                               const struct yaml_node_s *ratio, size_t i, struct tide__slo *slo)
{
    static const struct tide_yaml_key keys[] = {
        KEY("displayName", tide_yaml_node, goal_node, unused),
        KEY("target", read_real, goal_node, target),
        KEY("targetPercent", read_real, goal_node, percent),
        KEY("ratioMetrics", tide_yaml_node, goal_node, ratio),
    };
    struct goal_node from = {.ratio = ratio};
    struct tide__slo made = *slo;
    char *name = tide_arena_printf(r->yaml.arena, "%.*s-%zu", TIDE_SLICE_ARGS(slo->name), i);
    enum tide_err err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    if (name == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && from.ratio == NULL)
        return tide_yaml_fail(&r->yaml, node,
                              "it needs an `indicator` with a `ratioMetric` in the same document");
    made.name = tide_slice_str(name);
    made.objective = from.target > 0 ? from.target : share_of(from.percent);
    if (err == TIDE_OK)
        err = read_ratio(r, from.ratio, &made.sli);
    return err == TIDE_OK ? finish(r, node, &made) : err;
}

static enum tide_err read_open(struct slo_reader *r, const struct yaml_node_s *root,
                               const char *spec)
{
    static const char *const ratio[] = {"spec", "ratioMetric", NULL};
    static const char *const title[] = {"metadata", "name", NULL};
    static const struct tide_yaml_key keys[] = {
        KEY("service", tide_yaml_string, open_node, service),
        KEY("description", tide_yaml_string, open_node, description),
        KEY("budgetingMethod", tide_yaml_string, open_node, method),
        KEY("indicator", tide_yaml_node, open_node, indicator),
        KEY("timeWindow", tide_yaml_node, open_node, windows),
        KEY("timeWindows", tide_yaml_node, open_node, windows),
        KEY("objectives", tide_yaml_node, open_node, objectives),
        KEY("alertPolicies", tide_yaml_node, open_node, unused),
    };
    const struct yaml_node_s *name = member_at(&r->yaml, root, title);
    const struct yaml_node_s *node = tide_yaml_member(&r->yaml, root, "spec");
    struct tide__slo slo = {.spec = spec};
    struct open_node from = {.indicator = NULL};
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    if (name == NULL || node == NULL)
        return tide_yaml_fail(&r->yaml, root, "`metadata.name` and `spec` must be set");
    err = tide_yaml_string(&r->yaml, name, &slo.name);
    (void)snprintf(r->yaml.where, sizeof(r->yaml.where),
                   "objective \"%.*s\": ", TIDE_SLICE_ARGS(slo.name));
    if (err == TIDE_OK)
        err = tide_yaml_keys(&r->yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);
    if (err == TIDE_OK && !tide_slice_eq(from.method, TIDE_SLICE("Occurrences")))
        return tide_yaml_fail(&r->yaml, node, "only the budgetingMethod Occurrences is supported");
    slo.service = from.service;
    slo.description = from.description;
    if (err == TIDE_OK)
        err = read_window(r, from.windows, &slo.days);
    if (err == TIDE_OK)
        err = tide_yaml_items(&r->yaml, from.objectives, &count);
    if (err == TIDE_OK && count == 0)
        return tide_yaml_fail(&r->yaml, node, "there are no objectives");
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = read_goal(r, tide_yaml_item(&r->yaml, from.objectives, i),
                        member_at(&r->yaml, from.indicator, ratio), i, &slo);
    return err;
}

/* ---- Files ---- */

static enum tide_err read_document(struct slo_reader *r, const struct yaml_node_s *root)
{
    const struct yaml_node_s *version = tide_yaml_member(&r->yaml, root, "apiVersion");
    const struct yaml_node_s *kind = tide_yaml_member(&r->yaml, root, "kind");
    struct tide_slice version_text = {0}, kind_text = {0};
    enum tide_err err = TIDE_OK;

    r->yaml.where[0] = '\0';
    if (version == NULL)
        return read_service(r, root);
    err = tide_yaml_string(&r->yaml, version, &version_text);
    if (err == TIDE_OK && kind != NULL)
        err = tide_yaml_string(&r->yaml, kind, &kind_text);
    if (err != TIDE_OK)
        return err;
    if (tide_slice_eq(version_text, TIDE_SLICE("sloth.slok.dev/v1")) &&
        tide_slice_eq(kind_text, TIDE_SLICE("PrometheusServiceLevel"))) {
        const struct yaml_node_s *spec = tide_yaml_member(&r->yaml, root, "spec");

        return read_service(r, spec == NULL ? root : spec);
    }
    if (!tide_slice_eq(kind_text, TIDE_SLICE("SLO")))
        return tide_yaml_fail(&r->yaml, root, "documents of the kind \"%.*s\" are not supported",
                              TIDE_SLICE_ARGS(kind_text));
    if (tide_slice_eq(version_text, TIDE_SLICE("openslo/v1")))
        return read_open(r, root, "openslo/v1");
    if (tide_slice_eq(version_text, TIDE_SLICE("openslo/v1alpha")))
        return read_open(r, root, "openslo/v1alpha");
    return tide_yaml_fail(&r->yaml, version, "the version \"%.*s\" is not supported",
                          TIDE_SLICE_ARGS(version_text));
}

enum tide_err tide__slo_file_convert(struct tide_slice text, struct tide_buf *known,
                                     struct tide_buf *out, struct tide_diag *diag)
{
    struct slo_reader r = {
        .yaml = {.diag = diag, .arena = tide_arena_new(0), .reads_all_documents = true},
        .out = out,
        .known = known};
    const struct yaml_node_s *root = NULL;
    enum tide_err err =
        r.yaml.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&r.yaml, text, &root);

    tide_buf_str(out, FILE_START);
    while (err == TIDE_OK && root != NULL) {
        struct tide_slice scalar;

        /* A YAML document without a value comes from a line "---" too many. */
        if (!tide_yaml_scalar(root, &scalar) || scalar.len > 0)
            err = read_document(&r, root);
        if (err == TIDE_OK)
            err = tide_yaml_next(&r.yaml, &root);
    }
    tide_yaml_close(&r.yaml);
    tide_arena_free(r.yaml.arena);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}
