/* What do three replicas cost? Three nodes in one process, all on one disk, frames handed over in
 * memory: proposals of a fixed size to each group's leader, a bounded number in flight, checkpoints
 * as a store would make them; then reads; then what idle groups cost. Baseline: raft_bench, one
 * replica. Usage: raft_cluster_bench DIR [seconds] [groups] [item bytes] [bytes in flight a group]
 */
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/raft/node.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define NODES 3
#define GROUPS_MAX 256
#define IN_FLIGHT_BYTES_DEFAULT ((size_t)256 << 10)
#define CHECKPOINT_BYTES ((uint64_t)16 << 20)
#define SAMPLES_MAX (1u << 20)
#define READERS 4

struct replica {
    struct tide_raft_group *group;
    struct bench *bench;
    uint32_t node, number;
};

struct bench {
    struct tide_raft_node *nodes[NODES];
    uint32_t group_count;
    size_t item_bytes, in_flight_max;
    struct replica replicas[NODES][GROUPS_MAX];

    pthread_mutex_t lock; /* Guards all below. */
    pthread_cond_t room;
    size_t in_flight[GROUPS_MAX];
    uint32_t *latencies_us;
    uint32_t latency_count;
    uint64_t bytes, failures, reads;
    uint64_t frames, frame_bytes;
    bool stops, closes;
};

static struct bench bench;

static void sleep_ms(long ms)
{
    struct timespec pause = {ms / 1000, ms % 1000 * 1000000};

    nanosleep(&pause, NULL);
}

static double cpu_seconds(void)
{
    struct rusage usage;

    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

static void fail(const char *what, enum tide_err err)
{
    fprintf(stderr, "raft_cluster_bench: %s: %s\n", what, tide_err_text(err));
    exit(1);
}

/* context: the sending node's number + 1, as a pointer into numbers. */
static const uint32_t numbers[NODES] = {1, 2, 3};

static void net_send(void *context, uint32_t node, struct tide_buf *frame)
{
    bool closes;

    pthread_mutex_lock(&bench.lock);
    bench.frames++;
    bench.frame_bytes += frame->len;
    closes = bench.closes;
    pthread_mutex_unlock(&bench.lock);
    if (closes ||
        tide_raft_receive(bench.nodes[node - 1], *(const uint32_t *)context, frame) != TIDE_OK)
        tide_buf_deinit(frame);
}

static void took(int64_t start_ns)
{
    if (bench.latency_count < SAMPLES_MAX)
        bench.latencies_us[bench.latency_count++] =
            (uint32_t)((tide_clock_mono_ns() - start_ns) / 1000);
}

static enum tide_err on_apply(void *context, uint64_t index, struct tide_slice item, void *token)
{
    struct replica *replica = context;
    int64_t *start_ns = token;

    (void)index;
    if (start_ns == NULL)
        return TIDE_OK;
    pthread_mutex_lock(&bench.lock);
    bench.in_flight[replica->number] -= item.len;
    bench.bytes += item.len;
    took(*start_ns);
    pthread_cond_broadcast(&bench.room);
    pthread_mutex_unlock(&bench.lock);
    tide_mem_free(start_ns);
    return TIDE_OK;
}

static void on_failed(void *context, void *token, enum tide_err err)
{
    struct replica *replica = context;

    (void)err;
    pthread_mutex_lock(&bench.lock);
    bench.failures++;
    bench.in_flight[replica->number] -= bench.item_bytes;
    pthread_cond_broadcast(&bench.room);
    pthread_mutex_unlock(&bench.lock);
    tide_mem_free(token);
}

static enum tide_err on_restore(void *context, uint64_t index, struct tide_slice descriptor,
                                struct tide_diag *diag)
{
    (void)context, (void)index, (void)descriptor, (void)diag;
    return TIDE_OK;
}

static void on_fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                     struct tide_slice descriptor)
{
    struct replica *replica = context;

    (void)from, (void)index, (void)descriptor;
    tide_raft_fetched(replica->group, ticket, TIDE_OK);
}

