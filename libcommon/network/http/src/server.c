#include "event_loop_private.h"
#include "server_private.h"

#include "tide/base/cond.h"
#include "tide/base/listen.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/base/thread.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

/* How often a stopping server checks whether all exchanges have ended. */
#define STOP_POLL_MS 10

/* Raises the limit of open files, because each connection needs one and the soft limit is often
 * only 1,024. */
static void raise_descriptor_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == limit.rlim_max)
        return;
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
}

enum tide_err tide_http_server_serve(struct tide_http_server *server, struct tide_diag *diag)
{
    const uint32_t count = server->options.loop_threads > 0 ? server->options.loop_threads : 1;

    server->loops = tide_mem_array(count, sizeof(*server->loops));
    if (server->loops == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; server->loop_count < count; server->loop_count++) {
        const enum tide_err err = tide__http_loop_start(&server->loops[server->loop_count], server);

        if (err != TIDE_OK) {
            server->loop_count++; /* Includes the failed loop, so that it is cleaned up. */
            return tide_diag_err(diag, err, "cannot start the HTTP event loops");
        }
    }
    return TIDE_OK;
}

/* Copies text. *out stays NULL if text is NULL or empty. */
static enum tide_err copy_text(const char *text, char **out)
{
    if (text == NULL || text[0] == '\0')
        return TIDE_OK;
    *out = tide_strdup(text);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err init(struct tide_http_server *server, const struct tide_http_options *options,
                          struct tide_diag *diag)
{
    enum tide_err err;

    server->options = *options;
    server->checks_host = options->host_count > 0 ||
                          (options->listen != NULL && tide_address_is_loopback(options->listen));
    server->options.listen = NULL;
    server->options.grpc_listen = NULL;
    server->options.prefix = NULL;
    server->options.origins = NULL;
    server->options.not_found = NULL;
    server->options.routes = NULL;
    err = copy_text(options->prefix, &server->prefix);
    if (err == TIDE_OK)
        err = copy_text(options->origins, &server->origins);
    if (err == TIDE_OK)
        err = copy_text(options->not_found == NULL ? "not found" : options->not_found,
                        &server->not_found);
    if (err == TIDE_OK)
        err = tide__http_routes_init(server, options, diag);
    if (err != TIDE_OK)
        return err;
    server->pools[TIDE_HTTP_POOL_QUERY].options = &server->options;
    for (int i = 0; i < TIDE_HTTP_POOL_COUNT; i++) {
        err = tide__http_pool_start(&server->pools[i], options->pool_threads[i],
                                    options->pool_queue_max[i],
                                    i == TIDE_HTTP_POOL_QUERY  ? tide_thread_lower_priority
                                    : i == TIDE_HTTP_POOL_LOGS ? tide_thread_background_priority
                                                               : NULL);
        if (err != TIDE_OK)
            return err;
    }
    for (int i = 0; i < TIDE__HTTP_QUOTAS; i++)
        server->quotas[i].bytes_max =
            options->bodies_bytes_max / (i == TIDE__HTTP_QUOTA_WRITES ? 2 : 4);
    /* Health checks and the admin API must work while memory is short, so they reserve nothing. */
    server->quotas[TIDE__HTTP_QUOTA_WRITES].consumer = &server->writes;
    server->quotas[TIDE__HTTP_QUOTA_LOGS].consumer = &server->writes;
    server->addresses = tide_mem_array(TIDE__HTTP_QUOTA_BUCKETS, sizeof(*server->addresses));
    return server->addresses == NULL ? TIDE_ERR_NO_MEMORY : tide__http_logins_start(server);
}

static void poke_all(struct tide_http_server *server)
{
    for (uint32_t i = 0; i < server->loop_count; i++)
        tide__http_loop_poke(&server->loops[i]);
}

/* Frees a server, also if it was only partly started: fields that were never set are 0. */
static void destroy(struct tide_http_server *server)
{
    atomic_store(&server->draining_since_ms, tide_clock_mono_ms());
    atomic_store(&server->closing, true);
    atomic_store(&server->ending, true);
    poke_all(server);
    for (uint32_t i = 0; i < server->loop_count; i++)
        tide__http_loop_stop(&server->loops[i]);
    tide_mem_free(server->loops);
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++)
        if (server->listeners[i] >= 0)
            close(server->listeners[i]);
    for (int i = 0; i < TIDE_HTTP_POOL_COUNT; i++)
        tide__http_pool_stop(&server->pools[i]);
    tide__http_logins_stop(server);
    tide__http_routes_deinit(server);
    tide_mem_free(server->addresses);
    tide_mem_free(server->prefix);
    tide_mem_free(server->origins);
    tide_mem_free(server->not_found);
    tide_memory_consumer_end(&server->writes);
    pthread_cond_destroy(&server->none_left);
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}

