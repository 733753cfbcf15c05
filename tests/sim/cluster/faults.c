#include "faults.h"

#include "cluster.h"
#include "model.h"
#include "requests.h"
#include "stores.h"
#include "swarm.h"

#include <inttypes.h>

/* A shard does not count a suspension of 20 minutes as time that has passed. */
#define SUSPEND_US (18 * SIM_MINUTE)
#define STALL_POLL_US (50 * SIM_MS)
/* Between two stalls, the work that has waited may go on for up to this time. */
#define STALL_PAUSE_US_MAX SIM_SECOND

/* ---- Operations ---- */

static int operations_running;

static int64_t random_shard(void)
{
    const size_t count = json_array_size(json_object_get(cluster_status(), "shards"));

    return count == 0 ? 0 : sim_between(0, (int64_t)count - 1);
}

void faults_split(void)
{
    const int64_t deadline_us = sim_now() + RECOVERY_US_MAX;

    while (cluster_command("split %" PRId64 " --wait", random_shard()) != 0) {
        if (sim_now() > deadline_us)
            sim_fail("no shard can be split");
        sim_sleep(5 * SIM_SECOND);
    }
}

/* The cluster may refuse an operation. */
static void *operate(void *context)
{
    const int64_t shard = random_shard(), deadline_us = sim_now() + RECOVERY_US_MAX;
    const char *node = cluster_random_ingester()->name, *other = cluster_random_ingester()->name;

    switch (cluster_is_single() ? -1 : sim_between(0, 7)) {
    case 0:
        cluster_command("transfer-leader %" PRId64 " %s:9095", shard, node);
        break;
    case 1:
        cluster_command("move %" PRId64 " %s:9095 %s:9095", shard, node, other);
        break;
    case 2:
        if (ingester_count < INGESTERS_MAX)
            cluster_start(&sim_machines[ingester_count++]);
        break;
    case 3:
        cluster_command("drain %s:9095", node);
        sim_sleep(sim_between(0, 10 * SIM_SECOND));
        while (cluster_command("activate %s:9095", node) != 0) {
            if (sim_now() > deadline_us)
                sim_fail("%s cannot be activated", node);
            sim_sleep(SIM_SECOND);
        }
        break;
    case 4:
    case 5:
        if (cluster_command("split %" PRId64, shard) == 0 && sim_one_in(3)) {
            sim_sleep(sim_between(0, SIM_MS << sim_between(0, 11)));
            cluster_command("cancel-split %" PRId64, shard);
        }
        break;
    default:
        cluster_compact();
    }
    operations_running--;
    return context;
}

/* Returns at a random moment of the operation, or between two of its steps on the machine's disk.
 */
static void start_operation(struct sim_machine *machine)
{
    const int64_t deadline_us = sim_now() + 2 * SIM_SECOND;

    operations_running++;
    sim_spawn(operate, NULL);
    if (sim_one_in(3))
        sim_sleep(sim_between(0, SIM_MS << sim_between(5, 11)));
    else
        for (int64_t changes = sim_between(1, 12); changes > 0; changes--)
            sim_await_directory_change(machine, deadline_us);
}

/* ---- Stalls ---- */

static bool has_stalls, is_staller_running;
static int64_t stall_end_us;

static struct sim_machine *random_process(void)
{
    return sim_one_in(4) ? cluster_entry() : cluster_random_ingester();
}

/* One process has an old cluster map or an old log, or its requests are overtaken by others. */
static void slow_down_method(struct sim_machine *machine, int64_t delay_us)
{
    static const char *const methods[] = {"Watch",  "Watch", "Watch", "Watch",
                                          "Frames", "Push",  "Read",  "Ask"};

    machine->slow_method = methods[sim_between(0, sizeof(methods) / sizeof(methods[0]) - 1)];
    machine->method_delay_us = delay_us;
    sim_log("%s of %s is slow", machine->slow_method, machine->name);
}

