/* Searches the highest number of series with which all objectives are kept. */
#include "left_out_private.h"
#include "report/report_private.h"
#include "search_private.h"
#include "tide/loadgen/replay.h"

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

static void write_verdict(const struct run *run, const struct search *s, struct tide_buf *out)
{
    const char *why =
        json_string_value(json_object_get(json_object_get(run->profile, "broke"), "why"));
    char series[32];
    size_t before;

    if (s->held > 0) {
        tide_buf_printf(out, "It holds %s series with a sample every %.4g s",
                        tide__number_text(s->held, series),
                        tide_fleet_mean_interval_ms(&run->fleet) / 1000);
        tide__left_out_qualify(run->profile, out);
        tide_buf_str(out, ".\n");
    }
    if (s->held > 0 && run->options->recording != NULL)
        tide_buf_printf(out, "That is %.3g times the recording.\n",
                        tide_replay_multiple(run->fleet.replay, s->held));
    before = out->len;
    tide__report_spread(run->profile, out);
    if (out->len > before)
        tide_buf_byte(out, '\n');
    if (why != NULL)
        tide_buf_printf(out, "%s\n", why);
    if (atomic_load(run->interrupted))
        tide_buf_str(out, "Interrupted before the limit was found.\n");
    else if (s->broke == 0)
        tide_buf_printf(out, "No objective broke: %s ended the run.\n",
                        s->step_count == run->options->steps_max ? "--steps" : "--series-max");
    else if (s->held > 0 && s->broke > SEARCH_PRECISION * s->held + 1)
        tide_buf_str(out,
                     s->step_count == run->options->steps_max
                         ? "--steps ended the run before the limit was narrowed.\n"
                         : "To narrow the limit, each step needs an empty store: see --reset.\n");
}

static enum tide_err conclude(const struct run *run, const struct search *search)
{
    struct tide_buf text = {0};
    enum tide_err err;

    write_verdict(run, search, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK && text.len > 0) {
        fprintf(run->out, "\n%.*s", TIDE_SLICE_ARGS(tide_buf_view(&text)));
        json_object_set_new(run->profile, "verdict",
                            json_stringn((const char *)text.ptr, text.len - 1));
    }
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide__ramp(struct run *run, struct tide_diag *diag)
{
    struct search search = {0};
    json_t *without_data = NULL; /* This is from the largest step that held. */
    enum tide_err err = TIDE_OK;

    tide__step_print_head(run->out);
    while (err == TIDE_OK && run->fleet.series_count > 0 && !atomic_load(run->interrupted)) {
        struct step step;

        err = tide__step_run(run, &step, diag);
        if (err == TIDE_OK && !atomic_load(run->interrupted)) {
            add_step(run, &search, &step);
            tide__step_print(&step, run->out);
            if (step.verdict.objective == NULL) {
                json_decref(without_data);
                without_data = json_incref(step.without_data);
            }
            run->fleet.series_count = tide__search_next(run->options, &search, &step);
            if (run->fleet.series_count > 0 && run->options->reset != NULL)
                err = tide__run_reset(run, diag);
        }
        json_decref(step.without_data);
        json_decref(step.json);
    }
    tide__left_out_add_queries(run->profile, without_data);
    json_decref(without_data);
    return err == TIDE_OK ? conclude(run, &search) : err;
}
