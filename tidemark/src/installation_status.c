/* Serves /api/v1/status/installation: the settings and surroundings that `tidemark doctor` judges,
 * and that only the processes themselves know.
 *
 * Each process describes itself in a thread that must not block, so it examines its data directory
 * once, at the start. The directories of the stores can change, and all queriers share them. The
 * process that gets the request examines those. */
#include "process.h"

#include "tide/auth/delegation.h"
#include "tide/base/clock.h"
#include "tide/base/listen.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/cluster/broadcast.h"
#include "tide/rpc/rpc.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

void process_examine_host(struct process *process)
{
    process->machine = tide_machine_id();
    if (!tide_file_system_of(process->config->data_dir, &process->data_file_system))
        process->data_file_system.type = NULL;
}

static bool has_prefix_in_any_case(struct tide_slice text, const char *prefix)
{
    const size_t len = strlen(prefix);

    return text.len >= len && strncasecmp((const char *)text.ptr, prefix, len) == 0;
}

void process_note_scrape(struct process *process, const struct tide_http_exchange *x)
{
    /* Tidemark's commands, its scraper and people read the page, too. None of them would raise an
     * alert when the process is down. Every browser calls itself Mozilla. */
    static const char *const visitors[] = {"tidemark", "mozilla", "curl/", "wget/"};
    const struct tide_slice agent = tide_http_header(x, "User-Agent");

    for (size_t i = 0; i < sizeof(visitors) / sizeof(visitors[0]); i++)
        if (has_prefix_in_any_case(agent, visitors[i]))
            return;
    atomic_store_explicit(&process->scraped_ms, tide_clock_mono_ms(), memory_order_relaxed);
}

/* Writes a bucket or a directory. file_system is NULL if it is unknown. */
static void write_place(const struct process *process, const char *key, const char *url,
                        const char *endpoint, const struct tide_file_system *file_system,
                        struct tide_json *json)
{
    char device[64] = "";

    if (file_system != NULL && process->machine.text[0] != '\0')
        (void)snprintf(device, sizeof(device), "%s:%" PRIx64, process->machine.text,
                       file_system->device);
    tide_json_field_object(json, key);
    tide_json_field_str(json, "url", url != NULL ? url : "");
    tide_json_field_str(json, "endpoint", endpoint != NULL ? tide_log_url(endpoint) : "");
    tide_json_field_str(json, "fileSystem", file_system != NULL ? file_system->type : "");
    tide_json_field_str(json, "device", device);
    tide_json_object_end(json);
}

/* ---- One process ---- */

/* Returns whether other machines can connect to an address such as ":9009". NULL is closed. */
static bool is_exposed(const char *listen)
{
    return listen != NULL && !tide_address_is_loopback(listen);
}

static bool has_users(struct tide_auth *auth)
{
    struct tide_identity *nobody = NULL;

    /* The user without a name exists exactly if there are no others. */
    return tide_auth_find_user(auth, TIDE_SLICE(""), &nobody, NULL) != TIDE_OK;
}

void process_describe(const struct process *process, struct tide_json *json)
{
    const struct tide_config *c = process->config;
    const bool is_ingester = (c->roles & TIDE_CONFIG_ROLE_INGESTER) != 0;
    const bool knows_file_system = is_ingester && process->data_file_system.type != NULL;
    const int64_t scraped_ms = atomic_load_explicit(&process->scraped_ms, memory_order_relaxed);
    const char *grpc_listen = process->distributor != NULL ? c->otlp_grpc_listen : NULL;
    char host[256] = "localhost";

    (void)gethostname(host, sizeof(host) - 1);
    tide_json_object_begin(json);
    tide_json_field_str(json, "address",
                        process->member != NULL
                            ? tide_cluster_view_process_address(member_view(process->member))
                            : host);
    tide_json_field_str(json, "machine", process->machine.text);
    write_place(process, "data", is_ingester ? c->data_dir : NULL, NULL,
                knows_file_system ? &process->data_file_system : NULL, json);
    tide_json_field_u64(json, "memoryPercent", tide_memory_budget_decision().percent);
    if (scraped_ms != 0)
        tide_json_field_i64(json, "scrapedMsAgo", tide_clock_mono_ms() - scraped_ms);
    tide_json_field_bool(json, "httpExposed",
                         is_exposed(process->http_listen) || is_exposed(grpc_listen));
    tide_json_field_bool(json, "udpExposed",
                         process->jaeger_agent != NULL && (is_exposed(c->jaeger_compact_listen) ||
                                                           is_exposed(c->jaeger_binary_listen)));
    tide_json_field_bool(json, "users", has_users(process->auth));
    tide_json_field_bool(json, "https", process->auth != NULL && tide_auth_has_tls(process->auth));
    tide_json_field_bool(json, "adminOn", c->http_admin == TIDE_HTTP_ADMIN_ON);
    tide_json_field_bool(json, "rpcOpen", tide_config_rpc_is_open(c));
    tide_json_field_bool(json, "builtinAlerts", process->evaluates_builtin_alerts);
    tide_json_object_end(json);
}

