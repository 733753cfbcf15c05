#include "cli.h"

#include "cluster_diff.h"
#include "cluster_pre_stop.h"
#include "cluster_set.h"
#include "tide/admin/cluster_recover.h"
#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/command/options.h"
#include "tide/config/config.h"
#include "tide/shardrpc/client.h"

#include "cluster.pb-c.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>

/* Timeout for one request to the cluster. */
#define ASK_MS 10000
#define POLL_MS 200

enum { EXIT_DONE = 0, EXIT_REFUSED = 1, EXIT_NOT_AS_WANTED = 3 };

static const char usage[] =
    "Usage: tidemark cluster COMMAND (--address HOST:PORT[,...] | --config.file FILE) [options]\n"
    "\n"
    "Inspects and administers a cluster. NODE is a number from status, or the HOST:PORT that\n"
    "the node advertises.\n";

struct cli;
struct command {
    int (*run)(struct cli *cli);
};

struct cli {
    struct command command;
    struct tide_config config;
    struct tide_rpc_env *env;
    struct tide_cluster_view *view;
    int64_t timeout_ms;
    const char *except; /* Addresses, separated by commas. NULL without --except. */
    bool json, wait, force;
    char **args; /* After the command. */
    int arg_count;
};

static int failure(enum tide_err err, const struct tide_diag *diag)
{
    fprintf(stderr, "tidemark cluster: %s\n",
            diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return EXIT_REFUSED;
}

static bool number_arg(const struct cli *cli, int i, uint32_t *out)
{
    int64_t n;

    if (i >= cli->arg_count || !tide_number_parse_i64(tide_slice_str(cli->args[i]), &n) || n < 0 ||
        n > UINT32_MAX)
        return false;
    *out = (uint32_t)n;
    return true;
}

/* Reads a node from its number or its address. Returns false if it is neither; an unknown address
 * has been reported. */
static bool node_arg(const struct cli *cli, int i, uint32_t *out)
{
    const struct tide_cluster_map *map;
    bool found = false;

    if (i >= cli->arg_count || strchr(cli->args[i], ':') == NULL)
        return number_arg(cli, i, out);
    map = tide_cluster_view_map(cli->view);
    for (uint32_t n = 0; n < map->node_count; n++) {
        if (map->nodes[n].state == TIDE_NODE_REMOVED ||
            strcmp(map->nodes[n].address, cli->args[i]) != 0)
            continue;
        *out = map->nodes[n].id;
        found = true;
    }
    tide_cluster_view_release(cli->view, map);
    if (!found)
        fprintf(stderr, "tidemark cluster: no node has the address %s\n", cli->args[i]);
    return found;
}

/* ---- status ---- */

static void print_status(const struct cli *cli, const struct tide_cluster_status *status)
{
    struct tide_buf text = {0};

    if (!cli->json) {
        tide_cluster_status_table(status, stdout);
        return;
    }
    tide_cluster_status_json(status, &text);
    printf("%.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

static int run_status(struct cli *cli)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + cli->timeout_ms;

    if (cli->arg_count > 0)
        return tide_options_failure("cluster", "status takes no argument");
    while (true) {
        struct tide_cluster_status status = {0};
        struct tide_diag diag = {{0}};
        const enum tide_err err = tide_cluster_status(cli->view, ASK_MS, &status, &diag);
        const bool settled = err == TIDE_OK && tide_cluster_is_stable(&status, NULL);

        if (settled || !cli->wait || tide_clock_mono_ms() >= deadline_ms) {
            bool good;

            if (err != TIDE_OK)
                return failure(err, &diag);
            good = settled && (cli->wait || !tide_alarms_any(&status));
            print_status(cli, &status);
            tide_cluster_status_deinit(&status);
            return good ? EXIT_DONE : EXIT_NOT_AS_WANTED;
        }
        if (err == TIDE_OK)
            tide_cluster_status_deinit(&status);
        tide_clock_sleep_ms(POLL_MS);
    }
}

/* ---- Commands ---- */

/* Returns whether the cluster's state shows that the command has completed. */
static bool is_command_done(const struct tide_cluster_command *order,
                            const struct tide_cluster_status *status)
{
    const struct tide_cluster_map *map = status->map;
    const struct tide_cluster_node *node = tide_cluster_map_node(map, order->node);
    const struct tide_cluster_replica *replica;

    switch (order->what) {
    case TIDE_CLUSTER_DRAIN:
        return node != NULL && node->state == TIDE_NODE_DRAINED;
    case TIDE_CLUSTER_ACTIVATE:
        return node != NULL && node->state == TIDE_NODE_ACTIVE &&
               tide_cluster_is_stable(status, NULL);
    case TIDE_CLUSTER_DECOMMISSION:
        return node == NULL || node->state == TIDE_NODE_REMOVED;
    case TIDE_CLUSTER_MOVE:
        replica = tide_cluster_shard_replica_on(&map->shards[order->shard], order->to_node);
        return tide_cluster_shard_replica_on(&map->shards[order->shard], order->node) == NULL &&
               replica != NULL && replica->state == TIDE_REPLICA_VOTER;
    case TIDE_CLUSTER_LEAD:
        return tide_shard_state(status, order->shard).leader == order->node;
    case TIDE_CLUSTER_SPLIT: {
        const uint32_t child = tide_cluster_map_child(map, order->shard, order->shard_count);

        return child != 0 && child < map->shard_count - map->is_splitting;
    }
    case TIDE_CLUSTER_CANCEL_SPLIT:
    case TIDE_CLUSTER_SPLIT_AGAIN:
    case TIDE_CLUSTER_RECREATE_SHARD:
    case TIDE_CLUSTER_NOTE_RECOVERY:
    case TIDE_CLUSTER_SET:
    case TIDE_CLUSTER_SET_STORE_ID:
        return true; /* The new map has the change already. */
    }
    return false;
}

static int wait_for_command(struct cli *cli, const struct tide_cluster_command *order,
                            int64_t deadline_ms)
{
    while (true) {
        struct tide_cluster_status status = {0};
        bool done = false, canceled = false;

        if (tide_cluster_status(cli->view, ASK_MS, &status, NULL) == TIDE_OK) {
            done = order->shard < status.map->shard_count && is_command_done(order, &status);
            canceled = order->what == TIDE_CLUSTER_SPLIT && status.known->control_leader != 0 &&
                       !tide_cluster_map_is_splitting(status.map, order->shard);
            tide_cluster_status_deinit(&status);
        }
        if (done)
            return EXIT_DONE;
        if (canceled) {
            fprintf(stderr, "tidemark cluster: the split was canceled\n");
            return EXIT_REFUSED;
        }
        if (tide_clock_mono_ms() >= deadline_ms) {
            fprintf(
                stderr,
                "tidemark cluster: timed out waiting; the operation continues in the background\n");
            return EXIT_NOT_AS_WANTED;
        }
        tide_clock_sleep_ms(POLL_MS);
    }
}

/* Sends all commands before it waits for the first. Otherwise a drain could move replicas to the
 * node that is drained next. */
static int run_commands(struct cli *cli, const struct tide_cluster_command *orders, size_t count)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + cli->timeout_ms;
    int status = EXIT_DONE;

    for (size_t i = 0; i < count; i++) {
        struct tide_diag diag = {{0}};
        const enum tide_err err = tide_cluster_command(cli->view, &orders[i], ASK_MS, &diag);

        if (err != TIDE_OK)
            return failure(err, &diag);
    }
    for (size_t i = 0; i < count && cli->wait && status == EXIT_DONE; i++)
        status = wait_for_command(cli, &orders[i], deadline_ms);
    return status;
}

static int run_node_command(struct cli *cli, enum tide_cluster_command_type what)
{
    struct tide_cluster_command order = {.what = what, .force = cli->force};

    if (cli->arg_count != 1 || !node_arg(cli, 0, &order.node))
        return tide_options_failure("cluster", "expected one node, as a number or an address");
    return run_commands(cli, &order, 1);
}

static int drain_others(struct cli *cli)
{
    struct tide_cluster_command orders[TIDE_CLUSTER_NODES_MAX];
    const struct tide_cluster_map *map;
    size_t count = 0;

    if (cli->arg_count != 1)
        return tide_options_failure("cluster", "expected: drain PATTERN --except HOST:PORT[,…]");
    map = tide_cluster_view_map(cli->view);
    for (uint32_t n = 0; n < map->node_count; n++) {
        const struct tide_cluster_node *node = &map->nodes[n];

        if (node->state == TIDE_NODE_REMOVED || node->state == TIDE_NODE_DRAINED ||
            fnmatch(cli->args[0], node->address, 0) != 0 ||
            tide_comma_list_has(tide_slice_str(cli->except), tide_slice_str(node->address)))
            continue;
        printf("draining node %u at %s\n", node->id, node->address);
        orders[count++] =
            (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = node->id};
    }
    tide_cluster_view_release(cli->view, map);
    (void)fflush(stdout); /* The wait may take hours. */
    return run_commands(cli, orders, count);
}

static int run_drain(struct cli *cli)
{
    return cli->except != NULL ? drain_others(cli) : run_node_command(cli, TIDE_CLUSTER_DRAIN);
}

static int run_activate(struct cli *cli)
{
    return run_node_command(cli, TIDE_CLUSTER_ACTIVATE);
}

static int run_decommission(struct cli *cli)
{
    return run_node_command(cli, TIDE_CLUSTER_DECOMMISSION);
}

static int run_recover(struct cli *cli)
{
    uint32_t lost[TIDE_CLUSTER_NODES_MAX];
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (cli->arg_count < 1 || cli->arg_count > TIDE_CLUSTER_NODES_MAX)
        return tide_options_failure("cluster", "expected the lost nodes, as numbers or addresses");
    for (int i = 0; i < cli->arg_count; i++)
        if (!node_arg(cli, i, &lost[i]))
            return tide_options_failure("cluster",
                                        "expected the lost nodes, as numbers or addresses");
    err = tide_admin_recover_cluster(cli->view, lost, (uint32_t)cli->arg_count, cli->force, &diag);
    return err == TIDE_OK ? EXIT_DONE : failure(err, &diag);
}

static int run_move(struct cli *cli)
{
    struct tide_cluster_command order = {.what = TIDE_CLUSTER_MOVE};

    if (cli->arg_count != 3 || !number_arg(cli, 0, &order.shard) ||
        !node_arg(cli, 1, &order.node) || !node_arg(cli, 2, &order.to_node))
        return tide_options_failure("cluster", "expected: move SHARD FROM TO");
    return run_commands(cli, &order, 1);
}

static int run_lead(struct cli *cli)
{
    struct tide_cluster_command order = {.what = TIDE_CLUSTER_LEAD};

    if (cli->arg_count != 2 || !number_arg(cli, 0, &order.shard) || !node_arg(cli, 1, &order.node))
        return tide_options_failure("cluster", "expected: transfer-leader SHARD NODE");
    return run_commands(cli, &order, 1);
}

static int run_split(struct cli *cli)
{
    struct tide_cluster_command order = {.what = TIDE_CLUSTER_SPLIT};
    struct tide_cluster_status status = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (cli->arg_count != 1 || !number_arg(cli, 0, &order.shard))
        return tide_options_failure("cluster", "expected: split SHARD");
    /* The view may have an older map than the control leader. */
    err = tide_cluster_status(cli->view, ASK_MS, &status, &diag);
    if (err != TIDE_OK)
        return failure(err, &diag);
    order.shard_count = status.map->shard_count;
    tide_cluster_status_deinit(&status);
    return run_commands(cli, &order, 1);
}

static int run_cancel_split(struct cli *cli)
{
    struct tide_cluster_command order = {.what = TIDE_CLUSTER_CANCEL_SPLIT};

    if (cli->arg_count != 1 || !number_arg(cli, 0, &order.shard))
        return tide_options_failure("cluster", "expected: cancel-split SHARD");
    return run_commands(cli, &order, 1);
}

static int run_pre_stop(struct cli *cli)
{
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (cli->arg_count > 0)
        return tide_options_failure("cluster", "pre-stop takes no argument");
    err = cluster_pre_stop(cli->view, cli->timeout_ms, &diag);
    return err == TIDE_OK ? EXIT_DONE : failure(err, &diag);
}

static int run_set(struct cli *cli)
{
    struct tide_diag diag = {{0}};
    const enum tide_err err =
        cluster_set(cli->view, cli->args, cli->arg_count, cli->force, ASK_MS, &diag);

    return err == TIDE_OK ? EXIT_DONE : failure(err, &diag);
}

static int run_settings(struct cli *cli)
{
    struct tide_cluster_status status = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (cli->arg_count > 0)
        return tide_options_failure("cluster", "settings takes no argument");
    err = tide_cluster_status(cli->view, ASK_MS, &status, &diag);
    if (err == TIDE_OK)
        err = cluster_print_sources(status.map, cli->json);
    tide_cluster_status_deinit(&status);
    return err == TIDE_OK ? EXIT_DONE : failure(err, &diag);
}

static int run_diff(struct cli *cli)
{
    struct tide_config_flags flags = {.expand_env = cli->config.ruler.expand_env};
    struct tide_cluster_status status = {0};
    struct tide_diag diag = {{0}};
    struct tide_config config;
    enum tide_err err;

    if (cli->arg_count != 1)
        return tide_options_failure("cluster", "expected: diff FILE");
    flags.config_path = cli->args[0];
    /* The file may leave its role and its seeds to the command line. */
    *tide_config_flag(&flags, "target") = "querier";
    *tide_config_flag(&flags, "cluster.seeds") = cli->config.seeds.items[0];
    err = tide_config_load(&flags, &config, &diag);
    if (err == TIDE_OK)
        err = tide_cluster_status(cli->view, ASK_MS, &status, &diag);
    if (err != TIDE_OK) {
        tide_config_deinit(&config);
        return failure(err, &diag);
    }
    err = cluster_diff(status.map, &config, &diag);
    tide_cluster_status_deinit(&status);
    tide_config_deinit(&config);
    if (err != TIDE_ERR_INVALID)
        return err == TIDE_OK ? EXIT_DONE : failure(err, &diag);
    printf("the cluster would not apply this file: %s\n", diag.text);
    return EXIT_NOT_AS_WANTED;
}

/* ---- digest ---- */

static void print_digest(const struct cli *cli, uint32_t shard,
                         const struct tide_replica_digest *digests, uint32_t count, bool same)
{
    if (cli->json)
        printf("{\"shard\":%u,\"same\":%s,\"replicas\":[", shard, same ? "true" : "false");
    else
        printf("shard %-4u %s", shard, same ? "same     " : "DIFFERENT");
    for (uint32_t i = 0; i < count; i++) {
        const struct tide_replica_digest *d = &digests[i];

        if (cli->json)
            printf("%s{\"node\":%u,\"error\":\"%s\",\"index\":%" PRIu64 ",\"digest\":\"%016" PRIx64
                   "%016" PRIx64 "\"}",
                   i > 0 ? "," : "", d->node, d->err == TIDE_OK ? "" : tide_err_text(d->err),
                   d->index, d->value.hi, d->value.lo);
        else if (d->err != TIDE_OK)
            printf("  node %u: %s", d->node, tide_err_text(d->err));
        else
            printf("  node %u: %016" PRIx64 "%016" PRIx64 " at %" PRIu64, d->node, d->value.hi,
                   d->value.lo, d->index);
    }
    printf(cli->json ? "]}\n" : "\n");
}

static int compare_shard(struct cli *cli, uint32_t shard, bool *all_same)
{
    struct tide_replica_digest digests[TIDE_CLUSTER_REPLICAS_MAX];
    struct tide_diag diag = {{0}};
    uint32_t count = 0;
    bool same = false;
    const enum tide_err err =
        tide_shard_digests(cli->view, shard, cli->timeout_ms, digests, &count, &same, &diag);

    if (err != TIDE_OK)
        return failure(err, &diag);
    print_digest(cli, shard, digests, count, same);
    *all_same = *all_same && same;
    return EXIT_DONE;
}

static int run_digest(struct cli *cli)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(cli->view);
    const uint32_t shard_count = map->shard_count;
    bool all_same = true;
    int status = EXIT_DONE;

    tide_cluster_view_release(cli->view, map);
    if (cli->arg_count == 0)
        for (uint32_t shard = 0; shard < shard_count && status == EXIT_DONE; shard++)
            status = compare_shard(cli, shard, &all_same);
    for (int i = 0; i < cli->arg_count && status == EXIT_DONE; i++) {
        uint32_t shard;

        if (!number_arg(cli, i, &shard))
            return tide_options_failure("cluster", "expected: digest [SHARD…]");
        status = compare_shard(cli, shard, &all_same);
    }
    if (status == EXIT_DONE && !all_same)
        return EXIT_NOT_AS_WANTED;
    return status;
}

