/* Runs the checks on the responses of a healthy cluster, and on edited copies of them. The texts
 * have single quotes in place of JSON's double ones. */
#include "report_private.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define NOW_MS INT64_C(1800000000000)
#define VOTER(node) "{'node':" #node ",'state':'voter'}"
#define MEMBER(name) "{'address':'" name "','version':'0.3.0','lastSeenMsAgo':0}"
#define NODE(id, name)                                                                             \
    "{'id':" #id ",'address':'" name "','zone':'zone-" name "','state':'active','alive':true,"     \
    "'diskBytes':1000,'diskFreeBytes':500}"
#define PLACE(url) "{'url':'" url "','endpoint':'','fileSystem':'','device':''}"
#define DIRECTORY(url, type, device)                                                               \
    "{'url':'" url "','endpoint':'','fileSystem':'" type "','device':'" device "'}"
#define PROCESS(name)                                                                              \
    "{'address':'" name "','machine':'machine-" name "','data':{'url':'/data','endpoint':'',"      \
    "'fileSystem':'other','device':'disk-" name "'},'memoryPercent':40,'scrapedMsAgo':9000,"       \
    "'httpExposed':true,'users':true,'https':true,'adminOn':false,'rpcOpen':false,"                \
    "'udpExposed':false,'builtinAlerts':true}"
#define GAUGE(name, value) "{'metric':{'__name__':'" name "'},'value':[1,'" value "']}"
#define ALARM(name) "'alarms':[{'alarm':'" name "','count':1,'description':'trouble'}]"
#define AT_SERVER(endpoint) "{'url':'s3://b','endpoint':'" endpoint "','fileSystem':'','device':''}"
#define BLOCKS PLACE("s3://history/a")
#define BACKUPS PLACE("s3://backups/a")

/* clang-format off */
static const char *const healthy[SOURCE_COUNT] = {
    [SOURCE_CLUSTER] =
        "{'data':{'replicationFactor':3,'alarms':[],"
        "'processes':[" MEMBER("a") "," MEMBER("b") "," MEMBER("c") "],"
        "'nodes':[" NODE(1, "a") "," NODE(2, "b") "," NODE(3, "c") "],"
        "'shards':[{'shard':0,'replicas':[" VOTER(1) "," VOTER(2) "," VOTER(3) "]}]}}",
    [SOURCE_SETTINGS] =
        "{'data':{'timeMs':1800000000000,'querier':true,'blockStore':" BLOCKS ","
        "'backupStore':" BACKUPS ",'backupIntervalMs':3600000,"
        "'migrating':false,'readOnly':false,'deletionDelayMs':172800000,'seriesLimit':1000,"
        "'retentions':[{'tenant':'','selectorTimeMs':0,'timeMs':0,'bytes':0},"
        "{'tenant':'shop','selectorTimeMs':0,'timeMs':1296000000,'bytes':0}],"
        "'processes':[" PROCESS("a") "," PROCESS("b") "," PROCESS("c") "]}}",
    [SOURCE_PROCESSES] = "",
    [SOURCE_GAUGES] =
        "{'data':{'result':["
        GAUGE("tide_backup_last_success_timestamp_seconds", "1799999000") ","
        GAUGE("tide_ingester_object_store_unavailable", "0") ","
        GAUGE("tide_ingester_fenced_shards", "0") ","
        GAUGE("tide_ingester_archive_lag_seconds", "4.2") ","
        GAUGE("tide_ingester_archive_gap_seconds", "0") ","
        GAUGE("tide_ingester_blocks_missing", "0") ","
        GAUGE("tide_ingester_retention_grace_samples", "0") "]}}",
    [SOURCE_SELF_SCRAPES] = "{'data':{'result':[{'value':[1,'3']}]}}",
    [SOURCE_REFUSALS] = "{'data':{'result':[]}}",
    [SOURCE_FLUSHES] = "{'data':{'result':[]}}",
    [SOURCE_NOTIFICATIONS] = "{'data':{'rulers':1,'alertmanagers':2,'failing':0,'dropping':0}}",
    [SOURCE_SILENCES] = "{'data':{'silences':[]}}",
    [SOURCE_ALERTS] = "{'data':{'alerts':[{'state':'pending','labels':{'alertname':'Slow'}}]}}",
    [SOURCE_PAIRS] =
        "{'data':{'tenants':[{'tenant':'bank','response':{'data':[]}},"
        "{'tenant':'shop','response':{'data':[]}}]}}",
};
/* clang-format on */

