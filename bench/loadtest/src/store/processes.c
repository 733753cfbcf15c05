#define _XOPEN_SOURCE 700 /* nftw() */

#include "processes_private.h"

#include "tide/base/cond.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/command/api.h"

#include <ftw.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* /proc is cheap enough to see the peak before a process is killed. */
#define READ_PROC_MS 100
#define READ_METRICS_MS 1000

struct process {
    struct tide_slice role;
    long pid; /* 0: its metrics are read from the API. */
    struct tide_api api;
    const char *path;
    const char *data_dir;

    /* The last reading, and the first one since tide__processes_mark(). */
    double cpu_s, cpu_s_before;
    int64_t read_ns, read_ns_before;
    double rss_bytes, rss_bytes_max;
    double memory_bytes, memory_bytes_max; /* The maximum is that since tide__processes_read(). */
    bool has_ended;
};

struct processes {
    struct process items[TIDE_OPTION_TEXTS_MAX];
    size_t count;
    pthread_t thread;
    bool started, reads_metrics;

    pthread_mutex_t lock; /* Guards the figures of all items, and stop. Not held during I/O. */
    pthread_cond_t changed;
    bool stop;
    int64_t mark_ns;
};

/* ---- Figures of one process ---- */

/* Reads the beginning of a file; "" if that fails. */
static void read_text(const char *path, char text[1024])
{
    FILE *file = fopen(path, "r");

    text[file == NULL ? 0 : fread(text, 1, 1023, file)] = '\0';
    if (file != NULL)
        (void)fclose(file);
}

/* Returns false if the process has ended. */
static bool read_proc(long pid, double *cpu_s, double *rss_bytes, double *mapped_bytes)
{
    char path[64], text[1024];
    unsigned long user, system, pages, mapped;
    const char *fields;

    (void)snprintf(path, sizeof(path), "/proc/%ld/statm", pid);
    read_text(path, text);
    if (sscanf(text, "%*u %lu %lu", &pages, &mapped) != 2 || pages == 0)
        return false;
    (void)snprintf(path, sizeof(path), "/proc/%ld/stat", pid);
    read_text(path, text);
    fields = strrchr(text, ')'); /* The name of the program may have blanks. */
    if (fields == NULL || sscanf(fields + 1, " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu",
                                 &user, &system) != 2)
        return false;
    *cpu_s = (double)(user + system) / (double)sysconf(_SC_CLK_TCK);
    *rss_bytes = (double)pages * (double)sysconf(_SC_PAGESIZE);
    *mapped_bytes = (double)mapped * (double)sysconf(_SC_PAGESIZE);
    return true;
}

static void read_process(struct processes *all, struct process *p)
{
    double cpu_s = NAN;
    double rss_bytes = NAN, mapped_bytes = 0;
    bool is_alive = true;

    if (p->pid > 0) {
        is_alive = read_proc(p->pid, &cpu_s, &rss_bytes, &mapped_bytes);
    } else if (tide_api_get(&p->api, p->path, NULL) == TIDE_OK && p->api.answer.ptr != NULL) {
        cpu_s = tide_api_metric(&p->api, "process_cpu_seconds_total");
        rss_bytes = tide_api_metric(&p->api, "process_resident_memory_bytes");
    }
    pthread_mutex_lock(&all->lock);
    p->has_ended = p->has_ended || !is_alive;
    if (!isnan(cpu_s)) {
        p->cpu_s = cpu_s;
        p->read_ns = tide_clock_mono_ns();
        if (isnan(p->cpu_s_before)) {
            p->cpu_s_before = cpu_s;
            p->read_ns_before = p->read_ns;
        }
    }
    if (!isnan(rss_bytes)) {
        p->memory_bytes = rss_bytes - mapped_bytes;
        p->memory_bytes_max = fmax(p->memory_bytes_max, p->memory_bytes);
        p->rss_bytes = rss_bytes;
        p->rss_bytes_max = fmax(p->rss_bytes_max, rss_bytes);
    }
    pthread_mutex_unlock(&all->lock);
}

static void *work(void *context)
{
    struct processes *all = context;
    bool stop = false;

    while (!stop) {
        for (size_t i = 0; i < all->count; i++)
            read_process(all, &all->items[i]);
        pthread_mutex_lock(&all->lock);
        if (!all->stop)
            (void)tide_cond_wait_ms(&all->changed, &all->lock,
                                    all->reads_metrics ? READ_METRICS_MS : READ_PROC_MS);
        stop = all->stop;
        pthread_mutex_unlock(&all->lock);
    }
    return NULL;
}

/* ---- The list ---- */

/* Splits "ROLE=VALUE". */
static const char *split(const char *text, struct tide_slice *role)
{
    const char *equals = strchr(text, '=');

    *role = TIDE_SLICE("all");
    if (equals == NULL || strncmp(text, "http", 4) == 0 || text[0] == '/')
        return text;
    *role = (struct tide_slice){(const uint8_t *)text, (size_t)(equals - text)};
    return equals + 1;
}

static enum tide_err add_process(struct processes *all, const char *source,
                                 const struct tide_client_options *client, struct tide_diag *diag)
{
    struct process *p = &all->items[all->count];
    struct tide_client_options page = *client;
    char text[1024];
    int64_t pid;

    page.url = split(source, &p->role);
    page.retry_for_ms = 0;
    p->path = "";
    p->cpu_s = p->cpu_s_before = p->rss_bytes = p->rss_bytes_max = NAN;
    p->memory_bytes = p->memory_bytes_max = NAN;
    all->count++;
    if (strstr(page.url, "://") != NULL) {
        all->reads_metrics = true;
        return tide_api_open(&page, "", &p->api, diag);
    }
    if (!tide_number_parse_i64(tide_slice_str(page.url), &pid)) {
        read_text(page.url, text);
        pid = strtol(text, NULL, 10);
    }
    p->pid = (long)pid;
    (void)snprintf(text, sizeof(text), "/proc/%ld", p->pid);
    return access(text, F_OK) == 0
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_INVALID, "--process: %s names no running process",
                               page.url);
}

