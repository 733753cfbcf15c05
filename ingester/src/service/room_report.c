/* Tells senders and operators how many series fit, and whose are refused. */
#include "service_state_private.h"

#include "tide/base/metrics.h"
#include "tide/base/text.h"

static void print_name(struct tide_buf *out, const char *before, const struct refusal_name *name)
{
    tide_buf_str(out, before);
    tide_buf_escaped(out, tide__refusal_name(name));
}

void tide__refusal_explain(const struct refusal *refusal, struct tide_buf *out)
{
    tide_buf_str(out, tide_err_text(TIDE_ERR_MEMORY_LIMIT));
    switch (refusal->scope) {
    case SCOPE_ORIGIN_METRIC:
    case SCOPE_TARGET:
    case SCOPE_ORIGIN:
        print_name(out, "; those of ", &refusal->origin_label);
        print_name(out, "=\"", &refusal->origin);
        if (refusal->namespace.len > 0)
            print_name(out, "\" in the namespace \"", &refusal->namespace);
        if (refusal->scope == SCOPE_TARGET)
            print_name(out, "\" at the instance \"", &refusal->target);
        print_name(out,
                   refusal->scope == SCOPE_ORIGIN_METRIC
                       ? "\" have grown most, by the metric "
                       : "\" have grown most, for example by the metric ",
                   &refusal->metric);
        break;
    case SCOPE_METRIC:
        print_name(out, "; those of the metric ", &refusal->metric);
        tide_buf_str(out, " have grown most");
        break;
    case SCOPE_TENANT:
        tide_buf_str(out, "; those of this tenant have grown most");
        break;
    case SCOPE_NODE:
        break;
    }
}

static void print_labels(const struct refusal *refusal, struct tide_buf *out)
{
    static const struct refusal_name none;
    const bool has_origin = refusal->scope <= SCOPE_ORIGIN;

    print_name(out, "tenant=\"", &refusal->tenant);
    print_name(out, "\",origin_label=\"", has_origin ? &refusal->origin_label : &none);
    print_name(out, "\",origin=\"", has_origin ? &refusal->origin : &none);
    print_name(out, "\",origin_namespace=\"", has_origin ? &refusal->namespace : &none);
    print_name(out, "\",metric=\"", refusal->scope == SCOPE_TENANT ? &none : &refusal->metric);
    tide_buf_str(out, "\"");
}

/* Returns whether an earlier refusal is exported with the same labels. */
static bool is_repeated(const struct tide_buf labels[NAMED_SETS_MAX], size_t index)
{
    for (size_t i = 0; i < index; i++)
        if (tide_slice_eq(tide_buf_view(&labels[i]), tide_buf_view(&labels[index])))
            return true;
    return false;
}

static void collect_refusals(struct tide_ingester *ingester, int64_t now_ms, struct tide_buf *out)
{
    static const char name[] = "tide_ingester_series_shortage_seconds";
    const struct series_room *room = tide__room_lock(ingester);
    struct refusal refusals[NAMED_SETS_MAX];
    struct tide_buf labels[NAMED_SETS_MAX] = {{0}};

    for (size_t i = 0; i < NAMED_SETS_MAX; i++)
        refusals[i] = room->refusals[i];
    tide__room_unlock(ingester);

    tide_metrics_family(out, name, "gauge",
                        "How long new series have been refused for lack of memory, by whose they "
                        "are.");
    for (size_t i = 0; i < NAMED_SETS_MAX; i++) {
        if (!tide__refusal_is_current(&refusals[i], now_ms))
            continue;
        print_labels(&refusals[i], &labels[i]);
        tide_buf_byte(&labels[i], 0);
        if (!labels[i].failed && !is_repeated(labels, i))
            tide_metrics_sample(out, name, (const char *)labels[i].ptr,
                                (double)(now_ms - refusals[i].first_ms) / 1000);
    }
    for (size_t i = 0; i < NAMED_SETS_MAX; i++)
        tide_buf_deinit(&labels[i]);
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
