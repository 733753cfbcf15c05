#include "requests.h"

#define OUTAGE_US_MAX (10 * SIM_SECOND)
#define ATTEMPT_US (3 * SIM_SECOND)
#define RETRY_US (200 * SIM_MS)
/* No fault lasts for so many attempts. Suspensions make the time useless for this limit. */
#define ATTEMPTS_MAX 1500

static int64_t expected_since_us;

void requests_expect_service(bool is_expected)
{
    expected_since_us = is_expected ? sim_now() : SIM_NEVER;
}

bool requests_service_expected_since(int64_t time_us)
{
    return expected_since_us <= time_us;
}

static bool has_succeeded(const struct request *request, const struct response *response)
{
    if (response->is_incomplete)
        return false;
    if (request->may_be_rejected && (response->status == 400 || response->status == 422))
        return true;
    if (request->method == NULL)
        return response->status == 200 && (response->json != NULL || request->into != NULL);
    /* An earlier attempt may have deleted it. */
    return response->status / 100 == 2 ||
           (response->status == 404 && strcmp(request->method, "DELETE") == 0);
}

/* Deletions, dashboards and rules wait for the leader, however long it is stuck. */
static bool must_be_served(const struct sim_machine *machine, const struct request *request)
{
    return machine != READER && strstr(request->path, "/delete") == NULL &&
           strstr(request->path, "/dashboards") == NULL && strstr(request->path, "/rules/") == NULL;
}

/* Each process has its own cluster map and caches, so a read at one may miss a write at another.
 * While service is expected, a load balancer would have to know which ones have faults. */
static struct sim_machine *choose_machine(struct sim_machine *named, const struct request *request)
{
    const bool is_free = request->is_balanced && named == cluster_entry();

    return is_free && expected_since_us == SIM_NEVER ? cluster_random_entry() : named;
}

struct outcome requests_send(struct sim_machine *named, const struct request *request)
{
    /* Anything but a write gets the time to go on to other replicas by itself. */
    const bool is_write = request->body.len > 0 && request->into == NULL;
    const int64_t timeout_us = is_write ? ATTEMPT_US : OUTAGE_US_MAX;
    int64_t start_us = sim_now();

    for (int attempt = 0;; attempt++) {
        struct sim_machine *machine = choose_machine(named, request);
        const int64_t sent_us = sim_now();
        const struct response response = cluster_request(machine, request, timeout_us);
        const char *failure = NULL;
        int64_t since_us;

        since_us = start_us > expected_since_us ? start_us : expected_since_us;
        if (response.is_incomplete && attempt < ATTEMPTS_MAX) /* A replay takes its time. */
            start_us = sim_now();
        else if (must_be_served(machine, request) && sim_now() - since_us >= OUTAGE_US_MAX)
            failure = "no service for 10 s";
        else if (has_succeeded(request, &response))
            return (struct outcome){response.json, sent_us, response.status, attempt > 0};
        else if (response.status / 100 == 4 && response.status != 429 && response.status != 408)
            failure = "a request is rejected";
        else if (attempt == ATTEMPTS_MAX)
            failure = "a request never succeeds";
        (failure != NULL ? sim_fail : sim_log)(
            "%s: %s of %s at %s: %d %s", failure != NULL ? failure : "a request is retried",
            request->path, request->tenant, machine->name, response.status, response.text);
        json_decref(response.json);
        sim_sleep(RETRY_US);
    }
}
