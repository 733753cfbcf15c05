#define _GNU_SOURCE /* fopencookie() */
#include "cluster.h"

#include "swarm.h"

#include "tide/base/assert.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define SEEDS "n0:9095,n1:9095,n2:9095"
#define FILES_MAX 8
#define SETTINGS_MAX 48
#define SETTING_BYTES 128
#define POLL_US (500 * SIM_MS)
#define REQUEST_US (6 * SIM_SECOND)

int ingester_count;
static char settings[SETTINGS_MAX][SETTING_BYTES]; /* KEY=VALUE. An empty one ends them. */
static char machine_settings[SIM_MACHINES_MAX][SETTINGS_MAX][SETTING_BYTES]; /* These win. */
static bool uses_zones, has_all_roles, is_single, is_supervised[SIM_MACHINES_MAX];
static char gateway_roles[64] = "distributor,querier";
static struct {
    const char *name, *text;
} files[FILES_MAX];
static size_t file_count;

/* ---- Settings ---- */

TIDE_PRINTF(2, 0)
static void configure(char list[SETTINGS_MAX][SETTING_BYTES], const char *format, va_list arguments)
{
    char setting[SETTING_BYTES];
    size_t place = 0;

    vsnprintf(setting, sizeof(setting), format, arguments);
    sim_log("%s", setting);
    while (list[place][0] != '\0' && strncmp(list[place], setting, strcspn(setting, "=") + 1) != 0)
        place++;
    TIDE_ASSERT(place + 1 < SETTINGS_MAX);
    memcpy(list[place], setting, strlen(setting) + 1);
}

void cluster_configure(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    configure(settings, format, arguments);
    va_end(arguments);
}

void cluster_configure_machine(const struct sim_machine *machine, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    configure(machine == NULL ? settings : machine_settings[machine - sim_machines], format,
              arguments);
    va_end(arguments);
}

void cluster_configure_owners(void)
{
    /* Each series and stream is its own owner, so the tables overflow, and the shards disagree. */
    cluster_configure("limits.cost_attribution_label=id");
    cluster_configure("limits.max_cost_attribution_cardinality=%d", (int)sim_between(1, 40));
}

void cluster_use_all_roles(void)
{
    has_all_roles = true;
}

void cluster_add_gateway_role(const char *role)
{
    const size_t len = strlen(gateway_roles);

    if (strstr(gateway_roles, role) == NULL)
        snprintf(gateway_roles + len, sizeof(gateway_roles) - len, ",%s", role);
}

void cluster_provide_file(const char *name, const char *text)
{
    TIDE_ASSERT(file_count < FILES_MAX);
    files[file_count].name = name;
    files[file_count++].text = text;
}

void cluster_request_setting(const char *setting)
{
    const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;

    cluster_configure("%s", setting);
    if (is_single) {
        cluster_stop(cluster_entry(), sim_terminate);
        cluster_start(cluster_entry());
    }
    while (!is_single && cluster_command("set %s", setting) != 0) {
        if (sim_now() > deadline_us)
            sim_fail("%s cannot be set", setting);
        sim_sleep(SIM_SECOND);
    }
}

void cluster_change_setting(const char *setting)
{
    cluster_request_setting(setting);
    cluster_await_stable();
}

void cluster_append_settings(const char *prefix, struct tide_buf *out)
{
    for (size_t i = 0; settings[i][0] != '\0'; i++)
        if (strncmp(settings[i], prefix, strlen(prefix)) == 0)
            tide_buf_printf(out, " --set %s", settings[i]);
}

/* ---- Processes ---- */

bool cluster_is_single(void)
{
    return is_single;
}

struct sim_machine *cluster_entry(void)
{
    return is_single ? &sim_machines[0] : GATEWAY;
}