static struct tide_raft_group *leader_of(uint32_t number)
{
    for (;;) {
        for (uint32_t node = 0; node < NODES; node++) {
            struct tide_raft_group_stats stats;

            tide_raft_group_stats(bench.replicas[node][number].group, &stats);
            if (stats.leads)
                return bench.replicas[node][number].group;
        }
        sleep_ms(5);
    }
}

static void open_all(const char *dir)
{
    uint64_t voters[NODES];
    struct tide_diag diag = {""};

    for (uint32_t node = 0; node < NODES; node++)
        voters[node] = TIDE_RAFT_REPLICA(node + 1, 1);
    for (uint32_t node = 0; node < NODES; node++) {
        char path[4096];
        struct tide_raft_options options = {
            .node = node + 1,
            .transport = {(void *)(uintptr_t)&numbers[node], net_send},
            .dir = path,
            .loop_threads = 1,
            .sync = true};
        enum tide_err err;

        snprintf(path, sizeof(path), "%s/raft-cluster-bench-%ld-%u", dir, (long)getpid(), node + 1);
        err = tide_raft_node_open(&options, &bench.nodes[node], &diag);
        if (err != TIDE_OK)
            fail(diag.text, err);
    }
    for (uint32_t node = 0; node < NODES; node++) {
        for (uint32_t number = 0; number < bench.group_count; number++) {
            struct replica *replica = &bench.replicas[node][number];
            struct tide_raft_group_options options = {.id = number,
                                                      .replica = voters[node],
                                                      .voters = voters,
                                                      .voter_count = NODES,
                                                      .app = {.context = replica,
                                                              .apply = on_apply,
                                                              .restore = on_restore,
                                                              .failed = on_failed,
                                                              .fetch = on_fetch}};
            enum tide_err err;

            *replica = (struct replica){NULL, &bench, node, number};
            err = tide_raft_group_open(bench.nodes[node], &options, &replica->group, &diag);
            if (err != TIDE_OK)
                fail(diag.text, err);
        }
    }
    for (uint32_t number = 0; number < bench.group_count; number++)
        (void)leader_of(number);
}

static bool stops(void)
{
    bool result;

    pthread_mutex_lock(&bench.lock);
    result = bench.stops;
    pthread_mutex_unlock(&bench.lock);
    return result;
}

/* One thread proposes to all groups in turn. */
static void *proposer(void *context)
{
    uint8_t *pattern = tide_mem_alloc(bench.item_bytes);
    struct tide_raft_group *leaders[GROUPS_MAX];
    uint64_t seed = 88172645463325252u;
    uint32_t number = 0, full = 0;

    (void)context;
    for (size_t i = 0; i < bench.item_bytes; i++) {
        seed = seed * 6364136223846793005u + 1442695040888963407u;
        pattern[i] = (uint8_t)(seed >> 56);
    }
    for (uint32_t i = 0; i < bench.group_count; i++)
        leaders[i] = leader_of(i);
    while (!stops()) {
        struct tide_buf item = {0};
        int64_t *start_ns;
        bool room;

        number = (number + 1) % bench.group_count;
        pthread_mutex_lock(&bench.lock);
        room = bench.in_flight[number] + bench.item_bytes <= bench.in_flight_max;
        full = room ? 0 : full + 1;
        if (full >= bench.group_count) {
            pthread_cond_wait(&bench.room, &bench.lock);
            full = 0;
        }
        if (room)
            bench.in_flight[number] += bench.item_bytes;
        pthread_mutex_unlock(&bench.lock);
        if (!room)
            continue;
        tide_buf_add(&item, pattern, bench.item_bytes);
        start_ns = tide_mem_new(sizeof(*start_ns));
        *start_ns = tide_clock_mono_ns();
        tide_raft_propose(leaders[number], &item, start_ns);
    }
    tide_mem_free(pattern);
    return NULL;
}

