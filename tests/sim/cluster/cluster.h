/* A simulated cluster, as its operator sees it: through the HTTP API and `tidemark cluster`. Each
 * function fails the run if what it waits for does not happen. */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "os/os.h"

#include <jansson.h>

/* The first machines are ingesters. The gateway is a distributor and querier. */
#define INGESTERS_MAX (SIM_MACHINES_MAX - 4)
#define GATEWAY (&sim_machines[INGESTERS_MAX])
#define CONSOLE (&sim_machines[INGESTERS_MAX + 1])
#define READER (&sim_machines[INGESTERS_MAX + 2])
#define BACKUP_HOST (&sim_machines[INGESTERS_MAX + 3])
/* Other installations that use the same buckets have their own networks. */
enum network { NETWORK_ORIGINAL, NETWORK_CLONE, NETWORK_READER };
/* For everything that needs no more than a healthy cluster. */
#define RECOVERY_US_MAX (3 * SIM_MINUTE)

/* The number of machines that have become ingesters. */
extern int ingester_count;

/* Adds KEY=VALUE to the configuration of all processes that start from now on. */
void cluster_configure(const char *format, ...) TIDE_PRINTF(1, 2);
/* Does the same for one machine, which then keeps its own value. NULL stands for all others. */
void cluster_configure_machine(const struct sim_machine *machine, const char *format, ...)
    TIDE_PRINTF(2, 3);
/* Turns cost attribution on. Call it before the cluster is created. */
void cluster_configure_owners(void);
/* Gives the ingesters all roles, as in a quarter of all seeds. Call it before the cluster is
 * created. */
void cluster_use_all_roles(void);
/* Gives the gateway one more role. Call it before the cluster is created. */
void cluster_add_gateway_role(const char *role);
/* Gives each process that starts from now on the file /NAME. Both texts are borrowed. */
void cluster_provide_file(const char *name, const char *text);
/* Changes a setting of a running cluster, and of the processes that start from now on. */
void cluster_change_setting(const char *setting);
/* Does the same, but does not wait until the cluster is stable. */
void cluster_request_setting(const char *setting);
/* Appends the options for the configured keys that begin with a prefix. */
void cluster_append_settings(const char *prefix, struct tide_buf *out);
/* Starts the gateway and at least three ingesters, and waits until they are stable. One ingester
 * stands for a single process, which has no gateway. */
void cluster_create(int ingesters, bool has_zones);
bool cluster_is_single(void);
/* Returns the machine to which clients send their requests. */
struct sim_machine *cluster_entry(void);
/* Returns whether the ingesters have the roles of the entry, and the clients may use them. */
bool cluster_has_load_balancer(void);
/* Returns the entry, or with a load balancer mostly a running ingester. */
struct sim_machine *cluster_random_entry(void);
struct sim_machine *cluster_random_ingester(void);

/* Starts the process of a machine, unless it runs. It must not exit by itself, unless its disk has
 * a fault; then it is restarted. */
void cluster_start(struct sim_machine *machine);
/* Allows the process to exit by itself, until it is started again. It is not restarted. */
void cluster_allow_exit(const struct sim_machine *machine);
/* Ends the process with sim_terminate(), sim_kill() or sim_power_off(), and waits for that. */
void cluster_stop(struct sim_machine *machine, void (*how)(struct sim_machine *));

struct response {
    int status;         /* 0: there was no response. */
    bool is_incomplete; /* It warns that the WAL archive is still being replayed. */
    json_t *json;       /* The caller owns it. NULL if the body is not JSON. */
    char text[400];     /* The beginning of the body. */
};
struct request {
    const char *tenant;
    const char *method; /* NULL: GET. */
    const char *path;
    const char *headers; /* NULL, or lines that end with CRLF. */
    struct tide_slice body;
    struct tide_buf *into; /* If set, it gets the body of the response, which need not be JSON. */
    const char *authorization; /* The value of that header. NULL: the token of the operator. */
    bool is_balanced;          /* requests_send() may pass it to any process that has the roles. */
    bool may_be_rejected;      /* requests_send() also returns the status 400 or 422. */
};
struct response cluster_request(struct sim_machine *machine, const struct request *request,
                                int64_t timeout_us);
/* Repeats a POST without a body until it succeeds. */
void cluster_post(const char *path);
/* Returns `data` of a response, or NULL. It is valid until the next call returns. */
const json_t *cluster_get(const char *tenant, const char *path);
const json_t *cluster_status(void);
/* Runs `tidemark` with these arguments as soon as a machine is free, and returns its exit status.
 */
int cluster_run(struct sim_machine *machine, const char *format, ...) TIDE_PRINTF(2, 3);
/* Runs `tidemark` on the console in the same way, and appends what is printed meanwhile. */
int cluster_run_into(const char *arguments, struct tide_buf *out);
/* Runs `tidemark cluster` on the console in the same way. */
int cluster_command(const char *format, ...) TIDE_PRINTF(1, 2);
/* Flushes and compacts everything. */
void cluster_compact(void);

bool cluster_has_alarm(const char *name);
/* Returns whether an ingester leads a shard or the control group, or there is no status. */
bool cluster_may_lead(const struct sim_machine *machine);
void cluster_await_ready(struct sim_machine *machine);
/* Until its takeover, an installation may be fenced instead of ready. A clone always may. */
void cluster_expect_fences(bool expects);
void cluster_await_stable(void);

#endif