/* ---- Command line ---- */

static enum tide_err read_arguments(int argc, char **argv, struct cli *cli,
                                    struct tide_config_flags *flags, struct tide_config_tls *tls,
                                    struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Commands"),
        {"status", TIDE_OPTION_COMMAND, &(struct command){run_status},
         "Show nodes, shards and alarms. Exits with 3 if the cluster is not stable."},
        {"settings", TIDE_OPTION_COMMAND, &(struct command){run_settings},
         "List the cluster settings with their sources: default, file or override."},
        {"diff FILE", TIDE_OPTION_COMMAND, &(struct command){run_diff},
         "Show which settings a configuration file would change. Exits with 3 if the cluster would "
         "not apply it."},
        {"set [KEY=VALUE...]", TIDE_OPTION_COMMAND, &(struct command){run_set},
         "Override cluster settings, such as retention=90d, or list them. KEY= drops an "
         "override."},
        {"drain NODE", TIDE_OPTION_COMMAND, &(struct command){run_drain},
         "Move all replicas off a node, so that it can be stopped."},
        {"activate NODE", TIDE_OPTION_COMMAND, &(struct command){run_activate},
         "Let a draining or drained node receive replicas again."},
        {"pre-stop", TIDE_OPTION_COMMAND, &(struct command){run_pre_stop},
         "For the preStop hook of the pod POD_NAME in POD_NAMESPACE: drain its ingester if the "
         "StatefulSet shrinks, or else wait while a shard needs it for its quorum."},
        {"decommission NODE", TIDE_OPTION_COMMAND, &(struct command){run_decommission},
         "Permanently remove a drained node, or a dead one with --force."},
        {"recover NODE...", TIDE_OPTION_COMMAND, &(struct command){run_recover},
         "Recover shards that lost their quorum with these nodes. Without --force, this is a dry "
         "run."},
        {"move SHARD FROM TO", TIDE_OPTION_COMMAND, &(struct command){run_move},
         "Move a replica of a shard from one node to another."},
        {"transfer-leader SHARD NODE", TIDE_OPTION_COMMAND, &(struct command){run_lead},
         "Make a node the preferred leader of a shard."},
        {"split SHARD", TIDE_OPTION_COMMAND, &(struct command){run_split},
         "Split a shard in two, while it serves."},
        {"cancel-split SHARD", TIDE_OPTION_COMMAND, &(struct command){run_cancel_split},
         "Cancel a split that is still being prepared."},
        {"digest [SHARD...]", TIDE_OPTION_COMMAND, &(struct command){run_digest},
         "Compare hashes of all replicas. Exits with 3 if they differ."},
        TIDE_OPTION_SECTION("Options"),
        {"--address HOST:PORT[,...]", TIDE_OPTION_TEXT, tide_config_flag(flags, "cluster.seeds"),
         "RPC addresses of one or more ingesters."},
        {"--config.file FILE", TIDE_OPTION_TEXT, &flags->config_path,
         "Read cluster.seeds and cluster.tls from this file."},
        {"--config.expand-env", TIDE_OPTION_FLAG, &flags->expand_env,
         "Replace ${VAR} in that file."},
        {"--tls-ca FILE", TIDE_OPTION_TEXT, &tls->ca,
         "With --address: the authority of the cluster's certificates."},
        {"--tls-cert FILE", TIDE_OPTION_TEXT, &tls->cert, "The certificate of this command."},
        {"--tls-key FILE", TIDE_OPTION_TEXT, &tls->key, "Its key."},
        {"--tls-server-name NAME", TIDE_OPTION_TEXT, &tls->server_name,
         "The name in the certificates of the ingesters."},
        {"--except HOST:PORT[,...]", TIDE_OPTION_TEXT, &cli->except,
         "With drain: NODE is a pattern such as 'ingester-*'. Drain all other nodes whose address "
         "matches it, if there are any."},
        {"--wait", TIDE_OPTION_FLAG, &cli->wait,
         "Wait until the operation is complete, or with status, until the cluster is stable."},
        {"--timeout DURATION", TIDE_OPTION_TIME, &cli->timeout_ms,
         "Timeout of --wait, pre-stop and digest (default: 10m). A value below 10s also limits "
         "connecting to "
         "the cluster."},
        {"--json", TIDE_OPTION_FLAG, &cli->json, "Print JSON."},
        {"--force", TIDE_OPTION_FLAG, &cli->force,
         "Force decommission or recover. With set, switch to a new object store without migrating "
         "blocks."},
    };
    const enum tide_err err =
        tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &cli->arg_count, diag);
    const struct tide_option_row *command;

    if (err != TIDE_OK)
        return err;
    command = cli->arg_count == 0 ? NULL : tide_options_command(TIDE_OPTIONS(usage, rows), argv[1]);
    if (command == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "expected a command, such as status");
    if (*tide_config_flag(flags, "cluster.seeds") == NULL && flags->config_path == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--address or --config.file is required");
    if ((tls->ca == NULL) != (tls->cert == NULL) || (tls->ca == NULL) != (tls->key == NULL))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--tls-ca, --tls-cert and --tls-key must be used together");
    if (cli->except != NULL && strcmp(argv[1], "drain") != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--except is only for drain");
    cli->command = *(const struct command *)command->to;
    cli->args = argv + 2;
    cli->arg_count--;
    return TIDE_OK;
}

static int configure(int argc, char **argv, struct cli *cli)
{
    struct tide_config_flags flags = {0};
    struct tide_config_tls tls = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (read_arguments(argc, argv, cli, &flags, &tls, &diag) != TIDE_OK)
        return tide_options_failure("cluster", diag.text);
    *tide_config_flag(&flags, "target") = "querier"; /* The file may be an ingester's. */
    err = tide_config_load(&flags, &cli->config, &diag);
    if (err != TIDE_OK)
        return failure(err, &diag);
    if (tls.ca != NULL)
        cli->config.tls = tls;
    return EXIT_DONE;
}

static enum tide_err reach(struct cli *cli, struct tide_diag *diag)
{
    const struct tide_config *c = &cli->config;
    const struct tide_rpc_options rpc = tide_config_rpc(c);
    struct tide_cluster_view_options view = {.seeds = c->seeds.items,
                                             .seed_count = (uint32_t)c->seeds.count};
    enum tide_err err = tide_rpc_env_new(&rpc, &cli->env, diag);

    view.env = cli->env;
    if (err == TIDE_OK)
        err = tide_cluster_view_new(&view, &cli->view, diag);
    if (err == TIDE_OK)
        err = tide_cluster_view_wait(cli->view, cli->timeout_ms < ASK_MS ? cli->timeout_ms : ASK_MS,
                                     diag);
    return err;
}

int cluster_cli(int argc, char **argv)
{
    struct cli cli = {.timeout_ms = 600000};
    struct tide_diag diag = {{0}};
    enum tide_err err;
    int status;

    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    status = configure(argc, argv, &cli);
    if (status == EXIT_DONE) {
        err = reach(&cli, &diag);
        status = err == TIDE_OK ? cli.command.run(&cli) : failure(err, &diag);
    }
    tide_cluster_view_free(cli.view);
    tide_rpc_env_free(cli.env);
    tide_config_deinit(&cli.config);
    return status;
}
