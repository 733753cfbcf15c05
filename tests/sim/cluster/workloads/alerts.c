/* Alerting rules. A client counts up in the series `stage`, and a rule has one alert for the
 * present stage. The Alertmanager may only get alerts for stages that were written, after their
 * `for`, and with the right annotations. After all faults, it must get the present one, and then
 * its end.
 *
 * Another alert always fires. Its start is in the replicated state of its group, so it must stay
 * the same when rulers restart and hand the group over. */
#include "../model.h"
#include "../requests.h"
#include "../stores.h"
#include "../workload.h"
#include "alertmanager.h"
#include "workloads.h"

#include <inttypes.h>

#define TENANT "alerts"
#define STAGES_MAX 256
#define FOR_MS 2000

static struct stage {
    int64_t time_ms;
    bool is_after_faults, has_fired, has_ended;
} stages[STAGES_MAX];
static int stage_count;
static bool is_advancing, is_finishing, skips_hours;
/* The start of the alert that always fires, or 0 if that is not known. */
static int64_t settled_start_ms, settled_us;

/* The templates of the annotations, and what they expand to. */
static const struct {
    const char *template, *text;
} annotations[] = {
    {"{{ $value }} {{ $labels.stage | printf \"%T\" }}", "1 string"},
    {"{{ humanize 1234567 }} {{ humanize1024 2048 }} {{ humanizePercentage 0.25 }}",
     "1.235M 2ki 25%"},
    {"{{ humanizeDuration 3725 }}, {{ humanizeTimestamp 86400 }}",
     "1h 2m 5s, 1970-01-02 00:00:00 +0000 UTC"},
    {"{{ range query \"vector(7)\" | sortByLabel \"a\" }}{{ value . }}{{ end }}", "7"},
    {"{{ with query \"count_values(`a`, vector(3))\" }}{{ first . | label \"a\" }}{{ end }}", "3"},
    {"{{ if and (gt $value 0.5) (not (eq 1 2)) }}yes{{ else }}no{{ end }}", "yes"},
    {"{{ define \"t\" }}{{ .arg0 | toUpper }}{{ end }}{{ template \"t\" (args \"a\") }}", "A"},
    {"{{ reReplaceAll \"(a+)b\" \"$1\" \"aab\" | title }} {{ match \"a\" \"b\" }}", "Aa false"},
    {"{{ stripPort \"a.b:1\" | stripDomain }} {{ parseDuration \"1m\" }}", "a 60"},
    {"{{ printf \"%5.2f|%-3d|%q|%x|%v\" 1.5 2 \"a\" 255 true }}", " 1.50|2  |\"a\"|ff|true"},
    {"{{ (toTime 86400).Format \"Jan 2 2006 15:04\" }} {{ (toDuration 90).String }}",
     "Jan 2 1970 00:00 1m30s"},
    {"{{ urlquery \"a b\" }} {{ html \"<\" }} {{ js \"<\" }} {{ slice \"abc\" 1 }}",
     "a+b &lt; \\u003C bc"},
    {"{{ $n := len \"ab\" }}{{ $n = print $n 3 }}{{ or \"\" $n }} {{ index (args 4) \"arg0\" }}",
     "2 3 4"},
};
#define ANNOTATION_COUNT (sizeof(annotations) / sizeof(annotations[0]))

/* ---- The Alertmanager ---- */

static void check_annotations(const json_t *alert, bool is_after_faults)
{
    for (size_t i = 0; i < ANNOTATION_COUNT; i++) {
        const char name[] = {(char)('a' + i), '\0'};
        const char *text = json_text(json_at(json_at(alert, "annotations"), name));
        /* A query in a template fails while its ruler has a fault. */
        const bool may_fail =
            strstr(annotations[i].template, "query \"") != NULL && !is_after_faults;

        if (strcmp(text, annotations[i].text) != 0 && !may_fail)
            sim_fail("an alert has \"%s\" for %s", text, annotations[i].template);
    }
}

static void receive_stage(const json_t *alert, bool is_firing)
{
    const int64_t index = json_whole_number(json_at(alert, "labels.stage"));
    const int64_t start_ms = alertmanager_time_ms(json_at(alert, "startsAt"));

    if (index < 0 || index >= stage_count || start_ms < stages[index].time_ms + FOR_MS)
        sim_fail("the alert for stage %" PRId64 " fires too early, at %" PRId64, index, start_ms);
    check_annotations(alert, stages[index].is_after_faults);
    stages[index].has_fired |= is_firing;
    stages[index].has_ended |= !is_firing;
}

static void receive(const json_t *alert, bool is_firing)
{
    const char *name = json_text(json_at(alert, "labels.alertname"));

    if (strcmp(json_text(json_at(alert, "labels.tidemark_tenant")), TENANT) != 0)
        sim_fail("the alert %s has another tenant", name);
    if (strcmp(name, "Stage") == 0)
        receive_stage(alert, is_firing);
}

/* ---- The client ---- */

static void send_post(struct post post)
{
    const struct request request = post_request(&post, TENANT);

    json_decref(requests_send(cluster_entry(), &request).json);
    tide_buf_deinit(&post.body);
}

