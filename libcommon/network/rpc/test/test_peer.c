/* Peers that are stopped, killed or idle. They are processes of their own, forked before gRPC
 * starts. */
#define _DEFAULT_SOURCE /* syscall(), MAP_ANONYMOUS */
#include "support_clock.h"
#include "support_rpc.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

/* A client and a server notice a stopped peer within these times. A loaded machine may need
 * SLACK_MS more. */
#define NOTICE_MS 2500
#define SERVER_NOTICE_MS 4500
#define SLACK_MS 15000
#define IDLE_MS 6000 /* This is longer than either side waits for a sign of life. */

struct process {
    pid_t pid;
    int to;          /* Write ports here. */
    int from;        /* Read ports here. */
    bool is_running; /* It is in answer_ticks(), and the clock waits for it. */
};

static struct process server; /* Runs a rig. */
static struct process client; /* Opens a stream to the given port. */
static struct rig rig;        /* Ours: its channel leads to the other process. */

/* Guards is_running, and the pipes of a process for which that is set. */
static pthread_mutex_t ticks_lock = PTHREAD_MUTEX_INITIALIZER;

/* Shows that this process is not halted, until the test ends. */
static void answer_ticks(int in, int out)
{
    char tick;

    while (read(in, &tick, 1) == 1 && write(out, &tick, 1) == 1)
        continue;
    _exit(0);
}

static void await_tick_locked(const struct process *process)
{
    char tick = 0;

    if (!process->is_running)
        return;
    TIDE_ASSERT(write(process->to, &tick, 1) == 1);
    TIDE_ASSERT(read(process->from, &tick, 1) == 1);
}

static void await_processes(void)
{
    pthread_mutex_lock(&ticks_lock);
    await_tick_locked(&server);
    await_tick_locked(&client);
    pthread_mutex_unlock(&ticks_lock);
}

static void set_running(struct process *process, bool is_running)
{
    pthread_mutex_lock(&ticks_lock);
    process->is_running = is_running;
    pthread_mutex_unlock(&ticks_lock);
}

static void serve(int in, int out)
{
    struct rig theirs;

    rig_start(&theirs, &(struct tide_rpc_options){.pollers = 1});
    TIDE_ASSERT(write(out, &theirs.port, sizeof(theirs.port)) == sizeof(theirs.port));
    answer_ticks(in, out);
}

static void visit(int in, int out)
{
    struct rig_client stream;
    struct rig theirs = {0};
    char address[64];
    uint16_t port;

    if (read(in, &port, sizeof(port)) != sizeof(port))
        _exit(1);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)port);
    TIDE_ASSERT(tide_rpc_env_new(&(struct tide_rpc_options){0}, &theirs.env, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_rpc_channel_new(theirs.env, address, &theirs.channel) == TIDE_OK);
    rig_client_open(&stream, &theirs, "/test.Rig/Sink", 0);
    answer_ticks(in, out);
}

static void start_process(struct process *process, void (*run)(int in, int out))
{
    int down[2];
    int up[2];

    TIDE_ASSERT(pipe(down) == 0);
    TIDE_ASSERT(pipe(up) == 0);
    process->pid = fork();
    TIDE_ASSERT(process->pid >= 0);
    if (process->pid == 0) {
        close(down[1]);
        close(up[0]);
        run(down[0], up[1]);
        _exit(1);
    }
    close(down[0]);
    close(up[1]);
    process->to = down[1];
    process->from = up[0];
}

static void end_process(struct process *process)
{
    set_running(process, false);
    if (process->pid > 0) {
        kill(process->pid, SIGKILL);
        waitpid(process->pid, NULL, 0);
        close(process->to);
        close(process->from);
    }
    process->pid = 0;
}

/* Stops a process, and waits until all its threads have stopped. They go on responding briefly
 * after kill() has returned. */
static void suspend(struct process *process)
{
    int status;

    set_running(process, false);
    assert_int_equal(kill(process->pid, SIGSTOP), 0);
    assert_int_equal(waitpid(process->pid, &status, WUNTRACED), process->pid);
    assert_true(WIFSTOPPED(status));
}

/* Lets the server go on after a test, so that the next test does not fail with it. */
static int resume_server(void **state)
{
    (void)state;
    set_running(&server, true);
    return kill(server.pid, SIGCONT);
}

static int start(void **state)
{
    char address[64];
    uint16_t port;

    (void)state;
    rig_clock_init();
    start_process(&client, visit);
    start_process(&server, serve);
    TIDE_ASSERT(read(server.from, &port, sizeof(port)) == sizeof(port));
    set_running(&server, true);
    rig_clock_run(await_processes);
    rig_start(&rig, &(struct tide_rpc_options){.pollers = 2});
    tide_rpc_channel_free(rig.channel);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)port);
    TIDE_ASSERT(tide_rpc_channel_new(rig.env, address, &rig.channel) == TIDE_OK);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    end_process(&client);
    end_process(&server);
    rig_stop(&rig);
    return 0;
}