static void append_membership(const struct sim_machine *machine, struct tide_buf *line)
{
    /* A clone has no gateway, so it needs all roles to serve requests. */
    const bool is_all = has_all_roles || machine->network == NETWORK_CLONE;

    tide_buf_str(line, " --seeds " SEEDS);
    if (machine == GATEWAY) {
        tide_buf_printf(line, " --target %s", gateway_roles);
        return;
    }
    tide_buf_printf(line, " --target %s --advertise %s:9095", is_all ? "all" : "ingester",
                    machine->name);
    if (uses_zones)
        tide_buf_printf(line, " --zone z%d", atoi(machine->name + strlen("n")) % 3);
}

void cluster_start(struct sim_machine *machine)
{
    struct tide_buf line = {0};

    if (machine->is_running)
        return;
    tide_buf_str(&line, "run --data-dir /simulated");
    if (!is_single)
        append_membership(machine, &line);
    cluster_append_settings("", &line);
    for (size_t i = 0; machine_settings[machine - sim_machines][i][0] != '\0'; i++)
        tide_buf_printf(&line, " --set %s", machine_settings[machine - sim_machines][i]);
    tide_buf_byte(&line, '\0');
    for (size_t i = 0; i < file_count; i++)
        sim_disk_provide(machine, files[i].name, files[i].text);
    sim_log("start %s", machine->name);
    sim_exec(machine, (const char *)line.ptr);
    is_supervised[machine - sim_machines] = true;
    tide_buf_deinit(&line);
}

void cluster_allow_exit(const struct sim_machine *machine)
{
    is_supervised[machine - sim_machines] = false;
}

static void await_exit(const struct sim_machine *machine)
{
    for (int64_t waited_us = 0; machine->is_running; waited_us += 50 * SIM_MS) {
        if (waited_us > RECOVERY_US_MAX)
            sim_fail("%s does not exit", machine->name);
        sim_sleep(50 * SIM_MS);
    }
}

void cluster_stop(struct sim_machine *machine, void (*how)(struct sim_machine *))
{
    is_supervised[machine - sim_machines] = false;
    how(machine);
    await_exit(machine);
}

static void *supervise(void *context)
{
    bool had_fault[SIM_MACHINES_MAX] = {0};

    for (;; sim_sleep(POLL_US)) {
        for (int i = 0; i < SIM_MACHINES_MAX; i++) {
            struct sim_machine *machine = &sim_machines[i];
            /* A single process does not start while its bucket denies access. It says so, and
             * changes nothing, so its supervisor can simply start it again. */
            const bool has_fault = machine->disk_fault != SIM_DISK_HEALTHY ||
                                   (is_single && machine->s3_fault == SIM_S3_FLAKY);

            had_fault[i] |= has_fault;
            if (!is_supervised[i] || machine->is_running)
                continue;
            if (!had_fault[i])
                sim_fail("%s has exited with status %d", machine->name, machine->exit_status);
            had_fault[i] = has_fault;
            cluster_start(machine);
        }
    }
    return context;
}

void cluster_create(int ingesters, bool has_zones)
{
    const int64_t sync_us = SIM_MS << sim_between(0, 5);

    is_single = ingesters == 1;
    uses_zones = has_zones;
    has_all_roles |= sim_one_in(4);
    for (int i = 0; i < SIM_MACHINES_MAX; i++) {
        struct sim_machine *machine = &sim_machines[i];

        snprintf(machine->name, sizeof(machine->name), "n%d", i);
        machine->sync_us = sim_between(sync_us / 2, sync_us);
        machine->latency_us = INT64_C(100) << sim_between(0, 7);
        machine->clock_offset_us = sim_between(-100, 100) * SIM_MS;
    }
    snprintf(GATEWAY->name, sizeof(GATEWAY->name), "gateway");
    snprintf(CONSOLE->name, sizeof(CONSOLE->name), "console");
    snprintf(READER->name, sizeof(READER->name), "reader");
    snprintf(BACKUP_HOST->name, sizeof(BACKUP_HOST->name), "backup");
    READER->network = NETWORK_READER;
    /* These metrics would be most of the load, and come from the real machine. */
    cluster_configure("self_scrape.interval=0s");
    cluster_configure("http.admin=on");
    sim_spawn(supervise, NULL);
    if (!is_single)
        cluster_start(GATEWAY);
    while (ingester_count < ingesters) {
        cluster_start(&sim_machines[ingester_count++]);
        sim_sleep(sim_between(0, 200 * SIM_MS));
    }
    cluster_await_stable();
}

