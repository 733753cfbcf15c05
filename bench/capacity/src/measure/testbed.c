#define _GNU_SOURCE /* program_invocation_name */
#include "testbed_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"
#include "tide/command/api.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define DIR_BYTES (WORKSPACE_PATH_BYTES + 32)
#define PATH_BYTES (DIR_BYTES + 32)
/* A start takes a second, unless the machine is very busy. */
#define START_MS_MAX 120000
#define START_POLL_MS 50
/* A flush or a compaction responds when it is done. */
#define REQUEST_MS_MAX 3600000
/* The allocator keeps freed memory for many seconds, so no peak is shorter than this. */
#define WATCH_EACH_MS 250
#define LOG_BYTES_MAX ((size_t)16 << 20)
#define OWN_TENANT "_tidemark"

/* A port that is bound, but does not listen. So no other program gets it, while the child can bind
 * it, too, because both set SO_REUSEADDR. */
struct reserved_port {
    int socket; /* -1: there is none. */
    uint16_t number;
    char address[26];
};

struct node {
    pid_t pid; /* 0: it was not started. It is reaped only at the end, so the ID stays its own. */
    struct reserved_port http, rpc;
    char url[44];
    struct tide_client_options client;
    struct tide_api api;
};

struct testbed {
    struct testbed_options options;
    char dir[DIR_BYTES];
    struct node nodes[MEASURED_NODES];
    struct tide_worker *watcher;

    pthread_mutex_t lock; /* Guards the peaks. No other lock is taken while it is held. */
    struct testbed_peaks peaks;
};

struct path {
    char text[PATH_BYTES];
};

/* Returns the path of a node's file or directory, such as DIR/0.log or DIR/0/shards. */
static struct path path_of(const struct testbed *t, uint32_t node, const char *suffix)
{
    struct path path;

    (void)snprintf(path.text, sizeof(path.text), "%s/%u%s", t->dir, node, suffix);
    return path;
}

/* ---- What the processes use ---- */

/* Source: /proc/pid/statm in proc(5). Its second number is the resident pages, and its third those
 * of them that belong to files. */
static double anonymous_bytes(pid_t pid)
{
    char path[48], line[128] = "";
    char *at = line;
    double resident, of_files;
    FILE *file;

    (void)snprintf(path, sizeof(path), "/proc/%ld/statm", (long)pid);
    file = fopen(path, "re");
    if (file == NULL)
        return 0;
    if (fgets(line, sizeof(line), file) == NULL)
        line[0] = '\0';
    (void)fclose(file);
    (void)strtod(at, &at);
    resident = strtod(at, &at);
    of_files = strtod(at, &at);
    return (resident - of_files) * (double)sysconf(_SC_PAGESIZE);
}

static void update_peaks(struct testbed *t)
{
    for (uint32_t i = 0; i < t->options.nodes; i++) {
        const double memory_bytes = anonymous_bytes(t->nodes[i].pid);
        const double wal_bytes = tide__tree_bytes(path_of(t, i, "/log").text) +
                                 tide__tree_bytes(path_of(t, i, "/shards").text);

        pthread_mutex_lock(&t->lock);
        t->peaks.memory_bytes = fmax(t->peaks.memory_bytes, memory_bytes);
        t->peaks.wal_bytes = fmax(t->peaks.wal_bytes, wal_bytes);
        pthread_mutex_unlock(&t->lock);
    }
}

static int64_t watch(void *context)
{
    update_peaks(context);
    return WATCH_EACH_MS;
}

struct testbed_peaks tide__testbed_peaks(struct testbed *t)
{
    struct testbed_peaks peaks;

    update_peaks(t);
    pthread_mutex_lock(&t->lock);
    peaks = t->peaks;
    pthread_mutex_unlock(&t->lock);
    return peaks;
}

void tide__testbed_reset_memory_peak(struct testbed *t)
{
    pthread_mutex_lock(&t->lock);
    t->peaks.memory_bytes = 0;
    pthread_mutex_unlock(&t->lock);
}