static void upload_group(const char *interval)
{
    struct post post = {.path = "/config/v1/rules/simulation"};

    tide_buf_printf(&post.body, "name: alerts\ninterval: %s\nrules:\n", interval);
    tide_buf_str(&post.body, "- alert: Always\n  expr: vector(1)\n");
    tide_buf_str(&post.body, "- alert: Stage\n");
    tide_buf_str(&post.body, "  expr: count_values('stage', max_over_time(stage[2d]))\n");
    tide_buf_printf(&post.body, "  for: %dms\n  annotations:\n", FOR_MS);
    for (size_t i = 0; i < ANNOTATION_COUNT; i++)
        tide_buf_printf(&post.body, "    %c: '%s'\n", (char)('a' + i), annotations[i].template);
    send_post(post);
}

static const struct stage *advance(void)
{
    struct post post = {.path = "/api/v1/import/prometheus", .headers = TEXT_HEADERS};
    const int index = stage_count++;

    stages[index].time_ms = sim_wall() / SIM_MS;
    stages[index].is_after_faults = is_finishing;
    tide_buf_printf(&post.body, "stage %d %" PRId64 "\n", index, stages[index].time_ms);
    is_advancing = true;
    send_post(post);
    is_advancing = false;
    return &stages[index];
}

static void *advance_until_finish(void *context)
{
    for (;;) {
        sim_sleep(sim_between(SIM_SECOND, 20 * SIM_SECOND));
        if (is_finishing || stage_count + 2 == STAGES_MAX) /* The end needs two. */
            return context;
        if (!workload_holds_changes())
            advance();
    }
}

static void configure(const struct workload_plan *plan)
{
    (void)plan;
    cluster_add_gateway_role("ruler");
    cluster_configure("ruler.alertmanagers=[" ALERTMANAGER_URL "]");
    cluster_configure("ruler.outage_grace_period=10s");
}

static void start(const struct workload_plan *plan)
{
    skips_hours = plan->skips_hours;
    alertmanager_start(receive);
    advance();
    upload_group(plan->skips_hours ? "10m" : "3s");
    sim_spawn(advance_until_finish, NULL);
}

/* ---- Checks in a stable cluster ---- */

/* Returns when the alert that always fires has become active, or 0 if it is not listed. */
static int64_t listed_start_ms(void)
{
    const json_t *time =
        json_at(cluster_get(TENANT, "/api/v1/rules"), "groups.0.rules.0.alerts.0.activeAt");

    return time == NULL ? 0 : alertmanager_time_ms(time);
}

static void verify(void)
{
    const int64_t start_ms = listed_start_ms();

    if (start_ms != 0 && settled_start_ms != 0 && start_ms != settled_start_ms &&
        !model_may_have_lost(0, sim_now()))
        sim_fail("an alert that was active since %" PRId64 " at %.3f is now so since %" PRId64,
                 settled_start_ms, (double)settled_us / SIM_SECOND, start_ms);
    if (start_ms != 0) {
        settled_start_ms = start_ms;
        settled_us = sim_now();
    }
}

static void await_flag(const bool *flag, const char *what)
{
    /* After a disaster or a jump of the clock, the group may first catch up on an hour, at an
     * interval of a second. */
    const int64_t wait_us =
        model_loss_count() > 0 || skips_hours ? 4 * RECOVERY_US_MAX : RECOVERY_US_MAX;

    for (const int64_t deadline_us = sim_now() + wait_us; !*flag; sim_sleep(200 * SIM_MS))
        if (sim_now() > deadline_us)
            sim_fail("the Alertmanager does not hear that %s", what);
}

static void expect_silences(const char *tenant, size_t count)
{
    json_t *response =
        requests_send(cluster_entry(), &(struct request){tenant, .path = "/api/v1/silences"}).json;

    if (json_array_size(json_at(response, "data.silences")) != count)
        sim_fail("%s does not see %zu silences", tenant, count);
    json_decref(response);
}

/* Only its own tenant sees a silence. */
static void check_silence(void)
{
    struct post post = {.path = "/api/v1/silences", .headers = JSON_HEADERS};

    tide_buf_str(&post.body,
                 "{\"matchers\": [{\"name\": \"stage\", \"value\": \"1.*\", \"isRegex\": true}],"
                 "\"endsAt\": \"2030-01-01T00:00:00Z\", \"comment\": \"Known.\"}");
    send_post(post);
    expect_silences(TENANT, 1);
    expect_silences("tenant-0", 0);
    json_decref(requests_send(cluster_entry(),
                              &(struct request){TENANT, "DELETE", .path = "/api/v1/silences/1"})
                    .json);
    expect_silences(TENANT, 0);
}

static void finish(void)
{
    const struct stage *last, *next;

    while (is_advancing)
        sim_sleep(100 * SIM_MS);
    is_finishing = true;
    upload_group("1s");
    last = advance();
    await_flag(&last->has_fired, "the last alert fires");
    next = advance();
    await_flag(&next->has_fired, "one more alert fires");
    await_flag(&last->has_ended, "the last alert has ended");
    verify();
    check_silence();
}

const struct workload workload_alerts = {"alerts", 25, configure, start, verify, finish};
