/* Creates the scraper of a process, and gives it the jobs of the file and of the operator. A
 * querier has a scraper without jobs and an operator without watches, for their APIs. */
#include "process.h"

#include "tide/base/assert.h"

#include <stdio.h>

/* The targets of the Operator may take this part of the memory. A usual one has less than 1 KiB. */
#define TARGET_MEMORY_PART 16
#define CONFIG_BYTES sizeof(struct tide_scrape_config *)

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
        .sample_age_ms_max = c->scraper_sample_age_ms_max,
        .scrape_bytes_max = c->scraper_scrape_bytes_max,
        .target_bytes_max = c->memory_bytes_max / TARGET_MEMORY_PART,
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

/* ---- Jobs ---- */

static struct tide_scrape_config **configs_of(const struct tide_buf *list)
{
    return (struct tide_scrape_config **)(void *)list->ptr;
}

static void release_configs(struct tide_buf *list)
{
    for (size_t i = 0; i < list->len / CONFIG_BYTES; i++)
        tide_scrape_config_unref(configs_of(list)[i]);
    tide_buf_deinit(list);
}

/* Gives the scraper these jobs, which may be those that it has. The file comes first, so that no
 * object can replace one of its jobs. */
static enum tide_err apply_locked(struct process *process, struct tide_scrape_config *file,
                                  struct tide_scrape_config *const *objects, size_t object_count)
{
    struct tide_buf list = {0};

    tide_buf_add(&list, &file, CONFIG_BYTES);
    tide_buf_add(&list, objects, object_count * CONFIG_BYTES);
    if (list.failed) {
        tide_buf_deinit(&list);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i <= object_count; i++)
        tide_scrape_config_ref(configs_of(&list)[i]);
    release_configs(&process->job_configs);
    process->job_configs = list;
    return tide_scraper_apply(process->scraper, configs_of(&list), object_count + 1);
}

enum tide_err process_apply_file_jobs_locked(struct process *process,
                                             struct tide_scrape_config *jobs)
{
    const size_t count = process->job_configs.len / CONFIG_BYTES;

    atomic_store(&process->scrape_interval_ms, tide_scrape_config_interval_ms(jobs));
    if (count == 0)
        return apply_locked(process, jobs, NULL, 0);
    return apply_locked(process, jobs, configs_of(&process->job_configs) + 1, count - 1);
}

/* Implements tide_operator_options.apply_jobs. */
static enum tide_err apply_object_jobs(void *context, struct tide_scrape_config *const *configs,
                                       size_t count)
{
    struct process *process = context;
    enum tide_err err;

    pthread_mutex_lock(&process->reload_lock);
    TIDE_ASSERT(process->job_configs.len > 0); /* The operator starts after the file is applied. */
    err = apply_locked(process, configs_of(&process->job_configs)[0], configs, count);
    pthread_mutex_unlock(&process->reload_lock);
    return err;
}

/* ---- The operator ---- */

enum tide_err process_load_operator(struct process *process, struct tide_diag *diag)
{
    const struct tide_config *c = process->config;

    if (c->operator_config_file == NULL ||
        (c->roles & (TIDE_CONFIG_ROLE_SCRAPER | TIDE_CONFIG_ROLE_RULER)) == 0)
        return TIDE_OK;
    return tide_operator_settings_load(c->operator_config_file, &process->operator_settings, diag);
}

enum tide_err process_make_operator(struct process *process)
{
    const struct tide_config *c = process->config;
    char cache_path[4200];
    const struct tide_operator_options options = {
        .settings = process->operator_settings,
        .tenant = tide_slice_str(c->scraper_tenant),
        .apply_jobs = (c->roles & TIDE_CONFIG_ROLE_SCRAPER) != 0 ? apply_object_jobs : NULL,
        .context = process,
        .cache_path = cache_path,
        .ruler = (c->roles & TIDE_CONFIG_ROLE_RULER) != 0 ? process->ruler : NULL,
        .view = process->member == NULL ? NULL : member_view(process->member),
        .tenant_of = tide_tenants_of};

    if (process->scraper == NULL && process->ruler == NULL)
        return TIDE_OK;
    (void)snprintf(cache_path, sizeof(cache_path), "%s/operator-objects", c->data_dir);
    return tide_operator_new(&options, &process->prometheus_operator);
}

void process_free_scraper(struct process *process)
{
    tide_operator_free(process->prometheus_operator);
    tide_operator_settings_free(process->operator_settings);
    tide_scraper_free(process->scraper);
    release_configs(&process->job_configs);
}