/* These clocks count nanoseconds, while /proc has steps of 10 ms. */
double tide__testbed_cpu_s(const struct testbed *t)
{
    double seconds = 0;

    for (uint32_t i = 0; i < t->options.nodes; i++) {
        struct timespec used;
        clockid_t clock;

        if (clock_getcpuclockid(t->nodes[i].pid, &clock) == 0 && clock_gettime(clock, &used) == 0)
            seconds += (double)used.tv_sec + (double)used.tv_nsec / 1e9;
    }
    return seconds;
}

/* ---- Processes ---- */

static enum tide_err reserve_port(struct reserved_port *port, struct tide_diag *diag)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(address);
    const int on = 1;

    port->socket = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (port->socket < 0 ||
        setsockopt(port->socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        bind(port->socket, (struct sockaddr *)&address, len) != 0 ||
        getsockname(port->socket, (struct sockaddr *)&address, &len) != 0)
        return tide_file_failure(diag, "bind a port of", "127.0.0.1", errno);
    port->number = ntohs(address.sin_port);
    (void)snprintf(port->address, sizeof(port->address), "127.0.0.1:%u", port->number);
    return TIDE_OK;
}

/* Runs in the child, which may only make calls that are safe after fork() in a process with
 * threads. It gets a process group of its own, so that Ctrl-C reaches only its parent. */
[[noreturn]] static void become_node(pid_t parent, int log, const char *const *words)
{
    static const char failure[] = "cannot run this program again by the name that it was given\n";

    (void)setpgid(0, 0);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)
        _exit(1);
    (void)dup2(log, STDOUT_FILENO);
    (void)dup2(log, STDERR_FILENO);
    /* Not /proc/self/exe: in the archive of packaging/ that is the dynamic loader. */
    execvp(words[0], (char *const *)words);
    (void)!write(STDERR_FILENO, failure, sizeof(failure) - 1);
    _exit(1);
}

/* The words of a command line, with room for all that start_node() adds and a final NULL. */
struct words {
    const char *items[24];
    size_t count;
};

static void add_words(struct words *words, const char *first, const char *second)
{
    TIDE_ASSERT(words->count + 2 < sizeof(words->items) / sizeof(words->items[0]));
    words->items[words->count++] = first;
    words->items[words->count++] = second;
}

static enum tide_err start_node(struct testbed *t, uint32_t index, const char *seeds,
                                struct tide_diag *diag)
{
    const struct path config = path_of(t, 0, ".yaml"), data = path_of(t, index, "");
    const struct path log_path = path_of(t, index, ".log");
    const int log = open(log_path.text, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    const pid_t parent = getpid();
    struct node *node = &t->nodes[index];
    struct words words = {.count = 0};
    pid_t pid;
    int error;

    if (log < 0)
        return tide_file_failure(diag, "create", log_path.text, errno);
    add_words(&words, program_invocation_name, "run");
    add_words(&words, "--config.file", config.text);
    add_words(&words, "--data-dir", data.text);
    add_words(&words, "--web.listen-address", node->http.address);
    if (t->options.nodes > 1) {
        add_words(&words, "--rpc-listen", node->rpc.address);
        add_words(&words, "--set", seeds);
        add_words(&words, "--set", "cluster.tcp_port=0");
        /* A cluster would soon split its only shard into as many, in the middle of a run. */
        add_words(&words, "--set", "shards=4");
    }
    pid = fork();
    error = errno;
    if (pid == 0)
        become_node(parent, log, words.items);
    (void)close(log);
    if (pid < 0)
        return tide_file_failure(diag, "start", program_invocation_name, error);
    node->pid = pid;
    return TIDE_OK;
}

/* Sets the diagnosis to what has happened to a node, and the last line of its log. */
static enum tide_err node_failure(const struct testbed *t, uint32_t index, const char *what,
                                  struct tide_diag *diag)
{
    struct tide_buf log = {0};
    struct tide_slice line = TIDE_SLICE("");
    enum tide_err err;

