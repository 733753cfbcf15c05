/* The installation has users. All other clients are the operator, and one user may only see the
 * series and streams with id="0". Its queries have no such matcher, so each querier and ingester
 * has to apply the restriction, to heads, blocks and cached results alike. */
#include "../cluster.h"
#include "../queries.h"
#include "workloads.h"

/* The hashes are SHA-256 of SIM_TOKEN, and bcrypt of "secret" with the lowest cost. */
static const char web_configuration[] =
    "users:\n"
    "- username: operator\n"
    "  bearer_token: de7e2663ca8dd1f6b41b0f886133ca7c474ae78866c23e2748f61d32d91b9af7\n"
    "  tenants: ['*']\n"
    "  rights: [read, write, rules, dashboards, admin]\n"
    "- username: team\n"
    "  password: $2b$04$simulationsimulationsuW2rXnkz/NTzDBHSPUjg/iopPTW5y8ZG\n"
    "  selectors: ['{id=\"0\"}', '{id=~\"0|none\", job=\"m\"}']\n"
    "  tenants: [tenant-0, tenant-1]\n"
    "  rights: [read]\n";
#define TEAM "Basic dGVhbTpzZWNyZXQ=" /* team:secret */

static void configure(const struct workload_plan *plan)
{
    (void)plan;
    cluster_provide_file("web.yml", web_configuration);
    cluster_configure("http.web_config_file=/web.yml");
}

/* Returns whether the items of a client have the label `id`, without padding, and the user's
 * tenant.
 */
static bool is_readable(const struct client *client)
{
    const bool is_padded = client->kind == CLIENT_SAMPLES && client->padding_bytes > 0;

    return strncmp(client->tenant, "tenant-", strlen("tenant-")) == 0 && !is_padded &&
           client->kind != CLIENT_DASHBOARDS && client->kind != CLIENT_SPANS;
}

static void *query_forever(void *context)
{
    for (;;) {
        struct client *client;

        sim_sleep(sim_between(0, 3 * SIM_SECOND));
        client = &model_clients[sim_between(0, (int64_t)model_client_count - 1)];
        if (is_readable(client))
            queries_verify_restricted(client, TEAM, 0);
    }
    return context;
}

static void start(const struct workload_plan *plan)
{
    (void)plan;
    sim_spawn(query_forever, NULL);
}

static void expect_status(struct request request, int status)
{
    const struct response response = cluster_request(cluster_entry(), &request, SIM_MINUTE);

    json_decref(response.json);
    if (response.status != status)
        sim_fail("%s of %s with \"%s\" gets %d, not %d: %s", request.path, request.tenant,
                 request.authorization, response.status, status, response.text);
}

static void finish(void)
{
    static const char labels[] = "/api/v1/labels";

    expect_status((struct request){"tenant-0", .path = labels, .authorization = "Bearer x"}, 401);
    expect_status((struct request){"other", .path = labels, .authorization = TEAM}, 403);
    expect_status((struct request){"tenant-0", "POST", "/api/v1/write", .authorization = TEAM},
                  403);
    expect_status(
        (struct request){"tenant-0", .path = "/api/v1/status/identity", .authorization = TEAM},
        200);
}

const struct workload workload_users = {"users", 20, configure, start, .finish = finish};