static void *checkpointer(void *context)
{
    (void)context;
    while (!stops()) {
        for (uint32_t node = 0; node < NODES; node++) {
            for (uint32_t number = 0; number < bench.group_count; number++) {
                struct tide_raft_group *group = bench.replicas[node][number].group;
                struct tide_raft_group_stats stats;

                tide_raft_group_stats(group, &stats);
                if (stats.log_bytes > CHECKPOINT_BYTES &&
                    tide_raft_checkpoint(group, stats.applied_index, TIDE_SLICE("m")) != TIDE_OK)
                    sleep_ms(1);
            }
        }
        sleep_ms(20);
    }
    return NULL;
}

struct read_wait {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool done;
    enum tide_err err;
};

static void on_read(void *context, enum tide_err err, uint64_t applied)
{
    struct read_wait *wait = context;

    (void)applied;
    pthread_mutex_lock(&wait->lock);
    wait->done = true;
    wait->err = err;
    pthread_cond_signal(&wait->changed);
    pthread_mutex_unlock(&wait->lock);
}

static void *reader(void *context)
{
    uint32_t number = (uint32_t)(uintptr_t)context;
    struct read_wait wait = {.done = false};

    pthread_mutex_init(&wait.lock, NULL);
    pthread_cond_init(&wait.changed, NULL);
    while (!stops()) {
        int64_t start_ns = tide_clock_mono_ns();

        number = (number + 1) % bench.group_count;
        wait.done = false;
        tide_raft_read(&(struct tide_raft_read_request){leader_of(number), 1000, &wait, false}, 1,
                       false, on_read);
        pthread_mutex_lock(&wait.lock);
        while (!wait.done)
            pthread_cond_wait(&wait.changed, &wait.lock);
        pthread_mutex_unlock(&wait.lock);
        pthread_mutex_lock(&bench.lock);
        bench.reads += wait.err == TIDE_OK;
        bench.failures += wait.err != TIDE_OK;
        took(start_ns);
        pthread_mutex_unlock(&bench.lock);
    }
    pthread_mutex_destroy(&wait.lock);
    pthread_cond_destroy(&wait.changed);
    return NULL;
}

static int compare(const void *a, const void *b)
{
    uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;

    return left < right ? -1 : left > right;
}

static void reset(void)
{
    pthread_mutex_lock(&bench.lock);
    bench.latency_count = 0;
    bench.bytes = bench.failures = bench.reads = bench.frames = bench.frame_bytes = 0;
    bench.stops = false;
    pthread_mutex_unlock(&bench.lock);
}

static void stop_all(pthread_t *threads, int count)
{
    pthread_mutex_lock(&bench.lock);
    bench.stops = true;
    pthread_cond_broadcast(&bench.room);
    pthread_mutex_unlock(&bench.lock);
    for (int i = 0; i < count; i++)
        pthread_join(threads[i], NULL);
}

static double percentile_ms(double part)
{
    if (bench.latency_count == 0)
        return 0;
    qsort(bench.latencies_us, bench.latency_count, sizeof(uint32_t), compare);
    return (double)bench.latencies_us[(size_t)((double)(bench.latency_count - 1) * part)] / 1e3;
}

static void run_writes(double seconds)
{
    struct rusage usage;
    pthread_t threads[2];
    int64_t start_ns = tide_clock_mono_ns();
    double cpu = cpu_seconds(), elapsed;

    reset();
    pthread_create(&threads[0], NULL, proposer, NULL);
    pthread_create(&threads[1], NULL, checkpointer, NULL);
    sleep_ms((long)(seconds * 1e3));
    stop_all(threads, 2);
    elapsed = (double)(tide_clock_mono_ns() - start_ns) / 1e9;
    cpu = cpu_seconds() - cpu;
    getrusage(RUSAGE_SELF, &usage);
    pthread_mutex_lock(&bench.lock);
    printf("{\"bench\":\"raft_cluster_writes\",\"groups\":%u,\"item_bytes\":%zu,\"mb_per_s\":%.1f,"
           "\"cpu_ms_per_mb\":%.2f,\"p50_ms\":%.2f,\"p99_ms\":%.2f,\"sent_per_byte\":%.3f,"
           "\"bytes_per_frame\":%.0f,\"rss_max_mb\":%ld,\"failures\":%llu,"
           "\"proposals_per_s\":%.0f}\n",
           bench.group_count, bench.item_bytes, (double)bench.bytes / 1e6 / elapsed,
           cpu * 1e9 / (double)bench.bytes, percentile_ms(0.5), percentile_ms(0.99),
           (double)bench.frame_bytes / (double)bench.bytes,
           (double)bench.frame_bytes / (double)bench.frames, usage.ru_maxrss / 1024,
           (unsigned long long)bench.failures,
           (double)bench.bytes / (double)bench.item_bytes / elapsed);
    pthread_mutex_unlock(&bench.lock);
    fflush(stdout);
}