struct sim_machine *cluster_random_ingester(void)
{
    return &sim_machines[sim_between(0, ingester_count - 1)];
}

bool cluster_has_load_balancer(void)
{
    return has_all_roles && swarm_is_on("load balancer", 75);
}

struct sim_machine *cluster_random_entry(void)
{
    struct sim_machine *ingester = cluster_random_ingester();

    return cluster_has_load_balancer() && ingester->is_running && !sim_one_in(4) ? ingester
                                                                                 : cluster_entry();
}

int cluster_run(struct sim_machine *machine, const char *format, ...)
{
    static bool is_busy[SIM_MACHINES_MAX];
    char line[512];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(line, sizeof(line), format, arguments);
    va_end(arguments);
    while (is_busy[machine - sim_machines])
        sim_sleep(50 * SIM_MS);
    is_busy[machine - sim_machines] = true;
    sim_log("tidemark %s", line);
    sim_exec(machine, line);
    await_exit(machine);
    is_busy[machine - sim_machines] = false;
    return machine->exit_status;
}

struct tee {
    FILE *file;
    struct tide_buf *copy;
};

static ssize_t tee_write(void *context, const char *bytes, size_t len)
{
    const struct tee *tee = context;

    tide_buf_add(tee->copy, bytes, len);
    fwrite(bytes, 1, len, tee->file);
    fflush(tee->file);
    return (ssize_t)len;
}

/* All simulated processes share the standard output of the real one. */
int cluster_run_into(const char *arguments, struct tide_buf *out)
{
    struct tee tee = {stdout, out};
    int status;

    stdout = fopencookie(&tee, "w", (cookie_io_functions_t){.write = tee_write});
    TIDE_ASSERT(stdout != NULL);
    status = cluster_run(CONSOLE, "%s", arguments);
    fclose(stdout);
    stdout = tee.file;
    return status;
}

int cluster_command(const char *format, ...)
{
    char command[256];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(command, sizeof(command), format, arguments);
    va_end(arguments);
    return cluster_run(CONSOLE, "cluster %s --timeout 2m --address " SEEDS, command);
}

/* ---- HTTP ---- */

struct response cluster_request(struct sim_machine *machine, const struct request *request,
                                int64_t timeout_us)
{
    struct response response = {.text = "no response"};
    struct tide_buf out = {0}, in = {0};

    /* In HTTP/1.0 a response has no chunks, and ends with the connection. */
    tide_buf_printf(&out, "%s %s HTTP/1.0\r\nHost: localhost\r\n",
                    request->method == NULL ? "GET" : request->method, request->path);
    if (strstr(request->path, "/admin/blocks/") == NULL) /* These are for all tenants. */
        tide_buf_printf(&out, "X-Scope-OrgID: %s\r\n", request->tenant);
    tide_buf_printf(&out, "Authorization: %s\r\n",
                    request->authorization == NULL ? "Bearer " SIM_TOKEN : request->authorization);
    tide_buf_printf(&out, "%sContent-Length: %zu\r\n\r\n",
                    request->headers == NULL ? "" : request->headers, request->body.len);
    tide_buf_slice(&out, request->body);
    if (sim_exchange(machine, tide_buf_view(&out), timeout_us, &in) && in.len > 0) {
        const char *text;

        tide_buf_byte(&in, '\0');
        text = strstr((const char *)in.ptr, "\r\n\r\n") + strlen("\r\n\r\n");
        if (request->into != NULL) {
            tide_buf_reset(request->into);
            tide_buf_add(request->into, text, in.len - 1 - (size_t)(text - (const char *)in.ptr));
        }
        response.status = atoi((const char *)in.ptr + strlen("HTTP/1.0 "));
        response.is_incomplete =
            tide_slice_find(tide_buf_view(&in), TIDE_SLICE("still being replayed")) != SIZE_MAX;
        response.json = json_loads(text, JSON_DECODE_INT_AS_REAL, NULL);
        snprintf(response.text, sizeof(response.text), "%.*s", (int)strcspn(text, "\n"), text);
    }
    tide_buf_deinit(&out);
    tide_buf_deinit(&in);
    return response;
}

