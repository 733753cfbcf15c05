/* Creates the scraper of a process. A querier has one without jobs, for the API. */
#include "process.h"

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
        .write = tide_distributor_write_scraped,
        .context = process->writer,
        .source = process->source,
        .view = process->member == NULL ? NULL : member_view(process->member),
        .tenant_of = tide_tenants_of,
        .threads = c->query_threads < 2 ? 2 : c->query_threads,
        .buffer_bytes_max = c->scraper_buffer_bytes};

    return tide_scraper_new(&options, &process->scraper);
}
