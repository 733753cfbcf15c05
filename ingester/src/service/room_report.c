/* Tells senders and operators how many series fit, and whose are refused. */
#include "service_state_private.h"

#include "tide/base/metrics.h"
#include "tide/base/text.h"

#include <stdio.h>

/* Names are cut to this length, so that all of them fit into a response. */
#define NAME_BYTES_MAX 64u

static void print_name(struct tide_buf *out, const char *before, struct tide_slice name)
{
    tide_buf_str(out, before);
    tide_buf_escaped(out, tide_slice_cut_utf8(name, NAME_BYTES_MAX));
}

void tide__refusal_explain(enum set_scope scope, const struct tide_series_profile *series,
                           struct tide_buf *out)
{
    tide_buf_str(out, tide_err_text(TIDE_ERR_MEMORY_LIMIT));
    if (scope <= SCOPE_ORIGIN) {
        print_name(out, "; those of ", series->origin.name);
        print_name(out, "=\"", series->origin.value);
        if (series->namespace.len > 0)
            print_name(out, "\" in the namespace \"", series->namespace);
        if (scope == SCOPE_TARGET)
            print_name(out, "\" at the instance \"", series->target);
        print_name(out,
                   scope == SCOPE_ORIGIN_METRIC ? "\" have grown most, by the metric "
                                                : "\" have grown most, for example by the metric ",
                   series->metric);
    } else if (scope == SCOPE_METRIC) {
        print_name(out, "; those of the metric ", series->metric);
        tide_buf_str(out, " have grown most");
    } else if (scope == SCOPE_TENANT) {
        tide_buf_str(out, "; those of this tenant have grown most");
    }
}

void tide__refusal_label(struct refusal *refusal, struct tide_slice tenant,
                         const struct tide_series_profile *series)
{
    const struct tide_series_profile none = {0};
    const struct tide_series_profile *origin = refusal->scope <= SCOPE_ORIGIN ? series : &none;
    struct tide_buf text = {0};

    print_name(&text, "tenant=\"", refusal->scope == SCOPE_NODE ? none.metric : tenant);
    print_name(&text, "\",origin_label=\"", origin->origin.name);
    print_name(&text, "\",origin=\"", origin->origin.value);
    print_name(&text, "\",origin_namespace=\"", origin->namespace);
    print_name(&text, "\",metric=\"", refusal->scope < SCOPE_TENANT ? series->metric : none.metric);
    if (!text.failed)
        snprintf(refusal->labels, sizeof(refusal->labels), "%.*s\"",
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

static void collect_refusals(struct tide_ingester *ingester, int64_t now_ms, struct tide_buf *out)
{
    static const char name[] = "tide_ingester_series_shortage_seconds";
    const struct refusal *refusals = tide__room_lock(ingester)->refusals;

    tide_metrics_family(out, name, "gauge",
                        "How long new series have been refused for lack of memory, by whose they "
                        "are.");
    for (const struct refusal *one = refusals; one < refusals + NAMED_SETS_MAX; one++) {
        bool is_shown = tide__refusal_is_current(one, now_ms) && one->labels[0] != '\0';

        /* Two sets can have the same labels. */
        for (const struct refusal *other = refusals; is_shown && other < one; other++)
            is_shown =
                !tide__refusal_is_current(other, now_ms) || strcmp(one->labels, other->labels) != 0;
        if (is_shown)
            tide_metrics_sample(out, name, one->labels, (double)(now_ms - one->first_ms) / 1000);
    }
    tide__room_unlock(ingester);
}

void tide__room_print(struct tide_ingester *ingester, struct tide_buf *out)
{
    const struct room_facts facts = tide__room_facts(ingester);
    const struct census census = tide__census_get(ingester, &facts);

    tide_metrics_family(out, "tide_ingester_live_series", "gauge",
                        "About how many series in the heads have not ended.");
    tide_metrics_sample(out, "tide_ingester_live_series", "", (double)census.live_series);
    tide_metrics_family(out, "tide_ingester_series_capacity", "gauge",
                        "How many live series fit, with room to replace all of them at once.");
    tide_metrics_sample(out, "tide_ingester_series_capacity", "",
                        (double)tide__series_capacity(&census, facts.memory.write_limit_bytes));
    collect_refusals(ingester, facts.now_ms, out);
}
