/* Searches the highest number of series with which all objectives are kept. */
#include "report/report_private.h"
#include "step_private.h"

#include <math.h>

/* The search ends when a step that broke is at most this many times one that held. */
#define PRECISION 1.1

struct search {
    uint32_t held, broke; /* The nearest steps on both sides of the limit. 0: there is none. */
    size_t held_count;
};

/* Returns the series of the next step, or 0 if the search has ended. */
static uint32_t next_series(const struct run_options *o, const struct search *s,
                            const struct step *last)
{
    double grow = o->grow;

    if (s->broke > 0) {
        /* A store does not give back the memory of a larger step. */
        const bool is_spoiled =
            o->reset == NULL && last->verdict.objective != NULL &&
            (last->load.has_ended || strcmp(last->bottleneck.resource, "memory") == 0);

        if (s->held == 0 || is_spoiled || s->broke <= fmax(PRECISION * s->held, s->held + 1.0))
            return 0;
        return (uint32_t)ceil(sqrt((double)s->held * s->broke));
    }
    /* For the same reason, the bound is approached from below: memory grows at most in proportion
     * to the series. */
    if (o->reset == NULL && o->objectives.memory_bytes > 0 && last->load.memory_bytes > 0)
        grow = fmin(grow,
                    fmax(PRECISION, (double)o->objectives.memory_bytes / last->load.memory_bytes));
    if (s->held >= o->series_max)
        return 0;
    return (uint32_t)fmin(o->series_max, fmax(s->held + 1.0, s->held * grow));
}

/* Saved steps are sorted by their series. A new one always lies between those that held and those
 * that broke. */
static void add_step(struct run *run, struct search *s, const struct step *step)
{
    const struct verdict *verdict = &step->verdict;
    char series[32];

    json_array_insert(json_object_get(run->profile, "steps"), s->held_count, step->json);
    if (verdict->objective == NULL) {
        s->held = step->series;
        s->held_count++;
    } else {
        s->broke = step->series;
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
    else if (s->held > 0 && s->broke > PRECISION * s->held + 1)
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
            run->fleet.series_count = next_series(run->options, &search, &step);
            if (run->fleet.series_count > 0 && run->options->reset != NULL)
                err = tide__run_reset(run, diag);
        }
        json_decref(step.json);
    }
    if (err == TIDE_OK)
        print_result(run, &search);
    return err;
}
