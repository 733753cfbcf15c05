#include "run.h"

#include "config_reload.h"
#include "memory_hint.h"
#include "memory_management.h"
#include "process.h"
#include "systemd.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"
#include "tide/tracing/trace.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* How long requests in flight may take to end after SIGTERM. */
#define DRAIN_MS 15000
/* How long a start may take to end after SIGTERM. */
#define START_MS 3000
/* timeout(1) sends a signal to the process and one more to its group. A signal that comes so soon
 * after the first one is a repetition. */
#define REPEAT_MS 200
/* How long the last log lines may take to be read when the process ends, and when it ends at once.
 */
#define FLUSH_MS 2000
#define SECOND_SIGNAL_FLUSH_MS 200

/* ---- Signals ---- */

/* Static: read by a thread that is never joined. */
static struct {
    sigset_t set;
    _Atomic bool stop;
    _Atomic bool started; /* The start has ended, perhaps with an error. From now on the main thread
                             notices stop. */
    pthread_mutex_t lock; /* Guards reload, and stop for threads that wait. */
    pthread_cond_t came;
    bool reload;
} signals = {.lock = PTHREAD_MUTEX_INITIALIZER, .came = PTHREAD_COND_INITIALIZER};

/* Returns the next signal that requests a stop. SIGHUP makes the main thread reload. */
static int await_stop_signal(void)
{
    int signal_number;

    while (sigwait(&signals.set, &signal_number) == 0 && signal_number == SIGHUP) {
        pthread_mutex_lock(&signals.lock);
        signals.reload = true;
        pthread_cond_signal(&signals.came);
        pthread_mutex_unlock(&signals.lock);
    }
    return signal_number;
}

static void ignore_repeated_signals(void)
{
    const struct timespec pause = {0, REPEAT_MS * 1000000L}, none = {0, 0};
    sigset_t stops;

    sigemptyset(&stops);
    sigaddset(&stops, SIGTERM);
    sigaddset(&stops, SIGINT);
    nanosleep(&pause, NULL);
    while (sigtimedwait(&stops, NULL, &none) > 0)
        continue;
}

/* Returns when the start is over or a second signal has come. A start may take minutes, for a long
 * log or while memory is short, and does not notice signals. So the process exits if the start is
 * not over after START_MS. */
static void await_start(void)
{
    const int64_t end_ms = tide_clock_mono_ms() + START_MS;
    sigset_t came;

    do {
        const struct timespec pause = {0, 20 * 1000000L};

        if (atomic_load(&signals.started))
            return;
        sigpending(&came);
        if (sigismember(&came, SIGTERM) == 1 || sigismember(&came, SIGINT) == 1)
            return;
        nanosleep(&pause, NULL);
    } while (tide_clock_mono_ms() < end_ms);
    tide_log(TIDE_LOG_INFO, "tidemark", "stopped", "reason=%s", "received a signal during startup");
    tide_log_flush(SECOND_SIGNAL_FLUSH_MS);
    _exit(0);
}

/* The first signal stops. After a second one the process ends at once, since the operator does not
 * want to wait: what was acknowledged is on disk. */
static void *signals_main(void *context)
{
    int signal_number;

    tide_mem_thread_init();
    signal_number = await_stop_signal();
    tide_log(TIDE_LOG_INFO, "tidemark", "draining", "signal=%d", signal_number);
    pthread_mutex_lock(&signals.lock);
    atomic_store(&signals.stop, true);
    pthread_cond_signal(&signals.came);
    pthread_mutex_unlock(&signals.lock);

    ignore_repeated_signals();
    await_start();
    signal_number = await_stop_signal();
    tide_log(TIDE_LOG_WARN, "tidemark", "second signal, exiting immediately", "signal=%d",
             signal_number);
    tide_log_flush(SECOND_SIGNAL_FLUSH_MS);
    _exit(1);
    return context;
}

static enum tide_err signals_start(void)
{
    pthread_t thread;

