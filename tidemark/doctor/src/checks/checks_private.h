/* The checks. Each is a pure function of the facts, and a section of the production checklist. */
#ifndef TIDE_DOCTOR_CHECKS_PRIVATE_H
#define TIDE_DOCTOR_CHECKS_PRIVATE_H

#include "facts_private.h"

#define MINUTE_MS INT64_C(60000)
#define HOUR_MS (60 * MINUTE_MS)
#define DAY_MS (24 * HOUR_MS)

enum outcome {
    OUTCOME_UNCHECKED, /* It is first, so that a zeroed finding never counts as passed. */
    OUTCOME_FAILED,
    OUTCOME_PASSED,
    OUTCOME_NOT_APPLICABLE
};

struct finding {
    enum outcome outcome;
    struct tide_diag seen; /* What was seen, or why nothing could be, in whole sentences. */
};

struct check {
    const char *name; /* It is also the anchor in the checklist. */
    struct finding (*run)(const struct facts *facts);
    const char *advice; /* What to change if it fails. */
    unsigned sources;   /* The bits 1 << SOURCE_… of the facts that `run` reads. */
    /* Data is being lost, one ordinary event would lose or stop much, or strangers have access. */
    bool is_critical;
};

/* ---- table.c ---- */

#define CHECK_COUNT 29
extern const struct check tide__doctor_checks[CHECK_COUNT]; /* In the order of the checklist. */

/* Returns the index of the check with a name, or -1. */
int tide__doctor_check_index(struct tide_slice name);
/* Runs a check if its sources are there. The text of the finding is printable ASCII. */
struct finding tide__doctor_check_run(const struct check *check, const struct facts *facts);

/* ---- finding.c ---- */

struct finding tide__finding(enum outcome outcome, const char *format, ...) TIDE_PRINTF(2, 3);
#define PASSED(...) tide__finding(OUTCOME_PASSED, __VA_ARGS__)
#define FAILED(...) tide__finding(OUTCOME_FAILED, __VA_ARGS__)
#define UNCHECKED(...) tide__finding(OUTCOME_UNCHECKED, __VA_ARGS__)
#define NOT_APPLICABLE(...) tide__finding(OUTCOME_NOT_APPLICABLE, __VA_ARGS__)
/* Returns the finding of a check that needs a gauge which no process has. */
struct finding tide__finding_without_gauge(enum gauge gauge);

/* The things that fail a check. Start with a zeroed one. */
struct offenders {
    size_t count;
    size_t listed_count, listed_len; /* The first ones, which fit into the text. */
    char text[360];                  /* Such as "a, b, and 3 more". */
};
void tide__offenders_add(struct offenders *offenders, const char *format, ...) TIDE_PRINTF(2, 3);

/* A duration such as "2d3h". One of more than an hour is rounded down to minutes. */
struct duration_text {
    char text[65];
};
struct duration_text tide__duration_text(int64_t ms);

/* Returns the active alarm of a cluster with this name, or NULL. */
const struct alarm *tide__alarm_find(const struct facts *facts, const char *name);

/* ---- copies.c: how many copies there are, and what they have in common ---- */

struct finding tide__check_replication(const struct facts *facts);
struct finding tide__check_machines(const struct facts *facts);
struct finding tide__check_zones(const struct facts *facts);
struct finding tide__check_data_directory(const struct facts *facts);
struct finding tide__check_object_store(const struct facts *facts);
struct finding tide__check_backup(const struct facts *facts);
struct finding tide__check_backup_location(const struct facts *facts);
struct finding tide__check_bucket_protection(const struct facts *facts);
struct finding tide__check_recovery_drill(const struct facts *facts);

/* ---- losses.c: data that is not stored, is stored twice, or is deleted ---- */

struct finding tide__check_flushing(const struct facts *facts);
struct finding tide__check_recovery_point(const struct facts *facts);
struct finding tide__check_lost_blocks(const struct facts *facts);
struct finding tide__check_retention(const struct facts *facts);
struct finding tide__check_pending_deletion(const struct facts *facts);
struct finding tide__check_deletion_delay(const struct facts *facts);
struct finding tide__check_rejected_writes(const struct facts *facts);
struct finding tide__check_deduplication(const struct facts *facts);

/* ---- availability.c: what stops the service, and who would notice ---- */

struct finding tide__check_cluster_alarms(const struct facts *facts);
struct finding tide__check_disk_space(const struct facts *facts);
struct finding tide__check_memory(const struct facts *facts);
struct finding tide__check_series_limit(const struct facts *facts);
struct finding tide__check_clocks(const struct facts *facts);
struct finding tide__check_versions(const struct facts *facts);
struct finding tide__check_alerts(const struct facts *facts);
struct finding tide__check_alertmanager(const struct facts *facts);
struct finding tide__check_external_monitoring(const struct facts *facts);

/* ---- access.c: what strangers can do ---- */

struct finding tide__check_authentication(const struct facts *facts);
struct finding tide__check_admin_api(const struct facts *facts);
struct finding tide__check_cluster_ports(const struct facts *facts);

#endif
