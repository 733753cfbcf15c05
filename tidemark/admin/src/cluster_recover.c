#include "tide/admin/cluster_recover.h"

#include "tide/base/clock.h"
#include "tide/base/rfc3339.h"
#include "tide/shardrpc/client.h"

#include <inttypes.h>
#include <stdio.h>

/* Limits for a replica to lead, and for the new leader of group 0 to learn which nodes are alive.
 */
#define LEAD_MS 30000
#define LEAD_AGAIN_MS 5000
#define ORDER_MS 60000
/* Limit for all shards that are created again to read their manifests. */
#define ATTACH_MS 60000
#define ATTACH_POLL_MS 200

static void print_shard(uint32_t shard)
{
    if (shard == TIDE_CLUSTER_CONTROL)
        printf("the cluster map");
    else
        printf("shard %" PRIu32, shard);
}

static void print_plan(const struct tide_recovery *plan, bool acts)
{
    for (uint32_t i = 0; i < plan->count; i++) {
        print_shard(plan->steps[i].shard);
        if (plan->steps[i].method == TIDE_RECOVERY_RECREATE)
            printf(" has no surviving replica: node %" PRIu32
                   " creates it again from its manifests\n",
                   plan->steps[i].node);
        else if (plan->steps[i].method == TIDE_RECOVERY_SPLIT_AGAIN)
            printf(" has no surviving replica: node %" PRIu32
                   " has its data from before the split, and splits it off again\n",
                   plan->steps[i].node);
        else
            printf(" has lost its quorum: node %" PRIu32 " has the most recent surviving replica\n",
                   plan->steps[i].node);
    }
    if (plan->gone > 0)
        printf("%" PRIu32 " shards have no surviving replica and cannot be recovered: restore a "
               "backup into a new cluster\n",
               plan->gone);
    if (plan->splitting != 0)
        printf("shard %" PRIu32 " is being split off, and can be recovered only after its parent\n",
               plan->splitting);
    if (!acts)
        printf(
            "\nNothing was changed. With --force, each of these replicas becomes the only member "
            "of its Raft group.\n"
            "- A survivor that has been down does not know the nodes that have joined since. They "
            "are found only if they run.\n"
            "- Samples that only the lost nodes had are lost, usually the most recent ones.\n"
            "- A shard that is created again has only the blocks that are in a bucket, in a shared "
            "directory, or on the remaining disks.\n"
            "- The lost nodes are decommissioned. Never start them again with their old disks.\n");
}

/* ---- What is missing ---- */

/* Implements tide_catalog_sink.block. The context has the newest time of each signal. */
static void note_newest(void *context, const struct tide_block_entry *block)
{
    int64_t *newest_ms = context;

    if (block->signal < TIDE_SIGNALS && block->max_ms > newest_ms[block->signal])
        newest_ms[block->signal] = block->max_ms;
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

/* Prints from when on a shard that was created again lacks data. */
static void print_missing(struct tide_cluster_view *view, uint32_t shard, int64_t until_ms)
{
    const struct tide_cluster_catalog catalog = {.view = view};
    int64_t newest_ms[TIDE_SIGNALS];
    const struct tide_catalog_sink sink = {newest_ms, note_newest, skip_tombstone};
    struct tide_diag why = {""};
    enum tide_err err = TIDE_ERR_TIMEOUT;
    uint64_t index;
    uint32_t epoch;

    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++)
        newest_ms[signal] = INT64_MIN;
    while (err != TIDE_OK && tide_clock_mono_ms() < until_ms) {
        err = tide_cluster_catalog_list(&catalog, shard, &sink, NULL, &index, &epoch, &why);
        if (err != TIDE_OK)
            tide_clock_sleep_ms(ATTACH_POLL_MS);
    }
    if (err != TIDE_OK) {
        printf("shard %" PRIu32 " has not read its manifests yet; the log of its node will say "
               "where its data ends\n",
               shard);
        return;
    }
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        char text[TIDE_RFC3339_TEXT_MAX];

        if (newest_ms[signal] == INT64_MIN)
            printf("shard %" PRIu32 " has no blocks of %s: any that it had are missing\n", shard,
                   tide_signal_name(signal));
        else
            printf("shard %" PRIu32 " has %s until %s: later ones are missing\n", shard,
                   tide_signal_name(signal), tide_rfc3339_write(newest_ms[signal], 1000, 0, text));
    }
}

