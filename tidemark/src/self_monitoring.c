/* Starts the telemetry of a process: storing its own metrics, and exporting its spans. */
#include "process.h"

#include "tide/base/listen.h"
#include "tide/tracing/trace.h"

#include <stdio.h>
#include <unistd.h>

/* Own metrics are stored however short memory is, because their alerts say why it is. */
static bool has_room(void *context)
{
    const struct process *process = context;

    return process->ingester == NULL || tide_ingester_health(process->ingester) == TIDE_OK;
}

/* Writes the address of the HTTP server as a Prometheus on another machine would have it: with the
 * machine's name, if the server listens on all addresses or on the loopback one. */
static void instance_write(const struct process *process, char *out, size_t size)
{
    const char *listen = process->config->http_listen;
    const int host_bytes = (int)(strrchr(listen, ':') - listen);
    const bool is_local = host_bytes == 0 || strncmp(listen, "0.0.0.0:", 8) == 0 ||
                          strncmp(listen, "[::]:", 5) == 0 || tide_address_is_loopback(listen);
    const unsigned port = tide_http_server_port(process->server);
    char machine[256] = "localhost";

    if (!is_local) {
        snprintf(out, size, "%.*s:%u", host_bytes, listen, port);
        return;
    }
    (void)gethostname(machine, sizeof(machine) - 1);
    snprintf(out, size, "%s:%u", machine, port);
}

enum tide_err process_start_telemetry(struct process *process)
{
    const struct tide_config *c = process->config;
    char instance[300];
    const struct tide_self_scrape_options metrics = {.sink = process->sink,
                                                     .identity_seed = process->identity_seed,
                                                     .interval_ms = c->self_scrape_interval_ms,
                                                     .instance = instance,
                                                     .has_room = has_room,
                                                     .context = process};
    const struct tide_tracing_options tracing = {
        .endpoint = c->tracing_endpoint,
        .instance = instance,
        .store = c->tracing_store ? tide_distributor_store_own_spans : NULL,
        .store_context = process->own_spans,
        .sampling_fraction = c->tracing_sampling_fraction};
    enum tide_err err = TIDE_OK;

    instance_write(process, instance, sizeof(instance));
    if (c->tracing_endpoint != NULL || c->tracing_store)
        err = tide_tracing_start(&tracing);
    if (err == TIDE_OK && c->self_scrape_interval_ms > 0)
        err = tide_self_scrape_new(&metrics, &process->own_metrics);
    return err;
}