static void stall_once(void)
{
    const int64_t duration_us = sim_between(200 * SIM_MS, 3 * SIM_SECOND);
    const uint32_t machines = sim_one_in(2) ? UINT32_MAX : 1u << (random_process() - sim_machines);
    struct sim_machine *late = random_process();

    sim_log("stall of %#x for %.3f s", machines, (double)duration_us / SIM_SECOND);
    stall_end_us = sim_now() + duration_us;
    /* The commands of the operator and other installations have deadlines of their own. */
    sim_begin_stall(machines & ((2u << (GATEWAY - sim_machines)) - 1));
    if (swarm_is_on("slow methods", 80) && !sim_one_in(4))
        slow_down_method(late, duration_us);
    while (has_stalls && sim_now() < stall_end_us)
        sim_sleep(STALL_POLL_US);
    late->slow_method = NULL;
    sim_end_stall();
}

static void *stall_again_and_again(void *context)
{
    while (has_stalls) {
        stall_once();
        sim_sleep(sim_between(0, STALL_PAUSE_US_MAX));
    }
    is_staller_running = false;
    return context;
}

void faults_begin_stalls(int percent)
{
    has_stalls = swarm_is_on("stalls", percent);
    if (has_stalls && !is_staller_running)
        sim_spawn(stall_again_and_again, NULL);
    is_staller_running |= has_stalls;
}

void faults_end_stalls(void)
{
    has_stalls = false;
    sim_sleep(STALL_POLL_US);
}

void faults_await_end_of_stall(void)
{
    if (has_stalls && stall_end_us > sim_now())
        sim_sleep(stall_end_us - sim_now() - 1);
}

/* ---- Faults ---- */

static void kill_process(struct sim_machine *machine)
{
    cluster_stop(machine, sim_kill);
}

static void lose_power(struct sim_machine *machine)
{
    cluster_stop(machine, sim_power_off);
}

static void pause_process(struct sim_machine *machine)
{
    machine->is_paused = true;
}

static void block_threads(struct sim_machine *machine)
{
    machine->is_stuck = true;
}

static void isolate(struct sim_machine *machine)
{
    machine->cut_off = UINT32_MAX;
}

static void cut_from_ingesters(struct sim_machine *machine)
{
    machine->cut_off |= (uint32_t)sim_between(1, (1 << ingester_count) - 1);
}

static void cut_from_gateway(struct sim_machine *machine)
{
    machine->cut_off |= 1u << (GATEWAY - sim_machines);
}

static void slow_down_link(struct sim_machine *machine)
{
    machine->link_delay_us = sim_between(200 * SIM_MS, 700 * SIM_MS);
}

static void move_far_away(struct sim_machine *machine)
{
    machine->link_delay_us = sim_between(10 * SIM_MS, 80 * SIM_MS);
}

static void slow_down_processor(struct sim_machine *machine)
{
    machine->wake_delay_us = sim_between(150 * SIM_MS, 250 * SIM_MS);
}

/* A majority of the clocks must be right, so this happens to only one ingester in a run. It spares
 * the processes that clients use, because those would refuse their items as too new or too old. */
static void set_clock(struct sim_machine *machine)
{
    static const struct sim_machine *chosen;

    if (chosen == NULL && machine != cluster_entry() && !cluster_has_load_balancer())
        chosen = machine;
    if (machine == chosen)
        machine->clock_offset_us = sim_between(-30 * SIM_DAY, 30 * SIM_DAY);
}