enum tide_err tide_http_server_start(const struct tide_http_options *options,
                                     struct tide_http_server **out, struct tide_diag *diag)
{
    struct tide_http_server *server = tide_mem_new(sizeof(*server));
    const char *const addresses[TIDE__HTTP_LISTENERS] = {options->listen, options->grpc_listen};
    enum tide_err err;

    if (server == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++)
        server->listeners[i] = -1;
    pthread_mutex_init(&server->lock, NULL);
    tide_cond_init(&server->none_left);
    tide_memory_consumer_begin(&server->writes, TIDE_MEMORY_WRITE, NULL);
    signal(SIGPIPE, SIG_IGN); /* Otherwise a client that disconnects would end the process. */
    raise_descriptor_limit();
    tide__http_metrics_register();

    err = init(server, options, diag);
    for (int i = 0; i < TIDE__HTTP_LISTENERS && err == TIDE_OK; i++)
        if (addresses[i] != NULL)
            err = tide_listen(addresses[i], &server->listeners[i], &server->ports[i], diag);
    if (err == TIDE_OK && !options->starts_paused)
        err = tide_http_server_serve(server, diag);
    if (err != TIDE_OK) {
        destroy(server);
        return err;
    }
    *out = server;
    return TIDE_OK;
}

uint16_t tide_http_server_port(const struct tide_http_server *server)
{
    return server->ports[TIDE__HTTP_LISTENER_HTTP];
}

uint16_t tide_http_server_grpc_port(const struct tide_http_server *server)
{
    return server->ports[TIDE__HTTP_LISTENER_GRPC];
}

/* Waits until all exchanges have ended, or until until_ms (0: no limit). Checks periodically,
 * because an exchange that was ending when draining began may not send a signal. */
static void wait_idle(struct tide_http_server *server, int64_t until_ms)
{
    pthread_mutex_lock(&server->lock);
    while (atomic_load_explicit(&server->exchanges, memory_order_acquire) > 0) {
        if (until_ms > 0 && tide_clock_mono_ms() >= until_ms)
            break;
        tide_cond_wait_ms(&server->none_left, &server->lock, STOP_POLL_MS);
    }
    pthread_mutex_unlock(&server->lock);
}

void tide_http_server_stop(struct tide_http_server *server, int64_t grace_ms)
{
    const int64_t now_ms = tide_clock_mono_ms();

    atomic_store(&server->draining_since_ms, now_ms);
    /* From now on the kernel refuses new clients. The descriptors are closed later, because the
     * event loops may still use them. */
    for (int i = 0; i < TIDE__HTTP_LISTENERS; i++)
        if (server->listeners[i] >= 0)
            shutdown(server->listeners[i], SHUT_RDWR);
    poke_all(server);
    wait_idle(server, now_ms + grace_ms);
    /* Closes the remaining connections, and notifies their handlers. */
    atomic_store(&server->closing, true);
    poke_all(server);
    wait_idle(server, 0);
    destroy(server);
}