    if (tide_file_read(path_of(t, index, ".log").text, LOG_BYTES_MAX, &log, NULL) == TIDE_OK)
        line = tide_buf_view(&log);
    if (tide_slice_ends(line, TIDE_SLICE("\n")))
        line.len--;
    for (size_t at; (at = tide_slice_find(line, TIDE_SLICE("\n"))) < line.len;)
        line = (struct tide_slice){line.ptr + at + 1, line.len - at - 1};
    err =
        tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "a measured process %s; its log ends with: %.*s",
                      what, TIDE_SLICE_ARGS(line));
    tide_buf_deinit(&log);
    return err;
}

enum tide_err tide__testbed_check(struct testbed *t, struct tide_diag *diag)
{
    if (atomic_load(t->options.interrupted))
        return TIDE_ERR_CANCELED;
    for (uint32_t i = 0; i < t->options.nodes; i++) {
        siginfo_t ended = {0};

        if (waitid(P_PID, (id_t)t->nodes[i].pid, &ended, WEXITED | WNOHANG | WNOWAIT) != 0 ||
            ended.si_pid != 0)
            return node_failure(
                t, i, ended.si_code == CLD_KILLED ? "was killed, perhaps for memory" : "has ended",
                diag);
    }
    return TIDE_OK;
}

/* Returns the member `data` of a JSON response, which the caller owns, or NULL. */
static json_t *data_of(const struct tide_api *api)
{
    json_t *answer = json_loadb((const char *)api->answer.ptr, api->answer.len, 0, NULL);
    json_t *data = json_incref(json_object_get(answer, "data"));

    json_decref(answer);
    return data;
}

static bool is_ready(struct testbed *t, uint32_t index)
{
    struct tide_api *api = &t->nodes[index].api;
    json_t *status;
    bool is_stable;

    if (tide_api_get(api, "/-/ready", NULL) != TIDE_OK)
        return false;
    if (t->options.nodes == 1)
        return true;
    if (tide_api_get(api, "/api/v1/status/cluster", NULL) != TIDE_OK)
        return false;
    status = data_of(api);
    is_stable = json_is_true(json_object_get(status, "stable")) &&
                json_array_size(json_object_get(status, "nodes")) == t->options.nodes;
    json_decref(status);
    return is_stable;
}

static enum tide_err wait_until_ready(struct testbed *t, uint32_t index, struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + START_MS_MAX;

    while (!is_ready(t, index)) {
        const enum tide_err err = tide__testbed_check(t, diag);

        if (err != TIDE_OK)
            return err;
        if (tide_clock_mono_ms() > until_ms)
            return node_failure(t, index, "does not become ready", diag);
        tide_clock_sleep_ms(START_POLL_MS);
    }
    return TIDE_OK;
}

static enum tide_err prepare_node(struct testbed *t, struct node *node, struct tide_diag *diag)
{
    enum tide_err err = reserve_port(&node->http, diag);

    if (err == TIDE_OK)
        err = reserve_port(&node->rpc, diag);
    if (err != TIDE_OK)
        return err;
    (void)snprintf(node->url, sizeof(node->url), "http://127.0.0.1:%u", node->http.number);
    node->client = (struct tide_client_options){.command = "capacity",
                                                .url = node->url,
                                                .is_anonymous = true,
                                                .timeout_ms = REQUEST_MS_MAX,
                                                .canceled = t->options.interrupted};
    return tide_api_open(&node->client, "", &node->api, diag);
}

static enum tide_err start(struct testbed *t, const char *config, struct tide_diag *diag)
{
    enum tide_err err = tide_file_save(path_of(t, 0, ".yaml").text, tide_slice_str(config), diag);
    char seeds[160];

    static_assert(MEASURED_NODES == 3, "the list of seeds has three addresses");
    (void)snprintf(seeds, sizeof(seeds), "cluster.seeds=[\"%s\",\"%s\",\"%s\"]",
                   t->nodes[0].rpc.address, t->nodes[1].rpc.address, t->nodes[2].rpc.address);
    for (uint32_t i = 0; err == TIDE_OK && i < t->options.nodes; i++)
        err = start_node(t, i, seeds, diag);
    for (uint32_t i = 0; err == TIDE_OK && i < t->options.nodes; i++)
        err = wait_until_ready(t, i, diag);
    if (err == TIDE_OK)
        err = tide_worker_new(watch, t, 1, &t->watcher);
    return err;
}