static const struct fault {
    const char *name;
    void (*inject)(struct sim_machine *machine); /* NULL: it is a fault of the disk. */
    enum sim_disk_fault disk;
    const char *alarm; /* Raised in a cluster of three, in which each node takes part in writes. */
    bool is_slow;      /* The node must lose its leaderships. */
    bool is_harmless;  /* The node must not be called unhealthy. */
} faults[] = {
    {"kill -9", .inject = kill_process, .alarm = "under_replicated"},
    {"power loss", .inject = lose_power, .alarm = "under_replicated"},
    {"pause", .inject = pause_process, .alarm = "under_replicated"},
    {"stuck thread", .inject = block_threads, .alarm = "unhealthy_node"},
    {"isolation", .inject = isolate, .alarm = "under_replicated"},
    {"partial partition", .inject = cut_from_ingesters},
    {"partition from the gateway", .inject = cut_from_gateway, .alarm = "unreachable_node"},
    {"connection resets", .inject = sim_reset_connections},
    {"wrong clock", .inject = set_clock},
    {"distant zone", .inject = move_far_away, .is_harmless = true},
    {"slow link", .inject = slow_down_link, .alarm = "unhealthy_node", .is_slow = true},
    {"slow processor", .inject = slow_down_processor, .alarm = "unhealthy_node", .is_slow = true},
    {"slow disk", .disk = SIM_DISK_SLOW, .alarm = "unhealthy_node", .is_slow = true},
    {"stalled disk", .disk = SIM_DISK_STALLED, .alarm = "unhealthy_node"},
    {"frozen disk", .disk = SIM_DISK_FROZEN, .alarm = "unhealthy_node"},
    {"failing disk", .disk = SIM_DISK_FAILING, .alarm = "unhealthy_node"},
    {"full disk", .disk = SIM_DISK_FULL, .alarm = "disk_full"},
};

static const char *name_of_fault(size_t index)
{
    return faults[index].name;
}

static const struct fault *inject(struct sim_machine *machine)
{
    const struct fault *fault =
        &faults[swarm_pick(sizeof(faults) / sizeof(faults[0]), name_of_fault)];

    if (fault->inject != NULL)
        fault->inject(machine);
    else
        machine->disk_fault = fault->disk;
    /* On local disks, the deletion delay yields to the need for space. */
    if (fault->disk == SIM_DISK_FULL && !stores_have_bucket())
        model_forget_restorable();
    sim_log("fault of %s: %s; cut off from %#x", machine->name, fault->name, machine->cut_off);
    return fault;
}

void faults_disturb_s3(void)
{
    const enum sim_s3_fault fault =
        sim_one_in(2) ? SIM_S3_FLAKY : (enum sim_s3_fault)sim_between(1, SIM_S3_FAULTS - 1);
    const bool is_for_all = sim_one_in(2);

    sim_log("fault %d of S3, for %s machines", fault, is_for_all ? "all" : "some");
    for (struct sim_machine *machine = sim_machines; machine <= GATEWAY; machine++)
        machine->s3_fault = is_for_all || sim_one_in(2) ? fault : SIM_S3_HEALTHY;
}

void faults_heal_s3(void)
{
    for (struct sim_machine *machine = sim_machines; machine <= GATEWAY; machine++)
        machine->s3_fault = SIM_S3_HEALTHY;
}

static void heal(struct sim_machine *machine)
{
    sim_log("heal %s", machine->name);
    machine->is_paused = machine->is_stuck = false;
    machine->cut_off = 0;
    machine->link_delay_us = machine->wake_delay_us = 0;
    machine->clock_offset_us %= 100 * SIM_MS;
    machine->disk_fault = SIM_DISK_HEALTHY;
    cluster_start(machine);
}

static void settle(void)
{
    while (operations_running > 0)
        sim_sleep(100 * SIM_MS);
    cluster_await_stable();
}

/* A slow node may still win an election, so it gets some more time to give that up again. */
static void check_leads_nothing(struct sim_machine *machine, const struct fault *fault)
{
    /* The delays of a processor need not add up on an idle node, which then responds within the
     * 300 ms that are healthy by design (docs/design/health.md). This one exceeds them alone. */
    if (machine->wake_delay_us > 0 && cluster_may_lead(machine)) {
        machine->wake_delay_us = 320 * SIM_MS;
        sim_sleep(10 * SIM_SECOND);
    }
    for (int attempt = 0; cluster_may_lead(machine); attempt++) {
        if (attempt == 5)
            sim_fail("%s still leads with the fault \"%s\"", machine->name, fault->name);
        sim_sleep(SIM_SECOND);
    }
}