static void print_all_missing(struct tide_cluster_view *view, const struct tide_recovery *plan)
{
    const int64_t until_ms = tide_clock_mono_ms() + ATTACH_MS;

    for (uint32_t i = 0; i < plan->count; i++)
        if (plan->steps[i].method == TIDE_RECOVERY_RECREATE)
            print_missing(view, plan->steps[i].shard, until_ms);
}

/* ---- The recovery ---- */

static enum tide_err decommission(struct tide_cluster_view *view, uint32_t node,
                                  struct tide_diag *diag)
{
    const struct tide_cluster_command order = {
        .what = TIDE_CLUSTER_DECOMMISSION, .node = node, .force = true};

    return tide_cluster_command(view, &order, ORDER_MS, diag);
}

/* Makes ingesters keep the replicas that the shard has replaced earlier. */
static enum tide_err note_recovery(struct tide_cluster_view *view, uint32_t shard,
                                   struct tide_diag *diag)
{
    const struct tide_cluster_command order = {.what = TIDE_CLUSTER_NOTE_RECOVERY, .shard = shard};
    struct tide_diag why = {""};
    const enum tide_err err = tide_cluster_command(view, &order, ORDER_MS, &why);

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %" PRIu32 ": %s", shard, why.text);
    return TIDE_OK;
}

/* The lost nodes are decommissioned before any shard continues without them. If they came back
 * unrefused, they could elect a second leader. Only a leader of group 0 can decommission, so that
 * group comes first. */
static enum tide_err carry_out(struct tide_cluster_view *view, const struct tide_recovery *plan,
                               const uint32_t *lost, uint32_t lost_count, struct tide_diag *diag)
{
    const bool with_control = plan->count > 0 && plan->steps[0].shard == TIDE_CLUSTER_CONTROL;
    enum tide_err err =
        with_control ? tide_recovery_run(view, &plan->steps[0], LEAD_MS, diag) : TIDE_OK;
    uint32_t left = 0;

    for (uint32_t i = 0; err == TIDE_OK && i < lost_count; i++)
        err = decommission(view, lost[i], diag);
    for (uint32_t i = with_control; err == TIDE_OK && i < plan->count; i++)
        err = plan->steps[i].method == TIDE_RECOVERY_SURVIVOR
                  ? note_recovery(view, plan->steps[i].shard, diag)
                  : tide_recovery_replace_replicas(view, &plan->steps[i], ORDER_MS, diag);
    if (err != TIDE_OK)
        return err;
    for (uint32_t i = with_control; i < plan->count; i++) {
        struct tide_diag why = {""};

        /* The others have had time to forget their leaders while the first one failed. */
        err = tide_recovery_run(view, &plan->steps[i], left == 0 ? LEAD_MS : LEAD_AGAIN_MS, &why);
        if (err == TIDE_OK)
            continue;
        left++;
        print_shard(plan->steps[i].shard);
        printf(" was not recovered: %s\n", why.text[0] != '\0' ? why.text : tide_err_text(err));
    }
    print_all_missing(view, plan);
    printf(
        "Repeat recent deletions: a survivor that has missed one still has its unflushed data.\n");
    left += plan->splitting != 0;
    if (left > 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "%" PRIu32 " shards are not recovered yet. The lost nodes are "
                             "decommissioned: run the command again with their numbers",
                             left);
    if (plan->gone > 0)
        return tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "%" PRIu32
            " shards are lost, and requests that need them fail. The others are recovered",
            plan->gone);
    printf("\nThe cluster is recovered. Add ingesters now: until then, most shards have only one "
           "replica.\n");
    return TIDE_OK;
}

enum tide_err tide_admin_recover_cluster(struct tide_cluster_view *view, const uint32_t *lost,
                                         uint32_t lost_count, bool acts, struct tide_diag *diag)
{
    struct tide_recovery plan;
    enum tide_err err = tide_recovery_plan(view, lost, lost_count, &plan, diag);

    if (err == TIDE_OK && plan.count + plan.gone + plan.splitting == 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "every shard has a quorum without these nodes, so nothing needs to be "
                            "recovered: decommission them with --force");
    if (err == TIDE_OK)
        print_plan(&plan, acts);
    if (err == TIDE_OK && acts)
        err = carry_out(view, &plan, lost, lost_count, diag);
    tide_recovery_deinit(&plan);
    return err;
}