static void set_body(struct responses *responses, enum source source, const char *text)
{
    struct tide_buf *body = &responses->of[source].body;

    tide_buf_reset(body);
    for (const char *c = text; *c != '\0'; c++)
        tide_buf_byte(body, *c == '\'' ? '"' : (uint8_t)*c);
}

static void make_healthy(struct responses *responses)
{
    *responses = (struct responses){.asked_ms = NOW_MS, .answered_ms = NOW_MS};
    for (enum source source = 0; source < SOURCE_COUNT; source++)
        set_body(responses, source, healthy[source]);
}

/* Replaces each occurrence of a text in the healthy response of a source. */
static void edit(struct responses *responses, enum source source, const char *old,
                 const char *replacement)
{
    struct tide_buf text = {0};
    const char *rest = healthy[source];

    assert_non_null(strstr(rest, old));
    for (const char *at = strstr(rest, old); at != NULL; at = strstr(rest, old)) {
        tide_buf_printf(&text, "%.*s%s", (int)(at - rest), rest, replacement);
        rest = at + strlen(old);
    }
    tide_buf_printf(&text, "%s%c", rest, '\0');
    set_body(responses, source, (const char *)text.ptr);
    tide_buf_deinit(&text);
}

/* Runs all checks, and frees the responses. */
static void examine(struct responses *responses, struct report *report)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct facts facts;

    *report = (struct report){0};
    tide__doctor_facts_read(responses, arena, &facts);
    for (int i = 0; i < CHECK_COUNT; i++)
        report->findings[i] = tide__doctor_check_run(&tide__doctor_checks[i], &facts);
    tide_arena_free(arena);
    for (int i = 0; i < SOURCE_COUNT; i++)
        tide_buf_deinit(&responses->of[i].body);
}

static int index_of(const char *name)
{
    const int index = tide__doctor_check_index(tide_slice_str(name));

    assert_true(index >= 0);
    return index;
}

static void expect(const struct report *report, const char *name, enum outcome outcome,
                   const char *text)
{
    const struct finding *finding = &report->findings[index_of(name)];

    if (finding->outcome != outcome || strstr(finding->seen.text, text) == NULL)
        fail_msg("%s: expected %d with \"%s\", got %d with \"%s\"", name, outcome, text,
                 finding->outcome, finding->seen.text);
}

static bool is_manual(const char *name)
{
    return strcmp(name, "bucket-protection") == 0 || strcmp(name, "recovery-drill") == 0;
}

static void test_checks__pass_a_healthy_cluster_except_for_what_cannot_be_seen(void **state)
{
    struct responses responses;
    struct report report;

    (void)state;
    make_healthy(&responses);
    examine(&responses, &report);
    for (int i = 0; i < CHECK_COUNT; i++) {
        const char *name = tide__doctor_checks[i].name;

        expect(&report, name, is_manual(name) ? OUTCOME_UNCHECKED : OUTCOME_PASSED, "");
    }
}

/* One edit of a healthy response, and a part of what a check must then say. */
struct example {
    const char *check;
    enum source source;
    enum outcome outcome;
    const char *old, *replacement, *text;
};
#define FAILS(check, source, old, replacement, text)                                               \
    {                                                                                              \
        check, SOURCE_##source, OUTCOME_FAILED, old, replacement, text                             \
    }
#define PASSES(check, source, old, replacement)                                                    \
    {                                                                                              \
        check, SOURCE_##source, OUTCOME_PASSED, old, replacement, ""                               \
    }
#define UNKNOWN(check, source, old, replacement, text)                                             \
    {                                                                                              \
        check, SOURCE_##source, OUTCOME_UNCHECKED, old, replacement, text                          \
    }
#define B_RUNS "'zone-b','state':'active','alive':true"
#define B_IS_DOWN "'zone-b','state':'active','alive':false"

