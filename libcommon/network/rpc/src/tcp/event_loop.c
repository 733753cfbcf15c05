/* The thread that waits for the sockets of TCP streams. */
#include "tcp_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <signal.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define EVENTS_MAX 64
#define TICK_MS ((int64_t)500)

void tide__tcp_schedule(struct tide__tcp_stream *stream)
{
    struct tide__tcp_loop *loop = stream->loop;
    bool wakes = false;

    pthread_mutex_lock(&loop->lock);
    if (!stream->is_kicked) {
        wakes = loop->kicked == NULL;
        stream->is_kicked = true;
        stream->next_kicked = loop->kicked;
        loop->kicked = stream;
    }
    pthread_mutex_unlock(&loop->lock);
    if (wakes)
        (void)eventfd_write(loop->event, 1);
}

void tide__tcp_loop_wait(struct tide__tcp_loop *loop)
{
    uint64_t until;

    pthread_mutex_lock(&loop->lock);
    until = loop->turns + 2; /* The present turn, and a whole one. */
    while (loop->turns < until) {
        (void)eventfd_write(loop->event, 1);
        pthread_cond_wait(&loop->turned, &loop->lock);
    }
    pthread_mutex_unlock(&loop->lock);
}

/* Takes a stream from the list of tide__tcp_schedule(), or returns NULL. */
static struct tide__tcp_stream *next_kicked(struct tide__tcp_loop *loop)
{
    struct tide__tcp_stream *stream;

    pthread_mutex_lock(&loop->lock);
    stream = loop->kicked;
    if (stream != NULL) {
        loop->kicked = stream->next_kicked;
        stream->is_kicked = false;
    }
    pthread_mutex_unlock(&loop->lock);
    return stream;
}

static void tick(struct tide__tcp_loop *loop, int64_t now_ms)
{
    const bool was_paused = now_ms - loop->tick_ms > 4 * TICK_MS;
    struct tide__tcp_stream *next;

    loop->tick_ms = now_ms;
    for (struct tide__tcp_stream *stream = loop->streams; stream != NULL; stream = next) {
        next = stream->next;
        if (was_paused) /* Keepalives may have arrived that were not read yet. */
            stream->received_ms = now_ms;
        tide__tcp_work(stream, now_ms);
    }
}

/* Ends a turn. Returns false if the thread has to end. */
static bool next_turn(struct tide__tcp_loop *loop)
{
    bool goes_on;

    pthread_mutex_lock(&loop->lock);
    goes_on = !loop->stopping;
    loop->turns++;
    pthread_cond_broadcast(&loop->turned);
    pthread_mutex_unlock(&loop->lock);
    return goes_on;
}

static void *run(void *context)
{
    struct tide__tcp_loop *loop = context;
    struct epoll_event events[EVENTS_MAX];

    loop->tick_ms = tide_clock_mono_ms();
    while (next_turn(loop)) {
        const int count =
            epoll_wait(loop->epoll, events, EVENTS_MAX, loop->streams == NULL ? -1 : (int)TICK_MS);
        struct tide__tcp_stream *stream;
        int64_t now_ms;

        for (int i = 0; i < count; i++) {
            struct tide__tcp_socket *socket = events[i].data.ptr;
            eventfd_t value;

            if (socket != NULL)
                socket->ready(socket, events[i].events);
            else
                (void)eventfd_read(loop->event, &value);
        }
        now_ms = tide_clock_mono_ms();
        while ((stream = next_kicked(loop)) != NULL)
            tide__tcp_work(stream, now_ms);
        if (now_ms - loop->tick_ms >= TICK_MS)
            tick(loop, now_ms);
    }
    return NULL;
}

enum tide_err tide__tcp_loop_new(struct tide__tcp_loop **out)
{
    struct tide__tcp_loop *loop = tide_mem_new(sizeof(*loop));
    struct epoll_event event = {.events = EPOLLIN};
    sigset_t all, before;
    bool started;

    if (loop == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&loop->lock, NULL);
    pthread_cond_init(&loop->turned, NULL);
    loop->epoll = epoll_create1(EPOLL_CLOEXEC);
    loop->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    sigfillset(&all); /* main() has a thread for signals. */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    started = loop->epoll >= 0 && loop->event >= 0 &&
              epoll_ctl(loop->epoll, EPOLL_CTL_ADD, loop->event, &event) == 0 &&
              pthread_create(&loop->thread, NULL, run, loop) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (started) {
        *out = loop;
        return TIDE_OK;
    }
    if (loop->epoll >= 0)
        (void)close(loop->epoll);
    if (loop->event >= 0)
        (void)close(loop->event);
    pthread_cond_destroy(&loop->turned);
    pthread_mutex_destroy(&loop->lock);
    tide_mem_free(loop);
    return TIDE_ERR_NO_MEMORY;
}

void tide__tcp_loop_free(struct tide__tcp_loop *loop)
{
    if (loop == NULL)
        return;
    pthread_mutex_lock(&loop->lock);
    loop->stopping = true;
    pthread_mutex_unlock(&loop->lock);
    (void)eventfd_write(loop->event, 1);
    pthread_join(loop->thread, NULL);
    TIDE_ASSERT(loop->streams == NULL);
    (void)close(loop->epoll);
    (void)close(loop->event);
    pthread_cond_destroy(&loop->turned);
    pthread_mutex_destroy(&loop->lock);
    tide_mem_free(loop);
}