static void stop(struct testbed *t)
{
    tide_worker_free(t->watcher);
    t->watcher = NULL;
    for (uint32_t i = 0; i < t->options.nodes; i++) {
        struct node *node = &t->nodes[i];

        if (node->pid == 0)
            continue;
        (void)kill(node->pid, SIGKILL);
        while (waitpid(node->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
        node->pid = 0;
    }
}

enum tide_err tide__testbed_restart(struct testbed *t, const char *config, struct tide_diag *diag)
{
    TIDE_ASSERT(t->options.nodes == 1);
    stop(t);
    return start(t, config, diag);
}

enum tide_err tide__testbed_open(const struct testbed_options *options, struct testbed **out,
                                 struct tide_diag *diag)
{
    struct testbed *t = tide_mem_new(sizeof(*t));
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(options->nodes == 1 || options->nodes == MEASURED_NODES);
    if (t == NULL)
        return TIDE_ERR_NO_MEMORY;
    t->options = *options;
    pthread_mutex_init(&t->lock, NULL);
    for (uint32_t i = 0; i < MEASURED_NODES; i++)
        t->nodes[i].http.socket = t->nodes[i].rpc.socket = -1;
    (void)snprintf(t->dir, sizeof(t->dir), "%s/XXXXXX", options->workspace->path);
    if (mkdtemp(t->dir) == NULL)
        err = tide_file_failure(diag, "create", t->dir, errno);
    for (uint32_t i = 0; err == TIDE_OK && i < options->nodes; i++)
        err = prepare_node(t, &t->nodes[i], diag);
    if (err == TIDE_OK)
        err = start(t, options->config, diag);
    if (err == TIDE_OK)
        *out = t;
    else
        tide__testbed_close(t);
    return err;
}

void tide__testbed_close(struct testbed *t)
{
    if (t == NULL)
        return;
    stop(t);
    for (uint32_t i = 0; i < t->options.nodes; i++) {
        struct node *node = &t->nodes[i];

        tide_api_close(&node->api);
        if (node->http.socket >= 0)
            (void)close(node->http.socket);
        if (node->rpc.socket >= 0)
            (void)close(node->rpc.socket);
    }
    tide__remove_tree(t->dir);
    pthread_mutex_destroy(&t->lock);
    tide_mem_free(t);
}

/* ---- Requests ---- */

const char *tide__testbed_url(const struct testbed *t, uint32_t node)
{
    TIDE_ASSERT(node < t->options.nodes);
    return t->nodes[node].url;
}

enum tide_err tide__testbed_post(struct testbed *t, const char *path, struct tide_diag *diag)
{
    return tide_api_post(&t->nodes[0].api, path, diag);
}

enum tide_err tide__testbed_get(struct testbed *t, const char *path, json_t **out,
                                struct tide_diag *diag)
{
    const enum tide_err err = tide_api_get(&t->nodes[0].api, path, diag);

    if (err == TIDE_OK)
        *out = data_of(&t->nodes[0].api);
    return err;
}

enum tide_err tide__testbed_metric(struct testbed *t, const char *name, double *out,
                                   struct tide_diag *diag)
{
    double highest = NAN;

    for (uint32_t i = 0; i < t->options.nodes; i++) {
        const enum tide_err err = tide_api_get(&t->nodes[i].api, "/metrics", diag);

        if (err != TIDE_OK)
            return err;
        highest = fmax(highest, tide_api_metric(&t->nodes[i].api, name));
    }
    if (isnan(highest))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "a measured process lacks %s", name);
    *out = highest;
    return TIDE_OK;
}

enum tide_err tide__testbed_run_client(struct testbed *t, const char *const *arguments,
                                       struct tide_diag *diag)
{
    /* Its log has the number after those of the nodes. */
    const struct path log_path = path_of(t, MEASURED_NODES, ".log");
    const int log = open(log_path.text, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    const pid_t parent = getpid();
    struct words words = {.items = {program_invocation_name}, .count = 1};
    enum tide_err err = TIDE_OK;
    int status = 0, error;
    pid_t pid;

    if (log < 0)
        return tide_file_failure(diag, "create", log_path.text, errno);
    for (; *arguments != NULL; arguments++) {
        TIDE_ASSERT(words.count + 1 < sizeof(words.items) / sizeof(words.items[0]));
        words.items[words.count++] = *arguments;
    }
    pid = fork();
    error = errno;
    if (pid == 0)
        become_node(parent, log, words.items);
    (void)close(log);
    if (pid < 0)
        return tide_file_failure(diag, "start", program_invocation_name, error);
    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (err == TIDE_OK)
            err = tide__testbed_check(t, diag);
        if (err != TIDE_OK)
            (void)kill(pid, SIGKILL);
        tide_clock_sleep_ms(START_POLL_MS);
    }
    if (err == TIDE_OK && status != 0)
        err = node_failure(t, MEASURED_NODES, "did not get its load", diag);
    return err;
}

static enum tide_err add_report(struct testbed *t, struct tide_api *api, struct testbed_report *sum,
                                struct tide_diag *diag)
{
    /* Unlike the resident size, this has no pages that were freed a moment ago. Only jemalloc
     * reports it, and builds with sanitizers have another allocator. */
    const double active = tide_api_metric(api, "tide_allocator_bytes{state=\"active\"}");
    const double heap =
        isnan(active) ? tide_api_metric(api, "process_resident_memory_anon_bytes") : active;
    const double chunk_file = tide_api_metric(api, "tide_head_chunk_file_bytes");

    sum->heap_bytes = fmax(sum->heap_bytes, heap);
    sum->heap_bytes_min = fmin(sum->heap_bytes_min, heap);
    sum->chunk_file_bytes = fmax(sum->chunk_file_bytes, chunk_file);
    sum->checkpoints += tide_api_metric(api, "tide_ingester_checkpoint_duration_seconds_count");
    sum->flushed_samples += tide_api_metric(api, "tide_ingester_flushed_samples_total");
    if (t->options.nodes > 1)
        sum->peer_bytes += tide_api_metric(api, "tide_rpc_sent_bytes_total");
    if (isnan(heap + chunk_file + sum->checkpoints + sum->flushed_samples + sum->peer_bytes))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "a measured process lacks a metric");
    return TIDE_OK;
}