    /* All threads inherit the mask: the signals come to sigwait() only. */
    sigemptyset(&signals.set);
    sigaddset(&signals.set, SIGTERM);
    sigaddset(&signals.set, SIGINT);
    sigaddset(&signals.set, SIGHUP);
    pthread_sigmask(SIG_BLOCK, &signals.set, NULL);
    signal(SIGPIPE, SIG_IGN);
    if (pthread_create(&thread, NULL, signals_main, NULL) != 0)
        return TIDE_ERR_NO_MEMORY;
    pthread_detach(thread);
    return TIDE_OK;
}

/* Reloads the configuration on each request, until the process is to stop. */
static void serve_signals(struct process *process)
{
    pthread_mutex_lock(&signals.lock);
    while (!atomic_load(&signals.stop)) {
        struct tide_diag diag = {{0}};

        if (!signals.reload) {
            pthread_cond_wait(&signals.came, &signals.lock);
            continue;
        }
        signals.reload = false;
        pthread_mutex_unlock(&signals.lock);
        (void)!process_reload(process, &diag); /* It has logged why it failed. */
        pthread_mutex_lock(&signals.lock);
    }
    pthread_mutex_unlock(&signals.lock);
}

/* ---- The process ---- */

struct grace {
    struct tide_objects *objects;
    int64_t end_ms;
};

/* Cancels what waits for the block store when the grace is over. */
static int64_t grace_tick(void *context)
{
    const struct grace *grace = context;
    const int64_t left_ms = grace->end_ms - tide_clock_mono_ms();

    if (left_ms > 0)
        return left_ms;
    tide_objects_cancel(grace->objects);
    return TIDE_WORKER_IDLE;
}

/* The server waits for all of its calls, and some of them may wait for a store that never
 * responds. */
static void stop_server(struct process *process)
{
    struct grace grace = {cluster_settings_objects(process->cluster_settings),
                          tide_clock_mono_ms() + DRAIN_MS};
    struct tide_worker *worker;

    (void)!tide_worker_new(grace_tick, &grace, 1, &worker);
    tide_http_server_stop(process->server, DRAIN_MS);
    if (process->ingester != NULL) /* Its disk may never be used again. */
        tide_ingester_archive_now(process->ingester);
    tide_worker_free(worker);
}

static void stop_all(struct process *process)
{
    memory_hint_stop();
    tide_operator_stop(process->prometheus_operator);
    tide_ruler_stop(process->ruler);
    tide_admin_stop(process->admin);
    if (process->server != NULL) {
        process_status_fanout_stop(process);
        stop_server(process);
    }
    tide_jaeger_agent_free(process->jaeger_agent);
    member_end_writes(process->member);
    process_span_metrics_stop(process);
    tide_tracing_stop();
    tide_scraper_watch_free(process->scraper_watch);
    process_free_scraper(process);
    if (process->writer != process->distributor)
        tide_distributor_free(process->writer);
    tide_distributor_free(process->own_spans);
    tide_self_scrape_free(process->own_metrics);
    tide_auth_close(process->auth);
    if (process->cluster_settings !=
        NULL) /* Calls that wait for an unreachable store would delay the stop. */
        tide_objects_cancel(cluster_settings_objects(process->cluster_settings));
    tide_backup_schedule_free(process->backup_schedule);
    tide_querier_free(process->querier);
    tide_backup_api_free(process->backup);
    tide_ruler_free(process->ruler);
    tide_traces_engine_free(process->traces_engine);
    tide_logs_engine_free(process->logs_engine);
    tide_engine_free(process->engine);
    tide_kv_failover_free(process->kv_failover);
    tide_metric_usage_free(process->usage);
    tide_admin_free(process->admin);
    tide_storage_free(process->storage);
    tide_distributor_free(process->distributor);
    process_owners_stop(process);
    process_usage_stop(process);
    member_close(process->member);
    tide_ingester_close(process->ingester);
    cluster_settings_free(process->cluster_settings);
    if (process->memory_watched)
        memory_watch_stop();
    if (process->lock >= 0)
        tide_file_unlock(process->lock);
}

