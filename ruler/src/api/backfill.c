/* Backfills recording rules on request. A client lists the groups, and then requests one short step
 * after the other. So the server keeps nothing, any querier or ruler can respond, and a step that
 * is repeated changes nothing: results are only added where there are none. */
#include "api_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/codec/json.h"
#include "tide/http/api.h"
#include "tide/http/identity.h"

#define NS_MS INT64_C(1000000)
/* A step takes no further evaluation times after this time. */
#define STEP_MS 1000
/* Groups are ordered for chains of this length. Groups that read each other have no right order. */
#define LEVELS_MAX 16u

/* What a call selects. An empty name selects all. */
struct request {
    struct tide_slice tenant, file, group, rule;
    const struct tide_identity *client;
    bool is_logql; /* For a step: a LogQL group may have the names of a PromQL group. */
    struct tide_diag diag;
};

static enum tide_err read_request(const struct tide_ruler *ruler,
                                  const struct tide_http_exchange *x, struct request *out)
{
    enum tide_err err;

    *out = (struct request){.client = tide_http_identity(x)};
    (void)tide_http_param(x, "file", &out->file);
    (void)tide_http_param(x, "group", &out->group);
    (void)tide_http_param(x, "rule", &out->rule);
    err = tide_http_api_param_bool(x, "logql", &out->is_logql, &out->diag);
    return err == TIDE_OK ? ruler->options.tenant(x, &out->tenant, &out->diag) : err;
}

static bool matches(struct tide_slice wanted, struct tide_slice name)
{
    return wanted.len == 0 || tide_slice_eq(wanted, name);
}

static bool selects_rule(const struct request *request, const struct tide__rule *rule)
{
    return !rule->alerts && matches(request->rule, rule->name);
}

static bool selects_group(const struct request *request, const struct tide__group *group)
{
    if (!tide_slice_eq(request->tenant, group->tenant) || !matches(request->file, group->file) ||
        !matches(request->group, group->name))
        return false;
    for (size_t i = 0; i < group->rule_count; i++)
        if (selects_rule(request, &group->rules[i]))
            return true;
    return false;
}

static void begin_response(struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_str(json, "status", "success");
    tide_json_field_object(json, "data");
}

static void end_response(struct tide_http_exchange *x, enum tide_err err, struct tide_json *json,
                         const struct tide_diag *diag)
{
    tide_json_object_end(json);
    tide_json_object_end(json);
    if (err == TIDE_OK)
        err = tide_buf_ok(json->out);
    if (err == TIDE_OK)
        tide_http_respond(x, 200, "application/json", json->out);
    else
        tide__respond_text_error(x, err, diag);
    tide_buf_deinit(json->out);
}

/* ---- The order of the groups ---- */

/* Returns whether group g reads results of another group that has this level or a higher one. */
static bool reads_level(const struct tide__rule_set *set, size_t g, const uint8_t *levels,
                        uint8_t level)
{
    const struct tide__group *group = set->groups[g];

    for (size_t i = 0; i < group->rule_count; i++)
        for (size_t m = 0; m < group->rules[i].metric_count && !group->rules[i].alerts; m++) {
            size_t end;

            for (size_t k =
                     tide__rule_set_named(set, group->tenant, group->rules[i].metrics[m], &end);
                 k < end; k++)
                if (set->named[k].group != g && !set->named[k].rule->alerts &&
                    levels[set->named[k].group] >= level)
                    return true;
        }
    return false;
}

/* Writes the selected groups, each after those whose results it reads. */
static enum tide_err write_groups(const struct tide__rule_set *set, const struct request *request,
                                  struct tide_json *json)
{
    uint8_t *levels = tide_mem_array(set->group_count + 1, 1); /* 0: not selected. */

    if (levels == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t g = 0; g < set->group_count; g++)
        levels[g] = selects_group(request, set->groups[g]);
    tide_json_field_array(json, "groups");
    for (uint8_t level = 1; level <= LEVELS_MAX; level++)
        for (size_t g = 0; g < set->group_count; g++) {
            if (levels[g] != level)
                continue;
            if (level < LEVELS_MAX && reads_level(set, g, levels, level)) {
                levels[g]++;
                continue;
            }
            tide_json_object_begin(json);
            tide_json_field_string(json, "file", set->groups[g]->file);
            tide_json_field_string(json, "name", set->groups[g]->name);
            if (set->groups[g]->is_logql)
                tide_json_field_bool(json, "logql", true);
            tide_json_object_end(json);
        }
    tide_json_array_end(json);
    tide_mem_free(levels);
    return TIDE_OK;
}

void tide__backfill_list(void *context, struct tide_http_exchange *x)
{
    struct tide_ruler *ruler = context;
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    struct request request;
    enum tide_err err = read_request(ruler, x, &request);

    begin_response(&json);
    tide__ruler_read_begin(ruler);
    if (err == TIDE_OK)
        err = write_groups(&ruler->set, &request, &json);
    tide__ruler_read_end(ruler);
    end_response(x, err, &json, &request.diag);
}

