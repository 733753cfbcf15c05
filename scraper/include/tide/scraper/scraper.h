/* The scraper runs the jobs of a Prometheus configuration, and writes their samples to the store.
 * The scrapers of a cluster share the targets. docs/how-to/scraping.md describes the behaviour.
 * Source: Prometheus 3.16 documentation, "Configuration", "Jobs and instances" and "Staleness". */
#ifndef TIDE_SCRAPER_SCRAPER_H
#define TIDE_SCRAPER_SCRAPER_H

#include "tide/cluster/broadcast.h"
#include "tide/codec/compression.h"
#include "tide/formats/scraped_write.h"
#include "tide/http/routes.h"
#include "tide/model/source.h"

/* The jobs of a prometheus.yml. The ruler reads rule_files and alerting from the same file. */
struct tide_scrape_config;

/* Reads a file, and its scrape_config_files. path may be NULL: there are no jobs.
 * Errors with diag, which has file, line and column: TIDE_ERR_INVALID; those of tide_file_read().
 */
TIDE_CHECK_RESULT enum tide_err tide_scrape_config_load(const char *path,
                                                        bool store_external_labels,
                                                        struct tide_scrape_config **out,
                                                        struct tide_diag *diag);
/* What applies to jobs whose author is not the operator of this process. */
struct tide_scrape_restrictions {
    /* The jobs of an owner get a fair share of the scraper's memory and of the tenant's rate.
     * Empty: they have none. */
    struct tide_slice owner;
    int64_t interval_ms_min; /* Shorter intervals are raised to it, also those from relabeling. */
};
/* Reads the text of such a file. It cannot include others. The restrictions are copied. Errors with
 * diag, which has line and column: TIDE_ERR_INVALID. Without: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_scrape_config_parse(struct tide_slice text, struct tide_scrape_restrictions restrictions,
                         struct tide_scrape_config **out, struct tide_diag *diag);
/* Returns the configuration, which has one more reference. */
struct tide_scrape_config *tide_scrape_config_ref(struct tide_scrape_config *config);
void tide_scrape_config_unref(struct tide_scrape_config *config); /* NULL is allowed. */
size_t tide_scrape_config_job_count(const struct tide_scrape_config *config);
/* Returns global.scrape_interval, or its default. */
int64_t tide_scrape_config_interval_ms(const struct tide_scrape_config *config);
/* Reads a size as body_size_limit has it, such as "10MB" or "0". Returns false if it is none. */
bool tide_scrape_size_parse(struct tide_slice text, uint64_t *out_bytes);

struct tide_scraper;

/* Pointers are borrowed until free. */
struct tide_scraper_options {
    struct tide_slice tenant;
    struct tide_scraped_sink sink;
    const struct tide_source *source; /* The heads. They say which series need stale markers. */
    struct tide_cluster_view *view;   /* NULL: there is no cluster. */
    /* Returns the tenant of a request. Errors: TIDE_ERR_INVALID with diag. */
    enum tide_err (*tenant_of)(const struct tide_http_exchange *x, struct tide_slice *out,
                               struct tide_diag *diag);
    int64_t sample_age_ms_max; /* Samples whose own timestamp is older are dropped. 0: none are. */
    /* The limit for parsing one response. All that are not parsed yet may take a quarter of it. */
    size_t scrape_bytes_max;
    size_t target_bytes_max; /* The limit for the targets of all jobs that have an owner. */
    uint32_t threads;        /* They parse responses. At least 2. */
    /* The limit for the queue. */
    size_t buffer_bytes_max;
    /* The folder for samples that have to wait. It is created when it is needed, and no other
     * process may use it. NULL: they stay in memory. */
    const char *queue_dir;
    uint64_t disk_bytes_max;      /* The limit for its files. 0: no new ones are written. */
    uint64_t disk_free_bytes_min; /* They leave so much of the file system free. */
    uint64_t identity_seed;       /* That of the store. Files for another store are not sent. */
};

/* Makes a scraper without jobs and threads, which only serves the API. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_scraper_new(const struct tide_scraper_options *options,
                                                 struct tide_scraper **out);
/* Continues with the jobs of these configurations, of which it takes references. Of two jobs with
 * the same name, the first one counts. Targets that stay keep their schedule and their series, and
 * a configuration that was applied before costs no work for its targets.
 * Errors: TIDE_ERR_NO_MEMORY. Threads: one at a time, also with stop. */
TIDE_CHECK_RESULT enum tide_err tide_scraper_apply(struct tide_scraper *scraper,
                                                   struct tide_scrape_config *const *configs,
                                                   size_t count);
/* Hands the targets over to other scrapers, and writes what is queued. Takes some seconds at most,
 * and writes no stale markers. NULL is allowed. */
void tide_scraper_stop(struct tide_scraper *scraper);
/* Waits for the writes that are running, and leaves the other samples on the disk. NULL is allowed.
 */
void tide_scraper_free(struct tide_scraper *scraper);

/* Adds the routes of Prometheus' targets API. */
void tide_scraper_routes(struct tide_scraper *scraper, struct tide_http_routes *routes);
/* Handles a broadcast. Returns false if it is not for scrapers. Threads: any. */
bool tide_scraper_respond(struct tide_scraper *scraper, const struct tide_cluster_request *request,
                          struct tide_buf *out);

#endif
