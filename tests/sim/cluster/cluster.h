/* A simulated cluster, as its operator sees it: through the HTTP API and `tidemark cluster`. Each
 * function fails the run if what it waits for does not happen. */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "os/os.h"

#include <jansson.h>

/* The first machines are ingesters. The gateway is a distributor and querier. */
#define INGESTERS_MAX (SIM_MACHINES_MAX - 2)
#define GATEWAY (&sim_machines[INGESTERS_MAX])
#define CONSOLE (&sim_machines[INGESTERS_MAX + 1])
/* For everything that needs no more than a healthy cluster. */
#define RECOVERY_US_MAX (3 * SIM_MINUTE)

/* The number of machines that have become ingesters. */
extern int ingester_count;

/* Adds KEY=VALUE to the configuration of all processes that start from now on. */
void cluster_configure(const char *format, ...) TIDE_PRINTF(1, 2);
/* Starts the gateway and at least three ingesters, and waits until they are stable. */
void cluster_create(int ingesters, bool has_zones);
struct sim_machine *cluster_random_ingester(void);

/* Starts the process of a machine, unless it runs. It must not exit by itself, unless its disk has
 * a fault; then it is restarted. */
void cluster_start(struct sim_machine *machine);
/* Ends the process with sim_terminate(), sim_kill() or sim_power_off(), and waits for that. */
void cluster_stop(struct sim_machine *machine, void (*how)(struct sim_machine *));

struct response {
    int status;     /* 0: there was no response. */
    json_t *json;   /* The caller owns it. NULL if the body is not JSON. */
    char text[400]; /* The beginning of the body. */
};
/* Sends GET, or POST if there is a body. */
struct response cluster_request(struct sim_machine *machine, const char *tenant, const char *path,
                                const char *body, int64_t timeout_us);
/* Returns `data` of a response of the gateway, or NULL. It is valid until the next call returns. */
const json_t *cluster_get(const char *tenant, const char *path);
const json_t *cluster_status(void);
/* Runs `tidemark cluster`, and returns its exit status. */
int cluster_command(const char *format, ...) TIDE_PRINTF(1, 2);
/* Flushes and compacts everything. */
void cluster_compact(void);

bool cluster_has_alarm(const char *name);
void cluster_await_ready(struct sim_machine *machine);
void cluster_await_stable(void);

#endif