/* ---- Steps ---- */

static enum tide_err read_time(const struct tide_http_exchange *x, const char *name,
                               int64_t *out_ms, struct tide_diag *diag)
{
    struct tide_slice text;

    if (!tide_http_param(x, name, &text) || !tide_time_parse(text, out_ms) || *out_ms < 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the parameter \"%s\" must be a time from 1970 on", name);
    return TIDE_OK;
}

/* Fills a first part of the times, and removes it from them. */
static enum tide_err fill(struct tide_ruler *ruler, struct request *request,
                          struct tide__quota *quota, struct tide__group_state *state,
                          struct tide__backfill *backfill)
{
    const struct tide__group *group = state->group;
    const struct tide__time_range times = backfill->times;
    const int64_t until_ms = tide_clock_mono_ms() + STEP_MS;
    int64_t last_ns = tide__rule_group_eval_time(group, tide_clock_wall_ms() * NS_MS);
    struct tide__eval_context env = tide__quota_eval_context(ruler, quota);
    struct tide__group_progress progress;
    char key[TIDE__STATE_KEY_BYTES];
    enum tide_err err;

    env.whole = &ruler->backfills;
    tide__state_key(group, key);
    err = tide__group_progress_read(ruler, key, &progress, &request->diag);
    /* The ruler keeps the times that it is about to evaluate. It waits for their samples. */
    if (progress.last_ns < last_ns && progress.last_ns > last_ns - TIDE__CATCH_UP_NS)
        last_ns = progress.last_ns;
    if (times.to_ms > tide__data_ms(group, last_ns))
        backfill->times.to_ms = tide__data_ms(group, last_ns) + 1;
    while (err == TIDE_OK && tide__backfill_is_pending(backfill) &&
           (backfill->times.from_ms == times.from_ms || tide_clock_mono_ms() < until_ms))
        err = tide__backfill_batch(backfill, state, &env, &request->diag);
    if (!tide__backfill_is_pending(backfill))
        backfill->times.from_ms = times.to_ms;
    return err == TIDE_ERR_CANCELED
               ? tide_diag_err(&request->diag, TIDE_ERR_UNAVAILABLE, "the rules are being reloaded")
               : err;
}

/* The caller reads the set. */
static enum tide_err step(struct tide_ruler *ruler, struct request *request,
                          struct tide__time_range times, struct tide_json *json)
{
    const struct tide__group wanted = {.tenant = request->tenant,
                                       .file = request->file,
                                       .name = request->group,
                                       .is_logql = request->is_logql};
    const size_t at = tide__rule_set_find(&ruler->set, &wanted);
    struct tide_diag warning = {{0}};
    struct tide__backfill backfill = {.times = times,
                                      .rule = request->rule,
                                      .steps = TIDE__BACKFILL_STEPS_MAX,
                                      .warning = &warning};
    struct tide__group_state state;
    enum tide_err err;

    if (at == SIZE_MAX || !selects_group(request, ruler->set.groups[at]))
        return tide_diag_err(&request->diag, TIDE_ERR_NOT_FOUND,
                             "there is no such group with recording rules");
    err = tide__sources_check_backfill(ruler->set.groups[at], &ruler->environment, request->client,
                                       &request->diag);
    if (err != TIDE_OK)
        return err;
    err = tide__rule_group_state_init(&state, ruler->set.groups[at]);
    if (err == TIDE_OK)
        err = fill(ruler, request, ruler->runs[at]->quota, &state, &backfill);
    tide_json_field_i64(json, "nextMs", backfill.times.from_ms);
    tide_json_field_u64(json, "written", backfill.written);
    tide_json_field_u64(json, "refused", backfill.refused);
    tide_json_field_u64(json, "skipped", backfill.skipped);
    tide_json_field_u64(json, "failed", backfill.failed);
    if (warning.text[0] != '\0')
        tide_json_field_str(json, "warning", warning.text);
    if (backfill.failed > 0)
        tide_json_field_str(
            json, "lastError",
            request->diag.text[0] != '\0'
                ? request->diag.text
                : "results have the same or invalid labels, or exceed the limit of the group");
    tide__rule_group_state_deinit(&state);
    return err;
}

void tide__backfill_step(void *context, struct tide_http_exchange *x)
{
    struct tide_ruler *ruler = context;
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    struct tide__time_range times = {0, 0};
    struct request request;
    enum tide_err err = read_request(ruler, x, &request);

    if (err == TIDE_OK)
        err = read_time(x, "start", &times.from_ms, &request.diag);
    if (err == TIDE_OK)
        err = read_time(x, "end", &times.to_ms, &request.diag);
    if (err == TIDE_OK && times.from_ms >= times.to_ms)
        err = tide_diag_err(&request.diag, TIDE_ERR_INVALID, "the start must be before the end");
    begin_response(&json);
    tide__ruler_read_begin(ruler);
    if (err == TIDE_OK)
        err = step(ruler, &request, times, &json);
    tide__ruler_read_end(ruler);
    end_response(x, err, &json, &request.diag);
}