static void run_reads(double seconds)
{
    pthread_t threads[READERS];
    double cpu;

    sleep_ms(1000);
    reset();
    cpu = cpu_seconds();
    for (int i = 0; i < READERS; i++)
        pthread_create(&threads[i], NULL, reader, (void *)(uintptr_t)(i * 7));
    sleep_ms((long)(seconds * 1e3));
    stop_all(threads, READERS);
    cpu = cpu_seconds() - cpu;
    pthread_mutex_lock(&bench.lock);
    printf("{\"bench\":\"raft_cluster_reads\",\"readers\":%d,\"reads_per_s\":%.0f,\"p50_ms\":%.3f,"
           "\"p99_ms\":%.3f,\"cpu_us_per_read\":%.1f,\"failures\":%llu}\n",
           READERS, (double)bench.reads / seconds, percentile_ms(0.5), percentile_ms(0.99),
           cpu * 1e6 / (double)bench.reads, (unsigned long long)bench.failures);
    pthread_mutex_unlock(&bench.lock);
    fflush(stdout);
}

static void run_idle(double seconds)
{
    double cpu;

    sleep_ms(4500); /* Until the log has tidied up. */
    reset();
    cpu = cpu_seconds();
    sleep_ms((long)(seconds * 1e3));
    cpu = cpu_seconds() - cpu;
    pthread_mutex_lock(&bench.lock);
    printf("{\"bench\":\"raft_cluster_idle\",\"groups\":%u,\"cores_per_node\":%.4f,"
           "\"frames_per_s_per_node\":%.1f,\"bytes_per_s_per_node\":%.0f}\n",
           bench.group_count, cpu / seconds / NODES, (double)bench.frames / seconds / NODES,
           (double)bench.frame_bytes / seconds / NODES);
    pthread_mutex_unlock(&bench.lock);
    fflush(stdout);
}

int main(int argc, char **argv)
{
    double seconds = argc > 2 ? atof(argv[2]) : 5;

    if (argc < 2) {
        fprintf(stderr,
                "usage: raft_cluster_bench DIR [seconds] [groups] [item bytes] [in flight]\n");
        return 2;
    }
    bench.group_count = argc > 3 ? (uint32_t)atoi(argv[3]) : 64;
    bench.item_bytes = argc > 4 ? (size_t)atoi(argv[4]) : 16384;
    bench.in_flight_max = argc > 5 ? (size_t)atoi(argv[5]) : IN_FLIGHT_BYTES_DEFAULT;
    if (bench.in_flight_max < bench.item_bytes)
        bench.in_flight_max = bench.item_bytes;
    if (bench.group_count < 1 || bench.group_count > GROUPS_MAX || bench.item_bytes < 1)
        return 2;
    pthread_mutex_init(&bench.lock, NULL);
    pthread_cond_init(&bench.room, NULL);
    bench.latencies_us = tide_mem_array(SAMPLES_MAX, sizeof(uint32_t));
    open_all(argv[1]);
    run_writes(seconds);
    run_reads(seconds);
    run_idle(seconds);
    pthread_mutex_lock(&bench.lock);
    bench.closes = true;
    pthread_mutex_unlock(&bench.lock);
    sleep_ms(100); /* Delivers the messages that are on their way. */
    for (uint32_t node = 0; node < NODES; node++)
        tide_raft_node_close(bench.nodes[node]);
    tide_mem_free(bench.latencies_us);
    return 0;
}