static const struct example examples[] = {
    FAILS("replication", CLUSTER, "Factor':3", "Factor':1", "replication_factor is 1"),
    FAILS("replication", CLUSTER, B_RUNS, B_IS_DOWN, "Only 2 of the 3"),
    FAILS("replication", CLUSTER, VOTER(2), "{'node':2,'state':'joining'}", "Only 2 of the 3"),
    PASSES("zones", CLUSTER, VOTER(3), VOTER(3) ",{'node':3,'state':'leaving'}"),
    FAILS("machines", SETTINGS, "machine-c", "machine-a", "one machine: a, c."),
    UNKNOWN("machines", SETTINGS, "machine-c", "", "machine of c is unknown"),
    FAILS("zones", CLUSTER, "zone-c", "zone-b", "one zone: b, c."),
    FAILS("zones", CLUSTER, "zone-c", "", "name no zone: c."),
    FAILS("zones", CLUSTER, "'alarms':[]", ALARM("quorum_in_one_zone"), "trouble"),
    FAILS("data-directory", SETTINGS, "'other','device':'disk-b", "'overlay','device':'disk-b",
          "/data of b (overlay)"),
    UNKNOWN("data-directory", SETTINGS, "'other'", "''", "a, b, c"),
    FAILS("object-store", SETTINGS, BLOCKS, PLACE("cluster"), "only on the ingesters' disks"),
    FAILS("object-store", SETTINGS, BLOCKS, PLACE(""), "is none"),
    FAILS("object-store", SETTINGS, BLOCKS, DIRECTORY("/b", "other", "disk-c"), "same file system"),
    FAILS("object-store", SETTINGS, "'migrating':false", "'migrating':true", "being copied"),
    PASSES("object-store", SETTINGS, BLOCKS, DIRECTORY("/b", "other", "nfs")),
    UNKNOWN("object-store", SETTINGS, BLOCKS, PLACE("/b"), "cannot examine"),
    FAILS("flushing", SETTINGS, BLOCKS, PLACE(""), "never flushed"),
    FAILS("flushing", SETTINGS, "'readOnly':false", "'readOnly':true", "read_only"),
    FAILS("flushing", GAUGES, "unavailable'},'value':[1,'0", "unavailable'},'value':[1,'1",
          "s3://history/a is unavailable"),
    FAILS("flushing", GAUGES, "shards'},'value':[1,'0", "shards'},'value':[1,'1", "fenced"),
    FAILS("flushing", FLUSHES, "[]", "[{'value':[1,'2']}]",
          "Flushes to s3://history/a have failed"),
    UNKNOWN("flushing", GAUGES, "fenced_shards", "renamed", "tide_ingester_fenced_shards"),
    FAILS("recovery-point", GAUGES, "'4.2'", "'90'", "last 90 seconds"),
    FAILS("recovery-point", GAUGES, "gap_seconds'},'value':[1,'0", "gap_seconds'},'value':[1,'600",
          "gap of 10m"),
    FAILS("recovery-point", GAUGES, "archive_lag", "absent", "no WAL archive"),
    FAILS("lost-blocks", GAUGES, "missing'},'value':[1,'0", "missing'},'value':[1,'7", "least 7"),
    FAILS("lost-blocks", GAUGES, "'result':[",
          "'result':[" GAUGE("tide_ingester_blocks_lost", "2") ",", "least 2"),
    UNKNOWN("lost-blocks", SETTINGS, BLOCKS, PLACE("cluster"), "tide_ingester_blocks_lost"),
    FAILS("backup", GAUGES, "1799999000", "0", "scheduled, but none"),
    FAILS("backup", GAUGES, "1799999000", "1799989140", "3h1m old"),
    PASSES("backup", GAUGES, "1799999000", "1799989200"),
    UNKNOWN("backup", GAUGES, "1799999000", "1e300", "in the future"),
    FAILS("backup-location", SETTINGS, BACKUPS, PLACE("s3://history/b"), "share their bucket"),
    FAILS("backup-location", SETTINGS, BLOCKS, PLACE("s3://backups"), "share their bucket"),
    FAILS("backup-location", SETTINGS, BACKUPS, DIRECTORY("/b", "other", "disk-a"), "same file"),
    FAILS("backup-location", SETTINGS, BACKUPS, DIRECTORY("/b", "tmpfs", "x"), "is on tmpfs"),
    PASSES("backup-location", SETTINGS, BACKUPS, PLACE("s3://history2/a")),
    PASSES("backup-location", SETTINGS, BACKUPS, PLACE("gs://history/a")),
    UNKNOWN("backup-location", SETTINGS, BLOCKS ",'backupStore':" BACKUPS,
            AT_SERVER("http://s3") ",'backupStore':" AT_SERVER("http://s3/"),
            "may be the same server"),
    UNKNOWN("backup-location", SETTINGS, BACKUPS, PLACE(""), "does not know where"),
    UNKNOWN("backup-location", SETTINGS, "'querier':true", "'querier':false", "Only a querier"),
    FAILS("retention", SETTINGS, "1296000000", "86400000", "retention of shop is 1d"),
    FAILS("retention", SETTINGS, "0,'bytes':0},", "0,'bytes':1073741824},", "size is 1.0 GiB"),
    FAILS("retention", SETTINGS, "'shop','selectorTimeMs':0", "'shop','selectorTimeMs':86400000",
          "some series of shop stay for 1d"),
    PASSES("retention", SETTINGS, "'selectorTimeMs':0", "'selectorTimeMs':1296000000"),
    FAILS("pending-deletion", GAUGES, "samples'},'value':[1,'0", "samples'},'value':[1,'5", "hour"),
    FAILS("deletion-delay", SETTINGS, "172800000", "3600000", "is 1h"),
    FAILS("rejected-writes", REFUSALS, "[]",
          "[{'metric':{'tenant':'t','signal':'metrics','reason':'limit'}}]",
          "metrics of t (limit)"),
    UNKNOWN("rejected-writes", SELF_SCRAPES, "'3'", "'2'", "Only 2 of 3 processes"),
    UNKNOWN("rejected-writes", REFUSALS, "{'data'", "{'warnings':['partial'],'data'", "partial"),
    FAILS("deduplication", PAIRS, "[]}}]", "[{'message':'Set x.'}]}}]", "Tenant shop: Set x."),
    FAILS("deduplication", PAIRS, "[]", "[{'message':'Set x.'}]", "first of 2 tenants"),
    UNKNOWN("deduplication", PAIRS, "[]", "[],'warnings':['partial']", "not responded"),
    UNKNOWN("deduplication", PAIRS, "[]", "null", "no valid field"),
    UNKNOWN("deduplication", SELF_SCRAPES, "'3'", "'2'", "Only 2 of 3 processes"),
    FAILS("cluster-alarms", CLUSTER, "'alarms':[]", ALARM("of_a_later_version"),
          "later_version (1)"),
    FAILS("cluster-alarms", CLUSTER, B_RUNS, B_IS_DOWN, "b is down"),
    PASSES("cluster-alarms", CLUSTER, "'alarms':[]", ALARM("deleted_samples")),
    PASSES("cluster-alarms", CLUSTER, B_RUNS, "'zone-b','state':'removed','alive':false"),
    FAILS("disk-space", CLUSTER, "Bytes':500", "Bytes':99", "a has 9.9 % free"),
    FAILS("disk-space", CLUSTER, ":500", ":500,'diskFullAtMs':1800864000000", "full in 10 days"),
    UNKNOWN("disk-space", CLUSTER, B_RUNS, B_IS_DOWN, "their disks: b."),
    FAILS("memory", SETTINGS, "Percent':40", "Percent':93", "a (93 %)"),
    UNKNOWN("memory", CLUSTER, B_RUNS, B_IS_DOWN, "b is down"),
    UNKNOWN("memory", SETTINGS, "," PROCESS("c"), "", "c, of version 0.3.0, has not described"),
    UNKNOWN("memory", CLUSTER, MEMBER("c"), MEMBER("c") "," MEMBER("c"), "has not described"),
    PASSES("memory", CLUSTER, MEMBER("c"), MEMBER("c") ",{'lastSeenMsAgo':4000}"),
    FAILS("series-limit", SETTINGS, "Limit':1000", "Limit':0", "no limit"),
    FAILS("clocks", CLUSTER, "'alarms':[]", ALARM("wrong_clock"), "trouble"),
    FAILS("clocks", SETTINGS, "1800000000000", "1800000045000", "45s ahead"),
    FAILS("clocks", SETTINGS, "1800000000000", "1799999955000", "45s behind"),
    UNKNOWN("clocks", SETTINGS, "'machine':'", "'machine':'one','was':'", "no second clock"),
    FAILS("versions", CLUSTER, "'c','version':'0.3.0", "'c','version':'0.2.0", "c runs 0.2.0"),
    UNKNOWN("versions", CLUSTER, B_RUNS, B_IS_DOWN, "b is down"),
    FAILS("alerts", ALERTS, "pending", "firing", "firing: Slow."),
    FAILS("alerts", SETTINGS, "Alerts':true", "Alerts':false", "No process evaluates"),
    FAILS("alertmanager", NOTIFICATIONS, "'rulers':1", "'rulers':0", "No ruler"),
    FAILS("alertmanager", NOTIFICATIONS, "managers':2", "managers':0", "No Alertmanager"),
    FAILS("alertmanager", NOTIFICATIONS, "'failing':0", "'failing':1", "1 of 2"),
    FAILS("alertmanager", NOTIFICATIONS, "'dropping':0", "'dropping':1", "were dropped"),
    UNKNOWN("alertmanager", SILENCES, "'data'", "'error'", "No Alertmanager has responded"),
    FAILS("external-monitoring", SETTINGS, "'scrapedMsAgo':9000,", "", "scraped a, b, c."),
    FAILS("external-monitoring", SETTINGS, ":9000", ":400000", "scraped a, b, c."),
    FAILS("authentication", SETTINGS, "'users':true", "'users':false", "have no users"),
    FAILS("authentication", SETTINGS, "'https':true", "'https':false", "without HTTPS"),
    FAILS("authentication", SETTINGS, "'udpExposed':false", "'udpExposed':true", "UDP ports: a"),
    PASSES("authentication", SETTINGS, "true,'users':true", "false,'users':false"),
    FAILS("admin-api", SETTINGS, "true,'https':true,'adminOn':false",
          "false,'https':true,'adminOn':true", "a, b, c"),
    PASSES("admin-api", SETTINGS, "'adminOn':false", "'adminOn':true"),
    FAILS("cluster-ports", SETTINGS, "'rpcOpen':false", "'rpcOpen':true", "a, b, c"),
    FAILS("alerts", ALERTS, "pending','labels':{'alertname':'",
          "firing','labels':{'alertname':'\\u001b[2J\\n", "firing: ?[2J?Slow."),
};