enum tide_err tide__testbed_report(struct testbed *t, struct testbed_report *out,
                                   struct tide_diag *diag)
{
    struct testbed_report sum = {.heap_bytes_min = INFINITY};
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < t->options.nodes; i++) {
        err = tide_api_get(&t->nodes[i].api, "/metrics", diag);
        if (err == TIDE_OK)
            err = add_report(t, &t->nodes[i].api, &sum, diag);
    }
    if (err == TIDE_OK)
        *out = sum;
    return err;
}

static double member(const json_t *object, const char *key)
{
    return json_number_value(json_object_get(object, key));
}

enum tide_err tide__testbed_blocks(struct testbed *t, struct testbed_blocks *out,
                                   struct tide_diag *diag)
{
    enum tide_err err = tide_api_get(&t->nodes[0].api, "/api/v1/admin/blocks", diag);
    json_t *data = err == TIDE_OK ? data_of(&t->nodes[0].api) : NULL;
    const json_t *tenants = json_object_get(data, "tenants");
    struct testbed_blocks blocks = {member(data, "bytes"), member(data, "samples")};

    for (size_t i = 0; i < json_array_size(tenants); i++) {
        const json_t *tenant = json_array_get(tenants, i);
        const char *name = json_string_value(json_object_get(tenant, "tenant"));

        if (name != NULL && strcmp(name, OWN_TENANT) == 0) {
            blocks.bytes -= member(tenant, "bytes");
            blocks.samples -= member(tenant, "samples");
        }
    }
    if (err == TIDE_OK && (blocks.bytes <= 0 || member(data, "unreachableShards") > 0))
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the measured blocks are incomplete");
    if (err == TIDE_OK)
        *out = blocks;
    json_decref(data);
    return err;
}
