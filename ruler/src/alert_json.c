/* Writes an alert as Alertmanagers receive it. Source: Alertmanager API v2, postableAlert. */
#include "labels_private.h"
#include "ruler_private.h"

#include "tide/base/ascii.h"
#include "tide/base/rfc3339.h"
#include "tide/labels/json.h"

#include <stdio.h>

void tide__json_field_time(struct tide_json *json, const char *key, int64_t ns)
{
    char text[TIDE_RFC3339_TEXT_MAX];

    /* 0 is shown as Go's zero time. */
    tide_json_field_str(json, key, ns > 0 ? tide_rfc3339_format(ns, text) : "0001-01-01T00:00:00Z");
}

struct tide_slice tide__tenant_label_value(const struct tide_ruler_settings *settings,
                                           struct tide_slice tenant)
{
    return tide_slice_eq(tenant, settings->tenant) ? TIDE_SLICE("") : tenant;
}

static void write_escaped(struct tide_slice text, struct tide_buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        if (tide_is_alnum(c) || tide_is_one_of(c, "-_.~"))
            tide_buf_byte(out, c);
        else if (c == ' ')
            tide_buf_byte(out, '+');
        else
            tide_buf_printf(out, "%%%02X", c);
    }
}

/* Appends the address of the page that shows the expression of a rule, in the tenants that it
 * reads. */
static void write_link(const struct tide_ruler_settings *settings, const struct tide__group *group,
                       const struct tide__rule *rule, struct tide_buf *out)
{
    tide_buf_slice(out, settings->external_url);
    tide_buf_str(out, "/graph?g0.expr=");
    write_escaped(rule->expr, out);
    tide_buf_str(out, "&g0.tab=1&tenant=");
    write_escaped(tide__read_tenants(group), out);
}

/* Makes the labels with which an alert is sent: with external labels where it has none of this
 * name, and after alert_relabel_configs, which see the tenant, too. */
static enum tide_err sent_labels(const struct tide_ruler_settings *settings,
                                 const struct tide__alertmanager_config *config,
                                 const struct tide__group *group, struct tide_labels labels,
                                 struct tide_arena *arena, struct tide_labels *out)
{
    const struct tide_relabel *relabels[] = {settings->relabel,
                                             config == NULL ? NULL : config->alert_relabel};
    const struct tide_slice tenant = group->tenant;
    const struct tide_labels more = settings->external_labels;
    struct tide_label_builder edit;

    if (!tide_label_builder_init(labels, more.count + 1, arena, &edit))
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < more.count; i++)
        if (tide_labels_get(labels, more.pairs[i].name).len == 0)
            tide_label_builder_set(&edit, more.pairs[i].name, more.pairs[i].value);
    tide_label_builder_set(&edit, TIDE_SLICE(TIDE__RELABEL_TENANT), tenant);
    *out = (struct tide_labels){edit.pairs, edit.count};
    for (size_t i = 0; i < 2; i++) {
        enum tide_err err =
            relabels[i] == NULL ? TIDE_OK : tide_relabel_apply(relabels[i], *out, arena, out);

        if (err != TIDE_OK)
            return err;
    }
    if (!tide_label_builder_init(*out, 1, arena, &edit))
        return TIDE_ERR_NO_MEMORY;
    tide_label_builder_set(&edit, TIDE_SLICE(TIDE__RELABEL_TENANT), (struct tide_slice){0});
    /* Without this label, the alerts about two source tenants would be one for Alertmanager. */
    if (edit.count > 0 && group->sources.len > 0)
        tide_label_builder_set(&edit, TIDE_SLICE(TIDE__RELABEL_TENANT),
                               tide_labels_get(labels, TIDE_SLICE(TIDE__RELABEL_TENANT)));
    /* Last, so that no rule can forge it. */
    if (edit.count > 0)
        tide_label_builder_set(&edit, TIDE_SLICE(TIDE__TENANT_LABEL),
                               tide__tenant_label_value(settings, tenant));
    *out = (struct tide_labels){edit.pairs, edit.count};
    return TIDE_OK;
}

static void write_alert(const struct tide_ruler_settings *settings, const struct tide__group *group,
                        const struct tide__rule *rule, const struct tide__alert *alert,
                        struct tide_labels labels, struct tide_buf *out)
{
    struct tide_json json = tide_json(out);
    struct tide_buf link = {0};

    write_link(settings, group, rule, &link);
    tide_json_object_begin(&json);
    tide_json_field_labels(&json, "labels", labels);
    tide_json_field_labels(&json, "annotations", alert->annotations);
    tide__json_field_time(&json, "startsAt", alert->fired_ns);
    tide__json_field_time(&json, "endsAt",
                          alert->resolved_ns != 0 ? alert->resolved_ns : alert->valid_ns);
    tide_json_field_string(&json, "generatorURL", tide_buf_view(&link));
    tide_json_object_end(&json);
    out->failed = out->failed || link.failed;
    tide_buf_deinit(&link);
}

void tide__alert_send(const struct tide_ruler *ruler, struct tide__alert_origin origin,
                      const struct tide__group *group, const struct tide__rule *rule,
                      const struct tide__alert *alert)
{
    const struct tide__alertmanager_configs *configs = &ruler->settings->alertmanagers;
    struct tide_arena *arena = tide_arena_new(0);

    /* The last round is for all that have no alert_relabel_configs of their own. */
    for (size_t i = 0; i <= configs->count && arena != NULL; i++) {
        const struct tide__alertmanager_config *config =
            i < configs->count ? &configs->list[i] : NULL;
        struct tide_buf json = {0};
        struct tide_labels labels;

        if ((config != NULL && config->alert_relabel == NULL) ||
            sent_labels(ruler->settings, config, group, alert->labels, arena, &labels) != TIDE_OK ||
            labels.count == 0)
            continue;
        write_alert(ruler->settings, group, rule, alert, labels, &json);
        if (!json.failed)
            tide__notifier_add(ruler->notifier, config, origin,
                               tide_labels_identity(group->tenant, labels, 0),
                               tide_buf_view(&json));
        tide_buf_deinit(&json);
    }
    tide_arena_free(arena);
}