/* ---- What all processes share ---- */

static void write_store(const struct process *process, const char *key, const char *url,
                        const char *endpoint, struct tide_json *json)
{
    const bool is_directory =
        url != NULL && url[0] != '\0' && strstr(url, "://") == NULL && strcmp(url, "cluster") != 0;
    struct tide_file_system file_system;
    const bool is_examined = is_directory && tide_file_system_of(url, &file_system);

    write_place(process, key, url, endpoint, is_examined ? &file_system : NULL, json);
}

static enum tide_err write_settings(const struct process *process, struct tide_json *json,
                                    struct tide_diag *diag)
{
    const struct tide_config *c = process->config;
    struct cluster_settings_stores stores;
    const enum tide_err err = cluster_settings_stores(process->cluster_settings, &stores, diag);

    if (err != TIDE_OK)
        return err;
    tide_json_field_i64(json, "timeMs", tide_clock_wall_ms());
    tide_json_field_bool(json, "querier", process->querier != NULL);
    write_store(process, "blockStore", stores.url, stores.endpoint, json);
    write_store(process, "backupStore", c->backup_store.url, c->backup_store.endpoint, json);
    tide_json_field_i64(json, "backupIntervalMs", c->backup_interval_ms);
    tide_json_field_bool(json, "migrating", stores.is_migrating);
    tide_json_field_bool(json, "readOnly", stores.is_read_only);
    cluster_settings_write_limits(process->cluster_settings, json);
    return TIDE_OK;
}

/* ---- The request ---- */

/* A response whose list of processes is still open. */
struct pending {
    struct tide_http_exchange *x;
    struct tide_buf body;
};

static void respond_error(struct tide_http_exchange *x, enum tide_err err, const char *detail)
{
    struct tide_buf body = {0};
    const char *content_type;

    tide_http_api_error_body(tide_err_http_status(err),
                             detail[0] != '\0' ? detail : tide_err_text(err), &body, &content_type);
    tide_http_respond(x, tide_err_http_status(err), content_type, &body);
}

/* Adds the descriptions of the other processes, responds, and frees the context. Those that have
 * not responded are left out, also all of them after an error: status/cluster lists them. */
static void finish(void *context, enum tide_err err, const struct tide_diag *diag,
                   const struct tide_cluster_responses *others)
{
    struct pending *pending = context;

    (void)err, (void)diag;
    for (size_t i = 0; i < others->text_count; i++) {
        /* Leaves out a process that has responded with no description. */
        if (!tide_slice_starts(others->texts[i], TIDE_SLICE("{")))
            continue;
        tide_buf_byte(&pending->body, ',');
        tide_buf_slice(&pending->body, others->texts[i]);
    }
    tide_buf_str(&pending->body, "]}}");
    if (tide_buf_ok(&pending->body) == TIDE_OK) {
        tide_http_respond(pending->x, 200, "application/json", &pending->body);
    } else {
        tide_buf_deinit(&pending->body);
        respond_error(pending->x, TIDE_ERR_NO_MEMORY, "");
    }
    tide_mem_free(pending);
}

static enum tide_err write_own_part(const struct process *process, struct tide_buf *body,
                                    struct tide_diag *diag)
{
    struct tide_json json = tide_json(body);
    enum tide_err err;

    tide_json_object_begin(&json);
    tide_json_field_str(&json, "status", "success");
    tide_json_field_object(&json, "data");
    err = write_settings(process, &json, diag);
    tide_json_field_array(&json, "processes");
    process_describe(process, &json);
    return err;
}

void process_handle_installation(void *context, struct tide_http_exchange *x)
{
    const struct process *process = context;
    const struct tide_cluster_request everybody = {.role = "", .about = PROCESS_ABOUT_DESCRIPTION};
    struct pending *pending = tide_mem_new(sizeof(*pending));
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (pending == NULL) {
        respond_error(x, TIDE_ERR_NO_MEMORY, "");
        return;
    }
    pending->x = x;
    err = write_own_part(process, &pending->body, &diag);
    if (err != TIDE_OK) {
        tide_buf_deinit(&pending->body);
        tide_mem_free(pending);
        respond_error(x, err, diag.text);
    } else if (process->member != NULL) {
        tide_cluster_broadcast(member_view(process->member), &everybody, finish, pending);
    } else {
        finish(pending, TIDE_OK, NULL, &(struct tide_cluster_responses){.texts = NULL});
    }
}
