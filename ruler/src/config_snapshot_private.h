/* Settings and rule files that belong together. They never change. */
#ifndef TIDE_RULER_CONFIG_SNAPSHOT_PRIVATE_H
#define TIDE_RULER_CONFIG_SNAPSHOT_PRIVATE_H

#include "alertmanager_config_private.h"
#include "files/rule_set_private.h"

#include "tide/ruler/ruler.h"

#include <stdatomic.h>

/* The longest delay that shards can measure. */
#define TIDE__INGESTION_WAIT_MS_MAX ((int64_t)63 * TIDE_DELAY_MS)

struct tide_ruler_settings {
    atomic_uint uses;
    struct tide_arena *arena; /* Owns all texts. */
    bool given;               /* The configuration has a section `ruler`. */
    bool tenant_federation;   /* Managed groups may read other tenants. */
    struct tide_slice tenant;
    struct tide_yaml_strings rule_files;  /* Patterns of paths. */
    struct tide_yaml_strings logql_files; /* The same for rule files whose expressions are LogQL. */
    struct tide_yaml_strings slo_files;   /* The same for SLO files. */
    struct tide_yaml_strings prometheus_files; /* The rule_files of a prometheus.yml. */
    struct tide__alertmanager_configs alertmanagers;
    int64_t interval_ms;
    int64_t offset_ms;
    int64_t resend_ms;
    int64_t wait_ms; /* Longest time to wait for samples; up to TIDE__INGESTION_WAIT_MS_MAX. */
    int64_t scraper_wait_ms;    /* Longest time to wait for scrapers that are behind. */
    int64_t backfill_window_ms; /* How far back a new objective is backfilled. */
    int64_t grace_ms;           /* Longest time that alerts wait for senders after an outage. */
    struct tide_labels external_labels;
    struct tide_slice external_url; /* Without a slash at its end. */
    struct tide_relabel *relabel;   /* For alerts; NULL: none. */
};

/* Returns the settings with one more user, each of whom calls tide_ruler_settings_free(). */
struct tide_ruler_settings *tide__settings_ref(struct tide_ruler_settings *settings);
/* Reads the rule files into a message, without parsing them. Their texts are in arena. Errors with
 * diag: those of tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide__rule_files_gather(const struct tide_ruler_settings *settings,
                                                        struct tide_arena *arena, Ruler__Files *out,
                                                        struct tide_diag *diag);
/* Logs a warning for each pattern of rule files that matches none. */
void tide__rule_files_warn_unmatched(const struct tide_ruler_settings *settings);
/* Reads all files that the settings name. *out has been zeroed, and is freed in the same way. */
TIDE_CHECK_RESULT enum tide_err tide__rules_load(const struct tide_ruler_settings *settings,
                                                 struct tide__rule_set *out,
                                                 struct tide_diag *diag);

#endif
