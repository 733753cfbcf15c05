#include "tide/loadtest/query_files.h"

#include "tide/base/file.h"
#include "tide/base/number.h"
#include "tide/codec/yaml.h"

#include <glob.h>
#include <jansson.h>
#include <math.h>

#define FILE_BYTES_MAX ((size_t)64 << 20)
/* For files that do not say how often they are evaluated, or over which time. */
#define PERIOD_S 60
#define RANGE_S 3600
/* About the pixels of a panel. */
#define POINTS_MAX 1000
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

struct reader {
    const struct tide_fleet *fleet;
    struct tide_loadtest_query_set *set;
    struct tide_loadtest_query query; /* What those of the current group or dashboard share. */
    const json_t *variables;
};

/* ---- Rules ---- */

static enum tide_err read_rule(struct tide_yaml *yaml, const struct yaml_node_s *rule,
                               void *context)
{
    const struct yaml_node_s *expr = tide_yaml_member(yaml, rule, "expr");
    struct reader *r = context;

    if (expr == NULL || !tide_yaml_scalar(expr, &r->query.text))
        return tide_yaml_fail(yaml, rule, "a rule has no expr");
    return tide_loadtest_query_set_add(r->set, r->fleet, r->query);
}

static enum tide_err read_group(struct tide_yaml *yaml, const struct yaml_node_s *group,
                                void *context)
{
    const struct yaml_node_s *interval = tide_yaml_member(yaml, group, "interval");
    struct reader *r = context;
    int64_t ms = 0;
    const enum tide_err err = interval == NULL ? TIDE_OK : tide_yaml_duration(yaml, interval, &ms);

    r->query.per_second = ms > 0 ? 1000 / (double)ms : 1.0 / PERIOD_S;
    return err != TIDE_OK
               ? err
               : tide_yaml_each(yaml, tide_yaml_member(yaml, group, "rules"), read_rule, r);
}

static enum tide_err read_rules(struct reader *r, struct tide_slice text, struct tide_diag *diag)
{
    struct tide_yaml yaml = {.arena = tide_arena_new(0), .diag = diag};
    const struct yaml_node_s *root = NULL;
    bool has_groups = false;
    enum tide_err err =
        yaml.arena == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&yaml, text, &root);

    while (err == TIDE_OK && root != NULL) {
        const struct yaml_node_s *spec = tide_yaml_member(&yaml, root, "spec");
        const struct yaml_node_s *groups = tide_yaml_member(&yaml, spec ? spec : root, "groups");

        has_groups = has_groups || groups != NULL;
        err = tide_yaml_each(&yaml, groups, read_group, r);
        if (err == TIDE_OK)
            err = tide_yaml_next(&yaml, &root);
    }
    tide_yaml_close(&yaml);
    tide_arena_free(yaml.arena);
    return err != TIDE_OK || has_groups
               ? err
               : tide_diag_err(diag, TIDE_ERR_INVALID, "it has neither rule groups nor panels");
}

/* ---- Dashboards ---- */

static const char *text_of(const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    const char *text = json_string_value(json_is_array(value) ? json_array_get(value, 0) : value);

    return text != NULL ? text : "";
}

static double seconds_of(const char *text, double otherwise)
{
    int64_t ms = 0;

    return tide_duration_parse(tide_slice_str(text), &ms) && ms > 0 ? (double)ms / 1000 : otherwise;
}

static void put_variable(const struct reader *r, struct tide_slice name, bool is_quoted,
                         struct tide_buf *out)
{
    const double scrape_s = tide_fleet_mean_interval_ms(r->fleet) / 1000;
    const char *value = "";

    for (size_t i = 0; i < json_array_size(r->variables); i++)
        if (tide_slice_eq(name, tide_slice_str(text_of(json_array_get(r->variables, i), "name"))))
            value = text_of(json_object_get(json_array_get(r->variables, i), "current"), "value");
    if (is_quoted) /* No series has the name as a value, so tide_loadtest_query_bind() replaces it.
                    */
        tide_buf_slice(out, strcmp(value, "$__all") == 0 ? TIDE_SLICE(".*") : name);
    else if (value[0] != '\0' && value[0] != '$')
        tide_buf_str(out, value);
    else if (tide_slice_starts(name, TIDE_SLICE("__range")))
        tide_buf_printf(out, "%.0f%s", ceil(r->query.range_s),
                        tide_slice_eq(name, TIDE_SLICE("__range")) ? "s" : "");
    else if (tide_slice_eq(name, TIDE_SLICE("__interval")))
        tide_buf_printf(out, "%.0fs", r->query.step_s);
    else /* $__rate_interval, or an automatic interval. */
        tide_buf_printf(out, "%.0fs", ceil(fmax(4 * scrape_s, r->query.step_s + scrape_s)));
}