static enum tide_err add_data_dir(struct processes *all, const char *text, struct tide_diag *diag)
{
    struct tide_slice role;
    const char *dir = split(text, &role);

    if (access(dir, R_OK) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--data-dir: cannot read %s", dir);
    for (size_t i = 0; i < all->count; i++)
        if (tide_slice_eq(all->items[i].role, role)) {
            all->items[i].data_dir = dir;
            return TIDE_OK;
        }
    return tide_diag_err(diag, TIDE_ERR_INVALID, "--data-dir: no --process has the role %.*s",
                         TIDE_SLICE_ARGS(role));
}

enum tide_err tide__processes_new(const struct tide_option_texts *sources,
                                  const struct tide_option_texts *data_dirs,
                                  const struct tide_client_options *client, struct processes **out,
                                  struct tide_diag *diag)
{
    struct processes *all = tide_mem_new(sizeof(*all));
    enum tide_err err = TIDE_OK;

    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&all->lock, NULL);
    tide_cond_init(&all->changed);
    if (sources->count == 0) {
        err = add_process(all, client->url, client, diag);
        all->items[0].path = "/metrics";
    }
    for (size_t i = 0; err == TIDE_OK && i < sources->count; i++)
        err = add_process(all, sources->items[i], client, diag);
    for (size_t i = 0; err == TIDE_OK && i < data_dirs->count; i++)
        err = add_data_dir(all, data_dirs->items[i], diag);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < all->count; i++)
            read_process(all, &all->items[i]);
        all->started = pthread_create(&all->thread, NULL, work, all) == 0;
        err = all->started ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    }
    if (err == TIDE_OK)
        *out = all;
    else
        tide__processes_free(all);
    return err;
}

void tide__processes_free(struct processes *all)
{
    if (all == NULL)
        return;
    if (all->started) {
        pthread_mutex_lock(&all->lock);
        all->stop = true;
        pthread_cond_broadcast(&all->changed);
        pthread_mutex_unlock(&all->lock);
        pthread_join(all->thread, NULL);
    }
    for (size_t i = 0; i < all->count; i++)
        tide_api_close(&all->items[i].api);
    pthread_cond_destroy(&all->changed);
    pthread_mutex_destroy(&all->lock);
    tide_mem_free(all);
}

void tide__processes_mark(struct processes *all)
{
    pthread_mutex_lock(&all->lock);
    all->mark_ns = tide_clock_mono_ns();
    for (size_t i = 0; i < all->count; i++) {
        all->items[i].cpu_s_before = all->items[i].cpu_s;
        all->items[i].read_ns_before = all->items[i].read_ns;
        all->items[i].rss_bytes_max = all->items[i].rss_bytes;
    }
    pthread_mutex_unlock(&all->lock);
}

/* Returns the processor time since tide__processes_mark(). The readings are up to a second older
 * than both ends of it, so this is their rate. */
static double cpu_since_mark(const struct processes *all, const struct process *p)
{
    const double seconds = (double)(tide_clock_mono_ns() - all->mark_ns) / 1e9;

    if (p->read_ns == p->read_ns_before)
        return NAN;
    return (p->cpu_s - p->cpu_s_before) / ((double)(p->read_ns - p->read_ns_before) / 1e9) *
           seconds;
}

struct processes_sum tide__processes_sum(struct processes *all)
{
    struct processes_sum sum = {0};

    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->count; i++) {
        const struct process *p = &all->items[i];

        sum.cpu_s += cpu_since_mark(all, p);
        sum.rss_bytes += p->rss_bytes;
        sum.rss_bytes_max += p->rss_bytes_max;
    }
    pthread_mutex_unlock(&all->lock);
    return sum;
}

struct processes_reading tide__processes_read(struct processes *all)
{
    struct processes_reading sum = {0};

    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->count; i++) {
        struct process *p = &all->items[i];

        sum.cpu_s += p->cpu_s;
        sum.memory_bytes += p->memory_bytes_max;
        sum.has_ended = sum.has_ended || p->has_ended;
        p->memory_bytes_max = p->memory_bytes;
    }
    pthread_mutex_unlock(&all->lock);
    return sum;
}

/* Static, because nftw() has no context. Only tide__processes_json() uses it, on one thread. */
static double disk_bytes;

static int add_file(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)path, (void)ftw;
    if (type == FTW_F)
        disk_bytes += (double)status->st_blocks * 512;
    return 0;
}

static void put_number(json_t *to, const char *key, double value)
{
    if (!isnan(value))
        json_object_set_new(to, key, json_real(round(value * 1000) / 1000));
}

json_t *tide__processes_json(struct processes *all)
{
    json_t *list = json_array();

    for (size_t i = 0; i < all->count; i++) {
        const struct process *p = &all->items[i];
        json_t *item = json_object();

        pthread_mutex_lock(&all->lock);
        json_object_set_new(item, "role", json_stringn((const char *)p->role.ptr, p->role.len));
        put_number(item, "cpu_s", cpu_since_mark(all, p));
        put_number(item, "rss_bytes_max", p->rss_bytes_max);
        pthread_mutex_unlock(&all->lock);
        if (p->data_dir != NULL) {
            disk_bytes = 0;
            if (nftw(p->data_dir, add_file, 16, FTW_PHYS) == 0)
                put_number(item, "disk_bytes", disk_bytes);
        }
        json_array_append_new(list, item);
    }
    return list;
}