static void test_checks__each_notices_its_problems(void **state)
{
    bool has_failed[CHECK_COUNT] = {false};

    (void)state;
    for (size_t i = 0; i < sizeof(examples) / sizeof(examples[0]); i++) {
        const struct example *example = &examples[i];
        struct responses responses;
        struct report report;

        make_healthy(&responses);
        edit(&responses, example->source, example->old, example->replacement);
        examine(&responses, &report);
        expect(&report, example->check, example->outcome, example->text);
        has_failed[index_of(example->check)] |= example->outcome == OUTCOME_FAILED;
    }
    for (int i = 0; i < CHECK_COUNT; i++)
        if (!has_failed[i] && !is_manual(tide__doctor_checks[i].name))
            fail_msg("no example fails %s", tide__doctor_checks[i].name);
}

static void test_checks__report_a_failure_although_a_process_is_silent(void **state)
{
    struct responses responses;
    struct report report;

    (void)state;
    make_healthy(&responses);
    edit(&responses, SOURCE_CLUSTER, B_RUNS, B_IS_DOWN);
    edit(&responses, SOURCE_SETTINGS, "'users':true", "'users':false");
    edit(&responses, SOURCE_GAUGES, "1799999000", "0");
    examine(&responses, &report);
    expect(&report, "authentication", OUTCOME_FAILED, "no users");
    /* The silent ingester may be the one that knows of a backup. */
    expect(&report, "backup", OUTCOME_UNCHECKED, "b is down");
}

