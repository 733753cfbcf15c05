/* Searches the highest number of series with which all objectives are kept. */
#include "report/report_private.h"
#include "search_private.h"

/* Saved steps are sorted by their series. A new one always lies between those that held and those
 * that broke. */
static void add_step(struct run *run, struct search *s, const struct step *step)
{
    const struct verdict *verdict = &step->verdict;
    char series[32];

    json_array_insert(json_object_get(run->profile, "steps"), s->held_count, step->json);
    tide__search_add(s, step);
    if (verdict->objective != NULL) {
        json_object_set_new(
            run->profile, "broke",
            json_pack(
                "{s:s,s:f,s:f,s:s,s:o?}", "objective", verdict->objective, "value", verdict->value,
                "limit", verdict->limit, "resource", step->bottleneck.resource, "why",
                json_sprintf("With %s series%s %s. %s%s", tide__number_text(step->series, series),
                             step->is_filled ? "" : ", while their past was written,",
                             verdict->text, step->bottleneck.text,
                             step->is_filled || step->load.sent.failures > 0
                                 ? ""
                                 : " A longer --fill-time may help.")));
    }
    tide__set_figure(json_object_get(run->profile, "broke"), "step", (double)s->held_count);
}

static void print_result(const struct run *run, const struct search *s)
{
    const char *why =
        json_string_value(json_object_get(json_object_get(run->profile, "broke"), "why"));
    struct tide_buf spread = {0};
    char series[32];

    fputc('\n', run->out);
    tide__report_spread(run->profile, &spread);
    if (s->held > 0)
        fprintf(run->out, "It holds %s series with a sample every %.4g s.\n",
                tide__number_text(s->held, series),
                tide_fleet_mean_interval_ms(&run->fleet) / 1000);
    if (s->held > 0 && run->fleet.replay != NULL)
        fprintf(run->out, "That is %.3g times the profile.\n",
                (double)s->held / run->fleet.shape_count);
    if (spread.len > 0)
        fprintf(run->out, "%.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&spread)));
    tide_buf_deinit(&spread);
    if (why != NULL)
        fprintf(run->out, "%s\n", why);
    if (atomic_load(run->interrupted))
        fputs("Interrupted before the limit was found.\n", run->out);
    else if (s->broke == 0)
        fputs("No objective broke: --series-max ended the run.\n", run->out);
    else if (s->held > 0 && s->broke > SEARCH_PRECISION * s->held + 1)
        fputs("To narrow the limit, each step needs an empty store: see --reset.\n", run->out);
}

enum tide_err tide__ramp(struct run *run, struct tide_diag *diag)
{
    struct search search = {0};
    enum tide_err err = TIDE_OK;

    tide__step_print_head(run->out);
    while (err == TIDE_OK && run->fleet.series_count > 0 && !atomic_load(run->interrupted)) {
        struct step step;

        err = tide__step_run(run, &step, diag);
        if (err == TIDE_OK && !atomic_load(run->interrupted)) {
            add_step(run, &search, &step);
            tide__step_print(&step, run->out);
            run->fleet.series_count = tide__search_next(run->options, &search, &step);
            if (run->fleet.series_count > 0 && run->options->reset != NULL)
                err = tide__run_reset(run, diag);
        }
        json_decref(step.json);
    }
    if (err == TIDE_OK)
        print_result(run, &search);
    return err;
}