/* Waits for an echo; the milliseconds it took. */
static int64_t until_it_answers_ms(void)
{
    int64_t before = tide_clock_mono_ms();

    for (;;) {
        struct tide_buf response = {0};
        enum tide_err err =
            rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 5000, &response, NULL);

        tide_buf_deinit(&response);
        if (err == TIDE_OK)
            return tide_clock_mono_ms() - before;
        assert_true(tide_clock_mono_ms() - before < 60000);
        rig_sleep_ms(20);
    }
}

/* Sends a message and waits for its echo. Returns false if the stream is closed instead. */
static bool echoes(struct rig_client *stream, const char *message)
{
    const bool is_sent = rig_client_send(stream, tide_slice_str(message), SIZE_MAX) == TIDE_OK;
    bool came;

    pthread_mutex_lock(&stream->gate.lock);
    while (is_sent && stream->messages == 0 && !stream->closed)
        rig_gate_wait(&stream->gate);
    came = is_sent && stream->messages > 0;
    stream->messages = 0;
    pthread_mutex_unlock(&stream->gate.lock);
    return came;
}

static void deinit_both(struct rig_client streams[2])
{
    for (int i = 0; i < 2; i++) {
        (void)rig_client_send(&streams[i], TIDE_SLICE("stop"), SIZE_MAX);
        rig_client_wait_closed(&streams[i]);
        rig_client_deinit(&streams[i]);
    }
}

/* Opens a stream over gRPC and a TCP one, and waits for an echo on both. */
static void open_both(struct rig_client streams[2])
{
    for (int i = 0; i < 2; i++) {
        rig.tcp = i == 1;
        rig_client_open(&streams[i], &rig, "/test.Rig/Echoes", 0);
        assert_true(echoes(&streams[i], "one"));
    }
}

static void test_peer__idle_streams_stay(void **state)
{
    struct rig_client streams[2];
    int64_t until_ms;

    (void)state;
    open_both(streams);
    until_ms = tide_clock_mono_ms() + IDLE_MS;
    while (tide_clock_mono_ms() < until_ms)
        rig_sleep_ms(RIG_TICK_MS);
    for (int i = 0; i < 2; i++)
        assert_true(echoes(&streams[i], "two"));
    deinit_both(streams);
}

static void test_peer__a_stopped_server_is_noticed_and_found_again(void **state)
{
    struct rig_client streams[3];
    struct tide_buf response = {0};
    int64_t before;

    (void)state;
    until_it_answers_ms();
    open_both(streams);
    suspend(&server);
    before = tide_clock_mono_ms();
    rig_client_open(&streams[2], &rig, "/test.Rig/Echoes", 0); /* It has no ticket. */
    for (int i = 0; i < 3; i++) {
        rig_client_wait_closed(&streams[i]);
        assert_int_equal(streams[i].err, TIDE_ERR_UNAVAILABLE);
        rig_client_deinit(&streams[i]);
    }
    assert_true(tide_clock_mono_ms() - before < NOTICE_MS + SLACK_MS);
    /* A stopped process still accepts connections; a new call must not wait for its deadline. */
    before = tide_clock_mono_ms();
    assert_int_equal(rig_call(&rig, "/test.Rig/Echo", TIDE_SLICE("x"), 60000, &response, NULL),
                     TIDE_ERR_UNAVAILABLE);
    assert_true(tide_clock_mono_ms() - before < NOTICE_MS + SLACK_MS);
    assert_int_equal(resume_server(NULL), 0);
    assert_true(until_it_answers_ms() < 4500 + SLACK_MS);
}

static void test_peer__a_stopped_client_is_noticed(void **state)
{
    int64_t before;

    (void)state;
    assert_int_equal(write(client.to, &rig.port, sizeof(rig.port)), sizeof(rig.port));
    set_running(&client, true);
    pthread_mutex_lock(&rig.gate.lock);
    while (rig.sink_open == 0)
        rig_gate_wait(&rig.gate);
    suspend(&client);
    before = tide_clock_mono_ms();
    while (rig.sink_open > 0)
        rig_gate_wait(&rig.gate);
    pthread_mutex_unlock(&rig.gate.lock);
    assert_true(tide_clock_mono_ms() - before < SERVER_NOTICE_MS + SLACK_MS);
}

static void test_peer__a_killed_server_is_noticed_at_once(void **state)
{
    struct rig_client streams[2];

    (void)state;
    until_it_answers_ms();
    open_both(streams);
    end_process(&server);
    for (int i = 0; i < 2; i++) {
        bool is_closed = false;

        /* Pauses are counted, because time also passes while this process is halted. */
        for (int pauses = 0; !is_closed; pauses++) {
            assert_in_range(pauses, 0, 150);
            rig_sleep_ms(10);
            pthread_mutex_lock(&streams[i].gate.lock);
            is_closed = streams[i].closed;
            pthread_mutex_unlock(&streams[i].gate.lock);
        }
        assert_int_equal(streams[i].err, TIDE_ERR_UNAVAILABLE);
        rig_client_deinit(&streams[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_peer__idle_streams_stay),
        cmocka_unit_test_teardown(test_peer__a_stopped_server_is_noticed_and_found_again,
                                  resume_server),
        cmocka_unit_test(test_peer__a_stopped_client_is_noticed),
        cmocka_unit_test(test_peer__a_killed_server_is_noticed_at_once),
    };

    return cmocka_run_group_tests(tests, start, stop);
}