void faults_inject_one(void)
{
    struct sim_machine *machine = cluster_random_ingester();
    const struct fault *fault;

    if (!sim_one_in(3))
        start_operation(machine);
    fault = inject(machine);
    sim_sleep(sim_between(12 * SIM_SECOND, 16 * SIM_SECOND));
    if (fault->is_slow)
        check_leads_nothing(machine, fault);
    if (fault->is_harmless && cluster_has_alarm("unhealthy_node"))
        sim_fail("the harmless fault \"%s\" has raised an alarm", fault->name);
    if (ingester_count == 3 && fault->alarm != NULL && !cluster_has_alarm(fault->alarm))
        sim_fail("no alarm %s for the fault \"%s\"", fault->alarm, fault->name);
    heal(machine);
    if (sim_one_in(4)) {
        cluster_stop(machine, sim_terminate);
        cluster_start(machine);
    }
    settle();
}

void faults_inject_many(int64_t duration_us)
{
    requests_expect_service(false);
    faults_begin_stalls(50);
    for (const int64_t end_us = sim_now() + duration_us; sim_now() < end_us;) {
        struct sim_machine *machine = sim_one_in(10) ? cluster_entry() : cluster_random_ingester();

        if (stores_have_bucket() && swarm_is_on("faults of S3 among others", 75) && sim_one_in(3))
            faults_disturb_s3();
        if (operations_running < 2 && !sim_one_in(3))
            start_operation(machine);
        if (swarm_is_on("power loss of all ingesters", 65) && sim_one_in(5)) {
            sim_log("all ingesters lose power");
            for (int i = 0; i < ingester_count; i++)
                lose_power(&sim_machines[i]);
        } else {
            inject(machine);
        }
        sim_sleep(sim_between(0, 3 * SIM_SECOND));
        for (int i = 0; i < ingester_count; i++)
            if (!sim_one_in(3))
                heal(&sim_machines[i]);
        heal(cluster_entry());
        if (sim_one_in(2))
            faults_heal_s3();
        sim_sleep(sim_between(0, 2 * SIM_SECOND));
    }
    for (int i = 0; i < ingester_count; i++)
        heal(&sim_machines[i]);
    faults_heal_s3();
    faults_end_stalls();
    settle();
    requests_expect_service(true);
}

void faults_fill_disks(void)
{
    const struct request compact = {"operator", "POST", "/api/v1/admin/compact?wait=true",
                                    .headers = NULL};

    requests_expect_service(false);
    json_decref(cluster_request(cluster_entry(), &compact, SIM_MS << sim_between(5, 10)).json);
    sim_log("the disks of all ingesters are full");
    for (int i = 0; i < ingester_count; i++)
        sim_machines[i].disk_fault = SIM_DISK_FULL;
    if (!stores_have_bucket())
        model_forget_restorable();
    faults_pass_time(SIM_MINUTE);
    for (int i = 0; i < ingester_count; i++)
        heal(&sim_machines[i]);
    settle();
    requests_expect_service(true);
}

void faults_crash_in_checkpoint(struct sim_machine *machine)
{
    const int64_t deadline_us = sim_now() + 4 * SIM_SECOND;

    sim_terminate(machine);
    for (int64_t changes = sim_between(1, 80); changes > 0 && sim_now() < deadline_us; changes--)
        sim_await_directory_change(machine, deadline_us);
    (sim_one_in(3) ? sim_kill : sim_power_off)(machine);
}

void faults_replace(struct sim_machine *machine)
{
    sim_log("replace %s", machine->name);
    lose_power(machine);
    sim_disk_replace(machine);
    sim_sleep(sim_between(0, 5 * SIM_SECOND));
    if (sim_one_in(2)) /* Otherwise the new node joins after cluster.dead_node_timeout. */
        cluster_command("decommission %s:9095 --force", machine->name);
    cluster_start(machine);
    cluster_await_ready(machine);
}

void faults_pass_time(int64_t duration_us)
{
    requests_expect_service(false);
    for (const int64_t end_us = sim_now() + duration_us; sim_now() < end_us;) {
        sim_suspend(SUSPEND_US);
        sim_sleep(sim_between(2 * SIM_SECOND, 4 * SIM_SECOND));
    }
}

void faults_fast_forward(int64_t duration_us)
{
    faults_pass_time(duration_us);
    cluster_await_stable();
    requests_expect_service(true);
}