static void test_checks__read_the_metrics_page_of_a_single_process(void **state)
{
    struct responses responses;
    struct report report;

    (void)state;
    make_healthy(&responses);
    set_body(&responses, SOURCE_CLUSTER, "{'data':null}");
    set_body(&responses, SOURCE_GAUGES,
             "# TYPE tide_disk_size_bytes gauge\ntide_disk_size_bytes 1e+11\n"
             "tide_disk_free_bytes 5e+09\ntide_disk_full_timestamp_seconds 0\n"
             "tide_ingester_blocks_missing NaN\ntide_ingester_retention_grace_samples 0");
    examine(&responses, &report);
    expect(&report, "replication", OUTCOME_FAILED, "single process");
    expect(&report, "machines", OUTCOME_NOT_APPLICABLE, "");
    expect(&report, "disk-space", OUTCOME_FAILED, "5.0 % free");
    expect(&report, "lost-blocks", OUTCOME_UNCHECKED, "tide_ingester_blocks_missing");
    expect(&report, "pending-deletion", OUTCOME_PASSED, "");
}

/* A check that reads a source without naming it in the table would pass on zeroes here, or crash.
 */
static void test_checks__pass_nothing_without_evidence(void **state)
{
    static const char *const bodies[] = {"",   "<html>",      "[]",
                                         "{}", "{'data':{}}", "{'data':{'result':7}}"};

    (void)state;
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        struct responses responses;
        struct report report;

        make_healthy(&responses);
        for (enum source source = 0; source < SOURCE_COUNT; source++)
            set_body(&responses, source, bodies[i]);
        examine(&responses, &report);
        for (int k = 0; k < CHECK_COUNT; k++)
            expect(&report, tide__doctor_checks[k].name, OUTCOME_UNCHECKED, ".");
    }
}

