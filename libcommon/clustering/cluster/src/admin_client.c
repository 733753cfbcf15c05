/* Requests the status of the cluster, and sends it commands, through any ingester that responds. */
#include "messages_private.h"
#include "view_private.h"

#include "tide/base/clock.h"
#include "tide/raft/node.h"

/* If an ingester has not responded in this time, another one is tried. */
#define TRY_MS 4000
#define RETRY_MS 100

/* Returns the node to try next: first the control leader, if it is known, then the nodes that hold
 * it, then all others. Returns 0 if there is none. */
static uint32_t choose(struct tide_cluster_view *view, const struct tide_cluster_map *map,
                       uint32_t turn)
{
    uint32_t leader = tide_cluster_view_leader(view, TIDE_CLUSTER_CONTROL, NULL);

    if (turn == 0 && leader != 0)
        return leader;
    if (turn <= map->control.replica_count && turn > 0)
        return TIDE_RAFT_NODE_OF(map->control.replicas[turn - 1].id);
    return map->node_count == 0 ? 0 : map->nodes[turn % map->node_count].id;
}

static bool is_final(enum tide_err err)
{
    return err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_NOT_LEADER && err != TIDE_ERR_TIMEOUT &&
           err != TIDE_ERR_CANCELED && err != TIDE_ERR_LIMIT;
}

/* Tries one ingester after another until one gives a final response or the time is over. The
 * request is only borrowed. */
static enum tide_err ask(struct tide_cluster_view *view, const char *method,
                         struct tide_slice request, int64_t timeout_ms, struct tide_buf *response,
                         struct tide_diag *diag)
{
    int64_t until_ms = tide_clock_mono_ms() + timeout_ms;
    struct tide_diag last = {""};
    enum tide_err err;

    err = tide_cluster_view_wait(view, timeout_ms, diag);
    if (err != TIDE_OK)
        return TIDE_ERR_UNAVAILABLE;
    for (uint32_t turn = 0;; turn++) {
        const struct tide_cluster_map *map = tide_cluster_view_map(view);
        uint32_t node = choose(view, map, turn);
        struct tide_rpc_channel *channel = node == 0 ? NULL : tide_cluster_view_channel(view, node);
        int64_t left_ms = until_ms - tide_clock_mono_ms();
        struct tide_buf copy = {0};
        struct tide_diag why = {""};

        tide_cluster_view_release(view, map);
        /* A seed may respond even if no node is at its address. */
        if (!tide_cluster_view_is_reachable(view, node)) {
            struct tide_rpc_channel *contact = tide__cluster_view_contact(view);

            channel = contact != NULL ? contact : channel;
        }
        err = TIDE_ERR_UNAVAILABLE;
        if (channel != NULL && left_ms > 0) {
            tide_buf_slice(&copy, request);
            err = tide_buf_ok(&copy);
            if (err == TIDE_OK)
                err = tide_rpc_call_wait(channel, method, &copy,
                                         left_ms < TRY_MS ? left_ms : TRY_MS, response, &why);
            tide_buf_deinit(&copy);
        }
        if (err == TIDE_OK)
            return TIDE_OK;
        tide_buf_deinit(response);
        if (is_final(err))
            return tide_diag_err(diag, err, "%s", why.text[0] != 0 ? why.text : tide_err_text(err));
        if (why.text[0] != 0)
            last = why;
        if (until_ms - tide_clock_mono_ms() <= RETRY_MS)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "no ingester responded: %s",
                                 last.text[0] != 0 ? last.text : tide_err_text(err));
        tide_clock_sleep_ms(RETRY_MS);
    }
}

enum tide_err tide_cluster_status(struct tide_cluster_view *view, int64_t timeout_ms,
                                  struct tide_cluster_status *out, struct tide_diag *diag)
{
    struct tide_buf response = {0};
    enum tide_err err =
        ask(view, TIDE__CLUSTER_STATUS, (struct tide_slice){NULL, 0}, timeout_ms, &response, diag);

    if (err == TIDE_OK)
        err = tide__status_read(tide_buf_view(&response), out, diag);
    tide_buf_deinit(&response);
    return err;
}

enum tide_err tide_cluster_command(struct tide_cluster_view *view,
                                   const struct tide_cluster_command *command, int64_t timeout_ms,
                                   struct tide_diag *diag)
{
    struct tide_buf request = {0}, response = {0};
    enum tide_err err;

    tide__command_write(command, &request);
    err = tide_buf_ok(&request);
    if (err == TIDE_OK)
        err = ask(view, TIDE__CLUSTER_ADMIN, tide_buf_view(&request), timeout_ms, &response, diag);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
    return err;
}
