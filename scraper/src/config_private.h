/* The jobs of a configuration. Nothing changes after it is read. */
#ifndef TIDE_SCRAPER_CONFIG_PRIVATE_H
#define TIDE_SCRAPER_CONFIG_PRIVATE_H

#include "tide/scraper/scraper.h"

#include "tide/base/map.h"
#include "tide/discovery/discovery.h"
#include "tide/formats/exposition.h"
#include "tide/http/client_config.h"
#include "tide/relabel/relabel.h"

struct tide__scrape_protocol {
    const char *name;
    const char *media_type, *parameters;
    enum tide_exposition_syntax syntax; /* Protobuf is converted to TIDE_EXPOSITION_LENIENT. */
    bool has_escaping;
};
#define TIDE__SCRAPE_PROTOCOLS 5
/* In the default order of preference. The first is protobuf. */
extern const struct tide__scrape_protocol tide__scrape_protocols[TIDE__SCRAPE_PROTOCOLS];

/* The settings that relabeling can change for each target. */
struct tide__scrape_settings {
    int64_t interval_ms, timeout_ms;
    bool native_histograms, always_classic, convert_classic;
};

struct tide__param {
    struct tide_slice name;
    struct tide_yaml_strings values;
};

struct tide__job {
    struct tide_map_node node; /* By name. */
    struct tide_scrape_config *config;
    uint64_t fingerprint; /* This hashes its YAML and `global`. It is the same on all machines. */
    struct tide_slice name, scheme, path;
    struct tide_scrape_restrictions restrictions;
    struct tide__param *params;
    size_t param_count;
    struct tide_sd_configs discovery;
    struct tide_relabel *relabel, *metric_relabel; /* NULL: none. */
    struct tide_relabel_rule *relabel_rules;
    size_t relabel_rule_count;

    struct tide_http_client_config http;
    const char *accept;                           /* The header. */
    const struct tide__scrape_protocol *fallback; /* NULL: none. */
    struct tide_labels external_labels;           /* Empty unless they are stored. */
    struct tide__scrape_settings settings;
    bool honor_labels, honor_timestamps, track_timestamps_staleness;
    bool enable_compression, extra_metrics, has_legacy_names;

    /* 0: no limit. */
    uint64_t body_bytes_max;
    uint32_t samples_max, targets_max, dropped_targets_max, buckets_max;
    uint32_t labels_max, label_name_bytes_max, label_value_bytes_max;
    int32_t schema_max;
};

struct tide_scrape_config {
    atomic_uint refs;
    struct tide_arena *arena;
    struct tide_map jobs;
    int64_t interval_ms; /* That of the section `global`. */
};

/* Returns the job, after taking a reference to its configuration. */
const struct tide__job *tide__job_ref(const struct tide__job *job);
void tide__job_unref(const struct tide__job *job); /* NULL is allowed. */

#endif