const json_t *cluster_get(const char *tenant, const char *path)
{
    static json_t *last;
    const struct request request = {.tenant = tenant, .path = path};
    const struct response response = cluster_request(cluster_entry(), &request, REQUEST_US);

    json_decref(last);
    last = response.json;
    return json_object_get(last, "data");
}

const json_t *cluster_status(void)
{
    return cluster_get("operator", "/api/v1/status/cluster");
}

static bool are_fences_expected;

void cluster_expect_fences(bool expects)
{
    are_fences_expected = expects;
}

static bool is_expected_fence(const struct sim_machine *machine, const struct response *response)
{
    return (are_fences_expected || machine->network == NETWORK_CLONE) &&
           strstr(response->text, "is not ready: it is fenced") != NULL;
}

static void await_success(struct sim_machine *machine, const char *method, const char *path)
{
    const struct request request = {.tenant = "operator", .method = method, .path = path};

    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;; sim_sleep(POLL_US)) {
        const struct response response = cluster_request(machine, &request, RECOVERY_US_MAX);

        json_decref(response.json);
        if (response.status / 100 == 2 || is_expected_fence(machine, &response))
            return;
        if (sim_now() > deadline_us)
            sim_fail("%s of %s does not succeed: %s", path, machine->name, response.text);
    }
}

void cluster_post(const char *path)
{
    sim_log("POST %s", path);
    await_success(cluster_entry(), "POST", path);
}

void cluster_compact(void)
{
    cluster_post("/api/v1/admin/compact?wait=true");
}

void cluster_await_ready(struct sim_machine *machine)
{
    await_success(machine, "GET", "/-/ready");
}

bool cluster_has_alarm(const char *name)
{
    const json_t *alarms = json_object_get(cluster_status(), "alarms");

    for (size_t i = 0; i < json_array_size(alarms); i++)
        if (strcmp(json_string_value(json_object_get(json_array_get(alarms, i), "alarm")), name) ==
            0)
            return true;
    return false;
}

bool cluster_may_lead(const struct sim_machine *machine)
{
    const json_t *status = cluster_status();
    const json_t *nodes = json_object_get(status, "nodes");
    char address[sizeof(machine->name) + 8];

    snprintf(address, sizeof(address), "%s:9095", machine->name);
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);

        if (strcmp(json_string_value(json_object_get(node, "address")), address) == 0 &&
            (json_number_value(json_object_get(node, "leaders")) > 0 ||
             json_equal(json_object_get(node, "id"), json_object_get(status, "controlLeader"))))
            return true;
    }
    return status == NULL;
}

void cluster_await_stable(void)
{
    for (int i = 0; i < SIM_MACHINES_MAX; i++)
        if (is_supervised[i] && sim_machines[i].network == NETWORK_ORIGINAL)
            cluster_await_ready(&sim_machines[i]);
    if (is_single)
        return;
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;; sim_sleep(2 * POLL_US)) {
        const json_t *status = cluster_status();

        if (json_is_true(json_object_get(status, "stable")))
            return;
        if (sim_now() > deadline_us) {
            cluster_command("status");
            sim_fail("the cluster does not become stable: %s",
                     json_string_value(json_object_get(cluster_status(), "reason")));
        }
    }
}
