/* Creates the scraper of a process. A querier has one without jobs, for the API. */
#include "process.h"

#include <stdio.h>

enum tide_err process_load_jobs(const struct tide_config *c, struct tide_scrape_config **out,
                                struct tide_diag *diag)
{
    const char *path = (c->roles & TIDE_CONFIG_ROLE_SCRAPER) != 0 ? c->ruler.prometheus_path : NULL;

    return tide_scrape_config_load(path, c->scraper_stores_external_labels, out, diag);
}

enum tide_err process_make_scraper(struct process *process)
{
    const struct tide_config *c = process->config;
    const struct tide_scraper_options options = {
        .tenant = tide_slice_str(c->scraper_tenant),
        .sink = tide_distributor_scraped_sink(process->writer),
        .source = process->source,
        .view = process->member == NULL ? NULL : member_view(process->member),
        .tenant_of = tide_tenants_of,
        .threads = c->query_threads < 2 ? 2 : c->query_threads,
        .buffer_bytes_max = c->scraper_buffer_bytes,
        .queue_dir = (c->roles & TIDE_CONFIG_ROLE_SCRAPER) != 0 ? process->scrape_queue_dir : NULL,
        .disk_bytes_max = c->scraper_disk_bytes,
        /* An ingester on the same disk must still take the writes that empty the queue. */
        .disk_free_bytes_min = 2 * c->disk_free_bytes_min,
        .identity_seed = process->identity_seed};

    (void)snprintf(process->scrape_queue_dir, sizeof(process->scrape_queue_dir), "%s/scrape-queue",
                   c->data_dir);
    return tide_scraper_new(&options, &process->scraper);
}
