#include "cluster.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define SEEDS "n0:9095,n1:9095,n2:9095"
#define POLL_US (500 * SIM_MS)
#define REQUEST_US (6 * SIM_SECOND)

int ingester_count;
static struct tide_buf settings;
static bool uses_zones, has_all_roles, is_supervised[SIM_MACHINES_MAX];

/* ---- Processes ---- */

void cluster_configure(const char *format, ...)
{
    char setting[256];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(setting, sizeof(setting), format, arguments);
    va_end(arguments);
    sim_log("%s", setting);
    tide_buf_printf(&settings, " --set %s", setting);
}

void cluster_start(struct sim_machine *machine)
{
    struct tide_buf line = {0};

    if (machine->is_running)
        return;
    tide_buf_str(&line, "run --data-dir /simulated --seeds " SEEDS);
    if (machine == GATEWAY)
        tide_buf_str(&line, " --target distributor,querier");
    else
        tide_buf_printf(&line, " --target %s --advertise %s:9095",
                        has_all_roles ? "all" : "ingester", machine->name);
    if (uses_zones && machine != GATEWAY)
        tide_buf_printf(&line, " --zone z%td", (machine - sim_machines) % 3);
    tide_buf_slice(&line, tide_buf_view(&settings));
    tide_buf_byte(&line, '\0');
    sim_log("start %s", machine->name);
    sim_exec(machine, (const char *)line.ptr);
    is_supervised[machine - sim_machines] = true;
    tide_buf_deinit(&line);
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
            const bool has_fault = machine->disk_fault != SIM_DISK_HEALTHY;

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

    uses_zones = has_zones;
    has_all_roles = sim_one_in(4);
    for (int i = 0; i < SIM_MACHINES_MAX; i++) {
        struct sim_machine *machine = &sim_machines[i];

        snprintf(machine->name, sizeof(machine->name), "n%d", i);
        machine->sync_us = sim_between(sync_us / 2, sync_us);
        machine->latency_us = INT64_C(100) << sim_between(0, 7);
        machine->clock_offset_us = sim_between(-100, 100) * SIM_MS;
    }
    snprintf(GATEWAY->name, sizeof(GATEWAY->name), "gateway");
    snprintf(CONSOLE->name, sizeof(CONSOLE->name), "console");
    /* These metrics would be most of the load, and come from the real machine. */
    cluster_configure("self_scrape.interval=0s");
    cluster_configure("http.admin=on");
    sim_spawn(supervise, NULL);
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

int cluster_command(const char *format, ...)
{
    static bool is_busy;
    char command[256], line[512];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(command, sizeof(command), format, arguments);
    va_end(arguments);
    while (is_busy)
        sim_sleep(50 * SIM_MS);
    is_busy = true;
    sim_log("tidemark cluster %s", command);
    snprintf(line, sizeof(line), "cluster %s --timeout 2m --address " SEEDS, command);
    sim_exec(CONSOLE, line);
    await_exit(CONSOLE);
    is_busy = false;
    return CONSOLE->exit_status;
}

/* ---- HTTP ---- */

struct response cluster_request(struct sim_machine *machine, const char *tenant, const char *path,
                                const char *body, int64_t timeout_us)
{
    struct response response = {.text = "no response"};
    struct tide_buf out = {0}, in = {0};

    /* In HTTP/1.0 a response has no chunks, and ends with the connection. */
    tide_buf_printf(&out, "%s %s HTTP/1.0\r\nHost: localhost\r\nX-Scope-OrgID: %s\r\n",
                    body == NULL ? "GET" : "POST", path, tenant);
    if (body != NULL)
        tide_buf_printf(&out, "Content-Type: %s\r\nContent-Length: %zu\r\n",
                        body[0] == '{' ? "application/json" : "text/plain", strlen(body));
    tide_buf_printf(&out, "\r\n%s", body == NULL ? "" : body);
    if (sim_exchange(machine, tide_buf_view(&out), timeout_us, &in) && in.len > 0) {
        const char *text;

        tide_buf_byte(&in, '\0');
        text = strstr((const char *)in.ptr, "\r\n\r\n") + strlen("\r\n\r\n");
        response.status = atoi((const char *)in.ptr + strlen("HTTP/1.0 "));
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
    const struct response response = cluster_request(GATEWAY, tenant, path, NULL, REQUEST_US);

    json_decref(last);
    last = response.json;
    return json_object_get(last, "data");
}

const json_t *cluster_status(void)
{
    return cluster_get("operator", "/api/v1/status/cluster");
}

static void await_success(struct sim_machine *machine, const char *path, const char *body)
{
    for (const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;; sim_sleep(POLL_US)) {
        const struct response response =
            cluster_request(machine, "operator", path, body, RECOVERY_US_MAX);

        json_decref(response.json);
        if (response.status / 100 == 2)
            return;
        if (sim_now() > deadline_us)
            sim_fail("%s of %s does not succeed: %s", path, machine->name, response.text);
    }
}

void cluster_compact(void)
{
    sim_log("compact");
    await_success(GATEWAY, "/api/v1/admin/compact?wait=true", "");
}

void cluster_await_ready(struct sim_machine *machine)
{
    await_success(machine, "/-/ready", NULL);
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

void cluster_await_stable(void)
{
    for (int i = 0; i < SIM_MACHINES_MAX; i++)
        if (is_supervised[i])
            cluster_await_ready(&sim_machines[i]);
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