/* Replaces $name, ${name} and ${name:format}, but not the $1 of label_replace(). */
static void expand(const struct reader *r, const char *at, struct tide_buf *out)
{
    char quote = '\0';

    while (*at != '\0' && out->len < FILE_BYTES_MAX) {
        const char *name = at + 1 + (at[1] == '{');
        const size_t len = *at == '$' && *name > '9' ? strspn(name, NAME_CHARACTERS) : 0;
        const char *last = len > 0 && at[1] == '{' ? strchr(name, '}') : name + len - 1;

        if (len > 0 && last != NULL) {
            put_variable(r, (struct tide_slice){(const uint8_t *)name, len}, quote != '\0', out);
            at = last + 1;
            continue;
        }
        if (*at == '\\' && quote != '`' && at[1] != '\0')
            tide_buf_byte(out, (uint8_t)*at++);
        else if (*at == quote)
            quote = '\0';
        else if (quote == '\0' && strchr("\"'`", *at) != NULL)
            quote = *at;
        tide_buf_byte(out, (uint8_t)*at++);
    }
}

static enum tide_err read_target(const struct reader *r, const json_t *panel, const json_t *target)
{
    const json_t *own = json_object_get(target, "datasource");
    const char *type = text_of(own != NULL ? own : json_object_get(panel, "datasource"), "type");
    struct tide_loadtest_query query = r->query;
    struct tide_buf text = {0};
    enum tide_err err;

    if (text_of(target, "expr")[0] == '\0' || json_is_true(json_object_get(target, "hide")) ||
        strcmp(type, "loki") == 0)
        return TIDE_OK;
    if (json_is_true(json_object_get(target, "instant")))
        query.range_s = query.step_s = 0;
    expand(r, text_of(target, "expr"), &text);
    query.text = tide_buf_view(&text);
    err = text.failed ? TIDE_ERR_NO_MEMORY : tide_loadtest_query_set_add(r->set, r->fleet, query);
    tide_buf_deinit(&text);
    return err;
}

/* Panels in collapsed rows are nested deeper. Grafana does not query them either. */
static enum tide_err read_panels(const struct reader *r, const json_t *parent)
{
    const json_t *panels = json_object_get(parent, "panels");
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < json_array_size(panels); i++) {
        const json_t *panel = json_array_get(panels, i);
        const json_t *targets = json_object_get(panel, "targets");

        for (size_t k = 0; err == TIDE_OK && k < json_array_size(targets); k++)
            err = read_target(r, panel, json_array_get(targets, k));
    }
    return err;
}

static enum tide_err read_dashboard(struct reader *r, const json_t *dashboard)
{
    const char *from = text_of(json_object_get(dashboard, "time"), "from");
    const json_t *rows = json_object_get(dashboard, "rows"); /* Before Grafana 5. */
    enum tide_err err;

    r->variables = json_object_get(json_object_get(dashboard, "templating"), "list");
    r->query.per_second = 1 / seconds_of(text_of(dashboard, "refresh"), PERIOD_S);
    r->query.range_s = seconds_of(strncmp(from, "now-", 4) == 0 ? from + 4 : "", RANGE_S);
    r->query.step_s =
        ceil(fmax(tide_fleet_mean_interval_ms(r->fleet) / 1000, r->query.range_s / POINTS_MAX));
    err = read_panels(r, dashboard);
    for (size_t i = 0; err == TIDE_OK && i < json_array_size(rows); i++)
        err = read_panels(r, json_array_get(rows, i));
    return err;
}

/* ---- Files ---- */

static enum tide_err read_file(struct reader *r, const char *path, struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);
    json_t *root = json_loadb((const char *)text.ptr, text.len, 0, NULL);
    const json_t *exported = json_object_get(root, "dashboard");
    const json_t *dashboard = exported != NULL ? exported : root;

    if (err == TIDE_OK)
        err = json_object_get(dashboard, "panels") || json_object_get(dashboard, "rows")
                  ? read_dashboard(r, dashboard)
                  : read_rules(r, tide_buf_view(&text), &cause);
    json_decref(root);
    tide_buf_deinit(&text);
    return err == TIDE_ERR_INVALID ? tide_diag_err(diag, err, "%s: %s", path, cause.text) : err;
}

enum tide_err tide_loadtest_query_files_read(const char *pattern, const struct tide_fleet *fleet,
                                             struct tide_loadtest_query_set *set,
                                             struct tide_diag *diag)
{
    glob_t paths = {0};
    enum tide_err err = TIDE_OK;

    if (glob(pattern, 0, NULL, &paths) != 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "no file matches %s", pattern);
    for (size_t i = 0; err == TIDE_OK && i < paths.gl_pathc; i++)
        err = read_file(&(struct reader){.fleet = fleet, .set = set}, paths.gl_pathv[i], diag);
    globfree(&paths);
    return err;
}
