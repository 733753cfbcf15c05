/* The requests of clients, which are retried as Prometheus does. */
#ifndef SIM_REQUESTS_H
#define SIM_REQUESTS_H

#include "cluster.h"

/* While this is on, each write and query of samples or lines must succeed within ten seconds of
 * retries. It begins as on. */
void requests_expect_service(bool is_expected);
/* Returns whether that has been on from this time until now. */
bool requests_service_expected_since(int64_t time_us);

struct outcome {
    json_t *json;    /* The body of the response that has succeeded. The caller owns it. */
    int64_t sent_us; /* When that attempt was sent. */
    int status;
    bool was_repeated; /* An earlier attempt has failed, and may still take effect. */
};
/* Sends a request until it succeeds. Fails the run if it is rejected, or never succeeds. */
struct outcome requests_send(struct sim_machine *machine, const struct request *request);

#endif