static void test_checks__name_the_reason_of_a_failed_request(void **state)
{
    (void)state;
    for (enum source source = 0; source < SOURCE_COUNT; source++) {
        struct responses responses;
        struct report report;
        int affected = 0;

        if (source == SOURCE_PROCESSES) /* It has no request of its own. */
            continue;
        make_healthy(&responses);
        tide_diag_set(&responses.of[source].failure, "Refused.");
        examine(&responses, &report);
        for (int i = 0; i < CHECK_COUNT; i++) {
            assert_int_not_equal(report.findings[i].outcome, OUTCOME_FAILED);
            affected += strstr(report.findings[i].seen.text, "Refused.") != NULL;
        }
        assert_true(affected > 0);
    }
}

/* Puts each of some hostile values in place of each value, which moves to an unknown key. */
static void test_checks__survive_any_value_in_any_field(void **state)
{
    static const char *const values[] = {"null", "-1", "1e308", "''", "'://'", "[]", "[{}]", "{}"};
    const long live_before = tide_test_mem_live();

    (void)state;
    for (enum source source = 0; source < SOURCE_COUNT; source++) {
        const char *text = healthy[source];

        for (const char *at = strstr(text, "':"); at != NULL; at = strstr(at + 1, "':")) {
            for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
                struct responses responses;
                struct report report;
                struct tide_buf out = {0};

                make_healthy(&responses);
                tide_buf_printf(&out, "%.*s':%s,'unknown%s%c", (int)(at - text), text, values[i],
                                at, '\0');
                set_body(&responses, source, (const char *)out.ptr);
                examine(&responses, &report);
                for (int k = 0; k < CHECK_COUNT; k++)
                    assert_true(report.findings[k].seen.text[0] != '\0');
                tide_buf_deinit(&out);
            }
        }
    }
    assert_int_equal(tide_test_mem_live(), live_before);
}

static void test_offenders__count_those_that_do_not_fit(void **state)
{
    struct offenders offenders = {0};
    char end[40];

    (void)state;
    for (int i = 0; i < 1000; i++)
        tide__offenders_add(&offenders, "ingester-%d", i);
    (void)snprintf(end, sizeof(end), "-%zu, and %zu more", offenders.listed_count - 1,
                   1000 - offenders.listed_count);
    assert_int_equal(offenders.count, 1000);
    assert_string_equal(offenders.text + strlen(offenders.text) - strlen(end), end);
}

static void test_report__exits_with_0_only_if_all_is_passed_or_accepted(void **state)
{
    struct responses responses;
    struct report report;
    struct tide_buf text = {0};

    (void)state;
    make_healthy(&responses);
    edit(&responses, SOURCE_SETTINGS, "172800000", "3600000");
    examine(&responses, &report);
    assert_int_equal(tide__doctor_report_exit_code(&report), EXIT_CHECKS_FAILED);
    report.is_accepted[index_of("deletion-delay")] = true;
    assert_int_equal(tide__doctor_report_exit_code(&report), EXIT_CHECKS_NOT_MADE);
    report.is_accepted[index_of("bucket-protection")] = true;
    report.is_accepted[index_of("recovery-drill")] = true;
    assert_int_equal(tide__doctor_report_exit_code(&report), 0);

    tide__doctor_report_text(&report, false, &text);
    tide_buf_byte(&text, '\0');
    assert_non_null(strstr((const char *)text.ptr,
                           "accepted: deletion-delay\n  Seen:   blocks.deletion_delay is 1h.\n"));
    assert_non_null(strstr((const char *)text.ptr, "0 unchecked, 3 accepted, 26 passed"));
    tide_buf_deinit(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_checks__pass_a_healthy_cluster_except_for_what_cannot_be_seen),
        cmocka_unit_test(test_checks__each_notices_its_problems),
        cmocka_unit_test(test_checks__report_a_failure_although_a_process_is_silent),
        cmocka_unit_test(test_checks__read_the_metrics_page_of_a_single_process),
        cmocka_unit_test(test_checks__pass_nothing_without_evidence),
        cmocka_unit_test(test_checks__name_the_reason_of_a_failed_request),
        cmocka_unit_test(test_checks__survive_any_value_in_any_field),
        cmocka_unit_test(test_offenders__count_those_that_do_not_fit),
        cmocka_unit_test(test_report__exits_with_0_only_if_all_is_passed_or_accepted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