enum tide_err run(const struct tide_config_flags *flags, const struct tide_config *config,
                  const struct run_companion *companion, struct tide_diag *diag)
{
    struct process process = {.config = config,
                              .flags = flags,
                              .reload_lock = PTHREAD_MUTEX_INITIALIZER,
                              .started_ms = tide_clock_wall_ms(),
                              .stop = &signals.stop,
                              .lock = -1};
    struct tide_scrape_config *jobs = NULL;
    enum tide_err err;

    tide_log_setup((enum tide_log_level)config->log_level,
                   (enum tide_log_format)config->log_format);
    err = tide_config_check_rpc(config, diag);
    if (err == TIDE_OK)
        err = signals_start();
    if (err == TIDE_OK)
        err = tide_log_start();
    if (err == TIDE_OK)
        err = memory_watch_start(config->memory_bytes_max);
    process.memory_watched = err == TIDE_OK;
    if (err == TIDE_OK)
        err = process_load_jobs(config, &jobs, diag);
    if (err == TIDE_OK)
        err = process_load_operator(&process, diag);
    if (err == TIDE_OK)
        err = process_open_store(&process, diag);
    if (err == TIDE_OK) {
        process_examine_host(&process);
        err = process_usage_start(&process, diag);
    }
    if (err == TIDE_OK)
        err = process_owners_start(&process);
    if (err == TIDE_OK)
        err = process_open_access(&process, diag);
    if (err == TIDE_OK)
        err = process_make_roles(&process, diag);
    if (err == TIDE_OK)
        err = process_make_operator(&process);
    if (err == TIDE_OK)
        err = process_start_server(&process, diag);
    if (err == TIDE_OK) {
        process_status_fanout_start(&process);
        err = process_start_telemetry(&process);
    }
    if (err == TIDE_OK)
        err = process_span_metrics_start(&process);
    if (err == TIDE_OK)
        err = process_start_backups(&process);
    if (err == TIDE_OK && process.scraper != NULL)
        err = process_apply_file_jobs_locked(&process, jobs); /* Nothing can reload yet. */
    tide_scrape_config_unref(jobs);
    if (err == TIDE_OK && process.prometheus_operator != NULL)
        err = tide_operator_start(process.prometheus_operator);
    process_reload_metrics_register();
    if (err == TIDE_OK) /* Last, so that no request meets a process that is partly started. */
        err = tide_http_server_serve(process.server, diag);
    atomic_store(&signals.started, true);
    if (err == TIDE_OK) {
        tide_log(TIDE_LOG_INFO, "tidemark", "ready", "version=%s data_dir=%s listen=%s port=%u",
                 TIDE_VERSION, config->data_dir, process.http_listen,
                 tide_http_server_port(process.server));
        systemd_notify("READY=1");
        if (companion != NULL)
            companion->start(companion->context, tide_http_server_port(process.server));
        serve_signals(&process);
        if (companion != NULL)
            companion->stop(companion->context);
        systemd_notify("STOPPING=1");
        tide_self_scrape_end(process.own_metrics); /* Others of a cluster may soon stop, too. */
        pthread_mutex_lock(&process.reload_lock);
        tide_scraper_stop(process.scraper);
        pthread_mutex_unlock(&process.reload_lock);
        /* Load balancers must see at /-/ready that it stops, before the port closes. */
        tide_clock_sleep_ms(config->http_shutdown_delay_ms);
        /* It stopped itself. The exit status tells a supervisor that this was a failure. */
        if (process.member != NULL && tide_cluster_view_excluded(member_view(process.member), diag))
            err = TIDE_ERR_NEWER;
    }
    stop_all(&process);
    if (err == TIDE_ERR_CANCELED && atomic_load(&signals.stop))
        err = TIDE_OK; /* It was stopped while it started. */
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "tidemark", "stopped", "reason=%s", "signal");
    tide_log_flush(FLUSH_MS);
    return err;
}
