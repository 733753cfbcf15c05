/* The queue of log lines on their way to standard error.
 * Standard error may not be read for a while: a log driver hangs, a pager or a terminal is stopped.
 * Then write() blocks the thread in this file, but no thread that logs. Lines that do not fit into
 * the queue are dropped and counted. */
#include "log_private.h"

#include "tide/base/cond.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

/* Room for some thousand lines: enough for a burst of warnings. */
#define QUEUE_BYTES ((size_t)256 << 10)

TIDE_COUNTER(lines_dropped, "tide_log_lines_dropped_total", "",
             "Log lines dropped because writing to standard error was too slow.");

struct lines {
    char text[QUEUE_BYTES];
    size_t len;
};

/* Static, and the writer is never stopped: it may be blocked in write() for ever. */
static struct {
    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t written;
    bool running;
    bool writing;
    uint64_t dropped; /* Lines dropped since the last log line about it. */
    struct lines *waiting;

    struct lines buffers[2]; /* One collects lines while the thread writes the other. */
    struct tide_worker *writer;
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Writes all bytes. Gives up if standard error fails, since there is nowhere to report it. */
static void write_line(const char *text, size_t len)
{
    while (len > 0) {
        const ssize_t n = write(STDERR_FILENO, text, len);

        if (n > 0) {
            text += n;
            len -= (size_t)n;
        } else if (n < 0 && errno == EAGAIN) {
            struct pollfd room = {.fd = STDERR_FILENO, .events = POLLOUT};

            (void)poll(&room, 1, -1);
        } else if (n == 0 || errno != EINTR) {
            return;
        }
    }
}

/* Writes each line with its own write(), so that lines of processes that share a log do not mix. */
static void write_lines(const struct lines *lines)
{
    size_t at = 0;

    while (at < lines->len) {
        const char *end = memchr(lines->text + at, '\n', lines->len - at);
        const size_t len = end == NULL ? lines->len - at : (size_t)(end + 1 - (lines->text + at));

        write_line(lines->text + at, len);
        at += len;
    }
}

/* Writes the lines that are waiting. Implements tide_worker_fn. */
static int64_t write_waiting(void *context)
{
    struct lines *lines;
    uint64_t dropped;

    (void)context;
    pthread_mutex_lock(&queue.lock);
    lines = queue.waiting;
    queue.writing = lines->len > 0;
    if (!queue.writing) {
        pthread_cond_broadcast(&queue.written);
        pthread_mutex_unlock(&queue.lock);
        return TIDE_WORKER_IDLE;
    }
    queue.waiting = lines == &queue.buffers[0] ? &queue.buffers[1] : &queue.buffers[0];
    queue.waiting->len = 0;
    dropped = queue.dropped;
    queue.dropped = 0;
    pthread_mutex_unlock(&queue.lock);

    write_lines(lines);
    if (dropped > 0)
        tide_log(TIDE_LOG_WARN, "log", "dropped log lines: stderr is blocked", "lines=%llu",
                 (unsigned long long)dropped);
    return 0;
}

enum tide_err tide_log_start(void)
{
    enum tide_err err;

    tide_metric_register(&lines_dropped);
    tide_cond_init(&queue.written);
    queue.waiting = &queue.buffers[0];
    err = tide_worker_new(write_waiting, NULL, 1, &queue.writer);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&queue.lock);
    queue.running = true;
    pthread_mutex_unlock(&queue.lock);
    return TIDE_OK;
}

void tide__log_write(const char *text, size_t len)
{
    bool running;

    pthread_mutex_lock(&queue.lock);
    running = queue.running;
    if (running && len <= QUEUE_BYTES - queue.waiting->len) {
        memcpy(queue.waiting->text + queue.waiting->len, text, len);
        queue.waiting->len += len;
        tide_worker_wake(queue.writer);
    } else if (running) {
        queue.dropped++;
        tide_metric_add(&lines_dropped, 1);
    }
    pthread_mutex_unlock(&queue.lock);
    if (!running)
        write_line(text, len);
}

void tide_log_flush(int64_t wait_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + wait_ms;

    pthread_mutex_lock(&queue.lock);
    while (queue.running && (queue.writing || queue.waiting->len > 0))
        if (!tide_cond_wait_until(&queue.written, &queue.lock, until_ms))
            break;
    pthread_mutex_unlock(&queue.lock);
}
