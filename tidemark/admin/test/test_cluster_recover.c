/* The order of the steps of `tidemark cluster recover --force`. The test plays the cluster: it
 * defines the calls of tide/cluster/control.h itself. */
#include "tide/admin/cluster_recover.h"

#include "tide/base/slice.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static struct {
    bool control_is_lost;
    uint32_t failing; /* The shard that does not continue. */
    enum tide_err note_err;
    struct tide_buf calls;
} cluster;

enum tide_err tide_recovery_plan(struct tide_cluster_view *view, const uint32_t *lost,
                                 uint32_t lost_count, struct tide_recovery *out,
                                 struct tide_diag *diag)
{
    static struct tide_recovery_step steps[] = {{.shard = TIDE_CLUSTER_CONTROL, .node = 1},
                                                {.shard = 0, .node = 1},
                                                {.shard = 1, .node = 1},
                                                {.shard = 2, .node = 1}};
    const uint32_t first = cluster.control_is_lost ? 0 : 1;

    (void)view, (void)lost, (void)lost_count, (void)diag;
    *out = (struct tide_recovery){.steps = steps + first, .count = 4 - first};
    return TIDE_OK;
}

void tide_recovery_deinit(struct tide_recovery *recovery)
{
    (void)recovery;
}

enum tide_err tide_recovery_run(struct tide_cluster_view *view,
                                const struct tide_recovery_step *step, int64_t timeout_ms,
                                struct tide_diag *diag)
{
    (void)view, (void)timeout_ms;
    if (step->shard == TIDE_CLUSTER_CONTROL)
        tide_buf_printf(&cluster.calls, "map ");
    else
        tide_buf_printf(&cluster.calls, "shard%u ", step->shard);
    return step->shard == cluster.failing ? tide_diag_err(diag, TIDE_ERR_TIMEOUT, "no leader")
                                          : TIDE_OK;
}

enum tide_err tide_recovery_replace_replicas(struct tide_cluster_view *view,
                                             const struct tide_recovery_step *step,
                                             int64_t timeout_ms, struct tide_diag *diag)
{
    (void)view, (void)timeout_ms, (void)diag;
    tide_buf_printf(&cluster.calls, "split%u ", step->shard);
    return TIDE_OK;
}

enum tide_err tide_cluster_command(struct tide_cluster_view *view,
                                   const struct tide_cluster_command *order, int64_t timeout_ms,
                                   struct tide_diag *diag)
{
    (void)view, (void)timeout_ms, (void)diag;
    if (order->what == TIDE_CLUSTER_NOTE_RECOVERY) {
        tide_buf_printf(&cluster.calls, "note%u ", order->shard);
        return cluster.note_err;
    }
    assert_int_equal(order->what, TIDE_CLUSTER_DECOMMISSION);
    assert_true(order->force);
    tide_buf_printf(&cluster.calls, "refuse%u ", order->node);
    return TIDE_OK;
}

static void check(bool control_is_lost, uint32_t failing, enum tide_err expected, const char *calls)
{
    static const uint32_t lost[] = {2, 3};
    struct tide_diag diag = {""};

    cluster.control_is_lost = control_is_lost;
    cluster.failing = failing;
    assert_int_equal(tide_admin_recover_cluster(NULL, lost, 2, true, &diag), expected);
    assert_true(tide_slice_eq(tide_buf_view(&cluster.calls), tide_slice_str(calls)));
    tide_buf_deinit(&cluster.calls);
}

static void test_recover__refuses_the_lost_nodes_before_shards_continue(void **state)
{
    (void)state;
    check(true, UINT32_MAX - 1, TIDE_OK,
          "map refuse2 refuse3 note0 note1 note2 shard0 shard1 shard2 ");
    check(false, UINT32_MAX - 1, TIDE_OK,
          "refuse2 refuse3 note0 note1 note2 shard0 shard1 shard2 ");
}

static void test_recover__continues_the_other_shards_if_one_fails(void **state)
{
    (void)state;
    check(true, 0, TIDE_ERR_UNAVAILABLE,
          "map refuse2 refuse3 note0 note1 note2 shard0 shard1 shard2 ");
}

static void test_recover__forks_no_shard_while_nobody_can_refuse_the_lost_nodes(void **state)
{
    (void)state;
    check(true, TIDE_CLUSTER_CONTROL, TIDE_ERR_TIMEOUT, "map ");
}

static void test_recover__needs_its_note(void **state)
{
    (void)state;
    cluster.note_err = TIDE_ERR_TIMEOUT;
    check(false, UINT32_MAX - 1, TIDE_ERR_TIMEOUT, "refuse2 refuse3 note0 ");
    cluster.note_err = TIDE_OK;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_recover__refuses_the_lost_nodes_before_shards_continue),
        cmocka_unit_test(test_recover__continues_the_other_shards_if_one_fails),
        cmocka_unit_test(test_recover__forks_no_shard_while_nobody_can_refuse_the_lost_nodes),
        cmocka_unit_test(test_recover__needs_its_note),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
